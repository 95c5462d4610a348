/* metrics.h - the Prometheus text format. Every family is complete: HELP, TYPE, then its series. */
#pragma once

#include <gossamer/base/buf.h>

struct node;

void metrics_family(struct gs_buf *o, const char *name, const char *type, const char *help);
/* A family with a single value. */
void metrics_value(struct gs_buf *o, const char *name, const char *type, const char *help,
                   double value);
/* NAME{label="value"} count */
void metrics_series(struct gs_buf *o, const char *name, const char *label, const char *value,
                    uint64_t count);

void metrics_identity_put(const struct node *n, struct gs_buf *o); /* certificates.c */

/* ---- metrics_gossip.c ---- */

/* The core runs on another thread, so it is asked: then(arg) is called when the families are in
 * *out, perhaps before this returns. */
void metrics_gossip_put(struct node *n, struct gs_buf *out, void (*then)(void *arg), void *arg);
/* Longest delay of the gossip loop since the last call, in microseconds. */
uint64_t metrics_gossip_lag_us(struct node *n);

/* status.c: the body of a 503 of /ready; NULL: the node is ready. */
const char *status_why_not_ready(const struct node *n);
