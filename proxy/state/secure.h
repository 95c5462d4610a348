/* secure.h - a worker's copy of the node's struct trust, which has the node's credentials and
 * decides which peers are accepted. */
#pragma once

#include <gossamer/trust.h>

struct worker;

/* Switches the worker to the proxy's newest trust, which holds the node's credentials and
 * determines which peers are accepted. Returns true if that has changed, and so may forbid
 * connections that are open. */
bool secure_adopt(struct worker *w);
void secure_fini(struct worker *w);
/* The SPIFFE ID of a local caller; empty if the node has none. Valid until the end of the event. */
struct gs_slice secure_principal(struct worker *w, uint32_t caller);
/* Returns the node's trust domain, or an empty slice if it has none. The result is valid until the
 * end of the event. */
struct gs_slice secure_trust_domain(struct worker *w);
/* Count and log a connection that was refused. peer: its address. details: may be NULL. */
void secure_refused(struct worker *w, const struct gs_addr *peer, enum reason why,
                    const char *details);
/* Does gossip list this node as alive or suspect? A plaintext peer proves no id, so the address
 * decides if `node` is not a member. After a take-over, the old process no longer learns who is
 * alive, so a worker that is ending gets false. */
bool secure_is_live(const struct worker *w, const struct gs_id *node, const struct gs_addr *a);
