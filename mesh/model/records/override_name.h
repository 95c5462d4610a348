/* override_name.h - maps the name of a route to the name of its WeightOverride, and back. The
 * functions are in http_route.c. */
#pragma once

#include <gossamer/policy.h>

/* The annotation of a WeightOverride that a rollout has written, and not `gossamer split`. */
#define OVERRIDE_BY_ROLLOUT "gossamer.dev/by-rollout"

/* Returns the name of a route's WeightOverride. For a VirtualService, that is the route's own name.
 * For other routes the kind is appended, as in "web.httproute", because routes of different kinds
 * may share a name. */
struct gs_slice http_route_override_name(enum policy_kind kind, struct gs_slice route,
                                         char out[POLICY_KEY_TEXT]);
/* Takes the name of a WeightOverride. Returns the kind of its route, and shortens *name to the name
 * of that route. */
enum policy_kind http_route_override_target(struct gs_slice *name);
