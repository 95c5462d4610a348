/* test_holders.c - what a holder publishes, and which holders a node uses. */
#include <gossamer/authz.h>
#include <gossamer/cluster.h>
#include <gossamer/hidden.h>
#include <gossamer/limits/services.h>
#include <gossamer/route.h>
#include <gossamer/workload.h>

#include "tests/unit/owners.h"

#include "mesh/model/catalog/catalog.h"
#include "mesh/model/records/codec_numbers.h"

static struct model_target_origin
target_of_llm(void)
{
    return (struct model_target_origin){ GS_SLICE("default"),
                                         GS_SLICE("llm"),
                                         80,
                                         WORKLOAD_HTTP,
                                         { .host = GS_SLICE("a.com"), .is_target = true },
                                         443,
                                         .is_shared = true };
}

/* Returns the record that the node publishes with this target, or an empty one if it has no
 * news. */
static struct model_own
publish(struct world *w, const struct model_target_origin *t)
{
    struct model_own own = { .removed = false };

    model_set_published(w->model, true);
    model_set_targets(w->model, t, t ? 1 : 0);
    (void)flush(w, 1000);
    (void)model_next_own(w->model, &own);
    return own;
}

static void
put_holder(struct world *w, unsigned n, const char *protocol)
{
    struct endpoints_instance holder = { HOLDER_ADDRESS, .serving.targets_digest = 1 };
    GS_BUF_LOCAL(value, 1024);

    set_node(w, n, MODEL_NODE_UP, 1000);
    assert_int_equal(
        codec_put_endpoints(&(struct endpoints){ gs_slice_str(protocol), &holder, 1, 80 }, &value),
        GS_E_OK);
    assert_int_equal(put_value(w, n, "default/llm", gs_buf_slice(&value), NULL), GS_E_OK);
    (void)flush(w, 1000);
}

static enum service_kind
kind_of_llm(const struct world *w)
{
    return find_service(w, "llm", 80)->kind;
}

/* A build without holders skips the fields that it does not know, and reads the others. */
static void
an_older_build_sends_a_holder_no_calls(void **state)
{
    const struct model_target_origin t = target_of_llm();
    struct gs_slice value = publish(*state, &t).value;
    const char mark[] = { CODEC_INSTANCE_TIER, TIER_PENDING, CODEC_INSTANCE_TARGETS_DIGEST };
    GS_ARENA_LOCAL(arena, 1024);
    struct endpoints e;

    assert_int_equal(codec_read_endpoints(value, &arena, &e), GS_E_OK);
    assert_int_equal(e.instances[0].tier, TIER_HEALTHY);
    assert_string_equal(e.instances[0].serving.target_names, "a.com:443");
    assert_non_null(memmem(value.ptr, value.len, mark, sizeof(mark)));
}

static void
the_record_follows_the_targets_but_not_their_keys(void **state)
{
    const struct header_value key = { GS_SLICE("authorization"), GS_SLICE("secret") };
    struct model_target_origin t = target_of_llm();

    t.is_shared = false;
    assert_int_equal(publish(*state, &t).key.len, 0);
    t.is_shared = true;
    assert_true(publish(*state, &t).value.len > 0);
    t.origin.headers = &key;
    t.origin.header_count = 1;
    t.origin.query = GS_SLICE("key=secret");
    assert_int_equal(publish(*state, &t).key.len, 0);
    t.origin.base_path = GS_SLICE("/v2");
    assert_true(publish(*state, &t).value.len > 0);
    t.is_shared = false;
    assert_true(publish(*state, &t).removed);
}

