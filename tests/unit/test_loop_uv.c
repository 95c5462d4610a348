/* test_loop_uv.c - input that arrived in time is handled before timeouts. */
#include <netinet/tcp.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include <gossamer/limits/io.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/loop.h>
#include <gossamer/base/resolve.h>

#include "mesh/base/os/loop_uv.h"
#include "mesh/base/os/silence.h"

#define DEADLINE_MS 20
#define STANDSTILL_MS 60

enum when { BEFORE, WITHIN, AFTER }; /* when the deadline passes, relative to the stall */

struct wait {
    struct gs_loop *loop;
    struct gs_timer timer;  /* timeout of the response */
    struct gs_timer other;  /* due in the turn that stalls */
    struct gs_wake *answer; /* the response has arrived */
    struct gs_wake *stand;  /* stalls the loop */
    struct gs_wake *begun;  /* makes the other timer due before that */
    struct gs_defer begin;
    enum when set; /* is the deadline */
    bool comes;    /* the response arrives during the stall */
    bool heard, late;
    uint64_t armed_ms, late_ms, lag_ms;
};

static void
end(struct wait *w)
{
    gs_wake_close(w->answer);
    gs_wake_close(w->stand);
    gs_wake_close(w->begun);
    gs_loop_stop(w->loop);
}

static void
on_late(struct gs_timer *t)
{
    struct wait *w = GS_CONTAINER(t, struct wait, timer);

    w->late = true;
    w->late_ms = w->loop->now_ms;
    w->lag_ms = w->loop->lag_max_us / 1000;
    end(w);
}

static void
on_answer(void *arg)
{
    struct wait *w = arg;

    w->heard = true;
    gs_loop_disarm(w->loop, &w->timer);
    end(w);
}

static void
set_deadline(struct wait *w)
{
    gs_loop_clock(w->loop);
    w->armed_ms = w->loop->now_ms;
    gs_loop_arm(w->loop, &w->timer, DEADLINE_MS);
}

/* Simulates a machine that does not run. */
static void
stand_for(long ms)
{
    nanosleep(&(struct timespec){ .tv_nsec = ms * 1000000 }, NULL);
}

static void
on_stand(void *arg)
{
    struct wait *w = arg;

    if (w->set == WITHIN)
        set_deadline(w);
    if (w->comes)
        gs_wake_send(w->answer);
    stand_for(STANDSTILL_MS);
    if (w->set == AFTER) {
        w->loop->wheel.now_tick -= LOOP_WHEEL_SLOTS + 1; /* longer ago than one round */
        set_deadline(w);
    }
}

static void
on_begun(void *arg)
{
    struct wait *w = arg;

    if (w->set == WITHIN)
        stand_for(3 * LOOP_TICK_MS);
    gs_wake_send(w->stand);
}

static void
on_other(struct gs_timer *t)
{
    (void)t;
}

static void
on_begin(struct gs_defer *d)
{
    struct wait *w = GS_CONTAINER(d, struct wait, begin);

    if (w->set == BEFORE)
        set_deadline(w);
    if (w->set == WITHIN)
        gs_loop_arm(w->loop, &w->other, LOOP_TICK_MS);
    gs_wake_send(w->begun);
}

static struct wait
stand_still(bool comes, enum when set)
{
    struct wait w = { .comes = comes, .set = set };

    w.loop = gs_loop_new("test", 1);
    /* In this order, because libuv checks the first one before it calls the second. */
    w.answer = gs_wake_new(w.loop, on_answer, &w);
    w.stand = gs_wake_new(w.loop, on_stand, &w);
    w.begun = gs_wake_new(w.loop, on_begun, &w);
    gs_timer_init(&w.timer, on_late);
    gs_timer_init(&w.other, on_other);
    gs_defer_init(&w.begin, on_begin);
    gs_loop_defer(w.loop, &w.begin);
    gs_loop_run(w.loop);
    gs_loop_free(w.loop);
    return w;
}

/* Given  a timeout for a response
 * When   the loop stalls for longer, and the response arrives meanwhile
 * Then   it is handled, and the timeout does not fire */
static void
input_that_arrived_during_a_stall_prevents_a_timeout(void **state)
{
    struct wait w = stand_still(true, BEFORE);

    (void)state;
    assert_true(w.heard);
    assert_false(w.late);
}

/* Given  a turn in which a timer is due
 * When   another timeout starts in it, and the loop stalls for longer than that
 * Then   the response is handled first, because the loop had not polled since */
static void
a_timeout_waits_for_the_next_poll(void **state)
{
    struct wait w = stand_still(true, WITHIN);

    (void)state;
    assert_true(w.heard);
    assert_false(w.late);
}

