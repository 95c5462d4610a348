/* dataplane.c - starts, configures and drains the proxy, and connects it to the control thread.
 * With proxy.mode off a node has no proxy, so the small wrappers at the end handle that case for
 * their callers. */
#include "mesh/node/dataplane.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/listener.h>
#include <gossamer/proxy.h>
#include <gossamer/totals.h>

#include "mesh/model/config/config.h"
#include "mesh/model/config/config_apply.h"
#include "mesh/node/identity/keydist.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/instances/workloads.h"
#include "mesh/node/peers/peer_query.h"
#include "mesh/node/host/listeners.h"
#include "mesh/node/evidence.h"
#include "mesh/node/history/traces.h"

struct node_proxy {
    struct node *node;
};

/* ---- sockets between the control thread and the workers ---- */

/* Opens the socket pairs between the control thread and the workers, and writes the workers' ends
 * to worker_fds. Each worker gets one for the API requests that other nodes send here. One more
 * carries this node's requests to other nodes. See proxy_options.control_fds. */
static gs_err
open_control_fds(const struct node_proxy_options *o, int *worker_fds, struct gs_why *why)
{
    gs_err e = GS_E_OK;
    uint32_t n = 0;
    int pair[2];

    while (n <= o->workers && (e = gs_socket_pair(pair, why)) == GS_E_OK) {
        if (n < o->workers)
            o->serve_peers(o->admin, pair[0]);
        else
            o->node->peers.calls = peer_queries_new(o->node->loop, pair[0]);
        worker_fds[n++] = pair[1];
    }
    while (e != GS_E_OK && n > 0)
        gs_fd_close(worker_fds[--n]);
    return e;
}

/* ---- start ---- */

static struct proxy_listener *
take_listeners(struct listeners *all, struct proxy_options *o)
{
    struct proxy_listener *taken = gs_calloc(all->count, sizeof(*taken));

    for (uint32_t caller = 0; caller < o->outbound_count; caller++) {
        for (struct listener *l = all->items; l < all->items + all->count; l++) {
            if (l->used && l->role == LISTENER_OUTBOUND && l->caller == caller)
                taken[o->listener_count++] = (struct proxy_listener){ caller, listeners_take(l) };
        }
    }
    o->listeners = taken;
    o->inbound_fd = listeners_take(listeners_get(all, LISTENER_INBOUND));
    o->former_inbound_fd = -1;
    for (struct listener *l = all->items; l < all->items + all->count; l++) {
        if (l->role == LISTENER_INBOUND && l->copy >= 0)
            o->former_inbound_fd = listeners_take(l);
    }
    return taken;
}

static void
start(struct node_proxy *p, const struct node_proxy_options *options, const int *fds)
{
    struct node *n = p->node;
    const struct config *c = n->config;
    struct proxy_options o = { .ready = gs_fsm_is(&n->phase, NODE_READY),
                               .outbounds = n->workloads->outbounds.items,
                               .outbound_count = (uint32_t)n->workloads->outbounds.count,
                               .control_fds = fds,
                               .workers = options->workers,
                               .shared = options->one_thread ? n->loop : NULL,
                               .hub = n->hub,
                               .stat_names = n->stat_names,
                               .spending = n->spending,
                               .ejections = options->ejections,
                               .suspect_hints = options->suspect_hints,
                               .observations = evidence_wake(n->evidence),
                               .trust = n->identity->trust,
                               .on_key_bundle = keydist_on_bundle,
                               .on_invite = keydist_on_invite,
                               .on_key_fetched = keydist_on_fetched,
                               .identity_arg = n->identity->keydist,
                               .node = c->node,
                               .corporate = c->corporate.http.host || c->corporate.https.host
                                                ? &c->corporate
                                                : NULL,
                               .access_file = c->access_log.file,
                               .id = n->id,
                               .seed = gs_rng_seed_from_system() };
    const char **forwards = gs_calloc(c->proxy.forward.count + 1, sizeof(*forwards));
    struct proxy_listener *listeners;

    for (o.forwards = forwards; o.forward_count < c->proxy.forward.count; o.forward_count++)
        forwards[o.forward_count] = c->proxy.forward.items[o.forward_count].to;
    listeners = take_listeners(options->listeners, &o);
    n->proxy = proxy_new(&o);
    gs_free(listeners);
    gs_free(forwards);
    proxy_import(n->proxy, options->learned);
    proxy_start(n->proxy);
    n->traces = traces_new(n->loop, c, n->proxy);
}

