/* upstream.c - opens and closes connections to endpoints. It reaches a local instance by TCP, an
 * instance of another node by a stream between the nodes, and a name or a TLS server by dial.c. */
#include "proxy/upstream/upstream.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/listener.h>
#include <gossamer/tls.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/io.h>

#include "proxy/mesh.h"
#include "proxy/telemetry/details.h"
#include "proxy/upstream/pool.h"

static const char *const state_names[] = { "connecting", "open", "closing" };
static const uint32_t state_moves[] = {
    [UPSTREAM_CONNECTING] = GS_FSM_BIT(UPSTREAM_OPEN) | GS_FSM_BIT(UPSTREAM_CLOSING),
    [UPSTREAM_OPEN] = GS_FSM_BIT(UPSTREAM_CLOSING),
    [UPSTREAM_CLOSING] = 0,
};
static const struct gs_fsm_def upstream_fsm = { "upstream", state_names, state_moves,
                                                UPSTREAM_STATES };

/* ---- closing ---- */

static void
do_free(struct gs_defer *d)
{
    struct upstream *u = GS_CONTAINER(d, struct upstream, deferred_free);

    if (u->started)
        u->protocol->fini(u);
    gs_free(u);
}

void
upstream_closed(struct upstream *u)
{
    GS_ASSERT(upstream_is_closing(u));
    GS_ASSERT(!gs_list_linked(&u->available));
    pool_closed(u->worker->upstream.pool, u);
    gs_loop_free_later(u->worker->loop, &u->deferred_free, do_free);
}

static void
on_dial_closed(struct gs_defer *d)
{
    upstream_closed(GS_CONTAINER(d, struct upstream, deferred_free));
}

void
upstream_close(struct upstream *u)
{
    if (upstream_is_closing(u))
        return;
    gs_fsm_move(&u->fsm, UPSTREAM_CLOSING);
    pool_update(u->worker->upstream.pool, u);
    gs_loop_disarm(u->worker->loop, &u->timer);
    dial_free(u->dial);
    u->dial = NULL;
    if (u->started) {
        u->protocol->close(u);
    } else if (u->stream) {
        stream_close(u->stream);
    } else {
        gs_defer_init(&u->deferred_free, on_dial_closed);
        gs_loop_defer(u->worker->loop, &u->deferred_free);
    }
}

/* ---- streams ---- */

struct side *
upstream_open(struct upstream *u, const struct upstream_request *r, struct side *response)
{
    GS_ASSERT(gs_fsm_is(&u->fsm, UPSTREAM_OPEN));
    GS_ASSERT(u->streams > 0);
    return u->protocol->open(u, r, response);
}

void
upstream_stream_ended(struct upstream *u)
{
    GS_ASSERT(u->streams > 0);
    u->streams--;
    u->reused = true;
    u->idle_since_ms = u->worker->loop->now_ms;
    u->doubtful = u->doubtful || u->mesh || u->dial || u->expires_ms > 0;
    pool_stream_freed(u->worker->upstream.pool, u);
}

bool
upstream_is_stale(struct upstream *u)
{
    if (u->expires_ms > 0 && u->worker->loop->now_ms >= u->expires_ms)
        return true;
    return (u->dial && dial_has_moved(u->dial)) || u->protocol->is_stale(u);
}

struct dial_peer
upstream_peer(const struct upstream *u)
{
    return u->dial ? dial_peer(u->dial) : (struct dial_peer){ .is_here = false };
}

bool
upstream_is_encrypted(const struct upstream *u)
{
    return tls_is_used(u->mesh ? h2_below(h2_session_of(u->stream)) : u->stream);
}

/* ---- connecting ---- */

void
upstream_ready(struct upstream *u, uint32_t streams_max)
{
    GS_ASSERT(streams_max > 0);
    gs_loop_disarm(u->worker->loop, &u->timer);
    gs_fsm_move(&u->fsm, UPSTREAM_OPEN);
    u->idle_since_ms = u->worker->loop->now_ms;
    u->streams_max = streams_max;
    pool_connected(u->worker->upstream.pool, u);
}

