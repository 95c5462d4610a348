/* h2_server.c - an HTTP/2 connection of a client. The client is an application, or another node,
 * which runs the connection inside one of its streams to this node. This file checks each request
 * and passes it to the same handler as HTTP/1 does.
 *
 *      OPEN ──idle, drain, take-over──▶ first GOAWAY and PING ──PING ack──▶ final GOAWAY
 *                                                                               │ last stream ended
 *                                          closed ◀──the client's FIN── FIN ◀───┘
 *
 * Requests that the client has sent before it received the first GOAWAY are still served, so none
 * fails (RFC 9113 6.8). */
#include <gossamer/limits/http.h>
#include <gossamer/limits/requests.h>

#include "proxy/http/grpc.h"
#include "proxy/http2/h2_parts.h"

#define SWEEP_MS 1000
/* When memory is short, an idle connection that has been quiet for less than this time is treated
 * as not quiet at all, because the client may be sending its next request. */
#define REUSE_MS 2000

struct h2_server {
    struct conn conn;
    struct h2 *h2;
    const struct http_server_options *opts;
    struct gs_timer sweep;
    struct gs_defer deferred_free;
    uint64_t retired_ms; /* when the first GOAWAY was sent */
};

struct refusal { /* a handler that only responds with an error */
    struct http_handler handler;
    struct side ignored;
    struct local_reply reply;
};

static struct h2_server *
of_conn(struct conn *c)
{
    return GS_CONTAINER(c, struct h2_server, conn);
}

static struct h2_stream *
stream_of_link(struct gs_list *link)
{
    return GS_LIST_ENTRY(link, struct h2_stream, link);
}

static void
count_refused(struct h2_server *c, enum reason why, const char *details, struct gs_slice id)
{
    if (c->conn.handler->refused)
        c->conn.handler->refused(&c->conn, why, details, id);
}

/* ---- requests ---- */

static struct side *
send_refusal(struct http_handler *handler, struct side *response, struct head *h GS_UNUSED)
{
    struct refusal *r = GS_CONTAINER(handler, struct refusal, handler);

    side_reset(response, REASON_NONE);
    local_reply_send(response, &r->reply);
    return &r->ignored;
}

static void
refuse(struct h2_server *c, struct stream *s, struct head *h, enum reason why, const char *details)
{
    char id[REQUEST_ID_BYTES];
    struct refusal r = { .handler.begin = send_refusal,
                         .reply = { .reason = why,
                                    .details = details,
                                    .via = c->opts->via,
                                    .outcome = c->opts->refused_outcome,
                                    .id = gs_slice(id, sizeof(id)),
                                    .to_head = h->is_head } };

    if (head_has_grpc_type(h))
        r.reply.grpc = grpc_status_for(why, reason_info(why)->status);
    local_reply_make_id(&s->loop->rng, id);
    count_refused(c, why, details, r.reply.id);
    h2_serve(s, h, &r.handler);
}

/* Raises the limit of streams, because a gRPC client that reaches the limit queues its calls
 * without an error. The limit is not raised if the client is another node, because a node opens a
 * further connection. */
static void
allow_more_streams(struct h2_server *c)
{
    struct h2 *m = c->h2;

    if (m->shared)
        return;
    if (m->streams_max < H2_CLIENT_STREAMS_MAX && !m->has_dependencies)
        h2_wire_allow_streams(m, m->streams_max * 2);
    else if (m->stream_count == m->streams_max)
        count_refused(c, REASON_HTTP2_STREAMS, NULL, GS_SLICE_NONE);
}

static void
on_request(void *arg, struct stream *s, struct head *h)
{
    struct h2_server *c = arg;
    struct h2_stream *hs = h2_stream_of(s);
    struct gs_why why = { "" };
    enum reason r = hs->head->refused;

    if (c->h2->stream_count > c->h2->streams_max / 2)
        allow_more_streams(c);
    if (r == REASON_NONE)
        r = head_check_http2_request(h, &hs->head->arena, &why);
    hs->idle_ms = h->is_grpc ? c->opts->stream_idle_ms : c->opts->body_idle_ms;
    if (r != REASON_NONE) {
        refuse(c, s, h, r, why.text[0] ? why.text : NULL);
        return;
    }
    if (c->conn.destination)
        conn_complete_authority(&c->conn, &h->authority);
    h2_serve(s, h, c->conn.handler);
}

