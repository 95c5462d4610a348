/* metrics.h - the Prometheus text format. Every family is complete: HELP, TYPE, then its series. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/stats.h>

struct admin_call;
struct node;

void metrics_family(struct gs_buf *o, const char *name, const char *type, const char *help);
/* A family with a single value. */
void metrics_value(struct gs_buf *o, const char *name, const char *type, const char *help,
                   double value);
/* NAME{label="value"} count */
void metrics_series(struct gs_buf *o, const char *name, const char *label, const char *value,
                    uint64_t count);

/* before="value", with escapes */
void metrics_label(struct gs_buf *o, const char *before, struct gs_slice value);

/* ---- families with series for each service, which are streamed ---- */

#define METRICS_BYTES_ANY (SIZE_MAX / 4) /* for buffers that the limits of the node bound */

struct metrics_row { /* one caller, and one version or provider of a subset */
    const struct node *node;
    const char *name; /* of the family */
    const struct stat_label *label;
    const struct stat_caller *key;
    struct gs_buf *out;
    struct gs_buf labels; /* of all its series, without the braces */
};

struct metrics_streamed {
    const char *name, *type, *help; /* a family whose name is NULL is left out */
    void (*write)(struct metrics_row *r, unsigned which);
    unsigned which;
    bool for_all_callers; /* it has only requests: sampler_requests() */
};

struct metrics_view {
    const struct metrics_streamed *families;
    size_t count;
    bool (*put_labels)(struct metrics_row *r); /* false: the view has no series for this row */
};

struct metrics_buckets {
    const double *bounds;
    size_t count;
    double unit_us;
};

/* Responds with the text `first`, which it takes, and then with the families of the view. */
void metrics_stream(struct node *n, struct admin_call *c, struct gs_buf *first,
                    const struct metrics_view *view);
/* Begins a series of the row: NAMEsuffix{labels. The caller may add labels, and ends the line. */
void metrics_begin(const struct metrics_row *r, const char *suffix);
void metrics_count(const struct metrics_row *r, const char *suffix, uint64_t count); /* one line */
/* b NULL: only the sum, in seconds, and the count. */
void metrics_histogram(const struct metrics_row *r, const struct metrics_buckets *b,
                       const struct gs_hist_sum *h);

void metrics_identity_put(const struct node *n, struct gs_buf *o); /* certificates.c */

/* ---- metrics_gossip.c ---- */

/* The core runs on another thread, so it is asked: then(arg) is called when the families are in
 * *out, perhaps before this returns. */
void metrics_gossip_put(struct node *n, struct gs_buf *out, void (*then)(void *arg), void *arg);
/* Longest delay of the gossip loop since the last call, in microseconds. */
uint64_t metrics_gossip_lag_us(struct node *n);

/* status.c: the body of a 503 of /ready; NULL: the node is ready. */
const char *status_why_not_ready(const struct node *n);
