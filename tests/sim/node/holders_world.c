/* holders_world.c - the providers, agents and configurations that holders_world.h describes. */
#include "tests/sim/node/holders_world.h"

#include <stdlib.h>

#define PROVIDER_MACHINE 2
#define TARGET_PORT(holder, index) (9100 + 10 * (holder) + (index))
#define GATEWAY_PORT 9200
#define AGENT_PORT 5001 /* of the first agent */
#define USAGE "\"usage\":{\"prompt_tokens\":990,\"completion_tokens\":10}"
#define INSTANCE(port, labels)                                                                     \
    "instances: [{ address: '127.0.0.1:" #port "', health: { enabled: false }, labels: { " labels  \
    " } }]"
#define JSON "content-type: application/json\r\n"

struct holders_world shared;

/* ---- the nodes ---- */

static void
put_agent(const struct node *n, enum agent a, const char *fields, struct gs_buf *out)
{
    (void)gs_buf_printf(out, "- { outbound: '%s:%u', %s }\n",
                        GS_ADDR_IP_TEXT_OF(&n->machine->address), AGENT_PORT + a, fields);
}

static void
put_key_files(const struct node *n)
{
    char path[32], line[64];

    for (uint32_t i = 0; i < 4; i++) {
        (void)snprintf(path, sizeof(path), "/etc/key-%u", TARGET_PORT(i / 2, i % 2));
        (void)snprintf(line, sizeof(line), "Authorization: Bearer %s\n", path + strlen("/etc/"));
        disk_put(n->machine, path, gs_slice_str(line));
    }
}

void
shared_put_config(const struct node *n, struct gs_buf *out)
{
    uint32_t i = n->machine->index;
    char gateway[128];

    whole_put_config(n, out);
    if (shared.external[i])
        put_key_files(n);
    if (shared.external[i])
        (void)gs_buf_printf(out, "external: [%s]\n", shared.external[i]);
    if (i == 0 && shared.first_site)
        (void)gs_buf_printf(out, "site: %s\n", shared.first_site);
    if (i < 2)
        return;
    (void)gs_buf_put_str(out, "services:\n");
    if (i == 3) {
        put_agent(n, GUEST, "name: guest", out);
        put_agent(n, OTHER, "name: other", out);
        return;
    }
    (void)snprintf(gateway, sizeof(gateway), "name: gateway, instances: [{ address: '%s:%u' }]",
                   GS_ADDR_IP_TEXT_OF(&n->machine->address), GATEWAY_PORT);
    put_agent(n, CODER, "name: coder, " INSTANCE(1, "version: v1, team: red"), out);
    put_agent(n, CANARY, "name: coder, port: 81, " INSTANCE(2, "version: v2, team: blue"), out);
    put_agent(n, LOOPER, "name: looper", out);
    put_agent(n, GATEWAY, gateway, out);
}

const char *
shared_llm(uint32_t holder, const char *fields, const char *before)
{
    static char texts[8][512];
    static unsigned next;
    char *text = texts[next++ % GS_COUNT(texts)];

    (void)snprintf(text, sizeof(texts[0]),
                   "{ name: llm, %s targets: [%s"
                   "{ name: first, url: 'http://2.test:%u', headers_file: /etc/key-%u }, "
                   "{ name: second, url: 'http://2.test:%u', headers_file: /etc/key-%u }] }",
                   fields, before, TARGET_PORT(holder, 0), TARGET_PORT(holder, 0),
                   TARGET_PORT(holder, 1), TARGET_PORT(holder, 1));
    return text;
}

/* ---- the providers ---- */

static void
send_raw(struct server_conn *c, struct gs_slice bytes)
{
    loop_touch(c->server->loop);
    stream_write_slice(c->stream, bytes);
}

static void
send_frame(struct server_conn *c, const char *json)
{
    const char head[] = { '\x81', (char)strlen(json) };

    GS_ASSERT(strlen(json) < 126);
    send_raw(c, gs_slice(head, sizeof(head)));
    send_raw(c, gs_slice_str(json));
}

static void
end_response(struct server_conn *c, const char *text)
{
    server_chunk(c, gs_slice_str(text));
    server_end(c);
    message_init(&c->request, false, false); /* the node reuses the connection */
}

