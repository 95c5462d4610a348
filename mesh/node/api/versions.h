/* versions.h - serves the previous versions of a policy object. */
#pragma once

#include "mesh/node/api/server.h"

/* Handles a request for an object if it has ?history= or ?version=, and returns true. Otherwise it
 * returns false, and the caller must respond. */
bool history_asked(struct node *n, struct admin_call *c, const struct admin_request *r);
