/* spans.h - the spans of traced requests. Workers put each finished span into a bounded queue, and
 * the control thread takes them from there and exports them. */
#pragma once

#include <gossamer/base/slice.h>

struct proxy;

#define SPAN_ATTRIBUTES_MAX 36
#define SPANS_QUEUED_BYTES (4u << 20) /* about 4,000 spans; further ones are dropped and counted */

enum span_kind { SPAN_INTERNAL = 1, SPAN_SERVER, SPAN_CLIENT }; /* as in OTLP */

struct span_attribute {
    const char *key;
    const char *text; /* the value; NULL if the value is `number` */
    uint64_t number;
};

struct span { /* one allocation with its texts, which are printable ASCII */
    struct span *next;
    size_t bytes;
    uint8_t trace[16], id[8], parent[8]; /* parent: all zero for a root */
    uint64_t started_ns, ended_ns;       /* by gs_clock_ns() */
    enum span_kind kind;
    const char *name;
    const char *service, *ns, *version; /* of the workload that it belongs to; may be empty */
    const char *state;                  /* tracestate; may be empty */
    const char *error;                  /* a static text if the span has failed; otherwise NULL */
    size_t count;
    struct span_attribute attributes[SPAN_ATTRIBUTES_MAX];
    char texts[];
};

/* The oldest spans as a list, at most `max`. The caller frees each with gs_free(). Any thread. */
struct span *spans_take(struct proxy *p, size_t max);
size_t spans_waiting(struct proxy *p);
