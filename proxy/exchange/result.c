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
#include "proxy/exchange/holder.h"
#include "proxy/exchange/trouble.h"
#include "proxy/exchange/tunnel.h"
#include "proxy/pods/pod_path.h"
#include "proxy/telemetry/breakdown.h"
#include "proxy/telemetry/overdue.h"
#include "proxy/upstream/latency.h"

/* How long shows_success() remembers a failed task. That is longer than any ejection. */
#define WORK_FAILED_MS (OUTLIER_MAX_MS + 60000)
/* If a caller keeps an endpoint waiting this long, the endpoint may give up on the request, so a
 * failure may be the caller's fault. */
#define SLOW_CALLER_MS 1000
#define GAVE_UP_MS 1000 /* a caller that leaves a stream after this much silence has given up */

/* The endpoint that a result applies to. The pointers are valid until the end of the event. */
struct subject {
    const struct subset *subset;
    const struct endpoint *endpoint;
};

/* Finds the attempt's subset and endpoint. A response outlives the exchange's snapshot, so they may
 * have to be looked up in the current one. Returns false if the endpoint is gone. */
static bool
find_subject(const struct exchange *x, struct subject *out)
{
    const struct service *s = snapshot_service(x->worker->root, x->service_id);

    *out = (struct subject){ x->root ? x->route.subset : NULL, x->attempt.endpoint };
    if (x->root && out->endpoint)
        return true;
    for (uint32_t i = 0; s && i < s->subset_count; i++) {
        if (s->subsets[i].stat_out == x->attempt.subset_stat)
            out->subset = &s->subsets[i];
    }
    for (uint32_t i = 0; out->subset && i < out->subset->count; i++) {
        if (worker_tracker(x->worker, out->subset->endpoints[i]) == x->attempt.tracker)
            out->endpoint = out->subset->endpoints[i];
    }
    return out->subset && out->endpoint;
}

static uint64_t
attempt_age_ns(const struct exchange *x)
{
    return x->worker->loop->now_ns - x->attempt.started_ns;
}

/* ---- delays that the caller has caused ---- */

/* The time of an upload depends on the client, so it is not part of the endpoint's latency. */
static uint64_t
waited_ns(const struct exchange *x, uint64_t until_ns)
{
    uint64_t sent_ns = attempt_uploaded_ns(x);

    return until_ns - (sent_ns > x->attempt.started_ns && sent_ns <= until_ns
                           ? sent_ns
                           : x->attempt.started_ns);
}

static uint64_t
latency_ns(const struct exchange *x)
{
    return waited_ns(x, x->time.answered_ns ?: x->worker->loop->now_ns);
}

/* Returns true if the caller has kept the attempt waiting. A timeout, or an endpoint that gives up,
 * may then be the caller's fault. */
static bool
caller_was_slow(const struct exchange *x)
{
    uint64_t now_ms = x->worker->loop->now_ms, age_ms = attempt_age_ns(x) / 1000000;
    uint64_t blocked_ms =
        x->time.blocked_ms + (x->time.blocked_since_ms ? now_ms - x->time.blocked_since_ms : 0);

    if (blocked_ms >= SLOW_CALLER_MS || (blocked_ms > 0 && blocked_ms >= age_ms / 2))
        return true;
    return body_waits_for_caller(x) && age_ms >= SLOW_CALLER_MS;
}

/* ---- ejection ---- */

static void
count_ejection(struct exchange *x, enum outlier_fault f)
{
    counter_add(&x->worker->counters.ejections[f], 1);
    proxy_ejections_changed(x->worker->proxy);
}

static void
observe(struct exchange *x, struct observation o)
{
    struct subject to;

    if (find_subject(x, &to))
        observe_put(x->worker, to.endpoint, o);
}

static void
count_readmission(struct exchange *x)
{
    counter_add(&x->worker->counters.readmissions, 1);
    observe(x, (struct observation){ .kind = OBSERVED_RECOVERY });
    proxy_ejections_changed(x->worker->proxy);
}

