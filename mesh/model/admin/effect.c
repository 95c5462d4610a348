/* effect.c - finds the objects that apply to no request. It calls the functions that build
 * snapshots, so its result agrees with what the proxy does. Each why_*() returns why the object has
 * no effect, or NULL if it has one. */
#include "mesh/model/admin/effect.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/cluster.h>

#include "mesh/model/compile/build.h"
#include "mesh/model/admin/analyze.h"
#include "mesh/model/admin/rollout.h"
#include "mesh/model/records/security.h"
#include "mesh/model/records/host.h"

#define HTTP_PORT 80

struct subject {
    const struct model *m;
    const struct object *stored;
    const struct policy_object *o;
    struct gs_arena *arena;
};

static const char *
no_service(const struct subject *j, struct gs_slice host)
{
    return gs_arena_printf(j->arena, "there is no service %.*s", GS_SLICE_FMT(host));
}

static const char *
preceded_by(const struct subject *j, const struct object *other)
{
    return gs_arena_printf(j->arena, "%s %.*s/%.*s takes precedence", policy_kind_name(other->kind),
                           GS_SLICE_FMT(other->ns), GS_SLICE_FMT(other->name));
}

static const char *
no_room(const struct subject *j)
{
    return effect_why_left_out(j->m, j->o->kind, j->o->ns, j->o->name, j->arena);
}

/* Is the object that is being examined in the list? This also frees the list. */
static bool
is_in(const struct subject *j, struct object_list *list)
{
    bool found = GS_ANY(i, list->count, list->items[i] == j->stored);

    gs_free(list->items);
    return found;
}

static bool
is_destination(const struct snapshot *root, const struct catalog_service *s)
{
    const struct route_rule *rule;

    for (uint32_t v = 0; v < root->vhost_count; v++) {
        if (!root->vhosts[v] || v == s->vhost)
            continue;
        for (size_t i = 0; (rule = rollouts_rule_at(root->vhosts[v], i)); i++) {
            if (GS_ANY(k, rule->backend_count, rule->backends[k].service == s->id))
                return true;
        }
    }
    return false;
}

/* A pod calls a Service without a ClusterIP at another address, so no route or limit of that
 * Service applies. But the route of another host may lead to it. Its DestinationRule and its
 * budgets apply to those calls. */
static const char *
why_bypassed(const struct subject *j, const struct catalog_service *s)
{
    const struct snapshot *root = snapshot_current(j->m->o.hub);
    const struct service *compiled = s ? snapshot_service(root, s->id) : NULL;
    bool is_budget =
        j->o->kind == POLICY_RATE_LIMIT && gs_slice_eq(j->o->rate.scope.text, GS_SLICE("mesh"));
    const char *why = NULL;

    if (!compiled || j->o->kind == POLICY_DESTINATION_RULE)
        return NULL;
    if (cluster_is_headless(root->cluster, compiled))
        why = EFFECT_HEADLESS;
    else if (cluster_is_alias(root->cluster, compiled))
        why = EFFECT_ALIAS;
    return why && is_budget && is_destination(root, s) ? NULL : why;
}

/* Returns why the object has no effect on the service s, or on `host` if s is NULL. */
typedef const char *(*why_fn)(const struct subject *j, const struct catalog_service *s,
                              struct gs_slice host);

/* Calls why_of() for the services of the object's first `count` hosts. Returns NULL as soon as the
 * object has an effect on one of them, and otherwise the last reason. */
static const char *
why_hosts(const struct subject *j, const struct object_index *index, size_t count, why_fn why_of)
{
    const struct catalog *c = &j->m->catalog;
    const char *why = "it names no service";

    for (size_t h = 0; h < count && why; h++) {
        struct gs_slice host = j->stored->active->hosts[h];
        struct service_range range = catalog_host(c, host, j->o->ns);

        if (range.count == 0)
            why = why_of(j, NULL, host);
        if (host.ptr[0] == '*')
            range = (struct service_range){ c->items, c->count };
        for (size_t i = 0; i < range.count && why; i++) {
            struct object_list list = { 0 };

            resolve_objects(j->m, index, range.items[i], host, &list);
            if (is_in(j, &list))
                why = why_bypassed(j, range.items[i]) ?: why_of(j, range.items[i], host);
        }
    }
    return why;
}

