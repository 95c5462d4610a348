/* groups.c - chooses among the priorities or localities of a subset, as Envoy does: the first group
 * gets what it is healthy enough to take, and the next ones get the rest. */
#include <math.h>

#include <gossamer/base/vec.h>
#include <gossamer/limits/services.h>

#include "proxy/balance/picking.h"

/* The health of a large group is estimated from this many of its endpoints. */
#define SAMPLES_MAX 64

/* Returns the fraction of its normal traffic that a group is healthy enough to take, from 0 to 1.
 * Adds the number of its healthy endpoints to *endpoints. One that mostly fails adds little, even
 * if the limit on ejections keeps it in use. One that is due for a trial counts fully. */
static double
health_of(const struct picking *p, const struct endpoint_group *g, double *endpoints)
{
    const struct tried *t = p->tried;
    uint32_t step = g->count / SAMPLES_MAX + 1;
    double healthy = 0;

    if (p->request->other_groups && t->count > 0 &&
        GS_ANY(i, g->count, tried_has(t, g->endpoints[i])))
        return 0;
    for (uint32_t i = 0; i < g->count; i += step) {
        const struct endpoint *e = g->endpoints[i];

        if (picking_admits(p, e))
            healthy +=
                step * (outlier_is_ejected(balancer_tracker(p->b, e)) ? 1 : score_health(p->b, e));
    }
    *endpoints += healthy;
    /* A retry stays in the nearest group, as long as that has one healthy endpoint left. So does a
     * call for a model that only some instances have, because the others are not unhealthy. */
    if (t->count > 0 || t->is_narrowed)
        return fmin(healthy, 1);
    return fmin(OVERPROVISIONED * healthy / g->members, 1);
}

const struct endpoint_group *
groups_pick(const struct picking *p)
{
    const struct balance_policy *b = p->b->subset->balance;
    double up_to[GROUPS_MAX], total = 0, near = 0, far = 0, at;
    uint64_t key = p->request->key;
    uint32_t count = 0;

    GS_ASSERT(b->group_count <= GROUPS_MAX);
    if (b->group_count == 1)
        return &b->groups[0];
    for (; count < b->group_count && (b->distributes || total < 1); count++) {
        bool is_far = !b->distributes && b->groups[count].endpoints[0]->is_far;
        double health;

        /* Another zone takes a share as soon as ours is weakened. Another site has other data and
         * may be far away, so it gets nothing while ours has one healthy endpoint. */
        if (is_far && near >= 1)
            break;
        health = health_of(p, &b->groups[count], is_far ? &far : &near);
        total = b->distributes ? total + health * b->groups[count].weight : fmin(total + health, 1);
        up_to[count] = total;
    }
    at = total * fraction_of(key ? key * GOLDEN_RATIO : gs_rng_next(p->b->rng));
    for (uint32_t i = 0; i < count; i++) {
        if (at < up_to[i])
            return &b->groups[i];
    }
    return NULL;
}

const struct endpoint *
groups_at_random(const struct endpoint_group *g, uint64_t bits)
{
    const struct {
        const uint32_t *items;
        size_t count;
    } weights = { g->cumulative_weight, g->count };
    uint32_t total = weights.items ? weights.items[g->count - 1] : g->count;
    uint32_t at = (uint32_t)((bits >> 32) * total >> 32);

    return g->endpoints[weights.items ? GS_VEC_LOWER_BOUND(&weights, weight, *weight <= at) : at];
}

const struct endpoint *
groups_in_turn(const struct endpoint_group *g, uint64_t turn)
{
    return g->cumulative_weight ? groups_at_random(g, turn * GOLDEN_RATIO)
                                : g->endpoints[turn % g->count];
}

const struct endpoint *const *
pick_group_of(const struct subset *s, const struct endpoint *e, uint32_t *count)
{
    for (uint32_t i = 0; s->balance && i < s->balance->group_count; i++) {
        const struct endpoint_group *g = &s->balance->groups[i];

        *count = g->count;
        if (GS_ANY(k, g->count, g->endpoints[k] == e))
            return g->endpoints;
    }
    *count = !s->balance && GS_ANY(k, s->count, s->endpoints[k] == e) ? s->count : 0;
    return s->endpoints;
}
