/* local.h - what one worker keeps. Only its own thread uses it, except for the atomics. */
#pragma once

#include <pthread.h>

#include <gossamer/limits/agents.h>
#include <gossamer/h1.h>
#include <gossamer/http.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/map.h>
#include <gossamer/limits/services.h>
#include <gossamer/proxy.h>
#include <gossamer/route.h>
#include <gossamer/spending.h>
#include <gossamer/trust.h>
#include <gossamer/base/vec.h>

#include "proxy/authz/counts.h"
#include "proxy/state/intake.h"
#include "proxy/state/overload.h"
#include "proxy/state/shared.h"
#include "proxy/balance/pick.h"
#include "proxy/upstream/usage.h"

struct access_log;
struct exchange;
struct api_relay;
struct inbound;
struct mesh_out;
struct pool;
struct reach;
struct endpoint_state;

/* Connections to one endpoint for one caller (pool.c). */
struct pool_queue {
    struct endpoint_state *at;
    struct gs_list more; /* the endpoint's queues of other callers */
    /* The connections that have a free stream, linked by upstream.available, most recently used
     * first. */
    struct gs_list available;
    /* The requests that wait for a connect, and those that wait because of maxConnections. Both are
     * linked by pool_waiter.link, oldest first. */
    struct gs_list waiters, pending;
    uint32_t caller;       /* caller.id */
    uint32_t streams_each; /* streams that the last connection could carry at once; 0 if unknown */
    /* A hash of the options that requests must have in common to share these connections; 0 for
     * plain HTTP/1. */
    uint64_t dial_key;
    uint32_t idle_count, connecting;
    uint32_t waiting, admitted; /* the requests in both lists, and those in `waiters` */
    uint32_t open;              /* connections in any state */
    uint32_t retired;           /* those of them with upstream.is_retired */
    bool last_connect_failed;
};
void pool_queue_init(struct pool_queue *q, struct endpoint_state *at, uint32_t caller);

/* One worker's state for the endpoint of one tracker. It survives changes of the snapshot, and is
 * reset when the tracker gets another endpoint (another generation). */
struct endpoint_state {
    _Atomic uint32_t generation; /* of the tracker */
    /* For `gossamer check`. good_ms is the time of the last good response, and fruitless_ms that of
     * the last 4xx response or cancellation. The counters below count 4xx responses and
     * cancellations since the last good response. */
    _Atomic uint64_t good_ms, fruitless_ms;
    _Atomic uint32_t client_errors, cancelled, last_status;
    /* The connections and waiters of caller 0. queue.more links the queues of the other callers. */
    struct pool_queue queue;
    /* The attempts that wait for this endpoint's response headers, linked by attempt.link. */
    struct gs_list awaiting;
    /* In the list of mesh_out.c while requests may be waiting for this remote endpoint; see
     * mesh_out_watch(). */
    struct gs_list watched;
    /* All members from here on are reset when the tracker gets another endpoint. */
    uint32_t tracker;
    struct tracker_evidence *evidence; /* of that tracker */
    /* A reused connection has closed before its response, and that was not counted as a failure.
     * See result_forgive_stale(). */
    bool stale_forgiven;
    bool remote; /* on another node */
    /* In its last response that reported tokens, the endpoint only passed on a model's response,
     * whose tokens were already counted. See agents/models/relayed.h. */
    bool relays;
    uint64_t asked_ns; /* When `awaiting` last got an attempt. */
    /* Whether another service has an endpoint at this address, as of the snapshot shared_seq. */
    uint64_t shared_seq;
    bool is_shared;
    struct gs_addr addr, mesh;
    struct gs_id owner;
    char *service; /* "NS/NAME:PORT", if remote; otherwise NULL */
};

/* One worker's state for one service id. */
struct service_state {
    uint64_t recheck_ms; /* when a waiting request may next ask for bids; see inference/auction.c */
};

