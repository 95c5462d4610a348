/* refusals.h - makes a privileged process refuse connect() to unserved addresses. Control thread.
 *
 *     snapshot ─▶ workers adopt it ─▶ the process changes the kernel ─▶ the change is confirmed
 *
 * So the first connection that the kernel accepts finds the new endpoint, and no connection is
 * refused after `register` or `apply` has returned. Only one list is in flight at a time. */
#pragma once

#include <gossamer/base/channel.h>

#include "mesh/node/feature.h"
#include "mesh/capture/unserved.h"

struct refusals { /* zeroed: stopped */
    struct node *node;
    enum unserved_scope scope;
    struct gs_channel *process; /* borrowed */
    uint16_t message;           /* the type of a list on that channel */
    enum {
        REFUSALS_STOPPED,
        REFUSALS_STARTED, /* the process may still have the list of an earlier node */
        REFUSALS_APPLIED,
        REFUSALS_ADOPTING,
        REFUSALS_SENT,
        REFUSALS_OVERDUE, /* the process hangs, or has an older version */
    } state;
    struct unserved *list;
    uint64_t seq;         /* the snapshot of `list`; 0: the node may not refuse anything yet */
    uint64_t applied_seq; /* the last snapshot for which the kernel is known to be current */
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
void refusals_stop(struct refusals *r);       /* may be repeated */
void refusals_on_applied(struct refusals *r); /* the process has replied to a list */
/* Call it when a snapshot was published or adopted. all: the state of the feature. Returns the
 * seq of the last snapshot that is in effect in the kernel. */
uint64_t refusals_advance(void *all, uint64_t adopted);
