/* split.c - plans `gossamer split web v1=90 v2=10`. It changes the weights in a copy of the
 * service's VirtualService, HTTPRoute or GRPCRoute, or makes a new VirtualService. If the route
 * comes from Kubernetes or from files that will be applied again, the result is a WeightOverride
 * instead. Start reading at split_plan(). */
#include "mesh/model/admin/split.h"

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/buf.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/admin/reapply.h"
#include "mesh/model/admin/sets.h"
#include "mesh/model/admin/versions.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"
#include "mesh/model/records/http_route.h"
#include "mesh/model/records/override_name.h"

#define MOVED_NAMED_MAX 3 /* the most routes that split_plan.moved_too names */

#define RULE_BYTES_MAX 1000 /* the limit for the example rule in a hint */

struct splitting {
    const struct model *m;
    struct gs_slice typed; /* the service as the operator typed it */
    struct gs_slice host;  /* canonical */
    char host_text[HOST_TEXT];
    const struct split_weight *weights;
    size_t count;
    struct gs_arena *arena;
    struct gs_problems *problems;
    struct split_plan *plan;
    struct analyze_set stored;
    /* The DestinationRule that versions_add_rule() has made from the instances' "version" labels,
     * or NULL. */
    const struct policy_object *versions;
};

/* The two sorts of rules in a VirtualService: http rules are for requests, and tls and tcp rules
 * are for connections. */
enum sort { FOR_REQUESTS, FOR_CONNECTIONS, SORTS };

gs_err
split_weight_parse(struct gs_slice text, struct split_weight *out, struct gs_why *why)
{
    ptrdiff_t equals = gs_slice_rfind(text, '=');
    struct gs_slice subset, weight;
    uint64_t v;

    if (equals <= 0)
        return gs_refuse(why, GS_E_INVALID, "\"%.*s\": expected SUBSET=WEIGHT, such as v1=90",
                         GS_SLICE_FMT(text));
    subset = gs_slice_head(text, (size_t)equals);
    weight = gs_slice_from(text, (size_t)equals + 1);
    if (label_check_value(subset, NULL) != GS_E_OK)
        return gs_refuse(why, GS_E_INVALID, "\"%.*s\" is not a valid subset name",
                         GS_SLICE_FMT(subset));
    if (!gs_slice_to_u64(weight, &v) || v > INT32_MAX)
        return gs_refuse(why, GS_E_INVALID,
                         "\"%.*s\" is not a weight: use a whole number, 0 or more",
                         GS_SLICE_FMT(weight));
    GS_ASSERT(subset.len > 0);
    *out = (struct split_weight){ subset, (uint32_t)v };
    return GS_E_OK;
}

/* ---- checks ---- */

/* The name and namespace of the service, which may have no instance yet. */
static void
name_service(const struct splitting *s, struct gs_slice *name, struct gs_slice *ns)
{
    struct service_range range = catalog_host(&s->m->catalog, s->host, GS_SLICE_NONE);
    ptrdiff_t dot = gs_slice_rfind(s->host, '.');

    GS_ASSERT(dot > 0);
    *name = range.count > 0 ? range.items[0]->name : gs_slice_head(s->host, (size_t)dot);
    *ns = range.count > 0 ? range.items[0]->ns : gs_slice_from(s->host, (size_t)dot + 1);
}

static void
check_weights(struct splitting *s)
{
    uint64_t total = 0;

    for (size_t i = 0; i < s->count; i++) {
        total += s->weights[i].weight;
        if (s->weights[i].weight > INT32_MAX)
            GS_PROBLEM(s->problems, GS_SEV_ERROR, CODE_POLICY_VALUE,
                       "a weight is at most 2147483647");
        for (size_t k = 0; k < i; k++) {
            if (gs_slice_eq(s->weights[k].subset, s->weights[i].subset))
                GS_PROBLEM(s->problems, GS_SEV_ERROR, CODE_POLICY_DUPLICATE,
                           "subset \"%.*s\" is given twice", GS_SLICE_FMT(s->weights[i].subset));
        }
    }
    if (s->count == 0 || s->count > ROUTE_BACKENDS_MAX)
        GS_PROBLEM(s->problems, GS_SEV_ERROR, CODE_POLICY_LIMIT, "a split has 1 to 64 shares");
    else if (total == 0)
        GS_PROBLEM(s->problems, GS_SEV_ERROR, CODE_POLICY_WEIGHT,
                   "at least one weight must be above 0");
}

static const struct split_weight *
weight_of(const struct splitting *s, struct gs_slice subset)
{
    for (size_t i = 0; i < s->count; i++) {
        if (gs_slice_eq(s->weights[i].subset, subset))
            return &s->weights[i];
    }
    return NULL;
}

/* Reports an error and returns false if the service is unknown. An unknown service is accepted if a
 * DestinationRule defines subsets for it, because its nodes may join later. */
