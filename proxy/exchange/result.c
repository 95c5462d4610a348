/* result.c - records what an attempt means for its endpoint: in the statistics, for balancing, and
 * for ejection. A fault is a result that counts towards an ejection. Good response headers leave
 * the attempt undecided, because the body can still fail.
 *
 *       no response ─────────────────────▶ result_failure ──▶ fault
 *       headers ─▶ result_response ─ 5xx, API key refused ──▶ fault
 *                     └─ undecided ─▶ result_end ─ body cut off, or an error event ─▶ fault
 *                                         ├─ a failed agent task or tool call ─▶ fault, if other
 *                                         │                               instances succeed at it
 *                                         └────────────────▶ success
 *
 * Only requests of this node's applications can eject an endpoint, because other nodes count their
 * own requests. A caller's slowness is never a fault, and hang.h decides about one that gives
 * up. */
#include <gossamer/limits/http.h>

#include "proxy/exchange/grpc_call.h"
#include "proxy/exchange/exchange.h"

#include "proxy/agents/agents.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/canary.h"
#include "proxy/exchange/connection.h"
#include "proxy/exchange/hang.h"
#include "proxy/exchange/hold.h"
#include "proxy/exchange/result_parts.h"
#include "proxy/exchange/tunnel.h"
#include "proxy/pods/pod_path.h"
#include "proxy/telemetry/overdue.h"

/* ---- for operators ---- */

/* Records whether the connect to a server outside the mesh has worked. Such servers have no health
 * check, so operators see this instead. An endpoint that takes its host from the request stands for
 * many servers, and is left out. */
static void
record_connection(struct exchange *x, enum reason r)
{
    const struct endpoint *e = x->attempt.endpoint;

    if (e->origin && (e->origin->host.len > 0 || e->addr.family != 0))
        atomic_store_explicit(&trackers_evidence(x->root->trackers, e->tracker)->connect_failure,
                              (uint8_t)r, memory_order_relaxed);
}

static void
record_outcome(struct exchange *x, struct endpoint_state *at, enum request_result result)
{
    uint64_t now_ms = x->worker->loop->now_ms;

    if (result != RESULT_SUCCESS) {
        atomic_fetch_add(result == RESULT_CANCELLED ? &at->cancelled : &at->client_errors, 1);
        at->last_status = x->result.status;
        at->fruitless_ms = now_ms;
        return;
    }
    atomic_store_explicit(&at->good_ms, now_ms, memory_order_relaxed);
    if (at->client_errors + at->cancelled > 0)
        at->client_errors = at->cancelled = 0;
}

/* Counts a TCP connection as a success now. It may last for days, and its end reveals nothing about
 * the endpoint. */
static void
record_connected(struct exchange *x, struct endpoint_state *at)
{
    record_outcome(x, at, RESULT_SUCCESS);
    if (!exchange_is_balanced(x))
        return;
    if (x->time.responded_ns != 0) /* with protocol `auto`, the connect is no answer */
        sample_result(x, at->evidence, BALANCE_SUCCESS);
    else
        sample_answer(x, at->evidence);
    result_record_success(x);
}

void
result_tunnel_moved(struct exchange *x)
{
    struct endpoint_state *at = x->attempt.undecided;

    x->attempt.undecided = NULL;
    if (at)
        record_connected(x, at);
}

/* ---- the events of an attempt ---- */

/* Call this when a reused connection has closed before the response. Returns true if that should
 * not count as a failure of the endpoint, because the connection was probably just stale. But an
 * instance that closes every connection looks the same, so this returns true only the first time
 * since the endpoint's last response. */
bool
result_forgive_stale(struct exchange *x)
{
    struct endpoint_state *at = worker_endpoint(x->worker, x->attempt.endpoint);
    bool first = !at->stale_forgiven;

    at->stale_forgiven = true;
    return first;
}

