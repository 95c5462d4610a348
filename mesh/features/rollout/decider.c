/* decider.c - gathers the counts of all nodes, and records decisions. Start reading at decide(). */
#include "mesh/features/rollout/decider.h"

#include <math.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/config/config.h"
#include "mesh/features/rollout/spenders.h"
#include "mesh/node/history/recorder.h"
#include "mesh/model/admin/reapply.h"
#include "mesh/model/catalog/catalog.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/peers/survey.h"
#include "mesh/node/history/journal.h"

#define TICK_MS 2000
#define TICK_MEMBER_MS 5 /* in a large mesh, the tick is this long for each member instead */
#define TICK_MAX_MS (JUDGE_RECENT_S * 1000) /* otherwise some counts would never be recent */
#define ASK_MS 1000
#define RANKS_MAX 30
/* A rollout ends if someone else changes the weights of its route. The weights must differ from the
 * rollout's for this long, because gossip may deliver the rollout's own change of the route later
 * than the decision that caused it. */
#define CHANGED_MS 1500
/* The stable version must be unhealthy for this long to count as gone, because after a partition it
 * may seem lost for a moment. */
#define GONE_MS 10000
/* How long decisions are kept if their Rollout is missing. The Rollout may still arrive. */
#define ORPHANS_MS 600000
#define ORPHANS_MAX 64   /* the most orphaned decisions that one change deletes */
#define TEMPLATES_MAX 16 /* the most pod templates of a canary that are remembered */
#define RELABELED "an operator has changed the labels of its subsets"

struct watched { /* what this process has seen of a run; all times are monotonic */
    char run[ROLLOUT_RUN_TEXT];
    enum rollout_state state;
    uint32_t step;
    bool is_paused, is_held;
    uint64_t step_ms; /* when this process first saw this state and step, or a new pod template */
    uint64_t templates[TEMPLATES_MAX]; /* the revisions of the canary's pods that it has seen */
    size_t template_count;
    uint64_t down_ms; /* the total time in which only the canary had no healthy instance */
    /* The next two fields hold the time since which their condition has been true, or 0 if it is
     * not true. */
    uint64_t changed_ms; /* Since when the route has had other weights than the rollout expects. */
    uint64_t gone_ms;    /* Since when the stable version has had no healthy instance. */
};

struct watch_list { /* an array of vec.h, sorted by run */
    struct watched *items;
    size_t count, cap;
};

struct decider {
    struct node *node;
    struct gs_timer timer;
    struct gs_timer tidying; /* for WeightOverrides that have ended */
    uint64_t last_end;       /* the number of the last such end that this process has logged */
    struct watch_list watched;
    struct survey *survey; /* NULL: none is in progress */
    struct runs counts;    /* of this node, and of the responses that were read so far */
    bool has_counted;      /* `counts` has those of this node */
    /* The last node with a lower id than this node's that has asked for this node's counts. */
    struct gs_id asker;
    /* When `asker` last asked for the counts. If no node has asked yet, when a rollout began to
     * need decisions. */
    uint64_t asked_ms;
    uint64_t orphans_ms;  /* since when there are orphaned decisions; 0: there are none */
    uint64_t observed_ms; /* the last tick */
    bool is_deciding, is_stopped;
};

/* ---- watching ---- */

static size_t
position(const struct watch_list *l, const char *run)
{
    return GS_VEC_LOWER_BOUND(l, w, strcmp(w->run, run) < 0);
}

static struct watched *
find(const struct watch_list *l, const char *run)
{
    size_t at = position(l, run);

    return at < l->count && strcmp(l->items[at].run, run) == 0 ? &l->items[at] : NULL;
}

static uint64_t
lasted_ms(const struct decider *d, uint64_t since_ms)
{
    GS_ASSERT(since_ms <= d->node->loop->now_ms);
    return since_ms > 0 ? d->node->loop->now_ms - since_ms : 0;
}

static void
track(const struct decider *d, uint64_t *since_ms, bool holds)
{
    if (!holds || *since_ms == 0)
        *since_ms = holds ? d->node->loop->now_ms : 0;
}

