/* attempt.c - connects a request to an endpoint, records the result for that endpoint, and retries.
 *
 *   PAUSE ─▶ endpoint ─▶ connection ─▶ request sent ─▶ response headers ─▶ to the client
 *              ▲             │               │             │
 *              │           failed     connection lost,   another node reports that the
 *              │             │        timeout, or        instance has not processed it
 *              │             │        silent node          │
 *              │             ▼               ▼             ▼
 *              └──retry── retry_decide() ──no retry──▶ error response from the proxy
 *
 * If the rule has `retries`, a response can be retried, too.
 *
 * A reused connection that the instance had already closed does not count as an attempt, nor as a
 * failure of the endpoint. The request is sent to the same endpoint again, on a new connection. */

#include "proxy/exchange/exchange.h"

#include "proxy/agents/agents.h"
#include "proxy/authz/enforce.h"
#include "proxy/authz/record.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/connection.h"
#include "proxy/exchange/grpc_call.h"
#include "proxy/exchange/hang.h"
#include "proxy/exchange/hold.h"
#include "proxy/exchange/holder.h"
#include "proxy/exchange/inner.h"
#include "proxy/pods/pod_path.h"
#include "proxy/exchange/sample.h"
#include "proxy/exchange/tunnel.h"
#include "proxy/exchange/upgrade.h"
#include "proxy/telemetry/details.h"
#include "proxy/telemetry/trace.h"

#define RUNS_ON_LOOKS 6 /* in each perTryTimeout; see runs_on_ms() */

/* ---- the end of an attempt ---- */

void
attempt_cancel(struct exchange *x, enum reason r)
{
    struct attempt *a = &x->attempt;
    struct side *upstream = a->upstream;

    if (x->wait != WAIT_NONE)
        hold_cancel(x);
    if (exchange_is_at_holder(x))
        x->retries.was_accepted = holder_was_accepted(x, r);
    agents_on_attempt_end(x, r);
    result_end(x, r);
    agents_release_slot(x, r);
    a->upstream = NULL;
    /* The details of a failure do not apply to the next attempt. */
    x->worker->upstream.failure = NULL;
    gs_loop_disarm(x->worker->loop, &a->timer);
    pool_cancel(x->worker->upstream.pool, &a->waiter);
    gs_list_remove(&a->link);
    a->load = 0;
    gs_list_remove(&a->admitted);
    if (a->record)
        record_end(x);
    gs_list_remove(&a->knock.link);
    if (a->tracker) {
        if (a->trial.token != 0)
            outlier_trial_cancelled(a->tracker, &a->trial);
        if (x->route.inbound)
            atomic_fetch_sub_explicit(&a->tracker->inbound, 1, memory_order_relaxed);
        snapshot_request_ended(x->worker->opts->hub, a->tracker);
        a->tracker = NULL;
    }
    if (upstream)
        side_reset(upstream, r);
}

void
attempt_give_up(struct exchange *x, enum reason r)
{
    const char *details = NULL;

    pod_path_on_failure(x, r);
    if (exchange_is_to_holder(x) && retries_cause(r) == RETRY_CONNECT && r != REASON_LIMIT &&
        !retries_have_usable(x))
        details = details_of_lost_holders(x, r);
    else if (x->attempt.endpoint)
        details = details_of_last_attempt(x, r, retries_withheld(x));
    exchange_fail(x, r, details);
}

/* ---- the connection ---- */

/* Forgets the previous connection, because the request may be sent again within one attempt. */
static void
reset_connection(struct exchange *x)
{
    struct attempt *a = &x->attempt;

    if (x->wait != WAIT_NONE)
        hold_cancel(x);
    agents_on_disconnect(x, REASON_NONE);
    a->upstream = NULL;
    a->connection = NULL;
    a->status = 0;
    a->got_interim = a->reused = a->mesh = a->has_key = a->caller_erred = a->is_error_cut = false;
    a->unknown_code = a->asked_delay_ms = 0;
    a->error_code = NULL;
    a->held_for = WAIT_NONE;
    a->held_ns = 0;
    a->node_reason = REASON_NONE;
    a->is_corporate = a->is_charged = a->is_inner = a->needs_new_connection = false;
    a->is_unprocessed = a->is_sent_whole = false;
    a->peer.addr.family = 0;
    if (!gs_fsm_is(&x->fsm, X_WAITING))
        gs_fsm_move(&x->fsm, X_WAITING);
    pool_cancel(x->worker->upstream.pool, &a->waiter);
}

