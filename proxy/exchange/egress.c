/* egress.c - requests and tunnels of applications on this host to destinations outside the mesh.
 *
 *   egress_begin ─▶ look up the name ─▶ connect ─▶ send the request ─▶ forward the response
 *                         │               │ ▲ next address │
 *                         ▼               ▼ │              ▼
 *                       an error response from the proxy
 *
 * Each request has its own connection, and is sent once. For clients on other hosts, the node is
 * never a proxy to the outside. */
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/resolve.h>

#include "proxy/authz/enforce.h"
#include "proxy/telemetry/access.h"
#include "proxy/upstream/pool.h"
#include "proxy/state/local.h"

struct egress {
    struct side request;     /* receives the request, from the client's connection */
    struct side response;    /* receives the response, from the other connection */
    struct side *downstream; /* the response is sent there */
    struct side *upstream;   /* the request is sent there; NULL: there is no connection */
    struct client_owner owner;
    struct client_conn *connecting; /* or NULL */
    struct worker *worker;
    struct gs_resolve name;
    struct gs_timer timer; /* until the response headers */
    struct gs_defer deferred_free;
    struct gs_arena arena;
    struct head head;
    struct head *trailers; /* of the request; NULL: none */
    struct gs_buf body;    /* what arrives before there is a connection */
    uint32_t charged;      /* to the budget */
    uint32_t next;         /* address to try */
    enum reason failure;   /* of the last address */
    struct access_entry log;
    char id[REQUEST_ID_BYTES]; /* if the client sent none; not passed on */
    bool resolving;
    bool responding; /* the final response headers were sent to the client */
    bool request_ended, response_ended;
    bool done;
};

static void
do_free(struct gs_defer *d)
{
    struct egress *e = GS_CONTAINER(d, struct egress, deferred_free);

    gs_block_pool_charge(&e->worker->loop->blocks, &e->charged, 0);
    gs_arena_fini(&e->arena);
    gs_buf_fini(&e->body);
    gs_free(e);
}

static void
log_request(struct egress *e)
{
    struct access_target to = { .addr = e->name.addrs[e->next > 0 ? e->next - 1 : 0] };
    struct access_entry entry = e->log;

    entry.attempts = e->next > 0;
    entry.to = e->next > 0 ? &to : NULL;
    access_log_put(e->worker->access, &entry);
}

static void
check_done(struct egress *e)
{
    struct worker *w = e->worker;

    if (e->done || e->resolving || !e->request_ended || !e->response_ended)
        return;
    e->done = true;
    log_request(e);
    gs_loop_disarm(w->loop, &e->timer);
    counter_sub(&w->counters.egress_open, 1);
    GS_ASSERT(w->egress_count > 0);
    w->egress_count--;
    gs_loop_free_later(w->loop, &e->deferred_free, do_free);
    worker_part_closed(w);
}

static void
cancel(struct egress *e, enum reason why)
{
    struct side *upstream = e->upstream;

    gs_loop_disarm(e->worker->loop, &e->timer);
    if (e->connecting)
        client_close(e->connecting);
    e->connecting = NULL;
    e->upstream = NULL;
    if (upstream)
        side_reset(upstream, why);
}

/* No response can be sent any more. */
static void
abandon(struct egress *e, enum reason why)
{
    if (!e->response_ended)
        e->log.reason = why;
    cancel(e, why);
    e->responding = e->request_ended = e->response_ended = true;
    check_done(e);
}

static void
charge(struct egress *e)
{
    gs_block_pool_charge(&e->worker->loop->blocks, &e->charged, e->arena.total + e->body.cap);
}

