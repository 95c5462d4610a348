/* cost.c - finds the price of a call by its target and its model, and turns its tokens into money.
 * The result goes to the access log, the metrics, the daily totals and the budgets. */
#include "proxy/agents/budgets/cost.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/spending.h>

#include "proxy/agents/budgets/aliases.h"
#include "proxy/agents/budgets/recording.h"
#include "proxy/agents/providers/model_names.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/agents/read/prompt_read.h"
#include "proxy/agents/read/tokens.h"
#include "proxy/state/local.h"

struct priced {
    uint64_t exact, estimated; /* costs, in billionths of the currency unit */
};

/* ---- which price ---- */

void
cost_on_attempt(struct exchange *x)
{
    struct gs_slice name = model_names_at(x->attempt.endpoint, x->model->name);

    x->to.model = name.ptr ? gs_arena_strdup(&x->arena, name) : NULL;
}

static struct gs_slice
model_of(struct exchange *x, const struct model_use *u)
{
    struct gs_slice name = gs_slice_str(u->model[0] ? u->model : x->to.model);

    return name.len > 0 ? name : model_read_path(x->head.path, &x->arena);
}

static const struct price *
look_up(struct worker *w, struct gs_slice target, struct gs_slice model, struct price *assumed)
{
    if (!w->tables.prices)
        w->tables.prices = gs_zalloc(sizeof(*w->tables.prices));
    return prices_find_cached(w->tables.prices, w->root->prices, target, model, assumed);
}

/* Returns NULL if the model has no price. */
static const struct price *
find_price(struct exchange *x, const struct model_use *u)
{
    return x->worker->root->prices
               ? look_up(x->worker, recording_provider_of(x), model_of(x, u), NULL)
               : NULL;
}

/* The price of a token may depend on the size of the whole input. So the estimated tokens are not
 * priced alone: they cost what they add to the price of the exact ones. */
static struct priced
price_of(const struct price *p, const struct model_use *u)
{
    struct billed_tokens all = u->exact;
    uint64_t exact, sum;

    if (!p)
        return (struct priced){ 0 };
    p = prices_at_tier(p, &u->tier) ?: p;
    for (enum price_kind k = 0; k < PRICE_KINDS; k++)
        all.n[k] += u->estimated.n[k];
    exact = prices_nanos(p, u->exact);
    sum = prices_nanos(p, all);
    return (struct priced){ exact, sum > exact ? sum - exact : 0 };
}

/* ---- for operators ---- */

void
cost_add(struct exchange *x, const struct model_use *u, struct llm_usage *to)
{
    const struct price *p = find_price(x, u);
    struct priced cost = price_of(p, u);

    to->input += billed_input(u->exact) + billed_input(u->estimated);
    to->output += u->exact.n[PRICE_OUTPUT] + u->estimated.n[PRICE_OUTPUT];
    to->cache_read += u->exact.n[PRICE_CACHED_INPUT];
    to->cache_written += u->exact.n[PRICE_CACHE_WRITE] + u->exact.n[PRICE_HOUR_WRITE];
    to->nanos += cost.exact + cost.estimated;
    to->is_estimated |= billed_sum(u->estimated) > 0;
    to->is_unpriced |= !p;
}

static void
add_square(struct stat_model *m, enum stat_square which, uint64_t n)
{
    stat_add(&m->squares[which], n * n);
}

static void
set_totals(uint64_t n[static TOTALS], const struct model_use *u, const struct price *p)
{
    struct priced cost = price_of(p, u);

    n[TOTAL_INPUT] = billed_input(u->exact);
    n[TOTAL_CACHED] = u->exact.n[PRICE_CACHED_INPUT];
    n[TOTAL_OUTPUT] = u->exact.n[PRICE_OUTPUT];
    n[TOTAL_COST] = cost.exact;
    n[TOTAL_ESTIMATED_INPUT] = billed_input(u->estimated);
    n[TOTAL_ESTIMATED_OUTPUT] = u->estimated.n[PRICE_OUTPUT];
    n[TOTAL_ESTIMATED_COST] = cost.estimated;
    n[TOTAL_UNPRICED] = p ? 0 : billed_sum(u->exact) + billed_sum(u->estimated);
}

