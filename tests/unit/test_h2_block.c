/* test_h2_block.c - field blocks of a server, before nghttp2 gets them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proxy/http2/h2_block.h"

#define STREAM "\0\0\0\1"
#define BEGIN "\0\0\0\1\0" STREAM /* an empty HEADERS frame */
#define DATA "\0\0\2\0\0" STREAM "ab"

static void
collect(struct gs_slice frames, void *to)
{
    assert_int_equal(gs_buf_put_slice(to, frames), GS_E_OK);
}

/* expected: empty if the input is refused. */
static void
check(struct gs_slice in, struct gs_slice expected)
{
    static const size_t steps[] = { 1, 2, 8, 9, 10, 12, 1 << 20 };

    for (size_t i = 0; i < GS_COUNT(steps); i++) {
        struct h2_block b = { 0 };
        struct gs_buf out;
        bool ok = true;

        gs_buf_init(&out, 1 << 20);
        for (size_t at = 0, n; ok && at < in.len; at += n) {
            n = in.len - at < steps[i] ? in.len - at : steps[i];
            ok = h2_block_feed(&b, gs_slice(in.ptr + at, n), collect, &out);
        }
        assert_int_equal(ok, expected.len > 0);
        assert_true(!ok || (gs_slice_eq(gs_buf_slice(&out), expected) && b.fields.cap == 0));
        gs_buf_fini(&out);
        gs_buf_fini(&b.fields);
    }
}

static void
blocks_are_joined(void **state)
{
    const struct gs_slice usual = GS_SLICE("\0\0\1\1\4" STREAM "\x88" DATA);
    const struct gs_slice empty = GS_SLICE(BEGIN "\0\0\0\x09\4" STREAM);

    (void)state;
    check(usual, usual);
    check(empty, empty);
    /* With END_STREAM, padding and a priority. Its last string is incomplete. */
    check(GS_SLICE(DATA "\0\0\x09\1\x29" STREAM "\2prior\x88..\0\0\2\x09\4" STREAM "\1\x7f" DATA),
          GS_SLICE(DATA "\0\0\0\1\1" STREAM "\0\0\3\x09\4" STREAM "\x88\1\x7f" DATA));
}

static void
wrong_blocks_are_refused(void **state)
{
    struct gs_buf endless;

    (void)state;
    check(GS_SLICE(BEGIN DATA), GS_SLICE_NONE);
    check(GS_SLICE(BEGIN "\0\0\0\x09\4\0\0\0\3"), GS_SLICE_NONE);  /* another stream */
    check(GS_SLICE(BEGIN "\0\x40\1\x09\4" STREAM), GS_SLICE_NONE); /* above 16 KiB */
    check(GS_SLICE("\0\0\1\1\x08" STREAM "\1"), GS_SLICE_NONE);    /* too much padding */
    gs_buf_init(&endless, 1 << 20);
    collect(GS_SLICE(BEGIN), &endless);
    for (int i = 0; i < H2_BLOCK_FRAMES_MAX; i++)
        collect(GS_SLICE("\0\0\0\x09\0" STREAM), &endless);
    check(gs_buf_slice(&endless), GS_SLICE_NONE);
    gs_buf_fini(&endless);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(blocks_are_joined),
        cmocka_unit_test(wrong_blocks_are_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
