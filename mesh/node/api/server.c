/* server.c - the HTTP server of the admin API. It runs on the control loop, and uses the proxy's
 * code for HTTP connections. Requests arrive through four listeners: the operators' unix socket,
 * that of the viewers, the TCP port, and the workers, which relay the requests of other nodes. When
 * a request is complete, dispatch() finds its route, checks that this listener and this sender may
 * use it, and calls the handler. */
#include "mesh/node/api/server.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/http.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>
#include <gossamer/base/trim.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/policy.h>
#include <gossamer/limits/requests.h>

#include "mesh/node/api/server_peers.h"
#include "mesh/model/config/config.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"

enum listener_kind { LISTENER_UNIX, LISTENER_VIEWERS, LISTENER_TCP, LISTENER_PEERS };

/* A listener is one way in which requests reach the server: a listening socket, or the connections
 * that carry the requests of other nodes. `handler` must be the first member, because callbacks
 * cast a pointer to it to struct admin_listener. */
struct admin_listener {
    struct http_handler handler;
    struct http_server_options opts;
    struct admin *admin;
    struct gs_listener *socket; /* NULL: there is none */
    /* Both are limited for each listener, so that other clients cannot lock out operators. Streamed
     * responses on TCP are not counted, because the limit on connections already bounds them. */
    uint32_t conn_count, stream_count;
    size_t body_bytes; /* the total size of the request bodies that are held now */
    enum listener_kind kind;
    bool is_loopback; /* it is the TCP listener, and listens on a loopback address */
};

struct admin {
    struct node *node;
    const struct admin_routes *routes;
    struct gs_loop *loop;
    struct admin_listener unix_listener, viewer_listener, tcp_listener, peer_listener;
    struct gs_list conns;
    struct gs_list streams; /* streamed responses */
    uint32_t calls;         /* calls that are not freed yet; some have outlived their connection */
    struct {                /* see start_viewers() */
        struct gs_list waiting; /* of admin_call.turn */
        uint32_t running;
        bool has_preview;
    } viewers;
    struct admin_peers peers;
    /* The callback of admin_pause(), for when only streamed responses are left on the unix socket.
     * NULL if none is pending. */
    void (*quiet)(void *arg);
    void *quiet_arg;
    void (*closed)(void *arg); /* The callback of admin_close(); NULL until that is called. */
    void *closed_arg;
    struct gs_defer finish;
    struct gs_timer cut; /* closes the connections that are left CLOSE_MS after admin_close() */
};

#define CLOSE_MS 1000 /* how long responses in flight may take after admin_close() */
/* Before a response larger than this is sent, the heap is trimmed; see admin_json_send(). */
#define TRIM_BYTES (1u << 20)

struct admin_call {
    struct side side;
    struct side *answer; /* NULL: the client left */
    struct admin_listener *listener;
    struct gs_arena arena;
    struct gs_buf body;
    struct gs_buf text; /* the JSON text that admin_json() has begun */
    struct json_out json;
    struct gs_defer deferred_free;
    struct head head;
    struct admin_stream *stream; /* a streamed response; NULL: none */
    /* Called if the client disconnects before the response; see admin_on_left(). */
    void (*left)(void *arg);
    void *left_arg;
    /* Queues the call for the control thread, if it comes from another node or a viewer. */
    struct admin_turn turn;
    bool request_over, replied, early, scrapes;
    bool is_running; /* it counts in admin.viewers.running */
    bool is_limited;
    struct admin_limited sender; /* set if is_limited */
};

/* ---- viewers ---- */

static bool
is_preview(const struct admin_call *c)
{
    return gs_slice_eq(c->head.method, GS_SLICE("POST"));
}

/* A viewer must not stall the node or crowd out its operator. So its calls take turns with those of
 * other nodes, which together get at most half of the thread's time. But most handlers go on later,
 * when other nodes have responded, and so only a few calls may run at once. Previews run one at a
 * time, because they wait in the same queue as an operator's changes. */
