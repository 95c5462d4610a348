/* h2.c - creates a session of nghttp2, and handles the frames that it receives. The callbacks of
 * nghttp2 pass headers and data on to the streams. They also limit how many frames a peer may send
 * that cause work without carrying content ("idle frames").
 *
 *   below.data ─▶ h2_wire_feed ─▶ nghttp2 ─▶ on_header, on_frame, on_chunk ─▶ streams
 */
#include <gossamer/h2.h>

#include <nghttp2/nghttp2.h>

#include <gossamer/base/cursor.h>
#include <gossamer/base/path.h>

#include "proxy/http2/h2_parts.h"

/* A stream that is reset at once counts as this many frames without content against the flood
 * limit. */
#define WASTED_STREAM_FRAMES 4
/* When a node forwards a client's or server's keep-alive PING to another node, it uses this
 * payload, so that the other node can distinguish it from ordinary PINGs. */
#define PROBE_DATA "liveness"
#define NAME_DATA "name" /* the id of a stream follows */

/* nghttp2 has this option since version 1.67. A distribution can update the library without
 * building gossamer again, so the loader looks for the function, and leaves it NULL if it is
 * missing. */
__attribute__((weak)) void nghttp2_option_set_glitch_rate_limit(nghttp2_option *option,
                                                                uint64_t burst, uint64_t rate);

/* Counts frames without content against the flood limit. Returns 0, or the error that makes nghttp2
 * end the connection. */
static int
spend(struct h2 *m, uint32_t idle_frames)
{
    if (m->internal || h2_spend_idle_frames(m, idle_frames))
        return 0;
    m->violation = REASON_MUX_FLOOD;
    return NGHTTP2_ERR_CALLBACK_FAILURE;
}

/* Handles a priority that makes one stream depend on another. One such frame can move all streams
 * in the priority tree, which is slow if there are many streams. So a client may use dependencies
 * or have its limit of streams raised, but not both. If its limit was already raised, a dependency
 * ends the connection. */
static int
check_priority(struct h2 *m, const nghttp2_priority_spec *p)
{
    if (p->stream_id == 0 && !p->exclusive)
        return 0;
    m->has_dependencies = true;
    return m->streams_max > H2_STREAMS_MAX ? spend(m, UINT32_MAX) : 0;
}

static void
leave_session(struct h2_stream *hs)
{
    struct h2 *m = hs->h2;

    GS_ASSERT(m->stream_count > 0);
    m->stream_count--;
    if (m->stream_count == 0)
        m->idle_ms = m->loop->now_ms;
    gs_loop_defer(m->loop, &m->changed);
    h2_stream_left_session(hs);
}

/* ---- receiving headers ---- */

static struct h2_stream *
find_stream(struct h2 *m, int32_t id)
{
    return nghttp2_session_get_stream_user_data(m->session, id);
}

static int
on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct h2 *m = arg;
    struct h2_stream *hs;

    if (frame->hd.type != NGHTTP2_HEADERS)
        return 0;
    if ((frame->hd.flags & NGHTTP2_FLAG_PRIORITY) &&
        check_priority(m, &frame->headers.pri_spec) != 0)
        return NGHTTP2_ERR_CALLBACK_FAILURE;
    if (m->role == H2_SERVER && frame->headers.cat == NGHTTP2_HCAT_REQUEST) {
        hs = h2_stream_new(m, HS_HEADERS);
        h2_stream_enter_session(hs, frame->hd.stream_id);
        (void)nghttp2_session_set_stream_user_data(session, hs->id, hs);
        h2_head_start(hs);
        return 0;
    }
    hs = find_stream(m, frame->hd.stream_id);
    if (hs && (gs_fsm_is(&hs->fsm, HS_OPENING) || (hs->request && gs_fsm_is(&hs->fsm, HS_OPEN))))
        h2_head_start(hs); /* a response, also after an interim one; or trailers */
    return 0;
}

/* Counts the work that this read has caused. Returns NGHTTP2_ERR_PAUSE if the rest of the read has
 * to wait so that other clients get their turn, or else 0. */
