/* explain.c - writes the JSON for `gossamer explain`: the rule that a request matches, its
 * backends, and which endpoints get requests or why they do not. It works on a snapshot, in which
 * the caller has already found the rule. */
#include "mesh/model/admin/explain_rule.h"

#include <inttypes.h>
#include <stdio.h>

static void
write_match_text(const char *key, const struct text_match *m, struct json_out *j)
{
    static const char *const kinds[] = { "any", "exact", "prefix", "regex", "present", "segments" };

    GS_ASSERT((size_t)m->kind < GS_COUNT(kinds));
    json_kobj(j, key);
    json_kstr(j, "kind", kinds[m->kind]);
    json_kslice_optional(j, "text", m->text);
    json_obj_end(j);
}

static void
write_matches(const struct route_rule *r, struct json_out *j)
{
    json_karr(j, "match");
    GS_EACH(const struct route_match, m, r->matches, r->match_count) {
        json_obj(j);
        json_kslice_optional(j, "name", m->name);
        if (m->uri.kind != MATCH_ANY && m->uri.kind != MATCH_PRESENT)
            write_match_text("uri", &m->uri, j);
        json_kobj(j, "headers");
        for (uint32_t f = 0; f < m->field_count; f++)
            write_match_text(m->fields[f].name.ptr, &m->fields[f].value, j);
        json_obj_end(j);
        if (m->sni_host_count > 0) {
            json_karr(j, "sni_hosts");
            for (uint32_t k = 0; k < m->sni_host_count; k++)
                json_slice(j, m->sni_hosts[k]);
            json_arr_end(j);
        }
        json_obj_end(j);
    }
    json_arr_end(j);
}

static void
write_endpoint(const struct endpoint *e, const char *state, struct json_out *j)
{
    char text[GS_ADDR_TEXT];

    json_kstr(j, "address", endpoint_address(e, text));
    json_kslice(j, "node", e->node);
    json_kstr(j, "state", state);
}

static uint64_t
ejection_of(const struct snapshot *s, const struct endpoint *e)
{
    return atomic_load_explicit(&trackers_at(s->trackers, e->tracker)->ejection,
                                memory_order_relaxed);
}

static bool
is_away(const struct snapshot *s, const struct endpoint *e)
{
    return tracker_is_unreachable(trackers_at(s->trackers, e->tracker));
}

static void
write_picked(const struct snapshot *s, const struct subset *sub, const struct model_runtime *run,
             struct json_out *j)
{
    json_karr(j, "endpoints");
    for (uint32_t i = 0; i < sub->count; i++) {
        const struct endpoint *e = sub->endpoints[i];
        const char *failure = endpoint_connect_failure(s->trackers, e->tracker);
        const char *why = failure ? failure : endpoint_why(e, run);
        uint64_t cooling_ms =
            atomic_load(&trackers_evidence(s->trackers, e->tracker)->cooling_until_ms);

        if (ejection_of(s, e) != 0 || is_away(s, e))
            continue;
        json_obj(j);
        write_endpoint(e, failure ? "unreachable" : endpoint_tier_text(e->tier), j);
        if (cooling_ms > run->now_ms)
            json_ku64(j, "cooling_s", (cooling_ms - run->now_ms + 999) / 1000);
        json_ku64(j, "weight", e->weight);
        if (sub->cumulative_weight)
            json_kdouble(j, "percent", 100.0 * e->weight / sub->cumulative_weight[sub->count - 1]);
        json_kstr_optional(j, "why", why);
        json_obj_end(j);
    }
    json_arr_end(j);
}

static void
write_ejected(const struct snapshot *s, const struct endpoint *e, const struct model_runtime *run,
              struct json_out *j)
{
    const struct tracker *tracker = trackers_at(s->trackers, e->tracker);
    uint64_t ejection = ejection_of(s, e);
    uint64_t until = ejection_until_ms(ejection);
    uint32_t times = atomic_load_explicit(&tracker->ejections, memory_order_relaxed);
    char why[160];

