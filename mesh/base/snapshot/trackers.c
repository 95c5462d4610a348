/* trackers.c - gives each endpoint a "tracker": a number and some state, such as its ejection, that
 * stay the same from one snapshot to the next. All trackers are in one anonymous mapping that never
 * moves. Workers use only the atomic members, and the control thread owns everything else. */
#include <gossamer/trackers.h>

#include <sys/mman.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/map.h>
#include <gossamer/base/rng.h>

struct tracker_key { /* the rarely used part of a tracker, kept apart from its cache line */
    struct tracker_evidence evidence;
    struct gs_slice key;
    uint32_t next_free; /* the number of the next free tracker + 1; 0: end of the list */
};

struct trackers {
    struct tracker *cell; /* by number, up to TRACKER_EGRESS; unused pages cost no memory */
    struct tracker_key *keys;
    struct gs_map by_key; /* key -> number + 1 */
    uint32_t free_first;  /* the number of the first free tracker + 1; 0: none */
    uint32_t made;        /* the numbers below this have been used at some time */
    uint32_t used;
};

struct trackers *
trackers_new(void)
{
    struct trackers *s = gs_zalloc(sizeof(*s));
    void *cells = mmap(NULL, sizeof(struct tracker) * (TRACKERS_MAX + 1), PROT_READ | PROT_WRITE,
                       MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    void *keys = mmap(NULL, sizeof(struct tracker_key) * (TRACKERS_MAX + 1), PROT_READ | PROT_WRITE,
                      MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    GS_ASSERT(cells != MAP_FAILED);
    GS_ASSERT(keys != MAP_FAILED);
    s->cell = cells;
    s->keys = keys;
    gs_map_init(&s->by_key, gs_rng_seed_from_system());
    return s;
}

void
trackers_free(struct trackers *s)
{
    if (!s)
        return;
    for (uint32_t i = 0; i < s->made; i++)
        gs_free((void *)(uintptr_t)s->keys[i].key.ptr);
    gs_map_fini(&s->by_key);
    munmap(s->cell, sizeof(struct tracker) * (TRACKERS_MAX + 1));
    munmap(s->keys, sizeof(struct tracker_key) * (TRACKERS_MAX + 1));
    gs_free(s);
}

struct tracker *
trackers_at(const struct trackers *s, uint32_t tracker)
{
    GS_ASSERT(tracker <= TRACKER_EGRESS);
    return &s->cell[tracker];
}

struct tracker_evidence *
trackers_evidence(const struct trackers *s, uint32_t tracker)
{
    GS_ASSERT(tracker <= TRACKER_EGRESS);
    return &s->keys[tracker].evidence;
}

gs_err
trackers_get(struct trackers *s, struct gs_slice key, uint32_t *tracker)
{
    uintptr_t found = (uintptr_t)gs_map_find(&s->by_key, key);
    struct tracker_key *k;
    uint32_t n;

    if (found) {
        *tracker = (uint32_t)(found - 1);
        return GS_E_OK;
    }
    if (s->free_first) {
        n = s->free_first - 1;
        s->free_first = s->keys[n].next_free;
    } else if (s->made < TRACKERS_MAX) {
        n = s->made++;
    } else {
        return GS_E_LIMIT;
    }
    k = &s->keys[n];
    k->key = gs_slice(gs_slice_dup(key), key.len);
    k->next_free = 0;
    k->evidence = (struct tracker_evidence){ .id = gs_hash(key.ptr, key.len, 0) };
    gs_map_put(&s->by_key, k->key, (void *)(uintptr_t)(n + 1));
    s->cell[n].listed = 1;
    atomic_fetch_add_explicit(&s->cell[n].generation, 1, memory_order_relaxed);
    GS_ASSERT(atomic_load(&s->cell[n].generation) % 2 == 1);
    s->used++;
    *tracker = n;
    return GS_E_OK;
}

void
trackers_ref(struct trackers *s, uint32_t tracker)
{
    GS_ASSERT(trackers_at(s, tracker)->listed);
    s->cell[tracker].roots++;
}

void
trackers_unref(struct trackers *s, uint32_t tracker)
{
    GS_ASSERT(trackers_at(s, tracker)->roots > 0);
    s->cell[tracker].roots--;
}

static void
slot_release(struct trackers *s, uint32_t n)
{
    struct tracker *c = &s->cell[n];

    gs_map_remove(&s->by_key, s->keys[n].key);
    gs_free((void *)(uintptr_t)s->keys[n].key.ptr);
    s->keys[n].key = GS_SLICE_NONE;
    c->listed = 0;
    atomic_fetch_add_explicit(&c->generation, 1, memory_order_relaxed);
    atomic_store_explicit(&c->faults, 0, memory_order_relaxed);
    atomic_store_explicit(&c->ejection, 0, memory_order_relaxed);
    atomic_store_explicit(&c->readmitted_ms, 0, memory_order_relaxed);
    atomic_store_explicit(&c->succeeded_ms, 0, memory_order_relaxed);
    atomic_store_explicit(&c->ejections, 0, memory_order_relaxed);
    atomic_store_explicit(&c->unreachable, TRACKER_REACHABLE, memory_order_relaxed);
    atomic_store_explicit(&c->watched, false, memory_order_relaxed);
    s->keys[n].next_free = s->free_first;
    s->free_first = n + 1;
    GS_ASSERT(s->used > 0);
    s->used--;
}

void
trackers_reap(struct trackers *s)
{
    for (uint32_t n = 0; n < s->made; n++) {
        struct tracker *c = &s->cell[n];

        if (!c->listed || c->roots > 0)
            continue;
        /* acquire: workers have finished writing to this tracker before it is reset */
        if (atomic_load_explicit(&c->active, memory_order_acquire) == 0 &&
            atomic_load_explicit(&c->pending, memory_order_acquire) == 0 &&
            atomic_load_explicit(&c->pooled, memory_order_acquire) == 0)
            slot_release(s, n);
    }
}

void
trackers_allow_trial(const struct trackers *s, uint32_t tracker, uint64_t now_ms)
{
    struct tracker *c = trackers_at(s, tracker);
    uint64_t was = atomic_load_explicit(&c->ejection, memory_order_relaxed);

    /* If the ejection has already ended, do nothing. In that case a request is already testing the
     * endpoint, or the next request may test it. */
    if ((was & EJECTION_OUT) && ejection_until_ms(was) > now_ms)
        (void)atomic_compare_exchange_strong_explicit(&c->ejection, &was,
                                                      ejection_word(now_ms, EJECTION_OUT),
                                                      memory_order_relaxed, memory_order_relaxed);
}

size_t
trackers_used(const struct trackers *s)
{
    return s->used;
}

bool
trackers_next(const struct trackers *s, uint32_t *at, struct gs_slice *key)
{
    while (*at < s->made && !s->cell[*at].listed)
        ++*at;
    if (*at < s->made)
        *key = s->keys[*at].key;
    return *at < s->made;
}
