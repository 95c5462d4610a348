/* route_decide.c - decides whether a request is forwarded, split between backends, passed through
 * to a host outside the mesh, or refused. The decision depends only on the snapshot and the query,
 * so `gossamer explain` can make it too. Start reading at route_decide(). */
#include <stdio.h>

#include <gossamer/base/netns.h>
#include <gossamer/hidden.h>
#include <gossamer/route.h>
#include <gossamer/limits/requests.h>

#include "proxy/exchange/begin.h"
#include "proxy/route/affinity.h"
#include "proxy/route/match.h"
#include "proxy/route/rate.h"
#include "proxy/route/rule.h"
#include "proxy/route/secrets.h"

#define HTTP_PORT 80   /* the port that is assumed if a host has none */
#define HOST_SHOWN 100 /* bytes of a host name in an error text */

static void refuse(struct route_decision *d, enum reason r, const char *fmt, ...) GS_PRINTF(3, 4);

static void
refuse(struct route_decision *d, enum reason r, const char *fmt, ...)
{
    GS_ASSERT(r != REASON_NONE);
    d->action = ROUTE_REFUSE;
    d->refused = r;
    GS_FORMAT_ARGS(d->details, sizeof(d->details), fmt);
}

static int
shown(struct gs_slice host)
{
    return host.len < HOST_SHOWN ? (int)host.len : HOST_SHOWN;
}

/* ---- hosts that the mesh does not have ---- */

static bool
has_mesh_suffix(struct gs_slice host)
{
    return gs_slice_ends(host, GS_SLICE(".mesh")) || gs_slice_ends(host, GS_SLICE(".svc")) ||
           gs_slice_ends(host, GS_SLICE(".svc.cluster.local"));
}

/* Returns the port of a service with this host name, or 0 if there is none. */
static uint16_t
port_of_host(const struct route_query *q, struct gs_slice host)
{
    for (uint32_t i = 0; i < q->root->service_count; i++) {
        const struct service *s = q->root->services[i];

        if (s && gs_slice_starts(host, s->name) &&
            snapshot_find(q->root, host, s->port, q->from->ns).service == s)
            return s->port;
    }
    return 0;
}

/* Decides about a host and port that no service has. If the mesh has had a service with this name,
 * the request is never passed on to the outside. A name such as web.shop may also exist in the
 * public DNS, and its owner would get the caller's credentials. */
static void
decide_unknown(const struct route_query *q, struct gs_slice host, uint16_t port,
               struct route_decision *d)
{
    bool is_for_proxy = q->head->is_connect || q->head->target.ptr[0] != '/';
    bool has_served = snapshot_has_served(q->root, host, q->from->ns);
    uint16_t other_port = has_served ? port_of_host(q, host) : 0;

    if (other_port > 0)
        refuse(d, REASON_NO_ROUTE, "no service %.*s on port %u; it has port %u", shown(host),
               host.ptr, port, other_port);
    else if (!is_for_proxy && !q->is_forwarded && gs_addr_parse_ip(&(struct gs_addr){ 0 }, host))
        refuse(d, REASON_NO_ROUTE,
               "no service %.*s on port %u; name a service in the Host header, or use the node as "
               "an HTTP proxy",
               shown(host), host.ptr, port);
    else if (!is_for_proxy || q->is_forwarded || has_mesh_suffix(host))
        refuse(d, REASON_NO_ROUTE, "no service %.*s on port %u", shown(host), host.ptr, port);
    else if (has_served)
        refuse(d, REASON_NO_ROUTE,
               "no service %.*s on port %u is running; the mesh has had that name, so the node "
               "looks it up in DNS only with a ServiceEntry",
               shown(host), host.ptr, port);
    else if (q->is_remote || q->root->settings.egress_denied)
        refuse(d, REASON_EGRESS, "no service %.*s on port %u, and %s", shown(host), host.ptr, port,
               q->is_remote ? "only clients on this host may leave the mesh through this node"
                            : snapshot_why_no_egress(q->root));
    else
        d->action = ROUTE_PASS_THROUGH;
}

static bool
is_protected_at(const struct endpoint *e, const struct gs_addr *addr, bool is_here)
{
    return e->local && e->ruleset && e->addr.port == addr->port &&
           (is_here || gs_addr_eq(addr, &e->addr));
}

bool
route_is_protected(const struct snapshot *root, const struct gs_addr *addr, bool is_here)
{
    const struct endpoint *hidden;

    for (uint32_t at = 0; (hidden = hidden_next(root, &at));) {
        if (is_protected_at(hidden, addr, is_here))
            return true;
    }
    for (uint32_t i = 0; i < root->service_count; i++) {
        const struct service *s = root->services[i];

        for (uint32_t k = 0; s && s->has_rulesets && k < s->endpoint_count; k++) {
            if (is_protected_at(&s->endpoints[k], addr, is_here))
                return true;
        }
    }
    return false;
}

/* ---- hosts of the mesh ---- */

static enum reason
reason_without_backend(const struct route_decision *d)
{
    return d->to.routes->gateway_api && !d->to.routes->grpc ? REASON_NO_BACKEND
                                                            : REASON_NO_ENDPOINT;
}

