/* own.c - the blocks of this node's own processes. It collects them from the workers, saves them
 * with the history, and completes them from the call journal after a kill. */
#include "mesh/features/cost/own.h"

#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/limits/spending.h>

#include "mesh/model/config/config.h"
#include "mesh/node/node.h"

#define OWN_BLOCKS_MAX 64 /* in memory; each process has one for each day */

uint64_t
ledger_today(const struct node *n)
{
    return spending_wall_ms(n->spending, n->loop->now_ms) / DAY_MS;
}

/* ---- the days of this node ---- */

void
own_drop_oldest(struct ledger *l)
{
    GS_ASSERT(l->own.count > 0);
    totals_clear(&l->own.items[0].all);
    totals_clear(&l->own.items[0].unsaved);
    GS_VEC_REMOVE(&l->own, 0);
}

static size_t
users_kept(const struct ledger *l)
{
    const struct config *c = l->node->config;

    return GS_ANY(i, c->external.count, c->external.items[i].is_shared) ? COST_SHARED_USERS_MAX
                                                                        : COST_USERS_MAX;
}

/* Finds or adds a block of this node. When one is added, the one before is shrunk: it keeps
 * separate rows only for its largest users, because other nodes are sent no more
 * than those anyway. */
static struct own_day *
own_day(struct ledger *l, uint64_t day, uint64_t nonce)
{
    struct own_day *o;

    for (size_t i = 0; i < l->own.count; i++) {
        o = &l->own.items[i];
        if (o->id.day == day && o->id.nonce == nonce)
            return o;
    }
    if (l->own.count == OWN_BLOCKS_MAX)
        own_drop_oldest(l);
    if (l->own.count > 0)
        totals_fold(&l->own.items[l->own.count - 1].all, BY_USER, users_kept(l));
    o = GS_VEC_PUSH(&l->own);
    *o = (struct own_day){ { day, terms_share(&l->node->config->invite),
                             block_node_of(&l->node->id), nonce } };
    totals_init(&o->all, COST_ROWS_MAX, l->seed);
    totals_init(&o->unsaved, COST_ROWS_MAX, l->seed);
    return o;
}

static void
add_row(struct own_day *o, const struct totals_row *row, bool is_saved)
{
    totals_add(&o->all, row);
    if (!is_saved)
        totals_add(&o->unsaved, row);
    o->is_saved = o->is_reported = false;
}

static void
close_block(struct ledger *l, struct block_id id)
{
    struct own_day *o = own_day(l, id.day, id.nonce);

    o->is_closed = true;
    o->is_saved = o->is_reported = false;
}

void
own_close_current(struct ledger *l)
{
    if (l->current.nonce != 0)
        close_block(l, l->current);
    l->current.nonce = 0;
}

/* A correction belongs to the day of its call. This process has no open block for another day. */
static void
add_spent(struct ledger *l, struct totals_row row)
{
    struct own_day *o = own_day(l, block_day_of(&row, l->current.day), l->current.nonce);

    row.names[BY_DATE] = GS_SLICE_NONE;
    add_row(o, &row, false);
    o->is_closed |= o->id.day != l->current.day;
    call_journal_add_sum(l->inquirer.journal, o->id, &row);
}

/* The first calls wait for the comparison of clocks, or they might count for a wrong day. */
bool
own_awaits_clock(const struct ledger *l)
{
    return l->clock->survey && l->node->loop->now_ms < l->clock_until_ms;
}

/* Adds the calls since the previous collection to this node's totals. They count for the day of the
 * previous collection and not for today, because the calls that are collected just after midnight
 * were made before midnight. They count for today only if the previous collection was more than two
 * ticks ago. */
