/* proxy.c - starts and drains the workers, wakes them when a snapshot is published, and adds up
 * their counters. */
#include <gossamer/proxy.h>

#include <assert.h>

#include <gossamer/addresses.h>
#include <gossamer/base/alloc.h>
#include <gossamer/spans.h>
#include <gossamer/base/thread.h>
#include <gossamer/limits/services.h>
#include <gossamer/limits/spending.h>

#include "proxy/agents/budgets/aliases.h"
#include "proxy/agents/budgets/background.h"
#include "proxy/agents/budgets/unknown_paths.h"
#include "proxy/agents/calls/handles.h"
#include "proxy/agents/calls/siblings.h"
#include "proxy/agents/inference/load.h"
#include "proxy/pods/pod_ports.h"
#include "proxy/telemetry/access.h"
#include "proxy/mesh.h"
#include "proxy/route/rate.h"
#include "proxy/upstream/fair.h"
#include "proxy/worker.h"

static void
free_parts(struct proxy *p)
{
    fair_free(p->usages, STAT_CELLS_MAX);
    gs_free(p->usages);
    rate_free(p->rates);
    gs_free(p->sticky);
    gs_free(p->counted);
    gs_free(p->brakes);
    handles_free(p->handles);
    background_free(p->background);
    unknown_paths_free(p->unknown_callers);
    aliases_free(p->aliases);
    siblings_free(p->siblings);
    loads_free(p->loads);
    gs_free(p->traits);
    for (enum stat_part_kind k = 0; k < STAT_PART_KINDS; k++)
        gs_free(p->counted_names[k]);
    gs_free(p->ages);
    stat_table_free(p->inherited);
    gs_free(p->outbound);
    inbox_fini(&p->leaving);
    taps_fini(&p->taps);
    while (spans_waiting(p) > 0)
        gs_free(spans_take(p, 1));
    (void)pthread_mutex_destroy(&p->spans.lock);
    trust_unref(p->trust);
    (void)pthread_mutex_destroy(&p->trust_lock);
    guests_fini(&p->guests);
    (void)pthread_mutex_destroy(&p->hints_lock);
    (void)pthread_mutex_destroy(&p->names_lock);
    (void)pthread_mutex_destroy(&p->cards_lock);
    (void)pthread_mutex_destroy(&p->line_lock);
    (void)pthread_mutex_destroy(&p->spent_lock);
    totals_clear(&p->spent);
    call_rows_clear(&p->calls);
    gs_free(p->names);
    gs_free(p);
}

static void *
thread_main(void *arg)
{
    struct worker *w = arg;

    gs_loop_run(w->loop);
    return NULL;
}

static void
wake_worker(void *arg, uint32_t index)
{
    worker_wake(((struct proxy *)arg)->workers[index]);
}

static void
wake_workers(struct proxy *p)
{
    for (uint32_t i = 0; i < p->opts.workers; i++)
        worker_wake(p->workers[i]);
}

static void
read_addresses(struct proxy *p)
{
    const struct proxy_options *o = &p->opts;

    GS_ASSERT(gs_listen_addr(o->inbound_fd, &p->inbound) == GS_E_OK);
    for (const struct proxy_listener *l = o->listeners; l < o->listeners + o->listener_count; l++) {
        p->outbound[l->caller] = o->outbounds[l->caller];
        if (p->outbound[l->caller].port == 0)
            GS_ASSERT(gs_listen_addr(l->fd, &p->outbound[l->caller]) == GS_E_OK);
    }
}

