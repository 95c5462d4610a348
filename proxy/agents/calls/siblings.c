/* siblings.c - keeps the last results of each caller in a ring buffer, and compares one instance's
 * failure with the results of the other instances. The ring buffers are in a hash table that does
 * not resolve collisions: if two keys have the same index, the newer key's results replace those of
 * the older one. */
#include "proxy/agents/calls/siblings.h"

#include <pthread.h>

#include <gossamer/base/alloc.h>

#define KEYS 1024
#define RESULTS 12 /* how many recent results are kept for one key */
/* An instance is blamed only if the other instances have at least this many successes, because
 * fewer may be chance. */
#define SUCCESSES_MIN 3
/* An instance is blamed only if the other instances have this many successes for each failure of
 * their own. So they may fail now and then, as real agents do, and a broken instance is still
 * detected. */
#define SUCCESSES_PER_FAILURE 8
#define KEPT_MS 600000

struct recent {
    uint64_t key, last_ms;
    uint32_t count; /* how many results have been recorded so far */
    struct result {
        uint32_t tracker : 30, has_failed : 1;
        uint32_t is_in_doubt : 1; /* a failure that has not counted against its instance yet */
        /* How many successes the instance had when this result was recorded. If it has had another
         * one since, this failure no longer counts. */
        uint32_t successes;
    } results[RESULTS];
};

struct siblings {
    pthread_mutex_t lock;
    struct recent items[KEYS];
};

struct siblings *
siblings_new(void)
{
    struct siblings *t = gs_calloc(1, sizeof(*t));

    (void)pthread_mutex_init(&t->lock, NULL);
    return t;
}

void
siblings_free(struct siblings *t)
{
    (void)pthread_mutex_destroy(&t->lock);
    gs_free(t);
}

unsigned
siblings_count(struct siblings *t, struct siblings_result r)
{
    struct recent *at = &t->items[r.key % KEYS];
    unsigned successes = 0, failures = 0, blamed = 0;
    bool is_run, is_to_blame;

    (void)pthread_mutex_lock(&t->lock);
    if (at->key != r.key || at->last_ms + KEPT_MS < r.now_ms)
        *at = (struct recent){ r.key };
    for (uint32_t i = 0; i < RESULTS && i < at->count; i++) {
        if (at->results[i].tracker != r.tracker)
            ++*(at->results[i].has_failed ? &failures : &successes);
    }
    /* A failure that directly follows another failure does not count against the instance yet.
     * Suppose that a caller switches from good inputs to bad ones, and the first five bad ones
     * happen to reach the same instance. The other instances have succeeded only before the switch,
     * so their successes do not show that this instance is broken. */
    is_run = at->results[(at->count + RESULTS - 1) % RESULTS].has_failed;
    is_to_blame = r.has_failed && !is_run && successes >= SUCCESSES_MIN &&
                  successes >= failures * SUCCESSES_PER_FAILURE;
    at->last_ms = r.now_ms;
    at->results[at->count++ % RESULTS] =
        (struct result){ r.tracker & (INT32_MAX >> 1), r.has_failed, r.has_failed, r.successes };
    for (struct result *e = at->results; e < at->results + RESULTS; e++) {
        if (is_to_blame && e->tracker == r.tracker) {
            blamed += e->is_in_doubt && e->successes == r.successes;
            e->is_in_doubt = false;
        }
    }
    (void)pthread_mutex_unlock(&t->lock);
    return blamed;
}
