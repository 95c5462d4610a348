/* server.c - an HTTP/1.x connection of a client. Reads one request at a time, passes it to the
 * handler, and writes the response. In the diagram, "both ended" means that the request and the
 * response are complete.
 *
 *        ┌──────────── both ended, keep-alive ─────────────┐
 *        ▼                                                 │
 *      IDLE ──byte──▶ HEAD ──accepted──▶ BUSY ─────────────┘
 *        │             │ rejected          │ both ended, no keep-alive
 *        │ timeout     ▼                   ▼
 *        └─────────▶ LINGER (response and FIN were sent; input is dropped until the client closes)
 *                      └──▶ CLOSING ◀── the client closed, or a partial response (RST)
 *
 * A client that has sent FIN after a complete request still gets its response, unless it has closed
 * its socket for reading too.
 *
 * In BUSY, either the request or the response may end first. If the handler does not want the rest
 * of the request, it signals that by calling reset on the response side with REASON_NONE, which
 * does not abort the response. It should do so before the response head, so that the head includes
 * "connection: close".
 *
 * After 101 (Switching Protocols), the request and the response continue as bytes, in BUSY. Each
 * ends with a FIN. */
#include <gossamer/http.h>

#include <gossamer/base/alloc.h>
#include <gossamer/h2.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/requests.h>

#include "proxy/http/server_parts.h"

static const char *const conn_names[] = { "idle", "head", "busy", "linger", "closing" };
static const uint32_t conn_moves[] = {
    [CONN_IDLE] = GS_FSM_BIT(CONN_HEAD) | GS_FSM_BIT(CONN_LINGER) | GS_FSM_BIT(CONN_CLOSING),
    [CONN_HEAD] = GS_FSM_BIT(CONN_BUSY) | GS_FSM_BIT(CONN_LINGER) | GS_FSM_BIT(CONN_CLOSING),
    [CONN_BUSY] = GS_FSM_BIT(CONN_IDLE) | GS_FSM_BIT(CONN_LINGER) | GS_FSM_BIT(CONN_CLOSING),
    [CONN_LINGER] = GS_FSM_BIT(CONN_CLOSING),
    [CONN_CLOSING] = 0,
};
static const struct gs_fsm_def conn_fsm = { "server_conn", conn_names, conn_moves, CONN_STATES };

static void conn_feed(struct server_conn *c, struct gs_slice bytes);
static void do_free(struct gs_defer *g);
static void feed_pipelined(struct gs_defer *d);
static void watch_client(struct server_conn *c);

static struct server_conn *
conn_of(const struct side *response)
{
    return GS_CONTAINER((struct side *)(uintptr_t)response, struct server_conn, response);
}

void
server_arm(struct server_conn *c, uint64_t ms)
{
    if (ms > 0)
        gs_loop_arm(c->loop, &c->timer, ms);
    else
        gs_loop_disarm(c->loop, &c->timer);
}

/* Arms the timer in BUSY. A client that has sent FIN may leave without a further packet, so the
 * timer then fires at least every LEFT_CHECK_MS to check for that. */
void
server_arm_busy(struct server_conn *c, uint64_t ms)
{
    if (c->shut && !c->switched && (ms == 0 || ms > LEFT_CHECK_MS))
        ms = LEFT_CHECK_MS;
    server_arm(c, ms);
}

static void
ignore_request(struct server_conn *c)
{
    c->request = NULL;
    c->keep_alive = false;
    if (c->request_state == REQUEST_RECEIVING)
        c->request_state = REQUEST_UNWANTED;
}

/* Reports to the handler, at most once, that the request was aborted. */
void
server_reset_request(struct server_conn *c, enum reason why)
{
    struct side *r = c->request;

    ignore_request(c);
    if (r)
        side_reset(r, why);
}

