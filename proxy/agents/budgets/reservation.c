/* reservation.c - estimates the cost of a call, and reserves it. */
#include "proxy/agents/budgets/reservation.h"

#include <gossamer/limits/spending.h>

#include "proxy/agents/budgets/cost.h"
#include "proxy/agents/read/api_paths.h"
#include "proxy/agents/read/prompt_read.h"
#include "proxy/route/rate.h"

struct spending_amount
cost_of_prompt(struct exchange *x, const char *model, uint64_t tokens)
{
    const struct price_table *t = x->worker->root->prices;
    const struct price *p = NULL;
    struct billed_tokens call = {
        .n = { [PRICE_INPUT] = tokens, [PRICE_OUTPUT] = SPENDING_OUTPUT_TOKENS }
    };

    if (t)
        p = cost_likely_price(x, model) ?: &t->highest;
    return (struct spending_amount){ tokens, p ? prices_nanos(p, call) : 0 };
}

/* Raises the amount that the request has reserved in its budgets to the estimated cost of the
 * prompt. If other requests have used up one of the budgets meanwhile, returns that budget's
 * description. Otherwise returns NULL. */
static const char *
reserve(struct exchange *x)
{
    bool is_small = billing_is_upload(&x->head) || billing_of(&x->head) == BILLING_FREE;
    uint64_t tokens = is_small ? 0 : estimate_tokens(&x->body.prompt, x->result.received);

    if (x->root && billing_is_free(&x->head, x->route.service))
        return NULL;
    return spending_reserve(x->route.charge, cost_of_prompt(x, NULL, tokens));
}

/* `budget` is the description of a used-up budget, as reserve() returns it. Returns the details for
 * the 429 response, or NULL if `budget` is NULL. */
static const char *
refusal_for(struct exchange *x, const char *budget)
{
    if (!budget)
        return NULL;
    x->route.retry_after_s = RATE_RESERVED_WAIT_S;
    return gs_arena_printf(&x->arena, RATE_RESERVED_FORMAT, budget);
}

enum reason
reservation_admit(struct exchange *x, const char **details)
{
    bool leaves = x->route.service->kind != SERVICE_MESH && !x->head.is_connect;

    if (!head_has_body(&x->head))
        return REASON_NONE;
    x->route.is_unreserved = !x->request_ended && !leaves && !billing_is_upload(&x->head);
    *details = x->request_ended ? refusal_for(x, reserve(x)) : NULL;
    return *details ? REASON_RATE_LIMITED : REASON_NONE;
}

/* Inside the mesh, the node does not wait for a body that it cannot read, such as JSON in UTF-16.
 * It forwards the request before it has reserved the prompt's cost, and the server may still
 * understand the body. A caller could exploit this: it could send the headers of many requests
 * while the budget has room, and their prompts afterwards. So such a call is ended here if its
 * prompt no longer fits into the budget. */
const char *
billing_on_body_end(struct exchange *x)
{
    const char *budget = reserve(x);
    bool awaits_response =
        gs_fsm_is(&x->fsm, X_WAITING) || gs_fsm_is(&x->fsm, X_SENT) || gs_fsm_is(&x->fsm, X_PAUSED);

    return x->route.is_unreserved && awaits_response ? refusal_for(x, budget) : NULL;
}
