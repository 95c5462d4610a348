/* trouble.c - decides which calls are late, and has the budget for repeats. */
#include "proxy/exchange/trouble.h"

#include <math.h>

#include <gossamer/limits/requests.h>

#include "proxy/agents/agents.h"
#include "proxy/telemetry/overdue.h"

#define EXAMINED_MAX 8         /* open calls that one new call looks at */
#define SAMPLE_EVERY_MS 10     /* of an endpoint's answers, at most one in this time is measured */
#define ANSWER_STREAM_MS 60000 /* streams to a GET that usually last longer only listen */
#define PATIENCE_MIN_MS 100    /* a caller that leaves sooner has probably changed its mind */
#define SAME_MOMENT_MS 100     /* a crash has closed all its connections within this time */
#define HANG_UPS_MS 60000      /* after this time, a lost connection may be a new crash */
#define STUCK_RATIO 2          /* a call may take this many times as long as the longest one */
#define SILENT_RATIO 3         /* a queue lets some call through within so many of its timeouts */
#define SLOW_ERROR_RATIO 1.5   /* an error is late after this many times the time of a calm call */

/* ---- which calls are late ---- */

/* A browser's EventSource can ask only with a GET. But most such streams just listen, and only the
 * history of their kind shows which ones get an answer and end. */
static bool
is_stream_of_get(const struct exchange *x)
{
    return x->head.idempotent && x->result.is_event_stream && !x->result.is_mcp_session &&
           !head_find(&x->head, GS_SLICE("mcp-session-id")) && !agents_method(x);
}

/* Many servers send headers, and an event such as "started", before a call has its turn. So the
 * stream of a POST is answered only at its end. The reader of a task or a tool call finds the
 * answer itself, and any other long response to a GET is a download. */
static bool
is_answered_by_end(const struct exchange *x)
{
    return (!x->head.idempotent && !x->call && !x->tunnel && x->result.status != 101) ||
           is_stream_of_get(x);
}

static bool
has_headers(const struct exchange *x)
{
    return x->time.responded_ns >= x->attempt.started_ns;
}

/* The endpoint's latency leaves out the wait for a slot or a connection. But such a wait shows as
 * well as any that the endpoint has no room, so only the delays by the caller are left out here. */
static double
waited_ms(const struct exchange *x)
{
    uint64_t until_ns = x->time.answered_ns;
    uint64_t from_ns = GS_MAX(x->attempt.started_ns, x->time.uploaded_ns);
    uint64_t blocked_ms = x->time.blocked_ms;

    if (until_ns < x->attempt.started_ns || is_answered_by_end(x))
        until_ns = x->worker->loop->now_ns;
    if (x->time.blocked_since_ms != 0)
        blocked_ms += x->worker->loop->now_ms - x->time.blocked_since_ms;
    return fmax(((double)until_ns - (double)from_ns) / 1e6 -
                    (is_answered_by_end(x) ? (double)blocked_ms : 0),
                0);
}

/* The key stays the same in a process that takes over, because that inherits this seed. */
static uint64_t
key_of(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    return overdue_kind(x, x->worker->proxy->names_seed + endpoint->id);
}

/* Returns the record with which the call is compared. Its calm_ms is 0 if there is none. A kind
 * that is new is compared with the endpoint's other calls, because its path may only have an
 * unusual id. But another model, another tool or a stream that has begun may take any time. */
static const struct pace_record *
pace_of(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    static const struct pace_record unknown;
    const struct pace_record *own = pace_find_kind(&x->worker->proxy->paces, key_of(x, endpoint));
    bool is_streaming = is_answered_by_end(x) && has_headers(x) && x->result.status < 400;

    if (own)
        return own;
    return x->to.model || agents_calls_tool(x) || is_streaming ? &unknown : &endpoint->pace;
}

