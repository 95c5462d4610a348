/* exchange.c - a request and its response, from the request's headers to the end of both. It has
 * two sides: `request` receives what the client sends, and `response` (response.c) what the
 * instance sends.
 *
 *   begin ──▶ WAITING ──connection──▶ SENT ──final headers──▶ RESPONDING ──both ended──▶ DONE
 *                │  ▲                   │                         │ connection lost: the client's
 *                │  └──retry, maybe ────┤                         ▼ response is reset
 *                │     after PAUSED     │                        DONE
 *                ▼                      ▼
 *              FAILED (an error response from the proxy) ──request ended──▶ DONE
 *
 * The state of one attempt is in struct attempt, which is reset for each retry. The snapshot's root
 * is pinned from the beginning until no retry is possible. After that, only copies are used, so a
 * response that takes hours keeps no old snapshot in memory. The request's body is kept while it
 * cannot be sent yet, and while it may have to be sent again. */
#include "proxy/exchange/exchange.h"

#include <gossamer/base/pulse.h>
#include <gossamer/limits/io.h>

#include "proxy/agents/agents.h"
#include "proxy/authz/enforce.h"
#include "proxy/authz/login.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/grpc_call.h"
#include "proxy/exchange/hold.h"
#include "proxy/exchange/holder.h"
#include "proxy/exchange/mirror.h"
#include "proxy/exchange/pace.h"
#include "proxy/exchange/tunnel.h"
#include "proxy/http/grpc.h"
#include "proxy/route/rule.h"
#include "proxy/telemetry/trace.h"

static const char *const state_names[] = { "waiting",    "sent",   "paused",
                                           "responding", "failed", "done" };
static const uint32_t state_moves[] = {
    [X_WAITING] =
        GS_FSM_BIT(X_SENT) | GS_FSM_BIT(X_PAUSED) | GS_FSM_BIT(X_FAILED) | GS_FSM_BIT(X_DONE),
    [X_SENT] = GS_FSM_BIT(X_WAITING) | GS_FSM_BIT(X_PAUSED) | GS_FSM_BIT(X_RESPONDING) |
               GS_FSM_BIT(X_FAILED) | GS_FSM_BIT(X_DONE),
    [X_PAUSED] = GS_FSM_BIT(X_WAITING) | GS_FSM_BIT(X_FAILED) | GS_FSM_BIT(X_DONE),
    [X_RESPONDING] = GS_FSM_BIT(X_DONE),
    [X_FAILED] = GS_FSM_BIT(X_DONE),
    [X_DONE] = 0,
};
static const struct gs_fsm_def exchange_fsm = { "exchange", state_names, state_moves, X_STATES };

static struct exchange *
of_request(struct side *s)
{
    return GS_CONTAINER(s, struct exchange, request);
}

/* Asserts the invariants that must hold between two events. */
void
exchange_check(const struct exchange *x)
{
    bool waiting = gs_fsm_is(&x->fsm, X_WAITING);
    bool sent = gs_fsm_is(&x->fsm, X_SENT);
    bool paused = gs_fsm_is(&x->fsm, X_PAUSED);

    GS_ASSERT(waiting == (x->attempt.waiter.queue || gs_list_linked(&x->attempt.knock.link)));
    GS_ASSERT(!sent || x->attempt.upstream);
    GS_ASSERT(paused == (x->hold != NULL));
    GS_ASSERT(sent || (waiting || paused) == (x->wait != WAIT_NONE)); /* each wait has a name */
    GS_ASSERT(!(waiting || sent || paused) || x->root); /* a retry needs the snapshot */
    GS_ASSERT(!(waiting || sent) || x->attempt.tracker);
    GS_ASSERT(!gs_fsm_is(&x->fsm, X_RESPONDING) || !x->root);
    GS_ASSERT(gs_list_linked(&x->attempt.link) == ((waiting || sent) && exchange_is_balanced(x)));
    GS_ASSERT(x->body.state != BODY_KEPT || x->root || gs_fsm_is(&x->fsm, X_FAILED) ||
              gs_fsm_is(&x->fsm, X_DONE));
    if (GS_HOLDS(!paused || gs_timer_armed(&x->attempt.timer)) &&
        GS_HOLDS(!(waiting || sent) || x->retries.attempts > 0) &&
        GS_HOLDS(x->attempt.trial.token == 0 || waiting || sent || x->attempt.undecided ||
                 x->hold) &&
        GS_HOLDS(!x->retries.used_up || x->retries.attempts + x->retries.extensions > 1) &&
        GS_HOLDS(!(x->request_ended && x->response_ended) || gs_fsm_is(&x->fsm, X_DONE)))
        return;
    /* An invariant does not hold, so fail the client's connection. The exchange of a mirror has no
     * such connection, and its timeout ends it. */
    if (!gs_fsm_is(&x->fsm, X_DONE) && side_conn(x->downstream))
        stream_fail(side_conn(x->downstream)->stream);
}

