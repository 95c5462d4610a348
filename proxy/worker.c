/* worker.c - one worker: its loop, its listeners, its current snapshot, and its drain.
 *
 *   snapshot published ─▶ on_wake ─▶ adopt (between two events)
 *   outbound port ─▶ server_accept ─▶ outbound_begin
 *   mesh listener ─▶ inbound of the worker with the fewest streams
 *
 *   drain: close port 4143, send GOAWAY to other nodes ─▶ close the other listeners (see proxy_end)
 *          ─▶ exchanges finish ─▶ close idle connections ─▶ stop when nothing is open */
#include "proxy/state/local.h"

#include <inttypes.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/base/ring.h>

#include "proxy/authz/enforce.h"
#include "proxy/telemetry/access.h"
#include "proxy/mesh.h"
#include "proxy/exchange/mirror.h"
#include "proxy/state/secure.h"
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
        gs_list_init(&at->watched);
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

/* NULL: the connection was closed. */
static struct server_conn *
serve(struct outbound_port *port, int fd)
{
    struct worker *w = port->worker;
    struct server_conn *c;

    if (atomic_load_explicit(&w->counters.connections_open, memory_order_relaxed) >=
            CONNECTIONS_MAX &&
        !server_evict(&w->conns, NULL)) {
        counter_add(&w->counters.connections_refused, 1);
        gs_fd_close(fd);
        return NULL;
    }
    c = server_accept(w->loop, fd, &port->opts, &w->conns);
    if (!c)
        return NULL;
    counter_add(&w->counters.connections_total, 1);
    counter_add(&w->counters.connections_open, 1);
    if (!gs_timer_armed(&w->sample_timer))
        gs_loop_arm(w->loop, &w->sample_timer, SAMPLE_MS);
    return c;
}

static void
on_accepted(void *port, int fd)
{
    (void)serve(port, fd);
}

static void
take_adopted(struct worker *w)
{
    for (struct inbox_item *item; (item = inbox_take(&w->adopted)); gs_free(item)) {
        struct server_conn *c = serve(&w->ports[item->caller], item->fd);

        if (c)
            server_conn_resume(c, item->tunnel);
    }
}

static void
on_hand_over(struct http_handler *h, int fd, const char *tunnel)
{
    proxy_hand_over(GS_CONTAINER(h, struct outbound_port, handler)->worker->proxy, fd, tunnel);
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
    inbound_accepted(((struct worker *)arg)->inbound, fd);
}

static void
on_mesh_out_of_descriptors(void *arg)
{
    struct worker *w = arg;

    counter_add(&w->counters.mesh_refused, 1);
    (void)server_evict(&w->conns, NULL);
}

/* After this time, waiting connections are accepted anyway. A node that is not ready responds with
 * the reason. */
#define ACCEPT_DELAY_MAX_MS (READY_WAIT_MS + 500)

static void
start_accepting(struct worker *w, enum proxy_accept whose)
{
    if (whose >= PROXY_ACCEPT_NODES && w->mesh_listener)
        gs_listener_resume(w->mesh_listener);
    if (whose >= PROXY_ACCEPT_NODES && w->former_listener)
        gs_listener_resume(w->former_listener);
    if (whose < PROXY_ACCEPT_ALL)
        return;
    gs_loop_disarm(w->loop, &w->accept_timer);
    for (size_t i = 0; i < w->sockets.count; i++) {
        struct outbound_socket *s = &w->sockets.items[i];
        struct gs_listener_events events = { on_accepted, on_out_of_descriptors,
                                             &w->ports[s->caller], DESCRIPTORS_KEPT };

        if (!s->listener)
            s->listener = gs_listener_new(w->loop, s->fd, &events);
    }
}

static void
on_accept_timer(struct gs_timer *t)
{
    start_accepting(GS_CONTAINER(t, struct worker, accept_timer), PROXY_ACCEPT_ALL);
}

/* ---- drain ---- */

#define RETIRE_GRACE_MS 5000 /* for other nodes to move to the next process */

