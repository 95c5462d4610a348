/* tried.h - the endpoints that a request has tried, or cannot use at all. */
#pragma once

#include <gossamer/limits/requests.h>
#include <gossamer/mcp_call.h>
#include <gossamer/snapshot.h>

struct head;

/* The endpoints that a request's most recent attempts have gone to, identified by their tracker
 * numbers. The functions that pick an endpoint take this, so that a retry can avoid them. */
struct tried {
    uint32_t trackers[TRIED_MAX];
    uint32_t count;
    bool
        limited; /* the last response had the status 429, or the retry has waited for Retry-After */
    /* The last failure may well have been an accident, so an endpoint that was tried is still
     * better than an ejected one. */
    bool may_return;
    /* Some instances of the subset lack `model`, so a random draw might miss those that have it. */
    bool is_narrowed;
    bool is_bound;           /* see tracker_is_out_of_reach() */
    const struct head *head; /* of the request, for its credential; may be NULL */
    /* The model that the request asks for, or NULL. Endpoints that do not serve this model are
     * skipped, as if they had been tried. */
    const struct named_model *model;
};
/* Stands for a model that no instance lists, but that one with an incomplete list may have. */
/* clang-format off */
#define MODEL_UNLISTED { .name = { "", 0 } }
/* clang-format on */
/* Is the endpoint a target that lists its APIs, but not the API of the request for `m`? */
static inline bool
endpoint_lacks_api(const struct endpoint *e, const struct named_model *m)
{
    return m->api && e->origin && e->origin->apis && !(e->origin->apis & m->api);
}
/* May a request for the model `m` go to this endpoint? A request without a model, such as one for a
 * file, may go to any target that speaks its API. A target that lists the model gets it in any API,
 * because it may be a gateway that translates. If the model is unreadable, or m is NULL, the
 * request may go only to a target that serves all models. It may go to any instance, because an
 * instance's list only saves the caller an error, whereas a target's list keeps prompts away from a
 * provider. */
static inline bool
endpoint_serves(const struct endpoint *e, const struct named_model *m)
{
    struct gs_slice rest = e->origin ? e->origin->serves : GS_SLICE_NONE, pattern;

    if (e->serving.models && m && m->name.ptr && m->name.len == 0) /* MODEL_UNLISTED */
        return serving_may_have_more(&e->serving);
    if (e->serving.models && m && m->name.ptr)
        return !serving_is_unread(&e->serving) && serving_has_model(e->serving.models, m->name);
    if (m && endpoint_lacks_api(e, m) && !(rest.len > 0 && m->name.ptr))
        return false;
    if (rest.len == 0 || (m && !m->unreadable && !m->name.ptr))
        return true;
    while (m && m->name.ptr && gs_slice_cut(&rest, '\0', &pattern)) {
        if (serving_matches(m->name, pattern))
            return true;
    }
    return false;
}
static inline bool
tried_has(const struct tried *t, const struct endpoint *e)
{
    if (t->model && !endpoint_serves(e, t->model))
        return true;
    return GS_ANY(i, t->count, t->trackers[i] == e->tracker);
}
