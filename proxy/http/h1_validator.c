/* h1_validator.c - checks the syntax of heads and chunked bodies (RFC 9112).
 *
 *   request   BLANK* METHOD ' ' TARGET ' ' VERSION CR LF   (FIELD)* CR LF
 *   response  VERSION ' ' STATUS [' ' PHRASE] CR LF        (FIELD)* CR LF
 *   chunks    (SIZE [EXT] CR LF DATA CR LF)* 0 [EXT] CR LF (FIELD)* CR LF
 *
 * All state between two bytes is in the struct, so the result does not depend on how the input is
 * split. Whole fields, values and data are skipped in runs; the rest is checked byte by byte. */
#include "proxy/http/h1_validator.h"

#include <endian.h>
#include <stdio.h>
#ifdef __SSE2__
#include <emmintrin.h>
#endif

#include <gossamer/base/contain.h>
#include <gossamer/head.h>
#include <gossamer/limits/http.h>

enum validator_state {
    G_START,
    G_START_LF, /* after the CR of a blank line */
    G_METHOD,
    G_TARGET,
    G_VERSION, /* "HTTP/d.d"; g->digits counts its bytes */
    G_STATUS,
    G_PHRASE,
    G_LINE_LF,
    G_FIELD_START,
    G_NAME,
    G_VALUE,
    G_FIELD_LF,
    G_END_LF, /* the LF of the last line */
    G_CHUNK_SIZE,
    G_CHUNK_BLANKS, /* after the size; some servers pad it */
    G_CHUNK_EXT,
    G_CHUNK_LF,
    G_CHUNK_DATA,
    G_CHUNK_DATA_CR,
    G_CHUNK_DATA_LF,
    G_DONE,
};

static const unsigned char token_char[256] = {
    ['!'] = 1, ['#'] = 1, ['$'] = 1, ['%'] = 1,         ['&'] = 1,         ['\''] = 1,
    ['*'] = 1, ['+'] = 1, ['-'] = 1, ['.'] = 1,         ['^'] = 1,         ['_'] = 1,
    ['`'] = 1, ['|'] = 1, ['~'] = 1, ['0' ... '9'] = 1, ['a' ... 'z'] = 1, ['A' ... 'Z'] = 1,
};

static enum reason
reject(const struct h1_validator *v, struct gs_why *why, enum reason r, const char *text)
{
    snprintf(why->text, sizeof(why->text), "%s", text);
    if (!v->responses)
        return r;
    return r == REASON_HEAD_TOO_LARGE || r == REASON_LINE_TOO_LONG ? REASON_UPSTREAM_HEAD_LARGE
                                                                   : REASON_UPSTREAM_HEAD;
}

void
h1_validator_init(struct h1_validator *v, bool responses)
{
    *v = (struct h1_validator){ .state = G_START, .responses = responses };
}

bool
h1_validator_in_first_line(const struct h1_validator *v)
{
    return v->state <= G_LINE_LF;
}

/* Number of bytes before the first control character other than tab. */
static size_t
text_run(const char *p, size_t len)
{
    size_t i = 0;

    for (; i + 8 <= len; i += 8) {
        uint64_t w;
        uint64_t low, del;

        memcpy(&w, p + i, 8);
        w = le64toh(w);
        /* Sets the top bit of each byte that is below 0x20. */
        low = (w - UINT64_C(0x2020202020202020)) & ~w;
        /* Turns each byte 0x7f (DEL) into 0, which the next line detects. */
        del = w ^ UINT64_C(0x7f7f7f7f7f7f7f7f);
        del = (del - UINT64_C(0x0101010101010101)) & ~del;
        low = (low | del) & UINT64_C(0x8080808080808080);
        if (low) { /* higher bits may be false matches, but the lowest one is exact */
            i += (size_t)__builtin_ctzll(low) / 8;
            break;
        }
    }
    for (; i < len; i++) {
        unsigned char c = (unsigned char)p[i];

        if ((c < 0x20 && c != '\t') || c == 0x7f)
            break;
    }
    GS_ASSERT(i <= len);
    return i;
}

#ifdef __SSE2__
static inline __m128i
is_between(__m128i v, char low, char high)
{
    v = _mm_sub_epi8(v, _mm_set1_epi8(low));
    return _mm_cmpeq_epi8(v, _mm_min_epu8(v, _mm_set1_epi8((char)(high - low))));
}

