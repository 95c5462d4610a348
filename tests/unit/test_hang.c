/* test_hang.c - which threads hang, and which are only slow. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/arena.h>
#include <gossamer/base/check.h>
#include <gossamer/base/regex.h>

#include "mesh/node/host/hang.h"

#define HOUR_S 3600
#define LOOP(state) GS_PULSE_LOOP, THREAD_##state
#define WORK(state) GS_PULSE_WORK, THREAD_##state
#define IDLE(state) GS_PULSE_IDLE, THREAD_##state

struct behavior {
    enum gs_pulse_duty duty;
    enum thread_state state;
    uint64_t cpu_percent;
    unsigned beat_every_s; /* 0: never */
};

static const struct {
    const char *name;
    struct behavior threads[2];
    enum hang want; /* of the first thread */
    unsigned after_s;
} rows[] = {
    { "a deadlock", { { LOOP(ON_LOCK) }, { IDLE(ON_LOCK) } }, HANG_BLOCKED, 8 },
    { "a blocking call", { { LOOP(SLEEPING) }, { IDLE(ON_LOCK) } }, HANG_BLOCKED, 8 },
    { "a stopped loop", { { LOOP(STOPPED) }, { IDLE(ON_LOCK) } }, HANG_BLOCKED, 8 },
    { "a stopped helper", { { IDLE(STOPPED) }, { IDLE(ON_LOCK) } }, HANG_BLOCKED, 8 },
    { "a helper's deadlock", { { WORK(ON_LOCK) }, { IDLE(ON_LOCK) } }, HANG_BLOCKED, 8 },
    { "beside an unread log", { { LOOP(ON_LOCK) }, { WORK(SLEEPING) } }, HANG_BLOCKED, 8 },
    { "beside a slow disk", { { LOOP(ON_LOCK) }, { WORK(ON_DISK), 0, 1 } }, HANG_BLOCKED, 8 },
    { "a spin", { { LOOP(RUNNING), 100 }, { WORK(ON_DISK) } }, HANG_SPINS, 8 },
    { "a spin on half a processor", { { LOOP(RUNNING), 50 }, { IDLE(ON_LOCK) } }, HANG_SPINS, 9 },
    { "a throttled spin", { { LOOP(RUNNING), 10 }, { IDLE(ON_LOCK) } }, HANG_SPINS, 41 },
    { "a helper's spin", { { WORK(RUNNING), 100 }, { IDLE(ON_LOCK) } }, HANG_SPINS, 8 },
    { "a spin without work", { { IDLE(RUNNING), 100 }, { IDLE(ON_LOCK) } }, HANG_SPINS, 8 },
    { "busy", { { LOOP(RUNNING), 100, 7 }, { WORK(RUNNING), 100, 7 } }, HANG_NONE },
    { "throttled", { { LOOP(RUNNING), 10, 35 }, { IDLE(ON_LOCK) } }, HANG_NONE },
    { "starved", { { LOOP(RUNNING) }, { IDLE(ON_LOCK) } }, HANG_NONE },
    { "a dead disk", { { LOOP(ON_DISK) }, { WORK(ON_DISK) } }, HANG_NONE },
    { "a lock behind a dead disk", { { LOOP(ON_LOCK) }, { WORK(ON_DISK) } }, HANG_NONE },
    { "an unread log", { { WORK(SLEEPING) }, { WORK(ON_LOCK) } }, HANG_NONE },
};

static void
each_behavior_is_judged(void **state)
{
    (void)state;
    for (size_t r = 0; r < GS_COUNT(rows); r++) {
        struct hang_thread threads[2] = { 0 };
        enum hang got = HANG_NONE;
        size_t which = 0;
        unsigned s = 0;

        while (got == HANG_NONE && s++ < HOUR_S) {
            for (size_t i = 0; i < 2; i++) {
                const struct behavior *b = &rows[r].threads[i];

                threads[i].now = (struct hang_sample){ b->beat_every_s ? s / b->beat_every_s : 0,
                                                       b->duty, b->state, b->cpu_percent * 10 * s };
            }
            got = hang_judge(threads, 2, 1000, &which);
        }
        if (got != rows[r].want || which != 0 || (got != HANG_NONE && s != rows[r].after_s))
            fail_msg("%s: verdict %d for thread %zu after %u s", rows[r].name, got, which, s);
    }
}

static void
a_paused_machine_is_no_hang(void **state)
{
    struct hang_thread t = { .now = { 0, LOOP(SLEEPING) } };
    size_t which;

    (void)state;
    assert_int_equal(hang_judge(&t, 1, HOUR_S * 1000, &which), HANG_NONE);
}

static void
states_are_read(void **state)
{
    static const struct {
        const char *stat, *wchan;
        enum thread_state want;
        uint64_t cpu_ms;
    } texts[] = {
        { "7 (a) D (b) R 1 7 7 0 -1 64 9 0 0 0 30 12 5 5 20", "0", THREAD_RUNNING, 420 },
        { "7 (log) S 1 7 7 0 -1 64 9 0 0 0 1 0 0", "futex_do_wait", THREAD_ON_LOCK, 10 },
        { "7 (log) S 1", "pipe_write", THREAD_SLEEPING },
        { "7 (log) S 1", "", THREAD_SLEEPING },
        { "7 (log) S 1", "request_wait_answer", THREAD_ON_DISK },
        { "7 (log) D 1", "0", THREAD_ON_DISK },
        { "7 (log) t 1", "ptrace_stop", THREAD_STOPPED },
        { "", "", THREAD_RUNNING },
    };
    struct hang_sample s;

    (void)state;
    for (size_t i = 0; i < GS_COUNT(texts); i++) {
        hang_read_state(gs_slice_str(texts[i].stat), gs_slice_str(texts[i].wchan), &s);
        assert_int_equal(s.state, texts[i].want);
        assert_int_equal(s.cpu_ms, texts[i].cpu_ms);
    }
}

/* Otherwise a client could get a node replaced, with many long values in one read. */
static void
a_thread_that_matches_expressions_beats(void **state)
{
    const struct gs_regex *re;
    struct gs_arena arena;
    struct gs_why why;
    uint32_t before;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 4096);
    gs_pulse_set("test", GS_PULSE_LOOP);
    assert_int_equal(gs_regex_compile(gs_slice_str("a*"), &arena, &re, &why), GS_E_OK);
    before = gs_pulse_own->beats;
    assert_true(gs_regex_match(re, gs_slice_str("aaa"), NULL));
    assert_int_not_equal(gs_pulse_own->beats, before);
    gs_pulse_end();
    gs_arena_fini(&arena);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_behavior_is_judged),
        cmocka_unit_test(a_paused_machine_is_no_hang),
        cmocka_unit_test(states_are_read),
        cmocka_unit_test(a_thread_that_matches_expressions_beats),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
