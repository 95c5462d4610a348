/* pool.c - keeps the connections to each endpoint, and the requests that wait for one. For an
 * endpoint on another node, a "connection" is an HTTP/2 stream between the two nodes, and callers
 * do not share such streams.
 *
 *     pool_acquire ─▶ a connection that has a free stream and is not stale
 *                  └▶ else the request is queued, and a connect starts. The first waiter gets
 *                     whichever is ready first: the new connection, or one that is released.
 *
 * connectionPool of a DestinationRule limits what a subset has in use over all workers, so an idle
 * connection does not count. There are therefore two kinds of waiters. An *admitted* one is within
 * the limits, and only waits for a connect. A *pending* one has found maxConnections reached. It
 * waits in a line that all workers share, until somebody frees a place (fair.h).
 *
 * One timer closes all connections that were idle for too long. Connections to instances are closed
 * soon, before the instance would close them. Streams between nodes are kept longer. */
#include "proxy/upstream/pool.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/requests.h>

#include "proxy/upstream/fair.h"

/* Fewer connects may run at once for HTTP/2 than for HTTP/1. Each HTTP/2 connection takes much
 * memory, and the overload manager admits a request before that memory is allocated. */
#define HTTP2_CONNECTS_MAX (POOL_CONNECTS_MAX / 16)

enum pool_kind { POOL_INSTANCES, POOL_MESH, POOL_OWN_LIMIT, POOL_KINDS };

static const uint64_t idle_max_ms[] = { POOL_IDLE_MS, MUX_STREAM_IDLE_MS };

struct pool {
    struct worker *worker;
    struct gs_list by_age[POOL_KINDS]; /* idle connections, longest idle first */
    struct gs_timer sweep;
    uint32_t open;    /* connections in any state */
    uint32_t waiting; /* waiters in all queues */
    bool closing;
};

static struct tracker *
tracker_of(const struct pool *p, const struct pool_queue *q)
{
    GS_ASSERT(q->at->generation % 2 == 1); /* an odd generation means that the tracker is in use */
    return trackers_at(p->worker->root->trackers, q->at->tracker);
}

/* Returns the queue for this caller and dial key. Only streams through another node are kept apart
 * by caller. Clients can cause any number of dial keys, so an empty queue is reused for a new
 * key. */
static struct pool_queue *
queue_of(struct endpoint_state *at, uint32_t caller, uint64_t dial_key)
{
    struct pool_queue *empty = NULL;

    if (!at->remote)
        caller = 0;
    if (at->queue.caller == caller && dial_key == 0)
        return &at->queue;
    GS_LIST_EACH_ENTRY(struct pool_queue, q, &at->queue.more, more) {
        if (q->caller == caller && q->dial_key == dial_key)
            return q;
        if (q->caller == caller && q->open == 0 && q->waiting == 0)
            empty = q;
    }
    if (!empty) {
        empty = gs_zalloc(sizeof(*empty));
        pool_queue_init(empty, at, caller);
        gs_list_push_back(&at->queue.more, &empty->more);
    }
    if (empty->dial_key != dial_key) {
        empty->streams_each = 0;
        empty->last_connect_failed = false;
    }
    empty->dial_key = dial_key;
    return empty;
}

static uint64_t
key_of(const struct upstream_options *l)
{
    uint64_t key = (l->dial ? l->dial->key : 0) + l->tunnel_key + l->path_key + l->is_exclusive +
                   2u * l->is_upload + 4u * l->head_kib;

    return l->protocol->streams > 1 ? ~key : key;
}

static uint32_t
streams_of_new(const struct pool_queue *q, const struct upstream_options *l)
{
    return q->streams_each > 0 ? q->streams_each : l->protocol->streams;
}

/* How many waiters a new connection can serve at once. */
static uint32_t
waiters_of_new(const struct pool_queue *q, const struct upstream_options *l)
{
    uint32_t streams = streams_of_new(q, l);
    uint32_t requests = l->policy ? l->policy->requests_per_connection : 0;

    return requests > 0 && requests < streams ? requests : streams;
}

