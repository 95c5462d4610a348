/* rotation.c - writes key records, each of which describes one rotation of the mesh key, and
 * decides what to do with the record of another node. Any full node may rotate the key, so two
 * records can compete. The rule is that no record undoes a ban. Start reading at
 * rotation_relation().
 *
 *     their key is a successor of our key ─────────────▶ SUCCESSOR: adopt it
 *     only one record includes the other's last ban ───▶ that one wins
 *     each includes the other's last ban ──────────────▶ more rotations win, then the later record
 *     each has a ban that the other lacks ─┬───────────▶ CROSSED: rotate again, with both bans
 *                                          └─ theirs bans our record's writer ─▶ CONFLICT */
#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>

#include "mesh/node/identity/keychain.h"

void
rotation_set_record(struct keychain *k, struct gs_slice bytes)
{
    gs_free((void *)(uintptr_t)k->record.bytes.ptr);
    GS_ASSERT(key_record_read(gs_slice(gs_slice_dup(bytes), bytes.len), &k->record) == GS_E_OK);
    k->changed |= KEYCHAIN_KEYS | KEYCHAIN_STATE;
}

static uint64_t
flags_of(const struct keychain *k)
{
    return keychain_uses_newest(k) ? KEY_BUNDLE_IN_USE : 0;
}

void
rotation_bundle(const struct keychain *k, struct gs_buf *out)
{
    struct key_bundle o = { .flags = flags_of(k) };

    if (keychain_number(k) > 0 && !k->limited) {
        o.record = k->record;
        o.key = k->keys[0].bytes;
    }
    key_bundle_write(&o, out);
}

void
rotation_bundle_limited(const struct keychain *k, struct gs_buf *out)
{
    struct key_bundle o = { .flags = flags_of(k) };
    struct key_share share;
    GS_BUF_LOCAL(masked, KEY_BUNDLE_MAX);

    if (keychain_number(k) > 0) {
        key_record_write_masked(&k->record, &masked);
        key_share_complete(k->keys[0].bytes, &share);
        o.record.bytes = gs_buf_slice(&masked);
        o.share = &share;
    }
    key_bundle_write(&o, out);
    explicit_bzero(&share, sizeof(share));
}

void
rotation_appendix(const struct keychain *k, struct gs_buf *out)
{
    GS_BUF_LOCAL(invites, KEY_BUNDLE_MAX);
    struct grant own;

    GS_ASSERT(grant_read(k->keys[0].grant, &own));
    invite_table_write(&k->invites, &invites);
    key_appendix_write(
        &(struct key_appendix){ k->keys[0].share.name, own.signature, gs_buf_slice(&invites) },
        out);
}

/* ---- writing ---- */

bool
rotation_is_needed(const struct keychain *k)
{
    for (size_t i = 0; i < k->recipients.count && keychain_number(k) > 0; i++) {
        const struct trust_member *m = &k->recipients.items[i].member;

        if (m->listing == TRUST_BANNED && key_record_admits(&k->record, &m->id))
            return true;
    }
    return k->merging;
}

/* Must the next key record count as a ban? It must if a banned member is missing from the last
 * record's list of banned nodes, or if a banned member has the newest key. The second test finds a
 * node that was banned, let back in, and is now banned again. The first test misses such a node,
 * because the list still names it from its first ban. */
static bool
has_new_ban(const struct keychain *k)
{
    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        if (h->member.listing == TRUST_BANNED &&
            (recipient_has(h, KEY_NEWEST) || !key_record_lists(k->record.banned, &h->member.id)))
            return true;
    }
    return k->merging || k->must_revoke;
}

/* Call during a ban. Unlists the members that this node knows only from a key record, and has never
 * seen in gossip. The banned node may have put further ids of its own into an earlier record, and
 * these must not get the new key. */
