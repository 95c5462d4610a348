/* rollout.c - is the model's part of a rollout. It checks whether a rollout can start, finds its
 * stable version, reports the health of both versions, and builds the objects that record a
 * decision. mesh/features/rollout/ makes the decisions. */
#include "mesh/model/admin/rollout.h"

#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/cluster.h>
#include <gossamer/limits/api.h>

#include "mesh/model/compile/build.h"
#include "mesh/model/admin/rollout_rules.h"
#include "mesh/model/admin/sets.h"
#include "mesh/model/admin/split.h"
#include "mesh/model/admin/versions.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"

#define NONE UINT32_MAX

static uint32_t
own_weight(const struct route_rule *rule, uint32_t backend)
{
    for (size_t k = 0; rule->rollout && k < ROLLOUT_ROLES; k++) {
        if (rule->rollout->backends[k] == backend)
            return rule->rollout->own_weights[k];
    }
    return rule->backends[backend].weight;
}

/* ---- the health of a version ---- */

static struct gs_slice
version_of(const struct catalog_instance *i, bool by_site, struct gs_arena *a)
{
    const struct gs_slice *version = label_find(i->labels, i->label_count, GS_SLICE("version"));

    if (by_site)
        return gs_slice_str(i->site);
    return version ? subsets_name_of(*version, a) : GS_SLICE("");
}

static bool
selects_site(const struct dr_subset *subset)
{
    return GS_ANY(i, subset->labels.count,
                  gs_slice_eq(subset->labels.items[i].name, GS_SLICE(SITE_LABEL)));
}

/* Returns the health of a version in one service, or of all instances if `version` is empty. If a
 * node has been down for so long that its instances were withdrawn, they count as VERSION_AWAY and
 * not as VERSION_DOWN, because the node may only be cut off from this one. Instances in another
 * site count only for a version that stands for that site. */
static enum version_health
health_in(const struct model *m, const struct catalog_service *s, struct gs_slice version,
          struct gs_arena *a)
{
    const struct dr_subset *subsets[SUBSETS_MAX], *subset = NULL;
    struct catalog_service *port = m->catalog.by_id[s->id];
    bool by_site = versions_is_site(m, (struct service_range){ &port, 1 }, version);
    enum version_health health = VERSION_DOWN;

    for (size_t i = resolve_subsets(m, s, subsets); i-- > 0;)
        subset = gs_slice_eq(subsets[i]->name.text, version) ? subsets[i] : subset;
    GS_VEC_EACH_POINTER(const struct catalog_offer, offer, &s->offers) {
        if (offer->owner->is_far && version.len > 0 && !(subset ? selects_site(subset) : by_site))
            continue;
        for (const struct catalog_instance *i = offer->instances;
             i < offer->instances + offer->count; i++) {
            struct maint_effect w = maint_find_effect(&m->objects.maintenances, offer, i);
            enum endpoint_tier tier = maint_tier(&w, i->tier);

            if ((!i->shown && !offer->owner->withdrawn) ||
                !(subset || version.len == 0 ? catalog_in_subset(subset, i)
                                             : gs_slice_eq(version_of(i, by_site, a), version)))
                continue;
            if (i->shown && tier == TIER_HEALTHY && maint_is_open(&w))
                return VERSION_HEALTHY;
            if (!i->shown || (tier != TIER_UNHEALTHY && tier != TIER_PENDING))
                health = VERSION_AWAY;
        }
    }
    return health;
}

static enum version_health
health_on_port(const struct model *m, struct catalog_service *const *s, struct gs_slice version,
               struct gs_arena *a)
{
    const struct route_rule *rule;

    for (struct rule_cursor at = { 0 };
         (rule = next_rule(m, (struct service_range){ s, 1 }, &at));) {
        uint32_t i = rollouts_backend(rule, *s, version);
        uint32_t id = i != NONE ? rule->backends[i].service : NO_ID;

        if (i != NONE && rule->backends[i].subset_name.len == 0) /* a backend of an HTTPRoute */
            return id < m->catalog.id_cap && m->catalog.by_id[id]
                       ? health_in(m, m->catalog.by_id[id], GS_SLICE(""), a)
                       : VERSION_DOWN;
    }
    return health_in(m, *s, version, a);
}

/* Combines the health of a version over all ports of the service. The canary counts as healthy only
 * if it is healthy on each port that the stable version serves. The stable version counts as
 * healthy if it is healthy on any port, because that is enough to roll back to it. */
static enum version_health
health_of(const struct model *m, struct service_range of,
          const struct gs_slice versions[ROLLOUT_ROLES], enum rollout_role role)
{
    enum version_health best = VERSION_DOWN, worst = VERSION_HEALTHY;
    GS_ARENA_LOCAL(a, 512);

    for (size_t i = 0; i < of.count; i++) {
        enum version_health health = health_on_port(m, &of.items[i], versions[role], &a);

        best = health < best ? health : best;
        if (role == ROLLOUT_CANARY && health > worst &&
            health_on_port(m, &of.items[i], versions[ROLLOUT_STABLE], &a) != VERSION_DOWN)
            worst = health;
    }
    return worst > best ? worst : best;
}

/* ---- facts ---- */

