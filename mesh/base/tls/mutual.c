/* mutual.c - runs the mutual TLS 1.3 handshake between nodes. Start reading at check_peer().
 *
 *     client ── ClientHello: ALPN, and perhaps SNI_MESH ──▶ server
 *            ◀── the node's certificate ───────────────────
 *            ── that of the caller, or else of its node ──▶
 *
 * ALPN selects the purpose: "h2" for requests, or the key service (keydist_session.c), where a
 * certificate proves only the node's id. SNI_MESH asks for certificates from the mesh key, also if
 * the server has others from an outside issuer.
 *
 * There is one SSL_CTX, and it never changes. Each handshake takes its certificate and its roots
 * from the struct trust that it started with. Sessions are never resumed. */
#include <pthread.h>

#include <gossamer/base/clock.h>

#include "mesh/base/tls/parts.h"

#define ALPN_MUX "\x02h2"
#define ALPN_KEYDIST "\x0egossamer-key/1"
/* A client sends this server name to ask for certificates that derive from the mesh key
 * (TRUST_MESH). Without it, the server uses the certificates of its own trust level. */
#define SNI_MESH "mesh-ca.gossamer.internal"
#define CHAIN_BYTES_MAX (16 * 1024)

/* ---- the peer's certificate ---- */

static enum reason
check_name(const struct tls *t, const struct svid *s)
{
    const struct trust_peer *p = &t->peer;
    const struct trust_member *called = trust_find(t->trust, &p->node);
    struct gs_id proven = svid_node(s->leaf);

    if (!gs_slice_eq(svid_domain(s->id), gs_slice_str(t->trust->credentials[p->level]->domain)))
        return REASON_TLS_DOMAIN;
    if (p->level == TRUST_MESH && !svid_has_mesh_path(s->id))
        return REASON_TLS_NAME;
    if (SSL_is_server(t->ssl))
        return REASON_NONE;
    if (p->level == TRUST_MESH)
        return gs_id_eq(&proven, &p->node) ? REASON_NONE : REASON_TLS_OTHER_NODE;
    if (!called || called->principal != trust_principal_hash(p->principal))
        return REASON_TLS_OTHER_NAME;
    return gs_id_eq(&t->proven, &p->node) ? REASON_NONE : REASON_TLS_OTHER_NODE;
}

static enum reason
check_issuer(struct tls *t, const struct credentials *c, struct svid *s)
{
    struct gs_slice grant = t->peer.level == TRUST_MESH ? ca_find_grant(s->leaf) : GS_SLICE_NONE;
    enum reason why;

    t->peer.limited = grant.ptr != NULL;
    if (t->peer.limited) {
        why = svid_check(s->leaf, &s->id);
        return why != REASON_NONE ? why : credentials_check_grant(c, s, grant, &t->peer);
    }
    why = svid_verify(c, s, gs_clock_wall_ms(), &t->peer.root);
    return why != REASON_NONE ? why : svid_check(s->leaf, &s->id);
}

static enum reason
check_svid(struct tls *t, struct svid *s)
{
    const struct credentials *c = t->trust->credentials[t->peer.level];
    enum reason why;

    if (!c)
        return REASON_TLS_NO_IDENTITY;
    why = check_issuer(t, c, s);
    if (s->id) /* the stream now owns the text, and frees it when it closes */
        t->peer.principal = gs_slice_str(s->id);
    if (why != REASON_NONE)
        return why;
    t->peer.not_after_ms = svid_time_ms(X509_get0_notAfter(s->leaf));
    return check_name(t, s);
}

/* At the key service, a machine that is not a listed member shows an invite, as a grant in its
 * certificate. Reads that grant into t->peer, and returns whether there is one. The peer counts as
 * limited only if the invite's key has signed the peer's key. */
static bool
read_invite(struct tls *t, X509 *leaf)
{
    const struct trust_member *m = trust_find(t->trust, &t->peer.node);
    uint8_t key[CRYPTO_PUBLIC_BYTES];
    struct grant grant;

    if (t->peer.is_called || (m && m->listing == TRUST_LISTED) ||
        !grant_read(ca_find_grant(leaf), &grant))
        return false;
    t->peer.grant = trust_grant_of(&grant);
    t->peer.limited = svid_public_key(leaf, key) && grant_verify_node(&grant, key);
    return true;
}