void
result_response(struct exchange *x, unsigned status, enum reason hidden)
{
    const struct endpoint *e = x->attempt.endpoint;
    struct endpoint_state *at = worker_endpoint(x->worker, e);
    enum outlier_fault fault =
        hidden != REASON_NONE ? OUTLIER_GATEWAY : outlier_fault_of(x->route.subset, status);
    enum balance_result result =
        hidden != REASON_NONE ? BALANCE_FAILURE : record_result_of(x->route.subset, e, status);
    bool is_work = agents_is_work(x) && exchange_is_balanced(x);

    if (x->route.egress)
        return;
    if (x->canary)
        canary_on_response(x, status, latency_ns(x));
    x->attempt.status = (uint16_t)status;
    at->stale_forgiven = false;
    if (e->may_be_tls && status / 100 == 2 && !x->tunnel && !at->evidence->speaks_http)
        at->evidence->speaks_http = true;
    record_connection(x, REASON_NONE);
    if (hidden != REASON_NONE)
        at->evidence->hidden_failure = (uint8_t)hidden;
    /* A reverse proxy responds like this for a server that has died. */
    if (status >= 502 && status <= 504 && e->tier != TIER_HEALTHY)
        affinity_on_no_response(x, x->route.subset, e, REASON_UPSTREAM_BROKE);
    /* The holder has judged its provider, so this is no fault. But the holder's score falls,
     * because errors are fast, and would otherwise attract the calls that others can serve. */
    if (status >= 400 && exchange_is_to_holder(x)) {
        sample_result(x, at->evidence,
                      status == 429 || status >= 500 ? BALANCE_FAILURE : BALANCE_CLIENT_ERROR);
        return;
    }
    if (x->attempt.unknown_code != 0 && status >= 400 &&
        agents_share_unknown_error(x, at->evidence)) {
        sample_result(x, at->evidence, BALANCE_FAILURE);
        result_record_fault(x, OUTLIER_GATEWAY);
        return;
    }
    /* Count no fault if the caller may have caused it. Also count none for a target that is a
     * service of the mesh, because failing instances of that service are ejected one by one, and
     * because the service may be refusing only this caller. */
    if (fault != OUTLIER_FAULTS &&
        (x->attempt.caller_erred || x->attempt.is_inner || caller_was_slow(x)))
        return;
    if (is_work && status == 500 && fault == OUTLIER_5XX) {
        /* In the HTTP+JSON binding of A2A, an exception of the agent arrives as 500. */
        result_record_failed_work(x, at);
        return;
    }
    if (result != BALANCE_SUCCESS)
        sample_result(x, at->evidence, result);
    if (fault != OUTLIER_FAULTS) {
        result_record_fault(x, fault);
        return;
    }
    /* For a while, the node trusts this more than a report that the endpoint's node is dead. */
    atomic_store_explicit(&worker_tracker(x->worker, e)->succeeded_ms, x->worker->loop->now_ms,
                          memory_order_relaxed);
    /* For a TCP connection, a successful connect counts as a success of the endpoint. That does not
     * hold with protocol `auto`, because the endpoint may be an HTTP server that accepts
     * connections but fails its requests. */
    if (x->tunnel && e->protocol != WORKLOAD_AUTO)
        record_connected(x, at);
    else
        x->attempt.undecided = at;
}

/* The instance has not seen the request, so this is neither a fault nor a success. Only its score
 * falls, because the policy of another instance may admit the caller. */
void
result_refused(struct exchange *x)
{
    const struct endpoint *e = x->attempt.endpoint;

    if (x->canary) {
        canary_on_response(x, 0, 0);
        canary_ignore(x);
    }
    sample_result(x, worker_endpoint(x->worker, e)->evidence, BALANCE_CLIENT_ERROR);
}

/* Records the gRPC error that the response's trailers report. Returns true if it is a fault of the
 * endpoint, or would be one if the caller's deadline had not passed. */
static bool
decide_by_trailers(struct exchange *x, struct endpoint_state *at, unsigned status)
{
    struct subject to;
    enum outlier_fault fault;

    if (x->attempt.grpc != REASON_NONE || !exchange_is_balanced(x) || exchange_is_to_holder(x) ||
        !find_subject(x, &to))
        return false;
    fault = outlier_fault_of(to.subset, status);
    if (fault != OUTLIER_FAULTS && grpc_call_is_overdue(x))
        return true;
    sample_result(x, at->evidence, record_result_of(to.subset, to.endpoint, status));
    if (fault != OUTLIER_FAULTS)
        result_record_fault(x, fault);
    return fault != OUTLIER_FAULTS;
}

