/* meetings.c - requests in which two features meet that once failed together. Two scripted servers,
 * a and b, run beside the only node. Each scenario decides what they are: providers, or
 * instances. */
#include <gossamer/base/alloc.h>
#include <gossamer/limits/agents.h>
#include <gossamer/limits/requests.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/server.h"
#include "tests/sim/node/whole.h"

#define OBJECT(api, kind, name, spec)                                                              \
    "---\n{ apiVersion: " api "/v1, kind: " kind ", metadata: { name: " name " }, spec: { " spec   \
    " } }\n"
#define RULE(host, fields)                                                                         \
    OBJECT("networking.istio.io", "VirtualService", host,                                          \
           "hosts: [" host "], http: [{ " fields " }]")
#define TO(host) "route: [{ destination: { host: " host " } }]"
#define PROVIDERS                                                                                  \
    "external: [{ name: llm, targets: ['http://0.test:9001', 'http://0.test:9002'] }]\n"
#define INSTANCE(name, port) "{ name: " name ", instances: [{ address: '10.0.0.1:" port "' }] }"
#define TWO_INSTANCES                                                                              \
    "services: [{ name: llm, instances: [{ address: '10.0.0.1:9001' }, "                           \
    "{ address: '10.0.0.1:9002' }] }]\n"
#define CHAT "POST /v1/chat/completions"
#define JSON "content-type: application/json\r\n"
#define EVENTS "content-type: text/event-stream\r\n"

static struct peer {
    struct server server;
    struct response {
        unsigned status; /* 0: the server does not respond */
        const char *fields, *body;
    } response;
    uint32_t requests;   /* that have arrived completely */
    struct message last; /* of those */
} a, b;

static void
on_request(struct server_conn *c)
{
    struct peer *p = GS_CONTAINER(c->server, struct peer, server);

    p->requests++;
    p->last = c->request;
    if (p->response.status == 0)
        return;
    server_head(c, p->response.status, p->response.fields);
    server_chunk(c, gs_slice_str(p->response.body));
    server_end(c);
    message_init(&c->request, false, false); /* the node reuses the connection */
}

/* Reloads the node with these further lines in its configuration. */
static void
configure(struct mesh *m, const char *config)
{
    m->more_config = config;
    mesh_publish(m);
    mesh_run(m, 5 * SECOND);
}

static void
begin(struct mesh *m, const char *config, const char *policy)
{
    a = b = (struct peer){ .response = { 200, JSON, "{}" } };
    server_start(&a.server, m, 0, 9001, on_request);
    server_start(&b.server, m, 0, 9002, on_request);
    converge_within(m, 10 * SECOND);
    m->instances[0].listed = false;
    configure(m, config);
    expect(m, !policy || apply(&m->nodes[0], policy) == 200);
}

static void
end(void)
{
    server_stop(&a.server);
    server_stop(&b.server);
}

/* Sends a request to the host llm. `start` is its method and path. */
static struct line *
send_to_llm(struct mesh *m, const char *start, const char *fields, const char *body)
{
    struct line *l = line_open(m, &m->nodes[0]);
    char head[512];

    (void)snprintf(head, sizeof(head), "%s HTTP/1.1\r\nhost: llm\r\ncontent-length: %zu\r\n%s\r\n",
                   start, strlen(body), fields);
    line_say(l, head);
    if (body[0])
        line_say(l, body);
    return l;
}

/* Waits for the response, and returns its status, or 0 if the node has closed the connection. */
static unsigned
finish(struct mesh *m, struct line *l)
{
    unsigned status;

    mesh_until(m, l->answers > 0 || l->ended);
    m->last_response = l->answer;
    status = l->answers > 0 ? l->answer.status : 0;
    line_close(l);
    return status;
}

/* Returns a JSON object with these members, and a text of that size. The caller frees it. */
static char *
padded(const char *members, int bytes)
{
    size_t size = strlen(members) + (size_t)bytes + 32;
    char *text = gs_alloc(size);

    (void)snprintf(text, size, "{%s,\"input\":\"%*s\"}", members, bytes, "");
    return text;
}

/* Given  a policy by tool, and a prompt that looks like a request for the list of tools
 * When   the caller gets the first provider's error, which has the status 200
 * Then   the filter for that list leaves the request's body alone, which is still kept */
