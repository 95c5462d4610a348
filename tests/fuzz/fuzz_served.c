/* fuzz_served.c - an instance's response to GET /v1/models. The node publishes the result in a
 * record, so other nodes must accept it, and it must not contain a pattern. */
#include <gossamer/limits/inference.h>
#include <gossamer/serving.h>

#include "mesh/node/instances/served.h"
#include "tests/fuzz/fuzz.h"

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_buf models = { .max = SERVED_MODELS_BYTES_MAX + 1 };
    gs_err e = served_parse(gs_slice(data, size), &models);

    GS_ASSERT(!models.failed);
    GS_ASSERT((e == GS_E_MALFORMED) == (models.len == 0));
    GS_ASSERT(serving_check_models(gs_buf_slice(&models), NULL) == GS_E_OK);
    GS_ASSERT(gs_slice_find(gs_buf_slice(&models), '*') < 0);
    gs_buf_fini(&models);
    return 0;
}
