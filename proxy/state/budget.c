/* budget.c - see budget.h. */
#include "proxy/state/budget.h"

#include <gossamer/base/trim.h>

#include "proxy/state/local.h"

#define STALLED_FACTOR 32
#define TRIM_DELAY_MS 20      /* more is often freed soon */
#define CONNECTION_BYTES 1280 /* about */
#define REQUEST_BYTES 5120    /* with its connection to an endpoint */

/* The output of the turn is sent. What is still queued now really waits for a peer. */
static void
on_turn_ended(struct gs_defer *d)
{
    struct worker *w = GS_CONTAINER(d, struct worker, budget.shed);

    gs_defer_init(d, w->budget.on_excess);
    gs_loop_defer(w->loop, d);
}

size_t
budget_limit(const struct worker *w)
{
    return (size_t)(w->root->settings.buffer_mb > 0 ? w->root->settings.buffer_mb : BUDGET_MB)
           << 20;
}

static size_t
fixed_bytes_of(const struct worker *w)
{
    return (w->counters.connections_open + w->counters.upstream_idle) * CONNECTION_BYTES +
           w->counters.exchanges_open * REQUEST_BYTES + w->loop->blocks.state_bytes;
}

/* Connections and requests have a fixed size, and shedding buffers does not free it. So only a
 * part of the limit is charged for them, and budget_admits() limits the rest. */
static size_t
charged_max(const struct worker *w)
{
    return budget_limit(w) / 8 * 3 / w->opts->workers;
}

bool
budget_admits(struct worker *w, uint32_t alike)
{
    size_t max = charged_max(w), limit = budget_limit(w), total;

    if (w->budget.fixed_bytes < max &&
        fixed_bytes_of(w) > w->budget.fixed_bytes + BUDGET_STEP_BYTES)
        budget_update(w);
    total = atomic_load(&w->proxy->held_bytes);
    for (uint32_t i = 0; i < w->opts->workers; i++) {
        size_t bytes = fixed_bytes_of(w->proxy->workers[i]);

        total += bytes > max ? bytes - max : 0;
    }
    return total < (alike > BUDGET_FEW_REQUESTS ? limit : limit + limit / 16);
}

