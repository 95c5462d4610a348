/* certs.h - certificates of another issuer, as PEM. Keys are Ed25519, numbered by one byte. */
#pragma once

#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <gossamer/base/check.h>
#include <gossamer/base/slice.h>

struct pem {
    char text[2048];
};

struct cert {
    uint8_t key, issuer; /* equal: a root. Numbers 1 and 101 have the same name */
    const char *names;   /* "URI:spiffe://..."; NULL: none */
    /* In the syntax of openssl.cnf. NULL: the usual value; "": none. */
    const char *constraints, *usage, *extended_usage;
    uint64_t not_before_ms, not_after_ms; /* 0: in 1970, in 2096 */
};

static inline EVP_PKEY *
cert_key(uint8_t number)
{
    return EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, (uint8_t[32]){ number }, 32);
}

static inline struct pem
pem_take(BIO *b)
{
    struct pem out = { "" };

    GS_ASSERT(BIO_read(b, out.text, sizeof(out.text) - 1) > 0);
    BIO_free(b);
    return out;
}

static inline struct pem
key_pem(uint8_t number)
{
    EVP_PKEY *key = cert_key(number);
    BIO *b = BIO_new(BIO_s_mem());

    GS_ASSERT(PEM_write_bio_PrivateKey(b, key, NULL, NULL, 0, NULL, NULL));
    EVP_PKEY_free(key);
    return pem_take(b);
}

static inline void
cert_extend(X509 *x, int nid, const char *value, const char *usual)
{
    X509_EXTENSION *e;

    value = value ? value : usual;
    if (!value[0])
        return;
    e = X509V3_EXT_nconf_nid(NULL, NULL, nid, value);
    GS_ASSERT(X509_add_ext(x, e, -1));
    X509_EXTENSION_free(e);
}

static inline void
cert_name(X509_NAME *name, uint8_t number)
{
    char text[16];

    (void)snprintf(text, sizeof(text), "key %u", number % 100);
    GS_ASSERT(X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC, (uint8_t *)text, -1, -1, 0));
}

static inline struct pem
cert_pem(const struct cert *c)
{
    EVP_PKEY *key = cert_key(c->key), *signer = cert_key(c->issuer);
    bool root = c->key == c->issuer;
    BIO *b = BIO_new(BIO_s_mem());
    X509 *x = X509_new();

    X509_set_version(x, X509_VERSION_3);
    X509_set_pubkey(x, key);
    ASN1_TIME_set(X509_getm_notBefore(x), (time_t)(c->not_before_ms / 1000));
    ASN1_TIME_set(X509_getm_notAfter(x),
                  c->not_after_ms ? (time_t)(c->not_after_ms / 1000) : 4000000000);
    cert_name(X509_get_subject_name(x), c->key);
    cert_name(X509_get_issuer_name(x), c->issuer);
    cert_extend(x, NID_subject_alt_name, c->names, "");
    cert_extend(x, NID_basic_constraints, c->constraints, root ? "critical,CA:TRUE" : "CA:FALSE");
    cert_extend(x, NID_key_usage, c->usage, root ? "" : "critical,digitalSignature");
    cert_extend(x, NID_ext_key_usage, c->extended_usage, root ? "" : "serverAuth,clientAuth");
    GS_ASSERT(X509_sign(x, signer, NULL) > 0);
    GS_ASSERT(PEM_write_bio_X509(b, x));
    X509_free(x);
    EVP_PKEY_free(key);
    EVP_PKEY_free(signer);
    return pem_take(b);
}
