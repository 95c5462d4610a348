/* agents.h - all that an exchange may call in this folder, apart from the steps of
 * proxy/exchange/steps.def and the pure readers of read/. tests/tidy.py enforces that. The hooks
 * come first, in the order in which a request reaches them, and the questions follow.
 *
 * An exchange can have these parts:
 *
 *     x->llm        reads a call to a model (models/llm.h)
 *     x->socket     the same for a WebSocket (models/socket.h)
 *     x->call       reads a call of MCP or A2A (calls/call.h)
 *     x->failover   moves a call to another provider (providers/failover.h)
 *     x->placement  finds an instance with the model and a free slot (inference/placement.h)
 *
 * Most requests have none, so the functions are inline, and usually only test a pointer. */
#pragma once

#include "proxy/agents/budgets/billing.h"
#include "proxy/agents/budgets/reservation.h"
#include "proxy/agents/budgets/cost.h"
#include "proxy/agents/budgets/recording.h"
#include "proxy/agents/calls/call.h"
#include "proxy/agents/calls/follow_up.h"
#include "proxy/agents/calls/mcp_hold.h"
#include "proxy/agents/calls/work.h"
#include "proxy/agents/inference/placement.h"
#include "proxy/agents/models/llm.h"
#include "proxy/agents/models/prompt.h"
#include "proxy/agents/models/socket.h"
#include "proxy/agents/providers/failover.h"
#include "proxy/agents/providers/model_names.h"
#include "proxy/agents/providers/preview.h"
#include "proxy/agents/providers/targets.h"
#include "proxy/agents/providers/unknown_error.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/exchange/body.h"
#include "proxy/http/side_filter.h"

/* ---- the request ---- */

/* Might the request turn out to be a call of MCP, A2A or the Responses API? */
static inline bool
agents_may_find_call(const struct head *h)
{
    return !h->is_grpc && !h->is_connect && h->upgrade.len == 0 &&
           (!h->idempotent || protocol_may_have_route(h->path));
}

/* Called for a request that the node sends because of another one, such as a mirror's copy, and at
 * a holder. The request may outlive the memory that describes its caller, who must still be known
 * when it is billed. */
static inline void
agents_on_child(struct exchange *x)
{
    x->route.from = billing_keep_caller(x);
}

/* Called when the request is routed, before an endpoint is chosen. h is its head as it has arrived.
 * Returns false if the exchange has ended, because the request was handed back to another node. */
static inline bool
agents_on_request(struct exchange *x, const struct head *h)
{
    if (x->route.service->has_serving && exchange_is_for_node(x) && !wait_on_request(x, h))
        return false;
    if (!h->is_grpc) {
        if (!x->head.idempotent)
            llm_on_request(x);
        else if (x->head.upgrade.len > 0)
            socket_on_request(x);
        if (!x->head.idempotent || protocol_may_have_route(x->head.path)) {
            if (x->head.idempotent)
                llm_on_poll(x);
            call_on_request(x);
        }
    }
    if (x->route.service->kind == SERVICE_TARGETS)
        failover_begin(x);
    return true;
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
    if (x->llm)
        llm_on_upload(x, bytes);
    if (x->llm || x->body.has_prompt)
        estimate_feed(&x->body.prompt, x->result.received, bytes);
}

/* Returns NULL, or the details with which the exchange must fail as REASON_RATE_LIMITED. */
static inline const char *
agents_on_body_end(struct exchange *x)
{
    return x->route.charge && head_has_body(&x->head) ? billing_on_body_end(x) : NULL;
}

/* ---- limits and budgets ----
 * A limit by tool or by model needs the request's body. `reads` has the bits of enum body_reading
 * that the limits need; calls/mcp_hold.h has the details. */

static inline bool
agents_need_body(const struct head *h, unsigned reads)
{
    return reads != 0 && mcp_hold_bytes(h, reads) > 0;
}

/* Returns the tool or the model of a request for which agents_need_body() is false. */
static inline struct mcp_call
agents_read_head(const struct head *h, unsigned reads, struct gs_arena *arena)
{
    return mcp_hold_read_head(h, reads, arena);
}

