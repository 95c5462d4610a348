/* fuzz_takeover.c - messages between two processes of a node. The first byte is the type. */
#include <gossamer/base/channel.h>

#include "mesh/node/takeover/message.h"
#include "tests/fuzz/fuzz.h"

/* False: the bytes are malformed. */
static bool
rewrite(unsigned type, struct gs_slice bytes, struct gs_buf *out)
{
    struct gs_arena arena;
    struct message m;
    bool valid;

    gs_arena_init(&arena, NULL, 0, 1024);
    gs_buf_init(out, CHANNEL_BYTES_MAX);
    valid = message_read(type, bytes, &arena, &m) == GS_E_OK;
    if (valid)
        message_write(&m, out);
    gs_arena_fini(&arena);
    return valid;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_buf once, twice;

    if (size == 0 || !rewrite(data[0], gs_slice(data + 1, size - 1), &once))
        return 0;
    GS_ASSERT(rewrite(data[0], gs_buf_slice(&once), &twice));
    GS_ASSERT(gs_slice_eq(gs_buf_slice(&once), gs_buf_slice(&twice)));
    gs_buf_fini(&once);
    gs_buf_fini(&twice);
    return 0;
}