static void
fail(struct egress *e, enum reason r)
{
    char details[HOST_BYTES_MAX + 200];

    GS_ASSERT(!e->responding);
    cancel(e, r);
    e->responding = true;
    if (!e->request_ended && e->head.framing != FRAMING_NONE) {
        e->request_ended = true;
        side_reset(e->downstream, REASON_NONE); /* discard the rest of the request */
    }
    counter_add(&e->worker->counters.refused[r], 1);
    (void)snprintf(details, sizeof(details),
                   r == REASON_NO_ROUTE || r == REASON_DNS
                       ? "%s: no service or host %s on port %u"
                       : "%s, host %s port %u, outside the mesh",
                   reason_info(r)->text, e->name.host, e->name.port);
    e->log.details = e->worker->failure
                         ? gs_arena_printf(&e->arena, "%s: %.160s", details, e->worker->failure)
                         : gs_arena_strdup(&e->arena, gs_slice_str(details));
    e->log.reason = r;
    e->log.status = reason_info(r)->status;
    local_reply_send(e->downstream, &(struct local_reply){ .reason = r,
                                                           .details = e->log.details,
                                                           .id = e->log.id,
                                                           .via = "gossamer",
                                                           .to_head = e->head.is_head });
    e->response_ended = true;
    check_done(e);
}

/* ---- the request, from the client's connection ---- */

static struct egress *
of_request(struct side *s)
{
    return GS_CONTAINER(s, struct egress, request);
}

static void
request_data(struct side *to, struct gs_slice bytes)
{
    struct egress *e = of_request(to);

    e->log.received += bytes.len;
    if (e->upstream)
        side_data(e->upstream, bytes);
    else if (!e->responding)
        GS_ASSERT(gs_buf_put_slice(&e->body, bytes) == GS_E_OK);
    charge(e);
}

static void
request_trailers(struct side *to, struct head *t)
{
    struct egress *e = of_request(to);

    if (e->upstream) {
        side_trailers(e->upstream, t);
        return;
    }
    e->trailers = gs_arena_alloc(&e->arena, sizeof(*t));
    *e->trailers = *t;
    head_keep(e->trailers, &e->arena);
    charge(e);
}

static void
request_end(struct side *to)
{
    struct egress *e = of_request(to);
    struct side *upstream = e->upstream;

    e->request_ended = true;
    if (e->response_ended)
        e->upstream = NULL;
    if (upstream)
        side_end(upstream);
    check_done(e);
}

static void
request_reset(struct side *to, enum reason why)
{
    struct egress *e = of_request(to);

    if (e->done)
        return;
    e->request_ended = true;
    if (e->responding || reason_info(why)->status == 0)
        abandon(e, why);
    else
        fail(e, why);
}

static size_t
request_room(struct side *to)
{
    struct egress *e = of_request(to);

    if (e->upstream)
        return side_room(e->upstream);
    return !e->responding && e->body.len < STREAM_HIGH_BYTES ? STREAM_HIGH_BYTES : 0;
}

static void
request_resume(struct side *to)
{
    struct egress *e = of_request(to);

    if (e->upstream)
        side_resume(e->upstream);
}

static size_t
request_held(struct side *to)
{
    struct egress *e = GS_CONTAINER(to, struct egress, request);

    return e->charged + side_held(e->upstream);
}

static const struct side_ops request_ops = {
    .data = request_data,
    .trailers = request_trailers,
    .end = request_end,
    .reset = request_reset,
    .room = request_room,
    .resume = request_resume,
    .held = request_held,
};

/* ---- the response, from the other connection ---- */

static struct egress *
of_response(struct side *s)
{
    return GS_CONTAINER(s, struct egress, response);
}

static void
response_head(struct side *to, struct head *h)
{
    struct egress *e = of_response(to);

    if (!head_is_interim(h)) {
        gs_loop_disarm(e->worker->loop, &e->timer);
        e->responding = true;
        e->log.status = h->status;
        e->log.responded_ns = e->worker->loop->now_ns;
        if (h->tunnel == TUNNEL_BYTES)
            e->request_ended = false; /* it continues, as bytes */
        h->close_after = !e->request_ended && !h->keep_alive;
    }
    side_head(e->downstream, h);
}

