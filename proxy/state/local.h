/* local.h - what one worker keeps. Only its own thread uses it, except for the atomics. */
#pragma once

#include <pthread.h>

#include <gossamer/h1.h>
#include <gossamer/http.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/map.h>
#include <gossamer/proxy.h>
#include <gossamer/route.h>
#include <gossamer/trust.h>
#include <gossamer/base/vec.h>

#include "proxy/authz/counts.h"
#include "proxy/state/budget.h"
#include "proxy/state/shared.h"
#include "proxy/upstream/outlier.h"
#include "proxy/upstream/retry.h"

struct access_log;
struct exchange;
struct api_relay;
struct inbound;
struct mesh_out;
struct mirror;
struct pool;
struct reach;
struct subset_usage;
struct endpoint_state;

/* Connections to one endpoint for one caller (pool.c). */
struct pool_queue {
    struct endpoint_state *at;
    struct gs_list more;      /* the endpoint's queues of other callers */
    struct gs_list available; /* upstream.available, most recently used first */
    struct gs_list waiters;   /* pool_waiter.link, first come first served */
    uint32_t caller;          /* caller.id */
    uint64_t dial_key;        /* dial_target.key of its connections; 0: none */
    uint32_t idle_count, connecting, waiting;
    uint32_t open; /* connections in any state */
};
void pool_queue_init(struct pool_queue *q, struct endpoint_state *at, uint32_t caller);

/* One worker's state for one endpoint slot. It survives changes of the snapshot, and is reset when
 * the slot gets another endpoint (another generation). */
struct endpoint_state {
    _Atomic uint32_t generation; /* of the slot */
    _Atomic uint64_t ewma_us;    /* ewma_ns, for other threads */
    /* For `check`: when it last gave a good response, and what it has given since then. */
    _Atomic uint64_t good_ms, fruitless_ms;
    _Atomic uint32_t client_errors, cancelled, last_status;
    struct pool_queue queue; /* of caller 0; queue.more has the other callers' queues */
    struct gs_list awaiting; /* attempt.link: attempts without response headers */
    struct gs_list watched;  /* see mesh_out_watch() */
    /* All members from here on are reset when the slot gets another endpoint. */
    uint32_t slot;
    bool stale_forgiven; /* the last connection was stale; see attempt.c */
    bool remote;         /* on another node */
    double ewma_ns;      /* peak EWMA of the time to the response headers */
    uint64_t ewma_at_ns;
    uint64_t success_ns;       /* latency of the last successful response */
    uint64_t waiting_since_ns; /* when `awaiting` last got its first attempt */
    /* Shares of the recent attempts, from 0 to 1: see balance_count(). */
    double error_rate;      /* without a successful response */
    double failure_rate;    /* the same without client errors, so at most error_rate */
    uint64_t counted_ms;    /* the last attempt that they include */
    double failure_cost_ns; /* see balance_failed(); 0 after a success */
    uint64_t failed_at_ns;
    uint64_t early_trial_ms; /* the last one: see ejected.c */
    struct gs_addr addr, mesh;
    struct gs_id owner;
    char *service; /* "NS/NAME:PORT", if remote; otherwise NULL */
};

/* One worker's state for one service id. */
struct service_state {
    struct retry_share retry;
};

/* One worker's state for one virtual host id. */
struct host_state {
    uint64_t weyl[4]; /* position in the Weyl sequence, by rule number mod 4: see route.c */
    bool seeded;
};

struct worker_counters { /* written by the worker, read by the control thread */
#define X(type, field, name, help) _Atomic uint64_t field;
#include <gossamer/metrics.def>
#undef X
    _Atomic uint64_t refused[REASON_COUNT], retries[RETRY_CAUSES], ejections[OUTLIER_FAULTS];
    _Atomic uint64_t loop_lag_us;
};

/* The port on which one caller's applications connect. */
struct outbound_port {
    struct http_handler handler;
    struct worker *worker;
    uint32_t caller;
    bool exposed; /* other hosts may reach it */
    struct http_server_options opts;
};

