/* keychain.c - when a key is accepted, used and forgotten. Start reading at keychain_tick(). */
#include "mesh/identity/keychain.h"

#include <endian.h>

#include <gossamer/base/alloc.h>

#include "mesh/model/records/codec.h"

#define SWITCH_MS 30000 /* a new key encrypts, even if some live members lack it */
#define UNUSED_MS 60000 /* a former key is forgotten */
#define FORGET_MS 600000
#define BAN_SWITCH_MS 2000
#define BAN_FORGET_MS 4000
#define ALTERNATE_MS 1000 /* a node that reaches nobody tries the NEXT key and the newest in turn */

void
keychain_fini(struct keychain *k)
{
    const struct crypto_node_key *self = k->self;

    for (size_t i = 0; i < k->holders.count; i++)
        gs_free(k->holders.items[i].name);
    gs_free(k->holders.items);
    gs_free(k->retired.items);
    gs_free((void *)(uintptr_t)k->record.bytes.ptr);
    explicit_bzero(k, sizeof(*k));
    k->self = self;
}

/* ---- the list of keys ---- */

struct gs_digest
keychain_public_hash(const struct mesh_key *key)
{
    return crypto_digest(gs_slice(key->bytes, sizeof(key->bytes)));
}

const char *
keychain_text(const struct keychain *k, char out[GS_DIGEST_TEXT])
{
    struct gs_digest hash = keychain_public_hash(&k->keys[0]);

    return gs_digest_text(&hash, out);
}

static const struct mesh_key *
find_key(const struct keychain *k, const struct gs_digest *hash)
{
    for (size_t i = 0; i < k->key_count; i++) {
        if (gs_digest_eq(&k->keys[i].hash, hash))
            return &k->keys[i];
    }
    return NULL;
}

static const struct mesh_key *
find_next(const struct keychain *k)
{
    for (size_t i = 0; i < k->key_count; i++) {
        if (k->keys[i].role == KEY_NEXT)
            return &k->keys[i];
    }
    return NULL;
}

static void
send_with(struct keychain *k, const struct mesh_key *key)
{
    k->sending = key->hash;
    k->changed |= KEYCHAIN_KEYS | KEYCHAIN_STATE;
}

static void
remove_key(struct keychain *k, size_t at)
{
    GS_ASSERT(at < k->key_count);
    k->key_count--;
    memmove(&k->keys[at], &k->keys[at + 1], (k->key_count - at) * sizeof(k->keys[0]));
    explicit_bzero(&k->keys[k->key_count], sizeof(k->keys[0]));
    k->changed |= KEYCHAIN_KEYS | KEYCHAIN_STATE;
}

static void
keys_changed(struct keychain *k)
{
    GS_ASSERT(k->key_count > 0);
    GS_ASSERT(k->keys[0].role == KEY_NEWEST);
    if (!find_key(k, &k->sending))
        send_with(k, &k->keys[0]);
    k->changed |= KEYCHAIN_KEYS | KEYCHAIN_STATE;
    holders_on_keys(k);
}

static size_t
find_retired(const struct keychain *k, const struct gs_digest *key)
{
    size_t at = 0;

    while (at < k->retired.count && !gs_digest_eq(&k->retired.items[at], key))
        at++;
    return at;
}

bool
keychain_is_retired(const struct keychain *k, const struct gs_digest *key)
{
    return find_retired(k, key) < k->retired.count;
}

void
keychain_retire(struct keychain *k, const struct gs_digest *key)
{
    size_t at = find_retired(k, key);

    if (at ==
        KEY_ANCESTORS_MAX) /* the key in the file must stay retired for as long as it is there */
        at = gs_digest_eq(&k->retired.items[0], &k->file_key) ? 1 : 0;
    if (at < k->retired.count)
        GS_VEC_REMOVE(&k->retired, at);
    *GS_VEC_PUSH(&k->retired) = *key;
}

void
keychain_install(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, const uint8_t *key)
{
    struct mesh_key newest = { .hash = key_record_hash(key), .role = KEY_NEWEST };
    const struct mesh_key *known = find_key(k, &newest.hash);

    memcpy(newest.bytes, key, sizeof(newest.bytes));
    if (known)
        remove_key(k, (size_t)(known - k->keys));
    if (keychain_is_retired(k, &newest.hash)) /* it was in the key file during a rotation */
        GS_VEC_REMOVE(&k->retired, find_retired(k, &newest.hash));
    for (size_t i = k->key_count; i-- > 0;) {
        struct mesh_key *former = &k->keys[i];

        if (former->role == KEY_FORMER)
            continue;
        former->role = KEY_FORMER;
        former->used_ms = now_ms;
        former->forget_ms = now_ms + FORGET_MS;
        keychain_retire(k, &former->hash);
    }
    if (k->key_count == GOSSIP_KEYS_MAX)
        remove_key(k, k->key_count - 1);
    memmove(&k->keys[1], &k->keys[0], k->key_count++ * sizeof(newest));
    k->keys[0] = newest;
    explicit_bzero(&newest, sizeof(newest));
    k->switch_ms = now_ms + SWITCH_MS;
    k->since_wall_ms = wall_ms;
    k->merging = false;
    if (k->revoking)
        keychain_revoke_former(k, now_ms);
    keys_changed(k);
}