static inline struct step_result
agents_hold_body(struct exchange *x, enum wait wait, const struct head *h, unsigned reads,
                 hold_cb on_over)
{
    return mcp_hold_start(x, wait, h, reads, on_over);
}

/* Returns the tool or the model, once agents_hold_body() has called on_over(). */
static inline const struct mcp_call *
agents_read_body(struct exchange *x, const struct head *h, unsigned reads)
{
    return mcp_hold_read(x, h, reads);
}

/* The id of the request's run, which MCP may have in the body, or NULL. */
static inline const char *
agents_run_of(const struct exchange *x, char out[static RUN_TEXT])
{
    return recording_run_of(x, out);
}

/* Is one of the charged budgets about tokens or money? `charge` may be NULL. */
static inline bool
agents_count_tokens(const struct spending_charge *charge)
{
    return charge && spending_counts_tokens(charge);
}

/* Charges a mirror's copy to the budgets of its destination, because a provider bills it like any
 * other call. Returns false if one of them is used up. A holder charges its copies itself. */
static inline bool
agents_charge_copy(struct exchange *x, const struct service *to, struct spending_charge **charge)
{
    struct billing_parties p = { x->route.from, NULL, to, billing_is_exempt(&x->head, to) };
    const char *details;

    return to->kind == SERVICE_MESH || to->kind == SERVICE_HELD ||
           billing_take(x, p, charge, &details) == REASON_NONE;
}

/* ---- an attempt ---- */

/* Called each time before the balancer picks an endpoint. */
static inline void
agents_before_pick(struct exchange *x)
{
    if (x->route.service->has_serving || x->placement)
        placement_on_pick(x);
    if (atomic_load_explicit(&x->worker->proxy->listening_streams, memory_order_relaxed) > 0)
        x->worker->places_listener = work_opens_listener(&x->head);
}

/* Sets x->attempt.picked to the balancer's choice e, or to a better endpoint. The result is that of
 * the step PICK, which refuses the request if no instance has its model. */
static inline struct step_result
agents_on_pick(struct exchange *x, const struct endpoint *e)
{
    x->attempt.picked = x->failover ? failover_pick(x, e) : e;
    return x->placement ? models_insist(x) : step_then(THEN_NEXT);
}

/* Returns e, or another target if e does not serve the request's model or API. If none does, it
 * returns NULL and sets *why. */
static inline const struct endpoint *
agents_find_target(struct exchange *x, const struct endpoint *e, const char **why)
{
    if (e->origin && (e->origin->serves.len > 0 || e->origin->apis) && !(e = targets_insist(x, e)))
        *why = targets_why_none(x);
    return e;
}

/* Called when the endpoint of an attempt is fixed. */
static inline void
agents_on_attempt(struct exchange *x)
{
    if (x->model)
        cost_on_attempt(x);
    if (x->call)
        call_on_attempt(x);
}

/* Would the node have to replace the name of the model for e, in a body that it cannot read? */
static inline bool
agents_cannot_map_model(const struct exchange *x, const struct endpoint *e)
{
    return e->origin && e->origin->models.len > 0 && !model_names_can_read(&x->head);
}

/* Would the node have to replace the name of the model for e, in the messages of a WebSocket? */
static inline bool
agents_cannot_map_socket(const struct exchange *x, const struct endpoint *e)
{
    return e->origin && e->origin->models.len > 0 && model_read_is_hidden(&x->head);
}

/* The request is about to be sent on a connection. */
static inline void
agents_on_send(struct exchange *x)
{
    if (x->prompt)
        prompt_prepare(x);
}

/* Returns by how many bytes include_usage makes the attempt's body longer. */
static inline size_t
agents_added_bytes(const struct exchange *x)
{
    const struct body_edit *e = x->body.edit;

    return e ? e->text.len - e->removed_bytes : x->body.padding;
}

/* Returns the header with which another node learns the request's model and prompt. Its name is
 * empty if the request needs none. */
static inline struct field
agents_claim(struct exchange *x, struct gs_arena *arena)
{
    return x->placement ? placement_on_send(x, arena) : (struct field){ .id = FIELD_OTHER };
}

