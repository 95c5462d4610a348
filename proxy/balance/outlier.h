/* outlier.h - ejects endpoints that fail here, or that other nodes report as failing. The state of
 * an endpoint is in its tracker, so all workers of the node count together.
 *
 *     usable ──consecutive faults──▶ ejected ──time is over──▶ trial: one request is sent
 *       ▲                               ▲                         │          │
 *       └───────────success─────────────│─────────────────────────┘          │
 *                                       └────fault: ejected for longer───────┘
 *
 * The functions are pure: time is an argument, and the only state is atomics in the trackers. For a
 * successful request they read two words of a cache line that is in use anyway. */
#pragma once

#include <gossamer/observe.h>

#include "proxy/balance/balancer.h"

enum outlier_fault {
    OUTLIER_5XX,     /* a response with a status of 500 or more, except 502 to 504 */
    OUTLIER_GATEWAY, /* 502, 503, 504, or an invalid response */
    OUTLIER_LOCAL,   /* no connection, closed before the response, or no response in time */
    OUTLIER_FAULTS
};
const char *outlier_fault_text(enum outlier_fault f);

enum outlier_result {
    OUTLIER_COUNTED,
    OUTLIER_EJECTED,  /* the endpoint is now ejected */
    OUTLIER_AT_LIMIT, /* not ejected, because too many others are */
    OUTLIER_WITHHELD, /* not ejected, because its peers fail about as often (peers.h) */
};

/* Count a fault of an endpoint of the subset, and eject the endpoint if there were too many. */
enum outlier_result outlier_fault(const struct balancer *p, const struct endpoint *e,
                                  enum outlier_fault f);

/* Resets the counts of faults after a good response. Returns true if there were any. */
static inline bool
outlier_success(struct tracker *s)
{
    if (atomic_load_explicit(&s->faults, memory_order_relaxed) == 0)
        return false;
    atomic_store_explicit(&s->faults, 0, memory_order_relaxed);
    return true;
}

static inline bool
outlier_is_ejected(const struct tracker *s)
{
    return atomic_load_explicit(&s->ejection, memory_order_relaxed) != 0;
}

uint32_t outlier_faults_in_a_row(const struct tracker *s);
/* Are there enough faults for an ejection? True for an endpoint that stays in use only because of
 * the ejection limit. */
bool outlier_over_threshold(const struct outlier_policy *policy, const struct tracker *s);
/* Does this policy never eject an endpoint? */
bool outlier_is_disabled(const struct outlier_policy *policy);
static inline const struct outlier_policy *
outlier_policy_of(const struct subset *s)
{
    return s->outliers ? s->outliers : &outlier_policy_default;
}

/* Returns the kind of fault that a status is, or OUTLIER_FAULTS if it is none. If the policy lists
 * statuses, each of those is OUTLIER_GATEWAY, which counts towards the threshold for 5xx too. */
static inline enum outlier_fault
outlier_fault_of(const struct subset *s, unsigned status)
{
    const struct outlier_policy *p = s->outliers;

    if (p && p->has_statuses)
        return status < 600 && (p->statuses[status / 64] >> status % 64 & 1) ? OUTLIER_GATEWAY
                                                                             : OUTLIER_FAULTS;
    if (status < 500)
        return OUTLIER_FAULTS;
    return status >= 502 && status <= 504 ? OUTLIER_GATEWAY : OUTLIER_5XX;
}

/* ---- reports of other nodes ---- */

/* Sets out[k] to the number of consecutive faults of each kind k that the endpoint would have after
 * one more fault `f`. Each number is capped at EVIDENCE_FAILURES. */
void outlier_counts(const struct subset *subset, const struct tracker *s, enum outlier_fault f,
                    uint8_t out[OUTLIER_FAULTS]);
/* Returns true if the faults that this node has counted, together with those that other nodes have
 * reported in `r`, call for an ejection, and the limit on ejections allows one. */
bool outlier_agrees(const struct balancer *p, const struct tracker *s, const struct reported *r);
enum outlier_result outlier_eject(const struct balancer *p, const struct endpoint *e);
/* The first instance to meet a fault that all share looks like an outlier. So call this after a
 * fault, to end the ejections of the endpoints that are now like their peers. Returns how many it
 * has ended. */
uint32_t outlier_review(const struct balancer *p);

/* ---- trials: one request to an ejected endpoint ---- */

struct outlier_trial { /* part of a request; all zero: the request is not a trial */
    uint64_t token;    /* value of tracker.ejection during the trial */
    uint64_t before;   /* its value before the trial */
};

/* Starts a trial. Returns false if the ejection time is not over, or if another trial is in flight.
 * With `early`, a trial may start before that time is over. If a trial lasts longer than the
 * ejection time, another one can replace it. */
bool outlier_trial_start(const struct balancer *p, struct tracker *s, bool early,
                         struct outlier_trial *trial);
/* True: the endpoint was re-admitted. False: a later trial has already ended. */
bool outlier_trial_succeeded(struct tracker *s, struct outlier_trial *trial, uint64_t now_ms);
/* Records that the trial request has failed. Returns true if the endpoint was ejected again, for a
 * longer time. Returns false in three cases: the policy does not count such faults, so the endpoint
 * was re-admitted; the trial had started before the ejection time was over, so that time stays as
 * it was; or another trial has replaced this one. */
bool outlier_trial_failed(const struct balancer *p, struct tracker *s, struct outlier_trial *trial,
                          enum outlier_fault f);
void outlier_trial_cancelled(struct tracker *s, struct outlier_trial *trial);
/* The trial has proved nothing, and the next one should not start before again_ms. */
void outlier_trial_postponed(struct tracker *s, struct outlier_trial *trial, uint64_t again_ms);
