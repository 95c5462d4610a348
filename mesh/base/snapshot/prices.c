/* prices.c - finds the price of a model, and computes what a call costs. */
#include <gossamer/prices.h>

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/limits/requests.h>
#include <gossamer/serving.h>

/* The most that one call can cost, in billionths of the currency. Costs are capped because a
 * provider may report any number of tokens, and sums of costs must not overflow. */
#define CALL_NANOS_MAX 1e16

static struct gs_slice
lower_case(struct gs_slice s, char out[static MODEL_NAME_MAX])
{
    return gs_slice_lower(s.len <= MODEL_NAME_MAX ? s : GS_SLICE(""), out);
}

/* Returns the index of the first row that matches, or t->count. */
static uint32_t
find_row(const struct price_table *t, struct gs_slice target, struct gs_slice model)
{
    char target_text[MODEL_NAME_MAX];
    struct gs_slice host;
    ptrdiff_t colon;

    target = lower_case(target, target_text);
    colon = gs_slice_rfind(target, ':');
    host = colon > 0 ? gs_slice_head(target, (size_t)colon) : target;
    for (const struct price_row *r = t->rows; r < t->rows + t->count; r++) {
        if (serving_matches(model, r->model) &&
            (r->target.len == 0 || gs_slice_matches(target, r->target) ||
             gs_slice_matches(host, r->target)))
            return (uint32_t)(r - t->rows);
    }
    return t->count;
}

const struct price *
prices_find(const struct price_table *t, struct gs_slice target, struct gs_slice model)
{
    uint32_t row = t ? find_row(t, target, model) : 0;

    return t && row < t->count ? t->rows[row].price : NULL;
}

void
prices_raise(struct price *highest, const struct price *p)
{
    for (enum price_kind k = 0; k < PRICE_KINDS; k++) {
        highest->usual[k] = GS_MAX(highest->usual[k], p->usual[k]);
        highest->long_context[k] = GS_MAX(highest->long_context[k], p->long_context[k]);
    }
    highest->above = GS_MIN(highest->above, p->above);
    for (enum price_extra e = 0; e < PRICE_EXTRAS; e++)
        highest->extras[e] = GS_MAX(highest->extras[e], p->extras[e]);
    highest->has_extras |= p->has_extras;
}

/* Returns the first word of a name or a pattern, without a folder such as "openai/". */
static struct gs_slice
family_of(struct gs_slice name)
{
    name = gs_slice_from(name, (size_t)(gs_slice_rfind(name, '/') + 1));
    name = gs_slice_from(name, gs_slice_starts(name, GS_SLICE("*")));
    return gs_slice_before(gs_slice_before(gs_slice_before(name, '-'), ':'), '*');
}

/* One price shows little about a family, because an operator may have listed only its cheapest
 * model. Prices for one target do not count towards "several": they may be those of your own
 * servers, while the call went to a provider. */
struct price
prices_assume(const struct price_table *t, struct gs_slice model)
{
    struct price highest = { .above = UINT64_MAX };
    struct gs_slice family = model.len > 0 ? family_of(model) : GS_SLICE("");
    const struct price *first = NULL;
    bool has_several = false;

    for (const struct price_row *r = t->rows; family.len > 0 && r < t->rows + t->count; r++) {
        if (!gs_slice_eq_nocase(family_of(r->model), family))
            continue;
        prices_raise(&highest, r->price);
        if (r->target.len == 0) {
            first = first ?: r->price;
            has_several |= memcmp(first, r->price, offsetof(struct price, extras)) != 0;
        }
    }
    return has_several ? highest : t->highest;
}

static const struct price_cache_entry *
find_entry(const struct price_cache *c, struct gs_slice target, struct gs_slice model)
{
    GS_EACH(const struct price_cache_entry, e, c->entries, c->count) {
        if (gs_slice_eq(model, gs_slice(e->names + e->target_len, e->model_len)) &&
            gs_slice_eq(target, gs_slice(e->names, e->target_len)))
            return e;
    }
    return NULL;
}

static struct price_cache_entry *
add_entry(struct price_cache *c, struct gs_slice target, struct gs_slice model)
{
    struct price_cache_entry *e = &c->entries[c->next];

    c->next = (c->next + 1) % PRICE_CACHE_ENTRIES;
    c->count += c->count < PRICE_CACHE_ENTRIES;
    e->target_len = (uint16_t)target.len;
    e->model_len = (uint16_t)model.len;
    memcpy(mempcpy(e->names, target.ptr ?: "", target.len), model.ptr ?: "", model.len);
    return e;
}

const struct price *
prices_find_cached(struct price_cache *c, const struct price_table *t, struct gs_slice target,
                   struct gs_slice model, struct price *assumed)
{
    const struct price_cache_entry *e;
    struct price_cache_entry not_kept, *fresh;

