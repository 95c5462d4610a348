/* judge.c - first looks for harm: more failures, 4xx responses, slow requests or hanging requests
 * than the canary's share explains, lower scores or a higher cost. Without harm, it checks whether
 * the step has lasted long enough, and has had enough requests, to pass. Start reading at
 * judge(). */
#include "mesh/features/rollout/judge.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include <gossamer/base/scalar.h>
#include <gossamer/limits/services.h>

#include "mesh/features/rollout/interval.h"
#include "mesh/features/rollout/scores.h"

#define ALPHA 0.01 /* the chance of a false alarm about failures, in a whole rollout */
/* The chance of a false alarm in each of the other tests: 4xx responses, slow requests and hanging
 * requests. */
#define ALPHA_OTHERS 0.001
/* A request to the canary counts as hanging if it lasts 2^3 = 8 times as long as requests to the
 * stable version. */
#define HANG_DOUBLINGS 3
/* A canary that is only slower has more open requests too. So open requests delay a step only if
 * their rate at the canary is this many times their rate at the stable version. */
#define OPEN_FACTOR 4
/* A step waits if we are confident that the canary's rate of failed or still open requests exceeds
 * the stable version's rate by at least this much. 0.002 is 0.2 percentage points. */
#define DOUBT_MIN 0.002
#define ALPHA_SCORES 0.005 /* the chance of a false alarm about scores, in a whole rollout */
/* A step waits while the evidence for lower scores is at least this. A rollback needs
 * 1 / ALPHA_SCORES. */
#define SCORES_DOUBT 5
/* A canary is taken to have stopped reporting only if at least this many of its responses should
 * have had a score. The number is small, because some services score only a sample of their
 * answers. A false alarm costs little: the step waits until the next scores arrive. */
#define SCORES_EXPECTED_MIN 3

#define IN_DOUBT                                                                                   \
    "that may be chance, so it needs more data; to decide now, use gossamer rollout promote or "   \
    "abort"

enum span { WHOLE, STEP, RECENT, BRAKED, SPANS };
static const struct {
    double alpha; /* multiplies the test's alpha */
    const char *text;
} spans[SPANS] = { { 1, "" },
                   { 0.1, "in this step, " },
                   { 0.0001, "in the last seconds, " },
                   { 0.0001, "at a reduced share, " } };

struct test {
    enum judge_count counts[ROLLOUT_ROLES]; /* the count that is compared, for each role */
    double alpha;
    enum span span;
};

uint64_t
judge_total(const struct judge_input *in, enum rollout_role role, enum judge_count which)
{
    uint64_t total = 0;

    GS_ASSERT(in->step < ROLLOUT_STEPS_MAX && role < ROLLOUT_ROLES && which < JUDGE_COUNTS);
    for (uint32_t i = 0; i <= in->step; i++)
        total += in->counts[i][role][which];
    return total;
}

uint64_t
judge_present(const struct judge_input *in, enum judge_count which)
{
    uint64_t all = in->counts[in->step][ROLLOUT_CANARY][which];

    return all - GS_MIN(all, in->gone[which]);
}

static uint32_t
first_step(const struct judge_input *in, enum span span)
{
    return span == WHOLE ? 0 : in->step;
}

static double
count_at(const struct judge_input *in, enum span span, uint32_t step, enum rollout_role role,
         enum judge_count which)
{
    if (span == BRAKED)
        return (double)in->braked[role][which];
    return (double)(span == RECENT ? in->recent[role][which] : in->counts[step][role][which]);
}

static double
count_in(const struct judge_input *in, enum span span, enum rollout_role role,
         enum judge_count which)
{
    return span == WHOLE ? (double)judge_total(in, role, which)
                         : count_at(in, span, in->step, role, which);
}

static double
share_at(const struct judge_input *in, enum span span, uint32_t step, enum judge_count which)
{
    double canary = count_at(in, span, step, ROLLOUT_CANARY, which);

    return canary / fmax(canary + count_at(in, span, step, ROLLOUT_STABLE, which), 1);
}

/* Returns the canary's share of the requests in a step. The tests compare this with the canary's
 * share of the bad events, such as failures. With sessions and sticky clients, the share of
 * requests starts below the canary's weight, and grows. So this returns the highest of several
 * estimates, which favors the canary.
 *
 * The test for failures may get a result below the canary's weight. The other tests always get at
 * least that weight. They need this margin because the canary gets the new sessions, which can have
 * more 4xx responses or long requests than old sessions. */
