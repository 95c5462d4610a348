/* pod_target.c - finds the endpoint that gets a connection to a port of a pod on this node. If
 * several Services select that port, it picks the endpoint with the most enforced policies. */
#include <gossamer/cluster.h>

#include <stdio.h>

#include <gossamer/authz.h>
#include <gossamer/hidden.h>
#include <gossamer/workload.h>

static struct pod_target
target_of(const struct snapshot *root, const struct workload *w, const struct workload_port *p)
{
    char host[HOST_BYTES_MAX + 1];
    const struct service *s;

    (void)snprintf(host, sizeof(host), "%s.%s.svc", p->service, w->ns);
    s = snapshot_find(root, gs_slice_str(host), p->port, GS_SLICE_NONE).service;
    for (uint32_t i = 0; s && i < s->endpoint_count; i++) {
        if (s->endpoints[i].local && gs_addr_eq(&s->endpoints[i].addr, &p->address))
            return (struct pod_target){ s, &s->endpoints[i] };
    }
    return (struct pod_target){ NULL };
}

static bool
is_hidden_with_ruleset(const struct snapshot *root, const struct workload_port *p)
{
    const struct endpoint *e;

    for (uint32_t at = 0; (e = hidden_next(root, &at));) {
        if (e->ruleset && gs_addr_eq(&e->addr, &p->address))
            return true;
    }
    return false;
}

static uint32_t
rank_of(struct pod_target t)
{
    uint32_t rank = 2;

    if (!t.endpoint)
        return 0;
    if (cluster_is_pod_service(t.service->name, t.service->port))
        return 1;
    for (uint32_t i = 0; t.endpoint->ruleset && i < t.endpoint->ruleset->policy_count; i++) {
        const struct authz_policy *p = t.endpoint->ruleset->policies[i];

        rank += !p->dry_run && p->action != AUTHZ_AUDIT;
    }
    return rank + (t.endpoint->ruleset && t.endpoint->ruleset->jwt_rule_count > 0);
}

/* Looks at all workloads, because one pod may be in the table several times while some of its
 * instances are leaving. */
struct pod_target
cluster_pod_target(const struct snapshot *s, uint64_t netns, uint16_t port)
{
    const struct workload_table *t = s->workloads;
    struct pod_target best = { NULL };

    for (const struct workload *w = t->items; w < t->items + t->count; w++) {
        for (uint32_t i = 0; w->pod.netns == netns && i < w->port_count; i++) {
            uint16_t listens = w->ports[i].address.port;
            struct pod_target found = { NULL };

            /* No other endpoint may take such a call, because it would lack that ruleset. */
            if (listens == port && is_hidden_with_ruleset(s, &w->ports[i]))
                return (struct pod_target){ .is_closed = true };
            if (listens == port || listens == POD_INBOUND_PORT)
                found = target_of(s, w, &w->ports[i]);
            if (rank_of(found) > rank_of(best))
                best = found;
        }
    }
    return best;
}

bool
snapshot_pod_has_ruleset(const struct snapshot *s, uint64_t netns)
{
    const struct workload_table *t = s->workloads;

    for (size_t k = 0; t && k < t->count; k++) {
        for (uint32_t i = 0; t->items[k].pod.netns == netns && i < t->items[k].port_count; i++) {
            const struct endpoint *e = target_of(s, &t->items[k], &t->items[k].ports[i]).endpoint;

            if (is_hidden_with_ruleset(s, &t->items[k].ports[i]))
                return true;
            /* If the pod is declared but its endpoint is not in the snapshot, the pod's
             * authorization policy is unknown. To be safe, we then assume that it has one. */
            if (e ? e->ruleset != NULL
                  : t->items[k].state == WORKLOAD_DECLARED &&
                        t->items[k].ports[i].address.port == POD_INBOUND_PORT)
                return true;
        }
    }
    return false;
}

bool
cluster_pod_excludes(const struct endpoint *e, uint16_t port)
{
    const struct gs_slice *all =
        label_find(e->labels, e->label_count, GS_SLICE(POD_EXCLUDED_LABEL));
    struct gs_slice rest = all ? *all : GS_SLICE_NONE, from, to;
    uint64_t first, last;

    while (gs_slice_cut(&rest, '.', &to) && gs_slice_cut(&to, '-', &from)) {
        if (gs_slice_to_u64(from, &first) && gs_slice_to_u64(to.ptr ? to : from, &last) &&
            first <= port && port <= last)
            return true;
    }
    return false;
}
