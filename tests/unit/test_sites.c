/* test_sites.c - which offers cross between sites. This node is in SITE_DEFAULT. */
#include <gossamer/base/rng.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/services.h>

#include "tests/unit/owners.h"

#include "mesh/model/catalog/catalog.h"

#define NODES 6
#define PORTS 2

static void
join(struct world *w, unsigned n, struct site_place place, const char *terms)
{
    struct model_node node = { node_id(n), GS_SLICE("b"), .mesh = addr_of("10.0.0.1:4143"),
                               .state = MODEL_NODE_UP, .place = place };

    if (terms)
        assert_int_equal(terms_read(gs_slice_str(terms), &node.terms, NULL), GS_E_OK);
    model_set_node(w->model, 1000, &node);
}

/* Publishes one instance on each of `count` ports from `first` on. Bit i of `exported` is for the
 * port first + i. */
static gs_err
offer(struct world *w, unsigned n, const char *key, unsigned first, size_t count, uint64_t exported)
{
    struct endpoints_instance one = { addr_of("10.244.0.5:8080") };
    struct endpoints ports[SERVICE_PORTS_MAX];
    struct gs_buf value;
    gs_err e;

    for (size_t i = 0; i < count; i++)
        ports[i] = (struct endpoints){ GS_SLICE("http"),
                                       &one,
                                       1,
                                       (uint16_t)(first + i),
                                       i + 1 < count ? &ports[i + 1] : NULL,
                                       .is_exported = i < 64 && (exported >> i & 1) };
    gs_buf_init(&value, OBJECT_BYTES_MAX);
    assert_int_equal(codec_put_endpoints(ports, &value), GS_E_OK);
    e = put_value(w, n, key, gs_buf_slice(&value), NULL);
    gs_buf_fini(&value);
    return e;
}

static gs_err
put_service(struct world *w, const char *name, size_t ports, bool is_exported)
{
    static const struct model_cluster_port both[PORTS] = { { 80 }, { 81 } };

    return model_set_cluster_service(
        w->model, &(struct model_cluster_service){ GS_SLICE("default"), gs_slice_str(name), both,
                                                   ports, .is_exported = is_exported });
}

struct truth {
    struct site_place own, places[NODES];
    size_t ports[NODES], service_ports;
    unsigned exported[NODES];
    bool is_labelled;
};

static void
change_something(struct world *w, struct truth *t, struct gs_rng *rng)
{
    unsigned n = gs_rng_below(rng, NODES);

    switch (gs_rng_below(rng, 5)) {
    case 0:
        t->own.cluster = gs_rng_below(rng, 3);
        (void)model_set_own_cluster(w->model, t->own.cluster);
        break;
    case 1:
        t->places[n] =
            site_place_of(gs_slice_str(gs_rng_below(rng, 2) ? "east" : ""), gs_rng_below(rng, 3));
        join(w, n + 1, t->places[n], NULL);
        break;
    case 2:
        t->service_ports = gs_rng_below(rng, PORTS + 1);
        t->is_labelled = gs_rng_below(rng, 2);
        assert_int_equal(put_service(w, "web", t->service_ports, t->is_labelled), GS_E_OK);
        break;
    default:
        t->ports[n] = gs_rng_below(rng, PORTS + 1);
        t->exported[n] = gs_rng_below(rng, 1u << PORTS);
        if (t->ports[n] == 0)
            withdraw(w, n + 1, "default/web");
        else
            assert_int_equal(offer(w, n + 1, "default/web", 80, t->ports[n], t->exported[n]), 0);
    }
}

