/* fuzz_seen.c - the key of a call that authorization has seen, as another node may send it. */
#include <gossamer/limits/access.h>

#include "mesh/node/history/seen_history.h"
#include "tests/fuzz/fuzz.h"

static void
read_back(void *arg, const struct history_key *key, const struct tally *t)
{
    const struct seen_call *written = arg;
    struct seen_call c;

    GS_ASSERT(seen_history_read(key, t, &c));
    GS_ASSERT(GS_ALL(i, SEEN_FIELDS, gs_slice_eq(c.texts[i], written->texts[i])));
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct seen_call c = { .allowed = 1 };
    GS_BUF_LOCAL(key, SEEN_KEY_BYTES_MAX);

    if (!seen_read_key(gs_slice(data, size), &c))
        return 0;
    seen_put_key(&c, &key);
    GS_ASSERT(gs_slice_eq(gs_buf_slice(&key), gs_slice(data, size)));
    seen_history_write(&c, read_back, &c);
    return 0;
}