static bool
check_service(struct splitting *s)
{
    struct analyze_cursor at = { 0 };

    if (catalog_host(&s->m->catalog, s->host, GS_SLICE_NONE).count > 0 ||
        analyze_next_subset(&s->stored, s->host, &at))
        return true;
    GS_PROBLEM(s->problems, GS_SEV_ERROR, CODE_POLICY_SUBSET, "there is no service \"%.*s\"",
               GS_SLICE_FMT(s->typed));
    catalog_suggest(&s->m->catalog, s->typed, MODEL_TARGET_SERVICE, "gossamer services lists them",
                    s->problems);
    return false;
}

/* Reports that the service has no subsets to split between: no DestinationRule defines any, and no
 * instance has the label "version". */
static void
refuse_undefined(struct splitting *s)
{
    struct gs_slice name, ns;
    GS_BUF_LOCAL(rule, RULE_BYTES_MAX);

    GS_PROBLEM(s->problems, GS_SEV_ERROR, CODE_POLICY_SUBSET,
               "no DestinationRule defines the subsets of %.*s", GS_SLICE_FMT(s->typed));
    name_service(s, &name, &ns);
    (void)gs_buf_printf(&rule,
                        "label the instances with version, or apply a rule with their labels:\n"
                        "    apiVersion: networking.istio.io/v1\n"
                        "    kind: DestinationRule\n"
                        "    metadata: { name: %.*s, namespace: %.*s }\n"
                        "    spec:\n"
                        "      host: %.*s\n"
                        "      subsets:",
                        GS_SLICE_FMT(name), GS_SLICE_FMT(ns), GS_SLICE_FMT(name));
    for (size_t i = 0; i < s->count; i++)
        (void)gs_buf_printf(&rule, "\n      - { name: %.*s, labels: { version: %.*s } }",
                            GS_SLICE_FMT(s->weights[i].subset), GS_SLICE_FMT(s->weights[i].subset));
    gs_problem_hint(s->problems, "%s",
                    rule.failed ? "apply a DestinationRule with these subsets"
                                : gs_buf_cstr(&rule));
}

static void
check_subsets(struct splitting *s)
{
    struct analyze_cursor at = { 0 };

    if (!analyze_next_subset(&s->stored, s->host, &at)) {
        refuse_undefined(s);
        return;
    }
    for (size_t i = 0; i < s->count; i++) {
        struct gs_problem *item;

        if (analyze_find_subset(&s->stored, s->host, s->weights[i].subset))
            continue;
        item = GS_PROBLEM(s->problems, GS_SEV_ERROR, CODE_POLICY_SUBSET, "%s \"%.*s\" of %.*s",
                          s->versions ? "no instance has version"
                                      : "no DestinationRule defines subset",
                          GS_SLICE_FMT(s->weights[i].subset), GS_SLICE_FMT(s->typed));
        analyze_hint_subset(&s->stored, s->problems, s->host, s->weights[i].subset);
        if (s->versions)
            gs_problem_hint(s->problems,
                            "a new version first needs an instance with the label version=%.*s; %s",
                            GS_SLICE_FMT(s->weights[i].subset), item->hint);
    }
}

static void
check_host(struct splitting *s)
{
    struct gs_why why;

    if (host_check(s->typed, &why) != GS_E_OK)
        GS_PROBLEM(s->problems, GS_SEV_ERROR, CODE_POLICY_VALUE, "%s", why.text);
}

/* ---- weights below 100 in total, such as "v2=10" ---- */

/* Returns the only defined subset that the command does not name. The result is empty if there is
 * none, or more than one. */
static struct gs_slice
only_other_subset(const struct splitting *s)
{
    struct gs_slice found = GS_SLICE_NONE;
    const struct dr_subset *d;

    for (struct analyze_cursor at = { 0 }; (d = analyze_next_subset(&s->stored, s->host, &at));) {
        if (weight_of(s, d->name.text))
            continue;
        if (found.len > 0)
            return GS_SLICE_NONE;
        found = d->name.text;
    }
    return found;
}

static bool
has_other_subset(const struct splitting *s)
{
    const struct dr_subset *d;

    for (struct analyze_cursor at = { 0 }; (d = analyze_next_subset(&s->stored, s->host, &at));) {
        if (!weight_of(s, d->name.text))
            return true;
    }
    return false;
}

/* Returns the current weight of destination i, or 0 if the command names it or it has no subset. */
static uint32_t
present_weight(const struct splitting *s, const struct vs_rule *r, size_t i)
{
    const struct vs_destination *d = &r->destinations.items[i];

    if (d->to.subset.text.len == 0 || weight_of(s, d->to.subset.text))
        return 0;
    return r->destinations.count == 1 ? 1 : d->weight.n;
}

/* If the weights in the command add up to less than 100, gives the rest to the subsets that it does
 * not name, in their current proportions. r is the current rule, or NULL. Returns false if it is
 * not clear which subset should get the rest. */
