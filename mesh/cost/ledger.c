/* ledger.c - keeps the totals of what this node has spent on models, and fetches those of the other
 * nodes. Start reading at on_timer().
 *
 *     workers ─▶ every 10 s ─▶ this node's totals by day ─▶ saved with the history
 *                                 │
 *     totals of all other nodes ──┴─▶ every hour, and for each query ─▶ state_dir/costs
 *     the files of one full node ───▶ every hour, those that differ ───────▲
 *
 * Each hour, a full node runs a *round*, with one random full node as its partner:
 *
 *     1. GET cost-days         ─▶ the partner   ◀─ a digest of each day that it has stored
 *     2. GET cost-days?day=N   ─▶ the partner   ◀─ the file of a day that differs, one by one
 *     3. GET cost-totals       ─▶ all nodes     ◀─ each node's own recent totals
 *
 * Steps 1 and 2 give a new node the totals of past days, and fill the gaps of a node that was down.
 * Because of step 3, at most an hour of a node's totals is lost if that node disappears. */
#include "mesh/cost/ledger.h"

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/policy.h>
#include <gossamer/limits/spending.h>

#include "mesh/config/config.h"
#include "mesh/history/tally.h"
#include "mesh/node/node.h"
#include "mesh/peers/roster.h"
#include "mesh/peers/survey.h"

#define TICK_MS 10000
#define HOUR_MS UINT64_C(3600000)
#define OWN_DAYS 8 /* how many days of this node's own totals are kept in memory */
/* After a day has ended, this node still sends its totals of that day to nodes that ask, until this
 * long after it first sent them. Every full node asks once an hour, so all have them by then. */
#define SERVED_MS (2 * HOUR_MS)
/* We ignore the totals that a limited node reports for days that are more than this many days
 * ago. */
#define LIMITED_DAYS 31
#define QUESTION_WAIT_MS 1500
#define ROUND_WAIT_MS 10000

static uint64_t
node_number(const struct gs_id *id)
{
    return gs_hash(id, sizeof(*id), 0);
}

static uint64_t
today(void)
{
    return gs_clock_wall_ms() / DAY_MS;
}

/* ---- the days of this node ---- */

static void
drop_oldest(struct ledger *l)
{
    GS_ASSERT(l->own.count > 0);
    totals_clear(&l->own.items[0].all);
    totals_clear(&l->own.items[0].unsaved);
    GS_VEC_REMOVE(&l->own, 0);
}

/* Finds or adds this node's cost totals for a day. `nonce` is the random part of their block_id,
 * and 0 matches any nonce. When a day is added, the earlier days are shrunk: each keeps separate
 * rows only for its COST_USERS_MAX largest users, because other nodes are sent no more than those
 * anyway. */
static struct own_day *
own_day(struct ledger *l, uint64_t day, uint64_t nonce)
{
    struct own_day *o;

    for (size_t i = 0; i < l->own.count; i++) {
        o = &l->own.items[i];
        if (o->id.day == day && (nonce == 0 || o->id.nonce == nonce))
            return o;
    }
    if (l->own.count == OWN_DAYS)
        drop_oldest(l);
    for (size_t i = 0; i < l->own.count; i++) {
        if (l->own.items[i].id.day < day)
            totals_fold(&l->own.items[i].all, BY_USER, COST_USERS_MAX);
    }
    o = GS_VEC_PUSH(&l->own);
    *o = (struct own_day){ { day, terms_share(&l->node->config->invite), node_number(&l->node->id),
                             nonce ?: (uint32_t)gs_rng_seed_from_system() | 1 } };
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
    o->served_ms = 0;
}

/* Adds the calls since the previous collection to this node's totals. They count for the day of the
 * previous collection and not for today, because the calls that are collected just after midnight
 * were made before midnight. They count for today only if the previous collection was more than two
 * ticks ago. */
void
ledger_collect(struct ledger *l)
{
    uint64_t wall_ms = gs_clock_wall_ms();
    uint64_t day = (wall_ms - l->collected_ms > 2 * TICK_MS ? wall_ms : l->collected_ms) / DAY_MS;
    struct totals spent;

    l->collected_ms = wall_ms;
    if (!l->node->proxy)
        return;
    spent = node_take_spent(l->node);
    for (size_t i = 0; i < spent.rows.count; i++)
        add_row(own_day(l, day, 0), spent.rows.items[i], false);
    totals_clear(&spent);
}

