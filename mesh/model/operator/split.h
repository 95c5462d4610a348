/* split.h - what split.c, split_rules.c and rollout.c share. The rest is in model.h. */
#pragma once

#include "mesh/model/operator/analyze.h"

struct split_plan {
    struct gs_slice stable; /* of a rollout; else empty */
    /* The results. */
    bool is_plain;          /* the main rule has one destination and no match */
    bool adds_destinations; /* a rule did not have all versions yet */
    const char *left_alone; /* names the rules that keep the former version; NULL: none does */
};

/* Like model_split_change(), but it leaves the warning about `left_alone` to the caller.
 * out: NULL if only the plan is needed. */
gs_err split_plan(const struct model *m, struct gs_slice host, struct gs_slice ns,
                  const struct split_weight *weights, size_t count, struct split_plan *plan,
                  struct gs_arena *arena, struct model_change *out, struct gs_problems *problems)
    GS_MUST_CHECK;

/* ---- split_rules.c ---- */

struct split_rules { /* the rules for requests, or those for connections */
    const struct policy_object *o;
    size_t first, end;    /* as for vs_rule_at() */
    struct gs_slice host; /* canonical */
};

/* The rule whose weights are those of the service. SIZE_MAX: there is none. */
size_t split_rules_main(const struct split_rules *all);
bool split_rules_has_other_host(const struct split_rules *all, const struct vs_rule *r);
/* Does `r` get the new weights of the main rule, too? stable: may be empty. */
bool split_rules_follows(const struct split_rules *all, const struct vs_rule *r,
                         const struct split_weight *weights, size_t count, struct gs_slice stable);
/* The text for split_plan.left_alone. changed: a route that is about to be stored. */
const char *split_rules_left_alone(const struct analyze_set *stored,
                                   const struct policy_object *changed, struct gs_arena *a);
void split_rules_warn(const struct split_plan *plan, struct gs_problems *problems);
