/* pod_route.c - routes a connection that was captured in a pod, by its destination address.
 * "Unchanged" means that the proxy connects to that same address, from the pod.
 *
 *     leaving the pod    a port of a Service ─▶ its rules and endpoints, as for any request
 *                        a meshed pod ────────▶ that pod, through its node
 *                        its excluded port ───▶ unchanged
 *                        inside the cluster ──▶ unchanged
 *                        anything else ───────▶ by SNI or Host: a ServiceEntry; else unchanged
 *
 *     arriving           a knock ─────────────▶ closed
 *                        a probe of kubelet ──▶ the application, whatever the policy
 *                        anything else ───────▶ the application, as a plaintext client
 *
 * A knock is a bare TCP handshake by which a node tests NetworkPolicy (knock.h). */
#include "proxy/pods/pod_route.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/hidden.h>
#include <gossamer/limits/requests.h>

#include "proxy/accept/admit.h"
#include "proxy/accept/outbound.h"
#include "proxy/exchange/egress.h"
#include "proxy/state/directory.h"
#include "proxy/tcp/tcp_server.h"

#define UNMESHED "unmeshed" /* the caller of plaintext connections, in counters and logs */

static struct pod_port *
pod_of(struct http_handler *h)
{
    return GS_CONTAINER(h, struct outbound_port, handler)->pod;
}

/* Returns NULL if the pod is no longer in the mesh. */
static const struct pod_caller *
caller_of(const struct pod_port *p)
{
    return p->removed ? NULL : workload_table_pod(p->out.worker->root->workloads, p->netns);
}

/* ---- the address of a pod ---- */

static struct pod_target
own_target(struct pod_port *p, uint16_t port)
{
    const struct snapshot *root = p->out.worker->root;

    if (p->last.seq != root->seq || p->last.port != port)
        p->last.target = cluster_pod_target(root, p->netns, port);
    p->last.seq = root->seq;
    p->last.port = port;
    return p->last.target;
}

static struct pod_target
other_target(struct worker *w, const struct gs_addr *to)
{
    const struct workload_pod *local = workload_table_pod_at(w->root->workloads, to);

    return local ? cluster_pod_target(w->root, local->netns, to->port) : directory_find(w, to);
}

/* Should we connect to the pod before the client's protocol is detected? That is done for a port
 * that no Service declares. But if an authorization policy applies to the port, detection comes
 * first, because the policy could deny a TCP connection and yet allow HTTP requests. */
static bool
connects_at_once(const struct endpoint *e)
{
    return e && e->addr.port == POD_INBOUND_PORT && !(e->ruleset && e->ruleset->policy_count > 0);
}

static struct side *
begin_at_pod(struct worker *w, struct side *downstream, struct head *h,
             struct exchange_route *route, struct pod_target t)
{
    route->service = t.service;
    route->subset = &t.service->subsets[SUBSET_ALL];
    route->only = t.endpoint;
    route->original = side_conn(downstream)->captured.original;
    return exchange_begin(w, downstream, h, route);
}

/* A client of a headless Service connects to one of its pods. Such a call counts under the name of
 * that Service. It still travels as a call to the pod's address, so that the pod's node applies the
 * policies of whichever Service is the strictest. */
static struct side *
call_pod(struct worker *w, struct side *downstream, struct head *h, struct exchange_route *route,
         struct pod_target t)
{
    struct conn *c = side_conn(downstream);
    const struct headless_port *port = directory_find_headless(w, &c->captured.original);

    if (port) {
        route->headless = port->endpoint->service;
        route->stat = port->service->subsets[SUBSET_ALL].stat_out;
    }
    if (!h->is_connect && !t.endpoint->local)
        c->captured.is_for_remote_pod = w->has_remote_pod_conns = true;
    return begin_at_pod(w, downstream, h, route, t);
}

/* Returns the endpoint that declares the protocol of a call to this pod. For a pod on another node,
 * that is known only from a headless Service. Other calls are relayed as bytes, so only the pod's
 * node can count their requests. */
static const struct endpoint *
declaring_endpoint(struct worker *w, struct pod_target t, const struct gs_addr *to)
{
    const struct headless_port *port = t.endpoint->local ? NULL : directory_find_headless(w, to);

    return port ? port->declaring : t.endpoint;
}

