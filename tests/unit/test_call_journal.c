/* test_call_journal.c - the limits of the journal, its questions, and the tree of a run. The wiring
 * is in tests/net/test_journal.py. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/file.h>
#include <gossamer/limits/spending.h>

#include <cmocka.h>

#include "mesh/features/cost/journal/store.h"
#include "mesh/features/cost/run_tree.h"

#define TODAY 20000

static char dir[64], path[128];
static struct store_writer writer;
static struct store_batch batch;
static struct gs_buf response;

static int
set_up(void **state GS_UNUSED)
{
    (void)snprintf(dir, sizeof(dir), "/tmp/gossamer-journal-XXXXXX");
    (void)snprintf(path, sizeof(path), "%s/calls.db", mkdtemp(dir));
    writer = (struct store_writer){ database_open(path), 1, JOURNAL_TABLES_BYTES };
    gs_buf_init(&response, BLOCKS_BYTES_MAX);
    return 0;
}

static int
tear_down(void **state GS_UNUSED)
{
    bool has_failed = database_error(writer.database);

    database_close(writer.database);
    gs_buf_fini(&response);
    gs_file_remove(path);
    gs_file_remove(dir);
    return has_failed || gs_file_exists(dir);
}

static struct gs_slice
id_of(unsigned run)
{
    static char text[RUN_TEXT];

    (void)snprintf(text, sizeof(text), "%032x", run);
    return gs_slice_str(text);
}

static struct call_row
call_of(enum call_kind kind, const char *caller, const char *service, uint64_t started_ms,
        uint64_t took_ms)
{
    return (struct call_row){
        { [CALL_CALLER] = gs_slice_str(caller), [CALL_SERVICE] = gs_slice_str(service) },
        { kind, started_ms, took_ms * 1000, 200 }
    };
}

static void
add_model_call(unsigned run, uint64_t day, const char *user, uint64_t cost)
{
    struct call_row row = call_of(CALL_TO_MODEL, "default/agent", "default/llm", day * DAY_MS, 1);

    row.texts[CALL_RUN] = id_of(run);
    row.texts[CALL_USER] = gs_slice_str(user);
    row.n[TOTAL_CALLS] = row.n[TOTAL_INPUT] = 1;
    row.n[TOTAL_COST] = cost;
    *GS_VEC_PUSH(&batch.calls) = call_row_copy(&row);
}

static void
commit(uint64_t today)
{
    store_write(&writer, &batch, today);
    assert_null(database_error(writer.database));
    call_rows_clear(&batch.calls);
}

static struct gs_slice
answer(struct journal_question q, struct journal_extent *extent)
{
    struct gs_slice rest;

    q.filter.last = q.filter.last ?: UINT16_MAX;
    gs_buf_clear(&response);
    store_answer(writer.database, &q, false, 1, &response);
    rest = gs_buf_slice(&response);
    assert_true(messages_take_extent(&rest, extent ?: &(struct journal_extent){ 0 }));
    return rest;
}

static uint64_t
cost_of(struct gs_slice rows, size_t *count)
{
    struct call_row row;
    uint64_t cost = 0;

    for (*count = 0; messages_take_row(&rows, &row); ++*count)
        cost += totals_cost(row.n);
    return cost;
}

/* ---- limits ---- */

static void
the_journal_keeps_its_last_days_also_after_a_jump_of_the_clock(void **state GS_UNUSED)
{
    struct journal_extent extent;
    size_t count;

    for (unsigned day = 0; day < JOURNAL_DAYS + 5; day++) {
        uint64_t today = TODAY + day + (day == JOURNAL_DAYS + 4 ? 9999 : 0);

        add_model_call(day, today, "", 1);
        commit(today);
    }
    (void)cost_of(answer((struct journal_question){ JOURNAL_DEAREST }, &extent), &count);
    assert_int_equal(count, JOURNAL_DAYS);
    assert_true(extent.has_deleted);
    assert_int_equal(extent.begins_ms / DAY_MS, TODAY + 5);
}

static void
a_full_journal_deletes_its_oldest_calls_and_their_runs(void **state GS_UNUSED)
{
    const unsigned calls = 60000;
    size_t count;

    writer.bytes_max = 2U << 20;
    for (unsigned i = 0; i < calls; i++) {
        add_model_call(i, TODAY, "", 1);
        if (i % 1000 == 999)
            commit(TODAY);
    }
    assert_in_range(gs_file_bytes(path), 1, 3U << 20);
    assert_int_equal(DATABASE_RUN(writer.database, "SELECT count(*) FROM runs"),
                     DATABASE_RUN(writer.database, "SELECT count(*) FROM calls"));
    (void)cost_of(answer((struct journal_question){ JOURNAL_CALLS, .runs = id_of(0) }, NULL),
                  &count);
    assert_int_equal(count, 0);
    assert_int_equal(
        cost_of(answer((struct journal_question){ JOURNAL_CALLS, .runs = id_of(calls - 1) }, NULL),
                &count),
        1);
}

static void
a_long_run_is_folded_and_keeps_its_money(void **state GS_UNUSED)
{
    size_t count;

    for (unsigned i = 0; i < 3 * JOURNAL_RUN_ROWS; i++)
        add_model_call(1, TODAY, "", 2);
    commit(TODAY);
    assert_int_equal(
        cost_of(answer((struct journal_question){ JOURNAL_CALLS, .runs = id_of(1) }, NULL), &count),
        6 * JOURNAL_RUN_ROWS);
    assert_int_equal(count, JOURNAL_RUN_ROWS + 1);
}

