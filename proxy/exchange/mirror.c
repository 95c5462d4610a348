/* mirror.c - sends copies of a request to other destinations, and discards their responses. Each
 * copy is an exchange of its own, whose client is a struct mirror.
 *
 *     client ─▶ exchange ─▶ destination
 *                  └─▶ mirror: backlog ─▶ exchange ─▶ mirror's destination
 *
 * The original request never waits for a copy. A copy that falls too far behind is dropped. */
#include "proxy/exchange/mirror.h"

#include <gossamer/base/alloc.h>

#include "proxy/agents/agents.h"
#include "proxy/exchange/child.h"
#include "proxy/exchange/request.h"
#include "proxy/route/rule.h"
#include "proxy/route/secrets.h"

struct mirror {
    struct side response;
    struct side *request; /* receives the request, in the copy's exchange */
    struct worker *worker;
    struct gs_list link;     /* in worker.exchanges.mirrors, until the mirror is closed */
    struct exchange *source; /* the original exchange; NULL once its request is complete */
    struct mirror *next;     /* the next mirror of the same original exchange */
    struct gs_blocks backlog;
    size_t backlog_max;
    struct head trailers; /* in `arena`; without fields if there are no trailers */
    struct gs_arena arena;
    struct gs_timer timer;
    struct gs_defer later; /* runs send_backlog(), and in the end do_free() */
    bool request_ended, response_ended;
};

static struct mirror *
of_response(struct side *s)
{
    return GS_CONTAINER(s, struct mirror, response);
}

/* ---- the end ---- */

static void
detach(struct mirror *m)
{
    struct mirror **at;

    if (!m->source)
        return;
    for (at = &m->source->mirrors; *at != m;)
        at = &(*at)->next;
    *at = m->next;
    m->source = NULL;
}

static void
do_free(struct gs_defer *d)
{
    struct mirror *m = GS_CONTAINER(d, struct mirror, later);

    gs_blocks_clear(&m->backlog, &m->worker->loop->blocks);
    gs_arena_fini(&m->arena);
    gs_free(m);
}

static void
close_if_done(struct mirror *m)
{
    struct worker *w = m->worker;

    if (!m->request_ended || !m->response_ended || !gs_list_linked(&m->link))
        return;
    detach(m);
    gs_list_remove(&m->link);
    GS_ASSERT(w->exchanges.mirror_backlog_bytes >= m->backlog.bytes);
    w->exchanges.mirror_backlog_bytes -= m->backlog.bytes;
    counter_sub(&w->counters.mirrors_open, 1);
    gs_loop_disarm(w->loop, &m->timer);
    gs_defer_cancel(&m->later);
    gs_loop_free_later(w->loop, &m->later, do_free);
}

static void
drop(struct mirror *m, enum reason why)
{
    counter_add(&m->worker->counters.mirrors_dropped, 1);
    m->request_ended = m->response_ended = true;
    close_if_done(m);
    side_reset(m->request, why);
}

static void
on_timer(struct gs_timer *t)
{
    drop(GS_CONTAINER(t, struct mirror, timer), REASON_RESPONSE_TIMEOUT);
}

void
mirror_cancel(struct exchange *x)
{
    while (x->mirrors)
        drop(x->mirrors, REASON_CLIENT_LEFT);
}

void
mirror_drop_all(struct worker *w, enum reason why)
{
    while (!gs_list_empty(&w->exchanges.mirrors))
        drop(GS_LIST_ENTRY(w->exchanges.mirrors.next, struct mirror, link), why);
}

/* ---- the request ---- */

static void
send_backlog(struct gs_defer *d)
{
    struct mirror *m = GS_CONTAINER(d, struct mirror, later);
    struct iovec piece;
    size_t len;

    while (!m->request_ended && gs_blocks_iov(&m->backlog, &piece, 1) > 0 &&
           (len = side_room(m->request)) > 0) {
        len = len < piece.iov_len ? len : piece.iov_len;
        side_data(m->request, gs_slice(piece.iov_base, len));
        /* side_data() may have closed the mirror. In that case, closing has already subtracted the
         * whole backlog from mirror_backlog_bytes. */
        if (!gs_list_linked(&m->link))
            return;
        gs_blocks_consume(&m->backlog, &m->worker->loop->blocks, len);
        m->worker->exchanges.mirror_backlog_bytes -= len;
    }
    if (m->backlog.bytes > 0 || m->request_ended || m->source)
        return;
    m->request_ended = true;
    if (m->trailers.count > 0)
        side_trailers(m->request, &m->trailers);
    side_end(m->request);
    close_if_done(m);
}

static bool
has_room_for_bytes(const struct worker *w, size_t bytes)
{
    return w->loop->blocks.pressure == GS_PRESSURE_NONE &&
           w->exchanges.mirror_backlog_bytes + bytes <= MIRRORS_BACKLOG_BYTES;
}

void
mirror_data(struct exchange *x, struct gs_slice bytes)
{
    struct worker *w = x->worker;

    /* drop() frees a mirror only at the end of the turn, so m->next stays valid. */
    for (struct mirror *m = x->mirrors; m; m = m->next) {
        if (!has_room_for_bytes(w, bytes.len) || m->backlog.bytes + bytes.len > m->backlog_max) {
            drop(m, REASON_LIMIT);
            continue;
        }
        w->exchanges.mirror_backlog_bytes += bytes.len;
        gs_blocks_put(&m->backlog, &w->loop->blocks, bytes.ptr, bytes.len);
        gs_loop_defer(w->loop, &m->later);
    }
}