gs_err
node_proxy_start(const struct node_proxy_options *o, struct node_proxy **out, struct gs_why *why)
{
    struct node_proxy *p = gs_zalloc(sizeof(*p));
    int fds[WORKERS_MAX + 1];
    gs_err e;

    p->node = o->node;
    *out = p;
    e = open_control_fds(o, fds, why);
    if (e == GS_E_OK)
        start(p, o, fds);
    return e;
}

void
node_proxy_configure(struct node *n)
{
    const struct config *c = n->config;

    n->peers.buffer_mb = c->proxy.buffer_mb > 0 ? c->proxy.buffer_mb : n->buffer_mb;
    (void)snapshot_configure(
        n->hub, &(struct snapshot_settings){
                    .connect_ms = c->timeouts.connect_ms,
                    .head_ms = c->timeouts.head_ms,
                    .body_idle_ms = c->timeouts.body_idle_ms,
                    .stream_idle_ms = config_is_given(c, schema_find("timeouts.body_idle"))
                                          ? c->timeouts.body_idle_ms
                                          : 0,
                    .response_ms = c->timeouts.response_ms,
                    .idle_ms = c->timeouts.idle_ms,
                    .drain_ms = c->timeouts.drain_ms,
                    .access_format = c->access_log.format,
                    .access_percent = c->access_log.percent,
                    .access_max_mb = c->access_log.max_mb,
                    .access_keep = c->access_log.keep,
                    .address = n->gossip_addr,
                    .buffer_mb = n->peers.buffer_mb,
                    .traces = c->tracing.endpoint != NULL,
                    .trace_share = config_trace_share(c->tracing.sample),
                    .is_unprotected = !c->proxy.overload_protection,
                    .llm_ignored = !c->metrics.llm,
                    .egress_denied = c->egress == CONFIG_EGRESS_DENY });
    traces_configure(n->traces);
}

size_t
node_proxy_suspect_hints(struct node *n, struct gs_id out[static SUSPECT_HINTS_MAX])
{
    return n->proxy ? proxy_suspect_hints(n->proxy, out) : 0;
}

void
node_proxy_adopt(struct node *n, int fd, const char *tunnel)
{
    if (n->proxy)
        proxy_adopt(n->proxy, fd, tunnel);
    else
        gs_fd_close(fd);
}

void
node_proxy_drain(struct node *n, enum proxy_end how, const struct proxy_drain_events *events)
{
    if (n->proxy)
        proxy_drain(n->proxy, how, events);
    else
        events->done(events->arg);
}

void
node_proxy_escalate(struct node *n, enum proxy_end how)
{
    if (n->proxy)
        proxy_escalate(n->proxy, how);
}

bool
node_has_cut(const struct node *n)
{
    return n->proxy && proxy_has_cut(n->proxy);
}

uint64_t
node_proxy_in_flight(const struct node *n)
{
    struct proxy_counters c;

    proxy_counters(n->proxy, &c);
    return c.exchanges_open;
}

void
node_proxy_trim(struct node *n)
{
    if (n->proxy)
        proxy_trim(n->proxy);
}

void
node_proxy_export(struct node *n, struct gs_buf *out)
{
    if (n->proxy)
        proxy_export(n->proxy, n->loop->now_ms, out);
}

uint64_t
node_proxy_refused(const struct node_proxy *p)
{
    struct proxy_counters c;

    proxy_counters(p ? p->node->proxy : NULL, &c);
    return c.mesh_not_ready;
}

void
node_proxy_free(struct node_proxy *p)
{
    if (!p)
        return;
    traces_free(p->node->traces);
    proxy_free(p->node->proxy);
    peer_queries_free(p->node->peers.calls);
    gs_free(p);
}

struct totals
node_take_spent(struct node *n, struct gs_wake *next)
{
    return proxy_take_spent(n->proxy, next);
}