static void
log_progress(const struct decider *d, const struct rollout *r, const struct watched *before)
{
    static const char *const events[] = { NULL,
                                          "rollout.step",
                                          "rollout.refused",
                                          "rollout.ended",
                                          "rollout.promoted",
                                          "rollout.rolled_back",
                                          "rollout.promoted" };
    struct rollout_facts f = rollout_facts(d->node->model, r);
    const char *event = events[r->state];
    bool is_by_annotation =
        r->state == before->state && r->step == before->step && r->is_held != before->is_held;
    const struct journal_field fields[] = {
        journal_text("service", f.service),
        journal_text("ns", f.ns),
        journal_text("version", r->object->rollout.to.text),
        journal_text("by", r->last->node.text),
        journal_text("why", is_by_annotation ? GS_SLICE("the annotation " ROLLOUT_PAUSED)
                                             : r->last->reason.text),
        journal_number("percent", progress_percent(r)),
    };

    if (r->state == ROLLOUT_RUNNING && before->state == ROLLOUT_PENDING)
        event = "rollout.started";
    else if (r->state == ROLLOUT_RUNNING && before->step == r->step)
        event = progress_is_paused(r) ? "rollout.paused" : "rollout.resumed";
    if (event)
        journal_add(d->node->journal, gs_clock_wall_ms(),
                    r->state == ROLLOUT_ROLLED_BACK ? GS_LOG_WARN : GS_LOG_INFO, event, fields,
                    GS_COUNT(fields) - !progress_sets_percent(r));
}

/* Updates the list of the rollout runs that this process watches, and logs each change of their
 * progress. Returns true if a run is new to this process. The state in which a run is first seen is
 * not logged, because after a restart the node's former process has already logged it. */
static bool
update_watched(struct decider *d)
{
    bool has_new = false;
    struct watch_list now = { 0 };
    struct rollout r;

    for (size_t at = 0; progress_next(d->node->model, &at, &r);) {
        const struct watched *known = find(&d->watched, r.run);
        size_t place = position(&now, r.run);
        bool is_paused = progress_is_paused(&r);
        struct watched w = known ? *known : (struct watched){ .state = r.state, r.step, is_paused };
        bool has_moved = w.state != r.state || (r.state == ROLLOUT_RUNNING && w.step != r.step);

        if (has_moved || w.is_paused != is_paused)
            log_progress(d, &r, &w);
        if (has_moved || !known)
            w.step_ms = d->node->loop->now_ms;
        has_new = has_new || !known;
        memcpy(w.run, r.run, sizeof(w.run));
        w.state = r.state;
        w.step = r.step;
        w.is_paused = is_paused;
        w.is_held = r.is_held;
        *GS_VEC_INSERT(&now, place) = w;
    }
    gs_free(d->watched.items);
    d->watched = now;
    return has_new;
}

/* Do the run's records lack its labels, or the fact that those have changed? */
static bool
lacks_record(const struct decider *d, const struct rollout *r)
{
    struct rollout old;

    return progress_lacks_labels(d->node->model, r) ||
           progress_find_outdated(d->node->model, r, &old);
}

static bool
may_need_decision(const struct decider *d, const struct rollout *r)
{
    return r->state <= ROLLOUT_RUNNING || progress_is_unsettled(r) || lacks_record(d, r);
}

/* Updates how long each watched rollout has had a version without healthy instances, or a route
 * with unexpected weights. Returns whether any rollout may need a decision. */
static bool
observe(struct decider *d, uint64_t tick_ms)
{
    uint64_t passed_ms = lasted_ms(d, d->observed_ms);
    bool has_work = false;
    struct rollout r;

    d->observed_ms = d->node->loop->now_ms;
    for (size_t at = 0; progress_next(d->node->model, &at, &r);) {
        struct watched *w = find(&d->watched, r.run);
        struct rollout_facts f;

        if (!w || !may_need_decision(d, &r))
            continue;
        f = rollout_facts(d->node->model, &r);
        if (f.health[ROLLOUT_CANARY] == VERSION_DOWN &&
            f.health[ROLLOUT_STABLE] == VERSION_HEALTHY && gs_fsm_is(&d->node->phase, NODE_READY))
            w->down_ms += passed_ms < tick_ms ? passed_ms : tick_ms;
        track(d, &w->gone_ms, f.health[ROLLOUT_STABLE] != VERSION_HEALTHY);
        track(d, &w->changed_ms, r.state == ROLLOUT_RUNNING && f.has_service && !f.is_in_effect);
        has_work =
            has_work || r.state <= ROLLOUT_RUNNING || f.needs_settling || lacks_record(d, &r);
    }
    return has_work;
}

/* ---- counts ---- */