static void
count_fault(struct exchange *x, const struct subject *to, enum outlier_fault f)
{
    struct attempt *a = &x->attempt;
    struct outlier_context pool = worker_outlier_context(x->worker, to->subset);

    if (a->trial.token != 0) {
        if (outlier_trial_failed(&pool, a->tracker, &a->trial, f))
            count_ejection(x, f);
        else if (!outlier_is_ejected(a->tracker))
            count_readmission(x);
        return;
    }
    switch (outlier_fault(&pool, to->endpoint, f)) {
    case OUTLIER_COUNTED:
        break;
    case OUTLIER_EJECTED:
        count_ejection(x, f);
        break;
    case OUTLIER_AT_LIMIT:
        counter_add(&x->worker->counters.ejections_held, 1);
        break;
    case OUTLIER_WITHHELD:
        counter_add(&x->worker->counters.ejections_withheld, 1);
        break;
    }
}

static void
review_ejections(struct exchange *x, const struct subset *s)
{
    struct outlier_context pool = worker_outlier_context(x->worker, s);
    uint32_t ended = outlier_review(&pool);

    if (ended == 0)
        return;
    counter_add(&x->worker->counters.ejections_withheld, ended);
    proxy_ejections_changed(x->worker->proxy);
}

/* Has the attempt asked an HTTP/2 endpoint for an upgrade? That needs HTTP/1.1, which the endpoint
 * does not have to speak, so a failure is not its fault. */
static bool
asks_http2_for_upgrade(const struct exchange *x, const struct endpoint *e)
{
    return x->head.upgrade.len > 0 && x->attempt.waiter.options.protocol == &upstream_http1 &&
           (e->protocol == WORKLOAD_HTTP2 || e->protocol == WORKLOAD_GRPC);
}

/* Other nodes ignore the fault if the endpoint has answered them after since_ms. */
static void
blame_endpoint(struct exchange *x, enum outlier_fault f, uint64_t since_ms)
{
    struct observation o = { .kind = OBSERVED_FAILURE,
                             .at_ms = (int64_t)since_ms,
                             .subset = x->attempt.subset_stat };
    struct subject to;

    if (!exchange_is_balanced(x) || !find_subject(x, &to))
        return;
    outlier_counts(to.subset, x->attempt.tracker, f, o.failures);
    trouble_add_result(x, worker_endpoint(x->worker, to.endpoint)->evidence, true);
    if (x->retries.attempts > 1)
        trouble_on_retry_failed(x, to.subset);
    count_fault(x, &to, f);
    review_ejections(x, to.subset);
    observe_put(x->worker, to.endpoint, o);
}

/* Counts a fault against an endpoint that has accepted the connection, unless the attempt has asked
 * an HTTP/2 endpoint for an upgrade. */
static void
record_fault(struct exchange *x, enum outlier_fault f)
{
    struct subject to;

    if (find_subject(x, &to) && !asks_http2_for_upgrade(x, to.endpoint))
        blame_endpoint(x, f, x->worker->loop->now_ms);
}

static void
record_success(struct exchange *x, struct endpoint_state *at)
{
    struct attempt *a = &x->attempt;
    struct subject to;

    trouble_add_result(x, at->evidence, false);
    if (x->retries.repeats > 0 && x->result.status < 400 && find_subject(x, &to))
        trouble_refund(x, to.subset);
    if (a->trial.token == 0 && outlier_success(a->tracker))
        observe(x, (struct observation){ .kind = OBSERVED_SUCCESS });
    else if (a->trial.token != 0 &&
             outlier_trial_succeeded(a->tracker, &a->trial, x->worker->loop->now_ms))
        count_readmission(x);
}

/* Does the caller have the headers of a response, but still wait for the answer in it? A framework
 * sends the headers of a stream before the application has done anything. */
static inline bool
awaits_answer(const struct exchange *x)
{
    if (!x->result.is_event_stream || x->head.idempotent || x->response_ended)
        return false;
    if (agents_is_work(x))
        return x->time.answered_ns == 0;
    return x->result.sent == 0 || (x->time.content_ns == 0 && agents_model_is_busy(x));
}

/* A trial is a request that tests an ejected endpoint. Returns how long its response must go on
 * without an error before the trial counts as a success. That is at most half of the ejection time,
 * because after the whole time, another trial replaces this one. */
