/* chaos.c - random faults in a mesh of five nodes, while clients and operators use all of them.
 * Afterwards all nodes must converge, and no acknowledged change may be lost. */
#include "tests/sim/node/ledger.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/flow.h"
#include "tests/sim/path/trouble.h"

#define SECONDS 60
#define REQUESTS 2500

static struct ledger ledger;
static struct apply splitting;

/* ---- faults that need a whole node ---- */

static void
kill_it(struct mesh *m, uint32_t node, bool on)
{
    bool runs = m->nodes[node].process;

    trouble_kill(m, node, on);
    if (on && runs)
        ledger_on_loss(&ledger, node, false);
}

static void
lose_disk(struct mesh *m, uint32_t node, bool on)
{
    if (on && m->nodes[node].process)
        node_kill(&m->nodes[node]);
    if (on) {
        disk_lose(&machines.at[node]);
        ledger_on_loss(&ledger, node, true);
    }
    if (!on && !m->nodes[node].process)
        node_start(&m->nodes[node]);
}

/* A power failure that truncates a state file. */
static void
tear_state(struct mesh *m, uint32_t node, bool on)
{
    static const char *const files[] = { "/var/lib/gossamer/mesh.state",
                                         "/var/lib/gossamer/node.state" };
    const char *path = files[gs_rng_below(&m->rng, GS_COUNT(files))];
    struct gs_slice whole;

    if (on && m->nodes[node].process)
        node_kill(&m->nodes[node]);
    whole = disk_get(&machines.at[node], path);
    if (on && whole.len > 0) {
        disk_put(&machines.at[node], path,
                 gs_slice_head(whole, gs_rng_below(&m->rng, (uint32_t)whole.len)));
        ledger_on_loss(&ledger, node, true);
    }
    if (!on && !m->nodes[node].process)
        node_start(&m->nodes[node]);
}

static void
reload(struct mesh *m, uint32_t node, bool on)
{
    m->instances[node + m->node_count].listed = !on;
    node_publish(&m->nodes[node]);
}

static void
split(struct mesh *m, uint32_t node, bool on)
{
    if (m->nodes[node].process && (splitting.over || !splitting.stream))
        apply_start(&splitting, &m->nodes[node], on ? whole_split(100, 0) : whole_split(50, 50));
}

static void
restart(struct mesh *m, uint32_t node, bool on)
{
    if (on && m->nodes[node].process)
        whole_restart(&m->nodes[node]);
}

static void
leave(struct mesh *m, uint32_t node, bool on)
{
    if (on && m->nodes[node].process)
        whole_leave(&m->nodes[node]);
}

static void
take_over(struct mesh *m, uint32_t node, bool on)
{
    if (on && m->nodes[node].process && !process_is_stopping(m->nodes[node].process))
        (void)whole_take_over(&m->nodes[node]);
}

static void
full_disk(struct mesh *m, uint32_t node, bool on)
{
    (void)m;
    machines.at[node].disk_full = on;
}

static void
shift_clock(struct mesh *m, uint32_t node, bool on)
{
    int64_t most_ms = 20000;

    machines.at[node].clock_ns =
        on ? ((int64_t)gs_rng_below(&m->rng, (uint32_t)most_ms) - most_ms / 2) * (int64_t)MS : 0;
}

static void
lossy_network(struct mesh *m, uint32_t node, bool on)
{
    (void)node;
    machines.loss_ppm = on ? gs_rng_below(&m->rng, 300000) : 0;
    machines.twice_ppm = on ? 10000 : 0;
}

static const struct trouble troubles[] = {
    { "kill", kill_it, 5000 },
    { "lose disk", lose_disk, 5000 },
    { "tear state", tear_state, 5000 },
    { "reload", reload, 5000 },
    { "split", split, 5000 },
    { "restart", restart, 5000 },
    { "leave", leave, 5000 },
    { "take over", take_over, 1000 },
    { "full disk", full_disk, 5000 },
    { "clock", shift_clock, 20000 },
    { "loss", lossy_network, 5000 },
    { "hang", trouble_hang, 3000 },
    { "instances", trouble_instances_hang, 2000 },
    { "cut both", trouble_cut_both, 20000 },
    { "cut one", trouble_cut_one_way, 5000 },
    { "cut off", trouble_cut_off, 10000 },
    { "refuse", trouble_refuse, 5000 },
    { "black hole", trouble_black_hole, 5000 },
    { "bad mood", trouble_bad_mood, 10000 },
    { "slow", trouble_slow_network, 5000 },
};

static void
chaos(struct mesh *m)
{
    struct load l = { m, ask_anything, REQUESTS, SECOND };

    ledger = (struct ledger){ NULL };
    splitting = (struct apply){ NULL };
    machines.split_ppm = 100000;
    machines.jitter_ns = MS;
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(50, 50)) == 200);
    ledger_start(&ledger, m);
    troubles_strike(m, troubles, GS_COUNT(troubles), troubles_load(&l, SECONDS * SECOND));
    /* A node that has lost its disk refuses to start while the new one is full. */
    for (struct node *n = m->nodes; n < m->nodes + m->node_count; n++) {
        if (!n->process)
            node_start(n);
    }
    converge_within(m, 30 * SECOND);
    calls_wait(&l);
    expect(m, flows_wait(m) >= m->flow_count / 4);
    ledger_end(&ledger);
    troubles_are_over(m);
}

const struct scenario_of_path whole_chaos_scenarios[] = {
    { "node.chaos", chaos, .where = ONLY_EVERYWHERE, .seeds = 4,
      .setup = { WHOLE, .nodes = 5, .instances = 10, .mostly_tls = true,
                 .timeouts = { .response_ms = 2000 } } },
    { "node.chaos_with_tcp", chaos, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 5, .instances = 10, .mostly_tls = true, .protocol = WORKLOAD_TCP,
                 .greets = true } },
    { "node.chaos_with_detection", chaos, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 5, .instances = 10, .mostly_tls = true,
                 .timeouts = { .response_ms = 2000 }, .protocol = WORKLOAD_AUTO } },
    { "node.chaos_with_http2", chaos, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 5, .instances = 10, .mostly_tls = true, .clients = MIXED_CLIENTS,
                 .timeouts = { .response_ms = 2000 }, .protocol = WORKLOAD_GRPC } },
    { NULL },
};
