/* pricing.c - merges all Pricing objects into the price table of a snapshot. Rows for a specific
 * target come before the general ones. The table is rebuilt only if one of the objects has
 * changed. */
#include "mesh/model/compile/build.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/prices.h>
#include <gossamer/limits/spending.h>

struct rows {
    struct price_row *items;
    size_t count, cap;
};

/* Is o an active Pricing object whose prices are used? Prices decide how fast everyone's budgets
 * are used up, so a tenant must not set them. */
static bool
counts(const struct object *o)
{
    return o->kind == POLICY_PRICING && o->active && !object_is_of_tenant(o);
}

static void
set_prices(uint64_t out[static PRICE_KINDS], struct pricing_tier p)
{
    out[PRICE_INPUT] = p.input.millionths;
    out[PRICE_CACHED_INPUT] = (p.cached.place.given ? p.cached : p.input).millionths;
    out[PRICE_CACHE_WRITE] = (p.written.place.given ? p.written : p.input).millionths;
    out[PRICE_OUTPUT] = p.output.millionths;
    /* Anthropic has this factor for all its models, so the price needs no field. */
    out[PRICE_HOUR_WRITE] = GS_MAX(2 * out[PRICE_INPUT], out[PRICE_CACHE_WRITE]);
}

static void
set_extra(struct price *p, enum price_extra which, struct policy_number rate)
{
    if (!rate.place.given)
        return;
    p->extras[which] = rate.millionths;
    p->has_extras |= 1U << which;
}

static void
set_media(struct price *p, enum price_extra input, const struct pricing_media *m)
{
    set_extra(p, input, m->input);
    set_extra(p, input + 1, m->cached.place.given ? m->cached : m->input);
    set_extra(p, input + 2, m->output);
}

/* `standard` has what applies where m, a model or one of its tiers, has no rate. */
static struct price
read_price(const struct pricing_model *m, const struct price *standard)
{
    struct pricing_tier usual = { .place = m->place,
                                  .input = m->input,
                                  .output = m->output,
                                  .cached = m->cached,
                                  .written = m->written };
    struct price p = *standard;

    set_prices(p.usual, usual);
    for (enum price_kind k = 0; k < PRICE_KINDS; k++)
        p.long_context[k] = GS_MAX(p.usual[k], p.above < UINT64_MAX ? p.long_context[k] : 0);
    if (m->long_context.place.given) {
        set_prices(p.long_context, m->long_context);
        p.above = m->long_context.above.n;
    }
    set_media(&p, EXTRA_AUDIO_INPUT, &m->audio);
    set_media(&p, EXTRA_IMAGE_INPUT, &m->images);
    set_extra(&p, EXTRA_WEB_SEARCH, m->tools.web_search);
    set_extra(&p, EXTRA_FILE_SEARCH, m->tools.file_search);
    set_extra(&p, EXTRA_CODE_EXECUTION, m->tools.code_execution);
    set_extra(&p, EXTRA_IMAGE_GENERATION, m->tools.image_generation);
    return p;
}

static const struct price *
build_price(const struct pricing_model *m, struct price_table *t)
{
    struct price *p = gs_arena_alloc(&t->arena, sizeof(*p));
    struct price_tier *tiers =
        m->tiers.count > 0 ? gs_arena_alloc(&t->arena, m->tiers.count * sizeof(*tiers)) : NULL;

    *p = read_price(m, &(struct price){ .above = UINT64_MAX });
    for (size_t i = 0; i < m->tiers.count; i++)
        tiers[i] = (struct price_tier){ prices_tier_named(m->tiers.items[i].tier.text),
                                        read_price(&m->tiers.items[i], p) };
    p->tiers = tiers;
    p->tier_count = (uint32_t)m->tiers.count;
    prices_raise(&t->highest, p);
    return p;
}

/* Adds the rows of a Pricing object: to to[0] if they name a target, and otherwise to to[1]. */
static void
add_list(const struct object *o, struct price_table *t, struct rows to[static 2])
{
    const struct pricing *l = &o->active->object->prices;

    GS_WORK_ON(object_subject(o));
    if (l->currency.text.len > 0) {
        t->has_mixed_currencies |=
            t->currency.len > 0 && !gs_slice_eq(t->currency, l->currency.text);
        t->currency = gs_arena_copy(&t->arena, l->currency.text);
    }
    for (const struct pricing_model *m = l->models.items; m < l->models.items + l->models.count;
         m++) {
        struct price_row row = { build_lower(&t->arena, m->target.text),
                                 .price = build_price(m, t) };

        if (to[0].count + to[1].count + m->names.count > PRICE_ROWS_MAX) {
            LOG_ERROR("price.left_out",
                      "object=%.*s why=\"all Pricing objects have more than %d names\"",
                      GS_SLICE_FMT(o->key), PRICE_ROWS_MAX);
            return;
        }
        for (size_t i = 0; i < m->names.count; i++) {
            row.model = build_lower(&t->arena, m->names.items[i].text);
            *GS_VEC_PUSH(&to[row.target.len == 0]) = row;
        }
    }
}

struct price_table *
pricing_build(const struct model *m)
{
    const struct price_table *former = snapshot_current(m->o.hub)->prices;
    struct rows all[2] = { { NULL } };
    struct price_table *t;
    struct price_row *rows;
    uint64_t hash = 0;

    for (size_t i = 0; i < m->objects.count; i++) {
        if (counts(m->objects.items[i]))
            hash = gs_hash(&m->objects.items[i]->active->hash, sizeof(struct gs_digest), hash);
    }
    if (hash == (former ? former->hash : 0))
        return NULL;
    t = gs_alloc(sizeof(*t));
    *t = (struct price_table){ .highest.above = UINT64_MAX, .hash = hash };
    gs_arena_init(&t->arena, NULL, 0, 4096);
    for (size_t i = 0; i < m->objects.count; i++) {
        if (counts(m->objects.items[i]))
            add_list(m->objects.items[i], t, all);
    }
    t->rows = rows = gs_arena_alloc(&t->arena, (all[0].count + all[1].count + 1) * sizeof(*rows));
    for (size_t k = 0; k < GS_COUNT(all); k++) {
        for (size_t i = 0; i < all[k].count; i++)
            rows[t->count++] = all[k].items[i];
        gs_free(all[k].items);
    }
    return t;
}
