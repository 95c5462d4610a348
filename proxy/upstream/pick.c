/* pick.c - picks an endpoint of a subset that has a balancing policy. Start reading at
 * pick_endpoint().
 *
 *     group (by priority or weight) ─▶ endpoint (by the policy's algorithm)
 *        └─ no endpoint is available ─▶ balance_pick(), which uses the least bad one */
#include <math.h>

#include <gossamer/base/vec.h>
#include <gossamer/limits/services.h>

#include "proxy/state/local.h"
#include "proxy/upstream/balance.h"
#include "proxy/upstream/judgement.h"

/* After this many random draws, the endpoints of a group are searched in order. */
#define DRAWS_MAX 16
/* The health of a large group is estimated from this many of its endpoints. */
#define SAMPLES_MAX 64
/* Envoy's overprovisioning factor: a group still gets all requests if 72 % of its endpoints are
 * healthy. */
#define OVERPROVISIONED 1.4
#define SCORE_IGNORED 0.75 /* in an auction; that is the score after two errors in a row */
#define BUSIER_CALLS 3     /* an endpoint is far busier with twice the calls, and this many more */
#define GOLDEN_RATIO UINT64_C(0x9e3779b97f4a7c15)

struct picking {
    struct worker *worker;
    const struct subset *subset;
    const struct tried *tried;
    const struct pick_hints *hints;
};

/* May this request go to the endpoint? An ejected endpoint counts as available once its ejection
 * time is over, so that a first attempt can test it. */
static bool
is_available(const struct picking *p, const struct endpoint *e)
{
    return balance_may_use(p->worker, e, p->tried) || balance_is_due(p->worker, e, p->tried);
}

/* Returns how much the endpoint adds to its group's health, from 0 to 1. One that mostly fails adds
 * little, even if the ejection limit keeps it in use. One that is due for a trial counts fully, so
 * that it gets the trial. */
static double
health_of_endpoint(const struct picking *p, const struct endpoint *e)
{
    if (!is_available(p, e))
        return 0;
    return outlier_is_ejected(worker_tracker(p->worker, e))
               ? 1
               : balance_health(p->worker, p->subset, e);
}

static double
fraction_of(uint64_t bits)
{
    return (double)(bits >> 11) * 0x1p-53;
}

/* ---- groups ---- */

static bool
was_tried(const struct picking *p, const struct endpoint_group *g)
{
    return GS_ANY(i, g->count, tried_has(p->tried, g->endpoints[i]));
}

/* Returns the fraction of its normal traffic that a group is healthy enough to take, from 0 to
 * 1. Adds the number of its healthy endpoints to *endpoints. */
static double
health_of(const struct picking *p, const struct endpoint_group *g, double *endpoints)
{
    uint32_t step = g->count / SAMPLES_MAX + 1;
    double healthy = 0;

    if (p->hints->other_groups && p->tried->count > 0 && was_tried(p, g))
        return 0;
    for (uint32_t i = 0; i < g->count; i += step)
        healthy += health_of_endpoint(p, g->endpoints[i]) * step;
    *endpoints += healthy;
    /* A retry stays in the nearest group, as long as that has one healthy endpoint left. So does a
     * call for a model that only some instances have, because the others are not unhealthy. */
    if (p->tried->count > 0 || p->tried->is_narrowed)
        return fmin(healthy, 1);
    return fmin(OVERPROVISIONED * healthy / g->members, 1);
}

/* Does the group have a usable endpoint with room? If not, it adds the number of its usable
 * endpoints to *strained.
 *
 * Instances are usually alike. So once a quarter of them are full, those that have at least half as
 * many calls will be next. To wait for that would send them more calls than they can handle, and
 * sessions that then stay there. An instance that fails without other calls is broken, not full. */
