/* limits.h - applies rate limits and budgets to a request of a local caller. Those of the called
 * host always apply. If a rule sends the request to another service, that one's budgets apply too.
 *
 * Most limits need only the head, so a request that they refuse never becomes a full exchange. If a
 * limit depends on the MCP tool or the model, all of them are left to STEP_LIMITS, which waits for
 * the body. The same holds if STEP_TASK may yet choose a service with other budgets. */
#pragma once

#include "proxy/exchange/exchange.h"

/* Call it for a request that has been routed, with the same head as in q. It either applies the
 * limits, and changes *d to a refusal if one is used up, or it sets route->limits_query. */
void limits_on_route(struct worker *w, const struct route_query *q, struct head *h,
                     struct route_decision *d, struct exchange_route *route);
/* Sets x->limits from x->route.limits_query. h is the head as it has arrived. */
void limits_keep(struct exchange *x, const struct head *h);
struct step_result limits_apply(struct exchange *x); /* STEP_LIMITS */
