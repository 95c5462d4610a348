/* waits.c - `gossamer why --open`. A request is held in each wait of proxy/exchange/steps.def, and
 * the admin API must name that wait. Only pods wait for a knock, so ../path/pods.c tests that. */
#include <stdlib.h>

#include <gossamer/limits/services.h>

#include "tests/sim/node/server.h"
#include "tests/sim/node/slots.h"

#define JSON "content-type: application/json\r\n"
/* A JSON body whose second half comes late. */
#define HALF_OF(body) "POST", .text = body, .pauses_ms = 2000
#define PROMPT HALF_OF("{\"model\":\"m\",\"input\":\"hello\"}"), .fields = JSON
#define TOOL_CALL HALF_OF(MCP_CALL("a")), .path = "/mcp", .fields = JSON MCP_FIELDS
#define TOKEN                                                                                      \
    "authorization: Bearer eyJhbGciOiJFUzI1NiIsImtpZCI6ImEifQ.eyJpc3MiOiJpIn0."                    \
    "qEJiCfTsYVDpE4MMQ2rFlC6ASFO1ef_mnftyMqJfyCtFuTPFU1gPUTUTWR4TfQ9CauOkG960CoUERFmNZ3IFBg\r\n"

static bool was_named[WAITS];

static uint32_t
count_in(const char *text, const char *part)
{
    uint32_t count = 0;

    for (; (text = strstr(text, part)); text++)
        count++;
    return count;
}

/* Does the response to this path have a request in that wait? */
static bool
names(struct node *n, const char *path, enum wait wait)
{
    char member[200];

    (void)snprintf(member, sizeof(member), "\"wait\":\"%s\",\"waits_for\":\"%s\"",
                   hold_waits[wait].name, hold_waits[wait].text);
    was_named[wait] = strstr(operator_get(n, path), member);
    if (!was_named[wait])
        (void)fprintf(stderr, "%s is not in %s\n", member, operator_response());
    return was_named[wait];
}

/* Sends the request through the first node, and asks the last one what it waits for. */
static void
expect_wait(struct mesh *m, enum wait wait, struct ask a)
{
    a.leaves_ms = 1000;
    ask_start(m, &a);
    mesh_run(m, 500 * MS);
    expect(m, names(&m->nodes[m->node_count - 1], "/api/v1/why?open=true", wait));
    mesh_until(m, m->calls_open == 0);
    mesh_run(m, 6 * SECOND);
    expect(m, !strstr(operator_get(&m->nodes[0], "/api/v1/why?open=true"), "\"tools\""));
}

/* Like expect_wait(), while the nodes of the instances do not run. */
static void
expect_wait_for_node(struct mesh *m, enum wait wait, struct ask a)
{
    a.leaves_ms = 50;
    for (uint32_t i = 1; i < m->node_count; i++)
        loop_freeze(m->nodes[i].loop, true);
    ask_start(m, &a);
    mesh_run(m, 10 * MS);
    expect(m, names(&m->nodes[0], "/api/v1/open-requests", wait));
    mesh_run(m, 100 * MS);
    for (uint32_t i = 1; i < m->node_count; i++)
        loop_freeze(m->nodes[i].loop, false);
    mesh_run(m, 6 * SECOND);
}

/* Opens a connection that sends this GET, of which the instance does the deed `how`. */
static struct line *
open_line(struct mesh *m, const char *how, const char *fields)
{
    struct line *l = line_open(m, &m->nodes[0]);
    char head[300];

    (void)snprintf(
        head, sizeof(head),
        "GET /?token=secret&t=eyJsecret HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n%s\r\n",
        (unsigned long long)call_new(m, &(struct ask){ .how = how })->id, fields);
    line_say(l, head);
    return l;
}

