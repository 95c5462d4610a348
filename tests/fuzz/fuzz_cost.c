/* fuzz_cost.c - the totals of other nodes. A small table keeps the sums of any rows, and a block of
 * that table reads back with the same sums. */
#include <gossamer/base/check.h>

#include "mesh/features/cost/recent.h"
#include "tests/fuzz/fuzz.h"

static void
add_up(struct gs_slice rows, uint64_t sums[static TOTALS])
{
    struct totals_row row;

    while (block_next_row(&rows, &row))
        totals_add_numbers(sums, row.n);
}

/* Gives the bytes a valid checksum, so that the decoder reaches the mark of an open block. */
static void
check_marked(struct gs_slice rows)
{
    struct gs_buf bytes = { .max = BLOCKS_BYTES_MAX };
    struct recent r = { .last = 0 };
    struct gs_slice rest;
    struct block b;

    block_put(&(struct block){ .rows = rows }, &bytes);
    rest = gs_buf_slice(&bytes);
    if (block_next(&rest, &b) && recent_put(&r, &b)) {
        GS_ASSERT(b.rows.len + b.open_on.len <= rows.len);
        GS_ASSERT(recent_put(&r, &b) && r.last == 1);
        GS_ASSERT(!recent_write(&r, &(uint64_t){ 0 }, SIZE_MAX, &bytes));
    }
    recent_fini(&r);
    gs_buf_fini(&bytes);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct block b = { .rows = gs_slice(data, size) }, again;
    uint64_t before[TOTALS] = { 0 }, after[TOTALS] = { 0 }, first, last;
    struct gs_slice rest = b.rows;
    struct gs_buf rows, bytes;
    struct totals t;

    if (block_next(&rest, &again))
        b = again;
    GS_ASSERT(!block_read_days(gs_slice(data, size), &first, &last) || last - first < 31);
    check_marked(gs_slice(data, size));
    totals_init(&t, 64, 1);
    gs_buf_init(&rows, BLOCKS_BYTES_MAX);
    gs_buf_init(&bytes, BLOCKS_BYTES_MAX);
    add_up(b.rows, before);
    block_add_rows(&b, &t);
    GS_ASSERT(t.rows.count <= 64);
    b = block_of(b.id, &t, 2, &rows);
    block_put(&b, &bytes);
    rest = gs_buf_slice(&bytes);
    GS_ASSERT(block_next(&rest, &again) && rest.len == 0 && again.calls == totals_changes(before));
    add_up(again.rows, after);
    GS_ASSERT(memcmp(before, after, sizeof(before)) == 0);
    totals_clear(&t);
    gs_buf_fini(&rows);
    gs_buf_fini(&bytes);
    return 0;
}
