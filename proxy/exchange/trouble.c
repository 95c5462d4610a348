/* trouble.c - decides which calls are late, and has the budget for repeats. */
#include "proxy/exchange/trouble.h"

#include <math.h>

#include <gossamer/limits/requests.h>

#include "proxy/telemetry/overdue.h"
#include "proxy/upstream/latency.h"

/* ---- the calls of this node ---- */

/* A server sends the headers of a POST's stream before it has done anything, so only the first
 * event is an answer. */
static bool
awaits_event(const struct exchange *x)
{
    return x->result.is_event_stream && !x->head.idempotent && x->result.sent == 0;
}

/* The endpoint's latency leaves out the wait for a slot or a connection. But such a wait shows as
 * well as any that the endpoint has no room, so only the caller's upload is left out here. */
static uint64_t
waited_ns(const struct exchange *x)
{
    uint64_t until_ns = x->time.answered_ns, from_ns = x->attempt.started_ns;

    if (until_ns < from_ns || awaits_event(x))
        until_ns = x->worker->loop->now_ns;
    return until_ns - GS_MIN(GS_MAX(from_ns, x->time.uploaded_ns), until_ns);
}

static void
add_time(struct exchange *x, struct tracker_evidence *endpoint, bool is_late)
{
    if (!gs_list_linked(&x->attempt.untimed))
        return;
    gs_list_remove(&x->attempt.untimed);
    if (is_late && overdue_seems_to_poll(&x->head))
        return;
    if (is_late || endpoint->judgement.late > 0)
        judgement_add_time(&endpoint->judgement, is_late, x->worker->loop->now_ms);
}

static bool
is_late(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    return waited_ns(x) > JUDGEMENT_LATE_MIN_NS && waited_ns(x) > judgement_late_ns(endpoint);
}

/* Does the caller still wait for the endpoint? A long upload, a download or a stream that listens
 * is no such wait. */
static bool
awaits_answer(const struct exchange *x)
{
    return x->request_ended && (x->time.answered_ns == 0 || awaits_event(x));
}

/* While a queue grows, the calls that end are those that joined it when it was still short. So a
 * call counts as late as soon as it is. That matters only while further calls arrive, so each of
 * those looks at the oldest ones, and no timer is needed. */
static void
count_open_calls(struct endpoint_state *at, uint64_t now_ns)
{
    GS_LIST_EACH_ENTRY_SAFE(struct exchange, x, &at->untimed, attempt.untimed) {
        uint64_t age_ns = now_ns - x->attempt.started_ns;

        if (age_ns <= JUDGEMENT_LATE_MIN_NS || age_ns <= judgement_late_ns(at->evidence))
            return;
        if (awaits_answer(x) && is_late(x, at->evidence))
            add_time(x, at->evidence, true);
        gs_list_remove(&x->attempt.untimed);
    }
}

void
trouble_on_attempt(struct exchange *x, struct endpoint_state *at)
{
    _Atomic int32_t *debt;

    if (gs_list_linked(&x->attempt.untimed) || !trouble_is_judged(x) ||
        !judgement_covers(x->attempt.endpoint))
        return;
    debt = &worker_usage(x->worker, x->route.subset)->repeat_debt;
    if (atomic_load_explicit(debt, memory_order_relaxed) > 0)
        atomic_fetch_sub_explicit(debt, 1, memory_order_relaxed);
    if (at->evidence->judgement.late > 0)
        judgement_add_call(at->evidence, x->attempt.tracker->active - 1, x->worker->loop->now_ms);
    count_open_calls(at, x->worker->loop->now_ns);
    gs_list_push_back(&at->untimed, &x->attempt.untimed);
    x->attempt.is_judged = true;
    x->attempt.load = worker_load(x->worker, x->attempt.tracker, at->evidence);
}

void
trouble_add_result(struct exchange *x, struct tracker_evidence *endpoint, bool has_failed)
{
    if (x->attempt.is_judged && (has_failed || endpoint->judgement.failing > 0))
        judgement_add_result(&endpoint->judgement, has_failed,
                             worker_load(x->worker, x->attempt.tracker, endpoint),
                             x->worker->loop->now_ms);
    x->attempt.is_judged = false;
}

void
trouble_on_answer(struct exchange *x, struct tracker_evidence *endpoint)
{
    bool was_late = is_late(x, endpoint);

    add_time(x, endpoint, was_late);
    if (!was_late && x->attempt.load > endpoint->judgement.proven_load)
        endpoint->judgement.proven_load = x->attempt.load;
}

/* Suppose that calls take 12 s, and that callers give up after 30 s. No call would then ever last
 * for three times the calm latency, however long the queue. So a call is also late if its caller
 * has waited in vain for longer than a calm call takes. Within the first second, it must have
 * waited three times as long. */
void
trouble_on_caller_left(struct exchange *x, struct tracker_evidence *endpoint)
{
    double calm_ns = latency_calm_ns(&endpoint->latency), waited = (double)waited_ns(x);

    if (waited > JUDGEMENT_LATE_MIN_NS ? waited > calm_ns
                                       : calm_ns > 0 && waited > JUDGEMENT_LATE_RATIO * calm_ns)
        trouble_on_timeout(x, endpoint);
}

