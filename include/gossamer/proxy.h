/* proxy.h - the data plane: worker threads that route requests by the current snapshot. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/drain.h>
#include <gossamer/base/loop.h>
#include <gossamer/snapshot.h>
#include <gossamer/stats.h>
#include <gossamer/workload.h>

struct proxy;
struct corporate_proxies;
struct spending;
struct trust;

struct proxy_listener { /* each outbound address needs one for every worker, and may have more */
    uint32_t caller;    /* index of proxy_options.outbounds, and of workload_table.listeners */
    int fd;
};

struct proxy_options {
    const struct gs_addr *outbounds; /* for applications; the first one is the default: port 4140 */
    uint32_t outbound_count;
    /* For each of the last outbounds, the only service that it leads to: "HOST:PORT". The texts
     * must outlive the proxy. */
    const char *const *forwards;
    uint32_t forward_count;
    const struct proxy_listener *listeners; /* by caller; the proxy takes all descriptors */
    size_t listener_count;
    int inbound_fd;        /* port 4143, for other nodes */
    int former_inbound_fd; /* is served for a few seconds, until they know the new one; -1: none */
    bool ready;            /* see proxy_set_ready() */
    /* HTTP/2 connections (mux.h) to the control thread: one end of a socket pair for each worker,
     * through which it forwards requests of other nodes to the control thread, and one more for
     * requests of the control thread to other nodes (`:authority ID+ADDRESS`). NULL: none. */
    const int *control_fds;
    uint32_t workers;              /* 1..WORKERS_MAX */
    struct gs_loop *shared;        /* run on this loop, without threads (--threads 1); else NULL */
    struct snapshot_hub *hub;      /* its snapshots include timeouts and workloads */
    struct stat_names *stat_names; /* for hosts that pods call outside the mesh; may be NULL */
    struct spending *spending;     /* needed if a snapshot has a budget */
    struct gs_wake *ejections;     /* sent when an endpoint was ejected or re-admitted; or NULL */
    struct gs_wake *suspect_hints; /* sent when proxy_suspect_hints() has new nodes; or NULL */
    struct gs_wake *observations;  /* see observe.h; NULL: nothing is shared with other nodes */
    struct trust *trust;           /* see proxy_set_trust(); NULL: plaintext for all */
    /* A member has sent its handout to the key door. On a worker's thread; the arguments are
     * borrowed. NULL: the inbound port has no TLS and no key door. */
    void (*on_handout)(void *arg, const struct gs_id *from, struct gs_slice handout);
    void *handout_arg;
    const char *node;
    const struct corporate_proxies *corporate; /* must outlive the proxy; NULL: none */
    const char *access_file;                   /* of the access log; NULL: standard error */
    struct gs_id id; /* of this node, sent with each connection to another node */
    uint64_t seed;
};

struct proxy *proxy_new(const struct proxy_options *o);
void proxy_start(struct proxy *p); /* starts the threads */
/* Connections wait in the backlog until this is called, or a little longer than READY_WAIT_MS. */
enum proxy_accept { PROXY_ACCEPT_NONE, PROXY_ACCEPT_NODES, PROXY_ACCEPT_ALL };
void proxy_accept(struct proxy *p, enum proxy_accept whose);

/* Serve the listeners of a captured pod: those on POD_OUTBOUND_PORT and POD_INBOUND_PORT of
 * base/netns.h. Takes the descriptors. A connection is accepted only while proxy_accept() allows
 * all, and the workload table has the pod. Control thread, like the next one. */
void proxy_pod_add(struct proxy *p, uint64_t netns, const int *fds, size_t count);
/* Close the listeners a moment later. Open connections continue. */
void proxy_pod_remove(struct proxy *p, uint64_t netns);

/* ---- ending; control thread ---- */

/* Let exchanges finish. Except with PROXY_RETIRE, they have timeouts.drain for that. */
void proxy_drain(struct proxy *p, enum proxy_end how, const struct proxy_drain_events *events);
void proxy_escalate(struct proxy *p, enum proxy_end how); /* does nothing for an earlier value */
void proxy_trim(struct proxy *p); /* the workers free the memory that they keep for reuse */
/* Serve a connection of another process. Takes ownership of fd, and closes it if its address is
 * neither a listener's nor a virtual one. Not after proxy_drain(). tunnel: the destination of its
 * CONNECT, or "". */
void proxy_adopt(struct proxy *p, int fd, const char *tunnel);
/* For a tenant, the node calls no address of its own machine. It has its identity only at a service
 * without routes, in the namespace that the request has in PROXY_TENANT_FIELD. */
enum proxy_purpose { PROXY_FOR_NODE = 1, PROXY_FOR_TENANT };
#define PROXY_TENANT_FIELD "gossamer-tenant"
/* A connection to the proxy for the node itself, which needs no open port. Its caller is the node.
 * Returns a descriptor for stream_tcp_accept(), or -1. Not after proxy_drain(). */
int proxy_connect(struct proxy *p, enum proxy_purpose purpose, struct gs_why *why);
void proxy_free(struct proxy *p); /* after done; joins the threads */