static void
expect_port(const struct world *w, const struct truth *t, size_t port)
{
    const struct service *s = find_service(w, "web", (uint16_t)(80 + port));
    uint32_t near = 0, far = 0, found_far = 0;
    bool is_imported = false;

    for (unsigned n = 0; n < NODES; n++) {
        bool is_far = site_is_far(&t->own, &t->places[n]), is_exported = t->exported[n] >> port & 1;

        near += port < t->ports[n] && !is_far;
        far += port < t->ports[n] && is_far && is_exported;
        is_imported |= port < t->ports[n] && !is_far && is_exported;
    }
    is_imported = port < t->service_ports ? t->is_labelled : is_imported;
    s = s && s->port == 80 + port ? s : NULL;
    assert_int_equal(s != NULL, near > 0 || port < t->service_ports);
    for (uint32_t i = 0; s && i < s->endpoint_count; i++)
        found_far += s->endpoints[i].is_far;
    assert_int_equal(found_far, is_imported ? far : 0);
    assert_int_equal(s ? s->endpoint_count - found_far : 0, near);
}

/* Gossip delivers records, members and the own cluster in any order, and each only once. */
static void
the_result_does_not_depend_on_the_order_of_changes(void **state)
{
    struct truth t = { site_place_of(GS_SLICE(""), 0) };
    struct world *w = *state;
    struct gs_rng rng;

    gs_rng_init(&rng, 1);
    for (unsigned n = 0; n < NODES; n++)
        join(w, n + 1, t.places[n] = t.own, NULL);
    for (unsigned round = 0; round < 3000; round++) {
        for (unsigned changes = 1 + gs_rng_below(&rng, 3); changes > 0; changes--)
            change_something(w, &t, &rng);
        (void)flush(w, 1000);
        for (size_t port = 0; port < PORTS; port++)
            expect_port(w, &t, port);
    }
}

/* Two nodes of a full invite share a port. It counts once, also if only one of them exports it. */
static void
an_export_does_not_change_the_quota_of_an_invite(void **state)
{
    static const char *const keys[] = { "default/a", "default/b", "default/c", "default/d" };
    const char *terms = "g@east 3 default/web,default/a,default/b,default/c,default/d";
    struct world *w = *state;

    for (unsigned n = 1; n <= 3; n++)
        join(w, n, site_place_of(GS_SLICE("east"), 0), terms);
    assert_int_equal(offer(w, 2, "default/web", 80, 1, 0), GS_E_OK);
    assert_int_equal(offer(w, 3, "default/web", 80, 1, 1), GS_E_OK);
    for (size_t i = 0; i < GS_COUNT(keys); i++)
        assert_int_equal(offer(w, 3, keys[i], 1, INVITE_PORTS_MAX / 4 - (i == 0), 0), GS_E_OK);
    assert_int_equal(put_service(w, "web", 1, true), GS_E_OK);
    (void)flush(w, 1000);
    assert_int_equal(find_service(w, "web", 80)->endpoint_count, 1);
    assert_int_equal(offer(w, 2, "default/web", 80, 1, 1), GS_E_OK);
    (void)flush(w, 1000);
    assert_int_equal(find_service(w, "web", 80)->endpoint_count, 2);
    assert_int_equal(offer(w, 1, "default/web", 81, 1, 1), GS_E_LIMIT);
}

static void
a_node_speaks_for_a_limited_number_of_services(void **state)
{
    struct world *w = *state;
    struct model_own own;
    unsigned records = 0;
    char key[32];

    model_set_published(w->model, true);
    model_speak_for_cluster(w->model, true);
    assert_int_equal(put_service(w, "only-here", 1, true), GS_E_OK);
    assert_false(model_next_own(w->model, &own));
    join(w, 1, site_place_of(GS_SLICE("east"), 0), NULL);
    for (unsigned i = 0; i <= CLUSTER_EXPORTS_MAX; i++) {
        (void)snprintf(key, sizeof(key), "default/s%u", i);
        assert_int_equal(put_service(w, key + strlen("default/"), 1, true), GS_E_OK);
        assert_int_equal(offer(w, 1, key, 80, 1, 1), GS_E_OK);
    }
    (void)flush(w, 1000);
    while (model_next_own(w->model, &own))
        records++;
    assert_int_equal(records, CLUSTER_EXPORTS_MAX);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup, world_teardown)

int
main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_result_does_not_depend_on_the_order_of_changes),
        TEST(an_export_does_not_change_the_quota_of_an_invite),
        TEST(a_node_speaks_for_a_limited_number_of_services),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
