/* api_only.c - budgets, rollouts and previews with kubernetes.api_policy_only. kubernetes.c has the
 * other kinds of policy, and tokens.c the keys of issuers. */
#include <gossamer/spending.h>

#include "mesh/features/budgets/budgets.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"

#define RULES KUBE_POLICY /* DestinationRules */
#define ROUTES (KUBE_POLICY + 1)
#define POLICIES (KUBE_POLICY + 3) /* AuthorizationPolicies */
#define RATE_LIMITS (KUBE_POLICY + 7)
#define TRUSTED ", trusted_namespaces: [shop]"
#define ONLY_API TRUSTED ", api_policy_only: true"
#define TOOLS "\"tools.default.svc.cluster.local\""
#define DAY (24 * 3600 * (int64_t)SECOND)

static unsigned
post_reset(struct mesh *m, uint32_t node)
{
    struct apply a = { NULL };

    operator_post(&a, &m->nodes[node], "/api/v1/limits/reset?service=tools&limit=all", "");
    cluster_until(m, a.over);
    return a.status;
}

static unsigned
call(struct mesh *m, uint32_t node)
{
    unsigned status = ask(m, &(struct ask){ .node = &m->nodes[node] })->status;

    cluster_run(m, 2 * SECOND);
    return status;
}

static uint64_t
accounts(struct mesh *m, uint32_t node)
{
    return spending_counters(process_spending(m->nodes[node].process)).accounts;
}

static void
put_budget(const char *name)
{
    char spec[256];

    (void)snprintf(spec, sizeof(spec),
                   "\"spec\":{\"host\":" TOOLS ",\"scope\":\"mesh\",\"limits\":[{\"name\":\"%s\","
                   "\"requests\":1,\"reset\":\"daily\"}]}",
                   name);
    apiserver_put(RATE_LIMITS, "tools", "", spec);
}

/* Only node 0 has the setting, so each attack works on the others. */
static void
use_up_a_budget(struct mesh *m)
{
    apiserver_init(m);
    put_budget("all");
    cluster_start(m, TRUSTED);
    cluster_converge_within(m, 20 * SECOND);
    cluster_configure(m, ONLY_API);
    whole_restart(&m->nodes[0]);
    cluster_run(m, 5 * SECOND);
    cluster_converge_within(m, 20 * SECOND);
    expect(m, call(m, 1) == 200 && call(m, 0) == 429 && call(m, 2) == 429);
    cluster_run(m, 15 * SECOND); /* until all nodes have the charge, and not only the reservation */
}

static void
no_reset_clears_a_budget(struct mesh *m)
{
    use_up_a_budget(m);
    expect(m, post_reset(m, 0) == 409 && call(m, 0) == 429);
    expect(m, post_reset(m, 1) == 200 && call(m, 0) == 429);
    whole_restart(&m->nodes[0]); /* mesh.state has the record with the reset */
    cluster_run(m, 5 * SECOND);
    cluster_converge_within(m, 20 * SECOND);
    expect(m, call(m, 0) == 429 && call(m, 2) == 200);
    put_budget("renamed"); /* as the error suggests */
    cluster_converge_within(m, SECOND);
    cluster_run(m, SECOND);
    expect(m, call(m, 0) == 200);
    apiserver_fini();
}

/* The record keeps its length, like a usual update. Then no process remembers the former one. */
static void
a_lower_record_clears_nothing(struct mesh *m)
{
    static const char nothing[2 + 14 + 8 + 5 * 6] = { 0, 14, [23] = 1 };

    use_up_a_budget(m);
    process_put_own(m->nodes[1].process, BUDGETS_RECORD_KIND, "usage",
                    gs_slice(nothing, sizeof(nothing)));
    cluster_run(m, 30 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        node_kill(&m->nodes[i]);
    for (uint32_t i = 0; i < m->node_count; i++)
        node_start(&m->nodes[i]);
    cluster_run(m, 5 * SECOND);
    cluster_converge_within(m, 20 * SECOND);
    expect(m, call(m, 0) == 429);
    apiserver_fini();
}

static void
other_clocks_start_no_window(struct mesh *m)
{
    use_up_a_budget(m);
    spending_doubt_clock(process_spending(m->nodes[0].process), 0); /* as after its first day */
    machines.at[1].clock_ns = machines.at[2].clock_ns = DAY;
    cluster_run(m, 61 * SECOND);
    expect(m, call(m, 0) == 429 && call(m, 0) == 429); /* the first one would compare the clocks */
    expect(m, call(m, 1) == 200);
    machines.at[1].clock_ns = machines.at[2].clock_ns = 40 * DAY;
    cluster_run(m, 61 * SECOND);
    expect(m, accounts(m, 0) == 2); /* its own clock may be the wrong one */
    expect(m, call(m, 1) == 200 && accounts(m, 0) == 3);
    cluster_run(m, 61 * SECOND);
    expect(m, accounts(m, 0) == 2); /* otherwise invented windows would stay for years */
    machines.at[0].clock_ns = 2 * DAY;
    cluster_run(m, 61 * SECOND);
    expect(m, call(m, 0) == 200);
    apiserver_fini();
}

/* Node 0 cannot ask whose clock is right. So a stolen Node can use up later windows, too. */
static void
a_wrong_clock_loses_no_usage(struct mesh *m)
{
    use_up_a_budget(m);
    put_budget("own"); /* the charge of another node would return from that node's record */
    cluster_converge_within(m, SECOND);
    cluster_run(m, SECOND);
    expect(m, call(m, 0) == 200);
    for (uint32_t i = 1; i < m->node_count; i++)
        node_kill(&m->nodes[i]); /* otherwise they would keep a copy */
    machines.at[0].clock_ns = -DAY;
    cluster_run(m, 121 * SECOND);
    machines.at[0].clock_ns = 0;
    cluster_run(m, 61 * SECOND);
    expect(m, call(m, 0) == 429 && call(m, 0) == 429); /* the first one would compare the clocks */
    for (uint32_t i = 1; i < m->node_count; i++)
        node_start(&m->nodes[i]);
    cluster_converge_within(m, 20 * SECOND);
    apiserver_fini();
}

static uint32_t
calls_of_v2(struct mesh *m, uint32_t calls)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < calls; i++) {
        const struct call *c = ask(m, &(struct ask){ .node = &m->nodes[i % m->node_count] });

        expect(m, c->status == 200);
        count += c->arrived > 0 && c->arrivals[0].at->version == 2;
        cluster_run(m, 50 * MS);
    }
    return count;
}

