/* hist.h - a latency histogram with log-linear buckets: 8 per power of two, so quantiles are
 * accurate to 12.5 %. Covers up to 71 minutes; the last bucket has no upper limit (gs_hist_upper_us
 * returns UINT64_MAX). One thread writes with relaxed stores, any thread reads. */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

#define HIST_SUB_BITS 3
#define HIST_BUCKETS (30 * 8)

struct gs_hist {
    _Atomic uint32_t bucket[HIST_BUCKETS];
    _Atomic uint64_t sum_us;
};

unsigned gs_hist_index(uint64_t us);
uint64_t gs_hist_upper_us(unsigned index);        /* largest value in the bucket */
void gs_hist_add(struct gs_hist *h, uint64_t us); /* only on the writing thread */

/* The sum of several histograms, for reading. */
struct gs_hist_sum {
    uint64_t bucket[HIST_BUCKETS];
    uint64_t count;
    uint64_t sum_us;
};

void gs_hist_sum_add(struct gs_hist_sum *s, const struct gs_hist *h);
/* Returns the quantile q, or 0 if the histogram is empty. */
uint64_t gs_hist_quantile_us(const struct gs_hist_sum *s, double q);
