/* pod_path.h - prepares an attempt on a Kubernetes node. It passes the calling pod's address along
 * with the connection, and first tests whether NetworkPolicy lets that pod reach the endpoint
 * (upstream/knock.h). */
#pragma once

#include "proxy/exchange/exchange.h"

/* Completes the attempt's upstream_options. Returns false if NetworkPolicy has to be tested first
 * by a knock (knock.h). The attempt then waits for attempt.knock. */
bool pod_path_prepare(struct exchange *x);
/* Call this when the attempt could not connect. Returns true if that connection left from inside
 * the calling pod. The cause may then be that pod's own NetworkPolicy or routes, so the failure
 * must not count for other pods. Only this pod avoids the endpoint, as after a failed knock. */
bool pod_path_takes_blame(const struct exchange *x);
/* Has a recent knock (knock.h) shown that NetworkPolicy keeps the calling pod from e? */
bool pod_path_is_denied(const struct exchange *x, const struct endpoint *e);
/* Returns e, or another endpoint if e is denied in that way. */
const struct endpoint *pod_path_avoid_denied(struct exchange *x, const struct endpoint *e);
/* Call this after a knock, the test of NetworkPolicy, has failed. Returns true if another endpoint
 * should be tried. */
bool pod_path_may_try_other(struct exchange *x);
/* Returns the network namespace and source address from which the attempt connects to its endpoint.
 * The endpoint must be local or have an origin. */
struct gs_netns_path pod_path_of(const struct exchange *x);
/* Call this before an error response is sent. If the client has connected to an address that cannot
 * be reached, the client's connection is closed after that response, so that the client resolves
 * the name again. */
void pod_path_on_failure(struct exchange *x, enum reason r);