static void
start_viewers(struct admin *a)
{
    GS_LIST_EACH_ENTRY_SAFE(struct admin_call, c, &a->viewers.waiting, turn.link) {
        if (a->viewers.running == VIEWER_CALLS_MAX)
            return;
        if (is_preview(c) && a->viewers.has_preview)
            continue;
        a->viewers.has_preview |= is_preview(c);
        a->viewers.running++;
        c->is_running = true;
        gs_list_remove(&c->turn.link);
        admin_peers_queue_turn(&a->peers, &c->turn);
    }
}

static void
end_running(struct admin_call *c)
{
    struct admin *a = c->listener->admin;

    if (!c->is_running)
        return;
    c->is_running = false;
    a->viewers.has_preview &= !is_preview(c);
    a->viewers.running--;
    start_viewers(a);
}

/* ---- requests ---- */

bool
admin_host_is_fixed(struct gs_slice authority)
{
    char text[HOST_BYTES_MAX + 1];
    struct gs_slice host = { text, 0 };
    struct gs_addr ip;
    uint16_t port;

    if (!head_split_authority(authority, text, &host.len, &port))
        return false;
    if (host.len > 2 && text[0] == '[')
        host = gs_slice(text + 1, host.len - 2);
    return gs_slice_eq(host, GS_SLICE("localhost")) || gs_addr_parse_ip(&ip, host);
}

static void
do_free(struct gs_defer *g)
{
    struct admin_call *c = GS_CONTAINER(g, struct admin_call, deferred_free);
    struct admin *a = c->listener->admin;

    end_running(c);
    a->calls--;
    c->listener->body_bytes -= c->body.len;
    if (a->closed)
        gs_loop_defer(a->loop, &a->finish);
    gs_buf_fini(&c->body);
    gs_buf_fini(&c->text);
    gs_arena_fini(&c->arena);
    gs_free(c);
}

static void
call_maybe_over(struct admin_call *c)
{
    if (c->request_over && c->replied && !gs_list_linked(&c->deferred_free.link))
        gs_loop_free_later(c->listener->admin->loop, &c->deferred_free, do_free);
}

static struct admin_call *
call_of(struct side *s)
{
    return GS_CONTAINER(s, struct admin_call, side);
}

void
admin_on_left(struct admin_call *c, void (*left)(void *arg), void *arg)
{
    c->left = left;
    c->left_arg = arg;
}

void
admin_continue(struct admin_call *c, struct admin_turn *t)
{
    t->origin = c->turn.origin;
    admin_peers_queue_turn(&c->listener->admin->peers, t);
}

int
admin_detach(struct admin_call *c)
{
    return server_detach(c->answer);
}

/* ---- responses ---- */

static const char *
phrase_of(unsigned status)
{
    switch (status) {
    case 200:
        return "OK";
    case 400:
        return "Bad Request";
    case 403:
        return "Forbidden";
    case 404:
        return "Not Found";
    case 405:
        return "Method Not Allowed";
    case 409:
        return "Conflict";
    case 413:
        return "Content Too Large";
    case 421:
        return "Misdirected Request";
    case 422:
        return "Unprocessable Content";
    case 500:
        return "Internal Server Error";
    case 503:
        return "Service Unavailable";
    default:
        return "";
    }
}

void
admin_reply(struct admin_call *c, unsigned status, const char *content_type, struct gs_buf *body)
{
    struct field fields[] = {
        { .name = GS_SLICE("content-type"), .value = gs_slice_str(content_type) },
        { .name = GS_SLICE("cache-control"), .value = GS_SLICE("no-store") },
    };
    struct head h = { .status = status,
                      .phrase = gs_slice_str(phrase_of(status)),
                      .fields = fields,
                      .count = GS_COUNT(fields),
                      .framing = c->head.is_head ? FRAMING_NONE : FRAMING_LENGTH,
                      .has_length = true,
                      .close_after = status >= 400 && c->listener->kind == LISTENER_TCP,
                      .length = body->len };

    GS_ASSERT(!c->replied);
    c->replied = true;
    if (c->answer) {
        side_head(c->answer, &h);
        if (!c->head.is_head)
            side_data(c->answer, gs_buf_slice(body));
        side_end(c->answer);
    }
    gs_buf_fini(body);
    call_maybe_over(c);
}

