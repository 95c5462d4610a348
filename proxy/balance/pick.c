/* pick.c - picks an endpoint of a group, by the algorithm of the subset's policy.
 *
 * The default is Envoy's least request: two are drawn, and the one with the lower load wins. An
 * endpoint's chance to be drawn falls with its errors (score.c), and the second one never wins
 * against a first one with fewer errors. */
#include "proxy/balance/pick.h"

#include <gossamer/base/vec.h>

#include "proxy/balance/latency.h"
#include "proxy/balance/picking.h"

#define DRAWS_MAX 16      /* after so many draws in vain, the whole group is searched */
#define HASH_STEPS_MAX 64 /* the same for the entries of a hash table */
#define SIMILAR_RATIO 1.5 /* latencies within this ratio count as equal */
/* One in this many comparisons ignores that an endpoint is slower, so that its recovery shows. */
#define EXPLORE_ONE_IN 16
/* With unequal weights, an endpoint is avoided if its load exceeds twice its share by this much. */
#define WEIGHTED_ALLOWANCE 8
#define STALLS_MS                                                                                  \
    10000           /* a stall is held against an endpoint for this long after its last answer */
#define QUICK_MS 10 /* calls that take less are not worth a search for the least busy endpoint */

static bool
is_ejected(const struct picking *p, const struct endpoint *e)
{
    return !p->ignores_ejections && outlier_is_ejected(balancer_tracker(p->b, e));
}

/* ---- drawing ---- */

/* Draws with the same probabilities as draw(), in one pass (reservoir sampling). */
static const struct endpoint *
search(const struct picking *p, const struct endpoint_group *g, const struct endpoint *except)
{
    const struct endpoint *found = NULL;
    double sum = 0;

    GS_EACH(const struct endpoint *const, e, g->endpoints, g->count) {
        double weight;

        if (*e == except || !picking_admits(p, *e))
            continue;
        weight = (g->cumulative_weight ? (*e)->weight : 1) * score_chance(p, *e);
        sum += weight;
        if (sum * fraction_of(gs_rng_next(p->b->rng)) <= weight)
            found = *e;
    }
    return found;
}

/* Returns NULL if no endpoint of the group takes part. */
static const struct endpoint *
draw(const struct picking *p, const struct endpoint_group *g, const struct endpoint *except)
{
    bool takes_turns = p->kind == BALANCE_ROUND_ROBIN && g->turn;

    for (int i = 0; i < DRAWS_MAX && g->count > 1; i++) {
        const struct endpoint *e =
            takes_turns
                ? groups_in_turn(g, atomic_fetch_add_explicit(g->turn, 1, memory_order_relaxed))
                : groups_at_random(g, gs_rng_next(p->b->rng));
        double chance = e != except && picking_admits(p, e) ? score_chance(p, e) : 0;

        if (chance == 1 || (chance > 0 && fraction_of(gs_rng_next(p->b->rng)) < chance))
            return e;
    }
    return search(p, g, except);
}

/* ---- comparing ---- */

/* Similar latencies count as equal. Otherwise the slightly faster endpoint would get all requests
 * of a client that sends one at a time. Without this factor, the kinds `slow` have 16 % fewer net
 * wins at p50. */
double
pick_slowness(const struct balancer *b, const struct endpoint *e, const struct endpoint *other)
{
    double ratio = latency_ratio(&balancer_evidence(b, e)->record.latency,
                                 &balancer_evidence(b, other)->record.latency, b->now_ms);

    if (ratio < SIMILAR_RATIO && ratio > 1 / SIMILAR_RATIO)
        return 1;
    return gs_rng_below(b->rng, EXPLORE_ONE_IN) == 0 ? 1 : ratio;
}

/* A machine that stalls now and then has too wide a variance for any proof. But between equal loads
 * of quick calls, a mere suspicion does no harm. In `./run bench gray`, it cuts the calls at such a
 * machine from 54 to 34. */
static bool
seems_to_stall(const struct balancer *b, const struct endpoint *e, const struct endpoint *other)
{
    const struct latency_record *r = &balancer_evidence(b, e)->record.latency;
    double other_ms = balancer_evidence(b, other)->record.latency.mean_ms;

    return other_ms > 0 && other_ms < QUICK_MS && r->mean_ms > SIMILAR_RATIO * other_ms &&
           b->now_ms < r->at_ms + STALLS_MS && gs_rng_below(b->rng, EXPLORE_ONE_IN) != 0;
}

