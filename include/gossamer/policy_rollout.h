/* policy_rollout.h - the part of policy.h that has the structs of three kinds: Rollout,
 * RolloutDecision and WeightOverride. An operator writes a Rollout to move traffic to a new version
 * in steps. The nodes record its progress in RolloutDecisions. */
#pragma once

#include <gossamer/policy_values.h>

#define ROLLOUT_STEPS_MAX 16
#define ROLLOUT_REASON_MAX 400
/* Giving this annotation a new value runs an unchanged Rollout again. `rollout start` sets it to
 * the time. Nodes on Kubernetes make it from the object's uid and generation, and from the value
 * that the object has there. ROLLOUT_TRIGGER_MARK stands before that last part. */
#define ROLLOUT_RUN "gossamer.dev/run"
#define ROLLOUT_TRIGGER_MARK '+'
#define ROLLOUT_TRIGGER_MAX 128 /* the longest value that a decision can record */
/* These annotations steer a Rollout without starting a new run, as a change of its spec would. The
 * first is "true" or "false". The other two name a run by its id, because nobody removes them
 * afterwards, and they must not promote or abort the next release. */
#define ROLLOUT_PAUSED "gossamer.dev/paused"
#define ROLLOUT_PROMOTE "gossamer.dev/promote"
#define ROLLOUT_ABORT "gossamer.dev/abort"
#define ROLLOUT_RUN_TEXT 17 /* the id of a run has 16 hex digits */

struct rollout_spec {
    struct policy_place place;
    struct policy_text host; /* as written */
    /* The new version and the old one. By default, `from` is the version that has the traffic. */
    struct policy_text to, from;
    POLICY_LIST(struct policy_int) steps; /* percent for the new version; default: 5, 25, 50 */
    struct policy_time step_time;         /* the length of each step; default: 3 minutes */
    struct policy_time max_latency;       /* a limit for the 95th percentile; default: none */
    struct policy_number max_cost;        /* a multiple of the old version's; default: none */
};

/* The state of one run of a Rollout. It normally goes from PENDING through the steps of RUNNING to
 * PROMOTED, or to ROLLED_BACK if the new version is worse:
 *
 *     PENDING ──▶ RUNNING (step 0, 1, ...) ──▶ PROMOTED, ROLLED_BACK or ENDED
 *        └──────▶ REFUSED
 *
 * If nodes decide differently at the same time, the highest state wins. Records store these
 * numbers, so they must not change. */
enum rollout_state {
    ROLLOUT_PENDING, /* no decision has started it yet */
    ROLLOUT_RUNNING,
    ROLLOUT_REFUSED, /* another Rollout of the same service had started first */
    ROLLOUT_ENDED,   /* an operator has changed the weights */
    ROLLOUT_PROMOTED,
    ROLLOUT_ROLLED_BACK,
    ROLLOUT_KEPT, /* promoted despite a concurrent rollback, because the old version is gone */
};

/* A value for rollout_decision.settled: the rollout never overrides the route's weights again. */
#define ROLLOUT_RELEASED 1000000

/* A RolloutDecision is named "RUN-HASH" after its content, and is never changed. So nodes that
 * decide at the same time overwrite nothing. The first decision of a run records the starting
 * point, such as the two versions and their weights, and each later decision repeats it. */
struct rollout_decision {
    struct policy_place place;
    struct policy_text host;
    struct policy_int state, step; /* the first step is 0 */
    /* Counts each pause and each resumption, so the rollout is paused while the number is odd. */
    struct policy_int pauses;
    /* One node may promote the canary while another rolls it back. The rollback wins, but the
     * promotion has already changed the route's weights in favor of the canary, so they must be
     * corrected. After a rollback, this is 1 plus the number of promotions that have been
     * corrected. */
    struct policy_int settled;
    struct policy_text stable, canary;              /* subsets, or backends of an HTTPRoute */
    struct policy_int stable_weight, canary_weight; /* the route's own weights at the run's start */
    struct policy_int members; /* how many members had a proxy when the run started */
    struct policy_text reason, node;
    /* The labels that the two subsets had at the run's start. The run is about those versions. */
    struct policy_labels stable_labels, canary_labels;
    /* A backend of an HTTPRoute has no subset, so a hash of its Service's selector is stored. */
    struct policy_text stable_selector, canary_selector;
    /* A version has had other labels since. That has ended the run's WeightOverride, so the run
     * must stay outdated even if the former labels return. */
    struct policy_bool outdated;
    /* These two record what annotations have asked for, because tools such as Flux remove those.
     * `trigger` is the value of ROLLOUT_RUN, if a user has set that annotation. */
    struct policy_text trigger;
    struct policy_bool aborting;
    /* The marks of rules that the run steers (mesh/model/admin/rollout_ends.c). Unlike the fields
     * above, they are not repeated, so the marks of all decisions count. */
    POLICY_LIST(struct policy_text) rules;
};

/* ---- WeightOverride: other weights for routes (mesh/model/catalog/overrides.h) ---- */

#define OVERRIDE_RULES_MAX 256 /* rules in one WeightOverride, and splits */

struct override_destination {
    struct policy_place place;
    struct policy_text host; /* canonical */
    struct policy_port port;
    struct policy_text subset;
    struct policy_labels labels;  /* of the subset; not given if nothing defines it */
    struct policy_int own_weight; /* not given if the rule lacks this destination */
    struct policy_int weight;
    struct policy_text selector; /* a hash, for a Kubernetes Service without a subset */
};

struct override_split {
    struct policy_place place;
    POLICY_LIST(struct override_destination) destinations;
    struct policy_bool except_matches;
};

struct override_rule { /* only read, from stored objects; see override_rules.c */
    struct policy_place place;
    /* Identifies the rule to override. It is a hash of the destinations and weights that the route
     * itself gives that rule, without any override. */
    struct policy_text basis;
    POLICY_LIST(struct policy_named_int) weights; /* by subset; an unlisted subset gets 0 */
};

struct weight_override {
    struct policy_place place;
    POLICY_LIST(struct override_rule) rules;
    POLICY_LIST(struct override_split) splits;
};
