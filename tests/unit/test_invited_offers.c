/* test_invited_offers.c - a limited node affects only its own services. Where a test has both
 * roles, the same records succeed for a full node. */
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/services.h>

#include "tests/unit/owners.h"

#include "mesh/model/catalog/catalog.h"

#define GROUP "agents 200 ai/a,ai/b,ai/c,ai/d,ai/e,default/web"

static const char *const roles[] = { NULL, GROUP };

/* terms: NULL for a full node. */
static void
join(struct world *w, unsigned n, const char *terms)
{
    struct model_node node = { node_id(n), GS_SLICE("b"), .mesh = addr_of("10.0.0.1:4143"),
                               .state = MODEL_NODE_UP };

    if (terms)
        assert_int_equal(terms_read(gs_slice_str(terms), &node.terms, NULL), GS_E_OK);
    model_set_node(w->model, 1000, &node);
}

/* The record of ai/NAME, with SERVICE_PORTS_MAX ports from `first` on, or with one crowded port. */
static gs_err
offer(struct world *w, unsigned n, char name, unsigned first, size_t instances, struct gs_why *why)
{
    static struct endpoints_instance list[SERVICE_ENDPOINTS_MAX];
    struct endpoints ports[SERVICE_PORTS_MAX];
    size_t count = instances > 1 ? 1 : GS_COUNT(ports);
    struct gs_buf value;
    gs_err e;

    for (size_t i = 0; i < instances; i++)
        list[i].addr = (struct gs_addr){ 4, (uint16_t)(i + 1), { 127, 0, 0, 1 } };
    for (size_t i = 0; i < count; i++)
        ports[i] = (struct endpoints){ GS_SLICE("http"), list, instances, (uint16_t)(first + i),
                                       i + 1 < count ? &ports[i + 1] : NULL };
    gs_buf_init(&value, OBJECT_BYTES_MAX);
    assert_int_equal(codec_put_endpoints(ports, &value), GS_E_OK);
    e = put_value(w, n, (char[]){ 'a', 'i', '/', name, 0 }, gs_buf_slice(&value), why);
    gs_buf_fini(&value);
    return e;
}

static void
the_nodes_of_an_invite_share_its_ports(void **state)
{
    struct world *w = *state;
    struct gs_why why;

    for (unsigned n = 1; n <= 5; n++) {
        join(w, n, GROUP);
        assert_int_equal(offer(w, n, 'a', 1000 * n, 1, &why), n < 5 ? GS_E_OK : GS_E_LIMIT);
    }
    assert_non_null(strstr(why.text, "invite agents may offer 1024 service ports"));
    assert_int_equal(counters_of(w).crowded_out, 1);
    assert_int_equal(offer(w, 5, 'a', 1000, 1, NULL), GS_E_OK); /* a port counts once */
    join(w, 6, NULL);
    join(w, 7, "other 1 ai/a");
    assert_int_equal(offer(w, 6, 'a', 6000, 1, NULL), GS_E_OK);
    assert_int_equal(offer(w, 7, 'a', 7000, 1, NULL), GS_E_OK);
    model_remove_node(w->model, &(struct gs_id){ { 0, 1, 0xee } });
    assert_int_equal(offer(w, 2, 'b', 1, 1, NULL), GS_E_LIMIT); /* node 5 still has those ports */
    withdraw(w, 5, "ai/a");
    assert_int_equal(offer(w, 2, 'b', 1, 1, NULL), GS_E_OK);
    (void)flush(w, 1000);
}

static void
they_share_its_instances(void **state)
{
    struct world *w = *state;
    struct gs_why why;

    for (unsigned n = 1; n <= 5; n++) {
        join(w, n, GROUP);
        assert_int_equal(offer(w, n, 'a', 80, 4000, &why), n < 5 ? GS_E_OK : GS_E_LIMIT);
    }
    assert_non_null(strstr(why.text, "may have 16384 instances"));
    assert_int_equal(offer(w, 4, 'a', 80, 4096, NULL), GS_E_OK); /* it replaces its record */
    join(w, 6, NULL);
    assert_int_equal(offer(w, 6, 'a', 80, 4000, NULL), GS_E_OK);
}

