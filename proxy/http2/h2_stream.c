/* h2_stream.c - one stream as a struct stream. Output waits in base.queue for flow control.
 * Input goes to the sink at once, or waits in `in` while the sink has no room.
 *
 * All events except data are reported by a deferred call (`work`). So no event comes from inside a
 * call on the stream, and a sink may close any stream of the session while it handles an event. */
#include <gossamer/limits/http.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/requests.h>

#include "proxy/http2/h2_parts.h"

static const char *const hs_names[] = { "headers", "opening", "open", "lost", "closing" };
static const uint32_t hs_moves[] = {
    [HS_HEADERS] = GS_FSM_BIT(HS_OPEN) | GS_FSM_BIT(HS_CLOSING),
    [HS_OPENING] = GS_FSM_BIT(HS_OPEN) | GS_FSM_BIT(HS_LOST) | GS_FSM_BIT(HS_CLOSING),
    [HS_OPEN] = GS_FSM_BIT(HS_LOST) | GS_FSM_BIT(HS_CLOSING),
    [HS_LOST] = GS_FSM_BIT(HS_CLOSING),
    [HS_CLOSING] = 0,
};
static const struct gs_fsm_def hs_fsm = { "h2_stream", hs_names, hs_moves, HS_STATES };

static struct gs_block_pool *
pool_of(const struct h2_stream *hs)
{
    return &hs->h2->loop->blocks;
}

static void
do_free(struct gs_defer *g)
{
    struct h2_stream *hs = GS_CONTAINER(g, struct h2_stream, deferred_free);

    gs_cache_free(&hs->base.loop->blocks.cache, hs, sizeof(*hs));
}

/* The total by which all receive windows have grown is limited. This subtracts the stream's part
 * from that total, because the peer can send no more on the stream. Call it only once. */
static void
return_window(const struct h2_stream *hs)
{
    pool_of(hs)->promised_bytes -= hs->window - H2_WINDOW_BYTES;
}

/* Free the stream when HTTP/2 has closed it and its sink has got `closed`. */
static void
maybe_free(struct h2_stream *hs)
{
    struct h2 *m = hs->h2;

    if (hs->in_session || !gs_fsm_is(&hs->fsm, HS_CLOSING) || hs->reported != REPORTED_CLOSED ||
        !gs_list_linked(&hs->link))
        return;
    h2_head_free(m, h2_head_take(hs));
    h2_head_free(m, hs->kept);
    h2_head_free(m, hs->trailers);
    GS_ASSERT(!hs->request);
    gs_defer_cancel(&hs->work);
    gs_list_remove(&hs->link);
    gs_blocks_clear(&hs->in, pool_of(hs));
    gs_blocks_clear(&hs->base.queue, pool_of(hs));
    if (hs->charged > 0)
        gs_block_pool_charge(pool_of(hs), &hs->charged, 0);
    else if (m->role == H2_SERVER)
        gs_block_pool_add_state(pool_of(hs), -OVERLOAD_STREAM_BYTES);
    if (hs->input == INPUT_OPEN)
        return_window(hs);
    gs_loop_free_later(m->loop, &hs->deferred_free, do_free);
    h2_maybe_ended(m);
}

/* Changes how the overload manager counts a stream that outlasts its request. While a stream has a
 * request, its memory counts as fixed state, which the overload manager limits only by refusing new
 * requests. From now on it counts like a buffer, so that the stream can be closed to free
 * memory. */
static void
charge_remains(struct h2_stream *hs)
{
    if (!hs->in_session || hs->h2->role != H2_SERVER || hs->charged > 0)
        return;
    gs_block_pool_add_state(pool_of(hs), -OVERLOAD_STREAM_BYTES);
    gs_block_pool_charge(pool_of(hs), &hs->charged, OVERLOAD_STREAM_BYTES);
}

static void
work_later(struct h2_stream *hs)
{
    gs_loop_defer(hs->h2->loop, &hs->work);
}

void
h2_stream_enter_session(struct h2_stream *hs, int32_t id)
{
    GS_ASSERT(!hs->in_session);
    GS_ASSERT(id > 0);
    hs->id = id;
    hs->in_session = true;
    hs->h2->stream_count++;
}

void
h2_stream_drop(struct h2_stream *hs)
{
    if (!gs_fsm_is(&hs->fsm, HS_CLOSING))
        gs_fsm_move(&hs->fsm, HS_CLOSING);
    hs->base.closing = 1;
    hs->reported = REPORTED_CLOSED;
    hs->moved_ms = hs->h2->loop->now_ms;
    charge_remains(hs);
    maybe_free(hs);
}

