/* http.h - the interface between the codecs, which read and write a wire format, and an exchange,
 * which handles one request and its response. A struct side is the receiver of one message. It gets
 * the events head, data, trailers, end and reset, and `room` and `resume` provide backpressure.
 * Codecs implement sides (server.c towards clients, client.c towards upstreams), and so do
 * exchanges. The admin API uses server.c in the same way.
 *
 *     client ─▶ server_conn ──request──▶ exchange ──request──▶ a stream of upstream.h
 *            ◀─             ◀─response──          ◀─response──             ◀─ */
#pragma once

#include <gossamer/conn.h>
#include <gossamer/head.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/stream.h>

struct side;

struct side_ops {
    /* Receives the head of a response. A side that receives responses must set this callback. The
     * head of a request goes to http_handler.begin() instead. */
    void (*head)(struct side *to, struct head *h);
    void (*data)(struct side *to, struct gs_slice bytes);
    void (*trailers)(struct side *to, struct head *t); /* NULL: trailers are dropped */
    void (*end)(struct side *to);                      /* the message is complete */
    void (*reset)(struct side *to, enum reason why);   /* the message was aborted; last call */
    size_t (*room)(struct side *to);                   /* how many bytes of data it accepts now */
    /* Called on a sender when its receiver has room again, so that the sender can continue. NULL if
     * this side never waits for room. */
    void (*resume)(struct side *to);
    size_t (*held)(struct side *to); /* bytes that a reset would free; NULL: none */
    /* Does the request wait for its turn to get memory? That is no stall. NULL: it never does. */
    bool (*waits_for_memory)(struct side *to);
    /* Identifies the endpoint that the request goes to; see side_endpoint(). May be NULL. */
    uintptr_t (*endpoint)(struct side *to);
    /* Returns the connection of the client that gets the response; see side_conn(). May be NULL. */
    struct conn *(*conn)(struct side *to);
    /* Is this head, or are these trailers, within the size limit of the client? NULL: the client
     * has no limit. */
    bool (*accepts)(struct side *to, const struct head *h);
    /* The party at the other end of the exchange has sent a keep-alive ping. Test the connection at
     * this end too, and reset the message if its peer is frozen. No event follows before the call
     * returns. NULL: this end cannot be tested. */
    void (*probe)(struct side *to);
};

/* The receiver of one message, which is a request or a response. It is embedded in the struct of
 * whatever receives the message. */
struct side {
    const struct side_ops *ops;
};

static inline void
side_head(struct side *to, struct head *h)
{
    to->ops->head(to, h);
}

static inline void
side_data(struct side *to, struct gs_slice bytes)
{
    to->ops->data(to, bytes);
}

static inline void
side_trailers(struct side *to, struct head *t)
{
    if (to->ops->trailers)
        to->ops->trailers(to, t);
}

static inline void
side_end(struct side *to)
{
    to->ops->end(to);
}

static inline void
side_reset(struct side *to, enum reason why)
{
    to->ops->reset(to, why);
}

static inline size_t
side_room(struct side *to)
{
    return to->ops->room(to);
}

static inline void
side_resume(struct side *to)
{
    if (to->ops->resume)
        to->ops->resume(to);
}

static inline size_t
side_held(struct side *to)
{
    return to && to->ops->held ? to->ops->held(to) : 0;
}

static inline bool
side_waits_for_memory(struct side *to)
{
    return to && to->ops->waits_for_memory && to->ops->waits_for_memory(to);
}

/* Returns a number that identifies the endpoint that a request goes to, so that the overload
 * manager can group requests by endpoint. Requests that still wait for an endpoint share one number
 * for their service, until that service changes. Returns 0 if the request has neither an endpoint
 * nor a service. A client's connection or stream stores the number, because the client may still be
 * reading the response after the exchange has ended. */
static inline uintptr_t
side_endpoint(struct side *to)
{
    return to && to->ops->endpoint ? to->ops->endpoint(to) : 0;
}

static inline void
side_probe(struct side *to)
{
    if (to && to->ops->probe)
        to->ops->probe(to);
}

/* The connection of the client that gets this response. NULL if no client gets it, as with a
 * mirrored request. */
static inline struct conn *
side_conn(struct side *response)
{
    return response->ops->conn ? response->ops->conn(response) : NULL;
}

static inline bool
side_accepts(struct side *response, const struct head *h)
{
    return !response->ops->accepts || response->ops->accepts(response, h);
}

/* An implementation of side_ops.data, for a side that ignores the body. */
static inline void
side_ignore_data(struct side *to GS_UNUSED, struct gs_slice bytes GS_UNUSED)
{
}

/* An implementation of side_ops.room, for a side that always accepts data. */
static inline size_t
side_always_room(struct side *to GS_UNUSED)
{
    return LOOP_SCRATCH_BYTES;
}

/* Handles the requests of a server connection. */
struct http_handler {
    /* Called with the head of each request, which is borrowed. The handler sends its response to
     * `response`, which is valid until the request and the response have ended, or the request is
     * reset. Returns the side that receives the request's body, end and reset; never NULL. */
    struct side *(*begin)(struct http_handler *handler, struct side *response, struct head *h);
    /* Reports a request that the server has rejected before it was complete, only for counters and
     * logs. `details` may be NULL. `id` is the request id in the error response, or empty. The
     * callback may be NULL. */
    void (*refused)(struct conn *from, enum reason why, const char *details, struct gs_slice id);
    void (*conn_closed)(struct http_handler *handler); /* the connection is closed; may be NULL */
    /* Called before conn_closed if the client has sent nothing at all, with the time for which it
     * was connected. May be NULL. */
    void (*was_silent)(struct conn *from, uint64_t waited_ms);
};