static bool
exceeds(const struct exchange *x, const struct tracker_evidence *endpoint, double ratio,
        double least_ms)
{
    double waited = waited_ms(x), calm_ms;

    if (waited <= least_ms)
        return false;
    calm_ms = pace_of(x, endpoint)->calm_ms;
    return calm_ms > 0 && waited > ratio * calm_ms;
}

static bool
is_late_call(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    return exceeds(x, endpoint, JUDGEMENT_LATE_RATIO, JUDGEMENT_LATE_MIN_MS);
}

/* A delay below a second is no reason to act while calls still succeed. But a server whose own
 * timeout is that short loses its calls before any of them is late. */
static bool
is_late_error(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    return exceeds(x, endpoint, SLOW_ERROR_RATIO, PATIENCE_MIN_MS);
}

/* A long poll takes as long as nothing happens, so it shows nothing about its server. Its path is
 * only a hint, and a plain POST such as /invoke?timeout=30 is work. */
static void
add_time(struct exchange *x, struct tracker_evidence *endpoint, bool is_late)
{
    if (!gs_list_linked(&x->attempt.untimed))
        return;
    gs_list_remove(&x->attempt.untimed);
    if (is_late && (x->head.idempotent || x->head.is_grpc) && overdue_seems_to_poll(&x->head))
        return;
    if (is_late || endpoint->judgement.late > 0)
        judgement_add_time(&endpoint->judgement, is_late, pace_of(x, endpoint)->calm_ms,
                           x->worker->loop->now_ms);
}

/* Can the call still turn out to be late? A download, a stream that listens, and a conversation in
 * both directions cannot. */
static bool
awaits_answer(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    if (!has_headers(x))
        return true;
    if (is_stream_of_get(x))
        return x->result.sent == 0 && !x->attempt.only_listens;
    if (!x->request_ended || x->attempt.only_listens)
        return false;
    return is_answered_by_end(x) ? pace_of(x, endpoint)->calm_ms > 0 : x->time.answered_ns == 0;
}

/* While a queue grows, the calls that end are those that joined it when it was still short. So a
 * call counts as late as soon as it is. That matters only while further calls arrive, so each of
 * those looks at a few open ones in turn, and no timer is needed. */
static void
count_open_calls(struct endpoint_state *at, uint64_t now_ns)
{
    const struct exchange *first = NULL;

    for (int i = 0; i < EXAMINED_MAX && !gs_list_empty(&at->untimed); i++) {
        struct exchange *x = GS_LIST_ENTRY(at->untimed.next, struct exchange, attempt.untimed);

        if (x == first ||
            now_ns - x->attempt.started_ns <= JUDGEMENT_LATE_MIN_MS * UINT64_C(1000000))
            return;
        if (!awaits_answer(x, at->evidence)) {
            gs_list_remove(&x->attempt.untimed);
        } else if (x->request_ended && is_late_call(x, at->evidence)) {
            add_time(x, at->evidence, true);
        } else {
            gs_list_remove(&x->attempt.untimed);
            gs_list_push_back(&at->untimed, &x->attempt.untimed);
            first = first ?: x;
        }
    }
}

/* ---- the calls of this node ---- */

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

/* A server with a timeout of its own responds with 504 to the calls that have waited too long.
 * Those are lost in its queue, just like the ones whose callers give up. */
void
trouble_add_result(struct exchange *x, struct tracker_evidence *endpoint, bool has_failed)
{
    if (x->attempt.is_judged && has_failed && is_late_error(x, endpoint))
        trouble_on_timeout(x, endpoint);
    if (x->attempt.is_judged && (has_failed || endpoint->judgement.failing > 0))
        judgement_add_result(&endpoint->judgement, has_failed,
                             worker_load(x->worker, x->attempt.tracker, endpoint),
                             x->worker->loop->now_ms);
    x->attempt.is_judged = false;
}

/* Suppose that two instances run at 90 % load, and that one gets a queue and times out. If it were
 * avoided as broken, the other one would time out next, and so on in turns. Its calls in flight
 * move just enough load. But an instance that has long stopped answering is broken after all. */
