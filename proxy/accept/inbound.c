/* inbound.c - connections from other nodes, and their streams to local instances. One worker
 * listens and passes each connection to the worker with the fewest streams.
 *
 *   listener (worker 0) ─▶ ring of the chosen worker ─▶ inbound_take ─▶ gate.c ─▶ mux
 *   mux.opened ─▶ is it a local instance? ─▶ mux_accept ─▶ server.c ─▶ request_begin ─▶ exchange
 *                    ├ for TCP ─▶ tcp_server.c ─▶ request_begin ─▶ exchange ─▶ 200 once connected
 *                    └ no: 421; not ready: 503; both with not-processed
 *
 * The first line is the path of a connection, and the others are the path of each stream in it. A
 * stream is refused with 421 if it does not name a local instance, or comes from another site to an
 * instance that is not exported. It is refused with 503 if this node is not ready. Both responses
 * report to the other node that the request was not processed.
 *
 * A connection from a full node carries the streams of all its service accounts. So whatever
 * depends on the caller must come from the stream (in_stream.source), and never from in_link.peer.
 *
 * The stream names a service and an address. All requests in the stream go to that instance only,
 * and are counted, limited and authorized for that service. Their Host header has no effect,
 * because the sending node has already applied the routing rules, and a route may send one host's
 * requests to another service. A stream may also name this node as the holder of a service that it
 * shares. holder_stream.c then starts its requests. */
#include "proxy/exchange/begin.h"
#include "proxy/telemetry/access.h"
#include "proxy/accept/callers.h"
#include "proxy/accept/inbound_parts.h"
#include "proxy/accept/peer.h"
#include "proxy/authz/enforce.h"
#include "proxy/agents/inference/placement.h"
#include "proxy/mesh.h"
#include "proxy/state/secure.h"
#include "proxy/tcp/tcp_server.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/cluster.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/requests.h>

/* Added to this node's timeouts, so that the calling node, which has the client, times out
 * first. */
#define NODE_MARGIN_MS 5000
/* How long a connection that is no longer trusted still serves requests, which may be in
 * transit. */
#define DISTRUST_GRACE_MS 5000

/* ---- which instance ---- */

/* Parses "NS/NAME:PORT". */
static bool
split_service(struct gs_slice text, struct gs_slice *ns, struct gs_slice *name, uint16_t *port)
{
    ptrdiff_t slash = gs_slice_find(text, '/');
    ptrdiff_t colon = gs_slice_rfind(text, ':');
    uint64_t n;

    if (slash <= 0 || colon <= slash + 1)
        return false;
    if (!gs_slice_to_u64(gs_slice_from(text, (size_t)colon + 1), &n) || n == 0 || n > UINT16_MAX)
        return false;
    *ns = gs_slice_head(text, (size_t)slash);
    *name = gs_slice(text.ptr + slash + 1, (size_t)(colon - slash - 1));
    *port = (uint16_t)n;
    return name->len + 1 + ns->len <= HOST_BYTES_MAX;
}

/* A stream names the service that has the instance, never a ServiceEntry that selects it. */
static const struct service *
find_service(const struct snapshot *root, const struct in_stream *is)
{
    const struct service named = { .ns = is->ns, .name = is->name, .port = is->port };
    const struct service *s = snapshot_find_service(root, &named, GS_SLICE_NONE).service;

    return s && !s->has_entry ? s : NULL;
}

static const struct subset *
subset_of(const struct service *s, const struct endpoint *e)
{
    for (uint32_t i = 1; i < s->subset_count; i++) {
        const struct subset *is = &s->subsets[i];

        if (GS_ANY(k, is->count, is->endpoints[k] == e))
            return is;
        /* `others` has the endpoints to which this node's balancer sends no requests. Another node
         * may still have chosen one of them. */
        if (GS_ANY(k, is->other_count, is->others[k] == e))
            return is;
    }
    return &s->subsets[SUBSET_ALL];
}

