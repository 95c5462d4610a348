/* api_relay.c - forwards requests between the control threads of nodes. In both directions, a
 * worker and its control thread are connected by HTTP/2 over a socket pair.
 *
 *   another node ─▶ inbound ─▶ api_relay_begin ─▶ to_control ─▶ admin API on the control thread
 *   control thread ─▶ from_control ─▶ begin_outgoing ─▶ mesh_out ─▶ another node
 *
 * The :authority of an outgoing request is "ID+ADDRESS" of the other node. For an incoming request,
 * this file puts "ORIGIN+ROLE+" before the :authority, to identify the sender to the admin API.
 * ORIGIN is a hash of the sender's address or invite. ROLE is "full" for a full node, or else the
 * sender's ID.PRINCIPAL.IP as in struct admin_limited.
 *
 * Each request has a struct relay, which is freed when the request and the response have ended. */
#include "proxy/mesh.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/requests.h>

struct api_relay {
    struct worker *worker;
    struct gs_list incoming;      /* relays for requests of other nodes, the oldest first */
    struct http_handler outgoing; /* requests of the control thread */
    /* The connection that carries other nodes' requests to the control thread. NULL once it is
     * closed. */
    struct h2 *to_control;
    struct h2 *from_control; /* only one worker has this connection; otherwise NULL */
};

struct relay {
    struct side request;     /* receives the request */
    struct side response;    /* receives the response */
    struct side *downstream; /* the response is sent there; NULL once it has ended */
    struct side *upstream;   /* used to cancel the request; NULL once the response has ended */
    struct gs_loop *loop;
    struct gs_defer deferred_free;
    struct gs_list link; /* in api_relay.incoming */
    /* Counts the requests of the other node's connection, including this one, so that they can be
     * limited. May be NULL. */
    struct call_places *places;
    /* Cancels the request if the other node does not read the response in time, because an unread
     * response holds memory of the control thread. */
    struct gs_timer unread;
    size_t body_bytes; /* of the request, so far */
    bool response_started;
    bool request_ended;
};

static void
do_free(struct gs_defer *g)
{
    gs_free(GS_CONTAINER(g, struct relay, deferred_free));
}

static void
check_done(struct relay *r)
{
    GS_ASSERT(r->loop);
    if (r->places && !r->upstream) {
        r->places->open--;
        r->places = NULL;
        gs_list_remove(&r->link);
        gs_loop_disarm(r->loop, &r->unread);
    }
    if (r->request_ended && !r->downstream && !r->upstream)
        gs_loop_free_later(r->loop, &r->deferred_free, do_free);
}

/* ---- the request ---- */

static void cancel(struct relay *r);

/* A body is small, so it is passed on without backpressure. */
static void
request_data(struct side *to, struct gs_slice bytes)
{
    struct relay *r = GS_CONTAINER(to, struct relay, request);

    r->body_bytes += bytes.len;
    if (r->places && r->body_bytes > CALL_BODY_MAX)
        cancel(r);
    else if (r->upstream)
        side_data(r->upstream, bytes);
}

static void
request_end(struct side *to)
{
    struct relay *r = GS_CONTAINER(to, struct relay, request);

    GS_ASSERT(!r->request_ended);
    r->request_ended = true;
    if (r->upstream)
        side_end(r->upstream);
    check_done(r);
}

static void
request_reset(struct side *to, enum reason why)
{
    struct relay *r = GS_CONTAINER(to, struct relay, request);
    struct side *upstream = r->upstream;

    r->downstream = NULL;
    r->upstream = NULL;
    r->request_ended = true;
    if (r->places)
        r->places->cancelled++;
    if (upstream)
        side_reset(upstream, why);
    check_done(r);
}

static void
request_resume(struct side *to)
{
    struct relay *r = GS_CONTAINER(to, struct relay, request);

    if (r->upstream)
        side_resume(r->upstream);
}

static const struct side_ops request_ops = {
    .data = request_data,
    .end = request_end,
    .reset = request_reset,
    .room = side_always_room,
    .resume = request_resume,
};

/* ---- the response ---- */

static void
response_head(struct side *to, struct head *h)
{
    struct relay *r = GS_CONTAINER(to, struct relay, response);

    if (h->status < 200 || !r->downstream)
        return;
    GS_ASSERT(!r->response_started);
    r->response_started = true;
    if (r->places)
        gs_loop_arm(r->loop, &r->unread, CALL_READ_MS);
    side_head(r->downstream, h);
}

static void
response_data(struct side *to, struct gs_slice bytes)
{
    struct relay *r = GS_CONTAINER(to, struct relay, response);

    GS_ASSERT(!r->downstream || r->response_started);
    if (r->downstream)
        side_data(r->downstream, bytes);
}

