/* converge.c - checks that all nodes have the same, correct view of the mesh. */
#include <stdio.h>

#include "mesh/model/config/config.h"
#include "mesh/node/identity/identity.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"

#define LOOK_NS (20 * MS)

static bool
runs(const struct node *n)
{
    return n->process && !loop_is_frozen(n->loop);
}

static bool
knows_members(const struct node *n, struct gs_why *why)
{
    const struct mesh *m = n->mesh;
    uint32_t others = 0;

    for (uint32_t i = 0; i < m->node_count; i++) {
        const struct node *other = &m->nodes[i];
        const char *name;

        if (other == n || !runs(other))
            continue;
        others++;
        name = process_identity(other->process)->o.config->node;
        if (process_boot_of(n->process, name) == process_boot(other->process))
            continue;
        (void)gs_refuse(why, GS_E_STALE, "n%u does not list %s as alive", n->machine->index, name);
        return false;
    }
    if (process_members(n->process) == others)
        return true;
    (void)gs_refuse(why, GS_E_STALE, "n%u lists %u other nodes as alive, not %u", n->machine->index,
                    process_members(n->process), others);
    return false;
}

/* A node that lost its disk is a new node with the same instances, so there may be two endpoints:
 * return the better state. */
static enum endpoint_tier
tier_at(const struct node *n, const struct instance *at)
{
    const struct snapshot *s = snapshot_current(n->hub);
    enum endpoint_tier best = TIER_PENDING;

    for (uint32_t i = 0; i < s->service_count; i++) {
        const struct service *service = s->services[i];

        for (uint32_t k = 0; service && k < service->endpoint_count; k++) {
            if (gs_addr_eq(&service->endpoints[k].addr, &at->address) &&
                service->endpoints[k].tier < best)
                best = service->endpoints[k].tier;
        }
    }
    return best;
}

static bool
knows_endpoints(const struct node *n, struct gs_why *why)
{
    const struct mesh *m = n->mesh;

    for (uint32_t i = 0; i < m->instance_count; i++) {
        const struct instance *at = &m->instances[i];
        bool well = at->listed && at->listener && !loop_is_frozen(at->loop) &&
                    runs(&m->nodes[at->machine->index]);

        if ((tier_at(n, at) == TIER_HEALTHY) == well)
            continue;
        (void)gs_refuse(why, GS_E_STALE, "n%u lists instance %s as %s", n->machine->index, at->name,
                        well ? "unhealthy" : "healthy");
        return false;
    }
    return true;
}

bool
has_converged(const struct mesh *m, struct gs_why *why)
{
    const struct node *first = NULL;

    for (uint32_t i = 0; i < m->node_count; i++) {
        const struct node *n = &m->nodes[i];

        if (!runs(n))
            continue;
        process_check(n->process);
        first = first ? first : n;
        if (!process_is_ready(n->process)) {
            (void)gs_refuse(why, GS_E_STALE, "n%u is not ready", i);
            return false;
        }
        if (process_policy(n->process) != process_policy(first->process)) {
            (void)gs_refuse(why, GS_E_STALE, "n%u and n%u have different policies", i,
                            first->machine->index);
            return false;
        }
        if (!knows_members(n, why) || !knows_endpoints(n, why))
            return false;
    }
    return true;
}

void
converge_within(struct mesh *m, uint64_t ns)
{
    uint64_t until_ns = machines.now_ns + ns;
    struct gs_why why = { "" };

    while (!has_converged(m, &why)) {
        if (machines.now_ns >= until_ns) {
            mesh_fail(m, PATH_DIVERGED, "%s, after %llu ms", why.text,
                      (unsigned long long)(ns / MS));
            return;
        }
        mesh_run(m, LOOK_NS);
    }
}
