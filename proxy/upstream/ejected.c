/* ejected.c - picks an endpoint when some are ejected (outlier.h), unreachable (reach.c) or were
 * already tried for this request. Otherwise balance.c picks.
 *
 * It picks the first of these that exists:
 *
 *   1. The better one of two usable endpoints. Sometimes that one fails too, and only the limit on
 *      ejections keeps it in use, or it is full. Then a first attempt may instead test an ejected
 *      endpoint before its time is over, once per OUTLIER_RETRY_MS.
 *   2. For a retry, an endpoint that the request has already tried, if that usually works. One 503
 *      or 429 there is no reason to prefer an endpoint that has failed five times in a row.
 *   3. An endpoint in a cool-down, the pause that it has asked for with Retry-After (cooling.h).
 *      A first attempt takes the least busy one, and a retry the one whose pause ends next.
 *   4. The endpoint whose ejection ends next, because a bad endpoint is better than none. */
#include <math.h>

#include "proxy/state/local.h"
#include "proxy/upstream/balance.h"
#include "proxy/upstream/judgement.h"

#define CALLS_PER_TRIAL 10 /* see may_spare_refusing() */

/* The result of a random draw of two endpoints from all those passed to add_candidate(). An
 * endpoint's chance is proportional to its weight times its score, which falls with recent errors.
 * endpoints[0] is the one that was drawn first. */
struct best_two {
    const struct endpoint *endpoints[2];
    double key[2];
    uint32_t count; /* how many were added */
};

struct candidates { /* the endpoints of a subset that were not tried yet */
    /* Drawn from all of these endpoints, including ejected ones. It leaves out those that are
     * unreachable, or are only waiting out a Retry-After. */
    struct best_two all;
    struct best_two usable;
    struct best_two local; /* the usable ones on this node */
    struct best_two unreachable;
    const struct endpoint *next_ejected; /* the ejected one whose time ends first */
    uint64_t next_until_ms;
    /* The best of the endpoints that have a cool-down (Retry-After) but are not ejected, and the
     * end of that cool-down. */
    const struct endpoint *next_cooling;
    uint64_t cooling_until_ms;
    /* The number of endpoints that are neither ejected nor unreachable, including those that were
     * tried. */
    uint32_t usable_count;
};

/* Gives each endpoint the random key log(random) / weight, and keeps the two with the greatest
 * keys. That equals a weighted draw of two endpoints without replacement (Efraimidis and Spirakis,
 * 2006). */
static void
add_candidate(struct worker *w, const struct subset *s, struct best_two *t,
              const struct endpoint *e)
{
    double random = (gs_rng_below(&w->loop->rng, UINT32_MAX) + 1.0) / UINT32_MAX; /* never 0 */
    double key = log(random) / ((s->cumulative_weight ? e->weight : 1) * balance_score(w, s, e));
    bool first = t->count == 0 || key > t->key[0];

    GS_ASSERT(key <= 0);
    if (first) {
        t->endpoints[1] = t->endpoints[0];
        t->key[1] = t->key[0];
    }
    if (first || t->count == 1 || key > t->key[1]) {
        t->endpoints[!first] = e;
        t->key[!first] = key;
    }
    t->count++;
}

static bool
has_model(const struct tried *request, const struct endpoint *e)
{
    return !request->model || endpoint_serves(e, request->model);
}

/* Instances that share a provider's quota all send Retry-After together, and may well recover
 * sooner. If the one whose pause ends first got all calls meanwhile, a burst would overload it. But
 * a retry has just been refused, and has waited for that very endpoint. */
static bool
is_best_cooling(struct worker *w, const struct endpoint *e, uint64_t until_ms,
                const struct tried *tried, const struct candidates *c)
{
    if (!c->next_cooling)
        return true;
    if (tried->count == 0 && worker_active(w, e) != worker_active(w, c->next_cooling))
        return worker_active(w, e) < worker_active(w, c->next_cooling);
    return until_ms < c->cooling_until_ms;
}

