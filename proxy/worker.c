/* worker.c - one worker, which is a thread with its own event loop. This file creates its
 * listeners, adopts each new snapshot of the configuration between two events, and drains the
 * worker at the end.
 *
 *     snapshot published ─▶ on_wake ─▶ adopt (between two events)
 *     connection of an application ─▶ server_accept ─▶ outbound_begin
 *     connection of another node ─▶ inbound.c, on the worker with the fewest streams
 *
 *     drain: close the port for nodes (4143), and send them GOAWAY ─▶ close the other listeners
 *            (see proxy_end) ─▶ exchanges finish ─▶ close idle connections ─▶ abort the node's own
 *            requests, once no worker has a client ─▶ stop when nothing is open
 *
 * Whatever closes during a drain calls worker_part_closed(). That runs on_drain_step(), which
 * starts the next step once the previous one is complete. */
#include "proxy/worker.h"

#include <inttypes.h>

#include <gossamer/authn.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/base/ring.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/io.h>

#include "proxy/accept/admit.h"
#include "proxy/accept/commands.h"
#include "proxy/accept/containers.h"
#include "proxy/accept/outbound.h"
#include "proxy/accept/shed.h"
#include "proxy/authz/enforce.h"
#include "proxy/authz/record.h"
#include "proxy/exchange/begin.h"
#include "proxy/exchange/connection.h"
#include "proxy/telemetry/access.h"
#include "proxy/telemetry/open.h"
#include "proxy/mesh.h"
#include "proxy/exchange/mirror.h"
#include "proxy/exchange/pace.h"
#include "proxy/agents/calls/call.h"
#include "proxy/agents/inference/placement.h"
#include "proxy/agents/models/prompt.h"
#include "proxy/pods/pod_ports.h"
#include "proxy/state/directory.h"
#include "proxy/state/secure.h"
#include "proxy/upstream/dial_cache.h"
#include "proxy/upstream/knock.h"
#include "proxy/upstream/pool.h"

/* ---- clients ---- */

/* Serves a connection that was not captured. `tunnel` is NULL for a new connection. Otherwise the
 * connection was adopted or is from the port of a command, and carries HTTP. */
static void
serve(struct outbound_port *port, int fd, const char *tunnel, uint64_t container)
{
    struct worker *w = port->worker;
    struct server_conn *http;
    struct conn *c = NULL;

    if (!admit_has_room(w, fd))
        return;
    if (port->forward && !tunnel) {
        c = outbound_forward(port, fd, container);
    } else if ((http = server_accept(w->loop, fd, &port->opts, &w->clients.conns))) {
        c = server_conn_base(http);
        if (tunnel)
            server_conn_resume(http, tunnel);
    }
    if (!c)
        return;
    c->container = container;
    admit_count(w);
    if (container != CONTAINER_NONE && conn_peer(c).family == 0) {
        /* The container has reset the connection, which would hide its address from ipBlocks. */
        c->protocol->abort(c, REASON_CLIENT_LEFT);
    } else if (w->draining && w->end == PROXY_RETIRE) { /* it has waited for the DNS */
        conn_hand_over(&c->link);
    } else if (w->draining || container == CONTAINER_UNKNOWN) {
        /* A client would keep using the connection, and stay unknown after the DNS has
         * recovered. */
        conn_drain(&c->link);
    }
}

static void
on_accepted(void *arg, int fd)
{
    struct gs_addr to;
    struct outbound_port *port = outbound_port_of(arg, fd, &to);

    if (!port->captures)
        containers_identify(port, fd, NULL);
    else if (admit_has_room(port->worker, fd) && outbound_capture(port, fd, &to))
        admit_count(port->worker);
}

/* Serves a connection of proxy_connect(). */
static void
serve_own(struct outbound_port *port, int fd)
{
    struct worker *w = port->worker;

    if (!proxy_may_connect(w->proxy))
        gs_fd_close(fd);
    else if (admit_has_room(w, fd) &&
             server_accept(w->loop, fd, &port->opts, &w->clients.own_conns))
        admit_count(w);
}

/* Serves the connections that the previous process has handed over, and those of
 * proxy_connect(). */
