/* record.h - the record of an endpoint (struct balance_record), and the event that updates it: the
 * *sample* that an attempt gives when its result is known. This is rule 1 of README.md. */
#pragma once

#include "proxy/balance/balancer.h"

#define BASELINE_MIN_MS 50 /* smaller latencies differ by noise alone */
#define ON_TIME 1.25       /* baselines */
#define DELAYED 1.5        /* a call that takes more baselines than this has probably queued */
#define HARMLESS_MS 1000   /* a shorter wait shows no queue, unless calls are given up */
#define SATURATED 0.6      /* an endpoint that is at its limit this often has a standing queue */
#define OFTEN 0.1f         /* a lower rate of errors decides nothing */
#define LATELY_MS 120000   /* an endpoint without a call in this time has no lasting rate */
#define SAMPLE_EVERY_MS 10 /* of an endpoint's quick answers, one in this time is measured */

struct balance_sample {
    enum balance_result result;
    bool is_timeout; /* the caller, the node or the server has given the call up */
    /* A retry leaves the rates alone. Otherwise a caller with bad input would weigh four times as
     * much as its share of the calls. */
    bool is_retry;
    uint32_t began_load;         /* at which the call began; 0: it shows nothing about the limit */
    uint32_t load;               /* now */
    double waited_ms;            /* with any wait for a slot or a connection */
    double baseline_ms, mean_ms; /* of such calls; 0: unknown */
    bool is_measured;         /* it was a whole, good answer, and the following members are set */
    double took_ms, first_ms; /* see latency_add() */
    struct latency_record *kind; /* the record of such calls; may be NULL */
};

void record_add(struct balance_record *r, const struct balance_sample *s, uint64_t now_ms);
/* Would a quick, good answer change nothing that matters? Most requests need only this test. */
static inline bool
record_is_up_to_date(const struct balance_record *r, uint32_t began_load, uint64_t now_ms)
{
    return !r->has_errors && began_load < r->limit && now_ms < r->latency.at_ms + SAMPLE_EVERY_MS;
}
/* Saturation is a share of time, so call this before a call adds to the endpoint's `load`. */
void record_pass_time(struct balance_record *r, uint32_t load, uint64_t now_ms);

/* Classifies the status of a response. */
enum balance_result record_result_of(const struct subset *s, const struct endpoint *e,
                                     unsigned status);
/* Has a call that was lost after waited_ms probably been lost in a queue? */
bool record_is_late(double waited_ms, double baseline_ms);

/* The shares of an endpoint's recent attempts, from 0 to 1. */
struct error_rates {
    float of[BALANCE_ERRORS]; /* by result, in about the last 8 */
    float lasting;            /* the failures and rejections in about the last 128 */
};
struct error_rates record_rates(const struct balancer *b, const struct endpoint *e);
void record_set_rates(struct balance_record *r, struct error_rates rates, uint64_t now_ms);

bool record_is_at_limit(const struct balancer *b, const struct endpoint *e);
bool record_fails_under_load(const struct balancer *b, const struct endpoint *e);
/* Do its calls take longer than usual? If not, its limit may only be the highest load so far. */
bool record_is_slowed(const struct balancer *b, const struct endpoint *e);
/* Returns the share of the last baseline or so that the endpoint has spent at its limit. */
double record_saturation(const struct balancer *b, const struct endpoint *e);
/* Estimates the chance that the endpoint loses a further call. */
double record_risk(const struct balancer *b, const struct endpoint *e);
/* Do its callers give up, so that it has open calls, but answers none in time? */
bool record_has_collapsed(const struct balancer *b, const struct endpoint *e);
/* Is the endpoint below its limit once `ending` calls are over, not slowed, or not saturated? */
bool record_has_room(const struct balancer *b, const struct endpoint *e, uint32_t ending);
