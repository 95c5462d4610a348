/* test_judge.c - the judge of a rollout on made-up traffic, and the intervals of `compare`. With
 * JUDGE_REPORT=1, it prints the figures. */
#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include <gossamer/base/rng.h>

#include "mesh/model/config/json.h"
#include "mesh/features/rollout/compare.h"
#include "mesh/features/rollout/estimate.h"
#include "mesh/features/rollout/judge.h"

#define SEEDS 1000
#define TICK_S 2
#define REPORT(...) (getenv("JUDGE_REPORT") ? (void)printf(__VA_ARGS__) : (void)0)

static struct gs_rng rng;

static double
uniform(void)
{
    return (double)((gs_rng_next(&rng) >> 11) + 1) / 9007199254740992.0;
}

/* By the gaps between events, which is fast if they are rare. */
static uint64_t
binomial(uint64_t n, double p)
{
    uint64_t count = 0;

    if (p <= 0 || p >= 1)
        return p <= 0 ? 0 : n;
    for (double at = 0; (at += floor(log(uniform()) / log1p(-p)) + 1) <= (double)n;)
        count++;
    return count;
}

static struct judge_input
fresh_input(void)
{
    return (struct judge_input){ .percents = { 5, 25, 50 },
                                 .step_ms = 180000,
                                 .answers = 3,
                                 .members = 5,
                                 .versions = { GS_SLICE("v1"), GS_SLICE("v2") } };
}

/* ---- whole rollouts ---- */

struct row {
    const char *name;
    uint32_t rps;
    double stable, canary; /* failure rates */
    /* So many times a minute, both versions fail at this rate for up to so many ticks. */
    double outages, outage_rate;
    uint32_t outage_ticks;
    double rolled_back_min, rolled_back_max;
    uint64_t harm_max; /* the median of failed canary requests; 0: any */
    uint32_t first_outage_ticks;
};

/* True: it was rolled back. The weights spread requests evenly, as the proxy does. */
static bool
roll_out(const struct row *r, uint64_t *harm)
{
    struct judge_input in = fresh_input();
    double owed = uniform();
    uint64_t past[JUDGE_RECENT_S / TICK_S][ROLLOUT_ROLES][JUDGE_COUNTS] = { 0 };
    uint32_t outage = r->first_outage_ticks;

    for (;;) {
        uint64_t all = (uint64_t)r->rps * TICK_S, counts[ROLLOUT_ROLES];
        const double rates[] = { r->stable, r->canary };
        struct verdict v;

        owed += (double)all * in.percents[in.step] / 100;
        owed -= (double)(counts[ROLLOUT_CANARY] = (uint64_t)owed);
        counts[ROLLOUT_STABLE] = all - counts[ROLLOUT_CANARY];
        if (outage == 0 && uniform() < r->outages * TICK_S / 60)
            outage = 1 + gs_rng_below(&rng, r->outage_ticks);
        for (size_t k = 0; k < ROLLOUT_ROLES; k++) {
            uint64_t *oldest = past[in.age_ms / 1000 / TICK_S % GS_COUNT(past)][k];
            const uint64_t now[] = {
                [JUDGE_STARTED] = counts[k],
                [JUDGE_FINISHED] = counts[k],
                [JUDGE_FAILED] = binomial(counts[k], outage > 0 ? r->outage_rate : rates[k]),
            };

            for (size_t i = 0; i < GS_COUNT(now); i++) {
                in.counts[in.step][k][i] += now[i];
                in.recent[k][i] += now[i] - oldest[i];
                oldest[i] = now[i];
            }
        }
        outage -= outage > 0;
        in.age_ms += TICK_S * 1000;
        v = judge(&in);
        *harm = judge_total(&in, ROLLOUT_CANARY, JUDGE_FAILED);
        if (v.action == JUDGE_ROLL_BACK || (v.action == JUDGE_PASS && in.step == 2))
            return v.action == JUDGE_ROLL_BACK;
        if (v.action == JUDGE_PASS) {
            in.step++;
            in.age_ms = 0;
            memset(past, 0, sizeof(past));
            memset(in.recent, 0, sizeof(in.recent));
        }
    }
}

static int
compare_numbers(const void *a, const void *b)
{
    return (*(const uint64_t *)a > *(const uint64_t *)b) -
           (*(const uint64_t *)a < *(const uint64_t *)b);
}