static void
take_adopted(struct worker *w)
{
    for (struct inbox_item *item; (item = inbox_take(&w->clients.adopted)); gs_free(item)) {
        struct gs_addr to;
        struct outbound_port *port =
            outbound_port_of(&w->clients.ports[item->caller], item->fd, &to);
        struct server_conn *c;

        if (port->is_own) {
            serve_own(port, item->fd);
        } else if (!port->captures) {
            containers_identify(port, item->fd, item->tunnel);
        } else if (admit_has_room(w, item->fd) &&
                   (c = server_accept(w->loop, item->fd, &port->opts, &w->clients.conns))) {
            admit_count(w);
            server_conn_resume(c, "");
            outbound_set_captured(server_conn_base(c), w, &to);
        }
    }
}

static void
on_hand_over(struct http_handler *h, int fd, const char *tunnel)
{
    struct proxy *p = GS_CONTAINER(h, struct outbound_port, handler)->worker->proxy;

    inbox_put(&p->leaving, fd, 0, tunnel);
    gs_wake_send(p->leaving_wake);
}

static void
on_mesh_accepted(void *arg, int fd)
{
    inbound_accepted(((struct worker *)arg)->peers.inbound, fd);
}

static void
on_mesh_out_of_descriptors(void *arg)
{
    struct worker *w = arg;

    counter_add(&w->counters.connections_refused, 1);
    (void)conn_evict(&w->clients.conns, NULL);
}

/* Connections wait in the listen queue until the node is ready, but at most for this time. Then
 * they are accepted anyway, and a node that is still not ready responds with the reason. */
#define ACCEPT_DELAY_MAX_MS (READY_WAIT_MS + 500)

static void
start_accepting(struct worker *w, enum proxy_accept whose)
{
    if (whose >= PROXY_ACCEPT_NODES && w->peers.listener)
        gs_listener_resume(w->peers.listener);
    if (whose >= PROXY_ACCEPT_NODES && w->peers.former_listener)
        gs_listener_resume(w->peers.former_listener);
    if (whose < PROXY_ACCEPT_ALL)
        return;
    gs_loop_disarm(w->loop, &w->clients.accept_timer);
    GS_VEC_EACH(struct outbound_socket, s, &w->clients.sockets) {
        struct gs_listener_events events = { on_accepted, admit_out_of_descriptors,
                                             &w->clients.ports[s->caller], DESCRIPTORS_KEPT };

        if (!s->listener)
            s->listener = gs_listener_new(w->loop, s->fd, &events);
    }
    pod_ports_update(w);
    commands_update(w);
}

static void
on_accept_timer(struct gs_timer *t)
{
    start_accepting(GS_CONTAINER(t, struct worker, clients.accept_timer), PROXY_ACCEPT_ALL);
}

/* ---- drain ---- */

#define RETIRE_GRACE_MS 5000 /* the time that other nodes get to move to the next process */
/* During an update of the DaemonSet, the node in the old pod drains. It then closes the TCP
 * connections that have been unused for this time. */
#define UNUSED_MAX_MS 30000
#define UNUSED_CHECK_MS 1000
/* After this long without a byte, a stream is hardly in the middle of an event. */
#define QUIET_MS 1000

static void
worker_stop(struct worker *w)
{
    if (w->stopped)
        return;
    GS_ASSERT(w->draining);
    GS_ASSERT(gs_list_empty(&w->clients.conns) && gs_list_empty(&w->clients.own_conns));
    w->stopped = true;
    gs_defer_cancel(&w->drain_step);
    access_log_close(w->access);
    intake_stop(w);
    overload_stop(w);
    inbound_drain(w->peers.inbound);
    gs_loop_disarm(w->loop, &w->retire_timer);
    gs_loop_disarm(w->loop, &w->drain_timer);
    gs_loop_disarm(w->loop, &w->sample_timer);
    gs_loop_disarm(w->loop, &w->exchanges.pace.rest);
    pthread_mutex_lock(&w->wake_lock);
    gs_wake_close(w->wake);
    w->wake = NULL;
    pthread_mutex_unlock(&w->wake_lock);
    open_answer(w); /* no further question can arrive now */
    if (!w->opts->shared)
        gs_loop_stop(w->loop);
    snapshot_leave(w->opts->hub, w->index);
    if (atomic_fetch_sub(&w->proxy->running, 1) == 1 && w->proxy->done_wake)
        gs_wake_send(w->proxy->done_wake);
}