struct proxy *
proxy_new(const struct proxy_options *o)
{
    struct proxy *p = gs_zalloc(sizeof(*p));

    GS_ASSERT(o->outbound_count > 0);
    GS_ASSERT(o->workers > 0);
    GS_ASSERT(o->workers <= WORKERS_MAX);
    GS_ASSERT(!o->shared || o->workers == 1);
    p->opts = *o;
    taps_init(&p->taps);
    (void)pthread_mutex_init(&p->spans.lock, NULL);
    GS_ASSERT(!o->trust || o->on_key_bundle);
    p->trust = o->trust ? trust_ref(o->trust) : trust_new(0);
    (void)pthread_mutex_init(&p->trust_lock, NULL);
    guests_init(&p->guests);
    (void)pthread_mutex_init(&p->hints_lock, NULL);
    (void)pthread_mutex_init(&p->names_lock, NULL);
    (void)pthread_mutex_init(&p->cards_lock, NULL);
    (void)pthread_mutex_init(&p->line_lock, NULL);
    (void)pthread_mutex_init(&p->spent_lock, NULL);
    totals_init(&p->spent, COST_ROWS_MAX, p->opts.seed);
    p->names_seed = o->seed;
    p->outbound = gs_calloc(o->outbound_count, sizeof(*p->outbound));
    inbox_init(&p->leaving);
    p->rates = rate_new(o->seed);
    p->inherited = stat_table_new();
    p->sticky = gs_calloc(STICKY_CLIENTS_MAX, sizeof(*p->sticky));
    p->brakes = gs_calloc(ROLLOUT_BRAKES_MAX, sizeof(*p->brakes));
    p->counted = gs_calloc(ROLLOUT_KEYS_MAX, sizeof(*p->counted));
    p->background = background_new();
    p->unknown_callers = unknown_paths_new();
    p->aliases = aliases_new();
    p->handles = handles_new(o->seed);
    handles_on_change(p->handles, snapshot_hub_wake, o->hub);
    p->siblings = siblings_new();
    p->loads = loads_new();
    p->traits = gs_calloc(SERVICES_MAX, sizeof(*p->traits));
    p->usages = gs_calloc(STAT_CELLS_MAX, sizeof(*p->usages));
    atomic_store(&p->ready, o->ready);
    read_addresses(p);
    for (uint32_t i = 0; i < o->workers; i++)
        p->workers[i] = worker_new(p, &p->opts, i);
    p->opts.control_fds = NULL; /* owned by the workers now */
    p->opts.listeners = NULL;
    p->opts.forwards = NULL;
    atomic_store(&p->running, o->workers);
    snapshot_hub_on_publish(o->hub, wake_worker, p);
    return p;
}

void
proxy_start(struct proxy *p)
{
    for (uint32_t i = 0; i < p->opts.workers && !p->opts.shared; i++)
        gs_thread_start(&p->threads[i], thread_main, p->workers[i]);
}

void
proxy_accept(struct proxy *p, enum proxy_accept whose)
{
    if (atomic_exchange(&p->accepting, whose) != whose)
        wake_workers(p);
}

size_t
proxy_unfinished(struct proxy *p, uint64_t endpoint, uint64_t before_ms, uint64_t now_ms)
{
    return handles_unfinished(p->handles, endpoint, before_ms, now_ms);
}

struct gs_addr
proxy_outbound_addr(const struct proxy *p, uint32_t caller)
{
    GS_ASSERT(caller < p->opts.outbound_count);
    return p->outbound[caller];
}

struct gs_addr
proxy_inbound_addr(const struct proxy *p)
{
    return p->inbound;
}

void
proxy_set_ready(struct proxy *p, bool ready)
{
    atomic_store_explicit(&p->ready, ready, memory_order_release);
}

void
proxy_set_trust(struct proxy *p, struct trust *t)
{
    struct trust *former = p->trust;

    (void)pthread_mutex_lock(&p->trust_lock);
    p->trust = trust_ref(t);
    (void)pthread_mutex_unlock(&p->trust_lock);
    trust_unref(former);
    wake_workers(p);
}

/* ---- connections of other processes ---- */

void
proxy_adopt(struct proxy *p, int fd, const char *tunnel)
{
    struct worker *w = p->workers[p->adopted++ % p->opts.workers];
    struct gs_addr to;
    bool connected = gs_listen_addr(fd, &to) == GS_E_OK;
    uint64_t netns;

    GS_ASSERT(!p->drain.done);
    if (gs_slice_starts(gs_slice_str(tunnel), GS_SLICE(POD_TUNNEL_PREFIX)) &&
        gs_slice_to_u64(gs_slice_str(tunnel + strlen(POD_TUNNEL_PREFIX)), &netns)) {
        pod_ports_post(w, POD_CONNECTION, netns, fd);
        return;
    }
    if (connected && addresses_contain(snapshot_current(p->opts.hub)->addresses, &to))
        /* A connection to a service's virtual address was captured, and so it came in through the
         * first listener. */
        to = p->outbound[0];
    for (uint32_t i = 0; connected && i < p->opts.outbound_count; i++) {
        /* A connection with a lease may have come in through the port of its command. */
        if (gs_addr_covers(&p->outbound[i], &to) ||
            (strchr(tunnel, ' ') && gs_addr_is_loopback(&to))) {
            inbox_put(&w->clients.adopted, fd, i, tunnel);
            worker_wake(w);
            return;
        }
    }
    gs_fd_close(fd);
}