static struct step_result
fail_attempt(struct exchange *x, enum reason r)
{
    attempt_failed(x, r);
    return step_then(THEN_ENDED);
}

static bool retry(struct exchange *x, const struct failure *why);

/* Moves on to the next target, without blaming this one. */
static struct step_result
skip_target(struct exchange *x, enum reason r, const char *failure)
{
    x->worker->upstream.failure = failure;
    if (!retry(x, &(struct failure){ r, REQUEST_UNPROCESSED, .is_listed = true }))
        attempt_give_up(x, r);
    return step_then(THEN_ENDED);
}

/* A target that is a service of the mesh needs no connection (inner.h). */
static struct step_result
use_service(struct exchange *x, enum inner_target found)
{
    x->attempt.proxied_to = NULL;
    if (found == INNER_FOUND)
        return step_then(THEN_NEXT);
    if (found == INNER_BARRED) /* this must not eject the target for this node's own callers */
        return skip_target(x, REASON_DNS, "a holder sends no calls of other nodes into the mesh");
    x->worker->upstream.failure = "the mesh has no such service on this port";
    return fail_attempt(x, REASON_DNS);
}

/* Neither wait of this step is a hold, because the attempt's timeout runs during both. They end in
 * on_knocked() and on_ready(). */
struct step_result
attempt_connect(struct exchange *x)
{
    struct attempt *a = &x->attempt;
    enum pool_want want = a->needs_new_connection ? POOL_NEW : connection_for(x);
    enum inner_target found = INNER_NONE;
    enum reason r = REASON_MISDIRECTED;

    reset_connection(x);
    connection_describe(x, &a->waiter.options);
    if (a->endpoint->origin && a->endpoint->origin->lacks_key)
        return skip_target(x, REASON_KEY_WITHHELD, NULL);
    if (a->endpoint->origin && a->endpoint->origin->service.len > 0 && !x->head.is_connect &&
        (found = inner_find(x)) != INNER_NONE)
        return use_service(x, found);
    if (tracker_is_unreachable(a->tracker) &&
        reach_is_lost(x->worker->upstream.reach, a->endpoint) && !attempt_waits_for_node(x)) {
        x->worker->upstream.failure = "its node has not responded for several seconds";
        return fail_attempt(x, REASON_CONNECT_REFUSED);
    }
    if (x->root->cluster && !pod_path_prepare(x)) {
        hold_set_wait(x, WAIT_KNOCK);
        return step_then(THEN_WAIT);
    }
    if (x->head.is_connect)
        tunnel_prepare(x);
    if (tunnel_suits_endpoint(x))
        r = pool_acquire(x->worker->upstream.pool, a->endpoint, connection_caller(x), want,
                         &a->waiter, &a->connection);
    if (a->connection)
        return step_then(THEN_NEXT);
    if (r != REASON_NONE)
        return fail_attempt(x, r);
    hold_set_wait(x, WAIT_CONNECTION);
    return step_then(THEN_WAIT);
}

/* ---- the endpoint ---- */

/* Returns the timeout of one attempt, or 0 if it has none. */
static uint64_t
attempt_limit_ms(const struct exchange *x)
{
    const struct route_rule *rule = x->route.rule ?: x->route.holder_rule;
    const struct retry_policy *retries = exchange_retries(x);

    if (retries && retries->attempt_ms > 0)
        return retries->attempt_ms;
    /* The holder has this timeout. Here it would expire before the holder tries its next target. */
    if (exchange_is_to_holder(x))
        return 0;
    return rule && rule->timeout_ms > 0 ? 0 : x->worker->root->settings.response_ms;
}

static const char *
copy_text(struct exchange *x, size_t most, struct gs_slice s)
{
    size_t len = s.len < most ? s.len : most;
    char *out;

    if (len == 0)
        return "";
    out = memcpy(gs_arena_bytes(&x->arena, len + 1), s.ptr, len);
    out[len] = '\0';
    return out;
}

/* Starts the attempt's clock and its timeout. From now on, the wait counts against the endpoint. */
static inline void
await_response(struct exchange *x)
{
    struct attempt *a = &x->attempt;
    struct worker *w = x->worker;
    struct endpoint_state *at;

    a->started_ns = w->loop->now_ns;
    a->runs_until_ms = 0;
    if (exchange_is_in_charge(x) && attempt_limit_ms(x) > 0)
        gs_loop_arm(w->loop, &a->timer, attempt_limit_ms(x));
    if (!exchange_is_balanced(x))
        return;
    at = worker_endpoint(w, a->endpoint);
    at->asked_ns = a->started_ns;
    if (at->evidence->asked_ms < w->loop->now_ms) /* so that workers rarely write to it */
        at->evidence->asked_ms = w->loop->now_ms;
    if (silence_is_possible(at->evidence, w->loop->now_ms))
        silence_on_call(&w->proxy->silences, hang_key(x, at->evidence), w->loop->now_ms);
    gs_list_push_back(&at->awaiting, &a->link);
    if (x->retries.attempts == 1 && a->load == 0)
        sample_on_first_attempt(x, at->evidence);
    if (at->remote && !gs_list_linked(&at->watched))
        mesh_out_watch(w->upstream.mesh_out, at);
}

