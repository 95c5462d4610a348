/* rollouts.c - rollouts in a mesh of five nodes. Each node has one instance of each version, unless
 * a scenario removes some. */
#include "tests/sim/node/rollouts.h"

#include <signal.h>
#include <stdio.h>

#include <gossamer/policy.h>
#include <gossamer/limits/http.h>

#include "tests/sim/node/gossip_sim.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/agents.h"
#include "tests/sim/path/trouble.h"

#define ADOPT_NS (100 * MS) /* from a record to the workers */

/* ---- traffic, and the oracle for requests after a rollback ---- */

static struct traffic {
    struct mesh *mesh;
    uint64_t generation; /* ends the requests of an earlier start */
    unsigned nodes;      /* that send */
    uint32_t turn;
    bool calls_tool;
    bool is_impatient;           /* all callers leave early, instead of every third one */
    const void *heard_by[NODES]; /* the process that knows of the rollback */
    uint64_t heard_ns[NODES];
    struct call *late[8192]; /* sent by such a process */
    size_t late_count;
} traffic;

static bool
is_in(const struct node *n, const char *state)
{
    return n->process && strcmp(process_rollout(n->process, NULL), state) == 0;
}

bool
are_all(const struct mesh *m, unsigned nodes, const char *state)
{
    for (uint32_t i = 0; i < NODES; i++) {
        if (nodes >> i & 1 && !is_in(&m->nodes[i], state))
            return false;
    }
    return true;
}

static void
send_next(void *arg, uint64_t generation)
{
    struct traffic *t = arg;
    uint32_t i = t->turn++ % NODES;
    struct ask a = { NULL };
    struct node *n;
    struct call *c;

    if (generation != t->generation)
        return;
    machines_at(machines.now_ns + 25 * MS, send_next, t, generation);
    n = &t->mesh->nodes[i];
    if (!is_in(n, "rolled-back") || t->heard_by[i] != n->process) {
        t->heard_by[i] = is_in(n, "rolled-back") ? n->process : NULL;
        t->heard_ns[i] = machines.now_ns;
    }
    if (!n->process || !(t->nodes >> i & 1))
        return;
    if (t->calls_tool)
        a = (struct ask){ "POST", .fields = MCP_FIELDS, .text = MCP_CALL("add") };
    a.node = n;
    a.leaves_ms = t->is_impatient || t->turn % 3 == 0 ? 700 : 30000;
    c = ask_start(t->mesh, &a);
    if (machines.now_ns > t->heard_ns[i] + ADOPT_NS && t->late_count < GS_COUNT(t->late))
        t->late[t->late_count++] = c;
}

void
start_traffic(struct mesh *m, unsigned nodes)
{
    traffic = (struct traffic){ m, traffic.generation + 1, nodes };
    send_next(&traffic, traffic.generation);
}

void
stop_traffic(struct mesh *m)
{
    traffic.generation++;
    mesh_until(m, m->calls_open == 0);
    for (size_t i = 0; i < traffic.late_count; i++) {
        for (uint32_t k = 0; k < traffic.late[i]->arrived; k++)
            expect(m, traffic.late[i]->arrivals[k].at->version == 1);
    }
}

void
expect_version(struct mesh *m, uint32_t version)
{
    struct apply a = { NULL };

    for (int round = 0; round < 2; round++) {
        mesh_run(m, 15 * SECOND);
        converge_within(m, 30 * SECOND);
        for (uint32_t i = 0; i < 20 * NODES; i++) {
            const struct call *c = ask(m, &(struct ask){ .node = &m->nodes[i % NODES] });

            expect(m, c->status == 200 && c->arrivals[0].at->version == version);
        }
        operator_post(&a, &m->nodes[0], "/api/v1/delete", ROLLOUT("tools", ""));
        mesh_until(m, a.over);
    }
}

/* ---- steps of the scenarios ---- */

void
set_mood(struct mesh *m, uint32_t version, const char *mood)
{
    for (uint32_t i = 0; i < m->instance_count; i++) {
        if (m->instances[i].version == version)
            instance_mood(&m->instances[i], mood);
    }
}