/* Each port has counters, which outlive it by an hour. A new id brings no new allowance. */
static void
changing_ports_is_limited(void **state)
{
    struct world *w = *state;
    unsigned n = 1;

    for (; n <= INVITE_NEW_PORTS_MAX / SERVICE_PORTS_MAX; n++) {
        struct gs_id id = node_id(n);

        join(w, n, GROUP);
        assert_int_equal(offer(w, n, 'a', 1000 * n, 1, NULL), GS_E_OK);
        model_remove_node(w->model, &id);
        join(w, 100 + n, "other 9 ai/a");
    }
    join(w, n, GROUP);
    assert_int_equal(offer(w, n, 'a', 1000 * n, 1, NULL), GS_E_LIMIT);
    (void)flush(w, STAT_KEPT_MS);
    assert_int_equal(offer(w, n, 'a', 1000 * n, 1, NULL), GS_E_OK);
}

static void
records_before_the_node_record_get_no_more_room(void **state)
{
    struct world *w = *state;

    for (size_t role = 0; role < GS_COUNT(roles); role++) {
        for (unsigned i = 0; i < 10; i++)
            assert_int_equal(offer(w, 1 + i / 5, "abcde"[i % 5], 1 + i / 5 * 1000, 1, NULL), 0);
        withdraw(w, 2, "ai/e"); /* this one waits */
        assert_true(counters_of(w).services <= INVITE_PORTS_MAX + SERVICE_PORTS_MAX);
        join(w, 1, roles[role]);
        join(w, 2, roles[role]);
        (void)flush(w, 1000);
        assert_int_equal(counters_of(w).services,
                         roles[role] ? INVITE_PORTS_MAX : 9 * SERVICE_PORTS_MAX);
        assert_int_equal(counters_of(w).crowded_out, roles[role] ? 5 : 0);
        model_remove_node(w->model, &(struct gs_id){ { 0, 1, 0xee } });
        model_remove_node(w->model, &(struct gs_id){ { 0, 2, 0xee } });
    }
}

static void
labels_select_it_only_into_its_own_services(void **state)
{
    struct world *w = *state;

    put_text(w,
             "{ apiVersion: networking.istio.io/v1, kind: ServiceEntry, metadata: { name: e }, "
             "spec: { hosts: [a.example], ports: [{ number: 80, name: a, protocol: HTTP }], "
             "workloadSelector: { labels: { version: v1 } } } }",
             (struct deed){ 0 });
    join(w, 1, NULL);
    join(w, 2, "b 1 default/web");
    put_one(w, 1, "default/web:80", TIER_HEALTHY);
    put_one(w, 2, "default/web:80", TIER_HEALTHY);
    (void)flush(w, 1000);
    assert_non_null(endpoint_of(w, "a.example", 1));
    assert_null(endpoint_of(w, "a.example", 2));
    assert_false(endpoint_of(w, "web", 1)->is_limited);
    assert_true(endpoint_of(w, "web", 2)->is_limited);
    join(w, 2, "b 1 default/web,default/a.example");
    (void)flush(w, 1000);
    assert_non_null(endpoint_of(w, "a.example", 2));
}

static void
it_cannot_hide_the_endpoints_of_a_slice(void **state)
{
    struct model_cluster_endpoint e = { addr_of("10.8.0.1:80"), TIER_HEALTHY, "", "" };
    struct model_cluster_port port = { 80, WORKLOAD_HTTP, &e, 1 };
    struct model_cluster_service s = { GS_SLICE("default"), GS_SLICE("web"), &port, 1 };
    struct world *w = *state;

    assert_int_equal(model_set_cluster_service(w->model, &s), GS_E_OK);
    for (size_t role = 0; role < GS_COUNT(roles); role++) {
        join(w, 1, roles[role]);
        put_said(w, 1, "default/web:80", "http", &(struct said){ "10.8.0.1:80" }, 1);
        (void)flush(w, 1000);
        assert_int_equal(find_service(w, "web", 80)->endpoint_count, roles[role] ? 2 : 1);
    }
}

