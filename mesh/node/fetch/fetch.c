/* fetch.c - sends one HTTP/1.1 or HTTP/2 request, and passes the response on as it arrives. It uses
 * the proxy's codecs, which both report to the same functions here: on_head(), on_data() and
 * on_trailers(). Every fetch finishes in end(), which closes the connection. */
#include "mesh/node/fetch/fetch.h"

#include <errno.h>

#include <gossamer/base/alloc.h>
#include <gossamer/corporate.h>
#include <gossamer/h2.h>
#include <gossamer/limits/http.h>

struct fetch {
    struct gs_loop *loop;
    enum fetch_protocol protocol;
    const struct fetch_events *events;
    void *arg;
    struct gs_timer timer;
    uint64_t timeout_ms;
    bool times_body, connected;
    bool ended; /* the connection is closing */
    struct gs_why error;
    gs_err kind;
    /* FETCH_TCP and FETCH_HTTP1 */
    struct stream *stream;
    struct gs_buf request; /* sent once the stream is connected */
    struct h1 codec;
    const struct fetch_tls *tls;
    /* The CONNECT request for a corporate proxy. It is empty if there is no proxy, or once the
     * tunnel is open. */
    struct gs_buf connect;
    struct corporate_response tunnel;
    /* FETCH_HTTP2 */
    struct h2 *session;
    struct side reply;
    struct side *upstream; /* NULL: the response has ended */
};

/* ---- the end ---- */

/* Ends the fetch and closes its connection. `error` is the reason for a failure, or NULL if there
 * is none. */
static void
end(struct fetch *f, const char *error)
{
    if (f->ended)
        return;
    f->ended = true;
    gs_loop_disarm(f->loop, &f->timer);
    if (error)
        (void)gs_refuse(&f->error, GS_E_IO, "%s", error);
    if (f->upstream)
        side_reset(f->upstream, REASON_NONE);
    f->upstream = NULL;
    if (f->session)
        h2_abort(f->session, REASON_NONE);
    else if (f->protocol == FETCH_TCP)
        stream_abort(f->stream);
    else
        stream_close(f->stream);
}

void
fetch_cancel(struct fetch *f)
{
    end(f, NULL);
}

static void
on_timeout(struct gs_timer *t)
{
    struct fetch *f = GS_CONTAINER(t, struct fetch, timer);
    struct gs_why why;

    f->kind =
        gs_refuse(&why, GS_E_TIMEOUT, "no response within %g s", (double)f->timeout_ms / 1000);
    end(f, why.text);
}

static void
fetch_free(struct fetch *f)
{
    if (f->protocol == FETCH_HTTP1)
        h1_fini(&f->codec);
    gs_buf_wipe(&f->request); /* it may have a token */
    gs_buf_wipe(&f->connect);
    gs_free(f);
}

static void
on_closed(void *sink)
{
    struct fetch *f = sink;
    uint64_t status = 0;

    GS_ASSERT(f->ended);
    (void)gs_slice_to_u64(gs_slice_str(f->tunnel.status + strlen("HTTP/1.1 ")), &status);
    f->events->closed(f->arg,
                      &(struct fetch_result){ f->connected, f->error.text[0] ? f->error.text : NULL,
                                              f->kind, (unsigned)status });
    fetch_free(f);
}

/* ---- the response ---- */

static void
on_head(void *sink, struct head *h)
{
    struct fetch *f = sink;

    f->connected = true;
    if (f->ended || head_is_interim(h))
        return;
    if (!f->times_body)
        gs_loop_disarm(f->loop, &f->timer);
    if (f->events->head)
        f->events->head(f->arg, h);
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct fetch *f = sink;

    if (!f->ended && f->events->data)
        f->events->data(f->arg, bytes);
}

static void
on_trailers(void *sink, struct head *t)
{
    struct fetch *f = sink;

    if (!f->ended && f->events->trailers)
        f->events->trailers(f->arg, t);
}

static void
on_end(void *sink)
{
    end(sink, NULL);
}

/* ---- HTTP/1.1, and TCP ---- */