struct outbound_socket {
    uint32_t caller;
    int fd;                       /* owned by the listener, once there is one */
    struct gs_listener *listener; /* NULL: not accepting yet */
};

struct worker {
    struct proxy *proxy;
    const struct proxy_options *opts;
    struct gs_loop *loop;
    uint32_t index;
    struct snapshot *root; /* current snapshot; changes only between two events */
    struct stat_table *stats;
    struct h1_pool *h1;
    struct outbound_port *ports;            /* one per caller */
    GS_VEC(struct outbound_socket) sockets; /* empty once they are closed */
    struct gs_list conns;                   /* of clients */
    struct gs_list stream_conns;            /* streams of other nodes to local instances */
    struct gs_list mirrors;                 /* copies of requests, in flight */
    struct gs_list admitted; /* attempt.admitted: requests in flight that guards apply to */
    struct counts counts;
    struct budget budget;
    size_t mirror_backlog_bytes;
    size_t replay_extra_bytes; /* the sum over its exchanges */
    struct pool *pool;
    struct dial_cache *dial_cache;
    struct mesh_out *mesh_out;
    struct reach *reach;
    struct inbound *inbound;
    struct api_relay *api_relay;
    struct access_log *access;
    struct gs_map caller_names; /* on other nodes; in caller_arena */
    struct gs_arena caller_arena;
    const char *failure;          /* details, while a connection reports its failure; else NULL */
    struct gs_ring *observations; /* for the control thread: observe.h */
    _Atomic bool observed;        /* it was woken for them */
    _Atomic(struct endpoint_state *) *endpoints; /* by slot; allocated on first use */
    struct service_state **services;             /* SERVICES_MAX; allocated on first use */
    struct host_state **hosts;                   /* VIRTUAL_HOSTS_MAX; the same */
    struct exchange *free_exchanges;
    uint32_t free_exchange_count;
    struct gs_listener *mesh_listener;   /* only one worker has it; else NULL */
    struct gs_listener *former_listener; /* proxy_options.former_inbound_fd */
    struct gs_wake *wake;
    struct gs_defer drain_step; /* continues the drain */
    struct gs_timer drain_timer;
    struct gs_timer accept_timer; /* armed while connections wait for the node to become ready */
    struct gs_timer sample_timer;
    struct gs_timer retire_timer, former_timer;
    enum proxy_end end;
    bool draining, stopped;    /* draining: the listeners of applications are closed */
    pthread_mutex_t wake_lock; /* for `wake`: other threads may use it while this one closes it */
    _Atomic bool drain_requested, pinged;
    struct inbox adopted;
    struct trust *trust;                   /* changes only between two events: secure.h */
    GS_VEC(char *) principals;             /* by caller; NULL: not needed yet */
    uint64_t refusal_log_ms[REASON_COUNT]; /* when secure_refused() may log the reason again */
    struct worker_counters counters;
};

static inline void
counter_add(_Atomic uint64_t *c, uint64_t n)
{
    stat_add(c, n);
}

static inline void
counter_sub(_Atomic uint64_t *c, uint64_t n)
{
    stat_add(c, -n);
}

void worker_tables_init(struct worker *w); /* endpoints, services and hosts */
void worker_tables_fini(struct worker *w);
void worker_wake(struct worker *w); /* any thread */
struct endpoint_state *worker_endpoint(struct worker *w, const struct endpoint *e);
struct service_state *worker_service(struct worker *w, uint32_t id);
struct host_state *worker_host(struct worker *w, uint32_t id);

/* A connection or another part of the worker has closed. A drain may be waiting for that. */
static inline void
worker_part_closed(struct worker *w)
{
    if (w->end != PROXY_RUN && !w->stopped)
        gs_loop_defer(w->loop, &w->drain_step);
}

/* id: caller.id, from this or an earlier snapshot. */
static inline const struct caller_name *
worker_caller(const struct worker *w, uint32_t id)
{
    GS_ASSERT(id < w->root->workloads->name_count);
    return &w->root->workloads->names[id];
}
static inline struct slot *
worker_slot(const struct worker *w, const struct endpoint *e)
{
    return slots_at(w->root->slots, e->slot);
}
static inline struct outlier_context
worker_outlier_context(const struct worker *w, const struct subset *s)
{
    return (struct outlier_context){ w->root->slots, s, &w->proxy->outlier_lock, w->loop->now_ms };
}

