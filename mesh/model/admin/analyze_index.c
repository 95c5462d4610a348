/* analyze_index.c - finds the objects of an analyze_set by host and by kind, so that a check of one
 * object need not look at all others. */
#include "mesh/model/admin/analyze.h"

#include <gossamer/base/alloc.h>

#include "mesh/model/records/host.h"
#include "mesh/model/records/security.h"

/* The positions in the set of the objects for one host, in ascending order. They are in the
 * arena. */
struct indexes {
    size_t *items, count;
};

static struct gs_slice
key_of(struct gs_slice host)
{
    return gs_slice_starts(host, GS_SLICE("*")) ? GS_SLICE("*") : host;
}

static void
index_host(struct analyze_set *s, struct gs_map *index, struct gs_slice host)
{
    struct indexes *of = gs_map_find(index, key_of(host));

    if (!of) {
        of = gs_arena_zalloc(&s->arena, sizeof(*of));
        (void)gs_map_put(index, key_of(host), of);
    }
    if (of->count > 0 && of->items[of->count - 1] == s->count - 1)
        return;
    /* The array's capacity is not stored. It grows whenever the count reaches a power of two. */
    if ((of->count & (of->count - 1)) == 0) {
        size_t *more = gs_arena_alloc(&s->arena, (2 * of->count + 1) * sizeof(*more));

        of->items = of->count > 0 ? memcpy(more, of->items, of->count * sizeof(*more)) : more;
    }
    of->items[of->count++] = s->count - 1;
}

static void
index_mirrors(struct analyze_set *s, const struct policy_object *o)
{
    const struct vs_rule *rule;
    const struct vs_mirror *m;
    char text[HOST_TEXT];

    for (size_t i = 0; (rule = vs_rule_at(&o->vs, i)); i++) {
        for (size_t k = 0; (m = vs_mirror_at(rule, k)); k++)
            index_host(s, &s->by_destination,
                       gs_arena_copy(&s->arena, host_canonical(m->to.host.text, o->ns, text)));
    }
}

void
analyze_index_last(struct analyze_set *s)
{
    const struct analyze_object *a = &s->items[s->count - 1];
    size_t targets;

    for (size_t i = 0; i < a->host_count; i++)
        index_host(s, i < a->own_count ? &s->by_host : &s->by_destination, a->hosts[i]);
    if (a->o->kind == POLICY_VIRTUAL_SERVICE)
        index_mirrors(s, a->o);
    *GS_VEC_PUSH(&s->groups[ANALYZE_ALL]) = s->count - 1;
    if (a->o->kind == POLICY_SERVICE_ENTRY)
        *GS_VEC_PUSH(&s->groups[ANALYZE_ENTRIES]) = s->count - 1;
    if (a->o->kind == POLICY_REQUEST_AUTHENTICATION)
        *GS_VEC_PUSH(&s->groups[ANALYZE_ISSUERS]) = s->count - 1;
    if (a->o->kind != POLICY_AUTHORIZATION)
        return;
    (void)security_targets(&a->o->authz, &targets);
    *GS_VEC_PUSH(&s->groups[targets > 0 ? ANALYZE_WITH_TARGETS : ANALYZE_NO_TARGETS]) =
        s->count - 1;
}

static size_t
next_in(const struct analyze_set *s, const struct gs_map *index, struct gs_slice host, size_t at)
{
    const struct indexes *of = gs_map_find(index, key_of(host));
    size_t found = of ? GS_VEC_LOWER_BOUND(of, i, *i < at) : 0;

    return analyze_spend(s, ANALYZE_LOOKUP_STEPS) && of && found < of->count ? of->items[found]
                                                                             : s->count;
}

size_t
analyze_next_of(const struct analyze_set *s, struct gs_slice host, size_t at)
{
    return next_in(s, &s->by_host, host, at);
}

size_t
analyze_next_to(const struct analyze_set *s, struct gs_slice host, size_t at)
{
    return next_in(s, &s->by_destination, host, at);
}