static void
hold_after_sending(struct mesh *m)
{
    struct line *l;

    expect_wait(m, WAIT_UPLOAD, (struct ask){ POST, .pauses_ms = 2000 });
    expect_wait(m, WAIT_ENDPOINT_READ,
                (struct ask){ "POST", .body = 32 << 20, .how = "slow_read:2000" });
    expect_wait(m, WAIT_RESPONSE, (struct ask){ POST, .how = "hang" });
    expect_wait(m, WAIT_RESPONSE_BODY, (struct ask){ POST, .how = "dribble:200" });
    expect_wait(m, WAIT_EVENTS,
                (struct ask){ .how = "open_events", .fields = "accept: text/event-stream\r\n" });
    expect_wait(m, WAIT_RESPONSE,
                (struct ask){ .how = "hang", .fields = "accept: text/event-stream\r\n" });
    expect_wait(m, WAIT_RESPONSE_BODY,
                (struct ask){ .how = "open_events", .fields = "last-event-id: 1\r\n" });
    l = open_line(m, "switch", "connection: upgrade\r\nupgrade: echo\r\n");
    mesh_run(m, SECOND);
    expect(m, names(&m->nodes[1], "/api/v1/why?open=true", WAIT_BYTES));
    line_close(l);
    l = open_line(m, "bytes:100000000", "");
    mesh_until(m, l->heard > 0);
    line_stops_reading(l);
    mesh_run(m, SECOND);
    expect(m, names(&m->nodes[0], "/api/v1/why?open=true", WAIT_CALLER_READ));
    expect(m, count_in(operator_response(), "caller_read") == 2); /* on both nodes */
    line_close(l);
}

static void
never_respond(struct server_conn *c)
{
    (void)c;
}

/* Only a call that leaves the mesh can have a path that is unknown to a budget. */
static void
the_wait_for_an_unknown_path_is_named(struct mesh *m)
{
    const struct ask unknown = { "POST", "/new", .text = "{}", .fields = JSON, .leaves_ms = 900 };
    struct server provider;

    converge_within(m, 10 * SECOND);
    server_start(&provider, m, 1, 8444, never_respond);
    expect(m, apply(&m->nodes[0],
                    "{ apiVersion: networking.istio.io/v1, kind: ServiceEntry, metadata: { name: a "
                    "}, spec: { hosts: [1.test], resolution: DNS, ports: [{ name: web, number: "
                    "8444, protocol: HTTP }] } }\n---\n"
                    "{ apiVersion: networking.istio.io/v1, kind: VirtualService, metadata: { name: "
                    "b }, spec: { hosts: [tools], http: [{ route: [{ destination: { host: 1.test } "
                    "}] }] } }\n---\n"
                    "{ apiVersion: gossamer.dev/v1, kind: RateLimit, metadata: { name: a }, spec: "
                    "{ host: tools, scope: mesh, limits: [{ name: b, tokens: 999999, reset: daily "
                    "}] } }") == 200);
    ask_start(m, &unknown);
    mesh_run(m, 100 * MS);
    ask_start(m, &unknown);
    mesh_run(m, 100 * MS);
    expect(m, names(&m->nodes[0], "/api/v1/open-requests", WAIT_TURN));
    mesh_until(m, m->calls_open == 0);
    server_stop(&provider);
}

/* Other traffic has most of the memory, and an upload that has had its turn has more. */
static void
hold_for_a_turn(struct mesh *m)
{
    struct worker *w = m->nodes[0].proxy->workers[0];
    uint32_t charged = 0;

    loop_touch(w->loop);
    gs_block_pool_charge(&w->loop->blocks, &charged, overload_limit(w) / 16 * 11);
    w->intake.admitted_bytes += overload_limit(w) / 8;
    expect_wait(m, WAIT_MEMORY, (struct ask){ "POST", .body = 100000 });
    w->intake.admitted_bytes -= overload_limit(w) / 8;
    gs_block_pool_charge(&w->loop->blocks, &charged, 0);
}

/* A step comes before those below it in steps.def, so this goes from the bottom to the top, and the
 * policies that it has applied may stay. */
