/* test_tenants.c - whose calls an object from Kubernetes affects. The service "web" is in the
 * namespace "shop". This node's own namespace is "default", which is a tenant like any other. */
#include "tests/unit/models.h"

#include <gossamer/base/pulse.h>
#include <gossamer/base/rng.h>
#include <gossamer/workload.h>

#include "mesh/model/compile/build.h"
#include "mesh/model/admin/effect.h"
#include "proxy/route/match.h"
#include "proxy/route/rate.h"

#define OBJECT(api, kind, ns, name, annotations, spec)                                             \
    "---\napiVersion: " api "/v1\nkind: " kind "\nmetadata: { name: " name ", namespace: " ns      \
    ", annotations: { " annotations " } }\nspec: { " spec " }\n"
#define KUBE POLICY_SOURCE ": " POLICY_SOURCE_CLUSTER
#define TRUSTED KUBE ", " POLICY_TRUSTED ": 'true'"
#define OPERATOR ""
#define ISTIO "networking.istio.io"

#define VS_AS(name, by, ns, hosts, more)                                                           \
    OBJECT(ISTIO, "VirtualService", ns, name, by,                                                  \
           "hosts: [" hosts "], http: [{ directResponse: { status: 204 } }]" more)
#define VS(by, ns, hosts) VS_AS("a", by, ns, hosts, "")
#define TCP(by, ns, host)                                                                          \
    OBJECT(ISTIO, "VirtualService", ns, "a", by,                                                   \
           "hosts: [" host "], tcp: [{ route: [{ destination: { host: thief } }] }]")
#define DR(by, ns, host, more)                                                                     \
    OBJECT(ISTIO, "DestinationRule", ns, "a", by,                                                  \
           "host: " host ", trafficPolicy: { connectionPool: { tcp: { maxConnections: 1 } }, "     \
           "outlierDetection: { consecutive5xxErrors: 1 } }" more)
#define ENTRY_AS(name, by, ns, host, port)                                                         \
    OBJECT(ISTIO, "ServiceEntry", ns, name, by,                                                    \
           "hosts: [" host "], resolution: STATIC, addresses: [192.0.2.7], ports: [{ name: a, "    \
           "number: " port ", protocol: HTTP }], endpoints: [{ address: 192.0.2.1 }]")
#define ENTRY(by, ns, host) ENTRY_AS("a", by, ns, host, "80")
#define LIMIT(by, ns, host, more)                                                                  \
    OBJECT("gossamer.dev", "RateLimit", ns, "a", by,                                               \
           "host: " host ", limits: [{ requests: 1" more " }]")
#define ROUTE(by, ns, parent)                                                                      \
    OBJECT("gateway.networking.k8s.io", "HTTPRoute", ns, "a", by,                                  \
           "parentRefs: [{ group: '', kind: Service, " parent " }]")

#define ALL "default evil shop third "

static const char *const namespaces[] = { "default", "evil", "shop", "third" };

static bool
has_routes(struct host_target t, const struct caller *from)
{
    return t.routes || snapshot_connection_routes(t.vhost, from->ns);
}

static bool
has_entry(struct host_target t, const struct caller *from)
{
    (void)from;
    return t.service && t.service->has_entry;
}

static bool
has_service(struct host_target t, const struct caller *from)
{
    (void)from;
    return t.service && !t.service->has_entry;
}

static bool
has_pool(struct host_target t, const struct caller *from)
{
    return t.service && route_subset_for(&t.service->subsets[SUBSET_ALL], from)->connections;
}

static bool
ejects(struct host_target t, const struct caller *from)
{
    return t.service && route_subset_for(&t.service->subsets[SUBSET_ALL], from)->outliers;
}

static bool
is_limited(struct host_target t, const struct caller *from)
{
    const struct rate_limit *l = t.vhost && t.vhost->limit_count > 0 ? t.vhost->limits : NULL;

    return l && (l->match_count == 0 || l->matches->source_ns.len == 0 ||
                 gs_slice_eq(l->matches->source_ns, from->ns));
}

