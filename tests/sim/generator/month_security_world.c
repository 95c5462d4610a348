/* month_security_world.c - the machines of month_security.h, and the calls between them. Each
 * service has one server, which accepts every request. */
#include <inttypes.h>

#include "tests/sim/generator/month_security.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/server.h"

#define FIRST_PORT 9100
#define FIRST_UID 1000
#define FORGED_STATUS 203

const char *const month_services[SERVICES] = { "agent", "tools", "web", "llm" };
const char *const month_callers[CALLERS + 1] = { "ann", "bob", "eve", "a client without TLS" };

static struct server servers[SERVICES];
static bool is_scaled_to_zero[SERVICES];

uint32_t
month_host(enum month_service s)
{
    return s == LLM ? 2 : s;
}

void
month_put_config(const struct node *n, struct gs_buf *out)
{
    unsigned index = n->machine->index, host = index + 1;

    gs_buf_printf(out,
                  "node: n%u\nstate_dir: /var/lib/gossamer\nidentity: { mode: mesh }\n"
                  "proxy: { outbound: '10.0.0.%u:4140', inbound: '10.0.0.%u:4143', workers: 1 }\n"
                  "admin: { listen: '10.0.0.%u:4191', socket: " PROCESS_SOCKET " }\n"
                  "gossip: { key_file: " WHOLE_KEY_FILE ", bind: '10.0.0.%u:4190', "
                  "join: ['10.0.0.1:4190', '10.0.0.2:4190', '10.0.0.3:4190'] }\n",
                  index, host, host, host, host);
    if (index == month_host(LLM) && !is_scaled_to_zero[LLM])
        gs_buf_printf(out, "external: [{ name: llm, targets: ['http://10.0.0.%u:%u'] }]\n", host,
                      FIRST_PORT + LLM);
    gs_buf_put_str(out, "services:\n");
    for (unsigned c = 0; c < CALLERS; c++)
        gs_buf_printf(out, "- { name: %s, identity: { uid: %u } }\n", month_callers[c],
                      FIRST_UID + c);
    for (enum month_service s = 0; s < LLM; s++) {
        if (month_host(s) == index && !is_scaled_to_zero[s])
            gs_buf_printf(out,
                          "- { name: %s, protocol: http, instances: [{ address: '10.0.0.%u:%u', "
                          "labels: { app: %s, version: v%u } }] }\n",
                          month_services[s], host, FIRST_PORT + s, month_services[s], 1 + s % 2);
    }
}

static void
on_request(struct server_conn *c)
{
    bool is_forged = gs_slice_eq(message_field(&c->request, "x-user"), GS_SLICE("forged"));

    server_head(c, is_forged ? FORGED_STATUS : 200, "connection: close\r\n");
    server_end(c);
}

static void
settle(struct mesh *m)
{
    converge_within(m, 60 * SECOND);
    mesh_run(m, 5 * SECOND); /* for health checks */
}

void
month_start(struct mesh *m)
{
    m->instances[0].listed = false; /* the servers replace the simulator's usual instance */
    for (enum month_service s = 0; s < SERVICES; s++)
        server_start(&servers[s], m, month_host(s), FIRST_PORT + s, on_request);
    settle(m);
}

void
month_stop(void)
{
    for (enum month_service s = 0; s < SERVICES; s++)
        server_stop(&servers[s]);
}

/* Each caller has a machine of its own, but a provider can only be called through its node. A
 * client has no identity if it connects to the proxy of another machine. */
enum month_result
month_call(struct mesh *m, enum month_caller from, enum month_service to, struct month_request r)
{
    struct node *proxy = &m->nodes[to == LLM || from == PLAINTEXT ? month_host(to) : from];
    struct node *own = from == PLAINTEXT ? &m->nodes[(month_host(to) + 1) % MONTH_NODES] : proxy;
    const char *body = r.body ?: "";
    enum month_result result = REFUSED;
    struct gs_slice refusal;
    char text[1024];
    struct line *l;

    own->machine->client_uid = FIRST_UID + from;
    proxy->raw_requests++;
    l = line_open_from(m, own, &proxy->outbounds[0]);
    (void)snprintf(text, sizeof(text),
                   "%s %s HTTP/1.1\r\nhost: %s\r\n%scontent-length: %zu\r\n\r\n%s", r.method,
                   r.path, month_services[to], r.fields ?: "", strlen(body), body);
    line_say(l, text);
    mesh_until(m, l->answers == 1);
    refusal = message_field(&l->answer, "proxy-status");
    if (l->answer.status >= 404 && l->answer.status != 429)
        mesh_fail(m, PATH_EXPECTED, "setup: %s got %u from %s: %.*s", month_callers[from],
                  l->answer.status, month_services[to], GS_SLICE_FMT(refusal));
    if (refusal.len == 0 && l->answer.status < 400)
        result = l->answer.status == FORGED_STATUS ? SERVED_AS_FORGED : SERVED;
    line_close(l);
    return result;
}

void
month_scale(struct mesh *m, enum month_service s, bool has_instance)
{
    is_scaled_to_zero[s] = !has_instance;
    node_publish(&m->nodes[month_host(s)]);
    settle(m);
}

void
month_pass_a_day(struct mesh *m)
{
    mesh_run(m, 11 * SECOND); /* the history takes the latest calls */
    for (uint32_t i = 0; i < MONTH_NODES; i++)
        machines.at[i].clock_ns += 25 * 3600 * (int64_t)SECOND;
    mesh_run(m, 11 * SECOND);
}

void
month_replace(struct mesh *m, struct node *n, bool vanishes)
{
    uint32_t starts = n->starts;

    if (vanishes) {
        node_kill(n);
        mesh_run(m, 30 * SECOND);
        disk_lose(n->machine);
        node_start(n);
    } else {
        whole_replace(n);
        mesh_until(m, n->starts > starts);
    }
    settle(m);
}
