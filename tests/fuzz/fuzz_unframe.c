/* fuzz_unframe.c - the frames of WebSockets and of Amazon's event streams. The result does not
 * depend on the pieces. */
#include <gossamer/base/check.h>

#include "proxy/agents/read/unframe.h"
#include "tests/fuzz/fuzz.h"

/* Returns a hash of all that the three readers have found. */
static uint64_t
read_all(const uint8_t *data, size_t size, size_t step)
{
    struct unframe_aws aws[2] = { { false }, { true } };
    struct tokens tokens[2] = { { .is_list = true }, { .is_list = true } };
    struct unframe_socket socket = { 0 };
    uint64_t hash = 0, events = 0;

    for (size_t at = 0; at < size; at += step) {
        struct gs_slice bytes = gs_slice(data + at, size - at < step ? size - at : step), payload;

        for (size_t i = 0; i < 2; i++)
            events += unframe_feed_aws(&aws[i], &tokens[i], bytes);
        for (enum unframe_piece p; (p = unframe_next(&socket, &bytes, &payload)) != UNFRAME_MORE;) {
            for (size_t i = 0; i < (p == UNFRAME_DATA ? payload.len : 1); i++) {
                char plain = 0;

                if (p == UNFRAME_DATA)
                    unframe_unmask(&socket, gs_slice(payload.ptr + i, 1), &plain);
                hash = hash * 31 + (uint8_t)plain + 256 * p;
            }
        }
        GS_ASSERT(bytes.len == 0);
    }
    for (size_t i = 0; i < 2; i++)
        hash = hash * 31 + tokens_count(&tokens[i], TOKENS_INPUT) +
               tokens_count(&tokens[i], TOKENS_OUTPUT);
    return hash * 31 + events;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint64_t hash = read_all(data, size, 1);

    GS_ASSERT(read_all(data, size, size) == hash && read_all(data, size, 2 + size % 40) == hash);
    return 0;
}
