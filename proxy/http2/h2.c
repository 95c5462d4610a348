/* mux.c - the HTTP/2 session of one connection between two nodes. The only file that uses nghttp2.
 *
 *   below.data ─▶ nghttp2 ─▶ on_header, on_frame, on_chunk ─▶ streams
 *   streams ─▶ mux_wire_* ─▶ nghttp2's queue ─▶ mux_wire_flush (end of turn) ─▶ one write below
 *
 * Callbacks of nghttp2 may submit frames, but must not call its mem_recv or mem_send. Therefore
 * only mux_wire_flush takes frames out of the queue. */
#include <gossamer/mux.h>

#include <stdio.h>

#include <nghttp2/nghttp2.h>

#include <gossamer/tls.h>

#include "proxy/http2/h2_parts.h"

static void
leave_session(struct mux_stream *ms)
{
    struct mux *m = ms->mux;

    GS_ASSERT(m->stream_count > 0);
    m->stream_count--;
    if (m->stream_count == 0)
        m->idle_ms = m->loop->now_ms;
    gs_loop_defer(m->loop, &m->changed);
    mux_stream_left_session(ms);
}

static void
enter_session(struct mux_stream *ms, int32_t id)
{
    GS_ASSERT(!ms->in_session);
    GS_ASSERT(id > 0);
    ms->id = id;
    ms->in_session = true;
    ms->mux->stream_count++;
}

/* ---- output ---- */

static void
write_output(struct mux *m)
{
    if (m->output_bytes > 0)
        stream_write_slice(m->below, gs_slice(m->loop->scratch, m->output_bytes));
    m->output_bytes = 0;
}

static bool
below_full(const struct mux *m)
{
    return m->below->queue.bytes >= MUX_OUT_HIGH_BYTES;
}

static void
append_output(struct mux *m, const void *bytes, size_t len)
{
    if (m->output_bytes + len > LOOP_SCRATCH_BYTES)
        write_output(m);
    GS_ASSERT(len <= LOOP_SCRATCH_BYTES);
    memcpy(m->loop->scratch + m->output_bytes, bytes, len);
    m->output_bytes += len;
}