static struct gs_slice
origin_text(const struct exchange *x, const struct endpoint *e)
{
    if (x->route.egress)
        return x->head.authority;
    return e->origin ? e->origin->text : GS_SLICE_NONE;
}

static void
use_endpoint(struct exchange *x, const struct endpoint *e)
{
    struct attempt *a = &x->attempt;

    GS_ASSERT(!a->tracker);
    x->retries.tried.trackers[x->retries.attempts++ % TRIED_MAX] = e->tracker;
    x->retries.tried.count = x->retries.attempts < TRIED_MAX ? x->retries.attempts : TRIED_MAX;
    a->endpoint = e;
    x->retries.tried.limited = x->retries.tried.may_return = false;
    x->to.addr = x->route.headless.len > 0 ? x->route.original : e->addr;
    x->to.node = copy_text(x, ACCESS_NODE_MAX, e->origin ? GS_SLICE_NONE : e->node);
    x->to.origin = copy_text(x, ACCESS_NAME_MAX, origin_text(x, e));
    x->to.service =
        copy_text(x, ACCESS_NAME_MAX, x->route.headless.len > 0 ? x->route.headless : e->service);
    x->to.version = copy_text(x, ACCESS_VERSION_MAX, endpoint_version(x->route.subset, e));
    x->to.target =
        e->origin && e->origin->is_target ? copy_text(x, HOST_BYTES_MAX, e->origin->name) : NULL;
    x->to.name = x->to.target && x->to.target[0] ? x->to.target : x->to.origin;
    if (exchange_is_to_holder(x))
        x->to.name = HOLDER_TEXT;
    a->tracker = trackers_at(x->root->trackers, e->tracker);
    atomic_fetch_add_explicit(&a->tracker->active, 1, memory_order_relaxed);
    if (x->route.inbound)
        atomic_fetch_add_explicit(&a->tracker->inbound, 1, memory_order_relaxed);
    await_response(x);
}

struct step_result
attempt_use(struct exchange *x)
{
    const struct endpoint *e = x->attempt.picked;
    const char *why = NULL;

    if (x->route.source.netns != 0)
        e = pod_path_avoid_denied(x, e);
    e = agents_find_target(x, e, &why);
    if (!e)
        return step_refuse(REASON_NO_MODEL, why);
    if (x->attempt.trial.token != 0)
        counter_add(&x->worker->counters.trials, 1);
    use_endpoint(x, e);
    result_begin(x);
    agents_on_attempt(x);
    if (x->trace)
        trace_on_attempt(x);
    if (agents_cannot_map_socket(x, e))
        return step_refuse(REASON_NEEDS_HTTP, "this target maps models; use HTTP, not a socket");
    if (agents_cannot_map_model(x, e))
        return step_refuse(REASON_DENIED,
                           "this target maps models; send UTF-8 without compression");
    return x->route.source.netns != 0 ? enforce_admit_pod(x) : step_then(THEN_NEXT);
}

/* The hold was a part of the attempt, as it is if the instance's node holds the request. But the
 * endpoint's latency and timeout count only from now on. */
void
attempt_after_hold(struct exchange *x)
{
    uint64_t started_ns = x->attempt.started_ns;

    await_response(x);
    x->attempt.resent_ns = x->attempt.started_ns;
    x->attempt.started_ns = started_ns;
}

void
attempt_restart_timer(struct exchange *x)
{
    if (attempt_limit_ms(x) > 0)
        gs_loop_arm(x->worker->loop, &x->attempt.timer, attempt_limit_ms(x));
    else
        gs_loop_disarm(x->worker->loop, &x->attempt.timer);
}

void
attempt_move(struct exchange *x)
{
    x->placement->moves++;
    x->result.details = NULL;
    counter_add(&x->worker->counters.moves, 1);
    /* An instance that the request has waited for still counts as tried during the next choice. Its
     * queue has just become shorter, so it might win again, although it is leaving or stuck. */
    if (agents_await_slot(x))
        x->retries.attempts--;
    else
        retries_undo_attempt(x);
    retries_use_newest(x);
    attempt_cancel(x, REASON_PEER_REFUSED);
    steps_restart(x, STEP_PICK);
}