static void
close_callers(struct worker *w)
{
    if (w->draining)
        return;
    start_accepting(w, PROXY_ACCEPT_ALL);
    for (size_t i = 0; i < w->clients.sockets.count; i++) {
        if (w->end == PROXY_CLOSE)
            gs_listener_accept_waiting(w->clients.sockets.items[i].listener);
        gs_listener_close(w->clients.sockets.items[i].listener);
    }
    w->clients.sockets.count = 0;
    w->draining = true;
    pod_ports_update(w);
    commands_update(w);
    reach_stop(w->upstream.reach);
    GS_LIST_EACH_SAFE(n, &w->clients.conns) {
        if (w->end == PROXY_RETIRE)
            conn_hand_over(n);
        else
            conn_drain(n);
    }
    mirror_drop_all(w, REASON_DRAINING);
}

/* Is any connection still open that was already open when the drain began? */
static bool
has_older_conns(struct worker *w)
{
    GS_LIST_EACH(n, &w->clients.conns) {
        if (conn_of_link(n)->draining)
            return true;
    }
    return !gs_list_empty(&w->peers.stream_conns);
}

/* Called when this worker has no client left. Returns whether it is also done with the node's own
 * requests. Worker 0 serves those for all workers: a request on worker 1 may wait for the keys of
 * an issuer, which the node downloads through worker 0. So worker 0 stays until no worker has a
 * client. It then aborts what is left, because a silent issuer must not delay the stop. */
static bool
close_own_conns(struct worker *w)
{
    if (!w->is_emptied && atomic_fetch_add(&w->proxy->emptied, 1) + 1 == w->opts->workers)
        worker_wake(w->proxy->workers[0]);
    w->is_emptied = true;
    if (w->index == 0 && proxy_may_connect(w->proxy))
        return false;
    GS_LIST_EACH_SAFE(n, &w->clients.own_conns)
        conn_abort(n);
    return gs_list_empty(&w->clients.own_conns);
}

static void
on_drain_step(struct gs_defer *d)
{
    struct worker *w = GS_CONTAINER(d, struct worker, drain_step);

    if (w->end == PROXY_CLOSE && !w->draining && !has_older_conns(w))
        close_callers(w);
    if (!w->draining || w->stopped || !gs_list_empty(&w->clients.conns) ||
        !gs_list_empty(&w->peers.stream_conns))
        return;
    if (!containers_close(w->clients.containers))
        return;
    if (gs_timer_armed(&w->retire_timer) && !inbound_empty(w->peers.inbound))
        return; /* other nodes may still send requests */
    pool_close(w->upstream.pool);
    if (!close_own_conns(w) || !pool_empty(w->upstream.pool))
        return;
    if (!w->is_idle && atomic_fetch_add(&w->proxy->idle, 1) + 1 == w->opts->workers)
        gs_wake_send(w->proxy->leaving_wake);
    w->is_idle = true;
    if (api_relay_has_outgoing(w->peers.api_relay) || !dial_cache_close(w->upstream.dial_cache) ||
        !knock_close(w))
        return;
    if (w->end == PROXY_ABORT) /* the control thread may have opened connections since the abort */
        mesh_out_abort(w->upstream.mesh_out);
    mesh_out_close(w->upstream.mesh_out);
    if (!mesh_out_empty(w->upstream.mesh_out) || !inbound_empty(w->peers.inbound))
        return;
    api_relay_close(w->peers.api_relay);
    if (api_relay_empty(w->peers.api_relay))
        worker_stop(w);
}

