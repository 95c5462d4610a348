/* test_capacity.c - limits that apply to several policy objects together. */
#include <gossamer/limits/services.h>

#include "tests/unit/messages.h"

#include "tests/unit/live_memory.h"

#define FOUR(text) text text text text
#define ROUTE(matches)                                                                             \
    HTTP_ROUTE("r%u", "parentRefs: [{ kind: Service, name: %s }], rules: [" matches "]")
#define REGEX(text) "{ matches: [{ path: { type: RegularExpression, value: '" text "' } }] },"
#define COMPLEX ROUTE(REGEX(".*a.{900}") REGEX(".*b.{900}"))
#define TEXT(format, ...) ((void)snprintf(text, sizeof(text), format, __VA_ARGS__), text)

static char text[4096];

/* error: a part of the message; NULL: `apply` accepts the manifest. */
static void
assert_apply(struct world *w, const char *manifest, const char *error)
{
    struct model_change c = { .force = true };
    struct reading r;

    reading_init(&r, manifest, strlen(manifest));
    c.objects = (const struct policy_object *const *)r.m.objects;
    c.object_count = r.m.count;
    assert_int_equal(model_check_change(w->model, &c, &r.problems), error ? GS_E_INVALID : GS_E_OK);
    assert_true(!error || strstr(r.problems.items[0].message, error));
    reading_fini(&r);
}

static void
receive(struct world *w, const char *manifest, struct deed d)
{
    (void)put_text(w, manifest, d);
    (void)model_flush(w->model, 1);
    model_check(w->model);
}

static void
the_oldest_routes_win_in_any_order(void **state)
{
    struct world *w = *state;

    set_web(w);
    for (unsigned i = 3; i > 0; i--)
        receive(w, TEXT(COMPLEX, i, "web"), (struct deed){ .born_hlc = i });
    assert_int_equal(state_of(w, POLICY_HTTP_ROUTE, "r3"), MODEL_REJECTED);
    assert_int_equal(find_routes(w, "web", 80)->rule_count, 4);
    assert_apply(w, TEXT(COMPLEX, 4u, "web"), "too complex");
    assert_apply(w, TEXT(COMPLEX, 4u, "other"), NULL);
    assert_apply(w, TEXT(COMPLEX, 1u, "web"), NULL);
    assert_apply(w, TEXT(ROUTE(FOUR(REGEX(".{900}"))), 1u, "web"), "default/r2");
    receive(w, TEXT(COMPLEX, 1u, "web"), (struct deed){ .deleted = true });
    assert_int_equal(state_of(w, POLICY_HTTP_ROUTE, "r3"), MODEL_ACTIVE);
    assert_int_equal(find_routes(w, "web", 80)->rule_count, 4);
}

/* A node that joins later never gets the former version of r3, so no node may keep using it. */
static void
a_rejected_version_drops_the_former_one(void **state)
{
    struct world *w = *state;

    set_web(w);
    for (unsigned i = 1; i <= 2; i++)
        receive(w, TEXT(COMPLEX, i, "web"), (struct deed){ .born_hlc = i });
    receive(w, TEXT(ROUTE("{}"), 3u, "web"), (struct deed){ .born_hlc = 3 });
    assert_int_equal(find_routes(w, "web", 80)->rule_count, 5);
    receive(w, TEXT(COMPLEX, 3u, "web"), (struct deed){ .generation = 2, .born_hlc = 3 });
    assert_int_equal(state_of(w, POLICY_HTTP_ROUTE, "r3"), MODEL_REJECTED);
    assert_int_equal(find_routes(w, "web", 80)->rule_count, 4);
}

static void
half_a_transaction_displaces_nothing(void **state)
{
    struct deed d = { .transaction = 7, .transaction_count = 2, .born_hlc = 1 };
    struct world *w = *state;

    set_web(w);
    for (unsigned i = 1; i <= 2; i++)
        receive(w, TEXT(COMPLEX, i, "web"), (struct deed){ .born_hlc = i });
    receive(w, TEXT(ROUTE(FOUR(REGEX(".{900}"))), 1u, "web"), d);
    assert_int_equal(find_routes(w, "web", 80)->rule_count, 4);
    receive(w, TEXT(ROUTE("{}"), 2u, "web"), d);
    assert_int_equal(find_routes(w, "web", 80)->rule_count, 5);
}

static void
former_versions_count_too(void **state)
{
    struct world *w = *state;

    set_web(w);
    for (unsigned i = 1; i <= 5; i++) {
        receive(w, TEXT(COMPLEX, i, "web"), (struct deed){ 0 });
        receive(w, TEXT(ROUTE("{}"), i, "web"),
                (struct deed){ .transaction = i, .transaction_count = 2 });
    }
    assert_int_equal(find_routes(w, "web", 80)->rule_count, 4);
}

static void
rules_of_a_service_are_limited(void **state)
{
    struct world *w = *state;

    set_web(w);
    for (unsigned i = 0; i < 20; i++)
        receive(w, TEXT(ROUTE(FOUR(FOUR("{},"))), i, "web"), (struct deed){ 0 });
    assert_int_equal(find_routes(w, "web", 80)->rule_count, ROUTE_RULES_MAX);
    assert_apply(w, TEXT(ROUTE("{}"), 99u, "web"), "256 rules");
}

static void
regexes_of_a_node_are_limited(void **state)
{
    struct world *w = *state;
    char host[16];

    for (unsigned i = 0; i < 1100; i++) {
        (void)snprintf(host, sizeof(host), "s%u", i);
        (void)put_text(w,
                       i < 1000 ? TEXT(ROUTE(FOUR(REGEX("/v[12]/users/[^/]+"))), i, host)
                                : TEXT(COMPLEX, i, host),
                       (struct deed){ 0 });
    }
    (void)model_flush(w->model, 1);
    assert_int_equal(state_of(w, POLICY_HTTP_ROUTE, "r999"), MODEL_ACTIVE);
    assert_int_equal(state_of(w, POLICY_HTTP_ROUTE, "r1099"), MODEL_REJECTED);
    assert_apply(w, TEXT(COMPLEX, 2000u, "web"), "32 MiB");
    assert_apply(w, OBJECT("security.istio.io", "AuthorizationPolicy", "deny", ""), NULL);
}

static void
rejected_objects_take_little_memory(void **state)
{
    struct world *w = *state;
    size_t before = live_memory();

    for (unsigned i = 0; i < 200; i++)
        receive(w, TEXT(ROUTE(FOUR(FOUR("{ matches: [{}, {}, {}, {}] },"))), i, "web"),
                (struct deed){ 0 });
    assert_in_range(live_memory() - before, 0, 1 << 20);
}

int
main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(the_oldest_routes_win_in_any_order),   TEST(a_rejected_version_drops_the_former_one),
        TEST(half_a_transaction_displaces_nothing), TEST(former_versions_count_too),
        TEST(rules_of_a_service_are_limited),       TEST(regexes_of_a_node_are_limited),
        TEST(rejected_objects_take_little_memory),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