/* Like field_line(), for names of letters, digits and dashes, and values without a tab. */
static inline size_t
usual_field_line(const char *p, size_t len, size_t *colon)
{
    unsigned stops = 0;
    size_t i = 0;

    for (; stops == 0 && i + 16 <= len; i += 16) {
        __m128i v = _mm_loadu_si128((const void *)(p + i));

        stops = 0xffff ^ (unsigned)_mm_movemask_epi8(is_between(v | _mm_set1_epi8(32), 'a', 'z') |
                                                     is_between(v, '0', '9') |
                                                     _mm_cmpeq_epi8(v, _mm_set1_epi8('-')));
    }
    if (stops == 0 || (i -= 16 - (size_t)__builtin_ctz(stops)) == 0 || p[i] != ':')
        return 0;
    *colon = i;
    for (; i + 17 <= len; i += 16) {
        __m128i v = _mm_loadu_si128((const void *)(p + i));

        stops = (unsigned)_mm_movemask_epi8(is_between(v, 0, 0x1f) |
                                            _mm_cmpeq_epi8(v, _mm_set1_epi8(0x7f)));
        if (stops != 0) {
            i += (size_t)__builtin_ctz(stops);
            return memcmp(p + i, "\r\n", 2) == 0 ? i + 2 : 0;
        }
    }
    return 0;
}
#endif

/* Returns the length of a complete, valid field line, and sets *colon to the index of its colon.
 * Returns 0 for anything else, which head_byte() must then check. */
static inline size_t
field_line(const char *p, size_t len, size_t *colon)
{
    size_t i = 0;

#ifdef __SSE2__
    if ((i = usual_field_line(p, len, colon)) > 0)
        return i;
#endif
    while (i + 4 <= len && (token_char[(uint8_t)p[i]] & token_char[(uint8_t)p[i + 1]] &
                            token_char[(uint8_t)p[i + 2]] & token_char[(uint8_t)p[i + 3]]))
        i += 4;
    while (i < len && token_char[(uint8_t)p[i]])
        i++;
    if (i == 0 || i == len || p[i] != ':')
        return 0;
    *colon = i;
    i += text_run(p + i, len - i);
    return len - i >= 2 && p[i] == '\r' && p[i + 1] == '\n' ? i + 2 : 0;
}

/* Returns the number of bytes in the complete, valid field lines at the start. */
static size_t
fields_run(const char *p, size_t len)
{
    size_t at = 0, line, colon;

    while ((line = field_line(p + at, len - at, &colon)) > 0)
        at += line;
    return at;
}

size_t
h1_validator_fields(struct h1_validator *v, struct gs_slice bytes, struct field *out, size_t *count)
{
    size_t at = 0, n = 0, line, colon;

    if (v->state != G_FIELD_START)
        return 0;
    for (; n < HEAD_FIELDS_MAX && (line = field_line(bytes.ptr + at, bytes.len - at, &colon));
         at += line)
        out[n++] = (struct field){ { bytes.ptr + at, colon },
                                   { bytes.ptr + at + colon + 1, line - colon - 3 } };
    if (bytes.len - at < 2 || bytes.ptr[at] != '\r' || bytes.ptr[at + 1] != '\n' ||
        v->head_bytes + at + 2 > HEAD_BYTES_MAX)
        return 0;
    v->head_bytes += (uint32_t)at + 2;
    v->state = G_DONE;
    *count = n;
    return at + 2;
}

static bool
head_has_room(struct h1_validator *v, size_t bytes)
{
    v->head_bytes += (uint32_t)bytes;
    return v->head_bytes <= HEAD_BYTES_MAX;
}

/* One byte of "HTTP/d.d". */
static enum reason
version_byte(struct h1_validator *v, char c, struct gs_why *why)
{
    static const char shape[] = "HTTP/0.0";
    unsigned at = v->digits++;

    GS_ASSERT(at < sizeof(shape) - 1); /* version_state() handles the next byte */
    if (at == 5 || at == 7) {
        if (c < '0' || c > '9')
            return reject(v, why, REASON_BAD_HEAD, "malformed HTTP version");
        if (at == 5 && c != '1')
            return reject(v, why, REASON_HTTP_VERSION, "HTTP version is not 1.x");
        v->minor = (uint8_t)(c - '0');
        return REASON_NONE;
    }
    if (c != shape[at])
        return reject(v, why, REASON_BAD_HEAD, "malformed HTTP version");
    return REASON_NONE;
}

