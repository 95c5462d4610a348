/* test_split.c - `gossamer split`: the VirtualService that it writes, or its error. */
#include "tests/unit/models.h"

#include "mesh/model/admin/moves.h"
#include "mesh/model/admin/reapply.h"
#include "mesh/model/catalog/catalog.h"

/* The route that `split` would write. */
static gs_err
changed_route(const struct model *m, struct gs_slice host, struct gs_slice ns,
              const struct split_weight *weights, size_t count, struct gs_arena *arena,
              struct policy_object **out, struct gs_problems *problems)
{
    struct model_change c = { .force = true };
    gs_err e = model_split_change(m, host, ns, weights, count, arena, &c, problems);

    if (e == GS_E_OK)
        *out = (struct policy_object *)(uintptr_t)c.objects[c.object_count - 1];
    return e;
}

static const struct deed once = { .generation = 1 };

static char last_hint[1024];

/* The JSON of the spec, or the first error, has the expected text. */
static void
assert_split(const struct world *w, const char *service, const char *shares, const char *expected,
             const char *hint)
{
    struct split_weight weights[16];
    struct gs_slice rest = gs_slice_str(shares);
    struct gs_slice part;
    struct gs_problems problems;
    struct gs_arena arena;
    struct policy_object *o = NULL;
    struct gs_buf out;
    struct json_out j;
    size_t count = 0;

    while (gs_slice_cut(&rest, ' ', &part))
        assert_int_equal(split_weight_parse(part, &weights[count++], NULL), GS_E_OK);
    gs_problems_init(&problems);
    gs_arena_init(&arena, NULL, 0, 1024);
    gs_buf_init(&out, 65536);
    json_init(&j, &out);
    if (changed_route(w->model, gs_slice_str(service), GS_SLICE("default"), weights, count, &arena,
                      &o, &problems) == GS_E_OK)
        policy_export(o, NULL, 0, &j);
    else
        (void)gs_buf_put_str(&out, problems.items[0].message);
    if (!strstr(gs_buf_cstr(&out), expected))
        print_error("%s\n", gs_buf_cstr(&out));
    assert_non_null(strstr(gs_buf_cstr(&out), expected));
    if (hint) {
        if (!strstr(problems.items[0].hint, hint))
            print_error("%s\n", problems.items[0].hint);
        assert_non_null(strstr(problems.items[0].hint, hint));
        (void)snprintf(last_hint, sizeof(last_hint), "%s", problems.items[0].hint);
    }
    gs_buf_fini(&out);
    gs_arena_fini(&arena);
    gs_problems_fini(&problems);
}

#define D(subset, weight)                                                                          \
    "{\"destination\":{\"host\":\"web\",\"subset\":\"" subset "\"},\"weight\":" weight "}"

static void
a_virtual_service_is_created_if_there_is_none(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, WEB_DR, once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v1=90 v2=10",
                 "{\"apiVersion\":\"networking.istio.io/v1\",\"kind\":\"VirtualService\","
                 "\"metadata\":{\"name\":\"web\",\"namespace\":\"default\","
                 "\"annotations\":{\"gossamer.dev/generated\":\"true\"}},\"spec\":{\"hosts\":"
                 "[\"web\"],\"http\":[{\"route\":[" D("v1", "90") "," D("v2", "10") "]}]}}",
                 NULL);
    assert_split(w, "web.default", "v1=100", "\"hosts\":[\"web\"]", NULL);
    assert_split(w, "web.default.svc.cluster.local", "v1=100", "\"hosts\":[\"web\"]", NULL);
}