static bool
has_room(const struct picking *p, const struct endpoint_group *g, uint32_t *strained)
{
    uint32_t usable = 0, fine = 0, full = 0, least_fine = UINT32_MAX, least_full = UINT32_MAX;
    uint64_t now_ms = p->worker->loop->now_ms;

    for (uint32_t i = 0; i < g->count && fine < DRAWS_MAX; i++) {
        const struct endpoint *e = g->endpoints[i];
        const struct tracker_evidence *evidence = worker_endpoint(p->worker, e)->evidence;
        uint32_t load = worker_active(p->worker, e);

        if (balance_avoids(p->worker, e, p->tried))
            continue;
        usable++;
        if (!judgement_covers(e) || !judgement_is_strained(evidence, load, now_ms)) {
            fine++;
            least_fine = GS_MIN(least_fine, load);
        } else if (load > 1 && judgement_shows_strain(evidence, load, now_ms)) {
            full++;
            least_full = GS_MIN(least_full, load);
        }
    }
    if (fine > 0 && (4 * full < usable || 2 * least_fine < least_full))
        return true;
    *strained += usable;
    return false;
}

/* If the near zone has no room, the next one may well be idle. So this sets *merged to the zones up
 * to the first one with room, and returns true. A sticky client stays where it is, because it would
 * lose its state. */
static bool
merge_zones(const struct picking *p, struct endpoint_group *merged)
{
    const struct balance_policy *b = p->subset->balance;
    uint32_t strained = 0, count = 0;

    if (b->distributes || p->hints->key || b->group_count < 2 ||
        b->peers.count <= b->groups[0].count || p->worker->root->settings.is_unprotected)
        return false;
    for (const struct endpoint_group *g = b->groups; count < b->peers.count; g++) {
        uint32_t here = 0;

        count += g->count;
        if (has_room(p, g, &here))
            break;
        strained += here;
    }
    *merged = b->peers;
    merged->count = count;
    return strained > 0;
}

/* Returns NULL if no group has an available endpoint. The result may point to *merged. */
static const struct endpoint_group *
pick_group(const struct picking *p, struct endpoint_group *merged)
{
    const struct balance_policy *b = p->subset->balance;
    double up_to[GROUPS_MAX], total = 0, near = 0, far = 0, at;
    uint32_t count = 0;

    GS_ASSERT(b->group_count <= GROUPS_MAX);
    if (b->group_count == 1)
        return &b->groups[0];
    if (merge_zones(p, merged))
        return merged;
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
    at = total * fraction_of(p->hints->key ? p->hints->key * GOLDEN_RATIO
                                           : gs_rng_next(&p->worker->loop->rng));
    for (uint32_t i = 0; i < count; i++) {
        if (at < up_to[i])
            return &b->groups[i];
    }
    return NULL;
}

/* ---- endpoints of a group ---- */

/* Returns the fraction of its normal weight that an endpoint gets. The fraction is lower while the
 * endpoint warms up after it has become healthy (Envoy's slow start). */
static double
warmth_of(const struct picking *p, const struct endpoint *e)
{
    const struct warmup_policy *u = &p->subset->balance->warmup;
    uint64_t now_ms = p->worker->loop->now_ms;
    uint64_t since_ms = balance_healthy_since_ms(p->worker->proxy, e);
    uint64_t age_ms = now_ms > since_ms ? now_ms - since_ms : 0;

    if (age_ms >= u->duration_ms)
        return 1;
    return fmax(pow((double)age_ms / (double)u->duration_ms, 1 / u->aggression), u->minimum);
}

static uint32_t
index_by_weight(const struct endpoint_group *g, uint64_t bits)
{
    const struct {
        const uint32_t *items;
        size_t count;
    } weights = { g->cumulative_weight, g->count };
    uint32_t total = weights.items ? weights.items[g->count - 1] : g->count;
    uint32_t at = (uint32_t)((bits >> 32) * total >> 32);

    return weights.items ? (uint32_t)GS_VEC_LOWER_BOUND(&weights, weight, *weight <= at) : at;
}

