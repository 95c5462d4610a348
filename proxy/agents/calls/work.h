/* work.h - corrects the load of an endpoint where open requests are a poor measure of its work.
 *
 * The balancer prefers the endpoint with fewer requests in flight. But a client of MCP keeps a
 * stream open for hours on which nothing happens, and an agent may accept a task in 2 ms and then
 * work on it for a minute. So a stream that only listens does not count, and a task that runs does,
 * even while no request is open for it. balancer_load() adds this up. Such a stream also gives its
 * place in the connectionPool back, because idle sessions would otherwise block all calls. */
#pragma once

#include "proxy/agents/calls/handles.h"
#include "proxy/exchange/exchange.h"

/* Will the request probably open a stream that only listens, or a session that has one? */
bool work_opens_listener(const struct head *h);
/* Call this when the response has turned out to be a stream, and after each reply in it. */
void work_on_stream(struct exchange *x);
/* Call this about once a second for each call that has been open for OVERDUE_MIN_MS. */
void work_review_old_call(struct exchange *x);
/* Counts the attempt as load again, if it has only listened. Call it before the attempt ends. */
void work_end_listening(struct exchange *x);

/* Call this when an attempt of x->call ends. If its task still runs, that counts from now on. */
void work_leave_task(struct exchange *x);
/* Stops counting a task whose handle has just been replaced. `former` is the handle as it was. */
void work_forget_task(struct exchange *x, const struct handle *former);
/* Returns the latency that the balancer should record for a call that has taken took_ns, or 0
 * if that time shows nothing about the instance. */
uint64_t work_latency_ns(const struct exchange *x, uint64_t took_ns);
