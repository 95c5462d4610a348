/* services.c - from Services and EndpointSlices to the model, and to the table of addresses. */
#include <stdio.h>

#include <gossamer/base/alloc.h>

#include "mesh/kube/parts.h"

bool
kube_is_labelled(const struct view *v, const char *ns)
{
    const struct kube_object *o = view_find(v, KUBE_NAMESPACE, "", gs_slice_str(ns));

    return o && o->namespace.choice == KUBE_ENABLED;
}

/* A slice has the target port under the name of the Service's port. */
static struct model_cluster_port
port_of(const struct kube_service *s, const struct kube_port *p, struct view_range slices,
        bool is_labelled, struct gs_arena *a)
{
    struct model_cluster_endpoint *all;
    size_t room = 1, count = 0;

    for (size_t i = 0; i < slices.count; i++)
        room += slices.items[i]->slice.endpoints.count;
    all = gs_arena_alloc(a, room * sizeof(*all));
    if (s->external_name[0])
        all[count++] = (struct model_cluster_endpoint){
            { .port = p->port }, TIER_HEALTHY, s->external_name, ""
        };
    for (size_t i = 0; i < slices.count && !s->external_name[0]; i++) {
        const struct kube_slice *slice = &slices.items[i]->slice;
        uint16_t target = kube_port_named(&slice->ports, p->name);

        for (size_t k = 0; target != 0 && k < slice->endpoints.count; k++) {
            all[count] = slice->endpoints.items[k];
            all[count].addr.port = target;
            all[count].is_expected &= is_labelled && s->selector.count > 0;
            count += all[count].addr.family == s->family;
        }
    }
    return (struct model_cluster_port){ p->port, p->protocol, all, count };
}

void
kube_put_service(const struct view *v, struct model *m, const char *ns, struct gs_slice name)
{
    const struct kube_object *o = view_find(v, KUBE_SERVICE, ns, name);
    struct model_cluster_service out = { gs_slice_str(ns), name };
    struct model_cluster_port *ports;
    struct gs_arena arena;

    gs_arena_init(&arena, NULL, 0, 4096);
    if (o) {
        const struct kube_service *s = &o->service;

        out.ports = ports = gs_arena_alloc(&arena, (s->ports.count + 1) * sizeof(*ports));
        for (; out.port_count < s->ports.count; out.port_count++)
            ports[out.port_count] =
                port_of(s, &s->ports.items[out.port_count], view_within(v, KUBE_SLICE, ns, o->name),
                        kube_is_labelled(v, ns), &arena);
        out.has_affinity = s->has_affinity;
        out.is_node_local = s->is_node_local;
    }
    model_set_cluster_service(m, &out);
    gs_arena_fini(&arena);
}

/* ---- addresses ---- */

static void
add_nodes(struct cluster_table *t, const struct view_range *nodes)
{
    for (size_t i = 0; i < nodes->count; i++) {
        const struct kube_node *n = &nodes->items[i]->node;

        for (size_t k = 0; k < n->addresses.count; k++)
            cluster_add(t, &n->addresses.items[k], NULL);
        for (size_t k = 0; k < n->subnets.count; k++)
            *GS_VEC_PUSH(&t->subnets) = n->subnets.items[k];
    }
}

static void
add_service(struct cluster_table *t, const struct kube_object *o)
{
    char host[2 * HOST_BYTES_MAX];

    (void)snprintf(host, sizeof(host), "%s.%s.svc", o->name, o->ns);
    for (size_t i = 0; i < GS_COUNT(o->service.ips) && o->service.ips[i].family != 0; i++)
        cluster_add(t, &o->service.ips[i], host);
}

struct cluster_table *
kube_addresses(const struct view *v)
{
    const struct view_range *slices = &v->kinds[KUBE_SLICE];
    struct cluster_table *t = cluster_new();

    add_nodes(t, &v->kinds[KUBE_NODE]);
    for (size_t i = 0; i < v->kinds[KUBE_SERVICE].count; i++)
        add_service(t, v->kinds[KUBE_SERVICE].items[i]);
    for (size_t i = 0; i < slices->count; i++) { /* many CNIs do not use the subnets of the Nodes */
        const struct kube_slice *s = &slices->items[i]->slice;

        for (size_t k = 0; k < s->endpoints.count; k++) {
            if (s->endpoints.items[k].is_expected)
                cluster_add(t, &s->endpoints.items[k].addr, NULL);
        }
    }
    cluster_seal(t);
    return t;
}
