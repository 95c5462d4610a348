/* records.h - the records of a node: store, clock and change queue. Functions with the same name as
 * in gossip.h have the same contract. */
#pragma once

#include "gossip/records/hlc.h"
#include "gossip/records/key_list.h"
#include "gossip/notice.h"
#include "gossip/records/store.h"

/* If this node has more tombstones of its own records than this, it writes its key list early. If
 * it cannot write one, it raises its boot number instead, as if it had restarted. That removes them
 * too, because tombstones from an earlier boot are not kept. */
#define OWN_TOMBSTONES_MAX 256

struct records {
    struct gs_id self;
    struct hlc clock;
    bool standalone; /* the core is only a record store, so nothing is sent */
    /* This node is fetching its first policy. Normally a record with an unknown key is refused if
     * it is no newer than the last dropped tombstone (store.floor_hlc). That check is off while
     * this is set, because the records arrive in any order. */
    bool filling;
    /* This node has joined, but is not ready yet. It drops no tombstones meanwhile, because a
     * higher floor would make it refuse old objects that it has yet to fetch. */
    bool is_catching_up;
    uint64_t sweep_ms; /* when to drop surplus tombstones; UINT64_MAX: there are none */
    uint64_t boot;
    /* The sequence number of the last record that this node wrote about itself in this boot. */
    uint64_t seq;
    struct store store;
    struct gs_list changed; /* records with an undelivered event, oldest change first */
    struct gs_list unsent;  /* records to send to other nodes: record.unsent */
    struct notices notices;
    /* The records that the last GOSSIP_EVENT_TRANSACTION lists; that event points here. */
    struct gossip_member *members;
    /* The position of the search for transaction lists that are obsolete. Such a list is a record
     * that names the objects that one transaction wrote. The search runs backwards through the
     * store, so the records below this index have not been checked yet. */
    size_t lists_at;
    /* When to check the next transaction lists for being obsolete; UINT64_MAX: all are checked. */
    uint64_t lists_ms;
    /* Some tombstones of nodes are no longer needed, but could not be removed
     * yet, because their events are still queued. They are removed once those are delivered. */
    bool has_old_tombstones;
    uint64_t news, stale, conflicts, refused, malformed, below_floor, clock_ahead, dropped;
};

void records_init(struct records *g, const struct gossip_options *o);
void records_fini(struct records *g);

gs_err records_put(struct records *g, uint64_t now_ms, uint64_t wall_ms,
                   const struct gossip_op *ops, size_t n, struct gossip_put_result *results,
                   struct gs_why *why) GS_MUST_CHECK;
gs_err records_put_own(struct records *g, uint64_t now_ms, const struct gossip_op *op,
                       struct gossip_put_result *result, struct gs_why *why) GS_MUST_CHECK;
/* Replaces the tombstones of this node with a new key list. */
void records_put_key_list(struct records *g, uint64_t now_ms);
/* Merges a version into the store, and queues its event and its rumor. Every change goes through
 * this function. Takes ownership of v. Unless `out` is NULL, *out is set to the record of v's
 * key. */
struct record_merged records_install(struct records *g, uint64_t now_ms, struct version *v,
                                     enum record_origin origin, const struct gs_id *sender,
                                     struct record **out);
/* Returns the highest value that this node accepts from a peer for the generation of a record's
 * version, or for a node's boot number. The limit rises with the wall clock. */
static inline uint64_t
records_ceiling(uint64_t wall_ms)
{
    return wall_ms + GENERATION_AHEAD;
}
void records_note_wall(struct records *g, uint64_t now_ms, uint64_t wall_ms);
/* Raises this node's boot number above `above_boot`, and writes all its own records again, which
 * gives them higher versions. That is needed when other nodes have records in this node's name with
 * higher versions than ours, because another process has forged them, or because this node has lost
 * its disk. */
void records_reboot(struct records *g, uint64_t now_ms, uint64_t above_boot);
/* Merge one record from another node. The result does not depend on the order of arrival.
 * *record   the record that was merged into; NULL if none
 * returns   GS_E_OK with *out, GS_E_MALFORMED (not canonical, or not a record), GS_E_LIMIT */
gs_err records_merge(struct records *g, uint64_t now_ms, uint64_t wall_ms,
                     const struct gs_id *sender, struct gs_slice bytes, enum gossip_merged *out,
                     struct record **record, struct gs_why *why) GS_MUST_CHECK;
/* Marks a live record of policy as doubtful (../sync/floor.h), and queues an event about that. */
void records_doubt(struct records *g, struct record *r);
/* Takes over the floor of a peer, if it is higher. This node must have all policy of that peer. */
void records_raise_floor(struct records *g, uint64_t now_ms, uint64_t floor_hlc);
void records_tick(struct records *g, uint64_t now_ms);
uint64_t records_deadline_ms(const struct records *g);
bool records_next_event(struct records *g, struct gossip_event *out);
bool records_has_event(const struct records *g);
/* The next record to send to other nodes, NULL if none. */
struct record *records_next_unsent(struct records *g);
/* Sets the counters in *out that concern records. */
void records_counters(const struct records *g, struct gossip_counters *out);
/* Restores one version from the state file. *out is the record that it was merged into, or NULL. */
gs_err records_restore(struct records *g, uint64_t now_ms, uint64_t wall_ms, struct gs_slice bytes,
                       struct record **out, struct gs_why *why) GS_MUST_CHECK;
/* Is r a record about this node, with this node as its writer? */
bool records_is_own(const struct records *g, const struct gossip_record *r);
/* Gets the current version of a key, or its tombstone, as gossip_find() does. */
bool records_find(const struct records *g, enum gossip_class class, const struct gs_id *owner,
                  struct gs_slice key, struct gossip_record *out);
/* Removes all records about this node id. That leaves no tombstones, and causes no events. */
void records_forget(struct records *g, const struct gs_id *owner);
void records_check(const struct records *g);