static ssize_t
on_read(nghttp2_session *session, int32_t id, uint8_t *buf, size_t length, uint32_t *flags,
        nghttp2_data_source *source, void *arg)
{
    struct mux_stream *ms = source->ptr;
    size_t n = ms->base.queue.bytes;

    (void)session;
    (void)id;
    (void)buf;
    (void)arg;
    if (n == 0 && !ms->output_ended) {
        ms->deferred = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    if (n > length)
        n = length;
    *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
    if (n == ms->base.queue.bytes && ms->output_ended)
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    return (ssize_t)n;
}

#define FRAME_HEAD_BYTES 9
#define FRAME_BYTES_USUAL 16384 /* RFC 9113 4.2 */
/* The receiver makes one system call for each frame of a body. */
#define FRAME_BYTES_LARGE LOOP_SCRATCH_BYTES

/* nghttp2 limits the result by the windows and by the peer's settings. */
static ssize_t
on_read_length(nghttp2_session *session, uint8_t type, int32_t id, int32_t session_window,
               int32_t stream_window, uint32_t peer_max, void *arg)
{
    const struct mux_stream *ms = nghttp2_session_get_stream_user_data(session, id);

    (void)type;
    (void)session_window;
    (void)stream_window;
    (void)peer_max;
    (void)arg;
    return ms && ms->base.queue.bytes > FRAME_BYTES_USUAL && tls_is_used(ms->mux->below)
               ? FRAME_BYTES_LARGE
               : FRAME_BYTES_USUAL;
}

/* TLS encrypts the blocks where they are, which saves a copy. */
static void
write_large_frame(struct mux *m, struct mux_stream *ms, size_t length)
{
    struct iovec iov[FRAME_BYTES_LARGE / BLOCK_BYTES + 4] = { { m->loop->scratch,
                                                                m->output_bytes } };
    int count = 1 + gs_blocks_iov(&ms->base.queue, iov + 1, GS_COUNT(iov) - 1), used = 1;

    for (size_t left = length; left > 0; left -= iov[used++].iov_len) {
        GS_ASSERT(used < count);
        if (iov[used].iov_len > left)
            iov[used].iov_len = left;
    }
    stream_write(m->below, iov, used);
    m->output_bytes = 0;
    mux_stream_sent(ms, length);
}

static int
on_send_data(nghttp2_session *session, nghttp2_frame *frame, const uint8_t *framehd, size_t length,
             nghttp2_data_source *source, void *arg)
{
    struct mux *m = arg;
    struct mux_stream *ms = source->ptr;
    size_t left = length;

    (void)session;
    GS_ASSERT(frame->data.padlen == 0);
    GS_ASSERT(length <= ms->base.queue.bytes);
    if (length > STREAM_HIGH_BYTES) {
        if (below_full(m))
            return NGHTTP2_ERR_WOULDBLOCK;
        append_output(m, framehd, FRAME_HEAD_BYTES);
        write_large_frame(m, ms, length);
        return 0;
    }
    if (m->output_bytes + FRAME_HEAD_BYTES + length > LOOP_SCRATCH_BYTES) {
        write_output(m);
        if (below_full(m))
            return NGHTTP2_ERR_WOULDBLOCK;
    }
    append_output(m, framehd, FRAME_HEAD_BYTES);
    while (left > 0) {
        struct iovec iov;
        size_t n;

        (void)gs_blocks_iov(&ms->base.queue, &iov, 1);
        n = iov.iov_len < left ? iov.iov_len : left;
        append_output(m, iov.iov_base, n);
        mux_stream_sent(ms, n);
        left -= n;
    }
    return 0;
}

void
mux_wire_flush(struct gs_defer *t)
{
    struct mux *m = GS_CONTAINER(t, struct mux, flush);
    const uint8_t *bytes;
    ssize_t n = 1;

    GS_ASSERT(m->output_bytes == 0);
    if (!mux_running(m))
        return;
    GS_ASSERT(m->below);
    while (!below_full(m) && (n = nghttp2_session_mem_send(m->session, &bytes)) > 0)
        append_output(m, bytes, (size_t)n);
    write_output(m);
    stream_flush(m->below);
    if (n < 0) {
        mux_end(m, REASON_OWN_FAULT, stream_abort);
        return;
    }
    if (!nghttp2_session_want_write(m->session))
        m->blocked_ms = 0;
    else if (below_full(m) && m->blocked_ms == 0)
        m->blocked_ms = m->loop->now_ms;
    /* True after a final GOAWAY was sent or an error was found. */
    if (!nghttp2_session_want_read(m->session) && !nghttp2_session_want_write(m->session))
        mux_end(m, m->violation, stream_close);
}

/* ---- frames of streams ---- */

void
mux_wire_reset(struct mux_stream *ms, uint32_t code)
{
    if (!ms->in_session || !mux_running(ms->mux))
        return;
    (void)nghttp2_submit_rst_stream(ms->mux->session, NGHTTP2_FLAG_NONE, ms->id, code);
    mux_flush_later(ms->mux);
}

void
mux_wire_resume(struct mux_stream *ms)
{
    if (!ms->in_session || !mux_running(ms->mux))
        return;
    if (ms->deferred)
        (void)nghttp2_session_resume_data(ms->mux->session, ms->id);
    ms->deferred = false;
    mux_flush_later(ms->mux);
}

/* The window grows while the sink keeps up. The peer may fill all windows at any time, so their sum
 * is limited. */
static void
grow_window(struct mux_stream *ms, struct gs_block_pool *memory)
{
    if (ms->consumed < 2 * (uint64_t)ms->window || ms->window >= MUX_WINDOW_MAX ||
        ms->in.bytes > 0 || memory->promised_bytes + ms->window > memory->promised_max)
        return;
    memory->promised_bytes += ms->window;
    ms->window *= 2;
    ms->consumed = 0;
}

/* The sink has consumed bytes, so the peer may send more. We count the credit ourselves, because
 * nghttp2 cannot grant less than a whole window, as we do while memory is tight. */
void
mux_wire_consumed(struct mux_stream *ms, size_t bytes)
{
    struct mux *m = ms->mux;
    uint32_t wanted = STREAM_TIGHT_BYTES;

    if (!ms->in_session || !mux_running(m))
        return;
    ms->credit -= bytes < ms->credit ? (uint32_t)bytes : ms->credit;
    ms->consumed += bytes;
    if (m->loop->blocks.pressure == GS_PRESSURE_NONE) {
        grow_window(ms, &m->loop->blocks);
        wanted = ms->window;
    }
    if (ms->credit > wanted / 2)
        return;
    (void)nghttp2_submit_window_update(m->session, NGHTTP2_FLAG_NONE, ms->id,
                                       (int32_t)(wanted - ms->credit));
    ms->credit = wanted;
    mux_flush_later(m);
}

static nghttp2_nv
nv(struct gs_slice name, struct gs_slice value)
{
    return (nghttp2_nv){ .name = (uint8_t *)(uintptr_t)name.ptr,
                         .namelen = name.len,
                         .value = (uint8_t *)(uintptr_t)value.ptr,
                         .valuelen = value.len };
}

#define FIELDS_SENT_MAX (MUX_HEADER_FIELDS_MAX + 2)

/* Names are in lower case in HTTP/2, but not in a head that came by HTTP/1. */
static size_t
put_fields(const struct head *h, struct gs_arena *a, nghttp2_nv *out, size_t max)
{
    size_t n = 0;

    for (size_t i = 0; i < h->count && n < max; i++) {
        const struct field *f = &h->fields[i];
        char *low;

        if (f->dropped || f->id == FIELD_HOST)
            continue;
        GS_ASSERT(f->name.len > 0);
        low = gs_arena_bytes(a, f->name.len);
        for (size_t k = 0; k < f->name.len; k++)
            low[k] = f->name.ptr[k] >= 'A' && f->name.ptr[k] <= 'Z' ? (char)(f->name.ptr[k] | 32)
                                                                    : f->name.ptr[k];
        out[n++] = nv(gs_slice(low, f->name.len), f->value);
    }
    if (h->has_length && n < max) {
        const char *text = gs_arena_printf(a, "%llu", (unsigned long long)h->length);

        out[n++] = nv(GS_SLICE("content-length"), gs_slice_str(text));
    }
    return n;
}

void
mux_wire_respond(struct mux_stream *ms, unsigned status, const struct head *h)
{
    nghttp2_data_provider body = { .source.ptr = ms, .read_callback = on_read };
    nghttp2_nv fields[FIELDS_SENT_MAX];
    struct gs_arena arena;
    char text[12];
    size_t n = 1;

    if (!ms->in_session || !mux_running(ms->mux))
        return;
    snprintf(text, sizeof(text), "%u", status);
    fields[0] = nv(GS_SLICE(":status"), gs_slice_str(text));
    gs_arena_init(&arena, NULL, 0, 1024);
    if (h)
        n += put_fields(h, &arena, fields + 1, GS_COUNT(fields) - 1);
    (void)nghttp2_submit_response(ms->mux->session, ms->id, fields, n, &body);
    gs_arena_fini(&arena);
    mux_flush_later(ms->mux);
}

void
mux_wire_refuse(struct mux_stream *ms, unsigned status, enum mux_outcome outcome)
{
    nghttp2_nv fields[2];
    char text[12];
    size_t n = 1;

    if (!ms->in_session || !mux_running(ms->mux))
        return;
    snprintf(text, sizeof(text), "%u", status);
    fields[0] = nv(GS_SLICE(":status"), gs_slice_str(text));
    if (outcome != OUTCOME_NONE)
        fields[n++] = nv(GS_SLICE("gossamer-outcome"), gs_slice_str(mux_outcome_text(outcome)));
    /* on_sent() then resets the stream, which ends the peer's side as well. */
    (void)nghttp2_submit_response(ms->mux->session, ms->id, fields, n, NULL);
    mux_flush_later(ms->mux);
}

static struct mux_stream *
submit(struct mux *m, const nghttp2_nv *fields, size_t count, bool with_body)
{
    struct mux_stream *ms;
    nghttp2_data_provider body = { .read_callback = on_read };
    int32_t id;

    if (mux_open_room(m) == 0)
        return NULL;
    ms = mux_stream_new(m, MS_OPENING);
    body.source.ptr = ms;
    id = nghttp2_submit_request(m->session, NULL, fields, count, with_body ? &body : NULL, ms);
    if (id <= 0) { /* all stream ids are used up: another connection is needed */
        m->draining = true;
        mux_stream_drop(ms);
        return NULL;
    }
    enter_session(ms, id);
    mux_flush_later(m);
    return ms;
}

struct stream *
mux_open(struct mux *m, const struct mux_request *r, const struct stream_sink_ops *ops, void *sink)
{
    nghttp2_nv fields[] = { nv(GS_SLICE(":method"), GS_SLICE("CONNECT")),
                            nv(GS_SLICE(":authority"), r->authority),
                            nv(GS_SLICE("gossamer-service"), r->service),
                            nv(GS_SLICE("gossamer-stream"), GS_SLICE("1")),
                            nv(GS_SLICE("gossamer-caller"), r->caller) };
    struct mux_stream *ms;

    GS_ASSERT(m->role == MUX_CLIENT);
    ms = submit(m, fields, GS_COUNT(fields), true);
    if (!ms)
        return NULL;
    stream_attach(&ms->base, ops, sink);
    return &ms->base;
}

struct mux_stream *
mux_wire_get(struct mux *m, struct gs_slice authority, struct gs_slice path)
{
    nghttp2_nv fields[] = { nv(GS_SLICE(":method"), GS_SLICE("GET")),
                            nv(GS_SLICE(":scheme"), GS_SLICE("http")),
                            nv(GS_SLICE(":authority"), authority), nv(GS_SLICE(":path"), path) };

    GS_ASSERT(m->role == MUX_CLIENT);
    return submit(m, fields, GS_COUNT(fields), false);
}

/* ---- receiving headers ---- */

static struct mux_stream *
find_stream(struct mux *m, int32_t id)
{
    return nghttp2_session_get_stream_user_data(m->session, id);
}

static int
on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct mux *m = arg;
    struct mux_stream *ms;

    if (frame->hd.type != NGHTTP2_HEADERS)
        return 0;
    if (m->role == MUX_SERVER && frame->headers.cat == NGHTTP2_HCAT_REQUEST) {
        ms = mux_stream_new(m, MS_HEADERS);
        enter_session(ms, frame->hd.stream_id);
        (void)nghttp2_session_set_stream_user_data(session, ms->id, ms);
        mux_head_start(ms);
    } else if (m->role == MUX_CLIENT) {
        ms = find_stream(m, frame->hd.stream_id);
        if (ms && gs_fsm_is(&ms->fsm, MS_OPENING))
            mux_head_start(ms); /* also after an interim response */
    }
    return 0;
}

