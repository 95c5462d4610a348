/* json_scan.h - skips the text of a JSON string, for the lexers of streamed bodies. */
#pragma once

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
