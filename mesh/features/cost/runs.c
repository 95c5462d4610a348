/* runs.c - answers `gossamer cost --by run` and `gossamer why RUN` from the journals of all nodes.
 *
 * A run's calls may be on many nodes, and be among the dearest on only one of them. So the list
 * takes two rounds: each node names its dearest runs, and then reports its part of the leaders. */
#include "mesh/features/cost/runs.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/policy.h>
#include <gossamer/limits/spending.h>

#include "mesh/node/api/server.h"
#include "mesh/features/cost/answer.h"
#include "mesh/features/cost/run_tree.h"
#include "mesh/node/node.h"

/* ---- the list ---- */

struct listing {
    struct inquiry inquiry;
    struct admin_call *call;
    uint64_t seed;
    char leaders[JOURNAL_CANDIDATES * RUN_DIGITS];
};

static int
compare_runs(const void *left, const void *right)
{
    const struct call_row *a = *(struct call_row *const *)left;
    const struct call_row *b = *(struct call_row *const *)right;

    return totals_compare(a->n, b->n) ?: gs_slice_cmp(a->texts[CALL_RUN], b->texts[CALL_RUN]);
}

static void
add_part(struct call_row *run, const struct call_row *part)
{
    bool is_earlier = part->numbers[CALL_STARTED_MS] < run->numbers[CALL_STARTED_MS];

    if (is_earlier) {
        run->numbers[CALL_STARTED_MS] = part->numbers[CALL_STARTED_MS];
        run->texts[CALL_CALLER] = part->texts[CALL_CALLER];
    }
    if (part->texts[CALL_USER].len > 0 && (is_earlier || run->texts[CALL_USER].len == 0))
        run->texts[CALL_USER] = part->texts[CALL_USER];
    totals_add_numbers(run->n, part->n);
}

/* Returns the runs, the dearest first. Their texts point into the answers. */
static struct call_rows
join_parts(const struct listing *l)
{
    GS_MAP_LOCAL(by_id, l->seed);
    struct call_rows runs = { 0 };
    struct call_row part, *run;

    GS_VEC_EACH(const struct inquiry_answer, a, &l->inquiry.answers) {
        struct gs_slice rest = gs_buf_slice(&a->bytes);

        for (size_t i = 0; i < JOURNAL_CANDIDATES && messages_take_row(&rest, &part); i++) {
            if (!run_is_id(part.texts[CALL_RUN]))
                continue;
            if ((run = gs_map_find(&by_id, part.texts[CALL_RUN]))) {
                add_part(run, &part);
                continue;
            }
            run = *GS_VEC_PUSH(&runs) = memcpy(gs_alloc(sizeof(part)), &part, sizeof(part));
            (void)gs_map_put(&by_id, run->texts[CALL_RUN], run);
        }
    }
    GS_VEC_SORT(&runs, compare_runs);
    return runs;
}

static void
send_list(struct inquiry *q)
{
    struct listing *l = GS_CONTAINER(q, struct listing, inquiry);
    struct json_out *j = admin_json(l->call);
    struct call_rows runs = join_parts(l);
    uint64_t sums[TOTALS] = { 0 };
    char name[CALLER_NAME_MAX];

    answer_put_period(j, &q->question.filter);
    answer_put_currency(j, q->of->node);
    json_karr(j, "cost");
    for (size_t i = 0; i < runs.count && i < JOURNAL_RUNS_LISTED; i++) {
        const struct call_row *run = runs.items[i];

        json_obj(j);
        json_kslice(j, "run", run->texts[CALL_RUN]);
        json_kstr(j, "started",
                  gs_time_text(GS_MIN(run->numbers[CALL_STARTED_MS], UINT16_MAX * DAY_MS),
                               (char[GS_TIME_TEXT]){ 0 }));
        json_kslice(j, "caller", totals_printable(run->texts[CALL_CALLER], name));
        json_kslice(j, "user", totals_printable(run->texts[CALL_USER], name));
        answer_put_numbers(j, run->n);
        json_obj_end(j);
        totals_add_numbers(sums, run->n);
    }
    json_arr_end(j);
    answer_put_total(j, sums);
    json_kbool(j, "has_more", runs.count > JOURNAL_RUNS_LISTED);
    inquiry_put_gaps(q, q->question.filter.first * DAY_MS, j);
    admin_json_send(l->call);
    call_rows_clear(&runs);
    inquiry_fini(q);
    gs_free(l);
}

