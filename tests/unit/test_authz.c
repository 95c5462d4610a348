/* test_authz.c - from AuthorizationPolicies and PeerAuthentications to decisions. */
#include "tests/unit/messages.h"

#include <gossamer/authz.h>
#include <gossamer/limits/access.h>

#include "proxy/worker.h"

#define POLICY(metadata, spec) OBJECT("security.istio.io", "AuthorizationPolicy", metadata, spec)
#define PEER(metadata, spec) OBJECT("security.istio.io", "PeerAuthentication", metadata, spec)
#define BARE(kind, rest)                                                                           \
    "apiVersion: security.istio.io/v1\nkind: " kind "\nmetadata: { name: a }\n" rest
#define ALLOW(rule) POLICY("a", "rules: [{ " rule " }]")
#define DENY(rule) POLICY("d", "action: DENY, rules: [{ " rule " }]")
#define FROM(fields) "from: [{ source: { " fields " } }]"
#define TO(fields) "to: [{ operation: { " fields " } }]"
#define WHEN(key, values) "when: [{ key: '" key "', " values " }]"
#define ROOT ", namespace: istio-system"
#define DRY ", annotations: { istio.io/dry-run: 'true' }"
#define SELECT(version) "selector: { matchLabels: { version: " version " } }"
#define MODE(mode) "mtls: { mode: " mode " }"

/* To instance v1 of web, on port 9001. The headers "as", "ip" and "host" change those defaults. */
static struct authz_decision
decide(struct world *w, const char *request)
{
    const struct authz_ruleset *g = find_service(w, "web", 80)->endpoints[0].ruleset;
    struct authz_source from = { GS_SLICE("spiffe://td/ns/ai/sa/bot"), { 4, 0, { 10, 0, 0, 1 } } };
    const struct field *f;
    struct field fields[8];
    struct head h;
    char id[128];

    read_message(request, &h, fields);
    if ((f = head_find(&h, GS_SLICE("as")))) {
        (void)snprintf(id, sizeof(id), "spiffe://%.*s", GS_SLICE_FMT(f->value));
        from.principal = gs_slice_str(f->value.len > 0 ? id : "");
    }
    if ((f = head_find(&h, GS_SLICE("ip"))) && !gs_addr_parse_ip(&from.addr, f->value))
        from.addr.family = 0;
    if ((f = head_find(&h, GS_SLICE("host"))))
        h.authority = f->value;
    if ((f = head_find(&h, GS_SLICE("upgrade"))))
        h.upgrade = f->value;
    return g ? authz_decide(g, &from, GS_SLICE("td"), &h)
             : (struct authz_decision){ .audit = NULL };
}

static void
load(struct world *w, const char *text)
{
    world_init(w);
    set_web(w);
    (void)model_flush(w->model, 0);
    (void)put_text(w, text, (struct deed){ 0 });
    (void)model_flush(w->model, 0);
}