static void
abort_connections(struct worker *w)
{
    LOG_WARN("drain.cut", "worker=%u connections=%" PRIu64, w->index,
             atomic_load(&w->counters.connections_open));
    /* A request of the node itself is an exchange too, but no user loses anything with it. */
    if ((w->counters.exchanges_open > 0 && gs_list_empty(&w->clients.own_conns)) ||
        !gs_list_empty(&w->clients.conns) || !gs_list_empty(&w->peers.stream_conns))
        atomic_store(&w->proxy->has_cut, true);
    w->end = PROXY_ABORT;
    gs_loop_disarm(w->loop, &w->drain_timer);
    inbound_drain(w->peers.inbound);
    close_callers(w);
    containers_give_up(w->clients.containers);
    GS_LIST_EACH_SAFE(n, &w->clients.conns)
        conn_abort(n);
    GS_LIST_EACH_SAFE(n, &w->peers.stream_conns)
        conn_abort(n);
    inbound_abort(w->peers.inbound);
    mesh_out_abort(w->upstream.mesh_out);
}

/* During a drain, closes the TCP connections that have been unused for UNUSED_MAX_MS. Otherwise
 * Kubernetes would keep waiting for this node's old pod to exit, and would cut the connections in
 * the end anyway, perhaps at a moment when they are in use. */
static void
abort_unused(struct gs_list *conns)
{
    GS_LIST_EACH_SAFE(n, conns) {
        struct conn *c = conn_of_link(n);

        if (c->protocol->unused_ms && c->protocol->unused_ms(c) >= UNUSED_MAX_MS)
            c->protocol->abort(c, REASON_IDLE); /* which is no failure of the service */
    }
}

/* While the client does not read, we do not read either, so the server may have sent more. */
static bool
is_quiet(const struct exchange *x)
{
    return x->time.blocked_since_ms == 0 && x->worker->loop->now_ms - x->time.moved_ms >= QUIET_MS;
}

/* An MCP client keeps a stream open for notifications, and so would also keep the old pod for its
 * whole grace period. If such a stream ends, the client opens another one, through the new pod. */
static void
end_listening_streams(struct worker *w)
{
    struct gs_list open, *n;

    /* The end of one exchange may end others, so no pointer into the list is kept. */
    gs_list_init(&open);
    gs_list_splice(&open, &w->exchanges.open);
    while ((n = gs_list_pop_front(&open))) {
        struct exchange *x = GS_LIST_ENTRY(n, struct exchange, open);

        gs_list_push_back(&w->exchanges.open, n);
        if (call_listens_again(x) && is_quiet(x))
            exchange_end_stream(x);
    }
}

static void
on_drain_timer(struct gs_timer *t)
{
    struct worker *w = GS_CONTAINER(t, struct worker, drain_timer);

    if (w->end != PROXY_RETIRE) {
        abort_connections(w);
        return;
    }
    gs_loop_arm(w->loop, t, UNUSED_CHECK_MS);
    abort_unused(&w->clients.conns);
    abort_unused(&w->peers.stream_conns);
    if (!gs_timer_armed(&w->retire_timer)) /* until then, a new stream could come back here */
        end_listening_streams(w);
}

static void
on_retire_timer(struct gs_timer *t)
{
    struct worker *w = GS_CONTAINER(t, struct worker, retire_timer);

    inbound_drain(w->peers.inbound);
    worker_part_closed(w);
}

static void
close_former(struct gs_timer *t)
{
    struct worker *w = GS_CONTAINER(t, struct worker, peers.former_timer);

    gs_loop_disarm(w->loop, t);
    gs_listener_close(w->peers.former_listener);
    w->peers.former_listener = NULL;
}

static void
close_inbound(struct worker *w)
{
    if (!w->peers.listener)
        return;
    if (w->end != PROXY_RETIRE)
        gs_listener_accept_waiting(w->peers.listener);
    gs_listener_close(w->peers.listener);
    w->peers.listener = NULL;
    close_former(&w->peers.former_timer);
    /* The other workers can drain now, because this one passes them no more connections. */
    for (uint32_t i = 1; i < w->opts->workers; i++)
        worker_drain(w->proxy->workers[i]);
    if (!w->proxy->drain.idle)
        api_relay_stop_outgoing(w->peers.api_relay);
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
        inbound_retire(w->peers.inbound);
        gs_loop_arm(w->loop, &w->retire_timer, RETIRE_GRACE_MS);
        if (w->root->cluster && w->root->workloads->pods.count > 0)
            gs_loop_arm(w->loop, &w->drain_timer, UNUSED_CHECK_MS);
    } else {
        inbound_drain(w->peers.inbound);
        GS_LIST_EACH_SAFE(n, &w->clients.conns)
            conn_drain(n);
        gs_loop_arm(w->loop, &w->drain_timer, drain_ms > 0 ? drain_ms : 1);
    }
    wait_review(w);
    if (how != PROXY_CLOSE)
        close_callers(w);
    worker_part_closed(w);
}