static bool
leave_rest(struct splitting *s, const struct vs_rule *r)
{
    size_t others = r ? r->destinations.count : 0;
    struct split_weight *all = gs_arena_alloc(s->arena, (s->count + others + 1) * sizeof(*all));
    uint64_t named = 0, present = 0, left;
    size_t count = s->count;

    memcpy(all, s->weights, s->count * sizeof(*all));
    for (size_t i = 0; i < s->count; i++)
        named += s->weights[i].weight;
    if (named >= 100)
        return true;
    left = 100 - named;
    for (size_t i = 0; i < others; i++)
        present += present_weight(s, r, i);
    for (size_t i = 0; i < others && present > 0; i++) {
        uint64_t weight = present_weight(s, r, i);
        uint64_t share = left * weight / present;

        if (weight == 0)
            continue;
        all[count++] =
            (struct split_weight){ r->destinations.items[i].to.subset.text, (uint32_t)share };
        left -= share;
        present -= weight;
    }
    /* Several subsets are named. If no other one gets requests now, the weights count only relative
     * to each other. But before the first split, all subsets get requests. */
    if (count == s->count && s->count > 1)
        return (r && r->destinations.items[0].to.subset.text.len > 0) || !has_other_subset(s);
    /* The command names one subset, and the rule has two destinations. The one that is not named
     * has weight 0 so far, and gets the rest. */
    if (count == s->count && others == 2) {
        bool is_first = gs_slice_eq(r->destinations.items[0].to.subset.text, all[0].subset);
        bool is_second = gs_slice_eq(r->destinations.items[1].to.subset.text, all[0].subset);

        all[count] =
            (struct split_weight){ r->destinations.items[is_first].to.subset.text, (uint32_t)left };
        count += is_first != is_second && all[count].subset.len > 0;
    }
    if (count == s->count && (!r || r->destinations.items[0].to.subset.text.len == 0)) {
        all[count].subset = only_other_subset(s);
        all[count].weight = (uint32_t)left;
        count += all[count].subset.len > 0;
    }
    if (count == s->count)
        return false;
    s->weights = all;
    s->count = count;
    return true;
}

static void
refuse_alone(struct splitting *s)
{
    const struct split_weight *w = &s->weights[0];

    if (s->count > 1) {
        GS_PROBLEM(s->problems, GS_SEV_ERROR, CODE_POLICY_WEIGHT,
                   "the weights add up to less than 100; name the subset that gets the rest");
        gs_problem_hint(s->problems, "if they add up to 100, the other subsets get no requests");
        return;
    }
    GS_PROBLEM(s->problems, GS_SEV_ERROR, CODE_POLICY_WEIGHT,
               "%" PRIu32 " %% go to %.*s; name the subset that gets the rest", w->weight,
               GS_SLICE_FMT(w->subset));
    gs_problem_hint(s->problems, "%.*s=100 sends it everything", GS_SLICE_FMT(w->subset));
}

/* ---- the object to change ---- */

static bool
has_host(const struct analyze_object *a, struct gs_slice host)
{
    return a->o->kind == POLICY_VIRTUAL_SERVICE &&
           GS_ANY(i, a->o->vs.hosts.count, gs_slice_eq(a->hosts[i], host));
}

/* Returns true if some port of the service carries the traffic that rules of this sort apply to:
 * HTTP requests, or plain bytes. An unknown service could have any protocol, so it gives true
 * too. */
static bool
is_carried(const struct splitting *s, enum sort sort)
{
    struct service_range range = catalog_host(&s->m->catalog, s->host, GS_SLICE_NONE);

    for (size_t i = 0; i < range.count; i++) {
        if (sort == FOR_REQUESTS ? offers_carry_http(range.items[i])
                                 : offers_carry_bytes(range.items[i]))
            return true;
    }
    return range.count == 0;
}

static size_t
count_rules(const struct virtual_service *vs, enum sort sort)
{
    return sort == FOR_REQUESTS ? vs->rules.count : vs->tls.count + vs->tcp.count;
}

/* Returns the VirtualService that is in effect for s->host, or NULL. Of those that list that host
 * and have at least one rule of the given sort, it is the oldest. */
static const struct analyze_object *
find_owner(const struct splitting *s, enum sort sort)
{
    const struct analyze_object *found = NULL;

    for (size_t i = 0; i < s->stored.count && is_carried(s, sort); i++) {
        const struct analyze_object *a = &s->stored.items[i];

        if (has_host(a, s->host) && count_rules(&a->o->vs, sort) > 0 &&
            (!found || object_precedence(a->o, a->born_hlc, found->o, found->born_hlc) < 0))
            found = a;
    }
    return found;
}

