/* trace_context.c - reads and writes trace headers: W3C Trace Context 3.2, and "B3 Propagation". */
#include "proxy/telemetry/trace_context.h"

#define FLAG_SAMPLED 1
#define FLAG_RANDOM 2 /* the only other flag that may be passed on */

enum header { PARENT, STATE, B3, B3_TRACE, B3_SPAN, B3_PARENT, B3_SAMPLED, B3_FLAGS, HEADERS };

static const char *const names[HEADERS] = { "traceparent",  "tracestate",  "b3",
                                            "x-b3-traceid", "x-b3-spanid", "x-b3-parentspanid",
                                            "x-b3-sampled", "x-b3-flags" };

static enum header
header_of(struct gs_slice name)
{
    enum header h = 0;

    while (h < HEADERS && !gs_slice_eq_nocase(name, gs_slice_str(names[h])))
        h++;
    return h;
}

/* ---- reading ---- */

static bool
read_hex(struct gs_slice text, uint8_t *out, size_t bytes)
{
    for (size_t i = 0; text.len == 2 * bytes && i < text.len; i++) {
        int digit = gs_hex_value(text.ptr[i]);

        if (digit < 0 || (text.ptr[i] >= 'A' && text.ptr[i] <= 'F'))
            return false;
        out[i / 2] = (uint8_t)((i % 2 ? out[i / 2] << 4 : 0) | digit);
    }
    return text.len == 2 * bytes;
}

static bool
read_ids(struct gs_slice trace, struct gs_slice span, struct trace_context *c)
{
    static const uint8_t zero[16];

    c->is_short = trace.len == 16;
    return read_hex(trace, c->trace + 8 * c->is_short, c->is_short ? 8 : 16) &&
           read_hex(span, c->span, 8) && memcmp(c->trace, zero, 16) != 0 &&
           memcmp(c->span, zero, 8) != 0;
}

/* Reads a traceparent. Versions after 00 may append further fields. */
static bool
read_w3c(struct gs_slice rest, struct trace_context *c)
{
    struct gs_slice parts[4];
    uint8_t version = 0;

    for (size_t i = 0; i < GS_COUNT(parts); i++) {
        if (!gs_slice_cut(&rest, '-', &parts[i]))
            return false;
    }
    if (!read_hex(parts[0], &version, 1) || version == 0xff || (version == 0 && rest.ptr))
        return false;
    if (parts[1].len != 32 || !read_ids(parts[1], parts[2], c) || !read_hex(parts[3], &c->flags, 1))
        return false;
    c->decision = c->flags & FLAG_SAMPLED ? TRACE_SAMPLED : TRACE_NOT_SAMPLED;
    return true;
}

void
trace_context_read_parent(struct gs_slice traceparent, struct trace_context *out)
{
    out->formats = read_w3c(traceparent, out) ? TRACE_W3C : 0;
}

static enum trace_decision
b3_decision(struct gs_slice s)
{
    if (gs_slice_eq(s, GS_SLICE("0")) || gs_slice_eq(s, GS_SLICE("false")))
        return TRACE_NOT_SAMPLED;
    return gs_slice_eq(s, GS_SLICE("1")) || gs_slice_eq(s, GS_SLICE("d")) ||
                   gs_slice_eq(s, GS_SLICE("true"))
               ? TRACE_SAMPLED
               : TRACE_UNDECIDED;
}

/* Reads the single `b3` header. Its value is TRACE-SPAN[-DECISION[-PARENT]], or only the sampling
 * decision. */
static bool
read_b3(struct gs_slice rest, struct trace_context *c)
{
    struct gs_slice parts[3] = { { NULL } };
    size_t count = 0;

    while (count < GS_COUNT(parts) && gs_slice_cut(&rest, '-', &parts[count]))
        count++;
    c->decision = b3_decision(parts[count == 1 ? 0 : 2]);
    return read_ids(parts[0], parts[1], c);
}