/* ---- the session ---- */

/* Counts an error of the session. The session uses the reasons of connections between nodes
 * (MUX_*), so they are translated to those for a client. */
static void
on_refused(void *arg, enum reason why)
{
    const char *details = NULL;

    switch (why) {
    case REASON_BAD_HEAD:
        details = "the request is malformed by the rules of HTTP/2";
        break;
    case REASON_HEAD_TIMEOUT:
        break;
    case REASON_MUX_HEADERS:
        why = REASON_HEAD_TOO_LARGE;
        break;
    case REASON_MUX_STALLED:
        why = REASON_CLIENT_STALLED;
        break;
    default:
        why = why == REASON_MUX_FLOOD ? REASON_HTTP2_FLOOD : REASON_HTTP2_PROTOCOL;
    }
    count_refused(arg, why, details, GS_SLICE_NONE);
}

static void
do_free(struct gs_defer *d)
{
    struct h2_server *c = GS_CONTAINER(d, struct h2_server, deferred_free);

    gs_free(c->conn.destination);
    gs_free(c);
}

static void
on_closed(void *arg, enum reason why GS_UNUSED)
{
    struct h2_server *c = arg;
    struct gs_loop *loop = c->h2->loop;

    gs_loop_disarm(loop, &c->sweep);
    gs_list_remove(&c->conn.link);
    if (c->conn.handler->conn_closed)
        c->conn.handler->conn_closed(c->conn.handler);
    gs_loop_free_later(loop, &c->deferred_free, do_free);
}

/* Cancels all requests when the session ends. Otherwise a request whose response has ended, but
 * whose upload has not, could outlive conn.stream. */
static void
on_changed(void *arg)
{
    struct h2_server *c = arg;

    if (h2_running(c->h2))
        return;
    GS_LIST_EACH_SAFE(n, &c->h2->streams)
        h2_request_cancel(stream_of_link(n), REASON_CLIENT_LEFT);
}

static void
retire(struct conn *base)
{
    struct h2_server *c = of_conn(base);

    if (c->h2->draining)
        return;
    c->retired_ms = c->h2->loop->now_ms;
    h2_retire(c->h2);
}

static void
on_sweep(struct gs_timer *t)
{
    struct h2_server *c = GS_CONTAINER(t, struct h2_server, sweep);
    struct h2 *m = c->h2;
    uint64_t now = m->loop->now_ms;

    GS_DEBUG_ASSERT((h2_check(m), true));
    gs_loop_arm(m->loop, t, SWEEP_MS);
    GS_LIST_EACH_ENTRY_SAFE(struct h2_stream, hs, &m->streams, link) {
        uint64_t idle_ms = now - hs->moved_ms;
        enum reason why =
            hs->idle_ms > 0 && idle_ms >= hs->idle_ms ? h2_request_stalled_by(hs) : REASON_NONE;

        if (why != REASON_NONE &&
            !(why == REASON_RESPONSE_TIMEOUT && http_waits_for_upstream(c->opts, idle_ms)))
            h2_request_cancel(hs, why);
    }
    if (m->awaits_ping && h2_running(m) && now - c->retired_ms >= H2_GOAWAY_MS)
        h2_wire_goaway(m);
    if (h2_idle(m) && c->opts->idle_ms > 0 && now - m->idle_ms >= c->opts->idle_ms)
        retire(&c->conn);
    h2_sweep(m, UINT64_MAX, c->opts->head_ms);
}

/* ---- struct conn ---- */

static void
abort_conn(struct conn *base, enum reason why)
{
    struct h2 *m = of_conn(base)->h2;

    GS_LIST_EACH_SAFE(n, &m->streams)
        h2_request_cancel(stream_of_link(n), why);
    h2_abort(m, why);
}

static size_t
held_by(const struct h2_stream *hs)
{
    return h2_stream_held(hs) + side_held(h2_request_peer(hs));
}

/* Returns true if freeing memory requires closing the whole connection, instead of single streams.
 * That is so if the client has stopped reading, because it would not get our RST_STREAM. It is
 * never so for another node, which always reads, even if slowly. */
static bool
is_shed_whole(const struct h2 *m)
{
    return !m->shared && m->below->queue.bytes >= H2_OUT_HIGH_BYTES;
}