void
server_close(struct server_conn *c, enum reason why, bool abort)
{
    if (gs_fsm_is(&c->fsm, CONN_CLOSING))
        return;
    /* If the connection relays raw TCP and we have dropped some of the client's bytes, close it
     * with a reset, so that the client notices the loss. */
    abort = abort || (c->relays && c->request_state == REQUEST_UNWANTED);
    gs_fsm_move(&c->fsm, CONN_CLOSING);
    /* Do this before the timer is disarmed, because an error response may arm it. */
    server_reset_request(c, why);
    gs_loop_disarm(c->loop, &c->timer);
    gs_defer_cancel(&c->next);
    if (c->switched) /* a server may send an error message just before its reset */
        stream_flush(c->conn.stream);
    server_prepare_reset(c->conn.stream, why);
    if (abort)
        stream_abort(c->conn.stream);
    else
        stream_close(c->conn.stream);
}

static void
send_fin(struct server_conn *c)
{
    if (!c->fin_sent)
        stream_shutdown(c->conn.stream);
    c->fin_sent = true;
}

/* After the last response: send FIN, and drop further input. Closing a socket with unread input
 * would reset the connection, and the client might lose the response (RFC 9112 9.6). */
void
server_linger(struct server_conn *c)
{
    GS_ASSERT(!c->conn.stream->closing);
    if (c->eof)
        stream_flush(c->conn.stream);
    if (c->eof && c->conn.stream->queue.bytes == 0) { /* nothing is left to send or to read */
        server_close(c, REASON_NONE, false);
        return;
    }
    gs_fsm_move(&c->fsm, CONN_LINGER);
    server_reset_request(c, REASON_NONE);
    c->linger_bytes = 0;
    c->sent_before = c->conn.stream->sent;
    send_fin(c);
    stream_resume(c->conn.stream);
    c->input_ms = c->loop->now_ms;
    server_arm(c, LINGER_MS);
}

/* Schedules the next pipelined request, now that the previous one is freed. Without this wait,
 * thousands of pipelined requests would all hold their memory in one turn of the loop. */
static void
on_previous_freed(struct gs_defer *d)
{
    gs_defer_init(d, feed_pipelined);
    gs_loop_defer(GS_CONTAINER(d, struct server_conn, next)->loop, d);
}

/* Read the next request if there is room for its response. */
static void
read_next(struct server_conn *c)
{
    if (stream_room(c->conn.stream) == 0)
        return; /* sink_drained() calls this again */
    if (c->pipelined.len == 0)
        stream_resume(c->conn.stream);
    else if (!gs_list_linked(&c->next.link))
        gs_loop_free_later(c->loop, &c->next, on_previous_freed);
}

/* After a CONNECT, offers the connection to take_tunnel(), because the tunnel may carry another
 * protocol than HTTP. Returns true if the connection has another owner now. */
static bool
pass_tunnel_on(struct server_conn *c)
{
    struct conn *next = c->opts->take_tunnel ? c->opts->take_tunnel(&c->conn) : NULL;

    if (!next)
        return false;
    gs_fsm_move(&c->fsm, CONN_CLOSING);
    gs_loop_disarm(c->loop, &c->timer);
    gs_defer_cancel(&c->next);
    c->conn.draining = c->conn.draining || c->handing_over;
    conn_replace(&c->conn, next, gs_buf_slice(&c->pipelined), c->eof);
    gs_loop_free_later(c->loop, &c->deferred_free, do_free);
    return true;
}

/* The request or the response has ended: is the connection free for the next request? */
static void
message_ended(struct server_conn *c)
{
    if (!gs_fsm_is(&c->fsm, CONN_BUSY) || c->response_state != RESPONSE_ENDED ||
        c->request_state == REQUEST_RECEIVING)
        return;
    c->request = NULL;
    if (!STREAM_HOLDS(c->conn.stream, c->request_state == REQUEST_ENDED || !c->keep_alive))
        return;
    if (!c->keep_alive || (c->conn.draining && !c->connecting)) {
        server_linger(c);
        server_close_if_last(c);
        return;
    }
    if (c->feeding) /* conn_feed() calls this again when the codec has returned */
        return;
    if (c->conn.stream->failed || (c->connecting && pass_tunnel_on(c)))
        return;
    if (c->eof && c->pipelined.len == 0) {
        server_linger(c);
        return;
    }
    if (!STREAM_HOLDS(c->conn.stream, h1_done(&c->codec)))
        return;
    gs_fsm_move(&c->fsm, CONN_IDLE);
    h1_next(&c->codec);
    c->sent_before = c->conn.stream->sent;
    server_arm(c, c->conn.draining ? c->opts->drain_idle_ms : c->opts->idle_ms);
    read_next(c);
    if (c->handing_over)
        server_try_hand_over(c);
}

