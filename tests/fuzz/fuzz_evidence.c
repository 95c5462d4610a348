/* fuzz_evidence.c - evidence records of other nodes. No record exceeds what one node may claim. */
#include "mesh/node/evidence_wire.h"
#include "tests/fuzz/fuzz.h"

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct observation items[EVIDENCE_ITEMS_MAX];
    size_t count;

    if (evidence_wire_read(gs_slice(data, size), 0, items, &count) != GS_E_OK)
        return 0;
    for (size_t i = 0; i < count; i++) {
        GS_ASSERT(items[i].at_ms <= 0);
        GS_ASSERT(items[i].until_ms <=
                  (items[i].kind == OBSERVED_COOLING ? COOLING_MAX_MS : EVIDENCE_TTL_MS));
        for (size_t k = 0; k < GS_COUNT(items[i].failures); k++)
            GS_ASSERT(items[i].failures[k] <= EVIDENCE_FAILURES);
    }
    return 0;
}