/* Like resolve(), for a stream that names the address and the real port of a pod. */
static bool
resolve_pod(const struct snapshot *root, struct in_stream *is)
{
    const struct workload_pod *pod = workload_table_pod_at(root->workloads, &is->addr);
    struct pod_target t =
        pod ? cluster_pod_target(root, pod->netns, is->addr.port) : (struct pod_target){ NULL };

    is->netns = t.endpoint ? pod->netns : is->netns;
    is->service = t.service;
    is->endpoint = t.endpoint;
    is->subset = t.endpoint ? subset_of(t.service, t.endpoint) : NULL;
    return t.endpoint != NULL;
}

/* Look up the instance in the current snapshot. False: it is not a local instance (any more), and
 * no service that this node shares. */
static bool
resolve(struct in_stream *is)
{
    const struct snapshot *root = is->in->worker->root;
    const struct service *s;

    if (is->seq == root->seq)
        return is->endpoint || is->is_for_holder;
    is->seq = root->seq;
    is->endpoint = NULL;
    is->is_for_holder = false;
    if (cluster_is_pod_service(is->name, is->port))
        return resolve_pod(root, is);
    is->service = s = find_service(root, is);
    if (s && s->is_shared)
        return is->is_for_holder = gs_addr_eq(&is->addr, &HOLDER_ADDRESS);
    for (uint32_t i = 0; s && i < s->endpoint_count; i++) {
        if (s->endpoints[i].local && gs_addr_eq(&s->endpoints[i].addr, &is->addr)) {
            is->endpoint = &s->endpoints[i];
            is->subset = subset_of(s, is->endpoint);
            return true;
        }
    }
    return false;
}

/* May the peer of this connection call the instance that the stream has resolved to? A node of
 * another site must name an exported service, so it cannot reach a pod by its address. A holder
 * serves only the members of its own site, which share its budgets, and only requests that it can
 * read. */
static bool
is_offered_to(const struct in_link *l, const struct in_stream *is)
{
    if (is->is_for_holder)
        return l->member && !l->is_far && !is->is_tcp;
    return !l->is_far || (is->endpoint->is_exported && !cluster_is_pod_service(is->name, is->port));
}

/* ---- requests inside a stream ---- */

/* When a peer is no longer trusted, for example because its certificate has expired, its connection
 * gets DISTRUST_GRACE_MS to drain. Returns true if that time is over. Without this limit, a peer
 * could ignore our GOAWAY and go on using the connection. */
static bool
is_expired(const struct in_link *l)
{
    return l->distrusted_ms > 0 &&
           l->in->worker->loop->now_ms - l->distrusted_ms >= DISTRUST_GRACE_MS;
}

static void
read_client(const struct in_link *l, struct gs_slice value, struct exchange_source *source)
{
    callers_read_client(value, source);
    if (!in_link_is_full(l)) {
        /* Only a full node may choose the client address that policies see. */
        source->client = (struct gs_addr){ 0 };
        source->unidentified = true;
    }
    if (l->is_far) /* one of our own pods may have the address of that client */
        source->client = (struct gs_addr){ 0 };
}

/* Returns true if the pod that the stream goes to is leaving the mesh, or is gone. In that case the
 * stream's requests pass without policy, because the caller's node only relays bytes and cannot
 * move the connection elsewhere. */
static bool
has_left(const struct snapshot *root, const struct in_stream *is)
{
    const struct pod_caller *p = workload_table_pod(root->workloads, is->netns);

    return !p || p->is_leaving;
}

