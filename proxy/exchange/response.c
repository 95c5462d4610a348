/* response.c - passes the response of an endpoint on to the caller. Read response.def first: it
 * has what happens to the head. The body then goes through response_data(). */
#include "proxy/agents/agents.h"
#include "proxy/authz/login.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/exchange.h"
#include "proxy/exchange/grpc_call.h"
#include "proxy/exchange/hold.h"
#include "proxy/exchange/origin.h"
#include "proxy/exchange/tunnel.h"
#include "proxy/telemetry/details.h"

static struct exchange *
of_response(struct side *s)
{
    return GS_CONTAINER(s, struct exchange, response);
}

/* ---- the functions of response.def that live here ---- */

static bool
pass_interim(struct exchange *x, struct head *h)
{
    if (hold_read_report(x, h)) {
        agents_on_wait_report(x);
        return true;
    }
    /* Each retry may bring another 100 response, but the client gets only the first one. */
    if ((h->status != 100 || !x->continue_sent) && side_accepts(x->downstream, h))
        side_head(x->downstream, h);
    x->attempt.got_interim = true;
    x->continue_sent = x->continue_sent || h->status == 100;
    return true;
}

static bool
reply_with_login(struct exchange *x, struct head *h)
{
    return exchange_reply_json(x, login_on_refusal(x, h));
}

static bool
refuse_large_head(struct exchange *x, struct head *h GS_UNUSED)
{
    exchange_fail(x, REASON_CLIENT_HEAD_LIMIT, NULL);
    return true;
}

static void
send_rest_of_body(struct exchange *x, struct head *h GS_UNUSED)
{
    body_send(x, true);
    if (!x->request_ended)
        side_resume(x->downstream);
}

/* The response is the endpoint's own, so this member of the list has no `error` (RFC 9209 2). */
static void
name_withheld_retry(struct exchange *x, struct head *h)
{
    if (!retries_withheld(x))
        return;
    head_keep(h, &x->arena);
    h->fields[h->count++] = (struct field){
        .name = GS_SLICE("proxy-status"),
        .value =
            GS_ARENA_SLICE(&x->arena, "gossamer; received-status=%u; details=\"not retried: %s\"",
                           h->status, retries_withheld(x)),
    };
}

static void
commit(struct exchange *x, struct head *h)
{
    uint32_t refused_bytes = x->body.unsent; /* the part of the body that the endpoint never got */

    gs_fsm_move(&x->fsm, X_RESPONDING);
    if (h->tunnel == TUNNEL_BYTES) { /* the request continues as bytes */
        x->request_ended = false;
        if (!agents_have_slot(x))
            gs_loop_disarm(x->worker->loop, &x->time.timer);
    }
    exchange_record_response(x, h->status);
    x->body.unsent = refused_bytes;
}

static bool
may_bind_session(const struct exchange *x, const struct head *h)
{
    return (h->has_mcp_session || x->affinity.cookie || h->framing >= FRAMING_CHUNKED) &&
           exchange_is_balanced(x);
}

static bool
may_stall(const struct exchange *x, const struct head *h)
{
    bool has_body = h->framing != FRAMING_NONE && h->tunnel == TUNNEL_NONE;

    return x->worker->root->settings.stream_idle_ms > 0 && has_body && !x->route.inbound;
}

static void
watch_for_stall(struct exchange *x, struct head *h GS_UNUSED)
{
    gs_loop_arm(x->worker->loop, &x->time.stall, x->worker->root->settings.stream_idle_ms);
}

static void
pass_refusal_on(struct exchange *x GS_UNUSED, struct head *h)
{
    local_reply_pass_on(h);
}

static void
decide_reuse(struct exchange *x, struct head *h)
{
    /* An instance that closes the connection may not read the rest of the request. */
    h->close_after = !x->request_ended && (!h->keep_alive || x->body.unsent > 0);
    h->keep_alive = h->keep_alive && !agents_expect_close(x, h);
}

/* ---- the side ---- */