bool
attempt_may_reach(const struct exchange *x, const struct endpoint *e)
{
    return !pod_path_is_denied(x, e) && (!e->local || enforce_may_admit_caller(x, e));
}

/* ---- retries ---- */

struct step_result
attempt_pause(struct exchange *x)
{
    const struct retry_policy *policy = exchange_retries(x);
    struct gs_rng *rng = &x->worker->loop->rng;
    uint64_t pause_ms = policy ? retry_pause_ms(policy, x->retries.attempts, gs_rng_next(rng)) : 0;

    pause_ms = GS_MAX(pause_ms, x->retries.wait_ms);
    /* maxRetries protects the servers from a storm. A call that returns when it was asked to is no
     * part of one, and would keep other callers from their retries for seconds. */
    if (x->retries.wait_ms > 0)
        retries_end(x);
    x->retries.waited_ms += x->retries.wait_ms;
    x->retries.wait_ms = 0;
    return pause_ms > 0 ? hold_start(x, WAIT_PAUSE, pause_ms, NULL, NULL) : step_then(THEN_NEXT);
}

/* Sends the request again if the failure allows that. Returns false if it does not. */
static bool
retry(struct exchange *x, const struct failure *why)
{
    struct worker *w = x->worker;
    enum reason r = why->reason;
    struct retry_decision d = retries_decide(x, why);
    struct side *upstream = x->attempt.upstream;
    struct access_try failed;

    x->retries.used_up = d.exhausted && r != REASON_MOVED;
    if (d.exhausted && x->retries.extensions > 0)
        d.limit = RETRY_IN_TROUBLE;
    if (d.limit != RETRY_UNLIMITED && d.limit != x->retries.limit) {
        /* Count a limit only once, even if it prevents several retries of this request. */
        counter_add(&w->counters.retries_too_large, d.limit == RETRY_TOO_LARGE);
        counter_add(&w->counters.retries_no_memory, d.limit == RETRY_NO_MEMORY);
        x->retries.limit = (uint8_t)d.limit;
    }
    switch (d.action) {
    case RETRY_GIVE_UP:
        return false;
    case RETRY_SAME:
        x->attempt.upstream = NULL;
        if (upstream)
            side_reset(upstream, r);
        x->retries.resent++;
        x->result.details = NULL;
        counter_add(&w->counters.stale, 1);
        x->attempt.needs_new_connection = true;
        steps_restart(x, STEP_CONNECT);
        return true;
    case RETRY_OTHER:
        counter_add(&w->counters.retries[retries_cause(r)], 1);
        if (x->cell)
            stat_add(&x->cell->retries[retries_cause(r)], 1);
        /* The endpoint of the session may be gone, so the retry may use any endpoint. One that has
         * only taken too long still has the session's state, which no other one has. */
        if (r != REASON_NONE && r != REASON_RESPONSE_TIMEOUT)
            x->affinity.session = 0;
        agents_on_retry(x, r);
        x->retries.tried.may_return = retries_may_be_accident(x, why);
        failed = retries_record(x, r);
        exchange_charge(x);
        if (x->trace)
            trace_on_retry(x, &failed);
        retries_use_newest(x);
        attempt_cancel(x, r == REASON_NONE ? x->attempt.grpc : r);
        x->result.status = 0;
        x->result.has_grpc_status = false;
        steps_restart(x, STEP_PAUSE);
        return true;
    }
    return false;
}

/* timeouts.connect is short, so that requests move to another endpoint quickly, but that means that
 * a single lost SYN causes a timeout. So if no other endpoint is usable, we try this one again,
 * unless a policy has set the connect timeout. A sticky client also stays while its node is only
 * suspect. A request that has no other place stays for as long as its machine may be paused. */
static bool
may_reconnect(struct exchange *x)
{
    const struct subset *s = x->route.subset;
    const struct attempt *a = &x->attempt;

    if (exchange_is_for_node(x) || x->body.state != BODY_KEPT)
        return false;
    if (attempt_waits_for_node(x) || (x->affinity.key != 0 && attempt_may_be_false_alarm(x)))
        return true;
    if (x->retries.reconnects == RECONNECTS_MAX ||
        (s->connections && s->connections->connect_ms > 0))
        return false;
    return a->endpoint->tier == TIER_HEALTHY && !outlier_is_ejected(a->tracker) &&
           !retries_have_usable(x);
}

