/* traces.h - sends the workers' spans to an OTLP/HTTP collector, one batch at a time. A batch is
 * repeated while the collector is unavailable, and new spans wait meanwhile. Control thread. */
#pragma once

#include <gossamer/base/loop.h>

struct config;
struct proxy;
struct traces;

struct traces_status {
    uint64_t exported, rejected; /* spans; rejected: with a status that forbids a retry */
    const char *error;           /* of the last request; NULL: it succeeded */
    bool is_dropping;            /* the queue was full in the last minute */
};

/* All arguments must outlive the result. */
struct traces *traces_new(struct gs_loop *loop, const struct config *c, struct proxy *p);
/* The functions below accept NULL. */
void traces_configure(struct traces *t); /* the configuration may have changed */
struct traces_status traces_status(const struct traces *t);
/* Sends what is left, for at most a second. Then calls closed, perhaps before it returns. */
void traces_close(struct traces *t, void (*closed)(void *arg), void *arg);
void traces_free(struct traces *t);
