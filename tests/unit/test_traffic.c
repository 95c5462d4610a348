/* test_traffic.c - trafficPolicy: which rule applies to which subset, and how it is shown
 * to operators. */
#include "tests/unit/models.h"

static const struct deed once;

#define TRAFFIC(name, ns, spec)                                                                    \
    "apiVersion: networking.istio.io/v1\nkind: DestinationRule\nmetadata: { name: " name           \
    ", namespace: " ns " }\nspec:\n  host: web.default\n" spec
#define OUTLIERS(fields) "{ outlierDetection: { " fields " } }\n"

static const struct outlier_policy *
policy_of(const struct world *w, uint16_t port, const char *subset)
{
    const struct service *s = find_service(w, "web", port);
    uint32_t at = service_subset(s, gs_slice_str(subset));

    assert_true(at < s->subset_count);
    return s->subsets[at].outliers ? s->subsets[at].outliers : &outlier_policy_default;
}

static void
without_a_rule_the_default_applies(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, WEB_DR, once);
    (void)model_flush(w->model, 1000);
    for (uint32_t i = 0; i < 3; i++)
        assert_null(find_service(w, "web", 80)->subsets[i].outliers);
    assert_int_equal(outlier_policy_default.errors_5xx, 5);
    assert_int_equal(outlier_policy_default.errors_gateway, 0);
    assert_false(outlier_policy_default.split);
    assert_int_equal(outlier_policy_default.base_ms, 30000);
    assert_int_equal(outlier_policy_default.interval_ms, 10000);
    assert_int_equal(outlier_policy_default.max_percent, 30);
    assert_int_equal(outlier_policy_default.min_health_percent, 0);
}

static void
missing_fields_have_defaults(void **state)
{
    struct outlier_policy written = outlier_policy_default;
    struct world *w = *state;
    const struct outlier_policy *p;

    set_web(w);
    put_text(w, TRAFFIC("a", "default", "  trafficPolicy: " OUTLIERS("")), once);
    (void)model_flush(w->model, 1000);
    p = find_service(w, "web", 80)->subsets[SUBSET_ALL].outliers;
    assert_non_null(p);
    written.max_percent = 10; /* as in Istio */
    assert_memory_equal(p, &written, sizeof(*p));
    put_text(w,
             TRAFFIC("a", "default",
                     "  trafficPolicy: " OUTLIERS("consecutive5xxErrors: 0, "
                                                  "consecutiveGatewayErrors: 4, interval: 1s, "
                                                  "baseEjectionTime: 5s, maxEjectionPercent: 60, "
                                                  "minHealthPercent: 40")),
             (struct deed){ .generation = 2 });
    assert_int_equal(model_flush(w->model, 1000).rebuilt, 1);
    p = policy_of(w, 80, "");
    assert_int_equal(p->errors_5xx, 0);
    assert_int_equal(p->errors_gateway, 4);
    assert_int_equal(p->errors_local, 0);
    assert_int_equal(p->interval_ms, 1000);
    assert_int_equal(p->base_ms, 5000);
    assert_int_equal(p->max_percent, 60);
    assert_int_equal(p->min_health_percent, 40);
    put_text(w,
             TRAFFIC("a", "default",
                     "  trafficPolicy: " OUTLIERS("splitExternalLocalOriginErrors: true")),
             (struct deed){ .generation = 3 });
    (void)model_flush(w->model, 1000);
    p = policy_of(w, 80, "");
    assert_true(p->split);
    assert_int_equal(p->errors_5xx, 5);
    assert_int_equal(p->errors_local, 5);
}

/* A section of a subset replaces the service's section; a section of a port replaces both. */
static void
the_most_specific_section_applies(void **state)
{
    static const char *const one[] = { "v1", "v2" };
    struct world *w = *state;

    set_web(w);
    set_service(w, "default", "web", 81, one, 2);
    set_service(w, "default", "web", 82, one, 2);
    for (unsigned i = 0; i < 2; i++) {
        set_health(w, "default", "web", 81, i, TIER_HEALTHY);
        set_health(w, "default", "web", 82, i, TIER_HEALTHY);
    }
    put_text(w,
             TRAFFIC("a", "default",
                     "  trafficPolicy:\n"
                     "    outlierDetection: { consecutive5xxErrors: 7, baseEjectionTime: 7s }\n"
                     "    portLevelSettings:\n"
                     "    - port: { number: 81 }\n"
                     "      outlierDetection: { consecutive5xxErrors: 8 }\n"
                     "  subsets:\n"
                     "  - { name: v1, labels: { version: v1 } }\n"
                     "  - name: v2\n    labels: { version: v2 }\n"
                     "    trafficPolicy:\n"
                     "      outlierDetection: { consecutive5xxErrors: 9 }\n"
                     "      portLevelSettings:\n"
                     "      - port: { number: 82 }\n"
                     "        outlierDetection: { consecutive5xxErrors: 10 }\n"),
             once);
    (void)model_flush(w->model, 1000);
    assert_int_equal(policy_of(w, 80, "")->errors_5xx, 7);
    assert_int_equal(policy_of(w, 80, "v1")->errors_5xx, 7);
    assert_int_equal(policy_of(w, 80, "v1")->base_ms, 7000);
    assert_int_equal(policy_of(w, 80, "v2")->errors_5xx, 9);
    assert_int_equal(policy_of(w, 80, "v2")->base_ms, 30000); /* sections are not mixed */
    assert_int_equal(policy_of(w, 81, "")->errors_5xx, 8);
    assert_int_equal(policy_of(w, 81, "")->base_ms, 30000);
    assert_int_equal(policy_of(w, 81, "v1")->errors_5xx, 8);
    assert_int_equal(policy_of(w, 81, "v2")->errors_5xx, 9);
    assert_int_equal(policy_of(w, 82, "")->errors_5xx, 7);
    assert_int_equal(policy_of(w, 82, "v2")->errors_5xx, 10);
}

