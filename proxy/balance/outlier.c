/* outlier.c - ejection of endpoints that fail. As in Envoy, an endpoint stays ejected longer each
 * time, and one earlier ejection is forgiven for each interval without a new one. There are three
 * differences from Envoy:
 *
 *   - When the ejection time is over, the endpoint does not get its normal traffic back at once.
 *     A single request tests it first.
 *   - The last usable endpoint of a subset is never ejected, whatever the configured limit on
 *     ejections, because its requests would have no better place to go.
 *   - Nor is an endpoint ejected if the others fail about as often. */
#include "proxy/balance/outlier.h"

#include <gossamer/limits/requests.h>

#include "proxy/balance/peers.h"

const char *
outlier_fault_text(enum outlier_fault f)
{
    static const char *const texts[] = { "5xx", "gateway", "local" };

    GS_ASSERT((size_t)f < GS_COUNT(texts));
    return texts[f];
}

/* ---- consecutive faults: three counts in one 64-bit word ---- */

#define COUNT_BITS 16
#define COUNT_MAX 0xffffu

static uint32_t
count_of(uint64_t faults, enum outlier_fault f)
{
    GS_ASSERT(f < OUTLIER_FAULTS);
    return (uint32_t)(faults >> (COUNT_BITS * f) & COUNT_MAX);
}

static uint64_t
incremented(uint64_t faults, enum outlier_fault f)
{
    return count_of(faults, f) == COUNT_MAX ? faults : faults + (UINT64_C(1) << (COUNT_BITS * f));
}

static uint64_t
cleared(uint64_t faults, enum outlier_fault f)
{
    return faults & ~((uint64_t)COUNT_MAX << (COUNT_BITS * f));
}

/* Returns the packed counts of consecutive faults after one more fault of the kind `f`. A local
 * fault is a failed connection, a reset or a timeout. Unless `split` is set, it also counts as if
 * the endpoint had responded with 503. */
static uint64_t
count_fault(uint64_t faults, enum outlier_fault f, bool split)
{
    switch (f) {
    case OUTLIER_5XX:
        return cleared(cleared(incremented(faults, OUTLIER_5XX), OUTLIER_GATEWAY), OUTLIER_LOCAL);
    case OUTLIER_GATEWAY:
        return cleared(incremented(incremented(faults, OUTLIER_5XX), OUTLIER_GATEWAY),
                       OUTLIER_LOCAL);
    case OUTLIER_LOCAL:
        faults = incremented(faults, OUTLIER_LOCAL);
        return split ? faults : incremented(incremented(faults, OUTLIER_5XX), OUTLIER_GATEWAY);
    case OUTLIER_FAULTS:
        break;
    }
    GS_UNREACHABLE("outlier fault");
}

static bool
reaches(uint32_t count, uint32_t threshold)
{
    return threshold > 0 && count >= threshold;
}

static bool
exceeds_threshold(const struct outlier_policy *policy, uint64_t faults)
{
    return reaches(count_of(faults, OUTLIER_5XX), policy->errors_5xx) ||
           reaches(count_of(faults, OUTLIER_GATEWAY), policy->errors_gateway) ||
           (policy->split && reaches(count_of(faults, OUTLIER_LOCAL), policy->errors_local));
}

bool
outlier_over_threshold(const struct outlier_policy *policy, const struct tracker *s)
{
    return exceeds_threshold(policy, atomic_load_explicit(&s->faults, memory_order_relaxed));
}

uint32_t
outlier_faults_in_a_row(const struct tracker *s)
{
    uint64_t faults = s->faults;

    return GS_MAX(count_of(faults, OUTLIER_5XX), count_of(faults, OUTLIER_LOCAL));
}

bool
outlier_is_disabled(const struct outlier_policy *policy)
{
    return policy->errors_5xx == 0 && policy->errors_gateway == 0 &&
           (!policy->split || policy->errors_local == 0);
}

/* Can faults of this kind lead to an ejection? */
static bool
fault_is_counted(const struct outlier_policy *policy, enum outlier_fault f)
{
    const struct outlier_policy after_one = {
        .errors_5xx = policy->errors_5xx > 0,
        .errors_gateway = policy->errors_gateway > 0,
        .errors_local = policy->errors_local > 0,
        .split = policy->split,
    };

    return exceeds_threshold(&after_one, count_fault(0, f, policy->split));
}

/* ---- ejection ---- */

static uint64_t
ejection_ms(const struct outlier_policy *policy, uint32_t ejections)
{
    uint64_t most = policy->base_ms > OUTLIER_MAX_MS ? policy->base_ms : OUTLIER_MAX_MS;

    GS_ASSERT(ejections > 0);
    GS_ASSERT(policy->base_ms > 0);
    return policy->base_ms < most / ejections ? policy->base_ms * ejections : most;
}

