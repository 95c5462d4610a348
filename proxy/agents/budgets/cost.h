/* cost.h - puts a price on the tokens of a response, and counts the tokens and the money.
 *
 * The price is that of the model which the response names, because the provider bills that model,
 * whatever the caller has asked for. If the response names none, the model of the request counts.
 * The prices at the time of the call apply, so a later change does not alter what was spent. */
#pragma once

#include <gossamer/call_row.h>
#include <gossamer/prices.h>
#include <gossamer/spending.h>

#include "proxy/exchange/exchange.h"

struct prompt_rates;

/* The tokens of one response, or of an attempt that the node has given up. */
struct model_use {
    const char *model; /* as the response names it; may be empty */
    struct billed_tokens exact, estimated;
    struct tier_name tier;
    bool is_of_images_api;
    unsigned surcharges; /* as in struct tokens */
    enum reason reason;  /* why the node has given the attempt up, if it has */
    uint64_t started_ns; /* 0: with the exchange */
};

/* The sum of all model_use of an exchange. exchange.usage has it for the log and the span. */
struct llm_usage {
    const char *model; /* may be empty */
    uint64_t input, output;
    uint64_t cache_read, cache_written; /* parts of the input */
    uint64_t nanos;
    bool is_estimated; /* some or all of the tokens are estimated */
    bool is_unpriced;  /* some of the tokens have no price, so `nanos` means nothing */
};

/* Call it when the attempt's endpoint is chosen. It requires x->model. */
void cost_on_attempt(struct exchange *x);
void cost_add(struct exchange *x, const struct model_use *u, struct llm_usage *to);
/* Adds the tokens and their cost to the metrics, and to the totals of the day. */
void cost_count(struct exchange *x, const struct model_use *u, struct stat_model *m);
/* Returns the row that cost_count() would record, for gs_free(). */
struct call_row *cost_copy_row(struct exchange *x, const struct model_use *u);
/* Returns the row that replaces such a row's estimate by u, and borrows its texts. It records the
 * rates that p lacks for u. p is NULL for a model without a price. */
struct call_row cost_correction(struct proxy *proxy, const struct call_row *estimate,
                                const struct price *p, const struct model_use *u);
/* Records in the totals that a call has succeeded on a path that is not in apis.def. */
void cost_count_unknown(struct exchange *x);

struct spending_cost cost_at(const struct price *p, const struct model_use *u);
/* What to charge to budgets for this use. For a model without a price, see prices_assume(). */
struct spending_cost cost_for_budgets(struct exchange *x, const struct model_use *u);
/* What these tokens cost at the dearest target that may get the call. `model` may be NULL, and
 * counts only if the request names none. The snapshot must have prices. A name without a price
 * counts as the model that has responded to it before, or else as in prices_assume(). */
uint64_t cost_likely_nanos(struct exchange *x, const char *model, struct billed_tokens call);
/* Returns the field of a Pricing item that the model lacks for these rates, such as "audio.output",
 * and sets *kind to the enum uncounted that admits the call without it. Returns NULL if no rate is
 * missing, or if the model has no price at all. `model` is as for cost_likely_nanos(). */
const char *cost_find_missing_rate(struct exchange *x, const char *model,
                                   const struct prompt_rates *rates, unsigned *kind);
