/* feature.h - the interface between a node and its features, such as capture, budgets and
 * Kubernetes. Each feature fills in a struct feature, and mesh/features/features.c lists them all,
 * so the node's code never names one. Features start in the order of that list, and stop in
 * reverse. Control thread. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/seen.h>

#define FEATURES_MAX 14

struct check_lines;
struct config;
struct departure;
struct gossip_event;
struct gs_problems;
struct model_flush_result;
struct node;
struct node_commit;

typedef void (*departure_cb)(void *arg, const struct departure *d);

/* The points during a node's start at which a feature can be created. */
enum feature_stage {
    FEATURE_HAS_LOOP,  /* the node has only its configuration and its loop */
    FEATURE_PREPARED,  /* the node has its id; the process that it replaces may still run */
    FEATURE_HAS_MODEL, /* the node has its listeners and an empty model, but no workers */
    FEATURE_RUNNING,   /* all threads of the node run, but it accepts no connection yet */
};

/* `self` is the result of create(). Each function but create and free may be NULL. */
struct feature {
    const char *name;
    enum feature_stage stage;        /* at which it is created */
    void *(*create)(struct node *n); /* returns the state, or NULL if the feature is off */
    /* Called when the model has the workloads and the records that were saved on disk. */
    void (*on_restored)(void *self);
    /* Called once no other process of the node is active. */
    void (*start)(void *self);
    void (*on_flush)(void *self, const struct model_flush_result *f);
    /* Gets each gossip event, and also the records that other processes of this node wrote, which
     * have no `source`. Returns true if the record belongs to the feature. The node then neither
     * applies, logs nor saves it. */
    bool (*on_event)(void *self, const struct gossip_event *e);
    /* Called when the node begins to stop, even if its start has failed. Requests may still be in
     * flight for minutes, so whatever they need must keep working until on_drained(). */
    void (*stop)(void *self);
    /* Called when the node is about to leave the mesh, after stop(), while other nodes can still
     * send it requests. The feature must then call features_may_leave() once, within about 10 s. A
     * second signal ends that wait, so on_drained() may come first. */
    void (*before_leave)(void *self);
    /* Called when the stopping node has ended its last request, but can still reach other nodes.
     * The feature must then call features_handed_over() once, within a few seconds. A replaced
     * process skips this step, because the new process gets its counts. */
    void (*hand_over)(void *self);
    /* Called when the proxy of the stopping node has stopped. Returns how many milliseconds the
     * feature's last records need to reach other nodes. */
    uint64_t (*on_drained)(void *self);
    /* Called after on_drained(). Does the feature have counts that no other node has taken? The
     * node then announces that, and stays a member even if it was asked to leave. */
    bool (*holds_counts)(const void *self);
    void (*free)(void *self); /* after the loop has ended */

    /* These two keep a feature's counts over restarts, in the history's files. Every 10 s, save()
     * writes what was counted since its last call, or everything if is_whole is set. load() adds
     * bytes that save() wrote. When the node starts, those bytes come from the disk, and is_saved
     * is true. Later they come from an older process that this one has replaced, and are not on
     * disk yet. A feature that uses these must have a stage before FEATURE_RUNNING. */
    void (*save)(void *self, bool is_whole, struct gs_buf *out);
    void (*load)(void *self, struct gs_slice bytes, bool is_saved);

    /* Returns a description of what the feature still waits for, or NULL if nothing. The node does
     * not become ready until this returns NULL. The feature must call node_on_feature_ready() when
     * its wait ends. */
    const char *(*lacks)(const void *self);
    /* Returns the seq of the last snapshot that the feature has put into effect. `adopted` is the
     * seq that all workers use. */
    uint64_t (*applied_seq)(void *self, uint64_t adopted);
    /* Calls c->done when applications can call the current services by name; see
     * features_when_named(). */
    void (*when_named)(void *self, struct node_commit *c);
    /* Returns this node's zone, or NULL if the feature has found none. */
    const char *(*zone)(const void *self);
    /* Returns the id of this node's cluster, or "" if the feature has found none. */
    const char *(*cluster)(const void *self);
    /* Returns true if the feature lists all namespaces of a cluster, and this is none of them. */
    bool (*lacks_namespace)(const void *self, struct gs_slice ns);
    /* Adds a warning if applications could not call a new service by this name. */
    void (*check_name)(const void *self, const char *name, struct gs_problems *problems);
    /* Reports the hosts that are connected straight to an instance of this node, past the proxy,
     * and the records of seen_is_unguarded(). Returns false if the list is incomplete. */
    bool (*each_direct)(const void *self, seen_call_cb each, void *arg);
    /* Reports the nodes that have stopped or left since that time, and have not returned. */
    void (*each_departure)(void *self, uint64_t since_ms, departure_cb each, void *arg);
    /* Fetches from other nodes what put_findings() needs, and then calls done(arg) from the loop.
     * Returns false if it needs nothing, and then does not call it. */
    bool (*refresh)(void *self, void (*done)(void *arg), void *arg);
    /* Set by a feature that gets policy from outside gossip, and otherwise 0. If it is set, a node
     * that creates a mesh uses this id instead of a random one. So nodes that start at the same
     * time all create the same mesh. */
    uint32_t mesh_id;