/* ---- the request, from the codec ---- */

static void
use_tunnel(struct server_conn *c, struct head *h)
{
    conn_complete_authority(&c->conn, &h->authority);
    if (!h->is_connect)
        return;
    gs_free(c->requested);
    c->requested = gs_slice_dup(h->authority);
    h->authority = gs_slice_str(c->requested);
}

static void
on_head(void *sink, struct head *h)
{
    struct server_conn *c = sink;
    struct http_handler *handler = c->conn.handler;
    struct side *r;

    GS_ASSERT(!c->request);
    gs_fsm_move(&c->fsm, CONN_BUSY);
    c->minor = h->minor;
    c->is_head = h->is_head;
    c->keep_alive = h->keep_alive && !c->conn.draining;
    c->is_last =
        !h->keep_alive && h->framing == FRAMING_NONE && !h->is_connect && h->upgrade.len == 0;
    c->response_state = RESPONSE_AWAITED;
    c->request_state = REQUEST_RECEIVING;
    c->expects_100 = h->expects_100;
    c->is_paused = false;
    c->input_ms = c->loop->now_ms;
    server_arm_busy(c, h->framing != FRAMING_NONE ? c->opts->body_idle_ms : 0);
    if (c->conn.destination || h->is_connect)
        use_tunnel(c, h);
    r = handler->begin(handler, &c->response, h);
    c->request = c->request_state == REQUEST_UNWANTED ? NULL : r;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct server_conn *c = sink;

    if (!STREAM_HOLDS(c->conn.stream, c->request_state != REQUEST_ENDED && bytes.len > 0))
        return;
    c->input_ms = c->loop->now_ms;
    c->expects_100 = false;
    if (c->request)
        side_data(c->request, bytes);
}

static void
on_trailers(void *sink, struct head *t)
{
    struct server_conn *c = sink;

    if (c->request)
        side_trailers(c->request, t);
}

static void
on_end(void *sink)
{
    struct server_conn *c = sink;

    if (!STREAM_HOLDS(c->conn.stream, c->request_state != REQUEST_ENDED))
        return;
    c->request_state = REQUEST_ENDED;
    c->request_end_ms = c->loop->now_ms;
    if (gs_fsm_is(&c->fsm, CONN_BUSY))
        server_arm_busy(c, 0);
    if (c->request)
        side_end(c->request);
    if (gs_fsm_is(&c->fsm, CONN_BUSY))
        watch_client(c); /* the response may have begun before the request ended */
}

static const struct h1_sink_ops codec_ops = { on_head, on_data, on_trailers, on_end };

/* ---- the response, from the handler ---- */

static void
switch_protocol(struct server_conn *c)
{
    if (!STREAM_HOLDS(c->conn.stream,
                      c->request && c->request_state == REQUEST_ENDED && h1_done(&c->codec)))
        return;
    c->switched = true;
    c->keep_alive = false;
    c->request_state = REQUEST_RECEIVING;
    c->response_state = RESPONSE_STREAMING;
    h1_switch(&c->codec);
    stream_end_on_exit(c->conn.stream, STREAM_RESET);
    stream_keep_alive(c->conn.stream, NULL);
    gs_loop_disarm(c->loop, &c->timer);
    /* Further input, or its end, may have arrived before the switch. */
    gs_loop_defer(c->loop, &c->next);
}

