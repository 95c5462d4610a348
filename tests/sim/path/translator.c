/* translator.c - see translator.h. */
#include "tests/sim/path/translator.h"

#include <nghttp2/nghttp2.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/buf.h>
#include <gossamer/limits/io.h>

#define BYTES_MAX (64u << 20)
#define FIELDS_MAX 256
#define HEAD_BYTES_DEFAULT 16000 /* for a peer that announces no limit */
#define RESETS_MAX 200

struct session {
    struct gs_list link; /* mesh.sessions */
    struct gs_list hops;
    struct gs_loop *loop;
    struct stream *below;
    nghttp2_session *h2;
    struct instance *instance; /* NULL: a client */
    void (*on_stream)(struct instance *i, struct stream *s);
    struct gs_addr to;
    struct gs_defer work, deferred_free;
    size_t head_bytes; /* of the last head that it received */
    uint32_t resets;   /* received */
    bool connected, going_away, has_failed;
};

struct hop { /* one stream */
    struct stream base;
    struct gs_list link; /* session.hops */
    struct session *session;
    int32_t id;            /* 0: not open */
    struct message output; /* as the sink writes it; its body waits in base.queue */
    struct gs_buf line, fields, input;
    size_t input_at;
    char grpc_status[4]; /* to send as a trailer; empty: none */
    bool is_grpc, headed, chunked, is_head, announced, reported, drained_due;
    bool input_ended, broken, cuts; /* cuts: RST_STREAM follows the queue */
};

static void
touch(struct session *s)
{
    gs_loop_defer(s->loop, &s->work);
}

static nghttp2_nv
nv(struct gs_slice name, struct gs_slice value)
{
    return (nghttp2_nv){ (uint8_t *)(uintptr_t)name.ptr, (uint8_t *)(uintptr_t)value.ptr, name.len,
                         value.len, 0 };
}

/* ---- from text to frames ---- */

static nghttp2_nv
padding(uint64_t bytes)
{
    static char text[60000];

    GS_ASSERT(bytes <= sizeof(text));
    return nv(GS_SLICE("x-padding"), gs_slice(memset(text, '~', bytes), bytes));
}

static uint32_t
chosen_code(const struct hop *h)
{
    return h->session->instance ? h->session->instance->reset_code : 0;
}

static ssize_t
on_read(nghttp2_session *h2, int32_t id, uint8_t *buf, size_t length, uint32_t *flags,
        nghttp2_data_source *source, void *arg)
{
    struct hop *h = source->ptr;
    struct iovec iov = { NULL, 0 };
    char sum[24];
    nghttp2_nv trailers[2];
    uint64_t pad = message_number(&h->output, "x-pad-trailers");

    if (gs_blocks_iov(&h->base.queue, &iov, 1) > 0) {
        length = iov.iov_len < length ? iov.iov_len : length;
        memcpy(buf, iov.iov_base, length);
        gs_blocks_consume(&h->base.queue, &h->base.loop->blocks, length);
        touch(arg);
        return (ssize_t)length;
    }
    if (h->output.state != MESSAGE_WHOLE && h->cuts && chosen_code(h) != 0)
        (void)nghttp2_submit_rst_stream(h2, 0, id, chosen_code(h));
    if (h->output.state != MESSAGE_WHOLE)
        return h->cuts ? NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE : NGHTTP2_ERR_DEFERRED;
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (h->output.trailer == 0 && !h->grpc_status[0])
        return 0;
    (void)snprintf(sum, sizeof(sum), "%llu", (unsigned long long)h->output.trailer);
    trailers[1] = padding(pad);
    trailers[0] = h->grpc_status[0] ? nv(GS_SLICE("grpc-status"), gs_slice_str(h->grpc_status))
                                    : nv(GS_SLICE("x-sum"), gs_slice_str(sum));
    *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
    GS_ASSERT(nghttp2_submit_trailer(h2, id, trailers, pad > 0 ? 2 : 1) == 0);
    return 0;
}

static size_t
add_fields(const struct message *m, nghttp2_nv *out, size_t count)
{
    struct gs_slice rest = gs_slice(m->head, m->head_len), line, name;

    (void)gs_slice_cut(&rest, '\n', &line);
    while (gs_slice_cut(&rest, '\n', &line) && line.len > 1) {
        line.len--;
        (void)gs_slice_cut(&line, ':', &name);
        GS_ASSERT(count < FIELDS_MAX);
        if (gs_slice_eq(name, GS_SLICE("x-pad")))
            out[count++] = padding(message_number(m, "x-pad"));
        else if (!gs_slice_eq(name, GS_SLICE("host")) &&
                 !gs_slice_eq(name, GS_SLICE("connection")) &&
                 !gs_slice_eq(name, GS_SLICE("transfer-encoding")))
            out[count++] = nv(name, gs_slice_trim(line));
    }
    return count;
}

