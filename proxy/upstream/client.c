/* client.c - speaks HTTP/1.1 to an endpoint. The connection carries one exchange at a time.
 *
 * The response may end before the request does. If the connection is kept alive, or the response is
 * a success, the rest of the request is still sent until the server closes. If not,
 * reset(REASON_NONE) makes the exchange stop sending it.
 *
 * After 101 (Switching Protocols), both messages continue as bytes, and each ends with a FIN. */
#include <gossamer/tls.h>
#include <gossamer/limits/io.h>

#include "proxy/http/body_writer.h"
#include "proxy/upstream/upstream.h"

/* A response is a steady stream after this many reads in a row, each between STEADY_MIN_MS and
 * STEADY_MAX_MS after the previous one. See acknowledge(). */
#define STEADY_READS 8
#define STEADY_MIN_MS 5
#define STEADY_MAX_MS 35

enum response_progress {
    RESPONSE_NONE,
    RESPONSE_STARTED, /* at least one byte was received */
    RESPONSE_HEADERS, /* the final headers were received */
    RESPONSE_ENDED,
};

struct client_conn {
    struct upstream up;    /* first member */
    struct side request;   /* the exchange sends the request here */
    struct side *response; /* of the exchange; NULL: discard the response */
    /* Armed while the connection has ended but still has output to send; see
     * close_when_sent(). */
    struct gs_timer linger;
    struct gs_list link;     /* in worker.upstream.lingering, while `linger` is armed */
    uint64_t sent_ms;        /* when the lingering connection last sent anything */
    uint64_t written_before; /* bytes written before the current request */
    uint64_t read_ms;        /* when the last small part of a response was read */
    struct body_writer body; /* of the request */
    enum response_progress progress;
    /* How many reads in a row have looked like a steady stream of events; see acknowledge(). */
    uint8_t steady_reads;
    bool busy; /* from the request's head until both messages have ended */
    bool request_ended;
    bool is_feeding; /* the codec is reading, so its callbacks are on the stack */
    bool keep_alive; /* The last response allows the connection to be reused. */
    bool wants_rest; /* the response is a success, and the server has not closed since */
    bool upgrade;    /* the request asks for another protocol */
    bool switched;   /* The server has switched to the protocol that the request asked for. */
    struct h1 codec;
};

static struct client_conn *
conn_of(struct side *request)
{
    return GS_CONTAINER(request, struct client_conn, request);
}

static struct client_conn *
of_upstream(struct upstream *u)
{
    return GS_CONTAINER(u, struct client_conn, up);
}

static struct gs_loop *
loop_of(const struct client_conn *c)
{
    return c->up.worker->loop;
}

static void
close_stream(struct upstream *u)
{
    struct client_conn *c = of_upstream(u);
    bool cancelled = c->busy && !(c->request_ended && c->progress == RESPONSE_ENDED);
    bool unsent = c->switched && (!u->mesh || u->is_tunnel) && stream_has_unsent(u->stream);

    gs_loop_disarm(loop_of(c), &c->linger);
    gs_list_remove(&c->link);
    c->response = NULL;
    c->busy = false;
    /* Send what is queued, because the client may have sent its last bytes just before its
     * reset. */
    if (c->switched)
        stream_flush(u->stream);
    /* Abort if the peer could mistake a normal close for the end of a complete request. On a direct
     * HTTP/1.1 connection, the framing shows that a request is incomplete, so a normal close is
     * enough there. */
    if (unsent || (cancelled && (u->mesh || c->switched)))
        stream_abort(u->stream);
    else
        stream_close(u->stream);
}

/* The exchange cannot finish on this connection. If there was no response, it may retry. */
static void
client_fail(struct client_conn *c, enum reason why)
{
    struct side *response = c->response;
    bool responded = c->progress == RESPONSE_ENDED;

    if (!GS_HOLDS(c->busy && (responded || why != REASON_NONE)) || c->up.stream->failed)
        why = REASON_OWN_FAULT;
    upstream_close(&c->up);
    if (response)
        side_reset(response, responded ? REASON_NONE : why);
}

/* Closes a connection once its output is sent. Both sides have ended their bytes, but
 * closing a TCP connection at once would drop what is still queued. */
static void
close_when_sent(struct client_conn *c)
{
    stream_flush(c->up.stream);
    if ((c->up.mesh && !c->up.is_tunnel) || !stream_has_unsent(c->up.stream)) {
        upstream_close(&c->up);
        return;
    }
    c->sent_ms = loop_of(c)->now_ms;
    c->written_before = c->up.stream->sent;
    gs_loop_arm(loop_of(c), &c->linger, LINGER_MS);
    if (!gs_list_linked(&c->link))
        gs_list_push_back(&c->up.worker->upstream.lingering, &c->link);
}