static int
on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name, size_t namelen,
          const uint8_t *value, size_t valuelen, uint8_t flags, void *arg)
{
    struct mux *m = arg;
    struct mux_stream *ms = find_stream(m, frame->hd.stream_id);

    (void)session;
    (void)flags;
    if (!ms || !ms->head)
        return 0;
    if (!mux_head_put(ms, gs_slice(name, namelen), gs_slice(value, valuelen)))
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE; /* resets the stream */
    return 0;
}

static int
headers_complete(struct mux *m, const nghttp2_frame *frame)
{
    struct mux_stream *ms = find_stream(m, frame->hd.stream_id);

    if (!ms)
        return 0;
    if (ms->head) {
        mux_head_complete(ms);
        mux_head_free(ms);
    }
    if (frame->hd.flags & NGHTTP2_FLAG_END_STREAM)
        mux_stream_ended(ms);
    return 0;
}

/* ---- receiving frames ---- */

static int
on_begin_frame(nghttp2_session *session, const nghttp2_frame_hd *hd, void *arg)
{
    struct mux *m = arg;

    (void)session;
    if (hd->type != NGHTTP2_DATA && hd->length > FRAME_BYTES_USUAL && tls_is_used(m->below)) {
        m->violation = REASON_MUX_PROTOCOL; /* nghttp2 would buffer some types whole */
        return NGHTTP2_ERR_CALLBACK_FAILURE;
    }
    switch (hd->type) {
    case NGHTTP2_HEADERS:
    case NGHTTP2_CONTINUATION:  /* limited by nghttp2 */
    case NGHTTP2_WINDOW_UPDATE: /* caused by the data that we send */
    case NGHTTP2_RST_STREAM:    /* limited by nghttp2 */
        return 0;
    case NGHTTP2_DATA:
        if (hd->length > 0 || (hd->flags & NGHTTP2_FLAG_END_STREAM))
            return 0;
        break;
    default:
        break;
    }
    if (m->internal || mux_spend_idle_frame(m))
        return 0;
    m->violation = REASON_MUX_FLOOD;
    return NGHTTP2_ERR_CALLBACK_FAILURE;
}

