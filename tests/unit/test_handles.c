/* test_handles.c - the tables of tasks and conversations, and of the results of siblings. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/limits/agents.h>

#include "proxy/agents/calls/handles.h"
#include "proxy/agents/calls/siblings.h"

static void
an_update_keeps_what_it_does_not_name(void **state)
{
    struct handles *t = handles_new(1);
    struct handle h = { 7, 70, 100, 101, 102, 1, HANDLE_UNFINISHED | HANDLE_BALANCED };

    (void)state;
    assert_int_equal(handles_put(t, h, 0).key, 0);
    h = handles_put(t, (struct handle){ 7, 71, 200, 0, 202, 2, HANDLE_ENDED }, HANDLE_UNFINISHED);
    assert_int_equal(h.flags & ~HANDLE_CHANGED, HANDLE_UNFINISHED | HANDLE_BALANCED);
    h = handles_find(t, 7);
    assert_true(h.endpoint == 71 && h.born_ms == 100 && h.turn_ms == 101 && h.seen_ms == 202);
    assert_int_equal(h.flags & ~HANDLE_CHANGED, HANDLE_BALANCED | HANDLE_ENDED);
    handles_remove(t, 7);
    assert_int_equal(handles_find(t, 7).key, 0);
    handles_free(t);
}

static void
a_flood_displaces_only_its_own_caller(void **state)
{
    struct handles *t = handles_new(1);
    uint32_t key = 1;

    (void)state;
    for (; key <= 2000; key++)
        (void)handles_put(t, (struct handle){ key, .seen_ms = key, .caller = 1 }, 0);
    for (; key <= 2 * HANDLES_MAX; key++)
        (void)handles_put(t, (struct handle){ key, .seen_ms = key, .caller = 2 }, 0);
    for (uint32_t i = 1; i <= 2000; i++)
        assert_true(handles_find(t, i).key == i && handles_find(t, key - i).key == key - i);
    handles_free(t);
}

/* One caller's results. A letter is an instance, and a capital one has failed. Returns how many
 * failures the last result makes count. */
static unsigned
blamed_after(const char *results)
{
    struct siblings *t = siblings_new();
    uint32_t successes[32] = { 0 };
    unsigned blamed = 0;

    for (const char *r = results; *r; r++) {
        uint32_t tracker = (uint32_t)*r % 32;

        successes[tracker] += *r >= 'a';
        blamed = siblings_count(
            t, (struct siblings_result){ 1, tracker, successes[tracker], *r < 'a', 1 });
    }
    siblings_free(t);
    return blamed;
}

static void
failures_count_once_the_siblings_have_succeeded(void **state)
{
    (void)state;
    assert_int_equal(blamed_after("AAAbA"), 0);
    assert_int_equal(blamed_after("AAAbcbA"), 4);
    assert_int_equal(blamed_after("AAAbcbAbA"), 1);
    assert_int_equal(blamed_after("AAAabcbA"), 1);
    assert_int_equal(blamed_after("ABAbcbA"), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(failures_count_once_the_siblings_have_succeeded),
        cmocka_unit_test(an_update_keeps_what_it_does_not_name),
        cmocka_unit_test(a_flood_displaces_only_its_own_caller),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