static void
shed_lingering(struct gs_list *link)
{
    upstream_close(&GS_LIST_ENTRY(link, struct client_conn, link)->up);
}

void
client_list_consumers(struct worker *w, struct consumers *to)
{
    GS_LIST_EACH(n, &w->upstream.lingering) {
        const struct client_conn *c = GS_LIST_ENTRY(n, struct client_conn, link);
        struct conn_usage u = { .bytes = stream_held(c->up.stream),
                                .stalled_ms = stream_stalled_ms(c->up.stream) };

        /* The exchanges of these connections have ended, so there is no caller to charge their
         * memory to. We pass the address of the endpoint's pool queue in place of a caller, which
         * groups them by endpoint. */
        consumers_add(to, (uintptr_t)c->up.queue, u, n, shed_lingering);
    }
}

static void
on_linger(struct gs_timer *t)
{
    struct client_conn *c = GS_CONTAINER(t, struct client_conn, linger);
    const struct worker *w = c->up.worker;
    bool over = w->end == PROXY_ABORT;

    if (c->up.stream->sent != c->written_before)
        c->sent_ms = w->loop->now_ms;
    if (over || !stream_has_unsent(c->up.stream) ||
        (!c->up.is_tunnel && w->loop->now_ms - c->sent_ms >= STREAM_DEAD_MS)) {
        upstream_close(&c->up);
        return;
    }
    c->written_before = c->up.stream->sent;
    gs_loop_arm(w->loop, &c->linger, LINGER_MS);
}

/* Call after the request or the response may have ended. The exchange may end its request from
 * inside a callback of the codec. The connection must not be reused then, because more bytes may
 * follow the response. sink_data() calls this again when it has seen them. */
static void
on_direction_ended(struct client_conn *c)
{
    if (!c->busy || c->is_feeding || c->progress != RESPONSE_ENDED)
        return;
    if (!c->request_ended) {
        if (!c->keep_alive && !c->switched && !c->wants_rest)
            client_fail(c, REASON_NONE);
        return;
    }
    c->response = NULL;
    if (c->switched || (!c->keep_alive && c->wants_rest && c->up.stream->queue.bytes > 0)) {
        close_when_sent(c);
        return;
    }
    if (!c->keep_alive) {
        upstream_close(&c->up);
        return;
    }
    if (c->up.stream->failed || !STREAM_HOLDS(c->up.stream, h1_done(&c->codec)))
        return;
    c->busy = false;
    h1_next(&c->codec);
    upstream_stream_ended(&c->up);
}

/* ---- the response, from the codec ---- */

static void
switch_protocol(struct client_conn *c)
{
    (void)STREAM_HOLDS(c->up.stream, c->request_ended);
    c->switched = true;
    c->request_ended = false;
    c->body = (struct body_writer){ 0 };
    stream_end_on_exit(c->up.stream, STREAM_RESET);
    if (!c->up.probes)
        stream_keep_alive(c->up.stream, NULL);
}

static void
on_head(void *sink, struct head *h)
{
    struct client_conn *c = sink;

    if (h->status == 101)
        switch_protocol(c);
    if (!head_is_interim(h)) {
        c->progress = RESPONSE_HEADERS;
        c->keep_alive = h->keep_alive && !c->up.last;
        c->wants_rest = h->status / 100 == 2;
        /* After HEAD or 304, a faulty instance may still send the body, so check before reuse. */
        c->up.doubtful = h->framing == FRAMING_NONE && h->has_length;
    }
    if (c->response)
        side_head(c->response, h);
    c->keep_alive = c->keep_alive && h->keep_alive; /* the exchange may have cleared it */
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct client_conn *c = sink;

    if (c->response)
        side_data(c->response, bytes);
}

static void
on_trailers(void *sink, struct head *t)
{
    struct client_conn *c = sink;

    if (c->response)
        side_trailers(c->response, t);
}

static void
on_end(void *sink)
{
    struct client_conn *c = sink;

    if (!STREAM_HOLDS(c->up.stream, c->progress == RESPONSE_HEADERS))
        return;
    c->progress = RESPONSE_ENDED;
    if (c->response)
        side_end(c->response);
}

static const struct h1_sink_ops codec_ops = { on_head, on_data, on_trailers, on_end };

/* ---- the request, from the exchange ---- */

