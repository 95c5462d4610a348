/* fuzz_delegated.c - responses of SPIRE's Delegated Identity API. The seeds have the root below. */
#include "mesh/node/identity/delegated.h"
#include "tests/fuzz/fuzz.h"
#include "tests/unit/certs.h"

static const struct credentials *
node_credentials(void)
{
    static struct credentials *node;

    if (!node) {
        struct pem leaf = cert_pem(&(struct cert){ 2, 1, "URI:spiffe://x/node/a" });
        struct pem root = cert_pem(&(struct cert){ 1, 1 }), key = key_pem(2);
        struct credentials_svid s = { gs_slice_str(leaf.text), gs_slice_str(key.text),
                                      gs_slice_str(root.text) };

        GS_ASSERT(credentials_parse(&s, 1, "x", "a", &node, NULL) == GS_E_OK);
    }
    return node;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct credentials *node = node_credentials();
    struct credentials *pod, *all;
    char id[SPIFFE_ID_MAX + 1];
    struct gs_why why;

    if (delegated_decode(gs_slice(data, size), "/ns/ai/sa/web", node, &pod, &why) != GS_E_OK)
        return 0;
    all = credentials_for_pods(node, (const struct credentials *[]){ pod }, 1);
    GS_ASSERT(strcmp(credentials_principal(all, "ai/web", id), "spiffe://x/ns/ai/sa/web") == 0);
    GS_ASSERT(!credentials_principal(all, "ai/other", id)[0]);
    credentials_unref(all);
    credentials_unref(pod);
    return 0;
}
