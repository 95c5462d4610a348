/* test_spending.c - windows, reservations and the limits of the accounts of budgets. Their exchange
 * between nodes is in tests/sim/node/budgets.c. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/cursor.h>
#include <gossamer/grant.h>
#include <gossamer/prices.h>
#include <gossamer/spending.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/spending.h>

#include <cmocka.h>

#include "proxy/route/per_value.h"
#include "tests/unit/accounts.h"

static void
windows_follow_the_calendar(void **state)
{
    static const struct {
        enum budget_reset reset;
        uint64_t seconds;
        const char *start, *end;
    } rows[] = {
        { BUDGET_HOURLY, 1709251199, "2024-02-29T23:00:00Z", "2024-03-01T00:00:00Z" },
        { BUDGET_DAILY, 1709251199, "2024-02-29T00:00:00Z", "2024-03-01T00:00:00Z" },
        { BUDGET_WEEKLY, 1709510399, "2024-02-26T00:00:00Z", "2024-03-04T00:00:00Z" },
        { BUDGET_WEEKLY, 1709510400, "2024-03-04T00:00:00Z", "2024-03-11T00:00:00Z" },
        { BUDGET_WEEKLY, 5, "1970-01-01T00:00:00Z", "1970-01-05T00:00:00Z" },
        { BUDGET_MONTHLY, 1709251199, "2024-02-01T00:00:00Z", "2024-03-01T00:00:00Z" },
        { BUDGET_MONTHLY, 1709251200, "2024-03-01T00:00:00Z", "2024-04-01T00:00:00Z" },
        { BUDGET_MONTHLY, 1798761599, "2026-12-01T00:00:00Z", "2027-01-01T00:00:00Z" },
        { BUDGET_MONTHLY, 4105123200, "2100-02-01T00:00:00Z", "2100-03-01T00:00:00Z" },
    };
    char text[GS_TIME_TEXT];

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct spending_window w = spending_window(rows[i].reset, rows[i].seconds * 1000);

        assert_string_equal(gs_time_text(w.start_ms, text), rows[i].start);
        assert_string_equal(gs_time_text(w.end_ms, text), rows[i].end);
    }
}

static void
a_reservation_is_replaced(void **state)
{
    struct spending *s = spending_new(1);
    struct spending_charge *small = take(s, "a", 400), *large = take(s, "a", 1 << 20);

    (void)state;
    assert_int_equal(row_of(s, "a").used, 100 + OUTPUT + tokens.allowance);
    settle(small, 0);
    assert_false(spending_sweep(s, UINT64_C(3) * 86400000)); /* a call is in flight */
    spending_settle(large, (struct spending_cost){ .counted = { 99992 }, .estimated = { 7 } });
    assert_int_equal(row_of(s, "a").used, 99999);
    settle(take(s, "a", 400), 50000); /* one token was left */
    assert_null(take(s, "a", 400));
    assert_int_equal(row_of(s, "a").estimated + row_of(s, "a").refused, 7 + 1);
    spending_reset(s, 1, spending_window(BUDGET_DAILY, 0), "a");
    settle(take(s, "a", 400), 5);
    assert_int_equal(row_of(s, "a").used + row_of(s, "a").estimated + row_of(s, "a").refused, 5);
    assert_false(spending_sweep(s, 86400000));
    assert_true(spending_sweep(s, 86400000 + 600000));
    spending_free(s);
}

static void
a_reset_gives_no_credit(void **state)
{
    struct spending *s = spending_new(1), *other = spending_new(3);
    struct spending_charge *open = take(other, "a", 0);

    (void)state;
    assert_null(spending_reserve(open, (struct spending_amount){ 6000 }));
    pass_on(other, s);
    assert_int_equal(row_of(s, "a").used, 6000);
    spending_reset(s, 1, spending_window(BUDGET_DAILY, 0), "a");
    assert_int_equal(row_of(s, "a").used, 6000); /* the call is still in flight */
    settle(open, 0);
    pass_on(other, s);
    spending_free(other);
    spending_settle(
        take(s, "a", 0),
        (struct spending_cost){ .counted = { 5 }, .guessed = { 50000 }, .is_undecided = true });
    assert_int_equal(row_of(s, "a").used, 5 + 10000);
    spending_free(s);
}

static void
money_is_counted_to_the_millionth(void **state)
{
    static const struct rate_limit money = {
        .id = 1, .allowance = 1000, .reset = BUDGET_DAILY, .counts_tokens = true, .is_money = true
    };
    struct spending_request r = { (const struct rate_limit *[]){ &money }, 1, "a" };
    struct spending *s = spending_new(1);
    struct spending_charge *c;

    (void)state;
    for (unsigned i = 0; i < 5000; i++) { /* each costs a fifth of a millionth */
        assert_null(spending_take(s, &r, &c));
        assert_null(spending_reserve(c, (struct spending_amount){ 10, 100000 }));
        assert_int_equal(row_of(s, "").used, i / 5 + 100);
        spending_settle(c, (struct spending_cost){ 1, { 10, 200 } });
    }
    assert_non_null(spending_take(s, &r, &c));
    spending_free(s);
}