static bool
has_ended(const struct rollout *r)
{
    return r->state > ROLLOUT_RUNNING;
}

/* Finds the rollout of a service that matters most: a running one, or else the oldest pending one,
 * or else the one that ended last. */
static bool
find_first(const struct model *m, struct service_range of, struct rollout *out)
{
    struct object_list all = { 0 };
    bool found = false;
    struct rollout r;

    if (of.count > 0)
        rollouts_of(m, of.items[0], &all);
    for (size_t i = 0; i < all.count; i++) {
        progress_read(m, all.items[i], &r);
        if (!found || (has_ended(out) ? !has_ended(&r) || r.decided_ms > out->decided_ms
                                      : !has_ended(&r) && r.state > out->state))
            *out = r;
        found = true;
    }
    gs_free(all.items);
    return found;
}

bool
rollout_find(const struct model *m, struct gs_slice host, struct gs_slice ns, struct rollout *out)
{
    char text[HOST_TEXT];
    struct object_range named =
        objects_of_host(&m->objects.rollouts, host_canonical(host, ns, text));

    if (find_first(m, services_of(m, host, ns), out))
        return true;
    /* The service has no instance left, so find its last Rollout by the host name. */
    if (named.count > 0)
        progress_read(m, named.items[named.count - 1].o, out);
    return named.count > 0;
}

static bool
has_pending_subsets(const struct model *m, const struct rollout *r)
{
    struct object_range rules =
        objects_of_host(&m->objects.destination_rules, r->stored->active->hosts[0]);

    return GS_ANY(i, rules.count, rules.items[i].o->awaits_commit);
}

struct rollout_facts
rollout_facts(const struct model *m, const struct rollout *r)
{
    struct service_range of = services_of(m, r->object->rollout.host.text, r->object->ns);
    struct rollout_facts f = { r->object->ns, r->object->rollout.host.text,
                               .health = { VERSION_AWAY, VERSION_AWAY } };
    const struct route_rule *rule;
    struct rollout first;
    struct gs_slice stable = r->last->stable.text, canary = r->last->canary.text;
    bool is_current;

    if (of.count == 0)
        return f;
    f.ns = of.items[0]->ns;
    f.service = of.items[0]->name;
    f.has_service = true;
    f.awaits_subsets = has_pending_subsets(m, r);
    f.is_second = !has_ended(r) && find_first(m, of, &first) && first.stored != r->stored;
    if (f.is_second && progress_is_relabeled(m, &first)) { /* that one is about to end */
        f.is_second = false;
        f.awaits_subsets = true;
    }
    is_current = rollouts_current(m, of.items[0], &first) && first.stored == r->stored;
    for (struct rule_cursor at = { 0 }; is_current && (rule = next_rule(m, of, &at));) {
        f.has_route = true;
        f.is_in_effect |= is_steered(rule);
        f.routes_to_canary |= is_steered(rule) && rule->rollout->own_weights[ROLLOUT_CANARY] > 0;
    }
    f.needs_settling = f.is_in_effect && progress_is_unsettled(r) &&
                       (r->promotions > 0 || r->last->canary_weight.n > 0);
    if (f.is_in_effect && r->state == ROLLOUT_RUNNING) {
        GS_ARENA_LOCAL(a, 4096);
        struct rollout_marks marks = rollout_read_marks(m, r, of.items[0], &a);

        f.is_in_effect = !marks.has_changed_rule;
        f.lacks_marks = f.is_in_effect && marks.count > 0;
    }
    for (enum rollout_role k = 0; k < ROLLOUT_ROLES && stable.len > 0; k++)
        f.health[k] = health_of(m, of, (struct gs_slice[]){ stable, canary }, k);
    return f;
}

/* ---- the start ---- */

struct start {
    const struct model *m;
    const struct policy_object *o;
    struct service_range of;
    struct gs_arena *arena;
    struct gs_problems *problems;
    struct gs_slice versions[ROLLOUT_ROLES];
    uint32_t weights[ROLLOUT_ROLES];
    struct split_plan promotion;
    /* The route's rules already have both versions, with the weights in `weights`. */
    bool is_routed;
    bool canary_has_some; /* a rule that has both versions sends requests to the canary */
    bool canary_has_all;  /* the route sends all requests to the canary */
    bool names_version;   /* the route sends requests to a version, and not to the whole service */
};

static void
refuse(struct start *s, const char *field, struct policy_place at, const char *text)
{
    gs_problems_add(s->problems, GS_SEV_ERROR, CODE_POLICY_ROLLOUT, s->o->file,
                    s->o->file ? at.line : 0, at.column, s->o->file ? field : NULL, "%s", text);
}

/* The rule that `split` would change; NULL: the service has none. */
static const struct route_rule *
main_rule(const struct start *s)
{
    const struct route_rule *rule, *both = NULL, *weighted = NULL, *general = NULL;

    for (struct rule_cursor at = { 0 }; (rule = next_rule(s->m, s->of, &at));) {
        if (rule->backend_count > 1 &&
            rollouts_backend(rule, s->of.items[0], s->versions[ROLLOUT_CANARY]) != NONE &&
            !(both && both->match_count == 0))
            both = rule;
        if (rule->backend_count > 1 && !(weighted && weighted->match_count == 0))
            weighted = rule;
        if (rule->backend_count == 1 && rule->match_count == 0 && !general)
            general = rule;
    }
    if ((s->promotion.is_plain && general) || (!both && !weighted))
        return general;
    return both ? both : weighted;
}

