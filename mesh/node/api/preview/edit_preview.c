/* edit_preview.c - gathers the calls for the preview of an edit, has predict.c decide about each
 * kind of them, and reports the results as warnings and as JSON. */
#include "mesh/node/api/preview/edit_preview.h"

#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/cluster.h>
#include <gossamer/limits/access.h>
#include <gossamer/limits/io.h>

#include "mesh/node/api/check/check_lines.h"
#include "mesh/node/api/edit.h"
#include "mesh/node/api/preview/present.h"
#include "mesh/node/api/preview/seen_calls.h"
#include "mesh/model/config/config.h"
#include "mesh/model/catalog/catalog.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/endpoints.h"

/* The part of PREVIEW_MS that is for deciding. A dry run gets more, but all of it is one turn of
 * the loop. */
#define DECIDE_MS 30
#define DRY_RUN_DECIDE_MS 150
#define MARGIN_MS (2 * LOOP_TICK_MS)
#define COMPILED_BYTES_MAX (64u << 20) /* of the rulesets that one preview builds */
/* This many calls and instances are tested without a look at the clock, so that a busy machine does
 * not void a small preview. */
#define STEPS_MIN (2 * PREVIEW_WARNINGS_MAX)

static const char *const result_texts[] = { "denied",  "unknown",   "bypasses",
                                            "allowed", "unchanged", "still_denied" };

struct row {
    const struct seen_call *call;
    size_t number; /* its place in seen_calls.all */
    struct prediction is;
    bool is_next; /* `call` is no record, but the caller's next call, at a present instance */
};

struct edit_preview {
    struct edit *edit;
    void (*done)(struct edit *e, void *arg);
    void *arg;
    struct seen_calls *seen;
    GS_VEC(struct row) rows;    /* of the affected endpoints, by result and then by number */
    uint64_t calls, open;       /* that were tested, at any endpoint */
    struct check_names guarded; /* the services and nodes at which the edit turns the guard on */
    unsigned warnings;          /* about single callers, including those that were left out */
};

/* ---- deciding ---- */

static struct model_trial *
new_trial(const struct edit *e)
{
    return model_trial_new(e->node->model, &(struct model_change){ e->objects, e->object_count,
                                                                   e->deletes, e->delete_count });
}

static int
compare_rows(const void *x, const void *y)
{
    const struct row *a = x, *b = y;

    return GS_CMP(a->is.result, b->is.result) ?: GS_CMP(a->number, b->number);
}

/* A call that was refused anyway matters only if it would be allowed now. One whose body is just
 * arriving will have its tool in a moment, so it is no reason for doubt. */
static bool
matters(const struct seen_call *c, struct prediction is)
{
    if (is.result == PREDICT_UNKNOWN && seen_is(c, SEEN_BODY, SEEN_MCP_ARRIVING))
        return false;
    return is.result != PREDICT_UNAFFECTED &&
           (c->allowed + c->open > 0 || is.result == PREDICT_ALLOWED);
}

static bool
is_in_group(const struct row *r, const struct row *first)
{
    const struct gs_slice *a = r->call->texts, *b = first->call->texts;

    return r->is.result == first->is.result && gs_slice_eq(a[SEEN_SERVICE], b[SEEN_SERVICE]) &&
           gs_slice_eq(a[SEEN_CALLER], b[SEEN_CALLER]) &&
           gs_slice_eq(a[SEEN_SOURCE], b[SEEN_SOURCE]);
}

/* If a caller's real calls have a result, its next calls with that result would only inflate the
 * counts. The rows must be sorted. */
static void
drop_needless_rows(struct edit_preview *p)
{
    struct row *rows = p->rows.items;
    size_t kept = 0;

    for (size_t at = 0, end; at < p->rows.count; at = end) {
        bool has_record = false;

        for (end = at; end < p->rows.count && is_in_group(&rows[end], &rows[at]); end++)
            has_record |= !rows[end].is_next;
        for (size_t i = at; i < end; i++) {
            if (!has_record || !rows[i].is_next)
                rows[kept++] = rows[i];
        }
    }
    p->rows.count = kept;
}

