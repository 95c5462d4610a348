/* pool.c - keeps the connections to each endpoint, and the requests that wait for one. For an
 * endpoint on another node, a "connection" is an HTTP/2 stream between the two nodes, and callers
 * do not share such streams.
 *
 *     pool_acquire ─▶ a connection that has a free stream and is not stale
 *                  └▶ else the request is queued, and a connect starts. The first waiter gets
 *                     whichever is ready first: the new connection, or one that is released.
 *
 * connectionPool of a DestinationRule limits the connections, waiters and active requests of a
 * subset over all workers. As in Envoy, each worker may open one connection to each endpoint even
 * if the limit is reached. Callers get fair shares of these limits (fair.h).
 *
 * One timer closes all connections that were idle for too long. Connections to instances are closed
 * soon, before the instance would close them. Streams between nodes are kept longer. */
#include "proxy/upstream/pool.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/requests.h>

#include "proxy/upstream/fair.h"

/* Fewer connects may run at once for HTTP/2 than for HTTP/1. Each HTTP/2 connection takes much
 * memory, and the memory budget admits a request before that memory is allocated. */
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

static struct slot *
slot_of(const struct pool *p, const struct pool_queue *q)
{
    GS_ASSERT(q->at->generation % 2 == 1); /* an odd generation means that the slot is in use */
    return slots_at(p->worker->root->slots, q->at->slot);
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
                   2u * l->head_kib;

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

static const struct upstream_options *
first_options(const struct pool_queue *q)
{
    return &GS_LIST_ENTRY(q->waiters.next, struct pool_waiter, link)->options;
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

static void
sweep_arm(struct pool *p)
{
    uint64_t now = p->worker->loop->now_ms;
    uint64_t next_ms = UINT64_MAX;

    if (gs_timer_armed(&p->sweep))
        return;
    for (size_t kind = 0; kind < GS_COUNT(idle_max_ms); kind++) {
        uint64_t age;

        if (gs_list_empty(&p->by_age[kind]))
            continue;
        age = now - of_age(p->by_age[kind].next)->idle_since_ms;
        age = age < idle_max_ms[kind] ? idle_max_ms[kind] - age : 1;
        next_ms = age < next_ms ? age : next_ms;
    }
    if (next_ms != UINT64_MAX)
        gs_loop_arm(p->worker->loop, &p->sweep, next_ms);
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
    sweep_arm(p);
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
    sweep_arm(p);
}

void
pool_drop_stale_streams(struct pool *p)
{
    GS_LIST_EACH_ENTRY_SAFE(struct upstream, c, &p->by_age[POOL_MESH], by_age) {
        if (upstream_is_stale(c))
            upstream_close(c);
    }
}

size_t
pool_shed_idle(struct pool *p, size_t bytes)
{
    size_t freed = 0;

    for (int kind = 0; kind < POOL_KINDS; kind++) {
        GS_LIST_EACH_SAFE(n, &p->by_age[kind]) {
            if (freed < bytes && has_large_state(of_age(n))) {
                upstream_close(of_age(n));
                freed += BUDGET_LINK_BYTES;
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

void
pool_close(struct pool *p)
{
    p->closing = true;
    gs_loop_disarm(p->worker->loop, &p->sweep);
    sweep_kind(p, POOL_OWN_LIMIT);
    on_sweep(&p->sweep);
}

/* ---- the limits of the subset ---- */

/* Counts the request against the subset's limit on active requests. Returns false if the limit does
 * not let it be sent now. */
static bool
take_request(struct pool_waiter *w)
{
    GS_ASSERT(!w->active);
    w->active = w->options.usage && fair_take(w->options.usage, FAIR_REQUESTS,
                                              w->options.policy->max_requests, w->caller);
    return w->active || !w->options.usage;
}

static void
release_request(struct pool_waiter *w)
{
    if (w->active)
        fair_release(w->options.usage, FAIR_REQUESTS, w->caller);
    w->active = false;
}

/* Counts the request as pending and returns true, if the limits let it wait for a connection. If a
 * new connection would be opened for the request, the limit on active requests must have room too,
 * because otherwise the request could not use that connection. */
static bool
take_pending(const struct upstream_options *l, uint32_t caller)
{
    const struct connection_policy *p = l->policy;
    bool connects = p->max_connections == 0 || l->usage->connections < p->max_connections;

    return (!connects || fair_allows(l->usage, FAIR_REQUESTS, p->max_requests, caller)) &&
           fair_take(l->usage, FAIR_PENDING, p->max_pending, caller);
}

/* Counts one more connection, if maxConnections allows it. An endpoint may exceed the limit if all
 * its connections are retired, which means that they take no new requests. Otherwise its requests
 * would have to wait for the last streams on those connections, which may last for days. */
static bool
take_connection(struct pool_queue *q, const struct upstream_options *l)
{
    if (!l->usage || usage_take(&l->usage->connections, l->policy->max_connections))
        return true;
    return q->open == q->retired && l->tunnel_key == 0 && usage_take(&l->usage->connections, 0);
}

/* Subsets can share an endpoint, and so its connections, but each connection counts against the
 * limit of only one subset. This makes `c` count for the subset in l->usage. Returns false if that
 * subset is at its limit, unless `always` is set. */
static bool
move_connection(struct upstream *c, const struct upstream_options *l, bool always)
{
    struct subset_usage **at = &c->usage;

    if (*at == l->usage)
        return true;
    if (l->usage && !usage_take(&l->usage->connections, always ? 0 : l->policy->max_connections))
        return false;
    if (*at)
        usage_release(&(*at)->connections);
    *at = l->usage;
    return true;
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

/* Starts one connect. After CONNECT_LIMITED, a waiter can stay in the queue, because the endpoint
 * has connections, and one of them will be released or closed. */
static enum connect_start
start_connect(struct pool *p, struct pool_queue *q, const struct upstream_options *l)
{
    if (!take_connection(q, l)) {
        /* maxConnections is reached. If a connection is available, the waiter cannot use it, so
         * close it to make room for a new one. */
        if (!gs_list_empty(&q->available))
            pool_retire(p, first_available(q));
        return CONNECT_LIMITED;
    }
    if (!upstream_connect(p->worker, q, l)) {
        if (l->usage)
            usage_release(&l->usage->connections);
        return CONNECT_FAILED;
    }
    q->connecting++;
    q->open++;
    p->open++;
    counter_add(&p->worker->counters.upstream_connects, 1);
    counter_add(&p->worker->counters.upstream_open, 1);
    atomic_fetch_add_explicit(&slot_of(p, q)->pooled, 1, memory_order_relaxed);
    return CONNECT_STARTED;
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
static struct upstream *
find_available(struct pool *p, struct pool_queue *q, enum pool_want want,
               const struct upstream_options *l)
{
    GS_ASSERT(want != POOL_NEW);
    while (!gs_list_empty(&q->available)) {
        struct upstream *quiet = want == POOL_CHECKED ? find_quiet(q) : NULL;
        struct upstream *c = quiet ? quiet : first_available(q);

        if (!move_connection(c, l, false))
            return NULL;
        if (GS_HOLDS(is_available(c)) && (quiet || is_fit_for(c, want)))
            return c;
        pool_retire(p, c);
    }
    return NULL;
}

enum reason
pool_acquire(struct pool *p, const struct endpoint *e, uint32_t caller, enum pool_want want,
             struct pool_waiter *waiter, struct upstream **out)
{
    struct endpoint_state *at = worker_endpoint(p->worker, e);
    const struct upstream_options *l = &waiter->options;
    struct pool_queue *q = queue_of(at, caller, key_of(l));
    enum connect_start started = CONNECT_STARTED;

    GS_ASSERT(!waiter->queue);
    at->mesh = e->mesh; /* the node's address may have changed */
    *out = NULL;
    waiter->caller = caller;
    if (l->usage)
        fair_arrive(l->usage, caller, p->worker->loop->now_ms);
    if (want != POOL_NEW && !gs_list_empty(&q->available)) {
        if (!take_request(waiter))
            return REASON_OVERFLOW;
        *out = find_available(p, q, want, l);
        if (*out) {
            take_stream(p, *out, waiter);
            return REASON_NONE;
        }
        release_request(waiter);
    }
    /* Requests to hosts outside the mesh get only half of the places for waiters, so that a dead
     * host leaves room for the mesh's own services. */
    if (p->waiting >= POOL_WAITERS_MAX / (e->origin && !e->origin->is_target ? 2 : 1))
        return REASON_LIMIT;
    if (l->usage && !take_pending(l, caller))
        return REASON_OVERFLOW;
    /* With HTTP/1.1, each new waiter starts its own connect, up to POOL_CONNECTS_MAX. It does not
     * rely on a connect that is already in progress, because that may be a hanging one whose waiter
     * has given up. */
    if (!connects_enough(q, l, l->protocol->streams > 1 ? q->waiting + 1 : UINT32_MAX))
        started = start_connect(p, q, l);
    if ((started == CONNECT_FAILED && q->connecting == 0) || /* there are no descriptors */
        (started == CONNECT_LIMITED && l->tunnel_key != 0)) {
        /* A tunnel does not wait for a free connection, because the other tunnels may stay open for
         * days. */
        if (l->usage)
            fair_release(l->usage, FAIR_PENDING, caller);
        return started == CONNECT_FAILED ? REASON_LIMIT : REASON_OVERFLOW;
    }
    waiter->queue = q;
    waiter->want = want;
    gs_list_push_back(&q->waiters, &waiter->link);
    q->waiting++;
    p->waiting++;
    atomic_fetch_add_explicit(&slot_of(p, q)->pending, 1, memory_order_relaxed);
    return REASON_NONE;
}

static void
waiter_remove(struct pool *p, struct pool_waiter *w)
{
    struct pool_queue *q = w->queue;

    GS_ASSERT(q->waiting > 0);
    GS_ASSERT(p->waiting > 0);
    gs_list_remove(&w->link);
    w->queue = NULL;
    if (w->options.usage)
        fair_release(w->options.usage, FAIR_PENDING, w->caller);
    q->waiting--;
    p->waiting--;
    atomic_fetch_sub_explicit(&slot_of(p, q)->pending, 1, memory_order_release);
}

void
pool_cancel(struct pool *p, struct pool_waiter *waiter)
{
    if (waiter->queue)
        waiter_remove(p, waiter);
    release_request(waiter);
}

/* Returns the first waiter of the caller whose turn it is. For a reused connection, it skips the
 * waiters that want POOL_NEW. */
static struct pool_waiter *
find_waiter(struct pool_queue *q, bool reused)
{
    struct pool_waiter *best = NULL;

    GS_LIST_EACH_ENTRY(struct pool_waiter, w, &q->waiters, link) {
        const struct subset_usage *u = w->options.usage;

        GS_ASSERT(w->queue == q);
        if (reused && w->want == POOL_NEW)
            continue;
        if (!best && (!u || q->at->remote || !fair_others_wait(u, w->caller)))
            return w;
        if (!best || (w->caller != best->caller && u == best->options.usage &&
                      fair_rank(u, w->caller) < fair_rank(u, best->caller)))
            best = w;
    }
    return best;
}

static struct pool_waiter *
first_waiter(struct pool *p, struct pool_queue *q, bool reused)
{
    struct pool_waiter *w = find_waiter(q, reused);

    if (w)
        waiter_remove(p, w);
    return w;
}

/* Start enough connects for all waiters. If none can be started and none is in progress, all
 * waiters fail. */
static void
serve_waiters(struct pool *p, struct pool_queue *q)
{
    enum connect_start started = CONNECT_STARTED;
    struct pool_waiter *w;

    while (started == CONNECT_STARTED && q->waiting > 0 &&
           !connects_enough(q, first_options(q), q->waiting))
        started = start_connect(p, q, first_options(q));
    if (started == CONNECT_LIMITED && first_options(q)->tunnel_key == 0)
        return;
    while (q->connecting == 0 && (w = first_waiter(p, q, false)))
        w->ready(w, NULL, started == CONNECT_LIMITED ? REASON_OVERFLOW : REASON_LIMIT);
}

/* Each caller has its own queue and streams for a remote endpoint. Returns the queue of another
 * caller that waits because of maxConnections and has fewer than `open` connections, or NULL. */
static struct pool_queue *
find_starved(struct pool_queue *q, const struct subset_usage *usage, uint32_t open)
{
    struct pool_queue *found = NULL;

    GS_LIST_EACH(n, &q->more) { /* a ring of all queues of the endpoint */
        struct pool_queue *other = GS_LIST_ENTRY(n, struct pool_queue, more);

        if (other->waiting > other->connecting && other->open < (found ? found->open : open) &&
            first_options(other)->usage == usage)
            found = other;
    }
    return found;
}

static bool
is_worth_keeping(const struct pool *p, const struct upstream *c)
{
    uint32_t idle = c->streams == 0 ? c->queue->idle_count : 0;

    if (p->closing || c->is_tunnel || idle >= POOL_IDLE_MAX)
        return false;
    return (idle == 0 && !c->has_large_heads) || !has_large_state(c) ||
           budget_keeps_idle(p->worker);
}

/* Gives the connection's free streams to the first waiters. If streams are left, the connection
 * stays available. */
void
pool_stream_freed(struct pool *p, struct upstream *c)
{
    struct pool_queue *q = c->queue;
    struct pool_waiter *w = find_waiter(q, c->reused);
    bool checked = w && c->reused && w->want == POOL_CHECKED;

    if (c->last || upstream_is_closing(c) || ((checked || c->doubtful) && upstream_is_stale(c))) {
        pool_retire(p, c);
        serve_waiters(p, q);
        return;
    }
    if (w && c->reused && w->options.usage && find_starved(q, w->options.usage, q->open - 1)) {
        pool_retire(p, c); /* pool_closed() then lets the starved caller connect */
        return;
    }
    for (; w && is_available(c); w = find_waiter(q, c->reused)) {
        waiter_remove(p, w);
        if (take_request(w)) {
            (void)move_connection(c, &w->options, true);
            take_stream(p, c, w);
            w->ready(w, c, REASON_NONE);
        } else {
            w->ready(w, NULL, REASON_OVERFLOW);
        }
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
    struct pool_waiter *w;

    GS_ASSERT(q->connecting > 0);
    q->connecting--;
    if (why != REASON_NONE) {
        count = waiters_to_fail(q);
        q->last_connect_failed = true;
        counter_add(&p->worker->counters.upstream_connect_failures, 1);
    }
    for (count = count < q->waiting ? count : q->waiting;
         count > 0 && (w = first_waiter(p, q, false)); count--) {
        p->worker->upstream.failure = details;
        w->ready(w, NULL, why);
    }
    serve_waiters(p, q);
}

void
pool_closed(struct pool *p, struct upstream *c)
{
    struct pool_queue *q = c->queue, *starved;

    GS_ASSERT(p->open > 0);
    GS_ASSERT(q->open > 0);
    if (c->usage)
        usage_release(&c->usage->connections);
    p->open--;
    q->open--;
    q->retired -= c->is_retired;
    counter_sub(&p->worker->counters.upstream_open, 1);
    atomic_fetch_sub_explicit(&slot_of(p, q)->pooled, 1, memory_order_release);
    starved = c->usage ? find_starved(q, c->usage, q->open) : NULL;
    if (starved)
        serve_waiters(p, starved);
    serve_waiters(p, q);
    worker_part_closed(p->worker);
}
