/* runs.c - reads the counts of rollouts from the history, and merges other nodes' counts. */
#include "mesh/features/rollout/runs.h"

#include <gossamer/base/alloc.h>
#include <gossamer/proxy.h>

#include "mesh/model/config/json.h"

#define NUMBER_MAX (UINT64_C(1) << 48) /* so that the sum of all members cannot overflow */

void
runs_fini(struct runs *c)
{
    for (size_t i = 0; i < c->count; i++) {
        gs_free(c->items[i].steps);
        gs_free(c->items[i].costs);
        gs_free(c->items[i].present.items);
    }
    gs_free(c->items);
    *c = (struct runs){ 0 };
}

static size_t
position(const struct runs *c, struct gs_slice run)
{
    return GS_VEC_LOWER_BOUND(c, item, gs_slice_cmp(gs_slice_str(item->run), run) < 0);
}

static struct run_counts *
find(const struct runs *c, struct gs_slice run)
{
    size_t at = position(c, run);

    return at < c->count && gs_slice_eq(gs_slice_str(c->items[at].run), run) ? &c->items[at] : NULL;
}

const struct run_counts *
runs_find(const struct runs *c, const char *run)
{
    return find(c, gs_slice_str(run));
}

struct revisions
runs_present(const struct model *m, const struct rollout *r, const struct proxy *p)
{
    return rollout_revisions(m, r, proxy_revision, p);
}

void
runs_add_run(struct runs *c, const struct rollout *r, uint64_t age_ms, struct revisions present)
{
    size_t at = position(c, gs_slice_str(r->run));
    struct run_counts *to = GS_VEC_INSERT(c, at);

    GS_ASSERT(r->step < ROLLOUT_STEPS_MAX);
    *to = (struct run_counts){ .answers = 1,
                               .decisions = r->decisions,
                               .is_pending = r->state == ROLLOUT_PENDING,
                               .step = r->step,
                               .age_ms = age_ms,
                               .present = present };
    memcpy(to->run, r->run, sizeof(to->run));
    (void)progress_series(r, to->series);
    if (r->state != ROLLOUT_RUNNING)
        return;
    to->steps = gs_calloc(r->step + 2, sizeof(*to->steps));
    to->costs = gs_zalloc(sizeof(*to->costs));
}

struct reading {
    struct runs *runs;
    uint64_t recent_s; /* entries of the history from this time on are recent */
    struct tally tally;
};

/* Returns the run that a series of the history belongs to, or NULL if the series is not about a
 * running rollout. An older build has named its series after the run alone. */
static struct run_counts *
owner_of(const struct reading *r, const struct history_key *key, bool *is_canary)
{
    struct gs_slice name = key->texts[HISTORY_SERVICE], run = gs_slice_before(name, '-');
    struct run_counts *of = key->direction == STAT_ROLLOUT ? find(r->runs, run) : NULL;

    *is_canary = gs_slice_eq(key->texts[HISTORY_SUBSET], GS_SLICE("1"));
    if (!of || !of->steps)
        return NULL;
    return name.len == run.len || gs_slice_eq(name, gs_slice_str(of->series)) ? of : NULL;
}

/* Is the series about this step, and about a revision of the canary that has no healthy instance
 * now? A series has no revision if an older build has counted it, or if there were too many. */
static bool
is_gone(const struct run_counts *of, const struct history_key *key)
{
    uint64_t revision;

    return key->port == of->step && gs_slice_to_u64(key->texts[HISTORY_VERSION], &revision) &&
           !rollout_has_revision(&of->present, revision);
}

static void
add_tally(uint64_t *counts, const struct tally *t)
{
    counts[JUDGE_STARTED] += tally_get(t, TALLY_FIRST_ATTEMPTS);
    counts[JUDGE_FINISHED] += tally_get(t, TALLY_REQUESTS);
    counts[JUDGE_FAILED] += tally_get(t, TALLY_FAILED);
    counts[JUDGE_CLIENT_ERRORS] += tally_get(t, TALLY_CLIENT_ERRORS);
    counts[JUDGE_SCORES] += tally_get(t, TALLY_SCORES + SCORE_COUNT);
    counts[JUDGE_SCORE_SUM] += tally_get(t, TALLY_SCORES + SCORE_SUM);
    /* In the history, a square of 1 is STAT_SCORE_ONE squared. The sum of a busy step would then
     * exceed NUMBER_MAX. Rounding up can only make the judge more careful. */
    counts[JUDGE_SCORE_SQUARES] +=
        (tally_get(t, TALLY_SCORES + SCORE_SQUARES) + STAT_SCORE_ONE - 1) / STAT_SCORE_ONE;
    for (unsigned i = 0; i < STAT_MARKS; i++)
        counts[JUDGE_MARKS + i] += tally_get(t, TALLY_MARKS + i);
}

static void
add_entry(void *arg, const struct history_entry *e)
{
    struct reading *r = arg;
    bool is_canary;
    struct run_counts *to = owner_of(r, e->key, &is_canary);

    if (!to || !tally_decode(&r->tally, e->tally))
        return;
    if (e->key->port == ROLLOUT_STEPS_MAX + to->step && e->time_s + JUDGE_RECENT_S >= r->recent_s)
        add_tally(to->braked[is_canary], &r->tally);
    if (e->key->port == ROLLOUT_STEPS_MAX + to->step)
        add_tally(to->held[is_canary], &r->tally);
    if (e->key->port <= to->step)
        add_tally(to->steps[1 + e->key->port][is_canary], &r->tally);
    if (e->key->port == to->step && e->time_s >= r->recent_s)
        add_tally(to->steps[0][is_canary], &r->tally);
    if (is_gone(to, e->key))
        add_tally(to->gone, &r->tally);
}

