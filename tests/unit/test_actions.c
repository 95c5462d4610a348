/* test_actions.c - what a rule of a VirtualService changes in a request and its response, from the
 * manifest to the messages. */
#include "tests/unit/messages.h"

#define TO_WEB "route: [{ destination: { host: web } }]"
#define MATCHES(match) "match: [" match "], " TO_WEB ", "
#define CORS(more) "corsPolicy: { allowOrigins: [{ exact: 'http://a' }], " more " }, " TO_WEB
#define FROM_A "OPTIONS / origin:http://a access-control-request-method:PUT"
#define VARIES " vary:Origin, Access-Control-Request-Method, Access-Control-Request-Headers"

/* A message is written in one line: "GET /path name:value ...". Its host is "web". */
struct row {
    const char *rule, *message, *expected;
};

static const struct row requests[] = {
    { TO_WEB, "GET /a b:c", "GET web /a b:c" },
    /* a path: only the part that the match has compared */
    { MATCHES("{ uri: { prefix: /v1 } }") "rewrite: { uri: /v2 }", "GET /v1/a?b",
      "GET web /v2/a?b" },
    { MATCHES("{ uri: { prefix: /v1 } }") "rewrite: { uri: / }", "GET /v1/a", "GET web /a" },
    { MATCHES("{ uri: { prefix: /v1/ } }") "rewrite: { uri: / }", "GET /v1/a", "GET web /a" },
    { MATCHES("{ uri: { prefix: /v1 } }") "rewrite: { uri: / }", "GET /v1", "GET web /" },
    /* a rewrite keeps the spelling, unless the prefix or a dot segment prevents that */
    { MATCHES("{ uri: { prefix: /v1 } }") "rewrite: { uri: /b }", "GET /v1//%61;c?d",
      "GET web /b//%61;c?d" },
    { MATCHES("{ uri: { prefix: /v1 } }") "rewrite: { uri: /b }", "GET /%761/a%20?d",
      "GET web /b/a%20?d" },
    { MATCHES("{ uri: { prefix: /v1 } }") "rewrite: { uri: /b/c }", "GET /v1/../../v1/a",
      "GET web /b/c/a" },
    { TO_WEB ", rewrite: { uri: /b/ }", "GET /%2e%2e/a", "GET web /b/a" },
    { MATCHES("{ uri: { exact: /v1 } }") "rewrite: { uri: /b/c }", "GET /v1?d", "GET web /b/c?d" },
    { MATCHES("{ uri: { regex: '/v[0-9]/.*' } }") "rewrite: { uri: /b }", "GET /v1/a",
      "GET web /b" },
    { MATCHES("{ method: { exact: GET } }") "rewrite: { uri: /b/ }", "GET /a", "GET web /b/a" },
    { TO_WEB ", rewrite: { uri: /b/ }", "GET /a", "GET web /b/a" },
    { TO_WEB ", rewrite: { authority: 'x:81' }", "GET /a", "GET x:81 /a" },
    { TO_WEB ", rewrite: { uriRegexRewrite: { match: '^/(.)/(.*)$', rewrite: '\\2/\\1' } }",
      "GET /a/bc?d/e", "GET web /bc/a?d/e" },
    { MATCHES("{ headers: { ':path': { exact: '/a?b' } } }") "name: a", "GET /a?b",
      "GET web /a?b" },
    /* variables have the values before the change */
    { TO_WEB ", headers: { request: { remove: [a], set: { b: '<%REQ(z?A)%%REQ(:PATH)%>' } } }",
      "GET /p a:1", "GET web /p b:<1/p>" },
    { TO_WEB ", headers: { request: { set: { b: '%REQ(z)%' } } }", "GET / b:forged", "GET web /" },
    /* headers: names in any case; all of the same name are removed */
    { TO_WEB ", headers: { request: { remove: [A] } }", "GET / a:1 b:2 A:3", "GET web / b:2" },
    { TO_WEB ", headers: { request: { remove: [a-b], set: { c-d: x } } }",
      "GET / A_b:1 c.d:2 cxd:3", "GET web / cxd:3 c-d:x" },
    { TO_WEB ", headers: { request: { remove: [a_b] } }", "GET / A_b:1 a-b:2", "GET web / a-b:2" },
    { TO_WEB ", headers: { request: { set: { A: '100%%' } } }", "GET / a:1 b:2 a:3",
      "GET web / b:2 a:100%" },
    { TO_WEB ", headers: { request: { add: { a: 2 b } } }", "GET / a:1", "GET web / a:1 a:2 b" },
    { TO_WEB ", headers: { request: { set: { Host: x } } }", "GET /", "GET x /" },
    { TO_WEB ", headers: { request: { set: { ':authority': x } } }", "GET /", "GET x /" },
    { "route: [{ destination: { host: web }, headers: { request: { set: { a: '1', b: '1' } } } }], "
      "headers: { request: { set: { a: '2' } } }",
      "GET /", "GET web / b:1 a:2" },
    { TO_WEB ", headers: { response: { set: { a: '1' } } }", "GET /", "GET web /" },
};