void
admin_reply_json(struct admin_call *c, unsigned status, struct gs_buf *body)
{
    gs_buf_put(body, "\n", 1);
    admin_reply(c, status, "application/json", body);
}

struct json_out *
admin_json(struct admin_call *c)
{
    gs_buf_init(&c->text, TREE_RESPONSE_MAX);
    json_init(&c->json, &c->text);
    json_obj(&c->json);
    return &c->json;
}

void
admin_json_send(struct admin_call *c)
{
    json_obj_end(&c->json);
    /* A large response is made from many items, which are freed by now. Trim the heap, because the
     * allocator would otherwise keep their pages while the response is copied once more on its way
     * out. */
    if (c->text.len > TRIM_BYTES)
        gs_trim_heap();
    if (!c->text.failed) {
        admin_reply_json(c, 200, &c->text);
        return;
    }
    gs_buf_fini(&c->text);
    admin_error(c, 507, "GS0507", "ask for less, such as one service or a shorter period",
                "the response would be larger than %u MiB", (unsigned)(TREE_RESPONSE_MAX >> 20));
}

/* ---- streamed responses ---- */

bool
admin_stream_begin(struct admin_call *c, const char *content_type, struct admin_stream *s)
{
    struct field fields[] = {
        { .name = GS_SLICE("content-type"), .value = gs_slice_str(content_type) },
        { .name = GS_SLICE("cache-control"), .value = GS_SLICE("no-store") },
    };
    struct head h = { .status = 200,
                      .phrase = gs_slice_str(phrase_of(200)),
                      .fields = fields,
                      .count = GS_COUNT(fields),
                      .framing = c->head.is_head ? FRAMING_NONE : FRAMING_CHUNKED,
                      /* A scrape is a request on the TCP port, such as for /metrics. Close the
                       * connection after the response, because pipelined scrapes would keep this
                       * thread busy. */
                      .close_after = c->scrapes };

    GS_ASSERT(!c->replied);
    GS_ASSERT(!c->stream);
    /* Streamed responses stay open for a long time. They may take only half of the connections, so
     * that an operator's other commands can still connect. */
    if (!c->scrapes && c->listener->stream_count >= ADMIN_CONNECTIONS_MAX / 2) {
        admin_error(c, 503, "GS0503", "end one of them", "too many clients follow this node");
        return false;
    }
    if (c->answer)
        side_head(c->answer, &h);
    if (c->answer && c->head.is_head)
        side_end(c->answer);
    if (!c->answer || c->head.is_head) {
        c->replied = true;
        call_maybe_over(c);
        return false;
    }
    c->stream = s;
    s->call = c;
    c->listener->stream_count += !c->scrapes;
    end_running(c);
    gs_list_push_back(&c->listener->admin->streams, &s->link);
    return true;
}

bool
admin_stream_room(const struct admin_stream *s)
{
    struct side *answer = s->call->answer;

    GS_ASSERT(answer);
    return side_room(answer) > 0;
}

void
admin_stream_write(struct admin_stream *s, struct gs_slice bytes)
{
    struct side *answer = s->call->answer;

    GS_ASSERT(answer);
    side_data(answer, bytes);
}

/* Detaches the stream from its call, and ends the call. */
static void
stream_over(struct admin_stream *s)
{
    struct admin_call *c = s->call;

    GS_ASSERT(c->stream == s);
    gs_list_remove(&s->link);
    c->listener->stream_count -= !c->scrapes;
    c->stream = NULL;
    c->replied = true;
}

void
admin_stream_end(struct admin_stream *s)
{
    struct admin_call *c = s->call;

    stream_over(s);
    side_end(c->answer);
    call_maybe_over(c);
}

