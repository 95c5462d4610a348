/* background.h - corrects the cost of responses that a provider computes in the background.
 *
 * Such a call returns no usage, so it is charged its reservation, and its node remembers it. The
 * usage comes with a later poll, which may pass any node:
 *
 *     worker: poll ─▶ background_next_poll ─▶ background_correct ─▶ not ours: tell the other nodes
 *
 * Only the node that has charged a call can correct it, and it then forgets the call. So each is
 * corrected once, however often and wherever it is polled. The call journal carries those calls to
 * the node's next process. Control thread. */
#pragma once

#include <gossamer/base/loop.h>
#include <gossamer/call_row.h>
#include <gossamer/limits/shared.h>
#include <gossamer/prices.h>

struct proxy;

struct background_usage {
    uint64_t key; /* a hash of the service and the response's id, which is the same on all nodes */
    char model[STAT_MODEL_BYTES];
    struct tier_name tier;
    struct billed_tokens tokens;
    bool is_passed_on; /* the poll went on to a holder or another service, which sees it too */
};

/* `wake` is sent when there is a poll to take. Set it to NULL before you close it. */
void background_set_wake(struct proxy *p, struct gs_wake *wake);
/* Takes the usage from a poll. Of several polls for a response, it usually returns only the
 * first. */
bool background_next_poll(struct proxy *p, struct background_usage *out);
/* Replaces the estimate of the call in the totals and in its budgets. Returns false if this process
 * does not remember the call. `prices` may be NULL. */
bool background_correct(struct proxy *p, const struct price_table *prices,
                        const struct background_usage *u);

struct background_call { /* a call that awaits its usage */
    uint64_t key;
    uint64_t wall_ms; /* when it was charged */
    /* Its totals are 0 unless this node has counted it. NULL: the node has forgotten the call. */
    struct call_row *row;
    struct gs_slice receipt; /* see spending_receipt(); empty if it had no budget */
};

/* Visits the calls that were remembered, changed or forgotten since the last time. */
void background_take_changes(struct proxy *p,
                             void (*visit)(void *arg, const struct background_call *call),
                             void *arg);
void background_restore(struct proxy *p, const struct background_call *call); /* copies it */