/* Returns true if no further connect should be started for this queue. That is so if the connects
 * in progress have reached their limit, or if they will provide enough streams for `waiting`
 * requests. */
static bool
connects_enough(const struct pool_queue *q, const struct upstream_options *l, uint32_t waiting)
{
    return q->connecting >= (l->protocol->streams > 1 ? HTTP2_CONNECTS_MAX : POOL_CONNECTS_MAX) ||
           q->connecting * waiters_of_new(q, l) >= waiting;
}

static struct pool_waiter *
first_waiter(const struct pool_queue *q)
{
    GS_ASSERT(q->waiting > 0);
    return GS_LIST_ENTRY(q->admitted > 0 ? q->waiters.next : q->pending.next, struct pool_waiter,
                         link);
}

static const struct upstream_options *
first_options(const struct pool_queue *q)
{
    return &first_waiter(q)->options;
}

static enum pool_kind
kind_of(const struct upstream *c)
{
    if (c->mesh)
        return POOL_MESH;
    return c->idle_ms > 0 ? POOL_OWN_LIMIT : POOL_INSTANCES;
}

static struct upstream *
of_age(struct gs_list *link)
{
    return GS_LIST_ENTRY(link, struct upstream, by_age);
}

static struct upstream *
first_available(const struct pool_queue *q)
{
    return GS_LIST_ENTRY(q->available.next, struct upstream, available);
}

/* Makes sure that the sweep runs when the oldest idle connection of this kind is due. All kinds
 * share the timer, so it may be armed already, but for a much later time. */
static void
sweep_arm(struct pool *p, enum pool_kind kind)
{
    uint64_t now_ms = p->worker->loop->now_ms, due_ms;

    if (kind == POOL_OWN_LIMIT || gs_list_empty(&p->by_age[kind]))
        return;
    due_ms = of_age(p->by_age[kind].next)->idle_since_ms + idle_max_ms[kind];
    if (!gs_timer_armed(&p->sweep) || due_ms + LOOP_TICK_MS < p->sweep.due_ms)
        gs_loop_arm(p->worker->loop, &p->sweep, due_ms > now_ms ? due_ms - now_ms : 1);
}

/* ---- which connections are available ---- */

static bool
is_available(const struct upstream *c)
{
    return !c->last && c->streams < c->streams_max && !upstream_is_closing(c);
}

static void
begin_idle(struct pool *p, struct upstream *c)
{
    gs_list_push_back(&p->by_age[kind_of(c)], &c->by_age);
    c->queue->idle_count++;
    counter_add(&p->worker->counters.upstream_idle, 1);
    if (c->idle_ms > 0)
        gs_loop_arm(p->worker->loop, &c->timer, c->idle_ms);
    sweep_arm(p, kind_of(c));
}

static void
end_idle(struct pool *p, struct upstream *c)
{
    GS_ASSERT(c->queue->idle_count > 0);
    gs_list_remove(&c->by_age);
    c->queue->idle_count--;
    counter_sub(&p->worker->counters.upstream_idle, 1);
    if (c->idle_ms > 0)
        gs_loop_disarm(p->worker->loop, &c->timer);
}

static void
release_connection(struct pool *p, struct subset_usage *usage)
{
    if (!usage)
        return;
    usage_release(&usage->connections);
    fair_serve_line(p->worker->proxy, usage);
}

/* Makes the connection count for `usage`, in which a place was taken for it, or for nothing if that
 * is NULL. It gives up the place that it had before. */
static void
set_usage(struct pool *p, struct upstream *c, struct subset_usage *usage)
{
    struct subset_usage *former = c->usage;

    c->usage = usage;
    release_connection(p, former);
}

/* This is the only function that adds a connection to the lists of available and idle ones, or
 * removes it from them. */
void
pool_update(struct pool *p, struct upstream *c)
{
    bool available = is_available(c), idle = available && c->streams == 0;

    gs_list_remove(&c->available);
    if (available)
        gs_list_push_front(&c->queue->available, &c->available);
    if (idle && !gs_list_linked(&c->by_age))
        begin_idle(p, c);
    else if (!idle && gs_list_linked(&c->by_age))
        end_idle(p, c);
    if (c->usage && (idle || upstream_is_closing(c)))
        set_usage(p, c, NULL);
}

