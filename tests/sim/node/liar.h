/* liar.h - a holder of the mesh key who forges claims and records. */
#pragma once

#include "tests/sim/path/mesh.h"

/* Send one random lie about `victim` to a node. Both must be running. */
void liar_tell(struct node *to, const struct node *victim);
void liar_change_mesh(struct node *to); /* as if it had adopted a false mesh id */
/* Does every node have exactly the records about each node that this node has itself? */
bool liar_is_corrected(const struct mesh *m);