static void
small_changes_can_wait(void **state)
{
    static const struct rate_limit requests = { .id = 2, .allowance = 5000 };
    struct spending_request r = { (const struct rate_limit *[]){ &requests }, 1, "a" };
    struct spending *s = spending_new(1), *other = spending_new(2);
    struct spending_charge *c;

    (void)state;
    assert_int_equal(spending_news(s), SPENDING_NO_NEWS);
    for (unsigned used = 1; used <= 4000; used++) {
        assert_null(spending_take(s, &r, &c));
        settle(c, 0);
        assert_int_equal(spending_news(s),
                         used == 5 || used == 4000 ? SPENDING_LARGE_NEWS : SPENDING_SMALL_NEWS);
        if (used >= 5)
            pass_on(s, other);
    }
    spending_free(s);
    spending_free(other);
}

static void
further_callers_share_an_account(void **state)
{
    struct spending *s = spending_new(1), *other = spending_new(2);
    char name[32];

    (void)state;
    for (unsigned i = 0; i < 11000; i++) {
        (void)snprintf(name, sizeof(name), "default/agent-%05u", i);
        settle(take(s, name, 0), 1);
    }
    pass_on(s, other);
    assert_in_range(spending_counters(s).pooled, 1, 1500);
    assert_int_equal(row_of(other, SPENDING_OTHERS).used, spending_counters(s).pooled);
    assert_int_equal(spending_counters(s).dropped, 0);
    spending_set_clock(s, (struct spending_clock){ 86400000 }); /* the next day has room again */
    settle(take(s, name, 0), 1);
    assert_int_equal(spending_counters(s).pooled, row_of(other, SPENDING_OTHERS).used);
    spending_free(s);
    spending_free(other);
}

static void
other_nodes_cannot_fill_the_memory(void **state)
{
    struct spending *s = spending_new(UINT64_MAX);
    struct gs_buf kept[SPENDING_KEPT_RECORDS];
    uint64_t dropped;

    (void)state;
    for (uint64_t source = 1; source <= SPENDING_SHARES_MAX + 10; source++) {
        struct spending *other = spending_new(source);

        settle(take(other, "a", 0), 1);
        pass_on(other, s);
        spending_free(other);
    }
    assert_int_equal(row_of(s, "a").used, SPENDING_SHARES_MAX);
    assert_int_equal(dropped = spending_counters(s).dropped, 10);
    settle(take(s, "b", 0), 3);
    assert_int_equal(row_of(s, "b").used, 3);
    for (unsigned i = 0; i < SPENDING_KEPT_RECORDS; i++)
        gs_buf_init(&kept[i], 2 * RECORD_VALUE_MAX);
    spending_write_kept(s, 0, kept);
    assert_true(spending_counters(s).dropped > dropped);
    for (unsigned i = 0; i < SPENDING_KEPT_RECORDS; i++) {
        assert_in_range(kept[i].len, RECORD_VALUE_MAX - 100, RECORD_VALUE_MAX);
        gs_buf_fini(&kept[i]);
    }
    spending_free(s);
}

/* Budget 1 on the first day, for the caller "a", with 9 tokens. */
static bool
merge_share(struct spending *s, uint16_t hours, uint64_t source)
{
    char record[2 + 15 + 8 + 5 * 6] = { 0, 15, [9] = 1, [16] = 'a', [30] = 9 };

    (void)gs_put_be(record + 14, hours, 2);
    (void)gs_put_be(record + 17, source, 8);
    return spending_merge(s, gs_slice(record, sizeof(record)));
}

static void
a_full_table_can_be_cleared(void **state)
{
    struct spending *s = spending_new(UINT64_MAX);

    (void)state;
    assert_false(merge_share(s, 32 * 24, 1)); /* it would stay for longer than a month */
    for (uint64_t source = 1; source <= SPENDING_SHARES_MAX; source++)
        assert_true(merge_share(s, 24, source));
    assert_true(merge_share(s, 24, 0));
    assert_int_equal(row_of(s, "a").used, 9 * (SPENDING_SHARES_MAX - 1));
    spending_free(s);
}

static struct terms
terms_of(const char *text)
{
    struct terms t;

    assert_int_equal(terms_read(gs_slice_str(text), &t, NULL), GS_E_OK);
    return t;
}

