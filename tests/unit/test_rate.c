/* test_rate.c - RateLimits, from the manifest to the decision. */
#include <gossamer/limits/spending.h>

#include "tests/unit/messages.h"

#include "proxy/route/rate.h"

#define LIMITS(text) RATE_LIMIT("host: web, limits: [" text "]")
#define BUDGETS(text) RATE_LIMIT("host: web, scope: mesh, limits: [" text "]")

static struct spending *spending;
static struct rates *rates;
static const struct virtual_host *host;
static uint64_t now_s;

static void
apply(struct world *w, const char *manifest)
{
    set_web(w);
    put_text(w, manifest, (struct deed){ .generation = w->hlc });
    (void)model_flush(w->model, 1000);
    host = find_target(w, "web", 80).vhost;
}

/* Retry-After; 0: it passes. `who` is the caller, the name of the rule, and the header k. */
static uint32_t
ask(const char *who)
{
    struct field key = { .name = GS_SLICE("K"), .value = gs_slice_str(who) };
    struct head h = { .path = GS_SLICE("/"), .fields = &key, .count = 1 };
    struct route_table routes = { .rules = &(struct route_rule){ .name = key.value },
                                  .rule_count = 1 };
    uint32_t wait_s = 0;
    char name[32];

    (void)snprintf(name, sizeof(name), "default/%s", who);
    (void)rate_take(rates, host,
                    &(struct rate_request){ &(struct caller){ .name = name }, &routes, &h,
                                            now_s * 1000000000, spending },
                    &wait_s);
    return wait_s;
}

static void
requests_are_limited(void **state)
{
    /* A letter is a request, "." one second, "!" a new version of the object. */
    static const char *const rows[][3] = {
        { LIMITS("{ requests: 2 }"), "aba!a...aaa", "001!1...001" },
        { LIMITS("{ requests: 20, period: 1m, burst: 1 }"), "aa.a..aa", "03.2..03" },
        { LIMITS("{ requests: 1, per: { caller: true } }"), "aabb", "0101" },
        { LIMITS("{ requests: 1, per: { header: k } }"), "aabb", "0101" },
        { LIMITS("{ requests: 1, per: { header: missing } }"), "ab", "01" },
        { LIMITS("{ requests: 1, caller: a }"), "bbaa", "0001" },
        { LIMITS("{ requests: 1, route: a }"), "bbaa", "0001" },
        { LIMITS("{ requests: 1, match: [{ headers: { k: { exact: a } } }] }"), "bbaa", "0001" },
        /* refused requests use up no other limit */
        { LIMITS("{ requests: 2 }, { requests: 1, per: { caller: true } }"), "aaabc", "01101" },
    };

    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        char got[16];

        rates = rate_new(1);
        apply(*state, rows[i][0]);
        (void)snprintf(got, sizeof(got), "%s", rows[i][1]);
        for (char *c = got; *c; c++) {
            if (*c == '.')
                now_s++;
            else if (*c == '!')
                apply(*state, rows[i][0]);
            else
                *c = (char)('0' + ask((char[]){ *c, '\0' }));
        }
        assert_string_equal(got, rows[i][2]);
        rate_free(rates);
    }
}