static void
bad_versions_are_rolled_back_and_good_ones_are_not(void **state)
{
    static const struct row rows[] = {
        { "alike", 100, 0.02, 0.02, .rolled_back_max = 0.015 },
        { "slightly worse", 100, 0.001, 0.008, .rolled_back_min = 0.95, 1, 15 },
        { "broken", 100, 0.005, 0.5, .rolled_back_min = 1, 1, 15 },
        { "outages", 100, 0.001, 0.001, 0.3, 1, 30, .rolled_back_max = 0.015 },
        { "bursts", 100, 0.001, 0.001, 2, 0.3, 2, .rolled_back_max = 0.015 },
        { "worse, bursts", 100, 0.005, 0.1, 2, 0.3, 2, .rolled_back_min = 0.99, 1 },
        { "after an outage", 100, 0.001, 0.2, 0, 1, .rolled_back_min = 1, 1, 700, 60 },
        { "alike", 1, 0.02, 0.02, .rolled_back_max = 0.015 },
        { "slightly worse", 1, 0.001, 0.008, .rolled_back_max = 1 }, /* too few requests */
        { "broken", 1, 0.005, 0.5, .rolled_back_min = 1, 1, 15 },
        { "outages", 1, 0.001, 0.001, 0.3, 1, 30, .rolled_back_max = 0.015 },
    };

    (void)state;
    for (const struct row *r = rows; r < rows + GS_COUNT(rows); r++) {
        uint64_t harm[SEEDS];
        double rolled_back = 0;

        for (uint64_t seed = 0; seed < SEEDS; seed++) {
            gs_rng_init(&rng, seed);
            rolled_back += roll_out(r, &harm[seed]);
        }
        rolled_back /= SEEDS;
        qsort(harm, SEEDS, sizeof(*harm), compare_numbers);
        REPORT("%-15s %3u/s %5.1f %% %5.1f %%: rolled back %5.1f %%, median harm %llu\n", r->name,
               r->rps, 100 * r->stable, 100 * r->canary, 100 * rolled_back,
               (unsigned long long)harm[SEEDS / 2]);
        assert_true(rolled_back >= r->rolled_back_min && rolled_back <= r->rolled_back_max);
        assert_true(r->harm_max == 0 || harm[SEEDS / 2] <= r->harm_max);
    }
}

/* ---- scores ---- */

struct score_row {
    const char *name;
    uint32_t calls;        /* in each tick */
    double stable, canary; /* the mean scores */
    double rolled_back_min, rolled_back_max;
    double spread;   /* a score is up to this far from the mean; 0: it is 0 or 1 */
    double unscored; /* the share of responses without a score */
    double drift;    /* both means fall by this much in each step */
};

static void
add_score(uint64_t *counts, double score)
{
    counts[JUDGE_SCORES]++;
    counts[JUDGE_SCORE_SUM] += (uint64_t)lround(score * STAT_SCORE_ONE);
    counts[JUDGE_SCORE_SQUARES] += (uint64_t)lround(score * score * STAT_SCORE_ONE);
}

/* Runs a rollout with the default steps, in which no request fails. So a rollback is due to the
 * scores alone. Each request draws its version, as in the proxy. */
static bool
scores_roll_back(const struct score_row *r)
{
    struct judge_input in = fresh_input();

    for (;;) {
        struct verdict v;

        for (uint32_t i = 0; i < r->calls; i++) {
            bool is_canary = gs_rng_below(&rng, 100) < in.percents[in.step];
            double mean = (is_canary ? r->canary : r->stable) - r->drift * in.step;
            uint64_t *counts = in.counts[in.step][is_canary];

            counts[JUDGE_STARTED]++;
            counts[JUDGE_FINISHED]++;
            if (uniform() > r->unscored)
                add_score(counts, r->spread > 0 ? mean + r->spread * (2 * uniform() - 1)
                                                : uniform() <= mean);
        }
        in.age_ms += TICK_S * 1000;
        v = judge(&in);
        if (v.action == JUDGE_ROLL_BACK || (v.action == JUDGE_PASS && in.step == 2))
            return v.action == JUDGE_ROLL_BACK;
        if (v.action == JUDGE_PASS) {
            in.step++;
            in.age_ms = 0;
        }
    }
}

