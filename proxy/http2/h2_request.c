/* mux_get.c - GET requests between the admin APIs of nodes, over the same connection as CONNECT
 * streams. Each call is the sink of its stream.
 *
 *   server:  headers ─▶ handler.begin ─▶ `peer` gets the end; the handler responds through `side`
 *   client:  mux_get ─▶ headers, data and end of the response ─▶ `peer` */
#include "proxy/http2/h2_parts.h"

struct mux_get {
    struct side side;  /* server: receives the response; client: cancels or resumes the call */
    struct side *peer; /* server: the handler's; client: receives the response; NULL: none */
    struct mux_stream *ms;
    struct gs_defer deferred_free;
    bool head_done; /* the final response head was sent or received */
    bool request_ended;
    bool response_ended; /* server only */
};

static struct mux_get *
call_of(struct side *s)
{
    return GS_CONTAINER(s, struct mux_get, side);
}

static struct stream *
stream_of(const struct mux_get *c)
{
    return &c->ms->base;
}

static void
do_free(struct gs_defer *g)
{
    gs_free(GS_CONTAINER(g, struct mux_get, deferred_free));
}

static void
maybe_close(struct mux_get *c)
{
    if (c->response_ended && c->request_ended)
        stream_close(stream_of(c));
}

/* ---- the stream's events ---- */

static size_t
sink_room(void *sink)
{
    struct mux_get *c = sink;

    if (!c->head_done && c->ms->mux->role == MUX_CLIENT)
        return 0;
    return c->peer ? side_room(c->peer) : LOOP_SCRATCH_BYTES;
}

static void
sink_data(void *sink, struct gs_slice bytes)
{
    struct mux_get *c = sink;

    GS_ASSERT(c->head_done || c->ms->mux->role == MUX_SERVER);
    if (c->peer)
        side_data(c->peer, bytes);
}

static void
sink_ended(void *sink, enum stream_end how)
{
    struct mux_get *c = sink;
    struct side *peer = c->peer;

    c->peer = NULL;
    if (how == STREAM_EOF && c->ms->mux->role == MUX_SERVER) {
        c->request_ended = true;
        if (peer) {
            c->peer = peer; /* it may still respond, or be reset */
            side_end(peer);
        }
        maybe_close(c);
        return;
    }
    stream_close(stream_of(c));
    if (!peer)
        return;
    if (how == STREAM_EOF && c->head_done)
        side_end(peer);
    else if (c->ms->mux->role == MUX_SERVER)
        side_reset(peer, REASON_CLIENT_LEFT);
    else if (c->ms->mux->tls_failure)
        side_reset(peer,
                   c->ms->mux->why == REASON_TLS_OTHER_NODE ? REASON_MISDIRECTED : REASON_TLS);
    else
        side_reset(peer, c->head_done ? REASON_UPSTREAM_CUT : REASON_UPSTREAM_CLOSED);
}

static void
sink_drained(void *sink)
{
    struct mux_get *c = sink;

    if (c->peer)
        side_resume(c->peer);
}

static void
sink_closed(void *sink)
{
    struct mux_get *c = sink;

    GS_ASSERT(c->ms->call == c);
    c->ms->call = NULL;
    gs_loop_free_later(c->ms->mux->loop, &c->deferred_free, do_free);
}

static const struct stream_sink_ops call_sink = { sink_room,    sink_data, sink_ended,
                                                  sink_drained, NULL,      sink_closed };

static struct mux_get *
call_new(struct mux_stream *ms, const struct side_ops *ops)
{
    struct mux_get *c = gs_zalloc(sizeof(*c));

    GS_ASSERT(!ms->call);
    c->side.ops = ops;
    c->ms = ms;
    gs_list_init(&c->deferred_free.link);
    ms->call = c;
    stream_attach(&ms->base, &call_sink, c);
    return c;
}

/* ---- server: the response, from the handler ---- */