static void
the_protocol_decides_which_rules_are_written(void **state)
{
#define BOTH "[{\"route\":[" D("v1", "90") "," D("v2", "10") "]}]"
    struct world *w = *state;

    w->protocol = "tcp";
    set_web(w);
    put_text(w, WEB_DR, once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v2=10 v1=90", "[\"web\"],\"tcp\":[{", NULL);
    w->protocol = "auto";
    set_web(w);
    assert_split(w, "web", "v1=90 v2=10", "\"http\":" BOTH ",\"tcp\":" BOTH "}", NULL);
    put_text(w,
             VS_HEAD("web") "  hosts: [web]\n"
                            "  http: [{ route: [{ destination: { host: web, subset: v1 } }] }]\n"
                            "  tcp: [{ route: [{ destination: { host: web, subset: v1 } }] }]\n",
             once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v2=10", "\"http\":" BOTH ",\"tcp\":" BOTH "}", NULL);
    w->protocol = "tcp";
    set_web(w);
    assert_split(w, "web", "v2=10", "\"v1\"}}]}],\"tcp\":" BOTH "}", NULL);
}

static void
the_existing_weighted_route_is_changed(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, DR_HEAD("web") "  host: web\n  subsets:\n" SUBSET("v1") SUBSET("v2") SUBSET("v3"),
             once);
    put_text(w,
             VS_HEAD("mine") "  hosts: [web.default.svc.cluster.local]\n  http:\n"
                             "  - match: [{ headers: { x: {} } }]\n"
                             "    route: [{ destination: { host: web, subset: v3 } }]\n"
                             "  - route:\n"
                             "    - { destination: { host: web, subset: v1 }, weight: 90 }\n"
                             "    - { destination: { host: web, subset: v2 }, weight: 10 }\n"
                             "    timeout: 3s\n",
             once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v1=50 v2=50",
                 "\"http\":[{\"match\":[{\"headers\":{\"x\":{}}}],\"route\":[{\"destination\":"
                 "{\"host\":\"web\",\"subset\":\"v3\"}}]},{\"route\":[" D("v1", "50") "," D(
                     "v2", "50") "],\"timeout\":\"3s\"}]",
                 NULL);
    assert_split(w, "web", "v1=50 v2=50", "\"name\":\"mine\"", NULL);
    /* A subset that is not named keeps its position with weight 0; a new one is added at the
     * end. */
    assert_split(w, "web", "v3=5 v1=95", D("v1", "95") "," D("v2", "0") "," D("v3", "5"), NULL);
}

/* Without subsets, the hint has a DestinationRule. After that is applied, the same split works. */
static void
a_rule_that_defines_the_subsets_is_suggested(void **state)
{
    struct world *w = *state;

    set_service(w, "default", "web", 80, NULL, 0);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v1=90 v2=10", "no DestinationRule defines the subsets of web",
                 "- { name: v2, labels: { version: v2 } }");
    put_text(w, strchr(last_hint, '\n') + 1, once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v1=90 v2=10", D("v1", "90") "," D("v2", "10"), NULL);
}

static void
versions_come_from_labels_without_a_rule(void **state)
{
    struct world *w = *state;

    set_web(w);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v1=90 v2=10", D("v1", "90") "," D("v2", "10"), NULL);
    assert_split(w, "web", "v1=90 v22=10", "no instance has version \"v22\"",
                 "did you mean \"v2\"");
    assert_split(w, "web", "v1=90 v9=10", "no instance has version", "with the label version=v9");
    /* Once that rule is in a set, the next sync would undo a change of it. */
    put_text(w,
             "apiVersion: networking.istio.io/v1\nkind: DestinationRule\n"
             "metadata: { name: web-versions, labels: { gossamer.dev/applyset: git },\n"
             "  annotations: { gossamer.dev/versions: 'true' } }\n"
             "spec: { host: web, subsets: [{ name: v1, labels: { version: v1 } }] }\n",
             once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v2=100", "no DestinationRule defines subset \"v2\"", NULL);
}