/* With a few calls in a tick, each step ends with about the fewest requests that it may have. */
static void
lower_scores_are_rolled_back_and_equal_ones_are_not(void **state)
{
    static const struct score_row rows[] = {
        { "0 or 1", 2, 0.9, 0.7, 0.95, 1 },
        { "0 or 1", 200, 0.9, 0.7, 0.95, 1 },
        { "0 or 1", 6, 0.3, 0.1, 0.95, 1 },
        { "0 or 1", 6, 0.9, 0.9, 0, 0.01 },
        { "0 or 1", 6, 0.5, 0.5, 0, 0.01 },
        { "0 or 1", 6, 0.99, 0.99, 0, 0.01 },
        { "0 or 1", 100, 0.7, 0.7, 0, 0.01 },
        { "0 or 1", 20, 0.7, 0.9, 0, 0 },
        { "graded", 6, 0.85, 0.8, 0.95, 1, .spread = 0.1 },
        { "graded", 20, 0.5, 0.5, 0, 0.01, .spread = 0.5 },
        { "graded", 20, 0.9, 0.895, 0, 0, .spread = 0.01 },
        { "sampled", 20, 0.9, 0.1, 0.95, 1, .unscored = 0.95 },
        { "sampled", 20, 0.7, 0.7, 0, 0.01, .unscored = 0.95 },
        { "drifting", 20, 0.9, 0.9, 0, 0.01, .drift = 0.3 },
    };

    (void)state;
    for (const struct score_row *r = rows; r < rows + GS_COUNT(rows); r++) {
        /* The first row and the fourth have the figures that the manual quotes. */
        unsigned seeds = r == rows || r == rows + 3 ? SEEDS : SEEDS / 5;
        double rolled_back = 0;

        seeds = getenv("JUDGE_REPORT") ? 4 * SEEDS : seeds;
        for (uint64_t seed = 0; seed < seeds; seed++) {
            gs_rng_init(&rng, seed);
            rolled_back += scores_roll_back(r);
        }
        rolled_back /= seeds;
        REPORT("scores %-8s %3u/s %.3f %.3f: rolled back %6.2f %%\n", r->name, r->calls / TICK_S,
               r->stable, r->canary, 100 * rolled_back);
        assert_true(rolled_back >= r->rolled_back_min && rolled_back <= r->rolled_back_max);
    }
}

/* ---- single verdicts ---- */

static struct judge_input
passing_input(void)
{
    struct judge_input in = fresh_input();

    in.age_ms = in.step_ms;
    in.counts[0][ROLLOUT_STABLE][JUDGE_FINISHED] = 1900;
    in.counts[0][ROLLOUT_CANARY][JUDGE_FINISHED] = 100;
    return in;
}

