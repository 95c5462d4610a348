/* test_predict.c - what a change of policy would do to a call that was seen. */
#include "tests/unit/messages.h"

#include <gossamer/limits/access.h>

#include "mesh/node/api/preview/predict.h"

#define POLICY(metadata, spec) OBJECT("security.istio.io", "AuthorizationPolicy", metadata, spec)
#define PEER(metadata, spec) OBJECT("security.istio.io", "PeerAuthentication", metadata, spec)
#define TOKENS(issuer)                                                                             \
    OBJECT("security.istio.io", "RequestAuthentication", "t",                                      \
           "jwtRules: [{ issuer: " issuer ", jwksUri: 'https://keys.test/' }]")
#define ALLOW(rules) POLICY("a", "rules: [{ " rules " }]")
#define DENY(rules) POLICY("d", "action: DENY, rules: [{ " rules " }]")
#define OR " }, { "
#define FROM(fields) "from: [{ source: { " fields " } }]"
#define TO(fields) "to: [{ operation: { " fields " } }]"
#define WHEN(header, values) "when: [{ key: 'request.headers[" header "]', " values " }]"
#define STRICT PEER("p", "mtls: { mode: STRICT }")
#define BOT FROM("principals: [cluster.local/ns/ai/sa/bot]")
#define OTHER FROM("principals: [cluster.local/ns/ai/sa/other]")
#define ADMIN TO("paths: [/admin]")

/* Keys, as in gossamer/seen.h. */
#define WEB "default/web:80 instance 9001 version=v1 "
#define BY_BOT(call) WEB "verified " call " spiffe://td/ns/ai/sa/bot"
#define GET BY_BOT("GET empty ")
#define TCP BY_BOT("CONNECT empty ")
#define TOOL(name) BY_BOT("POST tools/call " name)
#define CLIENT(source) WEB source " CONNECT empty  10.0.0.9"
#define MERGED WEB "verified GET empty  other"
#define POD "default/pods:4142 instance 8080 app=a verified CONNECT empty  spiffe://td/node/a"

