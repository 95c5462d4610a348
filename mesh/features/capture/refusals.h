/* refusals.h - makes connect() fail for a service that has no endpoint, as it would without a mesh.
 * The node lists the addresses of such services (unserved.h), and a privileged process puts the
 * list into the kernel. Control thread.
 *
 * A change, such as `register` or `apply`, takes effect in this order:
 *
 *     new snapshot ─▶ workers adopt it ─▶ the process updates the kernel ─▶ the command returns
 *
 * So when a service gets an endpoint, the workers have that endpoint before the kernel lets a
 * connection through. And once the command has returned, the kernel no longer refuses connections
 * to the service.
 *
 * The node sends the next list only after the process has replied to the previous one. These are
 * the states:
 *
 *     STOPPED ─▶ STARTED ─▶ SENT ──reply──▶ APPLIED ──the list changes──▶ ADOPTING
 *                           ▲  │                ▲                            │
 *                           │  └─1 s─▶ OVERDUE ─┘ reply                      │
 *                           └───────────all workers use the snapshot─────────┘ */
#pragma once

#include <gossamer/base/channel.h>

#include "mesh/node/feature.h"
#include "mesh/features/capture/unserved.h"

struct refusals { /* zeroed: stopped */
    struct node *node;
    enum unserved_scope scope;
    struct gs_channel *process; /* The channel to the privileged process. It is borrowed. */
    uint16_t message;           /* the message type with which a list is sent on that channel */
    enum {
        REFUSALS_STOPPED,
        /* No list has been sent yet. The process may still have the list of an earlier node. */
        REFUSALS_STARTED,
        REFUSALS_APPLIED,
        REFUSALS_ADOPTING,
        REFUSALS_SENT,
        /* No reply has come in time, because the process hangs. */
        REFUSALS_OVERDUE,
    } state;
    struct unserved *list;
    /* The snapshot from which `list` was built, or 0 if the node may not refuse anything yet. */
    uint64_t seq;
    uint64_t first_list_ms; /* when `seq` last rose from 0 */
    /* The sequence number of the last snapshot whose refused addresses are known to be in the
     * kernel. */
    uint64_t applied_seq;
    struct gs_timer timer;
};

extern const struct feature refusals_feature;

static inline struct refusals *
refusals_of(const struct node *n, enum unserved_scope scope)
{
    return (struct refusals *)feature_state(n, "refusals") + scope;
}

void refusals_start(struct node *n, enum unserved_scope scope, struct gs_channel *process,
                    uint16_t message);
void refusals_stop(struct refusals *r);       /* does nothing if r is already stopped */
void refusals_on_applied(struct refusals *r); /* the process has replied to a list */
/* Sends the next list of refused addresses if that is due. Call it when a snapshot was published,
 * or when the workers have adopted one. `all` is the feature's state, and `adopted` is the sequence
 * number of the snapshot that all workers use.
 *
 * Returns the sequence number of the last snapshot whose refusals are in the kernel, or UINT64_MAX
 * if no change has to wait for the kernel. */
uint64_t refusals_advance(void *all, uint64_t adopted);