/* If the target o has its own names for models, this prepares their replacement, and gives h the
 * new length. Otherwise it returns NULL. */
static inline struct model_names *
agents_map_models(struct exchange *x, const struct origin *o, struct head *h)
{
    return o && o->models.len > 0 ? model_names_new(o, h, &x->arena) : NULL;
}

/* Returns the side that gets the request's body. `names` is the result of agents_map_models(). */
static inline struct side *
agents_request_side(struct exchange *x, struct model_names *names, struct side *connection)
{
    struct side *side = names ? model_names_wrap(names, connection) : connection;

    return x->prompt ? prompt_wrap(x, side) : side;
}

/* Returns the `connection` that was given to agents_request_side() for this attempt. */
static inline struct side *
agents_connection_side(const struct exchange *x)
{
    return side_filter_unwrap(x->attempt.upstream);
}

/* Returns the side that gets the response. For a provider or a model server, that is a preview,
 * which holds an error back until its body shows who is at fault (providers/preview.h). */
static inline struct side *
agents_response_side(struct exchange *x)
{
    const struct origin *o = x->attempt.endpoint->origin;
    bool may_blame_caller = o ? o->is_target : x->placement && placement_is_model_call(&x->head);

    if (x->failover)
        return failover_open(x);
    if (!(may_blame_caller || x->prompt) || x->head.is_connect)
        return &x->response;
    x->attempt.errors = preview_new_for_errors(x);
    return &x->attempt.errors->side;
}

/* Is the request a call to a model, and not to an API that changes something? */
static inline bool
agents_call_model(const struct exchange *x)
{
    return failover_calls_model(x);
}

/* Called before the attempt that has failed with r ends, if another one follows. */
static inline void
agents_on_retry(struct exchange *x, enum reason r)
{
    if (x->failover)
        failover_on_retry(x, r);
}

/* The attempt gives up its connection, but may go on with another one. */
static inline void
agents_on_disconnect(struct exchange *x, enum reason r)
{
    if (x->failover)
        failover_on_attempt_end(x, r);
    if (x->attempt.errors)
        preview_stop(x->attempt.errors);
    x->attempt.errors = NULL;
}

/* Called when an attempt ends with r. It may be called before any attempt has begun, and more than
 * once for the same attempt. */
static inline void
agents_on_attempt_end(struct exchange *x, enum reason r)
{
    agents_on_disconnect(x, r);
    if (r != REASON_NONE && (x->llm || x->route.charge))
        llm_on_failed_attempt(x, r);
    if (x->attempt.only_listens)
        work_end_listening(x);
    if (!x->call)
        return;
    work_leave_task(x);
    follow_up_on_attempt_end(x);
    call_on_attempt_end(x);
}

/* ---- an instance's `slots` ---- */

static inline bool
agents_need_slot(struct exchange *x, const struct endpoint *e)
{
    return x->placement && e->local && e->serving.slots > 0 && wait_needs_slot(x, e);
}

/* Does the request wait for a slot now, here or at another node? */
static inline bool
agents_await_slot(const struct exchange *x)
{
    return wait_is_open(x);
}

static inline bool
agents_have_slot(const struct exchange *x)
{
    return wait_has_slot(x);
}

/* The instance's node has reported a wait, or its end. */
static inline void
agents_on_wait_report(struct exchange *x)
{
    if (x->placement)
        wait_on_report(x);
}

/* For these two, agents_await_slot() must hold. The request's body has ended, which may show that
 * it needs no slot; or the wait has held up that body for too long. */
static inline void
agents_on_body_end_in_queue(struct exchange *x)
{
    wait_on_body_end(x);
}

static inline void
agents_on_stall_in_queue(struct exchange *x)
{
    wait_on_stalled_upload(x);
}

/* For a request that has a slot: how much of more_ms may an upload add to the rule's timeout? */
static inline uint64_t
agents_limit_extension(const struct exchange *x, uint64_t more_ms)
{
    return wait_limit_extension(x, more_ms);
}

/* Has the attempt only waited for a slot? Its retry then adds no load to any instance. */
static inline bool
agents_waited_in_vain(const struct exchange *x, enum request_progress progress)
{
    return wait_was_in_vain(x, progress);
}

