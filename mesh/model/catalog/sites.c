/* sites.c - decides which offers cross between sites (site.h). The offer of a far node is used only
 * if that node exports it, and if our own site exports the same service, too.
 *
 * Every other offer of a far node is *hidden*. It belongs to a service in catalog.hidden, which
 * nothing compiles or lists. So a service of another site has no name here, and cannot take the
 * place of a ServiceEntry. We still keep the offer, because gossip delivers each record only once,
 * and an operator may export the service at any time.
 *
 *                        ┌── its node is far, and one of the two sides does not export ──▶┐
 *     catalog.items ─────┤                                                                ├─ hidden
 *                        └◀── its node is near, or both sides export ─────────────────────┘ */
#include "mesh/model/catalog/catalog.h"

static void
update_owner(struct catalog *c, struct catalog_owner *o)
{
    GS_LIST_EACH_ENTRY(struct catalog_offer, offer, &o->offers, link) {
        const struct catalog_service *s = offer->service;
        const struct endpoints_key k = { s->ns, s->name, s->port };

        if (s->is_hidden != offers_must_hide(c, o, &k, offer->is_exported))
            offers_move(c, offer);
    }
}

static enum far_use
far_use_of(const struct maint_effect *w)
{
    if (!maint_is_open(w))
        return FAR_CLOSED;
    return w->drained ? FAR_DRAINED : FAR_OPEN;
}

/* Other sites do not see our Maintenance objects. So for each exported instance of this node, its
 * record states what those objects do to it. */
static void
update_maintenance(struct model *m)
{
    GS_LIST_EACH_ENTRY(struct catalog_offer, offer, &m->catalog.self->offers, link) {
        for (size_t k = 0; offer_is_exported(offer) && k < offer->count; k++) {
            struct catalog_instance *i = &offer->instances[k];
            struct maint_effect w = maint_find_effect(&m->objects.maintenances, offer, i);
            enum far_use use = far_use_of(&w);

            if (i->far_use != use)
                local_mark_stale(&m->catalog.local);
            i->far_use = (uint8_t)use;
        }
    }
}

void
sites_update(struct model *m)
{
    struct catalog *c = &m->catalog;

    if (c->has_exports)
        update_maintenance(m);
    if (!c->exports_changed)
        return;
    /* The near nodes come first, because their offers decide what we use of the far ones. */
    for (int is_far = 0; is_far <= 1; is_far++) {
        for (size_t i = 0; i < c->owners.count; i++) {
            if (c->owners.items[i]->is_far == is_far && c->owners.items[i]->known)
                update_owner(c, c->owners.items[i]);
        }
    }
    c->exports_changed = false;
}

bool
model_set_own_cluster(struct model *m, uint64_t cluster)
{
    struct catalog *c = &m->catalog;

    if (c->self->place.cluster == cluster)
        return false;
    c->self->place.cluster = cluster;
    GS_VEC_EACH_POINTER(struct catalog_owner, o, &c->owners) {
        bool was_far = o->is_far;

        owners_place(c, o);
        if (o->is_far != was_far)
            owners_mark(c, o);
    }
    return true;
}

uint64_t
model_node_cluster(const struct model *m, const struct gs_id *id)
{
    const struct catalog_owner *o = owners_find(&m->catalog, id);

    return o ? o->place.cluster : 0;
}

bool
model_node_is_far(const struct model *m, const struct gs_id *id)
{
    const struct catalog_owner *o = owners_find(&m->catalog, id);

    return o && o->is_far;
}

static bool
is_in_own_site(const struct catalog *c, const struct catalog_owner *o)
{
    return strcmp(o->place.site, c->self->place.site) == 0;
}

bool
model_node_is_in_site(const struct model *m, const struct gs_id *id)
{
    const struct catalog_owner *o = owners_find(&m->catalog, id);

    return o && o->known && is_in_own_site(&m->catalog, o);
}

bool
model_has_cluster(const struct model *m, uint64_t cluster)
{
    GS_VEC_EACH_POINTER(const struct catalog_owner, o, &m->catalog.owners) {
        if (o->place.cluster == cluster && o->state != MODEL_NODE_GONE &&
            is_in_own_site(&m->catalog, o))
            return true;
    }
    return false;
}

static bool
has_far_offer(struct service_range ports)
{
    return GS_ANY(k, ports.count, offers_have_far(ports.items[k]));
}

bool
model_next_unshared(const struct model *m, size_t *at, struct gs_slice *ns, struct gs_slice *name)
{
    const struct catalog *c = &m->catalog;

    while (*at < c->count) {
        struct service_range ports = catalog_named(c, c->items[*at]->ns, c->items[*at]->name);
        bool is_wanted = GS_ANY(k, ports.count, offers_are_imported(ports.items[k]));

        *ns = ports.items[0]->ns;
        *name = ports.items[0]->name;
        *at += ports.count;
        if (is_wanted && !has_far_offer(ports) &&
            has_far_offer(catalog_named_hidden(c, *ns, *name)))
            return true;
    }
    return false;
}

bool
model_has_sites(const struct model *m)
{
    GS_VEC_EACH_POINTER(const struct catalog_owner, o, &m->catalog.owners) {
        if (o->state != MODEL_NODE_GONE && !is_in_own_site(&m->catalog, o))
            return true;
    }
    return false;
}
