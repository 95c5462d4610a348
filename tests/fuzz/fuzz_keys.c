/* fuzz_keys.c - key bundles at the key service, and keys.state. A member can sign any bytes, so the
 * input is also tried as a record with a valid signature. */
#include "mesh/node/host/state.h"
#include "mesh/node/identity/keychain.h"
#include "tests/fuzz/fuzz.h"

#define HASH_AT 37 /* in a record; the writer's public key follows */

static struct crypto_node_key self = { .seed = { 1 } }, writer = { .seed = { 2 } };

static void
take_signed(struct keychain *k, struct gs_slice body)
{
    static const uint8_t key[CRYPTO_KEY_BYTES] = { 3 };
    struct gs_digest hash = key_record_hash(key);
    uint8_t signature[CRYPTO_SIGNATURE_BYTES];
    struct key_bundle o = { .key = key };
    struct gs_buf bytes;

    if (body.len < HASH_AT + sizeof(hash) + CRYPTO_PUBLIC_BYTES)
        return;
    gs_buf_init(&bytes, body.len + sizeof(signature));
    gs_buf_put_slice(&bytes, body);
    memcpy(bytes.ptr + HASH_AT, &hash, sizeof(hash));
    memcpy(bytes.ptr + HASH_AT + sizeof(hash), writer.public_key, CRYPTO_PUBLIC_BYTES);
    crypto_sign(&writer, gs_buf_slice(&bytes), signature);
    gs_buf_put(&bytes, signature, sizeof(signature));
    if (key_record_read(gs_buf_slice(&bytes), &o.record) == GS_E_OK && !o.record.is_masked) {
        rotation_take(k, 1, 1, &writer.id, &o);
        GS_ASSERT(keychain_number(k) == 0 || rotation_relation(k, &o.record) == ROTATION_STALE);
        rotation_write(k, 1, 1, (uint8_t[CRYPTO_KEY_BYTES]){ 4 }); /* it can still be replaced */
        rotation_take(k, 1, 1, &writer.id, &o);
    }
    gs_buf_fini(&bytes);
}

static void
try_on_limited_node(const struct state_file *f)
{
    static const struct invite invite = { .terms = "a4 1 shop/web" };
    struct keychain k = { .self = &self, .limited = true };
    struct key_bundle o;

    (void)!keychain_restore(&k, 1, f);
    keychain_set_invite(&k, 1, 1, &invite);
    if (key_bundle_read(f->frames[0].bytes, &o) == GS_E_OK && rotation_can_use(&k, &o))
        rotation_take(&k, 1, 1, &writer.id, &o);
    keychain_tick(&k, 100000, 1);
    GS_ASSERT(keychain_grant(&k).kind != GRANT_FULL);
    keychain_fini(&k);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct state_frame frame = { STATE_FRAME_KEYS, gs_slice(data, size) };
    struct crypto_keyring ring = { .count = 1 };
    struct keychain k = { .self = &self };
    struct key_bundle o;
    bool restored;

    if (gs_id_eq(&self.id, &writer.id)) {
        crypto_node_key_derive(&self);
        crypto_node_key_derive(&writer);
    }
    restored =
        keychain_restore(&k, 1, &(struct state_file){ .frames = &frame, .count = 1 }) == GS_E_OK;
    keychain_set_file(&k, 1, 1, &ring);
    if (key_bundle_read(frame.bytes, &o) == GS_E_OK && rotation_can_use(&k, &o))
        rotation_take(&k, 1, 1, &writer.id, &o);
    else if (!restored)
        take_signed(&k, frame.bytes);
    keychain_tick(&k, 100000, 1);
    keychain_ring(&k, &ring);
    keychain_fini(&k);
    try_on_limited_node(&(struct state_file){ .frames = &frame, .count = 1 });
    return 0;
}
