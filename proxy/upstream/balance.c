/* balance.c - picks an endpoint of a subset: two are drawn at random, and the one with the lower
 * cost is used. The cost is the number of exchanges in flight there from this node, plus 1. If many
 * calls have shown that one of the two is slower, its cost is multiplied by that ratio (latency.h).
 *
 * If the costs are equal, a mere suspicion can do no harm, so the recent latency decides. That is a
 * peak EWMA (from Finagle), a moving average that jumps up at once after a slow response, and falls
 * slowly. It also decays with time, so that an endpoint that was slow once is used again.
 *
 * Errors are fast and keep few requests in flight, so the cost alone would favor a broken endpoint.
 * Three rules prevent that. An error never lowers the latency. An endpoint's chance to be the first
 * of the two that are drawn is proportional to its success rate. And the second endpoint is never
 * chosen over a first one that has fewer errors. So an endpoint with more errors than the others
 * gets less than an equal share of the requests, unless those have a queue (balance_relieves()) or
 * fail about as often (shares_errors()).
 *
 * That success rate covers about 8 attempts, so it hardly shows an endpoint that fails one request
 * in 20. A second average, the lasting rate, covers 128 attempts; see balance_reliability().
 *
 * If endpoints have different weights, the first one is drawn by weight. If the second one has the
 * same weight, costs decide as usual. If not, the second is chosen only if the first has been
 * failing, or has far more requests in flight than its weight justifies. Comparing costs there
 * would move the traffic away from the configured weights.
 *
 * If one of the two is ejected, unreachable or was tried already, ejected.c picks instead. */
#include "proxy/upstream/balance.h"

#include <math.h>
#include <gossamer/base/vec.h>

#include "proxy/state/local.h"
#include "proxy/upstream/judgement.h"
#include "proxy/upstream/latency.h"

#define DECAY_NS 10e9     /* time constant of the average */
#define FLOOR_NS 1e6      /* lower latencies count as 1 ms, because smaller differences are noise */
#define SIMILAR_RATIO 1.5 /* latencies within this ratio count as equal */
/* With unequal weights, an endpoint counts as overloaded if its requests in flight exceed twice its
 * share by more than this. See prefer_other(). */
#define WEIGHTED_ALLOWANCE 8
#define RATE_STEP 0.125      /* the weight of the last attempt in an error rate */
#define RATE_MIN 0.01        /* a lower error rate counts as none */
#define RATE_KEPT_MS 120000  /* an error rate expires after this time without an attempt */
#define SCORE_MIN (1.0 / 64) /* a broken endpoint gets a few requests, which detect its repair */
#define SIMILAR_SCORE 0.9    /* scores within this ratio count as equal */
#define RELIEF_SCORE 0.3     /* an endpoint with a lower score is no help to one that has a queue */
#define LASTING_STEP (1.0 / 128) /* the weight of the last attempt in the lasting rate */
#define LASTING_MIN 0.001        /* a lower lasting rate counts as none */
#define LASTING_MAX (1.0 / 16) /* a higher one would only delay the return of a repaired endpoint */
#define LASTING_POWER 96       /* each recent failure about halves the reliability */
#define RELIABILITY_MIN (1.0 / 8)
#define COMPARED_MAX 16 /* endpoints with which a lasting rate, or a load, is compared */
#define QUICK_NS 10e6 /* calls that take less are not worth a search for the least busy endpoint */
/* One in this many comparisons ignores that an endpoint is slower, so that its recovery shows. */
#define EXPLORE_ONE_IN 16
#define LONG_CALL_NS 100e6 /* see take_turns() */
#define TURN_GAP_MS 2000   /* calls that are further apart need not take turns */
/* A failure rate of up to 28 % does not lower an endpoint's health. pick.c uses the same factor. */
#define OVERPROVISIONED 1.4
/* draw_first() gives up after this many draws, which happens if most endpoints have errors. It then
 * takes the last endpoint that it has drawn. */
#define FIRST_DRAWS 16

/* ---- error rates ---- */

