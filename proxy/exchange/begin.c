/* begin.c - starts an exchange. It copies the request's head, adds the request id and trace
 * headers, applies the edits of the rule, and then runs the steps of steps.def. It also starts the
 * exchanges that the proxy responds to itself: refusals, CONNECT, and the responses that a rule
 * defines. */
#include "proxy/exchange/begin.h"

#include "proxy/agents/agents.h"
#include "proxy/exchange/grpc_call.h"
#include "proxy/exchange/egress.h"
#include "proxy/exchange/exchange.h"
#include "proxy/exchange/limits.h"
#include "proxy/exchange/request.h"
#include "proxy/route/rule.h"
#include "proxy/route/run.h"
#include "proxy/telemetry/trace.h"

/* Returns true if the caller has the name of the service that it calls. That happens when an
 * operator runs curl as root to try a service that also runs as root: both have the same user, and
 * may have the same cgroup. Such a call is counted as the node's own, so that the service does not
 * appear to call itself. */
static bool
seems_to_call_itself(const char *caller, const struct exchange_route *route)
{
    struct gs_slice name = gs_slice_str(caller), ns;

    return route->service && gs_slice_cut(&name, '/', &ns) && gs_slice_eq(ns, route->service->ns) &&
           gs_slice_eq(name, route->service->name);
}

static void
count_request(struct exchange *x, const struct exchange_route *route, uint32_t stat)
{
    if (route->remote_caller) {
        x->caller = route->remote_caller;
        x->caller_version = route->remote_version;
    } else {
        x->caller = worker_caller(x->worker, route->caller)->name;
        x->caller_version = worker_caller(x->worker, route->caller)->version;
        x->counts_for_node = route->source.may_be_tool && seems_to_call_itself(x->caller, route);
    }
    if (route->account)
        x->route.account = gs_arena_strdup(&x->arena, gs_slice_str(route->account));
    x->stat = stat;
    stat_table_use(x->worker->stats, stat, 1);
}

static bool
has_request_id(const struct head *h)
{
    return GS_ANY(i, h->count, h->fields[i].id == FIELD_X_REQUEST_ID);
}

/* Adds x-gossamer-hops, which is used to detect loops: an application that is a proxy may send the
 * request back to the mesh with all of its headers. Only a request that arrives with a request id
 * gets the header, because one without an id cannot have passed through the mesh before. */
static void
count_hops(struct exchange *x)
{
    unsigned hops = x->head.hops + (x->route.inbound ? 0U : 1U);

    if (hops == 0)
        return;
    x->hops[0] = (char)('0' + hops / 10);
    x->hops[1] = (char)('0' + hops % 10);
    x->head.fields[x->head.count++] = (struct field){ .name = GS_SLICE("x-gossamer-hops"),
                                                      .value = gs_slice(x->hops, 2),
                                                      .id = FIELD_HOPS };
}

static void
sample(struct exchange *x)
{
    if (x->worker->root->settings.traces)
        trace_begin(x);
}

/* Gives a request without trace headers a traceparent, so that the access log has a trace id. The
 * request is not sampled and nobody records its trace, hence the flag 00 (W3C Trace Context
 * 3.2).
 *
 * A command's POST to a service gets the command's run as its trace, so that the calls of an agent
 * join that run. Unless the node samples, the flag then leaves the agent's own tracing on. */
static void
begin_trace(struct exchange *x)
{
    static const char shape[] = "00-tttttttttttttttttttttttttttttttt-pppppppppppppppp-00";
    struct gs_rng *rng = &x->worker->loop->rng;
    struct head *h = &x->head;
    bool passes_run = x->command != 0 && !h->idempotent && x->route.service->kind == SERVICE_MESH;
    char *value, run[RUN_TEXT];

    if ((x->worker->root->settings.access_format == ACCESS_OFF && !passes_run) ||
        x->route.inbound || x->trace)
        return;
    if (head_find(h, GS_SLICE("traceparent")) || head_find(h, GS_SLICE("b3")) ||
        head_find(h, GS_SLICE("x-b3-traceid")))
        return;
    value = memcpy(gs_arena_bytes(&x->arena, sizeof(shape)), shape, sizeof(shape));
    gs_rng_hex(rng, value + 3, 32);
    gs_rng_hex(rng, value + 36, 16);
    h->has_node_trace = true;
    if (passes_run) {
        memcpy(value + 3, run_of(h, x->command, run), RUN_DIGITS);
        value[sizeof(shape) - 2] = x->worker->root->settings.traces ? '0' : '1';
    }
    h->fields[h->count++] = (struct field){ .name = GS_SLICE("traceparent"),
                                            .value = gs_slice(value, sizeof(shape) - 1) };
}

/* Copies the head into the exchange, because the codec reuses its memory and the head may be sent
 * later or again. Then adds the trace header, and the request id or the hop count. */
static void
copy_head(struct exchange *x)
{
    struct head *h = &x->head;

    head_keep(h, &x->arena);
    sample(x);
    begin_trace(x);
    if (has_request_id(h)) {
        count_hops(x);
        return;
    }
    local_reply_make_id(&x->worker->loop->rng, x->request_id);
    h->fields[h->count++] = (struct field){ .name = GS_SLICE("x-request-id"),
                                            .value = gs_slice(x->request_id, 36),
                                            .id = FIELD_X_REQUEST_ID };
}

