/* canary.h - watches the requests of a rule whose weights a Rollout has set. The first attempt of
 * each request is counted, for the stable version and the canary alike. The judge
 * (mesh/features/rollout/judge.h) compares the two versions by these counts.
 *
 * The judge needs seconds for a verdict, so each node also has a *brake*. While the brake is on,
 * the canary gets only ROLLOUT_BRAKE_PERCENT of the requests. The brake comes on after a few
 * failures or 4xx responses of the canary in a row, and stays on until one of the canary's requests
 * succeeds, or both a time and a number of requests have passed. It is also on while the canary
 * sends no responses but the stable version does. While the brake is on, the requests of both
 * versions go into separate counters, so that the brake does not distort the usual ones. */
#pragma once

#include "proxy/exchange/exchange.h"

/* Returns the backend that gets the request instead of `chosen`, or NULL to keep `chosen`. key is
 * the hash by which the backend was chosen, or 0. */
const struct route_backend *canary_divert(struct worker *w, const struct route_rule *rule,
                                          const struct route_backend *chosen, uint64_t key);

/* Starts to watch a request whose rule has a rollout. Call it when the first endpoint is chosen. */
void canary_begin(struct exchange *x);
/* The functions below require x->canary. Only the first attempt of a request is counted. */
/* The name of the stable subset, if a retry should go there; else empty. */
struct gs_slice canary_replacement(const struct exchange *x);
void canary_on_response(struct exchange *x, unsigned status, uint64_t latency_ns);
/* Records the latency of a request whose real answer arrives after the response headers: either
 * later in the body, or when the client polls for the result of a task. */
void canary_on_latency(struct exchange *x, uint64_t latency_ns);
/* Call this when the response contains the id of an agent's task; `key` identifies that task. Later
 * requests with the same key then count as part of this request. */
void canary_name(struct exchange *x, uint64_t key);
void canary_end(struct exchange *x, enum request_result result);
/* Stops watching the request without counting it for the rollout. Use it if the version that got
 * the request has not caused the result. */
void canary_ignore(struct exchange *x);