static bool
is_outdated(const struct tracker *s, const struct endpoint *e, uint64_t counted_ms, uint64_t now_ms)
{
    return now_ms > counted_ms + RATE_KEPT_MS || e->healthy_since_ms > counted_ms ||
           atomic_load_explicit(&s->readmitted_ms, memory_order_relaxed) >= counted_ms;
}

/* Returns this worker's state for the endpoint, after resetting its error rates to 0 if they are
 * outdated. They are outdated if they were last updated over RATE_KEPT_MS ago, or before the
 * endpoint last returned from an ejection or became healthy. */
static const struct endpoint_state *
rates_of(struct worker *w, const struct endpoint *e)
{
    struct endpoint_state *at = worker_endpoint(w, e);

    if (at->has_errors && is_outdated(worker_tracker(w, e), e, at->counted_ms, w->loop->now_ms)) {
        at->error_rate = at->failure_rate = at->lasting_rate = 0;
        at->has_errors = at->has_just_failed = false;
    }
    return at;
}

static double
score_of(struct worker *w, const struct endpoint *e)
{
    double score = 1 - rates_of(w, e)->error_rate;

    return score > SCORE_MIN ? score : SCORE_MIN;
}

/* Returns `chance`, the probability that a drawn endpoint is accepted, or 1 if ejection is turned
 * off. An operator who turns it off wants failing endpoints to keep their share of the traffic. */
static double
unless_disabled(const struct subset *s, double chance)
{
    return chance < 1 && outlier_is_disabled(outlier_policy_of(s)) ? 1 : chance;
}

/* A fault that all endpoints share must move no traffic. So only the part of the lasting rate
 * counts that is above the best rate of the others, plus their mean as a margin for chance.
 * Endpoints that get no requests, such as those of another zone, are not compared.
 *
 * The others get up to eight times the load that way. If one of them has lately lost a caller in
 * its queue, that would cost more calls than it avoids errors, so the rate does not count then. */
double
balance_reliability(struct worker *w, const struct subset *s, const struct endpoint *e)
{
    double rate = rates_of(w, e)->lasting_rate, best = rate, sum = 0, count = 0;
    uint32_t step = s->count / COMPARED_MAX + 1;

    if (rate == 0 || (e->origin && e->origin->is_target))
        return 1;
    for (uint32_t i = e->tracker % step; i < s->count; i += step) {
        const struct endpoint_state *other = rates_of(w, s->endpoints[i]);

        if (s->endpoints[i] != e &&
            judgement_has_lost(&worker_endpoint(w, s->endpoints[i])->evidence->judgement,
                               w->loop->now_ms))
            return 1;
        if (s->endpoints[i] != e && other->good_ms != 0 &&
            other->good_ms + RATE_KEPT_MS >= w->loop->now_ms) {
            best = fmin(best, other->lasting_rate);
            sum += other->lasting_rate;
            count++;
        }
    }
    rate = fmax(rate - best - sum / fmax(count, 1), 0);
    return unless_disabled(s, fmax(pow(1 - rate, LASTING_POWER), RELIABILITY_MIN));
}

double
balance_recent_score(struct worker *w, const struct subset *s, const struct endpoint *e)
{
    return unless_disabled(s, score_of(w, e));
}

double
balance_score(struct worker *w, const struct subset *s, const struct endpoint *e)
{
    if (!worker_endpoint(w, e)->has_errors)
        return 1;
    return fmax(balance_recent_score(w, s, e) * balance_reliability(w, s, e), SCORE_MIN);
}

double
balance_health(struct worker *w, const struct subset *s, const struct endpoint *e)
{
    double health = OVERPROVISIONED * (1 - rates_of(w, e)->failure_rate);

    return unless_disabled(s, health >= 1 ? 1 : fmax(health, SCORE_MIN));
}

bool
balance_may_replace(struct worker *w, const struct endpoint *first, const struct endpoint *other)
{
    return score_of(w, other) >= SIMILAR_SCORE * score_of(w, first);
}

/* Suppose that two instances run at 80 % load, and one fails three calls in ten. If the other gets
 * most calls, its queue grows for a minute before they count as late, and callers that retry then
 * make it collapse. So as soon as a queue forms, the loads decide again. Errors are quick, so the
 * load of `other` counts for more the more often it fails.
 *
 * An ejected endpoint gets so few calls that a worker's own score shows little, so the share of
 * failures that all workers have seen stands in for it. */