/* "v2=10" must never send all requests to v2. */
static void
subsets_that_are_not_named_share_the_rest(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, WEB_DR, once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v2=10", "[" D("v2", "10") "," D("v1", "90") "]", NULL);
    put_text(w, DR_HEAD("web") "  host: web\n  subsets:\n" SUBSET("v1") SUBSET("v2") SUBSET("v3"),
             once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v2=10", "10 % go to v2; name the subset that gets the rest", "v2=100");
    assert_split(w, "web", "v2=5 v3=5", "less than 100; name the subset that gets the rest", NULL);
    put_text(w,
             VS_HEAD("web") "  hosts: [web]\n  http:\n  - route:\n"
                            "    - { destination: { host: web, subset: v1 }, weight: 30 }\n"
                            "    - { destination: { host: web, subset: v2 }, weight: 0 }\n"
                            "    - { destination: { host: web, subset: v3 }, weight: 10 }\n",
             once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v2=20", D("v1", "60") "," D("v2", "20") "," D("v3", "20"), NULL);
    assert_split(w, "web", "v2=100", D("v1", "0") "," D("v2", "100") "," D("v3", "0"), NULL);
}

static void
a_plain_route_becomes_a_weighted_one(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, WEB_DR, once);
    put_text(
        w, VS_HEAD("web") "  hosts: [web]\n  http: [{ route: [{ destination: { host: web } }] }]\n",
        once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v1=2 v2=1", "[" D("v1", "2") "," D("v2", "1") "]", NULL);
}

static void
ambiguous_targets_are_rejected(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, WEB_DR, once);
    put_text(w,
             VS_HEAD("web") "  hosts: [web]\n  http:\n"
                            "  - match: [{ uri: { prefix: /a } }]\n    route:\n"
                            "    - { destination: { host: web, subset: v1 }, weight: 1 }\n"
                            "    - { destination: { host: web, subset: v2 }, weight: 1 }\n"
                            "  - route:\n"
                            "    - { destination: { host: web, subset: v1 }, weight: 1 }\n"
                            "    - { destination: { host: web, subset: v2 }, weight: 1 }\n",
             once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v1=1 v2=3",
                 D("v2", "3") "]},{\"route\":[" D("v1", "1") "," D("v2", "3"), NULL);
    put_text(w,
             VS_HEAD("web") "  hosts: [web]\n  http:\n  - route:\n"
                            "    - { destination: { host: web, subset: v1 }, weight: 1 }\n"
                            "    - { destination: { host: other }, weight: 1 }\n",
             (struct deed){ .generation = 2 });
    (void)model_flush(w->model, 1000);
    assert_split(
        w, "web", "v1=1 v2=1", "routes to other hosts",
        "gossamer get VirtualService web -n default -o yaml > FILE; gossamer apply -f FILE");
    put_text(w,
             VS_HEAD("web") "  hosts: [web]\n  http:\n"
                            "  - match: [{ uri: { prefix: /a } }]\n"
                            "    route: [{ destination: { host: web } }]\n",
             (struct deed){ .generation = 3 });
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v1=1 v2=1", "no weighted route", NULL);
}

static void
invalid_shares_are_rejected(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, WEB_DR, once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v1=0 v2=0", "must be above 0", NULL);
    assert_split(w, "web", "v1=1 v1=2", "is given twice", NULL);
    assert_split(w, "wbe", "v1=1", "there is no service \"wbe\"", "did you mean web?");
    assert_split(w, "web", "canary=1", "no DestinationRule defines subset \"canary\" of web",
                 "known subsets: v1, v2");
    assert_split(w, "nobody", "v1=1", "there is no service \"nobody\"", "gossamer services");
    assert_split(w, "*.x", "v1=1", "wildcard", NULL);
}

static void
weights_that_are_too_large_are_rejected(void **state)
{
    struct split_weight huge = { GS_SLICE("v1"), UINT32_MAX };
    struct world *w = *state;
    struct policy_object *o = NULL;
    struct gs_problems problems;
    struct gs_arena arena;

    set_web(w);
    put_text(w, WEB_DR, once);
    (void)model_flush(w->model, 1000);
    gs_problems_init(&problems);
    gs_arena_init(&arena, NULL, 0, 1024);
    assert_int_equal(changed_route(w->model, GS_SLICE("web"), GS_SLICE("default"), &huge, 1, &arena,
                                   &o, &problems),
                     GS_E_INVALID);
    assert_null(o);
    gs_arena_fini(&arena);
    gs_problems_fini(&problems);
}

static void
an_object_of_another_host_is_not_overwritten(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, WEB_DR, once);
    put_text(
        w, VS_HEAD("web") "  hosts: [api]\n  http: [{ route: [{ destination: { host: web } }] }]\n",
        once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v1=100", "\"name\":\"web-split\"", NULL);
}

#define HTTP_ROUTE(name, rules)                                                                    \
    "{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: " name "},"      \
    " spec: {parentRefs: [{group: '', kind: Service, name: web}], rules: [" rules "]}}"
#define B(name, weight) "{\"name\":\"" name "\",\"port\":80,\"weight\":" weight "}"

static void
the_backends_of_an_http_route_are_changed(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, HTTP_ROUTE("plain", "{backendRefs: [{name: web-v1, port: 80}]}"), once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v1=90 v2=10", "HTTPRoute default/plain has no rule with several",
                 "get HTTPRoute plain");
    put_text(w,
             HTTP_ROUTE("web", "{backendRefs: [{name: web-v1, port: 80, weight: 3}, {name: web-v2, "
                               "port: 80, weight: 0}, {name: old, port: 80}]}"),
             once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "web-v1=90 v2=10",
                 B("web-v1", "90") "," B("web-v2", "10") "," B("old", "0"), NULL);
    assert_split(w, "web", "v2=20", B("web-v1", "60") "," B("web-v2", "20") "," B("old", "20"),
                 NULL);
    assert_split(w, "web", "v3=100", "its weighted rule has web-v1, web-v2, old", NULL);
    assert_split(w, "web", "v2=50 web-v2=50", "is given twice", NULL);
    assert_split(w, "web", "v2=1000001", "at most 1000000", NULL);
    put_text(w,
             HTTP_ROUTE("beta", "{matches: [{path: {value: /beta}}], backendRefs: [{name: web-v2, "
                                "port: 80}, {name: web-v3, port: 80}]}"),
             once);
    (void)model_flush(w->model, 1000);
    assert_split(w, "web", "v2=100", "the split is ambiguous", NULL);
    assert_split(w, "web", "v2=5 v3=95", B("web-v2", "5") "," B("web-v3", "95"), NULL);
}