/* Given  a timeout for a response
 * When   no response arrives
 * Then   the timeout fires, and not too early */
static void
a_timeout_fires_without_input(void **state)
{
    struct wait w = stand_still(false, BEFORE);

    (void)state;
    assert_false(w.heard);
    assert_true(w.late);
    assert_true(w.late_ms >= w.armed_ms + DEADLINE_MS);
}

/* Given  a loop without timers for some time
 * When   a timer is set
 * Then   the reported lag is that of the timer only */
static void
idle_time_does_not_count_as_lag(void **state)
{
    struct wait w = stand_still(false, AFTER);

    (void)state;
    assert_true(w.late);
    assert_true(w.lag_ms <= w.late_ms - w.armed_ms);
}

struct rounds {
    struct gs_loop *loop;
    struct gs_timer timer;
    struct gs_timer tick; /* makes the loop poll right after each millisecond */
    struct gs_defer begin;
    unsigned left, early;
    uint64_t armed_ns;
};

static void
next_round(struct rounds *r)
{
    do /* late in a millisecond */
        gs_loop_clock(r->loop);
    while (r->loop->now_ns % 1000000 < 800000);
    r->armed_ns = r->loop->now_ns;
    gs_loop_arm(r->loop, &r->timer, DEADLINE_MS);
}

static void
on_round(struct gs_timer *t)
{
    struct rounds *r = GS_CONTAINER(t, struct rounds, timer);

    gs_loop_clock(r->loop);
    r->early += r->loop->now_ns - r->armed_ns < DEADLINE_MS * UINT64_C(1000000);
    if (--r->left > 0)
        next_round(r);
    else
        gs_loop_stop(r->loop);
}

static void
on_tick(struct gs_timer *t)
{
    gs_loop_arm(GS_CONTAINER(t, struct rounds, tick)->loop, t, LOOP_TICK_MS);
}

static void
on_rounds(struct gs_defer *d)
{
    struct rounds *r = GS_CONTAINER(d, struct rounds, begin);

    on_tick(&r->tick);
    next_round(r);
}

/* Given  timers that are set late in a millisecond, on a busy loop
 * When   they fire
 * Then   none fires early, not even by a nanosecond */
static void
no_timer_fires_early(void **state)
{
    struct rounds r = { .left = 100 };

    (void)state;
    r.loop = gs_loop_new("test", 1);
    gs_timer_init(&r.timer, on_round);
    gs_timer_init(&r.tick, on_tick);
    gs_defer_init(&r.begin, on_rounds);
    gs_loop_defer(r.loop, &r.begin);
    gs_loop_run(r.loop);
    gs_loop_disarm(r.loop, &r.tick);
    gs_loop_free(r.loop);
    assert_int_equal(r.early, 0);
}

struct lookup {
    struct gs_resolve name;
    struct gs_loop *loop;
};

static void
on_resolved(struct gs_resolve *r)
{
    gs_loop_stop(GS_CONTAINER(r, struct lookup, name)->loop);
}

static enum gs_resolved
look_up(struct lookup *l, const char *host)
{
    *l = (struct lookup){ .name = { .done = on_resolved, .port = 80 } };
    (void)snprintf(l->name.host, sizeof(l->name.host), "%s", host);
    l->loop = gs_loop_new("test", 1);
    gs_resolve_start(l->loop, &l->name);
    gs_loop_run(l->loop);
    gs_loop_free(l->loop);
    return l->name.result;
}

static void
names_are_resolved(void **state)
{
    struct lookup l;

    (void)state;
    assert_int_equal(look_up(&l, "localhost"), GS_RESOLVED);
    assert_in_range(l.name.count, 1, RESOLVED_MAX);
    assert_int_equal(l.name.addrs[0].port, 80);
    assert_int_equal(look_up(&l, "no..name"), GS_RESOLVE_UNKNOWN);
}

static void
only_a_peer_that_owes_an_acknowledgement_is_suspect(void **state)
{
    static const struct {
        uint32_t unacked, sent_ago_ms, acked_ago_ms;
        uint8_t probes;
        bool is_suspect;
    } rows[] = {
        { 1, 2000, 9000, 0, true },      /* a query to a host that is gone */
        { 9, 0, 30, 0, false },          /* a transfer */
        { 0, 900000, 100000, 0, false }, /* a closed window, between two probes */
        { 0, 900000, 200000, 1, false }, /* one probe was lost */
        { 0, 900000, 300000, 2, true },
        { 3, 60010, 60000, 0, false }, /* it responds, but has no memory for the data */
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct tcp_info info = { .tcpi_unacked = rows[i].unacked,
                                 .tcpi_last_data_sent = rows[i].sent_ago_ms,
                                 .tcpi_last_ack_recv = rows[i].acked_ago_ms,
                                 .tcpi_probes = rows[i].probes };

        assert_int_equal(silence_is_suspect(&info), rows[i].is_suspect);
    }
}