static void
a_filter_meets_a_kept_error(struct mesh *m)
{
    char *prompt = padded("\"method\":\"tools/list\",\"model\":\"m\"", 20000);

    begin(m, PROVIDERS,
          OBJECT("security.istio.io", "AuthorizationPolicy", "tools",
                 "action: DENY, rules: [{ when: [{ key: 'request.headers[mcp-name]', "
                 "values: ['delete_*'] }] }]"));
    a.response =
        (struct response){ 200, EVENTS, "data: {\"error\":{\"type\":\"overloaded_error\"}}\n\n" };
    server_stop(&b.server);
    expect(m, finish(m, send_to_llm(m, CHAT, JSON, prompt)) == 200);
    expect(m, m->last_response.length == strlen(a.response.body));
    mesh_run(m, SECOND);
    expect(m, m->nodes[0].loop->blocks.held_bytes < 10000);
    gs_free(prompt);
    end();
}

/* The first provider has sent only one of the two line ends behind its error. */
static void
a_fallback_meets_half_the_end_of_an_event(struct mesh *m)
{
    begin(m, PROVIDERS, NULL);
    a.response =
        (struct response){ 200, EVENTS, "data: {\"error\":{\"type\":\"overloaded_error\"}}\n" };
    server_stop(&b.server);
    expect(m, finish(m, send_to_llm(m, CHAT, JSON, "{\"model\":\"m\"}")) == 200);
    expect(m, m->last_response.length == strlen(a.response.body) + 1);
    end();
}

/* Given  a request to an instance, and a reload that makes its service an external one
 * When   the instance closes the connection
 * Then   the retry does not take the caller's credentials to the provider */
static void
a_retry_meets_a_new_kind_of_service(struct mesh *m)
{
    struct line *l;

    begin(m, "services: [" INSTANCE("llm", "9001") "]\n", NULL);
    a.response.status = 0;
    l = send_to_llm(m, "GET /status", "authorization: mine\r\n", "");
    mesh_until(m, a.requests == 1);
    configure(m, "external: [{ name: llm, targets: ['http://0.test:9002'] }]\n");
    server_stop(&a.server);
    expect(m, finish(m, l) == 503 && b.requests == 0);
    expect(m, finish(m, send_to_llm(m, "GET /status", "", "")) == 200 && b.requests == 1);
    end();
}

static void
a_mirror_meets_a_new_kind_of_service(struct mesh *m)
{
    struct line *l;

    begin(m, "services: [" INSTANCE("llm", "9001") "]\n",
          RULE("llm",
               TO("llm") ", mirror: { host: llm }, "
                         "fault: { delay: { fixedDelay: 4s, percentage: { value: 100 } } }"));
    l = send_to_llm(m, "GET /status", "authorization: mine\r\n", "");
    mesh_run(m, SECOND);
    configure(m, "external: [{ name: llm, targets: ['http://0.test:9002'] }]\n");
    (void)finish(m, l);
    expect(m, b.requests == 0 && node_counters(&m->nodes[0]).mirrors_dropped == 1);
    end();
}

/* Given  a mirror to an external service, whose target is the mirrored service itself
 * When   a caller sends one request
 * Then   the instance gets it twice: the original, and one copy */
static void
a_mirror_meets_a_target_that_leads_back(struct mesh *m)
{
    begin(m,
          "services: [" INSTANCE("llm",
                                 "9001") "]\n"
                                         "external: [{ name: shadow, targets: ['http://llm'] }]\n",
          RULE("llm", TO("llm") ", mirror: { host: shadow }"));
    expect(m, finish(m, send_to_llm(m, "GET /", "", "")) == 200);
    mesh_run(m, SECOND);
    expect(m, a.requests == 2 && node_counters(&m->nodes[0]).mirrors_total == 1);
    m->nodes[0].raw_requests += 2; /* the children are counted too */
    end();
}

/* Given  one provider with a list of models of 1 MB, and one that does not respond
 * When   a caller asks for the list on more connections than the memory limit has room for
 * Then   the node closes some of those, and stays near its limit */
static void
lists_of_models_meet_the_memory_limit(struct mesh *m)
{
    char *list = padded("\"object\":\"list\",\"data\":[{\"id\":\"m\"}]", 1000000);
    struct line *lines[40];
    size_t most_bytes = 0;

    m->setup.timeouts.buffer_mb = 8;
    begin(m, PROVIDERS, NULL);
    a.response.body = list;
    b.response.status = 0;
    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        lines[i] = send_to_llm(m, "GET /v1/models", "", "");
        mesh_run(m, 50 * MS);
        if (m->nodes[0].loop->blocks.held_bytes > most_bytes)
            most_bytes = m->nodes[0].loop->blocks.held_bytes;
    }
    expect(m, most_bytes > 4 << 20 && most_bytes < 12 << 20);
    expect(m, node_counters(&m->nodes[0]).shed > 0);
    for (size_t i = 0; i < GS_COUNT(lines); i++)
        line_close(lines[i]);
    gs_free(list);
    end();
}

