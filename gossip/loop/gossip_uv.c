/* gossip_uv.c - the gossip thread, which drives the core (the protocol logic, which does no I/O).
 * One turn of its loop does these steps, in the order that the core requires:
 *
 *   1. The timer fires. It only requests a turn, because libuv runs timers before it polls.
 *   2. libuv polls. datagrams_uv.c and frames_uv.c read the input, and pass it to the core.
 *   3. The callback of the check handle then does the remaining work:
 *      - it runs the calls from the control thread, and then the core's tick,
 *      - it performs the core's actions, such as sending datagrams and frames,
 *      - it passes the core's events to the control thread, through the ring `up`,
 *      - it arms the timer for the core's next deadline.
 *
 * So packets that arrived while the process was stalled are processed before any timeout. After
 * input was passed to the core, gossip_io_request_turn() starts the idle handle `turn_due`, so that
 * the next poll does not sleep.
 *
 * A call from the control thread is reported as done only when the core has no events left. So the
 * control thread first gets the events that the call has caused, and then the call's result. */
#include "gossip/loop/gossip_uv.h"

#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/fsm.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/ring.h>
#include <gossamer/base/thread.h>

#include "gossip/loop/event_copy.h"

enum {
    DOWN_ITEMS = 256,
    UP_ITEMS = 1024,
    CALLS_PER_TURN = 64,
    /* The control thread handles this many events and results, and then does other work. */
    UPS_PER_WAKE = 256,
    /* The control thread also ends a batch of events after this time, because in a large mesh,
     * handling one event can take a pass over all members. */
    UPS_NS = 10000000,
    /* How many ports are tried in search of one that is free for both UDP and TCP. */
    PORT_TRIES = 64,
};

/* The state of the sockets, which only the gossip thread changes. They are closed while a new
 * process takes over from this one, and when the loop stops. Calls from the control thread still
 * run then, but the core gets no ticks and no packets.
 *
 *   CLOSED ──gossip_loop_resume──▶ OPEN ──gossip_loop_pause──▶ CLOSED */
enum io_state { IO_OPEN, IO_CLOSED, IO_STATES };
static const char *const io_names[] = { "OPEN", "CLOSED" };
static const uint32_t io_moves[] = {
    [IO_OPEN] = GS_FSM_BIT(IO_CLOSED), [IO_CLOSED] = GS_FSM_BIT(IO_OPEN)
};
static const struct gs_fsm_def io_def = { "gossip io", io_names, io_moves, IO_STATES };

/* The state of the loop, as the control thread sees it. To stop, it queues a last call, which
 * closes the sockets. When that call is done, all earlier ones are too, and the gossip thread may
 * end.
 *
 *     RUNNING ──gossip_loop_stop──▶ STOPPING ──last call done──▶ ENDING ──thread ended──▶ ENDED */
enum loop_state { RUNNING, STOPPING, ENDING, ENDED, LOOP_STATES };
static const char *const loop_names[] = { "RUNNING", "STOPPING", "ENDING", "ENDED" };
static const uint32_t loop_moves[] = {
    [RUNNING] = GS_FSM_BIT(STOPPING),
    [STOPPING] = GS_FSM_BIT(ENDING),
    [ENDING] = GS_FSM_BIT(ENDED),
    [ENDED] = 0,
};
static const struct gs_fsm_def loop_def = { "gossip loop", loop_names, loop_moves, LOOP_STATES };

/* A message from the gossip thread to the control thread: either an event or a finished call. */
struct up {
    struct event_copy *event;
    struct gossip_call *done;
};

struct gossip_loop {
    struct gossip_io io; /* The fields from here to `ran` belong to the gossip thread. */
    uv_timer_t timer;
    uint64_t armed_ms; /* deadline for which the timer is armed; UINT64_MAX: not armed */
    uint64_t due_ms;   /* when the timer should fire */
    uint64_t push_ms;  /* events wait until this time: see gossip_event_pause_ms() */
    struct gs_fsm sockets;
    struct datagrams *datagrams;
    struct frames *frames;
    struct gs_list ran; /* finished calls, to be reported after pending events */

