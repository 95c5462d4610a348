/* services.c - passes each Service with the endpoints of its EndpointSlices to the model. It also
 * builds the table of the cluster's addresses, by which the proxy finds the Service behind a
 * ClusterIP. */
#include <stdio.h>

#include <gossamer/base/pulse.h>

#include "mesh/features/kubernetes/watch/parts.h"

bool
kube_is_labelled(const struct view *v, const char *ns)
{
    const struct kube_object *o = view_find(v, KUBE_NAMESPACE, "", gs_slice_str(ns));

    return o && o->namespace.choice == KUBE_ENABLED;
}

static size_t
count_endpoints(struct view_range slices)
{
    size_t count = 0;

    for (size_t i = 0; i < slices.count; i++)
        count += slices.items[i]->slice.endpoints.count;
    return count;
}

struct preference { /* this node prefers the endpoints with this hint */
    enum kube_hint kind;
    const char *name; /* "": none */
};

/* Returns true if this node can use the topology hints of the kind p.kind in a Service's
 * EndpointSlices. As in kube-proxy, all ready endpoints must have such a hint, and at least one
 * hint must be for this node. */
static bool
is_usable(struct view_range slices, struct preference p)
{
    bool any = false;

    for (size_t i = 0; i < slices.count; i++) {
        const struct kube_slice *s = &slices.items[i]->slice;

        for (size_t k = 0; k < s->endpoints.count; k++) {
            if (s->endpoints.items[k].tier != TIER_HEALTHY)
                continue;
            if (!s->hints[k].names[p.kind][0])
                return false;
            any |= kube_is_hinted_for(&s->hints[k], p.kind, p.name);
        }
    }
    return any;
}

static struct preference
preference_of(const struct view *v, struct view_range slices, struct gs_slice node)
{
    const struct kube_object *own = view_find(v, KUBE_NODE, "", node);
    const struct preference all[] = { { KUBE_FOR_NODES, node.ptr },
                                      { KUBE_FOR_ZONES, own ? own->node.zone : "" } };

    for (size_t i = 0; i < GS_COUNT(all); i++) {
        if (is_usable(slices, all[i]))
            return all[i];
    }
    return (struct preference){ .name = "" };
}

/* Returns the locality of the endpoint's Node if it is known, and otherwise the endpoint's zone.
 * The Node's value is preferred, because an EndpointSlice has only the zone. */
static const char *
locality_of(const struct view *v, const struct model_cluster_endpoint *e)
{
    const struct kube_object *o = view_find(v, KUBE_NODE, "", gs_slice_str(e->host));

    return o && o->node.locality[0] ? o->node.locality : e->zone;
}

/* Collects the endpoints of one port of a Service. A slice lists the target port under the name of
 * the Service's port. */
static struct model_cluster_port
port_of(const struct view *v, const struct kube_object *o, const struct kube_port *p,
        struct preference near, struct gs_arena *a)
{
    struct view_range slices = view_within(v, KUBE_SLICE, o->ns, o->name);
    const struct kube_service *s = &o->service;
    bool is_labelled = kube_is_labelled(v, o->ns);
    struct model_cluster_endpoint *all =
        gs_arena_alloc(a, (count_endpoints(slices) + 1) * sizeof(*all));
    size_t count = 0;

    if (s->external_name[0])
        all[count++] = (struct model_cluster_endpoint){
            { .port = p->port }, TIER_HEALTHY, s->external_name, ""
        };
    for (size_t i = 0; i < slices.count && !s->external_name[0]; i++) {
        const struct kube_slice *slice = &slices.items[i]->slice;
        uint16_t target = slice->endpoints.count > 0 ? kube_port_named(&slice->ports, p->name) : 0;

        for (size_t k = 0; target != 0 && k < slice->endpoints.count; k++) {
            all[count] = slice->endpoints.items[k];
            all[count].addr.port = target;
            all[count].zone = locality_of(v, &all[count]);
            all[count].is_near = kube_is_hinted_for(&slice->hints[k], near.kind, near.name);
            all[count].is_expected &= is_labelled && s->selector.count > 0;
            count += all[count].addr.family == s->family;
        }
    }
    return (struct model_cluster_port){ .port = p->port,
                                        .protocol = p->protocol,
                                        .endpoints = all,
                                        .endpoint_count = count,
                                        .may_be_tls = p->may_be_tls };
}

static void
fill(const struct view *v, const struct kube_object *o, struct gs_slice node,
     struct model_cluster_service *out, struct gs_arena *a)
{
    struct view_range slices = view_within(v, KUBE_SLICE, o->ns, o->name);
    const struct kube_service *s = &o->service;
    struct model_cluster_port *ports = gs_arena_alloc(a, (s->ports.count + 1) * sizeof(*ports));
    struct preference near = preference_of(v, slices, node);
    bool fits = count_endpoints(slices) * s->ports.count <= MODEL_NAMESPACE_ENDPOINTS_MAX;