/* Given  two providers, a rule and a RequestAuthentication
 * When   the node asks for the usage of a stream, and the first provider fails
 * Then   the second one gets as long a body as the first, whatever its size */
static void
a_fallback_meets_claims_and_an_edited_body(struct mesh *m)
{
    static const char asked[] = ",\"stream_options\":{\"include_usage\":true}";

    begin(m, PROVIDERS,
          RULE("llm", TO("llm") ", timeout: 60s")
              OBJECT("security.istio.io", "RequestAuthentication", "users",
                     "targetRefs: [{ kind: Service, name: llm }], "
                     "jwtRules: [{ issuer: i, jwksUri: 'http://0.test:1/' }]"));
    a.response = (struct response){ 503, JSON, "{\"error\":{\"message\":\"overloaded\"}}" };
    for (int bytes = 1; bytes <= 1000000; bytes *= 1000) {
        char *prompt = padded("\"model\":\"m\",\"stream\":true", bytes);

        expect(m, finish(m, send_to_llm(m, CHAT, JSON, prompt)) == 200);
        expect(m,
               a.last.length == strlen(prompt) + strlen(asked) && b.last.length == a.last.length);
        gs_free(prompt);
    }
    end();
}

#define BUDGET(host, fields)                                                                       \
    OBJECT("gossamer.dev", "RateLimit", host,                                                      \
           "host: " host ", scope: mesh, limits: [{ name: all, reset: daily, " fields " }]")
#define USAGE "\"model\":\"m\",\"usage\":{\"input_tokens\":10000,\"output_tokens\":0}"
#define SPLIT(cheap, costly)                                                                       \
    RULE("llm", "route: [{ destination: { host: cheap }, weight: " cheap " }, "                    \
                "{ destination: { host: costly }, weight: " costly " }]")

static unsigned
go_on_with(struct mesh *m, const char *response_id)
{
    char body[100];

    (void)snprintf(body, sizeof(body), "{\"model\":\"m\",\"previous_response_id\":\"%s\"}",
                   response_id);
    return finish(m, send_to_llm(m, "POST /v1/responses", JSON, body));
}

/* Given  a conversation on a service with a budget, for which the weights no longer draw
 * When   the conversation goes on
 * Then   that budget is charged and ends it, and no search leads around the budget */
static void
a_conversation_meets_a_split_and_a_budget(struct mesh *m)
{
    begin(m, "services: [" INSTANCE("cheap", "9001") ", " INSTANCE("costly", "9002") "]\n",
          SPLIT("0", "100") BUDGET("costly", "tokens: 30000"));
    a.response = (struct response){ 404, JSON, "{}" };
    b.response.body = "{\"id\":\"resp_b\"," USAGE "}";
    expect(m, finish(m, send_to_llm(m, "POST /v1/responses", JSON, "{\"model\":\"m\"}")) == 200);
    expect(m, apply(&m->nodes[0], SPLIT("100", "0")) == 200);
    expect(m, go_on_with(m, "resp_unknown") == 503 && a.requests == 1 && b.requests == 1);
    expect(m, go_on_with(m, "resp_b") == 200 && go_on_with(m, "resp_b") == 200);
    expect(m, go_on_with(m, "resp_b") == 429 && b.requests == 3);
    a.response.status = 200;
    expect(m, finish(m, send_to_llm(m, "POST /v1/responses", JSON, "{\"model\":\"m\"}")) == 200);
    end();
}

/* Given  a budget for each caller, at the called service or at that of a mirror
 * When   the node cannot find the user of a caller's socket, as when it is closed at once
 * Then   the request is not charged to the node, but refused */