/* An endpoint that has errors or warms up has a low load on purpose, which must not win it the
 * requests back. One that is only unreliable may still replace one that is far slower.
 *
 * To compare the loads of unequal weights would move the traffic away from those weights. */
static bool
prefers(const struct picking *p, const struct endpoint *other, const struct endpoint *first)
{
    const struct balancer *b = p->b;
    uint32_t first_suspicion = picking_suspicion(p, first);
    double first_load = balancer_load(b, first) + first_suspicion + 1.0;
    double load = balancer_load(b, other) + picking_suspicion(p, other) + 1.0;

    if (score_warmth(b, other) < score_warmth(b, first) || is_ejected(p, other))
        return false;
    if (balancer_evidence(b, other)->record.has_errors) {
        if (score_recent(b, other) < SIMILAR_SCORE * score_recent(b, first))
            return false;
        load /= score_reliability(b, other);
    }
    if (first->weight != other->weight && first_suspicion == 0)
        return first_load - 1 > 2 * load * first->weight / other->weight + WEIGHTED_ALLOWANCE;
    if (p->kind == BALANCE_LATENCY)
        load *= pick_slowness(b, other, first);
    return load < first_load ||
           (load == first_load && p->kind == BALANCE_LATENCY && seems_to_stall(b, first, other));
}

bool
pick_prefers(const struct balancer *b, const struct endpoint *other, const struct endpoint *first)
{
    static const struct pick_request anybody;

    return prefers(&(struct picking){ b, &anybody, .kind = BALANCE_LATENCY }, other, first);
}

/* Suppose that an agent starts three long calls at three instances. Round robin gives each instance
 * one, but two draws would often miss the idle instance. Without this search, 7 % more calls of the
 * kinds `bursts` exceed the control's p50.
 * LEAST_REQUEST compares only two, as in Envoy, and a warm-up relies on the draws. */
static bool
needs_least_busy(const struct picking *p, const struct endpoint_group *g, const struct endpoint *e)
{
    const struct balance_policy *policy = p->b->subset->balance;
    double mean_ms = balancer_evidence(p->b, e)->record.latency.mean_ms;

    return p->kind == BALANCE_LATENCY && g->count > 2 && (mean_ms == 0 || mean_ms >= QUICK_MS) &&
           balancer_load(p->b, e) > 0 && !is_ejected(p, e) &&
           !(policy && policy->warmup.duration_ms > 0);
}

static const struct endpoint *
least_busy(const struct picking *p, const struct endpoint_group *g, const struct endpoint *best)
{
    uint32_t from = gs_rng_below(p->b->rng, g->count);

    for (uint32_t i = 0; i < GS_MIN(g->count, (uint32_t)COMPARED_MAX); i++) {
        const struct endpoint *e = g->endpoints[(from + i) % g->count];

        if (e != best && balancer_tracker(p->b, e)->faults == 0 && picking_admits(p, e) &&
            prefers(p, e, best))
            best = e;
    }
    return best;
}

/* ---- the algorithms ---- */

/* A request becomes a trial only if it draws the ejected endpoint first, so that trials take no
 * more than that endpoint's share. Otherwise, if calls are further apart than the ejection time,
 * every call would go to the broken endpoint. */
static const struct endpoint *
by_load(const struct picking *p, const struct endpoint_group *g)
{
    const struct endpoint *first = draw(p, g, NULL);
    const struct endpoint *other = first && !is_ejected(p, first) ? draw(p, g, first) : NULL;

    return other && prefers(p, other, first) ? other : first;
}

/* If a key's endpoint takes no part, the next one in the table is used. */
static const struct endpoint *
by_hash(const struct picking *p, const struct endpoint_group *g, const struct endpoint **home)
{
    const struct {
        const uint32_t *items;
        size_t count;
    } ring = { g->ring, g->table_size };
    uint64_t key = p->request->key;
    size_t at = g->ring ? GS_VEC_LOWER_BOUND(&ring, point, *point < key >> 32) : key % ring.count;

    *home = g->endpoints[g->table[at % ring.count]];
    for (size_t i = 0; i < HASH_STEPS_MAX + g->count; i++) {
        const struct endpoint *e = g->endpoints[i < HASH_STEPS_MAX ? g->table[(at + i) % ring.count]
                                                                   : (key + i) % g->count];

        if (picking_admits(p, e))
            return e;
    }
    return NULL;
}

