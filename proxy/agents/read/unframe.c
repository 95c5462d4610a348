/* unframe.c - reads the frames of WebSockets and of Amazon's event streams. Neither reader checks
 * what it does not need, such as checksums: the client gets the same bytes, and checks them. */
#include "proxy/agents/read/unframe.h"

#include <ctype.h>
#include <stdio.h>

#include <gossamer/base/check.h>
#include <gossamer/base/cursor.h>

/* ---- WebSockets ---- */

#define FINAL_BIT 0x80   /* in the first byte of a frame */
#define CONTROL_BIT 0x08 /* also in the first byte */
#define MASK_BIT 0x80    /* in the second byte */

/* Returns the size of the frame's extended length field, which follows its first two bytes. */
static size_t
length_bytes(const struct unframe_socket *f)
{
    unsigned length = f->head[1] & ~MASK_BIT;

    if (length == 126)
        return 2;
    return length == 127 ? 8 : 0;
}

static void
add_to_head(struct unframe_socket *f, uint8_t byte)
{
    f->head[f->head_len++] = byte;
    if (f->head_len < 2 || f->head_len < 2 + length_bytes(f) + (f->head[1] & MASK_BIT ? 4 : 0))
        return;
    f->left = length_bytes(f) > 0 ? gs_get_be((const char *)f->head + 2, length_bytes(f))
                                  : f->head[1] & ~MASK_BIT;
    f->head_len = f->mask_at = 0;
    f->in_payload = true;
}

enum unframe_piece
unframe_next(struct unframe_socket *f, struct gs_slice *bytes, struct gs_slice *payload)
{
    for (;;) {
        bool is_data = !(f->head[0] & CONTROL_BIT);

        if (f->in_payload && f->left == 0) {
            f->in_payload = false;
            if (is_data && (f->head[0] & FINAL_BIT)) {
                f->in_message = false;
                return UNFRAME_END;
            }
        } else if (bytes->len == 0) {
            return UNFRAME_MORE;
        } else if (f->in_payload) {
            *payload = gs_slice_head(*bytes, bytes->len < f->left ? bytes->len : (size_t)f->left);
            *bytes = gs_slice_from(*bytes, payload->len);
            f->left -= payload->len;
            if (is_data)
                return UNFRAME_DATA;
        } else if (unframe_is_between(f) && !(bytes->ptr[0] & CONTROL_BIT)) {
            f->in_message = true;
            return UNFRAME_BEGIN;
        } else {
            add_to_head(f, (uint8_t)bytes->ptr[0]);
            *bytes = gs_slice_from(*bytes, 1);
        }
    }
}

void
unframe_unmask(struct unframe_socket *f, struct gs_slice payload, char *out)
{
    const uint8_t *mask = f->head + 2 + length_bytes(f);

    for (size_t i = 0; i < payload.len; i++)
        out[i] = (char)(payload.ptr[i] ^ (f->head[1] & MASK_BIT ? mask[f->mask_at++ % 4] : 0));
}

bool
unframe_is_between(const struct unframe_socket *f)
{
    return !f->in_message && !f->in_payload && f->head_len == 0;
}

/* ---- Amazon's event streams ----
 *
 *     length:u32 | length of the headers:u32 | checksum:u32 | headers | payload | checksum:u32 */

#define PRELUDE_BYTES 12
#define CHECKSUM_BYTES 4
#define WRAPPER "\"bytes\":\""
/* `matched` has this value once all of WRAPPER has been read, and base64 follows. */
#define IN_BASE64 (sizeof(WRAPPER) - 1)

/* Returns the next byte of the wrapped document, or -1 if c does not complete one. */
static int
unwrap(struct unframe_aws *f, char c)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    const char *digit;

    if (f->matched < IN_BASE64) {
        if (c != ' ')
            f->matched = c == WRAPPER[f->matched] ? f->matched + 1 : c == '"';
        return -1;
    }
    if (c == '"')
        f->matched = f->bit_count = 0;
    digit = memchr(digits, c, sizeof(digits) - 1);
    if (!digit)
        return -1;
    f->bits = f->bits << 6 | (uint32_t)(digit - digits);
    if ((f->bit_count += 6) < 8)
        return -1;
    f->bit_count -= 8;
    return (uint8_t)(f->bits >> f->bit_count);
}