/* ---- life ---- */

void
exchange_release_root(struct exchange *x)
{
    if (!x->root)
        return;
    if (x->route.rule && x->route.rule->name.len > 0)
        x->rule_name = gs_arena_strdup(&x->arena, x->route.rule->name);
    snapshot_unpin(x->root, x->worker->index);
    if (x->first_root)
        snapshot_unpin(x->first_root, x->worker->index);
    x->root = x->first_root = NULL;
    x->route.rule = x->route.holder_rule = NULL;
    x->route.backend = NULL;
    x->attempt.endpoint = NULL;
}

static void
exchange_done(struct exchange *x)
{
    struct worker *w = x->worker;

    gs_fsm_move(&x->fsm, X_DONE);
    if (x->mirrors)
        mirror_cancel(x);
    if (x->paced)
        pace_cancel(x);
    if (x->body.upload)
        intake_leave(w, &x->body.upload->ticket);
    attempt_cancel(x,
                   x->result.reason); /* the upstream may still wait for the rest of the request */
    gs_loop_disarm(w->loop, &x->time.timer);
    if (gs_timer_armed(&x->time.stall))
        gs_loop_disarm(w->loop, &x->time.stall);
    exchange_release_root(x);
    retries_end(x);
    gs_list_remove(&x->open);
    counter_sub(&w->counters.exchanges_open, 1);
    if (x->alike)
        (*x->alike)--;
    if (x->route.egress)
        counter_sub(&w->counters.egress_open, 1);
    agents_on_done(x);
    if (x->trace)
        trace_end(x);
    /* The client has not sent a byte through this tunnel. Its call is the exchange that follows. */
    if (x->result.reason == REASON_DETECTED)
        result_ignore(x);
    if (!x->route.to_own_pod)
        access_log_add(w->access, x);
    result_count(x);
    exchange_free_later(x);
}

void
exchange_end_if_done(struct exchange *x)
{
    if (x->request_ended && x->response_ended && !gs_fsm_is(&x->fsm, X_DONE))
        exchange_done(x);
}

/* No response can be sent any more: the client has left, or the response was reset. */
static void
exchange_abandon(struct exchange *x, enum reason r)
{
    /* Keep an earlier reason. For example, a client leaves because it has got an error event. */
    if (x->result.reason == REASON_NONE)
        x->result.reason = r;
    attempt_cancel(x, x->result.reason);
    x->request_ended = x->response_ended = true;
    exchange_end_if_done(x);
}

/* ---- the way out for every response ---- */

void
exchange_record_response(struct exchange *x, unsigned status)
{
    x->result.status = status;
    x->time.responded_ns = x->time.answered_ns = x->worker->loop->now_ns;
    body_drop(x, BODY_GONE);
}

/* Sends the final head of a response, whoever has made it. The rule's edits also apply to an error
 * of the proxy, because without the route's CORS headers, a browser would hide it from the page. */
void
exchange_send_head(struct exchange *x, struct head *h)
{
    if (x->route.rule)
        rule_edit_response(&x->route, &x->head, h, &x->arena);
    else if (exchange_is_at_holder(x))
        holder_on_response(x, h);
    exchange_release_root(x);
    exchange_check(x);
    side_head(x->downstream, h);
}

static void
end_response(struct exchange *x)
{
    x->response_ended = true;
    exchange_end_if_done(x);
}

