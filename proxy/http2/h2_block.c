/* h2_block.c - collects a server's field blocks, and shortens strings that nghttp2 would reject. */
#include "proxy/http2/h2_block.h"

#include "proxy/http2/h2_parts.h"

#define HEADER_BYTES 9 /* length, type, flags and stream (RFC 9113 4.1) */
#define PRIORITY_BYTES 5

enum { AT_TYPE = 3, AT_FLAGS = 4 };
enum { HEADERS = 1, CONTINUATION = 9 };
enum { END_STREAM = 0x1, END_HEADERS = 0x4, PADDED = 0x8, PRIORITY = 0x20 };

/* ---- HPACK ---- */

/* RFC 7541 5.1. Returns SIZE_MAX if the integer is incomplete or very large. */
static size_t
read_integer(const struct gs_buf *in, size_t *at, uint8_t mask)
{
    size_t value = *at < in->len ? (size_t)(in->ptr[(*at)++] & mask) : SIZE_MAX;

    if (value != mask)
        return value;
    for (unsigned shift = 0; shift < 28 && *at < in->len; shift += 7) {
        uint8_t byte = (uint8_t)in->ptr[(*at)++];

        value += (size_t)(byte & 0x7f) << shift;
        if (byte < 0x80)
            return value;
    }
    return SIZE_MAX;
}

/* Moves *at past a string, after shortening it if necessary. A malformed one is left to nghttp2. */
static void
pass_string(struct gs_buf *in, size_t *at)
{
    /* This is the HPACK encoding of the length H2_BLOCK_STRING_MAX. */
    static const uint8_t longest[] = { 0x7f, 0x81, 0xff, 0x03 };
    size_t start = *at, len = read_integer(in, at, 0x7f), end = *at + len;

    if (len > in->len - *at) {
        *at = in->len;
    } else if (len <= H2_BLOCK_STRING_MAX) {
        *at = end;
    } else {
        memcpy(in->ptr + start, longest, sizeof(longest));
        memset(in->ptr + start + sizeof(longest), 'x', H2_BLOCK_STRING_MAX);
        *at = start + sizeof(longest) + H2_BLOCK_STRING_MAX;
        memmove(in->ptr + *at, in->ptr + end, in->len - end);
        in->len -= end - *at;
    }
}

/* Returns the bits of a field's first byte that belong to its integer. */
static uint8_t
prefix_mask(uint8_t first)
{
    if (first >= 0x80)
        return 0x7f;
    if (first >= 0x40)
        return 0x3f;
    if (first >= 0x20)
        return 0x1f;
    return 0x0f;
}

/* Walks through the fields of a block (RFC 7541 6), and shortens each string that is too long. */
static void
shorten_strings(struct gs_buf *in)
{
    for (size_t at = 0; at < in->len;) {
        uint8_t first = (uint8_t)in->ptr[at];
        uint8_t mask = prefix_mask(first);
        size_t name_index = read_integer(in, &at, mask);

        if (mask == 0x7f || mask == 0x1f) /* an indexed field, or the size of the table */
            continue;
        if (name_index == 0)
            pass_string(in, &at);
        pass_string(in, &at);
    }
}

/* ---- frames ---- */

static uint32_t
length_of(const uint8_t *h)
{
    return (uint32_t)(h[0] << 16 | h[1] << 8 | h[2]);
}

static bool
begins_block(const uint8_t *h)
{
    return h[AT_TYPE] == HEADERS && !(h[AT_FLAGS] & END_HEADERS);
}

static void
put_header(const struct h2_block *b, size_t len, uint8_t flags, h2_block_cb out, void *arg)
{
    uint8_t h[HEADER_BYTES] = { 0, (uint8_t)(len >> 8), (uint8_t)len, b->header[AT_TYPE], flags };

    memcpy(h + AT_FLAGS + 1, b->header + AT_FLAGS + 1, sizeof(b->stream_id));
    out(gs_slice(h, sizeof(h)), arg);
}

/* Handles the complete header of a frame. When a block begins, an empty HEADERS frame is passed on
 * at once, so that the timeout for a head applies while the block is collected. */
