/* limited.h - keeps a limited node from asking about other nodes. Control thread. */
#pragma once

#include "mesh/api/server.h"

/* May the sender ask about this node? A limited one may only about itself. id: NULL for policy.
 * False: it has sent 403. */
bool limited_may_name(const struct node *n, struct admin_call *c, const struct admin_request *r,
                      const struct gs_id *id);
