/* test_authn.c - from RequestAuthentications to what happens to a request with tokens.
 * tests/net/test_tokens.py has the algorithms and the attacks on signatures. */
#include "tests/unit/messages.h"

#include <cjose/cjose.h>
#include <jansson.h>
#include <time.h>

#include <gossamer/authn.h>
#include <gossamer/base/base64.h>
#include <gossamer/limits/agents.h>

#define NOW_MS UINT64_C(1000000000) /* 1,000,000 s */
#define LOGIN(rules)                                                                               \
    OBJECT("security.istio.io", "RequestAuthentication", "l", "jwtRules: [" rules "]")
#define RULE(fields) "{ issuer: 'https://i', jwksUri: 'http://k', " fields " }"
#define OTHER(fields) "{ issuer: o, jwksUri: 'http://k', " fields " }"
#define POLICY(action, rule)                                                                       \
    LOGIN(RULE("spaceDelimitedClaims: [a.b]") "," OTHER(""))                                       \
    OBJECT("security.istio.io", "AuthorizationPolicy", "p",                                        \
           "action: " action ", rules: [{ " rule " }]")
#define USERS(values) POLICY("ALLOW", "from: [{ source: { requestPrincipals: [" values "] } }]")
#define WHEN(key, values) "when: [{ key: 'request." key "', values: [" values "] }]"
#define CLAIM(header, claim) "outputClaimToHeaders: [{ header: " header ", claim: '" claim "' }]"
#define REQUIRED(spec)                                                                             \
    LOGIN(RULE("presence: REQUIRED")) OBJECT("security.istio.io", "AuthorizationPolicy", "p", spec)
#define METADATA AUTHN_METADATA_PATH
/* In a request, <...> is a token with these claims, and ~ a space. */
#define ANN "'iss':'https://i','sub':'ann'"
#define WITH(claims) "GET / authorization:Bearer~<" claims ">"
#define AS_ANN(claims) WITH(ANN "," claims)

static cjose_jwk_t *secret;
static struct jwt_sources *sources;
static struct gs_arena arena;

static struct jwt_keys *
read_keys(const char *list, struct gs_why *why)
{
    struct jwt_keys *keys = NULL;

    (void)!jwt_keys_parse(gs_slice_str(gs_arena_printf(&arena, "{\"keys\":[%s]}", list)), &keys,
                          why);
    return keys;
}

static int
set_up(void **state)
{
    char *jwk;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 4096);
    secret = cjose_jwk_create_EC_random(CJOSE_JWK_EC_P_256, NULL);
    jwk = cjose_jwk_to_json(secret, true, NULL);
    sources = jwt_sources_new(1);
    sources->items[0] = (struct jwt_source){ GS_SLICE("default trusted jwksUri http://k"), 1,
                                             read_keys(jwk, NULL), UINT64_MAX };
    free(jwk);
    return 0;
}

static int
tear_down(void **state)
{
    (void)state;
    jwt_sources_unref(sources);
    (void)cjose_jwk_release(secret);
    gs_arena_fini(&arena);
    return 0;
}

static const char *
sign(struct gs_slice claims)
{
    char *json = (char *)(uintptr_t)gs_arena_printf(&arena, "{%.*s}", GS_SLICE_FMT(claims));
    cjose_header_t *header = cjose_header_new(NULL);
    const char *text;
    cjose_jws_t *jws;

    for (char *at = json; *at; at++)
        *at = *at == '\'' ? '"' : *at == '~' ? ' ' : *at;
    assert_true(cjose_header_set(header, "alg", "ES256", NULL));
    jws = cjose_jws_sign(secret, header, (const uint8_t *)json, strlen(json), NULL);
    assert_true(cjose_jws_export(jws, &text, NULL));
    text = gs_arena_strdup(&arena, gs_slice_str(text));
    cjose_jws_release(jws);
    cjose_header_release(header);
    return text;
}

static struct gs_slice
expand(struct gs_slice rest)
{
    struct gs_slice part;
    const char *text = "";

    for (bool is_token = false; gs_slice_cut(&rest, is_token ? '>' : '<', &part); is_token ^= true)
        text = gs_arena_printf(&arena, "%s%s", text,
                               is_token ? sign(part) : gs_arena_strdup(&arena, part));
    for (char *at = (char *)(uintptr_t)text; *at; at++)
        *at = *at == '~' ? ' ' : *at;
    return gs_slice_str(text);
}

