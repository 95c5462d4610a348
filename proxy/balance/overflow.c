/* overflow.c - rule 2 of README.md: what an endpoint at its limit cannot take goes round robin,
 * also to the endpoints that the policy avoids. */
#include "proxy/balance/picking.h"

#define RISK_MARGIN 0.05 /* smaller differences between two risks are noise */

static bool
is_rate_limited(const struct picking *p, const struct endpoint *e)
{
    return balancer_cooling_ms(p->b, e, p->tried, COOLING_RECENT_MS) > 0;
}

static bool
is_full(const struct picking *p, const struct endpoint *e)
{
    return record_is_at_limit(p->b, e) || is_rate_limited(p, e) || record_fails_under_load(p->b, e);
}

/* Returns the endpoints that take turns: the zones up to the first one that has room. While a limit
 * is only the highest load that has been seen, the near zone keeps its turns, and so can prove a
 * higher one. The weights of `distribute` stay as they are. */
static struct endpoint_group
takers_of(const struct picking *p, const struct endpoint_group *own, const struct endpoint *picked)
{
    const struct balance_policy *b = p->b->subset->balance;
    struct endpoint_group takers = peers_of(p->b->subset);
    uint32_t count = 0;

    if (b && b->distributes)
        return *own;
    for (uint32_t i = 0; b && count < takers.count; i++) {
        const struct endpoint_group *g = &b->groups[i];

        count += g->count;
        if (!GS_ANY(k, g->count,
                    picking_admits(p, g->endpoints[k]) && !is_full(p, g->endpoints[k])))
            continue;
        if (record_is_slowed(p->b, picked) || score_recent(p->b, picked) < 1 - RISK_MARGIN)
            return *g;
        takers.count = count;
    }
    return takers;
}

/* A healthy endpoint helps at once, and a broken one only with a standing queue, as in CoDel. Its
 * quick error then costs one call, whereas that call would lengthen a queue until all are lost.
 *
 * Suppose that each instance accepts four calls in a second of the clock, and responds to the fifth
 * with `Retry-After: 1`. That cool-down also covers most of the next second, and would push the
 * others over their limits. So a short one may not cost the turn. */
static bool
may_take(const struct picking *p, const struct endpoint *e, double risk, uint64_t ignored_ms)
{
    return !tried_has(p->tried, e) && !tracker_is_unreachable(balancer_tracker(p->b, e)) &&
           balancer_cooling_ms(p->b, e, p->tried, 0) <= p->b->now_ms + ignored_ms &&
           SATURATED * record_risk(p->b, e) <= risk + RISK_MARGIN;
}

/* An endpoint whose callers give up in its queue answers nobody in time, and beside its share of
 * new calls, it would need minutes to work that queue off. Those calls are no worse off at an
 * endpoint that had stopped answering well before. So that one takes them, until `e` answers again
 * or has no open call. Without this, the find with a hang at 90 % load loses 9 points. */
static const struct endpoint *
unless_collapsed(const struct picking *p, const struct endpoint_group *takers,
                 const struct endpoint *e)
{
    const struct latency_record *own = &balancer_evidence(p->b, e)->record.latency;
    uint64_t answered_ms = own->at_ms, baseline_ms = (uint64_t)own->baseline_ms;

    if (!record_has_collapsed(p->b, e))
        return e;
    for (uint32_t i = 0; i < takers->count; i++) {
        const struct endpoint *other = takers->endpoints[i];

        if (balancer_evidence(p->b, other)->record.latency.at_ms + 2 * baseline_ms < answered_ms &&
            may_take(p, other, 1, 0))
            return other;
    }
    return e;
}

/* Could the policy have chosen `e` as well as `picked`? */
static bool
was_a_rival(const struct picking *p, const struct endpoint_group *g, const struct endpoint *e,
            const struct endpoint *picked)
{
    return picking_admits(p, e) && !outlier_is_ejected(balancer_tracker(p->b, e)) &&
           score_chance(p, e) >= SIMILAR_SCORE * score_chance(p, picked) * score_warmth(p->b, e) &&
           GS_ANY(i, g->count, g->endpoints[i] == e);
}

/* If the turn falls on a rival, the policy's choice holds, unless both are rate-limited, or the
 * default policy has met a standing queue. So a written policy keeps its meaning,
 * and a slow instance gets no more of a burst. A sticky client can only return to its own endpoint,
 * which spreads the load in the same way. */
const struct endpoint *
overflow_pick(const struct picking *p, const struct endpoint_group *g,
              const struct endpoint *picked, const struct endpoint *home)
{
    struct endpoint_group takers;
    bool is_limited, has_queue;
    double risk;

    if (home == picked || !balancer_protects(p->b, picked) || !is_full(p, picked))
        return NULL;
    risk = record_risk(p->b, picked);
    is_limited = is_rate_limited(p, picked);
    has_queue = record_saturation(p->b, picked) >= SATURATED;
    if (p->request->key != 0)
        return home && has_queue && may_take(p, home, risk, 0) ? home : NULL;
    takers = takers_of(p, g, picked);
    for (uint32_t i = 0; i < COMPARED_MAX && takers.count > 0; i++) {
        const struct endpoint *e = groups_in_turn(&takers, (*p->b->turn)++);

        if (!may_take(p, e, risk, is_limited || risk >= RISK_MARGIN ? COOLING_SHORT_MS : 0))
            continue;
        if ((is_limited && e != picked && is_rate_limited(p, e)) ||
            (has_queue && p->kind == BALANCE_LATENCY))
            return unless_collapsed(p, &takers, e);
        return was_a_rival(p, g, e, picked) ? NULL : e;
    }
    return NULL;
}