/* Frames of unknown types are ignored; on_begin_frame() has counted them. */
static int
on_extension(nghttp2_session *session, void **payload, const nghttp2_frame_hd *hd, void *arg)
{
    (void)session;
    (void)payload;
    (void)hd;
    (void)arg;
    return NGHTTP2_ERR_CANCEL;
}

static int
on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct mux *m = arg;
    struct mux_stream *ms;

    switch (frame->hd.type) {
    case NGHTTP2_HEADERS:
        return headers_complete(m, frame);
    case NGHTTP2_DATA:
        ms = find_stream(m, frame->hd.stream_id);
        if (ms && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM))
            mux_stream_ended(ms);
        break;
    case NGHTTP2_SETTINGS:
        m->settings_received = true;
        gs_loop_defer(m->loop, &m->changed);
        break;
    case NGHTTP2_PING:
        if (m->awaits_ping && (frame->hd.flags & NGHTTP2_FLAG_ACK)) {
            (void)nghttp2_submit_goaway(session, NGHTTP2_FLAG_NONE,
                                        nghttp2_session_get_last_proc_stream_id(session),
                                        NGHTTP2_NO_ERROR, NULL, 0);
            mux_drain(m);
        }
        break;
    case NGHTTP2_GOAWAY:
        m->draining = true;
        gs_loop_defer(m->loop, &m->changed);
        break;
    default:
        break;
    }
    return 0;
}

