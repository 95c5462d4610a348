/* vec.h - growing arrays. An array is a struct with the members `items`, `count` and `cap`; all
 * zero is an empty one. `v` below is a pointer to it. Its owner frees the memory:
 * gs_free(v->items). Adding an item may move the others in memory. */
#pragma once

#include <stdlib.h>

#define GS_VEC(type)                                                                               \
    struct {                                                                                       \
        type *items;                                                                               \
        size_t count, cap;                                                                         \
    }

/* These add an item and return a pointer to it; it is not initialised. PUSH adds it at the end.
 * INSERT adds it at index `at`, and moves the later items up. */
#define GS_VEC_PUSH(v)                                                                             \
    ((v)->items = gs_vec_open((v)->items, (v)->count, &(v)->cap, (v)->count, sizeof(*(v)->items)), \
     &(v)->items[(v)->count++])
#define GS_VEC_INSERT(v, at)                                                                       \
    ((v)->items = gs_vec_open((v)->items, (v)->count, &(v)->cap, (at), sizeof(*(v)->items)),       \
     (v)->count++, &(v)->items[at])
#define GS_VEC_REMOVE(v, at)                                                                       \
    (gs_vec_close((v)->items, (v)->count, (at), sizeof(*(v)->items)), (void)(v)->count--)
/* An empty array may have no memory, and qsort() must not get a null pointer. */
#define GS_VEC_SORT(v, compare)                                                                    \
    ((v)->count > 0 ? qsort((v)->items, (v)->count, sizeof(*(v)->items), compare) : (void)0)

/* Binary search in a sorted array: the index of the first item that does not come before the wanted
 * one, or `count`. `before` is an expression about the item that the pointer `item` points to. */
#define GS_VEC_LOWER_BOUND(v, item, before)                                                        \
    __extension__({                                                                                \
        size_t low_ = 0, high_ = (v)->count;                                                       \
                                                                                                   \
        while (low_ < high_) {                                                                     \
            size_t middle_ = low_ + (high_ - low_) / 2;                                            \
            typeof(&(v)->items[0]) item = &(v)->items[middle_];                                    \
                                                                                                   \
            if (before)                                                                            \
                low_ = middle_ + 1;                                                                \
            else                                                                                   \
                high_ = middle_;                                                                   \
        }                                                                                          \
        low_;                                                                                      \
    })

/* What the macros call: make room for an item, or close its gap. */
void *gs_vec_open(void *items, size_t count, size_t *cap, size_t at, size_t item_bytes);
void gs_vec_close(void *items, size_t count, size_t at, size_t item_bytes);
