/* node_proof.c - lets a node prove its own id when it presents a certificate from an outside
 * issuer.
 *
 * Such a certificate does not contain the node key, and other machines may have the same SPIFFE ID.
 * For example, a full and a limited node may run the same service. Also, a pod can itself get the
 * certificate that its node presents on the pod's behalf. So each side asks the other to add a
 * proof of its id, as an extension of its Certificate message (RFC 8446 4.4.2):
 *
 *     client ── ClientHello: asks for SERVER_PROOF ─────────▶ server
 *            ◀── CertificateRequest: asks for CLIENT_PROOF ──
 *            ◀── Certificate, with SERVER_PROOF ─────────────
 *            ── Certificate, with CLIENT_PROOF ─────────────▶
 *
 * A proof is the node's public key, and the node's signature of this handshake's random values, of
 * its hello messages, and of the leaf certificates sent so far. If the client did not sign the
 * server's leaf, that server could relay the proof to another server. The hellos contain the key
 * shares. Without those, a machine that has the keys of both certificates could repeat the random
 * values in a handshake of its own, relay the proofs, and read the connection. */
#include "mesh/base/tls/parts.h"

/* The types of the two TLS extensions, from the range for private use. */
#define CLIENT_PROOF 0xff67
#define SERVER_PROOF 0xff68
#define KEY_BYTES 32
#define SIGNATURE_BYTES 64

struct signed_part {
    char label[32];
    unsigned char client_random[SSL3_RANDOM_SIZE], server_random[SSL3_RANDOM_SIZE];
    unsigned char hellos[SHA256_DIGEST_LENGTH];
    struct gs_digest client_leaf, server_leaf;
};

/* Adds each ClientHello and ServerHello to t->hellos, because a HelloRetryRequest causes two of
 * each. OpenSSL would call this for every record too, so it removes itself after the hellos. */
static void
on_message(int is_sent GS_UNUSED, int version GS_UNUSED, int content, const void *bytes, size_t len,
           SSL *ssl, void *arg GS_UNUSED)
{
    const unsigned char *type = bytes;
    struct tls *t = tls_of_ssl(ssl);
    unsigned char both[2][SHA256_DIGEST_LENGTH];

    if (content != SSL3_RT_HANDSHAKE || len == 0)
        return;
    if (*type != SSL3_MT_CLIENT_HELLO && *type != SSL3_MT_SERVER_HELLO) {
        SSL_set_msg_callback(ssl, NULL);
        return;
    }
    memcpy(both[0], t->hellos, sizeof(t->hellos));
    GS_ASSERT(EVP_Digest(bytes, len, both[1], NULL, EVP_sha256(), NULL) == 1);
    GS_ASSERT(EVP_Digest(both, sizeof(both), t->hellos, NULL, EVP_sha256(), NULL) == 1);
}

void
node_proof_begin(struct tls *t)
{
    if (t->trust->level == TRUST_ISSUED)
        SSL_set_msg_callback(t->ssl, on_message);
}

/* Returns the bytes that a proof signs. `leaf` is the certificate of the side that signs. */
static struct signed_part
signed_part_of(const SSL *ssl, unsigned type, const X509 *leaf)
{
    const X509 *server =
        SSL_is_server(ssl) ? SSL_get_certificate(ssl) : SSL_get0_peer_certificate(ssl);
    struct signed_part p = { "gossamer node proof 2", .client_leaf = svid_fingerprint(leaf) };

    if (type == SERVER_PROOF)
        p = (struct signed_part){ "gossamer server proof 2", .server_leaf = p.client_leaf };
    else if (server)
        p.server_leaf = svid_fingerprint(server);
    memcpy(p.hellos, tls_of_ssl(ssl)->hellos, sizeof(p.hellos));
    (void)SSL_get_client_random(ssl, p.client_random, sizeof(p.client_random));
    (void)SSL_get_server_random(ssl, p.server_random, sizeof(p.server_random));
    return p;
}

