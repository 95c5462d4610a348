/* stat_window.c - keeps the last samples of the proxy's counters in a ring. What has happened in a
 * span of time is the difference between the current counters and one of those samples. */
#include "mesh/node/history/stat_window.h"

#include <gossamer/base/alloc.h>

#define SAMPLES 7

struct stat_window {
    struct proxy *proxy;
    struct proxy_counters counters[SAMPLES];
    uint32_t next, have;
};

struct stat_window *
stat_window_new(struct proxy *p)
{
    struct stat_window *w = gs_zalloc(sizeof(*w));

    w->proxy = p;
    stat_window_sample(w);
    return w;
}

void
stat_window_free(struct stat_window *w)
{
    gs_free(w);
}

void
stat_window_sample(struct stat_window *w)
{
    proxy_counters(w->proxy, &w->counters[w->next]);
    w->next = (w->next + 1) % SAMPLES;
    if (w->have < SAMPLES)
        w->have++;
}

void
stat_window_counters(const struct stat_window *w, enum stat_span span, struct proxy_counters *now,
                     struct proxy_counters *then)
{
    uint32_t back = span == STAT_SECONDS && w->have > 2 ? 2 : w->have;

    proxy_counters(w->proxy, now);
    *then = w->counters[(w->next + SAMPLES - back) % SAMPLES];
}