#define VS(name, rules) VS_HEAD(name) "  hosts: [" name "]\n  http: [" rules "]\n---\n"
#define TO(subset) "route: [{destination: {host: web, subset: " subset "}}]},"
#define MIX(a, b) "route: [" D("v1", a) "," D("v2", b) "]},"
#define PATH(prefix) "{match: [{uri: {prefix: " prefix "}}], "
#define TESTERS "{match: [{headers: {x: {exact: a}}}], "
#define REST "{"
#define ANY "route: [{destination: {host: web}}]},"
#define ALIAS(name, version)                                                                       \
    DR_HEAD(name) "  host: web\n  subsets: [{name: " name ", labels: {version: " version "}}]\n"
#define BACKENDS(a, b) "{backendRefs: [" B("web-v1", a) "," B("web-v2", b) "]},"

static void
start_world(struct world *w, const char *manifests)
{
    world_init(w);
    set_web(w);
    set_service(w, "default", "web-v1", 80, (const char *[]){ "v1" }, 1);
    set_service(w, "default", "web-v2", 80, (const char *[]){ "v2" }, 1);
    set_health(w, "default", "web-v2", 80, 0, TIER_HEALTHY);
    put_text(w, WEB_DR, once);
    put_text(w, manifests, once);
    (void)model_flush(w->model, 1000);
}

/* The WeightOverride that gives the stored route these weights. */
static const struct policy_object *
override_for(const struct world *w, const struct policy_object *wanted, struct gs_arena *arena)
{
    const struct object *o =
        objects_named(&w->model->objects, wanted->kind, wanted->ns, wanted->name);
    struct model_change c = { .force = true };

    reapply_override(w->model, object_version_own(o->active), wanted, arena, &c);
    assert_int_equal(c.object_count, 1);
    return c.objects[0];
}

/* Each row runs with the changed route, and again with its WeightOverride. */
static void
other_rules_follow_or_are_named(void **state)
{
    static const struct {
        const char *manifests, *moved; /* for each rule, y: its second destination gets all */
        const char *named;
    } rows[] = {
        { VS("web", PATH("/a") TO("v1") REST TO("v1")), "yy" },
        { VS("web", PATH("/a") MIX("50", "50") REST MIX("90", "10")), "yy" },
        { VS("web", PATH("/a") MIX("100", "0") REST TO("v1")), "yy" },
        { VS("web", PATH("/a") TO("v1") PATH("/b") TO("v1") PATH("/c") TO("v1") PATH("/d") TO("v1")
                        REST TO("v1")),
          "yyyyy" },
        { VS("web", TESTERS TO("v2") REST MIX("90", "10")), "ny" },
        { VS("web", TESTERS TO("v1") PATH("/a") TO("v1") REST TO("v1")), "nyy", "web http[0]" },
        { VS("web", TESTERS MIX("100", "0") REST TO("v1")), "yy" },
        { VS("web", TESTERS MIX("0", "100") PATH("/a") TO("v1") REST TO("v1")), "yyy" },
        { VS("web", PATH("/a") ANY REST TO("v1")), "ny", "web http[0]" },
        { VS("web", PATH("/a") TO("v1") REST ANY), "n", "web http[0]" },
        { VS("web", PATH("/a") TO("v2") REST ANY), "n" },
        { VS("shop", REST TO("v1")), "", "shop http[0]" },
        { VS("web", PATH("/a") TO("old") REST TO("v1")) ALIAS("old", "v1"), "ny", "web http[0]" },
        { VS("web", PATH("/a") TO("v1") REST MIX("90", "10")), "ny", "web http[0]" },
        { VS("web", PATH("/2") TO("v2") PATH("/1") TO("v1") REST TO("v1")), "nny", "web http[1]" },
        { VS("web", REST TO("v1")) VS("shop", REST TO("v1")), "y", "default/shop http[0]" },
        { HTTP_ROUTE("web", BACKENDS("1", "0") "{backendRefs: [" B("web-v1", "1") "]}"), "yn",
          "HTTPRoute default/web rules[1]" },
    };

    (void)state;
    for (size_t i = 0; i < 2 * GS_COUNT(rows); i++) {
        const char *moved = rows[i / 2].moved, *named = rows[i / 2].named;
        struct gs_problems problems;
        struct policy_object *o = NULL;
        struct gs_arena arena;
        struct world w;

        start_world(&w, rows[i / 2].manifests);
        gs_problems_init(&problems);
        gs_arena_init(&arena, NULL, 0, 1024);
        assert_int_equal(changed_route(w.model, GS_SLICE("web"), GS_SLICE("default"),
                                       &(struct split_weight){ GS_SLICE("v2"), 100 }, 1, &arena, &o,
                                       &problems),
                         GS_E_OK);
        put_object(&w, i % 2 && moved[0] ? override_for(&w, o, &arena) : o, (struct deed){ 2 });
        (void)model_flush(w.model, 1000);
        for (size_t k = 0; moved[k]; k++) {
            const struct route_rule *r = &find_routes(&w, "web", 80)->rules[k];

            if ((r->backend_count == 2 && r->backends[0].weight == 0) != (moved[k] == 'y'))
                fail_msg("run %zu, rule %zu", i, k);
        }
        if (problems.count != (named != NULL) ||
            (named && !strstr(problems.items[0].message, named)))
            fail_msg("run %zu: %s", i, problems.count > 0 ? problems.items[0].message : "silent");
        gs_arena_fini(&arena);
        gs_problems_fini(&problems);
        world_fini(&w);
    }
}