static void
unlist_unseen(struct keychain *k)
{
    GS_VEC_EACH(struct recipient, h, &k->recipients) {
        if (h->member.listing != TRUST_LISTED || !recipient_is_unseen(h))
            continue;
        h->member.listing = TRUST_UNLISTED;
        if (!h->member.limited)
            invite_table_lose_full_node(&k->invites);
    }
}

/* Carries the table of invites over to the new mesh key. But if a banned full node has the current
 * key, all invites end instead. That node can sign as the current key's certificate authority. So a
 * joining machine could not distinguish the real chain of authorities, in which each signs the
 * next, from a forged one. All invites also end if it was another node that banned the full node,
 * at the same time as this rotation. */
static void
carry_invites(struct keychain *k, uint64_t wall_ms, const uint8_t *key)
{
    struct crypto_node_key former, next;

    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        if (h->member.listing == TRUST_BANNED && !h->member.limited &&
            (recipient_has(h, KEY_NEWEST) || key_record_admits(&k->record, &h->member.id)))
            invite_table_lose_full_node(&k->invites);
    }
    crypto_ca_key(k->keys[0].bytes, &former);
    crypto_ca_key(key, &next);
    invite_table_rotate(&k->invites, wall_ms, &former, next.public_key);
    explicit_bzero(&former, sizeof(former));
    explicit_bzero(&next, sizeof(next));
}

static struct gs_slice
put_ids(const struct keychain *k, enum trust_listing listing, struct gs_buf *out)
{
    const struct gs_id *self = listing == TRUST_LISTED ? &k->self->id : NULL;

    gs_buf_init(out, KEY_BUNDLE_MAX);
    for (size_t i = 0; i < k->recipients.count; i++) {
        const struct trust_member *m = &k->recipients.items[i].member;

        if (self && memcmp(self, &m->id, sizeof(*self)) < 0) {
            gs_buf_put(out, self, sizeof(*self));
            self = NULL;
        }
        if (m->listing == listing && (listing == TRUST_BANNED || !m->limited))
            gs_buf_put(out, &m->id, sizeof(m->id));
    }
    if (self)
        gs_buf_put(out, self, sizeof(*self));
    return gs_buf_slice(out);
}

static struct gs_slice
put_limited(const struct keychain *k, struct gs_buf *out)
{
    gs_buf_init(out, KEY_BUNDLE_MAX);
    for (size_t i = 0; i < k->recipients.count; i++) {
        const struct trust_member *m = &k->recipients.items[i].member;
        struct key_limited item = { m->id, m->terms_hash };

        if (m->listing == TRUST_LISTED && m->limited)
            gs_buf_put(out, &item, sizeof(item));
    }
    return gs_buf_slice(out);
}

void
rotation_write(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, const uint8_t *key)
{
    bool bans = has_new_ban(k);
    struct key_record r = { .number = k->record.number + (k->record.number < UINT64_MAX),
                            .time_ms = wall_ms };
    struct gs_buf members, banned, limited;
    GS_BUF_LOCAL(bytes, KEY_BUNDLE_MAX);

    if (bans)
        unlist_unseen(k);
    carry_invites(k, wall_ms, key);
    keychain_install(k, now_ms, wall_ms, key);
    if (bans)
        keychain_revoke_former(k, now_ms);
    r.key = k->keys[0].hash;
    r.ban_key = bans ? r.key : k->record.ban_key;
    r.ancestors = gs_slice(k->retired.items, k->retired.count * sizeof(r.key));
    r.members = put_ids(k, TRUST_LISTED, &members);
    r.banned = put_ids(k, TRUST_BANNED, &banned);
    r.limited = put_limited(k, &limited);
    key_record_write(&r, k->self, &bytes);
    rotation_set_record(k, gs_buf_slice(&bytes));
    gs_buf_fini(&members);
    gs_buf_fini(&banned);
    gs_buf_fini(&limited);
}

/* ---- records of other nodes ---- */

/* Decides between two records when neither is a successor of the other. We never take a key whose
 * record lacks our last ban, because the banned node may have that key. */
