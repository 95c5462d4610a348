/* loop_uv.c - runs an event loop on epoll and libuv. One turn of the loop has these steps, where
 * "settle" runs deferred calls and flushes streams (gs_loop_settle()):
 *
 *     settle ─▶ epoll: events feed streams and defers ─▶ libuv ─▶ timers ─▶ settle ─▶ closing
 *
 * Streams and listeners are in this file's epoll set. libuv does the rest, and its own epoll set is
 * a member of ours. So libuv runs only in turns in which it has something to do.
 *
 * Timers run after the poll. So input that arrived while the loop or the machine was paused is read
 * before a timeout counts. Otherwise thousands of connects that succeeded in time would fail. */
#include "mesh/base/os/loop_uv.h"

#include <stdatomic.h>
#include <sys/epoll.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/pulse.h>
#include <gossamer/limits/io.h>

#include "mesh/base/os/socket_memory.h"

#define EVENTS_MAX 1024
/* If a poll returns EVENTS_MAX events, more may be ready, so timers wait for the next turn. They
 * wait for at most this many turns in a row. */
#define FULL_TURNS_MAX 48

/* ---- polling ---- */

static uint32_t
epoll_events(int events)
{
    uint32_t wanted = 0;

    if (events & UV_READABLE)
        wanted |= EPOLLIN;
    if (events & UV_WRITABLE)
        wanted |= EPOLLOUT;
    if (events & UV_DISCONNECT)
        wanted |= EPOLLRDHUP;
    if (events & UV_PRIORITIZED)
        wanted |= EPOLLPRI;
    return wanted;
}

bool
gs_poll_set(struct gs_loop *l, struct gs_poll *p, int events)
{
    struct gs_loop_uv *uv = gs_loop_uv_of(l);
    struct epoll_event e = { epoll_events(events), { .ptr = p } };
    int op = EPOLL_CTL_MOD;

    if (p->events == events)
        return true;
    if (p->events == 0)
        op = EPOLL_CTL_ADD;
    else if (events == 0)
        op = EPOLL_CTL_DEL;
    if (epoll_ctl(uv->epoll_fd, op, p->fd, &e) != 0) {
        GS_ASSERT(op == EPOLL_CTL_ADD);
        return false;
    }
    uv->polls += (uint32_t)((op == EPOLL_CTL_ADD) - (op == EPOLL_CTL_DEL));
    p->events = (uint8_t)events;
    /* The last epoll_wait() did not ask for the new events, so its result shows nothing about them.
     * Mark the socket as if it had had an event, so that gs_poll_was_quiet() returns false. */
    p->poll_number = uv->poll_number;
    return true;
}

bool
gs_poll_was_quiet(struct gs_loop *l, const struct gs_poll *p)
{
    const struct gs_loop_uv *uv = gs_loop_uv_of(l);

    return uv->is_poll_complete && (p->events & UV_READABLE) && p->poll_number != uv->poll_number;
}

void
gs_poll_close(struct gs_loop *l, struct gs_poll *p)
{
    (void)!gs_poll_set(l, p, 0);
    gs_list_push_back(&gs_loop_uv_of(l)->closed, &p->link);
}

static int
events_from_epoll(uint32_t found)
{
    int events = 0;

    if (found & EPOLLIN)
        events |= UV_READABLE;
    if (found & EPOLLOUT)
        events |= UV_WRITABLE;
    if (found & EPOLLRDHUP)
        events |= UV_DISCONNECT;
    if (found & EPOLLPRI)
        events |= UV_PRIORITIZED;
    return events;
}

/* Passes epoll's events to the socket's callback, but only those that it still waits for. An
 * earlier callback of the same turn may have changed that. */
static void
report(struct gs_loop *l, struct gs_poll *p, uint32_t found)
{
    int events = events_from_epoll(found);

    events &= p->events;
    if (p->events != 0 && (found & EPOLLERR) && !(events & UV_PRIORITIZED)) {
        (void)!gs_poll_set(l, p, 0);
        p->ready(p, UV_EBADF, 0);
        return;
    }
    if (events == 0 && (found & EPOLLHUP))
        events = p->events;
    if (events != 0)
        p->ready(p, 0, events);
}

static void
run_closed(struct gs_loop_uv *uv)
{
    struct gs_list now, *n;

    gs_list_init(&now);
    gs_list_splice(&now, &uv->closed);
    while ((n = gs_list_pop_front(&now))) {
        struct gs_poll *p = GS_LIST_ENTRY(n, struct gs_poll, link);

        p->closed(p);
    }
}

/* ---- a turn ---- */