/* ---- routes ---- */

/* Does a rule of the VirtualService respond itself, or lead to an existing service? Then the
 * VirtualService has an effect even if its own host is not a service. */
static bool
leads_anywhere(const struct subject *j)
{
    const struct object_version *v = j->stored->active;

    if (GS_ANY(i, j->o->vs.rules.count, j->o->vs.rules.items[i].destinations.count == 0))
        return true;
    for (size_t h = j->o->vs.hosts.count; h < v->host_count; h++) {
        if (catalog_host(&j->m->catalog, v->hosts[h], j->o->ns).count > 0)
            return true;
    }
    return false;
}

/* Returns why the VirtualService gets no route table for the host, or NULL if it gets one. Another
 * VirtualService may take all its callers, or the host may have no room left. */
static const char *
why_no_table(const struct subject *j, const struct object_index *index,
             const struct catalog_service *s, struct gs_slice host)
{
    const struct object *all[ROUTE_TABLES_MAX];
    size_t count = resolve_policies(j->m, index, s, host, all);

    for (size_t i = 0; i < count; i++) {
        if (all[i] == j->stored)
            return NULL;
        if (audience_covers(object_audience(all[i], s), object_audience(j->stored, s)))
            return i == ROUTE_TABLES_MAX - 1 && no_room(j) ? no_room(j) : preceded_by(j, all[i]);
    }
    return no_room(j);
}

static const char *
why_http_rules(const struct subject *j, const struct catalog_service *s, struct gs_slice host)
{
    const struct object *other = NULL;
    struct object_list routes = { 0 };
    const char *why;

    if (s && !offers_carry_http(s))
        return "http rules do not apply to a service with the protocol tcp";
    if (s)
        http_routes_find(j->m, s, &routes);
    for (size_t i = 0; s && i < routes.count && !other; i++)
        other = gs_slice_eq(routes.items[i]->ns, s->ns) ? routes.items[i] : NULL;
    gs_free(routes.items);
    why = other ? preceded_by(j, other) : why_no_table(j, &j->m->objects.virtual_services, s, host);
    return why || s || leads_anywhere(j) ? why : no_service(j, host);
}

static const char *
why_connection_rules(const struct subject *j, const struct catalog_service *s, struct gs_slice host)
{
    if (!s)
        return no_service(j, host);
    if (!offers_carry_bytes(s))
        return "tcp and tls rules do not apply to an HTTP service";
    return why_no_table(j, &j->m->objects.connection_routes, s, host);
}

static const char *
why_virtual_service(const struct subject *j)
{
    const struct virtual_service *vs = &j->o->vs;
    const char *why = NULL;

    if (!vs_is_for_mesh(vs))
        return vs->hosts.count > 0 ? "it is only for gateways" : "it has no hosts";
    if (vs->tls.count + vs->tcp.count > 0) {
        why = why_hosts(j, &j->m->objects.connection_routes, vs->hosts.count, why_connection_rules);
        if (!why)
            return NULL;
    }
    return vs->rules.count > 0
               ? why_hosts(j, &j->m->objects.virtual_services, vs->hosts.count, why_http_rules)
               : why;
}

static const char *
why_http_route(const struct subject *j, const struct catalog_service *s, struct gs_slice host)
{
    const char *why = "the service does not have the port of parentRefs";
    struct object_list routes = { 0 };

    if (!s)
        return no_service(j, host);
    http_routes_find(j->m, s, &routes);
    for (size_t i = 0; i < routes.count && j->o->kind == POLICY_HTTP_ROUTE; i++) {
        if (routes.items[i]->kind == POLICY_GRPC_ROUTE &&
            gs_slice_eq(routes.items[i]->ns, j->o->ns))
            why = preceded_by(j, routes.items[i]);
    }
    return is_in(j, &routes) ? NULL : why;
}

/* A caller gets only the first DestinationRule that selects it, so an earlier rule with a wider
 * selector hides this one. */
