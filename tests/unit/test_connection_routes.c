/* test_connection_routes.c - tcp and tls rules, from the manifest to the decision for a CONNECT. */
#include "tests/unit/messages.h"

#define NAMED(name, hosts, rules)                                                                  \
    OBJECT("networking.istio.io", "VirtualService", name, "hosts: [" hosts "], " rules)
#define VS(rules) NAMED("r", "web, '*.example.com', db.example", rules)
#define TO(subset) "route: [{ destination: { host: web, subset: " subset " } }]"
#define IF(match, subset) "{ match: [{ " match " }], " TO(subset) " }"
#define ALL(subset) "[{ " TO(subset) " }]"
#define SNI(host) "tls: [" IF("sniHosts: ['" host "']", "v1") "]"
#define ENTRY                                                                                      \
    OBJECT("networking.istio.io", "ServiceEntry", "e",                                             \
           "hosts: [db.example], addresses: [192.0.2.9, '2001:db8::9'], resolution: DNS, "         \
           "ports: [{ number: 80, name: a, protocol: TCP }]")
#define SUBNET(range) ENTRY VS("tcp: [" IF("destinationSubnets: ['" range "']", "v1") "]")

static const struct label tier = { GS_SLICE("tier"), GS_SLICE("gold") };
static const struct caller from = {
    .name = "shop/cart", .ns = GS_SLICE("shop"), .labels = &tier, .label_count = 1
};

static void
start(struct world *w, const char *protocol, const char *manifests)
{
    world_init(w);
    w->protocol = protocol;
    set_web(w);
    put_text(w, WEB_DR, (struct deed){ 0 });
    put_text(w, manifests, (struct deed){ 0 });
    (void)model_flush(w->model, 1000);
}

