/* run.c - sets up the machines for a workload, with or without nodes, and runs it to its end. */
#include "mesh/config/json.h"
#include "tests/sim/baseline/baseline.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"

/* What tutorials on Istio recommend for the calls of agents. */
static const char *const manifests[RULES] = {
    [RULE_RETRIES] =
        "apiVersion: networking.istio.io/v1\nkind: VirtualService\nmetadata: { name: tools }\n"
        "spec: { hosts: [tools], http: [{ route: [{ destination: { host: tools } }],\n"
        "  retries: { attempts: 3, perTryTimeout: 30s,\n"
        "    retryOn: '5xx,reset,connect-failure,retriable-4xx' } }] }",
    [RULE_BREAKER] =
        "apiVersion: networking.istio.io/v1\nkind: DestinationRule\nmetadata: { name: tools }\n"
        "spec: { host: tools, trafficPolicy: {\n"
        "  connectionPool: { tcp: { maxConnections: 100 },\n"
        "    http: { http1MaxPendingRequests: 50, http2MaxRequests: 100 } },\n"
        "  outlierDetection: { consecutive5xxErrors: 5, interval: 30s, baseEjectionTime: 60s,\n"
        "    maxEjectionPercent: 50 } } }",
};

static const struct plan *configured; /* for put_config() */

struct gs_addr
run_address(uint32_t machine, uint32_t port)
{
    struct gs_addr a = machines.at[machine].address;

    a.port = (uint16_t)port;
    return a;
}

/* ---- the network ---- */

static bool
is_over(const struct run *r)
{
    return r->ended == r->plan->call_count;
}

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

    if (is_over(run))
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
    if (!is_over(run))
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
    agents_start(r);
    while (!is_over(r)) /* this ends, because every agent gives up at last */
        GS_ASSERT(machines_step());
    machines.delay_ns = usual_delay_ns;
    agents_stop();
    servers_stop();
    mesh_run(NULL, 2 * SECOND);
}

/* ---- `stat` must show what the agents have got ---- */

/* The member of `stat` that counts this call besides "requests", or NULL if it was served. */
static const char *
count_of_outcome(const struct outcome *o)
{
    if (o->ending == SERVED || o->ending == LOST_SESSION)
        return NULL;
    if (o->ending == GAVE_UP)
        return "cancelled";
    if (o->is_refused)
        return "refused";
    return o->ending == ERROR_STATUS && o->status < 500 ? "client_errors" : "failed";
}

static void
compare_with_stat(struct mesh *m, const struct run *r)
{
    static const char *const names[] = { "requests", "failed", "refused", "cancelled",
                                         "client_errors" };
    const char *response = operator_get(&m->nodes[0], "/api/v1/stat?mesh=true&by=service");
    GS_ARENA_LOCAL(arena, 4096);
    const struct tree *rows =
        tree_list(tree_from_json(gs_slice_str(strchr(response, '{')), &arena), "stat");

    for (size_t i = 0; i < GS_COUNT(names); i++) {
        double seen = 0, shown = 0;

        GS_EACH(const struct outcome, o, r->outcomes, r->plan->call_count)
            seen += i == 0 || strcmp(count_of_outcome(o) ?: "", names[i]) == 0;
        GS_VEC_EACH_POINTER(const struct tree, row, rows)
            shown += tree_is(row, "direction", "outbound") ? tree_number(row, names[i]) : 0;
        if (shown != seen)
            mesh_fail(m, PATH_EXPECTED, "stat has %.0f %s, but the agents have seen %.0f", shown,
                      names[i], seen);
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
    agents_free();
    servers_free();
}

/* Handshakes take real time, so only one seed in four has mutual TLS. */
static void
put_config(const struct node *n, struct gs_buf *out)
{
    const struct plan *p = configured;
    uint32_t machine = n->machine->index;
    char ip[GS_ADDR_TEXT];

    (void)gs_addr_ip_text(&n->machine->address, ip);
    gs_buf_printf(out,
                  "node: n%u\nstate_dir: /var/lib/gossamer\nidentity: { mode: %s }\n"
                  "proxy: { outbound: '%s:4140', inbound: '%s:4143', workers: %u }\n"
                  "admin: { listen: '%s:4191', socket: " PROCESS_SOCKET " }\n"
                  "gossip: { bind: '%s:4190', key_file: " WHOLE_KEY_FILE ", join: [10.0.0.1] }\n"
                  "services:\n",
                  machine, p->seed % 4 == 0 ? "mesh" : "off", ip, ip, p->workers, ip, ip);
    for (uint32_t i = 0; i < p->agent_count; i++)
        gs_buf_printf(out, "- { name: agent%u, outbound: '%s:%u' }\n", i, ip, AGENT_PORT + i);
    gs_buf_put_str(out, "- { name: tools, port: 80, protocol: http, instances: [");
    for (uint32_t i = 0; i < p->server_count; i++) {
        if (p->servers[i].machine == machine)
            gs_buf_printf(out, "{ address: '%s:%u' },", ip, SERVER_PORT + i);
    }
    gs_buf_put_str(out, "] }\n");
}

void
run_mesh(struct run *r, const struct plan *p, FILE *trace)
{
    struct mesh *m;

    configured = p;
    m = mesh_new(&(struct setup){ WHOLE, .place = EVERYWHERE, .nodes = p->machines, .instances = 1,
                                  .put_config = put_config, .seed = p->seed, .trace = trace });
    m->instances[0].listed = false; /* the workload has its own servers */
    *r = (struct run){ .plan = p, .has_mesh = true, .trace = trace, .loops = m->outside };
    servers_start(r);
    converge_within(m, 10 * SECOND);
    if (manifests[p->kind.rule])
        expect(m, apply(&m->nodes[0], manifests[p->kind.rule]) == 200);
    mesh_run(m, 10 * SECOND); /* for the first health checks */
    GS_EACH(const struct planned_call, c, p->calls, p->call_count)
        m->nodes[p->agents[c->agent].machine].raw_requests++;
    run_traffic(r);
    converge_within(m, 60 * SECOND);
    compare_with_stat(m, r);
    mesh_end(m);
    memcpy(r->failure, m->why, sizeof(r->failure));
    mesh_free(m);
    agents_free();
    servers_free();
}
