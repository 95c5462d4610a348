/* rollout_ends.c - finds out whether an operator's change ends a running rollout. The route's own
 * weights apply again after that, so the canary may keep some requests without being judged.
 *
 * Suppose that a file has 90/10, and that `split` has given the stable version all requests before
 * the run. A commit of 100/0 then changes no compiled rule, although it takes the canary out. So
 * the decisions of a run have a *mark* for each rule that it steers: a hash of the rule's matches,
 * and one of the destinations and weights in its file. The run ends if a rule has the matches of a
 * mark, but other destinations or weights. A rule with new matches ends nothing. */
#include "mesh/model/admin/rollout.h"

#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/admin/rollout_rules.h"
#include "mesh/model/admin/sets.h"
#include "mesh/model/admin/shares.h"
#include "mesh/model/admin/split.h"
#include "mesh/model/records/codes.h"

#define MATCHES_DIGITS 8 /* the length of the first hash in a mark */

/* ---- the rules of a service, as they are written ---- */

struct marked_rule {
    struct gs_slice mark;
    bool is_steered;
};

struct steering { /* what the routes of one set of objects let a run do */
    const struct rollout *r;
    const struct catalog_service *service;
    const struct model_change *written; /* has the routes that are not stored yet */
    struct gs_arena *arena;
    bool has_rule; /* the run sets the weights of some rule */
    GS_VEC(struct marked_rule) rules;
};

static uint64_t
hash_object(const struct policy_object *o)
{
    GS_BUF_LOCAL(value, OBJECT_BYTES_MAX);

    return policy_encode(o, &value) == GS_E_OK ? gs_hash(value.ptr, value.len, 0) : 0;
}

/* The prefix "/" is no condition, and Kubernetes adds it to a rule without matches. */
static uint64_t
hash_vs_match(struct vs_match m)
{
    struct vs_rule rule = { .matches = { .items = &m, .count = 1, .place.given = true } };
    const struct policy_object o = { .kind = POLICY_VIRTUAL_SERVICE,
                                     .vs.rules = {
                                         .items = &rule, .count = 1, .place.given = true } };

    m.place.given = true;
    m.name = (struct policy_text){ .place.given = false };
    if (gs_slice_eq(m.uri.prefix.text, GS_SLICE("/")))
        m.uri = (struct vs_text_match){ .place.given = false };
    return hash_object(&o);
}

static uint64_t
hash_hr_match(enum policy_kind kind, struct hr_match m)
{
    struct hr_rule rule = { .matches = { .items = &m, .count = 1, .place.given = true } };
    const struct policy_object o = {
        .kind = kind, .route.rules = { .items = &rule, .count = 1, .place.given = true }
    };

    m.place.given = true;
    if (!gs_slice_among(m.path.type.text, "Exact RegularExpression"))
        m.path.type = (struct policy_text){ .place.given = false };
    if (!m.path.type.place.given && m.path.value.text.len <= 1)
        m.path = (struct hr_path){ .place.given = false };
    return hash_object(&o);
}

static uint32_t
hash_matches(const struct policy_object *route, size_t rule)
{
    const struct hr_rule *h =
        policy_kind_has_parents(route->kind) ? &route->route.rules.items[rule] : NULL;
    const struct vs_rule *v = h ? NULL : vs_rule_at(&route->vs, rule);
    const char *section = h ? "" : vs_rule_section(&route->vs, &rule);
    size_t count = h ? h->matches.count : v->matches.count;
    uint64_t sum = 0;

    for (size_t i = 0; i == 0 || i < count; i++)
        sum +=
            h ? hash_hr_match(route->kind, count > 0 ? h->matches.items[i] : (struct hr_match){ 0 })
              : hash_vs_match(count > 0 ? v->matches.items[i] : (struct vs_match){ 0 });
    return (uint32_t)gs_hash(section, strlen(section), sum);
}

