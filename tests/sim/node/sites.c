/* sites.c - a service that two sites export. Nodes 0 and 1 are in the west, and the other three in
 * the east. Node N has instance N. */
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"

#define WEST 2 /* nodes */
#define ROLLOUT                                                                                    \
    "apiVersion: gossamer.dev/v1\nkind: Rollout\nmetadata: { name: tools }\n"                      \
    "spec: { host: tools, to: v2, steps: [50], stepTime: 5s }\n"

static const char *const sites[] = { "west", "west", "east", "east", "east" };

/* Sends requests from the west. Returns how many of them the east has served. None may fail. */
static uint32_t
served_by_east(struct mesh *m, const char *method, uint32_t requests)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < requests; i++) {
        const struct call *c = ask(m, &(struct ask){ method, .node = &m->nodes[i % WEST] });

        expect(m, c->status == 200);
        count += c->arrived > 0 && c->arrivals[c->arrived - 1].at->index >= WEST;
        mesh_run(m, 20 * MS);
    }
    return count;
}

static void
list_west(struct mesh *m, bool is_listed)
{
    for (uint32_t i = 0; i < WEST; i++)
        m->instances[i].listed = is_listed;
    mesh_publish(m);
}

static void
cut_link(bool is_cut)
{
    for (uint32_t i = 0; i < WEST; i++) {
        for (uint32_t k = WEST; k < GS_COUNT(sites); k++) {
            machines_cut(&machines.at[i], &machines.at[k], is_cut);
            machines_cut(&machines.at[k], &machines.at[i], is_cut);
        }
    }
}

static void
the_other_site_serves_only_while_the_own_has_no_instance(struct mesh *m)
{
    converge_within(m, 30 * SECOND);
    expect(m, served_by_east(m, "POST", 100) == 0);
    list_west(m, false);
    (void)served_by_east(m, "POST", 500);
    expect(m, served_by_east(m, "POST", 50) == 50);
    list_west(m, true);
    (void)served_by_east(m, "POST", 500);
    expect(m, served_by_east(m, "POST", 50) == 0);
}

static void
one_healthy_instance_keeps_the_requests_at_home(struct mesh *m)
{
    converge_within(m, 30 * SECOND);
    instance_listen(&m->instances[0], false);
    mesh_run(m, 10 * SECOND);
    expect(m, served_by_east(m, "POST", 50) == 0);
}

/* No health check has noticed anything yet, so each request must find its way by itself. */
static void
a_request_is_retried_in_the_other_site(struct mesh *m)
{
    converge_within(m, 30 * SECOND);
    for (uint32_t i = 0; i < WEST; i++)
        instance_listen(&m->instances[i], false);
    expect(m, served_by_east(m, "POST", 20) == 20);
}

/* The east has most nodes and cannot be reached. The west decides its rollout all the same. */
static void
a_site_rolls_out_while_the_link_is_down(struct mesh *m)
{
    m->instances[1].version = 2;
    mesh_publish(m);
    converge_within(m, 30 * SECOND);
    cut_link(true);
    expect(m, apply(&m->nodes[0], ROLLOUT) == 200);
    expect(m, served_by_east(m, "GET", 1500) == 0);
    expect(m, strcmp(process_rollout(m->nodes[1].process, NULL), "promoted") == 0);
    cut_link(false);
    mesh_run(m, 60 * SECOND);
    expect(m, strcmp(process_rollout(m->nodes[WEST].process, NULL), "promoted") != 0);
}

/* The east runs a good copy of the new version, to which the west's requests fail over. */
static void
expect_rollback_of_broken(struct mesh *m, const char *policy)
{
    m->instances[1].version = 2;
    mesh_publish(m);
    converge_within(m, 30 * SECOND);
    if (policy)
        whole_use_policy(m, policy);
    instance_mood(&m->instances[1], "503");
    for (uint32_t i = 0; i < 100; i++) /* so that it is ejected before the rollout */
        (void)ask(m, &(struct ask){ .node = &m->nodes[i % WEST] });
    expect(m, apply(&m->nodes[0], ROLLOUT) == 200);
    for (uint32_t i = 0; i < 750; i++) {
        (void)ask(m, &(struct ask){ .node = &m->nodes[i % WEST] });
        mesh_run(m, 20 * MS);
    }
    expect(m, strcmp(process_rollout(m->nodes[1].process, NULL), "rolled-back") == 0);
}