/* Returns a hint for a response that does not begin with "HTTP/". A TLS server begins with an alert
 * (0x15), and an HTTP/2 server with the length of a short frame (0). */
static const char *
other_protocol(char first)
{
    if (first == 0x15)
        return "the server expects TLS, not the protocol http";
    return first == 0 ? "if the server speaks HTTP/2, give it protocol: http2"
                      : "if the server does not speak HTTP, give it protocol: tcp";
}

static enum reason
start_byte(struct h1_validator *v, char c, struct gs_why *why)
{
    if (c == '\r') {
        if (v->responses || v->blank_lines++ >= HEAD_BLANK_LINES_MAX)
            return reject(v, why, REASON_BAD_HEAD, "blank lines before the first line");
        v->state = G_START_LF;
        return REASON_NONE;
    }
    v->line_bytes = 0;
    v->digits = 0;
    if (v->responses) {
        v->state = G_VERSION;
        return c == 'H' ? version_byte(v, c, why)
                        : reject(v, why, REASON_BAD_HEAD, other_protocol(c));
    }
    if (c == 0x16) /* the first byte of TLS */
        return reject(v, why, REASON_NOT_HTTP, "use http:// instead of https://");
    if (!token_char[(unsigned char)c])
        return reject(v, why, REASON_BAD_HEAD, "the request does not start with a method");
    v->state = G_METHOD;
    return REASON_NONE;
}

static enum reason
method_byte(struct h1_validator *v, char c, struct gs_why *why)
{
    if (c == ' ') {
        v->state = G_TARGET;
        v->has_target = false;
    } else if (!token_char[(unsigned char)c]) {
        return reject(v, why, REASON_BAD_HEAD, "the method is not a token");
    }
    return REASON_NONE;
}

/* Bytes above 0x7f are allowed, because clients send UTF-8 unescaped. */
static bool
is_target_char(char c)
{
    return (unsigned char)c > 0x20 && c != 0x7f && c != '#';
}

static enum reason
target_byte(struct h1_validator *v, char c, struct gs_why *why)
{
    if (c == ' ') {
        if (!v->has_target)
            return reject(v, why, REASON_BAD_HEAD, "two spaces in the request line");
        v->state = G_VERSION;
        v->digits = 0;
        return REASON_NONE;
    }
    if (c == '\r' && v->has_target)
        return reject(v, why, REASON_HTTP_VERSION, "no HTTP version in the request line");
    if (!is_target_char(c))
        return reject(v, why, REASON_BAD_HEAD, "invalid byte in the request target");
    v->has_target = true;
    return REASON_NONE;
}

static enum reason
version_state(struct h1_validator *v, char c, struct gs_why *why)
{
    if (v->digits < 8)
        return version_byte(v, c, why);
    if (v->responses && c == ' ') {
        v->state = G_STATUS;
        v->digits = 0;
        return REASON_NONE;
    }
    if (!v->responses && c == '\r') {
        v->state = G_LINE_LF;
        return REASON_NONE;
    }
    return reject(v, why, REASON_BAD_HEAD, "malformed first line");
}

static enum reason
status_byte(struct h1_validator *v, char c, struct gs_why *why)
{
    GS_ASSERT(v->responses);
    if (v->digits < 3) {
        if (c < '0' || c > '9' || (v->digits == 0 && c == '0'))
            return reject(v, why, REASON_BAD_HEAD, "status is not a number from 100 to 999");
        v->digits++;
        return REASON_NONE;
    }
    if (c == ' ')
        v->state = G_PHRASE;
    else if (c == '\r')
        v->state = G_LINE_LF;
    else
        return reject(v, why, REASON_BAD_HEAD, "status is not a number from 100 to 999");
    return REASON_NONE;
}

static enum reason
field_start_byte(struct h1_validator *v, char c, struct gs_why *why)
{
    if (c == '\r') {
        v->state = G_END_LF;
        return REASON_NONE;
    }
    if (c == ' ' || c == '\t')
        return reject(v, why, REASON_BAD_HEAD, "folded header line");
    if (!token_char[(unsigned char)c])
        return reject(v, why, REASON_BAD_HEAD, "malformed field name");
    v->state = G_NAME;
    return REASON_NONE;
}