int
proxy_connect(struct proxy *p, enum proxy_purpose purpose, struct gs_why *why)
{
    int pair[2];

    if (gs_socket_pair(pair, why) != GS_E_OK)
        return -1;
    inbox_put(&p->workers[0]->clients.adopted, pair[1], p->opts.outbound_count + purpose, "");
    worker_wake(p->workers[0]);
    return pair[0];
}

void
proxy_pod_add(struct proxy *p, uint64_t netns, const int *fds, size_t count)
{
    if (p->opts.stat_names)
        stat_names_reserve_outside(p->opts.stat_names);
    for (size_t i = 0; i < count; i++) {
        for (uint32_t k = 1; k < p->opts.workers; k++) {
            int copy = gs_fd_dup(fds[i]);

            /* If the descriptor cannot be duplicated, this worker gets no listener, and the other
             * workers accept the pod's connections. */
            if (copy >= 0)
                pod_ports_post(p->workers[k], POD_LISTENER, netns, copy);
        }
        pod_ports_post(p->workers[0], POD_LISTENER, netns, fds[i]);
    }
}

void
proxy_pod_remove(struct proxy *p, uint64_t netns)
{
    for (uint32_t k = 0; k < p->opts.workers; k++)
        pod_ports_post(p->workers[k], POD_REMOVED, netns, -1);
}

static void
on_leaving(void *arg)
{
    struct proxy *p = arg;

    for (struct inbox_item *c; (c = inbox_take(&p->leaving)); gs_free(c))
        p->drain.hand_over(p->drain.arg, c->fd, c->tunnel);
    if (p->drain.idle && !p->has_reported_idle && atomic_load(&p->idle) == p->opts.workers) {
        p->has_reported_idle = true;
        p->drain.idle(p->drain.arg);
    }
}

/* ---- ending ---- */

static void
on_all_stopped(void *arg)
{
    struct proxy *p = arg;

    on_leaving(p);
    gs_wake_close(p->leaving_wake);
    gs_wake_close(p->done_wake);
    snapshot_hub_on_publish(p->opts.hub, NULL, NULL);
    p->drain.done(p->drain.arg);
}

void
proxy_drain(struct proxy *p, enum proxy_end how, const struct proxy_drain_events *events)
{
    GS_ASSERT(!p->drain.done);
    p->drain = *events;
    p->done_wake = gs_wake_new(events->loop, on_all_stopped, p);
    p->leaving_wake = gs_wake_new(events->loop, on_leaving, p);
    p->first_end = how;
    atomic_store(&p->end, how);
    worker_drain(p->workers[0]);
}

void
proxy_escalate(struct proxy *p, enum proxy_end how)
{
    GS_ASSERT(p->drain.done);
    if (how <= atomic_load(&p->end))
        return;
    atomic_store(&p->end, how);
    wake_workers(p);
}

bool
proxy_has_cut(const struct proxy *p)
{
    return atomic_load(&p->has_cut);
}

void
proxy_trim(struct proxy *p)
{
    for (uint32_t i = 0; i < p->opts.workers; i++)
        atomic_store(&p->workers[i]->trim_requested, true);
    wake_workers(p);
}

void
proxy_free(struct proxy *p)
{
    if (!p)
        return;
    GS_ASSERT(atomic_load(&p->running) == 0);
    for (uint32_t i = 0; i < p->opts.workers; i++) {
        if (!p->opts.shared)
            pthread_join(p->threads[i], NULL);
        worker_free(p->workers[i]);
    }
    free_parts(p);
}

/* ---- statistics ---- */

struct totals
proxy_take_spent(struct proxy *p, struct gs_wake *next)
{
    struct totals spent;

    (void)pthread_mutex_lock(&p->spent_lock);
    spent = p->spent;
    p->spent_wake = next;
    totals_init(&p->spent, COST_ROWS_MAX, p->opts.seed);
    (void)pthread_mutex_unlock(&p->spent_lock);
    return spent;
}

