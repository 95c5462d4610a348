/* handles.c - stores the handles in a set-associative table: a hash of the key selects a set of
 * WAYS entries. The table is allocated at once, but pages that no entry has used take no memory. */
#include "proxy/agents/calls/handles.h"

#include <pthread.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>
#include <gossamer/limits/agents.h>

#define WAYS 16 /* the number of entries in one set */

struct handles {
    pthread_mutex_t lock;
    uint64_t seed; /* secret, so that no caller can choose ids that fill one set */
    /* False until the first entry is added. Until then, scans skip `items`, so that its pages stay
     * untouched and take no memory. */
    bool is_used;
    bool is_exported; /* no entry has changed since the last export */
    void (*on_change)(void *arg);
    void *arg;
    struct handle items[HANDLES_MAX];
};

struct handles *
handles_new(uint64_t seed)
{
    struct handles *t = gs_calloc(1, sizeof(*t));

    (void)pthread_mutex_init(&t->lock, NULL);
    t->seed = seed;
    return t;
}

void
handles_free(struct handles *t)
{
    (void)pthread_mutex_destroy(&t->lock);
    gs_free(t);
}

static struct handle *
set_of(struct handles *t, uint64_t key)
{
    return &t->items[gs_hash(&key, sizeof(key), t->seed) % (HANDLES_MAX / WAYS) * WAYS];
}

static struct handle *
find(struct handle *set, uint64_t key)
{
    for (struct handle *h = set; h < set + WAYS; h++) {
        if (h->key == key)
            return h;
    }
    return NULL;
}

/* The entry with the highest rank is replaced first. Most important is how many entries its caller
 * has in the set, then whether its work is finished, and then its age. */
static uint64_t
rank_of(const struct handle *set, const struct handle *h, uint32_t now_ms)
{
    uint64_t share = 0;

    for (const struct handle *other = set; other < set + WAYS; other++)
        share += other->caller == h->caller;
    return share << 33 | (uint64_t) !(h->flags & HANDLE_UNFINISHED) << 32 |
           (uint32_t)(now_ms - h->seen_ms);
}

static struct handle *
make_room(struct handle *set, uint32_t now_ms)
{
    struct handle *worst = find(set, 0);
    uint64_t highest = 0;

    if (worst)
        return worst;
    for (struct handle *h = set; h < set + WAYS; h++) {
        uint64_t rank = rank_of(set, h, now_ms);

        if (rank > highest) {
            worst = h;
            highest = rank;
        }
    }
    GS_ASSERT(worst); /* each entry has a rank above 0 */
    return worst;
}

struct handle
handles_find(struct handles *t, uint64_t key)
{
    struct handle *set = set_of(t, key), *h, found = { 0 };

    (void)pthread_mutex_lock(&t->lock);
    if ((h = find(set, key)))
        found = *h;
    (void)pthread_mutex_unlock(&t->lock);
    return found;
}

struct handle
handles_put(struct handles *t, struct handle h, unsigned cleared)
{
    struct handle *set = set_of(t, h.key), *at, former = { 0 };
    bool is_first_change = false;

    GS_ASSERT(h.key != 0); /* the key 0 marks a free entry */
    (void)pthread_mutex_lock(&t->lock);
    if (!(h.flags & HANDLE_REQUEST)) {
        h.flags |= HANDLE_CHANGED;
        is_first_change = t->is_exported;
        t->is_exported = false;
    }
    t->is_used = true;
    if ((at = find(set, h.key))) {
        former = *at;
        h.born_ms = former.born_ms;
        h.turn_ms = h.turn_ms ?: former.turn_ms;
        h.caller = former.caller;
        h.flags |= (uint8_t)(former.flags & ~cleared);
    }
    /* make_room() needs a current time that is not before any entry's. Add a second, because
     * another worker's clock may be ahead of ours. */
    *(at ? at : make_room(set, h.seen_ms + 1000)) = h;
    (void)pthread_mutex_unlock(&t->lock);
    if (is_first_change && t->on_change)
        t->on_change(t->arg);
    return former;
}

void
handles_remove(struct handles *t, uint64_t key)
{
    struct handle *set = set_of(t, key), *h;

    GS_ASSERT(key != 0);
    (void)pthread_mutex_lock(&t->lock);
    if ((h = find(set, key)))
        *h = (struct handle){ 0 };
    (void)pthread_mutex_unlock(&t->lock);
}

size_t
handles_unfinished(struct handles *t, uint64_t endpoint, uint64_t before_ms, uint64_t now_ms)
{
    size_t count = 0;

    (void)pthread_mutex_lock(&t->lock);
    for (const struct handle *h = t->items; t->is_used && h < t->items + HANDLES_MAX; h++) {
        if (h->endpoint == endpoint && (h->flags & HANDLE_UNFINISHED) &&
            (int32_t)((uint32_t)before_ms - h->born_ms) >= 0)
            count += (h->flags & HANDLE_REQUEST) ||
                     (int32_t)((uint32_t)now_ms - h->seen_ms) < TASK_IDLE_MS;
    }
    (void)pthread_mutex_unlock(&t->lock);
    return count;
}

/* ---- for a take-over ---- */

void
handles_on_change(struct handles *t, void (*on_change)(void *arg), void *arg)
{
    t->on_change = on_change;
    t->arg = arg;
}

void
handles_export(struct handles *t, enum handles_which which, handles_cb each, void *arg)
{
    bool has_any;

    (void)pthread_mutex_lock(&t->lock);
    has_any = t->is_used && (which == HANDLES_ALL || !t->is_exported);
    for (struct handle *h = t->items; has_any && h < t->items + HANDLES_MAX; h++) {
        bool is_changed = h->flags & HANDLE_CHANGED;

        if (is_changed) /* write only if needed, because an untouched page takes no memory */
            h->flags &= (uint8_t)~HANDLE_CHANGED;
        if (h->key != 0 && !(h->flags & HANDLE_REQUEST) && (is_changed || which == HANDLES_ALL))
            each(arg, h);
    }
    t->is_exported = true;
    (void)pthread_mutex_unlock(&t->lock);
}

void
handles_import(struct handles *t, struct handle h)
{
    struct handle known = handles_find(t, h.key);

    if (known.key == 0 || (int32_t)(h.seen_ms - known.seen_ms) >= 0)
        (void)handles_put(t, h, HANDLE_UNFINISHED | HANDLE_BALANCED | HANDLE_ENDED);
}
