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
    "\n"
    "  --kind    runs only these kinds, such as bursts.healthy.breaker or '*.hanging.*'\n"
    "  --shape   runs one shape, such as 'trouble=failing load=0.8'; shape.def has the words\n"
    "  --finds   runs the shapes in which earlier searches have found harm\n"
    "  --search  looks for shapes in which more calls fail with the mesh than without\n"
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
 * kind or a find that is worse with fewer seeds than these gets as many, and all of them decide
 * together. */
#define DECIDING_SEEDS 20
#define DRAWS 60 /* in each round of the search */

struct options {
    const char *pattern, *shape;
    bool runs_finds;
    uint64_t minutes, seed, seeds;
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
                 t.all.with_mesh, judge_known(&t.all), t.all.without);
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
run_kinds(const struct options *o)
{
    unsigned kinds = 0, failed = 0;

    (void)printf("%56s  calls that are worse:better with the mesh\n"
                 "%-27s  calls   mesh  known control   failed    over p50   over p90   over p99\n",
                 "failed calls", "kind");
    for (unsigned i = 0; i < PACES * KIND_TROUBLES * RULES; i++) {
        struct kind k = { i / (KIND_TROUBLES * RULES), i / RULES % KIND_TROUBLES, i % RULES };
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

/* ---- shapes ---- */

static int
run_shape(const struct options *o, const char *text)
{
    struct shape shape;
    struct tally t;

    if (!shape_parse(text, &shape)) {
        (void)fprintf(stderr, "'%s' has a word or a value that shape.def does not allow\n", text);
        return 2;
    }
    t = search_try(&shape, o->seed, o->seeds, o->trace);
    if (o->runs_finds && o->seeds < DECIDING_SEEDS && judge_harm(&t) > HARM_MAX && t.broken == 0)
        t = search_try(&shape, o->seed, DECIDING_SEEDS, o->trace);
    (void)printf("%s%.1f points: --shape '%s'\n", judge_harm(&t) > HARM_MAX ? "FAILED: " : "",
                 judge_harm(&t), text);
    search_print(&t);
    return judge_harm(&t) > HARM_MAX || t.broken > 0;
}

static int
run_finds(const struct options *o)
{
    static const char *const finds[] = {
#define FIND(shape) shape,
#include "tests/sim/baseline/finds.def"
    };
    unsigned failed = 0;

    for (size_t i = 0; i < GS_COUNT(finds); i++)
        failed += run_shape(o, finds[i]) != 0;
    (void)printf("%zu finds with %" PRIu64 " seeds each, %u failed\n", GS_COUNT(finds), o->seeds,
                 failed);
    return failed > 0;
}

/* The clock decides only how many rounds there are. Each round follows from its seed alone. */
static int
run_search(const struct options *o)
{
    static const char *const limits[LIMITS] = {
#define LIMIT(name, text) text,
#include "tests/sim/baseline/limits.def"
    };
    static struct search s;
    time_t until = time(NULL) + (time_t)o->minutes * 60;
    uint64_t seed = o->seed;

    for (; time(NULL) < until; seed++) {
        (void)printf("round with seed %" PRIu64 "\n", seed);
        search_round(&s, seed, DRAWS);
    }
    for (enum limit l = 0; l < LIMITS; l++) {
        if (s.limits[l].points > 0)
            (void)printf("known: %s has cost up to %.0f points\n    --shape '%s'\n", limits[l],
                         s.limits[l].points, shape_text(&s.limits[l].shape));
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
        { "kind", required_argument, NULL, 'k' },  { "shape", required_argument, NULL, 'p' },
        { "finds", no_argument, NULL, 'f' },       { "search", required_argument, NULL, 'm' },
        { "seed", required_argument, NULL, 's' },  { "seeds", required_argument, NULL, 'S' },
        { "trace", no_argument, NULL, 't' },       { "help", no_argument, NULL, 'h' },
        { "unprotected", no_argument, NULL, 'u' }, { 0 },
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
    if (o.shape)
        return run_shape(&o, o.shape);
    return o.runs_finds ? run_finds(&o) : run_kinds(&o);
}