static size_t
sink_room(void *sink)
{
    struct fetch *f = sink;

    if (f->connect.len > 0)
        return 1;
    return f->events->room ? f->events->room(f->arg) : LOOP_SCRATCH_BYTES;
}

void
fetch_resume(struct fetch *f)
{
    if (!f->ended && f->stream)
        stream_resume(f->stream);
}

static void
start_tls(struct fetch *f)
{
    stream_tcp_watch_peer(f->stream);
    f->stream = tls_connect(f->stream, f->tls->context,
                            &(struct tls_server){ .sni = f->tls->name, .names = f->tls->name },
                            f->stream->sink_ops, f);
}

static void
read_tunnel(struct fetch *f, struct gs_slice byte)
{
    char failure[CORPORATE_FAILURE_TEXT];

    if (!corporate_read(&f->tunnel, byte, failure))
        return;
    gs_buf_wipe(&f->connect);
    if (failure[0])
        end(f, failure);
    else
        start_tls(f);
}

static void
sink_data(void *sink, struct gs_slice bytes)
{
    struct fetch *f = sink;
    struct gs_why why = { "" };
    size_t used;

    if (f->connect.len > 0) {
        read_tunnel(f, bytes);
    } else if (h1_feed(&f->codec, bytes, &used, &why) != REASON_NONE) {
        f->kind = GS_E_MALFORMED;
        end(f, why.text[0] ? why.text : "the response is not HTTP");
    }
}

/* In HTTP/1, a response without a length ends when the connection closes. So the codec gets the EOF
 * first, and can report a complete response before we report an error. */
static void
sink_ended(void *sink, enum stream_end how)
{
    struct fetch *f = sink;
    const char *failure = tls_failure(f->stream);
    struct gs_why why;

    if (how == STREAM_EOF && f->protocol == FETCH_HTTP1)
        (void)h1_feed_eof(&f->codec, &why);
    if (!failure)
        failure = how == STREAM_REFUSED ? "connection refused" : "connection closed";
    end(f, failure);
}

static void
sink_connected(void *sink)
{
    struct fetch *f = sink;

    if (f->connect.len > 0) {
        stream_write_slice(f->stream, gs_buf_slice(&f->connect));
        return;
    }
    if (f->tls && !tls_is_used(f->stream)) {
        start_tls(f);
        return;
    }
    f->connected = true;
    if (f->protocol == FETCH_TCP)
        end(f, NULL);
    else
        stream_write_slice(f->stream, gs_buf_slice(&f->request));
    gs_buf_wipe(&f->request);
}

static struct stream *
connect_to(const struct fetch_options *o, const struct stream_sink_ops *ops, void *sink)
{
    if (o->protocol == FETCH_TCP)
        return stream_tcp_test(o->loop, &o->address, ops, sink);
    if (o->fd)
        return stream_tcp_accept(o->loop, *o->fd, ops, sink);
    if (o->path)
        return stream_tcp_connect_by(o->loop, o->path, &o->address, ops, sink);
    return o->socket ? stream_unix_connect(o->loop, o->socket, ops, sink)
                     : stream_tcp_connect(o->loop, &o->address, ops, sink);
}

static bool
start_http1(struct fetch *f, const struct fetch_options *o, const struct head *h)
{
    static const struct h1_sink_ops codec_ops = { on_head, on_data, on_trailers, on_end };
    static const struct stream_sink_ops sink_ops = {
        sink_room, sink_data, sink_ended, stream_sink_ignore, sink_connected, on_closed
    };

    if (o->protocol == FETCH_HTTP1) {
        h1_init(&f->codec, H1_RESPONSES, o->pool, &codec_ops, f);
        h1_expect(&f->codec, gs_slice_eq(h->method, GS_SLICE("HEAD")));
        gs_buf_init_secret(&f->request, HEAD_WRITTEN_MAX + o->body.len);
        h1_write_request(
            &f->request, h, h->authority,
            &(struct field){ .name = GS_SLICE("connection"), .value = GS_SLICE("close") });
        gs_buf_put_slice(&f->request, o->body);
        GS_ASSERT(!f->request.failed);
    }
    if (o->connect) {
        gs_buf_init_secret(&f->connect, HEAD_WRITTEN_MAX);
        GS_ASSERT(o->tls && gs_buf_put_str(&f->connect, o->connect) == GS_E_OK);
    }
    f->stream = connect_to(o, &sink_ops, f);
    /* A stream on a unix socket or on a given descriptor is already connected, and sends no event
     * for that. */
    if (f->stream && (o->socket || o->fd))
        sink_connected(f);
    return f->stream != NULL;
}