/* Pods of a Service with the same name come and go on the holder's Node. */
static void
its_own_instances_do_not_displace_a_holder(void **state)
{
    const struct model_target_origin t = target_of_llm();
    const struct model_instance pod = { addr_of("127.0.0.1:9001") };
    const struct model_service pods = { t.ns, t.name, 80, GS_SLICE("http"), &pod, 1 };
    struct world *w = *state;

    assert_true(publish(w, &t).value.len > 0);
    assert_int_equal(model_set_service(w->model, &pods, NULL), GS_E_OK);
    assert_int_equal(publish(w, &t).key.len, 0);
    model_remove_service(w->model, t.ns, t.name, 80);
    assert_int_equal(publish(w, &t).key.len, 0);
}

static void
own_targets_come_first_and_instances_last(void **state)
{
    const struct model_target_origin t = target_of_llm();
    struct world *w = *state;

    for (unsigned n = 1; n <= 2; n++) {
        set_node(w, n, MODEL_NODE_UP, 1000);
        put_said(w, n, "default/llm:80", "tcp", &(struct said){ "127.0.0.1:9001" }, 1);
    }
    put_holder(w, 3, "http");
    assert_int_equal(kind_of_llm(w), SERVICE_HELD);
    assert_int_equal(find_service(w, "llm", 80)->protocol, WORKLOAD_HTTP);
    assert_true(endpoint_of(w, "llm", 3) && !endpoint_of(w, "llm", 1));
    (void)publish(w, &t);
    assert_int_equal(kind_of_llm(w), SERVICE_TARGETS);
    (void)publish(w, NULL);
    set_node(w, 3, MODEL_NODE_DOWN, 1000);
    (void)flush(w, 1000);
    assert_int_equal(kind_of_llm(w), SERVICE_HELD);
    set_node(w, 3, MODEL_NODE_GONE, 1000);
    (void)flush(w, 1000);
    assert_int_equal(kind_of_llm(w), SERVICE_MESH);
    assert_true(endpoint_of(w, "llm", 1) && !endpoint_of(w, "llm", 3));
}

static void
a_holder_of_tcp_is_ignored(void **state)
{
    put_holder(*state, 1, "tcp");
    assert_int_equal(find_service(*state, "llm", 80)->endpoint_count, 0);
}

static void
with_api_policy_only_no_holder_takes_the_calls_of_pods(void **state)
{
    struct model_cluster_port port = { 80, WORKLOAD_HTTP };
    struct model_cluster_service s = { GS_SLICE("default"), GS_SLICE("llm"), &port, 1 };
    struct world *w = *state;

    for (unsigned i = 0; i < 4; i++) {
        bool is_on = i % 2;

        world_fini(w);
        world_init(w);
        w->model->catalog.api_policy_only = is_on;
        put_holder(w, 1, "http");
        s.selector = i / 2;
        assert_int_equal(model_set_cluster_service(w->model, &s), GS_E_OK);
        (void)flush(w, 1000);
        assert_int_equal(kind_of_llm(w), is_on && s.selector ? SERVICE_MESH : SERVICE_HELD);
    }
}

static void
a_wildcard_rule_does_not_apply_to_holders(void **state)
{
    struct world *w = *state;

    set_node(w, 2, MODEL_NODE_UP, 1000);
    put_one(w, 2, "default/llm:80", TIER_HEALTHY);
    (void)put_text(
        w,
        "apiVersion: networking.istio.io/v1\nkind: DestinationRule\nmetadata: { name: a }\n"
        "spec: { host: '*.local', trafficPolicy: { connectionPool: { tcp: { maxConnections: 1 } } "
        "} }\n",
        (struct deed){ 0 });
    (void)flush(w, 1000);
    assert_non_null(all_of(w, "llm")->connections);
    put_holder(w, 1, "http");
    assert_null(all_of(w, "llm")->connections);
}

/* ---- instances that a provider hides ---- */

#define CLOSE_LLM                                                                                  \
    "apiVersion: security.istio.io/v1\nkind: AuthorizationPolicy\nmetadata: { name: a }\n"         \
    "spec: { targetRefs: [{ group: '', kind: Service, name: llm }] }\n"