uint64_t
result_trial_limit_ms(const struct exchange *x)
{
    uint64_t half_ms = outlier_policy_of(x->route.subset)->base_ms / 2 + 1;

    return half_ms < OUTLIER_TRIAL_MS ? half_ms : OUTLIER_TRIAL_MS;
}

void
result_trial_lasts(struct exchange *x)
{
    struct attempt *a = &x->attempt;

    if (!a->undecided || a->trial.token == 0)
        return;
    if (x->tunnel) /* no bytes have passed yet, so the trial proves nothing */
        outlier_trial_cancelled(a->tracker, &a->trial);
    else if (x->result.reason != REASON_NONE || agents_is_work(x))
        return; /* for a task or a tool call, only the result of that work can end the trial */
    else if (awaits_answer(x))
        gs_loop_arm(x->worker->loop, &a->timer, OUTLIER_TRIAL_MS);
    else
        record_success(x, a->undecided);
}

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
    balance_count(x->worker, at, BALANCE_SUCCESS);
    record_success(x, at);
}

void
result_tunnel_moved(struct exchange *x)
{
    struct endpoint_state *at = x->attempt.undecided;

    x->attempt.undecided = NULL;
    if (at)
        record_connected(x, at);
}

/* ---- tasks and tools ---- */

/* Records a failed task or tool call. It counts towards an ejection only if other instances succeed
 * at the same work. If the request was a trial, which tests an ejected instance, the failure always
 * counts, because the instance was already compared with the others before its ejection. In every
 * case the balancer sends the instance less traffic, because failures are fast and would otherwise
 * attract requests. */
static void
record_failed_work(struct exchange *x, struct endpoint_state *at)
{
    unsigned blamed = agents_compare_instances(x, true, at->evidence->work_successes);

    at->evidence->work_failed_ms = x->worker->loop->now_ms;
    balance_count(x->worker, at, blamed > 0 ? BALANCE_FAILURE : BALANCE_CLIENT_ERROR);
    for (blamed = x->attempt.trial.token != 0 ? 1 : blamed; blamed > 0; blamed--)
        record_fault(x, OUTLIER_5XX);
}

/* Returns true if this good response shows that the instance works. An agent that fails every task
 * still responds well to requests for its agent card and to polls for a task's status, and a client
 * may send ten of those for each task. So after a failed task, such requests no longer count as
 * successes. Requests that have nothing to do with tasks still count; otherwise, after one forged
 * task, no success could clear the instance's errors. For a trial, which tests an ejected instance,
 * it is enough that the task has started, because the trial cannot wait for later polls. */
static bool
shows_success(struct exchange *x, const struct endpoint_state *at, enum call_verdict v)
{
    const struct attempt *a = &x->attempt;
    const struct method *m = agents_method(x);
    uint64_t failed_ms;
    bool is_unrelated = m ? m->kind == METHOD_READ : !x->head.has_mcp_session;

    if (is_unrelated || v == VERDICT_SUCCESS || (v == VERDICT_STARTED && a->trial.token != 0))
        return true;
    if (at->error_rate == 0 && a->tracker->faults == 0 && a->trial.token == 0)
        return true; /* the instance has no errors that a success would clear */
    failed_ms = at->evidence->work_failed_ms;
    return failed_ms == 0 || failed_ms + WORK_FAILED_MS < x->worker->loop->now_ms;
}

/* Records how a task or tool call has ended. Returns true if the attempt counts as a success. */
static bool
decide_by_verdict(struct exchange *x, struct endpoint_state *at, enum reason r)
{
    enum call_verdict v = x->call ? x->call->verdict : VERDICT_NONE;
    struct subject to;

    if (agents_is_work(x) && find_subject(x, &to)) {
        if (x->time.answered_ns != 0 && (v == VERDICT_SUCCESS || v == VERDICT_STARTED))
            balance_observe(x->worker, to.endpoint, agents_latency_ns(x, latency_ns(x)));
        else
            balance_observe_error(x->worker, to.endpoint, latency_ns(x));
    }
    if (v == VERDICT_FAILURE)
        record_failed_work(x, at);
    else if (v == VERDICT_MISTAKE)
        balance_count(x->worker, at, BALANCE_CLIENT_ERROR);
    else if (v == VERDICT_SUCCESS)
        (void)agents_compare_instances(x, false, ++at->evidence->work_successes);
    return v < VERDICT_MISTAKE && r != REASON_TASK_UNKNOWN && shows_success(x, at, v);
}

