/* test_tokens.c - usage and events in responses of language models, in pieces of all sizes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/rng.h>
#include <gossamer/base/check.h>

#include "proxy/agents/read/estimate.h"
#include "proxy/agents/read/tokens.h"

static const struct row {
    const char *name;
    bool stream;
    const char *body, *model;
    uint64_t input, output, cached, events;
} rows[] = {
    { "OpenAI", false,
      "{\n \"model\": \"m\",\n \"usage\": {\n  \"prompt_tokens\": 12,\n  \"completio"
      "n_tokens\": 34,\n  \"prompt_tokens_details\": {\n   \"cached_tokens\": "
      "5\n  }\n }\n}",
      "m", 12, 34, 5, 0 },
    { "Anthropic", false,
      "{\"usage\": {\"input_tokens\": 1, \"cache_read_input_tokens\": 20, \"ca"
      "che_creation_input_tokens\": 300, \"output_tokens\": 7}, \"model\": \""
      "m\"}",
      "m", 321, 7, 20, 0 },
    { "usage in text and in a tool call", false,
      "{\"content\": [{\"text\": \"\\\"}],\\\"usage\\\":{\\\"input_tokens\\\":9}\\\\\"}, "
      "{\"input\": {\"model\": \"x\", \"usage\": {\"input_tokens\": 9}}}], \"model"
      "\": \"m\", \"usage\": {\"output_tokens\": 2}}",
      "m", 0, 2, 0, 0 },
    { "OpenAI stream", true,
      "data: {\"model\":\"m\",\"choices\":[{\"delta\":{\"role\":\"assistant\",\"cont"
      "ent\":\"\"}}],\"usage\":null}\n\n: ping\n\ndata: {\"model\":\"m\",\"choices\":["
      "{\"delta\":{\"content\":\"a\"}}],\"usage\":null}\n\ndata: {\"model\":\"m\",\"ch"
      "oices\":[{\"delta\":{\"content\":\"\\n\"}}],\"usage\":null}\n\ndata: {\"usage"
      "\":{\"prompt_tokens\":3,\"completion_tokens\":2}}\n\ndata: [DONE]\n\n",
      "m", 3, 2, 0, 2 },
    { "Anthropic stream", true,
      "event: message_start\r\ndata: {\"message\": {\"model\": \"m\", \"usage\": "
      "{\"input_tokens\": 25, \"output_tokens\": 1}}}\r\n\r\ndata: {\"type\":\"pin"
      "g\"}\r\n\r\ndata: {\"delta\":{\"text\":\"a\"}}\r\n\r\ndata: {\"usage\":{\"output_t"
      "okens\":15}}\r\n\r\n",
      "m", 25, 15, 0, 1 },
    { "Responses stream", true,
      "data: {\"response\":{\"model\":\"m\"}}\n\ndata: {\"delta\":\"a\"}\n\ndata: {\"r"
      "esponse\":{\"output\":[{\"text\":\"a\"}],\"usage\":{\"input_tokens\":4,\"out"
      "put_tokens\":1}}}\n\n",
      "m", 4, 1, 0, 1 },
    { "a gateway adds Anthropic's fields", false,
      "{\"usage\":{\"prompt_tokens\":50,\"completion_tokens\":2,\"cache_creation_input_tokens\":40}"
      "}",
      "", 50, 2, 0, 0 },
    { "the same for Responses", false,
      "{\"usage\":{\"input_tokens\":50,\"input_tokens_details\":{},\"cache_read_input_tokens\":40}"
      "}",
      "", 50, 0, 40, 0 },
    { "Anthropic has compacted the context", true,
      "data: "
      "{\"usage\":{\"input_tokens\":5,\"output_tokens\":2,\"iterations\":[{\"input_tokens\":900,"
      "\"cache_read_input_tokens\":100,\"output_tokens\":30,\"type\":\"compaction\"},"
      "{\"type\":\"message\",\"input_tokens\":5,\"output_tokens\":2}]}}\n\n",
      "", 1005, 32, 100, 1 },
    { "Moonshot", true,
      "data: {\"choices\":[{\"usage\":{\"prompt_tokens\":5,\"completion_tokens\":2}}]}\n\n", "", 5,
      2, 0, 1 },
    { "reasoning only in the total", false,
      "{\"usage\":{\"prompt_tokens\":5,\"completion_tokens\":2,\"total_tokens\":30}}", "", 5, 25, 0,
      0 },
    { "embeddings with only a total", false, "{\"usage\":{\"total_tokens\":30}}", "", 30, 0, 0, 0 },
    { "Groq stream", true,
      "data: {\"x_groq\":{\"usage\":{\"prompt_tokens\":5,\"completion_tokens\":2}}}\n\n", "", 5, 2,
      0, 1 },
    { "the whole input turns out to be cached", true,
      "data: {\"message\":{\"usage\":{\"input_tokens\":2000,\"output_tokens\":1}}}\n\n"
      "data: {\"usage\":{\"input_tokens\":0,\"cache_read_input_tokens\":2000}}\n\n",
      "", 2000, 1, 2000, 2 },
    { "zeros for counts that are not repeated", true,
      "data: {\"message\":{\"usage\":{\"input_tokens\":9,\"cache_read_input_tokens\":20}}}\n\n"
      "data: "
      "{\"usage\":{\"input_tokens\":0,\"cache_read_input_tokens\":0,\"output_tokens\":5}}\n\n",
      "", 29, 5, 20, 2 },
    { "DeepSeek", false,
      "{\"usage\":{\"prompt_tokens\":50,\"completion_tokens\":2,\"total_tokens\":52,"
      "\"prompt_cache_hit_tokens\":40,\"prompt_cache_miss_tokens\":10}}",
      "", 50, 2, 40, 0 },
    { "Bedrock", false,
      "{\"usage\":{\"inputTokens\":5,\"outputTokens\":3,\"cacheReadInputTokens\":4,\"totalTokens\":"
      "12}}",
      "", 9, 3, 4, 0 },
    { "Gemini", false,
      "{\"usageMetadata\":{\"promptTokenCount\":15,\"toolUsePromptTokenCount\":5,"
      "\"cachedContentTokenCount\":4,\"candidatesTokenCount\":30,\"thoughtsTokenCount\":50,"
      "\"totalTokenCount\":100},\"modelVersion\":\"m\"}",
      "m", 20, 80, 4, 0 },
    { "OpenAI's details in Anthropic's usage", false,
      "{\"usage\":{\"input_tokens\":6,\"cache_read_input_tokens\":40,"
      "\"prompt_tokens_details\":{\"cached_tokens\":40}}}",
      "", 46, 0, 40, 0 },
    { "byte order mark", true, "\357\273\277data: {\"usage\":{\"input_tokens\":6}}\n\n", "", 6, 0,
      0, 1 },
    { "other events", true, "data: \"{\n\nid: 1\n\ndata: a\ndata: b\n\n", "", 0, 0, 0, 2 },
    { "cut off", false, "{\"model\":\"a\\/b\",\"usage\":{\"input_tokens\":5,", "a/b", 0, 0, 0, 0 },
    { "hostile", false,
      "{\"model\": \"a\\\"\\n\", \"usage\": {\"input_tokens\": -5, \"output_tokens\""
      ": 10000000000000000000000}}",
      "other", 0, 0, 0, 0 },
};

static void
test_rows(void **state)
{
    (void)state;
    for (const struct row *r = rows; r < rows + GS_COUNT(rows); r++) {
        size_t len = strlen(r->body);

        for (size_t piece = 1; piece <= len; piece++) {
            struct tokens t = { .events = r->stream };
            size_t events = 0;

            for (size_t at = 0; at < len; at += piece)
                events +=
                    tokens_feed(&t, gs_slice(r->body + at, len - at < piece ? len - at : piece));
            if (strcmp(t.model, r->model) != 0 || events != r->events ||
                tokens_count(&t, TOKENS_INPUT) != r->input ||
                tokens_count(&t, TOKENS_OUTPUT) != r->output ||
                tokens_count(&t, TOKENS_CACHED) != r->cached)
                fail_msg("%s, in pieces of %zu", r->name, piece);
        }
    }
}

static void
each_part_of_a_compaction_has_its_price(void **state)
{
    static const struct billed_tokens expected = { { [PRICE_INPUT] = 101,
                                                     [PRICE_CACHED_INPUT] = 202,
                                                     [PRICE_CACHE_WRITE] = 303,
                                                     [PRICE_HOUR_WRITE] = 404,
                                                     [PRICE_OUTPUT] = 505 } };
#define PARTS(zeros)                                                                               \
    "\"input_tokens\":1" zeros ",\"cache_read_input_tokens\":2" zeros ",\"output_tokens\":5" zeros \
    ",\"cache_creation_input_tokens\":7" zeros                                                     \
    ",\"cache_creation\":{\"ephemeral_5m_input_tokens\":3" zeros                                   \
    ",\"ephemeral_1h_input_tokens\":4" zeros "}"
#define USAGE                                                                                      \
    "\"usage\":{" PARTS("") ",\"iterations\":[{" PARTS("00") ",\"type\":\"compaction\"},{" PARTS(  \
        "") "}]}"
    struct tokens t = { .events = true };

    (void)state;
    for (int i = 0; i < 2; i++) { /* each event has the totals so far */
        (void)tokens_feed(&t, i == 0 ? GS_SLICE("data: {\"message\":{" USAGE "}}\n\n")
                                     : GS_SLICE("data: {" USAGE "}\n\n"));
        assert_memory_equal(tokens_billed(&t).n, expected.n, sizeof(expected.n));
        assert_int_equal(tokens_count(&t, TOKENS_INPUT), 1010);
    }
}

