/* outbound.c - decides where a request of a local application goes: it finds the service, the rule
 * that matches, and the subset of endpoints. */
#include <stdio.h>

#include "proxy/exchange/egress.h"
#include "proxy/accept/callers.h"
#include "proxy/route/affinity.h"
#include "proxy/route/rate.h"
#include "proxy/route/rule.h"
#include "proxy/route/secrets.h"

#define HTTP_PORT 80 /* of a host without a port */

struct decision {
    const struct caller *from;
    struct host_target to;
    struct exchange_route route;
    uint32_t port; /* on which the request arrived: index of proxy_options.outbounds */
    bool responds; /* the rule does */
    enum reason refused;
    char details[192];
};

static void refuse(struct decision *d, enum reason r, const char *fmt, ...) GS_PRINTF(3, 4);

static void
refuse(struct decision *d, enum reason r, const char *fmt, ...)
{
    va_list ap;

    GS_ASSERT(r != REASON_NONE);
    GS_ASSERT(d->refused == REASON_NONE); /* only once */
    d->refused = r;
    va_start(ap, fmt);
    vsnprintf(d->details, sizeof(d->details), fmt, ap);
    va_end(ap);
}

/* Clients that cannot set Host may have the port of this node in it, which does not refer to a port
 * of the service. A service that has that port is still found. */
static struct host_target
find_host(const struct worker *w, const struct decision *d, struct gs_slice host, uint16_t port)
{
    struct gs_slice ns = d->from->ns;
    struct host_target t = snapshot_find(w->root, host, port, ns);

    if (!t.service && !t.routes && port == w->proxy->outbound[d->port].port)
        t = snapshot_find(w->root, host, HTTP_PORT, ns);
    return t;
}

static void
find_target(const struct worker *w, const struct head *h, struct decision *d)
{
    char host[HOST_BYTES_MAX + 1];
    size_t len = 0;
    uint16_t port = 0;

    if (h->authority.len == 0 || !head_split_authority(h->authority, host, &len, &port)) {
        refuse(d, REASON_NO_ROUTE, "the request has no host");
        return;
    }
    d->to = find_host(w, d, gs_slice(host, len), port);
    if (!d->to.service && !d->to.routes)
        refuse(d, REASON_NO_ROUTE, "no service %.*s on port %u", (int)(len > 100 ? 100 : len), host,
               port);
    else
        d->route.stat =
            d->to.service ? d->to.service->subsets[SUBSET_ALL].stat_out : d->to.vhost->stat_out;
}

/* For example, an instance has the address of another node's outbound port. */
static void
check_loop(const struct head *h, struct decision *d)
{
    if (h->hops >= HOPS_MAX)
        refuse(d, REASON_LOOP, "it came back %d times; see the addresses of %.*s", HOPS_MAX,
               GS_SLICE_FMT(d->to.service ? d->to.service->name : d->to.vhost->name));
}

static void
follow_rule(struct worker *w, const struct head *h, uint32_t rule, struct decision *d)
{
    const struct route_backend *b =
        h->has_mcp_session ? affinity_backend(w->root, d->route.rule, h) : NULL;
    enum reason invalid = d->to.routes->gateway_api ? REASON_NO_BACKEND : REASON_NO_ENDPOINT;

    if (!b)
        b = route_pick_backend(w, d->to.vhost, d->to.routes, rule);
    d->route.backend = b;
    if (!b) {
        refuse(d, invalid, "the rule has no destination");
        return;
    }
    d->route.service = snapshot_service(w->root, b->service);
    if (!d->route.service) {
        refuse(d, invalid, "no service %.*s", (int)(b->host.len > 100 ? 100 : b->host.len),
               b->host.ptr);
        return;
    }
    if (b->subset >= d->route.service->subset_count) {
        refuse(d, REASON_NO_ENDPOINT, "no subset %.*s of %.*s", GS_SLICE_FMT(b->subset_name),
               (int)(b->host.len > 100 ? 100 : b->host.len), b->host.ptr);
        return;
    }
    GS_ASSERT(d->refused == REASON_NONE);
    d->route.subset = &d->route.service->subsets[b->subset];
    d->route.foreign = !secrets_may_move(&d->to, h->authority, d->route.service);
}

static void
follow_policy(struct worker *w, const struct head *h, struct decision *d)
{
    const struct route_table *t = d->to.routes;
    int match;
    int rule;

    if (!t) {
        d->route.service = d->to.service;
        d->route.subset = &d->to.service->subsets[SUBSET_ALL];
        return;
    }
    rule = route_match(t, d->from, h, &match);
    if (rule < 0) {
        refuse(d, REASON_NO_ROUTE, "no rule of %.*s matches", GS_SLICE_FMT(d->to.vhost->name));
        return;
    }
    d->route.rule = &t->rules[rule];
    d->route.match = match < 0 ? NULL : &t->rules[rule].matches[match];
    d->responds = rule_responds(d->route.rule, h);
    if (!d->responds)
        follow_rule(w, h, (uint32_t)rule, d);
}

static void
check_rate(struct worker *w, const struct head *h, struct decision *d)
{
    struct rate_request q = { d->from, d->to.routes, h, w->loop->now_ns };
    const struct rate_limit *l =
        rate_take(w->proxy->rates, d->to.vhost, &q, &d->route.retry_after_s);

    if (l)
        refuse(d, REASON_RATE_LIMITED, "%.*s", GS_SLICE_FMT(l->text));
}

static struct side *
leave_mesh(struct worker *w, struct side *downstream, struct head *h, struct decision *d)
{
    char details[320];

    if (!w->root->settings.egress_denied && !d->route.source.remote) {
        egress_route(&d->route);
        return exchange_begin(w, downstream, h, &d->route);
    }
    (void)snprintf(details, sizeof(details), "%s, and %s", d->details,
                   d->route.source.remote
                       ? "only clients on this host may leave the mesh through this node"
                       : "the configuration has egress: deny");
    return exchange_refuse(w, downstream, h, &d->route, REASON_EGRESS, details);
}

struct side *
outbound_begin(struct http_handler *handler, struct side *downstream, struct head *h)
{
    struct outbound_port *port = GS_CONTAINER(handler, struct outbound_port, handler);
    struct worker *w = port->worker;
    struct decision d = { .route = { .stat = NO_ID },
                          .port = port->caller,
                          .refused = REASON_NONE };

    d.from = callers_identify(port, downstream, &d.route);
    if (!proxy_is_ready(w->proxy))
        refuse(&d, REASON_NO_POLICY, "this node has not received the policy of the mesh yet");
    else
        find_target(w, h, &d);
    if (d.refused == REASON_NO_ROUTE && egress_is_wanted(h))
        return leave_mesh(w, downstream, h, &d);
    if (d.refused == REASON_NONE)
        check_loop(h, &d);
    if (d.refused == REASON_NONE && h->is_connect) {
        if (!d.to.service || !d.to.service->opaque)
            return exchange_connect(w, downstream, h, &d.route);
        d.to.routes = NULL; /* they are for HTTP */
    }
    if (d.refused == REASON_NONE)
        follow_policy(w, h, &d);
    if (d.to.vhost && d.to.vhost->limit_count > 0 && d.refused == REASON_NONE)
        check_rate(w, h, &d);
    if (d.refused != REASON_NONE)
        return exchange_refuse(w, downstream, h, &d.route, d.refused, d.details);
    if (d.responds)
        return exchange_respond(w, downstream, h, &d.route);
    GS_ASSERT(d.route.service && d.route.subset);
    return exchange_begin(w, downstream, h, &d.route);
}
