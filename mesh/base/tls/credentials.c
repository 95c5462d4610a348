/* credentials.c - holds a node's certificates, their keys and the trusted roots. They are either
 * derived from the mesh key, or parsed from what an outside issuer has provided. An "SVID" is a
 * certificate with a SPIFFE ID. With the mesh key, the SVID of a service is issued when a
 * connection needs it. */
#include <gossamer/credentials.h>

#include <stdatomic.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/cursor.h>

#include "mesh/base/tls/parts.h"

static struct credentials *
credentials_new(size_t count, const char *domain, const char *node)
{
    struct credentials *c = gs_zalloc(sizeof(*c) + count * sizeof(c->svids[0]));

    c->refs = 1;
    c->count = count;
    c->domain = domain ? gs_strdup(domain) : NULL;
    c->node = gs_strdup(node);
    c->roots = sk_X509_new_null();
    GS_ASSERT(c->roots);
    gs_buf_init(&c->grant, GRANT_BYTES_MAX);
    return c;
}

struct credentials *
credentials_ref(struct credentials *c)
{
    if (c)
        atomic_fetch_add(&c->refs, 1);
    return c;
}

void
credentials_unref(struct credentials *c)
{
    if (!c || atomic_fetch_sub(&c->refs, 1) > 1)
        return;
    for (size_t i = 0; i < c->count; i++)
        svid_fini(&c->svids[i]);
    svid_fini(&c->issuer);
    sk_X509_pop_free(c->roots, X509_free);
    gs_free(c->fingerprints);
    gs_free(c->issuers);
    gs_buf_fini(&c->grant);
    gs_free(c->domain);
    gs_free(c->node);
    gs_free(c);
}

/* ---- roots ---- */

int
credentials_find_root(const struct credentials *c, const struct gs_digest *fingerprint)
{
    for (int i = 0; i < sk_X509_num(c->roots); i++) {
        if (gs_digest_eq(&c->fingerprints[i], fingerprint))
            return i;
    }
    return -1;
}

static void
add_root(struct credentials *c, X509 *root)
{
    struct gs_digest fingerprint = svid_fingerprint(root);
    size_t count = (size_t)sk_X509_num(c->roots);

    if (credentials_find_root(c, &fingerprint) >= 0)
        return;
    (void)X509_get_extension_flags(root); /* fills OpenSSL's cache before threads share the root */
    c->fingerprints = gs_realloc(c->fingerprints, (count + 1) * sizeof(fingerprint));
    c->fingerprints[count] = fingerprint;
    GS_ASSERT(X509_add_cert(c->roots, root, X509_ADD_FLAG_UP_REF));
}

void
credentials_bundle(const struct credentials *c, struct gs_buf *out)
{
    BIO *pem = BIO_new(BIO_s_mem());
    char *text;
    long len;

    GS_ASSERT(pem);
    for (int i = 0; i < sk_X509_num(c->roots); i++)
        (void)PEM_write_bio_X509(pem, sk_X509_value(c->roots, i));
    len = BIO_get_mem_data(pem, &text);
    gs_buf_put(out, text, (size_t)len);
    BIO_free(pem);
}

/* ---- callers ---- */

const char *
credentials_domain(const struct credentials *c)
{
    return c->domain;
}

static const char *
wanted_id(const struct credentials *c, const char *caller, char out[SPIFFE_ID_MAX + 1])
{
    struct gs_slice name = gs_slice_str(caller), ns;

    if (!gs_slice_cut(&name, '/', &ns))
        (void)snprintf(out, SPIFFE_ID_MAX + 1, "spiffe://%s/node/%s", c->domain, c->node);
    else
        (void)snprintf(out, SPIFFE_ID_MAX + 1, "spiffe://%s/ns/%.*s/sa/%.*s", c->domain,
                       GS_SLICE_FMT(ns), GS_SLICE_FMT(name));
    return out;
}

/* Returns the stored SVID with this SPIFFE ID. If there is none, the result depends on whether this
 * node can issue SVIDs. If it can, the result is NULL, so that the caller issues one. If it cannot,
 * the result is the node's own SVID. */
static const struct svid *
find_svid(const struct credentials *c, const char *id)
{
    for (size_t i = 0; i < c->count; i++) {
        if (strcmp(c->svids[i].id, id) == 0)
            return &c->svids[i];
    }
    return c->issuer.key ? NULL : &c->svids[0];
}

