/* credentials.h - the certificates that a node presents, and the roots that it trusts. They are
 * either derived from the mesh key, or issued by something else. Each certificate is an SVID: an
 * X.509 certificate that names a SPIFFE ID. Credentials are immutable once they are shared, so any
 * thread may use them. Sources: the SPIFFE ID and X.509-SVID standards, RFC 5280. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/version.h>

#define SPIFFE_ID_MAX 2048 /* Bytes of a SPIFFE ID; see section 2.3 of the SPIFFE ID standard. */
#define CREDENTIALS_SEED_BYTES 32                      /* of an Ed25519 key */
#define CREDENTIALS_NEVER_MS UINT64_C(253402300799000) /* no expiry: RFC 5280 4.1.2.5 */

struct credentials;
struct grant;
struct key_share;

struct credentials_mesh { /* the input of credentials_derive(); all borrowed */
    const uint8_t *node_seed;
    const char *domain, *node;
    const struct credentials_ca {
        uint8_t seed[CREDENTIALS_SEED_BYTES];
        struct gs_digest key; /* hash of the mesh key, for the CA's subject name */
        /* A limited node, which joined with an invite, does not have the CA's `seed`. It sets this
         * field instead, to the values that were derived from the mesh key for it (grant.h). NULL
         * on a full node. */
        const struct key_share *share;
    } * cas;
    size_t count;
    size_t issuer; /* the index of the CA that signs this node's certificates */
    /* On a limited node, its grant; such a node signs its certificates itself. Otherwise NULL. */
    const struct grant *grant;
};

/* Derives credentials from mesh keys. They can issue an SVID for any caller. The same input gives
 * the same certificates, byte for byte. */
struct credentials *credentials_derive(const struct credentials_mesh *m);
/* Computes the signature of the CA's own certificate, for key_share.root_signature. */
void credentials_sign_root(const struct credentials_ca *ca, uint8_t out[64]);
/* Makes a self-signed certificate that proves that this node has its node key. The node presents it
 * at the key service, the TLS protocol by which nodes exchange mesh keys (trust.h). `grant` is the
 * encoded grant of an invite, or empty. */
struct credentials *credentials_self_signed(const uint8_t node_seed[CREDENTIALS_SEED_BYTES],
                                            struct gs_slice grant);

struct credentials_svid {  /* borrowed; each is PEM or concatenated DER */
    struct gs_slice chain; /* the leaf comes first */
    struct gs_slice key, bundle;
};

/* Reads credentials that something else has issued. For itself, the node uses the SVID with the
 * path /node/NAME, or else the first one that is not a service's, or else the first one. Dates are
 * not checked.
 * domain   the trust domain; NULL: that of the first SVID
 * returns  GS_E_INVALID if an SVID is not of the domain, or does not match its key or bundle */
gs_err credentials_parse(const struct credentials_svid *svids, size_t count, const char *domain,
                         const char *node, struct credentials **out, struct gs_why *why)
    GS_MUST_CHECK;

/* Combines the SVID and the roots of `node` with the first SVID of each pod. In the result, a
 * service account without an SVID has no certificate, and does not fall back to the node's. */
struct credentials *credentials_for_pods(const struct credentials *node,
                                         const struct credentials *const *pods, size_t count);

/* This function and the next accept NULL. */
struct credentials *credentials_ref(struct credentials *c);
void credentials_unref(struct credentials *c);

const char *credentials_domain(const struct credentials *c);
/* The SPIFFE ID of a caller. caller: NS/NAME, or NULL for the node.
 * Returns out, which is empty if credentials_for_pods() has no SVID for the caller. */
const char *credentials_principal(const struct credentials *c, const char *caller,
                                  char out[SPIFFE_ID_MAX + 1]);
/* The index of the root with this fingerprint; -1: it is not trusted. */
int credentials_find_root(const struct credentials *c, const struct gs_digest *fingerprint);
/* Appends all trusted roots, as PEM. */
void credentials_bundle(const struct credentials *c, struct gs_buf *out);

struct credentials_info {
    char name[SPIFFE_ID_MAX + 1]; /* SPIFFE ID of a leaf, subject of a root */
    struct gs_digest fingerprint;
    /* Since 1970. A leaf counts as expired once any certificate of its chain, or its root, has. */
    uint64_t not_before_ms, not_after_ms;
};

/* Describe the leaf or root certificate at this index, or return false if there are no more. Leaf 0
 * is the node's own. */
bool credentials_leaf(const struct credentials *c, size_t index, struct credentials_info *out);
bool credentials_root(const struct credentials *c, size_t index, struct credentials_info *out);