void
keep_instances(struct mesh *m, uint32_t version, unsigned nodes)
{
    for (uint32_t i = 0; i < m->instance_count; i++) {
        if (m->instances[i].version == version)
            m->instances[i].listed = nodes >> m->instances[i].machine->index & 1;
    }
    mesh_publish(m);
}

void
start_rollout(struct mesh *m, const char *manifest)
{
    converge_within(m, 10 * SECOND);
    m->has_rollout = true;
    expect(m, apply(&m->nodes[gs_rng_below(&m->rng, NODES)], manifest) == 200);
    mesh_until(m, are_all(m, ALL, "running"));
}

unsigned
post(struct mesh *m, uint32_t node, const char *path, const char *body)
{
    struct apply a = { NULL };

    operator_post(&a, &m->nodes[node], path, body);
    mesh_until(m, a.over);
    return a.status;
}

static void
partition(unsigned side, bool on)
{
    for (uint32_t i = 0; i < NODES * NODES; i++) {
        if ((side >> i / NODES & 1) != (side >> i % NODES & 1))
            machines_cut(&machines.at[i / NODES], &machines.at[i % NODES], on);
    }
}

static uint32_t
decider_of(struct mesh *m)
{
    const char *name;

    mesh_run(m, 3 * SECOND);
    name = strstr(operator_get(&m->nodes[0], "/api/v1/rollouts"), "\"decider\":\"n");
    expect(m, name);
    return name ? (uint32_t)(name[12] - '0') : 0;
}

/* ---- scenarios ---- */

static void
harm_is_rolled_back(struct mesh *m)
{
    static const char *const moods[] = {
        "503", "reset", "hang", "dribble:1000", "404", "late:400"
    };

    converge_within(m, 10 * SECOND);
    keep_instances(m, 2, 0x10); /* so that each failure is reported by another node */
    for (size_t i = 0; i < GS_COUNT(moods); i++) {
        start_rollout(m, i % 2 == 0 ? ROLLOUT("tools", ", from: v1")
                                    : ROLLOUT("tools", ", maxLatency: 300ms"));
        expect(m, COMMAND(m, 0, "pause") == 200);
        set_mood(m, 2, moods[i]);
        start_traffic(m, 0x0f);
        mesh_until(m, are_all(m, ALL, "rolled-back"));
        mesh_run(m, SECOND);
        stop_traffic(m);
        expect(m, traffic.late_count > 0);
        set_mood(m, 2, "ok");
    }
    expect_version(m, 1);
}

/* Every response has the status 200. Errors that both versions report are the callers' own. */
static void
a_broken_tool_is_rolled_back(struct mesh *m)
{
    static const struct {
        const char *stable, *canary, *state;
    } cases[] = { { "tool_result", "tool_error", "rolled-back" },
                  { "tool_result", "rpc_error", "rolled-back" },
                  { "tool_error", "tool_error", "running" } };

    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        set_mood(m, 1, cases[i].stable);
        set_mood(m, 2, cases[i].canary);
        start_rollout(m, i % 2 == 0 ? ROLLOUT("tools", ", from: v1") : ROLLOUT("tools", ""));
        start_traffic(m, ALL);
        traffic.calls_tool = true;
        mesh_run(m, 15 * SECOND);
        expect(m, are_all(m, ALL, cases[i].state));
        stop_traffic(m);
    }
}

/* The canary sends its 200 at once, but no result. Its callers leave before it seems to hang. */
static void
a_hanging_tool_is_rolled_back(struct mesh *m)
{
    set_mood(m, 1, "tool_result");
    set_mood(m, 2, "no_token:200");
    start_rollout(m, ROLLOUT("tools", ""));
    start_traffic(m, ALL);
    traffic.calls_tool = traffic.is_impatient = true;
    mesh_until(m, are_all(m, ALL, "rolled-back"));
    stop_traffic(m);
}

/* Every 50 ms, a node starts a task and polls it a few times. The last poll gets the mood of the
 * instance; for the canary, it comes v2_takes tasks later. Returns whether the rollout is rolled
 * back within its first step. */
