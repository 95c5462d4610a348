/* rollout_rules.h - finds a rollout's service and its compiled rules, for the files that
 * follow a rollout. */
#pragma once

#include "mesh/model/catalog/progress.h"
#include "mesh/model/compile/build.h"
#include "mesh/model/records/host.h"

static inline struct service_range
services_of(const struct model *m, struct gs_slice host, struct gs_slice ns)
{
    char text[HOST_TEXT];

    return catalog_host(&m->catalog, host_canonical(host, ns, text), ns);
}

static inline bool
has_both_versions(const struct rollout *r, const struct route_rule *rule,
                  const struct catalog_service *s)
{
    return rollouts_backend(rule, s, r->last->stable.text) != UINT32_MAX &&
           rollouts_backend(rule, s, r->last->canary.text) != UINT32_MAX;
}

static inline bool
is_steered(const struct route_rule *rule)
{
    return rule->rollout && !rule->rollout->is_pending;
}

struct rollout_marks {     /* rollout_ends.c explains the marks */
    bool has_changed_rule; /* an operator has changed a rule that the run has steered */
    /* The marks of the rules that the run steers, as far as none of its decisions has them yet. */
    struct policy_text *items;
    size_t count;
};
/* Compares the active routes with the marks of a run that is running, or is about to start with the
 * versions in r->last. The items are in the arena. */
struct rollout_marks rollout_read_marks(const struct model *m, const struct rollout *r,
                                        const struct catalog_service *of, struct gs_arena *a);
/* Stores those marks in d, which is the next decision of r. */
void rollout_add_marks(const struct model *m, struct rollout r, struct rollout_decision *d,
                       struct gs_arena *a);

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
