/* targets.c - makes sure that a prompt goes only to a target that serves its model. It also
 * responds to a request for the list of models, by asking every target for its list. The request to
 * each target is an exchange of its own, so it gets that target's API key, and a policy filters the
 * list in its response. The instances of a service that declare `models` are asked in the same
 * way. */
#include "proxy/agents/providers/targets.h"

#include <gossamer/limits/inference.h>

#include "proxy/agents/providers/model_list.h"
#include "proxy/agents/read/api_paths.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/child.h"
#include "proxy/exchange/hold.h"
#include "proxy/exchange/pace.h"

#define EMPTY_LIST "{\"object\":\"list\",\"data\":[]}"
#define PAGES_MAX 16 /* of one target's list; the caller must ask for further ones itself */
#define PAGE_PATH_BYTES 4096

struct part { /* the request to one target */
    struct side response;
    struct listing *listing;
    struct side *request; /* NULL: it has ended */
    const struct endpoint *target;
    struct gs_buf *body; /* it belongs to the listing's exchange, and so counts for its caller */
    /* The instance has responded, and no policy has filtered its list. So the caller may see all
     * names that are declared for the instance, even if the instance itself lists others or
     * none. */
    bool shows_declared;
    bool is_good; /* the response is a 200, and nothing of it is lost so far */
    /* `body` has the pages of the list one after the other. These are their offsets. */
    uint32_t last_page;
    size_t pages[PAGES_MAX];
};

/* A request for the list of models, which is sent to every target. It is in the arena of the
 * exchange, whose pinned snapshot keeps the pointers to the targets valid. */
struct listing {
    struct exchange *exchange;
    uint32_t count, open;
    uint32_t page; /* the index of the page that was asked for last */
    /* What the configuration, or else the responses so far, have shown. Only lists of models are
     * joined, because GET /api/tags may as well ask a blog for its tags. */
    enum list_content content;
    struct part parts[];
};

/* ---- which target ---- */

bool
targets_are_for_models(const struct service *s)
{
    if (s->kind != SERVICE_TARGETS)
        return s->has_models;
    return GS_ANY(i, s->endpoint_count,
                  s->endpoints[i].origin->apis != 0 || s->endpoints[i].origin->models.len > 0);
}

bool
targets_choose_by_model(const struct exchange *x)
{
    const struct service *s = x->route.service;

    return s->kind == SERVICE_TARGETS &&
           GS_ANY(i, s->endpoint_count, s->endpoints[i].origin->serves.len > 0);
}

/* The host or the name of a target shows its vendor best. Otherwise its models do. A server for
 * other models, such as "llama-*", probably imitates OpenAI, or has an API without signs. */
uint32_t
proxy_apis_of(const struct origin *target)
{
    uint32_t apis = api_find_signs(target->host, API_SIGN_TARGET),
             others = 1U << API_OPENAI | api_find_signs(GS_SLICE(""), API_SIGN_TARGET);
    struct gs_slice rest = target->serves, pattern;

    if (apis || (target->name.len > 0 && (apis = api_find_signs(target->name, API_SIGN_TARGET))))
        return apis;
    while (gs_slice_cut(&rest, '\0', &pattern) && pattern.len > 0) {
        if (gs_slice_eq(pattern, GS_SLICE("*")))
            return UINT32_MAX;
        apis |= api_find_signs(pattern, API_SIGN_MODEL) ?: others;
    }
    return apis;
}

uint32_t
targets_needed_api(const struct exchange *x)
{
    const struct service *s = x->route.service;
    bool has_several = false;

    for (uint32_t i = 1; s->kind == SERVICE_TARGETS && i < s->endpoint_count; i++)
        has_several |= s->endpoints[i].origin->apis != s->endpoints[0].origin->apis;
    if (!has_several || model_read_is_list(&x->head) ||
        (api_path_of(x->head.path)->traits & API_COMMON))
        return 0;
    return 1U << api_of(&x->head)->id;
}

