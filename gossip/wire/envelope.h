/* envelope.h - the header of a packet and its encryption. There are two formats:
 *
 *     2:  c2 | key 4 | mesh 4 | sender 8 | session 8 | sequence 6 | hash 6 | body | tag 16
 *     1:  c1 | key 1 |          sender 8 | session 8 | sequence 6 |          body | tag 16
 *
 * Integers are big endian. `key` is the start of the mesh key's SHA-256, and `sender` the start of
 * the node id (its short id). The body is encrypted with AES-256-GCM, and the header is associated
 * data. The key for that is HKDF(mesh key, "gossamer packet " || format digit || sender ||
 * session).
 *
 * The nonce is hash || sequence. `hash` is a keyed hash of the rest of the packet. So a VM snapshot
 * that is started twice repeats sequence numbers, but no nonce for different packets.
 *
 * Format 1 has zeros for the hash. It is only for nodes of the previous version. A node that also
 * has format 2 sets the top bit of the sequence number there. */
#pragma once

#include <gossamer/crypto.h>

#define PACKET_HEADER_BYTES 37
#define PACKET_OVERHEAD (PACKET_HEADER_BYTES + CRYPTO_TAG_BYTES) /* less in format 1 */
#define PACKET_SEQUENCE_MAX ((UINT64_C(1) << 47) - 1)

enum packet_format { PACKET_FORMAT_2, PACKET_FORMAT_1, PACKET_FORMATS };

struct envelope {
    enum packet_format format;
    enum packet_format best; /* the newest format that the sender has */
    uint32_t key;            /* crypto_keyring_id(); format 1 carries only the top byte */
    uint32_t mesh;           /* 0: none */
    uint64_t sender, session, sequence;
};

size_t envelope_overhead(enum packet_format format);
/* Reads the header without authenticating it. False: not a packet. */
bool envelope_read(struct gs_slice bytes, struct envelope *out) GS_MUST_CHECK;
/* May the packet be encrypted with the mesh key of this id? */
bool envelope_names_key(const struct envelope *e, uint32_t id);
/* The key for all packets of this sender, session and format. */
void envelope_derive(const struct envelope *e, const uint8_t mesh_key[CRYPTO_KEY_BYTES],
                     uint8_t out[CRYPTO_KEY_BYTES]);
/* Writes at most body.len + PACKET_OVERHEAD bytes and returns their number. */
size_t envelope_encrypt(struct crypto_aead *a, const struct envelope *e,
                        const uint8_t key[CRYPTO_KEY_BYTES],
                        const uint8_t hash_key[CRYPTO_KEY_BYTES], struct gs_slice body, char *out);
/* e: read from these bytes. False: authentication failed. */
bool envelope_decrypt(struct crypto_aead *a, const struct envelope *e,
                      const uint8_t key[CRYPTO_KEY_BYTES], struct gs_slice bytes, char *plain)
    GS_MUST_CHECK;
