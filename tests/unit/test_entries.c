/* test_entries.c - ServiceEntries: who can find them, under which names, and with which policy. */
#include "tests/unit/models.h"

/* Its only endpoint has the port `id`. */
#define ENTRY(ns, id, host, exported)                                                              \
    "---\napiVersion: networking.istio.io/v1\nkind: ServiceEntry\n"                                \
    "metadata: { name: e" #id ", namespace: " ns " }\n"                                            \
    "spec:\n  hosts: ['" host "']\n  exportTo: ['" exported "']\n  resolution: STATIC\n"           \
    "  ports: [{ name: a, number: 80, protocol: HTTP, targetPort: " #id " }]\n"                    \
    "  endpoints: [{ address: 127.0.0.1 }]\n"
#define TWO_PRIVATE ENTRY("a", 1, "x.com", ".") ENTRY("b", 2, "x.com", "c")

static const struct {
    const char *manifests, *caller_ns, *host;
    unsigned ports; /* the sum over all endpoints; 0: not found */
} rows[] = {
    { ENTRY("a", 1, "x.com", "*"), "b", "x.com", 1 },
    { ENTRY("a", 1, "x.com", "~"), "a", "x.com", 0 },
    { ENTRY("dev", 1, "x.com", "*"), "dev", "x.com.dev", 0 },
    { ENTRY("dev", 1, "*.x.com", "."), "dev", "a.x.com", 1 },
    { ENTRY("dev", 1, "*.x.com", "*"), "dev", "a.x.com.dev", 0 },
    { ENTRY("a", 1, "*.x.com", ".") ENTRY("b", 2, "a.x.com", "*"), "a", "a.x.com", 2 },
    { TWO_PRIVATE, "a", "x.com", 1 },
    { TWO_PRIVATE, "b", "x.com", 0 },
    { TWO_PRIVATE, "c", "x.com", 2 },
    { TWO_PRIVATE ENTRY("d", 4, "x.com", "*"), "b", "x.com", 4 },
    { ENTRY("a", 1, "x.com", "*") ENTRY("b", 2, "x.com", "*"), "b", "x.com", 2 },
    { ENTRY("a", 1, "x.com", "*") ENTRY("a", 2, "x.com", "*"), "b", "x.com", 3 },
    { ENTRY("a", 1, "x.com", ".") ENTRY("a", 2, "x.com", "default"), "default", "x.com", 2 },
    { ENTRY("a", 1, "web.default.svc.cluster.local", "."), "default", "web", 9001 + 9002 + 9003 },
    { ENTRY("prod", 1, "db.mesh", "*"), "a", "db.prod.svc", 1 },
};

static void
callers_find_what_is_exported_to_them(void **state)
{
    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const struct service *s;
        unsigned ports = 0;
        struct world w;

        world_init(&w);
        set_web(&w);
        put_text(&w, rows[i].manifests, (struct deed){ 0 });
        (void)model_flush(w.model, 1000);
        model_check(w.model);
        s = snapshot_find(snapshot_current(w.hub), gs_slice_str(rows[i].host), 80,
                          gs_slice_str(rows[i].caller_ns))
                .service;
        for (uint32_t k = 0; s && k < s->endpoint_count; k++)
            ports += s->endpoints[k].addr.port;
        if (ports != rows[i].ports)
            fail_msg("row %zu: %u", i, ports);
        world_fini(&w);
    }
}

#define TLS(name, host, tls)                                                                       \
    "---\n" DR_HEAD(name) "  host: '" host "'\n  trafficPolicy: { tls: " tls " }\n"

static void
rules_for_the_cluster_do_not_weaken_tls(void **state)
{
    struct model_target_origin target = { GS_SLICE("default"),
                                          GS_SLICE("llm"),
                                          80,
                                          WORKLOAD_HTTP,
                                          { .host = GS_SLICE("a.com"), .is_target = true },
                                          443 };
    struct world *w = *state;

    model_set_targets(w->model, &target, 1);
    put_text(w, ENTRY("default", 1, "a.x.com", "*"), (struct deed){ 0 });
    put_text(w, TLS("a", "*.x.com", "{ mode: SIMPLE }"), (struct deed){ 0 });
    put_text(w, TLS("b", "*.cluster.local", "{ mode: SIMPLE, insecureSkipVerify: true }"),
             (struct deed){ 0 });
    (void)model_flush(w->model, 1000);
    assert_false(find_service(w, "a.x.com", 80)->subsets->tls->insecure);
    assert_null(find_service(w, "llm", 80)->subsets->tls);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(callers_find_what_is_exported_to_them),
        cmocka_unit_test_setup_teardown(rules_for_the_cluster_do_not_weaken_tls, world_setup,
                                        world_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
