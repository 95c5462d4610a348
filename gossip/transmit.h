/* transmit.h - sends packets in the name of this node. It adds the node's flags and the challenge
 * and echo of the handshake, encrypts and counts the packets, and puts them into the outbox. */
#pragma once

#include "gossip/wire/outbox.h"
#include "gossip/wire/packet.h"
#include "gossip/wire/session.h"

/* A response to an unverified sender may be longer than the request by this many bytes. That is
 * enough for this node's public key, and one more challenge or echo. */
#define KEY_FIELD_BYTES (CRYPTO_PUBLIC_BYTES + 24)

/* Call before a packet is sent to this peer or verified. If the peer is a member, this protects its
 * session from eviction. It also derives the secret that authenticates packets between the two
 * nodes, if the member's public key is known and that was not done before. */
void transmit_meet(struct gossip *g, uint64_t peer);
/* Send a datagram. peer is the receiver's short id, or 0 if only its address is known. */
void transmit_packet(struct gossip *g, uint64_t now_ms, uint64_t peer, const struct gs_addr *to,
                     struct packet_builder *r);
/* Respond to a datagram whose sender is not authenticated. The response has no content: it only
 * echoes the datagram's `challenge`, and may carry a challenge of our own. */
void transmit_to_anonymous(struct gossip *g, const struct session_packet *o,
                           const struct gs_addr *to, uint64_t challenge);
/* Send a datagram from outbox_keep() again, with the current challenge and echo. p is its decoded
 * body. */
void transmit_again(struct gossip *g, uint64_t now_ms, const struct outbox_kept *k,
                    struct wire_packet *p);
/* Drops the last datagram in the outbox if it is longer than `max`. `before` is the outbox's length
 * before the caller tried to send that datagram. Nothing is dropped if the outbox has not grown
 * since. */
void transmit_limit_last(struct gossip *g, size_t before, size_t max);

/* transmit_encrypt() encodes and encrypts a frame for a stream, and the caller owns the result.
 * transmit_frame() queues such a frame, and takes ownership of the bytes. */
char *transmit_encrypt(struct gossip *g, struct session_stream *s, struct wire_packet *p,
                       size_t *len);
void transmit_frame(struct gossip *g, uint32_t stream, char *bytes, size_t len);
