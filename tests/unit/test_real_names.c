/* test_real_names.c - the rounds that ask the DNS for real hosts. The test responds to each lookup,
 * and fires the timers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>

#include "mesh/features/capture/real_names.h"

#define NAMES 40

static struct world {
    struct gs_loop *loop;
    struct address_book book;
    struct real_names real;
    struct gs_resolve *open[8];
    size_t open_count;
    bool is_down; /* the DNS; otherwise it has all names in corp.example that start with "db" */
} w;

typeof(gs_resolve_start) __wrap_gs_resolve_start;
typeof(gs_resolve_cancel) __wrap_gs_resolve_cancel;
typeof(gs_file_read) __wrap_gs_file_read;

void
__wrap_gs_resolve_start(struct gs_loop *l, struct gs_resolve *r)
{
    (void)l;
    assert_null(r->lookup);
    assert_true(w.open_count < GS_COUNT(w.open));
    r->lookup = (void *)r;
    w.open[w.open_count++] = r;
}

void
__wrap_gs_resolve_cancel(struct gs_resolve *r)
{
    for (size_t i = 0; i < w.open_count; i++) {
        if (w.open[i] == r)
            w.open[i] = w.open[--w.open_count];
    }
    r->lookup = NULL;
}

gs_err
__wrap_gs_file_read(const char *path, enum gs_file kind, struct gs_buf *out, struct gs_why *why)
{
    (void)path, (void)kind, (void)why;
    return gs_buf_put_slice(out, GS_SLICE("search corp.example\n"));
}

/* Responds to at most so many lookups. */
static void
respond(unsigned count)
{
    for (; count > 0 && w.open_count > 0; count--) {
        struct gs_resolve *r = w.open[0];
        bool exists = strncmp(r->host, "db", 2) == 0 && strstr(r->host, ".corp.example.");

        __wrap_gs_resolve_cancel(r);
        r->result = w.is_down ? GS_RESOLVE_FAILED : exists ? GS_RESOLVED : GS_RESOLVE_UNKNOWN;
        r->addrs[0] = (struct gs_addr){ 4, 0, { 192, 0, 2, 1 } };
        r->done(r);
    }
}

static void
fire(struct gs_timer *t)
{
    assert_true(gs_timer_armed(t));
    gs_loop_disarm(w.loop, t);
    t->fire(t);
}

static struct name_verdict *
verdict(size_t i)
{
    return &w.book.all.items[i]->verdicts[NAME_BARE];
}

static void
on_changed(struct real_names *r)
{
    (void)r;
}

static int
setup(void **state)
{
    char host[32];

    (void)state;
    w = (struct world){ gs_loop_new("test", 1) };
    address_book_init(&w.book, &(struct gs_addr){ 4, 0, { 240, 66 } }, 16);
    for (int i = 0; i < NAMES; i++) {
        (void)snprintf(host, sizeof(host), "web%d.mesh", i);
        address_book_get(&w.book, gs_slice_str(host))->verdicts[NAME_BARE].name = "web";
    }
    real_names_init(&w.real, w.loop, &w.book, on_changed);
    real_names_start(&w.real);
    return 0;
}

static int
teardown(void **state)
{
    (void)state;
    real_names_stop(&w.real);
    assert_int_equal(w.open_count, 0);
    address_book_fini(&w.book);
    gs_loop_stop(w.loop);
    gs_loop_run(w.loop);
    gs_loop_free(w.loop);
    return 0;
}

static void
a_failed_probe_is_repeated_within_the_round(void **state)
{
    (void)state;
    verdict(0)->name = "db";
    w.is_down = true;
    respond(UINT32_MAX);
    assert_int_equal(verdict(0)->state, NAME_FREE); /* so that machines without DNS work */
    fire(&w.real.probe);
    respond(UINT32_MAX);
    w.is_down = false;
    fire(&w.real.probe);
    respond(UINT32_MAX);
    assert_int_equal(verdict(0)->state, NAME_REAL);
    assert_false(gs_timer_armed(&w.real.probe));
}

static void
a_new_round_still_repeats_the_passed_names(void **state)
{
    (void)state;
    verdict(0)->name = "db";
    w.is_down = true;
    respond(UINT32_MAX);
    fire(&w.real.round);
    respond(NAMES);
    w.is_down = false;
    w.real.pass = PASS_REPEATS; /* as after a probe that has succeeded */
    fire(&w.real.round);
    respond(UINT32_MAX);
    assert_int_equal(verdict(0)->state, NAME_REAL);
}

static void
slow_rounds_reach_the_last_name(void **state)
{
    (void)state;
    respond(UINT32_MAX);
    verdict(NAMES - 1)->name = "db";
    for (int i = 0; i < 3; i++) {
        fire(&w.real.round);
        respond(NAMES); /* each name needs two lookups */
    }
    assert_int_equal(verdict(NAMES - 1)->state, NAME_REAL);
    verdict(0)->name = "db";
    fire(&w.real.round);
    respond(NAMES);
    assert_int_equal(verdict(0)->state, NAME_REAL);
}

/* A step that looked at all bookings again would read the NULL. */
static void
a_step_skips_the_names_that_are_done(void **state)
{
    struct booking *first = w.book.all.items[0];

    (void)state;
    respond(UINT32_MAX);
    fire(&w.real.round);
    respond(NAMES);
    w.book.all.items[0] = NULL;
    respond(UINT32_MAX);
    w.book.all.items[0] = first;
}

static void
a_new_name_comes_first(void **state)
{
    (void)state;
    respond(NAMES);
    *verdict(0) = (struct name_verdict){ "db" };
    real_names_ask(&w.real);
    respond(4);
    assert_int_equal(verdict(0)->state, NAME_REAL);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_failed_probe_is_repeated_within_the_round, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_new_round_still_repeats_the_passed_names, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(slow_rounds_reach_the_last_name, setup, teardown),
        cmocka_unit_test_setup_teardown(a_new_name_comes_first, setup, teardown),
        cmocka_unit_test_setup_teardown(a_step_skips_the_names_that_are_done, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