static void
respond(struct server_conn *c, unsigned status, const char *fields, const char *text)
{
    server_head(c, status, fields);
    end_response(c, text);
}

/* A stream has its usage only if the request has asked for that. */
static void
end_stream(struct server_conn *c)
{
    c->ends_ns = 0;
    if (message_field(&c->request, "upgrade").len > 0) {
        send_frame(c, "{\"type\":\"response.completed\",\"response\":{\"model\":\"m\","
                      "\"usage\":{\"input_tokens\":990,\"output_tokens\":10}}}");
        return;
    }
    if (strstr(c->body, "include_usage"))
        server_chunk(c, GS_SLICE("data: {\"model\":\"m\",\"choices\":[]," USAGE "}\n\n"));
    end_response(c, "data: [DONE]\n\n");
}

static void
serve_model(struct target *t, struct server_conn *c)
{
    t->served++;
    if (message_field(&c->request, "upgrade").len > 0) {
        send_raw(c,
                 GS_SLICE("HTTP/1.1 101 S\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n"));
        send_frame(c, "{\"type\":\"response.created\",\"response\":{\"model\":\"m\"}}");
        c->ends_ns = machines.now_ns + STREAM_NS;
    } else if (c->request.length < sizeof(c->body) && strstr(c->body, "\"stream\":true")) {
        server_head(c, 200, "content-type: text/event-stream\r\n");
        server_chunk(c, GS_SLICE("data: {\"model\":\"m\",\"choices\":[{\"delta\":"
                                 "{\"content\":\"a\"}}]}\n\n"));
        c->ends_ns = t->status == STALLS ? 0 : machines.now_ns + STREAM_NS;
    } else {
        respond(c, 200, JSON, "{\"model\":\"m\"," USAGE "}");
    }
}

static void
on_request(struct server_conn *c)
{
    struct target *t = GS_CONTAINER(c->server, struct target, server);
    size_t at = (size_t)(t - shared.targets[0]);
    struct gs_slice path = message_word(&c->request, 1);
    char key[32];

    if (gs_slice_eq(message_word(&c->request, 0), GS_SLICE("PRI"))) { /* it speaks no HTTP/2 */
        server_head(c, 505, "connection: close\r\n");
        server_end(c);
        return;
    }
    (void)snprintf(key, sizeof(key), "Bearer key-%zu", TARGET_PORT(at / 2, at % 2));
    GS_ASSERT(gs_slice_eq(message_field(&c->request, "authorization"), gs_slice_str(key)));
    GS_ASSERT(message_field(&c->request, "gossamer-from").len == 0);
    t->asked++;
    t->last = c->request;
    if (t->status == HANGS)
        return;
    if (t->status == 401)
        respond(c, 401, JSON, "{\"error\":{\"code\":\"invalid_api_key\"}}");
    else if (t->status > STALLS)
        respond(c, t->status, JSON "retry-after: 1\r\n", "{\"error\":{\"message\":\"no\"}}");
    else if (gs_slice_eq(path, GS_SLICE("/v1/models")))
        respond(c, 200, JSON,
                at % 2 == 0 ? "{\"data\":[{\"id\":\"m1\",\"object\":\"model\"}]}"
                            : "{\"data\":[{\"id\":\"m2\",\"object\":\"model\"}]}");
    else if (gs_slice_eq(path, GS_SLICE("/mcp")))
        respond(c, 200, JSON "mcp-session-id: s1\r\n", "{}");
    else if (gs_slice_contains(path, "_1"))
        respond(c, t->has_file ? 200 : 404, JSON, t->has_file ? "{}" : "{\"error\":{}}");
    else
        serve_model(t, c);
}

static void on_gateway_request(struct server_conn *c);

/* ---- the agents ---- */

static void
on_connected(void *sink)
{
    struct answer *a = sink;

    stream_write_slice(a->stream, gs_slice(a->request.ptr, a->head_bytes ?: a->request.len));
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct answer *a = sink;
    size_t len = GS_MIN(bytes.len, sizeof(a->text) - 1 - a->len);

    memcpy(a->text + a->len, bytes.ptr, len);
    a->len += len;
    a->status = (unsigned)strtoul(a->text + strlen("HTTP/1.1 "), NULL, 10);
    if (a->relay)
        send_raw(a->relay, bytes);
    if (a->status == 101 && strstr(a->text, "response.completed"))
        stream_abort(a->stream);
}

