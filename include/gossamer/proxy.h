/* proxy.h - the control thread's interface to the data plane. The proxy is a set of worker threads,
 * each with its own event loop, that accept connections and route requests by the current snapshot.
 * These functions start and stop the workers, and read what they have counted. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/call_row.h>
#include <gossamer/drain.h>
#include <gossamer/base/loop.h>
#include <gossamer/snapshot.h>
#include <gossamer/stats.h>
#include <gossamer/workload.h>

struct proxy;
struct corporate_proxies;
struct spending;
struct trust;

/* A listening socket for applications. Each outbound address needs at least one for every
 * worker. */
struct proxy_listener {
    /* Which address it listens on: an index into proxy_options.outbounds and
     * workload_table.listeners. */
    uint32_t caller;
    int fd;
};

struct proxy_options {
    /* The addresses at which applications reach the proxy. The first is the default one, on port
     * 4140. */
    const struct gs_addr *outbounds;
    uint32_t outbound_count;
    /* The last forward_count outbounds are forwarded ports, each of which leads to only one
     * service. These are those services, as "HOST:PORT". The texts must outlive the proxy. */
    const char *const *forwards;
    uint32_t forward_count;
    /* Sorted by `caller`. The proxy takes ownership of all descriptors. */
    const struct proxy_listener *listeners;
    size_t listener_count;
    int inbound_fd; /* port 4143, for other nodes */
    /* The listener on this node's previous inbound address, or -1. It is served for a few more
     * seconds, until other nodes have learned the new address. */
    int former_inbound_fd;
    bool ready; /* Whether the node has the mesh's policy from the start; see proxy_set_ready(). */
    /* The workers' ends of socket pairs that carry HTTP/2 (mux.h) to the control thread, or NULL.
     * There is one for each worker, through which that worker forwards the API requests of other
     * nodes. An extra one at the end carries the control thread's own requests to other nodes,
     * whose `:authority` is ID+ADDRESS. */
    const int *control_fds;
    uint32_t workers;       /* 1..WORKERS_MAX */
    struct gs_loop *shared; /* run on this loop, without threads (--threads 1); else NULL */
    /* Where the workers get their snapshots from. The snapshots also carry the timeouts and the
     * table of workloads. */
    struct snapshot_hub *hub;
    /* Assigns counters to the hosts that pods call outside the mesh. May be NULL. */
    struct stat_names *stat_names;
    struct spending *spending;     /* needed if a snapshot has a budget */
    struct gs_wake *ejections;     /* sent when an endpoint was ejected or re-admitted; or NULL */
    struct gs_wake *suspect_hints; /* sent when proxy_suspect_hints() has new nodes; or NULL */
    /* Sent when a worker has new observations about endpoints (observe.h). NULL: none are shared
     * with other nodes. */
    struct gs_wake *observations;
    /* The certificates to present and the peers to accept; see proxy_set_trust(). NULL: all
     * connections are plaintext. */
    struct trust *trust;
    /* Called when a member has sent its key bundle, which is a key record with its mesh key, to
     * this node's key service. The key service is the TLS protocol by which nodes pass on keys
     * (trust.h). The callback runs on a worker's thread, and borrows its arguments. NULL: the
     * inbound port has no TLS and no key service. */
    void (*on_key_bundle)(void *arg, const struct gs_id *from, struct gs_slice bundle);
    /* Called in the same way when a peer shows a valid grant from an invite that the mesh has not
     * recorded. If it returns false, the node cannot record the invite now, and refuses the
     * peer. */
    bool (*on_invite)(void *arg, struct gs_slice grant);
    /* Called in the same way when the key service gives the mesh key to a full node that has
     * connected from an address which is not that member's own. */
    void (*on_key_fetched)(void *arg, const struct gs_id *by, const struct gs_addr *from);
    void *identity_arg; /* of these three */
    const char *node;
    const struct corporate_proxies *corporate; /* must outlive the proxy; NULL: none */
    const char *access_file;                   /* of the access log; NULL: standard error */
    struct gs_id id; /* of this node, sent with each connection to another node */
    uint64_t seed;
};

struct proxy *proxy_new(const struct proxy_options *o);
void proxy_start(struct proxy *p); /* starts the threads */
/* Whose connections the workers accept. Other connections wait in the listen queue until
 * proxy_accept() admits them. After a little more than READY_WAIT_MS, they are accepted anyway. */
enum proxy_accept { PROXY_ACCEPT_NONE, PROXY_ACCEPT_NODES, PROXY_ACCEPT_ALL };
void proxy_accept(struct proxy *p, enum proxy_accept whose);

/* Serves the listeners of a captured pod, which are on POD_OUTBOUND_PORT and POD_INBOUND_PORT
 * (base/netns.h). Takes ownership of the descriptors. Connections are accepted only with
 * PROXY_ACCEPT_ALL, and only while the workload table has the pod. Control thread, like the next
 * function. */
void proxy_pod_add(struct proxy *p, uint64_t netns, const int *fds, size_t count);
/* Closes the pod's listeners a moment later. Open connections continue. */
void proxy_pod_remove(struct proxy *p, uint64_t netns);