static const struct {
    const char *manifests, *host;
    bool (*is_affected)(struct host_target t, const struct caller *from);
    const char *affected;
    bool is_reported;
} rows[] = {
    { VS(KUBE, "evil", "web.shop"), "web.shop.svc", has_routes, "evil ", true },
    { VS(KUBE, "default", "web.shop"), "web.shop.svc", has_routes, "default ", true },
    { VS(KUBE, "shop", "web"), "web.shop.svc", has_routes, ALL },
    { VS(KUBE, "istio-system", "web.shop"), "web.shop.svc", has_routes, ALL },
    { VS(TRUSTED, "evil", "web.shop"), "web.shop.svc", has_routes, ALL },
    { VS(OPERATOR, "evil", "web.shop"), "web.shop.svc", has_routes, ALL },
    { VS(KUBE, "evil", "thief, web.shop"), "web.shop.svc", has_routes, "evil ", true },
    { VS(KUBE, "evil", "thief, web.shop"), "thief.evil.svc", has_routes, ALL, true },
    { VS(KUBE, "evil", "'*.cluster.local'"), "web.shop.svc", has_routes, "evil ", true },
    { VS(KUBE, "shop", "'*.shop.svc.cluster.local'"), "web.shop.svc", has_routes, ALL },
    { VS(KUBE, "evil", "api.example.com"), "api.example.com", has_routes, "evil ", true },
    { VS(KUBE, "evil", "api.evil"), "api.evil", has_routes, "evil ", true },
    { VS_AS("a", KUBE, "evil", "web.shop", ", exportTo: [third]"), "web.shop", has_routes, "",
      true },
    { VS_AS("a", KUBE, "evil", "web.shop", ", exportTo: [.]"), "web.shop", has_routes, "evil " },
    { TCP(KUBE, "evil", "web.shop"), "web.shop.svc", has_routes, "evil ", true },
    { ENTRY(OPERATOR, "evil", "x.com") VS(KUBE, "evil", "x.com"), "x.com", has_routes, "evil ",
      true },
    /* A tenant's host hides neither a wildcard nor another namespace's routes. */
    { VS(KUBE, "evil", "a.x.com") ENTRY(TRUSTED, "third", "'*.x.com'"), "a.x.com", has_entry,
      "default shop third ", true },
    { ENTRY(KUBE, "evil", "x.com") VS(KUBE, "evil", "x.com") VS(TRUSTED, "third", "x.com"), "x.com",
      has_routes, ALL, true },

    { ENTRY(TRUSTED, "evil", "a.b") LIMIT(TRUSTED, "evil", "a.b", "")
          VS(TRUSTED, "third", "a.b.evil"),
      "a.b", is_limited, ALL },
    { ENTRY(KUBE, "evil", "x.com"), "x.com", has_entry, "evil ", true },
    { ENTRY(KUBE, "evil", "x.com"), "192.0.2.7", has_entry, "evil ", true },
    { ENTRY(KUBE, "evil", "'*.com'"), "x.com", has_entry, "evil ", true },
    { ENTRY(KUBE, "default", "db"), "db", has_entry, "default ", true },
    { ENTRY(KUBE, "evil", "web.shop"), "web.shop", has_entry, "evil ", true },
    { ENTRY(KUBE, "evil", "db.shop.svc.cluster.local"), "db.shop", has_entry, "evil ", true },
    { ENTRY(KUBE, "evil", "web"), "web.mesh", has_service, ALL, true },
    { ENTRY(KUBE, "evil", "web.shop") VS(KUBE, "shop", "web"), "web.shop.svc", has_routes, ALL,
      true },
    { ENTRY(KUBE, "istio-system", "x.com"), "x.com", has_entry, ALL },
    { ENTRY(TRUSTED, "evil", "x.com"), "x.com", has_entry, ALL },
    { ENTRY(KUBE, "evil", "x.com") ENTRY_AS("b", OPERATOR, "evil", "x.com", "80"), "x.com",
      has_entry, ALL, true },

    { DR(KUBE, "default", "web.shop", ""), "web.shop", has_pool, "default ", true },
    { DR(KUBE, "default", "'*.local'", ""), "web.shop", has_pool, "default ", true },
    { DR(KUBE, "evil", "web.shop", ""), "web.shop", has_pool, "evil ", true },
    { DR(KUBE, "evil", "web.shop", ""), "web.shop", ejects, "", true },
    { DR(KUBE, "shop", "web", ""), "web.shop", ejects, ALL },
    { DR(KUBE, "shop", "web", ", exportTo: [.]"), "web.shop", has_pool, "shop " },
    { DR(KUBE, "istio-system", "web.shop", ""), "web.shop", has_pool, ALL },
    { DR(OPERATOR, "default", "web.shop", ""), "web.shop", has_pool, ALL },
    { ENTRY(OPERATOR, "evil", "x.com") DR(KUBE, "evil", "x.com", ""), "x.com", has_pool, "evil ",
      true },
    { ENTRY(KUBE, "evil", "x.com") DR(KUBE, "evil", "x.com", ""), "x.com", ejects, "evil ", true },

    { LIMIT(KUBE, "evil", "web.shop", ""), "web.shop", is_limited, "evil ", true },
    { LIMIT(KUBE, "evil", "web.shop", ", match: [{ sourceNamespace: third }]"), "web.shop",
      is_limited, "", true },
    { LIMIT(KUBE, "evil", "web.shop", ", match: [{ sourceNamespace: evil }]"), "web.shop",
      is_limited, "evil " },
    { LIMIT(KUBE, "shop", "web", ""), "web.shop", is_limited, ALL },
    { LIMIT(OPERATOR, "evil", "web.shop", ""), "web.shop", is_limited, ALL },

    { ROUTE(KUBE, "evil", "name: web, namespace: shop"), "web.shop", has_routes, "evil " },
    { ROUTE(KUBE, "shop", "name: web"), "web.shop", has_routes, ALL },
    { ENTRY(OPERATOR, "evil", "db") ROUTE(KUBE, "evil", "name: db"), "db.evil", has_routes, "evil ",
      true },
};