void
exchange_reply(struct exchange *x, const struct reply *r)
{
    GS_ASSERT(!gs_fsm_is(&x->fsm, X_RESPONDING));
    attempt_cancel(x, r->reason);
    gs_fsm_move(&x->fsm, X_FAILED);
    gs_loop_disarm(x->worker->loop, &x->time.timer);
    x->result.reason = r->reason;
    x->result.is_own_response = !r->is_of_endpoint;
    x->result.sent = r->is_of_endpoint ? r->body.len : 0;
    exchange_record_response(x, r->status ?: r->head->status);
    if (!x->request_ended && x->head.framing != FRAMING_NONE) {
        x->request_ended = true;
        side_reset(x->downstream, REASON_NONE); /* discard the rest of the request */
    }
    exchange_send_head(x, r->head);
    if (r->head->framing != FRAMING_NONE && r->body.len > 0)
        side_data(x->downstream, r->body);
    side_end(x->downstream);
    end_response(x);
}

/* ---- error responses from the proxy ---- */

/* Returns the value of gossamer-outcome, which reports to the calling node whether the instance has
 * processed the request. That node needs it to decide about a retry. NULL if no node has called. */
static const char *
outcome_of(const struct exchange *x, enum reason r)
{
    if (!exchange_is_for_node(x))
        return NULL;
    if (exchange_is_at_holder(x))
        return mux_outcome_text(holder_was_accepted(x, r) ? OUTCOME_PROCESSED
                                                          : OUTCOME_NOT_PROCESSED);
    if (!gs_fsm_is(&x->fsm, X_SENT) || r == REASON_UPSTREAM_UNREAD)
        return mux_outcome_text(OUTCOME_NOT_PROCESSED);
    if (r == REASON_UPSTREAM_BROKE && !x->attempt.got_interim)
        return mux_outcome_text(OUTCOME_PROCESSED); /* the response had begun */
    if (r == REASON_UPSTREAM_HEAD || r == REASON_UPSTREAM_HEAD_LARGE ||
        r == REASON_UPSTREAM_FRAMING || r == REASON_UPSTREAM_UPGRADE)
        return mux_outcome_text(OUTCOME_PROCESSED); /* an invalid response */
    if (r == REASON_UPSTREAM_CLOSED && x->attempt.reused)
        return mux_outcome_text(OUTCOME_STALE);
    return mux_outcome_text(OUTCOME_UNKNOWN);
}

/* The request id, which is made now if there is none. */
struct gs_slice
exchange_need_id(struct exchange *x)
{
    struct gs_slice id = exchange_id(x);

    if (id.len > 0)
        return id;
    local_reply_make_id(&x->worker->loop->rng, x->request_id);
    return gs_slice(x->request_id, sizeof(x->request_id));
}

static void
respond_with_error(struct exchange *x, enum reason r, const char *details)
{
    struct gs_slice grpc = GS_SLICE_NONE;
    unsigned status = r == REASON_FAULT ? x->result.fault : reason_info(r)->status;
    bool is_refusal = r == REASON_DENIED || r == REASON_RATE_LIMITED || r == REASON_BUDGET;
    struct local_response made;

    if (r == REASON_MEMORY || r == REASON_LIMIT)
        counter_add(&x->worker->counters.requests_limited, 1);
    x->result.details = details ? gs_arena_strdup(&x->arena, gs_slice_str(details)) : NULL;
    if (r == REASON_FAULT) /* copy it, because the rule's snapshot is released before it is sent */
        grpc = gs_arena_copy(&x->arena, x->route.rule->actions->abort_grpc);
    if (grpc.len > 0 && reason_grpc_equivalent(grpc_status_reason(grpc)) > 0)
        status = reason_grpc_equivalent(grpc_status_reason(grpc));
    else if (grpc.len == 0 && x->head.is_grpc)
        grpc = grpc_call_status_for(x, r, status);
    local_reply_build(&(struct local_reply){ .reason = r,
                                             .status = status,
                                             .details = details,
                                             .via = "gossamer",
                                             .outcome = outcome_of(x, r),
                                             .id = exchange_need_id(x),
                                             .grpc = grpc,
                                             .rpc_id = is_refusal && x->head.mcp ? x->head.mcp->id
                                                                                 : GS_SLICE_NONE,
                                             .retry_after_s = x->route.retry_after_s,
                                             .retries_used = x->retries.used_up,
                                             .to_head = x->head.is_head,
                                             .json = agents_error_shape(x) },
                      &made);
    if (x->user)
        login_challenge(x, r, &made.head);
    exchange_reply(x, &(struct reply){ r, &made.head, gs_buf_slice(&made.body), status });
    local_reply_fini(&made);
}