static void
problems_list(struct json_out *j, const char *key, const struct gs_problems *p,
              enum gs_severity severity)
{
    json_karr(j, key);
    for (size_t i = 0; i < p->count; i++) {
        if (p->items[i].severity == severity)
            gs_problem_json(j, &p->items[i]);
    }
    json_arr_end(j);
}

void
admin_problems_json(struct json_out *j, const struct gs_problems *p)
{
    problems_list(j, "errors", p, GS_SEV_ERROR);
    problems_list(j, "warnings", p, GS_SEV_WARNING);
    problems_list(j, "notes", p, GS_SEV_NOTE);
    if (p->dropped > 0)
        json_ku64(j, "dropped", p->dropped);
}

void
admin_error_problems(struct admin_call *c, unsigned status, const struct gs_problems *p)
{
    struct gs_buf out = { .max = ADMIN_BODY_MAX };

    struct json_out j = { &out };
    json_obj(&j);
    admin_problems_json(&j, p);
    json_obj_end(&j);
    admin_reply_json(c, status, &out);
}

void
admin_error(struct admin_call *c, unsigned status, const char *code, const char *hint,
            const char *fmt, ...)
{
    char text[512];
    struct gs_problem p = { .severity = GS_SEV_ERROR, .code = code, .message = text, .hint = hint };
    struct gs_buf out = { .max = 8192 };

    GS_FORMAT_ARGS(text, sizeof(text), fmt);
    struct json_out j = { &out };
    json_obj(&j);
    json_karr(&j, "errors");
    gs_problem_json(&j, &p);
    json_arr_end(&j);
    json_obj_end(&j);
    admin_reply_json(c, status, &out);
}

/* ---- dispatch ---- */

static bool
method_fits(struct gs_slice row, const struct head *h)
{
    return gs_slice_eq(row, h->method) || (h->is_head && gs_slice_eq(row, GS_SLICE("GET")));
}

static bool
path_fits(struct gs_slice row, struct gs_slice path)
{
    if (row.ptr[row.len - 1] == '/')
        return path.len > row.len && gs_slice_starts(path, row);
    return gs_slice_eq(row, path);
}

/* Is this request of another node addressed to an id other than ours? A node that lost its state
 * directory is a new node at the same address. Other nodes may still ask for the old one, and must
 * not mistake our response for a response of the old node. */
static bool
is_for_another_node(const struct admin_call *c)
{
    struct gs_id id;

    return c->listener->kind == LISTENER_PEERS && gs_id_parse(&id, c->head.authority) == GS_E_OK &&
           !gs_id_eq(&id, &c->listener->admin->node->id);
}

/* Closes the listener's stalled clients whose unread responses take too much memory. Returns the
 * bytes that its remaining clients hold. */
static size_t
shed_readers(const struct admin_listener *d)
{
    size_t held = 0;

    GS_LIST_EACH_SAFE(n, &d->admin->conns) {
        struct conn_usage u = conn_usage(n);

        if (conn_of_link(n)->handler != &d->handler)
            continue;
        if (u.stalled_ms >= OVERLOAD_CHECK_MS && held + u.bytes > ADMIN_HELD_BYTES / 2)
            conn_shed(n);
        else
            held += u.bytes;
    }
    return held;
}

/* Is there enough memory for the response to this request? A response may be thousands of times
 * larger than its request, and is held until the client reads it. Requests for /live, /ready and
 * /api/v1/confirm always pass, because their responses are small. So do the requests of operators
 * on the unix socket, because operators are trusted. */
static bool
can_afford(struct admin_call *c, admin_fn fn)
{
    struct admin *a = c->listener->admin;

    if (c->listener->kind == LISTENER_UNIX || a->routes->is_urgent(fn))
        return true;
    if (c->listener->kind == LISTENER_PEERS)
        return admin_peers_may_respond(&a->peers, c->turn.origin);
    c->scrapes = c->listener->kind == LISTENER_TCP;
    return shed_readers(c->listener) < ADMIN_HELD_BYTES;
}

#define LIMITED_HINT                                                                               \
    "run the command on a full node; gossamer members shows which nodes are limited"