static void
full_nodes_decide_the_protocol(void **state)
{
    struct world *w = *state;

    join(w, 1, NULL);
    put_one(w, 1, "default/web:80", TIER_HEALTHY);
    for (size_t role = 0; role < GS_COUNT(roles); role++) {
        for (unsigned n = 2; n <= 3; n++) {
            join(w, n, roles[role]);
            put_said(w, n, "default/web:80", "tcp", &(struct said){ "10.8.0.1:80" }, 1);
        }
        (void)flush(w, 1000);
        assert_int_equal(find_service(w, "web", 80)->protocol,
                         roles[role] ? WORKLOAD_HTTP : WORKLOAD_TCP);
    }
}

static void
an_unknown_node_may_be_limited(void **state)
{
    struct world *w = *state;

    join(w, 1, NULL);
    join(w, 2, GROUP);
    put_one(w, 1, "default/web:80", TIER_HEALTHY);
    for (unsigned n = 3; n <= 4; n++)
        put_said(w, n, "default/web:80", "tcp", &(struct said){ "10.8.0.1:80" }, 1);
    (void)flush(w, 1000);
    assert_int_equal(find_service(w, "web", 80)->protocol, WORKLOAD_HTTP);
}

/* The route of a tenant counts once for each port of its host. */
static void
its_ports_displace_no_route(void **state)
{
#define COSTLY "{ uri: { regex: '.{900}' } },"
    struct world *w = *state;
    struct model_object route;

    put_text(w,
             "{ apiVersion: networking.istio.io/v1, kind: VirtualService, metadata: { name: a, "
             "namespace: ai, annotations: { " POLICY_SOURCE ": " POLICY_SOURCE_CLUSTER " } }, "
             "spec: { hosts: [a], http: [{ match: [" COSTLY COSTLY COSTLY COSTLY "], "
             "directResponse: { status: 403 } }] } }",
             (struct deed){ 0 });
    for (size_t role = GS_COUNT(roles); role-- > 0;) {
        for (unsigned n = 1; n <= 4; n++) {
            join(w, n, roles[role]);
            assert_int_equal(offer(w, n, 'a', 1000 * n, 1, NULL), GS_E_OK);
        }
        (void)flush(w, 1000);
        assert_true(model_next_object(w->model, &(size_t){ 0 }, &route));
        assert_int_equal(route.active != NULL, roles[role] != NULL);
    }
}

/* The first port of a host counts like any other. */
static void
a_full_node_makes_a_port_count(void **state)
{
    struct world *w = *state;
    size_t bytes[3];

    put_text(w,
             "{ apiVersion: networking.istio.io/v1, kind: VirtualService, metadata: { name: a, "
             "namespace: ai, annotations: { " POLICY_SOURCE ": " POLICY_SOURCE_CLUSTER " } }, "
             "spec: { hosts: [a], http: [{ directResponse: { status: 403 } }] } }",
             (struct deed){ 0 });
    join(w, 1, GROUP);
    join(w, 2, NULL);
    join(w, 3, NULL);
    put_one(w, 1, "ai/a:80", TIER_HEALTHY);
    put_one(w, 2, "ai/b:80", TIER_HEALTHY); /* so that the rounded number of services stays */
    assert_int_equal(offer(w, 2, 'a', 1000, 1, NULL), GS_E_OK);
    for (size_t i = 0; i < GS_COUNT(bytes); i++) {
        if (i == 1)
            put_one(w, 3, "ai/a:80", TIER_HEALTHY);
        if (i == 2)
            withdraw(w, 3, "ai/a");
        (void)flush(w, 1000);
        bytes[i] = w->model->objects.decoded_bytes;
    }
    assert_true(bytes[1] > bytes[0]);
    assert_int_equal(bytes[2], bytes[0]);
}

/* ---- the copies of policy for its ports ---- */

#define OBJECT(api, kind, spec)                                                                    \
    "{ apiVersion: " api "/v1, kind: " kind                                                        \
    ", metadata: { name: a, namespace: ai }, spec: { " spec " } }\n---\n"
