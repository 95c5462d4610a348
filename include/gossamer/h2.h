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
    /* For servers: the head of a request is complete; h is borrowed. Call h2_serve(),
     * h2_accept_tunnel() or h2_refuse() before returning. If this is NULL, all requests get 501. */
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
    /* The limits for one received head, or for trailers. A stream that exceeds them is reset. 0:
     * the limits of HTTP/1. */
    uint32_t header_bytes_max, header_fields_max;
    /* For clients: the session drains once it has reset this many streams. 0: never. */
    uint32_t resets_max;
    /* The session carries the requests of applications, so the headers of its messages must pass
     * the checks of head.h. */
    bool forwards;
    /* The peer is a node that carries the requests of many clients, so the streams that it resets
     * may belong to any of them. */
    bool shared;
    /* For clients: the server is another node. So it passes a keep-alive probe (side_probe()) on to
     * its own end of the request. */
    bool to_node;
    bool large_frames; /* over TLS, accept DATA frames of 256 KiB; other frames stay small */
    /* The session connects two threads of this process. The requests on it come from different
     * parties, so nothing that one party sends may end the whole session. */
    bool internal;
};

/* To set up a session, call h2_new(), create the stream below it with h2_sink_ops and the session
 * as its sink, and call h2_start(). From then on the session owns that stream. h2_free() is only
 * for a session that was never started. */
struct h2 *h2_new(const struct h2_options *o);
void h2_free(struct h2 *m);
extern const struct stream_sink_ops h2_sink_ops;
void h2_start(struct h2 *m, struct stream *below);
void *h2_arg(const struct h2 *m); /* returns h2_options.arg */

/* ---- clients ---- */

/* The following rules hold whenever a session sends a struct head, for a request or a response. Its
 * `framing` decides whether a body follows: with FRAMING_NONE, the headers end the stream.
 * Content-Length is written from `length`, if has_length is set. Dropped fields and Host are left
 * out. The sender must have dropped the fields that RFC 9113 8.2.2 forbids. */

/* Sends a request. `reply` receives the response: the headers (also those of interim responses),
 * then data, trailers and end, or else a reset. Returns the side to which the caller sends the
 * request's data, trailers and end. The caller also uses that side to cancel (reset) or resume the
 * response. It is valid until `reply` gets its end or reset. Returns NULL if the session cannot
 * open more streams. */
struct side *h2_request(struct h2 *m, const struct head *h, struct side *reply);
/* Like h2_request(), with one extra field, which may be NULL. A request beyond h2_open_room() waits
 * in the session. If the response ends before the request does, reset(REASON_NONE) follows the
 * response's end. With the option `forwards`, this never returns NULL. A request that cannot be
 * sent is reset instead, with REASON_HEAD_TOO_LARGE if its head or trailers exceed the limit that
 * the server has announced. */
struct side *h2_forward(struct h2 *m, const struct head *h, const struct field *extra,
                        struct side *reply);
bool h2_has_responded(struct side *request); /* the final head has arrived */
/* If the server has reset the request, returns its error code (RFC 9113 7) plus 1; otherwise 0. */
uint8_t h2_reset_code(struct side *request);
/* How many streams the peer allows at a time; 0 before its SETTINGS, and while closing. */
uint32_t h2_streams_allowed(const struct h2 *m);
/* Sends CONNECT with the authority and the fields of h. The sink gets `connected` after a 2xx
 * response, and otherwise ended(STREAM_REFUSED); h2_stream_refusal() then has the reason. Returns
 * NULL if no more streams are possible. */
struct stream *h2_tunnel(struct h2 *m, const struct head *h, const struct stream_sink_ops *ops,
                         void *sink);
uint32_t
h2_open_room(const struct h2 *m); /* how many more streams can be opened; 0 while closing */

struct h2_refusal {
    const struct head *response; /* valid as long as the stream; NULL: there was none */
    const char *tls_failure;     /* why TLS was refused, or NULL; see h2_tls_failure() */
    bool unprocessed;            /* REFUSED_STREAM: the peer has not looked at the request */
    bool timed_out;              /* the connection was not established in time */
    bool may_reopen;             /* the connection drains; another one may accept the stream */
};
struct h2_refusal h2_stream_refusal(const struct stream *s);
struct h2 *h2_session_of(struct stream *s); /* s is a stream of that session */

/* ---- servers, inside events.request ---- */

/* Pass the request to the handler, with its data and trailers. It gets the same events as from an
 * HTTP/1 connection. */
void h2_serve(struct stream *s, struct head *h, struct http_handler *handler);
void h2_accept_tunnel(struct stream *s); /* responds 200; attach a sink before returning */
/* Like h2_accept_tunnel(), but the response is sent later, with h2_answer_tunnel(). After a
 * response other than 200, close the stream. */
