/* worker.c - one worker: its loop, its listeners, its current snapshot, and its drain.
 *
 *   snapshot published ─▶ on_wake ─▶ adopt (between two events)
 *   outbound port ─▶ server_accept ─▶ outbound_begin
 *   mesh listener ─▶ mesh_in of the worker with the fewest streams
 *
 *   drain: accept the waiting connections ─▶ close the listeners, send GOAWAY to other nodes
 *          ─▶ exchanges finish ─▶ close idle connections ─▶ stop when nothing is open */
#include "proxy/worker.h"

#include <inttypes.h>
#include <gossamer/alloc.h>
#include <gossamer/log.h>
#include <gossamer/ring.h>

#include "proxy/authz/enforce.h"
#include "proxy/telemetry/access.h"
#include "proxy/mesh.h"
#include "proxy/mirror.h"
#include "proxy/secure.h"
#include "proxy/upstream/dial_cache.h"
#include "proxy/upstream/pool.h"

/* ---- per-slot and per-service state ---- */

static void
check_unused(const struct pool_queue *q)
{
    /* slots_reap() gives a slot to another endpoint only when its connections are closed. */
    GS_ASSERT(q->idle_count == 0);
    GS_ASSERT(q->waiting == 0);
}

struct endpoint_state *
worker_endpoint(struct worker *w, const struct endpoint *e)
{
    struct endpoint_state *at = atomic_load_explicit(&w->endpoints[e->slot], memory_order_relaxed);

    GS_ASSERT(e->generation % 2 == 1); /* the slot is in use */
    if (at && atomic_load_explicit(&at->generation, memory_order_relaxed) == e->generation)
        return at;
    if (!at) {
        at = gs_zalloc(sizeof(*at));
        pool_queue_init(&at->queue, at, 0);
        gs_list_init(&at->awaiting);
        atomic_store_explicit(&w->endpoints[e->slot], at, memory_order_release);
    }
    check_unused(&at->queue);
    GS_LIST_EACH(n, &at->queue.more)
        check_unused(GS_LIST_ENTRY(n, struct pool_queue, more));
    GS_ASSERT(gs_list_empty(&at->awaiting));
    gs_free(at->service);
    memset((char *)at + offsetof(struct endpoint_state, slot), 0,
           sizeof(*at) - offsetof(struct endpoint_state, slot));
    atomic_store_explicit(&at->ewma_us, 0, memory_order_relaxed);
    atomic_store_explicit(&at->generation, e->generation, memory_order_release);
    at->slot = e->slot;
    at->addr = e->addr;
    at->remote = !e->local && !e->origin;
    at->owner = e->owner;
    at->mesh = e->mesh;
    if (at->remote) {
        at->service = gs_alloc(e->service.len + 1);
        if (e->service.len > 0)
            memcpy(at->service, e->service.ptr, e->service.len);
        at->service[e->service.len] = '\0';
    }
    return at;
}

static void
endpoint_free(struct endpoint_state *at)
{
    if (!at)
        return;
    GS_LIST_EACH_SAFE(n, &at->queue.more)
        gs_free(GS_LIST_ENTRY(n, struct pool_queue, more));
    gs_free(at->service);
    gs_free(at);
}

struct service_state *
worker_service(struct worker *w, uint32_t id)
{
    GS_ASSERT(id < SERVICES_MAX);
    if (!w->services[id])
        w->services[id] = gs_zalloc(sizeof(struct service_state));
    return w->services[id];
}

struct host_state *
worker_host(struct worker *w, uint32_t id)
{
    GS_ASSERT(id < VIRTUAL_HOSTS_MAX);
    if (!w->hosts[id])
        w->hosts[id] = gs_zalloc(sizeof(struct host_state));
    return w->hosts[id];
}

#define SAMPLE_MS 1000

/* ---- clients ---- */

static void
on_accepted(void *arg, int fd)
{
    struct outbound_port *outbound_port = arg;
    struct worker *w = outbound_port->worker;

    if (atomic_load_explicit(&w->counters.connections_open, memory_order_relaxed) >=
            CONNECTIONS_MAX &&
        !server_evict(&w->conns, NULL)) {
        counter_add(&w->counters.connections_refused, 1);
        gs_fd_close(fd);
        return;
    }
    if (!server_accept(w->loop, fd, &outbound_port->opts, &w->conns))
        return;
    counter_add(&w->counters.connections_total, 1);
    counter_add(&w->counters.connections_open, 1);
    if (!gs_timer_armed(&w->sample_timer))
        gs_loop_arm(w->loop, &w->sample_timer, SAMPLE_MS);
}

