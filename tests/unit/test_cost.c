/* test_cost.c - the limits of the totals, in memory and on disk. Their exchange between nodes is in
 * tests/sim/node/budgets.c. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/file.h>
#include <gossamer/limits/spending.h>

#include <cmocka.h>

#include "mesh/features/cost/days.h"
#include "mesh/features/cost/recent.h"

#define TODAY 20000 /* 2024-10-04 */
#define TODAY_FILE "/costs/2024-10-04"

static char dir[64];
static struct days *days;
static struct totals result;

static int
set_up(void **state)
{
    (void)state;
    (void)snprintf(dir, sizeof(dir), "/tmp/gossamer-cost-XXXXXX");
    days = days_new(mkdtemp(dir), 1);
    totals_init(&result, COST_RESULT_ROWS_MAX, 1);
    return 0;
}

static const char *
path_of(const char *name)
{
    static char path[128];

    (void)snprintf(path, sizeof(path), "%s%s", dir, name);
    return path;
}

static int
tear_down(void **state)
{
    (void)state;
    gs_file_remove(path_of(TODAY_FILE));
    gs_file_remove(path_of("/costs"));
    gs_file_remove(dir);
    totals_clear(&result);
    days_free(days);
    return gs_file_exists(dir);
}

/* One call for each of so many names. The last one costs most. */
static void
put_node(struct block_id id, enum totals_name varied, unsigned count, struct gs_buf *out)
{
    struct gs_buf rows = { .max = BLOCKS_BYTES_MAX };
    struct totals t;
    struct block b;
    char name[100];

    totals_init(&t, COST_ROWS_MAX, 1);
    for (unsigned i = 1; i <= count; i++) {
        struct totals_row row = { { gs_slice_str(id.invite ? "a/limited" : "a/full") },
                                  { [TOTAL_CALLS] = 1, [TOTAL_COST] = i } };

        (void)snprintf(name, sizeof(name), "%060u", i);
        row.names[varied] = gs_slice_str(name);
        totals_add(&t, &row);
    }
    b = block_of(id, &t, COST_USERS_MAX, &rows);
    block_put(&b, out);
    gs_buf_fini(&rows);
    totals_clear(&t);
}

/* Takes the blocks. `result` then has the rows of that caller, by user. Returns their calls. */
static uint64_t
calls_after(struct gs_buf *blocks, const char *caller, uint64_t cut_day)
{
    struct days_question q = { 0, TODAY + 9, 1U << BY_USER, .only = { gs_slice_str(caller) },
                               .result = &result };
    struct days_update u = { gs_buf_slice(blocks), TODAY, true, &q, 1 };
    uint64_t calls = 0;

    totals_clear(&result);
    days_update(days, &u);
    gs_buf_fini(blocks);
    assert_string_equal(u.error.text, "");
    assert_int_equal(u.cut_day, cut_day);
    assert_true(gs_file_bytes(path_of(TODAY_FILE)) <= COST_FULL_BYTES + COST_LIMITED_BYTES);
    totals_sort(&result);
    for (size_t i = 0; i < result.rows.count; i++)
        calls += result.rows.items[i]->n[TOTAL_CALLS];
    return calls;
}

static void
a_node_keeps_its_largest_users(void **state)
{
    struct gs_buf blocks = { .max = BLOCKS_BYTES_MAX };

    (void)state;
    put_node((struct block_id){ TODAY }, BY_USER, 3 * COST_ROWS_MAX, &blocks);
    put_node((struct block_id){ TODAY }, BY_USER, 5, &blocks);     /* an older copy */
    put_node((struct block_id){ TODAY + 2 }, BY_USER, 5, &blocks); /* a wrong clock */
    assert_int_equal(calls_after(&blocks, "full", 0), 3 * COST_ROWS_MAX);
    assert_int_equal(result.rows.count, COST_USERS_MAX + 1);
    assert_string_equal(result.rows.items[0]->names[BY_USER].ptr, TOTALS_OTHERS);
    assert_int_equal(result.rows.items[1]->n[TOTAL_COST], 3 * COST_ROWS_MAX);
}

