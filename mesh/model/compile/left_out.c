/* left_out.c - finds the policy objects that are left out because a service has reached its limit
 * of route tables, of DestinationRules for only some callers, or of subsets. Each flush of the
 * model marks these objects anew for the shards of host names that it touches, so that
 * left_out_host() only has to read a bit. */
#include "mesh/model/compile/build.h"

#include <gossamer/base/alloc.h>

static void
mark(struct model *m, const struct object *o, enum left_out what, uint8_t shard)
{
    objects_find(&m->objects, o->key)->left_out[what][shard / 64] |= UINT64_C(1) << shard % 64;
}

void
left_out_forget(struct model *m, const uint64_t shards[NAMES_SHARDS / 64])
{
    for (size_t i = 0; i < m->objects.count; i++) {
        for (enum left_out what = 0; what < LEFT_OUT_KINDS; what++) {
            for (size_t k = 0; k < NAMES_SHARDS / 64; k++)
                m->objects.items[i]->left_out[what][k] &= ~shards[k];
        }
    }
}

/* A VirtualService is not marked as left out if a VirtualService in `used` already applies to all
 * its callers. In that case it would have no effect even if there were room. */
void
left_out_find_routes(struct model *m, const struct object_index *index,
                     const struct catalog_service *s, struct gs_slice host,
                     const struct object *const *used, size_t count)
{
    struct object_list all = { 0 };

    if (count < ROUTE_TABLES_MAX - 1)
        return;
    resolve_objects(m, index, s, host, &all);
    for (size_t i = 0; i < all.count && !object_is_for(all.items[i], s, GS_SLICE_NONE); i++) {
        const struct object *o = all.items[i];
        struct audience own = object_audience(o, s);
        bool is_needed = !object_is_confined(o, s) || audience_has(own, o->ns);

        for (size_t k = 0; k < ROUTE_TABLES_MAX - 1 && is_needed; k++)
            is_needed = !audience_covers(object_audience(used[k], s), own);
        if (is_needed)
            mark(m, o, LEFT_OUT_OBJECT, names_shard(host));
    }
    gs_free(all.items);
}

static bool
lacks_subset(const struct destination_rule *dr, const struct dr_subset *const *used, size_t count)
{
    for (size_t i = 0; i < dr->subsets.count; i++) {
        size_t k = 0;

        while (k < count && !gs_slice_eq(used[k]->name.text, dr->subsets.items[i].name.text))
            k++;
        if (k == count)
            return true;
    }
    return false;
}

void
left_out_find_rules(struct model *m, const struct catalog_service *s)
{
    const struct object *used[SELECTIVE_RULES_MAX];
    const struct dr_subset *subsets[SUBSETS_MAX];
    size_t count = 0, subset_count = 0;
    struct object_list all = { 0 };

    resolve_objects(m, &m->objects.destination_rules, s, GS_SLICE_NONE, &all);
    if (all.count > 1) { /* a single rule always fits */
        count = resolve_selective_rules(m, s, used);
        subset_count = resolve_subsets(m, s, subsets);
    }
    GS_VEC_EACH_POINTER(const struct object, o, &all) {
        size_t k = 0;

        while (k < count && used[k] != o)
            k++;
        if (k == SELECTIVE_RULES_MAX && resolve_is_selective(m, o, s))
            mark(m, o, LEFT_OUT_OBJECT, s->shard);
        else if (subset_count == SUBSETS_MAX - 1 &&
                 lacks_subset(&o->active->object->dr, subsets, subset_count))
            mark(m, o, LEFT_OUT_SUBSET, s->shard);
    }
    gs_free(all.items);
}

struct gs_slice
left_out_host(const struct object *o, enum left_out what)
{
    const struct object_version *v = o->active;
    size_t count = o->kind == POLICY_VIRTUAL_SERVICE ? v->object->vs.hosts.count : v->host_count;
    struct gs_slice wildcard = GS_SLICE_NONE;
    uint64_t any = 0;

    for (size_t k = 0; k < NAMES_SHARDS / 64; k++)
        any |= o->left_out[what][k];
    for (size_t i = 0; i < count && any; i++) {
        uint8_t shard = names_shard(v->hosts[i]);

        if (v->hosts[i].ptr[0] == '*')
            wildcard = v->hosts[i];
        else if (o->left_out[what][shard / 64] >> shard % 64 & 1)
            return v->hosts[i];
    }
    return wildcard;
}
