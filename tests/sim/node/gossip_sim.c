/* gossip_sim.c - gossip_loop.h for simulated machines. The core runs on the loop of its node.
 *
 *     datagram, frame, call, deadline ─▶ the core ─▶ a turn: calls ▶ tick ▶ actions ▶ events
 *                                                                             │         │
 *                                                 udp.h, frames_sim.c ◀───────┘         └─▶ control
 *
 * As in gossip_uv.c, done() of a call follows the events that came before it. */
#include "tests/sim/node/gossip_sim.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/listener.h>

#include "gossip/loop/event_copy.h"
#include "tests/sim/node/frames_sim.h"
#include "tests/sim/path/listener_sim.h"
#include "tests/sim/path/udp.h"

struct up { /* either an event or a finished call */
    struct gs_list link;
    struct event_copy *event;
    struct gossip_call *done;
};

struct gossip_loop {
    struct gossip_loop_options o;
    struct gs_loop *loop;
    struct news turn, heard;
    struct gs_timer timer;
    struct udp *udp; /* NULL: closed */
    int udp_fd;
    struct frames *frames;
    uint32_t open; /* frames, and one until the last call is done */
    struct gs_list calls, ran, ups;
    struct gossip_call last;
    void (*stopped)(void *arg);
    void *stopped_arg;
};

/* ---- sockets ---- */

static void
close_udp(void *udp)
{
    udp_close(udp);
}

gs_err
gossip_sockets_open(const struct gs_addr *bind, struct gossip_sockets *out, struct gs_why *why)
{
    struct udp *udp = udp_open(bind);
    int tcp;

    if (!udp)
        return gs_refuse(why, GS_E_IN_USE, "cannot listen on that port (UDP)");
    tcp = gs_listen_tcp(bind, false, why);
    if (tcp < 0) {
        udp_close(udp);
        return GS_E_IN_USE;
    }
    *out = (struct gossip_sockets){ fd_of(close_udp, udp), tcp, *bind };
    return GS_E_OK;
}

gs_err
gossip_sockets_open_shared(const struct gs_addr *bind, struct gossip_sockets *out,
                           struct gs_why *why)
{
    return gossip_sockets_open(bind, out, why);
}

void
gossip_sockets_close(struct gossip_sockets *s)
{
    if (s->udp >= 0)
        gs_fd_close(s->udp);
    if (s->tcp >= 0)
        gs_fd_close(s->tcp);
    *s = (struct gossip_sockets){ -1, -1, { 0 } };
}

/* ---- gossip thread ---- */

static void
fed(void *arg)
{
    struct gossip_loop *l = arg;

    loop_news(l->loop, &l->turn);
}

static void
came(void *arg, const struct gs_addr *from, struct gs_slice bytes)
{
    struct gossip_loop *l = arg;
    struct trace_line line = { .at_ns = machines.now_ns,
                               .host = loop_machine(l->loop)->index,
                               .subject = machine_at(from) ? machine_at(from)->index : TRACE_NOBODY,
                               .what = "packet",
                               .a = bytes.len };

    trace_packet(&machines.trace, &line, bytes);
    gossip_clock_us(l->o.core, l->loop->now_ns / 1000);
    gossip_recv(l->o.core, l->loop->now_ms, gs_clock_wall_ms(), from, bytes);
    fed(l);
}

static void
bounced(void *arg, const struct gs_addr *to)
{
    struct gossip_loop *l = arg;

    gossip_unreachable(l->o.core, l->loop->now_ms, to);
    fed(l);
}

static void
run_calls(struct gossip_loop *l)
{
    struct gs_list *n;

    while ((n = gs_list_pop_front(&l->calls))) {
        struct gossip_call *c = GS_LIST_ENTRY(n, struct gossip_call, link);

        if (c->run)
            c->run(c, l->o.core, l->loop->now_ms, gs_clock_wall_ms());
        gs_list_push_back(&l->ran, &c->link);
    }
}

static void
act(struct gossip_loop *l, const struct gossip_action *a)
{
    switch (a->type) {
    case GOSSIP_SEND:
        udp_send(l->udp, &a->address, a->bytes);
        break;
    case GOSSIP_STREAM_OPEN:
        frames_open(l->frames, a->stream, &a->address);
        break;
    case GOSSIP_STREAM_SEND:
        frames_send(l->frames, a->stream, a->bytes);
        break;
    case GOSSIP_STREAM_CLOSE:
        frames_end(l->frames, a->stream);
        break;
    }
}

static void
act_all(struct gossip_loop *l)
{
    struct gossip_action a;

    while (gossip_next_action(l->o.core, &a))
        act(l, &a);
}

static void
tell(struct gossip_loop *l, struct event_copy *event, struct gossip_call *done)
{
    struct up *u = gs_zalloc(sizeof(*u));

    u->event = event;
    u->done = done;
    gs_list_init(&u->link);
    gs_list_push_back(&l->ups, &u->link);
    loop_news(l->loop, &l->heard);
}

static void
arm(struct gossip_loop *l)
{
    uint64_t at_ms = gossip_deadline_ms(l->o.core);

    gs_loop_disarm(l->loop, &l->timer);
    if (at_ms != UINT64_MAX)
        gs_loop_arm(l->loop, &l->timer, at_ms > l->loop->now_ms ? at_ms - l->loop->now_ms : 1);
}

static void
on_turn(struct news *n)
{
    struct gossip_loop *l = GS_CONTAINER(n, struct gossip_loop, turn);
    struct gossip_event e;
    struct gs_list *c;

    run_calls(l);
    if (l->udp) {
        gossip_clock_us(l->o.core, l->loop->now_ns / 1000);
        if (l->loop->now_ms >= gossip_deadline_ms(l->o.core))
            gossip_tick(l->o.core, l->loop->now_ms);
        act_all(l);
        arm(l);
    }
    while (gossip_next_event(l->o.core, &e))
        tell(l, event_copy_new(&e), NULL);
    while ((c = gs_list_pop_front(&l->ran)))
        tell(l, NULL, GS_LIST_ENTRY(c, struct gossip_call, link));
}

