/* accounts.h - a daily budget of tokens for each caller, and calls that charge it. */
#pragma once

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/cursor.h>
#include <gossamer/grant.h>
#include <gossamer/prices.h>
#include <gossamer/spending.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/spending.h>

#include <cmocka.h>

#define OUTPUT 1000 /* what take() reserves beside the prompt */

static const struct rate_limit tokens = {
    .id = 1, .allowance = 100000, .reset = BUDGET_DAILY, .counts_tokens = true, .per_caller = true
};
static const struct rate_limit *const budgets[] = { &tokens };

/* NULL: it is refused. */
static inline struct spending_charge *
take(struct spending *s, const char *caller, uint64_t body_bytes)
{
    struct spending_charge *c;

    (void)spending_take(s, &(struct spending_request){ budgets, 1, caller }, &c);
    if (c)
        (void)spending_reserve(
            c, (struct spending_amount){ body_bytes / SPENDING_BYTES_PER_TOKEN + OUTPUT });
    return c;
}

static inline void
settle(struct spending_charge *c, uint64_t counted)
{
    spending_settle(c, (struct spending_cost){ 1, { counted } });
}

static inline struct spending_row
row_of(struct spending *s, const char *caller)
{
    struct spending_row row = { "" };

    for (size_t at = 0;
         spending_next(s, 1, spending_window(BUDGET_DAILY, 0), strchr(caller, '='), &row, &at);) {
        if (strcmp(row.caller, caller) == 0)
            return row;
    }
    return (struct spending_row){ "" };
}

static inline void
pass_on(struct spending *from, struct spending *to)
{
    struct gs_buf records[SPENDING_OWN_RECORDS];

    for (size_t i = 0; i < GS_COUNT(records); i++)
        gs_buf_init(&records[i], 2 * RECORD_VALUE_MAX);
    spending_write_own(from, &(struct terms){ 0 }, records, GS_COUNT(records));
    for (struct gs_buf *r = records; r < records + GS_COUNT(records) && r->len > 0; r++) {
        assert_true(r->len <= RECORD_VALUE_MAX);
        assert_true(spending_merge(to, gs_buf_slice(r)));
        assert_false(spending_merge(to, gs_slice(r->ptr, r->len - 1)));
        gs_buf_fini(r);
    }
}

/* The tokens are charged even if they exceed the allowance. False: the call is refused. */
static inline bool
spend_for(struct spending *s, unsigned user, uint64_t counted)
{
    struct spending_value value;
    struct spending_charge *c;

    (void)snprintf(value.text, sizeof(value.text), "%06u", user);
    (void)spending_take(s, &(struct spending_request){ budgets, 1, "a", .values = &value }, &c);
    if (c)
        settle(c, counted);
    return c != NULL;
}
