/* api.c - the routes that report what the mesh has spent, and the findings of `check`. The first
 * two are for operators, and the others are for other nodes (see ledger.c).
 *
 *     GET /api/v1/cost[?since=&until=&by=&caller=...]   {"cost", "total", "missing", ...}
 *     GET /api/v1/run?id=[&fold=]                       {"calls", "total", "missing", ...}
 *     GET /api/v1/cost-journal?question=                see journal/inquiry.h
 *     GET /api/v1/cost-totals                           the blocks of this node
 *     GET /api/v1/cost-days[?day=]                      the digests of all days, or one day
 *     POST /api/v1/cost-copy?from=                      see successor.c
 *     POST /api/v1/cost-report                          see mesh/features/budgets/keepers.h */
#include <stdio.h>

#include <gossamer/base/clock.h>
#include <gossamer/prices.h>
#include <gossamer/spending.h>
#include <gossamer/limits/spending.h>

#include "mesh/node/api/check/check_lines.h"
#include "mesh/node/api/metrics.h"
#include "mesh/node/api/params.h"
#include "mesh/model/config/config.h"
#include "mesh/features/cost/answer.h"
#include "mesh/features/cost/ledger.h"
#include "mesh/features/cost/runs.h"
#include "mesh/model/records/codec.h"
#include "mesh/node/history/period.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/survey.h"

#define GROUP "cost"
#define OCTETS "application/octet-stream"

/* The names by which rows can be grouped, in the order of enum totals_name. "day" and "month" are
 * both BY_DATE. */
static const char *const names[] = { "caller",   "service", "model", "user",
                                     "provider", "day",     "month" };

/* ---- the parameters ---- */

/* Reads the parameter "since" or "until" as a day. "7d" means the last seven days, including today.
 * Without the parameter, *out keeps its value. Returns false if it has sent an error. */
static bool
read_bound(struct admin_call *c, const struct admin_request *r, const char *name, uint64_t today,
           uint64_t *out)
{
    uint64_t first, last, count;
    struct gs_slice text;

    if (!admin_query(r, name, &text))
        return true;
    if (gs_slice_ends(text, GS_SLICE("d")) &&
        gs_slice_to_u64(gs_slice_head(text, text.len - 1), &count) && count - 1 < today) {
        first = last = today + 1 - count;
    } else if (gs_slice_eq_nocase(text, GS_SLICE("today"))) {
        first = last = today;
    } else if (gs_slice_eq_nocase(text, GS_SLICE("yesterday"))) {
        first = last = today - 1;
    } else if (!gs_slice_ends(text, GS_SLICE("d")) &&
               period_read_time(text, gs_clock_wall_ms(), &first)) {
        first = last = first / DAY_MS;
    } else if (!block_read_days(text, &first, &last)) {
        admin_error(c, 400, "GS0400",
                    "write a day such as 2026-01-31 or yesterday, a month such as 2026-01, or "
                    "7d for a week",
                    "%s: \"%.*s\" is no day or month", name, GS_SLICE_FMT(text));
        return false;
    }
    *out = strcmp(name, "since") == 0 ? first : last;
    return true;
}

static bool
read_period(struct admin_call *c, const struct admin_request *r, uint64_t today,
            struct days_question *q)
{
    q->last = today;
    if (!read_bound(c, r, "until", today, &q->last))
        return false;
    q->first = spending_window(BUDGET_MONTHLY, q->last * DAY_MS).start_ms / DAY_MS;
    if (!read_bound(c, r, "since", today, &q->first))
        return false;
    if (q->first > q->last)
        admin_error(c, 400, "GS0400", "days are in UTC", "the period begins after its end");
    return q->first <= q->last;
}

