/* sim_generator.c - the command: runs seeds, reduces a failing one, and reports which features have
 * met. */
#include <getopt.h>
#include <inttypes.h>
#include <stdlib.h>

#include "tests/sim/generator/generator.h"

#define EVIDENCE_SEEDS 100 /* so many seeds must have evidence of every feature */

static const char usage[] =
    "usage: ./run generator [--seed S] [--seeds COUNT] [--with FEATURE,FEATURE]\n"
    "                       [--without FEATURE,FEATURE] [--trace] [--reduce] [--pairs]\n"
    "\n"
    "  --seeds    number of runs, starting with --seed; failures print their command line\n"
    "  --without  leaves out these features; all other choices stay as they were\n"
    "  --with     leaves out all other features\n"
    "  --trace    prints each configuration, policy, message and line of a log\n"
    "  --reduce   leaves out every feature that a failure does not need\n"
    "  --pairs    prints in how many calls each pair of features has met\n";

static struct outcome outcome, total;

static GS_NORETURN void
usage_error(const char *text)
{
    (void)fprintf(stderr, "generator: what is '%s'?\n%s", text, usage);
    exit(2);
}

static uint64_t
read_number(const char *text)
{
    uint64_t n;

    if (!gs_slice_to_u64(gs_slice_str(text), &n))
        usage_error(text);
    return n;
}

static uint64_t
read_features(const char *text)
{
    struct gs_slice rest = gs_slice_str(text), name;
    uint64_t features = 0;

    while (gs_slice_cut(&rest, ',', &name) && name.len > 0) {
        if (!grammar_feature(name))
            usage_error(name.ptr);
        features |= grammar_feature(name);
    }
    return features;
}

static const char *
name_of(unsigned feature)
{
    return grammar.features[feature].name.ptr;
}

/* Leaves out one feature after the other, as long as the oracle still fails. Leaving one out can
 * make an earlier one needless, so this repeats until nothing changes. */
static void
reduce(struct options o, enum oracle oracle)
{
    static struct outcome smaller;
    const char *separator = "";

    o.trace = false;
    o.without = ~outcome.features;
    for (uint64_t before = 0; before != o.without;) {
        before = o.without;
        for (uint64_t left = ~before; left != 0; left &= left - 1) {
            struct options fewer = { o.seed, o.without | (left & -left) };

            generator_run(&fewer, &smaller);
            o = smaller.failures[oracle][0] ? fewer : o;
        }
    }
    (void)printf("  reduced: ./run generator --seed %" PRIu64 " --trace --with=", o.seed);
    for (uint64_t left = ~o.without; left != 0; left &= left - 1, separator = ",")
        (void)printf("%s%s", separator, name_of((unsigned)__builtin_ctzll(left)));
    (void)printf("\n");
}

/* Returns true if the seed has failed. */
static bool
run_one(const struct options *o, bool reduces)
{
    bool has_failed = false;

    generator_run(o, &outcome);
    for (enum oracle i = 0; i < ORACLES; i++) {
        if (!outcome.failures[i][0])
            continue;
        has_failed = true;
        (void)printf("seed %" PRIu64 " FAILED: %s: %s\n", o->seed, oracle_names[i],
                     outcome.failures[i]);
        if (reduces)
            reduce(*o, i);
    }
    total.calls += outcome.calls;
    total.served += outcome.served;
    total.hash = key_of(total.hash, outcome.hash);
    for (unsigned a = 0; a < FEATURES_MAX; a++) {
        for (unsigned b = 0; b < FEATURES_MAX; b++)
            total.met[a][b] += outcome.met[a][b];
    }
    return has_failed;
}

/* Returns how many pairs have never met. */
static unsigned
report_pairs(bool prints)
{
    unsigned never = 0;

    for (unsigned a = 0; a < grammar.feature_count; a++) {
        for (unsigned b = a; b < grammar.feature_count; b++) {
            never += a != b && total.met[a][b] == 0;
            if (prints)
                (void)printf("%9" PRIu32 " %s %s\n", total.met[a][b], name_of(a),
                             a != b ? name_of(b) : "");
        }
    }
    return never;
}

/* If a feature has no evidence, the grammar no longer reaches it, or a node's text has changed. */
static bool
lacks_evidence(void)
{
    bool lacks = false;

    for (unsigned f = 0; f < grammar.feature_count; f++) {
        if (total.met[f][f] == 0)
            (void)printf("FAILED: no call has evidence of the feature %s\n", name_of(f));
        lacks |= total.met[f][f] == 0;
    }
    return lacks;
}

int
main(int argc, char **argv)
{
    static const struct option options[] = {
        { "seed", required_argument, NULL, 's' },
        { "seeds", required_argument, NULL, 'S' },
        { "without", required_argument, NULL, 'w' },
        { "with", required_argument, NULL, 'W' },
        { "trace", no_argument, NULL, 't' },
        { "reduce", no_argument, NULL, 'r' },
        { "pairs", no_argument, NULL, 'p' },
        { "help", no_argument, NULL, 'h' },
        { 0 },
    };
    struct options o = { .seed = 1 };
    uint64_t seeds = 1, failed = 0;
    bool reduces = false, prints_pairs = false, is_blind;
    unsigned never;

    grammar_load();
    for (int c; (c = getopt_long(argc, argv, "h", options, NULL)) != -1;) {
        o.seed = c == 's' ? read_number(optarg) : o.seed;
        seeds = c == 'S' ? read_number(optarg) : seeds;
        o.without |= c == 'w' ? read_features(optarg) : c == 'W' ? ~read_features(optarg) : 0;
        o.trace |= c == 't';
        reduces |= c == 'r';
        prints_pairs |= c == 'p';
        if (c == 'h' || c == '?')
            return fputs(usage, c == 'h' ? stdout : stderr) < 0 || c == '?' ? 2 : 0;
    }
    if (optind < argc)
        usage_error(argv[optind]);
    for (uint64_t i = 0; i < seeds; i++, o.seed++)
        failed += run_one(&o, reduces);
    never = report_pairs(prints_pairs);
    is_blind = seeds >= EVIDENCE_SEEDS && o.without == 0 && lacks_evidence();
    (void)printf("%" PRIu64 " seeds, %" PRIu64 " failed; %" PRIu64 " calls, of which a server has "
                 "served %" PRIu64 "; %u of %u pairs of features never met; hash %016" PRIx64 "\n",
                 seeds, failed, total.calls, total.served, never,
                 grammar.feature_count * (grammar.feature_count - 1) / 2, total.hash);
    return failed > 0 || is_blind;
}