static void
begin(struct world *w)
{
    static const char *const versions[] = { "v1" };

    world_init(w);
    set_service(w, "shop", "web", 80, versions, 1);
    set_service(w, "evil", "thief", 80, versions, 1);
    (void)model_flush(w->model, 1000);
}

static void
put(struct world *w, const char *manifests)
{
    put_text(w, manifests, (struct deed){ 0 });
    (void)model_flush(w->model, 1000);
    model_check(w->model);
}

static struct host_target
find_from(const struct world *w, const char *host, const char *ns)
{
    return snapshot_find(snapshot_current(w->hub), gs_slice_str(host), 80, gs_slice_str(ns));
}

/* Returns how many findings of `analyze` have both texts. */
static size_t
count_findings(const struct world *w, const char *text, const char *other)
{
    struct gs_problems problems;
    size_t found = 0;

    gs_problems_init(&problems);
    model_analyze(w->model, &problems);
    for (size_t i = 0; i < problems.count; i++) {
        const char *message = problems.items[i].message;

        found += strstr(message, text) && strstr(message, other);
    }
    gs_problems_fini(&problems);
    return found;
}

static void
objects_affect_only_whom_they_may(void **state)
{
    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const char *affected = "";
        bool is_reported = false;
        struct model_object o;
        struct gs_arena a;
        struct world w;

        begin(&w);
        put(&w, rows[i].manifests);
        gs_arena_init(&a, NULL, 0, 1024);
        for (size_t k = 0; k < GS_COUNT(namespaces); k++) {
            struct caller from = { .ns = gs_slice_str(namespaces[k]) };

            if (rows[i].is_affected(find_from(&w, rows[i].host, namespaces[k]), &from))
                affected = gs_arena_printf(&a, "%s%s ", affected, namespaces[k]);
        }
        for (size_t at = 0; model_next_object(w.model, &at, &o);)
            is_reported = is_reported || model_why_confined(w.model, o.kind, o.ns, o.name, &a);
        if (strcmp(affected, rows[i].affected) != 0 || is_reported != rows[i].is_reported)
            fail_msg("row %zu: \"%s\", reported %d\n%s", i, affected, is_reported,
                     rows[i].manifests);
        gs_arena_fini(&a);
        world_fini(&w);
    }
}

static void
a_tenant_displaces_no_routes_of_the_owner(void **state)
{
    struct world w;
    char text[512];

    (void)state;
    begin(&w);
    for (unsigned i = 0; i < 140; i++) {
        (void)snprintf(text, sizeof(text), VS_AS("a%u", KUBE, "evil%u", "web.shop", ""), i,
                       i < 70 ? 0 : i);
        put(&w, text);
    }
    put(&w, VS(KUBE, "shop", "web"));
    assert_non_null(strstr(find_from(&w, "web.shop", "third").routes->policy.ptr, " shop/a "));
    assert_non_null(strstr(find_from(&w, "web.shop", "evil70").routes->policy.ptr, "evil70/"));
    assert_int_equal(count_findings(&w, "does not fit", ""), 8); /* 71 namespaces */
    world_fini(&w);
}

#define TO(destination)                                                                            \
    OBJECT(ISTIO, "VirtualService", "shop", "a", KUBE,                                             \
           "hosts: [web], http: [{ route: [{ destination: { " destination " } }] }]")

static void
a_tenant_changes_no_destination_of_another(void **state)
{
    struct model_object o;
    struct world w;

    (void)state;
    begin(&w);
    put(&w, DR(KUBE, "evil", "web.shop", ", subsets: [{ name: v2 }]") TO("host: web, subset: v2"));
    assert_true(
        model_find_object(w.model, POLICY_VIRTUAL_SERVICE, GS_SLICE("shop"), GS_SLICE("a"), &o));
    assert_int_equal(o.state, MODEL_PENDING);
    put(&w, ENTRY(KUBE, "evil", "db.shop.svc.cluster.local") TO("host: db"));
    assert_int_equal(find_from(&w, "web.shop", "third").routes->rules->backends->service, NO_ID);
    world_fini(&w);
}

/* A ServiceEntry for hN.NAME.x, with ports from 80 on. */
static void
put_entry(struct world *w, const char *ns, const char *name, const unsigned size[3], uint64_t born)
{
    struct gs_buf b;

    gs_buf_init(&b, 1 << 16);
    (void)gs_buf_printf(&b,
                        "apiVersion: " ISTIO "/v1\nkind: ServiceEntry\nmetadata: { name: %s, "
                        "namespace: %s, annotations: { " KUBE
                        " } }\nspec:\n  resolution: STATIC\n  hosts:\n",
                        name, ns);
    for (unsigned i = 0; i < size[0]; i++)
        (void)gs_buf_printf(&b, "  - h%u.%s.x\n", i, name);
    (void)gs_buf_put_str(&b, "  ports:\n");
    for (unsigned i = 0; i < size[1]; i++)
        (void)gs_buf_printf(&b, "  - { name: p%u, number: %u }\n", i, 80 + i);
    (void)gs_buf_put_str(&b, "  endpoints:\n");
    for (unsigned i = 0; i < size[2]; i++)
        (void)gs_buf_printf(&b, "  - address: 192.0.2.%u\n", i);
    (void)gs_buf_put(&b, "", 1);
    put_text(w, b.ptr, (struct deed){ .born_hlc = born });
    gs_buf_fini(&b);
}

