/* budgets.h - the feature that makes budgets apply to the whole mesh, by exchanging their usage
 * through gossip. It runs on the control thread. */
#pragma once

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/gossip.h>
#include <gossamer/model.h>
#include <gossamer/prices.h>
#include <gossamer/spending.h>

#include "mesh/features/budgets/asks.h"
#include "mesh/features/budgets/events.h"
#include "mesh/features/budgets/keepers.h"
#include "mesh/features/budgets/mesh_clock.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/feature.h"

#define BUDGETS_RECORD_KIND GOSSIP_KIND_SAVED

struct budgets {
    struct node *node;
    struct mesh_clock clock;
    uint64_t saved_source;  /* of the process that has written the state file */
    struct keepers keepers; /* for the accounts of header values, which are called users here */
    struct asks asks;
    bool has_users;                  /* a budget that is in effect has such accounts */
    uint64_t fast_until_ms;          /* this node has recently charged a user */
    GS_VEC(struct backlog) backlogs; /* see backlog_of() */
    GS_VEC(struct writer *) writers; /* the nodes that have records, by id */
    struct model_budgets in_effect;
    struct gs_arena arena; /* has the texts and matches of in_effect */
    struct budget_events events;
    struct identity_watch identity;
    struct old_watch *old_processes;
    struct gs_wake *wake; /* NULL before budgets_start(), and again once the process has stopped */
    struct gs_timer publish, keep, save, sweep, renew, count;
    /* When this process last wrote the gossip record "usage", which has its own spending. */
    uint64_t published_ms;
    /* A bit for each record index under which this process has a record in the gossip store. */
    uint64_t written;
    unsigned own_records; /* how many of those have its own shares */
    /* Records that were malformed, or that their writer's invite does not allow. */
    uint64_t malformed;
    /* Copies of the spending counters from the last two periodic clean-ups of old accounts
     * (sweeps): `sweeping` is from the last one, and `swept` from the one before. `gossamer check`
     * uses them to detect recent growth. */
    struct spending_counters swept, sweeping;
    bool was_alone; /* at the last sweep, this process had no older ones */
    bool is_stopping;
};

/* The table of callbacks through which the node runs budgets. It is defined in api.c. */
extern const struct feature budgets_feature;

/* The callbacks in budgets_feature. */
void *budgets_new(struct node *n);
void budgets_start(void *self);
void budgets_on_flush(void *self, const struct model_flush_result *f);
bool budgets_on_event(void *self, const struct gossip_event *e);
void budgets_save(void *self, bool is_whole, struct gs_buf *out);
void budgets_load(void *self, struct gs_slice bytes, bool is_saved);
void budgets_stop(void *self);
void budgets_hand_over(void *self);
uint64_t budgets_on_drained(void *self);
void budgets_free(void *self);

/* Finds a budget in `in_effect`. */
static inline const struct rate_limit *
budgets_find(const struct budgets *b, uint64_t id)
{
    const struct model_budgets *all = &b->in_effect;
    size_t at = GS_VEC_LOWER_BOUND(all, item, item->id < id);

    return at < all->count && all->items[at].id == id ? &all->items[at] : NULL;
}

static inline const char *
budgets_unit(const struct rate_limit *l)
{
    if (l->is_money)
        return "cost";
    return l->counts_tokens ? "tokens" : "requests";
}

/* Formats n in the unit of the budget, and returns out. */
static inline const char *
budgets_amount_text(const struct rate_limit *l, uint64_t n, char out[static MONEY_TEXT])
{
    const uint64_t most = UINT64_MAX / NANOS_PER_MILLIONTH;

    if (l->is_money)
        return prices_text((n < most ? n : most) * NANOS_PER_MILLIONTH, out);
    (void)snprintf(out, MONEY_TEXT, "%" PRIu64, n);
    return out;
}

/* Publishes the shares (what one process has charged to one account) that no other gossip record
 * has, for example after a budget was reset. */
void budgets_keep(struct budgets *b);
/* Merges the shares of a backup (spending_export()), and passes them on. */
void budgets_import(struct budgets *b, struct gs_slice bytes);