static unsigned char *
sign(EVP_PKEY *key, struct signed_part p)
{
    unsigned char *proof = gs_alloc(KEY_BYTES + SIGNATURE_BYTES);
    size_t key_len = KEY_BYTES, len = SIGNATURE_BYTES;
    EVP_MD_CTX *m = EVP_MD_CTX_new();

    GS_ASSERT(m && EVP_PKEY_get_raw_public_key(key, proof, &key_len) == 1);
    GS_ASSERT(EVP_DigestSignInit(m, NULL, NULL, NULL, key) == 1);
    GS_ASSERT(EVP_DigestSign(m, proof + KEY_BYTES, &len, (unsigned char *)&p, sizeof(p)) == 1);
    EVP_MD_CTX_free(m);
    return proof;
}

/* Verifies a proof, and sets *node to the id that it proves. That id is the hash of the public key,
 * as in svid_node(). */
static bool
verify(const unsigned char *proof, struct signed_part p, struct gs_id *node)
{
    EVP_PKEY *key = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, proof, KEY_BYTES);
    EVP_MD_CTX *m = EVP_MD_CTX_new();
    unsigned char hash[EVP_MAX_MD_SIZE];
    bool is_valid = key && m && EVP_DigestVerifyInit(m, NULL, NULL, NULL, key) == 1 &&
                    EVP_DigestVerify(m, proof + KEY_BYTES, SIGNATURE_BYTES, (unsigned char *)&p,
                                     sizeof(p)) == 1 &&
                    EVP_Digest(proof, KEY_BYTES, hash, NULL, EVP_sha256(), NULL) == 1;

    if (is_valid)
        memcpy(node->bytes, hash, sizeof(node->bytes));
    EVP_MD_CTX_free(m);
    EVP_PKEY_free(key);
    return is_valid;
}

/* OpenSSL calls this to add our extension to a message. In a Certificate message it is our proof.
 * In other messages it is empty, and asks for the peer's proof. Returns 0 to leave it out. */
static int
on_add(SSL *ssl, unsigned type, unsigned message, const unsigned char **out, size_t *len,
       X509 *leaf, size_t index, int *alert GS_UNUSED, void *arg GS_UNUSED)
{
    const struct tls *t = tls_of_ssl(ssl);

    if (t->peer.is_keydist || t->peer.level != TRUST_ISSUED)
        return 0;
    if (message != SSL_EXT_TLS1_3_CERTIFICATE)
        return 1;
    if (index > 0)
        return 0;
    *out = sign(t->trust->keydist_credentials->svids[0].key, signed_part_of(ssl, type, leaf));
    *len = KEY_BYTES + SIGNATURE_BYTES;
    return 1;
}

static void
on_added(SSL *ssl GS_UNUSED, unsigned type GS_UNUSED, unsigned message GS_UNUSED,
         const unsigned char *out, void *arg GS_UNUSED)
{
    gs_free((void *)(uintptr_t)out);
}

/* OpenSSL calls this for the peer's extension. Returns 0 to end the handshake if the proof is
 * invalid. */
static int
on_parse(SSL *ssl, unsigned type, unsigned message, const unsigned char *in, size_t len, X509 *leaf,
         size_t index, int *alert, void *arg GS_UNUSED)
{
    struct tls *t = tls_of_ssl(ssl);

    if (message != SSL_EXT_TLS1_3_CERTIFICATE || index > 0 || t->peer.is_keydist ||
        t->peer.level != TRUST_ISSUED)
        return 1;
    *alert = SSL_AD_BAD_CERTIFICATE;
    return type == (SSL_is_server(ssl) ? CLIENT_PROOF : SERVER_PROOF) &&
           len == KEY_BYTES + SIGNATURE_BYTES &&
           verify(in, signed_part_of(ssl, type, leaf), &t->proven);
}

void
node_proof_install(SSL_CTX *context)
{
    GS_ASSERT(
        SSL_CTX_add_custom_ext(context, CLIENT_PROOF,
                               SSL_EXT_TLS1_3_CERTIFICATE_REQUEST | SSL_EXT_TLS1_3_CERTIFICATE,
                               on_add, on_added, NULL, on_parse, NULL) == 1);
    GS_ASSERT(SSL_CTX_add_custom_ext(context, SERVER_PROOF,
                                     SSL_EXT_CLIENT_HELLO | SSL_EXT_TLS1_3_CERTIFICATE, on_add,
                                     on_added, NULL, on_parse, NULL) == 1);
}