static void
read_request(const char *text, struct head *h, struct field fields[8])
{
    read_message(text, h, fields);
    h->path = expand(h->path);
    h->upgrade = head_value(h, GS_SLICE("upgrade"));
    h->length = head_find(h, GS_SLICE("content-length")) != NULL;
    for (size_t i = 0; i < h->count; i++)
        fields[i].value = expand(fields[i].value);
}

static const struct authz_ruleset *
load(struct world *w, const char *text)
{
    world_init(w);
    set_web(w);
    (void)model_flush(w->model, 0);
    (void)put_text(w, text, (struct deed){ 0 });
    (void)model_flush(w->model, 0);
    return find_service(w, "web", 80)->endpoints[0].ruleset;
}

/* The fault, "denied", "needs SCOPES", or what the instance gets. A token is shown as T. */
static const char *
outcome(const struct authz_ruleset *g, const char *request)
{
    struct authn_cache *cache = authn_cache_new(1);
    struct authz_source from = { .token_count = 0 };
    struct authn_result r;
    struct field fields[8];
    struct gs_buf scopes;
    const char *text;
    struct head h;

    read_request(request, &h, fields);
    authn_verify(&(struct authn_query){ g, &h, sources, cache, NOW_MS }, &r);
    text = r.fault != JWT_VALID ? authn_fault_label(r.fault) : NULL;
    if (!text && !authn_edit(g, &r, &h, &arena))
        text = "too large";
    authn_vouch(&r, &from);
    gs_buf_init(&scopes, LOGIN_SCOPES_BYTES_MAX);
    if (!text && authz_decide(g, &from, GS_SLICE("td"), &h).enforced.result != AUTHZ_ALLOWED)
        text = authz_needed_scopes(g, &from, GS_SLICE("td"), &h, &scopes)
                   ? gs_arena_printf(&arena, "needs %s", gs_buf_cstr(&scopes))
                   : "denied";
    gs_buf_fini(&scopes);
    if (!text) {
        text = gs_slice_contains(h.path, "eyJhbG") ? "T" : gs_arena_strdup(&arena, h.path);
        for (const struct field *f = h.fields; f < h.fields + h.count; f++)
            text = gs_arena_printf(
                &arena, "%s %.*s:%s", text, GS_SLICE_FMT(f->name),
                gs_slice_contains(f->value, "eyJhbG") ? "T" : gs_arena_strdup(&arena, f->value));
    }
    authn_cache_free(cache);
    return text;
}

