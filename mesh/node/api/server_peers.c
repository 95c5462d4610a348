/* server_peers.c - serves the admin API to other nodes, and shares the control thread among them.
 *
 *     other node ─▶ worker ─▶ socket pair ─▶ queue of its origin ─▶ turn ─▶ handler (routes.def)
 *
 * A turn is one call of a handler. Two rules keep a flood of requests from starving other work.
 * First, the thread rests from turns for as long as they have taken, so they get at most half of
 * its time. Second, the next turn goes to the origin that has recently used the least time. */
#include "mesh/node/api/server_peers.h"
#include "mesh/node/api/server.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/mux.h>
#include <gossamer/limits/requests.h>

/* A turn is one call of a handler for another node's request. After an idle time, turns may run
 * back to back for about this long. Then the thread pauses between them. */
#define BURST_NS UINT64_C(20000000)
/* After each call of a handler (a turn), this many times its duration is added to the sender's
 * used_until_ns. The sender with the lowest value is served next. */
#define REMEMBERED_FACTOR 16

struct peer_conn {
    struct gs_list link;
    struct admin_peers *peers;
    struct h2 *mux;
};

static void
on_closed(void *arg, enum reason why GS_UNUSED)
{
    struct peer_conn *c = arg;
    struct admin_peers *p = c->peers;

    gs_list_remove(&c->link);
    gs_free(c);
    p->ended(p->arg);
}

/* No `opened` callback is needed, because the worker sends only ordinary HTTP requests on this
 * connection. */
static const struct mux_events events = { .closed = on_closed };

/* ---- turns ---- */

static void
run_turn(struct admin_peers *p, struct admin_turn *t)
{
    uint64_t *used_ns = &p->origins[t->origin].used_until_ns, began_ns = gs_clock_ns(), took_ns;

    t->run(t);
    took_ns = gs_clock_ns() - began_ns;
    if (p->rest_until_ns + BURST_NS < began_ns)
        p->rest_until_ns = began_ns - BURST_NS;
    p->rest_until_ns += 2 * took_ns;
    *used_ns = (*used_ns > began_ns ? *used_ns : began_ns) + REMEMBERED_FACTOR * took_ns;
}

/* Returns the origin (the queue of one sender's requests) that is served next, which is the one
 * that has used the least time. Returns NULL if no request waits. */
static struct admin_origin *
next_origin(struct admin_peers *p)
{
    struct admin_origin *next = NULL;

    for (struct admin_origin *o = p->origins; o < p->origins + GS_COUNT(p->origins); o++) {
        if (!gs_list_empty(&o->turns) && (!next || o->used_until_ns < next->used_until_ns))
            next = o;
    }
    return next;
}

static void
on_next_turn(struct gs_timer *timer)
{
    struct admin_peers *p = GS_CONTAINER(timer, struct admin_peers, next_turn);
    struct admin_origin *o;

    while ((o = next_origin(p))) {
        if (gs_clock_ns() < p->rest_until_ns) {
            gs_loop_arm(p->loop, timer, (p->rest_until_ns - p->loop->now_ns) / 1000000 + 1);
            return;
        }
        run_turn(p, GS_LIST_ENTRY(gs_list_pop_front(&o->turns), struct admin_turn, link));
    }
}

static void
on_queued(struct gs_defer *d)
{
    struct admin_peers *p = GS_CONTAINER(d, struct admin_peers, queued);

    if (!gs_timer_armed(&p->next_turn))
        on_next_turn(&p->next_turn);
}

void
admin_peers_take_turn(struct admin_peers *p, struct admin_turn *t)
{
    gs_list_push_back(&p->origins[t->origin].turns, &t->link);
    on_queued(&p->queued);
}

void
admin_peers_queue_turn(struct admin_peers *p, struct admin_turn *t)
{
    if (gs_list_linked(&t->link))
        return;
    gs_list_push_back(&p->origins[t->origin].turns, &t->link);
    gs_loop_defer(p->loop, &p->queued);
}

bool
admin_peers_cut_sender(struct gs_slice *authority, uint32_t *origin, struct admin_limited *out)
{
    struct gs_slice number = GS_SLICE_NONE, role = GS_SLICE_NONE, id, principal;
    uint64_t hash = 0;

    *out = (struct admin_limited){ .principal = 0 };
    if (gs_slice_cut(authority, '+', &number))
        (void)gs_slice_to_u64(number, &hash);
    *origin = hash % (ADMIN_ORIGINS / 2);
    if (gs_slice_cut(authority, '+', &role) && gs_slice_eq(role, GS_SLICE("full")))
        return false;
    *origin += ADMIN_ORIGINS / 2;
    if (gs_slice_cut(&role, '.', &id) && gs_id_parse(&out->id, id) == GS_E_OK &&
        gs_slice_cut(&role, '.', &principal) && gs_slice_to_u64(principal, &out->principal))
        (void)!gs_addr_parse_ip(&out->address, role);
    return true;
}

/* ---- connections ---- */

void
admin_peers_init(struct admin_peers *p)
{
    for (size_t i = 0; i < GS_COUNT(p->origins); i++)
        gs_list_init(&p->origins[i].turns);
    gs_timer_init(&p->next_turn, on_next_turn);
    gs_defer_init(&p->queued, on_queued);
    gs_list_init(&p->conns);
}

void
admin_peers_fini(struct admin_peers *p)
{
    GS_ASSERT(!next_origin(p));
    gs_loop_disarm(p->loop, &p->next_turn);
    gs_defer_cancel(&p->queued);
}

void
admin_peers_serve(struct admin_peers *p, int fd)
{
    struct peer_conn *c = gs_zalloc(sizeof(*c));
    struct stream *below;

    c->peers = p;
    c->mux = mux_new(&(struct mux_options){ .loop = p->loop,
                                            .role = H2_SERVER,
                                            .events = &events,
                                            .arg = c,
                                            .calls = p->handler,
                                            .internal = true });
    below = stream_tcp_accept(p->loop, fd, &h2_sink_ops, c->mux);
    if (!below) {
        mux_free(c->mux);
        gs_free(c);
        return;
    }
    h2_start(c->mux, below);
    gs_list_push_back(&p->conns, &c->link);
}

void
admin_peers_abort(struct admin_peers *p)
{
    GS_LIST_EACH_SAFE(n, &p->conns)
        h2_abort(GS_LIST_ENTRY(n, struct peer_conn, link)->mux, REASON_DRAINING);
}

/* Responses that other nodes have not read yet may take `room` bytes in all. A single origin could
 * fill that room and lock out all others. So when the room is full, each origin still gets one
 * response every CALL_READ_MS, until four times the room is in use. If the origin is the invite of
 * limited nodes, both limits are half as high, which leaves the rest to full nodes. */
bool
admin_peers_may_respond(struct admin_peers *p, uint32_t origin)
{
    size_t bytes = 0, room = origin < ADMIN_ORIGINS / 2 ? ADMIN_HELD_BYTES : ADMIN_HELD_BYTES / 2;
    uint64_t *extra_until_ms = &p->origins[origin].extra_until_ms;

    GS_LIST_EACH(n, &p->conns)
        bytes += h2_usage(GS_LIST_ENTRY(n, struct peer_conn, link)->mux).bytes;
    if (bytes < room)
        return true;
    if (bytes >= 4 * room || p->loop->now_ms < *extra_until_ms)
        return false;
    *extra_until_ms = p->loop->now_ms + CALL_READ_MS;
    return true;
}