static void
on_out_of_descriptors(void *arg)
{
    struct worker *w = ((struct outbound_port *)arg)->worker;

    counter_add(&w->counters.connections_refused, 1);
    (void)server_evict(&w->conns, NULL); /* for the next client */
}

static void
on_mesh_accepted(void *arg, int fd)
{
    mesh_in_accepted(((struct worker *)arg)->mesh_in, fd);
}

static void
on_mesh_out_of_descriptors(void *arg)
{
    struct worker *w = arg;

    counter_add(&w->counters.mesh_refused, 1);
    (void)server_evict(&w->conns, NULL);
}

/* ---- drain ---- */

static void
worker_stop(struct worker *w)
{
    if (w->stopped)
        return;
    GS_ASSERT(w->draining);
    GS_ASSERT(gs_list_empty(&w->conns));
    w->stopped = true;
    budget_stop(w);
    gs_loop_disarm(w->loop, &w->drain_timer);
    gs_loop_disarm(w->loop, &w->sample_timer);
    pthread_mutex_lock(&w->wake_lock);
    gs_wake_close(w->wake);
    w->wake = NULL;
    pthread_mutex_unlock(&w->wake_lock);
    if (!w->opts->shared)
        gs_loop_stop(w->loop);
    proxy_worker_stopped(w->proxy);
}

void
worker_conn_closed(struct worker *w)
{
    if (!w->draining || w->stopped || !gs_list_empty(&w->conns) || !gs_list_empty(&w->stream_conns))
        return;
    pool_close(w->pool);
    if (!pool_empty(w->pool) || w->egress_count > 0 || !dial_cache_close(w->dial_cache))
        return;
    mesh_out_close(w->mesh_out);
    if (!mesh_out_empty(w->mesh_out) || !mesh_in_empty(w->mesh_in))
        return;
    mesh_calls_close(w->mesh_calls);
    if (mesh_calls_empty(w->mesh_calls) && access_log_close(w->access))
        worker_stop(w);
}

static void
abort_connections(struct worker *w)
{
    LOG_WARN("drain.cut", "worker=%u connections=%" PRIu64, w->index,
             atomic_load(&w->counters.connections_open));
    gs_loop_disarm(w->loop, &w->drain_timer);
    GS_LIST_EACH_SAFE(n, &w->conns)
        server_conn_abort(n);
    GS_LIST_EACH_SAFE(n, &w->stream_conns)
        server_conn_abort(n);
    mesh_in_abort(w->mesh_in);
    mesh_out_abort(w->mesh_out);
}

static void
on_drain_timer(struct gs_timer *t)
{
    abort_connections(GS_CONTAINER(t, struct worker, drain_timer));
}

/* Until this node has the mesh's policy, connections wait in the listen backlog. After this time
 * they are accepted anyway, and get a response with the reason. */
#define ACCEPT_DELAY_MAX_MS (READY_WAIT_MS + 500)

static void
accept_callers(struct worker *w)
{
    gs_loop_disarm(w->loop, &w->accept_timer);
    for (uint32_t i = 0; i < w->opts->caller_count; i++) {
        struct outbound_port *port = &w->ports[i];

        if (!port->listener)
            port->listener =
                gs_listener_new(w->loop, port->fd,
                                &(struct gs_listener_events){ on_accepted, on_out_of_descriptors,
                                                              port, DESCRIPTORS_KEPT });
    }
}

static void
on_accept_timer(struct gs_timer *t)
{
    accept_callers(GS_CONTAINER(t, struct worker, accept_timer));
}

static void
close_listeners(struct worker *w)
{
    accept_callers(w);
    for (uint32_t i = 0; i < w->opts->caller_count; i++) {
        gs_listener_accept_waiting(w->ports[i].listener); /* their handshake is complete */
        gs_listener_close(w->ports[i].listener);
        w->ports[i].listener = NULL;
    }
    if (!w->mesh_listener)
        return;
    gs_listener_accept_waiting(w->mesh_listener);
    gs_listener_close(w->mesh_listener);
    w->mesh_listener = NULL;
}

