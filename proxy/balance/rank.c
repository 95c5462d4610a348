/* rank.c - ranks the endpoints for one request. A bad endpoint is better than none, so if no
 * endpoint is usable, those of the next rank take part. */
#include "proxy/balance/picking.h"
#include "proxy/balance/silence.h"

bool
pick_avoids(const struct balancer *b, const struct endpoint *e, const struct tried *t)
{
    const struct tracker *s = balancer_tracker(b, e);

    return outlier_is_ejected(s) || tracker_is_out_of_reach(s, t->is_bound) ||
           balancer_cooling_ms(b, e, t, 0) > 0;
}

bool
pick_has_usable(const struct balancer *b, const struct tried *t)
{
    const struct subset *s = b->subset;

    return GS_ANY(i, s->count,
                  (!t->model || endpoint_serves(s->endpoints[i], t->model)) &&
                      !pick_avoids(b, s->endpoints[i], t));
}

bool
pick_keeps_failing(const struct balancer *b, const struct endpoint *e)
{
    return judgement_covers(e) &&
           outlier_over_threshold(outlier_policy_of(b->subset), balancer_tracker(b, e));
}

/* Are fewer endpoints usable than minHealthPercent? */
static bool
is_below_min_health(const struct balancer *b, uint32_t percent)
{
    const struct subset *s = b->subset;
    uint32_t usable = 0;

    for (uint32_t i = 0; percent > 0 && i < s->count; i++)
        usable += !outlier_is_ejected(balancer_tracker(b, s->endpoints[i]));
    return usable * 100 < percent * s->count;
}

/* If an attempt has failed because its node could not be reached, it may be this node that is cut
 * off from all others. So the retry prefers an endpoint on this node. */
void
picking_init(struct picking *p, const struct balancer *b, const struct pick_request *request)
{
    const struct outlier_policy *policy = outlier_policy_of(b->subset);
    const struct tried *t = request->tried;

    *p = (struct picking){
        .b = b,
        .request = request,
        .tried = t,
        .kind = b->subset->balance ? b->subset->balance->kind : BALANCE_LATENCY,
        .ignores_ejections =
            outlier_is_disabled(policy) || is_below_min_health(b, policy->min_health_percent),
        .prefers_local =
            GS_ANY(i, t->count, tracker_is_unreachable(trackers_at(b->trackers, t->trackers[i]))),
        .may_start_trial = t->count == 0,
    };
}

/* If calls go badly at the other endpoints too, the caller would time out there as well. */
uint32_t
picking_suspicion(const struct picking *p, const struct endpoint *e)
{
    const struct pick_request *r = p->request;
    uint32_t suspicion;

    if (!r->suspicion || !silence_is_possible(balancer_evidence(p->b, e), p->b->now_ms))
        return 0;
    suspicion = r->suspicion(r->caller, e);
    return suspicion > 0 && !peers_struggle(p->b, e) ? suspicion : 0;
}

/* Suppose that seven instances of eight have crashed. Only two may be ejected, and the others look
 * idle, so a request could spend all its retries on them. Without that test, that find loses 2.7
 * points. */
static bool
is_doubtful(const struct picking *p, const struct endpoint *e)
{
    return (p->prefers_local && !e->local) || picking_suspicion(p, e) == SILENCE_PASSED_OVER ||
           (p->tried->count > 0 && p->request->key == 0 && pick_keeps_failing(p->b, e));
}

/* After a wait for Retry-After, another request may have extended that cool-down a little. */
static struct standing
standing_if_tried(const struct picking *p, const struct endpoint *e, bool is_out,
                  uint64_t cooling_ms)
{
    const struct tried *t = p->tried;
    bool keeps_failing =
        outlier_over_threshold(outlier_policy_of(p->b->subset), balancer_tracker(p->b, e));

    if (t->model && !endpoint_serves(e, t->model))
        return (struct standing){ RANK_LACKS_MODEL };
    if (is_out || (cooling_ms > 0 && !t->limited))
        return (struct standing){ RANK_TRIED_IN_VAIN };
    if (cooling_ms > 0)
        return (struct standing){ RANK_COOLING, cooling_ms };
    return (struct standing){ t->limited || (t->may_return && !keeps_failing) ? RANK_AGAIN
                                                                              : RANK_TRIED };
}

/* Instances that share a provider's quota all send Retry-After together, and may well recover
 * sooner. If the one whose pause ends first got all calls meanwhile, a burst would overload it. So
 * the load comes first. But a retry has just been refused, and has waited for that very
 * endpoint. */
static struct standing
standing_of(const struct picking *p, const struct endpoint *e)
{
    const struct tracker *s = balancer_tracker(p->b, e);
    uint64_t ejection =
        p->ignores_ejections ? 0 : atomic_load_explicit(&s->ejection, memory_order_relaxed);
    uint64_t cooling_ms = balancer_cooling_ms(p->b, e, p->tried, 0);
    uint64_t until_ms = GS_MAX(ejection_until_ms(ejection), cooling_ms);
    bool is_out_of_reach = tracker_is_out_of_reach(s, p->tried->is_bound && ejection == 0);

    if (tried_has(p->tried, e))
        return standing_if_tried(p, e, ejection != 0 || is_out_of_reach, cooling_ms);
    if (is_out_of_reach)
        return (struct standing){ RANK_UNREACHABLE };
    if (ejection != 0 && (until_ms > p->b->now_ms || !p->may_start_trial))
        return (struct standing){ RANK_EJECTED, until_ms };
    if (cooling_ms > 0)
        return (struct standing){
            RANK_COOLING,
            cooling_ms | (p->tried->count > 0 ? 0 : (uint64_t)balancer_load(p->b, e) << 44)
        };
    return (struct standing){ is_doubtful(p, e) ? RANK_DOUBTFUL : RANK_USABLE };
}

static bool
is_worse(struct standing a, struct standing b)
{
    return a.rank != b.rank ? a.rank > b.rank : a.order > b.order;
}

bool
picking_admits(const struct picking *p, const struct endpoint *e)
{
    return !is_worse(standing_of(p, e), p->least);
}

void
picking_settle_for_best(struct picking *p)
{
    const struct subset *s = p->b->subset;

    p->least = (struct standing){ RANK_LACKS_MODEL };
    GS_EACH(const struct endpoint *const, e, s->endpoints, s->count) {
        struct standing standing = standing_of(p, *e);

        p->least = is_worse(p->least, standing) ? standing : p->least;
    }
}
