/* fuzz_svid.c - the certificate of a peer. An accepted name needs no escapes in a header or a
 * log. */
#include "mesh/base/tls/parts.h"
#include "tests/fuzz/fuzz.h"

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct credentials_ca ca = { .seed = { 1 } };
    static struct credentials *ours;
    struct svid s = { .leaf = d2i_X509(NULL, &data, (long)size) };
    struct gs_digest root;

    if (!ours)
        ours = credentials_derive(&(struct credentials_mesh){ ca.seed, "x", "a", &ca, 1, 0 });
    if (s.leaf) {
        GS_ASSERT(svid_verify(ours, &s, 1000, &root) != REASON_NONE); /* nobody has our CA's key */
        (void)svid_node(s.leaf);
        (void)svid_time_ms(X509_get0_notAfter(s.leaf));
    }
    if (s.leaf && svid_check(s.leaf, &s.id) == REASON_NONE) {
        GS_ASSERT(!strpbrk(s.id, " \"\\,;=%*\r\n"));
        GS_ASSERT(!svid_has_mesh_path(s.id) || svid_path(s.id)[1] == 'n');
    }
    svid_fini(&s);
    ERR_clear_error();
    return 0;
}
