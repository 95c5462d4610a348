/* parts.h - declares the states of a take-over, and the types and functions that the files of this
 * folder share. */
#pragma once

#include <gossamer/base/channel.h>

#include "mesh/model/config/config.h"
#include "mesh/node/history/recorder.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/running.h"
#include "mesh/node/takeover/message.h"
#include "mesh/node/takeover/takeover.h"

/* How long the old process waits for the holder of a service that the new process lacks. An
 * operator may also have removed the service for good, and then each take-over takes this much
 * longer. The preStop hook in the chart's daemonset.yaml allows for this time. */
#define HOLDER_WAIT_MS 10000

/* Each process has one state machine. It runs through the states of new.c when it takes over, and
 * later through those of old.c when it is replaced. If a message causes a move, its name is above
 * the arrow.
 *
 *                      HELLO                      GO        DONE
 * new.c:  IDLE ─▶ ASKING ─▶ PREPARING ─▶ PREPARED ─▶ STARTED ─▶ IDLE
 *
 *                      PREPARED                                                 READY
 * old.c:  IDLE ─▶ GREETED ─▶ DELAYING ─▶ QUIETING ─▶ PAUSING ─▶ SAVING ─▶ WAITING ─▶ RETIRED
 *          ▲─────────┴──────────┴───────────┘           └─────────┴──────────┴─▶ RESUMING ─▶ IDLE
 *
 * The last line shows a failure. Before PAUSING, the old process simply returns to IDLE. Later it
 * must first resume gossip. */
enum takeover_state {
    TAKEOVER_IDLE,
    TAKEOVER_ASKING,
    TAKEOVER_PREPARING, /* has the sockets, and waits for its certificate */
    TAKEOVER_PREPARED,
    TAKEOVER_STARTED,
    TAKEOVER_GREETED,
    TAKEOVER_DELAYING, /* waits for holders of the services that the new process lacks */
    TAKEOVER_QUIETING, /* waits for operators' commands to finish */
    TAKEOVER_PAUSING,  /* announces the restart, then pauses gossip */
    TAKEOVER_SAVING,
    TAKEOVER_WAITING, /* has sent GO, and waits for READY */
    TAKEOVER_RESUMING,
    TAKEOVER_RETIRED,
    TAKEOVER_STATES
};

struct link;

struct link_ops {
    /* To keep the message's descriptor, set *fd to -1. Otherwise it is closed after the call. */
    void (*received)(struct link *l, const struct message *m, int *fd);
    /* Called when the link has ended. The callback must close the link. */
    void (*ended)(struct link *l, gs_err e);
};

struct link { /* a connection to another process of this node */
    struct gs_list in_all;
    struct takeover *of;
    struct gs_channel *channel;
    const struct link_ops *ops;
    bool to_older;
    /* These three hold what the older process at the other end has last sent in REPORT, IN_USE and
     * OPEN. */
    struct old_process report;
    struct old_use use;
    struct carried carried;
    /* During a take-over, one end of a socket pair whose other end the new process has got. If the
     * take-over succeeds, the older process on this link gets it in MESSAGE_FOLLOW. Otherwise it is
     * -1. */
    int follow_fd;
};

struct takeover {
    struct running *running;
    struct node *node;
    struct gs_fsm fsm;
    struct gs_list links;
    /* During a take-over, the link to its other side. Once this process has retired, the link to
     * the newest process. Otherwise NULL. */
    struct link *other;
    struct gs_timer deadline, poll, closing;
    /* Once this process has retired, this timer sends MESSAGE_REPORT and MESSAGE_OPEN. */
    struct gs_timer report;
    /* Once this process has retired, this sends MESSAGE_IN_USE, which lists the local instances
     * that the process still uses. */
    struct instance_watch use;
    uint64_t use_hash; /* the hash of the last IN_USE sent to `other`; 0: none */
    uint64_t trim_ms;  /* when the retired process next frees unused memory */
    struct identity_watch identity;
    struct gs_defer bind;
    struct gs_defer follow; /* Installs `keys` later, from the event loop. */
    /* The content of the last MESSAGE_KEYS received: the keys and bans of the newer process. */
    struct gs_buf keys;
    struct gs_arena arena; /* Holds the content of the MESSAGE_GO that this process has received. */
    uint64_t keys_hash;    /* The hash of the last MESSAGE_KEYS that was sent. */
    uint64_t reload_ms;    /* When the last SIGHUP arrived, or 0 if none has. */
    void (*closed)(struct running *r);
    char *kept; /* The text of the last MESSAGE_PREPARED that this process has received, or NULL. */
    /* The rest is for old.c. While `pause` or `resume` runs, the gossip thread uses these
     * members. */
    uint64_t history_until_ms; /* until when to wait for a write of the history */
    struct gossip_call pause, resume;
    struct gossip_loop *gossip;
    struct gossip_sockets sockets; /* copies of the gossip sockets, to resume after a failure */
    bool paused;
    struct handed_state state;
};

/* The handlers after a take-over: for a link to an older process, and for one to a newer
 * process. */
extern const struct link_ops older_ops, newer_ops;

struct link *link_new(struct takeover *t, int fd, const struct link_ops *ops); /* takes fd */
/* Returns NULL and sets errno if it fails. */
struct link *link_connect(struct takeover *t, const char *path, const struct link_ops *ops);
void link_send(struct link *l, const struct message *m, int fd); /* takes fd; -1: none */
void link_close(struct link *l);
/* Marks l as a link to an older process. From now on, this process passes changes, such as gossip
 * events and new keys, on to that process. */
void link_to_older(struct link *l);

/* Enter a state that may last for limit_ms; 0: no limit. */
void takeover_enter(struct takeover *t, enum takeover_state s, uint64_t limit_ms);
void new_on_deadline(struct takeover *t);
void old_on_deadline(struct takeover *t);
void old_on_poll(struct gs_timer *poll);
void old_fail(struct takeover *t, const char *why);
