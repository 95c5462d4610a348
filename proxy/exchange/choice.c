/* choice.c - chooses the endpoint of an attempt. A session or a sticky client has its own. For any
 * other request the balancer picks one. */
#include "proxy/agents/agents.h"
#include "proxy/exchange/exchange.h"
#include "proxy/exchange/hang.h"
#include "proxy/exchange/request.h"
#include "proxy/pods/pod_path.h"
#include "proxy/telemetry/details.h"

/* A caller leaves a holder only once that has had its chance to learn (silence_on_holder()). */
static uint32_t
suspicion(const void *x, const struct endpoint *e)
{
    uint32_t load = hang_load(x, e);

    return load == SILENCE_PASSED_OVER || !exchange_is_to_holder(x) ? load : 0;
}

/* A timeout is only a suspicion, so it moves no request that belongs to a certain endpoint. A call
 * to a provider has its own order of targets, which failover.c follows. A TCP connection does not
 * show whether its server has room. */
static const struct endpoint *
balance(struct exchange *x, const struct tried *tried)
{
    const struct subset *s = x->route.subset;
    const struct retry_policy *retries = exchange_retries(x);
    bool is_bound = x->affinity.session != 0 || x->affinity.key != 0 || s->is_sticky;
    bool may_steer = !is_bound && !x->failover && !outlier_is_disabled(outlier_policy_of(s));
    struct pick_request request = {
        .tried = tried,
        .key = x->affinity.key,
        .other_groups = retries && retries->other_groups,
        .may_overflow = !s->is_sticky && !x->failover && !x->head.is_connect,
        .suspicion = may_steer ? suspicion : NULL,
        .caller = x,
    };
    struct pick pick = pick_endpoint(BALANCER(x->worker, s), &request);

    x->attempt.trial = pick.trial;
    x->attempt.is_overflow = pick.reason == PICK_OVERFLOW;
    if (pick.reason == PICK_PANIC)
        counter_add(&x->worker->counters.panics, 1);
    return pick.endpoint;
}

static const struct endpoint *
choose_endpoint(struct exchange *x, const struct tried *tried)
{
    const struct subset *s = x->route.subset;
    const struct endpoint *e =
        x->affinity.session ? affinity_endpoint(x->root, s, x->affinity.session) : NULL;
    bool may_go_anywhere = x->affinity.key == 0 && !s->is_sticky && !x->failover;

    if (e || (s->is_sticky && (e = affinity_recall(x))))
        return e;
    if (exchange_is_to_holder(x) && may_go_anywhere && (e = hang_find_holder(x, tried)))
        return e;
    return balance(x, tried);
}

/* A server that the calling pod cannot connect to is not ejected (pod_path_takes_blame()). So if
 * the balancer picks it, we pick again as if it had been tried, which keeps priorities and
 * zones. */
static const struct endpoint *
choose_for_pod(struct exchange *x, struct tried tried)
{
    const struct endpoint *e;

    while ((e = choose_endpoint(x, &tried)) && e->origin) {
        bool may_pick_again =
            x->attempt.trial.token == 0 && tried.count < TRIED_MAX && !tried_has(&tried, e);

        if (!may_pick_again || !pod_path_is_denied(x, e))
            break;
        tried.trackers[tried.count++] = e->tracker;
    }
    return e;
}

struct step_result
attempt_pick(struct exchange *x)
{
    const struct endpoint *e = x->route.only;
    struct tried room;

    GS_ASSERT(x->attempt.trial.token == 0);
    if (x->user)
        request_set_claims(x, NULL);
    agents_before_pick(x);
    x->attempt.is_overflow = false;
    if (!e)
        e = x->route.source.netns != 0 ? choose_for_pod(x, *exchange_tried(x, &room))
                                       : choose_endpoint(x, exchange_tried(x, &room));
    x->worker->places_listener = false; /* agents_before_pick() may have set it */
    return e ? agents_on_pick(x, e) : step_refuse(REASON_NO_ENDPOINT, details_of_subset(x));
}
