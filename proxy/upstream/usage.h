/* usage.h - how much a subset is used by this node, over all workers, for the limits of
 * connectionPool (Envoy's circuit breakers) and for the balancer. It survives changes of
 * the snapshot. */
#pragma once

#include <gossamer/base/check.h>
#include <gossamer/snapshot.h>

#include <stdatomic.h>

#include "proxy/balance/retry.h"

struct fair;

struct subset_usage {
    _Atomic uint32_t connections; /* in use or connecting, including streams to other nodes */
    _Atomic uint32_t pending;     /* requests that wait because of maxConnections */
    _Atomic uint32_t requests;    /* requests that have a connection, or a connect */
    _Atomic uint32_t retries;     /* requests between a failure and the next response headers */
    _Atomic uint32_t turn;        /* see balancer.turn */
    struct retry_budget budget;
    struct fair *_Atomic fair; /* the counts of each caller (fair.h); allocated on first use */
};

/* Increments *count, unless it has reached `max`; then it returns false. max 0 means no limit. */
static inline bool
usage_take(_Atomic uint32_t *count, uint32_t max)
{
    uint32_t n = atomic_load(count);

    do {
        if (max > 0 && n >= max)
            return false;
    } while (!atomic_compare_exchange_weak(count, &n, n + 1));
    return true;
}

/* Count one more retry, if maxRetries or retryBudget allows it. */
static inline bool
usage_take_retry(struct subset_usage *u, const struct connection_policy *p)
{
    uint64_t requests = (uint64_t)atomic_load_explicit(&u->requests, memory_order_relaxed) +
                        atomic_load_explicit(&u->pending, memory_order_relaxed);
    uint32_t share = (uint32_t)(requests * p->budget_share / SHARE_ALL);
    uint32_t max = share > p->max_retries ? share : p->max_retries;

    return (max > 0 || !p->has_budget) && usage_take(&u->retries, max);
}

static inline void
usage_release(_Atomic uint32_t *count)
{
    uint32_t before = atomic_fetch_sub(count, 1);

    GS_ASSERT(before > 0);
}