static const struct {
    const char *before, *change; /* a change that begins with "-" deletes its objects */
    const char *key;
    enum predict_result result;
    const char *why;
} rows[] = {
    { "", ALLOW(BOT), GET, PREDICT_ALLOWED },
    { "", ALLOW(OTHER), GET, PREDICT_DENIED, "no ALLOW rule matches" },
    { "", POLICY("a", ""), TCP, PREDICT_DENIED },
    { "", DENY(BOT), GET, PREDICT_DENIED, "AuthorizationPolicy default/d rules[0]" },
    { "", ALLOW(TO("methods: [GET]")), GET, PREDICT_ALLOWED },
    { "", ALLOW(TO("methods: [PUT]")), GET, PREDICT_DENIED },
    { "", ALLOW(TO("methods: [GET]")), BY_BOT("other empty "), PREDICT_UNKNOWN },
    { ALLOW(OTHER), DENY(BOT), GET, PREDICT_STILL_DENIED },
    /* which endpoints a change affects */
    { "", POLICY("a, annotations: { istio.io/dry-run: 'true' }", ""), GET, PREDICT_UNAFFECTED },
    { POLICY("a, annotations: { istio.io/dry-run: 'true' }", ""), POLICY("a", ""), GET,
      PREDICT_DENIED },
    { "", POLICY("a", "action: AUDIT, rules: [{}]"), GET, PREDICT_UNAFFECTED },
    { "", POLICY("a, namespace: other", ""), GET, PREDICT_UNAFFECTED },
    { "", POLICY("a, namespace: istio-system", ""), GET, PREDICT_DENIED },
    { "", POLICY("a", "selector: { matchLabels: { version: v2 } }"), GET, PREDICT_UNAFFECTED },
    { "", POLICY("a", "selector: { matchLabels: { version: v1 } }"), GET, PREDICT_DENIED },
    { "", ALLOW(TO("ports: ['9001']")), GET, PREDICT_ALLOWED },
    { "",
      POLICY("a",
             "targetRefs: [{ kind: Service, name: web }], rules: [{ " TO("ports: ['9001']") " }]"),
      GET, PREDICT_DENIED },
    { "", POLICY("a", ""), "default/llm:80 target 443  verified GET empty  spiffe://td/node/a",
      PREDICT_DENIED },
    { "", POLICY("a", ""), "default/a.test:80 entry 80  verified GET empty  spiffe://td/node/a",
      PREDICT_UNAFFECTED },
    { "", ALLOW(BOT), "default/web:80 instance 9001 other verified GET empty  other",
      PREDICT_UNKNOWN },
    /* deletions */
    { ALLOW(BOT) POLICY("b", ""), "-" ALLOW(BOT), GET, PREDICT_DENIED },
    { ALLOW(OTHER), "-" ALLOW(OTHER), GET, PREDICT_ALLOWED },
    { STRICT PEER("q", "selector: { matchLabels: { version: v1 } }, mtls: { mode: PERMISSIVE }"),
      "-" PEER("q", ""), CLIENT("plaintext"), PREDICT_DENIED },
    /* what the history lacks */
    { "", DENY(ADMIN), GET, PREDICT_UNKNOWN, "paths" },
    { "", DENY(ADMIN), TCP, PREDICT_DENIED },
    { "", ALLOW(ADMIN), TCP, PREDICT_DENIED },
    { "", DENY(OTHER ", " ADMIN), GET, PREDICT_ALLOWED },
    { "", ALLOW(ADMIN OR BOT), GET, PREDICT_ALLOWED },
    { "", ALLOW(TO("notHosts: [a]")), GET, PREDICT_UNKNOWN, "hosts" },
    { "", ALLOW(WHEN("x", "values: [a]")), GET, PREDICT_UNKNOWN, "headers" },
    { "", ALLOW(FROM("ipBlocks: [10.0.0.9]")), GET, PREDICT_UNKNOWN },
    { "", ALLOW(BOT), MERGED, PREDICT_UNKNOWN, "principals for them" },
    { "", POLICY("a", ""), MERGED, PREDICT_DENIED },
    { "", STRICT, MERGED, PREDICT_ALLOWED },
    { "", ALLOW(TO("methods: [GET]")), POD, PREDICT_UNKNOWN },
    { "", ALLOW(BOT), POD, PREDICT_DENIED },
    /* only the rules that change can cause doubt */
    { DENY(ADMIN), STRICT, GET, PREDICT_UNCHANGED },
    { DENY(ADMIN), DENY(ADMIN OR OTHER), GET, PREDICT_UNCHANGED },
    { DENY(ADMIN), DENY(TO("paths: [/b]")), GET, PREDICT_UNKNOWN },
    { ALLOW(ADMIN OR OTHER), ALLOW(ADMIN), GET, PREDICT_UNCHANGED },
    { ALLOW(ADMIN OR BOT), ALLOW(ADMIN), GET, PREDICT_UNKNOWN },
    { ALLOW(ADMIN), POLICY("a, annotations: { b: c }", "rules: [{ " ADMIN " }]"), GET,
      PREDICT_UNAFFECTED },
    /* tokens */
    { "", ALLOW(FROM("requestPrincipals: ['*']")), GET, PREDICT_DENIED },
    { TOKENS("i"), ALLOW(FROM("requestPrincipals: ['*']")), GET, PREDICT_UNKNOWN, "tokens" },
    { TOKENS("i"), ALLOW(BOT), GET, PREDICT_UNCHANGED },
    { TOKENS("i"), TOKENS("j"), GET, PREDICT_UNKNOWN, "tokens" },
    { TOKENS("i") ALLOW(FROM("requestPrincipals: ['*']")), "-" TOKENS("i"), GET, PREDICT_DENIED },
    /* callers without a principal */
    { "", STRICT, CLIENT("plaintext"), PREDICT_DENIED, "PeerAuthentication default/p STRICT" },
    { "", STRICT, CLIENT("unidentified"), PREDICT_DENIED },
    { "", STRICT, CLIENT("local"), PREDICT_ALLOWED },
    { "", DENY(OTHER), CLIENT("local"), PREDICT_DENIED },
    { "", DENY(OTHER), CLIENT("plaintext"), PREDICT_ALLOWED },
    { "", ALLOW(FROM("ipBlocks: [10.0.0.9]")), CLIENT("plaintext"), PREDICT_ALLOWED },
    { PEER("z", "mtls: { mode: PERMISSIVE }"), STRICT, CLIENT("plaintext"), PREDICT_UNAFFECTED },
    { "", STRICT, CLIENT("direct-with-capture"), PREDICT_DENIED },
    { "", STRICT, CLIENT("direct"), PREDICT_BYPASSES },
    { "", POLICY("a", ""), CLIENT("direct-with-capture"), PREDICT_DENIED, "the guard" },
    /* MCP */
    { "", DENY(WHEN("mcp-name", "values: ['del*']")), TOOL("delete"), PREDICT_DENIED },
    { "", DENY(WHEN("mcp-name", "values: ['del*']")), TOOL("search"), PREDICT_ALLOWED },
    { "", DENY(WHEN("mcp-name", "values: ['del*']")), TOOL(""), PREDICT_UNKNOWN },
    { "", DENY(WHEN("mcp-name", "values: ['del*']")), GET, PREDICT_ALLOWED },
    { "", DENY(WHEN("mcp-name", "values: ['del*']")), BY_BOT("POST nameless "), PREDICT_ALLOWED },
    { "", DENY(WHEN("mcp-name", "values: ['del*']")), BY_BOT("POST unread "), PREDICT_UNKNOWN },
    { "", DENY(WHEN("mcp-name", "values: ['del*']")), BY_BOT("POST unreadable "), PREDICT_DENIED },
    { "", DENY(WHEN("mcp-name", "values: ['del*']")), BY_BOT("POST prompts/get "),
      PREDICT_UNKNOWN },
    { "", DENY(WHEN("mcp-method", "values: [tools/call]")), BY_BOT("POST nameless "),
      PREDICT_ALLOWED },
    { "", DENY(WHEN("mcp-method", "values: [tools/list]")), BY_BOT("POST nameless "),
      PREDICT_UNKNOWN },
    { "", DENY(WHEN("x-gateway-model-name", "values: [big]")), BY_BOT("POST unread "),
      PREDICT_UNKNOWN, "models" },
};