static void
a_cached_beginning_hides_no_tier(void **state)
{
    static const char *const events[] = { "data: {\"service_tier\":\"flex\",\"delta\":\"a\"}\n\n",
                                          "data: {\"service_tier\":\"default\"}\n\n" };
    struct tokens_cache cache = { .has_effect = false };
    struct tokens t = { .events = true, .cache = &cache };

    (void)state;
    for (size_t i = 0; i < 3; i++) {
        (void)tokens_feed(&t, gs_slice_str(events[i % 2]));
        assert_string_equal(tokens_tier(&t).text, i % 2 ? "" : "flex");
    }
}

static void
errors_are_found(void **state)
{
    static const struct {
        const char *body;
        bool stream, is_error;
    } cases[] = {
        { "event: error\ndata: overloaded\n\n", true, true },
        { "event:error\r\n\r\n", true, true },
        { "data: {\"type\": \"error\", \"code\": 1}\n\n", true, true },
        { "data: {\"delta\":\"a\"}\n\ndata: {\"error\":{\"message\":\"a\"}}\n\n", true, true },
        { "data: {\"response\":{\"status\":\"failed\",\"error\":{\"code\":1}}}\n\n", true, true },
        { "data: {\"a\":1}\n\n{\n  \"error\": {\n    \"code\": 503\n  }\n}\n", true, true },
        { "data: {\"error\":{\"code\":400}}\n\n", true, true },
        { "event: error\ndata: {\"error\":{\"type\":\"invalid_request_error\"}}\n\n", true, true },
        { "data: {\"type\":\"error\",\"code\":\"context_length_exceeded\"}\n\n", true, true },
        { "data: {\"code\":400}\n\ndata: {\"error\":{\"code\":500}}\n\n", true, true },
        { "{\"error\": {}, \"response\": {\"error\": []}}", false, false },
        { "{\"error\": \"out of memory\"}", false, true },
        { "event: errors\ndata: {\"error\": null, \"response\": {\"error\": null}}\n\n", true,
          false },
        { "data: {\"delta\":{\"type\":\"error\",\"error\":{},\"text\":\"event: error\"}}\n\n", true,
          false },
        { "data: {\"error\":{\"code\":-32602},\"jsonrpc\":\"2.0\"}\n\n", true, false },
        { "{\"error\": \"\", \"choices\": [{\"error\": {}}]}", false, false },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct tokens t = { .events = cases[i].stream };

        for (const char *c = cases[i].body; *c; c++)
            (void)tokens_feed(&t, gs_slice(c, 1));
        if (t.has_error != cases[i].is_error)
            fail_msg("%s", cases[i].body);
    }
}