static void
the_first_rule_of_the_nearest_namespace_applies(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, TRAFFIC("root", "istio-system", "  trafficPolicy: " OUTLIERS("interval: 9s")),
             once);
    (void)model_flush(w->model, 1000);
    assert_int_equal(policy_of(w, 80, "")->interval_ms, 9000);
    put_text(w, TRAFFIC("b-older", "default", "  subsets: [{ name: v1 }]\n"), once);
    (void)model_flush(w->model, 1000); /* a more specific rule, although it has no such section */
    assert_int_equal(policy_of(w, 80, "")->interval_ms, 10000);
    put_text(w, TRAFFIC("c-next", "default", "  trafficPolicy: " OUTLIERS("interval: 2s")), once);
    put_text(w, TRAFFIC("a-last", "default", "  trafficPolicy: " OUTLIERS("interval: 3s")), once);
    (void)model_flush(w->model, 1000);
    assert_int_equal(policy_of(w, 80, "")->interval_ms, 2000);
}

static void
connection_limits_reach_the_snapshot(void **state)
{
    static const struct connection_policy all = { .max_connections = 1,
                                                  .max_pending = 2,
                                                  .max_requests = 3,
                                                  .max_retries = 4,
                                                  .requests_per_connection = 5,
                                                  .connect_ms = 6 };
    struct world *w = *state;
    const struct service *s;

    set_web(w);
    (void)model_flush(w->model, 1000);
    assert_null(find_service(w, "web", 80)->subsets[SUBSET_ALL].connections);
    put_text(
        w,
        TRAFFIC("a", "default",
                "  trafficPolicy:\n    connectionPool:\n"
                "      tcp: { maxConnections: 1, connectTimeout: 6ms }\n"
                "      http: { http1MaxPendingRequests: 2, http2MaxRequests: 3, maxRetries: 4,\n"
                "        maxRequestsPerConnection: 5, h2UpgradePolicy: DEFAULT }\n"
                "  subsets:\n  - name: v1\n    trafficPolicy:\n"
                "      connectionPool: { tcp: { maxConnections: 9 } }\n"),
        once);
    (void)model_flush(w->model, 1000);
    s = find_service(w, "web", 80);
    assert_memory_equal(s->subsets[SUBSET_ALL].connections, &all,
                        offsetof(struct connection_policy, keeps_alive)); /* padding follows */
    assert_int_equal(s->subsets[1].connections->max_connections, 9);
    assert_int_equal(s->subsets[1].connections->max_pending, 0); /* sections are not mixed */
}

/* ---- output for operators ---- */

static void
explain(const struct world *w, uint64_t now_ms, struct gs_buf *out)
{
    struct json_out j;

    gs_buf_clear(out);
    json_init(&j, out);
    explain_host(w, "web", UINT32_MAX, &(struct model_runtime){ .now_ms = now_ms }, &j);
}

static void
assert_holds(struct gs_buf *out, const char *part, bool yes)
{
    if ((strstr(gs_buf_cstr(out), part) != NULL) != yes)
        fail_msg("%s %s\nin %s", part, yes ? "is missing" : "is there", gs_buf_cstr(out));
}