static struct long_turn {
    struct gs_loop *loop;
    struct gs_timer trim, timeout;
    struct gs_defer shed;
    struct gs_poll *polls[3]; /* in the order of their events */
    int events;
} turn;

static void
on_poll_closed(struct gs_poll *p)
{
    close(p->fd);
    gs_free(p);
    turn.polls[1] = NULL;
}

static void
on_shed(struct gs_defer *d)
{
    (void)d;
    gs_poll_close(turn.loop, turn.polls[1]);
}

static void
on_slow_event(struct gs_poll *p, int status, int events)
{
    struct gs_loop *l = turn.loop;

    (void)status;
    (void)events;
    assert_true(gs_poll_set(l, p, 0));
    if (turn.events++ == 0) {
        gs_loop_arm(l, &l->socket_timer, 1);
        gs_loop_arm(l, &turn.trim, 1);
        gs_loop_arm(l, &turn.timeout, 1);
        gs_loop_defer(l, &turn.shed);
        stand_for(STANDSTILL_MS);
        gs_loop_clock(l);
        return;
    }
    assert_false(gs_timer_armed(&l->socket_timer) || gs_timer_armed(&turn.trim));
    assert_null(turn.polls[1]);
    assert_true(gs_timer_armed(&turn.timeout));
    assert_true(l->late_ms >= STANDSTILL_MS);
}

/* Given  three events in one poll
 * When   the first one takes long, and defers a call that closes the second poll
 * Then   that is freed before the third event, and the timers of the overload manager run, but no
 * timeout */
static void
overload_timers_do_not_wait_for_a_long_turn(void **state)
{
    struct gs_loop *l = turn.loop = gs_loop_new("test", 1);

    (void)state;
    gs_timer_init(&l->socket_timer, on_other);
    gs_timer_init(l->trim_timer = &turn.trim, on_other);
    gs_timer_init(&turn.timeout, on_other);
    gs_defer_init(&turn.shed, on_shed);
    for (size_t i = 0; i < GS_COUNT(turn.polls); i++) {
        turn.polls[i] = gs_alloc(sizeof(struct gs_poll));
        *turn.polls[i] = (struct gs_poll){ .ready = on_slow_event,
                                           .closed = on_poll_closed,
                                           .fd = eventfd(1, 0) };
        assert_true(gs_poll_set(l, turn.polls[i], UV_READABLE));
    }
    assert_true(gs_loop_turn(l, false));
    assert_int_equal(turn.events, 2);
    gs_loop_disarm(l, &turn.timeout);
    gs_loop_stop(l);
    gs_loop_run(l);
    gs_loop_free(l);
    on_poll_closed(turn.polls[0]);
    on_poll_closed(turn.polls[2]);
}

static uint64_t
cpu_us(void)
{
    struct timespec t;

    assert_int_equal(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t), 0);
    return (uint64_t)t.tv_sec * 1000000 + (uint64_t)t.tv_nsec / 1000;
}

static void
compute(struct gs_defer *d)
{
    (void)d;
    for (uint64_t until_us = cpu_us() + 5000; cpu_us() < until_us;)
        ;
}

static void
the_longest_turn_is_measured_in_processor_time(void **state)
{
    struct gs_loop *l = gs_loop_new("test", 1);
    uint64_t began_us = cpu_us();
    struct gs_defer work;

    (void)state;
    l->times_turns = true;
    gs_defer_init(&work, compute);
    assert_true(gs_loop_turn(l, false));
    for (int i = 0; i < 3; i++) {
        gs_loop_defer(l, &work);
        assert_true(gs_loop_turn(l, false));
    }
    assert_in_range(l->turn_max_us, 5000, cpu_us() - began_us - 2 * 5000);
    gs_loop_stop(l);
    gs_loop_run(l);
    gs_loop_free(l);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(input_that_arrived_during_a_stall_prevents_a_timeout),
        cmocka_unit_test(a_timeout_waits_for_the_next_poll),
        cmocka_unit_test(a_timeout_fires_without_input),
        cmocka_unit_test(idle_time_does_not_count_as_lag),
        cmocka_unit_test(no_timer_fires_early),
        cmocka_unit_test(the_longest_turn_is_measured_in_processor_time),
        cmocka_unit_test(overload_timers_do_not_wait_for_a_long_turn),
        cmocka_unit_test(only_a_peer_that_owes_an_acknowledgement_is_suspect),
        cmocka_unit_test(names_are_resolved),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