static void
surcharges_are_found(void **state)
{
    static const struct {
        const char *body;
        enum surcharge found; /* SURCHARGES: none */
    } cases[] = {
        { "{\"message\":{\"usage\":{\"inference_geo\":\"us\"}}}", SURCHARGE_REGION },
        { "{\"candidates\":[{\"groundingMetadata\":{\"retrievalQueries\":[\"a\"]}}]}",
          SURCHARGE_TOOLS },
        { "{\"usage\":{\"iterations\":[{\"type\":\"advisor_message\"}]}}", SURCHARGE_ADVISOR },
        { "{\"usage\":{\"iterations\":[{\"type\":\"fallback_message\"}]}}", SURCHARGE_FALLBACK },
        { "{\"usage\":{\"speed\":\"standard\",\"inference_geo\":\"not_available\"}}", SURCHARGES },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct tokens whole = { .events = false }, bytewise = whole;
        unsigned expected = cases[i].found < SURCHARGES ? 1U << cases[i].found : 0;

        (void)tokens_feed(&whole, gs_slice_str(cases[i].body));
        for (const char *c = cases[i].body; *c; c++)
            (void)tokens_feed(&bytewise, gs_slice(c, 1));
        if (whole.surcharges != expected || bytewise.surcharges != expected)
            fail_msg("%s", cases[i].body);
    }
}

