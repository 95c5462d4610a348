/* hints.h - handles what a limited node reports about other nodes or about policy. Such a report is
 * only a hint: this node does not store it, but asks the node concerned or a full node. */
#pragma once

#include "gossip/wire/packet.h"

struct source;

/* A digest comparison is retried after this time, if the full node does not respond or is busy. */
#define COMPARE_AGAIN_MS 500
#define HINT_HOSTS 32

struct hints {
    /* Token buckets that limit how often nodes that are not members may request records. A hash of
     * the source address picks one. */
    uint64_t pulls_ms[HINT_HOSTS];
    /* When to ask a full node next for its digest roots (checksums over all members and records),
     * to compare them with ours. */
    uint64_t compare_ms;
    /* The short id of the full node that was last asked for its digest roots; 0 once it has
     * responded. */
    uint64_t asked;
    /* The ping that asks a full node for its digest roots normally replaces a regular probe. Before
     * this time it does not, so that frequent comparisons cannot slow down the probes. */
    uint64_t saved_ms;
    uint64_t policy_ms; /* a difference in policy starts no exchange before this time */
    /* A difference in members or in their records starts no exchange before this time. */
    uint64_t others_ms;
};

/* Processes the records and claims of a sender that is not a full node, and so is not trusted. What
 * it reports about other nodes or about policy is checked before it is used. */
void hints_process(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, const struct source *from,
                   const struct wire_packet *p);
/* Pings the peer at this address, and asks for its own claim (flag WIRE_ASK_CLAIM), or for its
 * claim and its node record (WIRE_ASK_RECORD). */
void hints_ask(struct gossip *g, uint64_t now_ms, uint64_t peer, const struct gs_addr *to,
               uint32_t flag);
/* Sends this node's claim to a peer, and with WIRE_ASK_RECORD in `asked` also its record. */
void hints_answer(struct gossip *g, uint64_t now_ms, uint64_t peer, const struct gs_addr *to,
                  uint32_t asked);
/* Call when this node leaves or restarts. In a mesh with limited nodes, it sends its claim to every
 * live member directly, because a claim that a limited node forwards is not accepted. */
void hints_announce(struct gossip *g, uint64_t now_ms);

/* May this node do what the sender requests? hints_may_relay() is for a request to ping another
 * member on the sender's behalf, and hints_may_pull() for a request to send records. Full nodes are
 * always served, others at a limited rate. */
bool hints_may_relay(struct gossip *g, uint64_t now_ms, const struct source *from,
                     const struct wire_probe *p) GS_MUST_CHECK;
bool hints_may_pull(struct gossip *g, uint64_t now_ms, const struct source *from) GS_MUST_CHECK;
/* May this node compare its whole store with a digest from the sender? That is expensive, so it is
 * rate-limited unless the sender is full. `continues` is true if the frame asks for the rest of an
 * exchange that this node has begun to serve. */
bool hints_may_digest(struct gossip *g, uint64_t now_ms, const struct source *from, bool continues)
    GS_MUST_CHECK;

/* Call this when a full node has sent its digest roots (checksums over all members and records) in
 * a datagram. In a mesh with limited nodes, this may start an exchange with that node if its roots
 * differ from ours. */
void hints_on_full_roots(struct gossip *g, uint64_t now_ms, uint64_t sender, const uint64_t *roots);
void hints_tick(struct gossip *g, uint64_t now_ms);
uint64_t hints_deadline_ms(const struct gossip *g);