static void
a_limited_node_writes_only_its_own_usage(void **state)
{
    const struct terms own = terms_of("a4 1 shop/web"), other = terms_of("a5 1 shop/web");
    const uint64_t source = spending_source(&own, 7);
    const struct {
        const char *caller;
        uint64_t source, released;
        bool fits;
    } rows[] = {
        { "shop/web", source, 1, true },
        { "node/a4", source, 0, true },
        { "", source, 0, true },
        { SPENDING_OTHERS, source, 0, true },
        { "shop/db", source, 0, false },
        { "node/a5", source, 0, false },
        { "shop/web", source, 2, false },
        { "shop/web", 0, 0, false }, /* a reset */
        { "shop/web", source | 1, 0, false },
        { "shop/web", spending_source(&other, 7), 0, false },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        char record[128] = { 0 }, *at = stpcpy(record + 2 + 14, rows[i].caller);

        (void)gs_put_be(record, 14 + strlen(rows[i].caller), 2);
        at = gs_put_be(gs_put_be(at, rows[i].source, 8) + 6, 1, 6); /* 1 is reserved */
        at = gs_put_be(at, rows[i].released, 6) + 2 * 6;
        if (spending_fits(gs_slice(record, (size_t)(at - record)), &own,
                          &(struct gs_id){ { 1 } }) != rows[i].fits)
            fail_msg("row %zu", i);
    }
}

static void
an_invite_cannot_fill_the_table(void **state)
{
    const struct terms own = terms_of("a4 1 shop/web"), other = terms_of("a5 1 shop/web");
    struct spending *s = spending_new(1);

    (void)state;
    for (int window = 0; window < 2; window++) {
        for (uint64_t i = 0; i < SPENDING_INVITE_SHARES_MAX + 10; i++)
            assert_true(merge_share(s, 24, spending_source(&own, i)));
        assert_true(merge_share(s, 24, spending_source(&other, 1)));
        assert_int_equal(row_of(s, "a").used, 9 * (SPENDING_INVITE_SHARES_MAX + 1));
        assert_true(spending_sweep(s, 48 * UINT64_C(3600000)));
    }
    assert_int_equal(spending_counters(s).dropped, 20);
    spending_free(s);
}

static void
usage_leaves_room_for_the_offers_of_a_group(void **state)
{
    const struct terms group = terms_of("agents 4096 shop/web");
    struct spending *s = spending_new(spending_source(&group, 1));
    struct gs_buf record;
    char caller[16];

    (void)state;
    for (int i = 0; i < 300; i++) {
        (void)snprintf(caller, sizeof(caller), "caller%d", i);
        settle(take(s, caller, 0), 1);
    }
    gs_buf_init(&record, 2 * RECORD_VALUE_MAX);
    spending_write_own(s, &group, &record, 1);
    assert_in_range(record.len, 1, LIMITED_RECORD_BYTES_MIN / 2);
    assert_true(spending_counters(s).dropped > 0);
    gs_buf_fini(&record);
    spending_free(s);
}

/* The last record releases tokens that its source has never reserved. */
static void
a_distrusted_record_lowers_no_usage(void **state)
{
    (void)state;
    for (int distrusts = 0; distrusts < 2; distrusts++) {
        char release[2 + 15 + 8 + 5 * 6] = { 0, 15, [9] = 1, [15] = 24, 'a', [24] = 7, [38] = 1 };
        struct spending *s = spending_new(1), *other = spending_new(5);
        struct spending_charge *open;

        if (distrusts)
            spending_distrust(s);
        assert_true(merge_share(s, 24, 3));
        open = take(other, "a", 0);
        pass_on(other, s);
        assert_true(merge_share(s, 24, 0)); /* a reset */
        assert_int_equal(row_of(s, "a").used, OUTPUT + (distrusts ? 9 : 0));
        assert_true(spending_merge(s, gs_slice(release, sizeof(release))));
        assert_int_equal(row_of(s, "a").used, distrusts ? OUTPUT + 9 : 0);
        settle(open, 0);
        spending_free(other);
        spending_free(s);
    }
}

static bool
may_charge(void *arg, uint64_t budget)
{
    (void)arg;
    return budget == tokens.id;
}

static uint64_t
allowance_of(void *arg, uint64_t budget)
{
    return may_charge(arg, budget) ? tokens.allowance : UINT64_MAX;
}

/* Reports all users to the keeper, and merges its responses. Returns false if it has objected. */
static bool
report(struct spending *from, const struct terms *terms, struct spending *keeper)
{
    struct spending_reporter who = { terms, &(struct gs_id){ { 1 } }, may_charge, allowance_of };
    uint64_t position = 0, heard = 0;
    bool is_valid = true;

    for (bool has_more = true; has_more;) {
        struct gs_buf request = { .max = KEEPERS_REPORT_BYTES }, response = request;

        has_more = spending_write_report(from, &position, &request);
        is_valid &= spending_take_report(keeper, gs_buf_slice(&request), &who, &heard, &response);
        assert_int_equal(spending_merge_sums(from, gs_buf_slice(&response)), response.len);
        gs_buf_fini(&request);
        gs_buf_fini(&response);
    }
    return is_valid;
}