/* ---- counters ---- */

static void
count_first_attempt(struct exchange *x, bool failed)
{
    if (x->retries.first_counted)
        return;
    x->retries.first_counted = true;
    stat_add(&x->cell->first_attempts, 1);
    if (failed)
        stat_add(&x->cell->first_failed, 1);
}

/* From now on, counts the request in the counters that have this key. A retry may go to another
 * version or provider, and the request counts for that of its last attempt. */
static void
use_cell(struct exchange *x, const struct stat_key *key)
{
    struct stat_cell *c = stat_table_get(x->worker->stats, x->stat, key);

    if (!c)
        return;
    stat_active(c, 1);
    if (x->cell && x->retries.attempts > 1)
        count_first_attempt(x, true);
    if (x->cell)
        stat_active(x->cell, -1);
    x->cell = c;
    if (!x->route.rule || x->route.rule->backend_count <= 1)
        return;
    atomic_store_explicit(&c->is_weighted, true, memory_order_relaxed);
    if (x->retries.attempts == 1 && x->route.backend->weight < x->route.rule->weight_total)
        stat_add(&c->random, 1);
}

static void
count_http(struct stat_cell *c, const struct exchange *x, enum reason r, bool retries_used)
{
    union stat_outcome o = { .bits = 0 };

    if (x->head.is_connect) /* tunnel.c counts the bytes of a TCP connection as they pass */
        return;
    /* If the attempt got no response, count the status that belongs to the failure's reason. A
     * remote instance's node would have responded with that status, so local and remote failures
     * count alike. */
    o.status = (x->result.status > 0 ? x->result.status : reason_info(r)->status) & 1023;
    o.reason = r & 255;
    o.is_grpc = x->head.is_grpc;
    o.retries_used = retries_used;
    stat_cell_outcome(c, o);
    stat_add(&c->bytes[STAT_RECEIVED], x->result.received);
    stat_add(&c->bytes[STAT_SENT], x->result.sent);
}

static struct stat_key
key_of(const struct exchange *x, const struct stat_callee *callee)
{
    if (x->counts_for_node)
        return (struct stat_key){ worker_caller(x->worker, 0)->name, NULL, callee };
    return (struct stat_key){ x->caller, x->caller_version, callee };
}

void
result_use_cell(struct exchange *x)
{
    const struct stat_key key = key_of(x, NULL);

    use_cell(x, &key);
}

void
result_ignore(struct exchange *x)
{
    if (x->cell)
        stat_active(x->cell, -1);
    stat_table_use(x->worker->stats, x->stat, -1);
    x->cell = NULL;
    x->stat = NO_ID;
    x->result.is_expected = true;
}

/* Has a caller that leaves a stream given up? SDKs also close a stream as soon as they have its
 * answer, but then they do so right after an event. */
static bool
has_given_up(const struct exchange *x)
{
    return x->result.sent == 0 || agents_model_is_busy(x) ||
           x->worker->loop->now_ms - x->time.moved_ms >= GAVE_UP_MS;
}

/* The status by which a request is counted. A stream gets its 200 long before its answer, so a
 * caller that gives up in between is counted as if it had no response. */
static unsigned
counted_status(const struct exchange *x, enum reason r)
{
    if (r == REASON_CLIENT_LEFT && x->result.is_event_stream && has_given_up(x))
        return 0;
    return agents_status(x, r);
}

/* The reason by which a request is counted. If the instance's node has refused the request, this
 * node has only passed its response on. */
static enum reason
counted_reason(const struct exchange *x)
{
    bool is_from_node = x->result.details && x->result.reason == REASON_NONE;

    return is_from_node ? x->attempt.node_reason : x->result.reason;
}