static enum rotation_relation
compete(const struct key_record *ours, const struct key_record *theirs)
{
    bool they_know = key_record_knows_ban(theirs, ours),
         we_know = key_record_knows_ban(ours, theirs);

    if (they_know)
        return !we_know || key_record_cmp(theirs, ours) > 0 ? ROTATION_SUCCESSOR : ROTATION_STALE;
    if (we_know)
        return ROTATION_STALE;
    if (key_record_lists(theirs->banned, &ours->writer))
        return ROTATION_CONFLICT;
    return key_record_lists(ours->members, &theirs->writer) ? ROTATION_CROSSED : ROTATION_STALE;
}

enum rotation_relation
rotation_relation(const struct keychain *k, const struct key_record *theirs)
{
    bool from_file = keychain_number(k) == 0;

    if (theirs->number == 0 || key_record_follows(&k->record, &theirs->key))
        return ROTATION_STALE;
    if (gs_digest_eq(&theirs->key, &k->keys[0].hash))
        return from_file ? ROTATION_SAME_KEY : ROTATION_STALE;
    for (size_t i = 0; i < k->key_count; i++) {
        if ((i == 0 || k->keys[i].role == KEY_NEXT) && key_record_follows(theirs, &k->keys[i].hash))
            return ROTATION_SUCCESSOR;
    }
    return from_file || keychain_is_retired(k, &theirs->key) ? ROTATION_STALE
                                                             : compete(&k->record, theirs);
}

static void
add_recipients(struct keychain *k, struct gs_slice ids, size_t each)
{
    for (size_t at = 0; at < ids.len; at += each)
        (void)recipients_put(k, (const struct gs_id *)(ids.ptr + at));
}

/* Two nodes have each written a ban without having seen the other's: one ban is in our key record,
 * and one in `theirs`. This function prepares the next record, which merges both bans and succeeds
 * both keys. If their record bans a node that ours does not, only the full nodes that both records
 * admit stay listed. */
static void
intersect(struct keychain *k, const struct key_record *theirs)
{
    bool bans_more = false;

    for (size_t at = 0; at < theirs->banned.len; at += sizeof(struct gs_id))
        bans_more |=
            !key_record_lists(k->record.banned, (const struct gs_id *)(theirs->banned.ptr + at));
    for (size_t i = 0; bans_more && i < k->recipients.count; i++) {
        struct trust_member *m = &k->recipients.items[i].member;
        /* For a limited node that they have never seen, its invite decides: ban_latecomers(). */
        bool is_latecomer = !k->limited && m->limited && !key_record_lists(theirs->banned, &m->id);

        if (m->listing == TRUST_LISTED && !key_record_admits(theirs, &m->id) && !is_latecomer)
            m->listing = TRUST_BANNED;
    }
    keychain_retire(k, &theirs->ban_key);
    keychain_retire(k, &theirs->key);
    k->merging = true;
    k->changed |= KEYCHAIN_MEMBERS | KEYCHAIN_STATE;
}

/* Call after invite_table_intersect(). A ban names an invite, but its record lists only the ids
 * that its writer knew. Others may have joined with that invite on our side of the partition. So
 * this bans each limited member whose invite has ended, unless `theirs` admits it with the same
 * terms. The record has only the hash of those terms, so any invite with that hash counts. */
static void
ban_latecomers(struct keychain *k, const struct key_record *theirs)
{
    for (size_t i = 0; i < k->recipients.count; i++) {
        struct trust_member *m = &k->recipients.items[i].member;
        const struct key_limited *admitted = key_record_find_limited(theirs, &m->id);
        bool stays = !m->limited || m->listing != TRUST_LISTED ||
                     (admitted && gs_digest_eq(&admitted->terms, &m->terms_hash));

        for (size_t n = 0; !stays && n < k->invites.entries.count; n++) {
            const struct invite_entry *e = &k->invites.entries.items[n];

            stays = e->ended_ms == 0 && gs_digest_eq(&e->terms_hash, &m->terms_hash);
        }
        if (!stays)
            m->listing = TRUST_BANNED;
    }
}