bool
balance_relieves(struct worker *w, const struct endpoint *queued, const struct endpoint *other)
{
    const struct judgement_record *r = &worker_endpoint(w, other)->evidence->judgement;
    bool is_ejected = outlier_is_ejected(worker_tracker(w, other));
    double score =
        is_ejected ? 1 - judgement_shares(r, w->loop->now_ms).failing : score_of(w, other);

    return score >= (is_ejected ? JUDGEMENT_OFTEN : RELIEF_SCORE) &&
           judgement_has_queue(worker_endpoint(w, queued)->evidence) &&
           !judgement_has_queue(worker_endpoint(w, other)->evidence) &&
           worker_active(w, other) + 1.0 < score * worker_active(w, queued) &&
           !w->root->settings.is_unprotected;
}

/* A 429 of an instance is a failure, because the instance sheds load. A 429 of a provider is not:
 * it limits only one credential, which cooling.c handles. */
enum balance_result
balance_result_of(const struct subset *s, const struct endpoint *e, unsigned status)
{
    if (outlier_fault_of(s, status) != OUTLIER_FAULTS || (status == 429 && !e->origin))
        return BALANCE_FAILURE;
    return status >= 400 ? BALANCE_CLIENT_ERROR : BALANCE_SUCCESS;
}

static double
next_rate(double rate, double sample)
{
    rate += RATE_STEP * (sample - rate);
    return rate < RATE_MIN ? 0 : rate;
}

/* Failures in a row count as one. They are an outage, such as a restart, which the other rates and
 * ejection handle, and which should not be held against the endpoint once it is over. */
static void
count_lasting(struct endpoint_state *at, enum balance_result result)
{
    bool has_failed = result == BALANCE_FAILURE;
    double rate = at->lasting_rate + LASTING_STEP * (has_failed - at->lasting_rate);

    if (!has_failed || !at->has_just_failed)
        at->lasting_rate = rate < LASTING_MIN ? 0 : fmin(rate, LASTING_MAX);
    at->has_just_failed = has_failed;
}

void
balance_count(struct worker *w, struct endpoint_state *at, enum balance_result result)
{
    if (result == BALANCE_SUCCESS && !at->has_errors)
        return;
    at->error_rate = next_rate(at->error_rate, result != BALANCE_SUCCESS);
    at->failure_rate = next_rate(at->failure_rate, result == BALANCE_FAILURE);
    count_lasting(at, result);
    at->has_errors = at->error_rate > 0 || at->lasting_rate > 0;
    at->counted_ms = w->loop->now_ms;
    GS_ASSERT(at->failure_rate <= at->error_rate);
}

struct balance_rates
balance_rates(const struct proxy *p, const struct tracker *s, const struct endpoint *e,
              uint64_t now_ms)
{
    struct balance_rates highest = { 0 };

    for (uint32_t i = 0; i < p->opts.workers; i++) {
        const struct endpoint_state *at = proxy_endpoint(p, i, e->tracker);

        if (!at || is_outdated(s, e, at->counted_ms, now_ms))
            continue;
        highest.errors = fmax(highest.errors, at->error_rate);
        highest.failures = fmax(highest.failures, at->failure_rate);
        highest.lasting = fmax(highest.lasting, at->lasting_rate);
    }
    return highest;
}

void
balance_set_rates(struct worker *w, const struct endpoint *e, struct balance_rates rates)
{
    struct endpoint_state *at = worker_endpoint(w, e);

    at->error_rate = fmin(rates.errors, 1);
    at->failure_rate = fmin(rates.failures, at->error_rate);
    at->lasting_rate = fmin(rates.lasting, LASTING_MAX);
    at->has_errors = true;
    at->counted_ms = w->loop->now_ms;
}

/* ---- costs ---- */

static double
decayed(double cost_ns, uint64_t at_ns, uint64_t now_ns, double decay_ns)
{
    uint64_t age = now_ns > at_ns ? now_ns - at_ns : 0;

    /* Within a second the decay is small, so busy endpoints save the call of exp(). */
    return age < 1000000000u ? cost_ns : cost_ns * exp(-(double)age / decay_ns);
}