static const struct {
    const char *policy, *allowed, *denied; /* requests, separated by '|' */
} rows[] = {
    { POLICY("a", ""), NULL, "GET /" },
    { POLICY("b", "") ALLOW(""), "GET /|GET / as:", NULL },
    { ALLOW("") DENY(TO("methods: [POST]")), "GET /", "POST /|post /" },
    { ALLOW(TO("methods: [GET]")), "GET /", "get /|HEAD /" },
    { POLICY("a", "action: AUDIT, rules: [{}]"), "GET /", NULL },
    /* scope */
    { POLICY("a, namespace: other", ""), "GET /", NULL },
    { POLICY("a" ROOT, SELECT("v1")), NULL, "GET /" },
    { POLICY("a", SELECT("v2")), "GET /", NULL },
    { POLICY("a", "targetRefs: [{ kind: Service, name: web }]"), NULL, "GET /" },
    { POLICY("a", "targetRef: { kind: Service, name: db }"), "GET /", NULL },
    { POLICY("a" ROOT, "targetRefs: [{ kind: Service, name: web }]"), "GET /", NULL },
    /* callers */
    { ALLOW(FROM("principals: [cluster.local/ns/ai/sa/bot]")), "GET /",
      "GET / as:|GET / as:td/ns/ai/sa/bot2|GET / as:td2/ns/ai/sa/bot|"
      "GET / as:cluster.local/ns/ai/sa/bot" },
    { ALLOW(FROM("principals: ['*']")), "GET / as:td/node/a", "GET / as:" },
    { ALLOW(FROM("principals: ['*/sa/bot', 'cluster.local/node/*']")), "GET /|GET / as:td/node/a",
      "GET / as:x/node/a" },
    { DENY(FROM("notPrincipals: [td/ns/ai/sa/bot]")), "GET /", "GET / as:|GET / as:td/node/a" },
    { ALLOW(FROM("namespaces: ['a*'], notNamespaces: [ab]")), "GET /",
      "GET / as:td/ns/ab/sa/x|GET / as:td/ns/x/sa/ns/ai/sa/y|GET / as:td/node/ai|GET / as:td" },
    { ALLOW(FROM("namespaces: ['*-a-*', 'b*cd']")),
      "GET / as:td/ns/x-a-y/sa/s|GET / as:td/ns/bcd/sa/s|GET / as:td/ns/bcdccd/sa/s",
      "GET / as:td/ns/x-a/sa/s-a-s|GET / as:td/ns/bcde/sa/s|GET / as:td/ns/abcd/sa/s|GET / as:" },
    { ALLOW(FROM("serviceAccounts: [ai/bot, ui]")), "GET /|GET / as:td/ns/default/sa/ui",
      "GET / as:td/ns/ai/sa/ui" },
    { ALLOW(FROM("trustDomains: [cluster.local]")), "GET /", "GET / as:td2/a|GET / as:" },
    { ALLOW(FROM("ipBlocks: [10.0.0.0/9, 'fd00::/8'], notIpBlocks: [10.0.0.2]")),
      "GET / ip:10.127.0.1|GET / ip:fd01::1",
      "GET / ip:10.128.0.1|GET / ip:10.0.0.2|GET / ip:a00::1|GET / ip:" },
    { DENY(FROM("remoteIpBlocks: [10.0.0.2]")), "GET / x-forwarded-for:10.0.0.2",
      "GET / ip:10.0.0.2|GET / ip:" },
    { ALLOW(FROM("namespaces: [ai]") ", to: [{ operation: { methods: [PUT] } }, "
                                     "{ operation: { paths: [/a] } }]"),
      "PUT /|GET /a", "GET /|PUT /a as:" },
    /* paths */
    { DENY(TO("paths: [/admin]")), "GET /admin/|GET /Admin|GET /x?/../admin|GET /caf\xc3\xa0",
      "GET /./admin|GET //admin|GET /%61dmin|GET /x/../admin|GET /admin;a|GET /admin?a|"
      "GET /admin#a|GET /x/%2e%2E/admin|GET /x/..;/admin|GET /x%2f..%2Fadmin|GET /\\admin|"
      "GET /%5cadmin|GET /../admin|GET /admin%00x|GET /admin%3Ba|GET /a\\b/../admin|"
      "GET /%2561dmin|GET //x/admin|GET /\\x/admin|GET /admin%3Fa|GET /admin\xa0|GET /admin%20|"
      "GET /admin\xef\xbb\xbf|GET /%EF%BD%81dmin|GET /x/%c0%ae%c0%ae/admin" },
    { ALLOW(TO("paths: [/admin]")), "GET /admin|GET /admin?/../x",
      "GET /./admin|GET //admin|GET /%61dmin|GET /x/../admin|GET /admin;a|GET /%2Fadmin" },
    { ALLOW(TO("paths: ['/public/*']")),
      "GET /public//x|GET /public/a/../b|GET /public/%61|GET /public/100%2525|GET /public/.x|"
      "GET /public/caf\xc3\xa9|GET /public/%E9|GET /public/a%2Fb%20c%40d//e;f",
      "GET /admin/../public/x|GET //public/admin|GET /\\public/admin|GET /%70ublic/x|"
      "GET /public/%252e%252e/admin|GET /public/%EF%BC%8E%EF%BC%8E/admin|GET /public/..%20|"
      "GET /public/%61%2f%2561%c0%ae\\;/a/..;//../b" },
    /* The server may remove segments before it decodes. */
    { ALLOW(TO("paths: ['/public/*']")), "GET /public/a%3Fb%3D%2520|GET /public/a%3Bb%2Fc",
      "GET /public/a%2fb/../..%2fadmin|GET /public/a\\b/../..\\admin|"
      "GET /public/%3F/%252e%252e/%252e%252e/admin|GET /public/x;a%2fb%2fc/..%2f..%2fadmin" },
    { DENY(TO("paths: ['/a/b/*']")), "GET /a;x/c%2fd",
      "GET /x%2fy/../a/b%2fc|GET /a/%2e%2e/../%62/c|GET /a;x%2fy/b%2fc" },
    { ALLOW(TO("paths: ['/a%40b', '/c%2fd', '/caf%C3%A9']")),
      "GET /a%40b|GET /c%2Fd|GET /caf%c3%a9|GET /caf\xc3\xa9", "GET /c/d|GET /a%40%62" },
    { DENY(TO("paths: ['/admin/*']")), "GET /admin",
      "GET /admin/../x|GET /x/../admin//../y|GET /x/../admin/..;/y|GET /admin%2Fx" },
    { ALLOW(TO("paths: ['/pub/*', '*.css'], notPaths: ['/pub/a%20b']")),
      "GET /pub/a%2Fb|GET /a.css",
      "GET /pub/../x|GET /pub/..%2Fx|GET /pub%2Fx|GET /x;.css|GET /x?.css|GET /pub/%61%20b" },
    { ALLOW(TO("paths: ['/a/{*}', '/b/{*}/c/{**}', '/d/{**}/e']")),
      "GET /a/x|GET /b/x/c/|GET /b/x/c/y/z|GET /d/x/y/e",
      "GET /a/|GET /a/x/|GET /a/x%2Fy|GET /b/x/c|GET /d/e|GET /d/xe" },
    { ALLOW(TO("paths: ['/public/*']")), "GET /public/x;a|GET /public/x;a/y",
      "GET /;admin/public/x|GET /public;a/x|GET /.;a/public/x" },
    { DENY(TO("paths: ['/u/{*}/secret', '*.env']")), "GET /u/;1/x|GET /a;b",
      "GET /u/;1/secret|GET /u/;1/secret;a|GET /a;b.env|GET /a.env;b|GET /u%2F%3B1/secret" },
    /* hosts, ports, headers */
    { DENY(TO("hosts: [Web, '*.org:81']")), "GET / host:web2|GET / host:a.org",
      "GET / host:wEB|GET / host:web:80|GET / host:web.|GET / host:A.org.:081" },
    { ALLOW(TO("hosts: [web]")), "GET / host:web", "GET / host:" }, /* HTTP/1.0 needs no Host */
    { DENY(TO("notHosts: [web]")), "GET / host:web", "GET / host:" },
    { ALLOW(WHEN("destination.ip", "values: [127.0.0.0/8]")), "GET /|CONNECT /", NULL },
    { ALLOW(WHEN("destination.ip", "values: [10.0.0.1]")), NULL, "GET / ip:10.0.0.1" },
    { ALLOW(TO("ports: ['9001']")), "GET /", NULL },
    { ALLOW(WHEN("destination.port", "values: ['80']")), NULL, "GET /" },
    { ALLOW(WHEN("request.headers[X-A]", "values: ['a*']")), "GET / x-a:ab|GET / X-a:a x-a:a",
      "GET /|GET / x-a:A|GET / x-a:a x-a:b|GET / x-a:b x-a:a" },
    { DENY(WHEN("request.headers[x]", "values: [a, 'b,c']")), "GET /|GET / x:b x:b",
      "GET / x:a x:a|GET / x:b x:a|GET / x:b x:c" },
    { DENY(WHEN("request.headers[x]", "notValues: [a]")), "GET / x:a", "GET /|GET / x:a x:b" },
    { ALLOW(WHEN("request.headers[x]", "notValues: ['*']")), "GET /", "GET / x:" },
    { DENY(WHEN("request.headers[x-role]", "values: [admin]")), "GET / x-role:u,admins",
      "GET / x-role:u,admin|GET / x-role:u,\tadmin,v|GET / X_role:admin|GET / x.role:admin" },
    { ALLOW(WHEN("request.headers[x-role]", "values: [u, 'a,b']")), "GET / x-role:a,b",
      "GET / x_role:u|GET / x-role:u x_role:admin|GET / x-role:u,admin" },
    { DENY(WHEN("request.headers[upgrade]", "values: [websocket]")), "GET /|GET / upgrade:x",
      "GET / upgrade:websocket,x|GET / upgrade:x,WebSocket" },
    /* TCP */
    { ALLOW(FROM("namespaces: [ai]") "," TO("ports: ['9001']")), "CONNECT /", "CONNECT / as:" },
    { ALLOW(TO("methods: ['*']")), "GET /", "CONNECT /" },
    { ALLOW(TO("notPaths: [/a]")), "GET /", "CONNECT /" },
    { ALLOW(WHEN("request.headers[x]", "values: [a]")), "GET / x:a", "CONNECT / x:a" },
    { ALLOW("to: [{ operation: { ports: ['9001'] } }, { operation: { hosts: [web] } }]"), "GET /",
      "CONNECT /" },
    { DENY(TO("paths: [/admin]")), "GET /", "CONNECT /" },
    { DENY(TO("notHosts: [web]")), "GET /", "CONNECT /" },
    { DENY(TO("methods: [PUT], ports: ['80']")), "CONNECT /", NULL },
    { DENY(FROM("namespaces: [b]") "," TO("methods: [PUT]")), "CONNECT /",
      "CONNECT / as:td/ns/b/sa/x" },
    /* without a spec */
    { BARE("AuthorizationPolicy", ""), NULL, "GET /" },
    { BARE("AuthorizationPolicy", "spec:\n"), NULL, "GET /" },
    { BARE("PeerAuthentication", "spec: null\n"), "GET / as:", NULL },
    /* PeerAuthentication */
    { PEER("m" ROOT, MODE("STRICT")) PEER("ns", MODE("UNSET")), "GET /", "GET / as:" },
    { PEER("m" ROOT, MODE("STRICT")) PEER("ns", MODE("PERMISSIVE")), "GET / as:", NULL },
    { PEER("m" ROOT, SELECT("v1") "," MODE("STRICT")), "GET / as:", NULL },
    { PEER("older", MODE("STRICT")) PEER("newer", MODE("PERMISSIVE")), NULL, "GET / as:" },
    { PEER("ns", MODE("PERMISSIVE")) PEER("w", SELECT("v1") "," MODE("STRICT")), NULL,
      "GET / as:" },
    { PEER("w", SELECT("v1") "," MODE("STRICT") ", portLevelMtls: { 9001: { mode: DISABLE } }"),
      "GET / as:", NULL },
    { PEER("w", SELECT("v1") "," MODE("STRICT") ", portLevelMtls: { 80: { mode: DISABLE } }"), NULL,
      "GET / as:" },
};

