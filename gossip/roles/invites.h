/* invites.h - admits limited nodes, and checks their records against their terms. */
#pragma once

#include "gossip/wire/wire.h"

#define INVITE_REFUSED 256

struct invites {
    /* A hash table with the short ids of limited nodes that this node has refused to admit,
     * although a full node has admitted them. See invites_refusal_of(). */
    uint64_t refused[INVITE_REFUSED];
    /* For each kind of denial, a token bucket that allows one event per second. */
    uint64_t quiet_ms[GOSSIP_DENIALS];
    /* Which invites admit no new members, because they have expired or ended. See
     * gossip_set_invites(). */
    struct invite_rules rules;
    /* A node was refused only because this node may not have the whole table of invites yet. */
    bool has_deferred;
    /* Until this time, a node that has found no ready peer delays becoming ready, so that limited
     * nodes that it has refused can try again (see invites_delay_opening()); 0: that wait has not
     * begun. */
    uint64_t alone_ms;
};

/* Counts the denial, and queues a GOSSIP_EVENT_DENIED. */
void invites_deny(struct gossip *g, uint64_t now_ms, enum gossip_denial denial, struct gs_id sender,
                  struct gs_slice key);
/* Returns true if the node must be refused although its grant is valid. That happens to a node that
 * is not a member with these terms yet, in two cases. Either its invite has expired or ended, which
 * is reported as a denial. Or this node cannot judge the invite, because its own table of invites
 * may be incomplete or out of date. */
bool invites_refuse_new(struct gossip *g, uint64_t now_ms, const struct gs_id *id,
                        const struct grant *grant);
/* Call this when this node has found no ready peer, and is about to become ready by itself. Returns
 * true if it must first wait until invites.alone_ms. The wait lets limited nodes try again that
 * were refused only because this node did not know their invites. */
bool invites_delay_opening(struct gossip *g, uint64_t now_ms);
/* Does the invite with these terms already have as many members as it allows? Only members that may
 * be alive count. */
bool invites_are_full(const struct gossip *g, const struct terms *t);
/* May the node record of a limited node be merged? An invite allows only a certain number of nodes.
 * To make room for this one, the function may evict members of the same invite that are dead or
 * have left. */
bool invites_admit_node(struct gossip *g, uint64_t now_ms, const struct gossip_record *r,
                        const struct wire_node *n, const struct terms *t) GS_MUST_CHECK;
/* May this record be stored, given the terms of the invite that its owner joined with? Call this
 * for every record that a node has written about itself, whichever peer has sent it. The exception
 * is the node record (its name and address), which invites_admit_node() checks. */
bool invites_admit_record(struct gossip *g, uint64_t now_ms, const struct gossip_record *r)
    GS_MUST_CHECK;
