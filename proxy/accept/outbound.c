/* outbound.c - starts the exchange for a request of a local application. route_decide() is a pure
 * function, so this file adds the steps that need state: it identifies the caller, draws between
 * weighted backends, and applies rate limits. If a limit depends on the MCP tool or the model, the
 * request is held until its body has been read. */
#include "proxy/accept/outbound.h"

#include <stdio.h>

#include <gossamer/addresses.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/listener.h>

#include "proxy/accept/callers.h"
#include "proxy/agents/budgets/billing.h"
#include "proxy/agents/calls/mcp_hold.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/exchange/canary.h"
#include "proxy/exchange/egress.h"
#include "proxy/exchange/request.h"
#include "proxy/exchange/upgrade.h"
#include "proxy/route/match.h"
#include "proxy/route/rate.h"
#include "proxy/tcp/tcp_server.h"

#define AUTHORITY_TEXT (HOST_BYTES_MAX + 8)
/* If a client sends nothing and leaves sooner than this, it has only tested the port, and no hint
 * is logged. */
#define GREETING_MS 250
#define STALE_LEASE                                                                                \
    "denied: the credential of gossamer exec is not valid: its command has ended, or its service " \
    "belongs to another user"

static bool
leads_elsewhere(const struct route_decision *d, const struct exchange_route *route)
{
    return d->rule && d->action == ROUTE_FORWARD && route->service != d->to.service;
}

static bool
rewrites_path(const struct route_rule *rule)
{
    return rule && rule->actions && rule->actions->path_change != PATH_KEPT;
}

/* Does the host have a limit that applies to only some callers, or to each of them by itself? */
static bool
limits_by_caller(struct host_target to, const struct route_query *q)
{
    struct caller anyone = *q->from;

    anyone.may_be_any = true;
    for (uint32_t i = 0; to.vhost && i < to.vhost->limit_count; i++) {
        const struct rate_limit *l = &to.vhost->limits[i];
        bool names_caller = l->per_caller || l->caller.len > 0;

        if (rate_applies(l, &anyone, to.routes, q->head) &&
            (names_caller || !rate_applies(l, q->from, to.routes, q->head)))
            return true;
    }
    return false;
}

/* Applies rate limits and budgets, and changes *d to a refusal if one is used up. Some paths of
 * model providers cost nothing, and are exempt. The exemption does not apply if the rule rewrites
 * the path, because the provider might bill the new path. */
static void
limit_rate(struct worker *w, const struct route_query *q, struct route_decision *d,
           struct exchange_route *route)
{
    struct caller from = caller_for_limits(q->from, &route->source);
    bool forwards = d->action == ROUTE_FORWARD;
    struct rate_request request = { .from = &from,
                                    .routes = d->to.routes,
                                    .head = q->head,
                                    .now_ns = w->loop->now_ns,
                                    .spending = w->proxy->opts.spending,
                                    .charge = forwards ? &route->charge : NULL,
                                    .has_prompt = forwards && head_has_body(q->head),
                                    .value = &w->last_value };
    const struct rate_limit *l;

    if (leads_elsewhere(d, route))
        request.destination = rate_destination(q->root, route->service);
    /* While the DNS fails, a container must not escape its limits. To charge it to the limits of
     * all callers would let a stranger use those up, so its request is refused. */
    if (route->source.is_container && route->source.unidentified &&
        (limits_by_caller(d->to, q) || limits_by_caller(request.destination, q))) {
        d->action = ROUTE_REFUSE;
        d->refused = REASON_DENIED;
        (void)snprintf(d->details, sizeof(d->details),
                       "denied: a limit depends on the caller, which could not be identified");
        return;
    }
    request.is_exempt =
        forwards && !rewrites_path(d->rule) && billing_is_exempt(q->head, route->service);
    w->last_value.text[0] = '\0';
    l = rate_take(w->proxy->rates, d->to.vhost, &request, &route->retry_after_s);
    route->account = w->last_value.text[0] ? w->last_value.text : NULL;
    if (!l) {
        route->counts_tokens = route->charge && spending_counts_tokens(route->charge);
        return;
    }
    d->action = ROUTE_REFUSE;
    d->refused = rate_explain(l, &request, d->details, &route->retry_after_s);
}

/* ---- limits by MCP tool or by model ---- */

/* What is needed to apply the limits once the body has been read. It is in the arena of the
 * exchange, which pins the snapshot. */
struct held_limits {
    struct route_query query;
    struct head head; /* as the client sent it */
    unsigned reads;   /* What the limits need to read from the body (enum body_reading). */
};

/* Returns what the host's limits need to read from the body (enum body_reading). The body is not
 * read yet, so rate_applies() assumes that it meets all conditions. */
static unsigned
reading_of(struct host_target to, const struct route_query *q, const struct exchange_route *route)
{
    struct caller from = caller_for_limits(q->from, &route->source);
    unsigned reads = 0;

    for (uint32_t i = 0; to.vhost && to.vhost->reads_body && i < to.vhost->limit_count; i++) {
        const struct rate_limit *l = &to.vhost->limits[i];

        if ((l->reads_body & ~reads) && rate_applies(l, &from, to.routes, q->head))
            reads |= l->reads_body;
    }
    return reads;
}

