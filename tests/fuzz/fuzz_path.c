/* fuzz_path.c - paths. Each reading removes what it should. A bit that is not reported to matter
 * changes nothing, so policies may skip that reading. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>
#include <gossamer/base/path.h>

#include "tests/fuzz/fuzz.h"

static bool
has(struct gs_slice s, const char *part)
{
    return memmem(s.ptr, s.len, part, strlen(part)) != NULL;
}

/* The iterator gives this reading, unless it reports the path as unreadable. */
static bool
is_iterated(struct gs_slice in, struct gs_slice wanted)
{
    struct path_readings all;
    struct gs_slice path;

    path_readings_init(&all, in);
    while (path_next_reading(&all, &path)) {
        if (path.len == 0 || gs_slice_eq(path, wanted))
            return true;
    }
    return false;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_slice in = size > 0 ? gs_slice(data, size) : GS_SLICE("");
    char *a = gs_alloc(size + 1), *b = gs_alloc(size + 1);
    unsigned matters = 0, ignored = 0;

    for (unsigned reading = 0; reading < PATH_READINGS; reading++) {
        struct gs_slice path = path_read(in, reading, a, &ignored);

        GS_ASSERT(gs_slice_eq(path, path_read(in, reading & matters, b, &matters)));
        GS_ASSERT(path.len > 0 && path.ptr[0] == '/');
        GS_ASSERT(!has(path, "//") || (reading & PATH_KEEP_EMPTY));
        GS_ASSERT(!has(path, ";") || (reading & PATH_KEEP_PARAMETERS));
        if (!(reading & PATH_KEEP_DOTS))
            GS_ASSERT(!has(path, "/./") && !has(path, "/../") &&
                      !gs_slice_ends(path, GS_SLICE("/..")));
        GS_ASSERT(reading % 61 != size % 61 || is_iterated(in, path));
    }
    GS_ASSERT(matters == 0 || !path_is_plain(path_without_query(in)));
    gs_free(a);
    gs_free(b);
    return 0;
}