static double
share_of(const struct judge_input *in, const struct test *t, uint32_t step)
{
    double share = fmax(share_at(in, t->span, step, JUDGE_STARTED),
                        share_at(in, t->span, step, JUDGE_FINISHED));

    if (t->span == BRAKED)
        return fmax(share, ROLLOUT_BRAKE_PERCENT / 100.0);
    if (step == in->step && t->counts[ROLLOUT_CANARY] == JUDGE_FAILED)
        return fmax(share, share_at(in, RECENT, step, JUDGE_STARTED));
    return fmax(share, in->percents[step] / 100.0);
}

/* Do the requests that were sent while the canary was braked add to the evidence of this span? That
 * is so for the events that put the brake on. */
static bool
includes_held(enum span span, enum judge_count which)
{
    return span == WHOLE && (which == JUDGE_FAILED || which == JUDGE_CLIENT_ERRORS);
}

/* Returns the logarithm of the likelihood ratio of "the canary is `risk` times as likely to have
 * such an event" to "both are equal". */
static double
log_ratio_of(double canary, double stable, double share, double risk)
{
    return canary * log(risk) - (canary + stable) * log1p(share * (risk - 1));
}

static double
held_log_ratio(const struct judge_input *in, enum judge_count which, double risk)
{
    const uint64_t *stable = in->held[ROLLOUT_STABLE], *canary = in->held[ROLLOUT_CANARY];
    double share = ROLLOUT_BRAKE_PERCENT / 100.0;

    for (enum judge_count i = JUDGE_STARTED; i <= JUDGE_FINISHED; i++)
        share = fmax(share, (double)canary[i] / fmax((double)(canary[i] + stable[i]), 1));
    return log_ratio_of((double)canary[which], (double)stable[which], share, risk);
}

/* Returns true if the canary has significantly more of the events that t counts, such as failures,
 * than its share of the requests explains. */
static bool
has_more(const struct judge_input *in, const struct test *t)
{
    static const double risks[] = { 2, 4, 16, 128 };
    double evidence = 0;

    if (count_in(in, t->span, ROLLOUT_CANARY, t->counts[ROLLOUT_CANARY]) == 0)
        return false;
    for (size_t k = 0; k < GS_COUNT(risks); k++) {
        double log_ratio = 0;

        for (uint32_t i = first_step(in, t->span); i <= in->step; i++)
            log_ratio +=
                log_ratio_of(count_at(in, t->span, i, ROLLOUT_CANARY, t->counts[ROLLOUT_CANARY]),
                             count_at(in, t->span, i, ROLLOUT_STABLE, t->counts[ROLLOUT_STABLE]),
                             share_of(in, t, i), risks[k]);
        if (includes_held(t->span, t->counts[ROLLOUT_CANARY]))
            log_ratio += held_log_ratio(in, t->counts[ROLLOUT_CANARY], risks[k]);
        evidence += exp(fmin(log_ratio, 50)) / (double)GS_COUNT(risks);
    }
    return evidence * t->alpha * spans[t->span].alpha >= 1;
}

static struct share
rate_of(const struct judge_input *in, enum span span, enum rollout_role role,
        enum judge_count which)
{
    double count = count_in(in, span, role, which), of = count_in(in, span, role, JUDGE_FINISHED);

    if (which == JUDGE_OPEN || which >= JUDGE_MARKS)
        of += count_in(in, span, role, JUDGE_OPEN);
    if (includes_held(span, which)) {
        count += (double)in->held[role][which];
        of += (double)in->held[role][JUDGE_FINISHED];
    }
    return (struct share){ count, fmax(of, count) };
}

/* Writes the numbers behind a verdict into v->reason, for example "7 of 120 requests to v2 failed
 * (5.83 %), against 2 of 2280 to v1 (0.0877 %)". */
static void
describe(const struct judge_input *in, enum span span, enum judge_count which, const char *what,
         struct verdict *v)
{
    struct share stable = rate_of(in, span, ROLLOUT_STABLE, which);
    struct share canary = rate_of(in, span, ROLLOUT_CANARY, which);

    (void)snprintf(
        v->reason, sizeof(v->reason),
        "%s%.0f of %.0f requests to %.*s %s (%.3g %%), against %.0f of %.0f to %.*s "
        "(%.3g %%)",
        spans[span].text, canary.count, canary.of, GS_SLICE_FMT(in->versions[ROLLOUT_CANARY]), what,
        100 * canary.count / fmax(canary.of, 1), stable.count, stable.of,
        GS_SLICE_FMT(in->versions[ROLLOUT_STABLE]), 100 * stable.count / fmax(stable.of, 1));
}