static const char *
why_selective_rule(const struct subject *j, const struct catalog_service *s)
{
    const struct object *all[SELECTIVE_RULES_MAX];
    size_t count = resolve_selective_rules(j->m, s, all);
    const struct az_selector *own = &j->o->dr.selector;

    for (size_t i = 0; i < count; i++) {
        const struct az_selector *other = &all[i]->active->object->dr.selector;

        if (all[i] == j->stored)
            return NULL;
        if (policy_labels_within(other->labels.items, other->labels.count, own->labels.items,
                                 own->labels.count) &&
            gs_slice_eq(all[i]->ns, j->o->ns))
            return preceded_by(j, all[i]);
    }
    return no_room(j);
}

static const char *
why_destination_rule(const struct subject *j, const struct catalog_service *s, struct gs_slice host)
{
    const struct dr_subset *used[SUBSETS_MAX];
    const struct destination_rule *dr = &j->o->dr;
    const struct object *first;

    if (!s)
        return no_service(j, host);
    if (dr->subsets.count == 0 && !dr->traffic.place.given)
        return "it has neither subsets nor a trafficPolicy";
    if (resolve_is_selective(j->m, j->stored, s))
        return why_selective_rule(j, s);
    if (resolve_service_traffic(j->m, s) == &dr->traffic)
        return NULL;
    for (size_t i = resolve_subsets(j->m, s, used); i-- > 0;) {
        if (GS_ANY(k, dr->subsets.count, used[i] == &dr->subsets.items[k]))
            return NULL;
    }
    first = resolve_first_rule(j->m, s);
    if (first && gs_slice_eq(first->ns, j->o->ns))
        return preceded_by(j, first);
    return first ? gs_arena_printf(j->arena, "on this node, %s", preceded_by(j, first))
                 : "it does not apply to the namespace of this node";
}

static bool
has_rule(const struct virtual_host *v, struct gs_slice name)
{
    for (uint32_t t = 0; t < v->table_count; t++) {
        if (GS_ANY(r, v->tables[t].rule_count, gs_slice_eq(v->tables[t].rules[r].name, name)))
            return true;
    }
    return false;
}

static const char *
why_rate_limit(const struct subject *j, const struct catalog_service *s, struct gs_slice host)
{
    const struct snapshot *root = snapshot_current(j->m->o.hub);
    const struct virtual_host *v = s ? NULL : snapshot_find(root, host, HTTP_PORT, j->o->ns).vhost;
    const struct rate_limits *r = &j->o->rate;

    if (s && s->vhost < root->vhost_count)
        v = root->vhosts[s->vhost];
    if (!s && !v)
        return no_service(j, host);
    if (r->port.n != 0 && r->port.n != (s ? s->port : HTTP_PORT))
        return gs_arena_printf(j->arena, "the service has no port %u", r->port.n);
    if (s && !offers_carry_http(s) &&
        GS_ALL(i, r->limits.count,
               r->limits.items[i].tokens.place.given || r->limits.items[i].cost.place.given))
        return "no tokens are counted on a port that carries TCP or TLS";
    for (size_t i = 0; i < r->limits.count; i++) {
        if (!r->limits.items[i].route.place.given ||
            (v && has_rule(v, r->limits.items[i].route.text)))
            return NULL;
    }
    return "no rule for this host has the name in `route`";
}

/* ---- services and instances ---- */

static const char *
why_service_entry(const struct subject *j)
{
    char text[HOST_TEXT];

    for (size_t h = 0; h < j->o->entry.hosts.count; h++) {
        struct gs_slice host = host_canonical(j->o->entry.hosts.items[h].text, j->o->ns, text);
        struct service_range range = catalog_host(&j->m->catalog, host, j->o->ns);

        for (size_t i = 0; i < range.count; i++) {
            if (external_offer(range.items[i]) && external_offer(range.items[i])->entry)
                return NULL;
        }
        if (range.count == 0)
            return NULL;
    }
    return "a service of a node's configuration has the same name and port";
}

