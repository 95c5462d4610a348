/* prompt.h - reads the request of a call to a model before it is sent, and makes it ask for the
 * token usage.
 *
 * A stream of chat completions reports its token usage only if the request has "stream_options":
 * {"include_usage": true}. Most frameworks leave that out, so the node adds it.
 *
 * The node holds a prompt until it is complete only if it is small, or if a budget or the choice of
 * a target depends on it. Any other streams through (read/prompt_stream.h). */
#pragma once

#include "proxy/exchange/exchange.h"

static inline bool
prompt_is_wanted(const struct exchange *x)
{
    if (exchange_is_to_holder(x)) /* only a budget of another host, such as an alias, needs it */
        return x->route.counts_tokens;
    return x->llm || x->route.counts_tokens || x->route.service->kind == SERVICE_TARGETS;
}

/* STEP_PROMPT: reads the request, and lets the budgets admit it. It may first wait for the body. It
 * sets x->prompt if the node may have to ask for the usage, or reads the prompt while it passes,
 * and x->model if it has read the model. */
struct step_result prompt_admit(struct exchange *x);
/* STEP_TURN: admits a call for which billing_needs_turn() holds, after the caller's earlier one. */
struct step_result prompt_take_turn(struct exchange *x);
/* STEP_RESERVE: reserves the call's cost in its budgets, and may wait until they have room. */
struct step_result prompt_reserve(struct exchange *x);
void prompt_on_wake(struct worker *w); /* ends the waits that are decided */

/* Might this response be a rejection of include_usage? Its body is then needed. */
static inline bool
prompt_may_reject(const struct head *response)
{
    return response->status == 400 || response->status == 422;
}

/* The functions below require x->prompt. */
/* Call it each time before the request is sent. It decides whether this endpoint gets
 * include_usage, which it does unless it has rejected that field. */
void prompt_prepare(struct exchange *x);
/* Returns the side that gets the current attempt's body in place of `upstream`. */
struct side *prompt_wrap(struct exchange *x, struct side *upstream);
bool prompt_has_asked(const struct exchange *x); /* has this attempt got include_usage? */
void prompt_on_error(struct exchange *x, struct gs_slice body); /* before prompt_is_rejected() */
/* Call it with each final response. Returns true if the endpoint may have rejected include_usage,
 * and has done nothing else. The request must then be sent again, and will not have that field. */
bool prompt_is_rejected(struct exchange *x, const struct head *h);
/* Call it with the response that the caller gets. Returns true if the stream may have an event with
 * a usage that the caller has not asked for. */
bool prompt_on_response(struct exchange *x, const struct head *h);
