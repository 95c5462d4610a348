/* h2_request.c - a request and its response as a pair of sides (http.h). It is the sink of its
 * stream, and both roles work alike:
 *
 *   the stream's data, trailers and end ──▶ `peer`      server: the handler; client: the caller
 *   `peer` ──data, trailers and end──▶ `side` ──▶ the stream */
#include <gossamer/limits/http.h>

#include "proxy/http2/h2_parts.h"

/* Streams that are named to another node for keep-alive within H2_PROBE_QUIET_MS, at most. That is
 * well below H2_ACKS_MAX and H2_IDLE_FRAMES_PER_S. */
#define NAMES_MAX 64

struct h2_request {
    /* On a server, this receives the response. On a client, it receives the rest of the request. */
    struct side side;
    /* On a server, this is the handler's side. On a client, it receives the response. May be
     * NULL. */
    struct side *peer;
    struct h2_stream *hs;
    struct gs_cache *cache;
    struct gs_defer deferred_free;
    bool head_done;  /* the final response head was sent or received */
    bool is_head;    /* client: the method is HEAD */
    bool is_grpc;    /* client: the end of the response ends the call */
    bool wants_rest; /* client: the response is a success, so the server may read on after it */
    bool request_ended, response_ended;
};

static struct h2_request *
request_of(struct side *s)
{
    return GS_CONTAINER(s, struct h2_request, side);
}

static struct stream *
stream_of(const struct h2_request *c)
{
    return &c->hs->base;
}

static void
do_free(struct gs_defer *g)
{
    struct h2_request *c = GS_CONTAINER(g, struct h2_request, deferred_free);

    gs_cache_free(c->cache, c, sizeof(*c));
}

/* Closes the stream once both messages have ended. The handler gets no further event. */
static void
maybe_close(struct h2_request *c)
{
    if (!c->response_ended || !(c->request_ended || c->hs->refused))
        return;
    c->peer = NULL;
    stream_close(stream_of(c));
}

static struct side *
take_peer(struct h2_request *c)
{
    struct side *peer = c->peer;

    c->peer = NULL;
    return peer;
}

static void
request_received(struct h2_request *c)
{
    c->request_ended = true;
    if (c->peer)
        side_end(c->peer);
    maybe_close(c);
}

/* Client: the response is complete. After a success, the rest of the request is still sent, until
 * the server resets the stream (RFC 9113 8.1). Otherwise it is cancelled. */
static void
response_received(struct h2_request *c)
{
    struct stream *s = stream_of(c);
    bool cuts_request = c->hs->h2->forwards && !c->request_ended;
    struct side *peer = cuts_request ? c->peer : take_peer(c);

    if (cuts_request && c->wants_rest && peer && c->hs->in_session) {
        c->response_ended = true;
        side_end(peer);
        return;
    }
    if (!cuts_request && c->hs->output_ended && (s->queue.bytes == 0 || c->wants_rest))
        stream_close(s);
    else
        stream_abort(s);
    if (peer)
        side_end(peer);
    if ((peer = take_peer(c)))
        side_reset(peer, REASON_NONE);
}

/* Client: the response was complete, so the end of the stream is no failure. */
static bool
cuts_only_upload(const struct h2_request *c)
{
    return c->hs->h2->role == H2_CLIENT && c->response_ended;
}

static enum reason
loss_reason(const struct h2_request *c)
{
    const struct h2_stream *hs = c->hs;
    const struct h2 *m = hs->h2;
    /* This node has closed the whole connection to free memory. */
    bool was_shed = m->forwards && m->why == REASON_MEMORY;

    if (m->role == H2_SERVER)
        return REASON_CLIENT_LEFT;
    if (hs->base.failed)
        return REASON_OWN_FAULT;
    if (hs->failure == REASON_MEMORY)
        return REASON_MEMORY;
    if (m->tls_failure)
        return m->why == REASON_TLS_OTHER_NODE ? REASON_MISDIRECTED : REASON_TLS;
    if (c->head_done && hs->failure != REASON_HEAD_TOO_LARGE)
        return was_shed ? REASON_MEMORY : REASON_UPSTREAM_CUT;
    if (m->forwards && (hs->refusal.unprocessed || hs->refusal.may_reopen))
        return REASON_UPSTREAM_UNREAD;
    if (was_shed)
        return REASON_MEMORY;
    return m->forwards && hs->failure != REASON_NONE ? hs->failure : REASON_UPSTREAM_CLOSED;
}

/* ---- the stream's events ---- */

static size_t
sink_room(void *sink)
{
    struct h2_request *c = sink;

    if (!c->head_done && c->hs->h2->role == H2_CLIENT)
        return 0;
    return c->peer ? side_room(c->peer) : LOOP_SCRATCH_BYTES;
}