static void
go_away(struct session *s)
{
    if (!s->going_away)
        (void)nghttp2_submit_goaway(s->h2, 0, nghttp2_session_get_last_proc_stream_id(s->h2), 0,
                                    NULL, 0);
    s->going_away = true;
}

static void
send_head(struct hop *h)
{
    const struct message *m = &h->output;
    struct gs_slice status = message_field(m, "x-grpc-status");
    nghttp2_data_provider body = { .source.ptr = h, .read_callback = on_read };
    nghttp2_data_provider *more = m->state == MESSAGE_WHOLE ? NULL : &body;
    nghttp2_nv f[FIELDS_MAX] = { nv(GS_SLICE(":method"), message_word(m, 0)),
                                 nv(GS_SLICE(":path"), message_word(m, 1)),
                                 nv(GS_SLICE(":scheme"), GS_SLICE("http")),
                                 nv(GS_SLICE(":authority"), message_field(m, "host")) };

    if (!m->response) {
        h->is_head = gs_slice_eq(message_word(m, 0), GS_SLICE("HEAD"));
        h->id = nghttp2_submit_request(h->session->h2, NULL, f, add_fields(m, f, 4), more, h);
        GS_ASSERT(h->id > 0);
        return;
    }
    if (h->is_grpc && m->status == 200 && !gs_slice_eq(status, GS_SLICE("none")))
        (void)snprintf(h->grpc_status, sizeof(h->grpc_status), "%.*s",
                       status.len > 0 ? (int)status.len : 1, status.len > 0 ? status.ptr : "0");
    f[0] = nv(GS_SLICE(":status"), message_word(m, 1));
    (void)nghttp2_submit_response(h->session->h2, h->id, f, add_fields(m, f, 1), more);
    if (message_field(m, "connection").len > 0)
        go_away(h->session);
}

static void
cut(struct hop *h)
{
    /* After a 102, it falsely claims that it has not processed the request. */
    uint32_t code = h->output.status == 102 ? NGHTTP2_REFUSED_STREAM : NGHTTP2_CANCEL;

    if (h->session->instance && h->session->instance->refuses_streams)
        code = NGHTTP2_REFUSED_STREAM;
    else if (chosen_code(h) != 0)
        code = chosen_code(h);
    h->cuts = true;
    if (h->id > 0 && (!h->output.response || h->output.state == MESSAGE_HEAD ||
                      h->output.state == MESSAGE_WRONG))
        (void)nghttp2_submit_rst_stream(h->session->h2, 0, h->id, code);
}

static void
write_text(struct hop *h, struct gs_slice text)
{
    struct message *m = &h->output;

    while (text.len > 0 && m->state < MESSAGE_WHOLE && !h->cuts) {
        bool in_body = m->state == MESSAGE_BODY || m->state == MESSAGE_UNTIL_CLOSE;
        bool in_head = m->state == MESSAGE_HEAD;
        unsigned interim = m->interim;
        size_t n = !in_body                                         ? 1
                   : m->state == MESSAGE_BODY && m->left < text.len ? m->left
                                                                    : text.len;

        if (in_body && h->id > 0)
            gs_blocks_put(&h->base.queue, &h->base.loop->blocks, text.ptr, n);
        h->drained_due = h->drained_due || h->base.queue.bytes > STREAM_LOW_BYTES;
        text = gs_slice_from(text, message_feed(m, gs_slice_head(text, n)));
        if (m->state == MESSAGE_WRONG) {
            cut(h);
        } else if (m->interim > interim && h->id > 0) {
            nghttp2_nv f =
                nv(GS_SLICE(":status"), m->status == 100 ? GS_SLICE("100") : GS_SLICE("103"));

            (void)nghttp2_submit_headers(h->session->h2, 0, h->id, NULL, &f, 1, NULL);
        } else if (in_head && m->state != MESSAGE_HEAD && !h->broken) {
            send_head(h);
        }
    }
}

