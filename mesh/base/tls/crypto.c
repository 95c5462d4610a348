/* crypto.c - has the cryptography of the mesh that is not TLS, and uses OpenSSL for all of it:
 * hashes, the node's Ed25519 key and its file, the keys that derive from the mesh key, and the
 * encryption of gossip packets. */
#include <gossamer/crypto.h>

#include <limits.h>
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>
#include <gossamer/base/file.h>
#include <gossamer/base/rng.h>
#include <openssl/bn.h>
#include <openssl/err.h>

#define SEED_BYTES 32
#define PATH_BYTES 4096
#define INFO_BYTES_MAX 128 /* longest `info` of a derived key */

/* ---- hashes ---- */

/* With EVP_sha256(), OpenSSL looks the algorithm up for each hash, which takes longer than hashing
 * a record. So it is looked up once. */
static EVP_MD *sha256_algorithm;

static void
fetch_sha256(void)
{
    sha256_algorithm = EVP_MD_fetch(NULL, "SHA256", NULL);
}

struct gs_digest
crypto_digest(struct gs_slice bytes)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    uint8_t sha256[EVP_MAX_MD_SIZE];
    struct gs_digest d;

    (void)pthread_once(&once, fetch_sha256);
    /* Fails only without memory or without a provider, which the caller could not handle either. */
    GS_ASSERT(EVP_Digest(bytes.ptr, bytes.len, sha256, NULL, sha256_algorithm, NULL) == 1);
    memcpy(d.bytes, sha256, sizeof(d.bytes));
    return d;
}

/* ---- node.key ---- */

struct gs_id
crypto_key_id(const uint8_t public_key[CRYPTO_PUBLIC_BYTES])
{
    struct gs_digest d = crypto_digest(gs_slice(public_key, CRYPTO_PUBLIC_BYTES));
    struct gs_id id;

    _Static_assert(sizeof(id.bytes) == sizeof(d.bytes), "a node id is a truncated hash");
    memcpy(id.bytes, d.bytes, sizeof(id.bytes));
    return id;
}

/* Converts an Ed25519 public key to an X25519 one, as in RFC 7748 4.1: u = (1 + y) / (1 - y).
 * OpenSSL has no function for that. */
static bool
montgomery_of(const uint8_t edwards[CRYPTO_PUBLIC_BYTES], uint8_t out[CRYPTO_PUBLIC_BYTES])
{
    BN_CTX *ctx = BN_CTX_new();
    BIGNUM *p, *y, *u;
    bool valid;

    GS_ASSERT(ctx);
    BN_CTX_start(ctx);
    p = BN_CTX_get(ctx);
    y = BN_CTX_get(ctx);
    u = BN_CTX_get(ctx);
    GS_ASSERT(u && BN_set_bit(p, 255) && BN_sub_word(p, 19));
    GS_ASSERT(BN_lebin2bn(edwards, CRYPTO_PUBLIC_BYTES, y));
    (void)BN_clear_bit(y, 255); /* the top bit is not part of y, but the sign of x */
    GS_ASSERT(BN_mod_sub(u, BN_value_one(), y, p, ctx) && BN_add_word(y, 1));
    valid = !BN_is_zero(u) && BN_mod_inverse(u, u, p, ctx) && BN_mod_mul(u, u, y, p, ctx) &&
            BN_bn2lebinpad(u, out, CRYPTO_PUBLIC_BYTES) == CRYPTO_PUBLIC_BYTES;
    BN_CTX_end(ctx);
    BN_CTX_free(ctx);
    return valid;
}

void
crypto_node_key_derive(struct crypto_node_key *k)
{
    EVP_PKEY *key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, k->seed, SEED_BYTES);
    size_t len = sizeof(k->public_key);

    GS_ASSERT(key); /* any 32 bytes are a valid seed */
    GS_ASSERT(EVP_PKEY_get_raw_public_key(key, k->public_key, &len) == 1);
    EVP_PKEY_free(key);
    k->id = crypto_key_id(k->public_key);
    GS_ASSERT(montgomery_of(k->public_key, k->point));
}