static enum reason
name_byte(struct h1_validator *v, char c, struct gs_why *why)
{
    if (c == ':')
        v->state = G_VALUE;
    else if (!token_char[(unsigned char)c])
        return reject(v, why, REASON_BAD_HEAD, "malformed field name");
    return REASON_NONE;
}

static enum reason
need_lf(struct h1_validator *v, char c, unsigned next, struct gs_why *why)
{
    if (c != '\n')
        return reject(v, why, REASON_BAD_HEAD, "CR without LF");
    v->state = (uint8_t)next;
    return REASON_NONE;
}

/* Check a byte of a head or of trailers. */
static enum reason
head_byte(struct h1_validator *v, char c, struct gs_why *why)
{
    switch ((enum validator_state)v->state) {
    case G_START:
        return start_byte(v, c, why);
    case G_START_LF:
        return need_lf(v, c, G_START, why);
    case G_METHOD:
        return method_byte(v, c, why);
    case G_TARGET:
        return target_byte(v, c, why);
    case G_VERSION:
        return version_state(v, c, why);
    case G_STATUS:
        return status_byte(v, c, why);
    case G_PHRASE:
    case G_VALUE:
        if (c != '\r')
            return reject(v, why, REASON_BAD_HEAD,
                          c == '\n' ? "LF without CR" : "control character in a line");
        v->state = v->state == G_PHRASE ? G_LINE_LF : G_FIELD_LF;
        return REASON_NONE;
    case G_LINE_LF:
        return need_lf(v, c, G_FIELD_START, why);
    case G_FIELD_START:
        return field_start_byte(v, c, why);
    case G_NAME:
        return name_byte(v, c, why);
    case G_FIELD_LF:
        return need_lf(v, c, G_FIELD_START, why);
    case G_END_LF:
        return need_lf(v, c, G_DONE, why);
    default:
        GS_UNREACHABLE("validator state");
    }
}

static bool
in_run(const struct h1_validator *v)
{
    return v->state == G_VALUE || v->state == G_PHRASE;
}

static enum reason
check_line(struct h1_validator *v, size_t bytes, struct gs_why *why)
{
    if (!h1_validator_in_first_line(v))
        return REASON_NONE;
    v->line_bytes += (uint32_t)bytes;
    if (v->line_bytes > HEAD_LINE_MAX)
        return reject(v, why, REASON_LINE_TOO_LONG, "the request line is too long");
    return REASON_NONE;
}

/* Skips the rest of "HTTP/1.1", and returns the number of bytes. Returns 0 if the version is
 * another one, or has not arrived completely. */
static size_t
version_run(struct h1_validator *v, const char *p, size_t len)
{
    size_t rest = 8 - (size_t)v->digits;

    if (len < rest || memcmp(p, &"HTTP/1.1"[v->digits], rest) != 0)
        return 0;
    v->digits = 8;
    v->minor = 1;
    return rest;
}

/* Returns the length of the first line with its CR LF, if that is a complete HTTP/1.1 request line
 * or "HTTP/1.1 200 OK". Otherwise returns 0. */
static size_t
common_line(const struct h1_validator *v, const char *p, size_t len)
{
    size_t i = 0, target;

    len = len < HEAD_LINE_MAX ? len : HEAD_LINE_MAX;
    if (v->responses)
        return len >= 17 && memcmp(p, "HTTP/1.1 200 OK\r\n", 17) == 0 ? 17 : 0;
    while (i < len && token_char[(uint8_t)p[i]])
        i++;
    if (i == 0 || i == len || p[i] != ' ')
        return 0;
    for (target = ++i; i < len && is_target_char(p[i]);)
        i++;
    return i > target && len - i >= 11 && memcmp(p + i, " HTTP/1.1\r\n", 11) == 0 ? i + 11 : 0;
}

