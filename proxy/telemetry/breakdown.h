/* breakdown.h - divides the calls to a service by MCP tool and by route, for `stat --by`. Only the
 * caller's node does that. */
#pragma once

#include "proxy/exchange/exchange.h"

/* Counts an exchange that has ended for its tool and for its route, if it has any. x->cell must be
 * set. */
void breakdown_count(const struct exchange *x, enum request_result result, uint64_t latency_us);
/* May a tool call that has ended be counted under this name? If the service has no room for
 * further names, this is true only for those that it has already. */
bool breakdown_has_room_for_tool(const struct exchange *x, struct gs_slice tool);