void
admin_refuse_peer(const struct node *n, struct admin_call *c, const struct admin_request *r,
                  struct gs_slice route)
{
    char id[GS_ID_TEXT];

    LOG_WARN("peer.denied", "node=%.*s route=%.*s why=\"a limited node may not ask for that\"",
             GS_SLICE_FMT(roster_label(n->peers.members, &r->limited->id, id)),
             GS_SLICE_FMT(route));
    admin_error(c, 403, "GS0403", LIMITED_HINT, "a limited node may not ask for that");
}

bool
admin_refuse_if_limited(const struct node *n, struct admin_call *c)
{
    if (!terms_are_limited(&n->config->invite))
        return false;
    admin_error(c, 403, "GS0403", LIMITED_HINT,
                "node %s has an invite instead of the mesh key, so it cannot change the mesh",
                n->config->node);
    return true;
}

static void
refuse_viewer(const struct node *n, struct admin_call *c)
{
    admin_error(c, 403, "GS0403",
                n->config->kubernetes.enabled
                    ? "change policy with kubectl; all else needs an administrator, who may run "
                      "kubectl exec in gossamer's own pods"
                    : "root may do it, and so may the members of the group " GS_SERVICE_USER,
                "this needs an operator's rights, and you have only those of a viewer");
}

/* May this listener and this sender use the route? Returns false after it has sent 403. */
static bool
admit(struct admin_call *c, const struct admin_route *route, const struct admin_request *r)
{
    const struct node *n = c->listener->admin->node;
    enum listener_kind listener = c->listener->kind;

    if (listener == LISTENER_PEERS && route->access != ACCESS_FULL && route->access != ACCESS_PEER)
        admin_error(c, 403, "GS0403", "use the unix socket of that node",
                    "other nodes may not use %.*s", GS_SLICE_FMT(r->path));
    else if (listener == LISTENER_TCP && route->access != ACCESS_OPEN)
        admin_error(c, 403, "GS0403", "use the unix socket: curl --unix-socket PATH ...",
                    "this port answers only /live, /ready and /metrics");
    else if (r->is_viewer && route->access != ACCESS_OPEN && route->access != ACCESS_VIEW)
        refuse_viewer(n, c);
    else if (route->access != ACCESS_OPEN && head_find(&c->head, GS_SLICE("origin")))
        admin_error(c, 403, "GS0403", NULL, "requests from web pages are refused");
    else if (route->access == ACCESS_FULL && r->limited)
        admin_refuse_peer(n, c, r, route->path);
    else
        return route->access != ACCESS_WRITE || !admin_refuse_if_limited(n, c);
    return false;
}

static void
dispatch(struct admin_call *c)
{
    ptrdiff_t q = gs_slice_find(c->head.path, '?');
    struct admin_request r = { .method = c->head.method, .arena = &c->arena };
    const struct admin_route *routes = c->listener->admin->routes->items;
    bool path_known = false;

    r.path = q < 0 ? c->head.path : gs_slice_head(c->head.path, (size_t)q);
    r.query = q < 0 ? GS_SLICE_NONE : gs_slice_from(c->head.path, (size_t)q + 1);
    r.body = gs_buf_slice(&c->body);
    r.limited = c->is_limited ? &c->sender : NULL;
    r.is_viewer = c->listener->kind == LISTENER_VIEWERS;
    if (is_for_another_node(c)) {
        admin_error(c, 421, "GS0421", NULL, "another node has this address now");
        return;
    }
    if (c->listener->is_loopback && c->head.authority.len > 0 &&
        !admin_host_is_fixed(c->head.authority)) {
        admin_error(c, 403, "GS0403", "use localhost or an IP address in the URL",
                    "this loopback port refuses other host names");
        return;
    }
    for (size_t i = 0; i < c->listener->admin->routes->count; i++) {
        if (!path_fits(routes[i].path, r.path))
            continue;
        path_known = true;
        if (!method_fits(routes[i].method, &c->head))
            continue;
        if (!admit(c, &routes[i], &r))
            return;
        if (!can_afford(c, routes[i].fn)) {
            admin_error(c, 503, "GS0503", NULL, "too many responses are in flight; try again");
            return;
        }
        r.rest = gs_slice_from(r.path, routes[i].path.len);
        routes[i].fn(c->listener->admin->node, c, &r);
        return;
    }
    if (path_known)
        admin_error(c, 405, "GS0405", NULL, "%.*s is not allowed for %.*s", GS_SLICE_FMT(r.method),
                    GS_SLICE_FMT(r.path));
    else
        admin_error(c, 404, "GS0404", NULL, "there is no %.*s", GS_SLICE_FMT(r.path));
}

