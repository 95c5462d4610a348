/* latency.c - keeps a moving mean and variance of the logarithm of an endpoint's latencies. Their
 * tail is heavy, so without the logarithm, one long call would dominate both. Two workers that
 * write at once can lose one sample, which does no harm. */
#include "proxy/upstream/latency.h"

#include <math.h>

#define SAMPLES_MIN 3     /* fewer prove nothing */
#define SAMPLES_MAX 32    /* the averages cover about this many */
#define FADE_MS 3600000.0 /* the time constant with which the samples lose their weight */
#define TRUSTED_MS 60000  /* samples are trusted for at least this long; see is_stale() */
#define OFFSET_NS 2e6     /* added to each latency, so that a hop in the network counts little */
#define ASSUMED_SAMPLES 2 /* a few samples may agree by chance, so add some with a variance of 1 */
#define DEVIATIONS 2      /* so many standard errors of a difference are put down to chance */
#define RATIO_MIN 1.25    /* a smaller difference counts as none */
/* Even a far slower endpoint takes a part of a large burst. But it must lose against a quick one
 * that fails now and then, whose load balance.c counts up to eight times. */
#define RATIO_MAX 10

static double
weight_of(const struct latency_record *r, uint64_t now_ms)
{
    uint64_t at_ms = r->at_ms;

    return now_ms < at_ms + 1000 ? r->weight : r->weight * exp(-(double)(now_ms - at_ms) / FADE_MS);
}

static double
quiet_ms(const struct latency_record *r, uint64_t now_ms)
{
    return fmax((double)now_ms - (double)r->at_ms, 0);
}

/* Samples are trusted for about as long as it took to collect them. An instance that was slow for
 * half a minute may well be fine two minutes later, but hardly one that has been so for an hour. */
static bool
is_stale(const struct latency_record *r, uint64_t now_ms)
{
    return quiet_ms(r, now_ms) > fmax(2 * r->age_ms, TRUSTED_MS);
}

void
latency_add(struct latency_record *r, uint64_t took_ns, uint64_t waited_ns, uint64_t now_ms)
{
    double weight = fmin(weight_of(r, now_ms) + 1, SAMPLES_MAX);
    double sample = log((double)took_ns + OFFSET_NS), mean = r->mean;
    double wait = waited_ns == took_ns ? sample : log((double)waited_ns + OFFSET_NS);
    double step = (sample - mean) / weight;

    r->variance = (float)((1 - 1 / weight) * (r->variance + step * (sample - mean)));
    r->mean = (float)(mean + step);
    r->mean_wait = (float)(r->mean_wait + (wait - r->mean_wait) / weight);
    r->last = (float)sample;
    r->weight = (float)weight;
    r->age_ms = (float)((1 - 1 / weight) * (r->age_ms + quiet_ms(r, now_ms)));
    r->at_ms = now_ms;
}

double
latency_usual_ns(const struct latency_record *r)
{
    return r->weight > 0 ? exp(r->mean) : 0;
}

double
latency_usual_wait_ns(const struct latency_record *r)
{
    return r->weight > 0 ? exp(r->mean_wait) : 0;
}

bool
latency_is_known(const struct latency_record *r, uint64_t now_ms)
{
    return weight_of(r, now_ms) >= SAMPLES_MIN && !is_stale(r, now_ms);
}

/* Returns the square of the standard error of the mean. */
static double
squared_error(const struct latency_record *r, double weight)
{
    return (r->variance * weight + ASSUMED_SAMPLES) / (weight - 1 + ASSUMED_SAMPLES) / weight;
}

static double
proven_ratio(const struct latency_record *slow, const struct latency_record *fast, uint64_t now_ms)
{
    double slow_weight, fast_weight, error, difference = slow->mean - fast->mean;

    /* A slow endpoint gets few calls, so its mean would take long to show that it has recovered.
     * If its last call was about as quick as the other's, it gets the benefit of the doubt. */
    if (difference < log(RATIO_MIN) || slow->last - fast->mean < log(RATIO_MIN))
        return 1;
    slow_weight = weight_of(slow, now_ms);
    fast_weight = weight_of(fast, now_ms);
    if (slow_weight < SAMPLES_MIN || fast_weight < SAMPLES_MIN || is_stale(slow, now_ms))
        return 1;
    error = sqrt(squared_error(slow, slow_weight) + squared_error(fast, fast_weight));
    return fmin(exp(fmax(difference - DEVIATIONS * error, 0)), RATIO_MAX);
}

double
latency_ratio(const struct latency_record *a, const struct latency_record *b, uint64_t now_ms)
{
    return a->mean > b->mean ? proven_ratio(a, b, now_ms) : 1 / proven_ratio(b, a, now_ms);
}
