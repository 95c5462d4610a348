/* wait.c - lets a request wait at its instance's node until the instance has a free slot. Start
 * reading at wait_for_slot().
 *
 * The wait comes after authorization, so a caller that is denied takes no place in the queue. If
 * the request is from another node, that node gets a 100 response when the wait begins and another
 * when it ends (hold.h). So it can keep the wait out of the instance's latency and timeouts.
 *
 * The slot belongs to the attempt, and is freed however that ends. So a caller that dies cannot
 * leak one. */
#include "proxy/agents/inference/placement.h"

#include "proxy/agents/calls/call.h"
#include "proxy/authz/enforce.h"
#include "proxy/exchange/hold.h"
#include "proxy/exchange/pace.h"

/* ---- handing a request back ---- */

/* The caller's node places the request again. That is routine, so it is neither counted as a failed
 * request nor traced. */
static struct step_result
hand_back(struct exchange *x, const char *details)
{
    result_ignore(x);
    x->trace = NULL;
    return step_refuse(REASON_SLOT_TAKEN, details);
}

static void
fail(struct exchange *x, struct step_result refusal)
{
    exchange_fail(x, refusal.reason, refusal.details);
}

/* Two nodes may choose the last free slot at the same moment. The loser is handed back at once. */
bool
wait_on_request(struct exchange *x, const struct head *h)
{
    static const struct prefix none;
    const struct endpoint *e = x->route.only;
    struct claim *c = &placement_of(x)->claim;

    claim_parse(head_value(h, GS_SLICE(CLAIM_FIELD)), c);
    if (!claim_is_missed(c, load_bid(x->worker, e, wait_line_of(x), &none).position) ||
        !attempt_may_reach(x, e))
        return true;
    fail(x, hand_back(x, NULL));
    return false;
}

static bool
is_stopping(const struct worker *w)
{
    return w->end > PROXY_RETIRE;
}

/* The end of a drain resets all connections, and a caller must then assume that its POST was
 * processed. So a wait ends a little earlier, with a response that allows a retry. */
static void
end_before_drain(struct exchange *x)
{
    struct worker *w = x->worker;
    uint64_t from_ms = w->loop->now_ms + w->root->settings.drain_ms / 10;
    uint64_t left_ms = w->drain_timer.due_ms > from_ms ? w->drain_timer.due_ms - from_ms : 1;

    if (is_stopping(w) && w->loop->now_ms + left_ms < x->attempt.timer.due_ms)
        gs_loop_arm(w->loop, &x->attempt.timer, left_ms);
}

/* If an instance or its node leaves, the caller's node withdraws the request (auction.c), because
 * only that node can tell whether there is another place for it. This function acts first only if
 * the instance must get no more requests, or a new process has taken over. */
static void
review(struct exchange *x)
{
    struct placement *p = x->placement;
    const struct endpoint *e = enforce_current_endpoint(x);
    bool is_excluded = e && e->excluded != EXCLUDE_NONE;

    if (e && e->serving.slots + x->attempt.endpoint->serving.slots > 0)
        load_set_slots(&p->stay, e->serving.slots);
    end_before_drain(x);
    if (p->claim.is_movable && exchange_is_for_node(x) &&
        (is_excluded || x->worker->end == PROXY_RETIRE))
        fail(x, hand_back(x, "no slot is free, and the instance or its node is leaving"));
    else if (p->claim.is_movable && is_excluded)
        attempt_move(x);
    else if (is_excluded)
        exchange_fail(x, REASON_EXCLUDED, NULL);
}

void
wait_review(struct worker *w)
{
    struct gs_list waiting, *n;

    /* A request that moves may begin to wait again, at the end of the worker's list. */
    gs_list_init(&waiting);
    gs_list_splice(&waiting, &w->exchanges.queued);
    while ((n = gs_list_pop_front(&waiting))) {
        gs_list_push_back(&w->exchanges.queued, n);
        review(GS_LIST_ENTRY(n, struct hold, link)->exchange);
    }
}

/* ---- the wait ---- */

static uint64_t
limit_ms(const struct claim *c)
{
    if (c->wait_s == 0)
        return SLOT_WAIT_MS;
    return c->wait_s < SLOT_WAIT_MAX_MS / 1000 ? c->wait_s * UINT64_C(1000) : SLOT_WAIT_MAX_MS;
}

