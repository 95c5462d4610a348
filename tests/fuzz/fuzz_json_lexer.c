/* fuzz_json_lexer.c - any text, in pieces. The lexer, its validator and the parts agree with
 * jansson. */
#include "tests/fuzz/fuzz.h"
#include "tests/fuzz/json_compare.h"

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_rng rng;

    gs_rng_init(&rng, size);
    if (size > 0)
        (void)json_compare(gs_slice(data, size), &rng);
    return 0;
}
