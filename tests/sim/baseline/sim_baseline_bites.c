/* sim_baseline_bites.c - stands between three functions of the product and their callers, to put a
 * fault back. The test passes if the comparison then reports that fault. */
#include "proxy/balance/latency.h"
#include "proxy/exchange/hang.h"
#include "proxy/upstream/cooling.h"
#include "tests/sim/baseline/baseline.h"

#define SEEDS 20

double __wrap_latency_ratio(const struct latency_record *a, const struct latency_record *b,
                            uint64_t now_ms);
typeof(cooling_delay_ms) __wrap_cooling_delay_ms;
typeof(hang_on_timeout) __wrap_hang_on_timeout;

/* A caller's timeout counts as no evidence. */
enum hang_verdict
__wrap_hang_on_timeout(struct exchange *x GS_UNUSED, const struct subset *s GS_UNUSED,
                       const struct endpoint *e GS_UNUSED, uint64_t waited_ns GS_UNUSED)
{
    return HANG_NONE;
}

/* One old latency outweighs the requests in flight. */
double
__wrap_latency_ratio(const struct latency_record *a, const struct latency_record *b,
                     uint64_t now_ms GS_UNUSED)
{
    return a->last_ms > 0 && b->last_ms > 0 ? a->last_ms / b->last_ms : 1;
}

/* A retry never waits for Retry-After. */
uint64_t
__wrap_cooling_delay_ms(const struct head *response GS_UNUSED, uint64_t wall_ms GS_UNUSED)
{
    return 0;
}

/* Returns the number of workloads in which a single call has broken a rule. */
static uint32_t
run_kind(struct kind kind, struct tally *t)
{
    uint32_t broken = 0, call;

    *t = (struct tally){ 0 };
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct shape shape = workload_shape_of(kind, seed);

        broken += judge_calls(judge_workload(t, &shape, seed, NULL), &call) != NULL;
    }
    return broken;
}

int
main(void)
{
    struct tally t;

    GS_ASSERT(run_kind((struct kind){ BURSTS, HEALTHY, NO_RULE }, &t) == 0);
    GS_ASSERT(GS_ANY(m, MEASURES, judge_is_worse(&t, m)));
    GS_ASSERT(run_kind((struct kind){ BURSTS, LIMITED, RULE_RETRIES }, &t) > 0);
    (void)run_kind((struct kind){ LOOPS, HANGING, RULE_BREAKER }, &t);
    GS_ASSERT(judge_misses_hangs(&t));
    return 0;
}
