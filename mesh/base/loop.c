/* loop.c - the part of an event loop that is the same with libuv and in the simulator.
 *
 * A "turn" is one poll and the callbacks for its events. At the end of a turn, gs_loop_settle()
 * runs deferred calls and flushes streams until none are left. Then it runs the calls that wait for
 * the end of the turn. Those may create more work, so it repeats both steps until nothing is left.
 * Finally it frees the objects that have ended. */
#include <gossamer/base/loop.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/stream.h>

void
gs_loop_init(struct gs_loop *l, const char *name, uint64_t seed)
{
    *l = (struct gs_loop){ .name = name, .scratch = gs_alloc(LOOP_SCRATCH_BYTES) };
    gs_loop_clock(l);
    gs_wheel_init(&l->wheel, l->now_ms);
    gs_block_pool_init(&l->blocks);
    gs_list_init(&l->defers);
    gs_list_init(&l->frees);
    gs_list_init(&l->dirty);
    gs_list_init(&l->event_ends);
    gs_list_init(&l->turn_ends);
    gs_list_init(&l->sockets);
    gs_list_init(&l->remains);
    gs_rng_init(&l->rng, seed);
}

void
gs_loop_clock(struct gs_loop *l)
{
    l->now_ns = gs_clock_ns();
    l->now_ms = l->now_ns / 1000000u;
}

/* Runs the calls that are in the list now. A call that one of them adds waits for the next pass. */
static void
run_all(struct gs_list *defers)
{
    struct gs_list now;
    struct gs_list *n;

    gs_list_init(&now);
    gs_list_splice(&now, defers);
    while ((n = gs_list_pop_front(&now))) {
        struct gs_defer *d = GS_LIST_ENTRY(n, struct gs_defer, link);

        d->run(d);
    }
}

void
gs_loop_flush(struct gs_loop *l)
{
    struct gs_list *n;

    while (!gs_list_empty(&l->event_ends))
        run_all(&l->event_ends);
    while ((n = gs_list_pop_front(&l->dirty))) {
        struct stream *s = GS_LIST_ENTRY(n, struct stream, dirty);

        if (s->failed)
            s->sink_ops->ended(s->sink, STREAM_RESET);
        else
            stream_flush(s);
    }
}

static void
run_frees(struct gs_loop *l)
{
    while (!gs_list_empty(&l->frees))
        run_all(&l->frees);
}

static void
settle_once(struct gs_loop *l)
{
    do {
        do {
            run_all(&l->defers);
            gs_loop_flush(l);
        } while (!gs_list_empty(&l->defers) || !gs_list_empty(&l->dirty));
        run_all(&l->turn_ends);
    } while (!gs_list_empty(&l->defers) || !gs_list_empty(&l->dirty) ||
             !gs_list_empty(&l->event_ends) || !gs_list_empty(&l->turn_ends));
    run_frees(l);
}

void
gs_loop_settle(struct gs_loop *l)
{
    do
        settle_once(l);
    while (!gs_list_empty(&l->defers)); /* freeing an object may have deferred another call */
}

void
gs_loop_fini(struct gs_loop *l)
{
    run_frees(l);
    gs_block_pool_fini(&l->blocks);
    gs_free(l->scratch);
}

void
gs_defer_init(struct gs_defer *d, void (*run)(struct gs_defer *d))
{
    gs_list_init(&d->link);
    d->run = run;
}

void
gs_loop_defer(struct gs_loop *l, struct gs_defer *d)
{
    if (!gs_list_linked(&d->link))
        gs_list_push_back(&l->defers, &d->link);
}

void
gs_defer_cancel(struct gs_defer *d)
{
    gs_list_remove(&d->link);
}

void
gs_loop_at_turn_end(struct gs_loop *l, struct gs_defer *d)
{
    if (!gs_list_linked(&d->link))
        gs_list_push_back(&l->turn_ends, &d->link);
}

void
gs_loop_at_event_end(struct gs_loop *l, struct gs_defer *d)
{
    gs_list_remove(&d->link);
    gs_list_push_back(&l->event_ends, &d->link);
}

void
gs_loop_free_later(struct gs_loop *l, struct gs_defer *d, void (*run)(struct gs_defer *d))
{
    d->run = run;
    gs_list_push_back(&l->frees, &d->link);
}

void
gs_loop_arm(struct gs_loop *l, struct gs_timer *t, uint64_t after_ms)
{
    if (l->wheel.count == 0) /* the wheel has not advanced while it was empty */
        gs_wheel_advance(&l->wheel, l->now_ms);
    /* now_ms is rounded down, so add 1 ms. Otherwise the timer could fire early. */
    gs_wheel_arm(&l->wheel, t, l->now_ms + after_ms + (l->now_ns % 1000000 != 0));
}

void
gs_loop_disarm(struct gs_loop *l, struct gs_timer *t)
{
    gs_wheel_stop(&l->wheel, t);
}
