/* connection.c - chooses the protocol of an attempt, and which connections it may share or
 * reuse. */
#include "proxy/exchange/connection.h"

#include <gossamer/limits/http.h>
#include <gossamer/limits/services.h>

#include "proxy/agents/agents.h"
#include "proxy/exchange/origin.h"
#include "proxy/exchange/upgrade.h"
#include "proxy/upstream/fair.h"

#define SHARED_BODY_BYTES 32768 /* half of the smallest window that a connection has */

/* Chooses HTTP/1.1 or HTTP/2 for the attempt. A gRPC call that arrives in HTTP/2 is forwarded in
 * HTTP/2, whatever the service declares, because gRPC servers need that. So is an HTTP/2 request
 * from another node, because that node has already chosen the version by the service's connection
 * policy. A holder chooses for itself, because all nodes depend on its targets. With TLS, ALPN
 * makes the final choice. */
static const struct upstream_protocol *
protocol_for(const struct exchange *x, bool came_in_http2)
{
    const struct connection_policy *policy = x->route.subset->connections;
    const struct endpoint *e = x->attempt.endpoint;
    const struct head *h = &x->head;
    bool http2 = e->protocol == WORKLOAD_HTTP2 || e->protocol == WORKLOAD_GRPC;

    if (h->is_connect || (h->upgrade.len > 0 && !(http2 && upgrade_is_optional(h->upgrade))))
        http2 = false;
    else if (!exchange_is_in_charge(x) || x->route.egress || h->is_grpc)
        http2 = http2 || came_in_http2;
    else if (policy && (policy->client_protocol || policy->upgrade_h2))
        http2 = policy->client_protocol ? http2 || came_in_http2 : true;
    else if (e->protocol == WORKLOAD_AUTO)
        http2 = came_in_http2 || (e->origin && e->origin->tls);
    return http2 ? &upstream_http2 : &upstream_http1;
}

bool
connection_may_lack_http2(const struct exchange *x, enum reason r)
{
    const struct endpoint *e = x->attempt.endpoint;
    bool is_dropped =
        r == REASON_UPSTREAM_CLOSED || r == REASON_UPSTREAM_UNREAD || r == REASON_UPSTREAM_RESET;

    return (r == REASON_UPSTREAM_NOT_HTTP2 || is_dropped) && x->root && e && e->origin &&
           e->origin->is_target && x->attempt.waiter.options.protocol == &upstream_http2 &&
           protocol_for(x, false) != &upstream_http2;
}

/* An upload that the server does not read uses up the window of its whole connection, and so stalls
 * the other uploads. Servers of gRPC return that window on receipt. If maxConnections is set, the
 * operator prefers few connections. */
static bool
may_fill_window(const struct exchange *x)
{
    const struct connection_policy *policy = x->route.subset->connections;
    const struct head *h = &x->head;

    if (!head_has_body(h) || h->is_grpc || (policy && policy->max_connections > 0))
        return false;
    return !h->has_length || h->length > SHARED_BODY_BYTES;
}

/* Restricts which requests may share an HTTP/2 connection with this request, if it has large
 * headers or a large body, or authenticates its whole connection, as NTLM does (see struct
 * upstream_options). A connection to another node needs no such restriction. That node accepts any
 * headers that this node accepts, and applies the restriction itself when it connects to its
 * instance. */
static void
limit_sharing(const struct exchange *x, struct upstream_options *o)
{
    const struct endpoint *e = x->attempt.endpoint;
    bool is_shared = o->protocol == &upstream_http2 && (e->local || e->origin);
    size_t bytes = is_shared ? head_list_bytes(&x->head) : 0;

    o->head_kib = bytes > H2_SHARED_HEAD_BYTES ? (uint16_t)(bytes / 1024) : 0;
    /* A head with very many fields gets an extra size here, so that it counts as larger than any
     * head with a usual number of fields. */
    if (is_shared && x->head.count > HEAD_FIELDS_USUAL)
        o->head_kib += HEAD_WRITTEN_MAX / 1024;
    o->is_exclusive = is_shared && origin_logs_in(&x->head);
    o->is_upload = is_shared && may_fill_window(x);
}

void
connection_describe(struct exchange *x, struct upstream_options *o)
{
    const struct subset *s = x->route.subset;
    const struct endpoint *e = x->attempt.endpoint;

    o->protocol = protocol_for(x, x->head.http2);
    limit_sharing(x, o);
    o->policy = s->connections;
    o->dial = e->origin || s->tls ? origin_target(x) : NULL;
    o->usage = s->connections && exchange_is_in_charge(x) && !exchange_is_to_holder(x) &&
                       s->stat_out < STAT_CELLS_MAX
                   ? &x->worker->proxy->usages[s->stat_out]
                   : NULL;
    o->has_slot = agents_need_slot(x, e);
}

/* Chooses which connections of the pool the request may use. We cannot know when a server outside
 * the mesh closes idle connections. So a request to such a server gets a reused connection only if
 * it could be sent again, as with Squid. */
enum pool_want
connection_for(const struct exchange *x)
{
    const struct head *h = &x->head;

    if (h->is_connect)
        return POOL_NEW;
    if (x->route.egress && !h->http2) {
        bool may_repeat =
            h->idempotent && h->framing != FRAMING_CHUNKED && h->length <= OVERLOAD_SMALL_BYTES;

        if (!may_repeat)
            return POOL_NEW;
    }
    return h->idempotent ? POOL_ANY : POOL_CHECKED;
}

/* The callers of other nodes have no id at a holder, so a hash of the name stands for it. */
uint32_t
connection_caller(const struct exchange *x)
{
    const char *name;

    if (!exchange_is_at_holder(x) || worker_endpoint(x->worker, x->attempt.endpoint)->remote)
        return x->route.caller;
    name = exchange_billed_name(x);
    return (uint32_t)gs_hash(name, strlen(name), 0);
}

/* Suppose that an operator raises maxConnections because requests are waiting. If those kept the
 * old limit, new requests would use up the room, and the waiting ones would never get their
 * turn. */
void
connection_on_snapshot(struct worker *w)
{
    if (!pool_has_waiters(w->upstream.pool))
        return;
    GS_LIST_EACH_ENTRY(struct exchange, x, &w->exchanges.open, open) {
        const struct service *service;
        const struct subset *newest =
            x->attempt.waiter.ticket ? retries_newest_subset(x, &service) : NULL;

        if (newest)
            fair_set_policy(x->attempt.waiter.ticket, newest->connections);
    }
}
