/* tenants.c - decides whose calls a policy object may affect. Start reading at
 * object_is_confined().
 *
 * Each namespace of Kubernetes is a tenant, unless it is trusted. A tenant's object reaches the
 * callers of other namespaces only for the tenant's own services. Hosts without a service, and
 * those of ServiceEntries, belong to no tenant. */
#include "mesh/model/catalog/catalog.h"

bool
policy_is_of_tenant(const struct policy_object *o, struct gs_slice root_ns)
{
    return !policy_annotation(o, POLICY_TRUSTED) && policy_source(o).len > 0 &&
           !gs_slice_eq(o->ns, root_ns);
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
    bool is_from_entry = outside && outside->entry;

    return s && gs_slice_eq(s->ns, ns) && (!is_from_entry || catalog_is_private(s));
}

bool
object_is_confined(const struct object *o, const struct catalog_service *s)
{
    return object_is_of_tenant(o) && !catalog_is_owned_by(s, o->ns);
}

/* ---- exportTo ---- */

struct audience
object_exported(const struct object *o)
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
    return GS_ALL(i, a.count, audience_has(wide, audience_at(a, i))) &&
           (a.count > 0 || audience_has(wide, GS_SLICE_NONE));
}

struct audience
object_audience(const struct object *o, const struct catalog_service *s)
{
    static const struct policy_text own = { { ".", 1 } }, nobody = { { "~", 1 } };
    struct audience a = object_exported(o);

    if (!object_is_confined(o, o->kind == POLICY_SERVICE_ENTRY ? NULL : s))
        return a;
    return (struct audience){ o->ns, audience_has(a, o->ns) ? &own : &nobody, 1 };
}

bool
object_is_for(const struct object *o, const struct catalog_service *s, struct gs_slice ns)
{
    return audience_has(object_audience(o, s), ns);
}