static inline bool
may_have_body(const struct server_conn *c, const struct head *response)
{
    return response->status >= 200 && response->status != 204 && response->status != 304 &&
           !c->is_head;
}

/* Decide about the framing of the response, and whether the connection persists. */
static enum framing
frame_response(struct server_conn *c, const struct head *h)
{
    enum framing framing = h->framing;

    c->body = (struct body_writer){ 0 };
    if (h->tunnel != TUNNEL_NONE) {
        c->keep_alive = true;
        return FRAMING_CLOSE;
    }
    if (framing == FRAMING_LENGTH)
        c->body = (struct body_writer){ .has_length = true, .left = h->length };
    /* An empty body has no length in HTTP/2, but HTTP/1 needs a length of 0. */
    if (h->http2 && framing == FRAMING_NONE && may_have_body(c, h))
        framing = FRAMING_LENGTH;
    if (framing == FRAMING_CHUNKED || framing == FRAMING_CLOSE) {
        c->body.chunked = c->minor >= 1;
        framing = c->body.chunked ? FRAMING_CHUNKED : FRAMING_CLOSE;
    }
    if (framing == FRAMING_CLOSE || c->conn.draining || h->close_after)
        c->keep_alive = false;
    else if (c->eof && !c->feeding && c->pipelined.len == 0) /* no further request can come */
        c->keep_alive = false;
    return framing;
}

static void
response_head(struct side *to, struct head *h)
{
    struct server_conn *c = conn_of(to);
    struct gs_buf *out = h1_pool_buf(c->opts->pool);
    enum framing framing;

    if (!STREAM_HOLDS(c->conn.stream, c->response_state == RESPONSE_AWAITED))
        return;
    if (c->expects_100) {
        c->expects_100 = false;
        c->input_ms = c->loop->now_ms;
    }
    if (head_is_interim(h) && c->minor == 0)
        return; /* HTTP/1.0 has no interim responses */
    framing = frame_response(c, h);
    h1_write_response(out, h, c->minor, c->keep_alive, framing, GS_SLICE(""));
    if (!STREAM_HOLDS(c->conn.stream, !out->failed))
        return;
    stream_write_slice(c->conn.stream, gs_slice_from(gs_buf_slice(out), c->early_bytes));
    c->early_bytes = 0;
    c->endpoint = side_endpoint(c->request);
    c->connecting = h->tunnel == TUNNEL_HTTP;
    if (c->connecting) {
        c->conn.destination = c->requested;
        c->requested = NULL;
        c->preface_bytes = 0;
        c->opened_ms = c->loop->now_ms;
    }
    c->relays = h->tunnel == TUNNEL_BYTES && h->status == 200;
    if (h->tunnel == TUNNEL_BYTES)
        switch_protocol(c);
    else if (!head_is_interim(h))
        c->response_state = RESPONSE_STREAMING;
}

/* While output waits for a slow client, this checks that the client still reads something. */
static void
watch_client(struct server_conn *c)
{
    if (c->conn.stream->queue.bytes == 0 || (c->request_state != REQUEST_ENDED && !c->switched) ||
        gs_timer_armed(&c->timer))
        return;
    c->sent_before = c->conn.stream->sent;
    c->input_ms = c->loop->now_ms;
    server_arm(c, c->opts->body_idle_ms);
}

static void
response_data(struct side *to, struct gs_slice bytes)
{
    struct server_conn *c = conn_of(to);

    if (!STREAM_HOLDS(c->conn.stream, c->response_state == RESPONSE_STREAMING))
        return;
    body_writer_data(&c->body, c->conn.stream, bytes);
    /* While the response makes progress, the request does not time out, even if the client sends
     * nothing. */
    if (c->request_state == REQUEST_RECEIVING && !c->switched)
        c->input_ms = c->loop->now_ms;
    watch_client(c);
}

static void
response_trailers(struct side *to, struct head *t)
{
    struct server_conn *c = conn_of(to);

    if (!STREAM_HOLDS(c->conn.stream, c->response_state == RESPONSE_STREAMING))
        return;
    body_writer_trailers(&c->body, c->conn.stream, c->opts->pool, t);
}

