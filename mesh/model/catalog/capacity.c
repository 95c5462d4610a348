/* capacity.c - decides which routes, RateLimits and ServiceEntries fit into the limits for all
 * objects together. Start reading at capacity_decide().
 *
 * The result does not depend on the order in which objects arrive. It depends on the existing
 * services only through add_copies(), which counts how often the rules of an object are copied.
 *
 * Other kinds of objects have no cost here, because refusing one of them could remove access
 * control or TLS. There is one exception: a DestinationRule has a cost if it has a wildcard host
 * and subsets, and belongs to a tenant (an untrusted Kubernetes namespace). */
#include "mesh/model/catalog/capacity.h"

#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/map.h>
#include <gossamer/base/regex.h>
#include <gossamer/base/rng.h>

#include "mesh/model/catalog/catalog.h"
#include "mesh/model/records/kinds.h"

#define BUILT_DIV 4 /* rules in a snapshot take about a quarter of their decoded size */
/* The estimated size of the regex for a CORS origin that contains a "*". */
#define ORIGIN_BYTES 2560
#define ENTRY_SERVICES_MAX 8192
#define ENTRY_ENDPOINTS_MAX 65536
/* Each tenant (an untrusted namespace) may use 1/64 of each limit before any tenant gets more. */
#define TENANT_SHARES 64
#define QUOTED(text) #text
#define NUMBER(limit) QUOTED(limit)

_Static_assert(ENTRY_SERVICES_MAX == EXTERNAL_SERVICES_MAX, "the message needs a plain number");
_Static_assert(SERVICES_MAX + 2 * TENANT_HOSTS_MAX < VIRTUAL_HOSTS_MAX,
               "tenants must leave room, even while they replace all their hosts");

/* ---- the cost of one object ---- */

static void
add_regex(struct policy_cost *cost, const struct policy_text *pattern, const struct policy_text *by)
{
    const struct gs_replace *replace;
    const struct gs_regex *re;
    GS_ARENA_LOCAL(arena, 4096);

    if (!pattern->place.given)
        return;
    if (by && gs_replace_compile(pattern->text, by->text, &arena, &replace, NULL) == GS_E_OK) {
        /* The states of this regex are not counted against the limit for a request, because a
         * request passes at most one rewrite. */
        cost->regex_bytes += arena.total;
    } else if (gs_regex_compile(pattern->text, &arena, &re, NULL) == GS_E_OK) {
        cost->regex_bytes += arena.total;
        cost->states += gs_regex_states(re);
    }
}

static void
add_part(struct reader *r GS_UNUSED, enum field_type type, const void *message, void *arg)
{
    const struct gs_slice regex = GS_SLICE("RegularExpression");
    const struct hr_condition *condition = message;
    const struct vs_text_match *match = message;
    const struct vs_replace *replace = message;
    const struct hr_path *path = message;
    const struct gr_method *method = message;
    const struct hr_cors *cors = message;
    struct policy_cost *cost = arg;

    type = field_base(type);
    cost->rules += type == TYPE_vs_rule || type == TYPE_hr_rule || type == TYPE_rl_limit;
    if (type == TYPE_vs_text_match)
        add_regex(cost, &match->regex, NULL);
    else if (type == TYPE_vs_replace)
        add_regex(cost, &replace->regex, &replace->by);
    else if (type == TYPE_hr_path && gs_slice_eq(path->type.text, regex))
        add_regex(cost, &path->value, NULL);
    else if (type == TYPE_hr_condition && gs_slice_eq(condition->type.text, regex))
        add_regex(cost, &condition->value, NULL);
    if (type == TYPE_gr_method && gs_slice_eq(method->type.text, regex)) {
        add_regex(cost, &method->service, NULL);
        add_regex(cost, &method->method, NULL);
    }
    for (size_t i = 0; type == TYPE_hr_cors && i < cors->origins.count; i++)
        cost->regex_bytes += gs_slice_find(cors->origins.items[i].text, '*') > 0 ? ORIGIN_BYTES : 0;
}

/* Lists the ports that are named in the matches of a VirtualService. Each of these ports needs its
 * own copy of the rules, while all other ports share one copy. */