/* Connects to the same endpoint again after a connect has timed out, and returns true if it did. */
static bool
reconnect(struct exchange *x)
{
    struct attempt *a = &x->attempt;
    struct side *upstream = a->upstream;

    if (!may_reconnect(x))
        return false;
    x->retries.reconnects += x->retries.reconnects < RECONNECTS_MAX;
    x->result.details = NULL;
    a->upstream = NULL;
    if (upstream)
        side_reset(upstream, REASON_CONNECT_TIMEOUT);
    steps_restart(x, STEP_CONNECT);
    return true;
}

void
attempt_failed(struct exchange *x, enum reason reported)
{
    enum reason r = retries_credible_reason(x, reported);
    bool is_sent = gs_fsm_is(&x->fsm, X_SENT);
    /* Another node responds if its instance hangs up, so here only the link can have been lost. */
    bool is_hang_up = is_sent && !x->attempt.mesh && sample_is_hang_up(x, r);
    bool stale = is_sent && x->attempt.reused && !is_hang_up &&
                 (r == REASON_UPSTREAM_UNREAD || r == REASON_UPSTREAM_CLOSED);

    if (!GS_HOLDS(r != REASON_NONE)) {
        attempt_give_up(x, REASON_OWN_FAULT);
        return;
    }
    if (r == REASON_OVERFLOW || r == REASON_EGRESS || r == REASON_DENIED ||
        (r == REASON_MISDIRECTED && tunnel_is_unexpected(x))) {
        /* This node has refused the request, so no endpoint is blamed and there is no retry. */
        attempt_give_up(x, r);
        return;
    }
    if (r == REASON_UPSTREAM_RESET && grpc_call_is_overdue(x)) {
        /* The server has reset the call because its timer for the deadline fired before ours. */
        result_abandoned(x);
        attempt_give_up(x, REASON_DEADLINE);
        return;
    }
    if (r == REASON_CONNECT_TIMEOUT && reconnect(x))
        return;
    if (!hold_may_cause(x, r) &&
        (!stale || (r == REASON_UPSTREAM_CLOSED && !result_forgive_stale(x))))
        result_failure(x, r);
    if (!retry(x, &(struct failure){ r, retries_progress(x, r), stale, .is_hang_up = is_hang_up }))
        attempt_give_up(x, r);
}

/* The node has dropped the attempt because memory ran out. Another caller may have filled the
 * memory, so the request is retried if that is safe. */
void
attempt_lacked_memory(struct exchange *x)
{
    if (!retry(x, &(struct failure){ REASON_MEMORY, REQUEST_SENT, x->attempt.reused }))
        exchange_cut(x, REASON_MEMORY, NULL);
}

void
attempt_timed_out(struct exchange *x)
{
    const struct attempt *a = &x->attempt;
    uint64_t lasted_ns =
        x->worker->loop->now_ns - (a->resent_ns > a->started_ns ? a->resent_ns : a->started_ns);

    if (agents_await_slot(x)) {
        x->route.retry_after_s = 1;
        result_failure(x, REASON_NO_SLOT);
        attempt_give_up(x, REASON_NO_SLOT);
        return;
    }
    /* Blame the endpoint for the timeout only if it has had at least half of the request's total
     * time to respond. It may have had much less, because the last attempt may have just started,
     * or may have just finished sending the request's body. */
    if (a->tracker && !x->hold && !hold_may_cause(x, REASON_RESPONSE_TIMEOUT) &&
        2 * lasted_ns >= x->worker->loop->now_ns - x->time.started_ns)
        result_failure(x, REASON_RESPONSE_TIMEOUT);
    attempt_give_up(x, REASON_RESPONSE_TIMEOUT);
}

/* Call this at perTryTimeout. If a retry would not help, the attempt keeps its place instead. That
 * uses up one retry, so the rule keeps its total time. Meanwhile we look again several times,
 * because its caller may not wait for the end of that time. Returns the time until then, or 0. */
static uint64_t
runs_on_ms(struct exchange *x)
{
    const struct retry_policy *policy = exchange_retries(x);
    uint64_t now_ms = x->worker->loop->now_ms, until_ms = x->attempt.runs_until_ms;
    bool has_retry;

    if (!policy || !gs_fsm_is(&x->fsm, X_SENT) || body_waits_for_caller(x) ||
        !retry_lists_failure(policy, REASON_RESPONSE_TIMEOUT))
        return 0;
    has_retry = x->retries.attempts + x->retries.extensions - x->retries.hand_backs <=
                GS_MIN(policy->count, (uint32_t)UINT8_MAX);
    if (has_retry ? retries_may_cut(x) : now_ms >= until_ms)
        return 0;
    if (now_ms >= until_ms) {
        retries_count_withheld(x);
        x->retries.extensions++;
        x->attempt.runs_until_ms = until_ms = now_ms + attempt_limit_ms(x);
    }
    return GS_MIN(until_ms - now_ms, attempt_limit_ms(x) / RUNS_ON_LOOKS + 1);
}

