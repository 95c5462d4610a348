/* envelope.c - writes and reads packet headers, and encrypts bodies. It has no state. */
#include "gossip/wire/envelope.h"

#include <string.h>

#include "gossip/wire/wire.h"

#define SEQUENCE_BYTES 6
#define HAS_FORMAT_2 (PACKET_SEQUENCE_MAX + 1)
#define PURPOSE_BYTES 17

static const struct layout {
    uint8_t magic;
    size_t key_bytes, mesh_bytes, hash_bytes, header_bytes;
    char purpose[PURPOSE_BYTES + 1];
} layouts[PACKET_FORMATS] = {
    [PACKET_FORMAT_2] = { 0xc2, 4, 4, 6, PACKET_HEADER_BYTES, "gossamer packet 2" },
    [PACKET_FORMAT_1] = { 0xc1, 1, 0, 0, 24, "gossamer packet 1" },
};

static void
put(char **at, uint64_t v, size_t bytes)
{
    while (bytes-- > 0)
        *(*at)++ = (char)(v >> 8 * bytes);
}

static uint64_t
get(const char **at, size_t bytes)
{
    uint64_t v = 0;

    while (bytes-- > 0)
        v = v << 8 | (uint8_t)(*(*at)++);
    return v;
}

/* How many bits of a key's id the header omits. */
static size_t
key_shift(enum packet_format format)
{
    return 32 - 8 * layouts[format].key_bytes;
}

size_t
envelope_overhead(enum packet_format format)
{
    return layouts[format].header_bytes + CRYPTO_TAG_BYTES;
}

bool
envelope_read(struct gs_slice bytes, struct envelope *out)
{
    bool old = bytes.len > 0 && (uint8_t)bytes.ptr[0] == layouts[PACKET_FORMAT_1].magic;
    struct envelope e = { .format = old ? PACKET_FORMAT_1 : PACKET_FORMAT_2 };
    const struct layout *l = &layouts[e.format];
    const char *at = bytes.ptr;

    if (bytes.len < envelope_overhead(e.format) || get(&at, 1) != l->magic)
        return false;
    e.key = (uint32_t)(get(&at, l->key_bytes) << key_shift(e.format));
    e.mesh = (uint32_t)get(&at, l->mesh_bytes);
    e.sender = get(&at, 8);
    e.session = get(&at, 8);
    e.sequence = get(&at, SEQUENCE_BYTES);
    e.best = e.sequence & HAS_FORMAT_2 ? PACKET_FORMAT_2 : e.format;
    e.sequence &= PACKET_SEQUENCE_MAX;
    if (e.sender == 0 || e.session == 0 || e.sequence == 0)
        return false;
    *out = e;
    return true;
}

bool
envelope_names_key(const struct envelope *e, uint32_t id)
{
    return (e->key ^ id) >> key_shift(e->format) == 0;
}

void
envelope_derive(const struct envelope *e, const uint8_t mesh_key[CRYPTO_KEY_BYTES],
                uint8_t out[CRYPTO_KEY_BYTES])
{
    char info[PURPOSE_BYTES + 16];

    memcpy(info, layouts[e->format].purpose, PURPOSE_BYTES);
    wire_put_u64(info + PURPOSE_BYTES, e->sender);
    wire_put_u64(info + PURPOSE_BYTES + 8, e->session);
    crypto_hkdf(mesh_key, gs_slice(info, sizeof(info)), out);
}

static void
nonce_of(const struct layout *l, const char *header, uint8_t out[CRYPTO_NONCE_BYTES])
{
    const char *hash = header + l->header_bytes - l->hash_bytes;

    memset(out, 0, CRYPTO_NONCE_BYTES);
    memcpy(out, hash, l->hash_bytes);
    memcpy(out + CRYPTO_NONCE_BYTES - SEQUENCE_BYTES, hash - SEQUENCE_BYTES, SEQUENCE_BYTES);
}

size_t
envelope_encrypt(struct crypto_aead *a, const struct envelope *e,
                 const uint8_t key[CRYPTO_KEY_BYTES], const uint8_t hash_key[CRYPTO_KEY_BYTES],
                 struct gs_slice body, char *out)
{
    const struct layout *l = &layouts[e->format];
    uint8_t nonce[CRYPTO_NONCE_BYTES], hash[CRYPTO_KEYED_HASH_BYTES];
    char *at = out;

    GS_ASSERT(e->sequence <= PACKET_SEQUENCE_MAX);
    put(&at, l->magic, 1);
    put(&at, e->key >> key_shift(e->format), l->key_bytes);
    put(&at, e->mesh, l->mesh_bytes);
    put(&at, e->sender, 8);
    put(&at, e->session, 8);
    put(&at, e->sequence | (e->best != e->format ? HAS_FORMAT_2 : 0), SEQUENCE_BYTES);
    crypto_keyed_hash(a, hash_key, gs_slice(out, (size_t)(at - out)), body, hash);
    memcpy(at, hash, l->hash_bytes);
    GS_ASSERT(at + l->hash_bytes == out + l->header_bytes);
    nonce_of(l, out, nonce);
    crypto_encrypt(a, key, nonce, gs_slice(out, l->header_bytes), body, out + l->header_bytes);
    return body.len + envelope_overhead(e->format);
}

bool
envelope_decrypt(struct crypto_aead *a, const struct envelope *e,
                 const uint8_t key[CRYPTO_KEY_BYTES], struct gs_slice bytes, char *plain)
{
    const struct layout *l = &layouts[e->format];
    uint8_t nonce[CRYPTO_NONCE_BYTES];

    nonce_of(l, bytes.ptr, nonce);
    return crypto_decrypt(a, key, nonce, gs_slice_head(bytes, l->header_bytes),
                          gs_slice_from(bytes, l->header_bytes), plain);
}