/* Returns the cost of the endpoint's recent failures, or FLOOR_NS if it has none. The more failures
 * there were, the more slowly the cost decays. For example, if another endpoint responds in 1 ms,
 * this one is avoided for 7 s after one failure, for 14 s after two, and for less than 2 min after
 * many. So a restarted instance is soon used again, as with Linkerd and gRPC. If the cost always
 * decayed by DECAY_NS, one failure would keep the instance idle for a minute. */
static double
failure_cost(const struct endpoint_state *at, uint64_t now_ns)
{
    double decay_ns = fmin(at->failure_cost_ns, DECAY_NS);

    if (at->failure_cost_ns <= 0)
        return FLOOR_NS;
    return fmax(decayed(at->failure_cost_ns, at->failed_at_ns, now_ns, decay_ns), FLOOR_NS);
}

static double
latency_cost(const struct endpoint_state *at, uint64_t now_ns)
{
    return fmax(decayed(at->ewma_ns, at->ewma_at_ns, now_ns, DECAY_NS), failure_cost(at, now_ns));
}

struct load {
    const struct endpoint_state *at;
    double latency_ns;
    double silent_ns; /* for how long requests have waited without any response */
    double requests;  /* in flight, including the new one */
};

static struct load
load_of(struct worker *w, const struct endpoint *e)
{
    const struct endpoint_state *at = worker_endpoint(w, e);
    uint64_t since_ns =
        at->waiting_since_ns > at->ewma_at_ns ? at->waiting_since_ns : at->ewma_at_ns;

    GS_ASSERT(at->tracker == e->tracker);
    return (struct load){ at, latency_cost(at, w->loop->now_ns),
                          gs_list_empty(&at->awaiting) ? 0 : (double)(w->loop->now_ns - since_ns),
                          worker_active(w, e) + 1.0 };
}

/* Returns the latency of `l` for a comparison with `other`. An endpoint that hangs gets no new
 * latency, and its old one decays. So the time without a response counts as latency too, but only
 * up to the latency of `other`, because a single long poll must not keep an endpoint idle. */
static double
latency_beside(const struct load *l, const struct load *other)
{
    double silent_ns = l->silent_ns < other->latency_ns ? l->silent_ns : other->latency_ns;

    return silent_ns > l->latency_ns ? silent_ns : l->latency_ns;
}

/* Returns the factor by which recent failures make the endpoint dearer than `other`. */
static double
failure_factor(const struct worker *w, const struct load *l, const struct load *other)
{
    if (l->at->failure_cost_ns == 0)
        return 1;
    return fmax(failure_cost(l->at, w->loop->now_ns) / latency_beside(other, l), 1);
}

static bool
has_short_calls(const struct load *l)
{
    return l->at->ewma_ns > 0 && l->at->ewma_ns < LONG_CALL_NS;
}

/* Should the endpoint that has had the latest request leave this one to the other? Suppose that
 * each instance accepts two calls a second. Chance, or a lower load, would then give one of them
 * several calls in a row, and it would refuse some, although round robin stays within the limit.
 *
 * So equally busy endpoints take turns at long calls, whose recent latency shows little anyway. */
static bool
take_turns(const struct worker *w, const struct load *a, const struct load *b)
{
    const struct tracker_evidence *x = a->at->evidence, *y = b->at->evidence;
    bool are_alike = a->requests == b->requests && !has_short_calls(a) && !has_short_calls(b);

    return are_alike && x->asked_ms != y->asked_ms &&
           w->loop->now_ms < GS_MAX(x->asked_ms, y->asked_ms) + TURN_GAP_MS;
}

/* Returns latency_ratio(), but now and then 1, so that a slow endpoint's recovery shows. */
static double
explored_ratio(struct worker *w, const struct tracker_evidence *a, const struct tracker_evidence *b)
{
    double ratio = latency_ratio(&a->latency, &b->latency, w->loop->now_ms);

    return ratio != 1 && gs_rng_below(&w->loop->rng, EXPLORE_ONE_IN) == 0 ? 1 : ratio;
}

