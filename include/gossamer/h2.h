/* h2.h - an HTTP/2 session (RFC 9113) on any struct stream, with flow control and limits against
 * floods. It carries two kinds of streams:
 *
 *     h2_tunnel ──CONNECT──▶ a struct stream ═╗            ╔═ events.request ─▶ h2_accept_tunnel
 *     h2_request ──────────▶ a pair of sides ═╩═ TCP, TLS ═╩═ events.request ─▶ h2_serve ─▶ handler
 *
 * A stream's window grows when its receiver takes bytes, the connection's window when bytes arrive.
 * So a stream that nobody reads does not block the others; if its data cannot be buffered, the
 * stream is reset. All output of one loop turn is sent in one write. */
#pragma once

#include <gossamer/http.h>

struct h2;

enum h2_role { H2_CLIENT, H2_SERVER }; /* the client opens streams */

/* Called from the loop. All but `closed` may be NULL. */
struct h2_events {
    /* Servers: the head of a request is complete; h is borrowed. Call h2_serve(),
     * h2_accept_tunnel() or h2_refuse() before returning. NULL: all get the response 501. */
    void (*request)(void *arg, struct stream *s, struct head *h);
    /* The number of streams fell, or h2_open_room() may have changed. */
    void (*changed)(void *arg);
    void (*request_closed)(void *arg);           /* clients: a stream of h2_request() has ended */
    void (*refused)(void *arg, enum reason why); /* a stream or bytes were rejected; for counters */
    void (*closed)(void *arg, enum reason why);  /* last call: the session is freed next */
};

struct h2_options {
    struct gs_loop *loop;
    enum h2_role role;
    const struct h2_events *events;
    void *arg;
    /* Of one received head, or trailers. A stream with more is reset. 0: as for HTTP/1. */
    uint32_t header_bytes_max, header_fields_max;
    uint32_t resets_max; /* clients: it drains when it has reset so many streams; 0: never */
    /* It carries the requests of applications, so heads must pass the checks of head.h. */
    bool forwards;
    bool shared;       /* the peer is a node: it passes on the resets of many clients */
    bool to_node;      /* clients: the server is a node, which passes probes on */
    bool large_frames; /* over TLS, accept DATA frames of 256 KiB, but only those */
    bool internal;     /* between threads: what others send through it must never end it */
};

/* Create a session, then the stream below it with h2_sink_ops and the session as its sink, then
 * start it. From then on the session owns the stream. h2_free is only for one that was not
 * started. */
struct h2 *h2_new(const struct h2_options *o);
void h2_free(struct h2 *m);
extern const struct stream_sink_ops h2_sink_ops;
void h2_start(struct h2 *m, struct stream *below);
void *h2_arg(const struct h2 *m); /* of its options */

/* ---- clients ---- */

/* Heads, also those of responses: `framing` decides about the body, and FRAMING_NONE ends the
 * stream with the head. Content-Length is written from `length`, if has_length is set. Dropped
 * fields and Host are left out. The sender must have dropped the fields that RFC 9113 8.2.2
 * forbids. */

/* Send a request. `reply` gets each head of the response, then data, trailers and end, or a reset.
 * Returns the side for the request's data, trailers and end, and to cancel (reset) or resume the
 * response. It is valid until `reply` gets its end or reset. NULL: no more streams are possible. */
struct side *h2_request(struct h2 *m, const struct head *h, struct side *reply);
/* The same with one more field, which may be NULL. A request beyond h2_open_room() waits in the
 * session. If the response ends before the request, reset(REASON_NONE) follows its end. With the
 * option `forwards`, it never returns NULL. A request that cannot be sent is reset instead: with
 * REASON_HEAD_TOO_LARGE if its head or trailers exceed the limit that the server has announced. */
struct side *h2_forward(struct h2 *m, const struct head *h, const struct field *extra,
                        struct side *reply);
