/* test_mcp_read.c - what the node reads from an MCP request, and what policies make of that. */
#include "tests/unit/messages.h"

#include <gossamer/authz.h>

#include "proxy/agents/read/mcp_read.h"

/* In these tables, an apostrophe stands for a quote. */
#define CALL(params) "{'id':7,'method':'tools/call','params':{" params "}}"
#define WITH(arguments) CALL("'name':'a','arguments':" arguments)
#define POST "POST / accept:text/event-stream"

static struct gs_arena arena;

static struct mcp_call
read_call(const char *request, const char *json, struct head *h, struct field fields[8])
{
    size_t len = strlen(json);
    char *body = gs_arena_bytes(&arena, len + 1);

    for (size_t i = 0; i < len; i++)
        body[i] = json[i] == '\'' ? '"' : json[i];
    read_message(request, h, fields);
    h->length = len;
    h->upgrade = head_value(h, GS_SLICE("upgrade"));
    return mcp_read(h, gs_slice(body, len), NULL, &arena);
}

static void
requests_are_read(void **state)
{
    static const struct {
        const char *body, *found, *id, *request;
    } rows[] = {
        { CALL("'name':'a'"), "MCP tools/call a", "7" },
        { " {'params' : {'arguments':{'name':'b'},'name':'a\\/b'},\r\n\t'method':'tools\\/call',"
          "'id':'x\\n'} ",
          "MCP tools/call a/b", "\"x\\n\"" },
        { WITH("[1,-0.5e+3,true,false,null,{},[],'\\ud83d\\\\','\xc3\xa9',{'Name':1,'\\u0061':2}]"),
          "MCP tools/call a", "7" },
        { "{'id':-1,'method':'prompts/get','params':{'name':'p'}}", "MCP prompts/get p", "-1" },
        { "{'method':'resources/read','params':{'name':'n','uri':'file:///a?key'}}",
          "MCP resources/read file:///a", "" },
        { "{'id':null,'method':'ping','params':{'name':'a'}}", "MCP ping", "" },
        { "{'id':7,'result':{'method':'tools/call'}}", "", "" },
        { "", "", "", "GET /" },
        { CALL("'name':'a'"), "MCP tools/call a", "", "POST / accept:*/*" },
        /* headers */
        { CALL("'name':'a'"), "MCP tools/call a", "7",
          POST " mcp-name:a Mcp-Name:=?base64?YQ==?= mcp-method:tools/call "
               "content-type:Application/JSON;charset=utf-8" },
        { "{'method':'tasks/get'}", "MCP tasks/get", "", POST " mcp-name:1" },
        { CALL("'name':'a'"), "contradicts", "7", POST " mcp-name:a mcp_name:b" },
        { CALL("'name':'a'"), "contradicts", "7", POST " mcp-name:=?base64?Yg==?=" },
        { CALL("'name':'=?base64?Yg==?='"), "contradicts", "7", POST " mcp-name:=?base64?Yg==?=" },
        { CALL("'name':'a'"), "contradicts", "7", POST " mcp-method:ping" },
        { "", "contradicts", "", POST " mcp-name:a" },
        { CALL("'name':'a'"), "compressed", "", POST " content-encoding:gzip" },
        { CALL("'name':'a'"), "compressed", "", POST " content_encoding:gzip" },
        { CALL("'name':'a'"), "UTF-8", "", POST " content-type:application/json;charset=utf-7" },
        { CALL("'name':'a'"), "content type", "",
          POST " content-type:text/xml;a=application/json" },
        { "", "another protocol", "", "GET / upgrade:websocket" },
        { "", "another protocol", "", "CONNECT /" },
        /* keys and values */
        { "[" CALL("'name':'a'") "]", "a batch", "" },
        { CALL("'name':'a','name':'b'"), "twice", "7" },
        { CALL("'name':'a','nAme':'b'"), "twice", "7" },
        { "{'method':'ping','method':'ping','id':7}", "twice", "7" },
        { "{'method':'ping','params':{},'params':{}}", "twice", "" },
        { "{'Method':'ping'}", "upper case", "" },
        { "{'method':'resources/read','params':{'uri':'a','URI':'b'}}", "twice", "" },
        { "{'method':'Tools/call','params':{'name':'a'}}", "upper case", "" },
        { CALL("'name':'a','n\\u0061me':'b'"), "a key has", "7" },
        { "{'method':'ping','param\xc5\xbf':{}}", "a key has", "" },
        { CALL("'name':'\\u0061'"), "has an escape", "7" },
        { CALL("'name':'a\\\\/'"), "has an escape", "7" },
        { "{'method':'tools\\u002fcall'}", "has an escape", "" },
        { CALL("'name':' a'"), "blank", "7" },
        { CALL("'name':['a']"), "no string", "7" },
        { CALL(""), "missing", "7" },
        { "{'method':['tools/call']}", "no string", "" },
        { "{'method':'tools/call','params':['a']}", "missing", "" },
        /* syntax */
        { CALL("'name':'a'") "{}", "not one", "7" },
        { "\xef\xbb\xbf{}", "not one", "" },
        { "{'method':'ping','id':12", "not one", "" },
        { "'a'", "not one", "" },
        { " ", "not one", "" },
        { WITH("[1,]"), "not one", "7" },
        { WITH("{a:1}"), "not one", "7" },
        { WITH("{'a':1,}"), "not one", "7" },
        { WITH("{'a' 1}"), "not one", "7" },
        { WITH("01"), "not one", "7" },
        { WITH("1."), "not one", "7" },
        { WITH("NaN"), "not one", "7" },
        { WITH("/**/1"), "not one", "7" },
        { WITH("'\\x'"), "not one", "7" },
        { WITH("'\\u00','':''"), "not one", "7" },
        { WITH("'\n'"), "not one", "7" },
        { WITH("'\xc0\xa2'"), "not one", "7" },
        { WITH("'\xe2'"), "not one", "7" },
        { WITH("'a long text \xc0\xa2 with a bad byte'"), "not one", "7" },
        { WITH("'a long text \xc3\xa9 with a good one'"), "MCP tools/call a", "7" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct field fields[8];
        struct head h;
        struct mcp_call c = read_call(rows[i].request ?: POST, rows[i].body, &h, fields);
        char text[200] = "";

        mcp_read_describe(&c, text, sizeof(text));
        if (!gs_slice_eq(c.id, gs_slice_str(rows[i].id)) ||
            (c.unreadable ? !rows[i].found[0] || !strstr(c.unreadable, rows[i].found)
                          : strcmp(text[0] ? text + 2 : "", rows[i].found) != 0))
            fail_msg("%s%s, id %.*s", rows[i].body, text, GS_SLICE_FMT(c.id));
    }
}

/* Go writes \u0026 for "&", and Python escapes all that is not ASCII. */
static void
escapes_of_encoders_are_decoded(void **state)
{
    static const char *const rows[][2] = {
        { CALL("'name':'a?b\\u0026c\\u003C\\''"), "a?b&c<\"" },
        { CALL("'name':'\\u00e9\\u20ac\\ud83d\\ude00'"), "\xc3\xa9\xe2\x82\xac\xf0\x9f\x98\x80" },
        { CALL("'name':'a\\u0000'") },
        { CALL("'name':'a\\tb'") },
        { CALL("'name':'\\u0020a'") },
        { CALL("'name':'\\ud83d'") },
        { CALL("'name':'\\ude00\\ud83d'") },
        { CALL("'name':'\\ud83d\\u0026'") },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct field fields[8];
        struct head h;
        struct mcp_call c = read_call(POST, rows[i][0], &h, fields);

        if (rows[i][1] ? !gs_slice_eq(c.values[MCP_NAME], gs_slice_str(rows[i][1])) : !c.unreadable)
            fail_msg("%s", rows[i][0]);
    }
}

static void
sizes_are_limited(void **state)
{
    char open[MCP_DEPTH_MAX] = "", close[MCP_DEPTH_MAX] = "";
    struct field fields[8];
    struct head h;

    (void)state;
    memset(open, '[', sizeof(open) - 1);
    memset(close, ']', sizeof(close) - 1);
    for (int over = 0; over < 2; over++) {
        const char *deep = gs_arena_printf(&arena, WITH("%s%s"), open + 1 - over, close + 1 - over);
        const char *name =
            gs_arena_printf(&arena, CALL("'name':'%0*d'"), MCP_NAME_BYTES_MAX + over, 0);
        const char *id =
            gs_arena_printf(&arena, "{'method':'a','id':'%0*d'}", MCP_ID_BYTES_MAX - 2 + over, 0);

        assert_int_equal(read_call(POST, deep, &h, fields).unreadable != NULL, over);
        assert_int_equal(read_call(POST, name, &h, fields).unreadable != NULL, over);
        assert_int_equal(read_call(POST, id, &h, fields).id.len == 0, over);
    }
}

#define POLICY(spec)                                                                               \
    OBJECT("security.istio.io", "AuthorizationPolicy", "a",                                        \
           "targetRefs: [{ kind: Service, name: web }], " spec)
#define IS(key, values) "{ key: 'request.headers[" key "]', " values " }"
#define LIMIT(match) RATE_LIMIT("host: web, limits: [{ requests: 1, match: [{ " match " }] }]")

/* One letter for each request: y if it is denied or counted. */
static void
conditions_see_the_body(void **state)
{
    static const char *const requests[][2] = {
        { POST, CALL("'name':'a'") },
        { POST, CALL("'name':'b'") },
        { POST, "{'method':'initialize'}" },
        { "GET /", "" },
        { POST, "[]" },
        { POST " mcp-name:a", CALL("'name':'b'") },
        { POST " mcp-name:a", "{'method':'ping'}" },
    };
    static const char *const rows[][2] = {
        { POLICY("action: DENY, rules: [{ when: [" IS("Mcp-Name", "values: [a]") "] }]"),
          "y---yy-" },
        { POLICY("action: DENY, rules: [{ when: [" IS("mcp-method", "values: [tools/call]") "," IS(
              "mcp-name", "notValues: [a]") "] }]"),
          "-y--yy-" },
        { POLICY("rules: [{ when: [" IS("mcp-name", "values: [a]") "] }]"), "-yyyyyy" },
        { POLICY("rules: [{ when: [" IS("mcp-name", "values: [a]") "] }, { when: [" IS(
              "mcp-name", "notValues: ['*']") "] }]"),
          "-y--yy-" },
        { LIMIT("headers: { mcp-name: { exact: a } }"), "y---yy-" },
        { LIMIT("headers: { mcp-method: { prefix: tools/ } }"), "yy--yy-" },
        { LIMIT("withoutHeaders: { mcp-name: { exact: a } }"), "-yyyyyy" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        char got[GS_COUNT(requests) + 1] = "";
        const struct authz_ruleset *g;
        const struct virtual_host *v;
        struct world w;

        world_init(&w);
        set_web(&w);
        (void)model_flush(w.model, 0);
        (void)put_text(&w, rows[i][0], (struct deed){ 0 });
        (void)model_flush(w.model, 0);
        g = find_service(&w, "web", 80)->endpoints[0].ruleset;
        v = find_target(&w, "web", 80).vhost;
        assert_true(g ? g->reads_body : v->reads_body);
        for (size_t k = 0; k < GS_COUNT(requests); k++) {
            struct field fields[8];
            struct head h;
            struct mcp_call c = read_call(requests[k][0], requests[k][1], &h, fields);
            struct authz_source from = { GS_SLICE("spiffe://td/ns/ai/sa/bot") };

            h.mcp = &c;
            got[k] = (g ? authz_decide(g, &from, GS_SLICE("td"), &h).enforced.result == AUTHZ_DENIED
                        : rate_applies(v->limits, &(struct caller){ .name = "" }, NULL, &h))
                         ? 'y'
                         : '-';
        }
        assert_string_equal(got, rows[i][1]);
        world_fini(&w);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(requests_are_read),
        cmocka_unit_test(escapes_of_encoders_are_decoded),
        cmocka_unit_test(sizes_are_limited),
        cmocka_unit_test(conditions_see_the_body),
    };
    int failed;

    gs_arena_init(&arena, NULL, 0, 4096);
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    gs_arena_fini(&arena);
    return failed;
}
