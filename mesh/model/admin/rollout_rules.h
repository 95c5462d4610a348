/* rollout_rules.h - finds a rollout's service and its compiled rules, for rollout.c and
 * rollout_revisions.c. */
#pragma once

#include "mesh/model/compile/build.h"
#include "mesh/model/records/host.h"

static inline struct service_range
services_of(const struct model *m, struct gs_slice host, struct gs_slice ns)
{
    char text[HOST_TEXT];

    return catalog_host(&m->catalog, host_canonical(host, ns, text), ns);
}

struct rule_cursor { /* zeroed to start */
    size_t port, rule;
};

/* Iterates over the compiled rules of all ports of a service. Returns NULL after the last rule. */
static inline const struct route_rule *
next_rule(const struct model *m, struct service_range of, struct rule_cursor *at)
{
    const struct snapshot *root = snapshot_current(m->o.hub);

    for (; at->port < of.count; at->port++, at->rule = 0) {
        uint32_t id = of.items[at->port]->vhost;
        const struct route_rule *rule = id < root->vhost_count && root->vhosts[id]
                                            ? rollouts_rule_at(root->vhosts[id], at->rule++)
                                            : NULL;

        if (rule)
            return rule;
    }
    return NULL;
}
