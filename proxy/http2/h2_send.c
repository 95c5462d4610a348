/* h2_send.c - submits frames to nghttp2, and writes them to the underlying connection (`below`).
 *
 *   streams ─▶ h2_wire_* ─▶ nghttp2's queue ─▶ h2_wire_flush (end of turn) ─▶ one write below
 *
 * Callbacks of nghttp2 may submit frames, but must not call its mem_recv or mem_send. Therefore
 * only h2_wire_flush takes frames out of the queue. */
#include <nghttp2/nghttp2.h>

#include <gossamer/base/dropped.h>

#include <gossamer/tls.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/requests.h>

#include "proxy/http2/h2_parts.h"

/* ---- fields to send ---- */

#define FIELDS_BYTES 2048 /* on the stack: enough for 40 fields */

struct fields {
    nghttp2_nv *items;
    size_t count;
};

static nghttp2_nv
nv(struct gs_slice name, struct gs_slice value)
{
    return (nghttp2_nv){ .name = (uint8_t *)(uintptr_t)name.ptr,
                         .namelen = name.len,
                         .value = (uint8_t *)(uintptr_t)value.ptr,
                         .valuelen = value.len };
}

/* Like nv(), for a name that is a literal in lower case, which nghttp2 need not copy. */
static nghttp2_nv
own_nv(struct gs_slice name, struct gs_slice value)
{
    nghttp2_nv field = nv(name, value);

    field.flags = NGHTTP2_NV_FLAG_NO_COPY_NAME;
    return field;
}

static struct gs_slice
number_text(struct gs_arena *a, uint64_t n)
{
    char *end = gs_arena_bytes(a, 20) + 20, *at = end;

    do
        *--at = (char)('0' + n % 10);
    while ((n /= 10) > 0);
    return gs_slice(at, (size_t)(end - at));
}

/* Converts the fields for nghttp2. The caller fills in the first `pseudo` items, and may append two
 * more. nghttp2 copies them all, and turns the names into lower case. */
static struct fields
fields_of(const struct head *h, struct gs_arena *a, size_t pseudo)
{
    struct fields out = { gs_arena_alloc(a, (pseudo + h->count + 3) * sizeof(nghttp2_nv)), pseudo };

    GS_EACH(const struct field, f, h->fields, h->count) {
        GS_ASSERT(f->name.len > 0);
        if (f->dropped || f->id == FIELD_HOST)
            continue;
        out.items[out.count++] = nv(f->name, f->value);
        /* Keep the id out of the HPACK table: it never repeats, and would evict fields that do. */
        if (f->id == FIELD_X_REQUEST_ID)
            out.items[out.count - 1].flags = NGHTTP2_NV_FLAG_NO_INDEX;
    }
    if (h->has_length)
        out.items[out.count++] = own_nv(GS_SLICE("content-length"), number_text(a, h->length));
    return out;
}

/* ---- output ---- */

static void
write_output(struct h2 *m)
{
    if (m->output_bytes > 0)
        stream_write_slice(m->below, gs_slice(m->loop->scratch, m->output_bytes));
    m->output_bytes = 0;
}

static bool
below_full(const struct h2 *m)
{
    return m->below->queue.bytes >= m->turn_bytes;
}

static void
append_output(struct h2 *m, const void *bytes, size_t len)
{
    if (m->output_bytes + len > LOOP_SCRATCH_BYTES)
        write_output(m);
    GS_ASSERT(len <= LOOP_SCRATCH_BYTES);
    memcpy(gs_loop_scratch(m->loop, m->output_bytes, len), bytes, len);
    m->output_bytes += len;
}

/* Streams take turns, one DATA frame each, so that a small call does not wait for the end of a
 * download. We keep that order ourselves, in h2->turns. Left alone, nghttp2 would send all data of
 * the oldest stream first, and its newer versions have no option against that for a client.
 *
 * So when nghttp2 asks a stream for data out of turn, the stream reports that it has none, and goes
 * to the end of the line. A stream's first frame needs no turn if the line is empty, which spares
 * most requests and responses that detour. */
static bool
must_wait(const struct h2_stream *hs)
{
    return !hs->has_turn && (hs->base.sent > 0 || !gs_list_empty(&hs->h2->turns));
}

/* Gives the turn to the first stream in the line. Returns false if no stream can send now. While
 * the window of the whole connection is used up, all streams stay in the line. Otherwise they would
 * all have their turn when the window opens, and nghttp2 would again prefer the oldest. */
