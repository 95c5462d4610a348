/* rotation.c - writes key records, and decides between them. Start reading at
 * rotation_relation(). */
#include <gossamer/alloc.h>

#include "mesh/identity/keychain.h"

#define NUMBER_JUMP_MAX 1000000 /* so that a broken member cannot use up the numbers */

void
rotation_set_record(struct keychain *k, struct gs_slice bytes)
{
    gs_free((void *)(uintptr_t)k->record.bytes.ptr);
    GS_ASSERT(key_record_read(gs_slice(gs_slice_dup(bytes), bytes.len), &k->record) == GS_E_OK);
    k->changed |= KEYCHAIN_KEYS | KEYCHAIN_STATE;
}

void
rotation_offer(const struct keychain *k, uint64_t flags, struct gs_buf *out)
{
    struct key_offer o = { .flags = flags | (keychain_uses_newest(k) ? KEY_OFFER_IN_USE : 0) };

    if (keychain_number(k) > 0) {
        o.record = k->record;
        o.key = k->keys[0].bytes;
    }
    key_offer_write(&o, out);
}

/* ---- writing ---- */

bool
rotation_is_needed(const struct keychain *k)
{
    for (size_t i = 0; i < k->holders.count && keychain_number(k) > 0; i++) {
        const struct trust_member *m = &k->holders.items[i].member;

        if (m->listing == TRUST_BANNED && key_record_lists(k->record.members, &m->id))
            return true;
    }
    return false;
}

/* A node that was let back in is still in the last record's list of banned ones. */
static bool
has_new_ban(const struct keychain *k)
{
    for (size_t i = 0; i < k->holders.count; i++) {
        const struct holder *h = &k->holders.items[i];

        if (h->member.listing == TRUST_BANNED &&
            (holder_has(h, KEY_NEWEST) || !key_record_lists(k->record.banned, &h->member.id)))
            return true;
    }
    return false;
}

static struct gs_slice
put_ids(const struct keychain *k, enum trust_listing listing, struct gs_buf *out)
{
    const struct gs_id *self = listing == TRUST_LISTED ? &k->self->id : NULL;

    gs_buf_init(out, DOOR_OFFER_MAX);
    for (size_t i = 0; i < k->holders.count; i++) {
        const struct trust_member *m = &k->holders.items[i].member;

        if (self && memcmp(self, &m->id, sizeof(*self)) < 0) {
            gs_buf_put(out, self, sizeof(*self));
            self = NULL;
        }
        if (m->listing == listing)
            gs_buf_put(out, &m->id, sizeof(m->id));
    }
    if (self)
        gs_buf_put(out, self, sizeof(*self));
    return gs_buf_slice(out);
}

void
rotation_write(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, const uint8_t *key)
{
    bool bans = has_new_ban(k);
    struct key_record r = { .number = k->record.number + 1,
                            .bans = k->record.bans + bans,
                            .time_ms = wall_ms };
    struct gs_buf members, banned, bytes;
    size_t ancestors;

    keychain_install(k, now_ms, wall_ms, key);
    if (bans)
        keychain_revoke_former(k, now_ms);
    ancestors = k->retired.count < KEY_ANCESTORS_MAX ? k->retired.count : KEY_ANCESTORS_MAX;
    r.key = k->keys[0].hash;
    r.ancestors =
        gs_slice(&k->retired.items[k->retired.count - ancestors], ancestors * sizeof(r.key));
    r.members = put_ids(k, TRUST_LISTED, &members);
    r.banned = put_ids(k, TRUST_BANNED, &banned);
    gs_buf_init(&bytes, DOOR_OFFER_MAX);
    key_record_write(&r, k->self, &bytes);
    rotation_set_record(k, gs_buf_slice(&bytes));
    gs_buf_fini(&members);
    gs_buf_fini(&banned);
    gs_buf_fini(&bytes);
}

/* ---- records of other nodes ---- */