static void
on_timer(struct gs_timer *t)
{
    struct exchange *x = GS_CONTAINER(t, struct exchange, attempt.timer);
    uint64_t more_ms = gs_fsm_is(&x->fsm, X_SENT)
                           ? exchange_extension_ms(x, attempt_uploaded_ns(x), attempt_limit_ms(x))
                           : 0;

    if (more_ms > 0) {
        gs_loop_arm(x->worker->loop, t, more_ms);
    } else if (gs_fsm_is(&x->fsm, X_RESPONDING)) {
        result_trial_lasts(x);
    } else if (x->hold) {
        hold_end(x, HOLD_TIMED_OUT);
    } else if ((more_ms = runs_on_ms(x)) > 0) {
        gs_loop_arm(x->worker->loop, t, more_ms);
    } else {
        attempt_failed(x, REASON_RESPONSE_TIMEOUT);
    }
}

/* ---- responses ---- */

/* If another node has made this error response itself, returns what that node reports about the
 * request: whether its instance has processed it. Returns OUTCOME_NONE for a 4xx response other
 * than 421. Those go to the client, because other endpoints would respond alike. */
static enum mux_outcome
outcome_of(const struct exchange *x, const struct head *h)
{
    const struct field *f;
    enum mux_outcome outcome;

    if (!x->attempt.mesh || (h->status < 500 && h->status != 421))
        return OUTCOME_NONE;
    f = head_find(h, GS_SLICE("gossamer-outcome"));
    outcome = f ? mux_outcome_parse(f->value) : OUTCOME_NONE;
    return outcome == OUTCOME_NOT_PROCESSED && x->attempt.got_interim ? OUTCOME_UNKNOWN : outcome;
}

/* Handles the response of a node whose instance had no slot for the request. Returns true if the
 * request is sent again. One that has waited there is not, because a second wait would only make
 * its caller give up before it gets the Retry-After. Nor is a call of a session, which another
 * instance would end with 404. */
static bool
slot_refused(struct exchange *x, enum reason r)
{
    bool is_movable = x->placement && x->placement->claim.is_movable;

    if (r == REASON_SLOT_TAKEN && is_movable && x->body.state == BODY_KEPT) {
        attempt_move(x);
        return true;
    }
    result_failure(x, REASON_NO_SLOT);
    return (r == REASON_SLOT_TAKEN || !(agents_await_slot(x) || affinity_is_at_home(x))) &&
           retry(x, &(struct failure){ REASON_PEER_REFUSED, REQUEST_UNPROCESSED, false });
}

/* Handles an error response that another node has made. Returns true if the request is sent
 * again. */
static bool
node_responded(struct exchange *x, const struct head *h, enum mux_outcome outcome)
{
    bool is_hang_up, stale;
    enum reason r;

    details_from_node(x, h);
    r = x->attempt.node_reason;
    switch (outcome) {
    case OUTCOME_NOT_PROCESSED:
        if (r == REASON_NO_SLOT || r == REASON_SLOT_TAKEN)
            return slot_refused(x, r);
        if (r == REASON_CONNECT_TIMEOUT && reconnect(x))
            return true;
        result_failure(x, r == REASON_CONNECT_TIMEOUT || r == REASON_CONNECT_REFUSED
                              ? REASON_CONNECT_REFUSED
                              : REASON_PEER_REFUSED);
        return retry(x, &(struct failure){ REASON_PEER_REFUSED, REQUEST_UNPROCESSED, false });
    case OUTCOME_UNKNOWN:
    case OUTCOME_STALE:
        is_hang_up = sample_is_hang_up(x, r);
        stale = outcome == OUTCOME_STALE && !is_hang_up;
        if (r == REASON_MEMORY || r == REASON_OWN_FAULT) /* the node has failed, not its instance */
            result_failure(x, REASON_PEER_REFUSED);
        else if (!stale || !result_forgive_stale(x))
            result_failure(x, REASON_UPSTREAM_CLOSED);
        return retry(x, &(struct failure){ REASON_UPSTREAM_CLOSED, REQUEST_SENT, stale,
                                           .is_hang_up = is_hang_up });
    case OUTCOME_PROCESSED:
    case OUTCOME_NONE:
        break;
    }
    result_failure(x, REASON_UPSTREAM_HEAD);
    return retry(x, &(struct failure){ REASON_UPSTREAM_HEAD, REQUEST_PROCESSED, false });
}

