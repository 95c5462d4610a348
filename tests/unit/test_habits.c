/* test_habits.c - habits that are in use stay in their table, whatever their hashes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "proxy/agents/models/habits.h"

/* Both hashes point at the table's last place. */
#define FIRST (UINT64_C(7) * MODEL_HABITS_MAX - 1)
#define SECOND (UINT64_C(9) * MODEL_HABITS_MAX - 1)

static void
test_two_habits_for_one_place(void **state)
{
    static struct habits all;
    struct gs_rng rng;

    (void)state;
    gs_rng_init(&rng, 1);
    habits_put(&all, FIRST, &rng);
    assert_false(habits_have(&all, SECOND));
    habits_put(&all, SECOND, &rng);
    assert_true(habits_have(&all, FIRST));
    assert_true(habits_have(&all, SECOND));
}

static void
test_a_full_table_keeps_those_in_use(void **state)
{
    static struct habits all;
    struct gs_rng rng;

    (void)state;
    gs_rng_init(&rng, 1);
    for (int i = 0; i < 10 * MODEL_HABITS_MAX; i++)
        habits_put(&all, gs_rng_next(&rng), &rng);
    for (int i = 0; i < 10; i++) {
        habits_put(&all, FIRST, &rng);
        habits_put(&all, SECOND, &rng);
    }
    assert_true(habits_have(&all, FIRST));
    assert_true(habits_have(&all, SECOND));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_two_habits_for_one_place),
        cmocka_unit_test(test_a_full_table_keeps_those_in_use),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
