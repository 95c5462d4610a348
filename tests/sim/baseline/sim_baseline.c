/* sim_baseline.c - the command. It runs the everyday kinds of workload, one shape, the finds of
 * earlier searches, or a new search. */
#include <fnmatch.h>
#include <getopt.h>
#include <inttypes.h>
#include <time.h>

#include "tests/sim/baseline/baseline.h"

static const char usage[] =
    "usage: ./run baseline [--kind PATTERN | --shape WORDS | --finds | --search MINUTES]\n"
    "                      [--seed S] [--seeds COUNT] [--trace] [--unprotected]\n"
    "       ./run baseline --scorecard [REVISION] [--seed S]\n"
    "\n"
    "  --scorecard  compares this tree with another revision: the test of a change\n"
    "  --kind    runs only these kinds, such as bursts.healthy.breaker or '*.hanging.*'\n"
    "  --shape   runs one shape, such as 'trouble=failing load=0.8'; shape.def has the words\n"
    "  --finds   runs the shapes in which earlier searches have found harm\n"
    "  --search  looks for shapes in which more calls fail with the mesh than without\n"
    "  --list N  prints the workloads of the scorecard, with N fresh shapes\n"
    "  --seeds   number of workloads of each kind or shape, starting with --seed\n"
    "  --trace   prints each call of both runs, and the logs of the nodes\n"
    "  --unprotected  turns proxy.overload_protection off, to show what it prevents\n";

static const char *const paces[PACES] = { "rare",  "loops",   "steady",  "bursts",
                                          "polls", "streams", "sessions" };
static const char *const troubles[KIND_TROUBLES] = { "healthy",    "slow",      "failing",
                                                     "recovering", "hanging",   "dying",
                                                     "limited",    "throttled", "stalls",
                                                     "slow_links" };
static const char *const rules[RULES] = { "none", "retries", "breaker" };

/* The calls of one workload share their queues, so one unlucky workload can outweigh two others. A
 * kind that is worse with fewer seeds than these gets as many, and all of them decide
 * together. */
#define DECIDING_SEEDS 20
/* The finds are the workloads in which some balancer did worst, so the mesh may lose a little. */
#define FINDS_MEAN_MAX 2.0 /* points */
#define DRAWS 60           /* in each round of the search */

struct options {
    const char *pattern, *shape;
    bool runs_finds;
    uint64_t minutes, listed, seed, seeds;
    FILE *trace;
};

/* ---- the kinds ---- */

/* Returns false if a single call, or a node, has broken a rule. */
static bool
run_workload(struct kind kind, const char *name, uint64_t seed, FILE *trace, struct tally *t)
{
    struct shape shape = workload_shape_of(kind, seed);
    struct tally own = *t;
    const struct run *mesh = judge_workload(t, &shape, seed, trace);
    const char *failure = mesh->miscounted > 0 ? mesh->miscount : mesh->failure, *rule;
    uint32_t call;

    for (enum measure m = 0; m < MEASURES; m++) {
        own.worse[m] = t->worse[m] - own.worse[m];
        own.better[m] = t->better[m] - own.better[m];
    }
    if (GS_ANY(m, MEASURES, judge_is_worse(&own, m)))
        (void)printf("note: --kind %s --seed %" PRIu64 " alone is worse with the mesh\n", name,
                     seed);
    rule = judge_calls(mesh, &call);
    if (rule)
        (void)printf("FAILED: --kind %s --seed %" PRIu64 ": call %u %s\n", name, seed, call, rule);
    if (failure[0])
        (void)printf("FAILED: --kind %s --seed %" PRIu64 ": %s\n", name, seed, failure);
    return !rule && !failure[0];
}