void
pool_retire(struct pool *p, struct upstream *c)
{
    if (!c->last && c->streams > 0 && c->streams_max > 1) {
        c->is_retired = true;
        c->queue->retired++;
    }
    c->last = true;
    pool_update(p, c);
    if (c->streams == 0)
        upstream_close(c);
}

/* ---- idle connections ---- */

/* Does the connection hold the state of TLS or of HTTP/2? */
static bool
has_large_state(const struct upstream *c)
{
    return c->dial || c->protocol->streams > 1;
}

static void
sweep_kind(struct pool *p, int kind)
{
    uint64_t now = p->worker->loop->now_ms;

    while (!gs_list_empty(&p->by_age[kind])) {
        struct upstream *c = of_age(p->by_age[kind].next);

        if (!p->closing && kind != POOL_OWN_LIMIT && now - c->idle_since_ms < idle_max_ms[kind])
            break;
        upstream_close(c);
    }
}

static void
on_sweep(struct gs_timer *t)
{
    struct pool *p = GS_CONTAINER(t, struct pool, sweep);

    sweep_kind(p, POOL_INSTANCES);
    sweep_kind(p, POOL_MESH);
    GS_DEBUG_ASSERT((pool_check(p), true));
    sweep_arm(p, POOL_INSTANCES);
    sweep_arm(p, POOL_MESH);
}

void
pool_drop_stale_streams(struct pool *p)
{
    GS_LIST_EACH_ENTRY_SAFE(struct upstream, c, &p->by_age[POOL_MESH], by_age) {
        if (upstream_is_stale(c))
            upstream_close(c);
    }
}

void
pool_each_idle_stream(struct pool *p, void (*on_stream)(struct stream *s))
{
    GS_LIST_EACH_ENTRY(struct upstream, c, &p->by_age[POOL_MESH], by_age)
        on_stream(c->stream);
}

size_t
pool_shed_idle(struct pool *p, size_t bytes)
{
    size_t freed = 0;

    for (int kind = 0; kind < POOL_KINDS; kind++) {
        GS_LIST_EACH_SAFE(n, &p->by_age[kind]) {
            if (freed < bytes && has_large_state(of_age(n))) {
                upstream_close(of_age(n));
                freed += OVERLOAD_LINK_BYTES;
            }
        }
    }
    return freed;
}

static uint32_t
check_idle(const struct pool *p, int kind)
{
    uint64_t last_ms = 0;
    uint32_t idle = 0;

    GS_LIST_EACH_ENTRY(struct upstream, c, (struct gs_list *)(uintptr_t)&p->by_age[kind], by_age) {
        const struct pool_queue *q = c->queue;

        GS_ASSERT(c->idle_since_ms >= last_ms); /* sweep_kind() relies on the order */
        GS_ASSERT(gs_list_linked(&c->available));
        GS_ASSERT(is_available(c));
        GS_ASSERT(c->streams == 0);
        GS_ASSERT(!c->usage);
        GS_ASSERT(c->mesh == (kind == POOL_MESH));
        GS_ASSERT(q->idle_count > 0);
        last_ms = c->idle_since_ms;
        idle++;
    }
    return idle;
}

void
pool_check(struct pool *p)
{
    uint32_t idle =
        check_idle(p, POOL_INSTANCES) + check_idle(p, POOL_MESH) + check_idle(p, POOL_OWN_LIMIT);

    GS_ASSERT(idle <= p->open);
    GS_ASSERT(atomic_load_explicit(&p->worker->counters.upstream_idle, memory_order_relaxed) ==
              idle);
    GS_ASSERT(atomic_load_explicit(&p->worker->counters.upstream_open, memory_order_relaxed) ==
              p->open);
}

struct pool *
pool_new(struct worker *w)
{
    struct pool *p = gs_zalloc(sizeof(*p));

    p->worker = w;
    for (int kind = 0; kind < POOL_KINDS; kind++)
        gs_list_init(&p->by_age[kind]);
    gs_timer_init(&p->sweep, on_sweep);
    return p;
}