static void
on_timer(struct gs_timer *t)
{
    fed(GS_CONTAINER(t, struct gossip_loop, timer));
}

/* ---- control thread ---- */

static void
on_heard(struct news *n)
{
    struct gossip_loop *l = GS_CONTAINER(n, struct gossip_loop, heard);
    struct gs_list now;
    struct gs_list *first;

    gs_list_init(&now);
    gs_list_splice(&now, &l->ups);
    while ((first = gs_list_pop_front(&now))) {
        struct up u = *GS_LIST_ENTRY(first, struct up, link);

        gs_free(GS_LIST_ENTRY(first, struct up, link));
        if (u.event)
            l->o.on_event(l->o.arg, &u.event->e);
        else
            u.done->done(u.done);
        event_copy_free(u.event);
    }
}

void
gossip_loop_call(struct gossip_loop *l, struct gossip_call *c)
{
    GS_ASSERT(!l->stopped);
    gs_list_push_back(&l->calls, &c->link);
    fed(l);
}

/* ---- start and stop ---- */

static void
on_part_closed(void *arg)
{
    struct gossip_loop *l = arg;

    if (--l->open == 0)
        l->stopped(l->stopped_arg);
}

void
gossip_loop_pause(struct gossip_loop *l)
{
    if (!l->udp)
        return;
    act_all(l); /* it may include a leave message */
    gs_loop_disarm(l->loop, &l->timer);
    udp_stop_reading(l->udp, l->loop);
    gs_fd_close(l->udp_fd);
    l->udp = NULL;
    frames_close(l->frames, on_part_closed, l);
}

void
gossip_loop_resume(struct gossip_loop *l, const struct gossip_sockets *s)
{
    l->udp_fd = s->udp;
    l->udp = fd_object(s->udp);
    udp_read(l->udp, l->loop, &(struct udp_events){ came, bounced, l });
    l->frames = frames_new(l->loop, s->tcp, &(struct frames_events){ l->o.core, fed, l });
    l->open++;
}

static void
run_last(struct gossip_call *c, struct gossip *g, uint64_t now_ms, uint64_t wall_ms)
{
    (void)g;
    (void)now_ms;
    (void)wall_ms;
    gossip_loop_pause(GS_CONTAINER(c, struct gossip_loop, last));
}

static void
on_last_done(struct gossip_call *c)
{
    on_part_closed(GS_CONTAINER(c, struct gossip_loop, last));
}

void
gossip_loop_stop(struct gossip_loop *l, void (*done)(void *arg), void *arg)
{
    l->last = (struct gossip_call){ .run = run_last, .done = on_last_done };
    gossip_loop_call(l, &l->last);
    l->stopped = done;
    l->stopped_arg = arg;
}

struct gossip_loop *
gossip_loop_start(const struct gossip_loop_options *o)
{
    struct gossip_loop *l = gs_zalloc(sizeof(*l));

    GS_ASSERT(o->shared); /* --threads 1 */
    l->o = *o;
    l->loop = o->shared;
    l->turn.look = on_turn;
    l->heard.look = on_heard;
    gs_list_init(&l->turn.link);
    gs_list_init(&l->heard.link);
    gs_list_init(&l->calls);
    gs_list_init(&l->ran);
    gs_list_init(&l->ups);
    gs_timer_init(&l->timer, on_timer);
    l->open = 1;
    if (o->sockets.udp >= 0)
        gossip_loop_resume(l, &o->sockets);
    fed(l); /* the core may have output already */
    return l;
}

void
gossip_loop_free(struct gossip_loop *l)
{
    struct gs_list *n;

    if (!l)
        return;
    gs_list_remove(&l->turn.link);
    gs_list_remove(&l->heard.link);
    while ((n = gs_list_pop_front(&l->ups))) {
        event_copy_free(GS_LIST_ENTRY(n, struct up, link)->event);
        gs_free(GS_LIST_ENTRY(n, struct up, link));
    }
    gossip_free(l->o.core);
    gs_free(l);
}

void
gossip_loop_counters(const struct gossip_loop *l, struct gossip_loop_counters *out)
{
    (void)l;
    *out = (struct gossip_loop_counters){ 0 };
}

uint64_t
gossip_loop_lag_us(struct gossip_loop *l)
{
    (void)l;
    return 0;
}

struct gossip *
gossip_sim_core(struct gossip_loop *l)
{
    return l->o.core;
}

/* ---- a full store ---- */

uint16_t gossip_sim_refused_kind;

typeof(gossip_put) __real_gossip_put, __wrap_gossip_put;
typeof(gossip_check_room) __wrap_gossip_check_room;

gs_err
__wrap_gossip_check_room(struct gossip *g, const struct gossip_op *ops, size_t n,
                         struct gs_why *why)
{
    (void)g;
    for (size_t i = 0; i < n; i++) {
        if (ops[i].kind == gossip_sim_refused_kind)
            return gs_refuse(why, GS_E_LIMIT, "the record store is full");
    }
    return GS_E_OK;
}

gs_err
__wrap_gossip_put(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, const struct gossip_op *ops,
                  size_t n, struct gossip_put_result *results, struct gs_why *why)
{
    gs_err e = __wrap_gossip_check_room(g, ops, n, why);

    return e != GS_E_OK ? e : __real_gossip_put(g, now_ms, wall_ms, ops, n, results, why);
}
