/* analyze_subsets.c - warns about likely mistakes in a DestinationRule, such as a subset that
 * matches no instance, or one that an older rule already defines. */
#include "mesh/model/admin/analyze.h"

#include "mesh/model/catalog/progress.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/fields.h"
#include "mesh/model/records/host.h"

static bool
selects_any(struct service_range range, const struct dr_subset *subset, size_t *endpoints)
{
    const struct catalog_instance *e;
    bool any = false;

    *endpoints = 0;
    for (size_t i = 0; i < range.count; i++) {
        struct catalog_cursor at = { 0 };

        *endpoints += catalog_count(range.items[i]);
        while (!any && (e = catalog_next(range.items[i], &at, NULL)))
            any = catalog_in_subset(subset, e);
    }
    return any;
}

bool
analyze_is_empty(const struct analyze_set *s, const struct policy_object *vs,
                 const struct vs_destination *d, struct gs_slice host)
{
    struct service_range range;
    const struct dr_subset *subset;
    bool defined = false;
    size_t endpoints;

    if (d->to.subset.text.len == 0)
        return false;
    range = catalog_host(&s->m->catalog, host, vs->ns);
    for (struct analyze_cursor at = { 0 }; (subset = analyze_next_subset(s, host, &at));) {
        if (!gs_slice_eq(subset->name.text, d->to.subset.text))
            continue;
        if (selects_any(range, subset, &endpoints) || endpoints == 0 ||
            !analyze_spend(s, endpoints))
            return false;
        defined = true;
    }
    return defined;
}

static bool
has_same_labels(const struct dr_subset *a, const struct dr_subset *b)
{
    return a->labels.count == b->labels.count &&
           policy_labels_within(a->labels.items, a->labels.count, b->labels.items, b->labels.count);
}

/* A release on Kubernetes has the new Deployment and the new labels in one commit, so its canary
 * cannot have an instance yet. Elsewhere, operators start the instances first. */
bool
analyze_awaits_canary(const struct analyze_set *s, struct gs_slice ns, struct gs_slice host,
                      struct gs_slice subset)
{
    const struct dr_subset *now, *before;
    GS_ARENA_LOCAL(a, 512);
    struct rollout r;

    /* The change may also edit or delete the Rollout, so its spec is taken from the set. */
    ANALYZE_EACH_OF(i, s, host) {
        const struct policy_object *o = s->items[i].o;

        if (o->kind != POLICY_ROLLOUT || !gs_slice_eq(o->ns, ns) ||
            !gs_slice_eq(subsets_name_of(o->rollout.to.text, &a), subset) ||
            !progress_find(s->m, ns, o->name, &r) || policy_source(r.object).len == 0)
            continue;
        now = analyze_find_subset(s, host, subset);
        before = objects_subset(&s->m->objects.destination_rules, ns, host, subset);
        if (now && (r.state == ROLLOUT_PENDING || (before && !has_same_labels(before, now))))
            return true;
    }
    return false;
}

static bool
routes_to(const struct analyze_object *a, struct gs_slice host, struct gs_slice subset)
{
    const struct gs_slice *hosts = a->hosts + a->o->vs.hosts.count;
    const struct vs_rule *rule;
    const struct vs_mirror *m;
    char text[HOST_TEXT];

    for (size_t i = 0; (rule = vs_rule_at(&a->o->vs, i)); i++) {
        for (size_t k = 0; k < rule->destinations.count; k++, hosts++) {
            const struct vs_destination *d = &rule->destinations.items[k];

            if ((rule->destinations.count == 1 || d->weight.n > 0) &&
                gs_slice_eq(d->to.subset.text, subset) && gs_slice_eq(*hosts, host))
                return true;
        }
        for (size_t k = 0; (m = vs_mirror_at(rule, k)); k++) {
            if (gs_slice_eq(m->to.subset.text, subset) &&
                gs_slice_eq(host_canonical(m->to.host.text, a->o->ns, text), host))
                return true;
        }
    }
    return false;
}

static bool
gets_requests(const struct analyze_set *s, struct gs_slice host, struct gs_slice subset)
{
    for (size_t at = 0; (at = analyze_next_to(s, host, at)) < s->count; at++) {
        const struct analyze_object *a = &s->items[at];

        if (!analyze_spend(s, 1 + a->host_count + a->steps))
            break;
        if (routes_to(a, host, subset))
            return true;
    }
    return false;
}

/* Does the stored version of the DestinationRule o have this subset, with the same labels? */
static bool
is_stored_subset(const struct model *m, const struct policy_object *o,
                 const struct dr_subset *subset)
{
    struct model_object stored;

    if (!model_find_object(m, o->kind, o->ns, o->name, &stored) || !stored.object)
        return false;
    GS_VEC_EACH(const struct dr_subset, old, &stored.object->dr.subsets) {
        if (gs_slice_eq(old->name.text, subset->name.text))
            return has_same_labels(old, subset);
    }
    return false;
}