/* Responses of the instance with the header "a: 1", to a request. */
static const struct row responses[] = {
    { TO_WEB, "GET /", "200 a:1" },
    { TO_WEB ", headers: { response: { set: { a: '%RESP(a)%,%REQ(a)%,%RESPONSE_CODE%' } } }",
      "GET / a:2", "200 a:1,2,200 vary:a" },
    { TO_WEB ", headers: { response: { remove: [a], add: { b: '2' } } }", "GET /", "200 b:2" },
    { TO_WEB ", headers: { request: { set: { a: '2' } } }", "GET /", "200 a:1" },
    { "route: [{ destination: { host: web }, headers: { response: { set: { a: '2' } } } }]",
      "GET /", "200 a:2" },
    { CORS("exposeHeaders: [x, z], allowMethods: [GET]"), "GET / origin:http://a",
      "200 a:1 vary:Origin access-control-allow-origin:http://a "
      "access-control-expose-headers:x,z" },
    { CORS("allowCredentials: true"), "GET / origin:http://a",
      "200 a:1 vary:Origin access-control-allow-origin:http://a "
      "access-control-allow-credentials:true" },
    { CORS("allowCredentials: true"), "GET / origin:http://b", "200 a:1 vary:Origin" },
    { CORS("allowCredentials: true"), "GET /", "200 a:1 vary:Origin" },
};

/* Responses that the rule makes. NULL: the request is forwarded. */
static const struct row own[] = {
    { "redirect: { uri: /b }", "GET /a?c", "301 location:http://web/b?c" },
    { "redirect: { uri: '/b?d' }", "GET /a?c", "301 location:http://web/b?d" },
    { "redirect: { authority: x, redirectCode: 307 }", "GET /a?c", "307 location:http://x/a?c" },
    { "match: [{ uri: { prefix: /a } }], redirect: { prefixRewrite: /b }", "GET /a/c?d",
      "301 location:http://web/b/c?d" },
    { "redirect: { scheme: https }", "GET /a", "301 location:https://web/a" },
    { "redirect: { scheme: https, port: 8443 }", "GET /", "301 location:https://web:8443/" },
    { "redirect: { port: 80 }", "GET /", "301 location:http://web/" },
    { "redirect: { derivePort: FROM_REQUEST_PORT, scheme: https }", "GET /",
      "301 location:https://web:8080/" },
    { "redirect: { derivePort: FROM_PROTOCOL_DEFAULT, authority: x }", "GET /",
      "301 location:http://x/" },
    { "directResponse: { status: 200, body: { bytes: aGk/Pw== } }", "GET /",
      "200 content-type:text/plain [4] hi??" },
    { "directResponse: { status: 403 }", "GET /", "403" },
    { "directResponse: { status: 200, body: { string: hi } }", "GET /",
      "200 content-type:text/plain [2] hi" },
    { "directResponse: { status: 200, body: { string: hi } }", "HEAD /",
      "200 content-type:text/plain [2]" },
    { "directResponse: { status: 204, body: { string: hi } }", "GET /",
      "204 content-type:text/plain" },
    { "directResponse: { status: 200, body: { string: '{}' } }, "
      "headers: { response: { set: { content-type: application/json } } }",
      "GET /", "200 content-type:application/json [2] {}" },
    { CORS("allowMethods: [PUT, GET], allowHeaders: [x], maxAge: 2m"), FROM_A,
      "200 access-control-allow-origin:http://a access-control-allow-methods:PUT,GET "
      "access-control-allow-headers:x access-control-max-age:120" VARIES },
    { "corsPolicy: { allowOrigin: ['*'] }, " TO_WEB, FROM_A,
      "200 access-control-allow-origin:http://a" VARIES },
    { "corsPolicy: { allowOrigins: [{ exact: '*' }] }, " TO_WEB, FROM_A,
      "200 access-control-allow-origin:http://a" VARIES },
    { CORS("maxAge: 1s"), "OPTIONS / origin:http://b access-control-request-method:PUT", NULL },
    { CORS("unmatchedPreflights: IGNORE"),
      "OPTIONS / origin:http://b access-control-request-method:PUT", "200" VARIES },
    { CORS("maxAge: 1s"), "OPTIONS / origin:http://a", NULL },
    { CORS("maxAge: 1s"), "PUT / origin:http://a access-control-request-method:PUT", NULL },
    { TO_WEB, FROM_A, NULL },
};

/* ---- the three tables ---- */