static void
refuse_rules(struct splitting *s, const struct policy_object *o, const char *text)
{
    const char *kind = policy_kind_name(o->kind);

    GS_PROBLEM(s->problems, GS_SEV_ERROR, CODE_POLICY_SPLIT, "%s %.*s/%.*s %s", kind,
               GS_SLICE_FMT(o->ns), GS_SLICE_FMT(o->name), text);
    gs_problem_hint(
        s->problems,
        policy_source(o).len > 0
            ? "kubectl edit %s %.*s -n %.*s"
            : "edit it: gossamer get %s %.*s -n %.*s -o yaml > FILE; gossamer apply -f FILE",
        kind, GS_SLICE_FMT(o->name), GS_SLICE_FMT(o->ns));
}

/* Removes the destinations of old versions: those with weight 0 that the command does not name, and
 * that have no instance. Otherwise each release would leave a destination and a subset behind. */
static void
drop_former_versions(const struct splitting *s, struct vs_rule *r)
{
    const struct destination_rule *dr = &s->versions->dr;
    size_t kept = 0;

    GS_VEC_EACH(const struct vs_destination, d, &r->destinations) {
        bool is_former = d->weight.n == 0 && !weight_of(s, d->to.subset.text);

        for (size_t k = 0; k < dr->subsets.count && is_former; k++)
            is_former = !gs_slice_eq(dr->subsets.items[k].name.text, d->to.subset.text) ||
                        !versions_has_instance(s->m, s->host, &dr->subsets.items[k]);
        if (!is_former)
            r->destinations.items[kept++] = *d;
    }
    r->destinations.count = kept;
}

/* Sets the new weights either in the http rules, or in the tls and tcp rules, as `sort` selects. o
 * is a copy of `stored`, and is changed. */
static bool
change_rules(struct splitting s, const struct policy_object *stored, struct policy_object *o,
             enum sort sort)
{
    size_t first = sort == FOR_REQUESTS ? 0 : o->vs.rules.count;
    const struct split_rules all = { stored, first, first + count_rules(&o->vs, sort), s.host };
    size_t at = split_rules_main(&all);

    if (at == SIZE_MAX) {
        refuse_rules(&s, o, "has no weighted route, and none without a match");
        return false;
    }
    if (split_rules_has_other_host(&all, vs_rule_at(&o->vs, at))) {
        refuse_rules(&s, o, "also routes to other hosts in that rule");
        return false;
    }
    /* leave_rest() changes s.weights, which is why s is passed by value. */
    if (!leave_rest(&s, vs_rule_at(&o->vs, at))) {
        refuse_alone(&s);
        return false;
    }
    if (sort == FOR_REQUESTS || first == 0)
        s.plan->is_plain = vs_rule_at(&o->vs, at)->destinations.count == 1;
    for (size_t i = all.first; i < all.end; i++) {
        struct vs_rule *r = (struct vs_rule *)(uintptr_t)vs_rule_at(&o->vs, i);
        size_t before = r->destinations.count;

        if (i != at && !split_rules_follows(&all, r, s.weights, s.count, s.plan->stable))
            continue;
        /* A pipeline may pin the version that is the rule's only destination anyway. A weight would
         * change nothing, but the rule would then differ from its file. */
        if (before == 1 && s.count == 1 && overrides_keeps_destinations(r, s.weights, s.count))
            continue;
        if (s.m->o.api_policy_only && !overrides_keeps_destinations(r, s.weights, s.count)) {
            refuse_rules(&s, o,
                         "lacks a destination for one of these subsets, and with "
                         "kubernetes.api_policy_only a split cannot add it. Add it with weight 0");
            return false;
        }
        overrides_set_weights(r, r->destinations.items[0].to, s.weights, s.count, s.arena);
        s.plan->adds_destinations |= r->destinations.count > before;
        if (s.versions)
            drop_former_versions(&s, r);
    }
    return true;
}

/* Returns a copy of the VirtualService `owner` with the new weights, or NULL if that fails. Its
 * http rules, and its tls and tcp rules, are each changed only if `owner` is the VirtualService in
 * effect for that sort of rule. */
static struct policy_object *
change(struct splitting *s, const struct analyze_object *owner)
{
    struct policy_object *o = policy_copy(owner->o, s->arena);

    for (enum sort sort = 0; sort < SORTS; sort++) {
        if (find_owner(s, sort) == owner && !change_rules(*s, owner->o, o, sort))
            return NULL;
    }
    return o;
}

/* ---- a new VirtualService ---- */

/* Sets an annotation of o, or removes it if the value is empty. It does nothing if o has no
 * room. */
static void
annotate(struct policy_object *o, const char *name, struct gs_slice value, struct gs_arena *a)
{
    struct policy_pair *all = gs_arena_alloc(a, (o->metadata.annotations.count + 1) * sizeof(*all));
    size_t count = 0;

    GS_VEC_EACH(const struct policy_pair, p, &o->metadata.annotations) {
        if (!gs_slice_eq(p->name, gs_slice_str(name)))
            all[count++] = *p;
    }
    if (value.len > 0 && count < POLICY_LABELS_MAX)
        all[count++] =
            (struct policy_pair){ gs_slice_str(name), .value = value, .place.given = true };
    o->metadata.place.given |= count > 0;
    o->metadata.annotations.place.given = count > 0;
    o->metadata.annotations.items = all;
    o->metadata.annotations.count = count;
}