static void
worker_stop(struct worker *w)
{
    if (w->stopped)
        return;
    GS_ASSERT(w->draining);
    GS_ASSERT(gs_list_empty(&w->conns));
    w->stopped = true;
    budget_stop(w);
    inbound_drain(w->inbound);
    gs_loop_disarm(w->loop, &w->retire_timer);
    gs_loop_disarm(w->loop, &w->drain_timer);
    gs_loop_disarm(w->loop, &w->sample_timer);
    pthread_mutex_lock(&w->wake_lock);
    gs_wake_close(w->wake);
    w->wake = NULL;
    pthread_mutex_unlock(&w->wake_lock);
    if (!w->opts->shared)
        gs_loop_stop(w->loop);
    snapshot_leave(w->opts->hub, w->index);
    proxy_worker_stopped(w->proxy);
}

static void
close_callers(struct worker *w)
{
    if (w->draining)
        return;
    start_accepting(w, PROXY_ACCEPT_ALL);
    for (size_t i = 0; i < w->sockets.count; i++) {
        if (w->end == PROXY_CLOSE)
            gs_listener_accept_waiting(w->sockets.items[i].listener);
        gs_listener_close(w->sockets.items[i].listener);
    }
    w->sockets.count = 0;
    w->draining = true;
    reach_stop(w->reach);
    GS_LIST_EACH_SAFE(n, &w->conns) {
        if (w->end == PROXY_RETIRE)
            server_conn_hand_over(n);
        else
            server_conn_drain(n);
    }
    mirror_drop_all(w, REASON_DRAINING);
}

/* Is a connection left that was open when the drain began? Those come first in the list. */
static bool
has_older_conns(struct worker *w)
{
    GS_LIST_EACH(n, &w->conns) {
        if (server_conn_is_draining(n))
            return true;
    }
    return !gs_list_empty(&w->stream_conns);
}

void
worker_conn_closed(struct worker *w)
{
    if (w->end == PROXY_CLOSE && !w->draining && !has_older_conns(w))
        close_callers(w);
    if (!w->draining || w->stopped || !gs_list_empty(&w->conns) || !gs_list_empty(&w->stream_conns))
        return;
    if (gs_timer_armed(&w->retire_timer) && !inbound_empty(w->inbound))
        return; /* more requests may arrive */
    pool_close(w->pool);
    if (!pool_empty(w->pool) || w->egress_count > 0 || !dial_cache_close(w->dial_cache))
        return;
    mesh_out_close(w->mesh_out);
    if (!mesh_out_empty(w->mesh_out) || !inbound_empty(w->inbound))
        return;
    api_relay_close(w->api_relay);
    if (api_relay_empty(w->api_relay) && access_log_close(w->access))
        worker_stop(w);
}

static void
abort_connections(struct worker *w)
{
    LOG_WARN("drain.cut", "worker=%u connections=%" PRIu64, w->index,
             atomic_load(&w->counters.connections_open));
    w->end = PROXY_ABORT;
    gs_loop_disarm(w->loop, &w->drain_timer);
    inbound_drain(w->inbound);
    close_callers(w);
    GS_LIST_EACH_SAFE(n, &w->conns)
        server_conn_abort(n);
    GS_LIST_EACH_SAFE(n, &w->stream_conns)
        server_conn_abort(n);
    inbound_abort(w->inbound);
    mesh_out_abort(w->mesh_out);
}

static void
on_drain_timer(struct gs_timer *t)
{
    abort_connections(GS_CONTAINER(t, struct worker, drain_timer));
}

static void
on_retire_timer(struct gs_timer *t)
{
    struct worker *w = GS_CONTAINER(t, struct worker, retire_timer);

    inbound_drain(w->inbound);
    worker_conn_closed(w);
}

static void
close_former(struct gs_timer *t)
{
    struct worker *w = GS_CONTAINER(t, struct worker, former_timer);

    gs_loop_disarm(w->loop, t);
    gs_listener_close(w->former_listener);
    w->former_listener = NULL;
}