static void
no_spelling_of_a_path_avoids_a_limit(void **state)
{
    static const struct {
        const char *condition, *limited, *free;
    } rows[] = {
        { "exact: /search",
          "/search|/%73earch|//search|/x/../search|/search;a|/%2Fsearch|/\\search|//x/search|"
          "/%2573earch|/search%00x",
          "/x?/search|/search/x|/a%20b" },
        { "prefix: /search/", "/search/../x|/search%2Fx|/./search/x", "/search|/x/%61" },
        { "regex: '/s/[0-9]+'", "/s/%31|/s//1", "/s/%61" },
        { "exact: /caf%C3%A9", "/caf%C3%A9|/caf%c3%a9|/caf\xc3\xa9", "/cafe" },
    };
    struct world *w = *state;

    for (size_t i = 0; i < 2 * GS_COUNT(rows); i++) {
        const char *condition = rows[i / 2].condition;
        struct head h = { .is_request = true };
        struct host_target to;
        char text[768];

        (void)snprintf(text, sizeof(text),
                       i % 2 ? LIMITS("{ requests: 1, route: s }")
                                   OBJECT("networking.istio.io", "VirtualService", "web",
                                          "hosts: [web], http: [{ name: s, match: [{ uri: { %s } "
                                          "}], directResponse: { status: 204 } }, "
                                          "{ directResponse: { status: 200 } }]")
                             : LIMITS("{ requests: 1, match: [{ uri: { %s } }] }"),
                       condition);
        apply(w, text);
        to = find_target(w, "web", 80);
        for (int limited = 0; limited < 2; limited++) {
            struct gs_slice rest = gs_slice_str(limited ? rows[i / 2].limited : rows[i / 2].free);

            while (gs_slice_cut(&rest, '|', &h.path)) {
                if (rate_applies(host->limits, &(struct caller){ .name = "" }, to.routes, &h) !=
                    limited)
                    fail_msg("%.*s with %s", GS_SLICE_FMT(h.path), text);
            }
        }
    }
}

/* request: as in messages.h. It is read as a node does, so Connection has its effect. */
static bool
passes(const char *request)
{
    struct field fields[8];
    struct gs_why why;
    struct head h;
    uint32_t wait_s;

    read_message(request, &h, fields);
    for (size_t i = 0; i < h.count; i++)
        fields[i].id = field_id_of(fields[i].name);
    h.target = h.path;
    assert_int_equal(head_check_request(&h, &why), REASON_NONE);
    return !rate_take(rates, host,
                      &(struct rate_request){ &(struct caller){ .name = "" }, NULL, &h, 0 },
                      &wait_s);
}

#define ONE_WITH(match) LIMITS("{ requests: 1, match: [{ " match " }] }")

static void
no_spelling_of_a_header_avoids_a_limit(void **state)
{
    static const struct {
        const char *limit, *passed[3], *refused[4];
    } rows[] = {
        { ONE_WITH("method: { exact: POST }"), { "POST /", "get /" }, { "post /" } },
        { ONE_WITH("headers: { x-a: { exact: b } }"),
          { "GET / x-a:b", "GET / x-a:c,d" },
          { "GET / x-a:b,b", "GET / x.a:b" } },
        { ONE_WITH("withoutHeaders: { x-a: { exact: b } }"),
          { "GET /", "GET / x-a:b" },
          { "GET / x-a:b connection:x-a", "GET / x-a:b x-a:c", "GET / x_a:b",
            "GET / x-a:b x_a:c" } },
        { ONE_WITH("withoutHeaders: { x-forwarded-client-cert: { exact: b } }"),
          { "GET /" },
          { "GET / x-forwarded-client-cert:b" } },
        { ONE_WITH("headers: { upgrade: { exact: b } }"),
          { "GET / upgrade:b" },
          { "GET / upgrade:b connection:upgrade" } },
        { LIMITS("{ requests: 1, per: { header: x-k } }"),
          { "GET / x-k:a", "GET /", "GET / x-k:b x-k:b" },
          { "GET / x-k:1 connection:x-k x_k:a", "GET / x-k:2 x-k:a", "GET / x-k:3 x_k:a" } },
    };

    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        rates = rate_new(1);
        apply(*state, rows[i].limit);
        for (size_t k = 0; k < GS_COUNT(rows[i].passed) && rows[i].passed[k]; k++)
            assert_true(passes(rows[i].passed[k]));
        for (size_t k = 0; k < GS_COUNT(rows[i].refused) && rows[i].refused[k]; k++) {
            if (passes(rows[i].refused[k]))
                fail_msg("%s avoids %s", rows[i].refused[k], rows[i].limit);
        }
        rate_free(rates);
    }
}