static const struct {
    const char *policy; /* NULL: that of the row before */
    const char *request, *outcome;
} rows[] = {
    /* where tokens are */
    { LOGIN(RULE("")), "GET / authorization:Basic~eA", "/ authorization:Basic eA" },
    { NULL, WITH(ANN) " a:b", "/ a:b" },
    { NULL, "GET / Authorization:bearer~~<" ANN ">", "/" },
    { NULL, "GET / authorization:bEARER~x", "malformed" },
    { NULL, "GET / authorization:Basic~x,Bearer~x", "malformed" },
    { NULL, WITH(ANN) ",x", "malformed" },
    { NULL, WITH(ANN) " authorization:Basic~eA", "ambiguous" },
    { NULL, "GET /?access_token=<" ANN "> authorization:Bearer\tx", "malformed" },
    { NULL, "GET / authorization:Basic~x~Bearer~<" ANN ">", "malformed" },
    { NULL, "GET /?a=1;access_token=x", "malformed" },
    { NULL, "GET /?Access.Token=x", "malformed" },
    { NULL, "GET /?access-token=x authorization:JWT~a.b.c",
      "/?access-token=x authorization:JWT a.b.c" },
    { NULL, "GET /?access_token=<" ANN "> authorization:JWT~<" ANN ">", "ambiguous" },
    { NULL, "GET /?access_token=<" ANN "> authorization:JWT~a.eyJp~ZCI6MX0.b", "ambiguous" },
    { NULL, "GET /?access_token=<" ANN "> authorization:Digest~x.example.com",
      "/ authorization:Digest x.example.com" },
    { NULL, "GET /p?a=1&access_token=<" ANN ">&b", "/p?a=1&b" },
    { NULL, "GET /p?access_token=<" ANN ">", "/p" },
    { NULL, "GET /?access_token=<" ANN ">&access%5Ftoken=x", "malformed" },
    { NULL, "GET /?access_token=x authorization:Bearer~<" ANN ">", "malformed" },
    { NULL, "OPTIONS / origin:a access-control-request-method:PUT authorization:Bearer~x",
      "/ origin:a access-control-request-method:PUT authorization:Bearer x" },
    { NULL, "OPTIONS / origin:a authorization:Bearer~x", "malformed" },
    { LOGIN(RULE("forwardOriginalToken: true")),
      "GET /?access_token=<" ANN "> authorization:Bearer~<" ANN ">", "T authorization:T" },
    { LOGIN(RULE("fromHeaders: [{ name: X-T, prefix: 't=' }], fromParams: [p], fromCookies: [c]")),
      "GET /?access_token=x authorization:Bearer~x x-t:y",
      "/?access_token=x authorization:Bearer x x-t:y" },
    { NULL, "GET /?p=<" ANN "> x-t:t=<" ANN "> cookie:a=b;~c=\"<" ANN ">\"", "/ cookie:T" },
    { NULL, "GET / cookie:c=<" ANN ">;c=x", "malformed" },
    { NULL, "GET / cookie:c=<" ANN ">;a=b~c=x", "malformed" },
    { NULL, "GET / x-t:t=<" ANN "> x_t:y", "ambiguous" },
    { NULL,
      "GET /?p=<" ANN ">&p=<" ANN ">&p=<" ANN ">&p=<" ANN ">&p=<" ANN ">&p=<" ANN ">&p=<" ANN
      ">&p=<" ANN ">&p=<" ANN ">",
      "ambiguous" },
    { LOGIN(RULE("fromCookies: [a.b]")), "GET / cookie:a_b=x;a.b=<" ANN ">", "malformed" },
    /* several rules */
    { LOGIN(RULE("") "," OTHER("fromHeaders: [{ name: o }]")), "GET / o:<'iss':'o'>", "/" },
    { NULL, WITH("'iss':'o'"), "issuer" },
    { NULL, WITH(ANN) " o:x", "malformed" },
    { LOGIN(RULE("audiences: [a]") "," RULE("audiences: [b], forwardOriginalToken: true")),
      AS_ANN("'aud':'b'"), "/ authorization:T" },
    { LOGIN("{ jwksUri: 'http://k' }"), WITH("'sub':'x'"), "/" },
    { LOGIN("{ issuer: o, jwksUri: 'http://elsewhere' }"), WITH("'iss':'o'"), "no_keys" },
    { LOGIN(
          RULE("") "," RULE("presence: REQUIRED") "," OTHER("presence: REQUIRED, fromParams: [o]")),
      "GET /?o=<'iss':'o'> authorization:Bearer~<" ANN ">", "/" },
    { NULL, WITH(ANN), "missing" },
    { NULL, "CONNECT /", "missing" },
    /* registered claims */
    { LOGIN(RULE("")), AS_ANN("'exp':999940.5,'nbf':1000060,'n':99999999999999999999"), "/" },
    { NULL, AS_ANN("'exp':999939"), "expired" },
    { NULL, AS_ANN("'exp':0"), "expired" },
    { NULL, AS_ANN("'nbf':1000061"), "not_yet_valid" },
    { NULL, AS_ANN("'exp':'1'"), "malformed" },
    { NULL, AS_ANN("'sub':'root'"), "malformed" },
    { NULL, WITH("'iss':'https://i','sub':1"), "malformed" },
    { NULL, WITH("'iss':'https://i/'"), "issuer" },
    { LOGIN(RULE("audiences: [a, 'https://b/']")), AS_ANN("'aud':['x','b']"), "/" },
    { NULL, AS_ANN("'aud':'ab'"), "audience" },
    { NULL, AS_ANN("'aud':'http://b'"), "/" },
    { NULL, AS_ANN("'aud':'ftp://b'"), "audience" },
    { NULL, WITH(ANN), "audience" },
    /* headers for the instance */
    { LOGIN(RULE(CLAIM("X-C", "a.b"))), "GET / x-c:1 X_C:2 x.c:3", "/" },
    { NULL, "OPTIONS / origin:a access-control-request-method:PUT x-c:1",
      "/ origin:a access-control-request-method:PUT" },
    { NULL, AS_ANN("'a':{'b':'v'}") " x-c:1", "/ x-c:v" },
    { NULL, AS_ANN("'a.b':true"), "/ x-c:true" },
    { NULL, AS_ANN("'a':{'b':1562182722}"), "/ x-c:1562182722" },
    { NULL, AS_ANN("'a':{'b':['v']}"), "/ x-c:WyJ2Il0=" },
    { NULL, AS_ANN("'a':{'b':'v\\r\\nadmin:1'}"), "/" },
    { NULL, AS_ANN("'a':{'b':'v~'}"), "/" },
    { LOGIN(RULE("outputClaimToHeaders: [{ header: u-1, claim: a }, { header: u-1, claim: sub }]")),
      AS_ANN("'a':'v'"), "/ u-1:v" },
    { NULL, WITH(ANN), "/ u-1:ann" },
    { LOGIN(OTHER("outputPayloadToHeader: p")), WITH("'iss':'o'") " p:x", "/ p:eyJpc3MiOiJvIn0" },
    { LOGIN(RULE(CLAIM("u", "sub"))) OBJECT("security.istio.io", "AuthorizationPolicy", "p",
                                            "rules: [{" WHEN("headers[u]", "ann") "}]"),
      WITH(ANN), "/ u:ann" },
    { NULL, "GET / u:ann", "denied" },
    /* principals */
    { USERS("'*'"), WITH(ANN), "/" },
    { NULL, "GET /", "denied" },
    { NULL, "CONNECT /", "denied" },
    { NULL, WITH("'iss':'o'"), "denied" },
    { USERS("'https://i/ann'"), WITH(ANN), "/" },
    { NULL, "GET /?access_token=<'iss':'o','sub':'ann'> authorization:Bearer~<" ANN ">", "denied" },
    { USERS("'o/a/b'"), WITH("'iss':'o','sub':'a/b'"), "denied" },
    { USERS("'https://i/a*'"), WITH(ANN), "/" },
    { NULL, WITH("'iss':'https://i','sub':'bob'"), "denied" },
    { USERS("'*i/ann'"), WITH(ANN), "/" },
    { NULL, WITH("'iss':'o','sub':'i/ann'"), "denied" },
    { USERS("'*nn', 'o*'"), WITH(ANN), "/" },
    { NULL, WITH("'iss':'o','sub':'x'"), "/" },
    { NULL, WITH("'iss':'https://i','sub':'o'"), "denied" },
    { POLICY("DENY", "from: [{ source: { notRequestPrincipals: ['*'] } }]"), WITH(ANN), "/" },
    { NULL, "GET /", "denied" },
    { NULL, "CONNECT /", "denied" },
    /* conditions */
    { POLICY("ALLOW", WHEN("auth.principal", "'https://i/*'")), WITH(ANN), "/" },
    { POLICY("ALLOW", WHEN("auth.audiences", "a")), AS_ANN("'aud':['x','a']"), "/" },
    { POLICY("ALLOW", WHEN("auth.presenter", "a")), AS_ANN("'azp':'a'"), "/" },
    { NULL, AS_ANN("'aud':'a'"), "denied" },
    { POLICY("ALLOW", WHEN("auth.claims[g][h]", "'x*', 'true'")), AS_ANN("'g':{'h':[1,'xy']}"),
      "/" },
    { NULL, AS_ANN("'g':{'h':true}"), "denied" },
    { NULL, AS_ANN("'g':{'h':'a~x'}"), "denied" },
    { NULL, AS_ANN("'g':'x','h':'x'"), "denied" },
    { POLICY("ALLOW", WHEN("auth.claims[https://a.b/c]", "'*'")), AS_ANN("'https://a.b/c':'x'"),
      "/" },
    { NULL, AS_ANN("'https://a.b/c':''"), "denied" },
    { POLICY("ALLOW", WHEN("auth.claims[scope]", "w")), AS_ANN("'scope':'r~w'"), "/" },
    { NULL, AS_ANN("'scope':['r~w']"), "needs w" },
    { POLICY("ALLOW", WHEN("auth.claims[a][b]", "w")), AS_ANN("'a':{'b':'r~w'}"), "/" },
    { NULL, WITH("'iss':'o','a':{'b':'r~w'}"), "denied" },
    /* what a client needs to log in */
    { REQUIRED("rules: [{ from: [{ source: { requestPrincipals: ['*'] } }], " WHEN("auth.claims[g]",
                                                                                   "a") " }]"),
      "GET " METADATA, METADATA },
    { NULL, "HEAD " METADATA "/a%20b/mcp", METADATA "/a%20b/mcp" },
    { NULL, "GET /.well-known/agent-card.json authorization:Bearer~<" ANN ">",
      "/.well-known/agent-card.json" },
    { NULL, "GET /.well-known/agent.json", "/.well-known/agent.json" },
    { NULL, "GET /.well-known/oauth-authorization-server",
      "/.well-known/oauth-authorization-server" },
    { NULL, "GET " METADATA " authorization:Bearer~x", "malformed" },
    { NULL, "POST " METADATA, "missing" },
    { NULL, "get " METADATA, "missing" },
    { NULL, "GET " METADATA " content-length:1", "missing" },
    { NULL, "GET " METADATA " upgrade:websocket", "missing" },
    { NULL, "GET " METADATA " Mcp_Session_Id:1", "missing" },
    { NULL, "GET " METADATA " last-event-id:1", "missing" },
    { NULL, "GET " METADATA "/mcp?sessionId=1", "missing" },
    { NULL, "GET " METADATA "s", "missing" },
    { NULL, "GET " METADATA "/../../mcp", "missing" },
    { NULL, "GET " METADATA "/..;/..;/mcp", "missing" },
    { NULL, "GET " METADATA "/%252e%252e%252f%252e%252e/mcp", "missing" },
    { NULL, "GET /mcp/.." METADATA, "missing" },
    { NULL, "GET /admin.php/.well-known/agent.json", "missing" },
    { NULL, "GET /.well-known/agent.json/a", "missing" },
    { NULL, "OPTIONS / origin:a access-control-request-method:PUT content-length:1", "missing" },
    { NULL, "OPTIONS / origin:a access-control-request-method:PUT upgrade:websocket", "missing" },
    { REQUIRED("action: DENY, rules: [{ from: [{ source: { notRequestPrincipals: ['*'] } }] }]"),
      "GET " METADATA, METADATA },
    { REQUIRED("rules: [{ from: [{ source: { requestPrincipals: ['*'], namespaces: [a] } }] }]"),
      "GET " METADATA, "denied" },
    { USERS("'*'"), "GET " METADATA, "denied" },
    /* scopes that would help */
    { REQUIRED("rules: [{ to: [{ operation: { methods: [GET] } }], " WHEN(
          "auth.claims[scope]", "r, s") " }, { to: [{ operation: { methods: [PUT] } }], when: [{ "
                                        "key: 'request.auth.claims[scope]', values: [w] }, { key: "
                                        "'request.auth.claims[scope]', values: [x] }] }]"),
      WITH(ANN), "needs r" },
    { NULL, "PUT / authorization:Bearer~<" ANN ",'scope':'x~r~z'>", "needs r w x" },
    { NULL, "POST / authorization:Bearer~<" ANN ",'scope':'r'>", "denied" },
    { REQUIRED(
          "action: DENY, rules: [{ when: [{ key: 'request.auth.claims[scp]', notValues: [w] }] }]"),
      WITH(ANN), "needs w" },
    { REQUIRED("action: DENY, rules: [{ " WHEN("auth.claims[scope]", "w") " }]"),
      AS_ANN("'scope':'w'"), "denied" },
    { REQUIRED("rules: [{ " WHEN("auth.claims[scope]", "'a\"b'") " }]"), WITH(ANN), "denied" },
    /* On Kubernetes, this stands for a refused object. */
    { OBJECT("security.istio.io", "RequestAuthentication",
             "l, annotations: { gossamer.dev/source: kubernetes-refused }", ""),
      "GET /", "denied" },
};

