/* scores.c - computes the sums and the evidence that scores.h explains. */
#include "mesh/features/rollout/scores.h"

#include <math.h>
#include <stddef.h>

#include <gossamer/base/check.h>

/* Other nodes send the sums, so they need not fit their count. */
static double
mean_of(double sum, double count)
{
    return fmin(sum / count, 1);
}

void
scores_add_step(struct score_gap *g, struct scores stable, struct scores canary)
{
    double all = stable.count + canary.count, weight, mean, variance;

    if (stable.count == 0 || canary.count == 0)
        return;
    weight = stable.count * canary.count / all;
    mean = mean_of(stable.sum + canary.sum, all);
    variance = fmax(mean_of(stable.squares + canary.squares, all) - mean * mean, 0);
    g->difference += weight * (mean_of(stable.sum, stable.count) -
                               mean_of(canary.sum, canary.count) - SCORE_MATTERS);
    g->variance += weight * variance * all / (all - 1);
}

double
scores_evidence(const struct score_gap *g)
{
    /* The values of b. A small one finds a small difference among scores that vary much, and a
     * large one finds a large difference after a few scores. */
    static const double bets[] = { 0.03, 0.1, 0.25, 0.5, 1, 2, 4 };
    double sum = 0;

    for (size_t i = 0; i < GS_COUNT(bets); i++)
        sum += exp(fmin(bets[i] * g->difference - g->variance * (expm1(bets[i]) - bets[i]), 50));
    return sum / (double)GS_COUNT(bets);
}
