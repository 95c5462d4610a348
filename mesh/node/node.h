/* node.h - a running node, as the API handlers see it. Control thread. */
#pragma once

#include <stdio.h>

#include <gossamer/base/fsm.h>
#include <gossamer/model.h>

#include "mesh/node/collisions.h"
#include "mesh/node/feature.h"
#include "mesh/node/persist.h"
#include "mesh/peers/peers.h"

struct config;
struct faults;
struct config_target;
struct gossip_event;
struct health;
struct health_check;
struct instance_key;
struct journal;
struct log_level;
struct node_reload;
struct proxy;

/* NOT_READY ──policy received (GOSSIP_EVENT_READY)──▶ READY ──SIGTERM──▶ DRAINING
 *    └──────────────────────────SIGTERM───────────────────────────────────▲       */
enum node_phase { NODE_NOT_READY, NODE_READY, NODE_DRAINING };

/* PAUSED: it is not decided yet which process goes on, so changes could be lost. RETIRED: another
 * one has taken over. */
enum node_duty { NODE_ACTIVE, NODE_PAUSED, NODE_RETIRED };

struct old_process { /* what one that was replaced has reported last */
    struct gs_list link;
    uint64_t pid;
    uint64_t retired_ms; /* monotonic */
    uint64_t in_flight;  /* requests and TCP connections */
};

struct old_use { /* the instances that such a process still uses */
    struct gs_list link;
    char *text; /* of model_instances_in_use() */
};

/* Observes the instances of this node. A callback may be NULL. It may remove only its watch. */
struct instance_watch {
    struct gs_list link; /* in node.instance_watches */
    /* A health check has ended, and the status has not changed yet. */
    void (*checked)(struct instance_watch *w, const struct health_check *check, bool passed,
                    struct gs_owner owner);
    void (*use_changed)(struct instance_watch *w); /* node_instances_in_use() may differ now */
    void (*stopped)(struct instance_watch *w);     /* the node stops, or was replaced */
};

struct node {
    /* A reload changes values in place, except those that need a restart. Other threads may read
     * only these. */
    const struct config *config;
    struct gs_loop *loop;
    struct slots *slots;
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
    struct node_workloads *workloads;
    struct node_instances *instances;
    struct registry *registry;
    struct gs_list instance_watches;
    struct evidence *evidence; /* NULL: proxy.mode is off */
    struct traces *traces;     /* the same */
    struct spending *spending; /* a feature provides it for the proxy */
    struct gs_id id;
    struct gs_addr gossip_addr; /* as published to other nodes */
    struct location *location;
    const struct listeners *listeners;
    struct features features;
    /* Gets each policy record of gossip. True: the model must not get it. May be NULL. */
    bool (*hides_record)(struct node *n, const struct model_record *r);
    /* The target with the newest headers: t itself, or a copy that lasts for this turn. */
    const struct config_target *(*newest_target)(const struct node *n,
                                                 const struct config_target *t);
    struct collisions collisions;
    struct gs_wake *adopted;  /* makes `records` check the changes that wait for adoption */
    uint64_t started_ms;      /* monotonic */
    struct gs_fsm phase;      /* enum node_phase */
    bool policy_lost;         /* why it is not ready: mesh.state was damaged */
    struct gs_list edits;     /* queue of edit.c; the first one is being applied */
    struct gs_list confirms;  /* api/confirm.c: requests of other nodes that wait */
    unsigned urgent_confirms; /* those of full nodes; while there are any, no flush is delayed */
    void (*on_flushed)(struct node *n); /* called after each flush of the model */
    unsigned port_tests;                /* api/check_network.c: in progress for other nodes */
    struct log_level *log;
    enum node_duty duty;
    uint32_t old_processes;     /* that still finish their requests */
    struct gs_list old_reports; /* struct old_process; only valid if there are any */
    struct gs_list old_uses;    /* struct old_use, of those that have reported it */
    void (*on_takeover)(struct node *n, int fd); /* a new process has connected; takes fd */
    void (*on_close_instance)(struct node *n, const struct instance_key *k); /* for old processes */
    void (*pass_record)(struct node *n, const struct gossip_event *e); /* to the newest process */
    uint32_t buffer_mb; /* see struct node_run_options */
    bool has_parent;    /* the same */
    struct notify *notify;
    struct faults *faults; /* NULL: not allowed (run --allow-faults) */
};