static struct side *
take_downstream(struct relay *r)
{
    struct side *downstream = r->downstream;

    r->downstream = NULL;
    r->upstream = NULL;
    return downstream;
}

static void
response_end(struct side *to)
{
    struct relay *r = GS_CONTAINER(to, struct relay, response);
    struct side *downstream = take_downstream(r);

    if (downstream)
        side_end(downstream);
    check_done(r);
}

static void
send_error(struct side *downstream, enum reason why)
{
    local_reply_send(downstream, &(struct local_reply){
                                     .reason = why,
                                     .via = "gossamer",
                                     .outcome = mux_outcome_text(OUTCOME_NOT_PROCESSED),
                                 });
}

static void
response_reset(struct side *to, enum reason why)
{
    struct relay *r = GS_CONTAINER(to, struct relay, response);
    bool response_started = r->response_started;
    struct side *downstream = take_downstream(r);

    if (response_started)
        r->request_ended = true; /* no event of the request follows the reset below */
    if (downstream && response_started)
        side_reset(downstream, why);
    else if (downstream)
        send_error(downstream, reason_info(why)->status > 0 ? why : REASON_UPSTREAM_CLOSED);
    check_done(r);
}

static size_t
response_room(struct side *to)
{
    struct relay *r = GS_CONTAINER(to, struct relay, response);

    return r->downstream ? side_room(r->downstream) : LOOP_SCRATCH_BYTES;
}

static const struct side_ops response_ops = {
    .head = response_head,
    .data = response_data,
    .end = response_end,
    .reset = response_reset,
    .room = response_room,
};

static void
cancel(struct relay *r)
{
    r->places->cancelled++;
    side_reset(r->upstream, REASON_LIMIT);
    response_reset(&r->response, REASON_LIMIT);
}

static void
on_unread(struct gs_timer *t)
{
    cancel(GS_CONTAINER(t, struct relay, unread));
}

static struct relay *
relay_new(struct gs_loop *loop, struct side *downstream)
{
    struct relay *r = gs_zalloc(sizeof(*r));

    r->request.ops = &request_ops;
    r->response.ops = &response_ops;
    r->downstream = downstream;
    r->loop = loop;
    gs_list_init(&r->link);
    gs_timer_init(&r->unread, on_unread);
    return r;
}

/* The request cannot be forwarded: send an error response, and ignore the rest of the request. */
static struct side *
relay_fail(struct relay *r, enum reason why)
{
    GS_ASSERT(!r->upstream);
    GS_ASSERT(r->downstream);
    r->request_ended = true;
    side_reset(r->downstream, REASON_NONE);
    send_error(take_downstream(r), why);
    check_done(r);
    return &r->request;
}

struct side *
api_relay_refuse(struct api_relay *c, struct side *downstream, enum reason why)
{
    return relay_fail(relay_new(c->worker->loop, downstream), why);
}

/* ---- forwarding ---- */

static uint32_t
rank_of(const struct call_places *p)
{
    if (!p->member)
        return p->open + 2 * CALLS_MAX;
    return p->open + (p->invite != 0 ? CALLS_MAX : 0);
}

/* Returns true if one more request from another node can be relayed. At most CALLS_MAX are in
 * flight. At that limit, a request from a member of the mesh cancels another request to take its
 * place. We cancel that of a non-member first, then that of a limited node, and otherwise one from
 * the connection with the most requests. That does little harm, because nodes repeat a cancelled
 * request. */
static bool
find_place(struct api_relay *c, const struct call_places *places)
{
    struct relay *victim = NULL;
    uint32_t count = 0, of_invite = 0;

    if (places->open + places->cancelled >= CALLS_PER_LINK_MAX ||
        c->worker->loop->blocks.pressure >= (places->member ? GS_PRESSURE_FULL : GS_PRESSURE_TIGHT))
        return false;
    /* A peer that is not a member is admitted only while less than half of CALLS_MAX is in use. The
     * count includes the streams that were cancelled in this turn of the loop. */
    if (!places->member)
        return h2_streams(c->to_control) < CALLS_MAX / 2;
    GS_LIST_EACH_ENTRY(struct relay, r, &c->incoming, link) {
        if (count++ == 0 || rank_of(r->places) > rank_of(victim->places))
            victim = r;
        of_invite += places->invite != 0 && r->places->invite == places->invite;
    }
    if (of_invite >= CALLS_PER_INVITE_MAX)
        return false;
    if (count >= CALLS_MAX && places->invite != 0 && rank_of(victim->places) <= CALLS_PER_LINK_MAX)
        /* All CALLS_MAX requests in flight are from full nodes, and a limited node may not cancel
         * one of them. */
        return false;
    if (count >= CALLS_MAX) {
        counter_add(&c->worker->counters.calls_refused, 1);
        cancel(victim);
    }
    return true;
}