/* Notes a version that gets requests now, as a candidate for the stable version. *count is the
 * number of candidates. The canary is not one. */
static void
add_present(struct start *s, struct gs_slice version, size_t *count)
{
    if (version.len == 0 || gs_slice_eq(version, s->versions[ROLLOUT_CANARY]) ||
        (*count > 0 && gs_slice_eq(version, s->versions[ROLLOUT_STABLE])))
        return;
    s->versions[ROLLOUT_STABLE] = gs_arena_copy(s->arena, version);
    ++*count;
}

/* Counts the candidates for the stable version, for a service whose requests no route divides by
 * version. In that case every subset, or every value of the label "version", that has an instance
 * in our own site gets requests, and so is a candidate. */
static size_t
count_unrouted(struct start *s)
{
    const struct dr_subset *subsets[SUBSETS_MAX];
    size_t defined = resolve_subsets(s->m, s->of.items[0], subsets), count = 0;
    bool by_site = versions_is_site(s->m, s->of, s->versions[ROLLOUT_CANARY]);
    const struct catalog_offer *offer = NULL;
    const struct catalog_instance *i;

    for (struct catalog_cursor at = { 0 }; (i = catalog_next(s->of.items[0], &at, &offer));) {
        if (offer->owner->is_far)
            continue;
        for (size_t k = 0; k < defined; k++) {
            if (catalog_in_subset(subsets[k], i))
                add_present(s, subsets[k]->name.text, &count);
        }
        if (defined == 0)
            add_present(s, version_of(i, by_site, s->arena), &count);
    }
    return count;
}

/* Finds the stable version and returns NULL, or returns why there is not exactly one. */
static const char *
find_stable(struct start *s)
{
    struct gs_slice from = subsets_name_of(s->o->rollout.from.text, s->arena);
    const struct route_rule *rule = main_rule(s);
    uint32_t canary =
        rule ? rollouts_backend(rule, s->of.items[0], s->versions[ROLLOUT_CANARY]) : NONE;
    bool by_version = rule && (rule->backends[0].subset_name.len > 0 || canary != NONE);
    size_t count = by_version ? 0 : count_unrouted(s);

    for (uint32_t i = 0; by_version && i < rule->backend_count; i++) {
        const struct route_backend *b = &rule->backends[i];

        if (i != canary && own_weight(rule, i) > 0)
            add_present(s, b->subset_name.len > 0 ? b->subset_name : b->host, &count);
    }
    s->names_version = by_version;
    s->canary_has_all = canary != NONE && count == 0;
    if (s->canary_has_all && rule->backend_count == 2) {
        const struct route_backend *b = &rule->backends[!canary];

        s->versions[ROLLOUT_STABLE] = b->subset_name.len > 0 ? b->subset_name : b->host;
    }
    if (from.len > 0 && (!by_version || count == 1)) {
        if (by_version && rollouts_backend(rule, s->of.items[0], from) !=
                              rollouts_backend(rule, s->of.items[0], s->versions[ROLLOUT_STABLE]))
            return "the version to start from gets no requests";
        s->versions[ROLLOUT_STABLE] = from;
        return NULL;
    }
    if (count == 0)
        return "no other version gets requests, so there is no stable version";
    return count > 1 ? "several other versions get requests, so none is the stable one" : NULL;
}

static void
read_weights(struct start *s)
{
    const struct route_rule *rule;
    size_t count = 0;
    bool agree = true;

    for (struct rule_cursor at = { 0 }; (rule = next_rule(s->m, s->of, &at));) {
        uint32_t stable = rollouts_backend(rule, s->of.items[0], s->versions[ROLLOUT_STABLE]);
        uint32_t canary = rollouts_backend(rule, s->of.items[0], s->versions[ROLLOUT_CANARY]);

        if (stable == NONE || canary == NONE)
            continue;
        agree = agree && (count++ == 0 || (s->weights[ROLLOUT_STABLE] == own_weight(rule, stable) &&
                                           s->weights[ROLLOUT_CANARY] == own_weight(rule, canary)));
        s->weights[ROLLOUT_STABLE] = own_weight(rule, stable);
        s->weights[ROLLOUT_CANARY] = own_weight(rule, canary);
        s->canary_has_some |= own_weight(rule, canary) > 0;
    }
    s->is_routed = count > 0 && agree && !s->promotion.adds_destinations;
    if (s->is_routed)
        return;
    s->weights[ROLLOUT_STABLE] = 100;
    s->weights[ROLLOUT_CANARY] = 0;
}

