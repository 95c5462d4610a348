/* envelope.c - writes and reads packet headers, derives the key of each session, and encrypts
 * bodies with it. It has no state: the caller passes all keys. envelope.h describes the format. */
#include "gossip/wire/envelope.h"

#include <string.h>

#include <gossamer/base/cursor.h>

#define MAGIC 0xc3
#define SEQUENCE_BYTES 6
#define HASH_BYTES 6
#define PURPOSE "gossamer packet 3"
#define PURPOSE_BYTES (sizeof(PURPOSE) - 1)

bool
envelope_read(struct gs_slice bytes, struct envelope *out)
{
    struct cursor c = { bytes };
    uint64_t magic = cursor_be(&c, 1);
    struct envelope e;

    if (magic != MAGIC || bytes.len < PACKET_OVERHEAD)
        return false;
    e.key = (uint32_t)cursor_be(&c, 4);
    e.mesh = (uint32_t)cursor_be(&c, 4);
    e.sender = cursor_be(&c, 8);
    e.session = cursor_be(&c, 8);
    e.sequence = cursor_be(&c, SEQUENCE_BYTES);
    if (e.sender == 0 || e.session == 0 || e.sequence == 0 || e.sequence > PACKET_SEQUENCE_MAX)
        return false;
    *out = e;
    return true;
}

void
envelope_derive(const struct envelope *e, const struct crypto_mesh_key *mesh_key,
                uint8_t out[CRYPTO_KEY_BYTES])
{
    char info[PURPOSE_BYTES + 16];

    memcpy(info, PURPOSE, PURPOSE_BYTES);
    gs_put_be(info + PURPOSE_BYTES, e->sender, 8);
    gs_put_be(info + PURPOSE_BYTES + 8, e->session, 8);
    crypto_hkdf(mesh_key->gossip, gs_slice(info, sizeof(info)), out);
}

static void
nonce_of(const char *header, uint8_t out[CRYPTO_NONCE_BYTES])
{
    const char *hash = header + PACKET_HEADER_BYTES - HASH_BYTES;

    memset(out, 0, CRYPTO_NONCE_BYTES);
    memcpy(out, hash, HASH_BYTES);
    memcpy(out + CRYPTO_NONCE_BYTES - SEQUENCE_BYTES, hash - SEQUENCE_BYTES, SEQUENCE_BYTES);
}

size_t
envelope_encrypt(struct crypto_aead *a, const struct envelope *e,
                 const uint8_t key[CRYPTO_KEY_BYTES], const uint8_t hash_key[CRYPTO_KEY_BYTES],
                 struct gs_slice body, char *out)
{
    uint8_t nonce[CRYPTO_NONCE_BYTES], hash[CRYPTO_KEYED_HASH_BYTES];
    char *at = out;

    GS_ASSERT(e->sequence <= PACKET_SEQUENCE_MAX);
    at = gs_put_be(at, MAGIC, 1);
    at = gs_put_be(at, e->key, 4);
    at = gs_put_be(at, e->mesh, 4);
    at = gs_put_be(at, e->sender, 8);
    at = gs_put_be(at, e->session, 8);
    at = gs_put_be(at, e->sequence, SEQUENCE_BYTES);
    crypto_keyed_hash(a, hash_key, gs_slice(out, (size_t)(at - out)), body, hash);
    memcpy(at, hash, HASH_BYTES);
    GS_ASSERT(at + HASH_BYTES == out + PACKET_HEADER_BYTES);
    nonce_of(out, nonce);
    crypto_encrypt(a, key, nonce, gs_slice(out, PACKET_HEADER_BYTES), body,
                   out + PACKET_HEADER_BYTES);
    return body.len + PACKET_OVERHEAD - PACKET_PROOF_BYTES;
}

bool
envelope_decrypt(struct crypto_aead *a, const uint8_t key[CRYPTO_KEY_BYTES], struct gs_slice bytes,
                 char *plain)
{
    uint8_t nonce[CRYPTO_NONCE_BYTES];

    nonce_of(bytes.ptr, nonce);
    return crypto_decrypt(a, key, nonce, gs_slice_head(bytes, PACKET_HEADER_BYTES),
                          gs_slice_from(bytes, PACKET_HEADER_BYTES), plain);
}