static int
add_work(struct h2 *m, size_t bytes)
{
    m->work_bytes += bytes;
    if (m->work_bytes <= H2_HEADS_AT_ONCE_BYTES || !m->forwards || m->role != H2_SERVER ||
        !h2_running(m))
        return 0;
    gs_loop_arm(m->loop, &m->resume, 1);
    return NGHTTP2_ERR_PAUSE;
}

static int
on_header(nghttp2_session *session GS_UNUSED, const nghttp2_frame *frame, const uint8_t *name,
          size_t namelen, const uint8_t *value, size_t valuelen, uint8_t flags GS_UNUSED, void *arg)
{
    struct h2 *m = arg;
    struct h2_stream *hs = find_stream(m, frame->hd.stream_id);

    if (hs && hs->head && !h2_head_put(hs, gs_slice(name, namelen), gs_slice(value, valuelen)))
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE; /* resets the stream */
    /* Count the decoded bytes as work. With HPACK, one read can expand to megabytes of headers, and
     * rules and policy examine all of them. */
    return add_work(m, namelen + valuelen);
}

/* Resets the stream of a field with a forbidden character (RFC 9113 8.2.1), and nghttp2 then calls
 * on_invalid_frame(). Without this callback, versions from 1.67 on would only skip the field. */
static int
on_invalid_header(nghttp2_session *session GS_UNUSED, const nghttp2_frame *frame GS_UNUSED,
                  nghttp2_rcbuf *name GS_UNUSED, nghttp2_rcbuf *value GS_UNUSED,
                  uint8_t flags GS_UNUSED, void *arg GS_UNUSED)
{
    return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
}

static void
request_complete(struct h2 *m, struct h2_stream *hs)
{
    if (hs->id > m->last_id) {
        /* The stream is beyond the last id of our GOAWAY, which is submitted but not sent yet. */
        h2_wire_reset(hs, NGHTTP2_REFUSED_STREAM);
        hs->refused = true;
        h2_stream_drop(hs);
    } else if (m->events->request) {
        size_t before = path_work_bytes;

        m->events->request(m->arg, &hs->base, &hs->head->head);
        /* Policy examines each way in which a server could read an ambiguous path. Count that as
         * work too. */
        m->work_bytes += path_work_bytes - before;
    } else {
        h2_refuse(&hs->base, &(struct head){ .status = 501 });
    }
    /* The callback must have served, accepted or refused the request. */
    GS_ASSERT(!gs_fsm_is(&hs->fsm, HS_HEADERS));
    GS_ASSERT(gs_fsm_is(&hs->fsm, HS_CLOSING) || hs->base.sink_ops);
}

static void
deliver_head(struct h2 *m, struct h2_stream *hs)
{
    hs->moved_ms = m->loop->now_ms;
    if (gs_fsm_is(&hs->fsm, HS_HEADERS)) {
        request_complete(m, hs);
    } else if (hs->head->refused != REASON_NONE) { /* the trailers of a request were refused */
        h2_request_cancel(hs, hs->head->refused);
    } else if (gs_fsm_is(&hs->fsm, HS_OPENING) && hs->head->head.status < 200 &&
               ++hs->interim > INTERIM_MAX) {
        hs->failure = REASON_UPSTREAM_HEAD;
        h2_stream_lose(hs, H2_CODE_ENHANCE_YOUR_CALM);
    } else if (gs_fsm_is(&hs->fsm, HS_OPEN) && !hs->kept) {
        /* Keep the trailers, so they follow the input that still waits. */
        hs->kept = h2_head_take(hs);
        h2_head_charge(m, hs->kept);
    } else if (gs_fsm_is(&hs->fsm, HS_OPENING) && hs->request) {
        h2_request_response(hs);
    } else if (gs_fsm_is(&hs->fsm, HS_OPENING) && hs->head->head.status >= 200) {
        h2_stream_response(hs);
    }
}

static void
headers_complete(struct h2 *m, const nghttp2_frame *frame)
{
    struct h2_stream *hs = find_stream(m, frame->hd.stream_id);
    bool ends_stream = frame->hd.flags & NGHTTP2_FLAG_END_STREAM;

    if (!hs)
        return;
    if (hs->head) {
        hs->head->ends_stream = ends_stream;
        h2_head_describe(hs);
        deliver_head(m, hs);
        h2_head_free(m, h2_head_take(hs));
    }
    if (ends_stream)
        h2_stream_ended(hs);
}

