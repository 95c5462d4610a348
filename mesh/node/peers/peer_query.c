/* peer_query.c - sends a request to another node, and reports the result once. All requests share
 * one HTTP/2 connection to a worker, which forwards them. While no stream of that connection is
 * free, requests wait in queues, called *lanes*. Requests to full nodes have one lane, which is
 * served first, and a second one if they are slow. Requests to limited nodes have one lane for each
 * invite with which such nodes have joined. */
#include "mesh/node/peers/peer_query.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/map.h>
#include <gossamer/mux.h>
#include <gossamer/limits/http.h>

/* A queue of requests. The nodes that joined with the same invite share one queue, and all full
 * nodes (those without an invite) share another. */
struct lane {
    struct gs_list link;
    uint64_t invite;
    uint32_t open; /* how many of its requests have a stream */
    struct gs_list waiting;
};

struct peer_queries {
    struct gs_loop *loop;
    struct h2 *mux; /* NULL: the worker has closed its end */
    /* All requests that are in progress, or whose result is not reported yet. */
    struct gs_list calls;
    struct lane full, slow;
    /* The queues (lanes) of those invites that have requests. The first one gets the next
     * stream. */
    struct gs_list invites;
    struct gs_map by_invite;
    uint32_t limited_open;
    struct gs_defer send;
};

static void send_waiting(struct gs_defer *d);

/* ---- connection to the worker ---- */

static void
on_closed(void *arg, enum reason why)
{
    struct peer_queries *m = arg;

    (void)why; /* the requests that had a stream have already got a reset */
    m->mux = NULL;
    send_waiting(&m->send); /* without a connection, this fails all waiting requests */
}

static void
on_changed(void *arg)
{
    send_waiting(&((struct peer_queries *)arg)->send);
}

static const struct mux_events mux_events = { .changed = on_changed, .closed = on_closed };

struct peer_queries *
peer_queries_new(struct gs_loop *loop, int fd)
{
    struct peer_queries *m = gs_zalloc(sizeof(*m));
    struct stream *below;

    m->loop = loop;
    gs_list_init(&m->calls);
    gs_list_init(&m->full.waiting);
    gs_list_init(&m->slow.waiting);
    gs_list_init(&m->invites);
    gs_map_init(&m->by_invite, 0);
    gs_defer_init(&m->send, send_waiting);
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
    if (!m)
        return;
    GS_ASSERT(gs_list_empty(&m->calls));
    GS_ASSERT(!m->mux);
    gs_defer_cancel(&m->send);
    gs_map_fini(&m->by_invite);
    gs_free(m);
}

/* ---- lanes ---- */

static struct lane *
lane_of(struct peer_queries *m, uint64_t invite)
{
    struct lane *l =
        invite == 0 ? &m->full : gs_map_find(&m->by_invite, gs_slice(&invite, sizeof(invite)));

    if (l)
        return l;
    l = gs_zalloc(sizeof(*l));
    l->invite = invite;
    gs_list_init(&l->waiting);
    gs_list_push_back(&m->invites, &l->link);
    (void)gs_map_put(&m->by_invite, gs_slice(&l->invite, sizeof(l->invite)), l);
    return l;
}

static bool
may_send(const struct peer_queries *m, const struct lane *l)
{
    bool has_room = l == &m->slow
                        ? l->open < PEER_QUERY_SLOW_MAX &&
                              m->limited_open + l->open < PEER_QUERY_LIMITED_MAX + SURVEY_WINDOW / 2
                        : l->open < PEER_QUERY_INVITE_MAX &&
                              m->limited_open + m->slow.open < PEER_QUERY_LIMITED_MAX;

    return !gs_list_empty(&l->waiting) && (!m->mux || l == &m->full || has_room);
}

/* Returns the lane whose request is sent next, or NULL if no lane can send now. The lanes for full
 * nodes go first, and the lanes for limited nodes take turns. */
static struct lane *
next_lane(struct peer_queries *m)
{
    if (may_send(m, &m->full))
        return &m->full;
    if (may_send(m, &m->slow))
        return &m->slow;
    GS_LIST_EACH(n, &m->invites) {
        struct lane *l = GS_LIST_ENTRY(n, struct lane, link);

        if (may_send(m, l)) {
            gs_list_remove(n);
            gs_list_push_back(&m->invites, n);
            return l;
        }
    }
    return NULL;
}