static uint32_t
index_in_turn(const struct endpoint_group *g, uint64_t turn)
{
    return g->cumulative_weight ? index_by_weight(g, turn * GOLDEN_RATIO)
                                : (uint32_t)(turn % g->count);
}

static uint32_t
next_index(const struct picking *p, const struct endpoint_group *g)
{
    if (p->subset->balance->kind != BALANCE_ROUND_ROBIN)
        return index_by_weight(g, gs_rng_next(&p->worker->loop->rng));
    return index_in_turn(g, atomic_fetch_add_explicit(g->turn, 1, memory_order_relaxed));
}

static const struct endpoint *
find_available(const struct picking *p, const struct endpoint_group *g, uint32_t from,
               const struct endpoint *except)
{
    for (uint32_t i = 0; i < g->count; i++) {
        const struct endpoint *e = g->endpoints[(from + i) % g->count];

        if (e != except && is_available(p, e))
            return e;
    }
    return NULL;
}

/* Returns the probability with which an available endpoint is accepted after it was drawn. With
 * algorithms that compare loads, any recent error lowers it (balance_score()). With the other
 * algorithms, only frequent failures do (balance_health()). */
static double
chance_of(const struct picking *p, const struct endpoint *e)
{
    enum balance_kind kind = p->subset->balance->kind;

    if (outlier_is_ejected(worker_tracker(p->worker, e)))
        return warmth_of(p, e);
    if (kind == BALANCE_LATENCY || kind == BALANCE_LEAST_REQUEST)
        return warmth_of(p, e) * balance_score(p->worker, p->subset, e);
    return warmth_of(p, e) * balance_health(p->worker, p->subset, e);
}

/* Returns NULL if no endpoint of the group is available. */
static const struct endpoint *
draw(const struct picking *p, const struct endpoint_group *g, const struct endpoint *except)
{
    struct gs_rng *rng = &p->worker->loop->rng;

    for (int i = 0; i < DRAWS_MAX && g->count > 1; i++) {
        const struct endpoint *e = g->endpoints[next_index(p, g)];

        if (e != except && is_available(p, e) && fraction_of(gs_rng_next(rng)) < chance_of(p, e))
            return e;
    }
    return find_available(p, g, gs_rng_below(rng, g->count), except);
}

/* Draws two endpoints, and returns the less loaded one. The second endpoint never wins if it is
 * less far into its warm-up than the first. Its load is low on purpose then, and is no reason to
 * give it more requests. The same holds for an ejected endpoint. */
static const struct endpoint *
better_of_two(const struct picking *p, const struct endpoint_group *g)
{
    const struct endpoint *first = draw(p, g, NULL);
    const struct endpoint *other = first ? draw(p, g, first) : NULL;

    if (!other || warmth_of(p, other) < warmth_of(p, first) ||
        outlier_is_ejected(worker_tracker(p->worker, first)) ||
        outlier_is_ejected(worker_tracker(p->worker, other)))
        return first;
    if (p->subset->balance->kind == BALANCE_LATENCY || first->weight != other->weight)
        return balance_better(p->worker, p->subset, first, other);
    if (worker_active(p->worker, other) + 1 >=
        (worker_active(p->worker, first) + 1) * balance_reliability(p->worker, p->subset, other))
        return first;
    return balance_may_replace(p->worker, first, other) ? other : first;
}

static const struct endpoint *
by_load(const struct picking *p, const struct endpoint_group *g)
{
    const struct balance_policy *b = p->subset->balance;
    const struct endpoint *e = better_of_two(p, g);

    /* LEAST_REQUEST compares only two, as in Envoy, and a warm-up relies on the draws. */
    if (!e || b->kind != BALANCE_LATENCY || b->warmup.duration_ms > 0 ||
        outlier_is_ejected(worker_tracker(p->worker, e)))
        return e;
    return balance_least_busy(p->worker, p->subset, g, p->tried, e);
}

/* Sticky clients cannot take turns. But if the other endpoints have no room, a client goes to its
 * own one although that is ejected, which spreads the load in the same way. */
