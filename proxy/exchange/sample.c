/* sample.c - measures an attempt, and finds the record of its kind. */
#include "proxy/exchange/sample.h"

#include <math.h>

#include "proxy/agents/agents.h"
#include "proxy/telemetry/overdue.h"

#define ANSWER_STREAM_MS 60000 /* streams to a GET that usually last longer only listen */
#define PATIENCE_MIN_MS 100    /* a caller that leaves sooner has probably changed its mind */

/* ---- the wait ---- */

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

/* Returns the time from sent_ns to the answer, or to now. */
static double
waited_since_ms(const struct exchange *x, uint64_t sent_ns)
{
    uint64_t until_ns = x->time.answered_ns, from_ns = GS_MAX(x->attempt.started_ns, sent_ns);
    uint64_t blocked_ms = x->time.blocked_ms;

    if (until_ns < x->attempt.started_ns || is_answered_by_end(x))
        until_ns = x->worker->loop->now_ns;
    if (x->time.blocked_since_ms != 0)
        blocked_ms += x->worker->loop->now_ms - x->time.blocked_since_ms;
    return fmax(((double)until_ns - (double)from_ns) / 1e6 -
                    (is_answered_by_end(x) ? (double)blocked_ms : 0),
                0);
}

double
sample_waited_ms(const struct exchange *x)
{
    return waited_since_ms(x, x->time.uploaded_ns);
}

/* ---- kinds of call ---- */

/* The key stays the same in a process that takes over, because that inherits this seed. */
static uint64_t
key_of(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    return overdue_kind(x, x->worker->proxy->names_seed + endpoint->id);
}

/* Returns the record with which the call is compared. Its baseline is 0 if there is none. A kind
 * that is new is compared with the endpoint's other calls, because its path may only have an
 * unusual id. But another model, another tool or a stream that has begun may take any time. */
static const struct latency_record *
latency_of(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    static const struct latency_record unknown;
    const struct latency_record *own =
        latency_find_kind(&x->worker->proxy->latencies, key_of(x, endpoint));
    bool is_streaming = is_answered_by_end(x) && has_headers(x) && x->result.status < 400;

    if (own && own->baseline_ms > 0)
        return own;
    return x->to.model || agents_calls_tool(x) || is_streaming ? &unknown
                                                               : &endpoint->record.latency;
}

/* ---- samples ---- */

static uint32_t
load_of(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    return x->attempt.tracker
               ? balancer_load_of(x->attempt.tracker, endpoint, false, x->worker->loop->now_ms)
               : 0;
}

static bool
is_protected(const struct exchange *x)
{
    return exchange_is_balanced(x) && !x->route.egress && !x->head.is_connect &&
           !x->worker->root->settings.is_unprotected && judgement_covers(x->attempt.endpoint);
}

void
sample_on_first_attempt(struct exchange *x, struct tracker_evidence *endpoint)
{
    retry_earn(&worker_usage(x->worker, x->route.subset)->budget);
    if (!is_protected(x))
        return;
    x->attempt.load = GS_MAX(load_of(x, endpoint), 1U);
    record_pass_time(&endpoint->record, x->attempt.load - 1, x->worker->loop->now_ms);
}

/* A long poll takes as long as nothing happens, so it shows nothing about a queue. Its path is only
 * a hint, and a plain POST such as /invoke?timeout=30 is work. */
static bool
is_poll(const struct exchange *x)
{
    return (x->head.idempotent || x->head.is_grpc) && overdue_seems_to_poll(&x->head);
}

/* That is a close or a 504. Any other error may simply come at the end of the work. */
static bool
may_be_servers_timeout(const struct exchange *x)
{
    return x->attempt.status == 0 || x->attempt.status == 504;
}

static void
add(struct exchange *x, struct tracker_evidence *endpoint, struct balance_sample *s)
{
    const struct latency_record *kind = latency_of(x, endpoint);

    s->is_retry = x->retries.attempts > 1 && !x->failover && !exchange_is_to_holder(x);
    s->began_load = x->attempt.load;
    s->load = load_of(x, endpoint);
    s->waited_ms = sample_waited_ms(x);
    s->baseline_ms = kind->baseline_ms;
    s->mean_ms = kind->mean_ms;
    s->is_timeout |= s->result == BALANCE_FAILURE && may_be_servers_timeout(x) &&
                     record_is_late(s->waited_ms, s->baseline_ms);
    if ((s->is_timeout || record_is_late(s->waited_ms, s->baseline_ms)) && is_poll(x))
        s->began_load = 0;
    x->attempt.load = 0;
    record_add(&endpoint->record, s, x->worker->loop->now_ms);
}

void
sample_loss(struct exchange *x, struct tracker_evidence *endpoint, enum balance_result result,
            bool is_timeout)
{
    if (exchange_is_balanced(x) && (result != BALANCE_SUCCESS || endpoint->record.has_errors))
        add(x, endpoint, &(struct balance_sample){ result, is_timeout });
}

/* A stream counts with its whole time, because a model that generates slowly may still send its
 * first token at once. The wait for a slot is not the endpoint's time. */
