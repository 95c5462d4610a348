/* work.c - counts the streams that only listen, and the tasks that run without an open request. */
#include "proxy/agents/calls/work.h"

#include "proxy/agents/calls/call.h"
#include "proxy/exchange/sample.h"

#define QUIET_MS 2000                 /* see work_review_old_call() */
#define ERRAND_NS UINT64_C(100000000) /* see work_latency_ns() */

static struct tracker_evidence *
evidence_of(const struct exchange *x)
{
    const struct trackers *all = x->worker->root->trackers;

    return trackers_evidence(all, (uint32_t)(x->attempt.tracker - trackers_at(all, 0)));
}

/* ---- streams ---- */

/* A client of MCP accepts both JSON and events. Only its first request, which begins the session,
 * lacks the header with the version. */
bool
work_opens_listener(const struct head *h)
{
    struct gs_slice accept = head_value(h, GS_SLICE("accept"));

    if (h->upgrade.len > 0)
        return true;
    if (!gs_slice_contains(accept, "text/event-stream"))
        return false;
    if (h->idempotent ||
        gs_slice_among(head_value(h, GS_SLICE("mcp-method")), "subscriptions/listen events/stream"))
        return true;
    return gs_slice_contains(accept, "application/json") && !h->has_a2a_version &&
           !head_find(h, GS_SLICE("mcp-protocol-version"));
}

/* Unlike call_only_listens(), this may guess, because a mistake only shifts some new requests. The
 * stream of a POST is its answer, and a WebSocket to a model carries calls, so both are work. */
static bool
only_listens(const struct exchange *x)
{
    if (x->result.status == 101)
        return !x->socket;
    if (call_method(x))
        return call_only_listens(x);
    return x->head.idempotent && x->result.is_event_stream &&
           !sample_expects_end(x, evidence_of(x));
}

static void
set_listening(struct exchange *x, bool listens)
{
    uint32_t change = listens ? 1 : UINT32_MAX;

    if (x->attempt.only_listens == listens)
        return;
    x->attempt.only_listens = listens;
    evidence_of(x)->listeners += change;
    x->worker->proxy->listening_streams += change;
    if (listens && x->attempt.waiter.active && x->attempt.upstream &&
        evidence_of(x)->listeners <= POOL_LISTENERS_MAX)
        pool_exempt(x->worker->upstream.pool, &x->attempt.waiter, x->attempt.connection);
}

void
work_on_stream(struct exchange *x)
{
    if (x->attempt.tracker && exchange_is_balanced(x))
        set_listening(x, only_listens(x));
}

/* Nothing in a gRPC call shows that it subscribes to events. But one that has no deadline, has been
 * open for long and has been quiet since its last message probably does. */
void
work_review_old_call(struct exchange *x)
{
    if (x->head.is_grpc && x->time.deadline_ns == 0 && gs_fsm_is(&x->fsm, X_RESPONDING) &&
        x->attempt.tracker && exchange_is_balanced(x))
        set_listening(x, x->worker->loop->now_ms > x->time.moved_ms + QUIET_MS);
}

void
work_end_listening(struct exchange *x)
{
    set_listening(x, false);
}

/* ---- tasks ----
 *
 * The node sees that a task has ended only if its client asks through this node, and many clients
 * never do. So a task counts only in the period in which it was last seen to run, and in the next
 * one (union task_counts). Each poll renews that. */

/* A handle has only a byte for its period, in which 0 means that it is not counted. */
static uint8_t
mark_of(uint32_t period)
{
    return (uint8_t)(period % UINT8_MAX + 1);
}

/* Adds `change` to the count of the period with this mark, unless that period has expired. */
static void
add_task(const struct exchange *x, uint8_t mark, int change)
{
    _Atomic uint64_t *shared = &evidence_of(x)->tasks;
    union task_counts former = { .bits = *shared }, next;

    do {
        next = task_counts_at(former, x->worker->loop->now_ms);
        for (uint32_t age = 0; age < GS_COUNT(next.by_age); age++) {
            int count = next.by_age[age] + change;

            if (mark_of(next.period - age) == mark && count >= 0 && count <= UINT16_MAX)
                next.by_age[age] = (uint16_t)count;
        }
    } while (!atomic_compare_exchange_weak(shared, &former.bits, next.bits));
}

void
work_forget_task(struct exchange *x, const struct handle *former)
{
    if (former->counted != 0 && former->endpoint == x->call->endpoint && x->attempt.tracker)
        add_task(x, former->counted, -1);
}

/* In a stream, the last reply may be an artifact, which has no state. */
static bool
task_still_runs(const struct agent_call *c)
{
    return c->recorded_ms != 0 && c->state <= TASK_WORKING;
}

void
work_leave_task(struct exchange *x)
{
    struct handles *all = x->worker->proxy->handles;
    struct handle h, former;

    if (!task_still_runs(x->call) || !x->attempt.tracker || !exchange_is_balanced(x))
        return;
    h = handles_find(all, x->call->task);
    if (h.endpoint != x->call->endpoint || (h.flags & HANDLE_ENDED))
        return;
    h.counted = mark_of(task_period(x->worker->loop->now_ms));
    h.flags = 0;
    former = handles_put(all, h, 0);
    work_forget_task(x, &former);
    add_task(x, h.counted, 1);
}

/* Suppose that one instance accepts a task in 2 ms, and another in 7 ms because it is further away.
 * That does not make it three times slower at the task. The same holds for polls and for the agent
 * card. So such an errand is not measured, unless the instance takes unusually long for it. */
uint64_t
work_latency_ns(const struct exchange *x, uint64_t took_ns)
{
    const struct method *m = call_method(x);

    if (!m || x->call->request.is_doubtful || m->protocol == PROTOCOL_RESPONSES)
        return took_ns;
    if (m->protocol == PROTOCOL_CARD || task_still_runs(x->call) ||
        (m->kind != METHOD_WORK && x->call->request.task != 0))
        return took_ns < ERRAND_NS ? 0 : took_ns;
    return took_ns;
}
