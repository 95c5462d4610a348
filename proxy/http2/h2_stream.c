/* mux_stream.c - a stream of a mux as a struct stream. Output waits in base.queue for flow control.
 * Input goes to the sink at once, or waits in `in` while the sink has no room.
 *
 * All events except data are reported by a deferred call (`work`). So no event comes from inside a
 * call on the stream, and a sink may close any stream of the mux while it handles an event. */
#include "proxy/http2/h2_parts.h"

static const char *const ms_names[] = { "headers", "opening", "open", "lost", "closing" };
static const uint32_t ms_moves[] = {
    [MS_HEADERS] = GS_FSM_BIT(MS_OPEN) | GS_FSM_BIT(MS_CLOSING),
    [MS_OPENING] = GS_FSM_BIT(MS_OPEN) | GS_FSM_BIT(MS_LOST) | GS_FSM_BIT(MS_CLOSING),
    [MS_OPEN] = GS_FSM_BIT(MS_LOST) | GS_FSM_BIT(MS_CLOSING),
    [MS_LOST] = GS_FSM_BIT(MS_CLOSING),
    [MS_CLOSING] = 0,
};
static const struct gs_fsm_def ms_fsm = { "mux_stream", ms_names, ms_moves, MS_STATES };

static struct gs_block_pool *
pool_of(const struct mux_stream *ms)
{
    return &ms->mux->loop->blocks;
}

static void
do_free(struct gs_defer *g)
{
    struct mux_stream *ms = GS_CONTAINER(g, struct mux_stream, deferred_free);

    gs_free(ms);
}

/* Free the stream when HTTP/2 has closed it and its sink has got `closed`. */
static void
maybe_free(struct mux_stream *ms)
{
    struct mux *m = ms->mux;

    if (ms->in_session || !gs_fsm_is(&ms->fsm, MS_CLOSING) || ms->reported != REPORTED_CLOSED ||
        !gs_list_linked(&ms->link))
        return;
    mux_head_free(ms);
    GS_ASSERT(!ms->call);
    gs_defer_cancel(&ms->work);
    gs_list_remove(&ms->link);
    gs_blocks_clear(&ms->in, pool_of(ms));
    gs_blocks_clear(&ms->base.queue, pool_of(ms));
    gs_block_pool_charge(pool_of(ms), &ms->charged, 0);
    pool_of(ms)->promised_bytes -= ms->window - MUX_WINDOW_BYTES;
    gs_loop_free_later(m->loop, &ms->deferred_free, do_free);
    mux_maybe_ended(m);
}

static void
work_later(struct mux_stream *ms)
{
    gs_loop_defer(ms->mux->loop, &ms->work);
}

void
mux_stream_drop(struct mux_stream *ms)
{
    if (!gs_fsm_is(&ms->fsm, MS_CLOSING))
        gs_fsm_move(&ms->fsm, MS_CLOSING);
    ms->base.closing = 1;
    ms->reported = REPORTED_CLOSED;
    ms->closed_ms = ms->mux->loop->now_ms;
    maybe_free(ms);
}

/* ---- input ---- */

/* Pass as many bytes to the sink as it has room for; returns their number. */
static size_t
pass_on(struct mux_stream *ms, struct gs_slice bytes)
{
    struct stream *s = &ms->base;
    size_t done = 0;

    while (done < bytes.len && !s->closing && !gs_fsm_is(&ms->fsm, MS_LOST)) {
        size_t n = s->sink_ops->room(s->sink);

        if (n == 0)
            break;
        if (n > bytes.len - done)
            n = bytes.len - done;
        s->sink_ops->data(s->sink, gs_slice(bytes.ptr + done, n));
        done += n;
    }
    GS_ASSERT(done <= bytes.len);
    if (done > 0)
        mux_wire_consumed(ms, done);
    return done;
}

/* Pass on input that had to wait. It is copied to the loop's scratch buffer first, because the sink
 * may close the stream, which frees the blocks, while it still reads. */
