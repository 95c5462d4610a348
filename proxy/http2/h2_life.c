/* h2_life.c - the start, the end and the timeouts of a session, and the stream below it.
 *
 *   NEW ──start──▶ RUNNING ──error, timeout, or drained──▶ ENDING ──all streams closed──▶ ENDED
 *
 * Only a RUNNING session exchanges frames. While it drains, it stays RUNNING until its last stream
 * has ended. ENDING waits until the stream below has closed and all HTTP/2 streams are freed. Then
 * the owner gets `closed`, and the session is freed. h2_free() ends a session that was never
 * started. */
#include <gossamer/h2.h>

#include <gossamer/tls.h>
#include <gossamer/trust.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/requests.h>

#include "proxy/http2/h2_parts.h"

enum h2_state { H2_NEW, H2_RUNNING, H2_ENDING, H2_ENDED, H2_STATES };

static const char *const h2_names[] = { "new", "running", "ending", "ended" };
static const uint32_t h2_moves[] = {
    [H2_NEW] = GS_FSM_BIT(H2_RUNNING) | GS_FSM_BIT(H2_ENDED),
    [H2_RUNNING] = GS_FSM_BIT(H2_ENDING),
    [H2_ENDING] = GS_FSM_BIT(H2_ENDED),
    [H2_ENDED] = 0,
};
static const struct gs_fsm_def h2_fsm = { "h2", h2_names, h2_moves, H2_STATES };

bool
h2_running(const struct h2 *m)
{
    return gs_fsm_is(&m->fsm, H2_RUNNING);
}

bool
h2_has_large_frames(const struct h2 *m)
{
    return m->large_frames && tls_is_used(m->below);
}

void
h2_flush_later(struct h2 *m)
{
    if (h2_running(m) && m->finished_ms == 0)
        gs_loop_at_turn_end(m->loop, &m->flush);
}

/* Charges nghttp2's memory to the memory limit. Up to the usual size of a session, that memory
 * counts as fixed state. The node closes no session to free fixed state, because the overload
 * manager has already admitted the session's requests. But if a client's session has no request in
 * flight, all of its memory counts like a buffer. */
void
h2_charge(struct h2 *m)
{
    size_t usual = OVERLOAD_SESSION_BYTES + m->stream_count * OVERLOAD_SESSION_STREAM_BYTES;
    bool is_in_use = !m->conn;

    for (struct gs_list *n = m->streams.next; n != &m->streams && !is_in_use; n = n->next)
        is_in_use = h2_request_peer(GS_LIST_ENTRY(n, struct h2_stream, link));
    gs_block_pool_charge_library(&m->loop->blocks, &m->library, is_in_use ? usual : 0);
}

/* ---- the end ---- */

static void
do_free(struct gs_defer *g)
{
    struct h2 *m = GS_CONTAINER(g, struct h2, deferred_free);

    h2_wire_free(m);
    gs_free(m);
}

void
h2_maybe_ended(struct h2 *m)
{
    if (!gs_fsm_is(&m->fsm, H2_ENDING) || m->below || !gs_list_empty(&m->streams))
        return;
    gs_fsm_move(&m->fsm, H2_ENDED);
    gs_defer_cancel(&m->changed);
    m->events->closed(m->arg, m->why);
    gs_loop_free_later(m->loop, &m->deferred_free, do_free);
}

void
h2_end(struct h2 *m, enum reason why, void (*close)(struct stream *s))
{
    if (!h2_running(m))
        return;
    gs_fsm_move(&m->fsm, H2_ENDING);
    m->why = why;
    m->draining = true;
    gs_defer_cancel(&m->flush);
    gs_loop_disarm(m->loop, &m->resume);
    gs_loop_disarm(m->loop, &m->probe);
    /* Defer this event first, so that the owner learns of the end before the sinks of the streams
     * do. */
    gs_loop_defer(m->loop, &m->changed);
    GS_LIST_EACH_ENTRY_SAFE(struct h2_stream, hs, &m->streams, link) {
        if (!hs->in_session)
            continue;
        GS_ASSERT(m->stream_count > 0);
        m->stream_count--;
        hs->refusal.tls_failure = m->tls_failure;
        hs->refusal.timed_out = why == REASON_CONNECT_TIMEOUT;
        h2_stream_left_session(hs);
    }
    GS_ASSERT(m->stream_count == 0);
    close(m->below);
}

void
h2_peer_error(struct h2 *m, enum reason why)
{
    if (!h2_running(m))
        return;
    h2_refused(m, why);
    h2_end(m, why, stream_abort);
}

