/* metrics.h - writes metrics in the Prometheus text format. A family is one metric with all its
 * series. It is always written in one piece: HELP, TYPE, and then the series. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/stats.h>

struct admin_call;
struct node;

void metrics_family(struct gs_buf *o, const char *name, const char *type, const char *help);
/* Writes a metric family that has a single value. */
void metrics_value(struct gs_buf *o, const char *name, const char *type, const char *help,
                   double value);
/* Writes the line: NAME{label="value"} count */
void metrics_series(struct gs_buf *o, const char *name, const char *label, const char *value,
                    uint64_t count);

/* Writes before="value", and escapes the value. `before` is the label's name, with any "," or "{"
 * that must precede it. */
void metrics_label(struct gs_buf *o, const char *before, struct gs_slice value);

/* ---- families with series for each service, which are streamed ---- */

/* Use this as the maximum size of a buffer whose content the node's other limits already bound. */
#define METRICS_BYTES_ANY (SIZE_MAX / 4)

/* The counters for one subset of a service, from one caller to one version or provider. */
struct metrics_row {
    const struct node *node;
    const char *name; /* The name of the metric that is being written. */
    const struct stat_label *label;
    const struct stat_caller *key;
    struct gs_buf *out;
    /* The labels that all series of this row have, as text without the braces. */
    struct gs_buf labels;
};

struct metrics_streamed {
    const char *name, *type, *help; /* a family whose name is NULL is left out */
    void (*write)(struct metrics_row *r, unsigned which);
    unsigned which;
    /* The metric family counts only requests, and has one sum over all callers instead of a series
     * for each caller. See sampler_requests(). */
    bool for_all_callers;
};

struct metrics_view {
    const struct metrics_streamed *families;
    size_t count;
    /* Writes the row's labels into r->labels. Returns false if this view has no series for the
     * row. */
    bool (*put_labels)(struct metrics_row *r);
};

struct metrics_buckets {
    const double *bounds;
    size_t count;
    double unit_us;
};

/* Streams a response that consists of the text `first`, and then the families of the view. Takes
 * ownership of `first`. */
void metrics_stream(struct node *n, struct admin_call *c, struct gs_buf *first,
                    const struct metrics_view *view);
/* Begins a series of the row by writing `NAMEsuffix{labels`. The caller may add labels, and must
 * end the line. */
void metrics_begin(const struct metrics_row *r, const char *suffix);
/* Writes a whole line: a series of the row with this count. */
void metrics_count(const struct metrics_row *r, const char *suffix, uint64_t count);
/* Writes the buckets, the sum and the count. If b is NULL, it writes only the sum, in seconds, and
 * the count. */
void metrics_histogram(const struct metrics_row *r, const struct metrics_buckets *b,
                       const struct gs_hist_sum *h);

/* Writes the metrics about mesh keys and certificates. It is defined in certificates.c. */
void metrics_identity_put(const struct node *n, struct gs_buf *o);

/* ---- metrics_gossip.c ---- */

/* Adds the families of gossip to *out, and then calls then(arg). The counters are fetched from the
 * gossip thread, so that usually happens later, but it may happen before this returns. */
void metrics_gossip_put(struct node *n, struct gs_buf *out, void (*then)(void *arg), void *arg);
/* Longest delay of the gossip loop since the last call, in microseconds. */
uint64_t metrics_gossip_lag_us(struct node *n);

/* Returns the body for a 503 response to /ready, or NULL if the node is ready. In status.c. */
const char *status_why_not_ready(const struct node *n);
