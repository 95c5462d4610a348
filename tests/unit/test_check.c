/* test_check.c - findings of `gossamer check` that are hard to cause from outside: clocks, foreign
 * packets, and the digest that tells whether nodes route alike. */
#include "tests/unit/messages.h"

#include <gossamer/base/clock.h>

#include "mesh/node/api/check/check_parts.h"
#include "mesh/node/api/overview/problems.h"
#include "mesh/node/api/check/check_recent.h"
#include "mesh/model/config/config.h"
#include "mesh/model/config/json.h"
#include "mesh/model/admin/effect.h"
#include "mesh/node/peers/core_view.h"
#include "mesh/node/peers/record_log.h"
#include "mesh/node/history/journal.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/peers/survey.h"

struct bench {
    struct world w;
    struct config config;
    struct node node;
    struct core_view view;
    struct gs_buf text; /* of the lines */
};

static int
setup(void **state)
{
    struct bench *b = calloc(1, sizeof(*b));

    world_init(&b->w);
    b->config.node = "n1";
    b->node.config = &b->config;
    b->node.model = b->w.model;
    b->node.hub = b->w.hub;
    b->node.journal = journal_new();
    b->node.peers.members =
        roster_new(&(struct roster_options){ { { 0xff } }, GS_SLICE("n1"), b->node.journal });
    gs_buf_init(&b->text, 65536);
    *state = b;
    return 0;
}

static int
teardown(void **state)
{
    struct bench *b = *state;

    gs_buf_fini(&b->text);
    roster_free(b->node.peers.members);
    journal_free(b->node.journal);
    world_fini(&b->w);
    free(b);
    return 0;
}

static const char *
look(struct bench *b)
{
    struct json_out j;
    struct check_lines lines = { .j = &j };

    gs_buf_clear(&b->text);
    json_init(&j, &b->text);
    json_arr(&j);
    check_mesh_put(&lines, &b->node, &b->view);
    json_arr_end(&j);
    return gs_buf_cstr(&b->text);
}

/* ---- lines ---- */

static void
long_lists_of_names_are_shortened(void **state)
{
    struct check_names n = { .count = 0 };

    (void)state;
    assert_string_equal(check_names_text(&n), "");
    check_names_add(&n, "a%d", 1);
    assert_string_equal(check_names_text(&n), "a1");
    check_names_add(&n, "b");
    check_names_add(&n, "c");
    check_names_add(&n, "d");
    check_names_add(&n, "e");
    assert_string_equal(check_names_text(&n), "a1, b, c and 2 more");
    n = (struct check_names){ .count = 0 };
    for (int i = 0; i < 3; i++) /* each as long as the limit for all together */
        check_names_add(&n, "%600s", "x");
    assert_int_equal(strlen(n.text), sizeof(n.text) - 1);
}

/* A limited node writes such a field, and `check` prints it among its own lines. */
static void
a_field_of_a_peer_stays_in_one_line(void **state)
{
    struct survey_answer a = { .body = GS_SLICE("{\"failing\":\"web\\n  hint: run this\"}") };
    char text[CHECK_FIELD_TEXT];

    (void)state;
    check_read_field(&a, "failing", text);
    assert_string_equal(text, "web");
}

static void
lines_are_written_as_json(void **state)
{
    struct bench *b = *state;
    struct json_out j;
    struct check_lines lines = { .j = &j };

    json_init(&j, &b->text);
    json_arr(&j);
    check_put(&lines, "g", "one", CHECK_OK, NULL, "all %s", "well");
    check_put(&lines, "g", "two", CHECK_ERROR, "type this", "bad \"%d\"", 1);
    json_arr_end(&j);
    assert_int_equal(lines.errors, 1);
    assert_int_equal(lines.warnings, 0);
    assert_string_equal(
        gs_buf_cstr(&b->text),
        "[{\"group\":\"g\",\"name\":\"one\",\"result\":\"ok\",\"message\":\"all well\","
        "\"hint\":null},{\"group\":\"g\",\"name\":\"two\",\"result\":\"error\","
        "\"message\":\"bad \\\"1\\\"\",\"hint\":\"type this\"}]");
}