static void
response_end(struct side *to)
{
    struct server_conn *c = conn_of(to);

    (void)STREAM_HOLDS(c->conn.stream, c->response_state == RESPONSE_STREAMING);
    body_writer_end(&c->body, c->conn.stream);
    c->response_state = RESPONSE_ENDED;
    if (c->switched) {
        send_fin(c);
        c->input_ms = c->loop->now_ms;
        server_arm(c, c->opts->body_idle_ms); /* the client should close the connection, too */
    }
    message_ended(c);
}

static void
response_reset(struct side *to, enum reason why)
{
    struct server_conn *c = conn_of(to);

    ignore_request(c);
    if (why == REASON_UPSTREAM_CUT) {
        /* Let the client get what the server has sent, before the reset. */
        stream_end_on_exit(c->conn.stream, STREAM_RESET);
        stream_flush(c->conn.stream);
    }
    if (why == REASON_NONE && !(c->relays && c->conn.stream->queue.bytes == 0))
        message_ended(c);
    else
        server_close(c, why, true); /* RST: a partial response must not look complete */
}

static size_t
response_room(struct side *to)
{
    return stream_room(conn_of(to)->conn.stream);
}

static void
response_resume(struct side *to)
{
    struct server_conn *c = conn_of(to);

    if (c->is_paused)
        c->input_ms = c->loop->now_ms;
    c->is_paused = false;
    stream_resume(c->conn.stream);
}

static struct conn *
response_conn(struct side *to)
{
    return &conn_of(to)->conn;
}

static const struct side_ops response_ops = {
    .head = response_head,
    .data = response_data,
    .trailers = response_trailers,
    .end = response_end,
    .reset = response_reset,
    .room = response_room,
    .resume = response_resume,
    .conn = response_conn,
};

/* ---- the stream ---- */

static size_t
sink_room(void *sink)
{
    struct server_conn *c = sink;
    size_t room;

    switch ((enum conn_state)c->fsm.state) {
    case CONN_IDLE:
    case CONN_HEAD:
        /* Read no request while there is no room for its response. Otherwise, a client that reads
         * no responses could queue any number of them. */
        if (c->pipelined.len > 0 || stream_room(c->conn.stream) == 0)
            return 0;
        if (c->loop->blocks.pressure != GS_PRESSURE_NONE)
            return OVERLOAD_SMALL_BYTES;
        /* What follows the head may be an upload that has to wait for memory. */
        return c->loop->blocks.frugal ? STREAM_TIGHT_BYTES : STREAM_HIGH_BYTES;
    case CONN_BUSY:
        /* A socket calls this function only when more input has arrived. So we can no longer assume
         * that the current request is the client's last. */
        c->is_last = false;
        if (c->request_state == REQUEST_ENDED || !c->request || c->pipelined.len > 0)
            return 0;
        room = side_room(c->request);
        c->is_paused = room == 0;
        return room;
    case CONN_LINGER:
        return LOOP_SCRATCH_BYTES;
    default:
        return 0;
    }
}

/* Discards input after the last response. We keep reading because many clients read an early
 * response only after they have sent their whole upload. Normally a timer closes the connection
 * after LINGER_MS. That timer does not apply while output is still queued, so in that case we limit
 * the number of discarded bytes instead. */
static void
linger_input(struct server_conn *c, size_t bytes)
{
    if (!c->switched && c->conn.stream->queue.bytes == 0)
        return;
    c->linger_bytes += (uint32_t)bytes;
    if (c->linger_bytes > LINGER_BYTES)
        server_close(c, REASON_NONE, true);
}

/* Keep the start of the next request until this response has ended. */
static void
keep_pipelined(struct server_conn *c, struct gs_slice rest)
{
    if (!STREAM_HOLDS(c->conn.stream, c->pipelined.len == 0))
        return;
    gs_buf_init(&c->pipelined, LOOP_SCRATCH_BYTES);
    if (rest.len > 0)
        (void)STREAM_HOLDS(c->conn.stream, gs_buf_put_slice(&c->pipelined, rest) == GS_E_OK);
    gs_block_pool_charge(&c->loop->blocks, &c->charged, c->pipelined.cap);
}

