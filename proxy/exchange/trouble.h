/* trouble.h - adds the calls of this node to its judgement of their service
 * (../upstream/judgement.h), and acts on that judgement when a call could be repeated.
 *
 * Each request gives at most one result and one time, both from its first attempt. If retries
 * counted too, a caller with bad input would weigh four times as much as its share of the calls. */
#pragma once

#include "proxy/exchange/exchange.h"
#include "proxy/upstream/judgement.h"

/* Call it when a first attempt begins to wait for its endpoint. */
void trouble_on_attempt(struct exchange *x, struct endpoint_state *at);
void trouble_add_result(struct exchange *x, struct tracker_evidence *endpoint, bool has_failed);
void trouble_on_refusal(struct exchange *x, struct tracker_evidence *endpoint); /* a 429 */
/* These three give the attempt's time, unless it has been counted as late already. */
void trouble_on_answer(struct exchange *x, struct tracker_evidence *endpoint);
/* The server has ended a response in good order, which may have been the stream of a GET. */
void trouble_on_stream_end(struct exchange *x, struct tracker_evidence *endpoint);
/* Is this the stream of a GET, of a kind that the server usually ends soon? It is then an answer,
 * and not a stream that only listens. */
bool trouble_expects_end(const struct exchange *x, const struct tracker_evidence *endpoint);
void trouble_on_caller_left(struct exchange *x, struct tracker_evidence *endpoint);
void trouble_on_timeout(struct exchange *x, struct tracker_evidence *endpoint);
/* Call it for an error status. Returns true if that is probably the timeout of a server with a long
 * queue. The call has then been counted as late, and is no fault of the endpoint. */
bool trouble_on_queue_timeout(struct exchange *x, struct tracker_evidence *endpoint);
/* Has the attempt waited for longer than a calm call of its kind takes at this endpoint? */
bool trouble_outlasts_kind(const struct exchange *x, const struct tracker_evidence *endpoint);
/* Does the endpoint answer a call like this one within a second, as far as this node has seen? */
bool trouble_is_quick(const struct exchange *x);

/* Call it when an attempt other than the first has failed at an endpoint of `s`. */
void trouble_on_retry_failed(struct exchange *x, const struct subset *s);
/* Have all retries failed for longer than a call waits for Retry-After in all? A server that keeps
 * asking for one more second is then simply down. */
bool trouble_outlasts_waits(const struct exchange *x);
/* Call it when a request was sent and gets no response, with the reason that the instance's node
 * has found. Some servers end an overdue call by closing its connection, as Go's do after
 * WriteTimeout. Returns true if that is the likely cause: the call is late, and the endpoint has a
 * queue, has ended another late call like that before, or has answered others while this one became
 * far too late. The connection was then not just stale, and a retry would only do the work again
 * in another queue. */
bool trouble_on_no_response(struct exchange *x, enum reason r);
/* May the request repeat work that an instance has been given already? It always may while some
 * instance does well. Otherwise this takes one repeat from the subset's small budget, and returns
 * false if that is empty. `has_response`: the attempt has ended with an error status. */
bool trouble_take_repeat(struct exchange *x, bool has_response);
/* Call it at perTryTimeout. Returns true if the attempt should be cut and retried, and false if it
 * should run on. `has_alternative` is the result of retries_have_alternative(). */
bool trouble_may_cut(struct exchange *x, bool has_alternative);
/* Call it if a request with x->retries.repeats has succeeded at an endpoint of `s`. */
void trouble_refund(struct exchange *x, const struct subset *s);

/* Is the request's service judged? The setting proxy.overload_protection can turn that off. */
static inline bool
trouble_is_judged(const struct exchange *x)
{
    return !x->worker->root->settings.is_unprotected && exchange_is_balanced(x) && !x->route.egress;
}
