/* test_prefix.c - the hashes of a prompt's beginnings, and their text. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/buf.h>

#include "proxy/agents/inference/prefix.h"

#define BLOCK PREFIX_BLOCK_BYTES

/* Hashes a body in which a string of `len` bytes stands between `before` and `after`. The quotes
 * count as two of those bytes. The byte at offset `odd` of the string differs, unless that is 0. */
static struct prefix
hash(const char *before, size_t len, size_t odd, const char *after)
{
    struct gs_buf body = { .max = 1 << 24 };
    char filler[BLOCK];
    struct prefix p;

    memset(filler, 'a', sizeof(filler));
    (void)gs_buf_printf(&body, "{%s\"", before);
    for (size_t left = len - 2, n; left > 0; left -= n)
        (void)gs_buf_put(&body, filler, n = left < BLOCK ? left : BLOCK);
    (void)gs_buf_printf(&body, "\"%s}", after);
    if (odd > 0)
        body.ptr[1 + strlen(before) + odd] = 'b';
    (void)prefix_read(gs_buf_slice(&body), NULL, &p);
    gs_buf_fini(&body);
    return p;
}

static struct prefix
of_prompt(size_t len, size_t odd)
{
    return hash("\"prompt\":", len, odd, "");
}

/* Returns how many hashes are equal, and checks that those are the first ones. */
static uint32_t
shared(struct prefix a, struct prefix b)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < a.count && i < b.count; i++) {
        if (a.hashes[i] == b.hashes[i])
            assert_int_equal(count++, i);
    }
    return count;
}

static void
the_hashes_thin_out(void **state)
{
    static const uint32_t rows[][2] = { { 0, 0 },    { 1, 1 },      { 32, 32 },
                                        { 33, 34 },  { 48, 64 },    { 49, 68 },
                                        { 64, 128 }, { 113, 1088 }, { 128, 2048 } };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++)
        assert_int_equal(prefix_blocks(rows[i][0]), rows[i][1]);
    for (uint32_t count = 1; count <= PREFIX_HASHES_MAX; count++)
        assert_true(prefix_blocks(count) > prefix_blocks(count - 1));
}

static void
only_whole_blocks_count(void **state)
{
    static const uint32_t rows[][2] = { { BLOCK - 1, 0 },   { BLOCK, 1 },
                                        { 33 * BLOCK, 32 }, { 34 * BLOCK - 1, 32 },
                                        { 34 * BLOCK, 33 }, { 2200 * BLOCK, 128 } };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++)
        assert_int_equal(of_prompt(rows[i][0], 0).count, rows[i][1]);
}

static void
a_hash_covers_all_before_it(void **state)
{
    static const uint32_t rows[][2] = {
        { 1, 0 },           { BLOCK - 1, 0 },   { BLOCK, 1 },
        { 32 * BLOCK, 32 }, { 33 * BLOCK, 32 }, { 34 * BLOCK, 33 }
    };
    struct prefix plain = of_prompt(40 * BLOCK, 0);

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++)
        assert_int_equal(shared(plain, of_prompt(40 * BLOCK, rows[i][0])), rows[i][1]);
    assert_int_equal(shared(plain, of_prompt(5 * BLOCK + 10, 0)), 5);
}

static void
the_order_of_members_does_not_matter(void **state)
{
    static const struct {
        const char *before, *after;
        uint32_t shared;
    } rows[] = {
        { "\"messages\":", ",\"tools\":[1],\"model\":\"m\"", 3 },
        { "\"seed\":7, \"tools\" : [1],\"messages\":", ",\"model\":\"m\",\"stream\":true", 3 },
        { "\"model\":\"m\",\"tools\":[1],\"messages\":", ",\"cut\":[", 3 },
        { "\"model\":\"n\",\"tools\":[1],\"messages\":", "", 0 },
        { "\"model\":\"m\",\"tools\":[2],\"messages\":", "", 0 },
        { "\"model\":\"m\",\"tools\":[1],\"messages\":", ",\"cache_salt\":\"s\"", 0 },
        { "\"model\":\"m\",\"tools\":[1],\"messages\":", ",\"system\":\"s\"", 0 },
        { "\"model\":\"m\",\"tools\":[1],\"other\":", "", 0 },
    };
    struct prefix usual = hash("\"model\":\"m\",\"tools\":[1],\"messages\":", 3 * BLOCK, 0, "");

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++)
        assert_int_equal(shared(usual, hash(rows[i].before, 3 * BLOCK, 0, rows[i].after)),
                         rows[i].shared);
}

static void
the_model_is_returned(void **state)
{
    static const char *const rows[][2] = {
        { "{\"input\":[],\"model\":\"m\"}", "\"m\"" },
        { "{\"model\":\"m\",\"input\":[", "\"m\"" },
        { "{\"input\":{\"model\":\"m\"}}", "" },
        { "[\"model\"]", "" },
        { "", "" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct prefix p = { 1 };

        assert_true(
            gs_slice_eq(prefix_read(gs_slice_str(rows[i][0]), NULL, &p), gs_slice_str(rows[i][1])));
        assert_int_equal(p.count, 0);
    }
}

static void
the_text_is_read_back(void **state)
{
    static const char *const invalid[] = { "0123456", "012345678", "0123456g", "01234567 1234567" };
    struct prefix p = { 2, { 0xab, 0xfedc0123 } }, read;
    char text[PREFIX_TEXT + 8];

    (void)state;
    assert_true(gs_slice_eq(prefix_text(&p, text), GS_SLICE("000000abfedc0123")));
    for (p.count = 0; p.count < PREFIX_HASHES_MAX; p.count++)
        p.hashes[p.count] = p.count * 2654435761u;
    assert_true(prefix_parse(prefix_text(&p, text), &read));
    assert_memory_equal(&read, &p, sizeof(p));

    memset(text, '0', sizeof(text));
    assert_false(prefix_parse(gs_slice(text, sizeof(text)), &read));
    for (size_t i = 0; i < GS_COUNT(invalid); i++) {
        read.count = 1;
        assert_false(prefix_parse(gs_slice_str(invalid[i]), &read));
        assert_int_equal(read.count, 0);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_hashes_thin_out),
        cmocka_unit_test(only_whole_blocks_count),
        cmocka_unit_test(a_hash_covers_all_before_it),
        cmocka_unit_test(the_order_of_members_does_not_matter),
        cmocka_unit_test(the_model_is_returned),
        cmocka_unit_test(the_text_is_read_back),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
