/* reservation.c - estimates the cost of a call, and reserves it. */
#include "proxy/agents/budgets/reservation.h"

#include <gossamer/limits/spending.h>

#include "proxy/agents/budgets/cost.h"
#include "proxy/agents/models/watch.h"
#include "proxy/agents/read/api_paths.h"
#include "proxy/agents/read/form_read.h"
#include "proxy/agents/read/prompt_read.h"
#include "proxy/route/rate.h"

static uint64_t
output_limit(const struct exchange *x, const struct api_path *path)
{
    if ((path->traits & API_NO_OUTPUT) || path->kind == LLM_PATH_NO_PROMPT)
        return 0;
    return x->body.facts && x->body.facts->output_limit > 0 ? x->body.facts->output_limit
                                                            : SPENDING_OUTPUT_TOKENS;
}

struct billed_tokens
reservation_tokens(const struct exchange *x)
{
    const struct api_path *path = api_path_of(x->head.path);
    bool is_small = billing_is_upload(&x->head) || billing_of(&x->head) == BILLING_FREE;
    uint64_t prompt = is_small ? 0 : estimate_tokens(&x->body.prompt, x->result.received);
    struct billed_tokens call = {
        .n = { [PRICE_INPUT] = prompt, [PRICE_OUTPUT] = output_limit(x, path) }
    };
    unsigned extras = x->body.rates ? x->body.rates->extras : 0;

    if (extras >> EXTRA_AUDIO_OUTPUT & 1)
        call.extras[EXTRA_AUDIO_OUTPUT] = (uint32_t)call.n[PRICE_OUTPUT];
    if (path->traits & API_PICTURES)
        call.extras[EXTRA_IMAGE_OUTPUT] = (uint32_t)call.n[PRICE_OUTPUT];
    return call;
}

/* The time counts from when the provider had the whole request. */
uint64_t
reservation_unseen_output(const struct exchange *x)
{
    uint64_t since_ns =
        GS_MAX(GS_MAX(x->attempt.started_ns, x->attempt.connected_ns), attempt_uploaded_ns(x));
    uint64_t ms = (x->worker->loop->now_ns - since_ns) / 1000000;

    if (!x->request_ended || x->attempt.connected_ns < x->attempt.started_ns ||
        x->attempt.held_for != WAIT_NONE || (x->body.facts && x->body.facts->is_streamed))
        return 0;
    return GS_MIN(ms * SPENDING_TOKENS_PER_SECOND / 1000,
                  output_limit(x, api_path_of(x->head.path)));
}

static struct spending_amount
cost_of(struct exchange *x, const char *model, struct billed_tokens call)
{
    uint64_t nanos = x->worker->root->prices ? cost_likely_nanos(x, model, call) : 0;

    return (struct spending_amount){ billed_sum(call), nanos };
}

struct spending_amount
cost_of_prompt(struct exchange *x, const char *model, uint64_t tokens)
{
    return cost_of(x, model,
                   (struct billed_tokens){
                       .n = { [PRICE_INPUT] = tokens, [PRICE_OUTPUT] = SPENDING_OUTPUT_TOKENS } });
}

/* A later part of a form could name another model, so its model counts only once it is whole. */
static struct spending_amount
cost_of_request(struct exchange *x, bool is_whole)
{
    const struct form *f = is_whole && x->llm ? x->llm->form : NULL;

    return cost_of(x, f ? form_read_model(f) : NULL, reservation_tokens(x));
}

static void
wake(void *worker)
{
    worker_wake(worker);
}

static bool
is_caller(const struct service *s, struct gs_slice caller)
{
    struct gs_slice ns;

    return s && s->kind == SERVICE_MESH && gs_slice_cut(&caller, '/', &ns) &&
           gs_slice_eq(ns, s->ns) && gs_slice_eq(caller, s->name);
}