    /* If the Service has too many endpoints, do not collect them, and only set a count that is
     * above the limit. When the model sees such a count, it does not read the endpoints. */
    for (size_t i = 0; i < s->ports.count; i++)
        ports[i] = fits ? port_of(v, o, &s->ports.items[i], near, a)
                        : (struct model_cluster_port){ .endpoint_count =
                                                           MODEL_NAMESPACE_ENDPOINTS_MAX + 1 };
    out->ports = ports;
    out->port_count = s->ports.count;
    out->has_affinity = s->has_affinity;
    out->is_node_local = s->is_node_local;
    out->is_exported = s->is_exported;
    GS_VEC_EACH(const struct label, l, &s->selector)
        out->selector += gs_hash(l->value.ptr, l->value.len, gs_hash(l->name.ptr, l->name.len, 0));
}

void
kube_put_service(const struct view *v, struct model *m, const char *ns, struct gs_slice name)
{
    struct kube_object *o = view_find(v, KUBE_SERVICE, ns, name);
    struct model_cluster_service out = { gs_slice_str(ns), name };
    GS_ARENA_LOCAL(arena, 4096);
    gs_err e;

    gs_pulse_beat();
    if (o)
        fill(v, o, model_own_name(m), &out, &arena);
    e = model_set_cluster_service(m, &out);
    if (out.port_count == 0)
        return;
    if (e == GS_E_OK)
        o->service.excess = KUBE_EXCESS_NONE;
    else if (e == GS_E_LIMIT)
        o->service.excess = KUBE_EXCESS_PORTS;
    else
        o->service.excess = KUBE_EXCESS_ENDPOINTS;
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

/* Lists all ClusterIPs, so that no Service can claim one as the address of its load balancer. */
static struct cluster_table *
list_cluster_ips(const struct view_range *services)
{
    struct cluster_table *t = cluster_new();

    for (size_t i = 0; i < services->count; i++) {
        const struct gs_addr *ips = services->items[i]->service.ips;

        for (size_t k = 0; k < 2 && ips[k].family != 0; k++)
            cluster_add(t, &ips[k], NULL);
    }
    cluster_seal(t);
    return t;
}

static void
add_service(struct cluster_table *t, const struct kube_object *o, const struct cluster_table *taken)
{
    char host[2 * HOST_BYTES_MAX];

    (void)snprintf(host, sizeof(host), "%s.%s.svc", o->name, o->ns);
    for (size_t i = 0; i < GS_COUNT(o->service.ips) && o->service.ips[i].family != 0; i++)
        cluster_add(t, &o->service.ips[i], host);
    if (o->service.ips[0].family == 0)
        cluster_add_without_ip(t, o->ns, o->name, o->service.external_name[0] != '\0');
    /* As with kube-proxy, a call from inside the cluster to a load balancer's address goes straight
     * to the Service. That does not apply to ipMode Proxy, nor to a node-local Service. */
    GS_VEC_EACH(const struct kube_balancer, b, &o->service.balancers) {
        if (!cluster_contains(taken, &b->ip))
            cluster_add(t, &b->ip, b->is_proxy || o->service.is_node_local ? NULL : host);
    }
}

struct gs_slice
kube_service_of(const struct kube_object *slice)
{
    size_t from = strlen(slice->ns) + 1;

    return gs_slice(slice->key.ptr + from, slice->key.len - from - strlen(slice->name) - 1);
}

bool
kube_is_pod_address(const struct model_cluster_endpoint *e)
{
    static const struct cluster_subnet ranges[] = {
        { { 4, 0, { 10 } }, 8 },        { { 4, 0, { 172, 16 } }, 12 },
        { { 4, 0, { 192, 168 } }, 16 }, { { 4, 0, { 100, 64 } }, 10 },
        { { 4, 0, { 198, 18 } }, 15 },  { { 4, 0, { 240 } }, 4 },
        { { 6, 0, { 0xfc } }, 7 },
    };

    for (size_t i = 0; e->is_expected && i < GS_COUNT(ranges); i++) {
        if (gs_addr_in_range(&e->addr, &ranges[i].addr, ranges[i].bits))
            return !gs_addr_is_metadata(&e->addr);
    }
    return false;
}

struct cluster_table *
kube_addresses(const struct view *v)
{
    const struct view_range *slices = &v->kinds[KUBE_SLICE];
    struct cluster_table *t = cluster_new(), *taken = list_cluster_ips(&v->kinds[KUBE_SERVICE]);

    add_nodes(t, &v->kinds[KUBE_NODE]);
    for (size_t i = 0; i < v->kinds[KUBE_SERVICE].count; i++)
        add_service(t, v->kinds[KUBE_SERVICE].items[i], taken);
    cluster_unref(taken);
    /* Add each pod's address too, because many network plugins do not use the subnets of the
     * Nodes. */
    for (size_t i = 0; i < slices->count; i++) {
        const struct kube_slice *s = &slices->items[i]->slice;
        const struct kube_object *of =
            view_find(v, KUBE_SERVICE, slices->items[i]->ns, kube_service_of(slices->items[i]));

        for (size_t k = 0; of && of->service.selector.count > 0 && k < s->endpoints.count; k++) {
            if (kube_is_pod_address(&s->endpoints.items[k]))
                cluster_add(t, &s->endpoints.items[k].addr, NULL);
        }
    }
    cluster_seal(t);
    return t;
}
