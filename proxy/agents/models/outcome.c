/* outcome.c - reads from an exchange whether a provider or a policy has seen its request. */
#include "proxy/agents/models/outcome.h"

/* If another node refuses a request by policy, we assume that it does so within this time. */
#define VERDICT_NS 1000000000

bool
outcome_is_abandoned(const struct exchange *x)
{
    enum reason r = x->result.reason;
    /* A server of gRPC works on each message, without waiting for the end of the request. */
    bool is_usable = x->attempt.is_sent_whole || x->head.is_grpc || !head_has_body(&x->head);

    return x->retries.attempts > 0 && is_usable && !x->attempt.is_charged &&
           (r == REASON_CLIENT_LEFT || r == REASON_RESPONSE_TIMEOUT || r == REASON_DRAINING);
}

bool
outcome_is_refused(const struct exchange *x)
{
    return x->result.is_refused_by_node ||
           (x->result.is_own_response && (x->result.status == 401 || x->result.status == 403));
}

bool
outcome_is_undecided(const struct exchange *x)
{
    const struct attempt *a = &x->attempt;
    enum reason r = x->result.reason;
    bool is_by_caller =
        r == REASON_CLIENT_LEFT || r == REASON_DEADLINE || x->result.status / 100 == 4;

    if (x->result.status != 0 && !x->result.is_own_response)
        return false;
    if (a->mesh && a->held_for == WAIT_KEYS)
        return is_by_caller || r == REASON_RESPONSE_TIMEOUT;
    return is_by_caller &&
           (!a->protocol || (a->mesh && x->worker->loop->now_ns - a->started_ns < VERDICT_NS));
}

bool
outcome_was_delivered(const struct exchange *x)
{
    return gs_fsm_is(&x->fsm, X_SENT) && x->attempt.is_sent_whole &&
           x->attempt.held_for != WAIT_KEYS;
}
