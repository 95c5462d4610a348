/* check_pricing.c - validates a Pricing object. Each model needs names, and prices for input and
 * output, and no price may look like that of a single token. */
#include <gossamer/prices.h>
#include <gossamer/stats.h>

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"

#define NO_PRICE "the price of a million tokens is required; write 0 if they cost nothing"

/* In millionths of the currency. At the providers that genai-prices knows, a million tokens cost at
 * least 0.001, and a single one at most 0.0006. Reading a cache costs about a tenth. */
#define LOWEST_PRICE 1000
#define LOWEST_CACHED_PRICE 100

/* A stored object has no lines. It stays valid, because an earlier version has accepted it. */
static void
check_unit(struct reader *r, const char *field, struct policy_number price, uint64_t lowest)
{
    if (price.millionths == 0 || price.millionths >= lowest || price.place.line == 0)
        return;
    reader_error(r, field, CODE_POLICY_VALUE, price.place,
                 "is so low that it must be the price of one token");
    gs_problem_hint(r->problems, "write the price of a million tokens, such as 0.15 for 1.5e-07, "
                                 "or 0 if they cost nothing");
}

static void
check_text_prices(struct reader *r, struct pricing_tier p)
{
    (void)reader_missing(r, "input", p.input.place, NO_PRICE);
    (void)reader_missing(r, "output", p.output.place, NO_PRICE);
    check_unit(r, "input", p.input, LOWEST_PRICE);
    check_unit(r, "cachedInput", p.cached, LOWEST_CACHED_PRICE);
    check_unit(r, "cacheWrite", p.written, LOWEST_PRICE);
    check_unit(r, "output", p.output, LOWEST_PRICE);
}

static void
check_tier_names(struct reader *r, const struct pricing_model *m)
{
    READER_IN(r, GS_SLICE("tiers"));
    for (size_t i = 0; i < m->tiers.count; i++) {
        struct policy_text name = m->tiers.items[i].tier;
        struct tier_name tier = prices_tier_named(name.text);
        bool is_repeated = GS_ANY(k, i, gs_slice_eq(m->tiers.items[k].tier.text, name.text));
        READER_IN_INDEX(r, i);

        if (reader_missing(r, "name", name.place, "the name of the tier is required"))
            continue;
        reader_require(r, tier.text[0] && gs_slice_eq(gs_slice_str(tier.text), name.text), "name",
                       name.place,
                       "must be a short word in lower case, such as priority, and not the "
                       "standard tier");
        reader_require(r, !is_repeated, "name", name.place, "an earlier tier has this name");
    }
}

static void
check_model(struct reader *r, const struct pricing_model *m)
{
    if (m->names.count == 0 && !m->names.place.reported) {
        reader_error(r, "names", CODE_POLICY_MISSING, m->names.place,
                     "at least one name of a model is required");
        gs_problem_hint(r->problems,
                        "write names: [\"gpt-5-mini*\"], or [\"*\"] for all other models");
    }
    for (size_t i = 0; i < m->names.count; i++) {
        struct policy_text name = m->names.items[i];

        reader_require(
            r, name.text.len > 0 && name.text.len <= MODEL_NAME_MAX && stat_is_label(name.text),
            "names", name.place, "a name must have 1 to 200 characters of ASCII");
    }
    check_tier_names(r, m);
}

static void
check_part(struct reader *r, enum field_type type, const void *message, void *arg GS_UNUSED)
{
    const struct pricing_model *m = message;
    const struct pricing_tier *p = message;
    const struct pricing_media *media = message;

    if (type == TYPE_pricing_model)
        check_model(r, m);
    if (type == TYPE_pricing_model || type == TYPE_pricing_service_tier) {
        check_text_prices(r, (struct pricing_tier){ .input = m->input,
                                                    .output = m->output,
                                                    .cached = m->cached,
                                                    .written = m->written });
    } else if (type == TYPE_pricing_tier) {
        (void)reader_missing(r, "above", p->above.place,
                             "the tokens of the input above which these prices apply are required");
        check_text_prices(r, *p);
    } else if (type == TYPE_pricing_media) {
        check_unit(r, "input", media->input, LOWEST_PRICE);
        check_unit(r, "cachedInput", media->cached, LOWEST_CACHED_PRICE);
        check_unit(r, "output", media->output, LOWEST_PRICE);
    }
}

void
check_pricing(struct reader *r, const struct policy_object *o)
{
    const struct pricing *l = &o->prices;
    bool is_code = l->currency.text.len == 3 &&
                   GS_ALL(i, 3, l->currency.text.ptr[i] >= 'A' && l->currency.text.ptr[i] <= 'Z');

    if (l->models.count == 0 && !l->models.place.reported) {
        reader_error(r, "models", CODE_POLICY_MISSING, l->models.place,
                     "at least one model is required");
        gs_problem_hint(r->problems,
                        "write models: [{ names: [\"gpt-5-mini*\"], input: 0.25, output: 2 }]");
    }
    reader_require(r, is_code || !l->currency.place.given, "currency", l->currency.place,
                   "a currency has three capital letters, such as USD");
    field_visit(r, TYPE_pricing, l, check_part, NULL);
}
