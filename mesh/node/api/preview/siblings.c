/* siblings.c - compares the addresses of a Service's endpoints with those of its namespace. */
#include "mesh/node/api/preview/siblings.h"

#include <gossamer/base/arena.h>
#include <gossamer/base/map.h>
#include <gossamer/cluster.h>

#include "mesh/model/catalog/catalog.h"
#include "mesh/model/records/security.h"

static bool
has_pods(const struct snapshot *root, struct gs_slice ns)
{
    const struct service pods = { .ns = ns,
                                  .name = GS_SLICE(POD_SERVICE),
                                  .port = POD_INBOUND_PORT };

    return snapshot_find_service(root, &pods, ns).service != NULL;
}

void
siblings_each(const struct snapshot *root, const struct service *s,
              void (*each)(void *arg, const struct service *other, const struct endpoint *e),
              void *arg)
{
    GS_ARENA_LOCAL(arena, 4096);
    GS_MAP_LOCAL(addresses, 0);

    if (s->kind != SERVICE_MESH || !has_pods(root, s->ns))
        return;
    GS_EACH(const struct endpoint, e, s->endpoints, s->endpoint_count)
        (void)gs_map_put(&addresses, GS_ARENA_SLICE(&arena, "%s", GS_ADDR_TEXT_OF(&e->addr)),
                         &addresses);
    SNAPSHOT_EACH_SERVICE(other, root) {
        if (other == s || other->kind != SERVICE_MESH || !gs_slice_eq(other->ns, s->ns))
            continue;
        GS_EACH(const struct endpoint, e, other->endpoints, other->endpoint_count) {
            if (gs_map_find(&addresses, gs_slice_str(GS_ADDR_TEXT_OF(&e->addr))))
                each(arg, other, e);
        }
    }
}

struct sibling_search {
    const struct model *model;
    const struct service *own;
    const struct service *compared, *found;
};

static bool
targets(const struct policy_object *o, const struct service *s)
{
    size_t count = 0;
    const struct az_target *all = security_targets(&o->authz, &count);

    return GS_ANY(i, count, gs_slice_eq(all[i].name.text, s->name));
}

/* Looks for a policy that applies to only one of the two Services. Only `targetRefs` can cause
 * that, because both have the same pod. */
static void
compare_sibling(void *arg, const struct service *other, const struct endpoint *e GS_UNUSED)
{
    struct sibling_search *z = arg;
    const struct service *s = z->own;
    struct model_object o;

    if (other == z->compared)
        return;
    z->compared = other;
    for (size_t at = 0; !z->found && model_next_object(z->model, &at, &o);) {
        if (o.active &&
            (o.kind == POLICY_AUTHORIZATION || o.kind == POLICY_REQUEST_AUTHENTICATION) &&
            gs_slice_eq(o.ns, s->ns) && targets(o.active, s) != targets(o.active, other))
            z->found = other;
    }
}

const struct service *
siblings_find_other_policy(const struct model *m, const struct snapshot *root,
                           const struct service *s)
{
    struct sibling_search z = { m, s };

    siblings_each(root, s, compare_sibling, &z);
    return z.found;
}