static struct side *
pass_through(struct worker *w, struct side *downstream, struct head *h,
             struct exchange_route *route)
{
    route->original = side_conn(downstream)->captured.original;
    egress_route(route);
    return exchange_begin(w, downstream, h, route);
}

/* ---- arriving ---- */

static struct side *
begin_unexamined(struct http_handler *handler, struct side *downstream, struct head *h,
                 struct gs_slice name GS_UNUSED)
{
    struct pod_port *p = pod_of(handler);
    struct conn *c = side_conn(downstream);
    struct gs_addr client = conn_peer(c);

    return exchange_begin_in_pod(p->in.worker, downstream, h, p->netns, &client,
                                 &c->captured.original);
}

struct side *
pod_route_inbound(struct http_handler *handler, struct side *downstream, struct head *h)
{
    struct pod_port *p = pod_of(handler);
    struct conn *c = side_conn(downstream);
    struct pod_target t = own_target(p, c->captured.port);
    struct exchange_route route = {
        .source = { .remote = true, .anonymous = true, .client = conn_peer(c) },
        .inbound = true,
        .is_only_proxy = true,
        .remote_caller = UNMESHED,
        .stat = NO_ID,
    };

    if (!t.endpoint && p->removed)
        return begin_unexamined(handler, downstream, h, GS_SLICE_NONE);
    if (t.is_closed)
        return exchange_refuse(p->in.worker, downstream, h, &route, REASON_DENIED, HIDDEN_WHY);
    if (!t.endpoint || !proxy_is_ready(p->in.worker->proxy))
        return exchange_refuse(p->in.worker, downstream, h, &route, REASON_NO_POLICY, NULL);
    return begin_at_pod(p->in.worker, downstream, h, &route, t);
}

static struct side *
begin_inbound_tcp(struct http_handler *handler, struct side *downstream, struct head *h,
                  struct gs_slice name GS_UNUSED)
{
    return pod_route_inbound(handler, downstream, h);
}

/* Is this a probe of kubelet? The source address alone proves nothing, because traffic to a
 * NodePort gets the node's address too. So the socket must belong to root on the host. */
static enum gs_netns_client
prober_of(const struct pod_port *p, int fd, const struct gs_netns_ends *ends)
{
    const struct pod_caller *own = ends->listener_port == POD_INBOUND_PORT ? caller_of(p) : NULL;

    for (uint32_t i = 0; own && i < own->pod->probe_port_count; i++) {
        if (own->pod->probe_ports[i] == ends->original.port)
            return gs_netns_client_of(fd, ends);
    }
    return GS_NETNS_CLIENT_OTHER;
}

/* Fills in the options for a connection that arrives at the pod. Returns false if the port accepts
 * only HTTP, so that no protocol has to be detected. */
static bool
plan_inbound(struct pod_port *p, const struct gs_netns_ends *ends, bool is_probe,
             struct tcp_options *o)
{
    struct route_accepts accepts = { .tcp = true };

    if (p->removed || is_probe) {
        o->begin = begin_unexamined;
        return true;
    }
    if (own_target(p, ends->original.port).endpoint)
        accepts = route_accepts_at_pod(own_target(p, ends->original.port).endpoint);
    else /* a client of HTTP gets the reason if the port is closed */
        accepts.http = own_target(p, ends->original.port).is_closed;
    o->begin = begin_inbound_tcp;
    o->connects_at_once = connects_at_once(own_target(p, ends->original.port).endpoint);
    o->detects_http = accepts.http;
    o->only_tls = accepts.only_tls;
    return accepts.tcp || accepts.only_tls;
}

/* ---- leaving the cluster ---- */

/* Does the host name that a client has sent belong to a ServiceEntry, or to other routes for hosts
 * outside the mesh? The client has connected to an outside address. So the name of an ordinary mesh
 * service does not count, because such a connection must never lead to a service of the mesh. */
static bool
has_entry(const struct snapshot *root, const struct caller *from, struct gs_slice host,
          uint16_t port)
{
    struct host_target t = snapshot_find(root, host, port, from->ns);

    return gs_slice_find(host, '.') >= 0 &&
           (t.service ? t.service->kind != SERVICE_MESH || t.service->has_entry : t.routes != NULL);
}