static void
add_reason(struct verdict *v, const char *text, struct gs_slice name)
{
    size_t len = strlen(v->reason);

    (void)snprintf(v->reason + len, sizeof(v->reason) - len, "; %s%.*s", text, GS_SLICE_FMT(name));
}

/* Returns true if the canary's requests hang. The counter JUDGE_MARKS + i has the requests that
 * were still open after the time STAT_OPEN_MS << i. For each such time, the canary's counter is
 * compared with the stable version's counter for an eighth of that time. */
static bool
find_hang(const struct judge_input *in, enum span span, struct verdict *v)
{
    char what[96], time[32];

    for (unsigned i = HANG_DOUBLINGS; i < STAT_MARK_SLOW; i++) {
        const enum judge_count mark = JUDGE_MARKS + i;

        if (!has_more(in, &(struct test){ { mark - HANG_DOUBLINGS, mark }, ALPHA_OTHERS, span }))
            continue;
        /* The span BRAKED covers only the last seconds. The stable version's requests may have been
         * counted for the shorter time before that span began. So for this span, also compare both
         * versions at the same time. */
        if (span == BRAKED && !has_more(in, &(struct test){ { mark, mark }, ALPHA_OTHERS, span }))
            continue;
        (void)snprintf(what, sizeof(what), "were still open after %s",
                       scalar_duration_text((uint64_t)STAT_OPEN_MS << i, time));
        describe(in, span, mark, what, v);
        return true;
    }
    return false;
}

static bool
find_harm_in(const struct judge_input *in, enum span span, struct verdict *v)
{
    const enum judge_count slow = JUDGE_MARKS + STAT_MARK_SLOW, refused = JUDGE_CLIENT_ERRORS;
    char what[96], time[32];

    if (has_more(in, &(struct test){ { JUDGE_FAILED, JUDGE_FAILED }, ALPHA, span })) {
        describe(in, span, JUDGE_FAILED, "failed", v);
    } else if (has_more(in, &(struct test){ { refused, refused }, ALPHA_OTHERS, span })) {
        describe(in, span, refused, "got a 4xx status", v);
    } else if (has_more(in, &(struct test){ { slow, slow }, ALPHA_OTHERS, span }) &&
               count_in(in, span, ROLLOUT_CANARY, slow) * 20 >
                   count_in(in, span, ROLLOUT_CANARY, JUDGE_FINISHED)) {
        (void)snprintf(what, sizeof(what), "took longer than %s",
                       scalar_duration_text(in->max_latency_ms, time));
        describe(in, span, slow, what, v);
    } else {
        /* Skip the test for hanging requests in the span RECENT. A request that is counted as slow
         * in the last seconds may have begun before that span. */
        return span != RECENT && find_hang(in, span, v);
    }
    return true;
}

/* ---- scores ---- */

static double
mean_score(const struct judge_input *in, enum span span, enum rollout_role role)
{
    double count = count_in(in, span, role, JUDGE_SCORES);

    return count > 0 ? fmin(count_in(in, span, role, JUDGE_SCORE_SUM) / STAT_SCORE_ONE / count, 1)
                     : NAN;
}

double
judge_mean_score(const struct judge_input *in, enum rollout_role role)
{
    return mean_score(in, WHOLE, role);
}

static struct scores
scores_at(const struct judge_input *in, uint32_t step, enum rollout_role role)
{
    const uint64_t *counts = in->counts[step][role];

    return (struct scores){ .count = (double)counts[JUDGE_SCORES],
                            .sum = (double)counts[JUDGE_SCORE_SUM] / STAT_SCORE_ONE,
                            .squares = (double)counts[JUDGE_SCORE_SQUARES] / STAT_SCORE_ONE };
}

/* Returns the evidence that the canary's scores are lower. `span` is WHOLE or STEP. */
static double
score_evidence(const struct judge_input *in, enum span span)
{
    struct score_gap gap = { 0 };

    for (uint32_t i = first_step(in, span); i <= in->step; i++)
        scores_add_step(&gap, scores_at(in, i, ROLLOUT_STABLE), scores_at(in, i, ROLLOUT_CANARY));
    return scores_evidence(&gap);
}

