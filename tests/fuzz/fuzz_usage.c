/* fuzz_usage.c - records of usage from other nodes. Another node can read what a node keeps of one,
 * and then keeps the same. Merging twice changes nothing. */
#include <gossamer/spending.h>
#include <gossamer/stats.h>
#include <gossamer/limits/gossip.h>

#include "proxy/route/per_value.h"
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
    spending_load_values(s, record, false, 0);
    spending_write_kept(s, 0, out);
    spending_cover(s, record, SPENDING_COVERED);
    (void)spending_sweep(s, 0);
    spending_free(s);
    return is_valid;
}

/* The name of a user goes into such records, so no header may make them malformed. */
static void
check_value(struct gs_slice baggage)
{
    struct field f = { GS_SLICE("baggage"), baggage };
    char out[SPENDING_VALUE_MAX + 1], id[sizeof(out)];
    const char *name =
        per_value_name(&(struct head){ .fields = &f, .count = 1 }, f.name, GS_SLICE("u"), out);

    GS_ASSERT(!name ||
              (spending_is_name(gs_slice_str(name)) &&
               stat_is_label(gs_slice_str(spending_value_id(gs_slice_str(name), false, id)))));
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_buf first[SPENDING_KEPT_RECORDS], second[SPENDING_KEPT_RECORDS];
    bool is_valid = keep(gs_slice(data, size), 2, first);

    check_value(gs_slice(data, size));
    GS_ASSERT(is_valid || first[0].len == 0);
    GS_ASSERT(keep(gs_buf_slice(&first[0]), 1, second));
    GS_ASSERT(gs_slice_eq(gs_buf_slice(&first[0]), gs_buf_slice(&second[0])));
    for (unsigned i = 0; i < SPENDING_KEPT_RECORDS; i++) {
        gs_buf_fini(&first[i]);
        gs_buf_fini(&second[i]);
    }
    return 0;
}
