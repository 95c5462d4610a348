/* fuzz_journal.c - what other nodes ask the call journal, and the rows with which they respond. A
 * question reads back as it was, and the tree of any rows has each of their calls once. */
#include <stdlib.h>

#include <gossamer/base/check.h>

#include "mesh/features/cost/journal/messages.h"
#include "mesh/features/cost/run_tree.h"
#include "tests/fuzz/fuzz.h"

static void
check_question(struct gs_slice bytes)
{
    GS_BUF_LOCAL(out, BLOCKS_BYTES_MAX);
    struct journal_question q, again;

    if (!messages_read_question(bytes, &q))
        return;
    messages_put_question(&q, &out);
    GS_ASSERT(messages_read_question(gs_buf_slice(&out), &again));
    GS_ASSERT(again.topic == q.topic && again.filter.last == q.filter.last);
    GS_ASSERT(gs_slice_eq(again.runs, q.runs));
}

static void
check_tree(struct gs_slice rows, bool folds)
{
    GS_BUF_LOCAL(json, BLOCKS_BYTES_MAX);
    struct run_tree t = { folds, 1 };
    uint64_t shown[TOTALS] = { 0 };

    run_tree_add(&t, "n1", rows);
    run_tree_write(&t, &(struct json_out){ &json });
    (void)gs_buf_put(&json, "", 1);
    for (const char *at = json.ptr; (at = strstr(at, ",\"calls\":")); at++)
        totals_add_numbers(shown, (uint64_t[TOTALS]){ strtoull(at + 9, NULL, 10) });
    GS_ASSERT(shown[TOTAL_CALLS] == t.total[TOTAL_CALLS]);
    run_tree_fini(&t);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_slice rest = gs_slice(data, size);
    struct journal_extent extent;

    check_question(rest);
    (void)(messages_take_awaited(&(struct gs_slice){ rest.ptr, rest.len },
                                 &(struct background_call){ .row = &(struct call_row){} }) == true);
    if (messages_take_extent(&rest, &extent))
        check_tree(rest, extent.has_deleted);
    return 0;
}