/* One transaction writes the promoted weights into the route, and deletes the override. */
static void
a_route_waits_for_the_transaction_of_its_override(void **state)
{
    struct deed both = { .generation = 2, .transaction = 7, .transaction_count = 2 },
                deletion = both;
    struct policy_object *promoted = NULL;
    const struct policy_object *override;
    GS_PROBLEMS_LOCAL(problems);
    GS_ARENA_LOCAL(arena, 1024);
    struct world w;

    (void)state;
    start_world(&w, VS("web", REST MIX("100", "0")));
    assert_int_equal(changed_route(w.model, GS_SLICE("web"), GS_SLICE("default"),
                                   &(struct split_weight){ GS_SLICE("v2"), 100 }, 1, &arena,
                                   &promoted, &problems),
                     GS_E_OK);
    /* Plans borrow from the model, which each flush below changes. */
    override = policy_copy(override_for(&w, promoted, &arena), &arena);
    promoted = policy_copy(promoted, &arena);
    deletion.deleted = true;
    for (int record = 0; record < 3; record++) {
        put_object(&w, record < 2 ? override : promoted,
                   record == 0   ? once
                   : record == 1 ? deletion
                                 : both);
        (void)model_flush(w.model, 1000);
        assert_int_equal(find_routes(&w, "web", 80)->rules[0].backends[0].weight, 0);
    }
    world_fini(&w);
}

/* A pipeline pins the stable version before each release. */
static void
a_split_leaves_an_only_destination_as_it_is(void **state)
{
    struct world w;

    (void)state;
    start_world(&w, VS("web", REST TO("v1")));
    assert_split(&w, "web", "v1=100", "\"subset\":\"v1\"}}]", NULL);
    world_fini(&w);
}