void
h2_stream_lose(struct h2_stream *hs, uint32_t code)
{
    h2_wire_reset(hs, code);
    gs_blocks_clear(&hs->in, pool_of(hs));
    gs_fsm_move(&hs->fsm, HS_LOST);
    hs->lost = STREAM_RESET;
    work_later(hs);
}

/* ---- input ---- */

/* Pass as many bytes to the sink as it has room for; returns their number. */
static size_t
pass_on(struct h2_stream *hs, struct gs_slice bytes)
{
    struct stream *s = &hs->base;
    size_t done = 0;

    while (done < bytes.len && !s->closing && !s->failed && !gs_fsm_is(&hs->fsm, HS_LOST)) {
        size_t n = s->sink_ops->room(s->sink);

        if (n == 0)
            break;
        n = GS_MIN(n, bytes.len - done);
        s->sink_ops->data(s->sink, gs_slice(bytes.ptr + done, n));
        done += n;
    }
    GS_ASSERT(done <= bytes.len);
    if (done > 0)
        h2_wire_consumed(hs, done);
    return done;
}

/* Moves waiting input to the loop's scratch buffer; returns the number of bytes. */
static size_t
take_input(struct h2_stream *hs, size_t most)
{
    size_t len = 0;

    while (hs->in.bytes > 0 && len < most) {
        struct iovec iov;
        size_t n = most - len;

        (void)gs_blocks_iov(&hs->in, &iov, 1);
        n = GS_MIN(n, iov.iov_len);
        memcpy(gs_loop_scratch(hs->base.loop, len, n), iov.iov_base, n);
        gs_blocks_consume(&hs->in, pool_of(hs), n);
        len += n;
    }
    return len;
}

/* Pass on input that had to wait. It is copied to the loop's scratch buffer first, because the sink
 * may close the stream, which frees the blocks, while it still reads. */
static void
deliver(struct h2_stream *hs)
{
    struct stream *s = &hs->base;

    while (hs->in.bytes > 0 && !s->closing && !s->failed) {
        size_t room = s->sink_ops->room(s->sink);
        struct gs_slice bytes;

        if (room == 0)
            return; /* the sink calls resume when it has room */
        bytes = gs_loop_received(s->loop, take_input(hs, GS_MIN(room, LOOP_SCRATCH_BYTES)));
        hs->moved_ms = s->loop->now_ms;
        h2_wire_consumed(hs, bytes.len);
        s->sink_ops->data(s->sink, bytes);
    }
}

/* Input that the sink cannot take is buffered even if the memory limit is reached, because the flow
 * control window limits the amount. Failing this stream could be unfair, since another caller may
 * have used up the memory. The worker chooses separately what to close. */
void
h2_stream_data(struct h2_stream *hs, struct gs_slice bytes)
{
    size_t n = 0;

    if (hs->refused || gs_fsm_is(&hs->fsm, HS_HEADERS) || gs_fsm_is(&hs->fsm, HS_OPENING) ||
        hs->input != INPUT_OPEN)
        return; /* the stream is reset, by us or by nghttp2, or will be after its response */
    if (gs_fsm_is(&hs->fsm, HS_CLOSING) || gs_fsm_is(&hs->fsm, HS_LOST)) {
        h2_wire_consumed(hs, bytes.len);
        /* The peer has sent data on a stream that we have closed, so reset the stream. If a reset
         * is already due after the queued output, wait for that only while flow control lets the
         * output move, because a peer that is writing may never read. */
        if (!hs->reset_due || !h2_wire_has_window(hs))
            h2_wire_reset(hs, H2_CODE_CANCEL);
        return;
    }
    hs->moved_ms = hs->h2->loop->now_ms;
    if (hs->in.bytes == 0)
        n = pass_on(hs, bytes);
    if (n < bytes.len && gs_fsm_is(&hs->fsm, HS_OPEN))
        gs_blocks_put(&hs->in, pool_of(hs), bytes.ptr + n, bytes.len - n);
}

void
h2_stream_ended(struct h2_stream *hs)
{
    if (hs->input != INPUT_OPEN) /* h2_serve() has already reported the end */
        return;
    hs->input = INPUT_ENDED;
    return_window(hs);
    work_later(hs);
}

