/* invite_table.h - the invites that a mesh has made, and whom they still admit. It does no I/O and
 * reads no clock. All times count since 1970.
 *
 * An invite's file is signed by the certificate authority of one mesh key, and cannot be changed
 * afterwards. This table is what allows an invite to expire, to be ended by its name, and to stay
 * valid after that key has been replaced:
 *
 *     OPEN ──its time is up──▶ EXPIRED   (admits only machines that have joined before)
 *       └────────────────────────┴──a ban──▶ ENDED
 *
 * The table belongs to the newest mesh key, and nodes send it to each other together with that key
 * (keydist.h). Between two key rotations, full nodes merge their tables, and an entry never returns
 * to an earlier state. At a rotation, the table of the node that rotates becomes the basis of the
 * new table. Ending an invite always rotates the key, because whoever has the invite also has the
 * key that encrypts gossip.
 *
 * A machine with an invite of a former key trusts only that key's authority. So the table also has
 * a chain in which each authority has signed the next. */
#pragma once

#include <gossamer/base/vec.h>
#include <gossamer/grant.h>

struct invite_entry {
    uint8_t key[CRYPTO_PUBLIC_BYTES];
    uint8_t ca[CRYPTO_PUBLIC_BYTES]; /* public key of the authority that has signed the invite */
    struct terms terms;              /* owns its text */
    struct gs_digest terms_hash;
    /* The invite was made from the mesh key alone, without a running node. In that case made_ms is
     * the time of its first use. */
    bool is_offline;
    uint64_t made_ms;
    /* expires_ms is 0 if it never expires, and ended_ms is 0 if it has not ended. */
    uint64_t expires_ms, ended_ms;
    bool is_banned; /* a ban has hit all its nodes, so it has not merely ended */
    /* The machines that have joined with it, ascending; only kept if the invite expires. */
    GS_VEC(struct gs_id) joined;
};

/* One link of the chain in which the certificate authority of each mesh key signs the authority of
 * the next key. The struct has no padding, and is stored and sent as it is. */
struct invite_link {
    uint8_t ca[CRYPTO_PUBLIC_BYTES];
    /* The signature that `ca` has made over the public key of the next authority. */
    uint8_t signature[CRYPTO_SIGNATURE_BYTES];
};

struct invite_table {                    /* zeroed at first */
    GS_VEC(struct invite_entry) entries; /* sorted by key */
    GS_VEC(struct invite_link) chain; /* oldest first; the last link signs the newest authority */
    size_t bytes;                     /* size of the entries; at most INVITES_BYTES_MAX */
    /* True if a full node that has the newest key is no longer a member. With that key, the node
     * could sign its own chain of authorities and pose as the mesh to a machine that joins. So the
     * next key rotation ends all invites. */
    bool has_lost_full_node;
    bool is_changed; /* set by every change; the caller clears it */
};

enum invite_state { INVITE_OPEN, INVITE_EXPIRED, INVITE_ENDED };
enum invite_state invite_state(const struct invite_entry *e, uint64_t wall_ms);

void invite_table_clear(struct invite_table *t); /* frees everything; t can be used again */
struct invite_entry *invite_table_find(const struct invite_table *t,
                                       const uint8_t *key); /* or NULL */
/* Adds a copy of e, or merges e into the entry with the same key. e->terms_hash is ignored. Returns
 * false if the table is full. */
bool invite_table_put(struct invite_table *t, const struct invite_entry *e) GS_MUST_CHECK;
/* Records that `node` has joined with the invite of the grant g. Call it when a member has shown a
 * valid grant that the newest authority has signed. An invite that was made offline may not be in
 * the table yet, and is then added. If `node` is NULL, only that is done. Returns false if the
 * table has no room for the invite. */
bool invite_table_note(struct invite_table *t, uint64_t wall_ms, const struct grant *g,
                       const uint8_t *ca, const struct gs_id *node) GS_MUST_CHECK;
/* Returns true if invite_table_note() would change nothing, because the table already has this node
 * and its invite. The caller can then skip that call, and need not verify the signature of the
 * grant g. */
bool invite_table_has_noted(const struct invite_table *t, const struct grant *g,
                            const struct gs_id *node);
void invite_table_rules(const struct invite_table *t, uint64_t wall_ms, struct invite_rules *out);
/* Returns how many invites have expired. */
size_t invite_table_expired(const struct invite_table *t, uint64_t wall_ms);

/* ---- rotations ---- */

void invite_table_end(struct invite_table *t, struct invite_entry *e, uint64_t wall_ms);
/* Records that a full node which has the newest key is no longer a member. The next rotation then
 * ends all invites; see has_lost_full_node. */
void invite_table_lose_full_node(struct invite_table *t);
/* Updates the table for a new mesh key, and drops old entries. Call it on the node that rotates the
 * key. The authority of the former key signs that of the new key, and this signature is added to
 * the chain. But if has_lost_full_node is set, all invites end instead. */
void invite_table_rotate(struct invite_table *t, uint64_t wall_ms,
                         const struct crypto_node_key *former_ca, const uint8_t *next_ca);
/* Call when this node adopts a mesh key from a rotation by another node. That node's table,
 * `theirs`, replaces this one, so the entries of t are dropped. The exception is what the other
 * node may have missed: invites that have ended within the last day, those that were made at the
 * same time as the rotation, and those whose expiry it lacks. `ca` is the authority of the newest
 * key that this node had before. */
void invite_table_follow(struct invite_table *t, uint64_t wall_ms, const uint8_t *ca,
                         const struct invite_table *theirs);
/* Call when two nodes have each written a ban without having seen the other's. Ends the invites
 * that `theirs` has ended or does not have, apart from those that were made at the same time. */
void invite_table_intersect(struct invite_table *t, uint64_t wall_ms, const uint8_t *ca,
                            const struct invite_table *theirs);

/* ---- between nodes, and on disk ---- */

/* Adds the entries of `theirs` to t, and takes its chain if that is longer. Both tables must belong
 * to the same mesh key. */
void invite_table_merge(struct invite_table *t, const struct invite_table *theirs);
void invite_table_write(const struct invite_table *t, struct gs_buf *out); /* appends */
/* Decodes a table, without checking any signature. The caller must call invite_table_clear() on
 * *out afterwards, even if the bytes are malformed. */
bool invite_table_read(struct gs_slice bytes, struct invite_table *out) GS_MUST_CHECK;
/* Returns a hash of the table, which nodes announce to find out whether their tables differ. It is
 * never 0. */
uint64_t invite_table_digest(const struct invite_table *t);
/* Returns true if a node that trusts the authority `trusted` can also trust `newest`. That is the
 * case if they are the same, or if the chain of signatures leads from `trusted` to `newest`. Takes
 * up to 0.2 ms for each link of the chain. */
bool invite_table_leads(const struct invite_table *t, const uint8_t *trusted,
                        const uint8_t *newest);