static void
requests_have_their_outcome(void **state)
{
    const struct authz_ruleset *g = NULL;
    struct world w;

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const char *got;

        if (rows[i].policy && i > 0)
            world_fini(&w);
        g = rows[i].policy ? load(&w, rows[i].policy) : g;
        if (strcmp(got = outcome(g, rows[i].request), rows[i].outcome) != 0)
            fail_msg("row %zu: %s gives \"%s\"", i, rows[i].request, got);
    }
    world_fini(&w);
}

static struct authn_result
verify(const struct authn_query *q, const char *token)
{
    struct authn_result r;

    q->head->fields[0].value = gs_slice_str(gs_arena_printf(&arena, "Bearer %s", token));
    authn_verify(q, &r);
    return r;
}

static void
the_cache_is_exact_and_bounded(void **state)
{
    const char *token = sign(GS_SLICE(ANN ",'exp':1000000")), *other = sign(GS_SLICE(ANN));
    struct jwt_keys *keys = sources->items[0].keys;
    struct field fields[8];
    struct world w;
    struct head h;
    struct authn_query q = { load(&w, LOGIN(RULE(""))), &h, sources, authn_cache_new(1), NOW_MS };

    (void)state;
    read_message("GET / authorization:", &h, fields);
    assert_int_equal(verify(&q, token).verifications, 1);
    assert_int_equal(verify(&q, token).verifications, 0);
    assert_int_equal(
        verify(&q, gs_arena_printf(&arena, "%.*s%s", (int)(strrchr(other, '.') - other), other,
                                   strrchr(token, '.')))
            .fault,
        JWT_UNKNOWN_KEY);
    q.wall_ms += 61000;
    assert_int_equal(verify(&q, token).fault, JWT_EXPIRED);
    q.wall_ms = NOW_MS;
    sources->items[0].keys =
        read_keys(gs_arena_printf(&arena, "%.*s", (int)jwt_keys_text(keys).len - 2,
                                  jwt_keys_text(keys).ptr + 1),
                  NULL);
    assert_int_equal(verify(&q, token).verifications, 1);
    jwt_keys_unref(keys);
    for (unsigned i = 0; i <= JWT_CACHE_MAX; i++) {
        assert_int_equal(verify(&q, sign(GS_SLICE(ANN))).fault, JWT_VALID);
        if (i == 0)
            assert_int_equal(verify(&q, other).verifications, 1);
        assert_int_equal(verify(&q, other).verifications, 0);
    }
    assert_int_equal(verify(&q, token).verifications, 1);
    authn_cache_free(q.cache);
    world_fini(&w);
}

