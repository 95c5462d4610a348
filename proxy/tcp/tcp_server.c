/* tcp_server.c - detects the protocol of a client's connection, and relays its bytes.
 *
 *    IDLE ──content known, or DETECT_MS──▶ CONNECTING ──200──▶ OPEN ──both ended──▶ ENDING
 *     │ ▲                                      │                │                     │ all sent
 *     │ └───── the content became known, and needs another route ┘                     ▼
 *     └─ HTTP: server.c takes the stream                               any reset ─▶ CLOSING
 *
 * IDLE waits for the client's first bytes, which show the content: HTTP, TLS or anything else. Some
 * servers speak first, so after DETECT_MS of silence the connection is made anyway. The content may
 * therefore still be unknown in CONNECTING and OPEN. Then the client's bytes wait here, and the
 * side that speaks first decides the content. */
#include "proxy/tcp/tcp_server.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/fsm.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/io.h>

#include "proxy/http/server_parts.h"
#include "proxy/tcp/detect.h"

enum tcp_state { TCP_IDLE, TCP_CONNECTING, TCP_OPEN, TCP_ENDING, TCP_CLOSING, TCP_STATES };

#define TO(state) GS_FSM_BIT(TCP_##state)
static const char *const state_names[] = { "idle", "connecting", "open", "ending", "closing" };
static const uint32_t state_moves[] = {
    [TCP_IDLE] = TO(CONNECTING) | TO(CLOSING),
    [TCP_CONNECTING] = TO(IDLE) | TO(OPEN) | TO(CLOSING),
    [TCP_OPEN] = TO(IDLE) | TO(ENDING) | TO(CLOSING),
    [TCP_ENDING] = TO(CLOSING),
    [TCP_CLOSING] = 0,
};
static const struct gs_fsm_def tcp_fsm = { "tcp_conn", state_names, state_moves, TCP_STATES };

struct tcp_conn {
    struct conn conn;
    struct side response; /* the handler writes here */
    struct side *request; /* the handler's side, in CONNECTING and OPEN; otherwise NULL */
    struct gs_loop *loop;
    /* A copy of the options. opts.respond is set to NULL after it has been called. */
    struct tcp_options opts;
    struct gs_timer timer; /* limits the wait for the first bytes; in ENDING, checks the output */
    struct gs_defer step;  /* calls advance() */
    struct gs_defer deferred_free;
    struct gs_buf input; /* the client's bytes that the handler has not got yet */
    uint64_t received;   /* bytes */
    uint64_t first_byte_ms, last_byte_ms;
    uint64_t unused_since_ms; /* the time of the server's last byte, or else of the start */
    /* Identifies the endpoint that the connection's memory counts for. It is side_endpoint() at the
     * start of the response. */
    uintptr_t endpoint;
    uint32_t charged; /* bytes of `input` that are charged to the memory limit */
    struct gs_fsm fsm;
    enum content content;
    struct detect_disguise disguise;
    bool awaits_server; /* `disguise` has not got the server's first bytes yet */
    bool refused;       /* the exchange has failed before the content was known */
    bool eof;           /* all input was read */
    bool reset_due;     /* the client has reset the connection; its bytes are passed on first */
    bool client_spoke_last, is_tls;
    bool request_ended, response_ended;
};

static struct tcp_conn *
of_response(struct side *s)
{
    return GS_CONTAINER(s, struct tcp_conn, response);
}

static struct tcp_conn *
of_conn(struct conn *c)
{
    return GS_CONTAINER(c, struct tcp_conn, conn);
}

/* ---- the end ---- */

static void
drop_input(struct tcp_conn *c)
{
    gs_buf_fini(&c->input);
    gs_block_pool_charge(&c->loop->blocks, &c->charged, 0);
}

static void
do_free(struct gs_defer *d)
{
    struct tcp_conn *c = GS_CONTAINER(d, struct tcp_conn, deferred_free);

    GS_ASSERT(!gs_timer_armed(&c->timer));
    drop_input(c);
    gs_free(c->conn.destination);
    gs_free(c);
}

/* Moves to the state `next`. If the connection has an exchange, that is reset with the reason
 * `why`. */
