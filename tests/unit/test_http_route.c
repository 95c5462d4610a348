/* test_http_route.c - HTTPRoutes and GRPCRoutes, from the manifest to the messages. */
#include "tests/unit/messages.h"

#include "proxy/balance/retry.h"

#define PARENT(more) "parentRefs: [{ kind: Service, name: web, namespace: default" more " }], "
#define NAMED(name, rules) HTTP_ROUTE(name, PARENT("") "rules: [" rules "]")
#define RULES(rules) NAMED("r", rules)
#define TO(name) "backendRefs: [{ name: " name ", namespace: default, port: 80 }]"
#define ALL_TO(name) "{ " TO(name) " }"
#define A_OR_B(a, b)                                                                               \
    RULES("{ matches: [{ " a " }], " TO("a") " }, { matches: [{ " b " }], " TO("b") " }")
#define PREFIX(path) "path: { value: " path " }"
#define HEADER "headers: [{ name: H, value: x }]"
#define QUERY "queryParams: [{ name: q, value: x }]"
#define FILTER(text) RULES("{ filters: [{ type: " text " }], " TO("a") " }")
#define NEW_PREFIX(by) "path: { type: ReplacePrefixMatch, replacePrefixMatch: '" by "' }"
#define REPLACE(prefix, by)                                                                        \
    RULES("{ matches: [{ " PREFIX(                                                                 \
        prefix) " }], filters: [{ type: URLRewrite, urlRewrite: { " NEW_PREFIX(by) " } }] }")
#define REDIRECT(text)                                                                             \
    RULES("{ filters: [{ type: RequestRedirect, requestRedirect: { " text " } }] }")
#define CORS FILTER("CORS, cors: { allowOrigins: ['http://*.a:80'], allowMethods: ['*'] }")
#define GRPC(name, rules)                                                                          \
    OBJECT("gateway.networking.k8s.io", "GRPCRoute", name, PARENT("") "rules: [" rules "]")
#define GRPC_A_OR_B(a, b)                                                                          \
    GRPC("g", "{ matches: [{ " a " }], " TO("a") " }, { matches: [{ " b " }], " TO("b") " }")
#define METHOD(text) "method: { " text " }"

