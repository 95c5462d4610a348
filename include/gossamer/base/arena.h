/* arena.h - an allocator whose memory is freed all at once, for example when an exchange or a
 * snapshot blob ends. It cuts pieces from large chunks. With AddressSanitizer each piece is a
 * separate allocation, so that overruns are detected. */
#pragma once

#include <stdarg.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>
#include <gossamer/base/slice.h>

struct gs_arena_chunk;

struct gs_arena {
    struct gs_arena_chunk *chunks; /* newest first */
    char *at;                      /* free space in the current chunk or in `own` */
    size_t left;
    char *own; /* the caller's memory, used before any allocation; may be NULL */
    size_t own_bytes;
    size_t chunk_bytes; /* the size of the next chunk to allocate */
    size_t total;       /* bytes requested so far */
};

/* own: a buffer of the caller, which the arena uses first and which must outlive it. Pass NULL and
 * 0 if there is none. */
void gs_arena_init(struct gs_arena *a, void *own, size_t own_bytes, size_t chunk_bytes);
void gs_arena_fini(struct gs_arena *a);
/* Declares an empty arena that is freed at the end of the enclosing block. */
#define GS_ARENA_LOCAL(a, n) struct gs_arena a GS_CLEANUP(gs_arena_fini) = { .chunk_bytes = (n) }
void gs_arena_reset(struct gs_arena *a); /* frees all pieces; the arena can be used again */
void *gs_arena_alloc(struct gs_arena *a, size_t bytes) GS_ALLOC_SIZE(2);  /* aligned to 16 */
void *gs_arena_zalloc(struct gs_arena *a, size_t bytes) GS_ALLOC_SIZE(2); /* also cleared */
char *gs_arena_bytes(struct gs_arena *a, size_t bytes) GS_ALLOC_SIZE(2);  /* unaligned */
/* Copies s into the arena. A NUL follows the copy, and is not counted in its length. */
struct gs_slice gs_arena_copy(struct gs_arena *a, struct gs_slice s);
/* The same for a key. The copy is wiped when the arena is freed or reset. */
struct gs_slice gs_arena_copy_secret(struct gs_arena *a, struct gs_slice s);
const char *gs_arena_strdup(struct gs_arena *a, struct gs_slice s);
const char *gs_arena_printf(struct gs_arena *a, const char *fmt, ...) GS_PRINTF(2, 3);
/* gs_arena_printf() for a caller that needs a slice. */
#define GS_ARENA_SLICE(a, ...) gs_slice_str(gs_arena_printf(a, __VA_ARGS__))
