/* keychain.h - holds the mesh keys of a node, and the members that may have them. It does no I/O
 * and reads no clock. The caller passes the time: now_ms is monotonic, and wall_ms counts since
 * 1970.
 *
 * A key becomes the NEWEST by a rotation. The key that it replaces is still accepted for a while
 * (FORMER), and is then dropped. Its name, a hash, stays in the list of retired keys, so that it is
 * not used again. A new key in the key file waits as NEXT until all live full members have it too.
 *
 *     rotation_write, rotation_take ────▶ NEWEST ──replaced──▶ FORMER ──unused──▶ retired
 *     the key file ──▶ NEXT ──all have it──▲
 *
 * A full node has the mesh keys themselves. A limited node, which has joined with an invite, has
 * only some values that are derived from each key (struct key_share). It gets those of a new key
 * from the full nodes. */
#pragma once

#include <gossamer/trust.h>
#include <gossamer/base/vec.h>

#include "mesh/node/identity/invite_table.h"
#include "mesh/node/identity/key_record.h"

#define RECIPIENT_KEPT_HOURS (90 * 24)

struct codec_meta;
struct gossip_node;
struct state_file;
struct state_writer;

struct mesh_key {
    uint8_t bytes[CRYPTO_KEY_BYTES]; /* zero on a limited node */
    struct gs_digest hash; /* the key's name: key_record_hash(), or on a limited node share.name */
    /* The values that are derived from the key, which are all that a limited node gets of it.
     * share.root_signature is set only on a limited node. */
    struct key_share share;
    /* The CA's signature that admits this node under this mesh key, as an encoded struct grant;
     * owned. */
    struct gs_slice grant;
    enum key_role {
        KEY_NEWEST,
        KEY_FORMER,
        KEY_NEXT,  /* the first key of the key file, if it has not been the newest yet */
        KEY_SPARE, /* a later key in the key file; accepted, but not used to encrypt */
    } role;
    /* Only for a FORMER key: when the last packet under it arrived, and when it is dropped at the
     * latest. */
    uint64_t used_ms, forget_ms;
};

struct recipient { /* another node, with what is known about its keys and its role */
    struct trust_member member;
    char *name;
    struct gs_slice grant; /* the grant that it announces in gossip; owned */
    /* The terms in the grant that the member announces. member.terms has these terms only if the
     * member is also listed with them. */
    struct terms announced;
    uint8_t public_key[CRYPTO_PUBLIC_BYTES];
    /* Whether the signature of `grant` has been verified, and with what result. */
    enum { RECIPIENT_UNCHECKED, RECIPIENT_GRANTED, RECIPIENT_FORGED } verdict;
    bool in_gossip; /* gossip lists it; if not, `state` and the proofs are not known */
    uint8_t state;  /* enum gossip_state */
    /* What the member announces in its gossip metadata. `proofs` has the keychain_proof() of its
     * newest key and of its next key, and `number` is the number of its key record. */
    uint64_t proofs[2], number;
    uint64_t invites; /* invite_table_digest() of a full node; 0: it keeps no table */
    uint32_t roles;   /* bit (1 << role) is set if it has our key of that role */
    bool removed;     /* it has left, or an operator has removed it, so it gets no later key */
    bool differs;     /* the newest key that it announces is none of our keys */
    /* How long it has been missing from gossip. This counts hours in which this node was running,
     * so a jump of the clock expires nobody. */
    uint32_t absent_hours;
    /* The last event `keys.fetched_elsewhere` about it was for this address and this key. */
    struct gs_addr fetched_from;
    uint64_t fetched_number;
};

/* The bits of keychain.changed. */
enum keychain_change {
    KEYCHAIN_KEYS = 1, /* the keys, or which one encrypts */
    /* The data about members that is copied into struct trust has changed. */
    KEYCHAIN_MEMBERS = 2,
    KEYCHAIN_STATE = 4,   /* The data that is saved in keys.state has changed. */
    KEYCHAIN_INVITES = 8, /* the table of invites, or whom they admit */
    /* Data in keys.state has changed that gossip would supply again after a crash, so it need not
     * be saved at once. */
    KEYCHAIN_CACHE = 16,
};