static bool
stays_though_ejected(const struct picking *p, const struct endpoint *e)
{
    const struct tracker *tracker = worker_tracker(p->worker, e);

    return p->hints->key != 0 && p->tried->count == 0 && outlier_is_ejected(tracker) &&
           !tracker_is_unreachable(tracker) && !p->worker->root->settings.is_unprotected &&
           judgement_covers(e) &&
           judgement_lacks_room(p->worker->root->trackers, p->subset, p->worker->loop->now_ms);
}

/* Picks by consistent hash. If a key's endpoint is not available, the next one in the table is
 * used. */
static const struct endpoint *
by_hash(const struct picking *p, const struct endpoint_group *g)
{
    const struct {
        const uint32_t *items;
        size_t count;
    } ring = { g->ring, g->table_size };
    uint64_t key = p->hints->key;
    size_t at = g->ring ? GS_VEC_LOWER_BOUND(&ring, point, *point < key >> 32) : key % ring.count;

    for (int i = 0; i < SAMPLES_MAX; i++) {
        const struct endpoint *e = g->endpoints[g->table[at++ % ring.count]];

        if (is_available(p, e) || (i == 0 && stays_though_ejected(p, e)))
            return e;
    }
    return find_available(p, g, (uint32_t)(key % g->count), NULL);
}

static const struct endpoint *
pick_in_group(const struct picking *p, const struct endpoint_group *g)
{
    GS_ASSERT(g->count > 0);
    switch (p->subset->balance->kind) {
    case BALANCE_LATENCY:
    case BALANCE_LEAST_REQUEST:
        return by_load(p, g);
    case BALANCE_RING_HASH:
    case BALANCE_MAGLEV:
        return p->hints->key ? by_hash(p, g) : draw(p, g, NULL);
    case BALANCE_ROUND_ROBIN:
    case BALANCE_RANDOM:
        return draw(p, g, NULL);
    }
    GS_UNREACHABLE("kind of balancing");
}

/* Are fewer endpoints usable than minHealthPercent? Then the ejected ones are used too. */
static bool
is_below_min_health(const struct picking *p)
{
    const struct subset *s = p->subset;
    uint32_t percent = outlier_policy_of(s)->min_health_percent, usable = 0;

    for (uint32_t i = 0; percent > 0 && i < s->count; i++)
        usable += !outlier_is_ejected(worker_tracker(p->worker, s->endpoints[i]));
    return usable * 100 < percent * s->count;
}

const struct endpoint *
pick_endpoint(struct worker *w, const struct subset *s, const struct tried *tried,
              const struct pick_hints *hints, struct outlier_trial *trial)
{
    const struct picking p = { w, s, tried, hints };
    bool stays_local = tried->count > 0 && ejected_prefers_local(w, s, tried);
    struct endpoint_group merged;
    const struct endpoint_group *g =
        stays_local || is_below_min_health(&p) ? NULL : pick_group(&p, &merged);
    const struct endpoint *e = g ? pick_in_group(&p, g) : NULL;
    struct outlier_context context = worker_outlier_context(w, s);

    if (!e ||
        (outlier_is_ejected(worker_tracker(w, e)) &&
         !outlier_trial_start(&context, worker_tracker(w, e), stays_though_ejected(&p, e), trial)))
        return balance_pick(w, s, tried, trial);
    if (s->panic)
        counter_add(&w->counters.panics, 1);
    return e;
}

/* ---- when no endpoint has room ---- */

/* Had `other` stopped answering well before `collapsed` did? Then load is not its trouble. */
static bool
is_broken(struct worker *w, const struct endpoint *other, const struct tracker_evidence *collapsed)
{
    return worker_endpoint(w, other)->evidence->pace.at_ms + collapsed->judgement.patience_ms <
           collapsed->pace.at_ms;
}