static bool
read_grouping(struct admin_call *c, const struct admin_request *r, struct days_question *q)
{
    struct gs_slice rest = GS_SLICE("caller"), word;

    (void)admin_query(r, "by", &rest);
    while (gs_slice_cut(&rest, ',', &word)) {
        unsigned i = 0;

        while (i < GS_COUNT(names) && !gs_slice_eq(word, gs_slice_str(names[i])))
            i++;
        if (i == GS_COUNT(names) || (i >= BY_DATE && q->by >> BY_DATE)) {
            admin_error(c, 400, "GS0400",
                        "write run, or some of caller, service, provider, model and user, and day "
                        "or month",
                        "by: cannot group by \"%.*s\"", GS_SLICE_FMT(word));
            return false;
        }
        q->by |= 1U << (i < BY_DATE ? i : BY_DATE);
        q->by_month |= i > BY_DATE;
    }
    return true;
}

/* ---- the response ---- */

/* Answers the cost query of an API request, and writes the resulting rows as JSON. It runs on a
 * thread of the pool, because there may be many rows. */
static void
write_rows(struct ledger_job *job)
{
    const struct days_question *q = &job->questions[1];
    struct json_out j = { &job->out };

    ledger_job_update(job);
    totals_sort(q->result);
    json_arr(&j);
    for (size_t i = 0; i < q->result->rows.count; i++) {
        json_obj(&j);
        for (enum totals_name k = 0; k < TOTALS_NAMES; k++) {
            if (q->by >> k & 1)
                json_kslice(&j, names[k + (k == BY_DATE && q->by_month)],
                            q->result->rows.items[i]->names[k]);
        }
        answer_put_numbers(&j, q->result->rows.items[i]->n);
        json_obj_end(&j);
    }
    json_arr_end(&j);
}

/* Names the members that have stopped with totals which no full node may have got. Either they have
 * said so, or they have vanished while all full nodes were down. */
static void
put_stopped(const struct ledger *l, struct json_out *j)
{
    static const char why[] = "has stopped while no full node could take its totals, so its calls "
                              "may be missing until it starts again";
    const struct roster_node *r;

    for (size_t at = 0; roster_next(l->node->peers.members, &at, &r);) {
        if (r->state != GOSSIP_LEFT && (r->features & META_HOLDS_COUNTS) &&
            !GS_ANY(i, l->unheard.count, gs_id_eq(&l->unheard.items[i].id, &r->id)))
            survey_put_missing(j, r->name, why);
    }
    GS_VEC_EACH(const struct unheard, u, &l->unheard)
        survey_put_missing(j, gs_slice_str(u->name), why);
}

static void
put_missing(const struct ledger_job *job, struct json_out *j)
{
    const struct config *config = job->ledger->node->config;
    struct survey_answer a;
    char why[128];

    json_karr(j, "missing");
    for (size_t at = 0; job->survey && survey_next(job->survey, &at, &a);) {
        if (a.status != 200)
            survey_put_missing(j, a.node, a.why);
    }
    GS_VEC_EACH_POINTER(const struct totals_row, gap, &job->gaps.rows) {
        (void)snprintf(why, sizeof(why),
                       "has sent no final report for %s, so its last calls may be missing",
                       gap->names[BY_DATE].ptr);
        survey_put_missing(j, gap->names[BY_CALLER], why);
    }
    if (job->survey)
        put_stopped(job->ledger, j);
    if (job->is_early)
        survey_put_missing(j, gs_slice_str(config->node),
                           "is still copying the totals of other nodes; try again");
    json_arr_end(j);
    if (job->survey && survey_unasked(job->survey) > 0)
        json_ku64(j, "unasked", survey_unasked(job->survey));
    if (terms_are_limited(&config->invite))
        json_kbool(j, "only_this_node", true);
    if (job->update.error.text[0])
        json_kstr(j, "disk_error", job->update.error.text);
}