/* Appends both means to v->reason, for example "v2 has a mean score of 0.702 in 140 responses,
 * against 0.913 in 2660 of v1". It appends nothing if neither version has reported a score. */
static void
describe_scores(const struct judge_input *in, enum span span, struct verdict *v)
{
    double stable = count_in(in, span, ROLLOUT_STABLE, JUDGE_SCORES);
    double canary = count_in(in, span, ROLLOUT_CANARY, JUDGE_SCORES);
    enum rollout_role first = canary > 0 ? ROLLOUT_CANARY : ROLLOUT_STABLE;
    size_t len = strlen(v->reason);
    char other[96] = "but no score to compare came from";

    if (stable + canary == 0)
        return;
    if (stable > 0 && canary > 0)
        (void)snprintf(other, sizeof(other), "against %.3f in %.0f of",
                       mean_score(in, span, ROLLOUT_STABLE), stable);
    (void)snprintf(v->reason + len, sizeof(v->reason) - len,
                   "%s%s%.*s has a mean score of %.3f in %.0f responses, %s %.*s",
                   len > 0 ? "; " : "", spans[span].text, GS_SLICE_FMT(in->versions[first]),
                   mean_score(in, span, first), canary > 0 ? canary : stable, other,
                   GS_SLICE_FMT(in->versions[!first]));
}

static bool
find_lower_scores(const struct judge_input *in, struct verdict *v)
{
    for (enum span span = WHOLE; span <= STEP; span++) {
        if (score_evidence(in, span) * ALPHA_SCORES * spans[span].alpha >= 1) {
            describe_scores(in, span, v);
            return true;
        }
    }
    return false;
}

/* Returns true if the step must wait because the canary's scores seem lower, although the evidence
 * is not enough for a rollback. */
static bool
are_scores_in_doubt(const struct judge_input *in, struct verdict *v)
{
    if (score_evidence(in, WHOLE) < SCORES_DOUBT)
        return false;
    describe_scores(in, WHOLE, v);
    add_reason(v, IN_DOUBT, GS_SLICE(""));
    return true;
}

/* Returns how many of a version's responses had a score. Failed requests usually have none, so they
 * are left out. */
static struct share
scored_share(const struct judge_input *in, enum span span, enum rollout_role role)
{
    double scores = count_in(in, span, role, JUDGE_SCORES);
    double served =
        count_in(in, span, role, JUDGE_FINISHED) - count_in(in, span, role, JUDGE_FAILED);

    return (struct share){ scores, fmax(served, scores) };
}

/* A release may break the code that computes the score, or report only its good scores. Its mean
 * then proves nothing. Returns true if the canary reports scores less than half as often as either
 * version has in this rollout, so that only an operator can promote it. */
static bool
lacks_scores(const struct judge_input *in, struct verdict *v)
{
    double usual = 0;

    for (enum rollout_role role = 0; role < ROLLOUT_ROLES; role++) {
        struct share all = scored_share(in, WHOLE, role);

        usual = fmax(usual, all.count / fmax(all.of, 1));
    }
    for (enum span span = STEP; span <= RECENT; span++) {
        struct share canary = scored_share(in, span, ROLLOUT_CANARY);
        double expected = usual * canary.of;

        if (expected < SCORES_EXPECTED_MIN || canary.count >= expected / 2)
            continue;
        (void)snprintf(v->reason, sizeof(v->reason),
                       "%sonly %.0f of %.0f responses of %.*s had a valid x-gossamer-score, where "
                       "about %.0f were expected; if that is intended, use gossamer rollout "
                       "promote",
                       spans[span].text, canary.count, canary.of,
                       GS_SLICE_FMT(in->versions[ROLLOUT_CANARY]), expected);
        return true;
    }
    return false;
}

/* ---- cost ---- */

static enum cost_verdict
judge_cost(const struct judge_input *in)
{
    return in->max_cost > 0 ? costs_judge(&in->costs, in->max_cost,
                                          (double)judge_total(in, ROLLOUT_CANARY, JUDGE_OPEN))
                            : COSTS_WITHIN;
}

static void
describe_cost(const struct judge_input *in, struct verdict *v)
{
    const struct version_cost *of = in->costs.of;

    (void)snprintf(v->reason, sizeof(v->reason),
                   "a call to %.*s costs %.3g, more than %g times the %.3g of %.*s",
                   GS_SLICE_FMT(in->versions[ROLLOUT_CANARY]), of[ROLLOUT_CANARY].mean,
                   in->max_cost, of[ROLLOUT_STABLE].mean,
                   GS_SLICE_FMT(in->versions[ROLLOUT_STABLE]));
}