void
exchange_cut(struct exchange *x, enum reason r, const char *details)
{
    if (!gs_fsm_is(&x->fsm, X_RESPONDING)) {
        if (!agents_replace_error(x, r))
            respond_with_error(x, r, details);
        return;
    }
    if (details)
        x->result.details = gs_arena_strdup(&x->arena, gs_slice_str(details));
    if (!x->head.is_grpc || !grpc_call_end_with(x, r))
        side_reset(x->downstream, r);
    exchange_abandon(x, r);
}

void
exchange_end_stream(struct exchange *x)
{
    if (!gs_fsm_is(&x->fsm, X_RESPONDING) || x->response_ended || !x->request_ended)
        return;
    /* End the response first, and cancel the attempt afterwards. A filter on the response may still
     * have buffered bytes, and it needs the attempt's policy to decide about them. */
    side_end(x->downstream);
    attempt_cancel(x, REASON_CLIENT_LEFT);
    end_response(x);
}

void
exchange_fail(struct exchange *x, enum reason r, const char *details)
{
    exchange_cut(x, GS_HOLDS(!gs_fsm_is(&x->fsm, X_RESPONDING)) ? r : REASON_OWN_FAULT, details);
}

bool
exchange_reply_json(struct exchange *x, struct gs_slice json)
{
    struct head h = { .status = 200,
                      .phrase = GS_SLICE("OK"),
                      .framing = x->head.is_head ? FRAMING_NONE : FRAMING_LENGTH,
                      .has_length = true,
                      .length = json.len,
                      .fields =
                          &(struct field){ GS_SLICE("content-type"), GS_SLICE("application/json") },
                      .count = 1 };

    if (json.len == 0)
        return false;
    x->result.status = h.status; /* the attempt is counted with this, and not with the refusal */
    exchange_reply(x, &(struct reply){ REASON_NONE, &h, json });
    return true;
}

/* Ends a WebSocket to a model after the caller has been sent an error inside it. Closing the
 * connection at once could destroy that error, so what the caller still sends is read and
 * discarded. */
void
exchange_end_socket(struct exchange *x)
{
    attempt_cancel(x, REASON_CLIENT_LEFT);
    side_end(x->downstream);
    if (!x->request_ended)
        side_reset(x->downstream, REASON_NONE);
    x->request_ended = true;
    end_response(x);
}

/* ---- the request, from the server connection ---- */

static void
request_data(struct side *to, struct gs_slice bytes)
{
    struct exchange *x = of_request(to);
    struct side *up = x->attempt.upstream;

    agents_on_body(x, bytes);
    x->result.received += bytes.len;
    x->time.uploaded_ns = x->worker->loop->now_ns;
    x->time.moved_ms = x->worker->loop->now_ms;
    if (x->tunnel && !tunnel_received(x->tunnel, bytes))
        return;
    if (x->mirrors)
        mirror_data(x, bytes);
    switch ((enum exchange_state)x->fsm.state) {
    case X_WAITING:
    case X_PAUSED:
        if (!body_hold(x, bytes))
            exchange_fail(x, REASON_OWN_FAULT, NULL);
        else if (x->hold)
            hold_on_request(x);
        return;
    case X_SENT:
        if (!x->head.has_length)
            hold_on_unsized_upload(x);
        if (x->body.unsent > 0) {
            if (body_hold(x, bytes))
                x->body.unsent += (uint32_t)bytes.len;
            else
                exchange_fail(x, REASON_OWN_FAULT, NULL);
            return;
        }
        body_keep(x, bytes);
        break;
    case X_RESPONDING:
        if (x->socket && !x->response_ended && !agents_socket_from_caller(x, bytes))
            exchange_end_socket(x);
        if (x->socket || x->body.unsent > 0)
            return;
        break;
    default:
        return;
    }
    if (!up)
        return;
    body_note_sent(x);
    side_data(up, bytes);
}

static void
request_trailers(struct side *to, struct head *t)
{
    struct exchange *x = of_request(to);
    struct side *up = x->attempt.upstream;

    if (x->user)
        enforce_on_trailers(x, t);
    x->body.trailers = gs_arena_alloc(&x->arena, sizeof(*t));
    *x->body.trailers = *t;
    head_keep(x->body.trailers, &x->arena);
    exchange_charge(x);
    if (up && x->body.unsent == 0)
        side_trailers(up, t);
}