static void
a_full_day_loses_users_before_calls(void **state)
{
    struct gs_buf blocks = { .max = BLOCKS_BYTES_MAX };

    (void)state;
    for (uint64_t node = 0; node < 600; node++)
        put_node((struct block_id){ TODAY, 0, node }, BY_USER, 100, &blocks);
    assert_int_equal(calls_after(&blocks, "a/full", 0), 60000);
    assert_string_equal(result.rows.items[0]->names[BY_USER].ptr, TOTALS_OTHERS);
    for (uint64_t node = 0; node < 200; node++)
        put_node((struct block_id){ TODAY, 1 + node % 8, node }, BY_MODEL, 100, &blocks);
    assert_int_equal(calls_after(&blocks, "limited", 0), 20000);
    for (uint64_t node = 0; node < 200; node++) /* their callers are never joined */
        put_node((struct block_id){ TODAY, 9 + node % 8, node }, BY_CALLER, 100, &blocks);
    assert_in_range(calls_after(&blocks, "", TODAY), 85000, 87000);
    assert_int_equal(calls_after(&blocks, "full", 0), 60000);
}

static void
invented_models_erase_no_money(void **state)
{
    struct gs_buf blocks = { .max = BLOCKS_BYTES_MAX };

    (void)state;
    put_node((struct block_id){ TODAY, 0, 1 }, BY_USER, 5, &blocks);
    for (uint64_t node = 2; node < 8; node++)
        put_node((struct block_id){ TODAY, 0, node }, BY_MODEL, 8000, &blocks);
    assert_int_equal(calls_after(&blocks, "full", 0), 48005);
    assert_int_equal(result.rows.count, 1 + 5); /* the small block still has its users */
}

static void
no_sum_exceeds_a_signed_integer(void **state)
{
    static const uint64_t claims[] = { UINT64_C(1) << 63, UINT64_MAX, INT64_MAX, 1 };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(claims); i++) {
        totals_add(&result, &(struct totals_row){ .n = { claims[i] } });
        assert_int_equal(result.rows.items[0]->n[TOTAL_CALLS], INT64_MAX);
    }
}

static void
a_damaged_day_is_fetched_again(void **state)
{
    struct gs_buf blocks = { .max = BLOCKS_BYTES_MAX }, digests = blocks, differing = blocks;
    struct gs_why why;

    (void)state;
    put_node((struct block_id){ TODAY }, BY_USER, 5, &blocks);
    assert_int_equal(calls_after(&blocks, "", 0), 5);
    days_put_digests(days, &digests);
    days_put_differing(days, gs_buf_slice(&digests), &differing);
    assert_int_equal(differing.len, 0);
    days_put_blocks(days, TODAY, &blocks);
    blocks.ptr[blocks.len / 2] ^= 1;
    assert_int_equal(gs_file_write(path_of(TODAY_FILE), gs_buf_slice(&blocks), &why), GS_E_OK);
    days_free(days);
    days = days_new(dir, 1);
    assert_int_equal(calls_after(&blocks, "", 0), 0);
    days_put_differing(days, gs_buf_slice(&digests), &differing);
    assert_int_not_equal(differing.len, 0);
    gs_buf_fini(&digests);
    gs_buf_fini(&differing);
}

static void
a_full_node_is_never_dropped(void **state)
{
    struct gs_buf blocks = { .max = BLOCKS_BYTES_MAX };

    (void)state;
    for (uint64_t node = 0; node < 50; node++)
        put_node((struct block_id){ TODAY, 0, node }, BY_CALLER, 1000, &blocks);
    assert_int_equal(calls_after(&blocks, "", 0), 50000);
}

static void
only_a_newer_copy_is_taken(void **state)
{
    static const struct {
        uint64_t calls;
        const char *open_on;
        bool is_newer;
    } rows[] = {
        { 2, "n1", true }, { 2, "n1", false }, { 1, "", false },
        { 3, "n1", true }, { 3, "", true },    { 3, "n1", false },
    };
    struct recent r = { .last = 0 };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct block b = {
            { TODAY, 0, 1 }, rows[i].calls, GS_SLICE(""), gs_slice_str(rows[i].open_on)
        };
        struct gs_buf out = { .max = 4096 };
        struct gs_slice rest;

        assert_true(recent_put(&r, &b));
        recent_save(&r, false, &out);
        rest = gs_buf_slice(&out);
        assert_int_equal(block_next(&rest, &b), rows[i].is_newer);
        assert_true(gs_slice_eq(b.open_on, gs_slice_str(rows[i].open_on)));
        gs_buf_fini(&out);
    }
    assert_int_equal(r.last, 2); /* only the first and the closed copy go to other keepers */
    recent_fini(&r);
}

