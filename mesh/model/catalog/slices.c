/* slices.c - Kubernetes Services. Each port is an offer of the owner `catalog.cluster`, with the
 * endpoints of its EndpointSlices. Meshed pods are in these slices too, but they must be reached
 * through their nodes. So an endpoint of a slice is used only if
 *
 *     a node publishes its address as unmeshed       it then gets the labels of that instance
 *     no node publishes it, and none is expected to */
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>

#include "mesh/model/catalog/catalog.h"

#define AWAIT_AGAIN_MS 1000 /* the node that should publish an endpoint may leave the mesh */

struct catalog_offer *
slices_offer(const struct catalog_service *s)
{
    return offers_find(s, s->catalog->cluster);
}

struct gs_slice
slices_unmeshed(const struct label *labels, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (gs_slice_eq(labels[i].name, GS_SLICE(MODEL_UNMESHED_LABEL)))
            return labels[i].value;
    }
    return GS_SLICE_NONE;
}

bool
slices_is_unmeshed(const struct catalog_offer *offer, const struct catalog_instance *i)
{
    struct gs_slice how = slices_unmeshed(i->labels, i->label_count);

    return how.len > 0 && !(offer->owner->self && gs_slice_eq(how, GS_SLICE(MODEL_UNMESHED_SOON)));
}

/* ---- Services ---- */

static int
compare_instances(const void *left, const void *right)
{
    const struct endpoints_instance *a = left, *b = right;
    int order = endpoints_compare(&a->addr, &b->addr);

    return order != 0 ? order : (int)a->tier - (int)b->tier;
}

static uint64_t
hash_text(const char *text, uint64_t hash)
{
    return gs_hash(text, strlen(text) + 1, hash);
}

/* An endpoint that moves between slices is in both for a moment. Returns a hash of the result. */
static uint64_t
fill(const struct model_cluster_port *p, struct endpoints *e)
{
    uint64_t hash = p->protocol;

    for (size_t i = 0; i < p->endpoint_count; i++)
        e->instances[i] = (struct endpoints_instance){ p->endpoints[i].addr, p->endpoints[i].tier,
                                                       .listed = &p->endpoints[i] };
    qsort(e->instances, p->endpoint_count, sizeof(*e->instances), compare_instances);
    for (size_t i = 0; i < p->endpoint_count; i++) {
        const struct model_cluster_endpoint *from = e->instances[i].listed;
        char text[GS_ADDR_TEXT];

        if (e->count > 0 && gs_addr_eq(&e->instances[e->count - 1].addr, &from->addr))
            continue;
        e->instances[e->count++] = e->instances[i];
        hash =
            hash_text(gs_addr_text(&from->addr, text), hash + from->tier * 2 + from->is_expected);
        hash = hash_text(from->host, hash_text(from->zone, hash));
    }
    return hash;
}

static void
put_port(struct catalog *c, const struct model_cluster_service *from,
         const struct model_cluster_port *p)
{
    struct catalog_service *s =
        catalog_get(c, &(struct endpoints_key){ from->ns, from->name, p->port });
    struct endpoints e = { gs_slice_str(workload_protocol_text(p->protocol)) };
    struct catalog_offer *offer;
    uint64_t hash;

    if (!s) {
        LOG_ERROR("service.left_out", "service=%.*s.%.*s why=\"there are too many services\"",
                  GS_SLICE_FMT(from->name), GS_SLICE_FMT(from->ns));
        return;
    }
    e.instances = gs_calloc(p->endpoint_count + 1, sizeof(*e.instances));
    hash = fill(p, &e) * 4 + from->has_affinity * 2u + from->is_node_local;
    offer = offers_put(c, c->cluster, s, &e, gs_slice(&hash, sizeof(hash)));
    offer->has_affinity = from->has_affinity;
    offer->is_node_local = from->is_node_local;
    gs_free(e.instances);
}

