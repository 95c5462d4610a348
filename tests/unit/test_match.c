/* test_match.c - http[].match from the manifest to the request: which requests each condition
 * matches. */
#include "tests/unit/models.h"

#include <gossamer/head.h>
#include <gossamer/proxy.h>
#include <gossamer/route.h>

struct request {
    const char *method, *path; /* method NULL: none to try */
    const char *name, *value;  /* a header; NULL: none */
    const char *authority;     /* NULL: "web" */
    const char *ns, *app;      /* namespace of the caller, and its label "app"; NULL: other ones */
};

static const struct {
    const char *match;
    struct request yes, no;
} rows[] = {
    { "{ uri: { prefix: /a } }", { "GET", "/ab?c" }, { "GET", "/b/a" } },
    { "{ uri: { exact: /a } }", { "GET", "/a?b" }, { "GET", "/a/" } },
    { "{ uri: { regex: '/v[0-9]+/.*' } }", { "GET", "/v12/x" }, { "GET", "/v/x" } },
    /* the normal form of the path, unless the condition itself is not normal */
    { "{ uri: { exact: /a/b } }", { "GET", "//%61/x/../b;c?d" }, { "GET", "/a%2Fb" } },
    { "{ uri: { prefix: /a/ } }", { "GET", "/b/../a/" }, { "GET", "/a/../b" } },
    { "{ uri: { regex: '/a/.*' } }", { "GET", "/%61/%0A" }, { "GET", "/a/.." } },
    { "{ uri: { exact: '/a;b' } }", { "GET", "/a;b" }, { "GET", "/a" } },
    { "{ uri: { prefix: /a%7E } }", { "GET", "/a%7Eb" }, { "GET", "/a" } },
    { "{ method: { exact: GET } }", { "GET", "/" }, { "POST", "/" } },
    { "{ method: { regex: 'P.*' }, uri: { prefix: /a } }", { "PUT", "/a" }, { "GET", "/a" } },
    { "{ authority: { exact: 'web:80' } }",
      { "GET", "/", .authority = "web:80" },
      { "GET", "/", .authority = "web" } },
    { "{ uri: { prefix: /Ab }, ignoreUriCase: true }", { "GET", "/aBc" }, { "GET", "/a" } },
    { "{ uri: { exact: /Ab } }", { "GET", "/Ab" }, { "GET", "/ab" } },
    { "{ scheme: { exact: http }, uri: { prefix: /a } }", { "GET", "/a" }, { "GET", "/" } },
    { "{ scheme: { exact: https } }", { NULL }, { "GET", "/" } },
    { "{ port: 80 }", { "GET", "/" }, { NULL } },
    { "{ port: 81 }", { NULL }, { "GET", "/" } },
    { "{ gateways: [edge, mesh], uri: { prefix: /a } }", { "GET", "/a" }, { "GET", "/" } },
    { "{ gateways: [edge] }", { NULL }, { "GET", "/" } },
    { "{ sourceNamespace: ai }", { "GET", "/", .ns = "ai" }, { "GET", "/" } },
    { "{ sourceLabels: { app: a } }", { "GET", "/", .app = "a" }, { "GET", "/", .app = "b" } },
    { "{ sourceLabels: { app: a, b: c } }", { NULL }, { "GET", "/", .app = "a" } },
    { "{ headers: { X-User: { exact: ann } } }",
      { "GET", "/", "x-user", "ann" },
      { "GET", "/", "x-user", "Ann" } },
    { "{ headers: { x-user: {} } }", { "GET", "/", "X-USER", "" }, { "GET", "/" } },
    { "{ withoutHeaders: { a: { exact: b } } }", { "GET", "/" }, { "GET", "/", "a", "b" } },
    { "{ withoutHeaders: { a: {} } }", { "GET", "/", "b", "" }, { "GET", "/", "a", "" } },
    { "{ withoutHeaders: { a: { regex: 'b*' } } }", { "GET", "/", "a", "c" }, { "GET", "/" } },
    { "{ queryParams: { Ab: { exact: c } } }", { "GET", "/?x=y&Ab=c&z" }, { "GET", "/?ab=c" } },
    { "{ queryParams: { a: { exact: '' } } }", { "GET", "/?b&a" }, { "GET", "/?b&aa&a=x" } },
    { "{ queryParams: { a: {} }, uri: { exact: /b } }", { "GET", "/b?a=" }, { "GET", "/b" } },
    { "{ uri: { prefix: /a }, headers: { a: { prefix: b } } }",
      { "GET", "/a", "a", "bc" },
      { "GET", "/b", "a", "bc" } },
};

static bool
is_routed(const struct route_table *t, const struct request *r)
{
    struct field field = { .name = gs_slice_str(r->name ? r->name : ""),
                           .value = gs_slice_str(r->value ? r->value : "") };
    struct head h = { .method = gs_slice_str(r->method),
                      .path = gs_slice_str(r->path),
                      .authority = gs_slice_str(r->authority ? r->authority : "web"),
                      .is_request = true,
                      .fields = &field,
                      .count = r->name ? 1 : 0 };
    struct label app = { GS_SLICE("app"), gs_slice_str(r->app ? r->app : "") };
    struct caller from = {
        .name = "", .ns = gs_slice_str(r->ns ? r->ns : "default"), .labels = &app, .label_count = 1
    };
    int match;

    return route_match(t, &from, &h, &match) == 0;
}

static void
conditions_take_what_they_say(void **state)
{
    struct world *w = *state;

    set_web(w);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const struct route_table *t;
        char text[512];

        (void)snprintf(text, sizeof(text),
                       VS_HEAD("web") "  hosts: [web]\n  http:\n"
                                      "  - match: [%s]\n"
                                      "    route: [{ destination: { host: web } }]\n",
                       rows[i].match);
        put_text(w, text, (struct deed){ .generation = i + 1 });
        (void)model_flush(w->model, 1000);
        t = find_routes(w, "web", 80);
        if (rows[i].yes.method && !is_routed(t, &rows[i].yes))
            fail_msg("%s does not take its request", rows[i].match);
        if (rows[i].no.method && is_routed(t, &rows[i].no))
            fail_msg("%s takes another request", rows[i].match);
    }
}

/* Given  a rule with a condition, and a rule after it without one
 * When   files are analyzed
 * Then   the second rule is not reported as unreachable, because the condition is not
 * ignored */
static void
a_condition_does_not_hide_later_rules(void **state)
{
    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct gs_problems problems;
        struct reading r;
        char text[512];

        (void)snprintf(text, sizeof(text),
                       VS_HEAD("web") "  hosts: [web]\n  http:\n"
                                      "  - match: [%s]\n"
                                      "    route: [{ destination: { host: web } }]\n"
                                      "  - route: [{ destination: { host: web } }]\n",
                       rows[i].match);
        gs_problems_init(&problems);
        reading_init(&r, text, strlen(text));
        model_analyze_files((const struct policy_object *const *)r.m.objects, r.m.count, &problems);
        if (problems.count > 0 && !strstr(problems.items[0].message, "no request matches"))
            fail_msg("%s: %s", rows[i].match, problems.items[0].message);
        reading_fini(&r);
        gs_problems_fini(&problems);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(conditions_take_what_they_say, world_setup, world_teardown),
        cmocka_unit_test(a_condition_does_not_hide_later_rules),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