static enum reason
check_peer(struct tls *t, X509_STORE_CTX *chain)
{
    struct svid s = { .leaf = X509_STORE_CTX_get0_cert(chain),
                      .chain = X509_STORE_CTX_get0_untrusted(chain) };
    enum reason why = t->peer.is_keydist ? REASON_NONE : check_svid(t, &s);
    bool has_invite;

    if (why != REASON_NONE)
        return why;
    if (t->peer.is_keydist || t->peer.level == TRUST_MESH)
        t->peer.node = svid_node(s.leaf);
    else if (SSL_is_server(t->ssl))
        t->peer.node = t->proven;
    t->peer.is_called = !SSL_is_server(t->ssl);
    if (t->peer.is_keydist && gs_id_eq(&t->peer.node, &(struct gs_id){ { 0 } }))
        return REASON_TLS_NOT_MEMBER; /* the peer's key is not Ed25519, so it has no node id */
    has_invite = t->peer.is_keydist && read_invite(t, s.leaf);
    if (trust_judge(t->trust, &t->peer, gs_clock_wall_ms()) == TRUST_KEEP)
        return REASON_NONE;
    return has_invite || trust_refuses_invite(t->trust, &t->peer) ? REASON_TLS_INVITE_ENDED
                                                                  : REASON_TLS_NOT_MEMBER;
}

/* OpenSSL calls this to verify the peer's certificate. The X509 error that we set selects the TLS
 * alert that a refused peer gets. */
static int
on_verify(X509_STORE_CTX *chain, void *arg GS_UNUSED)
{
    struct tls *t = tls_of_chain(chain);

    t->refusal = check_peer(t, chain);
    if (t->refusal == REASON_TLS_UNKNOWN_CA)
        X509_STORE_CTX_set_error(chain, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY);
    else if (t->refusal == REASON_TLS_EXPIRED)
        X509_STORE_CTX_set_error(chain, X509_V_ERR_CERT_HAS_EXPIRED);
    else if (t->refusal != REASON_NONE)
        X509_STORE_CTX_set_error(chain, X509_V_ERR_CERT_REJECTED);
    return t->refusal == REASON_NONE;
}

/* ---- our certificate ---- */

static int
on_certificate(SSL *ssl, void *arg GS_UNUSED)
{
    struct tls *t = tls_of_ssl(ssl);
    const struct credentials *c =
        t->peer.is_keydist ? t->trust->keydist_credentials : t->trust->credentials[t->peer.level];

    if (c && credentials_present(c, t->names, ssl))
        return 1;
    t->refusal = REASON_TLS_NO_IDENTITY;
    return 0;
}

/* ---- what the client asks for ---- */

static bool
extension_ends(SSL *ssl, unsigned type, struct gs_slice last)
{
    const unsigned char *bytes;
    size_t len;

    return SSL_client_hello_get0_ext(ssl, type, &bytes, &len) &&
           gs_slice_ends(gs_slice(bytes, len), last);
}

/* Reads from the ClientHello whether the client wants the key service, and which trust level. That
 * decides our certificate. The ALPN callback would be too late, because OpenSSL needs the
 * certificate before it negotiates ALPN. */
static int
on_client_hello(SSL *ssl, int *alert GS_UNUSED, void *arg GS_UNUSED)
{
    struct tls *t = tls_of_ssl(ssl);

    t->peer.is_keydist = extension_ends(ssl, TLSEXT_TYPE_application_layer_protocol_negotiation,
                                        GS_SLICE(ALPN_KEYDIST));
    t->peer.level = extension_ends(ssl, TLSEXT_TYPE_server_name, GS_SLICE(SNI_MESH))
                        ? TRUST_MESH
                        : t->trust->level;
    return SSL_CLIENT_HELLO_SUCCESS;
}

static const unsigned char *
alpn_of(const struct tls *t)
{
    return (const unsigned char *)(t->peer.is_keydist ? ALPN_KEYDIST : ALPN_MUX);
}

static int
on_alpn(SSL *ssl, const unsigned char **out, unsigned char *len, const unsigned char *offered,
        unsigned offered_len, void *arg GS_UNUSED)
{
    const unsigned char *ours = alpn_of(tls_of_ssl(ssl));
    unsigned char *chosen;

    if (SSL_select_next_proto(&chosen, len, ours, ours[0] + 1u, offered, offered_len) !=
        OPENSSL_NPN_NEGOTIATED)
        return SSL_TLSEXT_ERR_ALERT_FATAL;
    *out = chosen;
    return SSL_TLSEXT_ERR_OK;
}

/* ---- streams ---- */

static SSL_CTX *context;

/* All nodes must agree on the protocol and the algorithms, so we override what a host's openssl.cnf
 * has chosen. For example, its list of signatures may lack Ed25519, which our certificates use. */