static void
requests_are_decided(void **state)
{
    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct world w;

        load(&w, rows[i].policy);
        for (int denied = 0; denied < 2; denied++) {
            struct gs_slice rest = gs_slice_str(denied ? rows[i].denied : rows[i].allowed), part;
            char request[128];

            while (gs_slice_cut(&rest, '|', &part)) {
                (void)snprintf(request, sizeof(request), "%.*s", GS_SLICE_FMT(part));
                if ((decide(&w, request).enforced.result != AUTHZ_ALLOWED) != denied)
                    fail_msg("%s is not %s by %s", request, denied ? "denied" : "allowed",
                             rows[i].policy);
            }
        }
        world_fini(&w);
    }
}

static void
a_dry_run_and_an_audit_change_nothing(void **state)
{
    struct authz_decision d;
    struct world w;

    (void)state;
    load(&w, POLICY("try" DRY, "rules: [{" TO("paths: [/a]") "}]") DENY(TO("paths: [/d]"))
                 POLICY("log", "action: AUDIT, rules: [{" TO("paths: [/b]") "}]"));
    d = decide(&w, "GET /a");
    assert_true(d.dry_run.result == AUTHZ_WOULD_ALLOW && !d.audit);
    assert_string_equal(d.dry_run.by->policy, "default/try");
    d = decide(&w, "GET /b");
    assert_true(d.enforced.result == AUTHZ_ALLOWED && d.dry_run.result == AUTHZ_WOULD_DENY);
    assert_string_equal(d.audit->policy, "default/log");
    d = decide(&w, "GET /d");
    assert_true(d.enforced.result == AUTHZ_DENIED && !d.dry_run.by);
    world_fini(&w);
}

