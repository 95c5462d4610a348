/* rumor.h - news that this node still has to send. Each struct rumor is embedded in the member or
 * record that it is about. So later news about that member or record replaces earlier news, and the
 * number of rumors is bounded. */
#pragma once

#include <stdint.h>

#include "gossip/records/record.h"

struct member;
struct packet_builder;

struct rumors { /* initialise with rumors_init() */
    struct gs_list claims, records;
    /* Two queues of low priority, which get only the room that is left in a packet. If `records`
     * has more than RUMOR_RECENT_MAX rumors, the oldest ones move to `backlog`. The nodes that
     * joined with one invite also have a common rate limit for rumors. Beyond that rate, their
     * records go to `backlog`, and the claims about them to `late_claims`. */
    struct gs_list backlog, late_claims;
    struct rumor own;  /* this node's own claim, in `claims` */
    uint64_t flush_ms; /* when to send the next round; 0: at once; UINT64_MAX: nothing to send */
    uint64_t sent_ms;  /* when the last round was sent */
};

void rumors_init(struct rumors *r);
/* Empties the queues. Call it before freeing the members and records that the rumors are embedded
 * in. */
void rumors_fini(struct rumors *r);

/* Start spreading the current claim about a member, or about this node. If it is being spread
 * already, the count of sends starts again. */
void rumor_claim(struct gossip *g, uint64_t now_ms, struct member *m);
void rumor_own(struct gossip *g, uint64_t now_ms);

/* Another node sent us the same news, so fewer nodes still need it. */
void rumor_heard(struct rumor *r);

/* Add news to a packet while there is room. What was added counts as sent. */
void rumor_fill(struct gossip *g, struct packet_builder *room);
/* Sends the queued rumors to a few random members, if it is time for the next round of sending. */
void rumor_tick(struct gossip *g, uint64_t now_ms);
void rumors_check(const struct rumors *r);
