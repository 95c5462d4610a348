/* store.h - keeps all records of a node, sorted by class, owner and key. It also tracks their size
 * and digests, and drops surplus tombstones. */
#pragma once

#include <gossamer/base/map.h>

#include "gossip/records/record.h"

struct store_use {
    size_t records, tombstones; /* records include tombstones */
    size_t bytes;               /* The size of the encoded records. */
};

struct store {
    struct record **items; /* sorted */
    size_t count, cap;
    /* How much of the store each class uses. `bytes` includes the former versions of the
     * records. */
    struct store_use use[GOSSIP_OWNER + 1];
    /* For each class, false if no record has a former version that could be dropped to make
     * room. */
    bool has_history[GOSSIP_OWNER + 1];
    /* The clock value of the newest policy tombstone that was dropped, here or by a peer. A record
     * with an unknown key is refused unless it is newer, because it may have been deleted. */
    uint64_t floor_hlc;
    struct gs_map by_hash; /* key_hash -> record */
    /* For each class, the sum of record_digest() over the records that are in_digests. */
    uint64_t roots[GOSSIP_OWNER + 1];
    /* The wall clock minus the monotonic clock, as of the last time that the core was given
     * both. */
    uint64_t wall_ahead_ms;
};

struct store_key {
    enum gossip_class class;
    const struct gs_id *owner; /* NULL for GOSSIP_OPERATOR */
    struct gs_slice key;
};

void store_init(struct store *s);
void store_fini(struct store *s); /* no record may have an undelivered event */
struct store_key store_key_of(const struct gossip_record *r);
struct record *store_find(const struct store *s, const struct store_key *k); /* NULL when absent */
struct record *store_find_hash(const struct store *s, uint64_t key_hash);    /* NULL when absent */
/* The index of the first record of this owner, and the index after its last one. */
size_t store_start_of(const struct store *s, const struct gs_id *owner);
size_t store_end_of(const struct store *s, const struct gs_id *owner);
struct store_use store_use_of(const struct store *s, const struct gs_id *owner);
/* Takes a record out of the digests until it gets a new version. Call this for doubtful policy, and
 * for a node's tombstone that will soon be removed from the store. */
void store_leave_digests(struct store *s, struct record *r);
/* How much of the store each kind of write may fill. Local edits leave room for concurrent edits on
 * other nodes, and all edits leave room for deletions. */
enum store_room {
    STORE_ROOM_EDIT,     /* an operator's write on this node */
    STORE_ROOM_PEER,     /* an operator's write on another node */
    STORE_ROOM_RESERVED, /* deletions and nodes' own records */
};
enum store_room store_room_of(const struct gossip_record *r);
/* Converts a limit on the number of policy records into the limit for this class. Records about
 * nodes get NODE_RECORDS_FACTOR times as much. */
static inline size_t
store_scaled(enum gossip_class class, size_t records)
{
    return class == GOSSIP_OWNER ? records * NODE_RECORDS_FACTOR : records;
}
/* Make room for `records` more keys and `bytes` more bytes. If necessary, drops former versions
 * that are not conflicts, longest histories first. Returns false if that is not enough. */
bool store_make_room(struct store *s, enum gossip_class class, enum store_room room, size_t records,
                     size_t bytes);
/* Like store_make_room(), but only for bytes: returns true if `bytes` more fit below `limit`. */
bool store_make_bytes(struct store *s, enum gossip_class class, size_t limit, size_t bytes);
/* Merge a version into its record, which is created if necessary. Takes ownership of v. */
struct record_merged store_merge(struct store *s, struct version *v, enum record_origin origin,
                                 uint64_t now_ms, struct record **out);
/* Removes and frees the record. The caller must have unlinked it from all queues. */
void store_remove(struct store *s, struct record *r);
/* If there are too many tombstones of policy, drops the oldest ones, unless their event or rumor is
 * still queued. This raises floor_hlc, so that the deleted objects cannot come back. Returns how
 * many were dropped. */
size_t store_sweep(struct store *s, uint64_t now_ms);
/* Are there too many tombstones? */
bool store_over_quota(const struct store *s);
/* Would this tombstone of policy, whose key the store lacks, be the next one to be dropped? */
bool store_is_surplus(const struct store *s, const struct gossip_record *tombstone);
void store_check(const struct store *s);
