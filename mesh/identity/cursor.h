/* cursor.h - fixed-size fields in key records and keys.state. Numbers are big endian. */
#pragma once

#include <endian.h>

#include <gossamer/base/buf.h>

struct cursor {
    struct gs_slice rest;
    bool failed; /* sticky: the bytes were too short, or a number was out of range */
};

static inline struct gs_slice
cursor_take(struct cursor *c, size_t len)
{
    struct gs_slice all = c->rest;

    c->failed = c->failed || len > all.len;
    if (c->failed || len == 0)
        return GS_SLICE("");
    c->rest = gs_slice_from(all, len);
    return gs_slice_head(all, len);
}

static inline void
cursor_copy(struct cursor *c, void *out, size_t len)
{
    struct gs_slice bytes = cursor_take(c, len);

    memset(out, 0, len);
    memcpy(out, bytes.ptr, bytes.len);
}

static inline uint64_t
cursor_number(struct cursor *c, uint64_t max)
{
    uint64_t n;

    cursor_copy(c, &n, sizeof(n));
    c->failed = c->failed || be64toh(n) > max;
    return c->failed ? 0 : be64toh(n);
}

static inline struct gs_slice
cursor_bytes(struct cursor *c, size_t max)
{
    return cursor_take(c, cursor_number(c, max));
}

static inline void
cursor_put_number(struct gs_buf *out, uint64_t n)
{
    n = htobe64(n);
    gs_buf_put(out, &n, sizeof(n));
}

static inline void
cursor_put_bytes(struct gs_buf *out, struct gs_slice bytes)
{
    cursor_put_number(out, bytes.len);
    gs_buf_put_slice(out, bytes);
}
