/* hold.c - holds a request before it is sent. The timer of the attempt limits the time. */
#include "proxy/exchange/hold.h"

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
hold_for_body(struct exchange *x, size_t bytes, uint64_t limit_ms, hold_cb on_over, void *arg)
{
    struct head go_on = { .status = 100, .phrase = GS_SLICE("Continue") };

    GS_ASSERT(!x->request_ended && x->body.kept.len <= bytes);
    hold_start(x, limit_ms, on_over, arg);
    x->hold->body_bytes = bytes;
    /* One read ends the hold, and another may follow before the connection has room. */
    if (x->body.kept.max < bytes + 2 * LOOP_SCRATCH_BYTES)
        x->body.kept.max = bytes + 2 * LOOP_SCRATCH_BYTES;
    if (x->head.expects_100 && !x->continue_sent) {
        x->continue_sent = true;
        side_head(x->downstream, &go_on);
    }
    side_resume(x->downstream); /* reading may have stopped during an earlier attempt */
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
    if (x->hold->body_bytes > 0 && (x->request_ended || x->body.kept.len > x->hold->body_bytes))
        hold_end(x, HOLD_RELEASED);
}