/* Do the member's requests follow our rollouts? Each site has its own. */
static bool
takes_part(const struct roster_node *r)
{
    return r->state != GOSSIP_LEFT && r->inbound.len > 0 && !r->is_in_other_site;
}

uint32_t
decider_members(const struct node *n)
{
    const struct roster_node *r;
    uint32_t count = 1;

    for (size_t at = 0; roster_next(n->peers.members, &at, &r);)
        count += takes_part(r);
    return count;
}

uint32_t
decider_full_members(const struct node *n)
{
    const struct roster_node *r;
    uint32_t count = 1;

    for (size_t at = 0; roster_next(n->peers.members, &at, &r);)
        count += takes_part(r) && !terms_are_limited(&r->terms);
    return count;
}

/* Returns the number of nodes of which a step needs a majority. That is the number of nodes at the
 * start of the rollout, or the present number if some have left or were forgotten since. */
static uint32_t
members_for(const struct decider *d, const struct rollout *r)
{
    uint32_t now = decider_members(d->node);

    return r->state == ROLLOUT_RUNNING && r->last->members.n < now ? r->last->members.n : now;
}

/* Some faults take time to show, so the step's time starts again when pods of a new template
 * become healthy. */
static void
watch_templates(const struct decider *d, struct watched *w, const struct revisions *present)
{
    GS_VEC_EACH(const uint64_t, revision, present) {
        if (!(*revision & REVISION_OF_TEMPLATE) || w->template_count == TEMPLATES_MAX ||
            GS_ANY(i, w->template_count, w->templates[i] == *revision))
            continue;
        if (w->template_count > 0)
            w->step_ms = d->node->loop->now_ms;
        w->templates[w->template_count++] = *revision;
    }
}

void
decider_count(struct decider *d, struct runs *out)
{
    bool is_running = false;
    struct rollout r;

    for (size_t at = 0; progress_next(d->node->model, &at, &r);) {
        struct watched *w = find(&d->watched, r.run);
        struct revisions present = { 0 };

        if (r.state == ROLLOUT_RUNNING)
            present = runs_present(d->node->model, &r, d->node->proxy);
        if (w)
            watch_templates(d, w, &present);
        runs_add_run(out, &r, w && w->step == r.step ? lasted_ms(d, w->step_ms) : 0, present);
        if (r.state == ROLLOUT_RUNNING)
            spenders_count(d->node->model, &r, recorder_history(d->node->recorder),
                           runs_find(out, r.run)->costs);
        is_running = is_running || r.state == ROLLOUT_RUNNING;
    }
    if (is_running)
        runs_add_traffic(out, recorder_history(d->node->recorder), gs_clock_wall_ms() / 1000,
                         &(struct sampler_source){ d->node->stat_names, d->node->proxy });
}

bool
decider_input(const struct decider *d, const struct rollout *r, const struct runs *c,
              struct judge_input *out)
{
    const struct run_counts *of = runs_find(c, r->run);
    const struct watched *w = find(&d->watched, r->run);
    struct rollout_facts f = rollout_facts(d->node->model, r);

    GS_ASSERT(r->state == ROLLOUT_RUNNING);
    GS_ASSERT(r->step < r->step_count && r->step_count <= ROLLOUT_STEPS_MAX);
    if (!of || !of->steps || of->step != r->step)
        return false;
    *out = (struct judge_input){ .step = r->step,
                                 .age_ms = of->age_ms,
                                 .step_ms = r->step_ms,
                                 .max_latency_ms = r->object->rollout.max_latency.ms,
                                 .max_cost = (double)r->object->rollout.max_cost.millionths / 1e6,
                                 .costs = costs_figures(of->costs),
                                 .answers = of->answers,
                                 .members = members_for(d, r),
                                 .is_paused = progress_is_paused(r),
                                 .is_updating = of->present.is_updating,
                                 .versions = { r->last->stable.text, r->last->canary.text },
                                 .health = { f.health[0], f.health[1] },
                                 .down_ms = w ? w->down_ms : 0 };
    memcpy(out->percents, r->steps, sizeof(out->percents));
    memcpy(out->recent, of->steps[0], sizeof(out->recent));
    memcpy(out->braked, of->braked, sizeof(out->braked));
    memcpy(out->held, of->held, sizeof(out->held));
    memcpy(out->gone, of->gone, sizeof(out->gone));
    memcpy(out->counts, of->steps + 1, (r->step + 1) * sizeof(*of->steps));
    return true;
}

/* ---- writing ---- */