/* The order of the destinations does not count. */
static uint32_t
hash_shares(const struct route_shares *all, size_t rule)
{
    uint64_t sum = 0;

    for (size_t i = GS_VEC_LOWER_BOUND(all, s, s->rule < rule);
         i < all->count && all->items[i].rule == rule; i++) {
        const struct route_share *to = &all->items[i];

        sum += gs_hash(to->subset.ptr, to->subset.len,
                       gs_hash(to->host.ptr, to->host.len, to->weight));
    }
    return (uint32_t)sum;
}

/* Returns the route as its file has it, without the weights of an override or of `split`. A route
 * that a command has generated has no file, so the result is then NULL. */
static const struct policy_object *
find_written(const struct steering *s, const struct model *m, const struct policy_object *route)
{
    const struct object *stored = objects_named(&m->objects, route->kind, route->ns, route->name);
    const struct policy_object *own = stored ? object_version_own(stored->active) : NULL;

    GS_EACH(const struct policy_object *const, o, s->written->objects, s->written->object_count) {
        if ((*o)->kind == route->kind && gs_slice_eq((*o)->ns, route->ns) &&
            gs_slice_eq((*o)->name, route->name))
            own = *o;
    }
    if (!own || policy_annotation(own, SET_GENERATED))
        return NULL;
    return split_applied_route(own, s->arena) ?: own;
}

/* A run that is only starting will steer each rule that has both of its versions. */
static bool
steers(const struct steering *s, const struct route_shares *all, size_t number)
{
    struct route_backend backends[ROUTE_BACKENDS_MAX];
    struct route_rule rule = { .backends = backends };

    for (size_t i = GS_VEC_LOWER_BOUND(all, to, to->rule < number);
         i < all->count && all->items[i].rule == number; i++) {
        const struct route_share *to = &all->items[i];

        if (rule.backend_count < ROUTE_BACKENDS_MAX)
            backends[rule.backend_count++] = (struct route_backend){ .weight = to->weight,
                                                                     .host = to->name.text,
                                                                     .subset_name = to->subset };
        rule.weight_total += to->weight;
    }
    return s->r->state == ROLLOUT_PENDING
               ? has_both_versions(s->r, &rule, s->service)
               : rollouts_match_rule(s->r, &rule, s->service, &(struct route_rollout){ 0 });
}

static bool
has_same_matches(struct gs_slice a, struct gs_slice b)
{
    return gs_slice_starts(b, gs_slice_head(a, MATCHES_DIGITS));
}

static void
read_route(struct steering *s, const struct analyze_set *set, const struct policy_object *route)
{
    const struct policy_object *written = find_written(s, set->m, route);
    struct route_shares effective = { 0 }, own = { 0 };
    size_t first = s->rules.count;

    shares_add(&effective, route, s->arena);
    if (written)
        shares_add(&own, written, s->arena);
    for (size_t i = 0; i < shares_count_rules(route) && analyze_spend(set, ROUTE_BACKENDS_MAX + i);
         i++) {
        struct marked_rule rule = { .is_steered = steers(s, &effective, i) };

        s->has_rule |= rule.is_steered;
        if (!written || i >= shares_count_rules(written))
            continue;
        rule.mark = GS_ARENA_SLICE(s->arena, "%08" PRIx32 "-%08" PRIx32, hash_matches(written, i),
                                   hash_shares(&own, i));
        /* A rule gets no requests if an earlier one has the same matches. */
        if (!GS_ANY(k, s->rules.count - first,
                    has_same_matches(rule.mark, s->rules.items[first + k].mark)))
            *GS_VEC_PUSH(&s->rules) = rule;
    }
    gs_free(effective.items);
    gs_free(own.items);
}

static const struct policy_object *
find_virtual_service(const struct analyze_set *set, struct gs_slice host)
{
    const struct analyze_object *found = NULL;

    ANALYZE_EACH_OF(i, set, host) {
        const struct analyze_object *a = &set->items[i];

        if (a->o->kind == POLICY_VIRTUAL_SERVICE &&
            (!found || object_precedence(a->o, a->born_hlc, found->o, found->born_hlc) < 0))
            found = a;
    }
    return found ? found->o : NULL;
}