static void
sink_data(void *sink, struct gs_slice bytes)
{
    struct h2_request *c = sink;

    if (!STREAM_HOLDS(stream_of(c), c->head_done || c->hs->h2->role == H2_SERVER))
        return;
    if (c->peer)
        side_data(c->peer, bytes);
}

static void
sink_ended(void *sink, enum stream_end how)
{
    struct h2_request *c = sink;
    struct side *peer;

    if (how == STREAM_EOF && c->peer && c->hs->kept) {
        head_check_trailers(&c->hs->kept->head);
        side_trailers(c->peer, &c->hs->kept->head);
    }
    if (stream_of(c)->closing) /* the trailers have caused a reset */
        return;
    if (how == STREAM_EOF && c->hs->h2->role == H2_SERVER) {
        request_received(c);
    } else if (how == STREAM_EOF && c->head_done) {
        response_received(c);
    } else {
        peer = take_peer(c);
        stream_abort(stream_of(c));
        if (peer)
            side_reset(peer, cuts_only_upload(c) ? REASON_NONE : loss_reason(c));
    }
}

static void
sink_drained(void *sink)
{
    struct h2_request *c = sink;

    if (c->peer)
        side_resume(c->peer);
}

static void
sink_closed(void *sink)
{
    struct h2_request *c = sink;
    struct h2 *m = c->hs->h2;

    GS_ASSERT(c->hs->request == c);
    c->hs->request = NULL;
    gs_loop_free_later(m->loop, &c->deferred_free, do_free);
    if (m->events->request_closed)
        m->events->request_closed(m->arg);
}

static const struct stream_sink_ops request_sink = { sink_room,    sink_data, sink_ended,
                                                     sink_drained, NULL,      sink_closed };

static struct h2_request *
request_new(struct h2_stream *hs, const struct side_ops *ops)
{
    struct gs_cache *cache = &hs->base.loop->blocks.cache;
    struct h2_request *c = gs_cache_zalloc(cache, sizeof(*c));

    GS_ASSERT(!hs->request);
    c->side.ops = ops;
    c->hs = hs;
    c->cache = cache;
    gs_list_init(&c->deferred_free.link);
    hs->request = c;
    stream_attach(&hs->base, &request_sink, c);
    return c;
}

/* ---- output ---- */

/* Can more be sent on the stream? A head with FRAMING_NONE, for example, has already ended it. */
static bool
has_output(const struct h2_request *c)
{
    return !c->hs->output_ended && !stream_of(c)->closing && !gs_fsm_is(&c->hs->fsm, HS_LOST);
}

static void
output_data(struct side *to, struct gs_slice bytes)
{
    if (has_output(request_of(to)))
        stream_write_slice(stream_of(request_of(to)), bytes);
}

static void
output_trailers(struct side *to, struct head *t)
{
    struct h2_stream *hs = request_of(to)->hs;

    if (!STREAM_HOLDS(&hs->base, !hs->trailers))
        return;
    if (has_output(request_of(to)))
        hs->trailers = h2_head_copy(hs->h2, t);
}

static void
output_end(struct side *to)
{
    if (has_output(request_of(to)))
        stream_shutdown(stream_of(request_of(to)));
}

static size_t
output_room(struct side *to)
{
    return stream_room(stream_of(request_of(to)));
}

static void
input_resume(struct side *to)
{
    stream_resume(stream_of(request_of(to)));
}

/* ---- keep-alive ----
 *
 * A node answers a PING itself, so it must find out whether the other end of each stream is alive.
 * Both directions work alike:
 *
 *     client ──PING──▶ node ──PING──▶ node ──empty SETTINGS──▶ server
 *
 * A connection between nodes carries the streams of many clients. So a further PING names each
 * stream whose client uses keep-alive, once. A node that names none gets all its streams probed.
 *
 * An application gets SETTINGS, which it must acknowledge (RFC 9113 6.5.3). gRPC servers close a
 * connection after too many pings, so one caller could otherwise end the calls of all. */

/* The peer has not answered a keep-alive probe in time. This resets the streams on whose behalf the
 * probe was sent, which are those whose other end has sent us a PING. The other streams keep
 * waiting, as they would without the mesh. */
void
h2_request_on_silence(struct gs_timer *t)
{
    struct h2 *m = GS_CONTAINER(t, struct h2, probe);

    if (m->heard_ms >= m->probed_ms)
        return;
    GS_LIST_EACH_ENTRY(struct h2_stream, hs, &m->streams, link) {
        if (hs->is_probed && hs->in_session &&
            (gs_fsm_is(&hs->fsm, HS_OPENING) || gs_fsm_is(&hs->fsm, HS_OPEN))) {
            hs->failure = REASON_UPSTREAM_RESET;
            h2_stream_lose(hs, H2_CODE_CANCEL);
        }
    }
    if (m->role == H2_CLIENT)
        h2_drain(m);
}

