/* upstream.h - a connection to an endpoint, whatever its protocol. It hands out streams, and each
 * stream carries one exchange. upstream.c connects and closes; a protocol embeds `struct upstream`
 * and implements the streams. The pool decides which request gets one.
 *
 *     CONNECTING ──upstream_ready()──▶ OPEN ──upstream_close()──▶ CLOSING ──▶ freed
 *          └────────upstream_failed() or upstream_close()───────────▲
 *
 * A connection is CONNECTING until its protocol can send requests, which includes TLS and the
 * SETTINGS of HTTP/2. An OPEN connection without a stream in use is idle. It stays CLOSING until
 * the stream below it has closed, and upstream_closed() then frees it. */
#pragma once

#include <gossamer/base/fsm.h>

#include "proxy/upstream/dial.h"
#include "proxy/upstream/usage.h"

struct upstream;

/* The details of a failure when the node at the other end has lacked memory. */
#define UPSTREAM_NODE_FULL "the buffers of its node are full (proxy.buffer_mb)"

struct upstream_request { /* borrowed during upstream_open() */
    /* The request to send. If it is a CONNECT, the head itself is not sent, and the stream carries
     * raw bytes. */
    const struct head *head;
    struct field identity; /* one more header, about the caller; empty name: none */
};

struct upstream_protocol {
    size_t bytes;     /* size of the protocol's struct, which begins with struct upstream */
    uint32_t streams; /* how many streams a new connection is expected to carry at once */
    /* The protocol to use if the server does not choose HTTP/2 in the TLS handshake. If this is
     * NULL, the handshake offers only HTTP/1.1. */
    const struct upstream_protocol *fallback;
    /* The stream is connected. Attach to it, and call upstream_ready() now or later, or else
     * upstream_failed(). The stream's `closed` event must lead to upstream_closed(). */
    void (*start)(struct upstream *u);
    /* Returns the side that receives the rest of the request. When the stream has ended and the
     * connection can go on, the protocol calls upstream_stream_ended(). */
    struct side *(*open)(struct upstream *u, const struct upstream_request *r,
                         struct side *response);
    /* has any byte of the response arrived? */
    bool (*has_responded)(struct side *request);
    bool (*is_stale)(struct upstream *u); /* see upstream_is_stale() */
    void (*close)(struct upstream *u);    /* close or abort u->stream; report nothing */
    /* Frees the protocol's own state. It is called only if start() was called. */
    void (*fini)(struct upstream *u);
};

extern const struct upstream_protocol upstream_http1; /* HTTP/1.1, implemented in client.c. */
extern const struct upstream_protocol upstream_http2; /* HTTP/2, implemented in client_h2.c. */

/* Adds to `to` the HTTP/1 connections whose exchange has ended but that still have output to send.
 * `to` lists what the worker can close when memory is short. */
void client_list_consumers(struct worker *w, struct consumers *to);
/* Adds each HTTP/2 connection to `to`, the list of what the worker can close when memory is short.
 * The entry counts the memory that the connection's streams share. */
void client_h2_list_consumers(struct worker *w, struct consumers *to);

struct upstream_options {
    const struct upstream_protocol *protocol;
    /* The limits and timeouts for the connection, or NULL if there is no policy. */
    const struct connection_policy *policy;
    struct subset_usage *usage; /* NULL: not counted */
    /* The host name or TLS settings to connect with. NULL for plain TCP to the endpoint's address,
     * and for an endpoint on another node. */
    const struct dial_target *dial;
    /* Not 0 if the stream is for one TCP connection of a client. Only waiters with the same key may
     * get it. */
    uint64_t tunnel_key;
    /* For a TCP stream to another node, describes a client that has no SPIFFE ID; see struct
     * mux_request. */
    struct gs_slice client;
    /* On a Kubernetes node, `address` is where to connect, and `source` is the address of the
     * caller. Both are NULL elsewhere. Only requests with the same path_key share connections. */
    const struct gs_addr *address, *source;
    uint64_t path_key;
    /* For HTTP/2: the size of the request's head in KiB if the head is large, and otherwise 0. A
     * server may close the whole connection because of a large head. So a request with a large head
     * shares a connection only with requests that have the same head_kib. */
    uint16_t head_kib;
    /* For HTTP/2: the request authenticates its whole connection, as NTLM does. So that connection
     * carries only one request at a time. */
    bool is_exclusive;
    /* For HTTP/2: the request's body could use up the connection's window. So it gets a connection
     * that carries one such request at a time. */
    bool is_upload;
    bool has_slot; /* the request has one of the `slots` of an instance on this node */
};