void
worker_drain(struct worker *w)
{
    atomic_store(&w->drain_requested, true);
    worker_wake(w);
}

/* Adopts the newest snapshot and trust. It copies the timeouts into the options of the ports for
 * applications, because connections read them there. */
static void
adopt(struct worker *w)
{
    const struct snapshot_settings *t;

    w->root = snapshot_adopt(w->opts->hub, w->index);
    if (secure_adopt(w)) {
        /* Adopt the trust after the snapshot, so that it has all the nodes that the snapshot
         * has. */
        inbound_on_trust(w->peers.inbound);
        mesh_out_on_trust(w->upstream.mesh_out);
    }
    t = &w->root->settings;
    for (uint32_t i = 0; i <= w->opts->outbound_count; i++) {
        struct http_server_options *o = &w->clients.ports[i].opts;

        o->head_ms = t->head_ms;
        o->idle_ms = t->idle_ms;
        o->body_idle_ms = t->body_idle_ms;
        o->stream_idle_ms = t->stream_idle_ms;
    }
}

/* Adopts a new snapshot, and applies it to the requests in flight. The previous one stays pinned
 * while the two are compared. */
static void
adopt_newer(struct worker *w)
{
    struct snapshot *previous = w->root;

    snapshot_pin(previous, w->index);
    adopt(w);
    if (w->root != previous) {
        attempt_on_snapshot(w, previous);
        connection_on_snapshot(w);
        enforce_on_snapshot(w, previous);
        pod_ports_on_snapshot(w);
        wait_review(w);
    }
    snapshot_unpin(previous, w->index);
}

/* Returns the way in which the worker should shut down. A worker that has not begun to drain first
 * gets the value given to proxy_drain(), even if proxy_escalate() has asked for a harder shutdown
 * since. */
static enum proxy_end
next_end(const struct worker *w)
{
    return w->end == PROXY_RUN ? w->proxy->first_end : atomic_load(&w->proxy->end);
}

/* Any worker may have taken the process above its limit of connections between nodes. */
static void
close_idle_links(struct worker *w)
{
    for (bool has_closed = true; has_closed && proxy_mesh_is_over(w->proxy);) {
        has_closed = mesh_out_close_idle(w->upstream.mesh_out);
        if (proxy_mesh_is_over(w->proxy) && inbound_close_idle(w->peers.inbound))
            has_closed = true;
    }
}

static void
on_wake(void *arg)
{
    struct worker *w = arg;
    /* Read these flags first, so that all that the control thread did before setting them is
     * visible below. */
    enum proxy_accept whose = atomic_load(&w->proxy->accepting);
    bool drains = atomic_load(&w->drain_requested);

    if (w->stopped)
        return;
    adopt_newer(w);
    pace_on_wake(w);
    wait_on_wake(w);
    prompt_on_wake(w);
    pool_on_wake(w->upstream.pool);
    open_answer(w);
    overload_update(w);
    intake_on_wake(w);
    if (atomic_exchange(&w->trim_requested, false))
        shed_spare(w);
    close_idle_links(w);
    inbound_take(w->peers.inbound);
    take_adopted(w);
    pod_ports_update(w);
    commands_update(w);
    if (gs_timer_armed(&w->clients.accept_timer))
        start_accepting(w, whose);
    while (drains && !w->stopped && next_end(w) > w->end)
        drain_start(w, next_end(w));
    worker_part_closed(w); /* another worker may have lost its last client */
}

/* ---- the handler of client connections ---- */

