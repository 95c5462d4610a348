/* reapply.h - works out which WeightOverrides a change writes or deletes (../catalog/overrides.h).
 *
 * Suppose that a file gives v1 all requests, and a rollout has promoted v2 with an override. If the
 * file is applied again, the override stays, so the change must be checked with v2's weight and not
 * with the file's. If the file has new weights or labels, the override must be deleted along with
 * that change. Otherwise it would apply again when the file returns to its former content.
 *
 * All results are in the arena. They borrow from the model, so encode them before it changes. */
#pragma once

#include "mesh/model/catalog/overrides.h"

/* For `apply` and `delete`. Extends the change c: it also deletes the overrides that it ends, or
 * rewrites those that it ends in part. New objects and keys follow those that c had. If an override
 * ends, a finding names the share that each version then gets.
 *
 * If c replaces a route that `split` has edited, it also writes an override with the weights of
 * that split, as far as they fit the new route. It does not if `is_deliberate`, which means that
 * the operator has named the version to replace, as `rollback` does.
 *
 * *in_effect gets the same change as it will route requests, which is what should be checked. It
 * has the objects of c in their order, with overridden weights. Other routes whose weights c
 * changes follow them. */
void reapply_plan(const struct model *m, struct model_change *c, bool is_deliberate,
                  struct model_change *in_effect, struct gs_arena *a, struct gs_problems *problems);

/* For `split`. Appends to c what gives the stored route `own` the weights of `wanted`, which has
 * the same rules. The first WeightOverride that it writes has those weights. If
 * `own` is `wanted`, it only removes the splits that would change that route. */
void reapply_override(const struct model *m, const struct policy_object *own,
                      const struct policy_object *wanted, struct gs_arena *a,
                      struct model_change *c);

/* Sets *c to the change that removes the splits of one WeightOverride that have been due since
 * until_ms (overrides_due_ms()), and stores those that are only derived. `due` is one of them.
 * `sees_all` is false if the model may lack routes that other nodes have. A split that this node
 * has never seen in effect then stays, so *c may be empty. */
void reapply_tidy(const struct model *m, const struct override_entry *due, uint64_t until_ms,
                  bool sees_all, struct gs_arena *a, struct model_change *c);
