/* limited.h - keeps a limited node from asking about other nodes. Control thread. */
#pragma once

#include "mesh/node/api/server.h"

/* Returns true if the sender is allowed to ask about the node with this id. A limited node may ask
 * only about itself. Pass NULL as the id for a question about policy, which a limited node may
 * never ask. Returns false after it has sent 403. */
bool limited_may_name(const struct node *n, struct admin_call *c, const struct admin_request *r,
                      const struct gs_id *id);
