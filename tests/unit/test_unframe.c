/* test_unframe.c - responses of models that are lists or frames, in pieces of all sizes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include <gossamer/base/base64.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/cursor.h>

#include "proxy/agents/read/unframe.h"

static struct gs_slice
piece(struct gs_slice all, size_t at, size_t step)
{
    return gs_slice(all.ptr + at, all.len - at < step ? all.len - at : step);
}

/* Each of these responses has two events with text, and 26 + 290 tokens. aws: may be NULL. */
static void
check_counts(struct gs_slice body, const struct unframe_aws *aws)
{
    for (size_t step = 1; step <= body.len; step++) {
        struct tokens t = { .is_list = true };
        struct unframe_aws f = aws ? *aws : (struct unframe_aws){ 0 };
        size_t events = 0;

        for (size_t at = 0; at < body.len; at += step)
            events += aws ? unframe_feed_aws(&f, &t, piece(body, at, step))
                          : tokens_feed(&t, piece(body, at, step));
        assert_int_equal(events, 2);
        assert_int_equal(tokens_count(&t, TOKENS_INPUT), 26);
        assert_int_equal(tokens_count(&t, TOKENS_OUTPUT), 290);
        assert_false(t.is_first_count);
    }
}

static void
lists_have_their_count_in_the_last_document(void **state)
{
    (void)state;
    check_counts(GS_SLICE("[{\"candidates\":[{\"content\":{\"parts\":[{\"text\":\"a\"}]}}],"
                          "\"usageMetadata\":{\"promptTokenCount\":26}}\n,\r\n"
                          "{\"candidates\":[{\"content\":{\"parts\":[{\"text\":\"b\"}]}}],"
                          "\"usageMetadata\":{\"promptTokenCount\":26,\"totalTokenCount\":316}}]"),
                 NULL);
    check_counts(GS_SLICE("{\"model\":\"m\",\"message\":{\"content\":\"a\"},\"done\":false}\n"
                          "{\"model\":\"m\",\"response\":\"b\",\"done\":false}\n"
                          "{\"model\":\"m\",\"response\":\"\",\"prompt_eval_count\":26,"
                          "\"eval_count\":290,\"message\":{\"tool\":{\"eval_count\":1}}}\n"),
                 NULL);
}

/* The headers and the checksums look like JSON, which must not be read. */
static void
put_aws_frame(struct gs_buf *out, const char *document, bool is_wrapped)
{
    char base64[BASE64_TEXT(200)], wrapped[400];
    struct gs_slice payload = gs_slice_str(document);

    if (is_wrapped) {
        payload = base64_encode(payload, BASE64_STANDARD, base64);
        (void)snprintf(wrapped, sizeof(wrapped), "{\"p\":\"abc\",\"bytes\": \"%.*s\"}",
                       GS_SLICE_FMT(payload));
        payload = gs_slice_str(wrapped);
    }
    cursor_put_be(out, 12 + 3 + payload.len + 4, 4);
    cursor_put_be(out, 3, 4);
    (void)gs_buf_put_slice(out, GS_SLICE("{{{{{{\""));
    (void)gs_buf_put_slice(out, payload);
    (void)gs_buf_put_slice(out, GS_SLICE("{{{\""));
}

static void
bedrock_has_two_kinds_of_streams(void **state)
{
    static const char *const documents[2][4] = {
        { "{\"role\":\"assistant\"}", "{\"delta\":{\"text\":\"a\"}}",
          "{\"delta\":{\"text\":\"b\"}}",
          "{\"usage\":{\"inputTokens\":6,\"cacheReadInputTokens\":20,\"outputTokens\":290}}" },
        { "{\"message\":{\"usage\":{\"input_tokens\":26,\"output_tokens\":1}}}",
          "{\"delta\":{\"text\":\"a\"}}", "{\"delta\":{\"text\":\">>>~~~\"}}",
          "{\"amazon-bedrock-invocationMetrics\":{\"inputTokenCount\":26,"
          "\"outputTokenCount\":290}}" },
    };

    (void)state;
    for (int is_wrapped = 0; is_wrapped < 2; is_wrapped++) {
        struct gs_buf body;

        gs_buf_init(&body, 4096);
        for (size_t i = 0; i < 4; i++)
            put_aws_frame(&body, documents[is_wrapped][i], is_wrapped);
        check_counts(gs_buf_slice(&body), &(struct unframe_aws){ is_wrapped });
        gs_buf_fini(&body);
    }
}

static void
bedrock_names_an_exception_in_a_header(void **state)
{
    const struct gs_slice headers = GS_SLICE("\1a\0\1b\4:err\1c\6\0\0"
                                             "\17:exception-type\7\0\5busy\"");
    char error[UNFRAME_ERROR_BYTES];
    GS_BUF_LOCAL(body, 4096);

    (void)state;
    put_aws_frame(&body, "{\"role\":\"assistant\"}", false);
    cursor_put_be(&body, 12 + headers.len + 2 + 4, 4);
    cursor_put_be(&body, headers.len, 4);
    (void)gs_buf_put_str(&body, "....");
    (void)gs_buf_put_slice(&body, headers);
    (void)gs_buf_put_str(&body, "{}....");
    for (size_t step = 1; step <= body.len; step++) {
        struct tokens t = { .is_list = true };
        struct unframe_aws f = { false };

        for (size_t at = 0; at < body.len; at += step) {
            assert_false(t.has_error);
            (void)unframe_feed_aws(&f, &t, piece(gs_buf_slice(&body), at, step));
        }
        assert_true(t.has_error);
        assert_string_equal(unframe_aws_error(&f, GS_SLICE(""), error).ptr,
                            "{\"error\":{\"code\":\"busy_\"}}");
    }
}

/* A ping, a message in two fragments with a ping between them, an empty message, and a masked one
 * with a long length. */
static void
a_socket_has_messages(void **state)
{
    const struct gs_slice all = GS_SLICE("\x89\1p"
                                         "\1\2xy"
                                         "\x89\0"
                                         "\x80\x7e\0\1z"
                                         "\x81\0"
                                         "\x81\xff\0\0\0\0\0\0\0\2MASKuv");

    (void)state;
    for (size_t step = 1; step <= all.len; step++) {
        struct unframe_socket f = { 0 };
        char seen[32] = "", *end = seen;

        for (size_t at = 0; at < all.len; at += step) {
            struct gs_slice bytes = piece(all, at, step), payload;

            for (enum unframe_piece p; (p = unframe_next(&f, &bytes, &payload)) != UNFRAME_MORE;) {
                if (p != UNFRAME_DATA)
                    payload = p == UNFRAME_BEGIN ? GS_SLICE("<") : GS_SLICE(">");
                end = mempcpy(end, payload.ptr, payload.len);
                assert_true(unframe_is_between(&f) == (p == UNFRAME_END));
            }
        }
        assert_string_equal(seen, "<xyz><><uv>");
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lists_have_their_count_in_the_last_document),
        cmocka_unit_test(bedrock_has_two_kinds_of_streams),
        cmocka_unit_test(bedrock_names_an_exception_in_a_header),
        cmocka_unit_test(a_socket_has_messages),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
