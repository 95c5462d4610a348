/* test_reservations.c - what calls reserve in budgets, and what outlasts their process. */
#include "proxy/agents/read/prompt_read.h"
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

static unsigned wakes;

static struct spending_charge *
ask_for(struct spending *s, uint64_t amount, enum spending_verdict expected)
{
    struct spending_charge *c;

    assert_null(spending_take(s, &(struct spending_request){ budgets, 1, "a" }, &c));
    assert_int_equal(
        spending_reserve_or_wait(c, (struct spending_amount){ amount }, count_call, &wakes),
        expected);
    return c;
}

static void
calls_wait_in_order_until_the_budget_is_used_up(void **state)
{
    struct spending *s = spending_new(1);
    struct spending_charge *first = ask_for(s, 500000, SPENDING_ADMITTED), *c[5];

    (void)state;
    for (size_t i = 0; i < GS_COUNT(c); i++)
        c[i] = ask_for(s, 60000, SPENDING_WAITS);
    wakes = 0;
    settle(c[0], 0); /* its caller leaves */
    assert_int_equal(spending_stop_waiting(c[4]).state, SPENDING_RESERVED);
    settle(first, 500);
    assert_int_equal(wakes, 2);
    assert_int_equal(spending_verdict(c[2]), SPENDING_ADMITTED);
    assert_int_equal(spending_stop_waiting(c[1]).state, SPENDING_LEFT);
    settle(c[1], 60000);
    assert_int_equal(spending_verdict(c[3]), SPENDING_WAITS);
    settle(c[2], 60000);
    assert_int_equal(spending_stop_waiting(c[3]).state, SPENDING_USED_UP);
    assert_int_equal(wakes, 3);
    settle(c[3], 0);
    settle(c[4], 0);
    assert_int_equal(row_of(s, "a").used, 120500);
    assert_int_equal(row_of(s, "a").refused, 2);
    spending_free(s);
}

static void
nested_calls_wait_only_for_each_other(void **state)
{
    struct rate_limit shared = tokens;
    struct spending *s = spending_new(1);
    struct spending_charge *c[4], *own = ask_for(s, 100000, SPENDING_ADMITTED);
    struct spending_charge *second = ask_for(s, 1, SPENDING_WAITS);

    (void)state;
    assert_int_equal(spending_set_nested(second), SPENDING_WAITS); /* it is the caller's own */
    shared.per_caller = false;
    for (size_t i = 0; i < GS_COUNT(c); i++) {
        assert_null(spending_take(
            s, &(struct spending_request){ &(const struct rate_limit *){ &shared }, 1, "a" },
            &c[i]));
        (void)spending_reserve_or_wait(c[i], (struct spending_amount){ 100000 }, count_call,
                                       &wakes);
    }
    assert_int_equal(spending_set_nested(c[2]), SPENDING_ADMITTED);
    assert_int_equal(spending_set_nested(c[3]), SPENDING_WAITS);
    settle(c[2], 10);
    assert_int_equal(spending_verdict(c[3]), SPENDING_ADMITTED);
    assert_int_equal(spending_verdict(c[1]), SPENDING_WAITS);
    settle(c[3], 0);
    settle(c[1], 0);
    settle(c[0], 0);
    settle(second, 0);
    settle(own, 0);
    spending_free(s);
}

static void
reservations_end_unless_their_process_renews_them(void **state)
{
    struct spending *s = spending_new(1), *other = spending_new(5);
    struct spending_charge *open = ask_for(other, 100000, SPENDING_ADMITTED), *c;

    (void)state;
    pass_on(other, s);
    c = ask_for(s, 10, SPENDING_WAITS);
    for (unsigned turn = 0; turn < 10; turn++) {
        assert_true(spending_renew(s) && spending_renew(other));
        pass_on(other, s);
    }
    for (unsigned turn = 0; turn < 4; turn++) {
        assert_int_equal(spending_verdict(c), SPENDING_WAITS);
        assert_true(spending_renew(s));
        pass_on(other, s); /* the same record again */
    }
    assert_int_equal(spending_verdict(c), SPENDING_ADMITTED);
    assert_true(spending_renew(other)); /* it was only cut off */
    pass_on(other, s);
    assert_int_equal(row_of(s, "a").used, 100010);
    settle(c, 1);
    settle(open, 1);
    pass_on(other, s);
    assert_false(spending_renew(s) && spending_renew(s));
    spending_free(s);
    spending_free(other);
}

