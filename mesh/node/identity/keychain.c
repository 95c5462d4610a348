/* keychain.c - decides when a key is accepted, used and forgotten. A new key is accepted at once,
 * but encrypts only when the live members have it too, or after a timeout. A former key is
 * forgotten once no packets use it. After a ban, both steps take only seconds. Start reading at
 * keychain_tick(). */
#include "mesh/node/identity/keychain.h"

#include <endian.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>

#include "mesh/model/records/codec.h"

/* After this time, the node encrypts with a new key even if some live members lack that key. */
#define SWITCH_MS 30000
#define UNUSED_MS 60000 /* a former key is forgotten after this time without a packet under it */
#define FORGET_MS 600000
#define BAN_SWITCH_MS 2000
#define BAN_FORGET_MS 4000
/* If the key file has a new key (NEXT) and the node reaches no other node, it encrypts with that
 * key and with its newest key in turn, each for this long. */
#define ALTERNATE_MS 1000

void
keychain_fini(struct keychain *k)
{
    const struct crypto_node_key *self = k->self;
    bool limited = k->limited;

    for (size_t i = 0; i < k->recipients.count; i++) {
        gs_free(k->recipients.items[i].name);
        recipient_set_grant(&k->recipients.items[i], GS_SLICE_NONE);
    }
    for (size_t i = 0; i < k->key_count; i++)
        gs_free((void *)(uintptr_t)k->keys[i].grant.ptr);
    gs_free(k->recipients.items);
    gs_free(k->retired.items);
    gs_free((void *)(uintptr_t)k->invite_grant.ptr);
    invite_table_clear(&k->invites);
    gs_free(k->rules.items);
    gs_free((void *)(uintptr_t)k->record.bytes.ptr);
    explicit_bzero(k, sizeof(*k));
    k->self = self;
    k->limited = limited;
}

/* ---- one key ---- */

static struct gs_slice
copy_grant(const struct grant *grant)
{
    GS_BUF_LOCAL(bytes, GRANT_BYTES_MAX);

    grant_write(grant, &bytes);
    return gs_slice(gs_slice_dup(gs_buf_slice(&bytes)), bytes.len);
}

uint32_t
keychain_key_id(const struct mesh_key *key)
{
    return (uint32_t)gs_get_be(key->share.fingerprint.bytes, 4);
}

/* Derives everything that a full node needs from a mesh key. That includes its own grant, which it
 * signs itself, because it has the CA's key. */
static void
make_key(const struct keychain *k, const uint8_t *bytes, struct mesh_key *out)
{
    struct gs_digest no_terms = crypto_digest(GS_SLICE(""));
    struct grant grant = { GRANT_FULL };
    struct crypto_node_key ca;

    GS_ASSERT(!k->limited);
    *out = (struct mesh_key){ .hash = key_record_hash(bytes) };
    memcpy(out->bytes, bytes, sizeof(out->bytes));
    key_share_derive(bytes, &out->share);
    crypto_ca_key(bytes, &ca);
    grant.key = keychain_key_id(out);
    grant_sign(&ca, GRANT_FULL, k->self->public_key, &no_terms, grant.signature);
    out->grant = copy_grant(&grant);
    explicit_bzero(&ca, sizeof(ca));
}

static void
make_share(const struct key_share *share, const struct grant *grant, struct mesh_key *out)
{
    *out = (struct mesh_key){ .hash = share->name, .share = *share, .grant = copy_grant(grant) };
}

/* ---- the list of keys ---- */

const char *
keychain_text(const struct keychain *k, char out[GS_DIGEST_TEXT])
{
    return gs_digest_text(&k->keys[0].share.fingerprint, out);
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
    gs_free((void *)(uintptr_t)k->keys[at].grant.ptr);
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
    recipients_on_keys(k);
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

    /* If the list is full, drop its oldest entry. But if that entry is the key in the key file,
     * drop the second oldest, because a key must stay retired for as long as it is in that file. */
    if (at == KEY_ANCESTORS_MAX)
        at = gs_digest_eq(&k->retired.items[0], &k->file_key) ? 1 : 0;
    if (at < k->retired.count)
        GS_VEC_REMOVE(&k->retired, at);
    *GS_VEC_PUSH(&k->retired) = *key;
}