void
keychain_revoke_former(struct keychain *k, uint64_t now_ms)
{
    k->revoking = true;
    k->switch_ms = now_ms + BAN_SWITCH_MS;
    for (size_t i = 1; i < k->key_count; i++) {
        if (k->keys[i].forget_ms > now_ms + BAN_FORGET_MS)
            k->keys[i].forget_ms = now_ms + BAN_FORGET_MS;
    }
}

void
keychain_set_file(struct keychain *k, uint64_t now_ms, uint64_t wall_ms,
                  const struct crypto_keyring *file)
{
    GS_ASSERT(file->count > 0);
    k->file_key = key_record_hash(file->keys[0].bytes);
    for (size_t i = k->key_count; i-- > 0;) {
        if (k->keys[i].role == KEY_NEXT || k->keys[i].role == KEY_SPARE)
            remove_key(k, i);
    }
    /* Nobody else has the keys so far, for example because the file was wrong at first. */
    if (k->key_count == 0 || (holders_listed(k) == 0 && !find_key(k, &k->file_key) &&
                              !keychain_is_retired(k, &k->file_key))) {
        while (k->key_count > 0)
            remove_key(k, 0);
        keychain_install(k, now_ms, wall_ms, file->keys[0].bytes);
    }
    for (size_t i = 0; i < file->count && k->key_count < GOSSIP_KEYS_MAX; i++) {
        struct gs_digest hash = key_record_hash(file->keys[i].bytes);

        if (find_key(k, &hash) || keychain_is_retired(k, &hash))
            continue;
        k->keys[k->key_count] =
            (struct mesh_key){ .hash = hash, .role = i == 0 ? KEY_NEXT : KEY_SPARE };
        memcpy(k->keys[k->key_count++].bytes, file->keys[i].bytes, CRYPTO_KEY_BYTES);
    }
    if (find_next(k))
        k->switch_ms = now_ms + ALTERNATE_MS;
    keys_changed(k);
}

/* ---- time ---- */

static void
tick_next(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, const struct mesh_key *next)
{
    bool alone = holders_alive(k) == 0;

    if (now_ms < k->switch_ms) /* right after the start, not all members are known to be up */
        return;
    if (!alone && holders_without_next(k) == 0) {
        keychain_install(k, now_ms, wall_ms, next->bytes);
        send_with(k, &k->keys[0]);
    } else if (!alone && !keychain_uses_newest(k)) {
        send_with(k, &k->keys[0]);
    } else if (alone) {
        k->sending = keychain_uses_newest(k) ? next->hash : k->keys[0].hash;
        k->switch_ms = now_ms + ALTERNATE_MS;
        k->changed |= KEYCHAIN_KEYS;
    }
}

static void
forget_former(struct keychain *k, uint64_t now_ms)
{
    size_t before = k->key_count, kept = 0;

    for (size_t i = k->key_count; i-- > 0;) {
        const struct mesh_key *key = &k->keys[i];

        if (key->role == KEY_FORMER &&
            (now_ms >= key->forget_ms || now_ms >= key->used_ms + UNUSED_MS))
            remove_key(k, i);
        else
            kept += key->role == KEY_FORMER;
    }
    k->revoking = k->revoking && kept > 0;
    if (k->key_count < before)
        keys_changed(k);
}

void
keychain_tick(struct keychain *k, uint64_t now_ms, uint64_t wall_ms)
{
    const struct mesh_key *next = find_next(k);

    if (next)
        tick_next(k, now_ms, wall_ms, next);
    else if (!keychain_uses_newest(k) && (now_ms >= k->switch_ms || holders_waiting(k) == 0))
        send_with(k, &k->keys[0]);
    forget_former(k, now_ms);
    if (k->since_wall_ms > wall_ms) /* the clock was set back */
        k->since_wall_ms = wall_ms;
}

/* ---- reading ---- */

bool
keychain_uses_newest(const struct keychain *k)
{
    return gs_digest_eq(&k->sending, &k->keys[0].hash);
}

uint64_t
keychain_number(const struct keychain *k)
{
    return gs_digest_eq(&k->record.key, &k->keys[0].hash) ? k->record.number : 0;
}

void
keychain_ring(const struct keychain *k, struct crypto_keyring *out)
{
    const struct mesh_key *sending = find_key(k, &k->sending);

    GS_ASSERT(sending);
    out->count = 0;
    GS_ASSERT(crypto_keyring_add(out, sending->bytes, NULL) == GS_E_OK);
    for (size_t i = 0; i < k->key_count; i++) /* of two keys with one id, the first stays */
        (void)!crypto_keyring_add(out, k->keys[i].bytes, NULL);
}

uint64_t
keychain_proof(const uint8_t key[CRYPTO_KEY_BYTES], const struct gs_id *node)
{
    struct {
        char label[18];
        struct gs_id node;
    } info = { "gossamer holder 1", *node };
    uint8_t derived[CRYPTO_KEY_BYTES];
    uint64_t proof;

    crypto_hkdf(key, gs_slice(&info, sizeof(info)), derived);
    memcpy(&proof, derived, sizeof(proof));
    return be64toh(proof) | UINT64_C(1) << 63; /* never 0 */
}

void
keychain_meta(const struct keychain *k, struct codec_meta *out)
{
    const struct mesh_key *next = find_next(k);

    out->identity[META_KEY_NUMBER] = keychain_number(k);
    out->identity[META_KEY_PROOF] = keychain_proof(k->keys[0].bytes, &k->self->id);
    out->identity[META_NEXT_PROOF] = next ? keychain_proof(next->bytes, &k->self->id) : 0;
}