/* Returns NULL if no endpoint can be reached.
 *
 * Equal turns would keep a queue for minutes, so an endpoint without one takes those turns.
 *
 * An endpoint that has collapsed would need minutes to work off its queue beside its share of new
 * calls, and those would all be lost. They are no worse off at a broken endpoint. So if there is
 * one, it gets those turns, until the collapsed one answers again or has no open call. */
static const struct endpoint *
next_in_turn(struct worker *w, const struct subset *s, const struct tried *tried)
{
    struct endpoint_group peers = judgement_peers(s);
    const struct endpoint *e = NULL;

    for (uint32_t i = 0; !e && i < DRAWS_MAX; i++) {
        e = peers.endpoints[index_in_turn(&peers, worker_usage(w, s)->turn++)];
        e = tried_has(tried, e) || tracker_is_unreachable(worker_tracker(w, e)) ? NULL : e;
    }
    for (uint32_t i = 0; e && i < GS_MIN(peers.count, (uint32_t)DRAWS_MAX); i++) {
        const struct endpoint *other = peers.endpoints[(e->tracker + i) % peers.count];

        if (balance_relieves(w, e, other) && balance_may_use(w, other, tried))
            return other;
    }
    if (!e || worker_active(w, e) == 0 ||
        !judgement_needs_rest(worker_endpoint(w, e)->evidence, w->loop->now_ms))
        return e;
    for (uint32_t i = 0; i < peers.count; i++) {
        const struct endpoint *other = peers.endpoints[i];

        if (is_broken(w, other, worker_endpoint(w, e)->evidence) && !tried_has(tried, other) &&
            !tracker_is_unreachable(worker_tracker(w, other)))
            return other;
    }
    return e;
}

/* Have most endpoints lately asked callers with this request's credential for a pause? The usual
 * request needs only the test of the endpoint that was picked for it. */
static bool
are_rate_limited(struct worker *w, const struct subset *s, const struct endpoint *picked,
                 const struct tried *tried)
{
    struct endpoint_group peers = judgement_peers(s);
    uint32_t compared = 0, limited = 0;

    if (!cooling_is_recent(w, picked, tried) || !judgement_covers(picked))
        return false;
    for (uint32_t i = 0; i < peers.count; i += peers.count / DRAWS_MAX + 1, compared++)
        limited += cooling_is_recent(w, peers.endpoints[i], tried);
    return limited > 1 && 2 * limited > compared;
}

/* Suppose that each instance accepts four calls in a second of the clock, and responds to the fifth
 * with `Retry-After: 1`. That cool-down also covers most of the next second, in which the instance
 * would accept calls again. Its share then pushes the others over their limits, and so on. Equal
 * turns stay within such limits best, so only a longer cool-down makes an endpoint miss its turn.
 *
 * Returns NULL if `picked` should keep the call, for example because the next endpoint is far
 * busier. */
static const struct endpoint *
next_within_limit(struct worker *w, const struct subset *s, const struct endpoint *picked,
                  const struct tried *tried)
{
    struct endpoint_group peers = judgement_peers(s);

    for (uint32_t i = 0; i < DRAWS_MAX; i++) {
        const struct endpoint *e =
            peers.endpoints[index_in_turn(&peers, worker_usage(w, s)->turn++)];
        const struct tracker *tracker = worker_tracker(w, e);

        if (!tried_has(tried, e) && !tracker_is_unreachable(tracker) &&
            !outlier_is_ejected(tracker) &&
            cooling_until_ms(w, e, tried) <= w->loop->now_ms + COOLING_SHORT_MS)
            return worker_active(w, e) <= 2 * worker_active(w, picked) + BUSIER_CALLS ? e : NULL;
    }
    return NULL;
}

/* An endpoint that answers one call in four is soon ejected. But if a queue then forms at `picked`,
 * those answers are needed, and it is too late for them once calls are late there. Returns such an
 * endpoint, or NULL. */