/* Finds the ServiceEntry that has this address, and returns its name, or an empty slice. That is
 * for connections whose client has sent no known name. */
static struct gs_slice
entry_at(const struct snapshot *root, const struct caller *from, const struct gs_addr *to)
{
    SNAPSHOT_EACH_SERVICE(s, root) {
        bool matches = false;

        if (!s->has_entry || s->port != to->port)
            continue;
        for (uint32_t k = 0; k < s->subnet_count; k++)
            matches |= gs_addr_in_range(to, &s->subnets[k].addr, s->subnets[k].bits);
        for (uint32_t k = 0; s->protocol == WORKLOAD_TCP && k < s->endpoint_count; k++)
            matches |= !s->endpoints[k].is_limited && gs_addr_eq(to, &s->endpoints[k].addr);
        if (matches && snapshot_find(root, s->name, s->port, from->ns).service == s)
            return s->name;
    }
    return GS_SLICE_NONE;
}

/* Should an HTTP request to an outside address be served as HTTP, instead of being relayed as
 * bytes? Yes if a ServiceEntry applies, and also if it will be refused, because HTTP can give the
 * reason. */
static bool
serves_host(struct conn *c, struct gs_slice host)
{
    struct pod_port *p = pod_of(c->handler);
    const struct snapshot *root = p->out.worker->root;
    const struct pod_caller *from = caller_of(p);
    struct gs_slice entry =
        from ? entry_at(root, &from->caller, &c->captured.original) : GS_SLICE_NONE;

    if (from && has_entry(root, &from->caller, host, c->captured.port))
        return true;
    if (entry.len == 0)
        return root->settings.egress_denied;
    return snapshot_find(root, entry, c->captured.port, from->caller.ns).service->protocol !=
           WORKLOAD_TCP;
}

/* Starts an exchange with an address outside the cluster. `name` is the SNI or Host from the
 * client, and may be empty. With `egress: deny`, a client must not reach any address just by
 * sending an allowed name. So the node then resolves the name itself, and ignores the address that
 * the client has connected to. */
static struct side *
begin_outside(struct pod_port *p, struct side *downstream, struct head *h,
              struct exchange_route *route, struct route_query *q, struct gs_slice name)
{
    struct worker *w = p->out.worker;
    const struct gs_addr *to = &side_conn(downstream)->captured.original;
    bool is_named = has_entry(w->root, q->from, name, to->port);
    char text[HOST_BYTES_MAX + 8], ip[GS_ADDR_TEXT], details[HOST_BYTES_MAX + 100];

    q->host = is_named ? name : entry_at(w->root, q->from, to);
    if (q->host.len > 0) {
        (void)snprintf(text, sizeof(text), "%.*s:%u", GS_SLICE_FMT(q->host), to->port);
        if (h->is_connect && is_named)
            h->authority = gs_slice_str(text);
        if (!is_named || !w->root->settings.egress_denied)
            route->original = *to;
        return outbound_route(&p->out, downstream, h, q, route);
    }
    if (name.len == 0 || !stat_is_label(name))
        name = gs_slice_str(gs_addr_ip_text(to, ip));
    if (w->opts->stat_names)
        route->stat = stat_names_outside(w->opts->stat_names, q->from->ns, name, to->port);
    route->needs_entry = true;
    if (!w->root->settings.egress_denied)
        return pass_through(w, downstream, h, route);
    (void)snprintf(details, sizeof(details), "no ServiceEntry has %.*s on port %u, and %s",
                   GS_SLICE_FMT(name), to->port, snapshot_why_no_egress(w->root));
    return exchange_refuse(w, downstream, h, route, REASON_EGRESS, details);
}

/* ---- leaving the pod ---- */

static struct route_query
query_of(const struct pod_port *p, const struct pod_caller *from, const struct conn *c,
         const struct head *h)
{
    return (struct route_query){ .root = p->out.worker->root,
                                 .head = h,
                                 .from = &from->caller,
                                 .host = { c->destination, c->captured.host_bytes },
                                 .port = c->captured.port,
                                 .is_ready = proxy_is_ready(p->out.worker->proxy),
                                 .is_forwarded = true };
}

