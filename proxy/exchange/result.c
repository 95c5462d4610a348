/* result.c - records the result of an attempt for its endpoint: latency, failures, ejection. */
#include "proxy/exchange/exchange.h"

static struct slot *
slot_of(const struct exchange *x)
{
    GS_ASSERT(x->root);
    GS_ASSERT(x->attempt.slot);
    return x->attempt.slot;
}

static void
count_ejection(struct exchange *x, enum outlier_fault f)
{
    counter_add(&x->worker->counters.ejections[f], 1);
    proxy_ejections_changed(x->worker->proxy);
}

static void
count_readmission(struct exchange *x)
{
    counter_add(&x->worker->counters.readmissions, 1);
    observe_put(x->worker, x->attempt.endpoint, (struct observation){ .kind = OBSERVED_RECOVERY });
    proxy_ejections_changed(x->worker->proxy);
}

static void
count_fault(struct exchange *x, enum outlier_fault f)
{
    struct attempt *a = &x->attempt;
    struct outlier_context pool = worker_outlier_context(x->worker, x->route.subset);

    if (a->trial.token != 0) {
        if (outlier_trial_failed(&pool, slot_of(x), &a->trial, f))
            count_ejection(x, f);
        else if (!outlier_is_ejected(slot_of(x)))
            count_readmission(x);
        return;
    }
    switch (outlier_fault(&pool, a->endpoint, f)) {
    case OUTLIER_COUNTED:
        break;
    case OUTLIER_EJECTED:
        count_ejection(x, f);
        break;
    case OUTLIER_AT_LIMIT:
        counter_add(&x->worker->counters.ejections_held, 1);
        break;
    }
}

/* Only requests of this node's applications count: other nodes count the failures of theirs. */
static void
record_fault(struct exchange *x, enum outlier_fault f)
{
    struct observation o = { .kind = OBSERVED_FAILURE, .subset = x->route.subset->stat_out };

    if (x->route.inbound)
        return;
    outlier_counts(x->route.subset, slot_of(x), f, o.failures);
    count_fault(x, f);
    observe_put(x->worker, x->attempt.endpoint, o);
}

static void
record_success(struct exchange *x)
{
    struct attempt *a = &x->attempt;

    balance_succeeded(x->worker, a->endpoint);
    if (x->route.inbound)
        return;
    if (a->trial.token == 0 && outlier_success(slot_of(x)))
        observe_put(x->worker, a->endpoint, (struct observation){ .kind = OBSERVED_SUCCESS });
    else if (a->trial.token != 0 &&
             outlier_trial_succeeded(slot_of(x), &a->trial, x->worker->loop->now_ms))
        count_readmission(x);
}

/* A kept connection that ends before a response was probably stale, which is not a failure of the
 * endpoint. An instance that closes every connection looks the same, so only the first one since
 * the last response is forgiven. */
bool
result_forgive_stale(struct exchange *x)
{
    struct endpoint_state *at = worker_endpoint(x->worker, x->attempt.endpoint);
    bool first = !at->stale_forgiven;

    at->stale_forgiven = true;
    return first;
}

/* Servers outside the mesh have no health check, so operators see this instead. An endpoint that
 * takes its host from the request stands for many servers, and is left out. */
static void
record_connection(struct exchange *x, enum reason r)
{
    const struct endpoint *e = x->attempt.endpoint;

    if (e->origin && (e->origin->host.len > 0 || e->addr.family != 0))
        atomic_store_explicit(&slots_evidence(x->root->slots, e->slot)->connect_failure, (uint8_t)r,
                              memory_order_relaxed);
}

static uint64_t
attempt_age_ns(const struct exchange *x)
{
    return x->worker->loop->now_ns - x->attempt.started_ns;
}

/* The instance itself has responded. */
void
result_response(struct exchange *x, unsigned status)
{
    const struct endpoint *e = x->attempt.endpoint;
    struct endpoint_state *at = worker_endpoint(x->worker, e);
    enum outlier_fault fault = outlier_fault_of(x->route.subset, status);
    enum balance_result result = balance_result_of(x->route.subset, e, status);

    if (x->route.egress)
        return;
    at->stale_forgiven = false;
    record_connection(x, REASON_NONE);
    if (result == BALANCE_SUCCESS)
        balance_observe(x->worker, e, attempt_age_ns(x));
    else
        balance_observe_error(x->worker, e, attempt_age_ns(x));
    if (!x->route.inbound)
        balance_count(x->worker, at, result);
    if (fault == OUTLIER_FAULTS)
        record_success(x);
    else
        record_fault(x, fault);
}

/* Does the endpoint wait for the rest of the request, instead of the caller for the endpoint? */
static bool
caller_is_slow(const struct exchange *x)
{
    bool awaits_100 = x->head.expects_100 && x->received == 0 && !x->interim_sent;

    return !x->request_ended && !awaits_100 && x->attempt.upstream &&
           side_room(x->attempt.upstream) > 0;
}

/* The caller has left. That ejects nobody, but the balancer learns how long it has waited. */
void
result_abandoned(struct exchange *x)
{
    if (gs_list_linked(&x->attempt.link) && !caller_is_slow(x) && !slot_is_unreachable(slot_of(x)))
        balance_abandoned(x->worker, x->attempt.endpoint, attempt_age_ns(x));
}

/* No response, or an invalid one. */
void
result_failure(struct exchange *x, enum reason r)
{
    if (x->route.egress)
        return;
    if (slot_is_unreachable(slot_of(x)))
        return; /* a failure of the node or the network, not of the endpoint: see reach.c */
    switch (r) {
    case REASON_LIMIT: /* of this node */
        return;
    case REASON_PEER_REFUSED: /* the other node is starting or stopping */
    case REASON_MISDIRECTED:
        if (x->attempt.trial.token != 0)
            outlier_trial_postponed(slot_of(x), &x->attempt.trial, x->worker->loop->now_ms);
        break;
    case REASON_CONNECT_REFUSED:
    case REASON_CONNECT_TIMEOUT:
    case REASON_DNS:
    case REASON_TLS:
        record_connection(x, r);
        record_fault(x, OUTLIER_LOCAL);
        break;
    case REASON_UPSTREAM_CLOSED:
    case REASON_UPSTREAM_UNREAD:
        record_fault(x, OUTLIER_LOCAL);
        break;
    case REASON_RESPONSE_TIMEOUT:
        if (caller_is_slow(x))
            return;
        balance_observe_error(x->worker, x->attempt.endpoint, attempt_age_ns(x));
        record_fault(x, OUTLIER_LOCAL);
        break;
    default:
        record_fault(x, OUTLIER_GATEWAY);
        break;
    }
    balance_failed(x->worker, x->attempt.endpoint, x->attempt.started_ns);
}