void h2_hold_tunnel(struct stream *s);
void h2_answer_tunnel(struct stream *s, const struct head *h);
/* Respond with a head that has FRAMING_NONE, and drop the rest of the request. */
void h2_refuse(struct stream *s, const struct head *h);

/* ---- the connection ---- */

/* Sends GOAWAY, and closes the connection after its last stream. Streams that the peer still opens
 * reach events.request nevertheless. */
void h2_drain(struct h2 *m);
/* Like h2_drain(), for a server that also serves the streams that the peer opens before it sees the
 * GOAWAY. The connection stays open for those for one round trip, or until h2_drain() (RFC 9113
 * 6.8). */
void h2_retire(struct h2 *m);
/* Send a PING. The response, like all other input, advances h2_heard_ms(). */
void h2_ping(struct h2 *m);
void h2_close(struct h2 *m); /* like h2_abort(), but with FIN; for an idle connection */
void h2_abort(struct h2 *m, enum reason why); /* closes at once; streams are reset */

/* Call this about once a second. It ends streams that the peer keeps half closed. It also ends a
 * connection that is stalled, has sent no SETTINGS within hello_ms, or has had no stream for
 * idle_ms. */
void h2_sweep(struct h2 *m, uint64_t idle_ms, uint64_t hello_ms);
/* Call this every MESH_SWEEP_MS while gossip does not list the peer's node as live. It aborts a
 * connection with streams if a PING gets no response for STREAM_DEAD_MS. Gossip alone is not enough
 * for that, because a node whose gossip port is blocked may still serve requests. */
void h2_sweep_dead(struct h2 *m);
/* Returns the memory that the connection holds, without that of its streams, and how long it has
 * been stalled. Waiting for the flow control window does not count as a stall of the connection,
 * because the applications that use its streams can cause such a wait. */
struct conn_usage h2_own_usage(const struct h2 *m);
/* Like h2_own_usage(), but includes the memory of all streams except the tunnels that their sinks
 * still use, and account for. */
struct conn_usage h2_usage(const struct h2 *m);
/* Returns the part of h2_usage() that is in streams with waiting bytes, such as the unsent end of
 * a tunnel that was closed. h2_shed_waiting() resets those streams, and keeps the connection. */
size_t h2_waiting_bytes(const struct h2 *m);
void h2_shed_waiting(struct h2 *m);
/* Frees the memory that h2_usage() reports. If most of it is bytes that wait in streams, it resets
 * only those streams, because the other streams may be the calls of other accounts. Otherwise it
 * aborts the connection with REASON_MEMORY. */
void h2_shed(struct h2 *m);
bool h2_running(const struct h2 *m); /* it has started, and has not begun to close */
uint32_t h2_streams(const struct h2 *m);
/* Marks the connection as suspect until the peer sends something. Meanwhile its streams count as
 * stale, so that a pool entrusts no further request to them. */
void h2_suspect(struct h2 *m);
bool h2_is_suspect(const struct h2 *m);
/* Cancels the tunnels that the peer has not accepted yet. They are refused with may_reopen. */
void h2_withdraw_tunnels(struct h2 *m);
uint64_t h2_heard_ms(const struct h2 *m); /* when the peer last sent something; 0: never */
/* Why the connection failed. REASON_NONE: it is open, or ended normally. */
enum reason h2_failure(const struct h2 *m);
/* Why TLS was refused on the connection, as a static text. NULL if it was not. */
const char *h2_tls_failure(const struct h2 *m);
struct stream *h2_below(const struct h2 *m); /* the stream that carries the session; NULL: closed */
bool h2_idle(const struct h2 *m);            /* it has no stream and is not closing */
/* May the connection be closed to make room for another one? That is so if it has no streams but so
 * many idle tunnels, and the peer has sent nothing for MUX_JUST_USED_MS. */
bool h2_is_resting(const struct h2 *m, uint32_t idle_tunnels);
/* The peer has not read, or has kept the window of the connection closed, for H2_CONGESTED_MS. */
bool h2_congested(const struct h2 *m);
void h2_check(const struct h2 *m); /* checks invariants; aborts */

/* ---- clients of the proxy (h2_server.c) ---- */

/* Switches a connection of the HTTP/1 server to HTTP/2, after that server has seen the start of the
 * preface. The new connection takes over the stream, the destination and the list position of
 * `from`. `input` has all bytes that were read so far, in two parts. */
void h2_server_start(struct conn *from, const struct http_server_options *opts,
                     const struct gs_slice input[2]);