static void
put_totals(struct block_id id, const struct totals *t, size_t users, struct gs_buf *out)
{
    struct gs_buf rows;
    struct block b;

    gs_buf_init(&rows, BLOCKS_BYTES_MAX);
    b = block_of(id, t, users, &rows);
    /* Full nodes would refuse a larger block from a limited node. */
    for (unsigned step = 0; id.invite != 0 && users == COST_USERS_MAX &&
                            rows.len > COST_INVITE_BYTES && step < BLOCK_FOLDS;
         step++)
        block_fold(&b, step, t->index.seed, &rows);
    if (b.calls > 0)
        block_put(&b, out);
    gs_buf_fini(&rows);
}

void
ledger_save(void *self, bool is_whole, struct gs_buf *out)
{
    struct ledger *l = self;

    ledger_collect(l);
    for (size_t i = 0; i < l->own.count; i++) {
        struct own_day *o = &l->own.items[i];

        put_totals(o->id, is_whole ? &o->all : &o->unsaved, SIZE_MAX, out);
        totals_clear(&o->unsaved);
    }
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
        while (b.id.node == node_number(&l->node->id) && block_next_row(&b.rows, &row))
            add_row(own_day(l, b.id.day, b.id.nonce), &row, is_saved);
    }
}

void
ledger_serve_own(struct ledger *l, struct gs_buf *out)
{
    uint64_t now_ms = l->node->loop->now_ms;

    ledger_collect(l);
    for (size_t i = 0; i < l->own.count; i++) {
        struct own_day *o = &l->own.items[i];

        o->served_ms = o->served_ms ?: now_ms;
        if (o->id.day == today() || now_ms < o->served_ms + SERVED_MS)
            put_totals(o->id, &o->all, COST_USERS_MAX, out);
    }
}

/* ---- jobs ---- */

static void
on_run(struct gs_work *w)
{
    struct ledger_job *j = GS_CONTAINER(w, struct ledger_job, work);

    j->run(j);
}

static void
run_first(struct ledger *l)
{
    struct ledger_job *j = GS_LIST_ENTRY(l->jobs.next, struct ledger_job, link);

    GS_ASSERT(!gs_list_empty(&l->jobs));
    j->update.today = today();
    /* If this process is not the active one, another process of the node may be writing the files,
     * so this one must not. */
    j->update.may_write = l->node->duty == NODE_ACTIVE;
    gs_work_start(l->node->loop, &j->work);
}

static void
keep_findings(struct ledger *l, struct ledger_job *j)
{
    struct totals former = l->models;

    l->models = j->results[0];
    j->results[0] = former;
    l->error = j->update.error;
    l->cut_day = j->update.cut_day ?: l->cut_day;
    l->has_days = j->update.has_days;
}

static void
on_done(struct gs_work *w)
{
    struct ledger_job *j = GS_CONTAINER(w, struct ledger_job, work);
    struct ledger *l = j->ledger;

    GS_ASSERT(l->jobs.next == &j->link); /* only the first job runs */
    gs_list_remove(&j->link);
    if (!gs_list_empty(&l->jobs))
        run_first(l);
    if (j->update.question_count > 0)
        keep_findings(l, j);
    j->done(j);
    for (size_t i = 0; i < GS_COUNT(j->results); i++)
        totals_clear(&j->results[i]);
    survey_free(j->survey);
    gs_buf_fini(&j->in);
    gs_buf_fini(&j->out);
    gs_free(j);
}

struct ledger_job *
ledger_job_new(struct ledger *l, void (*run)(struct ledger_job *j),
               void (*done)(struct ledger_job *j))
{
    struct ledger_job *j = gs_alloc(sizeof(*j));

    *j = (struct ledger_job){ { on_run, on_done }, .ledger = l, .run = run, .done = done };
    gs_list_init(&j->link);
    gs_buf_init(&j->in, BLOCKS_BYTES_MAX);
    gs_buf_init(&j->out, TREE_RESPONSE_MAX);
    for (size_t i = 0; i < GS_COUNT(j->results); i++) {
        totals_init(&j->results[i], i == 0 ? COST_ROWS_MAX : COST_RESULT_ROWS_MAX, l->seed);
        j->questions[i].result = &j->results[i];
    }
    j->update.questions = j->questions;
    return j;
}

void
ledger_job_start(struct ledger_job *j)
{
    struct ledger *l = j->ledger;

    gs_list_remove(&j->link); /* the job may be in ledger.asking */
    gs_list_push_back(&l->jobs, &j->link);
    if (l->jobs.next == &j->link)
        run_first(l);
}

void
ledger_job_update(struct ledger_job *j)
{
    j->update.blocks = gs_buf_slice(&j->in);
    days_update(j->ledger->days, &j->update);
}

/* ---- asking other nodes ---- */

static void
on_responses(void *job)
{
    ledger_job_start(job);
}