void
h2_stream_response(struct h2_stream *hs)
{
    if (hs->head->head.status / 100 == 2) {
        gs_fsm_move(&hs->fsm, HS_OPEN);
        hs->connected_due = true;
    } else {
        gs_fsm_move(&hs->fsm, HS_LOST);
        hs->kept = h2_head_take(hs);
        h2_head_charge(hs->h2, hs->kept);
        hs->refusal.response = &hs->kept->head;
        hs->lost = STREAM_REFUSED;
        h2_wire_reset(hs, H2_CODE_CANCEL);
    }
    work_later(hs);
}

/* HTTP/2 has closed the stream: both sides ended, it was reset, or the connection was lost. Input
 * that was complete before that is still delivered. */
void
h2_stream_left_session(struct h2_stream *hs)
{
    /* If the client has cancelled before the response was complete, the rest of its request is
     * dropped. */
    bool cancelled = hs->request && hs->h2->role == H2_SERVER && !hs->output_ended;

    GS_ASSERT(hs->in_session);
    hs->in_session = false;
    hs->deferred = false;
    gs_list_remove(&hs->turn);
    gs_blocks_clear(&hs->base.queue, pool_of(hs));
    switch ((enum h2_stream_state)hs->fsm.state) {
    case HS_HEADERS:
        h2_stream_drop(hs);
        return;
    case HS_OPENING:
    case HS_OPEN:
        if (hs->input != INPUT_OPEN && gs_fsm_is(&hs->fsm, HS_OPEN) && !cancelled) {
            if (!hs->output_ended)
                hs->input = INPUT_ENDED_RESET; /* reported after the input that still waits */
            break;
        }
        hs->lost = gs_fsm_is(&hs->fsm, HS_OPENING) ? STREAM_REFUSED : STREAM_RESET;
        gs_fsm_move(&hs->fsm, HS_LOST);
        /* Drop the waiting input, unless a tunnel's sink still has to read a response or raw TCP
         * bytes. */
        if (hs->request || (hs->h2->role == H2_SERVER && !hs->is_unframed))
            gs_blocks_clear(&hs->in, pool_of(hs));
        break;
    default:
        break;
    }
    work_later(hs);
}

/* ---- output ---- */

void
h2_stream_sent(struct h2_stream *hs, size_t bytes)
{
    GS_ASSERT(bytes <= hs->base.queue.bytes);
    hs->base.sent += bytes;
    hs->moved_ms = hs->h2->loop->now_ms;
    gs_blocks_consume(&hs->base.queue, pool_of(hs), bytes);
    if ((hs->drained_due || hs->reset_due) && hs->base.queue.bytes <= STREAM_LOW_BYTES)
        work_later(hs);
}

static void
hs_write(struct stream *s, const struct iovec *iov, int count)
{
    struct h2_stream *hs = h2_stream_of(s);

    if (!STREAM_HOLDS(s, !hs->output_ended))
        return;
    if (!hs->in_session || gs_fsm_is(&hs->fsm, HS_LOST))
        return; /* the sink gets `ended`, or has got it */
    /* Restart the stream's idle time. While the queue was empty the peer had nothing to read, so
     * that time must not count against it. */
    if (s->queue.bytes == 0)
        hs->moved_ms = s->loop->now_ms;
    for (int i = 0; i < count; i++)
        gs_blocks_put(&s->queue, pool_of(hs), iov[i].iov_base, iov[i].iov_len);
    hs->drained_due = hs->drained_due || s->queue.bytes > STREAM_LOW_BYTES;
    h2_wire_resume(hs);
    /* Send a large body at the end of this event, while it is still in the CPU's cache. */
    if (s->queue.bytes >= STREAM_HIGH_BYTES && h2_running(hs->h2))
        gs_loop_at_event_end(s->loop, &hs->h2->flush);
}

static void
hs_flush(struct stream *s)
{
    (void)s; /* the session writes the output of all streams at the end of the turn */
}

static void
hs_shutdown(struct stream *s)
{
    struct h2_stream *hs = h2_stream_of(s);

    if (!STREAM_HOLDS(s, !hs->output_ended))
        return;
    hs->output_ended = true;
    if (hs->in_session)
        h2_wire_resume(hs);
}

static void
hs_resume(struct stream *s)
{
    struct h2_stream *hs = h2_stream_of(s);

    if (hs->in.bytes > 0)
        work_later(hs);
}

static void
end(struct h2_stream *hs)
{
    gs_fsm_move(&hs->fsm, HS_CLOSING);
    hs->moved_ms = hs->h2->loop->now_ms;
    work_later(hs);
}

