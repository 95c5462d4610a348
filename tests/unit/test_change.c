/* test_change.c - what the model refuses or warns about before it accepts a change of policy. */
#include "tests/unit/models.h"

#define VS POLICY_VIRTUAL_SERVICE
#define DR POLICY_DESTINATION_RULE

static const struct deed once = { .generation = 1 };

static gs_err
check(const struct world *w, const char *text, const struct model_key *deletes, size_t delete_count,
      bool force, const char *expected)
{
    struct gs_problems problems;
    struct gs_buf found;
    struct reading r;
    struct model_change c;
    gs_err e;

    reading_init(&r, text, strlen(text));
    assert_int_equal(r.problems.errors, 0);
    c = (struct model_change){ .objects = (const struct policy_object *const *)r.m.objects,
                               .object_count = r.m.count,
                               .deletes = deletes,
                               .delete_count = delete_count,
                               .force = force };
    gs_problems_init(&problems);
    gs_buf_init(&found, 65536);
    e = model_check_change(w->model, &c, &problems);
    for (size_t i = 0; i < problems.count; i++)
        (void)gs_buf_printf(
            &found, "%s%u:%u %s %s\n", problems.items[i].severity == GS_SEV_ERROR ? "" : "w ",
            problems.items[i].line, problems.items[i].column, problems.items[i].code,
            problems.items[i].hint ? problems.items[i].hint : "-");
    if (strcmp(gs_buf_cstr(&found), expected) != 0) {
        for (size_t i = 0; i < problems.count; i++)
            print_error("%s: %s\n", problems.items[i].field ? problems.items[i].field : "-",
                        problems.items[i].message);
    }
    assert_string_equal(gs_buf_cstr(&found), expected);
    gs_buf_fini(&found);
    gs_problems_fini(&problems);
    reading_fini(&r);
    return e;
}

static void
referenced_objects_are_not_deleted(void **state)
{
    struct world *w = *state;
    struct model_key dr = { DR, GS_SLICE("default"), GS_SLICE("web") };
    struct model_key both[2] = { dr, { VS, GS_SLICE("default"), GS_SLICE("web") } };

    set_web(w);
    put_text(w, WEB_DR, once);
    put_text(w, WEB_VS("90", "10"), once);
    (void)model_flush(w->model, 1000);
#define GO "change both in one apply, or use --force: requests for it then get 503\n"
    assert_int_equal(check(w, "", &dr, 1, false, "0:0 GS0116 " GO "0:0 GS0116 " GO), GS_E_INVALID);
#undef GO
#define GO "requests for it get 503 from now on\n"
    assert_int_equal(check(w, "", &dr, 1, true, "w 0:0 GS0116 " GO "w 0:0 GS0116 " GO), GS_E_OK);
#undef GO
    assert_int_equal(check(w, "", both, 2, false, ""), GS_E_OK);
    /* A change that removes a subset gives the same warning, with its position in the file. */
    assert_int_equal(
        check(w, DR_HEAD("web") "  host: web\n  subsets:\n" SUBSET("v1"), NULL, 0, false,
              "5:3 GS0116 change both in one apply, or use --force: requests for it then "
              "get 503\n"),
        GS_E_INVALID);
    dr.name = GS_SLICE("nobody");
    assert_int_equal(check(w, "", &dr, 1, false, "0:0 GS0118 -\n"), GS_E_NOT_FOUND);
}

static void
a_rule_that_leaves_a_host_takes_its_subsets_along(void **state)
{
    static const char *const rules[] = {
        DR_HEAD("web") "  host: web\n  subsets:\n" SUBSET("v1") SUBSET("v2"),
        DR_HEAD("web") "  host: '*.default.svc.cluster.local'\n  subsets:\n" SUBSET("v1")
            SUBSET("v2"),
    };
    struct world *w = *state;

    set_web(w);
    set_service(w, "default", "other", 80, (const char *const[]){ "v1" }, 1);
    put_text(w, WEB_VS("90", "10"), once);
    for (size_t i = 0; i < GS_COUNT(rules); i++) {
        put_text(w, rules[i], (struct deed){ .generation = i + 1 });
        (void)model_flush(w->model, 1000);
#define GO "w 0:0 GS0116 requests for it get 503 from now on\n"
        assert_int_equal(check(w, DR_HEAD("web") "  host: other\n", NULL, 0, true, GO GO), GS_E_OK);
#undef GO
    }
}

