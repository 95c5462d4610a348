/* limits.c - decides when the limits of a request are applied, and passes it to rate.c then. Start
 * reading at limits_on_route(). */
#include "proxy/exchange/limits.h"

#include <stdio.h>

#include "proxy/agents/agents.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/exchange/request.h"
#include "proxy/exchange/upgrade.h"
#include "proxy/route/per_value.h"
#include "proxy/route/rate.h"
#include "proxy/route/rule.h"
#include "proxy/route/run.h"

static bool
rewrites_path(const struct route_rule *rule)
{
    return rule && rule->actions && rule->actions->path_change != PATH_KEPT;
}

/* Returns the service whose budgets apply beside the limits of the called host, if there is one. A
 * holder charges those of its own service. The request's own route decides that, and not the newest
 * snapshot, because the node may have gained or lost its own targets since the request began. */
static struct host_target
destination_of(const struct route_query *q, const struct route_decision *d,
               const struct exchange_route *route)
{
    if (!route_leads_elsewhere(d, route) || route->service->kind == SERVICE_HELD)
        return (struct host_target){ NULL };
    return rate_destination(q->root, route->service);
}

/* Applies rate limits and budgets, and changes *d to a refusal if one is used up. Some paths of
 * model providers cost nothing, and are exempt. The exemption does not apply if the rule rewrites
 * the path, because the provider might bill the new path. */
static void
limit_rate(struct worker *w, const struct route_query *q, struct route_decision *d,
           struct exchange_route *route)
{
    bool forwards = d->action == ROUTE_FORWARD;
    struct rate_request request = { .from = q->from,
                                    .routes = d->to.routes,
                                    .head = q->head,
                                    .now_ns = w->loop->now_ns,
                                    .spending = w->proxy->opts.spending,
                                    .charge = forwards ? &route->charge : NULL,
                                    .value = &w->last_value };
    const struct rate_limit *l;

    request.destination = destination_of(q, d, route);
    request.is_exempt =
        forwards && !rewrites_path(d->rule) && billing_is_exempt(q->head, route->service);
    w->last_value.text[0] = '\0';
    l = rate_take(w->proxy->rates, d->to.vhost, &request, &route->retry_after_s);
    route->account = w->last_value.text[0] ? w->last_value.text : NULL;
    route->account_is_header = route->account && w->last_value.is_header;
    if (!l) {
        route->counts_tokens = agents_count_tokens(route->charge);
        return;
    }
    d->action = ROUTE_REFUSE;
    d->refused = rate_explain(l, &request, d->details, &route->retry_after_s);
}

/* ---- limits by MCP tool or by model ---- */

/* What STEP_LIMITS needs. It is in the arena of the exchange, which pins the snapshot. */
struct held_limits {
    struct route_query query;
    struct head head; /* as the client sent it */
    unsigned reads;   /* What the limits need to read from the body (enum body_reading). */
};

/* Returns what the host's limits need to read from the body (enum body_reading). The body is not
 * read yet, so rate_applies() assumes that it meets all conditions. */
static unsigned
reading_of(struct host_target to, const struct route_query *q)
{
    unsigned reads = 0;

    for (uint32_t i = 0; to.vhost && to.vhost->reads_body && i < to.vhost->limit_count; i++) {
        const struct rate_limit *l = &to.vhost->limits[i];

        if ((l->reads_body & ~reads) && rate_applies(l, q->from, to.routes, q->head))
            reads |= l->reads_body;
    }
    return reads;
}

/* The same for all limits that the request meets on its way. */
static unsigned
reading_of_route(const struct route_query *q, const struct route_decision *d,
                 const struct exchange_route *route)
{
    unsigned reads = d->action == ROUTE_FORWARD ? reading_of(d->to, q) : 0;

    reads |= reading_of(destination_of(q, d, route), q);
    /* Only a call to a model has its user in the body, and `baggage` wins. */
    if ((reads & READS_USER) &&
        (api_path_of(q->head->path)->kind < LLM_PATH_NO_PROMPT ||
         per_value_find(q->head, GS_SLICE("baggage"), GS_SLICE(USER_MEMBER)).len > 0))
        reads &= ~(unsigned)READS_USER;
    /* Only MCP has its trace in the body, and the header wins. */
    if ((reads & READS_RUN) && api_path_of(q->head->path)->kind < LLM_PATH_NO_PROMPT &&
        !run_of(q->head, 0, (char[RUN_TEXT]){ "" }))
        return reads | READS_MCP;
    return reads & ~(unsigned)READS_RUN;
}

