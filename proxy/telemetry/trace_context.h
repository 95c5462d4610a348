/* trace_context.h - reads and writes the headers of W3C Trace Context and of B3. The functions are
 * pure. */
#pragma once

#include <gossamer/head.h>

enum trace_format { TRACE_W3C = 1, TRACE_B3_SINGLE = 2, TRACE_B3_MULTI = 4 };
enum trace_decision { TRACE_UNDECIDED, TRACE_SAMPLED, TRACE_NOT_SAMPLED };

struct trace_context {
    /* enum trace_format bits of the request's valid headers; 0 if it has no ids. */
    unsigned formats;
    enum trace_decision decision;
    bool is_short;              /* B3: the trace id has 64 bits */
    uint8_t flags;              /* of traceparent */
    uint8_t trace[16], span[8]; /* of the first valid format */
};

struct trace_headers { /* the values that trace_context_attach() gives a head */
    char traceparent[55], b3[51];
};

/* Might the request have a W3C or B3 trace header? This looks only at the lengths of names and at
 * one letter, which is much cheaper than reading the headers. */
static inline bool
trace_context_is_likely(const struct head *h)
{
    for (const struct field *f = h->fields; f < h->fields + h->count; f++) {
        const char *name = f->name.ptr;
        bool is_likely;

        if (f->name.len == 11)
            is_likely = (name[0] | 0x20) == 't';
        else if (f->name.len >= 10)
            is_likely = name[3] == '3';
        else
            is_likely = f->name.len == 2;
        if (is_likely)
            return true;
    }
    return false;
}

void trace_context_read(const struct head *h, struct trace_context *out);
void trace_context_read_parent(struct gs_slice traceparent, struct trace_context *out);
/* Writes an id with two digits for each byte, and a NUL. Returns `out`. */
const char *trace_context_hex(const uint8_t *id, size_t bytes, char *out);
/* Replaces the head's trace headers in the formats that c has, or adds traceparent if c has no
 * format. The new headers point into *values, so a later trace_context_write() updates them in the
 * head and in all its copies. The head is left with room for two more fields. */
void trace_context_attach(const struct trace_context *c, struct trace_headers *values,
                          struct head *h, struct gs_arena *arena);
/* Writes the header values for a sampled trace, with this span as the parent. */
void trace_context_write(const struct trace_context *c, const uint8_t span[static 8],
                         struct trace_headers *values);