static bool
ban(struct spending *s, uint64_t invite)
{
    return spending_void(s, true, &(struct invite_bans){ &(struct invite_ban){ invite }, 1 });
}

static void
a_void_share_counts_only_for_a_distrustful_node(void **state)
{
    struct terms terms = { 1, GS_SLICE("a4") };
    uint64_t invite = spending_source(&terms, 0), other = invite ^ UINT64_C(1) << 32;
    struct spending *limited = spending_new(spending_source(&terms, 7)), *late = spending_new(1);

    (void)state;
    assert_true(spend_for(limited, 1, 5000));
    settle(take(limited, "a", 0), 7);
    for (int distrusts = 0; distrusts < 2; distrusts++) {
        struct spending *s = spending_new(1);

        if (distrusts)
            spending_distrust(s);
        pass_on(limited, s);
        report(limited, NULL, s);
        assert_false(ban(s, other));
        assert_int_equal(ban(s, invite), !distrusts);
        pass_on(limited, s);
        report(limited, NULL, s);
        assert_int_equal(row_of(s, "a").used + row_of(s, "a=000001").used, distrusts ? 5007 : 0);
        spending_free(s);
    }
    assert_true(ban(limited, invite));
    spending_distrust(late);
    pass_on(limited, late); /* with the mark */
    assert_int_equal(row_of(late, "a").used, 7);
    spending_free(late);
    spending_free(limited);
}

static void
values_are_limited_and_never_gossiped(void **state)
{
    struct spending *s = spending_new(1), *other = spending_new(3), *restarted = spending_new(5);
    struct gs_buf saved;

    (void)state;
    assert_true(spend_for(s, 999999, 0)); /* as if a policy had refused it */
    (void)spending_sweep(s, 0);
    for (unsigned user = 0; user < SPENDING_VALUES_MAX + 2; user++)
        assert_true(spend_for(s, user, user == 40000 ? 100000 : 10));
    assert_int_equal(spending_counters(s).pooled_values, 2);
    assert_int_equal(row_of(s, "a").used, 20);
    pass_on(s, other);
    assert_int_equal(spending_counters(other).accounts, 1);
    assert_true(report(s, NULL, other));
    assert_int_equal(spending_counters(other).accounts, SPENDING_VALUES_MAX + 1);
    assert_false(spend_for(other, 40000, 1));

    gs_buf_init(&saved, 16u << 20);
    spending_save_values(s, false, &saved);
    spending_load_values(restarted, gs_buf_slice(&saved), true, 0);
    gs_buf_clear(&saved);
    assert_true(spend_for(s, 7, 5));
    spending_save_values(s, false, &saved);
    spending_load_values(restarted, gs_buf_slice(&saved), true, 0);
    assert_int_equal(spending_counters(restarted).accounts, SPENDING_VALUES_MAX);
    assert_int_equal(row_of(restarted, "a=000007").used, 15);
    gs_buf_fini(&saved);
    spending_free(s);
    spending_free(other);
    spending_free(restarted);
}

/* Returns how many of these new users of the caller have got an account. */
static uint64_t
add_users(struct spending *s, const char *caller, unsigned count)
{
    uint64_t pooled = spending_counters(s).pooled_values;

    for (unsigned user = 0; user < count; user++) {
        struct spending_value value;
        struct spending_charge *c;

        (void)snprintf(value.text, sizeof(value.text), "%06u", user);
        (void)spending_take(s, &(struct spending_request){ budgets, 1, caller, .values = &value },
                            &c);
        settle(c, 0);
    }
    return count - (spending_counters(s).pooled_values - pooled);
}

static void
callers_that_invent_values_leave_room_for_others(void **state)
{
    struct spending *s = spending_new(1);

    (void)state;
    for (char caller[] = "a"; caller[0] <= 'c'; caller[0]++)
        assert_int_equal(add_users(s, caller, SPENDING_VALUES_MAX + 1), SPENDING_VALUES_MAX);
    assert_int_equal(add_users(s, "d", SPENDING_VALUES_MAX), SPENDING_VALUES_MAX / 2);
    assert_int_equal(add_users(s, "honest", 100), 100);
    spending_free(s);
}

/* Appends a share of budget 1 on the first day. */
static void
put_share(const char *name, uint64_t source, uint64_t charged, uint64_t reserved,
          struct gs_buf *out)
{
    cursor_put_be(out, 14 + strlen(name), 2);
    cursor_put_be(out, 1, 8);
    cursor_put_be(out, 24, 6);
    (void)gs_buf_put_str(out, name);
    cursor_put_be(out, source, 8);
    for (unsigned i = 0; i < 5; i++)
        cursor_put_be(out, i == 0 ? charged : i == 1 ? reserved : 0, 6);
}