static const struct {
    const char *manifests, *request;
    const char *outcome; /* its beginning, for a caller in the namespace "shop" */
} rows[] = {
    /* the most specific match wins, wherever it is */
    { A_OR_B(PREFIX("/x"), PREFIX("/x/y/")), "GET /x/y", "b" },
    { A_OR_B(PREFIX("/x"), PREFIX("/x/y")), "GET /x/yz", "a" },
    { A_OR_B(PREFIX("/x"), PREFIX("/y")), "GET /xy", "404" },
    { A_OR_B(PREFIX("/x") ", method: GET", "path: { type: Exact, value: /x }"), "GET /x?q", "b" },
    { A_OR_B("", "path: { type: RegularExpression, value: /.b }"), "GET /ab", "b" },
    { A_OR_B("method: GET", PREFIX("/x")), "GET /x", "b" },
    { A_OR_B(HEADER, "method: GET"), "GET / h:x", "b" },
    { A_OR_B(QUERY, HEADER), "GET /?q=x h:x", "b" },
    { A_OR_B("", QUERY), "GET /?q=x", "b" },
    { A_OR_B(QUERY, QUERY), "GET /?q=x", "a" },
    { NAMED("z", ALL_TO("a")) RULES(ALL_TO("b")), "GET /", "a" },
    { NAMED("z", ALL_TO("a")) A_OR_B(QUERY, HEADER), "GET / h:x", "b" },
    /* whose routes apply */
    { RULES(ALL_TO("a")) NAMED("c, namespace: shop", ALL_TO("b")), "GET /", "b" },
    { NAMED("c, namespace: other", ALL_TO("b")) RULES(ALL_TO("a")), "GET /", "a" },
    { RULES(ALL_TO("a")) NAMED("c, namespace: shop", "{ matches: [{ method: PUT }] }"), "GET /",
      "404" },
    { HTTP_ROUTE("r", PARENT(", port: 81")), "GET /", "no rules" },
    { HTTP_ROUTE("r", "parentRefs: [{ name: web }]"), "GET /", "no rules" },
    { WEB_DR "---\n" WEB_VS("1", "1") RULES(ALL_TO("a")), "GET /", "a" },
    /* GRPCRoute: the longer service wins, then the longer method, then more headers */
    { GRPC_A_OR_B(METHOD("method: Get"), METHOD("service: p.S")), "POST /p.S/Get", "b" },
    { GRPC_A_OR_B(METHOD("method: Get"), METHOD("service: p.S")), "POST /p.S2/Get", "a" },
    { GRPC_A_OR_B(METHOD("method: Get"), METHOD("service: p.S")), "POST /p/GetAll", "404" },
    { GRPC_A_OR_B(METHOD("service: p.S") ", " HEADER, METHOD("service: p.S, method: M")),
      "POST /p.S/M h:x", "b" },
    { GRPC_A_OR_B("", HEADER), "POST /p.S/M h:x", "b" },
    { GRPC_A_OR_B("", METHOD("service: .p.S")), "POST /p.S/M", "b" },
    { GRPC_A_OR_B("", METHOD("service: p.S")), "POST /p.S", "a" },
    { GRPC_A_OR_B("", METHOD("type: RegularExpression, service: '^p.*$', method: 'A|M'")),
      "POST /p.S/M", "b" },
    { GRPC_A_OR_B("", METHOD("type: RegularExpression, service: '.*M'")), "POST /p.S/M", "a" },
    { RULES(ALL_TO("a")) GRPC("g", ALL_TO("b")), "POST /p.S/M", "b" },
    { RULES(ALL_TO("a")) GRPC("g", "{ matches: [{ " HEADER " }] }"), "POST /p.S/M", "404" },
    { NAMED("c, namespace: shop", ALL_TO("a")) GRPC("g", ALL_TO("b")), "POST /p.S/M", "a" },
    /* backends */
    { RULES("{ backendRefs: [{ name: a, port: 80 }, { name: b, port: 81, weight: 3 }] }"), "GET /",
      "a*1 invalid*3" },
    { RULES("{ backendRefs: [{ name: a, kind: Bucket }] }"), "GET /", "invalid" },
    { RULES("{ backendRefs: [{ name: a, port: 80, weight: 0 }] }"), "GET /", "GET" },
    { HTTP_ROUTE("r", PARENT("")), "GET /", "GET" },
    /* filters */
    { REPLACE("/x", "/y/"), "GET /x/z?q", "GET web /y/z?q " },
    { REPLACE("/x/", "/y"), "GET /x", "GET web /y " },
    { REPLACE("/x", "/y"), "GET /x/", "GET web /y/ " },
    { REPLACE("/x", ""), "GET /x/z", "GET web /z " },
    { REPLACE("/x", "/"), "GET /x?q", "GET web /?q " },
    { REPLACE("/", "/y"), "GET /x", "GET web /y/x " },
    { FILTER("URLRewrite, urlRewrite: { hostname: h, path: { type: ReplaceFullPath, "
             "replaceFullPath: /y } }"),
      "GET /x/z?q", "a*1 GET h /y?q " },
    { FILTER("RequestHeaderModifier, requestHeaderModifier: { set: [{ name: H, value: 5% }] }"),
      "GET / h:x", "a*1 GET web / h:5% " },
    { REDIRECT("scheme: https"), "GET /x", "302 location:https://web/x" },
    { REDIRECT("port: 81, statusCode: 308, " NEW_PREFIX("/y")), "GET /x?q",
      "308 location:http://web:81/y/x?q" },
    { CORS, "OPTIONS / origin:http://c.b.a access-control-request-method:PUT",
      "200 access-control-allow-origin:http://c.b.a access-control-allow-methods:PUT "
      "access-control-max-age:5" },
    { CORS, "OPTIONS / origin:http://bxa access-control-request-method:PUT", "200 vary:" },
};

static void
requests_are_routed(void **state)
{
    static const struct caller from = { .name = "shop/cart", .ns = GS_SLICE("shop") };
    static const char *const version = "v1";

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct gs_buf got;
        struct world w;

        world_init(&w);
        set_web(&w);
        put_text(&w, rows[i].manifests, (struct deed){ 0 });
        (void)model_flush(w.model, 1000);
        set_service(&w, "default", "a", 80, &version, 1); /* backends may appear later */
        set_service(&w, "default", "b", 80, &version, 1);
        (void)model_flush(w.model, 1000);
        gs_buf_init(&got, 4096);
        write_outcome(&got,
                      snapshot_find(snapshot_current(w.hub), GS_SLICE("web"), 80, from.ns).routes,
                      &from, rows[i].request);
        (void)gs_buf_put_str(&got, ".");
        if (!gs_slice_starts(gs_buf_slice(&got), gs_slice_str(rows[i].outcome)))
            fail_msg("%s%s: %s", rows[i].manifests, rows[i].request, gs_buf_cstr(&got));
        gs_buf_fini(&got);
        world_fini(&w);
    }
}

