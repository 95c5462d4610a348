/* dataplane.c - see dataplane.h. */
#include "mesh/node/dataplane.h"

#include <gossamer/alloc.h>
#include <gossamer/listener.h>
#include <gossamer/proxy.h>

#include "mesh/config/config.h"
#include "mesh/identity/doors.h"
#include "mesh/identity/identity.h"
#include "mesh/node/attribution.h"
#include "mesh/peers/meshcall.h"
#include "mesh/host/port_owner.h"
#include "mesh/telemetry/evidence.h"

struct node_proxy {
    struct node *node;
};

/* ---- ports ---- */

static bool
can_listen(const struct gs_addr *addr)
{
    struct gs_why ignored;
    int fd = gs_listen_tcp(addr, false, &ignored);

    if (fd >= 0)
        gs_fd_close(fd);
    return fd >= 0;
}

/* The proxy could not listen on one of its addresses, and has closed the others. */
static void
explain_proxy_port(const struct proxy_options *o, struct gs_why *why)
{
    uint32_t i = 0;

    while (i < o->caller_count && can_listen(&o->callers[i].outbound))
        i++;
    if (i == o->caller_count)
        port_owner_explain(&o->inbound, "proxy.inbound", why);
    else
        port_owner_explain(&o->callers[i].outbound,
                           i == 0 ? "proxy.outbound" : "services[].outbound", why);
}

/* ---- sockets between the control thread and the workers ---- */

/* worker_fds: one socket per worker for requests of other nodes, and one more for requests of this
 * node. See proxy_options.control_fds. */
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
            o->node->peers.calls = meshcalls_new(o->node->loop, pair[0]);
        worker_fds[n++] = pair[1];
    }
    while (e != GS_E_OK && n > 0)
        gs_fd_close(worker_fds[--n]);
    return e;
}

/* ---- start ---- */

static gs_err
start(struct node_proxy *p, const struct node_proxy_options *options, const int *fds,
      struct gs_why *why)
{
    struct node *n = p->node;
    const struct config *c = n->config;
    struct proxy_options o = { .inbound = c->proxy.inbound,
                               .ready = gs_fsm_is(&n->phase, NODE_READY),
                               .control_fds = fds,
                               .workers = options->workers,
                               .shared = options->one_thread ? n->loop : NULL,
                               .hub = n->hub,
                               .ejections = options->ejections,
                               .suspect_hints = options->suspect_hints,
                               .observations = evidence_wake(n->evidence),
                               .trust = n->identity->trust,
                               .on_offer = doors_on_offer,
                               .offer_arg = n->identity->doors,
                               .node = c->node,
                               .access_file = c->access_log.file,
                               .id = n->id,
                               .seed = gs_rng_seed_from_system() };
    gs_err e;

    n->callers = node_callers_new(n, &o);
    e = proxy_start(&o, &n->proxy, why);
    if (e == GS_E_IN_USE)
        explain_proxy_port(&o, why);
    if (e == GS_E_OK)
        node_callers_reload(n->callers);
    return e;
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
    return e == GS_E_OK ? start(p, o, fds, why) : e;
}

void
node_proxy_configure(struct node *n)
{
    const struct config *c = n->config;

    (void)snapshot_configure(
        n->hub, &(struct snapshot_settings){ .connect_ms = c->timeouts.connect_ms,
                                             .head_ms = c->timeouts.head_ms,
                                             .body_idle_ms = c->timeouts.body_idle_ms,
                                             .response_ms = c->timeouts.response_ms,
                                             .idle_ms = c->timeouts.idle_ms,
                                             .drain_ms = c->timeouts.drain_ms,
                                             .access_format = c->access_log.format,
                                             .access_percent = c->access_log.percent,
                                             .access_max_mb = c->access_log.max_mb,
                                             .access_keep = c->access_log.keep,
                                             .address = n->gossip_addr,
                                             .buffer_mb = c->proxy.buffer_mb,
                                             .llm_ignored = !c->metrics.llm,
                                             .egress_denied = c->egress == CONFIG_EGRESS_DENY });
}

void
node_proxy_drain(struct node_proxy *p, void (*done)(void *arg), void *arg)
{
    proxy_drain(p->node->proxy, p->node->loop, done, arg);
}

uint64_t
node_proxy_refused(const struct node_proxy *p)
{
    struct proxy_counters c;

    proxy_counters(p ? p->node->proxy : NULL, &c);
    return c.mesh_not_ready;
}

void
node_proxy_force_stop(struct node_proxy *p)
{
    proxy_force_stop(p->node->proxy);
}

void
node_proxy_free(struct node_proxy *p)
{
    if (!p)
        return;
    proxy_free(p->node->proxy);
    meshcalls_free(p->node->peers.calls);
    node_callers_free(p->node->callers);
    gs_free(p);
}
