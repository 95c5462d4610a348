/* models.c - makes sure that a call goes to an instance that has its model. The balancer does most
 * of that, because it treats an instance without the model as if it had been tried already, just as
 * it does for the targets of `external`. This file handles the cases in which it finds none. Then
 * the first of these applies:
 *
 *   1. The instances with `models: auto` whose list is not read yet, or is cut, get the call.
 *   2. An instance that has the model gets it although it is unhealthy or draining.
 *      So does one that has just pulled the model through this node.
 *   3. If an instance has the model or might have it, but can get no requests, the response is 503.
 *   4. Otherwise it is 404, and names the models that exist. */
#include "proxy/agents/inference/placement.h"

#define LISTED_BYTES_MAX 300 /* of the names in an error response */

static const struct named_model unlisted = MODEL_UNLISTED;

static uint32_t
count_serving(const struct subset *s, const struct named_model *m)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < s->count; i++)
        count += endpoint_serves(s->endpoints[i], m);
    return count;
}

bool
models_is_partial_removal(const struct exchange *x)
{
    const struct named_model *m = &x->placement->model;

    return gs_slice_eq(x->head.method, GS_SLICE("DELETE")) && x->placement->claim.model != 0 &&
           placement_manages_models(&x->head) && count_serving(x->route.subset, m) > 1;
}

void
models_narrow(struct exchange *x)
{
    const struct named_model *m = &x->placement->model;
    const struct subset *s = x->route.subset;
    struct tried *t = &x->retries.tried;
    uint32_t count;

    if (!x->route.service->has_models)
        return;
    count = count_serving(s, m);
    if (count == 0 && (count = count_serving(s, &unlisted)) > 0)
        m = &unlisted;
    t->model = m;
    t->is_narrowed = count < s->count;
}

/* Returns the best endpoint of a list that has the model and can get requests, or NULL. */
static const struct endpoint *
best_of(struct exchange *x, const struct endpoint *const *list, uint32_t count)
{
    const struct tried *t = &x->retries.tried;
    uint32_t first = count > 0 ? gs_rng_below(&x->worker->loop->rng, count) : 0, best_rank = 0;
    const struct endpoint *best = NULL;

    for (uint32_t i = 0; i < count; i++) {
        const struct endpoint *e = list[(first + i) % count];
        bool is_open = e->tier != TIER_PENDING && e->weight > 0 && e->excluded == EXCLUDE_NONE;
        uint32_t rank;

        if (!is_open || !endpoint_serves(e, t->model))
            continue;
        rank = (uint32_t)e->tier << 2 | worker_avoids(x->worker, e, t) << 1 | tried_has(t, e);
        if (!best || rank < best_rank) {
            best = e;
            best_rank = rank;
        }
    }
    return best;
}

/* Appends the names of the usable instances' models, each once, as far as they fit. */
static void
list_models(const struct subset *s, struct gs_buf *out)
{
    for (uint32_t i = 0; i < s->count; i++) {
        struct gs_slice rest = gs_slice_str(s->endpoints[i]->serving.models), name;

        while (serving_next_model(&rest, &name)) {
            if (out->len > 0 && serving_has_model(gs_buf_cstr(out), name))
                continue;
            if (out->len + name.len > LISTED_BYTES_MAX) {
                (void)gs_buf_put_str(out, " and more");
                return;
            }
            (void)gs_buf_printf(out, "%s%.*s", out->len > 0 ? "," : "", GS_SLICE_FMT(name));
        }
    }
}

/* May an instance that gets no requests now have the model? */
static bool
may_be_elsewhere(const struct subset *s, const struct named_model *m)
{
    return GS_ANY(i, s->other_count,
                  endpoint_serves(s->others[i], m) || endpoint_serves(s->others[i], &unlisted));
}

static struct step_result
refuse_without_model(struct exchange *x)
{
    const struct named_model *m = &x->placement->model;
    GS_BUF_LOCAL(names, 2 * LISTED_BYTES_MAX);
    bool may_return = may_be_elsewhere(x->route.subset, m);
    const char *details;

    loads_mark_stale(x->worker);
    list_models(x->route.subset, &names);
    details = gs_arena_printf(&x->arena, "no %sinstance has the model %s; available: %s",
                              may_return ? "usable " : "", m->name.ptr,
                              names.len > 0 ? gs_buf_cstr(&names) : "none");
    return step_refuse(may_return ? REASON_NO_ENDPOINT : REASON_NO_MODEL, details);
}

struct step_result
models_insist(struct exchange *x)
{
    const struct endpoint *picked = x->attempt.picked, *e;
    const struct subset *s = x->route.subset;
    uint64_t pulled_at;

    if (!exchange_is_balanced(x) || !x->route.service->has_models || x->affinity.session != 0 ||
        endpoint_serves(picked, x->retries.tried.model))
        return step_then(THEN_NEXT);
    e = best_of(x, s->endpoints, s->count) ?: best_of(x, s->others, s->other_count);
    pulled_at = e ? 0 : loads_find_pull(x->worker, x->placement->claim.model);
    for (uint32_t i = 0; pulled_at != 0 && i < s->count; i++)
        e = s->endpoints[i]->hash == pulled_at ? s->endpoints[i] : e;
    /* Another request may well name a model that no instance has yet, such as Ollama's
     * /api/pull. */
    if (!e && !placement_is_model_call(&x->head)) {
        x->retries.tried.model = NULL;
        return step_then(THEN_NEXT);
    }
    if (x->attempt.trial.token != 0)
        outlier_trial_cancelled(worker_tracker(x->worker, picked), &x->attempt.trial);
    if (!e)
        return refuse_without_model(x);
    if (e->tier != TIER_HEALTHY)
        counter_add(&x->worker->counters.panics, 1);
    x->attempt.picked = e;
    return step_then(THEN_NEXT);
}
