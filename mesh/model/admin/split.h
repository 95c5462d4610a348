/* split.h - declares what split.c, split_rules.c and rollout.c share to change the weights of a
 * route. The public functions are in model.h. */
#pragma once

#include "mesh/model/admin/analyze.h"

struct split_plan {
    struct gs_slice stable; /* input: the stable version of a rollout; otherwise empty */
    /* The results. */
    /* The main rule, whose weights a split always sets, has one destination and no match. */
    bool is_plain;
    /* The split has added a destination to a rule, because that rule lacked one of the versions. */
    bool adds_destinations;
    const char *left_alone; /* names the rules that keep the former version; NULL: none does */
    const char *moved_too;  /* names the other routes whose weights change; NULL: there are none */
};

/* Like model_split_change(), but it leaves the warning about `left_alone` to the caller.
 * out: NULL if only the plan is needed. */
gs_err split_plan(const struct model *m, struct gs_slice host, struct gs_slice ns,
                  const struct split_weight *weights, size_t count, struct split_plan *plan,
                  struct gs_arena *arena, struct model_change *out, struct gs_problems *problems)
    GS_MUST_CHECK;

/* When `split` edits a route from a file, this annotation keeps overrides_all_bases() of the route
 * as it was applied. So `apply` can still recognize the file's weights as unchanged. */
#define SPLIT_APPLIED_WEIGHTS "gossamer.dev/applied-weights"
/* Such a route also gets its overrides_fingerprint(), which shows for which versions the weights
 * were meant. */
#define SPLIT_SUBJECT "gossamer.dev/split-subject"
/* And it gets the weights of each rule as it was applied, so that `apply` can keep the split even
 * if the file has further rules by then. Earlier builds did not write this one. */
#define SPLIT_APPLIED_RULES "gossamer.dev/applied-rules"

/* Returns why the route cannot have a WeightOverride, or NULL if it can. */
const char *split_why_no_override(const struct policy_object *route);

struct split_weights {
    struct split_share {
        struct gs_slice name; /* of a subset or a backend, as `split` takes it */
        bool is_host;         /* the name is only a host, to which `split` cannot give a weight */
        uint32_t weight;
    } * items;
    size_t count;
};

struct split_route { /* borrows from the model */
    struct gs_slice host;
    const struct policy_object *own; /* without its override; NULL if the service has no route */
    struct gs_slice override;        /* the name of the WeightOverride that applies, or empty */
    struct split_weights weights;    /* those in effect */
};

/* Finds the route that a split of the service would change. Returns false if there is neither a
 * route nor such a service. */
bool split_find_route(const struct model *m, struct gs_slice service, struct gs_slice ns,
                      struct gs_arena *arena, struct split_route *out);

/* ---- split_weights.c ---- */

/* Returns the weights that a version of the route r has with an override. Both may be NULL. */
struct split_weights split_weights_of(const struct model *m, const struct split_route *r,
                                      const struct policy_object *route,
                                      const struct policy_object *override, struct gs_arena *a);
/* Does each version get the same share of the requests? */
bool split_weights_are_alike(struct split_weights x, struct split_weights y);

/* ---- split_applied.c ---- */

/* Returns the value of SPLIT_APPLIED_RULES for a route that `split` turns from `applied` into
 * `edited`. It is empty if it would be too long. */
struct gs_slice split_applied_text(const struct policy_object *applied,
                                   const struct policy_object *edited, struct gs_arena *a);
/* Returns a copy of the route with the destinations and weights that it had before `split` edited
 * it, or NULL if those are not known. A route that `split` has made up gets rules that name no
 * version, because that is how its service was routed before. The copy borrows from `edited`. */
const struct policy_object *split_applied_route(const struct policy_object *edited,
                                                struct gs_arena *a);

/* ---- split_rules.c ---- */

/* A range of the rules of a VirtualService: either its http rules, or its tls and tcp rules. */
struct split_rules {
    const struct policy_object *o;
    /* The first rule, and the one after the last, numbered as for vs_rule_at(). */
    size_t first, end;
    struct gs_slice host; /* canonical */
};

/* Returns the index of the "main rule", or SIZE_MAX if there is none. A split always gives that
 * rule the new weights, and other rules may follow it. */
size_t split_rules_main(const struct split_rules *all);
bool split_rules_has_other_host(const struct split_rules *all, const struct vs_rule *r);
/* Returns true if the rule r should get the same new weights as the main rule (split_rules_main()).
 * `stable` is the stable version of a rollout, or empty. */
bool split_rules_follows(const struct split_rules *all, const struct vs_rule *r,
                         const struct split_weight *weights, size_t count, struct gs_slice stable);
/* Returns a text that names the rules which still send requests to the former version after a
 * split, or NULL if there are none. It is for split_plan.left_alone. `changed` is the route that is
 * about to be stored. */
const char *split_rules_left_alone(const struct analyze_set *stored,
                                   const struct policy_object *changed, struct gs_arena *a);
void split_rules_warn(const struct split_plan *plan, struct gs_problems *problems);
