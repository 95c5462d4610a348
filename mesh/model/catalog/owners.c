/* owners.c - keeps the nodes, which are the owners of offers. offers.c combines the state of a node
 * with what that node reports about its instances. The state has this effect on its endpoints:
 *
 *     UNKNOWN ──────▶ UP ──────────▶ DOWN ──after LOST_KEPT_MS──▶ still DOWN
 *     lost            as reported    lost                         withdrawn
 *
 * A lost endpoint is used only if nothing better is left. From any state, a node can become UP
 * again, or GONE, which withdraws its endpoints at once. */
#include "mesh/model/catalog/catalog.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/services.h>

struct catalog_owner *
owners_new(struct catalog *c, const struct gs_id *id)
{
    struct catalog_owner *o = gs_zalloc(sizeof(*o));

    o->id = *id;
    o->revision = ++c->revision;
    o->withdraw_ms = UINT64_MAX;
    if (c->self)
        o->place = c->self->place;
    gs_list_init(&o->offers);
    owners_set_name(o, gs_slice_str(GS_ID_TEXT_OF(id)), GS_SLICE_NONE);
    return o;
}

void
owners_free(struct catalog_owner *o)
{
    GS_ASSERT(gs_list_empty(&o->offers));
    if (o->invite)
        o->invite->owners--;
    for (size_t i = 0; i < o->waiting.count; i++)
        gs_free(o->waiting.items[i]);
    gs_free(o->waiting.items);
    gs_free((void *)(uintptr_t)o->terms.text.ptr);
    gs_free(o->texts);
    gs_free(o);
}

void
owners_set_name(struct catalog_owner *o, struct gs_slice name, struct gs_slice zone)
{
    char *texts = gs_zalloc(name.len + zone.len + 2);

    gs_slice_copy(texts, name);
    gs_slice_copy(texts + name.len + 1, zone);
    gs_free(o->texts); /* only now, because `name` may be part of it */
    o->texts = texts;
    o->name = gs_slice(texts, name.len);
    o->zone = gs_slice(texts + name.len + 1, zone.len);
}

static size_t
lower_bound(const struct catalog *c, const struct gs_id *id)
{
    return GS_VEC_LOWER_BOUND(&c->owners, o, memcmp(&(*o)->id, id, sizeof(*id)) < 0);
}

struct catalog_owner *
owners_find(const struct catalog *c, const struct gs_id *id)
{
    size_t at = lower_bound(c, id);

    return at < c->owners.count && gs_id_eq(&c->owners.items[at]->id, id) ? c->owners.items[at]
                                                                          : NULL;
}

struct catalog_owner *
owners_get(struct catalog *c, const struct gs_id *id)
{
    struct catalog_owner *o = owners_find(c, id);
    size_t at = lower_bound(c, id);

    GS_ASSERT(!gs_id_eq(id, &c->self->id));
    if (!o) {
        o = owners_new(c, id);
        invites_assign(c, o, NULL, 0);
        *GS_VEC_INSERT(&c->owners, at) = o;
    }
    return o;
}

/* Returns true if `name` is the id or the name of the node o. If the text is the id of any known
 * node, it is compared only as an id, because a node chooses its own name, and could choose another
 * node's id as its name. */
bool
owners_is_called(const struct catalog *c, const struct catalog_owner *o, struct gs_slice name)
{
    struct gs_id id;

    if (gs_id_parse(&id, name) == GS_E_OK && (gs_id_eq(&id, &c->self->id) || owners_find(c, &id)))
        return gs_id_eq(&id, &o->id);
    return !o->is_far && gs_slice_eq(o->name, name);
}

static bool
has_name(const struct catalog *c, const struct catalog_owner *o, struct gs_slice name)
{
    return o->known && owners_is_called(c, o, name);
}

const struct catalog_owner *
owners_find_name(const struct catalog *c, struct gs_slice name)
{
    const struct catalog_owner *found = has_name(c, c->self, name) ? c->self : NULL;

    GS_VEC_EACH_POINTER(const struct catalog_owner, o, &c->owners) {
        if (has_name(c, o, name) && (!found || o->state == MODEL_NODE_UP))
            found = o;
    }
    return found;
}

bool
owners_have_name(const struct catalog *c, struct gs_slice name)
{
    return GS_ANY(i, c->owners.count,
                  c->owners.items[i]->known && gs_slice_eq(c->owners.items[i]->name, name)) ||
           gs_slice_eq(c->self->name, name);
}

size_t
owners_count_up(const struct catalog *c, struct gs_slice name)
{
    size_t count = has_name(c, c->self, name);

    for (size_t i = 0; i < c->owners.count; i++)
        count +=
            c->owners.items[i]->state == MODEL_NODE_UP && has_name(c, c->owners.items[i], name);
    return count;
}

static void
drop(struct catalog *c, struct catalog_owner *o)
{
    size_t at = lower_bound(c, &o->id);

    GS_ASSERT(c->owners.items[at] == o);
    GS_VEC_REMOVE(&c->owners, at);
    owners_free(o);
}

void
owners_drop_idle(struct catalog *c, struct catalog_owner *o)
{
    if (!o->known && gs_list_empty(&o->offers) && o->waiting.count == 0)
        drop(c, o);
}