#define EXPECT(change, wanted, text)                                                               \
    do {                                                                                           \
        struct judge_input in = passing_input();                                                   \
        uint64_t *stable = in.counts[0][ROLLOUT_STABLE], *canary = in.counts[0][ROLLOUT_CANARY];   \
        struct verdict v;                                                                          \
                                                                                                   \
        (void)stable, (void)canary, (change);                                                      \
        v = judge(&in);                                                                            \
        if (v.action != (wanted) || !strstr(v.reason, text))                                       \
            fail_msg("%s: %d: %s", #change, v.action, v.reason);                                   \
    } while (0)

static void
a_step_waits_and_explains_why(void **state)
{
    (void)state;
    EXPECT((void)0, JUDGE_PASS, "up to 4.61 points higher could have gone unnoticed");
    EXPECT(in.age_ms -= 4500, JUDGE_WAIT, "another 5s");
    EXPECT(canary[JUDGE_FINISHED] = 99, JUDGE_WAIT, "v2 has finished 99 of the 100");
    EXPECT(stable[JUDGE_FINISHED] = 0, JUDGE_WAIT, "v1 has finished 0");
    EXPECT(canary[JUDGE_OPEN] = 40, JUDGE_WAIT, "40 of 140 requests to v2 are still open");
    EXPECT((canary[JUDGE_OPEN] = 12, stable[JUDGE_OPEN] = 100), JUDGE_PASS, "");
    EXPECT(in.members = 6, JUDGE_WAIT, "only 3 of 6 nodes");
    EXPECT(in.is_paused = true, JUDGE_WAIT, "paused");
    EXPECT(in.health[1] = VERSION_AWAY, JUDGE_WAIT, "v2 has no healthy");
    EXPECT((stable[JUDGE_FAILED] = 1900, canary[JUDGE_FAILED] = 100), JUDGE_WAIT, "both versions");
}

static void
each_kind_of_harm_rolls_back(void **state)
{
    const unsigned two_s = JUDGE_MARKS + 3, slow = JUDGE_MARKS + STAT_MARK_SLOW;

    (void)state;
    EXPECT(canary[JUDGE_FAILED] = 7, JUDGE_ROLL_BACK, "7 of 100 requests to v2 failed (7 %)");
    EXPECT((canary[JUDGE_FAILED] = 7, in.is_paused = true, in.answers = 1), JUDGE_ROLL_BACK, "");
    EXPECT((canary[JUDGE_FAILED] = 7, in.health[0] = VERSION_DOWN), JUDGE_WAIT, "waits for a");
    EXPECT(canary[JUDGE_CLIENT_ERRORS] = 50, JUDGE_ROLL_BACK, "4xx");
    EXPECT((canary[JUDGE_FINISHED] = 0, canary[JUDGE_OPEN] = 9, canary[two_s] = 5), JUDGE_ROLL_BACK,
           "still open after 2s");
    EXPECT((stable[JUDGE_MARKS] = 1900, canary[two_s] = 100), JUDGE_PASS, ""); /* not 8 times */
    EXPECT((stable[JUDGE_MARKS] = 95, canary[two_s] = 40), JUDGE_ROLL_BACK,
           "open"); /* long polls */
    EXPECT((stable[JUDGE_FINISHED] = 9900, stable[JUDGE_FAILED] = 200, canary[JUDGE_FAILED] = 28),
           JUDGE_ROLL_BACK, "failed"); /* sessions keep most requests on the stable version */
    EXPECT((stable[JUDGE_FINISHED] = 9900, in.percents[0] = 50, stable[JUDGE_CLIENT_ERRORS] = 18,
            canary[JUDGE_CLIENT_ERRORS] = 19),
           JUDGE_PASS, ""); /* one for each new session */
    EXPECT((in.percents[0] = 1, stable[JUDGE_STARTED] = canary[JUDGE_STARTED] = 1900,
            stable[JUDGE_MARKS] = canary[two_s] = 30),
           JUDGE_PASS, ""); /* its node was lost */
    EXPECT((in.max_latency_ms = 50, canary[slow] = 20), JUDGE_ROLL_BACK, "longer than 50ms");
    EXPECT((canary[slow] = 20, stable[slow] = 380), JUDGE_PASS, "");
    EXPECT(canary[slow] = 5, JUDGE_PASS, "");
    EXPECT(in.down_ms = 10000, JUDGE_ROLL_BACK, "for 10s");
#define COSTS(canary_mean)                                                                         \
    (in.costs.of[0] = (struct version_cost){ 1900, 1900, .mean = 1 },                              \
     in.costs.of[1] = (struct version_cost){ 80, 80, .mean = canary_mean, .variance = 0.04 })
    EXPECT(COSTS(3), JUDGE_PASS, "");
    EXPECT((in.max_cost = 1.5, COSTS(3)), JUDGE_ROLL_BACK, "v2 costs 3, more than 1.5 times the 1");
    EXPECT((in.max_cost = 1.5, COSTS(2)), JUDGE_WAIT, "needs more data");
    EXPECT((in.max_cost = 1.5, COSTS(1.4)), JUDGE_PASS, "");
    EXPECT(in.max_cost = 1.5, JUDGE_WAIT, "there are none");
}

static void
add_scores(uint64_t *counts, unsigned ones, unsigned zeros)
{
    for (unsigned i = 0; i < ones + zeros; i++)
        add_score(counts, i < ones);
}

/* Lets the canary pass the first step with all its scores, and then finish the second without
 * any. */
static void
stop_scoring(struct judge_input *in)
{
    memcpy(in->counts[1], in->counts[0], sizeof(in->counts[0]));
    add_scores(in->counts[0][ROLLOUT_CANARY], 100, 0);
    in->step = 1;
}

static void
scores_are_shown_and_missed(void **state)
{
    (void)state;
    EXPECT((add_scores(stable, 1710, 190), add_scores(canary, 92, 8)), JUDGE_PASS,
           "; v2 has a mean score of 0.920 in 100 responses, against 0.900 in 1900 of v1");
    EXPECT((add_scores(stable, 1710, 190), add_scores(canary, 60, 40)), JUDGE_ROLL_BACK,
           "0.600 in 100 responses, against 0.900");
    EXPECT((add_scores(stable, 1710, 190), add_scores(canary, 78, 22)), JUDGE_WAIT,
           "needs more data");
    EXPECT(add_scores(stable, 1900, 0), JUDGE_WAIT, "only 0 of 100 responses of v2 had a valid");
    EXPECT((add_scores(stable, 1900, 0), add_scores(canary, 30, 0)), JUDGE_WAIT, "only 30 of 100");
    EXPECT(
        (add_scores(stable, 1900, 0), add_scores(canary, 90, 0), in.recent[1][JUDGE_FINISHED] = 10),
        JUDGE_WAIT, "in the last seconds, only 0 of 10");
    EXPECT(stop_scoring(&in), JUDGE_WAIT, "in this step, only 0 of 100");
    EXPECT(add_scores(canary, 100, 0), JUDGE_PASS, "no score to compare came from v1");
    EXPECT(add_scores(stable, 5, 0), JUDGE_PASS, "no score to compare came from v2");
}

/* ---- how long a rollout takes ---- */

static void
a_slow_rollout_gets_an_estimate(void **state)
{
    static const struct {
        struct estimate_input in;
        const char *texts[3]; /* none: there is no estimate */
    } rows[] = {
        { { { 5, 25, 50 }, 3, 180, .rate = 100 } },
        { { { 5, 25, 50 }, 3, 180, .rate = 0.1 },
          { "needs 2600 calls", "At 6 calls a minute, that takes about 7 hours",
            "--steps 25,50 needs 600 calls (100 minutes), and --steps 50 needs 200 calls (33" } },
        { { { 5, 25, 50 }, 3, 180, .rate = 1 / 60.0 },
          { "the step of 5 % never ends", "--steps 50" } },
        { { { 5, 25, 50 }, 3, 180 }, { "the time is unknown", "--steps 50 needs 200 calls." } },
        { { { 50 }, 1, 180, 1000, 50, 0.1, true }, { "100 more calls", "17 minutes. To decide" } },
        { { { 50 }, 1, 180, 10, 100, 0.1, true } },
    };
    GS_ARENA_LOCAL(a, 4096);

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const char *text = estimate_text(&rows[i].in, &a);

        assert_true(!text == !rows[i].texts[0]);
        for (size_t k = 0; k < GS_COUNT(rows[i].texts) && rows[i].texts[k]; k++) {
            if (!strstr(text, rows[i].texts[k]))
                fail_msg("row %zu: %s", i, text);
        }
    }
}