static void
hop_write(struct stream *s, const struct iovec *iov, int count)
{
    for (int i = 0; i < count; i++)
        write_text(GS_CONTAINER(s, struct hop, base), gs_slice(iov[i].iov_base, iov[i].iov_len));
    touch(GS_CONTAINER(s, struct hop, base)->session);
}

static void
hop_touch(struct stream *s)
{
    touch(GS_CONTAINER(s, struct hop, base)->session);
}

static void
hop_abort(struct stream *s)
{
    struct hop *h = GS_CONTAINER(s, struct hop, base);

    if (!h->output.response || h->output.state != MESSAGE_WHOLE)
        cut(h);
    touch(h->session);
}

static void
hop_close(struct stream *s)
{
    message_ended(&GS_CONTAINER(s, struct hop, base)->output);
    hop_abort(s);
}

static struct gs_addr
hop_peer(struct stream *s)
{
    struct session *session = GS_CONTAINER(s, struct hop, base)->session;

    return session && session->below ? stream_peer_addr(session->below) : (struct gs_addr){ 0 };
}

static struct hop *
hop_new(struct session *s)
{
    static const struct stream_ops ops = { .write = hop_write,
                                           .flush = hop_touch,
                                           .shutdown = hop_close,
                                           .resume = hop_touch,
                                           .close = hop_close,
                                           .abort = hop_abort,
                                           .peer = hop_peer };
    struct hop *h = gs_zalloc(sizeof(*h));

    h->base.ops = &ops;
    h->base.loop = s->loop;
    h->session = s;
    gs_list_init(&h->base.dirty);
    gs_blocks_init(&h->base.queue);
    gs_buf_init(&h->line, BYTES_MAX);
    gs_buf_init(&h->fields, BYTES_MAX);
    gs_buf_init(&h->input, BYTES_MAX);
    message_init(&h->output, s->instance != NULL, false);
    gs_list_init(&h->link);
    gs_list_push_back(&s->hops, &h->link);
    return h;
}

/* ---- from frames to text ---- */

static int
on_begin_headers(nghttp2_session *h2, const nghttp2_frame *frame, void *arg)
{
    struct session *s = arg;
    struct hop *h;

    s->head_bytes = 0;
    if (!s->instance || frame->headers.cat != NGHTTP2_HCAT_REQUEST)
        return 0;
    h = hop_new(s);
    h->id = frame->hd.stream_id;
    s->on_stream(s->instance, &h->base);
    return nghttp2_session_set_stream_user_data(h2, h->id, h);
}

static int
on_header(nghttp2_session *h2, const nghttp2_frame *frame, const uint8_t *name_bytes,
          size_t name_len, const uint8_t *value_bytes, size_t value_len, uint8_t flags, void *arg)
{
    struct hop *h = nghttp2_session_get_stream_user_data(h2, frame->hd.stream_id);
    struct gs_slice name = gs_slice(name_bytes, name_len), value = gs_slice(value_bytes, value_len);
    uint32_t most = nghttp2_session_get_local_settings(h2, NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE);
    struct session *s = arg;

    (void)flags;
    s->head_bytes += name.len + value.len + 32;
    if (s->head_bytes > (most == UINT32_MAX ? HEAD_BYTES_DEFAULT : most))
        return NGHTTP2_ERR_CALLBACK_FAILURE;
    if (!h || gs_slice_eq(name, GS_SLICE("x-padding")))
        return 0;
    if (gs_slice_eq(name, GS_SLICE(":status")))
        (void)gs_buf_printf(&h->line, "HTTP/1.1 %.*s S\r\n", GS_SLICE_FMT(value));
    else if (gs_slice_eq(name, GS_SLICE(":method")))
        (void)gs_buf_printf(&h->line, "%.*s ", GS_SLICE_FMT(value));
    else if (gs_slice_eq(name, GS_SLICE(":path")))
        (void)gs_buf_printf(&h->line, "%.*s HTTP/2\r\n", GS_SLICE_FMT(value));
    else if (gs_slice_eq(name, GS_SLICE(":authority")))
        (void)gs_buf_printf(&h->fields, "host: %.*s\r\n", GS_SLICE_FMT(value));
    else if (name.ptr[0] != ':')
        (void)gs_buf_printf(&h->fields, "%.*s: %.*s\r\n", GS_SLICE_FMT(name), GS_SLICE_FMT(value));
    h->is_grpc = h->is_grpc || gs_slice_eq(value, GS_SLICE("application/grpc"));
    if (gs_slice_eq(name, GS_SLICE(":method")))
        h->output.to_head = gs_slice_eq(value, GS_SLICE("HEAD"));
    return 0;
}