struct upstream {
    const struct upstream_protocol *protocol;
    struct worker *worker;
    struct stream *stream;  /* NULL while `dial` connects */
    uint32_t streams_limit; /* the policy's limit on streams at once, or 0 */
    bool mesh;              /* the peer is another node */
    bool reused;            /* it has carried another exchange */
    /* Test the connection with upstream_is_stale() before each reuse, even if it was in use a
     * moment ago. */
    bool doubtful;
    bool is_tunnel; /* it carries one TCP connection */
    /* The connect in progress goes to the pod's address in the caller's IP family (IPv4 or IPv6),
     * which is not the family of the endpoint's registered address. If it fails, the registered
     * address is tried next. */
    bool tries_other_family;
    struct gs_addr listener; /* where an instance at "localhost" was found */
    struct gs_fsm fsm;
    /* The following members are for pool.c. `streams`, `streams_max` and `last` decide whether the
     * connection can take another request; see pool_update(). */
    uint32_t streams;     /* how many streams the pool has given out */
    uint32_t streams_max; /* how many it can carry at once; 0 until it is ready */
    bool last;            /* it gives out no more streams, and closes after the current ones */
    /* The connection is for requests with large heads; see upstream_options.head_kib. */
    bool has_large_heads;
    /* pool_retire() has set `last` on this connection, which can carry several streams and still
     * had some in flight. */
    bool is_retired;
    struct pool_queue *queue;
    struct subset_usage *usage; /* where it counts while it is in use; otherwise NULL */
    struct gs_list available;   /* in pool_queue.available, while it has a stream to give out */
    struct gs_list by_age;      /* in the pool's list of idle connections, while it is idle */
    uint32_t requests;          /* how many it has carried so far */
    uint64_t idle_since_ms;     /* in CONNECTING, this is when the connect started */
    uint64_t idle_ms;           /* its own idle timeout; with 0, the pool's sweep closes it */
    struct gs_timer timer;      /* connect or idle timeout */
    /* Private to upstream.c. */
    /* The end of the connection's lifetime, after which it gets no more requests; 0: never. */
    uint64_t expires_ms;
    struct dial *dial; /* NULL: none was needed */
    struct dial_owner dial_owner;
    struct gs_defer deferred_free;
    struct keep_alive probing; /* the settings for TCP keep-alive, if `probes` is set */
    bool probes;
    bool waits_for_link; /* see wait_for_slow_link() */
    bool started;        /* protocol->start() was called */
};

enum upstream_state { UPSTREAM_CONNECTING, UPSTREAM_OPEN, UPSTREAM_CLOSING, UPSTREAM_STATES };

/* Starts a new connection for the queue's endpoint. Its outcome is reported later, to
 * pool_connected() or pool_connect_failed(). Returns NULL if no descriptor is free. */
struct upstream *upstream_connect(struct worker *w, struct pool_queue *q,
                                  const struct upstream_options *o);
/* Use the stream that the pool has given out. response: receives the response. */
struct side *upstream_open(struct upstream *u, const struct upstream_request *r,
                           struct side *response);
/* A protocol calls one of these two when its connection is ready for requests, or has failed before
 * that. streams_max must be at least 1. `details` may be NULL. */
void upstream_ready(struct upstream *u, uint32_t streams_max);
void upstream_failed(struct upstream *u, enum reason why, const char *details);
/* Returns a stream to the pool. Call it also for one that was reserved but never opened. */
void upstream_stream_ended(struct upstream *u);
void upstream_close(struct upstream *u);  /* allowed in any state, and more than once */
void upstream_closed(struct upstream *u); /* frees it at the end of the turn */

/* Returns true if the connection must not be used for another request, for example because the peer
 * has closed it. This may make system calls. */
bool upstream_is_stale(struct upstream *u);
/* Returns the address that the connection has reached, as recorded by dial.c. The result is all
 * zero if the connection was made without a dial. */
struct dial_peer upstream_peer(const struct upstream *u);
bool upstream_is_encrypted(const struct upstream *u);

static inline bool
upstream_is_connecting(const struct upstream *u)
{
    return gs_fsm_is(&u->fsm, UPSTREAM_CONNECTING);
}

static inline bool
upstream_is_closing(const struct upstream *u)
{
    return gs_fsm_is(&u->fsm, UPSTREAM_CLOSING);
}