static void
an_unknown_caller_meets_a_budget(struct mesh *m)
{
    begin(m,
          "external: [{ name: copy, targets: ['http://0.test:9002'] }]\n"
          "services: [{ name: agent, identity: { uid: 1000 } }, " INSTANCE("llm", "9001") "]\n",
          BUDGET("llm", "tokens: 30000, per: { caller: true }"));
    machines.at[0].hides_clients = true;
    expect(m, finish(m, send_to_llm(m, CHAT, JSON, "{}")) == 403 && a.requests == 0);
    expect(m, apply(&m->nodes[0], BUDGET("llm", "tokens: 30000")
                                      BUDGET("copy", "tokens: 30000, per: { caller: true }") RULE(
                                          "llm", TO("llm") ", mirror: { host: copy }")) == 200);
    expect(m, finish(m, send_to_llm(m, CHAT, JSON, "{}")) == 200);
    mesh_run(m, SECOND);
    expect(m, a.requests == 1 && b.requests == 0);
    machines.at[0].client_uid = 1000;
    machines.at[0].hides_clients = false;
    expect(m, finish(m, send_to_llm(m, CHAT, JSON, "{}")) == 200);
    mesh_until(m, b.requests == 1);
    m->nodes[0].raw_requests++; /* the copy */
    end();
}

/* Given  a budget of tokens at a service in the mesh
 * When   a caller claims to sign its requests, or uses Gemini's API
 * Then   the node can read each response that it admits, and counts its tokens */
static void
a_signature_meets_a_budget_in_the_mesh(struct mesh *m)
{
#define GZIP JSON "accept-encoding: gzip\r\nsignature: x\r\n"
    static const char gemini[] = "POST /v1beta/models/m:generateContent";

    begin(m, "services: [" INSTANCE("llm", "9001") "]\n", BUDGET("llm", "tokens: 20000"));
    a.response.body = "{" USAGE "}";
    expect(m, finish(m, send_to_llm(m, CHAT, GZIP, "{}")) == 200);
    expect(m, gs_slice_eq(message_field(&a.last, "accept-encoding"), GS_SLICE("identity")));
    expect(m, finish(m, send_to_llm(m, CHAT, GZIP "signature-input: s=(\"accept-encoding\")\r\n",
                                    "{}")) == 403);
    a.response.body = "{\"candidates\":[],\"usageMetadata\":{\"promptTokenCount\":10000}}";
    expect(m, finish(m, send_to_llm(m, gemini, JSON, "{}")) == 200);
    expect(m, finish(m, send_to_llm(m, CHAT, JSON, "{}")) == 429 && a.requests == 2);
    end();
}

/* Given  a budget that admits calls in the background, but no other uncounted ones
 * When   such a call also has a signature, or an ambiguous body
 * Then   it is refused for that */
static void
a_signature_meets_a_call_in_the_background(struct mesh *m)
{
    static const char path[] = "POST /v1/responses";

    begin(m, PROVIDERS, BUDGET("llm", "tokens: 20000, allowUncounted: [background]"));
    expect(m, finish(m, send_to_llm(m, path, JSON, "{\"background\":true}")) == 200);
    expect(m, finish(m, send_to_llm(m, path, GZIP, "{\"background\":true}")) == 403);
    expect(m, finish(m, send_to_llm(m, path, JSON, "{\"background\":true,\"stream\":1}")) == 403);
    end();
}

/* Given  a CORS policy, and a budget of one request
 * When   a browser sends preflights
 * Then   the budget is still there for its real request */
static void
a_preflight_meets_a_budget(struct mesh *m)
{
    begin(m, "services: [" INSTANCE("llm", "9001") "]\n",
          RULE("llm", TO("llm") ", corsPolicy: { allowOrigins: [{ exact: 'http://a' }] }")
              BUDGET("llm", "requests: 1"));
    for (int i = 0; i < 2; i++)
        expect(m,
               finish(m, send_to_llm(m, "OPTIONS /",
                                     "origin: http://a\r\naccess-control-request-method: PUT\r\n",
                                     "")) == 200);
    expect(m, finish(m, send_to_llm(m, "PUT /", "", "")) == 200 && a.requests == 1);
    expect(m, finish(m, send_to_llm(m, "PUT /", "", "")) == 429);
    end();
}

/* Given  a conversation at one of two instances, under a budget
 * When   it goes on with a prompt of 5 MB, behind which its id comes
 * Then   each call finds that instance */
