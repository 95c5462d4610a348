/* client.c - one HTTP/1.1 connection to an instance. To a local instance it uses TCP, to others a
 * stream of the connection between the nodes.
 *
 *   CONNECTING ──▶ TAKEN ──client_send──▶ BUSY ──request and response ended──▶ TAKEN
 *                  │   ▲
 *                  ▼   │
 *                  IDLE
 *
 *   any state ──closed by the peer, no keep-alive, error, reset──▶ CLOSING
 *
 * TAKEN: the pool is about to give the connection to a request or to keep it as idle.
 *
 * The response may end before the request. If the connection is kept, the rest of the request is
 * still sent. If not, reset(REASON_NONE) tells the exchange to stop sending it.
 *
 * After 101 (Switching Protocols), both messages continue as bytes, and each ends with a FIN. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/fsm.h>
#include <gossamer/tls.h>

#include "proxy/http/body_writer.h"
#include "proxy/mesh.h"
#include "proxy/upstream/dial.h"
#include "proxy/upstream/pool.h"

enum client_state {
    CLIENT_CONNECTING,
    CLIENT_IDLE,
    CLIENT_TAKEN,
    CLIENT_BUSY,
    CLIENT_CLOSING,
    CLIENT_STATES
};

static const char *const client_names[] = { "connecting", "idle", "taken", "busy", "closing" };
static const uint32_t client_moves[] = {
    [CLIENT_CONNECTING] = GS_FSM_BIT(CLIENT_TAKEN) | GS_FSM_BIT(CLIENT_CLOSING),
    [CLIENT_IDLE] = GS_FSM_BIT(CLIENT_TAKEN) | GS_FSM_BIT(CLIENT_CLOSING),
    [CLIENT_TAKEN] = GS_FSM_BIT(CLIENT_BUSY) | GS_FSM_BIT(CLIENT_IDLE) | GS_FSM_BIT(CLIENT_CLOSING),
    [CLIENT_BUSY] = GS_FSM_BIT(CLIENT_TAKEN) | GS_FSM_BIT(CLIENT_CLOSING),
    [CLIENT_CLOSING] = 0,
};
static const struct gs_fsm_def client_fsm = { "client_conn", client_names, client_moves,
                                              CLIENT_STATES };

enum response_progress {
    RESPONSE_NONE,
    RESPONSE_STARTED, /* at least one byte was received */
    RESPONSE_HEADERS, /* the final headers were received */
    RESPONSE_ENDED,
};

struct client_conn {
    struct side request;   /* the exchange sends the request here */
    struct side *response; /* of the exchange; NULL: discard the response */
    struct stream *stream; /* NULL while `dial` connects */
    struct dial *dial;     /* NULL: none was needed */
    struct dial_owner dial_owner;
    struct keep_alive probing; /* if `probes` is set */
    struct pool *pool;
    struct pool_queue *queue; /* NULL: it belongs to `owner` */
    struct client_owner *owner;
    struct subset_usage *usage;         /* where it is counted; NULL: nowhere */
    uint32_t requests;                  /* that were sent on it */
    struct gs_list by_endpoint, by_age; /* lists of pool.c, while idle */
    struct gs_timer timer;              /* connect or idle timeout; BUSY: close_when_sent() */
    struct gs_defer deferred_free;
    uint64_t idle_since_ms;       /* CONNECTING: since the connect started */
    uint64_t written_before;      /* bytes written before the current request */
    uint64_t idle_ms, expires_ms; /* of connectionPool; 0: none */
    struct gs_fsm fsm;
    struct body_writer body; /* of the request */
    enum response_progress progress;
    bool request_ended;
    bool probes;
    bool last;       /* close it after the current response */
    bool reused;     /* it has carried another exchange */
    bool keep_alive; /* of the last response */
    /* The last response had a length but no body (HEAD, 304). A faulty instance may still send the
     * body. */
    bool check_before_reuse;
    bool mesh;     /* the peer is another node */
    bool upgrade;  /* the request asks for another protocol */
    bool switched; /* to that protocol */
    struct h1 codec;
};

