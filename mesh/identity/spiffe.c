/* spiffe.c - identity.mode: spiffe. Keeps one gRPC call of FetchX509SVID open; each response
 * replaces all certificates. Sources: the SPIFFE Workload API and Workload Endpoint standards. */
#include <endian.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include <nghttp2/nghttp2.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/base/stream.h>

#include "mesh/config/config.h"
#include "mesh/identity/source.h"
#include "mesh/workload.pb-c.h"

#define PREFIX_BYTES 5               /* of a gRPC message: a flag for compression, and the length */
#define MESSAGE_BYTES_MAX (4u << 20) /* the default of gRPC */
#define SVIDS_MAX 2048
#define RETRY_MIN_MS 100
#define RETRY_MAX_MS 3000 /* short, because SVIDs may live for only seconds */
#define RESPONSE_MS 10000

struct spiffe {
    struct source source;
    const char *address;
    const char *path; /* NULL: tcp */
    struct gs_addr tcp;
    struct gs_timer timer; /* with a stream: the first response is due; without: connect again */
    uint64_t retry_ms;
    bool closed;
    struct stream *stream;
    nghttp2_session *session;
    struct gs_buf input;
    struct gs_why why; /* why the call ends */
};

gs_err
spiffe_decode(struct gs_slice message, const char *domain, const char *node,
              struct credentials **out, struct gs_why *why)
{
    Workload__Response *r =
        workload__response__unpack(NULL, message.len, (const uint8_t *)message.ptr);
    struct credentials_svid *svids;
    gs_err e;

    if (!r || r->n_svids > SVIDS_MAX) {
        workload__response__free_unpacked(r, NULL);
        return gs_refuse(why, GS_E_INVALID, "the response is malformed, or has too many SVIDs");
    }
    svids = gs_calloc(r->n_svids + 1, sizeof(*svids));
    for (size_t i = 0; i < r->n_svids; i++) {
        const Workload__Svid *s = r->svids[i];

        svids[i] = (struct credentials_svid){ gs_slice(s->chain.data, s->chain.len),
                                              gs_slice(s->key.data, s->key.len),
                                              gs_slice(s->bundle.data, s->bundle.len) };
    }
    e = credentials_parse(svids, r->n_svids, domain, node, out, why);
    for (size_t i = 0; i < r->n_svids; i++) {
        if (r->svids[i]->key.len > 0)
            explicit_bzero(r->svids[i]->key.data, r->svids[i]->key.len);
    }
    gs_free(svids);
    workload__response__free_unpacked(r, NULL);
    return e;
}

/* ---- the call ---- */

static void
end_call(struct spiffe *s, const char *why)
{
    if (!s->why.text[0])
        (void)gs_refuse(&s->why, GS_E_IO, "%s", why);
    stream_close(s->stream);
}

/* A response that cannot be used ends the call, so that it is fetched again. */
static void
on_message(struct spiffe *s, struct gs_slice message)
{
    const struct source_options *o = &s->source.o;
    struct credentials *c = NULL;
    struct gs_why why;

    if (spiffe_decode(message, o->config->identity.trust_domain, o->config->node, &c, &why) ==
            GS_E_OK &&
        o->received(o->arg, c, &why)) {
        s->retry_ms = RETRY_MIN_MS;
        gs_loop_disarm(o->loop, &s->timer);
    } else {
        end_call(s, why.text);
    }
    credentials_unref(c);
}

static int
on_chunk(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *data, size_t len,
         void *arg)
{
    struct spiffe *s = arg;

    (void)session;
    (void)flags;
    (void)id;
    if (gs_buf_put(&s->input, data, len) != GS_E_OK)
        end_call(s, "the response is too large");
    while (!s->stream->closing && s->input.len >= PREFIX_BYTES) {
        uint32_t length;

        memcpy(&length, s->input.ptr + 1, sizeof(length));
        length = be32toh(length);
        if (s->input.len - PREFIX_BYTES < length)
            break;
        on_message(s, gs_slice(s->input.ptr + PREFIX_BYTES, length));
        gs_buf_consume(&s->input, PREFIX_BYTES + length);
    }
    return 0;
}

static int
on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
          size_t name_len, const uint8_t *value, size_t value_len, uint8_t flags, void *arg)
{
    (void)session;
    (void)frame;
    (void)flags;
    if (gs_slice_eq(gs_slice(name, name_len), GS_SLICE("grpc-message")))
        (void)gs_refuse(&((struct spiffe *)arg)->why, GS_E_IO, "%.*s", (int)value_len,
                        (const char *)value);
    return 0;
}

static int
on_call_closed(nghttp2_session *session, int32_t id, uint32_t code, void *arg)
{
    (void)session;
    (void)id;
    (void)code;
    end_call(arg, "the agent ended the call");
    return 0;
}

/* The request is an empty message. */
static ssize_t
on_read_request(nghttp2_session *session, int32_t id, uint8_t *out, size_t room, uint32_t *flags,
                nghttp2_data_source *source, void *arg)
{
    (void)session;
    (void)id;
    (void)source;
    (void)arg;
    GS_ASSERT(room >= PREFIX_BYTES); /* it is sent before the agent can change the window */
    memset(out, 0, PREFIX_BYTES);
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    return PREFIX_BYTES;
}

static void
send_frames(void *sink)
{
    struct spiffe *s = sink;
    const uint8_t *bytes;
    ssize_t n;

    while (stream_room(s->stream) > 0 && (n = nghttp2_session_mem_send(s->session, &bytes)) > 0)
        stream_write_slice(s->stream, gs_slice(bytes, (size_t)n));
}

