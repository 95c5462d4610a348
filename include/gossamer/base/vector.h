/* vector.h - compares many bytes at once, with the vector extensions of GCC and Clang. They become
 * SSE2 on x86-64 and NEON on arm64, which every such processor has.
 *
 *     gs_vector v = gs_vector_load(p);
 *     uint64_t quotes = gs_vector_bits(GS_VECTOR_IS(v, '"'));    bit i is set if p[i] is a quote
 *
 * The bytes are signed, so those from 0x80 on are less than 0. */
#pragma once

#include <stdint.h>
#include <string.h>

#ifndef GS_VECTOR_BYTES /* a file that is compiled for AVX2 or AVX-512 defines it */
#define GS_VECTOR_BYTES 16
#endif

#if GS_VECTOR_BYTES > 16
#include <immintrin.h>
#elif defined(__SSE2__)
#include <emmintrin.h>
#elif defined(__aarch64__)
#include <arm_neon.h>
#endif

typedef signed char gs_vector __attribute__((vector_size(GS_VECTOR_BYTES)));

/* The result of a comparison, which &, | and ~ combine. With AVX-512 it is a mask already, and the
 * operators of vectors would take three instructions instead of one. */
#if GS_VECTOR_BYTES == 64
typedef uint64_t gs_vector_test;
#define GS_VECTOR_IS(v, byte) _mm512_cmpeq_epi8_mask((__m512i)(v), _mm512_set1_epi8((char)(byte)))
#define GS_VECTOR_BELOW(v, byte)                                                                   \
    _mm512_cmplt_epi8_mask((__m512i)(v), _mm512_set1_epi8((char)(byte)))
#else
typedef gs_vector gs_vector_test;
#define GS_VECTOR_IS(v, byte) ((v) == (signed char)(byte))
#define GS_VECTOR_BELOW(v, byte) ((v) < (signed char)(byte))
#endif

static inline __attribute__((always_inline)) gs_vector
gs_vector_load(const char *p)
{
    gs_vector v;

    memcpy(&v, p, sizeof(v));
    return v;
}

/* Adds modulo 256. */
static inline __attribute__((always_inline)) gs_vector
gs_vector_add(gs_vector v, int n)
{
    typedef unsigned char unsigned_vector __attribute__((vector_size(GS_VECTOR_BYTES)));

    return (gs_vector)((unsigned_vector)v + (unsigned char)n);
}

/* Returns one bit for each byte of the result of a comparison, the lowest for the first. */
static inline __attribute__((always_inline)) uint64_t
gs_vector_bits(gs_vector_test v)
{
#if GS_VECTOR_BYTES == 64
    __asm__("" : "+r"(v)); /* or gcc goes on in the mask registers, which are slower */
    return v;
#elif GS_VECTOR_BYTES == 32
    return (unsigned)_mm256_movemask_epi8((__m256i)v);
#elif defined(__SSE2__)
    return (unsigned)_mm_movemask_epi8((__m128i)v);
#elif defined(__aarch64__)
    const uint8x16_t weights = { 1, 2, 4, 8, 16, 32, 64, 128, 1, 2, 4, 8, 16, 32, 64, 128 };
    uint8x16_t set = vandq_u8((uint8x16_t)v, weights);

    return vaddvq_u16(vreinterpretq_u16_u8(vzip1q_u8(set, vextq_u8(set, set, 8))));
#else
    unsigned bits = 0;

    for (unsigned i = 0; i < GS_VECTOR_BYTES; i++)
        bits |= (unsigned)(v[i] & 1) << i;
    return bits;
#endif
}