/* What the workers have learned from traffic, for the process that takes over. Control thread. */
struct gs_buf;
void proxy_export(struct proxy *p, uint64_t now_ms, struct gs_buf *out);
/* Call before proxy_start(). Ignores what does not apply here. */
void proxy_import(struct proxy *p, struct gs_slice bytes);
/* The tasks and conversations of agents that have changed since the last export. The first such
 * change calls the function of snapshot_hub_on_adopt(). These may be imported while the workers
 * run. */
void proxy_export_changes(struct proxy *p, struct gs_buf *out);
void proxy_import_changes(struct proxy *p, struct gs_slice bytes);

/* The tasks of agents and the tool calls that a local instance has not finished, of those that
 * began before before_ms. endpoint: its endpoint.hash. Any thread. */
size_t proxy_unfinished(struct proxy *p, uint64_t endpoint, uint64_t before_ms, uint64_t now_ms);

/* True: the last agent card that a caller on this node got from that endpoint has a URL outside the
 * mesh, with that host. p may be NULL. Any thread. */
#define PROXY_CARD_HOST_BYTES 97
bool proxy_stray_card(struct proxy *p, uint64_t endpoint, char host[static PROXY_CARD_HOST_BYTES]);

/* The bound addresses (for port 0). */
struct gs_addr proxy_outbound_addr(const struct proxy *p, uint32_t caller);
struct gs_addr proxy_inbound_addr(const struct proxy *p);
/* Does this node have the mesh's policy? If not, requests of other nodes get the response 503
 * not-processed. Applies from the next request on. Any thread. */
void proxy_set_ready(struct proxy *p, bool ready);
bool proxy_is_ready(const struct proxy *p);
/* Replace what the workers present and trust. They close the connections that it forbids. Takes a
 * reference of its own. Control thread. */
void proxy_set_trust(struct proxy *p, struct trust *t);
struct trust *proxy_trust(struct proxy *p); /* a new reference to the current one; any thread */

/* Nodes to which a connection failed or was lost since the last call, each once. Any thread. */
size_t proxy_suspect_hints(struct proxy *p, struct gs_id out[static SUSPECT_HINTS_MAX]);

/* ---- reading, from the control thread; with NULL (proxy.mode: off), all values are 0 ---- */
/* Calls each() once for every caller, version and provider that the cell has. Its arguments are
 * borrowed, but the name of the caller lives as long as the proxy. */
void proxy_stat_cells(const struct proxy *p, uint32_t cell, stat_caller_cb each, void *arg);
struct stat_table *proxy_stat_table(const struct proxy *p, uint32_t worker); /* NULL: no more */
/* For the counts of replaced processes. The control thread writes it. proxy_stat_cells()
 * includes it. */
struct stat_table *proxy_stat_inherited(const struct proxy *p);

#define PROXY_EJECTION_CAUSES 3
const char *proxy_ejection_cause_text(uint32_t cause);

struct proxy_counters { /* sums over all workers */
#define X(type, field, name, help) uint64_t field;
#include <gossamer/metrics.def>
#undef X
    uint64_t refused[REASON_COUNT];            /* malformed or refused requests */
    uint64_t retries[RETRY_CAUSES];            /* by cause */
    uint64_t ejections[PROXY_EJECTION_CAUSES]; /* by the last cause */
    uint64_t loop_lag_us; /* longest timer delay of the workers since the last call */
};
void proxy_counters(const struct proxy *p, struct proxy_counters *out);
/* Average latency (EWMA) of an endpoint over the workers that use it, in us; 0 if none does. */
uint64_t proxy_ewma_us(const struct proxy *p, uint32_t slot);

struct proxy_outcomes { /* of one endpoint; times are monotonic, 0: never */
    uint64_t good_ms;   /* its last successful response */
    /* Since then: 4xx responses, and requests that the caller gave up before any response. */
    uint32_t client_errors, cancelled;
    uint64_t last_ms;     /* the last of those */
    unsigned last_status; /* 0: it was cancelled */
};
struct proxy_outcomes proxy_outcomes(const struct proxy *p, uint32_t slot);

struct json_out;
/* Passes on the requests since the last call. Of a flood, only the first of each kind and the
 * newest ones remain. */
void proxy_take_requests(const struct proxy *p, proxy_request_cb each, void *arg);
/* The calls to models since the last call (totals.h). Clear the result. */
struct totals proxy_take_spent(struct proxy *p);

struct tap_filter { /* empty: any */
    char service[256], ns[64], caller[CALLER_NAME_MAX + 1], method[32];
    char path[256]; /* prefix */
    char status[4]; /* "503", "5xx" */
    bool headers;   /* include those of the request */
};
/* Start a tap or keep it for another TAP_LEASE_MS, and write the requests that ended since the last
 * call as JSON objects. id: chosen by the reader. GS_E_LIMIT: there are TAPS_MAX others. */
gs_err proxy_tap(struct proxy *p, uint64_t id, const struct tap_filter *f, uint64_t now_ms,
                 struct json_out *j) GS_MUST_CHECK;
