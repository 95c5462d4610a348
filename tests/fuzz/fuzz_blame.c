/* fuzz_blame.c - the errors of model providers. No text that one echoes blames the account. */
#include <gossamer/base/json_out.h>

#include "proxy/agents/read/blame.h"
#include "tests/fuzz/fuzz.h"

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_slice input = gs_slice(data, size);
    struct gs_buf echo;
    struct json_out j;

    (void)blame_error(200, input);
    GS_ASSERT(blame_error(403, input).blame != BLAME_NOBODY);
    gs_buf_init(&echo, 6 * size + 256);
    (void)gs_buf_put_str(&echo, "{\"error\":{\"type\":\"invalid_request_error\",\"message\":");
    json_init(&j, &echo);
    json_slice(&j, input);
    echo.len--; /* the closing quote */
    (void)gs_buf_put_str(&echo, " is unknown\"}}");
    GS_ASSERT(blame_error(400, gs_buf_slice(&echo)).blame < BLAME_SERVER);
    gs_buf_fini(&echo);
    return 0;
}