/* Earlier ejections, minus one for each interval since the endpoint was re-admitted. */
static uint32_t
remaining_ejections(const struct outlier_policy *policy, const struct tracker *s, uint64_t now_ms)
{
    uint64_t since = atomic_load_explicit(&s->readmitted_ms, memory_order_relaxed);
    uint32_t n = atomic_load_explicit(&s->ejections, memory_order_relaxed);
    uint64_t intervals = now_ms > since ? (now_ms - since) / policy->interval_ms : 0;

    GS_ASSERT(policy->interval_ms > 0);
    return n > intervals ? n - (uint32_t)intervals : 0;
}

/* Does the policy's limit (max_percent) allow one more ejection? One endpoint may be ejected even
 * if the percentage rounds down to 0, so that ejection works in small subsets too. But the last
 * usable endpoint is never ejected. Unreachable endpoints count neither as ejected nor as
 * usable. */
static bool
may_eject(const struct balancer *p, const struct outlier_policy *policy)
{
    uint32_t most = (uint32_t)((uint64_t)p->subset->count * policy->max_percent / 100);
    uint32_t ejected = 0, usable = 0;

    GS_ASSERT(policy->max_percent <= 100);
    for (uint32_t i = 0; i < p->subset->count; i++) {
        const struct tracker *s = trackers_at(p->trackers, p->subset->endpoints[i]->tracker);

        if (outlier_is_ejected(s))
            ejected++;
        else if (!tracker_is_unreachable(s))
            usable++;
    }
    return ejected < (most < 1 ? 1 : most) && usable > 1;
}

/* Ejects the endpoint if the limit allows it. Only one worker does so at a time, because two could
 * exceed the limit together. A worker never waits for the lock; the next fault tries again. */
enum outlier_result
outlier_eject(const struct balancer *p, const struct endpoint *e)
{
    const struct outlier_policy *policy = outlier_policy_of(p->subset);
    struct tracker *s = trackers_at(p->trackers, e->tracker);
    enum outlier_result result = OUTLIER_AT_LIMIT;
    uint64_t used = 0;
    uint32_t n;

    if (peers_fail_alike(p, e))
        return OUTLIER_WITHHELD;
    if (atomic_exchange_explicit(p->lock, true, memory_order_acquire))
        return OUTLIER_AT_LIMIT;
    if (outlier_is_ejected(s)) {
        result = OUTLIER_COUNTED;
    } else if (may_eject(p, policy)) {
        n = remaining_ejections(policy, s, p->now_ms) + 1;
        atomic_store_explicit(&s->ejections, n, memory_order_relaxed);
        atomic_store_explicit(&s->faults, 0, memory_order_relaxed);
        GS_ASSERT(atomic_compare_exchange_strong_explicit(
            &s->ejection, &used, ejection_word(p->now_ms + ejection_ms(policy, n), EJECTION_OUT),
            memory_order_release,
            memory_order_relaxed)); /* only the lock's owner changes `ejection` from 0 */
        result = OUTLIER_EJECTED;
    }
    atomic_store_explicit(p->lock, false, memory_order_release);
    return result;
}

enum outlier_result
outlier_fault(const struct balancer *p, const struct endpoint *e, enum outlier_fault f)
{
    const struct outlier_policy *policy = outlier_policy_of(p->subset);
    struct tracker *s = trackers_at(p->trackers, e->tracker);
    uint64_t was = atomic_load_explicit(&s->faults, memory_order_relaxed);
    uint64_t now;

    /* The subset may have no endpoints, because a session or a task also reaches an instance with
     * the weight 0. Then may_eject() refuses. */
    do {
        now = count_fault(was, f, policy->split);
    } while (!atomic_compare_exchange_weak_explicit(&s->faults, &was, now, memory_order_relaxed,
                                                    memory_order_relaxed));
    if (!exceeds_threshold(policy, now) || outlier_is_ejected(s))
        return OUTLIER_COUNTED;
    return outlier_eject(p, e);
}

/* An endpoint that returns keeps its error rates, because quick errors would otherwise attract
 * calls. */
uint32_t
outlier_review(const struct balancer *p)
{
    uint32_t ended = 0;

    for (uint32_t i = 0; i < p->subset->count; i++) {
        const struct endpoint *e = p->subset->endpoints[i];
        struct tracker *s = trackers_at(p->trackers, e->tracker);
        uint64_t was = atomic_load_explicit(&s->ejection, memory_order_relaxed);

        if (was != 0 && peers_fail_alike(p, e) &&
            atomic_compare_exchange_strong(&s->ejection, &was, 0)) {
            atomic_store_explicit(&s->ejections, 0, memory_order_relaxed);
            ended++;
        }
    }
    return ended;
}

/* ---- reports of other nodes ---- */

void
outlier_counts(const struct subset *subset, const struct tracker *s, enum outlier_fault f,
               uint8_t out[OUTLIER_FAULTS])
{
    uint64_t faults = count_fault(atomic_load_explicit(&s->faults, memory_order_relaxed), f,
                                  outlier_policy_of(subset)->split);

    for (enum outlier_fault k = 0; k < OUTLIER_FAULTS; k++)
        out[k] = count_of(faults, k) < EVIDENCE_FAILURES ? (uint8_t)count_of(faults, k)
                                                         : EVIDENCE_FAILURES;
}