static void
add_ports(struct policy_cost *cost, struct object_version *v)
{
    const struct virtual_service *vs = &v->object->vs;
    uint64_t seen[65536 / 64] = { 0 };
    GS_VEC(uint16_t) ports = { 0 };

    for (size_t i = 0; vs_rule_at(vs, i); i++) {
        const struct vs_rule *rule = vs_rule_at(vs, i);

        for (size_t k = 0; k < rule->matches.count; k++) {
            uint16_t port = (uint16_t)rule->matches.items[k].port.n;

            if (port != 0 && !(seen[port / 64] >> port % 64 & 1))
                *GS_VEC_PUSH(&ports) = port;
            seen[port / 64] |= UINT64_C(1) << port % 64;
        }
    }
    if ((cost->port_count = ports.count) > 0)
        cost->ports = memcpy(gs_arena_alloc(&v->arena, ports.count * sizeof(uint16_t)), ports.items,
                             ports.count * sizeof(uint16_t));
    gs_free(ports.items);
}

/* Computes the cost of a DestinationRule with a wildcard host that belongs to a tenant (an
 * untrusted namespace). Every service that the wildcard covers gets a copy of each subset. A
 * service may also have DestinationRules that apply to only some of its callers. For each of those,
 * it gets a further copy of the subsets, because these callers need their own settings. */
static void
add_subsets(struct policy_cost *cost, struct object_version *v)
{
    size_t count = v->object->dr.subsets.count;
    static const struct gs_slice any = GS_SLICE("*");

    if (!cost->may_be_of_tenant || count == 0 || v->hosts[0].ptr[0] != '*')
        return;
    cost->copy_bytes = count * (1 + SELECTIVE_RULES_MAX) * SUBSET_BYTES;
    cost->bytes = v->decoded.total;
    cost->hosts = &any;
    cost->host_count = 1;
}

/* Returns the names of the object's groups, one for each of its hosts. A group is the objects that
 * one request passes, whose costs are limited together. A request passes all RateLimits of its
 * host, so these form one group. But it passes the HTTPRoutes of only one namespace, so for those
 * the group's name includes the namespace. */
static const struct gs_slice *
make_groups(struct object_version *v)
{
    struct gs_slice ns = policy_kind_has_parents(v->object->kind) ? v->object->ns : GS_SLICE("");
    struct gs_slice *out = gs_arena_alloc(&v->arena, v->host_count * sizeof(*out));

    for (size_t i = 0; i < v->host_count; i++)
        out[i] =
            GS_ARENA_SLICE(&v->arena, "%.*s/%.*s", GS_SLICE_FMT(ns), GS_SLICE_FMT(v->hosts[i]));
    return out;
}

/* Computes the cost of a ServiceEntry. Each port of each host is a service, with its own copy of
 * the endpoints. With resolution DNS, the node must also look up the name of each endpoint. So the
 * entry then counts as at least as many services as it has endpoints. */
static void
add_entry(struct policy_cost *cost, const struct object_version *v)
{
    const struct service_entry *se = &v->object->entry;

    cost->services = se->hosts.count * se->ports.count;
    cost->endpoints = cost->services * (se->endpoints.count > 0 ? se->endpoints.count : 1);
    cost->bytes = v->decoded.total;
    GS_VEC_EACH(const struct se_endpoint, e, &se->endpoints) {
        for (size_t k = 0; k < e->labels.count; k++)
            cost->bytes += cost->services * (sizeof(struct label) + e->labels.items[k].name.len +
                                             e->labels.items[k].value.len);
    }
    if (se_resolution(se) == SE_DNS && se->endpoints.count > cost->services)
        cost->services = se->endpoints.count;
}