/* `name` is the SNI or Host that the client has sent, and may be empty. */
static struct side *
begin_outbound(struct http_handler *handler, struct side *downstream, struct head *h,
               struct gs_slice name)
{
    struct pod_port *p = pod_of(handler);
    struct worker *w = p->out.worker;
    struct conn *c = side_conn(downstream);
    const struct pod_caller *from = caller_of(p);
    struct exchange_route route = { .source = { .client = conn_peer(c), .netns = p->netns },
                                    .stat = NO_ID };
    struct route_query q;
    struct pod_target t;

    if (!from)
        return pass_through(w, downstream, h, &route);
    route.caller = from->caller.id;
    q = query_of(p, from, c, h);
    q.is_bytes = h->is_connect;
    q.sni = h->is_connect ? name : GS_SLICE_NONE;
    if (q.host.len > 0)
        return outbound_route(&p->out, downstream, h, &q, &route);
    t = other_target(w, &c->captured.original);
    if (t.is_closed)
        return exchange_refuse(w, downstream, h, &route, REASON_DENIED, HIDDEN_WHY);
    if (t.endpoint && !cluster_pod_excludes(t.endpoint, c->captured.port))
        return call_pod(w, downstream, h, &route, t);
    if (t.endpoint || cluster_contains(w->root->cluster, &c->captured.original))
        return pass_through(w, downstream, h, &route);
    return begin_outside(p, downstream, h, &route, &q, name);
}

struct side *
pod_route_outbound(struct http_handler *handler, struct side *downstream, struct head *h)
{
    char host[HOST_BYTES_MAX + 1];
    size_t len = 0;
    uint16_t port;

    if (side_conn(downstream)->captured.host_bytes == 0 && h->authority.len > 0 &&
        !head_split_authority(h->authority, host, &len, &port))
        len = 0;
    return begin_outbound(handler, downstream, h, gs_slice(host, len));
}

/* Fills in the options for a connection that leaves the pod. Returns false if the destination
 * accepts only HTTP, so that no protocol has to be detected. */
static bool
plan_outbound(struct pod_port *p, const struct conn *c, struct tcp_options *o)
{
    struct worker *w = p->out.worker;
    const struct pod_caller *from = caller_of(p);
    const struct gs_addr *to = &c->captured.original;
    struct route_accepts accepts = { .tcp = true };
    struct pod_target t = { NULL };

    if (from && c->captured.host_bytes > 0) {
        const struct head h = { .authority = gs_slice_str(c->destination), .is_connect = true };
        struct route_query q = query_of(p, from, c, &h);

        accepts = route_accepts(&q);
    } else if (from && (t = other_target(w, to)).endpoint) {
        t.endpoint =
            cluster_pod_excludes(t.endpoint, to->port) ? NULL : declaring_endpoint(w, t, to);
        if (t.endpoint)
            accepts = route_accepts_at_pod(t.endpoint);
    } else if (t.is_closed) {
        accepts.http = true; /* so that a client of HTTP gets the reason for the refusal */
    } else if (from && !cluster_contains(w->root->cluster, to) && !workload_port_is_tcp(to->port)) {
        accepts.http = accepts.reads_sni = accepts.has_rules = true;
        o->serves_host = serves_host;
    }
    o->begin = begin_outbound;
    o->connects_at_once = connects_at_once(t.endpoint);
    o->relays_connect = !t.endpoint;
    o->detects_http = accepts.http;
    o->reads_name = accepts.reads_sni;
    o->has_rules = accepts.has_rules;
    o->needs_http = accepts.needs_http;
    o->only_tls = accepts.only_tls;
    return accepts.tcp || accepts.only_tls;
}

/* ---- new connections ---- */

/* Sets the client's address and the destination of a captured connection. The pod's own address
 * comes from the workload table, because a pod may bind its sockets to other addresses. */
