/* memory.c - allocates exchanges, and keeps freed ones for the next requests of the worker. */
#include <gossamer/base/alloc.h>

#include "proxy/exchange/body.h"
#include "proxy/exchange/exchange.h"

/* If a worker has more exchanges than this in flight, most of them are long streams. */
#define MANY_EXCHANGES 256
#define ARENA_SPARE_BYTES 160 /* room for the headers that the proxy adds to a request */

/* Allocates an exchange. With many in flight, memory matters more than reuse, so the arena is then
 * only as large as this request's head needs. */
static struct exchange *
allocate(const struct worker *w, const struct head *h)
{
    size_t bytes = EXCHANGE_ARENA_BYTES;
    struct exchange *x;

    if (w->counters.exchanges_open > MANY_EXCHANGES) {
        bytes = ARENA_SPARE_BYTES + h->target.len + h->authority.len + h->path.len;
        for (size_t i = 0; i < h->count; i++)
            bytes += sizeof(struct field) + h->fields[i].name.len + h->fields[i].value.len + 4;
        /* For a large head, keep this first allocation small. The head then goes into chunks that
         * the arena allocates later, and only those are charged to the memory limit. */
        if (bytes > 2 * EXCHANGE_ARENA_BYTES)
            bytes = ARENA_SPARE_BYTES;
    }
    x = gs_alloc(sizeof(*x) + bytes);
    x->arena_size = (uint32_t)bytes;
    return x;
}

struct exchange *
exchange_alloc(struct worker *w, const struct head *h)
{
    struct exchange *x = w->exchanges.spare;

    if (!x)
        return allocate(w, h);
    w->exchanges.spare = x->next_free;
    w->exchanges.spare_count--;
    gs_cache_prefetch(x->next_free, offsetof(struct exchange, to));
    return x;
}

static void
do_free(struct gs_defer *g)
{
    struct exchange *x = GS_CONTAINER(g, struct exchange, deferred_free);
    struct worker *w = x->worker;

    body_free(x);
    gs_arena_fini(&x->arena);
    GS_ASSERT(gs_fsm_is(&x->fsm, X_DONE));
    GS_ASSERT(!x->root);
    GS_ASSERT(!gs_list_linked(&x->attempt.link));
    if (GS_ASAN || w->exchanges.spare_count >= EXCHANGES_KEPT_MAX ||
        x->arena_size != EXCHANGE_ARENA_BYTES || exchange_is_tight(x)) {
        gs_free(x);
        return;
    }
    x->next_free = w->exchanges.spare;
    w->exchanges.spare = x;
    w->exchanges.spare_count++;
}

void
exchange_free_later(struct exchange *x)
{
    gs_loop_free_later(x->worker->loop, &x->deferred_free, do_free);
}

void
exchange_pool_free(struct worker *w)
{
    while (w->exchanges.spare) {
        struct exchange *x = w->exchanges.spare;

        w->exchanges.spare = x->next_free;
        gs_free(x);
    }
    w->exchanges.spare_count = 0;
}