static void
a_flood_of_values_resets_no_allowance(void **state)
{
    unsigned passed = 0;

    rates = rate_new(1);
    apply(*state, LIMITS("{ requests: 1, per: { header: k } }"));
    assert_int_equal(ask("a") + rate_overflows(rates), 0);
    for (unsigned i = 0; i < 2 * RATE_BUCKETS; i++) {
        char value[16];

        (void)snprintf(value, sizeof(value), "%u", i);
        passed += ask(value) == 0;
    }
    assert_in_range(passed, RATE_BUCKETS - 100, RATE_BUCKETS);
    assert_in_range(rate_overflows(rates), RATE_BUCKETS, RATE_BUCKETS + 100);
    assert_int_equal(ask("a"), 1);
    now_s++;
    assert_int_equal(ask("b") + ask("c"), 0);
    rate_free(rates);
}

static void
new_values_have_their_own_allowance_after_a_flood(void **state)
{
    unsigned refused = 0;

    rates = rate_new(1);
    apply(*state, LIMITS("{ requests: 2, period: 1h, per: { header: k } }"));
    assert_int_equal(ask("a") + ask("a"), 0);
    for (unsigned i = 0; i < 100000; i++) {
        char value[16];

        (void)snprintf(value, sizeof(value), "%u", i);
        refused += ask(value) != 0;
    }
    assert_int_equal(refused, 0);
    assert_int_equal(ask("b") + ask("b"), 0);
    assert_int_equal(ask("b"), 1800);
    assert_int_equal(ask("a"), 1800);
    rate_free(rates);
}

static void *
ask_often(void *passed)
{
    for (int i = 0; i < 20000; i++)
        atomic_fetch_add((_Atomic unsigned *)passed, ask("a") == 0);
    return NULL;
}

static void
workers_share_one_allowance(void **state)
{
    _Atomic unsigned passed = 0;
    pthread_t threads[4];

    rates = rate_new(1);
    apply(*state, LIMITS("{ requests: 50000 }"));
    for (size_t i = 0; i < GS_COUNT(threads); i++)
        assert_int_equal(pthread_create(&threads[i], NULL, ask_often, &passed), 0);
    for (size_t i = 0; i < GS_COUNT(threads); i++)
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    assert_int_equal(atomic_load(&passed), 50000);
    rate_free(rates);
}

static void
workers_share_one_budget(void **state)
{
    _Atomic unsigned passed = 0;
    pthread_t threads[4];

    spending = spending_new(1);
    apply(*state, BUDGETS("{ name: a, requests: 50000, reset: daily }"));
    for (size_t i = 0; i < GS_COUNT(threads); i++)
        assert_int_equal(pthread_create(&threads[i], NULL, ask_often, &passed), 0);
    for (size_t i = 0; i < GS_COUNT(threads); i++)
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    assert_int_equal(atomic_load(&passed), 50000);
    spending_free(spending);
}

static void
a_refused_request_uses_no_other_limit(void **state)
{
    rates = rate_new(1);
    spending = spending_new(1);
    now_s = 3000;
    apply(*state, BUDGETS("{ name: all, requests: 3, reset: daily }, "
                          "{ name: each, requests: 1, reset: hourly, per: { caller: true } }"));
    apply(*state, "apiVersion: gossamer.dev/v1\nkind: RateLimit\nmetadata: { name: rate }\n"
                  "spec: { host: web, limits: [{ requests: 2, period: 2s }] }\n");
    assert_int_equal(ask("a"), 0);
    for (int i = 0; i < 5; i++)
        assert_int_equal(ask("a"), 600);
    assert_int_equal(ask("b"), 0);
    assert_int_equal(ask("c"), 1);
    now_s = 3600;
    assert_int_equal(ask("a"), 0);
    assert_int_equal(ask("c"), 23 * 3600);
    spending_free(spending);
    rate_free(rates);
}