static void
on_turn(struct admin_turn *t)
{
    dispatch(GS_CONTAINER(t, struct admin_call, turn));
}

/* ---- the request side ---- */

/* Responds before the request has ended. */
static void
refuse_body(struct admin_call *c, unsigned status, const char *code, const char *text)
{
    c->early = true;
    c->request_over = true;
    side_reset(c->answer, REASON_NONE); /* stop reading */
    admin_error(c, status, code, NULL, "%s", text);
}

static void
on_data(struct side *to, struct gs_slice bytes)
{
    struct admin_call *c = call_of(to);

    if (c->early)
        return;
    /* The workers already limit the number and the size of the bodies of other nodes. A common
     * limit here would let limited nodes lock out full ones. One body may exceed the limit
     * alone. */
    if (c->listener->kind != LISTENER_PEERS && c->body.len + bytes.len > OVERLOAD_SMALL_BYTES &&
        c->listener->body_bytes + bytes.len > ADMIN_HELD_BYTES &&
        c->listener->body_bytes - c->body.len > ADMIN_BODY_MAX)
        refuse_body(c, 503, "GS0503", "too many large requests are in flight; try again");
    else if (gs_buf_put_slice(&c->body, bytes) == GS_E_OK)
        c->listener->body_bytes += bytes.len;
    else
        refuse_body(c, 413, "GS0413",
                    gs_arena_printf(&c->arena, "the body is larger than %zu bytes", c->body.max));
}

static void
on_end(struct side *to)
{
    struct admin_call *c = call_of(to);
    struct admin *a = c->listener->admin;

    c->request_over = true;
    if (c->replied) {
        call_maybe_over(c);
    } else if (c->listener->kind == LISTENER_PEERS) {
        admin_peers_take_turn(&a->peers, &c->turn);
    } else if (c->listener->kind == LISTENER_VIEWERS) {
        c->turn.origin = ADMIN_ORIGIN_OF_VIEWERS;
        gs_list_push_back(&a->viewers.waiting, &c->turn.link);
        start_viewers(a);
    } else {
        dispatch(c);
    }
}

static void
on_reset(struct side *to, enum reason why)
{
    struct admin_call *c = call_of(to);
    bool dispatched = c->request_over && !gs_list_linked(&c->turn.link);

    gs_list_remove(&c->turn.link);
    /* If the request is reset for a fault of the client, respond with that 4xx status. Without a
     * response, the connection would stay open. */
    if (!dispatched && reason_info(why)->status / 100 == 4)
        admin_error(c, reason_info(why)->status, "GS0400", NULL, "%s", reason_info(why)->text);
    c->answer = NULL;
    c->request_over = true;
    if (c->stream) {
        struct admin_stream *s = c->stream;

        stream_over(s);
        s->gone(s);
    }
    if (!dispatched)
        c->replied = true;
    if (!c->replied && c->left)
        c->left(c->left_arg);
    call_maybe_over(c);
}

static void
on_resume(struct side *to)
{
    struct admin_call *c = call_of(to);

    if (c->stream)
        c->stream->resume(c->stream);
}

static const struct side_ops call_ops = {
    .data = on_data,
    .end = on_end,
    .reset = on_reset,
    .room = side_always_room,
    .resume = on_resume,
};