static void
unknown_hosts_are_reported_with_suggestions(void **state)
{
    static const char *const one[] = { "v1" };
    struct world *w = *state;

    set_web(w);
    set_service(w, "ai", "tools", 80, one, 1);
    (void)model_flush(w->model, 1000);
    assert_int_equal(check(w,
                           VS_HEAD("a") "  hosts: [wbe]\n  http:\n"
                                        "  - route: [{ destination: { host: tools } }]\n",
                           NULL, 0, false,
                           "w 5:11 GS0108 did you mean web.default?\n"
                           "w 7:36 GS0108 did you mean tools.ai?\n"),
                     GS_E_OK);
    assert_int_equal(check(w, DR_HEAD("a") "  host: nothing-like-it\n", NULL, 0, false,
                           "w 5:9 GS0108 it takes effect as soon as there is a service of that "
                           "name\n"),
                     GS_E_OK);
    assert_int_equal(check(w,
                           VS_HEAD("a") "  hosts: [web]\n  http:\n  - route: [{ destination: "
                                        "{ host: web, port: { number: 8080 } } }]\n",
                           NULL, 0, false, "7:57 GS0117 it has 80\n"),
                     GS_E_INVALID);
}

static void
subsets_are_checked_against_the_result_of_the_change(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, WEB_DR, once);
    (void)model_flush(w->model, 1000);
    assert_int_equal(check(w, WEB_VS("90", "10"), NULL, 0, false, ""), GS_E_OK);
    assert_int_equal(check(w,
                           VS_HEAD("web") "  hosts: [web]\n  http:\n"
                                          "  - route: [{ destination: { host: web, subset: v22 } "
                                          "}]\n",
                           NULL, 0, true, "w 7:49 GS0107 did you mean \"v2\"?\n"),
                     GS_E_OK);
    assert_int_equal(
        check(w, DR_HEAD("web") "  host: web\n  subsets:\n" SUBSET("v1") SUBSET("v2") SUBSET("v9"),
              NULL, 0, false, "w 9:5 GS0203 compare its labels with those of the instances\n"),
        GS_E_OK);
    /* Defined in a namespace where this node does not listen. */
    assert_int_equal(check(w,
                           "apiVersion: networking.istio.io/v1\nkind: DestinationRule\n"
                           "metadata: { name: far, namespace: far }\nspec:\n"
                           "  host: web.default\n  subsets: [{ name: v5 }]\n---\n" VS_HEAD(
                               "web") "  hosts: [web]\n  http:\n"
                                      "  - route: [{ destination: { host: web, subset: v5 } }]\n",
                           NULL, 0, false, "w 14:49 GS0107 -\n"),
                     GS_E_OK);
}

#define ALL_TO(subset)                                                                             \
    VS_HEAD("web")                                                                                 \
    "  hosts: [web]\n  http:\n  - route: [{ destination: { host: web, subset: " subset " } }]\n"
#define V1_V9 DR_HEAD("web") "  host: web\n  subsets:\n" SUBSET("v1") SUBSET("v9")

/* Given  a service with instances, but none of them is in subset v9
 * When   a change sends requests to v9
 * Then   it is refused if all would fail that did not fail before, unless it is forced */