/* Ends a session that has nothing more to send. Closing the socket would drop queued output, and
 * input that arrives after the close would cause a TCP reset. Either way the peer could lose the
 * end of its last stream. So if the peer is a client or another node, we only send a FIN, and wait
 * for the peer to close the connection. */
void
h2_finish(struct h2 *m)
{
    if (!(m->conn || m->shared) || m->violation != REASON_NONE) {
        h2_end(m, m->violation, stream_close);
        return;
    }
    m->finished_ms = m->loop->now_ms;
    stream_shutdown(m->below);
}

static void
on_changed(struct gs_defer *d)
{
    struct h2 *m = GS_CONTAINER(d, struct h2, changed);

    if (m->draining && !m->awaits_ping && m->stream_count == 0 && h2_running(m))
        h2_wire_terminate(m);
    if (m->events->changed)
        m->events->changed(m->arg);
}

/* ---- the stream below ---- */

static bool
is_paused(const struct h2 *m)
{
    return gs_timer_armed(&m->resume);
}

/* Returns how much input the session accepts from the connection. It stops reading only during a
 * pause (add_work()), and never for a stream whose sink is full, because that stream must not block
 * the others. */
static size_t
below_room(void *sink)
{
    return is_paused(sink) ? 0 : LOOP_SCRATCH_BYTES;
}

/* Passes input to nghttp2. Returns the bytes that have to wait because of a pause. */
static struct gs_slice
feed(struct h2 *m, struct gs_slice bytes)
{
    enum reason why;

    if (!h2_running(m) || m->finished_ms > 0)
        return GS_SLICE_NONE;
    why = h2_wire_feed(m, &bytes);
    if (why != REASON_NONE)
        h2_peer_error(m, why);
    h2_flush_later(m);
    return bytes;
}

static void
on_frames(struct gs_slice frames, void *arg)
{
    (void)feed(arg, frames); /* a session in the role H2_CLIENT never pauses */
}

static void
feed_responses(struct h2 *m, struct gs_slice bytes)
{
    size_t before = m->block.fields.cap;

    if (!h2_running(m) || m->finished_ms > 0)
        return;
    if (!h2_block_feed(&m->block, bytes, on_frames, m) && h2_running(m))
        h2_peer_error(m, REASON_MUX_PROTOCOL);
    if (m->block.fields.cap != before) {
        m->library.bytes += m->block.fields.cap - before; /* may wrap around, which subtracts */
        h2_charge(m);
    }
}

static void
below_data(void *sink, struct gs_slice bytes)
{
    struct h2 *m = sink;

    m->heard_ms = m->loop->now_ms;
    if (m->is_suspect) {
        m->is_suspect = false;
        gs_loop_defer(m->loop, &m->changed);
    }
    if (m->role == H2_CLIENT && m->forwards && !m->to_node) {
        feed_responses(m, bytes);
        return;
    }
    if (!is_paused(m)) {
        m->work_bytes = 0;
        bytes = feed(m, bytes);
    }
    if (bytes.len > 0)
        gs_blocks_put(&m->unread, &m->loop->blocks, bytes.ptr, bytes.len);
}

static void
below_ended(void *sink, enum stream_end how)
{
    struct h2 *m = sink;
    enum reason why = how == STREAM_REFUSED ? REASON_CONNECT_REFUSED : REASON_UPSTREAM_CLOSED;

    m->eof_due = how == STREAM_EOF && is_paused(m);
    if (m->eof_due || how == STREAM_FIN)
        return;
    if (how == STREAM_REFUSED && m->below->no_route) /* the peer is silent, and has not refused */
        why = REASON_CONNECT_TIMEOUT;
    if (how == STREAM_EOF && m->stream_count == 0)
        why = m->settings_received ? REASON_NONE : REASON_MUX_PREFACE;
    if (mutual_refusal(m->below) != REASON_NONE) {
        why = mutual_refusal(m->below);
        m->tls_failure = tls_failure(m->below);
        h2_refused(m, why);
    }
    h2_end(m, why, stream_close);
}

static void
on_resume(struct gs_timer *t)
{
    struct h2 *m = GS_CONTAINER(t, struct h2, resume);
    bool has_worked = m->work_bytes > 0;

    m->work_bytes = 0;
    do {
        struct iovec iov = { (char[1]){ 0 }, 0 };
        struct gs_slice rest;

        (void)gs_blocks_iov(&m->unread, &iov, 1);
        rest = feed(m, gs_slice(iov.iov_base, iov.iov_len));
        gs_blocks_consume(&m->unread, &m->loop->blocks, iov.iov_len - rest.len);
    } while (m->unread.bytes > 0 && !is_paused(m));
    if (is_paused(m) || !h2_running(m))
        return;
    if (!m->eof_due)
        stream_resume(m->below);
    else if (has_worked) /* flush the last responses before handling the EOF */
        gs_loop_arm(m->loop, t, 1);
    else
        below_ended(m, STREAM_EOF);
}