/* The row's model may be in `id`. */
static void
describe_use(struct exchange *x, const struct model_use *u, const struct price *p,
             char id[static MODEL_NAME_MAX], struct call_record *out)
{
    struct gs_slice model = model_of(x, u);

    model.len = GS_MIN(model.len, (size_t)MODEL_NAME_MAX);
    recording_describe(x, CALL_TO_MODEL, serving_model_id(model, id),
                       u->started_ns ?: x->time.started_ns, out);
    out->row.numbers[CALL_CACHE_WRITTEN] =
        u->exact.n[PRICE_CACHE_WRITE] + u->exact.n[PRICE_HOUR_WRITE];
    if (u->reason != REASON_NONE)
        out->row.texts[CALL_REASON] = gs_slice_str(reason_info(u->reason)->name);
    out->row.n[TOTAL_CALLS] = 1;
    set_totals(out->row.n, u, p);
}

static void
record_remark(struct exchange *x, struct gs_slice text)
{
    struct call_record r;

    recording_describe(x, CALL_TO_MODEL, text, x->time.started_ns, &r);
    r.row.n[TOTAL_CALLS] = 1;
    recording_add_to_totals(x->worker->proxy, &r.row, GS_SLICE_NONE);
}

static void
count_remark(struct proxy *proxy, const char *what, const struct call_row *of)
{
    char name[sizeof(TOTALS_TIER) + TIER_NAME_BYTES + MODEL_NAME_MAX];
    struct call_row remark = { .n[TOTAL_CALLS] = 1 };

    (void)snprintf(name, sizeof(name), TOTALS_TIER "%s %.*s", what,
                   GS_SLICE_FMT(of->texts[CALL_NAME]));
    memcpy(remark.texts, of->texts, sizeof(remark.texts));
    remark.texts[CALL_NAME] = gs_slice_str(name);
    recording_add_to_totals(proxy, &remark, GS_SLICE_NONE);
}

/* `cost` must name the calls whose rate is missing, because its total is wrong for them. A
 * surcharge is stored like a tier, so that older builds show it too. */
static void
count_remarks(struct proxy *proxy, const struct call_row *of, const struct model_use *u,
              const struct price *p)
{
    const struct price *at_tier = prices_at_tier(p, &u->tier);
    unsigned lacking = prices_lacking(at_tier ?: p, billed_extras(&u->exact));

    if (!at_tier)
        count_remark(proxy, u->tier.text, of);
    if (lacking & EXTRAS_OF_AUDIO)
        count_remark(proxy, "audio", of);
    /* A model of the Images API makes nothing else, so its `output` is the price of pictures. */
    if ((lacking >> EXTRA_IMAGE_OUTPUT & 1) && !u->is_of_images_api)
        count_remark(proxy, "images", of);
    if (lacking >> EXTRA_FIRST_TOOL || (u->surcharges >> SURCHARGE_TOOLS & 1))
        count_remark(proxy, "tools", of);
    if (u->surcharges >> SURCHARGE_REGION & 1)
        count_remark(proxy, "region", of);
    if (u->surcharges >> SURCHARGE_ADVISOR & 1)
        count_remark(proxy, "advisor", of);
    if (u->surcharges >> SURCHARGE_FALLBACK & 1)
        count_remark(proxy, "fallback", of);
}

/* On a WebSocket, this runs for each message that has a usage. So it must not allocate in the
 * exchange's arena, which lives as long as the socket. */
void
cost_count(struct exchange *x, const struct model_use *u, struct stat_model *m)
{
    const struct price *p = find_price(x, u);
    struct priced cost = price_of(p, u);
    char id[MODEL_NAME_MAX];
    struct call_record r;

    describe_use(x, u, p, id, &r);
    x->is_recorded = gs_fsm_is(&x->fsm, X_DONE);
    recording_add(x->worker->proxy, &r.row, GS_SLICE_NONE);
    if (p)
        count_remarks(x->worker->proxy, &r.row, u, p);
    stat_add(&m->tokens[TOKENS_INPUT], billed_input(u->exact));
    stat_add(&m->tokens[TOKENS_OUTPUT], u->exact.n[PRICE_OUTPUT]);
    stat_add(&m->tokens[TOKENS_CACHED], u->exact.n[PRICE_CACHED_INPUT]);
    stat_add(&m->tokens[TOKENS_ESTIMATED_INPUT], billed_input(u->estimated));
    stat_add(&m->tokens[TOKENS_ESTIMATED_OUTPUT], u->estimated.n[PRICE_OUTPUT]);
    stat_add(&m->tokens[TOKENS_UNPRICED], p ? 0 : billed_sum(u->exact) + billed_sum(u->estimated));
    stat_add(&m->tokens[TOKENS_COST], cost.exact);
    stat_add(&m->tokens[TOKENS_ESTIMATED_COST], cost.estimated);
    add_square(m, SQUARE_INPUT, billed_input(u->exact));
    add_square(m, SQUARE_OUTPUT, u->exact.n[PRICE_OUTPUT]);
    add_square(m, SQUARE_COST, (cost.exact + NANOS_PER_MILLIONTH - 1) / NANOS_PER_MILLIONTH);
}

