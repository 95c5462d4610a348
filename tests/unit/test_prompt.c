/* test_prompt.c - how the node asks for the usage in the body of a request. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "proxy/agents/model_read.h"
#include "proxy/agents/prompt.h"

#define ASKED "'include_usage':true"

/* These tables have ' for ". */
static struct gs_slice
json_of(const char *text, char out[static 200])
{
    size_t len = 0;

    for (; text[len]; len++)
        out[len] = text[len] == '\'' ? '"' : text[len];
    out[len] = '\0';
    return gs_slice(out, len);
}

static void
a_stream_gets_the_field_once(void **state)
{
    static const char *const rows[][2] = {
        { "{'stream':true}", "{'stream':true,'stream_options':{" ASKED "}}" },
        { "{'stream_options': null, 'stream': true}",
          "{'stream_options': {" ASKED "}, 'stream': true}" },
        { "{'stream':true,'stream_options':{ }}", "{'stream':true,'stream_options':{" ASKED " }}" },
        { "{'stream':true,'stream_options':{'a':1}}",
          "{'stream':true,'stream_options':{" ASKED ",'a':1}}" },
        { "{'stream':true,'stream_options':{'include_usage':false}}",
          "{'stream':true,'stream_options':{" ASKED "}}" },
        { "{'stream':true,'stream_options':{'include_usage':null}}",
          "{'stream':true,'stream_options':{" ASKED "}}" },
        { "{'stream':true,'stream_options':{" ASKED "}}" },
        { "{'stream':false,'stream_options':{}}" },
        { "{'tools':[{'stream':true}],'streams':true,'':1}" },
    };
    char body[200], wanted[200], got[300];

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct prompt_facts f = prompt_read(json_of(rows[i][0], body));

        assert_true(f.is_readable && !f.is_background);
        (void)snprintf(got, sizeof(got), "%.*s%.*s%s", (int)f.at, body, GS_SLICE_FMT(f.asked),
                       body + f.at + f.unasked.len);
        assert_string_equal(got, json_of(rows[i][1] ?: rows[i][0], wanted).ptr);
    }
}

static void
what_servers_read_differently_is_unreadable(void **state)
{
    static const char *const rows[] = {
        "",
        "[]",
        "{'stream':true",
        "{'stream':true}{}",
        "{'stream':false,'stream':true}",
        "{'Stream':true}",
        "{'str\\u0065am':true}",
        "{'\xc5\xbftream':true}",
        "{'stream':'true'}",
        "{'background':1}",
        "{'streamOptions':{}}",
        "{'stream_options':[]}",
        "{'stream_options':{" ASKED ",'include_usage':false}}",
        "{'text':'12345678\xff'}",
    };
    char body[200];

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct prompt_facts f = prompt_read(json_of(rows[i], body));

        assert_true(!f.is_readable && f.asked.len == 0);
    }
}

/* A body of "-" stands for a WebSocket, and NULL for a GET. */
static const char *
model_of(const char *path, const char *json, struct gs_arena *arena)
{
    bool has_body = json && json[0] != '-';
    char text[200];
    struct gs_slice body = json_of(has_body ? json : "", text);
    struct head h = { .method = gs_slice_str(has_body ? "POST" : "GET"),
                      .path = gs_slice_str(path),
                      .upgrade = gs_slice_str(json && !has_body ? "websocket" : NULL),
                      .length = body.len };
    struct prompt_facts f = prompt_read(body);
    struct named_model m = model_read(&h, &f, arena);

    return m.unreadable ? "unreadable" : m.name.ptr ?: "none";
}

static void
a_model_is_read_only_if_all_servers_agree(void **state)
{
    static const char *const rows[][3] = {
        { "/v1/chat/completions", "{'messages':[{'model':'b'}],'model':'a/b'}", "a/b" },
        { "/v1beta/models/a-1.5:streamGenerateContent?alt=sse", "{}", "a-1.5" },
        { "/v1beta/models/a:embedContent", "{'model':'models/a'}", "a" },
        { "/model/us.a%3A0/converse", "{}", "us.a:0" },
        { "/openai/deployments/a/chat/completions?api-version=1", "{'model':'a'}", "a" },
        { "/v1/realtime?model=a", "-", "a" },
        { "/v1/messages/count_tokens", "{'model':'a'}", "a" },
        { "/v1/models/a", NULL, "a" },
        { "/v1/files/a", NULL, "none" },
        { "/v1/messages", "{'model':'a,b'}", "unreadable" },
        { "/v1/messages", "{'model':'a','fallbacks':[],'tools':[{'name':'model'}]}", "a" },
        { "/v1/messages", "{'model':'a','context_window_fallbacks':[{'a':['b']}]}", "unreadable" },
        { "/v1/messages", "{'model':'a','extra_body':{'model':'b'}}", "unreadable" },
        { "/v1/messages", "{'model':'a','tools':[{'type':'\\u0061dvisor_20260301'}]}",
          "unreadable" },
        { "/v1/responses/resp_1/cancel", "{}", "none" },
        { "/v1/chat/completions", "{}", "unreadable" },
        { "/v1/chat/completions?model=a", "{}", "unreadable" },
        { "/v1/chat/completions?%6dodel=b", "{'model':'a'}", "unreadable" },
        { "/v1/chat/completions", "{'model':'a','model':'b'}", "unreadable" },
        { "/v1/chat/completions", "{'model':'a','Model':'b'}", "unreadable" },
        { "/v1/chat/completions", "{'model':'a','models':['b']}", "unreadable" },
        { "/v1/chat/completions", "{'model':'\\u0061'}", "unreadable" },
        { "/v1/chat/completions", "{'model':['a']}", "unreadable" },
        { "/openai/deployments/a/chat/completions", "{'model':'b'}", "unreadable" },
        { "/v1beta/models/a:x/../b:generateContent", "{}", "unreadable" },
        { "/v1/models%2Fb:generateContent", "{'model':'a'}", "unreadable" },
        { "/v1/Deployments/b/chat/completions", "{'model':'a'}", "unreadable" },
        { "/v1/deployments//b/chat/completions", "{'model':'a'}", "unreadable" },
        { "/v1/tunedModels/b:generateContent", "{'model':'a'}", "unreadable" },
        { "/v1/batches", "{'model':'a'}", "unreadable" },
        { "/v1/responses?model=a", "-", "unreadable" },
        { "/v1/realtime?model=a&model=b", "-", "unreadable" },
    };
    struct gs_arena arena;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 1024);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const char *got = model_of(rows[i][0], rows[i][1], &arena);

        if (strcmp(got, rows[i][2]) != 0)
            fail_msg("%s %s: %s", rows[i][0], rows[i][1] ?: "", got);
    }
    gs_arena_fini(&arena);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stream_gets_the_field_once),
        cmocka_unit_test(a_model_is_read_only_if_all_servers_agree),
        cmocka_unit_test(what_servers_read_differently_is_unreadable),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
