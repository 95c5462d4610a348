/* run.c - sets up the machines for a workload, with or without nodes, and runs it to its end. */
#include <math.h>

#include "mesh/model/config/json.h"
#include "tests/sim/baseline/baseline.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"

/* What tutorials on Istio recommend for the calls of agents. Each service of a chain gets it. */
#define MANIFEST(kind) "---\napiVersion: networking.istio.io/v1\nkind: " kind "\n"
#define RETRIES_FORMAT                                                                             \
    MANIFEST("VirtualService")                                                                     \
    "metadata: { name: %s }\n"                                                                     \
    "spec: { hosts: [%s], http: [{ route: [{ destination: { host: %s } }],\n"                      \
    "  retries: { attempts: 3, perTryTimeout: 30s,\n"                                              \
    "    retryOn: '5xx,reset,connect-failure,retriable-4xx' } }] }\n"
#define BREAKER_FORMAT                                                                             \
    MANIFEST("DestinationRule")                                                                    \
    "metadata: { name: %s }\nspec: { host: %s, trafficPolicy: {\n"                                 \
    "  connectionPool: { tcp: { maxConnections: 100 },\n"                                          \
    "    http: { http1MaxPendingRequests: 50, http2MaxRequests: 100 } },\n"                        \
    "  outlierDetection: { consecutive5xxErrors: 5, interval: 30s,\n"                              \
    "    baseEjectionTime: 60s, maxEjectionPercent: 50 } } }\n"

bool run_is_unprotected;
static const struct plan *configured; /* for put_config() */

struct gs_addr
run_address(uint32_t machine, uint32_t port)
{
    struct gs_addr a = machines.at[machine].address;

    a.port = (uint16_t)port;
    return a;
}

const char *
run_service_name(uint32_t service)
{
    static const char *const names[SERVICES] = { "tools", "gateway", "specialist", "planner" };

    return names[service];
}

/* ---- the network ---- */

static void
end_stall(void *unused GS_UNUSED, uint64_t machine)
{
    for (uint32_t i = 0; i < machines.count; i++) {
        machines_cut(&machines.at[machine], &machines.at[i], false);
        machines_cut(&machines.at[i], &machines.at[machine], false);
    }
}

static void
begin_stall(void *run, uint64_t index)
{
    const struct stall *s = &((struct run *)run)->plan->stalls[index];

    if (run_is_over(run))
        return;
    for (uint32_t i = 0; i < machines.count; i++) {
        machines_cut(&machines.at[s->machine], &machines.at[i], i != s->machine);
        machines_cut(&machines.at[i], &machines.at[s->machine], i != s->machine);
    }
    machines_at(machines.now_ns + s->length_ns, end_stall, NULL, s->machine);
}

static void
set_delay(void *run, uint64_t delay_ns)
{
    if (!run_is_over(run))
        machines.delay_ns = delay_ns;
}

static void
run_traffic(struct run *r)
{
    const struct plan *p = r->plan;
    uint64_t usual_delay_ns = machines.delay_ns;

    r->start_ns = machines.now_ns;
    for (uint32_t i = 0; i < p->stall_count; i++)
        machines_at(r->start_ns + p->stalls[i].at_ns, begin_stall, r, i);
    if (p->link_delay_ns > 0)
        machines_at(r->start_ns + p->trouble_from_ns, set_delay, r, p->link_delay_ns);
    if (p->trouble_until_ns != UINT64_MAX)
        machines_at(r->start_ns + p->trouble_until_ns, set_delay, r, usual_delay_ns);
    servers_plan_restarts();
    clients_start(r);
    agents_start(r);
    while (!run_is_over(r)) /* this ends, because every agent gives up at last */
        GS_ASSERT(machines_step());
    machines.delay_ns = usual_delay_ns;
    mesh_run(NULL, MS); /* a call that a chain has just begun reaches its node */
    clients_stop();
    mesh_run(NULL, 2 * SECOND); /* the nodes see that before the servers close */
    servers_stop();
    mesh_run(NULL, 2 * SECOND);
}

/* ---- `stat` must show what the clients have got ---- */

static void
compare_with_stat(struct mesh *m, struct run *r)
{
    static const char *const names[STAT_MEMBERS] = { "requests", "failed", "refused", "cancelled",
                                                     "client_errors" };
    const char *response = operator_get(&m->nodes[0], "/api/v1/stat?mesh=true&by=service");
    GS_ARENA_LOCAL(arena, 4096);
    const struct tree *rows =
        tree_list(tree_from_json(gs_slice_str(strchr(response, '{')), &arena), "stat");

    for (size_t i = 0; i < GS_COUNT(names); i++) {
        double seen = r->seen[i], shown = 0;

        GS_VEC_EACH_POINTER(const struct tree, row, rows)
            shown += tree_is(row, "direction", "outbound") ? tree_number(row, names[i]) : 0;
        if (fabs(shown - seen) <= r->miscounted + r->left_early)
            continue;
        r->miscounted = (uint32_t)fabs(shown - seen) - r->left_early;
        (void)snprintf(r->miscount, sizeof(r->miscount),
                       "stat has %.0f %s, but the clients have seen %.0f", shown, names[i], seen);
    }
}

