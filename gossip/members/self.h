/* self.h - this node's own record, and what it does when others send records in its name. */
#pragma once

#include "gossip/wire/wire.h"

struct source;

struct self {
    uint64_t exceed;   /* a boot that this node must exceed; 0: none */
    uint64_t boot_ms;  /* no new boot before this time */
    uint64_t sweep_ms; /* when to drop this node's tombstones if there are many; 0: not planned */
    uint64_t sync_ms;  /* no exchange because of a foreign record before this time */
};

void self_publish(struct gossip *g, uint64_t now_ms); /* writes the record if it has changed */
struct gs_slice self_record(const struct gossip *g);  /* its bytes; valid until the next write */
/* Continue with a higher boot than this one, at once or within a few milliseconds. */
void self_exceed(struct gossip *g, uint64_t now_ms, uint64_t boot);
/* A peer sent a record about this node. w: decoded from the bytes. */
void self_merge(struct gossip *g, uint64_t now_ms, const struct source *from,
                const struct wire_record *w, struct gs_slice bytes);
void self_tick(struct gossip *g, uint64_t now_ms);
uint64_t self_deadline_ms(const struct gossip *g);