void
result_count(struct exchange *x)
{
    struct worker *w = x->worker;
    uint64_t total_us = (w->loop->now_ns - x->time.started_ns) / 1000;
    enum reason r = counted_reason(x);
    unsigned status = counted_status(x, r);
    uint64_t latency_us =
        x->time.answered_ns ? (x->time.answered_ns - x->time.started_ns) / 1000 : total_us;
    enum request_result result;

    if (x->token_cell)
        holder_use_token_cell(x, NULL);
    if (!x->cell)
        result_use_cell(x);
    if (!x->cell) {
        if (x->result.reason != REASON_NONE && x->result.reason != REASON_DETECTED)
            counter_add(&w->counters.refused[x->result.reason], 1);
        return;
    }
    result = stat_cell_response(x->cell, status, r, latency_us, total_us);
    if ((x->call || x->rule_name || x->head.is_grpc) && !x->route.inbound)
        breakdown_count(x, result, status > 0 ? latency_us : total_us);
    count_first_attempt(x, result == RESULT_FAILURE);
    if (x->result.score != NO_SCORE)
        result_count_score(x->cell, x->result.score);
    if (x->retries.used_up) /* this is counted in addition to x->result.reason */
        stat_add(&x->cell->reasons[REASON_RETRIES_USED], 1);
    count_http(x->cell, x, r, x->retries.used_up);
    stat_active(x->cell, -1);
    stat_table_use(w->stats, x->stat, -1);
}

static bool
is_unrelated_to_version(enum reason r)
{
    return reason_is_refusal(r) || r == REASON_DRAINING || r == REASON_MOVED ||
           r == REASON_PEER_REFUSED || r == REASON_MISDIRECTED || r == REASON_DETECTED ||
           r == REASON_OWN_FAULT || r == REASON_TASK_UNKNOWN;
}

static bool
is_caused_by_caller(const struct exchange *x, enum request_result result)
{
    return result == RESULT_CANCELLED ? body_waits_for_caller(x)
                                      : result == RESULT_FAILURE && caller_was_slow(x);
}

/* Reports the result to the canary rollout, which compares the canary with the stable version. A
 * failure that this node, another node or the caller has caused is not held against either
 * version. */
static void
judge(struct exchange *x, unsigned status, enum reason r)
{
    enum request_result result = result_classify(status, r);
    bool is_dropped =
        r == REASON_UPSTREAM_CLOSED || r == REASON_UPSTREAM_UNREAD || r == REASON_UPSTREAM_RESET;

    if (is_unrelated_to_version(r) || agents_await_slot(x) ||
        (is_dropped && x->head.count > HEAD_FIELDS_USUAL) || is_caused_by_caller(x, result))
        canary_ignore(x);
    else
        canary_end(x, result);
}

/* Reports an answer to the rollout. An agent's task counts as one request, however often the client
 * polls it, and its latency is the time since the message that started it was sent. */
static void
judge_answer(struct exchange *x, enum reason r)
{
    if (agents_is_work(x) && x->call->task != 0)
        canary_name(x, x->call->task);
    if (x->call && !agents_is_work(x) && x->call->task != 0)
        canary_on_latency(x, x->call->work_ms * UINT64_C(1000000));
    else if (x->time.answered_ns != x->time.responded_ns)
        canary_on_latency(x, latency_ns(x));
    judge(x, agents_status(x, r), r);
}

/* ---- the events of an attempt ---- */