/* Reports one share to the keeper, and returns the size of the response. */
static size_t
claim(struct spending *keeper, const struct terms *terms, const char *name, uint64_t source,
      uint64_t reserved)
{
    struct spending_reporter who = { terms, &(struct gs_id){ { 1 } }, may_charge, allowance_of };
    struct gs_buf request = { .max = KEEPERS_REPORT_BYTES }, response = request;
    size_t len;

    cursor_put_be(&request, source, 8);
    put_share(name, source, tokens.allowance, reserved, &request);
    (void)spending_take_report(keeper, gs_buf_slice(&request), &who, &(uint64_t){ UINT64_MAX },
                               &response);
    len = response.len;
    gs_buf_fini(&request);
    gs_buf_fini(&response);
    return len;
}

static void
a_limited_node_reports_and_hears_only_its_own_users(void **state)
{
    const struct terms own = terms_of("a4 1 shop/web"), other = terms_of("a5 1 shop/web");
    const uint64_t source = spending_source(&own, 7);
    const struct {
        const char *name;
        uint64_t source, reserved;
        bool counts, is_heard;
    } rows[] = {
        { "shop/web=u", source, 0, true, true },
        { "=u", source, 0, true, true },
        { "shop/db=u", source, 0, false, false },
        { "shop/web=u", source, 1, false, true },
        { "=u", 0, 0, false, false }, /* a reset */
        { "=u", 2, 0, false, false }, /* a keeper's sums */
        { "=u", source | 1, 0, false, false },
        { "=u", spending_source(&other, 7), 0, false, false },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct spending *keeper = spending_new(1), *s = spending_new(spending_source(&own, 8));

        claim(keeper, NULL, rows[i].name, 3, 0);
        claim(keeper, &own, rows[i].name, rows[i].source, rows[i].reserved);
        report(s, &own, keeper);
        if (row_of(keeper, rows[i].name).used != (1 + rows[i].counts) * tokens.allowance ||
            spending_counters(s).accounts != rows[i].is_heard)
            fail_msg("row %zu", i);
        spending_free(keeper);
        spending_free(s);
    }
}

static void
a_limited_node_voids_no_share(void **state)
{
    const struct terms terms = terms_of("a4 1 shop/web");
    uint64_t invite = spending_source(&terms, 0);
    struct spending *s = spending_new(spending_source(&terms, 8)), *keeper = spending_new(1);
    struct gs_buf record = { .max = RECORD_VALUE_MAX };

    (void)state;
    claim(s, NULL, "=u", spending_source(&terms, 7), 0);
    settle(take(s, "shop/web", 0), 1);
    assert_true(ban(s, invite));
    assert_false(report(s, &terms, keeper));
    spending_write_own(s, &terms, &record, 1);
    assert_true(record.len > 0 &&
                spending_merge_if(keeper, gs_buf_slice(&record), may_charge, NULL));
    gs_buf_fini(&record);
    assert_int_equal(spending_counters(keeper).accounts, 0);
    spending_free(keeper);
    spending_free(s);
}

/* Once an invite has used up its room, the keeper drops its new shares. If the keeper still
 * responded with sums, the invite could test any number of names without leaving a trace. */
static void
a_limited_node_cannot_probe_for_users(void **state)
{
    const struct terms terms = terms_of("a4 1 shop/web");
    const uint64_t source = spending_source(&terms, 7);
    struct spending *keeper = spending_new(1);
    char name[32];

    (void)state;
    claim(keeper, NULL, "=own", 3, 0);
    claim(keeper, NULL, "=secret", 3, 0);
    claim(keeper, &terms, "=own", source, 0);
    for (unsigned i = 0; i < SPENDING_VALUES_MAX; i++) {
        (void)snprintf(name, sizeof(name), "=%u", i % 16);
        claim(keeper, &terms, name, spending_source(&terms, i), 0);
    }
    assert_int_equal(spending_counters(keeper).dropped, 1);
    assert_int_equal(claim(keeper, &terms, "=nobody", source, 0), 0);
    assert_int_equal(claim(keeper, &terms, "=secret", source, 0), 0);
    assert_true(claim(keeper, &terms, "=own", source, 0) > 0);
    spending_free(keeper);
}

static void
nobody_fills_a_keeper(void **state)
{
    const struct terms terms = terms_of("a4 1 shop/web");
    struct spending *s = spending_new(1);
    char name[32];

    (void)state;
    for (unsigned i = 0; i <= SPENDING_KEPT_VALUES_MAX / 2; i++) {
        (void)snprintf(name, sizeof(name), "a=%u", i % 16);
        claim(s, NULL, name, 3 + 2 * i, 0);
    }
    assert_int_equal(spending_counters(s).dropped, 1);
    for (unsigned i = 0; i <= SPENDING_VALUES_MAX; i++) {
        (void)snprintf(name, sizeof(name), "=%u", i % 16);
        claim(s, &terms, name, spending_source(&terms, i), 0);
    }
    claim(s, NULL, "=1", 3, 0);
    claim(s, NULL, "b=1", 3, 0);
    assert_int_equal(spending_counters(s).dropped, 2);
    spending_free(s);
}