static bool
routes_lead_to(const struct snapshot *root, const struct route_table *t, struct gs_slice caller)
{
    GS_EACH(const struct route_rule, rule, t->rules, t->rule_count) {
        if (GS_ANY(i, rule->backend_count,
                   is_caller(snapshot_service(root, rule->backends[i].service), caller)))
            return true;
    }
    return false;
}

/* Does the called host send calls to this caller, by a route or as a target? The configuration
 * decides that, because a caller could forge any header that linked two calls. */
static bool
is_from_gateway(const struct exchange *x)
{
    const struct virtual_host *v = x->route.called_host;
    const struct subset *s = x->route.subset;
    struct gs_slice caller = gs_slice_str(exchange_billed_name(x));

    for (uint32_t i = 0; s && i < s->count && s->endpoints[i]->origin; i++) {
        if (is_caller(snapshot_find_target(x->root, s->endpoints[i]), caller))
            return true;
    }
    return is_caller(x->route.service, caller) ||
           (v && GS_ANY(i, v->table_count,
                        routes_lead_to(x->first_root ?: x->root, &v->tables[i], caller)));
}

enum spending_verdict
reservation_ask(struct exchange *x)
{
    bool leaves = x->route.service->kind != SERVICE_MESH && !x->head.is_connect;
    enum spending_verdict verdict;

    if (!head_has_body(&x->head) || billing_is_free(&x->head, x->route.service))
        return SPENDING_ADMITTED;
    x->route.is_unreserved = !x->request_ended && !leaves && !billing_is_upload(&x->head);
    verdict = spending_reserve_or_wait(x->route.charge, cost_of_request(x, x->request_ended), wake,
                                       x->worker);
    return verdict == SPENDING_WAITS && is_from_gateway(x) ? spending_set_nested(x->route.charge)
                                                           : verdict;
}

static struct step_result
refuse(struct exchange *x, struct spending_refusal why)
{
    uint64_t wall_ms = spending_wall_ms(x->worker->proxy->opts.spending, x->worker->loop->now_ms);
    char details[ROUTE_DETAILS_BYTES];
    enum reason r = rate_explain_budget(why, wall_ms, details, &x->route.retry_after_s);

    return step_refuse(r, gs_arena_strdup(&x->arena, gs_slice_str(details)));
}

/* A refused call costs nothing, also in a budget of requests. */
struct step_result
reservation_finish(struct exchange *x)
{
    struct spending_refusal why = spending_stop_waiting(x->route.charge);
    struct step_result result;

    /* While the call has waited, a response may have shown which model its name stands for. */
    if (why.state == SPENDING_LEFT && x->route.is_price_assumed)
        spending_lower(x->route.charge, cost_of_request(x, x->request_ended));
    if (why.state == SPENDING_LEFT)
        return step_then(THEN_NEXT);
    result = refuse(x, why);
    spending_settle(x->route.charge, (struct spending_cost){ .requests = 0 });
    x->route.charge = NULL;
    return result;
}

/* Inside the mesh, the node does not wait for a body that it cannot read, such as JSON in UTF-16.
 * It forwards the request before it has reserved the prompt's cost, and the server may still
 * understand the body. A caller could exploit this: it could send the headers of many requests
 * while the budget has room, and their prompts afterwards. So such a call is ended here if its
 * prompt no longer fits into the budget. */
const char *
billing_on_body_end(struct exchange *x)
{
    bool awaits_response =
        gs_fsm_is(&x->fsm, X_WAITING) || gs_fsm_is(&x->fsm, X_SENT) || gs_fsm_is(&x->fsm, X_PAUSED);
    struct spending_amount call;
    const char *budget;

    if (spending_verdict(x->route.charge) != SPENDING_ADMITTED)
        return NULL;
    call = cost_of_request(x, true);
    budget = spending_reserve(x->route.charge, call);
    if (x->route.is_price_assumed)
        spending_lower(x->route.charge, call);
    if (!budget || !x->route.is_unreserved || !awaits_response)
        return NULL;
    return refuse(x, (struct spending_refusal){ SPENDING_RESERVED, budget }).details;
}