/* A request that leaves the mesh is forwarded unchanged, so its id appears only in the logs. */
static void
begin_egress(struct exchange *x)
{
    head_keep(&x->head, &x->arena);
    (void)exchange_need_id(x);
    sample(x);
    counter_add(&x->worker->counters.egress_total, !x->route.to_own_pod);
    counter_add(&x->worker->counters.egress_open, 1);
}

/* Returns the id under which a request that is not egress is counted. */
static uint32_t
stat_of(const struct exchange_route *route)
{
    if (route->is_part)
        return NO_ID;
    if (route->headless.len > 0)
        return route->stat;
    return route->inbound ? route->subset->stat_in : route->subset->stat_out;
}

static void
take_route(struct exchange *x, const struct exchange_route *route)
{
    x->route = *route;
    x->command = route->from ? route->from->command : 0;
    if (route->service->kind == SERVICE_HELD) {
        x->route.holder = TO_HOLDER;
        request_wish(x, REQUEST_DESCRIBES_CALLER);
    }
    x->affinity.session = route->session;
    x->service_id = route->service->id;
    if (route->egress) {
        count_request(x, route, route->stat);
        begin_egress(x);
    } else {
        count_request(x, route, stat_of(route));
        copy_head(x);
    }
    if (route->called.len > 0)
        x->route.called = gs_arena_copy(&x->arena, route->called);
    if (route->headless.len > 0)
        x->route.headless = gs_arena_copy(&x->arena, route->headless);
    if (route->client_host.len > 0)
        x->route.client_host = gs_arena_copy(&x->arena, route->client_host);
    if (route->is_mirror || route->is_inner || route->holder == AT_HOLDER)
        agents_on_child(x);
    if (route->is_part) /* its parent reads the response */
        request_wish(x, REQUEST_UNCOMPRESSED);
    if (route->subset->balance && exchange_is_balanced(x))
        affinity_on_request(x);
}

/* Does what needs the head as it has arrived, h, and finds out which features the request needs. It
 * never waits. Returns false if the exchange has failed. */
static bool
prepare(struct exchange *x, const struct head *h)
{
    const struct exchange_route *route = &x->route;
    struct worker *w = x->worker;

    if (request_route_edits(route) && !request_use_route(x)) {
        exchange_fail(x, REASON_LINE_TOO_LONG, "after uriRegexRewrite");
        return false;
    }
    if (route->limits_query)
        limits_keep(x, h);
    exchange_charge(x);
    if (w->counters.exchanges_open > OVERLOAD_FEW_REQUESTS &&
        !overload_admits(w, x->caller, x->stat, &x->alike)) {
        exchange_fail(x, REASON_MEMORY, NULL);
        return false;
    }
    if (!agents_on_request(x, h))
        return false;
    if (h->is_grpc)
        grpc_call_begin(x);
    return true;
}

struct side *
exchange_begin(struct worker *w, struct side *downstream, struct head *h,
               const struct exchange_route *route)
{
    struct exchange *x = exchange_new(w, downstream, h);

    take_route(x, route);
    if (prepare(x, h))
        steps_begin(x);
    return &x->request;
}

struct side *
exchange_begin_in_pod(struct worker *w, struct side *downstream, struct head *h, uint64_t netns,
                      const struct gs_addr *client, const struct gs_addr *to)
{
    struct exchange_route route = { .source = { .client = *client, .netns = netns },
                                    .to_own_pod = true,
                                    .original = *to,
                                    .stat = NO_ID };

    egress_route(&route);
    return exchange_begin(w, downstream, h, &route);
}

/* Creates the exchange for a request that is not forwarded. The head is copied all the same,
 * because the access log reads it when the request has ended. */
static struct exchange *
exchange_new_local(struct worker *w, struct side *downstream, const struct head *h)
{
    struct exchange *x = exchange_new(w, downstream, h);

    head_keep(&x->head, &x->arena);
    exchange_charge(x);
    return x;
}

struct side *
exchange_refuse(struct worker *w, struct side *downstream, struct head *h,
                const struct exchange_route *route, enum reason r, const char *details)
{
    struct exchange *x = exchange_new_local(w, downstream, h);

    x->route.inbound = route->inbound;
    x->route.is_only_proxy = route->is_only_proxy;
    x->route.retry_after_s = route->retry_after_s;
    x->route.rule = route->rule;
    x->route.backend = route->backend;
    x->command = route->from ? route->from->command : 0;
    count_request(x, route, route->stat);
    sample(x);
    exchange_fail(x, r, details);
    return &x->request;
}

struct side *
exchange_connect(struct worker *w, struct side *downstream, struct head *h,
                 const struct exchange_route *route)
{
    struct exchange *x = exchange_new_local(w, downstream, h);
    struct head ok = { .status = 200,
                       .phrase = GS_SLICE("Connection established"),
                       .tunnel = TUNNEL_HTTP };

    count_request(x, route, NO_ID);
    exchange_reply(x, &(struct reply){ REASON_NONE, &ok });
    return &x->request;
}

struct side *
exchange_respond(struct worker *w, struct side *downstream, struct head *h,
                 const struct exchange_route *route)
{
    struct exchange *x = exchange_new_local(w, downstream, h);
    struct rule_response made = rule_response(route, h, exchange_need_id(x), &x->arena);

    x->route.rule = made.is_preflight ? NULL : route->rule;
    count_request(x, route, route->stat);
    sample(x);
    exchange_reply(x, &(struct reply){ REASON_NONE, &made.head, made.body });
    return &x->request;
}
