/* api.c - the routes that show the status of rollouts, carry out an operator's commands, and give
 * this node's counts to the deciding node. No route starts a rollout; `apply` of a Rollout does.
 *
 *     GET  /api/v1/rollouts[?service=&namespace=]   their state, with the counts of all nodes
 *     POST /api/v1/rollouts/COMMAND                 {"service", "namespace"}; parameters as for
 *                                                   apply. COMMAND: pause, resume, promote or abort
 *     POST /api/v1/rollout-counts[?by=NODE]         for other nodes: runs.h */
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/prices.h>

#include "mesh/node/api/edit.h"
#include "mesh/node/api/check/check_lines.h"
#include "mesh/node/api/gather.h"
#include "mesh/node/api/metrics.h"
#include "mesh/model/config/config.h"
#include "mesh/model/config/json.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"
#include "mesh/features/rollout/decider.h"

/* ---- counts ---- */

static void
write_counts(struct node *n, void *arg GS_UNUSED, struct json_out *j)
{
    struct runs counts = { 0 };

    decider_count(decider_of(n), &counts);
    runs_write(&counts, j);
    runs_fini(&counts);
}

void
api_rollout_counts(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct gs_slice by;
    struct gs_id id;

    if (admin_query(r, "by", &by) && gs_id_parse(&id, by) == GS_E_OK)
        decider_on_asked(decider_of(n), &id);
    gather_reply(n, c, &(struct gather){ "counts", .local = write_counts });
}

#define ROLLBACK_NEWS_MS 3600000 /* for so long, `check` reports a rollback */

static void
put_findings(struct check_lines *l, const struct node *n)
{
    struct rollout r;

    for (size_t at = 0; !l->only_own && progress_next(n->model, &at, &r);) {
        struct gs_slice service = r.object->rollout.host.text, ns = r.object->ns;
        GS_ARENA_LOCAL(arena, 512);

        if (r.state != ROLLOUT_ROLLED_BACK || r.decided_ms + ROLLBACK_NEWS_MS < gs_clock_wall_ms())
            continue;
        check_about(l, "the rollback of %.*s/%.*s, run %s, is under an hour old", GS_SLICE_FMT(ns),
                    GS_SLICE_FMT(service), r.run);
        check_put(l, "policy", "rolled-back", CHECK_WARNING,
                  gs_arena_printf(&arena, "gossamer rollout status %.*s -n %.*s",
                                  GS_SLICE_FMT(service), GS_SLICE_FMT(ns)),
                  "version %.*s of %.*s/%.*s was rolled back: %.*s",
                  GS_SLICE_FMT(r.object->rollout.to.text), GS_SLICE_FMT(ns), GS_SLICE_FMT(service),
                  GS_SLICE_FMT(r.last->reason.text));
    }
}

static void
put_metrics(const struct node *n, struct gs_buf *out)
{
    struct rollout r;

    metrics_family(out, "gossamer_rollout_changed_timestamp_seconds", "gauge",
                   "When a rollout reached its state or its step, since 1970.");
    for (size_t at = 0; progress_next(n->model, &at, &r);) {
        metrics_label(out, "gossamer_rollout_changed_timestamp_seconds{rollout", r.object->name);
        metrics_label(out, ",namespace", r.object->ns);
        metrics_label(out, ",service", r.object->rollout.host.text);
        metrics_label(out, ",version", r.object->rollout.to.text);
        (void)gs_buf_printf(out, ",state=\"%s\"} %" PRIu64 "\n", progress_text(&r),
                            r.decided_ms / 1000);
    }
}

/* ---- status ---- */

struct status {
    struct node *node;
    struct gs_arena arena;
    struct gs_slice service, ns; /* empty: all */
    struct runs counts;
};

struct timed {
    uint64_t time_ms;
    const struct rollout_decision *d;
};

static int
compare_times(const void *x, const void *y)
{
    const struct timed *a = x, *b = y;

    /* Sort by state first. The higher state takes precedence, so the decision that is in effect
     * comes last. */
    return GS_CMP(a->d->state.n, b->d->state.n) ?: GS_CMP(a->time_ms, b->time_ms);
}