void
trace_context_read(const struct head *h, struct trace_context *out)
{
    struct gs_slice values[HEADERS + 1] = { { NULL } };
    struct trace_context found[3] = { { 0 } };
    unsigned parents = 0;

    for (const struct field *f = h->fields; f < h->fields + h->count; f++) {
        enum header which = f->dropped ? HEADERS : header_of(f->name);

        parents += which == PARENT;
        if (!values[which].ptr)
            values[which] = f->value;
    }
    if (parents == 1)
        trace_context_read_parent(values[PARENT], &found[0]);
    found[1].formats = read_b3(values[B3], &found[1]) ? TRACE_B3_SINGLE : 0;
    found[2].formats = read_ids(values[B3_TRACE], values[B3_SPAN], &found[2]) ? TRACE_B3_MULTI : 0;
    found[2].decision = gs_slice_eq(values[B3_FLAGS], GS_SLICE("1"))
                            ? TRACE_SAMPLED
                            : b3_decision(values[B3_SAMPLED]);
    *out = (struct trace_context){ .decision =
                                       found[1].decision ? found[1].decision : found[2].decision };
    for (size_t i = GS_COUNT(found); i-- > 0;) {
        found[i].formats |= found[i].formats ? out->formats : 0;
        if (found[i].formats)
            *out = found[i];
    }
}

/* ---- writing ---- */

static char *
write_hex(char *at, const uint8_t *bytes, size_t count)
{
    for (size_t i = 0; i < 2 * count; i++)
        *at++ = "0123456789abcdef"[bytes[i / 2] >> (i % 2 ? 0 : 4) & 15];
    return at;
}

const char *
trace_context_hex(const uint8_t *id, size_t bytes, char *out)
{
    *write_hex(out, id, bytes) = '\0';
    return out;
}

void
trace_context_write(const struct trace_context *c, const uint8_t span[static 8],
                    struct trace_headers *values)
{
    uint8_t flags = (c->flags & FLAG_RANDOM) | FLAG_SAMPLED;
    char *at = write_hex(mempcpy(values->traceparent, "00-", 3), c->trace, 16);

    at = write_hex(mempcpy(at, "-", 1), span, 8);
    (void)write_hex(mempcpy(at, "-", 1), &flags, 1);
    memcpy(mempcpy(values->b3, values->traceparent + 3, 49), "-1", 2);
}

void
trace_context_attach(const struct trace_context *c, struct trace_headers *values, struct head *h,
                     struct gs_arena *arena)
{
    struct field *fields = gs_arena_alloc(arena, (h->count + 7) * sizeof(*fields));
    struct gs_slice b3 = gs_slice_from(gs_slice(values->b3, sizeof(values->b3)), 16 * c->is_short);
    struct gs_slice fresh[HEADERS] = { { NULL } };
    size_t count = 0;

    for (const struct field *f = h->fields; f < h->fields + h->count; f++) {
        enum header which = header_of(f->name);

        if (which == HEADERS || (which == STATE && (c->formats & TRACE_W3C)))
            fields[count++] = *f;
    }
    if (c->formats == 0 || (c->formats & TRACE_W3C))
        fresh[PARENT] = gs_slice(values->traceparent, sizeof(values->traceparent));
    if (c->formats & TRACE_B3_SINGLE)
        fresh[B3] = b3;
    if (c->formats & TRACE_B3_MULTI) {
        fresh[B3_TRACE] = gs_slice_head(b3, b3.len - 19);
        fresh[B3_SPAN] = gs_slice(values->b3 + 33, 16);
        fresh[B3_SAMPLED] = GS_SLICE("1");
    }
    for (enum header i = 0; i < HEADERS; i++) {
        if (fresh[i].ptr)
            fields[count++] = (struct field){ .name = gs_slice_str(names[i]), .value = fresh[i] };
    }
    h->fields = fields;
    h->count = count;
}