static void
leave_lane(struct peer_query *c)
{
    struct peer_queries *m = c->calls;
    struct lane *l = c->lane;

    if (!l)
        return;
    if (!gs_list_linked(&c->in_lane)) {
        l->open--;
        m->limited_open -= l->invite != 0;
        gs_loop_defer(m->loop, &m->send);
    }
    gs_list_remove(&c->in_lane);
    c->lane = NULL;
    if (l->invite == 0 || l->open > 0 || !gs_list_empty(&l->waiting))
        return;
    (void)gs_map_remove(&m->by_invite, gs_slice(&l->invite, sizeof(l->invite)));
    gs_list_remove(&l->link);
    gs_free(l);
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

/* Ends the request. Its done() is called later, from the loop, because that callback may free or
 * reuse c. */
static void
finish(struct peer_query *c)
{
    struct gs_loop *loop = c->calls->loop;

    c->request = NULL;
    leave_lane(c);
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

    (void)snprintf(why, sizeof(why), "did not respond on port %u/tcp", c->mesh.port);
    fail(c, c->request ? why : "was not asked: too many requests are in progress");
}

void
peer_query_drop(struct peer_query *c, const char *why)
{
    gs_buf_fini(&c->body);
    if (c->lane) {
        fail(c, why);
        return;
    }
    c->status = 0;
    (void)snprintf(c->why, sizeof(c->why), "%s", why);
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
    char why[64];

    if (gs_buf_put_slice(&c->body, bytes) != GS_E_OK) {
        (void)snprintf(why, sizeof(why), "sent a response of more than %zu KiB", c->body.max >> 10);
        peer_query_drop(c, why);
    }
    if (c->grown)
        c->grown(c);
}

/* Sets c->why, the reason why the request has failed. If our own worker could not forward the
 * request, it has made the response itself, with a body such as "gossamer: upstream refused the
 * connection\n". Otherwise the status comes from the other node. A limited node can send such a
 * body too, and commands print the reason among their own lines. So it must stay within one
 * line. */
static void
explain(struct peer_query *c)
{
    struct gs_slice text = gs_buf_slice(&c->body);
    struct gs_slice prefix = GS_SLICE("gossamer: ");

    if (c->plain && gs_slice_starts(text, prefix) && text.ptr[text.len - 1] == '\n') {
        text = gs_slice_printable(gs_slice_from(text, prefix.len));
        text.len = text.len < sizeof(c->why) ? text.len : sizeof(c->why) - 1;
        (void)snprintf(c->why, sizeof(c->why), "could not be reached on port %u/tcp: %.*s",
                       c->mesh.port, GS_SLICE_FMT(text));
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
reply_reset(struct side *to, enum reason why GS_UNUSED)
{
    struct peer_query *c = call_of(to);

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
    gs_buf_init(&c->body, c->bytes_max > 0 ? c->bytes_max : PEER_QUERY_SMALL_BYTES);
    c->why[0] = '\0';
    c->status = 0;
    c->plain = false;
    c->reply.ops = &reply_ops;
    gs_list_init(&c->link);
    gs_list_init(&c->in_lane);
    gs_timer_init(&c->deadline, on_deadline);
    gs_defer_init(&c->report, report);
}

/* Sends the first waiting request of the lane, or fails it if the connection is closed. Returns
 * false if there is no free stream. */
static bool
send_first(struct peer_queries *m, struct lane *l)
{
    struct peer_query *c = GS_LIST_ENTRY(l->waiting.next, struct peer_query, in_lane);
    char authority[GS_ID_TEXT + GS_ADDR_TEXT], id[GS_ID_TEXT], addr[GS_ADDR_TEXT];

    if (!m->mux) {
        fail(c, "was not asked because this node is stopping");
        return true;
    }
    (void)snprintf(authority, sizeof(authority), "%s+%s", gs_id_text(&c->node, id),
                   gs_addr_text(&c->mesh, addr));
    c->request = mux_call(m->mux, gs_slice_str(c->post.len > 0 ? "POST" : "GET"),
                          gs_slice_str(authority), c->path, &c->reply);
    if (!c->request)
        return false;
    if (c->post.len > 0) {
        side_data(c->request, c->post);
        side_end(c->request);
    }
    gs_list_remove(&c->in_lane);
    l->open++;
    m->limited_open += l->invite != 0;
    return true;
}

static void
send_waiting(struct gs_defer *d)
{
    struct peer_queries *m = GS_CONTAINER(d, struct peer_queries, send);
    struct lane *l;

    while ((l = next_lane(m)) && send_first(m, l))
        ;
}

void
peer_query_ask(struct peer_queries *m, struct peer_query *c, const struct gs_id *node,
               const struct gs_addr *mesh, struct gs_slice path, uint64_t wait_ms)
{
    GS_ASSERT(m);
    GS_ASSERT(!c->lane);
    start(c);
    c->calls = m;
    c->node = *node;
    c->mesh = *mesh;
    c->path = path;
    c->lane = c->is_slow && c->invite == 0 ? &m->slow : lane_of(m, c->invite);
    gs_list_push_back(&m->calls, &c->link);
    gs_list_push_back(&c->lane->waiting, &c->in_lane);
    gs_loop_arm(m->loop, &c->deadline, wait_ms > 0 ? wait_ms : 1);
    /* Send later in this turn of the loop. A survey, which asks all nodes, has queued all its
     * requests by then, so the requests to full nodes can go first. */
    gs_loop_defer(m->loop, &m->send);
}

void
peer_query_cancel(struct peer_query *c)
{
    struct side *request = c->request;

    if (!c->calls || !gs_list_linked(&c->link))
        return;
    c->request = NULL;
    leave_lane(c);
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
