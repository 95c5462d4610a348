/* cli_http.c - a blocking HTTP client for commands. It starts each request with fetch_start(), and
 * runs an event loop until the response has ended. */
#include "mesh/cli/cli.h"

#include <errno.h>

#include <gossamer/limits/api.h>

#include "mesh/node/fetch/fetch.h"

#define ANSWER_BYTES_MAX (64u << 20)
#define FOLLOW_HEAD_MS 60000

struct call {
    struct fetch *fetch; /* NULL once the request has ended */
    struct cli_answer answer;
    void (*line)(void *arg, struct gs_slice line); /* NULL: collect the body */
    void *arg;
    gs_err error;
    struct gs_why *why;
};

static void
on_head(void *arg, const struct head *h)
{
    struct call *c = arg;

    c->answer.status = h->status;
    if (gs_slice_eq(head_value(h, GS_SLICE("content-type")), GS_SLICE("application/octet-stream")))
        c->answer.body.max = BACKUP_BYTES_MAX;
}

static void
on_data(void *arg, struct gs_slice bytes)
{
    struct call *c = arg;
    struct gs_buf *body = &c->answer.body;
    ptrdiff_t end;

    if (gs_buf_put_slice(body, bytes) != GS_E_OK) {
        c->error =
            gs_refuse(c->why, GS_E_LIMIT, "the response is larger than %zu bytes", body->max);
        fetch_cancel(c->fetch);
    }
    while (c->line && c->answer.status == 200 &&
           (end = gs_slice_find(gs_buf_slice(body), '\n')) >= 0) {
        c->line(c->arg, gs_slice_head(gs_buf_slice(body), (size_t)end));
        gs_buf_consume(body, (size_t)end + 1);
    }
}

static void
on_closed(void *arg, const struct fetch_result *r)
{
    struct call *c = arg;

    if (r->error)
        c->error = gs_refuse(c->why, r->kind, "%s", r->error);
    c->fetch = NULL;
}

static gs_err
refuse_connect(struct gs_why *why, int error)
{
    if (error == EAGAIN) /* the queue of a unix socket is full */
        return gs_refuse(why, GS_E_TIMEOUT, "it accepts no connections");
    if (error == ENOENT || error == ECONNREFUSED)
        return gs_refuse(why, GS_E_NOT_FOUND, "%s", strerror(error));
    if (error == EACCES || error == EPERM)
        return gs_refuse(why, GS_E_DENIED, "%s", strerror(error));
    return gs_refuse(why, GS_E_IO, "%s", strerror(error));
}

/* Sends the request, and waits for its end. The caller has set the server, the request and the
 * timeout in `o`. If o.loop is NULL, this function uses a loop that it keeps for the main thread,
 * so only the main thread may pass NULL. */
static gs_err
perform(struct call c, struct fetch_options o, struct cli_answer *out)
{
    static const struct fetch_events events = { on_head, on_data, NULL, on_closed };
    static struct gs_loop *main_loop;

    gs_buf_init(&c.answer.body, ANSWER_BYTES_MAX);
    if (!o.loop)
        o.loop = main_loop = main_loop ? main_loop : gs_loop_new("client", 0);
    gs_loop_clock(o.loop);
    o.protocol = FETCH_HTTP1;
    o.pool = h1_pool_new();
    o.times_body = !c.line;
    o.events = &events;
    o.arg = &c;
    if (!(c.fetch = fetch_start(&o)))
        c.error = refuse_connect(c.why, errno);
    while (c.fetch)
        (void)gs_loop_turn(o.loop, true);
    h1_pool_free(o.pool);
    if (c.error == GS_E_OK)
        *out = c.answer;
    else
        gs_buf_fini(&c.answer.body);
    return c.error;
}

static struct head
request(const char *method, const char *host, const char *path)
{
    return (struct head){ .method = gs_slice_str(method),
                          .authority = gs_slice_str(host),
                          .path = gs_slice_str(path) };
}

gs_err
cli_http(const char *socket, const char *method, const char *path, struct gs_slice body,
         uint64_t timeout_ms, struct cli_answer *out, struct gs_why *why)
{
    struct fetch_options o = { .socket = socket,
                               .request = request(method, "localhost", path),
                               .body = body,
                               .timeout_ms = timeout_ms > 0 ? timeout_ms : 1 };

    return perform((struct call){ .why = why }, o, out);
}

gs_err
cli_http_follow(const char *socket, const char *path, void (*line)(void *arg, struct gs_slice line),
                void *arg, struct cli_answer *out, struct gs_why *why)
{
    struct fetch_options o = { .socket = socket,
                               .request = request("GET", "localhost", path),
                               .timeout_ms = FOLLOW_HEAD_MS };

    return perform((struct call){ .line = line, .arg = arg, .why = why }, o, out);
}

gs_err
cli_http_tcp(struct gs_loop *loop, const struct gs_addr *to, const struct head *request,
             struct gs_slice body, uint64_t timeout_ms, struct cli_answer *out, struct gs_why *why)
{
    struct fetch_options o = {
        .loop = loop, .address = *to, .request = *request, .body = body, .timeout_ms = timeout_ms
    };

    return perform((struct call){ .why = why }, o, out);
}

gs_err
cli_http_fetch(const struct fetch_options *o, struct cli_answer *out, struct gs_why *why)
{
    return perform((struct call){ .why = why }, *o, out);
}

int
cli_unreachable(gs_err e, const char *socket, const struct gs_why *why)
{
    GS_ARENA_LOCAL(arena, 1024);
    int code;
    const char *hint = cli_hint_sudo(&arena, e, socket);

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
    return code;
}