void
pool_free(struct pool *p)
{
    if (!p)
        return;
    GS_ASSERT(p->open == 0);
    GS_ASSERT(p->waiting == 0);
    gs_free(p);
}

bool
pool_empty(const struct pool *p)
{
    return p->open == 0;
}

bool
pool_has_waiters(const struct pool *p)
{
    return p->waiting > 0;
}

void
pool_close(struct pool *p)
{
    p->closing = true;
    gs_loop_disarm(p->worker->loop, &p->sweep);
    sweep_kind(p, POOL_OWN_LIMIT);
    on_sweep(&p->sweep);
}

/* ---- the limits of the subset ---- */

/* Does maxConnections make requests wait before the limit on active requests can refuse any? The
 * line is fair by itself. So no place need be kept free then, which would only refuse requests that
 * could have waited. */
static bool
waits_before_refusal(const struct upstream_options *l)
{
    return l->protocol->streams == 1 && l->tunnel_key == 0 && l->policy->max_connections > 0 &&
           l->policy->max_connections <= l->policy->max_requests;
}

/* Counts the request against the subset's limit on active requests. Returns false if the limit does
 * not let it be sent now. */
static bool
take_request(struct pool_waiter *w)
{
    const struct upstream_options *l = &w->options;

    GS_ASSERT(!w->active);
    if (!l->usage)
        return true;
    w->active = waits_before_refusal(l)
                    ? fair_take_any(l->usage, l->policy->max_requests, w->caller)
                    : fair_take(l->usage, l->policy->max_requests, w->caller);
    return w->active;
}

static void
release_request(struct pool *p, struct pool_waiter *w)
{
    if (!w->active)
        return;
    w->active = false;
    fair_release(w->options.usage, w->caller);
    fair_serve_line(p->worker->proxy, w->options.usage);
}

/* An HTTP/2 connection carries the requests of only one queue, and may never become idle. So as in
 * Envoy, a queue may exceed maxConnections by one such connection, if it has none in use that takes
 * new requests. Otherwise its requests could wait for days. */
static bool
may_exceed(const struct pool_queue *q, const struct upstream_options *l)
{
    return streams_of_new(q, l) > 1 && q->open == q->retired + q->idle_count;
}

/* Do only the slots of a local instance limit this request, instead of the subset's limits?
 *
 * Suppose that a request with a slot had to wait for a request to another node, which waits for a
 * slot there. If the same happened on that node, both instances would stay idle until those waits
 * time out. So it never waits for maxConnections. It is not counted either, because a steady flow
 * of such requests would then keep the line from moving. Nor does the limit on active requests
 * refuse it, if it would have waited in the line instead of reaching that limit. */
static bool
is_limited_by_slots(const struct upstream_options *l)
{
    return l->has_slot && l->protocol->streams == 1 && l->policy->max_connections > 0 &&
           (l->policy->max_requests == 0 || l->policy->max_connections <= l->policy->max_requests);
}

/* Counts one more connection as in use, if maxConnections allows it. A request that has a slot
 * always gets one; see is_limited_by_slots(). */
static bool
take_connection(struct pool_queue *q, const struct upstream_options *l)
{
    return !l->usage ||
           usage_take(&l->usage->connections,
                      l->has_slot || may_exceed(q, l) ? 0 : l->policy->max_connections);
}

static void
take_stream(struct pool *p, struct upstream *c, const struct pool_waiter *w)
{
    uint32_t max = w->options.policy ? w->options.policy->requests_per_connection : 0;

    GS_ASSERT(is_available(c));
    c->streams++;
    c->requests++;
    c->last = max > 0 && c->requests >= max;
    pool_update(p, c);
}

/* ---- connecting ---- */

enum connect_start { CONNECT_STARTED, CONNECT_LIMITED, CONNECT_FAILED };