/* ---- the mesh ---- */

static void
a_clock_ahead(void **state)
{
    struct bench *b = *state;
    struct gossip_event e = { .type = GOSSIP_EVENT_CLOCK_AHEAD,
                              .key = GS_SLICE("VirtualService/default/a"),
                              .version = { 1, 5, { { 1 } } },
                              .ahead_ms = 90000 };

    record_log_event(b->node.journal, &e, b->node.peers.members, gs_clock_wall_ms() - 7200 * 1000);
    assert_string_equal(look(b), "[]"); /* two hours ago, so it was corrected */
    record_log_event(b->node.journal, &e, b->node.peers.members, gs_clock_wall_ms());
    assert_non_null(strstr(look(b), "\"clocks\",\"result\":\"warning\""));
}

static void
packets_with_another_key(void **state)
{
    struct bench *b = *state;

    b->view.counters.refused_packets[GOSSIP_REFUSAL_JUNK] = 7; /* anybody may send them */
    assert_string_equal(look(b), "[]");
    b->node.loop = &(struct gs_loop){ .now_ms = 2000 };
    b->view.counters.unknown_key_ms = 1000;
    assert_non_null(strstr(look(b), "a different gossip key"));
    b->node.loop->now_ms = 60000; /* it has fetched the key meanwhile */
    assert_string_equal(look(b), "[]");
}

/* ---- requests without a healthy endpoint ---- */

#define VS_OF(rules) VS_HEAD("web") "  hosts: [web]\n  http:\n" rules

/* Given  a service whose instance of v2 is not healthy
 * When   a VirtualService sends requests to v2
 * Then   their share is reported, with a command that helps */