static struct side *
request_begin(struct http_handler *handler, struct side *downstream, struct head *h)
{
    struct in_stream *is = GS_CONTAINER(handler, struct in_stream, handler);
    struct worker *w = is->in->worker;
    struct exchange_route route = { .inbound = true, .remote_caller = is->caller, .stat = NO_ID };
    const struct field *client;

    route.is_only_proxy = is->is_tcp && !h->is_connect;
    if (!proxy_is_ready(w->proxy))
        return exchange_refuse(w, downstream, h, &route, REASON_NO_POLICY, NULL);
    if (is_expired(is->link))
        return exchange_refuse(w, downstream, h, &route, REASON_PEER_REFUSED, NULL);
    if (!resolve(is) && is->netns != 0 && route.is_only_proxy && has_left(w->root, is))
        return exchange_begin_in_pod(w, downstream, h, is->netns, &is->source.client, &is->addr);
    if (!resolve(is) || !is_offered_to(is->link, is))
        return exchange_refuse(w, downstream, h, &route, REASON_MISDIRECTED, NULL);
    GS_ASSERT(is->is_for_holder || is->endpoint->local);
    GS_ASSERT(is->seq == w->root->seq);
    route.service = is->service;
    route.subset = is->subset;
    route.only = is->endpoint;
    route.source = is->source;
    if (is->port == POD_INBOUND_PORT && cluster_is_pod_service(is->name, is->port))
        route.original = is->addr;
    if (h->has_own_field && !is->is_tcp && (client = head_find(h, GS_SLICE("gossamer-client"))))
        read_client(is->link, client->value, &route.source);
    if (is->is_for_holder)
        return holder_stream_begin(is, downstream, h, &route);
    if (h->has_own_field && !is->is_tcp)
        route.client_host = head_value(h, GS_SLICE(FIELD_CLIENT_HOST));
    return exchange_begin(w, downstream, h, &route);
}

static struct side *
connection_begin(struct http_handler *handler, struct side *downstream, struct head *h,
                 struct gs_slice server_name GS_UNUSED)
{
    return request_begin(handler, downstream, h);
}

static void
request_refused(struct conn *from, enum reason r, const char *details, struct gs_slice id)
{
    struct in_stream *is = GS_CONTAINER(from->handler, struct in_stream, handler);

    worker_count_refusal(is->in->worker, r);
    access_log_refused(is->in->worker->access, r, details, id, NULL);
}

static void
free_stream(struct gs_defer *g)
{
    struct in_stream *is = GS_CONTAINER(g, struct in_stream, deferred_free);

    gs_free(is->billed);
    gs_free(is);
}

static void
streams_changed(struct inbound *in, int by)
{
    uint64_t n = atomic_load_explicit(&in->streams, memory_order_relaxed);

    GS_ASSERT(by > 0 || n > 0);
    n = by > 0 ? n + 1 : n - 1;
    atomic_store_explicit(&in->streams, n, memory_order_relaxed);
    atomic_store_explicit(&in->worker->counters.mesh_streams, n, memory_order_relaxed);
}

/* A stopping worker sends GOAWAY only when none of its requests waits for a slot any more. Until
 * then, callers must be able to withdraw those requests, and a withdrawal is a new stream. */
static void
send_goaway(struct inbound *in)
{
    if (!in->owes_goaway || !gs_list_empty(&in->worker->exchanges.queued))
        return;
    in->owes_goaway = false;
    GS_LIST_EACH(n, &in->links)
        h2_drain(GS_LIST_ENTRY(n, struct in_link, link)->mux);
}

static void
stream_closed(struct http_handler *handler)
{
    struct in_stream *is = GS_CONTAINER(handler, struct in_stream, handler);

    gs_block_pool_charge(&is->in->worker->loop->blocks, &is->charged, 0);
    streams_changed(is->in, -1);
    send_goaway(is->in);
    gs_loop_free_later(is->in->worker->loop, &is->deferred_free, free_stream);
    worker_part_closed(is->in->worker);
}

/* named: the principal that the stream has named, or empty. It is copied. */
static struct in_stream *
in_stream_new(struct in_link *l, const struct mux_request *r, struct gs_slice named)
{
    struct inbound *in = l->in;
    struct worker *w = in->worker;
    struct in_stream *is = gs_zalloc(sizeof(*is) + r->service.len + named.len);
    struct gs_slice text = gs_slice(is->text, r->service.len);
    const struct snapshot_settings *t = &w->root->settings;

    memcpy(is->text, r->service.ptr, r->service.len);
    if (!split_service(text, &is->ns, &is->name, &is->port) ||
        gs_addr_parse(&is->addr, r->authority, NULL) != GS_E_OK) {
        gs_free(is);
        return NULL;
    }
    is->in = in;
    is->is_tcp = r->is_tcp;
    is->sender = (struct authz_source){ l->peer.principal, l->peer.address };
    if (named.len > 0)
        is->sender.principal =
            gs_slice(memcpy(is->text + text.len, named.ptr, named.len), named.len);
    is->handler = (struct http_handler){ request_begin, request_refused, stream_closed };
    is->opts = (struct http_server_options){
        .handler = &is->handler,
        .pool = w->h1,
        .head_ms = t->head_ms > 0 ? t->head_ms + NODE_MARGIN_MS : 0,
        .idle_ms = MUX_STREAM_IDLE_MS + MUX_IDLE_MS,
        .body_idle_ms = t->body_idle_ms > 0 ? t->body_idle_ms + NODE_MARGIN_MS : 0,
        .stream_idle_ms = t->stream_idle_ms > 0 ? t->stream_idle_ms + NODE_MARGIN_MS : 0,
        .http2 = true,
        .via = "gossamer",
        .refused_outcome = mux_outcome_text(OUTCOME_NOT_PROCESSED),
        .client_drains = true,
    };
    return is;
}