struct call_row *
cost_copy_row(struct exchange *x, const struct model_use *u)
{
    char id[MODEL_NAME_MAX];
    struct call_record r;

    describe_use(x, u, find_price(x, u), id, &r);
    return call_row_copy(&r.row);
}

struct call_row
cost_correction(struct proxy *proxy, const struct call_row *estimate, const struct price *p,
                const struct model_use *u)
{
    struct call_row row = *estimate;

    set_totals(row.n, u, p);
    row.n[TOTAL_CALLS] = 0;
    row.n[TOTAL_CORRECTIONS] = 1;
    row.n[TOTAL_REPLACED_INPUT] = estimate->n[TOTAL_ESTIMATED_INPUT];
    row.n[TOTAL_REPLACED_OUTPUT] = estimate->n[TOTAL_ESTIMATED_OUTPUT];
    row.n[TOTAL_REPLACED_COST] = estimate->n[TOTAL_ESTIMATED_COST];
    row.n[TOTAL_REPLACED_UNPRICED] = estimate->n[TOTAL_UNPRICED];
    if (p)
        count_remarks(proxy, &row, u, p);
    return row;
}

/* A path may have an id or a secret, as in /v1/threads/thread_8f3/runs. So each part that does
 * not look like a word becomes "*", except for a version such as "v1beta". */
void
cost_count_unknown(struct exchange *x)
{
    struct gs_slice path = gs_slice_before(x->head.path, '?');
    const char *at =
        gs_arena_strdup(&x->arena, gs_slice_head(path, GS_MIN(path.len, (size_t)MODEL_NAME_MAX)));
    char text[sizeof(TOTALS_UNKNOWN) + MODEL_NAME_MAX] = TOTALS_UNKNOWN, *end = text + strlen(text);

    while (*at) {
        size_t len = strcspn(at, "/:") ?: 1,
               letters = *at >= 'A' && *at <= 'Z' ? 0 : strcspn(at, "0123456789@%=");
        bool is_version = at[0] == 'v' && letters == 1 && len <= strlen("v1alpha1");

        end = letters >= len || is_version ? mempcpy(end, at, len) : mempcpy(end, "*", 1);
        at += len;
    }
    record_remark(x, gs_slice(text, (size_t)(end - text)));
}

/* ---- for budgets ---- */

struct spending_cost
cost_at(const struct price *p, const struct model_use *u)
{
    struct priced cost = price_of(p, u);

    return (struct spending_cost){ .counted = { billed_sum(u->exact), cost.exact },
                                   .estimated = { billed_sum(u->estimated), cost.estimated } };
}

static bool
is_dearer(const struct price *p, const struct price *than)
{
    return p->usual[PRICE_INPUT] + p->usual[PRICE_OUTPUT] >
           than->usual[PRICE_INPUT] + than->usual[PRICE_OUTPUT];
}

/* Returns 0 if the request names no model. */
static uint64_t
alias_of(const struct exchange *x)
{
    struct gs_slice name = x->model ? x->model->name : GS_SLICE_NONE;

    return name.len > 0 ? gs_hash(name.ptr, name.len, x->worker->opts->seed ^ x->service_id) : 0;
}

/* A router's name leads to several models, so the dearest one stays. A target that has a price for
 * the name shows nothing about those that have none. */
static void
learn_alias(struct exchange *x, const char *model, const struct price *p)
{
    struct aliases *all = x->worker->proxy->aliases;
    uint64_t key = alias_of(x);
    char former[STAT_MODEL_BYTES];
    struct price assumed;

    if (key == 0 || find_price(x, &(struct model_use){ "" }))
        return;
    if (!aliases_find(all, key, former) ||
        is_dearer(p, look_up(x->worker, recording_provider_of(x), gs_slice_str(former), &assumed)
                         ?: &assumed))
        aliases_put(all, key, model);
}

struct spending_cost
cost_for_budgets(struct exchange *x, const struct model_use *u)
{
    const struct price_table *t = x->worker->root->prices;
    struct price assumed = { .above = 0 };
    const struct price *p =
        t ? look_up(x->worker, recording_provider_of(x), model_of(x, u), &assumed) : NULL;

    /* Only the response's name counts for the family, because the caller chooses the other. */
    if (t && !p && !u->model[0])
        assumed = t->highest;
    if (t && x->route.is_price_assumed && u->model[0])
        learn_alias(x, u->model, p ?: &assumed);
    return cost_at(p ?: &assumed, u);
}