enum rotation_relation
rotation_relation(const struct keychain *k, const struct key_record *theirs)
{
    const struct key_record *ours = &k->record;
    bool theirs_counts, ours_counts;

    if (theirs->number == 0 || theirs->number > ours->number + NUMBER_JUMP_MAX)
        return ROTATION_STALE;
    if (gs_digest_eq(&theirs->key, &k->keys[0].hash))
        return keychain_number(k) == 0 || key_record_cmp(theirs, ours) > 0 ? ROTATION_SAME_KEY
                                                                           : ROTATION_STALE;
    if (keychain_number(k) == 0) /* the key is from the file */
        return key_record_follows(theirs, &k->keys[0].hash) ||
                       (theirs->number > KEY_ANCESTORS_MAX && !keychain_is_retired(k, &theirs->key))
                   ? ROTATION_SUCCESSOR
                   : ROTATION_STALE;
    if (key_record_follows(ours, &theirs->key))
        return ROTATION_STALE;
    if (key_record_follows(theirs, &ours->key) || theirs->number > ours->number + KEY_ANCESTORS_MAX)
        return ROTATION_SUCCESSOR;
    if (ours->number > theirs->number + KEY_ANCESTORS_MAX)
        return ROTATION_STALE;
    theirs_counts = key_record_lists(ours->members, &theirs->writer);
    ours_counts = key_record_lists(theirs->members, &ours->writer);
    if (theirs_counts)
        return ours_counts ? ROTATION_FORK : ROTATION_VOIDS_OURS;
    return ours_counts ? ROTATION_STALE : ROTATION_CONFLICT;
}

static void
add_holders(struct keychain *k, struct gs_slice ids)
{
    for (size_t at = 0; at < ids.len; at += sizeof(struct gs_id))
        (void)holders_put(k, (const struct gs_id *)(ids.ptr + at));
}

/* A ban that the winner lacks still holds: the winner's list is cut down to that of the loser. */
static void
intersect(struct keychain *k, const struct key_record *winner, const struct key_record *loser)
{
    bool lacks_ban = false;

    for (size_t at = 0; at < loser->banned.len; at += sizeof(struct gs_id))
        lacks_ban |=
            key_record_lists(winner->members, (const struct gs_id *)(loser->banned.ptr + at));
    for (size_t i = 0; lacks_ban && i < k->holders.count; i++) {
        struct trust_member *m = &k->holders.items[i].member;

        if (key_record_lists(winner->members, &m->id) && !key_record_lists(loser->members, &m->id))
            m->listing = TRUST_BANNED;
    }
    k->changed |= KEYCHAIN_MEMBERS | KEYCHAIN_STATE;
}

static enum trust_listing
listing_by(const struct keychain *k, const struct trust_member *m, const struct key_record *r,
           enum rotation_relation relation)
{
    bool lifted = relation == ROTATION_VOIDS_OURS ||
                  (relation != ROTATION_FORK && key_record_lists(k->record.banned, &m->id));

    if (key_record_lists(r->members, &m->id))
        return m->listing == TRUST_BANNED && !lifted ? TRUST_BANNED : TRUST_LISTED;
    if (m->listing == TRUST_BANNED || key_record_lists(r->banned, &m->id))
        return TRUST_BANNED;
    /* A node that joined on the losing side of a partition is not locked out by a plain
     * rotation. */
    return relation == ROTATION_FORK && r->bans == k->record.bans ? m->listing : TRUST_UNLISTED;
}

static void
adopt(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, const struct key_offer *o,
      enum rotation_relation relation)
{
    const struct key_record *r = &o->record;
    bool bans = r->bans > k->record.bans;

    for (size_t i = 0; i < k->holders.count; i++) {
        struct trust_member *m = &k->holders.items[i].member;
        enum trust_listing listing = listing_by(k, m, r, relation);

        bans = bans || (listing == TRUST_BANNED && m->listing == TRUST_LISTED);
        m->listing = listing;
    }
    for (size_t at = 0; at < r->ancestors.len; at += sizeof(struct gs_digest))
        keychain_retire(k, (const struct gs_digest *)(r->ancestors.ptr + at));
    rotation_set_record(k, r->bytes);
    if (relation == ROTATION_SAME_KEY)
        holders_on_keys(k);
    else
        keychain_install(k, now_ms, wall_ms, o->key);
    if (bans && k->key_count > 1 && k->keys[1].role == KEY_FORMER)
        keychain_revoke_former(k, now_ms);
    if (o->flags & KEY_OFFER_IN_USE)
        k->switch_ms = now_ms;
}

void
rotation_take(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, const struct gs_id *from,
              const struct key_offer *o)
{
    enum rotation_relation relation = rotation_relation(k, &o->record);

    if (relation == ROTATION_CONFLICT)
        k->rival = *from;
    if (relation == ROTATION_CONFLICT || relation == ROTATION_STALE)
        return;
    if (relation == ROTATION_FORK && key_record_cmp(&o->record, &k->record) < 0) {
        intersect(k, &k->record, &o->record);
        return;
    }
    add_holders(k, o->record.members);
    add_holders(k, o->record.banned);
    if (relation == ROTATION_FORK)
        intersect(k, &o->record, &k->record);
    adopt(k, now_ms, wall_ms, o, relation);
}