static struct step_result
refuse(struct exchange *x, const char *why)
{
    /* The length of a queue at another node is not known here. */
    x->route.retry_after_s = x->placement->stay.load ? load_retry_after_s(&x->placement->stay) : 1;
    return step_refuse(REASON_NO_SLOT, gs_arena_printf(&x->arena, "%s: %s",
                                                       reason_info(REASON_NO_SLOT)->text, why));
}

static struct step_result
give_up(struct exchange *x)
{
    if (!is_stopping(x->worker))
        return refuse(x, "the request has waited too long; a route's timeout can allow more");
    if (exchange_is_for_node(x))
        return hand_back(x, "no slot is free, and the instance's node stops");
    return refuse(x, "the node stops");
}

static struct step_result
on_over(struct exchange *x, enum hold_result result, void *arg GS_UNUSED)
{
    struct placement *p = x->placement;

    if (result == HOLD_TIMED_OUT)
        return give_up(x);
    if (p->stay.ticket.state == TICKET_WITHDRAWN)
        return hand_back(x, "no slot is free, and the caller's node has found another instance");
    if (p->stay.ticket.state == TICKET_DROPPED)
        return refuse(x, "the queue is full, and this caller has the most requests in it");
    p->dequeued_ns = x->worker->loop->now_ns;
    counter_add(&x->worker->counters.slot_wait_ms, (p->dequeued_ns - p->queued_ns) / 1000000);
    hold_report(x, WAIT_NONE);
    return step_then(THEN_NEXT);
}

static void
add_prompt(struct exchange *x)
{
    struct placement *p = x->placement;
    uint32_t blocks = prefix_blocks(p->claim.prefix.count), seen_blocks;

    if (blocks == 0)
        return;
    seen_blocks = load_add_prompt(&p->stay, &p->claim.prefix);
    p->cached_percent = (int)(100 * seen_blocks / blocks);
    counter_add(&x->worker->counters.prompt_blocks, blocks);
    counter_add(&x->worker->counters.prompt_blocks_seen, seen_blocks);
}

static void
read_message(struct exchange *x)
{
    x->placement->message = MESSAGE_UNREAD;
    if (x->hold && wait_is_open(x))
        wait_on_body_end(x);
}

static void
read_message_later(struct exchange *x)
{
    if (x->placement->message == MESSAGE_POSTPONED)
        pace_later(x, x->body.kept.len, read_message);
}

struct step_result
wait_for_slot(struct exchange *x)
{
    const struct endpoint *e = x->attempt.endpoint;
    struct placement *p = x->placement;
    struct worker *w = x->worker;
    enum ticket_state state;

    if (!wait_needs_slot(x, e))
        return step_then(THEN_NEXT);
    if (x->root != w->root) /* the number of slots may have changed while the request was held */
        e = enforce_current_endpoint(x) ?: e;
    state = load_enter(w, e, wait_line_of(x), &p->claim, &p->stay);
    if (state == TICKET_DROPPED)
        return refuse(x, "the queue is full");
    if (!x->route.source.is_untrusted)
        add_prompt(x);
    if (state == TICKET_SERVED)
        return step_then(THEN_NEXT);
    counter_add(&w->counters.slot_waits, 1);
    p->queued_ns = w->loop->now_ns;
    (void)hold_start(x, WAIT_SLOT, limit_ms(&p->claim), on_over, NULL);
    end_before_drain(x);
    hold_read_ahead(x, REPLAY_LARGE_BYTES_MAX);
    gs_list_push_back(&w->exchanges.queued, &x->hold->link);
    hold_report(x, WAIT_SLOT);
    read_message_later(x);
    if (exchange_is_balanced(x))
        auction_on_wait(x);
    return step_then(THEN_WAIT);
}

void
wait_on_body_end(struct exchange *x)
{
    if (wait_needs_slot(x, x->attempt.endpoint)) {
        read_message_later(x);
        return;
    }
    load_leave(&x->placement->stay);
    hold_end(x, HOLD_RELEASED);
}

