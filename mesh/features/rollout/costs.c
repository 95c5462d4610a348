/* costs.c - adds up the periods of costs.h, and compares the versions by them. */
#include "mesh/features/rollout/costs.h"

#include <math.h>

#include <gossamer/base/scalar.h>

#include "mesh/node/history/history.h"

#define AGE_MAX_S UINT32_MAX
#define COUNT_MAX 1e30
/* The canary must exceed its limit by this many standard errors. The judge looks again and again,
 * but the variance is taken high, and an equal version is well below any sensible limit. */
#define CLEARLY 3

static uint64_t
period_s(const struct costs *c)
{
    return (uint64_t)HISTORY_FINE_S << c->doublings;
}

static void
double_periods(struct costs *c)
{
    struct costs joined = { .doublings = c->doublings + 1 };

    for (size_t i = 0; i < COSTS_PERIODS; i++) {
        for (enum rollout_role role = 0; role < ROLLOUT_ROLES; role++) {
            for (enum cost_count k = 0; k < COST_COUNTS; k++)
                joined.periods[i / 2][role][k] += c->periods[i][role][k];
        }
    }
    *c = joined;
}

void
costs_add(struct costs *c, uint64_t age_s, enum rollout_role role,
          const double counts[static COST_COUNTS])
{
    if (age_s > AGE_MAX_S)
        return;
    while (age_s / period_s(c) >= COSTS_PERIODS)
        double_periods(c);
    for (enum cost_count k = 0; k < COST_COUNTS; k++)
        c->periods[age_s / period_s(c)][role][k] += counts[k];
}

/* The last period in use is in the upper half once the periods have doubled. So the reader's
 * periods become at least as long as the writer's. */
void
costs_write(const struct costs *c, struct json_out *j)
{
    json_karr(j, "costs");
    for (size_t i = 0; i < COSTS_PERIODS; i++) {
        for (enum rollout_role role = 0; role < ROLLOUT_ROLES; role++) {
            const double *counts = c->periods[i][role];

            if (GS_ALL(k, COST_COUNTS, counts[k] == 0))
                continue;
            json_arr(j);
            json_u64(j, i * period_s(c));
            json_u64(j, role);
            for (enum cost_count k = 0; k < COST_COUNTS; k++)
                json_double(j, counts[k]);
            json_arr_end(j);
        }
    }
    json_arr_end(j);
}

static double
number_at(const struct tree *row, size_t i)
{
    double n = row->items[i]->kind == TREE_SCALAR ? scalar_read(row->items[i]).value : 0;

    return n >= 0 && n <= COUNT_MAX ? n : 0;
}

void
costs_merge(struct costs *c, const struct tree *list)
{
    GS_VEC_EACH_POINTER(const struct tree, row, list) {
        double counts[COST_COUNTS];

        if (row->kind != TREE_SEQ || row->count < 2 + COST_COUNTS || number_at(row, 0) > AGE_MAX_S)
            continue;
        for (enum cost_count k = 0; k < COST_COUNTS; k++)
            counts[k] = number_at(row, 2 + k);
        costs_add(c, (uint64_t)number_at(row, 0), number_at(row, 1) > 0, counts);
    }
}

static double
sum_from(const struct costs *c, size_t first, enum rollout_role role, enum cost_count which)
{
    double sum = 0;

    for (size_t i = first; i < COSTS_PERIODS; i++)
        sum += c->periods[i][role][which];
    return sum;
}

/* The counts do not show which calls belong to one request. So the variance is the higher of two
 * estimates. One takes all calls of a request to be alike, and their number to vary as much as its
 * mean. The other is the spread between periods, which shows it if a few requests make most
 * calls. */
static struct version_cost
cost_from(const struct costs *c, size_t first, enum rollout_role role)
{
    struct version_cost v = { .requests = sum_from(c, first, role, COST_REQUESTS),
                              .calls = sum_from(c, first, role, COST_CALLS),
                              .unpriced = sum_from(c, first, role, COST_UNPRICED) };
    double n = fmax(v.requests, 1), mean = sum_from(c, first, role, COST_MONEY) / n;
    double by_calls = sum_from(c, first, role, COST_SQUARES) * fmax(v.calls / n, 1), by_periods = 0;

    for (size_t i = first; i < COSTS_PERIODS; i++) {
        const double *counts = c->periods[i][role];

        by_periods += pow(counts[COST_MONEY] - (mean * counts[COST_REQUESTS]), 2);
    }
    v.mean = mean / 1e6;
    v.variance = fmax(fmax(by_calls, mean * mean * n), by_periods) / (n * n) / 1e12;
    return v;
}

struct cost_figures
costs_figures(const struct costs *c)
{
    struct cost_figures f;
    size_t first = 0;

    for (double cold = 0; first < COSTS_PERIODS && cold < COSTS_COLD_REQUESTS; first++)
        cold += c->periods[first][ROLLOUT_CANARY][COST_REQUESTS];
    f.is_cold = sum_from(c, first, ROLLOUT_CANARY, COST_REQUESTS) == 0;
    for (enum rollout_role role = 0; role < ROLLOUT_ROLES; role++)
        f.of[role] = cost_from(c, f.is_cold ? 0 : first, role);
    return f;
}

enum cost_verdict
costs_judge(const struct cost_figures *f, double multiple, double open)
{
    struct version_cost stable = f->of[ROLLOUT_STABLE], canary = f->of[ROLLOUT_CANARY];
    double error = sqrt(canary.variance + (multiple * multiple * stable.variance)), at_least;

    if (stable.calls + canary.calls == 0)
        return COSTS_UNSEEN;
    if (stable.unpriced + canary.unpriced > 0)
        return COSTS_UNPRICED;
    if (f->is_cold || fmin(stable.requests, canary.requests) < COSTS_REQUESTS_MIN)
        return COSTS_TOO_FEW;
    if (canary.mean <= multiple * stable.mean)
        return COSTS_WITHIN;
    at_least = canary.mean * canary.requests / (canary.requests + open);
    return at_least - (multiple * stable.mean) > CLEARLY * error ? COSTS_DEARER : COSTS_IN_DOUBT;
}