static bool
check_health(struct start *s, enum rollout_role role)
{
    const struct rollout_spec *spec = &s->o->rollout;

    if (health_of(s->m, s->of, s->versions, role) == VERSION_HEALTHY)
        return true;
    refuse(s, role == ROLLOUT_CANARY ? "spec.to" : "spec.from",
           role == ROLLOUT_CANARY ? spec->to.place : spec->from.place,
           gs_arena_printf(s->arena, "version %.*s of %.*s has no healthy instance",
                           GS_SLICE_FMT(s->versions[role]), GS_SLICE_FMT(spec->host.text)));
    gs_problem_hint(s->problems, "gossamer endpoints %.*s", GS_SLICE_FMT(spec->host.text));
    return false;
}

static bool
is_headless(const struct start *s)
{
    const struct snapshot *root = snapshot_current(s->m->o.hub);
    const struct service *compiled = snapshot_service(root, s->of.items[0]->id);

    return compiled && cluster_is_headless(root->cluster, compiled);
}

/* Finds the versions and weights for the start of a rollout, and checks that it can start. Returns
 * false after adding an error. */
static bool
prepare_start(struct start *s)
{
    const struct rollout_spec *spec = &s->o->rollout;
    struct split_weight all = { subsets_name_of(spec->to.text, s->arena), 100 };
    const char *wrong;

    s->of = services_of(s->m, spec->host.text, s->o->ns);
    s->versions[ROLLOUT_CANARY] = all.subset;
    if (s->of.count == 0) {
        refuse(s, "spec.host", spec->host.place,
               gs_arena_printf(s->arena, "there is no service \"%.*s\"",
                               GS_SLICE_FMT(spec->host.text)));
        catalog_suggest(&s->m->catalog, spec->host.text, MODEL_TARGET_SERVICE,
                        "gossamer services lists them", s->problems);
        return false;
    }
    if (!gs_slice_eq(s->of.items[0]->ns, s->o->ns)) {
        refuse(s, "spec.host", spec->host.place,
               "a Rollout must be in the namespace of its service");
        gs_problem_hint(s->problems, "set metadata.namespace to %.*s",
                        GS_SLICE_FMT(s->of.items[0]->ns));
        return false;
    }
    if (is_headless(s)) {
        refuse(s, "spec.host", spec->host.place,
               "its Service is headless, so the calls of pods pass no route");
        gs_problem_hint(s->problems, "use a Service with a ClusterIP");
        return false;
    }
    /* Check that the final promotion, which sends all requests to the new version, can be planned.
     * This also detects an unknown version. */
    if (split_plan(s->m, spec->host.text, s->o->ns, &all, 1, &s->promotion, s->arena, NULL,
                   s->problems) != GS_E_OK)
        return false;
    wrong = find_stable(s);
    /* The run would have to create a route that kubectl can neither show nor delete. That would pin
     * its result, and fail all requests once an ordinary deployment has replaced those pods. */
    if (!s->names_version && policy_source(s->o).len > 0) {
        refuse(s, "spec.host", spec->host.place,
               "no route sends the requests to a version, so apply one with the stable subset");
        return false;
    }
    if (wrong) {
        refuse(s, "spec.to", spec->to.place, wrong);
        gs_problem_hint(s->problems,
                        "first send all requests to the stable version: gossamer split %.*s "
                        "VERSION=100",
                        GS_SLICE_FMT(spec->host.text));
        return false;
    }
    /* Plan again, because more rules may change now that the stable version is known. */
    s->promotion = (struct split_plan){ s->versions[ROLLOUT_STABLE] };
    if (split_plan(s->m, spec->host.text, s->o->ns, &all, 1, &s->promotion, s->arena, NULL,
                   s->problems) != GS_E_OK)
        return false;
    read_weights(s);
    return check_health(s, ROLLOUT_CANARY) && check_health(s, ROLLOUT_STABLE);
}

const char *
rollout_obstacle(const struct model *m, const struct rollout *r, struct gs_arena *a)
{
    GS_PROBLEMS_LOCAL(problems);
    struct start s = { m, r->object, .arena = a, .problems = &problems };

    return prepare_start(&s) ? NULL : gs_arena_strdup(a, gs_slice_str(problems.items[0].message));
}

bool
rollout_canary_has_all(const struct model *m, const struct rollout *r)
{
    GS_PROBLEMS_LOCAL(problems);
    GS_ARENA_LOCAL(a, 4096);
    struct start s = { m, r->object, .arena = &a, .problems = &problems };

    return !prepare_start(&s) && s.canary_has_all;
}

const char *
rollout_why_needless(const struct model *m, const struct rollout *r)
{
    GS_PROBLEMS_LOCAL(problems);
    GS_ARENA_LOCAL(a, 4096);
    struct start s = { m, r->object, .arena = &a, .problems = &problems };

    if (r->state != ROLLOUT_PENDING)
        return NULL;
    if (!prepare_start(&s) && s.canary_has_all)
        return "the new version already had all requests, so there was nothing to release";
    if (progress_are_alike(m, r, s.versions[ROLLOUT_STABLE], s.versions[ROLLOUT_CANARY]))
        return "both versions had the same labels, so there was nothing to release";
    if (progress_was_decided_before(m, r, s.versions[ROLLOUT_CANARY]))
        return "another Rollout had already decided about these versions; to judge them again, "
               "give the annotation " ROLLOUT_RUN " a new value";
    return NULL;
}

/* Does the route divide its requests between a stable version and the canary of r, although r is
 * pending? If so, *s has those versions. */