static struct conn_usage
usage(struct conn *base)
{
    struct h2 *m = of_conn(base)->h2;
    struct conn_usage u = h2_own_usage(m);

    if (u.idle && u.quiet_ms < REUSE_MS)
        u.quiet_ms = 0;
    if (h2_running(m) && is_shed_whole(m)) {
        GS_LIST_EACH(n, &m->streams)
            u.bytes += held_by(stream_of_link(n));
    }
    return u;
}

/* An idle client gets GOAWAY, so that it can repeat a request that is in transit. */
static void
shed(struct conn *base)
{
    struct h2 *m = of_conn(base)->h2;

    if (!h2_idle(m) || stream_has_unsent(m->below)) {
        abort_conn(base, REASON_MEMORY);
        return;
    }
    h2_wire_terminate(m);
    h2_wire_flush(&m->flush);
    h2_close(m);
}

static void
shed_stream(struct gs_list *link)
{
    struct h2_stream *hs = stream_of_link(link);

    if (hs->base.queue.bytes > 0)
        h2_wire_reset(hs, H2_CODE_ENHANCE_YOUR_CALM);
    h2_request_cancel(hs, REASON_MEMORY);
}

/* Lists the streams for the overload manager. A connection may carry the calls of many clients, so
 * each stream is judged alone. If the peer is another node, a stream with an open flow control
 * window does not count as stalled, because its output only waits behind that of other streams. */
static void
list_streams(struct conn *base, conn_stream_cb on_stream, void *arg)
{
    struct h2 *m = of_conn(base)->h2;

    if (!h2_running(m) || is_shed_whole(m))
        return;
    GS_LIST_EACH(n, &m->streams) {
        struct h2_stream *hs = stream_of_link(n);
        struct conn_usage u = { .bytes = held_by(hs),
                                .quiet_ms = m->loop->now_ms - hs->moved_ms,
                                .endpoint = side_endpoint(h2_request_peer(hs)) ?: hs->endpoint };

        if (side_waits_for_memory(h2_request_peer(hs)))
            u.quiet_ms = 0;
        if (!m->shared || !h2_wire_has_window(hs))
            u.stalled_ms = stream_stalled_ms(&hs->base);
        on_stream(u, n, shed_stream, arg);
    }
}

static bool
waits_for_client(struct conn *base)
{
    struct h2 *m = of_conn(base)->h2;

    GS_LIST_EACH_ENTRY(struct h2_stream, hs, &m->streams, link) {
        if (!gs_fsm_is(&hs->fsm, HS_HEADERS) && stream_stalled_ms(&hs->base) < OVERLOAD_CHECK_MS)
            return h2_own_usage(m).stalled_ms >= OVERLOAD_CHECK_MS;
    }
    return h2_running(m);
}

void
h2_server_start(struct conn *from, const struct http_server_options *opts,
                const struct gs_slice input[2])
{
    static const struct h2_events events = {
        .request = on_request, .changed = on_changed, .refused = on_refused, .closed = on_closed
    };
    static const struct conn_protocol protocol = { .drain = retire,
                                                   .hand_over = retire,
                                                   .abort = abort_conn,
                                                   .shed = shed,
                                                   .usage = usage,
                                                   .list_streams = list_streams,
                                                   .waits_for_client = waits_for_client };
    struct h2_server *c = gs_zalloc(sizeof(*c));
    struct stream *s = from->stream;

    c->conn = (struct conn){ .protocol = &protocol, .stream = s, .handler = from->handler };
    gs_list_init(&c->conn.link);
    /* Insert the new connection just before `from` in the owner's list. */
    gs_list_push_back(&from->link, &c->conn.link);
    c->opts = opts;
    c->h2 = h2_new(&(struct h2_options){ .loop = s->loop,
                                         .role = H2_SERVER,
                                         .events = &events,
                                         .arg = c,
                                         .forwards = true,
                                         .shared = opts->client_drains });
    c->h2->conn = &c->conn;
    gs_timer_init(&c->sweep, on_sweep);
    gs_loop_arm(s->loop, &c->sweep, SWEEP_MS);
    stream_attach(s, &h2_sink_ops, c->h2);
    h2_start(c->h2, s);
    stream_keep_alive(s, NULL); /* its streams may be silent for days */
    /* First pass on the start of the preface, which the HTTP/1 server has already read. */
    h2_sink_ops.data(c->h2, input[0]);
    conn_replace(from, &c->conn, input[1], false);
    if (c->conn.draining)
        retire(&c->conn);
}
