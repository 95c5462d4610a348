/* slices.c - decides which endpoints of EndpointSlices are used. Meshed pods are in these slices
 * too, but they must be reached through their nodes. So an endpoint of a slice is used only in two
 * cases:
 *
 *   - A node publishes its address as unmeshed. The endpoint then gets that instance's labels.
 *   - No node publishes its address, and none is expected to. */
#include "mesh/model/catalog/catalog.h"

/* An endpoint of an EndpointSlice stays unused while we wait for its node to publish it as part of
 * the mesh. That node may leave the mesh instead, so the endpoint is checked again this often. */
#define AWAIT_AGAIN_MS 1000

struct catalog_offer *
slices_offer(const struct catalog_service *s)
{
    /* The offer with the cluster's EndpointSlices is one of the last two, because only an offer
     * from outside the mesh sorts after it. */
    for (size_t i = s->offers.count > 2 ? s->offers.count - 2 : 0; i < s->offers.count; i++) {
        if (s->offers.items[i]->owner == s->catalog->cluster)
            return s->offers.items[i];
    }
    return NULL;
}

struct gs_slice
slices_unmeshed(const struct label *labels, uint32_t count)
{
    const struct gs_slice *how = label_find(labels, count, GS_SLICE(MODEL_UNMESHED_LABEL));

    return how ? *how : GS_SLICE_NONE;
}

bool
slices_is_unmeshed(const struct catalog_offer *offer, const struct catalog_instance *i)
{
    struct gs_slice how = slices_unmeshed(i->labels, i->label_count);

    return how.len > 0 && !(offer->owner->self && gs_slice_eq(how, GS_SLICE(MODEL_UNMESHED_SOON)));
}

void
slices_drop_labels(const struct catalog_service *s)
{
    struct catalog_offer *listed = slices_offer(s);

    for (size_t i = 0; listed && i < listed->count; i++)
        listed->instances[i].label_count = 0;
}

/* Can this node run pods of our cluster? A limited node, which has joined with an invite, runs
 * none, and the pods of a far node may have the same addresses as ours. Such a node must not hide
 * the endpoints of an EndpointSlice, or change their labels. */
bool
slices_has_pods(const struct catalog_owner *o)
{
    return o->state != MODEL_NODE_GONE && !owner_may_be_limited(o) && !o->is_far;
}

static bool
runs_on(const struct catalog_instance *i, const struct catalog_owner *o)
{
    return slices_has_pods(o) && gs_slice_eq(o->name, gs_slice_str(i->host));
}

static struct catalog_instance *
find_listed(struct catalog_offer *listed, const struct catalog_owner *owner,
            const struct gs_addr *addr)
{
    const struct {
        struct catalog_instance *items;
        size_t count;
    } all = { listed->instances, listed->count };
    size_t at = GS_VEC_LOWER_BOUND(&all, i, gs_addr_cmp(&i->addr, addr) < 0);
    struct catalog_instance *i = &listed->instances[at];

    if (at == listed->count || !gs_addr_eq(&i->addr, addr))
        return NULL;
    /* A dead node may still list the address of a pod, although that address now belongs to a pod
     * on another node. */
    return owner->state == MODEL_NODE_UP || !i->host[0] || runs_on(i, owner) ? i : NULL;
}

bool
slices_is_far(const struct catalog_service *s, const struct catalog_offer *offer,
              const struct catalog_instance *i)
{
    struct catalog_offer *listed = slices_offer(s);

    if (!listed || !listed->has_near)
        return false;
    if (offer != listed)
        i = find_listed(listed, offer->owner, &i->addr);
    return !i || !i->is_near;
}

static void
match_offer(struct catalog_offer *listed, const struct catalog_offer *offer)
{
    for (const struct catalog_instance *from = offer->instances;
         from < offer->instances + offer->count; from++) {
        struct catalog_instance *i = find_listed(listed, offer->owner, &from->addr);

        if (!i || i->use == LISTED_MESHED)
            continue;
        if (!slices_is_unmeshed(offer, from))
            i->use = LISTED_MESHED;
        else if (offer->owner->state == MODEL_NODE_DOWN)
            i->use = LISTED_LOST;
        else
            i->use = LISTED_UNMESHED;
        i->labels = from->labels;
        i->label_count = from->label_count;
    }
}

/* Returns true if an endpoint of an EndpointSlice should stay unused for now, because it is a pod
 * whose node is about to publish it as part of the mesh. An endpoint that is already in use does
 * not wait. Otherwise a Service would have no endpoints for a moment when its namespace joins the
 * mesh. */
static bool
awaits_record(const struct catalog *c, const struct catalog_instance *i)
{
    if (i->use != LISTED_UNKNOWN || !i->is_expected || i->shown)
        return false;
    return GS_ANY(k, c->owners.count, runs_on(i, c->owners.items[k])) || runs_on(i, c->self);
}

void
slices_match(struct catalog_service *s, uint64_t now_ms)
{
    struct catalog_offer *listed = slices_offer(s);

    if (!listed)
        return;
    for (size_t i = 0; i < listed->count; i++)
        listed->instances[i].use = LISTED_UNKNOWN;
    GS_VEC_EACH_POINTER(const struct catalog_offer, o, &s->offers) {
        if (o != listed && !o->owner->outside && slices_has_pods(o->owner))
            match_offer(listed, o);
    }
    for (size_t i = 0; i < listed->count; i++) {
        if (!awaits_record(s->catalog, &listed->instances[i]))
            continue;
        listed->instances[i].use = LISTED_MESHED;
        s->retry_ms = now_ms + AWAIT_AGAIN_MS;
    }
}