static bool
polled_tasks_roll_back(struct mesh *m, const char *rollout, uint32_t v2_takes)
{
    struct task tasks[160];

    start_rollout(m, rollout);
    for (uint32_t i = 0; i < GS_COUNT(tasks) && !are_all(m, ALL, "rolled-back"); i++) {
        struct ask a = { .how = WORKS, .node = &m->nodes[i % NODES] };

        tasks[i] = start_task(m, a);
        for (int k = 0; k < 4; k++)
            expect(m, went_straight_to(poll_task(m, &tasks[i], a), tasks[i].at));
        a.how = NULL;
        if (tasks[i].at->version == 1 || v2_takes == 0)
            (void)poll_task(m, &tasks[i], a);
        if (v2_takes > 0 && i >= v2_takes && tasks[i - v2_takes].at->version == 2)
            (void)poll_task(m, &tasks[i - v2_takes], a);
        mesh_run(m, 50 * MS);
    }
    return are_all(m, ALL, "rolled-back");
}

/* Five of six responses of the canary are good, but each of its tasks fails. */
static void
polled_tasks_that_fail_are_rolled_back(struct mesh *m)
{
    set_mood(m, 1, COMPLETES);
    set_mood(m, 2, FAILS);
    expect(m, polled_tasks_roll_back(m, ROLLOUT("tools", ""), 0));
}

/* Each response comes at once, but a task of the canary takes a second. */
static void
polled_tasks_that_are_slow_are_rolled_back(struct mesh *m)
{
    set_mood(m, 1, COMPLETES);
    set_mood(m, 2, COMPLETES);
    expect(m, polled_tasks_roll_back(m, ROLLOUT("tools", ", maxLatency: 500ms"), 4 * NODES));
}

static void
an_unhealthy_canary_fails_no_request(struct mesh *m)
{
    start_rollout(m, ROLLOUT("tools", ""));
    for (uint32_t i = NODES; i < m->instance_count; i++)
        instance_listen(&m->instances[i], false);
    mesh_run(m, 3 * SECOND);
    expect(m, count_of(m, 100, 200) == 100);
    mesh_until(m, are_all(m, ALL, "rolled-back"));
}

static void
a_canary_keeps_crashing(struct mesh *m)
{
    start_rollout(m, ROLLOUT("tools", ""));
    for (int round = 0; round < 8; round++) {
        for (uint32_t i = NODES; i < m->instance_count; i++)
            instance_listen(&m->instances[i], round % 2 == 1);
        mesh_run(m, round % 2 == 1 ? 3 * SECOND : 7 * SECOND);
    }
    expect(m, are_all(m, ALL, "rolled-back"));
}

static void
the_stable_version_dies(struct mesh *m)
{
    start_rollout(m, ROLLOUT("tools", ""));
    keep_instances(m, 1, 0);
    mesh_run(m, 20 * SECOND);
    expect(m, count_of(m, 100, 200) == 100);
    expect(m, COMMAND(m, 0, "abort") == 422 && are_all(m, ALL, "running"));
}

/* Neither a new label nor deleting the Rollout brings the canary back. */
static void
an_abort_lasts(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(90, 10)) == 200);
    start_rollout(m, ROLLOUT("tools", ""));
    expect(m, COMMAND(m, 0, "abort") == 200);
    expect(m, apply(&m->nodes[0], ROLLOUT("tools, labels: { team: ai }", "")) == 200);
    expect(m, are_all(m, ALL, "rolled-back"));
    expect(m, post(m, 0, "/api/v1/delete", ROLLOUT("tools", "")) == 200);
    expect_version(m, 1);
}

/* A job applies the same files on one node after the other, before and after the promotion. */
static void
a_sync_undoes_nothing(struct mesh *m)
{
    const char *route = m->setup.seed % 2 ? whole_split(90, 10) : whole_split(100, 0);

    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], route) == 200);
    start_rollout(m, ROLLOUT("tools", ""));
    start_traffic(m, ALL);
    for (uint32_t i = 0; i < 40; i++) {
        expect(m, apply(&m->nodes[i % NODES], route) == 200);
        expect(m, apply(&m->nodes[i % NODES], ROLLOUT("tools", "")) == 200);
        mesh_run(m, SECOND);
    }
    stop_traffic(m);
    expect(m, are_all(m, ALL, "promoted"));
    whole_restart(&m->nodes[1]);
    expect_version(m, 2);
    expect(m, apply(&m->nodes[2], whole_split(0, 100)) == 200);
    expect(m, apply(&m->nodes[3], whole_split(100, 0)) == 200);
    expect_version(m, 1);
}