/* Applies the limits that depend on the tool or model in `call`. They find it in h->mcp, where h is
 * the same as q->head. We clear h->mcp afterwards, because a rule may still edit the request's
 * headers, and policies must then read the call again. */
static void
limit_call(struct worker *w, const struct route_query *q, struct head *h,
           const struct mcp_call *call, struct route_decision *d, struct exchange_route *route)
{
    h->mcp = call;
    limit_rate(w, q, d, route);
    h->mcp = NULL;
    if (d->action == ROUTE_REFUSE)
        mcp_read_describe(call, d->details, sizeof(d->details));
}

/* If the request's head is enough to apply the rate limits and budgets, this applies them and
 * returns 0. Otherwise it returns what they must read from the body first (enum body_reading). The
 * body does not matter if the routing rule defines the response, as for a redirect, because such a
 * request calls no tool or model. */
static unsigned
limit_by_head(struct worker *w, const struct route_query *q, struct head *h,
              struct route_decision *d, struct exchange_route *route)
{
    struct mcp_call call = { .unreadable = NULL };
    struct gs_arena arena;
    unsigned reads = 0;

    /* Remove an upgrade that the request does not need, because after an upgrade the limits would
     * not see the later requests on this connection. */
    if (h->upgrade.len > 0 && upgrade_is_optional(h->upgrade))
        h->upgrade = GS_SLICE_NONE;
    if (d->action == ROUTE_FORWARD)
        reads = reading_of(d->to, q, route);
    if (leads_elsewhere(d, route))
        reads |= reading_of(rate_destination(q->root, route->service), q, route);
    if (reads != 0 && mcp_hold_bytes(h, reads) > 0) {
        route->counts_tokens = leads_elsewhere(d, route);
        for (uint32_t i = 0; i < d->to.vhost->limit_count; i++)
            route->counts_tokens |= d->to.vhost->limits[i].counts_tokens;
        return reads;
    }
    if ((reads & READS_MODEL) && model_read_is_hidden(h)) {
        d->action = ROUTE_REFUSE;
        d->refused = REASON_NEEDS_HTTP;
        (void)snprintf(d->details, sizeof(d->details), "a limit by model needs HTTP, not a socket");
        return 0;
    }
    gs_arena_init(&arena, NULL, 0, 512);
    if (reads != 0)
        call = mcp_hold_read_head(h, reads, &arena);
    limit_call(w, q, h, &call, d, route);
    gs_arena_fini(&arena);
    return 0;
}

static struct route_decision
decide_again(struct held_limits *held)
{
    struct route_decision d;

    do
        route_decide(&held->query, &d);
    while (route_drop_claims(held->query.root, &d, &held->head));
    return d;
}

/* Finds the limits for a request that has waited for its body, by routing the request again. An
 * operator may have changed the limits during the wait, so we use the newest snapshot. The request
 * still goes to the destination that was chosen at first. If its host or that destination has been
 * deleted meanwhile, we use the snapshot with which the request began, because only that one still
 * has their limits. */
static struct route_decision
find_limits(const struct exchange *x, struct held_limits *held)
{
    const struct snapshot *began_with = held->query.root, *newest = x->worker->root;
    const struct service *to = x->route.service;
    struct route_decision d;
    bool has_host;

    held->query.root = newest;
    d = decide_again(held);
    has_host = d.to.vhost && gs_slice_eq(d.to.vhost->name, x->route.called_host->name);
    if (!has_host || !snapshot_find(newest, to->name, to->port, to->ns).service) {
        held->query.root = began_with;
        d = decide_again(held);
    }
    d.action = ROUTE_FORWARD;
    d.rule = x->route.rule;
    return d;
}

static void
on_body(struct exchange *x, enum hold_result result, void *arg)
{
    struct held_limits *held = arg;
    struct route_decision d;
    const struct mcp_call *call;

    if (result == HOLD_TIMED_OUT) {
        exchange_fail(x, REASON_BODY_TIMEOUT, MCP_HOLD_EXPIRED);
        return;
    }
    call = mcp_hold_read(x, &held->head, held->reads);
    d = find_limits(x, held);
    /* Before the body was read, limit_by_head() only assumed that a budget counts this request's
     * tokens. Now limit_call() finds out whether one does. */
    x->route.counts_tokens = false;
    limit_call(x->worker, &held->query, &held->head, call, &d, &x->route);
    if (x->route.account)
        x->route.account = gs_arena_strdup(&x->arena, gs_slice_str(x->route.account));
    if (d.action == ROUTE_FORWARD) {
        retries_use_newest(x);
        exchange_proceed(x);
        return;
    }
    request_set_call(x, call); /* the error response needs the call's JSON-RPC id */
    result_use_cell(x);        /* count the refusal for the tool that was called */
    exchange_fail(x, d.refused, d.details);
}

/* Copies the head into the arena, including the headers that are not forwarded. head_keep() alone
 * would leave those out, but limits may match them. */