void
crypto_sign(const struct crypto_node_key *k, struct gs_slice message,
            uint8_t out[CRYPTO_SIGNATURE_BYTES])
{
    EVP_PKEY *key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, k->seed, SEED_BYTES);
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    size_t len = CRYPTO_SIGNATURE_BYTES;

    GS_ASSERT(EVP_DigestSignInit(ctx, NULL, NULL, NULL, key) == 1);
    GS_ASSERT(EVP_DigestSign(ctx, out, &len, (const uint8_t *)message.ptr, message.len) == 1);
    EVP_MD_CTX_free(ctx);
    EVP_PKEY_free(key);
}

bool
crypto_verify(const uint8_t public_key[CRYPTO_PUBLIC_BYTES], struct gs_slice message,
              const uint8_t signature[CRYPTO_SIGNATURE_BYTES])
{
    EVP_PKEY *key =
        EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, public_key, CRYPTO_PUBLIC_BYTES);
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    bool valid = key && EVP_DigestVerifyInit(ctx, NULL, NULL, NULL, key) == 1 &&
                 EVP_DigestVerify(ctx, signature, CRYPTO_SIGNATURE_BYTES,
                                  (const uint8_t *)message.ptr, message.len) == 1;

    EVP_MD_CTX_free(ctx);
    EVP_PKEY_free(key);
    return valid;
}

/* Returns the node's key as an X25519 key. OpenSSL is given the public part too, because computing
 * that from the private part would take longer than the whole key agreement. */
static EVP_PKEY *
agreement_key(const struct crypto_node_key *k)
{
    uint8_t scalar[EVP_MAX_MD_SIZE], point[CRYPTO_PUBLIC_BYTES];
    OSSL_PARAM params[] = {
        OSSL_PARAM_octet_string(OSSL_PKEY_PARAM_PRIV_KEY, scalar, SEED_BYTES),
        OSSL_PARAM_octet_string(OSSL_PKEY_PARAM_PUB_KEY, point, sizeof(point)),
        OSSL_PARAM_END,
    };
    EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new_from_name(NULL, "X25519", NULL);
    EVP_PKEY *key = NULL;

    memcpy(point, k->point, sizeof(point));
    GS_ASSERT(EVP_Digest(k->seed, SEED_BYTES, scalar, NULL, EVP_sha512(), NULL) == 1);
    GS_ASSERT(ctx && EVP_PKEY_fromdata_init(ctx) == 1);
    GS_ASSERT(EVP_PKEY_fromdata(ctx, &key, EVP_PKEY_KEYPAIR, params) == 1);
    OPENSSL_cleanse(scalar, sizeof(scalar));
    EVP_PKEY_CTX_free(ctx);
    return key;
}

/* Derives a secret that only two nodes share, by X25519 with their Ed25519 keys. So a node needs no
 * second key to authenticate its packets. Using one key for both is safe: see Thormarker, "On using
 * the same key pair for Ed25519 and an X25519 based KEM", 2021. */
bool
crypto_pair_secret(const struct crypto_node_key *k, const uint8_t theirs[CRYPTO_PUBLIC_BYTES],
                   uint8_t out[32])
{
    uint8_t point[CRYPTO_PUBLIC_BYTES], shared[CRYPTO_KEY_BYTES];
    bool is_first = memcmp(k->public_key, theirs, CRYPTO_PUBLIC_BYTES) < 0;
    /* Both Ed25519 keys go into the secret, because a key and its negative convert to the same
     * X25519 point. */
    struct {
        char label[16];
        uint8_t keys[2][CRYPTO_PUBLIC_BYTES];
    } info = { .label = "gossamer pair 1" };
    size_t len = sizeof(shared);
    EVP_PKEY *own, *peer;
    EVP_PKEY_CTX *ctx;
    bool valid;

    if (!montgomery_of(theirs, point))
        return false;
    own = agreement_key(k);
    peer = EVP_PKEY_new_raw_public_key(EVP_PKEY_X25519, NULL, point, sizeof(point));
    ctx = EVP_PKEY_CTX_new(own, NULL);
    GS_ASSERT(peer && ctx && EVP_PKEY_derive_init(ctx) == 1);
    valid = EVP_PKEY_derive_set_peer(ctx, peer) == 1 && EVP_PKEY_derive(ctx, shared, &len) == 1;
    memcpy(info.keys[!is_first], k->public_key, CRYPTO_PUBLIC_BYTES);
    memcpy(info.keys[is_first], theirs, CRYPTO_PUBLIC_BYTES);
    if (valid) /* not valid if the peer's point has a low order, which OpenSSL refuses */
        crypto_hkdf(shared, gs_slice(&info, sizeof(info)), out);
    else
        ERR_clear_error();
    OPENSSL_cleanse(shared, sizeof(shared));
    EVP_PKEY_CTX_free(ctx);
    EVP_PKEY_free(peer);
    EVP_PKEY_free(own);
    return valid;
}

