/* grant.h - what a node may do, and how it proves that (gossip/roles/README.md).
 *
 * A full node has the mesh key, and is fully trusted. A limited node has only an invite. The invite
 * has terms: a name, a number of nodes, and their services and site. A grant is a signature of
 * the mesh's certificate authority (CA) that ties a node's key to its terms:
 *
 *     mesh key ─┬─▶ gossip key
 *               └─▶ CA ─┬─ signs ─▶ the key of a full node
 *                       ├─ signs ─▶ terms and the key of an invite ─ signs ─▶ a node's key
 *                       └─ signs ─▶ terms and a node's key, after a rotation
 *
 * A grant is valid only as long as the mesh key under which it was signed. An invite can outlive
 * that key, or expire before it, because the mesh keeps a record of it
 * (mesh/node/identity/invite_table.h). Any thread may call these functions. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/version.h>
#include <gossamer/crypto.h>

/* ---- terms: the text "NAME NODES NS/NAME,NS/NAME", or with NAME@SITE ---- */

#define TERMS_NAME_MAX 54 /* leaves room for "-" and 8 digits of a node's id in one DNS label */
#define TERMS_NODE_TEXT (TERMS_NAME_MAX + 10)

struct terms { /* parsed terms; borrows its text; all zero for a full node */
    /* How many nodes may be members at once with invites of this name. If it is more than 1, those
     * nodes are called a group. */
    uint32_t nodes;
    struct gs_slice name;     /* of the invite */
    struct gs_slice services; /* the services that may be offered: NS/NAME,NS/NAME; may be empty */
    struct gs_slice text;     /* the whole text of the terms, as it was signed */
    struct gs_slice site;     /* of the nodes; empty: SITE_DEFAULT (site.h) */
};

/* Parses the text of terms, which *out then borrows. With GS_E_INVALID, `why` has a reason for an
 * operator. `why` may be NULL. */
gs_err terms_read(struct gs_slice text, struct terms *out, struct gs_why *why) GS_MUST_CHECK;
/* Returns the same terms, but pointing into `text`, which must be a copy of their text. */
struct terms terms_moved(const struct terms *t, const char *text);
/* How many bytes all records of one node with these terms may take. For a full node, t is
 * zeroed. */
size_t terms_record_bytes(const struct terms *t);
/* Do the terms list this service? */
bool terms_list(const struct terms *t, struct gs_slice ns, struct gs_slice name);
/* Do the terms list any service of this namespace? */
bool terms_list_namespace(const struct terms *t, struct gs_slice ns);
/* May a limited node write a record about itself under this key? */
bool terms_allow_record(const struct terms *t, struct gs_slice key);
/* May this limited node use the SPIFFE ID `id`? The ID's trust domain is not checked. */
bool terms_allow_principal(const struct terms *t, const struct gs_id *node, struct gs_slice id);
/* May a caller on this limited node have the name `caller`, which is NS/NAME or node/NAME? */
bool terms_allow_caller(const struct terms *t, const struct gs_id *node, struct gs_slice caller);
/* Writes the name of a limited node to out, and returns out. The name is that of the node's invite.
 * If the invite allows more than one node, "-" and the first 8 digits of the node's id are
 * appended. */
const char *terms_node_name(const struct terms *t, const struct gs_id *node,
                            char out[TERMS_NODE_TEXT]);

static inline bool
terms_are_limited(const struct terms *t)
{
    return t->nodes > 0;
}

/* Some tables limit how much room all nodes of one invite may use together. This returns the key
 * under which such a table counts a node with these terms, or 0 for a full node. Invites with the
 * same name have the same key. */
static inline uint64_t
terms_share(const struct terms *t)
{
    return terms_are_limited(t) ? gs_hash(t->name.ptr, t->name.len, 0) | 1 : 0;
}

/* ---- grants ---- */

enum grant_kind {
    GRANT_FULL = 1, /* signs the key of a full node, and has no terms */
    GRANT_INVITED,  /* signs the key of an invite, which in turn signs the keys of nodes */
    /* After a rotation of the mesh key, the CA signs the key of a limited node directly, and not
     * the key of its invite. So a stolen invite does not outlive the rotation. */
    GRANT_RENEWED,
};

struct grant {
    enum grant_kind kind;
    uint32_t key;                              /* crypto_keyring_id() of the mesh key */
    uint8_t signature[CRYPTO_SIGNATURE_BYTES]; /* made by the CA */
    uint8_t invite_key[CRYPTO_PUBLIC_BYTES], invite_signature[CRYPTO_SIGNATURE_BYTES];
    struct terms terms;
};

#define GRANT_BYTES_MAX (5 + CRYPTO_PUBLIC_BYTES + 2 * CRYPTO_SIGNATURE_BYTES + INVITE_BYTES_MAX)

void grant_write(const struct grant *g, struct gs_buf *out); /* appends */
/* Parses a grant, without checking any signature. out->terms borrows the bytes. */
bool grant_read(struct gs_slice bytes, struct grant *out) GS_MUST_CHECK;
/* Computes the CA's signature for a grant to the key `subject`. `terms` is the crypto_digest() of
 * the text of the terms, which is empty for GRANT_FULL. */