/* The route of the request, by a VirtualService with one rule. */
static struct exchange_route
find_route(struct world *w, const char *rule, const struct head *request)
{
    static uint64_t generation;
    struct exchange_route r = { .service_port = 8080 }; /* the rules were built for port 80 */
    const struct route_table *t;
    char text[1024];
    int match, found;

    (void)snprintf(text, sizeof(text), VS_HEAD("web") "  hosts: [web]\n  http: [{ %s }]\n", rule);
    put_text(w, text, (struct deed){ .generation = ++generation });
    (void)model_flush(w->model, 1000);
    t = find_routes(w, "web", 80);
    found = route_match(t, &(struct caller){ .name = "" }, request, &match);
    assert_int_equal(found, 0);
    r.rule = &t->rules[0];
    r.match = match < 0 ? NULL : &r.rule->matches[match];
    r.backend = r.rule->backend_count > 0 ? &r.rule->backends[0] : NULL;
    return r;
}

static void
try_request(const struct exchange_route *r, struct head *h, struct gs_arena *a, struct gs_buf *got)
{
    assert_false(rule_responds(r->rule, h));
    rule_edit_request(r, h, a);
    write_message(got, h);
}

static void
try_response(const struct exchange_route *r, struct head *h, struct gs_arena *a, struct gs_buf *got)
{
    struct field field = { .name = GS_SLICE("a"), .value = GS_SLICE("1") };
    struct head response = { .status = 200, .fields = &field, .count = 1 };

    rule_edit_response(r, h, &response, a);
    write_message(got, &response);
}

static void
try_own(const struct exchange_route *r, struct head *h, struct gs_arena *a, struct gs_buf *got)
{
    static const struct side_ops ops = { .head = on_head, .data = on_data, .end = on_end };
    struct client c = { .side.ops = &ops, .got = got };

    if (!rule_responds(r->rule, h))
        return;
    send_own_response(r, h, &c.side, a);
    assert_true(c.ended);
}

static void
run(struct world *w, const struct row *rows, size_t count,
    void (*try)(const struct exchange_route *r, struct head *h, struct gs_arena *a,
                struct gs_buf *got))
{
    set_web(w);
    for (size_t i = 0; i < count; i++) {
        struct field fields[8];
        struct exchange_route r;
        struct gs_arena arena;
        struct gs_buf got;
        struct head h;

        gs_arena_init(&arena, NULL, 0, 4096);
        gs_buf_init(&got, 4096);
        read_message(rows[i].message, &h, fields);
        r = find_route(w, rows[i].rule, &h);
        try(&r, &h, &arena, &got);
        if (strcmp(gs_buf_cstr(&got), rows[i].expected ? rows[i].expected : "") != 0)
            fail_msg("%s\n%s\nexpected %s\ngot      %s", rows[i].rule, rows[i].message,
                     rows[i].expected, gs_buf_cstr(&got));
        gs_buf_fini(&got);
        gs_arena_fini(&arena);
    }
}

static void
requests_are_changed(void **state)
{
    run(*state, requests, GS_COUNT(requests), try_request);
}

static void
responses_are_changed(void **state)
{
    run(*state, responses, GS_COUNT(responses), try_response);
}

static void
rules_respond_themselves(void **state)
{
    run(*state, own, GS_COUNT(own), try_own);
}

static void
faults_affect_their_share(void **state)
{
    struct head h = { .method = GS_SLICE("GET"), .path = GS_SLICE("/") };
    struct gs_rng rng;
    unsigned delayed = 0, aborted = 0;
    struct exchange_route r;

    gs_rng_init(&rng, 1);
    set_web(*state);
    r = find_route(*state,
                   TO_WEB ", fault: { delay: { fixedDelay: 2s, percent: 50 }, "
                          "abort: { httpStatus: 418, percentage: { value: 0.5 } } }",
                   &h);
    for (int i = 0; i < 10000; i++) {
        struct rule_fault f = rule_fault(r.rule, &rng);

        assert_true(f.delay_ms == 0 || f.delay_ms == 2000);
        assert_true(f.status == 0 || f.status == 418);
        delayed += f.delay_ms > 0;
        aborted += f.status > 0;
    }
    assert_in_range(delayed, 4800, 5200);
    assert_in_range(aborted, 25, 80);
    r = find_route(*state, TO_WEB ", fault: { delay: { fixedDelay: 2s } }", &h);
    assert_int_equal(rule_fault(r.rule, &rng).delay_ms, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(requests_are_changed, world_setup, world_teardown),
        cmocka_unit_test_setup_teardown(responses_are_changed, world_setup, world_teardown),
        cmocka_unit_test_setup_teardown(rules_respond_themselves, world_setup, world_teardown),
        cmocka_unit_test_setup_teardown(faults_affect_their_share, world_setup, world_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
