/* sample.h - describes an attempt to the balancer: how long it has waited, which kind of call it
 * is, and what its result shows (../balance/record.h). result.c decides what that result is.
 *
 * Only the requests of this node's applications give samples. */
#pragma once

#include "proxy/balance/record.h"
#include "proxy/exchange/exchange.h"

/* Call it when a request's first attempt begins to wait for its endpoint. */
void sample_on_first_attempt(struct exchange *x, struct tracker_evidence *endpoint);

/* The caller has got all that it wanted. */
void sample_answer(struct exchange *x, struct tracker_evidence *endpoint);
/* The server has ended a good response that was no such answer, such as the stream of a GET. */
void sample_stream_end(struct exchange *x, struct tracker_evidence *endpoint);
/* The attempt has ended without an answer. */
void sample_loss(struct exchange *x, struct tracker_evidence *endpoint, enum balance_result result,
                 bool is_timeout);
/* Any other result. */
static inline void
sample_result(struct exchange *x, struct tracker_evidence *endpoint, enum balance_result result)
{
    sample_loss(x, endpoint, result, false);
}

/* ---- the attempt's time ---- */

/* Returns its wait, also for a slot or a connection, but without the delays by the caller. */
double sample_waited_ms(const struct exchange *x);
/* Returns how long such calls have lately taken at the endpoint, or 0. */
double sample_usual_ms(const struct exchange *x, const struct tracker_evidence *endpoint);
bool sample_outlasts_baseline(const struct exchange *x, const struct tracker_evidence *endpoint);
/* Call it when the caller leaves. Returns true if that is a timeout, and no change of mind. */
bool sample_was_given_up(const struct exchange *x, const struct tracker_evidence *endpoint);
/* Would an error be late now (record_is_late())? */
bool sample_is_late(const struct exchange *x);
/* Call it when a request was sent and gets no response, with the reason that the instance's node
 * has found. Returns true if the instance has closed the connection of a late call, which was then
 * not just stale. */
bool sample_is_hang_up(const struct exchange *x, enum reason r);
/* Does the endpoint answer a call like this one within a second, as far as this node has seen? */
bool sample_is_quick(const struct exchange *x);
/* Is this the stream of a GET, of a kind that the server usually ends soon? It is then an answer,
 * and not a stream that only listens. */
bool sample_expects_end(const struct exchange *x, const struct tracker_evidence *endpoint);
