/* traces.h - sends the workers' trace spans to an OTLP/HTTP collector, one batch at a time. While
 * the collector is unavailable, the batch is retried, and new spans wait. Use it only on the
 * control thread. */
#pragma once

#include <gossamer/base/loop.h>

struct config;
struct proxy;
struct traces;

struct traces_status {
    /* How many spans the collector has accepted, and how many it has refused with a status that
     * forbids a retry. */
    uint64_t exported, rejected;
    const char *error; /* of the last request; NULL: it succeeded */
    bool is_dropping;  /* the queue was full in the last minute */
};

/* All arguments must outlive the result. */
struct traces *traces_new(struct gs_loop *loop, const struct config *c, struct proxy *p);
/* The functions below accept NULL. */
void traces_configure(struct traces *t); /* the configuration may have changed */
struct traces_status traces_status(const struct traces *t);
/* Sends the remaining spans, for at most a second. Then it calls closed(arg), possibly before this
 * function returns. */
void traces_close(struct traces *t, void (*closed)(void *arg), void *arg);
void traces_free(struct traces *t);