static void
close_inbound(struct worker *w)
{
    if (!w->mesh_listener)
        return;
    if (w->end != PROXY_RETIRE)
        gs_listener_accept_waiting(w->mesh_listener);
    gs_listener_close(w->mesh_listener);
    w->mesh_listener = NULL;
    close_former(&w->former_timer);
    proxy_drain_others(w->proxy); /* they get no more connections from this one */
    api_relay_stop_outgoing(w->api_relay);
}

static void
drain_start(struct worker *w, enum proxy_end how)
{
    uint64_t drain_ms = w->root->settings.drain_ms;

    w->end = how;
    close_inbound(w);
    if (how == PROXY_ABORT) {
        abort_connections(w);
    } else if (how == PROXY_RETIRE) {
        inbound_retire(w->inbound);
        gs_loop_arm(w->loop, &w->retire_timer, RETIRE_GRACE_MS);
    } else {
        inbound_drain(w->inbound);
        GS_LIST_EACH_SAFE(n, &w->conns)
            server_conn_drain(n);
        gs_loop_arm(w->loop, &w->drain_timer, drain_ms > 0 ? drain_ms : 1);
    }
    if (how != PROXY_CLOSE)
        close_callers(w);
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
    /* Read first: all that the control thread did before must be visible below. */
    enum proxy_accept whose = proxy_accepting(w->proxy);
    bool drains = atomic_load(&w->drain_requested);

    if (w->stopped)
        return;
    atomic_store(&w->pinged, false);
    adopt_newer(w);
    budget_update(w);
    inbound_take(w->inbound);
    take_adopted(w);
    if (gs_timer_armed(&w->accept_timer))
        start_accepting(w, whose);
    while (drains && !w->stopped && proxy_next_end(w->proxy, w->end) > w->end)
        drain_start(w, proxy_next_end(w->proxy, w->end));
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
init_ports(struct worker *w)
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
                                                   .connect = true,
                                                   .hand_over = on_hand_over };
    }
    for (size_t i = w->index; i < o->listener_count; i += o->workers)
        *GS_VEC_PUSH(&w->sockets) =
            (struct outbound_socket){ o->listeners[i].caller, o->listeners[i].fd, NULL };
    gs_loop_arm(w->loop, &w->accept_timer, ACCEPT_DELAY_MAX_MS);
}

static struct gs_listener *
paused_mesh_listener(struct worker *w, int fd)
{
    struct gs_listener_events events = { on_mesh_accepted, on_mesh_out_of_descriptors, w,
                                         DESCRIPTORS_KEPT };
    struct gs_listener *l = gs_listener_new(w->loop, fd, &events);

    gs_listener_pause(l);
    return l;
}

struct worker *
worker_new(struct proxy *p, const struct proxy_options *o, uint32_t index)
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
    w->mesh_out = mesh_out_new(w, attempt_on_silent_node);
    w->reach = reach_new(w);
    w->access = access_log_new(w);
    w->taps = proxy_taps(p);
    w->users = proxy_users(p);
    gs_map_init(&w->caller_names, o->seed);
    gs_arena_init(&w->caller_arena, NULL, 0, 1024);
    w->observations = gs_ring_new(OBSERVATIONS_MAX, sizeof(struct observation));
    w->inbound = inbound_new(w);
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
    gs_timer_init(&w->retire_timer, on_retire_timer);
    gs_timer_init(&w->former_timer, close_former);
    inbox_init(&w->adopted);
    w->api_relay = api_relay_new(w, o->control_fds ? o->control_fds[index] : -1,
                                 o->control_fds && index == 0 ? o->control_fds[o->workers] : -1);
    init_ports(w);
    adopt(w);
    budget_start(w);
    if (index == 0)
        w->mesh_listener = paused_mesh_listener(w, o->inbound_fd);
    if (index == 0 && o->former_inbound_fd >= 0) {
        w->former_listener = paused_mesh_listener(w, o->former_inbound_fd);
        gs_loop_arm(w->loop, &w->former_timer, RETIRE_GRACE_MS);
    }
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
    inbound_free(w->inbound);
    api_relay_free(w->api_relay);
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
    gs_free(w->sockets.items);
    inbox_fini(&w->adopted);
    pthread_mutex_destroy(&w->wake_lock);
    gs_free(w);
}