/* The records of one change. They are written in one transaction, with one exception: if the last
 * op stores a RolloutDecision, that op is written separately, after the others. */
struct writing {
    struct gossip_call call;
    struct gs_arena arena;
    const char *site;             /* only while the ops are added */
    struct gs_version if_version; /* for an op that must not overwrite a newer version */
    struct gossip_op ops[ORPHANS_MAX];
    size_t count;
};

static void
run_writing(struct gossip_call *call, struct gossip *g, uint64_t now_ms, uint64_t wall_ms)
{
    struct writing *w = GS_CONTAINER(call, struct writing, call);
    struct gossip_put_result results[GS_COUNT(w->ops)];
    const struct gossip_op *last = &w->ops[w->count - 1];
    bool is_apart = w->count > 1 && last->kind == POLICY_ROLLOUT_DECISION && !last->remove;
    struct gs_why why;
    gs_err e = is_apart ? gossip_check_room(g, w->ops, w->count, &why) : GS_E_OK;

    if (e == GS_E_OK)
        e = gossip_put(g, now_ms, wall_ms, w->ops, w->count - is_apart, results, &why);
    if (e == GS_E_OK && is_apart)
        e = gossip_put(g, now_ms, wall_ms, last, 1, results, &why);
    if (e == GS_E_LIMIT)
        LOG_ERROR("rollout.not_recorded", "why=\"%s\"", why.text);
}

static void
free_writing(struct gossip_call *call)
{
    struct writing *w = GS_CONTAINER(call, struct writing, call);

    gs_arena_fini(&w->arena);
    gs_free(w);
}

/* An empty value deletes the object. */
static void
add_op(struct writing *w, struct model_key k, struct gs_slice value)
{
    char object[POLICY_KEY_TEXT];
    struct gs_slice key = site_key(w->site, gs_slice_str(policy_key(k.kind, k.ns, k.name, object)),
                                   gs_arena_bytes(&w->arena, SITE_KEY_TEXT));

    GS_ASSERT(w->count < GS_COUNT(w->ops));
    w->ops[w->count++] = (struct gossip_op){ (uint16_t)k.kind, key, gs_arena_copy(&w->arena, value),
                                             .remove = value.len == 0 };
}

/* if_version: NULL, or the version that the only object of the change must still have. */
static void
write_change_if(struct decider *d, const struct model_change *c,
                const struct gs_version *if_version)
{
    struct writing *w = gs_zalloc(sizeof(*w));
    bool fits = true;
    GS_BUF_LOCAL(value, OBJECT_BYTES_MAX);

    w->call = (struct gossip_call){ .run = run_writing, .done = free_writing };
    w->site = d->node->config->site;
    gs_arena_init(&w->arena, NULL, 0, 4096);
    for (size_t i = 0; i < c->delete_count; i++)
        add_op(w, c->deletes[i], GS_SLICE(""));
    for (size_t i = 0; i < c->object_count && fits; i++) {
        const struct policy_object *o = c->objects[i];

        gs_buf_clear(&value);
        fits = policy_encode(o, &value) == GS_E_OK;
        add_op(w, (struct model_key){ o->kind, o->ns, o->name }, gs_buf_slice(&value));
    }
    GS_ASSERT(w->count > 0); /* run_writing() reads the last op */
    if (if_version) {
        w->if_version = *if_version;
        w->ops[0].if_version = &w->if_version;
    }
    if (fits) {
        gossip_loop_call(d->node->peers.gossip, &w->call);
        return;
    }
    LOG_ERROR("rollout.not_recorded", "why=\"the route would exceed %d bytes\"", OBJECT_BYTES_MAX);
    free_writing(&w->call);
}

static void
write_change(struct decider *d, const struct model_change *c)
{
    write_change_if(d, c, NULL);
}

/* Writes a rollout's decision and the changed route as separate transactions. The decision to roll
 * back is written first, so that it does not wait for a large route. Any other decision is written
 * only after its route, because once the decision is stored, nothing would repeat a failed write of
 * the route. */
static void
write_apart(struct decider *d, struct model_change c, enum rollout_state state)
{
    if (state == ROLLOUT_ROLLED_BACK && c.object_count > 0 &&
        c.objects[c.object_count - 1]->kind == POLICY_ROLLOUT_DECISION)
        write_change(d, &(struct model_change){ &c.objects[--c.object_count], 1 });
    if (c.object_count + c.delete_count > 0)
        write_change(d, &c);
}

