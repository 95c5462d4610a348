/* interval.c - computes confidence intervals for differences of shares, means and quantiles. */
#include "mesh/features/rollout/interval.h"

#include <math.h>

#include <gossamer/base/check.h>

#define Z 1.959964 /* 95 % of a normal distribution lie within this many standard deviations */
#define MEAN_SAMPLES_MIN 30
#define SKEW_SAMPLES 5 /* tokens and scores are skewed, so small samples get a wider interval */

static struct interval
wilson(struct share s)
{
    double n = s.of, p = s.count / n, middle = 2 * s.count + Z * Z;
    double below = Z * sqrt(Z * Z - 2 - 1 / n + 4 * p * (n - s.count + 1));
    double above = Z * sqrt(Z * Z + 2 - 1 / n + 4 * p * (n - s.count - 1));

    return (struct interval){ true, p == 0 ? 0 : (middle - 1 - below) / (2 * (n + Z * Z)),
                              p == 1 ? 1 : (middle + 1 + above) / (2 * (n + Z * Z)) };
}

/* The same as hypot(), which would need glibc 2.35. */
static double
length(double x, double y)
{
    return sqrt(x * x + y * y);
}

struct interval
interval_of_shares(struct share a, struct share b)
{
    struct interval x, y;
    double pa, pb;

    if (a.of < 1 || b.of < 1 || a.count > a.of || b.count > b.of)
        return (struct interval){ false };
    x = wilson(a);
    y = wilson(b);
    pa = a.count / a.of;
    pb = b.count / b.of;
    return (struct interval){ true, pb - pa - length(pb - y.low, x.high - pa),
                              pb - pa + length(y.high - pb, pa - x.low) };
}

/* Uses Student's t distribution, with the degrees of freedom of the smaller sample. Its quantile is
 * approximated to the first order, as in Abramowitz and Stegun 26.7.5. */
struct interval
interval_of_means(struct mean a, struct mean b)
{
    double freedom = fmin(a.count, b.count) - 1, margin;

    if (freedom + 1 < MEAN_SAMPLES_MIN)
        return (struct interval){ false };
    margin = (Z + (Z * Z * Z + Z) / (4 * freedom)) *
             sqrt(fmax(a.variance, 0) / a.count + fmax(b.variance, 0) / b.count);
    margin *= 1 + SKEW_SAMPLES / freedom;
    return (struct interval){ true, b.value - a.value - margin, b.value - a.value + margin };
}

/* The bucket of the sample with this rank, from 1. */
static unsigned
bucket_of(const struct gs_hist_sum *h, double rank)
{
    unsigned i = 0;

    for (uint64_t seen = h->bucket[0]; (double)seen < rank && i + 1 < HIST_BUCKETS;)
        seen += h->bucket[++i];
    return i;
}

static struct interval
quantile(const struct gs_hist_sum *h, double q)
{
    double n = (double)h->count, margin = Z * sqrt(n * q * (1 - q));
    double first = floor(n * q - margin), last = ceil(n * q + margin) + 1;
    unsigned low = bucket_of(h, first), high = bucket_of(h, last);

    GS_ASSERT(q > 0 && q < 1);
    if (first < 1 || last > n || high + 1 == HIST_BUCKETS)
        return (struct interval){ false };
    return (struct interval){ true, low > 0 ? (double)gs_hist_upper_us(low - 1) : 0,
                              (double)gs_hist_upper_us(high) + 1 };
}

struct interval
interval_of_quantiles(const struct gs_hist_sum *a, const struct gs_hist_sum *b, double q)
{
    struct interval x = quantile(a, q), y = quantile(b, q);

    return x.is_known && y.is_known ? (struct interval){ true, y.low - x.high, y.high - x.low }
                                    : (struct interval){ false };
}
