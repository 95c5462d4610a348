/* judge.c - see judge.h. */
#include "mesh/rollout/judge.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include <gossamer/base/scalar.h>

#include "mesh/rollout/interval.h"

#define ALPHA 0.01         /* false alarms about failures, in a whole rollout */
#define ALPHA_OTHERS 0.001 /* the same for each of the three other tests */
#define HANG_DOUBLINGS 3   /* a request hangs if it lasts 8 times as long as 99 % of stable ones */
#define HANG_SAMPLES_MIN 20

uint64_t
judge_total(const struct judge_input *in, enum rollout_role role, enum judge_count which)
{
    uint64_t total = 0;

    for (uint32_t i = 0; i <= in->step; i++)
        total += in->counts[i][role][which];
    return total;
}

/* A slow canary finishes fewer requests than its weight, and sticky clients may send it more. The
 * higher share is the one in its favor. */
static double
share_of(const struct judge_input *in, uint32_t step)
{
    double canary = (double)in->counts[step][ROLLOUT_CANARY][JUDGE_FINISHED];
    double all = canary + (double)in->counts[step][ROLLOUT_STABLE][JUDGE_FINISHED];

    return fmax(in->percents[step] / 100.0, all > 0 ? canary / all : 0);
}

/* Does the canary have significantly more of these events than its share? */
static bool
has_more(const struct judge_input *in, enum judge_count which, double alpha)
{
    static const double risks[] = { 2, 4, 16, 128 };
    double evidence = 0;

    if (judge_total(in, ROLLOUT_CANARY, which) == 0)
        return false;
    for (size_t k = 0; k < GS_COUNT(risks); k++) {
        double log_ratio = 0;

        for (uint32_t i = 0; i <= in->step; i++) {
            double canary = (double)in->counts[i][ROLLOUT_CANARY][which];
            double all = canary + (double)in->counts[i][ROLLOUT_STABLE][which];

            log_ratio += canary * log(risks[k]) - all * log1p(share_of(in, i) * (risks[k] - 1));
        }
        evidence += exp(fmin(log_ratio, 50)) / (double)GS_COUNT(risks);
    }
    return evidence >= 1 / alpha;
}

/* The mark from which a request counts as hanging; STAT_MARK_SLOW: none. */
static unsigned
hang_mark(const struct judge_input *in)
{
    uint64_t finished = judge_total(in, ROLLOUT_STABLE, JUDGE_FINISHED);

    for (unsigned i = 0; finished >= HANG_SAMPLES_MIN && i + HANG_DOUBLINGS < STAT_MARK_SLOW; i++) {
        if (judge_total(in, ROLLOUT_STABLE, JUDGE_MARKS + i) * 100 <= finished)
            return i + HANG_DOUBLINGS;
    }
    return STAT_MARK_SLOW;
}

/* "v2: 7 of 120 requests failed (5.8 %); v1: 2 of 2280 (0.088 %)" */
static void
describe(const struct judge_input *in, enum judge_count which, const char *what, struct verdict *v)
{
    uint64_t count[ROLLOUT_ROLES], of[ROLLOUT_ROLES];
    double percent[ROLLOUT_ROLES];

    for (enum rollout_role k = 0; k < ROLLOUT_ROLES; k++) {
        count[k] = judge_total(in, k, which);
        of[k] = judge_total(in, k, JUDGE_FINISHED);
        of[k] = of[k] > count[k] ? of[k] : count[k]; /* those that hang have not finished */
        percent[k] = of[k] > 0 ? 100.0 * (double)count[k] / (double)of[k] : 0;
    }
    (void)snprintf(v->reason, sizeof(v->reason),
                   "%" PRIu64 " of %" PRIu64 " requests to %.*s %s (%.3g %%), against %" PRIu64
                   " of %" PRIu64 " to %.*s (%.3g %%)",
                   count[1], of[1], GS_SLICE_FMT(in->versions[1]), what, percent[1], count[0],
                   of[0], GS_SLICE_FMT(in->versions[0]), percent[0]);
}

