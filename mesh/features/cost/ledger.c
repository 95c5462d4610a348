/* ledger.c - reports what this node has spent on models (own.c) to the keepers, and fetches the
 * totals of the other nodes. Start reading at on_timer().
 *
 *     workers ─▶ this node's blocks ─▶ saved with the history, and with the call journal
 *                      │ every 10 s, and when the node stops
 *     reports ─────────┴─▶ recent ─┬─▶ the keepers
 *     rounds and questions ────────┴─▶ state_dir/costs
 *
 * A full node runs a *round* every hour and before each question, with a few *partners* in turn:
 *
 *     1. GET cost-days         ─▶ a partner     ◀─ a digest of each day that it has stored
 *     2. GET cost-days?day=N   ─▶ a partner     ◀─ the file of a day that differs, one by one
 *     3. GET cost-totals       ─▶ all nodes     ◀─ each node's own recent totals
 *
 * Steps 1 and 2 bring the totals of past days, and of nodes that are gone. Step 3 makes the answer
 * to a question current. Keepers also take it every hour, for the nodes that cannot report. */
#include "mesh/features/cost/ledger.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/policy.h>
#include <gossamer/limits/spending.h>

#include "mesh/model/config/config.h"
#include "mesh/features/cost/own.h"
#include "mesh/node/history/tally.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/peers/survey.h"

#define HOUR_MS UINT64_C(3600000)
#define RECENT_DAYS 8    /* for how long blocks stay in memory, and are reported to a new keeper */
#define PATIENCE_MS 3000 /* how long a question waits for a round */
#define QUESTION_WAIT_MS 1500
#define ROUND_WAIT_MS 10000
#define WITNESS_MS 3000 /* a full node that is up responds to a new process within this time */

/* ---- jobs ---- */

static void
on_run(struct gs_work *w)
{
    struct ledger_job *j = GS_CONTAINER(w, struct ledger_job, work);
    struct days_update u = { gs_buf_slice(&j->unwritten), j->update.today, j->update.may_write,
                             .bans = j->update.bans };

    if (u.blocks.len > 0)
        days_update(j->ledger->days, &u);
    j->update.error = u.error;
    j->update.cut_day = u.cut_day;
    if (j->run)
        j->run(j);
}

static void
run_first(struct ledger *l)
{
    struct ledger_job *j = GS_LIST_ENTRY(l->jobs.next, struct ledger_job, link);

    GS_ASSERT(!gs_list_empty(&l->jobs));
    j->update.today = ledger_today(l->node);
    /* If this process is not the active one, another process of the node may be writing the files,
     * so this one must not. */
    j->update.may_write = l->node->duty == NODE_ACTIVE;
    if (j->update.may_write)
        recent_save(&l->recent, l->has_failed, &j->unwritten);
    l->has_unwritten &= !j->update.may_write;
    gs_work_start(l->node->loop, &j->work);
}

static void
keep_findings(struct ledger *l, struct ledger_job *j)
{
    struct totals former = l->models;

    l->models = j->results[0];
    j->results[0] = former;
    l->error = j->update.error;
    l->has_days = j->update.has_days;
}

