/* self.h - publishes this node's own record, and corrects records that others send in its name. */
#pragma once

#include "gossip/wire/wire.h"

struct source;

struct self {
    /* If this is not 0, this node must raise its boot number above this value, as soon as the time
     * boot_ms is reached. */
    uint64_t exceed;
    uint64_t boot_ms;  /* The earliest time at which this node may raise its boot number again. */
    uint64_t sweep_ms; /* when to drop this node's tombstones if there are many; 0: not planned */
    uint64_t list_ms;  /* when to write this node's key list; 0: not planned */
    /* When a peer sends a record in this node's name that this node did not write, a digest
     * exchange starts. To limit their rate, no such exchange starts before this time. */
    uint64_t sync_ms;
};

/* Writes this node's own node record, with its name and address, if its content has changed. */
void self_publish(struct gossip *g, uint64_t now_ms);
/* Returns the bytes of this node's record. They are valid until the next write. */
struct gs_slice self_record(const struct gossip *g);
/* Makes this node continue with a boot number above `boot`, at once or within a few milliseconds.
 * Its records and claims then outrank all those of that boot. */
void self_exceed(struct gossip *g, uint64_t now_ms, uint64_t boot);
/* A peer sent a record about this node. w: decoded from the bytes. */
void self_merge(struct gossip *g, uint64_t now_ms, const struct source *from,
                const struct wire_record *w, struct gs_slice bytes);
/* Plans to replace this node's tombstones with a key list. */
void self_plan_list(struct gossip *g, uint64_t now_ms);
/* Writes that list now. Returns false if it is too early, or if this node is limited. */
bool self_write_list(struct gossip *g, uint64_t now_ms);
void self_tick(struct gossip *g, uint64_t now_ms);
uint64_t self_deadline_ms(const struct gossip *g);
