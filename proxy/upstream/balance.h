/* balance.h - how an endpoint is picked, and what the balancer learns from each attempt. */
#pragma once

#include <gossamer/mcp_call.h>
#include <gossamer/limits/requests.h>

#include "proxy/state/local.h"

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
/* Should this request avoid the endpoint now? It may still go there as a trial. */
static inline bool
balance_avoids(const struct worker *w, const struct endpoint *e, const struct tried *request)
{
    const struct tracker *s = worker_tracker(w, e);

    return outlier_is_ejected(s) || tracker_is_out_of_reach(s, request->is_bound) ||
           (atomic_load_explicit(&s->cooling, memory_order_relaxed) &&
            cooling_until_ms(w, e, request) > 0);
}
/* Is the endpoint usable for this request, and not tried yet? */
static inline bool
balance_may_use(const struct worker *w, const struct endpoint *e, const struct tried *request)
{
    return !tried_has(request, e) && !balance_avoids(w, e, request);
}
/* Is the endpoint's ejection time over, so that this request could test it? Only a first attempt
 * may be such a trial. */
static inline bool
balance_is_due(const struct worker *w, const struct endpoint *e, const struct tried *request)
{
    const struct tracker *s = worker_tracker(w, e);
    uint64_t ejection = atomic_load_explicit(&s->ejection, memory_order_relaxed);

    if (ejection == 0 || ejection_until_ms(ejection) > w->loop->now_ms || request->count > 0)
        return false;
    return !tried_has(request, e) && !tracker_is_unreachable(s) &&
           cooling_until_ms(w, e, request) == 0;
}
/* Pick an endpoint of the subset: if possible, one that was not tried and is not ejected. NULL: the
 * subset is empty. trial: set if the endpoint is ejected and this request tests it. */
const struct endpoint *balance_pick(struct worker *w, const struct subset *s,
                                    const struct tried *tried, struct outlier_trial *trial);
/* Returns the better one of two endpoints. Pass them in the order in which they were drawn. */
const struct endpoint *balance_better(struct worker *w, const struct subset *s,
                                      const struct endpoint *first, const struct endpoint *other);
/* Returns `best`, which is the better of two, or an endpoint of its group that is better still
 * because it has fewer requests in flight. */
const struct endpoint *balance_least_busy(struct worker *w, const struct subset *s,
                                          const struct endpoint_group *g, const struct tried *tried,
                                          const struct endpoint *best);
/* When the balancer draws an endpoint, it accepts the draw only with a certain probability. Both
 * functions return such a probability, above 0 and up to 1. The score falls with any recent error,
 * including 4xx responses. The health falls only with failures, and ignores rare ones. */
double balance_score(struct worker *w, const struct subset *s, const struct endpoint *e);
double balance_health(struct worker *w, const struct subset *s, const struct endpoint *e);
/* The two factors of the score. The first covers about 8 attempts. The reliability, from 1/8 to 1,
 * falls if the endpoint has failed more often than the subset's others in about 128 attempts. It is
 * 1 for a provider, because the operator chooses between those. */
double balance_recent_score(struct worker *w, const struct subset *s, const struct endpoint *e);
double balance_reliability(struct worker *w, const struct subset *s, const struct endpoint *e);
/* Returns by what factor the load of `e` counts more than that of `other`, because its calls have
 * proved slower. It is 1 if they are similar or faster, and now and then by chance. */
double balance_slowness(struct worker *w, const struct tracker_evidence *e,
                        const struct tracker_evidence *other);
/* Should `other` take a call of `queued` despite its errors, because a queue forms at `queued`? */
bool balance_relieves(struct worker *w, const struct endpoint *queued,
                      const struct endpoint *other);
/* May `other` get the request instead of `first`? Not if it has more errors: failures are fast, so
 * its lower load must not attract requests. */
bool balance_may_replace(struct worker *w, const struct endpoint *first,
                         const struct endpoint *other);

/* What the balancer learns from an attempt of one of this node's applications. */
enum balance_result {
    BALANCE_SUCCESS,
    BALANCE_CLIENT_ERROR, /* a 4xx response, which the request or the endpoint may have caused */
    BALANCE_FAILURE,
};
enum balance_result balance_result_of(const struct subset *s, const struct endpoint *e,
                                      unsigned status);
void balance_count(struct worker *w, struct endpoint_state *at, enum balance_result result);
/* Records the time to the headers of a successful response. */
void balance_observe(struct worker *w, const struct endpoint *e, uint64_t took_ns);
/* Records the time to an error response or a timeout. That can only raise the endpoint's
 * latency. */
