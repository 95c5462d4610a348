/* confined.c - explains to operators why a policy object affects fewer requests than its text
 * suggests. There are two causes. The object belongs to a tenant (a Kubernetes namespace), and so
 * does not reach the callers of other namespaces (../catalog/tenants.c). Or a service already has
 * as many such objects as it may have. */
#include "mesh/model/catalog/catalog.h"
#include "mesh/model/compile/build.h"
#include "mesh/model/admin/effect.h"
#include "mesh/model/records/host.h"

static bool
loses_host(const struct model *m, const struct object *o, struct gs_slice host, struct gs_arena *a)
{
    struct service_range ports;

    if (host.ptr[0] == '*')
        return !gs_slice_ends(
            host, GS_ARENA_SLICE(a, ".%.*s%s", GS_SLICE_FMT(o->ns), host_domain_suffix()));
    ports = catalog_host(&m->catalog, host, o->ns);
    /* A tenant's object normally loses the callers of other namespaces if its host is not the
     * tenant's own service. But in the Gateway API, a route for a service of another namespace is
     * only for the callers in the route's namespace anyway, so such a route loses no callers. */
    if (policy_kind_has_parents(o->kind) &&
        (ports.count == 0 || !gs_slice_eq(ports.items[0]->ns, o->ns)))
        return false;
    return ports.count == 0 || GS_ANY(i, ports.count, object_is_confined(o, ports.items[i]));
}

/* Are all limits only for callers in the RateLimit's own namespace? This kind has no exportTo, but
 * its conditions can have the same effect. */
static bool
limits_only_own_callers(const struct policy_object *o)
{
    GS_VEC_EACH(const struct rl_limit, l, &o->rate.limits) {
        bool is_own =
            l->matches.count > 0 &&
            GS_ALL(k, l->matches.count, gs_slice_eq(l->matches.items[k].source_ns.text, o->ns));

        if (!is_own && (l->caller.text.len == 0 || gs_slice_find(l->caller.text, '/') >= 0))
            return false;
    }
    return true;
}

/* Does the spec itself exclude the callers of other namespaces, whatever exportTo allows? */
static bool
has_no_other_callers(const struct policy_object *o)
{
    if (o->kind == POLICY_DESTINATION_RULE)
        return o->dr.selector.labels.count > 0;
    if (o->kind == POLICY_RATE_LIMIT)
        return limits_only_own_callers(o);
    return o->kind == POLICY_VIRTUAL_SERVICE && !vs_is_for_mesh(&o->vs);
}

const char *
model_why_confined(const struct model *m, enum policy_kind kind, struct gs_slice ns,
                   struct gs_slice name, struct gs_arena *a)
{
    const struct object *o = objects_named(&m->objects, kind, ns, name);
    const struct policy_object *p = o && o->active ? o->active->object : NULL;
    size_t count;

    if (!p || !object_is_of_tenant(o) ||
        audience_covers(object_audience(o, NULL), object_exported(o)) || has_no_other_callers(p))
        return NULL;
    if (kind == POLICY_SERVICE_ENTRY)
        return "the hosts of a ServiceEntry belong to no namespace";
    count = kind == POLICY_VIRTUAL_SERVICE ? p->vs.hosts.count : o->active->host_count;
    for (size_t i = 0; i < count; i++) {
        if (loses_host(m, o, o->active->hosts[i], a))
            return gs_arena_printf(a, "%.*s is no service of the namespace %.*s",
                                   GS_SLICE_FMT(o->active->hosts[i]), GS_SLICE_FMT(ns));
    }
    return NULL;
}

const char *
effect_why_left_out(const struct model *m, enum policy_kind kind, struct gs_slice ns,
                    struct gs_slice name, struct gs_arena *a)
{
    const struct object *o = objects_named(&m->objects, kind, ns, name);
    struct gs_slice host;

    if (!o || !o->active)
        return NULL;
    host = left_out_host(o, LEFT_OUT_OBJECT);
    if (host.len > 0)
        return gs_arena_printf(
            a, "%s%.*s has %d other %ss for only some callers, which is the limit",
            host.ptr[0] == '*' ? "a host in " : "", GS_SLICE_FMT(host),
            kind == POLICY_VIRTUAL_SERVICE ? ROUTE_TABLES_MAX - 1 : SELECTIVE_RULES_MAX,
            policy_kind_name(kind));
    host = left_out_host(o, LEFT_OUT_SUBSET);
    if (host.len > 0)
        return gs_arena_printf(a, "%s%.*s has %d subsets, which is the limit",
                               host.ptr[0] == '*' ? "a host in " : "", GS_SLICE_FMT(host),
                               SUBSETS_MAX - 1);
    return NULL;
}