static gs_err
read_seed(const char *path, uint8_t seed[SEED_BYTES], struct gs_why *why)
{
    struct gs_why reason;
    GS_BUF_LOCAL(bytes, SEED_BYTES);
    gs_err e;

    if (gs_file_mode(path) & 077)
        return gs_refuse(why, GS_E_DENIED,
                         "other users can access %s (mode %03o): run chmod 600 on it, or delete it "
                         "to get a new identity if someone may have copied it",
                         path, gs_file_mode(path));
    e = gs_file_read(path, GS_FILE_REGULAR, &bytes, &reason);
    if (e == GS_E_TOO_LARGE || (e == GS_E_OK && bytes.len != SEED_BYTES))
        e = gs_refuse(why, GS_E_CORRUPT,
                      "%s must have %d bytes: restore it, or delete it to get a new identity", path,
                      SEED_BYTES);
    else if (e != GS_E_OK)
        e = gs_refuse(why, GS_E_IO, "%s %.150s", path, reason.text);
    else
        memcpy(seed, bytes.ptr, SEED_BYTES);
    if (bytes.ptr)
        OPENSSL_cleanse(bytes.ptr, bytes.cap);
    return e;
}

gs_err
crypto_node_key_load(const char *dir, struct crypto_node_key *out, struct gs_why *why)
{
    char path[PATH_BYTES];
    uint8_t seed[SEED_BYTES];
    int len = snprintf(path, sizeof(path), "%s/node.key", dir);
    gs_err e;

    if (len < 0 || (size_t)len >= sizeof(path))
        return gs_refuse(why, GS_E_INVALID, "the path of the state directory is too long");
    if (gs_file_exists(path)) {
        e = read_seed(path, seed, why);
    } else {
        gs_random_bytes(seed, sizeof(seed));
        e = gs_file_write(path, gs_slice(seed, sizeof(seed)), why);
    }
    if (e == GS_E_OK) {
        memcpy(out->seed, seed, sizeof(seed));
        crypto_node_key_derive(out);
    }
    OPENSSL_cleanse(seed, sizeof(seed));
    return e;
}

/* ---- key ring ---- */

uint32_t
crypto_keyring_id(const uint8_t key[CRYPTO_KEY_BYTES])
{
    struct gs_digest d = crypto_digest(gs_slice(key, CRYPTO_KEY_BYTES));

    return (uint32_t)gs_get_be((const char *)d.bytes, 4);
}

void
crypto_ca_key(const uint8_t key[CRYPTO_KEY_BYTES], struct crypto_node_key *out)
{
    crypto_hkdf(key, GS_SLICE("gossamer ca 1"), out->seed);
    crypto_node_key_derive(out);
}

void
crypto_mesh_key_derive(const uint8_t key[CRYPTO_KEY_BYTES], struct crypto_mesh_key *out)
{
    struct crypto_node_key ca;

    out->id = crypto_keyring_id(key);
    memcpy(out->bytes, key, sizeof(out->bytes));
    crypto_hkdf(key, GS_SLICE("gossamer credentials 1"), out->gossip);
    crypto_ca_key(key, &ca);
    memcpy(out->ca, ca.public_key, sizeof(out->ca));
    OPENSSL_cleanse(&ca, sizeof(ca));
}

gs_err
crypto_keyring_add(struct crypto_keyring *r, const uint8_t key[CRYPTO_KEY_BYTES],
                   struct gs_why *why)
{
    uint32_t id = crypto_keyring_id(key);
    const uint8_t *known = crypto_keyring_find(r, id);

