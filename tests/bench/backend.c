/* The application of cpu.py and idle.py: `backend PORT` listens on 127.0.0.1.
 *
 * With HTTP/1.1, the paths /1k, /64k and /1m return that many bytes, and all others return 64.
 * Requests must not be pipelined. With HTTP/2 (prior knowledge), every path returns 64 bytes. */
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

#define SMALL 64

static struct response {
    const char *path; /* as in the request line, with both spaces; the last one matches any path */
    size_t body_len;
    char *bytes;
    size_t len;
} responses[] = {
    { .path = " /1k ", .body_len = 1024 },
    { .path = " /64k ", .body_len = 65536 },
    { .path = " /1m ", .body_len = 1048576 },
    { .path = "", .body_len = SMALL },
};

struct connection {
    int fd;
    bool blocked;     /* it waits for the socket to become writable */
    bool closing;     /* it closes after this response */
    size_t body_left; /* bytes of the request body that are still to be discarded */
    const char *out;
    size_t out_len;
    nghttp2_session *http2;
    size_t in_len;
    char in[16384];
    char frames[65536]; /* HTTP/2 output, collected for one system call */
};

static int poller;
static nghttp2_session_callbacks *callbacks;

static void
build_response(struct response *r)
{
    FILE *out = open_memstream(&r->bytes, &r->len);

    if (!out)
        err(1, "open_memstream");
    fputs("HTTP/1.1 200 OK\r\nServer: bench\r\nContent-Type: application/octet-stream\r\n", out);
    fprintf(out, "Content-Length: %zu\r\n\r\n", r->body_len);
    for (size_t i = 0; i < r->body_len; i++)
        fputc('x', out);
    fclose(out);
}

/* Chooses the response if the head of a request is complete. */
static void
read_http1(struct connection *c)
{
    static const char field[] = "\ncontent-length:";
    char *end = memmem(c->in, c->in_len, "\r\n\r\n", 4);

    if (!end)
        return;
    *end = '\0';
    const struct response *r = responses;
    while (!memmem(c->in, strcspn(c->in, "\r"), r->path, strlen(r->path)))
        r++;
    const char *length = c->in[0] == 'G' ? NULL : strcasestr(c->in, field);
    size_t received = c->in_len - (size_t)(end + 4 - c->in);
    c->body_left = length ? strtoul(length + strlen(field), NULL, 10) - received : 0;
    c->closing = strcasestr(c->in, "\nconnection: close") != NULL;
    c->out = r->bytes;
    c->out_len = r->len;
    c->in_len = 0;
}

static ssize_t
fill_http2_body(nghttp2_session *session, int32_t stream, uint8_t *to, size_t room, uint32_t *flags,
                nghttp2_data_source *source, void *user)
{
    (void)session, (void)stream, (void)source, (void)user;
    if (room < SMALL)
        return NGHTTP2_ERR_CALLBACK_FAILURE; /* the proxies' windows are far larger */
    memset(to, 'x', SMALL);
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    return SMALL;
}

static nghttp2_nv
header(const char *name, const char *value)
{
    return (nghttp2_nv){ (uint8_t *)name, (uint8_t *)value, strlen(name), strlen(value), 0 };
}

static int
on_http2_frame(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    (void)user;
    if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA)
        return 0;
    if (!(frame->hd.flags & NGHTTP2_FLAG_END_STREAM))
        return 0;
    nghttp2_nv head[] = { header(":status", "200"), header("server", "bench"),
                          header("content-type", "application/octet-stream"),
                          header("content-length", "64") };
    nghttp2_data_provider body = { .read_callback = fill_http2_body };
    return nghttp2_submit_response(session, frame->hd.stream_id, head, 4, &body);
}

static void
start_http2(struct connection *c)
{
    nghttp2_settings_entry streams = { NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 1000 };

    if (nghttp2_session_server_new(&c->http2, callbacks, NULL) != 0)
        errx(1, "out of memory");
    nghttp2_submit_settings(c->http2, 0, &streams, 1);
}