static size_t
feed_payload(struct unframe_aws *f, struct tokens *t, struct gs_slice bytes)
{
    size_t events = 0, len = 0;
    char plain[256];

    if (!f->is_wrapped)
        return tokens_feed(t, bytes);
    for (size_t i = 0; i < bytes.len; i++) {
        int byte = unwrap(f, bytes.ptr[i]);

        if (byte >= 0)
            plain[len++] = (char)byte;
        if (len == sizeof(plain) || i + 1 == bytes.len) {
            events += tokens_feed(t, gs_slice(plain, len));
            len = 0;
        }
    }
    return events;
}

static void
begin_part(struct unframe_header *h, unsigned part, unsigned bytes)
{
    h->part = bytes > 0 ? part : HEADER_NAME_LENGTH;
    h->left = (uint16_t)bytes;
}

/* A header is name length:u8 | name | type:u8 | value. A string or an array of bytes begins with
 * its length:u16. The value of each other type has a fixed size. */
static void
feed_header(struct unframe_aws *f, uint8_t byte)
{
    static const uint8_t value_bytes[] = { 0, 0, 1, 2, 4, 8, [8] = 8, 16 };
    struct unframe_header *h = &f->header;

    switch (h->part) {
    case HEADER_NAME_LENGTH:
        *h = (struct unframe_header){ byte > 0 ? HEADER_NAME : HEADER_TYPE, byte };
        break;
    case HEADER_NAME:
        if (h->name_len < sizeof(h->name))
            h->name[h->name_len++] = (char)byte;
        h->part = --h->left > 0 ? HEADER_NAME : HEADER_TYPE;
        break;
    case HEADER_TYPE:
        if (byte == 6 || byte == 7)
            begin_part(h, HEADER_LENGTH, 2);
        else
            begin_part(h, HEADER_VALUE, byte < sizeof(value_bytes) ? value_bytes[byte] : 0);
        break;
    case HEADER_LENGTH:
        h->value_len = (uint16_t)(h->value_len << 8 | byte);
        if (--h->left == 0)
            begin_part(h, HEADER_VALUE, h->value_len);
        break;
    case HEADER_VALUE:
        if (f->code_len < sizeof(f->code) &&
            gs_slice_among(gs_slice(h->name, h->name_len), ":exception-type :error-code"))
            f->code[f->code_len++] = (char)(isalnum(byte) ? byte : '_');
        begin_part(h, HEADER_VALUE, h->left - 1U);
        break;
    }
}

struct gs_slice
unframe_aws_error(const struct unframe_aws *f, struct gs_slice body,
                  char out[static UNFRAME_ERROR_BYTES])
{
    if (!f || !f->has_failed)
        return body;
    (void)snprintf(out, UNFRAME_ERROR_BYTES, "{\"error\":{\"code\":\"%.*s\"}}",
                   (int)GS_MIN((size_t)f->code_len, sizeof(f->code)), f->code);
    return gs_slice_str(out);
}

size_t
unframe_feed_aws(struct unframe_aws *f, struct tokens *t, struct gs_slice bytes)
{
    size_t events = 0;

    while (bytes.len > 0 && !f->has_failed) {
        uint64_t end = gs_get_be((const char *)f->prelude, 4);
        uint64_t payload = PRELUDE_BYTES + gs_get_be((const char *)f->prelude + 4, 4);
        bool in_payload = f->at >= payload && (uint64_t)f->at + CHECKSUM_BYTES < end;
        size_t len = 1;

        if (f->at < sizeof(f->prelude)) {
            f->prelude[f->at] = (uint8_t)bytes.ptr[0];
        } else if (f->at >= end) {
            *f = (struct unframe_aws){ f->is_wrapped };
            continue;
        } else if (f->at >= payload) {
            len = GS_MIN(end - (in_payload ? CHECKSUM_BYTES : 0) - f->at, (uint64_t)bytes.len);
        } else if (f->at >= PRELUDE_BYTES) {
            feed_header(f, (uint8_t)bytes.ptr[0]);
        }
        if (in_payload && f->code_len == 0)
            events += feed_payload(f, t, gs_slice_head(bytes, len));
        f->at += (uint32_t)len;
        if (f->code_len > 0 && f->at == end)
            f->has_failed = t->has_error = true;
        bytes = gs_slice_from(bytes, len);
    }
    return events;
}
