/* server.c - serves the files of the dashboard, and forwards its API requests to the node if
 * access.c accepts them. Each request opens its own connection to the admin socket, so the
 * dashboard needs no special handling for a reload or a restart of the node. */
#include "mesh/cli/dashboard/server.h"

#include <errno.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/listener.h>
#include <gossamer/http.h>

#include "mesh/cli/dashboard/files.h"
#include "mesh/node/fetch/fetch.h"

#define CLIENTS_MAX 128
#define BODY_BYTES_MAX (256 * 1024)
#define REQUEST_MS 10000 /* for the client to send its request */
#define IDLE_MS 60000
#define RESPONSE_MS 60000 /* for the node's response headers */

struct server {
    struct http_handler handler;
    struct http_server_options options;
    struct gs_loop *loop;
    const char *socket;
    const struct access *access;
    struct gs_list conns; /* the oldest first */
    struct gs_list calls; /* the requests that were forwarded to the node */
    bool reported_full;
};

struct call { /* one request */
    struct side side;
    struct side *client; /* NULL: the response has ended, or the client left */
    struct server *server;
    struct gs_list link;
    struct gs_defer deferred_free;
    struct gs_arena arena;
    struct head head;
    struct gs_buf body;
    struct fetch *fetch;
    bool has_token, request_over, responding;
};

static void
call_free(struct gs_defer *d)
{
    struct call *c = GS_CONTAINER(d, struct call, deferred_free);

    gs_buf_fini(&c->body);
    gs_arena_fini(&c->arena);
    gs_free(c);
}

static void
call_maybe_over(struct call *c)
{
    if (c->client || c->fetch || gs_list_linked(&c->deferred_free.link))
        return;
    gs_list_remove(&c->link);
    gs_loop_free_later(c->server->loop, &c->deferred_free, call_free);
}

/* ---- responses ---- */

static void
send_head(struct call *c, struct head h, struct gs_slice type)
{
    struct field fields[] = {
        { GS_SLICE("content-type"), type },
        { GS_SLICE("cache-control"), GS_SLICE("no-store") },
        { GS_SLICE("content-security-policy"),
          GS_SLICE("default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
                   "img-src 'self' data:; base-uri 'none'; form-action 'none'; "
                   "frame-ancestors 'none'") },
        { GS_SLICE("cross-origin-opener-policy"), GS_SLICE("same-origin") },
        { GS_SLICE("cross-origin-resource-policy"), GS_SLICE("same-origin") },
        { GS_SLICE("referrer-policy"), GS_SLICE("same-origin") },
        { GS_SLICE("x-content-type-options"), GS_SLICE("nosniff") },
        { GS_SLICE("www-authenticate"), GS_SLICE("Bearer") }, /* only with 401 */
    };

    h.fields = fields;
    h.count = GS_COUNT(fields) - (h.status != 401);
    /* If the client has not sent the token, close the connection after one response. Otherwise an
     * unauthenticated client could send many requests at once, and make us queue all the
     * responses. */
    h.close_after = !c->has_token;
    c->responding = true;
    side_head(c->client, &h);
}

static void
send_end(struct call *c)
{
    struct side *client = c->client;

    c->client = NULL;
    side_end(client);
    call_maybe_over(c);
}

static void
respond(struct call *c, unsigned status, const char *type, struct gs_slice body)
{
    struct head h = { .status = status,
                      .phrase = status == 200 ? GS_SLICE("OK") : GS_SLICE("Error"),
                      .framing = c->head.is_head ? FRAMING_NONE : FRAMING_LENGTH,
                      .has_length = true,
                      .length = body.len };

    if (!c->request_over)
        side_reset(c->client, REASON_NONE); /* stop reading */
    send_head(c, h, gs_slice_str(type));
    if (!c->head.is_head)
        side_data(c->client, body);
    send_end(c);
}

static void
refuse(struct call *c, struct access_refusal r)
{
    GS_BUF_LOCAL(body, BODY_BYTES_MAX);

    struct json_out j = { &body };
    json_obj(&j);
    json_karr(&j, "errors");
    json_obj(&j);
    json_kstr(&j, "message", r.message);
    json_obj_end(&j);
    json_arr_end(&j);
    json_obj_end(&j);
    respond(c, r.status, "application/json", gs_buf_slice(&body));
}