/* Makes *key the newest key. Takes ownership of the key's grant, and wipes *key. */
static void
install(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, struct mesh_key *key)
{
    struct mesh_key newest = *key;
    const struct mesh_key *known = find_key(k, &newest.hash);

    explicit_bzero(key, sizeof(*key));
    newest.role = KEY_NEWEST;
    if (known)
        remove_key(k, (size_t)(known - k->keys));
    /* The new key may be in the list of retired keys although it was never used. That happens if it
     * was waiting in the key file during an earlier rotation. Take it off the list. */
    if (keychain_is_retired(k, &newest.hash))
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
    k->merging = k->must_revoke = false;
    if (k->revoking)
        keychain_revoke_former(k, now_ms);
    keys_changed(k);
}

void
keychain_install(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, const uint8_t *key)
{
    struct mesh_key newest;

    make_key(k, key, &newest);
    install(k, now_ms, wall_ms, &newest);
}

void
keychain_install_share(struct keychain *k, uint64_t now_ms, uint64_t wall_ms,
                       const struct key_share *share, const struct grant *grant)
{
    struct mesh_key newest;

    GS_ASSERT(k->limited);
    make_share(share, grant, &newest);
    install(k, now_ms, wall_ms, &newest);
}

/* Makes a key from the key file the newest key. Unlike a key from a rotation, it comes without a
 * record that lists the limited nodes, and without a signature by the former key's certificate
 * authority. So this function takes the limited nodes off the list of members that may get keys,
 * and clears the table of invites. It does not mark the invites as ended, because the rest of the
 * mesh may already use this key, and the invites may still be valid there. */
static void
install_from_file(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, const struct mesh_key *key)
{
    struct mesh_key copy = *key;

    copy.grant = gs_slice(gs_slice_dup(key->grant), key->grant.len);
    recipients_unlist_limited(k);
    invite_table_clear(&k->invites);
    install(k, now_ms, wall_ms, &copy);
}

void
keychain_revoke_former(struct keychain *k, uint64_t now_ms)
{
    k->revoking = true;
    k->switch_ms = now_ms + BAN_SWITCH_MS;
    for (size_t i = 1; i < k->key_count; i++)
        k->keys[i].forget_ms = GS_MIN(k->keys[i].forget_ms, now_ms + BAN_FORGET_MS);
}

/* Replaces the keys that come from the key file. Takes ownership of their grants, and wipes the
 * array. */
static void
set_file(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, struct mesh_key *file, size_t count)
{
    k->file_key = file[0].hash;
    for (size_t i = k->key_count; i-- > 0;) {
        if (k->keys[i].role == KEY_NEXT || k->keys[i].role == KEY_SPARE)
            remove_key(k, i);
    }
    /* Use the file's key at once if this node has no key yet. Also do so if the key is new and no
     * other full node is listed, for example because the file had a wrong key at first. */
    if (k->key_count == 0 || (recipients_listed(k) == 0 && !find_key(k, &k->file_key) &&
                              !keychain_is_retired(k, &k->file_key))) {
        while (k->key_count > 0)
            remove_key(k, 0);
        install_from_file(k, now_ms, wall_ms, &file[0]);
    }
    for (size_t i = 0; i < count; i++) {
        file[i].role = i == 0 ? KEY_NEXT : KEY_SPARE;
        if (k->key_count < GOSSIP_KEYS_MAX && !find_key(k, &file[i].hash) &&
            !keychain_is_retired(k, &file[i].hash))
            k->keys[k->key_count++] = file[i];
        else
            gs_free((void *)(uintptr_t)file[i].grant.ptr);
    }
    explicit_bzero(file, count * sizeof(*file));
    if (find_next(k))
        k->switch_ms = now_ms + ALTERNATE_MS;
    keys_changed(k);
}

void
keychain_set_file(struct keychain *k, uint64_t now_ms, uint64_t wall_ms,
                  const struct crypto_keyring *file)
{
    struct mesh_key keys[GOSSIP_KEYS_MAX];

    GS_ASSERT(file->count > 0);
    for (size_t i = 0; i < file->count; i++)
        make_key(k, file->keys[i].bytes, &keys[i]);
    set_file(k, now_ms, wall_ms, keys, file->count);
}

/* Takes the invite from the key file of a limited node. The invite gives this node a grant, the
 * signature that proves its membership. If the invite was made with the newest mesh key, that grant
 * replaces the one that this node had for that key. */