double
balance_slowness(struct worker *w, const struct tracker_evidence *e,
                 const struct tracker_evidence *other)
{
    double ratio = explored_ratio(w, e, other);

    return ratio >= SIMILAR_RATIO ? ratio : 1;
}

/* Is b better than a? Similar latencies count as equal. Otherwise the slightly faster endpoint
 * would get all requests of a client that sends one at a time. */
static bool
costs_less(struct worker *w, const struct load *b, const struct load *a)
{
    double ratio = explored_ratio(w, b->at->evidence, a->at->evidence);

    ratio *= failure_factor(w, b, a) / failure_factor(w, a, b);
    if (ratio >= SIMILAR_RATIO || ratio <= 1 / SIMILAR_RATIO)
        return b->requests * ratio < a->requests;
    if (take_turns(w, a, b))
        return b->at->evidence->asked_ms < a->at->evidence->asked_ms;
    if (b->requests != a->requests)
        return b->requests < a->requests;
    return latency_beside(b, a) * SIMILAR_RATIO <= latency_beside(a, b);
}

/* ---- weights ---- */

/* The first endpoint whose cumulative weight exceeds `at`. */
static uint32_t
endpoint_at(const struct subset *s, uint32_t at)
{
    const struct {
        const uint32_t *items;
        size_t count;
    } weights = { s->cumulative_weight, s->count };

    GS_ASSERT(at < s->cumulative_weight[s->count - 1]);
    return (uint32_t)GS_VEC_LOWER_BOUND(&weights, weight, *weight <= at);
}

/* Draws an endpoint by weight and score. An ejected one is not skipped, because it may need a
 * trial. */
static uint32_t
draw_first(struct worker *w, const struct subset *s)
{
    const uint32_t *weights = s->cumulative_weight;
    struct gs_rng *rng = &w->loop->rng;

    for (int draws = 1;; draws++) {
        uint32_t i = weights ? endpoint_at(s, gs_rng_below(rng, weights[s->count - 1]))
                             : gs_rng_below(rng, s->count);
        double score = balance_score(w, s, s->endpoints[i]);

        if (score == 1 || draws == FIRST_DRAWS ||
            outlier_is_ejected(worker_tracker(w, s->endpoints[i])) ||
            gs_rng_below(rng, UINT32_MAX) < score * UINT32_MAX)
            return i;
    }
}

/* Draws an endpoint other than `first` by weight. */
static uint32_t
draw_other(struct worker *w, const struct subset *s, uint32_t first)
{
    uint32_t weight = s->endpoints[first]->weight;
    uint32_t at = gs_rng_below(&w->loop->rng, s->cumulative_weight[s->count - 1] - weight);

    return endpoint_at(s, at < s->cumulative_weight[first] - weight ? at : at + weight);
}

/* Should b be used instead of a? That is so if a has a clearly higher cost of failures, or is
 * overloaded. The requests in flight on b and the two weights give a's fair share, and a is
 * overloaded if it has well over twice that share. */
static bool
prefer_other(struct worker *w, const struct endpoint *a, const struct endpoint *b)
{
    double cost = failure_cost(worker_endpoint(w, a), w->loop->now_ns);
    double share = (worker_active(w, b) + 1.0) * a->weight / b->weight;

    return cost > SIMILAR_RATIO * failure_cost(worker_endpoint(w, b), w->loop->now_ns) ||
           worker_active(w, a) > 2 * share + WEIGHTED_ALLOWANCE;
}

/* ---- picking ---- */

/* Suppose that two gateways fail a third of their calls, because the service behind them is full.
 * Their scores then differ by chance, and the luckier one would get calls until it has a queue. So
 * if the good peers fail about as often as `other`, it may take a call despite a lower score.
 * Errors are quick, so each load counts for more the more often its endpoint fails. */
static bool
shares_errors(struct worker *w, const struct subset *s, const struct endpoint *first,
              const struct endpoint *other)
{
    return (worker_active(w, other) + 1.0) / score_of(w, other) <
               (worker_active(w, first) + 1.0) / score_of(w, first) &&
           !w->root->settings.is_unprotected &&
           judgement_is_like_peers(w->root->trackers, s, other, w->loop->now_ms);
}

