/* mux_life.c - start, end and timeouts of a mux, and the stream below it. Only mux.c uses nghttp2.
 *
 *   NEW ──start──▶ RUNNING ──error, timeout, or drained──▶ ENDING ──all streams closed──▶ ENDED
 */
#include <gossamer/mux.h>

#include <gossamer/tls.h>
#include <gossamer/trust.h>

#include "proxy/http2/h2_parts.h"

enum mux_state { MUX_NEW, MUX_RUNNING, MUX_ENDING, MUX_ENDED, MUX_STATES };

static const char *const mux_names[] = { "new", "running", "ending", "ended" };
static const uint32_t mux_moves[] = {
    [MUX_NEW] = GS_FSM_BIT(MUX_RUNNING) | GS_FSM_BIT(MUX_ENDED),
    [MUX_RUNNING] = GS_FSM_BIT(MUX_ENDING),
    [MUX_ENDING] = GS_FSM_BIT(MUX_ENDED),
    [MUX_ENDED] = 0,
};
static const struct gs_fsm_def mux_fsm = { "mux", mux_names, mux_moves, MUX_STATES };

static const char *const outcome_texts[] = { NULL, "not-processed", "processed", "stale",
                                             "unknown" };

const char *
mux_outcome_text(enum mux_outcome o)
{
    return outcome_texts[o];
}

enum mux_outcome
mux_outcome_parse(struct gs_slice text)
{
    for (unsigned i = OUTCOME_NOT_PROCESSED; i < OUTCOME_UNKNOWN; i++) {
        if (gs_slice_eq(text, gs_slice_str(outcome_texts[i])))
            return (enum mux_outcome)i;
    }
    return text.len > 0 ? OUTCOME_UNKNOWN : OUTCOME_NONE;
}

bool
mux_running(const struct mux *m)
{
    return gs_fsm_is(&m->fsm, MUX_RUNNING);
}

void
mux_flush_later(struct mux *m)
{
    if (mux_running(m))
        gs_loop_at_turn_end(m->loop, &m->flush);
}

/* ---- the end ---- */

static void
do_free(struct gs_defer *g)
{
    struct mux *m = GS_CONTAINER(g, struct mux, deferred_free);

    mux_wire_free(m);
    gs_free(m);
}

void
mux_maybe_ended(struct mux *m)
{
    if (!gs_fsm_is(&m->fsm, MUX_ENDING) || m->below || !gs_list_empty(&m->streams))
        return;
    gs_fsm_move(&m->fsm, MUX_ENDED);
    gs_defer_cancel(&m->changed);
    m->events->closed(m->arg, m->why);
    gs_loop_free_later(m->loop, &m->deferred_free, do_free);
}

void
mux_end(struct mux *m, enum reason why, void (*close)(struct stream *s))
{
    if (!mux_running(m))
        return;
    gs_fsm_move(&m->fsm, MUX_ENDING);
    m->why = why;
    m->draining = true;
    gs_defer_cancel(&m->flush);
    gs_loop_defer(m->loop, &m->changed); /* reported to the owner before the sinks of the streams */
    GS_LIST_EACH_SAFE(n, &m->streams) {
        struct mux_stream *ms = GS_LIST_ENTRY(n, struct mux_stream, link);

        if (!ms->in_session)
            continue;
        GS_ASSERT(m->stream_count > 0);
        m->stream_count--;
        ms->refusal.tls_failure = m->tls_failure;
        mux_stream_left_session(ms);
    }
    GS_ASSERT(m->stream_count == 0);
    close(m->below);
}

void
mux_refused(struct mux *m, enum reason why)
{
    if (m->events->refused)
        m->events->refused(m->arg, why);
}

void
mux_peer_error(struct mux *m, enum reason why)
{
    if (!mux_running(m))
        return;
    mux_refused(m, why);
    mux_end(m, why, stream_abort);
}

static void
on_changed(struct gs_defer *d)
{
    struct mux *m = GS_CONTAINER(d, struct mux, changed);

    if (m->draining && !m->awaits_ping && m->stream_count == 0 && mux_running(m))
        mux_wire_terminate(m);
    if (m->events->changed)
        m->events->changed(m->arg);
}

/* ---- the stream below ---- */