static void
the_dearest_runs_are_those_of_the_filter_and_the_period(void **state GS_UNUSED)
{
    const uint64_t runs = 3 * JOURNAL_CANDIDATES, best = JOURNAL_CANDIDATES;
    struct journal_question q = { JOURNAL_DEAREST, { TODAY, TODAY } };
    size_t count;

    add_model_call(0, TODAY - 1, "ann", 1000000);
    for (unsigned run = 1; run <= runs; run++) {
        add_model_call(run, TODAY, "bob", 2 * (uint64_t)run);
        add_model_call(run, TODAY, "ann", runs + 1 - run);
    }
    commit(TODAY);
    assert_int_equal(cost_of(answer(q, NULL), &count),
                     best * (2 * runs + 1) - best * (best - 1) / 2);
    q.filter.only[BY_USER] = GS_SLICE("ann");
    assert_int_equal(cost_of(answer(q, NULL), &count), best * runs - best * (best - 1) / 2);
    q.filter.only[BY_CALLER] = GS_SLICE("gent");
    assert_int_equal(cost_of(answer(q, NULL), &count), 0);
}

/* ---- the tree ---- */

/* Returns the depth and the count of each line, as in "0x1 1x9 ". */
static const char *
shape_of(const struct call_row *rows, size_t count, bool folds)
{
    static char shape[256];
    struct run_tree t = { folds, 1 };
    GS_BUF_LOCAL(json, BLOCKS_BYTES_MAX);
    size_t len = 0;

    gs_buf_clear(&response);
    while (count-- > 0)
        messages_put_row(&rows[count], &response);
    run_tree_add(&t, "n1", gs_buf_slice(&response));
    run_tree_write(&t, &(struct json_out){ &json });
    (void)gs_buf_put(&json, "", 1);
    for (const char *at = json.ptr; (at = strstr(at, "\"depth\":")); at++)
        len +=
            (size_t)snprintf(shape + len, sizeof(shape) - len, "%ldx%ld ", strtol(at + 8, NULL, 10),
                             strtol(strstr(at, "\"count\":") + 8, NULL, 10));
    run_tree_fini(&t);
    return shape;
}

static void
a_call_stands_below_the_open_call_to_its_caller(void **state GS_UNUSED)
{
    struct call_row rows[] = {
        call_of(CALL_TO_AGENT, "a/front", "a/triage", 0, 100),
        call_of(CALL_TO_AGENT, "a/other", "a/triage", 5, 5),
        call_of(CALL_TO_MODEL, "a/triage", "a/llm", 20, 5),
        call_of(CALL_TO_AGENT, "a/triage", "a/billing", 30, 50),
        call_of(CALL_TO_TOOL, "a/billing", "a/db", 40, 1),
        call_of(CALL_TO_TOOL, "a/billing", "a/db", 50, 1),
        call_of(CALL_TO_TOOL, "a/billing", "a/db", 60, 1),
        call_of(CALL_TO_MODEL, "a/triage", "a/llm", 90, 5),
    };

    assert_string_equal(shape_of(rows, GS_COUNT(rows), true), "0x1 1x2 1x1 2x3 0x1 ");
    assert_string_equal(shape_of(rows, GS_COUNT(rows), false), "0x1 1x1 1x1 2x1 2x1 2x1 1x1 0x1 ");
    rows[6].numbers[CALL_RESPONSE_BYTES] = 40000;
    assert_string_equal(shape_of(rows, GS_COUNT(rows), true), "0x1 1x2 1x1 2x2 2x1 0x1 ");
}

static void
a_span_of_a_node_finds_a_parent_with_another_name(void **state GS_UNUSED)
{
    struct call_row rows[] = {
        call_of(CALL_TO_AGENT, "a/front", "a/triage", 0, 100),
        call_of(CALL_TO_MODEL, "a/triage-v2", "a/llm", 20, 5),
    };

    rows[0].texts[CALL_SPAN] = rows[0].texts[CALL_PARENT] = GS_SLICE("1");
    rows[1].texts[CALL_PARENT] = GS_SLICE("1");
    assert_string_equal(shape_of(rows, 2, true), "0x1 0x1 ");
    rows[0].texts[CALL_PARENT] = GS_SLICE("2");
    assert_string_equal(shape_of(rows, 2, true), "0x1 1x1 ");
}

static void
a_correction_is_no_further_call(void **state GS_UNUSED)
{
    struct call_row rows[] = { call_of(CALL_TO_MODEL, "a/b", "a/llm", 0, 1),
                               call_of(CALL_TO_MODEL, "a/b", "a/llm", 0, 1) };

    rows[0].n[TOTAL_CORRECTIONS] = rows[1].n[TOTAL_CALLS] = 1;
    assert_string_equal(shape_of(rows, 2, false), "0x1 ");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int
main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_journal_keeps_its_last_days_also_after_a_jump_of_the_clock),
        TEST(a_full_journal_deletes_its_oldest_calls_and_their_runs),
        TEST(a_long_run_is_folded_and_keeps_its_money),
        TEST(the_dearest_runs_are_those_of_the_filter_and_the_period),
        TEST(a_call_stands_below_the_open_call_to_its_caller),
        TEST(a_span_of_a_node_finds_a_parent_with_another_name),
        TEST(a_correction_is_no_further_call),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
