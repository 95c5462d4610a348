/* port_quota.c - limits the memory for policy at the ports that only limited nodes offer. A
 * limited node is one that has joined the mesh with an invite. capacity.c does not count these
 * ports. Start reading at port_quota_update().
 *
 * Each port may need its own copy of the routes, limits and subsets of its host. The first
 * FEW_PORTS of a host are free. The bytes for each further port are charged, in the order of the
 * catalog, to the invite with which one of the port's nodes has joined. If none of these invites
 * has enough bytes left, the port gets no policy and no endpoints, so its requests fail. With
 * api_policy_only, the members without an invite are limited too, as if they all shared one more
 * invite. */
#include "mesh/model/compile/build.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/base/pulse.h>
#include <gossamer/limits/gossip.h>

struct charging {
    struct model *m;
    size_t share;   /* the most bytes of policy that may be charged to the nodes of one invite */
    size_t members; /* the bytes charged to members without an invite */
    /* `total` is the sum of all bytes charged, and `payers` is how many invites were charged. */
    size_t total, payers;
    /* Only the final pass over the ports sets their is_over_quota. Earlier passes only try out a
     * value for `share`. */
    bool is_final;
};

/* ---- the cost of one port ---- */

static size_t
copy_bytes(const struct object *const *objects, size_t count)
{
    size_t sum = 0;

    for (size_t i = 0; i < count; i++)
        sum += objects[i]->active->cost.copy_bytes + objects[i]->active->cost.copy_regex_bytes;
    return sum;
}

/* Returns the bytes of the routes and rate limits of a port. A table that several ports share is
 * counted for each of them, because each change of the model reads it again for each port. */
static size_t
route_bytes(const struct model *m, const struct catalog_service *s)
{
    const struct objects *all = &m->objects;
    const struct object *tables[ROUTE_TABLES_MAX];
    struct object_list merged = { 0 };
    size_t sum;

    resolve_objects(m, &all->http_routes, s, GS_SLICE_NONE, &merged);
    resolve_objects(m, &all->grpc_routes, s, GS_SLICE_NONE, &merged);
    resolve_objects(m, &all->rate_limits, s, GS_SLICE_NONE, &merged);
    sum = copy_bytes(merged.items, merged.count);
    gs_free(merged.items);
    sum +=
        copy_bytes(tables, resolve_policies(m, &all->virtual_services, s, GS_SLICE_NONE, tables));
    return sum + copy_bytes(tables,
                            resolve_policies(m, &all->connection_routes, s, GS_SLICE_NONE, tables));
}

/* Estimates the bytes of a port's subsets and their hash tables. portLevelSettings are not counted,
 * because they apply only to ports that an operator has named. */
static size_t
subset_bytes(const struct model *m, const struct catalog_service *s)
{
    const struct object *selective[SELECTIVE_RULES_MAX];
    const struct dr_subset *subsets[SUBSETS_MAX];
    size_t count =
        (1 + resolve_subsets(m, s, subsets)) * (1 + resolve_selective_rules(m, s, selective));
    struct object_list rules = { 0 };
    size_t largest = 0;

    resolve_objects(m, &m->objects.destination_rules, s, GS_SLICE_NONE, &rules);
    for (size_t i = 0; i < rules.count; i++) {
        const struct destination_rule *dr = &rules.items[i]->active->object->dr;

        for (size_t k = 0; k <= dr->subsets.count; k++) {
            const struct dr_traffic *t = k == 0 ? &dr->traffic : &dr->subsets.items[k - 1].traffic;
            size_t bytes = balance_table_bytes(&t->balancer, count);

            largest = bytes > largest ? bytes : largest;
        }
    }
    gs_free(rules.items);
    return (count - 1) * SUBSET_BYTES + largest;
}

/* ---- all ports ---- */

/* Charges the `bytes` that the policy of the port s needs to an invite. It uses the first invite
 * that has enough of its quota left, among those with which the port's nodes have joined. Returns
 * false if none has enough left. */
static bool
charge_port(struct charging *z, const struct catalog_service *s, size_t bytes)
{
    for (size_t i = 0; i < s->offers.count; i++) {
        const struct catalog_owner *o = s->offers.items[i]->owner;
        size_t *paid = owner_may_be_limited(o) ? &o->invite->policy_bytes : &z->members;

        if (o->self)
            /* A port with instances on this node is never left out, because their access policy
             * (their rulesets) must always be enforced. */
            return true;
        if (*paid + bytes > z->share)
            continue;
        z->payers += *paid == 0 && bytes > 0;
        z->total += bytes;
        *paid += bytes;
        return true;
    }
    return false;
}

static void
charge_host(struct charging *z, struct service_range ports)
{
    /* The first port that this call finds to be over the quota, and that was not over it
     * before. */
    const struct catalog_service *first = NULL;
    size_t uncounted = 0, bytes = 0, count = 0;

    GS_VEC_EACH_POINTER(struct catalog_service, s, &ports) {
        bool is_over = false;

        gs_pulse_beat();
        if (!catalog_is_counted(s) && ++uncounted > FEW_PORTS) {
            if (uncounted == FEW_PORTS + 1)
                bytes = route_bytes(z->m, s) + subset_bytes(z->m, s);
            is_over = !charge_port(z, s, bytes);
        }
        if (!z->is_final || is_over == s->is_over_quota)
            continue;
        s->is_over_quota = is_over;
        catalog_touch(&z->m->catalog, s);
        catalog_mark(&z->m->catalog, s);
        if (is_over && count++ == 0)
            first = s;
    }
    if (first)
        LOG_WARN("port.left_out",
                 "service=%.*s.%.*s:%u count=%zu why=\"each port needs %zu KiB for its policy, "
                 "and its nodes may use %zu KiB\"",
                 GS_SLICE_FMT(first->name), GS_SLICE_FMT(first->ns), first->port, count,
                 bytes >> 10, z->share >> 10);
}

static struct charging
charge_all(struct model *m, size_t share, bool is_final)
{
    struct charging z = { m, share, .is_final = is_final };
    struct catalog *c = &m->catalog;
    struct service_range ports;

    c->unknown.policy_bytes = 0;
    for (size_t i = 0; i < c->invites.count; i++)
        c->invites.items[i]->policy_bytes = 0;
    for (size_t i = 0; i < c->count; i += ports.count) {
        ports = catalog_named(c, c->items[i]->ns, c->items[i]->name);
        charge_host(&z, ports);
    }
    return z;
}

/* Charges the ports to invites, and sets is_over_quota of the ports that do not fit. Each invite
 * has a limit, `share`, and all invites together have another, `total`. If the total is exceeded,
 * this divides it equally among the invites that were charged, and tries again. That may take
 * several rounds: with a smaller share, a port can move to another invite that also offers it, so
 * the number of charged invites may grow. */
void
port_quota_update(struct model *m)
{
    const size_t total = (size_t)INVITES_POLICY_MB << 20;
    size_t share = (size_t)INVITE_POLICY_MB << 20;
    struct charging z;

    if (!m->catalog.api_policy_only && !m->catalog.unknown.is_limited)
        return;
    while ((z = charge_all(m, share, false)).total > total)
        share = total / z.payers;
    (void)charge_all(m, share, true);
}