static struct policy_object *
make(struct splitting *s)
{
    struct policy_object *o = gs_arena_zalloc(s->arena, sizeof(*o));
    struct gs_slice name, ns;
    struct model_object taken;
    struct vs_rule *rule = gs_arena_zalloc(s->arena, sizeof(*rule));

    if (!leave_rest(s, NULL)) {
        refuse_alone(s);
        return NULL;
    }
    o->kind = POLICY_VIRTUAL_SERVICE;
    annotate(o, SET_GENERATED, GS_SLICE("true"), s->arena);
    name_service(s, &name, &ns);
    o->ns = gs_arena_copy(s->arena, ns);
    o->name = gs_arena_copy(s->arena, name);
    o->vs.hosts.place.given = true;
    o->vs.hosts.count = 1;
    o->vs.hosts.items = gs_arena_zalloc(s->arena, sizeof(*o->vs.hosts.items));
    o->vs.hosts.items[0] = policy_text(o->name);
    overrides_set_weights(rule,
                          (struct vs_target){ .place.given = true, .host = policy_text(o->name) },
                          s->weights, s->count, s->arena);
    o->vs.rules.items = o->vs.tcp.items = rule;
    o->vs.rules.count = o->vs.rules.place.given = is_carried(s, FOR_REQUESTS);
    o->vs.tcp.count = o->vs.tcp.place.given = is_carried(s, FOR_CONNECTIONS);
    /* An object with this name may already exist, for other hosts or for the other kind of traffic
     * (HTTP or TCP). The new object then gets another name. */
    if (model_find_object(s->m, o->kind, o->ns, o->name, &taken))
        o->name = GS_ARENA_SLICE(s->arena, "%.*s-split", GS_SLICE_FMT(o->name));
    return o;
}

/* ---- an HTTPRoute or GRPCRoute, whose backends take the place of subsets ---- */

/* Returns the rule's backend with the name that the operator typed, or NULL if there is none or
 * more than one. For the service "web", "v2" also names "web-v2". */
static const struct hr_backend *
find_backend(const struct splitting *s, const struct hr_rule *r, struct gs_slice typed)
{
    const struct hr_backend *found = NULL;
    struct gs_slice names[2] = { typed }, service, ns;
    size_t count = 0;

    name_service(s, &service, &ns);
    names[1] = GS_ARENA_SLICE(s->arena, "%.*s-%.*s", GS_SLICE_FMT(service), GS_SLICE_FMT(typed));
    for (size_t n = 0; n < GS_COUNT(names) && count == 0; n++) {
        for (size_t i = 0; i < r->backends.count; i++) {
            if (gs_slice_eq(r->backends.items[i].to.name.text, names[n])) {
                found = &r->backends.items[i];
                count++;
            }
        }
    }
    return count == 1 ? found : NULL;
}

static bool
has_backends(const struct splitting *s, const struct hr_rule *r)
{
    return GS_ALL(i, s->count, find_backend(s, r, s->weights[i].subset)) && r->backends.count > 1;
}

/* Sets the weights of an HTTPRoute's rule. To reuse the code for a VirtualService, it treats each
 * backend as a subset that is named after its position. */
static bool
change_backends(struct splitting *s, struct hr_rule *r)
{
    struct split_weight *named = gs_arena_alloc(s->arena, s->count * sizeof(*named));
    struct vs_rule like = { .destinations.count = r->backends.count };
    struct splitting by_key = *s;
    size_t errors = s->problems->errors;

    like.destinations.items =
        gs_arena_zalloc(s->arena, r->backends.count * sizeof(*like.destinations.items));
    for (size_t i = 0; i < r->backends.count; i++) {
        like.destinations.items[i].to.subset = policy_text(overrides_backend_key(i, s->arena));
        like.destinations.items[i].weight.n = http_route_weight(&r->backends.items[i]);
    }
    for (size_t i = 0; i < s->count; i++) {
        size_t at = (size_t)(find_backend(s, r, s->weights[i].subset) - r->backends.items);

        named[i] =
            (struct split_weight){ overrides_backend_key(at, s->arena), s->weights[i].weight };
        if (named[i].weight > HTTP_ROUTE_WEIGHT_MAX)
            GS_PROBLEM(s->problems, GS_SEV_ERROR, CODE_POLICY_VALUE,
                       "the weight of a backend is at most %d", HTTP_ROUTE_WEIGHT_MAX);
    }
    by_key.weights = named;
    /* This reports a backend that the command names twice under different names, such as "v2" and
     * "web-v2". */
    check_weights(&by_key);
    if (!leave_rest(&by_key, &like))
        refuse_alone(s);
    for (size_t i = 0; i < r->backends.count; i++) {
        const struct split_weight *w =
            weight_of(&by_key, like.destinations.items[i].to.subset.text);

        r->backends.items[i].weight = policy_int(w ? w->weight : 0);
    }
    return s->problems->errors == errors;
}