/* The caller frees s->rules.items. */
static void
read_routes(struct steering *s, const struct analyze_set *set)
{
    struct gs_slice host = s->r->stored->active->hosts[0];
    const struct policy_object *route;

    if (!analyze_find_http_route(set, host) && (route = find_virtual_service(set, host)))
        read_route(s, set, route);
    for (size_t at = 0; (route = analyze_next_http_route(set, host, &at));)
        read_route(s, set, route);
}

/* ---- the marks in the decisions ---- */

static bool
is_changed(const struct steering *s, struct gs_slice mark)
{
    return GS_ANY(i, s->rules.count, has_same_matches(s->rules.items[i].mark, mark)) &&
           !GS_ANY(i, s->rules.count, gs_slice_eq(s->rules.items[i].mark, mark));
}

static bool
has_changed_rule(const struct steering *s, const struct analyze_set *set)
{
    const struct rollout_decision *d;
    uint64_t time_ms;

    for (size_t at = 0; (d = progress_next_decision(set->m, s->r, &at, &time_ms));) {
        if (analyze_spend(set, d->rules.count * s->rules.count) &&
            GS_ANY(i, d->rules.count, is_changed(s, d->rules.items[i].text)))
            return true;
    }
    return false;
}

static bool
is_recorded(const struct model *m, const struct rollout *r, struct gs_slice mark)
{
    const struct rollout_decision *d;
    uint64_t time_ms;

    for (size_t at = 0; (d = progress_next_decision(m, r, &at, &time_ms));) {
        if (GS_ANY(i, d->rules.count, gs_slice_eq(d->rules.items[i].text, mark)))
            return true;
    }
    return false;
}

struct rollout_marks
rollout_read_marks(const struct model *m, const struct rollout *r, const struct catalog_service *of,
                   struct gs_arena *a)
{
    const struct object_index *indexes[] = { &m->objects.http_routes, &m->objects.grpc_routes,
                                             &m->objects.virtual_services,
                                             &m->objects.connection_routes };
    struct steering s = { r, of, &(struct model_change){ 0 }, a };
    struct rollout_marks out = { 0 };
    struct analyze_set set;

    analyze_init(&set, m);
    for (size_t k = 0; k < GS_COUNT(indexes); k++) {
        struct object_range routes = objects_of_host(indexes[k], r->stored->active->hosts[0]);

        GS_EACH(const struct object_host, h, routes.items, routes.count)
            analyze_add(&set, h->o->active->object, h->o->active->born_hlc, false);
    }
    read_routes(&s, &set);
    out.has_changed_rule = has_changed_rule(&s, &set);
    out.items = gs_arena_alloc(a, (s.rules.count + 1) * sizeof(*out.items));
    GS_VEC_EACH(const struct marked_rule, rule, &s.rules) {
        if (rule->is_steered && out.count < OVERRIDE_RULES_MAX && !is_recorded(m, r, rule->mark))
            out.items[out.count++] = policy_text(rule->mark);
    }
    gs_free(s.rules.items);
    analyze_fini(&set);
    return out;
}

void
rollout_add_marks(const struct model *m, struct rollout r, struct rollout_decision *d,
                  struct gs_arena *a)
{
    struct service_range of = services_of(m, d->host.text, r.object->ns);
    struct rollout_marks marks = { 0 };

    r.last = d;
    if (of.count > 0)
        marks = rollout_read_marks(m, &r, of.items[0], a);
    if (marks.has_changed_rule)
        return;
    d->rules.items = marks.items;
    d->rules.count = marks.count;
    d->rules.place.given = marks.count > 0;
}

/* ---- `apply` and `delete` ---- */

static bool
is_in_effect(const struct analyze_set *set, const struct model_change *written,
             const struct rollout *r, const struct catalog_service *of)
{
    GS_ARENA_LOCAL(a, 4096);
    struct steering s = { r, of, written, &a };
    bool result;

    read_routes(&s, set);
    result = s.has_rule && !has_changed_rule(&s, set);
    gs_free(s.rules.items);
    return result;
}

