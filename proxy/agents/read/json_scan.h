/* json_scan.h - skips or decodes the text of a JSON string, for the lexers of streamed bodies. */
#pragma once

#include <stdlib.h>

#include <gossamer/base/check.h>
#include <gossamer/base/slice.h>

#ifdef __SSE2__
#include <emmintrin.h>
#endif

/* Returns the first quote, backslash or control character from `p` on, or else `end`. */
static inline const char *
json_scan_text(const char *p, const char *end)
{
#ifdef __SSE2__
    for (; end - p >= 16; p += 16) {
        __m128i v = _mm_loadu_si128((const void *)p);
        int found = _mm_movemask_epi8(_mm_cmpeq_epi8(v, _mm_set1_epi8('"')) |
                                      _mm_cmpeq_epi8(v, _mm_set1_epi8('\\')) |
                                      _mm_cmpeq_epi8(v, _mm_min_epu8(v, _mm_set1_epi8(' ' - 1))));

        if (found != 0)
            return p + (unsigned)__builtin_ctz((unsigned)found);
    }
#endif
    while (p < end && *p != '"' && *p != '\\' && (unsigned char)*p >= ' ')
        p++;
    return p;
}

/* Like json_scan_text(), but it also stops at a byte that is not ASCII. */
static inline const char *
json_scan_ascii(const char *p, const char *end)
{
#ifdef __SSE2__
    for (; end - p >= 16; p += 16) {
        __m128i v = _mm_loadu_si128((const void *)p);
        /* The comparison is signed, so the bytes from 0x80 on are less than a blank, too. */
        int found = _mm_movemask_epi8(_mm_cmpeq_epi8(v, _mm_set1_epi8('"')) |
                                      _mm_cmpeq_epi8(v, _mm_set1_epi8('\\')) |
                                      _mm_cmplt_epi8(v, _mm_set1_epi8(' ')));

        if (found != 0)
            return p + (unsigned)__builtin_ctz((unsigned)found);
    }
#endif
    while (p < end && *p != '"' && *p != '\\' && (signed char)*p >= ' ')
        p++;
    return p;
}

/* Skips the inside of an array of numbers, such as an embedding. It takes blocks of 16 bytes that
 * have only digits, commas, signs, points and white space, so it may stop before the last
 * number. */
static inline const char *
json_scan_numbers(const char *p, const char *end GS_UNUSED)
{
#ifdef __SSE2__
    for (; end - p >= 16; p += 16) {
        __m128i v = _mm_loadu_si128((const void *)p);
        __m128i number =
            _mm_cmpgt_epi8(v, _mm_set1_epi8('+' - 1)) & _mm_cmplt_epi8(v, _mm_set1_epi8('9' + 1));

        if (_mm_movemask_epi8(number | _mm_cmpeq_epi8(v, _mm_set1_epi8(' ')) |
                              _mm_cmpeq_epi8(v, _mm_set1_epi8('\n'))) != 0xffff)
            break;
    }
#endif
    return p;
}

/* Decodes the escapes \/ and \u00XX, which Go, for example, uses to write '&' as \u0026. Any other
 * escape is replaced with a single backslash. `out` needs room for text.len bytes. */
static inline struct gs_slice
json_scan_unescape(struct gs_slice text, char *out)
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
