/* node.h - a running node, as the API handlers see it. Control thread. */
#pragma once

#include <stdio.h>

#include <gossamer/base/file.h>
#include <gossamer/base/fsm.h>
#include <gossamer/model.h>

#include "mesh/node/collisions.h"
#include "mesh/node/feature.h"
#include "mesh/node/persist.h"
#include "mesh/node/peers/peers.h"

struct faults;
struct config_target;
struct health;
struct health_check;
struct instance_key;
struct journal;
struct log_level;
struct node_reload;
struct proxy;

/* A node is NOT_READY until it has the policy of the mesh, its certificates, and whatever its
 * features wait for. It is DRAINING from the moment at which it begins to stop.
 *
 * NOT_READY ──policy received (GOSSIP_EVENT_READY)──▶ READY ──SIGTERM──▶ DRAINING
 *    └──────────────────────────SIGTERM───────────────────────────────────▲ */
enum node_phase { NODE_NOT_READY, NODE_READY, NODE_DRAINING };

/* The role of this process in a take-over, in which a new process replaces a running one. While a
 * process is PAUSED, it is still open which of the two will continue, so a change made now could be
 * lost. A process is RETIRED once the new one has taken over, and then only finishes its
 * requests. */
enum node_duty { NODE_ACTIVE, NODE_PAUSED, NODE_RETIRED };

/* The last report of a process that this one has replaced, and that still finishes requests. */
struct old_process {
    struct gs_list link;
    uint64_t pid;
    uint64_t retired_ms; /* monotonic */
    uint64_t in_flight;  /* requests and TCP connections */
};

/* The local instances that a replaced process still uses. */
struct old_use {
    struct gs_list link;
    char *text; /* The list of those instances, as model_instances_in_use() has written it. */
};

/* Observes the instances of this node. Each callback may be NULL. A callback may remove its own
 * watch from the list, but no other watch. */
struct instance_watch {
    struct gs_list link; /* in node.instance_watches */
    /* A health check has ended, and the status has not changed yet. */
    void (*checked)(struct instance_watch *w, const struct health_check *check, bool passed,
                    struct gs_owner owner);
    void (*use_changed)(struct instance_watch *w); /* node_instances_in_use() may differ now */
    void (*stopped)(struct instance_watch *w);     /* the node stops, or was replaced */
};