static bool
has_rollout(const struct analyze_set *set, const struct rollout *r)
{
    ANALYZE_EACH_OF(i, set, r->stored->active->hosts[0]) {
        const struct policy_object *o = set->items[i].o;

        if (o->kind == POLICY_ROLLOUT && gs_slice_eq(o->ns, r->object->ns) &&
            gs_slice_eq(o->name, r->object->name))
            return true;
    }
    return false;
}

static bool
relabels(const struct analyze_set *before, const struct analyze_set *after, const struct rollout *r,
         struct gs_slice version)
{
    const struct dr_subset *was = analyze_find_subset(before, r->stored->active->hosts[0], version);
    const struct dr_subset *is = analyze_find_subset(after, r->stored->active->hosts[0], version);

    return was && is && !policy_labels_equal(&was->labels, &is->labels);
}

/* Returns why the change ends the run, or NULL if it does not. */
static const char *
why_ended(const struct analyze_set *before, const struct analyze_set *after,
          const struct model_change *written, const struct rollout *r,
          const struct catalog_service *of)
{
    if (has_rollout(before, r) && !has_rollout(after, r))
        return "it deletes the Rollout";
    if (relabels(before, after, r, r->last->stable.text) ||
        relabels(before, after, r, r->last->canary.text))
        return "its subsets get other labels";
    if (is_in_effect(before, &(struct model_change){ 0 }, r, of) &&
        !is_in_effect(after, written, r, of))
        return "a rule that it steers loses its destinations or weights";
    return NULL;
}

void
rollout_warn_of_ends(const struct analyze_set *before, const struct analyze_set *after,
                     const struct model_change *written, struct gs_problems *problems)
{
    struct rollout r;

    for (size_t at = 0; progress_next(before->m, &at, &r);) {
        struct gs_slice host = r.object->rollout.host.text;
        struct service_range of = services_of(before->m, host, r.object->ns);
        const char *why;

        if (r.state != ROLLOUT_RUNNING || of.count == 0 ||
            !(why = why_ended(before, after, written, &r, of.items[0])))
            continue;
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_ROLLOUT,
                   "this ends the rollout of %.*s to %.*s, because %s", GS_SLICE_FMT(host),
                   GS_SLICE_FMT(r.object->rollout.to.text), why);
        gs_problem_hint(problems, "until another run starts, nothing judges the requests that the "
                                  "route itself gives the new version");
    }
}

/* ---- `split` ---- */

/* Suppose that the stable version is lost during a run. The stored route still gives it all
 * requests, so the usual check of a change finds nothing that `split v1=100` could make worse. */
bool
rollout_check_split(const struct model *m, struct gs_slice host, struct gs_slice ns,
                    const struct split_weight *weights, size_t count, struct gs_problems *problems)
{
    struct service_range of = services_of(m, host, ns);
    struct route_backend stable = { 0 };
    const struct route_rule rule = { .backends = &stable, .backend_count = 1 };
    const char *why;
    struct rollout r;
    GS_ARENA_LOCAL(a, 512);

    if (of.count == 0 || !rollout_find(m, host, ns, &r) || r.state != ROLLOUT_RUNNING ||
        rollout_why_unsafe(m, &r, ROLLOUT_PROMOTED, &a) ||
        !(why = rollout_why_unsafe(m, &r, ROLLOUT_ROLLED_BACK, &a)))
        return true;
    stable.host = r.last->stable.text;
    GS_EACH(const struct split_weight, w, weights, count) {
        if (w->weight == 0 ||
            rollouts_backend(&rule, of.items[0], subsets_name_of(w->subset, &a)) == UINT32_MAX)
            continue;
        GS_PROBLEM(problems, GS_SEV_ERROR, CODE_POLICY_NOBODY, "requests to %.*s would fail: %s",
                   GS_SLICE_FMT(host), why);
        gs_problem_hint(problems, "start an instance of that version first, or use --force");
        return false;
    }
    return true;
}
