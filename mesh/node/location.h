/* location.h - keeps this node's address and the addresses of gossip.join current. Control
 * thread. */
#pragma once

#include <gossamer/gossip.h>

struct node;

/* Finds the address that this node publishes, and sets n->gossip_addr. `bound` is the address of
 * the gossip socket. */
struct location *location_new(struct node *n, const struct gs_addr *bound);
void location_free(struct location *l); /* accepts NULL */
/* Calls gossip_join(), before the gossip thread starts. */
void location_join(struct location *l, struct gossip *core);
void location_start(struct location *l); /* after the gossip thread has started */
void location_stop(struct location *l);
void location_on_event(struct location *l, const struct gossip_event *e);
void location_on_restored(struct location *l, const struct gossip_event *e); /* from mesh.state */

/* A name of gossip.join whose last lookup found no address; NULL: none. */
const char *location_unresolved(const struct location *l);
/* Detects NAT. Returns the address from which a peer has recently seen this node's packets come, if
 * no local interface has that address. Otherwise returns NULL. */
const struct gs_addr *location_translated(const struct location *l);