const struct endpoint *
targets_insist(struct exchange *x, const struct endpoint *picked)
{
    const struct subset *s = x->route.subset;
    const struct endpoint *best = NULL;
    unsigned best_cost = 0;

    if (endpoint_serves(picked, x->model))
        return picked;
    if (x->attempt.trial.token != 0)
        outlier_trial_cancelled(worker_tracker(x->worker, picked), &x->attempt.trial);
    for (uint32_t i = 0; exchange_is_balanced(x) && i < s->count; i++) {
        const struct endpoint *e = s->endpoints[i];
        unsigned cost = e->priority + (tried_has(&x->retries.tried, e) ? 256u : 0);

        if (endpoint_serves(e, x->model) && (!best || cost < best_cost)) {
            best = e;
            best_cost = cost;
        }
    }
    return best;
}

const char *
targets_why_none(struct exchange *x)
{
    if (x->model && (!targets_choose_by_model(x) || !(x->model->name.ptr || x->model->unreadable)))
        return gs_arena_printf(&x->arena, "no target speaks the API of this request (%s)",
                               api_of(&x->head)->provider);
    if (x->model && x->model->name.ptr)
        return gs_arena_printf(&x->arena, "no target serves the model %s", x->model->name.ptr);
    return gs_arena_printf(&x->arena, "each target serves only certain models, but %s",
                           x->model ? x->model->unreadable : "that has just changed; try again");
}

/* ---- the lists ---- */

static struct part *
of_response(struct side *s)
{
    return GS_CONTAINER(s, struct part, response);
}

static void
on_head(struct side *to, struct head *h)
{
    struct part *p = of_response(to);
    /* mcp_filter.c marks a list that it has filtered in this way. */
    bool is_filtered = gs_slice_eq(head_value(h, GS_SLICE("cache-control")), GS_SLICE("private"));

    p->is_good = h->status == 200;
    p->shows_declared = p->target->serving.models && !serving_may_have_more(&p->target->serving) &&
                        (p->is_good ? !is_filtered : h->status == 404 || h->status == 405);
}

static void
on_data(struct side *to, struct gs_slice bytes)
{
    struct part *p = of_response(to);
    struct gs_block_pool *pool = &p->listing->exchange->worker->loop->blocks;

    p->is_good = p->is_good && gs_block_pool_append(pool, p->body, bytes) == GS_E_OK;
    exchange_charge(p->listing->exchange);
}

/* A part can end while targets_list() still starts it. The request is not held yet then. */
static void
count_end(struct listing *l)
{
    /* The request to an ordinary service does not wait for a fallback that hangs. */
    if ((--l->open == 0 || l->content == LIST_OF_OTHERS) && l->exchange->listing &&
        l->exchange->hold)
        hold_end(l->exchange, HOLD_RELEASED);
}

static void
on_end(struct side *to)
{
    struct part *p = of_response(to);

    p->request = NULL;
    if (p->is_good && p->listing->content == LIST_EMPTY) {
        enum list_content found = model_list_content(gs_buf_slice(p->body));

        if (found == LIST_OF_MODELS || p->target->priority == 0)
            p->listing->content = found;
    }
    count_end(p->listing);
}

static void
on_reset(struct side *to, enum reason why)
{
    if (why == REASON_NONE)
        return;
    of_response(to)->is_good = false;
    on_end(to);
}

void
targets_end_list(struct exchange *x)
{
    struct listing *l = x->listing;

    x->listing = NULL; /* so count_end() does not resume the exchange during the resets below */
    for (struct part *p = l->parts; p < l->parts + l->count; p++) {
        if (p->request)
            side_reset(p->request, REASON_CLIENT_LEFT);
        gs_buf_fini(p->body);
    }
    exchange_charge(x);
}

size_t
targets_held(const struct exchange *x)
{
    size_t bytes = 0;

    for (uint32_t i = 0; i < x->listing->count; i++)
        bytes += side_held(x->listing->parts[i].request);
    return bytes;
}