/* Frees the slot, or the place in the queue. It may be called twice. */
static inline void
agents_release_slot(struct exchange *x, enum reason r)
{
    if (x->placement)
        placement_on_attempt_end(x, r);
}

/* ---- the response; proxy/exchange/response.def has the order ---- */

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

/* Judges a final response, with attempt_judge_status() and with what a provider's error says.
 * Returns true if the request is retried, or if the caller has got an earlier error instead. */
static inline bool
agents_judge_response(struct exchange *x, const struct head *h)
{
    return x->failover ? failover_on_response(x, h) : attempt_judge_status(x, h);
}

/* Sets x->attempt.caller_erred if the request itself has caused this error. */
static inline void
agents_on_status(struct exchange *x, unsigned status)
{
    if (x->attempt.errors && status >= 400)
        x->attempt.caller_erred = preview_blames_caller(x->attempt.errors);
    /* Ollama responds with 500 to the pull of a mistyped name, and has many texts for that. */
    if (status == 500 && x->placement && placement_manages_models(&x->head))
        x->attempt.caller_erred = true;
}

/* Call it once if x->attempt.unknown_code is set. True: the error counts against the target. */
static inline bool
agents_share_unknown_error(const struct exchange *x, struct tracker_evidence *evidence)
{
    return unknown_error_is_shared(x, evidence);
}

/* A target has responded with 401 to the key that the node has added. */
static inline void
agents_on_key_refused(struct exchange *x)
{
    failover_record_refusal(x, 401, REASON_KEY_REFUSED);
}

/* The reply of an agent may repeat the usage of the agent's own call to a model. So the tokens in a
 * reply of MCP or A2A are not read, unless the request looks like a model call or has a budget of
 * tokens. */
static inline bool
agents_may_have_tokens(const struct exchange *x, const struct head *response)
{
    if (x->head.idempotent && response->framing < FRAMING_CHUNKED)
        return x->llm;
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
    if (x->result.is_event_stream || h->status == 101)
        work_on_stream(x);
}

/* The same for a request that has x->placement, also for gRPC. A stream may now give up its
 * slot. */
static inline void
agents_on_placed_response(struct exchange *x, struct head *h GS_UNUSED)
{
    wait_on_response(x);
}

/* llama.cpp closes its connection right after each stream, although it announces keep-alive. The
 * next call would often be sent on that connection before the close has arrived, and a POST cannot
 * be repeated then. Servers that are built on it may have other names, so the same is assumed of
 * every service with models or slots. Other services keep their connections. */
static inline bool
agents_expect_close(const struct exchange *x, const struct head *response)
{
    if (!x->result.is_event_stream || !x->attempt.endpoint->local ||
        !placement_is_model_call(&x->head))
        return false;
    return x->placement ||
           gs_slice_starts(head_value(response, GS_SLICE("server")), GS_SLICE("llama.cpp"));
}

/* The connection is about to read more of the response's body. */
static inline void
agents_before_data(struct exchange *x)
{
    if (x->llm)
        llm_prefetch(x);
}

/* Called for each part of the response's body. Returns false if the exchange must not forward the
 * bytes, because llm.c has done that itself, or because they belong to x->socket. */
static inline bool
agents_on_data(struct exchange *x, struct gs_slice bytes)
{
    if (x->placement)
        wait_on_data(x);
    if (x->socket)
        return false;
    if (x->call)
        call_on_data(x, bytes);
    return !x->llm || llm_on_data(x, bytes);
}

/* These forward the bytes of x->socket. They return false if the caller has been sent an error
 * inside the WebSocket instead, which must then be ended. */
static inline bool
agents_socket_from_caller(struct exchange *x, struct gs_slice bytes)
{
    return socket_from_caller(x, bytes);
}

