/* alloc.h - memory allocation. Running out of memory aborts the process. */
#pragma once

#include <stddef.h>

/* 1 under AddressSanitizer. Pools then give each object its own allocation, and keep nothing that
 * was returned to them, because reusing it would hide a use after free. */
#if defined(__SANITIZE_ADDRESS__)
#define GS_ASAN 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
#define GS_ASAN 1
#endif
#endif
#ifndef GS_ASAN
#define GS_ASAN 0
#endif

/* Names the parameters that give the size of the result, so that the compiler can check its
 * uses. */
#define GS_ALLOC_SIZE(...) __attribute__((alloc_size(__VA_ARGS__)))

void *gs_alloc(size_t bytes) GS_ALLOC_SIZE(1);  /* not cleared */
void *gs_zalloc(size_t bytes) GS_ALLOC_SIZE(1); /* cleared */
void *gs_realloc(void *p, size_t bytes) GS_ALLOC_SIZE(2);
void *gs_calloc(size_t n, size_t bytes_each) GS_ALLOC_SIZE(1, 2); /* cleared; overflow aborts */
/* The result is cleared. `align` must be a power of two. */
void *gs_zalloc_aligned(size_t align, size_t bytes) GS_ALLOC_SIZE(2);
char *gs_strdup(const char *s);
void gs_free(void *p); /* NULL is allowed */