static struct gs_slice
page_of(const struct part *p, uint32_t i)
{
    return gs_slice_from(
        gs_slice_head(gs_buf_slice(p->body), i < p->last_page ? p->pages[i + 1] : p->body->len),
        p->pages[i]);
}

static struct step_result
merge(struct exchange *x, struct listing *l)
{
    struct model_list *lists = gs_arena_alloc(&x->arena, l->count * (l->page + 1) * sizeof(*lists));
    GS_BUF_LOCAL(merged, 2 * MODEL_LIST_BYTES_MAX);
    struct gs_slice path = gs_slice_before(x->head.path, '?');
    size_t count = 0;
    bool has_replied;

    for (struct part *p = l->parts; p < l->parts + l->count; p++) {
        if (p->is_good && p->body->len > 0 &&
            model_list_is_too_long(gs_buf_slice(p->body), p->target)) {
            p->is_good = false;
            counter_add(&x->worker->counters.model_lists_missed, p->shows_declared);
        }
        if (p->is_good && !p->request && p->body->len > 0) {
            for (uint32_t i = 0; i <= p->last_page; i++)
                lists[count++] = (struct model_list){ page_of(p, i), p->target, p->shows_declared,
                                                      .is_continued = i < p->last_page };
        } else if (p->shows_declared && !p->is_good && gs_slice_ends(path, GS_SLICE("/models"))) {
            lists[count++] = (struct model_list){ GS_SLICE(EMPTY_LIST), p->target, true };
        }
    }
    count = model_list_merge(lists, count, x->worker->opts->seed, &merged);
    GS_ASSERT(count <= l->count);
    counter_add(&x->worker->counters.model_lists_missed, l->count - count);
    targets_end_list(x);
    has_replied = count > 0 && exchange_reply_json(x, gs_buf_slice(&merged));
    return step_then(has_replied ? THEN_ENDED : THEN_NEXT);
}

static void
ask(struct exchange *x, struct part *p, const struct head *h)
{
    const struct child_destination to = { .service = x->route.service,
                                          .subset = x->route.subset,
                                          .only = p->target };
    struct side *request;

    /* Store a placeholder that is not NULL. The response may end before child_begin() returns, and
     * then p->request is set to NULL. */
    p->request = &p->response;
    request = child_begin(x, CHILD_PART, &to, h, &p->response);
    p->request = p->request ? request : NULL;
    side_end(request);
}

/* A page may have no model that the caller can use, and SDKs stop or fail at an empty page. So the
 * node reads all pages of a target. Returns true if it has asked any target for another one. */
static bool
ask_next_pages(struct exchange *x, struct listing *l)
{
    bool has_asked = false;

    if (l->page + 1 == PAGES_MAX || gs_slice_contains(x->head.path, "before_id=") ||
        snapshot_service(x->worker->root, x->service_id) != x->route.service)
        return false;
    GS_EACH(struct part, p, l->parts, l->count) {
        GS_BUF_LOCAL(path, PAGE_PATH_BYTES);
        struct head h = x->head;
        struct next_page next;

        if (!p->target->origin || !p->is_good || p->request || p->last_page != l->page ||
            p->body->len == 0)
            continue;
        next = model_list_next_page(page_of(p, p->last_page));
        if (!next.parameter)
            continue;
        model_list_page_path(h.path, next, &path);
        if (path.failed)
            continue;
        h.path = gs_arena_copy(&x->arena, gs_buf_slice(&path));
        p->pages[++p->last_page] = p->body->len;
        l->open++;
        ask(x, p, &h);
        has_asked = true;
    }
    l->page += has_asked;
    return has_asked;
}