static bool
is_withheld(const struct credentials *c, const struct svid *s, const char *wanted)
{
    return c->is_for_pods && strcmp(s->id, wanted) != 0 &&
           gs_slice_starts(gs_slice_str(svid_path(wanted)), GS_SLICE("/ns/"));
}

const char *
credentials_principal(const struct credentials *c, const char *caller, char out[SPIFFE_ID_MAX + 1])
{
    const struct svid *s = find_svid(c, wanted_id(c, caller, out));

    if (s)
        (void)snprintf(out, SPIFFE_ID_MAX + 1, "%s", is_withheld(c, s, out) ? "" : s->id);
    return out;
}

static X509 *
issue(const struct credentials *c, const char *id)
{
    return c->grant.len > 0 ? ca_issue_granted(c->svids[0].key, id, gs_buf_slice(&c->grant))
                            : ca_issue(&c->issuer, c->svids[0].key, id);
}

bool
credentials_present(const struct credentials *c, const char *caller, SSL *ssl)
{
    char id[SPIFFE_ID_MAX + 1];
    const struct svid *s = find_svid(c, wanted_id(c, caller, id));
    X509 *leaf;
    bool used;

    if (s)
        return !is_withheld(c, s, id) &&
               SSL_use_cert_and_key(ssl, s->leaf, s->key, s->chain, 1) == 1;
    leaf = issue(c, id);
    used = SSL_use_cert_and_key(ssl, leaf, c->svids[0].key, NULL, 1) == 1;
    X509_free(leaf);
    return used;
}

struct credentials *
credentials_derive(const struct credentials_mesh *m)
{
    struct credentials *c = credentials_new(1, m->domain, m->node);
    struct svid *node = &c->svids[0];
    char id[SPIFFE_ID_MAX + 1];

    GS_ASSERT(m->issuer < m->count);
    if (m->grant)
        grant_write(m->grant, &c->grant);
    c->issuers = gs_calloc(m->count, sizeof(*c->issuers));
    for (size_t i = 0; i < m->count; i++) {
        struct svid root = ca_root(&m->cas[i]);
        struct grant_issuer *issuer = &c->issuers[sk_X509_num(c->roots)];

        issuer->key = (uint32_t)gs_get_be(m->cas[i].key.bytes, 4);
        GS_ASSERT(svid_public_key(root.leaf, issuer->ca));
        add_root(c, root.leaf);
        if (i == m->issuer)
            c->issuer = root;
        else
            svid_fini(&root);
    }
    node->key = ca_key(m->node_seed);
    node->leaf = issue(c, wanted_id(c, NULL, id));
    /* This cannot fail, because schema.def allows only valid names for the domain and the node. */
    GS_ASSERT(svid_check(node->leaf, &node->id) == REASON_NONE);
    return c;
}

/* A limited node signs its own certificate. We do not verify that signature, because the handshake
 * already proves that the peer has the certificate's key. Only the grant's signatures count. */
enum reason
credentials_check_grant(const struct credentials *c, const struct svid *s, struct gs_slice grant,
                        struct trust_peer *peer)
{
    struct gs_id node = svid_node(s->leaf);
    uint8_t key[CRYPTO_PUBLIC_BYTES];
    struct grant g;

    if (!grant_read(grant, &g) || !svid_public_key(s->leaf, key))
        return REASON_TLS_CHAIN;
    for (int i = 0; i < sk_X509_num(c->roots); i++) {
        if (c->issuers[i].key != g.key || !grant_verify(&g, c->issuers[i].ca, key))
            continue;
        peer->root = c->fingerprints[i];
        peer->grant = trust_grant_of(&g);
        return terms_allow_principal(&g.terms, &node, gs_slice_str(s->id)) ? REASON_NONE
                                                                           : REASON_TLS_NOT_GRANTED;
    }
    return REASON_TLS_UNKNOWN_CA;
}

struct credentials *
credentials_self_signed(const uint8_t node_seed[CREDENTIALS_SEED_BYTES], struct gs_slice grant)
{
    struct credentials *c = credentials_new(1, "", "");
    EVP_PKEY *key = ca_key(node_seed);
    /* "door" is the former name of the key service. It stays, because it is in certificates. */
    X509 *leaf = grant.len > 0 ? ca_issue_granted(key, "spiffe://gossamer.internal/door", grant)
                               : ca_self_signed(key);

    c->svids[0] = (struct svid){ .leaf = leaf, .key = key, .id = gs_strdup("") };
    /* The result is not needed. The call fills OpenSSL's cache in the certificate before threads
     * share it. */
    (void)X509_get_extension_flags(c->svids[0].leaf);
    return c;
}

