/* fuzz_workload.c - responses of the Workload API, with their certificates, keys and bundles. */
#include "mesh/node/identity/identity.h"
#include "mesh/node/identity/source.h"
#include "tests/fuzz/fuzz.h"

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct credentials_info info;
    struct credentials *c;
    struct gs_why why;

    if (spiffe_decode(gs_slice(data, size), "x", "a", &c, &why) != GS_E_OK)
        return 0;
    (void)issued_expiry(c, 1, &info);
    GS_ASSERT(gs_slice_starts(gs_slice_str(credentials_principal(c, "ai/web", info.name)),
                              GS_SLICE("spiffe://x/")));
    credentials_unref(c);
    return 0;
}