/* Returns how many new blocks of the invite have found room. */
static size_t
flood(struct recent *r, uint64_t invite)
{
    static const char rows[COST_BLOCK_BYTES - COST_BLOCK_EXTRA_BYTES];
    size_t count = 0;

    while (recent_put(r, &(struct block){ { TODAY, invite, r->last }, 1, { rows, sizeof(rows) } }))
        count++;
    return count;
}

static void
an_invite_leaves_room_in_memory(void **state)
{
    const size_t limited = COST_RECENT_LIMITED_BYTES / COST_BLOCK_BYTES,
                 full = COST_RECENT_FULL_BYTES / COST_BLOCK_BYTES;
    struct recent r = { .last = 0 };

    (void)state;
    for (int pass = 0; pass < 3; pass++) {
        assert_int_equal(flood(&r, 1), limited / 2);
        assert_int_equal(flood(&r, 3), limited / 4);
        assert_int_equal(flood(&r, 0), full);
        recent_save(&r, false, &(struct gs_buf){ .max = 0 });
        recent_drop(&r, TODAY);
    }
    assert_int_equal(r.blocks.count, limited + full);
    assert_true(recent_put(&r, &(struct block){ { TODAY, 5 }, 1 })); /* it is not written */
    recent_drop(&r, TODAY + 1);
    assert_int_equal(r.blocks.count, 1);
    recent_fini(&r);
}

static const struct invite_bans bans = { &(struct invite_ban){ 7, "kiosk" }, 1 };

/* The banned invite has filled its room, and its blocks come first. */
static void
a_banned_invite_leaves_room_for_its_renewal(void **state)
{
    struct gs_buf blocks = { .max = BLOCKS_BYTES_MAX };

    (void)state;
    for (uint64_t node = 0; node < 2000; node++)
        put_node((struct block_id){ TODAY, 7, node }, BY_USER, 1, &blocks);
    assert_in_range(calls_after(&blocks, "limited", TODAY), 1000, 1999);
    days_update(days, &(struct days_update){ .today = TODAY, true, .bans = bans });
    gs_buf_init(&blocks, BLOCKS_BYTES_MAX);
    put_node((struct block_id){ TODAY, 7, 0 }, BY_USER, 9, &blocks); /* a later, unmarked copy */
    for (uint64_t node = 5000; node < 5020; node++)
        put_node((struct block_id){ TODAY, 7, node }, BY_USER, 1, &blocks);
    assert_int_equal(calls_after(&blocks, "limited", TODAY), 20);
}

static void
large_invites_drop_no_money_of_a_small_one(void **state)
{
    struct gs_buf blocks = { .max = BLOCKS_BYTES_MAX };

    (void)state;
    for (uint64_t node = 0; node < 10000; node++)
        put_node((struct block_id){ TODAY, 1 + node % 5 * 2, node }, BY_USER, 1, &blocks);
    put_node((struct block_id){ TODAY, 99 }, BY_CALLER, 1, &blocks);
    assert_int_equal(
        calls_after(&blocks, "000000000000000000000000000000000000000000000000000000000001", TODAY),
        1);
}

static void
a_new_keeper_gets_banned_blocks_marked(void **state)
{
    struct gs_buf report = { .max = 4096 };
    struct recent r = { .node = 1 };
    struct gs_slice rest;
    struct block b;

    (void)state;
    assert_true(recent_put(&r, &(struct block){ { TODAY, 7 }, 3 }));
    recent_ban(&r, &bans);
    assert_false(recent_write(&r, &(uint64_t){ 0 }, 4096, &report));
    rest = gs_buf_slice(&report);
    assert_true(block_next(&rest, &b) && gs_slice_eq(b.open_on, GS_SLICE("kiosk")));
    assert_int_equal(b.calls, BLOCK_BANNED + 3);
    gs_buf_fini(&report);
    recent_fini(&r);
}