struct keychain {
    const struct crypto_node_key *self;
    bool limited; /* This node is limited: it has only an invite, and not the mesh key. */
    struct mesh_key keys[GOSSIP_KEYS_MAX]; /* the newest comes first */
    size_t key_count;
    struct gs_digest sending; /* name of the key that this node encrypts with */
    uint64_t switch_ms;       /* when `sending` changes at the latest, if a change is pending */
    uint64_t since_wall_ms;   /* when this node got the newest key */
    /* A ban is in progress: the banned node has the FORMER keys, which are not dropped yet. */
    bool revoking;
    /* True while this node cannot be sure that its newest key is current: other nodes may have
     * replaced that key to ban a member. Meanwhile, this node lists no new member and accepts no
     * policy. */
    bool unconfirmed;
    /* Two nodes have written bans at the same time, and the next record must combine them. */
    bool merging;
    /* The next key rotation counts as a ban even if it bans no member, for example because it ends
     * invites. */
    bool must_revoke;
    struct key_record record; /* the record of the last rotation; it owns its bytes */
    /* A member whose record conflicts with ours, so that the two cannot be merged; zero: none. */
    struct gs_id rival;
    struct gs_digest file_key;           /* the first key of the key file */
    GS_VEC(struct gs_digest) retired;    /* names of the keys that were replaced, oldest first */
    GS_VEC(struct recipient) recipients; /* the other nodes, sorted by id */
    /* This node's grant from the invite in the key file; owned; empty on a full node. */
    struct gs_slice invite_grant;
    struct invite_table invites;
    /* These three are derived from `invites`. keychain_tick() updates them. */
    struct invite_rules rules;
    uint64_t invites_digest;
    size_t invites_expired;
    enum trust_level floor;
    unsigned changed; /* enum keychain_change bits; the caller clears them */
};

/* There is no keychain_init(): zero the struct, and set `self` and `limited`. */
void keychain_fini(struct keychain *k);
/* Passes the keys of the key file to the keychain. Call it at the start, after keychain_restore(),
 * and whenever the key file was read again. */
void keychain_set_file(struct keychain *k, uint64_t now_ms, uint64_t wall_ms,
                       const struct crypto_keyring *file);
/* Like keychain_set_file(), for a limited node, whose key file has an invite. */
void keychain_set_invite(struct keychain *k, uint64_t now_ms, uint64_t wall_ms,
                         const struct invite *file);
void keychain_tick(struct keychain *k, uint64_t now_ms, uint64_t wall_ms);
bool keychain_is_retired(const struct keychain *k, const struct gs_digest *key);
/* Returns the id that packets and grants use for this key. */
uint32_t keychain_key_id(const struct mesh_key *key);
/* Writes the fingerprint of the newest key as text, and returns out. */
const char *keychain_text(const struct keychain *k, char out[GS_DIGEST_TEXT]);
bool keychain_uses_newest(const struct keychain *k);
/* Returns the number of the rotation that made the newest key, or 0 if that key has no record. */
uint64_t keychain_number(const struct keychain *k);
/* Writes all keys for gossip, first the one that encrypts. Wipe *out after use. */
void keychain_ring(const struct keychain *k, struct crypto_keyring *out);
/* Returns this node's grant under the key that encrypts. It points into the keychain. */
struct grant keychain_grant(const struct keychain *k);
/* Returns the value that a node announces to prove that it has this key. Nobody can compute it
 * without the key. */
uint64_t keychain_proof(const uint8_t key[CRYPTO_KEY_BYTES], const struct gs_id *node);
/* Sets the proofs and the other fields about keys in this node's metadata. */
void keychain_meta(const struct keychain *k, struct codec_meta *out);
/* Makes `key` the newest key. All other keys become FORMER keys. */
void keychain_install(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, const uint8_t *key);
/* Like keychain_install(), for a limited node. It does not get the key itself, but only values that
 * are derived from it (`share`), and the CA's signature that admits it under this key (`grant`). */
void keychain_install_share(struct keychain *k, uint64_t now_ms, uint64_t wall_ms,
                            const struct key_share *share, const struct grant *grant);
void keychain_revoke_former(struct keychain *k, uint64_t now_ms);
void keychain_retire(struct keychain *k, const struct gs_digest *key);

/* ---- recipients.c ---- */

struct recipient *recipients_find(const struct keychain *k, const struct gs_id *id); /* or NULL */
/* Finds the recipient with this id, or adds it, which invalidates pointers to other recipients.
 * Returns NULL for this node's own id and for the id zero, or if the table is full. */
struct recipient *recipients_put(struct keychain *k, const struct gs_id *id);
void recipients_on_node(struct keychain *k, const struct gossip_node *n);
/* Records the invite of a limited member, and that it has joined. False: the table is full. */
bool recipients_note_invite(struct keychain *k, uint64_t wall_ms, const struct gs_id *id)
    GS_MUST_CHECK;
void recipients_on_forgotten(struct keychain *k, const struct gossip_node *n);
/* Call after this node's keys have changed. Checks again which of these keys each member has, by
 * the proofs that the member announces. */
void recipients_on_keys(struct keychain *k);
/* Copies the grant that a member announces. */
void recipient_set_grant(struct recipient *h, struct gs_slice grant);
/* Sets the role that the recipient is listed with. `terms` is the hash of its terms, or NULL for a
 * full node. */
