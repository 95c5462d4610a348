/* interval.h - computes 95 % confidence intervals for the difference between two versions, b minus
 * a. All functions assume that the requests are independent. */
#pragma once

#include <stdbool.h>

#include <gossamer/base/hist.h>

struct interval {
    bool is_known; /* false: there are too few samples, and the numbers are 0 */
    double low, high;
};

struct share {
    double count, of;
};
/* Newcombe, "Interval estimation for the difference between independent proportions" (1998), method
 * 11: from the Wilson intervals of both, with continuity correction. */
struct interval interval_of_shares(struct share a, struct share b);

struct mean {
    double value, variance; /* the variance is that of one sample, not of the mean */
    double count;
};
/* Returns Welch's confidence interval for the difference of two means, b minus a. The interval is
 * known only if a and b each have at least 30 samples. */
struct interval interval_of_means(struct mean a, struct mean b);

/* The interval for the difference of the quantile q, in microseconds. It uses the order statistics
 * of each histogram and the outer edges of their buckets, so it holds for any distribution, and is
 * wider than necessary. */
struct interval interval_of_quantiles(const struct gs_hist_sum *a, const struct gs_hist_sum *b,
                                      double q);
