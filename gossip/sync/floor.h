/* floor.h - keeps deleted policy from spreading again after its tombstone was dropped.
 *
 * Suppose that an ALLOW is deleted while a node is away, and that so many deletions follow that the
 * mesh drops the tombstone. The floor is the time of the newest tombstone that was dropped, and no
 * node accepts an unknown object that is older. Nodes pass the floor on in their exchanges, so it
 * outlives the machines that have dropped the tombstones.
 *
 * The node that returns finds that its peer lacks the ALLOW, although that is below the peer's
 * floor. The object was probably deleted. But it could also be a DENY that has never reached the
 * peer, so only a tombstone may delete it. The object becomes doubtful instead: the node still uses
 * it, but hides it from all peers, and reports it until an operator deletes or applies it. */
#pragma once

#include "gossip/roles/senders.h"
#include "gossip/wire/wire.h"

/* Returns the floor to send to a peer, or 0 if this node may lack objects that were not deleted. */
uint64_t floor_to_send(const struct gossip *g);
/* Returns the floor in a peer's frame, or 0 if it has none that this node can believe. */
uint64_t floor_of_peer(const struct source *from, const struct wire_packet *p, uint64_t wall_ms);
/* Must this record of the packet be ignored, because no floor protects this node from it? */
bool floor_is_missing_for(const struct gossip *g, const struct source *from,
                          const struct wire_packet *p, struct gs_slice record);