static bool
is_exposed(const struct model *m, const struct rollout *r, struct gs_arena *a, struct start *s)
{
    GS_PROBLEMS_LOCAL(ignored);

    *s = (struct start){ m, r->object, .arena = a, .problems = &ignored };
    if (r->state == ROLLOUT_PENDING)
        (void)prepare_start(s);
    s->problems = NULL;
    return s->canary_has_some;
}

/* Does o start no run here? A file for a Rollout that Kubernetes owns is only being tried in a dry
 * run. kubectl will apply it, and the cluster then replaces the present run, or lets it go on. */
static bool
is_same_run(const struct model *m, const struct policy_object *o)
{
    const struct object *stored = objects_named(&m->objects, o->kind, o->ns, o->name);

    return stored && stored->active &&
           (policy_source(stored->active->object).len > 0 || progress_is_same_run(stored, o));
}

/* Does the change have a Rollout for the same service before the one at `at`? */
static bool
follows_another(const struct model *m, const struct model_change *c, size_t at)
{
    const struct policy_object *o = c->objects[at];
    struct service_range of = services_of(m, o->rollout.host.text, o->ns);

    for (size_t i = 0; i < at && of.count > 0; i++) {
        o = c->objects[i];
        if (o->kind == POLICY_ROLLOUT &&
            services_of(m, o->rollout.host.text, o->ns).items == of.items)
            return true;
    }
    return false;
}

static bool
changes_routes(const struct model_change *c)
{
    for (size_t i = 0; i < c->object_count; i++) {
        enum policy_kind kind = c->objects[i]->kind;

        if (kind == POLICY_VIRTUAL_SERVICE || kind == POLICY_DESTINATION_RULE ||
            policy_kind_has_parents(kind))
            return true;
    }
    return false;
}

/* Checks a Rollout that is applied together with routes or subsets. These are not in effect yet, so
 * only the health of the new version can be checked. If the change has an HTTPRoute or GRPCRoute,
 * that check is skipped too, because the version is then a backend of that route. */
static void
check_canary(struct start *s, const struct model_change *c)
{
    const struct rollout_spec *spec = &s->o->rollout;
    char text[HOST_TEXT], other[HOST_TEXT];
    struct gs_slice host = host_canonical(spec->host.text, s->o->ns, text);

    s->of = services_of(s->m, spec->host.text, s->o->ns);
    s->versions[0] = s->versions[1] = subsets_name_of(spec->to.text, s->arena);
    for (size_t i = 0; i < c->object_count; i++) {
        const struct policy_object *o = c->objects[i];
        bool is_rule = o->kind == POLICY_DESTINATION_RULE &&
                       gs_slice_eq(host_canonical(o->dr.host.text, o->ns, other), host);

        for (size_t k = 0; is_rule && k < o->dr.subsets.count; k++) {
            if (gs_slice_eq(o->dr.subsets.items[k].name.text, s->versions[0]) &&
                versions_has_instance(s->m, host, &o->dr.subsets.items[k]))
                return;
        }
        if (policy_kind_has_parents(o->kind))
            return;
    }
    (void)check_health(s, ROLLOUT_CANARY);
}

/* A subset such as `track: canary` keeps its labels from one release to the next, so the next
 * canary would inherit this one's promotion. We warn if the instances have a better label. */
static void
warn_of_lasting_labels(const struct start *s, const struct model_change *c)
{
    const struct rollout_spec *spec = &s->o->rollout;
    struct service_range of = services_of(s->m, spec->host.text, s->o->ns);
    char text[HOST_TEXT], other[HOST_TEXT];
    struct gs_slice host = host_canonical(spec->host.text, s->o->ns, text);
    struct gs_slice canary = subsets_name_of(spec->to.text, s->arena);
    const struct dr_subset *subset =
        objects_subset(&s->m->objects.destination_rules, s->o->ns, host, canary);
    const struct catalog_offer *offer = NULL;
    const struct catalog_instance *i;

    for (size_t k = 0; k < c->object_count; k++) {
        const struct policy_object *o = c->objects[k];

        if (o->kind != POLICY_DESTINATION_RULE ||
            !gs_slice_eq(host_canonical(o->dr.host.text, o->ns, other), host))
            continue;
        GS_VEC_EACH(const struct dr_subset, written, &o->dr.subsets)
            subset = gs_slice_eq(written->name.text, canary) ? written : subset;
    }
    if (!subset || of.count == 0 || selects_site(subset) ||
        GS_ANY(k, subset->labels.count,
               gs_slice_ends(subset->labels.items[k].name, GS_SLICE("version")) ||
                   gs_slice_ends(subset->labels.items[k].name, GS_SLICE("-hash"))))
        return;
    for (struct catalog_cursor at = { 0 }; (i = catalog_next(of.items[0], &at, &offer));) {
        if (!catalog_in_subset(subset, i) ||
            !label_find(i->labels, i->label_count, GS_SLICE("version")))
            continue;
        GS_PROBLEM(s->problems, GS_SEV_WARNING, CODE_POLICY_ROLLOUT,
                   "the subset %.*s does not select the label \"version\", so after a promotion, "
                   "any later version in it gets all requests without being judged",
                   GS_SLICE_FMT(canary));
        gs_problem_hint(s->problems,
                        "add that label to both subsets, and change it with each release");
        return;
    }
}