/* Handles the response of a holder (holder.h). Returns true if the request is sent again. */
static bool
holder_responded(struct exchange *x, const struct head *h)
{
    enum reason refusal = holder_refused_key(h);

    if (refusal != REASON_NONE) {
        x->result.status = h->status;
        result_failure(x, refusal);
        if (retries_have_usable(x) && /* otherwise this was the last holder, which has charged it */
            retry(x, &(struct failure){ refusal, REQUEST_UNPROCESSED, .is_listed = true }))
            return true;
        x->result.reason = refusal;
        return false;
    }
    if (holder_is_rate_limited(h)) {
        x->result.status = h->status;
        result_response(x, h->status, REASON_NONE);
        return retries_have_usable(x) &&
               retry(x, &(struct failure){ REASON_NONE, REQUEST_UNPROCESSED, .is_listed = true });
    }
    if (outcome_of(x, h) == OUTCOME_NOT_PROCESSED)
        return node_responded(x, h, OUTCOME_NOT_PROCESSED);
    if (!h->has_own_field || !head_find(h, GS_SLICE("gossamer-outcome")))
        return attempt_judge_status(x, h);
    details_from_node(x, h);
    if (h->status >= 500)
        return attempt_judge_status(x, h);
    x->result.is_refused_by_node = true; /* for example by a budget, which is no reason to retry */
    result_refused(x);
    return false;
}

bool
attempt_fail_over(struct exchange *x, enum reason r)
{
    return exchange_retries(x) && !x->affinity.session && retries_have_endpoint(x) &&
           retry(x, &(struct failure){ r, REQUEST_PROCESSED, .is_listed = true });
}

bool
attempt_judge_status(struct exchange *x, const struct head *h)
{
    const struct retry_policy *policy = exchange_retries(x);
    enum reason grpc =
        x->head.is_grpc && h->status == 200 ? grpc_call_read_status(x, h) : REASON_NONE;
    unsigned status = grpc != REASON_NONE ? reason_grpc_equivalent(grpc) : h->status;

    if ((h->status == 401 || h->status == 403) && x->attempt.mesh &&
        head_find(h, GS_SLICE("gossamer-outcome"))) {
        details_from_node(x, h);
        x->result.is_refused_by_node = true;
        result_refused(x);
        return false;
    }
    agents_on_status(x, status);
    if (status == 401 && x->attempt.has_key && !x->attempt.caller_erred) {
        agents_on_key_refused(x);
        if (attempt_fail_over(x, REASON_KEY_REFUSED))
            return true;
        x->result.reason = REASON_KEY_REFUSED;
        return false;
    }
    x->attempt.grpc = grpc;
    if (grpc != REASON_NONE)
        x->attempt.caller_erred = grpc_call_is_overdue(x);
    result_response(x, status, REASON_NONE);
    x->retries.tried.limited = h->status == 429;
    if (h->status == 429 || h->status == 503) {
        bool is_endpoints_limit =
            exchange_is_balanced(x) && !x->attempt.caller_erred && !x->attempt.is_inner;

        if (is_endpoints_limit)
            cooling_on_response(x->worker, x->attempt.endpoint, &x->retries.tried, h,
                                x->attempt.asked_delay_ms,
                                x->failover || hang_is_at_shared_target(x));
    }
    if (x->placement && x->placement->lacks_model && retries_have_usable(x)) {
        x->result.status = h->status;
        if (retry(x, &(struct failure){ REASON_NONE, REQUEST_UNPROCESSED, false }))
            return true;
    } else if (policy && retries_are_wanted(x, policy, h)) {
        x->result.status = h->status;
        if (retry(x, &(struct failure){ REASON_NONE, REQUEST_PROCESSED, false }))
            return true;
    }
    x->result.reason = grpc;
    return false;
}

/* Sends the request to the same endpoint again, after the node has changed the request. This is not
 * a retry, and the first response does not count for or against the endpoint. */
static void
resend(struct exchange *x)
{
    struct side *upstream = x->attempt.upstream;

    x->attempt.upstream = NULL;
    if (upstream)
        side_reset(upstream, REASON_MOVED);
    gs_list_remove(&x->attempt.link);
    await_response(x);
    steps_restart(x, STEP_CONNECT);
}

