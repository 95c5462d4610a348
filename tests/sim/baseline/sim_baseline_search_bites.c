/* sim_baseline_search_bites.c - turns the nodes' protection against overload off. The test passes
 * if a short search then finds a harmful workload by itself. */
#include "tests/sim/baseline/baseline.h"

int
main(void)
{
    static struct search s;

    run_is_unprotected = true;
    search_round(&s, RULE_RETRIES, 12);
    return s.finds == 0;
}
