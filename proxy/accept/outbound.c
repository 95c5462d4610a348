/* outbound.c - starts the exchange for a request of a local application. route_decide() is a pure
 * function, so this file adds the steps that need state: it identifies the caller, draws between
 * weighted backends, and applies the limits that need only the head. */
#include "proxy/accept/outbound.h"

#include <stdio.h>

#include <gossamer/addresses.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/listener.h>

#include "proxy/accept/callers.h"
#include "proxy/accept/key_use.h"
#include "proxy/exchange/canary.h"
#include "proxy/exchange/egress.h"
#include "proxy/exchange/limits.h"
#include "proxy/route/match.h"
#include "proxy/tcp/tcp_server.h"

#define AUTHORITY_TEXT (HOST_BYTES_MAX + 8)
/* If a client sends nothing and leaves sooner than this, it has only tested the port, and no hint
 * is logged. */
#define GREETING_MS 250
#define STALE_LEASE                                                                                \
    "denied: the credential or port of gossamer exec is not valid: its command has ended, or "     \
    "its service belongs to another user"

/* ---- requests ---- */

/* Returns the index of the counters for a request that is routed to no subset, or NO_ID. */
static uint32_t
cell_of(const struct host_target *to)
{
    if (to->service)
        return to->service->subsets[SUBSET_ALL].stat_out;
    return to->vhost && to->routes ? to->vhost->stat_out : NO_ID;
}

/* Builds the query for route_decide(). Also sets route->caller and route->source. */
static inline struct route_query
query_of(const struct outbound_port *port, struct conn *client, const struct head *h,
         struct exchange_route *route)
{
    const struct worker *w = port->worker;
    const struct caller *from = callers_identify(port, client, route);
    bool is_forwarded = port->forward || port->captures;
    uint16_t own_port = is_forwarded ? 0 : w->proxy->outbound[port->caller].port;

    return (struct route_query){ .root = w->root,
                                 .head = h,
                                 .from = from,
                                 .host = { client->destination, client->captured.host_bytes },
                                 .port = client->captured.port,
                                 .listener_port = own_port,
                                 .is_ready = proxy_is_ready(w->proxy),
                                 .is_remote = source_is_foreign(&route->source),
                                 .is_forwarded = is_forwarded };
}

static bool
is_outside(const struct service *s)
{
    if (!s)
        return false;
    return s->kind != SERVICE_MESH ||
           (s->has_entry && s->endpoint_count > 0 && s->endpoints[0].origin);
}

/* Returns true if a captured request is allowed to keep its Host header. An application in the mesh
 * gets that header unchanged. Outside the mesh, the header can select a different server, so there
 * it must be a name of the destination. */
static bool
may_keep_host(const struct route_query *q, const struct route_decision *d)
{
    const struct route_actions *actions = d->rule ? d->rule->actions : NULL;
    bool leaves = is_outside(d->service);
    char host[HOST_BYTES_MAX + 1];
    struct host_target named;
    uint16_t port;
    size_t len;

    for (uint32_t i = 0; actions && i < actions->mirror_count; i++)
        leaves = leaves || is_outside(snapshot_service(q->root, actions->mirrors[i].service));
    if (!leaves)
        return q->head->authority.len > 0;
    if (q->head->authority.len == 0 || !head_split_authority(q->head->authority, host, &len, &port))
        return false;
    named = snapshot_find(q->root, gs_slice(host, len), q->port, q->from->ns);
    return named.service == d->to.service && named.vhost == d->to.vhost;
}

/* Sets the Host header of a captured request to the destination to which the client has connected.
 * It then calls route_follow() again, because the host decides whether the caller's credentials may
 * be sent to the backend. */
static void
replace_host(const struct route_query *q, struct head *h, struct route_decision *d,
             char text[static AUTHORITY_TEXT])
{
    (void)snprintf(text, AUTHORITY_TEXT, "%.*s:%u", GS_SLICE_FMT(q->host), q->port);
    h->authority = q->port == 80 ? q->host : gs_slice_str(text);
    if (d->backend) {
        d->action = ROUTE_SPLIT;
        route_follow(q, d->backend, d);
    }
}

