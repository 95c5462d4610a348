/* test_hosts.c - which rules apply to a host and port, as callers of a namespace see them. */
#include "tests/unit/models.h"

/* A VirtualService whose only rule has its name. */
#define VS(ns, name, more)                                                                         \
    "apiVersion: networking.istio.io/v1\nkind: VirtualService\nmetadata: { name: " name            \
    ", namespace: " ns " }\nspec:\n  " more "\n  http: [{ name: " name                             \
    ", route: [{ destination: { host: web } }] }]\n"

/* The objects of each row are applied in this order. */
static const struct {
    const char *objects[3];
    const char *host, *ns; /* of the request; ns NULL: default */
    const char *rules;     /* the object that applies; NULL: none */
} rows[] = {
    /* hosts without a service */
    { { VS("default", "a", "hosts: [api.example.com]") }, "api.example.com", .rules = "a" },
    { { VS("default", "a", "hosts: [api.example.com]") }, "example.com" },
    { { VS("default", "a", "hosts: [canary]") }, "canary", .rules = "a" },
    { { VS("default", "a", "hosts: [canary]") }, "canary.default.svc.cluster.local", .rules = "a" },
    { { VS("ai", "a", "hosts: [canary]") }, "canary" },
    { { VS("ai", "a", "hosts: [canary]") }, "canary.ai", .rules = "a" },
    /* a short name is first looked up in the caller's namespace */
    { { VS("default", "a", "hosts: [web]"), VS("ai", "b", "hosts: [web]") },
      "web",
      .ns = "ai",
      .rules = "b" },
    /* wildcards: an exact host comes first, then the longest */
    { { VS("default", "a", "hosts: ['*.b.c']") }, "x.y.b.c", .rules = "a" },
    { { VS("default", "a", "hosts: ['*.b.c']") }, "b.c" },
    { { VS("default", "a", "hosts: ['*.c']"), VS("default", "b", "hosts: ['*.b.c']") },
      "x.b.c",
      .rules = "b" },
    { { VS("default", "a", "hosts: ['*.c']"), VS("default", "b", "hosts: [b.c]") },
      "b.c",
      .rules = "b" },
    { { VS("default", "a", "hosts: ['*.default.svc.cluster.local']") }, "web", .rules = "a" },
    { { VS("default", "a", "hosts: ['*.ai.svc.cluster.local']") }, "web" },
    { { VS("default", "a", "hosts: ['*.local']"), VS("default", "b", "hosts: [web]") },
      "web",
      .rules = "b" },
    /* several objects: the oldest one that the caller may use */
    { { VS("default", "a", "hosts: [web]"), VS("default", "b", "hosts: [web]") },
      "web",
      .rules = "a" },
    { { VS("ai", "a", "hosts: [web.default]\n  exportTo: ['.']"),
        VS("default", "b", "hosts: [web]") },
      "web",
      .rules = "b" },
    { { VS("ai", "a", "hosts: [web.default]\n  exportTo: ['.']"),
        VS("default", "b", "hosts: [web]") },
      "web",
      .ns = "ai",
      .rules = "a" },
    { { VS("ai", "a", "hosts: [web.default]\n  exportTo: [x, z]") },
      "web",
      .ns = "z",
      .rules = "a" },
    { { VS("ai", "a", "hosts: [web.default]\n  exportTo: [x, z]") }, "web" },
    { { VS("ai", "a", "hosts: [api.example.com]\n  exportTo: [x]") }, "api.example.com" },
    { { VS("default", "a", "hosts: [web]\n  exportTo: ['*']") }, "web", .ns = "x", .rules = "a" },
    /* gateways do not exist here */
    { { VS("default", "a", "hosts: ['*']\n  gateways: [edge]"),
        VS("default", "b", "hosts: [web]") },
      "web",
      .rules = "b" },
    { { VS("default", "a", "hosts: [web]\n  gateways: [edge]") }, "web" },
};

