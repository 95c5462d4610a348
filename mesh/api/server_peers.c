/* server_peers.c - serves the admin API to other nodes. routes.def has the allowed requests. */
#include "mesh/api/server_peers.h"
#include "mesh/api/server.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/mux.h>

#define BURST_NS UINT64_C(100000000) /* of work without a rest, after an idle time */
#define REMEMBERED_FACTOR 16 /* a turn counts against its origin for so many times its length */

struct peer_conn {
    struct gs_list link;
    struct admin_peers *peers;
    struct h2 *mux;
};

static void
on_closed(void *arg, enum reason why)
{
    struct peer_conn *c = arg;
    struct admin_peers *p = c->peers;

    (void)why;
    gs_list_remove(&c->link);
    gs_free(c);
    if (gs_list_empty(&p->conns))
        gs_loop_disarm(p->loop, &p->next_turn);
    p->ended(p->arg);
}

/* The worker opens no streams of its own. */
static const struct mux_events events = { .closed = on_closed };

/* ---- turns ---- */

static void
run_turn(struct admin_peers *p, struct admin_turn *t)
{
    uint64_t *used_ns = &p->used_until_ns[t->origin], began_ns = gs_clock_ns(), took_ns;

    t->run(t);
    took_ns = gs_clock_ns() - began_ns;
    if (p->rest_until_ns + BURST_NS < began_ns)
        p->rest_until_ns = began_ns - BURST_NS;
    p->rest_until_ns += 2 * took_ns;
    *used_ns = (*used_ns > began_ns ? *used_ns : began_ns) + REMEMBERED_FACTOR * took_ns;
}

static void
on_next_turn(struct gs_timer *timer)
{
    struct admin_peers *p = GS_CONTAINER(timer, struct admin_peers, next_turn);

    while (!gs_list_empty(&p->turns)) {
        uint64_t now_ns = gs_clock_ns();
        struct admin_turn *next = GS_LIST_ENTRY(p->turns.next, struct admin_turn, link);

        if (now_ns < p->rest_until_ns) {
            gs_loop_arm(p->loop, timer, (p->rest_until_ns - p->loop->now_ns) / 1000000 + 1);
            return;
        }
        GS_LIST_EACH(n, &p->turns) {
            struct admin_turn *t = GS_LIST_ENTRY(n, struct admin_turn, link);

            if (p->used_until_ns[t->origin] < p->used_until_ns[next->origin])
                next = t;
        }
        gs_list_remove(&next->link);
        run_turn(p, next);
    }
}

void
admin_peers_take_turn(struct admin_peers *p, struct admin_turn *t)
{
    gs_list_push_back(&p->turns, &t->link);
    if (!gs_timer_armed(&p->next_turn))
        on_next_turn(&p->next_turn);
}

uint32_t
admin_peers_cut_origin(struct gs_slice *authority)
{
    ptrdiff_t at = gs_slice_find(*authority, '+');
    uint64_t origin;

    if (at < 0 || !gs_slice_to_u64(gs_slice_head(*authority, (size_t)at), &origin))
        return 0;
    *authority = gs_slice_from(*authority, (size_t)at + 1);
    return origin % ADMIN_ORIGINS;
}

bool
admin_peers_cut_role(struct gs_slice *authority, struct admin_limited *out)
{
    struct gs_slice role = GS_SLICE_NONE, id, principal;

    *out = (struct admin_limited){ .principal = 0 };
    if (gs_slice_cut(authority, '+', &role) && gs_slice_eq(role, GS_SLICE("full")))
        return false;
    if (gs_slice_cut(&role, '.', &id) && gs_id_parse(&out->id, id) == GS_E_OK &&
        gs_slice_cut(&role, '.', &principal) && gs_slice_to_u64(principal, &out->principal))
        (void)!gs_addr_parse_ip(&out->address, role);
    return true;
}

/* ---- connections ---- */

void
admin_peers_init(struct admin_peers *p)
{
    gs_list_init(&p->turns);
    gs_timer_init(&p->next_turn, on_next_turn);
    gs_list_init(&p->conns);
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

/* One origin can fill the room. So beyond it, each origin may have one more response that waits. */
bool
admin_peers_may_respond(struct admin_peers *p, uint32_t origin)
{
    size_t bytes = 0;

    GS_LIST_EACH(n, &p->conns)
        bytes += h2_usage(GS_LIST_ENTRY(n, struct peer_conn, link)->mux).bytes;
    if (bytes < ADMIN_HELD_BYTES)
        return true;
    if (bytes >= 4 * ADMIN_HELD_BYTES || p->loop->now_ms < p->extra_until_ms[origin])
        return false;
    p->extra_until_ms[origin] = p->loop->now_ms + CALL_READ_MS;
    return true;
}