/* The first rule gets all requests here, and does not have the canary. */
static void
other_rules_take_part(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(90, 10)) == 200);
    expect(m, apply(&m->nodes[0],
                    "apiVersion: networking.istio.io/v1\nkind: VirtualService\n"
                    "metadata: { name: tools }\nspec:\n  hosts: [tools]\n  http:\n"
                    "  - match: [{ method: { exact: GET } }]\n"
                    "    route: [{ destination: &v1 { host: tools, subset: v1 } }]\n"
                    "  - { match: [{ headers: { old: {} } }], route: [{ destination: *v1 }] }\n"
                    "  - route:\n    - { destination: *v1, weight: 90 }\n"
                    "    - { destination: { host: tools, subset: v2 }, weight: 10 }\n") == 200);
    start_rollout(m, ROLLOUT("tools", ""));
    start_traffic(m, ALL);
    mesh_run(m, 40 * SECOND);
    stop_traffic(m);
    expect(m, are_all(m, ALL, "promoted"));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/rollouts"), "default/tools http[1]"));
    expect_version(m, 2);
}

static void
only_its_own_namespace(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], "apiVersion: gossamer.dev/v1\nkind: Rollout\n"
                                  "metadata: { name: x, namespace: other }\n"
                                  "spec: { host: tools.default, to: v2 }\n") == 422);
}

/* The store has room for the route or for the decision, but not for both. */
static void
a_promotion_waits_for_room(struct mesh *m)
{
    start_rollout(m, ROLLOUT("tools", ""));
    gossip_sim_refused_kind = POLICY_VIRTUAL_SERVICE;
    start_traffic(m, ALL);
    mesh_run(m, 45 * SECOND);
    stop_traffic(m);
    gossip_sim_refused_kind = POLICY_ROLLOUT_DECISION;
    mesh_run(m, 3 * SECOND);
    expect(m, are_all(m, ALL, "running"));
    gossip_sim_refused_kind = 0;
    mesh_run(m, 3 * SECOND);
    expect(m, are_all(m, ALL, "promoted"));
    expect_version(m, 2);
}

static void
half_a_promotion_is_reported(struct mesh *m)
{
    start_rollout(m, ROLLOUT("tools", ""));
    gossip_sim_refused_kind = POLICY_ROLLOUT_DECISION;
    expect(m, COMMAND(m, 0, "promote") == 422 && strstr(operator_response(), "only a part"));
    gossip_sim_refused_kind = 0;
}

/* It never promotes for lack of data. The counts survive the deciding node, and a take-over. */
static void
the_decider_dies(struct mesh *m)
{
    uint32_t dead, percent = 0;

    start_rollout(m, ROLLOUT("tools", ""));
    mesh_run(m, 60 * SECOND);
    expect(m, strstr(operator_get(&m->nodes[1], "/api/v1/rollouts"), "not enough traffic"));
    dead = decider_of(m);
    start_traffic(m, ALL & ~(1u << dead));
    mesh_run(m, 10 * SECOND); /* 64 of the 100 requests */
    stop_traffic(m);
    node_kill(&m->nodes[dead]);
    for (uint32_t i = 0; i < NODES; i++) {
        if (i != dead)
            (void)whole_take_over(&m->nodes[i]);
        mesh_run(m, 3 * SECOND);
    }
    start_traffic(m, ALL);
    mesh_run(m, 12 * SECOND);
    (void)process_rollout(m->nodes[(dead + 1) % NODES].process, &percent);
    expect(m, percent == 50);
    mesh_until(m, are_all(m, ALL & ~(1u << dead), "promoted"));
    stop_traffic(m);
    node_start(&m->nodes[dead]);
    expect_version(m, 2);
}

