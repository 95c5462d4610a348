/* traces.c - a node exports its spans to collectors on two machines. */
#include "tests/sim/node/server.h"
#include "tests/sim/node/whole.h"

#define PORT 4318

static struct collector {
    struct server server;
    unsigned status;
    uint32_t requests, with_key;
} collectors[2];

static void
on_request(struct server_conn *c)
{
    struct collector *at = GS_CONTAINER(c->server, struct collector, server);

    at->requests++;
    at->with_key += message_field(&c->request, "x-key").len > 0;
    server_head(c, at->status, "");
    server_end(c);
}

static void
start(struct mesh *m, const char *config)
{
    for (uint32_t i = 0; i < GS_COUNT(collectors); i++) {
        collectors[i] = (struct collector){ .status = 200 };
        server_start(&collectors[i].server, m, i, PORT, on_request);
    }
    converge_within(m, 10 * SECOND);
    m->more_config = config;
    whole_restart(&m->nodes[0]);
    mesh_run(m, SECOND);
    converge_within(m, 10 * SECOND);
}

static void
stop(void)
{
    for (size_t i = 0; i < GS_COUNT(collectors); i++)
        server_stop(&collectors[i].server);
}

static void
a_working_address_is_kept(struct mesh *m)
{
    start(m, "tracing: { endpoint: 'http://0-1.test:4318', sample: 100% }\n");
    collectors[0].status = 503;
    for (uint32_t batches = 1; batches <= 3; batches++) {
        (void)get(m);
        mesh_until(m, collectors[1].requests == batches);
    }
    expect(m, collectors[0].requests == 1);
    collectors[0].status = 200;
    collectors[1].status = 503;
    (void)get(m);
    mesh_until(m, collectors[0].requests == 2);
    stop();
}

/* The variables apply to the second collector. A reload chooses it during a lookup of the first. */
static void
headers_go_only_to_their_collector(struct mesh *m)
{
    static char endpoint[] = "OTEL_EXPORTER_OTLP_ENDPOINT=http://1.test:4318";
    static char headers[] = "OTEL_EXPORTER_OTLP_HEADERS=x-key=secret";
    static char *const env[] = { endpoint, headers, NULL };

    m->nodes[0].machine->env = env;
    start(m, "tracing: { endpoint: 'http://0.test:4318', sample: 100% }\n");
    machines.lookup_ns = SECOND;
    machines.lookups = 0;
    (void)get(m);
    mesh_until(m, machines.lookups > 0);
    m->more_config = "tracing: { sample: 100% }\n";
    node_publish(&m->nodes[0]);
    mesh_until(m, collectors[0].requests + collectors[1].requests == 1);
    expect(m, collectors[0].with_key == 0);
    expect(m, collectors[1].with_key == 1);
    machines.lookup_ns = 0;
    stop();
}

#define TWO .where = ONLY_EVERYWHERE, .setup = { WHOLE, .nodes = 2, .instances = 1 }

const struct scenario_of_path trace_scenarios[] = {
    { "traces.a_working_address_is_kept", a_working_address_is_kept, TWO },
    { "traces.headers_go_only_to_their_collector", headers_go_only_to_their_collector, TWO },
    { NULL },
};
