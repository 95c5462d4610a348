/* pod_path.h - what an attempt needs on a Kubernetes node: the caller's address travels with the
 * connection, and a pod's NetworkPolicy is tested first (upstream/knock.h). */
#pragma once

#include "proxy/exchange/exchange.h"

/* Completes the attempt's upstream_options. False: the attempt waits for attempt.knock. */
bool pod_path_prepare(struct exchange *x);
/* Returns e, or another endpoint if a knock at e has failed recently. */
const struct endpoint *pod_path_avoid_denied(struct exchange *x, const struct endpoint *e);
/* Call after a failed knock. */
bool pod_path_may_try_other(struct exchange *x);
/* How the attempt connects to its endpoint, which must be local or have an origin. */
struct gs_netns_path pod_path_of(const struct exchange *x);
/* Call it before the error response. If the client has chosen an address that cannot be reached,
 * its connection ends with that response, so that it resolves the name again. */
void pod_path_on_failure(struct exchange *x, enum reason r);