static const char *
repeat(const char *text, size_t count)
{
    char *out = gs_arena_zalloc(&arena, strlen(text) * count + 1);

    for (size_t i = 0; i < count; i++)
        memcpy(out + i * strlen(text), text, strlen(text));
    return out;
}

static const char *
encode(const char *json)
{
    return base64_encode(gs_slice_str(json), BASE64_URL,
                         gs_arena_bytes(&arena, BASE64_TEXT(strlen(json))))
        .ptr;
}

/* Both are further members of a JSON object, each with a comma at its end. */
static const char *
forge(const char *header, const char *claims)
{
    return gs_arena_printf(&arena, "%s.%s%s",
                           encode(gs_arena_printf(&arena, "{%s\"alg\":\"ES256\"}", header)),
                           encode(gs_arena_printf(&arena, "{%s\"iss\":\"https://i\"}", claims)),
                           strrchr(sign(GS_SLICE(ANN)), '.'));
}

/* Gives the issuer so many keys, which are all the same. */
static void
set_key_count(size_t count)
{
    char *jwk = cjose_jwk_to_json(secret, false, NULL);
    const char *others = repeat(gs_arena_printf(&arena, "%s,", jwk), count - 1);

    jwt_keys_unref(sources->items[0].keys);
    sources->items[0].keys = read_keys(gs_arena_printf(&arena, "%s%s", others, jwk), NULL);
    free(jwk);
}

