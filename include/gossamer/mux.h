/* mux.h - the transport between nodes: many streams over one HTTP/2 connection. Only mux.c uses the
 * HTTP/2 library.
 *
 *     pool ─▶ mux_open ─▶ CONNECT stream ═╗                     ╔═ opened ─▶ mux_accept ─▶ server.c
 *     mux_get ─▶ request stream ══════════╬═ one struct stream ═╬═ begin ─▶ http_handler
 *                                         ╝  (TLS or TCP)       ╚
 *
 * A CONNECT stream is an ordinary struct stream, so HTTP/1 runs on it unchanged. The stream's
 * window grows when its sink takes bytes, the connection's window when bytes arrive. So a stream
 * that nobody reads does not block the others; if its data cannot be buffered, the stream is reset.
 * All output of one loop turn is sent in one write. */
#pragma once

#include <gossamer/http.h>

struct mux;

enum mux_role { MUX_CLIENT, MUX_SERVER }; /* the client opens streams */

/* What happened to a request if the other node generated the response itself. */
enum mux_outcome {
    OUTCOME_NONE,
    OUTCOME_NOT_PROCESSED,
    OUTCOME_PROCESSED,
    OUTCOME_STALE, /* not known, but a reused connection was closed without a response */
    OUTCOME_UNKNOWN,
};
const char *mux_outcome_text(enum mux_outcome o);         /* NULL for OUTCOME_NONE */
enum mux_outcome mux_outcome_parse(struct gs_slice text); /* UNKNOWN for other texts */

/* Parameters of a CONNECT stream. Borrowed. */
struct mux_request {
    struct gs_slice authority; /* the endpoint's address:port, as its owner published it */
    struct gs_slice service;   /* NS/NAME:PORT */
    struct gs_slice caller;    /* NS/NAME or node/NAME; grants no permissions */
};

struct mux_refusal {
    unsigned status; /* 0: not refused with a response */
    enum mux_outcome outcome;
    const char *tls_failure; /* see mux_tls_failure() */
    bool unsent;             /* a GOAWAY came first, so another connection may accept the stream */
};

/* Called from the loop. */
struct mux_events {
    /* Servers: a peer opened a stream. Call mux_accept() or mux_refuse() before returning. NULL:
     * all streams get the response 501. */
    void (*opened)(void *arg, struct stream *s, const struct mux_request *r);
    /* The number of streams fell, or mux_open() may now fail or succeed again. May be NULL, and so
     * may the next one. */
    void (*changed)(void *arg);
    void (*refused)(void *arg, enum reason why); /* a stream or bytes were rejected; for counters */
    void (*closed)(void *arg, enum reason why);  /* last call: m is freed next */
};

struct mux_options {
    struct gs_loop *loop;
    enum mux_role role;
    const struct mux_events *events;
    void *arg;
    struct http_handler *calls; /* handles ordinary requests; NULL: 501 */
    bool internal;              /* between threads: what others send through it must never end it */
};

/* Create a mux, then the stream below it with mux_sink_ops and the mux as its sink, then start it.
 * From then on the mux owns the stream. mux_free is only for a mux that was not started. */
struct mux *mux_new(const struct mux_options *o);
void mux_free(struct mux *m);
extern const struct stream_sink_ops mux_sink_ops;
void mux_start(struct mux *m, struct stream *below);

/* Clients: open a stream. sink.connected reports success, ended(STREAM_REFUSED) failure; then see
 * mux_stream_refusal(). NULL: no more streams are possible (mux_open_room). */
struct stream *mux_open(struct mux *m, const struct mux_request *r,
                        const struct stream_sink_ops *ops, void *sink);
struct mux_refusal mux_stream_refusal(const struct stream *s);
struct stream *mux_stream_below(struct stream *s); /* see mux_below() */
/* How many more streams can be opened; 0 while closing. */
uint32_t mux_open_room(const struct mux *m);
/* Servers, inside `opened`. Attach a sink to an accepted stream there as well. */
void mux_accept(struct stream *s);
void mux_refuse(struct stream *s, unsigned status, enum mux_outcome outcome);

/* Clients: GET path at authority. The response goes to `reply`: head, data, end or reset. Returns
 * the side to cancel (reset) or resume it, valid until end or reset. NULL: no more streams. */
struct side *mux_get(struct mux *m, struct gs_slice authority, struct gs_slice path,
                     struct side *reply);

/* Stop accepting streams and tell the peer. Streams that it opens nevertheless still reach
 * `opened`. Closes after the last stream. */
void mux_drain(struct mux *m);
/* Like mux_drain(), for a server that serves those streams. It stays open for them for one round
 * trip, or until mux_drain() (RFC 9113 6.8). */
void mux_retire(struct mux *m);
/* Send a PING. The response, like all other input, advances mux_heard_ms(). */
void mux_ping(struct mux *m);
void mux_abort(struct mux *m, enum reason why); /* closes at once; streams are reset */

/* Call about once a second. Ends streams that the peer keeps half closed, and connections that are
 * stalled, silent, or without a stream for idle_ms. */
void mux_sweep(struct mux *m, uint64_t idle_ms, uint64_t hello_ms);
/* What the connection holds besides its open CONNECT streams. */
struct conn_usage mux_usage(const struct mux *m);
uint32_t mux_streams(const struct mux *m);
uint64_t mux_heard_ms(const struct mux *m); /* when the peer last sent something; 0: never */
/* Why the connection failed. REASON_NONE: it is open, or ended normally. */
enum reason mux_failure(const struct mux *m);
const char *mux_tls_failure(const struct mux *m); /* a static text; NULL: TLS was not refused */
struct stream *mux_below(const struct mux *m);    /* NULL: closed */
bool mux_idle(const struct mux *m);               /* it has no stream and is not closing */
/* Output has been waiting for the peer for MUX_CONGESTED_MS. */
bool mux_congested(const struct mux *m);
void mux_check(const struct mux *m); /* checks invariants; aborts */
