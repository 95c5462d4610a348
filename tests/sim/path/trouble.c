/* trouble.c - one small function for each fault; troubles_strike() decides when. */
#include "tests/sim/path/trouble.h"

#include "tests/sim/path/flow.h"

void
trouble_kill(struct mesh *m, uint32_t node, bool on)
{
    struct node *n = &m->nodes[node];

    if (on && n->proxy)
        node_kill(n);
    else if (!on && !n->proxy)
        node_start(n);
}

void
trouble_hang(struct mesh *m, uint32_t node, bool on)
{
    if (m->nodes[node].proxy)
        loop_freeze(m->nodes[node].loop, on);
}

void
trouble_instances_hang(struct mesh *m, uint32_t node, bool on)
{
    loop_freeze(m->outside[node], on);
}

void
trouble_cut_both(struct mesh *m, uint32_t node, bool on)
{
    struct machine *a = &machines.at[node];
    struct machine *b = &machines.at[(node + 1) % m->node_count];

    machines_cut(a, b, on);
    machines_cut(b, a, on);
}

void
trouble_cut_one_way(struct mesh *m, uint32_t node, bool on)
{
    machines_cut(&machines.at[node], &machines.at[(node + 2) % m->node_count], on);
}

void
trouble_cut_off(struct mesh *m, uint32_t node, bool on)
{
    for (uint32_t i = 0; i < m->node_count; i++) {
        if (i == node)
            continue;
        machines_cut(&machines.at[node], &machines.at[i], on);
        machines_cut(&machines.at[i], &machines.at[node], on);
    }
}

void
trouble_refuse(struct mesh *m, uint32_t node, bool on)
{
    instance_listen(&m->instances[node], !on);
}

void
trouble_black_hole(struct mesh *m, uint32_t node, bool on)
{
    machines.at[node].silent = on;
    instance_listen(&m->instances[node], !on);
}

void
trouble_bad_mood(struct mesh *m, uint32_t node, bool on)
{
    static const char *const moods[] = { "503",        "500",       "reset",  "close", "hang",
                                         "late:300",   "junk",      "chatty", "last",  "goodbye",
                                         "dribble:10", "limited:2", "busy:2" };

    instance_mood(&m->instances[node + m->node_count],
                  on ? moods[gs_rng_below(&m->rng, GS_COUNT(moods))] : "ok");
}

void
trouble_slow_network(struct mesh *m, uint32_t node, bool on)
{
    (void)m;
    (void)node;
    machines.jitter_ns = on ? 50 * MS : MS;
}

/* ---- requests ---- */

void
ask_anything(struct mesh *m, struct ask *a)
{
    static const char *const methods[] = { "GET", "GET", "GET", "HEAD", "PUT", "POST", "POST" };
    static const char *const deeds[] = { "close",      "reset",   "half_close",  "early_reset",
                                         "head_cut",   "junk",    "interim",     "body_cut",
                                         "body_reset", "chunked", "chunked_cut", "until_close",
                                         "goodbye",    "last",    "chatty",      "late:200",
                                         "dribble:10", "429",     "503",         "204",
                                         "304",        "hang",    "bytes:200000" };
    static const uint64_t bodies[] = { 0, 1, 100, 5000, 65536, 70000, 300000 };

    a->method = methods[gs_rng_below(&m->rng, GS_COUNT(methods))];
    a->node = &m->nodes[gs_rng_below(&m->rng, m->node_count)];
    if (gs_rng_below(&m->rng, 4) == 0)
        a->how = deeds[gs_rng_below(&m->rng, GS_COUNT(deeds))];
    if (gs_rng_below(&m->rng, 16) == 0)
        a->then = deeds[gs_rng_below(&m->rng, GS_COUNT(deeds))];
    if (a->method[0] == 'P') {
        a->body = bodies[gs_rng_below(&m->rng, GS_COUNT(bodies))];
        a->chunked = gs_rng_below(&m->rng, 3) == 0;
        a->expects = a->body > 0 && gs_rng_below(&m->rng, 8) == 0;
        a->pauses_ms = gs_rng_below(&m->rng, 8) == 0 ? gs_rng_below(&m->rng, 500) : 0;
    }
    if (gs_rng_below(&m->rng, 16) == 0)
        a->leaves_ms = 1 + gs_rng_below(&m->rng, 1000);
}

#define FLOWS 120

uint64_t
troubles_load(struct load *l, uint64_t ns)
{
    enum workload_protocol protocol = l->mesh->setup.protocol;

    if (protocol == WORKLOAD_TCP || protocol == WORKLOAD_AUTO) {
        ns /= 3;
        l->left = protocol == WORKLOAD_TCP ? 0 : l->left / 3;
        flows_start(l->mesh, FLOWS, ns, FLOWS_MAY_RESET);
    }
    if (l->left > 0)
        calls_start(l, 30);
    return ns;
}

/* ---- schedule ---- */

#define KINDS_MAX 32

struct strike {
    uint32_t node;
    uint64_t ends_ns; /* 0: not active */
};

static void
set(struct mesh *m, const struct trouble *t, struct strike *s, bool on)
{
    machine_trace(&machines.at[s->node], NULL, t->name, on, 0);
    t->set(m, s->node, on);
    m->changed_ns = machines.now_ns;
    s->ends_ns =
        on ? machines.now_ns + (1 + gs_rng_below(&m->rng, (uint32_t)t->longest_ms)) * MS : 0;
}

static void
end_those_before(struct mesh *m, const struct trouble *all, struct strike *s, size_t count,
                 uint64_t ns)
{
    for (size_t i = 0; i < count; i++) {
        if (s[i].ends_ns > 0 && ns >= s[i].ends_ns)
            set(m, &all[i], &s[i], false);
    }
}

void
troubles_strike(struct mesh *m, const struct trouble *all, size_t count, uint64_t ns)
{
    struct strike strikes[KINDS_MAX] = { { 0 } };
    uint64_t over_ns = machines.now_ns + ns;

    GS_ASSERT(count <= KINDS_MAX);
    while (machines.now_ns < over_ns) {
        uint32_t next = gs_rng_below(&m->rng, (uint32_t)count);

        mesh_run(m, gs_rng_below(&m->rng, 500) * MS);
        end_those_before(m, all, strikes, count, machines.now_ns);
        if (strikes[next].ends_ns > 0)
            continue;
        strikes[next].node = gs_rng_below(&m->rng, m->node_count);
        set(m, &all[next], &strikes[next], true);
    }
    end_those_before(m, all, strikes, count, UINT64_MAX);
}

void
troubles_are_over(struct mesh *m)
{
    for (uint32_t i = 0; i < m->node_count; i++) {
        uint64_t before = node_stat(&m->nodes[i]).requests;

        for (int k = 0; k < 10; k++) {
            if (m->setup.protocol == WORKLOAD_TCP || (m->setup.protocol == WORKLOAD_AUTO && k < 5))
                expect(m, flow_is_complete(flow_run(m, &(struct flow_plan){ &m->nodes[i] })));
            else
                expect(m, ask(m, &(struct ask){ .node = &m->nodes[i] })->status == 200);
        }
        if (node_stat(&m->nodes[i]).requests != before + 10)
            mesh_fail(m, PATH_COUNTS, "n%u has not counted ten requests as ten", i);
    }
}
