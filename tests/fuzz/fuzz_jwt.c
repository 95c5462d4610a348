/* fuzz_jwt.c - key sets, their URLs, and requests with tokens. The input has four lines: a key set,
 * a JOSE header, claims, and a text. The target encodes the second and third line as a token,
 * because the fuzzer would rarely find valid base64. The text is its signature, and is also tried
 * as a token, a query, a cookie and a URL. */
#include <gossamer/authn.h>
#include <gossamer/base/base64.h>
#include <gossamer/head.h>

#include "mesh/model/records/check_jwt.h"
#include "tests/fuzz/fuzz.h"

static const struct authn_location locations[] = {
    { AUTHN_HEADER, { "t", 1 }, { "Bearer ", 7 } },
    { AUTHN_PARAMETER, { "t", 1 }, { "", 0 } },
    { AUTHN_COOKIE, { "t", 1 }, { "", 0 } },
};
static const struct authn_output outputs[] = {
    { { "c", 1 }, (const char *const[]){ "a", "b", NULL }, "a.b" },
    { { "p", 1 } },
};
static const struct authn_rule rule = { .source = { "k", 1 },
                                        .audiences = &(const struct gs_slice){ "https://a/", 10 },
                                        .audience_count = 1,
                                        .locations = locations,
                                        .location_count = GS_COUNT(locations),
                                        .outputs = outputs,
                                        .output_count = GS_COUNT(outputs) };
static const struct authz_ruleset ruleset = { .jwt_rules =
                                                  (const struct authn_rule *const[]){ &rule },
                                              .jwt_rule_count = 1 };

static const char *
encoded(struct gs_slice bytes, struct gs_arena *a)
{
    return base64_encode(bytes, BASE64_URL, gs_arena_bytes(a, BASE64_TEXT(bytes.len))).ptr;
}

/* What a node passes on is the same set. */
static struct jwt_keys *
read_keys(struct gs_slice text, struct gs_arena *a)
{
    struct jwt_keys *keys = NULL, *again;

    if (jwt_keys_parse(text, &keys, NULL) != GS_E_OK)
        return NULL;
    text = gs_slice_str(gs_arena_printf(a, "{\"keys\":%.*s}", GS_SLICE_FMT(jwt_keys_text(keys))));
    GS_ASSERT(jwt_keys_parse(text, &again, NULL) == GS_E_OK);
    GS_ASSERT(jwt_keys_include(keys, again) && jwt_keys_include(again, keys));
    jwt_keys_unref(again);
    return keys;
}

/* The cache changes no result. Then the token counts as proven, to reach the code behind that. */
static void
try_request(struct head h, const struct jwt_sources *sources, struct gs_arena *a)
{
    const struct authn_proof proof = { h.fields[0].value.ptr + strlen("Bearer "), 1 };
    struct authn_query q = { &ruleset, &h, sources, authn_cache_new(0), 1000000, &proof };
    struct authn_result first, r;

    authn_verify(&q, &first);
    authn_verify(&q, &r);
    GS_ASSERT(r.fault == first.fault && r.count == first.count);
    q.proof_count = 1;
    authn_verify(&q, &r);
    if (r.fault == JWT_VALID && authn_edit(&ruleset, &r, &h, a)) {
        for (const struct field *f = h.fields; f < h.fields + h.count; f++)
            GS_ASSERT(f->name.len > 1 ||
                      (f->name.ptr[0] != 't' && gs_slice_find(f->value, '\n') < 0 &&
                       gs_slice_find(f->value, '\r') < 0));
    }
    authn_cache_free(q.cache);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_slice rest = gs_slice(data, size), lines[4];
    struct jwt_sources *sources = jwt_sources_new(1);
    struct field fields[] = { { GS_SLICE("t") }, { GS_SLICE("cookie") } };
    struct head h = { GS_SLICE("GET"), .fields = fields, .count = 2 };
    struct key_url url;
    struct gs_arena a;

    gs_arena_init(&a, NULL, 0, 1024);
    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        if (!gs_slice_cut(&rest, '\n', &lines[i]))
            lines[i] = GS_SLICE("");
    }
    sources->items[0] = (struct jwt_source){ GS_SLICE("k"), 1, read_keys(lines[0], &a) };
    fields[0].value = gs_slice_str(gs_arena_printf(&a, "Bearer %s.%s.%.*s", encoded(lines[1], &a),
                                                   encoded(lines[2], &a), GS_SLICE_FMT(lines[3])));
    fields[1].value = lines[3];
    h.path = gs_slice_str(gs_arena_printf(&a, "/?%.*s", GS_SLICE_FMT(lines[3])));
    try_request(h, sources, &a);
    fields[0].value = gs_slice_str(gs_arena_printf(&a, "Bearer %.*s", GS_SLICE_FMT(lines[3])));
    try_request(h, sources, &a);
    if (key_url_parse(lines[3], &url))
        GS_ASSERT(url.host[0] && url.port > 0 && gs_slice_find(url.authority, '@') < 0);
    jwt_sources_unref(sources);
    gs_arena_fini(&a);
    return 0;
}