static void
a_service_is_not_routed_to_an_empty_subset(void **state)
{
#define REFUSED " GS0131 start an instance with the labels of the subset first, or use --force\n"
#define FORCED " GS0131 they get 503 until an instance has the labels of the subset\n"
#define NO_LABELS " GS0203 compare its labels with those of the instances\n"
    static const struct {
        const char *stored, *change;
        bool force;
        const char *expected;
    } cases[] = {
        { V1_V9, ALL_TO("v1"), false, "" },
        { V1_V9, ALL_TO("v9"), false, "7:49" REFUSED },
        { V1_V9, ALL_TO("v9"), true, "w 7:49" FORCED },
        { "", V1_V9 "---\n" ALL_TO("v9"), false, "16:49" REFUSED "w 8:5" NO_LABELS },
        /* Some requests succeed: a canary is refused, a rule with a match is not. */
        { V1_V9,
          VS_HEAD("web") "  hosts: [web]\n  http:\n  - route:\n"
                         "    - { destination: { host: web, subset: v1 }, weight: 1 }\n"
                         "    - { destination: { host: web, subset: v9 }, weight: 99 }\n",
          false, "9:43" REFUSED },
        { V1_V9,
          VS_HEAD("web") "  hosts: [web]\n  http:\n"
                         "  - match: [{ uri: { exact: /x } }]\n"
                         "    route: [{ destination: { host: web, subset: v9 } }]\n"
                         "  - route: [{ destination: { host: web, subset: v1 } }]\n",
          false, "w 8:49 GS0203 -\n" },
        /* Only requests with a match succeed. */
        { V1_V9,
          VS_HEAD("web") "  hosts: [web]\n  http:\n"
                         "  - match: [{ uri: { exact: /x } }]\n"
                         "    route: [{ destination: { host: web, subset: v1 } }]\n"
                         "  - route: [{ destination: { host: web, subset: v9 } }]\n",
          false, "9:49" REFUSED },
        /* The change is in the DestinationRule: v1 loses its instances. */
        { V1_V9 "---\n" ALL_TO("v1"),
          DR_HEAD("web") "  host: web\n  subsets: [{ name: v1, labels: { version: v0 } }]\n", false,
          "0:0" REFUSED "w 6:13" NO_LABELS },
        /* They failed before. */
        { V1_V9 "---\n" ALL_TO("v9"), ALL_TO("v9"), false, "w 7:49 GS0203 -\n" },
        /* The service has no instances yet. */
        { "",
          DR_HEAD("new") "  host: later\n  subsets:\n" SUBSET("v9") "---\n" VS_HEAD(
              "new") "  hosts: [later]\n  http:\n"
                     "  - route: [{ destination: { host: later, subset: v9 } }]\n",
          false, "" },
    };
    static const char *const versions[] = { "v1", "v2" };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct world w;
        gs_err e;

        world_init(&w);
        set_service(&w, "default", "web", 80, versions, 2);
        set_service(&w, "default", "later", 80, versions, 0);
        put_text(&w, cases[i].stored, once);
        (void)model_flush(w.model, 1000);
        e = check(&w, cases[i].change, NULL, 0, cases[i].force, cases[i].expected);
        assert_int_equal(e, strstr(cases[i].expected, REFUSED) ? GS_E_INVALID : GS_E_OK);
        world_fini(&w);
    }
#undef REFUSED
#undef FORCED
#undef NO_LABELS
}

static void
a_stored_empty_subset_is_a_problem_only_if_it_gets_requests(void **state)
{
#define RULE(text) VS_HEAD("web") "  hosts: [web]\n  http:\n  - " text "\n"
#define TO(subset) "destination: { host: web, subset: " subset " }"
    static const struct {
        const char *route;
        enum gs_severity severity;
    } rows[] = {
        { ALL_TO("v1"), GS_SEV_NOTE },
        { ALL_TO("v9"), GS_SEV_WARNING },
        { RULE("route: [{ " TO("v1") ", weight: 100 }, { " TO("v9") ", weight: 0 }]"),
          GS_SEV_NOTE },
        { RULE("route: [{ " TO("v1") ", weight: 99 }, { " TO("v9") ", weight: 1 }]"),
          GS_SEV_WARNING },
        { RULE("{ route: [{ " TO("v1") " }], mirror: { host: web, subset: v9 } }"),
          GS_SEV_WARNING },
    };
#undef TO
#undef RULE
    struct world *w = *state;

    set_web(w);
    put_text(w, V1_V9, once);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct gs_problems problems;

        put_text(w, rows[i].route, (struct deed){ .generation = i + 1 });
        (void)model_flush(w->model, 1000 * (i + 1));
        gs_problems_init(&problems);
        model_analyze(w->model, &problems);
        assert_int_equal(problems.count, 1);
        assert_string_equal(problems.items[0].code, "GS0203");
        assert_int_equal(problems.items[0].severity, rows[i].severity);
        gs_problems_fini(&problems);
    }
}

int
main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(referenced_objects_are_not_deleted),
        TEST(a_rule_that_leaves_a_host_takes_its_subsets_along),
        TEST(unknown_hosts_are_reported_with_suggestions),
        TEST(subsets_are_checked_against_the_result_of_the_change),
        TEST(a_service_is_not_routed_to_an_empty_subset),
        TEST(a_stored_empty_subset_is_a_problem_only_if_it_gets_requests),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