void
route_follow(const struct route_query *q, const struct route_backend *b, struct route_decision *d)
{
    GS_ASSERT(d->action == ROUTE_SPLIT);
    d->backend = b;
    d->service = snapshot_service(q->root, b->service);
    if (!d->service) {
        refuse(d, reason_without_backend(d), "no service %.*s on the port of the route",
               shown(b->host), b->host.ptr);
    } else if (b->subset >= d->service->subset_count) {
        refuse(d, REASON_NO_ENDPOINT, "no subset %.*s of %.*s", GS_SLICE_FMT(b->subset_name),
               shown(b->host), b->host.ptr);
    } else {
        d->action = ROUTE_FORWARD;
        d->subset = route_subset_for(&d->service->subsets[b->subset], q->from);
        d->foreign = !secrets_may_move(&d->to, q->head->authority, d->service);
    }
}

static void
decide_by_rule(const struct route_query *q, struct route_decision *d)
{
    const struct route_backend *of_session;

    d->rule_index = route_match(d->to.routes, q->from, q->head, &d->match_index);
    if (d->rule_index < 0) {
        refuse(d, REASON_NO_ROUTE, "no rule of %.*s matches", GS_SLICE_FMT(d->to.vhost->name));
        return;
    }
    d->rule = &d->to.routes->rules[d->rule_index];
    d->match = d->match_index < 0 ? NULL : &d->rule->matches[d->match_index];
    d->action = rule_responds(d->rule, q->head) ? ROUTE_RESPOND : ROUTE_SPLIT;
    if (d->action == ROUTE_RESPOND)
        return;
    of_session = q->session != 0 ? affinity_backend(q->root, d->rule, q->session) : NULL;
    if (of_session)
        route_follow(q, of_session, d);
    else if (d->rule->backend_count == 0)
        refuse(d, reason_without_backend(d), "the rule has no destination");
}

static void
decide_service(const struct route_query *q, struct route_decision *d)
{
    GS_DEBUG_ASSERT(d->to.service);
    d->action = ROUTE_FORWARD;
    d->service = d->to.service;
    d->subset = route_subset_for(&d->service->subsets[SUBSET_ALL], q->from);
}

/* As in Istio, a connection that matches no rule goes to the service. */
static void
decide_connection(const struct route_query *q, struct route_decision *d)
{
    d->to.routes = snapshot_connection_routes(d->to.vhost, q->from->ns);
    if (d->to.routes)
        d->rule_index = route_match_connection(d->to.routes, q, &d->match_index);
    if (d->rule_index < 0) {
        d->to.routes = NULL;
        decide_service(q, d);
        return;
    }
    d->rule = &d->to.routes->rules[d->rule_index];
    d->match = d->match_index < 0 ? NULL : &d->rule->matches[d->match_index];
    d->action = ROUTE_SPLIT;
}

static struct route_accepts
accepts_of(const struct route_query *q, const struct host_target *to)
{
    struct route_accepts a = { .http = true,
                               .tcp = !to->routes,
                               .is_unknown = q->is_ready && !to->service && !to->routes };

    if (to->service) {
        a.http = to->service->protocol != WORKLOAD_TCP;
        a.tcp = !a.http || to->service->protocol == WORKLOAD_AUTO;
        if (!a.tcp && to->service->may_be_tls)
            a.only_tls = !to->routes && !rate_traits(to->vhost, q->from);
    }
    a.reads_sni =
        (a.tcp || a.only_tls) &&
        route_table_reads_sni(snapshot_connection_routes(to->vhost, q->from->ns), q->from);
    a.has_rules = a.reads_sni || (a.http && to->routes);
    a.needs_http = a.http && (to->routes || (rate_traits(to->vhost, q->from) & RATE_NEEDS_HTTP));
    return a;
}

static void
decide_connect(const struct route_query *q, struct route_decision *d)
{
    struct route_accepts accepts = accepts_of(q, &d->to);

    if (!q->is_bytes && q->sni.len == 0 && (accepts.http || accepts.reads_sni))
        d->action = ROUTE_ACCEPT_CONNECT;
    else if (accepts.tcp || accepts.only_tls)
        decide_connection(q, d);
    else
        refuse(d, REASON_NO_ROUTE, "%.*s is declared as HTTP, and takes no TCP connections",
               shown(q->head->authority), q->head->authority.ptr);
}

/* Decides about a host of the mesh. HTTP to a TCP service is refused, but a ServiceEntry accepts it
 * on any port, because a DestinationRule may add TLS for that port. */
static void
decide_known(const struct route_query *q, struct route_decision *d)
{
    const struct service *s = d->to.service;

    if (q->head->hops >= HOPS_MAX) {
        /* The request is in a loop, for example because an instance has the address of a node. */
        refuse(d, REASON_LOOP, "it came back %d times; see the addresses of %.*s", HOPS_MAX,
               GS_SLICE_FMT(s ? s->name : d->to.vhost->name));
    } else if (q->head->is_connect) {
        decide_connect(q, d);
    } else if (d->to.routes) {
        decide_by_rule(q, d);
    } else if (s->protocol == WORKLOAD_TCP && s->kind != SERVICE_ENTRY) {
        refuse(d, REASON_NO_ROUTE,
               "%.*s is a TCP service on port %u; use CONNECT or a port of proxy.forward",
               GS_SLICE_FMT(s->name), s->port);
    } else {
        decide_service(q, d);
    }
}