/* For longer than it takes to withdraw the endpoints of a lost node. */
static void
the_canary_is_cut_off(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    keep_instances(m, 2, 0x10);
    start_rollout(m, ROLLOUT("tools", ""));
    start_traffic(m, ALL);
    mesh_run(m, 2 * SECOND);
    partition(0x10, true);
    mesh_run(m, 30 * SECOND);
    stop_traffic(m);
    mesh_run(m, 650 * SECOND);
    expect(m, count_of(m, 100, 200) == 100);
    expect(m, are_all(m, ALL, "running"));
    partition(0x10, false);
    converge_within(m, 60 * SECOND);
    start_traffic(m, ALL);
    mesh_until(m, are_all(m, ALL, "promoted"));
    stop_traffic(m);
}

/* The oracle `killed` applies. */
static void
the_only_canary_is_killed(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    keep_instances(m, 2, 0x10);
    start_rollout(m, ROLLOUT("tools", ""));
    set_mood(m, 1, "late:300");
    set_mood(m, 2, "late:300");
    m->only_kills = true;
    start_traffic(m, 0x0f);
    mesh_run(m, 3 * SECOND);
    node_kill(&m->nodes[4]);
    mesh_run(m, 20 * SECOND);
    stop_traffic(m);
    expect(m, are_all(m, 0x0f, "running"));
}

static void
an_outage_of_both_versions(struct mesh *m)
{
    start_rollout(m, ROLLOUT("tools", ""));
    expect(m, COMMAND(m, 0, "pause") == 200);
    start_traffic(m, ALL);
    for (int i = 0; i < 3; i++) {
        mesh_run(m, 5 * SECOND);
        set_mood(m, 1, i == 1 ? "hang" : "503");
        set_mood(m, 2, i == 1 ? "hang" : "503");
        mesh_run(m, 8 * SECOND);
        set_mood(m, 1, "ok");
        set_mood(m, 2, "ok");
    }
    mesh_run(m, 40 * SECOND);
    expect(m, COMMAND(m, 1, "resume") == 200);
    mesh_until(m, are_all(m, ALL, "promoted"));
    stop_traffic(m);
}

static void
promote_and_abort_at_once(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], m->setup.seed % 2 ? whole_split(90, 10) : whole_split(100, 0)) ==
                  200);
    start_rollout(m, ROLLOUT("tools", ""));
    partition(0x03, true);
    expect(m, COMMAND(m, 0, "abort") == 200);
    expect(m, COMMAND(m, 4, "promote") == 200);
    mesh_run(m, 10 * SECOND);
}

static void
a_rollback_wins(struct mesh *m)
{
    promote_and_abort_at_once(m);
    start_traffic(m, ALL);
    partition(0x03, false);
    mesh_until(m, are_all(m, ALL, "rolled-back"));
    mesh_run(m, 5 * SECOND);
    stop_traffic(m);
    expect_version(m, 1);
}

static void
the_old_version_is_gone(struct mesh *m)
{
    promote_and_abort_at_once(m);
    keep_instances(m, 1, 0);
    mesh_run(m, 5 * SECOND);
    partition(0x03, false);
    mesh_until(m, process_policy(m->nodes[0].process) == process_policy(m->nodes[4].process));
    for (int i = 0; i < 20; i++)
        expect(m, ask(m, &(struct ask){ .node = &m->nodes[4] })->status == 200);
    mesh_until(m, are_all(m, ALL, "promoted"));
    expect_version(m, 2);
}

static void
an_operator_changes_the_weights(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(90, 10)) == 200);
    start_rollout(m, ROLLOUT("tools", ""));
    expect(m, apply(&m->nodes[1], whole_split(90, 10)) == 200); /* no change */
    mesh_run(m, 10 * SECOND);
    expect(m, are_all(m, ALL, "running"));
    expect(m, apply(&m->nodes[2], whole_split(0, 100)) == 200);
    for (int i = 0; i < 20; i++)
        expect(m, get(m)->arrivals[0].at->version == 2);
    mesh_until(m, are_all(m, ALL, "ended"));
    expect_version(m, 2);
    mesh_run(m, 630 * SECOND);
    expect(m, !strstr(operator_get(&m->nodes[0], "/api/v1/objects?kind=rd"), "RolloutDecision"));
}

