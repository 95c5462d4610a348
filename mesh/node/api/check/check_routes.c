/* check_routes.c - finds the requests to a service that would have no healthy endpoint, for `check`
 * and `explain`. It walks the destinations of each rule in the snapshot. For each one in trouble,
 * it writes which share of the requests is affected, why, and what to type next. */
#include "mesh/node/api/check/check_parts.h"

#include <stdio.h>

#include <gossamer/base/clock.h>
#include <gossamer/snapshot.h>

enum outlook { GOOD, LIKELY_TO_FAIL, FAILS };

#define SERVED_MS 5000

/* Is every endpoint ejected, or on a node that cannot be reached? */
static bool
are_all_avoided(const struct snapshot *root, const struct subset *s)
{
    for (uint32_t i = 0; i < s->count; i++) {
        const struct tracker *tracker = trackers_at(root->trackers, s->endpoints[i]->tracker);

        if (!tracker_is_unreachable(tracker) &&
            ejection_until_ms(atomic_load(&tracker->ejection)) <= gs_clock_ns() / 1000000)
            return false;
    }
    return s->count > 0;
}

/* Has one of this node's calls succeeded there in the last seconds? */
static bool
still_serves(const struct snapshot *root, const struct subset *s)
{
    uint64_t now_ms = gs_clock_ns() / 1000000;

    for (uint32_t i = 0; i < s->count; i++) {
        uint64_t at_ms = trackers_at(root->trackers, s->endpoints[i]->tracker)->succeeded_ms;

        if (at_ms != 0 && now_ms < at_ms + SERVED_MS)
            return true;
    }
    return false;
}

static enum outlook
outlook_of(const struct snapshot *root, const struct service *to, uint32_t subset)
{
    const struct subset *s = to && subset < to->subset_count ? &to->subsets[subset] : NULL;

    /* If the subset is empty, try its variants, which are defined only for some callers. */
    while (s && s->count + s->other_count == 0 && s->variant)
        s = s->variant;
    if (!s || s->count == 0 || s->endpoints[0]->tier == TIER_LOST)
        return FAILS;
    return s->panic || are_all_avoided(root, s) ? LIKELY_TO_FAIL : GOOD;
}

bool
check_routes_can_serve(const struct snapshot *root, const struct service *s)
{
    return outlook_of(root, s, SUBSET_ALL) == GOOD;
}

/* Does the subset have no usable endpoint, while at least one of its endpoints is drained or has
 * weight 0? */
static bool
is_drained(const struct service *to, uint32_t subset)
{
    const struct subset *s = to && subset < to->subset_count ? &to->subsets[subset] : NULL;

    return s && s->count == 0 &&
           GS_ANY(i, s->other_count,
                  s->others[i]->tier != TIER_PENDING && s->others[i]->weight == 0);
}

static bool
are_all_lost(const struct subset *s)
{
    return GS_ALL(i, s->other_count, s->others[i]->tier == TIER_LOST) && s->count > 0 &&
           s->endpoints[0]->tier == TIER_LOST;
}

/* Can `gossamer split` change the route? */
static bool
can_split(const struct host_target *t)
{
    const struct route_rule *r;

    if (!t->service || !t->routes || t->routes->gateway_api || t->routes->rule_count != 1)
        return false;
    r = &t->routes->rules[0];
    if (r->backend_count == 0 || (r->backend_count == 1 && r->match_count > 0))
        return false;
    return GS_ALL(i, r->backend_count, r->backends[i].service == t->service->id);
}

/* Suggests a split to a healthy subset if that is possible, and otherwise a command that shows
 * more. `to` is the destination, or NULL if there is no such service. */
static void
write_hint(const struct snapshot *root, const struct host_target *t, const struct service *to,
           struct gs_slice ns, struct check_share *out)
{
    const struct service *s = t->service ? t->service : to;
    char name[HOST_BYTES_MAX + 1];
    bool near;

    (void)snprintf(out->hint, sizeof(out->hint), "gossamer services");
    if (!s)
        return;
    near = gs_slice_eq(s->ns, ns);
    (void)snprintf(name, sizeof(name), "%.*s%s%.*s", GS_SLICE_FMT(s->name), near ? "" : ".",
                   near ? 0 : (int)s->ns.len, s->ns.ptr);
    (void)snprintf(out->hint, sizeof(out->hint), "gossamer endpoints %s", name);
    for (uint32_t i = SUBSET_ALL + 1; can_split(t) && i < s->subset_count; i++) {
        if (outlook_of(root, s, i) != GOOD)
            continue;
        (void)snprintf(out->hint, sizeof(out->hint), "gossamer split %s %.*s=100", name,
                       GS_SLICE_FMT(s->subsets[i].name));
        return;
    }
}