static void
a_request_has_few_checks(void **state)
{
    const char *rules = gs_arena_printf(&arena, LOGIN("%s" RULE("")), repeat(RULE("") ",", 40));
    struct field fields[8];
    struct authn_result r;
    struct world w;
    struct head h;
    struct authn_query q = { load(&w, rules), &h, sources, authn_cache_new(1), NOW_MS };

    (void)state;
    read_message("GET / authorization:", &h, fields);
    r = verify(&q, forge("", ""));
    assert_int_equal(r.fault, JWT_UNKNOWN_KEY);
    assert_int_equal(r.verifications, 1); /* the rules share their keys */

    q.miss = r.miss; /* the request has waited, and a fetch has brought nothing new */
    authn_verify(&q, &r);
    assert_int_equal(r.fault, JWT_UNKNOWN_KEY);
    assert_int_equal(r.verifications, 0);

    set_key_count(JWT_CHECKS_MAX);
    authn_verify(&q, &r);
    assert_int_equal(r.fault, JWT_TOO_COSTLY);
    assert_int_equal(r.verifications, JWT_CHECKS_MAX - 1);
    assert_int_equal(verify(&q, sign(GS_SLICE(ANN))).fault, JWT_VALID);
    set_key_count(1);
    authn_cache_free(q.cache);
    world_fini(&w);
}