static void
the_right_rules_apply(void **state)
{
    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct host_target t;
        struct world w;

        world_init(&w);
        set_web(&w);
        for (size_t k = 0; k < GS_COUNT(rows[i].objects) && rows[i].objects[k]; k++) {
            w.hlc += 1 << 20;
            put_text(&w, rows[i].objects[k], (struct deed){ .generation = 1 });
        }
        (void)model_flush(w.model, 1000);
        t = snapshot_find(snapshot_current(w.hub), gs_slice_str(rows[i].host), 80,
                          gs_slice_str(rows[i].ns ? rows[i].ns : "default"));
        if ((t.routes != NULL) != (rows[i].rules != NULL) ||
            (t.routes && !gs_slice_eq(t.routes->rules[0].name, gs_slice_str(rows[i].rules))))
            fail_msg("row %zu: %s for %s: %.*s", i, rows[i].host,
                     rows[i].ns ? rows[i].ns : "default", t.routes ? (int)t.routes->policy.len : 4,
                     t.routes ? t.routes->policy.ptr : "none");
        world_fini(&w);
    }
}

/* Its rules stay. Its own ports replace port 80. */
static void
a_service_takes_over_its_host(void **state)
{
    static const char *const one[] = { "v1" };
    struct world *w = *state;

    set_web(w);
    put_text(w, VS("default", "a", "hosts: [api.example.com]"), (struct deed){ .generation = 1 });
    (void)model_flush(w->model, 1000);
    assert_null(find_service(w, "api.example.com", 80));
    assert_non_null(find_routes(w, "api.example.com", 80));
    assert_null(find_routes(w, "api.example.com", 8080));
    set_service(w, "default", "api.example.com", 8080, one, 1);
    (void)model_flush(w->model, 1000);
    assert_null(find_routes(w, "api.example.com", 80));
    assert_non_null(find_service(w, "api.example.com", 8080));
    assert_non_null(find_routes(w, "api.example.com", 8080));
    model_remove_service(w->model, GS_SLICE("default"), GS_SLICE("api.example.com"), 8080);
    (void)model_flush(w->model, 1000);
    assert_non_null(find_routes(w, "api.example.com", 80));
}

/* Subsets come from the most specific host that a DestinationRule has. */
static void
destination_rules_may_have_wildcards(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, DR_HEAD("a") "  host: '*.local'\n  subsets:\n" SUBSET("v1") SUBSET("v2"),
             (struct deed){ .generation = 1 });
    (void)model_flush(w->model, 1000);
    assert_int_equal(find_service(w, "web", 80)->subset_count, 3);
    put_text(w, WEB_VS("1", "1"), (struct deed){ 0 });
    (void)model_flush(w->model, 1000);
    assert_non_null(find_routes(w, "web", 80));
    put_text(w, DR_HEAD("b") "  host: web\n  subsets:\n" SUBSET("v1"),
             (struct deed){ .generation = 1 });
    (void)model_flush(w->model, 1000);
    assert_int_equal(find_service(w, "web", 80)->subset_count, 2);
}

static void
a_destination_may_be_a_wildcard_entry(void **state)
{
    struct world *w = *state;

    put_text(
        w,
        "apiVersion: networking.istio.io/v1\nkind: ServiceEntry\nmetadata: { name: a }\n"
        "spec: { hosts: ['*.b.c'], ports: [{ number: 80, name: a, protocol: HTTP }] "
        "}\n---\n" VS_HEAD(
            "a") "  hosts: ['*.b.c']\n  http: [{ route: [{ destination: { host: '*.b.c' } }] }]\n",
        (struct deed){ 0 });
    (void)model_flush(w->model, 1000);
    assert_int_equal(find_routes(w, "a.b.c", 80)->rules[0].backends[0].service,
                     find_service(w, "a.b.c", 80)->id);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_right_rules_apply),
        cmocka_unit_test_setup_teardown(a_destination_may_be_a_wildcard_entry, world_setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(a_service_takes_over_its_host, world_setup, world_teardown),
        cmocka_unit_test_setup_teardown(destination_rules_may_have_wildcards, world_setup,
                                        world_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
