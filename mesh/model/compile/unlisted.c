/* unlisted.c - keeps the rulesets of endpoints that their service no longer lists, because open
 * connections to them must still obey current policy (struct unlisted). An endpoint stays in the
 * table until its tracker is released, which happens only after its last connection has ended.
 *
 * The table also has the hidden instances of this node (hidden.h), for as long as they are
 * hidden. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>
#include <gossamer/hidden.h>

#include "mesh/model/compile/build.h"

struct dropped {
    struct unlisted_endpoint *items;
    size_t count, cap;
};

static const struct service *
next_service(const struct model *m, uint32_t id)
{
    return id < m->catalog.id_cap && m->catalog.by_id[id] ? &m->catalog.by_id[id]->blob->service
                                                          : NULL;
}

static bool
is_dropped(const struct model *m, uint32_t service_id, const struct endpoint *e)
{
    const struct service *s = next_service(m, service_id);

    if (s && GS_ANY(i, s->endpoint_count, s->endpoints[i].tracker == e->tracker))
        return false;
    return trackers_at(m->o.trackers, e->tracker)->generation == e->generation;
}

/* Adds to `out` the endpoints that the current snapshot has and the next one lacks. Only endpoints
 * that can have a ruleset count, that is, those for which this node enforces access policy. */
static void
find_dropped(const struct model *m, const struct snapshot *root, struct dropped *out)
{
    for (uint32_t id = 0; id < root->service_count; id++) {
        const struct service *s = root->services[id];

        for (uint32_t i = 0; s && s != next_service(m, id) && i < s->endpoint_count; i++) {
            if (rulesets_apply_to(m, &s->endpoints[i]) && is_dropped(m, id, &s->endpoints[i]))
                *GS_VEC_PUSH(out) = (struct unlisted_endpoint){ s->endpoints[i], id };
        }
    }
}

/* Adds to `out` the instances of this node that are no endpoints in the next snapshot, for whatever
 * reason. Returns a hash of them, which is 0 if there are none. */
static uint64_t
find_hidden(const struct model *m, struct gs_arena *a, struct dropped *out)
{
    uint64_t hash = 0;

    GS_LIST_EACH_ENTRY(struct catalog_offer, offer, &m->catalog.self->offers, link) {
        const struct catalog_service *s = offer->service;

        for (size_t k = 0; k < offer->count; k++) {
            const struct catalog_instance *i = &offer->instances[k];
            struct endpoint e;

            if (i->shown && i->tracker != CATALOG_NO_TRACKER)
                continue;
            e = (struct endpoint){ .addr = i->addr,
                                   .tracker = CATALOG_NO_TRACKER,
                                   .local = true,
                                   .owner = offer->owner->id,
                                   .labels = i->labels,
                                   .label_count = i->label_count };
            if (!rulesets_apply_to(m, &e))
                continue;
            e.service = GS_ARENA_SLICE(a, "%.*s/%.*s:%u", GS_SLICE_FMT(s->ns),
                                       GS_SLICE_FMT(s->name), s->port);
            *GS_VEC_PUSH(out) = (struct unlisted_endpoint){ e, NO_ID };
            hash = gs_hash(e.service.ptr, e.service.len, hash + offer->hash[1] + k) | 1;
        }
    }
    return hash;
}