static void
set_algorithms(void)
{
    static const char signatures[] = "ed25519:ed448:ECDSA+SHA256:ECDSA+SHA384:ECDSA+SHA512:"
                                     "rsa_pss_rsae_sha256:rsa_pss_rsae_sha384:rsa_pss_rsae_sha512:"
                                     "rsa_pss_pss_sha256:rsa_pss_pss_sha384:rsa_pss_pss_sha512:"
                                     "RSA+SHA256:RSA+SHA384:RSA+SHA512";

    SSL_CTX_clear_options(context, SSL_OP_NO_TLSv1_3);
    SSL_CTX_set_security_level(context, SECURITY_LEVEL);
    GS_ASSERT(SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION));
    GS_ASSERT(SSL_CTX_set_max_proto_version(context, TLS1_3_VERSION));
    GS_ASSERT(SSL_CTX_set1_sigalgs_list(context, (uintptr_t)signatures));
    GS_ASSERT(SSL_CTX_set1_client_sigalgs_list(context, (uintptr_t)signatures));
    GS_ASSERT(SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:"
                                                "TLS_CHACHA20_POLY1305_SHA256"));
    /* Allow only fast key exchanges. The default groups include ffdhe8192, which is so slow that a
     * stranger could block a worker with it. The first list needs OpenSSL 3.5. */
    GS_ASSERT(SSL_CTX_set1_groups_list(context, (uintptr_t) "X25519MLKEM768:X25519:P-256") ||
              SSL_CTX_set1_groups_list(context, (uintptr_t) "X25519:P-256"));
}

static void
make_context(void)
{
    context = tls_ssl_context_new(TLS_method());
    set_algorithms();
    GS_ASSERT(SSL_CTX_set_num_tickets(context, 0));
    GS_ASSERT(SSL_CTX_set_max_early_data(context, 0));
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_options(context, SSL_OP_NO_TICKET | SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    SSL_CTX_set_max_cert_list(context, CHAIN_BYTES_MAX);
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    SSL_CTX_set_cert_verify_callback(context, on_verify, NULL);
    SSL_CTX_set_client_hello_cb(context, on_client_hello, NULL);
    SSL_CTX_set_cert_cb(context, on_certificate, NULL);
    SSL_CTX_set_alpn_select_cb(context, on_alpn, NULL);
    node_proof_install(context);
}

static struct tls *
mutual_new(struct stream *lower, struct trust *trust)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct tls *t;

    pthread_once(&once, make_context);
    t = tls_new(lower, context);
    t->mutual = true;
    t->trust = trust_ref(trust);
    node_proof_begin(t);
    return t;
}

static struct stream *
start_client(struct tls *t)
{
    SSL_set_connect_state(t->ssl);
    GS_ASSERT(SSL_set_alpn_protos(t->ssl, alpn_of(t), alpn_of(t)[0] + 1u) == 0);
    return &t->base;
}

struct stream *
mutual_connect(struct stream *lower, struct trust *trust, const struct gs_id *node,
               const char *caller)
{
    struct tls *t = mutual_new(lower, trust);

    t->names = caller ? gs_strdup(caller) : NULL;
    t->peer.node = *node;
    t->peer.level = trust_level_to(trust, node);
    GS_ASSERT(t->peer.level != TRUST_PLAINTEXT);
    if (t->peer.level == TRUST_MESH)
        GS_ASSERT(SSL_set_tlsext_host_name(t->ssl, (uintptr_t)SNI_MESH));
    return start_client(t);
}

struct stream *
mutual_connect_keydist(struct stream *lower, struct trust *trust)
{
    struct tls *t = mutual_new(lower, trust);

    t->peer.is_keydist = true;
    return start_client(t);
}

struct stream *
mutual_accept(struct stream *lower, struct trust *trust, struct gs_slice first)
{
    struct tls *t = mutual_new(lower, trust);

    t->peer.address = stream_peer_addr(lower);
    SSL_set_accept_state(t->ssl);
    gs_blocks_put(&t->unread, &lower->loop->blocks, first.ptr, first.len);
    stream_resume(&t->base);
    return &t->base;
}

const struct trust_peer *
mutual_peer(struct stream *s)
{
    const struct tls *t = tls_find(s);

    return t && t->mutual && !t->trust ? &t->peer : NULL;
}

struct gs_slice
mutual_grant(struct stream *s)
{
    return ca_find_grant(SSL_get0_peer_certificate(tls_find(s)->ssl));
}

enum reason
mutual_refusal(struct stream *s)
{
    const struct tls *t = tls_find(s);

    return t ? t->refusal : REASON_NONE;
}
