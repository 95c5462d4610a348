/* pace.h - knows how long whole calls take at an endpoint while it is *calm*, that is, while it has
 * no queue. The judgement (judgement.h) needs that to decide which calls are late.
 *
 * Suppose that a service answers /status in 20 ms, and /invoke in 6 s. Beside one figure for both,
 * each ordinary call of /invoke would look late. So an endpoint has a record for each kind of call,
 * and one for all of them, which stands in for the kinds that it has not seen yet.
 *
 * Calls of one kind can differ as much, for example if some come from a cache. So unlike latency.h,
 * this uses the arithmetic mean: at most a third of any calls can take three times their mean
 * (Markov's inequality), and the judgement needs half of them.
 *
 * Any thread may call these functions. */
#pragma once

#include <gossamer/limits/requests.h>
#include <gossamer/trackers.h>

struct pace_kinds { /* initially all zero */
    struct pace_kind {
        _Atomic uint64_t key; /* a hash of the endpoint and the kind */
        struct pace_record record;
    } items[TROUBLE_KINDS_MAX];
};

void pace_add(struct pace_record *r, double took_ms, uint64_t now_ms);
/* Returns calm_ms, or the mean if that is lower. A node that starts during an overload sees only a
 * few answers from the queue. With its margin for chance, calm_ms then exceeds the callers'
 * patience, which no mean of answered calls does. */
static inline double
pace_usual_ms(const struct pace_record *r)
{
    return GS_MIN((double)r->calm_ms, (double)r->mean_ms);
}

/* Returns the record with this key, which may be new, or NULL if the table has no room for it. */
struct pace_record *pace_claim_kind(struct pace_kinds *all, uint64_t key, uint64_t now_ms);
/* Adds the call to the record with this key, unless the table has no room for that. */
void pace_add_kind(struct pace_kinds *all, uint64_t key, double took_ms, uint64_t now_ms);
/* Returns NULL if the table has no record with this key. */
const struct pace_record *pace_find_record(const struct pace_kinds *all, uint64_t key);
/* Also returns NULL if too few calls with this key have been answered. */
const struct pace_record *pace_find_kind(const struct pace_kinds *all, uint64_t key);