static void
mark_services(struct catalog *c, struct catalog_owner *o)
{
    GS_LIST_EACH(l, &o->offers)
        catalog_mark(c, GS_LIST_ENTRY(l, struct catalog_offer, link)->service);
}

void
owners_mark(struct catalog *c, struct catalog_owner *o)
{
    o->revision = ++c->revision;
    mark_services(c, o);
}

void
owners_place(struct catalog *c, struct catalog_owner *o)
{
    bool is_far = site_is_far(&c->self->place, &o->place);

    c->exports_changed |= is_far || o->is_far || c->has_exports;
    o->is_far = is_far;
}

static void
set_state(struct catalog *c, uint64_t now_ms, struct catalog_owner *o, enum model_node_state state)
{
    if (o->state == state)
        return; /* a repeated report must not postpone withdraw_ms */
    o->state = state;
    o->withdrawn = state == MODEL_NODE_GONE;
    o->withdraw_ms = state == MODEL_NODE_DOWN ? now_ms + LOST_KEPT_MS : UINT64_MAX;
    c->withdraw_ms = GS_MIN(c->withdraw_ms, o->withdraw_ms);
}

/* Stores the node's boot number, which changes when it restarts. If the node has restarted, its
 * healthy instances count as recovered, so that ejected ones are tried again. */
static void
set_boot(struct catalog *c, struct catalog_owner *o, uint64_t boot)
{
    bool restarted = o->boot != 0 && o->boot != boot;

    o->boot = boot;
    if (!restarted)
        return;
    GS_LIST_EACH_ENTRY(struct catalog_offer, offer, &o->offers, link) {
        for (size_t i = 0; i < offer->count; i++)
            offer->instances[i].recovered = offer->instances[i].reported == TIER_HEALTHY;
    }
    mark_services(c, o);
}

void
model_set_node(struct model *m, uint64_t now_ms, const struct model_node *n)
{
    struct catalog *c = &m->catalog;
    struct site_place place = n->place.site[0] ? n->place : c->self->place;
    struct catalog_owner *o;
    bool has_terms, has_place;

    if (gs_id_eq(&n->id, &c->self->id))
        return;
    o = owners_get(c, &n->id);
    if (n->state == MODEL_NODE_UP)
        set_boot(c, o, n->boot);
    has_terms = o->known && gs_slice_eq(o->terms.text, n->terms.text);
    has_place = o->place.cluster == place.cluster && strcmp(o->place.site, place.site) == 0 &&
                gs_addr_eq(&o->mesh, &n->mesh);
    if (has_terms && has_place && o->state == n->state && gs_slice_eq(o->name, n->name) &&
        gs_slice_eq(o->zone, n->zone))
        return;
    set_state(c, now_ms, o, n->state);
    o->known = true;
    o->mesh = n->mesh;
    o->place = place;
    if (!has_place)
        owners_place(c, o);
    owners_set_name(o, n->name, n->zone);
    owners_mark(c, o);
    if (has_terms)
        return;
    invites_assign(c, o, &n->terms, m->now_ms);
    /* The node's terms show whether it has joined with an invite. That decides which memory limit
     * the policy for its ports counts against: see catalog_is_counted(). */
    c->changed |= c->unknown.is_limited && !gs_list_empty(&o->offers);
    offers_on_terms(m, o);
}

const struct terms *
model_node_terms(const struct model *m, const struct gs_id *id)
{
    const struct catalog_owner *o = owners_find(&m->catalog, id);

    return o && o->known ? &o->terms : NULL;
}

struct gs_slice
model_own_name(const struct model *m)
{
    return m->catalog.self->name;
}

struct gs_slice
model_own_zone(const struct model *m)
{
    return m->catalog.self->zone;
}

const char *
model_own_site(const struct model *m)
{
    return m->catalog.self->place.site;
}

bool
model_set_own_zone(struct model *m, struct gs_slice zone)
{
    struct catalog *c = &m->catalog;

    if (gs_slice_eq(c->self->zone, zone))
        return false;
    owners_set_name(c->self, c->self->name, zone);
    m->o.zone = c->self->zone;
    for (size_t i = 0; i < c->count; i++)
        catalog_mark(c, c->items[i]);
    return true;
}

void
model_remove_node(struct model *m, const struct gs_id *id)
{
    struct catalog *c = &m->catalog;
    struct catalog_owner *o = owners_find(c, id);

    offers_forget_refused(c, id);
    if (!o)
        return;
    o->known = true; /* so that offers_remove() does not free it */
    GS_LIST_EACH_SAFE(l, &o->offers)
        offers_remove(c, GS_LIST_ENTRY(l, struct catalog_offer, link));
    drop(c, o);
}

void
owners_tick(struct catalog *c, uint64_t now_ms)
{
    if (now_ms < c->withdraw_ms)
        return;
    c->withdraw_ms = UINT64_MAX;
    GS_VEC_EACH_POINTER(struct catalog_owner, o, &c->owners) {
        if (o->withdraw_ms <= now_ms && !o->withdrawn) {
            o->withdrawn = true;
            mark_services(c, o);
        }
        if (!o->withdrawn && o->withdraw_ms < c->withdraw_ms)
            c->withdraw_ms = o->withdraw_ms;
    }
}
