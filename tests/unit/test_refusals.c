/* test_refusals.c - at which addresses connect() is refused. The kernel's part is in
 * tests/net/test_capture.py and test_pods.py. */
#include "tests/unit/models.h"

#include <gossamer/addresses.h>
#include <gossamer/cluster.h>

#include "mesh/features/capture/process/refused.h"
#include "mesh/features/capture/unserved.h"

#define BOTH "10.96.0.1:80 [fd00::1]:80 "
#define VIRTUAL "240.66.1.1:80 "
#define TO_OTHER ": [{ route: [{ destination: { host: other } }] }]\n"

static struct gs_addr
addr(const char *text)
{
    struct gs_addr a;

    assert_int_equal(gs_addr_parse(&a, gs_slice_str(text), NULL), GS_E_OK);
    return a;
}

static void
add_ip(struct cluster_table *t, struct gs_addr ip, const char *host)
{
    cluster_add(t, &ip, host);
}

/* Adds the addresses of db, and takes the table. */
static void
set_addresses(struct world *w, struct cluster_table *t)
{
    struct gs_addr range = addr("240.66.0.0:0");
    struct address_table *book = addresses_new(&range, 16);

    add_ip(t, addr("[fd00::1]:0"), "db.default.svc");
    add_ip(t, addr("10.96.0.1:0"), "db.default.svc");
    add_ip(t, addr("10.96.0.1:0"), "db.default.svc");
    add_ip(t, addr("10.8.0.1:0"), NULL);
    cluster_seal(t);
    addresses_add(book, addresses_number(&range) + 0x101, "db.default.mesh");
    (void)snapshot_set_cluster(w->hub, t);
    (void)snapshot_set_addresses(w->hub, book);
    cluster_unref(t);
    addresses_unref(book);
}

/* tier -1: it has no endpoint. */
static void
set_db(struct world *w, const char *ns, enum workload_protocol protocol, int tier)
{
    struct model_cluster_endpoint e = { addr("10.8.0.1:80"), (enum endpoint_tier)tier, "", "" };
    struct model_cluster_port port = { 80, protocol, &e, tier >= 0 };
    struct model_cluster_service s = { gs_slice_str(ns), GS_SLICE("db"), .ports = &port,
                                       .port_count = 1 };

    assert_int_equal(model_set_cluster_service(w->model, &s), GS_E_OK);
}

static struct unserved *
find(struct world *w, enum unserved_scope scope)
{
    struct unserved *u = unserved_new();

    (void)model_flush(w->model, 1);
    unserved_find(u, snapshot_current(w->hub), scope, GS_SLICE("default"));
    return u;
}

/* Those for pods, and then those for capture. */
static void
expect(struct world *w, const char *addresses)
{
    char text[GS_ADDR_TEXT];
    struct gs_buf all;

    gs_buf_init(&all, 1024);
    for (enum unserved_scope scope = 0; scope < UNSERVED_SCOPES; scope++) {
        struct unserved *u = find(w, scope);

        for (size_t i = 0; i < u->count; i++)
            (void)gs_buf_printf(&all, "%s ", gs_addr_text(&u->items[i].address, text));
        unserved_free(u);
    }
    assert_string_equal(gs_buf_cstr(&all), addresses);
    gs_buf_fini(&all);
}

static void
any_endpoint_that_would_be_tried_ends_the_refusal(void **state)
{
    static const struct {
        enum workload_protocol protocol;
        int tier;
        const char *refused;
    } rows[] = {
        { WORKLOAD_TCP, -1, BOTH VIRTUAL },    { WORKLOAD_TCP, TIER_PENDING, BOTH VIRTUAL },
        { WORKLOAD_TCP, TIER_HEALTHY, "" },    { WORKLOAD_TCP, TIER_UNHEALTHY, "" },
        { WORKLOAD_TCP, TIER_DRAINING, "" },   { WORKLOAD_HTTP, -1, BOTH },
        { WORKLOAD_AUTO, TIER_PENDING, BOTH },
    };

    set_addresses(*state, cluster_new());
    expect(*state, "");
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        set_db(*state, "default", rows[i].protocol, rows[i].tier);
        expect(*state, rows[i].refused);
    }
}