/* Returns true if the request is retried, or if the caller has got another response. */
static bool
judge_response(struct exchange *x, const struct head *h)
{
    enum mux_outcome outcome;

    if (exchange_is_to_holder(x))
        return holder_responded(x, h);
    x->attempt.got_429 = h->status == 429;
    outcome = outcome_of(x, h);
    return outcome != OUTCOME_NONE ? node_responded(x, h, outcome) : agents_judge_response(x, h);
}

bool
attempt_response(struct exchange *x, const struct head *h)
{
    GS_ASSERT(gs_fsm_is(&x->fsm, X_SENT));
    if (x->wait != WAIT_NONE) /* the instance's node has not reported the end of its wait */
        hold_set_wait(x, WAIT_NONE);
    if (h->status == 101 && !upgrade_was_offered(x->head.upgrade, h->upgrade)) {
        x->worker->upstream.failure = "status 101 with a protocol that the request has not offered";
        attempt_failed(x, REASON_UPSTREAM_UPGRADE);
        return true;
    }
    if (h->status == 407 && x->attempt.proxied_to) {
        /* A 407 of the corporate proxy counts as a failed connect, as it does after a CONNECT. */
        x->worker->upstream.failure = "the corporate proxy has responded with 407";
        attempt_failed(x, REASON_CONNECT_REFUSED);
        return true;
    }
    if (agents_need_resend(x, h)) {
        resend(x);
        return true;
    }
    if (judge_response(x, h))
        return true;
    gs_loop_disarm(x->worker->loop, &x->attempt.timer);
    /* If this attempt is a trial, which tests an ejected endpoint, a timer ends the trial. Waiting
     * for the end of the response could take hours if it is a stream. */
    if (x->attempt.trial.token != 0 && x->attempt.undecided)
        gs_loop_arm(x->worker->loop, &x->attempt.timer, result_trial_limit_ms(x));
    else if (x->attempt.trial.token != 0)
        /* The response was neither a success nor a failure, so the trial proves nothing. */
        outlier_trial_cancelled(x->attempt.tracker, &x->attempt.trial);
    retries_end(x);
    gs_list_remove(&x->attempt.link);
    return false;
}

static void
on_ready(struct pool_waiter *waiter, struct upstream *conn, enum reason why)
{
    struct exchange *x = GS_CONTAINER(waiter, struct exchange, attempt.waiter);

    GS_ASSERT(gs_fsm_is(&x->fsm, X_WAITING));
    hold_set_wait(x, WAIT_NONE);
    x->attempt.connection = conn;
    /* A wait for maxConnections is not the endpoint's delay, so that gets its whole timeout. */
    if (waiter->was_pending && gs_timer_armed(&x->attempt.timer))
        attempt_restart_timer(x);
    if (waiter->was_pending)
        x->attempt.resent_ns = x->worker->loop->now_ns;
    if (conn)
        steps_resume(x, step_then(THEN_NEXT));
    else
        attempt_failed(x, why);
}

/* Continues after the test of NetworkPolicy (knock.h). If the policy denies the connection, that is
 * no fault of the endpoint, and trying another endpoint uses up no retry. */
static void
on_knocked(struct knock_waiter *waiter, bool allowed)
{
    struct exchange *x = GS_CONTAINER(waiter, struct exchange, attempt.knock);

    if (allowed) {
        steps_restart(x, STEP_CONNECT);
    } else if (pod_path_may_try_other(x)) {
        x->retries.attempts--;
        attempt_cancel(x, REASON_NETWORK_POLICY);
        steps_restart(x, STEP_PICK);
    } else {
        attempt_give_up(x, REASON_NETWORK_POLICY);
    }
}

void
attempt_init(struct exchange *x)
{
    gs_list_init(&x->attempt.link);
    gs_list_init(&x->attempt.admitted);
    x->retries.tried.head = &x->head;
    x->to = (struct access_target){
        .node = "", .service = "", .origin = "", .name = "", .version = ""
    };
    gs_list_init(&x->attempt.waiter.link);
    x->attempt.waiter.ready = on_ready;
    gs_list_init(&x->attempt.knock.link);
    x->attempt.knock.done = on_knocked;
    gs_timer_init(&x->attempt.timer, on_timer);
}

/* If the request cannot be retried, it keeps waiting, because the endpoint may still respond. */
void
attempt_retry_elsewhere(struct exchange *x)
{
    (void)retry(x, &(struct failure){ REASON_MOVED, retries_progress(x, REASON_MOVED), false });
}