    GS_ASSERT(r->count <= GOSSIP_KEYS_MAX);
    if (known && CRYPTO_memcmp(known, key, CRYPTO_KEY_BYTES) == 0)
        return GS_E_OK;
    if (known)
        return gs_refuse(why, GS_E_CONFLICT,
                         "two gossip keys have hashes that both start with %08x: replace the "
                         "newer one with the output of gossamer keys generate",
                         id);
    if (r->count == GOSSIP_KEYS_MAX)
        return gs_refuse(why, GS_E_LIMIT, "more than %d gossip keys: remove the old ones",
                         GOSSIP_KEYS_MAX);
    crypto_mesh_key_derive(key, &r->keys[r->count++]);
    return GS_E_OK;
}

const uint8_t *
crypto_keyring_find(const struct crypto_keyring *r, uint32_t id)
{
    for (size_t i = 0; i < r->count; i++) {
        if (r->keys[i].id == id)
            return r->keys[i].bytes;
    }
    return NULL;
}

void
crypto_keyring_wipe(struct crypto_keyring *r)
{
    OPENSSL_cleanse(r, sizeof(*r));
}

/* ---- packets ---- */

/* OpenSSL fails here only if memory or a provider is missing. The caller could not handle either,
 * so a failure is asserted. */
void
crypto_hkdf(const uint8_t key[CRYPTO_KEY_BYTES], struct gs_slice info,
            uint8_t out[CRYPTO_KEY_BYTES])
{
    EVP_KDF *kdf = EVP_KDF_fetch(NULL, "HKDF", NULL);
    EVP_KDF_CTX *ctx = EVP_KDF_CTX_new(kdf);
    char digest[] = "SHA256";
    uint8_t secret[CRYPTO_KEY_BYTES];
    char text[INFO_BYTES_MAX];
    OSSL_PARAM params[] = {
        OSSL_PARAM_utf8_string(OSSL_KDF_PARAM_DIGEST, digest, sizeof(digest) - 1),
        OSSL_PARAM_octet_string(OSSL_KDF_PARAM_KEY, secret, sizeof(secret)),
        OSSL_PARAM_octet_string(OSSL_KDF_PARAM_INFO, text, info.len),
        OSSL_PARAM_END,
    };

    GS_ASSERT(ctx);
    GS_ASSERT(info.len > 0);
    GS_ASSERT(info.len <= sizeof(text));
    memcpy(secret, key, sizeof(secret)); /* OSSL_PARAM does not accept const pointers */
    memcpy(text, info.ptr, info.len);
    GS_ASSERT(EVP_KDF_derive(ctx, out, CRYPTO_KEY_BYTES, params) == 1);
    OPENSSL_cleanse(secret, sizeof(secret));
    EVP_KDF_CTX_free(ctx);
    EVP_KDF_free(kdf);
}

struct crypto_aead {
    EVP_CIPHER *cipher;
    EVP_MAC_CTX *siphash;
    EVP_CIPHER_CTX *lock, *unlock; /* reused; key and nonce are set for each packet */
};

struct crypto_aead *
crypto_aead_new(void)
{
    struct crypto_aead *a = gs_zalloc(sizeof(*a));
    EVP_MAC *siphash = EVP_MAC_fetch(NULL, "SIPHASH", NULL);

    GS_ASSERT(siphash);
    a->siphash = EVP_MAC_CTX_new(siphash);
    EVP_MAC_free(siphash);
    GS_ASSERT(a->siphash);
    a->cipher = EVP_CIPHER_fetch(NULL, "AES-256-GCM", NULL);
    a->lock = EVP_CIPHER_CTX_new();
    a->unlock = EVP_CIPHER_CTX_new();
    GS_ASSERT(a->cipher);
    GS_ASSERT(a->lock);
    GS_ASSERT(a->unlock);
    GS_ASSERT(EVP_CIPHER_get_key_length(a->cipher) == CRYPTO_KEY_BYTES);
    GS_ASSERT(EVP_CIPHER_get_iv_length(a->cipher) == CRYPTO_NONCE_BYTES);
    GS_ASSERT(EVP_EncryptInit_ex2(a->lock, a->cipher, NULL, NULL, NULL) == 1);
    GS_ASSERT(EVP_DecryptInit_ex2(a->unlock, a->cipher, NULL, NULL, NULL) == 1);
    return a;
}