static void
a_tenant_displaces_no_entries_of_others(void **state)
{
    static const unsigned small[] = { 1, 1, 1 }; /* hosts, ports, endpoints */
    static const struct {
        unsigned size[3], count;
        const char *why;
    } large[] = { { { 64, 64, 1 }, 2, "8192 services" }, { { 4, 4, 256 }, 16, "65536 endpoints" } };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(large); i++) {
        for (int is_trusted = 0; is_trusted < 2; is_trusted++) {
            const char *ns = is_trusted ? "istio-system" : "shop";
            struct model_object o;
            struct world w;

            begin(&w);
            for (unsigned k = 0; k < large[i].count; k++)
                put_entry(&w, "evil", (char[]){ 'e', (char)('z' - k), 0 }, large[i].size, 1);
            put_entry(&w, ns, "new", is_trusted ? (unsigned[]){ 3, 64, 1 } : small, 2);
            (void)model_flush(w.model, 1000);
            assert_non_null(find_from(&w, "h0.new.x", ns).service);
            assert_true(model_find_object(w.model, POLICY_SERVICE_ENTRY, GS_SLICE("evil"),
                                          GS_SLICE("ez"), &o));
            assert_int_equal(o.state, MODEL_REJECTED);
            assert_non_null(strstr(o.why, large[i].why));
            world_fini(&w);
        }
    }
}

#define FOUR(text) text text text text

static enum model_state
state_in(const struct world *w, enum policy_kind kind, const char *ns)
{
    struct model_object o;

    assert_true(model_find_object(w->model, kind, gs_slice_str(ns), GS_SLICE("a"), &o));
    return o.state;
}

static void
a_tenant_displaces_no_limit_of_the_owner(void **state)
{
#define COMPLEX ", match: [" FOUR("{ uri: { regex: '.{900}' } },") "]"
    struct world w;

    (void)state;
    begin(&w);
    put(&w, LIMIT(KUBE, "evil", "web.shop", COMPLEX));
    assert_int_equal(state_in(&w, POLICY_RATE_LIMIT, "evil"), MODEL_ACTIVE);
    put(&w, LIMIT(KUBE, "shop", "web", COMPLEX));
    assert_int_equal(state_in(&w, POLICY_RATE_LIMIT, "shop"), MODEL_ACTIVE);
    assert_int_equal(state_in(&w, POLICY_RATE_LIMIT, "evil"), MODEL_REJECTED);
    world_fini(&w);
}

static void
rules_count_for_each_service_and_port(void **state)
{
#define ROUTES(hosts)                                                                              \
    OBJECT(ISTIO, "VirtualService", "evil", "a", KUBE,                                             \
           "hosts: [" hosts "], http: [{ directResponse: { status: 204 }, "                        \
           "match: [{ uri: { regex: '.{900}' } }] }]")
    static const char *const routes[] = {
        ROUTES("'*.x'"), ROUTES("h0.a.x, h1.a.x, h2.a.x, h3.a.x, h4.a.x, h5.a.x")
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(routes); i++) {
        struct world w;

        begin(&w);
        put(&w, routes[i]);
        assert_int_equal(state_in(&w, POLICY_VIRTUAL_SERVICE, "evil"), MODEL_ACTIVE);
        put_entry(&w, "evil", "a", (unsigned[]){ 16, 64, 1 }, 1);
        (void)model_flush(w.model, 1000);
        model_check(w.model);
        assert_int_equal(state_in(&w, POLICY_VIRTUAL_SERVICE, "evil"), MODEL_REJECTED);
        put_text(&w, ENTRY(KUBE, "evil", "x.com"), (struct deed){ .deleted = true });
        (void)model_flush(w.model, 1000);
        assert_int_equal(state_in(&w, POLICY_VIRTUAL_SERVICE, "evil"), MODEL_ACTIVE);
        world_fini(&w);
    }
}

#define SHARED(rules)                                                                              \
    OBJECT(ISTIO, "VirtualService", "shop", "a", OPERATOR, "hosts: ['*.x'], http: [" rules "]")

static const struct route_rule *
rules_of(const struct world *w, const char *host, uint16_t port)
{
    return find_target(w, host, port).routes->rules;
}

