/* fuzz_usage.c - records of usage from other nodes. Another node can read what a node keeps of one,
 * and then keeps the same. Merging twice changes nothing. */
#include <gossamer/spending.h>

#include "tests/fuzz/fuzz.h"

/* False: the record is malformed. */
static bool
keep(struct gs_slice record, unsigned times, struct gs_buf out[static SPENDING_KEPT_RECORDS])
{
    struct spending *s = spending_new(1);
    bool is_valid = true;

    for (unsigned i = 0; i < SPENDING_KEPT_RECORDS; i++)
        gs_buf_init(&out[i], 2 * RECORD_VALUE_MAX);
    while (times-- > 0)
        is_valid = spending_merge(s, record);
    spending_write_kept(s, 0, out);
    spending_cover(s, record, SPENDING_COVERED);
    (void)spending_sweep(s, 0);
    spending_free(s);
    return is_valid;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_buf first[SPENDING_KEPT_RECORDS], second[SPENDING_KEPT_RECORDS];
    bool is_valid = keep(gs_slice(data, size), 2, first);

    GS_ASSERT(is_valid || first[0].len == 0);
    GS_ASSERT(keep(gs_buf_slice(&first[0]), 1, second));
    GS_ASSERT(gs_slice_eq(gs_buf_slice(&first[0]), gs_buf_slice(&second[0])));
    for (unsigned i = 0; i < SPENDING_KEPT_RECORDS; i++) {
        gs_buf_fini(&first[i]);
        gs_buf_fini(&second[i]);
    }
    return 0;
}