static void
hold_for_policies(struct mesh *m)
{
    struct server issuer;

    expect(m, apply(&m->nodes[0],
                    "{ apiVersion: gossamer.dev/v1, kind: RateLimit, metadata: { name: a }, spec: "
                    "{ host: tools, scope: mesh, limits: [{ name: a, tokens: 9999, reset: daily, "
                    "match: [{ uri: { exact: /paid } }] }] } }") == 200);
    ask_start(m, &(struct ask){ POST, .path = "/paid", .how = "hang", .leaves_ms = 900 });
    mesh_run(m, 100 * MS);
    expect_wait(m, WAIT_BUDGET, (struct ask){ POST, .path = "/paid" });
    expect(m, apply(&m->nodes[0], POLICY("action: DENY, rules: [{ when: [{ key: "
                                         "'request.headers[mcp-name]', values: [b] }] }]")) == 200);
    expect_wait(m, WAIT_AUTHORIZE_BODY, (struct ask){ TOOL_CALL });
    server_start(&issuer, m, 1, 8443, never_respond);
    expect(m, apply(&m->nodes[0],
                    OBJECT("security", "RequestAuthentication",
                           "jwtRules: [{ issuer: i, jwksUri: 'http://1.test:8443/' }]")) == 200);
    expect_wait(m, WAIT_KEYS, (struct ask){ .fields = TOKEN });
    server_stop(&issuer);
    expect(m,
           apply(&m->nodes[0], RULE("retries: { attempts: 2, retryOn: 5xx, backoff: 1h }")) == 200);
    expect_wait(m, WAIT_PAUSE, (struct ask){ .how = "503" });
    expect_wait(m, WAIT_PROMPT_BODY, (struct ask){ PROMPT, .path = "/v1/chat/completions" });
    expect(m,
           apply(&m->nodes[0],
                 RULE("fault: { delay: { fixedDelay: 2s, percentage: { value: 100 } } }")) == 200);
    expect_wait(m, WAIT_DELAY, (struct ask){ POST });
    expect(m,
           apply(&m->nodes[0],
                 "{ apiVersion: gossamer.dev/v1, kind: RateLimit, metadata: { name: a }, spec: "
                 "{ host: tools, limits: [{ requests: 9, per: { header: mcp-name } }] } }") == 200);
    expect_wait(m, WAIT_LIMITS_BODY, (struct ask){ TOOL_CALL });
    expect_wait(m, WAIT_TASK_BODY,
                (struct ask){ HALF_OF("{\"id\":1,\"method\":\"GetTask\"}"),
                              .fields = JSON "a2a-version: 1.0\r\n" });
}

static void
hold_for_instances(struct mesh *m)
{
    for (uint32_t i = 0; i < m->instance_count; i++)
        m->instances[i].models = "[m]";
    use_slots(m, 1);
    expect_wait(m, WAIT_MODEL_BODY, (struct ask){ PROMPT, .path = "/v1/moderations" });
    for (uint32_t i = 0; i < m->instance_count; i++)
        ask_start(m, &(struct ask){ POST, .how = "hang", .leaves_ms = 2000 });
    mesh_run(m, 200 * MS);
    expect_wait(m, WAIT_SLOT, (struct ask){ POST });
    m->nodes[0].raw_requests++; /* one instance is asked for its list */
    expect_wait_for_node(m, WAIT_LISTS, (struct ask){ .path = "/v1/models" });
    /* The former client has given up so often that it may pass over an instance. */
    expect_wait_for_node(m, WAIT_BIDS, (struct ask){ POST, .fields = "user-agent: new\r\n" });
    for (uint32_t i = 0; i < m->instance_count; i++)
        m->instances[i].models = NULL;
    use_slots(m, 0);
    whole_use_policy(m, "connectionPool: { tcp: { maxConnections: 1 } }");
    for (uint32_t i = 0; i < m->instance_count; i++)
        ask_start(m, &(struct ask){ POST, .how = "hang", .leaves_ms = 2000 });
    mesh_run(m, 200 * MS);
    expect_wait(m, WAIT_CONNECTION, (struct ask){ POST });
}

static void
each_wait_is_named(struct mesh *m)
{
    memset(was_named, 0, sizeof(was_named));
    converge_within(m, 10 * SECOND);
    hold_after_sending(m);
    hold_for_a_turn(m);
    hold_for_instances(m);
    hold_for_policies(m);
    for (enum wait w = WAIT_NONE + 1; w < WAITS; w++)
        expect(m, was_named[w] || w == WAIT_KNOCK || w == WAIT_TURN);
}

/* Given  more listening streams than a worker lists, all older than one request that hangs
 * When   an operator asks for the open requests, or for that request's id
 * Then   the request is there, without the secret in its path, and the other streams are counted */