/* Returns where a connection to port 9001 of the pod that has the instance of llm goes. */
static struct pod_target
target_at_pod(const struct world *w)
{
    const struct workload_port ports[] = {
        { POD_SERVICE, POD_INBOUND_PORT, .address = addr_of("127.0.0.1:9001") },
        { "llm", 80, .address = addr_of("127.0.0.1:9001") },
    };
    struct workload pod = { .ns = "default", .ports = ports, .port_count = 2, .pod.netns = 7 };
    struct snapshot root = *snapshot_current(w->model->o.hub);

    root.workloads = &(struct workload_table){ .items = &pod, .count = 1 };
    return cluster_pod_target(&root, 7, 9001);
}

static bool
is_protected(const struct world *w)
{
    const struct gs_addr addr = addr_of("127.0.0.1:9001");

    return route_is_protected(snapshot_current(w->model->o.hub), &addr, false);
}

static void
hide_llm(struct world *w, int way)
{
    struct model_target_origin t = target_of_llm();

    t.is_shared = way == 1;
    if (way < 2)
        (void)publish(w, &t);
    else
        put_holder(w, 1, "http");
    (void)flush(w, 1000);
}

/* The provider is this node's own, one that it shares, or that of a holder. */
static void
a_hidden_instance_keeps_its_protection(void **state)
{
    struct world *w = *state;

    for (int way = 0; way < 3; way++) {
        world_fini(w);
        world_init(w);
        set_service(w, "default", "llm", 80, (const char *[]){ "v1" }, 1);
        set_service(w, "default", POD_SERVICE, POD_INBOUND_PORT, (const char *[]){ "v1" }, 1);
        (void)put_text(w, CLOSE_LLM, (struct deed){ 0 });
        (void)flush(w, 1000);
        assert_true(is_protected(w) && target_at_pod(w).endpoint->ruleset);
        hide_llm(w, way);
        assert_true(is_protected(w));
        assert_true(!target_at_pod(w).endpoint || target_at_pod(w).endpoint->ruleset);

        /* The protection follows later changes of the policy and of the instances. */
        (void)put_text(w, CLOSE_LLM, (struct deed){ .generation = 2, .deleted = true });
        (void)flush(w, 1000);
        assert_true(!is_protected(w) && target_at_pod(w).endpoint);
        (void)put_text(w, CLOSE_LLM, (struct deed){ .generation = 3 });
        (void)flush(w, 1000);
        assert_true(is_protected(w));
        model_remove_service(w->model, GS_SLICE("default"), GS_SLICE("llm"), 80);
        (void)flush(w, 1000);
        assert_false(is_protected(w));
        set_service(w, "default", "llm", 80, (const char *[]){ "v1" }, 1);
        (void)flush(w, 1000);
        assert_true(is_protected(w));
    }
}

static void
a_hidden_instance_is_served_again_when_the_provider_goes(void **state)
{
    struct world *w = *state;

    set_service(w, "default", "llm", 80, (const char *[]){ "v1" }, 1);
    (void)put_text(w, CLOSE_LLM, (struct deed){ 0 });
    hide_llm(w, 0);
    assert_true(target_at_pod(w).is_closed);
    (void)publish(w, NULL);
    assert_null(hidden_next(snapshot_current(w->model->o.hub), &(uint32_t){ 0 }));
    assert_non_null(target_at_pod(w).endpoint->ruleset);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup, world_teardown)

int
main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_older_build_sends_a_holder_no_calls),
        TEST(the_record_follows_the_targets_but_not_their_keys),
        TEST(its_own_instances_do_not_displace_a_holder),
        TEST(own_targets_come_first_and_instances_last),
        TEST(a_holder_of_tcp_is_ignored),
        TEST(with_api_policy_only_no_holder_takes_the_calls_of_pods),
        TEST(a_wildcard_rule_does_not_apply_to_holders),
        TEST(a_hidden_instance_keeps_its_protection),
        TEST(a_hidden_instance_is_served_again_when_the_provider_goes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