static void
leave_exchange(struct tcp_conn *c, enum tcp_state next, enum reason why)
{
    struct side *request = c->request;

    gs_fsm_move(&c->fsm, next);
    c->request = NULL;
    if (request)
        side_reset(request, why);
}

static void
stop(struct tcp_conn *c, enum reason why)
{
    leave_exchange(c, TCP_CLOSING, why);
    gs_loop_disarm(c->loop, &c->timer);
    gs_defer_cancel(&c->step);
}

/* Resets the connection. Queued output is sent first, because a server may send an error message
 * just before its reset. */
static void
reset(struct tcp_conn *c, enum reason why)
{
    if (gs_fsm_is(&c->fsm, TCP_CLOSING))
        return;
    stop(c, why);
    stream_flush(c->conn.stream);
    server_prepare_reset(c->conn.stream, why);
    c->conn.stream->unused = why == REASON_IDLE;
    stream_abort(c->conn.stream);
}

/* Closes the connection once its output is sent, because closing earlier would drop that. The FIN
 * is already queued behind the output, so the client never waits for this. */
static void
close_when_sent(struct tcp_conn *c)
{
    stream_flush(c->conn.stream);
    if (stream_has_unsent(c->conn.stream)) {
        gs_loop_arm(c->loop, &c->timer, LINGER_MS);
        return;
    }
    stop(c, REASON_NONE);
    if (c->request_ended)
        stream_close(c->conn.stream);
    else
        /* The server has ended without reading all of the client's bytes, so send a reset. */
        stream_abort(c->conn.stream);
}

static void
exchange_ended(struct tcp_conn *c)
{
    c->request = NULL;
    gs_fsm_move(&c->fsm, TCP_ENDING);
    stream_resume(c->conn.stream);
    close_when_sent(c);
}

/* ---- the client's bytes ---- */

static void
begin_exchange(struct tcp_conn *c, struct gs_slice server_name)
{
    struct head h = { .method = GS_SLICE("CONNECT"),
                      .target = gs_slice_str(c->conn.destination),
                      .authority = gs_slice_str(c->conn.destination),
                      .path = GS_SLICE("/"),
                      .minor = 1,
                      .is_request = true,
                      .is_connect = true };
    struct side *request;

    gs_fsm_move(&c->fsm, TCP_CONNECTING);
    request = c->opts.begin(c->conn.handler, &c->response, &h, server_name);
    if (gs_fsm_is(&c->fsm, TCP_CONNECTING))
        c->request = request;
    /* End the CONNECT request itself, as HTTP/1 does. The client's bytes follow after the 200. */
    side_end(request);
}

/* Could a server take these bytes as a request? Relaying them would bypass the HTTP rules. */
static bool
is_disguised(struct tcp_conn *c, struct gs_slice bytes)
{
    if (detect_disguise(&c->disguise, bytes))
        return true;
    return (c->opts.needs_http || c->opts.only_tls) &&
           (c->disguise.state == DISGUISE_NAME || c->disguise.state == DISGUISE_REST);
}

/* Passes the client's bytes to the exchange. Returns false if it has reset the connection
 * instead. */
static bool
pass(struct tcp_conn *c, struct gs_slice bytes)
{
    if (is_disguised(c, bytes)) {
        reset(c, REASON_DENIED);
        return false;
    }
    side_data(c->request, bytes);
    return true;
}

static void
pass_reset(struct tcp_conn *c)
{
    struct gs_slice rest;

    while (c->request && !c->request_ended && stream_read_rest(c->conn.stream, &rest))
        (void)pass(c, rest);
    reset(c, REASON_CLIENT_LEFT);
}

static void
pass_input(struct tcp_conn *c)
{
    if (c->input.len > 0 && !pass(c, gs_buf_slice(&c->input)))
        return;
    drop_input(c);
    if (c->reset_due) {
        pass_reset(c);
    } else if (!c->eof) {
        stream_resume(c->conn.stream);
    } else if (!c->request_ended && is_disguised(c, GS_SLICE("\n"))) {
        /* A server may take the FIN as the end of a request line, so test that too. */
        reset(c, REASON_DENIED);
    } else if (!c->request_ended) {
        c->request_ended = true;
        side_end(c->request);
        if (c->response_ended)
            exchange_ended(c);
    }
}

