/* reservation.h - reserves in its budgets what a call to a model may cost. */
#pragma once

#include <gossamer/prices.h>
#include <gossamer/spending.h>

#include "proxy/exchange/exchange.h"

/* The call's prompt as far as it has arrived, and its limit of output. It needs no charge, and also
 * works when the exchange has ended. */
struct billed_tokens reservation_tokens(const struct exchange *x);
/* Estimates the output of an unstreamed call that has ended before its response. */
uint64_t reservation_unseen_output(const struct exchange *x);
/* What to reserve for a response with this prompt and no limit of output. If `model` is NULL, the
 * request's model is used. */
struct spending_amount cost_of_prompt(struct exchange *x, const char *model, uint64_t tokens);

/* The next three functions require x->route.charge. */
/* Reserves the call's cost. If the result is SPENDING_WAITS, the worker is woken when
 * spending_verdict() has changed. */
enum spending_verdict reservation_ask(struct exchange *x);
/* Call it if reservation_ask() has not admitted the call, after any wait. */
struct step_result reservation_finish(struct exchange *x);
/* Call it when the request's body has ended. It raises the reservation to the estimated cost of the
 * prompt. Returns NULL, or the details with which the exchange must fail as REASON_RATE_LIMITED. */
const char *billing_on_body_end(struct exchange *x);
