/* message.c - reads one message: lines byte by byte, bodies in larger pieces. */
#include "tests/sim/path/message.h"

#include <gossamer/base/check.h>
#include <stdlib.h>

void
message_init(struct message *m, bool response, bool to_head)
{
    m->state = MESSAGE_HEAD;
    m->response = response;
    m->to_head = to_head;
    m->head_len = m->line_len = 0;
    m->status = m->interim = 0;
    m->left = m->length = m->trailer = m->grpc_status = 0;
    m->spoilt = false;
}

struct gs_slice
message_word(const struct message *m, unsigned n)
{
    struct gs_slice lines = gs_slice(m->head, m->head_len);
    struct gs_slice word = GS_SLICE_NONE;
    struct gs_slice rest;

    if (!gs_slice_cut(&lines, '\r', &rest))
        return word;
    for (unsigned i = 0; i <= n; i++) {
        if (!gs_slice_cut(&rest, ' ', &word))
            return GS_SLICE_NONE;
    }
    return word;
}

struct gs_slice
message_field(const struct message *m, const char *name)
{
    struct gs_slice rest = gs_slice(m->head, m->head_len);
    struct gs_slice line, key;

    while (gs_slice_cut(&rest, '\n', &line)) {
        if (gs_slice_cut(&line, ':', &key) && gs_slice_eq_nocase(key, gs_slice_str(name)) &&
            line.ptr)
            return gs_slice_trim(gs_slice_head(line, line.len > 0 ? line.len - 1 : 0));
    }
    return GS_SLICE_NONE;
}

uint64_t
message_number(const struct message *m, const char *name)
{
    uint64_t n;

    return gs_slice_to_u64(message_field(m, name), &n) ? n : 0;
}

static void
begin_body(struct message *m)
{
    struct gs_slice length = message_field(m, "content-length");
    bool none = m->to_head || m->status == 204 || m->status == 304;

    if (!none && gs_slice_eq(message_field(m, "transfer-encoding"), GS_SLICE("chunked")))
        m->state = MESSAGE_CHUNK;
    else if (!none && length.len > 0)
        m->state = gs_slice_to_u64(length, &m->left) ? MESSAGE_BODY : MESSAGE_WRONG;
    else
        m->state = m->response && !none ? MESSAGE_UNTIL_CLOSE : MESSAGE_WHOLE;
    if (m->state == MESSAGE_BODY && m->left == 0)
        m->state = MESSAGE_WHOLE;
}

static uint64_t message_key(const struct message *m);

static void
end_head(struct message *m)
{
    uint64_t status = 0;

    if (m->response) {
        if (!gs_slice_starts(gs_slice(m->head, m->head_len), GS_SLICE("HTTP/1.1 ")) ||
            !gs_slice_to_u64(message_word(m, 1), &status)) {
            m->state = MESSAGE_WRONG;
            return;
        }
        m->status = (unsigned)status;
    }
    if (m->response && status < 200) {
        m->interim++;
        m->head_len = 0;
        return;
    }
    m->key = message_key(m);
    begin_body(m);
}

static void
feed_head(struct message *m, char c)
{
    if (m->head_len == sizeof(m->head)) {
        m->state = MESSAGE_WRONG;
        return;
    }
    m->head[m->head_len++] = c;
    if (m->head_len >= 4 && memcmp(m->head + m->head_len - 4, "\r\n\r\n", 4) == 0)
        end_head(m);
}

static void
end_line(struct message *m)
{
    size_t len = m->line_len;

    m->line[len] = '\0';
    m->line_len = 0;
    switch (m->state) {
    case MESSAGE_CHUNK:
        m->left = strtoull(m->line, NULL, 16);
        m->state = m->left > 0 ? MESSAGE_BODY : MESSAGE_TRAILERS;
        break;
    case MESSAGE_CRLF:
        m->state = len == 0 ? MESSAGE_CHUNK : MESSAGE_WRONG;
        break;
    default:
        if (len == 0)
            m->state = MESSAGE_WHOLE;
        else if (strncmp(m->line, "x-sum: ", 7) == 0)
            m->trailer = strtoull(m->line + 7, NULL, 10);
        else if (strncmp(m->line, "grpc-status: ", 13) == 0)
            m->grpc_status = strtoull(m->line + 13, NULL, 10);
        break;
    }
}

static void
feed_line(struct message *m, char c)
{
    if (c == '\n' && m->line_len > 0 && m->line[m->line_len - 1] == '\r') {
        m->line_len--;
        end_line(m);
    } else if (m->line_len + 1 == sizeof(m->line)) {
        m->state = MESSAGE_WRONG;
    } else {
        m->line[m->line_len++] = c;
    }
}

static bool body_is(struct gs_slice bytes, uint64_t key, uint64_t at);

static size_t
feed_body(struct message *m, struct gs_slice bytes)
{
    size_t n = m->state == MESSAGE_BODY && bytes.len > m->left ? m->left : bytes.len;

    m->spoilt = m->spoilt || !body_is(gs_slice_head(bytes, n), m->key, m->length);
    m->length += n;
    if (m->state != MESSAGE_BODY)
        return n;
    m->left -= n;
    if (m->left == 0)
        m->state = message_field(m, "content-length").len > 0 ? MESSAGE_WHOLE : MESSAGE_CRLF;
    return n;
}

size_t
message_feed(struct message *m, struct gs_slice bytes)
{
    size_t at = 0;

    while (at < bytes.len && m->state < MESSAGE_WHOLE) {
        if (m->state == MESSAGE_BODY || m->state == MESSAGE_UNTIL_CLOSE)
            at += feed_body(m, gs_slice_from(bytes, at));
        else if (m->state == MESSAGE_HEAD)
            feed_head(m, bytes.ptr[at++]);
        else
            feed_line(m, bytes.ptr[at++]);
    }
    return at;
}

void
message_ended(struct message *m)
{
    if (m->state == MESSAGE_UNTIL_CLOSE)
        m->state = MESSAGE_WHOLE;
}

/* ---- bodies ---- */

#define PERIOD 4093 /* prime, so that no buffer size is a multiple */

/* Returns the bytes of the body of `key` from offset `at`. */
static const char *
piece_at(uint64_t key, uint64_t at, size_t *len)
{
    static char bytes[2 * PERIOD];

    for (uint32_t i = 0, x = 1; bytes[0] == 0 && i < PERIOD; i++) {
        x = x * 1103515245 + 12345;
        bytes[PERIOD - 1 - i] = bytes[2 * PERIOD - 1 - i] = (char)('!' + (x >> 16) % 90);
    }
    if (*len > PERIOD)
        *len = PERIOD;
    return &bytes[(key * 7919 + at) % PERIOD];
}

void
body_fill(char *out, size_t len, uint64_t key, uint64_t at)
{
    while (len > 0) {
        size_t n = len;
        const char *piece = piece_at(key, at, &n);

        memcpy(out, piece, n);
        out += n;
        at += n;
        len -= n;
    }
}

static bool
body_is(struct gs_slice bytes, uint64_t key, uint64_t at)
{
    while (bytes.len > 0) {
        size_t n = bytes.len;
        const char *piece = piece_at(key, at, &n);

        if (memcmp(bytes.ptr, piece, n) != 0)
            return false;
        bytes = gs_slice_from(bytes, n);
        at += n;
    }
    return true;
}

static uint64_t
message_key(const struct message *m)
{
    uint64_t call = message_number(m, "x-call");

    return m->response ? call * 8 + message_number(m, "x-arrival") : call * 8;
}