static void
write_decisions(struct status *s, const struct rollout *r, struct json_out *j)
{
    struct timed *all = gs_arena_alloc(&s->arena, (r->decisions + 1) * sizeof(*all));
    size_t count = 0;

    for (size_t at = 0;
         (all[count].d = progress_next_decision(s->node->model, r, &at, &all[count].time_ms));)
        count += all[count].d->reason.text.len > 0;
    GS_ASSERT(count <= r->decisions);
    qsort(all, count, sizeof(*all), compare_times);
    json_karr(j, "decisions");
    for (size_t i = 0; i < count; i++) {
        const struct rollout_decision *d = all[i].d;
        struct rollout then = *r;

        then.state = (enum rollout_state)d->state.n;
        then.step = d->step.n < r->step_count ? d->step.n : 0;
        json_obj(j);
        json_kdouble(j, "time", (double)all[i].time_ms / 1000);
        json_kstr(j, "state", progress_state_text(then.state, d->pauses.n));
        if (progress_sets_percent(&then))
            json_ku64(j, "percent", progress_percent(&then));
        json_kslice(j, "node", d->node.text);
        json_kslice(j, "reason", d->reason.text);
        json_obj_end(j);
    }
    json_arr_end(j);
}

static void
write_costs(const struct status *s, const struct cost_figures *f, struct json_out *j)
{
    static const char *const keys[ROLLOUT_ROLES] = { "stable_cost", "canary_cost" };

    if (f->of[ROLLOUT_STABLE].mean + f->of[ROLLOUT_CANARY].mean == 0)
        return;
    for (enum rollout_role k = 0; k < ROLLOUT_ROLES; k++) {
        if (f->of[k].requests > 0 && f->of[k].unpriced == 0)
            prices_put_json(j, keys[k],
                            (uint64_t)fmin(round(f->of[k].mean * NANOS_PER_UNIT), 1e18));
    }
    json_kbool(j, "cold_cache", f->is_cold);
    prices_put_currency(j, snapshot_current(s->node->hub)->prices);
}

static void
write_judged(const struct status *s, const struct rollout *r, struct json_out *j)
{
    static const char *const keys[ROLLOUT_ROLES][5] = {
        { "stable_requests", "stable_failed", "stable_step_requests", "stable_scores",
          "stable_score" },
        { "canary_requests", "canary_failed", "canary_step_requests", "canary_scores",
          "canary_score" },
    };
    const struct decider *d = decider_of(s->node);
    char id[GS_ID_TEXT];
    struct judge_input in;
    struct verdict v;

    json_kslice(j, "decider", decider_name(d, id));
    if (!decider_input(d, r, &s->counts, &in))
        return;
    v = judge(&in);
    if (v.action == JUDGE_WAIT)
        json_kstr(j, "waiting", v.reason);
    for (enum rollout_role k = 0; k < ROLLOUT_ROLES; k++) {
        json_ku64(j, keys[k][0], judge_total(&in, k, JUDGE_FINISHED));
        json_ku64(j, keys[k][1], judge_total(&in, k, JUDGE_FAILED));
        json_ku64(j, keys[k][2],
                  k == ROLLOUT_CANARY ? judge_present(&in, JUDGE_FINISHED)
                                      : in.counts[in.step][k][JUDGE_FINISHED]);
        if (judge_total(&in, k, JUDGE_SCORES) == 0)
            continue;
        json_ku64(j, keys[k][3], judge_total(&in, k, JUDGE_SCORES));
        json_kdouble(j, keys[k][4], judge_mean_score(&in, k));
    }
    write_costs(s, &in.costs, j);
    json_ku64(j, "step_age_ms", in.age_ms);
    json_kdouble(j, "unnoticed_percent", 100 * judge_unnoticed(&in));
}

/* Returns a text for the status if too few full nodes respond for a rollout to start. Returns NULL
 * if enough respond, or if this node is limited and so cannot ask them. */
static const char *
lacking_majority(struct status *s, const struct run_counts *of)
{
    uint32_t full = decider_full_members(s->node);

    if (!of || 2 * (of->answers - of->limited) > full ||
        terms_are_limited(&s->node->config->invite))
        return NULL;
    return gs_arena_printf(&s->arena,
                           "only %u of %u %snodes respond and support rollouts; "
                           "gossamer node forget --dead removes those that are gone",
                           of->answers - of->limited, full,
                           full < decider_members(s->node) ? "full " : "");
}

