/* result_canary.c - reports the result of an attempt to a rollout, unless its version is not the
 * cause. */
#include "proxy/exchange/result_parts.h"

#include <gossamer/limits/http.h>

#include "proxy/agents/agents.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/canary.h"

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

void
result_judge(struct exchange *x, unsigned status, enum reason r)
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

void
result_judge_answer(struct exchange *x, enum reason r)
{
    if (agents_is_work(x) && x->call->task != 0)
        canary_name(x, x->call->task);
    if (x->call && !agents_is_work(x) && x->call->task != 0)
        canary_on_latency(x, x->call->work_ms * UINT64_C(1000000));
    else if (x->time.answered_ns != x->time.responded_ns)
        canary_on_latency(x, latency_ns(x));
    result_judge(x, agents_status(x, r), r);
}