static void
on_conn_closed(struct http_handler *h)
{
    struct worker *w = GS_CONTAINER(h, struct outbound_port, handler)->worker;

    counter_sub(&w->counters.connections_open, 1);
    worker_part_closed(w);
}

/* Copy values that only this thread can read to the counters. The timer is armed only while there
 * are clients or queued bytes, so that an idle worker sleeps. */
static void
on_sample(struct gs_timer *t)
{
    struct worker *w = GS_CONTAINER(t, struct worker, sample_timer);

    atomic_store_explicit(&w->counters.queued_bytes, w->loop->blocks.used_bytes,
                          memory_order_relaxed);
    atomic_store_explicit(&w->counters.loop_lag_us, w->loop->lag_max_us, memory_order_relaxed);
    w->loop->lag_max_us = 0;
    overload_update(w);
    open_find_overdue(w);
    if (!gs_list_empty(&w->clients.conns) || w->loop->blocks.used_bytes > 0)
        gs_loop_arm(w->loop, &w->sample_timer, SAMPLE_MS);
}

/* Creates one port for each listener. Three more follow: one for captured connections, which arrive
 * at the first listener, and one for each purpose of proxy_connect(). */
static void
init_ports(struct worker *w)
{
    const struct proxy_options *o = w->opts;

    w->exchanges.begin = outbound_begin_inner;
    w->clients.ports =
        gs_calloc(o->outbound_count + PROXY_FOR_TENANT + 1, sizeof(*w->clients.ports));
    for (uint32_t i = 0; i <= o->outbound_count + PROXY_FOR_TENANT; i++) {
        bool listens = i < o->outbound_count;
        struct outbound_port *port = &w->clients.ports[i];

        port->handler = (struct http_handler){ outbound_begin, outbound_refused, on_conn_closed,
                                               outbound_was_silent };
        port->worker = w;
        port->captures = i == o->outbound_count;
        port->is_own = i > o->outbound_count;
        port->is_for_tenant = i == o->outbound_count + PROXY_FOR_TENANT;
        port->caller = listens ? i : 0;
        if (listens && i >= o->outbound_count - o->forward_count)
            port->forward = o->forwards[i - (o->outbound_count - o->forward_count)];
        port->exposed = listens && !gs_addr_is_loopback(&o->outbounds[i]);
        port->opts = (struct http_server_options){ .handler = &port->handler,
                                                   .pool = w->h1,
                                                   .drain_idle_ms = DRAIN_IDLE_MS,
                                                   .via = "gossamer",
                                                   .connect = !port->forward && !port->captures,
                                                   .take_tunnel = outbound_take_tunnel,
                                                   .http2 = true,
                                                   .hand_over = on_hand_over };
    }
    for (size_t i = w->index; i < o->listener_count; i += o->workers)
        *GS_VEC_PUSH(&w->clients.sockets) =
            (struct outbound_socket){ o->listeners[i].caller, o->listeners[i].fd, NULL };
    gs_loop_arm(w->loop, &w->clients.accept_timer, ACCEPT_DELAY_MAX_MS);
}

static struct gs_listener *
paused_mesh_listener(struct worker *w, int fd)
{
    struct gs_listener_events events = { on_mesh_accepted, on_mesh_out_of_descriptors, w,
                                         DESCRIPTORS_KEPT, .is_always_read = true };
    struct gs_listener *l = gs_listener_new(w->loop, fd, &events);

    gs_listener_pause(l);
    return l;
}