/* ---- ending; control thread ---- */

/* Starts to end the proxy, and lets the requests in flight finish. They must finish within
 * timeouts.drain, unless `how` is PROXY_RETIRE. */
void proxy_drain(struct proxy *p, enum proxy_end how, const struct proxy_drain_events *events);
/* Changes a running drain to a harder way of ending. A gentler value of `how` is ignored. */
void proxy_escalate(struct proxy *p, enum proxy_end how);
/* Has the drain aborted a request or a client's connection, because its time was over? */
bool proxy_has_cut(const struct proxy *p);
void proxy_trim(struct proxy *p); /* the workers free the memory that they keep for reuse */
/* Serves a client connection that a replaced process has handed over. Takes ownership of fd, and
 * closes it if its local address is neither a listener's nor a virtual address. `tunnel` is the
 * text from the hand_over callback: the destination of the connection's CONNECT, or "". Do not call
 * this after proxy_drain(). */
void proxy_adopt(struct proxy *p, int fd, const char *tunnel);
/* On whose behalf the node makes a request of its own, such as the download of an issuer's keys. A
 * tenant is a Kubernetes namespace that is not trusted, and its rules could send the request
 * anywhere. So a request for a tenant never goes to an address of the node's own machine. It also
 * carries the node's identity only if the destination is a service without routes, in the namespace
 * that the header PROXY_TENANT_FIELD names. */
enum proxy_purpose { PROXY_FOR_NODE = 1, PROXY_FOR_TENANT };
#define PROXY_TENANT_FIELD "gossamer-tenant"
/* Opens a connection to the proxy for the node's own requests, without any listening port. The
 * caller of these requests is the node. Returns a descriptor for stream_tcp_accept(), or -1. */
int proxy_connect(struct proxy *p, enum proxy_purpose purpose, struct gs_why *why);
/* Does the proxy still serve the connections of proxy_connect()? It does so during a drain too,
 * because a client's request may be waiting for their result. Once the last client has gone, it
 * aborts them, and serves no new ones. Any thread. */
bool proxy_may_connect(const struct proxy *p);
void proxy_free(struct proxy *p); /* call after the drain's `done`; joins the threads */

/* Writes what the workers have learned from traffic, for the process that takes over. Control
 * thread. */
void proxy_export(struct proxy *p, uint64_t now_ms, struct gs_buf *out);
/* Loads what proxy_export() has written, and ignores the parts that do not apply in this process.
 * Call it before proxy_start(). */
void proxy_import(struct proxy *p, struct gs_slice bytes);
/* In a take-over, these export and import only the tasks and conversations of agents that have
 * changed since the last export. The first change after an export calls the callback that was set
 * with snapshot_hub_on_adopt(). Unlike a full export, these changes may be imported while the
 * workers run. */
void proxy_export_changes(struct proxy *p, struct gs_buf *out);
void proxy_import_changes(struct proxy *p, struct gs_slice bytes);

/* Like endpoint_revision(), but an instance without a template also gets a new revision whenever it
 * becomes healthy, because it may have been restarted with another build. A take-over changes no
 * revision. Any thread; p may be NULL. */
uint64_t proxy_revision(const struct proxy *p, const struct endpoint *e);

/* Counts the agent tasks and tool calls that a local instance began before before_ms and has not
 * finished. `endpoint` is the instance's endpoint.hash. Any thread. */
size_t proxy_unfinished(struct proxy *p, uint64_t endpoint, uint64_t before_ms, uint64_t now_ms);

/* An agent card (A2A) has the URL at which callers should reach the agent. Returns true if the last
 * card that a caller on this node got from this endpoint has a URL outside the mesh, and writes the
 * URL's host to `host`. p may be NULL. Any thread. */
#define PROXY_CARD_HOST_BYTES 97
bool proxy_stray_card(struct proxy *p, uint64_t endpoint, char host[static PROXY_CARD_HOST_BYTES]);

/* The addresses that the listeners are bound to. They show the actual port if port 0 was
 * configured. */
struct gs_addr proxy_outbound_addr(const struct proxy *p, uint32_t caller);
struct gs_addr proxy_inbound_addr(const struct proxy *p);
/* Sets whether this node has received the mesh's policy. Until it has, requests from other nodes
 * get a 503 that is marked as not processed. The change applies from the next request on. Any
 * thread. */
void proxy_set_ready(struct proxy *p, bool ready);
bool proxy_is_ready(const struct proxy *p);
/* Replaces the certificates that the workers present and the peers that they accept. The workers
 * close the connections that `t` forbids. Takes its own reference to t. Control thread. */
void proxy_set_trust(struct proxy *p, struct trust *t);
struct trust *proxy_trust(struct proxy *p); /* a new reference to the current one; any thread */

/* Gets the nodes to which a connection has failed or was lost since the last call, each once, and
 * returns their number. Gossip then pings them at once. Any thread. */
size_t proxy_suspect_hints(struct proxy *p, struct gs_id out[static SUSPECT_HINTS_MAX]);

