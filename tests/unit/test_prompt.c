/* test_prompt.c - how the node asks for the usage in the body of a request, and reads its model. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include <gossamer/base/rng.h>
#include <gossamer/limits/access.h>
#include <gossamer/limits/agents.h>
#include <gossamer/limits/requests.h>
#include <gossamer/snapshot.h>

#include "proxy/agents/providers/model_names.h"
#include "proxy/agents/read/form_read.h"
#include "proxy/agents/read/mcp_read.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/agents/read/prompt_read.h"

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
        struct prompt_facts f = prompt_read(json_of(rows[i][0], body), NULL);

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
        struct prompt_facts f = prompt_read(json_of(rows[i], body), NULL);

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
    struct prompt_facts f = prompt_read(body, NULL);
    struct named_model m = model_read(&h, &f, arena);

    return m.unreadable ? "unreadable" : m.name.ptr ?: "none";
}

/* A name that is cut to the limit might be that of an allowed model. */
static void
a_long_name_is_not_cut(void **state)
{
    static const int lengths[] = { MODEL_NAME_MAX, MODEL_NAME_MAX + 1, 3 * MODEL_NAME_MAX + 1,
                                   PATH_READ_MAX };
    char path[PATH_READ_MAX + 32];
    struct gs_arena arena;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 1024);
    for (size_t i = 0; i < GS_COUNT(lengths); i++) {
        (void)snprintf(path, sizeof(path), "/model/%0*d/converse", lengths[i], 0);
        assert_int_equal(strcmp(model_of(path, "{}", &arena), "unreadable") == 0, i > 0);
    }
    gs_arena_fini(&arena);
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
        { "/v1/chat/completions", "{'model':'a '}", "unreadable" },
        { "/v1/chat/completions", "{'model':'models/'}", "unreadable" },
        { "/model/a%0A/converse", "{}", "unreadable" },
        { "/model/%C3%A9/converse", "{}", "unreadable" },
        { "/openai/deployments/a/chat/completions", "{'model':'b'}", "unreadable" },
        { "/v1beta/models/a:x/../b:generateContent", "{}", "unreadable" },
        { "/v1/models%2Fb:generateContent", "{'model':'a'}", "unreadable" },
        { "/v1/Deployments/b/chat/completions", "{'model':'a'}", "unreadable" },
        { "/v1/deployments//b/chat/completions", "{'model':'a'}", "unreadable" },
        { "/v1/tunedModels/b:generateContent", "{'model':'a'}", "unreadable" },
        { "/v1/batches", "{'model':'a'}", "unreadable" },
        { "/v1/batches/", "{'model':'a'}", "unreadable" },
        { "/v1%2Fbatches", "{'model':'a'}", "unreadable" },
        { "/API%2F/./copy/", "{'model':'a'}", "unreadable" },
        { "/load_lora_adapter", "{'model':'a'}", "unreadable" },
        { "/v1/chat/completions", "{'model':'a','lora_path':'b'}", "unreadable" },
        { "/update_weights_from_ipc", "{'model':'a'}", "unreadable" },
        { "/sg/update_weights_from_disk", "{'model':'a'}", "unreadable" },
        { "/api/create", "{'model':'a','from':'b'}", "unreadable" },
        { "/api/copy", "{'model':'a','source':'b','destination':'a'}", "unreadable" },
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

static struct gs_buf sent;

static void
note_data(struct side *to, struct gs_slice bytes)
{
    (void)to;
    (void)gs_buf_put_slice(&sent, bytes);
}

static void
note_trailers(struct side *to, struct head *t)
{
    (void)t;
    note_data(to, GS_SLICE("|trailers"));
}

static void
note_reset(struct side *to, enum reason why)
{
    (void)why;
    note_data(to, GS_SLICE("|reset"));
}

/* The body stops inside a name, which the node holds. That name must never leave unmapped. */
static void
a_renamed_body_may_end_with_trailers_or_a_reset(void **state)
{
    static const struct side_ops ops = { .data = note_data,
                                         .trailers = note_trailers,
                                         .reset = note_reset };
    const struct origin target = { .models = GS_SLICE("a\0b\0") };
    struct side upstream = { &ops };
    struct gs_arena arena;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 1024);
    for (int resets = 0; resets < 2; resets++) {
        struct head h = { .path = GS_SLICE("/completions"), .framing = FRAMING_CHUNKED };
        struct side *s = model_names_wrap(model_names_new(&target, &h, &arena), &upstream);

        gs_buf_init(&sent, 100);
        side_data(s, GS_SLICE("{\"model\":\"a"));
        if (resets)
            side_reset(s, REASON_CLIENT_LEFT);
        else
            side_trailers(s, &(struct head){ .count = 0 });
        assert_string_equal(gs_buf_cstr(&sent),
                            resets ? "{\"model\":\"|reset" : "{\"model\":\"\1|trailers");
        gs_buf_fini(&sent);
    }
    gs_arena_fini(&arena);
}