static void
deliver(struct mux_stream *ms)
{
    struct stream *s = &ms->base;

    while (ms->in.bytes > 0 && !s->closing) {
        size_t room = s->sink_ops->room(s->sink);
        struct gs_slice bytes = gs_slice(s->loop->scratch, 0);

        if (room == 0)
            return; /* the sink calls resume when it has room */
        if (room > LOOP_SCRATCH_BYTES)
            room = LOOP_SCRATCH_BYTES;
        while (ms->in.bytes > 0 && bytes.len < room) {
            struct iovec iov;
            size_t n = room - bytes.len;

            (void)gs_blocks_iov(&ms->in, &iov, 1);
            if (n > iov.iov_len)
                n = iov.iov_len;
            memcpy(s->loop->scratch + bytes.len, iov.iov_base, n);
            gs_blocks_consume(&ms->in, pool_of(ms), n);
            bytes.len += n;
        }
        mux_wire_consumed(ms, bytes.len);
        s->sink_ops->data(s->sink, bytes);
    }
}

/* Buffered input counts against the loop's budget. When that is used up, only streams with slow
 * readers are reset. */
static void
buffer(struct mux_stream *ms, struct gs_slice bytes)
{
    struct mux *m = ms->mux;

    if (m->loop->blocks.pressure == GS_PRESSURE_FULL) {
        mux_refused(m, REASON_MUX_OVERLOAD);
        mux_wire_reset(ms, MUX_CODE_ENHANCE_YOUR_CALM);
        gs_blocks_clear(&ms->in, pool_of(ms));
        gs_fsm_move(&ms->fsm, MS_LOST);
        ms->lost = STREAM_RESET;
        work_later(ms);
        return;
    }
    gs_blocks_put(&ms->in, pool_of(ms), bytes.ptr, bytes.len);
}

void
mux_stream_data(struct mux_stream *ms, struct gs_slice bytes)
{
    size_t n = 0;

    if (ms->refused || gs_fsm_is(&ms->fsm, MS_HEADERS) || gs_fsm_is(&ms->fsm, MS_OPENING) ||
        ms->input != INPUT_OPEN)
        return; /* a reset was submitted, by us or by nghttp2 */
    if (gs_fsm_is(&ms->fsm, MS_CLOSING) || gs_fsm_is(&ms->fsm, MS_LOST)) {
        mux_wire_consumed(ms, bytes.len);
        mux_wire_reset(ms, MUX_CODE_CANCEL); /* the sink had ended it normally */
        return;
    }
    if (ms->in.bytes == 0)
        n = pass_on(ms, bytes);
    if (n < bytes.len && gs_fsm_is(&ms->fsm, MS_OPEN))
        buffer(ms, gs_slice_from(bytes, n));
}

void
mux_stream_ended(struct mux_stream *ms)
{
    ms->input = INPUT_ENDED;
    work_later(ms);
}

void
mux_stream_response(struct mux_stream *ms, struct mux_refusal response)
{
    if (!gs_fsm_is(&ms->fsm, MS_OPENING))
        return;
    if (response.status / 100 == 2) {
        gs_fsm_move(&ms->fsm, MS_OPEN);
        ms->connected_due = true;
    } else {
        gs_fsm_move(&ms->fsm, MS_LOST);
        ms->refusal = response;
        ms->lost = STREAM_REFUSED;
        mux_wire_reset(ms, MUX_CODE_CANCEL);
    }
    work_later(ms);
}

/* HTTP/2 has closed the stream: both sides ended, it was reset, or the connection was lost. Input
 * that was complete before that is still delivered. */
void
mux_stream_left_session(struct mux_stream *ms)
{
    GS_ASSERT(ms->in_session);
    ms->in_session = false;
    ms->deferred = false;
    gs_blocks_clear(&ms->base.queue, pool_of(ms));
    switch ((enum mux_stream_state)ms->fsm.state) {
    case MS_HEADERS:
        mux_stream_drop(ms);
        return;
    case MS_OPENING:
    case MS_OPEN:
        if (ms->input != INPUT_OPEN && gs_fsm_is(&ms->fsm, MS_OPEN)) {
            if (!ms->output_ended)
                ms->input = INPUT_ENDED_RESET; /* reported after the input that still waits */
            break;
        }
        ms->lost = gs_fsm_is(&ms->fsm, MS_OPENING) ? STREAM_REFUSED : STREAM_RESET;
        gs_fsm_move(&ms->fsm, MS_LOST);
        gs_blocks_clear(&ms->in, pool_of(ms));
        break;
    default:
        break;
    }
    work_later(ms);
}