static void
mistakes_are_reported(void **state)
{
    (void)state;
    assert_findings("rate in the mesh", BUDGETS("{ name: a, requests: 1, period: 1s }"),
                    "3:74 GS0103 spec.limits[0].period\n", "not supported with scope: mesh");
    assert_findings("period and reset", BUDGETS("{ name: a, tokens: 1, reset: daily, period: 1h }"),
                    "3:86 GS0103 spec.limits[0].period\n", "remove it: `reset` sets the time");
    assert_findings("no budget", BUDGETS(""), "3:41 GS0105 spec.limits\n", "reset: daily");
    assert_findings("per day", BUDGETS("{ name: a, tokens: 1, reset: daily, per: day }"),
                    "3:83 GS0104 spec.limits[0].per\n", "write { caller: true }");
    assert_findings("per one caller", LIMITS("{ requests: 1, per: { caller: a } }"),
                    "3:59 GS0104 spec.limits[0].per.caller\n", "write `caller` beside `per`");
    assert_findings("a URL", RATE_LIMIT("host: 'http://llm/v1', limits: [{ requests: 1 }]"),
                    "3:15 GS0106 spec.host\n", "without a scheme, a port or a path");
    assert_findings("by two values",
                    BUDGETS("{ name: a, tokens: 1, reset: daily, per: { baggage: b, header: k } }"),
                    "3:94 GS0106 spec.limits[0].per.baggage\n", "only one of");
    assert_findings("no scope", LIMITS("{ name: a, tokens: 1, reset: daily }"),
                    "3:48 GS0106 spec.limits[0].tokens\n", "only a budget");
    assert_findings("no name", BUDGETS("{ tokens: 1, reset: daily }"),
                    "3:42 GS0105 spec.limits[0].name\n", NULL);
    assert_findings("both", BUDGETS("{ name: a, tokens: 1, requests: 1, reset: yearly }"),
                    "3:61 GS0106 spec.limits[0].tokens\n3:84 GS0106 spec.limits[0].reset\n", NULL);
    assert_findings("large", BUDGETS("{ name: a, tokens: 9000000000000, reset: monthly }"), "",
                    NULL);
    assert_findings("two units", BUDGETS("{ name: a, cost: 1, requests: 1, reset: daily }"),
                    "3:59 GS0106 spec.limits[0].cost\n", NULL);
    assert_findings("no money", BUDGETS("{ name: a, cost: 0, reset: daily }"),
                    "3:59 GS0106 spec.limits[0].cost\n", NULL);
    assert_findings("large rate", LIMITS("{ requests: 1000001 }"),
                    "3:41 GS0106 spec.limits[0].requests\n", NULL);
    assert_findings("zero", LIMITS("{ requests: 0 }"), "3:41 GS0106 spec.limits[0].requests\n",
                    NULL);
    assert_findings("overflow", LIMITS("{ period: 24h, requests: 1, burst: 1000000 }"),
                    "3:39 GS0115 spec.limits[0].period\n", NULL);
}

#define OF_TENANT(limits)                                                                          \
    "apiVersion: gossamer.dev/v1\nkind: RateLimit\nmetadata: { name: web, annotations: "           \
    "{ " POLICY_SOURCE ": " POLICY_SOURCE_CLUSTER " } }\nspec: { host: web, limits: [" limits      \
    "] }"

/* Returns the number of requests that have passed. */
static unsigned
flood(void)
{
    unsigned passed = 0;
    char value[16];

    for (unsigned k = 0; k < 2 * RATE_BUCKETS; k++) {
        (void)snprintf(value, sizeof(value), "%u", k);
        passed += ask(value) == 0;
    }
    return passed;
}