/* ---- the two runs ---- */

void
run_control(struct run *r, const struct plan *p, FILE *trace)
{
    static struct gs_loop *loops[MACHINES_MAX];

    *r = (struct run){ .plan = p, .trace = trace, .loops = loops };
    machines_start(p->seed, p->machines);
    for (uint32_t i = 0; i < p->machines; i++)
        loops[i] = loop_sim_new(&machines.at[i], "outside", i);
    servers_start(r);
    run_traffic(r);
    for (uint32_t i = 0; i < p->machines; i++)
        gs_loop_free(loops[i]);
    machines_stop();
    clients_free();
    servers_free();
}

static void
put_service(const struct plan *p, uint32_t service, uint32_t machine, const char *ip,
            struct gs_buf *out)
{
    gs_buf_printf(out, "- { name: %s, port: 80, protocol: http, ", run_service_name(service));
    if (service > 0)
        gs_buf_printf(out, "outbound: '%s:%u', ", ip, LINK_PORT + service);
    gs_buf_put_str(out, "instances: [");
    for (uint32_t i = 0; i < p->server_count; i++) {
        if (p->servers[i].machine != machine || p->servers[i].service != service)
            continue;
        gs_buf_printf(out, "{ address: '%s:%u'", ip, SERVER_PORT + i);
        if (service == 0 && p->shape.slots > 0)
            gs_buf_printf(out, ", slots: %u", p->shape.slots * p->shape.places);
        gs_buf_put_str(out, " },");
    }
    gs_buf_put_str(out, "] }\n");
}

/* Handshakes take real time, so only one seed in four has mutual TLS. */
static void
put_config(const struct node *n, struct gs_buf *out)
{
    const struct plan *p = configured;
    uint32_t machine = n->machine->index;
    char ip[GS_ADDR_TEXT];

    (void)gs_addr_ip_text(&n->machine->address, ip);
    if (p->shape.has_zones)
        gs_buf_printf(out, "zone: z%u\n", machine);
    gs_buf_printf(out,
                  "node: n%u\nstate_dir: /var/lib/gossamer\nidentity: { mode: %s }\n"
                  "proxy: { outbound: '%s:4140', inbound: '%s:4143', workers: %u,\n"
                  "  overload_protection: %s }\n"
                  "admin: { listen: '%s:4191', socket: " PROCESS_SOCKET " }\n"
                  "gossip: { bind: '%s:4190', key_file: " WHOLE_KEY_FILE ", join: [10.0.0.1] }\n"
                  "services:\n",
                  machine, p->seed % 4 == 0 ? "mesh" : "off", ip, ip, p->workers,
                  run_is_unprotected ? "false" : "true", ip, ip);
    for (uint32_t i = 0; i < p->agent_count; i++)
        gs_buf_printf(out, "- { name: agent%u, outbound: '%s:%u' }\n", i, ip, AGENT_PORT + i);
    for (uint32_t i = 0; i < p->shape.services; i++)
        put_service(p, i, machine, ip, out);
}

static void
apply_rule(struct mesh *m, const struct shape *s)
{
    GS_BUF_LOCAL(text, 4096);

    for (uint32_t i = 0; i < s->services; i++) {
        const char *name = run_service_name(i);

        if (s->rule == RULE_RETRIES)
            gs_buf_printf(&text, RETRIES_FORMAT, name, name, name);
        else if (s->rule == RULE_BREAKER)
            gs_buf_printf(&text, BREAKER_FORMAT, name, name);
    }
    if (text.len > 0)
        expect(m, apply(&m->nodes[0], gs_buf_cstr(&text)) == 200);
}

void
run_mesh(struct run *r, const struct plan *p, FILE *trace)
{
    struct mesh *m;

    configured = p;
    m = mesh_new(&(struct setup){ WHOLE, .place = EVERYWHERE, .nodes = p->machines, .instances = 1,
                                  .put_config = put_config, .seed = p->seed, .trace = trace });
    m->instances[0].listed = false; /* the workload has its own servers */
    *r = (struct run){ .plan = p, .mesh = m, .trace = trace, .loops = m->outside };
    servers_start(r);
    converge_within(m, 10 * SECOND);
    apply_rule(m, &p->shape);
    mesh_run(m, 10 * SECOND); /* for the first health checks */
    run_traffic(r);
    converge_within(m, 60 * SECOND);
    compare_with_stat(m, r);
    mesh_end(m);
    memcpy(r->failure, m->why, sizeof(r->failure));
    mesh_free(m);
    clients_free();
    servers_free();
}
