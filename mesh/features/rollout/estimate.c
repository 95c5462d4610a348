/* estimate.c - adds up the calls and the time that the remaining steps need, and does the same for
 * fewer and larger steps. Start reading at estimate_text(). */
#include "mesh/features/rollout/estimate.h"

#include <math.h>

#include "mesh/features/rollout/judge.h"

/* The estimate is worth printing if waiting for calls makes a rollout this much longer. */
#define SLOWER_FACTOR 1.25
#define SLOWER_S 60

struct need {
    double calls;
    double seconds;  /* valid if the rate is known */
    double least_s;  /* the time that the steps take at any rate */
    uint32_t stalls; /* the first percentage whose calls take longer than they are kept; 0: none */
};

static struct need
need_of(const struct estimate_input *in)
{
    struct need n = { 0 };

    for (uint32_t i = 0; i < in->count; i++) {
        double share = fmax(in->percents[i], 1) / 100;
        double calls = fmax(JUDGE_REQUESTS_MIN - (i == 0 ? in->finished : 0), 0) / share;
        double least_s = fmax(in->step_s - (i == 0 ? in->age_s : 0), 0);

        n.calls += calls;
        n.least_s += least_s;
        if (in->rate == 0)
            continue;
        n.seconds += fmax(calls / in->rate, least_s);
        if (n.stalls == 0 && calls > 0 &&
            JUDGE_REQUESTS_MIN / share / in->rate > ESTIMATE_COUNTS_KEPT_S)
            n.stalls = in->percents[i];
    }
    return n;
}

static const char *
time_text(double seconds, struct gs_arena *a)
{
    if (seconds < 120)
        return gs_arena_printf(a, "%.0f seconds", fmax(seconds, 2));
    if (seconds < 7200)
        return gs_arena_printf(a, "%.0f minutes", seconds / 60);
    return gs_arena_printf(a, "%.0f hours", seconds / 3600);
}

static const char *
rate_text(double rate, struct gs_arena *a)
{
    if (rate >= 2)
        return gs_arena_printf(a, "%.0f calls a second", rate);
    if (rate * 60 >= 2)
        return gs_arena_printf(a, "%.0f calls a minute", rate * 60);
    if (rate * 3600 >= 2)
        return gs_arena_printf(a, "%.0f calls an hour", rate * 3600);
    return gs_arena_printf(a, "%.0f calls a day", rate * 86400);
}

/* Lists the values of --steps that would be faster in a new rollout, or returns "". */
static const char *
faster_steps(const struct estimate_input *in, const struct need *now, struct gs_arena *a)
{
    static const struct {
        const char *text;
        uint32_t percents[2], count;
    } choices[] = { { "25,50", { 25, 50 }, 2 }, { "50", { 50 }, 1 } };
    const char *text = "";

    for (size_t i = 0; i < GS_COUNT(choices); i++) {
        struct estimate_input other = { .percents = { choices[i].percents[0],
                                                      choices[i].percents[1] },
                                        .count = choices[i].count,
                                        .step_s = in->step_s,
                                        .rate = in->rate };
        struct need n = need_of(&other);

        if (n.stalls > 0 || n.calls * SLOWER_FACTOR > now->calls)
            continue;
        text = gs_arena_printf(a, "%s%s--steps %s needs %.0f calls", text, text[0] ? ", and " : "",
                               choices[i].text, n.calls);
        if (in->rate > 0)
            text = gs_arena_printf(a, "%s (%s)", text, time_text(n.seconds, a));
    }
    return text;
}

const char *
estimate_text(const struct estimate_input *in, struct gs_arena *a)
{
    struct need n = need_of(in);
    const char *more = in->has_started ? " more" : "", *faster = faster_steps(in, &n, a), *text;

    if (n.calls == 0 ||
        (in->rate > 0 && n.seconds < fmax(n.least_s * SLOWER_FACTOR, n.least_s + SLOWER_S)))
        return NULL;
    text = gs_arena_printf(
        a, "The rollout needs %.0f%s calls, so that the new version gets %d in each step.", n.calls,
        more, JUDGE_REQUESTS_MIN);
    if (in->rate == 0)
        text = gs_arena_printf(
            a, "%s No recent calls from the mesh were found, so the time is unknown.", text);
    else if (n.stalls > 0)
        text = gs_arena_printf(a,
                               "%s At %s, the step of %u %% never ends, because only the calls of "
                               "the last day count.",
                               text, rate_text(in->rate, a), n.stalls);
    else
        text = gs_arena_printf(a, "%s At %s, that takes about %s.", text, rate_text(in->rate, a),
                               time_text(n.seconds, a));
    if (faster[0])
        text = gs_arena_printf(a, "%s A new rollout with %s.", text, faster);
    return gs_arena_printf(
        a, "%s To decide without waiting, use gossamer rollout promote or abort.", text);
}
