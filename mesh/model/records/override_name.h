/* override_name.h - which WeightOverride belongs to which route (http_route.c). */
#pragma once

#include <gossamer/policy.h>

/* The WeightOverride of a VirtualService has the same name. That of another route has the kind
 * added, as in "web.httproute", because routes of different kinds may share a name. */
struct gs_slice http_route_override_name(enum policy_kind kind, struct gs_slice route,
                                         char out[POLICY_KEY_TEXT]);
/* The reverse: returns the kind of the route, and removes it from the name. */
enum policy_kind http_route_override_target(struct gs_slice *name);