struct policy_cost
capacity_measure(struct object_version *v)
{
    const struct policy_object *o = v->object;
    struct policy_cost cost = { .may_be_of_tenant = policy_is_of_tenant(o, GS_SLICE_NONE) };
    size_t hosts = v->host_count, copies;
    struct gs_slice *kept;

    /* A group is the objects whose rules one request passes together. VirtualServices are never
     * merged, so they are in no group. */
    if (o->kind == POLICY_VIRTUAL_SERVICE) {
        hosts = vs_is_for_mesh(&o->vs) ? o->vs.hosts.count : 0;
        add_ports(&cost, v);
    } else if (policy_kind_has_parents(o->kind) || o->kind == POLICY_RATE_LIMIT) {
        cost.groups = make_groups(v);
        cost.group_count = hosts;
    } else {
        if (o->kind == POLICY_SERVICE_ENTRY)
            add_entry(&cost, v);
        else if (o->kind == POLICY_DESTINATION_RULE)
            add_subsets(&cost, v);
        return cost;
    }
    if (hosts > 0)
        field_visit(&(struct reader){ 0 }, kind_get(o->kind)->spec, &o->place, add_part, &cost);
    /* A route without rules still counts as one rule, because it then has one empty rule. */
    cost.rules += cost.rules == 0;
    cost.copy_bytes = v->decoded.total / BUILT_DIV;
    cost.copy_regex_bytes = cost.regex_bytes;
    cost.hosts = kept = gs_arena_alloc(&v->arena, hosts * sizeof(*kept));
    cost.host_count = hosts;
    for (size_t i = 0; i < hosts; i++) {
        struct gs_slice host = kept[i] = gs_arena_copy(&v->arena, v->hosts[i]);

        cost.is_foreign =
            o->kind == POLICY_RATE_LIMIT &&
            !gs_slice_eq(gs_slice_from(host, (size_t)(gs_slice_rfind(host, '.') + 1)), o->ns);
    }
    copies = hosts;
    for (size_t i = 0; i < hosts && cost.port_count > FEW_PORTS; i++) {
        if (v->hosts[i].ptr[0] == '*' && cost.port_count > copies)
            copies = cost.port_count;
    }
    cost.regex_bytes *= copies;
    cost.bytes = v->decoded.total + copies * cost.copy_bytes;
    return cost;
}

/* ---- all objects together ---- */

struct usage {
    /* Routes and ServiceEntries are counted apart, so that no route displaces a ServiceEntry. */
    struct policy_cost total, entries;
    struct gs_map groups; /* name -> struct policy_cost */
    struct gs_arena arena;
};

static struct policy_cost *
group_of(struct usage *u, struct gs_slice name)
{
    struct policy_cost *group = gs_map_find(&u->groups, name);

    if (!group) {
        group = gs_arena_zalloc(&u->arena, sizeof(*group));
        (void)gs_map_put(&u->groups, name, group);
    }
    return group;
}

/* Adds the cost of a ServiceEntry to `used`, and returns NULL. If the cost does not fit, it returns
 * the reason instead. */
static const char *
charge_entry(struct policy_cost *used, const struct policy_cost *cost)
{
    if (used->services + cost->services > ENTRY_SERVICES_MAX)
        return "the ServiceEntries of the mesh would have more than " NUMBER(
            ENTRY_SERVICES_MAX) " services (hosts times ports) or names to resolve";
    if (used->endpoints + cost->endpoints > ENTRY_ENDPOINTS_MAX)
        return "the ServiceEntries of the mesh would have more than " NUMBER(
            ENTRY_ENDPOINTS_MAX) " endpoints (for each host and port)";
    if (used->bytes + cost->bytes > (size_t)POLICY_RULES_MB << 20)
        return "the ServiceEntries of the mesh would take more than " NUMBER(
            POLICY_RULES_MB) " MiB";
    used->services += cost->services;
    used->endpoints += cost->endpoints;
    used->bytes += cost->bytes;
    return NULL;
}

/* Adds the cost to the usage and returns NULL. If the cost does not fit, it returns the reason
 * instead. */
