/* senders.h - authenticates the sender of a packet, and finds the role of that node. */
#pragma once

#include "gossip/wire/session.h"
#include "gossip/wire/wire.h"

struct source;

enum role {
    ROLE_STRANGER, /* it has the gossip key, but is not a member with a valid grant */
    ROLE_LIMITED,
    ROLE_FULL,
};

#define SENDER_HOSTS 32 /* number of token buckets; a keyed hash of the source address picks one */

enum sender_kind { SENDER_DATAGRAMS, SENDER_STREAMS, SENDER_PREFIXES, SENDER_KINDS };

struct senders {
    struct gs_buf grant; /* this node's own grant, encoded */
    struct terms terms;  /* point into the grant */
    /* Token buckets that limit how many keys and grants are verified. Each holds the time at which
     * it is full again. */
    uint64_t full_ms[SENDER_KINDS][SENDER_HOSTS];
};

void senders_init(struct senders *s, const struct grant *grant); /* copies it */

/* Counts a rejected packet. If it was encrypted with a key that this node lacks, that is also
 * reported as an event. */
void senders_refuse(struct gossip *g, uint64_t now_ms, const struct gs_addr *from,
                    const struct session_packet *o);
/* Tries to authenticate the sender of an anonymous packet. stream: NULL for a datagram. */
void senders_prove(struct gossip *g, uint64_t now_ms, const struct gs_addr *from,
                   struct session_packet *o, const struct wire_packet *p,
                   struct session_stream *stream);
/* Sets from->role for a packet whose session is verified. If the sender is not known as a full node
 * and the packet has its node record, that record is merged first. `pair` is the sender's key and
 * secret, from the stream or from the session. */
void senders_identify(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, struct source *from,
                      const struct session_packet *o, const struct wire_packet *p,
                      const struct session_pair *pair);
/* Does this node accept grants that were signed under the mesh key with this id? The key must be in
 * the ring, and during a ban it must be the newest one. */
bool senders_accept_key(const struct gossip *g, uint32_t key);
