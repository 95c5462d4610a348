/* test_key_mask.c - keys in a response are masked, wherever its body is cut into pieces. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/check.h>

#include "proxy/exchange/key_mask.h"

#define KEY "sk-sk-proj/0123456789+abcdef"
#define STARS "****************************"

static struct key_mask
mask_for(struct gs_arena *arena, struct head h)
{
    struct key_mask m = { .arena = arena };

    key_mask_add(&m, GS_SLICE(KEY), KEY_EVERYWHERE);
    key_mask_add(&m, GS_SLICE("ollama"), KEY_IN_ERRORS);
    key_mask_head(&m, &h);
    return m;
}

static void
feed(struct key_mask *m, struct gs_slice bytes, struct gs_buf *out)
{
    GS_BUF_LOCAL(room, SIZE_MAX / 2);

    (void)gs_buf_put_slice(out, key_mask_feed(m, bytes, &room));
}

/* Passes the body in a first piece of `first` bytes, and then in pieces of `step`. */
static void
pass(struct head h, struct gs_slice body, size_t first, size_t step, struct gs_buf *out)
{
    GS_ARENA_LOCAL(arena, 256);
    struct key_mask m = mask_for(&arena, h);

    for (size_t len = first; body.len > 0; len = GS_MIN(step, body.len)) {
        feed(&m, gs_slice_head(body, len), out);
        body = gs_slice_from(body, len);
    }
    (void)gs_buf_put_slice(out, key_mask_end(&m));
}

static void
each_cut_gives_the_same_body(void **state GS_UNUSED)
{
    static const struct {
        unsigned status;
        const char *body, *masked;
    } rows[] = {
        { 200, "a " KEY KEY " ollama sk-" KEY " sk-sk",
          "a " STARS STARS " ollama sk-" STARS " sk-sk" },
        { 401, "a " KEY " ollama olla", "a " STARS " ****** olla" },
        { 200, "sk-sk-proj\\/0123456789+abcdef.", STARS "*." },
        { 200, "?k=sk-sk-proj%2F0123456789%2Babcdef", "?k=" STARS "****" },
    };

    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct gs_slice body = gs_slice_str(rows[i].body);
        struct head h = { .status = rows[i].status, .framing = FRAMING_LENGTH, .length = body.len };

        for (size_t first = 0; first <= body.len; first++) {
            for (size_t step = 1; step <= body.len; step++) {
                GS_BUF_LOCAL(out, 1024);

                pass(h, body, first, step, &out);
                assert_string_equal(gs_buf_cstr(&out), rows[i].masked);
            }
        }
    }
}

static void
a_stream_shows_at_most_seven_bytes_of_a_key(void **state GS_UNUSED)
{
    const struct gs_slice body = GS_SLICE("data: " KEY "\n\n");

    for (size_t first = 0; first <= body.len; first++) {
        for (size_t step = 1; step <= body.len; step++) {
            GS_BUF_LOCAL(out, 1024);

            pass((struct head){ .status = 200, .framing = FRAMING_CHUNKED }, body, first, step,
                 &out);
            assert_int_equal(out.len, body.len);
            assert_string_equal(gs_buf_cstr(&out) + strlen("data: ") + 7, &(STARS "\n\n")[7]);
        }
    }
}

static void
a_message_that_ends_like_a_key_is_not_delayed(void **state GS_UNUSED)
{
    GS_ARENA_LOCAL(arena, 256);
    GS_BUF_LOCAL(out, 1024);
    struct key_mask m = mask_for(&arena, (struct head){ .status = 101 });

    feed(&m, GS_SLICE("two tasks"), &out);
    assert_string_equal(gs_buf_cstr(&out), "two tasks");
    feed(&m, GS_SLICE(" ask-"), &out);
    assert_string_equal(gs_buf_cstr(&out), "two tasks ask-");
}

static void
a_short_key_is_masked_in_an_error_event(void **state GS_UNUSED)
{
    struct field type = { .name = GS_SLICE("content-type"),
                          .value = GS_SLICE("text/event-stream") };
    GS_ARENA_LOCAL(arena, 256);
    GS_BUF_LOCAL(out, 1024);
    struct key_mask m = mask_for(
        &arena,
        (struct head){ .status = 200, .framing = FRAMING_CHUNKED, .fields = &type, .count = 1 });

    feed(&m, GS_SLICE("data: {\"error\":null,\"t\":\"ollama\"}\n\n"), &out);
    feed(&m, GS_SLICE("data: {\"error\":{\"message\":\"ollama\"}}\n\n"), &out);
    assert_string_equal(gs_buf_cstr(&out), "data: {\"error\":null,\"t\":\"ollama\"}\n\n"
                                           "data: {\"error\":{\"message\":\"******\"}}\n\n");
}

static void
heads_and_trailers_are_masked(void **state GS_UNUSED)
{
    for (unsigned status = 200; status <= 400; status += 200) {
        struct field fields[] = { { .name = GS_SLICE("x-a"), .value = GS_SLICE(KEY " ollama") },
                                  { .name = GS_SLICE("content-type"), .value = GS_SLICE("ollama") },
                                  { .name = GS_SLICE("grpc-message"), .value = GS_SLICE(KEY) } };
        struct head h = { .status = status, .phrase = GS_SLICE(KEY), .fields = fields, .count = 2 };
        GS_ARENA_LOCAL(arena, 256);
        struct key_mask m = mask_for(&arena, (struct head){ .status = 103 });

        key_mask_head(&m, &h);
        key_mask_trailers(&m, &(struct head){ .fields = &fields[2], .count = 1 });
        assert_true(gs_slice_eq(h.phrase, GS_SLICE(STARS)));
        assert_true(gs_slice_eq(fields[0].value,
                                gs_slice_str(status == 200 ? STARS " ollama" : STARS " ******")));
        assert_true(gs_slice_eq(fields[1].value, GS_SLICE("ollama")));
        assert_true(gs_slice_eq(fields[2].value, GS_SLICE(STARS)));
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_cut_gives_the_same_body),
        cmocka_unit_test(a_stream_shows_at_most_seven_bytes_of_a_key),
        cmocka_unit_test(a_message_that_ends_like_a_key_is_not_delayed),
        cmocka_unit_test(a_short_key_is_masked_in_an_error_event),
        cmocka_unit_test(heads_and_trailers_are_masked),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