/* Applies the limits that depend on the tool or model in `call`. They find it in h->mcp, where h is
 * the same as q->head. We clear h->mcp afterwards, because a rule may still edit the request's
 * headers, and policies must then read the call again. */
static void
limit_call(struct worker *w, const struct route_query *q, struct head *h,
           const struct mcp_call *call, struct route_decision *d, struct exchange_route *route)
{
    if (source_may_hide(&route->source) &&
        (rate_depends_on_caller(d->to, q->from, h) ||
         rate_depends_on_caller(destination_of(q, d, route), q->from, h))) {
        d->action = ROUTE_REFUSE;
        d->refused = REASON_DENIED;
        (void)snprintf(d->details, sizeof(d->details), RATE_UNKNOWN_CALLER);
        return;
    }
    h->mcp = call;
    limit_rate(w, q, d, route);
    h->mcp = NULL;
    if (d->action == ROUTE_REFUSE)
        mcp_read_describe(call, d->details, sizeof(d->details));
}

/* Does the called host have limits, or else the service that its rule leads to? */
static bool
has_limits(const struct route_query *q, const struct route_decision *d,
           const struct exchange_route *route)
{
    const struct caller *from = source_may_hide(&route->source) ? NULL : q->from;

    return rate_traits(d->to.vhost, from) || (route_leads_elsewhere(d, route) &&
                                              rate_traits(destination_of(q, d, route).vhost, from));
}

/* Until the limits are applied, we assume that a budget counts the request's tokens if one
 * might. */
static void
leave_to_step(const struct route_query *q, const struct route_decision *d, bool may_go_elsewhere,
              struct exchange_route *route)
{
    route->limits_query = q;
    route->counts_tokens = may_go_elsewhere || (rate_traits(d->to.vhost, q->from) & RATE_TOKENS);
}

static bool
has_several_backends(const struct route_decision *d)
{
    return d->action == ROUTE_FORWARD && d->rule && d->rule->backend_count >= 2;
}

/* Could STEP_TASK change which budgets apply? Suppose that a rule splits the host llm between the
 * services cheap and costly, of which costly has a budget. The weights have drawn cheap, but the
 * body continues a conversation on costly. So the request must be charged only once it is known
 * where it goes. */
static bool
depends_on_task(const struct route_query *q, const struct route_decision *d,
                const struct exchange_route *route)
{
    bool has_other = false, has_budget = false;

    if (!has_several_backends(d) || route->service->kind != SERVICE_MESH || q->is_bytes ||
        !agents_may_find_call(q->head))
        return false;
    for (uint32_t i = 0; i < d->rule->backend_count; i++) {
        const struct service *s = snapshot_service(q->root, d->rule->backends[i].service);

        if (!s || s->kind != SERVICE_MESH)
            continue;
        has_other |= s != route->service;
        has_budget |= s != d->to.service &&
                      rate_has_budget(q->root, s, source_may_hide(&route->source) ? NULL : q->from);
    }
    return has_other && has_budget;
}

/* The body does not matter if the routing rule defines the response, as for a redirect, because
 * such a request calls no tool or model. */
void
limits_on_route(struct worker *w, const struct route_query *q, struct head *h,
                struct route_decision *d, struct exchange_route *route)
{
    struct mcp_call call = { .unreadable = NULL };
    struct gs_arena arena;
    bool awaits_task = depends_on_task(q, d, route);
    unsigned reads;

