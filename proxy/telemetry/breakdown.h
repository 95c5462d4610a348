/* breakdown.h - divides the calls to a service by MCP tool and by route, for `stat --by`. Only the
 * caller's node does that. */
#pragma once

#include "proxy/exchange/exchange.h"

/* Counts an exchange that has ended for its tool and for its route, if it has any. x->cell must be
 * set. */
void breakdown_count(const struct exchange *x, enum request_result result, uint64_t latency_us);