static void
count_incomplete(struct server_conn *c)
{
    if (gs_fsm_is(&c->fsm, CONN_HEAD) && c->conn.handler->refused)
        c->conn.handler->refused(&c->conn, REASON_CLIENT_LEFT, NULL, GS_SLICE_NONE);
}

static void
busy_input_over(struct server_conn *c)
{
    struct gs_why why;

    if (c->switched && c->pipelined.len > 0)
        return; /* feed_pipelined() calls this again */
    if (c->switched) {
        (void)h1_feed_eof(&c->codec, &why);
        message_ended(c);
    } else if (c->request_state != REQUEST_RECEIVING) {
        server_watch_leaving(c);
    } else if (c->response_state == RESPONSE_ENDED) {
        server_linger(c);
    } else {
        server_close(c, REASON_CLIENT_LEFT, true); /* the request is incomplete */
    }
}

/* All input was read, and there will be no more. The client may still wait for responses (RFC 9112
 * 9.6). */
static void
input_over(struct server_conn *c)
{
    c->shut = c->eof = true;
    count_incomplete(c);
    switch ((enum conn_state)c->fsm.state) {
    case CONN_IDLE:
        if (c->pipelined.len == 0)
            server_linger(c);
        break;
    case CONN_HEAD:
        server_linger(c);
        break;
    case CONN_BUSY:
        busy_input_over(c);
        break;
    default:
        if (c->conn.stream->queue.bytes == 0)
            server_close(c, REASON_NONE, false);
    }
}

/* Detects HTTP/2 with prior knowledge, which begins with the method PRI (RFC 9113 3.4). As long as
 * the input is too short to decide, the HTTP/1 codec reads it too. Returns true if the connection
 * now belongs to h2_server.c. */
static bool
becomes_http2(struct server_conn *c, struct gs_slice bytes)
{
    const struct gs_slice start = GS_SLICE("PRI "), rest = gs_slice_from(start, c->preface_bytes);
    const struct gs_slice input[] = { gs_slice_head(start, c->preface_bytes), bytes };

    if (bytes.len < rest.len && gs_slice_starts(rest, bytes)) {
        c->preface_bytes += (uint8_t)bytes.len;
        return false;
    }
    c->preface_bytes = PREFACE_DECIDED;
    if (!gs_slice_starts(bytes, rest) || c->eof)
        return false;
    gs_fsm_move(&c->fsm, CONN_CLOSING);
    gs_loop_disarm(c->loop, &c->timer);
    gs_defer_cancel(&c->next);
    gs_loop_free_later(c->loop, &c->deferred_free, do_free);
    h2_server_start(&c->conn, c->opts, input);
    return true;
}

/* Returns true if the first line is three words without a slash, so that it has neither a path nor
 * a version. We treat such a line as an invalid HTTP/2 preface (RFC 9113 3.4), whose sender could
 * not read an HTTP/1.1 response. */
static bool
is_foreign(struct gs_slice bytes)
{
    size_t at = 0, blanks = 0;

    for (; at < bytes.len && bytes.ptr[at] != '/' && bytes.ptr[at] != '\n'; at++)
        blanks += bytes.ptr[at] == ' ';
    return at < bytes.len && bytes.ptr[at] == '\n' && blanks == 2;
}