/* ---- output ---- */

void
mux_stream_sent(struct mux_stream *ms, size_t bytes)
{
    GS_ASSERT(bytes <= ms->base.queue.bytes);
    ms->base.sent += bytes;
    gs_blocks_consume(&ms->base.queue, pool_of(ms), bytes);
    if (ms->drained_due && ms->base.queue.bytes <= STREAM_LOW_BYTES)
        work_later(ms);
}

static void
ms_write(struct stream *s, const struct iovec *iov, int count)
{
    struct mux_stream *ms = mux_stream_of(s);

    GS_ASSERT(!ms->output_ended);
    if (!ms->in_session || gs_fsm_is(&ms->fsm, MS_LOST))
        return; /* the sink gets `ended`, or has got it */
    for (int i = 0; i < count; i++)
        gs_blocks_put(&s->queue, pool_of(ms), iov[i].iov_base, iov[i].iov_len);
    ms->drained_due = ms->drained_due || s->queue.bytes > STREAM_LOW_BYTES;
    mux_wire_resume(ms);
    /* Send a large body while it is in the CPU's cache. */
    if (s->queue.bytes >= STREAM_HIGH_BYTES && mux_running(ms->mux))
        gs_loop_at_event_end(s->loop, &ms->mux->flush);
}

static void
ms_flush(struct stream *s)
{
    (void)s; /* the mux writes the output of all streams at the end of the turn */
}

static void
ms_shutdown(struct stream *s)
{
    struct mux_stream *ms = mux_stream_of(s);

    GS_ASSERT(!ms->output_ended);
    ms->output_ended = true;
    if (ms->in_session)
        mux_wire_resume(ms);
}

static void
ms_resume(struct stream *s)
{
    struct mux_stream *ms = mux_stream_of(s);

    if (ms->in.bytes > 0)
        work_later(ms);
}

static void
end(struct mux_stream *ms)
{
    gs_fsm_move(&ms->fsm, MS_CLOSING);
    ms->closed_ms = ms->mux->loop->now_ms;
    work_later(ms);
}

/* If both sides have ended, the queue is still sent, followed by END_STREAM. Otherwise, a stream
 * with queued output or waiting input is reset, so that the peer does not take a partial message
 * for a complete one. */
static void
ms_close(struct stream *s)
{
    struct mux_stream *ms = mux_stream_of(s);
    bool opened = gs_fsm_is(&ms->fsm, MS_OPEN);
    bool unread = ms->in.bytes > 0;

    end(ms);
    if (!ms->in_session || (opened && ms->output_ended && ms->input != INPUT_OPEN && !unread))
        return;
    if (!opened || unread || s->queue.bytes > 0)
        mux_wire_reset(ms, MUX_CODE_CANCEL);
    else if (!ms->output_ended)
        ms_shutdown(s);
    else if (ms->input == INPUT_OPEN)
        mux_wire_reset(ms, MUX_CODE_NONE);
}

static void
ms_abort(struct stream *s)
{
    struct mux_stream *ms = mux_stream_of(s);

    end(ms);
    if (ms->in_session)
        mux_wire_reset(ms, MUX_CODE_CANCEL);
}

static bool
ms_stale(struct stream *s)
{
    struct mux_stream *ms = mux_stream_of(s);

    return !gs_fsm_is(&ms->fsm, MS_OPEN) || !ms->in_session || ms->input != INPUT_OPEN ||
           ms->in.bytes > 0 || ms->mux->draining;
}

static size_t
ms_held(const struct stream *s)
{
    return gs_blocks_held(&mux_stream_of((struct stream *)(uintptr_t)s)->in);
}