const struct endpoint *
balance_better(struct worker *w, const struct subset *s, const struct endpoint *first,
               const struct endpoint *other)
{
    struct load load_first, load_other;

    GS_ASSERT(first != other);
    if (s->cumulative_weight && first->weight != other->weight)
        return prefer_other(w, first, other) && balance_may_replace(w, first, other) ? other
                                                                                     : first;
    load_first = load_of(w, first);
    load_other = load_of(w, other);
    if (!costs_less(w, &load_other, &load_first))
        return first;
    if (!worker_endpoint(w, other)->has_errors)
        return other;
    if (balance_relieves(w, first, other) || shares_errors(w, s, first, other))
        return other;
    /* An unreliable endpoint has little load because it is rarely drawn first. That must not win it
     * the requests back, but it may still replace an endpoint that is far slower. */
    load_other.requests /= balance_reliability(w, s, other);
    return costs_less(w, &load_other, &load_first) && balance_may_replace(w, first, other) ? other
                                                                                           : first;
}

/* Has the endpoint just answered quickly? */
static bool
is_quick(struct worker *w, const struct endpoint *e)
{
    const struct endpoint_state *at = worker_endpoint(w, e);

    return at->ewma_ns < QUICK_NS && w->loop->now_ns - at->ewma_at_ns < (uint64_t)QUICK_NS;
}

/* Suppose that an agent starts three long calls at three instances. Round robin gives each instance
 * one, but two random draws would often miss the idle instance. */
const struct endpoint *
balance_least_busy(struct worker *w, const struct subset *s, const struct endpoint_group *g,
                   const struct tried *tried, const struct endpoint *best)
{
    uint32_t from;

    if (g->count <= 2 || worker_active(w, best) == 0 || is_quick(w, best))
        return best;
    from = gs_rng_below(&w->loop->rng, g->count);
    for (uint32_t i = 0; i < GS_MIN(g->count, COMPARED_MAX); i++) {
        const struct endpoint *e = g->endpoints[(from + i) % g->count];
        bool is_rival = e != best && e->weight == best->weight && worker_tracker(w, e)->faults == 0;

        if (is_rival && worker_active(w, e) <= worker_active(w, best) &&
            balance_may_use(w, e, tried))
            best = balance_better(w, s, best, e);
    }
    return best;
}

static void
draw_two(struct worker *w, const struct subset *s, const struct endpoint *two[2])
{
    uint32_t a = draw_first(w, s), b;

    if (s->cumulative_weight) {
        b = draw_other(w, s, a);
    } else {
        b = gs_rng_below(&w->loop->rng, s->count - 1);
        b += b >= a;
    }
    GS_ASSERT(a != b);
    two[0] = s->endpoints[a];
    two[1] = s->endpoints[b];
}

#define REDRAWS 4      /* draws in a large subset, before ejected.c looks at every endpoint */
#define LARGE_SUBSET 8 /* a subset with more endpoints is large */

/* Lets the request test `e` if that is ejected, and its time is over. */
static bool
start_trial(struct worker *w, const struct subset *s, const struct endpoint *e,
            const struct tried *tried, struct outlier_trial *trial)
{
    struct outlier_context context = worker_outlier_context(w, s);

    return balance_is_due(w, e, tried) &&
           outlier_trial_start(&context, worker_tracker(w, e), false, trial);
}

/* Picks for a first attempt. Returns NULL if every draw included an endpoint that must be avoided,
 * for example because it is ejected or unreachable.
 *
 * A request becomes a trial only if its very first draw is the ejected endpoint, so that trials
 * take no more than that endpoint's normal share. Otherwise, if calls are further apart than the
 * ejection time, every call would go to the broken endpoint. */
static const struct endpoint *
pick_by_draws(struct worker *w, const struct subset *s, const struct tried *tried,
              struct outlier_trial *trial)
{
    for (int i = 0; i < (s->count > LARGE_SUBSET ? REDRAWS : 1); i++) {
        const struct endpoint *two[2];

        draw_two(w, s, two);
        if (!tried->is_narrowed && !balance_avoids(w, two[0], tried) &&
            !balance_avoids(w, two[1], tried))
            return balance_better(w, s, two[0], two[1]);
        if (i == 0 && start_trial(w, s, two[0], tried, trial))
            return two[0];
    }
    return NULL;
}

