/* overload.c - tracks the memory that traffic holds in all workers, against proxy.buffer_mb. Each
 * worker adds the changes of its own use to shared sums, and derives the level of pressure from
 * them (see overload.h). shed.c frees memory when there is an excess. */
#include "proxy/state/overload.h"

#include <gossamer/base/clock.h>
#include <gossamer/base/trim.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/requests.h>

#include "proxy/state/local.h"

#define TRIM_DELAY_MS 20 /* wait before a trim, because more is often freed soon */
/* The interval at which free heap memory is returned to the system while more than a quarter of the
 * memory limit is used. */
#define TRIM_BUSY_MS 50
#define CONNECTION_BYTES 1280 /* the approximate fixed size of a connection */
/* The approximate fixed size of a request, including its connection to an endpoint. */
#define REQUEST_BYTES 5120
/* What one more worker adds to a busy process, apart from its traffic: the gaps in its heap, its
 * stack and its statistics. tests/soak has nodes with one, two and three workers, and shows it. */
#define WORKER_BYTES (3u << 20)
/* No part of a limit this small is set aside for workers. One prompt of 4 MiB must still fit into
 * it, together with the kernel's buffers of its sockets. */
#define SMALL_LIMIT_BYTES (16u << 20)

/* Schedules on_excess to run after the output of this turn of the loop has been sent. Output that
 * is still queued then is really waiting for a peer, and not just for the flush. */
static void
on_turn_ended(struct gs_defer *d)
{
    struct worker *w = GS_CONTAINER(d, struct worker, overload.shed);

    gs_defer_init(d, w->overload.on_excess);
    gs_loop_defer(w->loop, d);
}

size_t
overload_limit(const struct worker *w)
{
    return (size_t)(w->root->settings.buffer_mb > 0 ? w->root->settings.buffer_mb : MEMORY_LIMIT_MB)
           << 20;
}

static size_t
fixed_bytes_of(const struct worker *w)
{
    return (w->counters.connections_open + w->counters.upstream_idle) * CONNECTION_BYTES +
           w->counters.exchanges_open * REQUEST_BYTES + w->loop->blocks.state_bytes;
}

/* Returns the bytes in the buffers of all workers, plus the fixed memory of their connections and
 * requests. The fixed memory counts only up to fixed_max. */
static size_t
used_bytes(const struct worker *w, size_t fixed_max)
{
    size_t fixed = atomic_load(&w->proxy->fixed_bytes);

    return atomic_load(&w->proxy->held_bytes) + (fixed < fixed_max ? fixed : fixed_max);
}

static size_t
reserve_for_workers(const struct worker *w, size_t limit)
{
    size_t wanted = (size_t)(w->opts->workers - 1) * WORKER_BYTES;
    size_t spare = limit > SMALL_LIMIT_BYTES ? (limit - SMALL_LIMIT_BYTES) / 4 : 0;
    size_t most = GS_MIN(spare, limit / 8);

    return GS_MIN(wanted, most);
}

static bool
is_frugal(const struct worker *w)
{
    return used_bytes(w, 0) > overload_limit(w) / 8;
}

size_t
overload_closing_level(const struct worker *w)
{
    size_t limit = overload_limit(w);

    return limit / 4 * 3 - reserve_for_workers(w, limit);
}

size_t
overload_used(const struct worker *w)
{
    /* Buffers may always have a quarter. */
    return used_bytes(w, overload_closing_level(w) - overload_limit(w) / 4);
}

/* Returns by how much the use plus `more` exceeds the level at which connections are closed, or
 * 0. */
static size_t
overdraft(const struct worker *w, size_t more)
{
    size_t level = overload_closing_level(w), used = overload_used(w) + more;

    return used > level ? used - level : 0;
}

bool
overload_is_urgent(const struct worker *w)
{
    return overdraft(w, 0) > overload_limit(w) / 8;
}

/* A caller with few requests in flight should not be refused because a busier caller has filled the
 * buffers. So when such a caller is admitted, the memory in all buffers counts only up to 1/32 of
 * the limit. */
bool
overload_admits(struct worker *w, const char *caller, uint32_t stat, uint32_t **alike)
{
    size_t limit = overload_limit(w), total = atomic_load(&w->proxy->held_bytes);
    uint64_t hash = caller ? gs_hash(caller, strlen(caller), w->opts->seed) : 0;
    bool is_busy;

    *alike = &w->overload.alike[(hash + stat) % GS_COUNT(w->overload.alike)];
    is_busy = ++**alike > OVERLOAD_FEW_REQUESTS;
    if (!is_busy && total > limit / 32)
        total = limit / 32;
    if (fixed_bytes_of(w) > w->overload.fixed_bytes + OVERLOAD_STEP_BYTES)
        overload_update(w);
    for (uint32_t i = 0; i < w->opts->workers; i++)
        total += fixed_bytes_of(w->proxy->workers[i]);
    return total < (is_busy ? limit : limit + limit / 16);
}

bool
overload_keeps_idle(const struct worker *w)
{
    return w->loop->blocks.state_bytes < overload_limit(w) / 8 * 3 / w->opts->workers;
}

