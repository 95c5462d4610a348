/* fuzz_path.c - paths. Every reading is in normal form, and a bit that is not reported to matter
 * changes nothing, so authorization may skip that reading. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>
#include <gossamer/base/path.h>

#include "tests/fuzz/fuzz.h"

static bool
has(struct gs_slice s, const char *part)
{
    return memmem(s.ptr, s.len, part, strlen(part)) != NULL;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_slice in = size > 0 ? gs_slice(data, size) : GS_SLICE("");
    char *a = gs_alloc(size + 1), *b = gs_alloc(size + 1);
    unsigned matters = 0, ignored = 0;

    for (unsigned reading = 0; reading < 2 * PATH_KEEP_PARENTS; reading++) {
        struct gs_slice path = path_normalize(in, reading, a, &ignored);

        GS_ASSERT(gs_slice_eq(path, path_normalize(in, reading & matters, b, &matters)));
        GS_ASSERT(path.len > 0 && path.ptr[0] == '/');
        GS_ASSERT(!has(path, "//") && (!has(path, ";") || (reading & PATH_KEEP_PARAMETERS)));
        if (!(reading & (PATH_EXACT_DOTS | PATH_KEEP_PARENTS)))
            GS_ASSERT(!has(path, "/./") && !has(path, "/../") &&
                      !gs_slice_ends(path, GS_SLICE("/..")));
    }
    gs_free(a);
    gs_free(b);
    return 0;
}
