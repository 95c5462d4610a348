/* aliases.c - a short list under a lock, which only calls without a price use. */
#include "proxy/agents/budgets/aliases.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>

#define ALIASES_MAX 256

struct alias {
    uint64_t key;
    char model[STAT_MODEL_BYTES];
};

struct aliases {
    pthread_mutex_t lock;
    GS_VEC(struct alias) list; /* the one that was put last is at the end */
};

struct aliases *
aliases_new(void)
{
    struct aliases *all = gs_zalloc(sizeof(*all));

    (void)pthread_mutex_init(&all->lock, NULL);
    return all;
}

void
aliases_free(struct aliases *all)
{
    if (!all)
        return;
    (void)pthread_mutex_destroy(&all->lock);
    gs_free(all->list.items);
    gs_free(all);
}

static size_t
index_of(const struct aliases *all, uint64_t key)
{
    size_t at = 0;

    while (at < all->list.count && all->list.items[at].key != key)
        at++;
    return at;
}

bool
aliases_find(struct aliases *all, uint64_t key, char model[static STAT_MODEL_BYTES])
{
    size_t at;
    bool is_known;

    pthread_mutex_lock(&all->lock);
    at = index_of(all, key);
    is_known = at < all->list.count;
    if (is_known)
        memcpy(model, all->list.items[at].model, STAT_MODEL_BYTES);
    pthread_mutex_unlock(&all->lock);
    return is_known;
}

void
aliases_put(struct aliases *all, uint64_t key, const char *model)
{
    struct alias fresh = { .key = key };
    size_t at;

    (void)snprintf(fresh.model, sizeof(fresh.model), "%s", model);
    pthread_mutex_lock(&all->lock);
    at = index_of(all, key) % ALIASES_MAX; /* a full list loses its first item */
    if (at < all->list.count)
        GS_VEC_REMOVE(&all->list, at);
    *GS_VEC_PUSH(&all->list) = fresh;
    pthread_mutex_unlock(&all->lock);
}
