/* svid.c - checks that a certificate is a valid SVID, by the SPIFFE ID and X.509-SVID standards.
 * That covers the syntax of its SPIFFE ID, its key usages, and its chain up to a trusted root. */
#include "mesh/base/tls/parts.h"

#define SCHEME "spiffe://"
#define DOMAIN_MAX 255
#define DOMAIN_CHARACTERS "abcdefghijklmnopqrstuvwxyz0123456789.-_"
#define PATH_CHARACTERS DOMAIN_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define INTERMEDIATES_MAX 4

void
svid_fini(struct svid *s)
{
    X509_free(s->leaf);
    sk_X509_pop_free(s->chain, X509_free);
    EVP_PKEY_free(s->key);
    gs_free(s->id);
}

/* ---- SPIFFE IDs ---- */

struct gs_slice
svid_domain(const char *id)
{
    id += strlen(SCHEME);
    return gs_slice(id, strspn(id, DOMAIN_CHARACTERS));
}

const char *
svid_path(const char *id)
{
    struct gs_slice domain = svid_domain(id);

    return domain.ptr + domain.len;
}

static bool
is_spiffe_id(const char *id)
{
    const char *at;

    if (!gs_slice_starts(gs_slice_str(id), GS_SLICE(SCHEME)) || svid_domain(id).len == 0 ||
        svid_domain(id).len > DOMAIN_MAX)
        return false;
    at = svid_path(id);
    do {
        size_t len;

        if (*at++ != '/')
            return false;
        len = strspn(at, PATH_CHARACTERS);
        if (len <= 2 && strspn(at, ".") == len) /* empty, "." or ".." */
            return false;
        at += len;
    } while (*at);
    return true;
}

bool
svid_has_mesh_path(const char *id)
{
    struct gs_slice rest = gs_slice_str(svid_path(id) + 1), part[5];
    size_t count = 0;

    while (count < GS_COUNT(part) && gs_slice_cut(&rest, '/', &part[count]))
        count++;
    if (count == 2)
        return gs_slice_eq(part[0], GS_SLICE("node"));
    return count == 4 && gs_slice_eq(part[0], GS_SLICE("ns")) &&
           gs_slice_eq(part[2], GS_SLICE("sa"));
}

struct gs_slice
svid_id_of_account(struct gs_slice sibling, struct gs_slice account, char out[SPIFFE_ID_MAX + 1])
{
    struct gs_slice domain = gs_slice_before(gs_slice_from(sibling, strlen(SCHEME)), '/');
    ptrdiff_t slash = gs_slice_find(account, '/');
    size_t len = strlen(SCHEME "/ns//sa") + domain.len + account.len;

    if (slash < 0 || slash != gs_slice_rfind(account, '/') || len > SPIFFE_ID_MAX)
        return GS_SLICE_NONE;
    (void)snprintf(out, SPIFFE_ID_MAX + 1, SCHEME "%.*s/ns/%.*s/sa%.*s", GS_SLICE_FMT(domain),
                   (int)slash, account.ptr, GS_SLICE_FMT(gs_slice_from(account, (size_t)slash)));
    return strlen(out) == len && is_spiffe_id(out) ? gs_slice(out, len) : GS_SLICE_NONE;
}

/* ---- leaves ---- */

static enum reason
copy_id(const ASN1_STRING *uri, char **id)
{
    size_t len = (size_t)ASN1_STRING_length(uri);
    char *text = gs_slice_dup(gs_slice(ASN1_STRING_get0_data(uri), len));

    if (len > SPIFFE_ID_MAX || strlen(text) != len || !is_spiffe_id(text)) {
        gs_free(text);
        return REASON_TLS_NAME;
    }
    *id = text;
    return REASON_NONE;
}

static bool
has_leaf_usages(X509 *leaf)
{
    uint32_t both = XKU_SSL_SERVER | XKU_SSL_CLIENT;
    uint32_t signing = KU_DIGITAL_SIGNATURE | KU_KEY_CERT_SIGN | KU_CRL_SIGN;

    /* If the certificate lacks a usage extension, OpenSSL reports all of its usages as set. */
    return !(X509_get_extension_flags(leaf) & EXFLAG_CA) &&
           (X509_get_key_usage(leaf) & signing) == KU_DIGITAL_SIGNATURE &&
           (X509_get_extended_key_usage(leaf) & both) == both;
}

enum reason
svid_check(X509 *leaf, char **id)
{
    GENERAL_NAMES *all = X509_get_ext_d2i(leaf, NID_subject_alt_name, NULL, NULL);
    const ASN1_STRING *uri = NULL;
    enum reason why = REASON_TLS_URI_COUNT;
    int uris = 0;

    for (int i = 0; i < sk_GENERAL_NAME_num(all); i++) {
        const GENERAL_NAME *n = sk_GENERAL_NAME_value(all, i);

        if (n->type == GEN_URI) {
            uri = n->d.uniformResourceIdentifier;
            uris++;
        }
    }
    if (uris == 1)
        why = has_leaf_usages(leaf) ? copy_id(uri, id) : REASON_TLS_USAGE;
    GENERAL_NAMES_free(all);
    return why;
}

/* ---- chains ---- */

