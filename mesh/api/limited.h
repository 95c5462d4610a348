/* limited.h - keeps a limited node from asking about other nodes. Control thread. */
#pragma once

#include "mesh/api/server.h"

/* May the sender ask about this node? A limited sender may ask only about itself.
 * id: NULL for policy. False: a 403 was sent. */
bool limited_may_name(const struct node *n, struct admin_call *c, const struct admin_request *r,
                      const struct gs_id *id);
