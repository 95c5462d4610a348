/* tunnels.c - TCP connections under policies, key changes and take-overs. Node 0 has the instance
 * v1, node 1 has v2. */
#include <stdlib.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/flow.h"
#include "tests/sim/path/trouble.h"

#define OBJECT(group, kind, spec)                                                                  \
    "---\n{ apiVersion: " group ".istio.io/v1, kind: " kind                                        \
    ", metadata: { name: tools }, spec: { " spec " } }\n"
#define POLICY(spec) OBJECT("security", "AuthorizationPolicy", spec)
#define ONLY_GET "rules: [{ to: [{ operation: { methods: [GET] } }] }]"
#define SUBSETS                                                                                    \
    OBJECT("networking", "DestinationRule",                                                        \
           "host: tools, subsets: [{ name: v1, labels: { version: v1 } }, "                        \
           "{ name: v2, labels: { version: v2 } }]")
#define ROUTES(sections) OBJECT("networking", "VirtualService", "hosts: [tools], " sections)
#define TO(subset) "route: [{ destination: { host: tools, subset: " subset " } }]"

static void
put(struct mesh *m, const char *yaml)
{
    expect(m, apply(&m->nodes[0], yaml) == 200);
}

static bool
passes(struct mesh *m, struct flow_plan p)
{
    return flow_is_complete(flow_run(m, &p));
}

/* 0: it has not arrived. */
static uint32_t
version_for(struct mesh *m, struct flow_plan p)
{
    struct flow *f = flow_run(m, &p);

    return flow_is_complete(f) ? f->server->at->version : 0;
}

/* The only instance is on node 0. */
static void
authorization_as_in_istio(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    for (uint32_t i = 0; i < 2; i++) {
        const struct flow_plan here = { &m->nodes[i] },
                               connect = { &m->nodes[i], .way = BY_CONNECT };
        const struct flow_plan stranger = { &m->nodes[i], &m->nodes[1 - i] };
        struct flow *open;

        put(m, POLICY("rules: [{ from: [{ source: { principals: ['*'] } }] }]"));
        expect(m, passes(m, here) && !passes(m, stranger));
        open = flow_hold(m, here);
        put(m, POLICY("rules: [{}]"));
        expect(m, flow_works(m, open) && passes(m, stranger));
        put(m, POLICY(ONLY_GET));
        mesh_run(m, 10 * MS);
        expect(m, open->client.reset && open->server->reset);
        expect(m, flow_run(m, &connect)->client.response.status == 403 && !passes(m, here));
        put(m, POLICY("action: DENY, " ONLY_GET));
        expect(m, !passes(m, here));
        expect(m, node_stat(&m->nodes[i]).reasons[REASON_DENIED] >= 4);
        expect(m, node_counters(&m->nodes[i]).retries[RETRY_REFUSED] == 0);
    }
}