static struct step_result
on_lists(struct exchange *x, enum hold_result result GS_UNUSED, void *listing)
{
    struct listing *l = listing;
    size_t bytes = 0;

    if (l->content != LIST_OF_MODELS) {
        targets_end_list(x);
        return step_then(THEN_NEXT);
    }
    for (uint32_t i = 0; i < l->count; i++)
        bytes += l->parts[i].body->len;
    if (!pace_take(x, bytes))
        return hold_for_turn(x, WAIT_LISTS, bytes, on_lists, l);
    GS_EACH(struct part, p, l->parts, l->count) {
        if (p->request) { /* it is overdue, and must not delay the next pages too */
            side_reset(p->request, REASON_CLIENT_LEFT);
            p->request = NULL;
            p->is_good = p->shows_declared = false;
        }
    }
    l->open = 0;
    if (!ask_next_pages(x, l) || l->open == 0)
        return merge(x, l);
    return hold_start(x, WAIT_LISTS, MODEL_LIST_WAIT_MS, on_lists, l);
}

/* Is this a request for the list of models that the node must answer itself? It need not if there
 * is only one target, and that neither limits nor renames its models. */
static bool
needs_merge(const struct exchange *x)
{
    const struct subset *s = x->route.subset;
    bool has_models = x->route.service->has_models;

    if (!exchange_is_balanced(x) || !model_read_is_list(&x->head) || s->count == 0)
        return false;
    /* The parts pin the current snapshot, so that must have their endpoints. */
    if (snapshot_service(x->worker->root, x->service_id) != x->route.service)
        return false;
    return has_models || s->count > 1 ||
           s->endpoints[0]->origin->serves.len + s->endpoints[0]->origin->models.len > 0;
}

static bool
have_same_models(const struct endpoint *a, const struct endpoint *b)
{
    return gs_slice_eq(gs_slice_str(a->serving.models), gs_slice_str(b->serving.models));
}

/* Lists the endpoints to ask, and returns their number. Those are all targets. Of instances with
 * the same models, one is enough, because a service may have hundreds. */
static uint32_t
choose_parts(struct exchange *x, const struct endpoint *out[static MODEL_LISTS_MAX])
{
    const struct subset *s = x->route.subset;
    bool of_instances = x->route.service->has_models;
    uint32_t first = of_instances ? gs_rng_below(&x->worker->loop->rng, s->count) : 0, count = 0;

    for (uint32_t i = 0; i < s->count; i++) {
        const struct endpoint *e = s->endpoints[(first + i) % s->count];
        uint32_t k = of_instances && !serving_may_have_more(&e->serving) ? 0 : count;

        while (k < count && !have_same_models(out[k], e))
            k++;
        if (k < count && worker_avoids(x->worker, out[k], &x->retries.tried))
            out[k] = e;
        else if (k == count && count < MODEL_LISTS_MAX)
            out[count++] = e;
        else if (k == count)
            counter_add(&x->worker->counters.model_lists_missed, 1);
    }
    return count;
}

struct step_result
targets_list(struct exchange *x)
{
    static const struct side_ops ops = {
        .head = on_head, .data = on_data, .end = on_end, .reset = on_reset, .room = side_always_room
    };
    const struct endpoint *asked[MODEL_LISTS_MAX];
    size_t most_bytes =
        x->route.service->has_models ? SERVED_RESPONSE_BYTES_MAX : MODEL_LIST_BYTES_MAX;
    struct listing *l;
    uint32_t count;

    if (!needs_merge(x))
        return step_then(THEN_NEXT);
    count = choose_parts(x, asked);
    x->listing = l = gs_arena_alloc(&x->arena, sizeof(*l) + count * sizeof(l->parts[0]));
    *l = (struct listing){ x, count, count,
                           .content = targets_are_for_models(x->route.service) ? LIST_OF_MODELS
                                                                               : LIST_EMPTY };
    for (uint32_t i = 0; i < count; i++)
        l->parts[i] = (struct part){ .response = { &ops },
                                     .listing = l,
                                     .target = asked[i],
                                     .body = body_new_buffer(x, most_bytes) };
    for (uint32_t i = 0; i < count; i++)
        ask(x, &l->parts[i], &x->head);
    return l->open == 0 ? on_lists(x, HOLD_RELEASED, l)
                        : hold_start(x, WAIT_LISTS, MODEL_LIST_WAIT_MS, on_lists, l);
}
