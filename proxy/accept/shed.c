/* shed.c - frees memory when a worker holds more than the memory limit allows (overload.h). It
 * gives up the cheapest things first: bodies that are kept for a retry, then mirrors, then idle
 * connections. Only then does it close connections and streams that are in use, in the order of
 * consumers.h. */
#include "proxy/accept/shed.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/base/trim.h>

#include "proxy/exchange/begin.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/mirror.h"
#include "proxy/mesh.h"
#include "proxy/pods/pod_route.h"
#include "proxy/upstream/pool.h"

/* To list and sort all consumers takes long, so after a search in vain the next one waits. */
#define PATIENCE_MS 50

/* Returns a number that identifies the caller of the connection. A caller is a pod, a service with
 * its own port, a local user in one cgroup, or another host. */
static uint64_t
caller_of(struct conn *c)
{
    const struct outbound_port *port = GS_CONTAINER(c->handler, struct outbound_port, handler);
    struct gs_addr peer;

    if (port->pod ? port == &port->pod->out : port->caller > 0 && !port->forward)
        return (uintptr_t)port;
    peer = conn_peer(c);
    return gs_owner_hash(port->pod ? GS_OWNER_NONE : conn_owner(c), &peer);
}

static void
list_consumers(struct worker *w, struct consumers *to)
{
    GS_LIST_EACH(n, &w->clients.conns)
        consumers_add_conn(to, conn_of_link(n), conn_usage(n), caller_of);
    GS_LIST_EACH(n, &w->loop->remains) {
        const struct stream_remains *r = GS_LIST_ENTRY(n, struct stream_remains, link);
        struct conn_usage u = { .bytes = r->bytes, .stalled_ms = w->loop->now_ms - r->moved_ms };

        consumers_add(to, r->peer_hash(n), u, n, r->shed);
    }
    inbound_list_consumers(w->peers.inbound, to);
    client_list_consumers(w, to);
    client_h2_list_consumers(w, to);
    mesh_out_list_consumers(w->upstream.mesh_out, to);
}

/* Closes connections and streams until `bytes` are freed or no more may be closed. Returns how many
 * it has closed. Unless the lack of memory is urgent, it closes only those that have stalled. */
static size_t
shed(struct worker *w, size_t bytes)
{
    struct consumers consumers = { .late_ms = w->loop->late_ms };
    size_t closed = 0, freed = 0, most;
    bool is_urgent = overload_is_urgent(w);

    list_consumers(w, &consumers);
    most = consumers_sort(&consumers, w->loop->blocks.held_bytes);
    for (size_t i = 0; freed < bytes && i < most; i++) {
        const struct consumer *h = &consumers.all.items[i];

        if (!h->has_stalled && !is_urgent)
            continue;
        /* This frees no other consumer in the list before the current iteration of the event loop
         * ends. */
        h->shed(h->link);
        freed += h->usage.bytes;
        closed++;
    }
    if (freed < bytes)
        w->overload.patient_until_ms = w->loop->now_ms + PATIENCE_MS;
    gs_free(consumers.all.items);
    return closed;
}

static void
on_freed(struct gs_defer *d)
{
    GS_CONTAINER(d, struct worker, overload.shed)->loop->blocks.overrun = false;
}

static void
on_shed(struct gs_defer *d)
{
    struct worker *w = GS_CONTAINER(d, struct worker, overload.shed);
    size_t excess, freed, closed;
    struct replay *r;

    gs_loop_free_later(w->loop, d, on_freed);
    while ((r = overload_next_evicted(w)))
        body_evict(r);
    excess = overload_excess(w);
    if (excess == 0)
        return;
    if (!gs_list_empty(&w->exchanges.mirrors)) {
        /* Drop the mirrors first, because that may free enough. */
        mirror_drop_all(w, REASON_MEMORY);
        return;
    }
    freed = pool_shed_idle(w->upstream.pool, excess);
    if (freed >= excess)
        return;
    closed = shed(w, excess - freed);
    if (closed == 0)
        return;
    counter_add(&w->counters.shed, closed);
    GS_LOG_AT_MOST(
        1, GS_LOG_WARN, "proxy.buffers_full",
        "closed=%zu limit_mb=%zu hint=\"if this traffic is wanted, raise proxy.buffer_mb\"", closed,
        overload_limit(w) >> 20);
}

static void
trim(struct worker *w)
{
    exchange_pool_free(w);
    overload_trim(w);
}

static void
on_trim(struct gs_timer *t)
{
    trim(GS_CONTAINER(t, struct worker, overload.trim));
}

static void
on_timer(struct gs_timer *t)
{
    struct worker *w = GS_CONTAINER(t, struct worker, overload.timer);

    if (w->overload.peak_bytes > OVERLOAD_BURST_BYTES &&
        w->overload.recent_bytes < w->overload.peak_bytes / 4) {
        w->overload.peak_bytes = 0;
        trim(w);
    }
    w->overload.recent_bytes = 0;
    overload_update(w);
}

void
shed_start(struct worker *w)
{
    overload_start(w, on_shed, on_timer, on_trim);
}

void
shed_spare(struct worker *w)
{
    trim(w);
    gs_trim_buffer(w->loop->scratch, LOOP_SCRATCH_BYTES);
    /* Also release the unused pages of the stack, because TLS decrypts into a buffer there. */
    gs_trim_stack();
}
