/* stream.c - the functions that all kinds of byte streams share, such as TCP and TLS. Most of them
 * check that the stream is still open, and then call the operation of its kind in struct
 * stream_ops. */
#include <gossamer/base/stream.h>

#include <gossamer/base/dropped.h>

#include <gossamer/limits/io.h>

static void
note_progress(struct stream *s)
{
    if (s->sent < s->due)
        return;
    s->due = s->sent + (s->queue.bytes < STREAM_HIGH_BYTES ? s->queue.bytes : STREAM_HIGH_BYTES);
    s->due_ms = s->loop->now_ms;
}

void
stream_write(struct stream *s, const struct iovec *iov, int count)
{
    if (s->closing || s->failed)
        return;
    s->ops->write(s, iov, count);
    note_progress(s);
}

void
stream_write_slice(struct stream *s, struct gs_slice bytes)
{
    struct iovec iov = { (void *)(uintptr_t)bytes.ptr, bytes.len };

    if (bytes.len > 0)
        stream_write(s, &iov, 1);
}

void
stream_flush(struct stream *s)
{
    if (s->failed)
        return;
    gs_list_remove(&s->dirty);
    if (!s->closing)
        s->ops->flush(s);
}

void
stream_shutdown(struct stream *s)
{
    if (!s->closing && !s->failed)
        s->ops->shutdown(s);
}

void
stream_resume(struct stream *s)
{
    if (!s->closing)
        s->ops->resume(s);
}

void
stream_close(struct stream *s)
{
    if (s->closing)
        return;
    s->closing = 1;
    gs_list_remove(&s->dirty);
    (s->failed ? s->ops->abort : s->ops->close)(s);
}

void
stream_abort(struct stream *s)
{
    if (s->closing)
        return;
    s->closing = 1;
    gs_list_remove(&s->dirty);
    s->ops->abort(s);
}

/* Only marks the stream. gs_loop_flush() later reports the failure to the sink, as a reset. */
void
stream_fail(struct stream *s)
{
    if (s->closing || s->failed)
        return;
    s->failed = 1;
    if (!gs_list_linked(&s->dirty))
        gs_list_push_back(&s->loop->dirty, &s->dirty);
}

int
stream_detach(struct stream *s)
{
    GS_ASSERT(!s->closing);
    GS_ASSERT(s->queue.bytes == 0);
    s->closing = 1;
    gs_list_remove(&s->dirty);
    return s->ops->detach(s);
}

bool
stream_stale(struct stream *s)
{
    return s->closing || s->failed || s->ops->stale(s);
}

bool
stream_was_quiet(struct stream *s)
{
    return !s->closing && !s->failed && s->ops->quiet && s->ops->quiet(s);
}

bool
stream_was_unread(const struct stream *s, uint64_t since)
{
    if (s->sent <= since) /* nothing after `since` has been sent, so the peer cannot have read it */
        return true;
    return s->ops->unread && s->ops->unread(s, since);
}

bool
stream_peer_left(const struct stream *s)
{
    return s->ops->left && s->ops->left(s);
}

bool
stream_peer_is_here(const struct stream *s)
{
    return !s->closing && s->ops->here && s->ops->here(s);
}

struct gs_addr
stream_peer_addr(struct stream *s)
{
    if (s->ops->lower)
        s = s->ops->lower(s);
    return !s->closing && s->ops->peer ? s->ops->peer(s) : (struct gs_addr){ 0 };
}

void
stream_keep_alive(struct stream *s, const struct keep_alive *k)
{
    static const struct keep_alive usual = { KEEP_ALIVE_S, KEEP_ALIVE_S / 4, 4 };

    if (s->ops->lower)
        s = s->ops->lower(s);
    if (!s->closing && s->ops->keep_alive)
        s->ops->keep_alive(s, k ? k : &usual);
}

void
stream_end_on_exit(struct stream *s, enum stream_end how)
{
    if (s->ops->lower)
        s = s->ops->lower(s);
    if (!s->closing && s->ops->on_exit)
        s->ops->on_exit(s, how);
}

bool
stream_read_rest(struct stream *s, struct gs_slice *bytes)
{
    if (s->closing || s->failed || !s->ops->rest)
        return false;
    *bytes = gs_loop_received(s->loop, s->ops->rest(s));
    if (bytes->len > 0 && s->loop->blocks.pressure != GS_PRESSURE_NONE) {
        dropped_count(DROPPED_MEMORY);
        return false;
    }
    return bytes->len > 0;
}

bool
stream_has_unsent(struct stream *s)
{
    return s->queue.bytes > 0 || (s->ops->lower && s->ops->lower(s)->queue.bytes > 0);
}

struct gs_owner
stream_peer_owner(const struct stream *s)
{
    return !s->closing && s->ops->owner ? s->ops->owner(s) : GS_OWNER_NONE;
}

void
stream_ack(struct stream *s, enum stream_ack when)
{
    if (s->ops->lower)
        s = s->ops->lower(s);
    if (!s->closing && s->ops->ack)
        s->ops->ack(s, when);
}

void
stream_set_rate(struct stream *s, uint64_t bytes_per_ms)
{
    if (s->ops->lower)
        s = s->ops->lower(s);
    s->is_slow = bytes_per_ms * STREAM_SLOW_MS < STREAM_HIGH_BYTES;
    if (!s->closing && s->ops->set_rate)
        s->ops->set_rate(s, bytes_per_ms);
}

size_t
stream_room(const struct stream *s)
{
    bool tight = s->loop->blocks.pressure != GS_PRESSURE_NONE;
    size_t high = tight || s->is_slow ? STREAM_TIGHT_BYTES : STREAM_HIGH_BYTES;

    _Static_assert(STREAM_TIGHT_BYTES > STREAM_LOW_BYTES, "without room, drained() must follow");
    if (s->queue.bytes == 0 && !tight && !s->loop->blocks.frugal)
        return LOOP_SCRATCH_BYTES;
    return s->queue.bytes >= high ? 0 : high - s->queue.bytes;
}

size_t
stream_held(struct stream *s)
{
    if (s->closing)
        return 0;
    return gs_blocks_held(&s->queue) + (s->ops->held ? s->ops->held(s) : 0) +
           (s->ops->lower ? stream_held(s->ops->lower(s)) : 0);
}

uint64_t
stream_stalled_ms(struct stream *s)
{
    if (s->queue.bytes == 0)
        return 0;
    note_progress(s);
    return s->loop->now_ms - s->due_ms;
}

uint64_t
stream_quiet_ms(const struct stream *s, uint64_t input_ms)
{
    return s->loop->now_ms - (input_ms > s->due_ms ? input_ms : s->due_ms);
}

/* ---- see dropped.h ---- */

static _Atomic uint64_t dropped_totals[DROPPED_CAUSES];

void
dropped_count(enum dropped_cause cause)
{
    dropped_totals[cause]++;
}

uint64_t
dropped_total(enum dropped_cause cause)
{
    return dropped_totals[cause];
}

void
stream_sink_ignore(void *sink GS_UNUSED)
{
}

size_t
stream_sink_one_byte(void *sink GS_UNUSED)
{
    return 1;
}

size_t
stream_sink_any_bytes(void *sink GS_UNUSED)
{
    return LOOP_SCRATCH_BYTES;
}