/* Sends the request `o` to other nodes, and starts the job j when they have responded. */
static void
ask(struct ledger_job *j, struct survey_options o)
{
    GS_ASSERT(!j->survey && !gs_list_linked(&j->link));
    o.done = on_responses;
    o.arg = j;
    gs_list_push_back(&j->ledger->asking, &j->link);
    j->survey = survey_start(&j->ledger->node->peers, &o);
}

static enum survey_piece
read_all(void *job, const struct survey_answer *a, size_t *at, size_t *cost)
{
    (void)at;
    *cost = a->body.len;
    (void)gs_buf_put_slice(&((struct ledger_job *)job)->in, a->body);
    return SURVEY_END;
}

/* Adds a block from a limited node. Such a node may report only its own calls. So we replace the
 * ids in the block with those of the sender and its invite, and keep only the rows of callers that
 * the invite allows. */
static void
put_limited(struct ledger_job *j, const struct gs_id *node, const struct terms *terms,
            struct block b)
{
    struct totals_row row;
    struct totals t;

    totals_init(&t, COST_ROWS_MAX, j->ledger->seed);
    while (block_next_row(&b.rows, &row)) {
        if (terms_allow_caller(terms, node, row.names[BY_CALLER]))
            totals_add(&t, &row);
    }
    b.id.invite = terms_share(terms);
    b.id.node = node_number(node);
    put_totals(b.id, &t, COST_USERS_MAX, &j->in);
    totals_clear(&t);
}

static enum survey_piece
read_own(void *job, const struct survey_answer *a, size_t *at, size_t *cost)
{
    struct ledger_job *j = job;
    const struct terms *terms = model_node_terms(j->ledger->node->model, &a->id);
    struct gs_slice rest;
    struct block b;

    if (!a->is_limited)
        return read_all(job, a, at, cost);
    GS_ASSERT(*at <= a->body.len);
    if (*at == a->body.len)
        return SURVEY_END;
    rest = gs_slice_from(a->body, *at);
    if (!terms || !terms_are_limited(terms) || !block_next(&rest, &b) ||
        b.rows.len > COST_INVITE_BYTES)
        return SURVEY_INVALID;
    /* The survey charges *cost, in bytes, to the sender's part of its budget. Here the cost stands
     * for the time that it takes to process the block's rows. */
    *cost = 8 * (a->body.len - rest.len - *at) + 1024;
    *at = a->body.len - rest.len;
    if (b.id.day + LIMITED_DAYS >= today())
        put_limited(j, &a->id, terms, b);
    return SURVEY_PIECE;
}

/* Returns true if we should ask the node r for its totals. In a mesh that calls no models, the
 * nodes should not all query each other every hour.
 *
 * Each hourly round first compares our stored days with those of one full node, the partner. The
 * round then asks the other full nodes only if this node or the partner has any totals. Limited
 * nodes are always asked, because they are never a partner, so their totals would otherwise go
 * unnoticed. */
static bool
may_have_totals(void *job, const struct roster_node *r)
{
    const struct ledger_job *j = job;

    return j->admin || j->ledger->has_days || j->ledger->own.count > 0 ||
           terms_are_limited(&r->terms);
}

void
ledger_job_refresh(struct ledger_job *j, bool asks_others)
{
    struct ledger *l = j->ledger;

    ledger_collect(l);
    for (size_t i = 0; i < l->own.count; i++)
        put_totals(l->own.items[i].id, &l->own.items[i].all, COST_USERS_MAX, &j->in);
    j->questions[0] =
        (struct days_question){ today(), today(), 1U << BY_MODEL, .result = &j->results[0] };
    j->update.question_count = j->admin ? 2 : 1;
    if (!asks_others || l->is_stopped || terms_are_limited(&l->node->config->invite))
        ledger_job_start(j);
    else
        ask(j,
            (struct survey_options){ LEDGER_OWN_PATH, j->admin ? QUESTION_WAIT_MS : ROUND_WAIT_MS,
                                     .is_asked = may_have_totals, .read = read_own });
}

/* ---- the round of each hour ---- */

static bool
is_partner(void *job, const struct roster_node *r)
{
    return gs_id_eq(&r->id, &((struct ledger_job *)job)->ledger->partner);
}

static void
ask_partner(struct ledger_job *j, const char *path)
{
    ask(j, (struct survey_options){ path, ROUND_WAIT_MS, .asks = SURVEY_FULL,
                                    .is_asked = is_partner, .read = read_all });
}

static void
on_round_over(struct ledger_job *j)
{
    GS_ASSERT(j->ledger->is_in_round);
    j->ledger->is_in_round = false;
}

/* One step of the hourly exchange of cost totals. It fetches the next day for which the partner
 * node has other totals than we do. If no day is left, it goes on to the last step, which asks the
 * nodes for their own recent totals. If the partner has sent nothing, or the disk has failed, the
 * remaining days wait for the next exchange. */
