/* json_blocks_avx512.c - compiles json_blocks.c once more, with one vector for a whole block. */
#ifdef __x86_64__

#include <immintrin.h>

#define GS_VECTOR_BYTES 64
#define JSON_BLOCKS json_blocks_avx512

#ifdef __clang__
#pragma clang attribute push(__attribute__((target("avx512bw,bmi,pclmul,popcnt"))),                \
                             apply_to = function)
#else
#pragma GCC target("avx512bw,bmi,pclmul,popcnt")
#endif

#include "mesh/base/json/json_blocks.c" /* NOLINT(bugprone-suspicious-include): see above */

#ifdef __clang__
#pragma clang attribute pop
#endif

#endif
