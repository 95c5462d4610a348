/* fuzz_invites.c - the table of invites, as it arrives at the key service. A table that was read
 * must survive a round trip and a merge with itself, and the steps of a rotation. */
#include <gossamer/limits/gossip.h>

#include "mesh/node/identity/invite_table.h"
#include "tests/fuzz/fuzz.h"

#define NOW_MS 2000

static void
use(struct invite_table *t)
{
    static struct crypto_node_key ca = { .seed = { 1 } };
    uint64_t digest = invite_table_digest(t);
    struct invite_table copy = { .bytes = 0 };
    struct gs_buf bytes;

    gs_buf_init(&bytes, 2 * INVITES_BYTES_MAX);
    invite_table_write(t, &bytes);
    GS_ASSERT(invite_table_read(gs_buf_slice(&bytes), &copy));
    invite_table_merge(t, &copy);
    GS_ASSERT(invite_table_digest(&copy) == digest && invite_table_digest(t) == digest);

    crypto_node_key_derive(&ca);
    invite_table_intersect(t, NOW_MS, ca.public_key, &copy);
    invite_table_rotate(t, NOW_MS, &ca, ca.public_key);
    invite_table_follow(&copy, NOW_MS, ca.public_key, t);
    if (copy.chain.count > 0)
        (void)invite_table_leads(&copy, copy.chain.items[0].ca, ca.public_key);
    invite_table_clear(&copy);
    gs_buf_fini(&bytes);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct invite_table t = { .bytes = 0 };

    if (invite_table_read(gs_slice(data, size), &t))
        use(&t);
    invite_table_clear(&t);
    return 0;
}