static const struct route_backend *
pick_backend(struct worker *w, const struct route_query *q, const struct route_decision *d,
             struct side *client, uint64_t *key)
{
    const struct route_backend *b, *instead;

    GS_DEBUG_ASSERT(d->rule);
    *key = d->rule->backend_count > 1 ? affinity_rule_key(w, q, d->rule, client) : 0;
    b = *key != 0 ? affinity_backend_of_key(d->rule, *key)
                  : route_pick_backend(w, d->to.vhost, d->to.routes, (uint32_t)d->rule_index);
    instead = d->rule->rollout ? canary_divert(w, d->rule, b, *key) : NULL;
    return instead ? instead : b;
}

/* A client that calls http://web:4140/ has the node's port in its Host header. A redirect has to
 * keep that port, so the header is saved. */
static void
prepare_redirect(const struct route_query *q, const struct route_decision *d,
                 struct exchange_route *route)
{
    char host[HOST_BYTES_MAX + 1];
    uint16_t port;
    size_t len;

    /* Only a routing rule can define a redirect, and rules belong to a virtual host. */
    GS_ASSERT(d->to.vhost);
    route->service_port = d->to.vhost->port;
    if (head_split_authority(q->head->authority, host, &len, &port) && port == q->listener_port &&
        port != route->service_port)
        route->called = q->head->authority;
}

/* Removes the tag that the node has added to the id of an MCP session, by which it finds the
 * session's instance. A request that passes through to a host outside the mesh keeps its tag,
 * because that may belong to another mesh. */
static void
take_session(struct head *h, struct route_query *q)
{
    struct route_decision d;

    if (h->is_connect || h->target.ptr[0] != '/') {
        /* Only a CONNECT or a request with an absolute URL can pass through to a host outside the
         * mesh, so other requests need not be routed here. */
        route_decide(q, &d);
        if (d.action == ROUTE_PASS_THROUGH)
            return;
    }
    q->session = route_take_session(h);
}

/* Restricts a request that the node itself sends to a URL which a tenant has chosen
 * (PROXY_FOR_TENANT). The request carries the node's identity only if it goes straight to a service
 * in the tenant's namespace. If a routing rule applies, the request is anonymous, because the
 * tenant's rules could send or mirror it anywhere. */
static void
confine_to_tenant(const struct route_query *q, const struct route_decision *d,
                  struct exchange_source *s)
{
    s->is_for_tenant = true;
    s->anonymous = s->unidentified =
        d->rule || !d->service || d->service->kind != SERVICE_MESH ||
        !gs_slice_eq(d->service->ns, head_value(q->head, GS_SLICE(PROXY_TENANT_FIELD)));
    if (s->anonymous)
        s->client = q->root->settings.address;
}

struct side *
outbound_route(struct outbound_port *port, struct side *downstream, struct head *h,
               struct route_query *q, struct exchange_route *route)
{
    struct worker *w = port->worker;
    char authority[AUTHORITY_TEXT] GS_UNINITIALIZED;
    struct route_decision d;
    bool is_limited_by_holder;