/* A body is always chunked, so that it ends only with its stream. nghttp2 checks the length. */
static void
put_head(struct hop *h, bool ends)
{
    const char *line = gs_buf_cstr(&h->line);
    bool interim = strncmp(line, "HTTP/1.1 1", 10) == 0;
    char *length = strstr((char *)(uintptr_t)gs_buf_cstr(&h->fields), "content-length:");

    if (length)
        length[0] = 'x';
    h->headed = !interim;
    h->chunked = !interim && !ends && !h->is_head && strncmp(line, "HTTP/1.1 204", 12) != 0 &&
                 strncmp(line, "HTTP/1.1 304", 12) != 0;
    (void)gs_buf_printf(&h->input, "%s%s%s\r\n", line, gs_buf_cstr(&h->fields),
                        h->chunked ? "transfer-encoding: chunked\r\n" : "content-length: 0\r\n");
    gs_buf_clear(&h->line);
    gs_buf_clear(&h->fields);
}

static int
on_frame(nghttp2_session *h2, const nghttp2_frame *frame, void *arg)
{
    struct hop *h = nghttp2_session_get_stream_user_data(h2, frame->hd.stream_id);
    struct session *s = arg;
    bool ends = (frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA) &&
                (frame->hd.flags & NGHTTP2_FLAG_END_STREAM);

    if (frame->hd.type == NGHTTP2_GOAWAY)
        s->going_away = true;
    s->resets += frame->hd.type == NGHTTP2_RST_STREAM;
    if (s->instance && ((frame->hd.type == NGHTTP2_PING && !(frame->hd.flags & NGHTTP2_FLAG_ACK)) ||
                        s->resets > RESETS_MAX))
        return nghttp2_session_terminate_session(h2, NGHTTP2_ENHANCE_YOUR_CALM);
    if (h && frame->hd.type == NGHTTP2_HEADERS && !h->headed)
        put_head(h, ends);
    if (!h || !ends)
        return 0;
    /* The node's own trailers report a response that is cut. */
    h->input_ended = !strstr(gs_buf_cstr(&h->fields), "grpc-message: gossamer");
    h->broken = !h->input_ended;
    if (h->chunked)
        (void)gs_buf_printf(&h->input, "0\r\n%s%s", gs_buf_cstr(&h->fields),
                            h->broken ? "" : "\r\n");
    return 0;
}

static int
on_chunk(nghttp2_session *h2, uint8_t flags, int32_t id, const uint8_t *data, size_t len, void *arg)
{
    struct hop *h = nghttp2_session_get_stream_user_data(h2, id);

    (void)flags;
    (void)arg;
    if (h) {
        (void)gs_buf_printf(&h->input, "%zx\r\n", len);
        (void)gs_buf_put(&h->input, data, len);
        (void)gs_buf_put_str(&h->input, "\r\n");
    }
    return 0;
}

static int
on_stream_close(nghttp2_session *h2, int32_t id, uint32_t code, void *arg)
{
    struct hop *h = nghttp2_session_get_stream_user_data(h2, id);

    (void)code;
    if (h) {
        h->id = 0;
        h->broken = true;
    }
    touch(arg);
    return 0;
}

static int
on_sent(nghttp2_session *h2, const nghttp2_frame *frame, void *arg)
{
    (void)h2;
    if (frame->hd.type == NGHTTP2_GOAWAY && frame->goaway.error_code != NGHTTP2_NO_ERROR)
        ((struct session *)arg)->has_failed = true;
    return 0;
}

/* ---- events ---- */

static void
hop_free(struct hop *h)
{
    gs_list_remove(&h->link);
    gs_blocks_clear(&h->base.queue, &h->base.loop->blocks);
    gs_buf_fini(&h->line);
    gs_buf_fini(&h->fields);
    gs_buf_fini(&h->input);
    gs_free(h);
}