static const struct stream_ops ms_ops = { ms_write, ms_flush, ms_shutdown, ms_resume,
                                          ms_close, ms_abort, ms_stale,    .held = ms_held };

/* ---- events ---- */

static void
report_end(struct mux_stream *ms)
{
    struct stream *s = &ms->base;

    if (ms->input != INPUT_OPEN && ms->in.bytes == 0 && ms->reported == REPORTED_NONE &&
        gs_fsm_is(&ms->fsm, MS_OPEN)) {
        ms->reported = REPORTED_EOF;
        s->sink_ops->ended(s->sink, STREAM_EOF);
    }
    if (ms->input == INPUT_ENDED_RESET && ms->reported == REPORTED_EOF &&
        gs_fsm_is(&ms->fsm, MS_OPEN)) {
        gs_fsm_move(&ms->fsm, MS_LOST);
        ms->lost = STREAM_RESET;
    }
    if (gs_fsm_is(&ms->fsm, MS_LOST) && ms->reported < REPORTED_LOST) {
        ms->reported = REPORTED_LOST;
        s->sink_ops->ended(s->sink, ms->lost);
    }
}

static void
on_work(struct gs_defer *d)
{
    struct mux_stream *ms = GS_CONTAINER(d, struct mux_stream, work);
    struct stream *s = &ms->base;

    if (gs_fsm_is(&ms->fsm, MS_CLOSING)) {
        gs_blocks_clear(&ms->in, pool_of(ms));
        if (ms->reported != REPORTED_CLOSED) {
            ms->reported = REPORTED_CLOSED;
            s->sink_ops->closed(s->sink);
        }
        maybe_free(ms);
        return;
    }
    if (ms->connected_due) {
        ms->connected_due = false;
        if (s->sink_ops->connected)
            s->sink_ops->connected(s->sink);
    }
    deliver(ms);
    if (!s->closing)
        report_end(ms);
    if (!s->closing && ms->drained_due && s->queue.bytes <= STREAM_LOW_BYTES) {
        ms->drained_due = false;
        s->sink_ops->drained(s->sink);
    }
}

struct mux_stream *
mux_stream_new(struct mux *m, enum mux_stream_state state)
{
    struct mux_stream *ms = gs_zalloc(sizeof(*ms));

    GS_ASSERT(state == MS_HEADERS || state == MS_OPENING);
    ms->base.ops = &ms_ops;
    ms->base.loop = m->loop;
    gs_list_init(&ms->base.dirty);
    gs_blocks_init(&ms->base.queue);
    gs_blocks_init(&ms->in);
    gs_list_init(&ms->deferred_free.link);
    gs_defer_init(&ms->work, on_work);
    gs_fsm_init(&ms->fsm, &ms_fsm, state);
    ms->mux = m;
    ms->window = ms->credit = MUX_WINDOW_BYTES;
    if (m->role == MUX_SERVER)
        gs_block_pool_charge(pool_of(ms), &ms->charged, BUDGET_STREAM_BYTES);
    gs_list_init(&ms->link);
    gs_list_push_back(&m->streams, &ms->link);
    return ms;
}

/* ---- public ---- */

void
mux_accept(struct stream *s)
{
    struct mux_stream *ms = mux_stream_of(s);

    GS_ASSERT(ms->mux->role == MUX_SERVER);
    GS_ASSERT(ms->in_session);
    gs_fsm_move(&ms->fsm, MS_OPEN);
    mux_wire_respond(ms, 200, NULL);
}

void
mux_refuse(struct stream *s, unsigned status, enum mux_outcome outcome)
{
    struct mux_stream *ms = mux_stream_of(s);

    GS_ASSERT(gs_fsm_is(&ms->fsm, MS_HEADERS));
    mux_wire_refuse(ms, status, outcome);
    ms->refused = true;
    mux_stream_drop(ms);
}

struct mux_refusal
mux_stream_refusal(const struct stream *s)
{
    return GS_CONTAINER((struct stream *)(uintptr_t)s, struct mux_stream, base)->refusal;
}

struct stream *
mux_stream_below(struct stream *s)
{
    return GS_CONTAINER(s, struct mux_stream, base)->mux->below;
}