/* ---- parsing ---- */

static char no_password[] = ""; /* without one, OpenSSL would prompt on the terminal */

static bool
is_der(struct gs_slice bytes)
{
    return bytes.len > 0 && bytes.ptr[0] == (V_ASN1_SEQUENCE | V_ASN1_CONSTRUCTED);
}

static BIO *
open_bytes(struct gs_slice bytes)
{
    BIO *in = BIO_new_mem_buf(bytes.len > 0 ? bytes.ptr : "", (int)bytes.len);

    GS_ASSERT(in);
    ERR_clear_error();
    return in;
}

/* Parses PEM or DER certificates. Returns NULL if there is none, or if one is damaged. */
static struct stack_st_X509 *
read_certificates(struct gs_slice bytes)
{
    STACK_OF(X509) *all = sk_X509_new_null();
    BIO *in = open_bytes(bytes);
    bool valid = true;

    while (valid && !BIO_eof(in)) {
        X509 *x =
            is_der(bytes) ? d2i_X509_bio(in, NULL) : PEM_read_bio_X509(in, NULL, NULL, no_password);

        if (!x && !is_der(bytes) && ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE)
            break;
        valid = x && sk_X509_push(all, x) > 0;
    }
    BIO_free(in);
    if (valid && sk_X509_num(all) > 0)
        return all;
    sk_X509_pop_free(all, X509_free);
    return NULL;
}

static EVP_PKEY *
read_key(struct gs_slice bytes)
{
    BIO *in = open_bytes(bytes);
    EVP_PKEY *key = is_der(bytes) ? d2i_PrivateKey_bio(in, NULL)
                                  : PEM_read_bio_PrivateKey(in, NULL, NULL, no_password);

    BIO_free(in);
    return key;
}

static bool
read_bundle(struct credentials *c, struct gs_slice bytes)
{
    STACK_OF(X509) *roots = read_certificates(bytes);

    if (!roots)
        return false;
    for (int i = 0; i < sk_X509_num(roots); i++)
        add_root(c, sk_X509_value(roots, i));
    sk_X509_pop_free(roots, X509_free);
    return true;
}

/* Verifies the SVID's chain, and stores when its root expires. We first verify with the current
 * time, because a bundle may have both an expired root and its renewed copy. If that fails, we
 * verify again without checking dates. */
static enum reason
find_root(const struct credentials *c, struct svid *s)
{
    struct credentials_info info;
    struct gs_digest root;
    enum reason r = svid_verify(c, s, gs_clock_wall_ms(), &root);

    if (r != REASON_NONE)
        r = svid_verify(c, s, 0, &root);
    if (r == REASON_NONE && credentials_root(c, (size_t)credentials_find_root(c, &root), &info))
        s->root_not_after_ms = info.not_after_ms;
    return r;
}

static gs_err
read_svid(struct credentials *c, const struct credentials_svid *from, struct svid *s,
          struct gs_why *why)
{
    enum reason r;

    s->chain = read_certificates(from->chain);
    s->leaf = sk_X509_shift(s->chain);
    s->key = read_key(from->key);
    if (!s->leaf)
        return gs_refuse(why, GS_E_INVALID, "the certificate is damaged, or is not PEM or DER");
    if (!s->key)
        return gs_refuse(why, GS_E_INVALID,
                         "the key is damaged or encrypted, or is not PEM or DER");
    if (!read_bundle(c, from->bundle))
        return gs_refuse(why, GS_E_INVALID, "the bundle is damaged, or is not PEM or DER");
    if (X509_check_private_key(s->leaf, s->key) != 1)
        return gs_refuse(why, GS_E_INVALID, "the key does not belong to the certificate");
    if ((r = svid_check(s->leaf, &s->id)) != REASON_NONE || (r = find_root(c, s)) != REASON_NONE)
        return gs_refuse(why, GS_E_INVALID, "%s", reason_info(r)->text);
    if (!c->domain)
        c->domain = gs_slice_dup(svid_domain(s->id));
    if (!gs_slice_eq(svid_domain(s->id), gs_slice_str(c->domain)))
        return gs_refuse(why, GS_E_INVALID, "%.120s is not in the trust domain %.80s", s->id,
                         c->domain);
    return GS_E_OK;
}