/* A limit that cannot be checked is not met. */
static bool
is_cost_in_doubt(const struct judge_input *in, struct verdict *v)
{
    static const char *const reasons[] = {
        [COSTS_UNSEEN] = "maxCost needs calls to models that carry the label of a version, and "
                         "there are none; if that is intended, use gossamer rollout promote",
        [COSTS_UNPRICED] = "maxCost cannot be checked, because some calls were to a model without "
                           "a price; add it and start again, or use gossamer rollout promote",
        [COSTS_TOO_FEW] = "maxCost needs more requests, because the first ones meet a cold cache",
    };
    enum cost_verdict verdict = judge_cost(in);

    if (verdict < COSTS_WITHIN) {
        (void)snprintf(v->reason, sizeof(v->reason), "%s", reasons[verdict]);
    } else if (verdict > COSTS_WITHIN) {
        describe_cost(in, v);
        add_reason(v, IN_DOUBT, GS_SLICE(""));
    }
    return verdict != COSTS_WITHIN;
}

/* ---- verdicts ---- */

static bool
find_harm(const struct judge_input *in, struct verdict *v)
{
    char time[32];

    for (enum span span = 0; span < SPANS; span++) {
        if (find_harm_in(in, span, v))
            return true;
    }
    if (find_lower_scores(in, v))
        return true;
    if (judge_cost(in) == COSTS_DEARER) {
        describe_cost(in, v);
        return true;
    }
    if (in->down_ms < JUDGE_DOWN_MS)
        return false;
    (void)snprintf(v->reason, sizeof(v->reason), "%.*s has had no healthy instance for %s",
                   GS_SLICE_FMT(in->versions[ROLLOUT_CANARY]),
                   scalar_duration_text(in->down_ms / 1000 * 1000, time));
    return true;
}

/* Returns true if the step must wait because the canary seems worse in this step, by the count
 * `which`. Such evidence is not enough for a rollback. */
static bool
is_in_doubt(const struct judge_input *in, enum judge_count which, const char *what,
            struct verdict *v)
{
    struct share stable = rate_of(in, STEP, ROLLOUT_STABLE, which);

    if (which == JUDGE_OPEN)
        stable.count = fmin(stable.count * OPEN_FACTOR, stable.of);
    if (interval_of_shares(stable, rate_of(in, STEP, ROLLOUT_CANARY, which)).low < DOUBT_MIN)
        return false;
    describe(in, STEP, which, what, v);
    add_reason(v, IN_DOUBT, GS_SLICE(""));
    return true;
}

/* After a few failures in a row, a node sends the canary only a small part of the requests. This is
 * called the brake (proxy/exchange/canary.h). Returns true if the brake was on recently, and at
 * least half of the canary's requests failed meanwhile. Such a canary has few failures only because
 * it gets few requests, so it must not pass the step. */
static bool
is_still_braked(const struct judge_input *in)
{
    const uint64_t *canary = in->braked[ROLLOUT_CANARY];

    return in->braked[ROLLOUT_STABLE][JUDGE_STARTED] > 0 &&
           2 * canary[JUDGE_FAILED] >= canary[JUDGE_FINISHED];
}

static void
describe_brake(const struct judge_input *in, struct verdict *v)
{
    (void)snprintf(v->reason, sizeof(v->reason),
                   "several requests to %.*s have failed in a row, so it gets only %d %% until one "
                   "succeeds; to give up now, use gossamer rollout abort",
                   GS_SLICE_FMT(in->versions[ROLLOUT_CANARY]), ROLLOUT_BRAKE_PERCENT);
}