static void
refuse_backends(struct splitting *s, const struct policy_object *o, const struct hr_rule *weighted)
{
    const char *text = "has no rule with all of these backends; its weighted rule has";

    for (size_t i = 0; weighted && i < weighted->backends.count; i++)
        text = gs_arena_printf(s->arena, "%s%s %.*s", text, i > 0 ? "," : "",
                               GS_SLICE_FMT(weighted->backends.items[i].to.name.text));
    refuse_rules(s, o,
                 weighted ? text : "has no rule with several backends; add one with weight 0");
}

/* Returns a copy of the service's HTTPRoute or GRPCRoute, with new weights in each rule that has
 * all the backends named in the command. Reports an error and returns NULL if no route has such a
 * rule, or if several do. `first` is any route of the service, for use in that error. */
static struct policy_object *
change_http_route(struct splitting *s, const struct policy_object *first)
{
    const struct policy_object *o, *found = NULL;
    const struct hr_rule *weighted = NULL;
    struct policy_object *copy;

    for (size_t at = 0; (o = analyze_next_http_route(&s->stored, s->host, &at));) {
        for (size_t i = 0; i < o->route.rules.count; i++) {
            if (!weighted && o->route.rules.items[i].backends.count > 1) {
                weighted = &o->route.rules.items[i];
                first = o;
            }
            if (!has_backends(s, &o->route.rules.items[i]))
                continue;
            if (found && found != o) {
                refuse_rules(s, o,
                             "is a second route with these backends, so the split is ambiguous");
                return NULL;
            }
            found = o;
        }
    }
    if (!found) {
        refuse_backends(s, first, weighted);
        return NULL;
    }
    copy = policy_copy(found, s->arena);
    GS_VEC_EACH(struct hr_rule, rule, &copy->route.rules) {
        if (has_backends(s, rule) && !change_backends(s, rule))
            return NULL;
    }
    return copy;
}

static void
refuse_new_object(struct splitting *s)
{
    GS_PROBLEM(s->problems, GS_SEV_ERROR, CODE_POLICY_SPLIT,
               "%.*s has no route with subsets, and with "
               "kubernetes.api_policy_only a split cannot create one",
               GS_SLICE_FMT(s->typed));
    gs_problem_hint(s->problems,
                    "apply a VirtualService and a DestinationRule, or an HTTPRoute, with kubectl");
}

/* Returns the route with the new weights, or NULL after adding an error. */
static struct policy_object *
split_route(struct splitting *s, struct gs_slice ns)
{
    struct split_weight *named = gs_arena_alloc(s->arena, (s->count + 1) * sizeof(*named));
    const struct analyze_object *owner;
    const struct policy_object *route;
    size_t errors = s->problems->errors;
    struct policy_object *o = NULL;

    for (size_t i = 0; i < s->count; i++)
        named[i] = (struct split_weight){ subsets_name_of(s->weights[i].subset, s->arena),
                                          s->weights[i].weight };
    s->weights = named;
    s->host = host_canonical(s->typed, ns, s->host_text);
    check_host(s);
    check_weights(s);
    /* An HTTPRoute or GRPCRoute takes precedence over a VirtualService. */
    route = analyze_find_http_route(&s->stored, s->host);
    if (!route)
        s->versions = versions_add_rule(&s->stored, s->host,
                                        s->count > 0 ? named[0].subset : GS_SLICE(""), s->arena);
    if (s->problems->errors == errors && route)
        o = change_http_route(s, route);
    else if (s->problems->errors == errors && check_service(s))
        check_subsets(s);
    if (s->problems->errors == errors && !route) {
        GS_ASSERT(s->host.len > 0 && s->count > 0);
        owner = find_owner(s, FOR_REQUESTS);
        if (!owner)
            owner = find_owner(s, FOR_CONNECTIONS);
        if (s->m->o.api_policy_only && (!owner || s->versions))
            refuse_new_object(s);
        else
            o = owner ? change(s, owner) : make(s);
    }
    if (o && policy_validate(o, s->problems) == GS_E_OK)
        return o;
    GS_ASSERT(s->problems->errors > errors);
    return NULL;
}

/* ---- a WeightOverride instead of a change ---- */

/* Returns the stored version of a route, without its override. */
static const struct policy_object *
own_version(const struct model *m, const struct policy_object *route)
{
    const struct object *o = objects_named(&m->objects, route->kind, route->ns, route->name);

    return object_version_own(o->latest && o->latest->object ? o->latest : o->active);
}