/* Records that the endpoint has answered after took_ns, so that it does not hang. */
static inline void
record_answer(struct exchange *x, struct tracker_evidence *evidence, uint64_t took_ns)
{
    uint64_t now_ms = x->worker->loop->now_ms;

    /* All workers share the evidence, so they write to it at most once in a millisecond. */
    if (evidence->answered_ms < now_ms)
        evidence->answered_ms = now_ms;
    if (exchange_is_balanced(x) && silence_is_possible(evidence, now_ms) &&
        !agents_call_provider(x))
        silence_on_content(&x->worker->proxy->silences, hang_key(x, evidence), took_ns / 1000000,
                           now_ms);
}

void
result_on_content(struct exchange *x)
{
    if (x->time.content_ns != 0 || !x->attempt.undecided || agents_is_work(x))
        return;
    x->time.content_ns = x->worker->loop->now_ns;
    record_answer(x, x->attempt.undecided->evidence, waited_ns(x, x->time.content_ns));
}

/* Has the caller got all that it wanted? A stream that only listens has no such end. */
static bool
is_complete(const struct exchange *x, enum reason r)
{
    if (x->result.is_event_stream && x->head.idempotent)
        return false;
    return r == REASON_NONE ||
           (r == REASON_CLIENT_LEFT && x->result.is_event_stream && !has_given_up(x));
}

/* Decides between success and fault when a response with good headers has ended. A broken upgraded
 * connection is no fault, because its end reveals nothing about the endpoint. */
static void
decide(struct exchange *x, struct endpoint_state *at, enum reason r)
{
    enum request_result result = result_classify(x->result.status, r);
    bool is_tunnel = x->result.status == 101;
    bool is_broken = r == REASON_UPSTREAM_CUT || r == REASON_RESPONSE_TIMEOUT;
    unsigned grpc = r != REASON_NONE ? reason_grpc_equivalent(r) : 0;

    if (r == REASON_DEADLINE || result == RESULT_REFUSED || result == RESULT_CHALLENGED ||
        (grpc > 0 && decide_by_trailers(x, at, grpc)))
        return;
    if (r == REASON_STREAM_ERROR || (is_broken && !is_tunnel)) {
        bool is_callers = x->attempt.unknown_code != 0
                              ? !agents_share_unknown_error(x, at->evidence)
                              : x->attempt.caller_erred;

        if (!exchange_is_balanced(x) || tracker_is_unreachable(x->attempt.tracker) || is_callers ||
            (is_broken && caller_was_slow(x)) ||
            (r == REASON_RESPONSE_TIMEOUT && hang_is_at_shared_target(x)))
            return;
        if (exchange_is_to_holder(x)) { /* as in result_response() */
            sample_result(x, at->evidence, BALANCE_FAILURE);
            return;
        }
        if (r == REASON_UPSTREAM_CUT && agents_is_work(x) &&
            agents_method(x)->protocol != PROTOCOL_MCP) {
            result_record_failed_work(x,
                                      at); /* the SDK for A2A 0.3 cuts its stream at an exception */
            return;
        }
        if (r == REASON_STREAM_ERROR)
            at->evidence->hidden_failure = (uint8_t)r;
        sample_result(x, at->evidence, BALANCE_FAILURE);
        result_record_fault(x, is_broken ? OUTLIER_LOCAL : OUTLIER_GATEWAY);
        return;
    }
    if (result != RESULT_FAILURE)
        record_outcome(x, at, result);
    if (awaits_answer(x))
        return;
    if (!x->result.is_event_stream || agents_is_work(x)) /* otherwise see result_on_content() */
        record_answer(x, at->evidence, latency_ns(x));
    if (!exchange_is_balanced(x) || !result_decide_by_verdict(x, at, r))
        return;
    if (x->result.status < 400 && grpc == 0) {
        if (is_complete(x, r) && !(x->time.content_ns != 0 && caller_was_slow(x)))
            sample_answer(x, at->evidence);
        else if (r == REASON_NONE)
            sample_stream_end(x, at->evidence);
        else if (r == REASON_CLIENT_LEFT && hang_may_be_stall(x) && has_given_up(x))
            sample_result(x, at->evidence, BALANCE_CLIENT_ERROR);
        else
            sample_result(x, at->evidence, BALANCE_SUCCESS);
        if ((x->llm || x->failover || x->attempt.has_key) &&
            at->evidence->hidden_failure != REASON_NONE)
            at->evidence->hidden_failure = REASON_NONE;
        if (x->failover && at->evidence->unknown_error != 0)
            at->evidence->unknown_error = 0;
    }
    result_record_success(x);
}

