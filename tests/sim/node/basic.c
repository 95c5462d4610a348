/* basic.c - nodes find each other, and share services and policy. */
#include "tests/sim/node/operator.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/scenarios.h"

static void
a_single_node(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, get(m)->status == 200);
}

/* Send requests to every node. All must reach instances of that version. */
static void
all_go_to(struct mesh *m, uint32_t version)
{
    for (uint32_t i = 0; i < 4 * m->node_count; i++) {
        struct call *c = ask(m, &(struct ask){ .node = &m->nodes[i % m->node_count] });

        expect(m, c->status == 200 && c->arrivals[0].at->version == version);
    }
}

/* When an apply returns, all nodes must route by it. */
static void
an_apply_is_for_all(struct mesh *m)
{
    struct apply a = { NULL };

    converge_within(m, 5 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(100, 0)) == 200);
    all_go_to(m, 1);
    apply_start(&a, &m->nodes[3], whole_split(0, 100));
    mesh_until(m, a.over);
    expect(m, a.status == 200 && a.asked == 5 && a.confirmed == 5);
    all_go_to(m, 2);
    converge_within(m, SECOND);
}

const struct scenario_of_path basic_scenarios[] = {
    { "node.alone", a_single_node, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 1, .instances = 1 } },
    { "node.an_apply_is_for_all", an_apply_is_for_all, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 5, .instances = 10 } },
    { NULL },
};

const struct scenario_of_path *const whole_scenarios[] = {
    basic_scenarios,        external_scenarios,       meeting_scenarios,
    wait_scenarios,         provider_scenarios,       holder_scenarios,
    holder_bill_scenarios,  holder_abuse_scenarios,   holder_takeover_scenarios,
    model_scenarios,        slot_scenarios,           bid_scenarios,
    balancing_scenarios,    broken_scenarios,         fault_scenarios,
    partition_scenarios,    trust_scenarios,          limited_scenarios,
    invite_scenarios,       authorization_scenarios,  preview_scenarios,
    regression_scenarios,   evidence_scenarios,       diagnosis_scenarios,
    membership_scenarios,   pause_scenarios,          takeover_scenarios,
    whole_tunnel_scenarios, instance_scenarios,       container_scenarios,
    rollout_scenarios,      rollout_change_scenarios, site_scenarios,
    kubernetes_scenarios,   trace_scenarios,          budget_scenarios,
    keeper_scenarios,       lasting_scenarios,        tool_rule_scenarios,
    token_scenarios,        contained_scenarios,      api_only_scenarios,
    gray_scenarios,         session_scenarios,        work_scenarios,
    pace_scenarios,         overload_scenarios,       crowd_scenarios,
    whole_chaos_scenarios,  churn_scenarios,          thief_scenarios,
    steering_scenarios,     status_scenarios,         NULL,
};