static size_t
below_room(void *sink)
{
    (void)sink;
    return LOOP_SCRATCH_BYTES; /* always: a stalled stream must not block the others */
}

static void
below_data(void *sink, struct gs_slice bytes)
{
    struct mux *m = sink;
    enum reason why;

    if (!mux_running(m))
        return;
    m->heard_ms = m->loop->now_ms;
    why = mux_wire_feed(m, bytes);
    if (why != REASON_NONE)
        mux_peer_error(m, why);
    mux_flush_later(m);
}

static void
below_ended(void *sink, enum stream_end how)
{
    struct mux *m = sink;
    enum reason why = how == STREAM_REFUSED ? REASON_CONNECT_REFUSED : REASON_UPSTREAM_CLOSED;

    if (how == STREAM_EOF && m->stream_count == 0)
        why = m->settings_received ? REASON_NONE : REASON_MUX_PREFACE;
    if (mutual_refusal(m->below) != REASON_NONE) {
        why = mutual_refusal(m->below);
        m->tls_failure = tls_failure(m->below);
        mux_refused(m, why);
    }
    mux_end(m, why, stream_close);
}

static void
below_drained(void *sink)
{
    mux_flush_later(sink);
}

static void
below_connected(void *sink)
{
    mux_flush_later(sink);
}

static void
below_closed(void *sink)
{
    struct mux *m = sink;

    GS_ASSERT(gs_fsm_is(&m->fsm, MUX_ENDING));
    m->below = NULL;
    mux_maybe_ended(m);
}

const struct stream_sink_ops mux_sink_ops = { below_room,    below_data,      below_ended,
                                              below_drained, below_connected, below_closed };

/* ---- public ---- */

void
mux_life_init(struct mux *m, const struct mux_options *o)
{
    m->loop = o->loop;
    m->events = o->events;
    m->arg = o->arg;
    m->calls = o->calls;
    m->role = o->role;
    m->internal = o->internal;
    m->idle_frames = MUX_IDLE_FRAMES_BURST;
    m->started_ms = m->idle_ms = m->idle_frames_ms = m->stalled_ms = o->loop->now_ms;
    gs_list_init(&m->streams);
    gs_list_init(&m->deferred_free.link);
    gs_defer_init(&m->flush, mux_wire_flush);
    gs_defer_init(&m->changed, on_changed);
    gs_fsm_init(&m->fsm, &mux_fsm, MUX_NEW);
}

void
mux_free(struct mux *m)
{
    if (!m)
        return;
    gs_fsm_move(&m->fsm, MUX_ENDED);
    mux_wire_free(m);
    gs_free(m);
}

void
mux_start(struct mux *m, struct stream *below)
{
    gs_fsm_move(&m->fsm, MUX_RUNNING);
    m->below = below;
    mux_wire_start(m);
}

struct conn_usage
mux_usage(const struct mux *m)
{
    struct conn_usage u = { .idle = mux_idle(m) };

    if (!mux_running(m))
        return u;
    u.stalled = m->below->queue.bytes > 0 && m->below->sent == m->stalled_sent &&
                m->loop->now_ms - m->stalled_ms >= BUDGET_CHECK_MS;
    u.bytes = stream_held(m->below);
    GS_LIST_EACH(n, (struct gs_list *)(uintptr_t)&m->streams) {
        const struct mux_stream *ms = GS_LIST_ENTRY(n, struct mux_stream, link);

        if (ms->call || !gs_fsm_is(&ms->fsm, MS_OPEN))
            u.bytes +=
                ms->charged + (ms->head ? ms->head->charged : 0) + gs_blocks_held(&ms->base.queue);
    }
    return u;
}

uint32_t
mux_streams(const struct mux *m)
{
    return m->stream_count;
}

uint64_t
mux_heard_ms(const struct mux *m)
{
    return m->heard_ms;
}

enum reason
mux_failure(const struct mux *m)
{
    return mux_running(m) ? REASON_NONE : m->why;
}

const char *
mux_tls_failure(const struct mux *m)
{
    return m->tls_failure;
}

struct stream *
mux_below(const struct mux *m)
{
    return m->below;
}

bool
mux_idle(const struct mux *m)
{
    return m->stream_count == 0 && !m->draining && mux_running(m);
}