void
trouble_on_timeout(struct exchange *x, struct tracker_evidence *endpoint)
{
    add_time(x, endpoint, true);
    if (x->attempt.is_judged)
        judgement_add_loss(endpoint, waited_ns(x) / 1000000, x->worker->loop->now_ms);
}

/* ---- repeats ---- */

/* Returns the retries that have failed since the subset's last good answer. The time of that answer
 * is known anyway, so a call that succeeds need not write to the count. */
static uint32_t
futile_retries(struct worker *w, const struct subset *s)
{
    const struct subset_usage *u = worker_usage(w, s);

    if (w->loop->now_ms > u->futile_ms + TROUBLE_FUTILE_MS)
        return 0;
    return GS_ANY(i, s->count,
                  trackers_evidence(w->root->trackers, s->endpoints[i]->tracker)->latency.at_ms >=
                      u->futile_ms)
               ? 0
               : u->futile_retries;
}

void
trouble_on_retry_failed(struct exchange *x, const struct subset *s)
{
    struct subset_usage *u = worker_usage(x->worker, s);

    u->futile_retries = futile_retries(x->worker, s) + 1;
    u->futile_ms = x->worker->loop->now_ms;
}

/* Each endpoint needs six first attempts to count as failing. With many instances or rare calls,
 * that takes long, and all those calls would get all their retries. So the service also counts as
 * failing once several retries in a row have been futile, until any call succeeds. In a burst, the
 * errors come before the first success, so there must be more of them than calls in flight. */
static bool
are_retries_futile(const struct exchange *x)
{
    const struct subset *s = x->route.subset;
    uint32_t in_flight = x->attempt.tracker->active * judgement_peers(s).count;

    return judgement_covers(x->attempt.endpoint) &&
           futile_retries(x->worker, s) >= GS_MAX(in_flight, (uint32_t)TROUBLE_FUTILE_RETRIES);
}

/* The retry budget of retry.h does not serve here, because its floor of ten retries a second
 * exceeds all the traffic of a service that agents call. */
bool
trouble_take_repeat(struct exchange *x)
{
    struct worker *w = x->worker;
    _Atomic int32_t *debt = &worker_usage(w, x->route.subset)->repeat_debt;
    enum judgement state = judgement_of(w->root->trackers, x->route.subset, w->loop->now_ms);

    if (state == JUDGED_FINE && are_retries_futile(x))
        state = JUDGED_FAILING;
    if (state == JUDGED_FINE || !trouble_is_judged(x))
        return true;
    if (atomic_fetch_add(debt, TROUBLE_CALLS_PER_RETRY) <=
        (TROUBLE_RETRIES_SAVED - 1) * TROUBLE_CALLS_PER_RETRY) {
        x->retries.repeats += state == JUDGED_FAILING && x->retries.repeats < TROUBLE_RETRIES_SAVED;
        return true;
    }
    atomic_fetch_sub(debt, TROUBLE_CALLS_PER_RETRY);
    return false;
}

/* A retry helps a call that is stuck. But one that is only slow would begin again, at the end of
 * another queue, while its instance may well go on with the first copy. Suppose that calls take
 * 16 s, and perTryTimeout is 30 s. A few are then cut, and their copies delay others beyond 30 s,
 * until all are cut. So at an instance that answers other calls, a call counts as stuck only after
 * several times the usual latency, or that of the last answer. */
static bool
may_only_be_slow(const struct exchange *x)
{
    const struct tracker_evidence *e = worker_endpoint(x->worker, x->attempt.endpoint)->evidence;

    return e->answered_ms > x->attempt.started_ns / 1000000 &&
           (double)waited_ns(x) < JUDGEMENT_LATE_RATIO * fmax(latency_usual_ns(&e->latency),
                                                              latency_last_ns(&e->latency));
}

/* If the other instances are late too, even the few retries of the budget would keep the queues
 * from draining, most of all in a chain. So those go only to calls whose instance probably
 * hangs. */
static bool
has_no_better_place(const struct exchange *x)
{
    const struct trackers *all = x->worker->root->trackers;
    uint64_t now_ms = x->worker->loop->now_ms;

    return !outlier_is_ejected(x->attempt.tracker) &&
           (judgement_peers_reach(all, x->route.subset, x->attempt.endpoint, PEERS_ARE_LATE,
                                  now_ms) ||
            judgement_of(all, x->route.subset, now_ms) == JUDGED_OVERLOADED);
}

bool
trouble_may_cut(struct exchange *x)
{
    if (!trouble_is_judged(x) || !judgement_covers(x->attempt.endpoint))
        return true;
    add_time(x, worker_endpoint(x->worker, x->attempt.endpoint)->evidence, true);
    return !may_only_be_slow(x) && !has_no_better_place(x) && trouble_take_repeat(x);
}

/* Suppose that a server fails the first attempt of each call, for example while it loads what the
 * call needs. Retries then do their job, so those of a call that succeeds cost nothing. That does
 * not hold in an overloaded service, where such a success takes the place of another. */
void
trouble_refund(struct exchange *x, const struct subset *s)
{
    _Atomic int32_t *debt = &worker_usage(x->worker, s)->repeat_debt;
    int32_t was = *debt;

    while (!atomic_compare_exchange_weak(
        debt, &was, GS_MAX(was - x->retries.repeats * TROUBLE_CALLS_PER_RETRY, 0)))
        continue;
    x->retries.repeats = 0;
}