static void
request_data(struct side *to, struct gs_slice bytes)
{
    struct client_conn *c = conn_of(to);

    if (!STREAM_HOLDS(c->up.stream, !c->request_ended))
        return;
    body_writer_data(&c->body, c->up.stream, bytes);
}

static void
request_trailers(struct side *to, struct head *t)
{
    struct client_conn *c = conn_of(to);

    if (!STREAM_HOLDS(c->up.stream, !c->request_ended))
        return;
    body_writer_trailers(&c->body, c->up.stream, c->up.worker->h1, t);
}

static void
request_end(struct side *to)
{
    struct client_conn *c = conn_of(to);

    if (!STREAM_HOLDS(c->up.stream, !c->request_ended))
        return;
    body_writer_end(&c->body, c->up.stream);
    c->request_ended = true;
    if (c->switched)
        stream_shutdown(c->up.stream);
    else if (c->upgrade)
        h1_allow_upgrade(&c->codec);
    on_direction_ended(c);
}

/* The exchange cancels the request. The instance may still be processing it, so the connection
 * cannot be reused. */
static void
request_reset(struct side *to, enum reason why)
{
    struct client_conn *c = conn_of(to);

    /* If the node itself ends a TCP connection, for example to a database that is no longer the
     * primary, the bytes that are still queued must not reach the server afterwards. */
    if (c->switched && why != REASON_CLIENT_LEFT && why != REASON_NONE)
        stream_end_on_exit(c->up.stream, STREAM_EOF);
    c->response = NULL;
    upstream_close(&c->up);
}

static size_t
request_room(struct side *to)
{
    return stream_room(conn_of(to)->up.stream);
}

static void
request_resume(struct side *to)
{
    stream_resume(conn_of(to)->up.stream);
}

static size_t
request_held(struct side *to)
{
    return stream_held(conn_of(to)->up.stream) + h1_held(&conn_of(to)->codec);
}

static const struct side_ops request_ops = {
    .data = request_data,
    .trailers = request_trailers,
    .end = request_end,
    .reset = request_reset,
    .room = request_room,
    .resume = request_resume,
    .held = request_held,
};

static void
send_head(struct client_conn *c, const struct upstream_request *r)
{
    struct gs_buf *out = h1_pool_buf(c->up.worker->h1);
    const struct head *h = r->head;

    c->written_before = c->up.stream->sent + c->up.stream->queue.bytes;
    c->body = (struct body_writer){ .chunked = h->framing == FRAMING_CHUNKED,
                                    .has_length = h->framing != FRAMING_CHUNKED,
                                    .left = h->framing == FRAMING_LENGTH ? h->length : 0 };
    c->progress = RESPONSE_NONE;
    c->steady_reads = 0;
    c->request_ended = c->keep_alive = false;
    c->upgrade = h->upgrade.len > 0;
    h1_expect(&c->codec, h->is_head);
    h1_write_request(out, h, h->authority, r->identity.name.len > 0 ? &r->identity : NULL);
    if (!STREAM_HOLDS(c->up.stream, !out->failed))
        return;
    stream_write_slice(c->up.stream, gs_buf_slice(out));
}

static void
begin_tunnel(struct client_conn *c)
{
    c->progress = RESPONSE_HEADERS;
    c->request_ended = true;
    switch_protocol(c);
    h1_switch(&c->codec);
}

static struct side *
open_stream(struct upstream *u, const struct upstream_request *r, struct side *response)
{
    struct client_conn *c = of_upstream(u);

    GS_ASSERT(!c->busy);
    c->busy = true;
    c->response = response;
    if (r->head->is_connect)
        begin_tunnel(c);
    else
        send_head(c, r);
    return &c->request;
}

static bool
has_responded(struct side *request)
{
    return conn_of(request)->progress != RESPONSE_NONE;
}

/* ---- the stream ---- */

static size_t
sink_room(void *sink)
{
    struct client_conn *c = sink;

    gs_cache_prefetch(&c->codec, sizeof(c->codec));
    if (c->busy && c->response)
        return side_room(c->response);
    return 1; /* while idle, keep reading to detect a close or unexpected data */
}

static void
fail_with_details(struct client_conn *c, enum reason why, const char *details)
{
    c->up.worker->upstream.failure = details;
    client_fail(c, why);
    c->up.worker->upstream.failure = NULL;
}

/* Chooses when TCP acknowledges the response. The headers are acknowledged at once, because a
 * server often waits for that ACK before it sends the body. But in a steady stream of small events,
 * an ACK for each event takes a sixth of the CPU, so the socket is switched to delayed ACKs. That
 * switch is made only once per response, because it makes a server without TCP_NODELAY pause for up
 * to 40 ms. */
