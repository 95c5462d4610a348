/* result_work.c - decides what the end of an agent task or a tool call means for its instance. */
#include "proxy/exchange/result_parts.h"

#include "proxy/agents/agents.h"

/* How long shows_success() remembers a failed task. That is longer than any ejection. */
#define WORK_FAILED_MS (OUTLIER_MAX_MS + 60000)

void
result_record_failed_work(struct exchange *x, struct endpoint_state *at)
{
    unsigned blamed = agents_compare_instances(x, true, at->evidence->work_successes);

    at->evidence->work_failed_ms = x->worker->loop->now_ms;
    sample_result(x, at->evidence, blamed > 0 ? BALANCE_FAILURE : BALANCE_CLIENT_ERROR);
    for (blamed = x->attempt.trial.token != 0 ? 1 : blamed; blamed > 0; blamed--)
        result_record_fault(x, OUTLIER_5XX);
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
    if (!at->evidence->record.has_errors && a->tracker->faults == 0 && a->trial.token == 0)
        return true; /* the instance has no errors that a success would clear */
    failed_ms = at->evidence->work_failed_ms;
    return failed_ms == 0 || failed_ms + WORK_FAILED_MS < x->worker->loop->now_ms;
}

bool
result_decide_by_verdict(struct exchange *x, struct endpoint_state *at, enum reason r)
{
    enum call_verdict v = x->call ? x->call->verdict : VERDICT_NONE;

    if (v == VERDICT_FAILURE)
        result_record_failed_work(x, at);
    else if (v == VERDICT_MISTAKE)
        sample_result(x, at->evidence, BALANCE_CLIENT_ERROR);
    else if (v == VERDICT_SUCCESS)
        (void)agents_compare_instances(x, false, ++at->evidence->work_successes);
    return v < VERDICT_MISTAKE && r != REASON_TASK_UNKNOWN && shows_success(x, at, v);
}