static int
on_chunk(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *data, size_t len,
         void *arg)
{
    struct mux *m = arg;
    struct mux_stream *ms = find_stream(m, id);

    (void)flags;
    (void)nghttp2_session_consume_connection(session, len);
    if (ms)
        mux_stream_data(ms, gs_slice(data, len));
    return 0;
}

static int
on_stream_close(nghttp2_session *session, int32_t id, uint32_t code, void *arg)
{
    struct mux_stream *ms = find_stream(arg, id);

    (void)session;
    if (!ms || !ms->in_session) /* the request was not sent: see on_not_sent() */
        return 0;
    if (gs_fsm_is(&ms->fsm, MS_OPENING) && code == NGHTTP2_REFUSED_STREAM)
        ms->refusal = (struct mux_refusal){ .status = 503, .outcome = OUTCOME_NOT_PROCESSED };
    leave_session(ms);
    return 0;
}

/* A request was not sent, because the peer sent GOAWAY or the stream was reset before that. */
static int
on_not_sent(nghttp2_session *session, const nghttp2_frame *frame, int err, void *arg)
{
    struct mux *m = arg;

    (void)session;
    (void)err;
    if (frame->hd.type != NGHTTP2_HEADERS || m->role != MUX_CLIENT)
        return 0;
    GS_LIST_EACH_SAFE(n, &m->streams) {
        struct mux_stream *ms = GS_LIST_ENTRY(n, struct mux_stream, link);

        if (ms->id == frame->hd.stream_id && ms->in_session) {
            ms->refusal.unsent = m->draining;
            leave_session(ms);
            break;
        }
    }
    return 0;
}