static void
two_start_at_once(struct mesh *m)
{
    const char *status;

    converge_within(m, 10 * SECOND);
    partition(0x03, true);
    expect(m, post(m, 0, "/api/v1/apply?wait=0s", ROLLOUT("first", "")) == 200);
    expect(m, post(m, 4, "/api/v1/apply?wait=0s", ROLLOUT("tools", "")) == 200);
    mesh_until(m, are_all(m, 0x1c, "running") && are_all(m, 0x03, "pending"));
    partition(0x03, false);
    mesh_run(m, 30 * SECOND);
    status = operator_get(&m->nodes[0], "/api/v1/rollouts");
    expect(m, strstr(status, "\"refused\"") && are_all(m, ALL, "running"));
}

/* ---- 1,000 requests a second ---- */

/* Returns how many of them fail. */
static unsigned
flood(struct mesh *m, unsigned seconds)
{
    static struct call *calls[4000];
    unsigned failed = 0;

    GS_ASSERT(seconds * 1000 <= GS_COUNT(calls));
    for (unsigned i = 0; i < seconds * 1000; i++) {
        calls[i] =
            ask_start(m, &(struct ask){ .node = &m->nodes[i % m->node_count], .leaves_ms = 20000 });
        mesh_run(m, MS);
    }
    mesh_until(m, m->calls_open == 0);
    for (unsigned i = 0; i < seconds * 1000; i++)
        failed += calls[i]->status != 200;
    return failed;
}

static void
start_flood(struct mesh *m)
{
    static const unsigned percents[] = { 5, 50, 99, 25 };
    char text[256];

    (void)snprintf(text, sizeof(text),
                   "apiVersion: gossamer.dev/v1\nkind: Rollout\nmetadata: { name: tools }\n"
                   "spec: { host: tools, to: v2, steps: [%u] }\n",
                   percents[m->setup.seed % GS_COUNT(percents)]);
    start_rollout(m, text);
    mesh_run(m, gs_rng_below(&m->rng, 2000) * MS); /* any time between two looks of the judge */
    expect(m, flood(m, 1) == 0);
}

static void
expect_few_failures(struct mesh *m, const char *mood)
{
    start_flood(m);
    set_mood(m, 2, mood);
    expect(m, flood(m, 4) <= 100);
    expect(m, are_all(m, ALL, "rolled-back"));
}

static void
a_broken_canary_costs_little(struct mesh *m)
{
    expect_few_failures(m, "500");
}

static void
a_hanging_canary_costs_little(struct mesh *m)
{
    expect_few_failures(m, "hang");
}

static void
a_refusing_canary_costs_little(struct mesh *m)
{
    expect_few_failures(m, "404");
}

/* The brake must outlast the pauses between calls. The first failure at its 1 % is the last. */
static void
a_broken_canary_costs_little_with_rare_calls(struct mesh *m)
{
    unsigned failed = 0;

    start_rollout(m, "apiVersion: gossamer.dev/v1\nkind: Rollout\nmetadata: { name: tools }\n"
                     "spec: { host: tools, to: v2, steps: [50] }\n");
    set_mood(m, 2, "500");
    for (unsigned i = 0; i < 900 && !are_all(m, ALL, "rolled-back"); i++) {
        failed += ask(m, &(struct ask){ .node = &m->nodes[0] })->status != 200;
        mesh_run(m, failed < 3 || i % 20 == 0 ? 5 * SECOND : 0);
        mesh_run(m, failed > 3 ? 5 * SECOND : 0);
    }
    expect(m, failed <= 6 && are_all(m, ALL, "rolled-back"));
}

