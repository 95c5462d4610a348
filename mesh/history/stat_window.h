/* stat_window.h - the process-wide counters of the last minute, for `check`. Control thread. */
#pragma once

#include <gossamer/proxy.h>

#define STAT_SAMPLE_MS 10000

struct stat_window;

struct stat_window *stat_window_new(struct proxy *p); /* NULL: all values are 0 */
void stat_window_free(struct stat_window *w);
void stat_window_sample(struct stat_window *w); /* every STAT_SAMPLE_MS */

enum stat_span { STAT_MINUTE, STAT_SECONDS, STAT_SPANS }; /* 60 to 70 s; 10 to 20 s */

/* The counters now, and at the start of the span. */
void stat_window_counters(const struct stat_window *w, enum stat_span span,
                          struct proxy_counters *now, struct proxy_counters *then);
