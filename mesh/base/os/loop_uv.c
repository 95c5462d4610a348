/* loop_uv.c - one turn of a loop that libuv drives:
 *
 *     prepare (settle) ─▶ poll: events feed streams and defers ─▶ check (timers, settle) ─▶ ...
 *
 * Timers run after the poll, while libuv would run them before it. So input that arrived while the
 * loop or the machine was paused is read before a timeout counts. Otherwise thousands of connects
 * that succeeded in time would fail.
 *
 * The loop settles in prepare too, because libuv runs callbacks between check and prepare, and
 * their output must not wait for the poll. */
#include "mesh/base/os/loop_uv.h"

#include <stdatomic.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>

static void
on_due(uv_idle_t *h)
{
    (void)h; /* an active idle handle is all that is needed */
}

static void
on_timer(uv_timer_t *t)
{
    struct gs_loop_uv *uv = t->data;
    uint64_t due = uv->timer_at_ms;

    uv->timer_at_ms = 0;
    gs_loop_clock(&uv->loop);
    if (due > 0 && uv->loop.now_ms > due) {
        uint64_t late_us = (uv->loop.now_ms - due) * 1000;

        if (late_us > uv->loop.lag_max_us)
            uv->loop.lag_max_us = late_us;
    }
    uv->polled_ms = uv->loop.now_ms;
    uv_idle_start(&uv->due, on_due);
}

/* Run timers that were due before the poll. For timers that became due since, input that would stop
 * them may not have been read yet. */
static void
run_timers(struct gs_loop_uv *uv)
{
    if (!uv_is_active((uv_handle_t *)&uv->due))
        return;
    uv_idle_stop(&uv->due);
    gs_loop_clock(&uv->loop);
    GS_ASSERT(uv->polled_ms <= uv->loop.now_ms);
    gs_wheel_advance(&uv->loop.wheel, uv->polled_ms);
}

static void
arm_timer(struct gs_loop_uv *uv)
{
    struct gs_loop *l = &uv->loop;
    uint64_t at = gs_wheel_next_ms(&l->wheel);

    if (uv_is_active((uv_handle_t *)&uv->due))
        return; /* the wheel advances later in this turn */
    if (at == UINT64_MAX) {
        if (uv->timer_at_ms != 0)
            uv_timer_stop(&uv->timer);
        uv->timer_at_ms = 0;
        return;
    }
    /* Waking up too early is harmless, but re-arming in every turn is not free. */
    if (uv->timer_at_ms != 0 && uv->timer_at_ms <= at)
        return;
    uv->timer_at_ms = at;
    gs_loop_clock(l);
    uv_update_time(&uv->uv);
    uv_timer_start(&uv->timer, on_timer, at > l->now_ms ? at - l->now_ms : 1, 0);
}

static void
settle(struct gs_loop_uv *uv)
{
    gs_loop_settle(&uv->loop);
    arm_timer(uv);
}

static void
on_prepare(uv_prepare_t *p)
{
    settle(p->data);
}

static void
on_check(uv_check_t *c)
{
    struct gs_loop_uv *uv = c->data;

    uv->loop.turn++;
    run_timers(uv);
    settle(uv);
}

static void
on_stop(uv_async_t *a)
{
    struct gs_loop_uv *uv = a->data;

    if (uv->stopping)
        return;
    uv->stopping = true;
    uv_close((uv_handle_t *)&uv->stop, NULL);
    uv_close((uv_handle_t *)&uv->timer, NULL);
    uv_close((uv_handle_t *)&uv->prepare, NULL);
    uv_close((uv_handle_t *)&uv->check, NULL);
    uv_close((uv_handle_t *)&uv->due, NULL);
}

struct gs_loop *
gs_loop_new(const char *name, uint64_t seed)
{
    struct gs_loop_uv *uv = gs_zalloc(sizeof(*uv));

    gs_loop_init(&uv->loop, name, seed);
    GS_ASSERT(uv_loop_init(&uv->uv) == 0);
    uv_timer_init(&uv->uv, &uv->timer);
    uv_prepare_init(&uv->uv, &uv->prepare);
    uv_check_init(&uv->uv, &uv->check);
    uv_idle_init(&uv->uv, &uv->due);
    GS_ASSERT(uv_async_init(&uv->uv, &uv->stop, on_stop) == 0);
    uv->timer.data = uv->prepare.data = uv->check.data = uv->stop.data = uv;
    uv_prepare_start(&uv->prepare, on_prepare);
    uv_check_start(&uv->check, on_check);
    return &uv->loop;
}

void
gs_loop_free(struct gs_loop *l)
{
    struct gs_loop_uv *uv = l ? gs_loop_uv_of(l) : NULL;

    if (!l)
        return;
    GS_ASSERT(uv_loop_close(&uv->uv) == 0);
    gs_loop_fini(l);
    gs_free(uv);
}

void
gs_loop_run(struct gs_loop *l)
{
    struct gs_loop_uv *uv = gs_loop_uv_of(l);

    uv_run(&uv->uv, UV_RUN_DEFAULT);
    settle(uv); /* output of the last close callbacks */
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
