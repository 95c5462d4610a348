/* table.h - the pods of this node, as the parent holds them. To capture a pod, the parent needs the
 * node's plan for it and its network namespace. Those arrive in any order.
 *
 *     the node's plan ───────────────────┐
 *     the namespace: from the plugin, ───┴─▶ sandbox_apply ─▶ report, listeners ─▶ node
 *       from /proc or an old parent                        └─▶ descriptors ─▶ a new parent */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/channel.h>

#include "mesh/features/capture/process/refused.h"
#include "mesh/features/kubernetes/parent/sockets.h"

struct pod {
    struct gs_list link;
    struct table *table;
    /* What the node asks for this pod. plan.uid is set even if no plan has arrived yet. */
    struct pod_plan plan;
    /* The node process that runs now has sent a plan for this pod. Cleared when the node exits or
     * restarts. */
    bool has_plan;
    uint64_t kept_until_ms; /* the pod is kept until then even without a plan */
    struct sandbox box;
    int pid;          /* A process in the pod's network namespace (`box`); 0: none is known. */
    uint64_t applied; /* the hash of the plan that is in effect; 0: none */
    /* The network namespace whose listeners were sent to the node; 0: none were sent. */
    uint64_t announced;
    bool is_clean; /* the pod is outside the mesh, and no old rules are left in it */
    enum {
        SETS_UNKNOWN,
        /* The pod's nftables sets of refused addresses are kept empty until the node's workers
         * serve the pod. That way the pod's connections wait instead of being refused. */
        SETS_EMPTY,
        SETS_CURRENT,
    } sets; /* the pod's sets of refused addresses, compared with table.refused */
    struct pod_report report;
    /* The channel of the CNI plugin that waits for CONTROL_START for this pod; NULL: none waits. */
    struct gs_channel *plugin;
};

struct table {
    struct gs_loop *loop;
    struct gs_list pods;
    size_t count;
    struct sockets sockets;
    struct refused refused;
    struct gs_channel *node, *successor; /* borrowed; NULL: none */
    /* Why this machine cannot capture pods, or NULL if it can. Borrowed. The table then writes no
     * rules, and gives this reason to the CNI plugins of meshed pods, so that those pods wait. */
    const char *obstacle;
    bool fails_open; /* the pods connect directly while no parent redirects them */
    /* What the table does with the node's plans for the pods. Only the parent of the active node
     * writes nftables rules. The usual transitions are these:
     *
     *     WAITING ──all plans are here──▶ CAPTURING ──▶ RELEASING, REMOVING or RETIRED
     *        ▲────the node has crashed────────┘ */
    enum table_duty {
        TABLE_WAITING, /* the table waits for the first plans of a node */
        TABLE_CAPTURING,
        /* The node is stopping. New connections of the pods are no longer redirected to it, but
         * each pod keeps its guard table, which decides whether they may go directly (rules.h). */
        TABLE_RELEASING,
        /* Gossamer is being uninstalled. Connections go directly, and the pods' guard tables
         * (rules.h) are removed too. */
        TABLE_REMOVING,
        /* Another parent has taken over. This one only keeps creating sockets in the pods for its
         * node. */
        TABLE_RETIRED,
    } duty;
    struct gs_timer scan;
    struct gs_buf reports; /* queued until `send` runs */
    struct gs_defer send;
};

gs_err table_init(struct table *t, struct gs_loop *loop, struct gs_why *why) GS_MUST_CHECK;
void table_fini(struct table *t);
void table_clear(struct table *t); /* forgets all pods */
/* Asserts the invariants of the table. Tests call it between events. */
void table_check(const struct table *t);
void table_set_duty(struct table *t, enum table_duty duty);
/* Reports all pods to the node. NULL: the node has exited; the pods stay captured. */
void table_set_node(struct table *t, struct gs_channel *node);
void table_plan(struct table *t, const struct pod_plan *plan);
/* Replaces the list of addresses to which the connections of all pods are refused. Takes ownership
 * of the list. */
void table_refuse(struct table *t, struct refused list);
/* Empties the list of refused destination addresses in every pod, even if an older parent has
 * written that list. */
void table_end_refusals(struct table *t);
bool table_is_served(const struct table *t); /* do the workers serve all captured pods? */
void table_forget(struct table *t, const char *uid);
/* Repairs the pods whose addresses or routes have changed. Call it when network_changes_fd() is
 * readable. */
void table_repair(struct table *t);

/* Adds the network namespace that the CNI plugin has reported for a pod. Takes the descriptor, and
 * borrows the channel until table_plugin_left(). Returns false if the namespace is not acceptable,
 * or if there are too many pods. */
bool table_add(struct table *t, const char *uid, int fd, struct gs_channel *plugin);
/* Forgets a plugin's channel. Returns whether that plugin was waiting for a pod. */
bool table_plugin_left(struct table *t, const struct gs_channel *plugin);

/* The successor is a new parent that takes over from this one. Sends it all pods that have rules,
 * and later each new pod. Pass NULL when the successor has disconnected. */
void table_set_successor(struct table *t, struct gs_channel *successor);
/* Handles a message in which the previous parent hands over a pod's namespace, listener or nftables
 * socket. Takes ownership of the message's descriptor. */
void table_inherit(struct table *t, const struct gs_message *m);

/* Removes gossamer's guard table (rules.h) and routes from all running pods, except the pods whose
 * rules `t` keeps in line with a plan. t may be NULL. */
gs_err table_clean_others(const struct table *t, struct gs_why *why) GS_MUST_CHECK;
