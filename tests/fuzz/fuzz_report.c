/* fuzz_report.c - reports of the usage of users, a keeper's responses, and the same on disk.
 * Whatever a keeper has taken, other nodes accept what it sends on. A repeated report changes
 * nothing, and a limited node never hears of another caller's user. */
#include <gossamer/grant.h>
#include <gossamer/spending.h>
#include <gossamer/limits/spending.h>

#include "tests/fuzz/fuzz.h"

static bool
may_charge(void *arg, uint64_t budget)
{
    (void)arg;
    return budget % 2;
}

static uint64_t
allowance(void *arg, uint64_t budget)
{
    (void)arg;
    return budget;
}

static void
check(struct gs_slice report, const struct terms *terms)
{
    static const struct rate_limit l = { .id = 1, .allowance = 1, .per_caller = true };
    struct spending_reporter from = { terms, &(struct gs_id){ { 1 } }, may_charge, allowance };
    struct gs_buf response = { .max = KEEPERS_REPORT_BYTES }, copy = response;
    struct spending *keeper = spending_new(1), *other = spending_new(3);
    uint64_t heard = 0, changes;
    struct spending_charge *c;

    (void)spending_take(
        keeper,
        &(struct spending_request){ (const struct rate_limit *[]){ &l }, 1, "hr/a",
                                    .values = &(struct spending_value){ "secret" } },
        &c);
    spending_settle(c, (struct spending_cost){ 1 });
    (void)spending_take_report(keeper, report, &from, &heard, &response);
    changes = spending_counters(keeper).value_changes;
    (void)spending_take_report(keeper, report, &from, &heard, &response);
    GS_ASSERT(spending_counters(keeper).value_changes == changes && !response.failed);
    GS_ASSERT(spending_merge_sums(other, gs_buf_slice(&response)) == response.len);
    GS_ASSERT(!terms || spending_state(other, &l, "hr/a", "secret", 0) == SPENDING_LEFT);

    from.terms = NULL;
    (void)spending_write_report(keeper, &(uint64_t){ 0 }, &copy);
    GS_ASSERT(spending_take_report(other, gs_buf_slice(&copy), &from, &heard, &response));
    (void)spending_merge_sums(other, gs_slice_from(report, report.len < 8 ? 0 : 8));
    spending_load_values(other, gs_slice_from(report, report.len < 6 ? 0 : 6), false, 0);
    (void)spending_sweep(other, 86400000);
    spending_save_values(other, true, &copy);
    gs_buf_fini(&response);
    gs_buf_fini(&copy);
    spending_free(keeper);
    spending_free(other);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct terms terms;

    GS_ASSERT(terms_read(GS_SLICE("a4 1 shop/web"), &terms, NULL) == GS_E_OK);
    check(gs_slice(data, size), NULL);
    check(gs_slice(data, size), &terms);
    return 0;
}