void
keychain_set_invite(struct keychain *k, uint64_t now_ms, uint64_t wall_ms,
                    const struct invite *file)
{
    struct grant grant = invite_grant(file, k->self->public_key);
    struct mesh_key key;

    GS_ASSERT(k->limited);
    gs_free((void *)(uintptr_t)k->invite_grant.ptr);
    k->invite_grant = copy_grant(&grant);
    if (k->key_count > 0 && gs_digest_eq(&k->keys[0].hash, &file->share.name)) {
        gs_free((void *)(uintptr_t)k->keys[0].grant.ptr);
        k->keys[0].grant = copy_grant(&grant);
    }
    make_share(&file->share, &grant, &key);
    set_file(k, now_ms, wall_ms, &key, 1);
}

/* ---- time ---- */

static void
tick_next(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, const struct mesh_key *next)
{
    bool alone = recipients_alive(k) == 0;

    /* Wait until switch_ms. Right after this node has started, it has not yet seen all members that
     * are up, so the counts below would be too low. */
    if (now_ms < k->switch_ms)
        return;
    if (!alone && recipients_without_next(k) == 0) {
        install_from_file(k, now_ms, wall_ms, next);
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

static void
tick_invites(struct keychain *k, uint64_t wall_ms)
{
    size_t expired = invite_table_expired(&k->invites, wall_ms);

    if (k->invites.is_changed || k->invites_digest == 0 ||
        k->rules.newest_key != keychain_key_id(&k->keys[0])) {
        k->rules.newest_key = keychain_key_id(&k->keys[0]);
        k->invites_digest = invite_table_digest(&k->invites);
        k->changed |= KEYCHAIN_STATE;
    } else if (expired == k->invites_expired) {
        return;
    }
    k->invites.is_changed = false;
    k->invites_expired = expired;
    invite_table_rules(&k->invites, wall_ms, &k->rules);
    k->changed |= KEYCHAIN_INVITES;
}

void
keychain_tick(struct keychain *k, uint64_t now_ms, uint64_t wall_ms)
{
    const struct mesh_key *next = find_next(k);

    if (next)
        tick_next(k, now_ms, wall_ms, next);
    else if (!keychain_uses_newest(k) &&
             (now_ms >= k->switch_ms || recipients_waiting(k) + recipients_waiting_limited(k) == 0))
        send_with(k, &k->keys[0]);
    forget_former(k, now_ms);
    tick_invites(k, wall_ms);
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

/* Adds the key to the ring, unless an earlier key has the same id. */
static void
add_to_ring(struct crypto_keyring *ring, const struct mesh_key *key)
{
    struct crypto_mesh_key *out = &ring->keys[ring->count];

    if (crypto_keyring_find(ring, keychain_key_id(key)))
        return;
    out->id = keychain_key_id(key);
    memcpy(out->bytes, key->bytes, sizeof(out->bytes));
    memcpy(out->gossip, key->share.gossip, sizeof(out->gossip));
    memcpy(out->ca, key->share.ca, sizeof(out->ca));
    ring->count++;
}

void
keychain_ring(const struct keychain *k, struct crypto_keyring *out)
{
    const struct mesh_key *sending = find_key(k, &k->sending);

    GS_ASSERT(sending);
    out->count = 0;
    add_to_ring(out, sending);
    for (size_t i = 0; i < k->key_count; i++)
        add_to_ring(out, &k->keys[i]);
}

struct grant
keychain_grant(const struct keychain *k)
{
    struct grant grant;

    GS_ASSERT(grant_read(find_key(k, &k->sending)->grant, &grant));
    return grant;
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
    out->identity[META_GOSSIP_PROOF] = keychain_proof(k->keys[0].share.gossip, &k->self->id);
    out->identity[META_NEXT_GOSSIP_PROOF] =
        next ? keychain_proof(next->share.gossip, &k->self->id) : 0;
    if (k->limited)
        return;
    /* A node's first metadata is made before the first tick has set invites_digest. With a 0 here,
     * each node that starts would have to spread its record through the mesh a second time. */
    out->identity[META_INVITES] =
        k->invites_digest != 0 ? k->invites_digest : invite_table_digest(&k->invites);
    out->identity[META_KEY_PROOF] = keychain_proof(k->keys[0].bytes, &k->self->id);
    out->identity[META_NEXT_PROOF] = next ? keychain_proof(next->bytes, &k->self->id) : 0;
}