static bool
run_kind(const struct options *o, struct kind kind, const char *name)
{
    struct tally t = { 0 };
    bool holds = true, is_worse = false;

    for (uint64_t i = 0, seeds = o->seeds; i < seeds; i++) {
        holds &= run_workload(kind, name, o->seed + i, o->trace, &t);
        if (i + 1 == seeds && seeds < DECIDING_SEEDS && !o->trace &&
            GS_ANY(m, MEASURES, judge_is_worse(&t, m))) {
            (void)printf("note: %s is worse so far, so it gets %d seeds\n", name, DECIDING_SEEDS);
            seeds = DECIDING_SEEDS;
        }
    }
    (void)printf("%-27s %6" PRIu64 " %6" PRIu64 " %6" PRIu64 " %7" PRIu64, name, t.all.calls,
                 t.all.with_mesh, t.after.with_mesh, t.all.without);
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

#define KINDS (PACES * KIND_TROUBLES * RULES)

static struct kind
kind_at(unsigned i, char name[static 64])
{
    struct kind k = { i / (KIND_TROUBLES * RULES), i / RULES % KIND_TROUBLES, i % RULES };

    (void)snprintf(name, 64, "%s.%s.%s", paces[k.pace], troubles[k.trouble], rules[k.rule]);
    return k;
}

static int
run_kinds(const struct options *o)
{
    unsigned kinds = 0, failed = 0;

    (void)printf("%56s  calls that are worse:better with the mesh\n"
                 "%-27s  calls   mesh  after control   failed    over p50   over p90   over p99\n",
                 "failed calls", "kind");
    for (unsigned i = 0; i < KINDS; i++) {
        char name[64];
        struct kind k = kind_at(i, name);

        if (fnmatch(o->pattern, name, FNM_EXTMATCH) != 0)
            continue;
        kinds++;
        failed += !run_kind(o, k, name);
    }
    (void)printf("%u kinds with %" PRIu64 " seeds each, %u failed\n", kinds, o->seeds, failed);
    return failed > 0 || kinds == 0;
}

/* ---- shapes ---- */

static const char *const finds[] = {
#define FIND(shape) shape,
#include "tests/sim/baseline/finds.def"
};

/* Returns false if the text is no shape. */
static bool
try_shape(const struct options *o, const char *text, struct tally *t)
{
    struct shape shape;

    if (!shape_parse(text, &shape)) {
        (void)fprintf(stderr, "'%s' has a word or a value that shape.def does not allow\n", text);
        return false;
    }
    *t = search_try(&shape, o->seed, o->seeds, o->trace);
    (void)printf("%.1f points: --shape '%s'\n", judge_harm(t), text);
    search_print(t);
    return true;
}

static int
run_shape(const struct options *o)
{
    struct tally t;

    if (!try_shape(o, o->shape, &t))
        return 2;
    return judge_harm(&t) > HARM_MAX || t.broken > 0;
}

static int
run_finds(const struct options *o)
{
    const size_t count = GS_COUNT(finds);
    uint64_t broken = 0;
    double mean = 0;
    struct tally t;

    for (size_t i = 0; i < count; i++) {
        if (!try_shape(o, finds[i], &t))
            return 2;
        mean += judge_points(&t.all) / (double)count;
        broken += t.broken;
    }
    (void)printf("%s%zu finds with %" PRIu64 " seeds each lose %.2f points on average\n",
                 mean > FINDS_MEAN_MAX ? "FAILED: " : "", count, o->seeds, mean);
    return mean > FINDS_MEAN_MAX || broken > 0;
}

/* The kinds in which only the links have trouble show nothing about the balancer. */
static int
list_workloads(const struct options *o)
{
    struct gs_rng rng;

    for (unsigned i = 0; i < KINDS; i++) {
        char name[64];
        struct kind k = kind_at(i, name);

        if (k.trouble != HEALTHY && k.trouble < STALLS)
            (void)printf("kind %s\n", name);
    }
    for (size_t i = 0; i < GS_COUNT(finds); i++)
        (void)printf("find %s\n", finds[i]);
    gs_rng_init(&rng, o->seed);
    for (uint64_t count = 0; count < o->listed;) {
        struct shape shape = shape_draw(&rng);

        if (workload_seconds(&shape) > SECONDS_MAX)
            continue;
        (void)printf("fresh %s\n", shape_text(&shape));
        count++;
    }
    return 0;
}

/* The clock decides only how many rounds there are. Each round follows from its seed alone. */
static int
run_search(const struct options *o)
{
    static struct search s;
    time_t until = time(NULL) + (time_t)o->minutes * 60;
    uint64_t seed = o->seed;

    for (; time(NULL) < until; seed++) {
        (void)printf("round with seed %" PRIu64 "\n", seed);
        search_round(&s, seed, DRAWS);
    }
    (void)printf("%" PRIu64 " rounds with %" PRIu64 " workloads, %" PRIu64 " finds\n",
                 seed - o->seed, s.workloads, s.finds);
    return s.finds > 0;
}

/* ---- the command ---- */

static bool
take_option(struct options *o, int option)
{
    switch (option) {
    case 'k':
        o->pattern = optarg;
        return true;
    case 'p':
        o->shape = optarg;
        return true;
    case 'f':
        o->runs_finds = true;
        return true;
    case 't':
        o->trace = stdout;
        return true;
    case 'u':
        run_is_unprotected = true;
        return true;
    case 'm':
        return gs_slice_to_u64(gs_slice_str(optarg), &o->minutes) && o->minutes > 0;
    case 'l':
        return gs_slice_to_u64(gs_slice_str(optarg), &o->listed) && o->listed > 0;
    case 's':
        return gs_slice_to_u64(gs_slice_str(optarg), &o->seed);
    case 'S':
        return gs_slice_to_u64(gs_slice_str(optarg), &o->seeds) && o->seeds > 0;
    default:
        return false;
    }
}

int
main(int argc, char **argv)
{
    static const struct option options[] = {
        { "kind", required_argument, NULL, 'k' },
        { "shape", required_argument, NULL, 'p' },
        { "finds", no_argument, NULL, 'f' },
        { "search", required_argument, NULL, 'm' },
        { "seed", required_argument, NULL, 's' },
        { "seeds", required_argument, NULL, 'S' },
        { "trace", no_argument, NULL, 't' },
        { "help", no_argument, NULL, 'h' },
        { "unprotected", no_argument, NULL, 'u' },
        { "list", required_argument, NULL, 'l' },
        { 0 },
    };
    struct options o = { .pattern = "*", .seed = 1, .seeds = 1 };
    bool is_valid = true;

    for (int c; (c = getopt_long(argc, argv, "h", options, NULL)) != -1;) {
        if (c == 'h')
            return fputs(usage, stdout) < 0;
        is_valid &= take_option(&o, c);
    }
    if (!is_valid || optind < argc) {
        (void)fputs(usage, stderr);
        return 2;
    }
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    if (o.minutes > 0)
        return run_search(&o);
    if (o.listed > 0)
        return list_workloads(&o);
    if (o.shape)
        return run_shape(&o);
    return o.runs_finds ? run_finds(&o) : run_kinds(&o);
}