/* Returns true if the connection has reached a process other than the instance. Any user can listen
 * on a port while its instance is down, and health checks notice that too late. We check after the
 * connect, so that the port cannot change hands between check and connect. We look at who owns the
 * listening socket. If that socket is gone, we look at who owns the other end of our connection.
 * That end must have been accepted, because closing a listener resets the connections that are
 * still in its queue. If that end is closed too, a stranger may have left a response in it. */
static bool
has_reached_stranger(const struct upstream *u)
{
    const struct reserved_port *r =
        workload_table_reserved(u->worker->root->workloads, &u->queue->at->addr);
    struct gs_owner owner;

    if (!r || r->device == 0 || (r->uid == GS_UID_NONE && !r->cgroup))
        return false;
    owner = gs_listen_owner(r->is_localhost ? &u->listener : &r->address, r->device);
    if (owner.uid == GS_UID_NONE)
        owner = stream_peer_owner(u->stream);
    return owner.uid == GS_UID_NONE || workload_is_stranger(r, owner);
}

static void
on_connected(void *sink)
{
    struct upstream *u = sink;

    if (!u->mesh && !u->dial && has_reached_stranger(u)) {
        upstream_failed(u, REASON_CONNECT_REFUSED,
                        "a stranger listens on the instance's port, or its owner is unknown");
        return;
    }
    /* Routers and firewalls on the way forget silent connections. */
    if (u->probes || u->dial || (!u->mesh && !gs_addr_is_loopback(&u->queue->at->addr)))
        stream_keep_alive(u->stream, u->probes ? &u->probing : NULL);
    if (u->protocol->fallback && tls_is_used(u->stream) && !tls_chose_http2(u->stream))
        u->protocol = u->protocol->fallback;
    if (u->idle_ms == 0 && u->dial && tls_is_used(u->stream))
        u->idle_ms = u->protocol->streams > 1 ? POOL_HTTP2_TLS_IDLE_MS : POOL_TLS_IDLE_MS;
    u->started = true;
    u->protocol->start(u);
}

void
upstream_failed(struct upstream *u, enum reason why, const char *details)
{
    upstream_close(u);
    u->worker->upstream.failure = details;
    pool_connect_failed(u->worker->upstream.pool, u->queue, why);
    u->worker->upstream.failure = NULL;
}

/* Call this after a pod has refused a connect in the caller's IP family. It connects again in the
 * family of the endpoint's address, because the application may listen in one family only. Without
 * the mesh, the client itself would now try the other family. Returns false if no connect has
 * started. */
static bool
connect_in_own_family(struct upstream *u)
{
    static const struct stream_sink_ops replaced_ops = { .closed = stream_sink_ignore };
    const struct gs_addr *to = &u->queue->at->addr;
    const struct workload_pod *pod = workload_table_pod_at(u->worker->root->workloads, to);
    struct gs_netns_path path = { pod ? pod->netns : 0,
                                  GS_NETNS_INBOUND,
                                  { .family = to->family == 4 ? 6 : 4 } };
    struct stream *s =
        pod ? stream_tcp_connect_by(u->worker->loop, &path, to, u->stream->sink_ops, u) : NULL;

    u->tries_other_family = false;
    if (!s)
        return false;
    stream_attach(u->stream, &replaced_ops, NULL);
    stream_close(u->stream);
    u->stream = s;
    return true;
}

/* Handles a failed connect. If another node has refused the stream, its response has the reason. */
static void
on_refused(void *sink, enum stream_end how GS_UNUSED)
{
    struct upstream *u = sink;
    struct mux_refusal r = u->mesh ? mux_stream_refusal(u->stream) : (struct mux_refusal){ 0 };
    char details[DETAILS_NODE_MAX + 1];

    if (u->tries_other_family && connect_in_own_family(u))
        return;
    if (r.may_reopen)
        upstream_failed(u, REASON_NONE, NULL);
    else if (r.response && details_read_reason(r.response) == REASON_MEMORY)
        upstream_failed(u, REASON_PEER_REFUSED, UPSTREAM_NODE_FULL);
    else if (r.response && u->is_tunnel)
        upstream_failed(u, details_of_refusal(r.response, details), details);
    else if (r.status > 0)
        upstream_failed(u, r.status == 421 ? REASON_MISDIRECTED : REASON_PEER_REFUSED, NULL);
    else if (r.timed_out)
        upstream_failed(u, REASON_CONNECT_TIMEOUT, NULL);
    else
        upstream_failed(u, r.tls_failure ? REASON_TLS : REASON_CONNECT_REFUSED, r.tls_failure);
}