static nghttp2_nv
field(const char *name, const char *value)
{
    return (nghttp2_nv){ (uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name),
                         strlen(value), NGHTTP2_NV_FLAG_NONE };
}

static void
start_call(struct spiffe *s)
{
    const nghttp2_nv fields[] = {
        field(":method", "POST"),
        field(":scheme", "http"),
        field(":authority", "localhost"),
        field(":path", "/SpiffeWorkloadAPI/FetchX509SVID"),
        field("content-type", "application/grpc"),
        field("te", "trailers"),
        field("workload.spiffe.io", "true"),
    };
    const nghttp2_settings_entry no_push = { NGHTTP2_SETTINGS_ENABLE_PUSH, 0 };
    const nghttp2_data_provider body = { .read_callback = on_read_request };
    nghttp2_session_callbacks *callbacks;

    GS_ASSERT(nghttp2_session_callbacks_new(&callbacks) == 0);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_chunk);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_call_closed);
    GS_ASSERT(nghttp2_session_client_new(&s->session, callbacks, s) == 0);
    nghttp2_session_callbacks_del(callbacks);
    GS_ASSERT(nghttp2_submit_settings(s->session, NGHTTP2_FLAG_NONE, &no_push, 1) == 0);
    GS_ASSERT(nghttp2_submit_request(s->session, NULL, fields, GS_COUNT(fields), &body, NULL) > 0);
    gs_buf_init(&s->input, MESSAGE_BYTES_MAX);
    s->why.text[0] = '\0';
    gs_loop_arm(s->source.o.loop, &s->timer, RESPONSE_MS);
    send_frames(s);
}

/* ---- the connection ---- */

static void
retry_later(struct spiffe *s, const char *why)
{
    const struct source_options *o = &s->source.o;
    struct gs_why hint;
    char text[320];

    if (s->path && gs_file_permitted(s->path, GS_FILE_CONNECT, &hint) != GS_E_OK)
        (void)snprintf(text, sizeof(text), "%.110s: Permission denied; %.180s", s->address,
                       hint.text);
    else
        (void)snprintf(text, sizeof(text), "%.110s: %.200s", s->address, why);
    o->failed(o->arg, text);
    gs_loop_arm(o->loop, &s->timer, s->retry_ms);
    s->retry_ms = 2 * s->retry_ms < RETRY_MAX_MS ? 2 * s->retry_ms : RETRY_MAX_MS;
}

static size_t
on_room(void *sink)
{
    (void)sink;
    return STREAM_HIGH_BYTES;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct spiffe *s = sink;
    bool valid = nghttp2_session_mem_recv(s->session, (const uint8_t *)bytes.ptr, bytes.len) >= 0;

    if (valid)
        send_frames(s);
    if (!valid || !nghttp2_session_want_read(s->session))
        end_call(s, "the response is not gRPC");
}

static void
on_ended(void *sink, enum stream_end how)
{
    end_call(sink,
             how == STREAM_REFUSED ? "connection refused" : "the agent closed the connection");
}

static void
on_closed(void *sink)
{
    struct spiffe *s = sink;

    s->stream = NULL;
    nghttp2_session_del(s->session);
    gs_buf_wipe(&s->input);
    if (!s->closed)
        retry_later(s, s->why.text);
}

static void
on_timer(struct gs_timer *t)
{
    static const struct stream_sink_ops ops = { on_room,     on_data, on_ended,
                                                send_frames, NULL,    on_closed };
    struct spiffe *s = GS_CONTAINER(t, struct spiffe, timer);
    struct gs_loop *loop = s->source.o.loop;

    if (s->stream) {
        end_call(s, "the agent does not respond");
        return;
    }
    s->stream = s->path ? stream_unix_connect(loop, s->path, &ops, s)
                        : stream_tcp_connect(loop, &s->tcp, &ops, s);
    if (s->stream)
        start_call(s);
    else
        retry_later(s, strerror(errno));
}

static void
spiffe_close(struct source *source)
{
    struct spiffe *s = GS_CONTAINER(source, struct spiffe, source);

    s->closed = true;
    gs_loop_disarm(source->o.loop, &s->timer);
    if (s->stream)
        stream_close(s->stream);
}

static bool
parse_address(struct spiffe *s)
{
    static const char *const prefixes[] = { "unix://", "unix:", "" };
    struct gs_slice text = gs_slice_str(s->address);
    size_t i = 0;

    if (gs_slice_starts(text, GS_SLICE("tcp://")))
        return gs_addr_parse(&s->tcp, gs_slice_from(text, strlen("tcp://")), NULL) == GS_E_OK;
    while (!gs_slice_starts(text, gs_slice_str(prefixes[i])))
        i++;
    s->path = s->address + strlen(prefixes[i]);
    return s->path[0] == '/';
}

gs_err
spiffe_start(const struct source_options *o, struct source **out, struct gs_why *why)
{
    struct spiffe *s = gs_zalloc(sizeof(*s));

    s->source = (struct source){ *o, spiffe_close };
    s->address =
        o->config->identity.socket ? o->config->identity.socket : getenv("SPIFFE_ENDPOINT_SOCKET");
    if (!s->address || !parse_address(s)) {
        gs_free(s);
        return gs_refuse(
            why, GS_E_INVALID,
            "identity.mode: spiffe needs the address of the Workload API; set identity.socket or "
            "SPIFFE_ENDPOINT_SOCKET to unix:///PATH or tcp://IP:PORT");
    }
    s->retry_ms = RETRY_MIN_MS;
    gs_timer_init(&s->timer, on_timer);
    gs_loop_arm(o->loop, &s->timer, 1);
    *out = &s->source;
    return GS_E_OK;
}
