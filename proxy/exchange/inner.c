/* inner.c - joins two exchanges, as a connection would. The outer exchange is the caller's, and the
 * inner one carries its attempt to a service of the mesh. Start reading at pump().
 *
 * An exchange does not expect an event from a side while it is calling that side. So whatever the
 * outer exchange sends is only stored, and pump() passes it on later in the same turn of the loop.
 * The response can then be passed back at once, because the outer exchange is never on the
 * stack. */
#include "proxy/exchange/inner.h"

#include <gossamer/base/alloc.h>

#include "proxy/exchange/child.h"

struct inner {
    struct side request;  /* receives the request, from the outer exchange */
    struct side response; /* receives the response, from the inner one */
    struct worker *worker;
    struct exchange *outer;           /* NULL once the outer exchange wants no more events */
    struct side *to_outer, *to_inner; /* to_inner is NULL until the inner exchange has begun */
    struct head head, trailers;       /* in `arena`; `trailers` has no fields if there are none */
    struct child_destination to;
    struct gs_buf backlog;
    uint32_t charged; /* bytes of `backlog` that are charged to the memory limit */
    struct gs_arena arena;
    struct gs_defer later; /* runs pump(), and in the end do_free() */
    bool has_ended;        /* the outer exchange has sent all of the request */
    /* is_full means that the outer exchange waits for room in `backlog`. wants_resume means that
     * the outer exchange has room for more of the response again. */
    bool is_full, wants_resume;
    bool has_responded, is_cancelled;
    /* Whether the request and the response are over for the inner exchange. */
    bool request_over, response_over;
    bool is_closed;
};

static struct inner *
of_request(struct side *s)
{
    return GS_CONTAINER(s, struct inner, request);
}

static struct inner *
of_response(struct side *s)
{
    return GS_CONTAINER(s, struct inner, response);
}

static void
pump_later(struct inner *in)
{
    if (in->has_ended && in->response_over)
        in->outer = NULL;
    if (!in->is_closed)
        gs_loop_defer(in->worker->loop, &in->later);
}

/* ---- the request ---- */

static void
request_data(struct side *to, struct gs_slice bytes)
{
    struct inner *in = of_request(to);
    struct gs_block_pool *pool = &in->worker->loop->blocks;

    if (!in->request_over)
        (void)GS_HOLDS(gs_block_pool_append(pool, &in->backlog, bytes) == GS_E_OK);
    gs_block_pool_charge(pool, &in->charged, in->backlog.cap);
    pump_later(in);
}

static void
request_trailers(struct side *to, struct head *t)
{
    of_request(to)->trailers = *t;
    head_keep(&of_request(to)->trailers, &of_request(to)->arena);
}

static void
request_end(struct side *to)
{
    of_request(to)->has_ended = true;
    pump_later(of_request(to));
}

static void
request_reset(struct side *to, enum reason why GS_UNUSED)
{
    of_request(to)->outer = NULL;
    of_request(to)->is_cancelled = true;
    pump_later(of_request(to));
}

static size_t
request_room(struct side *to)
{
    struct inner *in = of_request(to);

    in->is_full |= in->backlog.len >= LOOP_SCRATCH_BYTES;
    return in->backlog.len < LOOP_SCRATCH_BYTES ? LOOP_SCRATCH_BYTES - in->backlog.len : 0;
}

static void
request_resume(struct side *to)
{
    of_request(to)->wants_resume = true;
    pump_later(of_request(to));
}

static size_t
request_held(struct side *to)
{
    struct inner *in = of_request(to);

    return in->charged + (in->response_over ? 0 : side_held(in->to_inner));
}

static bool
has_responded(struct side *request)
{
    return of_request(request)->has_responded;
}

const struct upstream_protocol inner_protocol = { .has_responded = has_responded };

/* ---- the response ---- */

/* Without to_inner, the inner exchange responds while it begins, so it has sent nothing. */
static bool
is_unprocessed(const struct inner *in)
{
    const struct exchange *x =
        in->to_inner ? GS_CONTAINER(in->to_inner, struct exchange, request) : NULL;

    return !x || x->retries.attempts == 0 || x->retries.ended_unprocessed;
}

static void
response_head(struct side *to, struct head *h)
{
    struct inner *in = of_response(to);

    in->has_responded = true;
    if (in->outer)
        in->outer->attempt.is_unprocessed = is_unprocessed(in);
    if (h->tunnel == TUNNEL_BYTES) /* after an upgrade, the request continues as bytes */
        in->has_ended = in->request_over = false;
    if (in->outer)
        side_head(in->to_outer, h);
}

static void
response_data(struct side *to, struct gs_slice bytes)
{
    if (of_response(to)->outer)
        side_data(of_response(to)->to_outer, bytes);
}

static void
response_trailers(struct side *to, struct head *t)
{
    if (of_response(to)->outer)
        side_trailers(of_response(to)->to_outer, t);
}

static void
response_end(struct side *to)
{
    struct inner *in = of_response(to);

    in->response_over = true;
    if (in->outer)
        side_end(in->to_outer);
    pump_later(in);
}

/* A reset with REASON_NONE does not end the response. It only means that the inner exchange wants
 * no more of the request, so the rest of the request is discarded here. */
static void
response_reset(struct side *to, enum reason why)
{
    struct inner *in = of_response(to);

    in->request_over = true;
    in->response_over |= why != REASON_NONE;
    if (why != REASON_NONE && in->outer) {
        in->outer = NULL;
        side_reset(in->to_outer, REASON_UPSTREAM_RESET);
    }
    pump_later(in);
}