/* If both sides have ended, the queue is still sent, followed by END_STREAM. Otherwise, a stream
 * with queued output or waiting input is reset, so that the peer does not take a partial message
 * for a complete one. */
static void
hs_close(struct stream *s)
{
    struct h2_stream *hs = h2_stream_of(s);
    bool opened = gs_fsm_is(&hs->fsm, HS_OPEN);
    bool unread = hs->in.bytes > 0;

    end(hs);
    if (hs->refused && (!hs->request || hs->output_ended)) {
        /* If the response is not sent yet, the reset would overtake it. In that case,
         * content_sent() resets the stream later. */
        if (hs->end_sent)
            h2_wire_reset(hs, H2_CODE_NONE);
        return;
    }
    if (!hs->in_session)
        return;
    if (opened && hs->output_ended && hs->input != INPUT_OPEN && !unread)
        return; /* both sides have ended */
    if (!opened || unread || s->queue.bytes > 0)
        h2_wire_reset(hs, H2_CODE_CANCEL);
    else if (!hs->output_ended)
        hs_shutdown(s);
    else if (hs->input == INPUT_OPEN)
        h2_wire_reset(hs, H2_CODE_NONE);
}

/* Resets the stream. If it carries raw bytes, the queued ones are sent first, because the last
 * bytes before a reset often give its reason. h2_life.c ends the wait for a peer that does not take
 * them. */
static void
hs_abort(struct stream *s)
{
    struct h2_stream *hs = h2_stream_of(s);

    hs->reset_due = hs->is_unframed && s->queue.bytes > 0;
    end(hs);
    if (!hs->reset_due || pool_of(hs)->pressure != GS_PRESSURE_NONE)
        h2_wire_reset(hs, hs->h2->conn ? H2_CODE_INTERNAL : H2_CODE_CANCEL);
    else if (hs->in.bytes > 0)
        /* The reset waits for the queued output, but a peer that is blocked in writing may never
         * read that. So open the window for it. Its next data then causes the reset in
         * h2_stream_data(). */
        h2_wire_consumed(hs, hs->in.bytes);
}

static void
hs_on_exit(struct stream *s, enum stream_end how)
{
    h2_stream_of(s)->is_unframed = how == STREAM_RESET;
}

static size_t
hs_rest(struct stream *s)
{
    return take_input(h2_stream_of(s), LOOP_SCRATCH_BYTES);
}

static bool
hs_stale(struct stream *s)
{
    struct h2_stream *hs = h2_stream_of(s);

    return !gs_fsm_is(&hs->fsm, HS_OPEN) || !hs->in_session || hs->input != INPUT_OPEN ||
           hs->in.bytes > 0 || hs->h2->draining || hs->h2->is_suspect;
}

static size_t
charged_for(const struct h2_head *h)
{
    return h ? h->charged : 0;
}

static size_t
hs_held(const struct stream *s)
{
    const struct h2_stream *hs = h2_stream_of((struct stream *)(uintptr_t)s);

    return gs_blocks_held(&hs->in) + charged_for(hs->head) + charged_for(hs->kept) +
           charged_for(hs->trailers);
}

size_t
h2_stream_held(const struct h2_stream *hs)
{
    return hs->charged + gs_blocks_held(&hs->base.queue) + hs_held(&hs->base);
}

static const struct stream_ops hs_ops = { hs_write,       hs_flush,        hs_shutdown,
                                          hs_resume,      hs_close,        hs_abort,
                                          hs_stale,       .held = hs_held, .on_exit = hs_on_exit,
                                          .rest = hs_rest };

/* ---- events ---- */

static void
report_end(struct h2_stream *hs)
{
    struct stream *s = &hs->base;

    if (hs->input != INPUT_OPEN && hs->in.bytes == 0 && hs->reported == REPORTED_NONE &&
        gs_fsm_is(&hs->fsm, HS_OPEN)) {
        hs->reported = REPORTED_EOF;
        s->sink_ops->ended(s->sink, STREAM_EOF);
    }
    if (hs->input == INPUT_ENDED_RESET && hs->reported == REPORTED_EOF &&
        gs_fsm_is(&hs->fsm, HS_OPEN)) {
        gs_fsm_move(&hs->fsm, HS_LOST);
        hs->lost = STREAM_RESET;
    }
    if (gs_fsm_is(&hs->fsm, HS_LOST) && hs->reported < REPORTED_LOST) {
        hs->reported = REPORTED_LOST;
        s->sink_ops->ended(s->sink, hs->lost);
    }
}

