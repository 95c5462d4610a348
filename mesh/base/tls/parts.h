/* parts.h - declares the types and functions that the files of this folder share with each
 * other. */
#pragma once

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <gossamer/base/alloc.h>
#include <gossamer/trust.h>

#define SECURITY_LEVEL 2 /* 112 bits: no SHA-1, no RSA below 2048 bits */

/* ---- tls.c ---- */

struct tls {
    struct stream base;
    struct stream *lower;
    SSL *ssl;
    struct gs_library_use library; /* the memory that OpenSSL holds for `ssl` */
    /* For a server outside the mesh, the names that its certificate may have (tls_server.names).
     * Between nodes, the caller whose certificate we present. */
    char *names;
    struct trust *trust;      /* between nodes, until the handshake ends; else NULL */
    struct trust_peer peer;   /* only between nodes: what is known about the other end */
    enum reason refusal;      /* only between nodes: why the handshake was refused */
    struct gs_id proven;      /* the id that node_proof.c has verified; zero: there was no proof */
    struct gs_slice arriving; /* input that is borrowed during on_data() */
    struct gs_blocks unread;  /* encrypted input that had to wait, because the sink had no room */
    struct tls_batch *batch;  /* collects records during a large write; else NULL */
    unsigned char hellos[SHA256_DIGEST_LENGTH]; /* node_proof.c's hash of the hello messages */
    struct gs_defer pump_soon;
    enum { INPUT_HANDSHAKE, INPUT_OPEN, INPUT_EOF, INPUT_FAILED } input;
    enum { OUTPUT_OPEN, OUTPUT_ENDING, OUTPUT_ENDED } output;
    enum { LOWER_OPEN, LOWER_EOF, LOWER_RESET } lower_state;
    /* An SSL_ERROR_ code from a read. It is reported after the data that was read before the
     * error. */
    int read_error;
    const char *failure;
    bool mutual;      /* this is a connection between nodes (mutual.c) */
    bool has_secrets; /* the plaintext has keys, so each copy of it is wiped after use */
    bool owes_drained;
    bool starved;     /* OpenSSL's last read found no more input */
    bool fatal_alert; /* the last alert of the peer was not close_notify */
};

/* Makes a context with the options that all our connections need. OpenSSL has already applied the
 * host's openssl.cnf to it, so the caller must set everything else on which it relies. */
SSL_CTX *tls_ssl_context_new(const SSL_METHOD *method);
/* Takes ownership of `lower`. The handshake starts when `lower` connects, or after
 * stream_resume(). */
struct tls *tls_new(struct stream *lower, SSL_CTX *context);
struct tls *tls_find(struct stream *s); /* NULL: another kind of stream */
struct tls *tls_of_ssl(const SSL *ssl);
struct tls *tls_of_chain(X509_STORE_CTX *chain);
/* Returns the oldest OpenSSL error of this thread as a static text, or `otherwise` if there is
 * none. Clears all of the thread's errors. */
const char *tls_take_error(const char *otherwise);

/* ---- svid.c ---- */

struct svid {
    X509 *leaf;
    STACK_OF(X509) * chain; /* intermediates; may be NULL */
    EVP_PKEY *key;
    char *id;
    uint64_t root_not_after_ms; /* when its root expires, in ms since 1970; 0: not known */
};

void svid_fini(struct svid *s);
/* Checks a leaf certificate by sections 2 to 5 of the X.509-SVID standard, but not its signature or
 * dates. On success, *id is its SPIFFE ID, which the caller frees. */
enum reason svid_check(X509 *leaf, char **id);
struct gs_slice svid_domain(const char *id); /* of an id that svid_check() returned */
const char *svid_path(const char *id);
/* Is the path of the SPIFFE ID /node/NAME or /ns/NS/sa/NAME? */
bool svid_has_mesh_path(const char *id);
/* Returns the SPIFFE ID of the service account NS/NAME, in the trust domain of the valid ID
 * `sibling`. The result is empty if a certificate could not have that ID. */
struct gs_slice svid_id_of_account(struct gs_slice sibling, struct gs_slice account,
                                   char out[SPIFFE_ID_MAX + 1]);
/* Verifies the SVID's chain against the roots of c, at the time wall_ms. If wall_ms is 0, dates are
 * ignored. On success, *root is the fingerprint of the root that the chain ends in. */
enum reason svid_verify(const struct credentials *c, const struct svid *s, uint64_t wall_ms,
                        struct gs_digest *root);
bool svid_public_key(X509 *x, uint8_t out[CRYPTO_PUBLIC_BYTES]); /* false: it is not Ed25519 */
struct gs_id svid_node(X509 *leaf); /* the node id: the hash of its Ed25519 key, or else zero */
struct gs_digest svid_fingerprint(const X509 *x);
/* Converts t to milliseconds since 1970. Returns 0 if t is invalid, or before 1970. */
uint64_t svid_time_ms(const ASN1_TIME *t);

/* ---- credentials.c ---- */

struct credentials {
    _Atomic uint32_t refs;
    char *domain, *node;
    STACK_OF(X509) * roots;
    struct gs_digest *fingerprints; /* one for each root */
    struct svid issuer; /* the CA that issues our SVIDs, if they derive from the mesh key */
    /* The CA keys that verify the grants of limited nodes. There is one for each root, if the roots
     * derive from mesh keys. */
    struct grant_issuer {
        uint32_t key;
        uint8_t ca[CRYPTO_PUBLIC_BYTES];
    } * issuers;
    /* For a limited node, its encoded grant: the CA's signature of what the node may do. Empty for
     * other nodes. */
    struct gs_buf grant;
    /* Made by credentials_for_pods(): a service account without its own SVID does not fall back to
     * the node's. */
    bool is_for_pods;
    size_t count;
    struct svid svids[]; /* the node's comes first */
};

/* Makes the connection present the SVID of the caller. Returns false if there is none for that
 * caller, or if OpenSSL refuses it. */
bool credentials_present(const struct credentials *c, const char *caller, SSL *ssl);
/* Checks the grant of a limited node's leaf, which svid_check() has accepted. Sets peer->grant,
 * and peer->root to the fingerprint of the CA that signed the grant. */
enum reason credentials_check_grant(const struct credentials *c, const struct svid *s,
                                    struct gs_slice grant, struct trust_peer *peer);

/* ---- node_proof.c ---- */

/* Adds the TLS extensions by which nodes prove their ids. If a peer's proof is valid, its id is
 * stored in the member `proven` of struct tls. */
void node_proof_install(SSL_CTX *context);
void node_proof_begin(struct tls *t); /* call it before the handshake, once t->trust is set */

/* ---- ca.c: the caller frees the results ---- */

EVP_PKEY *ca_key(const uint8_t seed[CREDENTIALS_SEED_BYTES]);
struct svid ca_root(const struct credentials_ca *ca);
X509 *ca_issue(const struct svid *root, EVP_PKEY *key, const char *spiffe_id);
/* The leaf of a limited node: self-signed, with the grant in an extension. */
X509 *ca_issue_granted(EVP_PKEY *key, const char *spiffe_id, struct gs_slice grant);
/* Returns the grant in a limited node's certificate, borrowed from the certificate. Its ptr is NULL
 * if there is no grant. */
struct gs_slice ca_find_grant(const X509 *leaf);
X509 *ca_self_signed(EVP_PKEY *key);