void balance_observe_error(struct worker *w, const struct endpoint *e, uint64_t took_ns);
/* Records an attempt that got no valid response. Calls balance_count() itself. */
void balance_failed(struct worker *w, const struct endpoint *e, uint64_t started_ns);
/* Records that the endpoint has responded without a failure. For a while after that, the node
 * trusts this success more than a report by gossip that the endpoint's node is dead. */
void balance_succeeded(struct worker *w, const struct endpoint *e);

/* The error rates of an endpoint_state, as they are passed to a new process in a take-over. */
struct balance_rates {
    double errors, failures, lasting;
};
/* Returns the highest rates that any worker has for the endpoint, whose tracker is `s`. Call it on
 * the control thread. */
struct balance_rates balance_rates(const struct proxy *p, const struct tracker *s,
                                   const struct endpoint *e, uint64_t now_ms);
void balance_set_rates(struct worker *w, const struct endpoint *e, struct balance_rates rates);

/* Returns the time at which the endpoint became healthy. A process that has just taken over from an
 * older one sees all endpoints as new, so this returns the time that the older process has passed
 * on, if there is one. */
static inline uint64_t
balance_healthy_since_ms(const struct proxy *p, const struct endpoint *e)
{
    return p->ages && p->ages[e->tracker].seen_ms == e->healthy_since_ms
               ? p->ages[e->tracker].real_ms
               : e->healthy_since_ms;
}

/* Further inputs for pick_endpoint() in pick.c. That function is like balance_pick(), but for a
 * subset that has a load-balancing policy. */
struct pick_hints {
    uint64_t key; /* for the consistent hash; 0: none */
    /* On a retry, avoid each group (priority or locality) in which an endpoint was tried. */
    bool other_groups;
};
const struct endpoint *pick_endpoint(struct worker *w, const struct subset *s,
                                     const struct tried *tried, const struct pick_hints *hints,
                                     struct outlier_trial *trial);
/* Call this for a first attempt that could go anywhere, with the endpoint that was picked for it.
 * If the subset is overloaded (judgement.h), all its endpoints take turns instead, and this returns
 * the next one. That may be an ejected one, with or without a trial. They also take turns if most
 * of them limit the rate of this caller's calls. And an ejected endpoint may be returned if
 * `picked` has a queue. Otherwise it returns NULL. */
const struct endpoint *pick_in_turn(struct worker *w, const struct subset *s,
                                    const struct endpoint *picked, const struct tried *tried,
                                    struct outlier_trial *trial);
/* Returns the endpoints that the subset's policy ranks like e, such as those of the same zone, and
 * sets *count. It is 0 if the subset's `endpoints` do not include e. */
const struct endpoint *const *pick_group_of(const struct subset *s, const struct endpoint *e,
                                            uint32_t *count);
/* Has the instance failed so often in a row that it would be ejected, if the limit on ejections or
 * its peers' failures did not keep it in use? */
bool pick_keeps_failing(struct worker *w, const struct subset *s, const struct endpoint *e);
/* Suppose that seven instances of eight have crashed. Only four may be ejected, and the other three
 * look idle, so a request could spend all its attempts on them. So call this for a retry, with the
 * endpoint that was picked. If that one keeps failing, it returns one of the same group that does
 * not. Otherwise, or if there is none, it returns `picked`. */
const struct endpoint *pick_for_retry(struct worker *w, const struct subset *s,
                                      const struct endpoint *picked, const struct tried *tried);
/* Returns the fraction of its weight that an endpoint has now, above 0 and up to 1. It is lower
 * after errors, and while the endpoint warms up. */
double pick_chance(struct worker *w, const struct subset *s, const struct endpoint *e);

/* Picks an endpoint as balance_pick() does, but for the case that some endpoints are ejected or
 * were already tried for this request. It is defined in ejected.c. */
const struct endpoint *ejected_pick(struct worker *w, const struct subset *s,
                                    const struct tried *tried, struct outlier_trial *trial);
/* Returns true if an attempt has failed because the endpoint's node could not be reached, and the
 * subset has a usable endpoint on this node. ejected_pick() then prefers the local endpoint,
 * because it may be this node that is cut off from all others. */
bool ejected_prefers_local(const struct worker *w, const struct subset *s,
                           const struct tried *tried);
/* Does the subset have an endpoint that this request need not avoid? */
bool ejected_has_usable(const struct worker *w, const struct subset *s, const struct tried *tried);