static enum reason
reason_of(int error)
{
    switch (error) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
        return REASON_TLS_EXPIRED;
    case X509_V_ERR_CERT_NOT_YET_VALID:
        return REASON_TLS_NOT_YET_VALID;
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
        return REASON_TLS_UNKNOWN_CA;
    case X509_V_ERR_INVALID_PURPOSE:
    case X509_V_ERR_KU_KEY_CERT_SIGN_INVALID_FOR_NON_CA:
        return REASON_TLS_USAGE;
    default:
        return REASON_TLS_CHAIN;
    }
}

/* We verify chains in OpenSSL's strict mode. This callback accepts a few omissions that are common
 * and grant nothing. For example, `openssl req -x509` makes roots without a key usage. */
static int
allow_omissions(int valid, X509_STORE_CTX *chain)
{
    int error = X509_STORE_CTX_get_error(chain);

    return valid || error == X509_V_ERR_MISSING_AUTHORITY_KEY_IDENTIFIER ||
           error == X509_V_ERR_MISSING_SUBJECT_KEY_IDENTIFIER ||
           error == X509_V_ERR_CA_BCONS_NOT_CRITICAL ||
           error == X509_V_ERR_CA_CERT_MISSING_KEY_USAGE;
}

/* Returns an X509_V_ code. */
static int
verify(STACK_OF(X509) * roots, const struct svid *s, uint64_t wall_ms, struct gs_digest *root)
{
    X509_STORE_CTX *chain = X509_STORE_CTX_new();
    int error = X509_V_OK;

    GS_ASSERT(chain);
    GS_ASSERT(X509_STORE_CTX_init(chain, NULL, s->leaf, s->chain));
    GS_ASSERT(X509_STORE_CTX_set_purpose(chain, X509_PURPOSE_SSL_CLIENT));
    X509_STORE_CTX_set0_trusted_stack(chain, roots);
    X509_STORE_CTX_set_depth(chain, INTERMEDIATES_MAX);
    X509_STORE_CTX_set_verify_cb(chain, allow_omissions);
    X509_STORE_CTX_set_flags(chain, X509_V_FLAG_X509_STRICT | X509_V_FLAG_PARTIAL_CHAIN);
    X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(chain), SECURITY_LEVEL);
    if (wall_ms > 0)
        X509_STORE_CTX_set_time(chain, 0, (time_t)(wall_ms / 1000));
    else
        X509_STORE_CTX_set_flags(chain, X509_V_FLAG_NO_CHECK_TIME);
    if (X509_verify_cert(chain) == 1) {
        STACK_OF(X509) *path = X509_STORE_CTX_get0_chain(chain);

        *root = svid_fingerprint(sk_X509_value(path, sk_X509_num(path) - 1));
    } else {
        error = X509_STORE_CTX_get_error(chain);
        error = error == X509_V_OK ? X509_V_ERR_UNSPECIFIED : error;
    }
    X509_STORE_CTX_free(chain);
    return error;
}

/* After a rotation, the old and the new root often have the same name. If the certificates have no
 * key identifiers, OpenSSL tries only the first such root. So after a bad signature, we try each
 * other root by itself. */
enum reason
svid_verify(const struct credentials *c, const struct svid *s, uint64_t wall_ms,
            struct gs_digest *root)
{
    int error;

    ERR_set_mark();
    error = verify(c->roots, s, wall_ms, root);
    for (int i = 1; error == X509_V_ERR_CERT_SIGNATURE_FAILURE && i < sk_X509_num(c->roots); i++) {
        STACK_OF(X509) *one = sk_X509_new_null();

        GS_ASSERT(sk_X509_push(one, sk_X509_value(c->roots, i)) == 1);
        if (verify(one, s, wall_ms, root) == X509_V_OK)
            error = X509_V_OK;
        sk_X509_free(one);
    }
    ERR_pop_to_mark();
    return error == X509_V_OK ? REASON_NONE : reason_of(error);
}

/* ---- fields ---- */

bool
svid_public_key(X509 *x, uint8_t out[CRYPTO_PUBLIC_BYTES])
{
    ASN1_OBJECT *algorithm;
    const unsigned char *bytes;
    int len;

    if (!X509_PUBKEY_get0_param(&algorithm, &bytes, &len, NULL, X509_get_X509_PUBKEY(x)) ||
        OBJ_obj2nid(algorithm) != NID_ED25519 || len != CRYPTO_PUBLIC_BYTES)
        return false;
    memcpy(out, bytes, CRYPTO_PUBLIC_BYTES);
    return true;
}

struct gs_id
svid_node(X509 *leaf)
{
    uint8_t key[CRYPTO_PUBLIC_BYTES];

    return svid_public_key(leaf, key) ? crypto_key_id(key) : (struct gs_id){ { 0 } };
}

struct gs_digest
svid_fingerprint(const X509 *x)
{
    unsigned char hash[EVP_MAX_MD_SIZE];
    struct gs_digest d = { { 0 } };

    if (X509_digest(x, EVP_sha256(), hash, NULL))
        memcpy(d.bytes, hash, sizeof(d.bytes));
    return d;
}

uint64_t
svid_time_ms(const ASN1_TIME *t)
{
    struct tm parts;
    time_t seconds = ASN1_TIME_to_tm(t, &parts) ? timegm(&parts) : 0;

    return seconds > 0 ? (uint64_t)seconds * 1000 : 0;
}