static void
conn_feed(struct server_conn *c, struct gs_slice bytes)
{
    struct gs_why why = { "" };
    enum reason r;
    size_t used = 0;
    bool first = gs_fsm_is(&c->fsm, CONN_IDLE), fresh = c->preface_bytes == 0 && c->opts->http2;

    if (c->preface_bytes != PREFACE_DECIDED && c->opts->http2 && becomes_http2(c, bytes))
        return;
    if (first) {
        gs_fsm_move(&c->fsm, CONN_HEAD);
        c->input_ms = c->loop->now_ms;
    }
    /* Inside a tunnel, a further CONNECT is meant for the service, not for this proxy. So reject it
     * instead of opening another tunnel. */
    if (c->conn.destination)
        h1_forbid_connect(&c->codec);
    c->feeding = true;
    r = h1_feed(&c->codec, bytes, &used, &why);
    c->feeding = false;
    if (gs_fsm_is(&c->fsm, CONN_CLOSING))
        return;
    if (gs_fsm_is(&c->fsm, CONN_LINGER)) {
        linger_input(c, bytes.len - used);
        return;
    }
    if (r != REASON_NONE) {
        if (gs_fsm_is(&c->fsm, CONN_HEAD) && fresh && r != REASON_NOT_HTTP && is_foreign(bytes))
            server_refuse_silently(c, r);
        else if (gs_fsm_is(&c->fsm, CONN_HEAD))
            server_refuse(c, r, why.text);
        else if (c->response_state == RESPONSE_AWAITED && c->request)
            server_reset_request(c, r); /* the handler responds according to the reason */
        else
            server_close(c, r, true);
        return;
    }
    if (first && (gs_fsm_is(&c->fsm, CONN_HEAD) || c->request_state == REQUEST_RECEIVING) &&
        bytes.len < STREAM_ACK_BYTES)
        stream_ack(c->conn.stream, STREAM_ACK_NOW);
    if (gs_fsm_is(&c->fsm, CONN_HEAD)) {
        /* The head is incomplete. Its timer is armed only now, because most heads arrive in one
         * read. */
        if (c->eof)
            input_over(c);
        else if (first)
            server_arm(c, c->opts->head_ms);
        return;
    }
    if (used < bytes.len)
        keep_pipelined(c, gs_slice_from(bytes, used));
    if (c->eof && c->request_state == REQUEST_RECEIVING)
        input_over(c);
    else
        message_ended(c);
}

static void
feed_pipelined(struct gs_defer *d)
{
    struct server_conn *c = GS_CONTAINER(d, struct server_conn, next);
    struct gs_buf rest = c->pipelined;

    if (!gs_fsm_is(&c->fsm, CONN_IDLE) && !(c->switched && gs_fsm_is(&c->fsm, CONN_BUSY)))
        return;
    if (c->conn.stream->failed || !STREAM_HOLDS(c->conn.stream, rest.len > 0 || c->switched))
        return;
    c->pipelined = (struct gs_buf){ 0 };
    gs_block_pool_charge(&c->loop->blocks, &c->charged, 0);
    if (rest.len > 0)
        conn_feed(c, gs_buf_slice(&rest));
    else if (c->eof)
        input_over(c);
    gs_buf_fini(&rest);
    /* Reading from the socket was paused while `pipelined` held input. */
    stream_resume(c->conn.stream);
}

static void
sink_data(void *sink, struct gs_slice bytes)
{
    struct server_conn *c = sink;

    if (gs_fsm_is(&c->fsm, CONN_LINGER))
        linger_input(c, bytes.len);
    else if (c->loop->blocks.pressure == GS_PRESSURE_FULL && !gs_fsm_is(&c->fsm, CONN_BUSY) &&
             bytes.len + h1_held(&c->codec) > OVERLOAD_SMALL_BYTES)
        server_refuse(c, REASON_MEMORY, NULL);
    else
        conn_feed(c, bytes);
}

static bool
takes_raw_bytes(const struct server_conn *c)
{
    return c->switched && c->request_state == REQUEST_RECEIVING && c->pipelined.len == 0;
}