/* Reports a subset that matches no instance. For a new subset that is a warning, because it may be
 * a typo. For a stored one it is only a note, unless a route sends requests to the subset. So a
 * file that still names the version before a promotion can be applied again without a warning. */
static void
check_selection(const struct analyze_set *s, struct reader *r, const struct analyze_object *a,
                const struct dr_subset *subset)
{
    struct service_range range = catalog_host(&s->m->catalog, a->hosts[0], a->o->ns);
    size_t endpoints;
    const char *effect = ": requests to it get 503";
    bool is_idle;

    GS_ASSERT(a->o->kind == POLICY_DESTINATION_RULE);
    if (selects_any(range, subset, &endpoints) || endpoints == 0 || !analyze_spend(s, endpoints))
        return;
    is_idle = (s->is_stored || is_stored_subset(s->m, a->o, subset)) &&
              !gets_requests(s, a->hosts[0], subset->name.text);
    if (is_idle)
        effect = ", but no route sends requests to it";
    else if (analyze_awaits_canary(s, a->o->ns, a->hosts[0], subset->name.text))
        effect = ": its Rollout waits for one, and only a rule without the stable version fails";
    reader_problem(r, is_idle ? GS_SEV_NOTE : GS_SEV_WARNING, CODE_POLICY_EMPTY, subset->place,
                   "subset \"%.*s\" matches none of the %zu instances of %.*s%s",
                   GS_SLICE_FMT(subset->name.text), endpoints, GS_SLICE_FMT(a->o->dr.host.text),
                   effect);
    gs_problem_hint(r->problems, "compare its labels with those of the instances");
}

static void
check_shadowed(const struct analyze_set *s, struct reader *r, const struct analyze_object *a,
               const struct dr_subset *subset)
{
    ANALYZE_EACH_OF(i, s, a->hosts[0]) {
        const struct analyze_object *b = &s->items[i];

        if (b == a || !analyze_is_rule_of(b, a->hosts[0]) || !gs_slice_eq(b->o->ns, a->o->ns))
            continue;
        if (a->o->dr.selector.labels.count + b->o->dr.selector.labels.count > 0 ||
            object_precedence(b->o, b->born_hlc, a->o, a->born_hlc) > 0 ||
            !object_has_subset(&b->o->dr, subset->name.text))
            continue;
        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_SHADOWED, subset->place,
                       "subset \"%.*s\" has no effect: the older DestinationRule %.*s/%.*s "
                       "defines it for this host",
                       GS_SLICE_FMT(subset->name.text), GS_SLICE_FMT(b->o->ns),
                       GS_SLICE_FMT(b->o->name));
        return;
    }
}

static bool
has_https_target(struct service_range range)
{
    const struct catalog_instance *e;

    for (size_t i = 0; i < range.count; i++) {
        for (struct catalog_cursor at = { 0 }; (e = catalog_next(range.items[i], &at, NULL));) {
            if (e->external && e->external->origin.tls)
                return true;
        }
    }
    return false;
}

static void
check_target_tls(struct reader *r, enum field_type type, const void *message, void *arg GS_UNUSED)
{
    const struct dr_tls *t = message;

    if (type != TYPE_dr_tls)
        return;
    if (t->insecure.yes || t->sni.place.given || t->roots.place.given || t->names.count > 0) {
        reader_warning(r, NULL, CODE_POLICY_PARTLY, t->place,
                       "a policy cannot change how the https targets of an "
                       "external service are verified");
        gs_problem_hint(r->problems, "set ca_file in the configuration of each node");
    }
}

void
analyze_destination_rule(const struct analyze_set *s, struct reader *r,
                         const struct analyze_object *a)
{
    const struct destination_rule *dr = &a->o->dr;
    size_t mark = reader_enter(r, GS_SLICE("host"));

    analyze_host(s, r, a->o, &dr->host, a->hosts[0], ": the subsets are empty", true);
    reader_leave(r, mark);
    if (s->m && has_https_target(catalog_host(&s->m->catalog, a->hosts[0], a->o->ns)))
        field_visit(r, TYPE_destination_rule, dr, check_target_tls, NULL);
    analyze_traffic_settings(s, r, a);
    READER_IN(r, GS_SLICE("subsets"));
    for (size_t i = 0; i < dr->subsets.count; i++) {
        READER_IN_INDEX(r, i);

        if (s->m)
            check_selection(s, r, a, &dr->subsets.items[i]);
        check_shadowed(s, r, a, &dr->subsets.items[i]);
    }
}
