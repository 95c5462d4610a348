/* outbound.c - starts the exchange for a request of a local application. It adds the steps that
 * need state to the decision of route.h: the caller, the draw between backends, and rate limits. */
#include "proxy/accept/outbound.h"

#include <stdio.h>

#include "proxy/accept/callers.h"
#include "proxy/exchange/egress.h"
#include "proxy/exchange/exchange.h"
#include "proxy/route/match.h"
#include "proxy/route/rate.h"

static void
limit_rate(struct worker *w, const struct route_query *q, struct route_decision *d,
           uint32_t *retry_after_s)
{
    struct rate_request request = { q->from, d->to.routes, q->head, w->loop->now_ns };
    const struct rate_limit *l = rate_take(w->proxy->rates, d->to.vhost, &request, retry_after_s);

    if (!l)
        return;
    d->action = ROUTE_REFUSE;
    d->refused = REASON_RATE_LIMITED;
    (void)snprintf(d->details, sizeof(d->details), "%.*s", GS_SLICE_FMT(l->text));
}

/* The counter cell of a request that gets no subset. */
static uint32_t
cell_of(const struct host_target *to)
{
    if (to->service)
        return to->service->subsets[SUBSET_ALL].stat_out;
    return to->routes ? to->vhost->stat_out : NO_ID;
}

struct side *
outbound_begin(struct http_handler *handler, struct side *downstream, struct head *h)
{
    struct outbound_port *port = GS_CONTAINER(handler, struct outbound_port, handler);
    struct worker *w = port->worker;
    struct exchange_route route = { .stat = NO_ID };
    struct route_query q = { .root = w->root,
                             .head = h,
                             .from = callers_identify(port, downstream, &route),
                             .listener_port = w->proxy->outbound[port->caller].port,
                             .is_ready = proxy_is_ready(w->proxy) };
    struct route_decision d;

    q.is_remote = route.source.remote;
    route_decide(&q, &d);
    if (d.action == ROUTE_SPLIT)
        route_follow(&q, route_pick_backend(w, d.to.vhost, d.to.routes, (uint32_t)d.rule_index),
                     &d);
    if (d.to.vhost && d.to.vhost->limit_count > 0 &&
        (d.action == ROUTE_FORWARD || d.action == ROUTE_RESPOND))
        limit_rate(w, &q, &d, &route.retry_after_s);
    route.service = d.service;
    route.subset = d.subset;
    route.rule = d.rule;
    route.match = d.match;
    route.backend = d.backend;
    route.foreign = d.foreign;
    if (d.action == ROUTE_PASS_THROUGH)
        egress_route(&route);
    if (d.action == ROUTE_FORWARD || d.action == ROUTE_PASS_THROUGH)
        return exchange_begin(w, downstream, h, &route);
    route.stat = cell_of(&d.to);
    if (d.action == ROUTE_RESPOND)
        return exchange_respond(w, downstream, h, &route);
    if (d.action == ROUTE_ACCEPT_CONNECT)
        return exchange_connect(w, downstream, h, &route);
    return exchange_refuse(w, downstream, h, &route, d.refused, d.details);
}