/* v1 is unhealthy, and v2 is healthy. */
static void
requests_do_not_move_to_a_version_that_is_down(void **state)
{
#define ONLY(path, name) "{matches: [{path: {value: " path "}}], backendRefs: [" B(name, "1") "]},"
#define IF(conditions) "{match: [{" conditions "}], "
#define REGEX(text) IF("uri: {regex: '" text "'}")
#define NOT_TESTERS IF("withoutHeaders: {x: {exact: a}}")
#define DOWN(match) VS("web", match TO("v1") REST TO("v2"))
#define WHEN(conditions, name) "{matches: [{" conditions "}], backendRefs: [" B(name, "1") "]},"
#define HEADER "headers: [{name: x, value: a}]"
#define SUBNET(range)                                                                              \
    "{apiVersion: networking.istio.io/v1, kind: VirtualService, metadata: {name: web}, spec: "     \
    "{hosts: [web], tcp: [" IF("destinationSubnets: [" range "]") TO("v1") REST TO("v2") "]}}"
#define AT(host, weight) "{destination: {host: " host "}, weight: " weight "},"
#define ELSEWHERE(a, b) VS("web", REST "route: [" AT("web-v1", a) AT("web-v2", b) "]}")
#define GONE(a, b) HTTP_ROUTE("web", "{backendRefs: [" B("gone", a) "," B("web-v2", b) "]}")
    static const struct {
        const char *before, *after;
        bool needs_force, is_unsure;
    } rows[] = {
        { WEB_VS("0", "100"), WEB_VS("100", "0"), true },
        { WEB_VS("10", "90"), WEB_VS("20", "80"), true },
        { WEB_VS("20", "80"), WEB_VS("10", "90"), false },
        { WEB_VS("100", "0"), VS("web", PATH("/a") TO("v1") REST TO("v1")), false },
        { WEB_VS("0", "100"), VS("web", PATH("/a") TO("v1") REST TO("v2")), true },
        { "", WEB_VS("100", "0"), true },
        { "", WEB_VS("0", "100"), false },
        { WEB_VS("0", "100"),
          DR_HEAD("web") "  host: web\n  subsets:\n" SUBSET(
              "v1") "  - { name: v2, labels: { version: v1 } }",
          true },
        { HTTP_ROUTE("web", BACKENDS("0", "1")), HTTP_ROUTE("web", BACKENDS("1", "0")), true },
        { GONE("0", "1"), GONE("1", "0"), true },
        { GONE("1", "1"), GONE("1", "1"), false },
        { VS("web", TESTERS TO("v1") REST TO("v2")), VS("web", REST TO("v1")), true },
        { VS("web", PATH("/a") TO("v2") REST TO("v1")), VS("web", REST TO("v1")), true },
        { VS("web", PATH("/a") TO("v2") PATH("/b") TO("v1")),
          VS("web", PATH("/b") TO("v1") PATH("/a") TO("v2")), false },
        { VS("web", PATH("/a") TO("v1") REST TO("v2")),
          VS("web", PATH("/a/b") TO("v1") REST TO("v2")), false },
        { WEB_VS("0", "100"), VS("web", PATH("/a") TO("v4") REST TO("v2")) ALIAS("v4", "v4"),
          true },
        { "", VS("web", PATH("/a") TO("v4") REST TO("v2")) ALIAS("v4", "v4"), false },
        { WEB_VS("0", "100"),
          VS("web",
             "{route: [{destination: {host: a.example.com}}]}") "{apiVersion: "
                                                                "networking.istio.io/v1, kind: "
                                                                "ServiceEntry, metadata: {name: "
                                                                "a}, spec: {hosts: "
                                                                "[a.example.com], resolution: DNS, "
                                                                "ports: [{number: 80, name: http, "
                                                                "protocol: HTTP}]}}",
          false },
        { HTTP_ROUTE("web", ONLY("/", "web-v2")), HTTP_ROUTE("web", ONLY("/", "gone")), true },
        { HTTP_ROUTE("web", ONLY("/", "web-v1") ONLY("/a", "web-v2")),
          HTTP_ROUTE("web", ONLY("/", "web-v1")), true },
        { VS("web", PATH("/a") "redirect: {uri: /b}}," REST TO("v2")), DOWN(PATH("/a")), true },
        { HTTP_ROUTE("web", "{filters: [{type: RequestRedirect, requestRedirect: {port: 81}}]}"),
          HTTP_ROUTE("web", ONLY("/", "web-v1")), true },
        { VS("web", REST "redirect: {uri: /b}},"), VS("web", REST TO("v1")), true },
        { VS("web", REST TO("v1")),
          VS_HEAD("web") "  hosts: [web, web-v2]\n  http: [" REST TO("v1") "]", true },
        { ELSEWHERE("90", "10"), ELSEWHERE("90", "10"), false },
        { ELSEWHERE("90", "10"), ELSEWHERE("10", "90"), false },
        { ELSEWHERE("10", "90"), ELSEWHERE("90", "10"), true },
        /* Matches that overlap in part. */
        { VS("web", PATH("/a") TO("v2") TESTERS TO("v1")),
          VS("web", TESTERS TO("v1") PATH("/a") TO("v2")), true },
        { VS("web", REGEX(".*x") TO("v2") PATH("/a") TO("v1")),
          VS("web", PATH("/a") TO("v1") REGEX(".*x") TO("v2")), true },
        { VS("web", REGEX("/[0-9]+") TO("v2") PATH("/a") TO("v1")),
          VS("web", PATH("/a") TO("v1") REGEX("/[0-9]+") TO("v2")), false },
        { VS("web", IF("port: 80") TO("v2") IF("port: 81") TO("v1")),
          VS("web", IF("port: 81") TO("v1") IF("port: 80") TO("v2")), false },
        { VS("web", NOT_TESTERS TO("v2") TESTERS TO("v1")),
          VS("web", TESTERS TO("v1") NOT_TESTERS TO("v2")), false },
        { VS("web", IF("sourceLabels: {a: b}") TO("v2") IF("sourceLabels: {c: d}") TO("v1")),
          VS("web", IF("sourceLabels: {c: d}") TO("v1") IF("sourceLabels: {a: b}") TO("v2")),
          true },
        { HTTP_ROUTE("web", WHEN("method: GET", "web-v2") WHEN(HEADER, "web-v1")),
          HTTP_ROUTE("web", WHEN("method: GET", "web-v2") WHEN(HEADER ", method: GET", "web-v1")),
          true },
        { HTTP_ROUTE("web", WHEN(HEADER, "web-v2") WHEN("path: {value: /a}", "web-v1")),
          HTTP_ROUTE("web", WHEN(HEADER, "web-v2") WHEN("path: {value: /a/b}", "web-v1")), false },
        /* The rule for the version that is down gets narrower, or wider. */
        { DOWN(REGEX("/v[0-9]+/.*")), DOWN(REGEX("/v[12]/.*")), false },
        { DOWN(REGEX("/v[12]/.*")), DOWN(REGEX("/v[0-9]+/.*")), true },
        { DOWN(REGEX("/(a|b)/.*")), DOWN(PATH("/a/")), false },
        { DOWN(REGEX("/(a|b)/.*")), DOWN(PATH("/a")), true },
        { DOWN(PATH("/a") TO("v1") PATH("/b")), DOWN(REGEX("/(a|b)c+")), false },
        { DOWN(PATH("/a")), DOWN(PATH("/a/b") TO("v1") PATH("/a/c")), false },
        { DOWN(PATH("/a")), DOWN(IF("uri: {prefix: /a}, ignoreUriCase: true")), true },
        { DOWN(IF("uri: {prefix: /a}, ignoreUriCase: true")), DOWN(PATH("/A")), false },
        { DOWN(IF("headers: {x: {regex: 'a|b'}}")), DOWN(TESTERS), false },
        { DOWN(TESTERS), DOWN(IF("headers: {x: {regex: 'a|b'}}")), true },
        { DOWN(NOT_TESTERS), DOWN(IF("withoutHeaders: {x: {prefix: a}}")), false },
        { DOWN(IF("withoutHeaders: {x: {prefix: a}}")), DOWN(NOT_TESTERS), true },
        { DOWN(REGEX("/.*a.{30}")), DOWN(REGEX("/.*a.{29}b")), true, .is_unsure = true },
        { VS("web", REGEX("/ab?c") TO("v2") PATH("/ac") TO("v1")),
          VS("web", PATH("/ac") TO("v1") REGEX("/ab?c") TO("v2")), true },
        { SUBNET("10.0.0.0/8"), SUBNET("10.1.0.0/16"), false },
        { SUBNET("10.1.0.0/16"), SUBNET("10.0.0.0/8"), true },
    };

    (void)state;
    for (size_t i = 0; i < 2 * GS_COUNT(rows); i++) {
        struct model_change c = { .force = i % 2 };
        struct reading r;
        struct world w;

        start_world(&w, rows[i / 2].before);
        set_health(&w, "default", "web", 80, 0, TIER_UNHEALTHY);
        set_health(&w, "default", "web-v1", 80, 0, TIER_UNHEALTHY);
        (void)model_flush(w.model, 1000);
        reading_init(&r, rows[i / 2].after, strlen(rows[i / 2].after));
        c.objects = (const struct policy_object *const *)r.m.objects;
        c.object_count = r.m.count;
        if ((model_check_change(w.model, &c, &r.problems) != GS_E_OK) !=
                (rows[i / 2].needs_force && !c.force) ||
            (reading_says(&r, "no healthy instance") != NULL) != rows[i / 2].needs_force ||
            (reading_says(&r, "too complex") != NULL) != rows[i / 2].is_unsure)
            fail_msg("run %zu", i);
        reading_fini(&r);
        world_fini(&w);
    }
}