/* One worker's state for one virtual host id. */
struct host_state {
    /* route.c spreads requests over a rule's weighted backends with a Weyl sequence, a counter that
     * advances by a fixed step and wraps around. These are the counters, indexed by rule number mod
     * 4. */
    uint64_t weyl[4];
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
    const char *forward; /* "HOST:PORT" of the only service that the port leads to, or NULL */
    /* The port serves captured connections. Their clients have connected to another address, such
     * as a service's virtual address, and were redirected here. */
    bool captures;
    bool exposed; /* other hosts may reach it */
    /* The port serves the node's own requests, whose connections proxy_connect() opens inside the
     * process. */
    bool is_own;
    /* It serves the node's requests on behalf of an untrusted Kubernetes namespace
     * (PROXY_FOR_TENANT). */
    bool is_for_tenant;
    struct pod_port *pod; /* the pod whose connections it serves; NULL for those of this host */
    struct http_server_options opts;
};

struct outbound_socket {
    uint32_t caller;
    int fd;                       /* owned by the listener, once there is one */
    struct gs_listener *listener; /* NULL: not accepting yet */
};

struct known_cgroup { /* a cached result of find_cgroup() in proxy/accept/callers.c */
    struct gs_owner process;
    uint64_t table; /* The workload_table.serial for which the result is valid. */
    /* The process's cgroup cannot be determined. It was not found in any cgroup that the
     * configuration declares, but its user controls one of them and could have hidden it there. */
    bool hidden;
    const struct cgroup_caller *in;
};

/* One worker's state for the connections that applications open to it: the ports, their listening
 * sockets and the accepted connections. The code is in proxy/accept. */
struct worker_clients {
    /* An array with one port for each caller, followed by the ports for captured connections and
     * for the node's own requests. */
    struct outbound_port *ports;
    GS_VEC(struct outbound_socket) sockets; /* empty once they are closed */
    struct gs_list conns;
    /* The connections of proxy_connect(). They are not in `conns`, because a drain must neither
     * close them early nor wait for them. Only worker 0 has any. */
    struct gs_list own_conns;
    struct gs_timer accept_timer; /* armed while connections wait for the node to become ready */
    struct inbox adopted;
    struct containers *containers;
    /* The ports of `gossamer exec` (commands.h), the timer that asks again for missing ones, and
     * the serial of the workload table for which the worker has last asked. */
    struct gs_list commands;
    struct gs_timer commands_timer;
    uint64_t commands_serial;
    /* A cache, indexed by cgroup id. Its size is prime because cgroup ids grow in equal steps,
     * which would otherwise hit few entries. */
    struct known_cgroup cgroups[61];
};

struct worker_peers { /* connections from other nodes: accept/inbound.c */
    struct inbound *inbound;
    struct api_relay *api_relay;
    /* The connections from and to limited nodes, which are the nodes that have joined with an
     * invite. */
    struct invited_links invited;
    /* The connections that other nodes have opened to local instances, each inside one stream. */
    struct gs_list stream_conns;
    /* The listener for other nodes. Only one worker has it; in the others it is NULL. */
    struct gs_listener *listener;
    /* The listener on the node's previous address, which is served for a few seconds after a
     * take-over; or NULL. */
    struct gs_listener *former_listener;
    struct gs_timer former_timer;
    /* The names of remote callers, for labels of counters. The texts are in caller_arena. */
    struct gs_map caller_names;
    struct gs_map caller_versions; /* the same for "NAME\0VERSION"; see callers_label_version() */
    struct gs_arena caller_arena;
};

/* One worker's state for its connections to endpoints and to other nodes. The code is in
 * proxy/upstream. */
struct worker_upstream {
    struct pool *pool;
    struct dial_cache *dial_cache;
    struct mesh_out *mesh_out;
    struct reach *reach;
    /* The results of the TCP handshakes that test NetworkPolicy (knock.h). NULL until first
     * needed. */
    struct knocks *knocks;
    /* The HTTP/1 connections (client.c) whose exchange has ended, but that still have output to
     * send. */
    struct gs_list lingering;
    struct gs_list sessions; /* the HTTP/2 connections of client_h2.c */
    /* The pending requests that have been granted a place (fair.c). Any worker may add one, so the
     * list needs proxy.line_lock. */
    struct gs_list granted;
    /* The details of a failure, while a connection reports it. Otherwise NULL. */
    const char *failure;
};

struct exchange_route;