static void
below_drained(void *sink)
{
    h2_flush_later(sink);
}

static void
below_connected(void *sink)
{
    h2_flush_later(sink);
}

static void
below_closed(void *sink)
{
    struct h2 *m = sink;

    GS_ASSERT(gs_fsm_is(&m->fsm, H2_ENDING));
    m->below = NULL;
    gs_blocks_clear(&m->unread, &m->loop->blocks);
    h2_maybe_ended(m);
}

const struct stream_sink_ops h2_sink_ops = { below_room,    below_data,      below_ended,
                                             below_drained, below_connected, below_closed };

/* ---- public ---- */

void
h2_life_init(struct h2 *m, const struct h2_options *o)
{
    m->loop = o->loop;
    m->events = o->events;
    m->arg = o->arg;
    m->header_bytes_max = o->header_bytes_max > 0 ? o->header_bytes_max : HEAD_BYTES_MAX;
    m->header_fields_max = o->header_fields_max > 0 ? o->header_fields_max : HEAD_FIELDS_MAX;
    GS_ASSERT(m->header_fields_max <= HEAD_FIELDS_MAX);
    m->forwards = o->forwards;
    m->shared = o->shared;
    m->to_node = o->to_node || o->shared;
    m->large_frames = o->large_frames;
    m->role = o->role;
    m->streams_max = H2_STREAMS_MAX;
    m->last_id = INT32_MAX;
    m->resets_max = o->resets_max;
    m->peer_head_bytes = UINT32_MAX;
    m->internal = o->internal;
    m->idle_frames = H2_IDLE_FRAMES_BURST;
    m->turn_bytes = H2_OUT_HIGH_BYTES;
    m->started_ms = m->idle_ms = m->idle_frames_ms = m->stalled_ms = o->loop->now_ms;
    gs_list_init(&m->streams);
    gs_list_init(&m->turns);
    gs_timer_init(&m->resume, on_resume);
    gs_timer_init(&m->probe, h2_request_on_silence);
    gs_defer_init(&m->flush, h2_wire_flush);
    gs_defer_init(&m->changed, on_changed);
    gs_fsm_init(&m->fsm, &h2_fsm, H2_NEW);
}

void
h2_free(struct h2 *m)
{
    if (!m)
        return;
    gs_fsm_move(&m->fsm, H2_ENDED);
    h2_wire_free(m);
    gs_free(m);
}

void
h2_start(struct h2 *m, struct stream *below)
{
    gs_fsm_move(&m->fsm, H2_RUNNING);
    m->below = below;
    h2_wire_start(m);
}

void *
h2_arg(const struct h2 *m)
{
    return m->arg;
}

struct conn_usage
h2_own_usage(const struct h2 *m)
{
    struct conn_usage u = { .idle = h2_idle(m), .shared = m->shared || !m->conn };

    if (!h2_running(m))
        return u;
    u.bytes = stream_held(m->below) + gs_blocks_held(&m->unread) + m->library.rest;
    u.stalled_ms = stream_stalled_ms(m->below);
    u.quiet_ms = stream_quiet_ms(m->below, m->heard_ms);
    if (m->partial_heads > 0 && u.stalled_ms < m->loop->now_ms - m->last_head_ms)
        u.stalled_ms = m->loop->now_ms - m->last_head_ms;
    return u;
}

static bool
is_used_tunnel(const struct h2_stream *hs)
{
    return !hs->request && (gs_fsm_is(&hs->fsm, HS_OPEN) || gs_fsm_is(&hs->fsm, HS_LOST));
}

struct conn_usage
h2_usage(const struct h2 *m)
{
    struct conn_usage u = h2_own_usage(m);

    if (!h2_running(m))
        return u;
    GS_LIST_EACH_ENTRY(const struct h2_stream, hs, (struct gs_list *)(uintptr_t)&m->streams, link) {
        if (!is_used_tunnel(hs))
            u.bytes += h2_stream_held(hs);
    }
    return u;
}

/* Does the stream hold bytes that no sink accounts for, and that a reset would free? A stream that
 * is reset already counts for nothing. So if a peer does not read the RST_STREAM, the next
 * h2_shed() closes its connection. */