static void
connections_are_routed(void **state)
{
    static const struct {
        const char *manifests, *authority, *sni;
        const char *subset; /* empty: the whole service */
        bool reads_sni;
    } rows[] = {
        { VS("tcp: " ALL("v2")), "web:80", "", "v2" },
        { VS("http: " ALL("v2")), "web:80", "", "" },
        { VS("tcp: [" IF("port: 81", "v1") ", " IF("port: 80", "v2") "]"), "web:80", "", "v2" },
        { VS("tcp: [" IF("sourceNamespace: default", "v1") "]"), "web:80", "", "" },
        { VS("tcp: [" IF("sourceLabels: { tier: gold }", "v1") "]"), "web:80", "", "v1" },
        { VS("exportTo: ['.'], " SNI("web")), "web:80", "web", "" },
        /* SNI */
        { VS(SNI("web") ", tcp: " ALL("v2")), "web:80", "WEB", "v1", true },
        { VS(SNI("web") ", tcp: " ALL("v2")), "web:80", "", "v2", true },
        { VS(SNI("*.example.com")), "web:80", "a.b.example.com", "v1", true },
        { VS(SNI("*.example.com")), "web:80", "example.com", "", true },
        { VS(SNI("*.example.com")), "web:80", "badexample.com", "", true },
        { VS("tls: [" IF("sniHosts: [web], port: 81", "v1") "]"), "web:80", "web", "" },
        /* the oldest object with such rules */
        { NAMED("z", "web", "tcp: " ALL("v1")) VS("tcp: " ALL("v2")), "web:80", "", "v1" },
        { NAMED("z", "web", "http: " ALL("v1")) VS("tcp: " ALL("v2")), "web:80", "", "v2" },
        /* subnets */
        { SUBNET("192.0.2.8/31"), "192.0.2.9:80", "", "v1" },
        { SUBNET("192.0.2.0/29"), "192.0.2.9:80", "", "" },
        { SUBNET("2001:db8::/32"), "[2001:db8::9]:80", "", "v1" },
        { SUBNET("0.0.0.0/0"), "db.example:80", "", "" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct head h = { .is_connect = true, .authority = gs_slice_str(rows[i].authority) };
        struct route_query q = { .head = &h,
                                 .from = &from,
                                 .is_ready = true,
                                 .is_bytes = true,
                                 .sni = gs_slice_str(rows[i].sni) };
        struct route_decision d;
        struct world w;

        start(&w, "auto", rows[i].manifests);
        q.root = snapshot_current(w.hub);
        route_decide(&q, &d);
        if (d.action == ROUTE_SPLIT)
            route_follow(&q, d.rule->backends, &d);
        if (d.action != ROUTE_FORWARD ||
            !gs_slice_eq(d.subset->name, gs_slice_str(rows[i].subset)) ||
            route_accepts(&q).reads_sni != rows[i].reads_sni)
            fail_msg("row %zu: %s", i, rows[i].manifests);
        world_fini(&w);
    }
}

static void
requests_ignore_rules_for_connections(void **state)
{
    struct world w;

    (void)state;
    start(&w, "auto", NAMED("z", "web", "tcp: " ALL("v1")));
    assert_null(find_routes(&w, "web", 80));
    put_text(&w, VS("http: " ALL("v2")), (struct deed){ 0 });
    (void)model_flush(w.model, 1000);
    assert_string_equal(find_routes(&w, "web", 80)->rules->backends->subset_name.ptr, "v2");
    world_fini(&w);
}

static void
mistakes_are_reported(void **state)
{
    static const char *const mistakes[][2] = {
        { VS("tls: " ALL("v1")), "GS0105 spec.tls[0].match" },
        { VS("tls: [" IF("port: 80", "v1") "]"), "GS0105 spec.tls[0].match[0].sniHosts" },
        { VS(SNI("other.org")), "GS0106 spec.tls[0].match[0].sniHosts" },
        { VS("tcp: [{}]"), "GS0105 spec.tcp[0].route" },
        { VS("tcp: [{ timeout: 1s, " TO("v1") " }]"), "GS0102 spec.tcp[0].timeout" },
        { VS("tcp: [" IF("uri: { exact: / }", "v1") "]"), "GS0102 spec.tcp[0].match[0].uri" },
        { VS("tcp: [" IF("destinationSubnets: [10.0.0.0/33]", "v1") "]"),
          "GS0106 spec.tcp[0].match[0].destinationSubnets" },
        { VS("tcp: [{ route: [{ destination: { host: a } }, { destination: { host: b } }] }]"),
          "spec.tcp[0].route" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(mistakes); i++) {
        struct reading r;

        reading_init(&r, mistakes[i][0], strlen(mistakes[i][0]));
        if (r.problems.errors != 1 || !strstr(gs_buf_cstr(&r.found), mistakes[i][1]))
            fail_msg("%s%s", mistakes[i][0], gs_buf_cstr(&r.found));
        reading_fini(&r);
    }
}

static void
rules_without_effect_are_reported(void **state)
{
#define WEB(rules) NAMED("r", "web", rules)
    static const char *const rows[][3] = {
        { "http", WEB("tcp: " ALL("v1")), "this is an HTTP service" },
        { "tcp", WEB("http: " ALL("v1")), "this service has the protocol tcp" },
        { "tcp", WEB("tcp: " ALL("v9")), "requests for it get 503" },
        { "tcp", WEB("tcp: [{ " TO("v1") " }, { " TO("v2") " }]"), "tcp[0] matches the same" },
        { "tcp", NAMED("z", "web", SNI("web")) WEB("tcp: " ALL("v1")), "already has this host" },
        { "auto", WEB("http: " ALL("v1") ", " SNI("web") ", tcp: " ALL("v2")), NULL },
        { "auto", NAMED("z", "web", "http: " ALL("v1")) WEB("tcp: " ALL("v1")), NULL },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct reading r = { 0 };
        struct world w;

        start(&w, rows[i][0], rows[i][1]);
        gs_problems_init(&r.problems);
        model_analyze(w.model, &r.problems);
        if (rows[i][2] ? !reading_says(&r, rows[i][2]) : r.problems.count > 0)
            fail_msg("row %zu: %s", i, r.problems.count > 0 ? r.problems.items[0].message : "-");
        gs_problems_fini(&r.problems);
        world_fini(&w);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(connections_are_routed),
        cmocka_unit_test(requests_ignore_rules_for_connections),
        cmocka_unit_test(mistakes_are_reported),
        cmocka_unit_test(rules_without_effect_are_reported),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