static void
run_if_due(struct gs_loop *l, struct gs_timer *t)
{
    if (!t || !gs_timer_armed(t) || t->due_ms > l->now_ms)
        return;
    gs_loop_disarm(l, t);
    t->fire(t);
}

/* Interrupts a long turn of the loop between two events, to run the timers of the overload manager
 * and to free what has been closed. A turn with hundreds of handshakes, for example, can take a
 * second. Without the interruption, the kernel's buffers would fill in that time, and freed memory
 * would stay in the heap. `rest` has the events that have not been handled yet. */
static void
end_slice(struct gs_loop_uv *uv, struct epoll_event *rest, int count)
{
    struct gs_loop *l = &uv->loop;

    /* This turn has taken long, so gs_poll_was_quiet() must no longer rely on the results of the
     * last epoll_wait(). */
    uv->is_poll_complete = false;
    run_if_due(l, &l->socket_timer);
    run_if_due(l, l->trim_timer);
    gs_loop_settle(l);
    for (struct epoll_event *e = rest; e < rest + count; e++) {
        if (e->events != 0 && e->data.ptr && ((struct gs_poll *)e->data.ptr)->events == 0)
            e->events = 0; /* skip this event, because run_closed() may free its struct gs_poll */
    }
    run_closed(uv);
    gs_loop_settle(l);
}

/* Waits for events and handles them. Returns their number, or -1 if a signal came first. Sets
 * *for_libuv if libuv has events to handle. */
static int
poll_once(struct gs_loop_uv *uv, int wait_ms, bool *for_libuv)
{
    struct epoll_event events[EVENTS_MAX] GS_UNINITIALIZED;
    struct gs_loop *l = &uv->loop;
    int count = epoll_wait(uv->epoll_fd, events, EVENTS_MAX, wait_ms);
    uint64_t woke_ms;

    if (count > 1)
        gs_loop_clock(l);
    woke_ms = l->now_ms;
    l->late_ms = 0;
    uv->poll_number++;
    uv->is_poll_complete = count >= 0 && count < EVENTS_MAX;
    for (int i = 0; i < count; i++) {
        if (events[i].data.ptr)
            ((struct gs_poll *)events[i].data.ptr)->poll_number = uv->poll_number;
    }
    for (int i = 0; i < count; i++) {
        gs_pulse_beat();
        if (events[i].events == 0)
            continue;
        if (events[i].data.ptr)
            report(l, events[i].data.ptr, events[i].events);
        else
            *for_libuv = true;
        if (count > 1 && l->now_ms - woke_ms >= l->late_ms + LOOP_SLICE_MS) {
            l->late_ms = l->now_ms - woke_ms;
            end_slice(uv, events + i + 1, count - i - 1);
        }
    }
    return count;
}

/* Runs the timers that were due before the poll. A timer that has become due since then waits for
 * the next turn, because input that would stop it may not have been read yet. */
static void
run_timers(struct gs_loop_uv *uv, uint64_t due_ms, uint64_t polled_ms)
{
    struct gs_loop *l = &uv->loop;

    if (due_ms > 0 && (polled_ms - due_ms) * 1000 > l->lag_max_us)
        l->lag_max_us = (polled_ms - due_ms) * 1000;
    uv->full_turns = 0;
    gs_loop_clock(l);
    gs_wheel_advance(&l->wheel, polled_ms);
}

/* Returns the time until libuv has work to do, or UINT64_MAX. Only the gossip thread has timers in
 * libuv. */
static uint64_t
libuv_wait_ms(uv_loop_t *uv)
{
    int ms = uv_backend_timeout(uv);

    if (ms > 0) {
        uv_update_time(uv);
        ms = uv_backend_timeout(uv);
    }
    return ms < 0 ? UINT64_MAX : (uint64_t)ms;
}

/* Records the most processor time that a turn has taken. Reading the processor clock costs a system
 * call, so turns of less than a millisecond are measured together. */
static void
time_turn(struct gs_loop_uv *uv)
{
    uint64_t now_ns = gs_clock_ns(), cpu_us;
    struct timespec t;

    if (now_ns - uv->timed_ns < 1000000 || clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t) != 0)
        return;
    cpu_us = (uint64_t)t.tv_sec * 1000000 + (uint64_t)t.tv_nsec / 1000;
    if (uv->timed_ns != 0 && cpu_us - uv->cpu_us > uv->loop.turn_max_us)
        uv->loop.turn_max_us = cpu_us - uv->cpu_us;
    uv->timed_ns = now_ns;
    uv->cpu_us = cpu_us;
}