bool
outlier_agrees(const struct balancer *p, const struct tracker *s, const struct reported *r)
{
    const struct outlier_policy *policy = outlier_policy_of(p->subset);
    uint64_t own = atomic_load_explicit(&s->faults, memory_order_relaxed);
    uint64_t all = 0;

    for (enum outlier_fault f = 0; f < OUTLIER_FAULTS; f++) {
        uint64_t n = count_of(own, f);

        if (n > 0 || r->observers[f] >= 2)
            n += r->failures[f];
        all |= (n < COUNT_MAX ? n : COUNT_MAX) << (COUNT_BITS * f);
    }
    return exceeds_threshold(policy, all) && may_eject(p, policy);
}

/* ---- trials ---- */

bool
outlier_trial_start(const struct balancer *p, struct tracker *s, bool early,
                    struct outlier_trial *trial)
{
    const struct outlier_policy *policy = outlier_policy_of(p->subset);
    uint64_t was = atomic_load_explicit(&s->ejection, memory_order_acquire);
    bool over = ejection_until_ms(was) <= p->now_ms;
    uint32_t n = atomic_load_explicit(&s->ejections, memory_order_relaxed);
    uint64_t token;

    GS_ASSERT(trial->token == 0);
    if (was == 0 || !(over || (early && !(was & EJECTION_TRIED))))
        return false;
    token = ejection_word(p->now_ms + ejection_ms(policy, n > 0 ? n : 1), EJECTION_TRIED);
    if (token == was || !atomic_compare_exchange_strong_explicit(
                            &s->ejection, &was, token, memory_order_acq_rel, memory_order_relaxed))
        return false;
    *trial = (struct outlier_trial){ .token = token, .before = was };
    return true;
}

/* Ends the trial, and sets tracker.ejection to `becomes`. Returns false if the trial took so long
 * that another one has replaced it. */
static bool
finish_trial(struct tracker *s, struct outlier_trial *trial, uint64_t becomes)
{
    uint64_t token = trial->token;

    GS_ASSERT(token & EJECTION_TRIED);
    *trial = (struct outlier_trial){ .token = 0 };
    return atomic_compare_exchange_strong_explicit(&s->ejection, &token, becomes,
                                                   memory_order_acq_rel, memory_order_relaxed);
}

bool
outlier_trial_succeeded(struct tracker *s, struct outlier_trial *trial, uint64_t now_ms)
{
    uint64_t running = atomic_load_explicit(&s->ejection, memory_order_acquire);

    /* If calls take longer than the ejection time, each trial is replaced before it ends. Its
     * success must still count, or the endpoint would never return. */
    if (running & EJECTION_TRIED)
        trial->token = running;
    if (!finish_trial(s, trial, 0))
        return false;
    atomic_store_explicit(&s->faults, 0, memory_order_relaxed);
    atomic_store_explicit(&s->readmitted_ms, now_ms, memory_order_relaxed);
    return true;
}

bool
outlier_trial_failed(const struct balancer *p, struct tracker *s, struct outlier_trial *trial,
                     enum outlier_fault f)
{
    const struct outlier_policy *policy = outlier_policy_of(p->subset);
    uint32_t n = atomic_load_explicit(&s->ejections, memory_order_relaxed);
    uint64_t until_ms = ejection_until_ms(trial->before);

    if (!fault_is_counted(policy, f)) {
        (void)outlier_trial_succeeded(s, trial, p->now_ms);
        return false;
    }
    /* The trial was made before the ejection time was over, so its failure does not prolong the
     * ejection. */
    if (until_ms > p->now_ms) {
        (void)finish_trial(s, trial, ejection_word(until_ms, EJECTION_OUT));
        return false;
    }
    n += n < UINT32_MAX;
    until_ms = p->now_ms + ejection_ms(policy, n);
    if (!finish_trial(s, trial, ejection_word(until_ms, EJECTION_OUT)))
        return false;
    atomic_store_explicit(&s->ejections, n, memory_order_relaxed);
    atomic_store_explicit(&s->faults, 0, memory_order_relaxed);
    return true;
}

void
outlier_trial_cancelled(struct tracker *s, struct outlier_trial *trial)
{
    uint64_t until_ms = ejection_until_ms(trial->before);

    GS_ASSERT(trial->before != 0);
    (void)finish_trial(s, trial, ejection_word(until_ms, EJECTION_OUT));
}

void
outlier_trial_postponed(struct tracker *s, struct outlier_trial *trial, uint64_t again_ms)
{
    uint64_t until_ms = ejection_until_ms(trial->before);

    GS_ASSERT(trial->before != 0);
    (void)finish_trial(s, trial,
                       ejection_word(until_ms > again_ms ? until_ms : again_ms, EJECTION_OUT));
}