static bool
find_harm(const struct judge_input *in, struct verdict *v)
{
    const enum judge_count slow = JUDGE_MARKS + STAT_MARK_SLOW;
    unsigned hang = hang_mark(in);
    char what[96], time[32];

    if (has_more(in, JUDGE_FAILED, ALPHA)) {
        describe(in, JUDGE_FAILED, "failed", v);
    } else if (hang < STAT_MARK_SLOW && has_more(in, JUDGE_MARKS + hang, ALPHA_OTHERS)) {
        (void)snprintf(what, sizeof(what), "were still open after %s",
                       scalar_duration_text((uint64_t)STAT_OPEN_MS << hang, time));
        describe(in, JUDGE_MARKS + hang, what, v);
    } else if (has_more(in, JUDGE_CLIENT_ERRORS, ALPHA_OTHERS)) {
        describe(in, JUDGE_CLIENT_ERRORS, "got a 4xx status", v);
    } else if (has_more(in, slow, ALPHA_OTHERS) &&
               judge_total(in, ROLLOUT_CANARY, slow) * 20 >
                   judge_total(in, ROLLOUT_CANARY, JUDGE_FINISHED)) {
        (void)snprintf(what, sizeof(what), "took longer than %s",
                       scalar_duration_text(in->max_latency_ms, time));
        describe(in, slow, what, v);
    } else if (in->health[ROLLOUT_CANARY] == VERSION_DOWN && in->down_ms >= JUDGE_DOWN_MS) {
        (void)snprintf(v->reason, sizeof(v->reason), "%.*s has had no healthy instance for %s",
                       GS_SLICE_FMT(in->versions[ROLLOUT_CANARY]),
                       scalar_duration_text(in->down_ms / 1000 * 1000, time));
    } else {
        return false;
    }
    return true;
}

/* True: the step cannot end yet. */
static bool
must_wait(const struct judge_input *in, struct verdict *v)
{
    uint64_t finished = in->counts[in->step][ROLLOUT_CANARY][JUDGE_FINISHED];
    uint64_t stable = in->counts[in->step][ROLLOUT_STABLE][JUDGE_FINISHED];
    bool is_canary = in->health[ROLLOUT_CANARY] != VERSION_HEALTHY;
    char time[32];

    if (in->is_paused)
        (void)snprintf(v->reason, sizeof(v->reason), "it is paused, but can still be rolled back");
    else if (is_canary || (in->health[ROLLOUT_STABLE] != VERSION_HEALTHY))
        (void)snprintf(v->reason, sizeof(v->reason), "%.*s has no healthy instance",
                       GS_SLICE_FMT(in->versions[is_canary]));
    else if (2 * in->answers <= in->members)
        (void)snprintf(v->reason, sizeof(v->reason),
                       "only %u of %u nodes have sent their counts, and a step needs most of them",
                       in->answers, in->members);
    else if (finished < JUDGE_REQUESTS_MIN || stable == 0)
        (void)snprintf(v->reason, sizeof(v->reason),
                       "not enough traffic yet: %.*s has finished %" PRIu64
                       " of the %d requests that this step needs",
                       GS_SLICE_FMT(in->versions[stable > 0 || finished < JUDGE_REQUESTS_MIN]),
                       finished < JUDGE_REQUESTS_MIN ? finished : stable,
                       finished < JUDGE_REQUESTS_MIN ? JUDGE_REQUESTS_MIN : 1);
    else if (in->age_ms < in->step_ms)
        (void)snprintf(v->reason, sizeof(v->reason), "this step lasts for another %s",
                       scalar_duration_text((in->step_ms - in->age_ms + 999) / 1000 * 1000, time));
    else if (judge_total(in, ROLLOUT_CANARY, JUDGE_FAILED) * 2 >
             judge_total(in, ROLLOUT_CANARY, JUDGE_FINISHED))
        (void)snprintf(v->reason, sizeof(v->reason),
                       "most requests fail with both versions, so there is nothing to compare");
    else
        return false;
    return true;
}

struct verdict
judge(const struct judge_input *in)
{
    struct verdict v = { JUDGE_WAIT };
    size_t len;

    if (find_harm(in, &v)) {
        len = strlen(v.reason);
        if (in->health[ROLLOUT_STABLE] == VERSION_HEALTHY)
            v.action = JUDGE_ROLL_BACK;
        else
            (void)snprintf(v.reason + len, sizeof(v.reason) - len,
                           "; the rollback waits for a healthy instance of %.*s",
                           GS_SLICE_FMT(in->versions[ROLLOUT_STABLE]));
    } else if (!must_wait(in, &v)) {
        v.action = JUDGE_PASS;
        describe(in, JUDGE_FAILED, "failed", &v);
        len = strlen(v.reason);
        (void)snprintf(v.reason + len, sizeof(v.reason) - len,
                       "; up to %.2f percentage points more could have gone unnoticed",
                       100 * judge_unnoticed(in));
    }
    return v;
}

double
judge_unnoticed(const struct judge_input *in)
{
    struct share failed[ROLLOUT_ROLES];
    struct interval more;

    for (enum rollout_role k = 0; k < ROLLOUT_ROLES; k++)
        failed[k] = (struct share){ (double)judge_total(in, k, JUDGE_FAILED),
                                    (double)judge_total(in, k, JUDGE_FINISHED) };
    more = interval_of_shares(failed[ROLLOUT_STABLE], failed[ROLLOUT_CANARY]);
    return more.is_known ? fmax(more.high, 0) : 1;
}