void
result_end(struct exchange *x, enum reason r)
{
    struct attempt *a = &x->attempt;
    uint64_t now_ns = x->worker->loop->now_ns;
    struct subject to;

    overdue_on_attempt_end(x, r);
    if (x->canary)
        result_judge_answer(x, r);
    if (exchange_is_to_holder(x) && a->tracker && find_subject(x, &to))
        hang_on_holder_end(x, to.endpoint, r, a->undecided && !awaits_answer(x));
    if (a->undecided && !x->tunnel)
        decide(x, a->undecided, r);
    a->undecided = NULL;
    if (x->tunnel)
        tunnel_close(x, r);
    if (!a->cell)
        return;
    r = agents_reason(x, r);
    result_count_http(a->cell, x, r, false);
    if (r != REASON_DETECTED) /* as in exchange_done() */
        (void)stat_cell_response(a->cell, result_counted_status(x, r), r,
                                 ((x->time.answered_ns ?: now_ns) - a->started_ns) / 1000,
                                 (now_ns - a->started_ns) / 1000);
    stat_active(a->cell, -1);
    a->cell = NULL;
}

static void
record_timeout(struct exchange *x, const struct subject *to, bool is_overdue)
{
    struct attempt *a = &x->attempt;
    struct worker *w = x->worker;
    uint64_t took_ns = waited_ns(x, w->loop->now_ns);
    enum hang_verdict verdict = hang_on_timeout(x, to->subset, to->endpoint, took_ns);

    sample_loss(x, worker_endpoint(w, to->endpoint)->evidence,
                verdict >= HANG_SHARED ? BALANCE_FAILURE : BALANCE_UNKNOWN, is_overdue);
    affinity_on_no_response(x, to->subset, to->endpoint, REASON_CLIENT_LEFT);
    if (verdict == HANG_LIKELY) {
        result_blame_endpoint(x, OUTLIER_LOCAL, w->loop->now_ms - took_ns / 1000000);
    } else if (verdict != HANG_NONE && a->trial.token != 0) {
        /* Otherwise the very next call would test the endpoint again. */
        outlier_trial_postponed(a->tracker, &a->trial,
                                w->loop->now_ms + outlier_policy_of(to->subset)->base_ms);
    }
}

void
result_abandoned(struct exchange *x)
{
    struct attempt *a = &x->attempt;
    bool awaits_headers = gs_list_linked(&a->link);
    bool awaits_rest = a->undecided && exchange_is_balanced(x) && !x->response_ended;
    bool is_overdue, may_hang;
    struct subject to;

    if ((!awaits_headers && !awaits_rest) || body_waits_for_caller(x) ||
        tracker_is_unreachable(a->tracker))
        return;
    may_hang = (awaits_headers || awaits_answer(x)) && !agents_await_slot(x);
    if (may_hang && awaits_headers)
        record_outcome(x, worker_endpoint(x->worker, a->endpoint), RESULT_CANCELLED);
    if (!find_subject(x, &to))
        return;
    is_overdue = (!x->result.is_event_stream || has_given_up(x)) &&
                 sample_was_given_up(x, worker_endpoint(x->worker, to.endpoint)->evidence);
    /* A hard prompt can keep a provider silent, so that never affects other callers. failover.c
     * records it for this one. */
    if (!may_hang || agents_call_provider(x) || a->waiter.ticket ||
        hold_may_cause(x, REASON_RESPONSE_TIMEOUT))
        sample_loss(x, worker_endpoint(x->worker, to.endpoint)->evidence, BALANCE_UNKNOWN,
                    is_overdue);
    else if (hang_is_at_shared_target(x))
        hang_on_shared_timeout(x, to.endpoint, REASON_CLIENT_LEFT);
    else
        record_timeout(x, &to, is_overdue);
}