static const char *
charge(struct usage *u, const struct policy_cost *cost)
{
    if (u->total.bytes + cost->bytes > (size_t)POLICY_RULES_MB << 20)
        return "the rules of the mesh would take more than " NUMBER(POLICY_RULES_MB) " MiB";
    if (u->total.tenant_hosts + cost->tenant_hosts > TENANT_HOSTS_MAX)
        return "the VirtualServices of untrusted namespaces would have more than " NUMBER(
            TENANT_HOSTS_MAX) " hosts";
    if (u->total.regex_bytes + cost->regex_bytes > (size_t)POLICY_REGEX_MB << 20)
        return "the regexes of the mesh would be too complex in total: more than " NUMBER(
            POLICY_REGEX_MB) " MiB";
    for (size_t i = 0; i < cost->group_count; i++) {
        const struct policy_cost *group = group_of(u, cost->groups[i]);

        if (group->rules + cost->rules > ROUTE_RULES_MAX)
            return "its service would have more than " NUMBER(ROUTE_RULES_MAX) " rules";
        if (group->states + cost->states > POLICY_REGEX_STATES_MAX)
            return "the regexes of its service would be too complex in total: more than " NUMBER(
                POLICY_REGEX_STATES_MAX) " states";
    }
    for (size_t i = 0; i < cost->group_count; i++) {
        struct policy_cost *group = group_of(u, cost->groups[i]);

        group->rules += cost->rules;
        group->states += cost->states;
    }
    u->total.tenant_hosts += cost->tenant_hosts;
    u->total.bytes += cost->bytes;
    u->total.regex_bytes += cost->regex_bytes;
    return NULL;
}

static size_t
count_services(const struct catalog *c, struct service_range range)
{
    size_t count = 0;

    if (!c->api_policy_only && !c->unknown.is_limited)
        return range.count;
    for (size_t i = 0; i < range.count; i++)
        count += catalog_is_counted(range.items[i]);
    return count;
}

static size_t
round_services(const struct catalog *c)
{
    size_t rounded = 64, count = count_services(c, (struct service_range){ c->items, c->count });

    while (rounded < count)
        rounded *= 2;
    return rounded;
}

uint64_t
capacity_catalog_hash(const struct catalog *c)
{
    uint64_t hash = round_services(c);

    for (size_t i = FEW_PORTS; i < c->count; i++) {
        const struct catalog_service *s = c->items[i], *before = c->items[i - FEW_PORTS];
        struct service_range ports;
        size_t count;

        if (!gs_slice_eq(s->name, before->name) || !gs_slice_eq(s->ns, before->ns))
            continue;
        ports = catalog_named(c, s->ns, s->name);
        if ((count = count_services(c, ports)) > FEW_PORTS)
            hash = gs_hash(s->name.ptr, s->name.len, gs_hash(s->ns.ptr, s->ns.len, hash)) + count;
        /* Skip the other ports of this host. The loop looks only for hosts with more than FEW_PORTS
         * ports, so it continues at the index FEW_PORTS after the start of the next host. */
        i += ports.count - 1;
    }
    return hash;
}

/* Counts the ports of a host. It cannot use catalog_host(), which follows offers to their
 * ServiceEntry, because at this point an offer may still refer to an entry that is gone. */
static size_t
count_ports(const struct catalog *c, struct gs_slice host, struct gs_slice ns)
{
    size_t own = count_services(c, catalog_named(c, ns, host));
    ptrdiff_t dot = gs_slice_rfind(host, '.');

    if (own > 0 || dot <= 0)
        return own;
    return count_services(c, catalog_named(c, gs_slice_from(host, (size_t)dot + 1),
                                           gs_slice_head(host, (size_t)dot)));
}

/* Raises the cost of a tenant's object to its worst case. In that case, its rules are compiled once
 * for each service that a wildcard host covers, and once for each port of any other host. A tenant
 * could force all these copies by choosing destinations that have many ports. */
static void
add_copies(struct policy_cost *cost, const struct catalog *c, struct gs_slice ns)
{
    for (size_t i = 0; i < cost->host_count; i++) {
        size_t copies =
            cost->hosts[i].ptr[0] == '*' ? round_services(c) : count_ports(c, cost->hosts[i], ns);

        cost->bytes += copies > FEW_PORTS ? (copies - 1) * cost->copy_bytes : 0;
        cost->regex_bytes += copies > FEW_PORTS ? (copies - 1) * cost->copy_regex_bytes : 0;
    }
}

/* Adds the cost to `asked`, the total of one tenant (an untrusted namespace). Returns whether that
 * total is still within the tenant's share, which is 1/TENANT_SHARES of each limit. */