static const char *
why_security(const struct subject *j)
{
    struct selection_keys keys = { 0 };
    struct selection alike GS_CLEANUP(rulesets_selection_fini) = { 0 };

    /* One that takes precedence selects whatever has the labels of this one. */
    if (j->o->kind == POLICY_PEER_AUTHENTICATION) {
        selection_of_name(j->o->ns, GS_SLICE(""), &keys);
        GS_VEC_EACH(const struct policy_pair, l, &j->o->peer.selector.labels)
            selection_of_labels(j->o->ns, &(struct label){ l->name, l->value }, 1, &keys);
    }
    alike = selection_find(&j->m->objects.selecting, &keys);
    gs_free(keys.items);
    GS_VEC_EACH(const uint32_t, at, &alike) {
        const struct object *other = j->m->objects.security.items[*at];

        if (other->active && analyze_peer_precedes(other->active->object, other->active->born_hlc,
                                                   j->o, j->stored->active->born_hlc))
            return preceded_by(j, other);
    }
    RULESETS_EACH_SELECTED(s, e, j->m, j->o)
        return NULL;
    return EFFECT_UNSELECTED;
}

static const char *
why_maintenance(const struct subject *j)
{
    const struct catalog *c = &j->m->catalog;
    struct maint_entry e = maint_entry(j->o, NULL);

    for (size_t i = 0; i < c->count; i++) {
        const struct catalog_instance *instance;
        const struct catalog_offer *offer;

        if (gs_slice_eq(e.service, c->items[i]->name) && gs_slice_eq(e.ns, c->items[i]->ns) &&
            maint_matches_unseen(c->items[i], &e))
            return NULL;
        for (struct catalog_cursor at = { 0 };
             (instance = catalog_next(c->items[i], &at, &offer));) {
            if (maint_matches(&e, offer, instance))
                return NULL;
        }
    }
    return gs_arena_printf(j->arena, "%s matches no endpoint", maint_target_text(&e, j->arena));
}

static const char *
why_rollout(const struct subject *j)
{
    struct rollout r;

    progress_read(j->m, j->stored, &r);
    if (r.state == ROLLOUT_PENDING)
        return rollout_obstacle(j->m, &r, j->arena);
    if (progress_has_other_canary(j->m, &r))
        return "its last run was about other labels of the canary";
    return r.state == ROLLOUT_RUNNING
               ? NULL
               : gs_arena_printf(j->arena, "%s: %.*s", progress_state_text(r.state, 0),
                                 GS_SLICE_FMT(r.last->reason.text));
}

static const char *
why_object(const struct subject *j)
{
    const struct objects *all = &j->m->objects;

    switch (j->o->kind) {
    case POLICY_VIRTUAL_SERVICE:
        return why_virtual_service(j);
    case POLICY_HTTP_ROUTE:
        return why_hosts(j, &all->http_routes, j->stored->active->host_count, why_http_route);
    case POLICY_GRPC_ROUTE:
        return why_hosts(j, &all->grpc_routes, j->stored->active->host_count, why_http_route);
    case POLICY_DESTINATION_RULE:
        return why_hosts(j, &all->destination_rules, 1, why_destination_rule);
    case POLICY_RATE_LIMIT:
        return why_hosts(j, &all->rate_limits, 1, why_rate_limit);
    case POLICY_PRICING:
        return object_is_of_tenant(j->stored)
                   ? "prices apply to everyone, so only a trusted namespace can set them"
                   : NULL;
    case POLICY_SERVICE_ENTRY:
        return why_service_entry(j);
    case POLICY_AUTHORIZATION:
    case POLICY_PEER_AUTHENTICATION:
    case POLICY_REQUEST_AUTHENTICATION:
        return why_security(j);
    case POLICY_MAINTENANCE:
        return why_maintenance(j);
    case POLICY_ROLLOUT:
        return why_rollout(j);
    default: /* a Note is only meant to be stored */
        return NULL;
    }
}

/* Does a running rollout set the weights for one of the route's hosts? */
static bool
is_rolling_out(const struct model *m, const struct object *route)
{
    size_t hosts = 0;
    struct rollout r;

    if (route->kind == POLICY_VIRTUAL_SERVICE)
        hosts = route->active->object->vs.hosts.count;
    else if (policy_kind_has_parents(route->kind))
        hosts = route->active->host_count;
    for (size_t i = 0; i < hosts && m->objects.rollouts.count > 0; i++) {
        if (rollout_find(m, route->active->hosts[i], route->ns, &r) && r.state == ROLLOUT_RUNNING &&
            rollout_facts(m, &r).is_in_effect)
            return true;
    }
    return false;
}