static void
only_a_ban_lowers_the_sum_from_a_keeper(void **state)
{
    const struct terms terms = terms_of("a4 1 shop/web");
    uint64_t invite = spending_source(&terms, 0);

    (void)state;
    for (int distrusts = 0; distrusts < 2; distrusts++) {
        struct spending *s = spending_new(1), *keeper = spending_new(3), *behind = spending_new(5);

        if (distrusts)
            spending_distrust(s);
        assert_true(spend_for(s, 1, 1) && spend_for(keeper, 1, 20) && report(keeper, NULL, behind));
        claim(keeper, NULL, "a=000001", invite, 0);
        assert_true(report(s, NULL, keeper) && report(s, NULL, behind));
        assert_int_equal(row_of(s, "a=000001").used, 100021);
        assert_true(report(keeper, NULL, behind) && ban(keeper, invite));
        assert_true(report(s, NULL, keeper) && report(s, NULL, behind));
        assert_int_equal(row_of(s, "a=000001").used, distrusts ? 100021 : 21);
        spending_reset(keeper, 1, spending_window(BUDGET_DAILY, 0), "a=000001");
        assert_true(report(s, NULL, keeper));
        assert_int_equal(row_of(s, "a=000001").used, distrusts ? 100021 : 0);
        spending_free(s);
        spending_free(keeper);
        spending_free(behind);
    }
}

static void
merge_claim(struct spending *s, const char *name, uint64_t source, uint64_t amount)
{
    struct gs_buf bytes = { .max = 4096 };

    if (strchr(name, '='))
        cursor_put_be(&bytes, 0, 2);
    put_share(name, source, amount, strchr(name, '=') ? 0 : amount, &bytes);
    if (strchr(name, '='))
        spending_load_values(s, gs_buf_slice(&bytes), true, 0);
    else
        assert_true(spending_merge(s, gs_buf_slice(&bytes)));
    gs_buf_fini(&bytes);
}

/* Two such claims exceed what a reset can hold. */
static void
resets_hold_before_and_after_a_huge_claim(void **state)
{
    const struct terms terms = terms_of("a4 1 shop/web");
    const struct spending_window today = spending_window(BUDGET_DAILY, 0);
    struct spending *s = spending_new(1), *keeper = spending_new(3), *other = spending_new(5);
    struct spending *honest =
        spending_new(spending_source(&(struct terms){ 1, GS_SLICE("b4") }, 1));
    struct spending_charge *open;

    (void)state;
    settle(take(keeper, "a", 0), 100);
    assert_true(spend_for(s, 1, 100) && report(s, NULL, keeper));
    for (uint64_t i = 0; i < 4; i++)
        merge_claim(keeper, i % 2 ? "a" : "a=000001", spending_source(&terms, i), (1ULL << 46) - 1);
    spending_reset(keeper, 1, today, "a");
    spending_reset(keeper, 1, today, "a=000001");
    assert_true(ban(keeper, spending_source(&terms, 0)) && report(s, NULL, keeper));
    open = take(keeper, "a", 0);
    assert_int_equal(row_of(keeper, "a").used, OUTPUT);
    settle(open, 7);
    assert_true(spend_for(s, 1, 20) && report(s, NULL, keeper) && report(other, NULL, keeper));
    assert_int_equal(row_of(keeper, "a").used + row_of(other, "a=000001").used, 27);
    settle(take(honest, "a", 0), 50);
    pass_on(honest, keeper);
    merge_claim(keeper, "a", 9, 30); /* a full node has crashed with an open reservation */
    spending_end_reservations(keeper, 9);
    spending_reset(keeper, 1, today, "a");
    spending_reset(other, 1, today, "a=000001"); /* it has only the keeper's sums */
    assert_true(report(other, NULL, keeper) && report(s, NULL, keeper));
    assert_int_equal(row_of(keeper, "a").used + row_of(s, "a=000001").used, 0);
    spending_free(honest);
    spending_free(s);
    spending_free(keeper);
    spending_free(other);
}

