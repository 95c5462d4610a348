/* feature.h - how a node reaches its features, which it does not know by name. mesh/features.c
 * lists them. They start in the order of that list, and stop in reverse. Control thread. */
#pragma once

#include <gossamer/base/buf.h>

#define FEATURES_MAX 10

struct check_lines;
struct config;
struct gossip_event;
struct gs_problems;
struct model_flush_result;
struct node;
struct node_commit;

enum feature_stage {
    FEATURE_HAS_LOOP,  /* the node has only its configuration and its loop */
    FEATURE_PREPARED,  /* it has its id; another process may still be running */
    FEATURE_HAS_MODEL, /* it has its listeners and an empty model, but no workers */
    FEATURE_RUNNING,   /* all its threads run, but it accepts nothing yet */
};

/* `self` is the result of create(). Each function but create and free may be NULL. */
struct feature {
    const char *name;
    enum feature_stage stage;        /* at which it is created */
    void *(*create)(struct node *n); /* NULL: the feature is off */
    void (*on_restored)(void *self); /* the model has the workloads and the saved records */
    void (*start)(void *self);       /* no other process of the node is active */
    void (*on_flush)(void *self, const struct model_flush_result *f);
    /* Also gets the records that other processes of this node wrote; those have no `source`.
     * True: the record is the feature's own, so the node neither applies, logs nor saves it. */
    bool (*on_event)(void *self, const struct gossip_event *e);
    void (*stop)(void *self); /* also after a start that has failed */
    /* The last request has ended. Returns how long its last records need to spread, in ms. */
    uint64_t (*on_drained)(void *self);
    void (*free)(void *self); /* after the loop has ended */

    /* For counts that must outlast the process; the history's files have them. Every 10 s, save()
     * writes what was counted since its last call, or with is_whole, everything. load() adds such
     * bytes: those of the disk at the start, and later those of a replaced process. The latter are
     * not saved yet. The feature's stage must be before FEATURE_RUNNING. */
    void (*save)(void *self, bool is_whole, struct gs_buf *out);
    void (*load)(void *self, struct gs_slice bytes, bool is_saved);

    /* What it must list before the node is ready; NULL: nothing. See node_on_feature_ready(). */
    const char *(*lacks)(const void *self);
    /* The last snapshot that is in effect for it. `adopted` is that of the workers. */
    uint64_t (*applied_seq)(void *self, uint64_t adopted);
    void (*when_named)(void *self, struct node_commit *c); /* see features_when_named() */
    const char *(*zone)(const void *self);                 /* NULL: it knows none */
    const char *(*cluster)(const void *self);              /* its id; "": it knows none */
    /* Adds a warning if applications could not call a new service by this name. */
    void (*check_name)(const void *self, const char *name, struct gs_problems *problems);
    /* Not 0: it is another source of policy. Nodes that start together then create this mesh. */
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
};

void *feature_state(const struct node *n, const char *name); /* may be NULL */

/* These call the function of that name in each feature. */
gs_err features_before_start(const struct feature *const *list, const struct config *c,
                             struct gs_why *why) GS_MUST_CHECK;
void features_create(struct node *n, enum feature_stage stage);
void features_on_restored(struct node *n);
void features_start(struct node *n);
void features_on_flush(struct node *n, const struct model_flush_result *f);
bool features_on_event(struct node *n, const struct gossip_event *e);
void features_stop(struct node *n);
uint64_t features_on_drained(struct node *n); /* the longest time */
void features_free(struct node *n);
void features_save(void *node, bool is_whole, struct gs_buf *frames);
void features_load(void *node, struct gs_slice name, struct gs_slice bytes, bool is_saved);
void features_check_name(const struct node *n, const char *name, struct gs_problems *problems);
void features_put_findings(struct check_lines *l, const struct node *n);
void features_put_metrics(const struct node *n, struct gs_buf *out);
void features_analyze(const struct node *n, struct gs_problems *problems);

const char *features_lack(const struct node *n);    /* the first result that is not NULL */
uint32_t features_mesh_id(const struct node *n);    /* the first one that is not 0 */
const char *features_zone(const struct node *n);    /* the configured one comes first; may be "" */
const char *features_cluster(const struct node *n); /* may be "" */
uint64_t features_applied_seq(struct node *n);      /* the lowest, also of the workers */
/* Calls c->done when applications can call the current services by name, maybe before this returns.
 * That may never happen. Remove c->link from its list to stop this. */
void features_when_named(struct node *n, struct node_commit *c);