static void
a_charset_may_have_quotes(void **state)
{
    struct field type = { GS_SLICE("content-type"), GS_SLICE("text/json; charset=\"UTF-8\"") };
    struct head h = { .framing = FRAMING_CHUNKED, .fields = &type, .count = 1 };

    (void)state;
    assert_true(model_names_can_read(&h));
    type.value = GS_SLICE("text/json; charset=\"utf-7\"");
    assert_false(model_names_can_read(&h));
}

static void
very_many_or_long_keys_are_unreadable(void **state)
{
    static char text[8 * PROMPT_MEMBERS_MAX];

    (void)state;
    for (int over = 0; over <= 1; over++) {
        char *end = stpcpy(text, "{");

        for (int i = 0; i < PROMPT_MEMBERS_MAX + over; i++)
            end = stpcpy(end, "\"a\":1,");
        end[-1] = '}';
        assert_int_equal(prompt_read(gs_slice_str(text), NULL).is_readable, !over);
        (void)snprintf(text, sizeof(text), "{\"%0*d\":1}", PROMPT_KEY_BYTES_MAX + over, 0);
        assert_int_equal(prompt_read(gs_slice_str(text), NULL).is_readable, !over);
    }
}

/* Returns whether the text is readable. */
static bool
compare_with_outline(struct gs_slice text, size_t step_bytes)
{
    struct field none[1];
    const struct head h = { .framing = FRAMING_CHUNKED, .fields = none };
    GS_BUF_LOCAL(outer, 4096);
    GS_BUF_LOCAL(inner, 4096);
    GS_ARENA_LOCAL(arena, 1024);
    struct json_outline o = { text, { &outer, &inner } };
    struct prompt_facts plain = prompt_read(text, NULL), fast;

    for (size_t before = 0; !json_outline_advance(&o, step_bytes); before = o.at)
        assert_true(o.at - before <= step_bytes + 16 || !plain.is_readable);
    fast = prompt_read(text, &o);
    assert_int_equal(fast.is_readable, plain.is_readable);
    assert_true(gs_slice_eq(fast.model_json, plain.model_json) &&
                gs_slice_eq(fast.user_json, plain.user_json));
    assert_true(gs_slice_eq(mcp_read(&h, text, &o, &arena).values[MCP_NAME],
                            mcp_read(&h, text, NULL, &arena).values[MCP_NAME]));
    assert_true(!plain.is_readable || outer.len > 0);
    return plain.is_readable;
}

static void
an_outline_changes_no_result(void **state)
{
    static const char parts[] = "[ -1.5e3,true,null,{ },[],{\"k\\n\" : \"\\u00e9é😀\\\\\"}]";
    static const char changes[] = "\"\\{}[],: 1u\n\xf0\x80";
    char text[2000], *end;
    struct gs_rng rng;

    (void)state;
    gs_rng_init(&rng, 1);
    for (unsigned i = 0; i < 20000; i++) {
        uint32_t len = (uint32_t)snprintf(
            text, sizeof(text),
            "{\"params\":{\"a\":[%s,\"%0250d\"],\"name\":\"n\"},\"method\":\"tools/call\","
            "\"metadata\":{\"b\":\"%0256d\",\"c\":%s,\"user_id\":\"u\"},\"model\":\"m\"}",
            parts, 0, 0, parts);

        if (i % 8 > 1)
            text[gs_rng_below(&rng, len)] = changes[gs_rng_below(&rng, sizeof(changes) - 1)];
        len = i % 8 == 1 ? 1 + gs_rng_below(&rng, len) : len;
        assert_true(compare_with_outline(gs_slice(text, len), 1 + gs_rng_below(&rng, 40)) ||
                    i % 8 > 0);
    }
    for (size_t depth = MCP_DEPTH_MAX - 1; depth <= MCP_DEPTH_MAX; depth++) {
        end = stpcpy(text, "{\"a\":");
        memset(end, '[', depth);
        memset(end + depth, ']', depth);
        (void)stpcpy(end + 2 * depth, "}");
        assert_int_equal(compare_with_outline(gs_slice_str(text), 7), depth < MCP_DEPTH_MAX);
    }
}