static void
become_http(struct tcp_conn *c)
{
    struct server_conn *http;

    stop(c, REASON_DETECTED);
    stream_end_on_exit(c->conn.stream, STREAM_EOF);
    http = server_serve(c->conn.stream, c->opts.http, &c->conn.link);
    conn_replace(&c->conn, &http->conn, gs_buf_slice(&c->input), c->eof);
    gs_loop_free_later(c->loop, &c->deferred_free, do_free);
}

/* Takes the next step that the connection's state and the detected protocol allow. It is never
 * called from inside the handler. */
static void
advance(struct tcp_conn *c)
{
    if (c->content == CONTENT_HTTP)
        become_http(c);
    else if (gs_fsm_is(&c->fsm, TCP_IDLE) && (content_is_known(c->content) || c->opts.respond))
        begin_exchange(c, GS_SLICE_NONE);
    else if (gs_fsm_is(&c->fsm, TCP_OPEN) && content_is_known(c->content))
        pass_input(c);
    else
        stream_resume(c->conn.stream);
}

static void
on_step(struct gs_defer *d)
{
    advance(GS_CONTAINER(d, struct tcp_conn, step));
}

static void
set_content(struct tcp_conn *c, enum content content)
{
    c->content = c->opts.only_tls && content != CONTENT_TLS ? CONTENT_HTTP : content;
    gs_loop_disarm(c->loop, &c->timer);
}

/* Returns true if the client has sent its first byte longer ago than timeouts.head. That is the
 * time that it gets to reveal its protocol. */
static bool
is_overdue(const struct tcp_conn *c)
{
    return c->received > 0 && c->opts.http->head_ms > 0 &&
           c->loop->now_ms - c->first_byte_ms >= c->opts.http->head_ms;
}

static void
await_content(struct tcp_conn *c)
{
    bool has_deadline =
        c->received > 0 && c->opts.http->head_ms > 0 && !content_is_known(c->content);

    if (has_deadline && !gs_timer_armed(&c->timer) && !gs_fsm_is(&c->fsm, TCP_CLOSING))
        gs_loop_arm(c->loop, &c->timer, DETECT_MS);
}

static void
detect(struct tcp_conn *c)
{
    struct gs_slice input = gs_buf_slice(&c->input);
    enum content content = detect_client(input);
    char name[HOST_BYTES_MAX + 1] = "";

    if (c->opts.only_tls && input.ptr[0] != TLS_HANDSHAKE) {
        content = CONTENT_HTTP;
    } else if (content == CONTENT_HTTP && c->opts.relays_connect &&
               gs_slice_starts(input, GS_SLICE("CONNECT "))) {
        content = CONTENT_BYTES;
        if (c->disguise.state != DISGUISE_NONE)
            c->disguise.state = DISGUISE_REST;
    } else if (content == CONTENT_TLS && c->opts.reads_name && !detect_server_name(input, name))
        content = CONTENT_PENDING;
    else if (content == CONTENT_HTTP && c->opts.serves_host && !detect_host(input, name))
        content = CONTENT_PENDING;
    else if (content == CONTENT_HTTP && c->opts.serves_host)
        content = c->opts.serves_host(&c->conn, gs_slice_str(name)) ? content : CONTENT_BYTES;
    else if (!c->opts.detects_http && content != CONTENT_TLS && input.ptr[0] != TLS_HANDSHAKE)
        content = CONTENT_BYTES;
    if (!content_is_known(content)) {
        c->content = content;
        if (content == CONTENT_UNSURE) {
            c->refused = false;
            gs_loop_arm(c->loop, &c->timer, DETECT_MS);
        }
        await_content(c);
        return;
    }
    set_content(c, content);
    if (!name[0] || content == CONTENT_HTTP) {
        advance(c);
        return;
    }
    if (c->request)
        leave_exchange(c, TCP_IDLE, REASON_DETECTED);
    begin_exchange(c, gs_slice_str(name));
}

