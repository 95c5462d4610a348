/* test_selectors.c - the workloadSelector of DestinationRules and ServiceEntries. */
#include "tests/unit/messages.h"

#define ISTIO(kind, name, spec) OBJECT("networking.istio.io", kind, name, spec)
#define RULE(name, labels, spec)                                                                   \
    ISTIO("DestinationRule", name,                                                                 \
          "host: web.default, workloadSelector: { matchLabels: { " labels " } }, " spec)
#define LIMIT(n) "trafficPolicy: { connectionPool: { tcp: { maxConnections: " n " } } }"
#define ROUTE(subset)                                                                              \
    ISTIO("VirtualService", "r",                                                                   \
          "hosts: [web], http: [{ route: [{ destination: { host: web, subset: " subset " } }] }]")
#define ENTRY(port, labels)                                                                        \
    ISTIO("ServiceEntry", "e",                                                                     \
          "hosts: [a.example], ports: [{ number: 80, name: a, protocol: HTTP" port                 \
          " }], workloadSelector: { labels: { " labels " } }")

static void
apply(struct world *w, const char *manifests)
{
    put_text(w, manifests, (struct deed){ 0 });
    (void)model_flush(w->model, 1000);
}

/* For a caller with the label tier. */
static const struct subset *
subset_for(const struct world *w, const char *ns, const char *tier)
{
    const struct label label = { GS_SLICE("tier"), gs_slice_str(tier) };
    const struct caller from = { .ns = gs_slice_str(ns), .labels = &label, .label_count = 1 };
    struct head h;
    struct route_query q = { snapshot_current(w->hub), &h, &from, .is_ready = true };
    struct route_decision d;
    struct field fields[8];

    read_message("GET /", &h, fields);
    route_decide(&q, &d);
    if (d.action == ROUTE_SPLIT)
        route_follow(&q, d.rule->backends, &d);
    assert_int_equal(d.action, ROUTE_FORWARD);
    return d.subset;
}

static void
a_rule_applies_to_the_callers_that_it_selects(void **state)
{
    struct world *w = *state;
    uint64_t selector;

    set_web(w);
    apply(w, ISTIO("DestinationRule", "all",
                   "host: web, subsets: [{ name: v1, labels: { version: v1 } }], " LIMIT("1"))
                 RULE("gold", "tier: gold", "subsets: [{ name: own }], " LIMIT("2"))
                     RULE("younger", "tier: gold", LIMIT("3"))
                         RULE("iron, namespace: shop", "tier: iron", LIMIT("4")));
    assert_int_equal(subset_for(w, "default", "gold")->connections->max_connections, 2);
    assert_int_equal(subset_for(w, "default", "iron")->connections->max_connections, 1);
    assert_int_equal(subset_for(w, "shop", "gold")->connections->max_connections, 1);
    assert_int_equal(subset_for(w, "shop", "iron")->connections->max_connections, 4);

    selector = subset_for(w, "default", "gold")->selector; /* a retry finds it again */
    set_health(w, "default", "web", 80, 2, TIER_UNHEALTHY);
    (void)model_flush(w->model, 1000);
    assert_ptr_equal(subset_variant(find_service(w, "web", 80)->subsets, selector),
                     subset_for(w, "default", "gold"));

    apply(w, ROUTE("v1"));
    assert_int_equal(subset_for(w, "default", "gold")->count, 1);
    assert_int_equal(subset_for(w, "default", "gold")->connections->max_connections, 2);
    put_text(w, ROUTE("own"), (struct deed){ .generation = 2 });
    (void)model_flush(w->model, 1000);
    assert_int_equal(subset_for(w, "default", "gold")->count, 2);
    assert_int_equal(subset_for(w, "default", "iron")->count, 0);
}

static void
an_entry_follows_the_instances_that_it_selects(void **state)
{
    static const char *const versions[] = { "v2", "v2" };
    struct world *w = *state;
    const struct service *s;

    apply(w, ENTRY("", "version: v2"));
    assert_int_equal(find_service(w, "a.example", 80)->endpoint_count, 0);
    set_web(w);
    set_service(w, "other", "api", 80, versions, 2);
    (void)model_flush(w->model, 1000);
    s = find_service(w, "a.example", 80);
    assert_int_equal(s->subsets->count, 1);
    assert_string_equal(s->endpoints->service.ptr, "default/web:80");
    assert_int_equal(s->endpoints->tracker, find_service(w, "web", 80)->endpoints[1].tracker);

    set_health(w, "default", "web", 80, 1, TIER_UNHEALTHY);
    set_service(w, "default", "www", 80, versions, 2); /* its second instance is that of web */
    (void)model_flush(w->model, 1000);
    s = find_service(w, "a.example", 80);
    assert_int_equal(s->endpoint_count, 2);
    assert_int_equal(s->endpoints->tier, TIER_UNHEALTHY);

    put_text(w, ENTRY(", targetPort: 9003", ""), (struct deed){ .generation = 2 });
    (void)model_flush(w->model, 1000);
    s = find_service(w, "a.example", 80);
    assert_int_equal(s->endpoint_count, 1);
    assert_int_equal(s->endpoints->addr.port, 9003);
}

static void
another_name_does_not_lift_authorization(void **state)
{
    struct world *w = *state;

    set_web(w);
    apply(w, ENTRY("", "version: v2"));
    assert_null(find_service(w, "a.example", 80)->endpoints->ruleset);
    apply(w, OBJECT("security.istio.io", "AuthorizationPolicy", "p",
                    "targetRefs: [{ kind: Service, name: web }]"));
    assert_non_null(find_service(w, "a.example", 80)->endpoints->ruleset);
}

static void
mistakes_are_reported(void **state)
{
    (void)state;
    assert_findings("export", RULE("r", "a: b", "exportTo: ['*']"), "3:84 GS0106 spec.exportTo\n",
                    "own namespace");
    assert_findings(
        "both",
        ISTIO("ServiceEntry", "e",
              "workloadSelector: {}, hosts: [a.b], resolution: DNS, endpoints: [{ address: c.d }]"),
        "3:27 GS0106 spec.workloadSelector\n", "only one");
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_rule_applies_to_the_callers_that_it_selects, world_setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(an_entry_follows_the_instances_that_it_selects, world_setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(another_name_does_not_lift_authorization, world_setup,
                                        world_teardown),
        cmocka_unit_test(mistakes_are_reported),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