/* Passes a keep-alive PING on to the other end of each quiet stream. gRPC also sends a PING
 * whenever it gets data, to measure the path, so a PING on a connection that is not quiet is
 * ignored. */
void
h2_request_on_ping(struct h2 *m)
{
    uint64_t now_ms = m->loop->now_ms;

    if (!m->forwards || !h2_running(m) || now_ms - m->pinged_ms < H2_PROBE_QUIET_MS)
        return;
    if (!m->to_node && stream_quiet_ms(m->below, 0) < H2_PROBE_QUIET_MS)
        return;
    m->pinged_ms = now_ms;
    GS_LIST_EACH_ENTRY(const struct h2_stream, hs, &m->streams, link) {
        if (hs->request && (hs->was_named || !m->names_streams) &&
            stream_quiet_ms(&hs->base, hs->opened_ns / 1000000) >= H2_PROBE_QUIET_MS)
            side_probe(hs->request->peer);
    }
}

void
h2_request_on_named(struct h2 *m, struct h2_stream *hs)
{
    m->names_streams = true;
    if (!hs || !hs->request || hs->was_named || !m->forwards || !h2_running(m))
        return;
    hs->was_named = true;
    side_probe(hs->request->peer);
}

/* Each PING needs an acknowledgement, so only a few streams are named at a time. The others follow
 * with the next PINGs of their clients. */
static void
name_stream(struct h2_stream *hs)
{
    struct h2 *m = hs->h2;

    if (m->loop->now_ms - m->named_ms >= H2_PROBE_QUIET_MS) {
        m->named_ms = m->loop->now_ms;
        m->named_count = 0;
    }
    if (m->named_count == NAMES_MAX)
        return;
    m->named_count++;
    hs->is_named = true;
    h2_wire_name(hs);
}

static void
probe(struct side *to)
{
    struct h2_stream *hs = request_of(to)->hs;
    struct h2 *m = hs->h2;
    uint64_t pause_ms = m->to_node ? H2_PROBE_QUIET_MS : H2_PROBE_PAUSE_MS;
    bool is_unanswered = gs_timer_armed(&m->probe) && m->heard_ms < m->probed_ms;

    hs->is_probed = true;
    if (m->to_node && hs->in_session && !hs->is_named)
        name_stream(hs);
    if (!hs->in_session || is_unanswered || m->loop->now_ms - m->probed_ms < pause_ms)
        return;
    m->probed_ms = m->loop->now_ms;
    gs_loop_arm(m->loop, &m->probe, H2_PROBE_MS);
    h2_wire_probe(m);
}

/* ---- server: the response, from the handler ---- */

static void
response_head(struct side *to, struct head *h)
{
    struct h2_request *c = request_of(to);

    if (!STREAM_HOLDS(stream_of(c), !c->head_done))
        return;
    c->head_done = !head_is_interim(h);
    c->hs->moved_ms = stream_of(c)->loop->now_ms;
    c->hs->endpoint = side_endpoint(c->peer);
    c->hs->output_ended = c->head_done && h->framing == FRAMING_NONE;
    h2_wire_respond(c->hs, h);
}

static void
response_end(struct side *to)
{
    struct h2_request *c = request_of(to);

    (void)STREAM_HOLDS(stream_of(c), c->head_done && !c->response_ended);
    c->response_ended = true;
    output_end(to);
    maybe_close(c);
}

static void
drop_request(struct h2_request *c)
{
    c->peer = NULL;
    c->hs->refused = true;
}

static void
response_reset(struct side *to, enum reason why)
{
    struct h2_request *c = request_of(to);

    drop_request(c);
    if (why == REASON_NONE)
        maybe_close(c);
    else
        stream_abort(stream_of(c)); /* a partial response must not look complete */
}

static struct conn *
response_conn(struct side *to)
{
    return request_of(to)->hs->h2->conn;
}

static bool
response_accepts(struct side *to, const struct head *h)
{
    return h2_wire_fits(request_of(to)->hs->h2, h, NULL);
}

static const struct side_ops response_ops = {
    .head = response_head,
    .data = output_data,
    .trailers = output_trailers,
    .end = response_end,
    .reset = response_reset,
    .room = output_room,
    .resume = input_resume,
    .probe = probe,
    .conn = response_conn,
    .accepts = response_accepts,
};