/* ---- receiving frames ---- */

static int
on_begin_frame(nghttp2_session *session GS_UNUSED, const nghttp2_frame_hd *hd, void *arg)
{
    struct h2 *m = arg;

    if (hd->type != NGHTTP2_DATA && hd->length > H2_FRAME_BYTES && h2_has_large_frames(m)) {
        /* Only DATA may be so large, because nghttp2 would buffer some other types whole. */
        m->violation = REASON_MUX_PROTOCOL;
        return NGHTTP2_ERR_CALLBACK_FAILURE;
    }
    switch (hd->type) {
    case NGHTTP2_HEADERS:
    /* Exempt from our flood limit, because nghttp2 limits these frames itself. */
    case NGHTTP2_CONTINUATION:
    /* Exempt from the flood limit, because the data that we send causes these frames. */
    case NGHTTP2_WINDOW_UPDATE:
    /* Exempt from our flood limit, because nghttp2 limits the rate of resets itself. */
    case NGHTTP2_RST_STREAM:
        return 0;
    case NGHTTP2_DATA:
        if (hd->length > 0 || (hd->flags & NGHTTP2_FLAG_END_STREAM))
            return 0;
        break;
    case NGHTTP2_GOAWAY:
    /* GOAWAY and SETTINGS count more against the flood limit, because handling them may visit every
     * stream. */
    case NGHTTP2_SETTINGS:
        return spend(m, hd->length > 0 ? m->streams_max / H2_STREAMS_MAX : 1);
    default:
        break;
    }
    return spend(m, 1);
}

/* Records an invalid frame. nghttp2 itself resets the stream or ends the connection. */
static int
on_invalid_frame(nghttp2_session *session GS_UNUSED, const nghttp2_frame *frame, int err, void *arg)
{
    struct h2 *m = arg;
    struct h2_stream *hs = find_stream(m, frame->hd.stream_id);

    if (hs && hs->failure == REASON_NONE)
        hs->failure = REASON_UPSTREAM_HEAD;
    if (m->forwards && (err == NGHTTP2_ERR_HTTP_HEADER || err == NGHTTP2_ERR_HTTP_MESSAGING))
        h2_refused(m, REASON_BAD_HEAD);
    return spend(m, 1);
}

/* Frames of unknown types are ignored; on_begin_frame() has counted them. */
static int
on_extension(nghttp2_session *session GS_UNUSED, void **payload GS_UNUSED,
             const nghttp2_frame_hd *hd GS_UNUSED, void *arg GS_UNUSED)
{
    return NGHTTP2_ERR_CANCEL;
}

/* Recomputes the stream's credit after a padded frame. Padding uses up the window too, and nghttp2
 * grants some of it again by itself. */
static void
count_padding(struct h2 *m, struct h2_stream *hs)
{
    int32_t open = nghttp2_session_get_stream_local_window_size(m->session, hs->id);

    hs->credit = (open > 0 ? (uint32_t)open : 0) + (uint32_t)hs->in.bytes;
    h2_wire_consumed(hs, 0);
}

static void
on_ping(struct h2 *m, const nghttp2_ping *ping)
{
    bool is_probe = memcmp(ping->opaque_data, PROBE_DATA, sizeof(ping->opaque_data)) == 0;
    bool is_name = m->to_node && memcmp(ping->opaque_data, NAME_DATA, strlen(NAME_DATA)) == 0;

    if (is_name) {
        int32_t id = (int32_t)(gs_get_be(ping->opaque_data + strlen(NAME_DATA), 4) & INT32_MAX);

        if (!(ping->hd.flags & NGHTTP2_FLAG_ACK))
            h2_request_on_named(m, find_stream(m, id));
    } else if (!(ping->hd.flags & NGHTTP2_FLAG_ACK)) {
        if (is_probe || !m->to_node)
            h2_request_on_ping(m);
    } else if (m->awaits_ping && !is_probe) {
        h2_wire_goaway(m);
    }
}

