/* hold.c - holds a request before it is sent, and adds up the time of each named wait. The timer of
 * the attempt limits a hold. */
#include "proxy/exchange/hold.h"

#include <gossamer/limits/agents.h>

#include "proxy/agents/agents.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/pace.h"

#define FIELD_HELD "gossamer-held"
/* The most blanks that are skipped at the start of a body. There is a limit because the start is
 * examined again each time that a part of the body arrives. */
#define LEADING_BLANKS_MAX 64

/* ---- named waits ---- */

const struct wait_info hold_waits[WAITS] = {
    [WAIT_NONE] = { .word = "over" },
#define STEP(...)
#define WAIT(id, name, phase, due_to, word, text)                                                  \
    [WAIT_##id] = { name, PHASE_##phase, DUE_TO_##due_to, word, text },
#include "proxy/exchange/steps.def"
#undef STEP
#undef WAIT
};

void
hold_set_wait(struct exchange *x, enum wait wait)
{
    uint64_t now_ns = x->worker->loop->now_ns, waited_ns = now_ns - x->time.wait_began_ns;

    if (x->wait != WAIT_NONE) {
        GS_ASSERT(hold_waits[x->wait].phase < PHASES_OF_WAITS);
        x->time.waited_ns[hold_waits[x->wait].phase] += waited_ns;
        x->attempt.held_ns += gs_fsm_is(&x->fsm, X_SENT) ? waited_ns : 0;
    }
    x->wait = (uint8_t)wait;
    x->time.wait_began_ns = now_ns;
}

/* ---- waits at another node ---- */

static void
send_continue(struct exchange *x, struct field *report)
{
    x->continue_sent = true;
    side_head(x->downstream, &(struct head){ .status = 100,
                                             .phrase = GS_SLICE("Continue"),
                                             .fields = report,
                                             .count = report != NULL });
}

void
hold_report(struct exchange *x, enum wait wait)
{
    if (exchange_is_for_node(x))
        send_continue(x,
                      &(struct field){ GS_SLICE(FIELD_HELD), gs_slice_str(hold_waits[wait].word) });
}

/* A word that this version does not know counts as a wait for the body. */
static enum wait
parse_wait(struct gs_slice word)
{
    for (enum wait w = WAIT_NONE; w < WAITS; w++) {
        if (hold_waits[w].word && gs_slice_eq(word, gs_slice_str(hold_waits[w].word)))
            return w;
    }
    return WAIT_AUTHORIZE_BODY;
}

/* Is it a wait that neither the caller nor the instance's own work has caused? */
static bool
is_imposed(enum wait w)
{
    return w != WAIT_NONE && hold_waits[w].due_to != DUE_TO_CALLER;
}

bool
hold_read_report(struct exchange *x, const struct head *h)
{
    const struct field *f = x->attempt.mesh ? head_find(h, GS_SLICE(FIELD_HELD)) : NULL;
    enum wait wait;

    if (!f)
        return false;
    wait = parse_wait(f->value);
    /* This node sees for itself how long the caller takes to send the body. */
    hold_set_wait(x, is_imposed(wait) ? wait : WAIT_NONE);
    /* The wait for keys has used up a part of the attempt's timeout, so it is remembered when it is
     * over. After a wait for a slot, that timeout begins again. */
    if (x->attempt.held_for != WAIT_KEYS || is_imposed(wait))
        x->attempt.held_for = (uint8_t)wait;
    if (x->head.expects_100 && !x->continue_sent)
        send_continue(x, NULL);
    return true;
}

/* The instance's node resets a held request if its memory runs out, whereas it reports a failure of
 * its instance with a response. So a reset of a held request is not the instance's fault. */
bool
hold_may_cause(const struct exchange *x, enum reason r)
{
    if (r == REASON_RESPONSE_TIMEOUT)
        return is_imposed(x->attempt.held_for) || agents_await_slot(x);
    return x->attempt.held_for != WAIT_NONE &&
           (r == REASON_UPSTREAM_BROKE || r == REASON_UPSTREAM_RESET);
}

/* ---- turns for memory ---- */

static bool
reads_whole_body(const struct exchange *x)
{
    return x->hold && x->hold->body_bytes > 0;
}

/* A large buffer grows by a quarter at a time. */
static size_t
with_growth(size_t bytes)
{
    return bytes + bytes / 4;
}

static void
on_memory(struct intake_ticket *t)
{
    struct upload *u = GS_CONTAINER(t, struct upload, ticket);
    struct exchange *x = u->exchange;

    exchange_charge(x);
    x->time.uploaded_ns = x->worker->loop->now_ns;
    if (!u->is_reported && x->result.status == 0)
        hold_report(x, u->wait);
    u->is_reported = true;
    if (u->is_under_way) {
        side_resume(x->downstream);
        return;
    }
    if (!reads_whole_body(x)) {
        hold_end(x, HOLD_RELEASED);
        return;
    }
    hold_set_wait(x, u->wait);
    side_resume(x->downstream);
}

/* By now, the buffers of a body that is only passed on have grown, and count by themselves. */
static void
on_check(struct intake_ticket *t)
{
    struct upload *u = GS_CONTAINER(t, struct upload, ticket);
    struct exchange *x = u->exchange;
    bool is_slow = x->result.received - u->received < INTAKE_SLOW_BYTES;

    u->received = x->result.received;
    if (x->request_ended || ((reads_whole_body(x) || x->body.is_needed) && !is_slow))
        return;
    x->body.is_needed = false;
    intake_leave(x->worker, t);
    exchange_charge(x);
}

/* Asks for so much memory for the body. Returns false if the request has to wait for on_memory().
 * Only the first such wait is reported, because the number of interim responses is limited. */
static bool
take_memory(struct exchange *x, size_t bytes)
{
    struct upload *u = x->body.upload;

    if (!u) {
        u = x->body.upload = gs_arena_alloc(&x->arena, sizeof(*u));
        *u = (struct upload){ { .on_turn = on_memory, .on_check = on_check }, x };
    }
    u->promised = GS_MAX(bytes, x->body.kept.cap);
    u->received = x->result.received;
    u->wait = x->wait;
    u->is_under_way = gs_fsm_is(&x->fsm, X_SENT);
    if (!intake_ask(x->worker, &u->ticket, exchange_billed_name(x),
                    u->promised - x->body.kept.cap) &&
        !u->is_reported)
        hold_report(x, WAIT_MEMORY);
    exchange_charge(x);
    return exchange_upload_is(x, INTAKE_ADMITTED);
}

static bool
has_turn_for(const struct exchange *x, size_t bytes)
{
    return exchange_upload_is(x, INTAKE_ADMITTED) && x->body.upload->promised >= bytes;
}

struct step_result
hold_for_memory(struct exchange *x)
{
    bool is_large = x->body.is_needed || x->result.received > REPLAY_BYTES_MAX;
    uint64_t usual = is_large ? PROMPT_BYTES_MAX : REPLAY_BYTES_MAX;
    uint64_t length = x->head.has_length ? x->head.length : usual;
    size_t bytes =
        x->body.is_needed ? with_growth(length) : GS_MIN(length, (uint64_t)INTAKE_STREAMED_BYTES);

    if ((!x->head.has_length && has_turn_for(x, bytes)) || take_memory(x, bytes))
        return step_then(THEN_NEXT);
    return hold_start(x, WAIT_MEMORY, INTAKE_WAIT_MS, NULL, NULL);
}

void
hold_on_unsized_upload(struct exchange *x)
{
    bool has_asked = exchange_upload_is(x, INTAKE_WAITING) ||
                     (x->body.upload && x->body.upload->promised >= INTAKE_STREAMED_BYTES);

    if (x->result.received > REPLAY_BYTES_MAX && !has_asked && !x->body.is_needed &&
        hold_is_large_upload(x))
        (void)take_memory(x, INTAKE_STREAMED_BYTES);
}

/* A part of a body that is read whole has arrived. A request asks for its turn only then, so that
 * a client cannot take one with a mere head. If the length is unknown, it asks each time for as
 * much again. */
static void
take_memory_for_whole(struct exchange *x)
{
    bool is_wary = !x->head.has_length && x->worker->loop->blocks.frugal;
    size_t len = x->body.kept.len, free_bytes = is_wary ? OVERLOAD_SMALL_BYTES : REPLAY_BYTES_MAX;
    uint64_t needed = GS_MIN(x->head.has_length ? x->head.length : len, x->hold->body_bytes);
    uint64_t wanted =
        x->head.has_length ? needed : GS_MIN(2 * len + REPLAY_BYTES_MAX, x->hold->body_bytes);

    if (len == 0 || needed <= free_bytes || x->route.is_mirror || x->route.is_inner ||
        exchange_upload_is(x, INTAKE_WAITING) || has_turn_for(x, needed))
        return;
    /* If the step reads only the beginning, the turn must do for the rest too. A second wait would
     * hold that beginning, and a socket whose buffer has grown. */
    if (!take_memory(x, x->hold->body_bytes <= REPLAY_BYTES_MAX ? INTAKE_STREAMED_BYTES
                                                                : with_growth(wanted)))
        hold_set_wait(x, WAIT_MEMORY);
}

/* ---- holds ---- */

struct step_result
hold_start(struct exchange *x, enum wait wait, uint64_t limit_ms, hold_cb on_over, void *arg)
{
    GS_ASSERT(!x->hold && !x->attempt.upstream);
    x->hold = gs_arena_alloc(&x->arena, sizeof(*x->hold));
    *x->hold = (struct hold){ .exchange = x, .on_over = on_over, .arg = arg };
    gs_list_init(&x->hold->link);
    gs_list_remove(&x->attempt.link); /* the endpoint owes no response yet */
    if (!gs_fsm_is(&x->fsm, X_PAUSED))
        gs_fsm_move(&x->fsm, X_PAUSED);
    gs_loop_arm(x->worker->loop, &x->attempt.timer, limit_ms);
    hold_set_wait(x, wait);
    return step_then(THEN_WAIT);
}

void
hold_read_ahead(struct exchange *x, size_t bytes)
{
    if (x->request_ended)
        return;
    x->hold->ahead_bytes = bytes;
    /* Let the buffer exceed `bytes` by two reads from the client. One read passes that size and
     * ends the hold, and another may arrive before the upstream connection can take any bytes. */
    x->body.kept.max = GS_MAX(x->body.kept.max, bytes + 2 * LOOP_SCRATCH_BYTES);
    side_resume(x->downstream); /* reading may have stopped during an earlier attempt */
}

static void
on_turn(struct exchange *x)
{
    if (x->hold && x->hold->awaits_turn)
        hold_end(x, HOLD_RELEASED);
}

/* The hold's time begins again. Otherwise a client could end its bodies just before their timeouts,
 * which would then release them all in one turn. */
static void
await_turn(struct exchange *x, size_t bytes)
{
    x->hold->awaits_turn = true;
    gs_loop_arm(x->worker->loop, &x->attempt.timer, MCP_HOLD_MS);
    pace_later(x, bytes, on_turn);
}

struct step_result
hold_for_turn(struct exchange *x, enum wait wait, size_t bytes, hold_cb on_over, void *arg)
{
    (void)hold_start(x, wait, MCP_HOLD_MS, on_over, arg);
    await_turn(x, bytes);
    return step_then(THEN_WAIT);
}

static bool
lacks_body(const struct exchange *x, size_t bytes, hold_check_cb has_seen_enough)
{
    bool expects_more = bytes > 0 && !x->request_ended && x->body.kept.len <= bytes;

    return expects_more && !(has_seen_enough && has_seen_enough(x));
}

struct step_result
hold_for_body(struct exchange *x, const struct body_wait *h)
{
    /* Several steps may wait for one body. They share the time, or a caller could make the node
     * keep that body once for each of them. */
    uint64_t waited_ms = x->time.waited_ns[PHASE_UPLOAD] / 1000000;
    uint64_t left_ms = waited_ms < h->limit_ms ? h->limit_ms - waited_ms : 1;

    if (!lacks_body(x, h->bytes, h->has_seen_enough)) {
        if (h->bytes > 0 && !pace_take(x, x->body.kept.len))
            return hold_for_turn(x, h->wait, x->body.kept.len, h->on_over, NULL);
        return h->on_over(x, HOLD_RELEASED, NULL);
    }
    (void)hold_start(x, h->wait, left_ms, h->on_over, NULL);
    x->hold->body_bytes = h->bytes;
    x->hold->has_seen_enough = h->has_seen_enough;
    hold_read_ahead(x, h->bytes);
    if (x->head.expects_100 || (x->head.has_length && x->head.length > REPLAY_BYTES_MAX))
        hold_report(x, h->wait);
    if (x->head.expects_100 && !x->continue_sent)
        send_continue(x, NULL);
    take_memory_for_whole(x);
    return step_then(THEN_WAIT);
}

bool
hold_has_other_body(const struct exchange *x)
{
    const struct gs_slice start = gs_buf_slice(&x->body.kept);

    for (size_t i = 0; i < start.len && i < LEADING_BLANKS_MAX; i++) {
        if (gs_slice_find(GS_SLICE(" \t\r\n"), start.ptr[i]) < 0)
            return start.ptr[i] != '{';
    }
    return false;
}

void
hold_cancel(struct exchange *x)
{
    hold_set_wait(x, WAIT_NONE);
    if (!x->hold)
        return;
    if (exchange_upload_is(x, INTAKE_WAITING))
        intake_leave(x->worker, &x->body.upload->ticket);
    gs_list_remove(&x->hold->link);
    gs_loop_disarm(x->worker->loop, &x->attempt.timer);
    x->hold = NULL;
}

void
hold_end(struct exchange *x, enum hold_result result)
{
    const struct hold *h = x->hold;
    bool lacks_memory = result == HOLD_TIMED_OUT && x->wait == WAIT_MEMORY;

    hold_cancel(x);
    if (lacks_memory)
        steps_resume(x, step_refuse(REASON_MEMORY, NULL));
    else
        steps_resume(x, h->on_over ? h->on_over(x, result, h->arg) : step_then(THEN_NEXT));
}

void
hold_on_request(struct exchange *x)
{
    const struct hold *h = x->hold;

    if (h->body_bytes == 0)
        return;
    if (h->body_bytes > REPLAY_BYTES_MAX) /* a step that waits for less reads only the beginning */
        body_read_ahead(x);
    /* Report the hold to the calling node, because this node may drop a large body when memory is
     * short. A small body is never dropped, so it needs no report. */
    if (x->body.kept.len > REPLAY_BYTES_MAX && !x->continue_sent)
        hold_report(x, x->wait);
    if (lacks_body(x, h->body_bytes, h->has_seen_enough))
        take_memory_for_whole(x);
    else if (pace_take(x, x->body.kept.len))
        hold_end(x, HOLD_RELEASED);
    else
        await_turn(x, x->body.kept.len);
}