static void
write_rollout(struct status *s, const struct rollout *r, struct json_out *j)
{
    const struct rollout_spec *spec = &r->object->rollout;
    struct rollout_facts f = rollout_facts(s->node->model, r);
    const char *obstacle;

    json_obj(j);
    json_kslice(j, "name", r->object->name);
    json_kslice(j, "namespace", f.ns);
    json_kslice(j, "service", f.service);
    json_kstr(j, "run", r->run);
    json_kstr(j, "state", progress_text(r));
    json_kslice(j, "stable", r->last->stable.text);
    json_kslice(j, "canary", r->last->canary.place.given ? r->last->canary.text : spec->to.text);
    if (progress_sets_percent(r))
        json_ku64(j, "percent", progress_percent(r));
    json_ku64(j, "step", r->state == ROLLOUT_PENDING ? 0 : r->step + 1);
    json_karr(j, "steps");
    for (uint32_t i = 0; i < r->step_count; i++)
        json_u64(j, r->steps[i]);
    json_arr_end(j);
    json_ku64(j, "step_time_ms", r->step_ms);
    if (spec->max_latency.ms > 0)
        json_ku64(j, "max_latency_ms", spec->max_latency.ms);
    if (spec->max_cost.place.given)
        prices_put_json(j, "max_cost", spec->max_cost.millionths * NANOS_PER_MILLIONTH);
    json_kslice(j, "reason", r->last->reason.text);
    if (progress_has_other_canary(s->node->model, r))
        json_kbool(j, "outdated", true);
    if (f.awaits_subsets)
        json_kbool(j, "awaits_subsets", true);
    if (r->state == ROLLOUT_PENDING) {
        obstacle = rollout_obstacle(s->node->model, r, &s->arena);
        obstacle = obstacle ? obstacle : lacking_majority(s, runs_find(&s->counts, r->run));
        json_kstr(j, "waiting", obstacle ? obstacle : "it is about to start");
    } else if (r->state == ROLLOUT_RUNNING) {
        write_judged(s, r, j);
    }
    write_decisions(s, r, j);
    json_obj_end(j);
}

static void
merge_counts(void *arg, const struct tree *item)
{
    runs_merge(&((struct status *)arg)->counts, item, RUNS_FROM_FULL);
}

static void
merge_limited_counts(void *arg, struct tree *item, const struct survey_answer *from GS_UNUSED,
                     size_t *cost GS_UNUSED)
{
    runs_merge(&((struct status *)arg)->counts, item, RUNS_FROM_LIMITED);
}

static void
finish_status(void *arg, struct json_out *j)
{
    struct status *s = arg;
    const struct model *m = s->node->model;
    struct rollout r;

    json_karr(j, "rollouts");
    if (s->service.len > 0 &&
        rollout_find(m, s->service, s->ns.len > 0 ? s->ns : gs_slice_str(s->node->config->ns), &r))
        write_rollout(s, &r, j);
    for (size_t at = 0; s->service.len == 0 && progress_next(m, &at, &r);) {
        if (s->ns.len == 0 || gs_slice_eq(s->ns, r.object->ns))
            write_rollout(s, &r, j);
    }
    json_arr_end(j);
    runs_fini(&s->counts);
    gs_arena_fini(&s->arena);
    gs_free(s);
}

static bool
is_any_open(const struct runs *c)
{
    return GS_ANY(i, c->count, c->items[i].steps || c->items[i].is_pending);
}

void
api_rollouts(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct gs_slice service = GS_SLICE(""), ns = GS_SLICE("");
    struct status *s;
    struct json_out *j;

    if ((admin_query(r, "service", &service) && host_check(service, NULL) != GS_E_OK) ||
        (admin_query(r, "namespace", &ns) && !name_is_label(ns))) {
        admin_error(c, 400, "GS0400", "gossamer services lists them",
                    "not a valid service or namespace");
        return;
    }
    s = gs_zalloc(sizeof(*s));
    s->node = n;
    gs_arena_init(&s->arena, NULL, 0, 4096);
    s->service = gs_arena_copy(&s->arena, service);
    s->ns = gs_arena_copy(&s->arena, ns);
    decider_count(decider_of(n), &s->counts);
    if (is_any_open(&s->counts)) {
        gather_start(n, c,
                     &(struct gather){ .list = "counts",
                                       .path = COUNTS_PATH,
                                       .is_post = true,
                                       .only_own_site = true,
                                       .merge = merge_counts,
                                       .finish = finish_status,
                                       .arg = s,
                                       .merge_limited = merge_limited_counts });
        return;
    }
    j = admin_json(c);
    finish_status(s, j);
    admin_json_send(c);
}