bool h2_has_responded(struct side *request); /* the final head has arrived */
/* 1 + the error code (RFC 9113 7) with which the server has reset the request; 0: it has not. */
uint8_t h2_reset_code(struct side *request);
/* How many streams the peer allows at a time; 0 before its SETTINGS, and while closing. */
uint32_t h2_streams_allowed(const struct h2 *m);
/* Send CONNECT with the authority and the fields of h. sink.connected reports a 2xx response, and
 * ended(STREAM_REFUSED) anything else; then see h2_stream_refusal(). NULL as above. */
struct stream *h2_tunnel(struct h2 *m, const struct head *h, const struct stream_sink_ops *ops,
                         void *sink);
uint32_t
h2_open_room(const struct h2 *m); /* how many more streams can be opened; 0 while closing */

struct h2_refusal {
    const struct head *response; /* valid as long as the stream; NULL: there was none */
    const char *tls_failure;     /* see h2_tls_failure() */
    bool unprocessed;            /* REFUSED_STREAM: the peer has not looked at the request */
    bool may_reopen;             /* the connection drains; another one may accept the stream */
};
struct h2_refusal h2_stream_refusal(const struct stream *s);
struct stream *h2_stream_below(struct stream *s); /* see h2_below() */

/* ---- servers, inside events.request ---- */

/* Pass the request to the handler, with its data and trailers. It gets the same events as from an
 * HTTP/1 connection. */
void h2_serve(struct stream *s, struct head *h, struct http_handler *handler);
void h2_accept_tunnel(struct stream *s); /* responds 200; attach a sink before returning */
/* The same, but the response comes later. After one that is not 200, close the stream. */
void h2_hold_tunnel(struct stream *s);
void h2_answer_tunnel(struct stream *s, const struct head *h);
/* Respond with a head that has FRAMING_NONE, and drop the rest of the request. */
void h2_refuse(struct stream *s, const struct head *h);

/* ---- the connection ---- */

/* Stop accepting streams and tell the peer. Streams that it opens nevertheless still reach
 * events.request. Closes after the last stream. */
void h2_drain(struct h2 *m);
/* Like h2_drain(), for a server that serves those streams. It stays open for them for one round
 * trip, or until h2_drain() (RFC 9113 6.8). */
void h2_retire(struct h2 *m);
/* Send a PING. The response, like all other input, advances h2_heard_ms(). */
void h2_ping(struct h2 *m);
void h2_close(struct h2 *m); /* like h2_abort(), but with FIN; for an idle connection */
void h2_abort(struct h2 *m, enum reason why); /* closes at once; streams are reset */

/* Call about once a second. Ends streams that the peer keeps half closed, and connections that are
 * stalled, silent, or without a stream for idle_ms. */
void h2_sweep(struct h2 *m, uint64_t idle_ms, uint64_t hello_ms);
/* What the connection holds besides its streams. A used-up window does not make it stalled, because
 * the callers can cause that. */
struct conn_usage h2_own_usage(const struct h2 *m);
/* What the connection holds besides its open tunnels. */
struct conn_usage h2_usage(const struct h2 *m);
uint32_t h2_streams(const struct h2 *m);
uint64_t h2_heard_ms(const struct h2 *m); /* when the peer last sent something; 0: never */
/* Why the connection failed. REASON_NONE: it is open, or ended normally. */
enum reason h2_failure(const struct h2 *m);
const char *h2_tls_failure(const struct h2 *m); /* a static text; NULL: TLS was not refused */
struct stream *h2_below(const struct h2 *m);    /* NULL: closed */
bool h2_idle(const struct h2 *m);               /* it has no stream and is not closing */
/* The peer has not read, or has kept the window of the connection closed, for H2_CONGESTED_MS. */
bool h2_congested(const struct h2 *m);
void h2_check(const struct h2 *m); /* checks invariants; aborts */

/* ---- clients of the proxy (h2_server.c) ---- */

/* Serve HTTP/2 on the connection of an HTTP/1 server, which has seen the start of the preface. The
 * new connection takes over its stream, its destination and its place in the list. input: all that
 * has been read, in two parts. */
void h2_server_start(struct conn *from, const struct http_server_options *opts,
                     const struct gs_slice input[2]);