bool
gs_loop_turn(struct gs_loop *l, bool may_wait)
{
    struct gs_loop_uv *uv = gs_loop_uv_of(l);
    uint64_t due_ms, polled_ms, wait_ms, libuv_ms;
    bool libuv_lives, for_libuv, has_due_timers;
    int count;

    gs_loop_settle(l);
    libuv_lives = uv_loop_alive(&uv->uv);
    if (!libuv_lives && uv->polls == 0 && gs_list_empty(&uv->closed))
        return false;
    libuv_ms = libuv_lives ? libuv_wait_ms(&uv->uv) : UINT64_MAX;
    for_libuv = libuv_ms == 0;
    due_ms = uv->stopping ? UINT64_MAX : gs_wheel_next_ms(&l->wheel);
    gs_loop_clock(l);
    polled_ms = l->now_ms;
    wait_ms = due_ms > polled_ms ? due_ms - polled_ms : 0;
    wait_ms = libuv_ms < wait_ms ? libuv_ms : wait_ms;
    if (!may_wait || !gs_list_empty(&uv->closed))
        wait_ms = 0;
    count = poll_once(uv, wait_ms < GS_PULSE_MS ? (int)wait_ms : GS_PULSE_MS, &for_libuv);
    if (for_libuv)
        (void)uv_run(&uv->uv, UV_RUN_NOWAIT);
    has_due_timers = due_ms <= polled_ms && !uv->stopping;
    if (has_due_timers && count >= 0 && (count < EVENTS_MAX || ++uv->full_turns > FULL_TURNS_MAX))
        run_timers(uv, due_ms, polled_ms);
    gs_loop_settle(l);
    run_closed(uv);
    if (l->times_turns)
        time_turn(uv);
    return true;
}

/* ---- begin and end ---- */

static void
on_stop(uv_async_t *a)
{
    struct gs_loop_uv *uv = a->data;

    if (uv->stopping)
        return;
    uv->stopping = true;
    uv_close((uv_handle_t *)&uv->stop, NULL);
}

struct gs_loop *
gs_loop_new(const char *name, uint64_t seed)
{
    struct gs_loop_uv *uv = gs_zalloc(sizeof(*uv));

    gs_loop_init(&uv->loop, name, seed);
    GS_ASSERT(uv_loop_init(&uv->uv) == 0);
    GS_ASSERT(uv_async_init(&uv->uv, &uv->stop, on_stop) == 0);
    uv->stop.data = uv;
    gs_list_init(&uv->closed);
    uv->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    GS_ASSERT(epoll_ctl(uv->epoll_fd, EPOLL_CTL_ADD, uv_backend_fd(&uv->uv),
                        &(struct epoll_event){ EPOLLIN }) == 0);
    return &uv->loop;
}

void
gs_loop_free(struct gs_loop *l)
{
    struct gs_loop_uv *uv = l ? gs_loop_uv_of(l) : NULL;

    if (!l)
        return;
    GS_ASSERT(uv_loop_close(&uv->uv) == 0);
    (void)close(uv->epoll_fd);
    socket_memory_stop(l);
    gs_loop_fini(l);
    gs_free(uv);
}

void
gs_loop_run(struct gs_loop *l)
{
    gs_pulse_set(l->name, GS_PULSE_LOOP);
    while (gs_loop_turn(l, true))
        gs_pulse_beat();
    gs_pulse_end();
}

void
gs_loop_stop(struct gs_loop *l)
{
    uv_async_send(&gs_loop_uv_of(l)->stop);
}

struct gs_wake {
    uv_async_t async;
    void (*call)(void *arg);
    void *arg;
    struct gs_loop *loop;
    /* libuv already orders the caller's writes before the callback. This atomic makes that visible
     * to ThreadSanitizer, which does not see into libuv. */
    _Atomic uint32_t sent;
};

static void
on_wake(uv_async_t *a)
{
    struct gs_wake *w = a->data;

    (void)atomic_load_explicit(&w->sent, memory_order_acquire);
    gs_loop_clock(w->loop);
    w->call(w->arg);
}

struct gs_wake *
gs_wake_new(struct gs_loop *l, void (*call)(void *arg), void *arg)
{
    struct gs_wake *w = gs_zalloc(sizeof(*w));

    w->call = call;
    w->arg = arg;
    w->loop = l;
    GS_ASSERT(uv_async_init(gs_loop_uv(l), &w->async, on_wake) == 0);
    w->async.data = w;
    return w;
}

void
gs_wake_send(struct gs_wake *w)
{
    atomic_fetch_add_explicit(&w->sent, 1, memory_order_release);
    uv_async_send(&w->async);
}

static void
on_wake_closed(uv_handle_t *h)
{
    gs_free(h->data);
}

void
gs_wake_close(struct gs_wake *w)
{
    if (w)
        uv_close((uv_handle_t *)&w->async, on_wake_closed);
}
