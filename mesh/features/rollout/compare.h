/* compare.h - compares the versions of a service by their success, latency, tokens, cost and score.
 * The input is rows of /api/v1/history?samples=true, and each version is compared with the first
 * one, the baseline. The functions are pure. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/base/tree.h>
#include <gossamer/base/vec.h>
#include <gossamer/stats.h>

#include "mesh/features/rollout/interval.h"

enum metric {
    METRIC_SUCCESS, /* from 0 to 1 */
    METRIC_P50,     /* these three in milliseconds */
    METRIC_P95,
    METRIC_FIRST_TOKEN,
    METRIC_INPUT, /* tokens per request */
    METRIC_OUTPUT,
    METRIC_COST,  /* money per request */
    METRIC_SCORE, /* the mean of the x-gossamer-score that responses report, from 0 to 1 */
    METRICS
};

/* The summed usage of a set of responses from models. */
struct usage {
    double responses;
    /* For input tokens, output tokens and their cost: the sum over all responses, and the sum of
     * the squares. */
    double amounts[SQUARES], squares[SQUARES];
    /* Estimates for the responses whose usage is unknown or only partly known (`uncounted`). They
     * are not included in `amounts`. */
    double estimated[SQUARES];
    double uncounted, relayed, unpriced;
    struct gs_hist_sum first_token;
};

struct version_figures {
    const char *name;
    const char *label; /* the label `version` of its instances; "": none */
    /* If a subset or a service has had several labels, each one is a version of its own, with a
     * name such as "canary (v1.2.0)". This is "canary" then, and otherwise NULL. */
    const char *part_of;
    double requests, unsuccessful, random;
    double scores, score_sum, score_squares, scores_invalid;
    struct gs_hist_sum latency;
    struct usage own; /* reported in the version's own responses */
    /* The usage of the version's calls to models. If any version has made such calls, this is used
     * instead of `own`. */
    struct usage calls;
    /* The version's calls to models cannot be found. They are recorded under its name as a caller,
     * and that name is unknown now that its pods are gone. */
    bool has_lost_calls;
    /* Calls to models are recorded by the caller's label, and another version has the same one. */
    bool shares_calls;
};

struct comparison {                          /* initially zero, except for the arena */
    struct gs_arena *arena;                  /* for all texts */
    GS_VEC(struct version_figures) versions; /* in the order of their names: v9 before v10 */
    double unversioned;                      /* requests that belong to no version */
    double unattributed;                     /* calls to models that belong to no version */
};

void compare_fini(struct comparison *c);
/* Adds a row of requests to the service. They count for the version named `as`, or if that is NULL,
 * for the version that the row names. */
void compare_add_requests(struct comparison *c, const struct tree *row, const char *as);
/* Adds all rows of requests to one service, and keeps apart those that have the same name but
 * different labels. The comparison borrows from the rows and from `as`. */
void compare_add_service(struct comparison *c, const struct tree *rows, const char *as);
/* Adds a row of the calls that the service itself has made, grouped by caller_version. Add these
 * rows after all requests. */
void compare_add_calls(struct comparison *c, const struct tree *row, const char *as);
/* Moves the version with the most requests to the front. Among versions with about equally many, it
 * takes the first by name. Call it after all rows were added. */
void compare_choose_baseline(struct comparison *c);

/* `rows` has the requests, grouped by time step and version. Returns the time of the last step in
 * which a version's share of the requests changed, or 0 if no share changed. */
double compare_last_change(const struct tree *rows);

double compare_value(const struct comparison *c, size_t version, enum metric m); /* NaN: none */
/* Is a part of the value estimated? */
bool compare_is_estimate(const struct comparison *c, size_t version, enum metric m);
/* The interval of this version's value minus the first version's value. */
struct interval compare_interval(const struct comparison *c, size_t version, enum metric m);
/* "better", "worse", "about the same" or "not enough data". base: the first version's value. */
const char *compare_verdict(struct interval i, double base, enum metric m);
const struct usage *compare_usage(const struct comparison *c, size_t version);