static void
response_head(struct side *to, struct head *h)
{
    struct exchange *x = of_response(to);

    if (!GS_HOLDS(!gs_fsm_is(&x->fsm, X_RESPONDING))) {
        exchange_cut(x, REASON_OWN_FAULT, NULL);
        return;
    }
#define TAKE(name, where, condition, function)                                                     \
    if ((condition) && RUNS_ON_##where(x) && function(x, h))                                       \
        return;
#define PASS(name, where, condition, function)                                                     \
    if ((condition) && RUNS_ON_##where(x))                                                         \
        function(x, h);
#include "proxy/exchange/response.def"
#undef TAKE
#undef PASS
}

/* With MCP's old transport, a client keeps a GET open and sends its calls in further requests.
 * Nothing in that GET shows what it is, but the server's first event does. */
static void
look_for_mcp(struct exchange_result *r, struct gs_slice bytes)
{
    static const char line[] = "event:endpoint";

    bytes.len = GS_MIN(bytes.len, RESULT_FIRST_EVENT_BYTES - r->sent);
    for (size_t i = 0; i < bytes.len && !r->is_mcp_session; i++) {
        if (bytes.ptr[i] != ' ')
            r->matched = bytes.ptr[i] == line[r->matched] ? r->matched + 1 : 0;
        r->is_mcp_session = line[r->matched] == '\0';
    }
}

static void
on_first_event(struct exchange *x, struct gs_slice bytes)
{
    if (x->head.idempotent)
        look_for_mcp(&x->result, bytes);
    else if (!agents_read_content(x))
        result_on_content(x);
}

static void
response_data(struct side *to, struct gs_slice bytes)
{
    struct exchange *x = of_response(to);
    bool must_forward;

    if (x->result.sent < RESULT_FIRST_EVENT_BYTES && x->result.is_event_stream)
        on_first_event(x, bytes);
    x->result.sent += bytes.len;
    x->time.moved_ms = x->worker->loop->now_ms;
    if (x->tunnel)
        tunnel_sent(x->tunnel, bytes);
    must_forward = agents_on_data(x, bytes);
    if (x->time.content_ns == 0 && x->result.is_event_stream && !x->head.idempotent &&
        agents_have_text(x))
        result_on_content(x);
    if (!must_forward) {
        if (x->socket && !agents_socket_from_model(x, bytes))
            exchange_end_socket(x);
        return;
    }
    if (x->affinity.announcement && (bytes = affinity_on_data(x, bytes)).len == 0)
        return;
    side_data(x->downstream, bytes);
}

static void
response_trailers(struct side *to, struct head *t)
{
    struct exchange *x = of_response(to);

    result_read_score(x, t);
    if (!side_accepts(x->downstream, t))
        exchange_cut(x, REASON_CLIENT_HEAD_LIMIT, NULL);
    else if (x->head.is_grpc && !grpc_call_on_trailers(x, t))
        exchange_cut(x, REASON_UPSTREAM_CUT, NULL);
    else if (agents_on_trailers(x, t))
        side_trailers(x->downstream, t);
}

static void
response_end(struct side *to)
{
    struct exchange *x = of_response(to);

    if (x->head.is_grpc)
        grpc_call_on_end(x);
    else
        agents_on_end(x);
    if (x->tunnel && !x->request_ended)
        tunnel_hung_up(x->tunnel);
    x->response_ended = true;
    gs_loop_disarm(x->worker->loop, &x->time.timer);
    /* The instance is done. No timeout limits the rest of an upload, so that must not keep the
     * slot. */
    if (!x->request_ended)
        agents_release_slot(x, x->result.reason);
    if (x->request_ended && x->body.unsent == 0)
        x->attempt.upstream = NULL; /* the upstream connection returns to the pool */
    side_end(x->downstream);
    if (x->body.unsent > 0 && !x->request_ended) { /* discard the rest of a refused request */
        x->request_ended = true;
        side_reset(x->downstream, REASON_NONE);
    }
    exchange_end_if_done(x);
}

static void
response_reset(struct side *to, enum reason why)
{
    struct exchange *x = of_response(to);

    if (x->head.is_grpc)
        grpc_call_on_reset(x);
    x->attempt.upstream = NULL;
    if (x->response_ended) {
        /* The response is complete, and the instance does not read the rest of the request. */
        x->request_ended = true;
        side_reset(x->downstream, REASON_NONE);
        exchange_end_if_done(x);
    } else if (why == REASON_HEAD_TOO_LARGE) { /* no endpoint has failed */
        exchange_cut(x, why, "it exceeds the endpoint's SETTINGS_MAX_HEADER_LIST_SIZE");
    } else if (why == REASON_MEMORY && gs_fsm_is(&x->fsm, X_SENT)) {
        attempt_lacked_memory(x);
    } else if (why == REASON_OWN_FAULT || why == REASON_MEMORY) {
        exchange_cut(x, why, NULL);
    } else if (why == REASON_DENIED) {
        exchange_cut(x, why, "denied: a policy on the instance's node has ended it");
    } else if (why == REASON_IDLE && x->tunnel) {
        exchange_cut(x, why, "it was idle during an update of the instance's node");
    } else if (x->request_ended && (x->tunnel ? x->result.sent > 0 : x->result.status == 101)) {
        /* The client has already sent its FIN, and servers often reply to that with a reset. */
        exchange_cut(x, REASON_CLIENT_LEFT, NULL);
    } else if (gs_fsm_is(&x->fsm, X_RESPONDING)) {
        if (!grpc_call_is_overdue(x))
            x->result.details =
                details_of_reason(x, why == REASON_NONE ? REASON_UPSTREAM_CUT : why);
        exchange_cut(x, grpc_call_is_overdue(x) ? REASON_DEADLINE : REASON_UPSTREAM_CUT, NULL);
    } else {
        attempt_failed(x, why);
    }
}

static size_t
response_room(struct side *to)
{
    struct exchange *x = of_response(to);
    size_t room;

    agents_before_data(x);
    room = side_room(x->downstream);
    if (room == 0 && x->time.blocked_since_ms == 0)
        x->time.blocked_since_ms = x->worker->loop->now_ms;
    return room;
}

static void
response_resume(struct side *to)
{
    struct exchange *x = of_response(to);

    x->attempt.is_full = false;
    if (x->body.unsent > 0 && gs_fsm_is(&x->fsm, X_SENT)) {
        x->attempt.resent_ns = x->worker->loop->now_ns;
        body_send(x, false);
    }
    if (!x->request_ended)
        side_resume(x->downstream);
}

static void
response_probe(struct side *to)
{
    side_probe(of_response(to)->downstream);
}

const struct side_ops exchange_response_ops = {
    .head = response_head,
    .data = response_data,
    .trailers = response_trailers,
    .end = response_end,
    .reset = response_reset,
    .room = response_room,
    .resume = response_resume,
    .probe = response_probe,
};