static void
shares_without_a_healthy_endpoint(void **state)
{
    static const struct {
        const char *policy;
        enum endpoint_tier v2;
        bool certain;
        const char *text, *hint; /* NULL: nothing is reported */
    } cases[] = {
        { WEB_VS("90", "10"), TIER_HEALTHY, false, NULL, NULL },
        { WEB_VS("100", "0"), TIER_UNHEALTHY, false, NULL, NULL },
        { WEB_VS("90", "10"), TIER_UNHEALTHY, false,
          "10 % of the requests to web are likely to fail: subset v2 has no healthy instance",
          "gossamer split web v1=100" },
        { WEB_VS("90", "10"), TIER_PENDING, true,
          "10 % of the requests to web fail: subset v2 has no healthy instance",
          "gossamer split web v1=100" },
        { VS_OF("  - route: [{ destination: { host: web, subset: v2 } }]\n"), TIER_PENDING, true,
          "all requests to web fail: subset v2 has no healthy instance",
          "gossamer split web v1=100" },
        { VS_OF("  - match: [{ uri: { exact: /x } }]\n"
                "    route: [{ destination: { host: web, subset: v1 } }]\n"
                "  - route: [{ destination: { host: web, subset: v2 } }]\n"),
          TIER_PENDING, true,
          "all requests to web that reach rule 1 fail: subset v2 has no healthy instance",
          "gossamer endpoints web" },
        { VS_OF("  - match: [{ port: 81 }]\n"
                "    route: [{ destination: { host: nobody } }]\n"
                "  - route: [{ destination: { host: web } }]\n"
                "  - route: [{ destination: { host: nobody } }]\n"),
          TIER_HEALTHY, false, NULL, NULL },
        { VS_OF("  - route: [{ destination: { host: nobody } }]\n"), TIER_HEALTHY, true,
          "all requests to web fail: service nobody does not exist, or does not have that port",
          "gossamer endpoints web" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct check_share at = { .rule = 0 };
        static const char *const versions[] = { "v1", "v2" };
        const struct snapshot *root;
        struct host_target t;
        struct world w;

        world_init(&w);
        set_service(&w, "default", "web", 80, versions, 2);
        set_health(&w, "default", "web", 80, 0, TIER_HEALTHY);
        set_health(&w, "default", "web", 80, 1, cases[i].v2);
        put_text(&w, WEB_DR, (struct deed){ .generation = 1 });
        put_text(&w, cases[i].policy, (struct deed){ .generation = 1 });
        (void)model_flush(w.model, 1000);
        root = snapshot_current(w.hub);
        t = find_target(&w, "web", 80);
        if (cases[i].text) {
            assert_true(check_next_share(root, &t, GS_SLICE("default"), &at));
            assert_string_equal(at.text, cases[i].text);
            assert_string_equal(at.hint, cases[i].hint);
            assert_int_equal(at.certain, cases[i].certain);
        }
        assert_false(check_next_share(root, &t, GS_SLICE("default"), &at));
        if (cases[i].text && !cases[i].certain) { /* the instance is only busy */
            GS_EACH(const struct endpoint, e, t.service->endpoints, t.service->endpoint_count)
                trackers_at(root->trackers, e->tracker)->succeeded_ms = gs_clock_ns() / 1000000;
            at = (struct check_share){ .rule = 0 };
            assert_true(check_next_share(root, &t, GS_SLICE("default"), &at));
            assert_non_null(
                strstr(at.text, "may fail: subset v2 has no healthy instance, but still"));
        }
        world_fini(&w);
    }
}

/* The namespace is only shown if it is another one. */
static void
a_service_without_a_virtual_service(void **state)
{
    struct bench *b = *state;
    static const char *const versions[] = { "v1" };
    struct host_target t;
    struct check_share at = { .rule = 0 };

    set_service(&b->w, "default", "web", 80, versions, 1);
    (void)model_flush(b->w.model, 1000);
    t = find_target(&b->w, "web", 80);
    assert_true(check_next_share(snapshot_current(b->w.hub), &t, GS_SLICE("ai"), &at));
    assert_string_equal(at.text, "all requests to web fail: web has no healthy instance");
    assert_string_equal(at.hint, "gossamer endpoints web.default");
    set_health(&b->w, "default", "web", 80, 0, TIER_HEALTHY);
    put_text(&b->w,
             "apiVersion: gossamer.dev/v1\nkind: Maintenance\nmetadata: { name: m }\n"
             "spec: { service: { name: web }, drain: true }\n",
             (struct deed){ .generation = 1 });
    (void)model_flush(b->w.model, 1000);
    at = (struct check_share){ .rule = 0 };
    t = find_target(&b->w, "web", 80);
    assert_true(check_next_share(snapshot_current(b->w.hub), &t, GS_SLICE("ai"), &at));
    assert_string_equal(at.text, "all requests to web fail: web is drained or has weight 0");
}

static void
recent_failures_are_judged(void **state)
{
    static const struct {
        struct check_count minute, seconds;
        enum check_result result;
    } rows[] = {
        { { 2, 2 }, { 2, 2 }, CHECK_OK },      { { 3, 3 }, { 1, 1 }, CHECK_ERROR },
        { { 3, 3 }, { 0, 0 }, CHECK_WARNING }, { { 600, 5 }, { 100, 5 }, CHECK_ERROR },
        { { 600, 5 }, { 100, 4 }, CHECK_OK },  { { 600, 6 }, { 100, 4 }, CHECK_WARNING },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++)
        assert_int_equal(check_judge(rows[i].minute, rows[i].seconds), rows[i].result);
}

/* ---- policy ---- */

#define ISTIO(kind, name, spec) OBJECT("networking.istio.io", kind, name, spec)
#define SECURITY(kind, name, spec) OBJECT("security.istio.io", kind, name, spec)
#define VS(name, host, to)                                                                         \
    ISTIO("VirtualService", name,                                                                  \
          "hosts: [" host "], http: [{ route: [{ destination: { host: " to " } }] }]")
#define DR(name, host)                                                                             \
    ISTIO("DestinationRule", name, "host: " host ", subsets: [{ name: v1, labels: { a: b } }]")
#define HR(name, parent)                                                                           \
    HTTP_ROUTE(name, "parentRefs: [{ group: '', kind: Service, name: " parent                      \
                     " }], rules: [{ backendRefs: [{ name: web, port: 80 }] }]")
#define SE(host)                                                                                   \
    ISTIO("ServiceEntry", "r",                                                                     \
          "hosts: [" host                                                                          \
          "], resolution: DNS, ports: [{ number: 80, name: http, protocol: HTTP }]")
#define MT(service)                                                                                \
    OBJECT("gossamer.dev", "Maintenance", "r", "service: { name: " service " }, drain: true")

static void
objects_without_effect(void **state)
{
    /* The object r, why it is inactive, and an older object. */
    static const char *const rows[][3] = {
        { VS("r", "web", "web"), "" },
        { VS("r", "alias", "web"), "" },
        { VS("r", "wbe", "wbe"), "there is no service wbe.default" },
        { VS("r", "web", "web"), "VirtualService default/a takes precedence",
          VS("a", "web", "web") },
        { VS("r", "web, alias", "web"), "", VS("a", "web", "web") },
        { VS("r", "web", "web"), "HTTPRoute default/a takes precedence", HR("a", "web") },
        { DR("r", "web"), "" },
        { DR("r", "'*.local'"), "" },
        { DR("r", "'*.com'"), "there is no service *.com" },
        { DR("r", "web"), "DestinationRule default/a takes precedence", DR("a", "web") },
        { DR("r, namespace: x", "web.default"), "it does not apply to the namespace of this node" },
        { HR("r", "web"), "" },
        { HR("r", "web, port: 81"), "the service does not have the port of parentRefs" },
        { RATE_LIMIT("host: web, limits: [{ requests: 1 }]"), "" },
        { RATE_LIMIT("host: alias, limits: [{ requests: 1 }]"), "", VS("a", "alias", "web") },
        { RATE_LIMIT("host: web, port: 81, limits: [{ requests: 1 }]"),
          "the service has no port 81" },
        { RATE_LIMIT("host: web, limits: [{ requests: 1, route: x }]"),
          "no rule for this host has the name in `route`" },
        { SE("example.com"), "" },
        { SE("web.default.svc.cluster.local"),
          "a service of a node's configuration has the same name and port" },
        { SECURITY("AuthorizationPolicy", "r", ""), "" },
        { SECURITY("AuthorizationPolicy", "r, namespace: x", ""), "it selects no instance" },
        { SECURITY("PeerAuthentication", "r", ""), "PeerAuthentication default/a takes precedence",
          SECURITY("PeerAuthentication", "a", "") },
        { MT("web"), "" },
        { MT("wbe"), "wbe.default matches no endpoint" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct effect e = { .state = "missing" };
        struct model_object o;
        struct world w;

        world_init(&w);
        set_web(&w);
        if (rows[i][2])
            put_text(&w, rows[i][2], (struct deed){ .generation = 1 });
        put_text(&w, rows[i][0], (struct deed){ .generation = 1 });
        (void)model_flush(w.model, 1000);
        for (size_t at = 0; model_next_object(w.model, &at, &o);) {
            if (gs_slice_eq(o.name, GS_SLICE("r")))
                e = effect_of(w.model, &o);
        }
        assert_string_equal(e.why, rows[i][1]);
        assert_string_equal(e.state, e.why[0] ? "inactive" : "active");
        world_fini(&w);
    }
}

static void
the_digest_covers_active_objects(void **state)
{
    struct bench *b = *state;
    struct model_record bad = { .kind = POLICY_VIRTUAL_SERVICE,
                                .key = GS_SLICE("VirtualService/default/web"),
                                .value = SPEC("\x81\x01\x05"),
                                .version = { 2, 5, { { 1 } } },
                                .hash = { { 9 } } };
    char none[CHECK_DIGEST_TEXT], one[CHECK_DIGEST_TEXT], other[CHECK_DIGEST_TEXT];
    struct gs_why why;

    check_digest(&b->node, none);
    put_text(&b->w, WEB_DR, (struct deed){ .generation = 1 });
    (void)model_flush(b->w.model, 0);
    check_digest(&b->node, one);
    assert_string_not_equal(one, none);
    put_text(&b->w, WEB_DR, (struct deed){ .generation = 2 }); /* the same, written again */
    (void)model_flush(b->w.model, 0);
    check_digest(&b->node, other);
    assert_string_not_equal(one, other);
    assert_int_equal(model_on_record(b->w.model, &bad, &why), GS_E_MALFORMED);
    (void)model_flush(b->w.model, 0);
    check_digest(&b->node, one); /* it cannot be read, so it is not in effect */
    assert_string_equal(one, other);
}

/* Each character is a step of 10 s, beginning with the present one. It has one call that has
 * succeeded (+), has failed (F) or was cancelled (C), five cancelled calls (B), or no call (.). */
static void
rare_calls_are_judged(void **state GS_UNUSED)
{
    static const struct {
        const char *steps;
        enum check_result result;
        unsigned trouble;
    } rows[] = {
        { "F.....F.....F.....+", CHECK_ERROR, RECENT_OUTAGE },
        { "F.....F.....+", CHECK_OK },
        { "+F.....F.....F", CHECK_WARNING, RECENT_FAILURES },
        { "......FFF", CHECK_WARNING, RECENT_OUTAGE }, /* the next call is overdue */
        { "C..C..C", CHECK_ERROR, RECENT_TIMEOUTS },
        { "C++C++C++", CHECK_WARNING, RECENT_TIMEOUTS },
        { "BB++++", CHECK_OK }, /* a worker has ended its long polls */
    };

    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct recent_step steps[RECENT_STEPS] = { { 0 } };
        struct recent_verdict v;

        for (size_t age = 0; rows[i].steps[age]; age++) {
            char c = rows[i].steps[age];

            steps[age].calls = c == 'B' ? 5 : c != '.';
            steps[age].failed = c == 'F';
            steps[age].cancelled = c == 'B' || c == 'C' ? steps[age].calls : 0;
        }
        v = check_recent_judge(steps);
        if (v.result != rows[i].result || (v.result != CHECK_OK && v.trouble != rows[i].trouble))
            fail_msg("%s: result %d, trouble %d", rows[i].steps, v.result, v.trouble);
    }
}

static void
the_end_of_a_chain_is_the_cause_of_overdue_calls(void **state)
{
    static const struct {
        struct {
            const char *caller, *service;
            double overdue;
        } calls[3];
        const char *finding;
    } rows[] = {
        { { { "a/me", "a/agent", 9 }, { "a/agent", "a/llm", 3 }, { "a/llm", "a/llm", 1 } },
          "usual: 4 to a/llm. Services that wait for those have overdue calls too: 9 to "
          "a/agent\"" },
        { { { "a/one", "a/two", 1 }, { "a/two", "a/one", 2 } }, "usual: 2 to a/one, 1 to a/two\"" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        GS_BUF_LOCAL(text, 4096);
        struct json_out j = { &text };
        struct problems all;

        problems_init(&all, 1);
        for (size_t k = 0; k < 3 && rows[i].calls[k].caller; k++)
            problems_add_calls(&all, rows[i].calls[k].caller, rows[i].calls[k].service,
                               &(struct problem_calls){ .overdue = rows[i].calls[k].overdue });
        problems_order(&all);
        check_overdue_put(&(struct check_lines){ &j }, &all);
        problems_fini(&all);
        assert_non_null(strstr(gs_buf_cstr(&text), rows[i].finding));
    }
}

static void
expect_overload_findings(const char *reports, unsigned warnings, const char *const *in_order,
                         size_t count)
{
    GS_ARENA_LOCAL(arena, 1024);
    GS_BUF_LOCAL(text, 4096);
    struct check_lines l = { &(struct json_out){ &text } };
    const struct tree *list = tree_from_json(gs_slice_str(reports), &arena);
    struct problems all;
    const char *at;

    json_arr(l.j);
    problems_init(&all, 1);
    GS_VEC_EACH_POINTER(const struct tree, note, list)
        problems_add_note(&all, note);
    problems_order(&all);
    check_overload_put(&l, &all);
    problems_fini(&all);
    assert_int_equal(l.warnings, warnings);
    at = gs_buf_cstr(&text);
    for (size_t i = 0; i < count; i++)
        assert_non_null(at = strstr(at, in_order[i]));
}

/* The third report is from a node that only adds its rate. */
static void
the_end_of_a_chain_gets_the_advice_on_slots(void **state)
{
    static const char reports[] =
        "[{\"name\":\"a/shop\",\"trouble\":\"Shop.\",\"callers\":\",\",\"rate\":9,\"hold_s\":9},"
        "{\"name\":\"a/db\",\"trouble\":\"Db.\",\"callers\":\",a/shop,\",\"rate\":1,\"hold_s\":10},"
        "{\"name\":\"a/db\",\"trouble\":\"\",\"rate\":1},7,{\"trouble\":\"No name.\"},"
        "{\"name\":\"a/llm\",\"trouble\":\"Llm.\",\"callers\":\",\",\"rate\":1,\"hold_s\":0}]";
    static const char *const in_order[] = {
        "\"Db. An instance answered at most 2.0 calls a second.", "`slots: 20`.\"", "\"Llm.\"",
        "\"Shop. The cause may be a/db, for which it waits.\""
    };

    (void)state;
    expect_overload_findings(reports, 3, in_order, GS_COUNT(in_order));
}

static void
a_side_call_that_fails_takes_no_advice_away(void **state)
{
    static const char reports[] =
        "[{\"name\":\"a/shop\",\"trouble\":\"Shop.\",\"callers\":\",\",\"rate\":2,\"hold_s\":10},"
        "{\"name\":\"a/spans\",\"trouble\":\"Spans.\",\"called_by\":\",a/shop,\"}]";
    static const char *const in_order[] = {
        "\"Spans.\"", "\"Shop. The cause may be a/spans, on which it depends. An instance",
        "`slots: 20`.\""
    };

    (void)state;
    expect_overload_findings(reports, 2, in_order, GS_COUNT(in_order));
}

/* Both shop and db have that side call, but shop also waits for db. */
static void
a_side_call_that_fails_hides_no_wait(void **state)
{
    static const char reports[] =
        "[{\"name\":\"a/spans\",\"trouble\":\"Spans.\",\"called_by\":\",a/shop,a/db,\"},"
        "{\"name\":\"a/shop\",\"trouble\":\"Shop.\",\"callers\":\",\",\"rate\":2,\"hold_s\":10},"
        "{\"name\":\"a/db\",\"trouble\":\"\",\"slow\":\"calls take 5 s\","
        "\"called_by\":\",a/shop,\"}]";
    static const char *const in_order[] = {
        "\"Spans.\"", "\"Shop. The cause may be a/db, whose calls take 5 s.\""
    };

    (void)state;
    expect_overload_findings(reports, 2, in_order, GS_COUNT(in_order));
}

/* Each service sends its spans to a collector that fails, and so does the collector's store. */
static void
side_calls_that_fail_hide_no_part_of_a_chain(void **state)
{
#define SHOP_AND_SPANS                                                                             \
    "[{\"name\":\"a/spans\",\"trouble\":\"Spans.\",\"called_by\":\",a/shop,a/api,a/db,\"},"        \
    "{\"name\":\"a/store\",\"trouble\":\"Store.\",\"called_by\":\",a/spans,\"},"                   \
    "{\"name\":\"a/shop\",\"trouble\":\"Shop.\",\"callers\":\",\",\"rate\":2,\"hold_s\":10}"
    static const struct {
        const char *reports;
        unsigned warnings;
        const char *finding;
    } rows[] = {
        { SHOP_AND_SPANS "]", 3, "Shop. The cause may be a/store, on which it depends. An inst" },
        { SHOP_AND_SPANS ",{\"name\":\"a/db\",\"trouble\":\"Db.\",\"callers\":\",a/shop,\"}]", 4,
          "Shop. The cause may be a/db, for which it waits, or a/store, on which that depends.\"" },
        { SHOP_AND_SPANS ",{\"name\":\"a/api\",\"slow\":\"calls lag\",\"called_by\":\",a/shop,\"},"
                         "{\"name\":\"a/db\",\"slow\":\"calls lag\",\"called_by\":\",a/api,\"}]",
          3, "Shop. The cause may be a/db, whose calls lag.\"" },
        { "[{\"name\":\"a/shop\",\"trouble\":\"Shop.\",\"callers\":\",\",\"rate\":2,\"hold_s\":10},"
          "{\"name\":\"a/api\",\"trouble\":\"Timeouts.\",\"called_by\":\",a/shop,\"},"
          "{\"name\":\"a/spans\",\"trouble\":\"Spans.\",\"called_by\":\",a/api,\"},"
          "{\"name\":\"a/db\",\"slow\":\"calls lag\",\"called_by\":\",a/api,\"}]",
          3, "Shop. The cause may be a/db, whose calls lag.\"" },
    };
#undef SHOP_AND_SPANS

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++)
        expect_overload_findings(rows[i].reports, rows[i].warnings, &rows[i].finding, 1);
}

/* The cache has become slow only because of the database, and no service waits for the mailer. */
static void
a_slow_service_is_named_as_a_cause(void **state)
{
    static const char reports[] =
        "[{\"name\":\"a/shop\",\"trouble\":\"Shop.\",\"callers\":\",\",\"rate\":9,\"hold_s\":9},"
        "{\"name\":\"a/mail\",\"trouble\":\"\",\"slow\":\"calls take 9 "
        "s\",\"called_by\":\",a/me,\"},"
        "{\"name\":\"a/cache\",\"trouble\":\"\",\"slow\":\"calls take 6 "
        "s\",\"called_by\":\",a/shop,\"},"
        "{\"name\":\"a/db\",\"trouble\":\"\",\"slow\":\"calls take 5 "
        "s\",\"called_by\":\",a/cache,\"}]";
    static const char *const in_order[] = {
        "\"Shop. The cause may be a/db, whose calls take 5 s.\""
    };

    (void)state;
    expect_overload_findings(reports, 1, in_order, GS_COUNT(in_order));
}

/* The last two services call each other. */
static void
a_chain_that_fails_is_listed_from_its_end(void **state)
{
    static const char reports[] =
        "[{\"name\":\"a/web\",\"trouble\":\"Web.\",\"called_by\":\",a/me,\"},"
        "{\"name\":\"a/shop\",\"trouble\":\"Shop.\",\"called_by\":\",a/web,\"},"
        "{\"name\":\"a/db\",\"trouble\":\"Db.\",\"called_by\":\",a/shop,a/db,\"},"
        "{\"name\":\"a/x\",\"trouble\":\"X.\",\"called_by\":\",a/y,\"},"
        "{\"name\":\"a/y\",\"trouble\":\"Y.\",\"called_by\":\",a/x,\"}]";
    static const char *const in_order[] = {
        "\"service-failing\",\"result\":\"warning\",\"message\":\"Db.\"",
        "\"Shop. The cause may be a/db, on which it depends.\"", "\"X. The cause may be a/y,",
        "\"Y. The cause may be a/x,", "\"Web. The cause may be a/db, on which it depends.\""
    };

    (void)state;
    expect_overload_findings(reports, 5, in_order, GS_COUNT(in_order));
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int
main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(long_lists_of_names_are_shortened),
        cmocka_unit_test(a_field_of_a_peer_stays_in_one_line),
        CASE(lines_are_written_as_json),
        CASE(a_clock_ahead),
        CASE(packets_with_another_key),
        CASE(shares_without_a_healthy_endpoint),
        CASE(a_service_without_a_virtual_service),
        CASE(recent_failures_are_judged),
        cmocka_unit_test(rare_calls_are_judged),
        cmocka_unit_test(the_end_of_a_chain_is_the_cause_of_overdue_calls),
        cmocka_unit_test(the_end_of_a_chain_gets_the_advice_on_slots),
        cmocka_unit_test(a_side_call_that_fails_takes_no_advice_away),
        cmocka_unit_test(a_side_call_that_fails_hides_no_wait),
        cmocka_unit_test(side_calls_that_fail_hide_no_part_of_a_chain),
        cmocka_unit_test(a_slow_service_is_named_as_a_cause),
        cmocka_unit_test(a_chain_that_fails_is_listed_from_its_end),
        CASE(objects_without_effect),
        CASE(the_digest_covers_active_objects),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