static bool
is_waiting(const struct h2_stream *hs)
{
    return !is_used_tunnel(hs) && hs->in_session && !hs->is_reset &&
           hs->base.queue.bytes + hs->in.bytes > 0;
}

size_t
h2_waiting_bytes(const struct h2 *m)
{
    size_t bytes = 0;

    GS_LIST_EACH_ENTRY(const struct h2_stream, hs, (struct gs_list *)(uintptr_t)&m->streams, link)
        bytes += is_waiting(hs) ? h2_stream_held(hs) : 0;
    return bytes;
}

void
h2_shed_waiting(struct h2 *m)
{
    GS_LIST_EACH_ENTRY_SAFE(struct h2_stream, hs, &m->streams, link) {
        if (is_waiting(hs))
            h2_wire_reset(hs, H2_CODE_CANCEL);
    }
}

void
h2_shed(struct h2 *m)
{
    bool is_enough = h2_waiting_bytes(m) > h2_usage(m).bytes / 2;

    h2_shed_waiting(m);
    if (!is_enough)
        h2_abort(m, REASON_MEMORY);
}

uint32_t
h2_streams(const struct h2 *m)
{
    return m->stream_count;
}

void
h2_suspect(struct h2 *m)
{
    if (!h2_running(m))
        return;
    m->is_suspect = true;
    gs_loop_defer(m->loop, &m->changed);
}

void
h2_withdraw_tunnels(struct h2 *m)
{
    GS_LIST_EACH_ENTRY(struct h2_stream, hs, &m->streams, link) {
        if (hs->request || !gs_fsm_is(&hs->fsm, HS_OPENING))
            continue;
        hs->refusal.may_reopen = true;
        h2_wire_reset(hs, H2_CODE_CANCEL);
    }
}

bool
h2_is_suspect(const struct h2 *m)
{
    return m->is_suspect;
}

uint64_t
h2_heard_ms(const struct h2 *m)
{
    return m->heard_ms;
}

enum reason
h2_failure(const struct h2 *m)
{
    return h2_running(m) ? REASON_NONE : m->why;
}

const char *
h2_tls_failure(const struct h2 *m)
{
    return m->tls_failure;
}

struct stream *
h2_below(const struct h2 *m)
{
    return m->below;
}

bool
h2_idle(const struct h2 *m)
{
    return m->stream_count == 0 && !m->draining && h2_running(m);
}

bool
h2_is_resting(const struct h2 *m, uint32_t idle_tunnels)
{
    uint64_t used_ms = m->heard_ms > 0 ? m->heard_ms : m->started_ms;

    return m->stream_count <= idle_tunnels && !m->draining && h2_running(m) &&
           m->loop->now_ms >= used_ms + MUX_JUST_USED_MS;
}

bool
h2_congested(const struct h2 *m)
{
    return m->blocked_ms != 0 && m->loop->now_ms - m->blocked_ms >= H2_CONGESTED_MS;
}

void
h2_drain(struct h2 *m)
{
    if (!h2_running(m) || (m->draining && !m->awaits_ping))
        return;
    /* A server first sends a GOAWAY that refuses no stream, so that streams which the client opens
     * before it gets the GOAWAY are still served. */
    if (m->role == H2_SERVER && !m->draining)
        h2_wire_shutdown_notice(m);
    m->draining = true;
    m->awaits_ping = false;
    gs_loop_defer(m->loop, &m->changed);
    h2_flush_later(m);
}

void
h2_retire(struct h2 *m)
{
    if (m->draining)
        return;
    h2_drain(m);
    m->awaits_ping = true;
}

void
h2_close(struct h2 *m)
{
    h2_end(m, REASON_NONE, stream_close);
}

void
h2_abort(struct h2 *m, enum reason why)
{
    h2_end(m, why, stream_abort);
}

static void
sweep_streams(struct h2 *m)
{
    uint64_t now = m->loop->now_ms;

    GS_LIST_EACH_ENTRY_SAFE(struct h2_stream, hs, &m->streams, link) {
        /* A stream that we have closed gets more time if it still has output that waits for flow
         * control. If the peer has ended its side, our END_STREAM must still be waiting, because
         * otherwise the stream would have left the session. So that stream gets more time too. */
        uint64_t most =
            hs->base.queue.bytes > 0 || hs->input != INPUT_OPEN ? H2_STALLED_MS : LINGER_MS;

        if (hs->reset_due && m->loop->blocks.pressure != GS_PRESSURE_NONE)
            most = 0;
        if (gs_fsm_is(&hs->fsm, HS_CLOSING) && hs->in_session && now - hs->moved_ms >= most)
            h2_wire_reset(hs, H2_CODE_CANCEL);
    }
}