/* Keeps the applied weights in the annotations of a route that is about to be edited, for as long
 * as its weights differ from them. */
static void
note_applied_weights(const struct splitting *s, struct policy_object *route)
{
    const struct policy_pair *noted = policy_annotation(route, SPLIT_APPLIED_WEIGHTS);
    const struct policy_object *own, *file;
    struct gs_slice applied;

    if (policy_annotation(route, SET_GENERATED))
        return;
    own = own_version(s->m, route);
    file = split_applied_route(own, s->arena);
    /* After an earlier build's split, only the hash of the applied weights is known. */
    if (!file && (!noted || policy_annotation(own, SPLIT_APPLIED_RULES)))
        file = own;
    applied = file == own || !noted ? overrides_all_bases(file, s->arena) : noted->value;
    if (gs_slice_eq(applied, overrides_all_bases(route, s->arena)))
        applied = GS_SLICE_NONE;
    annotate(route, SPLIT_APPLIED_WEIGHTS, applied, s->arena);
    annotate(route, SPLIT_APPLIED_RULES,
             applied.len > 0 && file ? split_applied_text(file, route, s->arena) : GS_SLICE_NONE,
             s->arena);
    annotate(route, SPLIT_SUBJECT,
             applied.len > 0 && !s->versions
                 ? overrides_fingerprint(&s->m->objects.overrides.table, route, s->arena)
                 : GS_SLICE_NONE,
             s->arena);
}

/* Returns true if the new weights must go into a WeightOverride, because a sync is sure to
 * overwrite the route. We know that of a route from Kubernetes or in a set. Other routes from files
 * get an override only from a rollout. `split` edits them, so that `rollback` can undo it, and
 * reapply.c turns that edit into an override when the file is applied again. But once a route has
 * an override, an edit would lose the file's weights, which the override needs. */
static bool
needs_override(const struct splitting *s, const struct policy_object *route)
{
    struct model_object stored;

    if (!model_find_object(s->m, route->kind, route->ns, route->name, &stored))
        return false;
    if (policy_source(route).len > 0 || sets_name_of(route).len > 0 || stored.overridden)
        return true;
    return s->plan->stable.len > 0 && !policy_annotation(route, SET_GENERATED);
}

const char *
split_why_no_override(const struct policy_object *route)
{
    if (route->kind == POLICY_VIRTUAL_SERVICE)
        return vs_rule_at(&route->vs, OVERRIDE_RULES_MAX)
                   ? "has too many rules for a WeightOverride"
                   : NULL;
    return route->name.len > OVERRIDE_NAME_MAX - strlen(".httproute")
               ? "has a name that is too long for a WeightOverride"
               : NULL;
}

/* Marks the override `o` if its weights are a rollout's. They still are after a split that changes
 * nothing, such as the one with which a pipeline pins the stable version. */
static void
mark_override(const struct splitting *s, struct policy_object *o)
{
    GS_BUF_LOCAL(value, OBJECT_BYTES_MAX);
    const struct object *stored = objects_named(&s->m->objects, o->kind, o->ns, o->name);
    struct policy_object marked;
    bool is_same;

    o->metadata = (struct policy_metadata){ .place.given = false };
    marked = *o;
    annotate(&marked, OVERRIDE_BY_ROLLOUT, GS_SLICE("true"), s->arena);
    is_same = stored && stored->latest && policy_encode(&marked, &value) == GS_E_OK &&
              gs_slice_eq(gs_buf_slice(&value), stored->latest->value);
    if (s->plan->stable.len > 0 || is_same)
        *o = marked;
}

/* Does one split apply to a rule of both routes now? They must have their own weights. */
static bool
share_a_split(const struct splitting *s, const struct policy_object *a,
              const struct policy_object *b)
{
    const struct override_table *t = &s->m->objects.overrides.table;
    struct override_matches x = overrides_match(t, a, s->arena),
                            y = overrides_match(t, b, s->arena);

    return GS_ANY(i, x.count,
                  x.items[i].entry && GS_ANY(k, y.count, y.items[k].entry == x.items[i].entry));
}

/* An override also applies to the other routes of the namespace that have the same rule. So those
 * get their new weights in s->stored, before we look for the rules that keep the former version. */