void
result_begin(struct exchange *x)
{
    struct attempt *a = &x->attempt;
    const struct endpoint *e = a->endpoint;
    const struct stat_key key = key_of(x, e->callee);

    GS_ASSERT(!a->cell);
    use_cell(x, &key);
    if (x->route.rule && x->route.rule->rollout && !x->route.is_unjudged)
        canary_begin(x);
    a->subset_stat = x->route.subset->stat_out;
    if (exchange_is_at_holder(x))
        holder_use_token_cell(x, stat_table_get(x->worker->stats, a->subset_stat, &key));
    if (e->origin)
        a->cell = stat_table_get(x->worker->stats, e->origin->stat, &key);
    else if (e->local && !x->route.inbound)
        /* Count an attempt at a local instance as an inbound request of the subset. If the request
         * came from another node, it is already counted there, so its attempt needs no counters. */
        a->cell = stat_table_get(x->worker->stats, x->route.subset->stat_in, &key);
    if (a->cell)
        stat_active(a->cell, 1);
}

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
        hidden != REASON_NONE ? BALANCE_FAILURE : balance_result_of(x->route.subset, e, status);
    bool is_work = agents_is_work(x) && exchange_is_balanced(x);

    if (x->route.egress)
        return;
    if (x->canary)
        canary_on_response(x, status, latency_ns(x));
    at->stale_forgiven = false;
    if (e->may_be_tls && status / 100 == 2 && !x->tunnel && !at->evidence->speaks_http)
        at->evidence->speaks_http = true;
    record_connection(x, REASON_NONE);
    if (result != BALANCE_SUCCESS)
        balance_observe_error(x->worker, e, latency_ns(x));
    else if (!is_work)
        /* An agent task or tool call is left out here. Its latency lasts until its answer, which
         * comes after the headers. */
        balance_observe(x->worker, e, agents_latency_ns(x, latency_ns(x)));
    if (hidden != REASON_NONE)
        at->evidence->hidden_failure = (uint8_t)hidden;
    /* A reverse proxy responds like this for a server that has died. */
    if (status >= 502 && status <= 504 && e->tier != TIER_HEALTHY)
        affinity_on_no_response(x, x->route.subset, e, REASON_UPSTREAM_BROKE);
    /* The holder has judged its provider, so this is no fault. But the holder's score falls,
     * because errors are fast, and would otherwise attract the calls that others can serve. */
    if (status >= 400 && exchange_is_to_holder(x)) {
        balance_count(x->worker, at,
                      status == 429 || status >= 500 ? BALANCE_FAILURE : BALANCE_CLIENT_ERROR);
        return;
    }
    if (x->attempt.unknown_code != 0 && status >= 400 &&
        agents_share_unknown_error(x, at->evidence)) {
        balance_count(x->worker, at, BALANCE_FAILURE);
        record_fault(x, OUTLIER_GATEWAY);
        return;
    }
    /* Count no fault if the caller may have caused it. Also count none for a target that is a
     * service of the mesh, because failing instances of that service are ejected one by one, and
     * because the service may be refusing only this caller. */
    if (fault != OUTLIER_FAULTS &&
        (x->attempt.caller_erred || x->attempt.is_inner || caller_was_slow(x) ||
         trouble_on_queue_timeout(x, at->evidence)))
        return;
    if (is_work && status == 500 && fault == OUTLIER_5XX) {
        /* In the HTTP+JSON binding of A2A, an exception of the agent arrives as 500. */
        record_failed_work(x, at);
        return;
    }
    if (result != BALANCE_SUCCESS && exchange_is_balanced(x))
        balance_count(x->worker, at, result);
    if (status == 429)
        trouble_on_refusal(x, at->evidence);
    if (fault != OUTLIER_FAULTS) {
        record_fault(x, fault);
        return;
    }
    balance_succeeded(x->worker, e);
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
    balance_observe_error(x->worker, e, latency_ns(x));
    if (exchange_is_balanced(x))
        balance_count(x->worker, worker_endpoint(x->worker, e), BALANCE_CLIENT_ERROR);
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
    balance_count(x->worker, at, balance_result_of(to.subset, to.endpoint, status));
    if (status == 429)
        trouble_on_refusal(x, at->evidence);
    if (fault != OUTLIER_FAULTS)
        record_fault(x, fault);
    return fault != OUTLIER_FAULTS;
}

static inline bool
is_good_answer(const struct exchange *x)
{
    return x->result.status < 400 && !(x->call && x->call->verdict >= VERDICT_MISTAKE);
}