static int
on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct h2 *m = arg;
    struct h2_stream *hs;

    switch (frame->hd.type) {
    case NGHTTP2_HEADERS:
        headers_complete(m, frame);
        break;
    case NGHTTP2_DATA:
        hs = find_stream(m, frame->hd.stream_id);
        if (hs && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM))
            h2_stream_ended(hs);
        else if (hs && frame->data.padlen > 0 && gs_fsm_is(&hs->fsm, HS_OPEN) && !hs->refused)
            count_padding(m, hs);
        if (frame->hd.length > 0 && frame->hd.length == frame->data.padlen)
            return spend(m, 1); /* the frame has only padding */
        break;
    case NGHTTP2_SETTINGS:
        if ((frame->hd.flags & NGHTTP2_FLAG_ACK) && !m->settings_acknowledged) {
            m->rtt_ms = m->loop->now_ms - m->started_ms;
            m->settings_acknowledged = true;
        }
        m->settings_received = true;
        m->peer_head_bytes =
            nghttp2_session_get_remote_settings(session, NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE);
        gs_loop_defer(m->loop, &m->changed);
        break;
    case NGHTTP2_PRIORITY:
        return check_priority(m, &frame->priority.pri_spec);
    case NGHTTP2_RST_STREAM:
        hs = find_stream(m, frame->hd.stream_id);
        if (hs && !hs->is_reset) /* RFC 9113 7: an unknown code may count as INTERNAL_ERROR */
            hs->reset_code = (uint8_t)(1 + (frame->rst_stream.error_code < UINT8_MAX
                                                ? frame->rst_stream.error_code
                                                : NGHTTP2_INTERNAL_ERROR));
        if (hs && hs->reset_code == 1 + H2_CODE_INADEQUATE_SECURITY)
            hs->base.forbidden = true;
        if (hs && hs->reset_code == 1 + H2_CODE_SETTINGS_TIMEOUT)
            hs->base.unused = true;
        if (hs && !hs->request && hs->reset_code == 1 + H2_CODE_ENHANCE_YOUR_CALM)
            hs->base.lacked_memory = true;
        break;
    case NGHTTP2_PING:
        on_ping(m, &frame->ping);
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

/* Another node tests this one with PINGs. On a slow link, those wait behind that node's uploads,
 * and a stream's window is so large that we may have nothing to send for seconds. So we credit the
 * connection's window early. Unlike an acknowledgement of TCP, that shows that we still run. */
static void
confirm_upload(struct h2 *m)
{
    int32_t bytes = nghttp2_session_get_effective_recv_data_length(m->session);

    if (bytes < H2_FRAME_BYTES)
        return;
    m->confirmed_ms = m->loop->now_ms;
    (void)nghttp2_submit_window_update(m->session, NGHTTP2_FLAG_NONE, 0, bytes);
    h2_flush_later(m);
}

static int
on_chunk(nghttp2_session *session, uint8_t flags GS_UNUSED, int32_t id, const uint8_t *data,
         size_t len, void *arg)
{
    struct h2 *m = arg;
    struct h2_stream *hs = find_stream(m, id);

    (void)nghttp2_session_consume_connection(session, len);
    if (m->role == H2_SERVER && m->shared && m->loop->now_ms >= m->confirmed_ms + REACH_CONFIRM_MS)
        confirm_upload(m);
    if (hs)
        h2_stream_data(hs, gs_slice(data, len));
    /* While the worker has to free memory, DATA frames also count as work, so that add_work()
     * pauses the reading after a number of them. The reason is that a frame of one byte can take a
     * new block or double a buffer, and one read can have thousands of frames. */
    return m->loop->blocks.overrun ? add_work(m, H2_HEADS_AT_ONCE_BYTES / H2_OVERRUN_FRAMES) : 0;
}

/* Returns true if the stream has ended without a response in the same turn of the event loop in
 * which its HEADERS arrived. Such a stream has only caused work, no matter which side has reset it
 * (CVE-2023-44487, CVE-2025-8671). */
