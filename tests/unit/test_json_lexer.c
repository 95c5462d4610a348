/* test_json_lexer.c - compares the lexer and its validator with jansson, on generated texts that
 * are cut into pieces at random places. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/json_part.h>
#include <gossamer/base/rng.h>

#include "tests/fuzz/json_compare.h"

#define DOCUMENTS 1500
#define PICK(list) (list)[gs_rng_below(&rng, GS_COUNT(list))]

static struct gs_rng rng;

static void
put(struct gs_buf *out, const char *text)
{
    static const char *const blanks[] = { "", "", "", " ", "\r\n\t " };

    (void)gs_buf_printf(out, "%s%s", text, PICK(blanks));
}

/* Each string has only a few kinds of characters, so that long runs of each kind occur. */
static void
put_string(struct gs_buf *out, size_t number)
{
    static const char *const parts[] = {
        "a",
        "plain text, ",
        "\\\\",
        "\\\"",
        "\\n",
        "\\/\\b\\f\\r\\t",
        "\\u00e9",
        "\\uABcd",
        "\\ud83d\\ude00",
        "}]",
        "{[",
        ":,",
        "\x7f",
        "\xc2\x80",
        "\xdf\xbf",
        "\xe0\xa0\x80",
        "\xe8\xae\xa2",
        "\xed\x9f\xbf",
        "\xef\xbf\xbf",
        "\xf0\x90\x80\x80",
        "\xf4\x8f\xbf\xbf",
    };
    const char *own[] = { PICK(parts), PICK(parts), PICK(parts) };

    (void)gs_buf_put_str(out, "\"");
    for (uint64_t n = gs_rng_below(&rng, gs_rng_below(&rng, 4) ? 5 : 150); n > 0; n--)
        (void)gs_buf_put_str(out, PICK(own));
    if (number > 0)
        (void)gs_buf_printf(out, "#%zu", number);
    put(out, "\"");
}

static void
put_value(struct gs_buf *out, unsigned depth)
{
    static const char *const words[] = { "0",      "-0",   "12",   "-3.25", "1e5",
                                         "0.5E-3", "2e+2", "true", "false", "null" };
    uint64_t kind = depth == 0 ? 2 + gs_rng_below(&rng, 2) : gs_rng_below(&rng, depth < 4 ? 4 : 2);

    if (kind == 0) {
        put(out, PICK(words));
    } else if (kind == 1) {
        put_string(out, 0);
    } else {
        put(out, kind == 2 ? "{" : "[");
        for (uint64_t i = 0, count = gs_rng_below(&rng, 5); i < count; i++) {
            put(out, i > 0 ? "," : "");
            if (kind == 2) {
                put_string(out, i + 1);
                put(out, ":");
            }
            put_value(out, depth + 1);
        }
        put(out, kind == 2 ? "}" : "]");
    }
}

static void
generate(struct gs_buf *out)
{
    gs_buf_clear(out);
    put_value(out, 0);
    assert_false(out->failed);
}

static void
valid_documents_are_read_like_jansson(void **state)
{
    GS_BUF_LOCAL(text, 1 << 20);

    (void)state;
    for (int i = 0; i < DOCUMENTS; i++) {
        generate(&text);
        assert_true(json_compare(gs_buf_slice(&text), &rng));
    }
}

/* One byte is replaced, or the document is cut off. */
static void
damaged_documents_get_the_verdict_of_jansson(void **state)
{
    static const char bytes[] =
        "\"\\{}[],:0e.-+ux \n\f\x01\x80\x8f\x90\x9f\xa0\xbf\xc0\xc1\xc2\xe0\xed\xf0\xf4\xf5\xff";
    GS_BUF_LOCAL(text, 1 << 20);
    int valid = 0;

    (void)state;
    for (int i = 0; i < 4 * DOCUMENTS; i++) {
        size_t at;

        generate(&text);
        at = gs_rng_below(&rng, text.len);
        text.ptr[at] = bytes[gs_rng_below(&rng, sizeof(bytes) - 1)];
        valid += json_compare(gs_slice(text.ptr, i % 10 == 0 ? at : text.len), &rng);
    }
    assert_in_range(valid, DOCUMENTS / 4, 2 * DOCUMENTS);
}

/* Every first and second byte of UTF-8, across the end of a block. */
static void
characters_are_checked_like_jansson(void **state)
{
    (void)state;
    for (unsigned pair = 0x8000; pair <= 0xffff; pair += 0x10) {
        for (size_t tails = 0; tails <= 2; tails++) {
            GS_BUF_LOCAL(text, 100);

            (void)gs_buf_printf(&text, "[\"%*s%c%c%.*s\"]", 61 + (int)gs_rng_below(&rng, 4), "",
                                pair >> 8, pair & 0xff ?: 1, (int)tails, "\x80\xbf");
            (void)json_compare(gs_buf_slice(&text), &rng);
        }
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(valid_documents_are_read_like_jansson),
        cmocka_unit_test(damaged_documents_get_the_verdict_of_jansson),
        cmocka_unit_test(characters_are_checked_like_jansson),
    };

    gs_rng_init(&rng, 1);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