static void
ask_for_leaders(struct inquiry *q)
{
    struct listing *l = GS_CONTAINER(q, struct listing, inquiry);
    struct call_rows runs = join_parts(l);
    size_t count = GS_MIN(runs.count, (size_t)JOURNAL_CANDIDATES);

    for (size_t i = 0; i < count; i++)
        memcpy(l->leaders + i * RUN_DIGITS, runs.items[i]->texts[CALL_RUN].ptr, RUN_DIGITS);
    call_rows_clear(&runs);
    if (count == 0) {
        send_list(q);
        return;
    }
    inquiry_fini(q);
    q->question.topic = JOURNAL_RUNS;
    q->question.runs = gs_slice(l->leaders, count * RUN_DIGITS);
    q->done = send_list;
    inquiry_start(q->of, q);
}

void
runs_list(struct inquirer *inquirer, struct admin_call *c, const struct days_question *filter,
          uint64_t seed)
{
    struct listing *l = gs_alloc(sizeof(*l));

    *l = (struct listing){ { { JOURNAL_DEAREST, *filter }, .done = ask_for_leaders }, c, seed };
    inquiry_start(inquirer, &l->inquiry);
}

/* ---- one run ---- */

struct showing {
    struct inquiry inquiry;
    struct gs_work work; /* a run may have very many calls, so the thread pool arranges them */
    struct admin_call *call;
    struct run_tree tree;
    struct gs_buf lines;
};

static void
arrange(struct gs_work *w)
{
    struct showing *s = GS_CONTAINER(w, struct showing, work);

    GS_VEC_EACH(const struct inquiry_answer, a, &s->inquiry.answers)
        run_tree_add(&s->tree, a->node, gs_buf_slice(&a->bytes));
    run_tree_write(&s->tree, &(struct json_out){ &s->lines });
}

static void
send_tree(struct gs_work *w)
{
    struct showing *s = GS_CONTAINER(w, struct showing, work);
    const struct node *n = s->inquiry.of->node;
    struct json_out *j = admin_json(s->call);
    uint64_t now_ms = spending_wall_ms(n->spending, n->loop->now_ms);

    json_kslice(j, "run", s->inquiry.question.runs);
    if (s->tree.calls.count > 0) {
        json_ku64(j, "started_ms", s->tree.started_ms);
        json_ku64(j, "duration_ms", s->tree.ended_ms - s->tree.started_ms);
        json_kstr(j, "user", s->tree.user);
    }
    answer_put_currency(j, n);
    json_key(j, "calls");
    json_raw(j, gs_buf_slice(&s->lines));
    answer_put_total(j, s->tree.total);
    inquiry_put_gaps(&s->inquiry, s->tree.started_ms ?: now_ms - JOURNAL_DAYS * DAY_MS, j);
    admin_json_send(s->call);
    run_tree_fini(&s->tree);
    gs_buf_fini(&s->lines);
    inquiry_fini(&s->inquiry);
    gs_free(s);
}

static void
on_calls(struct inquiry *q)
{
    gs_work_start(q->of->node->loop, &GS_CONTAINER(q, struct showing, inquiry)->work);
}

void
runs_show(struct inquirer *inquirer, struct admin_call *c, struct gs_slice run, bool folds,
          uint64_t seed)
{
    struct showing *s = gs_alloc(sizeof(*s));

    *s = (struct showing){ { { JOURNAL_CALLS, .runs = run }, .done = on_calls },
                           { arrange, send_tree },
                           c,
                           { folds, seed },
                           { .max = TREE_RESPONSE_MAX } };
    inquiry_start(inquirer, &s->inquiry);
}
