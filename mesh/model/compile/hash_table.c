/* hash_table.c - builds the tables for consistent hashing, as a ring or by Maglev. A table depends
 * only on the hashes and weights of the endpoints, so all nodes send a key to the same endpoint. */
#include <stdlib.h>

#include <gossamer/base/alloc.h>

#include "mesh/model/compile/build.h"

#define NORMAL_WEIGHT 100
#define FREE UINT16_MAX
_Static_assert(SERVICE_ENDPOINTS_MAX < FREE, "an entry has room for the index of an endpoint");

static uint64_t
nth_hash(const struct endpoint *e, uint64_t n)
{
    return gs_hash(&e->hash, sizeof(e->hash), n);
}

static int
compare_points(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;

    return GS_CMP(*x, *y);
}

static uint64_t
points_of(const struct endpoint *e, uint64_t each)
{
    return (each * e->weight + NORMAL_WEIGHT - 1) / NORMAL_WEIGHT;
}

static uint64_t
ring_size(const struct endpoint_group *g, uint64_t each)
{
    uint64_t size = 0;

    for (uint32_t i = 0; i < g->count; i++)
        size += points_of(g->endpoints[i], each);
    return size;
}

/* The ring of Karger et al., 1997. As long as the ring has room, each endpoint gets min_size points
 * of its own. So its points do not depend on the other endpoints, and when an endpoint comes or
 * goes, only that endpoint's keys move. */
void
hash_table_ring(struct endpoint_group *g, uint32_t min_size, uint32_t max, struct gs_arena *a)
{
    uint64_t each = min_size, *points;
    uint32_t size = 0, *ring;
    uint16_t *table;

    while (each > 1 && (ring_size(g, each) > max || ring_size(g, each) / 16 > min_size))
        each /= 2;
    points = gs_calloc(ring_size(g, each), sizeof(*points));
    for (uint32_t i = 0; i < g->count; i++) {
        for (uint64_t k = 0; k < points_of(g->endpoints[i], each); k++)
            points[size++] = nth_hash(g->endpoints[i], k) << 32 | i;
    }
    GS_ASSERT(size > 0);
    qsort(points, size, sizeof(*points), compare_points);
    g->ring = ring = gs_arena_alloc(a, size * sizeof(*ring));
    g->table = table = gs_arena_alloc(a, size * sizeof(*table));
    g->table_size = size;
    for (uint32_t i = 0; i < size; i++) {
        ring[i] = (uint32_t)(points[i] >> 32);
        table[i] = (uint16_t)points[i];
    }
    gs_free(points);
}

/* Eisenbud et al., "Maglev", 2016, 3.4: the endpoints take turns to claim their next free entry. */
void
hash_table_maglev(struct endpoint_group *g, uint32_t prime, uint32_t max, struct gs_arena *a)
{
    uint32_t size = prime < max ? prime : max, heaviest = 0;
    uint16_t *table = gs_arena_alloc(a, size * sizeof(*table));
    struct claim {
        uint32_t at, skip, credit;
    } *claims = gs_calloc(g->count, sizeof(*claims));

    GS_ASSERT(size >= 2 && g->count > 0);
    memset(table, 0xff, size * sizeof(*table));
    for (uint32_t i = 0; i < g->count; i++) {
        const struct endpoint *e = g->endpoints[i];

        claims[i].at = (uint32_t)(nth_hash(e, 0) % size);
        claims[i].skip = (uint32_t)(nth_hash(e, 1) % (size - 1) + 1);
        heaviest = e->weight > heaviest ? e->weight : heaviest;
    }
    for (uint32_t i = 0, left = size; left > 0; i = (i + 1) % g->count) {
        struct claim *c = &claims[i];

        c->credit += g->endpoints[i]->weight;
        if (c->credit < heaviest)
            continue;
        c->credit -= heaviest;
        while (table[c->at] != FREE)
            c->at = (c->at + c->skip) % size;
        table[c->at] = (uint16_t)i;
        left--;
    }
    g->table = table;
    g->table_size = size;
    gs_free(claims);
}