/* A policy denies the callers of the canary, on their own node and on others. */
static void
refusals_count_for_no_version(struct mesh *m)
{
    start_rollout(m, ROLLOUT("tools", ""));
    expect(m, apply(&m->nodes[0], "{ apiVersion: security.istio.io/v1, kind: AuthorizationPolicy, "
                                  "metadata: { name: none }, "
                                  "spec: { selector: { matchLabels: { version: v2 } } } }") == 200);
    for (int i = 0; i < 1000; i++)
        (void)ask(m, &(struct ask){ .node = &m->nodes[i % NODES] });
    mesh_run(m, 15 * SECOND);
    expect(m, node_stat(&m->nodes[0]).refused > 20 && are_all(m, ALL, "running"));
}

static void
too_many_fields_count_for_no_version(struct mesh *m)
{
    char fields[1024] = "";

    for (size_t i = 0; i < HEAD_FIELDS_USUAL; i++)
        memcpy(fields + 6 * i, "x: 1\r\n", 7);
    start_rollout(m, ROLLOUT("tools", ""));
    set_mood(m, 2, "reset");
    for (int i = 0; i < 150; i++)
        (void)ask(m, &(struct ask){ .node = &m->nodes[i % NODES], .fields = fields });
    mesh_run(m, 5 * SECOND);
    expect(m, are_all(m, ALL, "running"));
}

static void
the_brake_blames_no_common_outage(struct mesh *m)
{
    static const char *const moods[] = { "late:3000", "500", "404" };

    start_flood(m);
    set_mood(m, 1, moods[m->setup.seed % GS_COUNT(moods)]);
    set_mood(m, 2, moods[m->setup.seed % GS_COUNT(moods)]);
    (void)flood(m, 2);
    set_mood(m, 1, "ok");
    set_mood(m, 2, "ok");
    expect(m, flood(m, 3) == 0);
    mesh_run(m, 200 * SECOND);
    /* By chance, the canary seems worse in one run of 40. Without traffic, the step then waits. */
    expect(m, are_all(m, ALL, "promoted") ||
                  (are_all(m, ALL, "running") &&
                   strstr(operator_get(&m->nodes[0], "/api/v1/rollouts"), "needs more data")));
}

/* ---- random faults ---- */

static void
split_mesh(struct mesh *m, uint32_t node, bool on)
{
    (void)m;
    partition(1u << node | 1u << (node + 1) % NODES, on);
}

static void
reload(struct mesh *m, uint32_t node, bool on)
{
    if (on && m->nodes[node].process)
        whole_signal(&m->nodes[node], SIGHUP);
}

static void
take_over(struct mesh *m, uint32_t node, bool on)
{
    if (on && m->nodes[node].process && !process_is_stopping(m->nodes[node].process))
        (void)whole_take_over(&m->nodes[node]);
}

static void
restart(struct mesh *m, uint32_t node, bool on)
{
    if (on && m->nodes[node].process)
        whole_restart(&m->nodes[node]);
}

static void
jump_clock(struct mesh *m, uint32_t node, bool on)
{
    int64_t most_s = gs_rng_below(&m->rng, 4) == 0 ? 7200 : 20;

    machines.at[node].clock_ns =
        on ? ((int64_t)gs_rng_below(&m->rng, (uint32_t)most_s) - most_s / 2) * (int64_t)SECOND : 0;
}

static void
chaos(struct mesh *m)
{
    static const struct trouble troubles[] = {
        { "kill", trouble_kill, 8000 },       { "partition", split_mesh, 15000 },
        { "cut off", trouble_cut_off, 9000 }, { "cut one", trouble_cut_one_way, 5000 },
        { "hang", trouble_hang, 3000 },       { "reload", reload, 5000 },
        { "take over", take_over, 5000 },     { "restart", restart, 10000 },
        { "clock", jump_clock, 10000 },
    };
    static const char *const moods[] = { "ok", "503", "ok", "reset", "ok", "hang" };
    const char *mood = moods[m->setup.seed % GS_COUNT(moods)];
    bool is_good = strcmp(mood, "ok") == 0;

    converge_within(m, 10 * SECOND);
    keep_instances(m, 2, 1 + gs_rng_below(&m->rng, ALL));
    keep_instances(m, 1, 1 + gs_rng_below(&m->rng, ALL));
    start_rollout(m, ROLLOUT("tools", ""));
    start_traffic(m, ALL);
    troubles_strike(m, troubles, GS_COUNT(troubles), gs_rng_below(&m->rng, 12) * SECOND);
    set_mood(m, 2, mood);
    troubles_strike(m, troubles, GS_COUNT(troubles), 40 * SECOND);
    converge_within(m, 60 * SECOND);
    mesh_until(m, are_all(m, ALL, "promoted") || are_all(m, ALL, "rolled-back"));
    mesh_run(m, SECOND);
    stop_traffic(m);
    expect(m, are_all(m, ALL, is_good ? "promoted" : "rolled-back"));
    set_mood(m, 2, "ok");
    expect_version(m, is_good ? 2 : 1);
}