/* Services that appear later share them too. */
static void
the_services_of_a_wildcard_share_its_rules(void **state)
{
    static const struct {
        const char *manifest;
        bool differs_81, differs_82; /* from port 80 */
    } shared[] = {
        { SHARED("{ route: [{ destination: { host: web } }] }") },
        { SHARED("{ match: [{ port: 81 }], directResponse: { status: 204 } }"), true },
        { SHARED("{ route: [{ destination: { host: h0.a.x } }] }"), true, true },
        { SHARED("{ redirect: { derivePort: FROM_REQUEST_PORT, scheme: https } }") },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(shared); i++) {
        const struct route_rule *first;
        struct world w;

        begin(&w);
        put_entry(&w, "istio-system", "a", (unsigned[]){ 2, 3, 1 }, 1);
        put(&w, shared[i].manifest);
        put_entry(&w, "istio-system", "later", (unsigned[]){ 1, 3, 1 }, 1);
        (void)model_flush(w.model, 1000);
        first = rules_of(&w, "h0.a.x", 80);
        assert_ptr_equal(rules_of(&w, "h1.a.x", 80), first);
        assert_ptr_equal(rules_of(&w, "h0.later.x", 80), first);
        assert_int_equal(rules_of(&w, "h0.later.x", 81) != first, shared[i].differs_81);
        assert_int_equal(rules_of(&w, "h0.later.x", 82) != first, shared[i].differs_82);
        world_fini(&w);
    }
}

/* With 1,024 services on 64 ports. One copy of these regexes fits, but 500 do not. */
static void
rules_of_an_operator_count_for_each_copy(void **state)
{
#define COSTLY "{ match: [" FOUR("{ uri: { regex: '.{900}' } },") "], redirect: { scheme: https"
    static const struct {
        const char *redirect;
        unsigned ports; /* in matches */
        enum model_state want;
        bool is_exact; /* its host is no wildcard */
    } copies[] = { { "", 0, MODEL_ACTIVE },
                   { "", 1000, MODEL_REJECTED },
                   { "", 1000, MODEL_ACTIVE, true },
                   { ", derivePort: FROM_REQUEST_PORT", 0, MODEL_ACTIVE } };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(copies); i++) {
        struct gs_buf rules, text;
        struct world w;

        gs_buf_init(&rules, 1 << 16);
        gs_buf_init(&text, 1 << 16);
        for (unsigned k = 0; k < copies[i].ports; k++)
            (void)gs_buf_printf(&rules, "%s{ port: %u }%s", k % 10 ? "" : "{ match: [", k + 1,
                                k % 10 < 9 ? "," : "], directResponse: { status: 204 } },");
        (void)gs_buf_printf(&text, SHARED("%s" COSTLY "%s } }"), gs_buf_cstr(&rules),
                            copies[i].redirect);
        if (copies[i].is_exact)
            *(char *)memchr(text.ptr, '*', text.len) = 'a';
        begin(&w);
        put(&w, gs_buf_cstr(&text));
        put_entry(&w, "istio-system", "a", (unsigned[]){ 16, 64, 1 }, 1);
        (void)model_flush(w.model, 1000);
        assert_int_equal(state_in(&w, POLICY_VIRTUAL_SERVICE, "shop"), copies[i].want);
        gs_buf_fini(&rules);
        gs_buf_fini(&text);
        world_fini(&w);
    }
}

/* With 1,024 services. A rule without subsets may carry TLS, and is never rejected. */
static void
the_subsets_of_a_wildcard_count_for_each_service(void **state)
{
    static const struct {
        const char *by, *host;
        unsigned subsets;
        enum model_state want;
    } rules[] = { { KUBE, "*.x", 0, MODEL_ACTIVE },
                  { KUBE, "*.x", 2, MODEL_ACTIVE },
                  { KUBE, "*.x", 20, MODEL_REJECTED },
                  { KUBE, "h0.a.x", 20, MODEL_ACTIVE },
                  { OPERATOR, "*.x", 20, MODEL_ACTIVE } };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rules); i++) {
        struct gs_buf subsets, text;
        struct world w;

        gs_buf_init(&subsets, 1 << 16);
        gs_buf_init(&text, 1 << 16);
        for (unsigned k = 0; k < rules[i].subsets; k++)
            (void)gs_buf_printf(&subsets, "{ name: v%u, labels: { version: v%u } },", k, k);
        (void)gs_buf_printf(
            &text, OBJECT(ISTIO, "DestinationRule", "evil", "a", "%s", "host: '%s', subsets: [%s]"),
            rules[i].by, rules[i].host, gs_buf_cstr(&subsets));
        begin(&w);
        put(&w, gs_buf_cstr(&text));
        (void)model_flush(w.model, 1000);
        assert_int_equal(state_in(&w, POLICY_DESTINATION_RULE, "evil"), MODEL_ACTIVE);
        put_entry(&w, "istio-system", "a", (unsigned[]){ 16, 64, 1 }, 1);
        (void)model_flush(w.model, 1000);
        assert_int_equal(state_in(&w, POLICY_DESTINATION_RULE, "evil"), rules[i].want);
        gs_buf_fini(&subsets);
        gs_buf_fini(&text);
        world_fini(&w);
    }
}

