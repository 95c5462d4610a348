/* result_eject.c - counts faults and successes towards the ejection of an endpoint, and ends
 * its trials. */
#include "proxy/exchange/result_parts.h"

#include "proxy/agents/agents.h"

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
    struct balancer pool = worker_balancer(x->worker, to->subset);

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
    struct balancer pool = worker_balancer(x->worker, s);
    uint32_t ended = outlier_review(&pool);

    if (ended == 0)
        return;
    counter_add(&x->worker->counters.ejections_withheld, ended);
    proxy_ejections_changed(x->worker->proxy);
}

void
result_blame_endpoint(struct exchange *x, enum outlier_fault f, uint64_t since_ms)
{
    struct observation o = { .kind = OBSERVED_FAILURE,
                             .at_ms = (int64_t)since_ms,
                             .subset = x->attempt.subset_stat };
    struct subject to;

    if (!exchange_is_balanced(x) || !find_subject(x, &to))
        return;
    outlier_counts(to.subset, x->attempt.tracker, f, o.failures);
    count_fault(x, &to, f);
    review_ejections(x, to.subset);
    observe_put(x->worker, to.endpoint, o);
}

void
result_record_fault(struct exchange *x, enum outlier_fault f)
{
    struct subject to;

    if (find_subject(x, &to) && !asks_http2_for_upgrade(x, to.endpoint))
        result_blame_endpoint(x, f, x->worker->loop->now_ms);
}

void
result_record_success(struct exchange *x)
{
    struct attempt *a = &x->attempt;
    struct subject to;

    if (x->retries.refundable > 0 && x->result.status < 400 && find_subject(x, &to)) {
        retry_refund(&worker_usage(x->worker, to.subset)->budget, x->retries.refundable);
        x->retries.refundable = 0;
    }
    if (a->trial.token == 0 && outlier_success(a->tracker))
        observe(x, (struct observation){ .kind = OBSERVED_SUCCESS });
    else if (a->trial.token != 0 &&
             outlier_trial_succeeded(a->tracker, &a->trial, x->worker->loop->now_ms))
        count_readmission(x);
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
        result_record_success(x);
}
