/* bans.c - saves the table of invites and the fingerprints of keys, and merges them again. */
#include "mesh/features/backup/bans.h"

#include <gossamer/base/clock.h>

#include "mesh/node/identity/identity.h"
#include "mesh/node/identity/keydist.h"

/* The name of a key is secret, but limited nodes get this hash of it, too. */
static struct gs_digest
our_fingerprint(const struct identity *i)
{
    struct gs_digest name = key_record_hash(i->keychain.keys[0].bytes);

    return key_record_mask(&name);
}

void
bans_save(const struct identity *i, struct gs_buf *invites, struct gs_buf *fingerprints)
{
    const struct key_record *r = &i->keychain.record;
    struct gs_digest name = our_fingerprint(i);
    bool is_revoked = gs_digest_eq(&r->key, &r->ban_key);

    invite_table_write(&i->keychain.invites, invites);
    (void)gs_buf_put(fingerprints, &name, sizeof(name));
    for (size_t at = r->ancestors.len; at >= sizeof(name); at -= sizeof(name)) {
        struct gs_digest masked;

        memcpy(&name, r->ancestors.ptr + at - sizeof(name), sizeof(name));
        masked = key_record_mask(&name);
        if (is_revoked)
            (void)gs_buf_put(fingerprints, &masked, sizeof(masked));
        is_revoked |= gs_digest_eq(&name, &r->ban_key);
    }
}

/* Returns the position of our key among the fingerprints, or -1. */
static ptrdiff_t
find_our_key(const struct identity *i, const struct backup *b)
{
    struct gs_slice all = b->parts[BACKUP_FINGERPRINTS];
    struct gs_digest ours = our_fingerprint(i);

    for (size_t at = 0; at < all.len; at += sizeof(ours)) {
        if (memcmp(all.ptr + at, &ours, sizeof(ours)) == 0)
            return (ptrdiff_t)at;
    }
    return -1;
}

bool
bans_revoke_our_key(const struct identity *i, const struct backup *b)
{
    return find_our_key(i, b) > 0;
}

/* An invite of a former key needs the record of the rotations since, which is secret, and so is not
 * in a backup. The chain has the authorities of those keys. */
static bool
can_admit(const struct keychain *k, const struct invite_entry *e)
{
    const struct invite_table *t = &k->invites;

    return invite_table_find(t, e->key) &&
           (k->record.number > 0 ||
            !GS_ANY(i, t->chain.count, memcmp(t->chain.items[i].ca, e->ca, sizeof(e->ca)) == 0));
}

/* Under another key, only ended invites return. A later rotation may have ended an open one and
 * dropped its entry, so that entry would let a banned machine back in. */
void
bans_restore(struct identity *i, const struct backup *b, struct gs_problems *problems)
{
    struct invite_table saved, *ours = &i->keychain.invites;
    size_t lost = 0;

    GS_ASSERT(invite_table_read(b->parts[BACKUP_INVITES], &saved));
    if (find_our_key(i, b) == 0)
        invite_table_merge(ours, &saved);
    GS_VEC_EACH(const struct invite_entry, e, &saved.entries) {
        if (e->ended_ms != 0)
            (void)!invite_table_put(ours, e);
        lost += invite_state(e, gs_clock_wall_ms()) == INVITE_OPEN && !can_admit(&i->keychain, e);
    }
    if (lost > 0) {
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_BACKUP,
                   "the open invites that were made with another mesh key (%zu) admit nobody here",
                   lost);
        gs_problem_hint(problems, "make new ones with gossamer invite");
    }
    invite_table_clear(&saved);
    identity_update(i);
    keydist_share_invites(i->keydist);
}
