/* balancer.h - the facts that a decision of this folder may read. Nothing here has a clock or a
 * connection, and any thread may call any function. README.md has the rules. */
#pragma once

#include <gossamer/base/rng.h>
#include <gossamer/judgement.h>
#include <gossamer/limits/agents.h>

#include "proxy/balance/tried.h"

/* When an endpoint became healthy. A process that takes over sees all endpoints as new, at seen_ms.
 * real_ms is the time that the previous process had recorded. */
struct inherited_age {
    uint64_t seen_ms, real_ms;
};

struct balancer {
    const struct trackers *trackers;
    const struct subset *subset;
    _Atomic bool *lock; /* held by the worker that is ejecting an endpoint; one per node */
    uint64_t now_ms;
    bool is_unprotected; /* proxy.overload_protection is off */
    /* Only a pick needs the following. */
    bool counts_listeners; /* see balancer_load() */
    struct gs_rng *rng;
    _Atomic uint32_t *turn;           /* of the subset's overflow */
    const struct inherited_age *ages; /* by tracker; may be NULL */
    /* Returns when the request's last cool-down at e ends or has ended, or 0. That depends on its
     * credential, which only the owner can read. */
    uint64_t (*cooling_end_ms)(const void *owner, const struct endpoint *e, const struct tried *t);
    const void *owner;
};

static inline struct tracker *
balancer_tracker(const struct balancer *b, const struct endpoint *e)
{
    return trackers_at(b->trackers, e->tracker);
}

static inline struct tracker_evidence *
balancer_evidence(const struct balancer *b, const struct endpoint *e)
{
    return trackers_evidence(b->trackers, e->tracker);
}

/* Do the rules against overload apply to the endpoint? */
static inline bool
balancer_protects(const struct balancer *b, const struct endpoint *e)
{
    return !b->is_unprotected && judgement_covers(e);
}

static inline uint64_t
balancer_healthy_since_ms(const struct inherited_age *ages, const struct endpoint *e)
{
    return ages && ages[e->tracker].seen_ms == e->healthy_since_ms ? ages[e->tracker].real_ms
                                                                   : e->healthy_since_ms;
}

/* ---- load ---- */

/* The running tasks of an endpoint, by the period in which each was last seen. */
union task_counts {
    struct {
        uint32_t period;
        uint16_t by_age[2]; /* of that period, and of the one before */
    };
    uint64_t bits;
};

static inline uint32_t
task_period(uint64_t now_ms)
{
    return (uint32_t)(now_ms / TASK_LOAD_MS);
}

/* Returns the counts without those that have expired. Another worker's clock may be ahead. */
static inline union task_counts
task_counts_at(union task_counts c, uint64_t now_ms)
{
    uint32_t period = task_period(now_ms);

    if (period <= c.period)
        return c;
    return (union task_counts){ { period, { 0, period == c.period + 1 ? c.by_age[0] : 0 } } };
}

/* Returns how many tasks this node's callers have left running at the endpoint. */
static inline uint32_t
balancer_tasks(const struct tracker_evidence *e, uint64_t now_ms)
{
    union task_counts c = { .bits = atomic_load_explicit(&e->tasks, memory_order_relaxed) };

    if (c.bits == 0)
        return 0;
    c = task_counts_at(c, now_ms);
    return (uint32_t)c.by_age[0] + c.by_age[1];
}

/* Returns the endpoint's load: its running tasks, and this node's requests in flight there, also
 * those that wait for a connection. Streams that only listen count only for a request that will
 * open another one. Otherwise the nearest of several idle instances would get all sessions, and
 * later all their calls.
 *
 * The requests of other nodes are left out. This node sees them only at its own instances, so these
 * would always seem busier than the others. */
static inline uint32_t
balancer_load_of(const struct tracker *s, const struct tracker_evidence *evidence,
                 bool counts_listeners, uint64_t now_ms)
{
    uint32_t active = atomic_load_explicit(&s->active, memory_order_relaxed);
    uint32_t left_out = atomic_load_explicit(&s->inbound, memory_order_relaxed);

    if (!counts_listeners)
        left_out += atomic_load_explicit(&evidence->listeners, memory_order_relaxed);
    return (active > left_out ? active - left_out : 0) + balancer_tasks(evidence, now_ms);
}

static inline uint32_t
balancer_load(const struct balancer *b, const struct endpoint *e)
{
    return balancer_load_of(balancer_tracker(b, e), balancer_evidence(b, e), b->counts_listeners,
                            b->now_ms);
}

/* ---- cool-downs ---- */

/* Returns the end of the request's cool-down at the endpoint, or 0 if it has had none within the
 * last within_ms. */
static inline uint64_t
balancer_cooling_ms(const struct balancer *b, const struct endpoint *e, const struct tried *t,
                    uint64_t within_ms)
{
    uint64_t end_ms = balancer_evidence(b, e)->cooling_until_ms; /* of any credential */

    if (end_ms != 0 && end_ms + within_ms > b->now_ms)
        end_ms = b->cooling_end_ms(b->owner, e, t);
    return end_ms + within_ms > b->now_ms ? end_ms : 0;
}