/* Starts one connect, for which a place was taken in l->usage. */
static enum connect_start
open_connection(struct pool *p, struct pool_queue *q, const struct upstream_options *l)
{
    if (!upstream_connect(p->worker, q, l)) {
        release_connection(p, l->usage);
        return CONNECT_FAILED;
    }
    q->connecting++;
    q->open++;
    p->open++;
    counter_add(&p->worker->counters.upstream_connects, 1);
    counter_add(&p->worker->counters.upstream_open, 1);
    atomic_fetch_add_explicit(&tracker_of(p, q)->pooled, 1, memory_order_relaxed);
    return CONNECT_STARTED;
}

/* Takes a place for a new connection. If there is none, an HTTP/2 connection may be in use that the
 * request must not share. That one is then retired, so that may_exceed() allows another. */
static bool
make_room(struct pool *p, struct pool_queue *q, const struct upstream_options *l)
{
    if (take_connection(q, l))
        return true;
    if (gs_list_empty(&q->available) || first_available(q)->streams == 0)
        return false;
    pool_retire(p, first_available(q));
    return take_connection(q, l);
}

/* Does one more waiter need a connect? With HTTP/1.1, each one starts its own, up to
 * POOL_CONNECTS_MAX. It does not rely on a connect that is already in progress, because that may be
 * a hanging one whose waiter has given up. */
static bool
needs_connect(const struct pool_queue *q, const struct upstream_options *l)
{
    return !connects_enough(q, l, l->protocol->streams > 1 ? q->admitted + 1 : UINT32_MAX);
}

static bool
is_recent(const struct upstream *c)
{
    return c->worker->loop->now_ms - c->idle_since_ms < POOL_CHECK_AFTER_MS && !c->doubtful;
}

/* Returns a recently used connection on which the last poll found no input, or NULL. A FIN that
 * follows a response shows up in the next poll. So such a connection needs no check by a system
 * call, which saves a fifth of a request's system calls. */
static struct upstream *
find_quiet(const struct pool_queue *q)
{
    unsigned seen = 0;

    GS_LIST_EACH_ENTRY(struct upstream, c, &q->available, available) {
        if (seen++ == POOL_QUIET_SEARCH || !is_recent(c) || c->streams_max > 1)
            break;
        if (stream_was_quiet(c->stream))
            return c;
    }
    return NULL;
}

/* May the connection be used for this request? With POOL_ANY, one that was used recently is
 * accepted without a check. Otherwise it must not be stale, for example because of a FIN that the
 * loop has not read yet. */
static inline bool
is_fit_for(struct upstream *c, enum pool_want want)
{
    return (want == POOL_ANY && is_recent(c)) || !upstream_is_stale(c);
}

/* A connection with a free stream that is not stale, or NULL. */
static inline struct upstream *
find_available(struct pool *p, struct pool_queue *q, enum pool_want want)
{
    while (want != POOL_NEW && !gs_list_empty(&q->available)) {
        struct upstream *quiet = want == POOL_CHECKED ? find_quiet(q) : NULL;
        struct upstream *c = quiet ? quiet : first_available(q);

        if (GS_HOLDS(is_available(c)) && (quiet || is_fit_for(c, want)))
            return c;
        pool_retire(p, c);
    }
    return NULL;
}

/* Makes the available connection `c` count for the waiter's subset, and returns it. At the limit,
 * it instead returns an HTTP/2 connection that counts already and has a free stream, or NULL. */
static struct upstream *
claim(struct pool *p, struct upstream *c, const struct pool_waiter *w)
{
    if (take_connection(c->queue, &w->options)) {
        set_usage(p, c, w->options.usage);
        return c;
    }
    if (c->streams_max == 1)
        return NULL;
    GS_LIST_EACH_ENTRY(struct upstream, other, &c->queue->available, available) {
        if (other->usage == w->options.usage && is_fit_for(other, w->want))
            return other;
    }
    return NULL;
}

/* ---- waiters ---- */

static void
waiter_add(struct pool *p, struct pool_queue *q, struct pool_waiter *w)
{
    w->queue = q;
    gs_list_push_back(w->ticket ? &q->pending : &q->waiters, &w->link);
    q->admitted += !w->ticket;
    q->waiting++;
    p->waiting++;
    atomic_fetch_add_explicit(&tracker_of(p, q)->pending, 1, memory_order_relaxed);
}

