/* tenants.c - whose calls an object may affect. Start reading at object_is_confined().
 *
 * Each namespace of Kubernetes is a tenant, unless it is trusted. A tenant's object reaches the
 * callers of other namespaces only for the tenant's own services. Hosts without a service, and
 * those of ServiceEntries, belong to no tenant. */
#include "mesh/model/catalog/catalog.h"

#include "mesh/model/records/host.h"

bool
policy_is_of_tenant(const struct policy_object *o, struct gs_slice root_ns)
{
    for (size_t i = 0; i < o->metadata.annotations.count; i++) {
        if (gs_slice_eq(o->metadata.annotations.items[i].name, GS_SLICE(POLICY_TRUSTED)))
            return false;
    }
    return policy_source(o).len > 0 && !gs_slice_eq(o->ns, root_ns);
}

bool
object_is_of_tenant(const struct object *o)
{
    return policy_is_of_tenant(o->active->object, o->root_ns);
}

bool
catalog_is_private(const struct catalog_service *s)
{
    const struct catalog_offer *outside = external_offer(s);

    return outside && outside->entry && object_is_of_tenant(outside->entry);
}

bool
catalog_is_owned_by(const struct catalog_service *s, struct gs_slice ns)
{
    const struct catalog_offer *outside = s ? external_offer(s) : NULL;

    return s && gs_slice_eq(s->ns, ns) && (!outside || !outside->entry || catalog_is_private(s));
}

bool
object_is_confined(const struct object *o, const struct catalog_service *s)
{
    return object_is_of_tenant(o) && !catalog_is_owned_by(s, o->ns);
}

/* ---- exportTo ---- */

static struct audience
exported(const struct object *o)
{
    const struct policy_object *p = o->active->object;

    switch (p->kind) {
    case POLICY_SERVICE_ENTRY:
        return (struct audience){ o->ns, p->entry.exported.items, p->entry.exported.count };
    case POLICY_VIRTUAL_SERVICE:
        return (struct audience){ o->ns, p->vs.exported.items, p->vs.exported.count };
    case POLICY_DESTINATION_RULE:
        return (struct audience){ o->ns, p->dr.exported.items, p->dr.exported.count };
    default:
        return (struct audience){ o->ns };
    }
}

struct gs_slice
audience_at(struct audience a, size_t i)
{
    return gs_slice_eq(a.items[i].text, GS_SLICE(".")) ? a.own : a.items[i].text;
}

bool
audience_has(struct audience a, struct gs_slice ns)
{
    for (size_t i = 0; i < a.count; i++) {
        if (gs_slice_eq(a.items[i].text, GS_SLICE("*")) || gs_slice_eq(audience_at(a, i), ns))
            return true;
    }
    return a.count == 0;
}

bool
audience_covers(struct audience wide, struct audience a)
{
    for (size_t i = 0; i < a.count; i++) {
        if (!audience_has(wide, audience_at(a, i)))
            return false;
    }
    return a.count > 0 || audience_has(wide, GS_SLICE_NONE);
}

struct audience
object_audience(const struct object *o, const struct catalog_service *s)
{
    static const struct policy_text own = { { ".", 1 } }, nobody = { { "~", 1 } };
    struct audience a = exported(o);

    if (!object_is_confined(o, o->kind == POLICY_SERVICE_ENTRY ? NULL : s))
        return a;
    return (struct audience){ o->ns, audience_has(a, o->ns) ? &own : &nobody, 1 };
}

bool
object_is_for(const struct object *o, const struct catalog_service *s, struct gs_slice ns)
{
    return audience_has(object_audience(o, s), ns);
}

/* ---- reporting ---- */

static bool
loses_host(const struct model *m, const struct object *o, struct gs_slice host, struct gs_arena *a)
{
    struct service_range ports;

    if (host.ptr[0] == '*')
        return !gs_slice_ends(host, gs_slice_str(gs_arena_printf(a, ".%.*s%s", GS_SLICE_FMT(o->ns),
                                                                 host_domain_suffix())));
    ports = catalog_host(&m->catalog, host, o->ns);
    /* The Gateway API defines a route for a service of another namespace as only for its own. */
    if (policy_kind_has_parents(o->kind) &&
        (ports.count == 0 || !gs_slice_eq(ports.items[0]->ns, o->ns)))
        return false;
    for (size_t i = 0; i < ports.count; i++) {
        if (object_is_confined(o, ports.items[i]))
            return true;
    }
    return ports.count == 0;
}

/* A RateLimit has no exportTo, but its conditions can mean the same. */
static bool
limits_only_own_callers(const struct policy_object *o)
{
    for (size_t i = 0; i < o->rate.limits.count; i++) {
        const struct rl_limit *l = &o->rate.limits.items[i];
        bool is_own = l->matches.count > 0;

        for (size_t k = 0; k < l->matches.count; k++)
            is_own = is_own && gs_slice_eq(l->matches.items[k].source_ns.text, o->ns);
        if (!is_own && (l->caller.text.len == 0 || gs_slice_find(l->caller.text, '/') >= 0))
            return false;
    }
    return true;
}

const char *
model_why_confined(const struct model *m, enum policy_kind kind, struct gs_slice ns,
                   struct gs_slice name, struct gs_arena *a)
{
    const struct object *o = objects_named(&m->objects, kind, ns, name);
    const struct policy_object *p = o && o->active ? o->active->object : NULL;
    size_t count;

    if (!p || !object_is_of_tenant(o) || audience_covers(object_audience(o, NULL), exported(o)) ||
        (kind == POLICY_DESTINATION_RULE && p->dr.selector.labels.count > 0) ||
        (kind == POLICY_RATE_LIMIT && limits_only_own_callers(p)) ||
        (kind == POLICY_VIRTUAL_SERVICE && !vs_is_for_mesh(&p->vs)))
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