static struct client_conn *
conn_of(struct side *request)
{
    return GS_CONTAINER(request, struct client_conn, request);
}

static struct gs_loop *
loop_of(const struct client_conn *c)
{
    return pool_worker(c->pool)->loop;
}

static void on_dial_closed(struct gs_defer *d);

void
client_close(struct client_conn *c)
{
    bool busy =
        gs_fsm_is(&c->fsm, CLIENT_BUSY) && !(c->request_ended && c->progress == RESPONSE_ENDED);
    bool unsent = c->switched && !c->mesh && stream_has_unsent(c->stream);

    if (gs_fsm_is(&c->fsm, CLIENT_CLOSING))
        return;
    gs_fsm_move(&c->fsm, CLIENT_CLOSING);
    gs_loop_disarm(loop_of(c), &c->timer);
    c->response = NULL;
    dial_free(c->dial);
    c->dial = NULL;
    if (!c->stream) {
        gs_defer_init(&c->deferred_free, on_dial_closed);
        gs_loop_defer(loop_of(c), &c->deferred_free);
        return;
    }
    /* The peer must not mistake a cancelled request for a complete one. HTTP/1.1 prevents that. */
    if (unsent || (busy && (c->mesh || c->switched)))
        stream_abort(c->stream);
    else
        stream_close(c->stream);
}

/* The exchange cannot finish on this connection. If there was no response, it may retry. */
static void
client_fail(struct client_conn *c, enum reason why)
{
    struct side *response = c->response;
    bool responded = c->progress == RESPONSE_ENDED;

    GS_ASSERT(gs_fsm_is(&c->fsm, CLIENT_BUSY));
    GS_ASSERT(responded || why != REASON_NONE);
    client_close(c);
    if (response)
        side_reset(response, responded ? REASON_NONE : why);
}

/* Both sides have sent a FIN, but closing a TCP connection would drop queued output. */
static void
close_when_sent(struct client_conn *c)
{
    stream_flush(c->stream);
    if (c->mesh || !stream_has_unsent(c->stream)) {
        client_close(c);
        return;
    }
    c->idle_since_ms = loop_of(c)->now_ms;
    c->written_before = c->stream->sent;
    gs_loop_arm(loop_of(c), &c->timer, LINGER_MS);
}

static void
on_unsent_timer(struct client_conn *c)
{
    const struct worker *w = pool_worker(c->pool);
    bool over = w->end == PROXY_ABORT;

    if (c->stream->sent != c->written_before)
        c->idle_since_ms = w->loop->now_ms;
    if (over || !stream_has_unsent(c->stream) ||
        w->loop->now_ms - c->idle_since_ms >= STREAM_DEAD_MS) {
        client_close(c);
        return;
    }
    c->written_before = c->stream->sent;
    gs_loop_arm(w->loop, &c->timer, LINGER_MS);
}

/* Call after the request or the response may have ended. */
static void
on_direction_ended(struct client_conn *c)
{
    if (!gs_fsm_is(&c->fsm, CLIENT_BUSY) || c->progress != RESPONSE_ENDED)
        return;
    if (!c->request_ended) {
        if (!c->keep_alive && !c->switched)
            client_fail(c, REASON_NONE);
        return;
    }
    c->response = NULL;
    if (c->switched) {
        close_when_sent(c);
        return;
    }
    if (!c->keep_alive) {
        client_close(c);
        return;
    }
    GS_ASSERT(c->stream->queue.bytes == 0 || c->mesh || !c->stream->closing);
    gs_fsm_move(&c->fsm, CLIENT_TAKEN);
    h1_next(&c->codec);
    c->reused = true;
    c->idle_since_ms = loop_of(c)->now_ms;
    pool_released(c->pool, c, c->queue);
}

/* ---- the response, from the codec ---- */

static void
switch_protocol(struct client_conn *c)
{
    GS_ASSERT(c->request_ended);
    c->switched = true;
    c->request_ended = false;
    c->body = (struct body_writer){ 0 };
    stream_keep_alive(c->stream, NULL);
}