bool
mux_congested(const struct mux *m)
{
    return m->blocked_ms != 0 && m->loop->now_ms - m->blocked_ms >= MUX_CONGESTED_MS;
}

void
mux_drain(struct mux *m)
{
    if (!mux_running(m) || (m->draining && !m->awaits_ping))
        return;
    /* Streams that the client has opened meanwhile still reach the owner. */
    if (m->role == MUX_SERVER && !m->draining)
        mux_wire_shutdown_notice(m);
    m->draining = true;
    m->awaits_ping = false;
    gs_loop_defer(m->loop, &m->changed);
    mux_flush_later(m);
}

void
mux_retire(struct mux *m)
{
    if (m->draining)
        return;
    mux_drain(m);
    m->awaits_ping = true;
}

void
mux_abort(struct mux *m, enum reason why)
{
    mux_end(m, why, stream_abort);
}

static void
sweep_streams(struct mux *m)
{
    uint64_t now = m->loop->now_ms;

    GS_LIST_EACH_SAFE(n, &m->streams) {
        struct mux_stream *ms = GS_LIST_ENTRY(n, struct mux_stream, link);

        uint64_t most = ms->base.queue.bytes > 0 ? MUX_STALLED_MS : LINGER_MS;

        if (gs_fsm_is(&ms->fsm, MS_CLOSING) && ms->in_session && now - ms->closed_ms >= most)
            mux_wire_reset(ms, MUX_CODE_CANCEL);
    }
}

static void
no_settings(struct mux *m)
{
    if (m->role == MUX_CLIENT)
        mux_end(m, REASON_CONNECT_TIMEOUT, stream_abort);
    else
        mux_peer_error(m, REASON_HEAD_TIMEOUT);
}

bool
mux_spend_idle_frame(struct mux *m)
{
    uint64_t now = m->loop->now_ms;
    uint64_t more = (now - m->idle_frames_ms) * MUX_IDLE_FRAMES_PER_S / 1000;

    if (more > 0) {
        m->idle_frames_ms = now;
        m->idle_frames = more >= MUX_IDLE_FRAMES_BURST - m->idle_frames
                             ? MUX_IDLE_FRAMES_BURST
                             : m->idle_frames + (uint32_t)more;
    }
    if (m->idle_frames == 0)
        return false;
    m->idle_frames--;
    return true;
}

void
mux_sweep(struct mux *m, uint64_t idle_ms, uint64_t hello_ms)
{
    uint64_t now = m->loop->now_ms;

    if (!mux_running(m))
        return;
    if (m->below->queue.bytes == 0 || m->below->sent != m->stalled_sent) {
        m->stalled_ms = now;
        m->stalled_sent = m->below->sent;
    }
    if (now - m->stalled_ms >= MUX_STALLED_MS)
        mux_peer_error(m, REASON_MUX_STALLED);
    else if (!m->settings_received && hello_ms > 0 && now - m->started_ms >= hello_ms)
        no_settings(m);
    else if (m->partial_heads > 0 && m->role == MUX_SERVER &&
             now - m->last_head_ms >= MUX_STALLED_MS)
        mux_peer_error(m, REASON_HEAD_TIMEOUT);
    else if (m->stream_count == 0 && now - m->idle_ms >= idle_ms)
        mux_drain(m);
    sweep_streams(m);
}

void
mux_check(const struct mux *m)
{
    uint32_t count = 0;
    uint32_t partial_heads = 0;

    GS_LIST_EACH(n, (struct gs_list *)(uintptr_t)&m->streams) {
        const struct mux_stream *ms = GS_LIST_ENTRY(n, struct mux_stream, link);

        GS_ASSERT(ms->mux == m);
        GS_ASSERT(!ms->in_session || ms->id > 0);
        GS_ASSERT(!ms->in_session || mux_running(m));
        GS_ASSERT(!ms->deferred || ms->in_session);
        GS_ASSERT(ms->window <= MUX_WINDOW_MAX);
        GS_ASSERT(ms->in.bytes <= ms->window || gs_fsm_is(&ms->fsm, MS_CLOSING));
        count += ms->in_session;
        partial_heads += ms->head != NULL;
    }
    GS_ASSERT(count == m->stream_count);
    GS_ASSERT(partial_heads == m->partial_heads);
    GS_ASSERT(m->output_bytes == 0);
}