/* A later version adds a field to a rule. Without it, the rule would allow everything. */
static void
an_unreadable_policy_denies_until_it_is_deleted(void **state)
{
    struct model_record r = { .kind = POLICY_AUTHORIZATION,
                              .key = GS_SLICE("AuthorizationPolicy/default/new"),
                              .value = SPEC("\x81\x05\x91\x81\x3f\x01"),
                              .version = { .generation = 1 } };
    struct world w;

    (void)state;
    load(&w, ALLOW(""));
    assert_int_equal(model_on_record(w.model, &r, NULL), GS_E_MALFORMED);
    (void)model_flush(w.model, 0);
    assert_int_equal(decide(&w, "GET /").enforced.result, AUTHZ_DENIED);
    assert_string_equal(decide(&w, "GET /").enforced.by->rule, "unreadable");
    r.version.generation++;
    r.deleted = true;
    assert_int_equal(model_on_record(w.model, &r, NULL), GS_E_OK);
    (void)model_flush(w.model, 0);
    assert_int_equal(decide(&w, "GET /").enforced.result, AUTHZ_ALLOWED);
    world_fini(&w);
}

static void
tally(void *sums, const struct authz_count *c)
{
    ((uint64_t *)sums)[strcmp(c->policy, STAT_OTHER) == 0] += c->requests;
}