static void
add_row(struct edit_preview *p, struct row r)
{
    struct gs_arena *a = &p->seen->arena;

    if (!matters(r.call, r.is))
        return;
    if (r.is_next) {
        struct seen_call *copy = memcpy(gs_arena_alloc(a, sizeof(*copy)), r.call, sizeof(*copy));

        copy->texts[SEEN_SERVICE] = gs_arena_copy(a, copy->texts[SEEN_SERVICE]);
        copy->texts[SEEN_PORT] = gs_arena_copy(a, copy->texts[SEEN_PORT]);
        copy->texts[SEEN_LABELS] = gs_arena_copy(a, copy->texts[SEEN_LABELS]);
        r.call = copy;
    }
    r.is.why = r.is.why ? gs_arena_strdup(a, gs_slice_str(r.is.why)) : NULL;
    *GS_VEC_PUSH(&p->rows) = r;
}

struct deciding {
    struct predictor predictor;
    uint64_t until_ns, steps;
    bool is_exhausted;
};

static bool
is_exhausted(void *arg)
{
    struct deciding *d = arg;

    d->is_exhausted |= (++d->steps > STEPS_MIN && gs_clock_ns() > d->until_ns) ||
                       d->predictor.arena.total > COMPILED_BYTES_MAX;
    return d->is_exhausted;
}

/* A sync has all routes, but usually changes none of them. */
static bool
changes_routes(const struct edit *e)
{
    GS_EACH(const struct edit_outcome, o, e->outcomes, e->object_count + e->delete_count) {
        const struct object *stored =
            objects_named(&e->node->model->objects, o->key.kind, o->key.ns, o->key.name);
        const struct object_version *v = stored ? stored->active : NULL;

        if (!policy_kind_is_route(o->key.kind) && o->key.kind != POLICY_DESTINATION_RULE &&
            o->key.kind != POLICY_WEIGHT_OVERRIDE)
            continue;
        if (!v || !gs_slice_eq(v->overridden ? v->overridden->value : v->value, o->value))
            return true;
    }
    return false;
}

static void
note_guarded(struct edit_preview *p, const struct seen_call *c, struct gs_map *noted)
{
    struct gs_slice text =
        GS_ARENA_SLICE(&p->seen->arena, "%.*s on %.*s", GS_SLICE_FMT(c->texts[SEEN_SERVICE]),
                       GS_SLICE_FMT(c->texts[SEEN_CALLER]));

    if (!gs_map_put(noted, text, p))
        check_names_add(&p->guarded, "%s", text.ptr);
}

static void
decide_all(struct edit_preview *p)
{
    struct seen_calls *s = p->seen;
    uint64_t limit_ms = p->edit->dry_run ? DRY_RUN_DECIDE_MS : DECIDE_MS;
    struct deciding d = { .until_ns = gs_clock_ns() + limit_ms * UINT64_C(1000000) };
    struct model_trial *trial = new_trial(p->edit);
    struct present present = { &d.predictor, snapshot_current(s->node->hub), is_exhausted, &d,
                               changes_routes(p->edit) };
    GS_MAP_LOCAL(guarded, gs_rng_next(&s->node->loop->rng));

    predict_init(&d.predictor, p->edit->node->model, trial, s->domain);
    for (size_t i = 0; trial && i < s->all.count; i++) {
        const struct seen_call *c = s->all.items[i];
        struct prediction own, is;
        struct seen_call next;

        if (is_exhausted(&d)) {
            s->left_out += s->all.count - i;
            break;
        }
        own = predict_change(&d.predictor, c);
        if (seen_is_unguarded(c) && own.result == PREDICT_DENIED)
            note_guarded(p, c, &guarded);
        p->calls += c->allowed;
        p->open += seen_is_direct(c) ? 0 : c->open;
        add_row(p, (struct row){ c, i, own });
        is = present_predict(&present, c, own, &next);
        if (is.result != PREDICT_UNAFFECTED)
            add_row(p, (struct row){ &next, i, is, .is_next = true });
        s->left_out += d.is_exhausted; /* this call was tested only in part */
    }
    present_fini(&present);
    predict_fini(&d.predictor);
    model_trial_free(trial);
    GS_VEC_SORT(&p->rows, compare_rows);
    drop_needless_rows(p);
}

