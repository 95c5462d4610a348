/* events.c - turns the usage of budgets into events. Every node has the accounts of all callers, so
 * every node records their events, as it does for a change of policy. The account of a user is only
 * on the keepers and on the nodes that have charged it, so only those record its events. */
#include "mesh/features/budgets/events.h"

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/limits/spending.h>
#include <gossamer/prices.h>

#include "mesh/features/budgets/budgets.h"
#include "mesh/node/history/journal.h"
#include "mesh/node/node.h"

#define LOOK_AFTER_MS 1000
#define CHANGES_PER_TURN 4096

enum level { NEARLY_USED, USED_UP, TOO_MANY };
static const char *const event_names[] = { "budget.nearly_used", "budget.used_up", "budget.many" };

struct recorded_event {
    uint64_t id, end_ms;
    /* An item may instead count the events of one budget, window and level. */
    uint32_t count;
};

/* Finds the item with this id, or adds one whose count is 0. */
static struct recorded_event *
recorded(struct budget_events *e, uint64_t id, struct spending_window w)
{
    size_t at = GS_VEC_LOWER_BOUND(&e->recorded, item, item->id < id);

    if (at == e->recorded.count || e->recorded.items[at].id != id)
        *GS_VEC_INSERT(&e->recorded, at) = (struct recorded_event){ id, w.end_ms };
    return &e->recorded.items[at];
}

/* Identifies an event, with the same result on all nodes. After a reset or a new allowance, the
 * account gets new events, because the operator will want to learn that it has run out again. */
static uint64_t
id_of(const struct rate_limit *l, struct spending_window w, enum level level,
      const struct spending_row *row)
{
    char text[CALLER_NAME_MAX + 128];
    int len = snprintf(text, sizeof(text), "%" PRIu64 " %" PRIu64 " %d %" PRIu64 " %s", w.start_ms,
                       l->allowance, level, row->cleared, row->caller);

    return gs_hash(text, (size_t)len, l->id);
}

/* An earlier process of this node may have recorded the event. */
static bool
is_in_journal(const struct journal *j, const char *id)
{
    struct journal_line line;

    for (uint64_t at = 0; journal_next(j, &at, &line);) {
        if (gs_slice_contains(line.json, id))
            return true;
    }
    return false;
}

static void
record(struct budgets *b, const struct rate_limit *l, struct spending_window w, enum level level,
       const struct spending_row *row)
{
    struct gs_slice value = gs_slice_str(row->caller), caller = l->caller, named;
    char id[17], used[MONEY_TEXT], allowed[MONEY_TEXT], reset[GS_TIME_TEXT];

    (void)snprintf(id, sizeof(id), "%016" PRIx64, id_of(l, w, level, row));
    if (is_in_journal(b->node->journal, id))
        return;
    if (gs_slice_cut(&value, '=', &named) && named.len > 0)
        caller = named;
    const struct journal_field fields[] = {
        journal_text("policy", l->object),
        journal_text("limit", l->name),
        journal_text("caller", caller),
        journal_text("value", gs_slice_str(row->value)),
        journal_text("unit", gs_slice_str(budgets_unit(l))),
        journal_text("used", gs_slice_str(budgets_amount_text(
                                 l, l->counts_tokens ? row->charged : row->used, used))),
        journal_text("allowed", gs_slice_str(budgets_amount_text(l, l->allowance, allowed))),
        journal_text("reset", gs_slice_str(gs_time_text(w.end_ms, reset))),
        journal_text("id", gs_slice_str(id)),
    };
    journal_add(b->node->journal, gs_clock_wall_ms(), level == USED_UP ? GS_LOG_WARN : GS_LOG_INFO,
                event_names[level], fields, GS_COUNT(fields));
}

/* A budget may have thousands of users, and a caller can invent more. So its users get
 * SPENDING_EVENTS_MAX events of each level in a window, and one further event reports that. */
static void
examine(struct budgets *b, const struct rate_limit *l, struct spending_window w,
        const struct spending_row *row)
{
    static const struct spending_row all = { "" };
    uint64_t used = l->counts_tokens ? row->charged : row->used;
    enum level level = used >= l->allowance ? USED_UP : NEARLY_USED;
    bool is_user = strchr(row->caller, '=');
    uint64_t users_id = ~id_of(l, w, level, &all);
    uint32_t users;

    if (l->per_run && !is_user) /* such a sum has no limit */
        return;
    /* Requests in flight may have reserved the rest, but most of that will be given back. */
    if (used < l->allowance - l->allowance / 5)
        return;
    users = is_user ? recorded(&b->events, users_id, w)->count : 0;
    if (users > SPENDING_EVENTS_MAX ||
        recorded(&b->events, id_of(l, w, level, row), w)->count++ > 0)
        return;
    /* An account that was used up at once must not be "nearly used" when a reservation ends. */
    recorded(&b->events, id_of(l, w, NEARLY_USED, row), w)->count++;
    if (is_user)
        recorded(&b->events, users_id, w)->count++;
    if (users < SPENDING_EVENTS_MAX)
        record(b, l, w, level, row);
    else
        record(b, l, w, TOO_MANY, &all);
}

/* Returns true if more changes are left. */
static bool
examine_users(struct budgets *b, uint64_t wall_ms)
{
    struct spending_row row;
    uint64_t id, start_ms;

    for (unsigned i = 0; i < CHANGES_PER_TURN; i++) {
        const struct rate_limit *l;

        if (!spending_next_changed(b->node->spending, &b->events.position, &id, &start_ms, &row))
            return false;
        l = budgets_find(b, id);
        if (l && spending_window(l->reset, wall_ms).start_ms == start_ms)
            examine(b, l, spending_window(l->reset, wall_ms), &row);
    }
    return true;
}

static void
forget_ended(struct budget_events *e, uint64_t wall_ms)
{
    size_t kept = 0;

    GS_VEC_EACH(const struct recorded_event, item, &e->recorded) {
        if (item->end_ms > wall_ms)
            e->recorded.items[kept++] = *item;
    }
    e->recorded.count = kept;
}

static void
look(struct gs_timer *t)
{
    struct budgets *b = GS_CONTAINER(t, struct budgets, events.timer);
    struct node *n = b->node;
    uint64_t wall_ms = spending_wall_ms(n->spending, n->loop->now_ms);

    if (n->duty == NODE_RETIRED) /* the new process gets this one's usage, and records the events */
        return;
    forget_ended(&b->events, wall_ms);
    GS_VEC_EACH(const struct rate_limit, l, &b->in_effect) {
        struct spending_window w = spending_window(l->reset, wall_ms);
        struct spending_row row = { "" };

        for (size_t at = 0; spending_next(n->spending, l->id, w, false, &row, &at);)
            examine(b, l, w, &row);
    }
    if (examine_users(b, wall_ms))
        gs_loop_arm(n->loop, t, 1);
}

void
budget_events_init(struct budget_events *e)
{
    gs_timer_init(&e->timer, look);
}

void
budget_events_fini(struct budget_events *e)
{
    gs_free(e->recorded.items);
}

void
budget_events_look_soon(struct budgets *b)
{
    if (b->wake && b->in_effect.count > 0)
        gs_loop_arm_once(b->node->loop, &b->events.timer, LOOK_AFTER_MS);
}