static void
a_rollout_changes_weights(struct mesh *m)
{
    uint32_t count;

    apiserver_init(m);
    apiserver_put(RULES, "tools", "",
                  "\"spec\":{\"host\":" TOOLS ",\"subsets\":["
                  "{\"name\":\"v1\",\"labels\":{\"version\":\"v1\"}},"
                  "{\"name\":\"v2\",\"labels\":{\"version\":\"v2\"}}]}");
    apiserver_put(ROUTES, "tools", "",
                  "\"spec\":{\"hosts\":[" TOOLS "],\"http\":[{\"route\":["
                  "{\"destination\":{\"host\":" TOOLS ",\"subset\":\"v1\"},\"weight\":100},"
                  "{\"destination\":{\"host\":" TOOLS ",\"subset\":\"v2\"},\"weight\":0}]}]}");
    m->more_services = "root_namespace: shop\n"; /* for the DestinationRule */
    cluster_start(m, ONLY_API);
    cluster_converge_within(m, 20 * SECOND);
    cluster_run(m, 5 * SECOND);
    expect(m, calls_of_v2(m, 10) == 0);
    m->has_rollout = true;
    expect(m, apply(&m->nodes[1], "{ apiVersion: gossamer.dev/v1, kind: Rollout, metadata: { name: "
                                  "tools }, spec: { host: tools, to: v2, steps: [50], stepTime: "
                                  "10s } }") == 200);
    cluster_run(m, 2 * SECOND);
    count = calls_of_v2(m, 40);
    expect(m, count > 0 && count < 40);
    for (int i = 0; i < 30 && strcmp(process_rollout(m->nodes[0].process, NULL), "running") == 0;
         i++)
        (void)calls_of_v2(m, 40);
    cluster_run(m, 15 * SECOND);
    expect(m, calls_of_v2(m, 20) == 20);
    apiserver_fini();
}

static unsigned
post_policy(struct mesh *m, uint32_t node, const char *path)
{
    struct apply a = { NULL };

    operator_post(
        &a, &m->nodes[node], path,
        "{ apiVersion: security.istio.io/v1, kind: AuthorizationPolicy, metadata: { name: "
        "tools, namespace: shop }, spec: {} }");
    cluster_until(m, a.over);
    return a.status;
}

/* Only kubectl may change the policy, but its users need a preview, too. Node 0 refuses all
 * changes, and node 1 those of objects that Kubernetes has. */
static void
a_dry_run_previews_for_kubectl(struct mesh *m)
{
    apiserver_init(m);
    apiserver_put(POLICIES, "tools", "", "\"spec\":{\"rules\":[{}]}");
    m->more_services = "root_namespace: shop\n";
    cluster_start(m, TRUSTED);
    cluster_configure(m, ONLY_API);
    whole_restart(&m->nodes[0]);
    cluster_run(m, 5 * SECOND);
    cluster_converge_within(m, 20 * SECOND);
    expect(m, call(m, 0) == 200);
    for (uint32_t i = 0; i < 2; i++) {
        expect(m, post_policy(m, i, "/api/v1/apply?dry_run=true") == 200);
        expect(m, strstr(operator_response(), "only kubectl can really change") &&
                      strstr(operator_response(), "would have denied 1 call"));
        expect(m, post_policy(m, i, "/api/v1/delete?dry_run=true") == 200);
        expect(m, strstr(operator_response(), "\"preview\":{\"result\":\"allowed\""));
        expect(m, post_policy(m, i, "/api/v1/apply") == 409);
    }
    expect(m, call(m, 0) == 200);
    apiserver_fini();
}

#define ON(count)                                                                                  \
    .where = ONLY_EVERYWHERE, .seeds = 1, .setup = { WHOLE, .nodes = count, .instances = 2 }

const struct scenario_of_path api_only_scenarios[] = {
    { "api_only.no_reset_clears_a_budget", no_reset_clears_a_budget, ON(3) },
    { "api_only.a_lower_record_clears_nothing", a_lower_record_clears_nothing, ON(3) },
    { "api_only.other_clocks_start_no_window", other_clocks_start_no_window, ON(3) },
    { "api_only.a_wrong_clock_loses_no_usage", a_wrong_clock_loses_no_usage, ON(3) },
    { "api_only.a_rollout_changes_weights", a_rollout_changes_weights, ON(2) },
    { "api_only.a_dry_run_previews_for_kubectl", a_dry_run_previews_for_kubectl, ON(2) },
    { NULL },
};