/* ---- compare ---- */

static void
the_busiest_version_is_the_baseline(void **state)
{
    static const struct {
        double requests[3];
        const char *order;
    } rows[] = { { { 5, 10, 95 }, "cab" }, { { 5, 149, 151 }, "bac" }, { { 0, 0, 0 }, "abc" } };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct version_figures all[] = { { "a" }, { "b" }, { "c" } };
        struct comparison c = { .versions = { all, GS_COUNT(all) } };

        for (size_t k = 0; k < GS_COUNT(all); k++)
            all[k].requests = rows[i].requests[k];
        compare_choose_baseline(&c);
        for (size_t k = 0; k < GS_COUNT(all); k++)
            assert_int_equal(all[k].name[0], rows[i].order[k]);
    }
}

static double
normal(void)
{
    return sqrt(-2 * log(uniform())) * cos(2 * M_PI * uniform());
}

struct version {
    uint32_t requests;
    double failures, latency_ms, tokens, score; /* the true rate, median and means */
    double idle;                                /* the chance that a request calls no model */
    double more_calls; /* the chance that a request makes a further call to a model */
};

/* Latency and tokens are log-normal. The calls of one request have the same size. */
static void
sample(struct version_figures *to, const struct version *v)
{
    for (uint32_t i = 0; i < v->requests; i++) {
        double tokens =
            v->tokens * (1 - v->more_calls) / (1 - v->idle) * exp(0.5 * normal() - 0.125);
        double score = uniform() < v->score;

        to->requests++;
        to->unsuccessful += uniform() < v->failures;
        to->latency.bucket[gs_hist_index((uint64_t)(v->latency_ms * 1000 * exp(normal())))]++;
        to->latency.count++;
        to->scores++;
        to->score_sum += score;
        to->score_squares += score;
        if (uniform() < v->idle)
            continue;
        do {
            to->calls.responses++;
            to->calls.amounts[TOKENS_INPUT] += tokens;
            to->calls.squares[TOKENS_INPUT] += tokens * tokens;
            to->calls.amounts[SQUARE_COST] += tokens; /* at a price of 1 */
            to->calls.squares[SQUARE_COST] += tokens * tokens;
        } while (uniform() < v->more_calls);
    }
}