static void
on_head(void *sink, struct head *h)
{
    struct client_conn *c = sink;

    if (h->status == 101)
        switch_protocol(c);
    if (!head_is_interim(h)) {
        c->progress = RESPONSE_HEADERS;
        c->keep_alive = h->keep_alive && !c->last;
        c->check_before_reuse = h->framing == FRAMING_NONE && h->has_length;
    }
    if (c->response)
        side_head(c->response, h);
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

    GS_ASSERT(c->progress == RESPONSE_HEADERS);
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

    GS_ASSERT(!c->request_ended);
    body_writer_data(&c->body, c->stream, bytes);
}

static void
request_trailers(struct side *to, struct head *t)
{
    struct client_conn *c = conn_of(to);

    GS_ASSERT(!c->request_ended);
    body_writer_trailers(&c->body, c->stream, pool_worker(c->pool)->h1, t);
}

static void
request_end(struct side *to)
{
    struct client_conn *c = conn_of(to);

    GS_ASSERT(!c->request_ended);
    body_writer_end(&c->body, c->stream);
    c->request_ended = true;
    if (c->switched)
        stream_shutdown(c->stream);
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

    (void)why;
    c->response = NULL;
    client_close(c);
}

static size_t
request_room(struct side *to)
{
    return stream_room(conn_of(to)->stream);
}

static void
request_resume(struct side *to)
{
    stream_resume(conn_of(to)->stream);
}