    struct gossip_loop_options o;
    pthread_t thread;
    /* Calls from the control thread to the gossip thread, as struct gossip_call *. */
    struct gs_ring *down;
    struct gs_ring *up; /* events and finished calls in the other direction, as struct up */
    struct gs_wake *down_wake, *up_wake, *ended_wake;
    _Atomic bool starved; /* the gossip thread found no room in `up` */
    _Atomic bool finish;  /* no more calls will come: the loop may end */
    /* The control thread holds this lock while it sets `finish` and signals down_wake. Otherwise
     * the gossip thread could see the flag and close down_wake in between. */
    pthread_mutex_t finish_lock;

    struct gs_fsm state;    /* The fields from here on belong to the control thread. */
    struct gs_list waiting; /* calls that did not fit into `down` */
    struct gossip_call last;
    void (*stopped)(void *arg);
    void *stopped_arg;
};

/* ---- sockets ---- */

static gs_err
open_both(const struct gs_addr *addr, bool share, struct gossip_sockets *out, struct gs_why *why)
{
    struct gs_addr bound = *addr;
    int udp = -1, tcp = -1;
    gs_err e = datagrams_bind(addr, share, &udp, why);

    if (e == GS_E_OK)
        e = gs_listen_addr(udp, &bound);
    if (e == GS_E_OK) {
        tcp = gs_listen_tcp(&bound, share, why);
        e = tcp >= 0 ? GS_E_OK : GS_E_IN_USE;
    }
    if (e != GS_E_OK) {
        if (udp >= 0)
            close(udp);
        return e;
    }
    *out = (struct gossip_sockets){ udp, tcp, bound };
    return GS_E_OK;
}

gs_err
gossip_sockets_open(const struct gs_addr *bind, struct gossip_sockets *out, struct gs_why *why)
{
    gs_err e = open_both(bind, false, out, why);

    /* The kernel chose a port that is free for UDP, but it may be in use for TCP. */
    for (int i = 1; e == GS_E_IN_USE && bind->port == 0 && i < PORT_TRIES; i++)
        e = open_both(bind, false, out, why);
    return e;
}

gs_err
gossip_sockets_open_shared(const struct gs_addr *bind, struct gossip_sockets *out,
                           struct gs_why *why)
{
    return open_both(bind, true, out, why);
}

void
gossip_sockets_close(struct gossip_sockets *s)
{
    if (s->udp >= 0)
        close(s->udp);
    if (s->tcp >= 0)
        close(s->tcp);
    *s = (struct gossip_sockets){ -1, -1, { 0 } };
}

/* ---- a turn, on the gossip thread ---- */

static void
on_turn_due(uv_idle_t *h GS_UNUSED)
{
    /* There is nothing to do, because an active idle handle by itself keeps libuv from sleeping in
     * its poll. */
}

void
gossip_io_request_turn(struct gossip_io *io)
{
    uv_idle_start(&io->turn_due, on_turn_due);
}

static void
run_calls(struct gossip_loop *l)
{
    uint64_t wall_ms = gossip_io_wall_ms();
    struct gossip_call *c;

    for (int i = 0; i < CALLS_PER_TURN && gs_ring_take(l->down, &c); i++) {
        if (c->run)
            c->run(c, l->io.core, l->io.loop->now_ms, wall_ms);
        gs_list_push_back(&l->ran, &c->link);
        if (i + 1 == CALLS_PER_TURN)
            gossip_io_request_turn(&l->io); /* there may be more calls */
    }
}

