/* external.c - opens TLS connections to servers outside the mesh. It loads the trusted roots,
 * revocation lists and a client certificate, and checks that the server's certificate has one of
 * the expected names. */
#include <gossamer/tls.h>

#include <pthread.h>
#include <stdlib.h>

#include "mesh/base/tls/parts.h"

#define CHAIN_DEPTH_MAX 8
#define ALPN "\x08http/1.1"
#define ALPN_BOTH "\x02h2" ALPN

struct tls_context {
    SSL_CTX *ssl;
};

/* ---- verifying a server ---- */

static bool
is_ip(const char *text)
{
    return gs_addr_parse_ip(&(struct gs_addr){ 0 }, gs_slice_str(text));
}

/* Does the certificate have exactly this alternative name? This is for URIs, and for names such as
 * *.example.com that must not act as wildcards. The comparison includes the length, so a NUL does
 * not end a name. */
static bool
has_literally(X509 *leaf, struct gs_slice name)
{
    GENERAL_NAMES *all = X509_get_ext_d2i(leaf, NID_subject_alt_name, NULL, NULL);
    int type = gs_slice_find(name, ':') >= 0 ? GEN_URI : GEN_DNS;
    bool found = false;

    for (int i = 0; i < sk_GENERAL_NAME_num(all) && !found; i++) {
        const GENERAL_NAME *n = sk_GENERAL_NAME_value(all, i);

        found =
            n->type == type && gs_slice_eq(name, gs_slice(ASN1_STRING_get0_data(n->d.ia5),
                                                          (size_t)ASN1_STRING_length(n->d.ia5)));
    }
    GENERAL_NAMES_free(all);
    return found;
}

static bool
has_name(X509 *leaf, struct gs_slice name)
{
    unsigned flags = X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS | X509_CHECK_FLAG_NEVER_CHECK_SUBJECT;
    char *text = gs_slice_dup(name);
    bool found;

    if (is_ip(text))
        found = X509_check_ip_asc(leaf, text, 0) == 1;
    else if (strpbrk(text, ":*") || text[0] == '.') /* to OpenSSL, a leading dot is a wildcard */
        found = has_literally(leaf, name);
    else
        found = X509_check_host(leaf, text, name.len, flags, NULL) == 1;
    gs_free(text);
    return found;
}

static int
verify(X509_STORE_CTX *chain, void *arg GS_UNUSED)
{
    const struct tls *t = tls_of_chain(chain);
    struct gs_slice rest = gs_slice_str(t->names), name;

    if (!t->names)
        return 1;
    if (X509_verify_cert(chain) != 1)
        return 0;
    while (gs_slice_cut(&rest, ' ', &name)) {
        if (name.len > 0 && has_name(X509_STORE_CTX_get0_cert(chain), name))
            return 1;
    }
    X509_STORE_CTX_set_error(chain, X509_V_ERR_HOSTNAME_MISMATCH);
    return 0;
}

/* ---- contexts ---- */

static X509_STORE *system_roots; /* shared, because they take more than 1 MiB */
static char no_password[] = "";  /* without one, OpenSSL would prompt on the terminal */

void
tls_ignore_host_config(void)
{
    GS_ASSERT(OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL) == 1);
}

/* Loads the system's trusted roots. OpenSSL's default paths are those of the distribution that
 * built it, but the binary may run on another one. So we also try the usual paths of others. */
static void
add_system_roots(X509_STORE *store)
{
    const char *const bundles[] = {
        X509_get_default_cert_file(),
        "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Ubuntu */
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* RHEL, Fedora */
        "/etc/pki/tls/certs/ca-bundle.crt",                  /* older RHEL and Fedora */
        "/etc/ssl/ca-bundle.pem",                            /* SUSE */
    };

    if (getenv(X509_get_default_cert_file_env()) || getenv(X509_get_default_cert_dir_env())) {
        (void)X509_STORE_set_default_paths(store);
        return;
    }
    for (size_t i = 0; i < GS_COUNT(bundles); i++) {
        if (X509_STORE_load_file(store, bundles[i]) == 1)
            break;
    }
    (void)X509_STORE_load_path(store, X509_get_default_cert_dir());
    ERR_clear_error();
}

static void
load_system_roots(void)
{
    system_roots = X509_STORE_new();
    GS_ASSERT(system_roots);
    add_system_roots(system_roots);
}

/* Adds one item of a PEM file to the context, if it is of the kind that `as` asks for, and counts
 * it in *used. Returns false if OpenSSL refuses the item. */