/* Status 503 is UNAVAILABLE for a gRPC client. */
static void
an_invalid_grpc_backend_is_unavailable(void **state)
{
    const struct caller from = { .name = "shop/cart", .ns = GS_SLICE("shop") };
    struct head h;
    struct route_query q = { .head = &h, .from = &from, .is_ready = true };
    struct reading r = { 0 };
    struct route_decision d;
    struct field fields[8];
    struct world w;

    (void)state;
    world_init(&w);
    set_web(&w);
    put_text(&w, RULES(ALL_TO("web")) GRPC("g", ALL_TO("a")), (struct deed){ 0 });
    (void)model_flush(w.model, 1000);
    q.root = snapshot_current(w.hub);
    read_message("POST /p.S/M", &h, fields);
    route_decide(&q, &d);
    route_follow(&q, d.rule->backends, &d);
    assert_int_equal(reason_info(d.refused)->status, 503);
    gs_problems_init(&r.problems);
    model_analyze(w.model, &r.problems);
    assert_non_null(reading_says(&r, "calls for it get UNAVAILABLE"));
    assert_non_null(reading_says(&r, "GRPCRoute default/g replaces this route"));
    gs_problems_fini(&r.problems);
    world_fini(&w);
}

/* The first manifest is older than the second. */
static void
rules_without_effect_are_reported(void **state)
{
    static const char *const cases[][3] = {
        { "", RULES(ALL_TO("a") "," ALL_TO("b")),
          "this rule is never used: rules[0] of default/r" },
        { "", A_OR_B(PREFIX("/x/"), "path: { type: PathPrefix, value: /x }"), "is never used" },
        { "", A_OR_B(HEADER, "headers: [{ name: h, type: Exact, value: x }]"), "is never used" },
        { "", A_OR_B(QUERY, QUERY "}, {" HEADER), "a match is never used" },
        { "", GRPC_A_OR_B(METHOD("service: p.S"), METHOD("service: p.S")), "is never used" },
        { "", A_OR_B(PREFIX("/"), PREFIX("/x")), NULL },
        { "", A_OR_B(PREFIX("/x"), "path: { type: Exact, value: /x }"), NULL },
        { "", A_OR_B(QUERY, "queryParams: [{ name: Q, value: x }]"), NULL },
        { "", A_OR_B("", "method: GET"), NULL },
        { NAMED("z", ALL_TO("a")), RULES(ALL_TO("b")), "rules[0] of default/z" },
        { NAMED("z, namespace: shop", ALL_TO("a")), RULES(ALL_TO("b")), NULL },
        { HTTP_ROUTE("z", PARENT(", port: 80") "rules: [" ALL_TO("a") "]"), RULES(ALL_TO("b")),
          NULL },
        { "",
          FILTER("CORS, cors: {} }, { type: ResponseHeaderModifier, responseHeaderModifier: "
                 "{ set: [{ name: Access-Control-Allow-Origin, value: '*' }] }"),
          "also allows origins" },
        { OBJECT("networking.istio.io", "DestinationRule", "a",
                 "host: a, trafficPolicy: { loadBalancer: { consistentHash: { useSourceIp: true } "
                 "} }"),
          RULES("{ backendRefs: [{ name: a, port: 80 }, { name: b, port: 80 }] }"),
          "by source address" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct reading r = { 0 };
        struct world w;

        world_init(&w);
        set_web(&w);
        if (cases[i][0][0])
            put_text(&w, cases[i][0], (struct deed){ 0 });
        put_text(&w, cases[i][1], (struct deed){ 0 });
        (void)model_flush(w.model, 1000);
        gs_problems_init(&r.problems);
        model_analyze(w.model, &r.problems);
        if (cases[i][2] ? !reading_says(&r, cases[i][2]) : reading_says(&r, "never used") != NULL)
            fail_msg("%s%s", cases[i][0], cases[i][1]);
        gs_problems_fini(&r.problems);
        world_fini(&w);
    }
}

static void
each_attempt_has_the_backend_timeout(void **state)
{
    struct world *w = *state;
    const struct route_rule *r;

    set_web(w);
    put_text(w,
             RULES("{ retry: { codes: [502, 599], backoff: 1s }, "
                   "timeouts: { request: 9s, backendRequest: 2s }, " TO("web") " }"),
             (struct deed){ 0 });
    (void)model_flush(w->model, 1000);
    r = find_routes(w, "web", 80)->rules;
    assert_true(r->timeout_ms == 9000 && r->retries->attempt_ms == 2000 && r->retries->count == 1);
    assert_true(retry_on_has(&r->retries->on, 599) && !retry_on_has(&r->retries->on, 503));
    assert_int_equal(retry_pause_ms(r->retries, 1, 0), 1000);
}

static void
mistakes_are_reported(void **state)
{
    static const char *const mistakes[][2] = {
        { RULES("{ backendRefs: [{ name: a }] }"), "GS0105 spec.rules[0].backendRefs[0].port" },
        { RULES("{ timeouts: { request: 0.5s } }"), "GS0106 spec.rules[0].timeouts.request" },
        { RULES("{ timeouts: { request: 1s, backendRequest: 1s1ms } }"),
          "GS0106 spec.rules[0].timeouts.backendRequest" },
        { RULES("{ sessionPersistence: {} }"), "GS0103 spec.rules[0].sessionPersistence" },
        { RULES("{ retry: { codes: [200] } }"), "GS0106 spec.rules[0].retry.codes" },
        { RULES("{ retry: { backoff: 0.5s } }"), "GS0106 spec.rules[0].retry.backoff" },
        { A_OR_B("", "method: get"), "GS0106 spec.rules[1].matches[0].method" },
        { A_OR_B("", PREFIX("/a/..")), "GS0106 spec.rules[1].matches[0].path.value" },
        { A_OR_B("", "path: { type: RegularExpression, value: ( }"), "GS0114 spec.rules[1]" },
        { FILTER("URLRewrite"), "GS0105 spec.rules[0].filters[0].urlRewrite" },
        { FILTER("RequestRedirect, requestRedirect: {}"), "GS0106 spec.rules[0].filters" },
        { FILTER("ExtensionRef, extensionRef: { group: a, kind: B, name: c }"), "GS0103" },
        { FILTER("RequestHeaderModifier, requestHeaderModifier: { add: [{ name: a, value: \"\\n\" "
                 "}] }"),
          "GS0106" },
        { REPLACE("/x", "/a b"), "GS0106 spec.rules[0].filters[0].urlRewrite.path" },
        { HTTP_ROUTE("r", PARENT(", sectionName: http")), "GS0103 spec.parentRefs[0].sectionName" },
        { HTTP_ROUTE("r", "parentRefs: [{ name: edge }]"), "w 3:21 GS0204" },
        { OBJECT("gateway.networking.k8s.io", "ReferenceGrant", "g", ""), "w 2:51 GS0204" },
        { OBJECT("gateway.networking.k8s.io", "TCPRoute", "g", PARENT("")), "GS0109" },
        { GRPC_A_OR_B("", METHOD("type: Exact")), "GS0105 spec.rules[1].matches[0].method" },
        { GRPC_A_OR_B("", METHOD("method: p.S/M")),
          "GS0106 spec.rules[1].matches[0].method.method" },
        { GRPC_A_OR_B("", METHOD("type: RegularExpression, service: (")), "GS0114" },
        { GRPC_A_OR_B("", PREFIX("/")), "GS0102 spec.rules[1].matches[0].path" },
        { GRPC("g", "{ filters: [{ type: URLRewrite }] }"),
          "GS0106 spec.rules[0].filters[0].type" },
        { GRPC("g", "{ backendRefs: [{ name: a }] }"), "GS0105 spec.rules[0].backendRefs[0].port" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(mistakes); i++) {
        struct reading r;

        reading_init(&r, mistakes[i][0], strlen(mistakes[i][0]));
        if (r.problems.count != 1 || !strstr(gs_buf_cstr(&r.found), mistakes[i][1]))
            fail_msg("%s%s", mistakes[i][0], gs_buf_cstr(&r.found));
        reading_fini(&r);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(requests_are_routed),
        cmocka_unit_test(an_invalid_grpc_backend_is_unavailable),
        cmocka_unit_test(rules_without_effect_are_reported),
        cmocka_unit_test_setup_teardown(each_attempt_has_the_backend_timeout, world_setup,
                                        world_teardown),
        cmocka_unit_test(mistakes_are_reported),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