static void
stolen_invites_leave_room_for_honest_usage(void **state)
{
    struct spending *s = spending_new(1), *heir = spending_new(5);
    struct gs_buf kept[SPENDING_KEPT_RECORDS];
    struct terms terms;
    char name[16];

    (void)state;
    for (size_t invite = 5; invite > 0; invite--) {
        terms = (struct terms){ 1, gs_slice("abcde", invite) };
        for (unsigned i = 0; i < SPENDING_INVITE_SHARES_MAX; i++) {
            (void)snprintf(name, sizeof(name), "%zu-%u", invite, i);
            merge_claim(s, name, spending_source(&terms, 1), 1);
        }
        assert_true(ban(s, spending_source(&terms, 0)));
    }
    terms.name = GS_SLICE("abcde");
    merge_claim(s, "renewed", spending_source(&terms, 2), 10);
    merge_claim(s, "trusted", 3, 100);
    for (unsigned i = 0; i < SPENDING_KEPT_RECORDS; i++)
        gs_buf_init(&kept[i], 2 * RECORD_VALUE_MAX);
    spending_write_kept(s, 0, kept);
    for (unsigned i = 0; i < SPENDING_KEPT_RECORDS; i++) {
        assert_true(spending_merge(heir, gs_buf_slice(&kept[i])));
        gs_buf_fini(&kept[i]);
    }
    /* Each claim has reserved as much as it has charged. */
    assert_int_equal(row_of(heir, "renewed").used + row_of(heir, "trusted").used, 2 * 110);
    spending_free(s);
    spending_free(heir);
}

static void
a_release_after_a_reset_hides_no_call_in_flight(void **state)
{
    struct spending *s = spending_new(1), *other = spending_new(3);
    struct spending_charge *open = take(other, "a", 0);

    (void)state;
    pass_on(other, s);
    spending_reset(s, 1, spending_window(BUDGET_DAILY, 0), "a");
    settle(open, 7);
    pass_on(other, s);
    open = take(s, "a", 0);
    assert_int_equal(row_of(s, "a").used, 7 + OUTPUT);
    settle(open, 7);
    spending_free(s);
    spending_free(other);
}

static void
a_value_is_safe_to_show(void **state)
{
    static const char *const rows[][3] = {
        { "baggage", "a=b, user.id = ann%40x.org ;p=q", "ann@x.org" },
        { "baggage", "user.id=a,user.id=a", "a" },
        { "baggage", "user.id=a,user.id=b", "none" },
        { "baggage", "a=user.id=b,xuser.id=c,user.id=", "none" },
        { "baggage", "user.id=j%C3%B6rg", "j\xc3\xb6rg" },
        { "baggage", "user.id=j%C3", "j~" },
        { "baggage", "user.id=j%1B[2J", "j~" },
        { "baggage", "user.id=j%E2%80%AEx", "j~" },
        { "x-user", "ann \"b\"", "ann \"b\"" },
        { "x-user", "Bearer abc", "~" },
        { "x-api-key", "abc", "~" },
    };
    char out[SPENDING_VALUE_MAX + 1];

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct field f = { gs_slice_str(rows[i][0]), gs_slice_str(rows[i][1]) };
        struct gs_slice member = gs_slice_str(rows[i][0][0] == 'b' ? "user.id" : "");
        const char *name =
            per_value_name(&(struct head){ .fields = &f, .count = 1 }, f.name, member, out)
                ?: "none";

        assert_memory_equal(name, rows[i][2], strlen(rows[i][2]));
        assert_int_equal(strlen(name), strlen(rows[i][2]) + (strchr(name, '~') ? 16 : 0));
    }
}

static void
a_tenant_leaves_room_for_other_budgets(void **state)
{
    struct spending *s = spending_new(1);
    struct rate_limit l = { .allowance = 9, .reset = BUDGET_DAILY, .owner = 3 };
    char caller[16] = "a";
    struct spending_request r = { (const struct rate_limit *[]){ &l }, 1, caller };
    struct spending_charge *c;
    unsigned admitted = 0;

    (void)state;
    for (l.per_caller = true; !spending_take(s, &r, &c); settle(c, 0))
        (void)snprintf(caller, sizeof(caller), "%u", ++admitted);
    assert_int_equal(spending_state(s, &l, "further", NULL, 0), SPENDING_POOL_USED_UP);
    l.per_caller = false;
    for (l.id = 2; l.id < 2000; l.id++) {
        r.in_flight = l.id % 2;
        admitted += !spending_take(s, &r, &c);
        if (c)
            settle(c, 0);
    }
    assert_in_range(admitted, 300, 400);
    assert_int_equal(spending_state(s, &l, "a", NULL, 0), SPENDING_NO_ROOM);
    settle(take(s, "new", 0), 7);
    assert_int_equal(row_of(s, "new").used, 7);
    for (unsigned day = 0; day < 2; day++) { /* another tenant at once, and the same one later */
        l.owner = day == 0 ? 5 : 3;
        r.now_ms = day * UINT64_C(86400000);
        assert_null(spending_take(s, &r, &c));
        settle(c, 0);
    }
    spending_free(s);
}