static void
request_end(struct side *to)
{
    struct exchange *x = of_request(to);
    struct side *up = x->attempt.upstream;
    const char *refusal;

    if (x->mirrors)
        mirror_end(x);
    refusal = agents_on_body_end(x);
    x->request_ended = true;
    x->time.uploaded_ns = x->worker->loop->now_ns;
    if (exchange_upload_is(x, INTAKE_WAITING) && x->body.upload->is_under_way)
        intake_leave(x->worker, &x->body.upload->ticket);
    if (x->body.upload)
        exchange_charge(x);
    if (x->response_ended)
        x->attempt.upstream = NULL; /* the upstream connection returns to the pool */
    if (!refusal && up && x->body.unsent == 0)
        body_note_sent(x);
    if (refusal)
        exchange_fail(x, REASON_RATE_LIMITED, refusal);
    else if (up && x->body.unsent == 0)
        side_end(up);
    else if (x->hold && agents_await_slot(x))
        agents_on_body_end_in_queue(x);
    else if (x->hold)
        hold_on_request(x);
    if (x->prompt && x->body.unsent == 0 && gs_fsm_is(&x->fsm, X_SENT))
        body_review(x); /* the end of the prompt has shown whether it may be rejected */
    exchange_end_if_done(x);
    exchange_check(x);
}

static bool
request_waits_for_memory(struct side *to)
{
    return of_request(to)->wait == WAIT_MEMORY ||
           exchange_upload_is(of_request(to), INTAKE_WAITING);
}

static void
request_reset(struct side *to, enum reason why)
{
    struct exchange *x = of_request(to);

    if (gs_fsm_is(&x->fsm, X_DONE))
        return;
    result_abandoned(x);
    x->request_ended = true;
    if (x->response_ended)
        exchange_end_if_done(x);
    else if (why == REASON_CLIENT_LEFT && grpc_call_is_overdue(x))
        exchange_abandon(x, REASON_DEADLINE);
    else if (gs_fsm_is(&x->fsm, X_RESPONDING) || reason_info(why)->status == 0)
        exchange_abandon(x, why == REASON_NONE ? REASON_CLIENT_LEFT : why);
    else if (why == REASON_RESPONSE_TIMEOUT && request_waits_for_memory(to))
        exchange_fail(x, REASON_MEMORY, NULL);
    else if (why == REASON_RESPONSE_TIMEOUT && agents_await_slot(x))
        agents_on_stall_in_queue(x);
    else
        exchange_fail(x, why, NULL);
}

/* Returns how many bytes of the body are accepted while there is no upstream connection. A request
 * that is held until its body has arrived (hold.h) keeps reading even when memory is tight, because
 * it has had its turn, and frees its memory only by finishing.
 *
 * A request that waits for a slot is different, because it goes on without its body. A thousand of
 * them may wait, so they read ahead only while memory is plentiful. */
static size_t
room_to_wait(const struct exchange *x)
{
    size_t kept = x->body.kept.len;
    bool reads_ahead = x->hold && x->hold->ahead_bytes > 0 && kept <= x->hold->ahead_bytes;
    bool has_turn = exchange_upload_is(x, INTAKE_ADMITTED);
    bool is_frugal = x->worker->loop->blocks.frugal;

    if (reads_ahead && !is_frugal && !exchange_is_tight(x))
        return has_turn ? LOOP_SCRATCH_BYTES : STREAM_HIGH_BYTES;
    if (reads_ahead && (x->hold->body_bytes > 0 || !is_frugal))
        return has_turn && !exchange_is_tight(x) ? STREAM_HIGH_BYTES : STREAM_TIGHT_BYTES;
    x->worker->exchanges.has_paused_uploads |= reads_ahead; /* wait_on_wake() resumes it */
    return kept < REPLAY_BYTES_MAX && !exchange_is_tight(x) ? REPLAY_BYTES_MAX - kept : 0;
}

static size_t
request_room(struct side *to)
{
    struct exchange *x = of_request(to);
    struct side *up = x->attempt.upstream;
    size_t room;

    if (exchange_upload_is(x, INTAKE_WAITING))
        return 0;
    if (gs_fsm_is(&x->fsm, X_WAITING) || gs_fsm_is(&x->fsm, X_PAUSED))
        return room_to_wait(x);
    room = up && x->body.unsent == 0 ? side_room(up) : 0;
    if (room == 0)
        x->attempt.is_full = true;
    return room;
}