static bool
begin_frame(struct h2_block *b, h2_block_cb out, void *arg)
{
    const uint8_t *h = b->header;
    uint32_t stream_id = (uint32_t)(h[5] & 0x7f) << 24 | length_of(h + 6);

    b->left = length_of(h);
    if (b->frames == 0 && !begins_block(h)) {
        out(gs_slice(h, HEADER_BYTES), arg);
        return true;
    }
    if (b->frames++ == 0) {
        b->stream_id = stream_id;
        gs_buf_init(&b->fields, H2_BLOCK_FRAMES_MAX * H2_FRAME_BYTES);
        put_header(b, 0, h[AT_FLAGS] & END_STREAM, out, arg);
    } else if (h[AT_TYPE] != CONTINUATION || stream_id != b->stream_id) {
        return false;
    }
    return b->left <= H2_FRAME_BYTES && b->frames <= H2_BLOCK_FRAMES_MAX;
}

/* Removes the padding and the priority from the payload of a HEADERS frame, which leaves only the
 * fields (RFC 9113 6.2). */
static bool
strip(struct gs_buf *payload, uint8_t flags)
{
    size_t before = (flags & PADDED ? 1u : 0) + (flags & PRIORITY ? PRIORITY_BYTES : 0);
    size_t after = (flags & PADDED) && payload->len > 0 ? (uint8_t)payload->ptr[0] : 0;

    if (before + after > payload->len)
        return false;
    payload->len -= after;
    if (before > 0)
        gs_buf_consume(payload, before);
    return true;
}

static bool
end_frame(struct h2_block *b, h2_block_cb out, void *arg)
{
    size_t at = 0;

    b->header_bytes = 0;
    if (b->frames == 1)
        return strip(&b->fields, b->header[AT_FLAGS]);
    if (b->frames == 0 || !(b->header[AT_FLAGS] & END_HEADERS))
        return true;
    shorten_strings(&b->fields);
    do {
        size_t len = b->fields.len - at < H2_FRAME_BYTES ? b->fields.len - at : H2_FRAME_BYTES;

        put_header(b, len, at + len == b->fields.len ? END_HEADERS : 0, out, arg);
        if (len > 0)
            out(gs_slice(b->fields.ptr + at, len), arg);
        at += len;
    } while (at < b->fields.len);
    gs_buf_fini(&b->fields);
    b->frames = 0;
    return true;
}

/* Returns the size of the complete frames at the start of the input that can be passed on
 * unchanged. */
static size_t
usual_bytes(struct gs_slice bytes)
{
    const uint8_t *p = (const uint8_t *)bytes.ptr;
    size_t at = 0;

    while (at + HEADER_BYTES <= bytes.len && !begins_block(p + at) &&
           at + HEADER_BYTES + length_of(p + at) <= bytes.len)
        at += HEADER_BYTES + length_of(p + at);
    return at;
}

bool
h2_block_feed(struct h2_block *b, struct gs_slice bytes, h2_block_cb out, void *arg)
{
    for (size_t n; bytes.len > 0; bytes = gs_slice_from(bytes, n)) {
        if (b->header_bytes == 0 && b->frames == 0 && (n = usual_bytes(bytes)) > 0) {
            out(gs_slice_head(bytes, n), arg);
        } else if (b->header_bytes < HEADER_BYTES) {
            n = 1;
            b->header[b->header_bytes++] = (uint8_t)bytes.ptr[0];
            if (b->header_bytes == HEADER_BYTES && !begin_frame(b, out, arg))
                return false;
        } else {
            n = bytes.len < b->left ? bytes.len : b->left;
            b->left -= (uint32_t)n;
            if (b->frames == 0)
                out(gs_slice_head(bytes, n), arg);
            else if (gs_buf_put(&b->fields, bytes.ptr, n) != GS_E_OK)
                return false;
        }
        if (b->header_bytes == HEADER_BYTES && b->left == 0 && !end_frame(b, out, arg))
            return false;
    }
    return true;
}
