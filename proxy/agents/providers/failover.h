/* failover.h - decides which target of an `external` service gets a model call, and which error its
 * caller gets if all fail. Except for the first four functions, x->failover must be set. */
#pragma once

#include "proxy/exchange/exchange.h"

/* Returns the shape in which the caller's SDK expects errors (apis.def), or NULL if the request is
 * not for the API of a model. */
const char *failover_error_shape(const struct head *request);
bool failover_calls_model(const struct exchange *x); /* see agents_call_model() */
/* Sets x->failover for a model call. */
void failover_begin(struct exchange *x);
/* Records a response in which a target has refused the API key or the account. */
void failover_record_refusal(struct exchange *x, unsigned status, enum reason r);
/* Might the request have to go on to a drained target, which has an object that it names? */
static inline bool
failover_may_ask_drained(const struct exchange *x)
{
    return x->failover && x->root && x->route.subset->other_count > 0;
}

/* Returns `picked`, or another target if `picked` has recently left this caller's calls without
 * content (silence.h). */
const struct endpoint *failover_pick(struct exchange *x, const struct endpoint *picked);
/* Is there an untried target that is neither ejected nor silent? A target is silent if it has
 * recently sent no content for this caller's calls. */
bool failover_has_usable(const struct exchange *x);
/* The request is being sent. Returns the side that receives the response. */
struct side *failover_open(struct exchange *x);
/* Judges a final response. True: the request is retried, or the caller got an earlier error. */
bool failover_on_response(struct exchange *x, const struct head *h);
void failover_on_retry(struct exchange *x, enum reason r); /* call it before the attempt ends */
void failover_on_attempt_end(struct exchange *x, enum reason r);
/* The node is about to send its own error. Returns true if the caller has been sent the more
 * helpful error of an earlier target instead. */
bool failover_on_own_error(struct exchange *x, enum reason r);