/* Only operators may send the policy of a whole mesh. */
static size_t
body_max(const struct admin_listener *l, const struct head *h)
{
    struct gs_slice path = gs_slice_before(h->path, '?');

    if (l->kind != LISTENER_UNIX)
        return ADMIN_BODY_MAX;
    if (gs_slice_among(path, "/api/v1/apply /api/v1/preview /api/v1/delete"))
        return APPLY_BYTES_MAX;
    return gs_slice_among(path, "/api/v1/restore") ? BACKUP_BYTES_MAX : ADMIN_BODY_MAX;
}

static struct side *
begin(struct http_handler *handler, struct side *answer, struct head *h)
{
    struct admin_call *c = gs_zalloc(sizeof(*c));

    c->side.ops = &call_ops;
    c->answer = answer;
    c->listener = (struct admin_listener *)(void *)handler;
    c->listener->admin->calls++;
    gs_arena_init(&c->arena, NULL, 0, 2048);
    gs_buf_init(&c->body, body_max(c->listener, h));
    gs_list_init(&c->deferred_free.link);
    c->head = *h;
    head_keep(&c->head, &c->arena);
    gs_list_init(&c->turn.link);
    c->turn.run = on_turn;
    if (c->listener->kind == LISTENER_PEERS)
        c->is_limited = admin_peers_cut_sender(&c->head.authority, &c->turn.origin, &c->sender);
    if (c->listener->kind == LISTENER_TCP && (h->framing == FRAMING_CHUNKED || h->length > 0)) {
        c->early = c->request_over = true; /* no route of this port reads a body */
        side_reset(answer, REASON_NONE);
        if (gs_slice_eq(h->method, GS_SLICE("GET")) || h->is_head)
            admin_error(c, 400, "GS0400", NULL, "this request must not have a body");
        else
            dispatch(c); /* any other method gets an error from dispatch() */
    }
    return &c->side;
}

/* ---- listeners ---- */

static void
finish(struct gs_defer *d)
{
    struct admin *a = GS_CONTAINER(d, struct admin, finish);
    void (*closed)(void *arg) = a->closed;
    void *arg = a->closed_arg;

    if (a->calls > 0 || !gs_list_empty(&a->conns) || !gs_list_empty(&a->peers.conns))
        return;
    gs_loop_disarm(a->loop, &a->cut);
    admin_peers_fini(&a->peers);
    gs_free(a);
    closed(arg);
}

static void
on_cut(struct gs_timer *t)
{
    struct admin *a = GS_CONTAINER(t, struct admin, cut);

    GS_LIST_EACH_SAFE(n, &a->conns)
        conn_abort(n);
}

static void
check_quiet(struct admin *a)
{
    void (*quiet)(void *arg) = a->quiet;

    if (!quiet || a->unix_listener.conn_count > a->unix_listener.stream_count)
        return;
    a->quiet = NULL;
    quiet(a->quiet_arg);
}

static void
on_conn_closed(struct http_handler *handler)
{
    struct admin_listener *d = (struct admin_listener *)(void *)handler;
    struct admin *a = d->admin;

    GS_ASSERT(d->conn_count > 0);
    d->conn_count--;
    check_quiet(a);
    if (a->closed && gs_list_empty(&a->conns))
        gs_loop_defer(a->loop, &a->finish);
}

static void
on_accepted(void *arg, int fd)
{
    struct admin_listener *d = arg;
    struct admin *a = d->admin;

    if (d->conn_count >= ADMIN_CONNECTIONS_MAX && !conn_evict(&a->conns, &d->handler)) {
        gs_fd_close(fd);
        return;
    }
    if (server_accept(a->loop, fd, &d->opts, &a->conns))
        d->conn_count++;
}

/* ---- other nodes, by way of a worker ---- */

static void
on_peer_ended(void *arg)
{
    struct admin *a = arg;

    if (a->closed)
        gs_loop_defer(a->loop, &a->finish);
}

void
admin_serve_peers(struct admin *a, int fd)
{
    admin_peers_serve(&a->peers, fd);
}