/* ---- commands ---- */

enum command { PAUSE, RESUME, PROMOTE, ABORT, COMMANDS };

struct order {
    enum command command;
    struct gs_slice service, ns;
};

static enum rollout_state
end_of(enum command command)
{
    return command == PROMOTE ? ROLLOUT_PROMOTED : ROLLOUT_ROLLED_BACK;
}

/* Returns why the command is not possible; NULL: it is. */
static const char *
why_not(struct edit *e, const struct rollout *r, enum command command)
{
    const char *why;

    if (r->state > ROLLOUT_RUNNING)
        return gs_arena_printf(&e->arena, "the rollout is over: its state is %s",
                               progress_state_text(r->state, 0));
    if (r->state == ROLLOUT_PENDING && command != ABORT)
        return "the rollout has not started yet";
    if (command == RESUME && r->is_held)
        return "the annotation " ROLLOUT_PAUSED " of its Rollout pauses it, so remove that";
    if (command >= PROMOTE && !e->force &&
        (why = rollout_why_unsafe(e->node->model, r, end_of(command), &e->arena)))
        return gs_arena_printf(&e->arena, "%s; --force ignores that", why);
    return NULL;
}

static void
plan_command(struct edit *e)
{
    static const char *const reasons[] = { "an operator has paused it",
                                           "an operator has resumed it" };
    const struct order *o = e->plan_arg;
    struct rollout_move move;
    struct model_change change = { .force = e->force };
    const char *why = "the service has no rollout";
    struct rollout r;

    if (!rollout_find(e->node->model, o->service, o->ns, &r) ||
        (why = why_not(e, &r, o->command))) {
        GS_PROBLEM(&e->problems, GS_SEV_ERROR, CODE_POLICY_ROLLOUT, "%.*s: %s",
                   GS_SLICE_FMT(o->service), why);
        gs_problem_hint(&e->problems, "gossamer rollout status");
        return;
    }
    if (o->command <= RESUME && (r.pauses % 2 == 1) == (o->command == PAUSE))
        return;
    if (o->command <= RESUME)
        move = (struct rollout_move){ ROLLOUT_RUNNING, .pauses = r.pauses + 1,
                                      .reason = reasons[o->command] };
    else
        move = rollout_end_move(&r, end_of(o->command));
    move.node = e->node->config->node;
    if (rollout_plan(e->node->model, &r, &move, &e->arena, &change, &e->problems) == GS_E_OK)
        edit_set_change(e, &change);
}

void
api_rollout_command(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const names[COMMANDS] = { "pause", "resume", "promote", "abort" };
    struct edit *e = edit_begin(n, c, r, false);
    struct order *o;
    struct tree *doc;

    if (!e)
        return;
    e->plan = plan_command;
    e->plan_arg = o = gs_arena_zalloc(&e->arena, sizeof(*o));
    while (o->command < COMMANDS && !gs_slice_eq(r->rest, gs_slice_str(names[o->command])))
        o->command++;
    if (o->command == COMMANDS)
        edit_bad_field(e, NULL, "the commands are pause, resume, promote and abort");
    if (tree_parse_json(r->body, NULL, &e->arena, &doc, &e->problems) == GS_E_OK) {
        if (!edit_read_text(e, doc, "service", &o->service) ||
            host_check(o->service, NULL) != GS_E_OK)
            edit_bad_field(e, "service", "must be the name of a service");
        o->ns = edit_read_namespace(e, doc);
    }
    edit_run(e);
}

/* ---- the feature ---- */

static void
on_flush(void *self, const struct model_flush_result *f)
{
    if (f->activated > 0)
        decider_on_change(self);
}

const struct feature rollout_feature = {
    .name = "rollout",
    .stage = FEATURE_RUNNING,
    .create = decider_new,
    .on_flush = on_flush,
    .stop = decider_stop,
    .free = decider_free,
    .put_findings = put_findings,
    .put_metrics = put_metrics,
};