static enum trust_listing
listing_by(const struct keychain *k, const struct trust_member *m, const struct key_record *r)
{
    bool ban_is_pending = m->listing == TRUST_BANNED && !key_record_lists(k->record.banned, &m->id);

    if (key_record_admits(r, &m->id))
        return ban_is_pending ? TRUST_BANNED : TRUST_LISTED;
    if (m->listing == TRUST_BANNED || key_record_lists(r->banned, &m->id))
        return TRUST_BANNED;
    /* The key record names the members that the operator saw when they changed the key. This member
     * is not among those, so nobody has approved it for the new key. */
    return TRUST_UNLISTED;
}

/* Sets from the record r whether a member is listed, and whether it is a full or a limited node. A
 * member that is neither in the record nor in gossip keeps its role, because there is no evidence
 * that it has become a full node. */
static void
list_by(const struct keychain *k, struct recipient *h, const struct key_record *r)
{
    const struct key_limited *limited = key_record_find_limited(r, &h->member.id);

    h->member.listing = listing_by(k, &h->member, r);
    if (h->member.listing == TRUST_LISTED || (h->member.listing == TRUST_UNLISTED && h->in_gossip))
        recipient_set_role(h, limited ? &limited->terms : NULL);
}

/* Builds this limited node's new grant from the CA's signature in a key bundle. The signature
 * covers the terms of the node's invite, but the key bundle does not contain these terms. So this
 * function tries the terms of each grant that the node already has. Returns false if the signature
 * fits none of them. */
static bool
find_grant(const struct keychain *k, const struct key_bundle *o, struct grant *out)
{
    for (size_t i = 0; i < k->key_count; i++) {
        GS_ASSERT(grant_read(k->keys[i].grant, out));
        *out = (struct grant){ GRANT_RENEWED, (uint32_t)gs_get_be(o->share->fingerprint.bytes, 4),
                               .terms = out->terms };
        memcpy(out->signature, o->signature, sizeof(out->signature));
        if (grant_verify(out, o->share->ca, k->self->public_key))
            return true;
    }
    return false;
}

bool
rotation_can_use(const struct keychain *k, const struct key_bundle *o)
{
    struct grant grant;

    if (o->record.number == 0)
        return true;
    return o->record.is_masked ? k->limited && find_grant(k, o, &grant) : !k->limited;
}

static void
adopt(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, const struct key_bundle *o,
      const struct invite_table *theirs)
{
    const struct key_record *r = &o->record;
    bool bans = !key_record_knows_ban(&k->record, r);
    struct grant grant;

    /* The grant in the key bundle was valid when the key bundle arrived. But this node may then
     * have waited for the key bundles of other members, to compare them (keydist.c), and its keys
     * may have changed meanwhile. So check the grant again. */
    if (k->limited && !find_grant(k, o, &grant))
        return;
    add_recipients(k, r->members, sizeof(struct gs_id));
    add_recipients(k, r->banned, sizeof(struct gs_id));
    add_recipients(k, r->limited, sizeof(struct key_limited));
    for (size_t i = 0; i < k->recipients.count; i++)
        list_by(k, &k->recipients.items[i], r);
    for (size_t at = 0; at < r->ancestors.len; at += sizeof(struct gs_digest))
        keychain_retire(k, (const struct gs_digest *)(r->ancestors.ptr + at));
    rotation_set_record(k, r->bytes);
    if (!gs_digest_eq(&r->key, &k->keys[0].hash))
        invite_table_follow(&k->invites, wall_ms, k->keys[0].share.ca, theirs);
    if (gs_digest_eq(&r->key, &k->keys[0].hash))
        recipients_on_keys(k);
    else if (k->limited)
        keychain_install_share(k, now_ms, wall_ms, o->share, &grant);
    else
        keychain_install(k, now_ms, wall_ms, o->key);
    if (bans && k->key_count > 1 && k->keys[1].role == KEY_FORMER)
        keychain_revoke_former(k, now_ms);
    if (o->flags & KEY_BUNDLE_IN_USE)
        k->switch_ms = now_ms;
}

