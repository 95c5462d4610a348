/* suspect_hints.h - reports lost connections to the failure detector. When a worker loses its
 * connection to another node, that node's process may have ended. So gossip pings that node at
 * once, instead of waiting for the next regular probe.
 *
 *     worker loses a connection ──wake──▶ proxy_suspect_hints() ──▶ gossip_suspect_hint()
 *
 * A node is only suspected if the ping fails. */
#pragma once

#include "mesh/node/node.h"

struct suspect_hints;

struct suspect_hints *suspect_hints_new(struct node *n);
struct gs_wake *suspect_hints_wake(struct suspect_hints *d); /* for the workers; any thread */
void suspect_hints_close(struct suspect_hints *d); /* the workers have stopped; NULL is fine */
void suspect_hints_free(struct suspect_hints *d);  /* the loop has ended; NULL is fine */