/* Records that the endpoint has answered after took_ns, so that it does not hang. */
static inline void
record_answer(struct exchange *x, struct tracker_evidence *evidence, uint64_t took_ns)
{
    uint64_t now_ms = x->worker->loop->now_ms;

    /* All workers share the evidence, so they write to it at most once in a millisecond. */
    if (evidence->answered_ms < now_ms)
        evidence->answered_ms = now_ms;
    if (exchange_is_balanced(x) && hang_is_possible(evidence, now_ms) && !agents_call_provider(x))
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

/* Records the endpoint's speed. A stream counts with its whole time, because a model that generates
 * slowly may still send its first token at once. */
static inline void
record_speed(struct exchange *x, struct latency_record *latency)
{
    const struct gs_loop *loop = x->worker->loop;
    bool is_stream = x->time.content_ns != 0;
    uint64_t took_ns;

    if (latency->at_ms >= loop->now_ms || (is_stream && caller_was_slow(x)))
        return;
    took_ns = is_stream ? waited_ns(x, loop->now_ns) : latency_ns(x);
    if (agents_latency_ns(x, took_ns) == took_ns)
        latency_add(latency, took_ns, is_stream ? waited_ns(x, x->time.content_ns) : took_ns,
                    loop->now_ms);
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
            balance_count(x->worker, at, BALANCE_FAILURE);
            return;
        }
        if (r == REASON_UPSTREAM_CUT && agents_is_work(x) &&
            agents_method(x)->protocol != PROTOCOL_MCP) {
            record_failed_work(x, at); /* the SDK for A2A 0.3 cuts its stream at an exception */
            return;
        }
        if (r == REASON_STREAM_ERROR)
            at->evidence->hidden_failure = (uint8_t)r;
        balance_count(x->worker, at, BALANCE_FAILURE);
        record_fault(x, is_broken ? OUTLIER_LOCAL : OUTLIER_GATEWAY);
        return;
    }
    if (result != RESULT_FAILURE)
        record_outcome(x, at, result);
    if (awaits_answer(x))
        return;
    if (!x->result.is_event_stream || agents_is_work(x)) /* otherwise see result_on_content() */
        record_answer(x, at->evidence, latency_ns(x));
    if (exchange_is_balanced(x) && grpc == 0 && is_good_answer(x) && is_complete(x, r)) {
        record_speed(x, &at->evidence->latency);
        trouble_on_answer(x, at->evidence);
    } else if (exchange_is_balanced(x) && r == REASON_NONE && is_good_answer(x)) {
        trouble_on_stream_end(x, at->evidence);
    }
    if (!exchange_is_balanced(x) || !decide_by_verdict(x, at, r))
        return;
    if (x->result.status < 400 && grpc == 0) {
        bool has_stalled = r == REASON_CLIENT_LEFT && hang_may_be_stall(x) && has_given_up(x);

        balance_count(x->worker, at, has_stalled ? BALANCE_CLIENT_ERROR : BALANCE_SUCCESS);
        if ((x->llm || x->failover || x->attempt.has_key) &&
            at->evidence->hidden_failure != REASON_NONE)
            at->evidence->hidden_failure = REASON_NONE;
        if (x->failover && at->evidence->unknown_error != 0)
            at->evidence->unknown_error = 0;
    }
    record_success(x, at);
}

void
result_end(struct exchange *x, enum reason r)
{
    struct attempt *a = &x->attempt;
    uint64_t now_ns = x->worker->loop->now_ns;
    struct subject to;

    overdue_on_attempt_end(x, r);
    if (x->canary)
        judge_answer(x, r);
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
    count_http(a->cell, x, r, false);
    if (r != REASON_DETECTED) /* as in exchange_done() */
        (void)stat_cell_response(a->cell, counted_status(x, r), r,
                                 ((x->time.answered_ns ?: now_ns) - a->started_ns) / 1000,
                                 (now_ns - a->started_ns) / 1000);
    stat_active(a->cell, -1);
    a->cell = NULL;
}