    if (affinity_may_have_session(h))
        take_session(h, q);
    do
        route_decide(q, &d);
    while ((d.rule || (d.to.service && d.to.service->claim_header_count > 0)) &&
           route_drop_claims(q->root, &d, h));
    if (d.action == ROUTE_SPLIT)
        route_follow(q, pick_backend(w, q, &d, downstream, &route->steered_by), &d);
    else if (q->session != 0)
        route->steered_by = affinity_session_key(h);
    if (port->is_for_tenant)
        confine_to_tenant(q, &d, &route->source);
    if (port->captures && !(port->pod && h->is_connect) && !may_keep_host(q, &d))
        replace_host(q, h, &d, authority);
    /* route->original is the address that the pod has connected to. Keep it only if the request
     * still goes to the ServiceEntry to which that address belongs. */
    if (port->pod && (!d.service || d.service != d.to.service || d.service->kind != SERVICE_ENTRY))
        route->original.family = 0;
    route->service = d.service;
    if (key_use_matters(&d) && !route->is_inner) /* an inner request inherits the result */
        route->source.key_use = key_use_decide(port, side_conn(downstream), q, &d, route);
    if (route->has_node_key && route_leads_elsewhere(&d, route)) {
        d.action = ROUTE_REFUSE;
        d.refused = REASON_DENIED;
        (void)snprintf(d.details, sizeof(d.details),
                       "denied: a route would send a target's key to another service");
    }
    is_limited_by_holder = d.action == ROUTE_FORWARD && d.service &&
                           d.service->kind == SERVICE_HELD && d.service == d.to.service;
    if (d.to.vhost && (d.to.vhost->limit_count > 0 || d.rule) && !is_limited_by_holder)
        limits_on_route(w, q, h, &d, route);
    route->subset = d.subset;
    route->rule = d.rule;
    route->rule_index = (uint32_t)d.rule_index;
    route->called_service = d.rule ? d.to.vhost->service : NO_ID;
    route->called_host = is_limited_by_holder ? NULL : d.to.vhost;
    route->from = q->from;
    route->match = d.match;
    route->backend = d.backend;
    route->foreign = d.foreign;
    route->session = q->session;
    if (d.action == ROUTE_PASS_THROUGH)
        egress_route(route);
    route->needs_entry = route->service && route->service->kind == SERVICE_ENTRY;
    if (d.action == ROUTE_FORWARD || d.action == ROUTE_PASS_THROUGH)
        return exchange_begin(w, downstream, h, route);
    route->stat = cell_of(&d.to);
    if (d.action == ROUTE_RESPOND) {
        prepare_redirect(q, &d, route);
        return exchange_respond(w, downstream, h, route);
    }
    if (d.action == ROUTE_ACCEPT_CONNECT)
        return exchange_connect(w, downstream, h, route);
    return exchange_refuse(w, downstream, h, route, d.refused, d.details);
}

/* Turns NAME.localhost into NAME, before any rule, limit or policy sees the host. Any web page can
 * make a browser send that Host to this port. But it cannot make the browser send an absolute URL
 * or a CONNECT, so only those count, and the requests inside such a tunnel. */
static inline void
take_localhost(const struct route_query *q, const struct conn *client, struct head *h,
               struct gs_slice *called, char text[static AUTHORITY_TEXT])
{
    bool is_for_proxy = client->destination || h->is_connect || (h->target.ptr[0] | 0x20) == 'h';
    struct gs_slice plain;

    if (!is_for_proxy || q->is_forwarded || (plain = route_without_localhost(q, text)).len == 0)
        return;
    *called = h->authority;
    called->len -= gs_slice_ends(*called, GS_SLICE(":80")) ? 3 : 0;
    h->authority = plain;
}

/* Identifies the caller and routes the request. sni is NULL unless h stands for a TCP connection
 * whose bytes are not HTTP. */
static struct side *
begin(struct outbound_port *port, struct side *downstream, struct head *h,
      const struct gs_slice *sni, struct gs_slice called)
{
    struct exchange_route route = { .stat = NO_ID, .called = called, .client_host = called };
    struct conn *client = side_conn(downstream);
    char authority[AUTHORITY_TEXT] GS_UNINITIALIZED;
    struct route_query q;

    /* Inside a tunnel, the credential of its CONNECT stays in effect. */
    if (!client->destination && !client->has_fixed_lease)
        client->lease = h->has_proxy_login ? callers_read_lease(h) : 0;
    q = query_of(port, client, h, &route);
    if (client->lease != 0 && route.source.unidentified &&
        (client->has_fixed_lease || conn_owner(client).uid != GS_UID_NONE))
        return exchange_refuse(port->worker, downstream, h, &route, REASON_DENIED, STALE_LEASE);
    take_localhost(&q, client, h, &route.called, authority);
    if (sni) {
        q.is_bytes = true;
        q.sni = *sni;
    }
    return outbound_route(port, downstream, h, &q, &route);
}