static void
intervals_cover_the_true_difference(void **state)
{
    static const struct version pairs[][2] = {
        { { 950, 0.01, 100, 500, 0.9 }, { 50, 0.03, 130, 800, 0.95 } },
        { { 400, 0.2, 20, 100, 0.5 }, { 400, 0.2, 20, 100, 0.5 } },
        { { 300, 0, 900, 2000, 0.7, 0, 0.7 }, { 150, 0.001, 700, 1500, 0.6, 0, 0.3 } },
        { { 400, 0, 50, 90, 0.5, 0.8, 0.8 },
          { 400, 0, 50, 90, 0.5, 0.8, 0.8 } }, /* one on average */
    };
    static struct version_figures figures[2];
    const struct comparison c = { .versions = { figures, 2 } };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(pairs); i++) {
        const struct version *a = &pairs[i][0], *b = &pairs[i][1];
        const double truth[METRICS] = {
            [METRIC_SUCCESS] = a->failures - b->failures,
            [METRIC_P50] = b->latency_ms - a->latency_ms,
            [METRIC_P95] = (b->latency_ms - a->latency_ms) * exp(1.644854),
            [METRIC_INPUT] = b->tokens - a->tokens,
            [METRIC_COST] = b->tokens - a->tokens,
            [METRIC_SCORE] = b->score - a->score,
        };
        unsigned known[METRICS] = { 0 }, missed[METRICS] = { 0 };

        for (uint64_t seed = 0; seed < SEEDS; seed++) {
            gs_rng_init(&rng, seed);
            memset(figures, 0, sizeof(figures));
            sample(&figures[0], a);
            sample(&figures[1], b);
            for (enum metric m = 0; m < METRICS; m++) {
                struct interval in = compare_interval(&c, 1, m);

                known[m] += in.is_known;
                missed[m] += in.is_known && (truth[m] < in.low || truth[m] > in.high);
            }
        }
        for (enum metric m = 0; m < METRICS; m++) {
            REPORT("pair %zu, metric %d: %u intervals, %u missed\n", i, m, known[m], missed[m]);
            assert_true(known[m] == SEEDS || m == METRIC_FIRST_TOKEN || m == METRIC_P95);
            assert_true(missed[m] <= 64); /* 50, and twice its standard deviation */
        }
    }
}

