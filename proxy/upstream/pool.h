/* pool.h - connections of one worker to endpoints. */
#pragma once

#include "proxy/upstream/usage.h"
#include "proxy/state/local.h"

/* One HTTP/1.1 connection to an instance (client.c). Used by one exchange at a time. */
struct client_conn;

enum pool_want {
    POOL_ANY,
    /* If it is an idle connection, check for a FIN first: the request must not be repeated. */
    POOL_CHECKED,
    POOL_NEW, /* not a reused connection */
};

struct pool_limits {
    const struct connection_policy *policy; /* NULL: none */
    struct subset_usage *usage;             /* NULL: not counted */
    const struct dial_target *dial;         /* NULL: plain TCP to the address, or another node */
};

/* A request that waits for a connection. ready() is called once, from the loop, with a connection
 * or with NULL and the reason. */
struct pool_waiter {
    struct gs_list link;
    struct pool_queue *queue; /* NULL: not waiting */
    enum pool_want want;
    uint32_t caller;
    struct pool_limits limits; /* of its subset; set before pool_acquire() */
    bool active;               /* it is counted in limits.usage->requests */
    void (*ready)(struct pool_waiter *w, struct client_conn *conn, enum reason why);
};

struct pool *pool_new(struct worker *w);
void pool_free(struct pool *p);  /* after pool_close(), when it is empty */
void pool_close(struct pool *p); /* idle connections now, others when they are released */
bool pool_empty(const struct pool *p);
void pool_check(struct pool *p); /* invariants; aborts */

/* Close idle streams on connections to other nodes that accept no more requests. */
void pool_drop_stale_streams(struct pool *p);

/* Get a connection to the endpoint for that caller. REASON_NONE: *out is an idle connection; or it
 * is NULL, and waiter->ready() will be called. Otherwise a limit of this node or of the subset was
 * reached. */
enum reason pool_acquire(struct pool *p, const struct endpoint *e, uint32_t caller,
                         enum pool_want want, struct pool_waiter *waiter, struct client_conn **out);
/* The request does not need a connection any more: it has ended, or is sent again. */
void pool_cancel(struct pool *p, struct pool_waiter *waiter);

/* A connection to a destination outside the mesh. It is used once, and only counted in the pool.
 * One of these is called, from the loop. */
struct client_owner {
    void (*connected)(struct client_owner *o, struct client_conn *c);
    void (*failed)(struct client_owner *o, enum reason why);
};
/* NULL: no descriptor is free. */
struct client_conn *client_connect_to(struct pool *p, const struct gs_addr *to,
                                      struct client_owner *owner);
/* Carry bytes of any protocol instead of a request. Otherwise like client_send(). */
struct side *client_tunnel(struct client_conn *c, struct side *response);
struct gs_addr client_peer_addr(struct client_conn *c);
bool client_peer_is_here(const struct client_conn *c); /* on this host */

/* client.c, for exchanges */
/* Send a request's head. Returns the side that receives the rest of the request. response: receives
 * the response. h and extra, which has further header lines: borrowed during the call. */
struct side *client_send(struct client_conn *c, const struct head *h, struct gs_slice extra,
                         struct side *response);
bool client_response_started(struct side *request); /* at least one byte */
bool client_is_reused(const struct client_conn *c);
bool client_is_mesh(const struct client_conn *c); /* the peer is another node */

/* client.c, for the pool */
struct client_conn *client_connect(struct pool *p, struct pool_queue *q,
                                   const struct pool_limits *limits);
struct subset_usage **client_usage(struct client_conn *c); /* where it is counted; NULL: nowhere */
/* One more request is sent on it. It is closed after `max` requests; 0: no limit. */
void client_count_request(struct client_conn *c, uint32_t max);
void client_close(struct client_conn *c);
struct gs_list *client_by_endpoint(struct client_conn *c);
struct gs_list *client_by_age(struct client_conn *c);
struct client_conn *client_from_endpoint(struct gs_list *link);
struct client_conn *client_from_age(struct gs_list *link);
struct pool_queue *client_queue(const struct client_conn *c);
uint64_t client_idle_since_ms(const struct client_conn *c);
bool client_is_stale(struct client_conn *c);
bool client_has_idle_limit(const struct client_conn *c); /* it closes itself when idle */
/* Call client_is_stale() before reuse, even if the connection was just released. */
bool client_needs_check(const struct client_conn *c);
void client_set_taken(struct client_conn *c); /* idle -> taken */
void client_set_idle(struct client_conn *c);  /* taken -> idle */

/* pool.c, for client.c */
struct worker *pool_worker(const struct pool *p);
void pool_conn_opened(struct pool *p);
void pool_connected(struct pool *p, struct client_conn *c, struct pool_queue *q);
/* REASON_NONE: it was not tried, so no request fails and the pool connects again. */
void pool_connect_failed(struct pool *p, struct pool_queue *q, enum reason why);
void pool_released(struct pool *p, struct client_conn *c, struct pool_queue *q);
void pool_idle_remove(struct pool *p, struct client_conn *c, struct pool_queue *q);
/* q: NULL if it has an owner */
void pool_conn_closed(struct pool *p, struct client_conn *c, struct pool_queue *q);
bool client_is_encrypted(const struct client_conn *c);