/* Plans and writes a decision about a rollout. If the planning fails, the next tick tries again. A
 * failure to start the rollout is not logged, because the rollout's status shows the reason. */
static void
make_move(struct decider *d, const struct rollout *r, struct rollout_move move)
{
    struct model_change change = { .force = true };
    GS_PROBLEMS_LOCAL(problems);
    GS_ARENA_LOCAL(arena, 4096);

    GS_ASSERT(move.state != ROLLOUT_PENDING || move.records_request);
    move.node = d->node->config->node;
    if (rollout_plan(d->node->model, r, &move, &arena, &change, &problems) == GS_E_OK)
        write_apart(d, change, move.state);
    else if (r->state != ROLLOUT_PENDING)
        LOG_WARN("rollout.blocked", "object=%.*s/%.*s why=\"%s\"", GS_SLICE_FMT(r->object->ns),
                 GS_SLICE_FMT(r->object->name), problems.items[0].message);
}

/* ---- deciding ---- */

static void
decide_running(struct decider *d, const struct rollout *r, const struct runs *c, bool is_informed)
{
    struct judge_input in;
    struct verdict v;

    if (!decider_input(d, r, c, &in))
        return;
    v = judge(&in);
    if (v.action == JUDGE_ROLL_BACK)
        make_move(d, r, (struct rollout_move){ ROLLOUT_ROLLED_BACK, .reason = v.reason });
    else if (v.action == JUDGE_PASS && is_informed && r->step + 1 < r->step_count)
        make_move(d, r, (struct rollout_move){ ROLLOUT_RUNNING, r->step + 1, .reason = v.reason });
    else if (v.action == JUDGE_PASS && is_informed)
        make_move(d, r, (struct rollout_move){ ROLLOUT_PROMOTED, .reason = v.reason });
}

/* kubectl writes the objects of a commit one after the other. A Rollout that comes first must not
 * start with the labels of the last release. */
static bool
awaits_commit(const struct decider *d, const struct rollout *r, const struct rollout_facts *f)
{
    return f->awaits_subsets || (policy_source(r->object).len > 0 &&
                                 lasted_ms(d, find(&d->watched, r->run)->step_ms) < CHANGED_MS);
}

/* Returns why a running rollout that no longer sets the weights is over, or NULL if it may go on. A
 * service that has no route at all may only be waiting for the route's new name. */
static const char *
why_over(const struct decider *d, const struct rollout *r, const struct rollout_facts *f)
{
    uint64_t changed_ms = lasted_ms(d, find(&d->watched, r->run)->changed_ms);

    if (changed_ms < CHANGED_MS)
        return NULL;
    if (progress_is_relabeled(d->node->model, r))
        return RELABELED;
    if (f->has_route && r->labeled && r->labeled->canary_labels.place.given &&
        !progress_subset(d->node->model, r, r->last->canary.text))
        return "an operator has renamed or deleted the canary's subset";
    if (f->has_route)
        return "an operator has changed the weights";
    return changed_ms >= OVERRIDE_UNUSED_MS ? "an operator has deleted its route" : NULL;
}

/* Can the end that an annotation asks for be carried out now? Otherwise the request stays, so a
 * pending rollout is promoted once it has started. */
static bool
may_end_as_requested(const struct decider *d, const struct rollout *r,
                     const struct rollout_facts *f)
{
    GS_ARENA_LOCAL(arena, 512);
    bool can_end = r->state == ROLLOUT_PENDING ? r->requested == ROLLOUT_ROLLED_BACK
                                               : r->state == ROLLOUT_RUNNING && f->is_in_effect;

    return r->requested != ROLLOUT_PENDING && can_end &&
           !rollout_why_unsafe(d->node->model, r, r->requested, &arena);
}

/* Makes the next decision about one rollout, if there is one. A node that was away may have an old
 * view of the rollout, and must not change a route because of that. So a node decides only if it is
 * *informed*: most full nodes have responded to its survey, and none of them has seen more
 * decisions about this rollout. The exception is a rollback, because the judge has found harm or
 * an annotation asks for it. */
