/* size.c - large meshes and long runs. They take minutes, so only `./run sim` runs them. */
#include <malloc.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"

#define ENDPOINTS 100000
#define PER_SERVICE 20
#define GROWTH_MAX (256u << 10) /* of all nodes together */

static bool
all_have(struct mesh *m, uint64_t endpoints)
{
    for (uint32_t i = 0; i < m->node_count; i++) {
        const struct snapshot *root = snapshot_current(m->nodes[i].hub);
        uint64_t count = 0;

        for (uint32_t k = 0; k < root->service_count; k++)
            count += root->services[k] ? root->services[k]->endpoint_count : 0;
        if (count != endpoints)
            return false;
    }
    return true;
}

/* Nothing listens at these addresses, so the instances are unhealthy endpoints. */
static void
declare_services(struct node *n, uint32_t count)
{
    struct gs_buf file;

    gs_buf_init(&file, 1u << 20);
    (void)gs_buf_put_str(&file, "services:\n");
    for (uint32_t s = 0; s < count; s++) {
        (void)gs_buf_printf(&file, "- { name: s%u-%u, port: 80, instances: [", n->machine->index,
                            s);
        for (uint32_t i = 0; i < PER_SERVICE; i++)
            (void)gs_buf_printf(&file, "{ address: '127.0.0.1:%u', health: { interval: 1h } },",
                                10000 + s * PER_SERVICE + i);
        (void)gs_buf_put_str(&file, "] }\n");
    }
    disk_put(n->machine, "/etc/services.d/many.yaml", gs_buf_slice(&file));
    gs_buf_fini(&file);
}

static void
many_endpoints_converge(struct mesh *m)
{
    unsigned seconds = 0;

    converge_within(m, 10 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        declare_services(&m->nodes[i], ENDPOINTS / PER_SERVICE / m->node_count);
    for (; seconds < 120 && !all_have(m, ENDPOINTS + m->instance_count); seconds++)
        mesh_run(m, SECOND);
    expect(m, seconds < 120);
    (void)printf("%d endpoints on all nodes after %u s\n", ENDPOINTS, seconds);
}

/* The simulated disks are in the heap too. */
static size_t
heap_bytes(struct mesh *m)
{
    struct mallinfo2 heap = mallinfo2();
    size_t bytes = heap.uordblks + heap.hblkhd;

    for (uint32_t i = 0; i < m->node_count; i++) {
        bytes -= disk_get(m->nodes[i].machine, "/var/lib/gossamer/history/log").len;
        bytes -= disk_get(m->nodes[i].machine, "/var/lib/gossamer/mesh.state").len;
    }
    return bytes;
}

/* A new service replaces the last one, a route changes, and a request to the service fails. */
static void
churn_once(struct mesh *m, uint32_t round)
{
    char text[128];

    (void)snprintf(text, sizeof(text),
                   "services: [{ name: x%u, port: 80, instances: [{ address: '127.0.0.1:9' }] }]",
                   round);
    disk_put(m->nodes[0].machine, "/etc/services.d/x.yaml", gs_slice_str(text));
    expect(m, apply(&m->nodes[round % m->node_count],
                    whole_split(1 + round % 99, 99 - round % 99)) == 200);
    mesh_run(m, 2 * SECOND);
    (void)snprintf(text, sizeof(text), "x%u", round);
    expect(m, operator_call(&m->nodes[1], text) == 503);
}

/* Caches and the history fill up and are thinned out in turn, so the peaks are compared. */
static void
memory_is_flat_under_churn(struct mesh *m)
{
    size_t peaks[6] = { 0 };
    uint32_t round = 0;

    m->more_config = "history: { memory_mb: 1 }\n";
    converge_within(m, 10 * SECOND);
    mesh_publish(m);
    for (size_t i = 0; i < GS_COUNT(peaks); i++) {
        for (uint64_t end_ns = machines.now_ns + 1800 * SECOND; machines.now_ns < end_ns;) {
            size_t bytes;

            churn_once(m, round++);
            bytes = heap_bytes(m);
            peaks[i] = bytes > peaks[i] ? bytes : peaks[i];
        }
        (void)printf("%zu minutes, %u rounds: %zu KiB\n", 30 * (i + 1), round, peaks[i] >> 10);
    }
    disk_put(m->nodes[0].machine, "/etc/services.d/x.yaml", GS_SLICE("services: []"));
    mesh_run(m, 10 * SECOND); /* an oracle counts the requests of all services that remain */
    expect(m, peaks[5] < peaks[2] + GROWTH_MAX);
}

static const struct scenario_of_path scenarios[] = {
    { "size.endpoints", many_endpoints_converge, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 10, .instances = 10, .identity = "mode: off" } },
    { "size.churn", memory_is_flat_under_churn, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 3, .instances = 3, .identity = "mode: off" } },
    { NULL },
};
const struct scenario_of_path *const long_scenarios[] = { scenarios, long_budget_scenarios,
                                                          long_keeper_scenarios, NULL };