/* ---- warnings ---- */

struct group { /* the rows of one caller, service and result */
    const struct row *first;
    uint64_t calls, refused, connections, requests;
    struct check_names tools;
    struct gs_map tool_names; /* so that each is named once */
};

static void
add_to_group(struct group *g, const struct row *r)
{
    const struct seen_call *c = r->call;
    struct gs_slice tool = c->texts[SEEN_TOOL];

    g->calls += c->allowed;
    g->refused += r->is.was_denied ? c->refused : 0;
    *(seen_is(c, SEEN_METHOD, SEEN_TCP) ? &g->connections : &g->requests) += c->open;
    if (tool.len > 0 && !gs_map_put(&g->tool_names, tool, g))
        check_names_add(&g->tools, "%.*s", GS_SLICE_FMT(tool));
}

static const char *
count_text(struct gs_arena *a, uint64_t count, const char *noun)
{
    return gs_arena_printf(a, "%" PRIu64 " %s%s", count, noun, count == 1 ? "" : "s");
}

static const char *
open_text(struct gs_arena *a, const struct group *g)
{
    const char *connections = count_text(a, g->connections, "open connection");
    const char *requests = count_text(a, g->requests, "open request");

    if (g->connections > 0 && g->requests > 0)
        return gs_arena_printf(a, "%s and %s", connections, requests);
    if (g->connections > 0)
        return connections;
    return g->requests > 0 ? requests : NULL;
}

/* The service that stands for the pods' other ports is ours, so no operator would know its name. */
static const char *
callee_text(const struct seen_call *c, struct gs_arena *a)
{
    struct endpoints_key k;

    if (endpoints_key_parse(c->texts[SEEN_SERVICE], &k, NULL) == GS_E_OK &&
        cluster_is_pod_service(k.name, k.port))
        return gs_arena_printf(a, "pods in %.*s", GS_SLICE_FMT(k.ns));
    return gs_arena_strdup(a, c->texts[SEEN_SERVICE]);
}

static void
warn_direct(struct gs_problems *problems, const struct group *g, struct gs_arena *a)
{
    const struct seen_call *c = g->first->call;
    const char *subject = gs_arena_printf(
        a, "%.*s has %s straight to an instance of %.*s", GS_SLICE_FMT(c->texts[SEEN_CALLER]),
        count_text(a, g->connections, "connection"), GS_SLICE_FMT(c->texts[SEEN_SERVICE]));
    const char *cause = gs_slice_eq(gs_slice_str(g->first->is.why), GS_SLICE(PREDICT_GUARD))
                            ? PREDICT_GUARD
                            : "STRICT";

    if (g->first->is.result == PREDICT_DENIED) {
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_DENIES,
                   "%s, and %s would refuse its next one", subject, cause);
        gs_problem_hint(problems, "let that host call the service through a node first");
    } else {
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_DIRECT,
                   "%s; %s would refuse it only once capture runs there", subject, cause);
        gs_problem_hint(problems, "let that host call through a node, and then start capture");
    }
}

static void
warn_denied(struct gs_problems *problems, const struct group *g, const char *between,
            struct gs_arena *a)
{
    const struct seen_call *c = g->first->call;
    const char *open = open_text(a, g);

    if (g->calls == 0)
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_DENIES, "this change would end %s %s: %s",
                   open, between, g->first->is.why);
    else
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_DENIES,
                   "this change would have denied %s %s%s%s: %s", count_text(a, g->calls, "call"),
                   between, open ? ", and would end " : "", open ?: "", g->first->is.why);
    if (!seen_is(c, SEEN_SOURCE, SEEN_FROM_VERIFIED) || seen_is(c, SEEN_CALLER, STAT_OTHER))
        gs_problem_hint(problems, "if these calls are wanted, give that client an identity first");
    else if (g->first->is.has_rule)
        gs_problem_hint(problems,
                        "if these calls are wanted, exempt the principal %.*s from that rule",
                        GS_SLICE_FMT(seen_principal(c)));
    else
        gs_problem_hint(problems, "if these calls are wanted, allow the principal %.*s",
                        GS_SLICE_FMT(seen_principal(c)));
}