static void
on_timer(struct gs_timer *t)
{
    struct tcp_conn *c = GS_CONTAINER(t, struct tcp_conn, timer);

    if (gs_fsm_is(&c->fsm, TCP_ENDING)) {
        close_when_sent(c);
    } else if (c->content == CONTENT_UNSURE) {
        set_content(c, CONTENT_BYTES);
        advance(c);
    } else if (is_overdue(c)) {
        set_content(c, c->opts.detects_http && c->input.ptr[0] != TLS_HANDSHAKE ? CONTENT_HTTP
                                                                                : CONTENT_BYTES);
        advance(c);
    } else if (c->refused) {
        reset(c, REASON_NONE);
    } else if (c->opts.only_tls && c->received == 0) {
        /* Close the connection of a silent client, as the HTTP server would. */
        stop(c, REASON_NONE);
        stream_close(c->conn.stream);
    } else if (gs_fsm_is(&c->fsm, TCP_IDLE) && !c->opts.only_tls) {
        begin_exchange(c, GS_SLICE_NONE); /* the server may be the one that speaks first */
    }
    await_content(c);
}

/* ---- the server's bytes, from the handler ---- */

/* Call this when the connection was refused as plain TCP with this status. Returns true if we
 * should still wait for the client's first bytes, because the client might be served if those turn
 * out to be HTTP, or select another service. */
static bool
waits_for_content(const struct tcp_conn *c, unsigned status)
{
    if (content_is_known(c->content))
        return false;
    return c->opts.has_rules || (c->opts.detects_http && (status == 403 || status == 429));
}

static void
response_head(struct side *to, struct head *h)
{
    struct tcp_conn *c = of_response(to);
    void (*respond)(struct stream * s, const struct head *h) = c->opts.respond;

    if (!gs_fsm_is(&c->fsm, TCP_CONNECTING))
        return;
    c->opts.respond = NULL;
    if (respond)
        respond(c->conn.stream, h);
    if (h->tunnel == TUNNEL_BYTES) {
        gs_fsm_move(&c->fsm, TCP_OPEN);
        c->endpoint = side_endpoint(c->request);
        stream_keep_alive(c->conn.stream, NULL);
        gs_loop_defer(c->loop, &c->step);
        return;
    }
    c->request = NULL;
    if (respond) {
        stop(c, REASON_NONE);
        stream_close(c->conn.stream);
    } else if (waits_for_content(c, h->status)) {
        gs_fsm_move(&c->fsm, TCP_IDLE);
        c->refused = true;
        if (c->content == CONTENT_PENDING && c->opts.http->head_ms > 0)
            gs_loop_arm(c->loop, &c->timer, c->opts.http->head_ms);
    } else {
        reset(c, REASON_NONE);
    }
}

/* Call this when the server has sent bytes or its FIN. Returns false if the client must not get
 * them. */
static bool
server_spoke(struct tcp_conn *c, struct gs_slice bytes)
{
    if (!gs_fsm_is(&c->fsm, TCP_OPEN))
        return false; /* these bytes are the body of an error response */
    if (!content_is_known(c->content)) {
        set_content(c, c->opts.detects_http && detect_http_server(bytes) ? CONTENT_HTTP
                                                                         : CONTENT_BYTES);
        gs_loop_defer(c->loop, &c->step);
    }
    if (c->awaits_server)
        detect_disguise_on_server(&c->disguise, bytes);
    c->awaits_server = false;
    return c->content != CONTENT_HTTP;
}

static void
response_data(struct side *to, struct gs_slice bytes)
{
    struct tcp_conn *c = of_response(to);

    c->unused_since_ms = c->loop->now_ms;
    c->client_spoke_last = false;
    if (server_spoke(c, bytes))
        stream_write_slice(c->conn.stream, bytes);
}

static void
response_end(struct side *to)
{
    struct tcp_conn *c = of_response(to);

    if (!server_spoke(c, GS_SLICE_NONE))
        return;
    c->response_ended = true;
    stream_shutdown(c->conn.stream);
    if (c->request_ended)
        exchange_ended(c);
}

static void
response_reset(struct side *to, enum reason why)
{
    struct tcp_conn *c = of_response(to);

    c->request = NULL;
    if (gs_fsm_is(&c->fsm, TCP_CLOSING) || c->content == CONTENT_HTTP)
        return;
    if (why == REASON_NONE && c->response_ended)
        exchange_ended(c);
    else
        reset(c, why);
}

static size_t
response_room(struct side *to)
{
    return stream_room(of_response(to)->conn.stream);
}