static void
round_trip(struct spending *s, struct spending *keeper)
{
    struct gs_buf asks = { .max = KEEPERS_REPORT_BYTES }, answer = asks;
    uint64_t position = 0;

    assert_false(spending_write_asks(s, &position, &asks));
    assert_true(
        spending_answer(keeper, gs_buf_slice(&asks), &(struct spending_reporter){ 0 }, &answer));
    spending_hear_answer(s, gs_buf_slice(&answer));
    spending_confirm(s, position);
    gs_buf_fini(&asks);
    gs_buf_fini(&answer);
}

static void
beyond_its_part_a_node_waits_for_the_keepers(void **state)
{
    struct spending *a = spending_new(1), *b = spending_new(5), *keeper = spending_new(9);
    struct spending_charge *c[5];

    (void)state;
    spending_set_nodes(a, 3);
    spending_set_nodes(b, 3);
    c[0] = ask_for(a, 100, SPENDING_ADMITTED);
    assert_false(spending_take_asks(a).is_open);
    c[1] = ask_for(a, 30000, SPENDING_ADMITTED);
    assert_true(spending_take_asks(a).is_open);
    c[2] = ask_for(a, 30000, SPENDING_WAITS);
    assert_true(spending_take_asks(a).is_urgent);
    round_trip(a, keeper);
    assert_int_equal(spending_verdict(c[2]), SPENDING_ADMITTED);
    round_trip(a, keeper);
    c[3] = ask_for(b, 40000, SPENDING_ADMITTED);
    c[4] = ask_for(b, 40000, SPENDING_WAITS);
    round_trip(b, keeper);
    assert_int_equal(spending_verdict(c[4]), SPENDING_WAITS);
    settle(c[1], 10);
    round_trip(a, keeper);
    round_trip(b, keeper);
    assert_int_equal(spending_verdict(c[4]), SPENDING_ADMITTED);
    for (size_t i = 0; i < GS_COUNT(c); i++) {
        if (i != 1)
            settle(c[i], 0);
    }
    spending_free(a);
    spending_free(b);
    spending_free(keeper);
}

static void
each_api_states_its_limit_of_output(void **state)
{
    static const struct {
        const char *body;
        uint32_t limit;
    } rows[] = {
        { "{\"model\":\"m\",\"max_tokens\":null,\"tools\":[{\"max_tokens\":9}]}", 0 },
        { "{\"max_tokens\":500,\"max_completion_tokens\":20}", 500 },
        { "{\"max_output_tokens\": 32000 }", 32000 },
        { "{\"max_tokens\":100,\"n\":8}", 800 },
        { "{\"n\":2}", 2 * SPENDING_OUTPUT_TOKENS },
        { "{\"generationConfig\":{\"candidateCount\":2,\"maxOutputTokens\":70}}", 140 },
        { "{\"inferenceConfig\":{\"maxTokens\":64}}", 64 },
        { "{\"options\":{\"num_predict\":-1},\"max_tokens\":1}", SPENDING_OUTPUT_TOKENS },
        { "{\"options\":[1],\"generationConfig\":\"a\"}", 0 },
        { "{\"max_tokens\":18446744073709551615,\"n\":4294967296}", SPENDING_OUTPUT_TOKENS_MAX },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++)
        assert_int_equal(prompt_read(gs_slice_str(rows[i].body), NULL).output_limit, rows[i].limit);
}