#define LARGE COSTLY COSTLY COSTLY COSTLY
#define LARGE_PATH "{ path: { type: RegularExpression, value: '.{900}' } },"
#define MAGLEV                                                                                     \
    "trafficPolicy: { loadBalancer: { consistentHash: { useSourceIp: true, maglev: { tableSize: "  \
    "65537 } } } }"
#define LARGE_ROUTE                                                                                \
    OBJECT("networking.istio.io", "VirtualService",                                                \
           "hosts: [a], http: [{ match: [" LARGE "], route: [{ destination: { host: a } }] }]")

/* Of ai/a. A port has either its policy, or no endpoint. */
static unsigned
count_served(const struct world *w, unsigned first)
{
    unsigned count = 0;

    for (unsigned port = first; port < first + SERVICE_PORTS_MAX; port++) {
        const struct service *s = find_service(w, "a.ai", (uint16_t)port);
        bool has_policy = find_target(w, "a.ai", (uint16_t)port).vhost || s->subset_count > 1;

        assert_int_equal(has_policy, s->endpoint_count > 0);
        assert_int_equal(has_policy, !s->is_over_quota);
        count += has_policy;
    }
    return count;
}

static void
each_kind_of_copy_has_a_quota(void **state)
{
    static const char *const rows[] = {
        LARGE_ROUTE,
        OBJECT(
            "gateway.networking.k8s.io", "HTTPRoute",
            "parentRefs: [{ group: '', kind: Service, name: a }], rules: [{ matches: [" LARGE_PATH
                LARGE_PATH LARGE_PATH LARGE_PATH "], backendRefs: [{ name: a, port: 1000 }] }]"),
        OBJECT("gossamer.dev", "RateLimit",
               "host: a, limits: [{ requests: 1, match: [" LARGE "] }]"),
        OBJECT("networking.istio.io", "DestinationRule",
               "host: a, subsets: [{ name: v9, labels: { version: v9 }, " MAGLEV " }]"),
    };
    struct world *w = *state;

    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        unsigned served = 0;

        world_fini(w);
        world_init(w);
        for (unsigned n = 1; n <= 2; n++) {
            join(w, n, GROUP);
            assert_int_equal(offer(w, n, 'a', 1000 * n, 1, NULL), GS_E_OK);
        }
        (void)flush(w, 1000);
        assert_int_equal(counters_of(w).ports_left_out, 0);
        put_text(w, rows[i], (struct deed){ 0 });
        (void)flush(w, 1000);
        served = count_served(w, 1000) + count_served(w, 2000);
        assert_in_range(served, 32, 2 * SERVICE_PORTS_MAX - 1);
        assert_int_equal(counters_of(w).ports_left_out, 2 * SERVICE_PORTS_MAX - served);
    }
}

/* Each subset is charged for a table. None is built, because v9 has no endpoint. */
#define HASHED_SUBSETS                                                                             \
    OBJECT("networking.istio.io", "DestinationRule",                                               \
           "host: a, subsets: [{ name: v8, labels: { version: v8 } }, { name: v9, labels: { "      \
           "version: v9 }, " MAGLEV " }]")

static void
an_invite_cannot_take_the_quota_of_another(void **state)
{
    const size_t port_bytes = 3 * 2 * HASH_TABLE_MAX + 2 * SUBSET_BYTES;
    const size_t own = ((size_t)INVITE_POLICY_MB << 20) / port_bytes;
    struct world *w = *state;
    char terms[32];

    put_text(w, HASHED_SUBSETS, (struct deed){ 0 });
    for (unsigned n = 1; n <= 8; n++) {
        (void)snprintf(terms, sizeof(terms), "invite%u 1 ai/a", n);
        join(w, n, terms);
        assert_int_equal(offer(w, n, 'a', 1000 * n, 1, NULL), GS_E_OK);
        if (n != 2 && n != 8)
            continue;
        (void)flush(w, 1000);
        assert_int_equal(count_served(w, 1000 * n), n == 2 ? own : own / 2);
        assert_int_equal(count_served(w, 1000), count_served(w, 1000 * n) + FEW_PORTS);
    }
    join(w, 9, NULL);
    assert_int_equal(offer(w, 9, 'a', 8000, 1, NULL), GS_E_OK);
    (void)flush(w, 1000);
    assert_int_equal(count_served(w, 8000), SERVICE_PORTS_MAX);
    withdraw(w, 9, "ai/a");
    (void)flush(w, 1000);
    assert_int_equal(count_served(w, 8000), own / 2);
}