static void
report(struct hop *h)
{
    struct stream *s = &h->base;
    struct gs_slice input =
        gs_slice(gs_buf_cstr(&h->input) + h->input_at, h->input.len - h->input_at);

    if (!h->announced && h->session->connected && !h->session->instance && !s->closing) {
        h->announced = true;
        s->sink_ops->connected(s->sink);
    }
    h->input_at += input.len;
    if (input.len > 0 && !s->closing)
        s->sink_ops->data(s->sink, input);
    if (h->broken && !s->closing)
        s->sink_ops->ended(s->sink, STREAM_RESET);
    if (!s->closing && h->drained_due && s->queue.bytes <= STREAM_LOW_BYTES) {
        h->drained_due = false;
        s->sink_ops->drained(s->sink);
    }
    if (s->closing && !h->reported) {
        h->reported = true;
        s->sink_ops->closed(s->sink);
    }
    if (h->id > 0)
        (void)nghttp2_session_resume_data(h->session->h2, h->id);
    else if (h->reported)
        hop_free(h);
}

static void
do_free(struct gs_defer *d)
{
    struct session *s = GS_CONTAINER(d, struct session, deferred_free);

    gs_defer_cancel(&s->work);
    nghttp2_session_del(s->h2);
    gs_free(s);
}

static void
on_work(struct gs_defer *d)
{
    struct session *s = GS_CONTAINER(d, struct session, work);
    const uint8_t *bytes;
    ssize_t n;

    GS_LIST_EACH_SAFE(l, &s->hops)
        report(GS_LIST_ENTRY(l, struct hop, link));
    if (!s->below && gs_list_empty(&s->hops) && !gs_list_linked(&s->deferred_free.link))
        gs_loop_free_later(s->loop, &s->deferred_free, do_free);
    if (!s->below || !s->connected || s->below->closing)
        return;
    while ((n = nghttp2_session_mem_send(s->h2, &bytes)) > 0)
        stream_write_slice(s->below, gs_slice(bytes, (size_t)n));
    GS_ASSERT(n == 0);
    if (s->has_failed) {
        stream_flush(s->below);
        stream_close(s->below);
    }
}

static void
below_data(void *sink, struct gs_slice bytes)
{
    struct session *s = sink;

    if (nghttp2_session_mem_recv(s->h2, (const uint8_t *)bytes.ptr, bytes.len) < 0)
        stream_abort(s->below);
    touch(s);
}

static size_t
below_room(void *sink)
{
    (void)sink;
    return LOOP_SCRATCH_BYTES;
}

static void
below_ended(void *sink, enum stream_end how)
{
    (void)how;
    stream_close(((struct session *)sink)->below);
}

static void
below_ready(void *sink)
{
    ((struct session *)sink)->connected = true;
    touch(sink);
}

static void
below_closed(void *sink)
{
    struct session *s = sink;

    s->below = NULL;
    gs_list_remove(&s->link);
    GS_LIST_EACH(l, &s->hops) {
        GS_LIST_ENTRY(l, struct hop, link)->id = 0;
        GS_LIST_ENTRY(l, struct hop, link)->broken = true;
    }
    touch(s);
}

static const struct stream_sink_ops below_ops = { below_room,  below_data,  below_ended,
                                                  below_ready, below_ready, below_closed };