static void
response_data(struct side *to, struct gs_slice bytes)
{
    of_response(to)->log.sent += bytes.len;
    side_data(of_response(to)->downstream, bytes);
}

static void
response_trailers(struct side *to, struct head *t)
{
    side_trailers(of_response(to)->downstream, t);
}

static void
response_end(struct side *to)
{
    struct egress *e = of_response(to);

    e->response_ended = true;
    if (e->request_ended)
        e->upstream = NULL;
    side_end(e->downstream);
    check_done(e);
}

static void
response_reset(struct side *to, enum reason why)
{
    struct egress *e = of_response(to);

    e->upstream = NULL;
    if (!e->responding) {
        fail(e, why);
        return;
    }
    side_reset(e->downstream, e->response_ended ? REASON_NONE : REASON_UPSTREAM_CUT);
    abandon(e, why);
}

static size_t
response_room(struct side *to)
{
    return side_room(of_response(to)->downstream);
}

static void
response_resume(struct side *to)
{
    struct egress *e = of_response(to);

    if (!e->request_ended)
        side_resume(e->downstream);
}

static const struct side_ops response_ops = {
    .head = response_head,
    .data = response_data,
    .trailers = response_trailers,
    .end = response_end,
    .reset = response_reset,
    .room = response_room,
    .resume = response_resume,
};

/* ---- the other connection ---- */

static void
connect_next(struct egress *e)
{
    while (e->next < e->name.count) {
        e->connecting = client_connect_to(e->worker->pool, &e->name.addrs[e->next++], &e->owner);
        if (e->connecting)
            return;
        e->failure = REASON_LIMIT;
    }
    fail(e, e->failure);
}

static void
on_failed(struct client_owner *o, enum reason why)
{
    struct egress *e = GS_CONTAINER(o, struct egress, owner);

    e->connecting = NULL;
    e->failure = why;
    connect_next(e);
}

static void
send_request(struct egress *e, struct client_conn *c)
{
    uint64_t response_ms = e->worker->root->settings.response_ms;
    struct side *up = e->upstream = client_send(c, &e->head, GS_SLICE_NONE, &e->response);

    if (response_ms > 0)
        gs_loop_arm(e->worker->loop, &e->timer, response_ms);
    if (e->body.len > 0)
        side_data(up, gs_buf_slice(&e->body));
    gs_buf_fini(&e->body);
    charge(e);
    if (e->trailers)
        side_trailers(up, e->trailers);
    if (e->request_ended)
        side_end(up);
    else
        side_resume(e->downstream);
}

static void
open_tunnel(struct egress *e, struct client_conn *c)
{
    struct head ok = { .status = 200,
                       .phrase = GS_SLICE("Connection established"),
                       .tunnel = TUNNEL_BYTES };

    e->upstream = client_tunnel(c, &e->response);
    response_head(&e->response, &ok);
}

/* Is this the port on which applications or nodes connect to this node? */
static bool
is_own_port(const struct worker *w, uint16_t port)
{
    for (uint32_t i = 0; i < w->opts->caller_count; i++) {
        if (port == w->proxy->outbound[i].port)
            return true;
    }
    return port == w->proxy->inbound.port;
}

static void
on_connected(struct client_owner *o, struct client_conn *c)
{
    struct egress *e = GS_CONTAINER(o, struct egress, owner);

    if (is_own_port(e->worker, e->name.port) && client_peer_is_here(c)) {
        fail(e, REASON_LOOP);
        return;
    }
    if (enforce_is_bypass(e->worker, c, e->name.port)) {
        struct worker *w = e->worker;

        w->failure = "this is a protected instance: call it by the name of its service";
        fail(e, REASON_DENIED);
        w->failure = NULL;
        return;
    }
    e->connecting = NULL;
    if (e->head.is_connect)
        open_tunnel(e, c);
    else
        send_request(e, c);
}