static size_t
response_room(struct side *to)
{
    return of_response(to)->outer ? side_room(of_response(to)->to_outer) : LOOP_SCRATCH_BYTES;
}

static void
response_resume(struct side *to)
{
    pump_later(of_response(to));
}

static struct conn *
response_conn(struct side *to)
{
    return of_response(to)->outer ? side_conn(of_response(to)->outer->downstream) : NULL;
}

/* ---- passing the request on ---- */

/* Passes the buffered part of the request's body to the inner exchange, as far as that has room. A
 * server may go on reading the request after it has responded, so bytes may be left when the outer
 * exchange is done. No timeout would then end a wait for room, so those bytes are sent at once. */
static void
send_request(struct inner *in)
{
    size_t sent = 0, len;

    while (!in->is_cancelled && !in->request_over && sent < in->backlog.len &&
           (len = in->outer ? side_room(in->to_inner) : in->backlog.len) > 0) {
        len = len < in->backlog.len - sent ? len : in->backlog.len - sent;
        side_data(in->to_inner, gs_slice(in->backlog.ptr + sent, len));
        sent += len;
    }
    if (sent < in->backlog.len && !in->request_over) {
        gs_buf_consume(&in->backlog, sent);
        return;
    }
    gs_buf_fini(&in->backlog);
    gs_block_pool_charge(&in->worker->loop->blocks, &in->charged, 0);
    if (in->has_ended && !in->request_over && !in->is_cancelled) {
        in->request_over = true;
        if (in->trailers.count > 0)
            side_trailers(in->to_inner, &in->trailers);
        side_end(in->to_inner);
    } else if (in->is_full && in->outer) {
        in->is_full = false;
        side_resume(in->to_outer);
    }
}

static void
do_free(struct gs_defer *d)
{
    struct inner *in = GS_CONTAINER(d, struct inner, later);

    gs_buf_fini(&in->backlog);
    gs_block_pool_charge(&in->worker->loop->blocks, &in->charged, 0);
    gs_arena_fini(&in->arena);
    gs_free(in);
}

/* Passes on what the outer exchange has sent. Each step may end either exchange, so the next step
 * checks again. */
static void
pump(struct gs_defer *d)
{
    struct inner *in = GS_CONTAINER(d, struct inner, later);

    if (in->outer && !in->to_inner)
        in->to_inner = child_begin(in->outer, CHILD_INNER, &in->to, &in->head, &in->response);
    if (in->outer && in->wants_resume && !in->response_over) {
        in->wants_resume = false;
        side_resume(in->to_inner);
    }
    if (in->to_inner)
        send_request(in);
    if (in->outer && in->request_over && in->response_over) {
        /* The inner exchange is done, so the outer one must stop sending the request. */
        in->outer = NULL;
        side_reset(in->to_outer, REASON_NONE);
    }
    if (in->outer)
        return;
    in->is_closed = true;
    if (in->to_inner && !(in->request_over && in->response_over))
        side_reset(in->to_inner, REASON_CLIENT_LEFT);
    gs_defer_cancel(d);
    gs_loop_free_later(in->worker->loop, d, do_free);
}

/* ---- the start ---- */

/* An inner exchange never starts another inner exchange. Otherwise a rule that leads back to the
 * targets would make a loop, and with several targets, each round of that loop would multiply the
 * requests. */
enum inner_target
inner_find(const struct exchange *x)
{
    const struct endpoint *e = x->attempt.endpoint;
    struct gs_slice host = e->origin->service, name = gs_slice_before(host, '.');
    struct gs_slice ns = gs_slice_before(gs_slice_from(host, name.len + 1), '.');

    if (inner_is_barred(x, e))
        return INNER_BARRED;
    if (x->route.from && !x->route.is_inner && snapshot_find_target(x->worker->root, e))
        return INNER_FOUND;
    return e->origin->host.len > name.len || snapshot_has_served(x->worker->root, host, ns)
               ? INNER_MISSING
               : INNER_NONE;
}

struct side *
inner_open(struct exchange *x, const struct head *h, struct side *response)
{
    static const struct side_ops request_ops = { .data = request_data,
                                                 .trailers = request_trailers,
                                                 .end = request_end,
                                                 .reset = request_reset,
                                                 .room = request_room,
                                                 .resume = request_resume,
                                                 .held = request_held };
    static const struct side_ops response_ops = { .head = response_head,
                                                  .data = response_data,
                                                  .trailers = response_trailers,
                                                  .end = response_end,
                                                  .reset = response_reset,
                                                  .room = response_room,
                                                  .resume = response_resume,
                                                  .conn = response_conn };
    struct inner *in = gs_alloc(sizeof(*in));

    *in = (struct inner){ .request.ops = &request_ops,
                          .response.ops = &response_ops,
                          .worker = x->worker,
                          .outer = x,
                          .to_outer = response };
    gs_arena_init(&in->arena, NULL, 0, 1024);
    gs_buf_init(&in->backlog, SIZE_MAX / 2); /* request_room() limits it */
    gs_defer_init(&in->later, pump);
    in->head = *h;
    head_keep(&in->head, &in->arena);
    in->to.host = gs_arena_copy(&in->arena, x->attempt.endpoint->origin->service);
    in->to.port = x->attempt.endpoint->addr.port;
    pump_later(in);
    return &in->request;
}