const char *
effect_why_undefined(const struct model *m, enum policy_kind kind, struct gs_slice ns,
                     struct gs_slice name, struct gs_arena *a)
{
    const struct object *o = objects_named(&m->objects, kind, ns, name);
    struct gs_why why;

    if (!o || !subsets_find_undefined(&m->objects, o->active, NULL, &why))
        return NULL;
    return gs_arena_printf(a, "%s, so its requests get 503", why.text);
}

const char *
effect_why_unpriced(const struct model *m, enum policy_kind kind, struct gs_slice ns,
                    struct gs_slice name)
{
    const struct object *o =
        kind == POLICY_RATE_LIMIT ? objects_named(&m->objects, kind, ns, name) : NULL;
    const struct rate_limits *r = o && o->active ? &o->active->object->rate : NULL;
    const struct gs_slice prefix = GS_SLICE("Pricing/");

    if (!r || !GS_ANY(i, r->limits.count, r->limits.items[i].cost.place.given))
        return NULL;
    for (size_t i = objects_lower_bound(&m->objects, prefix);
         i < m->objects.count && gs_slice_starts(m->objects.items[i]->key, prefix); i++) {
        if (m->objects.items[i]->active && !object_is_of_tenant(m->objects.items[i]))
            return NULL;
    }
    return "there are no prices, so its budget in money refuses every call that might cost tokens";
}

static bool
is_in_effect(const struct model *m, const struct model_object *override)
{
    GS_VEC_EACH(const struct override_entry, e, &m->objects.overrides.table) {
        if (e->state == OVERRIDE_IN_EFFECT && gs_slice_eq(e->name, override->name) &&
            gs_slice_eq(e->ns, override->ns))
            return true;
    }
    return false;
}

struct effect
effect_of(const struct model *m, const struct model_object *o)
{
    struct effect e = { .state = model_state_text(o->state) };
    const char *why = o->why;
    char key[POLICY_KEY_TEXT];
    GS_ARENA_LOCAL(arena, 512);

    if (o->state == MODEL_ACTIVE && o->active) {
        const struct object *stored =
            objects_find(&m->objects, gs_slice_str(policy_key(o->kind, o->ns, o->name, key)));

        why = why_object(&(struct subject){ m, stored, o->active, &arena });
        e.state = why ? "inactive" : e.state;
        /* The object has an effect, but one of its services may still leave it out because of a
         * limit. */
        if (!why)
            why = effect_why_left_out(m, o->kind, o->ns, o->name, &arena);
        if (!why)
            why = effect_why_undefined(m, o->kind, o->ns, o->name, &arena);
        if (!why)
            why = effect_why_unpriced(m, o->kind, o->ns, o->name);
        if (!why && is_rolling_out(m, stored))
            why = "a Rollout overrides its weights";
    }
    (void)snprintf(e.why, sizeof(e.why), "%s", why ? why : "");
    if (o->kind == POLICY_WEIGHT_OVERRIDE && o->state == MODEL_ACTIVE && !is_in_effect(m, o))
        e = (struct effect){ "inactive", "no rule has its destinations, labels and weights" };
    if (o->overridden && !e.why[0])
        (void)snprintf(e.why, sizeof(e.why), "WeightOverride %.*s overrides its weights",
                       GS_SLICE_FMT(o->overridden_by));
    return e;
}

bool
effect_only_calls(const struct model *m, uint32_t service)
{
    const struct catalog_service *s =
        service < m->catalog.id_cap ? m->catalog.by_id[service] : NULL;

    return !s || !GS_ANY(i, s->offers.count,
                         s->offers.items[i]->count > 0 || s->offers.items[i]->owner->outside);
}

bool
effect_is_dry_run(const struct model_object *o)
{
    return o->object && security_is_dry_run(o->object);
}

bool
effect_allows_by_selector(const struct model_object *o)
{
    const struct authorization *a;

    if (o->kind != POLICY_AUTHORIZATION || !o->active || security_is_dry_run(o->active))
        return false;
    a = &o->active->authz;
    return a->selector.labels.count > 0 &&
           (a->action.text.len == 0 || gs_slice_eq(a->action.text, GS_SLICE("ALLOW")));
}