static void
on_resolved(struct gs_resolve *r)
{
    struct egress *e = GS_CONTAINER(r, struct egress, name);

    e->resolving = false;
    if (e->responding) /* the client has left */
        check_done(e);
    else if (r->result == GS_RESOLVED)
        connect_next(e);
    else
        fail(e, r->result == GS_RESOLVE_UNKNOWN ? REASON_NO_ROUTE : REASON_DNS);
}

static void
on_timer(struct gs_timer *t)
{
    fail(GS_CONTAINER(t, struct egress, timer), REASON_RESPONSE_TIMEOUT);
}

/* ---- begin ---- */

static struct egress *
egress_new(struct worker *w, struct side *downstream, const struct head *h)
{
    struct egress *e = gs_zalloc(sizeof(*e));

    e->request.ops = &request_ops;
    e->response.ops = &response_ops;
    e->downstream = downstream;
    e->worker = w;
    e->owner = (struct client_owner){ on_connected, on_failed };
    e->name.done = on_resolved;
    gs_timer_init(&e->timer, on_timer);
    gs_list_init(&e->deferred_free.link);
    gs_arena_init(&e->arena, NULL, 0, 1024);
    gs_buf_init(&e->body, STREAM_HIGH_BYTES + LOOP_SCRATCH_BYTES);
    e->head = *h;
    head_keep(&e->head, &e->arena);
    charge(e);
    w->egress_count++;
    counter_add(&w->counters.egress_total, 1);
    counter_add(&w->counters.egress_open, 1);
    return e;
}

/* The address, if the host is one; else look up the name. */
static void
find_addresses(struct egress *e)
{
    struct gs_resolve *r = &e->name;
    char text[HOST_BYTES_MAX + 8];
    size_t len;
    struct gs_why why;

    if (!head_split_authority(e->head.authority, r->host, &len, &r->port))
        GS_UNREACHABLE("the head was checked");
    (void)snprintf(text, sizeof(text), "%s:%u", r->host, r->port);
    if (gs_addr_parse(&r->addrs[0], gs_slice_str(text), &why) == GS_E_OK) {
        r->count = 1;
        connect_next(e);
        return;
    }
    e->resolving = true;
    gs_resolve_start(e->worker->loop, r);
}

static bool
ends_with(struct gs_slice host, const char *suffix)
{
    struct gs_slice end = gs_slice_str(suffix);

    return host.len > end.len && gs_slice_eq(gs_slice_from(host, host.len - end.len), end);
}

bool
egress_is_wanted(const struct head *h)
{
    char text[HOST_BYTES_MAX + 1];
    struct gs_slice host = { text, 0 };
    uint16_t port;

    if (!h->is_connect && h->target.ptr[0] == '/')
        return false; /* it is for this server */
    return head_split_authority(h->authority, text, &host.len, &port) &&
           !ends_with(host, ".mesh") && !ends_with(host, ".svc") &&
           !ends_with(host, ".svc.cluster.local");
}

struct side *
egress_begin(struct worker *w, uint32_t caller, struct side *downstream, struct head *h,
             const char *why)
{
    const struct exchange_route nowhere = { .caller = caller, .stat = NO_ID };
    const struct field *id;
    bool here = conn_is_local(side_conn(downstream));
    char details[256];
    struct egress *e;

    if (w->root->settings.egress_denied || !here) {
        (void)snprintf(details, sizeof(details), "%s, and %s", why,
                       here ? "the configuration has egress: deny"
                            : "only clients on this host may leave the mesh through this node");
        return exchange_refuse(w, downstream, h, &nowhere, REASON_EGRESS, details);
    }
    e = egress_new(w, downstream, h);
    id = head_find(&e->head, GS_SLICE("x-request-id"));
    local_reply_make_id(&w->loop->rng, e->id);
    e->log = (struct access_entry){ .started_ns = w->loop->now_ns,
                                    .head = &e->head,
                                    .id = id ? id->value : gs_slice(e->id, sizeof(e->id)),
                                    .caller = proxy_caller(w->proxy, caller)->name,
                                    .direction = "egress" };
    find_addresses(e);
    return &e->request;
}