static void
fetch_next_day(struct ledger_job *last)
{
    struct ledger *l = last->ledger;
    struct gs_slice rest = gs_buf_slice(&l->differing);
    char path[64];
    uint64_t day;

    l->has_days |= last->update.has_days;
    if (l->is_stopped || last->in.len == 0 || last->update.error.text[0] ||
        !tally_take_number(&rest, &day)) {
        gs_buf_fini(&l->differing);
        ledger_job_refresh(ledger_job_new(l, ledger_job_update, on_round_over), true);
        return;
    }
    gs_buf_consume(&l->differing, l->differing.len - rest.len);
    (void)snprintf(path, sizeof(path), LEDGER_DAYS_PATH "?day=%" PRIu64, day);
    ask_partner(ledger_job_new(l, ledger_job_update, fetch_next_day), path);
}

static void
compare_digests(struct ledger_job *j)
{
    days_put_differing(j->ledger->days, gs_buf_slice(&j->in), &j->out);
}

static void
on_compared(struct ledger_job *j)
{
    /* The previous exchange with a partner node has cleared the list at its end. */
    GS_ASSERT(j->ledger->differing.len == 0);
    j->ledger->has_days |= j->in.len > 0;
    gs_buf_init(&j->ledger->differing, BLOCKS_BYTES_MAX);
    (void)gs_buf_put_slice(&j->ledger->differing, gs_buf_slice(&j->out));
    fetch_next_day(j);
}

static void
start_round(struct ledger *l)
{
    struct ledger_job *j = ledger_job_new(l, compare_digests, on_compared);
    const struct roster_node *r;
    uint32_t count = 0;

    GS_ASSERT(!l->is_in_round);
    l->is_in_round = true;
    for (size_t at = 0; roster_next(l->node->peers.members, &at, &r);) {
        if (gossip_is_live(r->state) && !terms_are_limited(&r->terms) && r->inbound.len > 0 &&
            gs_rng_below(&l->node->loop->rng, ++count) == 0)
            l->partner = r->id;
    }
    if (count == 0 || terms_are_limited(&l->node->config->invite))
        ledger_job_start(j);
    else
        ask_partner(j, LEDGER_DAYS_PATH);
}

/* Starts a round every hour, and three early rounds after the process has started. Suppose that all
 * nodes are replaced one after the other. Each new node must then fetch the totals of past days
 * before the old nodes are gone. One early round would not be enough, because the node that it asks
 * may be just as new. */
static void
on_timer(struct gs_timer *t)
{
    struct ledger *l = GS_CONTAINER(t, struct ledger, timer);
    uint64_t hour = (gs_clock_wall_ms() + l->offset_ms) / HOUR_MS;
    bool is_early = l->ticks == 3 || l->ticks == 12 || l->ticks == 60;

    ledger_collect(l);
    if ((is_early || hour != l->hour) && !l->is_in_round) {
        l->hour = hour;
        start_round(l);
    }
    l->ticks++;
    gs_loop_arm(l->node->loop, t, TICK_MS - l->collected_ms % TICK_MS);
}

/* ---- start and end ---- */

void *
ledger_new(struct node *n)
{
    struct ledger *l = gs_zalloc(sizeof(*l));

    l->node = n;
    l->seed = gs_rng_seed_from_system();
    l->offset_ms = node_number(&n->id) % HOUR_MS;
    l->days = days_new(n->config->state_dir, l->seed);
    totals_init(&l->models, COST_ROWS_MAX, l->seed);
    gs_list_init(&l->jobs);
    gs_list_init(&l->asking);
    gs_timer_init(&l->timer, on_timer);
    return l;
}

void
ledger_start_rounds(void *self)
{
    struct ledger *l = self;

    l->hour = (gs_clock_wall_ms() + l->offset_ms) / HOUR_MS;
    on_timer(&l->timer);
}

/* Stops the periodic work. A job that still waits for the responses of other nodes starts now, with
 * the cost totals that it has received so far. */
void
ledger_stop(void *self)
{
    struct ledger *l = self;

    l->is_stopped = true;
    gs_loop_disarm(l->node->loop, &l->timer);
    while (!gs_list_empty(&l->asking)) {
        struct ledger_job *j = GS_LIST_ENTRY(l->asking.next, struct ledger_job, link);

        survey_free(j->survey);
        j->survey = NULL;
        ledger_job_start(j);
    }
}

void
ledger_free(void *self)
{
    struct ledger *l = self;

    GS_ASSERT(gs_list_empty(&l->jobs) && gs_list_empty(&l->asking));
    while (l->own.count > 0)
        drop_oldest(l);
    gs_free(l->own.items);
    totals_clear(&l->models);
    days_free(l->days);
    gs_free(l);
}