static size_t allocations; /* by jansson, also for cjose; they stand for the work of parsing */

static void *
count_allocation(size_t bytes)
{
    allocations++;
    return malloc(bytes);
}

static void
a_forged_token_is_cheap_to_refuse(void **state)
{
    const char *few = gs_arena_printf(&arena, "\"x\":[%s0],", repeat("0,", JWT_VALUES_MAX - 9));
    const char *many = gs_arena_printf(&arena, "\"x\":[%s{}],", repeat("{},", 3000));
    const char *text = gs_arena_printf(&arena, "\"x\":\"%s\",", repeat("a", JWT_HEADER_BYTES_MAX));
    const char *claims = "";
    struct field fields[8];
    struct world w;
    struct head h;
    struct authn_query q = { load(&w, LOGIN(RULE(""))), &h, sources, authn_cache_new(1), NOW_MS };

    (void)state;
    for (int i = 0; i < JWT_VALUES_MAX; i++)
        claims = gs_arena_printf(&arena, "%s\"%d\":0,", claims, i);
    const struct {
        const char *token;
        enum jwt_fault fault;
    } forgeries[] = {
        { forge(few, few), JWT_UNKNOWN_KEY }, { forge(many, ""), JWT_TOO_LARGE },
        { forge(text, ""), JWT_TOO_LARGE },   { forge("", many), JWT_UNKNOWN_KEY },
        { forge("", text), JWT_UNKNOWN_KEY }, { forge("", claims), JWT_TOO_LARGE },
    };
    read_message("GET / authorization:", &h, fields);
    set_key_count(10);
    json_set_alloc_funcs(count_allocation, free);
    for (size_t i = 0; i < GS_COUNT(forgeries); i++) {
        allocations = 0;
        assert_int_equal(verify(&q, forgeries[i].token).fault, forgeries[i].fault);
        assert_in_range(allocations, 0, 4 * JWT_VALUES_MAX);
    }
    json_set_alloc_funcs(malloc, free);
    set_key_count(1);
    authn_cache_free(q.cache);
    world_fini(&w);
}

/* The least of three tries, so that other load on the machine does not matter. */
static clock_t
cookie_cpu(const struct authn_query *q, const char *filler)
{
    clock_t least = 0;
    struct authn_result r;

    q->head->fields[0].value =
        gs_slice_str(gs_arena_printf(&arena, "%s=%sx", repeat("a ", 120), repeat(filler, 60000)));
    for (int i = 0; i < 3; i++) {
        clock_t before = clock(), used;

        authn_verify(q, &r);
        used = clock() - before;
        least = i == 0 || used < least ? used : least;
    }
    assert_int_equal(r.fault, JWT_VALID);
    return least;
}

/* Each "a" could begin the name of the cookie. Its value must not be read for each of them. */
static void
a_long_cookie_is_read_once(void **state)
{
    struct field fields[8];
    struct world w;
    struct head h;
    struct authn_query q = { load(&w, LOGIN(RULE("fromCookies: [t]"))), &h, sources,
                             authn_cache_new(1), NOW_MS };

    (void)state;
    read_message("GET / cookie:", &h, fields);
    assert_in_range(cookie_cpu(&q, " "), 0, 10 * cookie_cpu(&q, "x") + CLOCKS_PER_SEC / 1000);
    authn_cache_free(q.cache);
    world_fini(&w);
}

/* The node reads only the top level of such claims before it has verified the signature. */
static void
large_genuine_tokens_keep_all_claims(void **state)
{
    static const char *const cases[][2] = {
        { "'aud':['a'],'g':{'h':[%s'last']}", "/" },
        { "'aud':['b'],'g':{'h':[%s'last']}", "audience" },
        { "'aud':['a'],'g':{'h':[%s'other']}", "denied" },
        { "'aud':['a'],'g':{'h':[%s'last']},'exp':1", "expired" },
        { "'aud':['a'],'g':{'h':[%s'last'],'h':0}", "malformed" },
        { "'aud':['a'],'s':'[\\'{\\\\','g':{'h':[']\\'}',%s'last']}", "/" },
    };
    struct world w;
    const struct authz_ruleset *g =
        load(&w, LOGIN(RULE("audiences: [a]"))
                     OBJECT("security.istio.io", "AuthorizationPolicy", "p",
                            "rules: [{" WHEN("auth.claims[g][h]", "last") "}]"));

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        const char *at = strstr(cases[i][0], "%s");

        assert_string_equal(
            outcome(g, gs_arena_printf(&arena, AS_ANN("%.*s%s%s"), (int)(at - cases[i][0]),
                                       cases[i][0], repeat("'x',", 2 * JWT_VALUES_MAX), at + 2)),
            cases[i][1]);
    }
    world_fini(&w);
}