static void
response_resume(struct side *to)
{
    stream_resume(of_response(to)->conn.stream);
}

static struct conn *
response_conn(struct side *to)
{
    return &of_response(to)->conn;
}

static const struct side_ops response_ops = {
    .head = response_head,
    .data = response_data,
    .end = response_end,
    .reset = response_reset,
    .room = response_room,
    .resume = response_resume,
    .conn = response_conn,
};

/* ---- the stream ---- */

static bool
is_relaying(const struct tcp_conn *c)
{
    return gs_fsm_is(&c->fsm, TCP_OPEN) && c->content > CONTENT_HTTP && c->input.len == 0;
}

static size_t
sink_room(void *sink)
{
    struct tcp_conn *c = sink;

    if (is_relaying(c))
        return side_room(c->request);
    /* Discard input, because a client that is blocked in writing may never read. */
    if (gs_fsm_is(&c->fsm, TCP_ENDING))
        return LOOP_SCRATCH_BYTES;
    return content_is_known(c->content) || c->opts.respond ? 0 : DETECT_BYTES_MAX - c->input.len;
}

static bool
keep_input(struct tcp_conn *c, struct gs_slice bytes)
{
    if (!STREAM_HOLDS(c->conn.stream, gs_buf_put_slice(&c->input, bytes) == GS_E_OK))
        return false;
    gs_block_pool_charge(&c->loop->blocks, &c->charged, c->input.cap);
    return true;
}

static void
sink_data(void *sink, struct gs_slice bytes)
{
    struct tcp_conn *c = sink;

    if (c->received == 0) {
        c->first_byte_ms = c->loop->now_ms;
        c->is_tls = bytes.len > 0 && bytes.ptr[0] == TLS_HANDSHAKE;
    }
    c->last_byte_ms = c->loop->now_ms;
    c->client_spoke_last = true;
    c->received += bytes.len;
    if (is_relaying(c))
        (void)pass(c, bytes);
    else if (!gs_fsm_is(&c->fsm, TCP_ENDING) && keep_input(c, bytes) &&
             !content_is_known(c->content))
        detect(c);
}

/* Call this after the client has reset the connection. Returns true if the client has sent bytes
 * before that which still have to reach a server that is not connected yet. */
static bool
has_early_bytes(struct tcp_conn *c)
{
    struct gs_slice first;

    if (c->conn.stream->failed || c->opts.respond || c->opts.only_tls ||
        c->content == CONTENT_HTTP || gs_fsm_is(&c->fsm, TCP_ENDING))
        return false;
    return c->input.len > 0 || (content_is_known(c->content) &&
                                stream_read_rest(c->conn.stream, &first) && keep_input(c, first));
}

static void
sink_ended(void *sink, enum stream_end how)
{
    struct tcp_conn *c = sink;

    if (how == STREAM_RESET && is_relaying(c)) {
        pass_reset(c);
    } else if (how == STREAM_RESET && !has_early_bytes(c)) {
        reset(c, REASON_CLIENT_LEFT);
    } else if (how != STREAM_FIN) {
        c->eof = true;
        c->reset_due = how == STREAM_RESET;
        if (!content_is_known(c->content))
            set_content(c, CONTENT_BYTES);
        advance(c);
    }
}

static void
sink_drained(void *sink)
{
    struct tcp_conn *c = sink;

    if (c->request)
        side_resume(c->request);
}

static void
sink_closed(void *sink)
{
    struct tcp_conn *c = sink;

    GS_ASSERT(gs_fsm_is(&c->fsm, TCP_CLOSING));
    gs_list_remove(&c->conn.link);
    if (c->conn.handler->conn_closed)
        c->conn.handler->conn_closed(c->conn.handler);
    gs_loop_free_later(c->loop, &c->deferred_free, do_free);
}

/* ---- drains and the memory limit ---- */

/* Only sets a flag, because a byte stream has no safe point at which it could be closed or handed
 * over. If the connection later turns out to be HTTP, it is closed after one request. */
static void
drain(struct conn *base)
{
    base->draining = true;
}

static void
abort_conn(struct conn *base, enum reason why)
{
    reset(of_conn(base), why);
}

