/* test_invited_offers.c - a limited node affects only its own services. Where a test has both
 * roles, the same records succeed for a full node. */
#include "tests/unit/owners.h"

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
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