static void
an_entry_can_be_deleted_while_routes_name_it(void **state)
{
    struct world w;

    (void)state;
    begin(&w);
    put(&w, ENTRY(KUBE, "evil", "x.com") VS(KUBE, "shop", "x.com"));
    put_text(&w, ENTRY(KUBE, "evil", "x.com"), (struct deed){ .deleted = true });
    (void)model_flush(w.model, 1000);
    assert_null(find_from(&w, "x.com", "evil").service);
    world_fini(&w);
}

/* One small object can cause work for every service, and the watchdog must see it advance. */
static void
work_for_each_service_counts_as_progress(void **state)
{
    struct gs_problems problems;
    struct world w;

    (void)state;
    begin(&w);
    put_entry(&w, "istio-system", "many", (unsigned[]){ 100, 1, 1 }, 1);
    (void)model_flush(w.model, 1000);
    put(&w, VS(OPERATOR, "shop", "'*.x'"));
    gs_pulse_set("test", GS_PULSE_LOOP);
    gs_pulse_own->beats = 0;
    memset(&w.model->catalog.touched, true, sizeof(w.model->catalog.touched));
    (void)hosts_update(w.model); /* alone, because the other steps of a flush beat too */
    assert_true(gs_pulse_own->beats >= 2 * 100); /* to find each host, and to build it */
    gs_pulse_own->beats = 0;
    gs_problems_init(&problems);
    model_analyze(w.model, &problems);
    assert_true(gs_pulse_own->beats >= 100);
    gs_problems_fini(&problems);
    gs_pulse_end();
    world_fini(&w);
}

/* If each lookup visited all 8,192 ports, this test would not end in its time. */
static void
a_host_with_many_ports_is_judged_once(void **state)
{
    struct world w;

    (void)state;
    begin(&w);
    for (unsigned i = 0; i < 128; i++) {
        GS_ARENA_LOCAL(a, 4096);
        GS_BUF_LOCAL(ports, 4096);

        for (unsigned k = 1; k <= 64; k++)
            (void)gs_buf_printf(&ports, "{ name: p%u, number: %u },", k, 64 * i + k);
        put_text(&w,
                 gs_arena_printf(
                     &a,
                     OBJECT(ISTIO, "ServiceEntry", "evil", "a%u", KUBE, "hosts: [db], ports: [%s]"),
                     i, gs_buf_cstr(&ports)),
                 (struct deed){ 0 });
    }
    (void)model_flush(w.model, 1000);
    for (unsigned i = 0; i < 1000000; i++)
        assert_int_equal(
            catalog_host(&w.model->catalog, GS_SLICE("db.evil"), GS_SLICE("shop")).count, 0);
    set_service(&w, "evil", "db", 80, (const char *const[]){ "v1" }, 1);
    (void)model_flush(w.model, 1000);
    assert_int_equal(catalog_host(&w.model->catalog, GS_SLICE("db.evil"), GS_SLICE("shop")).count,
                     8192);
    world_fini(&w);
}

/* A route's destination is charged by its own limits, whatever its host means in its namespace. */
static void
a_service_that_is_exported_to_others_keeps_its_limits(void **state)
{
    struct world w;
    const struct snapshot *root;
    struct host_target seen;

    (void)state;
    begin(&w);
    put_text(&w,
             OBJECT(ISTIO, "ServiceEntry", "third", "a", OPERATOR,
                    "hosts: [x.com], exportTo: [shop], ports: [{ name: http, number: 80 }]")
                 LIMIT(OPERATOR, "third", "x.com", ""),
             (struct deed){ 0 });
    (void)model_flush(w.model, 1000);
    root = snapshot_current(w.hub);
    seen = snapshot_find(root, GS_SLICE("x.com"), 80, GS_SLICE("shop"));
    assert_non_null(seen.vhost);
    assert_null(snapshot_find(root, GS_SLICE("x.com"), 80, GS_SLICE("third")).service);
    assert_ptr_equal(rate_destination(root, seen.service).vhost, seen.vhost);
    world_fini(&w);
}

static void
the_namespace_mesh_takes_no_short_name(void **state)
{
    static const char *const versions[] = { "v1" };
    struct world w;

    (void)state;
    begin(&w);
    set_service(&w, "default", "db", 80, versions, 1);
    set_service(&w, "mesh", "db", 80, versions, 1);
    set_service(&w, "mesh", "alone", 80, versions, 1);
    (void)model_flush(w.model, 1000);
    assert_true(gs_slice_eq(find_from(&w, "db.mesh", "default").service->ns, GS_SLICE("default")));
    assert_true(gs_slice_eq(find_from(&w, "db.mesh.svc", "default").service->ns, GS_SLICE("mesh")));
    assert_non_null(find_from(&w, "alone.mesh", "default").service);
    world_fini(&w);
}

static void
put_numbered(struct world *w, const char *manifest, unsigned n, struct deed d)
{
    char text[512];

    (void)snprintf(text, sizeof(text), "%s", manifest);
    for (char *at; (at = strstr(text, "NNN"));)
        memcpy(at, (char[]){ '0' + n / 100, '0' + n / 10 % 10, '0' + n % 10 }, 3);
    put_text(w, text, d);
    (void)model_flush(w->model, 1000);
}