bool
trouble_on_queue_timeout(struct exchange *x, struct tracker_evidence *endpoint)
{
    double silent_ms = (double)x->worker->loop->now_ms - (double)endpoint->pace.at_ms;

    if (!x->attempt.is_judged || x->attempt.load <= 1 || !judgement_has_queue(endpoint) ||
        !is_late_error(x, endpoint) || silent_ms > SILENT_RATIO * waited_ms(x))
        return false;
    trouble_on_timeout(x, endpoint);
    return true;
}

/* Has the endpoint answered another call since this attempt began? It then probably still works on
 * this one. */
static bool
answers_others(const struct exchange *x)
{
    return worker_endpoint(x->worker, x->attempt.endpoint)->evidence->answered_ms >
           x->attempt.started_ns / 1000000;
}

/* A call may be late only because it has waited for a slot or a connection. If that connection then
 * closes at once, it was stale, and no timeout of the server has run out. */
static bool
has_just_arrived(const struct exchange *x)
{
    return x->worker->loop->now_ns - GS_MAX(x->attempt.connected_ns, x->attempt.resent_ns) <=
           PATIENCE_MIN_MS * UINT64_C(1000000);
}

/* A crash takes all open calls at the same moment, whereas a server's own timeout ends each one in
 * its turn. So the calls of the first such moment are retried. That does not hold if the instance
 * had a queue, or if the call was far too late although the instance did not hang. */
bool
trouble_on_no_response(struct exchange *x, enum reason r)
{
    struct tracker_evidence *e = worker_endpoint(x->worker, x->attempt.endpoint)->evidence;
    uint64_t now_ms = x->worker->loop->now_ms, first_ms = e->judgement.closed_late_ms;

    if ((r != REASON_UPSTREAM_CLOSED && r != REASON_UPSTREAM_RESET) || has_just_arrived(x))
        return false;
    if (!trouble_is_judged(x) || !judgement_covers(x->attempt.endpoint) || !is_late_error(x, e))
        return false;
    if (first_ms == 0 || now_ms >= first_ms + HANG_UPS_MS)
        e->judgement.closed_late_ms = first_ms = now_ms;
    return now_ms > first_ms + SAME_MOMENT_MS || judgement_has_queue(e) ||
           (is_late_call(x, e) && answers_others(x));
}

void
trouble_on_refusal(struct exchange *x, struct tracker_evidence *endpoint)
{
    if (x->attempt.is_judged && x->attempt.load > 1)
        judgement_add_admission(&endpoint->judgement, true, x->worker->loop->now_ms);
}

void
trouble_on_stream_end(struct exchange *x, struct tracker_evidence *endpoint)
{
    if (!is_stream_of_get(x) || x->result.sent == 0)
        return;
    if (x->attempt.only_listens)
        pace_add_kind(&x->worker->proxy->paces, key_of(x, endpoint), waited_ms(x),
                      x->worker->loop->now_ms);
    else
        trouble_on_answer(x, endpoint);
}

bool
trouble_expects_end(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    double calm_ms = is_stream_of_get(x) ? pace_of(x, endpoint)->calm_ms : 0;

    return calm_ms > 0 && calm_ms < ANSWER_STREAM_MS;
}