static struct session *
session_new(struct mesh *m, struct gs_loop *loop, struct instance *i)
{
    struct session *s = gs_zalloc(sizeof(*s));
    nghttp2_settings_entry streams = { NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, INSTANCE_STREAMS };
    nghttp2_session_callbacks *c;
    nghttp2_option *o;

    GS_ASSERT(nghttp2_option_new(&o) == 0);
    nghttp2_option_set_max_send_header_block_length(o, 1 << 20);
    nghttp2_option_set_no_auto_window_update(o, i && i->keeps_windows_closed);
    GS_ASSERT(nghttp2_session_callbacks_new(&c) == 0);
    nghttp2_session_callbacks_set_on_begin_headers_callback(c, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(c, on_header);
    nghttp2_session_callbacks_set_on_frame_recv_callback(c, on_frame);
    nghttp2_session_callbacks_set_on_frame_send_callback(c, on_sent);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(c, on_chunk);
    nghttp2_session_callbacks_set_on_stream_close_callback(c, on_stream_close);
    GS_ASSERT((i ? nghttp2_session_server_new2 : nghttp2_session_client_new2)(&s->h2, c, s, o) ==
              0);
    nghttp2_option_del(o);
    nghttp2_session_callbacks_del(c);
    GS_ASSERT(nghttp2_submit_settings(s->h2, 0, &streams, i ? 1 : 0) == 0);
    s->loop = loop;
    s->instance = i;
    gs_list_init(&s->hops);
    gs_list_init(&s->link);
    gs_list_init(&s->deferred_free.link);
    gs_defer_init(&s->work, on_work);
    gs_list_push_back(&m->sessions, &s->link);
    return s;
}

struct stream *
translator_open(struct mesh *m, struct gs_loop *loop, const struct gs_addr *to,
                const struct stream_sink_ops *ops, void *sink)
{
    struct session *s = NULL;
    struct hop *h;

    GS_LIST_EACH(l, &m->sessions) {
        struct session *other = GS_LIST_ENTRY(l, struct session, link);

        if (gs_addr_eq(&other->to, to) && !other->going_away && !other->below->closing)
            s = other;
    }
    if (!s) {
        s = session_new(m, loop, NULL);
        s->to = *to;
        s->below = stream_tcp_connect(loop, to, &below_ops, s);
    }
    h = hop_new(s);
    stream_attach(&h->base, ops, sink);
    touch(s);
    return &h->base;
}

void
translator_serve(struct instance *i, int fd,
                 void (*on_stream)(struct instance *i, struct stream *s))
{
    translator_adopt(i, stream_tcp_accept(i->loop, fd, &below_ops, NULL), GS_SLICE(""), on_stream);
}

void
translator_adopt(struct instance *i, struct stream *below, struct gs_slice input,
                 void (*on_stream)(struct instance *i, struct stream *s))
{
    struct session *s = session_new(i->mesh, i->loop, i);

    s->on_stream = on_stream;
    s->below = below;
    stream_attach(below, &below_ops, s);
    below_ready(s);
    below_data(s, input);
}

void
translator_set(struct mesh *m, struct instance *i, enum translator_setting id, uint32_t value)
{
    GS_LIST_EACH(l, &m->sessions) {
        struct session *s = GS_LIST_ENTRY(l, struct session, link);

        if (s->instance != i)
            continue;
        (void)nghttp2_submit_settings(s->h2, 0, &(nghttp2_settings_entry){ id, value }, 1);
        loop_touch(s->loop);
        touch(s);
    }
}

void
translator_misbehave(struct instance *i, struct gs_rng *r)
{
    static const nghttp2_settings_entry settings[] = {
        { SETTING_STREAMS, 0 },
        { SETTING_STREAMS, 1 },
        { SETTING_STREAMS, 2 },
        { SETTING_STREAMS, 1000 },
        { SETTING_WINDOW_BYTES, 100 },
        { SETTING_WINDOW_BYTES, 0 },
        { SETTING_WINDOW_BYTES, 1 << 24 },
        { SETTING_TABLE_BYTES, 0 },
        { SETTING_FRAME_BYTES, 1 << 20 },
        { SETTING_HEAD_BYTES, 300 },
        { SETTING_HEAD_BYTES, 60000 },
    };

    loop_touch(i->loop);
    GS_LIST_EACH(l, &i->mesh->sessions) {
        struct session *s = GS_LIST_ENTRY(l, struct session, link);
        uint32_t what = gs_rng_below(r, 2 * GS_COUNT(settings));

        if (s->instance != i)
            continue;
        if (what < GS_COUNT(settings))
            (void)nghttp2_submit_settings(s->h2, 0, &settings[what], 1);
        else if (what % 8 == 0)
            go_away(s);
        else if (what % 8 == 1)
            (void)nghttp2_submit_shutdown_notice(s->h2);
        else if (what % 8 == 2)
            (void)nghttp2_submit_ping(s->h2, 0, NULL);
        else if (what % 8 == 3 && !gs_list_empty(&s->hops))
            (void)nghttp2_submit_rst_stream(s->h2, 0,
                                            GS_LIST_ENTRY(s->hops.next, struct hop, link)->id,
                                            NGHTTP2_ENHANCE_YOUR_CALM);
        else if (what % 8 == 4)
            (void)nghttp2_session_terminate_session(s->h2, NGHTTP2_INTERNAL_ERROR);
        touch(s);
    }
}

void
translator_ping(struct instance *i)
{
    loop_touch(i->loop);
    GS_LIST_EACH(l, &i->mesh->sessions) {
        struct session *s = GS_LIST_ENTRY(l, struct session, link);

        if (s->instance == i) {
            (void)nghttp2_submit_ping(s->h2, 0, NULL);
            touch(s);
        }
    }
}

void
translator_abort(struct instance *i)
{
    GS_LIST_EACH(l, &i->mesh->sessions) {
        if (GS_LIST_ENTRY(l, struct session, link)->instance == i)
            stream_abort(GS_LIST_ENTRY(l, struct session, link)->below);
    }
}