static void
classify(struct worker *w, const struct subset *s, const struct endpoint *e,
         const struct tried *tried, struct candidates *c)
{
    const struct tracker *tracker = worker_tracker(w, e);
    uint64_t ejection = atomic_load_explicit(&tracker->ejection, memory_order_relaxed);
    bool unreachable = tracker_is_unreachable(tracker);
    uint64_t cooling_ms = cooling_until_ms(w, e, tried);
    bool is_only_cooling = cooling_ms > 0 && ejection == 0 && !unreachable;

    c->usable_count += ejection == 0 && !unreachable;
    /* After a wait for Retry-After, another request may have extended that cool-down a little. */
    if (tried_has(tried, e) && !(tried->limited && is_only_cooling && has_model(tried, e)))
        return;
    if (unreachable) {
        add_candidate(w, s, &c->unreachable, e);
        return;
    }
    if (is_only_cooling) {
        if (is_best_cooling(w, e, cooling_ms, tried, c)) {
            c->next_cooling = e;
            c->cooling_until_ms = cooling_ms;
        }
        return;
    }
    /* If an ejected endpoint also has a cool-down (Retry-After) that ends later, treat it as
     * ejected until then, so that it gets no trial request before. */
    if (cooling_ms > ejection_until_ms(ejection))
        ejection = ejection_word(cooling_ms, EJECTION_OUT);
    add_candidate(w, s, &c->all, e);
    if (ejection == 0) {
        add_candidate(w, s, &c->usable, e);
        if (e->local)
            add_candidate(w, s, &c->local, e);
    } else if (!c->next_ejected || ejection_until_ms(ejection) < c->next_until_ms) {
        c->next_ejected = e;
        c->next_until_ms = ejection_until_ms(ejection);
    }
}

static struct candidates
find_candidates(struct worker *w, const struct subset *s, const struct tried *tried)
{
    struct candidates c = { .usable_count = 0 };

    for (uint32_t i = 0; i < s->count; i++)
        classify(w, s, s->endpoints[i], tried, &c);
    GS_ASSERT(c.usable_count <= s->count);
    GS_ASSERT(c.usable.count <= c.all.count);
    return c;
}

static const struct endpoint *
better(struct worker *w, const struct subset *s, const struct best_two *t)
{
    GS_ASSERT(t->count > 0);
    return t->count == 1 ? t->endpoints[0] : balance_better(w, s, t->endpoints[0], t->endpoints[1]);
}

/* Each call that a full instance refuses with 429 is lost, although it is no fault. So it pays to
 * find out soon that an ejected one is back. But that one may still be broken, so only a few calls
 * may try. */
static bool
may_spare_refusing(struct worker *w, const struct endpoint *e)
{
    const struct judgement_record *r = &worker_endpoint(w, e)->evidence->judgement;

    return judgement_shares(r, w->loop->now_ms).refused >= JUDGEMENT_OFTEN &&
           !w->root->settings.is_unprotected && gs_rng_below(&w->loop->rng, CALLS_PER_TRIAL) == 0;
}

/* May `ejected` get a trial request before its ejection time is over? That is allowed, at most once
 * per OUTLIER_RETRY_MS, if the endpoint `usable` has enough faults for an ejection too, or often
 * refuses calls. */
static bool
may_try_early(struct worker *w, const struct outlier_policy *policy, const struct endpoint *usable,
              const struct endpoint *ejected)
{
    struct endpoint_state *at;

    if (!outlier_over_threshold(policy, worker_tracker(w, usable)) &&
        !may_spare_refusing(w, usable))
        return false;
    at = worker_endpoint(w, ejected);
    if (w->loop->now_ms - at->early_trial_ms < OUTLIER_RETRY_MS)
        return false;
    at->early_trial_ms = w->loop->now_ms;
    return true;
}