enum reason
h1_validator_head(struct h1_validator *v, struct gs_slice bytes, size_t *used, bool *done,
                  size_t *patch, struct gs_why *why)
{
    size_t i = 0;
    enum reason r = REASON_NONE;

    *patch = SIZE_MAX;
    *done = false;
    if (v->head_bytes == 0 && (*used = common_line(v, bytes.ptr, bytes.len)) > 0) {
        v->state = G_FIELD_START;
        v->minor = 1;
        v->head_bytes = (uint32_t)*used;
        return REASON_NONE;
    }
    while (i < bytes.len && r == REASON_NONE && v->state != G_DONE) {
        size_t from = i;
        bool version = v->state == G_VERSION && v->digits == 7;
        bool first_line = v->state == G_LINE_LF;

        if (in_run(v))
            i += text_run(bytes.ptr + i, bytes.len - i);
        else if (v->state == G_FIELD_START)
            i += fields_run(bytes.ptr + i, bytes.len - i);
        else if (v->state == G_VERSION && v->digits <= 1)
            i += version_run(v, bytes.ptr + i, bytes.len - i);
        if (i < bytes.len) {
            r = head_byte(v, bytes.ptr[i], why);
            if (version && v->minor > 1)
                *patch = i;
            i++;
        }
        if (r == REASON_NONE)
            r = check_line(v, i - from, why);
        if (r == REASON_NONE && !head_has_room(v, i - from))
            r = reject(v, why, REASON_HEAD_TOO_LARGE, "the head is too large");
        if (first_line)
            break;
    }
    GS_ASSERT(i <= bytes.len);
    GS_ASSERT(*patch == SIZE_MAX || *patch < i);
    *used = i;
    *done = v->state == G_DONE;
    return r;
}

/* ---- chunked bodies ---- */

void
h1_validator_start_chunks(struct h1_validator *v)
{
    GS_ASSERT(v->state == G_DONE); /* the head is complete */
    v->state = G_CHUNK_SIZE;
    v->digits = 0;
    v->left = 0;
    v->ext_bytes = 0;
    v->head_bytes = 0; /* now counts the bytes of trailers */
}

static enum reason
reject_chunk(const struct h1_validator *v, struct gs_why *why, const char *text)
{
    snprintf(why->text, sizeof(why->text), "%s", text);
    return v->responses ? REASON_UPSTREAM_FRAMING : REASON_BAD_FRAMING;
}

/* Blanks after a chunk size are allowed only in responses. In a request, the application might read
 * them differently from us. */
static bool
is_chunk_blank(const struct h1_validator *v, char c)
{
    return v->responses && (c == ' ' || c == '\t');
}

static enum reason
chunk_size_byte(struct h1_validator *v, char c, struct gs_why *why)
{
    int digit = gs_hex_value(c);

    if (digit >= 0) {
        if (v->digits++ >= CHUNK_SIZE_DIGITS_MAX || v->left > (UINT64_MAX >> 5))
            return reject_chunk(v, why, "chunk size too long");
        v->left = v->left * 16 + (uint64_t)digit;
        return REASON_NONE;
    }
    if (v->digits == 0)
        return reject_chunk(v, why, "chunk size is not hexadecimal");
    if (c == '\r')
        v->state = G_CHUNK_LF;
    else if (c == ';')
        v->state = G_CHUNK_EXT;
    else if (is_chunk_blank(v, c))
        v->state = G_CHUNK_BLANKS;
    else
        return reject_chunk(v, why, "chunk size is not hexadecimal");
    return REASON_NONE;
}

static enum reason
chunk_blank_byte(struct h1_validator *v, char c, struct gs_why *why)
{
    if (++v->ext_bytes > CHUNK_EXT_BYTES_MAX)
        return reject_chunk(v, why, "chunk extensions are too long");
    if (c == '\r')
        v->state = G_CHUNK_LF;
    else if (c == ';')
        v->state = G_CHUNK_EXT;
    else if (!is_chunk_blank(v, c))
        return reject_chunk(v, why, "bytes after a chunk size");
    return REASON_NONE;
}

static enum reason
chunk_ext_byte(struct h1_validator *v, char c, struct gs_why *why)
{
    if (c == '\r') {
        v->state = G_CHUNK_LF;
        return REASON_NONE;
    }
    if (((unsigned char)c < 0x20 && c != '\t') || c == 0x7f)
        return reject_chunk(v, why, "control character in a chunk extension");
    if (++v->ext_bytes > CHUNK_EXT_BYTES_MAX)
        return reject_chunk(v, why, "chunk extensions are too long");
    return REASON_NONE;
}