/* Writes rules of 50 matches. Each match has its own value for the last one of the headers. */
static void
put_matches(struct gs_buf *out, int count, const char *headers, const char *destination)
{
    for (int i = 0; i < count; i++) {
        (void)gs_buf_printf(out, "%s{headers: {%s: {exact: v%d}}},", i % 50 == 0 ? "{match: [" : "",
                            headers, i);
        if (i % 50 == 49)
            (void)gs_buf_printf(out, "], %s", destination);
    }
}

/* No request moves, because the testers already went to v1. Each pair of an old and a new match
 * needs a search through the earlier matches to prove that. */
static bool
may_move_among(int matches)
{
    struct gs_buf before, after;
    struct reading old, new;
    struct gs_arena arena;
    struct moves *moves;
    size_t rules = (size_t)matches / 50;
    bool may_move = false;

    gs_buf_init(&before, 1 << 20);
    (void)gs_buf_put_str(&before, VS_HEAD("web") "  hosts: [web]\n  http: [" TESTERS TO("v1"));
    put_matches(&before, matches, "y", TO("v2"));
    (void)gs_buf_put_str(&before, "]");
    gs_buf_init(&after, 1 << 20);
    (void)gs_buf_put_str(&after, VS_HEAD("web") "  hosts: [web]\n  http: [");
    put_matches(&after, matches, "x: {exact: a}, z", TO("v1"));
    (void)gs_buf_put_str(&after, "]");
    reading_init(&old, gs_buf_cstr(&before), gs_buf_slice(&before).len);
    reading_init(&new, gs_buf_cstr(&after), gs_buf_slice(&after).len);
    assert_int_equal(old.m.count + new.m.count, 2);
    gs_arena_init(&arena, NULL, 0, 4096);
    moves = moves_new(old.m.objects[0], new.m.objects[0], &arena);
    for (size_t i = 0; i < rules * rules && !may_move; i++)
        may_move = moves_between(moves, 1 + i / rules, i % rules);
    assert_true(!may_move || moves_is_unsure(moves));
    gs_arena_fini(&arena);
    reading_fini(&old);
    reading_fini(&new);
    gs_buf_fini(&before);
    gs_buf_fini(&after);
    return may_move;
}