const struct endpoint *
balance_pick(struct worker *w, const struct subset *s, const struct tried *tried,
             struct outlier_trial *trial)
{
    const struct endpoint *e = NULL;

    if (s->count == 0)
        return NULL;
    if (tried->count == 0 && s->count > 1)
        e = pick_by_draws(w, s, tried, trial);
    else if (tried->count == 0 && !outlier_is_ejected(worker_tracker(w, s->endpoints[0])))
        e = s->endpoints[0];
    if (!e)
        e = ejected_pick(w, s, tried, trial);
    if (s->count > 2 && tried->count == 0 && trial->token == 0)
        e = balance_least_busy(
            w, s, &(struct endpoint_group){ .endpoints = s->endpoints, .count = s->count }, tried,
            e);
    GS_ASSERT(e);
    if (s->panic && !outlier_is_ejected(worker_tracker(w, e)))
        /* Count the use of an unhealthy endpoint. If it is also ejected, ejected_pick() has already
         * counted it. */
        counter_add(&w->counters.panics, 1);
    return e;
}

/* ---- results ---- */

static void
set_latency(struct worker *w, struct endpoint_state *at, double ns)
{
    GS_ASSERT(ns >= 0); /* also fails for NaN */
    at->ewma_ns = ns;
    at->ewma_at_ns = w->loop->now_ns;
    atomic_store_explicit(&at->ewma_us, (uint64_t)(ns / 1000), memory_order_relaxed);
}

void
balance_observe(struct worker *w, const struct endpoint *e, uint64_t took_ns)
{
    struct endpoint_state *at = worker_endpoint(w, e);
    double took = (double)took_ns;
    uint64_t age = w->loop->now_ns > at->ewma_at_ns ? w->loop->now_ns - at->ewma_at_ns : 0;

    if (took > at->ewma_ns) {
        set_latency(w, at, took);
    } else {
        /* exp(-x) is about 1 - x for small x: saves exp() for busy endpoints */
        double x = (double)age / DECAY_NS;
        double keep = x < 0.01 ? 1 - x : exp(-x);

        set_latency(w, at, at->ewma_ns * keep + took * (1 - keep));
    }
    at->failure_cost_ns = 0;
}

void
balance_observe_error(struct worker *w, const struct endpoint *e, uint64_t took_ns)
{
    struct endpoint_state *at = worker_endpoint(w, e);

    if ((double)took_ns > decayed(at->ewma_ns, at->ewma_at_ns, w->loop->now_ns, DECAY_NS))
        set_latency(w, at, (double)took_ns);
}

void
balance_succeeded(struct worker *w, const struct endpoint *e)
{
    atomic_store_explicit(&worker_tracker(w, e)->succeeded_ms, w->loop->now_ms,
                          memory_order_relaxed);
}

/* A failed connect, or a connection that closes before the response, costs as much as a response of
 * FAILED_NS. Other endpoints are preferred until the cost has decayed (failure_cost()) or a
 * request succeeds. Each further failure doubles it: a dead endpoint must keep a higher cost than a
 * live one that is slow because it carries all the load. The cost is separate from the latency, so
 * that an endpoint that works again is not avoided for minutes. */
#define FAILED_NS 1e9
#define FAILED_MAX_NS 64e9

void
balance_failed(struct worker *w, const struct endpoint *e, uint64_t started_ns)
{
    struct endpoint_state *at = worker_endpoint(w, e);

    GS_ASSERT(started_ns <= w->loop->now_ns);
    if (at->failure_cost_ns > 0 && started_ns <= at->failed_at_ns)
        return; /* the attempt began before the last failure, so the cause is probably the same */
    balance_count(w, at, BALANCE_FAILURE);
    at->failure_cost_ns = fmin(fmax(at->failure_cost_ns * 2, FAILED_NS), FAILED_MAX_NS);
    at->failed_at_ns = w->loop->now_ns;
    GS_ASSERT(at->failure_cost_ns >= FAILED_NS);
    GS_ASSERT(at->failure_cost_ns <= FAILED_MAX_NS);
}