/* Returns a text such as "3 calls and 1 open connection". */
static const char *
calls_and_open_text(struct gs_arena *a, const struct group *g)
{
    const char *open = open_text(a, g), *calls;

    if (g->calls == 0)
        return open ?: "";
    calls = count_text(a, g->calls, "call");
    return open ? gs_arena_printf(a, "%s and %s", calls, open) : calls;
}

static void
warn_group(struct edit_preview *p, struct group *g)
{
    struct gs_problems *problems = &p->edit->problems;
    const struct seen_call *c = g->first->call;
    enum predict_result result = g->first->is.result;
    const char *between;
    GS_ARENA_LOCAL(a, 1024);

    if (result > PREDICT_ALLOWED || (result == PREDICT_ALLOWED && g->refused == 0) ||
        ++p->warnings > PREVIEW_WARNINGS_MAX)
        return;
    between =
        gs_arena_printf(&a, "of %s to %s", seen_calls_caller(p->seen, c, &a), callee_text(c, &a));
    if (g->tools.count > 0 && result != PREDICT_ALLOWED)
        between = gs_arena_printf(&a, "%s (MCP tools: %s)", between, check_names_text(&g->tools));
    if (seen_is_direct(c)) {
        warn_direct(problems, g, &a);
    } else if (result == PREDICT_DENIED) {
        warn_denied(problems, g, between, &a);
    } else if (result == PREDICT_ALLOWED) {
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_ADMITS,
                   "this change would have allowed %s %s",
                   count_text(&a, g->refused, "refused call"), between);
    } else {
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_UNTESTED,
                   "cannot tell whether this change denies %s %s: the history has no %s",
                   calls_and_open_text(&a, g), between, g->first->is.why);
        gs_problem_hint(
            problems,
            "apply it with the annotation istio.io/dry-run first, and watch gossamer authz");
    }
}

static void
warn_incomplete(const struct edit_preview *p)
{
    struct gs_problems *problems = &p->edit->problems;
    struct check_names nodes = { .count = 0 };

    GS_VEC_EACH(const struct seen_missing, m, &p->seen->missing)
        check_names_add(&nodes, "%s (it %s)", m->node, m->why);
    if (nodes.count > 0) {
        GS_PROBLEM(
            problems, GS_SEV_WARNING, CODE_POLICY_UNTESTED,
            "cannot tell whether this change denies calls to the instances on these nodes: %s",
            check_names_text(&nodes));
        gs_problem_hint(problems, p->edit->dry_run
                                      ? "gossamer members"
                                      : "--dry-run waits longer for nodes that are only slow");
    }
    if (p->seen->left_out > 0) {
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_UNTESTED,
                   "cannot tell whether this change denies %" PRIu64
                   " further kinds of calls, which were beyond a limit",
                   p->seen->left_out);
        gs_problem_hint(problems, "use --dry-run, with the objects of one namespace at a time");
    }
}

static void
warn_all(struct edit_preview *p)
{
    for (size_t i = 0; i < p->rows.count;) {
        struct group g = { &p->rows.items[i] };

        while (i < p->rows.count && is_in_group(&p->rows.items[i], g.first))
            add_to_group(&g, &p->rows.items[i++]);
        warn_group(p, &g);
        gs_map_fini(&g.tool_names);
    }
    if (p->warnings > PREVIEW_WARNINGS_MAX) {
        GS_PROBLEM(&p->edit->problems, GS_SEV_WARNING, CODE_POLICY_UNTESTED,
                   "%u further warnings about callers are not shown",
                   p->warnings - PREVIEW_WARNINGS_MAX);
        gs_problem_hint(&p->edit->problems, "-o json lists their calls");
    }
    warn_incomplete(p);
    if (p->guarded.count == 0)
        return;
    GS_PROBLEM(&p->edit->problems, GS_SEV_NOTE, CODE_POLICY_GUARDS,
               "this change turns the guard on for %s, so other hosts and other local users can no "
               "longer connect directly",
               check_names_text(&p->guarded));
    gs_problem_hint(&p->edit->problems,
                    "capture.guard_users lists local users that may, such as an exporter's");
}