static void
a_failover_does_not_promote_a_broken_version(struct mesh *m)
{
    expect_rollback_of_broken(m, NULL);
}

/* Given  a stable version that is ejected in the west, and that the east serves without an error
 * When   one request in five to the canary fails
 * Then   the canary is rolled back */
static void
a_failover_does_not_lower_the_bar(struct mesh *m)
{
    m->instances[1].version = 2;
    m->instances[WEST].version = 1;
    mesh_publish(m);
    converge_within(m, 30 * SECOND);
    instance_mood(&m->instances[0], "503");
    for (uint32_t i = 0; i < 100; i++)
        (void)ask(m, &(struct ask){ .node = &m->nodes[i % WEST] });
    expect(m, apply(&m->nodes[0], ROLLOUT) == 200);
    for (uint32_t i = 0; i < 750; i++) {
        instance_mood(&m->instances[1], m->instances[1].asked % 5 == 0 ? "500" : "ok");
        (void)ask(m, &(struct ask){ .node = &m->nodes[i % WEST] });
        mesh_run(m, 10 * MS);
    }
    expect(m, strcmp(process_rollout(m->nodes[1].process, NULL), "rolled-back") == 0);
}

#define DISTRIBUTE                                                                                 \
    "loadBalancer: { localityLbSetting: "                                                          \
    "{ distribute: [{ from: west/*, to: { west/*: 50, east/*: 50 } }] } }"

static void
a_distributed_request_is_no_failover(struct mesh *m)
{
    m->instances[1].version = 2;
    mesh_publish(m);
    whole_use_policy(m, DISTRIBUTE);
    expect(m, apply(&m->nodes[0], ROLLOUT) == 200);
    expect(m, served_by_east(m, "GET", 750) > 100);
    expect(m, strcmp(process_rollout(m->nodes[1].process, NULL), "promoted") == 0);
}

static void
distribute_does_not_promote_a_broken_version(struct mesh *m)
{
    expect_rollback_of_broken(m, DISTRIBUTE);
}

/* The east fails to reach the west, and publishes that as evidence. */
static void
failures_in_the_other_site_eject_nothing_here(struct mesh *m)
{
    for (uint32_t i = WEST; i < m->instance_count; i++)
        m->instances[i].listed = false;
    mesh_publish(m);
    mesh_run(m, 30 * SECOND);
    instance_mood(&m->instances[0], "503");
    for (uint32_t i = 0; i < 150; i++)
        (void)ask(m, &(struct ask){ .node = &m->nodes[WEST + i % 3] });
    mesh_run(m, 2 * SECOND);
    expect(m, node_ejects(&m->nodes[WEST], &m->instances[0]));
    expect(m, !node_ejects(&m->nodes[1], &m->instances[0]));
}

#define SCENARIO(run, ...)                                                                         \
    {                                                                                              \
        "sites." #run, run, .where = ONLY_EVERYWHERE, .setup = {                                   \
            WHOLE,                                                                                 \
            .nodes = 5,                                                                            \
            .instances = 5,                                                                        \
            .sites = sites,                                                                        \
            __VA_ARGS__                                                                            \
        }                                                                                          \
    }

const struct scenario_of_path site_scenarios[] = {
    SCENARIO(the_other_site_serves_only_while_the_own_has_no_instance),
    SCENARIO(one_healthy_instance_keeps_the_requests_at_home),
    SCENARIO(a_request_is_retried_in_the_other_site),
    SCENARIO(a_site_rolls_out_while_the_link_is_down),
    SCENARIO(a_failover_does_not_promote_a_broken_version),
    SCENARIO(a_failover_does_not_lower_the_bar),
    SCENARIO(a_distributed_request_is_no_failover, .zones = sites),
    SCENARIO(distribute_does_not_promote_a_broken_version, .zones = sites),
    SCENARIO(failures_in_the_other_site_eject_nothing_here),
    { NULL },
};