static bool
use_item(SSL_CTX *c, enum tls_file as, const X509_INFO *item, int *used)
{
    X509_STORE *store = SSL_CTX_get_cert_store(c);

    if (as == TLS_REVOKED ? !item->crl : !item->x509)
        return true;
    ++*used;
    if (as == TLS_REVOKED)
        return X509_STORE_add_crl(store, item->crl) &&
               X509_STORE_set_flags(store, X509_V_FLAG_CRL_CHECK);
    if (as == TLS_ROOTS)
        return X509_STORE_add_cert(store, item->x509);
    return *used == 1 ? SSL_CTX_use_certificate(c, item->x509) == 1
                      : SSL_CTX_add1_chain_cert(c, item->x509) == 1;
}

static bool
use_items(SSL_CTX *c, enum tls_file as, BIO *pem)
{
    STACK_OF(X509_INFO) *items = PEM_X509_INFO_read_bio(pem, NULL, NULL, no_password);
    bool valid = true;
    int used = 0;

    for (int i = 0; valid && i < sk_X509_INFO_num(items); i++)
        valid = use_item(c, as, sk_X509_INFO_value(items, i), &used);
    sk_X509_INFO_pop_free(items, X509_INFO_free);
    return valid && used > 0;
}

static bool
use_key(SSL_CTX *c, BIO *pem)
{
    EVP_PKEY *key = PEM_read_bio_PrivateKey(pem, NULL, NULL, no_password);
    bool valid = key && SSL_CTX_use_PrivateKey(c, key) == 1 && SSL_CTX_check_private_key(c) == 1;

    EVP_PKEY_free(key);
    return valid;
}

static bool
use_pem(SSL_CTX *c, enum tls_file as, struct gs_slice text)
{
    BIO *pem = BIO_new_mem_buf(text.ptr, (int)text.len);
    bool valid;

    GS_ASSERT(pem);
    ERR_clear_error();
    valid = as == TLS_KEY ? use_key(c, pem) : use_items(c, as, pem);
    BIO_free(pem);
    return valid;
}

gs_err
tls_context_new(const struct gs_slice pem[TLS_FILES], struct tls_context **out,
                enum tls_file *wrong, struct gs_why *why)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    SSL_CTX *c = tls_ssl_context_new(TLS_client_method());

    /* For servers outside the mesh, the host's policy may demand more than we do, but not less. */
    if (SSL_CTX_get_min_proto_version(c) < TLS1_2_VERSION)
        GS_ASSERT(SSL_CTX_set_min_proto_version(c, TLS1_2_VERSION));
    SSL_CTX_set_mode(c, SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_verify(c, SSL_VERIFY_PEER, NULL);
    SSL_CTX_set_verify_depth(c, CHAIN_DEPTH_MAX);
    SSL_CTX_set_cert_verify_callback(c, verify, NULL);
    X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(c), X509_V_FLAG_PARTIAL_CHAIN);
    GS_ASSERT(SSL_CTX_set_alpn_protos(c, (const unsigned char *)ALPN, sizeof(ALPN) - 1) == 0);
    /* Revocation lists are added to the store, so this context cannot use the shared one. */
    if (!pem[TLS_ROOTS].ptr && pem[TLS_REVOKED].ptr) {
        add_system_roots(SSL_CTX_get_cert_store(c));
    } else if (!pem[TLS_ROOTS].ptr) {
        pthread_once(&once, load_system_roots);
        SSL_CTX_set1_cert_store(c, system_roots);
    }
    for (enum tls_file i = 0; i < TLS_FILES; i++) {
        if (pem[i].ptr && !use_pem(c, i, pem[i])) {
            *wrong = i;
            SSL_CTX_free(c);
            return gs_refuse(why, GS_E_INVALID, "%s", tls_take_error("it has no usable PEM data"));
        }
    }
    *out = gs_alloc(sizeof(**out));
    (*out)->ssl = c;
    return GS_E_OK;
}

void
tls_context_free(struct tls_context *c)
{
    if (c)
        SSL_CTX_free(c->ssl);
    gs_free(c);
}

struct stream *
tls_connect(struct stream *lower, const struct tls_context *c, const struct tls_server *server,
            const struct stream_sink_ops *ops, void *sink)
{
    struct tls *t = tls_new(lower, c->ssl);

    SSL_set_connect_state(t->ssl);
    if (!is_ip(server->sni))
        (void)SSL_set_tlsext_host_name(t->ssl, (uintptr_t)server->sni);
    if (server->offers_http2)
        GS_ASSERT(SSL_set_alpn_protos(t->ssl, (const unsigned char *)ALPN_BOTH,
                                      sizeof(ALPN_BOTH) - 1) == 0);
    t->names = server->names ? gs_strdup(server->names) : NULL;
    stream_attach(&t->base, ops, sink);
    stream_resume(&t->base);
    return &t->base;
}

bool
tls_chose_http2(struct stream *s)
{
    const unsigned char *name;
    unsigned len;

    SSL_get0_alpn_selected(GS_CONTAINER(s, struct tls, base)->ssl, &name, &len);
    return gs_slice_eq(gs_slice(name, len), GS_SLICE("h2"));
}
