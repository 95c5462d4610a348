/* unhealthy.c - moves requests that still wait for response headers away from endpoints that have
 * become unhealthy or unreachable. A request moves only if it may be retried and there is a better
 * endpoint for it.
 *
 * A report about an endpoint, such as a failed health check, moves only requests that were not sent
 * yet. A server that stops in good order closes its listener first, and so fails its check while it
 * finishes its calls. To repeat those would run them twice. Gossip's report that a node is dead is
 * no proof either, because our own connection to that node may still work. If that connection is
 * silent too, mesh_out.c detects it sooner than gossip does.
 *
 * A call of a session or a task never moves here, because no other endpoint could serve it. It
 * moves only when its connection fails (attempt.c). */
#include "proxy/exchange/exchange.h"

#include <gossamer/limits/http.h>
#include <gossamer/limits/io.h>

#include "proxy/exchange/sample.h"

static bool
subset_has(const struct service *s, const struct exchange *x, const struct endpoint *e)
{
    uint32_t at = service_subset(s, x->route.subset->name);

    return at < s->subset_count &&
           GS_ANY(i, s->subsets[at].count, s->subsets[at].endpoints[i] == e);
}

/* Move the next exchange from `waiting` back to at->awaiting, and return it. NULL: none. */
static struct exchange *
next_waiting(struct gs_list *waiting, struct endpoint_state *at)
{
    struct gs_list *n = gs_list_pop_front(waiting);

    if (!n)
        return NULL;
    gs_list_push_back(&at->awaiting, n);
    return GS_LIST_ENTRY(n, struct exchange, attempt.link);
}

/* There is one exception for a request that was sent. A pod outside the mesh is called directly,
 * so no PING tests its machine, and only gossip shows that the machine is gone. */
static bool
report_moves(const struct exchange *x, const struct endpoint *e)
{
    return !affinity_is_at_home(x) &&
           (gs_fsm_is(&x->fsm, X_WAITING) || (e->tier == TIER_LOST && e->origin));
}

static void
leave_unhealthy(struct worker *w, const struct service *s, const struct endpoint *e)
{
    struct endpoint_state *at =
        atomic_load_explicit(&w->tables.endpoints[e->tracker], memory_order_relaxed);
    struct gs_list waiting;
    struct exchange *x;

    if (!at || at->generation != e->generation)
        return;
    gs_list_init(&waiting);
    gs_list_splice(&waiting, &at->awaiting);
    while ((x = next_waiting(&waiting, at))) {
        GS_ASSERT(x->attempt.tracker == worker_tracker(w, e));
        /* An unhealthy endpoint stays in its subset only if all others are unhealthy too, and then
         * a retry would not help. */
        if (report_moves(x, e) && same_service(s, x->route.service) && !subset_has(s, x, e))
            attempt_retry_elsewhere(x);
    }
}

/* The more harm a retry does if the node turns out to be healthy, the longer the request waits. A
 * sticky client would lose its state. And a route that retries a POST after a reset
 * does not mean that a few lost packets should run it twice.
 *
 * Suppose that GETs take 20 s, and that a network stalls for half a second. To move them all would
 * throw their work away, and give the other instances twice as much to do. Their callers hardly
 * notice one more second of waiting. */
static enum mesh_silence
silence_that_moves(const struct exchange *x)
{
    if (x->affinity.key != 0)
        return MESH_SILENCE_CERTAIN;
    if (retries_progress(x, REASON_MOVED) == REQUEST_UNPROCESSED)
        return MESH_SILENCE_BRIEF;
    return x->head.idempotent && sample_is_quick(x) ? MESH_SILENCE_BRIEF : MESH_SILENCE_LONG;
}

/* Returns when the attempt was sent, or UINT64_MAX if it still waits for a connection. */
static uint64_t
sent_ms(const struct exchange *x)
{
    return gs_fsm_is(&x->fsm, X_WAITING) ? UINT64_MAX : x->attempt.connected_ns / 1000000;
}

void
attempt_on_silent_node(struct endpoint_state *at, enum mesh_silence silence, uint64_t before_ms)
{
    struct gs_list waiting;
    struct exchange *x;

    gs_list_init(&waiting);
    gs_list_splice(&waiting, &at->awaiting);
    while ((x = next_waiting(&waiting, at))) {
        const struct service *service;
        const struct subset *newest = retries_newest_subset(x, &service);

        if (sent_ms(x) <= before_ms && silence >= silence_that_moves(x) &&
            !affinity_is_at_home(x) &&
            pick_has_usable(BALANCER(x->worker, newest ?: x->route.subset), &x->retries.tried))
            attempt_retry_elsewhere(x);
    }
}

/* For TCP, the other node first connects to its instance. So a timeout may be the fault of that
 * instance, unless there is an alarm about the node. Such an alarm becomes a certainty by itself
 * (reach.c), so the attempt's age, which includes its waits on this node, does not count then. */
bool
attempt_may_be_false_alarm(const struct exchange *x)
{
    const struct attempt *a = &x->attempt;
    bool is_remote = !a->endpoint->local && !a->endpoint->origin;

    if (tracker_is_unreachable(a->tracker))
        return tracker_reach(a->tracker) == TRACKER_SUSPECT;
    if (x->worker->loop->now_ns - a->started_ns >= REACH_CERTAIN_MS * UINT64_C(1000000))
        return false;
    return is_remote && gs_fsm_is(&x->fsm, X_WAITING) && !x->head.is_connect;
}

/* A silent node becomes TRACKER_GONE by itself. Then the attempt's age does not count, because it
 * includes the waits on this node. */
static bool
waits_at_home(const struct exchange *x)
{
    const struct attempt *a = &x->attempt;
    const struct service *service;
    const struct subset *newest;

    if (!affinity_is_at_home(x) || affinity_is_given_up(x->root, x->route.subset, a->endpoint))
        return false;
    newest = retries_newest_subset(x, &service);
    if (newest && !affinity_endpoint(x->root, newest, x->affinity.session))
        return false;
    return tracker_is_unreachable(a->tracker) ||
           x->worker->loop->now_ns - a->started_ns < STREAM_DEAD_MS * UINT64_C(1000000);
}

bool
attempt_waits_for_node(const struct exchange *x)
{
    const struct connection_policy *policy = x->route.subset->connections;
    enum tracker_reach reach = tracker_reach(x->attempt.tracker);

    if (waits_at_home(x))
        return true;
    return (reach == TRACKER_SUSPECT || reach == TRACKER_SILENT) && exchange_is_balanced(x) &&
           !(policy && policy->connect_ms > 0) && !retries_have_usable(x);
}

void
attempt_on_snapshot(struct worker *w, const struct snapshot *previous)
{
    const struct snapshot *root = w->root;

    GS_ASSERT(previous != root);
    for (uint32_t i = 0; i < root->service_count; i++) {
        const struct service *s = root->services[i];

        if (!s || (i < previous->service_count && previous->services[i] == s))
            continue;
        GS_EACH(const struct endpoint, e, s->endpoints, s->endpoint_count) {
            if (e->tier == TIER_UNHEALTHY || e->tier == TIER_LOST)
                leave_unhealthy(w, s, e);
        }
    }
}