static void
put_remarks(const struct totals *remarks, struct json_out *j)
{
    json_karr(j, "unknown");
    GS_VEC_EACH_POINTER(const struct totals_row, row, &remarks->rows) {
        if (totals_is_tier(row))
            continue;
        json_obj(j);
        json_kslice(j, "request", row->names[BY_MODEL]);
        json_ku64(j, "calls", row->n[TOTAL_CALLS]);
        json_obj_end(j);
    }
    json_arr_end(j);
    json_karr(j, "tiers");
    GS_VEC_EACH_POINTER(const struct totals_row, row, &remarks->rows) {
        struct gs_slice model, tier = GS_SLICE("");

        if (!totals_is_tier(row))
            continue;
        model = gs_slice_from(row->names[BY_MODEL], strlen(TOTALS_TIER));
        (void)gs_slice_cut(&model, ' ', &tier);
        json_obj(j);
        json_kslice(j, "tier", tier);
        json_kslice(j, "model", model.ptr ? model : GS_SLICE(""));
        json_ku64(j, "calls", row->n[TOTAL_CALLS]);
        json_obj_end(j);
    }
    json_arr_end(j);
}

static void
send_rows(struct ledger_job *job)
{
    const struct days_question *q = &job->questions[1];
    struct json_out *j = admin_json(job->admin);
    uint64_t sums[TOTALS] = { 0 };

    for (size_t i = 0; i < q->result->rows.count; i++)
        totals_add_numbers(sums, q->result->rows.items[i]->n);
    answer_put_period(j, q);
    answer_put_currency(j, job->ledger->node);
    json_key(j, "cost");
    json_raw(j, gs_buf_slice(&job->out));
    answer_put_total(j, sums);
    if (job->has_others)
        json_kbool(j, "has_other_users", true);
    totals_sort(&job->banned);
    json_karr(j, "banned");
    for (size_t i = 0; i < job->banned.rows.count; i++) {
        json_obj(j);
        json_kslice(j, "invite", job->banned.rows.items[i]->names[BY_CALLER]);
        answer_put_numbers(j, job->banned.rows.items[i]->n);
        json_obj_end(j);
    }
    json_arr_end(j);
    put_remarks(&job->unknown, j);
    put_missing(job, j);
    admin_json_send(job->admin);
}

/* ---- the question ---- */

struct recount { /* of a question whose users the daily totals have joined */
    struct inquiry inquiry;
    struct ledger_job *job;
};

static struct ledger_job *
new_question(struct ledger *l, struct admin_call *c, const struct days_question *q,
             void (*done)(struct ledger_job *j))
{
    struct ledger_job *job = ledger_job_new(l, write_rows, done);

    job->admin = c;
    job->questions[1] = *q;
    job->questions[1].result = &job->results[1];
    job->questions[1].banned = &job->banned;
    job->questions[1].unknown = &job->unknown;
    job->questions[1].has_others = &job->has_others;
    return job;
}

static void
on_users(struct inquiry *q)
{
    struct recount *r = GS_CONTAINER(q, struct recount, inquiry);

    GS_VEC_EACH(const struct inquiry_answer, a, &q->answers)
        (void)gs_buf_put_slice(&r->job->finer, gs_buf_slice(&a->bytes));
    r->job->update.finer = gs_buf_slice(&r->job->finer);
    ledger_job_start(r->job);
    inquiry_fini(q);
    gs_free(r);
}

/* The daily totals keep only each node's largest users. If that has affected the result, the
 * question is answered once more, with the blocks of the journals, which have all users. */
static void
send_or_recount(struct ledger_job *first)
{
    struct ledger *l = first->ledger;
    struct recount *r;

    if (!first->has_others) {
        send_rows(first);
        return;
    }
    r = gs_alloc(sizeof(*r));
    *r = (struct recount){ { { JOURNAL_USERS, first->questions[1] }, !first->survey, on_users },
                           new_question(l, first->admin, &first->questions[1], send_rows) };
    ledger_job_repeat(r->job, first);
    inquiry_start(&l->inquirer, &r->inquiry);
}

