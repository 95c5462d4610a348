/* recent.h - the recent blocks that a node holds in memory, in the order of their last change. They
 * are its own, and on a keeper also those of other nodes. From here they go to the keepers
 * (mesh/features/budgets/keepers.h), each of which has a position in that order, and to the
 * disk. */
#pragma once

#include "mesh/features/cost/block.h"

struct recent { /* starts zeroed */
    GS_VEC(struct recent_block *) blocks;
    uint64_t node; /* the block_id.node of this node */
    uint64_t last; /* the highest position */
};

/* Copies the block, unless r has the same copy or a newer one. Returns false if it is too large, or
 * if there is no room until more is written. An invite gets at most half of the room that it
 * finds. */
bool recent_put(struct recent *r, const struct block *b);
/* Appends the blocks after *position to `out`, as long as they fit into bytes_max, and advances
 * *position. Returns true if more are left. */
bool recent_write(const struct recent *r, uint64_t *position, size_t bytes_max, struct gs_buf *out);
/* Appends the blocks that have changed since the last call, for the disk; or all, if is_whole. */
void recent_save(struct recent *r, bool is_whole, struct gs_buf *out);
/* Of the blocks that are written, drops those before this day, and the oldest ones beyond the
 * room. */
void recent_drop(struct recent *r, uint64_t first_day);
/* Applies block_ban() to all blocks, so that a new keeper gets them marked. */
void recent_ban(struct recent *r, const struct invite_bans *bans);
void recent_fini(struct recent *r);
