/* key_record.h - the signed record of a rotation of the mesh key, and the *key bundle*, the message
 * that carries such a record together with its key. Nodes exchange key bundles over the *key
 * service*, a TLS protocol on the inbound port. Readers skip bytes after the fields that they
 * know. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/grant.h>

#define KEY_ANCESTORS_MAX 1024

/* Returns the hash by which key records name a mesh key. This name is as secret as the records, so
 * nobody can write a record that claims to be the successor of a key that they were never given.
 * Certificates and logs name the key by its SHA-256 instead. */
struct gs_digest key_record_hash(const uint8_t key[CRYPTO_KEY_BYTES]);
/* Hashes the name of a mesh key (key_record_hash()) a second time. The key records for limited
 * nodes contain only these masked names. Otherwise a limited node could pass the real name of a new
 * key to a banned full node. The banned node could then write a record which claims that a key of
 * its own is the successor of that new key. */
struct gs_digest key_record_mask(const struct gs_digest *hash);
/* Derives the part of a mesh key that limited nodes get, such as the key for gossip. Leaves
 * root_signature zero. */
void key_share_derive(const uint8_t key[CRYPTO_KEY_BYTES], struct key_share *out);
/* Like key_share_derive(), but also computes root_signature. */
void key_share_complete(const uint8_t key[CRYPTO_KEY_BYTES], struct key_share *out);

struct key_limited { /* an item of key_record.limited */
    struct gs_id id;
    struct gs_digest terms; /* crypto_digest() of the text of the node's terms */
};

struct key_record {   /* zeroed: the key was never rotated */
    uint64_t number;  /* rotations so far */
    uint64_t time_ms; /* since 1970, by the writer's clock */
    struct gs_digest key;
    /* Name of the key of the last rotation that was a ban; zero if there was none. */
    struct gs_digest ban_key;
    struct gs_id writer;
    /* The next three fields are arrays of 16-byte items. */
    /* Names of the former keys; the one that this key replaces comes last. */
    struct gs_slice ancestors;
    struct gs_slice members; /* ids that may have the key, ascending */
    struct gs_slice banned;  /* ids, ascending */
    /* The limited nodes, as an ascending array of struct key_limited. They get only a struct
     * key_share of the key. */
    struct gs_slice limited;
    bool is_masked;        /* this is the unsigned copy for limited nodes: see key_record_mask() */
    struct gs_slice bytes; /* the whole encoded record */
};

/* Appends the record, signed by `writer`. Ignores r->writer and r->bytes. */
void key_record_write(const struct key_record *r, const struct crypto_node_key *writer,
                      struct gs_buf *out);
void key_record_write_masked(const struct key_record *r, struct gs_buf *out); /* appends */
/* Decodes a record. *out points into `bytes`. Returns GS_E_MALFORMED if the record is malformed, or
 * its signature is wrong. */
gs_err key_record_read(struct gs_slice bytes, struct key_record *out) GS_MUST_CHECK;
/* Is the id in this list, which is the `members` or `banned` of a record? */
bool key_record_lists(struct gs_slice ids, const struct gs_id *id);
const struct key_limited *key_record_find_limited(const struct key_record *r,
                                                  const struct gs_id *id); /* or NULL */
/* Does the record list this id, as a full or a limited node? */
bool key_record_admits(const struct key_record *r, const struct gs_id *id);
bool key_record_follows(const struct key_record *r, const struct gs_digest *ancestor);
/* Does the record r include the last ban in the record `other`? A ban is a key rotation, so r
 * includes it if r's key is the key of that rotation or a successor of that key. The result is also
 * true if `other` has no ban. */
bool key_record_knows_ban(const struct key_record *r, const struct key_record *other);
/* Compares two competing records. The one with more rotations wins, and in a tie the one that was
 * written later. */
int key_record_cmp(const struct key_record *a, const struct key_record *b);

enum key_bundle_flag {
    KEY_BUNDLE_NEW = 1,    /* the sender has just written the record */
    KEY_BUNDLE_IN_USE = 2, /* the sender encrypts with the key */
};

/* What a full node appends to each key bundle of its key. A limited node appends nothing. */
struct key_appendix {
    /* Identifies the sender's newest mesh key, by the `name` in its struct key_share. */
    struct gs_digest key;
    /* The CA's signature of the sender's grant under that mesh key, which proves that the sender is
     * a full node. It is NULL if the key bundle has no appendix. */
    const uint8_t *signature;
    /* The sender's table of invites for that key, from invite_table_write(). */
    struct gs_slice invites;
};

struct key_bundle {
    uint64_t flags;
    /* The record of the last key rotation; zeroed if the sender has no record. */
    struct key_record record;
    const uint8_t *key; /* CRYPTO_KEY_BYTES; NULL without a record */
    /* A limited node gets these two instead of `key`, together with a masked record
     * (key_record_mask()). `share` has the values that are derived from the mesh key. `signature`
     * is the CA's signature that admits the receiver under the new key (its grant). The signature
     * is appended only when the key bundle is sent. */
    const struct key_share *share;
    const uint8_t *signature;
    struct key_appendix appendix;
};

/* Appends the flags, the record, and the key or its share (struct key_share). The code that sends
 * the key bundle to another node (the key service) adds `signature` and `appendix` later. */
void key_bundle_write(const struct key_bundle *o, struct gs_buf *out);
void key_appendix_write(const struct key_appendix *a, struct gs_buf *out);
/* Decodes a key bundle. *out points into `bytes`. Returns GS_E_MALFORMED if the key bundle is
 * malformed, or its key is not the key of its record. */
gs_err key_bundle_read(struct gs_slice bytes, struct key_bundle *out) GS_MUST_CHECK;