static struct worker *
fullest_worker(struct worker *w)
{
    for (uint32_t i = 0; i < w->opts->workers; i++) {
        if (w->proxy->workers[i]->overload.held_bytes > w->overload.held_bytes)
            w = w->proxy->workers[i];
    }
    return w;
}

/* Returns the bytes that this worker has to free. At first only the worker that holds the most
 * memory frees any, because it most likely has the connections that hold too much. The other
 * workers free memory too if the excess keeps growing. */
size_t
overload_excess(struct worker *w)
{
    size_t over = overdraft(w, 0), excess = over + overload_limit(w) / 16;
    size_t total = atomic_load(&w->proxy->held_bytes), own = w->loop->blocks.held_bytes;
    size_t share = (total - excess) / w->opts->workers;

    /* Other workers may have just freed their memory, so `total` can be less than `excess`. */
    if (over == 0 || total < excess || own <= share)
        return 0;
    if (over < overload_limit(w) / 16 && fullest_worker(w) != w)
        return 0;
    return excess < own - share ? excess : own - share;
}

/* ---- bodies that are kept for a retry ---- */

static bool
is_crowded(const struct worker *w)
{
    return overdraft(w, atomic_load(&w->proxy->replay_bytes)) > 0;
}

static void
set_replay(struct worker *w, struct replay *r, size_t bytes)
{
    struct overload *o = &w->overload;

    o->replay_bytes += bytes - r->bytes; /* may wrap around, which subtracts */
    r->bytes = (uint32_t)bytes;
    if ((o->replay_bytes >= o->replay_reported + OVERLOAD_STEP_BYTES ||
         o->replay_bytes + OVERLOAD_STEP_BYTES <= o->replay_reported) &&
        w->loop->blocks.on_change)
        overload_update(w);
}

/* Bodies that are kept for retries may use half of the limit. Large ones must leave 1/64 of the
 * limit free in that half, because any request may need room for a small one. A small body is kept
 * even if older ones must then be dropped, because most retries follow soon. */
bool
overload_keep(struct worker *w, struct replay *r, size_t bytes)
{
    size_t limit = overload_limit(w), more = bytes - r->bytes;
    size_t total = atomic_fetch_add(&w->proxy->replay_bytes, more) + more;

    GS_ASSERT(bytes > r->bytes);
    if (total > limit / 2 - (bytes > REPLAY_BYTES_MAX ? limit / 64 : 0) ||
        (bytes > limit / 64 && overdraft(w, total + limit / 16) > 0)) {
        atomic_fetch_sub(&w->proxy->replay_bytes, more);
        return false;
    }
    if (r->bytes == 0)
        gs_list_push_back(&w->overload.replays, &r->link);
    set_replay(w, r, bytes);
    return true;
}

void
overload_release(struct worker *w, struct replay *r)
{
    GS_ASSERT(r->bytes > 0);
    atomic_fetch_sub(&w->proxy->replay_bytes, r->bytes);
    gs_list_remove(&r->link);
    set_replay(w, r, 0);
}

struct replay *
overload_next_evicted(struct worker *w)
{
    if (w->overload.replay_bytes <= overload_limit(w) / 16 / w->opts->workers || !is_crowded(w))
        return NULL;
    return GS_LIST_ENTRY(w->overload.replays.next, struct replay, link);
}

/* ---- the heap ----
 *
 * malloc() keeps what a worker frees, while sockets and other workers may use that part of the
 * limit again. So the heap is trimmed when its use has fallen by 1/32 of the limit.
 *
 * But the process also grows while that use stays the same. New buffers touch the pages that a trim
 * has returned, while old ones leave theirs behind. So even light traffic can make the heap as
 * large as it has ever been, which may be three quarters of the limit. Sockets and large bodies
 * reuse none of that, because a large body gets a mapping of its own. So while traffic uses more
 * than a quarter of the limit, a worker whose use changes trims the heap, unless any worker has
 * just done so. It does not wait for a timer, because a flood can fill a small limit within one
 * turn of the loop. Above half of the limit, each worker also trims regularly. */

static size_t
heap_bytes_of(const struct worker *w)
{
    const struct gs_block_pool *p = &w->loop->blocks;

    return p->held_bytes - p->kernel_bytes + fixed_bytes_of(w) + w->overload.replay_bytes;
}

void
overload_trim(struct worker *w)
{
    w->overload.heap_peak_bytes = heap_bytes_of(w);
    /* Empty the block pool first, because its cached blocks would keep pages of the heap in use. */
    gs_block_pool_trim(&w->loop->blocks);
    gs_trim_heap();
    atomic_store(&w->proxy->trimmed_ms, gs_clock_ns() / 1000000); /* a large heap takes a while */
}