static void
unusable_keys_are_skipped(void **state)
{
    static const char *const keys[][2] = {
        { "", "no usable key" },
        { "{\"kty\":\"OKP\",\"crv\":\"Ed25519\",\"x\":\"AA\"}", "RSA and EC" },
        { "{\"kty\":\"RSA\",\"n\":\"AQAB\",\"e\":\"AQAB\"}", "2048" },
        { "{\"kty\":\"RSA\",\"alg\":\"ES256\"}", "does not fit" },
        { "{\"kty\":\"EC\",\"crv\":\"secp256k1\"}", "curves" },
        { "{\"kty\":\"EC\",\"crv\":\"P-256\",\"x\":\"AQ\",\"y\":\"AQ\"}", "point" },
    };
    struct gs_why why;

    (void)state;
    for (size_t i = 0; i < GS_COUNT(keys); i++) {
        if (read_keys(keys[i][0], &why) || !strstr(why.text, keys[i][1]))
            fail_msg("%s: %s", keys[i][0], why.text);
    }
    assert_null(read_keys(gs_arena_printf(&arena, "{\"kid\":\"%257s\"}", ""), &why));
    assert_non_null(strstr(why.text, "kid"));
    assert_false(gs_slice_contains(jwt_keys_text(sources->items[0].keys), "\"d\""));
}

static void
mistakes_are_reported(void **state)
{
    static const char *const mistakes[][2] = {
        { LOGIN("{ audiences: [a] }"), "GS0106 spec.jwtRules[0].issuer" },
        { LOGIN("{ issuer: a }"), "GS0229 spec.jwtRules[0].issuer" },
        { LOGIN("{ issuer: a, jwks: '{}' }"), "GS0106 spec.jwtRules[0].jwks" },
        { LOGIN("{ issuer: a, jwks: '{\"keys\":[{\"kty\":\"oct\"}]}' }"), "GS0103" },
        { LOGIN("{ issuer: a, jwksUri: 'http://a@k' }"), "GS0106 spec.jwtRules[0].jwksUri" },
        { LOGIN("{ issuer: a, jwks_uri: 'file:///k' }"), "GS0106 spec.jwtRules[0].jwks_uri" },
        { LOGIN(RULE("jwks_uri: 'http://k'")), "GS0106 spec.jwtRules[0]" },
        { LOGIN(RULE("timeout: 61s")), "GS0106 spec.jwtRules[0].timeout" },
        { LOGIN(RULE("audiences: ['']")), "GS0106 spec.jwtRules[0].audiences[0]" },
        { LOGIN(RULE("fromHeaders: [{ prefix: a }]")), "GS0105" },
        { LOGIN(RULE("outputPayloadToHeader: Content_Length")), "GS0106" },
        { LOGIN(RULE(CLAIM("x-forwarded-client-cert", "sub"))), "GS0106" },
        { USERS("'https://i*'"), "GS0142" },
        { LOGIN(RULE("audiences: [\u201ca\u201d]")), "GS0142 spec.jwtRules[0].audiences[0]" },
        { POLICY("ALLOW", WHEN("auth.claims[\u201cgroups\u201d]", "a")), "GS0142" },
        { POLICY("ALLOW", WHEN("auth.claims[]", "a")), "GS0103" },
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
        cmocka_unit_test(requests_have_their_outcome),
        cmocka_unit_test(the_cache_is_exact_and_bounded),
        cmocka_unit_test(a_request_has_few_checks),
        cmocka_unit_test(a_forged_token_is_cheap_to_refuse),
        cmocka_unit_test(a_long_cookie_is_read_once),
        cmocka_unit_test(large_genuine_tokens_keep_all_claims),
        cmocka_unit_test(unusable_keys_are_skipped),
        cmocka_unit_test(mistakes_are_reported),
    };

    return cmocka_run_group_tests(tests, set_up, tear_down);
}
