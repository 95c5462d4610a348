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

void *gs_alloc(size_t bytes);  /* not cleared */
void *gs_zalloc(size_t bytes); /* cleared */
void *gs_realloc(void *p, size_t bytes);
void *gs_calloc(size_t n, size_t bytes_each);        /* cleared; overflow aborts */
void *gs_zalloc_aligned(size_t align, size_t bytes); /* cleared; align a power of two */
char *gs_strdup(const char *s);
void gs_free(void *p); /* NULL is allowed */