static void
listeners_hide_no_request(struct mesh *m)
{
    struct line *lines[OPEN_LISTENERS_MAX + 4];
    const char *list;

    converge_within(m, 10 * SECOND);
    for (size_t i = 0; i + 1 < GS_COUNT(lines); i++)
        lines[i] = open_line(m, "open_events", "accept: text/event-stream\r\n");
    mesh_run(m, SECOND);
    lines[GS_COUNT(lines) - 1] = open_line(m, "hang", "x-request-id: the-one\r\n");
    mesh_run(m, SECOND);
    list = operator_get(&m->nodes[0], "/api/v1/open-requests");
    expect(m, count_in(list, "\"wait\":\"events\"") == OPEN_LISTENERS_MAX);
    expect(m, strstr(list, "{\"left_out\":3,\"only_listens\":true}") && strstr(list, "the-one"));
    list = operator_get(&m->nodes[1], "/api/v1/why?id=the-");
    expect(m, count_in(list, "\"wait\":") == 2 && count_in(list, "\"wait\":\"response\"") == 2);
    expect(m, strstr(list, "/?token=******") && !strstr(list, "secret"));
    expect(m, !strstr(operator_get(&m->nodes[1], "/api/v1/why?open=true&service=other"), "wait"));
    for (size_t i = 0; i < GS_COUNT(lines); i++)
        line_close(lines[i]);
}

/* Each of these bytes takes three in JSON, so the rows are as large as a caller can make them. */
static void
long_rows_are_limited(struct mesh *m)
{
    struct line *lines[OPEN_REQUESTS_MAX];
    char text[501] = "", head[1200];
    const char *list;

    converge_within(m, 10 * SECOND);
    memset(text, 0xff, sizeof(text) - 1);
    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        (void)snprintf(
            head, sizeof(head),
            "GET /%s HTTP/1.1\r\nhost: tools\r\nx-request-id: %s\r\nx-call: %llu\r\n\r\n", text,
            text, (unsigned long long)call_new(m, &(struct ask){ .how = "hang" })->id);
        line_say(lines[i] = line_open(m, &m->nodes[0]), head);
    }
    mesh_run(m, SECOND);
    list = operator_get(&m->nodes[0], "/api/v1/open-requests");
    expect(m, strlen(list) < OPEN_BYTES_MAX / 4 + 8192 && strstr(list, "{\"left_out\":"));
    for (size_t i = 0; i < GS_COUNT(lines); i++)
        line_close(lines[i]);
}

static void
questions_at_once_are_limited(struct mesh *m)
{
    struct apply questions[OPEN_QUESTIONS_MAX + 2] = { { NULL } };
    size_t refused = 0;

    converge_within(m, 10 * SECOND);
    loop_freeze(m->nodes[0].loop, true); /* so that the node finds all of them in one turn */
    for (size_t i = 0; i < GS_COUNT(questions); i++)
        operator_ask(&questions[i], &m->nodes[0], "/api/v1/open-requests");
    mesh_run(m, 10 * MS);
    loop_freeze(m->nodes[0].loop, false);
    mesh_run(m, SECOND);
    for (size_t i = 0; i < GS_COUNT(questions); i++)
        refused += questions[i].status == 503;
    expect(m, refused == 2);
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/open-requests"), "200 OK"));
}

/* A client that pauses its body was once shown as waiting for a connection. */
static void
an_ended_request_has_its_waits(struct mesh *m)
{
    const char *slowest;

    converge_within(m, 10 * SECOND);
    expect(m,
           apply(&m->nodes[0],
                 RULE("fault: { delay: { fixedDelay: 1s, percentage: { value: 100 } } }")) == 200);
    ask(m, &(struct ask){ "POST", "/v1/chat/completions", .text = "{\"model\":\"m\"}",
                          .pauses_ms = 3500, .fields = JSON });
    mesh_run(m, 5 * SECOND);
    slowest = operator_get(&m->nodes[0], "/api/v1/requests?slow=true");
    expect(m, strstr(slowest, "\"delay\":100") && strstr(slowest, "\"upload\":2"));
    expect(m, strtod(strstr(slowest, "\"connect\":") + strlen("\"connect\":"), NULL) < 100);
}

#define SCENARIO(run)                                                                              \
    {                                                                                              \
        "waits." #run, run, .where = ONLY_THERE, .setup = { WHOLE }                                \
    }

const struct scenario_of_path wait_scenarios[] = {
    SCENARIO(each_wait_is_named),
    SCENARIO(the_wait_for_an_unknown_path_is_named),
    SCENARIO(listeners_hide_no_request),
    SCENARIO(long_rows_are_limited),
    SCENARIO(questions_at_once_are_limited),
    SCENARIO(an_ended_request_has_its_waits),
    { NULL },
};