/* True: the step cannot end yet. */
static bool
must_wait(const struct judge_input *in, struct verdict *v)
{
    uint64_t finished = in->counts[in->step][ROLLOUT_CANARY][JUDGE_FINISHED];
    uint64_t stable = in->counts[in->step][ROLLOUT_STABLE][JUDGE_FINISHED];
    bool is_canary = in->health[ROLLOUT_CANARY] != VERSION_HEALTHY;
    char time[32];

    if (in->is_paused)
        (void)snprintf(v->reason, sizeof(v->reason),
                       "it is paused until gossamer rollout resume, but can still be rolled back");
    else if (is_canary || (in->health[ROLLOUT_STABLE] != VERSION_HEALTHY))
        (void)snprintf(v->reason, sizeof(v->reason), "%.*s has no healthy instance",
                       GS_SLICE_FMT(in->versions[is_canary]));
    else if (in->is_updating)
        (void)snprintf(v->reason, sizeof(v->reason),
                       "%.*s is being updated: its pods must have one template, and one must be "
                       "ready; if several templates are intended, use gossamer rollout promote",
                       GS_SLICE_FMT(in->versions[ROLLOUT_CANARY]));
    else if (2 * in->answers <= in->members)
        (void)snprintf(
            v->reason, sizeof(v->reason),
            "only %u of %u nodes respond, and the next step needs more than half of them",
            in->answers, in->members);
    else if (finished < JUDGE_REQUESTS_MIN && is_still_braked(in))
        describe_brake(in, v);
    else if (finished < JUDGE_REQUESTS_MIN || stable == 0)
        (void)snprintf(v->reason, sizeof(v->reason),
                       "not enough traffic yet: %.*s has finished %" PRIu64
                       " of the %d requests that this step needs",
                       GS_SLICE_FMT(in->versions[stable > 0 || finished < JUDGE_REQUESTS_MIN]),
                       finished < JUDGE_REQUESTS_MIN ? finished : stable,
                       finished < JUDGE_REQUESTS_MIN ? JUDGE_REQUESTS_MIN : 1);
    else if (in->age_ms < in->step_ms)
        (void)snprintf(v->reason, sizeof(v->reason),
                       "this step lasts for another %s, to give problems time to show",
                       scalar_duration_text((in->step_ms - in->age_ms + 999) / 1000 * 1000, time));
    else if (is_in_doubt(in, JUDGE_FAILED, "failed", v) ||
             is_in_doubt(in, JUDGE_OPEN, "are still open", v) || lacks_scores(in, v) ||
             are_scores_in_doubt(in, v) || is_cost_in_doubt(in, v))
        return true;
    else if (in->counts[in->step][ROLLOUT_CANARY][JUDGE_FAILED] * 2 > finished)
        (void)snprintf(v->reason, sizeof(v->reason),
                       "most requests fail with both versions, so there is nothing to compare");
    else if (is_still_braked(in))
        describe_brake(in, v);
    else
        return false;
    return true;
}

/* Suppose that the canary's build is replaced late in a step. The successes of the former build say
 * nothing about the new one, so the step must also be able to end without them. */
static bool
must_wait_for_present(const struct judge_input *in, struct verdict *v)
{
    struct judge_input present = *in;

    for (enum judge_count i = 0; i < JUDGE_COUNTS; i++)
        present.counts[in->step][ROLLOUT_CANARY][i] = judge_present(in, i);
    if (!must_wait(&present, v))
        return false;
    if (in->gone[JUDGE_FINISHED] > 0)
        add_reason(v, "requests to instances that are gone do not count", GS_SLICE(""));
    return true;
}

struct verdict
judge(const struct judge_input *in)
{
    struct verdict v = { JUDGE_WAIT };
    char text[96];

    GS_ASSERT(in->step < ROLLOUT_STEPS_MAX);
    if (find_harm(in, &v)) {
        if (in->health[ROLLOUT_STABLE] == VERSION_HEALTHY)
            v.action = JUDGE_ROLL_BACK;
        else
            add_reason(&v, "the rollback waits for a healthy instance of ",
                       in->versions[ROLLOUT_STABLE]);
    } else if (!must_wait_for_present(in, &v) && !must_wait(in, &v)) {
        v.action = JUDGE_PASS;
        describe(in, WHOLE, JUDGE_FAILED, "failed", &v);
        (void)snprintf(text, sizeof(text),
                       "a rate up to %.2f points higher could have gone unnoticed",
                       100 * judge_unnoticed(in));
        add_reason(&v, text, GS_SLICE(""));
        describe_scores(in, WHOLE, &v);
    }
    GS_ASSERT(v.action != JUDGE_ROLL_BACK || in->health[ROLLOUT_STABLE] == VERSION_HEALTHY);
    return v;
}

double
judge_unnoticed(const struct judge_input *in)
{
    struct interval more = interval_of_shares(rate_of(in, WHOLE, ROLLOUT_STABLE, JUDGE_FAILED),
                                              rate_of(in, WHOLE, ROLLOUT_CANARY, JUDGE_FAILED));

    return more.is_known ? fmax(more.high, 0) : 1;
}