bool
budget_keeps_idle(const struct worker *w)
{
    return w->loop->blocks.state_bytes < charged_max(w);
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

size_t
budget_excess(const struct worker *w)
{
    size_t total = atomic_load(&w->proxy->held_bytes), own = w->loop->blocks.held_bytes;
    size_t target = budget_limit(w) / 4 * 3, share = target / w->opts->workers;

    if (total <= budget_limit(w) / 8 * 7 || own <= share)
        return 0;
    return total - target < own - share ? total - target : own - share;
}

/* ---- bodies that are kept for a retry ---- */

static bool
is_crowded(const struct worker *w, size_t held_bytes)
{
    return held_bytes + atomic_load(&w->proxy->replay_bytes) > budget_limit(w) / 16 * 15;
}

static void
set_replay(struct worker *w, struct replay *r, size_t bytes)
{
    struct budget *b = &w->budget;

    b->replay_bytes += bytes - r->bytes; /* may wrap */
    r->bytes = (uint32_t)bytes;
    if ((b->replay_bytes >= b->replay_reported + BUDGET_STEP_BYTES ||
         b->replay_bytes + BUDGET_STEP_BYTES <= b->replay_reported) &&
        w->loop->blocks.on_change)
        budget_update(w);
}

/* Large bodies leave some room for small ones, which any request may need. */
bool
budget_keep(struct worker *w, struct replay *r, size_t bytes)
{
    size_t limit = budget_limit(w), more = bytes - r->bytes;
    size_t total = atomic_fetch_add(&w->proxy->replay_bytes, more) + more;

    GS_ASSERT(bytes > r->bytes);
    if (total > limit / 2 - (bytes > REPLAY_BYTES_MAX ? limit / 64 : 0) ||
        total + atomic_load(&w->proxy->held_bytes) > limit / 8 * 7) {
        atomic_fetch_sub(&w->proxy->replay_bytes, more);
        return false;
    }
    if (r->bytes == 0) {
        gs_list_init(&r->link);
        gs_list_push_back(&w->budget.replays, &r->link);
    }
    set_replay(w, r, bytes);
    return true;
}

void
budget_release(struct worker *w, struct replay *r)
{
    GS_ASSERT(r->bytes > 0);
    atomic_fetch_sub(&w->proxy->replay_bytes, r->bytes);
    gs_list_remove(&r->link);
    set_replay(w, r, 0);
}

struct replay *
budget_next_evicted(struct worker *w)
{
    if (w->budget.replay_bytes == 0 || !is_crowded(w, atomic_load(&w->proxy->held_bytes)))
        return NULL;
    return GS_LIST_ENTRY(w->budget.replays.next, struct replay, link);
}

/* ---- the heap ----
 *
 * malloc() keeps what a worker frees, while sockets and other workers may use that part of the
 * budget again. So all workers together keep at most 1/32 of the limit in this way. */

static size_t
heap_bytes_of(const struct worker *w)
{
    const struct budget *b = &w->budget;

    return w->loop->blocks.held_bytes - w->loop->blocks.kernel_bytes - b->fixed_bytes +
           fixed_bytes_of(w) + b->replay_bytes;
}

void
budget_trim(struct worker *w)
{
    w->budget.heap_peak_bytes = heap_bytes_of(w);
    gs_block_pool_trim(&w->loop->blocks); /* its pieces would hold pages of the heap */
    gs_trim_heap();
}

static void
watch_heap(struct worker *w)
{
    struct budget *b = &w->budget;
    size_t bytes = heap_bytes_of(w);

    if (bytes > b->heap_peak_bytes)
        b->heap_peak_bytes = bytes;
    else if (b->heap_peak_bytes - bytes > budget_limit(w) / 32 / w->opts->workers &&
             !gs_timer_armed(&b->trim))
        gs_loop_arm(w->loop, &b->trim, TRIM_DELAY_MS);
}

/* ---- levels ---- */

void
budget_update(struct worker *w)
{
    struct gs_block_pool *p = &w->loop->blocks;
    struct budget *b = &w->budget;
    size_t change = charge_fixed(w) - p->reported_bytes, limit = budget_limit(w); /* may wrap */
    size_t before = atomic_fetch_add(&w->proxy->held_bytes, change), total = before + change;
    size_t own = p->held_bytes + b->replay_bytes;

    watch_heap(w);
    b->replay_reported = b->replay_bytes;
    p->reported_bytes = p->held_bytes;
    p->promised_max = limit / 4 / w->opts->workers;
    p->pressure = total >= limit      ? GS_PRESSURE_FULL
                  : total > limit / 2 ? GS_PRESSURE_TIGHT
                                      : GS_PRESSURE_NONE;
    atomic_store_explicit(&w->counters.held_bytes, own, memory_order_relaxed);
    if (own > b->recent_bytes)
        b->recent_bytes = own;
    if (b->recent_bytes > b->peak_bytes)
        b->peak_bytes = b->recent_bytes;
    if ((p->pressure != GS_PRESSURE_NONE || b->peak_bytes > BUDGET_BURST_BYTES) &&
        !gs_timer_armed(&b->timer))
        gs_loop_arm(w->loop, &b->timer, BUDGET_CHECK_MS);
    if (total >= before && !p->overrun && (budget_excess(w) > 0 || budget_next_evicted(w))) {
        p->overrun = true;
        gs_loop_free_later(w->loop, &b->shed, on_turn_ended);
    }
    if ((before > limit / 8 * 7) == (total > limit / 8 * 7) &&
        is_crowded(w, before) == is_crowded(w, total))
        return;
    for (uint32_t i = 0; i < w->opts->workers; i++)
        worker_wake(w->proxy->workers[i]);
}

void
budget_add_holder(struct worker *w, struct conn_usage u, enum holder_class class,
                  struct gs_list *link, void (*shed)(struct gs_list *link))
{
    bool hoards = u.stalled && (u.idle || u.bytes > BUDGET_WAITING_BYTES);
    struct holder h = { (uint64_t)u.bytes * class * (hoards ? STALLED_FACTOR : 1), u.bytes,
                        w->budget.holders.count, link, shed };

    if (u.bytes > 0)
        *GS_VEC_PUSH(&w->budget.holders) = h;
}

static void
on_change(void *worker)
{
    budget_update(worker);
}

void
budget_start(struct worker *w, void (*on_excess)(struct gs_defer *d),
             void (*on_timer)(struct gs_timer *t), void (*on_trim)(struct gs_timer *t))
{
    w->budget.on_excess = on_excess;
    gs_list_init(&w->budget.replays);
    gs_defer_init(&w->budget.shed, on_excess);
    gs_timer_init(&w->budget.timer, on_timer);
    gs_timer_init(&w->budget.trim, on_trim);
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
    gs_loop_disarm(w->loop, &w->budget.trim);
    atomic_fetch_sub(&w->proxy->held_bytes, p->reported_bytes);
    p->held_bytes -= w->budget.fixed_bytes;
    p->reported_bytes = 0;
    p->on_change = NULL;
    p->overrun = false;
    p->pressure = GS_PRESSURE_NONE;
}