struct side *
outbound_begin_inner(struct worker *w, struct side *downstream, struct head *h,
                     struct route_query *q, struct exchange_route *route)
{
    return q ? outbound_route(&(struct outbound_port){ .worker = w }, downstream, h, q, route)
             : exchange_begin(w, downstream, h, route);
}

/* The host in a request chooses rules, policies and servers outside the mesh. On a forwarded port,
 * the client must not have that choice, so the port's service replaces the Host header. */
struct side *
outbound_begin(struct http_handler *handler, struct side *downstream, struct head *h)
{
    struct outbound_port *port = GS_CONTAINER(handler, struct outbound_port, handler);
    struct gs_slice called = GS_SLICE_NONE;

    if (port->forward) {
        called = h->authority;
        h->authority = gs_slice_str(port->forward);
        h->authority.len -= gs_slice_ends(h->authority, GS_SLICE(":80")) ? 3 : 0;
    }
    return begin(port, downstream, h, NULL, called);
}

/* ---- connections that may not be HTTP ---- */

static struct side *
begin_tcp(struct http_handler *handler, struct side *downstream, struct head *h,
          struct gs_slice server_name)
{
    return begin(GS_CONTAINER(handler, struct outbound_port, handler), downstream, h, &server_name,
                 GS_SLICE_NONE);
}

/* Passes the connection to tcp_server.c if its destination may accept plain TCP. Returns NULL if
 * the destination accepts only HTTP. */
static struct conn *
serve_tcp(struct outbound_port *port, struct conn *client, const char *destination,
          struct gs_list *conns)
{
    struct head h = { .authority = gs_slice_str(destination), .is_connect = true };
    struct route_query q = query_of(port, client, &h, &(struct exchange_route){ .stat = NO_ID });
    char authority[AUTHORITY_TEXT];
    struct route_accepts accepts;
    struct conn *c;

    take_localhost(&q, client, &h, &(struct gs_slice){ 0 }, authority);
    accepts = route_accepts(&q);
    if (!accepts.tcp)
        return NULL;
    /* The destination is unknown, so reset the connection at once, as a closed port does. */
    if (port->captures && accepts.is_unknown)
        accepts.http = false;
    c = tcp_server_start(client->stream,
                         &(struct tcp_options){ .http = &port->opts,
                                                .begin = begin_tcp,
                                                .detects_http = accepts.http,
                                                .reads_name = accepts.reads_sni,
                                                .has_rules = accepts.has_rules,
                                                .needs_http = accepts.needs_http },
                         destination, conns);
    c->captured = client->captured;
    c->container = client->container;
    return c;
}

/* The service that a client has chosen by its connection, before any request. NULL: none. */
static const struct service *
destination_of(const struct conn *c, const char **text)
{
    const struct outbound_port *port = GS_CONTAINER(c->handler, struct outbound_port, handler);
    const struct snapshot *root = port->worker->root;
    char host[HOST_BYTES_MAX + 1];
    uint16_t number;
    size_t len;

    *text = port->forward ? port->forward : c->destination;
    if (!*text || !head_split_authority(gs_slice_str(*text), host, &len, &number))
        return NULL;
    return snapshot_find(root, gs_slice(host, len), number,
                         root->workloads->listeners[port->caller].caller.ns)
        .service;
}

/* Logs a request that was rejected before it was complete. If the connection has a fixed
 * destination, the client may speak another protocol than HTTP, so the log has a hint. */