    if (!t)
        return NULL;
    if (c->table != t->hash) {
        c->table = t->hash;
        c->count = c->next = 0;
    }
    if (!(e = find_entry(c, target, model))) {
        bool fits = target.len + model.len <= PRICE_CACHE_NAME_BYTES;

        e = fresh = fits ? add_entry(c, target, model) : &not_kept;
        fresh->row = find_row(t, target, model);
        if (fresh->row == t->count)
            fresh->assumed = prices_assume(t, model);
    }
    if (e->row < t->count)
        return t->rows[e->row].price;
    if (assumed)
        *assumed = e->assumed;
    return NULL;
}

/* The kind of tokens of which audio or pictures are a part. */
static enum price_kind
whole_of(enum price_extra part)
{
    static const enum price_kind kinds[] = { PRICE_INPUT, PRICE_CACHED_INPUT, PRICE_OUTPUT };

    return kinds[part % GS_COUNT(kinds)];
}

uint64_t
prices_nanos(const struct price *p, struct billed_tokens tokens)
{
    const uint64_t *each = billed_input(tokens) > p->above ? p->long_context : p->usual;
    double nanos = 0;

    for (enum price_extra e = 0; e < PRICE_EXTRAS; e++) {
        uint64_t count = tokens.extras[e];

        if (count == 0 || !(p->has_extras >> e & 1))
            continue;
        if (e < EXTRA_FIRST_TOOL) {
            count = GS_MIN(count, tokens.n[whole_of(e)]);
            tokens.n[whole_of(e)] -= count;
        }
        nanos += (double)count * (double)p->extras[e] * NANOS_PER_MILLIONTH /
                 (e < EXTRA_FIRST_TOOL ? 1e6 : 1);
    }
    for (enum price_kind k = 0; k < PRICE_KINDS; k++)
        nanos += (double)tokens.n[k] * (double)each[k] * NANOS_PER_MILLIONTH / 1e6;
    return (uint64_t)(nanos < CALL_NANOS_MAX ? nanos + 0.5 : CALL_NANOS_MAX);
}

/* OpenAI repeats "default" in every event, so that is recognized first. Vertex AI writes
 * ON_DEMAND_PRIORITY, and Gemini's Protobuf SERVICE_TIER_PRIORITY. */
struct tier_name
prices_tier_named(struct gs_slice word)
{
    static const struct gs_slice prefixes[] = { { "on_demand_", 10 },
                                                { "service_tier_", 13 },
                                                { "traffic_type_", 13 } };
    struct tier_name tier = { "" };

    if (gs_slice_eq(word, GS_SLICE("default")))
        return tier;
    GS_EACH(const struct gs_slice, prefix, prefixes, GS_COUNT(prefixes))
        word = gs_slice_from(word, gs_slice_starts_nocase(word, *prefix) ? prefix->len : 0);
    if (gs_slice_among_nocase(word, "default auto standard standard_only on_demand unspecified"))
        return tier;
    if (word.len >= sizeof(tier.text))
        return (struct tier_name){ "other" };
    word = gs_slice_lower(word, tier.text);
    return strspn(tier.text, "abcdefghijklmnopqrstuvwxyz0123456789_-") == word.len
               ? tier
               : (struct tier_name){ "other" };
}

bool
prices_tier_is_cheap(const struct tier_name *tier)
{
    return !tier->text[0] || gs_slice_among(gs_slice_str(tier->text), "flex batch");
}

const struct price *
prices_at_tier(const struct price *p, const struct tier_name *tier)
{
    if (!tier->text[0])
        return p;
    GS_EACH(const struct price_tier, t, p->tiers, p->tier_count) {
        if (strcmp(t->name.text, tier->text) == 0)
            return &t->price;
    }
    return NULL;
}

unsigned
prices_lacking(const struct price *p, unsigned used)
{
    return used & ~(p->has_extras | 1U << EXTRA_IMAGE_INPUT | 1U << EXTRA_IMAGE_CACHED);
}

const char *
prices_text(uint64_t nanos, char out[static MONEY_TEXT])
{
    int len = snprintf(out, MONEY_TEXT, "%" PRIu64 ".%09" PRIu64, nanos / NANOS_PER_UNIT,
                       nanos % NANOS_PER_UNIT);

    while (out[len - 1] == '0')
        len--;
    out[len - (out[len - 1] == '.')] = '\0';
    return out;
}

void
prices_put_json(struct json_out *j, const char *key, uint64_t nanos)
{
    char text[MONEY_TEXT];

    json_key(j, key);
    json_raw(j, gs_slice_str(prices_text(nanos, text)));
}

void
prices_put_currency(struct json_out *j, const struct price_table *t)
{
    if (t && !t->has_mixed_currencies)
        json_kslice_optional(j, "currency", t->currency);
}