static void
describe(const struct pod_port *p, const struct gs_netns_ends *ends, struct conn *c)
{
    const struct snapshot *root = p->out.worker->root;
    const struct pod_caller *from = ends->listener_port == POD_INBOUND_PORT ? NULL : caller_of(p);
    const char *host = from ? cluster_host(root->cluster, &ends->original) : NULL;
    char text[HOST_BYTES_MAX + 8];

    c->peer = ends->client;
    for (size_t i = 0; from && i < GS_COUNT(from->pod->ips); i++) {
        if (from->pod->ips[i].family == ends->client.family)
            memcpy(c->peer.ip, from->pod->ips[i].ip, sizeof(c->peer.ip));
    }
    if (gs_addr_cmp_ip(&c->peer, &ends->client) != 0)
        c->captured.source = ends->client;
    c->captured.device = ends->device;
    c->captured.original = ends->original;
    c->captured.port = ends->original.port;
    if (host &&
        snapshot_find(root, gs_slice_str(host), c->captured.port, from->caller.ns).service) {
        c->captured.host_bytes = (uint16_t)strlen(host);
        (void)snprintf(text, sizeof(text), "%s:%u", host, c->captured.port);
    } else {
        const struct workload_pod *to =
            from ? workload_table_pod_at(root->workloads, &ends->original) : NULL;

        c->to_netns = to ? to->netns : 0;
        (void)gs_addr_text(&ends->original, text);
    }
    c->destination = gs_strdup(text);
}

static bool
is_knock(const struct gs_netns_ends *ends)
{
    return ends->listener_port == POD_INBOUND_PORT && ends->client.port >= KNOCK_PORT_FIRST &&
           ends->client.port <= KNOCK_PORT_LAST;
}

/* Returns true if the new connection is accepted, and otherwise closes it. Near the limit on
 * connections, a pod that already has very many gets no more, so that other pods can still connect.
 * kubelet's probes are always accepted, because a failed probe would restart the container. */
static bool
admit(struct pod_port *p, int fd, bool is_probe)
{
    struct worker *w = p->out.worker;
    const struct pod_caller *pod;

    if (atomic_load_explicit(&w->counters.connections_open, memory_order_relaxed) <
            CONNECTIONS_MAX / 4 * 3 ||
        is_probe)
        return true;
    if (p->refs < CONNECTIONS_MAX / 16)
        return admit_has_room(w, fd);
    counter_add(&w->counters.pod_refused, 1);
    if (!p->was_limited && (pod = workload_table_pod(w->root->workloads, p->netns)))
        LOG_WARN("pod.connections_limited", "workload=%s connections=%u", pod->caller.name,
                 p->refs);
    p->was_limited = true;
    gs_fd_close(fd);
    return false;
}

bool
pod_route_serve(struct pod_port *p, int fd, enum pod_content content)
{
    struct worker *w = p->out.worker;
    struct tcp_options o = { NULL };
    struct conn client = { NULL }, *c;
    struct gs_netns_ends ends;
    enum gs_netns_client prober;
    bool is_probe;

    /* A tcpSocket probe closes as soon as it has connected, sometimes before we have accepted it.
     * It has succeeded by then, and must not be counted as a call in plaintext. */
    if (!gs_netns_ends(fd, &ends) || is_knock(&ends) ||
        (prober = prober_of(p, fd, &ends)) == GS_NETNS_CLIENT_HOST_GONE) {
        gs_fd_close(fd);
        return false;
    }
    is_probe = prober == GS_NETNS_CLIENT_HOST_ROOT;
    if (!admit(p, fd, is_probe) || !(client.stream = stream_tcp_accept(w->loop, fd, NULL, NULL)))
        return false;
    gs_list_init(&client.link);
    describe(p, &ends, &client);
    o.http = ends.listener_port == POD_INBOUND_PORT ? &p->in.opts : &p->out.opts;
    if (content == POD_CONTENT_UNKNOWN &&
        (o.http == &p->in.opts ? plan_inbound(p, &ends, is_probe, &o)
                               : plan_outbound(p, &client, &o))) {
        c = tcp_server_start(client.stream, &o, client.destination, &w->clients.conns);
        c->captured = client.captured;
        c->peer = client.peer;
        c->to_netns = client.to_netns;
    } else {
        struct server_conn *http = server_serve(client.stream, o.http, &w->clients.conns);

        if (content == POD_CONTENT_HTTP)
            server_conn_resume(http, "");
        conn_replace(&client, server_conn_base(http), GS_SLICE_NONE, false);
    }
    gs_free(client.destination);
    return true;
}
