/* sim_baseline.c - the command: runs the seeds of each kind of workload, and prints a row for each
 * kind. */
#include <fnmatch.h>
#include <getopt.h>
#include <inttypes.h>

#include "tests/sim/baseline/baseline.h"

static const char usage[] =
    "usage: ./run baseline [--kind PATTERN] [--seed S] [--seeds COUNT] [--trace]\n"
    "\n"
    "  --kind   runs only these kinds, such as bursts.healthy.breaker or '*.hanging.*'\n"
    "  --seeds  number of workloads of each kind, starting with --seed\n"
    "  --trace  prints each call of both runs, and the logs of the nodes\n";

static const char *const paces[PACES] = { "rare",  "loops",   "steady",  "bursts",
                                          "polls", "streams", "sessions" };
static const char *const troubles[TROUBLES] = { "healthy", "slow",      "failing", "recovering",
                                                "hanging", "dying",     "limited", "throttled",
                                                "stalls",  "slow_links" };
static const char *const rules[RULES] = { "none", "retries", "breaker" };

/* The calls of one workload share their queues, so one unlucky workload can outweigh two others. A
 * kind that is worse with fewer seeds than these gets as many, and all of them decide together. */
#define DECIDING_SEEDS 20

struct options {
    const char *pattern;
    uint64_t seed, seeds;
    FILE *trace;
};

static void
trace_plan(const struct plan *p, FILE *to)
{
    (void)fprintf(to, "plan: %u workers; trouble from %.1f to %.1f s\n", p->workers,
                  (double)p->trouble_from_ns / SECOND, (double)p->trouble_until_ns / SECOND);
    for (uint32_t i = 0; i < p->agent_count; i++)
        (void)fprintf(to, "plan: agent %u on n%u gives up after %.1f s\n", i, p->agents[i].machine,
                      (double)p->agents[i].patience_ns / SECOND);
    for (uint32_t i = 0; i < p->server_count; i++)
        (void)fprintf(to, "plan: server %u on n%u has the capacity %u%s\n", i,
                      p->servers[i].machine, p->servers[i].capacity,
                      p->servers[i].is_troubled ? ", and gets any trouble" : "");
}

/* Returns false if a single call, or a node, has broken a rule. */
static bool
run_workload(const struct plan *p, const char *name, FILE *trace, struct tally *t)
{
    static struct run mesh, control;
    struct tally own = { 0 };
    const char *rule;
    uint32_t call;

    if (trace)
        trace_plan(p, trace);
    run_control(&control, p, trace);
    run_mesh(&mesh, p, trace);
    judge_add(t, &mesh, &control);
    judge_add(&own, &mesh, &control);
    if (GS_ANY(m, MEASURES, judge_is_worse(&own, m)))
        (void)printf("note: --kind %s --seed %" PRIu64 " alone is worse with the mesh\n", name,
                     p->seed);
    rule = judge_calls(&mesh, &call);
    if (rule)
        (void)printf("FAILED: --kind %s --seed %" PRIu64 ": call %u %s\n", name, p->seed, call,
                     rule);
    if (mesh.failure[0])
        (void)printf("FAILED: --kind %s --seed %" PRIu64 ": %s\n", name, p->seed, mesh.failure);
    return !rule && !mesh.failure[0];
}

static bool
run_kind(const struct options *o, struct kind kind, const char *name)
{
    static struct plan plan;
    struct tally t = { 0 };
    bool holds = true, is_worse = false;

    for (uint64_t i = 0, seeds = o->seeds; i < seeds; i++) {
        workload_draw(&plan, kind, o->seed + i);
        holds &= run_workload(&plan, name, o->trace, &t);
        if (i + 1 == seeds && seeds < DECIDING_SEEDS && !o->trace &&
            GS_ANY(m, MEASURES, judge_is_worse(&t, m))) {
            (void)printf("note: %s is worse so far, so it gets %d seeds\n", name, DECIDING_SEEDS);
            seeds = DECIDING_SEEDS;
        }
    }
    (void)printf("%-27s %6" PRIu64 " %6" PRIu64 " %6" PRIu64 " %7" PRIu64, name, t.calls,
                 t.excepted, t.failed_with_mesh, t.failed_without);
    for (enum measure m = 0; m < MEASURES; m++) {
        (void)printf(" %4" PRIu64 ":%-5" PRIu64, t.worse[m], t.better[m]);
        is_worse |= judge_is_worse(&t, m);
    }
    (void)printf("\n");
    if (is_worse)
        (void)printf("FAILED: %s is worse with the mesh\n", name);
    if (judge_misses_hangs(&t))
        (void)printf("FAILED: %s avoids too few calls to a server that hangs\n", name);
    return holds && !is_worse && !judge_misses_hangs(&t);
}

static int
run_all(const struct options *o)
{
    unsigned kinds = 0, failed = 0;

    (void)printf("%56s  calls that are worse:better with the mesh\n"
                 "%-27s  calls exempt   mesh control   failed    over p50   over p90   over p99\n",
                 "failed calls", "kind");
    for (unsigned i = 0; i < PACES * TROUBLES * RULES; i++) {
        struct kind k = { i / (TROUBLES * RULES), i / RULES % TROUBLES, i % RULES };
        char name[64];

        (void)snprintf(name, sizeof(name), "%s.%s.%s", paces[k.pace], troubles[k.trouble],
                       rules[k.rule]);
        if (fnmatch(o->pattern, name, FNM_EXTMATCH) != 0)
            continue;
        kinds++;
        failed += !run_kind(o, k, name);
    }
    (void)printf("%u kinds with %" PRIu64 " seeds each, %u failed\n", kinds, o->seeds, failed);
    return failed > 0 || kinds == 0;
}

int
main(int argc, char **argv)
{
    static const struct option options[] = {
        { "kind", required_argument, NULL, 'k' },  { "seed", required_argument, NULL, 's' },
        { "seeds", required_argument, NULL, 'S' }, { "trace", no_argument, NULL, 't' },
        { "help", no_argument, NULL, 'h' },        { 0 },
    };
    struct options o = { .pattern = "*", .seed = 1, .seeds = 1 };
    bool is_valid = true;

    for (int c; (c = getopt_long(argc, argv, "h", options, NULL)) != -1;) {
        if (c == 'h')
            return fputs(usage, stdout) < 0;
        if (c == 'k')
            o.pattern = optarg;
        else if (c == 't')
            o.trace = stdout;
        else if (c == '?' || !gs_slice_to_u64(gs_slice_str(optarg), c == 's' ? &o.seed : &o.seeds))
            is_valid = false;
    }
    if (!is_valid || optind < argc || o.seeds == 0) {
        (void)fputs(usage, stderr);
        return 2;
    }
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    return run_all(&o);
}