void
wait_on_stalled_upload(struct exchange *x)
{
    fail(x, refuse(x, "the request's body has waited for timeouts.body_idle"));
}

uint64_t
wait_limit_extension(const struct exchange *x, uint64_t more_ms)
{
    uint64_t dequeued_ns = x->placement->dequeued_ns, sent_ns = x->attempt.connected_ns;
    uint64_t since_ns = dequeued_ns > sent_ns ? dequeued_ns : sent_ns;
    uint64_t used_ms = (x->worker->loop->now_ns - since_ns) / 1000000;

    if (used_ms >= x->time.timeout_ms)
        return 0;
    return more_ms < x->time.timeout_ms - used_ms ? more_ms : x->time.timeout_ms - used_ms;
}

static void
resume_uploads(struct worker *w)
{
    w->exchanges.has_paused_uploads = false;
    GS_LIST_EACH_SAFE(n, &w->exchanges.queued)
        hold_read_ahead(GS_LIST_ENTRY(n, struct hold, link)->exchange, REPLAY_LARGE_BYTES_MAX);
}

void
wait_on_wake(struct worker *w)
{
    for (struct stay *s; !gs_list_empty(&w->exchanges.queued) && (s = load_take_ready(w));) {
        struct exchange *x = GS_CONTAINER(s, struct placement, stay)->exchange;

        GS_ASSERT(x->hold);
        GS_ASSERT(wait_is_open(x));
        hold_end(x, HOLD_RELEASED);
    }
    if (w->exchanges.has_paused_uploads && !w->loop->blocks.frugal)
        resume_uploads(w);
}

/* ---- the response ---- */

/* A stream on which an MCP client only listens would keep its slot for ever. But any request can
 * pose as such a one, so it is not believed where a model might be behind it. */
void
wait_on_response(struct exchange *x)
{
    if (x->attempt.endpoint->serving.models || placement_is_model_call(&x->head))
        return;
    if (call_only_listens(x))
        load_leave(&x->placement->stay);
    else if (x->head.idempotent && x->result.is_event_stream)
        x->placement->may_be_mcp_session = true;
}

/* New hashes displace those of other callers. So the hashes of a peer that is no full node count
 * only once the instance has accepted the request, and only for as many bytes as it really had. */
static void
add_untrusted_prompt(struct exchange *x)
{
    struct prefix *p = &x->placement->claim.prefix;

    while (prefix_blocks(p->count) > x->result.received / PREFIX_BLOCK_BYTES)
        p->count--;
    if (x->result.status / 100 == 2)
        add_prompt(x);
}

void
wait_on_data(struct exchange *x)
{
    struct placement *p = x->placement;

    /* With MCP's old transport, the client's calls would wait for the slot that its GET has. It
     * sends none before the first event, by which we recognize that GET. */
    if (p->may_be_mcp_session && x->result.is_mcp_session) {
        p->may_be_mcp_session = false;
        load_leave(&p->stay);
    }
    if (p->has_responded || !p->stay.load)
        return;
    p->has_responded = true;
    if (x->route.source.is_untrusted)
        add_untrusted_prompt(x);
    if (x->result.is_event_stream && !x->route.source.is_untrusted)
        load_on_stream(&p->stay);
    else
        load_on_body(&p->stay);
}

/* ---- a wait at another node ---- */

/* The other node ends a wait that lasts too long. The timer here only protects against one that
 * does not, and so only the first wait on a connection counts. */
#define REPORT_MARGIN_MS 5000

void
wait_on_report(struct exchange *x)
{
    bool is_waiting = x->wait == WAIT_SLOT;
    struct placement *p = x->placement;
    struct gs_loop *loop = x->worker->loop;

    if (is_waiting && (p->queued_ns == 0 || p->queued_ns < x->attempt.connected_ns)) {
        p->queued_ns = loop->now_ns;
        p->dequeued_ns = 0;
        gs_loop_arm(loop, &x->attempt.timer, limit_ms(&p->claim) + REPORT_MARGIN_MS);
        auction_on_wait(x);
    } else if (!is_waiting && wait_is_open(x)) {
        p->dequeued_ns = x->attempt.resent_ns = loop->now_ns;
        attempt_restart_timer(x);
    }
}
