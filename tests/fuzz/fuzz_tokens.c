/* fuzz_tokens.c - responses of language models. The model is always a valid label, and the result
 * does not depend on the pieces. */
#include <gossamer/base/check.h>

#include "proxy/telemetry/tokens.h"
#include "tests/fuzz/fuzz.h"

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    for (int stream = 0; stream < 2; stream++) {
        struct tokens whole = { .events = stream }, pieces = whole;
        size_t events = tokens_feed(&whole, gs_slice(data, size));

        for (size_t i = 0; i < size; i++)
            events -= tokens_feed(&pieces, gs_slice(data + i, 1));
        GS_ASSERT(events == 0);
        GS_ASSERT(memchr(whole.model, 0, sizeof(whole.model)));
        GS_ASSERT(stat_is_label(gs_slice_str(whole.model)));
        GS_ASSERT(memcmp(whole.usage, pieces.usage, sizeof(whole.usage)) == 0);
    }
    return 0;
}