/* Returns true if the service of the Rollout o has another rollout that has not ended. There is one
 * exception, so that operators can correct a mistake: o may replace a pending rollout of the same
 * name that cannot start. */
static bool
is_in_the_way(const struct model *m, const struct policy_object *o, struct gs_arena *a)
{
    struct rollout other;

    if (!rollout_find(m, o->rollout.host.text, o->ns, &other) || has_ended(&other))
        return false;
    return other.state != ROLLOUT_PENDING || !rollout_obstacle(m, &other, a) ||
           other.stored != objects_named(&m->objects, o->kind, o->ns, o->name);
}

/* Checks the new Rollouts of a change. If the change also has routes or subsets, a Rollout is
 * checked fully only later, when these are in effect. Until the Rollout can start, it is
 * pending. A restored Rollout is not new. */
void
rollout_check_change(const struct model *m, const struct model_change *c,
                     struct gs_problems *problems)
{
    GS_ARENA_LOCAL(a, 4096);

    for (size_t i = 0; i < c->object_count; i++) {
        const struct policy_object *o = c->objects[i];
        struct start s = { m, o, .arena = &a, .problems = problems };

        if (o->kind != POLICY_ROLLOUT || o->born_hlc != 0 || is_same_run(m, o))
            continue;
        warn_of_lasting_labels(&s, c);
        if (follows_another(m, c, i) || is_in_the_way(m, o, &a)) {
            refuse(&s, "spec.host", o->rollout.host.place,
                   "another rollout of this service has not ended yet");
            gs_problem_hint(problems, "wait for it, or end it: gossamer rollout abort %.*s",
                            GS_SLICE_FMT(o->rollout.host.text));
        } else if (changes_routes(c)) {
            check_canary(&s, c);
        } else if (prepare_start(&s)) {
            split_rules_warn(&s.promotion, problems);
        }
    }
}

/* Does the change have a route for the service of the Rollout o, which may name its versions? */
static bool
brings_route(const struct model_change *c, const struct policy_object *o)
{
    char text[HOST_TEXT], other[HOST_TEXT];
    struct gs_slice host = host_canonical(o->rollout.host.text, o->ns, text);

    for (size_t i = 0; i < c->object_count; i++) {
        const struct policy_object *route = c->objects[i];

        if (policy_kind_has_parents(route->kind))
            return true;
        if (route->kind == POLICY_VIRTUAL_SERVICE &&
            GS_ANY(
                k, route->vs.hosts.count,
                gs_slice_eq(host_canonical(route->vs.hosts.items[k].text, route->ns, other), host)))
            return true;
    }
    return false;
}

void
rollout_warn_unrouted(const struct model *m, const struct model_change *c,
                      struct gs_problems *problems)
{
    GS_ARENA_LOCAL(a, 4096);

    for (size_t i = 0; i < c->object_count; i++) {
        const struct policy_object *o = c->objects[i];
        struct start s = { m, o, .arena = &a };

        if (o->kind != POLICY_ROLLOUT || policy_annotation(o, SET_GENERATED) || brings_route(c, o))
            continue;
        s.of = services_of(m, o->rollout.host.text, o->ns);
        s.versions[ROLLOUT_CANARY] = subsets_name_of(o->rollout.to.text, &a);
        if (s.of.count == 0)
            continue;
        (void)find_stable(&s);
        if (s.names_version)
            continue;
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_ROLLOUT,
                   "if kubectl applies Rollout %.*s/%.*s, it stays pending, because no route sends "
                   "the requests to a version",
                   GS_SLICE_FMT(o->ns), GS_SLICE_FMT(o->name));
        gs_problem_hint(problems, "add a route with the stable subset");
    }
}

/* ---- decisions ---- */

const char *
rollout_why_unsafe(const struct model *m, const struct rollout *r, enum rollout_state end,
                   struct gs_arena *a)
{
    enum rollout_role to = end == ROLLOUT_PROMOTED ? ROLLOUT_CANARY : ROLLOUT_STABLE;
    struct start s = { .of = services_of(m, r->object->rollout.host.text, r->object->ns),
                       .versions = { r->last->stable.text, r->last->canary.text } };

    /* The end of a pending run moves no request, unless the route gives its canary some. */
    if (r->state == ROLLOUT_PENDING && !is_exposed(m, r, a, &s))
        return NULL;
    if (health_of(m, s.of, s.versions, to) == VERSION_HEALTHY)
        return NULL;
    return gs_arena_printf(a, "version %.*s has no healthy instance", GS_SLICE_FMT(s.versions[to]));
}

struct rollout_move
rollout_end_move(const struct rollout *r, enum rollout_state end)
{
    if (end == ROLLOUT_PROMOTED)
        return (struct rollout_move){ end, .reason = "an operator has promoted it" };
    if (r->state == ROLLOUT_PENDING)
        return (struct rollout_move){ ROLLOUT_ENDED, .corrects_route = true,
                                      .reason = "an operator has aborted it before it began" };
    return (struct rollout_move){ end, .corrects_route = r->last->canary_weight.n > 0,
                                  .reason = "an operator has aborted it" };
}