static bool
was_wasted(const struct h2_stream *hs)
{
    const struct h2 *m = hs->h2;

    return m->conn && !m->shared && !hs->end_sent && hs->opened_ns == m->loop->now_ns;
}

static int
on_stream_close(nghttp2_session *session GS_UNUSED, int32_t id, uint32_t code, void *arg)
{
    struct h2_stream *hs = find_stream(arg, id);
    bool wasted;

    if (!hs || !hs->in_session) /* the request was not sent: see on_not_sent() */
        return 0;
    if (gs_fsm_is(&hs->fsm, HS_OPENING) && code == NGHTTP2_REFUSED_STREAM) {
        hs->refusal.unprocessed = true;
        /* Allow reopening only after a GOAWAY on an established connection. If a new connection
         * refuses the stream, reopening it could loop. */
        hs->refusal.may_reopen = hs->h2->draining && !hs->is_early;
    } else if (gs_fsm_is(&hs->fsm, HS_OPENING) && hs->failure == REASON_NONE) {
        hs->failure = REASON_UPSTREAM_RESET;
    }
    wasted = was_wasted(hs);
    leave_session(hs);
    return wasted ? spend(arg, WASTED_STREAM_FRAMES) : 0;
}

/* A request was not sent, because the peer sent GOAWAY or the stream was reset before that. */
static int
on_not_sent(nghttp2_session *session, const nghttp2_frame *frame, int err, void *arg)
{
    struct h2 *m = arg;

    if (frame->hd.type != NGHTTP2_HEADERS)
        return 0;
    if (frame->headers.cat != NGHTTP2_HCAT_REQUEST) { /* a response or trailers */
        if (err == NGHTTP2_ERR_FRAME_SIZE_ERROR)
            (void)nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id,
                                            NGHTTP2_INTERNAL_ERROR);
        return 0;
    }
    m->sent_id = frame->hd.stream_id;
    GS_LIST_EACH_ENTRY_SAFE(struct h2_stream, hs, &m->streams, link) {
        if (hs->id == frame->hd.stream_id && hs->in_session) {
            hs->refusal.may_reopen = m->draining;
            leave_session(hs);
            break;
        }
    }
    return 0;
}

/* Fails the requests that the server's stream limit holds back, so that they move to another
 * connection. nghttp2 would keep them until a stream is free, which may take days. */