static size_t
room_while_connecting(void *sink GS_UNUSED)
{
    /* Accept no input until the connection is set up. On a stream through another node, the
     * server's first bytes may arrive together with the 200 that accepts the stream. */
    return 0;
}

static void
on_closed(void *sink)
{
    upstream_closed(sink);
}

static const struct stream_sink_ops connecting_ops = { .room = room_while_connecting,
                                                       .ended = on_refused,
                                                       .connected = on_connected,
                                                       .closed = on_closed };

static void
on_dialed(struct dial_owner *o, struct stream *s)
{
    struct upstream *u = GS_CONTAINER(o, struct upstream, dial_owner);

    u->stream = s;
    on_connected(u);
}

static void
on_dial_failed(struct dial_owner *o, enum reason why, const char *details)
{
    upstream_failed(GS_CONTAINER(o, struct upstream, dial_owner), why, details);
}

/* A connect timeout is meant for one round trip, but a stream to another node may take several. Its
 * request or the response may also wait behind other streams, so it does not time out while its
 * link delivers bytes. Returns true if this has extended the timeout. */
static bool
wait_for_slow_link(struct upstream *u)
{
    struct worker *w = u->worker;
    uint64_t until_ms =
        u->idle_since_ms + mesh_out_patience_ms(w->upstream.mesh_out, &u->queue->at->owner);
    uint64_t heard_ms =
        u->waits_for_link && !u->started ? h2_heard_ms(h2_session_of(u->stream)) : 0;

    if (heard_ms > u->idle_since_ms && heard_ms < u->idle_since_ms + STREAM_DEAD_MS)
        until_ms = GS_MAX(until_ms, heard_ms + REACH_SILENT_MS);
    if (until_ms <= w->loop->now_ms)
        return false;
    gs_loop_arm(w->loop, &u->timer, until_ms - w->loop->now_ms);
    return true;
}

static void
on_timer(struct gs_timer *t)
{
    struct upstream *u = GS_CONTAINER(t, struct upstream, timer);

    if (gs_fsm_is(&u->fsm, UPSTREAM_OPEN)) { /* idle for too long */
        upstream_close(u);
        return;
    }
    if (u->mesh && wait_for_slow_link(u))
        return;
    if (u->mesh && !u->started)
        mesh_out_timed_out(u->worker->upstream.mesh_out, &u->queue->at->owner, u->idle_since_ms);
    upstream_failed(u, REASON_CONNECT_TIMEOUT,
                    u->started ? "the server sent no HTTP/2 settings" : NULL);
}

static struct stream *
connect_local(struct upstream *u, const struct upstream_options *o)
{
    const struct gs_addr *instance = &u->queue->at->addr;
    const struct workload_pod *pod =
        o->source ? workload_table_pod_at(u->worker->root->workloads, instance) : NULL;
    struct gs_addr to;

    if (!pod) {
        const struct reserved_port *r =
            workload_table_reserved(u->worker->root->workloads, instance);

        u->listener = r && r->is_localhost ? gs_listen_localhost(instance->port) : *instance;
        return stream_tcp_connect(u->worker->loop, &u->listener, &connecting_ops, u);
    }
    to = pod->ips[pod->ips[0].family != o->source->family];
    to.port = o->address->port;
    u->tries_other_family = to.family != 0 && to.family == o->source->family &&
                            to.family != o->address->family && gs_addr_eq(o->address, instance);
    return stream_tcp_connect_by(
        u->worker->loop, &(struct gs_netns_path){ pod->netns, GS_NETNS_INBOUND, *o->source },
        u->tries_other_family ? &to : o->address, &connecting_ops, u);
}

