/* fuzz_model_list.c - the lists of models of two targets. What the node makes of them is a list
 * again, which a policy can filter. */
#include <gossamer/base/check.h>

#include "proxy/agents/calls/mcp_list.h"
#include "proxy/agents/providers/model_list.h"
#include "tests/fuzz/fuzz.h"

static bool
allows_some(struct mcp_list *l, const struct mcp_call *c)
{
    (void)l;
    return c->values[MCP_MODEL].len % 2 == 0;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct origin origins[] = { { .serves = GS_SLICE("a*\0b\0") },
                                      { .models = GS_SLICE("c\0d\0") } };
    const struct endpoint targets[] = { { .origin = &origins[0] }, { .origin = &origins[1] } };
    struct model_list lists[] = { { GS_SLICE(""), &targets[0] },
                                  { gs_slice(data, size), &targets[1] } };
    struct gs_buf merged = { .max = 1u << 24 }, again = merged, filtered = merged;

    mcp_list_filter(&(struct mcp_list){ allows_some, &filtered, true }, lists[1].json);
    (void)gs_slice_cut(&lists[1].json, '\n', &lists[0].json);
    if (model_list_merge(lists, 2, 0, &merged) > 0) {
        lists[1].json = gs_buf_slice(&merged);
        GS_ASSERT(model_list_merge(&lists[1], 1, 0, &again) == 1);
    }
    gs_buf_fini(&merged);
    gs_buf_fini(&again);
    gs_buf_fini(&filtered);
    return 0;
}