static void
reloads_leave_one_share(void **state)
{
    const uint64_t first = spending_source(&(struct terms){ 0 }, UINT64_MAX - 1234);
    struct spending *line[5], *other = spending_new(1);
    struct gs_buf kept[SPENDING_KEPT_RECORDS] = { { .max = RECORD_VALUE_MAX } };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(line); i++) {
        line[i] = spending_new(i == 0 ? first : 5);
        if (i > 0)
            spending_succeed(line[i], spending_own_source(line[i - 1]));
        settle(take(line[i], "a", 0), 10);
    }
    for (size_t i = 0; i < 4; i++)
        pass_on(line[i], line[4]);
    settle(take(line[1], "a", 0), 3); /* only the other node learns of it */
    for (size_t i = 0; i < GS_COUNT(line); i++)
        pass_on(line[i], other);
    assert_false(spending_fold(line[4], true)); /* an older build would count twice */
    spending_set_all_current(line[4], true);
    assert_true(spending_fold(line[4], true));
    spending_write_kept(line[4], 0, kept);
    assert_int_equal(kept[0].len, 2 + 15 + 8 + 5 * 6);
    assert_true(spending_merge(other, gs_buf_slice(&kept[0])));
    pass_on(line[2], other);
    assert_int_equal(row_of(line[4], "a").used, 50);
    assert_int_equal(row_of(other, "a").used, 53);
    gs_buf_fini(&kept[0]);
    for (size_t i = 0; i < GS_COUNT(line); i++)
        spending_free(line[i]);
    spending_free(other);
}

static void
restore(void *arg, const struct spending_saved *share)
{
    assert_true(spending_restore(arg, share->bytes, 0));
}

/* Stored accounts have this key for "John Smith". */
static void
a_name_keeps_the_usage_of_its_hashed_form(void **state)
{
    const char *key = "a=John~5146201e84ff444b";
    struct spending *s = spending_new(1), *next = spending_new(5), *loaded = spending_new(9);
    struct spending_value values[] = { { "John~5146201e84ff444b" }, { "John Smith" } };
    struct gs_buf saved = { .max = 4096 }, report = saved;
    struct spending_charge *c;

    (void)state;
    for (struct spending_value *v = values; v < values + GS_COUNT(values); v++) {
        assert_null(
            spending_take(s, &(struct spending_request){ budgets, 1, "a", .values = v }, &c));
        settle(c, 7);
        assert_string_equal(row_of(s, key).value, v->text);
    }
    spending_each_change(s, &(uint64_t){ 0 }, restore, next);
    spending_save_values(s, true, &saved);
    spending_load_values(loaded, gs_buf_slice(&saved), true, 0);
    assert_string_equal(row_of(next, key).value, "John Smith");
    assert_string_equal(row_of(loaded, key).value, "John Smith");
    assert_int_equal(row_of(loaded, key).used, 14);
    (void)spending_write_report(s, &(uint64_t){ 0 },
                                &report); /* a keeper may be of an older build */
    assert_false(gs_slice_contains(gs_buf_slice(&report), "Smith"));
    gs_buf_fini(&saved);
    gs_buf_fini(&report);
    spending_free(s);
    spending_free(next);
    spending_free(loaded);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(charges_survive_a_kill_and_reservations_do_not),
        cmocka_unit_test(a_name_keeps_the_usage_of_its_hashed_form),
        cmocka_unit_test(reloads_leave_one_share),
        cmocka_unit_test(calls_wait_in_order_until_the_budget_is_used_up),
        cmocka_unit_test(nested_calls_wait_only_for_each_other),
        cmocka_unit_test(reservations_end_unless_their_process_renews_them),
        cmocka_unit_test(beyond_its_part_a_node_waits_for_the_keepers),
        cmocka_unit_test(each_api_states_its_limit_of_output),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
