/* limited.h - refuses what limited nodes may not do in the admin API. Control thread. */
#pragma once

#include "mesh/api/server.h"

/* May this node change the whole mesh? False: it is limited, and has sent 403. */
bool limited_may_write(const struct node *n, struct admin_call *c);
/* Logs the request of a limited node, and sends 403. route: without any bytes of the sender. */
void limited_refuse_peer(const struct node *n, struct admin_call *c, const struct admin_request *r,
                         struct gs_slice route);
/* May the sender ask about this node? A limited one may only about itself. id: NULL for policy.
 * False: it has sent 403. */
bool limited_may_name(const struct node *n, struct admin_call *c, const struct admin_request *r,
                      const struct gs_id *id);