static const struct endpoint *
find_ejected_relief(struct worker *w, const struct subset *s, const struct endpoint *picked,
                    const struct tried *tried)
{
    struct endpoint_group peers = judgement_peers(s);

    for (uint32_t i = 0; i < GS_MIN(peers.count, (uint32_t)DRAWS_MAX); i++) {
        const struct endpoint *e = peers.endpoints[(picked->tracker + i) % peers.count];
        const struct tracker *tracker = worker_tracker(w, e);

        if (outlier_is_ejected(tracker) && balance_relieves(w, picked, e) && !tried_has(tried, e) &&
            !tracker_is_unreachable(tracker) && cooling_until_ms(w, e, tried) == 0)
            return e;
    }
    return NULL;
}

/* An endpoint that fails gets its turn too. Its quick error costs one call, whereas that call would
 * lengthen the queue of another endpoint, until that one answers nobody in time. */
const struct endpoint *
pick_in_turn(struct worker *w, const struct subset *s, const struct endpoint *picked,
             const struct tried *tried, struct outlier_trial *trial)
{
    const struct tracker_evidence *evidence = worker_endpoint(w, picked)->evidence;
    struct outlier_context context;
    const struct endpoint *e = NULL;

    if ((trial->token != 0 || judgement_is_doubtful(&evidence->judgement, w->loop->now_ms)) &&
        judgement_lacks_room(w->root->trackers, s, w->loop->now_ms))
        e = next_in_turn(w, s, tried);
    else if (trial->token == 0 && are_rate_limited(w, s, picked, tried))
        e = next_within_limit(w, s, picked, tried);
    else if (trial->token == 0 && judgement_has_queue(evidence) && judgement_covers(picked))
        e = find_ejected_relief(w, s, picked, tried);
    if (!e)
        return NULL;
    if (trial->token != 0)
        outlier_trial_cancelled(worker_tracker(w, picked), trial);
    context = worker_outlier_context(w, s);
    (void)outlier_trial_start(&context, worker_tracker(w, e), true, trial);
    return e;
}

/* ---- retries, and auctions (proxy/agents/inference) ---- */

static bool
is_among(const struct endpoint *const *list, uint32_t count, const struct endpoint *e)
{
    return GS_ANY(i, count, list[i] == e);
}

const struct endpoint *const *
pick_group_of(const struct subset *s, const struct endpoint *e, uint32_t *count)
{
    for (uint32_t i = 0; s->balance && i < s->balance->group_count; i++) {
        const struct endpoint_group *g = &s->balance->groups[i];

        *count = g->count;
        if (is_among(g->endpoints, g->count, e))
            return g->endpoints;
    }
    *count = !s->balance && is_among(s->endpoints, s->count, e) ? s->count : 0;
    return s->endpoints;
}

bool
pick_keeps_failing(struct worker *w, const struct subset *s, const struct endpoint *e)
{
    return judgement_covers(e) &&
           outlier_over_threshold(outlier_policy_of(s), worker_tracker(w, e));
}

const struct endpoint *
pick_for_retry(struct worker *w, const struct subset *s, const struct endpoint *picked,
               const struct tried *tried)
{
    const struct endpoint *const *group;
    uint32_t count, from;

    if (!pick_keeps_failing(w, s, picked))
        return picked;
    group = pick_group_of(s, picked, &count);
    from = count > 1 ? gs_rng_below(&w->loop->rng, count) : 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct endpoint *e = group[(from + i) % count];

        if (balance_may_use(w, e, tried) && !pick_keeps_failing(w, s, e))
            return e;
    }
    return picked;
}

double
pick_chance(struct worker *w, const struct subset *s, const struct endpoint *e)
{
    double warmth = s->balance ? warmth_of(&(struct picking){ w, s }, e) : 1;
    double score = balance_recent_score(w, s, e);

    /* An auction has no element of chance, so the smallest difference would lose every tie. */
    return fmax(warmth, 0.001) *
           (score >= SCORE_IGNORED ? 1 : score); /* a warm-up may start at 0 */
}
