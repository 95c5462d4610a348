/* upstream.h - a connection to an endpoint, whatever its protocol. It hands out streams, and each
 * stream carries one exchange. upstream.c connects and closes; a protocol embeds `struct upstream`
 * and implements the streams. The pool decides which request gets one.
 *
 *     CONNECTING ──▶ OPEN ──▶ CLOSING        OPEN with no stream in use is idle */
#pragma once

#include <gossamer/base/fsm.h>

#include "proxy/upstream/dial.h"
#include "proxy/upstream/usage.h"

struct upstream;

struct upstream_request {    /* borrowed during upstream_open() */
    const struct head *head; /* with CONNECT, the stream carries bytes and nothing is sent */
    struct field identity;   /* one more header, about the caller; empty name: none */
};

struct upstream_protocol {
    size_t bytes;     /* of the struct that begins with struct upstream; it starts zeroed */
    uint32_t streams; /* at the same time, that a new connection is expected to carry */
    /* NULL: TLS offers only HTTP/1.1. Else it offers HTTP/2 too, and this is used if the server
     * does not choose that. */
    const struct upstream_protocol *fallback;
    /* The stream is connected. Attach to it, and call upstream_ready() now or later, or else
     * upstream_failed(). The stream's `closed` event must lead to upstream_closed(). */
    void (*start)(struct upstream *u);
    /* Returns the side that receives the rest of the request. When the stream has ended and the
     * connection can go on, the protocol calls upstream_stream_ended(). */
    struct side *(*open)(struct upstream *u, const struct upstream_request *r,
                         struct side *response);
    bool (*has_responded)(struct side *request); /* with at least one byte */
    bool (*is_stale)(struct upstream *u);        /* see upstream_is_stale() */
    void (*close)(struct upstream *u);           /* close or abort u->stream; report nothing */
    void (*fini)(struct upstream *u);            /* only after start() */
};

extern const struct upstream_protocol upstream_http1; /* client.c */
extern const struct upstream_protocol upstream_http2; /* client_h2.c */

/* For the budget: adds the connections that still have output, but no exchange any more. */
void client_list_holders(struct worker *w, struct holders *to);
void client_h2_list_holders(struct worker *w,
                            struct holders *to); /* what the streams of a connection share */

struct upstream_options {
    const struct upstream_protocol *protocol;
    const struct connection_policy *policy; /* NULL: none */
    struct subset_usage *usage;             /* NULL: not counted */
    const struct dial_target *dial;         /* NULL: plain TCP to the address, or another node */
    /* Not 0: it carries one TCP connection. Only waiters with the same key may get it. */
    uint64_t tunnel_key;
    struct gs_slice client; /* for another node: see struct mux_request */
    /* On a Kubernetes node: where to connect, and for whom. NULL elsewhere. Only waiters with the
     * same key share connections. */
    const struct gs_addr *address, *source;
    uint64_t path_key;
    /* HTTP/2: a server may close the connection for a large head. So these share one only with
     * others of the same size. 0: the head is not large. */
    uint16_t head_kib;
    bool is_exclusive; /* HTTP/2: it logs in, so its connection carries one request at a time */
};

struct upstream {
    const struct upstream_protocol *protocol;
    struct worker *worker;
    struct stream *stream;   /* NULL while `dial` connects */
    uint32_t streams_limit;  /* of the policy; 0: none */
    bool mesh;               /* the peer is another node */
    bool reused;             /* it has carried another exchange */
    bool doubtful;           /* check it before reuse, even if it was just released */
    bool is_tunnel;          /* it carries one TCP connection */
    bool tries_other_family; /* it connects to a pod in the caller's family, not the endpoint's */
    struct gs_fsm fsm;
    /* For pool.c. The first three decide whether it is available: see pool_update(). */
    uint32_t streams;     /* that the pool has given out */
    uint32_t streams_max; /* at the same time; 0: it is not ready */
    bool last;            /* it gives out no more streams, and closes after the current ones */
    bool has_large_heads; /* see upstream_options.head_kib */
    bool is_retired;      /* it is shared, and became `last` while in use, but not by policy */
    struct pool_queue *queue;
    struct subset_usage *usage; /* where it is counted; NULL: nowhere */
    struct gs_list available;   /* in pool_queue.available, while it has a stream to give out */
    struct gs_list by_age;      /* while it is idle */
    uint32_t requests;          /* so far */
    uint64_t idle_since_ms;     /* CONNECTING: since the connect started */
    uint64_t idle_ms;           /* it closes itself after being idle that long; 0: the pool does */
    struct gs_timer timer;      /* connect or idle timeout */
    /* Private to upstream.c. */
    uint64_t expires_ms; /* 0: never */
    struct dial *dial;   /* NULL: none was needed */
    struct dial_owner dial_owner;
    struct gs_defer deferred_free;
    struct keep_alive probing; /* if `probes` is set */
    bool probes;
    bool started; /* the protocol has the stream */
};

enum upstream_state { UPSTREAM_CONNECTING, UPSTREAM_OPEN, UPSTREAM_CLOSING, UPSTREAM_STATES };

/* Reports to pool_connected() or pool_connect_failed(). NULL: no descriptor is free. */
struct upstream *upstream_connect(struct worker *w, struct pool_queue *q,
                                  const struct upstream_options *o);
/* Use the stream that the pool has given out. response: receives the response. */
struct side *upstream_open(struct upstream *u, const struct upstream_request *r,
                           struct side *response);
/* For protocols. streams_max: at least 1. details: may be NULL. */
void upstream_ready(struct upstream *u, uint32_t streams_max);
void upstream_failed(struct upstream *u, enum reason why, const char *details);
void upstream_stream_ended(struct upstream *u); /* also for one that was never opened */
void upstream_close(struct upstream *u);        /* in any state, and twice */
void upstream_closed(struct upstream *u);       /* frees it at the end of the turn */

bool upstream_is_stale(struct upstream *u); /* it must get no more requests; system calls */
struct dial_peer upstream_peer(const struct upstream *u); /* all zero without a dial */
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
