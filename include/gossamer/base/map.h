/* map.h - a hash map from strings to pointers, for the control thread. Keys are borrowed and must
 * live as long as their value. The hash is keyed, so an attacker cannot choose names that
 * collide. */
#pragma once

#include <gossamer/base/check.h>
#include <gossamer/base/slice.h>

struct gs_map_cell {
    struct gs_slice key; /* ptr NULL: empty or deleted */
    void *value;
    uint64_t hash;
};

struct gs_map {
    struct gs_map_cell *cells;
    size_t cap; /* power of two or 0 */
    size_t count;
    size_t used; /* count plus deleted cells */
    uint64_t seed;
};

void gs_map_init(struct gs_map *m, uint64_t seed);
void gs_map_fini(struct gs_map *m);
/* Declares an empty map that is freed at the end of the enclosing block. Its values are not. */
#define GS_MAP_LOCAL(m, n) struct gs_map m GS_CLEANUP(gs_map_fini) = { .seed = (n) }
void *gs_map_find(const struct gs_map *m, struct gs_slice key); /* NULL when absent */
/* Adds or replaces the value for a key. Returns the former value, or NULL. */
void *gs_map_put(struct gs_map *m, struct gs_slice key, void *value);
void *gs_map_remove(struct gs_map *m, struct gs_slice key); /* returns the removed value, or NULL */