    if (is_away(s, e)) {
        write_endpoint(e, "unreachable", j);
        json_kstr(j, "why", "this node cannot connect to its node, and tries again twice a second");
        return;
    }
    if (ejection & EJECTION_TRIED)
        (void)snprintf(why, sizeof(why), "ejected after failures; a request is trying it now");
    else if (until > run->now_ms)
        (void)snprintf(why, sizeof(why),
                       "ejected after failures (ejection %u in a row), next attempt in %" PRIu64
                       " s",
                       times, (until - run->now_ms + 999) / 1000);
    else
        (void)snprintf(why, sizeof(why), "ejected after failures; the next request tries it");
    write_endpoint(e, "ejected", j);
    json_kstr(j, "why", why);
}

static void
write_cause(struct json_out *j, const char *text, struct gs_slice cause)
{
    char why[1024]; /* long enough for all names, the time, author and reason */

    (void)snprintf(why, sizeof(why), "%s by %.*s", text, GS_SLICE_FMT(cause));
    json_kstr(j, "why", why);
}

/* Writes the member "why" as "STATE (FAILURE)REST". The part in parentheses is left out if no
 * failure of the endpoint is known. */
static void
write_failure(const struct endpoint *e, const struct model_runtime *run, const char *state,
              const char *rest, struct json_out *j)
{
    char why[512];
    const char *failure = endpoint_why(e, run);

    if (failure)
        (void)snprintf(why, sizeof(why), "%s (%s)%s", state, failure, rest);
    else
        (void)snprintf(why, sizeof(why), "%s%s", state, rest);
    json_kstr(j, "why", why);
}

/* Why an endpoint of a subset gets no requests. */
static void
write_reason(const struct endpoint *e, const struct model_runtime *run, struct json_out *j)
{
    const struct endpoint_maintenance *w = e->maintenance;

    if (w && w->closed)
        write_cause(j, "the whole service is drained", w->drained_by);
    else if (w && e->weight == 0)
        write_cause(j, "it was given weight 0", w->weighted_by);
    else if (w && w->drained_by.len > 0 && e->tier == TIER_DRAINING)
        write_cause(j, "it is drained", w->drained_by);
    else if (e->tier == TIER_UNHEALTHY && e->excluded != EXCLUDE_NONE)
        write_failure(e, run, "its node reports it as unhealthy", "; see when_unhealthy", j);
    else if (e->tier == TIER_UNHEALTHY)
        write_failure(e, run, "its node reports it as unhealthy", ", and others are healthy", j);
    else if (e->tier == TIER_DRAINING)
        json_kstr(j, "why", "its node is draining it");
    else if (e->tier == TIER_LOST)
        json_kstr(j, "why", "its node does not respond");
    else
        write_failure(e, run, "it was never healthy, or the address of its node is unknown", "", j);
}

/* Writes "unused", the endpoints that get no requests. Also writes "panic", which is true if
 * unhealthy endpoints are used because nothing better is left. */
static void
write_unused(const struct snapshot *s, const struct subset *sub, const struct model_runtime *run,
             struct json_out *j)
{
    uint32_t left = sub->count;

    json_karr(j, "unused");
    for (uint32_t i = 0; i < sub->count; i++) {
        if (ejection_of(s, sub->endpoints[i]) == 0 && !is_away(s, sub->endpoints[i]))
            continue;
        left--;
        json_obj(j);
        write_ejected(s, sub->endpoints[i], run, j);
        json_obj_end(j);
    }
    for (uint32_t i = 0; i < sub->other_count; i++) {
        const struct endpoint *e = sub->others[i];

        json_obj(j);
        write_endpoint(e, endpoint_tier_text(e->tier), j);
        write_reason(e, run, j);
        json_obj_end(j);
    }
    json_arr_end(j);
    json_kbool(j, "panic", sub->panic || (left == 0 && sub->count > 0));
}

/* The limits of connectionPool that are set. */
static void
write_limits(const struct connection_policy *p, struct json_out *j)
{
    const struct {
        const char *name;
        uint32_t max;
    } limits[] = { { "connections", p->max_connections },
                   { "pending", p->max_pending },
                   { "requests", p->max_requests },
                   { "retries", p->max_retries } };

    json_kobj(j, "limits");
    for (size_t i = 0; i < GS_COUNT(limits); i++) {
        if (limits[i].max > 0)
            json_ku64(j, limits[i].name, limits[i].max);
    }
    json_obj_end(j);
}

