/* stat_window.h - keeps the proxy's process-wide counters of the last minute, so that `gossamer
 * check` can report what has happened recently. Use it only on the control thread. */
#pragma once

#include <gossamer/proxy.h>

#define STAT_SAMPLE_MS 10000

struct stat_window;

struct stat_window *stat_window_new(struct proxy *p); /* if p is NULL, all counters are 0 */
void stat_window_free(struct stat_window *w);
void stat_window_sample(struct stat_window *w); /* every STAT_SAMPLE_MS */

/* How far to look back: 60 to 70 s for STAT_MINUTE, and 10 to 20 s for STAT_SECONDS. */
enum stat_span { STAT_MINUTE, STAT_SECONDS, STAT_SPANS };

/* The counters now, and at the start of the span. */
void stat_window_counters(const struct stat_window *w, enum stat_span span,
                          struct proxy_counters *now, struct proxy_counters *then);