struct node {
    /* A reload overwrites *config in place, except for the settings that need a restart. Other
     * threads may read only those settings, because all others can change. */
    const struct config *config;
    const struct config_opts *config_source; /* how a reload reads it; for any thread */
    struct gs_loop *loop;
    struct trackers *trackers;
    struct snapshot_hub *hub;
    struct stat_names *stat_names;
    struct model *model;
    struct peers peers;
    struct journal *journal;
    struct identity *identity;
    struct node_records *records;
    struct persist *persist;
    struct node_reload *reload;
    struct proxy *proxy;   /* NULL: proxy.mode is off */
    struct health *health; /* NULL: not started yet, or stopped */
    struct stat_window *window;
    struct recorder *recorder;
    struct overload *overload; /* NULL until its first sample */
    struct node_workloads *workloads;
    struct node_instances *instances;
    struct registry *registry;
    struct gs_list instance_watches;
    struct evidence *evidence; /* NULL: proxy.mode is off */
    struct traces *traces;     /* NULL: proxy.mode is off */
    struct spending *spending; /* the counters of budgets; a feature sets it for the proxy */
    struct gs_id id;
    struct gs_addr gossip_addr; /* as published to other nodes */
    struct location *location;
    const struct listeners *listeners;
    struct features features;
    /* Called for each policy record from gossip, unless it is NULL. If it returns true, the model
     * does not get that record. */
    bool (*hides_record)(struct node *n, const struct model_record *r);
    /* May the model lack a route that other nodes have, because hides_record() has hidden it? It is
     * called only if hides_record is set. */
    bool (*may_lack_routes)(const struct node *n);
    /* Returns t, or a copy with newer headers if its headers_file has changed since the
     * configuration was read. The copy is valid for this turn of the loop. Returns NULL if that
     * file was written for another host. */
    const struct config_target *(*newest_target)(const struct node *n,
                                                 const struct config_target *t);
    struct gs_users operators; /* the users of the admin socket; see operators.h */
    struct collisions collisions;
    struct gs_wake *adopted; /* sent when a worker adopts a snapshot; records.c checks who waits */
    uint64_t started_ms;     /* monotonic */
    struct gs_fsm phase;     /* enum node_phase */
    /* The node is not ready because mesh.state was damaged or deleted. */
    bool policy_lost;
    /* The queue of operators' changes to policy (api/edit.c). The first one is being applied. */
    struct gs_list edits;
    /* Requests of other nodes that wait until this node uses a change (api/confirm.c). */
    struct gs_list confirms;
    /* How many of the requests in `confirms` come from full nodes, which have joined without an
     * invite. While there are any, changes of the model are flushed into a snapshot without the
     * usual delay. */
    unsigned urgent_confirms;
    void (*on_flushed)(struct node *n); /* called after each flush of the model */
    /* How many port tests this node is running for other nodes (api/check_network.c). */
    unsigned port_tests;
    unsigned open_questions; /* lists of open requests that are being made (api/why.c) */
    struct log_level *log;
    enum node_duty duty;
    uint32_t old_processes;     /* how many replaced processes still finish their requests */
    struct gs_list old_reports; /* of struct old_process; valid only while old_processes > 0 */
    /* A list of struct old_use. It has one item for each replaced process that has reported which
     * local instances it still uses. */
    struct gs_list old_uses;
    /* Called when a new process has connected to take over. Takes ownership of fd. */
    void (*on_takeover)(struct node *n, int fd);
    /* Asks the replaced processes to close their connections to an instance. */
    void (*on_close_instance)(struct node *n, const struct instance_key *k);
    /* In a retired process, passes a feature's record on to the process that has taken over. */
    void (*pass_record)(struct node *n, const struct gossip_event *e);
    /* The other way: gives a record to the processes that this one has replaced. */
    void (*pass_to_older)(struct node *n, const struct gossip_event *e);
    /* The buffer size to use if proxy.buffer_mb is not set, from struct node_run_options. */
    uint32_t buffer_mb;
    /* A privileged process has started the node, and restarts it (from struct node_run_options). */
    bool has_parent;
    struct notify *notify;
    struct faults *faults; /* NULL unless the node runs with --allow-faults */
};

/* Leave the mesh: withdraw all records of this node, and stop as after SIGTERM. Calls left()
 * when other nodes have received this, at most one second later. has_left is false if the node only
 * stops, because no other one has taken its counts. Not allowed in NODE_DRAINING. */
void node_leave(struct node *n, void (*left)(void *arg, bool has_left), void *arg);
/* Has the node's stop cut a request or a client's connection? */
bool node_has_cut(const struct node *n);
/* Stop without announcing it, and start again in this process. Not allowed in NODE_DRAINING. */
void node_start_again(struct node *n);
/* Stops the node, and lets the process exit with the error `why`. Not allowed in NODE_DRAINING. */
void node_give_up(struct node *n, const char *why);
/* A feature calls this when its lacks() has begun to return NULL. */
void node_on_feature_ready(struct node *n);
/* Takes the totals of the calls to models since the last call, with proxy_take_spent(). The node
 * must have a proxy. */
struct totals node_take_spent(struct node *n, struct gs_wake *next);

/* ---- records.c ---- */

/* Returns why this node accepts no changes from operators, or NULL if it accepts them. The text is
 * a sentence without its subject, such as "is shutting down and ...". *hint is set to what the
 * operator can do instead. */
const char *node_refuses(const struct node *n, const char **hint);

/* One wait for a change to take effect. The caller sets `done`, and passes the struct to
 * node_commit(), or to one of the functions node_when_...(). */
struct node_commit {
    struct persist_waiter waiter;
    struct gs_list link; /* in the list of those that wait for workers */
    struct node *node;
    uint64_t seq;       /* snapshot that all workers must have adopted */
    struct gs_id owner; /* the node whose instances node_when_drained() waits for */
    gs_err saved;       /* result of writing mesh.state */
    char why[256];
    void (*done)(struct node_commit *c);
};