static void
a_tenant_takes_no_buckets_of_others(void **state)
{
    static const char *const floods[] = {
        OF_TENANT("{ requests: 1, period: 1h, per: { caller: true } }"),
        OF_TENANT("{ requests: 1, period: 1h, per: { header: k } }")
    };

    for (size_t i = 0; i < GS_COUNT(floods); i++) {
        struct rate_limit other;
        const struct virtual_host bystander = { .limits = &other, .limit_count = 1 };
        uint64_t values[3];

        rates = rate_new(1);
        apply(*state, floods[i]);
        flood();
        other = host->limits[0];
        host = &bystander;
        for (unsigned owner = 2; owner-- > 0;) { /* another tenant, then a trusted limit */
            other.owner = owner;
            assert_int_equal(ask("a") + ask("b"), 0);
            assert_int_equal(ask("a"), 3600);
        }
        for (uint64_t at = 0; rate_export(rates, &at, values); at++)
            rate_import(rates, at, values); /* as in a take-over */
        for (other.owner = 3; other.owner < 7; other.owner += 2) {
            assert_int_equal(ask("c") + ask("d"), 0);
            assert_int_equal(ask("c"), 3600);
            flood();
        }
        other.owner = 0;
        assert_int_equal(ask("a") + ask("b"), 2 * 3600);
        host = NULL;
        rate_free(rates);
    }
}

/* Each set has 16 buckets. */
static void
trusted_limits_leave_a_tenant_one_bucket_of_each_set(void **state)
{
    struct rate_limit trusted;
    const struct virtual_host other = { .limits = &trusted, .limit_count = 1 };

    rates = rate_new(1);
    apply(*state, OF_TENANT("{ requests: 1, period: 1h, per: { header: k } }"));
    flood();
    trusted = host->limits[0];
    trusted.owner = 0;
    host = &other;
    assert_in_range(flood(), RATE_BUCKETS / 16 * 15 - 100, RATE_BUCKETS / 16 * 15 + 1);
    host = NULL;
    rate_free(rates);
}

/* The tenant is alone, so the node's record of budgets is far from full when its callers are
 * pooled. */
static void
a_tenant_has_its_room_again_in_the_next_window(void **state)
{
    struct spending *s = spending_new(1);
    struct rate_limit l = { .allowance = 9, .reset = BUDGET_DAILY, .owner = 3, .per_caller = true };
    char caller[16];
    struct spending_request r = { (const struct rate_limit *[]){ &l }, 1, caller };
    struct spending_charge *c;
    unsigned callers[2] = { 0 };

    (void)state;
    for (unsigned day = 0; day < 2; day++) {
        r.now_ms = day * UINT64_C(86400000);
        while (spending_counters(s).pooled == day && callers[day] < 1000) {
            (void)snprintf(caller, sizeof(caller), "%u", callers[day]++);
            assert_null(spending_take(s, &r, &c));
            spending_settle(c, (struct spending_cost){ .requests = 1 });
        }
    }
    assert_in_range(callers[0], 200, 400);
    assert_int_equal(callers[1], callers[0]);
    spending_free(s);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(requests_are_limited, world_setup, world_teardown),
        cmocka_unit_test_setup_teardown(a_flood_of_values_resets_no_allowance, world_setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(workers_share_one_allowance, world_setup, world_teardown),
        cmocka_unit_test_setup_teardown(new_values_have_their_own_allowance_after_a_flood,
                                        world_setup, world_teardown),
        cmocka_unit_test_setup_teardown(no_spelling_of_a_path_avoids_a_limit, world_setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(no_spelling_of_a_header_avoids_a_limit, world_setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(workers_share_one_budget, world_setup, world_teardown),
        cmocka_unit_test_setup_teardown(a_refused_request_uses_no_other_limit, world_setup,
                                        world_teardown),
        cmocka_unit_test(mistakes_are_reported),
        cmocka_unit_test_setup_teardown(a_tenant_takes_no_buckets_of_others, world_setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(trusted_limits_leave_a_tenant_one_bucket_of_each_set,
                                        world_setup, world_teardown),
        cmocka_unit_test(a_tenant_has_its_room_again_in_the_next_window),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