static void
refuse_unreachable(struct call *c, const char *why)
{
    const char *text =
        gs_arena_printf(&c->arena, "the node at %s did not respond: %s", c->server->socket, why);

    refuse(c, (struct access_refusal){ 502, text });
}

/* ---- the node's response ---- */

static void
on_node_head(void *arg, const struct head *h)
{
    const struct field *type = head_find(h, GS_SLICE("content-type"));

    send_head(arg, *h, type ? type->value : GS_SLICE("application/json"));
}

static void
on_node_data(void *arg, struct gs_slice bytes)
{
    struct call *c = arg;

    side_data(c->client, bytes);
}

static size_t
node_room(void *arg)
{
    struct call *c = arg;

    return c->client && c->responding ? side_room(c->client) : LOOP_SCRATCH_BYTES;
}

static void
on_node_closed(void *arg, const struct fetch_result *r)
{
    struct call *c = arg;
    struct side *client = c->client;

    c->fetch = NULL;
    if (client && !r->error) {
        send_end(c);
    } else if (client && !c->responding) {
        refuse_unreachable(c, r->error);
    } else if (client) {
        c->client = NULL;
        side_reset(client, REASON_UPSTREAM_CLOSED);
    }
    call_maybe_over(c);
}

/* Sends the request to the node: its method, path and body, but none of its header fields. */
static void
forward(struct call *c)
{
    static const struct fetch_events events = {
        .head = on_node_head, .data = on_node_data, .closed = on_node_closed, .room = node_room
    };
    struct server *s = c->server;

    c->fetch = fetch_start(&(struct fetch_options){ .loop = s->loop,
                                                    .protocol = FETCH_HTTP1,
                                                    .socket = s->socket,
                                                    .pool = s->options.pool,
                                                    .request = { .method = c->head.method,
                                                                 .authority = GS_SLICE("localhost"),
                                                                 .path = c->head.path },
                                                    .body = gs_buf_slice(&c->body),
                                                    .timeout_ms = RESPONSE_MS,
                                                    .events = &events,
                                                    .arg = c });
    if (!c->fetch)
        refuse_unreachable(c, strerror(errno));
}

/* ---- the request ---- */

static void
on_data(struct side *side, struct gs_slice bytes)
{
    struct call *c = GS_CONTAINER(side, struct call, side);

    if (c->client && gs_buf_put_slice(&c->body, bytes) != GS_E_OK)
        refuse(c, (struct access_refusal){ 413, "the request is too large" });
}

static bool
reads(const struct head *h, struct gs_slice path)
{
    return (h->is_head || gs_slice_eq(h->method, GS_SLICE("GET"))) &&
           gs_slice_eq(gs_slice_before(h->path, '?'), path);
}

static const struct dashboard_file *
find_file(const struct head *h)
{
    for (const struct dashboard_file *f = dashboard_files; f->path; f++) {
        if (reads(h, gs_slice_str(f->path)) ||
            (reads(h, GS_SLICE("/")) && strcmp(f->path, "/index.html") == 0))
            return f;
    }
    return NULL;
}

static const char *
settings_of(const struct access *a)
{
    if (a->is_viewer)
        return "{\"read_only\":true,\"viewer\":true}";
    return a->read_only ? "{\"read_only\":true}" : "{\"read_only\":false}";
}

/* Responds to everything that is not for the node. False: the request is for the node. */
static bool
respond_locally(struct call *c)
{
    const struct access *access = c->server->access;
    const struct head *h = &c->head;
    const struct dashboard_file *file = find_file(h);
    struct access_refusal r = access_check_origin(h);
    bool settings = reads(h, GS_SLICE("/dashboard.json"));

    if (r.status == 0 && !file && !settings && !gs_slice_starts(h->path, GS_SLICE("/api/")))
        r = (struct access_refusal){ 404, "there is no such file" };
    if (r.status == 0 && !file) {
        r = access_check_token(access, h);
        c->has_token = r.status == 0;
    }
    if (r.status == 0 && !file && !settings)
        r = access_check_route(access, h);
    if (r.status != 0)
        refuse(c, r);
    else if (file)
        respond(c, 200, file->type, file->bytes);
    else if (settings)
        respond(c, 200, "application/json", gs_slice_str(settings_of(access)));
    return !c->client;
}