/* ---- streams ---- */

/* Serves a stream that carries a client's TCP connection. The protocol that this node declares for
 * the instance decides whether HTTP is detected in the bytes, and whether plain TCP is accepted. */
static struct conn *
serve_tcp(struct in_stream *is, struct stream *s, const struct mux_request *r)
{
    struct route_accepts accepts = route_accepts_at_pod(is->endpoint);
    struct tcp_options o = { &is->opts, connection_begin, .only_tls = accepts.only_tls };
    struct gs_list *conns = &is->in->worker->peers.stream_conns;
    char destination[HOST_BYTES_MAX + 8];

    if (!cluster_is_pod_service(is->name, is->port)) {
        accepts.http = is->endpoint->protocol == WORKLOAD_AUTO || o.only_tls;
        accepts.tcp = true;
    }
    (void)snprintf(destination, sizeof(destination), "%.*s.%.*s:%u", GS_SLICE_FMT(is->name),
                   GS_SLICE_FMT(is->ns), is->port);
    is->opts.refused_outcome = NULL;
    if (r->client.len > 0)
        read_client(is->link, r->client, &is->source);
    o.detects_http = accepts.http;
    o.respond = accepts.tcp ? h2_answer_tunnel : NULL;
    if (accepts.tcp)
        h2_hold_tunnel(s);
    else
        mux_accept(s);
    if (accepts.tcp || o.only_tls)
        return tcp_server_start(s, &o, destination, conns);
    return server_conn_base(server_serve(s, &is->opts, conns));
}

/* Returns the caller's line in the queues for slots. Only a full node is trusted to name its
 * callers. Any other peer could invent names to get more turns, so its certificate counts. */
static uint32_t
line_of(const struct in_link *l, const struct mux_request *r)
{
    return wait_line(l->in->worker, in_link_is_full(l) ? r->caller : l->peer.principal);
}

/* Finds the instance that a stream or a request for a bid names, and the caller. Returns NULL after
 * it has refused s. */