bool
proxy_has_batch_of_calls(struct proxy *p)
{
    bool has_batch;

    (void)pthread_mutex_lock(&p->spent_lock);
    has_batch = p->calls.count >= JOURNAL_BATCH_ROWS;
    (void)pthread_mutex_unlock(&p->spent_lock);
    return has_batch;
}

struct call_rows
proxy_take_calls(struct proxy *p, struct gs_wake *next, uint64_t *left_out)
{
    struct call_rows calls;

    (void)pthread_mutex_lock(&p->spent_lock);
    calls = p->calls;
    *left_out = p->calls_left_out;
    p->calls = (struct call_rows){ 0 };
    p->calls_wake = p->calls_batch_wake = next;
    (void)pthread_mutex_unlock(&p->spent_lock);
    return calls;
}

void
proxy_take_requests(const struct proxy *p, proxy_request_cb each, void *arg)
{
    for (uint32_t i = 0; p && i < p->opts.workers; i++)
        access_log_take(p->workers[i]->access, each, arg);
}

void
proxy_stat_cells(const struct proxy *p, uint32_t cell, stat_caller_cb each, void *arg)
{
    struct stat_cell *first[WORKERS_MAX + 1];

    if (!p)
        return;
    for (uint32_t i = 0; i < p->opts.workers; i++)
        first[i] = stat_table_peek(p->workers[i]->stats, cell);
    first[p->opts.workers] = stat_table_peek(p->inherited, cell);
    stat_each_caller(first, p->opts.workers + 1, each, arg);
}

struct stat_table *
proxy_stat_table(const struct proxy *p, uint32_t worker)
{
    return p && worker < p->opts.workers ? p->workers[worker]->stats : NULL;
}

struct stat_table *
proxy_stat_inherited(const struct proxy *p)
{
    return p ? p->inherited : NULL;
}

static uint64_t
read_counter(const _Atomic uint64_t *c)
{
    return atomic_load_explicit(c, memory_order_relaxed);
}

static void
add_counters(struct proxy_counters *out, const struct worker_counters *c)
{
#define X(type, field, name, help) out->field += read_counter(&c->field);
#include <gossamer/metrics.def>
#undef X
    for (unsigned r = 0; r < REASON_COUNT; r++)
        out->refused[r] += read_counter(&c->refused[r]);
    for (unsigned i = 0; i < RETRY_CAUSES; i++)
        out->retries[i] += read_counter(&c->retries[i]);
    for (unsigned i = 0; i < PROXY_EJECTION_CAUSES; i++)
        out->ejections[i] += read_counter(&c->ejections[i]);
    out->loop_lag_us = GS_MAX(out->loop_lag_us, read_counter(&c->loop_lag_us));
}

void
proxy_counters(const struct proxy *p, struct proxy_counters *out)
{
    *out = (struct proxy_counters){ .rate_overflows = p ? rate_overflows(p->rates) : 0 };
    for (uint32_t i = 0; p && i < p->opts.workers; i++)
        add_counters(out, &p->workers[i]->counters);
}

struct proxy_outcomes
proxy_outcomes(const struct proxy *p, uint32_t tracker)
{
    struct proxy_outcomes o = { 0 };

    for (uint32_t i = 0; p && i < p->opts.workers; i++) {
        const struct endpoint_state *at = proxy_endpoint(p, i, tracker);

        if (at && at->good_ms > o.good_ms)
            o.good_ms = at->good_ms;
    }
    for (uint32_t i = 0; p && i < p->opts.workers; i++) {
        const struct endpoint_state *at = proxy_endpoint(p, i, tracker);

        if (!at || at->fruitless_ms < o.good_ms)
            continue;
        o.client_errors += at->client_errors;
        o.cancelled += at->cancelled;
        if (at->fruitless_ms > o.last_ms) {
            o.last_ms = at->fruitless_ms;
            o.last_status = at->last_status;
        }
    }
    return o;
}

const char *
proxy_ejection_cause_text(uint32_t cause)
{
    _Static_assert(PROXY_EJECTION_CAUSES == OUTLIER_FAULTS, "each fault is a cause");
    return outlier_fault_text((enum outlier_fault)cause);
}