static void
on_end(struct side *side)
{
    struct call *c = GS_CONTAINER(side, struct call, side);
    struct access_refusal r;

    c->request_over = true;
    if (!c->client || (!head_has_body(&c->head) && respond_locally(c)))
        return;
    r = access_check_body(&c->head, gs_buf_slice(&c->body));
    if (r.status != 0) {
        refuse(c, r);
        return;
    }
    gs_list_push_back(&c->server->calls, &c->link);
    forward(c);
}

static void
on_reset(struct side *side, enum reason why)
{
    struct call *c = GS_CONTAINER(side, struct call, side);
    const struct reason_info *info = reason_info(why);
    bool incomplete = !c->request_over;

    c->request_over = true;
    /* If the request is reset for a fault of the client, respond with that 4xx status. Without a
     * response, the connection would stay open. */
    if (c->client && incomplete && info->status / 100 == 4)
        refuse(c, (struct access_refusal){ info->status, info->text });
    c->client = NULL;
    if (c->fetch)
        fetch_cancel(c->fetch);
    call_maybe_over(c);
}

static void
on_resume(struct side *side)
{
    struct call *c = GS_CONTAINER(side, struct call, side);

    if (c->fetch)
        fetch_resume(c->fetch);
}

static struct side *
begin(struct http_handler *handler, struct side *client, struct head *h)
{
    static const struct side_ops ops = { .data = on_data,
                                         .end = on_end,
                                         .reset = on_reset,
                                         .room = side_always_room,
                                         .resume = on_resume };
    struct call *c = gs_zalloc(sizeof(*c));

    c->side.ops = &ops;
    c->client = client;
    c->server = GS_CONTAINER(handler, struct server, handler);
    gs_list_init(&c->link);
    gs_list_init(&c->deferred_free.link);
    gs_arena_init(&c->arena, NULL, 0, 2048);
    gs_buf_init(&c->body, BODY_BYTES_MAX);
    c->head = *h;
    head_keep(&c->head, &c->arena);
    /* If the request has a body, check its origin, token and path now and not at its end. So we
     * read a body only from a client that has the token. */
    if (head_has_body(h))
        (void)respond_locally(c);
    return &c->side;
}

/* ---- connections ---- */

static bool
waits_for_node(struct server *s, const struct conn *conn)
{
    GS_LIST_EACH_ENTRY_SAFE(struct call, c, &s->calls, link) {
        if (c->client && side_conn(c->client) == conn)
            return true;
    }
    return false;
}

/* Makes room for a new connection. If CLIENTS_MAX are open, it closes the oldest one that is not
 * waiting for a response from the node, so that a local user who holds connections open cannot lock
 * the operator out. Returns false if there is still no room. */
static bool
make_room(struct server *s)
{
    struct gs_list *oldest = NULL;
    size_t count = 0;

    GS_LIST_EACH_SAFE(n, &s->conns) {
        if (conn_of_link(n)->stream->closing)
            continue;
        count++;
        if (!oldest && !waits_for_node(s, conn_of_link(n)))
            oldest = n;
    }
    if (count < CLIENTS_MAX)
        return true;
    if (!s->reported_full)
        (void)fprintf(stderr, "gossamer: warning: %d connections are open; closing the oldest\n",
                      CLIENTS_MAX);
    s->reported_full = true;
    if (oldest)
        conn_abort(oldest);
    return oldest != NULL;
}

static void
on_accepted(void *arg, int fd)
{
    struct server *s = arg;

    /* If server_accept() fails, it has closed the descriptor. */
    if (make_room(s))
        (void)server_accept(s->loop, fd, &s->options, &s->conns);
    else
        gs_fd_close(fd);
}

void
dashboard_serve(struct gs_loop *loop, int fd, const char *socket, const struct access *access)
{
    struct server s = { .handler.begin = begin, .loop = loop, .socket = socket, .access = access };

    s.options = (struct http_server_options){ .handler = &s.handler,
                                              .pool = h1_pool_new(),
                                              .head_ms = REQUEST_MS,
                                              .idle_ms = IDLE_MS,
                                              .body_idle_ms = REQUEST_MS,
                                              .via = "gossamer-dashboard" };
    gs_list_init(&s.conns);
    gs_list_init(&s.calls);
    (void)gs_listener_new(loop, fd, &(struct gs_listener_events){ on_accepted, NULL, &s, 0 });
    gs_loop_run(loop);
}
