/* fuzz_pod_plan.c - what a node sends to its privileged parent. Rules can be made of any plan that
 * is accepted. */
#include "mesh/features/kubernetes/parent/rules.h"
#include "tests/fuzz/fuzz.h"

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct pod_plan sent = { .mode = 0 }, plan;

    if (size > 0)
        memcpy(&sent, data, size < sizeof(sent) ? size : sizeof(sent));
    if (wire_read_plan(gs_slice(&sent, sizeof(sent)), &plan)) /* -1: no kernel gets them */
        GS_ASSERT(rules_write(-1, &(struct rules){ &plan, { { 4 }, { 6 } } }, NULL) == GS_E_IO);
    return 0;
}
