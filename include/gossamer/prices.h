/* prices.h - what the tokens of models cost: all Pricing objects, as a part of a snapshot.
 * mesh/model/compile/pricing.c builds the table. The functions are pure; any thread.
 *
 * Amounts of money are whole billionths ("nanos") of the currency in which the operator has written
 * the prices. So sums are exact, and a call of a few cheap tokens does not round to nothing. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/base/json_out.h>

#define NANOS_PER_UNIT 1000000000
#define NANOS_PER_MILLIONTH 1000

/* Each token of a call is of exactly one kind. */
enum price_kind { PRICE_INPUT, PRICE_CACHED_INPUT, PRICE_CACHE_WRITE, PRICE_OUTPUT, PRICE_KINDS };

struct billed_tokens {
    uint64_t n[PRICE_KINDS];
};

struct price { /* in millionths, for a million tokens */
    uint64_t usual[PRICE_KINDS];
    uint64_t long_context[PRICE_KINDS]; /* for all tokens of a call with more input than `above` */
    uint64_t above;
};

struct price_row {                 /* its texts are in lower case, and may have wildcards */
    struct gs_slice target, model; /* the target is empty for any */
    const struct price *price;
};

struct price_table {
    uint32_t roots;               /* control thread: live snapshots that have it */
    uint32_t count;               /* 0: there are no prices */
    const struct price_row *rows; /* the first match applies */
    struct price highest;         /* for each kind of token */
    uint64_t hash;                /* of the objects */
    struct gs_arena arena;
};

/* target: its name, or HOST:PORT. t may be NULL. Returns NULL if the model has no price. */
const struct price *prices_find(const struct price_table *t, struct gs_slice target,
                                struct gs_slice model);
uint64_t prices_nanos(const struct price *p, struct billed_tokens tokens);

static inline uint64_t
billed_input(struct billed_tokens t)
{
    return t.n[PRICE_INPUT] + t.n[PRICE_CACHED_INPUT] + t.n[PRICE_CACHE_WRITE];
}

static inline uint64_t
billed_sum(struct billed_tokens t)
{
    return billed_input(t) + t.n[PRICE_OUTPUT];
}

/* The exact amount, such as "12" or "0.00345". Returns out. */
#define MONEY_TEXT 32
const char *prices_text(uint64_t nanos, char out[static MONEY_TEXT]);
void prices_put_json(struct json_out *j, const char *key, uint64_t nanos); /* as such a number */
