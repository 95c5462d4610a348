/* costs.h - what a request to each version of a rollout costs. The functions are pure.
 *
 * A version's requests and its calls to models are counted apart, and often by different nodes. So
 * each node sums both in *periods* since the rollout's start, and the periods of all nodes are
 * added. They begin as long as a step of the history, and double when there would be too many. */
#pragma once

#include <gossamer/base/json_out.h>
#include <gossamer/base/tree.h>
#include <gossamer/snapshot.h>

#define COSTS_PERIODS 32
/* A new prompt misses the provider's cache at first. So the periods do not count in which the
 * canary has got its first requests, up to this number. */
#define COSTS_COLD_REQUESTS 20
#define COSTS_REQUESTS_MIN 30 /* that each version needs after those, for any verdict */

enum cost_count {
    COST_REQUESTS, /* to the version */
    COST_CALLS,    /* to models */
    COST_MONEY,    /* in millionths of the currency */
    COST_SQUARES,  /* the sum of the squared cost of each call */
    COST_UNPRICED, /* tokens */
    COST_COUNTS
};

struct costs { /* initially zero */
    unsigned doublings;
    double periods[COSTS_PERIODS][ROLLOUT_ROLES][COST_COUNTS];
};

/* Adds counts from a step of the history that has begun age_s after the first one. */
void costs_add(struct costs *c, uint64_t age_s, enum rollout_role role,
               const double counts[static COST_COUNTS]);
/* Writes the member "costs", a list of [age_s, role, counts...], which costs_merge() reads. */
void costs_write(const struct costs *c, struct json_out *j);
void costs_merge(struct costs *c, const struct tree *list); /* ignores what is malformed */

struct cost_figures {
    bool is_cold; /* no later period has a request to the canary, so these are of all periods */
    struct version_cost {
        double requests, calls, unpriced;
        double mean, variance; /* of the cost of a request, and of that mean; in the currency */
    } of[ROLLOUT_ROLES];
};
struct cost_figures costs_figures(const struct costs *c);

enum cost_verdict {
    COSTS_UNSEEN,   /* neither version has called a model */
    COSTS_UNPRICED, /* some tokens have no price */
    COSTS_TOO_FEW,
    COSTS_WITHIN,
    COSTS_IN_DOUBT, /* the canary seems dearer than allowed, but that may be chance */
    COSTS_DEARER,
};
/* May the canary cost `multiple` times as much as the stable version? `open` is the number of its
 * requests in flight, whose calls to models are counted already. */
enum cost_verdict costs_judge(const struct cost_figures *f, double multiple, double open);
