/* cooling.h - cool-downs. After 429 or 503 with Retry-After, requests with that credential avoid
 * that endpoint until then. Providers limit each API key, so other keys are not affected. They
 * also limit each model by itself, so a provider's 429 holds only for the model of its request. */
#pragma once

#include <gossamer/head.h>
#include <gossamer/snapshot.h>

struct tried;
struct worker;

/* The cool-downs of a node. Any thread may use them. Initially all zero. */
struct coolings {
    _Atomic uint64_t words[COOLINGS_MAX];
};

/* Starts a cool-down that ends at until_ms, on the monotonic clock. Returns false if one that lasts
 * at least as long is known already. */
bool cooling_put(struct coolings *c, const struct trackers *trackers, uint32_t tracker,
                 uint64_t credential, uint64_t until_ms);
/* For balancer.cooling_end_ms, whose owner is a worker. */
uint64_t cooling_end_ms(const void *worker, const struct endpoint *e, const struct tried *request);
/* Call this when the endpoint has responded with 429 or 503. With is_provider, a 429 concerns only
 * the request's model, or its path. Set it if the endpoint is a target, and either the request is
 * for the API of a model, or the target is shared. body_delay_ms is the delay that the body
 * asks for, or 0. It applies if no header does. */
void cooling_on_response(struct worker *w, const struct endpoint *e, const struct tried *request,
                         const struct head *response, uint64_t body_delay_ms, bool is_provider);
/* Returns the delay that a response asks for with Retry-After (RFC 9110 10.2.3) or retry-after-ms,
 * at most COOLING_MAX_MS. Returns 0 if there is no valid one. If Retry-After is a date, the delay
 * is counted from the response's Date header, or else from wall_ms, the current time in ms since
 * 1970. */
uint64_t cooling_delay_ms(const struct head *response, uint64_t wall_ms);