static void
write_text(const struct snapshot *root, const struct host_target *t, const struct route_backend *b,
           double percent, const struct service *to, struct check_share *out)
{
    struct gs_slice name = t->service ? t->service->name : t->vhost->name;
    char share[32] = "all", rule[96] = "";
    bool subset = to && b->subset_name.len > 0;
    const char *problem = "has no healthy instance";
    const char *outlook = out->certain ? "fail" : "are likely to fail";
    const char *kind = "";

    if (!to)
        problem = "does not exist, or does not have that port";
    else if (to->is_over_quota)
        problem = "has too many ports for the size of its policy";
    else if (b->subset >= to->subset_count)
        problem = "is not defined";
    else if (is_drained(to, b->subset))
        problem = "is drained or has weight 0";
    else if (to->kind == SERVICE_HELD && out->certain)
        problem = "has no live holder";
    else if (are_all_lost(&to->subsets[b->subset]))
        problem = "has instances only on nodes that are down";
    else if (!out->certain && !to->subsets[b->subset].panic)
        problem = "has only ejected or unreachable endpoints";
    else if (!out->certain && still_serves(root, &to->subsets[b->subset])) {
        outlook = "may fail";
        problem = "has no healthy instance, but still responds. If it is busy, its health checks "
                  "may be waiting in its queue";
    }
    if (percent < 100)
        (void)snprintf(share, sizeof(share), "%.3g %% of the", percent);
    if (t->routes && (t->routes->gateway_api || t->routes->for_connections))
        (void)snprintf(rule, sizeof(rule), " that reach %.80s",
                       t->routes->rules[out->rule].origin.ptr);
    else if (t->routes && t->routes->rule_count > 1)
        (void)snprintf(rule, sizeof(rule), " that reach rule %u", out->rule);
    if (subset)
        kind = "subset ";
    else if (!to)
        kind = "service ";
    (void)snprintf(out->text, sizeof(out->text), "%s requests to %.*s%s %s: %s%.*s %s", share,
                   GS_SLICE_FMT(name), rule, outlook, kind,
                   GS_SLICE_FMT(subset ? b->subset_name : b->host), problem);
}

/* Can a request match this rule here? It cannot if all of the rule's matches are for other ports,
 * or for gateways. */
static bool
can_match(const struct route_rule *r)
{
    return r->match_count == 0 || GS_ANY(i, r->match_count, r->matches[i].other.len == 0);
}

static bool
next_share(const struct snapshot *root, const struct host_target *t, const struct route_table *of,
           struct gs_slice ns, struct check_share *at)
{
    for (; at->rule < of->rule_count; at->rule++, at->next = 0) {
        const struct route_rule *r = &of->rules[at->rule];

        while (can_match(r) && at->next < r->backend_count) {
            const struct route_backend *b = &r->backends[at->next++];
            const struct service *to = snapshot_service(root, b->service);
            enum outlook o = outlook_of(root, to, b->subset);

            if (b->weight == 0 || o == GOOD)
                continue;
            at->certain = o == FAILS;
            write_text(root, t, b, 100.0 * b->weight / (double)r->weight_total, to, at);
            write_hint(root, t, to, ns, at);
            return true;
        }
        if (r->match_count == 0)
            break; /* no request reaches the later rules */
    }
    return false;
}

bool
check_next_share(const struct snapshot *root, const struct host_target *t, struct gs_slice ns,
                 struct check_share *at)
{
    struct route_backend whole = { .weight = 1 };
    const struct route_rule any = { .backends = &whole, .backend_count = 1, .weight_total = 1 };

    if (t->routes)
        return next_share(root, t, t->routes, ns, at);
    whole.service = t->service->id;
    whole.host = t->service->name;
    return next_share(root, t, &(struct route_table){ .rules = &any, .rule_count = 1 }, ns, at);
}

bool
check_next_target(const struct snapshot *root, struct gs_slice ns, uint32_t *at,
                  struct host_target *out)
{
    while (*at < root->service_count + root->vhost_count) {
        uint32_t i = (*at)++;
        const struct service *s = i < root->service_count ? root->services[i] : NULL;
        const struct virtual_host *v =
            i >= root->service_count ? root->vhosts[i - root->service_count] : NULL;

        if (!s && (!v || v->service != NO_ID))
            continue;
        *out = s ? snapshot_find_service(root, s, ns) : snapshot_find(root, v->name, v->port, ns);
        if (out->service && (out->service->protocol == WORKLOAD_TCP || !out->routes))
            out->routes = snapshot_connection_routes(out->vhost, ns);
        if (out->service || out->routes)
            return true;
    }
    return false;
}