/* Returns true if the waiter was pending, and has been granted its place. Its request is counted
 * then, and the caller must use or release the place for its connection. */
static bool
waiter_unlink(struct pool *p, struct pool_waiter *w)
{
    struct pool_queue *q = w->queue;
    bool has_place = w->ticket && fair_leave_line(w->ticket);

    GS_ASSERT(q->waiting > 0);
    GS_ASSERT(p->waiting > 0);
    gs_list_remove(&w->link);
    q->admitted -= !w->ticket;
    w->queue = NULL;
    w->ticket = NULL;
    w->active = w->active || has_place;
    q->waiting--;
    p->waiting--;
    atomic_fetch_sub_explicit(&tracker_of(p, q)->pending, 1, memory_order_release);
    return has_place;
}

static void
waiter_remove(struct pool *p, struct pool_waiter *w)
{
    if (waiter_unlink(p, w))
        release_connection(p, w->options.usage);
}

/* Makes the request pending, because maxConnections is reached. A tunnel is refused instead,
 * because the other tunnels may stay open for days. */
static enum reason
wait_for_place(struct pool *p, struct pool_queue *q, struct pool_waiter *w)
{
    const struct upstream_options *l = &w->options;

    GS_ASSERT(!w->active);
    if (l->tunnel_key == 0)
        w->ticket = fair_join_line(p->worker, l->usage, l->policy, w->caller, w);
    if (!w->ticket)
        return REASON_OVERFLOW;
    w->was_pending = true;
    waiter_add(p, q, w);
    return REASON_NONE;
}

/* Starts a connect for the request, for which a place was taken, and lets it wait for that. */
static enum reason
wait_for_connect(struct pool *p, struct pool_queue *q, struct pool_waiter *w)
{
    if (open_connection(p, q, &w->options) == CONNECT_FAILED && q->connecting == 0)
        return REASON_LIMIT; /* there are no descriptors */
    waiter_add(p, q, w);
    return REASON_NONE;
}

/* Queues a request for which no connection is available. */
static enum reason
enqueue(struct pool *p, struct pool_queue *q, struct pool_waiter *w)
{
    bool connects = needs_connect(q, &w->options);

    if (connects && !make_room(p, q, &w->options))
        return wait_for_place(p, q, w);
    if (!take_request(w)) {
        release_connection(p, connects ? w->options.usage : NULL);
        return REASON_OVERFLOW;
    }
    if (connects)
        return wait_for_connect(p, q, w);
    waiter_add(p, q, w);
    return REASON_NONE;
}

enum reason
pool_acquire(struct pool *p, const struct endpoint *e, uint32_t caller, enum pool_want want,
             struct pool_waiter *waiter, struct upstream **out)
{
    struct endpoint_state *at = worker_endpoint(p->worker, e);
    const struct upstream_options *l = &waiter->options;
    struct pool_queue *q = queue_of(at, caller, key_of(l));
    struct upstream *c = find_available(p, q, want);

    GS_ASSERT(!waiter->queue);
    at->mesh = e->mesh; /* the node's address may have changed */
    *out = NULL;
    waiter->caller = caller;
    waiter->want = want;
    waiter->was_pending = false;
    if (l->usage && is_limited_by_slots(l))
        waiter->options.usage = NULL;
    if (l->usage)
        fair_arrive(l->usage, caller, p->worker->loop->now_ms);
    if (c && c->usage != l->usage)
        c = claim(p, c, waiter);
    if (c && !take_request(waiter)) {
        pool_update(p, c); /* if it stays idle, it gives its place back */
        return REASON_OVERFLOW;
    }
    if (c) {
        take_stream(p, c, waiter);
        *out = c;
        return REASON_NONE;
    }
    /* Requests to hosts outside the mesh get only half of the places for waiters, so that a dead
     * host leaves room for the mesh's own services. */
    if (p->waiting >= POOL_WAITERS_MAX / (e->origin && !e->origin->is_target ? 2 : 1))
        return REASON_LIMIT;
    return enqueue(p, q, waiter);
}

void
pool_cancel(struct pool *p, struct pool_waiter *waiter)
{
    if (waiter->queue)
        waiter_remove(p, waiter);
    release_request(p, waiter);
}