/* ---- before the response ---- */

/* Goes through the places at which a call may be billed. To start, set `x` and `model`. */
struct places {
    struct exchange *x;
    const char *model; /* as for cost_likely_nanos() */
    uint32_t next;
    struct gs_slice target, name; /* the current place, and the model's name there */
};

static bool
is_target(const struct endpoint *e)
{
    return e->origin && e->origin->is_target;
}

/* The rows with a target come first. */
static bool
differs_by_target(const struct price_table *t)
{
    return t && t->count > 0 && t->rows[0].target.len > 0;
}

/* Until the response begins, a failover may lead to any target that serves the model. Other
 * endpoints are all billed under the name of their service. */
static bool
next_place(struct places *p)
{
    struct exchange *x = p->x;
    const struct subset *s = x->root && x->result.status == 0 ? x->route.subset : NULL;
    struct gs_slice asked = s && x->model ? x->model->name : GS_SLICE_NONE;
    bool is_first = p->next == 0;

    while (s && p->next < s->count && is_target(s->endpoints[p->next])) {
        const struct endpoint *e = s->endpoints[p->next++];
        struct gs_slice former = p->name;

        if (s->count > 1 && !endpoint_serves(e, x->model))
            continue;
        p->target = e->origin->name;
        p->name = asked.ptr ? model_names_at(e, asked)
                            : model_of(x, &(struct model_use){ p->model ?: "" });
        if (!former.ptr || former.ptr != p->name.ptr || differs_by_target(x->worker->root->prices))
            return true;
    }
    if (!is_first)
        return false;
    p->next = UINT32_MAX;
    p->target =
        asked.ptr && x->retries.attempts == 0 ? x->route.service->name : recording_provider_of(x);
    p->name = asked.ptr ? asked : model_of(x, &(struct model_use){ p->model ?: "" });
    return true;
}

/* The result may be in `assumed`. */
static const struct price *
likely_price(const struct places *at, struct price *assumed)
{
    struct exchange *x = at->x;
    const struct price *p = look_up(x->worker, at->target, at->name, assumed);
    char model[STAT_MODEL_BYTES];

    if (p)
        return p;
    x->route.is_price_assumed = true;
    if (aliases_find(x->worker->proxy->aliases, alias_of(x), model))
        p = look_up(x->worker, at->target, gs_slice_str(model), assumed);
    return p ?: assumed;
}

uint64_t
cost_likely_nanos(struct exchange *x, const char *model, struct billed_tokens call)
{
    uint64_t most = 0;

    for (struct places at = { x, model }; next_place(&at);) {
        struct price assumed GS_UNINITIALIZED;
        const struct price *p = likely_price(&at, &assumed);
        uint64_t nanos;

        p = x->body.rates ? prices_at_tier(p, &x->body.rates->tier) ?: p : p;
        nanos = prices_nanos(p, call);
        most = GS_MAX(most, nanos);
    }
    return most;
}

/* Returns NULL if the model has a price at none of its places. */
static const struct price *
dearest_price(struct exchange *x, const char *model)
{
    const struct price *dearest = NULL;

    for (struct places at = { x, model }; next_place(&at);) {
        const struct price *p = look_up(x->worker, at.target, at.name, NULL);

        dearest = p && (!dearest || is_dearer(p, dearest)) ? p : dearest;
    }
    return dearest;
}

const char *
cost_find_missing_rate(struct exchange *x, const char *model, const struct prompt_rates *rates,
                       unsigned *kind)
{
    bool is_cheap = prices_tier_is_cheap(&rates->tier);
    const struct price *p = rates->extras || !is_cheap ? dearest_price(x, model) : NULL;
    const struct price *at_tier = p ? prices_at_tier(p, &rates->tier) : NULL;
    unsigned lacking = p ? prices_lacking(at_tier ?: p, rates->extras) : 0;

    *kind = UNCOUNTED_OTHER;
    if (p && !at_tier && !is_cheap)
        return gs_arena_printf(&x->arena, "the tier %s", rates->tier.text);
    if (lacking >> EXTRA_IMAGE_OUTPUT & 1)
        return "images.output";
    *kind = UNCOUNTED_AUDIO;
    if (lacking >> EXTRA_AUDIO_OUTPUT & 1)
        return "audio.output";
    return lacking & EXTRAS_OF_AUDIO ? "audio.input" : NULL;
}