static void
on_ended(void *sink, enum stream_end how GS_UNUSED)
{
    stream_abort(((struct answer *)sink)->stream);
}

static void
on_closed(void *sink)
{
    struct answer *a = sink;

    a->stream = NULL;
    gs_buf_fini(&a->request);
}

static void
write_request(struct answer *a, const struct prompt *p)
{
    const char *method = p->method ?: p->is_socket ? "GET" : "POST";
    GS_BUF_LOCAL(body, 1 << 20);

    if (strcmp(method, "POST") == 0)
        (void)gs_buf_printf(&body, "{\"model\":\"%s\",\"messages\":[],\"stream\":%s%*s}",
                            p->model ?: "m", p->is_stream ? "true" : "false", (int)p->padding, "");
    gs_buf_init(&a->request, 2 << 20);
    (void)gs_buf_printf(&a->request, "%s %s HTTP/1.1\r\nhost: %s\r\n%s", method,
                        p->path
                            ?: p->is_socket ? "/v1/responses"
                                            : "/v1/chat/completions",
                        p->host ?: "llm", p->fields ?: "");
    if (p->is_socket)
        (void)gs_buf_put_str(&a->request, "connection: upgrade\r\nupgrade: websocket\r\n\r\n");
    else
        (void)gs_buf_printf(&a->request, "%sconnection: close\r\ncontent-length: %zu\r\n\r\n",
                            p->is_grpc ? "content-type: application/grpc\r\n" : JSON, body.len);
    a->head_bytes = p->holds_body ? a->request.len : 0;
    (void)gs_buf_put_slice(&a->request, gs_buf_slice(&body));
}

struct answer *
prompt_start(struct mesh *m, struct prompt p)
{
    static const struct stream_sink_ops ops = { stream_sink_any_bytes, on_data,      on_ended,
                                                stream_sink_ignore,    on_connected, on_closed };
    struct node *n = &m->nodes[p.from == HOLDER_NODE ? 0 : p.from < GUEST ? 2 : 3];
    struct gs_loop *loop = m->outside[p.is_from_afar ? 1 : n->machine->index];
    struct answer *a = &shared.answers[shared.answer_count++ % GS_COUNT(shared.answers)];
    struct gs_addr to = n->outbounds[0];

    GS_ASSERT(!a->stream);
    *a = (struct answer){ NULL };
    write_request(a, &p);
    if (p.from < LIMITED_NODE)
        to.port = (uint16_t)(AGENT_PORT + p.from);
    for (uint32_t i = 0; i < m->node_count; i++)
        m->nodes[i].raw_requests += 4; /* with its mirror, and what a holder hands back */
    loop_touch(loop);
    a->stream = stream_tcp_connect(loop, &to, &ops, a);
    return a;
}

void
prompt_finish(struct answer *a)
{
    loop_touch(a->stream->loop);
    stream_write_slice(a->stream, gs_slice_from(gs_buf_slice(&a->request), a->head_bytes));
}

struct answer *
prompt_wait(struct mesh *m, struct answer *a)
{
    for (uint64_t end_ns = machines.now_ns + 120 * SECOND; a->stream && machines.now_ns < end_ns;)
        shared_run(m, 10 * MS);
    expect(m, !a->stream);
    return a;
}

void
prompt_give_up(struct mesh *m, struct answer *a)
{
    loop_touch(a->stream->loop);
    stream_abort(a->stream);
    shared_run(m, 100 * MS);
}

uint32_t
prompts_with(struct mesh *m, unsigned status, uint32_t count, struct prompt p)
{
    uint32_t found = 0;

    while (count-- > 0)
        found += prompt_wait(m, prompt_start(m, p))->status == status;
    return found;
}

/* The gateway calls llm under its own name, and passes the response on with its usage. */
static void
on_gateway_request(struct server_conn *c)
{
    prompt_start(shared.mesh, (struct prompt){ GATEWAY })->relay = c;
}

/* ---- a scenario ---- */