static void
a_verdict_needs_a_difference_that_matters(void **state)
{
    static const struct {
        enum metric m;
        double base, low, high;
        const char *verdict;
    } rows[] = {
        { METRIC_INPUT, 7, -0.02, -0.01, "about the same" },
        { METRIC_INPUT, 7, -0.2, -0.1, "better" },
        { METRIC_INPUT, 7, 0.05, 0.5, "not enough data" },
        { METRIC_OUTPUT, 0, 0, 0, "about the same" },
        { METRIC_OUTPUT, 0, 1, 2, "worse" },
        { METRIC_SUCCESS, 1, -0.002, 0.002, "about the same" }, /* 2,000 requests each */
        { METRIC_SUCCESS, 1, -0.03, 0.03, "not enough data" },
        { METRIC_SUCCESS, 1, -0.004, -0.002, "worse" },
        { METRIC_SCORE, 0.5, 0.02, 0.1, "better" },
        { METRIC_SCORE, 0.5, 0.001, 0.02, "about the same" },
        { METRIC_P50, 3.6, -1, 1.8, "about the same" },
        { METRIC_P95, 1000, 10, 400, "not enough data" },
        { METRIC_FIRST_TOKEN, 1000, 60, 400, "worse" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct interval in = { true, rows[i].low, rows[i].high };

        assert_string_equal(compare_verdict(in, rows[i].base, rows[i].m), rows[i].verdict);
    }
    assert_string_equal(compare_verdict((struct interval){ false }, 7, METRIC_INPUT),
                        "not enough data");
}

static void
a_braked_canary_is_not_promoted(void **state)
{
    struct judge_input in = fresh_input();
    uint64_t *stable = in.braked[ROLLOUT_STABLE], *canary = in.braked[ROLLOUT_CANARY];

    (void)state;
    in.age_ms = in.step_ms;
    in.counts[0][ROLLOUT_STABLE][JUDGE_FINISHED] = 95000;
    in.counts[0][ROLLOUT_CANARY][JUDGE_FINISHED] = 5000;
    stable[JUDGE_STARTED] = stable[JUDGE_FINISHED] = 500;
    assert_int_equal(judge(&in).action, JUDGE_WAIT);
    canary[JUDGE_STARTED] = canary[JUDGE_FINISHED] = 5;
    assert_int_equal(judge(&in).action, JUDGE_PASS);
    canary[JUDGE_FAILED] = 5;
    assert_int_equal(judge(&in).action, JUDGE_ROLL_BACK);
    stable[JUDGE_FAILED] = 500;
    assert_int_equal(judge(&in).action, JUDGE_WAIT);
}

static void
failures_before_and_under_the_brake_add_up(void **state)
{
    struct judge_input in = fresh_input();
    uint64_t *stable = in.counts[0][ROLLOUT_STABLE], *canary = in.counts[0][ROLLOUT_CANARY];

    (void)state;
    in.percents[0] = 50;
    stable[JUDGE_STARTED] = stable[JUDGE_FINISHED] = 3;
    canary[JUDGE_STARTED] = canary[JUDGE_FINISHED] = canary[JUDGE_FAILED] = 3;
    in.braked[ROLLOUT_STABLE][JUDGE_STARTED] = 10;
    stable = in.held[ROLLOUT_STABLE];
    stable[JUDGE_STARTED] = stable[JUDGE_FINISHED] = 100;
    assert_int_equal(judge(&in).action, JUDGE_WAIT);
    assert_non_null(strstr(judge(&in).reason, "failed in a row"));
    canary = in.held[ROLLOUT_CANARY];
    canary[JUDGE_STARTED] = canary[JUDGE_FINISHED] = canary[JUDGE_FAILED] = 1;
    assert_int_equal(judge(&in).action, JUDGE_ROLL_BACK);
    assert_non_null(strstr(judge(&in).reason, "4 of 4 requests"));
    stable[JUDGE_FAILED] = 100;
    assert_int_equal(judge(&in).action, JUDGE_WAIT);
}

static const struct tree *
rows_of(struct gs_arena *arena, const char *json)
{
    struct gs_problems problems;
    struct tree *rows;

    gs_problems_init(&problems);
    assert_int_equal(tree_parse_json(gs_slice_str(json), NULL, arena, &rows, &problems), GS_E_OK);
    gs_problems_fini(&problems);
    return rows;
}

static void
requests_without_an_instance_count_for_their_version(void **state)
{
    const struct tree *rows;
    struct gs_arena arena;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 4096);
    rows = rows_of(&arena, "[{\"version\":\"1-2-0\",\"requests\":3},"
                           "{\"version\":\"1-2-0\",\"label\":\"1.2.0\",\"requests\":4}]");
    for (size_t first = 0; first < 2; first++) {
        struct comparison c = { &arena };

        compare_add_requests(&c, rows->items[first], NULL);
        compare_add_requests(&c, rows->items[!first], NULL);
        assert_true(c.versions.count == 1 && c.versions.items[0].requests == 7);
        assert_string_equal(c.versions.items[0].name, "1.2.0");
        compare_fini(&c);
        c = (struct comparison){ &arena };
        compare_add_requests(&c, rows->items[0], first ? "web.new" : "web-new");
        compare_add_requests(&c, rows->items[0], first ? "web-new" : "web.new");
        compare_add_requests(&c, rows->items[1], "1-2-0");
        compare_add_requests(&c, rows->items[0], "1-2-0");
        assert_int_equal(c.versions.count, 3);
        compare_fini(&c);
    }
    gs_arena_fini(&arena);
}