void
sample_answer(struct exchange *x, struct tracker_evidence *endpoint)
{
    const struct gs_loop *loop = x->worker->loop;
    uint64_t sent_ns = GS_MAX(x->attempt.started_ns, attempt_uploaded_ns(x));
    struct balance_sample s;

    if (loop->now_ns - x->attempt.started_ns < BASELINE_MIN_MS * UINT64_C(1000000) &&
        record_is_up_to_date(&endpoint->record, x->attempt.load, loop->now_ms))
        return;
    s = (struct balance_sample){ BALANCE_SUCCESS, .took_ms = waited_since_ms(x, sent_ns) };
    s.first_ms =
        x->time.content_ns > sent_ns ? (double)(x->time.content_ns - sent_ns) / 1e6 : s.took_ms;
    s.is_measured = agents_latency_ns(x, (uint64_t)(s.took_ms * 1e6) + 1) > 0;
    if (s.is_measured)
        s.kind =
            latency_claim_kind(&x->worker->proxy->latencies, key_of(x, endpoint), loop->now_ms);
    add(x, endpoint, &s);
}

void
sample_stream_end(struct exchange *x, struct tracker_evidence *endpoint)
{
    bool has_events = is_stream_of_get(x) && x->result.sent > 0;
    uint64_t now_ms = x->worker->loop->now_ms;
    struct latency_record *kind;

    if (has_events && !x->attempt.only_listens) {
        sample_answer(x, endpoint);
        return;
    }
    if (has_events &&
        (kind = latency_claim_kind(&x->worker->proxy->latencies, key_of(x, endpoint), now_ms)))
        latency_add(kind, sample_waited_ms(x), 0, now_ms);
    sample_result(x, endpoint, BALANCE_SUCCESS);
}

/* ---- the attempt's time ---- */

double
sample_usual_ms(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    const struct latency_record *r = latency_of(x, endpoint);

    r = r->baseline_ms > 0 ? r : &endpoint->record.latency;
    return fmaxf(r->mean_ms, r->last_ms);
}

bool
sample_outlasts_baseline(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    double baseline_ms = latency_of(x, endpoint)->baseline_ms;

    return baseline_ms > 0 && sample_waited_ms(x) > baseline_ms;
}

/* Does the call still wait? A download, a stream that listens, and a conversation in both
 * directions do not. */
static bool
awaits_answer(const struct exchange *x, const struct latency_record *kind)
{
    if (!has_headers(x))
        return true;
    if (is_stream_of_get(x))
        return x->result.sent == 0 && !x->attempt.only_listens;
    if (!x->request_ended || x->attempt.only_listens)
        return false;
    return is_answered_by_end(x) ? kind->baseline_ms > 0 : x->time.answered_ns == 0;
}

/* The caller must have waited for longer than such a call takes without a queue. A node that starts
 * during an overload has only a few answers, and so a baseline above the callers' patience, which
 * no mean of answered calls is.
 *
 * The caller of a stream may wait only a fraction of that for the first event. A full instance
 * would then seem to have the fewest calls, because it loses them early. */
bool
sample_was_given_up(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    const struct latency_record *kind = latency_of(x, endpoint);
    double usual_ms = fmin(kind->baseline_ms, kind->mean_ms);

    if (has_headers(x) && x->result.sent == 0 && x->attempt.load > 1)
        usual_ms = fmin(usual_ms, PATIENCE_MIN_MS);
    return awaits_answer(x, kind) &&
           sample_waited_ms(x) > (usual_ms > 0 ? fmax(usual_ms, PATIENCE_MIN_MS) : HARMLESS_MS);
}

bool
sample_is_late(const struct exchange *x)
{
    return is_protected(x) && !is_poll(x) &&
           (may_be_servers_timeout(x) || sample_waited_ms(x) > HARMLESS_MS) &&
           record_is_late(sample_waited_ms(x),
                          latency_of(x, worker_endpoint(x->worker, x->attempt.endpoint)->evidence)
                              ->baseline_ms);
}

/* A call may be late only because it has waited for a slot or a connection. If that connection then
 * closes at once, it was stale, and no timeout of the server has run out. */
bool
sample_is_hang_up(const struct exchange *x, enum reason r)
{
    uint64_t arrived_ns = GS_MAX(x->attempt.connected_ns, x->attempt.resent_ns);

    return (r == REASON_UPSTREAM_CLOSED || r == REASON_UPSTREAM_RESET) &&
           x->worker->loop->now_ns - arrived_ns > PATIENCE_MIN_MS * UINT64_C(1000000) &&
           sample_is_late(x);
}

static bool
is_quick(const struct latency_record *r)
{
    return r->weight > 0 && fmaxf(r->mean_ms, r->last_ms) <= HARMLESS_MS;
}

/* Many quick polls of a status can hide a few long calls in the endpoint's mean. And a new node
 * gets the answers to those polls first, so if the kind is unknown, the call's own age decides. */
bool
sample_is_quick(const struct exchange *x)
{
    const struct tracker_evidence *e = worker_endpoint(x->worker, x->attempt.endpoint)->evidence;
    const struct latency_record *own =
        latency_find_kind(&x->worker->proxy->latencies, key_of(x, e));

    return is_quick(&e->record.latency) &&
           (own ? is_quick(own) : sample_waited_ms(x) <= HARMLESS_MS);
}

bool
sample_expects_end(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    double baseline_ms = is_stream_of_get(x) ? latency_of(x, endpoint)->baseline_ms : 0;

    return baseline_ms > 0 && baseline_ms < ANSWER_STREAM_MS;
}