static void
on_work(struct gs_defer *d)
{
    struct h2_stream *hs = GS_CONTAINER(d, struct h2_stream, work);
    struct stream *s = &hs->base;

    if (gs_fsm_is(&hs->fsm, HS_CLOSING)) {
        gs_blocks_clear(&hs->in, pool_of(hs));
        if (hs->reset_due && s->queue.bytes == 0)
            h2_wire_reset(hs, H2_CODE_CANCEL);
        if (hs->reported != REPORTED_CLOSED) {
            hs->reported = REPORTED_CLOSED;
            s->sink_ops->closed(s->sink);
        }
        charge_remains(hs);
        maybe_free(hs);
        return;
    }
    if (hs->connected_due) {
        hs->connected_due = false;
        if (s->sink_ops->connected)
            s->sink_ops->connected(s->sink);
    }
    deliver(hs);
    if (!s->closing && !s->failed)
        report_end(hs);
    if (!s->closing && hs->drained_due && s->queue.bytes <= STREAM_LOW_BYTES) {
        hs->drained_due = false;
        s->sink_ops->drained(s->sink);
    }
}

struct h2_stream *
h2_stream_new(struct h2 *m, enum h2_stream_state state)
{
    struct h2_stream *hs = gs_cache_zalloc(&m->loop->blocks.cache, sizeof(*hs));

    GS_ASSERT(state == HS_HEADERS || state == HS_OPENING);
    hs->base.ops = &hs_ops;
    hs->base.loop = m->loop;
    gs_list_init(&hs->base.dirty);
    gs_list_init(&hs->turn);
    gs_blocks_init(&hs->base.queue);
    gs_blocks_init(&hs->in);
    gs_list_init(&hs->deferred_free.link);
    gs_defer_init(&hs->work, on_work);
    gs_fsm_init(&hs->fsm, &hs_fsm, state);
    hs->h2 = m;
    hs->opened_ns = m->loop->now_ns;
    hs->is_early = !m->settings_received;
    hs->moved_ms = hs->round_ms = m->loop->now_ms;
    hs->window = hs->credit = H2_WINDOW_BYTES;
    if (m->role == H2_SERVER)
        gs_block_pool_add_state(pool_of(hs), OVERLOAD_STREAM_BYTES);
    gs_list_push_back(&m->streams, &hs->link);
    return hs;
}

/* ---- public ---- */

struct stream *
h2_tunnel(struct h2 *m, const struct head *h, const struct stream_sink_ops *ops, void *sink)
{
    struct h2_stream *hs = h2_wire_request(m,
                                           &(struct head){ .method = GS_SLICE("CONNECT"),
                                                           .authority = h->authority,
                                                           .is_connect = true,
                                                           .framing = FRAMING_CHUNKED,
                                                           .fields = h->fields,
                                                           .count = h->count },
                                           NULL);

    if (!hs)
        return NULL;
    stream_attach(&hs->base, ops, sink);
    return &hs->base;
}

void
h2_hold_tunnel(struct stream *s)
{
    struct h2_stream *hs = h2_stream_of(s);

    GS_ASSERT(hs->h2->role == H2_SERVER);
    GS_ASSERT(hs->in_session);
    gs_fsm_move(&hs->fsm, HS_OPEN);
}

void
h2_answer_tunnel(struct stream *s, const struct head *h)
{
    struct h2_stream *hs = h2_stream_of(s);

    hs->refused = h->status != 200;
    h2_wire_respond(hs, &(struct head){ .status = h->status,
                                        .framing = hs->refused ? FRAMING_NONE : FRAMING_CHUNKED,
                                        .fields = h->fields,
                                        .count = h->count });
}

void
h2_accept_tunnel(struct stream *s)
{
    h2_hold_tunnel(s);
    h2_answer_tunnel(s, &(struct head){ .status = 200 });
}

void
h2_refuse(struct stream *s, const struct head *h)
{
    struct h2_stream *hs = h2_stream_of(s);

    GS_ASSERT(gs_fsm_is(&hs->fsm, HS_HEADERS));
    GS_ASSERT(h->framing == FRAMING_NONE);
    h2_wire_respond(hs, h);
    hs->refused = true;
    h2_stream_drop(hs);
}

struct h2_refusal
h2_stream_refusal(const struct stream *s)
{
    return GS_CONTAINER((struct stream *)(uintptr_t)s, struct h2_stream, base)->refusal;
}

struct h2 *
h2_session_of(struct stream *s)
{
    return h2_stream_of(s)->h2;
}
