/* stat_window.c - a ring of samples, taken every STAT_SAMPLE_MS. The window is the difference
 * between now and the oldest sample. Only cells that were used have samples. */
#include "mesh/telemetry/stat_window.h"

#include <gossamer/base/alloc.h>
#include <gossamer/proxy.h>

#define SAMPLES 7 /* 10 s each, so the window is 60 to 70 s */

struct sample {
    uint64_t requests, failed, cancelled, plaintext;
    uint32_t latency[HIST_BUCKETS], total[HIST_BUCKETS]; /* modulo 2^32 */
};

struct cell_samples {
    struct cell_samples *next; /* of another caller */
    const char *caller;
    struct sample at[SAMPLES];
};

struct stat_window {
    struct stat_source from;
    struct cell_samples **cells; /* by id; NULL: not used yet */
    uint32_t cell_count;
    struct proxy_counters counters[SAMPLES];
    uint64_t taken_ms[SAMPLES];
    uint32_t next, have;
    uint32_t sampling; /* the cell, for sample_caller() */
};

struct stat_window *
stat_window_new(const struct stat_source *from)
{
    struct stat_window *w = gs_zalloc(sizeof(*w));

    w->from = *from;
    return w;
}

static void
forget(struct stat_window *w, uint32_t id)
{
    while (id < w->cell_count && w->cells[id]) {
        struct cell_samples *s = w->cells[id];

        w->cells[id] = s->next;
        gs_free(s);
    }
}

void
stat_window_free(struct stat_window *w)
{
    if (!w)
        return;
    for (uint32_t i = 0; i < w->cell_count; i++)
        forget(w, i);
    gs_free(w->cells);
    gs_free(w);
}

static void
grow(struct stat_window *w, uint32_t count)
{
    if (count <= w->cell_count)
        return;
    w->cells = gs_realloc(w->cells, count * sizeof(struct cell_samples *));
    for (uint32_t i = w->cell_count; i < count; i++)
        w->cells[i] = NULL;
    w->cell_count = count;
}

/* The cell may be reused for another label. */
static bool
on_gone(void *arg, uint32_t id)
{
    struct stat_window *w = arg;
    struct stat_table *t;

    for (uint32_t i = 0; (t = proxy_stat_table(w->from.proxy, i)); i++) {
        if (stat_table_is_used(t, id))
            return false;
    }
    for (uint32_t i = 0; (t = proxy_stat_table(w->from.proxy, i)); i++)
        stat_table_clear(t, id);
    forget(w, id);
    return true;
}

static struct cell_samples *
find_samples(const struct stat_window *w, uint32_t id, const char *caller)
{
    struct cell_samples *s = id < w->cell_count ? w->cells[id] : NULL;

    while (s && strcmp(s->caller, caller) != 0)
        s = s->next;
    return s;
}

static void
sample_caller(void *arg, const struct stat_caller *c)
{
    struct stat_window *w = arg;
    struct cell_samples *s = find_samples(w, w->sampling, c->name);

    if (!s) {
        s = gs_zalloc(sizeof(*s));
        s->caller = c->name;
        s->next = w->cells[w->sampling];
        w->cells[w->sampling] = s;
    }
    s->at[w->next].requests = c->sum.requests;
    s->at[w->next].failed = c->sum.failed;
    s->at[w->next].cancelled = c->sum.cancelled;
    s->at[w->next].plaintext = c->sum.plaintext;
    for (unsigned i = 0; i < HIST_BUCKETS; i++) {
        s->at[w->next].latency[i] = (uint32_t)c->sum.latency.bucket[i];
        s->at[w->next].total[i] = (uint32_t)c->sum.total.bucket[i];
    }
}

void
stat_window_sample(struct stat_window *w)
{
    uint32_t count = stat_names_end(w->from.names);

    stat_names_reap(w->from.names, w->from.loop->now_ms, on_gone, w);
    grow(w, count);
    for (w->sampling = 0; w->sampling < count; w->sampling++)
        proxy_stat_callers(w->from.proxy, w->sampling, sample_caller, w);
    proxy_counters(w->from.proxy, &w->counters[w->next]);
    w->taken_ms[w->next] = w->from.loop->now_ms;
    w->next = (w->next + 1) % SAMPLES;
    if (w->have < SAMPLES)
        w->have++;
}

static uint32_t
first_sample(const struct stat_window *w, enum stat_span span)
{
    uint32_t back = span == STAT_SECONDS && w->have > 2 ? 2 : w->have;

    GS_ASSERT(w->have > 0);
    return (w->next + SAMPLES - back) % SAMPLES;
}

double
stat_window_seconds(const struct stat_window *w, enum stat_span span)
{
    return (double)(w->from.loop->now_ms - w->taken_ms[first_sample(w, span)]) / 1000.0;
}

static void
subtract(struct gs_hist_sum *out, const struct gs_hist_sum *now, const uint32_t *then)
{
    for (unsigned i = 0; i < HIST_BUCKETS; i++) {
        out->bucket[i] = (uint32_t)now->bucket[i] - then[i];
        out->count += out->bucket[i];
    }
}

void
stat_window_delta(const struct stat_window *w, enum stat_span span, uint32_t cell,
                  const struct stat_caller *now, struct stat_recent *out)
{
    static const struct sample none;
    const struct cell_samples *s = find_samples(w, cell, now->name);
    const struct sample *then = s ? &s->at[first_sample(w, span)] : &none;

    *out = (struct stat_recent){ .requests = now->sum.requests - then->requests,
                                 .failed = now->sum.failed - then->failed,
                                 .cancelled = now->sum.cancelled - then->cancelled,
                                 .plaintext = now->sum.plaintext - then->plaintext };
    subtract(&out->latency, &now->sum.latency, then->latency);
    subtract(&out->total, &now->sum.total, then->total);
}

void
stat_window_counters(const struct stat_window *w, enum stat_span span, struct proxy_counters *now,
                     struct proxy_counters *then)
{
    GS_ASSERT(w->have > 0);
    proxy_counters(w->from.proxy, now);
    *then = w->counters[first_sample(w, span)];
}