static struct model_trial *
new_trial(struct world *w, struct reading *r, const char *text)
{
    bool deletes = text[0] == '-' && text[3] == '-';
    struct model_key key;

    reading_init(r, text + deletes, strlen(text + deletes));
    assert_int_equal(r->problems.errors, 0);
    key = (struct model_key){ r->m.objects[0]->kind, r->m.objects[0]->ns, r->m.objects[0]->name };
    return model_trial_new(
        w->model, &(struct model_change){ (const struct policy_object *const *)r->m.objects,
                                          deletes ? 0 : r->m.count, &key, deletes });
}

static void
load(struct world *w, const char *text)
{
    world_init(w);
    set_web(w);
    if (text[0])
        (void)put_text(w, text, (struct deed){ 0 });
    (void)model_flush(w->model, 0);
}

static void
changes_are_predicted(void **state GS_UNUSED)
{
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct model_trial *trial;
        struct prediction is;
        struct predictor p;
        struct seen_call c;
        struct reading r;
        struct world w;

        load(&w, rows[i].before);
        trial = new_trial(&w, &r, rows[i].change);
        assert_non_null(trial);
        assert_true(seen_read_key(gs_slice_str(rows[i].key), &c));
        predict_init(&p, w.model, trial, GS_SLICE("td"));
        is = predict_change(&p, &c);
        if (is.result != rows[i].result || (rows[i].why && strcmp(is.why, rows[i].why) != 0))
            fail_msg("%s%s%s: %d, %s", rows[i].before, rows[i].change, rows[i].key, is.result,
                     is.why ?: "");
        assert_true(is.why || is.result > PREDICT_UNKNOWN);
        predict_fini(&p);
        model_trial_free(trial);
        reading_fini(&r);
        model_check(w.model);
        world_fini(&w);
    }
}

static void
an_unchanged_object_needs_no_trial(void **state GS_UNUSED)
{
    struct reading r;
    struct world w;

    load(&w, ALLOW(BOT));
    assert_null(new_trial(
        &w, &r,
        ALLOW(BOT) RATE_LIMIT("host: web, limits: [{ name: a, requests: 1, period: 1s }]")));
    reading_fini(&r);
    world_fini(&w);
}

static void
keys_are_read_back(void **state GS_UNUSED)
{
    static const char *const bad[] = { "", WEB, GET " more", BY_BOT("GET empty \"a\""),
                                       BY_BOT("GET empty a\nb") };
    struct seen_call c;
    GS_BUF_LOCAL(key, SEEN_KEY_BYTES_MAX);

    assert_true(seen_read_key(GS_SLICE(TOOL("search")), &c));
    assert_true(seen_is(&c, SEEN_TOOL, "search"));
    seen_put_key(&c, &key);
    assert_string_equal(gs_buf_cstr(&key), TOOL("search"));
    for (size_t i = 0; i < GS_COUNT(bad); i++)
        assert_false(seen_read_key(gs_slice_str(bad[i]), &c));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(changes_are_predicted),
        cmocka_unit_test(an_unchanged_object_needs_no_trial),
        cmocka_unit_test(keys_are_read_back),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
