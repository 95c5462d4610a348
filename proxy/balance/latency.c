/* latency.c - keeps a moving mean and variance of the durations of calls, and the lowest value that
 * the mean has had. Two workers that write at once can lose one sample, which does no harm. */
#include "proxy/balance/latency.h"

#include <math.h>

#define SAMPLES_MIN 3     /* fewer prove nothing */
#define SAMPLES_MAX 32    /* the mean covers about this many */
#define ASSUMED_SAMPLES 2 /* a few samples may agree by chance, so add some that differ widely */
/* A service may become slower for good, as after a release. So the baseline follows a higher mean,
 * but so slowly that an overload of a few minutes does not become the norm. A kind that has not
 * been called for this long may be replaced. */
#define BASELINE_DOUBLES_MS 600000
#define TRUSTED_MS 60000 /* samples are trusted for at least this long; see latency_is_known() */
#define DEVIATIONS 2     /* so many standard errors of a difference are put down to chance */
#define RATIO_MIN 1.25   /* a smaller difference counts as none */
/* Even a far slower endpoint takes a part of a large burst. But it must lose against a quick one
 * that fails now and then, whose load pick.c counts up to eight times. */
#define RATIO_MAX 10
#define WAYS 4 /* the places in the table at which a key may be */

static double
quiet_ms(const struct latency_record *r, uint64_t now_ms)
{
    return fmax((double)now_ms - (double)r->at_ms, 0);
}

/* Returns the standard error of the mean, as a share of it. */
static double
relative_error(const struct latency_record *r)
{
    double weight = r->weight, mean = r->mean_ms;

    return sqrt((r->variance / (mean * mean) * weight + ASSUMED_SAMPLES) /
                (weight - 1 + ASSUMED_SAMPLES) / weight);
}

/* The lowest of many means is too low by chance, so each one counts with its error. The first calls
 * are often a test or come from a cache, so they set no lasting minimum. And the quick calls of a
 * burst end first, so those that were still open at a new minimum may correct it. */
static void
update_baseline(struct latency_record *r, bool was_full, double took_ms, uint64_t now_ms)
{
    double baseline = r->mean_ms * (1 + relative_error(r));

    if (r->weight < SAMPLES_MIN)
        return;
    if (!was_full || baseline <= r->baseline_ms)
        r->lowered_ms = now_ms;
    else if ((double)now_ms - took_ms > (double)r->lowered_ms && r->baseline_ms > 0)
        baseline = fmin(baseline,
                        r->baseline_ms * exp2(fmin(quiet_ms(r, now_ms) / BASELINE_DOUBLES_MS, 64)));
    r->baseline_ms = baseline;
}

void
latency_add(struct latency_record *r, double took_ms, double first_ms, uint64_t now_ms)
{
    bool was_full = r->weight == SAMPLES_MAX;
    double weight = fmin(r->weight + 1, SAMPLES_MAX), kept = 1 - 1 / weight;
    double sample = took_ms + LATENCY_HOP_MS, off = sample - r->mean_ms;

    r->weight = (float)weight;
    r->mean_ms = (float)(sample - kept * off);
    r->variance = (float)(kept * (r->variance + off * off / weight));
    r->first_ms = (float)(kept * r->first_ms + (first_ms + LATENCY_HOP_MS) / weight);
    r->age_ms = (float)(kept * (r->age_ms + quiet_ms(r, now_ms)));
    r->last_ms = (float)sample;
    update_baseline(r, was_full, took_ms, now_ms);
    r->at_ms = now_ms;
}

/* Samples are trusted for about as long as it took to collect them. An instance that was slow for
 * half a minute may well be fine two minutes later, but hardly one that has been so for an hour. */
bool
latency_is_known(const struct latency_record *r, uint64_t now_ms)
{
    return r->weight >= SAMPLES_MIN && quiet_ms(r, now_ms) <= fmax(2 * r->age_ms, TRUSTED_MS);
}

/* A slow endpoint gets few calls, so its mean would take long to show that it has recovered. If its
 * last call was about as quick as the other's, it gets the benefit of the doubt. */
static double
proven_ratio(const struct latency_record *slow, const struct latency_record *fast, uint64_t now_ms)
{
    double slow_ms = slow->mean_ms, fast_ms = fast->mean_ms, error;

    if (slow_ms < RATIO_MIN * fast_ms || slow->last_ms < RATIO_MIN * fast_ms ||
        fast->weight < SAMPLES_MIN || !latency_is_known(slow, now_ms))
        return 1;
    error = hypot(relative_error(slow), relative_error(fast));
    return fmin(fmax(slow_ms / fast_ms * exp(-DEVIATIONS * error), 1), RATIO_MAX);
}

double
latency_ratio(const struct latency_record *a, const struct latency_record *b, uint64_t now_ms)
{
    return a->mean_ms > b->mean_ms ? proven_ratio(a, b, now_ms) : 1 / proven_ratio(b, a, now_ms);
}

/* ---- kinds ---- */

/* A caller can invent any number of kinds, but few of them get three answers. So a new kind
 * replaces only one that has proved nothing yet, or that has not been seen for a while. */
struct latency_record *
latency_claim_kind(struct latency_kinds *all, uint64_t key, uint64_t now_ms)
{
    struct latency_kind *oldest = NULL;

    for (uint64_t way = 0; way < WAYS; way++) {
        struct latency_kind *k = &all->items[(key + way) % LATENCY_KINDS_MAX];
        bool may_go = k->record.baseline_ms == 0 || k->record.at_ms + BASELINE_DOUBLES_MS < now_ms;

        if (k->key == key)
            return &k->record;
        if (may_go && (!oldest || k->record.at_ms < oldest->record.at_ms))
            oldest = k;
    }
    if (!oldest)
        return NULL;
    oldest->record.baseline_ms = 0;
    oldest->record.weight = 0;
    oldest->key = key;
    return &oldest->record;
}

const struct latency_record *
latency_find_kind(const struct latency_kinds *all, uint64_t key)
{
    for (uint64_t way = 0; way < WAYS; way++) {
        const struct latency_kind *k = &all->items[(key + way) % LATENCY_KINDS_MAX];

        if (k->key == key)
            return &k->record;
    }
    return NULL;
}