static inline bool
agents_socket_from_model(struct exchange *x, struct gs_slice bytes)
{
    return socket_from_model(x, bytes);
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

/* The node is about to send its own error r. Returns true if the caller has been sent the more
 * helpful error of an earlier provider instead. */
static inline bool
agents_replace_error(struct exchange *x, enum reason r)
{
    return x->failover && failover_on_own_error(x, r);
}

/* Returns the shape in which the caller's SDK expects errors, or NULL for plain text. */
static inline const char *
agents_error_shape(const struct exchange *x)
{
    return failover_error_shape(&x->head);
}

/* ---- the end ---- */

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
    if (exchange_is_for_node(x) && !exchange_is_at_holder(x) && x->result.is_event_stream)
        return REASON_NONE;
    return x->result.is_event_stream && x->head.idempotent ? REASON_NONE : r;
}

/* The exchange has ended in any way, and is about to be logged and counted. */
static inline void
agents_on_done(struct exchange *x)
{
    if (x->socket)
        socket_end(x);
    if (x->listing)
        targets_end_list(x);
    if (x->llm)
        llm_note_background(x);
    if (x->route.charge)
        llm_settle(x, billing_of(&x->head) == BILLING_FREE);
    if (x->route.has_turn)
        llm_end_turn(x);
    x->result.reason = agents_reason(x, x->result.reason);
    if (x->llm)
        llm_end(x);
    if (x->call)
        call_end(x);
    if (x->call || x->llm || x->result.status >= 400)
        recording_end(x);
}

/* The status by which to judge an exchange that ends with r. */
static inline unsigned
agents_status(const struct exchange *x, enum reason r)
{
    return x->call ? call_status(x, r) : x->result.status;
}

/* Records how a task or tool call has ended at its instance. Returns how many failures count
 * against that instance, because others succeed at the same work (calls/call.h). */
static inline unsigned
agents_compare_instances(const struct exchange *x, bool has_failed, uint32_t successes)
{
    return call_compare_siblings(x, has_failed, successes);
}

/* ---- questions ---- */

/* The method of MCP or A2A, or NULL if the request has none, or is not complete yet. */
static inline const struct method *
agents_method(const struct exchange *x)
{
    return call_method(x);
}

/* Does the request call a tool, or send a message to an agent? */
static inline bool
agents_is_work(const struct exchange *x)
{
    return call_is_work(x);
}

/* Does the request name a tool of an MCP server? */
static inline bool
agents_calls_tool(const struct exchange *x)
{
    return call_tool(x);
}

/* Returns took_ns, or 0 if the balancer should not judge the endpoint by that latency. */
static inline uint64_t
agents_latency_ns(const struct exchange *x, uint64_t took_ns)
{
    return x->call ? work_latency_ns(x, took_ns) : took_ns;
}

/* Has a model begun an answer that it has not finished yet? */
static inline bool
agents_model_is_busy(const struct exchange *x)
{
    return x->llm && llm_is_unfinished(x);
}

/* Is the response a model's, in which only content counts as progress? */
static inline bool
agents_read_content(const struct exchange *x)
{
    return x->llm && llm_reads_content(x);
}

static inline bool
agents_have_text(const struct exchange *x)
{
    return x->llm && llm_has_text(x);
}

/* Might the request have to try other instances, to find the one that has its task? */
static inline bool
agents_may_search(const struct exchange *x)
{
    return x->call && follow_up_may_search(x);
}

/* Might the request have to go on to a drained target, which has an object that it names? */
static inline bool
agents_may_ask_drained(const struct exchange *x)
{
    return failover_may_ask_drained(x);
}

/* Might the endpoint turn out to lack the request's model, its task, or an object that a drained
 * target has stored? */
static inline bool
agents_may_move(const struct exchange *x)
{
    return models_have_chosen(x) || agents_may_search(x) || failover_may_ask_drained(x);
}

/* Is this a call to a provider of models, directly or through a holder? A hard prompt can keep that
 * silent for long, so silence is no sign that the endpoint hangs. */
static inline bool
agents_call_provider(const struct exchange *x)
{
    return x->failover || exchange_is_to_holder(x);
}

/* Is this a call to a provider for which no other usable one is left? */
static inline bool
agents_lack_other_target(const struct exchange *x)
{
    return x->failover && !failover_has_usable(x);
}

/* The bytes that the exchange holds here, for the node's memory limit. */
static inline size_t
agents_held_bytes(const struct exchange *x)
{
    return x->listing ? targets_held(x) : 0;
}