/* Each rule decides twice, so its counter must be found again, also when the table is full. */
static void
decisions_beyond_the_limit_count_as_other(void **state)
{
    static struct gs_loop loop;
    static struct worker worker = { .loop = &loop };
    static struct proxy p = { .opts.workers = 1, .workers = { &worker } };
    uint64_t sums[2] = { 0 }; /* of named rules; of the others */
    struct world w;

    (void)state;
    load(&w, ALLOW(""));
    p.opts.hub = w.hub;
    for (uint64_t i = 0; i < 2 * (AUTHZ_COUNTS_MAX + 10); i++) {
        struct authz_name name = { "default/p", "r", (i % (AUTHZ_COUNTS_MAX + 10) + 1) * 100 };

        counts_add(&worker, GS_SLICE("default/web:80"),
                   (struct authz_verdict){ AUTHZ_DENIED, &name }, NULL);
    }
    authz_each_count(&p, tally, sums);
    assert_int_equal(sums[0], 2 * AUTHZ_COUNTS_MAX);
    assert_int_equal(sums[1], 2 * 10);
    assert_int_equal(worker.counts.used, AUTHZ_COUNTS_MAX + 1);
    counts_fini(&worker.counts);
    world_fini(&w);
}

static void
mistakes_are_reported(void **state)
{
    static const char *const mistakes[][2] = {
        { ALLOW(WHEN("connection.sni", "values: [a]")), "GS0103 spec.rules[0].when[0].key" },
        { ALLOW(WHEN("request.headers[connection]", "values: [a]")), "GS0103" },
        { POLICY("a", "action: CUSTOM"), "GS0103 spec.action" },
        { POLICY("a", "targetRefs: [{ kind: Gateway, name: g }]"), "GS0103" },
        { POLICY("a", "action: DENY"), "GS0106 spec.rules" },
        { BARE("AuthorizationPolicy", "spec: []\n"), "GS0104" },
        { BARE("PeerAuthentication", "spec:\nmtls: { mode: STRICT }\n"), "mtls" },
        { ALLOW("from: []"), "GS0106" },
        { ALLOW("from: [{}]"), "GS0105" },
        { ALLOW(FROM("principals: []")), "GS0106" },
        { ALLOW(FROM("serviceAccounts: [a], namespaces: [b]")), "GS0106 spec.rules[0].from[0]" },
        { ALLOW(FROM("notServiceAccounts: [a], notPrincipals: [td/ns/b/sa/c]")), "GS0106" },
        { ALLOW(FROM("ipBlocks: [10.0.0.0/33]")), "GS0106" },
        { ALLOW(TO("ports: [80]")), "GS0104" },
        { ALLOW(TO("paths: ['/{**}/{*}']")), "GS0106" },
        { DENY(TO("paths: ['/a/*/b']")), "GS0142" },
        { DENY(TO("paths: ['/a, /b']")), "GS0142" },
        { DENY(TO("paths: ['/a?b=1']")), "GS0142" },
        { DENY(TO("paths: ['/a/{id}']")), "GS0142" },
        { DENY(TO("paths: ['/a ']")), "GS0142" },
        { DENY(TO("paths: ['/a\u200b']")), "GS0142" },
        { ALLOW(TO("paths: ['/a//b']")), "GS0142" },
        { DENY(TO("methods: [\u201cPOST\u201d]")), "GS0142" },
        { DENY(TO("methods: ['POST, PUT']")), "GS0142" },
        { ALLOW(TO("methods: [get]")), "GS0142" },
        { DENY(TO("notMethods: [get]")), "GS0142" },
        { DENY(TO("hosts: ['http://web']")), "GS0142" },
        { DENY(TO("hosts: ['a b']")), "GS0142" },
        { DENY(FROM("principals: [agent]")), "GS0142" },
        { DENY(FROM("principals: [default/agent]")), "GS0142" },
        { DENY(FROM("principals: [ns/default/sa/agent]")), "GS0142" },
        { DENY(FROM("principals: [cluster.local/ns/default/agent]")), "GS0142" },
        { DENY(FROM("principals: [cluster.local/ns/default/sa/agent/]")), "GS0142" },
        { DENY(FROM("principals: ['*/sa/a,*/sa/b']")), "GS0142" },
        { DENY(FROM("namespaces: [Shop]")), "GS0142" },
        { DENY(FROM("namespaces: [shop/web]")), "GS0142" },
        { DENY(FROM("serviceAccounts: ['a, b']")), "GS0142" },
        { DENY(FROM("trustDomains: ['spiffe://a']")), "GS0142" },
        { DENY("when: [{ key: 'request.headers[mcp-name]', values: ['a, b'] }]"), "GS0142" },
        { DENY("when: [{ key: 'request.headers[mcp-name]', values: ['a_*_b'] }]"), "GS0142" },
        { DENY("when: [{ key: 'request.headers[mcp-method]', values: ['a b'] }]"), "GS0142" },
        { DENY("when: [{ key: 'request.headers[x-gateway-model-name]', values: ['a,b'] }]"),
          "GS0142" },
        { PEER("a" DRY, MODE("STRICT")), "GS0106 metadata" },
        { PEER("a", "portLevelMtls: { 80: { mode: STRICT } }"), "GS0106" },
        { PEER("a", SELECT("v1") ", portLevelMtls: { 80: { mode: strict } }"), "GS0106" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(mistakes); i++) {
        struct reading r;

        reading_init(&r, mistakes[i][0], strlen(mistakes[i][0]));
        if (r.problems.count != 1 || !strstr(gs_buf_cstr(&r.found), mistakes[i][1]))
            fail_msg("found %s in %s", gs_buf_cstr(&r.found), mistakes[i][0]);
        reading_fini(&r);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(requests_are_decided),
        cmocka_unit_test(a_dry_run_and_an_audit_change_nothing),
        cmocka_unit_test(an_unreadable_policy_denies_until_it_is_deleted),
        cmocka_unit_test(decisions_beyond_the_limit_count_as_other),
        cmocka_unit_test(mistakes_are_reported),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