static struct in_stream *
admit(struct in_link *l, struct stream *s, const struct mux_request *r)
{
    struct inbound *in = l->in;
    struct worker *w = in->worker;
    struct gs_slice named = GS_SLICE_NONE;
    char text[SPIFFE_ID_MAX + 1];
    struct in_stream *is;

    if (in->state == IN_DRAINING || !proxy_is_ready(w->proxy) || is_expired(l)) {
        counter_add(&w->counters.mesh_not_ready, 1);
        mux_refuse(s, 503, OUTCOME_NOT_PROCESSED);
        return NULL;
    }
    if (w->loop->blocks.pressure >= (l->member ? GS_PRESSURE_FULL : GS_PRESSURE_TIGHT)) {
        worker_count_refusal(w, REASON_MEMORY);
        if (l->member)
            access_log_refused(w->access, REASON_MEMORY, NULL, GS_SLICE_NONE, NULL);
        mux_refuse_for(s, REASON_MEMORY);
        return NULL;
    }
    if (r->account.len > 0 &&
        (named = trust_account_principal(w->secure.trust, &l->peer, r->account, text)).len == 0) {
        secure_refused(w, &l->peer.address, REASON_TLS_NOT_GRANTED,
                       "a stream names a service account that is invalid, or that needs a "
                       "certificate from the mesh key, without an invite");
        mux_refuse(s, 403, OUTCOME_NOT_PROCESSED);
        return NULL;
    }
    is = in_stream_new(l, r, named);
    if (!is || !resolve(is) || !is_offered_to(l, is)) {
        gs_free(is);
        counter_add(&w->counters.mesh_misdirected, 1);
        mux_refuse(s, 421, OUTCOME_NOT_PROCESSED);
        return NULL;
    }
    if (!in_link_is_full(l) && peer_bypasses_network_policy(w, &l->peer, &is->addr)) {
        gs_free(is);
        secure_refused(w, &l->peer.address, REASON_TLS_NOT_MEMBER,
                       "only nodes may reach pods, and this peer did not prove a member's key");
        mux_refuse(s, 503, OUTCOME_NOT_PROCESSED);
        return NULL;
    }
    is->link = l;
    is->source.node = &is->sender;
    is->source.is_untrusted = !in_link_is_full(l);
    if (!in_link_is_full(l) || l->is_far || !gs_addr_parse_ip(&is->source.client, r->source))
        is->source.client = (struct gs_addr){ 0 };
    is->source.line = line_of(l, r);
    return is;
}

static void
on_opened(void *arg, struct stream *s, const struct mux_request *r)
{
    struct in_link *l = arg;
    struct worker *w = l->in->worker;
    struct in_stream *is = admit(l, s, r);

    if (!is)
        return;
    gs_block_pool_charge(&w->loop->blocks, &is->charged,
                         in_link_is_full(l) ? 0 : OVERLOAD_STRANGER_BYTES);
    if (is->is_for_holder)
        holder_stream_name(is, r->caller);
    else
        is->caller = callers_label(w, l->limited ? peer_caller(w->secure.trust, &l->peer, r->caller)
                                                 : r->caller);
    streams_changed(l->in, 1);
    if (r->is_tcp) {
        serve_tcp(is, s, r)->to_netns = is->netns;
        return;
    }
    mux_accept(s);
    server_serve(s, &is->opts, &w->peers.stream_conns);
}

/* A withdrawal must also work while this node stops, and after the instance was removed. It needs
 * no admission, because it can only reach a request in the sender's own line, by its random id. */
static void
withdraw(struct in_link *l, struct stream *s, const struct mux_request *r)
{
    struct gs_addr instance;
    uint64_t id;
    bool is_valid = gs_slice_to_u64(r->withdraw, &id) && id > 0 && id <= UINT32_MAX &&
                    gs_addr_parse(&instance, r->authority, NULL) == GS_E_OK;

    if (is_valid)
        load_withdraw(l->in->worker, &instance, line_of(l, r), (uint32_t)id);
    mux_refuse(s, is_valid ? 204 : 400, OUTCOME_NONE);
}

/* A bid shows how busy an instance is, and whether it has seen a prompt. It has no request that
 * could be authorized, so it is refused only to a caller whom no rule could allow. */
static void
on_asked(void *arg, struct stream *s, const struct mux_request *r, struct gs_slice hashes)
{
    struct in_link *l = arg;
    struct worker *w = l->in->worker;
    struct in_stream *is;
    struct gs_slice bid;
    char text[BID_TEXT];

    if (r->withdraw.len > 0) {
        withdraw(l, s, r);
        return;
    }
    if (!(is = admit(l, s, r)))
        return;
    if (r->client.len > 0)
        read_client(l, r->client, &is->source);
    if (!is->service->has_serving) {
        mux_refuse(s, 404, OUTCOME_NOT_PROCESSED);
    } else if (!enforce_may_admit(w, is->endpoint, &is->source)) {
        mux_refuse(s, 403, OUTCOME_NOT_PROCESSED);
    } else {
        bid = auction_answer(w, is->endpoint, is->source.line, hashes, text);
        if (bid.len > 0)
            mux_bid(s, bid);
        else
            mux_refuse(s, 400, OUTCOME_NOT_PROCESSED);
    }
    gs_free(is);
}

static void
on_refused(void *arg, enum reason why)
{
    worker_count_refusal(((struct in_link *)arg)->in->worker, why);
}