static void
watch_heap(struct worker *w)
{
    struct overload *o = &w->overload;
    size_t bytes = heap_bytes_of(w), limit = overload_limit(w);
    size_t used = used_bytes(w, 0) + atomic_load(&w->proxy->replay_bytes);

    o->heap_peak_bytes = GS_MAX(o->heap_peak_bytes, bytes);
    if (used > limit / 4 && w->loop->now_ms > atomic_load(&w->proxy->trimmed_ms) + TRIM_BUSY_MS)
        overload_trim(w);
    if (gs_timer_armed(&o->trim))
        return;
    if (o->heap_peak_bytes - bytes > limit / 32 / w->opts->workers)
        gs_loop_arm(w->loop, &o->trim, TRIM_DELAY_MS);
    else if (used > limit / 2)
        gs_loop_arm(w->loop, &o->trim, TRIM_BUSY_MS);
}

/* ---- levels ---- */

/* Adds the changes of this worker's use to the sums of all workers. Returns false if the worker's
 * use has fallen. */
static bool
report(struct worker *w, size_t held, size_t fixed)
{
    struct gs_block_pool *p = &w->loop->blocks;
    size_t before = p->reported_bytes + w->overload.fixed_bytes;

    /* May wrap around, which subtracts. */
    atomic_fetch_add(&w->proxy->held_bytes, held - p->reported_bytes);
    atomic_fetch_add(&w->proxy->fixed_bytes, fixed - w->overload.fixed_bytes);
    w->overload.held_bytes = p->reported_bytes = held;
    w->overload.fixed_bytes = fixed;
    return held + fixed >= before;
}

static bool
must_free(struct worker *w)
{
    bool is_patient = w->loop->now_ms < w->overload.patient_until_ms && !overload_is_urgent(w);

    return (!is_patient && overload_excess(w) > 0) || overload_next_evicted(w);
}

void
overload_update(struct worker *w)
{
    struct gs_block_pool *p = &w->loop->blocks;
    struct overload *o = &w->overload;
    bool was_crowded = is_crowded(w), was_frugal = is_frugal(w);
    bool grows = report(w, p->held_bytes, fixed_bytes_of(w));
    size_t limit = overload_limit(w), total = used_bytes(w, limit / 8 * 3);
    size_t own = p->held_bytes + o->fixed_bytes + o->replay_bytes;

    watch_heap(w);
    o->replay_reported = o->replay_bytes;
    p->promised_max = limit / 4 / w->opts->workers;
    p->socket_start_bytes = limit / SOCKET_STARTS_IN_LIMIT;
    if (total >= limit)
        p->pressure = GS_PRESSURE_FULL;
    else if (total > limit / 2)
        p->pressure = GS_PRESSURE_TIGHT;
    else
        p->pressure = GS_PRESSURE_NONE;
    p->frugal = is_frugal(w);
    if (p->frugal)
        gs_buf_fini(&p->spare); /* it can have megabytes, which the limit does not count */
    else if (w->exchanges.has_paused_uploads)
        worker_wake(w);
    atomic_store_explicit(&w->counters.held_bytes, own, memory_order_relaxed);
    o->recent_bytes = GS_MAX(o->recent_bytes, own);
    o->peak_bytes = GS_MAX(o->peak_bytes, o->recent_bytes);
    if ((p->pressure != GS_PRESSURE_NONE || o->peak_bytes > OVERLOAD_BURST_BYTES) &&
        !gs_timer_armed(&o->timer))
        gs_loop_arm(w->loop, &o->timer, OVERLOAD_CHECK_MS);
    if (grows && !p->overrun && must_free(w)) {
        p->overrun = true;
        gs_loop_free_later(w->loop, &o->shed, on_turn_ended);
    }
    /* Wake the worker that has to free memory, because it may have no events of its own. */
    if (overdraft(w, 0) > 0 && fullest_worker(w) != w)
        worker_wake(fullest_worker(w));
    /* If one of these levels was crossed, wake all workers. One without events would otherwise keep
     * its bodies and its spare buffer, or stay frugal after the burst. */
    if (was_crowded == is_crowded(w) && was_frugal == p->frugal)
        return;
    for (uint32_t i = 0; i < w->opts->workers; i++)
        worker_wake(w->proxy->workers[i]);
}

static void
on_change(void *worker)
{
    overload_update(worker);
}

void
overload_start(struct worker *w, void (*on_excess)(struct gs_defer *d),
               void (*on_timer)(struct gs_timer *t), void (*on_trim)(struct gs_timer *t))
{
    w->overload.on_excess = on_excess;
    gs_list_init(&w->overload.replays);
    gs_defer_init(&w->overload.shed, on_excess);
    gs_timer_init(&w->overload.timer, on_timer);
    gs_timer_init(&w->overload.trim, on_trim);
    w->loop->trim_timer = &w->overload.trim;
    h1_pool_charge_to(w->h1, &w->loop->blocks);
    w->loop->blocks.on_change = on_change;
    w->loop->blocks.arg = w;
    overload_update(w);
}

void
overload_stop(struct worker *w)
{
    struct gs_block_pool *p = &w->loop->blocks;

    gs_defer_cancel(&w->overload.shed);
    gs_loop_disarm(w->loop, &w->overload.timer);
    gs_loop_disarm(w->loop, &w->overload.trim);
    w->loop->trim_timer = NULL;
    (void)report(w, 0, 0);
    p->on_change = NULL;
    p->overrun = p->frugal = false;
    p->pressure = GS_PRESSURE_NONE;
}