    if ((d->action != ROUTE_FORWARD && d->action != ROUTE_RESPOND) ||
        !(awaits_task || has_limits(q, d, route)))
        return;
    /* A preflight costs the service nothing. It also has no key by which a limit could distinguish
     * users, so all of them would share one allowance. */
    if (d->action == ROUTE_RESPOND && rule_answers_preflight(d->rule, h))
        return;
    /* Remove an upgrade that the request does not need, because after an upgrade the limits would
     * not see the later requests on this connection. */
    if (h->upgrade.len > 0 && upgrade_is_optional(h->upgrade))
        h->upgrade = GS_SLICE_NONE;
    reads = reading_of_route(q, d, route);
    if (awaits_task || agents_need_body(h, reads)) {
        leave_to_step(q, d, awaits_task || route_leads_elsewhere(d, route), route);
        return;
    }
    if ((reads & READS_MODEL) && model_read_is_hidden(h)) {
        d->action = ROUTE_REFUSE;
        d->refused = REASON_NEEDS_HTTP;
        (void)snprintf(d->details, sizeof(d->details), "a limit by model needs HTTP, not a socket");
        return;
    }
    gs_arena_init(&arena, NULL, 0, 512);
    if (reads != 0)
        call = agents_read_head(h, reads, &arena);
    limit_call(w, q, h, &call, d, route);
    gs_arena_fini(&arena);
}

/* ---- STEP_LIMITS ---- */

static struct route_decision
decide_again(struct held_limits *held)
{
    struct route_decision d;

    do
        route_decide(&held->query, &d);
    while (route_drop_claims(held->query.root, &d, &held->head));
    return d;
}

/* Finds the limits by routing the request again. An operator may have changed them while the
 * request has waited for its body, so we use the newest snapshot. The request still goes to the
 * destination that was chosen at first. If its host or that destination has been deleted meanwhile,
 * we use the snapshot with which the request began, because only that one still has their
 * limits. */
static struct route_decision
find_limits(const struct exchange *x, struct held_limits *held)
{
    const struct snapshot *began_with = x->first_root ?: x->root, *newest = x->worker->root;
    const struct service *to = x->route.service;
    struct route_decision d;
    bool has_host;

    held->query.root = newest;
    d = decide_again(held);
    has_host = d.to.vhost && gs_slice_eq(d.to.vhost->name, x->route.called_host->name);
    if (!has_host || !snapshot_find_service(newest, to, to->ns).service) {
        held->query.root = began_with;
        d = decide_again(held);
    }
    d.action = ROUTE_FORWARD;
    d.rule = x->route.rule;
    return d;
}

static struct step_result
on_body(struct exchange *x, enum hold_result result, void *arg GS_UNUSED)
{
    struct held_limits *held = x->limits;
    struct route_decision d;
    const struct mcp_call *call;
    struct mcp_call with_run;
    char run[RUN_TEXT];

    if (result == HOLD_TIMED_OUT)
        return step_refuse(REASON_BODY_TIMEOUT, MCP_HOLD_EXPIRED);
    call = agents_read_body(x, &held->head, held->reads);
    d = find_limits(x, held);
    x->limits = NULL;
    x->route.counts_tokens = false; /* so far that was only assumed, and limit_call() finds out */
    with_run = *call;
    with_run.run = held->reads & READS_RUN ? agents_run_of(x, run) : NULL;
    limit_call(x->worker, &held->query, &held->head, &with_run, &d, &x->route);
    if (x->route.account)
        x->route.account = gs_arena_strdup(&x->arena, gs_slice_str(x->route.account));
    if (d.action == ROUTE_FORWARD)
        return step_then(THEN_NEXT);
    request_set_call(x, call); /* the error response needs the call's JSON-RPC id */
    result_use_cell(x);        /* count the refusal for the tool that was called */
    return step_refuse(d.refused, gs_arena_strdup(&x->arena, gs_slice_str(d.details)));
}

struct step_result
limits_apply(struct exchange *x)
{
    struct held_limits *held = x->limits;
    struct route_decision d = find_limits(x, held);

    held->reads = reading_of_route(&held->query, &d, &x->route);
    return agents_hold_body(x, WAIT_LIMITS_BODY, &held->head, held->reads, on_body);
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

void
limits_keep(struct exchange *x, const struct head *h)
{
    struct held_limits *held = x->limits = gs_arena_alloc(&x->arena, sizeof(*held));

    *held = (struct held_limits){ *x->route.limits_query, *h };
    held->query.head = &held->head;
    held->query.from = x->route.from;
    if (exchange_is_at_holder(x))
        held->query.host = gs_arena_copy(&x->arena, held->query.host);
    keep_for_limits(&held->head, &x->arena);
    x->route.limits_query = NULL;
}
