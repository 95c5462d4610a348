/* choice.c - chooses the endpoint of an attempt. A session or a sticky client has its own. For any
 * other request the balancer picks one, which the caller may still have a reason to avoid. */
#include "proxy/agents/agents.h"
#include "proxy/exchange/exchange.h"
#include "proxy/exchange/hang.h"
#include "proxy/exchange/request.h"
#include "proxy/exchange/trouble.h"
#include "proxy/pods/pod_path.h"
#include "proxy/telemetry/details.h"

static bool
may_go_anywhere(const struct exchange *x, const struct subset *s)
{
    return x->affinity.key == 0 && !s->is_sticky && !x->failover;
}

static const struct endpoint *
choose_endpoint(struct exchange *x, const struct tried *tried)
{
    const struct subset *s = x->route.subset;
    const struct retry_policy *retries = exchange_retries(x);
    const struct endpoint *e =
        x->affinity.session ? affinity_endpoint(x->root, s, x->affinity.session) : NULL;
    struct pick_hints hints = { x->affinity.key, retries && retries->other_groups };
    const struct endpoint *in_turn;

    if (e || (s->is_sticky && (e = affinity_recall(x))))
        return e;
    if (exchange_is_to_holder(x) && may_go_anywhere(x, s) && (e = hang_find_holder(x, tried)))
        return e;
    e = s->balance ? pick_endpoint(x->worker, s, tried, &hints, &x->attempt.trial)
                   : balance_pick(x->worker, s, tried, &x->attempt.trial);
    if (s->count > 1 && tried->count == 0 && may_go_anywhere(x, s) && trouble_is_judged(x) &&
        (in_turn = pick_in_turn(x->worker, s, e, tried, &x->attempt.trial))) {
        x->attempt.has_turn = true;
        x->attempt.spares_others =
            worker_endpoint(x->worker, in_turn)->evidence->judgement.failing >= JUDGEMENT_BAD;
        return in_turn;
    }
    if (e && tried->count > 0 && x->attempt.trial.token == 0 && may_go_anywhere(x, s))
        e = pick_for_retry(x->worker, s, e, tried);
    return s->count > 1 && hang_load(x, e) > 0 ? hang_steer(x, e, tried) : e;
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
    x->attempt.has_turn = x->attempt.spares_others = false;
    if (!e)
        e = x->route.source.netns != 0 ? choose_for_pod(x, *exchange_tried(x, &room))
                                       : choose_endpoint(x, exchange_tried(x, &room));
    x->worker->places_listener = false; /* agents_before_pick() may have set it */
    return e ? agents_on_pick(x, e) : step_refuse(REASON_NO_ENDPOINT, details_of_subset(x));
}
