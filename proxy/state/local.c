/* local.c - creates and frees a worker's state for each endpoint, service and host. */
#include "proxy/state/local.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/services.h>

void
pool_queue_init(struct pool_queue *q, struct endpoint_state *at, uint32_t caller)
{
    q->at = at;
    q->caller = caller;
    gs_list_init(&q->more);
    gs_list_init(&q->available);
    gs_list_init(&q->waiters);
    gs_list_init(&q->pending);
}

static void
check_unused(const struct pool_queue *q)
{
    /* trackers_reap() gives a tracker to another endpoint only when its connections are closed. */
    GS_ASSERT(q->idle_count == 0);
    GS_ASSERT(q->waiting == 0);
}

struct endpoint_state *
worker_endpoint(struct worker *w, const struct endpoint *e)
{
    struct endpoint_state *at =
        atomic_load_explicit(&w->tables.endpoints[e->tracker], memory_order_relaxed);

    GS_ASSERT(e->generation % 2 == 1); /* an odd generation means that the tracker is in use */
    if (at && atomic_load_explicit(&at->generation, memory_order_relaxed) == e->generation)
        return at;
    if (!at) {
        at = gs_zalloc(sizeof(*at));
        pool_queue_init(&at->queue, at, 0);
        gs_list_init(&at->awaiting);
        gs_list_init(&at->watched);
        atomic_store_explicit(&w->tables.endpoints[e->tracker], at, memory_order_release);
        if (e->tracker != TRACKER_EGRESS && e->tracker >= w->tables.endpoints_end)
            w->tables.endpoints_end = e->tracker + 1;
    }
    check_unused(&at->queue);
    GS_LIST_EACH(n, &at->queue.more)
        check_unused(GS_LIST_ENTRY(n, struct pool_queue, more));
    GS_ASSERT(gs_list_empty(&at->awaiting));
    gs_free(at->service);
    memset((char *)at + offsetof(struct endpoint_state, tracker), 0,
           sizeof(*at) - offsetof(struct endpoint_state, tracker));
    at->good_ms = at->fruitless_ms = 0;
    at->client_errors = at->cancelled = 0;
    atomic_store_explicit(&at->generation, e->generation, memory_order_release);
    at->tracker = e->tracker;
    at->evidence = trackers_evidence(w->root->trackers, e->tracker);
    at->addr = e->addr;
    at->remote = !e->local && !e->origin;
    at->owner = e->owner;
    at->mesh = e->mesh;
    if (at->remote) {
        at->service = gs_alloc(e->service.len + 1);
        (void)gs_slice_copy(at->service, e->service);
        at->service[e->service.len] = '\0';
    }
    return at;
}

const struct endpoint_state *
proxy_endpoint(const struct proxy *p, uint32_t worker, uint32_t tracker)
{
    const struct endpoint_state *at =
        atomic_load_explicit(&p->workers[worker]->tables.endpoints[tracker], memory_order_acquire);
    const struct tracker *s = trackers_at(snapshot_current(p->opts.hub)->trackers, tracker);

    return at && atomic_load(&at->generation) == atomic_load(&s->generation) ? at : NULL;
}

static void
endpoint_free(struct endpoint_state *at)
{
    if (!at)
        return;
    GS_LIST_EACH_SAFE(n, &at->queue.more)
        gs_free(GS_LIST_ENTRY(n, struct pool_queue, more));
    gs_free(at->service);
    gs_free(at);
}

struct service_state *
worker_service(struct worker *w, uint32_t id)
{
    GS_ASSERT(id < SERVICES_MAX);
    if (!w->tables.services[id])
        w->tables.services[id] = gs_zalloc(sizeof(struct service_state));
    return w->tables.services[id];
}

struct host_state *
worker_host(struct worker *w, uint32_t id)
{
    GS_ASSERT(id < VIRTUAL_HOSTS_MAX);
    if (!w->tables.hosts[id])
        w->tables.hosts[id] = gs_zalloc(sizeof(struct host_state));
    return w->tables.hosts[id];
}

/* Called by other threads. The worker may be stopping, which closes w->wake. */
void
worker_wake(struct worker *w)
{
    pthread_mutex_lock(&w->wake_lock);
    if (w->wake)
        gs_wake_send(w->wake);
    pthread_mutex_unlock(&w->wake_lock);
}

void
worker_tables_init(struct worker *w)
{
    w->tables.endpoints = gs_calloc(TRACKER_EGRESS + 1, sizeof(*w->tables.endpoints));
    w->tables.services = gs_calloc(SERVICES_MAX, sizeof(struct service_state *));
    w->tables.hosts = gs_calloc(VIRTUAL_HOSTS_MAX, sizeof(struct host_state *));
}

void
worker_tables_fini(struct worker *w)
{
    for (uint32_t i = 0; i < w->tables.endpoints_end; i++)
        endpoint_free(atomic_load(&w->tables.endpoints[i]));
    endpoint_free(atomic_load(&w->tables.endpoints[TRACKER_EGRESS]));
    for (uint32_t i = 0; i < SERVICES_MAX; i++)
        gs_free(w->tables.services[i]);
    for (uint32_t i = 0; i < VIRTUAL_HOSTS_MAX; i++)
        gs_free(w->tables.hosts[i]);
    gs_free(w->tables.prices);
    gs_free(w->tables.hosts);
    gs_free(w->tables.endpoints);
    gs_free(w->tables.services);
}
