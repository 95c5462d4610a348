/* unlisted.c - keeps the rulesets of endpoints that their service no longer lists, because open
 * connections to them must still obey current policy (struct unlisted). An endpoint stays in the
 * table until its tracker is released, which happens only after its last connection has ended. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>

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
    uint64_t policy_hash;
    size_t added;

    /* Newly dropped endpoints come first, because a worker uses the first entry that matches. */
    find_dropped(m, root, &all);
    added = all.count;
    for (uint32_t i = 0; i < former->count; i++) {
        if (is_dropped(m, former->items[i].service_id, &former->items[i].endpoint))
            *GS_VEC_PUSH(&all) = carry_over(m, former->items[i]);
    }
    policy_hash = all.count > 0 && (added > 0 || m->objects.activity) ? rulesets_policy_hash(m)
                                                                      : former->policy_hash;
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
