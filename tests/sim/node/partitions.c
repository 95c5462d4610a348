/* partitions.c - packets between nodes vanish without an error. Node 0 has healthy instances of its
 * own, so none of its requests may fail or hang (ask_for() checks both). */
#include "tests/sim/node/whole.h"
#include "tests/sim/path/end.h"
#include "tests/sim/path/trouble.h"

/* ---- kinds of partitions ---- */

static void
cable_pulled(struct mesh *m, bool on)
{
    trouble_cut_off(m, 0, on);
}

static void
nothing_leaves(struct mesh *m, bool on)
{
    for (uint32_t i = 1; i < m->node_count; i++)
        machines_cut(&machines.at[0], &machines.at[i], on);
}

static void
nothing_arrives(struct mesh *m, bool on)
{
    for (uint32_t i = 1; i < m->node_count; i++)
        machines_cut(&machines.at[i], &machines.at[0], on);
}

static void
other_cable_pulled(struct mesh *m, bool on)
{
    trouble_cut_off(m, 1, on);
}

/* Gossip detects nothing, because the other nodes still reach both. */
static void
one_path_lost(struct mesh *m, bool on)
{
    trouble_cut_both(m, 0, on);
}

static void
other_node_hangs(struct mesh *m, bool on)
{
    trouble_hang(m, 1, on);
}

static void
firewall_restarts(struct mesh *m, bool on)
{
    if (on)
        ends_strand(m->nodes[0].machine);
}

static void (*const partitions[])(struct mesh *m, bool on) = {
    cable_pulled,  nothing_leaves,   nothing_arrives,   other_cable_pulled,
    one_path_lost, other_node_hangs, firewall_restarts,
};

/* ---- scenarios ---- */

static void
try_all_partitions(struct mesh *m, uint64_t idle_ns)
{
    struct node *n = &m->nodes[0];

    for (size_t i = 0; i < GS_COUNT(partitions); i++) {
        uint32_t bad;

        converge_within(m, 60 * SECOND);
        mesh_run(m, SECOND);
        m->instances[1].asked = 0;
        expect(m, ask_for(m, n, 2 * SECOND) == 0 && m->instances[1].asked > 0);
        mesh_run(m, idle_ns);
        partitions[i](m, true);
        bad = ask_for(m, n, 5 * SECOND);
        if (bad > 0)
            mesh_fail(m, PATH_EXPECTED, "partition %zu: %u requests failed or hung", i, bad);
        partitions[i](m, false);
    }
    mesh_run(m, 20 * SECOND); /* until TCP has given up the connections that were lost */
}

static void
established_connections(struct mesh *m)
{
    try_all_partitions(m, 0);
}

static void
new_connections(struct mesh *m)
{
    try_all_partitions(m, 70 * SECOND);
}

static void
with_a_balancing_policy(struct mesh *m)
{
    whole_use_policy(m, "loadBalancer: { simple: RANDOM }");
    try_all_partitions(m, 0);
    try_all_partitions(m, 70 * SECOND);
}

/* One request finds the partition. The next ones do not have to find it again at each node. */
static void
one_client_waits_once(struct mesh *m)
{
    uint64_t cut_ns;

    converge_within(m, 10 * SECOND);
    expect(m, count_of(m, 200, 200) == 200);
    cable_pulled(m, true);
    cut_ns = machines.now_ns;
    expect(m, count_of(m, 200, 200) == 200);
    expect(m, machines.now_ns - cut_ns < STALL_MAX_NS);
    cable_pulled(m, false);
    converge_within(m, 30 * SECOND);
}

/* Start a request that an instance of another node holds. */
static struct call *
held_elsewhere(struct mesh *m, const char *method)
{
    for (int i = 0; i < 100; i++) {
        struct call *c = ask_start(m, &(struct ask){ .method = method, .how = "hold" });

        mesh_until(m, c->arrived == 1);
        if (c->arrivals[0].at->machine != m->nodes[0].machine)
            return c;
        instance_release(c->arrivals[0].at);
        mesh_until(m, c->over);
    }
    GS_UNREACHABLE("requests go to other nodes too");
}

/* A slow instance is no reason for a retry. When the cable is pulled, the GET is retried. The POST
 * may have been executed, so it waits, and gets its response after the partition. */
static void
requests_that_already_wait(struct mesh *m)
{
    struct call *read, *write;

    converge_within(m, 10 * SECOND);
    read = held_elsewhere(m, "GET");
    write = held_elsewhere(m, "POST");
    mesh_run(m, 20 * SECOND);
    expect(m, !read->over && read->arrived == 1);
    cable_pulled(m, true);
    mesh_run(m, STALL_MAX_NS);
    expect(m, read->status == 200 && !write->over);
    cable_pulled(m, false);
    instance_release(write->arrivals[0].at);
    mesh_until(m, write->over);
    expect(m, write->status == 200 && write->arrived == 1);
}

/* Without another instance, a short partition only delays the request. */
static void
the_only_instance_is_awaited(struct mesh *m)
{
    struct call *c;

    converge_within(m, 10 * SECOND);
    c = held_elsewhere(m, "GET");
    cable_pulled(m, true);
    mesh_run(m, 3 * SECOND);
    cable_pulled(m, false);
    instance_release(c->arrivals[0].at);
    mesh_until(m, c->over);
    expect(m, c->status == 200 && c->arrived == 1);
}

#define SCENARIO(run)                                                                              \
    {                                                                                              \
        "partition." #run, run, .where = ONLY_EVERYWHERE, .setup = {                               \
            WHOLE,                                                                                 \
            .nodes = 5,                                                                            \
            .instances = 10                                                                        \
        }                                                                                          \
    }

const struct scenario_of_path partition_scenarios[] = {
    SCENARIO(established_connections),
    SCENARIO(new_connections),
    SCENARIO(with_a_balancing_policy),
    SCENARIO(one_client_waits_once),
    SCENARIO(requests_that_already_wait),
    { "partition.the_only_instance_is_awaited", the_only_instance_is_awaited, .where = ONLY_THERE,
      .setup = { WHOLE, .instances = 1 } },
    { NULL },
};