static void
keep_for_limits(struct head *h, struct gs_arena *arena)
{
    const struct field *sent = h->fields;

    h->fields = gs_arena_alloc(arena, (h->count + 1) * sizeof(*sent));
    for (size_t i = 0; i < h->count; i++)
        h->fields[i] = (struct field){ sent[i].name, sent[i].value, sent[i].id,
                                       .dropped = field_is_void(&sent[i]) };
    head_keep(h, arena);
}

static struct side *
begin_held(struct worker *w, struct side *downstream, struct head *h, const struct route_query *q,
           const struct exchange_route *route, unsigned reads)
{
    struct exchange *x = exchange_prepare(w, downstream, h, route);
    struct held_limits *held;

    if (!gs_fsm_is(&x->fsm, X_WAITING))
        return &x->request;
    held = gs_arena_alloc(&x->arena, sizeof(*held));
    *held = (struct held_limits){ *q, *h, reads };
    held->query.head = &held->head;
    held->query.from = x->route.from;
    keep_for_limits(&held->head, &x->arena);
    exchange_charge(x);
    if (!mcp_hold_start(x, &held->head, reads, on_body, held))
        on_body(x, HOLD_RELEASED, held);
    return &x->request;
}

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

/* Does the called host have limits, or else the service that its rule leads to? */
static inline bool
has_limits(const struct route_query *q, const struct route_decision *d,
           const struct exchange_route *route)
{
    return d->to.vhost &&
           (d->to.vhost->limit_count > 0 ||
            (leads_elsewhere(d, route) && rate_destination(q->root, d->service).vhost));
}

struct side *
outbound_route(struct outbound_port *port, struct side *downstream, struct head *h,
               struct route_query *q, struct exchange_route *route)
{
    struct worker *w = port->worker;
    char authority[AUTHORITY_TEXT];
    struct route_decision d;
    unsigned reads = 0;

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
    if (route->has_node_key && leads_elsewhere(&d, route)) {
        d.action = ROUTE_REFUSE;
        d.refused = REASON_DENIED;
        (void)snprintf(d.details, sizeof(d.details),
                       "denied: a route would send a target's key to another service");
    }
    if (has_limits(q, &d, route) && (d.action == ROUTE_FORWARD || d.action == ROUTE_RESPOND))
        reads = limit_by_head(w, q, h, &d, route);
    route->subset = d.subset;
    route->rule = d.rule;
    route->called_service = d.rule ? d.to.vhost->service : NO_ID;
    route->called_host = d.to.vhost;
    route->from = q->from;
    route->match = d.match;
    route->backend = d.backend;
    route->foreign = d.foreign;
    route->session = q->session;
    if (d.action == ROUTE_PASS_THROUGH)
        egress_route(route);
    route->needs_entry = route->service && route->service->kind == SERVICE_ENTRY;
    if (d.action == ROUTE_FORWARD || d.action == ROUTE_PASS_THROUGH)
        return reads != 0 ? begin_held(w, downstream, h, q, route, reads)
                          : exchange_begin(w, downstream, h, route);
    route->stat = cell_of(&d.to);
    if (d.action == ROUTE_RESPOND) {
        prepare_redirect(q, &d, route);
        return exchange_respond(w, downstream, h, route);
    }
    if (d.action == ROUTE_ACCEPT_CONNECT)
        return exchange_connect(w, downstream, h, route);
    return exchange_refuse(w, downstream, h, route, d.refused, d.details);
}

/* Identifies the caller and routes the request. sni is NULL unless h stands for a TCP connection
 * whose bytes are not HTTP. */
static struct side *
begin(struct outbound_port *port, struct side *downstream, struct head *h,
      const struct gs_slice *sni, struct gs_slice called)
{
    struct exchange_route route = { .stat = NO_ID, .called = called };
    struct conn *client = side_conn(downstream);
    struct route_query q;

    /* Inside a tunnel, the credential of its CONNECT stays in effect. */
    if (!client->destination)
        client->lease = h->has_proxy_login ? callers_read_lease(h) : 0;
    q = query_of(port, client, h, &route);
    if (client->lease != 0 && route.source.unidentified && conn_owner(client).uid != GS_UID_NONE)
        return exchange_refuse(port->worker, downstream, h, &route, REASON_DENIED, STALE_LEASE);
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
    const struct head h = { .authority = gs_slice_str(destination), .is_connect = true };
    struct route_query q = query_of(port, client, &h, &(struct exchange_route){ .stat = NO_ID });
    struct route_accepts accepts = route_accepts(&q);
    struct conn *c;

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

    if (destination && (r == REASON_BAD_HEAD || r == REASON_NOT_HTTP || r == REASON_HEAD_TIMEOUT ||
                        r == REASON_CLIENT_LEFT)) {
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
    const char *host = addresses_host(w->root->addresses, to);
    char ip[GS_ADDR_TEXT], suffix[sizeof(":65535")], *at = suffix + sizeof(suffix);
    size_t len = strlen(host = host ? host : gs_addr_ip_text(to, ip)), rest;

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