/* The searches can take cubic time. At the limit of steps they stop, and requests may move. */
static void
the_search_through_earlier_matches_is_limited(void **state)
{
    (void)state;
    assert_false(may_move_among(100));
    assert_true(may_move_among(500));
}

static void
shares_are_parsed(void **state)
{
    struct split_weight out;
    struct gs_why why;

    (void)state;
    assert_int_equal(split_weight_parse(GS_SLICE("v1=90"), &out, NULL), GS_E_OK);
    assert_true(gs_slice_eq(out.subset, GS_SLICE("v1")));
    assert_int_equal(out.weight, 90);
    assert_int_equal(split_weight_parse(GS_SLICE("v1"), &out, &why), GS_E_INVALID);
    assert_non_null(strstr(why.text, "expected SUBSET=WEIGHT"));
    assert_int_equal(split_weight_parse(GS_SLICE("=1"), &out, &why), GS_E_INVALID);
    assert_int_equal(split_weight_parse(GS_SLICE("v1=-1"), &out, &why), GS_E_INVALID);
    assert_int_equal(split_weight_parse(GS_SLICE("v1=1.5"), &out, &why), GS_E_INVALID);
    assert_int_equal(split_weight_parse(GS_SLICE("v1=10%"), &out, &why), GS_E_INVALID);
    assert_int_equal(split_weight_parse(GS_SLICE("v1=2147483648"), &out, &why), GS_E_INVALID);
    assert_int_equal(split_weight_parse(GS_SLICE("v 1=1"), &out, &why), GS_E_INVALID);
}

int
main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_virtual_service_is_created_if_there_is_none),
        TEST(a_rule_that_defines_the_subsets_is_suggested),
        TEST(the_protocol_decides_which_rules_are_written),
        TEST(versions_come_from_labels_without_a_rule),
        TEST(the_protocol_decides_which_rules_are_written),
        TEST(the_existing_weighted_route_is_changed),
        TEST(subsets_that_are_not_named_share_the_rest),
        TEST(a_plain_route_becomes_a_weighted_one),
        TEST(ambiguous_targets_are_rejected),
        TEST(invalid_shares_are_rejected),
        TEST(weights_that_are_too_large_are_rejected),
        TEST(an_object_of_another_host_is_not_overwritten),
        TEST(the_backends_of_an_http_route_are_changed),
        cmocka_unit_test(other_rules_follow_or_are_named),
        cmocka_unit_test(a_route_waits_for_the_transaction_of_its_override),
        cmocka_unit_test(a_split_leaves_an_only_destination_as_it_is),
        cmocka_unit_test(requests_do_not_move_to_a_version_that_is_down),
        cmocka_unit_test(the_search_through_earlier_matches_is_limited),
        cmocka_unit_test(shares_are_parsed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
