/* pool.h - connections of one worker to endpoints, and the requests that wait for a stream. */
#pragma once

#include "proxy/upstream/upstream.h"

enum pool_want {
    POOL_ANY,
    /* The request must not be repeated, so an idle connection is checked for a FIN before it is
     * used. */
    POOL_CHECKED,
    POOL_NEW, /* not a reused connection */
};

/* A request that waits for a stream. ready() is called once, from the loop. On success it gets a
 * connection on which a stream is reserved for upstream_open(). On failure it gets NULL and the
 * reason. */
struct pool_waiter {
    struct gs_list link;
    struct pool_queue *queue;   /* NULL: not waiting */
    struct fair_ticket *ticket; /* set while it is pending, that is, waits for maxConnections */
    enum pool_want want;
    uint32_t caller;
    struct upstream_options options; /* set before pool_acquire() */
    bool active;                     /* the request is counted in options.usage->requests */
    bool was_pending;                /* it has had a ticket since pool_acquire() */
    void (*ready)(struct pool_waiter *w, struct upstream *conn, enum reason why);
};

struct pool *pool_new(struct worker *w);
void pool_free(struct pool *p); /* after pool_close(), when it is empty */
/* Closes idle connections now, and others when they are released. */
void pool_close(struct pool *p);
bool pool_empty(const struct pool *p);
bool pool_has_waiters(const struct pool *p);
/* Closes idle connections that have TLS or HTTP/2, until about `bytes` are freed. Returns the
 * estimate of what was freed. */
size_t pool_shed_idle(struct pool *p, size_t bytes);
void pool_check(struct pool *p); /* aborts if an invariant does not hold */

/* Closes the pool's idle streams to other nodes if the connection that carries them accepts no more
 * requests. */
void pool_drop_stale_streams(struct pool *p);
/* Calls on_stream with each idle stream to another node. It must not change the pool. */
void pool_each_idle_stream(struct pool *p, void (*on_stream)(struct stream *s));

/* Reserves a stream to the endpoint for that caller. On REASON_NONE, *out is the stream's
 * connection, or it is NULL and waiter->ready() will be called later. Any other result means that a
 * limit of this node or of the subset was reached. */
enum reason pool_acquire(struct pool *p, const struct endpoint *e, uint32_t caller,
                         enum pool_want want, struct pool_waiter *waiter, struct upstream **out);
/* The request does not need a connection any more: it has ended, or is sent again. */
void pool_cancel(struct pool *p, struct pool_waiter *waiter);
/* The request goes on, but no longer counts for the limits of its subset. `u` is its connection. */
void pool_exempt(struct pool *p, struct pool_waiter *waiter, struct upstream *u);
/* Serves the pending requests for which any worker has freed a place. */
void pool_on_wake(struct pool *p);
/* The connection gets no more requests, and closes as soon as its streams have ended. */
void pool_retire(struct pool *p, struct upstream *u);

/* For upstream.c. */
void pool_connected(struct pool *p, struct upstream *u);
/* A connect has failed. With REASON_NONE it was never really tried, so no request fails and the
 * pool connects again. */
void pool_connect_failed(struct pool *p, struct pool_queue *q, enum reason why);
void pool_stream_freed(struct pool *p, struct upstream *u); /* one of its streams has become free */
/* The peer has changed its limit of streams. 0 retires the connection. */
void pool_resize(struct pool *p, struct upstream *u, uint32_t streams_max);
/* Call this when a connection's state has changed. It updates whether the connection is in the
 * pool's list of those that can take a request, and in its list of idle ones. */
void pool_update(struct pool *p, struct upstream *u);
void pool_closed(struct pool *p, struct upstream *u);