static void
a_large_prompt_meets_a_conversation(struct mesh *m)
{
    static const char id[] = "\",\"previous_response_id\":\"resp_1\"}";
    char *prompt = padded("\"model\":\"m\"", 5000000);

    memcpy(prompt + strlen(prompt) - strlen(id), id, sizeof(id));
    begin(m, TWO_INSTANCES, BUDGET("llm", "tokens: 100000000"));
    a.response.body = b.response.body = "{\"id\":\"resp_1\"," USAGE "}";
    expect(m, finish(m, send_to_llm(m, "POST /v1/responses", JSON, "{\"model\":\"m\"}")) == 200);
    (a.requests == 1 ? &b : &a)->response = (struct response){ 404, JSON, "{}" };
    for (int i = 0; i < 4; i++)
        expect(m, finish(m, send_to_llm(m, "POST /v1/responses", JSON, prompt)) == 200);
    expect(m, a.requests == 0 || b.requests == 0);
    gs_free(prompt);
    end();
}

static size_t moved_bytes; /* that gs_buf_consume() has moved to the front of a buffer */

void __real_gs_buf_consume(struct gs_buf *buf, size_t len);
void __wrap_gs_buf_consume(struct gs_buf *buf, size_t len);

void
__wrap_gs_buf_consume(struct gs_buf *buf, size_t len)
{
    __real_gs_buf_consume(buf, len);
    moved_bytes += len > 0 ? buf->len : 0;
}

/* Given  a call of 2 MB, which waits for its body because it may name a task
 * When   the mirror starts afterwards
 * Then   it gets the whole call, and the node does not move the rest after each piece */
static void
a_mirror_meets_a_body_that_was_held(struct mesh *m)
{
    char *call = padded("\"id\":1,\"method\":\"SendMessage\"", 2000000);

    begin(m, TWO_INSTANCES, RULE("llm", TO("llm") ", mirror: { host: llm }"));
    moved_bytes = 0;
    expect(m, finish(m, send_to_llm(m, "POST /", JSON "a2a-version: 1.0\r\n", call)) == 200);
    mesh_run(m, SECOND);
    expect(m, a.requests + b.requests == 2 && node_counters(&m->nodes[0]).mirrors_dropped == 0);
    if (moved_bytes > strlen(call))
        mesh_fail(m, PATH_EXPECTED, "%zu bytes were moved within buffers", moved_bytes);
    m->nodes[0].raw_requests++; /* the copy */
    gs_free(call);
    end();
}

/* Given  two targets, of which one has been silent, so that this caller's calls skip it
 * When   the other one does not have the task that a call names
 * Then   that one is not asked again and again in place of the first */
static void
a_search_meets_a_silent_target(struct mesh *m)
{
    static const char call[] = "{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"GetTask\","
                               "\"params\":{\"id\":\"t\"},\"model\":\"m\",\"stream\":true}";

    begin(m,
          "metrics: { llm: false }\n"
          "external: [{ name: llm, first_token: 300ms, "
          "targets: ['http://0.test:9002', 'http://0.test:9001'] }]\n",
          NULL);
    a.response.body = "{\"jsonrpc\":\"2.0\",\"id\":1,\"error\":{\"code\":-32001}}";
    b.response.status = 0;
    for (int i = 0; i < 6; i++) {
        a.requests = 0;
        (void)finish(m, send_to_llm(m, CHAT, JSON "a2a-version: 1.0\r\n", call));
        expect(m, a.requests == 1 || a.requests == 2);
    }
    end();
}

/* Given  a conversation on the only instance of a subset, which gets the weight 0
 * When   that instance refuses the connection for the next call
 * Then   the node goes on, although the subset has no endpoint among which to eject */
static void
a_failure_meets_an_empty_subset(struct mesh *m)
{
    begin(m,
          "services: [{ name: llm, instances: [{ address: '10.0.0.1:9002' }, "
          "{ address: '10.0.0.1:9001', labels: { version: v1 } }] }]\n",
          OBJECT("networking.istio.io", "DestinationRule", "llm",
                 "host: llm, subsets: [{ name: v1, labels: { version: v1 } }]")
              RULE("llm", "route: [{ destination: { host: llm, subset: v1 } }]"));
    a.response.body = "{\"id\":\"resp_1\"," USAGE "}";
    expect(m, finish(m, send_to_llm(m, "POST /v1/responses", JSON, "{\"model\":\"m\"}")) == 200);
    expect(m, apply(&m->nodes[0],
                    OBJECT("gossamer.dev", "Maintenance", "one",
                           "service: { name: llm }, instance: '10.0.0.1:9001', weight: 0")) == 200);
    expect(m, go_on_with(m, "resp_1") == 200 && a.requests == 2);
    end();
    mesh_run(m, 10 * MS);
    expect(m, go_on_with(m, "resp_1") == 503);
}