void
ledger_collect(struct ledger *l)
{
    uint64_t wall_ms = spending_wall_ms(l->node->spending, l->node->loop->now_ms);
    uint64_t day = (wall_ms - l->collected_ms > 2 * TICK_MS ? wall_ms : l->collected_ms) / DAY_MS;
    struct totals spent;

    if (!l->node->proxy || own_awaits_clock(l))
        return;
    l->collected_ms = wall_ms;
    if (l->current.day != day)
        own_close_current(l);
    spent = node_take_spent(l->node, l->current.nonce == 0 ? l->first_call : NULL);
    if (spent.rows.count > 0 && l->current.nonce == 0)
        l->current = (struct block_id){ day, .nonce = (uint32_t)gs_rng_seed_from_system() | 1 };
    for (size_t i = 0; i < spent.rows.count; i++)
        add_spent(l, *spent.rows.items[i]);
    totals_clear(&spent);
}

/* Makes a block for other nodes from the table t. Appends it to `out`, or adds it to l->recent if
 * `out` is NULL. Returns false if there is no room for it. */
bool
own_put_totals(struct ledger *l, struct block_id id, struct gs_slice name, const struct totals *t,
               struct gs_buf *out)
{
    GS_BUF_LOCAL(rows, BLOCKS_BYTES_MAX);
    size_t users = users_kept(l);
    struct block b = block_of(id, t, users, &rows);
    bool fits = true;

    /* Try fewer users first, because block_fold() keeps none. */
    while (rows.len > COST_BLOCK_BYTES && users > COST_USERS_MAX) {
        users = GS_MAX(users * 2 / 3, (size_t)COST_USERS_MAX);
        gs_buf_clear(&rows);
        b = block_of(id, t, users, &rows);
    }
    b.open_on = name;
    for (unsigned step = 0; rows.len > COST_BLOCK_BYTES && step < BLOCK_FOLDS; step++)
        block_fold(&b, step, l->seed, &rows);
    if (b.calls > 0 && out)
        block_put(&b, out);
    else if (b.calls > 0)
        fits = recent_put(&l->recent, &b);
    return fits;
}

static struct gs_slice
open_on(const struct ledger *l, const struct own_day *o)
{
    return gs_slice_str(o->is_closed ? "" : l->node->config->node);
}

/* Copies this node's blocks to l->recent, if they have changed. */
void
own_report(struct ledger *l)
{
    ledger_collect(l);
    GS_VEC_EACH(struct own_day, o, &l->own)
        o->is_reported = o->is_reported || own_put_totals(l, o->id, open_on(l, o), &o->all, NULL);
}

/* A replaced process may write no files, but it has acknowledged the blocks of other nodes. So
 * those go to the new process, together with its own counts. */
static void
save_foreign(struct ledger *l, struct gs_buf *out)
{
    GS_BUF_LOCAL(unwritten, BLOCKS_BYTES_MAX);
    struct block b;

    recent_save(&l->recent, false, &unwritten);
    for (struct gs_slice rest = gs_buf_slice(&unwritten); block_next(&rest, &b);) {
        if (b.id.node != l->recent.node)
            block_put(&b, out);
    }
}

void
ledger_save(void *self, bool is_whole, struct gs_buf *out)
{
    struct ledger *l = self;

    ledger_collect(l);
    GS_VEC_EACH(struct own_day, o, &l->own) {
        GS_BUF_LOCAL(rows, BLOCKS_BYTES_MAX);
        struct block b = block_of(o->id, is_whole ? &o->all : &o->unsaved, SIZE_MAX, &rows);

        b.open_on = open_on(l, o);
        if (is_whole || !o->is_saved)
            block_put(&b, out);
        o->is_saved = true;
        totals_clear(&o->unsaved);
    }
    if (l->node->duty == NODE_RETIRED)
        save_foreign(l, out);
}

/* Restores this node's cost totals from the blocks that ledger_save() has written. A block with
 * another node's id is ignored. Such a block comes from a copy of that node's state directory, and
 * that node reports those calls itself. */
