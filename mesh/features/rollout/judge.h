/* judge.h - decides whether a running rollout waits, passes its step or is rolled back. It compares
 * the results of the canary and of the stable version, and counts only the first attempt of each
 * request. judge() is a pure function, and the chance of a false alarm does not grow with how often
 * it is called.
 *
 * Suppose that the canary gets 5 % of the requests. If both versions are equally good, it should
 * also have 5 % of the failures, whatever else is going on. For each failure, the judge takes the
 * likelihood ratio of "the canary is r times as likely to fail" to "both are equal". It multiplies
 * these ratios, and averages the product over several r. It finds harm if that average reaches
 * 1/alpha. If the versions are equal, the chance that this ever happens is at most alpha, by
 * Ville's inequality.
 *
 * An outage of both versions makes the product so small that it would hide later harm. So the judge
 * also tests the current step alone, and the last seconds alone, with a much smaller alpha.
 *
 * If both versions report scores, it tests those in the same way, with an average of products that
 * is unlikely ever to grow large unless the canary's mean is lower. See scores.h.
 *
 * Source: Robbins, "Statistical methods related to the law of the iterated logarithm" (1970). */
#pragma once

#include <gossamer/stats.h>

#include "mesh/features/rollout/costs.h"
#include "mesh/model/admin/rollout.h"

/* Each step needs at least this many finished requests to the canary. */
#define JUDGE_REQUESTS_MIN 100
#define JUDGE_RECENT_S 10
#define JUDGE_DOWN_MS 10000 /* the canary is rolled back after this much total downtime */

enum judge_count {
    /* The requests that were sent. This includes requests whose result is later ignored by
     * canary_ignore(). */
    JUDGE_STARTED,
    JUDGE_FINISHED,
    JUDGE_OPEN,
    JUDGE_FAILED,
    JUDGE_CLIENT_ERRORS,
    /* How many responses had a score, the sum of those scores, and the sum of their squares. In
     * both sums, STAT_SCORE_ONE stands for 1. */
    JUDGE_SCORES,
    JUDGE_SCORE_SUM,
    JUDGE_SCORE_SQUARES,
    /* The first of STAT_MARKS counters of slow requests. JUDGE_MARKS + i is the counter for
     * stat_cell.marks[i]. */
    JUDGE_MARKS,
    JUDGE_COUNTS = JUDGE_MARKS + STAT_MARKS
};

struct judge_input {
    uint64_t counts[ROLLOUT_STEPS_MAX][ROLLOUT_ROLES][JUDGE_COUNTS]; /* of all nodes */
    uint64_t recent[ROLLOUT_ROLES][JUDGE_COUNTS]; /* the last JUDGE_RECENT_S of this step */
    /* The counts of the last 2 * JUDGE_RECENT_S seconds, for requests that were sent while the
     * canary was braked. A node brakes the canary, for example after a few failures in a row, by
     * sending it fewer requests: see proxy/exchange/canary.h. */
    uint64_t braked[ROLLOUT_ROLES][JUDGE_COUNTS];
    /* The same for the whole of this step. If calls are rare, a braked canary gets minutes between
     * two requests. */
    uint64_t held[ROLLOUT_ROLES][JUDGE_COUNTS];
    /* The part of the canary's counts in this step whose revision (proxy_revision()) has no
     * healthy instance any more. It can roll the canary back, but cannot help it to pass. */
    uint64_t gone[JUDGE_COUNTS];
    uint32_t percents[ROLLOUT_STEPS_MAX], step;
    uint64_t age_ms, step_ms; /* the age of this step, and its minimum length */
    uint64_t max_latency_ms;  /* 0: no limit */
    double max_cost;          /* a multiple of the stable version's cost; 0: no limit */
    struct cost_figures costs;
    /* `answers` is how many nodes the counts come from, and `members` is how many nodes there
     * are. */
    uint32_t answers, members;
    bool is_paused;
    bool is_updating; /* see struct revisions */
    struct gs_slice versions[ROLLOUT_ROLES];
    enum version_health health[ROLLOUT_ROLES];
    uint64_t down_ms; /* the total time in which only the canary has been VERSION_DOWN */
};

struct verdict {
    enum { JUDGE_WAIT, JUDGE_PASS /* this step */, JUDGE_ROLL_BACK } action;
    char reason[ROLLOUT_REASON_MAX]; /* includes the numbers, and has no full stop */
};
struct verdict judge(const struct judge_input *in);

uint64_t judge_total(const struct judge_input *in, enum rollout_role role, enum judge_count which);
/* Returns a count of the canary in this step, without the part in `gone`. */
uint64_t judge_present(const struct judge_input *in, enum judge_count which);
/* Returns a version's mean score in all steps, from 0 to 1, or NaN if it has reported none. */
double judge_mean_score(const struct judge_input *in, enum rollout_role role);
/* Returns by how much the canary's failure rate could exceed that of the stable version without the
 * counts showing it, from 0 to 1. That is the upper end of a 95 % interval for the difference. */
double judge_unnoticed(const struct judge_input *in);