static void
perform(struct gossip_loop *l, const struct gossip_action *a)
{
    switch (a->type) {
    case GOSSIP_SEND:
        datagrams_send(l->datagrams, &a->address, a->bytes);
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
tick_and_perform(struct gossip_loop *l)
{
    struct gossip_io *io = &l->io;
    struct gossip_action a;

    gs_loop_clock(io->loop);
    gossip_clock_us(io->core, io->loop->now_ns / 1000);
    if (io->loop->now_ms >= gossip_deadline_ms(io->core))
        gossip_tick(io->core, io->loop->now_ms);
    while (gossip_next_action(io->core, &a))
        perform(l, &a);
}

/* Does the ring `up` have room? If not, the control thread will wake the gossip thread once it has
 * taken some items. */
static bool
has_room(struct gossip_loop *l)
{
    if (gs_ring_has_room(l->up))
        return true;
    /* Set the flag first, then check again, so that no wake-up is lost. If the control thread makes
     * room before the flag is set, the second check sees that. If it does so later, it finds the
     * flag, because on_up() takes items before it clears the flag. */
    (void)atomic_exchange(&l->starved, true);
    return gs_ring_has_room(l->up);
}

static void
put_up(struct gossip_loop *l, const struct up *u)
{
    bool good = gs_ring_put(l->up, u);

    GS_ASSERT(good); /* has_room() returned true, and this thread is the only producer */
}

/* Events do not wait if the control thread waits for a call, or if no timer would end the pause. */
static bool
holds_events(const struct gossip_loop *l)
{
    return l->io.loop->now_ms < l->push_ms && gs_list_empty(&l->ran) &&
           gs_fsm_is(&l->sockets, IO_OPEN);
}

static void
push_up(struct gossip_loop *l)
{
    struct gossip_event e;
    bool pushed = false;

    if (holds_events(l))
        return;
    while (has_room(l) && gossip_next_event(l->io.core, &e)) {
        put_up(l, &(struct up){ .event = event_copy_new(&e) });
        pushed = true;
    }
    while (!gs_list_empty(&l->ran) && !gossip_has_event(l->io.core) && has_room(l)) {
        struct gs_list *n = gs_list_pop_front(&l->ran);

        put_up(l, &(struct up){ .done = GS_LIST_ENTRY(n, struct gossip_call, link) });
        pushed = true;
    }
    if (pushed)
        gs_wake_send(l->up_wake);
    /* Begin a pause only after the last event. Otherwise the ring is full, and the control thread
     * asks for the rest when it has room. */
    if (gossip_has_event(l->io.core))
        l->push_ms = 0;
    else if (pushed)
        l->push_ms = l->io.loop->now_ms + gossip_event_pause_ms(l->io.core);
}

static void
on_timer(uv_timer_t *t)
{
    struct gossip_loop *l = t->data;
    uint64_t late_us;

    l->armed_ms = UINT64_MAX;
    gs_loop_clock(l->io.loop);
    late_us = l->io.loop->now_ms > l->due_ms ? (l->io.loop->now_ms - l->due_ms) * 1000 : 0;
    if (late_us > atomic_load_explicit(&l->io.n.lag_us, memory_order_relaxed))
        atomic_store_explicit(&l->io.n.lag_us, late_us, memory_order_relaxed);
    gossip_io_request_turn(&l->io);
}

static void
arm(struct gossip_loop *l)
{
    uint64_t at = gossip_deadline_ms(l->io.core);
    uint64_t now;

    if (l->push_ms != 0 && l->push_ms < at && gossip_has_event(l->io.core))
        at = l->push_ms;
    if (at == l->armed_ms)
        return;
    l->armed_ms = at;
    if (at == UINT64_MAX) {
        uv_timer_stop(&l->timer);
        return;
    }
    gs_loop_clock(l->io.loop);
    uv_update_time(gs_loop_uv(l->io.loop));
    now = l->io.loop->now_ms;
    l->due_ms = at > now ? at : now + 1; /* the timeout is at least 1 ms */
    uv_timer_start(&l->timer, on_timer, l->due_ms - now, 0);
}

static void end_io(struct gossip_loop *l);

static void
on_check(uv_check_t *h)
{
    struct gossip_loop *l = h->data;

    if (!uv_is_active((uv_handle_t *)&l->io.turn_due))
        return;
    uv_idle_stop(&l->io.turn_due);
    gs_loop_clock(l->io.loop);
    run_calls(l);
    if (gs_fsm_is(&l->sockets, IO_OPEN))
        tick_and_perform(l);
    push_up(l);
    if (gs_fsm_is(&l->sockets, IO_OPEN))
        arm(l);
    else if (atomic_load(&l->finish))
        end_io(l);
}

static void
on_down(void *arg)
{
    gossip_io_request_turn(&((struct gossip_loop *)arg)->io);
}

/* ---- shutdown, on the gossip thread ---- */

static void
on_closed(uv_handle_t *h)
{
    gossip_io_handle_closed(&((struct gossip_loop *)h->data)->io);
}

void
gossip_io_handle_closed(struct gossip_io *io)
{
    GS_ASSERT(io->handles > 0);
    if (--io->handles == 0)
        io->on_closed(io);
}

static void
on_all_closed(struct gossip_io *io)
{
    struct gossip_loop *l = GS_CONTAINER(io, struct gossip_loop, io);

    if (l->o.shared)
        gs_wake_send(l->ended_wake);
    else
        gs_loop_stop(io->loop); /* thread_main() reports the end */
}

static void
end_io(struct gossip_loop *l)
{
    GS_ASSERT(gs_list_empty(&l->ran));
    (void)pthread_mutex_lock(&l->finish_lock);
    gs_wake_close(l->down_wake); /* the control thread sends no more */
    (void)pthread_mutex_unlock(&l->finish_lock);
    uv_close((uv_handle_t *)&l->timer, on_closed);
    uv_close((uv_handle_t *)&l->io.check, on_closed);
    uv_close((uv_handle_t *)&l->io.turn_due, on_closed);
}

void
gossip_loop_pause(struct gossip_loop *l)
{
    struct gossip_action a;

    if (gs_fsm_is(&l->sockets, IO_CLOSED))
        return;
    /* Send what is queued, which may include the announcement that this node leaves. */
    while (gossip_next_action(l->io.core, &a))
        perform(l, &a);
    gs_fsm_move(&l->sockets, IO_CLOSED);
    uv_timer_stop(&l->timer);
    datagrams_close(l->datagrams);
    frames_close(l->frames);
}

void
gossip_loop_resume(struct gossip_loop *l, const struct gossip_sockets *s)
{
    gs_fsm_move(&l->sockets, IO_OPEN);
    l->armed_ms = UINT64_MAX;
    l->datagrams = datagrams_new(&l->io, s->udp);
    l->frames = frames_new(&l->io, s->tcp);
}

/* The last call. After it, no packets are received or sent. */
static void
run_last(struct gossip_call *c, struct gossip *g GS_UNUSED, uint64_t now_ms GS_UNUSED,
         uint64_t wall_ms GS_UNUSED)
{
    gossip_loop_pause(GS_CONTAINER(c, struct gossip_loop, last));
}

static void *
thread_main(void *arg)
{
    struct gossip_loop *l = arg;

    gs_loop_run(l->io.loop);
    gs_wake_send(l->ended_wake); /* the control thread may free l after this */
    return NULL;
}

/* ---- control thread ---- */

static void
send_waiting(struct gossip_loop *l)
{
    bool sent = false;

    while (!gs_list_empty(&l->waiting)) {
        struct gossip_call *c = GS_LIST_ENTRY(l->waiting.next, struct gossip_call, link);

        if (!gs_ring_has_room(l->down))
            break;                /* on_up() calls this again when calls are done */
        gs_list_remove(&c->link); /* from the next line on, the link belongs to the gossip thread */
        GS_ASSERT(gs_ring_put(l->down, &c));
        sent = true;
    }
    if (sent)
        gs_wake_send(l->down_wake);
}

static void
take_up(struct gossip_loop *l, const struct up *u)
{
    GS_ASSERT(!u->event != !u->done);
    if (u->event) {
        l->o.on_event(l->o.arg, &u->event->e);
        event_copy_free(u->event);
    } else {
        u->done->done(u->done);
    }
}

static void
on_up(void *arg)
{
    struct gossip_loop *l = arg;
    struct up u;
    uint64_t until_ns = gs_clock_ns() + UPS_NS;
    int n = 0;

    while (n < UPS_PER_WAKE && gs_ring_take(l->up, &u)) {
        take_up(l, &u);
        n = gs_clock_ns() < until_ns ? n + 1 : UPS_PER_WAKE;
    }
    if (n == UPS_PER_WAKE)
        gs_wake_send(l->up_wake); /* there may be more items */
    if (!gs_fsm_is(&l->state, RUNNING) && !gs_fsm_is(&l->state, STOPPING))
        return; /* down_wake may have been closed already */
    if (atomic_exchange(&l->starved, false))
        gs_wake_send(l->down_wake);
    send_waiting(l);
}

void
gossip_loop_call(struct gossip_loop *l, struct gossip_call *c)
{
    GS_ASSERT(gs_fsm_is(&l->state, RUNNING));
    GS_ASSERT(c->done);
    gs_list_push_back(&l->waiting, &c->link);
    send_waiting(l);
}

static void
on_last_done(struct gossip_call *c)
{
    struct gossip_loop *l = GS_CONTAINER(c, struct gossip_loop, last);

    GS_ASSERT(gs_list_empty(&l->waiting));
    gs_fsm_move(&l->state, ENDING);
    (void)pthread_mutex_lock(&l->finish_lock);
    atomic_store(&l->finish, true);
    gs_wake_send(l->down_wake);
    (void)pthread_mutex_unlock(&l->finish_lock);
}

void
gossip_loop_stop(struct gossip_loop *l, void (*done)(void *arg), void *arg)
{
    l->stopped = done;
    l->stopped_arg = arg;
    l->last = (struct gossip_call){ .run = run_last, .done = on_last_done };
    gossip_loop_call(l, &l->last);
    gs_fsm_move(&l->state, STOPPING);
}

static void
on_ended(void *arg)
{
    struct gossip_loop *l = arg;

    gs_fsm_move(&l->state, ENDED);
    gs_wake_close(l->up_wake);
    gs_wake_close(l->ended_wake);
    l->stopped(l->stopped_arg); /* the callback may free l, so nothing may follow */
}

/* ---- lifecycle ---- */

struct gossip_loop *
gossip_loop_start(const struct gossip_loop_options *o)
{
    struct gossip_loop *l = gs_zalloc(sizeof(*l));
    struct gossip_io *io = &l->io;
    uv_loop_t *uv;

    l->o = *o;
    io->loop = o->shared ? o->shared : gs_loop_new("gossip", o->seed);
    io->core = o->core;
    io->bound = o->sockets.bound;
    io->on_closed = on_all_closed;
    uv = gs_loop_uv(io->loop);
    uv_timer_init(uv, &l->timer);
    uv_check_init(uv, &io->check);
    uv_idle_init(uv, &io->turn_due);
    l->timer.data = io->check.data = io->turn_due.data = l;
    io->handles = 3;
    uv_check_start(&io->check, on_check);
    gs_fsm_init(&l->sockets, &io_def, IO_CLOSED);
    gs_fsm_init(&l->state, &loop_def, RUNNING);
    gs_list_init(&l->ran);
    gs_list_init(&l->waiting);
    (void)pthread_mutex_init(&l->finish_lock, NULL);
    l->down = gs_ring_new(DOWN_ITEMS, sizeof(struct gossip_call *));
    l->up = gs_ring_new(UP_ITEMS, sizeof(struct up));
    l->down_wake = gs_wake_new(io->loop, on_down, l);
    l->up_wake = gs_wake_new(o->control, on_up, l);
    l->ended_wake = gs_wake_new(o->control, on_ended, l);
    if (o->sockets.udp >= 0)
        gossip_loop_resume(l, &o->sockets);
    gossip_io_request_turn(io); /* the core may already have actions */
    if (!o->shared)
        gs_thread_start(&l->thread, thread_main, l);
    return l;
}

static void
drop_events(struct gs_ring *up)
{
    struct up u;

    while (gs_ring_take(up, &u)) {
        GS_ASSERT(u.event); /* only events remain, because all calls are done */
        event_copy_free(u.event);
    }
}

void
gossip_loop_free(struct gossip_loop *l)
{
    if (!l)
        return;
    GS_ASSERT(gs_fsm_is(&l->state, ENDED));
    if (!l->o.shared) {
        GS_ASSERT(pthread_join(l->thread, NULL) == 0);
        gs_loop_free(l->io.loop);
    }
    drop_events(l->up);
    gs_ring_free(l->up);
    gs_ring_free(l->down);
    gossip_free(l->o.core);
    (void)pthread_mutex_destroy(&l->finish_lock);
    gs_free(l);
}

void
gossip_loop_counters(const struct gossip_loop *l, struct gossip_loop_counters *out)
{
    *out = (struct gossip_loop_counters){
        .datagrams_dropped = atomic_load_explicit(&l->io.n.datagrams_dropped, memory_order_relaxed),
        .datagrams_failed = atomic_load_explicit(&l->io.n.datagrams_failed, memory_order_relaxed),
        .unreachable = atomic_load_explicit(&l->io.n.unreachable, memory_order_relaxed),
        .streams_refused = atomic_load_explicit(&l->io.n.streams_refused, memory_order_relaxed),
        .frames_refused = atomic_load_explicit(&l->io.n.frames_refused, memory_order_relaxed),
    };
}

uint64_t
gossip_loop_lag_us(struct gossip_loop *l)
{
    return atomic_exchange_explicit(&l->io.n.lag_us, 0, memory_order_relaxed);
}