void
api_cost(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const known[] = { "since", "until", "by",       "caller", "service",
                                         "model", "user",  "provider", "stored", "with-banned" };
    struct ledger *l = feature_state(n, GROUP);
    struct gs_slice by = GS_SLICE("");
    struct days_question q = { 0 };
    bool is_stored = false;

    if (!params_known(c, r, known, GS_COUNT(known)) || !params_switch(c, r, "stored", &is_stored) ||
        !read_period(c, r, ledger_today(n), &q))
        return;
    for (enum totals_name i = 0; i < BY_DATE; i++) {
        (void)admin_query(r, names[i], &q.only[i]);
        q.only[i].len = GS_MIN(q.only[i].len, (size_t)CALLER_NAME_MAX + 1); /* matches nothing */
    }
    (void)admin_query(r, "with-banned", &q.with_banned);
    (void)admin_query(r, "by", &by);
    if (gs_slice_eq(by, GS_SLICE("run")))
        runs_list(&l->inquirer, c, &q, l->seed);
    else if (!read_grouping(c, r, &q))
        return;
    else if (is_stored)
        ledger_job_refresh(new_question(l, c, &q, send_or_recount), false);
    else
        ledger_job_ask_all(new_question(l, c, &q, send_or_recount));
}

void
api_run(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const known[] = { "id", "fold" };
    struct ledger *l = feature_state(n, GROUP);
    struct gs_slice id = GS_SLICE("");
    bool folds = true;

    if (!params_known(c, r, known, GS_COUNT(known)) || !params_switch(c, r, "fold", &folds))
        return;
    if (admin_query(r, "id", &id) && run_is_id(id))
        runs_show(&l->inquirer, c, id, folds, l->seed);
    else
        admin_error(c, 400, "GS0400", "gossamer cost --by run",
                    "id: the id of a run has 32 hexadecimal digits, in lower case");
}

/* ---- for other nodes ---- */

void
api_cost_report(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    keepers_serve(&((struct ledger *)feature_state(n, GROUP))->keepers, c, r);
}

void
api_cost_totals(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    struct gs_buf out = { .max = BLOCKS_BYTES_MAX };

    ledger_serve_own(feature_state(n, GROUP), &out);
    admin_reply(c, 200, OCTETS, &out);
}

void
api_cost_journal(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    inquirer_serve(&((struct ledger *)feature_state(n, GROUP))->inquirer, c, r);
}

static void
write_days(struct ledger_job *job)
{
    if (job->questions[1].first > 0)
        days_put_blocks(job->ledger->days, job->questions[1].first, &job->out);
    else
        days_put_digests(job->ledger->days, &job->out);
}

static void
send_days(struct ledger_job *job)
{
    admin_reply(job->admin, 200, OCTETS, &job->out);
}

void
api_cost_days(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct ledger_job *job = ledger_job_new(feature_state(n, GROUP), write_days, send_days);
    struct gs_slice day;

    job->admin = c;
    if (admin_query(r, "day", &day))
        (void)gs_slice_to_u64(day, &job->questions[1].first);
    ledger_job_start(job);
}

static void
send_copied(struct ledger_job *job)
{
    if (job->has_copied)
        admin_reply(job->admin, 200, OCTETS, &job->out);
    else if (job->is_early)
        admin_error(job->admin, 503, "GS0503", "ask again", "some days are not copied yet");
    else
        admin_error(job->admin, 410, "GS0503", "ask another node", "the days cannot be copied");
}

void
api_cost_copy(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct ledger *l = feature_state(n, GROUP);
    struct gs_slice from = GS_SLICE_NONE;
    struct ledger_job *job;
    struct gs_id id;

    if (!admin_query(r, "from", &from) || gs_id_parse(&id, from) != GS_E_OK) {
        admin_error(c, 400, "GS0400", NULL, "from: \"%.*s\" is not the id of a node",
                    GS_SLICE_FMT(from));
    } else if (l->is_stopped || n->duty != NODE_ACTIVE) {
        admin_error(c, 410, "GS0503", "ask another node", "this node is stopping");
    } else if (!gs_fsm_is(&n->phase, NODE_READY)) {
        admin_error(c, 503, "GS0503", "ask again", "this node is not ready yet");
    } else {
        job = ledger_job_new(l, NULL, send_copied);
        job->admin = c;
        job->leaver = id;
        ledger_job_copy(job);
    }
}

/* ---- findings ---- */

/* Adds to `out` the models that were used without a price, unless they have one by now, and the
 * unknown paths. */