static void
a_route_to_a_left_out_port_finds_no_endpoint(void **state)
{
    struct world *w = *state;
    const struct route_backend *to;

    put_text(w,
             HASHED_SUBSETS OBJECT("networking.istio.io", "VirtualService",
                                   "hosts: [b], http: [{ route: [{ destination: { host: a, subset: "
                                   "v9, port: { number: 1255 } } }] }]"),
             (struct deed){ 0 });
    join(w, 1, GROUP);
    assert_int_equal(offer(w, 1, 'a', 1000, 1, NULL), GS_E_OK);
    (void)flush(w, 1000);
    to = find_routes(w, "b.ai", 80)->rules[0].backends;
    assert_int_equal(to->service, find_service(w, "a.ai", 1255)->id);
    assert_int_equal(to->subset, SUBSET_ALL);
    assert_int_equal(find_service(w, "a.ai", 1255)->endpoint_count, 0);
}

/* ---- kubernetes.api_policy_only ---- */

static void
then_all_members_share_one_quota(void **state)
{
    struct world *w = *state;

    w->model->catalog.api_policy_only = true;
    put_text(w, HASHED_SUBSETS, (struct deed){ 0 });
    for (unsigned n = 1; n <= 2; n++) {
        join(w, n, NULL);
        assert_int_equal(offer(w, n, 'a', 1000 * n, 1, NULL), GS_E_OK);
    }
    set_service(w, "ai", "a", 3000, (const char *[]){ "v1" }, 1);
    (void)flush(w, 1000);
    assert_in_range(count_served(w, 1000), 32, 64);
    assert_int_equal(count_served(w, 2000), 0);
    assert_int_equal(find_service(w, "a.ai", 3000)->endpoint_count, 1);
}

/* As tcp, its calls would pass no route and no limit. */
static void
then_members_do_not_decide_the_protocol(void **state)
{
    struct model_cluster_port port = { 80, WORKLOAD_HTTP };
    struct model_cluster_service s = { GS_SLICE("default"), GS_SLICE("web"), &port, 1 };
    struct model_target_origin target = {
        s.ns, s.name, 80, WORKLOAD_HTTP, { .host = GS_SLICE("a.com"), .is_target = true }, 443
    };
    struct world *w = *state;

    for (int i = 0; i < 4; i++) {
        bool is_on = i % 2, is_external = i / 2;

        world_fini(w);
        world_init(w);
        w->model->catalog.api_policy_only = is_on;
        if (is_external)
            model_set_targets(w->model, &target, 1);
        else
            assert_int_equal(model_set_cluster_service(w->model, &s), GS_E_OK);
        for (unsigned n = 1; n <= 2; n++) {
            join(w, n, NULL);
            put_said(w, n, "default/web:80", "tcp", &(struct said){ "10.8.0.1:80" }, 1);
        }
        (void)flush(w, 1000);
        assert_int_equal(find_service(w, "web", 80)->protocol,
                         is_on ? WORKLOAD_HTTP : WORKLOAD_TCP);
    }
}

int
main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(the_nodes_of_an_invite_share_its_ports),
        TEST(they_share_its_instances),
        TEST(changing_ports_is_limited),
        TEST(records_before_the_node_record_get_no_more_room),
        TEST(labels_select_it_only_into_its_own_services),
        TEST(it_cannot_hide_the_endpoints_of_a_slice),
        TEST(full_nodes_decide_the_protocol),
        TEST(an_unknown_node_may_be_limited),
        TEST(its_ports_displace_no_route),
        TEST(a_full_node_makes_a_port_count),
        TEST(each_kind_of_copy_has_a_quota),
        TEST(an_invite_cannot_take_the_quota_of_another),
        TEST(a_route_to_a_left_out_port_finds_no_endpoint),
        TEST(then_all_members_share_one_quota),
        TEST(then_members_do_not_decide_the_protocol),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