static struct endpoint
copy_with_ruleset(const struct model *m, const struct endpoint *from, struct gs_arena *a)
{
    static const struct origin origins[] = { { .is_target = false }, { .is_target = true } };
    struct label *labels = gs_arena_alloc(a, (from->label_count + 1) * sizeof(*labels));
    struct endpoint e = { .addr = from->addr,
                          .tracker = from->tracker,
                          .generation = from->generation,
                          /* This tier marks the copy as no longer listed, because a local endpoint
                           * that its service lists is never lost. */
                          .tier = TIER_LOST,
                          .local = from->local,
                          .excluded = from->excluded,
                          .origin = from->origin ? &origins[from->origin->is_target] : NULL,
                          .service = gs_arena_copy(a, from->service),
                          .site = gs_arena_strdup(a, gs_slice_str(m->catalog.self->place.site)),
                          .labels = labels,
                          .label_count = from->label_count };
    struct gs_slice rest = e.service;
    struct service s = { .id = NO_ID };
    uint64_t port = 0;

    gs_pulse_beat();
    for (uint32_t i = 0; i < e.label_count; i++)
        labels[i] = (struct label){ gs_arena_copy(a, from->labels[i].name),
                                    gs_arena_copy(a, from->labels[i].value) };
    (void)gs_slice_cut(&rest, '/', &s.ns);
    s.name = gs_slice_head(rest, (size_t)gs_slice_rfind(rest, ':'));
    (void)!gs_slice_to_u64(gs_slice_from(rest, s.name.len + 1), &port);
    s.port = (uint16_t)port;
    e.ruleset = model_ruleset(m, &s, &e, a);
    return e;
}

bool
model_close_instance(struct model *m, const char *ns, const char *name, uint16_t port,
                     const struct gs_addr *addr)
{
    const struct unlisted *t = snapshot_current(m->o.hub)->unlisted;
    struct endpoints_key k;

    for (uint32_t i = 0; t && i < t->count; i++) {
        const struct endpoint *e = &t->items[i].endpoint;

        if (hidden_is(&t->items[i]))
            continue;
        if (!e->local || e->excluded == EXCLUDE_ALL || !gs_addr_eq(&e->addr, addr))
            continue;
        if (endpoints_key_parse(e->service, &k, NULL) != GS_E_OK || (port != 0 && port != k.port))
            continue;
        if (gs_slice_eq(k.ns, gs_slice_str(ns)) && gs_slice_eq(k.name, gs_slice_str(name)))
            *GS_VEC_PUSH(&m->closing) = e->tracker;
    }
    m->catalog.dirty |= m->closing.count > 0;
    return m->closing.count > 0;
}

static struct unlisted_endpoint
carry_over(const struct model *m, struct unlisted_endpoint item)
{
    for (size_t i = 0; i < m->closing.count; i++) {
        if (m->closing.items[i] == item.endpoint.tracker)
            item.endpoint.excluded = EXCLUDE_ALL;
    }
    return item;
}

struct unlisted *
unlisted_build(const struct model *m)
{
    const struct snapshot *root = snapshot_current(m->o.hub);
    const struct unlisted *former = root->unlisted ? root->unlisted : &(struct unlisted){ 0 };
    struct dropped all = { NULL };
    struct unlisted_endpoint *items;
    struct unlisted *t = NULL;
    uint64_t policy_hash = former->policy_hash, hidden_hash;
    bool had_hidden = hidden_next(root, &(uint32_t){ 0 }) != NULL;
    size_t added;
    GS_ARENA_LOCAL(names, 512);

    /* Newly dropped endpoints come first, because a worker uses the first entry that matches. */
    find_dropped(m, root, &all);
    added = all.count;
    for (uint32_t i = 0; i < former->count; i++) {
        if (!hidden_is(&former->items[i]) &&
            is_dropped(m, former->items[i].service_id, &former->items[i].endpoint))
            *GS_VEC_PUSH(&all) = carry_over(m, former->items[i]);
    }
    hidden_hash = find_hidden(m, &names, &all);
    if (had_hidden || hidden_hash != 0 || (all.count > 0 && (added > 0 || m->objects.activity)))
        policy_hash = rulesets_policy_hash(m) + hidden_hash;
    if (added > 0 || m->closing.count > 0 || policy_hash != former->policy_hash) {
        t = gs_zalloc(sizeof(*t));
        gs_arena_init(&t->arena, NULL, 0, 1024);
        t->items = items = gs_arena_alloc(&t->arena, all.count * sizeof(*items));
        t->count = (uint32_t)all.count;
        t->policy_hash = policy_hash;
        for (size_t i = 0; i < all.count; i++)
            items[i] =
                (struct unlisted_endpoint){ copy_with_ruleset(m, &all.items[i].endpoint, &t->arena),
                                            all.items[i].service_id };
    }
    gs_free(all.items);
    return t;
}