static void
drain_start(struct worker *w)
{
    uint64_t drain_ms = w->root->settings.drain_ms;

    if (w->draining)
        return;
    GS_ASSERT(!w->stopped);
    mirror_drop_all(w, REASON_DRAINING);
    w->draining = true;
    reach_stop(w->reach);
    close_listeners(w);
    if (w->index == 0)
        proxy_drain_others(w->proxy); /* they get no more connections from this one */
    mesh_in_drain(w->mesh_in);
    mesh_calls_stop_outgoing(w->mesh_calls);
    GS_LIST_EACH_SAFE(n, &w->conns)
        server_conn_drain(n);
    GS_LIST_EACH_SAFE(n, &w->stream_conns)
        server_conn_drain(n);
    gs_loop_arm(w->loop, &w->drain_timer, drain_ms > 0 ? drain_ms : 1);
    worker_conn_closed(w);
}

/* Called by other threads. The worker may be stopping, which closes w->wake. */
void
worker_wake(struct worker *w)
{
    pthread_mutex_lock(&w->wake_lock);
    if (w->wake)
        gs_wake_send(w->wake);
    pthread_mutex_unlock(&w->wake_lock);
}

void
worker_drain(struct worker *w)
{
    atomic_store(&w->drain_requested, true);
    worker_wake(w);
}

void
worker_force_stop(struct worker *w)
{
    atomic_store(&w->force_stop_requested, true);
    worker_wake(w);
}

/* Connections read their timeouts from the options of the port, not from the snapshot. */
static void
adopt(struct worker *w)
{
    const struct snapshot_settings *t;

    w->root = snapshot_adopt(w->opts->hub, w->index);
    secure_adopt(w); /* second, so that it has all nodes of the snapshot */
    t = &w->root->settings;
    for (uint32_t i = 0; i < w->opts->caller_count; i++) {
        struct http_server_options *o = &w->ports[i].opts;

        o->head_ms = t->head_ms;
        o->idle_ms = t->idle_ms;
        o->body_idle_ms = t->body_idle_ms;
    }
}

/* Pins the previous root while the two are compared. */
static void
adopt_newer(struct worker *w)
{
    struct snapshot *previous = w->root;

    snapshot_pin(previous, w->index);
    adopt(w);
    if (w->root != previous) {
        attempt_on_snapshot(w, previous);
        enforce_on_snapshot(w, previous);
    }
    snapshot_unpin(previous, w->index);
}

static void
on_wake(void *arg)
{
    struct worker *w = arg;

    if (w->stopped)
        return;
    adopt_newer(w);
    budget_update(w);
    mesh_in_take(w->mesh_in);
    if (gs_timer_armed(&w->accept_timer) && proxy_is_ready(w->proxy))
        accept_callers(w);
    if (atomic_load(&w->drain_requested))
        drain_start(w);
    if (w->draining && !w->stopped && atomic_load(&w->force_stop_requested))
        abort_connections(w);
}

/* ---- the handler of client connections ---- */

static void
on_refused(struct http_handler *h, enum reason r, const char *details, struct gs_slice id)
{
    struct worker *w = GS_CONTAINER(h, struct outbound_port, handler)->worker;

    counter_add(&w->counters.refused[r], 1);
    access_log_refused(w->access, r, details, id);
}

static void
on_conn_closed(struct http_handler *h)
{
    struct worker *w = GS_CONTAINER(h, struct outbound_port, handler)->worker;

    counter_sub(&w->counters.connections_open, 1);
    worker_conn_closed(w);
}

/* Copy values that only this thread can read to the counters. The timer is armed only while there
 * are clients, so that an idle worker sleeps. */
static void
on_sample(struct gs_timer *t)
{
    struct worker *w = GS_CONTAINER(t, struct worker, sample_timer);

    atomic_store_explicit(&w->counters.queued_bytes, w->loop->blocks.used_bytes,
                          memory_order_relaxed);
    atomic_store_explicit(&w->counters.loop_lag_us, w->loop->lag_max_us, memory_order_relaxed);
    w->loop->lag_max_us = 0;
    budget_update(w);
    if (!gs_list_empty(&w->conns))
        gs_loop_arm(w->loop, &w->sample_timer, SAMPLE_MS);
}

static void
init_ports(struct worker *w, const int *fds)
{
    const struct proxy_options *o = w->opts;

    w->ports = gs_calloc(o->caller_count, sizeof(*w->ports));
    for (uint32_t i = 0; i < o->caller_count; i++) {
        struct outbound_port *port = &w->ports[i];

        port->handler = (struct http_handler){ outbound_begin, on_refused, on_conn_closed };
        port->worker = w;
        port->caller = i;
        port->exposed = !gs_addr_is_loopback(&o->callers[i].outbound);
        port->opts = (struct http_server_options){ .handler = &port->handler,
                                                   .pool = w->h1,
                                                   .drain_idle_ms = DRAIN_IDLE_MS,
                                                   .via = "gossamer",
                                                   .connect = true };
        port->fd = fds[i];
    }
    if (!proxy_is_ready(w->proxy))
        gs_loop_arm(w->loop, &w->accept_timer, ACCEPT_DELAY_MAX_MS);
    else
        accept_callers(w);
}