void
h2_wire_withdraw(struct h2 *m)
{
    GS_LIST_EACH_ENTRY_SAFE(struct h2_stream, hs, &m->streams, link) {
        if (!hs->in_session || hs->id <= m->sent_id)
            continue;
        (void)nghttp2_session_set_stream_user_data(m->session, hs->id, NULL);
        h2_wire_reset(hs, H2_CODE_CANCEL);
        hs->refusal.may_reopen = true;
        leave_session(hs);
    }
    /* Take no more requests, so that cancelled ones do not pile up in nghttp2's queue. */
    m->draining = true;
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

/* Called for each HEADERS or DATA frame that was sent. Each allows the peer one more frame without
 * content, because gRPC sends a PING for each piece of data that it gets, to measure the path. */
static void
content_sent(struct h2 *m, const nghttp2_frame *frame)
{
    struct h2_stream *hs;

    m->idle_frames += m->idle_frames < H2_IDLE_FRAMES_BURST;
    if (m->role != H2_SERVER || !(frame->hd.flags & NGHTTP2_FLAG_END_STREAM) ||
        !(hs = find_stream(m, frame->hd.stream_id)))
        return;
    hs->end_sent = true;
    /* The response is complete: the peer need not send the rest of its request (RFC 9113 8.1). */
    if (hs->input == INPUT_OPEN && hs->refused)
        (void)nghttp2_submit_rst_stream(m->session, NGHTTP2_FLAG_NONE, hs->id, NGHTTP2_NO_ERROR);
}

static int
on_sent(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct h2 *m = arg;

    switch (frame->hd.type) {
    case NGHTTP2_GOAWAY:
        m->violation = reason_of_code(frame->goaway.error_code);
        if (m->violation != REASON_NONE)
            h2_refused(m, m->violation);
        else if (m->awaits_ping)
            /* Our first GOAWAY has just gone out, so send the PING whose response proves that the
             * peer has seen it. If the PING were submitted earlier, it would overtake the queued
             * GOAWAY. */
            (void)nghttp2_submit_ping(session, NGHTTP2_FLAG_NONE, NULL);
        break;
    case NGHTTP2_HEADERS:
        if (frame->headers.cat == NGHTTP2_HCAT_REQUEST)
            m->sent_id = frame->hd.stream_id;
        content_sent(m, frame);
        break;
    case NGHTTP2_DATA:
        content_sent(m, frame);
        break;
    case NGHTTP2_RST_STREAM:
        if (m->resets_max > 0 && ++m->resets == m->resets_max)
            h2_drain(m);
        break;
    default:
        break;
    }
    return 0;
}

/* ---- the connection ---- */

enum reason
h2_wire_feed(struct h2 *m, struct gs_slice *bytes)
{
    ssize_t n = nghttp2_session_mem_recv(m->session, (const uint8_t *)bytes->ptr, bytes->len);

    *bytes = gs_slice_from(*bytes, n >= 0 && gs_timer_armed(&m->resume) ? (size_t)n : bytes->len);
    if (n == NGHTTP2_ERR_BAD_CLIENT_MAGIC)
        return REASON_MUX_PREFACE;
    if (n == NGHTTP2_ERR_CALLBACK_FAILURE && m->violation != REASON_NONE)
        return m->violation;
    if (n == NGHTTP2_ERR_FLOODED ||
        (!m->internal && nghttp2_session_get_outbound_queue_size(m->session) >
                             H2_FRAMES_QUEUED_MAX + 2 * m->stream_count))
        return REASON_MUX_FLOOD;
    return n < 0 ? REASON_MUX_PROTOCOL : REASON_NONE;
}

void
h2_wire_goaway(struct h2 *m)
{
    m->last_id = nghttp2_session_get_last_proc_stream_id(m->session);
    (void)nghttp2_submit_goaway(m->session, NGHTTP2_FLAG_NONE, m->last_id, NGHTTP2_NO_ERROR, NULL,
                                0);
    h2_drain(m);
}

void
h2_wire_terminate(struct h2 *m)
{
    (void)nghttp2_session_terminate_session(m->session, NGHTTP2_NO_ERROR);
    h2_flush_later(m);
}

void
h2_wire_shutdown_notice(struct h2 *m)
{
    (void)nghttp2_submit_shutdown_notice(m->session);
    h2_flush_later(m);
}

void
h2_ping(struct h2 *m)
{
    if (!h2_running(m))
        return;
    (void)nghttp2_submit_ping(m->session, NGHTTP2_FLAG_NONE, NULL);
    h2_flush_later(m);
}

void
h2_wire_name(struct h2_stream *hs)
{
    uint8_t data[8];

    (void)gs_put_be(mempcpy(data, NAME_DATA, strlen(NAME_DATA)), (uint64_t)hs->id, 4);
    (void)nghttp2_submit_ping(hs->h2->session, NGHTTP2_FLAG_NONE, data);
    h2_flush_later(hs->h2);
}

void
h2_wire_probe(struct h2 *m)
{
    if (m->to_node)
        (void)nghttp2_submit_ping(m->session, NGHTTP2_FLAG_NONE, (const uint8_t *)PROBE_DATA);
    else
        (void)nghttp2_submit_settings(m->session, NGHTTP2_FLAG_NONE, NULL, 0);
    h2_flush_later(m);
}

void
h2_wire_allow_streams(struct h2 *m, uint32_t count)
{
    const nghttp2_settings_entry setting = { NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, count };

    m->streams_max = count;
    (void)nghttp2_submit_settings(m->session, NGHTTP2_FLAG_NONE, &setting, 1);
    h2_flush_later(m);
}

void
h2_wire_free(struct h2 *m)
{
    nghttp2_session_del(m->session);
    gs_buf_fini(&m->block.fields);
    m->library.bytes = 0;
    h2_charge(m);
    gs_free(m->spare);
}

/* ---- creation ---- */

/* A header before each allocation of nghttp2. It has the size, which nghttp2 does not pass to
 * free(). */
struct allocation {
    _Alignas(max_align_t) size_t bytes;
};

static void *
mem_alloc(size_t size, void *arg)
{
    struct h2 *m = arg;
    struct allocation *a = gs_cache_alloc(&m->loop->blocks.cache, sizeof(*a) + size);

    m->library.bytes += a->bytes = sizeof(*a) + size;
    return a + 1;
}

static void
mem_free(void *p, void *arg)
{
    struct allocation *a = p;
    struct h2 *m = arg;

    if (!a)
        return;
    m->library.bytes -= a[-1].bytes;
    gs_cache_free(&m->loop->blocks.cache, a - 1, a[-1].bytes);
}

static void *
mem_calloc(size_t n, size_t size, void *arg)
{
    GS_ASSERT(size == 0 || n <= SIZE_MAX / 2 / size);
    return memset(mem_alloc(n * size, arg), 0, n * size);
}

static void *
mem_realloc(void *p, size_t size, void *arg)
{
    size_t before = p ? ((struct allocation *)p)[-1].bytes - sizeof(struct allocation) : 0;
    void *moved = mem_alloc(size, arg);

    if (p)
        memcpy(moved, p, before < size ? before : size);
    mem_free(p, arg);
    return moved;
}

static nghttp2_session_callbacks *
callbacks_new(void)
{
    nghttp2_session_callbacks *c;

    GS_ASSERT(nghttp2_session_callbacks_new(&c) == 0);
    h2_wire_set_callbacks(c);
    nghttp2_session_callbacks_set_on_begin_headers_callback(c, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(c, on_header);
    nghttp2_session_callbacks_set_on_invalid_header_callback2(c, on_invalid_header);
    nghttp2_session_callbacks_set_on_begin_frame_callback(c, on_begin_frame);
    nghttp2_session_callbacks_set_unpack_extension_callback(c, on_extension);
    nghttp2_session_callbacks_set_on_frame_recv_callback(c, on_frame);
    nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(c, on_invalid_frame);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(c, on_chunk);
    nghttp2_session_callbacks_set_on_stream_close_callback(c, on_stream_close);
    nghttp2_session_callbacks_set_on_frame_send_callback(c, on_sent);
    nghttp2_session_callbacks_set_on_frame_not_send_callback(c, on_not_sent);
    return c;
}

static nghttp2_option *
options_new(const struct h2_options *of)
{
    nghttp2_option *o;

    GS_ASSERT(nghttp2_option_new(&o) == 0);
    nghttp2_option_set_no_auto_window_update(o, 1);
    /* We rely on nghttp2 to check the preface, the fields and the length of a body, and to respond
     * to PINGs. These are its defaults today, but defaults have changed before. */
    nghttp2_option_set_no_recv_client_magic(o, 0);
    nghttp2_option_set_no_http_messaging(o, 0);
    nghttp2_option_set_no_rfc9113_leading_and_trailing_ws_validation(o, 0);
    nghttp2_option_set_no_auto_ping_ack(o, 0);
    /* Let nghttp2 keep closed streams only in a server session for applications. It then keeps up
     * to streams_max of them, so that it can refuse frames on a closed stream (RFC 9113 5.1). */
    nghttp2_option_set_no_closed_streams(o, !(of->forwards && of->role == H2_SERVER));
    nghttp2_option_set_max_send_header_block_length(o, 2 * HEAD_WRITTEN_MAX);
    nghttp2_option_set_max_outbound_ack(o, H2_ACKS_MAX);
    nghttp2_option_set_max_settings(o, H2_SETTINGS_MAX);
    nghttp2_option_set_peer_max_concurrent_streams(o,
                                                   /* Assume this limit until the peer's SETTINGS
                                                    * arrive. */
                                                   H2_STREAMS_MAX);
    /* Register all unknown frame types, so that on_begin_frame() gets them and counts them. */
    for (unsigned type = NGHTTP2_ALTSVC; type <= UINT8_MAX; type++)
        nghttp2_option_set_user_recv_extension_type(o, (uint8_t)type);
/* nghttp2 has these limits since version 1.61, and in Debian 12's security update of 1.52. */
#ifdef GS_NGHTTP2_LIMITS
    nghttp2_option_set_stream_reset_rate_limit(o, of->internal ? UINT32_MAX : H2_RESETS_BURST,
                                               of->internal ? UINT32_MAX : H2_RESETS_PER_S);
    /* As a client, we accept more CONTINUATION frames. That way, a response with oversized headers
     * fails only its own stream, and does not end the connection. */
    nghttp2_option_set_max_continuations(o, of->role == H2_SERVER ? H2_CONTINUATIONS_MAX
                                                                  : H2_BLOCK_FRAMES_MAX);
#endif
    /* Turn off nghttp2's limit of suspicious frames, because spend() is our limit for those. The
     * library also counts frames that were in flight when we reset their stream. So one caller who
     * cancels many calls would end a connection that all callers share. */
    if (nghttp2_option_set_glitch_rate_limit)
        nghttp2_option_set_glitch_rate_limit(o, UINT32_MAX, UINT32_MAX);
    return o;
}

struct h2 *
h2_new(const struct h2_options *o)
{
    struct h2 *m = gs_zalloc(sizeof(*m));
    nghttp2_session_callbacks *callbacks = callbacks_new();
    nghttp2_option *options = options_new(o);
    nghttp2_mem mem = { m, mem_alloc, mem_free, mem_calloc, mem_realloc };
    int (*make)(nghttp2_session **, const nghttp2_session_callbacks *, void *,
                const nghttp2_option *, nghttp2_mem *) =
        o->role == H2_SERVER ? nghttp2_session_server_new3 : nghttp2_session_client_new3;

    h2_life_init(m, o);
    m->library.bytes = sizeof(*m) + h2_head_size(m);
    GS_ASSERT(make(&m->session, callbacks, m, options, &mem) == 0);
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_option_del(options);
    return m;
}

void
h2_wire_start(struct h2 *m)
{
    const nghttp2_settings_entry settings[] = {
        { NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, H2_WINDOW_BYTES },
        { NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, m->header_bytes_max },
        { NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, m->role == H2_SERVER ? H2_STREAMS_MAX : 0 },
        { NGHTTP2_SETTINGS_MAX_FRAME_SIZE,
          h2_has_large_frames(m) ? H2_LARGE_FRAME_BYTES : H2_FRAME_BYTES },
        /* If this setting is 1, nghttp2 neither validates PRIORITY frames nor keeps closed
         * streams. */
        { NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, !(m->forwards && m->role == H2_SERVER) },
        { NGHTTP2_SETTINGS_ENABLE_PUSH, 0 }, /* must be last: only clients send it */
    };
    size_t count = GS_COUNT(settings) - (m->role == H2_SERVER ? 1 : 0);

    GS_ASSERT(nghttp2_submit_settings(m->session, NGHTTP2_FLAG_NONE, settings, count) == 0);
    GS_ASSERT(nghttp2_session_set_local_window_size(m->session, NGHTTP2_FLAG_NONE, 0,
                                                    H2_CONNECTION_WINDOW) == 0);
    h2_flush_later(m);
}

/* Returns how many streams may be open at once. If resets_max is set, we must not reset more than
 * 2 * resets_max streams on this connection. Any open stream may still have to be reset, so each
 * reset that we send lowers the number by one. */
static uint32_t
streams_allowed(const struct h2 *m)
{
    uint32_t ours = m->resets_max > 0 ? 2 * m->resets_max - m->resets : H2_STREAMS_MAX;
    uint32_t theirs =
        nghttp2_session_get_remote_settings(m->session, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);

    if (m->draining || !h2_running(m))
        return 0;
    ours = ours < H2_STREAMS_MAX ? ours : H2_STREAMS_MAX;
    return m->settings_received && theirs < ours ? theirs : ours;
}

uint32_t
h2_streams_allowed(const struct h2 *m)
{
    return m->settings_received ? streams_allowed(m) : 0;
}

uint32_t
h2_open_room(const struct h2 *m)
{
    uint32_t most = streams_allowed(m);

    return m->stream_count < most ? most - m->stream_count : 0;
}
