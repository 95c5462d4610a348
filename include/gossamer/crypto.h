/* crypto.h - the cryptography of gossip and of node identities: hashes, the node's signing key, and
 * the encryption of packets. It wraps OpenSSL, so that its users need none of OpenSSL's types. */
#pragma once

#include <gossamer/limits/shared.h>
#include <gossamer/base/version.h>

struct gs_digest crypto_digest(struct gs_slice bytes); /* SHA-256, truncated to 16 bytes */

/* ---- the node's key: Ed25519 (RFC 8032) ---- */

#define CRYPTO_PUBLIC_BYTES 32
#define CRYPTO_SIGNATURE_BYTES 64

struct crypto_node_key {
    uint8_t seed[32]; /* secret */
    uint8_t public_key[CRYPTO_PUBLIC_BYTES];
    struct gs_id id;
    uint8_t point[CRYPTO_PUBLIC_BYTES]; /* public_key in the form that X25519 uses */
};

/* The id of the node that has this public key, which is a hash of the key. */
struct gs_id crypto_key_id(const uint8_t public_key[CRYPTO_PUBLIC_BYTES]);
void crypto_node_key_derive(struct crypto_node_key *k); /* sets the other fields from the seed */
/* Start each kind of message with its own label, so that a signature cannot be reused for another
 * purpose. */
void crypto_sign(const struct crypto_node_key *k, struct gs_slice message,
                 uint8_t out[CRYPTO_SIGNATURE_BYTES]);
bool crypto_verify(const uint8_t public_key[CRYPTO_PUBLIC_BYTES], struct gs_slice message,
                   const uint8_t signature[CRYPTO_SIGNATURE_BYTES]) GS_MUST_CHECK;
/* The secret that two nodes share: X25519 (RFC 7748) with their Ed25519 keys. Takes 0.1 ms.
 * False: `theirs` is not a usable key. */
bool crypto_pair_secret(const struct crypto_node_key *k, const uint8_t theirs[CRYPTO_PUBLIC_BYTES],
                        uint8_t out[32]) GS_MUST_CHECK;

/* Read the key in DIR/node.key (32 raw bytes, an Ed25519 seed). If the file does
 * not exist, create a key and write it atomically with mode 0600. Blocks on disk I/O; any thread. A
 * damaged key is never replaced silently, because the node would get a new identity.
 * returns   GS_E_CORRUPT  the file is not a valid seed
 *           GS_E_DENIED   other users can read the file
 *           GS_E_IO       with the system's error in why */
gs_err crypto_node_key_load(const char *dir, struct crypto_node_key *out, struct gs_why *why)
    GS_MUST_CHECK;

/* ---- packets ---- */

#define CRYPTO_KEY_BYTES 32
#define CRYPTO_NONCE_BYTES 12
#define CRYPTO_TAG_BYTES 16

struct crypto_mesh_key {
    uint32_t id;                      /* the key's short id, from crypto_keyring_id() */
    uint8_t bytes[CRYPTO_KEY_BYTES];  /* the mesh key itself; zero on a limited node */
    uint8_t gossip[CRYPTO_KEY_BYTES]; /* the derived key that encrypts packets */
    uint8_t ca[CRYPTO_PUBLIC_BYTES];  /* the public key of the derived CA, which verifies grants */
};

struct crypto_keyring { /* the keys of the mesh; all decrypt, the first one encrypts */
    struct crypto_mesh_key keys[GOSSIP_KEYS_MAX];
    size_t count;
};

void crypto_mesh_key_derive(const uint8_t key[CRYPTO_KEY_BYTES], struct crypto_mesh_key *out);
void crypto_ca_key(const uint8_t key[CRYPTO_KEY_BYTES], struct crypto_node_key *out);
/* The id of a mesh key: the first 4 bytes of its SHA-256, big endian. A packet names its key by
 * this id. */
uint32_t crypto_keyring_id(const uint8_t key[CRYPTO_KEY_BYTES]);
/* Adds a mesh key to the ring, unless it is there already. Returns GS_E_LIMIT beyond
 * GOSSIP_KEYS_MAX keys, and GS_E_CONFLICT if another key has the same id. */
gs_err crypto_keyring_add(struct crypto_keyring *r, const uint8_t key[CRYPTO_KEY_BYTES],
                          struct gs_why *why) GS_MUST_CHECK;
const uint8_t *crypto_keyring_find(const struct crypto_keyring *r,
                                   uint32_t id); /* NULL when absent */
void crypto_keyring_wipe(struct crypto_keyring *r);

/* HKDF-SHA256 (RFC 5869) without salt. */
void crypto_hkdf(const uint8_t key[CRYPTO_KEY_BYTES], struct gs_slice info,
                 uint8_t out[CRYPTO_KEY_BYTES]);

struct crypto_aead; /* AES-256-GCM state, reused between calls. Each struct gossip has one. */
struct crypto_aead *crypto_aead_new(void);
void crypto_aead_free(struct crypto_aead *a);
/* SipHash-2-4 of head || body, under the first 16 bytes of the key. */
#define CRYPTO_KEYED_HASH_BYTES 16
void crypto_keyed_hash(struct crypto_aead *a, const uint8_t key[CRYPTO_KEY_BYTES],
                       struct gs_slice head, struct gs_slice body,
                       uint8_t out[CRYPTO_KEYED_HASH_BYTES]);
/* Writes plain.len + CRYPTO_TAG_BYTES bytes to out. A (key, nonce) pair must never repeat. */
void crypto_encrypt(struct crypto_aead *a, const uint8_t key[CRYPTO_KEY_BYTES],
                    const uint8_t nonce[CRYPTO_NONCE_BYTES], struct gs_slice aad,
                    struct gs_slice plain, char *out);
/* Writes sealed.len - CRYPTO_TAG_BYTES bytes to out. False: authentication failed; out is
 * cleared. */
bool crypto_decrypt(struct crypto_aead *a, const uint8_t key[CRYPTO_KEY_BYTES],
                    const uint8_t nonce[CRYPTO_NONCE_BYTES], struct gs_slice aad,
                    struct gs_slice sealed, char *out) GS_MUST_CHECK;