struct http_server_options {
    struct http_handler *handler;
    struct h1_pool *pool;
    uint64_t head_ms, idle_ms, body_idle_ms; /* 0: no timeout */
    uint64_t stream_idle_ms;                 /* replaces body_idle_ms for gRPC */
    /* While draining: how long an idle connection stays open, because a request may be in
     * transit. */
    uint64_t drain_idle_ms;
    const char *via; /* our name in Proxy-Status: "gossamer" */
    /* The value of the header gossamer-outcome (mux.h) that the server sends when it rejects a
     * request of another node; or NULL. */
    const char *refused_outcome;
    /* The client is informed about a drain, and closes its idle connections itself. It has
     * DRAIN_PEER_MS for that. */
    bool client_drains;
    bool connect; /* the handler accepts CONNECT */
    bool http2;   /* a client may speak HTTP/2 from the start, also inside CONNECT */
    /* Called after a CONNECT was accepted with TUNNEL_HTTP. It may attach another protocol to the
     * stream, and return that new connection. If the callback is NULL or returns NULL, HTTP follows
     * in the tunnel. */
    struct conn *(*take_tunnel)(struct conn *from);
    /* Called after conn_hand_over(), and takes ownership of the descriptor. `tunnel` is the text
     * for server_conn_resume() in the next process. */
    void (*hand_over)(struct http_handler *handler, int fd, const char *tunnel);
};

/* May an upload go on waiting, after the upstream has read none of it for blocked_ms? The default
 * of body_idle_ms is meant for clients. It holds for the upstream only if an operator has set it,
 * which stream_idle_ms shows. */
bool http_waits_for_upstream(const struct http_server_options *o, uint64_t blocked_ms);

/* Serves HTTP/1.x on an accepted descriptor. The options are borrowed until the connection closes.
 * The new connection's struct conn is added to the list `conns`. */
struct server_conn;
struct server_conn *server_accept(struct gs_loop *loop, int fd,
                                  const struct http_server_options *opts, struct gs_list *conns);
/* Like server_accept(), on an existing stream, whose events the server takes over. */
struct server_conn *server_serve(struct stream *s, const struct http_server_options *opts,
                                 struct gs_list *conns);
struct conn *server_conn_base(struct server_conn *c);
/* Call this for a connection that another process has handed over. `tunnel` is the destination of
 * its CONNECT, or "" if it had none. A blank and a lasting conn.lease may follow. */
void server_conn_resume(struct server_conn *c, const char *tunnel);
/* Takes over a client's connection instead of responding to its request. Resets that request, and
 * returns the connection's descriptor. Returns -1 if an earlier response is still being sent. */
int server_detach(struct side *response);

/* In a reply to another node, this header has the name of the reason, as in reasons.def. */
#define LOCAL_REPLY_REASON "gossamer-reason"

struct local_reply {
    enum reason reason;
    unsigned status;     /* 0: the status that reasons.def has for the reason */
    const char *details; /* NULL: use the reason's text */
    const char *via;     /* our name in Proxy-Status */
    /* The value of the header gossamer-outcome (mux.h) if the reply goes to another node; otherwise
     * NULL. */
    const char *outcome;
    struct gs_slice id;     /* the request id; may be empty */
    struct gs_slice grpc;   /* a grpc-status; if not empty, the reply is a gRPC response */
    struct gs_slice rpc_id; /* a JSON-RPC id as JSON; if not empty, the reply is a JSON-RPC error */
    uint32_t retry_after_s; /* 0: no Retry-After */
    bool retries_used;      /* add URX ("retries exhausted") to the flags in Proxy-Status */
    bool to_head;           /* response to HEAD: no body */
    /* If the caller is the SDK of a model provider, the shape of its errors as apis.def has it.
     * NULL means plain text. */
    const char *json;
};
/* The response for a struct local_reply. Its head points into the struct, so do not copy that. */
struct local_response {
    struct head head; /* its array of fields has room for one more */
    struct gs_buf body;
    struct field fields[11];
    struct gs_buf proxy_status;
    char retry_after[12];
};
/* Builds an error response of the proxy (local_reply.c). Release it with local_reply_fini(). */
void local_reply_build(const struct local_reply *r, struct local_response *out);
void local_reply_fini(struct local_response *r);
/* Builds that response and sends it. This is for a request that has not become an exchange. */
void local_reply_send(struct side *response, const struct local_reply *r);
/* When a node refuses an MCP request with a JSON-RPC error, the client must get the status 200, but
 * between nodes the response keeps its error status. Call this on a response from another node
 * before it goes to the client. If that node has generated the response as a JSON-RPC error, this
 * changes the status to 200. */
void local_reply_pass_on(struct head *h);
/* The gRPC status code that a client sees for a request that ends with this HTTP status and reason.
 * 0 is OK. */
unsigned grpc_code_of(unsigned http_status, enum reason r);
#define REQUEST_ID_BYTES 36
void local_reply_make_id(struct gs_rng *rng, char out[REQUEST_ID_BYTES]);
