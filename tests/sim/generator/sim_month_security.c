/* sim_month_security.c - runs the months of month_security.h, one for each seed. */
#include <getopt.h>
#include <inttypes.h>
#include <stdlib.h>

#include "tests/sim/generator/month_security.h"

int
main(int argc, char **argv)
{
    static const struct option options[] = {
        { "seed", required_argument, NULL, 's' },
        { "seeds", required_argument, NULL, 'S' },
        { "trace", no_argument, NULL, 't' },
        { 0 },
    };
    const struct month_counts *all = &month_counts;
    uint64_t seed = 1, seeds = 1, failed = 0;
    FILE *trace = NULL;

    for (int c; (c = getopt_long(argc, argv, "", options, NULL)) != -1;) {
        seed = c == 's' ? strtoull(optarg, NULL, 10) : seed;
        seeds = c == 'S' ? strtoull(optarg, NULL, 10) : seeds;
        trace = c == 't' ? stdout : trace;
        if (c == '?') {
            (void)fputs("usage: sim_month_security [--seed N] [--seeds N] [--trace]\n", stderr);
            return 2;
        }
    }
    for (uint64_t i = seed; i < seed + seeds; i++) {
        struct path_result r = month_security_run(i, trace);

        if (r.failed)
            (void)printf("seed %" PRIu64 " FAILED: %s\n", i, r.why);
        failed += r.failed;
    }
    (void)printf("%" PRIu64 " seeds, %" PRIu64 " failed; %" PRIu64 " prunings accepted, %" PRIu64
                 " refused; %" PRIu64 " suggestions, which kept %" PRIu64
                 " calls, and named the gaps of %" PRIu64 "\n",
                 seeds, failed, all->pruned, all->refused, all->suggested, all->calls_kept,
                 all->calls_excused);
    return failed > 0;
}