/* Most attempts are so young that they cannot be late, which is cheaper to test than their wait. */
void
trouble_on_answer(struct exchange *x, struct tracker_evidence *endpoint)
{
    uint64_t now_ms = x->worker->loop->now_ms;
    uint64_t age_ns = x->worker->loop->now_ns - x->attempt.started_ns;
    bool is_long =
        age_ns > JUDGEMENT_LATE_MIN_MS * UINT64_C(1000000) && waited_ms(x) > JUDGEMENT_LATE_MIN_MS;
    bool was_late = is_long && is_late_call(x, endpoint);

    add_time(x, endpoint, was_late);
    if (endpoint->judgement.refused > 0)
        judgement_add_admission(&endpoint->judgement, false, now_ms);
    if (!was_late && x->attempt.load > endpoint->judgement.proven_load)
        endpoint->judgement.proven_load = x->attempt.load;
    if (now_ms < endpoint->pace.at_ms + SAMPLE_EVERY_MS && !is_long)
        return;
    pace_add(&endpoint->pace, waited_ms(x), now_ms);
    pace_add_kind(&x->worker->proxy->paces, key_of(x, endpoint), waited_ms(x), now_ms);
}

/* Suppose that calls take 12 s, and that callers give up after 30 s. No call would then ever last
 * for three times as long as a calm one, however long the queue. So a call is also late if its
 * caller has waited in vain for longer than a calm call takes.
 *
 * The caller of a stream may wait only a fraction of that for the first event. A full instance
 * would then seem to have the fewest calls, because it loses them early. */
void
trouble_on_caller_left(struct exchange *x, struct tracker_evidence *endpoint)
{
    double calm_ms = pace_usual_ms(pace_of(x, endpoint)), waited = waited_ms(x);

    if (!awaits_answer(x, endpoint))
        return;
    if (has_headers(x) && x->result.sent == 0 && x->attempt.load > 1)
        calm_ms = fmin(calm_ms, PATIENCE_MIN_MS);
    if (waited > (calm_ms > 0 ? fmax(calm_ms, PATIENCE_MIN_MS) : JUDGEMENT_LATE_MIN_MS))
        trouble_on_timeout(x, endpoint);
}

void
trouble_on_timeout(struct exchange *x, struct tracker_evidence *endpoint)
{
    add_time(x, endpoint, true);
    if (x->attempt.is_judged)
        judgement_add_loss(&endpoint->judgement, pace_of(x, endpoint), (uint64_t)waited_ms(x),
                           x->worker->loop->now_ms);
}

bool
trouble_outlasts_kind(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    return exceeds(x, endpoint, 1, 0);
}

static bool
is_quick(const struct pace_record *r)
{
    return r->weight > 0 && fmax(r->mean_ms, r->last_ms) <= JUDGEMENT_LATE_MIN_MS;
}

/* Many quick polls of a status can hide a few long calls in the endpoint's mean. And a new node
 * gets the answers to those polls first, so if the kind is unknown, the call's own age decides. */
bool
trouble_is_quick(const struct exchange *x)
{
    const struct tracker_evidence *e = worker_endpoint(x->worker, x->attempt.endpoint)->evidence;
    const struct pace_record *own = pace_find_record(&x->worker->proxy->paces, key_of(x, e));

    return is_quick(&e->pace) && (own ? is_quick(own) : waited_ms(x) <= JUDGEMENT_LATE_MIN_MS);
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
    if (u->futile_retries == 1)
        u->futile_since_ms = x->worker->loop->now_ms;
}

