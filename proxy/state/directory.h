/* directory.h - the meshed pods of all nodes, by address. A worker builds this index from its
 * snapshot when it first needs it. */
#pragma once

#include <gossamer/cluster.h>

#include "proxy/state/local.h"

/* The instance of POD_SERVICE with this address, in w->root. Ignores the port. */
struct pod_target directory_find(struct worker *w, const struct gs_addr *address);
void directory_free(struct worker *w);