static bool
add_to_share(struct policy_cost *asked, const struct policy_cost *cost)
{
    asked->services += cost->services;
    asked->endpoints += cost->endpoints;
    asked->bytes += cost->bytes;
    asked->regex_bytes += cost->regex_bytes;
    asked->tenant_hosts += cost->tenant_hosts;
    return asked->tenant_hosts <= TENANT_HOSTS_MAX / TENANT_SHARES &&
           asked->services <= ENTRY_SERVICES_MAX / TENANT_SHARES &&
           asked->endpoints <= ENTRY_ENDPOINTS_MAX / TENANT_SHARES &&
           asked->bytes <= (POLICY_RULES_MB << 20) / TENANT_SHARES &&
           asked->regex_bytes <= (POLICY_REGEX_MB << 20) / TENANT_SHARES;
}

/* Within a rank, RateLimits come before routes, so that a route never displaces a RateLimit. After
 * that, the older object comes first. */
static int
compare_claims(const void *a, const void *b)
{
    const struct capacity_claim *x = a, *y = b;
    int order = x->last - y->last;

    order = order ?: (int)x->rank - (int)y->rank;
    order = order ?: (y->o->kind == POLICY_RATE_LIMIT) - (x->o->kind == POLICY_RATE_LIMIT);
    order = order ?: GS_CMP(x->v->born_hlc, y->v->born_hlc);
    order = order ?: gs_slice_cmp(x->o->name, y->o->name);
    order = order ?: gs_slice_cmp(x->o->ns, y->o->ns);
    return order ?: (int)x->o->kind - (int)y->o->kind;
}

void
capacity_add(struct capacity_claims *c, struct object *o, const struct object_version *v, bool last)
{
    if (v->cost.bytes > 0)
        *GS_VEC_PUSH(c) = (struct capacity_claim){ o, v, last, NULL };
}

/* Charges the claims in their present order, and sets `rank` and `refused`. Returns false if a
 * claim was refused. */
static bool
charge_all(struct capacity_claims *c, size_t *bytes)
{
    struct usage u = { 0 };
    bool all_fit = true;

    gs_map_init(&u.groups, gs_rng_seed_from_system());
    gs_arena_init(&u.arena, NULL, 0, 4096);
    GS_VEC_EACH(struct capacity_claim, claim, c) {
        struct policy_cost cost = claim->v->cost;

        if (cost.may_be_of_tenant && !gs_slice_eq(claim->o->ns, claim->o->root_ns)) {
            cost.tenant_hosts = claim->o->kind == POLICY_VIRTUAL_SERVICE ? cost.host_count : 0;
            add_copies(&cost, c->catalog, claim->o->ns);
            if (cost.is_foreign)
                claim->rank = CLAIM_FOREIGN;
            else if (add_to_share(group_of(&u, claim->o->ns), &cost))
                claim->rank = CLAIM_IN_SHARE;
            else
                claim->rank = CLAIM_BEYOND_SHARE;
        }
        claim->refused = claim->o->kind == POLICY_SERVICE_ENTRY ? charge_entry(&u.entries, &cost)
                                                                : charge(&u, &cost);
        all_fit = all_fit && !claim->refused;
    }
    gs_map_fini(&u.groups);
    gs_arena_fini(&u.arena);
    *bytes = u.total.bytes;
    return all_fit;
}

/* The order of the claims matters only if some claim does not fit. So this first tries them in
 * their present order, and sorts them only if that fails. */
size_t
capacity_decide(struct capacity_claims *c)
{
    size_t bytes = 0;

    if (c->count == 0 || charge_all(c, &bytes))
        return bytes;
    /* Whether a tenant's claim is within the tenant's share depends on which claims were charged
     * before it. So reset the ranks that the pass over the unsorted claims has set. */
    for (size_t i = 0; i < c->count; i++)
        c->items[i].rank = CLAIM_TRUSTED;
    /* The first round charges the claims by kind and age, which sets their ranks. The second round
     * sorts them by these ranks, and decides. */
    for (int round = 0; round < 2; round++) {
        qsort(c->items, c->count, sizeof(*c->items), compare_claims);
        (void)charge_all(c, &bytes);
    }
    return bytes;
}