static void
request_resume(struct side *to)
{
    struct exchange *x = of_request(to);

    x->time.moved_ms = x->worker->loop->now_ms;
    if (x->time.blocked_since_ms > 0)
        x->time.blocked_ms += x->time.moved_ms - x->time.blocked_since_ms;
    x->time.blocked_since_ms = 0;
    if (x->attempt.upstream)
        side_resume(x->attempt.upstream);
}

static size_t
request_held(struct side *to)
{
    struct exchange *x = of_request(to);

    return x->body.charged + side_held(x->attempt.upstream) + agents_held_bytes(x);
}

static uintptr_t
request_endpoint(struct side *to)
{
    const struct exchange *x = of_request(to);

    return x->attempt.tracker ? (uintptr_t)x->attempt.tracker : (uintptr_t)x->route.service;
}

static void
request_probe(struct side *to)
{
    side_probe(of_request(to)->attempt.upstream);
}

static const struct side_ops request_ops = {
    .data = request_data,
    .trailers = request_trailers,
    .end = request_end,
    .reset = request_reset,
    .room = request_room,
    .resume = request_resume,
    .held = request_held,
    .waits_for_memory = request_waits_for_memory,
    .endpoint = request_endpoint,
    .probe = request_probe,
};

/* ---- timeouts ---- */

/* Does timeouts.body_idle end the request if its client sends no more? */
static bool
has_idle_limit(const struct exchange *x)
{
    return !x->head.is_grpc && !gs_fsm_is(&x->fsm, X_RESPONDING) &&
           x->worker->root->settings.body_idle_ms > 0;
}

/* As in Envoy, a timeout counts from the last byte of the request, so it is extended while an
 * upload makes progress. Unlike in Envoy, it expires if the endpoint has stopped reading the
 * upload. If the client has stopped sending, the timeout is extended only if timeouts.body_idle
 * applies, because that timeout then ends the wait. */
uint64_t
exchange_extension_ms(const struct exchange *x, uint64_t uploaded_ns, uint64_t limit_ms)
{
    uint64_t quiet_ms = (x->worker->loop->now_ns - uploaded_ns) / 1000000;
    bool reads_body;

    if (x->head.is_connect || x->head.framing == FRAMING_NONE)
        return 0;
    if (exchange_upload_is(x, INTAKE_WAITING)) /* that wait has a limit of its own */
        return limit_ms;
    reads_body = x->attempt.upstream || (x->hold && x->hold->body_bytes > 0);
    if (reads_body && has_idle_limit(x) && body_waits_for_caller(x))
        return limit_ms;
    return uploaded_ns > 0 && quiet_ms < limit_ms ? limit_ms - quiet_ms : 0;
}

/* Returns the time until the rule's timeout or the caller's gRPC deadline, whichever comes first.
 * Returns 0 if there is neither. */
static uint64_t
time_left_ms(const struct exchange *x, uint64_t rule_ms)
{
    uint64_t now_ns = x->worker->loop->now_ns, left_ms;

    /* For an inbound request, the calling node has the timer for the deadline. */
    if (x->time.deadline_ns == 0 || x->route.inbound)
        return rule_ms;
    left_ms = now_ns < x->time.deadline_ns ? (x->time.deadline_ns - now_ns) / 1000000 + 1 : 1;
    return rule_ms > 0 && rule_ms < left_ms ? rule_ms : left_ms;
}

/* The rule's timeout has ended a request in a slot. Is that the caller's doing? It is for a
 * WebSocket, and if the upload has left the instance less than half of that time to respond. */
static bool
has_caller_used_up_slot(const struct exchange *x)
{
    uint64_t quiet_ms = (x->worker->loop->now_ns - x->time.uploaded_ns) / 1000000;

    return x->result.status == 101 || body_waits_for_caller(x) ||
           (x->time.uploaded_ns > 0 && 2 * quiet_ms < x->time.timeout_ms);
}

/* A slow upload or a WebSocket usually harms nobody, so the rule's timeout does not end it. But in
 * one of an instance's `slots`, it keeps other callers waiting. */