/* ---- callers that the model lacks ---- */

static void
drop_warning(struct gs_problems *problems, const char *file, struct policy_place at)
{
    GS_EACH(struct gs_problem, x, problems->items, problems->count) {
        if (x->line == at.line && x->column == at.column &&
            strcmp(x->code, CODE_POLICY_NO_CALLER) == 0 && strcmp(x->file ?: "", file ?: "") == 0) {
            gs_problems_remove(problems, x);
            return;
        }
    }
}

/* The check of a change warns of a principal that no known workload has, because it may be
 * misspelled. But the model lacks the jobs of other nodes and the callers that are not running. If
 * such a caller has made a call, its name is right, so this takes the warning back. */
static void
drop_warnings_of_seen_callers(struct edit_preview *p)
{
    struct edit *e = p->edit;
    struct gs_map seen = { 0 };
    GS_ARENA_LOCAL(a, 1024);

    GS_VEC_EACH_POINTER(const struct seen_call, c, &p->seen->all) {
        struct gs_slice rest = seen_principal(c), domain;

        if (seen_is(c, SEEN_SOURCE, SEEN_FROM_VERIFIED) && !gs_map_put(&seen, rest, p) &&
            gs_slice_cut(&rest, '/', &domain) && gs_slice_eq(domain, p->seen->domain))
            (void)gs_map_put(&seen, GS_ARENA_SLICE(&a, "cluster.local/%.*s", GS_SLICE_FMT(rest)),
                             p);
    }
    for (size_t i = 0; i < e->object_count && e->problems.dropped == 0; i++) {
        if (e->objects[i]->kind != POLICY_AUTHORIZATION)
            continue;
        GS_VEC_EACH(const struct az_rule, rule, &e->objects[i]->authz.rules) {
            GS_VEC_EACH(const struct az_from, from, &rule->from) {
                GS_VEC_EACH(const struct policy_text, name, &from->source.principals.any) {
                    if (gs_map_find(&seen, name->text))
                        drop_warning(&e->problems, e->objects[i]->file, name->place);
                }
            }
        }
    }
    gs_map_fini(&seen);
}

/* ---- JSON ---- */

static void
row_json(const struct edit_preview *p, const struct row *r, struct json_out *j)
{
    const struct seen_call *c = r->call;
    bool has_principal =
        seen_is(c, SEEN_SOURCE, SEEN_FROM_VERIFIED) && !seen_is(c, SEEN_CALLER, STAT_OTHER);
    struct endpoints_key service;
    GS_ARENA_LOCAL(a, 512);

    if (endpoints_key_parse(c->texts[SEEN_SERVICE], &service, NULL) != GS_E_OK)
        GS_UNREACHABLE("seen_calls.c has parsed it");
    json_obj(j);
    json_kstr(j, "result", result_texts[r->is.result]);
    json_kslice(j, "namespace", service.ns);
    json_kslice(j, "service", service.name);
    json_ku64(j, "port", service.port);
    json_kslice(j, "labels", c->texts[SEEN_LABELS]);
    json_kstr(j, "caller", seen_calls_caller(p->seen, c, &a));
    json_kslice_optional(j, "principal", has_principal ? seen_principal(c) : GS_SLICE_NONE);
    if (seen_is_direct(c))
        json_kbool(j, "direct", true);
    json_kslice(j, "method", c->texts[SEEN_METHOD]);
    json_kslice(j, "body", c->texts[SEEN_BODY]);
    json_kslice_optional(j, "tool", c->texts[SEEN_TOOL]);
    json_ku64(j, "calls", c->allowed);
    json_ku64(j, "open", c->open);
    json_ku64(j, "refused", c->refused);
    json_kstr_optional(j, "why", r->is.why);
    json_obj_end(j);
}