static void
only_a_route_that_a_local_caller_could_use_ends_it(void **state)
{
    static const struct {
        enum workload_protocol protocol;
        const char *route, *refused;
    } rows[] = {
        { WORKLOAD_TCP, VS_HEAD("a") "  hosts: [db]\n  tcp" TO_OTHER, "" },
        { WORKLOAD_HTTP, VS_HEAD("a") "  hosts: [db]\n  http" TO_OTHER, "" },
        { WORKLOAD_HTTP, VS_HEAD("a") "  hosts: ['*.cluster.local']\n  http" TO_OTHER, "" },
        { WORKLOAD_TCP, VS_HEAD("a") "  hosts: [db]\n  http" TO_OTHER, BOTH VIRTUAL },
        { WORKLOAD_TCP, VS_HEAD("a") "  hosts: [db]\n  exportTo: [far]\n  tcp" TO_OTHER,
          BOTH VIRTUAL },
        { WORKLOAD_TCP, VS_HEAD("a") "  hosts: [db]\n  exportTo: ['.']\n  tcp" TO_OTHER, BOTH },
    };

    set_addresses(*state, cluster_new());
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        set_db(*state, "default", rows[i].protocol, -1);
        (void)put_text(*state, rows[i].route, (struct deed){ 0 });
        expect(*state, rows[i].refused);
    }
}

static void
a_namespace_leaves_room_for_others(void **state)
{
    struct model_cluster_port ports[REFUSED_MAX / 16];
    struct model_cluster_service big = { GS_SLICE("big"), GS_SLICE("db"), .ports = ports,
                                         .port_count = GS_COUNT(ports) };
    struct gs_addr last = addr("[fd00::1]:80");
    struct cluster_table *t = cluster_new();
    struct unserved *u;

    for (uint32_t i = 1; i <= 17; i++)
        add_ip(t, addresses_from_number(i), "db.big.svc");
    set_addresses(*state, t);
    for (size_t i = 0; i < GS_COUNT(ports); i++)
        ports[i] = (struct model_cluster_port){ (uint16_t)(i + 1), WORKLOAD_TCP };
    assert_int_equal(model_set_cluster_service(((struct world *)*state)->model, &big), GS_E_OK);
    set_db(*state, "default", WORKLOAD_TCP, -1);
    u = find(*state, UNSERVED_PODS);
    assert_int_equal(u->count, REFUSED_MAX);
    assert_int_equal(u->omitted, GS_COUNT(ports) + 2);
    assert_non_null(unserved_at(u, &last));
    unserved_free(u);
}

static void
a_malformed_list_is_rejected(void **state)
{
    static const struct refused_key bad[][2] = {
        { { 4 }, { 4 } }, { { 6 }, { 4 } }, { { 4 }, { 5 } }, { { 4, { [4] = 1 } }, { 6 } }
    };
    static struct refused_key many[REFUSED_MAX + 1];
    struct refused r;

    (void)state;
    for (size_t i = 0; i < GS_COUNT(bad); i++)
        assert_false(refused_read(gs_slice(bad[i], sizeof(bad[i])), &r));
    for (size_t i = 0; i < GS_COUNT(many); i++)
        many[i] = refused_key_of(&(struct gs_addr){ 6, (uint16_t)i });
    assert_false(refused_read(gs_slice(many, sizeof(many)), &r));
    assert_false(refused_read(gs_slice(many, sizeof(*many) + 1), &r));
    assert_true(refused_read(gs_slice(many, sizeof(many) - sizeof(*many)), &r));
    refused_fini(&r);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(any_endpoint_that_would_be_tried_ends_the_refusal,
                                        world_setup, world_teardown),
        cmocka_unit_test_setup_teardown(only_a_route_that_a_local_caller_could_use_ends_it,
                                        world_setup, world_teardown),
        cmocka_unit_test_setup_teardown(a_namespace_leaves_room_for_others, world_setup,
                                        world_teardown),
        cmocka_unit_test(a_malformed_list_is_rejected),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