static void
what_has_a_rate_of_its_own_is_counted(void **state)
{
    static const struct {
        const char *body, *tier; /* the body has ' for " */
        uint32_t extras[PRICE_EXTRAS];
    } cases[] = {
        { "{'usage':{'speed':'fast','service_tier':'standard'}}", "fast" },
        { "{'service_tier':'ultrafast'}", "ultrafast" },
        { "{'service_tier':'a b'}", "other" },
        { "{'serviceTier':{'type':'priority'}}", "priority" },
        { "{'usageMetadata':{'trafficType':'ON_DEMAND_FLEX'}}", "flex" },
        { "{'usageMetadata':{'serviceTier':'unspecified'}}", "" },
        { "{'usageMetadata':{'trafficType':'TRAFFIC_TYPE_UNSPECIFIED'}}", "" },
        { "{'usage':{'prompt_tokens_details':{'audio_tokens':4},"
          "'completion_tokens_details':{'audio_tokens':9}}}",
          "",
          { 4, 0, 9 } },
        { "{'response':{'usage':{'input_token_details':{'audio_tokens':9,'image_tokens':5,"
          "'cached_tokens_details':{'audio_tokens':2,'image_tokens':1}},"
          "'output_token_details':{'audio_tokens':3}}}}",
          "",
          { 7, 2, 3, 4, 1 } },
        { "{'usageMetadata':{'promptTokensDetails':[{'modality':'TEXT','tokenCount':99},"
          "{'tokenCount':8,'modality':'AUDIO'}],'cacheTokensDetails':[{'modality':'AUDIO',"
          "'tokenCount':3}],'candidatesTokensDetails':[{'modality':'IMAGE','tokenCount':6}]}}",
          "",
          { 5, 3, 0, 0, 0, 6 } },
        { "{'usage':{'output_tokens_by_modality':[{'modality':'audio','tokens':6}]}}",
          "",
          { 0, 0, 6 } },
        { "{'usage':{'server_tool_use':{'web_search_requests':2}}}",
          "",
          { [EXTRA_WEB_SEARCH] = 2 } },
        { "{'output':[{'type':'web_search_call'},{'type':'web_search_call','action':{'type':"
          "'open_page'}},{'type':'web_search_call'},{'type':'file_search_call'},{'type':"
          "'shell_call'},{'type':'code_interpreter_call'},{'type':'image_generation_call'},"
          "{'type':'url_citation'}]}",
          "",
          { [EXTRA_WEB_SEARCH] = 2, 1, 1, 1 } },
        { "data: {'item':{'type':'web_search_call'}}\n\ndata: {'item':{'type':'web_search_call'}}"
          "\n\ndata: {'response':{'output':[{'type':'web_search_call'}]}}\n\n",
          "",
          { [EXTRA_WEB_SEARCH] = 1 } },
        { "{'choices':[{'message':{'annotations':[{'type':'url_citation'}]}}]}",
          "",
          { [EXTRA_WEB_SEARCH] = 1 } },
        { "{'candidates':[{'webSearchQueries':['a','','b']}],'modelVersion':'gemini-3'}",
          "",
          { [EXTRA_WEB_SEARCH] = 2 } },
        { "{'candidates':[{'webSearchQueries':['a','b']}],'modelVersion':'gemini-2.5-pro'}",
          "",
          { [EXTRA_WEB_SEARCH] = 1 } },
        { "{'usage':{},'content':[{'type':'function_call','input':{'speed':'fast',"
          "'audio_tokens':5}}]}",
          "" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        size_t len = strlen(cases[i].body);
        char body[512];

        for (size_t k = 0; k < len; k++)
            body[k] = cases[i].body[k] == '\'' ? '"' : cases[i].body[k];
        for (size_t piece = 1; piece <= len; piece++) {
            struct tokens t = { .events = cases[i].body[0] == 'd' };

            for (size_t at = 0; at < len; at += piece)
                (void)tokens_feed(&t, gs_slice(body + at, GS_MIN(len - at, piece)));
            if (strcmp(tokens_tier(&t).text, cases[i].tier) != 0 ||
                memcmp(tokens_billed(&t).extras, cases[i].extras, sizeof(cases[i].extras)) != 0)
                fail_msg("%s, in pieces of %zu", cases[i].body, piece);
        }
    }
}

/* Each body has 4,096 bytes of text, 65,536 of a repeated part, and 4,096 of text again. */
static void
estimates_leave_out_base64(void **state)
{
    static const struct {
        const char *part;
        bool is_data;
    } cases[] = {
        { "Some plain words, and more of them. ", false },
        { "iVBORw0KGgoAAAANSUhEUgAAB+AAAAQ/CAYAAADo08FDAAAABHNCSVQICAgIfAhkiA", true },
        { "iVBORw0KGgoAAAANSUhEUgAAB\\u002BAAAAQ\\/CAYAAADo08FDAAAABHNCSVQICAg\\n", true },
        { "iVBORw0KGgoAAAANSUhEUgAAB-AAAAQ_CAYAAADo08FDAAAABHNCSVQICAgIfAhkiA", true },
        { "\\u4f60\\u597d", false },
        { "\xe4\xbd\xa0\xe5\xa5\xbd", false },
        { "1234,567,", false },
    };
    static const size_t pieces[] = { 1, 7, 64, 255, 256, 1000, 73728 };
    static char body[73728];

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        for (size_t at = 0; at < sizeof(body); at++) {
            const char *part = cases[at < 4096 || at >= 4096 + 65536 ? 0 : i].part;

            body[at] = part[at % strlen(part)];
        }
        for (size_t k = 0; k < GS_COUNT(pieces); k++) {
            struct estimate e = { 0 };

            for (size_t at = 0, left = sizeof(body); left > 0; left = sizeof(body) - at) {
                size_t len = left < pieces[k] ? left : pieces[k];

                estimate_feed(&e, at, gs_slice(body + at, len));
                at += len;
            }
            assert_int_equal(estimate_tokens(&e, sizeof(body)), cases[i].is_data ? 2048 : 18432);
        }
    }
}