/* Leave the mesh: withdraw all records of this node, and stop as after SIGTERM. Calls left(arg)
 * when other nodes have received this, at most one second later. Not allowed in NODE_DRAINING. */
void node_leave(struct node *n, void (*left)(void *arg), void *arg);
/* Stop without announcing it, and start again in this process. Not allowed in NODE_DRAINING. */
void node_start_again(struct node *n);
void node_give_up(struct node *n,
                  const char *why);            /* the same, but the process exits with an error */
void node_on_feature_ready(struct node *n);    /* its lacks() now returns NULL */
struct totals node_take_spent(struct node *n); /* proxy_take_spent(); it must have a proxy */

/* ---- records.c ---- */

/* Why this node accepts no changes from operators; NULL: it does. The text has no subject: "is
 * shutting down and ...". *hint: what to do instead. */
const char *node_refuses(const struct node *n, const char **hint);

/* Waits until all workers use a change, and it is on disk. */
struct node_commit {
    struct persist_waiter waiter;
    struct gs_list link; /* in the list of those that wait for workers */
    struct node *node;
    uint64_t seq;       /* snapshot that all workers must have adopted */
    struct gs_id owner; /* node_when_drained() */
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
/* Apply an event of the core. The change is published at once, but at most FLUSHES_PER_S times a
 * second, and saved within PERSIST_SOON_MS. */
void node_records_on_event(struct node_records *r, const struct gossip_event *e);
/* The same for records restored from mesh.state: does not publish or save. */
void node_records_on_restored(struct node_records *r, const struct gossip_event *e);
/* The same for events that the next process passes on: does not log or save. */
void node_records_follow(struct node_records *r, const struct gossip_event *e);
struct quarantined_record { /* the current version of another node's record */
    struct gs_id owner;
    uint64_t id;
    char *key;
};
/* Borrowed until the next event. NULL: there are no more. The model has those of policy. */
const struct quarantined_record *node_records_quarantined(const struct node_records *r, size_t i);
/* Publish all changes of the model. Returns the seq of the snapshot that has them. */
uint64_t node_records_flush(struct node_records *r);
bool node_records_are_flushed(const struct node_records *r); /* no flush is pending */
void node_records_flush_later(struct node_records *r);       /* soon, but at a limited rate */
/* Call after the events of a change were applied. Publishes a snapshot, saves the state, and calls
 * c->done when all workers have adopted the snapshot and the state is on disk. */
void node_commit(struct node *n, struct node_commit *c);
/* Call c->done when all workers have adopted the current snapshot, and it is in effect for all
 * features; never before this returns. */
void node_when_adopted(struct node *n, struct node_commit *c);
/* Call c->done when no request of this node to a draining instance of `owner` is in flight; maybe
 * before this returns. Remove c->link from its list to stop this. */
void node_when_drained(struct node *n, const struct gs_id *owner, struct node_commit *c);
/* A worker has adopted a newer snapshot, or ended a request to a draining instance. Any thread. */
void node_records_adopted(void *records);
void node_use_changed(struct node *n);                    /* calls instance_watch.use_changed */
void node_meta(const struct node *n, struct gs_buf *out); /* appends this node's metadata */
void node_publish_meta(struct node *n);                   /* after a change of it */
/* Write a record of a feature about this node; an empty value removes it. Once another process has
 * taken over, that one's feature gets the record instead. */
void node_records_put_own(struct node *n, uint16_t kind, struct gs_slice key,
                          struct gs_slice value);
/* Write the evidence record of this node: see evidence_options.publish. */
void node_records_put_evidence(void *node, struct gs_slice value);
/* Remove w->link from its list to stop this. */
void node_records_watch_own(struct node_records *r, struct own_watch *w);
void node_records_stop(struct node_records *r); /* disarms all timers */
