/* test_diff.c - the difference between two texts, as `apply --dry-run` shows it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "mesh/model/config/diff.h"

static void
only_changes_and_their_context_are_shown(void **state)
{
    static const struct {
        const char *before, *after, *shown;
    } rows[] = {
        { "", "", "" },
        { "a\nb\n", "a\nb\n", "" },
        { "", "a\n", "+ a\n" },
        { "a\n", "", "- a\n" },
        { "a\na\n", "a\n", "  a\n- a\n" },
        { "a\nb\nc\n", "x\nb\ny\n", "- a\n+ x\n  b\n- c\n+ y\n" },
        { "a\nb\nc\n", "b\nc\na\n", "- a\n  b\n  c\n+ a\n" },
        { "1\n2\n3\n4\n5\na\n6\n7\n8\n9\n", "1\n2\n3\n4\n5\n6\n7\n8\n9\n",
          "  ...\n  3\n  4\n  5\n- a\n  6\n  7\n  8\n  ...\n" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        GS_BUF_LOCAL(out, 4096);

        diff_lines(gs_slice_str(rows[i].before), gs_slice_str(rows[i].after), &out);
        assert_string_equal(gs_buf_cstr(&out), rows[i].shown);
    }
}

static void
huge_texts_are_shown_as_replaced(void **state)
{
    GS_BUF_LOCAL(before, 1u << 20);
    GS_BUF_LOCAL(after, 1u << 20);
    GS_BUF_LOCAL(out, 1u << 20);

    (void)state;
    for (int i = 0; i < 5000; i++) {
        (void)gs_buf_put_str(&before, "a\nb\n");
        (void)gs_buf_put_str(&after, "b\nc\n");
    }
    diff_lines(gs_buf_slice(&before), gs_buf_slice(&after), &out);
    assert_int_equal(out.len, 2 * (before.len + after.len));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_changes_and_their_context_are_shown),
        cmocka_unit_test(huge_texts_are_shown_as_replaced),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