static struct policy_text
copy_text(struct gs_arena *a, struct gs_slice text)
{
    return policy_text(gs_slice_str(gs_arena_strdup(a, text)));
}

static struct policy_object *
new_decision(const struct rollout *r, const struct rollout_move *move, struct gs_arena *a)
{
    struct policy_object *o = gs_arena_zalloc(a, sizeof(*o));
    const char *reason = move->reason ? move->reason : "";

    o->kind = POLICY_ROLLOUT_DECISION;
    o->ns = gs_arena_copy(a, r->object->ns);
    o->decision = (struct rollout_decision){
        .place.given = true,
        .host = copy_text(a, r->object->rollout.host.text),
        .state = policy_int(move->state),
        .step = policy_int(move->step > 0 ? move->step : r->step),
        .pauses = policy_int(move->pauses > 0 ? move->pauses : r->pauses),
        .settled = policy_int(move->settled),
        .stable = copy_text(a, r->last->stable.text),
        .canary = copy_text(a, r->last->canary.text),
        .stable_weight = r->last->stable_weight,
        .canary_weight = r->last->canary_weight,
        .members = r->last->members,
        .reason = copy_text(a, gs_slice(reason, strnlen(reason, ROLLOUT_REASON_MAX))),
        .node = copy_text(a, gs_slice_str(move->node)),
        .trigger = copy_text(a, r->trigger),
    };
    if (r->labeled) {
        o->decision.stable_labels = r->labeled->stable_labels;
        o->decision.canary_labels = r->labeled->canary_labels;
        o->decision.stable_selector = r->labeled->stable_selector;
        o->decision.canary_selector = r->labeled->canary_selector;
    }
    if (move->is_outdated)
        o->decision.outdated = (struct policy_bool){ .place.given = true, .yes = true };
    return o;
}

/* Stores which versions the run is about, unless an earlier decision has done so. */
static void
add_labels(const struct model *m, const struct rollout *r, struct rollout_decision *d,
           struct gs_arena *a)
{
    struct start s;

    /* That includes a run that never starts, so that new labels start the next one. */
    if (r->state == ROLLOUT_PENDING) {
        (void)is_exposed(m, r, a, &s);
        d->stable = copy_text(a, s.versions[ROLLOUT_STABLE]);
        d->canary = copy_text(a, subsets_name_of(r->object->rollout.to.text, a));
    }
    if (r->labeled)
        return;
    d->stable_labels = overrides_labels(progress_subset(m, r, d->stable.text));
    d->canary_labels = overrides_labels(progress_subset(m, r, d->canary.text));
    d->stable_selector = policy_text(progress_selector(m, r, d->stable.text, a));
    d->canary_selector = policy_text(progress_selector(m, r, d->canary.text, a));
}

static void
add_decision(const struct rollout *r, struct policy_object *o, struct gs_arena *a,
             struct model_change *c)
{
    const struct policy_object **list = gs_arena_alloc(a, (c->object_count + 1) * sizeof(*list));
    GS_BUF_LOCAL(value, OBJECT_BYTES_MAX);

    GS_ASSERT(policy_encode(o, &value) == GS_E_OK);
    o->name =
        GS_ARENA_SLICE(a, "%s-%08" PRIx32, r->run, (uint32_t)gs_hash(value.ptr, value.len, 0));
    if (r->release > 0)
        o->name = GS_ARENA_SLICE(a, "%.*s-%" PRIu32, GS_SLICE_FMT(o->name), r->release);
    for (size_t i = 0; i < c->object_count; i++)
        list[i] = c->objects[i];
    list[c->object_count++] = o;
    c->objects = list;
}

/* Plans the change of the route that gives `winner` all requests for good. The other version stays
 * in the route, with weight 0. */
static gs_err
plan_route(const struct model *m, const struct rollout *r, struct rollout_decision *d,
           enum rollout_role winner, struct gs_arena *a, struct model_change *out,
           struct gs_problems *problems)
{
    const struct split_weight weights[] = { { d->stable.text, winner == ROLLOUT_STABLE ? 100 : 0 },
                                            { d->canary.text,
                                              winner == ROLLOUT_CANARY ? 100 : 0 } };
    struct split_plan plan = { d->stable.text };
    gs_err e = split_plan(m, d->host.text, r->object->ns, weights, GS_COUNT(weights), &plan, a, out,
                          problems);

    if (e == GS_E_OK && (plan.left_alone || plan.moved_too) && winner == ROLLOUT_CANARY) {
        const char *left = plan.left_alone ? gs_arena_printf(a, "; %s", plan.left_alone) : "";
        const char *moved = plan.moved_too ? gs_arena_printf(a, "; %s", plan.moved_too) : "";
        const char *reason =
            gs_arena_printf(a, "%.*s%s%s", GS_SLICE_FMT(d->reason.text), left, moved);

        d->reason = copy_text(a, gs_slice(reason, strnlen(reason, ROLLOUT_REASON_MAX)));
        split_rules_warn(&plan, problems);
    }
    return e;
}

