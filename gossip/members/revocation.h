/* revocation.h - the seconds after a ban, while keys that the banned node has are still
 * accepted. */
#pragma once

#include "gossip/wire/session.h"
#include "gossip/wire/wire.h"

struct revocation {    /* zeroed: no key is revoked */
    uint32_t newest;   /* id of the only key that is not */
    uint64_t *senders; /* short ids that may use the others, ascending; owned */
    size_t count;
    bool holds_policy; /* under all keys */
};

/* Must the packet be refused? Anti-entropy later repairs what an honest sender loses by that. */
bool revocation_refuses(const struct revocation *r, const struct session_packet *o,
                        const struct wire_packet *p);
