/* billing.h - decides which calls a budget of tokens can count, and refuses the others.
 *
 * Suppose that an agent submits a batch. The provider bills it hours later, and no response that
 * passes the node has that count. If the node let the call through, the budget would show nothing
 * while money is spent. So a call that leaves the mesh must be one that the node can count, one
 * that costs nothing, or of a kind that each of its budgets allows. */
#pragma once

#include "proxy/agents/read/api_paths.h"
#include "proxy/exchange/exchange.h"

struct prompt_facts;
struct prompt_rates;

/* The next three functions require x->route.charge. */
/* Refuses a call under a budget of money if the mesh has no prices, because that budget would never
 * be used up. Returns REASON_NONE, or REASON_DENIED and sets *details. */
enum reason billing_check_prices(struct exchange *x, const char **details);
/* Likewise refuses audio, pictures or a dear tier if the model's prices lack that rate. `model` is
 * as for cost_likely_nanos(). */
enum reason billing_check_rates(struct exchange *x, const char *model,
                                const struct prompt_rates *rates, const char **details);
/* Call it before the first attempt. Returns REASON_NONE if the call is admitted. Otherwise it
 * returns the reason for the refusal, and sets *details. */
enum reason billing_admit(struct exchange *x, const struct prompt_facts *facts,
                          const char **details);

/* Returns the description of a budget that admits the call only in its caller's turn
 * (unknown_paths.h), or NULL. It requires x->route.charge. */
const char *billing_needs_turn(const struct exchange *x);
/* Might the request select the fields or the format of its response? */
bool billing_chooses_format(const struct head *h);

/* The caller and the destination of a call, for a charge that comes after the request was routed.
 * Only the names and ports are used, so the pointers may be those of an older snapshot. */
struct billing_parties {
    const struct caller *from;
    /* The host that was called. If it has rules but is no service, its `ns` is empty. NULL: only
     * the budgets of `to` count. */
    const struct service *called;
    const struct service *to;
    bool is_exempt; /* Budgets of tokens do not apply to the call; see billing_is_exempt(). */
    bool is_held;   /* The call goes to a holder, which charges the budgets of `to` itself. */
    /* For a WebSocket, the number of its responses in flight; see struct spending_request. */
    uint32_t in_flight;
    /* For a WebSocket, the price of SPENDING_OUTPUT_TOKENS; see struct spending_request. */
    uint64_t output_nanos;
};
/* Copies the parties of the exchange into its arena, so that they outlive the snapshot. */
struct billing_parties billing_keep_parties(struct exchange *x);
/* Like billing_keep_parties(), but copies only the caller, x->route.from. */
const struct caller *billing_keep_caller(struct exchange *x);
/* Do the called host and the destination have limits in the newest snapshot? PARTIES_GONE means
 * that one of the two no longer exists, or that the host's name leads elsewhere. */
enum parties_state { PARTIES_FREE, PARTIES_LIMITED, PARTIES_GONE };
enum parties_state billing_find_parties(const struct worker *w, struct billing_parties p);
/* Charges the budgets of the newest snapshot for something that the exchange starts later: a
 * response on its socket, or a copy for a mirror. Returns REASON_NONE and sets *charge, which may
 * be NULL. If a budget refuses, it returns the reason and sets *details. */
enum reason billing_take(struct exchange *x, struct billing_parties p,
                         struct spending_charge **charge, const char **details);
