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
enum price_kind {
    PRICE_INPUT,
    PRICE_CACHED_INPUT,
    PRICE_CACHE_WRITE,
    PRICE_OUTPUT,
    PRICE_HOUR_WRITE, /* input that Anthropic writes to its cache of one hour */
    PRICE_KINDS
};

/* What has a rate of its own. Audio and pictures are *parts* of the tokens above: PRICE_INPUT,
 * PRICE_CACHED_INPUT or PRICE_OUTPUT includes them. The rest counts uses of tools that the provider
 * runs for a fee. */
enum price_extra {
    EXTRA_AUDIO_INPUT,
    EXTRA_AUDIO_CACHED,
    EXTRA_AUDIO_OUTPUT,
    EXTRA_IMAGE_INPUT,
    EXTRA_IMAGE_CACHED,
    EXTRA_IMAGE_OUTPUT,
    EXTRA_WEB_SEARCH,
    EXTRA_FILE_SEARCH,
    EXTRA_CODE_EXECUTION,
    EXTRA_IMAGE_GENERATION,
    PRICE_EXTRAS
};
#define EXTRA_FIRST_TOOL EXTRA_WEB_SEARCH
#define EXTRAS_OF_AUDIO                                                                            \
    (1U << EXTRA_AUDIO_INPUT | 1U << EXTRA_AUDIO_CACHED | 1U << EXTRA_AUDIO_OUTPUT)

struct billed_tokens {
    uint64_t n[PRICE_KINDS];
    uint32_t extras[PRICE_EXTRAS];
};

/* A provider can bill a call at another *tier* than that of its list of prices. For example,
 * OpenAI's "priority" costs about twice as much, and "flex" half. */
#define TIER_NAME_BYTES 24
struct tier_name {
    char text[TIER_NAME_BYTES]; /* in lower case; empty for the standard tier */
};

struct price { /* prices for a million tokens, in millionths of the currency */
    uint64_t usual[PRICE_KINDS];
    /* If a call has more than `above` input tokens, all its tokens have these prices instead. */
    uint64_t long_context[PRICE_KINDS];
    uint64_t above;
    uint64_t extras[PRICE_EXTRAS]; /* for a tool, the price of one use */
    /* A bit for each of `extras` that is known. Other parts cost as much as text, and other tools
     * nothing. */
    uint32_t has_extras;
    uint32_t tier_count;
    const struct price_tier *tiers;
};

struct price_tier {
    struct tier_name name;
    struct price price;
};

struct price_row {                 /* its texts are in lower case, and may have wildcards */
    struct gs_slice target, model; /* an empty target matches any */
    const struct price *price;
};

struct price_table {
    uint32_t roots;               /* control thread: how many live snapshots use the table */
    uint32_t count;               /* 0: there are no prices */
    const struct price_row *rows; /* the first match applies */
    struct price highest;         /* the highest price in any row, for each kind of token */
    uint64_t hash;                /* of the Pricing objects that the table was built from */
    struct gs_slice currency;     /* empty if no object names one */
    bool has_mixed_currencies;
    struct gs_arena arena;
};

/* Finds the price of a model at a target, which is given by its name or as HOST:PORT. t may be
 * NULL. Returns NULL if the model has no price. */
const struct price *prices_find(const struct price_table *t, struct gs_slice target,
                                struct gs_slice model);
/* Returns what budgets charge for a model without a price: the highest prices of its family if that
 * has several, and otherwise the highest of all. The family of "claude-new-5" is "claude". */
struct price prices_assume(const struct price_table *t, struct gs_slice model);

/* A cache for the two functions above, which compare a name with each of hundreds of patterns. That
 * costs several times as much as the rest of a small call, while a node sees only a few names. It
 * starts zeroed, belongs to one thread, and holds no pointer, so the table may change at any
 * time. */
#define PRICE_CACHE_ENTRIES 32
#define PRICE_CACHE_NAME_BYTES 152 /* for a target and a model together; longer ones are not kept */
struct price_cache {
    uint64_t table;       /* price_table.hash */
    uint32_t count, next; /* `next` is replaced next */
    struct price_cache_entry {
        uint16_t target_len, model_len;
        uint32_t row; /* price_table.count if the model has no price */
        char names[PRICE_CACHE_NAME_BYTES];
        struct price assumed; /* only for a model without a price */
    } entries[PRICE_CACHE_ENTRIES];
};

/* Like prices_find(). If that returns NULL for a table, and `assumed` is not NULL, it gets the
 * result of prices_assume(). */
const struct price *prices_find_cached(struct price_cache *c, const struct price_table *t,
                                       struct gs_slice target, struct gs_slice model,
                                       struct price *assumed);
void prices_raise(struct price *highest, const struct price *p); /* to at least those of p */
uint64_t prices_nanos(const struct price *p, struct billed_tokens tokens);

/* Returns the tier that a provider or a caller means by this word. A word that is no plain name
 * gives "other". */
struct tier_name prices_tier_named(struct gs_slice word);
/* Is the tier known to cost no more than the standard one? */
bool prices_tier_is_cheap(const struct tier_name *tier);
/* Returns the prices of p at a tier, or NULL if p lacks that tier. */
const struct price *prices_at_tier(const struct price *p, const struct tier_name *tier);
/* `used` has a bit for each enum price_extra. Returns those whose rate p lacks. Pictures in a
 * prompt need none, because most providers bill them like text. */
unsigned prices_lacking(const struct price *p, unsigned used);

static inline uint64_t
billed_input(struct billed_tokens t)
{
    return t.n[PRICE_INPUT] + t.n[PRICE_CACHED_INPUT] + t.n[PRICE_CACHE_WRITE] +
           t.n[PRICE_HOUR_WRITE];
}

static inline unsigned
billed_extras(const struct billed_tokens *t)
{
    unsigned bits = 0;

    for (unsigned i = 0; i < PRICE_EXTRAS; i++)
        bits |= (unsigned)(t->extras[i] > 0) << i;
    return bits;
}

static inline uint64_t
billed_sum(struct billed_tokens t)
{
    return billed_input(t) + t.n[PRICE_OUTPUT];
}

/* Formats an amount in whole units of the currency, without rounding: "12" or "0.00345". Returns
 * out. */
#define MONEY_TEXT 32
const char *prices_text(uint64_t nanos, char out[static MONEY_TEXT]);
/* Writes a JSON member with this key. Its value is the amount, as a number in the format of
 * prices_text(). */
void prices_put_json(struct json_out *j, const char *key, uint64_t nanos);
/* Writes the member "currency", if the prices name exactly one. t may be NULL. */
void prices_put_currency(struct json_out *j, const struct price_table *t);
