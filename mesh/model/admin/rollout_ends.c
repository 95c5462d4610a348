/* rollout_ends.c - finds out whether an operator's change ends a running rollout. The route's own
 * weights apply again after that, so the canary may keep some requests without being judged.
 *
 * The deciding node finds such an end in the compiled rules. But `apply` must warn before its
 * change has been compiled, so the second part asks the same questions of the objects. */
#include "mesh/model/admin/rollout.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/admin/rollout_rules.h"
#include "mesh/model/admin/shares.h"
#include "mesh/model/records/codes.h"

/* ---- the compiled rules ---- */

static bool
matches_all(const struct route_match *m)
{
    bool is_prefix = m->uri.kind == MATCH_PREFIX || m->uri.kind == MATCH_SEGMENTS;
    size_t conditions = m->other.len + m->field_count + m->source_ns.len + m->source_label_count +
                        m->sni_host_count + m->subnet_count;

    return conditions == 0 && (m->uri.kind == MATCH_ANY || (is_prefix && m->uri.text.len <= 1));
}

/* The *main rule* takes all requests that no earlier rule has taken. Does it have both versions of
 * the run, but with other weights? t may be NULL. */
static bool
has_other_main(const struct rollout *r, const struct route_table *t,
               const struct catalog_service *s)
{
    for (uint32_t i = 0; t && i < t->rule_count; i++) {
        const struct route_rule *rule = &t->rules[i];

        if (rule->match_count == 0 || GS_ANY(k, rule->match_count, matches_all(&rule->matches[k])))
            return !is_steered(rule) && has_both_versions(r, rule, s);
    }
    return false;
}

bool
rollout_is_overruled(const struct model *m, const struct rollout *r, struct service_range of)
{
    const struct snapshot *root = snapshot_current(m->o.hub);

    GS_VEC_EACH_POINTER(const struct catalog_service, s, &of) {
        struct host_target to = snapshot_find_service(
            root, &(struct service){ .ns = s->ns, .name = s->name, .port = s->port }, s->ns);

        if (has_other_main(r, to.routes, s) ||
            has_other_main(r, snapshot_connection_routes(to.vhost, s->ns), s))
            return true;
    }
    return false;
}

/* ---- `apply` and `delete` ---- */

struct steering { /* what the routes of one set of objects let a run do */
    const struct rollout *r;
    const struct catalog_service *service;
    bool has_rule;       /* the run sets the weights of some rule */
    bool has_other_main; /* a main rule has both versions, but with other weights */
};

static bool
is_any_path(struct gs_slice prefix)
{
    return prefix.len == 0 || gs_slice_eq(prefix, GS_SLICE("/"));
}

static bool
is_any_in_virtual_service(const struct vs_match *m)
{
    size_t conditions = m->uri.exact.text.len + m->uri.regex.text.len + m->scheme.place.given +
                        m->method.place.given + m->authority.place.given + m->headers.count +
                        m->without.count + m->query.count + m->source_labels.count +
                        m->source_ns.text.len + m->sni_hosts.count + m->subnets.count;

    return conditions == 0 && is_any_path(m->uri.prefix.text);
}

static bool
is_any_in_http_route(const struct hr_match *m)
{
    size_t conditions = m->headers.count + m->query.count + m->method.text.len +
                        m->grpc.service.text.len + m->grpc.method.text.len;

    return conditions == 0 && is_any_path(m->path.value.text) &&
           !gs_slice_among(m->path.type.text, "Exact RegularExpression");
}

static bool
takes_all(const struct policy_object *route, size_t rule)
{
    const struct vs_rule *v;

    if (policy_kind_has_parents(route->kind)) {
        const struct hr_rule *h = &route->route.rules.items[rule];

        return h->matches.count == 0 ||
               GS_ANY(i, h->matches.count, is_any_in_http_route(&h->matches.items[i]));
    }
    v = vs_rule_at(&route->vs, rule);
    return v->matches.count == 0 ||
           GS_ANY(i, v->matches.count, is_any_in_virtual_service(&v->matches.items[i]));
}

static void
read_route(struct steering *s, const struct analyze_set *set, const struct policy_object *route)
{
    struct route_shares all = { 0 };
    GS_ARENA_LOCAL(a, 4096);

    shares_add(&all, route, &a);
    for (size_t at = 0; at < all.count && analyze_spend(set, ROUTE_BACKENDS_MAX);) {
        struct route_backend backends[ROUTE_BACKENDS_MAX];
        struct route_rule rule = { .backends = backends };
        size_t number = all.items[at].rule;

        for (; at < all.count && all.items[at].rule == number; at++) {
            const struct route_share *to = &all.items[at];

            if (rule.backend_count < ROUTE_BACKENDS_MAX)
                backends[rule.backend_count++] = (struct route_backend){
                    .weight = to->weight, .host = to->name.text, .subset_name = to->subset
                };
            rule.weight_total += to->weight;
        }
        if (rollouts_match_rule(s->r, &rule, s->service, &(struct route_rollout){ 0 }))
            s->has_rule = true;
        else if (has_both_versions(s->r, &rule, s->service) && takes_all(route, number))
            s->has_other_main = true;
    }
    gs_free(all.items);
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

static bool
is_in_effect(const struct analyze_set *set, const struct rollout *r,
             const struct catalog_service *of)
{
    struct gs_slice host = r->stored->active->hosts[0];
    struct steering s = { r, of };
    const struct policy_object *route;

    if (!analyze_find_http_route(set, host) && (route = find_virtual_service(set, host)))
        read_route(&s, set, route);
    for (size_t at = 0; (route = analyze_next_http_route(set, host, &at));)
        read_route(&s, set, route);
    return s.has_rule && !s.has_other_main;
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
          const struct rollout *r, const struct catalog_service *of)
{
    if (has_rollout(before, r) && !has_rollout(after, r))
        return "it deletes the Rollout";
    if (relabels(before, after, r, r->last->stable.text) ||
        relabels(before, after, r, r->last->canary.text))
        return "its subsets get other labels";
    if (is_in_effect(before, r, of) && !is_in_effect(after, r, of))
        return "the route no longer has the versions and weights with which it started";
    return NULL;
}

void
rollout_warn_of_ends(const struct analyze_set *before, const struct analyze_set *after,
                     struct gs_problems *problems)
{
    struct rollout r;

    for (size_t at = 0; progress_next(before->m, &at, &r);) {
        struct gs_slice host = r.object->rollout.host.text;
        struct service_range of = services_of(before->m, host, r.object->ns);
        const char *why;

        if (r.state != ROLLOUT_RUNNING || of.count == 0 ||
            !(why = why_ended(before, after, &r, of.items[0])))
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