static void
preview_other_routes(struct splitting *s, const struct policy_object *route)
{
    const struct override_table *present = &s->m->objects.overrides.table;
    struct override_table t = { present->subsets, present->catalog, present->keeps_destinations };
    struct weight_override w = { .splits.count = 0 };
    const char *names = "";
    size_t moved = 0;

    overrides_describe(&t, own_version(s->m, route), route, s->arena, &w);
    GS_VEC_EACH(const struct override_split, split, &w.splits)
        (void)overrides_add(&t, route->ns, route->name, split, 0);
    overrides_sort(&t);
    GS_VEC_EACH(struct analyze_object, a, &s->stored) {
        struct gs_slice before;
        const struct policy_object *own;
        struct override_matches matches;

        if (!policy_kind_is_route(a->o->kind) || !gs_slice_eq(a->o->ns, route->ns) ||
            (a->o->kind == route->kind && gs_slice_eq(a->o->name, route->name)))
            continue;
        own = own_version(s->m, a->o);
        matches = overrides_match(&t, own, s->arena);
        if (matches.overridden == 0 && !share_a_split(s, own, own_version(s->m, route)))
            continue;
        before = overrides_all_bases(a->o, s->arena);
        a->o = overrides_apply(own, matches, s->arena);
        if (!gs_slice_eq(before, overrides_all_bases(a->o, s->arena)) && ++moved <= MOVED_NAMED_MAX)
            names = gs_arena_printf(s->arena, "%s%s%s %.*s/%.*s", names, moved > 1 ? ", " : "",
                                    policy_kind_name(own->kind), GS_SLICE_FMT(own->ns),
                                    GS_SLICE_FMT(own->name));
    }
    if (moved > 0)
        s->plan->moved_too =
            gs_arena_printf(s->arena, "the new weights also apply to the same rule in %s%s", names,
                            moved > MOVED_NAMED_MAX ? " and in further routes" : "");
    gs_free(t.items);
}

/* Returns the route with the new weights, or NULL after adding an error. */
static struct policy_object *
plan_route(struct splitting *s, struct gs_slice ns)
{
    struct policy_object *route;

    analyze_init(&s->stored, s->m);
    analyze_add_stored(&s->stored);
    route = split_route(s, ns);
    if (route && needs_override(s, route) && split_why_no_override(route)) {
        refuse_rules(s, route, split_why_no_override(route));
        route = NULL;
    }
    if (route && needs_override(s, route))
        preview_other_routes(s, route);
    if (route)
        s->plan->left_alone = split_rules_left_alone(&s->stored, route, s->arena);
    analyze_fini(&s->stored);
    return route;
}

gs_err
split_plan(const struct model *m, struct gs_slice host, struct gs_slice ns,
           const struct split_weight *weights, size_t count, struct split_plan *plan,
           struct gs_arena *arena, struct model_change *out, struct gs_problems *problems)
{
    struct splitting s = { .m = m,
                           .typed = host,
                           .weights = weights,
                           .count = count,
                           .arena = arena,
                           .problems = problems,
                           .plan = plan };
    const struct policy_object **list = gs_arena_zalloc(arena, 2 * sizeof(*list));
    struct policy_object *route = plan_route(&s, ns);
    size_t at = s.versions != NULL;

    if (!route)
        return GS_E_INVALID;
    if (!out)
        return GS_E_OK;
    list[0] = s.versions;
    list[at] = route;
    *out = (struct model_change){ list, at + 1, .force = out->force };
    if (!needs_override(&s, route)) {
        note_applied_weights(&s, route);
        reapply_override(m, route, route, arena, out);
        return GS_E_OK;
    }
    if (model_check_change(m, out, problems) != GS_E_OK)
        return GS_E_INVALID;
    out->object_count = at;
    reapply_override(m, own_version(m, route), route, arena, out);
    if (out->object_count > at)
        mark_override(&s, (struct policy_object *)(uintptr_t)out->objects[at]);
    return GS_E_OK;
}

gs_err
model_split_change(const struct model *m, struct gs_slice host, struct gs_slice ns,
                   const struct split_weight *weights, size_t count, struct gs_arena *arena,
                   struct model_change *out, struct gs_problems *problems)
{
    struct split_plan plan = { 0 };
    gs_err e = split_plan(m, host, ns, weights, count, &plan, arena, out, problems);

    if (e == GS_E_OK)
        split_rules_warn(&plan, problems);
    return e;
}

bool
split_find_route(const struct model *m, struct gs_slice service, struct gs_slice ns,
                 struct gs_arena *arena, struct split_route *out)
{
    struct splitting s = { .m = m, .arena = arena };
    const struct analyze_object *owner;
    const struct policy_object *route;
    struct model_object stored;

    s.host = gs_arena_copy(arena, host_canonical(service, ns, s.host_text));
    *out = (struct split_route){ s.host };
    analyze_init(&s.stored, m);
    analyze_add_stored(&s.stored);
    route = analyze_find_http_route(&s.stored, s.host);
    if (!route && (owner = find_owner(&s, FOR_REQUESTS) ?: find_owner(&s, FOR_CONNECTIONS)))
        route = owner->o;
    if (route && model_find_object(m, route->kind, route->ns, route->name, &stored)) {
        out->own = own_version(m, route);
        out->override = stored.overridden ? stored.overridden_by : GS_SLICE_NONE;
        out->weights = split_weights_of(m, out, stored.active ?: route, NULL, arena);
    }
    analyze_fini(&s.stored);
    return out->own || catalog_host(&m->catalog, s.host, GS_SLICE_NONE).count > 0;
}