static void
add_open(void *arg, const struct sample *s)
{
    bool is_canary;
    struct run_counts *to = owner_of(arg, &s->key, &is_canary);

    if (to && s->key.port <= to->step)
        to->steps[1 + s->key.port][is_canary][JUDGE_OPEN] += s->active;
}

/* Adds this node's counts from its history, which has a series for each run, step and version. The
 * field `port` of a series' key is reused to store the step. ROLLOUT_STEPS_MAX is added to it for
 * requests that were sent while the canary was braked, that is, got fewer requests than its weight
 * (proxy/exchange/canary.h). Because the step is in the key, a wrong clock cannot move counts to
 * another step. It affects only which counts are recent. The history drops all counts after a
 * day. */
void
runs_add_traffic(struct runs *c, const struct history *h, uint64_t now_s,
                 const struct sampler_source *open)
{
    struct reading r = { c, now_s - JUDGE_RECENT_S };

    history_each(h, 0, UINT64_MAX, add_entry, &r);
    sampler_totals(open, add_open, &r);
    gs_free(r.tally.items);
}

static uint64_t
number_of(const struct tree *t)
{
    uint64_t n;

    return t && t->kind == TREE_SCALAR && gs_slice_to_u64(t->text, &n) && n < NUMBER_MAX ? n : 0;
}

static uint64_t *
number_at(const struct run_counts *r, size_t i)
{
    return r->steps && i / JUDGE_COUNTS / ROLLOUT_ROLES <= r->step + 1
               ? &r->steps[i / JUDGE_COUNTS / ROLLOUT_ROLES][i / JUDGE_COUNTS % ROLLOUT_ROLES]
                          [i % JUDGE_COUNTS]
               : NULL;
}

static void
merge_set(uint64_t (*to)[JUDGE_COUNTS], const struct tree *set)
{
    for (size_t i = 0; i < set->count && i / JUDGE_COUNTS < ROLLOUT_ROLES; i++)
        to[i / JUDGE_COUNTS][i % JUDGE_COUNTS] += number_of(set->items[i]);
}

void
runs_merge(struct runs *c, const struct tree *item, enum runs_from from)
{
    const struct tree *steps = tree_list(item, "steps"), *gone = tree_list(item, "gone");
    struct run_counts *to = find(c, gs_slice_str(tree_text(item, "run")));
    uint64_t age_ms = number_of(tree_find(item, "age_ms"));
    uint32_t decisions = (uint32_t)number_of(tree_find(item, "decisions"));
    bool is_same_step = to && number_of(tree_find(item, "step")) == to->step;

    if (!to)
        return;
    GS_ASSERT(to->limited < to->answers); /* this node counts among the answers */
    to->answers++;
    if (from == RUNS_FROM_LIMITED)
        to->limited++;
    else if (decisions > to->decisions)
        to->decisions = decisions;
    if (is_same_step && age_ms > to->age_ms)
        to->age_ms = age_ms;
    for (size_t i = is_same_step ? 0 : ROLLOUT_ROLES * JUDGE_COUNTS;
         i < steps->count && number_at(to, i); i++)
        *number_at(to, i) += number_of(steps->items[i]);
    if (to->costs)
        costs_merge(to->costs, tree_list(item, "costs"));
    if (!is_same_step)
        return;
    merge_set(to->braked, tree_list(item, "braked"));
    merge_set(to->held, tree_list(item, "held"));
    for (size_t i = 0; i < gone->count && i < JUDGE_COUNTS; i++)
        to->gone[i] += number_of(gone->items[i]);
}

enum survey_piece
runs_read(struct runs *c, const struct survey_answer *from, size_t *at, size_t *cost)
{
    struct run_counts *of;
    GS_ARENA_LOCAL(arena, 4096);
    struct tree *item;
    gs_err e = tree_next_item(from->body, "counts", at, &arena, &item, cost);

    if (e != GS_E_OK)
        return e == GS_E_NOT_FOUND ? SURVEY_END : SURVEY_INVALID;
    of = find(c, gs_slice_str(tree_text(item, "run")));
    if (!(of && gs_id_eq(&of->last, &from->id)))
        runs_merge(c, item, from->is_limited ? RUNS_FROM_LIMITED : RUNS_FROM_FULL);
    if (of)
        of->last = from->id;
    return SURVEY_PIECE;
}

static void
write_set(struct json_out *j, const char *key, const uint64_t (*set)[JUDGE_COUNTS])
{
    json_karr(j, key);
    for (size_t i = 0; i / JUDGE_COUNTS < ROLLOUT_ROLES; i++)
        json_u64(j, set[i / JUDGE_COUNTS][i % JUDGE_COUNTS]);
    json_arr_end(j);
}

void
runs_write(const struct runs *c, struct json_out *j)
{
    for (const struct run_counts *r = c->items; r && r < c->items + c->count; r++) {
        json_obj(j);
        json_kstr(j, "run", r->run);
        json_ku64(j, "decisions", r->decisions);
        if (r->steps) {
            json_ku64(j, "step", r->step);
            json_ku64(j, "age_ms", r->age_ms);
            json_karr(j, "steps");
            for (size_t i = 0; number_at(r, i); i++)
                json_u64(j, *number_at(r, i));
            json_arr_end(j);
            write_set(j, "braked", r->braked);
            write_set(j, "held", r->held);
            json_karr(j, "gone");
            for (size_t i = 0; i < JUDGE_COUNTS; i++)
                json_u64(j, r->gone[i]);
            json_arr_end(j);
            costs_write(r->costs, j);
        }
        json_obj_end(j);
    }
}