/* Returns false if there is nothing to send. */
static bool
collect_http2_output(struct connection *c)
{
    const uint8_t *frame;
    ssize_t n;

    c->out = c->frames;
    while (c->out_len < sizeof(c->frames) / 2 &&
           (n = nghttp2_session_mem_send(c->http2, &frame)) > 0) {
        memcpy(c->frames + c->out_len, frame, (size_t)n);
        c->out_len += (size_t)n;
    }
    return c->out_len > 0;
}

/* Returns false if the connection has ended. */
static bool
receive(struct connection *c)
{
    ssize_t n = c->body_left ? recv(c->fd, NULL, c->body_left, MSG_TRUNC)
                             : recv(c->fd, c->in + c->in_len, sizeof(c->in) - c->in_len, 0);

    if (n <= 0)
        return n < 0 && errno == EAGAIN;
    if (c->body_left) {
        c->body_left -= (size_t)n;
        return true;
    }
    if (!c->http2 && n >= 4 && memcmp(c->in, "PRI ", 4) == 0)
        start_http2(c);
    if (c->http2)
        return nghttp2_session_mem_recv(c->http2, (uint8_t *)c->in, (size_t)n) >= 0;
    c->in_len += (size_t)n;
    read_http1(c);
    return true;
}

/* Returns false if the connection has ended. */
static bool
flush(struct connection *c)
{
    while (c->out_len || (c->http2 && collect_http2_output(c))) {
        ssize_t n = send(c->fd, c->out, c->out_len, MSG_NOSIGNAL);

        if (n < 0 && errno != EAGAIN)
            return false;
        if (n < 0)
            break;
        c->out += n;
        c->out_len -= (size_t)n;
    }
    if (c->blocked != (c->out_len > 0)) {
        c->blocked = !c->blocked;
        struct epoll_event event = { .events = c->blocked ? EPOLLOUT : EPOLLIN, .data.ptr = c };
        epoll_ctl(poller, EPOLL_CTL_MOD, c->fd, &event);
    }
    return c->blocked || !c->closing;
}

static void
serve(struct connection *c)
{
    if ((c->blocked || receive(c)) && (c->body_left || flush(c)))
        return;
    nghttp2_session_del(c->http2);
    close(c->fd);
    free(c);
}

static void
accept_all(int listener)
{
    for (int fd; (fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK)) >= 0;) {
        struct connection *c = calloc(1, sizeof(*c));
        struct epoll_event event = { .events = EPOLLIN, .data.ptr = c };

        if (!c || epoll_ctl(poller, EPOLL_CTL_ADD, fd, &event) != 0)
            err(1, "accept");
        c->fd = fd;
    }
}

int
main(int argc, char **argv)
{
    if (argc != 2)
        errx(2, "usage: backend PORT");
    struct sockaddr_in address = { .sin_family = AF_INET,
                                   .sin_addr.s_addr = htonl(INADDR_LOOPBACK),
                                   .sin_port = htons((uint16_t)strtoul(argv[1], NULL, 10)) };
    struct epoll_event events[512] = { { .events = EPOLLIN } };
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0), on = 1;

    for (size_t i = 0; i < sizeof(responses) / sizeof(*responses); i++)
        build_response(&responses[i]);
    if (nghttp2_session_callbacks_new(&callbacks) != 0)
        errx(1, "out of memory");
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_http2_frame);
    setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    poller = epoll_create1(0);
    if (bind(listener, (struct sockaddr *)&address, sizeof(address)) != 0 ||
        listen(listener, 4096) != 0 || epoll_ctl(poller, EPOLL_CTL_ADD, listener, events) != 0)
        err(1, "cannot listen on port %s", argv[1]);
    for (;;) {
        int count = epoll_wait(poller, events, 512, -1);

        for (int i = 0; i < count; i++) {
            if (events[i].data.ptr)
                serve(events[i].data.ptr);
            else
                accept_all(listener);
        }
    }
}