void grant_sign(const struct crypto_node_key *ca, enum grant_kind kind,
                const uint8_t subject[CRYPTO_PUBLIC_BYTES], const struct gs_digest *terms,
                uint8_t out[CRYPTO_SIGNATURE_BYTES]);
/* Has this CA issued the grant to this node? Takes up to 0.3 ms. */
bool grant_verify(const struct grant *g, const uint8_t ca[CRYPTO_PUBLIC_BYTES],
                  const uint8_t node[CRYPTO_PUBLIC_BYTES]) GS_MUST_CHECK;
/* Checks only the second signature of a GRANT_INVITED: has the invite's key signed this node's
 * key? */
bool grant_verify_node(const struct grant *g, const uint8_t node[CRYPTO_PUBLIC_BYTES])
    GS_MUST_CHECK;

/* ---- which invites admit a machine that is not a member yet ---- */

struct invite_rule {
    uint8_t key[CRYPTO_PUBLIC_BYTES]; /* the public key of the invite */
    struct gs_id node; /* the node that the rule is for; zero: all nodes without their own rule */
    struct gs_digest terms; /* crypto_digest() of the text of the invite's terms */
    bool admits;
};

struct invite_rules { /* an array as in base/vec.h, sorted by key and then by node */
    struct invite_rule *items;
    size_t count, cap;
    /* Other nodes may have invites that this list lacks. So a machine whose invite has no rule must
     * wait, instead of being admitted. */
    bool is_partial;
    uint32_t newest_key; /* crypto_keyring_id() of the mesh key that they belong to; 0: any */
};

/* Replaces the content of `to` with a copy of `from`. */
void invite_rules_copy(struct invite_rules *to, const struct invite_rules *from);

enum invite_verdict {
    INVITE_ADMITS,
    INVITE_REFUSES, /* it has ended, or has expired before this node joined with it */
    INVITE_UNKNOWN, /* it has no record, so it was made offline; admit the node and record it */
    INVITE_WAITS,   /* it has no record, but the rules are partial */
    INVITE_STALE,   /* no record vouches for it, and a rotation has ended such grants */
};
/* May `node` show a grant from the invite with this key now? Gossip, the key service and port 4143
 * all ask this function. A renewed grant names no invite, so its key is zero. is_newest says
 * whether the grant is under the newest mesh key.
 *
 * `terms` is the crypto_digest() of the grant's terms. If the node is a member, `held` is that of
 * the terms that it has already, and otherwise NULL. A member keeps exactly those terms when their
 * invite closes. The name of an invite decides nothing, because other invites can have it too. */
enum invite_verdict invite_rules_judge(const struct invite_rules *r, const struct gs_id *node,
                                       const uint8_t key[CRYPTO_PUBLIC_BYTES],
                                       const struct gs_digest *terms, const struct gs_digest *held,
                                       bool is_newest);

/* ---- which invites are banned ----
 *
 * A ban removes what the machines of an invite have claimed: their usage of budgets, and their
 * cost. Those claims carry only a hash of the invite's name. */

struct invite_bans { /* an array as in base/vec.h, sorted by key */
    struct invite_ban {
        uint64_t key;
        char name[TERMS_NODE_TEXT];
    } * items;
    size_t count, cap;
};

struct invite_ban *invite_bans_find(const struct invite_bans *bans, uint64_t key); /* or NULL */

/* ---- what a limited node has instead of a mesh key ---- */

/* What a limited node gets instead of a mesh key: some values that are derived from that key. The
 * struct has no padding, because it is stored and sent as it is. */
struct key_share {
    struct gs_digest fingerprint; /* crypto_digest() of the mesh key */
    /* Another hash of the mesh key (key_record_mask()). The records about key rotations that
     * limited nodes get refer to the key by this name. */
    struct gs_digest name;
    uint8_t gossip[CRYPTO_KEY_BYTES]; /* the secret key that encrypts gossip */
    uint8_t ca[CRYPTO_PUBLIC_BYTES];
    /* The signature in the CA's own certificate. A limited node rebuilds that certificate, but
     * cannot sign it. */
    uint8_t root_signature[CRYPTO_SIGNATURE_BYTES];
};

struct invite { /* secret; wipe it after use */
    struct key_share share;
    uint8_t seed[32];                          /* the private half of the invite's key */
    uint8_t signature[CRYPTO_SIGNATURE_BYTES]; /* made by the CA */
    char terms[INVITE_BYTES_MAX + 1];
};

#define INVITE_PREFIX "gossamer-invite-1:"

/* Makes an invite with these terms and a new random key. */
void invite_make(const struct key_share *share, const struct crypto_node_key *ca,
                 const struct terms *t, struct invite *out);
void invite_write(const struct invite *i, struct gs_buf *out); /* appends one line */
/* Parses a line of invite_write(). Returns false if the line is damaged. */
bool invite_read(struct gs_slice line, struct invite *out) GS_MUST_CHECK;
struct terms invite_terms(const struct invite *i);
/* Makes the grant for one node from an invite. The grant's terms point into the invite. */
struct grant invite_grant(const struct invite *i, const uint8_t node[CRYPTO_PUBLIC_BYTES]);