static const struct endpoint *
pick_in_group(const struct picking *p, const struct endpoint_group *g, const struct endpoint **home)
{
    bool has_hash = p->kind == BALANCE_RING_HASH || p->kind == BALANCE_MAGLEV;
    bool compares = p->kind == BALANCE_LATENCY || p->kind == BALANCE_LEAST_REQUEST ||
                    p->least.rank > RANK_DOUBTFUL;
    const struct endpoint *e;

    if (has_hash && g->table && p->request->key)
        return by_hash(p, g, home);
    e = compares ? by_load(p, g) : draw(p, g, NULL);
    return e && (needs_least_busy(p, g, e) || picking_suspicion(p, e) > 0) ? least_busy(p, g, e)
                                                                           : e;
}

/* ---- the pick ---- */

/* If even the endpoint that was picked keeps failing, an ejected one may be back sooner than its
 * time. Returns one that may get such an early trial, or NULL. */
static const struct endpoint *
find_early_trial(const struct picking *p, const struct endpoint_group *g,
                 const struct endpoint *picked)
{
    if (p->request->key != 0 || !pick_keeps_failing(p->b, picked))
        return NULL;
    GS_EACH(const struct endpoint *const, e, g->endpoints, g->count) {
        const struct tracker *s = balancer_tracker(p->b, *e);
        struct tracker_evidence *evidence = balancer_evidence(p->b, *e);

        if ((s->ejection & EJECTION_OUT) && !tracker_is_unreachable(s) &&
            !tried_has(p->tried, *e) && evidence->early_trial_ms <= p->b->now_ms &&
            balancer_cooling_ms(p->b, *e, p->tried, 0) == 0) {
            evidence->early_trial_ms = p->b->now_ms + OUTLIER_RETRY_MS;
            return *e;
        }
    }
    return NULL;
}

/* Groups decide only while some endpoint is usable. Another worker can change a rank at any moment,
 * so even the best rank may turn out to have no endpoint. */
static struct pick
pick_once(struct picking *p)
{
    const struct subset *s = p->b->subset;
    const struct endpoint_group all = { .endpoints = s->endpoints,
                                        .count = s->count,
                                        .cumulative_weight = s->cumulative_weight };
    const struct endpoint_group *g = s->balance ? groups_pick(p) : &all;
    const struct endpoint *home = NULL, *e = g ? pick_in_group(p, g, &home) : NULL, *next;

    if (!e) {
        picking_settle_for_best(p);
        g = s->balance && p->least.rank == RANK_DOUBTFUL ? groups_pick(p) ?: &all : &all;
        e = pick_in_group(p, g, &home);
    }
    while (!e) {
        p->least = (struct standing){ p->least.rank + 1 };
        e = pick_in_group(p, g = &all, &home);
    }
    if (p->tried->count > 0 || is_ejected(p, e))
        return (struct pick){ e, PICK_POLICY };
    if (p->request->may_overflow && (next = overflow_pick(p, g, e, home)))
        return (struct pick){ next, PICK_OVERFLOW };
    if ((next = find_early_trial(p, g, e)))
        return (struct pick){ next, PICK_EARLY_TRIAL };
    return (struct pick){ e, PICK_POLICY };
}

struct pick
pick_endpoint(const struct balancer *b, const struct pick_request *request)
{
    const struct subset *s = b->subset;
    struct pick pick = { s->count > 0 ? s->endpoints[0] : NULL };
    struct picking p;

    if (s->count == 0)
        return pick;
    picking_init(&p, b, request);
    for (bool is_done = false; !is_done; p.may_start_trial = false) {
        bool is_early = s->count == 1;

        if (s->count > 1) {
            pick = pick_once(&p);
            is_early = pick.reason != PICK_POLICY || p.least.rank > RANK_DOUBTFUL;
        }
        /* If another worker has just started the trial that was due, pick again. */
        is_done =
            !is_ejected(&p, pick.endpoint) || p.least.rank > RANK_EJECTED ||
            outlier_trial_start(b, balancer_tracker(b, pick.endpoint), is_early, &pick.trial) ||
            is_early || !p.may_start_trial;
    }
    if (pick.reason == PICK_POLICY &&
        (s->panic || p.least.rank == RANK_UNREACHABLE ||
         (pick.trial.token == 0 && outlier_is_ejected(balancer_tracker(b, pick.endpoint)))))
        pick.reason = PICK_PANIC;
    return pick;
}
