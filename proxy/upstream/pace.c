/* pace.c - keeps a moving mean of the durations of calls, and the lowest value that it has had. Two
 * workers that write at once can lose one sample, which does no harm. */
#include "proxy/upstream/pace.h"

#include <math.h>

#define SAMPLES_MIN 3     /* fewer prove nothing */
#define SAMPLES_MAX 32    /* the mean covers about this many */
#define ASSUMED_SAMPLES 2 /* a few samples may agree by chance, so add some that differ widely */
#define HOP_MS 2          /* added to each duration, so that a hop in the network counts little */
/* A service may become slower for good, as after a release. So the calm time follows a higher mean,
 * but so slowly that an overload of a few minutes does not become the norm. */
#define CALM_DOUBLES_MS 600000.0
#define WAYS 4         /* the places in the table at which a key may be */
#define KEPT_MS 600000 /* a record that has been used this recently is not replaced */

void
pace_add(struct pace_record *r, double took_ms, uint64_t now_ms)
{
    double weight = fmin(r->weight + 1, SAMPLES_MAX), sample = took_ms + HOP_MS;
    double step = (sample - r->mean_ms) / weight, mean = r->mean_ms + step;
    double variance = (1 - 1 / weight) * (r->variance + step * (sample - r->mean_ms));
    double quiet_ms = fmax((double)now_ms - (double)r->at_ms, 0);
    /* The lowest of many means is too low by chance, so each one counts with its standard error. */
    double calm = mean + sqrt((variance * weight + ASSUMED_SAMPLES * mean * mean) /
                              (weight - 1 + ASSUMED_SAMPLES) / weight);

    /* The first calls are often a test or come from a cache, so they set no lasting minimum. */
    if (r->weight == SAMPLES_MAX && r->calm_ms > 0 && calm > r->calm_ms)
        r->calm_ms = fmin(calm, r->calm_ms * exp2(fmin(quiet_ms / CALM_DOUBLES_MS, 64)));
    else if (weight >= SAMPLES_MIN)
        r->calm_ms = calm;
    r->weight = (float)weight;
    r->mean_ms = (float)mean;
    r->variance = (float)variance;
    r->last_ms = (float)sample;
    r->at_ms = now_ms;
}

/* A caller can invent any number of kinds, but few of them get three answers. So a new kind
 * replaces only one that has proved nothing yet, or that has not been seen for a while. */
struct pace_record *
pace_claim_kind(struct pace_kinds *all, uint64_t key, uint64_t now_ms)
{
    struct pace_kind *oldest = NULL;

    for (uint64_t way = 0; way < WAYS; way++) {
        struct pace_kind *k = &all->items[(key + way) % TROUBLE_KINDS_MAX];
        bool may_go = k->record.calm_ms == 0 || k->record.at_ms + KEPT_MS < now_ms;

        if (k->key == key)
            return &k->record;
        if (may_go && (!oldest || k->record.at_ms < oldest->record.at_ms))
            oldest = k;
    }
    if (!oldest)
        return NULL;
    oldest->record.calm_ms = 0;
    oldest->record.weight = 0;
    oldest->key = key;
    return &oldest->record;
}

void
pace_add_kind(struct pace_kinds *all, uint64_t key, double took_ms, uint64_t now_ms)
{
    struct pace_record *r = pace_claim_kind(all, key, now_ms);

    if (r)
        pace_add(r, took_ms, now_ms);
}

const struct pace_record *
pace_find_record(const struct pace_kinds *all, uint64_t key)
{
    for (uint64_t way = 0; way < WAYS; way++) {
        const struct pace_kind *k = &all->items[(key + way) % TROUBLE_KINDS_MAX];

        if (k->key == key)
            return &k->record;
    }
    return NULL;
}

const struct pace_record *
pace_find_kind(const struct pace_kinds *all, uint64_t key)
{
    const struct pace_record *r = pace_find_record(all, key);

    return r && r->calm_ms > 0 ? r : NULL;
}
