/* budget.c - see budget.h. */
#include "proxy/state/budget.h"

#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/base/trim.h>

#include "proxy/mesh.h"
#include "proxy/exchange/mirror.h"

#define STALLED_FACTOR 32
#define CONNECTION_BYTES 1280 /* about */
#define REQUEST_BYTES 5120

static void on_turn_ended(struct gs_defer *d);

static size_t
limit_of(const struct worker *w)
{
    return (size_t)(w->root->settings.buffer_mb > 0 ? w->root->settings.buffer_mb : BUDGET_MB)
           << 20;
}

static size_t
fixed_bytes_of(const struct worker *w)
{
    return w->counters.connections_open * CONNECTION_BYTES +
           w->counters.exchanges_open * REQUEST_BYTES;
}

/* Connections and requests have a fixed size, and shedding buffers does not free it. So only a
 * part of the limit is charged for them, and budget_admits() limits the rest. */
static size_t
charged_max(const struct worker *w)
{
    return limit_of(w) / 8 * 3 / w->opts->workers;
}

bool
budget_admits(struct worker *w, uint32_t alike)
{
    size_t max = charged_max(w), limit = limit_of(w), total;

    if (w->budget.fixed_bytes < max &&
        fixed_bytes_of(w) > w->budget.fixed_bytes + BUDGET_STEP_BYTES)
        budget_update(w);
    total = atomic_load(proxy_held(w->proxy));
    for (uint32_t i = 0; i < w->opts->workers; i++) {
        size_t bytes = fixed_bytes_of(proxy_worker(w->proxy, i));

        total += bytes > max ? bytes - max : 0;
    }
    return total < (alike > BUDGET_FEW_REQUESTS ? limit : limit + limit / 16);
}

/* Returns what the worker holds. */
static size_t
charge_fixed(struct worker *w)
{
    size_t bytes = fixed_bytes_of(w), max = charged_max(w);

    w->loop->blocks.held_bytes -= w->budget.fixed_bytes;
    w->budget.fixed_bytes = bytes < max ? bytes : max;
    return w->loop->blocks.held_bytes += w->budget.fixed_bytes;
}

/* How much this worker has to free. One that uses less than its share keeps all of it. */
static size_t
excess_of(const struct worker *w)
{
    size_t total = atomic_load(proxy_held(w->proxy)), own = w->loop->blocks.held_bytes;
    size_t target = limit_of(w) / 4 * 3, share = target / w->opts->workers;

    if (total <= limit_of(w) / 8 * 7 || own <= share)
        return 0;
    return total - target < own - share ? total - target : own - share;
}

void
budget_update(struct worker *w)
{
    struct gs_block_pool *p = &w->loop->blocks;
    struct budget *b = &w->budget;
    size_t change = charge_fixed(w) - p->reported_bytes, limit = limit_of(w); /* may wrap */
    size_t before = atomic_fetch_add(proxy_held(w->proxy), change), total = before + change;

    p->reported_bytes = p->held_bytes;
    p->promised_max = limit / 4 / w->opts->workers;
    p->pressure = total >= limit      ? GS_PRESSURE_FULL
                  : total > limit / 2 ? GS_PRESSURE_TIGHT
                                      : GS_PRESSURE_NONE;
    atomic_store_explicit(&w->counters.held_bytes, p->held_bytes, memory_order_relaxed);
    if (p->held_bytes > b->recent_bytes)
        b->recent_bytes = p->held_bytes;
    if (b->recent_bytes > b->peak_bytes)
        b->peak_bytes = b->recent_bytes;
    if ((p->pressure != GS_PRESSURE_NONE || b->peak_bytes > BUDGET_BURST_BYTES) &&
        !gs_timer_armed(&b->timer))
        gs_loop_arm(w->loop, &b->timer, BUDGET_CHECK_MS);
    if (total >= before && excess_of(w) > 0 && !p->overrun) {
        p->overrun = true;
        gs_loop_free_later(w->loop, &b->shed, on_turn_ended);
    }
    if ((before > limit / 8 * 7) == (total > limit / 8 * 7))
        return;
    for (uint32_t i = 0; i < w->opts->workers; i++)
        worker_wake(proxy_worker(w->proxy, i));
}

/* ---- shedding ---- */

void
budget_add_holder(struct worker *w, struct conn_usage u, enum holder_class class,
                  struct gs_list *link, void (*shed)(struct gs_list *link))
{
    struct holder h = { (uint64_t)u.bytes * class * (u.stalled ? STALLED_FACTOR : 1), u.bytes,
                        w->budget.holders.count, link, shed };

    if (u.bytes > 0)
        *GS_VEC_PUSH(&w->budget.holders) = h;
}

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
        budget_add_holder(w, server_conn_usage(n), HOLDER_USUAL, n, server_conn_shed);
    inbound_list_holders(w->inbound);
    if (bytes > 0 && b->holders.count > 0)
        qsort(b->holders.items, b->holders.count, sizeof(struct holder), compare_holders);
    for (size_t freed = 0; freed < bytes && closed < b->holders.count; closed++) {
        const struct holder *h = &b->holders.items[closed];

        h->shed(h->link); /* nothing is freed before the end of the turn */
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
    size_t excess = excess_of(w), closed;

    gs_loop_free_later(w->loop, d, on_freed);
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
        limit_of(w) >> 20);
}

/* The output of the turn is sent. What is still queued now really waits for a peer. */
static void
on_turn_ended(struct gs_defer *d)
{
    gs_defer_init(d, on_shed);
    gs_loop_defer(GS_CONTAINER(d, struct worker, budget.shed)->loop, d);
}

/* ---- time ---- */

static void
on_timer(struct gs_timer *t)
{
    struct worker *w = GS_CONTAINER(t, struct worker, budget.timer);

    if (w->loop->blocks.pressure != GS_PRESSURE_NONE)
        (void)shed(w, 0);
    if (w->budget.peak_bytes > BUDGET_BURST_BYTES &&
        w->budget.recent_bytes < w->budget.peak_bytes / 4) {
        w->budget.peak_bytes = 0;
        gs_trim_heap();
    }
    w->budget.recent_bytes = 0;
    budget_update(w);
}

static void
on_change(void *worker)
{
    budget_update(worker);
}

void
budget_start(struct worker *w)
{
    gs_defer_init(&w->budget.shed, on_shed);
    gs_timer_init(&w->budget.timer, on_timer);
    h1_pool_charge_to(w->h1, &w->loop->blocks);
    w->loop->blocks.on_change = on_change;
    w->loop->blocks.arg = w;
    budget_update(w);
}

void
budget_stop(struct worker *w)
{
    struct gs_block_pool *p = &w->loop->blocks;

    gs_defer_cancel(&w->budget.shed);
    gs_loop_disarm(w->loop, &w->budget.timer);
    atomic_fetch_sub(proxy_held(w->proxy), p->reported_bytes);
    p->held_bytes -= w->budget.fixed_bytes;
    p->reported_bytes = 0;
    p->on_change = NULL;
    p->overrun = false;
    p->pressure = GS_PRESSURE_NONE;
}
