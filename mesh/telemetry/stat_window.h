/* stat_window.h - counters of the last minute, for rates and quantiles. Control thread. */
#pragma once

#include <gossamer/proxy.h>

struct stat_window;

struct stat_source {
    struct gs_loop *loop;
    struct stat_names *names;
    struct proxy *proxy; /* NULL: all values are 0 */
};

struct stat_window *stat_window_new(const struct stat_source *from);
void stat_window_free(struct stat_window *w);
void stat_window_sample(struct stat_window *w); /* every STAT_SAMPLE_MS */

enum stat_span { STAT_MINUTE, STAT_SECONDS, STAT_SPANS }; /* 60 to 70 s; 10 to 20 s */

struct stat_recent {
    uint64_t requests, failed, cancelled, plaintext;
    struct gs_hist_sum latency, total; /* without sum_us */
};

double stat_window_seconds(const struct stat_window *w, enum stat_span span);
/* The change within the span. now: from proxy_stat_callers() for that cell. */
void stat_window_delta(const struct stat_window *w, enum stat_span span, uint32_t cell,
                       const struct stat_caller *now, struct stat_recent *out);
/* Process-wide counters, now and at the start of the span. */
void stat_window_counters(const struct stat_window *w, enum stat_span span,
                          struct proxy_counters *now, struct proxy_counters *then);
#define STAT_SAMPLE_MS 10000