void
crypto_aead_free(struct crypto_aead *a)
{
    if (!a)
        return;
    EVP_CIPHER_CTX_free(a->lock); /* wipes the last key */
    EVP_CIPHER_CTX_free(a->unlock);
    EVP_MAC_CTX_free(a->siphash);
    EVP_CIPHER_free(a->cipher);
    gs_free(a);
}

void
crypto_keyed_hash(struct crypto_aead *a, const uint8_t key[CRYPTO_KEY_BYTES], struct gs_slice head,
                  struct gs_slice body, uint8_t out[CRYPTO_KEYED_HASH_BYTES])
{
    size_t len;

    GS_ASSERT(EVP_MAC_init(a->siphash, key, 16, NULL) == 1);
    GS_ASSERT(EVP_MAC_update(a->siphash, (const uint8_t *)head.ptr, head.len) == 1);
    GS_ASSERT(EVP_MAC_update(a->siphash, (const uint8_t *)body.ptr, body.len) == 1);
    GS_ASSERT(EVP_MAC_final(a->siphash, out, &len, CRYPTO_KEYED_HASH_BYTES) == 1);
}

void
crypto_encrypt(struct crypto_aead *a, const uint8_t key[CRYPTO_KEY_BYTES],
               const uint8_t nonce[CRYPTO_NONCE_BYTES], struct gs_slice aad, struct gs_slice plain,
               char *out)
{
    uint8_t *to = (uint8_t *)out;
    int len = 0;

    GS_ASSERT(plain.len < INT_MAX);
    GS_ASSERT(aad.len < INT_MAX);
    GS_ASSERT(EVP_EncryptInit_ex2(a->lock, NULL, key, nonce, NULL) == 1);
    GS_ASSERT(EVP_EncryptUpdate(a->lock, NULL, &len, (const uint8_t *)aad.ptr, (int)aad.len) == 1);
    if (plain.len > 0)
        GS_ASSERT(
            EVP_EncryptUpdate(a->lock, to, &len, (const uint8_t *)plain.ptr, (int)plain.len) == 1);
    GS_ASSERT(EVP_EncryptFinal_ex(a->lock, to + plain.len, &len) == 1);
    GS_ASSERT(len == 0); /* GCM outputs all bytes at once */
    GS_ASSERT(
        EVP_CIPHER_CTX_ctrl(a->lock, EVP_CTRL_AEAD_GET_TAG, CRYPTO_TAG_BYTES, to + plain.len) == 1);
}

bool
crypto_decrypt(struct crypto_aead *a, const uint8_t key[CRYPTO_KEY_BYTES],
               const uint8_t nonce[CRYPTO_NONCE_BYTES], struct gs_slice aad, struct gs_slice sealed,
               char *out)
{
    uint8_t tag[CRYPTO_TAG_BYTES];
    uint8_t *to = (uint8_t *)out;
    size_t plain_len;
    bool good;
    int len = 0;

    if (sealed.len < CRYPTO_TAG_BYTES)
        return false;
    plain_len = sealed.len - CRYPTO_TAG_BYTES;
    GS_ASSERT(plain_len < INT_MAX);
    GS_ASSERT(aad.len < INT_MAX);
    memcpy(tag, sealed.ptr + plain_len, sizeof(tag));
    GS_ASSERT(EVP_DecryptInit_ex2(a->unlock, NULL, key, nonce, NULL) == 1);
    GS_ASSERT(EVP_CIPHER_CTX_ctrl(a->unlock, EVP_CTRL_AEAD_SET_TAG, CRYPTO_TAG_BYTES, tag) == 1);
    GS_ASSERT(EVP_DecryptUpdate(a->unlock, NULL, &len, (const uint8_t *)aad.ptr, (int)aad.len) ==
              1);
    if (plain_len > 0)
        GS_ASSERT(EVP_DecryptUpdate(a->unlock, to, &len, (const uint8_t *)sealed.ptr,
                                    (int)plain_len) == 1);
    good = EVP_DecryptFinal_ex(a->unlock, to + plain_len, &len) == 1;
    if (!good)
        OPENSSL_cleanse(out, plain_len); /* unauthenticated plaintext must not be used */
    return good;
}