/* ---- reading, from the control thread; with NULL (proxy.mode: off), all values are 0 ---- */
/* Reads the traffic counters of one combination of service, subset and direction, whose number is
 * `cell` (stats.h). Calls each() once for every caller, and for every version or provider that this
 * caller has called. The callback borrows its arguments, but the caller's name lives as long as the
 * proxy. */
void proxy_stat_cells(const struct proxy *p, uint32_t cell, stat_caller_cb each, void *arg);
/* The counters of one worker. NULL: there is no worker with this index. */
struct stat_table *proxy_stat_table(const struct proxy *p, uint32_t worker);
/* The table for the counts that earlier processes have passed on in a take-over. The control thread
 * writes it, and proxy_stat_cells() includes it. */
struct stat_table *proxy_stat_inherited(const struct proxy *p);

#define PROXY_EJECTION_CAUSES 3
const char *proxy_ejection_cause_text(uint32_t cause);

struct proxy_counters { /* sums over all workers */
#define X(type, field, name, help) uint64_t field;
#include <gossamer/metrics.def>
#undef X
    uint64_t refused[REASON_COUNT];            /* malformed or refused requests */
    uint64_t retries[RETRY_CAUSES];            /* by cause */
    uint64_t ejections[PROXY_EJECTION_CAUSES]; /* by the kind of the last failure */
    uint64_t loop_lag_us; /* longest timer delay of the workers since the last call */
};
void proxy_counters(const struct proxy *p, struct proxy_counters *out);

struct instance_load { /* of an instance on this node, from all callers together */
    uint32_t in_flight, waiting;
    /* How much of its recent prompts the instance had seen before, from 0 to 1; -1: it got none. */
    double cached_share;
};

/* The load of an instance on this node whose service has models or slots. p may be NULL. */
struct instance_load proxy_instance_load(const struct proxy *p, const struct gs_addr *instance);
/* Has a request suggested, since the last call, that an instance's list of models is outdated? */
bool proxy_take_stale_models(const struct proxy *p);

/* How the recent requests to one endpoint have ended. Times are monotonic, and 0 means never. */
struct proxy_outcomes {
    uint64_t good_ms; /* the time of its last successful response */
    /* How many requests since good_ms got a 4xx response, and how many the caller gave up before
     * any response. */
    uint32_t client_errors, cancelled;
    uint64_t last_ms;     /* the time of the last such request */
    unsigned last_status; /* the status of that request; 0: it was cancelled */
};
struct proxy_outcomes proxy_outcomes(const struct proxy *p, uint32_t tracker);

struct json_out;
/* Calls each() for the example requests (struct proxy_request) that the workers have noted since
 * the last call. If there were very many, some have been dropped: only the first request of each
 * kind and the newest requests are kept. */
void proxy_take_requests(const struct proxy *p, proxy_request_cb each, void *arg);
/* Takes the totals of the calls to models since the last call. The caller must free the result with
 * totals_clear(). The next call to a model wakes `next`, unless that is NULL. */
struct totals proxy_take_spent(struct proxy *p, struct gs_wake *next);
/* Likewise takes the rows for the journal, for call_rows_clear(). The next row, or the next change
 * of the totals, wakes `next`. *left_out gets the number of rows that have ever found no room. */
struct call_rows proxy_take_calls(struct proxy *p, struct gs_wake *next, uint64_t *left_out);
bool proxy_has_batch_of_calls(struct proxy *p); /* when that becomes true, `next` is woken again */

struct tap_filter { /* which requests a tap shows; an empty member matches any */
    char service[256], ns[64], caller[CALLER_NAME_MAX + 1], method[32];
    char path[256];                    /* a prefix of the path */
    char status[4];                    /* "503", "5xx" */
    char id[PROXY_REQUEST_ID_MAX + 1]; /* the beginning of a request id or a trace id */
    bool headers;                      /* the output includes the request's headers */
    bool only_overdue;                 /* for open requests: list only those that are overdue */
};
/* A tap shows live requests (`gossamer tap`). This starts one, or keeps it for another
 * TAP_LEASE_MS, and writes the requests that have ended since the last call as JSON objects. The
 * reader chooses the id. Returns GS_E_LIMIT if TAPS_MAX other taps are running. */
gs_err proxy_tap(struct proxy *p, uint64_t id, const struct tap_filter *f, uint64_t now_ms,
                 struct json_out *j) GS_MUST_CHECK;

/* Asks all workers for their open requests that match the filter (`gossamer why --open`). They
 * answer between two events, so poll proxy_open_is_ready() for at most OPEN_WAIT_MS. p may be NULL.
 * The result does not refer to p, and must be passed to proxy_open_finish(). */
struct proxy_open *proxy_open_ask(struct proxy *p, const struct tap_filter *f);
bool proxy_open_is_ready(const struct proxy_open *q);
/* Writes the requests as JSON objects, and frees q. A worker that has more than it may list adds
 * {"left_out": COUNT}, and one that has not answered is named as {"silent_worker": INDEX}. */
void proxy_open_finish(struct proxy_open *q, struct json_out *j);

/* Returns a bit for each API of models that a target speaks, or 0 if nothing shows its vendor. */
struct origin;
uint32_t proxy_apis_of(const struct origin *target);
