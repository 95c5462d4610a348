/* latency.h - how long calls take: on average, and without a queue (the *baseline*).
 *
 * Each endpoint has a record for all its calls. But a service may answer /status in 20 ms and
 * /invoke in 6 s, and beside one figure for both, each call of /invoke would look delayed. So a
 * table has a further record for each endpoint and kind of call. Without that, polls hide an
 * overload and a hang (two scenarios of tests/sim/node/overload.c).
 *
 * All workers add to the same records, because at a low rate none would see enough calls alone. */
#pragma once

#include <gossamer/limits/requests.h>
#include <gossamer/trackers.h>

struct latency_kinds { /* initially all zero */
    struct latency_kind {
        _Atomic uint64_t key; /* a hash of the endpoint and the kind */
        struct latency_record record;
    } items[LATENCY_KINDS_MAX];
};

/* first_ms is the wait for the first content, which differs from took_ms only for a stream. */
void latency_add(struct latency_record *r, double took_ms, double first_ms, uint64_t now_ms);
/* Are there enough recent samples to compare the endpoint with another? */
bool latency_is_known(const struct latency_record *r, uint64_t now_ms);
/* Returns how many times slower `a` at least is than `b`. The result is below 1 if `a` is the
 * faster one, and exactly 1 if the samples prove neither. One question to an agent takes a second,
 * and the next one a minute, so only a difference that chance does not explain counts. */
double latency_ratio(const struct latency_record *a, const struct latency_record *b,
                     uint64_t now_ms);

/* Returns the record with this key, which may be new, or NULL if the table has no room for it. */
struct latency_record *latency_claim_kind(struct latency_kinds *all, uint64_t key, uint64_t now_ms);
/* Returns NULL if the table has no record with this key. */
const struct latency_record *latency_find_kind(const struct latency_kinds *all, uint64_t key);