static void
on_done(struct gs_work *w)
{
    struct ledger_job *j = GS_CONTAINER(w, struct ledger_job, work);
    struct ledger *l = j->ledger;

    GS_ASSERT(l->jobs.next == &j->link); /* only the first job runs */
    l->cut_day = j->update.cut_day ?: l->cut_day;
    if (j->unwritten.len > 0)
        l->has_failed = j->update.error.text[0];
    recent_drop(&l->recent, l->has_failed ? 0 : j->update.today - RECENT_DAYS);
    gs_list_remove(&j->link);
    if (!gs_list_empty(&l->jobs))
        run_first(l);
    if (j->update.question_count > 0)
        keep_findings(l, j);
    if (j->done)
        j->done(j);
    totals_clear(&j->gaps);
    totals_clear(&j->banned);
    totals_clear(&j->unknown);
    gs_free(j->update.bans.items);
    gs_buf_fini(&j->unwritten);
    for (size_t i = 0; i < GS_COUNT(j->results); i++)
        totals_clear(&j->results[i]);
    survey_free(j->survey);
    gs_buf_fini(&j->in);
    gs_buf_fini(&j->finer);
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
    gs_buf_init(&j->finer, BLOCKS_BYTES_MAX);
    gs_buf_init(&j->unwritten, BLOCKS_BYTES_MAX);
    totals_init(&j->gaps, COST_GAPS_MAX, l->seed);
    totals_init(&j->banned, COST_ROWS_MAX, l->seed);
    totals_init(&j->unknown, COST_GAPS_MAX, l->seed);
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

    if (gs_fsm_is(&l->node->phase, NODE_READY))
        j->update.bans = invites_banned(l->node->identity, terms_share);
    recent_ban(&l->recent, &j->update.bans);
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

void
ledger_job_repeat(struct ledger_job *j, struct ledger_job *first)
{
    (void)gs_buf_put_slice(&j->in, gs_buf_slice(&first->in));
    j->questions[0] = first->questions[0];
    j->questions[0].result = &j->results[0];
    j->questions[1].gaps = first->questions[1].gaps ? &j->gaps : NULL;
    j->update.question_count = first->update.question_count;
    j->is_early = first->is_early;
    j->survey = first->survey;
    first->survey = NULL;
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
    o.costs_time = true;
    gs_list_push_back(&j->ledger->asking, &j->link);
    j->survey = survey_start(&j->ledger->node->peers, &o);
}

static enum survey_piece
read_all(void *job, const struct survey_answer *a, size_t *at GS_UNUSED, size_t *cost)
{
    *cost = a->body.len;
    (void)gs_buf_put_slice(&((struct ledger_job *)job)->in, a->body);
    return SURVEY_END;
}

/* Like own_put_totals(), for a block from a limited node. Such a node may report only its own
 * calls. So we replace the ids in the block with those of the sender and its invite, and keep only
 * the rows of callers that the invite allows. */
static bool
put_limited(struct ledger *l, const struct roster_node *from, struct block b, struct gs_buf *out)
{
    uint64_t today = ledger_today(l->node);
    struct totals_row row;
    struct totals t;
    bool fits;

    totals_init(&t, COST_ROWS_MAX, l->seed);
    while (b.id.day + LIMITED_DAYS >= today && b.id.day <= today + 1 &&
           block_next_row(&b.rows, &row)) {
        if (terms_allow_caller(&from->terms, &from->id, row.names[BY_CALLER]))
            totals_add(&t, &row);
    }
    b.id.invite = terms_share(&from->terms);
    b.id.node = block_node_of(&from->id);
    fits = own_put_totals(l, b.id, b.open_on.len > 0 ? from->name : GS_SLICE_NONE, &t, out);
    totals_clear(&t);
    return fits;
}

static enum survey_piece
read_own(void *job, const struct survey_answer *a, size_t *at, size_t *cost)
{
    struct ledger_job *j = job;
    const struct roster_node *from = roster_find(j->ledger->node->peers.members, &a->id);
    struct gs_slice rest;
    struct block b;

    if (!a->is_limited)
        return read_all(job, a, at, cost);
    GS_ASSERT(*at <= a->body.len);
    if (*at == a->body.len)
        return SURVEY_END;
    rest = gs_slice_from(a->body, *at);
    if (!from || !terms_are_limited(&from->terms) || !block_next(&rest, &b) ||
        b.rows.len > COST_INVITE_BYTES)
        return SURVEY_INVALID;
    /* The survey charges *cost, in bytes, to the sender's part of its quota. Here the cost stands
     * for the time that it takes to process the block's rows. */
    *cost = 8 * (a->body.len - rest.len - *at) + 1024;
    *at = a->body.len - rest.len;
    put_limited(j->ledger, from, b, &j->in);
    return SURVEY_PIECE;
}

void
ledger_job_refresh(struct ledger_job *j, bool asks_others)
{
    struct ledger *l = j->ledger;
    uint64_t today = ledger_today(l->node);

    own_report(l);
    ledger_serve_own(l, &j->in);
    j->questions[0] =
        (struct days_question){ today, today, 1U << BY_MODEL, .result = &j->results[0] };
    j->update.question_count = j->admin ? 2 : 1;
    if (!asks_others || l->is_stopped || terms_are_limited(&l->node->config->invite))
        ledger_job_start(j);
    else
        ask(j,
            (struct survey_options){ LEDGER_OWN_PATH, j->admin ? QUESTION_WAIT_MS : ROUND_WAIT_MS,
                                     .read = read_own });
}

/* ---- rounds ---- */

static bool
is_partner(void *job, const struct roster_node *r)
{
    return gs_id_eq(&r->id, &((struct ledger_job *)job)->ledger->partner);
}

static void
ask_partner(struct ledger_job *j, const char *path, uint64_t wait_ms)
{
    ask(j, (struct survey_options){ path, wait_ms, .asks = SURVEY_FULL, .is_asked = is_partner,
                                    .read = read_all });
}

static void
start_questions(struct gs_timer *patience)
{
    struct ledger *l = GS_CONTAINER(patience, struct ledger, patience);

    gs_loop_disarm(l->node->loop, patience);
    while (!gs_list_empty(&l->waiting)) {
        struct ledger_job *j =
            GS_LIST_ENTRY(gs_list_pop_front(&l->waiting), struct ledger_job, link);

        j->is_early = l->is_in_round;
        if (j->is_copy)
            ledger_job_start(j);
        else
            ledger_job_refresh(j, true);
    }
}

/* If the current partner is about to leave, it need not wait for the rest of the round. */
static void
answer_leaver(struct ledger *l, bool has_copied)
{
    GS_LIST_EACH_ENTRY_SAFE(struct ledger_job, j, &l->waiting, link) {
        if (!j->is_copy || !gs_id_eq(&j->leaver, &l->partner))
            continue;
        j->has_copied = has_copied;
        ledger_job_start(j);
    }
    if (gs_list_empty(&l->waiting))
        gs_loop_disarm(l->node->loop, &l->patience);
}

static void next_partner(struct ledger *l);

/* Fetches the next day for which the partner has other totals than we do. If the partner has sent
 * nothing, or the disk has failed, its remaining days wait for the next round. */
static void
fetch_next_day(struct ledger_job *last)
{
    struct ledger *l = last->ledger;
    struct gs_slice rest = gs_buf_slice(&l->differing);
    bool has_failed = l->is_stopped || last->in.len == 0 || last->update.error.text[0];
    char path[64];
    uint64_t day;

    l->has_days |= last->update.has_days;
    do {
        if (has_failed || !tally_take_number(&rest, &day)) {
            gs_buf_fini(&l->differing);
            answer_leaver(l, !has_failed);
            next_partner(l);
            return;
        }
    } while (l->is_for_past && day == ledger_today(l->node));
    gs_buf_consume(&l->differing, l->differing.len - rest.len);
    (void)snprintf(path, sizeof(path), LEDGER_DAYS_PATH "?day=%" PRIu64, day);
    ask_partner(ledger_job_new(l, ledger_job_update, fetch_next_day), path, ROUND_WAIT_MS);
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
next_partner(struct ledger *l)
{
    l->is_in_round = l->partners.count > 0 && !l->is_stopped;
    if (l->is_in_round) {
        l->partner = l->partners.items[--l->partners.count];
        ask_partner(ledger_job_new(l, compare_digests, on_compared), LEDGER_DAYS_PATH,
                    gs_list_empty(&l->waiting) ? ROUND_WAIT_MS : QUESTION_WAIT_MS);
    } else if (!gs_list_empty(&l->waiting)) {
        start_questions(&l->patience);
    } else if (!l->is_stopped) {
        ledger_job_refresh(ledger_job_new(l, ledger_job_update, NULL),
                           l->keepers.is_keeper && !l->is_for_past);
    }
}

/* The partners are the keepers, the first full node of each other site, and a random full node, in
 * case that all keepers are new. A mesh that calls no models needs only the random one. Nodes that
 * wait to leave come first. If a round is running, it starts over after its current partner. */
static void
start_round(struct ledger *l)
{
    bool is_used = l->has_days || l->recent.last > 0 || !gs_list_empty(&l->waiting);
    const struct roster_node *r;
    struct gs_id drawn = { { 0 } };
    uint32_t count = 0;

    keepers_choose(&l->keepers);
    GS_MAP_LOCAL(sites, l->seed);
    l->partners.count = 0;
    l->is_for_past = false;
    for (size_t at = 0; !terms_are_limited(&l->node->config->invite) &&
                        roster_next(l->node->peers.members, &at, &r);) {
        if (!gossip_is_live(r->state) || terms_are_limited(&r->terms) || r->inbound.len == 0)
            continue;
        if (is_used && (keepers_find(&l->keepers, &r->id) ||
                        (r->is_in_other_site && !gs_map_put(&sites, gs_slice_str(r->site), l))))
            *GS_VEC_PUSH(&l->partners) = r->id;
        else if (gs_rng_below(&l->node->loop->rng, ++count) == 0)
            drawn = r->id;
    }
    if (count > 0)
        *GS_VEC_INSERT(&l->partners, 0) = drawn;
    GS_LIST_EACH_ENTRY(const struct ledger_job, j, &l->waiting, link) {
        if (j->is_copy)
            *GS_VEC_PUSH(&l->partners) = j->leaver;
    }
    if (!l->is_in_round)
        next_partner(l);
}

static void
await_round(struct ledger_job *j)
{
    struct ledger *l = j->ledger;

    gs_list_push_back(&l->waiting, &j->link);
    gs_loop_arm_once(l->node->loop, &l->patience, PATIENCE_MS);
    start_round(l);
}

void
ledger_job_ask_all(struct ledger_job *j)
{
    j->questions[1].gaps = &j->gaps;
    await_round(j);
}

void
ledger_job_copy(struct ledger_job *j)
{
    j->is_copy = true;
    await_round(j);
}

/* ---- reports ---- */

/* The first call of a block is reported and stored at once, so that a crash leaves an open block
 * behind, also in a mesh of one node. */
static void
on_first_call(void *ledger)
{
    struct ledger *l = ledger;

    mesh_clock_check(l->clock);
    l->clock_until_ms = l->node->loop->now_ms + QUESTION_WAIT_MS;
    l->report_ms = 0;
    l->has_new_block = true;
    keepers_hurry(&l->keepers);
}

/* Blocks are large. So if something else has hurried the reports, this node's own ones stay out. */
static enum keepers_pace
prepare_reports(struct keepers *k)
{
    struct ledger *l = GS_CONTAINER(k, struct ledger, keepers);

    if (own_awaits_clock(l))
        return KEEPERS_FAST;
    if (l->node->loop->now_ms >= l->report_ms) {
        l->report_ms = l->node->loop->now_ms + TICK_MS / 2;
        own_report(l);
        if (l->has_new_block && !l->is_stopped)
            ledger_job_start(ledger_job_new(l, NULL, NULL));
        l->has_new_block = false;
    }
    return l->recent.blocks.count > 0 ? KEEPERS_SLOW : KEEPERS_OFF;
}

static bool
write_report(struct keepers *k, uint64_t *position, struct gs_buf *out)
{
    return recent_write(&GS_CONTAINER(k, struct ledger, keepers)->recent, position,
                        KEEPERS_REPORT_BYTES, out);
}

/* If there is no room for a block, the sender must repeat its report. But a block of a limited node
 * that a full node passes on is dropped, because it would hold up those of full nodes. */
static bool
take_report(struct keepers *k, struct keepers_report *r)
{
    struct ledger *l = GS_CONTAINER(k, struct ledger, keepers);
    uint64_t before = l->recent.last;
    bool is_taken = true, has_final = false;
    struct block b;

    for (size_t i = 0; is_taken && r->bytes.len > 0; i++) {
        bool is_valid =
            i < KEEPERS_REPORT_BYTES / COST_BLOCK_EXTRA_BYTES && block_next(&r->bytes, &b);
        bool fits = is_valid &&
                    (r->limited ? put_limited(l, r->limited, b, NULL) : recent_put(&l->recent, &b));

        l->refused += !fits;
        l->has_unwritten |= fits;
        has_final |= fits && !r->limited && b.id.invite == 0 && b.open_on.len == 0;
        is_taken = fits || (is_valid && !r->limited && b.id.invite != 0);
    }
    if (l->recent.last > before) {
        mesh_clock_check(l->clock);
        keepers_hurry(k);
        if (!l->has_kept) /* this node has become a keeper, and may lack the past */
            start_round(l);
        l->has_kept = true;
        /* Nobody repeats a last report, so it does not wait for the timer. Limited nodes cannot
         * keep the disk busy in this way. */
        if (has_final && gs_list_empty(&l->jobs))
            ledger_job_start(ledger_job_new(l, NULL, NULL));
    }
    return is_taken;
}

static const struct keepers_topic topic = { "/api/v1/cost-report", prepare_reports, write_report,
                                            take_report, .spans_sites = true };

static void
track_unheard(struct ledger *l, const struct gossip_node *g, bool is_forgotten)
{
    bool is_alive = g->state == GOSSIP_ALIVE;

    if (is_alive && !terms_are_limited(&g->terms) && l->node->loop->now_ms < l->witness_until_ms)
        l->unheard.count = 0;
    for (size_t i = 0; i < l->unheard.count; i++) {
        if (!gs_id_eq(&l->unheard.items[i].id, &g->id))
            continue;
        if (is_alive || is_forgotten || g->state == GOSSIP_LEFT)
            GS_VEC_REMOVE(&l->unheard, i);
        return;
    }
    if (g->was_live && l->witness_until_ms == 0) { /* the node is reading its state file */
        struct unheard *u = GS_VEC_PUSH(&l->unheard);
        char id[GS_ID_TEXT];

        u->id = g->id;
        (void)snprintf(u->name, sizeof(u->name), "%.*s", GS_SLICE_FMT(roster_name(g, id)));
    }
}

bool
ledger_on_event(void *self, const struct gossip_event *e)
{
    if (e->type == GOSSIP_EVENT_NODE || e->type == GOSSIP_EVENT_FORGOTTEN)
        track_unheard(self, &e->node, e->type == GOSSIP_EVENT_FORGOTTEN);
    keepers_on_event(&((struct ledger *)self)->keepers, e);
    return false;
}

/* Each job marks the blocks of the invites that are banned when it starts. */
static void
on_identity(struct identity_watch *w)
{
    struct ledger *l = GS_CONTAINER(w, struct ledger, identity);

    if (invites_have_changed(l->node->identity, w))
        ledger_job_start(ledger_job_new(l, ledger_job_update, NULL));
}

/* ---- time ---- */

/* Starts a round every hour, and three early rounds after the process has started. Suppose that all
 * nodes are replaced one after the other. Each new node must then fetch the totals of past days
 * before the old nodes are gone. One early round would not be enough, because the node that it asks
 * may be just as new. The first two leave today to the keepers, or a pool of new nodes would fetch
 * that file again and again. */
static void
on_timer(struct gs_timer *t)
{
    struct ledger *l = GS_CONTAINER(t, struct ledger, timer);
    uint64_t hour = (gs_clock_wall_ms() + l->offset_ms) / HOUR_MS;
    bool is_early = l->ticks == 3 || l->ticks == 12 || l->ticks == 60;

    if (l->current.nonce != 0) /* this process books calls */
        mesh_clock_on_use(l->clock);
    else if (l->has_days || l->own.count > 0 || llabs(mesh_clock_error_ms(l->clock)) > TICK_MS)
        mesh_clock_check(l->clock);
    ledger_collect(l);
    if (l->ticks == 0 || (!l->has_recovered && l->node->old_processes == 0))
        own_recover(l, l->ticks == 0 ? call_journal_read_now : call_journal_read);
    while (l->own.count > 0 && l->own.items[0].is_reported &&
           l->own.items[0].id.day + RECENT_DAYS < ledger_today(l->node))
        own_drop_oldest(l);
    if (l->has_unwritten && gs_list_empty(&l->jobs))
        ledger_job_start(ledger_job_new(l, NULL, NULL));
    if ((is_early || hour != l->hour) && !l->is_in_round) {
        start_round(l);
        l->is_for_past = hour == l->hour && l->ticks < 60;
        l->hour = hour;
    }
    l->ticks++;
    gs_loop_arm(l->node->loop, t,
                TICK_MS - spending_wall_ms(l->node->spending, l->node->loop->now_ms) % TICK_MS);
}

/* ---- start and end ---- */

void *
ledger_new(struct node *n)
{
    struct ledger *l = gs_zalloc(sizeof(*l));

    l->node = n;
    l->recent.node = block_node_of(&n->id);
    l->clock = &((struct budgets *)feature_state(n, budgets_feature.name))->clock;
    l->seed = gs_rng_seed_from_system();
    l->offset_ms = block_node_of(&n->id) % HOUR_MS;
    l->days = days_new(n->config->state_dir, l->seed);
    totals_init(&l->models, COST_ROWS_MAX, l->seed);
    l->inquirer = (struct inquirer){ n, call_journal_new(&(struct call_journal_options){
                                            n, l->seed, own_collect_for_journal, l }) };
    gs_list_init(&l->inquirer.running);
    l->identity.changed = on_identity;
    gs_list_init(&l->identity.link);
    gs_list_init(&l->jobs);
    gs_list_init(&l->asking);
    gs_list_init(&l->waiting);
    gs_timer_init(&l->patience, start_questions);
    gs_timer_init(&l->timer, on_timer);
    return l;
}

void
ledger_start_rounds(void *self)
{
    struct ledger *l = self;

    l->hour = (gs_clock_wall_ms() + l->offset_ms) / HOUR_MS;
    l->first_call = gs_wake_new(l->node->loop, on_first_call, l);
    keepers_open(&l->keepers, l->node, &topic);
    l->witness_until_ms = l->node->loop->now_ms + WITNESS_MS;
    gs_list_push_back(&l->node->identity->watches, &l->identity.link);
    call_journal_start(l->inquirer.journal);
    on_timer(&l->timer);
}

/* Stops the periodic work. A job that still waits for the responses of other nodes starts now, with
 * the cost totals that it has received so far. */
void
ledger_stop(void *self)
{
    struct ledger *l = self;

    l->is_stopped = true;
    inquirer_stop(&l->inquirer);
    gs_list_remove(&l->identity.link);
    gs_loop_disarm(l->node->loop, &l->timer);
    while (!gs_list_empty(&l->asking)) {
        struct ledger_job *j = GS_LIST_ENTRY(l->asking.next, struct ledger_job, link);

        survey_free(j->survey);
        j->survey = NULL;
        ledger_job_start(j);
    }
}

static void
close_last_block(struct ledger *l)
{
    ledger_collect(l);
    own_close_current(l);
    own_report(l);
}

void
ledger_hand_over(void *self)
{
    close_last_block(self);
    keepers_hand_over(&((struct ledger *)self)->keepers);
}

/* A second signal stops the node while successor.c still waits. */
static void
give_up_succession(struct ledger *l)
{
    if (l->succession.state != SUCCESSION_RUNNING)
        return;
    l->succession.state = SUCCESSION_FAILED;
    gs_loop_disarm(l->node->loop, &l->succession.timer);
    survey_free(l->succession.survey);
    l->succession.survey = NULL;
}

/* The workers have stopped, so nothing wakes first_call any more. */
uint64_t
ledger_on_drained(void *self)
{
    struct ledger *l = self;

    give_up_succession(l);
    gs_wake_close(l->first_call);
    l->first_call = NULL;
    close_last_block(l);
    call_journal_stop(l->inquirer.journal);
    keepers_close(&l->keepers);
    if (l->recent.blocks.count > 0)
        ledger_job_start(ledger_job_new(l, NULL, NULL));
    return 0;
}

bool
ledger_holds_counts(const void *self)
{
    const struct ledger *l = self;

    return l->succession.state == SUCCESSION_FAILED ||
           (l->recent.blocks.count > 0 && l->keepers.passed < l->recent.last);
}

void
ledger_free(void *self)
{
    struct ledger *l = self;

    GS_ASSERT(gs_list_empty(&l->jobs) && gs_list_empty(&l->asking));
    while (l->own.count > 0)
        own_drop_oldest(l);
    gs_free(l->own.items);
    gs_free(l->partners.items);
    gs_free(l->unheard.items);
    recent_fini(&l->recent);
    totals_clear(&l->models);
    days_free(l->days);
    call_journal_free(l->inquirer.journal);
    gs_free(l);
}