static bool
is_timeout_a_fault(struct exchange *x)
{
    struct subject to;

    if (exchange_is_to_holder(x)) /* it waits for its provider, and PINGs test its node */
        return false;
    return x->failover || !find_subject(x, &to) ||
           hang_on_own_timeout(x, to.endpoint, latency_ns(x)) || x->attempt.trial.token != 0;
}

void
result_failure(struct exchange *x, enum reason r)
{
    struct attempt *a = &x->attempt;
    enum outlier_fault fault = OUTLIER_LOCAL;      /* OUTLIER_FAULTS: none */
    bool has_connected = true, is_callers = false; /* the request may be the cause */

    if (x->canary)
        result_judge(x, 0, r);
    /* An unreachable endpoint is a failure of its node or of the network, which reach.c handles. */
    if (x->route.egress || tracker_is_unreachable(a->tracker) || connection_may_lack_http2(x, r))
        return;
    switch (r) {
    case REASON_LIMIT: /* a limit of this node, so the endpoint is not to blame */
        return;
    /* An instance that is full is not broken. But its score falls, as after a 4xx response, so that
     * a node whose bids are too good to be true does not keep winning. */
    case REASON_NO_SLOT:
        sample_result(x, worker_endpoint(x->worker, a->endpoint)->evidence, BALANCE_CLIENT_ERROR);
        return;
    case REASON_PEER_REFUSED: /* the other node is starting, stopping or short of memory */
    case REASON_MISDIRECTED:
        if (a->trial.token != 0)
            outlier_trial_postponed(a->tracker, &a->trial,
                                    x->worker->loop->now_ms + OUTLIER_RETRY_MS);
        fault = OUTLIER_FAULTS;
        break;
    case REASON_CONNECT_REFUSED:
    case REASON_CONNECT_TIMEOUT:
    case REASON_DNS:
        record_connection(x, r);
        if (r != REASON_DNS && pod_path_takes_blame(x))
            return;
        has_connected = false;
        break;
    case REASON_TLS:
    case REASON_UPSTREAM_NOT_HTTP2:
        record_connection(x, r);
        break;
    case REASON_UPSTREAM_CLOSED:
    case REASON_UPSTREAM_UNREAD:
    case REASON_UPSTREAM_RESET:
        if (caller_was_slow(x))
            return;
        is_callers = x->head.count > HEAD_FIELDS_USUAL;
        break;
    case REASON_RESPONSE_TIMEOUT:
        if (body_waits_for_caller(x) || a->waiter.ticket)
            return;
        if (hang_is_at_shared_target(x)) {
            hang_on_shared_timeout(x, a->endpoint, r);
            return;
        }
        is_callers = !is_timeout_a_fault(x);
        break;
    default:
        fault = OUTLIER_GATEWAY;
        break;
    }
    is_callers |= has_connected && asks_http2_for_upgrade(x, a->endpoint);
    sample_loss(x, worker_endpoint(x->worker, a->endpoint)->evidence,
                is_callers ? BALANCE_CLIENT_ERROR : BALANCE_FAILURE, r == REASON_RESPONSE_TIMEOUT);
    if (r == REASON_RESPONSE_TIMEOUT || !has_connected)
        hang_on_lost_wait(x, a->endpoint, latency_ns(x));
    if (!has_connected)
        result_blame_endpoint(x, fault, x->worker->loop->now_ms);
    else if (fault != OUTLIER_FAULTS && !is_callers)
        result_record_fault(x, fault);
    affinity_on_no_response(x, x->root ? x->route.subset : NULL, a->endpoint, r);
}
