/* test_reservations.c - what calls reserve in budgets, and what outlasts their process. */
#include "tests/unit/accounts.h"

static void
count_call(void *arg)
{
    ++*(unsigned *)arg;
}

static void
restore_twice(void *arg, const struct spending_saved *share)
{
    assert_int_equal(share->end_ms, 86400000);
    assert_true(spending_restore(arg, share->bytes, 0) && spending_restore(arg, share->bytes, 0));
    assert_false(spending_restore(arg, share->key, 0));
}

static void
charges_survive_a_kill_and_reservations_do_not(void **state)
{
    struct spending *s = spending_new(1), *next = spending_new(3), *later = spending_new(5);
    struct spending_charge *open;
    uint64_t position = 0;
    unsigned calls = 0;

    (void)state;
    spending_watch(s, count_call, &calls);
    open = take(s, "a", 400);
    assert_int_equal(calls, 0);
    settle(take(s, "a", 0), 7);
    assert_true(spend_for(s, 1, 20));
    assert_int_equal(calls, 1);
    spending_each_change(s, &position, restore_twice, next);
    assert_int_equal(row_of(next, "a").used, 7);
    assert_int_equal(row_of(next, "a=000001").used, 20);
    assert_true(spending_take_restored(next, &(struct terms){ 0 }, NULL));
    settle(open, 1);
    assert_int_equal(calls, 2);
    spending_each_change(s, &position, restore_twice, later);
    assert_int_equal(row_of(later, "a").used + row_of(later, "a=000001").used, 8);
    spending_free(s);
    spending_free(next);
    spending_free(later);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(charges_survive_a_kill_and_reservations_do_not),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