static void
decide(struct decider *d, const struct rollout *r, const struct runs *c)
{
    const struct run_counts *of = runs_find(c, r->run);
    const struct watched *w = find(&d->watched, r->run);
    struct rollout_facts f = rollout_facts(d->node->model, r);
    uint32_t members = members_for(d, r), full = decider_full_members(d->node);
    bool is_informed = 2 * (of->answers - of->limited) > (full < members ? full : members) &&
                       of->decisions == r->decisions;
    const char *needless = rollout_why_needless(d->node->model, r);
    bool is_aborted = r->state == ROLLOUT_RUNNING && r->requested == ROLLOUT_ROLLED_BACK &&
                      of->decisions == r->decisions;
    struct rollout_move move = { ROLLOUT_PENDING };
    struct rollout old;

    GS_ASSERT(of->limited < of->answers);
    if (is_informed && progress_find_outdated(d->node->model, r, &old))
        make_move(
            d, &old,
            (struct rollout_move){ ROLLOUT_ENDED, .settled = old.settled, .is_outdated = true,
                                   .reason = old.state == ROLLOUT_RUNNING ? RELABELED : NULL });
    if ((is_informed || is_aborted) && progress_lacks_request(r) && !may_end_as_requested(d, r, &f))
        make_move(d, r, (struct rollout_move){ r->state, .records_request = true });
    if (f.is_second)
        move = (struct rollout_move){ ROLLOUT_REFUSED,
                                      .reason = "another rollout of this service had not ended" };
    else if (needless && !f.awaits_subsets && lasted_ms(d, w->step_ms) >= CHANGED_MS)
        move = (struct rollout_move){ ROLLOUT_ENDED, .reason = needless };
    else if (may_end_as_requested(d, r, &f) && (is_informed || is_aborted))
        move = rollout_end_move(r, r->requested);
    else if (r->state == ROLLOUT_PENDING && !needless && !awaits_commit(d, r, &f))
        move = (struct rollout_move){ ROLLOUT_RUNNING, .members = decider_members(d->node),
                                      .reason = "both versions have a healthy instance" };
    else if (is_informed && (f.lacks_marks || progress_lacks_labels(d->node->model, r)))
        move = (struct rollout_move){ ROLLOUT_RUNNING };
    else if (r->state == ROLLOUT_RUNNING && f.is_in_effect)
        decide_running(d, r, c, is_informed);
    else if (r->state == ROLLOUT_RUNNING && why_over(d, r, &f))
        move = (struct rollout_move){ ROLLOUT_ENDED, .reason = why_over(d, r, &f) };
    else if (f.needs_settling && f.health[ROLLOUT_STABLE] == VERSION_HEALTHY)
        move = (struct rollout_move){ ROLLOUT_ROLLED_BACK, .corrects_route = f.routes_to_canary,
                                      .settled = f.routes_to_canary ? 0 : r->promotions + 1 };
    else if (f.needs_settling && r->promotions > 0 && f.health[ROLLOUT_STABLE] == VERSION_DOWN &&
             lasted_ms(d, w->gone_ms) >= GONE_MS)
        move = (struct rollout_move){ ROLLOUT_KEPT,
                                      .reason = "another node has rolled it back at the same time, "
                                                "but the old version has no healthy instance" };
    move.corrects_route &= is_informed;
    if (move.state != ROLLOUT_PENDING &&
        (is_informed || (is_aborted && move.state == ROLLOUT_ROLLED_BACK)))
        make_move(d, r, move);
}

static bool
may_decide(const struct node *n)
{
    bool is_serving = n->proxy && n->duty == NODE_ACTIVE && gs_fsm_is(&n->phase, NODE_READY);

    return is_serving && n->peers.gossip && !terms_are_limited(&n->config->invite);
}

/* The counts of the current survey. This node's own counts are added at the first use, so they are
 * as recent as the responses. */
static struct runs *
counts_of(struct decider *d)
{
    if (!d->has_counted)
        decider_count(d, &d->counts);
    d->has_counted = true;
    return &d->counts;
}

static enum survey_piece
read_counts(void *arg, const struct survey_answer *from, size_t *at, size_t *cost)
{
    return runs_read(counts_of(arg), from, at, cost);
}

static void
end_survey(struct decider *d)
{
    survey_free(d->survey);
    d->survey = NULL;
    runs_fini(&d->counts);
    d->has_counted = false;
}

/* Decides about each rollout once the survey is over. Reading the responses can take several turns
 * of the loop. A run that has begun meanwhile has no counts, or is not watched until the next
 * flush, and waits for the next survey. */