static void
record_timeout(struct exchange *x, const struct subject *to)
{
    struct attempt *a = &x->attempt;
    struct worker *w = x->worker;
    uint64_t took_ns = waited_ns(x, w->loop->now_ns);
    enum hang_verdict verdict = hang_on_timeout(x, to->subset, to->endpoint, took_ns);

    balance_observe_error(w, to->endpoint, took_ns);
    affinity_on_no_response(x, to->subset, to->endpoint, REASON_CLIENT_LEFT);
    if (verdict == HANG_LIKELY) {
        balance_count(w, worker_endpoint(w, to->endpoint), BALANCE_FAILURE);
        blame_endpoint(x, OUTLIER_LOCAL, w->loop->now_ms - took_ns / 1000000);
    } else if (verdict == HANG_UNCLEAR && a->trial.token != 0) {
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
    struct subject to;

    if ((!awaits_headers && !awaits_rest) || body_waits_for_caller(x) ||
        tracker_is_unreachable(a->tracker))
        return;
    if ((!x->result.is_event_stream || has_given_up(x)) && find_subject(x, &to))
        trouble_on_caller_left(x, worker_endpoint(x->worker, to.endpoint)->evidence);
    if ((!awaits_headers && !awaits_answer(x)) || agents_await_slot(x))
        return;
    if (awaits_headers)
        record_outcome(x, worker_endpoint(x->worker, a->endpoint), RESULT_CANCELLED);
    /* A hard prompt can keep a provider silent, so that never affects other callers. failover.c
     * records it for this one. */
    if (agents_call_provider(x) || a->waiter.ticket || hold_may_cause(x, REASON_RESPONSE_TIMEOUT) ||
        !find_subject(x, &to))
        return;
    if (hang_is_at_shared_target(x))
        hang_on_shared_timeout(x, to.endpoint, REASON_CLIENT_LEFT);
    else
        record_timeout(x, &to);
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

    if (x->canary)
        judge(x, 0, r);
    /* An unreachable endpoint is a failure of its node or of the network, which reach.c handles. */
    if (x->route.egress || tracker_is_unreachable(a->tracker) || connection_may_lack_http2(x, r))
        return;
    switch (r) {
    case REASON_LIMIT: /* a limit of this node, so the endpoint is not to blame */
        return;
    /* An instance that is full is not broken. But its score falls, as after a 4xx response, so that
     * a node whose bids are too good to be true does not keep winning. */
    case REASON_NO_SLOT:
        balance_count(x->worker, worker_endpoint(x->worker, a->endpoint), BALANCE_CLIENT_ERROR);
        return;
    case REASON_PEER_REFUSED: /* the other node is starting, stopping or short of memory */
    case REASON_MISDIRECTED:
        if (a->trial.token != 0)
            outlier_trial_postponed(a->tracker, &a->trial,
                                    x->worker->loop->now_ms + OUTLIER_RETRY_MS);
        break;
    case REASON_CONNECT_REFUSED:
    case REASON_CONNECT_TIMEOUT:
    case REASON_DNS:
        record_connection(x, r);
        if (r != REASON_DNS && pod_path_takes_blame(x))
            return;
        blame_endpoint(x, OUTLIER_LOCAL, x->worker->loop->now_ms);
        break;
    /* Use record_fault(), which excuses an HTTP/2 endpoint that was asked for an upgrade. Such a
     * server may refuse a TLS handshake that offers only HTTP/1.1. */
    case REASON_TLS:
    case REASON_UPSTREAM_NOT_HTTP2:
        record_connection(x, r);
        record_fault(x, OUTLIER_LOCAL);
        break;
    case REASON_UPSTREAM_CLOSED:
    case REASON_UPSTREAM_UNREAD:
    case REASON_UPSTREAM_RESET:
        if (caller_was_slow(x) ||
            trouble_on_queue_timeout(x, worker_endpoint(x->worker, a->endpoint)->evidence))
            return;
        if (x->head.count <= HEAD_FIELDS_USUAL)
            record_fault(x, OUTLIER_LOCAL);
        break;
    case REASON_RESPONSE_TIMEOUT:
        if (body_waits_for_caller(x) || a->waiter.ticket)
            return;
        if (hang_is_at_shared_target(x)) {
            hang_on_shared_timeout(x, a->endpoint, r);
            return;
        }
        balance_observe_error(x->worker, a->endpoint, latency_ns(x));
        trouble_on_timeout(x, worker_endpoint(x->worker, a->endpoint)->evidence);
        if (is_timeout_a_fault(x))
            record_fault(x, OUTLIER_LOCAL);
        break;
    default:
        record_fault(x, OUTLIER_GATEWAY);
        break;
    }
    balance_failed(x->worker, a->endpoint, a->started_ns);
    affinity_on_no_response(x, x->root ? x->route.subset : NULL, a->endpoint, r);
}