void
shared_run(struct mesh *m, uint64_t ns)
{
    for (uint64_t end_ns = machines.now_ns + ns; machines.now_ns < end_ns;) {
        mesh_run(m, GS_MIN(end_ns - machines.now_ns, 100 * MS));
        for (size_t i = 0; i < 4; i++) {
            GS_LIST_EACH_ENTRY_SAFE(struct server_conn, c,
                                    &shared.targets[i / 2][i % 2].server.conns, link) {
                if (c->ends_ns > 0 && c->ends_ns <= machines.now_ns)
                    end_stream(c);
            }
        }
    }
}

static void
start_target(struct mesh *m, uint32_t holder, uint32_t index)
{
    server_start(&shared.targets[holder][index].server, m, PROVIDER_MACHINE,
                 (uint16_t)TARGET_PORT(holder, index), on_request);
}

void
shared_reload(struct mesh *m)
{
    mesh_publish(m);
    shared_run(m, 2 * SECOND);
}

void
shared_begin(struct mesh *m, const char *policy)
{
    GS_BUF_LOCAL(text, 8192);

    shared.mesh = m;
    for (uint32_t i = 0; i < 4; i++)
        start_target(m, i / 2, i % 2);
    server_start(&shared.gateway, m, 2, GATEWAY_PORT, on_gateway_request);
    shared_run(m, 15 * SECOND);
    for (uint32_t i = 0; i < 2; i++)
        shared.external[i] = shared_llm(i, "shared: true,", "");
    shared_reload(m);
    (void)gs_buf_printf(&text, "%s%s",
                        MANIFEST("gossamer.dev", "Pricing", "prices",
                                 "models: [{ names: ['*'], input: 1000, output: 1000 }]"),
                        policy);
    expect(m, apply(&m->nodes[0], gs_buf_cstr(&text)) == 200);
    shared_run(m, 2 * SECOND);
}

void
shared_end(struct mesh *m)
{
    for (size_t i = 0; i < 4; i++)
        server_stop(&shared.targets[i / 2][i % 2].server);
    server_stop(&shared.gateway);
    GS_EACH(struct answer, a, shared.answers, GS_COUNT(shared.answers)) {
        if (a->stream) {
            loop_touch(a->stream->loop);
            stream_abort(a->stream);
        }
    }
    mesh_run(m, SECOND);
    memset(&shared, 0, sizeof(shared));
}

void
shared_set_status(unsigned first, unsigned second)
{
    for (size_t i = 0; i < 2; i++) {
        shared.targets[i][0].status = first;
        shared.targets[i][1].status = second;
    }
}

uint32_t
shared_asked(void)
{
    return shared.targets[0][0].asked + shared.targets[0][1].asked + shared.targets[1][0].asked +
           shared.targets[1][1].asked;
}

uint32_t
shared_served(void)
{
    return shared.targets[0][0].served + shared.targets[0][1].served + shared.targets[1][0].served +
           shared.targets[1][1].served;
}

/* ---- what the operator sees ---- */

uint64_t
shared_number(struct mesh *m, const char *path, const char *after, const char *key)
{
    const char *at;

    shared_run(m, 4 * SECOND);
    at = strstr(operator_get(&m->nodes[2], path), after);
    at = at ? strstr(at, key) : NULL;
    return at ? strtoull(at + strlen(key), NULL, 10) : 0;
}

uint64_t
billed_calls(struct mesh *m, const char *caller)
{
    return shared_number(m, "/api/v1/cost?since=2000-01", caller ?: "\"total\":", "\"calls\":");
}

uint64_t
budget_used(struct mesh *m, const char *host, const char *limit)
{
    char both[128];

    (void)snprintf(both, sizeof(both), "\"default/%s\",\"limit\":\"%s", host, limit);
    shared_run(m, 30 * SECOND);
    return shared_number(m, "/api/v1/limits", both, "\"used\":");
}

bool
node_shows(struct mesh *m, uint32_t node, const char *path, const char *text)
{
    return strstr(operator_get(&m->nodes[node], path), text) != NULL;
}

unsigned
node_post(struct mesh *m, uint32_t node, const char *path, const char *body)
{
    struct apply a = { NULL };

    operator_post(&a, &m->nodes[node], path, body);
    mesh_until(m, a.over);
    return a.status;
}

bool
avoids_a_holder(struct mesh *m)
{
    return node_shows(m, 2, "/api/v1/endpoints?service=llm&mesh=false", "\"state\":\"ejected\"") ||
           strstr(operator_response(), "cooling_s");
}