static void
on_closed(void *arg, enum reason why GS_UNUSED)
{
    struct in_link *l = arg;
    struct inbound *in = l->in;

    GS_ASSERT(gs_list_linked(&l->link));
    gs_list_remove(&l->link);
    gs_block_pool_charge(&in->worker->loop->blocks, &l->charged, 0);
    invited_remove(in->worker, &l->invited);
    /* move_to_invites() or evict() has already subtracted this connection from the count of
     * connections between nodes. inbound_lost() will subtract it again, so add it back first. */
    if (l->has_moved || l->is_evicted)
        proxy_mesh_add(in->worker->proxy);
    if (l->is_guest)
        guests_leave(&in->worker->proxy->guests, &l->peer);
    gs_free(l);
    counter_sub(&in->worker->counters.mesh_open, 1);
    if (gs_list_empty(&in->links))
        gs_loop_disarm(in->worker->loop, &in->sweep);
    inbound_lost(in);
}

static const struct mux_events link_events = { on_opened, NULL, on_refused, on_closed, on_asked };

/* ---- connections ---- */

static void
update_role(struct in_link *l)
{
    const struct trust *t = l->in->worker->secure.trust;

    l->is_far = t && trust_is_far(t, &l->peer);
    if (in_link_is_full(l) && l->peer.level == TRUST_PLAINTEXT)
        return;
    /* The peer may have joined since the last check. */
    l->member = l->member || peer_is_member(t, &l->peer);
    if (!trust_is_node(t, &l->peer))
        return;
    l->limited = !trust_is_full(t, &l->peer);
    l->invite = trust_peer_share(t, &l->peer);
}

static void
move_to_invites(struct in_link *l)
{
    struct worker *w = l->in->worker;

    if (!l->member || !l->limited || l->has_moved || l->is_evicted)
        return;
    l->has_moved = true;
    proxy_mesh_release(w->proxy);
    if (invited_make_room(w, l->invite))
        invited_add(w, &l->invited, l->invite, l->mux);
    else
        h2_abort(l->mux, REASON_LIMIT);
}

/* Ends the connection of a machine that uses an invite but is not in gossip, if that invite already
 * has all the nodes that it allows. */
static void
check_guest(struct in_link *l)
{
    struct worker *w = l->in->worker;
    char why[160];

    if (!trust_is_guest(w->secure.trust, &l->peer) || h2_failure(l->mux) != REASON_NONE)
        return;
    if (!l->is_guest)
        guests_enter(&w->proxy->guests, &l->peer);
    l->is_guest = true;
    if (guests_have_room(&w->proxy->guests, w->secure.trust, &l->peer))
        return;
    (void)snprintf(why, sizeof(why),
                   "a further machine uses the invite %s, which has all the nodes that it allows",
                   l->peer.grant.name);
    secure_refused(w, &l->peer.address, REASON_TLS_INVITE_FULL, why);
    h2_abort(l->mux, REASON_TLS_INVITE_FULL);
}

void
inbound_on_trust(struct inbound *in)
{
    uint64_t wall_ms = gs_clock_wall_ms();

    GS_LIST_EACH_ENTRY_SAFE(struct in_link, l, &in->links, link) {
        enum trust_verdict verdict = trust_judge(in->worker->secure.trust, &l->peer, wall_ms);

        update_role(l);
        move_to_invites(l);
        if (verdict == TRUST_DRAIN && l->distrusted_ms == 0)
            l->distrusted_ms = in->worker->loop->now_ms;
        if (verdict == TRUST_CLOSE)
            h2_abort(l->mux, REASON_TLS_NOT_MEMBER);
        else if (verdict == TRUST_DRAIN && is_expired(l))
            h2_drain(l->mux);
        else if (verdict == TRUST_DRAIN)
            h2_retire(l->mux);
    }
}