static enum reason
chunk_lf_byte(struct h1_validator *v, char c, struct gs_why *why)
{
    if (c != '\n')
        return reject_chunk(v, why, "CR without LF in a chunk line");
    v->state = v->left > 0 ? G_CHUNK_DATA : G_FIELD_START;
    return REASON_NONE;
}

static enum reason
chunk_byte(struct h1_validator *v, char c, struct gs_why *why)
{
    enum reason r;

    switch ((enum validator_state)v->state) {
    case G_CHUNK_SIZE:
        return chunk_size_byte(v, c, why);
    case G_CHUNK_BLANKS:
        return chunk_blank_byte(v, c, why);
    case G_CHUNK_EXT:
        return chunk_ext_byte(v, c, why);
    case G_CHUNK_LF:
        return chunk_lf_byte(v, c, why);
    case G_CHUNK_DATA_CR:
        v->state = G_CHUNK_DATA_LF;
        return c == '\r' ? REASON_NONE : reject_chunk(v, why, "bytes after chunk data");
    case G_CHUNK_DATA_LF:
        v->state = G_CHUNK_SIZE;
        v->digits = 0;
        return c == '\n' ? REASON_NONE : reject_chunk(v, why, "bytes after chunk data");
    default:                      /* trailers */
        r = head_byte(v, c, why); /* fills why */
        if (r != REASON_NONE)
            return v->responses ? REASON_UPSTREAM_FRAMING : REASON_BAD_FRAMING;
        if (++v->head_bytes > TRAILER_BYTES_MAX)
            return reject_chunk(v, why, "trailers are too large");
        return REASON_NONE;
    }
}

/* Classifies the next byte of a chunked body as framing or data, a chunk extension, or trailers. */
static enum h1_run
run_of(const struct h1_validator *v, char c)
{
    switch ((enum validator_state)v->state) {
    case G_CHUNK_SIZE:
        return c == ';' || is_chunk_blank(v, c) ? H1_RUN_EXTENSION : H1_RUN_FRAMING;
    case G_CHUNK_BLANKS:
    case G_CHUNK_EXT:
        return c == '\r' ? H1_RUN_FRAMING : H1_RUN_EXTENSION;
    case G_CHUNK_LF:
    case G_CHUNK_DATA:
    case G_CHUNK_DATA_CR:
    case G_CHUNK_DATA_LF:
        return H1_RUN_FRAMING;
    default:
        return H1_RUN_TRAILERS;
    }
}

/* Skip bytes that need no check, or only one for control characters. Returns their number. */
static size_t
skip_run(struct h1_validator *v, const char *p, size_t len)
{
    size_t n;

    if (v->state == G_CHUNK_DATA) {
        GS_ASSERT(v->left > 0);
        n = len < v->left ? len : (size_t)v->left;
        v->left -= n;
        if (v->left == 0)
            v->state = G_CHUNK_DATA_CR;
        return n;
    }
    if (!in_run(v))
        return 0;
    n = text_run(p, len);
    v->head_bytes += (uint32_t)n;
    return n;
}

enum reason
h1_validator_chunks(struct h1_validator *v, struct gs_slice bytes, size_t *used, enum h1_run *run,
                    bool *done, struct gs_why *why)
{
    size_t i = 0;
    enum reason r = REASON_NONE;

    GS_ASSERT(bytes.len > 0);
    *run = run_of(v, bytes.ptr[0]);
    while (i < bytes.len && r == REASON_NONE && v->state != G_DONE &&
           run_of(v, bytes.ptr[i]) == *run) {
        size_t skipped = skip_run(v, bytes.ptr + i, bytes.len - i);

        i += skipped;
        if (skipped == 0)
            r = chunk_byte(v, bytes.ptr[i++], why);
    }
    if (r == REASON_NONE && v->head_bytes > TRAILER_BYTES_MAX)
        r = reject_chunk(v, why, "trailers are too large");
    if (!GS_HOLDS(i > 0)) /* without progress, the caller would loop forever */
        r = reject(v, why, REASON_OWN_FAULT, "the parser is stuck");
    GS_ASSERT(i <= bytes.len);
    *used = i;
    *done = v->state == G_DONE;
    return r;
}