/* ---- HTTP/2 ---- */

static struct fetch *
fetch_of(struct side *reply)
{
    return GS_CONTAINER(reply, struct fetch, reply);
}

static void
reply_head(struct side *to, struct head *h)
{
    on_head(fetch_of(to), h);
}

static void
reply_data(struct side *to, struct gs_slice bytes)
{
    on_data(fetch_of(to), bytes);
}

static void
reply_trailers(struct side *to, struct head *t)
{
    on_trailers(fetch_of(to), t);
}

static void
reply_end(struct side *to)
{
    fetch_of(to)->upstream = NULL;
    end(fetch_of(to), NULL);
}

static const char *
failure_text(enum reason why)
{
    switch (why) {
    case REASON_NONE:
        return "the server reset the request";
    case REASON_CONNECT_REFUSED:
        return "connection refused";
    case REASON_UPSTREAM_CLOSED:
        return "connection closed";
    default:
        return "the response is not valid HTTP/2";
    }
}

static void
reply_reset(struct side *to, enum reason why)
{
    struct fetch *f = fetch_of(to);

    (void)why; /* h2_failure() has the cause */
    f->upstream = NULL;
    end(f, failure_text(h2_failure(f->session)));
}

static void
on_session_closed(void *arg, enum reason why)
{
    struct fetch *f = arg;

    (void)why; /* the request has already ended, or was reset */
    f->connected = f->connected || h2_heard_ms(f->session) > 0;
    on_closed(f);
}

static bool
start_http2(struct fetch *f, const struct fetch_options *o, const struct head *h)
{
    static const struct h2_events events = { .closed = on_session_closed };
    static const struct side_ops reply_ops = { .head = reply_head,
                                               .data = reply_data,
                                               .trailers = reply_trailers,
                                               .end = reply_end,
                                               .reset = reply_reset,
                                               .room = side_always_room };
    struct stream *below;

    f->session = h2_new(
        &(struct h2_options){ .loop = o->loop, .role = H2_CLIENT, .events = &events, .arg = f });
    below = connect_to(o, &h2_sink_ops, f->session);
    if (!below)
        return false;
    h2_start(f->session, below);
    f->reply.ops = &reply_ops;
    f->upstream = h2_request(f->session, h, &f->reply);
    /* This cannot fail, because a new session has not reached its limit of streams. */
    GS_ASSERT(f->upstream);
    side_data(f->upstream, o->body);
    side_end(f->upstream);
    return true;
}

struct fetch *
fetch_start(const struct fetch_options *o)
{
    struct fetch *f = gs_alloc(sizeof(*f));
    struct head h = o->request;
    int error;

    GS_ASSERT(o->timeout_ms > 0);
    GS_ASSERT(!o->socket || o->protocol != FETCH_TCP);
    GS_ASSERT(!o->tls || (o->protocol == FETCH_HTTP1 && !o->socket));
    *f = (struct fetch){ .loop = o->loop,
                         .protocol = o->protocol,
                         .events = o->events,
                         .arg = o->arg,
                         .tls = o->tls,
                         .timeout_ms = o->timeout_ms,
                         .times_body = o->times_body,
                         .kind = GS_E_IO };
    h.has_length = o->body.len > 0;
    h.length = o->body.len;
    h.framing = h.has_length ? FRAMING_LENGTH : FRAMING_NONE;
    if (o->protocol == FETCH_HTTP2 ? start_http2(f, o, &h) : start_http1(f, o, &h)) {
        gs_timer_init(&f->timer, on_timeout);
        gs_loop_arm(f->loop, &f->timer, o->timeout_ms);
        return f;
    }
    error = errno;
    h2_free(f->session);
    fetch_free(f);
    errno = error;
    return NULL;
}