#define RELEASE(subset, label, failed)                                                             \
    "{\"version\":\"" subset "\",\"label\":\"" label "\",\"requests\":10,\"failed\":" #failed "}"
#define CALLS(label) "{\"caller_version\":\"" label "\",\"model_responses\":10,\"input_tokens\":90}"

/* v2 was a bad canary, and v3 a good one, which has then become stable. */
static void
each_release_of_a_subset_is_a_version(void **state)
{
    GS_ARENA_LOCAL(arena, 4096);
    struct comparison c = { &arena };
    /* clang-format off */
    const struct tree *rows = rows_of(&arena, "[" RELEASE("canary", "v2", 5) ","
        RELEASE("canary", "v3", 0) "," RELEASE("canary", "v2", 5) ","
        RELEASE("stable", "v3", 0) "]");
    /* clang-format on */
    const struct tree *calls = rows_of(&arena, "[" CALLS("v2") "," CALLS("v3") "]");

    (void)state;
    compare_add_service(&c, rows, NULL);
    compare_add_calls(&c, calls->items[0], NULL);
    compare_add_calls(&c, calls->items[1], NULL);
    assert_int_equal(c.versions.count, 3);
    assert_string_equal(c.versions.items[1].name, "canary (v3)");
    assert_string_equal(c.versions.items[2].name, "stable");
    assert_true(compare_value(&c, 0, METRIC_SUCCESS) == 0.5);
    assert_true(compare_value(&c, 1, METRIC_SUCCESS) == 1);
    assert_true(compare_value(&c, 0, METRIC_INPUT) == 4.5);
    assert_true(isnan(compare_value(&c, 1, METRIC_INPUT))); /* the calls may be those of stable */
    compare_fini(&c);
    c = (struct comparison){ &arena };
    compare_add_service(&c, rows, "web-canary");
    compare_add_calls(&c, calls->items[1], "web-canary");
    assert_int_equal(c.versions.count, 2);
    assert_true(compare_value(&c, 1, METRIC_INPUT) == 4.5);
    compare_fini(&c);
}

static void
refused_calls_count_for_no_version(void **state)
{
    GS_ARENA_LOCAL(arena, 4096);
    struct comparison c = { &arena };
    const struct tree *rows = rows_of(&arena, "[{\"version\":\"v1\",\"requests\":10,\"refused\":5,"
                                              "\"challenged\":1,\"failed\":2}]");

    (void)state;
    compare_add_requests(&c, rows->items[0], NULL);
    assert_true(c.versions.items[0].requests == 4 && c.versions.items[0].unsuccessful == 2);
    compare_fini(&c);
}

#define SHARE(time, version, requests)                                                             \
    "{\"time\":" #time ",\"version\":\"" #version "\",\"requests\":" #requests "}"

static void
a_change_of_any_share_is_noticed(void **state)
{
    struct gs_arena arena;
    const struct tree *rows;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 4096);
    /* clang-format off */
    rows = rows_of(&arena, "[" SHARE(10, a, 500) "," SHARE(10, b, 450) "," SHARE(10, c, 50) ","
                               SHARE(20, a, 500) "," SHARE(20, b, 50) "," SHARE(20, c, 450) "]");
    /* clang-format on */
    assert_true(compare_last_change(rows) == 20);
    gs_arena_fini(&arena);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_braked_canary_is_not_promoted),
        cmocka_unit_test(failures_before_and_under_the_brake_add_up),
        cmocka_unit_test(bad_versions_are_rolled_back_and_good_ones_are_not),
        cmocka_unit_test(a_step_waits_and_explains_why),
        cmocka_unit_test(lower_scores_are_rolled_back_and_equal_ones_are_not),
        cmocka_unit_test(scores_are_shown_and_missed),
        cmocka_unit_test(a_slow_rollout_gets_an_estimate),
        cmocka_unit_test(each_release_of_a_subset_is_a_version),
        cmocka_unit_test(refused_calls_count_for_no_version),
        cmocka_unit_test(the_busiest_version_is_the_baseline),
        cmocka_unit_test(each_kind_of_harm_rolls_back),
        cmocka_unit_test(intervals_cover_the_true_difference),
        cmocka_unit_test(a_verdict_needs_a_difference_that_matters),
        cmocka_unit_test(a_change_of_any_share_is_noticed),
        cmocka_unit_test(requests_without_an_instance_count_for_their_version),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