struct gs_slice
route_without_localhost(const struct route_query *q, char out[static HOST_BYTES_MAX + 8])
{
    const struct gs_slice suffix = GS_SLICE(".localhost"), given = q->head->authority;
    struct gs_slice host = { out, 0 };
    struct host_target to;
    uint16_t port;

    if (given.len <= suffix.len || !head_split_authority(given, out, &host.len, &port) ||
        !gs_slice_ends(host, suffix))
        return GS_SLICE_NONE;
    host.len -= suffix.len;
    to = snapshot_find(q->root, host, port, q->from->ns);
    if (!to.service && !to.routes && !snapshot_has_served(q->root, host, q->from->ns))
        return GS_SLICE_NONE;
    if (gs_slice_find(given, ':') >= 0)
        host.len += (size_t)snprintf(out + host.len, sizeof(":65535"), ":%u", port);
    return host;
}

void
route_decide(const struct route_query *q, struct route_decision *d)
{
    char text[HOST_BYTES_MAX + 1] GS_UNINITIALIZED;
    struct gs_slice host = { text, 0 };
    uint16_t port = q->port;

    memset(d, 0, offsetof(struct route_decision, details));
    d->rule_index = d->match_index = -1;
    if (!q->is_ready) {
        refuse(d, REASON_NO_POLICY, "this node has not received the policy of the mesh yet");
        return;
    }
    if (q->host.len > 0) {
        host = q->host;
    } else if (q->head->authority.len == 0 ||
               !head_split_authority(q->head->authority, text, &host.len, &port)) {
        refuse(d, REASON_NO_ROUTE, "the request has no host");
        return;
    }
    d->to = snapshot_find(q->root, host, port, q->from->ns);
    /* A client that cannot set the Host header sends the port of this node's listener in it, so try
     * the default HTTP port instead. This comes last, so that a service that really has the
     * listener's port is still found. */
    if (!d->to.service && !d->to.routes && port == q->listener_port)
        d->to = snapshot_find(q->root, host, HTTP_PORT, q->from->ns);
    if (d->to.service || d->to.routes)
        decide_known(q, d);
    else
        decide_unknown(q, host, port, d);
}

/* Does the service get headers with the claims of a token? This quick test runs for every
 * request. */
static bool
has_claims(const struct service *s)
{
    return s && s->claim_header_count > 0;
}

static bool
drop_claims_of(const struct service *s, struct head *h)
{
    bool found = false;

    for (uint32_t i = 0; i < s->claim_header_count; i++) {
        /* Loop with an index, not a pointer, because h->fields is NULL for a TCP connection. */
        GS_EACH(struct field, f, h->fields, h->count) {
            if (!f->dropped && field_names_alike(f->name, s->claim_headers[i]))
                found = f->dropped = true;
        }
    }
    return found;
}

/* The node passes the claims of a token to a service in headers. This function drops any such
 * header that the client has sent itself, because that is forged. It drops the claim headers of
 * every backend of the rule, not only of the chosen one, because such a header can also be the hash
 * key that chooses among the backends. */
bool
route_drop_claims(const struct snapshot *root, const struct route_decision *d, struct head *h)
{
    bool found = has_claims(d->to.service) && drop_claims_of(d->to.service, h);

    for (uint32_t i = 0; d->rule && i < d->rule->backend_count; i++) {
        const struct service *s = snapshot_service(root, d->rule->backends[i].service);

        found |= has_claims(s) && drop_claims_of(s, h);
    }
    return found;
}

struct route_accepts
route_accepts(const struct route_query *q)
{
    struct route_query before = *q;
    struct route_decision d;

    before.is_bytes = false;
    before.sni = GS_SLICE_NONE;
    route_decide(&before, &d);
    return accepts_of(q, &d.to);
}

/* Returns the protocols that a connection to this port of a pod may carry. POD_INBOUND_PORT stands
 * for a port that no Service declares. Such a port may carry any protocol, and only the pod's own
 * node tries to detect HTTP on it. */
struct route_accepts
route_accepts_at_pod(const struct endpoint *e)
{
    if (e->addr.port == POD_INBOUND_PORT)
        return (struct route_accepts){ .http = e->local, .tcp = true };
    return (struct route_accepts){ .http = e->protocol != WORKLOAD_TCP,
                                   .tcp =
                                       e->protocol == WORKLOAD_TCP || e->protocol == WORKLOAD_AUTO,
                                   .only_tls = e->may_be_tls && e->protocol < WORKLOAD_TCP };
}

bool
route_preview(const struct route_decision *d, struct head *h, struct gs_arena *arena)
{
    struct exchange_route r = { .service = d->service,
                                .rule = d->rule,
                                .match = d->match,
                                .backend = d->backend,
                                .foreign = d->foreign };

    head_keep(h, arena);
    return rule_edit_request(&r, h, arena);
}