static void
ejected_endpoints_are_shown_with_the_reason(void **state)
{
    struct world *w = *state;
    struct tracker *tracker;
    struct gs_buf out;

    set_web(w);
    set_health(w, "default", "web", 80, 2, TIER_UNHEALTHY);
    (void)model_flush(w->model, 1000);
    tracker = trackers_at(w->trackers, find_service(w, "web", 80)->endpoints[0].tracker);
    gs_buf_init(&out, 65536);
    explain(w, 1000, &out);
    assert_holds(
        &out,
        "\"address\":\"127.0.0.1:9001\",\"node\":\"n1\",\"state\":\"healthy\",\"weight\":100}",
        true);
    assert_holds(
        &out,
        "\"unused\":[{\"address\":\"127.0.0.1:9003\",\"node\":\"n1\",\"state\":"
        "\"unhealthy\",\"why\":\"its node reports it as unhealthy, and others are healthy\"}]",
        true);
    atomic_store(&tracker->ejections, 2);
    atomic_store(&tracker->ejection, ejection_word(60500, EJECTION_OUT));
    explain(w, 1000, &out);
    assert_holds(&out, "\"endpoints\":[{\"address\":\"127.0.0.1:9002\"", true);
    assert_holds(&out,
                 "\"unused\":[{\"address\":\"127.0.0.1:9001\",\"node\":\"n1\",\"state\":"
                 "\"ejected\",\"why\":\"ejected after failures (ejection 2 in a row), next attempt "
                 "in 60 s\"}",
                 true);
    assert_holds(&out, "\"panic\":false", true);
    explain(w, 60500, &out);
    assert_holds(&out, "the next request tries it", true);
    atomic_store(&tracker->ejection, ejection_word(90000, EJECTION_TRIED));
    explain(w, 60500, &out);
    assert_holds(&out, "a request is trying it now", true);
    atomic_store(
        &trackers_at(w->trackers, find_service(w, "web", 80)->endpoints[1].tracker)->ejection,
        ejection_word(90000, EJECTION_OUT));
    explain(w, 60000, &out);
    assert_holds(&out, "\"panic\":true", true); /* no other endpoint is left */
    gs_buf_fini(&out);
}

static const char *
failure(const void *arg, struct gs_slice service, const struct gs_addr *addr)
{
    (void)arg;
    assert_true(gs_slice_eq(service, GS_SLICE("default/web:80")));
    assert_int_equal(addr->port, 9003);
    return "GET /healthz: 404";
}

static void
the_failure_of_a_health_check_is_shown(void **state)
{
    const struct model_runtime runtime = { .failure = failure };
    struct world *w = *state;
    struct endpoint remote = { .tier = TIER_UNHEALTHY };
    struct json_out j;
    struct gs_buf out;

    set_web(w);
    set_health(w, "default", "web", 80, 2, TIER_UNHEALTHY);
    (void)model_flush(w->model, 1000);
    gs_buf_init(&out, 65536);
    json_init(&j, &out);
    explain_host(w, "web", UINT32_MAX, &runtime, &j);
    assert_holds(&out, "\"its node reports it as unhealthy (GET /healthz: 404), and", true);
    gs_buf_fini(&out);
    assert_string_equal(endpoint_why(&remote, &runtime), ENDPOINT_WHY_REMOTE);
    remote.tier = TIER_HEALTHY;
    assert_null(endpoint_why(&remote, &runtime));
}

/* Given  an ejected endpoint
 * When   its owner reports it as unhealthy, and then as healthy again
 * Then   it may be tried at once, because the ejection was for earlier failures */
static void
a_recovery_reported_by_the_owner_allows_a_trial(void **state)
{
    struct world *w = *state;
    struct tracker *tracker;

    set_web(w);
    (void)model_flush(w->model, 1000);
    tracker = trackers_at(w->trackers, find_service(w, "web", 80)->endpoints[0].tracker);
    atomic_store(&tracker->ejection, ejection_word(60000, EJECTION_OUT));
    set_health(w, "default", "web", 80, 0, TIER_HEALTHY); /* unchanged */
    (void)model_flush(w->model, 2000);
    assert_int_equal(ejection_until_ms(atomic_load(&tracker->ejection)), 60000);
    set_health(w, "default", "web", 80, 0, TIER_UNHEALTHY);
    (void)model_flush(w->model, 3000);
    assert_int_equal(ejection_until_ms(atomic_load(&tracker->ejection)), 60000);
    set_health(w, "default", "web", 80, 0, TIER_HEALTHY);
    (void)model_flush(w->model, 4000);
    assert_int_equal(atomic_load(&tracker->ejection), ejection_word(4000, EJECTION_OUT));
}

int
main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup, world_teardown)
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(connection_limits_reach_the_snapshot, world_setup,
                                        world_teardown),
        TEST(without_a_rule_the_default_applies),
        TEST(missing_fields_have_defaults),
        TEST(the_most_specific_section_applies),
        TEST(the_first_rule_of_the_nearest_namespace_applies),
        TEST(ejected_endpoints_are_shown_with_the_reason),
        TEST(the_failure_of_a_health_check_is_shown),
        TEST(a_recovery_reported_by_the_owner_allows_a_trial),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