static void
on_timer(struct gs_timer *t)
{
    struct exchange *x = GS_CONTAINER(t, struct exchange, time.timer);
    uint64_t more_ms = exchange_extension_ms(x, x->time.uploaded_ns, x->time.timeout_ms);
    bool has_slot = x->time.timeout_ms > 0 && agents_have_slot(x);

    if (has_slot)
        more_ms = agents_limit_extension(x, more_ms);
    if (grpc_call_is_overdue(x)) {
        result_abandoned(x);
        exchange_cut(x, REASON_DEADLINE, NULL);
    } else if (more_ms > 0) {
        gs_loop_arm(x->worker->loop, t, time_left_ms(x, more_ms));
    } else if (has_slot && has_caller_used_up_slot(x)) {
        exchange_cut(x, REASON_SLOT_TIMEOUT, NULL);
    } else if (gs_fsm_is(&x->fsm, X_RESPONDING)) {
        exchange_cut(x, REASON_RESPONSE_TIMEOUT, NULL);
    } else {
        attempt_timed_out(x);
    }
}

/* Ends a response from which nothing has arrived for timeouts.body_idle. A wait for a client that
 * does not read is not counted here, because the client's connection has its own timeouts. */
static void
on_stall(struct gs_timer *t)
{
    struct exchange *x = GS_CONTAINER(t, struct exchange, time.stall);
    struct gs_loop *loop = x->worker->loop;
    uint64_t limit_ms = x->worker->root->settings.stream_idle_ms;

    if (limit_ms == 0 || x->response_ended)
        return;
    if (side_room(x->downstream) == 0)
        x->time.moved_ms = loop->now_ms;
    if (loop->now_ms - x->time.moved_ms < limit_ms)
        gs_loop_arm(loop, t, x->time.moved_ms + limit_ms - loop->now_ms);
    else
        exchange_cut(x, REASON_RESPONSE_TIMEOUT, "the response has stalled for timeouts.body_idle");
}

/* ---- begin ---- */

/* The chunk size by which the arena of an exchange grows, if it was allocated only as large as the
 * request's head needs. */
#define ARENA_MORE_BYTES 512

struct exchange *
exchange_new(struct worker *w, struct side *downstream, const struct head *h)
{
    struct exchange *x = exchange_alloc(w, h);

    /* Report progress to the watchdog, because one read can bring hundreds of requests with large
     * heads. */
    gs_pulse_beat();
    memset(x, 0, offsetof(struct exchange, to));
    x->request.ops = &request_ops;
    x->response.ops = &exchange_response_ops;
    x->downstream = downstream;
    x->worker = w;
    x->root = w->root;
    snapshot_pin(x->root, w->index);
    x->stat = NO_ID;
    x->time.started_ns = w->loop->now_ns;
    x->head = *h;
    x->asked = &x->head;
    gs_buf_init(&x->body.kept, REPLAY_BYTES_MAX + LOOP_SCRATCH_BYTES);
    attempt_init(x);
    gs_timer_init(&x->time.timer, on_timer);
    gs_timer_init(&x->time.stall, on_stall);
    gs_list_init(&x->deferred_free.link);
    gs_fsm_init(&x->fsm, &exchange_fsm, X_WAITING);
    gs_arena_init(&x->arena, x->arena_bytes, x->arena_size,
                  x->arena_size == EXCHANGE_ARENA_BYTES ? 4096 : ARENA_MORE_BYTES);
    gs_list_push_back(&w->exchanges.open, &x->open);
    counter_add(&w->counters.exchanges_open, 1);
    return x;
}

struct step_result
exchange_delay(struct exchange *x)
{
    struct rule_fault fault = rule_fault(x->route.rule, &x->worker->loop->rng);

    x->result.fault = fault.status;
    return fault.delay_ms > 0 ? hold_start(x, WAIT_DELAY, fault.delay_ms, NULL, NULL)
                              : step_then(THEN_NEXT);
}

struct step_result
exchange_start(struct exchange *x)
{
    uint64_t left_ms;

    if (x->result.fault > 0)
        return step_refuse(REASON_FAULT, NULL);
    x->time.timeout_ms = x->route.rule ? x->route.rule->timeout_ms : x->route.holder_timeout_ms;
    left_ms = time_left_ms(x, x->time.timeout_ms);
    if (left_ms > 0)
        gs_loop_arm(x->worker->loop, &x->time.timer, left_ms);
    if (x->route.rule && x->route.rule->actions)
        mirror_start(x);
    return step_then(THEN_NEXT);
}