static void
totals_json(const struct edit_preview *p, enum predict_result result, struct json_out *j)
{
    uint64_t calls = 0, open = 0;

    GS_VEC_EACH(const struct row, r, &p->rows) {
        calls += r->is.result == result ? r->call->allowed : 0;
        open += r->is.result == result ? r->call->open : 0;
    }
    json_kobj(j, result_texts[result]);
    json_ku64(j, "calls", calls);
    json_ku64(j, "open", open);
    json_obj_end(j);
}

void
edit_preview_json(const struct edit_preview *p, struct json_out *j)
{
    enum predict_result worst;

    if (!p)
        return;
    worst = p->rows.count > 0 ? p->rows.items[0].is.result : PREDICT_ALLOWED;
    if (worst > PREDICT_UNKNOWN)
        worst = p->seen->missing.count + p->seen->left_out > 0 ? PREDICT_UNKNOWN : PREDICT_ALLOWED;
    json_kobj(j, "preview");
    json_kstr(j, "result", result_texts[worst]);
    json_kobj(j, "tested");
    json_ku64(j, "calls", p->calls);
    json_ku64(j, "open", p->open);
    json_obj_end(j);
    totals_json(p, PREDICT_DENIED, j);
    totals_json(p, PREDICT_UNKNOWN, j);
    seen_calls_json(p->seen, j);
    if (p->rows.count > PREVIEW_ROWS_MAX)
        json_ku64(j, "unlisted", p->rows.count - PREVIEW_ROWS_MAX);
    json_karr(j, "calls");
    GS_EACH(const struct row, r, p->rows.items, GS_MIN(p->rows.count, PREVIEW_ROWS_MAX))
        row_json(p, r, j);
    json_arr_end(j);
    json_obj_end(j);
}

/* ---- start and end ---- */

static struct model_key
key_at(const struct edit *e, size_t i)
{
    if (i >= e->object_count)
        return e->deletes[i - e->object_count];
    return (struct model_key){ e->objects[i]->kind, e->objects[i]->ns, e->objects[i]->name };
}

bool
edit_preview_is_wanted(const struct edit *e)
{
    return GS_ANY(i, e->object_count + e->delete_count, policy_kind_is_security(key_at(e, i).kind));
}

/* Narrows the question to what the edit can affect, so that the nodes send less. */
static void
narrow(const struct edit *e, struct seen_query *q)
{
    bool is_wide = false;

    for (size_t i = 0; i < e->object_count + e->delete_count; i++) {
        struct model_key k = key_at(e, i);

        if (!policy_kind_is_security(k.kind))
            continue;
        is_wide |= gs_slice_eq(k.ns, gs_slice_str(e->node->config->root_namespace)) ||
                   (q->ns.len > 0 && !gs_slice_eq(q->ns, k.ns));
        q->ns = k.ns;
        q->with_direct |= k.kind == POLICY_PEER_AUTHENTICATION || k.kind == POLICY_AUTHORIZATION;
    }
    q->with_unguarded = q->with_direct;
    q->ns = is_wide ? GS_SLICE("") : q->ns;
}

static void
on_gathered(void *arg)
{
    struct edit_preview *p = arg;

    decide_all(p);
    drop_warnings_of_seen_callers(p);
    warn_all(p);
    p->done(p->edit, p->arg);
}

void
edit_preview_start(struct edit *e, void (*done)(struct edit *e, void *arg), void *arg)
{
    struct model_trial *trial = edit_preview_is_wanted(e) ? new_trial(e) : NULL;
    struct seen_query q = { .trusts_limited = true, .done = on_gathered };

    if (!trial) {
        done(e, arg);
        return;
    }
    model_trial_free(trial); /* the model may change while the nodes are asked */
    q.arg = e->preview = gs_alloc(sizeof(*e->preview));
    *e->preview = (struct edit_preview){ e, done, arg };
    q.limit_ms = e->dry_run ? PREVIEW_DRY_RUN_MS : PREVIEW_MS - DECIDE_MS - MARGIN_MS;
    narrow(e, &q);
    e->preview->seen = seen_calls_start(e->node, &q);
}

void
edit_preview_free(struct edit_preview *p)
{
    if (!p)
        return;
    seen_calls_free(p->seen);
    gs_free(p->rows.items);
    gs_free(p);
}