/* Where a share of the requests goes, or why it gets 503. */
static void
write_target(const struct snapshot *s, uint32_t service, uint32_t subset,
             const struct model_runtime *run, struct json_out *j)
{
    const struct service *to = service != UINT32_MAX ? snapshot_service(s, service) : NULL;
    const struct subset *sub = to && subset < to->subset_count ? &to->subsets[subset] : NULL;
    const char *problem = NULL;

    if (sub && run->subset_for)
        sub = run->subset_for(sub, run->from);
    if (!to)
        problem = "no service has this host and port";
    else if (!sub)
        problem = "the subset is not defined: 503";
    else if (sub->count == 0)
        problem = "the subset has no usable endpoint: 503";
    if (to) {
        json_kslice(j, "service", to->name);
        json_kslice(j, "namespace", to->ns);
        json_ku64(j, "port", to->port);
    }
    json_kstr_optional(j, "problem", problem);
    if (!sub)
        return;
    if (sub->connections)
        write_limits(sub->connections, j);
    explain_traffic(sub, j);
    write_picked(s, sub, run, j);
    write_unused(s, sub, run, j);
}

static void
write_backends(const struct snapshot *s, const struct route_rule *r,
               const struct model_runtime *run, struct json_out *j)
{
    GS_ASSERT(r->weight_total > 0 || r->backend_count == 0);
    json_karr(j, "backends");
    GS_EACH(const struct route_backend, b, r->backends, r->backend_count) {
        json_obj(j);
        json_kslice(j, "host", b->host);
        json_kslice(j, "subset", b->subset_name);
        json_ku64(j, "weight", b->weight);
        json_kdouble(j, "percent", 100.0 * (double)b->weight / (double)r->weight_total);
        explain_edits(b->edits, j);
        write_target(s, b->service, b->subset, run, j);
        json_obj_end(j);
    }
    json_arr_end(j);
}

static void
write_retries(const struct retry_policy *p, struct json_out *j)
{
    json_kobj(j, "retries");
    json_ku64(j, "attempts", p->count);
    json_kslice(j, "on", p->on_text);
    json_ku64(j, "backoff_ms", p->backoff_ms);
    json_kbool(j, "same_endpoints", p->same_endpoints);
    json_kbool(j, "other_localities", p->other_groups);
    if (p->attempt_ms > 0)
        json_ku64(j, "attempt_timeout_ms", p->attempt_ms);
    json_obj_end(j);
}

static void
write_rule(const struct snapshot *s, const struct route_rule *r, uint32_t index,
           const struct model_runtime *run, struct json_out *j)
{
    json_kobj(j, "rule");
    json_ku64(j, "index", index);
    json_kslice_optional(j, "name", r->name);
    json_kslice_optional(j, "origin", r->origin);
    if (r->rollout && !r->rollout->is_pending)
        json_kbool(j, "rollout", true);
    write_matches(r, j);
    if (r->timeout_ms > 0)
        json_ku64(j, "timeout_ms", r->timeout_ms);
    if (r->retries)
        write_retries(r->retries, j);
    if (r->actions)
        explain_actions(r->actions, j);
    write_backends(s, r, run, j);
    json_obj_end(j);
}

void
explain_json(const struct snapshot *s, const struct host_target *t, uint32_t rule,
             const struct model_runtime *run, struct json_out *j)
{
    const struct service *svc = t->service;

    GS_ASSERT(svc || t->routes);
    GS_ASSERT(rule == UINT32_MAX || (t->routes && rule < t->routes->rule_count));
    json_obj(j);
    json_ku64(j, "snapshot", s->seq);
    if (svc) {
        json_kslice(j, "service", svc->name);
        json_kslice(j, "namespace", svc->ns);
        json_ku64(j, "port", svc->port);
    }
    if (t->routes)
        json_kslice(j, "policy", t->routes->policy);
    if (rule != UINT32_MAX) {
        write_rule(s, &t->routes->rules[rule], rule, run, j);
    } else if (t->routes) {
        json_kstr(j, "problem", "no rule matches: 404");
    } else {
        json_karr(j, "backends");
        json_obj(j);
        json_ku64(j, "weight", 1);
        json_kdouble(j, "percent", 100);
        write_target(s, svc->id, SUBSET_ALL, run, j);
        json_obj_end(j);
        json_arr_end(j);
    }
    json_obj_end(j);
}