static bool
tried_unreachable_node(const struct worker *w, const struct tried *tried)
{
    return GS_ANY(i, tried->count,
                  tracker_is_unreachable(trackers_at(w->root->trackers, tried->trackers[i])));
}

bool
ejected_prefers_local(const struct worker *w, const struct subset *s, const struct tried *tried)
{
    if (!tried_unreachable_node(w, tried))
        return false;
    for (uint32_t i = 0; i < s->count; i++) {
        const struct endpoint *e = s->endpoints[i];

        if (e->local && balance_may_use(w, e, tried))
            return true;
    }
    return false;
}

/* Use an endpoint that is ejected or unreachable. */
static const struct endpoint *
panic_pick(struct worker *w, const struct endpoint *e)
{
    counter_add(&w->counters.panics, 1);
    return e;
}

/* Returns the first usable endpoint from index `from` on, wrapping around, or NULL. It may have
 * been tried already. */
static const struct endpoint *
find_usable(const struct worker *w, const struct subset *s, const struct tried *tried,
            uint32_t from)
{
    for (uint32_t i = 0; i < s->count; i++) {
        const struct endpoint *e = s->endpoints[(from + i) % s->count];

        if (has_model(tried, e) && !balance_avoids(w, e, tried))
            return e;
    }
    return NULL;
}

bool
ejected_has_usable(const struct worker *w, const struct subset *s, const struct tried *tried)
{
    return find_usable(w, s, tried, 0) != NULL;
}

static const struct endpoint *
pick_again(struct worker *w, const struct subset *s, const struct tried *tried)
{
    uint32_t from = gs_rng_below(&w->loop->rng, s->count);
    const struct endpoint *e = find_usable(w, s, tried, from);

    return e ? e : s->endpoints[from];
}

const struct endpoint *
ejected_pick(struct worker *w, const struct subset *s, const struct tried *tried,
             struct outlier_trial *trial)
{
    const struct outlier_policy *policy = outlier_policy_of(s);
    struct outlier_context context = worker_outlier_context(w, s);
    struct candidates c = find_candidates(w, s, tried);
    const struct endpoint *e;

    GS_ASSERT(s->count > 0);
    GS_ASSERT(trial->token == 0);
    if (c.usable.count == 0 && (tried->limited || tried->may_return)) {
        e = find_usable(w, s, tried, gs_rng_below(&w->loop->rng, s->count));
        if (e && (tried->limited || !outlier_over_threshold(policy, worker_tracker(w, e))))
            return e;
    }
    if (c.all.count == 0 && c.next_cooling)
        return c.next_cooling;
    if (c.all.count == 0 && c.unreachable.count > 0)
        return panic_pick(w, better(w, s, &c.unreachable));
    if (c.all.count == 0) /* all were tried */
        return pick_again(w, s, tried);
    if (outlier_is_disabled(policy))
        return better(w, s, &c.all);
    if ((uint64_t)c.usable_count * 100 < (uint64_t)policy->min_health_percent * s->count) {
        e = better(w, s, &c.all);
        return outlier_is_ejected(worker_tracker(w, e)) ? panic_pick(w, e) : e;
    }
    if (c.usable.count == 0 && !c.next_cooling) {
        if (outlier_trial_start(&context, worker_tracker(w, c.next_ejected), true, trial))
            return c.next_ejected;
        return panic_pick(w, c.next_ejected);
    }
    if (c.local.count > 0 && tried_unreachable_node(w, tried))
        return better(w, s, &c.local);
    e = c.usable.count > 0 ? better(w, s, &c.usable) : c.next_cooling;
    if (!c.next_ejected || tried->count > 0)
        return e;
    if (cooling_until_ms(w, c.next_ejected, tried) == 0 &&
        may_try_early(w, policy, e, c.next_ejected) &&
        outlier_trial_start(&context, worker_tracker(w, c.next_ejected), true, trial))
        return c.next_ejected;
    return e;
}
