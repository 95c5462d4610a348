/* check_pricing.c - validates a Pricing object. Each model needs names, and prices for input and
 * output. */
#include <gossamer/stats.h>

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"

#define NO_PRICE "the price of a million tokens is required; write 0 if they cost nothing"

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
    (void)reader_missing(r, "input", m->input.place, NO_PRICE);
    (void)reader_missing(r, "output", m->output.place, NO_PRICE);
}

static void
check_part(struct reader *r, enum field_type type, const void *message, void *arg GS_UNUSED)
{
    const struct pricing_tier *p = message;

    if (type == TYPE_pricing_model)
        check_model(r, message);
    if (type != TYPE_pricing_tier)
        return;
    (void)reader_missing(r, "above", p->above.place,
                         "the tokens of the input above which these prices apply are required");
    (void)reader_missing(r, "input", p->input.place, NO_PRICE);
    (void)reader_missing(r, "output", p->output.place, NO_PRICE);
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