    /* These are also called while the feature is off. */
    gs_err (*before_start)(const struct config *c, struct gs_why *why); /* may block */
    void (*put_findings)(struct check_lines *l, const struct node *n);
    void (*put_metrics)(const struct node *n, struct gs_buf *out);
    void (*analyze)(const struct node *n, struct gs_problems *problems);
};

struct features {
    const struct feature *const *list; /* ends with NULL */
    void *states[FEATURES_MAX];        /* NULL: off, or not created yet */
    unsigned handing_over;             /* how many calls of features_handed_over() are awaited */
    unsigned preparing;                /* the same for features_may_leave() */
    void (*may_leave)(struct node *n);
    bool holds_counts; /* set by features_on_drained() */
};

/* The state of the feature with this name, or NULL if it is off or not created yet. */
void *feature_state(const struct node *n, const char *name);

/* These call the function of that name in each feature. */
gs_err features_before_start(const struct feature *const *list, const struct config *c,
                             struct gs_why *why) GS_MUST_CHECK;
void features_create(struct node *n, enum feature_stage stage);
void features_on_restored(struct node *n);
void features_start(struct node *n);
void features_on_flush(struct node *n, const struct model_flush_result *f);
bool features_on_event(struct node *n, const struct gossip_event *e);
void features_stop(struct node *n);
/* Calls may_leave(n) once all features have called features_may_leave(), possibly at once. */
void features_before_leave(struct node *n, void (*may_leave)(struct node *n));
void features_may_leave(struct node *n);
/* Once all features have handed over, requests to other nodes end, which lets the proxy stop. */
void features_hand_over(struct node *n);
void features_handed_over(struct node *n);
/* Returns the longest of the times that the features' on_drained() return. */
uint64_t features_on_drained(struct node *n);
void features_free(struct node *n);
void features_save(void *node, bool is_whole, struct gs_buf *frames);
void features_load(void *node, struct gs_slice name, struct gs_slice bytes, bool is_saved);
void features_check_name(const struct node *n, const char *name, struct gs_problems *problems);
bool features_each_direct(const struct node *n, seen_call_cb each, void *arg);
void features_each_departure(const struct node *n, uint64_t since_ms, departure_cb each, void *arg);
/* Returns how often done(arg) will be called. */
unsigned features_refresh(const struct node *n, void (*done)(void *arg), void *arg);
void features_put_findings(struct check_lines *l, const struct node *n);
void features_put_metrics(const struct node *n, struct gs_buf *out);
void features_analyze(const struct node *n, struct gs_problems *problems);

/* The first thing that a feature still waits for, or NULL. */
const char *features_lack(const struct node *n);
uint32_t features_mesh_id(const struct node *n); /* returns the first mesh_id that is not 0 */
/* The zone in the configuration, or else one that a feature has found, or else "". */
const char *features_zone(const struct node *n);
/* The id of this node's cluster, or "". */
const char *features_cluster(const struct node *n);
/* Is this node in a cluster that has no such namespace? VMs may still use that name. */
bool features_lack_namespace(const struct node *n, struct gs_slice ns);
/* The seq of the last snapshot that all workers and all features have put into effect. */
uint64_t features_applied_seq(struct node *n);
/* Calls c->done when applications can call the current services by name. That may be before this
 * function returns, or never. To cancel the wait, remove c->link from its list. */
void features_when_named(struct node *n, struct node_commit *c);