/* ---- invites of other nodes ---- */

/* Returns the table of invites in a key bundle. It is empty if the key bundle has none, or a
 * malformed one. */
static struct invite_table
read_invites(const struct key_bundle *o)
{
    struct invite_table theirs = { 0 };

    if (o->appendix.signature && !invite_table_read(o->appendix.invites, &theirs))
        invite_table_clear(&theirs);
    return theirs;
}

/* Merges the sender's table of invites, if it belongs to our newest key. A limited node records
 * nothing itself, so it replaces its table with the sender's. */
static void
take_invites(struct keychain *k, const struct key_bundle *o, const struct invite_table *theirs)
{
    if (!o->appendix.signature || !gs_digest_eq(&o->appendix.key, &k->keys[0].share.name))
        return;
    if (k->limited && invite_table_digest(theirs) != k->invites_digest)
        invite_table_clear(&k->invites);
    invite_table_merge(&k->invites, theirs);
}

/* Returns true if the key bundle, a message with another node's mesh key, proves that its sender is
 * a full node. The proof is the sender's grant. It must be signed by the certificate authority of
 * one of our mesh keys, or by a later authority to which the sender's chain of signatures leads
 * from one of ours. If the sender's key was never rotated, the key bundle has no key record and
 * names no authority. In that case only our own authorities are tried. */
static bool
is_from_full_node(const struct keychain *k, const uint8_t *public_key, const struct key_bundle *o)
{
    struct invite_table theirs = read_invites(o);
    struct grant grant = { GRANT_FULL, .terms.text = GS_SLICE("") };
    bool is_proven = false;

    memcpy(grant.signature, o->appendix.signature, sizeof(grant.signature));
    for (const struct mesh_key *key = k->keys; !is_proven && key < k->keys + k->key_count; key++) {
        const uint8_t *ca = o->share ? o->share->ca : key->share.ca;

        is_proven = key->role != KEY_FORMER && grant_verify(&grant, ca, public_key) &&
                    invite_table_leads(&theirs, key->share.ca, ca);
    }
    invite_table_clear(&theirs);
    return is_proven;
}

void
rotation_list_sender(struct keychain *k, const uint8_t public_key[CRYPTO_PUBLIC_BYTES],
                     const struct key_bundle *o)
{
    struct gs_id id = crypto_key_id(public_key);
    struct recipient *h;

    GS_ASSERT(k->limited);
    if (!o->appendix.signature || !is_from_full_node(k, public_key, o))
        return;
    h = recipients_put(k, &id);
    if (!h || h->member.listing != TRUST_UNLISTED || h->member.limited)
        return;
    h->member.listing = TRUST_LISTED;
    k->changed |= KEYCHAIN_MEMBERS | KEYCHAIN_STATE;
}

void
rotation_take(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, const struct gs_id *from,
              const struct key_bundle *o)
{
    struct invite_table theirs = read_invites(o);

    switch (rotation_relation(k, &o->record)) {
    case ROTATION_STALE:
        break;
    case ROTATION_SAME_KEY:
    case ROTATION_SUCCESSOR:
        adopt(k, now_ms, wall_ms, o, &theirs);
        break;
    case ROTATION_CROSSED:
        intersect(k, &o->record);
        invite_table_intersect(&k->invites, wall_ms, k->keys[0].share.ca, &theirs);
        if (!k->limited) /* a limited node writes no record, and its table may be behind */
            ban_latecomers(k, &o->record);
        break;
    case ROTATION_CONFLICT:
        k->rival = *from;
        break;
    }
    take_invites(k, o, &theirs);
    invite_table_clear(&theirs);
}
