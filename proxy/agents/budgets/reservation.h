/* reservation.h - reserves in its budgets what a call to a model may cost. */
#pragma once

#include <gossamer/spending.h>

#include "proxy/exchange/exchange.h"

/* What to reserve for a call: see spending_reserve(). If `model` is NULL, the request's model is
 * used. */
struct spending_amount cost_of_prompt(struct exchange *x, const char *model, uint64_t tokens);

/* The next two functions require x->route.charge. */
/* The last step of billing_admit(), with the same result. */
enum reason reservation_admit(struct exchange *x, const char **details);
/* Call it when the request's body has ended. It raises the reservation to the estimated cost of the
 * prompt. Returns NULL, or the details with which the exchange must fail as REASON_RATE_LIMITED. */
const char *billing_on_body_end(struct exchange *x);
