/* reapply.h - works out what `apply` and `delete` mean for routes that have a WeightOverride.
 *
 * Suppose that a file gives v1 all requests, and a rollout has promoted v2 with an override. If the
 * file is applied again, the override stays, so the change must be checked with v2's weight and not
 * with the file's. If the file has new weights, the override must be deleted along with that
 * change. Otherwise it would apply again when the file returns to its former weights. */
#pragma once

#include <gossamer/model.h>

/* Extends the change c: it also deletes the overrides that it ends, or rewrites those that must
 * change with their route. New objects and keys follow those that c had, and are in the arena. It
 * warns if a version gets requests again because an override ends.
 *
 * *in_effect gets the same change as it will route requests, which is what should be checked. It
 * has the objects of c in their order, with overridden weights. Routes that c affects only by
 * deleting their override follow them. */
void reapply_plan(const struct model *m, struct model_change *c, struct model_change *in_effect,
                  struct gs_arena *a, struct gs_problems *problems);