/* An HTTP/2 connection keeps its place, because it carries other requests too. */
void
pool_exempt(struct pool *p, struct pool_waiter *waiter, struct upstream *c)
{
    release_request(p, waiter);
    if (c->streams_max == 1)
        set_usage(p, c, NULL);
}

/* Gives a connection to a pending request that has been granted its place. */
static void
serve_granted(struct pool *p, struct pool_waiter *w)
{
    struct pool_queue *q = w->queue;
    struct upstream *c = find_available(p, q, w->want);
    enum reason r;

    GS_ASSERT(waiter_unlink(p, w));
    if (c) {
        set_usage(p, c, w->options.usage);
        take_stream(p, c, w);
        w->ready(w, c, REASON_NONE);
    } else if (!needs_connect(q, &w->options)) {
        release_connection(p, w->options.usage);
        waiter_add(p, q, w);
    } else if ((r = wait_for_connect(p, q, w)) != REASON_NONE) {
        w->ready(w, NULL, r);
    }
}

void
pool_on_wake(struct pool *p)
{
    struct pool_waiter *w;

    while (p->waiting > 0 && (w = fair_next_granted(p->worker)))
        serve_granted(p, w);
}

/* Returns the waiter that gets the next free stream of `c`, or NULL. A pending one qualifies only
 * for an HTTP/2 connection, which keeps its place anyway. The place of an HTTP/1 connection goes to
 * the line instead, in which a request of another worker may be next. */
static inline struct pool_waiter *
find_waiter(const struct upstream *c)
{
    struct pool_waiter *best = NULL;

    GS_LIST_EACH_ENTRY(struct pool_waiter, w, &c->queue->waiters, link) {
        if (!c->reused || w->want != POOL_NEW)
            return w;
    }
    if (c->streams_max == 1)
        return NULL;
    GS_LIST_EACH_ENTRY(struct pool_waiter, w, &c->queue->pending, link) {
        const struct subset_usage *u = w->options.usage;

        if (c->reused && w->want == POOL_NEW)
            continue;
        if (!best && (c->mesh || !fair_others_wait(u, w->caller)))
            return w;
        if (!best || (w->caller != best->caller && u == best->options.usage &&
                      fair_rank(u, w->caller) < fair_rank(u, best->caller)))
            best = w;
    }
    return best;
}

/* Removes the first waiter, which is an admitted one if there is any. The queue must have one. */
static struct pool_waiter *
pop_waiter(struct pool *p, struct pool_queue *q)
{
    struct pool_waiter *w = first_waiter(q);

    waiter_remove(p, w);
    return w;
}

/* Is a connect needed, or possible, that is not in progress yet? */
static bool
lacks_connect(const struct pool_queue *q)
{
    if (q->admitted > 0)
        return !connects_enough(q, first_options(q), q->admitted);
    return q->waiting > 0 && may_exceed(q, first_options(q));
}

/* Starts enough connects for all waiters, for example after a server has allowed fewer streams than
 * expected. A waiter for which there is no place becomes pending. If there are no descriptors, and
 * no connect is in progress, the waiters fail. */
static void
serve_waiters(struct pool *p, struct pool_queue *q)
{
    while (lacks_connect(q)) {
        const struct upstream_options *l = first_options(q);
        enum connect_start started =
            make_room(p, q, l) ? open_connection(p, q, l) : CONNECT_LIMITED;
        struct pool_waiter *w;
        enum reason r;

        if (started == CONNECT_STARTED)
            continue;
        if (started == CONNECT_FAILED && q->connecting > 0)
            return;
        w = pop_waiter(p, q);
        release_request(p, w);
        r = started == CONNECT_LIMITED ? wait_for_place(p, q, w) : REASON_LIMIT;
        if (r != REASON_NONE)
            w->ready(w, NULL, r);
    }
}

static bool
is_worth_keeping(const struct pool *p, const struct upstream *c)
{
    uint32_t idle = c->streams == 0 ? c->queue->idle_count : 0;

    if (p->closing || c->is_tunnel || idle >= POOL_IDLE_MAX)
        return false;
    return (idle == 0 && !c->has_large_heads) || !has_large_state(c) ||
           overload_keeps_idle(p->worker);
}