static void
a_request_shows_which_rates_it_needs(void **state)
{
    static const struct {
        const char *body, *tier;
        unsigned extras;
    } rows[] = {
        { "{'service_tier':'auto','modalities':['text'],'speed':1.5}", "", 0 },
        { "{'service_tier':'priority','serviceTier':'flex'}", "priority", 0 },
        { "{'serviceTier':{'type':'priority'}}", "priority", 0 },
        { "{'speed':'fast','service_tier':'standard_only'}", "fast", 0 },
        { "{'service_tier':'\\u0070riority'}", "other", 0 },
        { "{'modalities':['text','audio']}", "", 1U << EXTRA_AUDIO_OUTPUT },
        { "{'generationConfig':{'responseModalities':['IMAGE']}}", "", 1U << EXTRA_IMAGE_OUTPUT },
        { "{'messages':[{'content':[{'type': 'input_audio'}]}]}", "", 1U << EXTRA_AUDIO_INPUT },
        { "{'contents':[{'inlineData':{'mimeType':'audio/wav'}}]}", "", 1U << EXTRA_AUDIO_INPUT },
        { "{'tools':[{}],'contents':[{'parts':[{'text':'a\\\\'},{'file_data':{'mime_type' : "
          "'audio/wav'}}]}]}",
          "", 1U << EXTRA_AUDIO_INPUT },
        { "{'response':{'input':[{'content':[{'type':'input_audio'}]}]}}", "",
          1U << EXTRA_AUDIO_INPUT },
        { "{'realtimeInput':{'audio':{'mimeType':'audio/pcm'}}}", "", 1U << EXTRA_AUDIO_INPUT },
        { "{'messages':[{'content':[{'input':{'content':{'mimeType':'audio/wav'}}}]}]}", "", 0 },
        { "{'contents':[{'parts':[{'functionResponse':{'response':{'mime_type':'audio/wav'}}}]}]}",
          "", 0 },
        { "{'contents':[{'parts':[{'functionCall':{'args':{'type':'input_audio'}}}]}]}", "", 0 },
        { "{'input':'write \\'type\\': \\'input_audio\\'','tools':[{'enum':['audio/wav']}]}", "",
          0 },
    };
    char text[200];

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct prompt_rates r = prompt_read_rates(json_of(rows[i].body, text), NULL);

        if (strcmp(r.tier.text, rows[i].tier) != 0 || r.extras != rows[i].extras)
            fail_msg("%s", rows[i].body);
    }
}

static void
a_form_names_its_model(void **state)
{
#define PART(name, value)                                                                          \
    "--b\r\nContent-Disposition: form-data; name=" name "\r\n\r\n" value "\r\n"
    static const char *const rows[][2] = {
        { PART("\"image\"; filename=\"a\"", "\1\2\n--bb\n") PART("\"model\"", "m") "--b--", "m" },
        { PART("model", "m") PART("\"model\"", "m"), "m" },
        { PART("model", "dear") PART("\"model\"", "cheap"), "" },
        { PART("\"mod\\el\"", "dear") PART("\"model\"", "cheap"), "" },
        { PART("\"prompt\"", "Content-Disposition: form-data; name=\"model\"\r\n\r\nm"), "" },
        { PART("\"model\"", ""), "" },
    };
    struct form f;

    (void)state;
    assert_false(form_read_init(&f, GS_SLICE("application/json; boundary=b")));
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        size_t len = strlen(rows[i][0]);

        for (size_t piece = 1; piece <= len; piece++) {
            assert_true(form_read_init(&f, GS_SLICE("multipart/form-data; boundary=\"b\"")));
            for (size_t at = 0; at < len; at += piece)
                form_read_feed(&f, gs_slice(rows[i][0] + at, GS_MIN(piece, len - at)));
            assert_string_equal(form_read_model(&f), rows[i][1]);
        }
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stream_gets_the_field_once),
        cmocka_unit_test(a_model_is_read_only_if_all_servers_agree),
        cmocka_unit_test(very_many_or_long_keys_are_unreadable),
        cmocka_unit_test(an_outline_changes_no_result),
        cmocka_unit_test(a_long_name_is_not_cut),
        cmocka_unit_test(a_request_shows_which_rates_it_needs),
        cmocka_unit_test(a_form_names_its_model),
        cmocka_unit_test(a_renamed_body_may_end_with_trailers_or_a_reset),
        cmocka_unit_test(a_charset_may_have_quotes),
        cmocka_unit_test(what_servers_read_differently_is_unreadable),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