/* The issuer's own error has no Proxy-Status. Only UBSan sees what went wrong with that. */
static void
a_download_of_keys_meets_an_error(struct mesh *m)
{
    begin(m, "services: [" INSTANCE("llm", "9002") "]\n", NULL);
    a.response.status = 404;
    expect(m, apply(&m->nodes[0],
                    OBJECT("security.istio.io", "RequestAuthentication", "users",
                           "jwtRules: [{ issuer: i, jwksUri: 'http://0.test:9001/' }]")) == 200);
    mesh_until(m, strstr(operator_get(&m->nodes[0], "/api/v1/check"), "status 404"));
    end();
}

/* Given  a prompt that was held for its task, and is larger than all mirrors may buffer
 * When   the mirror would start
 * Then   no copy is begun, because it could only be broken off */
static void
a_mirror_meets_a_body_that_is_too_large(struct mesh *m)
{
    char *prompt = padded("\"model\":\"m\"", MIRRORS_BACKLOG_BYTES);

    begin(m, TWO_INSTANCES,
          RULE("llm", TO("llm") ", mirror: { host: llm }") BUDGET("llm", "tokens: 100000000"));
    a.response.body = b.response.body = "{\"id\":\"resp_1\"," USAGE "}";
    expect(m, finish(m, send_to_llm(m, "POST /v1/responses", JSON, "{\"model\":\"m\"}")) == 200);
    m->nodes[0].raw_requests++; /* its copy */
    expect(m, finish(m, send_to_llm(m, "POST /v1/responses", JSON, prompt)) == 200);
    expect(m, node_counters(&m->nodes[0]).mirrors_dropped == 1);
    expect(m, node_counters(&m->nodes[0]).mirrors_total == 1);
    gs_free(prompt);
    end();
}

/* Given  a prompt for which two steps wait: that for its task, and that for its budget
 * When   the caller sends a byte now and then
 * Then   the node gives up after the time of one wait */
static void
a_slow_prompt_meets_two_waits(struct mesh *m)
{
    struct line *l;

    begin(m, TWO_INSTANCES, BUDGET("llm", "tokens: 100000000"));
    l = line_open(m, &m->nodes[0]);
    line_say(l, "POST /v1/responses HTTP/1.1\r\nhost: llm\r\ncontent-length: 999\r\n" JSON
                "\r\n{\"model\":\"m\",\"input\":\"");
    for (uint64_t ms = 0; ms <= MCP_HOLD_MS && l->answers == 0; ms += 7000) {
        line_say(l, "a");
        mesh_run(m, 7 * SECOND);
    }
    expect(m, l->answers == 1 && l->answer.status == 408);
    line_close(l);
    end();
}

#define SCENARIO(run)                                                                              \
    {                                                                                              \
        "meetings." #run, run, .where = ONLY_EVERYWHERE, .setup = {                                \
            WHOLE,                                                                                 \
            .nodes = 1,                                                                            \
            .instances = 1                                                                         \
        }                                                                                          \
    }

const struct scenario_of_path meeting_scenarios[] = {
    SCENARIO(a_filter_meets_a_kept_error),
    SCENARIO(a_fallback_meets_half_the_end_of_an_event),
    SCENARIO(a_retry_meets_a_new_kind_of_service),
    SCENARIO(a_mirror_meets_a_new_kind_of_service),
    SCENARIO(a_mirror_meets_a_target_that_leads_back),
    SCENARIO(lists_of_models_meet_the_memory_limit),
    SCENARIO(a_fallback_meets_claims_and_an_edited_body),
    SCENARIO(a_conversation_meets_a_split_and_a_budget),
    SCENARIO(an_unknown_caller_meets_a_budget),
    SCENARIO(a_signature_meets_a_budget_in_the_mesh),
    SCENARIO(a_signature_meets_a_call_in_the_background),
    SCENARIO(a_preflight_meets_a_budget),
    SCENARIO(a_large_prompt_meets_a_conversation),
    SCENARIO(a_mirror_meets_a_body_that_was_held),
    SCENARIO(a_search_meets_a_silent_target),
    SCENARIO(a_failure_meets_an_empty_subset),
    SCENARIO(a_download_of_keys_meets_an_error),
    SCENARIO(a_mirror_meets_a_body_that_is_too_large),
    SCENARIO(a_slow_prompt_meets_two_waits),
    { NULL },
};