/* A user of kubectl does not see the warning of `apply`, but gets the reason of a start as an
 * Event. */
static void
add_warning(const struct start *s, struct rollout_decision *d)
{
    GS_PROBLEMS_LOCAL(found);
    struct start quiet = *s;

    quiet.problems = &found;
    warn_of_lasting_labels(&quiet, &(struct model_change){ 0 });
    if (found.count > 0)
        d->reason = copy_text(s->arena,
                              GS_ARENA_SLICE(s->arena, "%.*s; but %.400s",
                                             GS_SLICE_FMT(d->reason.text), found.items[0].message));
}

gs_err
rollout_plan(const struct model *m, const struct rollout *r, const struct rollout_move *move,
             struct gs_arena *a, struct model_change *out, struct gs_problems *problems)
{
    struct policy_object *o = new_decision(r, move, a);
    struct rollout_decision *d = &o->decision;
    struct start s = { m, r->object, .arena = a, .problems = problems };
    gs_err e = GS_E_OK;

    *out = (struct model_change){ .force = out->force };
    if (move->records_request) {
        if (r->requested == ROLLOUT_ROLLED_BACK)
            d->aborting = (struct policy_bool){ .place.given = true, .yes = true };
        add_decision(r, o, a, out);
        return GS_E_OK;
    }
    if (move->state != ROLLOUT_ENDED && move->state != ROLLOUT_REFUSED &&
        progress_is_relabeled(m, r)) {
        GS_PROBLEM(problems, GS_SEV_ERROR, CODE_POLICY_ROLLOUT,
                   "the rollout is over, because its subsets now have other labels");
        return GS_E_INVALID;
    }
    if (r->state == ROLLOUT_PENDING && move->state == ROLLOUT_RUNNING) {
        if (!prepare_start(&s))
            return GS_E_INVALID;
        d->stable = copy_text(a, s.versions[ROLLOUT_STABLE]);
        d->canary = copy_text(a, s.versions[ROLLOUT_CANARY]);
        d->stable_weight = policy_int(s.weights[ROLLOUT_STABLE]);
        d->canary_weight = policy_int(s.weights[ROLLOUT_CANARY]);
        d->members = policy_int(move->members);
        add_warning(&s, d);
        if (!s.is_routed)
            e = plan_route(m, r, d, ROLLOUT_STABLE, a, out, problems);
    } else if (move->state == ROLLOUT_PROMOTED || move->state == ROLLOUT_KEPT) {
        e = plan_route(m, r, d, ROLLOUT_CANARY, a, out, problems);
    } else if (move->corrects_route) {
        GS_PROBLEMS_LOCAL(ignored); /* nothing may prevent a rollback */

        if (is_exposed(m, r, a, &s)) {
            d->stable = copy_text(a, s.versions[ROLLOUT_STABLE]);
            d->canary = copy_text(a, s.versions[ROLLOUT_CANARY]);
        }
        if (d->stable.text.len > 0 &&
            plan_route(m, r, d, ROLLOUT_STABLE, a, out, &ignored) != GS_E_OK)
            *out = (struct model_change){ .force = out->force };
    }
    add_labels(m, r, d, a);
    if (move->state == ROLLOUT_RUNNING)
        rollout_add_marks(m, *r, d, a);
    if (e == GS_E_OK &&
        (move->reason || move->settled > 0 || move->state == ROLLOUT_RUNNING || move->is_outdated))
        add_decision(r, o, a, out);
    return e;
}

void
rollout_end_by_split(const struct model *m, struct gs_slice host, struct gs_slice ns,
                     const char *node, struct gs_arena *a, struct model_change *c,
                     struct gs_problems *problems)
{
    struct service_range of = services_of(m, host, ns);
    struct rollout_move move = { .settled = ROLLOUT_RELEASED, .node = node };
    struct rollout r;
    struct start s;

    /* A pending run would undo this split as soon as it can start. But it may also be waiting for
     * the split, which then gives it a stable version. */
    if (find_first(m, of, &r) &&
        ((move.reason = rollout_why_needless(m, &r)) || is_exposed(m, &r, a, &s))) {
        struct policy_object *o;

        move.state = ROLLOUT_ENDED;
        move.reason = move.reason ?: "an operator has changed the weights";
        o = new_decision(&r, &move, a);
        add_labels(m, &r, &o->decision, a);
        add_decision(&r, o, a, c);
    }
    if (of.count == 0 || !rollouts_current(m, of.items[0], &r))
        return;
    if ((r.state != ROLLOUT_RUNNING && r.state != ROLLOUT_ROLLED_BACK) ||
        r.settled == ROLLOUT_RELEASED)
        return;
    move.state = r.state == ROLLOUT_RUNNING ? ROLLOUT_ENDED : r.state;
    move.reason = r.state == ROLLOUT_RUNNING ? "an operator has changed the weights" : NULL;
    add_decision(&r, new_decision(&r, &move, a), a, c);
    if (r.state == ROLLOUT_RUNNING)
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_ROLLOUT,
                   "this ends the rollout of %.*s to %.*s", GS_SLICE_FMT(host),
                   GS_SLICE_FMT(r.object->rollout.to.text));
}