void
outbound_refused(struct conn *from, enum reason r, const char *details, struct gs_slice id)
{
    struct worker *w = GS_CONTAINER(from->handler, struct outbound_port, handler)->worker;
    const char *destination;
    const struct service *to = destination_of(from, &destination);
    char text[400];
    bool may_be_other_protocol = r == REASON_BAD_HEAD || r == REASON_NOT_HTTP ||
                                 r == REASON_HEAD_TIMEOUT || r == REASON_CLIENT_LEFT;

    if (destination && may_be_other_protocol) {
        (void)snprintf(text, sizeof(text), "%s; if %s does not speak HTTP, give it protocol: tcp",
                       details ? details : reason_info(r)->text, destination);
        details = text;
    }
    worker_count_refusal(w, r);
    access_log_refused(w->access, r, details, id, to);
}

void
outbound_was_silent(struct conn *from, uint64_t waited_ms)
{
    struct worker *w = GS_CONTAINER(from->handler, struct outbound_port, handler)->worker;
    const char *destination;
    const struct service *to = waited_ms >= GREETING_MS ? destination_of(from, &destination) : NULL;

    if (to)
        access_log_silent(w->access, to, destination, waited_ms);
}

struct conn *
outbound_take_tunnel(struct conn *from)
{
    return serve_tcp(GS_CONTAINER(from->handler, struct outbound_port, handler), from,
                     from->destination, &from->link);
}

struct conn *
outbound_forward(struct outbound_port *port, int fd, uint64_t container)
{
    struct worker *w = port->worker;
    struct conn client = { .stream = stream_tcp_accept(w->loop, fd, NULL, NULL),
                           .container = container };
    struct conn *c;

    if (!client.stream)
        return NULL;
    c = serve_tcp(port, &client, port->forward, &w->clients.conns);
    return c ? c : server_conn_base(server_serve(client.stream, &port->opts, &w->clients.conns));
}

/* ---- captured connections ---- */

struct outbound_port *
outbound_port_of(struct outbound_port *port, int fd, struct gs_addr *to)
{
    struct worker *w = port->worker;

    if (port->caller != 0 || !w->root->addresses || gs_listen_addr(fd, to) != GS_E_OK ||
        !addresses_contain(w->root->addresses, to))
        return port;
    return &w->clients.ports[w->opts->outbound_count];
}

/* If no service has the address, the address itself becomes the host, so that `gossamer why` shows
 * it. */
void
outbound_set_captured(struct conn *c, const struct worker *w, const struct gs_addr *to)
{
    char ip[GS_ADDR_TEXT], suffix[sizeof(":65535")], *at = suffix + sizeof(suffix);
    const char *host = addresses_host(w->root->addresses, to) ?: gs_addr_ip_text(to, ip);
    size_t len = strlen(host), rest;

    /* Write the port by hand, because snprintf() would cost as much as all the rest of capture. */
    *--at = '\0';
    for (unsigned port = to->port; port > 0; port /= 10)
        *--at = (char)('0' + port % 10);
    *--at = ':';
    rest = (size_t)(suffix + sizeof(suffix) - at);
    c->destination = gs_alloc(len + rest);
    memcpy(mempcpy(c->destination, host, len), at, rest);
    c->captured.port = to->port;
    c->captured.host_bytes = (uint16_t)len;
}

bool
outbound_capture(struct outbound_port *port, int fd, const struct gs_addr *to)
{
    struct worker *w = port->worker;
    struct conn client = { NULL };

    if (addresses_is_probe(w->root->addresses, to)) {
        gs_fd_close(fd);
        return false;
    }
    if (!(client.stream = stream_tcp_accept(w->loop, fd, NULL, NULL)))
        return false;
    outbound_set_captured(&client, w, to);
    gs_list_init(&client.link);
    if (!serve_tcp(port, &client, client.destination, &w->clients.conns))
        conn_replace(&client,
                     server_conn_base(server_serve(client.stream, &port->opts, &w->clients.conns)),
                     GS_SLICE_NONE, false);
    gs_free(client.destination);
    return true;
}
