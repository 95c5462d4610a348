/* fuzz_cgroup.c - /proc/PID/cgroup, of which a pod can name a part. */
#include "mesh/features/kubernetes/parent/scan.h"
#include "tests/fuzz/fuzz.h"

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char uid[POD_UID_TEXT];

    if (scan_read_cgroup(gs_slice(data, size), uid))
        GS_ASSERT(strlen(uid) >= 32 && uid[strspn(uid, "0123456789abcdefABCDEF-")] == '\0');
    return 0;
}