/* One worker's state for the requests in flight. The code is in proxy/exchange. */
struct worker_exchanges {
    /* Starts a child request (exchange/child.h). It points to outbound_begin_inner(). */
    struct side *(*begin)(struct worker *w, struct side *downstream, struct head *h,
                          struct route_query *q, struct exchange_route *route);
    struct gs_list open; /* all of them, oldest first */
    /* Operators' questions about those; see telemetry/open.c. */
    _Atomic(struct open_part *) questions;
    uint64_t next_sample_ms; /* when overdue.c next looks at a quick call */
    /* The requests in flight that authorization has admitted, linked by attempt.admitted. They are
     * checked again when the policy changes. */
    struct gs_list admitted;
    struct gs_list mirrors; /* copies of requests, in flight */
    /* Requests that wait for the keys of a token's issuer, linked by hold.link. */
    struct gs_list keyless;
    struct gs_list unreserved; /* requests that wait for room in a budget, linked by hold.link */
    struct gs_list queued;   /* requests that wait for a slot of an instance, linked by hold.link */
    bool has_paused_uploads; /* some of those have stopped reading, because memory was scarce */
    /* A cache of the JWTs that requests have presented. NULL until it is first needed. */
    struct authn_cache *tokens;
    size_t mirror_backlog_bytes;
    struct worker_pace { /* see exchange/pace.h */
        struct gs_list jobs;
        const struct exchange *running; /* the exchange whose job runs now, or NULL */
        size_t used_bytes;              /* read outside of jobs since the worker's last wake */
        struct gs_timer rest;           /* no job runs while it is armed */
    } pace;
    struct exchange *spare; /* freed ones, for the next requests */
    uint32_t spare_count;
};

/* One worker's state for each endpoint, service and virtual host. An entry is allocated on first
 * use; see local.c. */
struct worker_tables {
    _Atomic(struct endpoint_state *) *endpoints; /* by tracker */
    uint32_t endpoints_end;          /* no tracker from here on was used, except TRACKER_EGRESS */
    struct service_state **services; /* By service id; SERVICES_MAX entries. */
    struct host_state **hosts;       /* By virtual host id; VIRTUAL_HOSTS_MAX entries. */
    struct price_cache *prices;      /* NULL until the first call of a model needs a price */
};

/* One worker's state for the secure connections between nodes. The code is in secure.c. */
struct worker_secure {
    /* The node's credentials, and which peers it accepts. It is replaced only between two events of
     * the loop. */
    struct trust *trust;
    /* A cache of the SPIFFE ID of each local caller, indexed by caller id. An item is NULL until it
     * is first needed. */
    GS_VEC(char *) principals;
    uint64_t refusal_log_ms[REASON_COUNT]; /* when secure_refused() may log the reason again */
};

struct worker {
    struct proxy *proxy;
    const struct proxy_options *opts;
    struct gs_loop *loop;
    uint32_t index;
    struct snapshot *root; /* current snapshot; changes only between two events */
    struct h1_pool *h1;
    struct overload overload;
    struct intake intake;
    bool places_listener; /* only while an endpoint is picked; see balancer_load_of() */

    struct worker_clients clients;
    struct worker_peers peers;
    struct worker_upstream upstream;
    struct worker_exchanges exchanges;
    struct worker_tables tables;
    struct worker_secure secure;

    /* The state for Kubernetes pods whose connections are redirected to this proxy. The code is in
     * proxy/pods. */
    struct gs_list pods; /* struct pod_port */
    /* Changes to the pods' listeners that the control thread has posted; see pod_ports_update(). */
    struct inbox pod_changes;
    /* The index of all meshed pods by address. NULL until it is first needed. */
    struct directory *directory;
    bool has_remote_pod_conns; /* a client's connection may have captured.is_for_remote_pod */

    /* What the worker reports to the control thread. */
    struct stat_table *stats;
    struct counts counts;
    struct record_table *records; /* the calls that authorization has seen: authz/record.h */
    struct access_log *access;
    /* What this worker has observed about endpoints, for the control thread to share with other
     * nodes; see observe.h. */
    struct gs_ring *observations;
    _Atomic bool observed; /* the control thread was already woken for new observations */
    struct worker_counters counters;

    /* For outbound.c: the header value, such as a user, under which a budget counts the current
     * request. It is kept here until the exchange has copied it. */
    struct spending_value last_value;