struct own_watch { /* observes the records of this node's services */
    struct gs_list link;
    /* The gossip store has accepted a new version, or the removal of the record. */
    void (*written)(struct own_watch *w, struct gs_slice key, const struct gs_version *v,
                    bool removed);
};

struct node_records;
struct node_records *node_records_new(struct node *n);
void node_records_free(struct node_records *r);
/* Applies a gossip event to the model. The change is published in a snapshot at once, but at most
 * FLUSHES_PER_S times a second, and is saved within PERSIST_SOON_MS. */
void node_records_on_event(struct node_records *r, const struct gossip_event *e);
/* Applies the event of a record that was restored from mesh.state. Does not publish or save. */
void node_records_on_restored(struct node_records *r, const struct gossip_event *e);
/* In a retired process, applies an event that the new process has passed on. Does not log or
 * save. */
void node_records_follow(struct node_records *r, const struct gossip_event *e);
/* A record of another node that this node does not use, because its current version has crashed
 * this node. */
struct quarantined_record {
    struct gs_id owner;
    uint64_t id;
    char *key;
};
/* Returns the i-th quarantined record, or NULL after the last. It is borrowed until the next event.
 * Quarantined policy is not listed here, but in the model. */
const struct quarantined_record *node_records_quarantined(const struct node_records *r, size_t i);
/* Publish all changes of the model. Returns the seq of the snapshot that has them. */
uint64_t node_records_flush(struct node_records *r);
bool node_records_are_flushed(const struct node_records *r); /* no flush is pending */
void node_records_flush_later(struct node_records *r);       /* soon, but at a limited rate */
/* Does at once what node_records_flush_later() has put off, if anything. Until its flush, the model
 * lists a new object as active although no snapshot has it, so `get` calls this first. It does not
 * wait for the workers to adopt that snapshot. */
void node_records_flush_pending(struct node_records *r);
/* Turns model_set_settling() on for a few seconds, or until node_records_end_settling(). */
void node_records_settle(struct node_records *r);
void node_records_end_settling(struct node_records *r);
/* Call after the events of a change were applied. Publishes a snapshot, saves the state, and calls
 * c->done when all workers have adopted the snapshot and the state is on disk. */
void node_commit(struct node *n, struct node_commit *c);
/* Calls c->done when all workers have adopted the current snapshot, and all features have put it
 * into effect. c->done is never called before this function returns. */
void node_when_adopted(struct node *n, struct node_commit *c);
/* The same, but it also waits until the records that have arrived are saved. It sets c->saved. */
void node_when_saved(struct node *n, struct node_commit *c);
/* Calls c->done when this node has no request in flight to a draining instance of the node `owner`.
 * That may be before this function returns. To cancel the wait, remove c->link from its list. */
void node_when_drained(struct node *n, const struct gs_id *owner, struct node_commit *c);
/* A worker calls this when it has adopted a newer snapshot, or has ended a request to a draining
 * instance. It may be called from any thread. */
void node_records_adopted(void *records);
void node_use_changed(struct node *n);                    /* calls instance_watch.use_changed */
void node_meta(const struct node *n, struct gs_buf *out); /* appends this node's metadata */
void node_publish_meta(struct node *n); /* call it when the metadata has changed */
/* Writes a feature's gossip record about this node. An empty value removes the record. A retired
 * process no longer gossips, so it passes the record to the same feature in the new process. */
void node_records_put_own(struct node *n, uint16_t kind, struct gs_slice key,
                          struct gs_slice value);
/* Writes the gossip record in which this node reports the failures and recoveries of endpoints; see
 * evidence_options.publish. */
void node_records_put_evidence(void *node, struct gs_slice value);
/* Starts to watch the records of this node's services. To stop, remove w->link from its list. */
void node_records_watch_own(struct node_records *r, struct own_watch *w);
void node_records_stop(struct node_records *r); /* disarms all timers */