static void
on_sweep(struct gs_timer *t)
{
    struct inbound *in = GS_CONTAINER(t, struct inbound, sweep);
    uint64_t head_ms = in->worker->root->settings.head_ms;

    GS_LIST_EACH_ENTRY_SAFE(struct in_link, l, &in->links, link) {
        GS_DEBUG_ASSERT((h2_check(l->mux), true));
        l->places.cancelled = 0;
        /* Nodes in gossip may meanwhile have taken all places that the peer's invite allows. */
        check_guest(l);
        h2_sweep(l->mux, in->state == IN_DRAINING ? 0 : MUX_SERVER_IDLE_MS, head_ms);
        if (!secure_is_live(in->worker, &l->peer.node, &l->peer.address))
            h2_sweep_dead(l->mux);
    }
    send_goaway(in);
    inbound_on_trust(in); /* certificates may have expired meanwhile */
    if (!gs_list_empty(&in->links))
        gs_loop_arm(in->worker->loop, &in->sweep, MESH_SWEEP_MS);
}

static void
release(struct inbound *in)
{
    GS_ASSERT(atomic_fetch_sub_explicit(&in->connections, 1, memory_order_relaxed) > 0);
    proxy_mesh_release(in->worker->proxy);
}

static void
discard(struct inbound *in, int fd)
{
    gs_fd_close(fd);
    release(in);
}

void
inbound_lost(struct inbound *in)
{
    release(in);
    worker_part_closed(in->worker);
}

/* Only nodes may read the admin API. */
static struct side *
call_begin(struct http_handler *handler, struct side *downstream, struct head *h)
{
    struct in_link *l = GS_CONTAINER(handler, struct in_link, calls);
    struct worker *w = l->in->worker;

    if (!trust_is_node(w->secure.trust, &l->peer) ||
        trust_judge(w->secure.trust, &l->peer, gs_clock_wall_ms()) != TRUST_KEEP)
        return api_relay_refuse(w->peers.api_relay, downstream, REASON_PEER_REFUSED);
    l->places.member = l->member;
    peer_describe(w->secure.trust, &l->peer, &l->places);
    l->places.origin =
        (uint32_t)(l->places.invite != 0
                       ? gs_hash(&l->places.invite, sizeof(l->places.invite), w->opts->seed)
                       : gs_hash(l->peer.address.ip, sizeof(l->peer.address.ip), w->opts->seed));
    return api_relay_begin(w->peers.api_relay, &l->places, downstream, h);
}

void
inbound_open(struct inbound *in, struct stream *s, const struct trust_peer *peer)
{
    struct worker *w = in->worker;
    struct in_link *l = gs_zalloc(sizeof(*l) + peer->principal.len);

    GS_ASSERT(in->state != IN_DRAINING);
    l->in = in;
    l->peer = *peer;
    if (peer->principal.len > 0)
        l->peer.principal.ptr = memcpy(l->principal, peer->principal.ptr, peer->principal.len);
    l->member = !w->opts->trust;
    update_role(l);
    l->calls.begin = call_begin;
    l->mux = mux_new(&(struct mux_options){
        .loop = w->loop, .role = H2_SERVER, .events = &link_events, .arg = l, .calls = &l->calls });
    stream_attach(s, &h2_sink_ops, l->mux);
    h2_start(l->mux, s);
    gs_list_push_back(&in->links, &l->link);
    counter_add(&w->counters.mesh_accepted, 1);
    counter_add(&w->counters.mesh_open, 1);
    gs_block_pool_charge(&w->loop->blocks, &l->charged,
                         in_link_is_full(l) ? 0 : OVERLOAD_LINK_BYTES);
    check_guest(l);
    move_to_invites(l);
    if (!l->has_moved)
        inbound_limit_links(in, l);
    if (in->state == IN_RETIRING)
        h2_retire(l->mux);
    gs_loop_arm_once(w->loop, &in->sweep, MESH_SWEEP_MS);
}

static void
start_connection(struct inbound *in, int fd)
{
    struct stream *s;

    GS_ASSERT(fd >= 0);
    if (in->state == IN_DRAINING) {
        discard(in, fd);
        return;
    }
    s = stream_tcp_accept(in->worker->loop, fd, NULL, NULL);
    if (!s) { /* the descriptor is closed already */
        release(in);
        return;
    }
    stream_tcp_watch_peer(s);
    if (in->worker->opts->on_key_bundle)
        gate_accept(in->gate, s);
    else
        inbound_open(in, s, &(struct trust_peer){ .address = stream_peer_addr(s) });
}

