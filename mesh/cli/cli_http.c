/* cli_http.c - a blocking HTTP client with one connection for each request. */
#include "mesh/cli/cli.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <gossamer/base/clock.h>
#include <gossamer/h1.h>

#define ANSWER_BYTES_MAX (64u << 20)
#define READ_BYTES 65536

struct call {
    int fd;
    uint64_t deadline_ms;
    struct h1 codec;
    unsigned status;
    bool whole;
    struct gs_buf *body;
    void (*line)(void *arg, struct gs_slice line); /* NULL: collect the body */
    void *arg;
};

static uint64_t
now_ms(void)
{
    return gs_clock_ns() / 1000000;
}

/* ---- the response ---- */

static void
on_head(void *sink, struct head *h)
{
    struct call *c = sink;

    c->status = h->status; /* the last one counts: 1xx come first */
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct call *c = sink;
    ptrdiff_t end;

    (void)gs_buf_put_slice(c->body, bytes); /* read_answer() checks for overflow */
    if (!c->line || c->status != 200)
        return;
    while ((end = gs_slice_find(gs_buf_slice(c->body), '\n')) >= 0) {
        c->line(c->arg, gs_slice_head(gs_buf_slice(c->body), (size_t)end));
        gs_buf_consume(c->body, (size_t)end + 1);
    }
}

static void
on_end(void *sink)
{
    struct call *c = sink;

    c->whole = true;
}

static const struct h1_sink_ops answer_ops = { on_head, on_data, NULL, on_end };

/* ---- the socket ---- */

static gs_err
refuse_errno(struct gs_why *why, int error)
{
    gs_err e = error == ENOENT || error == ECONNREFUSED ? GS_E_NOT_FOUND
               : error == EACCES || error == EPERM      ? GS_E_DENIED
                                                        : GS_E_IO;

    return gs_refuse(why, e, "%s", strerror(error));
}

static gs_err
wait_for(struct call *c, short events, struct gs_why *why)
{
    for (;;) {
        struct pollfd p = { .fd = c->fd, .events = events };
        uint64_t now = now_ms();
        int n;

        if (now >= c->deadline_ms)
            return gs_refuse(why, GS_E_TIMEOUT, "timeout");
        n = poll(&p, 1, c->deadline_ms - now > INT32_MAX ? INT32_MAX : (int)(c->deadline_ms - now));
        if (n > 0)
            return GS_E_OK;
        if (n < 0 && errno != EINTR)
            return refuse_errno(why, errno);
    }
}