struct worker *
worker_new(struct proxy *p, const struct proxy_options *o, uint32_t index,
           const struct worker_fds *fds)
{
    struct worker *w = gs_zalloc(sizeof(*w));
    static const char *const names[] = { "worker0", "worker1", "worker2", "worker3" };

    w->proxy = p;
    w->opts = o;
    w->index = index;
    w->loop = o->shared ? o->shared
                        : gs_loop_new(index < GS_COUNT(names) ? names[index] : "worker",
                                      o->seed + index + 1);
    w->stats = stat_table_new();
    w->h1 = h1_pool_new();
    gs_list_init(&w->conns);
    gs_list_init(&w->stream_conns);
    gs_list_init(&w->mirrors);
    gs_list_init(&w->admitted);
    w->pool = pool_new(w);
    w->dial_cache = dial_cache_new(w);
    w->mesh_out = mesh_out_new(w);
    w->reach = reach_new(w);
    w->access = access_log_new(w);
    w->taps = proxy_taps(p);
    w->users = proxy_users(p);
    gs_map_init(&w->caller_names, o->seed);
    gs_arena_init(&w->caller_arena, NULL, 0, 1024);
    w->observations = gs_ring_new(OBSERVATIONS_MAX, sizeof(struct observation));
    w->mesh_in = mesh_in_new(w);
    w->retry_floors = proxy_retry_floors(p);
    w->usages = proxy_usages(p);
    w->outlier_lock = proxy_outlier_lock(p);
    w->endpoints = gs_calloc(SLOTS_MAX, sizeof(*w->endpoints));
    w->services = gs_calloc(SERVICES_MAX, sizeof(struct service_state *));
    w->hosts = gs_calloc(VIRTUAL_HOSTS_MAX, sizeof(struct host_state *));
    pthread_mutex_init(&w->wake_lock, NULL);
    w->wake = gs_wake_new(w->loop, on_wake, w);
    gs_timer_init(&w->drain_timer, on_drain_timer);
    gs_timer_init(&w->sample_timer, on_sample);
    gs_timer_init(&w->accept_timer, on_accept_timer);
    w->mesh_calls = mesh_calls_new(w, fds->calls_in, fds->calls_out);
    init_ports(w, fds->callers);
    adopt(w);
    budget_start(w);
    if (fds->mesh >= 0)
        w->mesh_listener = gs_listener_new(w->loop, fds->mesh,
                                           &(struct gs_listener_events){ on_mesh_accepted,
                                                                         on_mesh_out_of_descriptors,
                                                                         w, DESCRIPTORS_KEPT });
    return w;
}

void
worker_free(struct worker *w)
{
    if (!w)
        return;
    GS_ASSERT(w->stopped);
    GS_ASSERT(atomic_load(&w->counters.exchanges_open) == 0);
    if (!w->opts->shared)
        gs_loop_free(w->loop);
    pool_free(w->pool);
    dial_cache_free(w->dial_cache);
    mesh_out_free(w->mesh_out);
    reach_free(w->reach);
    mesh_in_free(w->mesh_in);
    mesh_calls_free(w->mesh_calls);
    secure_fini(w);
    access_log_free(w->access);
    counts_fini(&w->counts);
    gs_map_fini(&w->caller_names);
    gs_arena_fini(&w->caller_arena);
    gs_ring_free(w->observations);
    exchange_pool_free(w);
    h1_pool_free(w->h1);
    stat_table_free(w->stats);
    for (uint32_t i = 0; i < SLOTS_MAX; i++)
        endpoint_free(atomic_load(&w->endpoints[i]));
    for (uint32_t i = 0; i < SERVICES_MAX; i++)
        gs_free(w->services[i]);
    for (uint32_t i = 0; i < VIRTUAL_HOSTS_MAX; i++)
        gs_free(w->hosts[i]);
    gs_free(w->hosts);
    gs_free(w->endpoints);
    gs_free(w->services);
    gs_free(w->ports);
    pthread_mutex_destroy(&w->wake_lock);
    gs_free(w);
}
