/* hold.c - holds a request before it is sent. The timer of the attempt limits the time. */
#include "proxy/exchange/hold.h"

#include "proxy/inference/placement.h"

#define FIELD_HELD "gossamer-held"
/* The most blanks that are skipped at the start of a body. There is a limit because the start is
 * examined again each time that a part of the body arrives. */
#define LEADING_BLANKS_MAX 64

static const char *const cause_names[] = { [HOLD_NONE] = "over",
                                           [HOLD_FOR_BODY] = "body",
                                           [HOLD_FOR_KEYS] = "keys",
                                           [HOLD_FOR_SLOT] = "slot" };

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
hold_report(struct exchange *x, enum hold_cause cause)
{
    if (exchange_is_for_node(x))
        send_continue(x, &(struct field){ GS_SLICE(FIELD_HELD), gs_slice_str(cause_names[cause]) });
}

/* A cause that this version does not know counts as HOLD_FOR_BODY. */
static enum hold_cause
parse_cause(struct gs_slice text)
{
    for (enum hold_cause c = HOLD_NONE; c < GS_COUNT(cause_names); c++) {
        if (gs_slice_eq(text, gs_slice_str(cause_names[c])))
            return c;
    }
    return HOLD_FOR_BODY;
}

bool
hold_read_report(struct exchange *x, const struct head *h)
{
    const struct field *f = x->attempt.mesh ? head_find(h, GS_SLICE(FIELD_HELD)) : NULL;
    enum hold_cause cause;

    if (!f)
        return false;
    cause = parse_cause(f->value);
    if (x->attempt.held_for != HOLD_FOR_KEYS || cause != HOLD_FOR_BODY)
        x->attempt.held_for = (uint8_t)cause;
    if (x->head.expects_100 && !x->continue_sent)
        send_continue(x, NULL);
    return true;
}

void
hold_start(struct exchange *x, uint64_t limit_ms, hold_cb on_over, void *arg)
{
    GS_ASSERT(!x->hold && !x->attempt.upstream);
    x->hold = gs_arena_alloc(&x->arena, sizeof(*x->hold));
    *x->hold = (struct hold){ .exchange = x, .on_over = on_over, .arg = arg };
    gs_list_init(&x->hold->link);
    gs_list_remove(&x->attempt.link); /* the endpoint owes no response yet */
    if (!gs_fsm_is(&x->fsm, X_PAUSED))
        gs_fsm_move(&x->fsm, X_PAUSED);
    gs_loop_arm(x->worker->loop, &x->attempt.timer, limit_ms);
}

void
hold_read_ahead(struct exchange *x, size_t bytes)
{
    if (x->request_ended)
        return;
    x->hold->ahead_bytes = bytes;
    /* Let the buffer exceed `bytes` by two reads from the client. One read passes that size and
     * ends the hold, and another may arrive before the upstream connection can take any bytes. */
    if (x->body.kept.max < bytes + 2 * LOOP_SCRATCH_BYTES)
        x->body.kept.max = bytes + 2 * LOOP_SCRATCH_BYTES;
    side_resume(x->downstream); /* reading may have stopped during an earlier attempt */
}

void
hold_for_body(struct exchange *x, size_t bytes, uint64_t limit_ms, hold_check_cb has_seen_enough,
              hold_cb on_over, void *arg)
{
    GS_ASSERT(!x->request_ended && x->body.kept.len <= bytes);
    hold_start(x, limit_ms, on_over, arg);
    x->hold->body_bytes = bytes;
    x->hold->has_seen_enough = has_seen_enough;
    hold_read_ahead(x, bytes);
    if (x->head.expects_100 || (x->head.has_length && x->head.length > REPLAY_BYTES_MAX))
        hold_report(x, HOLD_FOR_BODY);
    if (x->head.expects_100 && !x->continue_sent)
        send_continue(x, NULL);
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
    gs_list_remove(&x->hold->link);
    gs_loop_disarm(x->worker->loop, &x->attempt.timer);
    x->hold = NULL;
}

void
hold_end(struct exchange *x, enum hold_result result)
{
    const struct hold *h = x->hold;

    hold_cancel(x);
    h->on_over(x, result, h->arg);
}

void
hold_on_request(struct exchange *x)
{
    const struct hold *h = x->hold;
    bool has_all = x->request_ended || x->body.kept.len > h->body_bytes;

    if (h->body_bytes == 0)
        return;
    /* Report the hold to the calling node, because this node may drop a large body when memory is
     * short. A small body is never dropped, so it needs no report. */
    if (x->body.kept.len > REPLAY_BYTES_MAX && !x->continue_sent)
        hold_report(x, HOLD_FOR_BODY);
    if (has_all || (h->has_seen_enough && h->has_seen_enough(x)))
        hold_end(x, HOLD_RELEASED);
}

/* Returns true if the failure `r` may be due to the other node holding the request, and not to its
 * instance. That node resets a held request if its memory runs out, whereas it reports a failure of
 * its instance with a response. So a reset of a held request is not the instance's fault. */
bool
hold_may_cause(const struct exchange *x, enum reason r)
{
    if (r == REASON_RESPONSE_TIMEOUT)
        return x->attempt.held_for == HOLD_FOR_KEYS || wait_is_open(x);
    return x->attempt.held_for != HOLD_NONE &&
           (r == REASON_UPSTREAM_BROKE || r == REASON_UPSTREAM_RESET);
}
