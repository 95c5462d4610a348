/* formats.h - chooses the format of each packet. Its state is in struct senders. */
#pragma once

#include "gossip/wire/session.h"

struct member;
struct members;

void formats_authenticate(struct gossip *g);          /* see gossip_authenticates() */
void formats_tick(struct gossip *g, uint64_t now_ms); /* probes cause a tick every period */
/* Do all members support format 3? Dead ones count, because they may be rebooting. */
bool formats_all_upgraded(const struct members *t);
/* Derives the secret shared with a member that has a public key, unless that was done before. */
void formats_meet(struct gossip *g, const struct member *m);
/* How to encrypt a packet. peer 0: for any node at the address. */
struct session_to formats_address(struct gossip *g, uint64_t peer, const struct gs_addr *to);