static void
on_answers(void *arg)
{
    struct decider *d = arg;
    struct runs counts = *counts_of(d);
    struct rollout r;

    d->counts = (struct runs){ 0 };
    end_survey(d);
    for (size_t at = 0; may_decide(d->node) && progress_next(d->node->model, &at, &r);) {
        if (may_need_decision(d, &r) && runs_find(&counts, r.run) && find(&d->watched, r.run))
            decide(d, &r, &counts);
    }
    runs_fini(&counts);
}

/* How many live full members of our site have a lower id. */
static unsigned
rank_of(const struct node *n)
{
    const struct roster_node *r;
    unsigned rank = 0;

    for (size_t at = 0; rank < RANKS_MAX && roster_next(n->peers.members, &at, &r) &&
                        memcmp(&r->id, &n->id, sizeof(r->id)) < 0;)
        rank += gossip_is_live(r->state) && takes_part(r) && !terms_are_limited(&r->terms);
    return rank;
}

static void
ask_all(struct decider *d)
{
    char path[sizeof(COUNTS_PATH) + GS_ID_TEXT + 4], id[GS_ID_TEXT];

    GS_ASSERT(!d->survey);
    GS_ASSERT(!d->has_counted && d->counts.count == 0); /* otherwise counts would be added twice */
    (void)snprintf(path, sizeof(path), COUNTS_PATH "?by=%s", gs_id_text(&d->node->id, id));
    d->survey = survey_start(&d->node->peers,
                             &(struct survey_options){ .path = path,
                                                       .wait_ms = ASK_MS,
                                                       .is_post = true,
                                                       .only_own_site = true,
                                                       .nodes_max = decider_members(d->node),
                                                       .done = on_answers,
                                                       .arg = d,
                                                       .read = read_counts });
}

/* Deletes decisions whose Rollout is gone or has changed. Returns whether it found any orphans. */
static bool
sweep_orphans(struct decider *d)
{
    struct orphan all[ORPHANS_MAX];
    struct model_key old[ORPHANS_MAX];
    struct model_change change = { .deletes = old };
    size_t count = progress_orphans(d->node->model, all, GS_COUNT(all));
    bool is_due;

    track(d, &d->orphans_ms, count > 0);
    is_due = lasted_ms(d, d->orphans_ms) >= ORPHANS_MS + rank_of(d->node) * TICK_MS;
    for (size_t i = 0; i < count && may_decide(d->node); i++) {
        /* If a Rollout was replaced with a different one, its decisions are deleted at once.
         * Otherwise they would apply again if an operator restored the former Rollout. */
        if ((all[i].is_replaced && d->is_deciding) ||
            (is_due && all[i].time_ms + ORPHANS_MS < gs_clock_wall_ms()))
            old[change.delete_count++] = all[i].key;
    }
    if (change.delete_count > 0)
        write_change(d, &change);
    return count > 0;
}

/* The deciding node asks the other nodes for their counts in each tick. If no such request has come
 * for two ticks and the longest time that a survey can take, the node with the second lowest id
 * takes over. That is 5 s in a small mesh. Each further node waits one tick longer. */
static void
on_tick(struct gs_timer *t)
{
    struct decider *d = GS_CONTAINER(t, struct decider, timer);
    unsigned rank = rank_of(d->node);
    double members =
        fmin(decider_members(d->node), (double)roster_count_live(d->node->peers.members));
    uint64_t tick_ms = (uint64_t)fmin(fmax(members * TICK_MEMBER_MS, TICK_MS), TICK_MAX_MS);
    uint64_t survey_ms = (uint64_t)fmin(ceil(members / SURVEY_WINDOW) * ASK_MS, SURVEY_MS);
    bool has_work = observe(d, tick_ms);

    track(d, &d->asked_ms, has_work);
    d->is_deciding = has_work && may_decide(d->node) &&
                     (rank == 0 || lasted_ms(d, d->asked_ms) >= survey_ms + (rank + 1) * tick_ms);
    if (d->is_deciding && !d->survey)
        ask_all(d);
    gs_loop_disarm(d->node->loop, t);
    if (sweep_orphans(d) || has_work)
        gs_loop_arm(d->node->loop, t, tick_ms);
}

/* ---- WeightOverrides that have ended ---- */

static void
log_ends(struct decider *d)
{
    for (const struct override_end *e; (e = overrides_next_end(d->node->model, &d->last_end));) {
        const struct journal_field fields[] = {
            journal_text("name", gs_slice_str(e->name)),
            journal_text("ns", gs_slice_str(e->ns)),
            journal_text("now", gs_slice_str(e->text)),
        };

        journal_add(d->node->journal, gs_clock_wall_ms(), GS_LOG_INFO, "override.ended", fields,
                    GS_COUNT(fields));
    }
}

