/* shed.c - see shed.h. */
#include "proxy/accept/shed.h"

#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/base/trim.h>

#include "proxy/exchange/begin.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/mirror.h"
#include "proxy/mesh.h"
#include "proxy/upstream/upstream.h"

static int
compare_holders(const void *a, const void *b)
{
    const struct holder *x = a, *y = b;

    if (x->rank != y->rank)
        return x->rank > y->rank ? -1 : 1;
    return (x->order > y->order) - (x->order < y->order);
}

/* With 0 bytes, it only notes which connections make progress. Returns how many it has closed. */
static size_t
shed(struct worker *w, size_t bytes)
{
    struct budget *b = &w->budget;
    size_t closed = 0;

    GS_LIST_EACH(n, &w->conns)
        budget_add_holder(w, conn_usage(n), HOLDER_USUAL, n, conn_shed);
    GS_LIST_EACH(n, &w->loop->remains) {
        const struct stream_remains *r = GS_LIST_ENTRY(n, struct stream_remains, link);

        budget_add_holder(w, (struct conn_usage){ r->bytes, r->stalled }, HOLDER_USUAL, n, r->shed);
    }
    inbound_list_holders(w->inbound);
    client_list_holders(w);
    client_h2_list_holders(w);
    mesh_out_list_holders(w->mesh_out);
    if (bytes > 0 && b->holders.count > 0)
        qsort(b->holders.items, b->holders.count, sizeof(struct holder), compare_holders);
    for (size_t freed = 0; freed < bytes && closed < b->holders.count; closed++) {
        const struct holder *h = &b->holders.items[closed];

        h->shed(h->link); /* frees no other holder before the end of the turn */
        freed += h->bytes;
    }
    gs_free(b->holders.items);
    memset(&b->holders, 0, sizeof(b->holders));
    return closed;
}

static void
on_freed(struct gs_defer *d)
{
    GS_CONTAINER(d, struct worker, budget.shed)->loop->blocks.overrun = false;
}

static void
on_shed(struct gs_defer *d)
{
    struct worker *w = GS_CONTAINER(d, struct worker, budget.shed);
    size_t excess, closed;
    struct replay *r;

    gs_loop_free_later(w->loop, d, on_freed);
    while ((r = budget_next_evicted(w)))
        body_evict(r);
    excess = budget_excess(w);
    if (excess == 0)
        return;
    if (!gs_list_empty(&w->mirrors)) { /* that may be enough */
        mirror_drop_all(w, REASON_MEMORY);
        return;
    }
    closed = shed(w, excess);
    counter_add(&w->counters.shed, closed);
    GS_LOG_AT_MOST(
        1, GS_LOG_WARN, "proxy.buffers_full",
        "closed=%zu limit_mb=%zu hint=\"if this traffic is wanted, raise proxy.buffer_mb\"", closed,
        budget_limit(w) >> 20);
}

static void
trim(struct worker *w)
{
    exchange_pool_free(w);
    budget_trim(w);
}

static void
on_trim(struct gs_timer *t)
{
    trim(GS_CONTAINER(t, struct worker, budget.trim));
}

static void
on_timer(struct gs_timer *t)
{
    struct worker *w = GS_CONTAINER(t, struct worker, budget.timer);

    if (w->loop->blocks.pressure != GS_PRESSURE_NONE)
        (void)shed(w, 0);
    if (w->budget.peak_bytes > BUDGET_BURST_BYTES &&
        w->budget.recent_bytes < w->budget.peak_bytes / 4) {
        w->budget.peak_bytes = 0;
        trim(w);
    }
    w->budget.recent_bytes = 0;
    budget_update(w);
}

void
shed_start(struct worker *w)
{
    budget_start(w, on_shed, on_timer, on_trim);
}

void
shed_spare(struct worker *w)
{
    trim(w);
    gs_trim_buffer(w->loop->scratch, LOOP_SCRATCH_BYTES);
    gs_trim_stack(); /* TLS decrypts there */
}
