/* vec.c - growing arrays. */
#include <gossamer/base/vec.h>

#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>

#define FIRST_ITEMS 8

void *
gs_vec_open(void *items, size_t count, size_t *cap, size_t at, size_t item_bytes)
{
    char *place;

    GS_ASSERT(at <= count);
    GS_ASSERT(count <= *cap);
    if (count == *cap) {
        *cap = count > 0 ? count * 2 : FIRST_ITEMS;
        items = gs_realloc(items, *cap * item_bytes);
    }
    place = (char *)items + at * item_bytes;
    if (at < count)
        memmove(place + item_bytes, place, (count - at) * item_bytes);
    return items;
}

void
gs_vec_close(void *items, size_t count, size_t at, size_t item_bytes)
{
    char *place = (char *)items + at * item_bytes;

    GS_ASSERT(at < count);
    memmove(place, place + item_bytes, (count - at - 1) * item_bytes);
}