/* The offer for a port that the Service no longer has; NULL: none. */
static struct catalog_offer *
find_removed(const struct catalog *c, const struct model_cluster_service *from)
{
    struct service_range range = catalog_named(c, from->ns, from->name);

    for (size_t i = 0; i < range.count; i++) {
        size_t k = 0;

        while (k < from->port_count && from->ports[k].port != range.items[i]->port)
            k++;
        if (k == from->port_count && slices_offer(range.items[i]))
            return slices_offer(range.items[i]);
    }
    return NULL;
}

void
model_set_cluster_service(struct model *m, const struct model_cluster_service *s)
{
    struct catalog_offer *removed;

    while ((removed = find_removed(&m->catalog, s)))
        offers_remove(&m->catalog, removed);
    for (size_t i = 0; i < s->port_count; i++)
        put_port(&m->catalog, s, &s->ports[i]);
}

/* ---- which endpoints are used ---- */

void
slices_drop_labels(const struct catalog_service *s)
{
    struct catalog_offer *listed = slices_offer(s);

    for (size_t i = 0; listed && i < listed->count; i++)
        listed->instances[i].label_count = 0;
}

static struct catalog_instance *
find_listed(struct catalog_offer *listed, const struct catalog_owner *owner,
            const struct gs_addr *addr)
{
    const struct {
        struct catalog_instance *items;
        size_t count;
    } all = { listed->instances, listed->count };
    size_t at = GS_VEC_LOWER_BOUND(&all, i, endpoints_compare(&i->addr, addr) < 0);
    struct catalog_instance *i = &listed->instances[at];

    if (at == listed->count || !gs_addr_eq(&i->addr, addr))
        return NULL;
    /* A dead node may still have the address of a pod that now runs on another one. */
    return owner->state == MODEL_NODE_UP || !i->host[0] ||
                   owners_is_called(owner, gs_slice_str(i->host))
               ? i
               : NULL;
}

static void
match_offer(struct catalog_offer *listed, const struct catalog_offer *offer)
{
    for (const struct catalog_instance *from = offer->instances;
         from < offer->instances + offer->count; from++) {
        struct catalog_instance *i = find_listed(listed, offer->owner, &from->addr);

        if (!i || i->use == LISTED_MESHED)
            continue;
        i->use = !slices_is_unmeshed(offer, from)         ? LISTED_MESHED
                 : offer->owner->state == MODEL_NODE_DOWN ? LISTED_LOST
                                                          : LISTED_UNMESHED;
        i->labels = from->labels;
        i->label_count = from->label_count;
    }
}

/* An endpoint that is in use stays in use until its record arrives. Otherwise a Service would have
 * no endpoint for a moment after its namespace gets the label. */
static bool
awaits_record(const struct catalog *c, const struct catalog_instance *i)
{
    const struct catalog_owner *o;

    if (i->use != LISTED_UNKNOWN || !i->is_expected || i->shown)
        return false;
    o = owners_find_name(c, gs_slice_str(i->host));
    return o && o->state != MODEL_NODE_GONE;
}

void
slices_match(struct catalog_service *s, uint64_t now_ms)
{
    struct catalog_offer *listed = slices_offer(s);

    if (!listed)
        return;
    for (size_t i = 0; i < listed->count; i++)
        listed->instances[i].use = LISTED_UNKNOWN;
    for (size_t k = 0; k < s->offers.count; k++) {
        const struct catalog_offer *o = s->offers.items[k];

        if (o != listed && !o->owner->outside && o->owner->state != MODEL_NODE_GONE)
            match_offer(listed, o);
    }
    for (size_t i = 0; i < listed->count; i++) {
        if (!awaits_record(s->catalog, &listed->instances[i]))
            continue;
        listed->instances[i].use = LISTED_MESHED;
        s->retry_ms = now_ms + AWAIT_AGAIN_MS;
    }
}

bool
model_has_subsets(const struct model *m, struct gs_slice host)
{
    struct object_range rules = objects_of_host(&m->objects.destination_rules, host);

    for (size_t i = 0; i < rules.count; i++) {
        if (rules.items[i].o->active->object->dr.subsets.count > 0)
            return true;
    }
    return false;
}