static void
shed(struct conn *base)
{
    reset(of_conn(base), REASON_MEMORY);
}

static struct conn_usage
usage(struct conn *base)
{
    struct tcp_conn *c = of_conn(base);

    if (gs_fsm_is(&c->fsm, TCP_CLOSING))
        return (struct conn_usage){ 0 };
    return (struct conn_usage){
        .bytes = c->charged + stream_held(base->stream) + side_held(c->request),
        .stalled_ms = stream_stalled_ms(base->stream),
        .quiet_ms = stream_quiet_ms(base->stream, c->last_byte_ms),
        .idle = !c->request,
        .endpoint = side_endpoint(c->request) ?: c->endpoint,
    };
}

/* Returns true if the connection is waiting for its client, which allows it to be evicted. An
 * established connection never counts, even if it is idle, because a client's pool of database
 * connections may be using it. */
static bool
waits_for_client(struct conn *base)
{
    struct tcp_conn *c = of_conn(base);

    return !gs_fsm_is(&c->fsm, TCP_CLOSING) &&
           (!content_is_known(c->content) || gs_fsm_is(&c->fsm, TCP_ENDING));
}

/* Returns how long the connection has been unused, or 0 if it may await a response. A client that
 * has spoken last may wait for the result of a long query. TLS always counts as in use, because the
 * server's last bytes may be only a session ticket, or the headers of a slow response. */
static uint64_t
unused_ms(struct conn *base)
{
    struct tcp_conn *c = of_conn(base);

    if (!gs_fsm_is(&c->fsm, TCP_OPEN) || c->client_spoke_last || c->is_tls || c->eof ||
        stream_has_unsent(base->stream))
        return 0;
    return c->loop->now_ms - c->unused_since_ms;
}

/* ---- start ---- */

static void
await_first_byte(struct tcp_conn *c)
{
    const struct http_server_options *http = c->opts.http;

    if (!c->opts.only_tls)
        gs_loop_arm(c->loop, &c->timer, c->opts.connects_at_once ? 0 : DETECT_MS);
    else if (http->head_ms > 0 || http->idle_ms > 0)
        gs_loop_arm(c->loop, &c->timer, http->head_ms > 0 ? http->head_ms : http->idle_ms);
}

struct conn *
tcp_server_start(struct stream *s, const struct tcp_options *o, const char *destination,
                 struct gs_list *conns)
{
    static const struct conn_protocol protocol = { .drain = drain,
                                                   .hand_over = drain,
                                                   .abort = abort_conn,
                                                   .shed = shed,
                                                   .usage = usage,
                                                   .waits_for_client = waits_for_client,
                                                   .unused_ms = unused_ms };
    static const struct stream_sink_ops sink_ops = { sink_room,    sink_data, sink_ended,
                                                     sink_drained, NULL,      sink_closed };
    struct tcp_conn *c = gs_zalloc(sizeof(*c));

    c->conn = (struct conn){ .protocol = &protocol,
                             .stream = s,
                             .handler = o->http->handler,
                             .only_tls = o->only_tls,
                             .destination = gs_strdup(destination) };
    c->response.ops = &response_ops;
    c->loop = s->loop;
    c->opts = *o;
    c->unused_since_ms = c->loop->now_ms;
    c->content = o->detects_http || o->reads_name ? CONTENT_PENDING : CONTENT_BYTES;
    c->awaits_server = o->detects_http && !o->serves_host;
    c->disguise.state = c->awaits_server ? DISGUISE_FIRST_LINE : DISGUISE_NONE;
    /* If this connection follows a CONNECT, the HTTP server may pass on up to this many bytes that
     * it has already read. */
    gs_buf_init(&c->input, LOOP_SCRATCH_BYTES);
    gs_fsm_init(&c->fsm, &tcp_fsm, TCP_IDLE);
    gs_timer_init(&c->timer, on_timer);
    gs_defer_init(&c->step, on_step);
    gs_list_push_back(conns, &c->conn.link);
    stream_attach(s, &sink_ops, c);
    stream_end_on_exit(s, STREAM_RESET);
    gs_loop_defer(c->loop, &c->step);
    if (!content_is_known(c->content) && !o->respond)
        await_first_byte(c);
    return &c->conn;
}
