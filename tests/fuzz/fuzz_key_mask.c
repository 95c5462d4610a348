/* fuzz_key_mask.c - the response of a target that may repeat the node's key. The first byte is the
 * size of its pieces. What is passed on has the same length, and never has the key. */
#include <gossamer/base/check.h>

#include "proxy/exchange/key_mask.h"
#include "tests/fuzz/fuzz.h"

#define KEY "sk-ab/ab+abab=0123"

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    GS_ARENA_LOCAL(arena, 1024);
    GS_BUF_LOCAL(passed, SIZE_MAX);
    struct key_mask m = { &arena };

    if (size == 0)
        return 0;
    key_mask_add(&m, GS_SLICE(KEY), KEY_EVERYWHERE);
    key_mask_head(
        &m, &(struct head){ .status = data[0] & 128 ? 401 : 200, .framing = FRAMING_CHUNKED });
    for (size_t at = 1, piece = data[0] % 32 + 1; at < size; at += piece) {
        GS_BUF_LOCAL(room, SIZE_MAX);

        (void)gs_buf_put_slice(
            &passed, key_mask_feed(&m, gs_slice(data + at, GS_MIN(piece, size - at)), &room));
    }
    (void)gs_buf_put_slice(&passed, key_mask_end(&m));
    GS_ASSERT(passed.len == size - 1);
    GS_ASSERT(passed.len == 0 || !gs_slice_contains(gs_buf_slice(&passed), KEY));
    return 0;
}