struct worker *
worker_new(struct proxy *p, const struct proxy_options *o, uint32_t index)
{
    struct worker *w = gs_zalloc(sizeof(*w));
    static const char *const names[] = { "worker0", "worker1", "worker2", "worker3" };
    const char *name = index < GS_COUNT(names) ? names[index] : "worker";

    w->proxy = p;
    w->opts = o;
    w->index = index;
    w->loop = o->shared ? o->shared : gs_loop_new(name, o->seed + index + 1);
    w->stats = stat_table_new();
    w->records = record_table_new(o->seed);
    w->h1 = h1_pool_new();
    gs_list_init(&w->clients.conns);
    gs_list_init(&w->clients.own_conns);
    gs_list_init(&w->peers.stream_conns);
    gs_list_init(&w->upstream.lingering);
    gs_list_init(&w->upstream.sessions);
    gs_list_init(&w->upstream.granted);
    gs_list_init(&w->exchanges.open);
    gs_list_init(&w->exchanges.mirrors);
    gs_list_init(&w->exchanges.admitted);
    gs_list_init(&w->exchanges.keyless);
    gs_list_init(&w->exchanges.queued);
    gs_list_init(&w->exchanges.unreserved);
    pace_init(w);
    w->upstream.pool = pool_new(w);
    w->upstream.dial_cache = dial_cache_new(w);
    w->upstream.mesh_out = mesh_out_new(w, attempt_on_silent_node);
    w->upstream.reach = reach_new(w);
    w->access = access_log_new(w);
    gs_map_init(&w->peers.caller_names, o->seed);
    gs_map_init(&w->peers.caller_versions, o->seed);
    gs_arena_init(&w->peers.caller_arena, NULL, 0, 1024);
    w->observations = gs_ring_new(OBSERVATIONS_MAX, sizeof(struct observation));
    invited_init(&w->peers.invited);
    w->peers.inbound = inbound_new(w);
    worker_tables_init(w);
    gs_defer_init(&w->drain_step, on_drain_step);
    pthread_mutex_init(&w->wake_lock, NULL);
    w->wake = gs_wake_new(w->loop, on_wake, w);
    gs_timer_init(&w->drain_timer, on_drain_timer);
    gs_timer_init(&w->sample_timer, on_sample);
    gs_timer_init(&w->clients.accept_timer, on_accept_timer);
    gs_timer_init(&w->retire_timer, on_retire_timer);
    gs_timer_init(&w->peers.former_timer, close_former);
    inbox_init(&w->clients.adopted);
    gs_list_init(&w->clients.commands);
    gs_timer_init(&w->clients.commands_timer, commands_on_timer);
    w->clients.containers = containers_new(w, serve);
    gs_list_init(&w->pods);
    inbox_init(&w->pod_changes);
    w->peers.api_relay =
        api_relay_new(w, o->control_fds ? o->control_fds[index] : -1,
                      o->control_fds && index == 0 ? o->control_fds[o->workers] : -1);
    init_ports(w);
    adopt(w);
    intake_init(w);
    shed_start(w);
    if (index == 0)
        w->peers.listener = paused_mesh_listener(w, o->inbound_fd);
    if (index == 0 && o->former_inbound_fd >= 0) {
        w->peers.former_listener = paused_mesh_listener(w, o->former_inbound_fd);
        gs_loop_arm(w->loop, &w->peers.former_timer, RETIRE_GRACE_MS);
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
    pod_ports_free(w);
    directory_free(w);
    pool_free(w->upstream.pool);
    dial_cache_free(w->upstream.dial_cache);
    mesh_out_free(w->upstream.mesh_out);
    reach_free(w->upstream.reach);
    inbound_free(w->peers.inbound);
    invited_fini(&w->peers.invited);
    api_relay_free(w->peers.api_relay);
    secure_fini(w);
    access_log_free(w->access);
    counts_fini(&w->counts);
    record_table_free(w->records);
    authn_cache_free(w->exchanges.tokens);
    gs_map_fini(&w->peers.caller_names);
    gs_map_fini(&w->peers.caller_versions);
    gs_arena_fini(&w->peers.caller_arena);
    gs_ring_free(w->observations);
    exchange_pool_free(w);
    h1_pool_free(w->h1);
    stat_table_free(w->stats);
    worker_tables_fini(w);
    containers_free(w->clients.containers);
    gs_free(w->clients.ports);
    gs_free(w->clients.sockets.items);
    /* proxy_connect() may have been called just as the worker stopped. */
    for (struct inbox_item *item; (item = inbox_take(&w->clients.adopted)); gs_free(item))
        gs_fd_close(item->fd);
    inbox_fini(&w->clients.adopted);
    pthread_mutex_destroy(&w->wake_lock);
    intake_fini(w);
    gs_free(w);
}