static bool
give_turn(struct h2 *m)
{
    struct h2_stream *hs;

    if (gs_list_empty(&m->turns) || nghttp2_session_get_remote_window_size(m->session) <= 0)
        return false;
    hs = GS_CONTAINER(gs_list_pop_front(&m->turns), struct h2_stream, turn);
    hs->has_turn = true;
    (void)nghttp2_session_resume_data(m->session, hs->id);
    return true;
}

static ssize_t
on_read(nghttp2_session *session, int32_t id, uint8_t *buf GS_UNUSED, size_t length,
        uint32_t *flags, nghttp2_data_source *source, void *arg GS_UNUSED)
{
    struct h2_stream *hs = source->ptr;
    size_t n = hs->base.queue.bytes;

    if (hs->is_reset || (n == 0 && !hs->output_ended)) {
        hs->deferred = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    if (must_wait(hs)) {
        gs_list_push_back(&hs->h2->turns, &hs->turn);
        return NGHTTP2_ERR_DEFERRED;
    }
    hs->has_turn = false;
    n = GS_MIN(n, length);
    *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
    if (n < hs->base.queue.bytes || !hs->output_ended)
        return (ssize_t)n;
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (hs->trailers) {
        struct fields f = fields_of(&hs->trailers->head, &hs->trailers->arena, 0);

        *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
        (void)nghttp2_submit_trailer(session, id, f.items, f.count);
    }
    return (ssize_t)n;
}

#define FRAME_HEAD_BYTES 9
_Static_assert(H2_OUT_HIGH_BYTES <= H2_LARGE_FRAME_BYTES, "a turn must fit into a frame");

/* Returns the largest size of the next DATA frame. nghttp2 lowers that to the windows and to the
 * peer's settings. */
static ssize_t
on_read_length(nghttp2_session *session, uint8_t type GS_UNUSED, int32_t id,
               int32_t session_window GS_UNUSED, int32_t stream_window GS_UNUSED,
               uint32_t peer_max GS_UNUSED, void *arg GS_UNUSED)
{
    const struct h2_stream *hs = nghttp2_session_get_stream_user_data(session, id);

    return hs && hs->base.queue.bytes > H2_FRAME_BYTES && h2_has_large_frames(hs->h2)
               ? (ssize_t)hs->h2->turn_bytes
               : H2_FRAME_BYTES;
}

/* Writes a frame straight from the stream's queue. TLS encrypts from those blocks, which saves a
 * copy. */
static void
write_large_frame(struct h2 *m, struct h2_stream *hs, size_t length)
{
    struct iovec iov[H2_LARGE_FRAME_BYTES / BLOCK_BYTES + 4] = { { m->loop->scratch,
                                                                   m->output_bytes } };
    int count = 1 + gs_blocks_iov(&hs->base.queue, iov + 1, GS_COUNT(iov) - 1), used = 1;

    for (size_t left = length; left > 0; left -= iov[used++].iov_len) {
        GS_ASSERT(used < count);
        iov[used].iov_len = GS_MIN(iov[used].iov_len, left);
    }
    stream_write(m->below, iov, used);
    m->output_bytes = 0;
    h2_stream_sent(hs, length);
}

static int
on_send_data(nghttp2_session *session GS_UNUSED, nghttp2_frame *frame, const uint8_t *framehd,
             size_t length, nghttp2_data_source *source, void *arg)
{
    struct h2 *m = arg;
    struct h2_stream *hs = source->ptr;
    size_t left = length;

    if (hs->is_reset || !GS_HOLDS(frame->data.padlen == 0 && length <= hs->base.queue.bytes))
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE; /* resets the stream */
    if (length > STREAM_HIGH_BYTES) {
        if (below_full(m))
            return NGHTTP2_ERR_WOULDBLOCK;
        append_output(m, framehd, FRAME_HEAD_BYTES);
        write_large_frame(m, hs, length);
        return 0;
    }
    if (m->output_bytes + FRAME_HEAD_BYTES + length > m->turn_bytes) {
        write_output(m);
        if (below_full(m))
            return NGHTTP2_ERR_WOULDBLOCK;
    }
    append_output(m, framehd, FRAME_HEAD_BYTES);
    while (left > 0) {
        struct iovec iov;
        size_t n;

        (void)gs_blocks_iov(&hs->base.queue, &iov, 1);
        n = iov.iov_len < left ? iov.iov_len : left;
        append_output(m, iov.iov_base, n);
        h2_stream_sent(hs, n);
        left -= n;
    }
    return 0;
}

static void
set_rate(struct h2 *m, uint64_t bytes_per_ms)
{
    uint64_t bytes = GS_MAX(bytes_per_ms * H2_TURN_MS, (uint64_t)H2_FRAME_BYTES);

    m->turn_bytes = (size_t)GS_MIN(bytes, (uint64_t)H2_OUT_HIGH_BYTES);
    stream_set_rate(m->below, bytes_per_ms);
}

/* A small call waits for the queues below, and for one frame of each other stream. Large frames and
 * long queues save CPU on a fast link, but at 20 Mbit/s, each 256 KiB take 100 ms. So they follow
 * the rate of the link, which we can measure while output waits for it. */
static void
adapt_turn(struct h2 *m)
{
    uint64_t passed_ms = m->loop->now_ms - m->rate_ms;
    bool was_backed_up = m->is_backed_up;

    m->is_backed_up = m->below->queue.bytes > STREAM_LOW_BYTES;
    if (!m->is_backed_up && passed_ms >= H2_RATE_KEPT_MS && m->rate_ms != 0) {
        set_rate(m, UINT32_MAX);
        m->rate_ms = 0;
    }
    if (!m->is_backed_up || (was_backed_up && passed_ms < H2_RATE_MS))
        return;
    if (was_backed_up)
        set_rate(m, (m->below->sent - m->rate_sent) / passed_ms);
    m->rate_ms = m->loop->now_ms;
    m->rate_sent = m->below->sent;
}

/* Records in m->blocked_ms since when output has been blocked. Output also counts as blocked if the
 * flow-control window of the whole connection is used up. A single upload that the server does not
 * read can cause that. */
static void
note_blocking(struct h2 *m)
{
    bool has_window = nghttp2_session_get_remote_window_size(m->session) > 0;

    if (has_window && gs_list_empty(&m->turns) && !nghttp2_session_want_write(m->session))
        m->blocked_ms = 0;
    else if ((!has_window || below_full(m)) && m->blocked_ms == 0)
        m->blocked_ms = m->loop->now_ms;
}

void
h2_wire_flush(struct gs_defer *t)
{
    struct h2 *m = GS_CONTAINER(t, struct h2, flush);
    const uint8_t *bytes;
    ssize_t n = 1;
    /* nghttp2 has sent all that it may, and the connection still has room for more. */
    bool had_room;

    GS_ASSERT(m->output_bytes == 0);
    if (!h2_running(m) || m->finished_ms > 0)
        return;
    GS_ASSERT(m->below);
    do {
        while (!below_full(m) && (n = nghttp2_session_mem_send(m->session, &bytes)) > 0)
            append_output(m, bytes, (size_t)n);
    } while (n == 0 && !below_full(m) && give_turn(m));
    had_room = n == 0 && !below_full(m);
    write_output(m);
    stream_flush(m->below);
    h2_charge(m);
    if (n < 0) {
        if (m->violation == REASON_MUX_FLOOD)
            h2_peer_error(m, m->violation);
        h2_end(m, REASON_OWN_FAULT, stream_abort);
        return;
    }
    note_blocking(m);
    if (m->large_frames && (m->rate_ms != 0 || m->below->queue.bytes > 0))
        adapt_turn(m);
    if (m->forwards && m->role == H2_CLIENT && had_room &&
        nghttp2_session_get_next_stream_id(m->session) > (uint32_t)m->sent_id + 2)
        h2_wire_withdraw(m);
    /* True after a final GOAWAY was sent or an error was found. */
    if (!nghttp2_session_want_read(m->session) && !nghttp2_session_want_write(m->session))
        h2_finish(m);
}

/* ---- frames of streams ---- */

/* If the peer uses up a stream's receive window in fewer round trips than this, the window may be
 * what limits the transfer rate. */
#define WINDOW_ROUND_TRIPS 4
/* If a round trip takes at least this long, small windows grow faster. */
#define FAR_MS 10

/* Resets the stream, unless it was reset before. If the stream's request is not sent yet, the first
 * reset only cancels the sending. A second reset would then really be sent, for a stream that the
 * server has never seen, and that ends the whole connection (RFC 9113 6.4). */
void
h2_wire_reset(struct h2_stream *hs, uint32_t code)
{
    if (!hs->in_session || !h2_running(hs->h2) || hs->is_reset)
        return;
    hs->is_reset = true;
    code = hs->base.unused ? H2_CODE_SETTINGS_TIMEOUT : code;
    code = hs->base.lacked_memory ? H2_CODE_ENHANCE_YOUR_CALM : code;
    code = hs->base.forbidden ? H2_CODE_INADEQUATE_SECURITY : code;
    if (hs->reset_due && hs->base.queue.bytes > 0)
        dropped_count(hs->base.loop->blocks.pressure == GS_PRESSURE_NONE ? DROPPED_UNREAD
                                                                         : DROPPED_MEMORY);
    /* Free the memory now, because the RST_STREAM may have to wait for the peer. */
    gs_blocks_clear(&hs->base.queue, &hs->base.loop->blocks);
    h2_head_free(hs->h2, hs->trailers);
    hs->trailers = NULL;
    (void)nghttp2_submit_rst_stream(hs->h2->session, NGHTTP2_FLAG_NONE, hs->id, code);
    h2_flush_later(hs->h2);
}

void
h2_wire_resume(struct h2_stream *hs)
{
    if (!hs->in_session || !h2_running(hs->h2))
        return;
    if (hs->deferred)
        gs_list_push_back(&hs->h2->turns, &hs->turn);
    hs->deferred = false;
    h2_flush_later(hs->h2);
}

bool
h2_wire_has_window(const struct h2_stream *hs)
{
    return nghttp2_session_get_stream_remote_window_size(hs->h2->session, hs->id) > 0;
}

static void
set_window(struct h2_stream *hs, struct gs_block_pool *memory, uint32_t bytes)
{
    memory->promised_bytes += (size_t)bytes - hs->window; /* may wrap around, which subtracts */
    hs->window = bytes;
}

/* Adapts the stream's receive window. The window grows while the sink keeps up with the input. The
 * first bytes do not show that, because they only fill the buffers before the reader. Once the
 * window is large, it grows only if it is used up within a few round trips, and it shrinks when the
 * sink falls behind. The sum of all windows is limited too (promised_max), because peers could fill
 * them all at once. A large window may grow by at most a quarter of the room that is left under
 * that limit. */
static void
adapt_window(struct h2_stream *hs, struct gs_block_pool *memory)
{
    uint64_t now_ms = hs->h2->loop->now_ms, rtt_ms = hs->h2->rtt_ms;
    bool is_large = hs->window >= H2_WINDOW_NEAR_MAX, is_far = rtt_ms >= FAR_MS;
    bool is_first = hs->window == H2_WINDOW_BYTES;
    bool is_limiting = now_ms - hs->round_ms < WINDOW_ROUND_TRIPS * rtt_ms;
    uint64_t due = is_first ? H2_WINDOW_PROOF_BYTES : hs->window * (is_far || is_large ? 1 : 2);
    uint32_t next = GS_MIN(hs->window * 2, H2_WINDOW_MAX);

    if (is_large && hs->in.bytes > hs->window / 2)
        set_window(hs, memory, hs->credit > H2_WINDOW_NEAR_MAX ? hs->credit : H2_WINDOW_NEAR_MAX);
    if (hs->consumed < due)
        return;
    hs->consumed = 0;
    hs->round_ms = now_ms;
    if (is_far && !is_large && memory->promised_bytes + H2_WINDOW_NEAR_MAX <= memory->promised_max)
        next = H2_WINDOW_NEAR_MAX;
    if (hs->in.bytes <= (is_large ? hs->window / 8 : 0) && (is_limiting || !is_large) &&
        memory->promised_bytes + (next - hs->window) * (is_large ? 4 : 1) <= memory->promised_max)
        set_window(hs, memory, next);
}

/* Call this when the stream's sink has consumed bytes, so that the peer may send more. While memory
 * is tight, we let the peer send less than a whole window. nghttp2 cannot do that, so we compute
 * each WINDOW_UPDATE ourselves. */
void
h2_wire_consumed(struct h2_stream *hs, size_t bytes)
{
    struct h2 *m = hs->h2;
    uint32_t wanted = STREAM_TIGHT_BYTES;

    if (!hs->in_session || !h2_running(m) || hs->input != INPUT_OPEN)
        return;
    hs->credit -= bytes < hs->credit ? (uint32_t)bytes : hs->credit;
    hs->consumed += bytes;
    if (m->loop->blocks.pressure == GS_PRESSURE_NONE) {
        adapt_window(hs, &m->loop->blocks);
        wanted = hs->window;
    }
    if (hs->credit > wanted - wanted / (wanted > H2_WINDOW_NEAR_MAX ? 8 : 2))
        return;
    (void)nghttp2_submit_window_update(m->session, NGHTTP2_FLAG_NONE, hs->id,
                                       (int32_t)(wanted - hs->credit));
    hs->credit = wanted;
    h2_flush_later(m);
}

/* Charges nghttp2's memory now if it has grown much, instead of at the end of the turn. Heads have
 * no flow control, so one turn can queue any number of them. */
static void
charge_if_large(struct h2 *m)
{
    if (m->library.bytes > (size_t)m->library.state + m->library.rest + OVERLOAD_STEP_BYTES)
        h2_charge(m);
}

void
h2_wire_respond(struct h2_stream *hs, const struct head *h)
{
    nghttp2_data_provider body = { .source.ptr = hs, .read_callback = on_read };
    nghttp2_session *session = hs->h2->session;
    _Alignas(16) char memory[FIELDS_BYTES];
    struct gs_arena arena;
    struct fields f GS_UNINITIALIZED;

    if (!hs->in_session || !h2_running(hs->h2))
        return;
    gs_arena_init(&arena, memory, sizeof(memory), FIELDS_BYTES);
    f = fields_of(h, &arena, 1);
    f.items[0] = own_nv(GS_SLICE(":status"), number_text(&arena, h->status));
    if (head_is_interim(h))
        (void)nghttp2_submit_headers(session, NGHTTP2_FLAG_NONE, hs->id, NULL, f.items, f.count,
                                     NULL);
    else
        (void)nghttp2_submit_response(session, hs->id, f.items, f.count,
                                      h->framing == FRAMING_NONE ? NULL : &body);
    gs_arena_fini(&arena);
    charge_if_large(hs->h2);
    h2_flush_later(hs->h2);
}

static int32_t
submit_request(struct h2_stream *hs, const struct head *h, const struct field *extra)
{
    nghttp2_data_provider body = { .source.ptr = hs, .read_callback = on_read };
    _Alignas(16) char memory[FIELDS_BYTES];
    struct gs_arena arena;
    struct fields f GS_UNINITIALIZED;
    int32_t id;

    gs_arena_init(&arena, memory, sizeof(memory), FIELDS_BYTES);
    f = fields_of(h, &arena, h->is_connect ? 2 : 4);
    f.items[0] = own_nv(GS_SLICE(":method"), h->method);
    f.items[1] = own_nv(GS_SLICE(":authority"), h->authority);
    if (!h->is_connect) {
        f.items[2] = own_nv(GS_SLICE(":scheme"),
                            tls_is_used(hs->h2->below) ? GS_SLICE("https") : GS_SLICE("http"));
        f.items[3] = own_nv(GS_SLICE(":path"), h->path);
    }
    /* The request had an absolute URL with a query but no path. */
    if (h->path.len > 0 && h->path.ptr[0] == '?')
        f.items[3] =
            own_nv(GS_SLICE(":path"), GS_ARENA_SLICE(&arena, "/%.*s", GS_SLICE_FMT(h->path)));
    if (h->te_trailers || h->is_grpc)
        f.items[f.count++] = own_nv(GS_SLICE("te"), GS_SLICE("trailers"));
    if (extra)
        f.items[f.count++] = nv(extra->name, extra->value);
    id = nghttp2_submit_request(hs->h2->session, NULL, f.items, f.count,
                                h->framing == FRAMING_NONE ? NULL : &body, hs);
    gs_arena_fini(&arena);
    return id;
}

bool
h2_wire_fits(const struct h2 *m, const struct head *h, const struct field *extra)
{
    return !m->forwards || m->peer_head_bytes == UINT32_MAX ||
           head_list_bytes(h) + (extra ? extra->name.len + extra->value.len + 32 : 0) <=
               m->peer_head_bytes;
}

struct h2_stream *
h2_wire_request(struct h2 *m, const struct head *h, const struct field *extra)
{
    struct h2_stream *hs;
    int32_t id;

    GS_ASSERT(m->role == H2_CLIENT);
    if (!m->forwards && h2_open_room(m) == 0)
        return NULL;
    hs = h2_stream_new(m, HS_OPENING);
    hs->output_ended = h->framing == FRAMING_NONE;
    if (!h2_wire_fits(m, h, extra)) {
        hs->failure = REASON_HEAD_TOO_LARGE;
    } else if (!m->draining && (id = submit_request(hs, h, extra)) > 0) {
        h2_stream_enter_session(hs, id);
        charge_if_large(m);
        h2_flush_later(m);
        return hs;
    } else {
        /* The session drains, or its stream ids are used up, so the request needs another
         * connection. */
        m->draining = hs->refusal.may_reopen = true;
    }
    if (!m->forwards) {
        h2_stream_drop(hs);
        return NULL;
    }
    h2_stream_lose(hs, H2_CODE_CANCEL);
    return hs;
}

void
h2_wire_set_callbacks(nghttp2_session_callbacks *c)
{
    nghttp2_session_callbacks_set_send_data_callback(c, on_send_data);
    nghttp2_session_callbacks_set_data_source_read_length_callback(c, on_read_length);
}