void
h2_serve(struct stream *s, struct head *h, struct http_handler *handler)
{
    struct h2_stream *hs = h2_stream_of(s);
    struct h2_request *c = request_new(hs, &response_ops);
    struct side *peer;

    GS_ASSERT(hs->h2->role == H2_SERVER);
    gs_fsm_move(&hs->fsm, HS_OPEN);
    peer = handler->begin(handler, &c->side, h);
    if (!hs->refused)
        c->peer = peer;
    if (!hs->head->ends_stream)
        return;
    hs->input = INPUT_ENDED;
    hs->reported = REPORTED_EOF;
    request_received(c);
}

void
h2_request_cancel(struct h2_stream *hs, enum reason why)
{
    struct h2_request *c = hs->request;
    struct side *peer = c ? c->peer : NULL;

    if (!c || hs->base.closing) {
        /* The handler is done, and only the end of the response still waits for the client. */
        h2_wire_reset(hs, H2_CODE_INTERNAL);
        return;
    }
    drop_request(c);
    if (peer)
        side_reset(peer, cuts_only_upload(c) ? REASON_NONE : why);
    if (c->response_ended)
        maybe_close(c);
    else
        stream_abort(&hs->base);
}

struct side *
h2_request_peer(const struct h2_stream *hs)
{
    return hs->request ? hs->request->peer : NULL;
}

enum reason
h2_request_stalled_by(const struct h2_stream *hs)
{
    const struct h2_request *c = hs->request;

    if (!c || hs->base.closing || hs->base.queue.bytes > 0)
        return REASON_CLIENT_STALLED;
    if (c->request_ended || hs->refused)
        return REASON_NONE;
    return hs->in.bytes > 0 ? REASON_RESPONSE_TIMEOUT : REASON_BODY_TIMEOUT;
}

/* ---- client ---- */

static void
request_reset(struct side *to, enum reason why GS_UNUSED)
{
    struct h2_request *c = request_of(to);

    c->peer = NULL;
    stream_abort(stream_of(c));
}

static void
request_trailers(struct side *to, struct head *t)
{
    struct h2_stream *hs = request_of(to)->hs;

    if (h2_wire_fits(hs->h2, t, NULL)) {
        output_trailers(to, t);
    } else if (gs_fsm_is(&hs->fsm, HS_OPENING) || gs_fsm_is(&hs->fsm, HS_OPEN)) {
        hs->failure = REASON_HEAD_TOO_LARGE;
        h2_stream_lose(hs, H2_CODE_CANCEL);
    }
}

static void
request_end(struct side *to)
{
    request_of(to)->request_ended = true;
    output_end(to);
    maybe_close(request_of(to));
}

static size_t
request_held(struct side *to)
{
    return stream_held(stream_of(request_of(to)));
}

static const struct side_ops request_ops = {
    .data = output_data,
    .trailers = request_trailers,
    .end = request_end,
    .reset = request_reset,
    .room = output_room,
    .resume = input_resume,
    .probe = probe,
    .held = request_held,
};

struct side *
h2_forward(struct h2 *m, const struct head *h, const struct field *extra, struct side *reply)
{
    struct h2_stream *hs;
    struct h2_request *c;

    GS_ASSERT(!h->is_connect);
    hs = h2_wire_request(m, h, extra);
    if (!hs)
        return NULL;
    c = request_new(hs, &request_ops);
    c->peer = reply;
    c->is_head = h->is_head;
    c->is_grpc = h->is_grpc;
    return &c->side;
}

struct side *
h2_request(struct h2 *m, const struct head *h, struct side *reply)
{
    return h2_forward(m, h, NULL, reply);
}

bool
h2_has_responded(struct side *request)
{
    return request_of(request)->head_done;
}

uint8_t
h2_reset_code(struct side *request)
{
    return request_of(request)->hs->reset_code;
}

void
h2_request_response(struct h2_stream *hs)
{
    struct h2_request *c = hs->request;
    struct head *h = &hs->head->head;
    struct head_context context = { .request_is_head = c->is_head };
    enum reason r = REASON_NONE;
    struct gs_why why;

    if (!STREAM_HOLDS(stream_of(c), !c->head_done))
        return;
    if (hs->h2->forwards)
        r = head_check_http2_response(h, &context, &why);
    if (r != REASON_NONE) {
        struct side *peer = take_peer(c);

        stream_abort(&hs->base);
        side_reset(peer, r);
        return;
    }
    c->head_done = !head_is_interim(h);
    c->wants_rest = hs->h2->forwards && h->status / 100 == 2 && !c->is_grpc;
    if (c->head_done)
        gs_fsm_move(&hs->fsm, HS_OPEN);
    if (c->peer)
        side_head(c->peer, h);
}