static void
acknowledge(struct client_conn *c, bool is_head)
{
    uint64_t gap_ms = loop_of(c)->now_ms - c->read_ms;

    c->read_ms += gap_ms;
    if (is_head) {
        stream_ack(c->up.stream, STREAM_ACK_NOW);
        return;
    }
    if (c->steady_reads == STEADY_READS || gap_ms < STEADY_MIN_MS || c->switched)
        return;
    c->steady_reads = gap_ms > STEADY_MAX_MS ? 0 : c->steady_reads + 1;
    if (c->steady_reads == STEADY_READS)
        stream_ack(c->up.stream, STREAM_ACK_DELAYED);
}

static void
sink_data(void *sink, struct gs_slice bytes)
{
    struct client_conn *c = sink;
    struct gs_why why = { "" };
    bool first = c->progress < RESPONSE_HEADERS;
    size_t used = 0;
    enum reason r;

    if (!c->busy) {
        upstream_close(&c->up);
        return;
    }
    if (c->progress == RESPONSE_ENDED) { /* data after the response */
        client_fail(c, REASON_NONE);
        return;
    }
    if (c->progress == RESPONSE_NONE)
        c->progress = RESPONSE_STARTED;
    c->is_feeding = true;
    r = h1_feed(&c->codec, bytes, &used, &why);
    c->is_feeding = false;
    if (upstream_is_closing(&c->up))
        return;
    if (r != REASON_NONE) {
        fail_with_details(c, r, why.text);
        return;
    }
    if (c->progress != RESPONSE_ENDED && bytes.len < STREAM_ACK_BYTES)
        acknowledge(c, first);
    if (used < bytes.len)
        c->keep_alive = false;
    on_direction_ended(c);
}

static enum reason
close_reason(const struct client_conn *c)
{
    if (c->switched && c->up.mesh && c->up.stream->unused)
        return REASON_IDLE;
    if (c->progress == RESPONSE_HEADERS)
        return c->up.mesh && c->up.stream->forbidden ? REASON_DENIED : REASON_UPSTREAM_CUT;
    if (c->progress == RESPONSE_STARTED)
        return REASON_UPSTREAM_BROKE;
    return stream_was_unread(c->up.stream, c->written_before) ? REASON_UPSTREAM_UNREAD
                                                              : REASON_UPSTREAM_CLOSED;
}

static void
sink_ended(void *sink, enum stream_end how)
{
    struct client_conn *c = sink;
    struct gs_why why = { "" };
    struct gs_slice rest;

    c->keep_alive = c->wants_rest = false;
    while (how == STREAM_RESET && c->progress == RESPONSE_HEADERS &&
           stream_read_rest(c->up.stream, &rest))
        sink_data(c, rest);
    if (!c->busy) {
        upstream_close(&c->up);
        return;
    }
    if (how == STREAM_EOF)
        (void)h1_feed_eof(&c->codec, &why); /* EOF ends a response that has no length */
    if (upstream_is_closing(&c->up))
        return;
    if (c->progress == RESPONSE_ENDED && (how == STREAM_EOF || !c->switched))
        on_direction_ended(c);
    else if (c->up.mesh && c->up.stream->lacked_memory)
        fail_with_details(c, close_reason(c), UPSTREAM_NODE_FULL);
    else
        fail_with_details(c, close_reason(c), tls_failure(c->up.stream));
}

static void
sink_drained(void *sink)
{
    struct client_conn *c = sink;

    if (c->response)
        side_resume(c->response);
}

static void
sink_closed(void *sink)
{
    upstream_closed(&((struct client_conn *)sink)->up);
}

static void
start(struct upstream *u)
{
    static const struct stream_sink_ops ops = { sink_room,    sink_data, sink_ended,
                                                sink_drained, NULL,      sink_closed };
    struct client_conn *c = of_upstream(u);

    c->request.ops = &request_ops;
    gs_timer_init(&c->linger, on_linger);
    gs_list_init(&c->link);
    h1_init(&c->codec, H1_RESPONSES, u->worker->h1, &codec_ops, c);
    stream_attach(u->stream, &ops, c);
    upstream_ready(u, 1);
}

static bool
is_stale(struct upstream *u)
{
    return stream_stale(u->stream);
}

static void
fini(struct upstream *u)
{
    h1_fini(&of_upstream(u)->codec);
}

const struct upstream_protocol upstream_http1 = {
    .bytes = sizeof(struct client_conn),
    .streams = 1,
    .start = start,
    .open = open_stream,
    .has_responded = has_responded,
    .is_stale = is_stale,
    .close = close_stream,
    .fini = fini,
};