/* After our FIN: have we waited long enough for the peer to close? A peer that has sent something
 * recently gets longer, because one that still reads sends WINDOW_UPDATE. */
static bool
has_lingered(const struct h2 *m, uint64_t now)
{
    uint64_t most = now - m->heard_ms < LINGER_MS ? H2_STALLED_MS : LINGER_MS;

    return !stream_has_unsent(m->below) && now - m->finished_ms >= most;
}

static void
no_settings(struct h2 *m)
{
    if (m->role == H2_CLIENT)
        h2_end(m, REASON_CONNECT_TIMEOUT, stream_abort);
    else
        h2_peer_error(m, REASON_HEAD_TIMEOUT);
}

bool
h2_spend_idle_frames(struct h2 *m, uint32_t count)
{
    uint64_t now = m->loop->now_ms;
    uint64_t more = (now - m->idle_frames_ms) * H2_IDLE_FRAMES_PER_S / 1000;

    if (more > 0) {
        m->idle_frames_ms = now;
        m->idle_frames = more >= H2_IDLE_FRAMES_BURST - m->idle_frames
                             ? H2_IDLE_FRAMES_BURST
                             : m->idle_frames + (uint32_t)more;
    }
    if (m->idle_frames < count)
        return false;
    m->idle_frames -= count;
    return true;
}

void
h2_sweep(struct h2 *m, uint64_t idle_ms, uint64_t hello_ms)
{
    uint64_t now = m->loop->now_ms;
    uint64_t head_ms = m->conn && hello_ms > 0 ? hello_ms : H2_STALLED_MS;

    if (!h2_running(m))
        return;
    if (m->below->queue.bytes == 0 || m->below->sent != m->stalled_sent) {
        m->stalled_ms = now;
        m->stalled_sent = m->below->sent;
    }
    if (now - m->stalled_ms >= H2_STALLED_MS)
        h2_peer_error(m, REASON_MUX_STALLED);
    else if (m->finished_ms > 0 && has_lingered(m, now))
        h2_close(m);
    else if (!m->settings_received && hello_ms > 0 && now - m->started_ms >= hello_ms)
        no_settings(m);
    else if (m->partial_heads > 0 && m->role == H2_SERVER && now - m->last_head_ms >= head_ms)
        h2_peer_error(m, REASON_HEAD_TIMEOUT);
    else if (m->stream_count == 0 && now - m->idle_ms >= idle_ms)
        h2_drain(m);
    /* For a client of the proxy, h2_server.c checks the streams, with the timeouts of the node. */
    if (!m->conn)
        sweep_streams(m);
}

/* Counts calls instead of time, so that a pause of this process is not blamed on the peer. */
void
h2_sweep_dead(struct h2 *m)
{
    if (m->stream_count == 0 || m->loop->now_ms - m->heard_ms < MESH_SWEEP_MS)
        return;
    if (m->heard_ms >= m->tested_ms) {
        m->tested_ms = m->loop->now_ms;
        m->silent_sweeps = 0;
        h2_wire_probe(m);
    } else if (++m->silent_sweeps == STREAM_DEAD_MS / MESH_SWEEP_MS) {
        h2_abort(m, REASON_UPSTREAM_CLOSED);
    }
}

void
h2_check(const struct h2 *m)
{
    uint32_t count = 0;
    uint32_t partial_heads = 0;

    GS_LIST_EACH_ENTRY(const struct h2_stream, hs, (struct gs_list *)(uintptr_t)&m->streams, link) {
        GS_ASSERT(hs->h2 == m);
        GS_ASSERT(!hs->in_session || hs->id > 0);
        GS_ASSERT(!hs->in_session || h2_running(m));
        GS_ASSERT(!hs->deferred || hs->in_session);
        GS_ASSERT(!gs_list_linked(&hs->turn) || (hs->in_session && !hs->deferred));
        GS_ASSERT(hs->window <= H2_WINDOW_MAX);
        /* A peer can exceed the window by one frame, because nghttp2 still delivers that frame. It
         * then resets the stream, but the RST_STREAM may have to wait. */
        GS_ASSERT(hs->in.bytes <= hs->window + H2_LARGE_FRAME_BYTES ||
                  gs_fsm_is(&hs->fsm, HS_CLOSING));
        count += hs->in_session;
        partial_heads += hs->head != NULL;
    }
    GS_ASSERT(count == m->stream_count);
    GS_ASSERT(partial_heads == m->partial_heads);
    GS_ASSERT(m->output_bytes == 0);
}