struct side *
api_relay_begin(struct api_relay *c, struct call_places *places, struct side *downstream,
                struct head *h)
{
    struct relay *r = relay_new(c->worker->loop, downstream);
    bool is_post = gs_slice_eq(h->method, GS_SLICE("POST"));
    char authority[256];

    if (h->authority.len == 0)
        return relay_fail(r, REASON_BAD_HEAD);
    (void)snprintf(authority, sizeof(authority), "%u+%s+%.*s", places->origin, places->role,
                   GS_SLICE_FMT(h->authority));
    /* A POST changes this node's state, so only members may send one. */
    if (c->to_control && (places->member || !is_post) && find_place(c, places))
        r->upstream =
            mux_call(c->to_control, h->method, gs_slice_str(authority), h->path, &r->response);
    if (!r->upstream) {
        counter_add(&c->worker->counters.calls_refused, 1);
        return relay_fail(r, REASON_LIMIT);
    }
    if (is_post)
        gs_loop_arm(r->loop, &r->unread, CALL_READ_MS);
    r->places = places;
    places->open++;
    gs_list_push_back(&c->incoming, &r->link);
    return &r->request;
}

/* Parses the authority of an outgoing request, which is "ID+ADDRESS". */
static bool
read_target(struct gs_slice text, struct mesh_target *out)
{
    ptrdiff_t at = gs_slice_find(text, '+');

    return at > 0 && gs_id_parse(&out->node, gs_slice_head(text, (size_t)at)) == GS_E_OK &&
           gs_addr_parse(&out->mesh, gs_slice_from(text, (size_t)at + 1), NULL) == GS_E_OK;
}

static struct side *
begin_outgoing(struct http_handler *handler, struct side *downstream, struct head *h)
{
    struct api_relay *c = GS_CONTAINER(handler, struct api_relay, outgoing);
    struct relay *r = relay_new(c->worker->loop, downstream);
    struct mesh_target to = { .caller = 0 };

    if (!read_target(h->authority, &to))
        return relay_fail(r, REASON_MISDIRECTED);
    r->upstream = mesh_out_call(c->worker->upstream.mesh_out, &to, h, &r->response);
    return r->upstream ? &r->request : relay_fail(r, REASON_LIMIT);
}

/* ---- the connections to the control thread ---- */

static void
on_to_control_closed(void *arg, enum reason why GS_UNUSED)
{
    struct api_relay *c = arg;

    c->to_control = NULL;
    worker_part_closed(c->worker);
}

static void
on_from_control_closed(void *arg, enum reason why GS_UNUSED)
{
    struct api_relay *c = arg;

    c->from_control = NULL;
    worker_part_closed(c->worker);
}

/* Only `closed` has a callback, because the other events of a mux cannot happen between threads of
 * one process. */
static const struct mux_events to_control_events = { .closed = on_to_control_closed };
static const struct mux_events from_control_events = { .closed = on_from_control_closed };

static struct h2 *
open_mux(struct api_relay *c, int fd, enum h2_role role, const struct mux_events *events)
{
    struct gs_loop *loop = c->worker->loop;
    struct h2 *m =
        mux_new(&(struct mux_options){ .loop = loop,
                                       .role = role,
                                       .events = events,
                                       .arg = c,
                                       .internal = true,
                                       .calls = role == H2_SERVER ? &c->outgoing : NULL });
    struct stream *below = stream_tcp_accept(loop, fd, &h2_sink_ops, m);

    if (!below) {
        mux_free(m);
        return NULL;
    }
    h2_start(m, below);
    return m;
}

struct api_relay *
api_relay_new(struct worker *w, int incoming_fd, int outgoing_fd)
{
    struct api_relay *c = gs_zalloc(sizeof(*c));

    c->worker = w;
    gs_list_init(&c->incoming);
    c->outgoing.begin = begin_outgoing;
    if (incoming_fd >= 0)
        c->to_control = open_mux(c, incoming_fd, H2_CLIENT, &to_control_events);
    if (outgoing_fd >= 0)
        c->from_control = open_mux(c, outgoing_fd, H2_SERVER, &from_control_events);
    return c;
}

bool
api_relay_has_outgoing(const struct api_relay *c)
{
    return c->from_control != NULL;
}

void
api_relay_stop_outgoing(struct api_relay *c)
{
    if (c->from_control)
        h2_abort(c->from_control, REASON_DRAINING);
}

void
api_relay_close(struct api_relay *c)
{
    api_relay_stop_outgoing(c);
    if (c->to_control)
        h2_abort(c->to_control, REASON_DRAINING);
}

bool
api_relay_empty(const struct api_relay *c)
{
    return !c->to_control && !c->from_control;
}

void
api_relay_free(struct api_relay *c)
{
    GS_ASSERT(!c || api_relay_empty(c));
    gs_free(c);
}
