/* result_parts.h - what result.c and the files result_*.c share. Other files use exchange.h. */
#pragma once

#include "proxy/agents/agents.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/exchange.h"
#include "proxy/exchange/sample.h"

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
static inline bool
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

static inline uint64_t
attempt_age_ns(const struct exchange *x)
{
    return x->worker->loop->now_ns - x->attempt.started_ns;
}

/* ---- delays that the caller has caused ---- */

/* The time of an upload depends on the client, so it is not part of the endpoint's latency. */
static inline uint64_t
waited_ns(const struct exchange *x, uint64_t until_ns)
{
    uint64_t sent_ns = attempt_uploaded_ns(x);

    return until_ns - (sent_ns > x->attempt.started_ns && sent_ns <= until_ns
                           ? sent_ns
                           : x->attempt.started_ns);
}

static inline uint64_t
latency_ns(const struct exchange *x)
{
    return waited_ns(x, x->time.answered_ns ?: x->worker->loop->now_ns);
}

/* Returns true if the caller has kept the attempt waiting. A timeout, or an endpoint that gives up,
 * may then be the caller's fault. */
static inline bool
caller_was_slow(const struct exchange *x)
{
    uint64_t now_ms = x->worker->loop->now_ms, age_ms = attempt_age_ns(x) / 1000000;
    uint64_t blocked_ms =
        x->time.blocked_ms + (x->time.blocked_since_ms ? now_ms - x->time.blocked_since_ms : 0);

    if (blocked_ms >= SLOW_CALLER_MS || (blocked_ms > 0 && blocked_ms >= age_ms / 2))
        return true;
    return body_waits_for_caller(x) && age_ms >= SLOW_CALLER_MS;
}

/* Has a caller that leaves a stream given up? SDKs also close a stream as soon as they have its
 * answer, but then they do so right after an event. */
static inline bool
has_given_up(const struct exchange *x)
{
    return x->result.sent == 0 || agents_model_is_busy(x) ||
           x->worker->loop->now_ms - x->time.moved_ms >= GAVE_UP_MS;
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

/* Has the attempt asked an HTTP/2 endpoint for an upgrade? That needs HTTP/1.1, which the endpoint
 * does not have to speak, so a failure is not its fault. */
static inline bool
asks_http2_for_upgrade(const struct exchange *x, const struct endpoint *e)
{
    return x->head.upgrade.len > 0 && x->attempt.waiter.options.protocol == &upstream_http1 &&
           (e->protocol == WORKLOAD_HTTP2 || e->protocol == WORKLOAD_GRPC);
}

/* ---- result_eject.c ---- */

/* Other nodes ignore the fault if the endpoint has answered them after since_ms. */
void result_blame_endpoint(struct exchange *x, enum outlier_fault f, uint64_t since_ms);
/* Counts a fault against an endpoint that has accepted the connection, unless the attempt has asked
 * an HTTP/2 endpoint for an upgrade. */
void result_record_fault(struct exchange *x, enum outlier_fault f);
void result_record_success(struct exchange *x);

/* ---- result_work.c ---- */

/* Records a failed task or tool call. It counts towards an ejection only if other instances succeed
 * at the same work. If the request was a trial, which tests an ejected instance, the failure always
 * counts, because the instance was already compared with the others before its ejection. In every
 * case the balancer sends the instance less traffic, because failures are fast and would otherwise
 * attract requests. */
void result_record_failed_work(struct exchange *x, struct endpoint_state *at);
/* Records how a task or tool call has ended. Returns true if the attempt counts as a success. */
bool result_decide_by_verdict(struct exchange *x, struct endpoint_state *at, enum reason r);

/* ---- result_canary.c ---- */

/* Reports the result to the canary rollout, which compares the canary with the stable version. A
 * failure that this node, another node or the caller has caused is not held against either
 * version. */
void result_judge(struct exchange *x, unsigned status, enum reason r);
/* Reports an answer to the rollout. An agent's task counts as one request, however often the client
 * polls it, and its latency is the time since the message that started it was sent. */
void result_judge_answer(struct exchange *x, enum reason r);

/* ---- result_count.c ---- */

void result_count_http(struct stat_cell *c, const struct exchange *x, enum reason r,
                       bool retries_used);
/* The status by which a request is counted. A stream gets its 200 long before its answer, so a
 * caller that gives up in between is counted as if it had no response. */
unsigned result_counted_status(const struct exchange *x, enum reason r);
