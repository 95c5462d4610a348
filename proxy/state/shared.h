/* shared.h - what the workers of a node share with each other and with the control thread. */
#pragma once

#include <pthread.h>

#include <gossamer/limits/services.h>
#include <gossamer/proxy.h>
#include <gossamer/call_row.h>

#include "proxy/agents/models/habits.h"
#include "proxy/agents/models/relayed.h"
#include "proxy/state/inbox.h"
#include "proxy/state/invited.h"
#include "proxy/telemetry/tap.h"
#include "proxy/upstream/cooling.h"
#include "proxy/balance/silence.h"
#include "proxy/balance/balancer.h"
#include "proxy/balance/latency.h"

/* The finished trace spans of all workers, which wait to be exported. See
 * proxy/telemetry/trace.c. */
struct span_queue {
    pthread_mutex_t lock;
    struct span *first, *last;
    size_t bytes;
    _Atomic size_t count;
};

/* Entries of proxy.names, a hash table in which a new name may replace another. */
#define SHARED_NAMES 1024

/* The addresses from the last successful DNS lookup of a name, by any worker. See
 * proxy/upstream/dial_cache.c. */
struct shared_name {
    uint64_t hash;
    uint32_t count;
    struct gs_addr addrs[8];
};

struct proxy {
    struct proxy_options opts;
    /* The addresses on which the node listens for its local applications, indexed by caller id. */
    struct gs_addr *outbound;
    struct gs_addr inbound;
    _Atomic bool ready;
    _Atomic enum proxy_accept accepting;
    pthread_mutex_t trust_lock;
    struct trust *trust;
    struct guests guests;
    uint64_t names_seed;
    pthread_mutex_t names_lock;
    /* Resolved host names that all workers share. SHARED_NAMES entries; NULL until the first
     * lookup. */
    struct shared_name *names;
    pthread_mutex_t hints_lock;
    struct gs_id suspect_hints[SUSPECT_HINTS_MAX];
    size_t hint_count;
    _Atomic uint32_t mesh_connections;
    _Atomic bool outlier_lock;
    /* The memory of all workers in buffers, in the fixed state of connections and requests, and in
     * bodies that are kept for retries. See overload.h. */
    _Atomic size_t held_bytes, fixed_bytes, replay_bytes;
    _Atomic uint64_t trimmed_ms; /* when a worker last returned free heap memory to the system */
    struct rates *rates;
    /* For sessionAffinity, the endpoint that each client had last. STICKY_CLIENTS_MAX entries; see
     * route/affinity.c. */
    _Atomic uint64_t *sticky;
    _Atomic uint32_t listening_streams; /* the sum of all tracker_evidence.listeners */
    /* The state of the brakes, which limit the traffic to a failing canary. ROLLOUT_BRAKES_MAX
     * entries; see exchange/canary.c. */
    _Atomic uint64_t *brakes;
    /* What a rollout has counted for each session or hash key. ROLLOUT_KEYS_MAX entries; see
     * exchange/canary.c. */
    _Atomic uint64_t *counted;
    /* Each subset's use of its connectionPool limits, by subset.stat_out. STAT_CELLS_MAX
     * entries. */
    struct subset_usage *usages;
    pthread_mutex_t line_lock; /* for the requests that wait at those limits; see fair.c */
    struct worker *workers[WORKERS_MAX];
    pthread_t threads[WORKERS_MAX];
    _Atomic uint32_t running;
    /* How many workers have lost their last client in the drain; see proxy_may_connect(). */
    _Atomic uint32_t emptied;
    _Atomic uint32_t idle;  /* how many workers have ended their last request */
    _Atomic bool has_cut;   /* see proxy_has_cut() */
    bool has_reported_idle; /* only for the control thread */
    struct gs_wake *done_wake;
    struct proxy_drain_events drain;
    enum proxy_end first_end;
    _Atomic enum proxy_end end;
    struct gs_wake *leaving_wake;
    struct inbox leaving; /* connections that wait to be handed over to the next process */
    uint32_t adopted;     /* the number of connections adopted from the previous process */
    struct coolings coolings;
    struct silences silences;
    struct handles *handles;
    struct background *background;
    struct unknown_callers *unknown_callers;
    struct aliases *aliases;
    struct siblings *siblings;
    struct loads *loads; /* of the instances that have models or slots; see inference/load.h */
    pthread_mutex_t cards_lock;
    struct stray_card { /* Agent cards whose URL leads callers past the mesh; see cards.h. */
        /* The endpoint whose agent card names `host`; 0 if the entry is unused. */
        uint64_t endpoint;
        char host[PROXY_CARD_HOST_BYTES];
    } cards[32];
    size_t card_count; /* How many entries were ever added to `cards`, which is used as a ring. */
    /* What this node has learned about each service from its replies (enum call_trait), by service
     * id. SERVICES_MAX entries; see agents/calls/call.c. */
    _Atomic uint32_t *traits;
    /* Hashes of the names of the MCP tools, and of the gRPC methods, that were called. Each is NULL
     * until the first such call. See telemetry/breakdown.c. */
    struct counted_names *_Atomic counted_names[STAT_PART_KINDS];
    struct relayed relayed;
    pthread_mutex_t spent_lock;
    struct totals spent;        /* what was spent on models since the last proxy_take_spent() */
    struct gs_wake *spent_wake; /* see proxy_take_spent() */
    struct call_rows calls;     /* spent_lock also protects these; see proxy_take_calls() */
    uint64_t calls_left_out;
    struct gs_wake *calls_wake, *calls_batch_wake;
    /* The pairs of endpoint and model that reject a request in which the node asks for token usage
     * (agents/models/prompt.c). Each item packs the upper half of the pair's hash, and the second
     * at which the item expires. */
    _Atomic uint64_t rejections[PROMPT_REJECTIONS_MAX];
    /* The same for the pairs that have accepted such a request. */
    _Atomic uint64_t acceptances[PROMPT_REJECTIONS_MAX];
    /* The longest recent answer to each kind of call (proxy/telemetry/overdue.c). */
    _Atomic uint64_t long_answers[OVERDUE_KINDS_MAX];
    _Atomic uint64_t last_answers_ms[OVERDUE_KINDS_MAX]; /* when each kind was last answered */
    struct latency_kinds latencies; /* how long each kind of call takes at each endpoint */
    struct habits habits;           /* what servers of models have done before */
    /* The counts that earlier processes have passed on in a take-over. */
    struct stat_table *inherited;
    struct inherited_age
        *ages; /* Indexed by tracker. NULL if no previous process has passed these times on. */
    struct taps taps;
    struct span_queue spans;
};

void proxy_ejections_changed(struct proxy *p); /* wakes the control thread */
/* Make gossip probe this node. */
void proxy_suspect_hint(struct proxy *p, const struct gs_id *node);

/* Counts one more connection between nodes. Above MUX_CONNECTIONS_MAX, it wakes all workers, which
 * then close idle ones. It returns false only if MUX_CONNECTIONS_SPARE are in use too. Connections
 * of nodes that joined with an invite are counted separately (invited.h). */
bool proxy_mesh_reserve(struct proxy *p);
bool proxy_mesh_is_over(const struct proxy *p); /* are there more than MUX_CONNECTIONS_MAX? */
/* Counts a connection again that has given up its place early, whatever the limit. */
void proxy_mesh_add(struct proxy *p);
void proxy_mesh_release(struct proxy *p);
