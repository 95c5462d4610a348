/* policy_rollout.h - a Rollout, its decisions and a WeightOverride, for policy.h. */
#pragma once

#include <gossamer/policy_values.h>

#define ROLLOUT_STEPS_MAX 16
#define ROLLOUT_REASON_MAX 400
/* A new value of this annotation runs the same spec again. `rollout start` sets it to the time, and
 * Kubernetes nodes to the uid and the generation. */
#define ROLLOUT_RUN "gossamer.dev/run"

struct rollout_spec {
    struct policy_place place;
    struct policy_text host;              /* as written */
    struct policy_text to, from;          /* versions; from not given: the one with the traffic */
    POLICY_LIST(struct policy_int) steps; /* percent; none: 5, 25, 50 */
    struct policy_time step_time;         /* not given: 3 minutes */
    struct policy_time max_latency;       /* for the 95th percentile; not given: none */
};

/* Of concurrent decisions, the highest state wins. Records store these numbers. */
enum rollout_state {
    ROLLOUT_PENDING, /* there is no decision yet */
    ROLLOUT_RUNNING,
    ROLLOUT_REFUSED, /* another rollout of the service was first */
    ROLLOUT_ENDED,   /* an operator has changed the weights */
    ROLLOUT_PROMOTED,
    ROLLOUT_ROLLED_BACK,
    ROLLOUT_KEPT, /* promoted despite a concurrent rollback, because the old version is gone */
};

#define ROLLOUT_RELEASED 1000000 /* as `settled`: the rollout never overrides weights again */

/* A RolloutDecision is named "RUN-HASH" after its content, and is never changed. So nodes that
 * decide at the same time overwrite nothing. Each decision repeats what the first one has found. */
struct rollout_decision {
    struct policy_place place;
    struct policy_text host;
    struct policy_int state, step; /* the first step is 0 */
    struct policy_int pauses;      /* pauses and resumptions so far; odd: it is paused */
    /* After a rollback: the route's own weights are corrected for this many promotions, plus 1. */
    struct policy_int settled;
    struct policy_text stable, canary;              /* subsets, or backends of an HTTPRoute */
    struct policy_int stable_weight, canary_weight; /* the route's own, at the start */
    struct policy_int members;                      /* with a proxy, at the start */
    struct policy_text reason, node;
};

/* ---- WeightOverride: other weights for the VirtualService with the same name ---- */

#define OVERRIDE_RULES_MAX 256 /* older nodes accept 4 */

struct override_rule {
    struct policy_place place;
    struct policy_text basis; /* a hash of the rule's own destinations and weights */
    POLICY_LIST(struct policy_named_int) weights; /* by subset; others get 0 */
};

struct weight_override {
    struct policy_place place;
    POLICY_LIST(struct override_rule) rules;
};
