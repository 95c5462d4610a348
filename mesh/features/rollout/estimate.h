/* estimate.h - estimates how long a rollout will take. Each step needs JUDGE_REQUESTS_MIN calls to
 * the canary, so a step of 5 % needs 2,000 calls to the service. An agent that is called once a
 * minute takes more than a day for that. The functions are pure. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/policy_rollout.h>

/* The history drops a rollout's counts after this time, so a step must get its calls within it. */
#define ESTIMATE_COUNTS_KEPT_S 86400

struct estimate_input {
    uint32_t percents[ROLLOUT_STEPS_MAX], count; /* the current step, and those that follow it */
    double step_s;                               /* the minimum length of a step */
    /* How long the current step has lasted, and how many calls the canary has finished in it. */
    double age_s, finished;
    double rate; /* calls to the service per second; 0: unknown */
    bool has_started;
};

/* Returns a few sentences with the remaining time and the options that shorten it, in the arena.
 * Returns NULL if calls are frequent enough for the steps to take about their minimum length. */
const char *estimate_text(const struct estimate_input *in, struct gs_arena *a);
