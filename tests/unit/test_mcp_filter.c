/* test_mcp_filter.c - what a caller gets of an MCP server's lists. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/limits/agents.h>

#include "proxy/agents/calls/mcp_list.h"
#include "tests/unit/filtered.h"

/* In these tables, an apostrophe stands for a quote. */
#define RESULT(members) "{'id':1,'result':{" members "}}"
#define TOOLS(items) RESULT("'tools':[" items "]")
#define A "{'name':'a','inputSchema':{'name':'d','tools':[{'name':'d'}]}}"
#define FIFTY "01234567890123456789012345678901234567890123456789"
#define D "{'title':'a','name':'d'}"
#define ERROR(id, why)                                                                             \
    "{'jsonrpc':'2.0','id':" id ",'error':{'code':502,'message':'gossamer: a policy restricts "    \
    "this caller, and the server`s list cannot be filtered: " why "'}}"

static char *
with_quotes(const char *text)
{
    char *copy = memcpy(gs_alloc(strlen(text) + 1), text, strlen(text) + 1);

    for (char *at = copy; *at; at++)
        *at = *at == '\'' ? '"' : *at == '`' ? '\'' : *at;
    return copy;
}

static void
lists_are_filtered_in_any_pieces(void **state)
{
    static const struct {
        struct filtered how;
        const char *sent, *got; /* NULL: it is unchanged */
    } rows[] = {
        { { 0 }, TOOLS(D "," A ", " D " ," A "," D), TOOLS(A "," A) },
        { { 0 }, TOOLS(D), TOOLS("") },
        { { 0 },
          TOOLS("{'name':'a\\u0026'},{'name':'\\u0064'},{'name':'a','Name':'d'},{},1"),
          TOOLS("{'name':'a\\u0026'}") },
        { { 0 },
          RESULT("'prompts':[" D "],'nextCursor':'d'"),
          RESULT("'prompts':[],'nextCursor':'d'") },
        { { 0 },
          RESULT("'resources':[{'name':'d','uri':'a:'},{'name':'a','uri':'d:'}]"),
          RESULT("'resources':[{'name':'d','uri':'a:'}]") },
        { { 0 },
          RESULT("'resourceTemplates':[{'uriTemplate':'d:{a}'}]"),
          RESULT("'resourceTemplates':[]") },
        { { 0 },
          RESULT("'skills':[{'uri':'a:'},{'uri':'d:'}]"),
          RESULT("'skills':[{'uri':'a:'}]") },
        { { 0 }, RESULT("'tools':[" D "],'Tools':[" D "]"), RESULT("'tools':[],'Tools':[]") },
        { { 0 }, "[" TOOLS(D) "]", "[" TOOLS("") "]" },
        { { 0 }, "{'id':1,'error':{'code':-1}}" },
        { { .is_unrestricted = true },
          RESULT("'cacheScope':'public','tools':[" D "]"),
          RESULT("'cacheScope':'private','tools':[" D "]") },
        /* lists that cannot be read */
        { { 0 }, TOOLS(D ",NaN"), ERROR("7", "it is not valid JSON") },
        { { 0 }, TOOLS(A) TOOLS(D), ERROR("7", "it is not valid JSON") },
        { { 0 }, RESULT("'t\\u006fols':[" D "]"), ERROR("7", "a key has an escape") },
        { { .is_unrestricted = true }, TOOLS(D ",NaN") },
        { { .is_compressed = true }, "\x1f\x8b\n\n\x08", ERROR("7", "it is compressed") },
        { { .is_compressed = true, .has_events = true },
          "\x1f\x8b\n\n\x08",
          "data: " ERROR("7", "it is compressed") "\n\n" },
        { { .is_compressed = true, .is_unrestricted = true }, "\x1f\x8b" },
        /* events */
        { { .has_events = true },
          "id: 1\ndata:\n\n: ping\nevent: message\ndata: " TOOLS(D) "\nid: 2\n\n",
          "id: 1\ndata:\n\n: ping\nevent: message\nid: 2\ndata: " TOOLS("") "\n\n" },
        { { .has_events = true },
          "data: {'result':\r\ndata:{'tools':\rdata:[" D "]}}\r\rdata: {}\r\n\r\n",
          "data: {'result': {'tools': []}}\n\ndata: {}\r\n\r\n" },
        { { .has_events = true },
          "\xef\xbb\xbf"
          "data:" TOOLS(D),
          "data: " TOOLS("") "\n\n" },
        /* the stream of a GET */
        { { .is_get = true, .has_events = true },
          "data:{'id':'" FIFTY FIFTY FIFTY,
          "data: " ERROR("null", "it is not valid JSON") "\n\n" },
        { { .is_get = true, .has_events = true },
          "data: /messages\n\ndata: hello\n\ndata: " RESULT(
              "'capabilities':{'tools':{}},'cacheScope':'public'") "\n\n" },
        { { .is_get = true, .has_events = true },
          "data:" TOOLS(D) "\n\ndata:" TOOLS(D ",") "\n\n",
          "data: " TOOLS("") "\n\ndata: " ERROR("1", "it is not valid JSON") "\n\n" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        char *sent = with_quotes(rows[i].sent), *wanted = with_quotes(rows[i].got ?: rows[i].sent);

        for (size_t piece = 1; piece <= strlen(sent); piece++) {
            struct filtered f = rows[i].how;

            filtered_run(&f, gs_slice_str(sent), piece);
            assert_string_equal(gs_buf_cstr(&f.got), wanted);
            assert_int_equal(f.unreadable,
                             strstr(wanted, "502") || strstr(sent, "NaN") || f.is_compressed);
            gs_buf_fini(&f.got);
        }
        gs_free(sent);
        gs_free(wanted);
    }
}

/* An event with so many items, and then one with a short list. */
static struct filtered
run_large(struct filtered f, const char *key, size_t items, int item_bytes)
{
    struct gs_buf body = { .max = 4 * MCP_LIST_BYTES_MAX };

    (void)gs_buf_printf(&body, "data: {\"id\":1,\"result\":{\"%s\":[", key);
    for (size_t i = 0; i < items; i++)
        (void)gs_buf_printf(&body, "%s{\"name\":\"d\",\"a\":\"%*s\"}", i > 0 ? "," : "", item_bytes,
                            "");
    (void)gs_buf_put_str(&body, "]}}\n\ndata: {\"result\":{\"tools\":[{\"name\":\"a\"}]}}\n\n");
    f.has_events = true;
    filtered_run(&f, gs_buf_slice(&body), 65536);
    assert_in_range(f.most_charged, 0, MCP_LIST_BYTES_MAX + 4096);
    assert_true(f.unreadable > 0 || f.hidden > 0 || f.got.len == body.len);
    assert_true(f.header_bytes > 0 ||
                gs_slice_ends(gs_buf_slice(&f.got), GS_SLICE("\"a\"}]}}\n\n")));
    assert_true(f.unreadable == 0 || f.is_unrestricted ||
                !gs_slice_contains(gs_buf_slice(&f.got), "\"d\""));
    gs_buf_fini(&body);
    gs_buf_fini(&f.got);
    return f;
}

static void
memory_and_work_are_limited(void **state)
{
    const struct filtered get = { .is_get = true }, post = { 0 };

    (void)state;
    assert_int_equal(run_large(post, "tools", 3, 1 << 20).hidden, 3);
    assert_int_equal(run_large(post, "tools", 5, 1 << 20).unreadable, 1);
    assert_int_equal(run_large(get, "tools", 5, 1 << 20).unreadable, 1);
    assert_int_equal(run_large(get, "content", 5, 1 << 20).unreadable, 0);
    assert_int_equal(
        run_large((struct filtered){ .is_unrestricted = true }, "tools", 5, 1 << 20).unreadable, 1);
    assert_int_equal(run_large(post, "tools", MCP_LIST_ITEMS_MAX, 0).hidden, MCP_LIST_ITEMS_MAX);
    assert_int_equal(run_large(post, "tools", MCP_LIST_ITEMS_MAX + 1, 0).unreadable, 1);
    assert_int_equal(run_large((struct filtered){ .header_bytes = 60000 }, "tools", 1000, 0).hidden,
                     0);
}

static bool
allows_named(struct mcp_list *l, const struct mcp_call *c)
{
    (void)l;
    return !c->model_unreadable;
}

/* A list that does not fit into the buffer must not pass in part. */
static void
a_model_needs_one_name_and_its_list_needs_room(void **state)
{
    char *sent = with_quotes("{'data':[{'id':'a'},{},{'id':'a','ID':'b'},{'id':''},{'id':1}]}");

    (void)state;
    for (size_t room = 10; room <= 100; room += 90) {
        struct gs_buf out = { .max = room };
        struct mcp_list l = { allows_named, &out, .of_models = true };

        mcp_list_filter(&l, gs_slice_str(sent));
        assert_string_equal(l.flaw ?: gs_buf_cstr(&out),
                            room == 10 ? "it is too large" : "{\"data\":[{\"id\":\"a\"}]}");
        gs_buf_fini(&out);
    }
    gs_free(sent);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lists_are_filtered_in_any_pieces),
        cmocka_unit_test(memory_and_work_are_limited),
        cmocka_unit_test(a_model_needs_one_name_and_its_list_needs_room),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