static size_t
request_held(struct side *to)
{
    return stream_held(conn_of(to)->stream) + h1_held(&conn_of(to)->codec);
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

struct side *
client_send(struct client_conn *c, const struct head *h, struct gs_slice extra,
            struct side *response)
{
    struct gs_buf *out = h1_pool_buf(pool_worker(c->pool)->h1);

    GS_ASSERT(!c->response);
    gs_fsm_move(&c->fsm, CLIENT_BUSY);
    c->response = response;
    c->written_before = c->stream->sent + c->stream->queue.bytes;
    c->body = (struct body_writer){ .chunked = h->framing == FRAMING_CHUNKED };
    c->progress = RESPONSE_NONE;
    c->request_ended = c->keep_alive = false;
    c->upgrade = h->upgrade.len > 0;
    h1_expect(&c->codec, h->is_head);
    h1_write_request(out, h, h->authority, extra);
    GS_ASSERT(!out->failed);
    stream_write_slice(c->stream, gs_buf_slice(out));
    return &c->request;
}

struct side *
client_tunnel(struct client_conn *c, struct side *response)
{
    gs_fsm_move(&c->fsm, CLIENT_BUSY);
    c->response = response;
    c->progress = RESPONSE_HEADERS;
    c->request_ended = true;
    switch_protocol(c);
    h1_switch(&c->codec);
    return &c->request;
}

struct gs_addr
client_peer_addr(struct client_conn *c)
{
    return stream_peer_addr(c->stream);
}

bool
client_peer_is_here(const struct client_conn *c)
{
    return stream_peer_is_here(c->stream);
}

bool
client_response_started(struct side *request)
{
    GS_ASSERT(request->ops == &request_ops);
    return conn_of(request)->progress != RESPONSE_NONE;
}

bool
client_is_mesh(const struct client_conn *c)
{
    return c->mesh;
}

bool
client_is_reused(const struct client_conn *c)
{
    return c->reused;
}

/* ---- the stream ---- */

static size_t
sink_room(void *sink)
{
    struct client_conn *c = sink;

    if (gs_fsm_is(&c->fsm, CLIENT_BUSY) && c->response)
        return side_room(c->response);
    return 1; /* idle: detect a close, or data that was not requested */
}

static void
fail_with_details(struct client_conn *c, enum reason why, const char *details)
{
    pool_worker(c->pool)->failure = details;
    client_fail(c, why);
    pool_worker(c->pool)->failure = NULL;
}

static void
sink_data(void *sink, struct gs_slice bytes)
{
    struct client_conn *c = sink;
    struct gs_why why = { "" };
    bool first = c->progress < RESPONSE_HEADERS;
    size_t used = 0;
    enum reason r;

    if (!gs_fsm_is(&c->fsm, CLIENT_BUSY)) {
        if (gs_fsm_is(&c->fsm, CLIENT_IDLE))
            pool_idle_remove(c->pool, c, c->queue);
        client_close(c);
        return;
    }
    if (c->progress == RESPONSE_ENDED) { /* data after the response */
        client_fail(c, REASON_NONE);
        return;
    }
    if (c->progress == RESPONSE_NONE)
        c->progress = RESPONSE_STARTED;
    r = h1_feed(&c->codec, bytes, &used, &why);
    if (gs_fsm_is(&c->fsm, CLIENT_CLOSING))
        return;
    if (r != REASON_NONE) {
        fail_with_details(c, r, why.text);
        return;
    }
    if (c->progress != RESPONSE_ENDED && first && bytes.len < STREAM_ACK_BYTES)
        stream_ack(c->stream);
    if (used < bytes.len)
        c->keep_alive = false;
    on_direction_ended(c);
}

static void
connect_failed(struct client_conn *c, enum reason why, const char *details)
{
    struct pool *p = c->pool;
    struct pool_queue *q = c->queue;

    client_close(c);
    pool_worker(p)->failure = details;
    if (c->owner)
        c->owner->failed(c->owner, why);
    else
        pool_connect_failed(p, q, why);
    pool_worker(p)->failure = NULL;
}

/* Why the connect failed. Another node reports a more precise reason than the kernel. */
static void
connect_refused(struct client_conn *c)
{
    struct mux_refusal r = c->mesh ? mux_stream_refusal(c->stream) : (struct mux_refusal){ 0 };

    if (r.unsent)
        connect_failed(c, REASON_NONE, NULL);
    else if (r.status > 0)
        connect_failed(c, r.status == 421 ? REASON_MISDIRECTED : REASON_PEER_REFUSED, NULL);
    else
        connect_failed(c, r.tls_failure ? REASON_TLS : REASON_CONNECT_REFUSED, r.tls_failure);
}

static enum reason
close_reason(const struct client_conn *c)
{
    if (c->progress == RESPONSE_HEADERS)
        return REASON_UPSTREAM_CUT;
    if (c->progress == RESPONSE_STARTED)
        return REASON_UPSTREAM_BROKE;
    return stream_was_unread(c->stream, c->written_before) ? REASON_UPSTREAM_UNREAD
                                                           : REASON_UPSTREAM_CLOSED;
}

static void
sink_ended(void *sink, enum stream_end how)
{
    struct client_conn *c = sink;
    struct gs_why why = { "" };

    switch ((enum client_state)c->fsm.state) {
    case CLIENT_CONNECTING:
        connect_refused(c);
        return;
    case CLIENT_IDLE:
        pool_idle_remove(c->pool, c, c->queue);
        client_close(c);
        return;
    case CLIENT_BUSY:
        c->keep_alive = false;
        if (how == STREAM_EOF)
            (void)h1_feed_eof(&c->codec, &why); /* the end of a response without a length */
        if (gs_fsm_is(&c->fsm, CLIENT_CLOSING))
            return;
        if (c->progress == RESPONSE_ENDED && (how == STREAM_EOF || !c->switched))
            on_direction_ended(c);
        else
            fail_with_details(c, close_reason(c), tls_failure(c->stream));
        return;
    default:
        client_close(c);
    }
}

static void
sink_drained(void *sink)
{
    struct client_conn *c = sink;

    if (c->response)
        side_resume(c->response);
}

static void
sink_connected(void *sink)
{
    struct client_conn *c = sink;

    gs_loop_disarm(loop_of(c), &c->timer);
    gs_fsm_move(&c->fsm, CLIENT_TAKEN);
    c->idle_since_ms = loop_of(c)->now_ms;
    if (c->probes)
        stream_keep_alive(c->stream, &c->probing);
    if (c->owner)
        c->owner->connected(c->owner, c);
    else
        pool_connected(c->pool, c, c->queue);
}

static void
do_free(struct gs_defer *g)
{
    struct client_conn *c = GS_CONTAINER(g, struct client_conn, deferred_free);

    h1_fini(&c->codec);
    gs_free(c);
}

static void
sink_closed(void *sink)
{
    struct client_conn *c = sink;

    GS_ASSERT(gs_fsm_is(&c->fsm, CLIENT_CLOSING));
    GS_ASSERT(!gs_list_linked(&c->by_endpoint));
    pool_conn_closed(c->pool, c, c->queue);
    gs_loop_free_later(loop_of(c), &c->deferred_free, do_free);
}

static const struct stream_sink_ops sink_ops = { sink_room,    sink_data,      sink_ended,
                                                 sink_drained, sink_connected, sink_closed };

static void
on_dialed(struct dial_owner *o, struct stream *s)
{
    struct client_conn *c = GS_CONTAINER(o, struct client_conn, dial_owner);

    c->stream = s;
    stream_attach(s, &sink_ops, c);
    if (!c->probes) /* routers on the way forget silent connections */
        stream_keep_alive(s, NULL);
    sink_connected(c);
}

static void
on_dial_failed(struct dial_owner *o, enum reason why, const char *details)
{
    connect_failed(GS_CONTAINER(o, struct client_conn, dial_owner), why, details);
}

static void
on_dial_closed(struct gs_defer *d)
{
    sink_closed(GS_CONTAINER(d, struct client_conn, deferred_free));
}

static void
on_timer(struct gs_timer *t)
{
    struct client_conn *c = GS_CONTAINER(t, struct client_conn, timer);

    if (gs_fsm_is(&c->fsm, CLIENT_BUSY)) {
        on_unsent_timer(c);
        return;
    }
    if (gs_fsm_is(&c->fsm, CLIENT_IDLE)) {
        sink_ended(c, STREAM_EOF);
        return;
    }
    if (c->mesh)
        mesh_out_timed_out(pool_worker(c->pool)->mesh_out, &c->queue->at->owner, c->idle_since_ms);
    connect_failed(c, REASON_CONNECT_TIMEOUT, NULL);
}

static struct stream *
open_stream(struct client_conn *c)
{
    struct worker *w = pool_worker(c->pool);
    struct endpoint_state *at = c->queue->at;
    char authority[GS_ADDR_TEXT];
    struct mesh_target to = { .caller = c->queue->caller,
                              .node = at->owner,
                              .mesh = at->mesh,
                              .service = gs_slice_str(at->service) };

    if (!at->remote)
        return stream_tcp_connect(w->loop, &at->addr, &sink_ops, c);
    to.authority = gs_slice_str(gs_addr_text(&at->addr, authority));
    return mesh_out_open(w->mesh_out, &to, &sink_ops, c);
}

static struct client_conn *
conn_new(struct pool *p)
{
    struct client_conn *c = gs_zalloc(sizeof(*c));
    struct worker *w = pool_worker(p);

    c->request.ops = &request_ops;
    c->pool = p;
    c->idle_since_ms = w->loop->now_ms;
    gs_list_init(&c->by_endpoint);
    gs_list_init(&c->by_age);
    gs_list_init(&c->deferred_free.link);
    gs_timer_init(&c->timer, on_timer);
    gs_fsm_init(&c->fsm, &client_fsm, CLIENT_CONNECTING);
    h1_init(&c->codec, H1_RESPONSES, w->h1, &codec_ops, c);
    return c;
}

/* Returns NULL, and frees it, if it has no stream. */
static struct client_conn *
conn_started(struct client_conn *c, uint64_t connect_ms)
{
    if (!c->stream && !c->dial) {
        h1_fini(&c->codec);
        gs_free(c);
        return NULL;
    }
    if (connect_ms > 0)
        gs_loop_arm(loop_of(c), &c->timer, connect_ms);
    return c;
}

struct client_conn *
client_connect(struct pool *p, struct pool_queue *q, const struct pool_limits *limits)
{
    static const struct connection_policy defaults;
    const struct connection_policy *policy = limits->policy ? limits->policy : &defaults;
    struct worker *w = pool_worker(p);
    struct client_conn *c = conn_new(p);
    uint64_t connect_ms =
        policy->connect_ms > 0 ? policy->connect_ms : w->root->settings.connect_ms;

    GS_ASSERT(q->at->remote || q->caller == 0);
    c->queue = q;
    c->mesh = q->at->remote;
    c->usage = limits->usage;
    c->idle_ms = policy->idle_ms;
    c->expires_ms = policy->lifetime_ms > 0 ? w->loop->now_ms + policy->lifetime_ms : 0;
    c->probes = policy->keeps_alive;
    c->probing = policy->keep_alive;
    if (!limits->dial) {
        c->stream = open_stream(c);
        return conn_started(c, connect_ms);
    }
    if (c->idle_ms == 0 && limits->dial->tls)
        c->idle_ms = POOL_TLS_IDLE_MS;
    c->dial_owner = (struct dial_owner){ on_dialed, on_dial_failed };
    c->dial = dial_start(w, limits->dial, connect_ms, &c->dial_owner);
    return conn_started(c, policy->connect_ms > 0 ? connect_ms : connect_ms + DIAL_MS);
}

struct client_conn *
client_connect_to(struct pool *p, const struct gs_addr *to, struct client_owner *owner)
{
    struct worker *w = pool_worker(p);
    struct client_conn *c = conn_new(p);

    c->owner = owner;
    c->last = true;
    c->stream = stream_tcp_connect(w->loop, to, &sink_ops, c);
    c = conn_started(c, w->root->settings.connect_ms);
    if (c)
        pool_conn_opened(p);
    return c;
}

/* ---- for the pool ---- */

struct subset_usage **
client_usage(struct client_conn *c)
{
    return &c->usage;
}

void
client_count_request(struct client_conn *c, uint32_t max)
{
    c->requests++;
    c->last = max > 0 && c->requests >= max;
}

struct gs_list *
client_by_endpoint(struct client_conn *c)
{
    return &c->by_endpoint;
}

struct gs_list *
client_by_age(struct client_conn *c)
{
    return &c->by_age;
}

struct client_conn *
client_from_endpoint(struct gs_list *link)
{
    return GS_LIST_ENTRY(link, struct client_conn, by_endpoint);
}

struct client_conn *
client_from_age(struct gs_list *link)
{
    return GS_LIST_ENTRY(link, struct client_conn, by_age);
}

uint64_t
client_idle_since_ms(const struct client_conn *c)
{
    return c->idle_since_ms;
}

bool
client_is_stale(struct client_conn *c)
{
    return (c->expires_ms > 0 && loop_of(c)->now_ms >= c->expires_ms) ||
           (c->dial && dial_has_moved(c->dial)) || stream_stale(c->stream);
}

bool
client_has_idle_limit(const struct client_conn *c)
{
    return c->idle_ms > 0;
}

bool
client_needs_check(const struct client_conn *c)
{
    return c->check_before_reuse || ((c->mesh || c->dial || c->expires_ms > 0) && c->reused);
}

void
client_set_taken(struct client_conn *c)
{
    if (c->idle_ms > 0)
        gs_loop_disarm(loop_of(c), &c->timer);
    gs_fsm_move(&c->fsm, CLIENT_TAKEN);
}

void
client_set_idle(struct client_conn *c)
{
    GS_ASSERT(!c->response);
    GS_ASSERT(!c->stream->closing);
    gs_fsm_move(&c->fsm, CLIENT_IDLE);
    if (c->idle_ms > 0)
        gs_loop_arm(loop_of(c), &c->timer, c->idle_ms);
}

struct pool_queue *
client_queue(const struct client_conn *c)
{
    return c->queue;
}

bool
client_is_encrypted(const struct client_conn *c)
{
    return tls_is_used(c->mesh ? mux_stream_below(c->stream) : c->stream);
}