static void
listener_open(struct admin *a, struct admin_listener *d, int fd, enum listener_kind kind,
              struct h1_pool *pool)
{
    struct gs_listener_events events = { on_accepted, NULL, d };
    struct gs_addr bound;

    d->handler = (struct http_handler){ begin, NULL, on_conn_closed };
    d->opts = (struct http_server_options){ .handler = &d->handler,
                                            .pool = pool,
                                            .head_ms = 10000,
                                            .idle_ms = kind == LISTENER_TCP ? 5000 : 60000,
                                            .body_idle_ms = 10000,
                                            .via = "gossamer-admin" };
    d->admin = a;
    d->kind = kind;
    d->is_loopback = kind == LISTENER_TCP && gs_listen_addr(fd, &bound) == GS_E_OK &&
                     gs_addr_is_loopback(&bound);
    d->socket = gs_listener_new(a->loop, fd, &events);
}

struct admin *
admin_start(const struct admin_options *o)
{
    struct admin *a = gs_zalloc(sizeof(*a));

    a->node = o->node;
    a->routes = o->routes;
    a->loop = o->loop;
    gs_list_init(&a->conns);
    gs_list_init(&a->streams);
    gs_list_init(&a->viewers.waiting);
    a->peer_listener = (struct admin_listener){ .handler = { begin, NULL, NULL },
                                                .admin = a,
                                                .kind = LISTENER_PEERS };
    a->peers = (struct admin_peers){
        .handler = &a->peer_listener.handler, .loop = a->loop, .ended = on_peer_ended, .arg = a
    };
    admin_peers_init(&a->peers);
    gs_defer_init(&a->finish, finish);
    gs_timer_init(&a->cut, on_cut);
    listener_open(a, &a->unix_listener, o->unix_fd, LISTENER_UNIX, o->pool);
    listener_open(a, &a->tcp_listener, o->tcp_fd, LISTENER_TCP, o->pool);
    if (o->viewer_fd >= 0)
        listener_open(a, &a->viewer_listener, o->viewer_fd, LISTENER_VIEWERS, o->pool);
    return a;
}

static void
set_drain_idle(struct admin *a, uint64_t ms)
{
    a->unix_listener.opts.drain_idle_ms = ms;
    a->viewer_listener.opts.drain_idle_ms = ms;
    a->tcp_listener.opts.drain_idle_ms = ms;
}

void
admin_pause(struct admin *a, void (*quiet)(void *arg), void *arg)
{
    gs_listener_pause(a->unix_listener.socket);
    if (a->viewer_listener.socket)
        gs_listener_pause(a->viewer_listener.socket);
    set_drain_idle(a, DRAIN_IDLE_MS);
    GS_LIST_EACH_SAFE(n, &a->conns) {
        if (conn_of_link(n)->handler == &a->unix_listener.handler)
            conn_drain(n);
    }
    a->quiet = quiet;
    a->quiet_arg = arg;
    check_quiet(a);
}

void
admin_resume(struct admin *a)
{
    a->quiet = NULL;
    gs_listener_resume(a->unix_listener.socket);
    if (a->viewer_listener.socket)
        gs_listener_resume(a->viewer_listener.socket);
    set_drain_idle(a, 0);
}

void
admin_release(struct admin *a)
{
    a->quiet = NULL;
    gs_listener_close(a->unix_listener.socket);
    gs_listener_close(a->tcp_listener.socket);
    gs_listener_close(a->viewer_listener.socket);
    a->unix_listener.socket = a->tcp_listener.socket = a->viewer_listener.socket = NULL;
    GS_LIST_EACH_ENTRY_SAFE(struct admin_stream, s, &a->streams, link)
        s->stop(s);
    GS_LIST_EACH_SAFE(n, &a->conns)
        conn_drain(n);
}

void
admin_close(struct admin *a, void (*closed)(void *arg), void *arg)
{
    a->closed = closed;
    a->closed_arg = arg;
    admin_release(a);
    admin_peers_abort(&a->peers);
    gs_loop_arm(a->loop, &a->cut, CLOSE_MS);
    gs_loop_defer(a->loop, &a->finish);
}