static unsigned
status_after_silence(struct mesh *m, struct node *n, const char *method)
{
    struct line *l = line_open_from(m, n, &n->outbounds[1]);
    char text[128];
    unsigned status;

    (void)snprintf(text, sizeof(text), "%s / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                   method, (unsigned long long)call_new(m, &(struct ask){ .method = method })->id);
    n->raw_requests++;
    mesh_run(m, SECOND);
    if (!l->ended)
        line_say(l, text);
    mesh_until(m, l->answers == 1);
    status = l->answer.status;
    line_close(l);
    return status;
}

static void
silence_lifts_no_policy(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    put(m, POLICY(ONLY_GET));
    for (struct node *n = m->nodes; n < m->nodes + 2; n++) {
        expect(m, status_after_silence(m, n, "GET") == 200);
        expect(m, status_after_silence(m, n, "DELETE") == 403);
        expect(m, !passes(m, (struct flow_plan){ n }));
        expect(m, !passes(m, (struct flow_plan){ n, .silent_ms = 1000 }));
    }
}

static void
it_outlives_take_overs_and_rotations(struct mesh *m)
{
    struct flow *all[6];
    size_t count = 0;

    converge_within(m, 10 * SECOND);
    for (int round = 0; round < 3; round++) {
        struct apply rotate = { NULL };

        for (int way = BY_PORT; way <= BY_CONNECT; way++)
            all[count++] = flow_hold(m, (struct flow_plan){ &m->nodes[1], .way = way });
        (void)whole_take_over(&m->nodes[round % 2]);
        mesh_run(m, 10 * SECOND);
        operator_post(&rotate, &m->nodes[0], "/api/v1/keys/rotate", "");
        mesh_run(m, (round == 2 ? 660 : 100) * SECOND); /* the old key is forgotten */
        expect(m, rotate.status == 200);
        for (size_t i = 0; i < count; i++)
            expect(m, flow_works(m, all[i]));
    }
    expect(m, m->dying == 3);
    while (count > 0)
        flow_finish(m, all[--count]);
    mesh_until(m, m->dying == 0);
    expect(m, flows_wait(m) == GS_COUNT(all));
}

static uint64_t
metric(struct node *n, const char *name)
{
    uint64_t sum = 0;

    for (const char *at = operator_get(n, "/metrics"); (at = strstr(at, name)); at++)
        sum += strtoull(strchr(at, '}') + 1, NULL, 10);
    return sum;
}

static void
expect_connections(struct node *n, unsigned opened, unsigned closed)
{
    char open[32];

    (void)snprintf(open, sizeof(open), "\"open_connections\":%u", opened - closed);
    mesh_run(n->mesh, 30 * SECOND);
    expect(n->mesh, metric(n, "gossamer_tcp_connections_opened_total{") == opened);
    expect(n->mesh, metric(n, "gossamer_tcp_connections_closed_total{") == closed);
    expect(n->mesh, strstr(operator_get(n, "/api/v1/edges"), open));
    expect(n->mesh, opened == closed || strstr(operator_get(n, "/api/v1/edges?since=10s"), open));
}

static void
it_is_counted_after_take_overs(struct mesh *m)
{
    struct node *n = &m->nodes[1];
    struct flow *all[4];
    uint64_t got;

    converge_within(m, 10 * SECOND);
    for (unsigned i = 0; i < GS_COUNT(all); i++) {
        all[i] = flow_hold(m, (struct flow_plan){ n });
        if (i % 2 == 1)
            (void)whole_take_over(n);
        expect_connections(n, i + 1, 0);
    }
    got = all[0]->client.got;
    machines.work_ns = 10 * MS; /* all processes end a step of 10 s at the same moment */
    for (int i = 0; i < 10; i++) {
        expect(m, flow_works(m, all[0]));
        mesh_run(m, 12 * SECOND);
        expect(m, metric(n, "gossamer_tcp_sent_bytes_total{") == all[0]->client.got - got);
    }
    for (unsigned i = 0; i < GS_COUNT(all); i++) {
        flow_finish(m, all[i]);
        expect_connections(n, GS_COUNT(all), i + 1);
    }
}

static void
a_ban_closes_it(struct mesh *m)
{
    struct apply ban = { NULL };
    struct flow *allowed, *banned;

    converge_within(m, 10 * SECOND);
    allowed = flow_hold(m, (struct flow_plan){ &m->nodes[1] });
    banned = flow_hold(m, (struct flow_plan){ &m->nodes[2] });
    trouble_hang(m, 2, true); /* so it does not close its connection itself */
    operator_post(&ban, &m->nodes[1], "/api/v1/keys/rotate?without=n2", "");
    mesh_run(m, 5 * SECOND);
    expect(m, ban.status == 200 && banned->server->reset && flow_works(m, allowed));
    trouble_hang(m, 2, false);
    flow_finish(m, allowed);
    expect(m, flows_wait(m) == 1);
}

static void
rules_choose_the_version(struct mesh *m)
{
    struct flow *open;

    converge_within(m, 10 * SECOND);
    put(m, SUBSETS ROUTES("tcp: [{ " TO("v2") " }]"));
    open = flow_hold(m, (struct flow_plan){ .hello = "new.example.org" });
    expect(m, open->server->at->version == 2);
    put(m,
        ROUTES("tls: [{ match: [{ sniHosts: [tools] }], " TO("v2") " }], tcp: [{ " TO("v1") " }]"));
    machines.split_ppm = 900000;
    for (int i = 0; i < 6; i++) {
        struct flow_plan p = { .way = i % 3, .silent_ms = i < 3 ? 0 : 1000 };

        expect(m, version_for(m, p) == 1);
        p.hello = "Tools";
        expect(m, version_for(m, p) == 2);
        p.hello = "other.example.org";
        expect(m, version_for(m, p) == 1);
    }
    expect(m, flow_works(m, open));
    flow_finish(m, open);
}

static void
an_idle_timeout_of_zero_is_none(struct mesh *m)
{
    struct flow *kept, *closed;

    whole_use_policy(m, "connectionPool: { tcp: { idleTimeout: 0s } }");
    kept = flow_hold(m, (struct flow_plan){ &m->nodes[1] });
    whole_use_policy(m, "connectionPool: { tcp: { idleTimeout: 2s }, http: { idleTimeout: 1h } }");
    closed = flow_hold(m, (struct flow_plan){ &m->nodes[1] });
    mesh_run(m, 3 * SECOND);
    expect(m, closed->client.reset && flow_works(m, kept));
    flow_finish(m, kept);
}

#define SCENARIO(name, kind, ...)                                                                  \
    {                                                                                              \
        "tcp." #name, name, .where = ONLY_EVERYWHERE, .setup = {                                   \
            WHOLE,                                                                                 \
            .protocol = WORKLOAD_##kind,                                                           \
            __VA_ARGS__                                                                            \
        }                                                                                          \
    }
#define MESH .identity = "mode: mesh"

const struct scenario_of_path whole_tunnel_scenarios[] = {
    SCENARIO(authorization_as_in_istio, TCP, .nodes = 2, .instances = 1, MESH),
    SCENARIO(silence_lifts_no_policy, AUTO, .nodes = 2, .instances = 1),
    SCENARIO(it_outlives_take_overs_and_rotations, TCP, .nodes = 2, .instances = 1, MESH),
    SCENARIO(an_idle_timeout_of_zero_is_none, TCP, .nodes = 2, .instances = 1),
    SCENARIO(it_is_counted_after_take_overs, TCP, .nodes = 2, .instances = 1),
    SCENARIO(a_ban_closes_it, TCP, .nodes = 3, .instances = 1, MESH),
    SCENARIO(rules_choose_the_version, TCP, .nodes = 2, .instances = 2),
    { "tcp.rules_after_detection", rules_choose_the_version, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .protocol = WORKLOAD_AUTO, .nodes = 2, .instances = 2 } },
    { NULL },
};
