/* test_departure_table.c - see mesh/features/departures/departure_table.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <gossamer/limits/access.h>

#include "mesh/features/departures/departure_table.h"

static struct departure
departure(uint32_t node, uint64_t invite, const struct gs_buf *calls)
{
    struct departure d = { .name = GS_SLICE("n"), .boot = 1, .time_ms = 1000, .invite = invite };

    memcpy(&d.id, &node, sizeof(node));
    d.has_calls = calls != NULL;
    d.calls = calls ? gs_buf_slice(calls) : GS_SLICE("");
    return d;
}

static bool
last_has_calls(const struct departure_table *t)
{
    return t->entries.items[t->entries.count - 1]->d.has_calls;
}

static void
a_later_process_and_calls_win(void **state GS_UNUSED)
{
    struct departure_table t GS_CLEANUP(departure_table_fini) = { .last = 0 };
    struct departure crashed = departure(1, 0, NULL);
    GS_BUF_LOCAL(none, 16);

    assert_true(departure_table_put(&t, crashed));
    assert_true(departure_table_put(&t, departure(1, 0, &none)));
    assert_false(departure_table_put(&t, crashed));
    crashed.boot++;
    assert_true(departure_table_put(&t, crashed));
    assert_false(departure_table_put(&t, departure(1, 0, &none)));
    assert_true(t.entries.count == 1 && !last_has_calls(&t));
}

/* The list has 5 KB, but stands for keys of 600 KB. */
static void
an_invite_has_one_share(void **state GS_UNUSED)
{
    struct departure_table t GS_CLEANUP(departure_table_fini) = { .last = 0 };
    struct seen_call c = { .allowed = 1 }, previous = { .open = 0 };
    char labels[4000];
    GS_BUF_LOCAL(calls, DEPARTURE_CALLS_BYTES_MAX);

    memset(labels, 'a', sizeof(labels));
    c.texts[SEEN_LABELS] = gs_slice(labels, sizeof(labels));
    for (int i = 0; i < 150; i++, previous = c)
        departure_put_call(&c, &previous, &calls);
    assert_true(departure_table_put(&t, departure(1, 7, &calls)) && last_has_calls(&t));
    assert_true(departure_table_put(&t, departure(2, 7, &calls)) && !last_has_calls(&t));
    for (uint32_t node = 3; node < DEPARTURES_MAX; node++)
        assert_int_equal(departure_table_put(&t, departure(node, 7, NULL)),
                         node <= DEPARTURES_INVITE_MAX);
    assert_int_equal(t.lost_ms, 1000);
    assert_true(departure_table_put(&t, departure(5000, 9, &calls)) && last_has_calls(&t));
    calls.len--;
    assert_true(departure_table_put(&t, departure(5001, 0, &calls)) && !last_has_calls(&t));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_later_process_and_calls_win),
        cmocka_unit_test(an_invite_has_one_share),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