/* Each node waits a tick longer than the one before it, so usually only one writes. */
static uint64_t
tidy_delay_ms(const struct decider *d)
{
    return (uint64_t)rank_of(d->node) * TICK_MS;
}

static void
plan_tidying(struct decider *d, uint64_t at_least_ms)
{
    uint64_t due_ms = UINT64_MAX, now_ms = d->node->loop->now_ms;

    GS_VEC_EACH(const struct override_entry, e, &d->node->model->objects.overrides.table)
        due_ms = GS_MIN(due_ms, overrides_due_ms(e));
    gs_loop_disarm(d->node->loop, &d->tidying);
    if (due_ms != UINT64_MAX)
        gs_loop_arm(d->node->loop, &d->tidying,
                    GS_MAX(due_ms + tidy_delay_ms(d), now_ms + at_least_ms) - now_ms);
}

/* An operator's `split` may replace the WeightOverride meanwhile, so the write names its
 * version. */
static bool
tidy_override(struct decider *d, const struct override_entry *e, uint64_t until_ms, bool sees_all)
{
    struct model_change change;
    struct model_object stored;
    GS_ARENA_LOCAL(arena, 4096);

    if (!model_find_object(d->node->model, POLICY_WEIGHT_OVERRIDE, e->ns, e->name, &stored))
        return false;
    reapply_tidy(d->node->model, e, until_ms, sees_all, &arena, &change);
    if (change.object_count + change.delete_count > 0)
        write_change_if(d, &change, &stored.active_version);
    return change.object_count + change.delete_count > 0;
}

static void
on_tidying(struct gs_timer *t)
{
    struct decider *d = GS_CONTAINER(t, struct decider, tidying);
    const struct node *n = d->node;
    uint64_t until_ms = n->loop->now_ms - GS_MIN(tidy_delay_ms(d), n->loop->now_ms);
    bool sees_all = !n->hides_record || !n->may_lack_routes(n);
    size_t written = 0;

    GS_VEC_EACH(const struct override_entry, e, &n->model->objects.overrides.table) {
        bool may_be_unseen = !sees_all && e->service.len == 0;

        if (may_decide(n) && written < ORPHANS_MAX && !may_be_unseen &&
            overrides_due_ms(e) <= until_ms)
            written += tidy_override(d, e, until_ms, sees_all);
    }
    plan_tidying(d, TICK_MS);
}

/* ---- the interface ---- */

void
decider_on_asked(struct decider *d, const struct gs_id *by)
{
    if (memcmp(by, &d->node->id, sizeof(*by)) >= 0 && !terms_are_limited(&d->node->config->invite))
        return;
    d->asker = *by;
    d->asked_ms = d->node->loop->now_ms;
    d->is_deciding = false;
}

struct gs_slice
decider_name(const struct decider *d, char out[GS_ID_TEXT])
{
    return d->is_deciding ? gs_slice_str(d->node->config->node)
                          : roster_label(d->node->peers.members, &d->asker, out);
}

void
decider_on_change(struct decider *d)
{
    struct orphan orphan;

    if (d->is_stopped)
        return;
    log_ends(d);
    plan_tidying(d, LOOP_TICK_MS);
    /* If there is a new run, drop the pending tick, so that the timer is armed below with a short
     * delay. */
    if (update_watched(d))
        gs_loop_disarm(d->node->loop, &d->timer);
    if (!gs_timer_armed(&d->timer) &&
        (d->watched.count > 0 || progress_orphans(d->node->model, &orphan, 1) > 0))
        gs_loop_arm(d->node->loop, &d->timer, LOOP_TICK_MS);
}

void *
decider_new(struct node *n)
{
    struct decider *d = gs_zalloc(sizeof(*d));

    d->node = n;
    gs_timer_init(&d->timer, on_tick);
    gs_timer_init(&d->tidying, on_tidying);
    decider_on_change(d);
    return d;
}

void
decider_stop(void *self)
{
    struct decider *d = self;

    d->is_stopped = true;
    gs_loop_disarm(d->node->loop, &d->tidying);
    gs_loop_disarm(d->node->loop, &d->timer);
    end_survey(d);
}

void
decider_free(void *self)
{
    struct decider *d = self;

    gs_free(d->watched.items);
    gs_free(d);
}