/* Gives the connection's free streams to the first waiters. If streams are left, the connection
 * stays available. */
void
pool_stream_freed(struct pool *p, struct upstream *c)
{
    struct pool_queue *q = c->queue;
    struct pool_waiter *w = find_waiter(c);
    bool checked = w && c->reused && w->want == POOL_CHECKED;

    if (c->last || upstream_is_closing(c) || ((checked || c->doubtful) && upstream_is_stale(c))) {
        pool_retire(p, c);
        serve_waiters(p, q);
        return;
    }
    for (; w && is_available(c); w = find_waiter(c)) {
        struct subset_usage *usage = w->options.usage;

        waiter_remove(p, w);
        if (!w->active && !take_request(w)) {
            w->ready(w, NULL, REASON_OVERFLOW);
            continue;
        }
        /* Subsets can share an endpoint, and so its connections, but each connection counts for
         * only one of them. */
        if (c->usage != usage && (!usage || usage_take(&usage->connections, 0)))
            set_usage(p, c, usage);
        take_stream(p, c, w);
        w->ready(w, c, REASON_NONE);
    }
    if (is_available(c) && !gs_list_linked(&c->by_age) && !is_worth_keeping(p, c))
        pool_retire(p, c);
    else
        pool_update(p, c);
}

void
pool_connected(struct pool *p, struct upstream *c)
{
    GS_ASSERT(c->queue->connecting > 0);
    c->queue->connecting--;
    c->queue->last_connect_failed = false;
    c->queue->streams_each = c->streams_max;
    pool_stream_freed(p, c);
    serve_waiters(p, c->queue);
}

void
pool_resize(struct pool *p, struct upstream *c, uint32_t streams_max)
{
    bool was_full = !is_available(c);

    if (streams_max == 0) {
        pool_retire(p, c);
        serve_waiters(p, c->queue);
        return;
    }
    c->streams_max = c->queue->streams_each = streams_max;
    if (was_full && is_available(c))
        pool_stream_freed(p, c);
    else
        pool_update(p, c);
}

/* Returns how many waiting requests fail when a connect fails. Normally these are the requests that
 * the connection would have served. If the endpoint seems to be down, it is as many requests as a
 * connection has streams, even if a policy allows fewer requests per connection. Otherwise the
 * requests could fail one at a time, each after a further connect timeout. */
static uint32_t
waiters_to_fail(const struct pool_queue *q)
{
    bool seems_down = q->connecting == 0 || q->last_connect_failed;

    if (q->waiting == 0)
        return 0;
    return seems_down ? streams_of_new(q, first_options(q)) : waiters_of_new(q, first_options(q));
}

void
pool_connect_failed(struct pool *p, struct pool_queue *q, enum reason why)
{
    const char *details = p->worker->upstream.failure;
    uint32_t count = 0;

    GS_ASSERT(q->connecting > 0);
    q->connecting--;
    if (why != REASON_NONE) {
        count = waiters_to_fail(q);
        q->last_connect_failed = true;
        counter_add(&p->worker->counters.upstream_connect_failures, 1);
    }
    for (count = GS_MIN(count, q->waiting); count > 0 && q->waiting > 0; count--) {
        struct pool_waiter *w = pop_waiter(p, q);

        p->worker->upstream.failure = details;
        w->ready(w, NULL, why);
    }
    serve_waiters(p, q);
}

void
pool_closed(struct pool *p, struct upstream *c)
{
    struct pool_queue *q = c->queue;

    GS_ASSERT(p->open > 0);
    GS_ASSERT(q->open > 0);
    GS_ASSERT(!c->usage);
    p->open--;
    q->open--;
    q->retired -= c->is_retired;
    counter_sub(&p->worker->counters.upstream_open, 1);
    atomic_fetch_sub_explicit(&tracker_of(p, q)->pooled, 1, memory_order_release);
    serve_waiters(p, q);
    worker_part_closed(p->worker);
}