static void
sink_ended(void *sink, enum stream_end how)
{
    struct server_conn *c = sink;
    struct gs_slice rest;

    while (how == STREAM_RESET && takes_raw_bytes(c) && stream_read_rest(c->conn.stream, &rest))
        sink_data(c, rest);
    if (how == STREAM_RESET || server_is_abandoned(c) ||
        (how == STREAM_EOF && server_fin_is_late(c) && !server_test_client(c))) {
        count_incomplete(c);
        server_close(c, REASON_CLIENT_LEFT, true);
    } else if (how == STREAM_EOF) {
        input_over(c);
    } else {
        /* The client has sent FIN, but the rest of its requests can still be read. */
        c->shut = true;
        if (gs_fsm_is(&c->fsm, CONN_BUSY))
            server_watch_leaving(c);
    }
}

static void
sink_drained(void *sink)
{
    struct server_conn *c = sink;

    if (c->request)
        side_resume(c->request);
    else if (gs_fsm_is(&c->fsm, CONN_IDLE))
        read_next(c);
    else if (gs_fsm_is(&c->fsm, CONN_HEAD))
        stream_resume(c->conn.stream);
}

static void
do_free(struct gs_defer *g)
{
    struct server_conn *c = GS_CONTAINER(g, struct server_conn, deferred_free);

    GS_ASSERT(!gs_timer_armed(&c->timer));
    h1_fini(&c->codec);
    gs_free(c->requested);
    gs_free(c->conn.destination);
    gs_buf_fini(&c->pipelined);
    gs_block_pool_charge(&c->loop->blocks, &c->charged, 0);
    gs_free(c);
}

static void
sink_closed(void *sink)
{
    struct server_conn *c = sink;

    GS_ASSERT(gs_fsm_is(&c->fsm, CONN_CLOSING));
    gs_list_remove(&c->conn.link);
    if (c->preface_bytes == 0 && c->conn.handler->was_silent) {
        bool is_in_transition = c->is_adopted || c->conn.draining || c->handing_over;

        if (!is_in_transition)
            c->conn.handler->was_silent(&c->conn, c->loop->now_ms - c->opened_ms);
    }
    if (c->conn.handler->conn_closed)
        c->conn.handler->conn_closed(c->conn.handler);
    gs_loop_free_later(c->loop, &c->deferred_free, do_free);
}

static const struct stream_sink_ops sink_ops = { sink_room,    sink_data, sink_ended,
                                                 sink_drained, NULL,      sink_closed };

/* ---- start ---- */

static struct server_conn *
conn_new(struct gs_loop *loop, const struct http_server_options *opts, struct gs_list *conns)
{
    struct server_conn *c = gs_zalloc(sizeof(*c));

    GS_ASSERT(opts->handler);
    GS_ASSERT(opts->pool);
    c->response.ops = &response_ops;
    c->conn.protocol = &server_protocol;
    c->conn.handler = opts->handler;
    c->loop = loop;
    c->opts = opts;
    c->opened_ms = loop->now_ms;
    gs_fsm_init(&c->fsm, &conn_fsm, CONN_IDLE);
    gs_timer_init(&c->timer, server_on_timer);
    gs_defer_init(&c->next, feed_pipelined);
    gs_list_push_back(conns, &c->conn.link);
    h1_init(&c->codec, H1_REQUESTS, opts->pool, &codec_ops, c);
    if (opts->connect)
        h1_allow_connect(&c->codec);
    server_arm(c, opts->head_ms ? opts->head_ms : opts->idle_ms);
    return c;
}

struct server_conn *
server_accept(struct gs_loop *loop, int fd, const struct http_server_options *opts,
              struct gs_list *conns)
{
    struct server_conn *c = conn_new(loop, opts, conns);

    c->conn.stream = stream_tcp_accept(loop, fd, &sink_ops, c);
    if (c->conn.stream)
        return c;
    gs_list_remove(&c->conn.link);
    gs_loop_disarm(loop, &c->timer);
    h1_fini(&c->codec);
    gs_free(c);
    return NULL;
}

struct server_conn *
server_serve(struct stream *s, const struct http_server_options *opts, struct gs_list *conns)
{
    struct server_conn *c = conn_new(s->loop, opts, conns);

    c->conn.stream = s;
    stream_attach(s, &sink_ops, c);
    return c;
}