/* Returns the receipt. */
static struct gs_buf
charge_estimate(struct spending *s, bool for_user, uint64_t estimate)
{
    struct spending_value value = { "000001" };
    struct gs_buf receipt = { .max = 1000 };
    struct spending_charge *c;

    assert_null(spending_take(
        s, &(struct spending_request){ budgets, 1, "a", .values = for_user ? &value : NULL }, &c));
    spending_receipt(c, (struct spending_amount){ estimate }, &receipt);
    spending_settle(c, (struct spending_cost){ 1, .estimated = { estimate } });
    return receipt;
}

static void
pass_on_kept(struct spending *from, struct spending *to)
{
    struct gs_buf kept[SPENDING_KEPT_RECORDS];

    for (unsigned i = 0; i < SPENDING_KEPT_RECORDS; i++)
        gs_buf_init(&kept[i], 2 * RECORD_VALUE_MAX);
    spending_write_kept(from, 0, kept);
    for (unsigned i = 0; i < SPENDING_KEPT_RECORDS; i++) {
        assert_true(spending_merge(to, gs_buf_slice(&kept[i])));
        gs_buf_fini(&kept[i]);
    }
}

static void
corrections_on_two_nodes_add_up(void **state)
{
    (void)state;
    for (unsigned how = 0; how < 4; how++) {
        bool for_user = how & 1, refund_comes_first = how & 2;
        const char *name = for_user ? "a=000001" : "a";
        struct spending *keeper = spending_new(1), *nodes[2];
        struct gs_buf receipts[2];

        for (uint64_t i = 0; i < 2; i++) {
            nodes[i] = spending_new((i + 1) << 40 | 1);
            spending_set_all_current(nodes[i], true);
            receipts[i] = charge_estimate(nodes[i], for_user, 30000);
        }
        for (unsigned i = 0; i < 2; i++) {
            spending_correct(nodes[i], gs_buf_slice(&receipts[i]), (struct spending_amount){ 100 });
            if (refund_comes_first)
                pass_on_kept(nodes[i], nodes[!i]);
            gs_buf_fini(&receipts[i]);
        }
        for (unsigned i = 0; i < 4; i++) {
            pass_on(nodes[i % 2], nodes[!(i % 2)]);
            pass_on_kept(nodes[i % 2], nodes[!(i % 2)]);
            assert_true(report(nodes[i % 2], NULL, keeper));
        }
        for (unsigned i = 0; i < 2; i++) {
            assert_int_equal(row_of(nodes[i], name).used, 200);
            assert_int_equal(row_of(nodes[i], name).estimated, 0);
        }
        /* A correction after a reset gives no credit. */
        receipts[0] = charge_estimate(nodes[0], for_user, 30000);
        spending_reset(nodes[0], 1, spending_window(BUDGET_DAILY, 0), name);
        spending_correct(nodes[0], gs_buf_slice(&receipts[0]), (struct spending_amount){ 100 });
        receipts[1] = charge_estimate(nodes[0], for_user, 7);
        assert_int_equal(row_of(nodes[0], name).used, 7);
        for (unsigned i = 0; i < 2; i++) {
            gs_buf_fini(&receipts[i]);
            spending_free(nodes[i]);
        }
        spending_free(keeper);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(windows_follow_the_calendar),
        cmocka_unit_test(values_are_limited_and_never_gossiped),
        cmocka_unit_test(a_limited_node_reports_and_hears_only_its_own_users),
        cmocka_unit_test(a_limited_node_voids_no_share),
        cmocka_unit_test(resets_hold_before_and_after_a_huge_claim),
        cmocka_unit_test(stolen_invites_leave_room_for_honest_usage),
        cmocka_unit_test(a_limited_node_cannot_probe_for_users),
        cmocka_unit_test(a_release_after_a_reset_hides_no_call_in_flight),
        cmocka_unit_test(nobody_fills_a_keeper),
        cmocka_unit_test(only_a_ban_lowers_the_sum_from_a_keeper),
        cmocka_unit_test(a_void_share_counts_only_for_a_distrustful_node),
        cmocka_unit_test(callers_that_invent_values_leave_room_for_others),
        cmocka_unit_test(a_value_is_safe_to_show),
        cmocka_unit_test(a_reservation_is_replaced),
        cmocka_unit_test(a_reset_gives_no_credit),
        cmocka_unit_test(corrections_on_two_nodes_add_up),
        cmocka_unit_test(small_changes_can_wait),
        cmocka_unit_test(money_is_counted_to_the_millionth),
        cmocka_unit_test(further_callers_share_an_account),
        cmocka_unit_test(other_nodes_cannot_fill_the_memory),
        cmocka_unit_test(a_full_table_can_be_cleared),
        cmocka_unit_test(a_limited_node_writes_only_its_own_usage),
        cmocka_unit_test(an_invite_cannot_fill_the_table),
        cmocka_unit_test(usage_leaves_room_for_the_offers_of_a_group),
        cmocka_unit_test(a_distrusted_record_lowers_no_usage),
        cmocka_unit_test(a_tenant_leaves_room_for_other_budgets),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