static enum reason
reason_of_code(uint32_t code)
{
    switch (code) {
    case NGHTTP2_NO_ERROR:
        return REASON_NONE;
    case NGHTTP2_FLOW_CONTROL_ERROR:
        return REASON_MUX_FLOW;
    case NGHTTP2_COMPRESSION_ERROR:
        return REASON_MUX_COMPRESSION;
    case NGHTTP2_ENHANCE_YOUR_CALM:
    case NGHTTP2_INTERNAL_ERROR: /* nghttp2's response to too many resets */
        return REASON_MUX_FLOOD;
    default:
        return REASON_MUX_PROTOCOL;
    }
}

static int
on_sent(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct mux *m = arg;
    struct mux_stream *ms;

    switch (frame->hd.type) {
    case NGHTTP2_GOAWAY:
        m->violation = reason_of_code(frame->goaway.error_code);
        if (m->violation != REASON_NONE)
            mux_refused(m, m->violation);
        else if (m->awaits_ping) /* only now, because a PING overtakes queued frames */
            (void)nghttp2_submit_ping(session, NGHTTP2_FLAG_NONE, NULL);
        break;
    case NGHTTP2_HEADERS:
        /* An error status was sent: the peer need not send the rest of its request. */
        ms = find_stream(m, frame->hd.stream_id);
        if (ms && m->role == MUX_SERVER && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) &&
            ms->input == INPUT_OPEN)
            (void)nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id,
                                            NGHTTP2_NO_ERROR);
        break;
    default:
        break;
    }
    return 0;
}

/* ---- the connection ---- */

enum reason
mux_wire_feed(struct mux *m, struct gs_slice bytes)
{
    ssize_t n = nghttp2_session_mem_recv(m->session, (const uint8_t *)bytes.ptr, bytes.len);

    if (n == NGHTTP2_ERR_BAD_CLIENT_MAGIC)
        return REASON_MUX_PREFACE;
    if (n == NGHTTP2_ERR_CALLBACK_FAILURE && m->violation != REASON_NONE)
        return m->violation;
    if (n == NGHTTP2_ERR_FLOODED || (!m->internal && nghttp2_session_get_outbound_queue_size(
                                                         m->session) > MUX_FRAMES_QUEUED_MAX))
        return REASON_MUX_FLOOD;
    return n < 0 ? REASON_MUX_PROTOCOL : REASON_NONE;
}

void
mux_wire_terminate(struct mux *m)
{
    (void)nghttp2_session_terminate_session(m->session, NGHTTP2_NO_ERROR);
    mux_flush_later(m);
}

void
mux_wire_shutdown_notice(struct mux *m)
{
    (void)nghttp2_submit_shutdown_notice(m->session);
    mux_flush_later(m);
}

void
mux_ping(struct mux *m)
{
    if (!mux_running(m))
        return;
    (void)nghttp2_submit_ping(m->session, NGHTTP2_FLAG_NONE, NULL);
    mux_flush_later(m);
}

void
mux_wire_free(struct mux *m)
{
    nghttp2_session_del(m->session);
}

/* ---- creation ---- */

static void *
mem_alloc(size_t size, void *arg)
{
    (void)arg;
    return gs_alloc(size);
}

static void
mem_free(void *p, void *arg)
{
    (void)arg;
    gs_free(p);
}

static void *
mem_calloc(size_t n, size_t size, void *arg)
{
    (void)arg;
    return gs_calloc(n, size);
}

static void *
mem_realloc(void *p, size_t size, void *arg)
{
    (void)arg;
    return gs_realloc(p, size);
}

