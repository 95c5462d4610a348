/* holder_stream.c - starts the exchange for another node's call to a service that this node shares
 * (../exchange/holder.h). That node has applied the routing rule. This one applies the service's
 * limits and budgets, because the other node may cheat. Whatever Host the request has, it goes only
 * to this node's own targets. Start reading at holder_stream_begin(). */
#include <stdio.h>

#include "proxy/accept/callers.h"
#include "proxy/accept/inbound_parts.h"
#include "proxy/exchange/holder.h"
#include "proxy/exchange/limits.h"
#include "proxy/route/match.h"
#include "proxy/state/secure.h"

#define NODE_PREFIX "node/"

/* ---- who has called ---- */

/* The worker's table of labels never frees a name, and Jobs fill it over time. So only counters
 * depend on it. */
static void
set_name(struct in_stream *is, struct gs_slice name)
{
    is->caller = callers_label(is->in->worker, name);
    if (name.len > 0 && name.len <= CALLER_NAME_MAX && stat_is_label(name))
        is->billed = gs_slice_dup(name);
}

/* A full node names its callers. Any other peer is billed as what its certificate proves, which is
 * also what policies see. Otherwise it could pass an ALLOW as one service of its invite, and spend
 * the budget of another. All machines of one invite count as one node, because whoever has the
 * invite can make up any number of them. */
void
holder_stream_name(struct in_stream *is, struct gs_slice claimed)
{
    const struct in_link *l = is->link;
    struct worker *w = is->in->worker;
    const struct trust_member *m;
    char name[CALLER_NAME_MAX + 1];

    if (in_link_is_full(l)) {
        set_name(is, claimed);
        return;
    }
    m = trust_member_of(w->secure.trust, &l->peer);
    (void)authz_caller_name(is->sender.principal, secure_trust_domain(w), name);
    if (gs_slice_starts(gs_slice_str(name), GS_SLICE(NODE_PREFIX)) && m && m->terms.name.len > 0)
        (void)snprintf(name, sizeof(name), NODE_PREFIX "%.*s", GS_SLICE_FMT(m->terms.name));
    set_name(is, gs_slice_str(name));
}

/* Only a full node is trusted with its caller's namespace and labels. The result refers to h and to
 * the arena. */
static struct caller
caller_of(const struct in_stream *is, const struct head *h, struct gs_arena *arena)
{
    const char *billed = is->billed ?: STAT_OTHER;
    struct gs_slice name = gs_slice_str(billed);
    struct caller from = { billed, gs_slice_before(name, '/'), .has_unknown_labels = true };

    if (gs_slice_starts(name, GS_SLICE(NODE_PREFIX)))
        from.ns = is->in->worker->root->workloads->listeners[0].caller.ns;
    if (in_link_is_full(is->link))
        holder_read_caller(h, &from, arena);
    return from;
}

/* The version only labels counters, which a limited node can falsify anyway. So unlike the labels
 * for limits, it is taken from any peer. The result refers to h. */
static struct gs_slice
version_of(const struct in_stream *is, const struct caller *from, const struct head *h,
           struct gs_arena *arena)
{
    struct caller claimed = *from;

    if (!in_link_is_full(is->link))
        holder_read_caller(h, &claimed, arena);
    return label_version(claimed.labels, claimed.label_count);
}

/* ---- the request ---- */

/* Finds the limits of the stream's service, and the rule that the request matches now, after the
 * edits of the caller's node. Returns false if its name leads this caller to another service, as a
 * tenant's ServiceEntry can make it do, because the limits would be missed then. */
static bool
decide(const struct in_stream *is, struct route_query q, struct head *h, struct route_decision *d)
{
    struct caller routed = *q.from;

    routed.has_unknown_labels = false; /* that would match every rule for certain labels */
    q.from = &routed;
    do
        route_decide(&q, d);
    while (route_drop_claims(q.root, d, h));
    d->subset = route_subset_for(&is->service->subsets[SUBSET_ALL], &routed);
    return d->to.service == is->service;
}

static bool
is_for_all_callers(const struct route_rule *r)
{
    return GS_ALL(i, r->match_count,
                  r->matches[i].source_ns.len == 0 && r->matches[i].source_label_count == 0);
}

/* A full node that reports no rule has applied that of another host, with its own timeout. Any
 * other peer may lie, so it gets a reported timeout only if every caller could ask for that one.
 * Both rules may be NULL. */
static uint64_t
timeout_of(const struct in_stream *is, const struct route_rule *reported,
           const struct route_rule *matched)
{
    uint64_t reported_ms = reported ? reported->timeout_ms : 0;

    if (in_link_is_full(is->link) || (reported_ms > 0 && is_for_all_callers(reported)))
        return reported_ms;
    return matched ? matched->timeout_ms : 0;
}

/* Prefers the rule that the caller's node has reported to the one that the edited request matches.
 * Only a full node gets the retries and the timeout of a rule that is for certain callers. */
static void
use_reported_rule(const struct in_stream *is, const struct route_rule *r, struct caller *from,
                  struct route_decision *d)
{
    if (!r)
        return;
    from->has_rule = true;
    from->rule = r->name;
    from->is_rule_trusted = in_link_is_full(is->link);
    if (from->is_rule_trusted || is_for_all_callers(r))
        d->rule = r;
}

struct side *
holder_stream_begin(struct in_stream *is, struct side *downstream, struct head *h,
                    struct exchange_route *route)
{
    struct worker *w = is->in->worker;
    GS_ARENA_LOCAL(arena, 1024);
    struct caller from = caller_of(is, h, &arena);
    struct route_query q = { .root = w->root,
                             .head = h,
                             .from = &from,
                             .host = GS_ARENA_SLICE(&arena, "%.*s.%.*s.mesh",
                                                    GS_SLICE_FMT(is->name), GS_SLICE_FMT(is->ns)),
                             .port = is->port,
                             .is_ready = true,
                             .is_forwarded = true };
    const struct route_rule *reported;
    struct route_decision d;

    holder_read_run(h, &from);
    /* All callers without a valid name would share one allowance. */
    if (strcmp(from.name, STAT_OTHER) == 0)
        route->source.unidentified = true;
    route->remote_caller = callers_label_version(w, is->caller, version_of(is, &from, h, &arena),
                                                 &route->remote_version);
    route->stat = is->service->subsets[SUBSET_ALL].stat_in;
    if (affinity_may_have_session(h))
        route->session = route_take_session(h);
    if (h->is_connect || !decide(is, q, h, &d))
        return exchange_refuse(w, downstream, h, route, REASON_MISDIRECTED, NULL);
    reported = holder_read_rule(h, d.to.routes);
    route->holder_timeout_ms = timeout_of(is, reported, d.rule);
    use_reported_rule(is, reported, &from, &d);
    route->holder = AT_HOLDER;
    route->is_from_full_node = in_link_is_full(is->link);
    route->is_last_holder = holder_read_is_last(h);
    route->was_rerouted = holder_read_is_rerouted(h);
    route->source.key_use = holder_read_key_use(h);
    route->subset = d.subset;
    route->from = &from;
    route->called_host = d.to.vhost;
    route->holder_rule = d.rule;
    d.action = ROUTE_FORWARD;
    d.rule = NULL;
    if (d.to.vhost)
        limits_on_route(w, &q, h, &d, route);
    if (d.action != ROUTE_FORWARD)
        return exchange_refuse(w, downstream, h, route, d.refused, d.details);
    return exchange_begin(w, downstream, h, route);
}