/* Otherwise a read that ends before the error's first field would count as content. */
static void
an_error_is_open_from_its_brace_on(void **state)
{
    static const char body[] = "{\n  \"error\": {\n    \"code\": \"x\"\n  }\n}";
    size_t brace = (size_t)(strrchr(body, '{') - body);

    (void)state;
    for (size_t len = brace + 1; len < strlen(body); len++) {
        struct tokens t = { 0 };

        (void)tokens_feed(&t, gs_slice(body, len));
        assert_true(t.has_error || tokens_is_in_error(&t));
    }
}

static void
text_begins_with_its_first_byte(void **state)
{
    struct tokens t = { 0 };

    (void)state;
    (void)tokens_feed(&t, GS_SLICE("{\"choices\":[{\"message\":{\"content\":\""));
    assert_false(tokens_has_text(&t));
    (void)tokens_feed(&t, GS_SLICE("a"));
    assert_true(tokens_has_text(&t));
}

/* Random streams of events that share their beginnings and ends give the same with the cache. */
static void
the_cache_changes_nothing(void **state)
{
    static const char *const befores[] = {
        "{\"model\":\"m\",\"service_tier\":\"flex\",\"choices\":[{\"delta\":{\"content\":",
        "{\"model\":\"m\",\"service_tier\":\"default\",\"choices\":[{\"delta\":{\"content\": ",
        "{\"usage\":{\"completion_tokens\":3},\"choices\":[{\"delta\":{\"content\":",
    };
    static const char *const texts[] = { "\"a\"", "\"\"", "\"\\\"}\"", "null",
                                         "\"content\":\"b\"" };
    static const char *const afters[] = {
        "},\"finish_reason\":null}]}",
        "},\"finish_reason\":\"stop\"}]}",
        "}}],\"usage\":{\"completion_tokens\":7}}",
        "}}],\"service_tier\":\"priority\"}",
        "}}],\"error\":\"cut",
    };
    struct gs_rng rng;

    (void)state;
    gs_rng_init(&rng, 1);
    for (int stream = 0; stream < 500; stream++) {
        struct tokens_cache cache = { .has_effect = false };
        struct tokens plain = { .events = true }, cached = { .events = true, .cache = &cache };

        for (int i = 0; i < 12; i++) {
            GS_BUF_LOCAL(event, 300);

            (void)gs_buf_printf(&event, "data: %s%s%s\n\n",
                                befores[gs_rng_below(&rng, 1 + stream % GS_COUNT(befores))],
                                texts[gs_rng_below(&rng, GS_COUNT(texts))],
                                afters[gs_rng_below(&rng, 1 + stream % GS_COUNT(afters))]);
            assert_int_equal(tokens_feed(&cached, gs_buf_slice(&event)),
                             tokens_feed(&plain, gs_buf_slice(&event)));
            assert_int_equal(tokens_count(&cached, TOKENS_OUTPUT),
                             tokens_count(&plain, TOKENS_OUTPUT));
            assert_int_equal(tokens_has_ended(&cached), tokens_has_ended(&plain));
            assert_int_equal(cached.messages, plain.messages);
            assert_string_equal(cached.tier.text, plain.tier.text);
        }
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(test_rows),
                                        cmocka_unit_test(the_cache_changes_nothing),
                                        cmocka_unit_test(each_part_of_a_compaction_has_its_price),
                                        cmocka_unit_test(errors_are_found),
                                        cmocka_unit_test(surcharges_are_found),
                                        cmocka_unit_test(a_cached_beginning_hides_no_tier),
                                        cmocka_unit_test(what_has_a_rate_of_its_own_is_counted),
                                        cmocka_unit_test(text_begins_with_its_first_byte),
                                        cmocka_unit_test(an_error_is_open_from_its_brace_on),
                                        cmocka_unit_test(estimates_leave_out_base64) };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
