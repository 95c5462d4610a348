/* guarding.c - chooses the instances to guard, and lets a change wait for their guard. */
#include "mesh/features/capture/guarding.h"

#include <stdio.h>
#include <unistd.h>

#include <gossamer/authz.h>
#include <gossamer/base/alloc.h>
#include <gossamer/hidden.h>
#include <gossamer/workload.h>

#include "mesh/model/config/config.h"
#include "mesh/features/capture/capture.h"
#include "mesh/node/host/listeners.h"
#include "mesh/node/node.h"

#define OVERDUE_MS 1000 /* how long a change waits for the capture process */

bool
guarding_is_wanted(const struct node *n, const struct endpoint *e)
{
    enum config_guard setting = n->config->capture.guard;

    if (!e->local || e->origin)
        return false;
    if (setting == CONFIG_GUARD_ALL || (e->ruleset && e->ruleset->strict))
        return true;
    return setting == CONFIG_GUARD_AUTO && e->ruleset && authz_enforces(e->ruleset);
}

/* ---- the plan ---- */

static void
add_guard(struct capture *c, const struct endpoint *e, struct plan *p)
{
    const struct workload_table *workloads = snapshot_current(c->node->hub)->workloads;
    const struct reserved_port *declared;
    uint32_t owner;

    if (!guarding_is_wanted(c->node, e) ||
        GS_ANY(i, c->listeners->count, c->listeners->items[i].addr.port == e->addr.port))
        return;
    declared = workloads ? workload_table_reserved(workloads, &e->addr) : NULL;
    owner = declared ? declared->uid : GS_UID_NONE;
    if (p->guards.count >= PLAN_GUARDS_MAX) {
        c->without_guard++;
        return;
    }
    *GS_VEC_PUSH(&p->guards) = (struct plan_guard){ e->addr, owner };
    if (declared && declared->is_localhost && p->guards.count < PLAN_GUARDS_MAX)
        *GS_VEC_PUSH(&p->guards) =
            (struct plan_guard){ { .family = 6, .port = e->addr.port, .ip = { [15] = 1 } }, owner };
}

/* We walk the endpoints and not the table of workloads, because an instance that is still draining
 * has already left that table, but is still an endpoint. */
static void
add_guards(struct capture *c, struct plan *p)
{
    const struct snapshot *root = snapshot_current(c->node->hub);
    bool guards_all = c->node->config->capture.guard == CONFIG_GUARD_ALL;
    const struct endpoint *hidden;

    c->without_guard = 0;
    for (uint32_t at = 0; (hidden = hidden_next(root, &at));)
        add_guard(c, hidden, p);
    SNAPSHOT_EACH_SERVICE(s, root) {
        for (uint32_t k = 0; (guards_all || s->has_rulesets) && k < s->endpoint_count; k++)
            add_guard(c, &s->endpoints[k], p);
    }
}

static void
add_users(const struct capture *c, struct plan *p)
{
    const struct config_names *listed = &c->node->config->capture.guard_users;

    if (p->guards.count == 0 || GS_ANY(i, listed->count, strcmp(listed->items[i], "*") == 0))
        return;
    *GS_VEC_PUSH(&p->users) = gs_slice_str(c->guarding.own_uid);
    for (size_t i = 0; i < listed->count; i++)
        *GS_VEC_PUSH(&p->users) = gs_slice_str(listed->items[i]);
}

static uint64_t
hash_guards(const struct plan *p)
{
    uint64_t sum = 0;

    GS_VEC_EACH(const struct plan_guard, g, &p->guards)
        sum += gs_hash(g->address.ip, sizeof(g->address.ip), g->address.port);
    return sum;
}

void
guarding_plan(struct capture *c, struct plan *p)
{
    add_guards(c, p);
    add_users(c, p);
    c->guarding.planned = hash_guards(p);
}

/* ---- waiting for the process ---- */

static void
end_wait(struct capture *c, uint64_t applied)
{
    c->guarding.applied = applied;
    if (!gs_timer_armed(&c->guarding.overdue) || applied != c->guarding.awaited)
        return;
    gs_loop_disarm(c->node->loop, &c->guarding.overdue);
    gs_wake_send(c->node->adopted);
}

void
guarding_on_applied(struct capture *c)
{
    end_wait(c, c->guarding.planned);
}

void
guarding_stop(struct capture *c)
{
    end_wait(c, c->guarding.awaited);
    c->guarding.planned = c->guarding.applied = 0;
}

static void
on_overdue(struct gs_timer *t)
{
    struct capture *c = GS_CONTAINER(t, struct capture, guarding.overdue);

    c->guarding.applied = c->guarding.awaited;
    gs_wake_send(c->node->adopted);
}

uint64_t
guarding_applied_seq(void *capture, uint64_t adopted GS_UNUSED)
{
    struct capture *c = capture;
    struct guarding *g = &c->guarding;
    struct plan wanted = { .bits = 0 };
    uint64_t seq = snapshot_current(c->node->hub)->seq;

    if (!c->process || c->node->duty != NODE_ACTIVE || !gs_fsm_is(&c->node->phase, NODE_READY))
        return UINT64_MAX;
    if (g->applied_seq == seq)
        return seq;
    add_guards(c, &wanted);
    g->awaited = hash_guards(&wanted);
    plan_fini(&wanted);
    if (g->awaited == g->applied) {
        g->applied_seq = seq;
        gs_loop_disarm(c->node->loop, &g->overdue);
    } else if (!gs_timer_armed(&g->overdue)) {
        gs_loop_arm(c->node->loop, &g->overdue, OVERDUE_MS);
    }
    return g->applied_seq;
}

void
guarding_init(struct capture *c)
{
    (void)snprintf(c->guarding.own_uid, sizeof(c->guarding.own_uid), "%u", geteuid());
    gs_timer_init(&c->guarding.overdue, on_overdue);
}