static size_t
pick_node_svid(const struct credentials *c)
{
    char id[SPIFFE_ID_MAX + 1];
    const struct svid *own = find_svid(c, wanted_id(c, NULL, id));

    if (strcmp(own->id, id) == 0)
        return (size_t)(own - c->svids);
    for (size_t i = 0; i < c->count; i++) {
        if (!gs_slice_starts(gs_slice_str(svid_path(c->svids[i].id)), GS_SLICE("/ns/")))
            return i;
    }
    return 0;
}

gs_err
credentials_parse(const struct credentials_svid *svids, size_t count, const char *domain,
                  const char *node, struct credentials **out, struct gs_why *why)
{
    struct credentials *c = credentials_new(count, domain, node);
    gs_err e = count > 0 ? GS_E_OK : gs_refuse(why, GS_E_INVALID, "there is no certificate");
    struct svid *own, first;

    for (size_t i = 0; i < count && e == GS_E_OK; i++)
        e = read_svid(c, &svids[i], &c->svids[i], why);
    ERR_clear_error();
    if (e != GS_E_OK) {
        credentials_unref(c);
        return e;
    }
    own = &c->svids[pick_node_svid(c)];
    first = c->svids[0];
    c->svids[0] = *own;
    *own = first;
    *out = c;
    return GS_E_OK;
}

/* ---- pods ---- */

static struct svid
share_svid(const struct svid *s)
{
    GS_ASSERT(X509_up_ref(s->leaf) && EVP_PKEY_up_ref(s->key));
    return (struct svid){ .leaf = s->leaf,
                          .chain = X509_chain_up_ref(s->chain),
                          .key = s->key,
                          .id = gs_strdup(s->id),
                          .root_not_after_ms = s->root_not_after_ms };
}

/* If several pods have the same service account, we use the SVID that expires last. */
struct credentials *
credentials_for_pods(const struct credentials *node, const struct credentials *const *pods,
                     size_t count)
{
    struct credentials *c = credentials_new(count + 1, node->domain, node->node);

    for (int i = 0; i < sk_X509_num(node->roots); i++)
        add_root(c, sk_X509_value(node->roots, i));
    c->is_for_pods = true;
    c->svids[0] = share_svid(&node->svids[0]);
    c->count = 1;
    for (size_t i = 0; i < count; i++) {
        const struct svid *s = &pods[i]->svids[0];
        struct svid *to = c->svids;

        while (to < c->svids + c->count && strcmp(to->id, s->id) != 0)
            to++;
        if (to == c->svids + c->count)
            c->count++;
        else if (ASN1_TIME_compare(X509_get0_notAfter(s->leaf), X509_get0_notAfter(to->leaf)) > 0)
            svid_fini(to);
        else
            continue;
        *to = share_svid(s);
    }
    return c;
}

/* ---- for operators ---- */

static void
describe(const X509 *x, struct credentials_info *out)
{
    out->fingerprint = svid_fingerprint(x);
    out->not_before_ms = svid_time_ms(X509_get0_notBefore(x));
    out->not_after_ms = svid_time_ms(X509_get0_notAfter(x));
}

bool
credentials_leaf(const struct credentials *c, size_t index, struct credentials_info *out)
{
    const struct svid *s = index < c->count ? &c->svids[index] : NULL;

    if (!s)
        return false;
    describe(s->leaf, out);
    if (s->root_not_after_ms > 0 && s->root_not_after_ms < out->not_after_ms)
        out->not_after_ms = s->root_not_after_ms;
    (void)snprintf(out->name, sizeof(out->name), "%s", s->id);
    for (int i = 0; i < sk_X509_num(s->chain); i++) {
        uint64_t not_after_ms = svid_time_ms(X509_get0_notAfter(sk_X509_value(s->chain, i)));

        out->not_after_ms = GS_MIN(out->not_after_ms, not_after_ms);
    }
    return true;
}

bool
credentials_root(const struct credentials *c, size_t index, struct credentials_info *out)
{
    const X509 *root = sk_X509_value(c->roots, (int)index);

    if (!root)
        return false;
    describe(root, out);
    if (!X509_NAME_oneline(X509_get_subject_name(root), out->name, sizeof(out->name)))
        out->name[0] = '\0';
    return true;
}
