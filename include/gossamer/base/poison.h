/* poison.h - lets AddressSanitizer detect a read past the data in a buffer that is larger than its
 * data. In other builds, all of this compiles to nothing.
 *
 * Suppose that a request of 80 bytes arrives in a buffer of 256 KiB, and a parser reads byte 81.
 * ASan sees a valid read, because the byte is inside the allocation. So the code that fills such a
 * buffer *poisons* the rest, and ASan then reports any access there as "use-after-poison". Code
 * that writes into that room must unpoison it first. Poisoned memory may be freed as it is. */
#pragma once

#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>
#include <gossamer/base/slice.h>

#if GS_ASAN
#include <sanitizer/asan_interface.h>

#define GS_POISON(p, bytes) __asan_poison_memory_region(p, bytes)
#define GS_UNPOISON(p, bytes) __asan_unpoison_memory_region(p, bytes)

/* Poisons all but the first `used` bytes of an array on the stack, until the enclosing block ends.
 * If the poison stayed, it would hit the variables of the next function that is called. */
#define GS_POISON_REST_LOCAL(array, used)                                                          \
    struct gs_slice array##_rest GS_CLEANUP(gs_unpoison_slice) = { (array) + (used),               \
                                                                   sizeof(array) - (used) };       \
    GS_POISON(array##_rest.ptr, array##_rest.len)

static inline void
gs_unpoison_slice(const struct gs_slice *s)
{
    GS_UNPOISON(s->ptr, s->len);
}
#else
#define GS_POISON(p, bytes) ((void)sizeof(p), (void)sizeof(bytes))
#define GS_UNPOISON(p, bytes) GS_POISON(p, bytes)
#define GS_POISON_REST_LOCAL(array, used) GS_POISON(array, used)
#endif