static nghttp2_session_callbacks *
callbacks_new(void)
{
    nghttp2_session_callbacks *c;

    GS_ASSERT(nghttp2_session_callbacks_new(&c) == 0);
    nghttp2_session_callbacks_set_send_data_callback(c, on_send_data);
    nghttp2_session_callbacks_set_data_source_read_length_callback(c, on_read_length);
    nghttp2_session_callbacks_set_on_begin_headers_callback(c, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(c, on_header);
    nghttp2_session_callbacks_set_on_begin_frame_callback(c, on_begin_frame);
    nghttp2_session_callbacks_set_unpack_extension_callback(c, on_extension);
    nghttp2_session_callbacks_set_on_frame_recv_callback(c, on_frame);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(c, on_chunk);
    nghttp2_session_callbacks_set_on_stream_close_callback(c, on_stream_close);
    nghttp2_session_callbacks_set_on_frame_send_callback(c, on_sent);
    nghttp2_session_callbacks_set_on_frame_not_send_callback(c, on_not_sent);
    return c;
}

static nghttp2_option *
options_new(const struct mux_options *of)
{
    nghttp2_option *o;

    GS_ASSERT(nghttp2_option_new(&o) == 0);
    nghttp2_option_set_no_auto_window_update(o, 1);
    nghttp2_option_set_no_closed_streams(o, 1);
    nghttp2_option_set_max_outbound_ack(o, MUX_ACKS_MAX);
    nghttp2_option_set_max_settings(o, MUX_SETTINGS_MAX);
    nghttp2_option_set_peer_max_concurrent_streams(o,
                                                   MUX_STREAMS_MAX); /* until its SETTINGS arrive */
    for (unsigned type = NGHTTP2_ALTSVC; type <= UINT8_MAX; type++)  /* so that they are counted */
        nghttp2_option_set_user_recv_extension_type(o, (uint8_t)type);
#ifdef GS_NGHTTP2_LIMITS /* since 1.61, and in Debian 12's security update of 1.52 */
    nghttp2_option_set_stream_reset_rate_limit(o, of->internal ? UINT32_MAX : MUX_RESETS_BURST,
                                               of->internal ? UINT32_MAX : MUX_RESETS_PER_S);
    nghttp2_option_set_max_continuations(o, MUX_CONTINUATIONS_MAX);
#else
    (void)of;
#endif
    return o;
}

struct mux *
mux_new(const struct mux_options *o)
{
    struct mux *m = gs_zalloc(sizeof(*m));
    nghttp2_session_callbacks *callbacks = callbacks_new();
    nghttp2_option *options = options_new(o);
    nghttp2_mem mem = { NULL, mem_alloc, mem_free, mem_calloc, mem_realloc };
    int (*make)(nghttp2_session **, const nghttp2_session_callbacks *, void *,
                const nghttp2_option *, nghttp2_mem *) =
        o->role == MUX_SERVER ? nghttp2_session_server_new3 : nghttp2_session_client_new3;

    GS_ASSERT(make(&m->session, callbacks, m, options, &mem) == 0);
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_option_del(options);
    mux_life_init(m, o);
    return m;
}

void
mux_wire_start(struct mux *m)
{
    const nghttp2_settings_entry settings[] = {
        { NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, MUX_WINDOW_BYTES },
        { NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, MUX_HEADER_BYTES_MAX },
        { NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, m->role == MUX_SERVER ? MUX_STREAMS_MAX : 0 },
        { NGHTTP2_SETTINGS_MAX_FRAME_SIZE,
          tls_is_used(m->below) ? FRAME_BYTES_LARGE : FRAME_BYTES_USUAL },
        { NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1 },
        { NGHTTP2_SETTINGS_ENABLE_PUSH, 0 }, /* last: clients only */
    };
    size_t count = GS_COUNT(settings) - (m->role == MUX_SERVER ? 1 : 0);

    GS_ASSERT(nghttp2_submit_settings(m->session, NGHTTP2_FLAG_NONE, settings, count) == 0);
    GS_ASSERT(nghttp2_session_set_local_window_size(m->session, NGHTTP2_FLAG_NONE, 0,
                                                    MUX_CONNECTION_WINDOW) == 0);
    mux_flush_later(m);
}

uint32_t
mux_open_room(const struct mux *m)
{
    uint32_t most = MUX_STREAMS_MAX;
    uint32_t theirs;

    if (m->draining || !mux_running(m))
        return 0;
    theirs = m->settings_received ? nghttp2_session_get_remote_settings(
                                        m->session, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS)
                                  : most;
    if (theirs < most)
        most = theirs;
    return m->stream_count < most ? most - m->stream_count : 0;
}
