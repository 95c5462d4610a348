/* fuzz_cni.c - a CNI list of another program. Adding our entry twice changes nothing more, and
 * removing it restores the list. */
#include "mesh/features/kubernetes/parent/cni.h"
#include "tests/fuzz/fuzz.h"

#define ENTRY GS_SLICE("{\"type\":\"" CNI_PLUGIN "\"}")

static bool
edit(struct gs_slice list, struct gs_slice entry, struct gs_buf *out)
{
    gs_buf_init(out, 2 * list.len + 100);
    return cni_edit_list(list, entry, out, NULL) == GS_E_OK;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_buf without, with = { 0 }, again = { 0 }, restored = { 0 };
    struct gs_slice input = gs_slice(data, size);

    GS_ASSERT(cni_argument(input, "K8S_POD_UID").len <= size);
    if (edit(input, GS_SLICE(""), &without) && edit(input, ENTRY, &with)) {
        GS_ASSERT(edit(gs_buf_slice(&with), ENTRY, &again));
        GS_ASSERT(gs_slice_eq(gs_buf_slice(&again), gs_buf_slice(&with)));
        GS_ASSERT(edit(gs_buf_slice(&with), GS_SLICE(""), &restored));
        GS_ASSERT(gs_slice_eq(gs_buf_slice(&restored), gs_buf_slice(&without)));
    }
    gs_buf_fini(&without);
    gs_buf_fini(&with);
    gs_buf_fini(&again);
    gs_buf_fini(&restored);
    return 0;
}