static struct stream *
connect_stream(struct upstream *u, const struct upstream_options *o)
{
    struct endpoint_state *at = u->queue->at;
    char authority[GS_ADDR_TEXT], source[GS_ADDR_TEXT];
    struct mesh_target to = { .caller = u->queue->caller,
                              .node = at->owner,
                              .mesh = at->mesh,
                              .service = gs_slice_str(at->service),
                              .is_tcp = u->is_tunnel,
                              .client = o->client };

    if (!at->remote)
        return connect_local(u, o);
    to.authority = gs_slice_str(gs_addr_text(o->address ? o->address : &at->addr, authority));
    if (o->source && o->source->family != 0)
        to.source = gs_slice_str(gs_addr_ip_text(o->source, source));
    return mesh_out_open(u->worker->upstream.mesh_out, &to, &connecting_ops, u);
}

static struct upstream *
upstream_new(struct worker *w, struct pool_queue *q, const struct upstream_options *o,
             const struct connection_policy *policy)
{
    const struct upstream_protocol *p = o->protocol, *other = o->dial ? p->fallback : NULL;
    struct upstream *u = gs_zalloc(other && other->bytes > p->bytes ? other->bytes : p->bytes);

    u->protocol = o->protocol;
    u->worker = w;
    u->queue = q;
    u->mesh = q->at->remote;
    u->is_tunnel = o->tunnel_key != 0;
    /* For a TCP connection, a policy's connectTimeout also limits the connect to the instance. */
    u->waits_for_link = u->mesh && !(u->is_tunnel && policy->connect_ms > 0);
    u->usage = o->usage;
    u->idle_since_ms = w->loop->now_ms;
    u->idle_ms = policy->idle_ms;
    u->expires_ms = policy->lifetime_ms > 0 ? w->loop->now_ms + policy->lifetime_ms : 0;
    u->streams_limit = o->is_exclusive || o->is_upload ? 1 : policy->streams_max;
    u->has_large_heads = o->head_kib > 0;
    u->probes = policy->keeps_alive;
    u->probing = policy->keep_alive;
    u->dial_owner = (struct dial_owner){ on_dialed, on_dial_failed };
    gs_list_init(&u->available);
    gs_list_init(&u->by_age);
    gs_list_init(&u->deferred_free.link);
    gs_timer_init(&u->timer, on_timer);
    gs_fsm_init(&u->fsm, &upstream_fsm, UPSTREAM_CONNECTING);
    return u;
}

struct upstream *
upstream_connect(struct worker *w, struct pool_queue *q, const struct upstream_options *o)
{
    static const struct connection_policy defaults;
    const struct connection_policy *policy = o->policy ? o->policy : &defaults;
    struct upstream *u = upstream_new(w, q, o, policy);
    uint64_t connect_ms =
        policy->connect_ms > 0 ? policy->connect_ms : w->root->settings.connect_ms;

    GS_ASSERT(q->at->remote || q->caller == 0);
    /* For a TCP connection, the other node responds only when it has connected to its instance,
     * which may be slow. So make the timeout long enough for the node to answer a PING first.
     * Otherwise a slow instance would make its node look unreachable. */
    if (u->mesh && u->is_tunnel && connect_ms > 0 && connect_ms < 3 * REACH_WATCH_MS)
        connect_ms = 3 * REACH_WATCH_MS;
    if (o->dial) {
        struct dial_target to = *o->dial;

        to.offers_http2 = o->protocol->fallback != NULL;
        u->dial = dial_start(w, &to, connect_ms, &u->dial_owner);
        connect_ms += policy->connect_ms > 0 ? 0 : DIAL_MS;
    } else if (!(u->stream = connect_stream(u, o))) {
        gs_free(u);
        return NULL;
    }
    if (connect_ms > 0)
        gs_loop_arm(w->loop, &u->timer, connect_ms);
    return u;
}
