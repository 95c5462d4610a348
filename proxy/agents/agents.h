/* agents.h - the hooks through which an exchange calls this folder, in the order in which a request
 * reaches them, apart from the steps of proxy/exchange/steps.def. An exchange can have two readers:
 * x->llm for a call to a model (llm.h), and x->call for a call of MCP or A2A (call.h). Most
 * requests have neither, so the hooks are inline, and usually only test a pointer. */
#pragma once

#include "proxy/agents/budgets/billing.h"
#include "proxy/agents/budgets/cost.h"
#include "proxy/agents/calls/call.h"
#include "proxy/agents/calls/follow_up.h"
#include "proxy/agents/models/llm.h"
#include "proxy/agents/models/prompt.h"
#include "proxy/agents/models/socket.h"
#include "proxy/agents/providers/targets.h"

/* Might the request turn out to be a call of MCP, A2A or the Responses API? */
static inline bool
agents_may_find_call(const struct head *h)
{
    return !h->is_grpc && !h->is_connect && h->upgrade.len == 0 &&
           (!h->idempotent || protocol_may_have_route(h->path));
}

/* Called when the request is routed, before an endpoint is chosen. Not called for gRPC. */
static inline void
agents_on_request(struct exchange *x)
{
    if (!x->head.idempotent)
        llm_on_request(x);
    else if (x->head.upgrade.len > 0)
        socket_on_request(x);
    if (!x->head.idempotent || protocol_may_have_route(x->head.path))
        call_on_request(x);
}

/* Called when the endpoint of an attempt has been chosen. */
static inline void
agents_on_attempt(struct exchange *x)
{
    if (x->model)
        cost_on_attempt(x);
    if (x->call)
        call_on_attempt(x);
}

/* The request is about to be sent on a connection. */
static inline void
agents_on_send(struct exchange *x)
{
    if (x->prompt)
        prompt_prepare(x);
}

/* Called for each part of the request's body, before x->result.received includes its bytes. */
static inline void
agents_on_body(struct exchange *x, struct gs_slice bytes)
{
    bool begins_json = x->result.received == 0 && bytes.len > 0 && bytes.ptr[0] == '{';

    if (begins_json && !x->call && !x->llm)
        call_sniff(x, bytes);
    if (x->call)
        call_on_body(x, bytes);
    if (begins_json)
        llm_on_body(x, bytes);
    if (x->llm || x->body.has_prompt)
        estimate_feed(&x->body.prompt, x->result.received, bytes);
}

/* Returns NULL, or the details with which the exchange must fail as REASON_RATE_LIMITED. */
static inline const char *
agents_on_body_end(struct exchange *x)
{
    return x->route.charge && head_has_body(&x->head) ? billing_on_body_end(x) : NULL;
}

/* Called for each head of a response, before anything else reads it. Returns true if follow_up.c
 * has taken the response over; the exchange must then ignore the head. */
static inline bool
agents_take_response(struct exchange *x, struct head *h)
{
    return x->call && follow_up_takes(x, h);
}

/* Called with the headers of a final response. Returns true if the request must be sent to the same
 * endpoint again. */
static inline bool
agents_need_resend(struct exchange *x, const struct head *h)
{
    return x->prompt && prompt_is_rejected(x, h);
}

/* The reply of an agent may repeat the usage of the agent's own call to a model. So the tokens in a
 * reply of MCP or A2A are not read, unless the request looks like a model call or has a budget of
 * tokens. */
static inline bool
agents_may_have_tokens(const struct exchange *x, const struct head *response)
{
    if (x->head.idempotent && response->framing < FRAMING_CHUNKED)
        return false;
    return !x->call || x->llm || x->route.counts_tokens;
}

/* Called with the final headers that go to the caller, except for gRPC. */
static inline void
agents_on_response(struct exchange *x, struct head *h)
{
    if (h->framing >= FRAMING_CHUNKED)
        x->result.is_event_stream = h->status == 200 && head_is_event_stream(h);
    if (x->socket)
        socket_on_response(x, h);
    if (x->call)
        call_on_response(x, h);
    if (agents_may_have_tokens(x, h))
        llm_on_response(x, h);
    if (x->prompt && prompt_on_response(x, h))
        llm_hide_usage(x, h);
}

/* Called for each part of the response's body. Returns false if llm.c has forwarded the bytes
 * itself, so that the exchange must not. */
static inline bool
agents_on_data(struct exchange *x, struct gs_slice bytes)
{
    if (x->call)
        call_on_data(x, bytes);
    return !x->llm || llm_on_data(x, bytes);
}

/* Returns false if the caller must not get these trailers, because another node has added them to
 * report the token usages that it has already counted (relayed.h). */
static inline bool
agents_on_trailers(struct exchange *x, const struct head *t)
{
    return !x->llm || llm_on_trailers(x, t);
}

/* The response is complete, but the caller has not got its end yet. */
static inline void
agents_on_end(struct exchange *x)
{
    if (x->llm)
        llm_before_end(x);
    if (x->call)
        call_on_end(x);
}

/* Called when an attempt ends with r. It may be called before any attempt has begun, and more than
 * once for the same attempt. */
static inline void
agents_on_attempt_end(struct exchange *x, enum reason r)
{
    if (r != REASON_NONE && (x->llm || x->route.charge))
        llm_on_failed_attempt(x, r);
    if (!x->call)
        return;
    follow_up_on_attempt_end(x);
    call_on_attempt_end(x);
}

/* Returns the reason under which an exchange that ends with r is counted. A caller that disconnects
 * early has not always seen a failure. SDKs close a stream as soon as they have its answer, and a
 * stream that a GET has opened ends only when the caller closes it. For a model's stream, only the
 * caller's node can decide whether the answer had arrived, because the instance's node does not
 * read the stream. So the instance's node never counts such a disconnect as a failure. */
static inline enum reason
agents_reason(const struct exchange *x, enum reason r)
{
    if (r != REASON_CLIENT_LEFT)
        return r;
    if (call_method(x))
        return x->result.status == 200 && x->time.answered_ns != 0 ? REASON_NONE : r;
    if (x->llm && llm_is_answered(x))
        return REASON_NONE;
    return x->result.is_event_stream && (x->head.idempotent || exchange_is_for_node(x))
               ? REASON_NONE
               : r;
}

/* The exchange has ended in any way, and is about to be logged and counted. */
static inline void
agents_on_done(struct exchange *x)
{
    if (x->socket)
        socket_end(x);
    if (x->listing)
        targets_end_list(x);
    if (x->route.charge)
        llm_settle(x, billing_of(&x->head) == BILLING_FREE);
    x->result.reason = agents_reason(x, x->result.reason);
    if (x->llm)
        llm_end(x);
    if (x->call)
        call_end(x);
}

/* The status by which to judge an exchange that ends with r. */
static inline unsigned
agents_status(const struct exchange *x, enum reason r)
{
    return x->call ? call_status(x, r) : x->result.status;
}
