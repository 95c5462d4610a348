/* json_lexer.c - the parts of the lexer that are not inline. */
#include <gossamer/base/json_lexer.h>

#include <stdlib.h>

#include <gossamer/base/check.h>

#include "mesh/base/json/json_blocks.h"

/* Wider vectors gain little on a short piece. So the tests also run all kinds on one machine. */
#define AVX2_BYTES_MIN 160
#define AVX512_BYTES_MIN 640
#define LINE_WINDOW_BYTES 16384

const uint8_t json_lexer_kinds[UINT8_MAX + 1] = {
    [0 ... ' '] = LEX_BLANK, ['"'] = LEX_STRING, ['{'] = LEX_OPEN,  ['['] = LEX_OPEN,
    ['}'] = LEX_CLOSE,       [']'] = LEX_CLOSE,  [':'] = LEX_COLON, [','] = LEX_COMMA,
};

static const struct json_blocks *
blocks_for(ptrdiff_t bytes GS_UNUSED)
{
#ifdef __x86_64__
    if (bytes < AVX2_BYTES_MIN || !__builtin_cpu_supports("bmi") ||
        !__builtin_cpu_supports("pclmul"))
        return &json_blocks;
    /* Processors before VBMI2 lower their clock for AVX-512. */
    if (bytes >= AVX512_BYTES_MIN && __builtin_cpu_supports("avx512bw") &&
        __builtin_cpu_supports("avx512vbmi2"))
        return &json_blocks_avx512;
    if (__builtin_cpu_supports("avx2"))
        return &json_blocks_avx2;
#endif
    return &json_blocks;
}

const char *
json_lexer_pass_text(struct json_lexer *l, const char *p, const char *end)
{
    return blocks_for(end - p)->pass_text(l, p, end);
}

const char *
json_lexer_pass_skipped(struct json_lexer *l, const char *p, const char *end)
{
    return blocks_for(end - p)->pass_skipped(l, p, end);
}

void
json_lexer_skip_words(struct gs_slice *bytes)
{
    const char *p =
        blocks_for((ptrdiff_t)bytes->len)->pass_words(bytes->ptr, bytes->ptr + bytes->len);

    *bytes = gs_slice_from(*bytes, (size_t)(p - bytes->ptr));
}

/* Without the window, many lines that end with CR alone would take quadratic time. */
size_t
json_lexer_line_bytes(struct gs_slice bytes)
{
    size_t len = GS_MIN(bytes.len, (size_t)LINE_WINDOW_BYTES);
    const char *end = memchr(bytes.ptr, '\n', len) ?: bytes.ptr + len;

    end = memchr(bytes.ptr, '\r', (size_t)(end - bytes.ptr)) ?: end;
    return (size_t)(end - bytes.ptr);
}

/* ---- the text of tokens ---- */

struct gs_slice
json_lexer_collect(const struct json_token *t, char *room, size_t size, size_t *len)
{
    size_t at = t->is_first ? 0 : *len, more = GS_MIN(t->text.len, size - at);

    memcpy(room + at, t->text.ptr, more);
    *len = at + more;
    return gs_slice(room, *len);
}

struct gs_slice
json_lexer_unescape(struct gs_slice text, char *out)
{
    size_t len = 0;

    for (size_t i = 0; i < text.len; i++) {
        char c = text.ptr[i];

        if (i + 5 < text.len && memcmp(text.ptr + i, "\\u00", 4) == 0) {
            c = (char)strtoul((char[]){ text.ptr[i + 4], text.ptr[i + 5], '\0' }, NULL, 16);
            i += 5;
        } else if (c == '\\' && ++i < text.len && text.ptr[i] == '/') {
            c = '/';
        }
        out[len++] = c;
    }
    return gs_slice(out, len);
}
