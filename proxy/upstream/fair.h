/* fair.h - shares the limits of a connectionPool between the callers and workers of a node.
 *
 * As long as the limits suffice, any caller may use all of them. Once a request has been refused,
 * each active caller has an equal share. A caller may exceed its share, but only by what the others
 * have not needed recently. So a greedy caller gets the 503s, and little capacity stays unused.
 *
 * A request that finds maxConnections reached waits in its subset's *line*:
 *
 *     worker 1: fair_join_line() ─▶ line ─▶ granted ─▶ fair_next_granted(), fair_leave_line()
 *                                        ▲
 *     worker 2: frees a place ─▶ fair_serve_line() takes it for the request, and wakes worker 1 */
#pragma once

#include "proxy/upstream/usage.h"

struct fair_ticket;
struct pool_waiter;
struct proxy;
struct worker;

/* Notes that the caller has a new request. Call this before the functions below. caller:
 * caller.id. */
void fair_arrive(struct subset_usage *u, uint32_t caller, uint64_t now_ms);
/* fair_take() counts one more of u->requests for the caller. It returns false if the limit `max` or
 * the caller's share of it is reached; 0 means no limit. fair_take_any() ignores the shares.
 * fair_release() undoes either. */
bool fair_take(struct subset_usage *u, uint32_t max, uint32_t caller);
bool fair_take_any(struct subset_usage *u, uint32_t max, uint32_t caller);
void fair_release(struct subset_usage *u, uint32_t caller);
bool fair_others_wait(const struct subset_usage *u, uint32_t caller);
/* Of the callers that wait, the one with the lowest rank gets the next connection. */
uint64_t fair_rank(const struct subset_usage *u, uint32_t caller);
void fair_free(struct subset_usage *all, size_t count);

/* Puts a request of this worker into the line. Returns NULL if the policy allows no more pending
 * requests. The policy is only borrowed. */
struct fair_ticket *fair_join_line(struct worker *w, struct subset_usage *u,
                                   const struct connection_policy *policy, uint32_t caller,
                                   struct pool_waiter *waiter);
/* Frees the ticket. Returns true if it had been granted a place. The request then counts in both
 * u->connections and u->requests, and must release both. */
bool fair_leave_line(struct fair_ticket *t);
/* Applies a changed policy to a request that waits. NULL means that there are no more limits. */
void fair_set_policy(struct fair_ticket *t, const struct connection_policy *policy);
/* Call this after releasing a connection or a request. It takes a lock only if somebody waits. */
void fair_serve_line(struct proxy *p, struct subset_usage *u);
/* Returns a request of this worker that has been granted a place and has not left yet, or NULL. */
struct pool_waiter *fair_next_granted(struct worker *w);