void
inbound_take(struct inbound *in)
{
    struct handoff *h = &in->handoff;
    uint32_t put = atomic_load_explicit(&h->put, memory_order_acquire);
    uint32_t taken = atomic_load_explicit(&h->taken, memory_order_relaxed);

    GS_ASSERT(put - taken <= MESH_HANDOFF_MAX);
    while (taken != put) {
        int fd = h->fds[taken % MESH_HANDOFF_MAX];

        atomic_store_explicit(&h->taken, ++taken, memory_order_release);
        start_connection(in, fd);
    }
}

static bool
hand_off(struct inbound *to, int fd)
{
    struct handoff *h = &to->handoff;
    uint32_t put = atomic_load_explicit(&h->put, memory_order_relaxed);

    if (put - atomic_load_explicit(&h->taken, memory_order_acquire) == MESH_HANDOFF_MAX)
        return false;
    h->fds[put % MESH_HANDOFF_MAX] = fd;
    atomic_store_explicit(&h->put, put + 1, memory_order_release);
    gs_wake_send(to->worker->wake);
    return true;
}

/* Returns a number for comparing the load of workers. The number of streams decides, and that of
 * connections breaks a tie. Any thread may call it. */
static uint64_t
inbound_load(const struct inbound *in)
{
    /* The number of streams matters most. The number of connections only breaks a tie. */
    return atomic_load_explicit(&in->streams, memory_order_relaxed) * MUX_CONNECTIONS_MAX +
           atomic_load_explicit(&in->connections, memory_order_relaxed);
}

void
inbound_accepted(struct inbound *in, int fd)
{
    struct worker *w = in->worker;
    struct inbound *best = in;

    if (!proxy_mesh_reserve(w->proxy) &&
        !(inbound_close_idle(in) && proxy_mesh_reserve(w->proxy))) {
        counter_add(&w->counters.mesh_refused, 1);
        gs_fd_close(fd);
        return;
    }
    for (uint32_t i = 0; i < w->opts->workers; i++) {
        struct inbound *other = w->proxy->workers[i]->peers.inbound;

        if (inbound_load(other) < inbound_load(best))
            best = other;
    }
    atomic_fetch_add_explicit(&best->connections, 1, memory_order_relaxed);
    if (best == in)
        start_connection(in, fd);
    else if (!hand_off(best, fd)) {
        counter_add(&w->counters.mesh_refused, 1);
        discard(best, fd);
    }
}

void
inbound_drain(struct inbound *in)
{
    inbound_take(in);
    in->state = IN_DRAINING;
    gate_close(in->gate);
    in->owes_goaway = true;
    send_goaway(in);
    GS_LIST_EACH_SAFE(n, &in->worker->peers.stream_conns)
        conn_drain(n);
}

void
inbound_retire(struct inbound *in)
{
    inbound_take(in);
    in->state = IN_RETIRING;
    GS_LIST_EACH(n, &in->links)
        h2_retire(GS_LIST_ENTRY(n, struct in_link, link)->mux);
}

void
inbound_abort(struct inbound *in)
{
    GS_LIST_EACH_SAFE(n, &in->links)
        h2_abort(GS_LIST_ENTRY(n, struct in_link, link)->mux, REASON_DRAINING);
}

bool
inbound_empty(const struct inbound *in)
{
    return gs_list_empty(&in->links) && gate_empty(in->gate);
}

struct inbound *
inbound_new(struct worker *w)
{
    struct inbound *in = gs_zalloc(sizeof(*in));

    in->worker = w;
    in->gate = gate_new(w);
    gs_list_init(&in->links);
    gs_timer_init(&in->sweep, on_sweep);
    return in;
}

void
inbound_free(struct inbound *in)
{
    if (!in)
        return;
    GS_ASSERT(gs_list_empty(&in->links));
    GS_ASSERT(atomic_load(&in->handoff.put) == atomic_load(&in->handoff.taken));
    gate_free(in->gate);
    gs_free(in);
}