static void
find_unpriced(const struct totals *in, const struct price_table *prices, struct totals *out)
{
    GS_VEC_EACH_POINTER(const struct totals_row, row, &in->rows) {
        bool is_unpriced = prices && prices->count > 0 && row->n[TOTAL_UNPRICED] > 0 &&
                           !prices_find(prices, GS_SLICE(""), row->names[BY_MODEL]);

        if (is_unpriced || totals_is_unknown(row))
            totals_add(out, &(struct totals_row){ .names[BY_MODEL] = row->names[BY_MODEL] });
    }
}

static void
put_unpriced(struct check_lines *lines, struct ledger *l, const struct price_table *prices)
{
    struct check_names list = { .count = 0 }, paths = { .count = 0 };
    struct totals models;

    totals_init(&models, COST_ROWS_MAX, l->seed);
    ledger_collect(l);
    find_unpriced(&l->models, prices, &models);
    for (size_t i = 0; i < l->own.count; i++) {
        if (l->own.items[i].id.day == l->collected_ms / DAY_MS)
            find_unpriced(&l->own.items[i].all, prices, &models);
    }
    for (size_t i = 0; i < models.rows.count; i++) {
        struct gs_slice name = models.rows.items[i]->names[BY_MODEL];

        check_names_add(totals_is_unknown(models.rows.items[i]) ? &paths : &list, "%s",
                        name.len > 0 ? name.ptr : "a model without a name");
    }
    if (list.count > 0)
        check_put(lines, GROUP, "cost-unpriced", CHECK_WARNING, "gossamer get pricing -o yaml",
                  "these models were used today, but have no price, so budgets assume a high "
                  "one: %s",
                  check_names_text(&list));
    if (paths.count > 0)
        check_put(lines, GROUP, "cost-unknown-path", CHECK_WARNING, "gossamer cost",
                  "providers have accepted requests today whose usage the node cannot read, so the "
                  "cost may lack them: %s",
                  check_names_text(&paths));
    totals_clear(&models);
}

static void
put_findings(struct check_lines *lines, const struct node *n)
{
    const struct price_table *prices = snapshot_current(n->hub)->prices;
    struct ledger *l = feature_state(n, GROUP);
    char day[GS_TIME_TEXT];

    put_unpriced(lines, l, prices);
    call_journal_put_findings(l->inquirer.journal, lines);
    if (prices && prices->has_mixed_currencies)
        check_put(lines, GROUP, "cost-currency", CHECK_ERROR, "gossamer get pricing -o yaml",
                  "Pricing objects name different currencies, but their amounts are added up");
    if (l->error.text[0])
        check_put(lines, GROUP, "cost-disk", CHECK_WARNING, "df -h",
                  "the totals of gossamer cost are not being saved: %s", l->error.text);
    if (l->cut_day + LIMITED_DAYS >= ledger_today(n))
        check_put(lines, GROUP, "cost-room", CHECK_WARNING, "gossamer cost --by caller,model",
                  "the totals of %s have too many callers and models, so some nodes are left out",
                  block_day_text(l->cut_day, day).ptr);
}

static void
put_metrics(const struct node *n, struct gs_buf *o)
{
    const struct ledger *l = feature_state(n, GROUP);

    metrics_value(o, "gossamer_cost_reports_failed_total", "counter",
                  "Reports of cost that a keeper has not acknowledged.", (double)l->keepers.failed);
    metrics_value(o, "gossamer_cost_totals_refused_total", "counter",
                  "Totals in the reports of other nodes that were malformed, or found no room.",
                  (double)l->refused);
}

const struct feature cost_feature = {
    .name = GROUP,
    .stage = FEATURE_HAS_MODEL,
    .create = ledger_new,
    .start = ledger_start_rounds,
    .save = ledger_save,
    .load = ledger_load,
    .on_event = ledger_on_event,
    .stop = ledger_stop,
    .before_leave = successor_find,
    .hand_over = ledger_hand_over,
    .on_drained = ledger_on_drained,
    .holds_counts = ledger_holds_counts,
    .free = ledger_free,
    .put_findings = put_findings,
    .put_metrics = put_metrics,
};