const struct scenario_of_path rollout_scenarios[] = {
    { "rollout.harm_is_rolled_back", harm_is_rolled_back, FIVE },
    { "rollout.harm_with_http2", harm_is_rolled_back, FIVE, .setup.protocol = WORKLOAD_HTTP2 },
    { "rollout.a_broken_tool_is_rolled_back", a_broken_tool_is_rolled_back, FIVE },
    { "rollout.a_hanging_tool_is_rolled_back", a_hanging_tool_is_rolled_back, FIVE },
    { "rollout.polled_tasks_that_fail_are_rolled_back", polled_tasks_that_fail_are_rolled_back,
      FIVE },
    { "rollout.polled_tasks_that_are_slow_are_rolled_back",
      polled_tasks_that_are_slow_are_rolled_back, FIVE },
    { "rollout.an_unhealthy_canary_fails_no_request", an_unhealthy_canary_fails_no_request, FIVE },
    { "rollout.a_canary_keeps_crashing", a_canary_keeps_crashing, FIVE },
    { "rollout.the_stable_version_dies", the_stable_version_dies, FIVE },
    { "rollout.an_abort_lasts", an_abort_lasts, FIVE },
    { "rollout.a_sync_undoes_nothing", a_sync_undoes_nothing, FIVE },
    { "rollout.other_rules_take_part", other_rules_take_part, FIVE },
    { "rollout.only_its_own_namespace", only_its_own_namespace, FIVE },
    { "rollout.a_promotion_waits_for_room", a_promotion_waits_for_room, FIVE },
    { "rollout.half_a_promotion_is_reported", half_a_promotion_is_reported, FIVE },
    { "rollout.the_decider_dies", the_decider_dies, FIVE },
    { "rollout.the_canary_is_cut_off", the_canary_is_cut_off, FIVE },
    { "rollout.the_only_canary_is_killed", the_only_canary_is_killed, FIVE },
    { "rollout.an_outage_of_both_versions", an_outage_of_both_versions, FIVE },
    { "rollout.a_rollback_wins", a_rollback_wins, FIVE, .seeds = 2 },
    { "rollout.the_old_version_is_gone", the_old_version_is_gone, FIVE },
    { "rollout.an_operator_changes_the_weights", an_operator_changes_the_weights, FIVE },
    { "rollout.two_start_at_once", two_start_at_once, FIVE },
    { "rollout.a_broken_canary_costs_little", a_broken_canary_costs_little, FIVE, .seeds = 2 },
    { "rollout.a_broken_canary_with_20_callers", a_broken_canary_costs_little,
      .where = ONLY_EVERYWHERE, .setup = { WHOLE, .nodes = 20, .instances = 2 * NODES } },
    { "rollout.a_hanging_canary_costs_little", a_hanging_canary_costs_little, FIVE },
    { "rollout.a_refusing_canary_costs_little", a_refusing_canary_costs_little, FIVE },
    { "rollout.a_broken_canary_costs_little_with_rare_calls",
      a_broken_canary_costs_little_with_rare_calls, FIVE },
    { "rollout.refusals_count_for_no_version", refusals_count_for_no_version, FIVE },
    { "rollout.too_many_fields_count_for_no_version", too_many_fields_count_for_no_version, FIVE },
    { "rollout.the_brake_blames_no_common_outage", the_brake_blames_no_common_outage, FIVE,
      .seeds = 3 },
    { "rollout.chaos", chaos, FIVE, .seeds = 2 },
    { NULL },
};