static gs_err
connect_to(struct call *c, const struct sockaddr_storage *to, socklen_t len, struct gs_why *why)
{
    int error = 0;
    socklen_t size = sizeof(error);
    gs_err e;

    c->fd = socket(to->ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (c->fd < 0)
        return refuse_errno(why, errno);
    if (connect(c->fd, (const struct sockaddr *)to, len) == 0)
        return GS_E_OK;
    if (errno == EAGAIN) /* the queue of a unix socket is full */
        return gs_refuse(why, GS_E_TIMEOUT, "it accepts no connections");
    if (errno != EINPROGRESS)
        return refuse_errno(why, errno);
    e = wait_for(c, POLLOUT, why);
    if (e == GS_E_OK && getsockopt(c->fd, SOL_SOCKET, SO_ERROR, &error, &size) == 0 && error != 0)
        e = refuse_errno(why, error);
    return e;
}

static gs_err
send_all(struct call *c, struct gs_slice bytes, struct gs_why *why)
{
    while (bytes.len > 0) {
        ssize_t n = send(c->fd, bytes.ptr, bytes.len, MSG_NOSIGNAL);

        if (n >= 0) {
            bytes = gs_slice_from(bytes, (size_t)n);
        } else if (errno == EAGAIN) {
            gs_err e = wait_for(c, POLLOUT, why);

            if (e != GS_E_OK)
                return e;
        } else if (errno == EPIPE || errno == ECONNRESET) {
            return GS_E_OK; /* it may have responded already */
        } else if (errno != EINTR) {
            return refuse_errno(why, errno);
        }
    }
    return GS_E_OK;
}

static gs_err
feed(struct call *c, struct gs_slice bytes, struct gs_why *why)
{
    size_t used;

    while (bytes.len > 0 && !c->whole) {
        if (h1_feed(&c->codec, bytes, &used, why) != REASON_NONE)
            return GS_E_MALFORMED;
        GS_ASSERT(used <= bytes.len);
        bytes = gs_slice_from(bytes, used);
    }
    if (c->body->failed)
        return gs_refuse(why, GS_E_LIMIT, "the response is larger than %u bytes", ANSWER_BYTES_MAX);
    return GS_E_OK;
}

static gs_err
read_answer(struct call *c, struct gs_why *why)
{
    char bytes[READ_BYTES];
    gs_err e = GS_E_OK;

    while (e == GS_E_OK && !c->whole) {
        ssize_t n = recv(c->fd, bytes, sizeof(bytes), 0);

        if (n > 0)
            e = feed(c, gs_slice(bytes, (size_t)n), why);
        else if (n < 0 && errno == EAGAIN)
            e = wait_for(c, POLLIN, why);
        else if (n < 0 && errno == EINTR)
            continue;
        else if (n < 0)
            e = refuse_errno(why, errno);
        else if (h1_feed_eof(&c->codec, why) != REASON_NONE || !c->whole)
            return gs_refuse(why, GS_E_IO, "the connection was closed before the response");
    }
    return e;
}

static gs_err
exchange(struct call *c, const struct head *request, struct gs_slice host, struct gs_slice body,
         struct gs_why *why)
{
    struct gs_buf out;
    gs_err e;

    gs_buf_init(&out, 65536);
    h1_write_request(&out, request, host,
                     &(struct field){ GS_SLICE("connection"), GS_SLICE("close") });
    GS_ASSERT(!out.failed);
    e = send_all(c, gs_buf_slice(&out), why);
    if (e == GS_E_OK)
        e = send_all(c, body, why);
    gs_buf_fini(&out);
    return e == GS_E_OK ? read_answer(c, why) : e;
}

/* c: has the deadline, and who takes the lines */
static gs_err
perform(struct call *c, const struct sockaddr_storage *to, socklen_t len, struct head *request,
        struct gs_slice host, struct gs_slice body, struct cli_answer *out, struct gs_why *why)
{
    struct h1_pool *pool = h1_pool_new();
    struct cli_answer answer = { 0 };
    gs_err e;

    request->is_request = true;
    request->framing = body.len > 0 ? FRAMING_LENGTH : FRAMING_NONE;
    request->length = body.len;
    c->body = &answer.body;
    gs_buf_init(&answer.body, ANSWER_BYTES_MAX);
    h1_init(&c->codec, H1_RESPONSES, pool, &answer_ops, c);
    h1_expect(&c->codec, false);
    e = connect_to(c, to, len, why);
    if (e == GS_E_OK)
        e = exchange(c, request, host, body, why);
    if (c->fd >= 0)
        (void)close(c->fd);
    h1_fini(&c->codec);
    h1_pool_free(pool);
    answer.status = c->status;
    if (e == GS_E_OK)
        *out = answer;
    else
        gs_buf_fini(&answer.body);
    return e;
}

static gs_err
ask_socket(struct call *c, const char *path, struct head *request, struct gs_slice body,
           struct cli_answer *out, struct gs_why *why)
{
    struct sockaddr_storage to = { .ss_family = AF_UNIX };
    struct sockaddr_un *un = (struct sockaddr_un *)&to;

    if (strlen(path) >= sizeof(un->sun_path))
        return gs_refuse(why, GS_E_IO, "the path is longer than %zu bytes",
                         sizeof(un->sun_path) - 1);
    memcpy(un->sun_path, path, strlen(path));
    return perform(c, &to, sizeof(*un), request, GS_SLICE("localhost"), body, out, why);
}

gs_err
cli_http(const char *socket, const char *method, const char *path, struct gs_slice body,
         uint64_t timeout_ms, struct cli_answer *out, struct gs_why *why)
{
    struct call c = { .deadline_ms = now_ms() + timeout_ms };
    struct head request = { .method = gs_slice_str(method), .path = gs_slice_str(path) };

    return ask_socket(&c, socket, &request, body, out, why);
}

gs_err
cli_http_follow(const char *socket, const char *path, void (*line)(void *arg, struct gs_slice line),
                void *arg, struct cli_answer *out, struct gs_why *why)
{
    struct call c = { .deadline_ms = UINT64_MAX, .line = line, .arg = arg };
    struct head request = { .method = GS_SLICE("GET"), .path = gs_slice_str(path) };

    return ask_socket(&c, socket, &request, GS_SLICE_NONE, out, why);
}

gs_err
cli_http_tcp(const struct gs_addr *to, const char *host, const char *path, uint64_t timeout_ms,
             struct cli_answer *out, struct gs_why *why)
{
    struct call c = { .deadline_ms = now_ms() + timeout_ms };
    struct head request = { .method = GS_SLICE("GET"), .path = gs_slice_str(path) };
    struct sockaddr_storage sa;
    socklen_t len = gs_addr_to_sockaddr(to, &sa);

    return perform(&c, &sa, len, &request, gs_slice_str(host), GS_SLICE_NONE, out, why);
}

int
cli_unreachable(gs_err e, const char *socket, const struct gs_why *why)
{
    const char *hint;
    struct gs_arena arena;
    int code;

    gs_arena_init(&arena, NULL, 0, 1024);
    hint = cli_hint_sudo(&arena, e, socket);
    if (e == GS_E_NOT_FOUND)
        code = cli_fail(
            CLI_UNREACHABLE,
            hint ? hint
                 : "start a node with gossamer run, or select another one with --socket PATH",
            "no node is running at %s: %s", socket, why->text);
    else if (e == GS_E_DENIED)
        code = cli_fail(CLI_UNREACHABLE, hint, "cannot connect to %s: %s", socket, why->text);
    else if (e == GS_E_TIMEOUT)
        code = cli_fail(CLI_TIMEOUT, "gossamer check", "the node at %s did not respond: %s", socket,
                        why->text);
    else
        code = cli_fail(CLI_UNREACHABLE, NULL, "the request to the node at %s failed: %s", socket,
                        why->text);
    gs_arena_fini(&arena);
    return code;
}
