/* unknown_paths.c - a list of the callers that have a turn now, or that get none for a while. */
#include "proxy/agents/budgets/unknown_paths.h"

#include <pthread.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/spending.h>

#include "proxy/exchange/exchange.h"

struct unknown_caller {
    uint64_t name;             /* a hash */
    uint64_t refused_until_ms; /* 0: it has a call in flight */
    bool has_waiters;
};

struct unknown_callers {
    pthread_mutex_t lock;
    GS_VEC(struct unknown_caller) callers;
};

struct unknown_callers *
unknown_paths_new(void)
{
    struct unknown_callers *all = gs_zalloc(sizeof(*all));

    (void)pthread_mutex_init(&all->lock, NULL);
    return all;
}

void
unknown_paths_free(struct unknown_callers *all)
{
    if (!all)
        return;
    gs_free(all->callers.items);
    (void)pthread_mutex_destroy(&all->lock);
    gs_free(all);
}

/* Returns the caller of x, or NULL. It drops the refusals that have ended, and needs the lock. */
static struct unknown_caller *
find(struct unknown_callers *all, const struct exchange *x, uint64_t *name)
{
    struct gs_slice text = gs_slice_str(exchange_billed_name(x));

    *name = gs_hash(text.ptr, text.len, x->worker->opts->seed);
    for (size_t i = 0; i < all->callers.count;) {
        struct unknown_caller *c = &all->callers.items[i];

        if (c->refused_until_ms != 0 && c->refused_until_ms <= x->worker->loop->now_ms)
            *c = all->callers.items[--all->callers.count];
        else if (c->name == *name)
            return c;
        else
            i++;
    }
    return NULL;
}

enum unknown_turn
unknown_paths_take_turn(struct exchange *x)
{
    struct unknown_callers *all = x->worker->proxy->unknown_callers;
    enum unknown_turn turn = UNKNOWN_REFUSED;
    struct unknown_caller *c;
    uint64_t name;

    (void)pthread_mutex_lock(&all->lock);
    c = find(all, x, &name);
    if (c && c->refused_until_ms == 0) {
        c->has_waiters = true;
        turn = UNKNOWN_BUSY;
    } else if (!c && all->callers.count < UNKNOWN_CALLERS_MAX) {
        *GS_VEC_PUSH(&all->callers) = (struct unknown_caller){ .name = name };
        x->route.has_turn = true;
        turn = UNKNOWN_ADMITTED;
    }
    (void)pthread_mutex_unlock(&all->lock);
    return turn;
}

void
unknown_paths_end_turn(struct exchange *x, enum unknown_result result)
{
    struct proxy *p = x->worker->proxy;
    struct unknown_callers *all = p->unknown_callers;
    struct unknown_caller *c;
    bool has_waiters;
    uint64_t name;

    (void)pthread_mutex_lock(&all->lock);
    c = find(all, x, &name);
    GS_ASSERT(c && c->refused_until_ms == 0);
    has_waiters = c->has_waiters;
    if (result == UNKNOWN_LACKED_USAGE)
        c->refused_until_ms = x->worker->loop->now_ms + UNKNOWN_REFUSED_MS;
    else
        *c = all->callers.items[--all->callers.count];
    (void)pthread_mutex_unlock(&all->lock);
    x->route.has_turn = false;
    for (uint32_t i = 0; has_waiters && i < p->opts.workers; i++)
        worker_wake(p->workers[i]);
}