/* outbound.c: http_handler.begin for requests of local applications */
struct side *outbound_begin(struct http_handler *handler, struct side *downstream, struct head *h);

/* exchange.c */
struct exchange_source {             /* who has sent a request */
    const struct authz_source *node; /* the connection of another node; NULL: route.caller */
    bool remote;                     /* a client on another host */
    bool anonymous;                  /* it has no principal, whoever forwards the request */
    bool unidentified;               /* anonymous, but it may have hidden its principal */
    struct gs_addr client;           /* of an anonymous one */
};
struct exchange_route { /* destination of a request */
    const struct service *service;
    const struct subset *subset;
    const struct endpoint *only; /* the instance that another node has chosen; else NULL */
    const char *remote_caller;   /* if it is from another node: callers_label() */
    uint32_t caller;
    struct exchange_source source;
    uint32_t stat;                       /* counter cell, if there is no subset; NO_ID: none */
    const struct route_rule *rule;       /* NULL: none */
    const struct route_match *match;     /* of the rule; NULL: it has none */
    const struct route_backend *backend; /* of the rule */
    uint32_t retry_after_s;              /* for exchange_refuse(); 0: none */
    bool inbound;                        /* from another node, which applies the rules */
    bool egress;                         /* to a host that the mesh does not have: egress.h */
    bool foreign; /* the caller's credentials are meant for another service: secrets.h */
};
struct side *exchange_begin(struct worker *w, struct side *downstream, struct head *h,
                            const struct exchange_route *route);
/* Send an error response to a request that cannot be forwarded. */
struct side *exchange_refuse(struct worker *w, struct side *downstream, struct head *h,
                             const struct exchange_route *route, enum reason r,
                             const char *details);
/* CONNECT to a service: requests follow on the same connection. */
struct side *exchange_connect(struct worker *w, struct side *downstream, struct head *h,
                              const struct exchange_route *route);
/* Send the response of the rule. */
struct side *exchange_respond(struct worker *w, struct side *downstream, struct head *h,
                              const struct exchange_route *route);
void exchange_pool_free(struct worker *w);

/* route.c */
bool route_text_matches(const struct text_match *m, struct gs_slice value);
/* Does a rule with this name come first in any reading of the request's path? */
bool route_may_match(const struct route_table *t, struct gs_slice name, const struct caller *from,
                     const struct head *h);
/* The path and query that a rewrite starts from. That is the normal form if only it meets the
 * condition, or if dot segments could lead out of the new prefix. m may be NULL. */
struct gs_slice route_matched_path(const struct route_match *m, struct gs_slice path,
                                   struct gs_arena *arena);
/* Pick a backend of the virtual host's rule by weight. NULL: it has none. */
const struct route_backend *route_pick_backend(struct worker *w, const struct virtual_host *vhost,
                                               const struct route_table *t, uint32_t rule);

/* balance.c */
struct tried { /* slots of the endpoints that were tried last for a request */
    uint32_t slots[TRIED_MAX];
    uint32_t count;
    bool limited;            /* the last response was 429 */
    const struct head *head; /* of the request, for its credential; may be NULL */
};
static inline bool
tried_has(const struct tried *t, const struct endpoint *e)
{
    for (uint32_t i = 0; i < t->count; i++) {
        if (t->slots[i] == e->slot)
            return true;
    }
    return false;
}
/* Should this request avoid the endpoint now? Whoever draws such an endpoint lets ejected_pick()
 * decide, which also starts the trials that re-admit endpoints. */