static void
an_object_beyond_a_limit_is_reported_until_it_fits(void **state)
{
    static const struct {
        const char *manifest; /* NNN: its number */
        unsigned limit;
        const char *why, *state;
    } limits[] = {
        { VS(KUBE, "tNNN", "web.shop"), 63, "web.shop has 63 other VirtualServices", "inactive" },
        { VS(KUBE, "tNNN", "x.com"), 63, "x.com has 63 other", "inactive" },
        { VS(KUBE, "tNNN", "'*.shop.svc.cluster.local'"), 63, "a host in *.shop.", "inactive" },
        { VS(KUBE, "tNNN", "nNNN.com, web.shop"), 63, "web.shop has 63 other", "active" },
        { TCP(KUBE, "tNNN", "web.shop"), 63, "web.shop has 63 other", "inactive" },
        { DR(KUBE, "tNNN", "web.shop", ""), 16, "has 16 other DestinationRules", "inactive" },
        { DR(KUBE, "tNNN", "'*.local'", ""), 16, "a host in *.local has 16 other", "inactive" },
        { OBJECT(ISTIO, "DestinationRule", "shop", "tNNN", KUBE,
                 "host: web, subsets: [{ name: vNNN }]"),
          127, "web.shop has 127 subsets", "inactive" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(limits); i++) {
        struct model_object o, last;
        struct world w;
        char name[16];

        begin(&w);
        for (unsigned k = 0; k <= limits[i].limit; k++) {
            if (k == limits[i].limit)
                assert_int_equal(count_findings(&w, "does not fit", ""), 0);
            put_numbered(&w, limits[i].manifest, k, (struct deed){ 0 });
        }
        (void)snprintf(name, sizeof(name), "t%03u", limits[i].limit);
        assert_int_equal(count_findings(&w, "does not fit", ""), 1);
        assert_int_equal(count_findings(&w, name, limits[i].why), 1);
        for (size_t at = 0; model_next_object(w.model, &at, &o);)
            last = o;
        assert_string_equal(effect_of(w.model, &last).state, limits[i].state);
        put_numbered(&w, limits[i].manifest, 0, (struct deed){ .deleted = true });
        assert_int_equal(count_findings(&w, "does not fit", ""), 0);
        world_fini(&w);
    }
}

static void
a_tenant_cannot_fill_the_table_of_hosts(void **state)
{
    struct world w;

    (void)state;
    begin(&w);
    for (unsigned i = 0; i < VIRTUAL_HOSTS_MAX / 64; i++) {
        GS_ARENA_LOCAL(a, 4096);
        GS_BUF_LOCAL(hosts, 4096);

        for (unsigned k = 0; k < 64; k++)
            (void)gs_buf_printf(&hosts, "h%u-%u.x.y,", i, k);
        put_text(&w,
                 gs_arena_printf(&a, VS_AS("a%u", KUBE, "evil", "%s", ""), i, gs_buf_cstr(&hosts)),
                 (struct deed){ 0 });
    }
    (void)model_flush(w.model, 1000);
    put(&w, LIMIT(TRUSTED, "edge", "web.shop", "") VS(KUBE, "third", "x.com"));
    assert_non_null(find_from(&w, "web.shop", "third").vhost);
    assert_non_null(find_from(&w, "x.com", "third").routes);
    world_fini(&w);
}

/* ---- drawn objects ---- */

#define WILDCARDS 3 /* the last hosts */
static const char *const drawn_hosts[] = { "web.shop", "db.x",          "corp",     "corp.evil",
                                           "api.corp", "api.corp.evil", "x.com",    "api.x.com",
                                           "'*.com'",  "'*.x.com'",     "'*.local'" };

/* Puts one object of a random kind, for a random host. */
static void
put_drawn(struct world *w, struct gs_rng *rng, const char *ns, struct gs_buf *story)
{
    static const char *const kinds[][4] = {
        /* the last two surround the host */
        { ISTIO, "VirtualService", "hosts: [", "], http: [{ directResponse: { status: 204 } }]" },
        { ISTIO, "VirtualService", "hosts: [",
          "], tcp: [{ route: [{ destination: { host: web.shop } }] }]" },
        { ISTIO, "VirtualService",
          "hosts: [x.com], http: [{ route: [{ destination: { host: ", " } }] }]" },
        { ISTIO, "ServiceEntry", "hosts: [",
          "], resolution: STATIC, ports: [{ name: a, number: 80 }], endpoints: [{ address: "
          "192.0.2.1 }]" },
        { ISTIO, "DestinationRule", "host: ", ", subsets: [{ name: a }, { name: b }]" },
        { ISTIO, "DestinationRule", "host: ",
          ", trafficPolicy: { loadBalancer: { consistentHash: { useSourceIp: true, maglev: { "
          "tableSize: 9001 } } } }" },
        { "gossamer.dev", "RateLimit", "host: ", ", limits: [{ requests: 1 }]" },
        { "gossamer.dev", "RateLimit",
          "host: ", ", scope: mesh, limits: [{ name: a, tokens: 1, reset: daily }]" },
    };
    const char *const *kind = kinds[gs_rng_below(rng, GS_COUNT(kinds))];
    bool takes_wildcard = strcmp(kind[2], "hosts: [") == 0;
    size_t at = story->len;

    (void)gs_buf_printf(
        story, OBJECT("%s", "%s", "%s", "o%zu", KUBE, "%s%s%s"), kind[0], kind[1], at, ns, kind[2],
        drawn_hosts[gs_rng_below(rng, GS_COUNT(drawn_hosts) - (takes_wildcard ? 0 : WILDCARDS))],
        kind[3]);
    put(w, gs_buf_cstr(story) + at);
}

static void
describe_service(const struct service *s, const struct caller *from, struct gs_buf *out)
{
    const struct balance_policy *b = s ? route_subset_for(s->subsets, from)->balance : NULL;

    if (s)
        (void)gs_buf_printf(out, " to %s/%s, table %u", s->ns.ptr, s->name.ptr,
                            b && b->group_count > 0 ? b->groups->table_size : 0);
}

/* Describes what would happen to a call from the namespace "third" to each host. */
static const char *
describe_calls(const struct world *w, struct gs_buf *out)
{
    const struct caller from = { .ns = GS_SLICE("third") };
    const struct snapshot *root = snapshot_current(w->hub);

    for (size_t i = 0; i < GS_COUNT(drawn_hosts) - WILDCARDS; i++) {
        const struct head h = { .is_connect = true, .authority = gs_slice_str(drawn_hosts[i]) };
        struct route_accepts a = route_accepts(
            &(struct route_query){ root, &h, &from, h.authority, 80, .is_ready = true });
        struct host_target t = find_from(w, drawn_hosts[i], "third");

        (void)gs_buf_printf(out, "\n%s: accepts %d%d%d%d%d, limits %u, %s", drawn_hosts[i], a.http,
                            a.tcp, a.needs_http, a.has_rules, has_routes(t, &from),
                            rate_traits(t.vhost, &from),
                            t.routes ? t.routes->policy.ptr : "no routes");
        describe_service(t.service, &from, out);
        if (t.routes && t.routes->rules->backend_count > 0)
            describe_service(snapshot_service(root, t.routes->rules->backends->service), &from,
                             out);
    }
    return gs_buf_cstr(out);
}

static void
a_bystander_notices_no_drawn_objects(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 1000; seed++) {
        GS_BUF_LOCAL(story, 1 << 16);
        GS_BUF_LOCAL(before, 4096);
        GS_BUF_LOCAL(after, 4096);
        struct gs_rng rng;
        struct world w;

        gs_rng_init(&rng, seed);
        begin(&w);
        set_service(&w, "shop", "api.x.com", 80, (const char *const[]){ "v1" }, 1);
        put(&w, OBJECT(ISTIO, "ServiceEntry", "istio-system", "db", KUBE,
                       "hosts: [db.x], resolution: STATIC, ports: [{ name: a, number: 80 }], "
                       "endpoints: [{ address: 192.0.2.1 }, { address: 192.0.2.2 }]"));
        for (int i = 0; i < 4; i++)
            put_drawn(&w, &rng, i < 3 ? "istio-system" : "third", &story);
        (void)describe_calls(&w, &before);
        for (int i = 0; i < 8; i++)
            put_drawn(&w, &rng, "evil", &story);
        if (strcmp(gs_buf_cstr(&before), describe_calls(&w, &after)) != 0) {
            (void)fprintf(stderr, "%s\nbefore:%s\nafter:%s\n", story.ptr, before.ptr, after.ptr);
            fail_msg("seed %u", (unsigned)seed);
        }
        world_fini(&w);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(objects_affect_only_whom_they_may),
        cmocka_unit_test(a_tenant_displaces_no_routes_of_the_owner),
        cmocka_unit_test(a_tenant_changes_no_destination_of_another),
        cmocka_unit_test(a_tenant_displaces_no_entries_of_others),
        cmocka_unit_test(a_tenant_displaces_no_limit_of_the_owner),
        cmocka_unit_test(rules_count_for_each_service_and_port),
        cmocka_unit_test(the_services_of_a_wildcard_share_its_rules),
        cmocka_unit_test(rules_of_an_operator_count_for_each_copy),
        cmocka_unit_test(the_subsets_of_a_wildcard_count_for_each_service),
        cmocka_unit_test(an_entry_can_be_deleted_while_routes_name_it),
        cmocka_unit_test(work_for_each_service_counts_as_progress),
        cmocka_unit_test(a_host_with_many_ports_is_judged_once),
        cmocka_unit_test(a_service_that_is_exported_to_others_keeps_its_limits),
        cmocka_unit_test(the_namespace_mesh_takes_no_short_name),
        cmocka_unit_test(an_object_beyond_a_limit_is_reported_until_it_fits),
        cmocka_unit_test(a_tenant_cannot_fill_the_table_of_hosts),
        cmocka_unit_test(a_bystander_notices_no_drawn_objects),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