void recipient_set_role(struct recipient *h, const struct gs_digest *terms);
void recipients_unlist_limited(struct keychain *k);
void recipients_on_hour(struct keychain *k);
/* The floor is the lowest trust level that this node accepts. This function finds the lowest level
 * that is in use, by this node (`own`) or by any member that runs a proxy, and raises the floor to
 * that level. It never lowers the floor. */
void recipients_raise_floor(struct keychain *k, enum trust_level own);
bool recipient_is_up(const struct recipient *h); /* alive or suspect, and not banned */
/* Does the member run a proxy? A dead member counts too, because it may only be rebooting. */
bool recipient_has_proxy(const struct recipient *h);
/* Is it known only from a key record, and was never seen in gossip? */
bool recipient_is_unseen(const struct recipient *h);
bool recipient_has(const struct recipient *h, enum key_role role);
/* Should this node exchange tables of invites with the member h? That is so if h is a listed full
 * node that is up, has an inbound port and the newest key, and announces a table that differs from
 * ours. */
bool recipient_has_other_invites(const struct keychain *k, const struct recipient *h);
/* The next four functions count only full nodes, so that limited nodes cannot delay a rotation or
 * outvote the full nodes. */
size_t recipients_alive(const struct keychain *k);        /* alive, and not suspected */
size_t recipients_without_next(const struct keychain *k); /* alive, but without the NEXT key */
size_t recipients_listed(const struct keychain *k);
size_t recipients_waiting(const struct keychain *k); /* up and listed, but without the newest key */
/* Like recipients_waiting(), but counts the limited nodes. */
size_t recipients_waiting_limited(const struct keychain *k);

/* ---- rotation.c ---- */

/* Rotates to `key`, which must never have been used, and writes a record that admits all listed
 * members. To ban members, mark them as banned before the call. */
void rotation_write(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, const uint8_t *key);
/* Appends the key bundle that this node sends to full members. If this node is limited, the key
 * bundle has no key and no record. */
void rotation_bundle(const struct keychain *k, struct gs_buf *out);
/* Only on a full node: appends the key bundle that it sends to limited members. */
void rotation_bundle_limited(const struct keychain *k, struct gs_buf *out);
/* Only on a full node: appends what follows each key bundle, such as the table of invites. */
void rotation_appendix(const struct keychain *k, struct gs_buf *out);
/* Call this on a limited node that cannot reach any of the members that it trusts (has listed). The
 * key bundle is a message with another node's mesh key. If it proves that its sender is a full
 * node, this function lists the sender as one. The proof is a grant that is signed by the
 * certificate authority of this node's mesh key, or by a successor of that authority. */
void rotation_list_sender(struct keychain *k, const uint8_t public_key[CRYPTO_PUBLIC_BYTES],
                          const struct key_bundle *o);

enum rotation_relation {
    ROTATION_STALE, /* their record is nothing new, or it must be ignored */
    /* Their record is for the key that is already our newest, but we had that key without a
     * record. */
    ROTATION_SAME_KEY,
    ROTATION_SUCCESSOR, /* their record follows our newest key, or wins against ours */
    ROTATION_CROSSED,   /* each record has a ban that the other lacks */
    /* Each record has a ban that the other lacks, and their record bans the node that wrote
     * ours. */
    ROTATION_CONFLICT,
};
enum rotation_relation rotation_relation(const struct keychain *k, const struct key_record *theirs);
/* Can this node use the key bundle, a message with another node's mesh key? For a full node, it
 * must contain the key itself. For a limited node, it must contain the masked form of the key
 * record (key_record_mask()), and a valid grant for this node. */
bool rotation_can_use(const struct keychain *k, const struct key_bundle *o);
/* Acts on a key bundle that rotation_can_use() has accepted. Its sender must be a listed full
 * member. */
void rotation_take(struct keychain *k, uint64_t now_ms, uint64_t wall_ms, const struct gs_id *from,
                   const struct key_bundle *o);
/* Returns true if this node must rotate the key again, because two nodes have written bans at the
 * same time. Neither writer had seen the other's ban, so a banned member has the newest key. */
bool rotation_is_needed(const struct keychain *k);
/* Makes a copy of these bytes the keychain's record. They must be a valid record. */
void rotation_set_record(struct keychain *k, struct gs_slice bytes);

/* ---- keychain_state.c ---- */

/* Appends the content of keys.state, without the framing of a state file. */
void keychain_write(const struct keychain *k, struct gs_buf *out);
void keychain_save(const struct keychain *k, struct state_writer *w);
/* Restores the keychain from keys.state. k must be empty, and is still empty after an error.
 * Returns GS_E_CORRUPT for invalid content, and GS_E_STALE if the state is that of a full node and
 * this one is limited, or the reverse. */
gs_err keychain_restore(struct keychain *k, uint64_t now_ms, const struct state_file *f)
    GS_MUST_CHECK;
