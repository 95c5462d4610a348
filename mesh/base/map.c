/* map.c - a hash map from byte strings to pointers, using open addressing with linear probing. At
 * most 3/4 of the cells are used or deleted, so each search ends at an empty cell. */
#include <gossamer/base/map.h>

#include <sys/auxv.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>

#define MAP_FIRST_CELLS 16

/* Value of `hash` in cells without a key. */
enum { MAP_EMPTY = 0, MAP_DELETED = 1 };

/* A map whose seed is 0, such as a zeroed one, uses this seed instead. Otherwise whoever chooses
 * its keys could make them all collide. Simulators stay repeatable, because nothing depends on the
 * order of the cells. */
static uint64_t default_seed;

static __attribute__((constructor)) void
draw_default_seed(void)
{
    /* The kernel gives each process these random bytes. glibc uses them too, so we hash them. */
    default_seed = gs_hash((const void *)getauxval(AT_RANDOM), 16, 0);
}

static uint64_t
hash_of(const struct gs_map *m, struct gs_slice key)
{
    return gs_hash(key.ptr, key.len, m->seed ?: default_seed);
}

static void
check(const struct gs_map *m)
{
    GS_ASSERT((m->cap & (m->cap - 1)) == 0);
    GS_ASSERT(m->count <= m->used);
    GS_ASSERT(m->cap == 0 || m->used < m->cap);
}

void
gs_map_init(struct gs_map *m, uint64_t seed)
{
    *m = (struct gs_map){ .seed = seed };
}

void
gs_map_fini(struct gs_map *m)
{
    if (!m)
        return;
    gs_free(m->cells);
    *m = (struct gs_map){ .seed = m->seed };
}

static struct gs_map_cell *
cell_find(const struct gs_map *m, struct gs_slice key, uint64_t hash)
{
    if (m->cap == 0)
        return NULL;
    for (size_t at = (size_t)hash & (m->cap - 1);; at = (at + 1) & (m->cap - 1)) {
        struct gs_map_cell *c = &m->cells[at];

        if (!c->key.ptr && c->hash == MAP_EMPTY)
            return NULL;
        if (c->key.ptr && c->hash == hash && gs_slice_eq(c->key, key))
            return c;
    }
}

/* The first free cell on the probe path. */
static struct gs_map_cell *
cell_free(const struct gs_map *m, uint64_t hash)
{
    size_t at = (size_t)hash & (m->cap - 1);

    while (m->cells[at].key.ptr)
        at = (at + 1) & (m->cap - 1);
    return &m->cells[at];
}

static void
rehash(struct gs_map *m)
{
    struct gs_map_cell *old = m->cells;
    size_t old_cap = m->cap;
    size_t cap = MAP_FIRST_CELLS;

    while (cap < (m->count + 1) * 2)
        cap *= 2;
    m->cells = gs_calloc(cap, sizeof(*m->cells));
    m->cap = cap;
    m->used = m->count;
    for (size_t i = 0; i < old_cap; i++) {
        if (old[i].key.ptr)
            *cell_free(m, old[i].hash) = old[i];
    }
    gs_free(old);
    check(m);
}

/* Returns the key with a pointer that is not NULL. An empty key may have a NULL pointer, but in a
 * cell that would mean that the cell is free. */
static struct gs_slice
usable(struct gs_slice key)
{
    GS_ASSERT(key.ptr || key.len == 0);
    return key.ptr ? key : GS_SLICE("");
}

void *
gs_map_find(const struct gs_map *m, struct gs_slice key)
{
    struct gs_map_cell *c;

    key = usable(key);
    c = cell_find(m, key, hash_of(m, key));
    return c ? c->value : NULL;
}

void *
gs_map_put(struct gs_map *m, struct gs_slice key, void *value)
{
    uint64_t hash;
    struct gs_map_cell *c;

    GS_ASSERT(value); /* NULL would mean absent */
    key = usable(key);
    hash = hash_of(m, key);
    c = cell_find(m, key, hash);
    if (c) {
        void *former = c->value;

        c->key = key; /* the former key may be freed with the former value */
        c->value = value;
        return former;
    }
    if ((m->used + 1) * 4 > m->cap * 3)
        rehash(m);
    c = cell_free(m, hash);
    if (c->hash == MAP_EMPTY)
        m->used++;
    *c = (struct gs_map_cell){ .key = key, .value = value, .hash = hash };
    m->count++;
    check(m);
    return NULL;
}

void *
gs_map_remove(struct gs_map *m, struct gs_slice key)
{
    struct gs_map_cell *c;
    void *former;

    key = usable(key);
    c = cell_find(m, key, hash_of(m, key));
    if (!c)
        return NULL;
    GS_ASSERT(m->count > 0);
    former = c->value;
    *c = (struct gs_map_cell){ .hash = MAP_DELETED };
    m->count--;
    return former;
}
