/* envelope.c - writes and reads packet headers, and encrypts bodies. It has no state. */
#include "gossip/wire/envelope.h"

#include <string.h>

#include <gossamer/base/cursor.h>

#include "gossip/wire/wire.h"

#define MAGIC_2 0xc2
#define MAGIC_3 0xc3
#define SUPPORTS_3 (PACKET_SEQUENCE_MAX + 1)
#define SEQUENCE_BYTES 6
#define HASH_BYTES 6
#define PURPOSE_2 "gossamer packet 2"
#define PURPOSE_3 "gossamer packet 3"
#define PURPOSE_BYTES (sizeof(PURPOSE_3) - 1)

bool
envelope_read(struct gs_slice bytes, struct envelope *out)
{
    struct cursor c = { bytes };
    uint64_t magic = cursor_be(&c, 1);
    struct envelope e;

    if ((magic != MAGIC_2 && magic != MAGIC_3) ||
        bytes.len < PACKET_OVERHEAD + (magic == MAGIC_3 ? PACKET_PROOF_BYTES : 0))
        return false;
    e.key = (uint32_t)cursor_be(&c, 4);
    e.mesh = (uint32_t)cursor_be(&c, 4);
    e.sender = cursor_be(&c, 8);
    e.session = cursor_be(&c, 8);
    e.sequence = cursor_be(&c, SEQUENCE_BYTES);
    e.format = magic == MAGIC_3          ? PACKET_FORMAT_3
               : e.sequence & SUPPORTS_3 ? PACKET_FORMAT_2_OR_3
                                         : PACKET_FORMAT_2;
    e.sequence &= PACKET_SEQUENCE_MAX;
    if (e.sender == 0 || e.session == 0 || e.sequence == 0)
        return false;
    *out = e;
    return true;
}

void
envelope_derive(const struct envelope *e, const struct crypto_mesh_key *mesh_key,
                uint8_t out[CRYPTO_KEY_BYTES])
{
    bool is_3 = e->format == PACKET_FORMAT_3;
    char info[PURPOSE_BYTES + 16];

    memcpy(info, is_3 ? PURPOSE_3 : PURPOSE_2, PURPOSE_BYTES);
    gs_put_be(info + PURPOSE_BYTES, e->sender, 8);
    gs_put_be(info + PURPOSE_BYTES + 8, e->session, 8);
    crypto_hkdf(is_3 ? mesh_key->gossip : mesh_key->bytes, gs_slice(info, sizeof(info)), out);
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
    at = gs_put_be(at, e->format == PACKET_FORMAT_3 ? MAGIC_3 : MAGIC_2, 1);
    at = gs_put_be(at, e->key, 4);
    at = gs_put_be(at, e->mesh, 4);
    at = gs_put_be(at, e->sender, 8);
    at = gs_put_be(at, e->session, 8);
    at = gs_put_be(at, e->sequence | (e->format == PACKET_FORMAT_2_OR_3 ? SUPPORTS_3 : 0),
                   SEQUENCE_BYTES);
    crypto_keyed_hash(a, hash_key, gs_slice(out, (size_t)(at - out)), body, hash);
    memcpy(at, hash, HASH_BYTES);
    GS_ASSERT(at + HASH_BYTES == out + PACKET_HEADER_BYTES);
    nonce_of(out, nonce);
    crypto_encrypt(a, key, nonce, gs_slice(out, PACKET_HEADER_BYTES), body,
                   out + PACKET_HEADER_BYTES);
    return body.len + PACKET_OVERHEAD;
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
