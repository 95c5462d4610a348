/* mux.h - the transport between nodes: an HTTP/2 session (h2.h) that carries CONNECT streams to
 * endpoints, GET requests between admin APIs, and bids (proxy/agents/inference/bid.h).
 *
 *     pool ─▶ mux_open ─▶ CONNECT stream ═╗                     ╔═ opened ─▶ mux_accept ─▶ server.c
 *     mux_call ─▶ request stream ═════════╬═ one struct stream ═╬═ begin ─▶ http_handler
 *                                         ╝  (TLS or TCP)       ╚
 *
 * A CONNECT stream is an ordinary struct stream, so HTTP/1 runs on it unchanged. */
#pragma once

#include <gossamer/h2.h>

/* What happened to a request for which the other node has generated the response itself. That node
 * sends it in the header gossamer-outcome, so that the caller's node can decide whether a retry is
 * safe. */
enum mux_outcome {
    OUTCOME_NONE,
    OUTCOME_NOT_PROCESSED,
    OUTCOME_PROCESSED,
    /* The outcome is unknown, because a reused connection to the instance closed without a
     * response. */
    OUTCOME_STALE,
    OUTCOME_UNKNOWN,
};
const char *mux_outcome_text(enum mux_outcome o);         /* NULL for OUTCOME_NONE */
enum mux_outcome mux_outcome_parse(struct gs_slice text); /* UNKNOWN for other texts */

/* Parameters of a CONNECT stream. Borrowed. */
struct mux_request {
    struct gs_slice authority; /* the endpoint's address:port, as its owner published it */
    struct gs_slice service;   /* NS/NAME:PORT */
    struct gs_slice caller; /* NS/NAME or node/NAME, as the sender claims; grants no permissions */
    /* The caller's service account, NS/NAME, if the connection carries the calls of several. It
     * replaces the principal of the connection's certificate, so only some peers may send it
     * (trust_account_principal()). Empty: the stream has the certificate's principal. */
    struct gs_slice account;
    /* The stream carries one TCP connection, instead of HTTP requests. The response to the CONNECT
     * then comes once the instance has accepted that connection. This flag is only the sender's
     * claim, and grants no permissions. */
    bool is_tcp;
    /* For a TCP stream, the value of the header gossamer-client. It describes a client that has no
     * principal (SPIFFE ID). Empty in all other cases. */
    struct gs_slice client;
    struct gs_slice source; /* the IP address of the calling pod; or empty */
    /* Only instead of asking for a bid: the id of a waiting request that the caller wants back. */
    struct gs_slice withdraw;
};

struct mux_refusal {
    unsigned status; /* 0: not refused with a response */
    enum mux_outcome outcome;
    const struct head *response; /* the response that refused the stream; may be NULL */
    const char *tls_failure;     /* why TLS was refused, or NULL; see h2_tls_failure() */
    bool may_reopen;             /* the connection drains; another one may accept the stream */
    bool timed_out;              /* the connection to the node was not established in time */
};

/* Called from the loop. */
struct mux_events {
    /* Servers: a peer opened a stream. Call mux_accept(), mux_refuse() or h2_hold_tunnel()
     * before returning. NULL: all streams get the response 501. */
    void (*opened)(void *arg, struct stream *s, const struct mux_request *r);
    /* Called when the number of streams has fallen, or when mux_open() may have become possible or
     * impossible. This callback and `refused` may be NULL. */
    void (*changed)(void *arg);
    void (*refused)(void *arg, enum reason why); /* a stream or bytes were rejected; for counters */
    void (*closed)(void *arg, enum reason why);  /* last call: the session is freed next */
    /* Servers: a peer asks for the bid of the instance that r names. Call mux_bid() or mux_refuse()
     * before returning. NULL: the response is 501. */
    void (*asked)(void *arg, struct stream *s, const struct mux_request *r, struct gs_slice hashes);
};

struct mux_options {
    struct gs_loop *loop;
    enum h2_role role;
    const struct mux_events *events;
    void *arg;
    struct http_handler *calls; /* handles the requests that are not CONNECT; NULL: they get 501 */
    bool internal;              /* the session connects two threads; see h2_options.internal */
};

/* Like h2_new() and h2_free(). Start, drain and inspect the session with the functions of h2.h. */
struct h2 *mux_new(const struct mux_options *o);
void mux_free(struct h2 *m);

/* Opens a stream; for clients. On success the sink gets `connected`. On failure it gets
 * ended(STREAM_REFUSED), and mux_stream_refusal() has the details. Returns NULL if the session
 * cannot open more streams (h2_open_room). */
struct stream *mux_open(struct h2 *m, const struct mux_request *r,
                        const struct stream_sink_ops *ops, void *sink);
struct mux_refusal mux_stream_refusal(const struct stream *s);
void *mux_arg_of(struct stream *s); /* returns the mux_options.arg of the stream's session */
/* A server calls one of these two functions from its `opened` callback. If it accepts the stream,
 * it must also attach a sink before the callback returns. */
void mux_accept(struct stream *s);
void mux_refuse(struct stream *s, unsigned status, enum mux_outcome outcome);
/* Refuses it as not processed, with the status and the name of the reason. */
void mux_refuse_for(struct stream *s, enum reason why);

/* Sends a GET or a POST for `path` to `authority`; for clients. `reply` gets the response through
 * its callbacks head, data, end and reset. With the returned side, the caller sends the body of a
 * POST and its end. It can also cancel (reset) or resume the response, until `reply` gets end or
 * reset. Returns NULL if the session cannot open more streams. */
struct side *mux_call(struct h2 *m, struct gs_slice method, struct gs_slice authority,
                      struct gs_slice path, struct side *reply);

/* Asks for the bid of the instance that r names; for clients. The rest is as for mux_call(). A
 * response of 200 has the bid in MUX_BID_FIELD. Nodes that know no bids respond with 501. */
#define MUX_BID_FIELD "gossamer-bid"
struct side *mux_ask_bid(struct h2 *m, const struct mux_request *r, struct gs_slice hashes,
                         struct side *reply);
void mux_bid(struct stream *s, struct gs_slice bid);