static inline bool
balance_avoids(const struct worker *w, const struct endpoint *e, const struct tried *request)
{
    const struct slot *s = worker_slot(w, e);

    return outlier_is_ejected(s) || slot_is_unreachable(s) ||
           (atomic_load_explicit(&s->cooling, memory_order_relaxed) &&
            cooling_until_ms(w, e, request->head) > 0);
}
/* Pick an endpoint of the subset: if possible, one that was not tried and is not ejected. NULL: the
 * subset is empty. trial: set if the endpoint is ejected and this request tests it. */
const struct endpoint *balance_pick(struct worker *w, const struct subset *s,
                                    const struct tried *tried, struct outlier_trial *trial);
/* The better one of two endpoints, in the order in which they were drawn. */
const struct endpoint *balance_better(struct worker *w, const struct subset *s,
                                      const struct endpoint *first, const struct endpoint *other);
/* Count the use of an endpoint that is ejected or unhealthy, because there was no better one. */
void balance_count_panic(struct worker *w, const struct endpoint *e);
/* The chance, above 0 and up to 1, that an endpoint keeps a request for which it was drawn. The
 * score falls with any recent error. The health only falls with failures, and ignores rare ones. */
double balance_score(struct worker *w, const struct subset *s, const struct endpoint *e);
double balance_health(struct worker *w, const struct subset *s, const struct endpoint *e);
/* False: `other` has more errors than `first`, so its lower load must not attract the request. */
bool balance_may_replace(struct worker *w, const struct endpoint *first,
                         const struct endpoint *other);

/* What the balancer learns from an attempt of one of this node's applications. */
enum balance_result {
    BALANCE_SUCCESS,
    BALANCE_CLIENT_ERROR, /* a 4xx response, which the request or the endpoint may have caused */
    BALANCE_FAILURE,
};
enum balance_result balance_result_of(const struct subset *s, const struct endpoint *e,
                                      unsigned status);
void balance_count(struct worker *w, struct endpoint_state *at, enum balance_result result);
/* The time to the headers of a successful response. */
void balance_observe(struct worker *w, const struct endpoint *e, uint64_t took_ns);
/* The time to an error response or a timeout. It can only raise the latency. */
void balance_observe_error(struct worker *w, const struct endpoint *e, uint64_t took_ns);
/* These two call balance_count() themselves. There was no valid response: */
void balance_failed(struct worker *w, const struct endpoint *e, uint64_t started_ns);
/* The caller has left after waiting so long for the response headers: */
void balance_abandoned(struct worker *w, const struct endpoint *e, uint64_t waited_ns);
/* The endpoint has responded without a failure. For a while, this outweighs a claim that its node
 * is dead. */
void balance_succeeded(struct worker *w, const struct endpoint *e);

/* pick.c: like balance_pick(), for a subset with a balancing policy */
struct pick_hints {
    uint64_t key;      /* for the consistent hash; 0: none */
    bool other_groups; /* avoid the groups of endpoints that were tried */
};
const struct endpoint *pick_endpoint(struct worker *w, const struct subset *s,
                                     const struct tried *tried, const struct pick_hints *hints,
                                     struct outlier_trial *trial);

/* ejected.c: like balance_pick(), if some endpoints are ejected or were tried */
const struct endpoint *ejected_pick(struct worker *w, const struct subset *s,
                                    const struct tried *tried, struct outlier_trial *trial);
/* True: an attempt failed because its node could not be reached, and the subset has a usable local
 * endpoint. This node may be the one that is cut off, so ejected_pick() prefers that endpoint. */
bool ejected_prefers_local(const struct worker *w, const struct subset *s,
                           const struct tried *tried);
/* Does the subset have an endpoint that this request need not avoid? */
bool ejected_has_usable(const struct worker *w, const struct subset *s, const struct tried *tried);

/* observe.c: report to the control thread. Fills in the endpoint and the time. */
void observe_put(struct worker *w, const struct endpoint *e, struct observation o);

/* attempt.c */
/* After a change of the snapshot from `previous` to w->root: retry the requests that wait for a
 * response of an endpoint that became unhealthy or unreachable. */
void attempt_on_snapshot(struct worker *w, const struct snapshot *previous);
/* The same for an endpoint whose node has stopped responding. */
void attempt_on_silent_node(struct endpoint_state *at);
