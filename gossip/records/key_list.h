/* key_list.h - the record with which a node replaces its tombstones.
 *
 * When a pod leaves, its node deletes a record, and all nodes must remember that. Otherwise a node
 * that returns with an old disk would bring the pod back. But a tombstone for each pod that has
 * ever run would fill the store. So the owner soon writes its *key list*, which has the sorted
 * key_hash of each of its live records, in 8 bytes big endian.
 *
 * A record is *obsolete* if it is older than its owner's list, and the list lacks its key. No node
 * stores such a record. That rule depends only on those two records, so all nodes agree without a
 * clock, and it still holds when the owner is dead. */
#pragma once

#include "gossip/records/store.h"

#define KEY_LIST_KEY GS_SLICE("keys")
#define KEY_LIST_ITEM_BYTES 8

bool key_list_is(const struct gossip_record *r); /* also true for the tombstone of a list */
bool key_list_is_valid(struct gs_slice value);
/* Returns the owner's list, or NULL. It is valid until that record changes. */
const struct gossip_record *key_list_find(const struct store *s, const struct gs_id *owner);
/* Does the list make r obsolete? r has the same owner, and key_hash is its record_key_hash(). */
bool key_list_excludes(const struct gossip_record *list, const struct gossip_record *r,
                       uint64_t key_hash);
bool key_list_is_obsolete(const struct store *s, const struct gossip_record *r); /* of any class */
/* Returns the bytes of the stored records that a new list would make obsolete. */
size_t key_list_frees(const struct store *s, const struct gossip_record *list);
/* Appends the value of a new list. `out` must be empty. */
void key_list_write(const struct store *s, const struct gs_id *owner, struct gs_buf *out);