    /* Start, drain and stop: worker.c. */
    struct gs_wake *wake;
    pthread_mutex_t wake_lock; /* for `wake`: other threads may use it while this one closes it */
    _Atomic bool drain_requested, trim_requested;
    struct gs_defer drain_step; /* continues the drain */
    struct gs_timer drain_timer, sample_timer, retire_timer;
    enum proxy_end end;
    bool draining, stopped; /* draining: the listeners of applications are closed */
    bool is_emptied;        /* it is counted in proxy.emptied */
    bool is_idle;           /* it is counted in proxy.idle */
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

/* Counts input that was refused before it became an exchange. */
static inline void
worker_count_refusal(struct worker *w, enum reason r)
{
    counter_add(&w->counters.refused[r], 1);
    counter_add(&w->counters.requests_limited, r == REASON_MEMORY || r == REASON_MUX_OVERLOAD);
}

/* Allocates w->tables, the worker's state for each endpoint, service and virtual host. */
void worker_tables_init(struct worker *w);
void worker_tables_fini(struct worker *w);
void worker_wake(struct worker *w); /* any thread */
struct endpoint_state *worker_endpoint(struct worker *w, const struct endpoint *e);
/* Returns that worker's state for the endpoint which has the tracker now, or NULL if the worker has
 * not used it. Call it on the control thread. */
const struct endpoint_state *proxy_endpoint(const struct proxy *p, uint32_t worker,
                                            uint32_t tracker);
struct service_state *worker_service(struct worker *w, uint32_t id);
struct host_state *worker_host(struct worker *w, uint32_t id);

/* A connection or another part of the worker has closed. A drain may be waiting for that. */
static inline void
worker_part_closed(struct worker *w)
{
    if (w->end != PROXY_RUN && !w->stopped)
        gs_loop_defer(w->loop, &w->drain_step);
}

/* Returns the names of the caller whose caller.id is `id`. The id may be from the current snapshot
 * or from an earlier one. */
static inline const struct caller_name *
worker_caller(const struct worker *w, uint32_t id)
{
    GS_ASSERT(id < w->root->workloads->name_count);
    return &w->root->workloads->names[id];
}
static inline struct tracker *
worker_tracker(const struct worker *w, const struct endpoint *e)
{
    return trackers_at(w->root->trackers, e->tracker);
}
static inline uint32_t
worker_active(const struct worker *w, const struct endpoint *e)
{
    return balancer_load_of(worker_tracker(w, e), trackers_evidence(w->root->trackers, e->tracker),
                            w->places_listener, w->loop->now_ms);
}
/* Subsets beyond the limit on counters have no id, and share one entry. */
static inline struct subset_usage *
worker_usage(const struct worker *w, const struct subset *s)
{
    return &w->proxy->usages[s->stat_out % STAT_CELLS_MAX];
}
/* Returns the facts for a decision about the subset. They are valid until the end of the event. */
static inline struct balancer
worker_balancer(const struct worker *w, const struct subset *s)
{
    return (struct balancer){ .trackers = w->root->trackers,
                              .subset = s,
                              .lock = &w->proxy->outlier_lock,
                              .now_ms = w->loop->now_ms,
                              .is_unprotected = w->root->settings.is_unprotected,
                              .counts_listeners = w->places_listener,
                              .rng = &w->loop->rng,
                              .turn = s ? &worker_usage(w, s)->turn : NULL,
                              .ages = w->proxy->ages,
                              .cooling_end_ms = cooling_end_ms,
                              .owner = w };
}
/* The same as a pointer, for a single call. */
#define BALANCER(w, s) ((const struct balancer[]){ worker_balancer(w, s) })

static inline bool
worker_avoids(const struct worker *w, const struct endpoint *e, const struct tried *request)
{
    return pick_avoids(BALANCER(w, NULL), e, request);
}
/* Is the endpoint usable for this request, and not tried yet? */
static inline bool
worker_may_use(const struct worker *w, const struct endpoint *e, const struct tried *request)
{
    return !tried_has(request, e) && !worker_avoids(w, e, request);
}

/* Reports an observation about the endpoint to the control thread, after filling in the endpoint,
 * and the time if that is 0. See observe.c. */
void observe_put(struct worker *w, const struct endpoint *e, struct observation o);