bool
trouble_outlasts_waits(const struct exchange *x)
{
    const struct subset *s = x->route.subset;

    return futile_retries(x->worker, s) > 0 &&
           x->worker->loop->now_ms >
               worker_usage(x->worker, s)->futile_since_ms + RETRY_AFTER_MAX_MS;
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
 * exceeds all the traffic of a service that agents call. While the service is fine, only a costly
 * repeat must be paid for. */
static bool
take_repeat(struct exchange *x, bool is_costly)
{
    struct worker *w = x->worker;
    _Atomic int32_t *debt = &worker_usage(w, x->route.subset)->repeat_debt;
    enum judgement state = judgement_of(w->root->trackers, x->route.subset, w->loop->now_ms);

    if (state == JUDGED_FINE && are_retries_futile(x))
        state = JUDGED_FAILING;
    if ((state == JUDGED_FINE && !is_costly) || !trouble_is_judged(x))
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
 * several times the usual latency, or that of the last answer. Some kinds of call take two seconds
 * or a minute, as a model's answers do. So it must also have outlasted the longest recent one. */
static bool
may_only_be_slow(const struct exchange *x)
{
    const struct tracker_evidence *e = worker_endpoint(x->worker, x->attempt.endpoint)->evidence;
    const struct pace_record *pace = pace_of(x, e);

    if (pace->calm_ms == 0)
        pace = &e->pace;
    return answers_others(x) &&
           waited_ms(x) < fmax(JUDGEMENT_LATE_RATIO * fmax(pace->mean_ms, pace->last_ms),
                               STUCK_RATIO * (double)overdue_longest_ms(x));
}

/* If the other instances are late too, even the few retries of the budget would keep the queues
 * from draining, most of all in a chain. So those go only to calls whose instance probably hangs.
 * A full server may also refuse calls instead of being late, which reaches the earlier services of
 * a chain as errors. */
static bool
has_no_better_place(const struct exchange *x)
{
    const struct trackers *all = x->worker->root->trackers;
    struct judgement_shares least = answers_others(x) ? PEERS_STRUGGLE : PEERS_ARE_LATE;
    uint64_t now_ms = x->worker->loop->now_ms;

    return !outlier_is_ejected(x->attempt.tracker) &&
           (judgement_peers_reach(all, x->route.subset, x->attempt.endpoint, least, now_ms) ||
            judgement_refuses_calls(all, x->route.subset, now_ms) ||
            judgement_of(all, x->route.subset, now_ms) == JUDGED_OVERLOADED);
}

/* Suppose that a call needs 40 s anywhere, and that perTryTimeout is 30 s. Each retry would start
 * one more copy of it, and a chain of three services would make 64. So a call that reaches that
 * timeout for the second time is taken to be long, unless its instance has stopped answering. */
static bool
is_long_anywhere(const struct exchange *x)
{
    for (const struct access_try *t = x->retries.tries; t; t = t->next) {
        if (t->reason == REASON_RESPONSE_TIMEOUT)
            return answers_others(x);
    }
    return false;
}

/* Without an alternative, a retry would give the same endpoint the same work again. */
bool
trouble_may_cut(struct exchange *x, bool has_alternative)
{
    if (!trouble_is_judged(x) || !exchange_written_retries(x))
        return true;
    if (!judgement_covers(x->attempt.endpoint))
        return has_alternative;
    add_time(x, worker_endpoint(x->worker, x->attempt.endpoint)->evidence, true);
    return has_alternative && !may_only_be_slow(x) && !is_long_anywhere(x) &&
           !has_no_better_place(x) && take_repeat(x, false);
}

/* If the good instances have no room, even one retry in ten calls can keep their queues from
 * draining. An error that comes late is usually the server's own timeout, while the work goes on.
 * So as at perTryTimeout, a call that was only slow is not retried after a 504. The retry of any
 * other late error is always paid for, and needs peers that have had few late calls. */
bool
trouble_take_repeat(struct exchange *x, bool has_response)
{
    const struct trackers *all = x->worker->root->trackers;
    const struct endpoint *e = x->attempt.endpoint;
    const struct tracker_evidence *evidence;
    uint64_t now_ms = x->worker->loop->now_ms;
    bool is_slow;

    if (!has_response || !trouble_is_judged(x) || !judgement_covers(e))
        return take_repeat(x, false);
    evidence = worker_endpoint(x->worker, e)->evidence;
    is_slow = is_late_error(x, evidence);
    if (x->result.status == 504 && exceeds(x, evidence, 1, PATIENCE_MIN_MS) && may_only_be_slow(x))
        return false;
    if (judgement_is_saturated(all, x->route.subset, now_ms) ||
        (is_slow && judgement_peers_reach(all, x->route.subset, e, PEERS_WERE_LATE, now_ms)))
        return false;
    return take_repeat(x, is_slow);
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
