/* mesh.c - starts a run, lets time pass, and ends it. */
#include "tests/sim/path/mesh.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>

#include "tests/sim/path/end.h"
#include "tests/sim/path/flow.h"

static const struct snapshot_settings usual = {
    .connect_ms = 1000, .head_ms = 10000, .body_idle_ms = 60000, .idle_ms = 60000, .drain_ms = 5000
};

void
mesh_fail(struct mesh *m, enum path_oracle o, const char *fmt, ...)
{
    va_list ap;

    if (m->failed)
        return; /* only the first failure counts: others may be consequences */
    m->failed = true;
    m->oracle = o;
    va_start(ap, fmt);
    (void)vsnprintf(m->why, sizeof(m->why), fmt, ap);
    va_end(ap);
}

static uint32_t
node_of(const struct setup *s, uint32_t instance)
{
    switch (s->place) {
    case HERE:
        return 0;
    case THERE:
        return instance + 1;
    default:
        return instance % s->nodes;
    }
}

static void
add_instances(struct mesh *m, uint32_t count)
{
    GS_ASSERT(count <= INSTANCES_MAX);
    m->instance_count = count;
    for (uint32_t i = 0; i < count; i++)
        instance_init(m, i, &machines.at[node_of(&m->setup, i)]);
}

struct mesh *
mesh_new(const struct setup *s)
{
    struct mesh *m = gs_zalloc(sizeof(*m));
    uint32_t instances = s->instances > 0 ? s->instances : 2;

    m->setup = *s;
    m->setup.seed += 1;
    if (s->timeouts.drain_ms == 0) {
        m->setup.timeouts = usual;
        m->setup.timeouts.response_ms = s->timeouts.response_ms;
        m->setup.timeouts.access_format = s->timeouts.access_format;
        m->setup.timeouts.access_percent = s->timeouts.access_percent;
        m->setup.timeouts.access_max_mb = s->timeouts.access_max_mb;
        m->setup.timeouts.stream_idle_ms = s->timeouts.stream_idle_ms;
        m->setup.timeouts.buffer_mb = s->timeouts.buffer_mb;
        m->setup.timeouts.is_unprotected = s->timeouts.is_unprotected;
        m->setup.timeouts.access_keep = s->timeouts.access_keep;
    }
    m->node_count = s->place == EVERYWHERE ? s->nodes : node_of(s, instances - 1) + 1;
    m->setup.forwards = s->forwards || s->protocol == WORKLOAD_TCP || s->protocol == WORKLOAD_AUTO;
    gs_list_init(&m->calls);
    gs_list_init(&m->sessions);
    gs_list_init(&m->flows);
    gs_rng_init(&m->rng, m->setup.seed ^ 3);
    machines_start(m->setup.seed, m->node_count);
    machines.trace.level = s->trace ? TRACE_EVENTS : TRACE_NONE;
    machines.trace.out = s->trace;
    for (uint32_t i = 0; i < m->node_count; i++)
        m->outside[i] = loop_sim_new(&machines.at[i], "outside", i);
    add_instances(m, instances);
    for (uint32_t i = 0; i < m->node_count; i++)
        node_init(m, i);
    for (uint32_t i = 0; i < m->node_count; i++)
        node_start(&m->nodes[i]);
    mesh_run(m, 10 * MS);
    return m;
}

void
mesh_run(struct mesh *m, uint64_t ns)
{
    uint64_t until_ns = machines.now_ns + ns;

    (void)m;
    while (queue_next_ns(&machines.queue) <= until_ns)
        (void)machines_step();
    machines.now_ns = until_ns;
}

void
mesh_publish(struct mesh *m)
{
    for (uint32_t i = 0; i < m->node_count; i++) {
        if (m->nodes[i].proxy)
            node_publish(&m->nodes[i]);
    }
}

static void
forget_calls(struct mesh *m)
{
    struct gs_list *n;

    while ((n = gs_list_pop_front(&m->calls)))
        gs_free(GS_LIST_ENTRY(n, struct call, link));
}

void
mesh_end(struct mesh *m)
{
    uint64_t until_ns = machines.now_ns + 400 * SECOND;

    for (uint32_t i = 0; i < m->instance_count; i++)
        instance_release(&m->instances[i]);
    while (m->calls_open > 0 && machines.now_ns < until_ns && machines_step())
        ;
    for (uint64_t id = 1; m->calls_open > 0 && id <= m->call_count; id++) {
        if (!call_find(m, id)->over && call_find(m, id)->counts > 0)
            mesh_fail(m, PATH_REST, "request %llu has no end", (unsigned long long)id);
    }
    if (m->calls_open > 0)
        mesh_fail(m, PATH_REST, "%llu requests have no end", (unsigned long long)m->calls_open);
    for (uint32_t i = 0; i < m->node_count; i++)
        node_stop(&m->nodes[i]);
    for (uint32_t i = 0; i < m->instance_count; i++)
        instance_listen(&m->instances[i], false);
    mesh_run(m, SECOND);
    if (ends_open() > 0)
        mesh_fail(m, PATH_REST, "%zu ends of connections are open", ends_open());
    mesh_judge_counts(m);
}

void
mesh_free(struct mesh *m)
{
    for (uint32_t i = 0; i < m->node_count; i++)
        gs_loop_free(m->outside[i]);
    forget_calls(m);
    flows_free(m);
    machines_stop();
    gs_free(m);
}