void
mirror_end(struct exchange *x)
{
    struct mirror *m;

    while ((m = x->mirrors)) {
        detach(m);
        if (x->body.trailers) {
            m->trailers = *x->body.trailers;
            head_keep(&m->trailers, &m->arena);
        }
        gs_loop_defer(x->worker->loop, &m->later);
    }
}

/* ---- the response ---- */

static void
response_head(struct side *to GS_UNUSED, struct head *h GS_UNUSED)
{
}

static void
response_end(struct side *to)
{
    of_response(to)->response_ended = true;
    close_if_done(of_response(to));
}

/* A reset with REASON_NONE does not end the response. It only means that the copy's exchange wants
 * no more of the request. */
static void
response_reset(struct side *to, enum reason why)
{
    struct mirror *m = of_response(to);

    m->request_ended = true;
    m->response_ended = m->response_ended || why != REASON_NONE;
    close_if_done(m);
}

static void
response_resume(struct side *to)
{
    struct mirror *m = of_response(to);

    if (!m->request_ended)
        gs_loop_defer(m->worker->loop, &m->later);
}

static const struct side_ops response_ops = {
    .head = response_head,
    .data = side_ignore_data,
    .end = response_end,
    .reset = response_reset,
    .room = side_always_room,
    .resume = response_resume,
};

/* ---- the start ---- */

static void
start_copy(struct exchange *x, const struct child_destination *to)
{
    struct mirror *m = gs_zalloc(sizeof(*m));
    uint64_t timeout_ms = x->route.rule->timeout_ms;
    struct worker *w = x->worker;
    struct head h;

    m->response.ops = &response_ops;
    m->worker = w;
    m->source = x;
    m->next = x->mirrors;
    x->mirrors = m;
    gs_list_push_back(&w->exchanges.mirrors, &m->link);
    /* What an earlier step has held arrives at once, so the mirror cannot be blamed for it. */
    m->backlog_max = MIRROR_BACKLOG_BYTES + x->body.kept.len;
    gs_blocks_init(&m->backlog);
    gs_arena_init(&m->arena, NULL, 0, 1024);
    gs_defer_init(&m->later, send_backlog);
    gs_timer_init(&m->timer, on_timer);
    gs_loop_arm(w->loop, &m->timer, timeout_ms > 0 ? timeout_ms : MIRROR_TIMEOUT_MS);
    counter_add(&w->counters.mirrors_total, 1);
    counter_add(&w->counters.mirrors_open, 1);
    h = to->foreign ? request_without_secrets(x, &m->arena) : x->head;
    m->request = child_begin(x, CHILD_MIRROR, to, &h, &m->response);
}

/* Finds the mirror's subset in the newest snapshot. If the request was held for a while, for
 * example for its body, the ids in the rule may be those of an older snapshot. So the names are
 * compared. Returns false if the copy cannot be sent. */
static bool
find_destination(const struct exchange *x, const struct route_mirror *to,
                 struct child_destination *out)
{
    const struct service *then = snapshot_service(x->first_root ?: x->root, to->service);
    const struct service *now = snapshot_service(x->worker->root, to->service);
    uint32_t subset;

    /* A reload may have turned the service into a provider while the request waited. It has the
     * same name then, but the caller's credentials are not meant for it. */
    if (!then || !now || to->subset >= then->subset_count || !same_service(now, then) ||
        now->kind != then->kind)
        return false;
    subset = service_subset(now, then->subsets[to->subset].name);
    if (subset >= now->subset_count ||
        (x->route.has_node_key && !same_service(now, x->route.service)))
        return false;
    *out = (struct child_destination){ .service = now, .subset = &now->subsets[subset] };
    out->foreign = !secrets_may_copy(x->route.service, x->asked->authority, now);
    return true;
}

static bool
has_room_for_copy(const struct exchange *x)
{
    const struct worker *w = x->worker;

    return !w->draining && has_room_for_bytes(w, x->body.kept.len) &&
           atomic_load_explicit(&w->counters.mirrors_open, memory_order_relaxed) < MIRRORS_MAX;
}

void
mirror_start(struct exchange *x)
{
    const struct route_actions *a = x->route.rule->actions;
    struct worker *w = x->worker;
    struct child_destination to;

    /* A copy is never copied again. It meets a rule if its destination has a target that is a
     * service of the mesh, and that may be the very rule that has made it. */
    if (x->head.upgrade.len > 0 || x->route.is_mirror)
        return;
    for (uint32_t i = 0; i < a->mirror_count; i++) {
        if (!rule_is_hit(&w->loop->rng, a->mirrors[i].share))
            continue;
        if (has_room_for_copy(x) && find_destination(x, &a->mirrors[i], &to) &&
            agents_charge_copy(x, to.service, &to.charge))
            start_copy(x, &to);
        else
            counter_add(&w->counters.mirrors_dropped, 1);
    }
    if (x->body.kept.len > 0) /* a part of the body has arrived while an earlier step waited */
        mirror_data(x, gs_buf_slice(&x->body.kept));
    if (x->request_ended)
        mirror_end(x);
}