static void
response_head(struct side *to, struct head *h)
{
    struct mux_get *c = call_of(to);

    if (h->status < 200)
        return;
    GS_ASSERT(!c->head_done);
    c->head_done = true;
    mux_wire_respond(c->ms, h->status, h);
}

static void
response_data(struct side *to, struct gs_slice bytes)
{
    GS_ASSERT(call_of(to)->head_done);
    stream_write_slice(stream_of(call_of(to)), bytes);
}

static void
response_end(struct side *to)
{
    struct mux_get *c = call_of(to);

    GS_ASSERT(c->head_done);
    GS_ASSERT(!c->response_ended);
    c->response_ended = true;
    if (c->request_ended)
        c->peer = NULL; /* both have ended: the handler frees its side */
    stream_shutdown(stream_of(c));
    if (c->request_ended)
        maybe_close(c);
}

static void
response_reset(struct side *to, enum reason why)
{
    struct mux_get *c = call_of(to);

    c->peer = NULL;
    if (why == REASON_NONE && !c->request_ended) /* the rest of the request is not wanted */
        return;
    stream_abort(stream_of(c)); /* a partial response must not look complete */
}

static size_t
response_room(struct side *to)
{
    return stream_room(stream_of(call_of(to)));
}

static void
response_resume(struct side *to)
{
    stream_resume(stream_of(call_of(to)));
}

static const struct side_ops response_ops = {
    .head = response_head,
    .data = response_data,
    .end = response_end,
    .reset = response_reset,
    .room = response_room,
    .resume = response_resume,
};

void
mux_get_begin(struct mux_stream *ms)
{
    struct mux *m = ms->mux;
    struct mux_head *from = ms->head;
    struct head h = { .method = from->method,
                      .target = from->path,
                      .path = from->path,
                      .authority = from->authority,
                      .minor = 1,
                      .is_request = true,
                      .idempotent = true,
                      .keep_alive = true,
                      .fields = from->fields,
                      .count = from->count };
    struct mux_get *c;
    struct side *peer;

    if (!m->calls || !gs_slice_eq(from->method, GS_SLICE("GET")) || from->path.len == 0) {
        mux_refuse(&ms->base, 501, OUTCOME_NOT_PROCESSED);
        return;
    }
    for (size_t i = 0; i < h.count; i++)
        from->fields[i].id = field_id_of(from->fields[i].name);
    c = call_new(ms, &response_ops);
    gs_fsm_move(&ms->fsm, MS_OPEN);
    peer = m->calls->begin(m->calls, &c->side, &h);
    if (!c->response_ended)
        c->peer = peer;
}

/* ---- client ---- */

static void
request_reset(struct side *to, enum reason why)
{
    struct mux_get *c = call_of(to);

    (void)why;
    c->peer = NULL;
    stream_abort(stream_of(c));
}

static const struct side_ops request_ops = {
    .reset = request_reset,
    .resume = response_resume,
};

struct side *
mux_get(struct mux *m, struct gs_slice authority, struct gs_slice path, struct side *reply)
{
    struct mux_stream *ms = mux_wire_get(m, authority, path);
    struct mux_get *c;

    if (!ms)
        return NULL;
    c = call_new(ms, &request_ops);
    c->peer = reply;
    c->request_ended = true;
    ms->output_ended = true;
    return &c->side;
}

void
mux_get_response(struct mux_stream *ms)
{
    struct mux_get *c = ms->call;
    struct mux_head *from = ms->head;
    struct head h = { .status = from->status,
                      .minor = 1,
                      .keep_alive = true,
                      .framing = FRAMING_CHUNKED,
                      .fields = from->fields,
                      .count = from->count };

    if (!gs_fsm_is(&ms->fsm, MS_OPENING))
        return;
    gs_fsm_move(&ms->fsm, MS_OPEN);
    GS_ASSERT(!c->head_done);
    c->head_done = true;
    for (size_t i = 0; i < h.count; i++)
        from->fields[i].id = field_id_of(from->fields[i].name);
    if (c->peer)
        side_head(c->peer, &h);
}