void
ledger_load(void *self, struct gs_slice bytes, bool is_saved)
{
    struct ledger *l = self;
    struct totals_row row;
    struct block b;

    while (block_next(&bytes, &b)) {
        if (b.id.node == l->recent.node && b.id.invite != terms_share(&l->node->config->invite)) {
            LOG_WARN("cost.not_repeated",
                     "calls=%" PRIu64 " why=\"they were made under a former invite, so they count "
                     "only if they were reported then\"",
                     b.calls);
            continue;
        }
        while (b.id.node == block_node_of(&l->node->id) && block_next_row(&b.rows, &row))
            add_row(own_day(l, b.id.day, b.id.nonce), &row, is_saved);
        if (b.id.node == block_node_of(&l->node->id) && b.open_on.len == 0)
            close_block(l, b.id);
        if (b.id.node != block_node_of(&l->node->id) && !is_saved) /* from save_foreign() */
            l->has_unwritten |= recent_put(&l->recent, &b);
    }
    l->report_ms = 0;
    keepers_hurry(&l->keepers);
}

bool
own_collect_for_journal(void *ledger)
{
    ledger_collect(ledger);
    return !own_awaits_clock(ledger);
}

static void
restore_awaited(struct ledger *l)
{
    struct gs_slice rest = gs_buf_slice(&l->recovery.awaited);
    struct call_row row;
    struct background_call call = { .row = &row };

    while (l->node->proxy && messages_take_awaited(&rest, &call) && call.row)
        background_restore(l->node->proxy, &call);
    gs_buf_fini(&l->recovery.awaited);
}

/* The journal has a block's whole content, and the history may lack its last 10 s. So the journal's
 * copy is reported like any newer one. It stays out of l->own, to which a replaced process may
 * still add its last calls. */
static void
on_recovered(struct journal_read *r)
{
    struct ledger *l = GS_CONTAINER(r, struct ledger, recovering);
    struct totals t;
    struct block b;

    totals_init(&t, COST_ROWS_MAX, l->seed);
    for (struct gs_slice rest = gs_buf_slice(&r->out); block_next(&rest, &b);) {
        if (b.id.node != l->recent.node || b.id.invite != terms_share(&l->node->config->invite))
            continue;
        block_add_rows(&b, &t);
        l->has_unwritten |= own_put_totals(l, b.id, gs_slice_str(l->node->config->node), &t, NULL);
        totals_clear(&t);
        keepers_hurry(&l->keepers);
    }
    restore_awaited(l);
    gs_buf_fini(&r->out);
    gs_free(l->recovery.known.items);
}

/* Adds what killed processes of this node have spent, to the totals and to the budgets. */
void
own_recover(struct ledger *l, void (*read)(struct call_journal *j, struct journal_read *r))
{
    l->has_recovered = l->ticks > 0;
    l->recovery = (struct store_recovery){ .seed = l->seed,
                                           .now_ms = l->node->loop->now_ms,
                                           .spending = l->node->spending,
                                           .awaited.max = BLOCKS_BYTES_MAX,
                                           .last_awaited = l->recovery.last_awaited };
    GS_VEC_EACH(const struct own_day, o, &l->own) {
        struct block *known = GS_VEC_PUSH(&l->recovery.known);

        *known = (struct block){ o->id };
        for (size_t i = 0; i < o->all.rows.count; i++)
            known->calls += totals_changes(o->all.rows.items[i]->n);
    }
    l->recovering = (struct journal_read){ NULL, &l->recovery, on_recovered };
    read(l->inquirer.journal, &l->recovering);
}

void
ledger_serve_own(struct ledger *l, struct gs_buf *out)
{
    ledger_collect(l);
    GS_VEC_EACH(const struct own_day, o, &l->own) {
        bool may_run = o->id.nonce == l->current.nonce || l->node->old_processes > 0;

        if (o->id.day + 1 >= ledger_today(l->node) && (o->is_closed || may_run))
            own_put_totals(l, o->id, open_on(l, o), &o->all, out);
    }
}