/* Invite 7 has more models than the result has rows, and all are dearer than the honest one. */
static void
a_flood_of_names_hides_no_other_team(void **state)
{
    struct gs_buf blocks = { .max = BLOCKS_BYTES_MAX };
    struct days_question q = { 0, TODAY, 1U << BY_MODEL, .result = &result };

    (void)state;
    result.rows_max = 256;
    put_node((struct block_id){ TODAY }, BY_MODEL, 1, &blocks);
    put_node((struct block_id){ TODAY, 5 }, BY_MODEL, 2, &blocks);
    put_node((struct block_id){ TODAY, 7 }, BY_MODEL, 1000, &blocks);
    days_update(days, &(struct days_update){ gs_buf_slice(&blocks), TODAY, true, &q, 1 });
    assert_true(gs_slice_ends(result.rows.items[0]->names[BY_MODEL], GS_SLICE("00001")));
    assert_true(gs_slice_ends(result.rows.items[1]->names[BY_MODEL], GS_SLICE("00002")));
    gs_buf_fini(&blocks);
}

/* A full table would otherwise keep the names that come first in the alphabet. */
static void
gaps_of_limited_nodes_hide_none_of_a_full_node(void **state)
{
    GS_BUF_LOCAL(blocks, BLOCKS_BYTES_MAX);
    struct totals gaps;
    struct days_question q = { 0, TODAY, .result = &result, .gaps = &gaps };
    char name[16];

    (void)state;
    totals_init(&gaps, 16, 1);
    for (unsigned i = 1; i <= 100; i++) {
        (void)snprintf(name, sizeof(name), "agents-%u", i);
        block_put(&(struct block){ { TODAY - 1, 7, i }, .calls = 1, .open_on = gs_slice_str(name) },
                  &blocks);
    }
    block_put(&(struct block){ { TODAY - 2 }, .calls = 1, .open_on = GS_SLICE("full") }, &blocks);
    days_update(days, &(struct days_update){ gs_buf_slice(&blocks), TODAY, true });
    days_update(days, &(struct days_update){ GS_SLICE_NONE, TODAY, true, &q, 1 });
    totals_sort(&gaps);
    assert_true(gs_slice_eq(gaps.rows.items[0]->names[BY_CALLER], GS_SLICE("full")));
    totals_clear(&gaps);
    gs_file_remove(path_of("/costs/2024-10-03"));
    gs_file_remove(path_of("/costs/2024-10-02"));
}

static void
a_user_is_found_by_name_in_stored_ids(void **state)
{
    const struct totals_row row = { .names[BY_USER] = GS_SLICE("John~5146201e84ff444b") };

    (void)state;
    assert_true(
        days_is_asked(&(struct days_question){ .only[BY_USER] = GS_SLICE("John Smith") }, &row));
    assert_false(
        days_is_asked(&(struct days_question){ .only[BY_USER] = GS_SLICE("John Smyth") }, &row));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_user_is_found_by_name_in_stored_ids),
        cmocka_unit_test_setup_teardown(a_banned_invite_leaves_room_for_its_renewal, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(a_flood_of_names_hides_no_other_team, set_up, tear_down),
        cmocka_unit_test_setup_teardown(large_invites_drop_no_money_of_a_small_one, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(gaps_of_limited_nodes_hide_none_of_a_full_node, set_up,
                                        tear_down),
        cmocka_unit_test(a_new_keeper_gets_banned_blocks_marked),
        cmocka_unit_test(only_a_newer_copy_is_taken),
        cmocka_unit_test(an_invite_leaves_room_in_memory),
        cmocka_unit_test_setup_teardown(a_full_node_is_never_dropped, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_node_keeps_its_largest_users, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_full_day_loses_users_before_calls, set_up, tear_down),
        cmocka_unit_test_setup_teardown(invented_models_erase_no_money, set_up, tear_down),
        cmocka_unit_test_setup_teardown(no_sum_exceeds_a_signed_integer, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_damaged_day_is_fetched_again, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
