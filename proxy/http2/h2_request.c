/* h2_request.c - a request and its response as a pair of sides (http.h). It is the sink of its
 * stream, and both roles work alike:
 *
 *   the stream's data, trailers and end ──▶ `peer`      server: the handler; client: the caller
 *   `peer` ──data, trailers and end──▶ `side` ──▶ the stream */
#include "proxy/http2/h2_parts.h"

struct h2_request {
    struct side side;  /* server: receives the response; client: the rest of the request */
    struct side *peer; /* server: the handler's; client: receives the response; NULL: none */
    struct h2_stream *hs;
    struct gs_defer deferred_free;
    bool head_done;                     /* the final response head was sent or received */
    bool request_ended, response_ended; /* server only */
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
    gs_free(GS_CONTAINER(g, struct h2_request, deferred_free));
}

static void
maybe_close(struct h2_request *c)
{
    if (c->response_ended && c->request_ended)
        stream_close(stream_of(c));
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

    GS_ASSERT(c->head_done || c->hs->h2->role == H2_SERVER);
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
    peer = c->peer;
    c->peer = NULL;
    if (how == STREAM_EOF && c->hs->h2->role == H2_SERVER) {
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
    else if (c->hs->h2->role == H2_SERVER)
        side_reset(peer, REASON_CLIENT_LEFT);
    else if (c->hs->h2->tls_failure)
        side_reset(peer, c->hs->h2->why == REASON_TLS_OTHER_NODE ? REASON_MISDIRECTED : REASON_TLS);
    else
        side_reset(peer, c->head_done ? REASON_UPSTREAM_CUT : REASON_UPSTREAM_CLOSED);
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

    GS_ASSERT(c->hs->request == c);
    c->hs->request = NULL;
    gs_loop_free_later(c->hs->h2->loop, &c->deferred_free, do_free);
}

static const struct stream_sink_ops request_sink = { sink_room,    sink_data, sink_ended,
                                                     sink_drained, NULL,      sink_closed };

static struct h2_request *
request_new(struct h2_stream *hs, const struct side_ops *ops)
{
    struct h2_request *c = gs_zalloc(sizeof(*c));

    GS_ASSERT(!hs->request);
    c->side.ops = ops;
    c->hs = hs;
    gs_list_init(&c->deferred_free.link);
    hs->request = c;
    stream_attach(&hs->base, &request_sink, c);
    return c;
}

/* ---- output ---- */

/* A head with FRAMING_NONE has ended the stream already. */
static void
output_data(struct side *to, struct gs_slice bytes)
{
    if (!request_of(to)->hs->output_ended)
        stream_write_slice(stream_of(request_of(to)), bytes);
}

static void
output_trailers(struct side *to, struct head *t)
{
    struct h2_stream *hs = request_of(to)->hs;

    GS_ASSERT(!hs->trailers);
    hs->trailers = h2_head_copy(t);
}

static void
output_end(struct side *to)
{
    if (!request_of(to)->hs->output_ended)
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

/* ---- server: the response, from the handler ---- */

static void
response_head(struct side *to, struct head *h)
{
    struct h2_request *c = request_of(to);

    GS_ASSERT(!c->head_done);
    c->head_done = !head_is_interim(h);
    c->hs->output_ended = c->head_done && h->framing == FRAMING_NONE;
    h2_wire_respond(c->hs, h);
}

static void
response_end(struct side *to)
{
    struct h2_request *c = request_of(to);

    GS_ASSERT(c->head_done);
    GS_ASSERT(!c->response_ended);
    c->response_ended = true;
    if (c->request_ended)
        c->peer = NULL; /* both have ended: the handler frees its side */
    output_end(to);
    if (c->request_ended)
        maybe_close(c);
}

static void
response_reset(struct side *to, enum reason why)
{
    struct h2_request *c = request_of(to);

    c->peer = NULL;
    if (why == REASON_NONE && !c->request_ended) /* the rest of the request is not wanted */
        return;
    stream_abort(stream_of(c)); /* a partial response must not look complete */
}

static const struct side_ops response_ops = {
    .head = response_head,
    .data = output_data,
    .trailers = output_trailers,
    .end = response_end,
    .reset = response_reset,
    .room = output_room,
    .resume = input_resume,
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
    if (!c->response_ended)
        c->peer = peer;
}

/* ---- client ---- */

static void
request_reset(struct side *to, enum reason why)
{
    struct h2_request *c = request_of(to);

    (void)why;
    c->peer = NULL;
    stream_abort(stream_of(c));
}

static const struct side_ops request_ops = {
    .data = output_data,
    .trailers = output_trailers,
    .end = output_end,
    .reset = request_reset,
    .room = output_room,
    .resume = input_resume,
};

struct side *
h2_request(struct h2 *m, const struct head *h, struct side *reply)
{
    struct h2_stream *hs;
    struct h2_request *c;

    GS_ASSERT(!h->is_connect);
    hs = h2_wire_request(m, h);
    if (!hs)
        return NULL;
    c = request_new(hs, &request_ops);
    c->peer = reply;
    return &c->side;
}

void
h2_request_response(struct h2_stream *hs)
{
    struct h2_request *c = hs->request;
    struct head *h = &hs->head->head;

    GS_ASSERT(!c->head_done);
    c->head_done = !head_is_interim(h);
    if (c->head_done)
        gs_fsm_move(&hs->fsm, HS_OPEN);
    if (c->peer)
        side_head(c->peer, h);
}
