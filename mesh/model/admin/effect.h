/* effect.h - finds the objects that are valid and activated, but apply to no request. Users see
 * these as "inactive", with a reason. */
#pragma once

#include <gossamer/model.h>

#define EFFECT_UNSELECTED "it selects no instance"
#define EFFECT_HEADLESS "its Service is headless, so calls from pods pass no route and no limit"
#define EFFECT_ALIAS "its Service is an ExternalName, so pods call the target of that name instead"

struct effect {
    const char *state; /* model_state_text(), or "inactive" */
    char why[400];     /* The reason for the state. It may be empty if the object is active. */
};

/* The state of an object as users see it. An inactive one becomes active by itself, for example
 * when its service appears. */
struct effect effect_of(const struct model *m, const struct model_object *o);
static inline bool
effect_is_inactive(const struct effect *e)
{
    return strcmp(e->state, "inactive") == 0;
}
/* Returns why an object, or one of its subsets, is left out because one of its services has reached
 * a limit on such objects or on subsets. Returns NULL if nothing is left out. */
const char *effect_why_left_out(const struct model *m, enum policy_kind kind, struct gs_slice ns,
                                struct gs_slice name, struct gs_arena *a);
/* If the object is an active route that names an undefined subset, returns a text about that, and
 * otherwise NULL. */
const char *effect_why_undefined(const struct model *m, enum policy_kind kind, struct gs_slice ns,
                                 struct gs_slice name, struct gs_arena *a);
/* The same for a RateLimit that has a budget in money, while the mesh has no prices. */
const char *effect_why_unpriced(const struct model *m, enum policy_kind kind, struct gs_slice ns,
                                struct gs_slice name);
/* Is the service with this id configured without any instance? Such a service only gives a name to
 * a workload that calls others. */
bool effect_only_calls(const struct model *m, uint32_t service);
/* Does the object's newest version only count what it would do, by the annotation for dry runs? */
bool effect_is_dry_run(const struct model_object *o);
/* Is the object an enforced ALLOW policy that chooses its instances by their labels? */
bool effect_allows_by_selector(const struct model_object *o);
