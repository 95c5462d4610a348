/* peer_query.c - sends a request to another node and reports the result once. */
#include "mesh/peers/peer_query.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/mux.h>

struct peer_queries {
    struct gs_loop *loop;
    struct h2 *mux;       /* NULL: the worker has closed its end */
    struct gs_list calls; /* in progress, or with an unreported result */
};

/* ---- connection to the worker ---- */

static void
on_closed(void *arg, enum reason why)
{
    struct peer_queries *m = arg;

    (void)why; /* pending calls were ended by a reset */
    m->mux = NULL;
}

static const struct mux_events mux_events = { .closed = on_closed };

struct peer_queries *
peer_queries_new(struct gs_loop *loop, int fd)
{
    struct peer_queries *m = gs_zalloc(sizeof(*m));
    struct stream *below;

    m->loop = loop;
    gs_list_init(&m->calls);
    m->mux = mux_new(&(struct mux_options){
        .loop = loop, .role = H2_CLIENT, .internal = true, .events = &mux_events, .arg = m });
    below = stream_tcp_accept(loop, fd, &h2_sink_ops, m->mux);
    if (below) {
        h2_start(m->mux, below);
    } else {
        mux_free(m->mux);
        m->mux = NULL;
    }
    return m;
}

void
peer_queries_close(struct peer_queries *m)
{
    if (m && m->mux)
        h2_abort(m->mux, REASON_DRAINING);
}

bool
peer_queries_open(const struct peer_queries *m)
{
    return m->mux != NULL;
}

void
peer_queries_free(struct peer_queries *m)
{
    GS_ASSERT(!m || gs_list_empty(&m->calls));
    GS_ASSERT(!m || !m->mux);
    gs_free(m);
}

/* ---- ending a call ---- */

static struct peer_query *
call_of(struct side *reply)
{
    return GS_CONTAINER(reply, struct peer_query, reply);
}

static void
report(struct gs_defer *d)
{
    struct peer_query *c = GS_CONTAINER(d, struct peer_query, report);

    gs_list_remove(&c->link);
    c->done(c);
}

/* Report the result from the loop, because the caller may free or reuse the call. */
static void
finish(struct peer_query *c)
{
    struct gs_loop *loop = c->calls->loop;

    c->request = NULL;
    gs_loop_disarm(loop, &c->deadline);
    gs_loop_defer(loop, &c->report);
}

static void
fail(struct peer_query *c, const char *why)
{
    struct side *request = c->request;

    c->status = 0;
    (void)snprintf(c->why, sizeof(c->why), "%s", why);
    finish(c);
    if (request)
        side_reset(request, REASON_NONE);
}

static void
on_deadline(struct gs_timer *t)
{
    struct peer_query *c = GS_CONTAINER(t, struct peer_query, deadline);
    char why[48];

    (void)snprintf(why, sizeof(why), "did not respond on port %u/tcp", c->port);
    fail(c, why);
}

/* ---- receiving the response ---- */

static void
reply_head(struct side *to, struct head *h)
{
    struct peer_query *c = call_of(to);
    const struct field *type = head_find(h, GS_SLICE("content-type"));

    if (head_is_interim(h))
        return;
    c->status = h->status;
    c->plain = type && gs_slice_starts(type->value, GS_SLICE("text/plain"));
}

static void
reply_data(struct side *to, struct gs_slice bytes)
{
    struct peer_query *c = call_of(to);

    if (gs_buf_put_slice(&c->body, bytes) != GS_E_OK)
        fail(c, "sent a response of more than 1 MiB");
}

/* If a worker could not forward the request, the body is a text such as "gossamer: upstream refused
 * the connection\n". Otherwise the status is from the other node. */
static void
explain(struct peer_query *c)
{
    struct gs_slice text = gs_buf_slice(&c->body);
    struct gs_slice prefix = GS_SLICE("gossamer: ");

    if (c->plain && gs_slice_starts(text, prefix) && text.ptr[text.len - 1] == '\n') {
        text = gs_slice_from(text, prefix.len);
        text.len--;
        text.len = text.len < sizeof(c->why) ? text.len : sizeof(c->why) - 1;
        (void)snprintf(c->why, sizeof(c->why), "could not be reached on port %u/tcp: %.*s", c->port,
                       GS_SLICE_FMT(text));
    } else if (c->status == PEER_QUERY_REPLACED) {
        (void)snprintf(c->why, sizeof(c->why), "is gone: another node has its address");
    } else {
        (void)snprintf(c->why, sizeof(c->why), "responded with status %u", c->status);
    }
}

static void
reply_end(struct side *to)
{
    struct peer_query *c = call_of(to);

    if (c->status != 200)
        explain(c);
    finish(c);
}

static void
reply_reset(struct side *to, enum reason why)
{
    struct peer_query *c = call_of(to);

    (void)why;
    c->request = NULL;
    fail(c, c->status != 0 ? "closed the connection before its response was complete"
                           : "was not asked because this node is stopping");
}

static const struct side_ops reply_ops = {
    .head = reply_head,
    .data = reply_data,
    .end = reply_end,
    .reset = reply_reset,
    .room = side_always_room,
};

/* ---- sending the request ---- */

static void
start(struct peer_query *c)
{
    gs_buf_fini(&c->body);
    gs_buf_init(&c->body, PEER_QUERY_BYTES_MAX);
    c->why[0] = '\0';
    c->status = 0;
    c->plain = false;
    c->reply.ops = &reply_ops;
    gs_list_init(&c->link);
    gs_timer_init(&c->deadline, on_deadline);
    gs_defer_init(&c->report, report);
}

void
peer_query_ask(struct peer_queries *m, struct peer_query *c, const struct gs_id *node,
               const struct gs_addr *mesh, struct gs_slice path, uint64_t wait_ms)
{
    char authority[GS_ID_TEXT + GS_ADDR_TEXT], id[GS_ID_TEXT], addr[GS_ADDR_TEXT];

    GS_ASSERT(m);
    GS_ASSERT(!c->request);
    start(c);
    c->calls = m;
    c->port = mesh->port;
    gs_list_push_back(&m->calls, &c->link);
    (void)snprintf(authority, sizeof(authority), "%s+%s", gs_id_text(node, id),
                   gs_addr_text(mesh, addr));
    if (m->mux)
        c->request = mux_get(m->mux, gs_slice_str(authority), path, &c->reply);
    if (c->request)
        gs_loop_arm(m->loop, &c->deadline, wait_ms > 0 ? wait_ms : 1);
    else
        fail(c, m->mux ? "was not asked: too many requests are in progress"
                       : "was not asked because this node is stopping");
}

void
peer_query_cancel(struct peer_query *c)
{
    struct side *request = c->request;

    if (!c->calls || !gs_list_linked(&c->link))
        return;
    c->request = NULL;
    gs_list_remove(&c->link);
    gs_loop_disarm(c->calls->loop, &c->deadline);
    gs_defer_cancel(&c->report);
    if (request)
        side_reset(request, REASON_NONE);
}

void
peer_query_fini(struct peer_query *c)
{
    peer_query_cancel(c);
    gs_buf_fini(&c->body);
}
