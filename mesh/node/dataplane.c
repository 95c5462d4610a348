/* dataplane.c - see dataplane.h. */
#include "mesh/node/dataplane.h"

#include <gossamer/alloc.h>
#include <gossamer/listener.h>
#include <gossamer/proxy.h>

#include "mesh/config/config.h"
#include "mesh/peers/meshcall.h"
#include "mesh/host/port_owner.h"
#include "mesh/telemetry/evidence.h"

struct known_caller {
    struct known_caller *next;
    struct caller who;
};

struct node_proxy {
    struct node *node;
    struct proxy_caller *callers; /* in the arena */
    struct known_caller *known;   /* in the arena: all that were ever used, each once */
    struct gs_arena arena;
};

/* ---- callers ---- */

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
explain_proxy_port(const struct node_proxy *p, uint32_t callers, struct gs_why *why)
{
    uint32_t i = 0;

    while (i < callers && can_listen(&p->callers[i].outbound))
        i++;
    if (i == callers)
        port_owner_explain(&p->node->config->proxy.inbound, "proxy.inbound", why);
    else
        port_owner_explain(&p->callers[i].outbound,
                           i == 0 ? "proxy.outbound" : "services[].outbound", why);
}

static bool
same_caller(const struct caller *a, const struct caller *b)
{
    if (strcmp(a->name, b->name) != 0 || !gs_slice_eq(a->ns, b->ns) ||
        a->label_count != b->label_count)
        return false;
    for (uint32_t i = 0; i < a->label_count; i++) {
        if (!gs_slice_eq(a->labels[i].name, b->labels[i].name) ||
            !gs_slice_eq(a->labels[i].value, b->labels[i].value))
            return false;
    }
    return true;
}

/* A caller lives as long as the proxy, because a worker may still read an old one. */
static const struct caller *
intern_caller(struct node_proxy *p, const struct caller *c)
{
    struct known_caller *k = p->known;
    struct label *labels;

    while (k && !same_caller(&k->who, c))
        k = k->next;
    if (k)
        return &k->who;
    k = gs_arena_alloc(&p->arena, sizeof(*k));
    labels = gs_arena_alloc(&p->arena, (c->label_count + 1) * sizeof(*labels));
    for (uint32_t i = 0; i < c->label_count; i++)
        labels[i] = (struct label){ gs_arena_copy(&p->arena, c->labels[i].name),
                                    gs_arena_copy(&p->arena, c->labels[i].value) };
    *k = (struct known_caller){ p->known,
                                { gs_arena_strdup(&p->arena, gs_slice_str(c->name)),
                                  gs_arena_copy(&p->arena, c->ns), labels, c->label_count } };
    p->known = k;
    return &k->who;
}

static bool
all_have(const struct config_service *s, const struct config_label *l)
{
    for (size_t i = 0; i < s->instances.count; i++) {
        const struct config_labels *of = &s->instances.items[i].labels;
        size_t k = 0;

        while (k < of->count && (strcmp(of->items[k].name, l->name) != 0 ||
                                 strcmp(of->items[k].value, l->value) != 0))
            k++;
        if (k == of->count)
            return false;
    }
    return true;
}

static const struct caller *
service_caller(struct node_proxy *p, const struct config_service *s)
{
    struct label labels[POLICY_LABELS_MAX];
    struct caller c = { .ns = gs_slice_str(s->ns), .labels = labels };
    struct gs_arena arena;
    const struct caller *out;

    for (size_t i = 0; s->instances.count > 0 && i < s->instances.items[0].labels.count; i++) {
        const struct config_label *l = &s->instances.items[0].labels.items[i];

        if (c.label_count < GS_COUNT(labels) && all_have(s, l))
            labels[c.label_count++] =
                (struct label){ gs_slice_str(l->name), gs_slice_str(l->value) };
    }
    gs_arena_init(&arena, NULL, 0, 512);
    c.name = gs_arena_printf(&arena, "%s/%s", s->ns, s->name);
    out = intern_caller(p, &c);
    gs_arena_fini(&arena);
    return out;
}

/* Applications that use the node's outbound address are the service, if the node has exactly one,
 * else the node. Services with an outbound address of their own are identified by that, until there
 * are certificates. */
static const struct caller *
first_caller(struct node_proxy *p)
{
    const struct config *c = p->node->config;
    char name[512];

    if (c->services.count == 1)
        return service_caller(p, &c->services.items[0]);
    (void)snprintf(name, sizeof(name), "node/%s", c->node);
    return intern_caller(p, &(struct caller){ .name = name, .ns = gs_slice_str(c->ns) });
}

void
node_proxy_update_callers(struct node_proxy *p)
{
    if (p)
        atomic_store(&p->callers[0].who, first_caller(p));
}

/* Returns how many there are. */
static uint32_t
make_callers(struct node_proxy *p)
{
    const struct config *c = p->node->config;
    uint32_t n = 1;

    p->callers = gs_arena_zalloc(&p->arena, (c->services.count + 1) * sizeof(*p->callers));
    p->callers[0].outbound = c->proxy.outbound;
    p->callers[0].who = first_caller(p);
    for (size_t i = 0; i < c->services.count; i++) {
        const struct config_service *s = &c->services.items[i];

        if (s->outbound.family != 0)
            p->callers[n++] = (struct proxy_caller){ service_caller(p, s), s->outbound };
    }
    return n;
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
    struct proxy_options o = { .caller_count = make_callers(p),
                               .inbound = c->proxy.inbound,
                               .ready = gs_fsm_is(&n->phase, NODE_READY),
                               .control_fds = fds,
                               .workers = options->workers,
                               .shared = options->one_thread ? n->loop : NULL,
                               .hub = n->hub,
                               .ejections = options->ejections,
                               .suspect_hints = options->suspect_hints,
                               .observations = evidence_wake(n->evidence),
                               .credential_key = options->credential_key,
                               .node = c->node,
                               .access_file = c->access_log.file,
                               .id = n->id,
                               .seed = gs_rng_seed_from_system() };
    gs_err e;

    o.callers = p->callers;
    e = proxy_start(&o, &n->proxy, why);
    if (e == GS_E_IN_USE)
        explain_proxy_port(p, o.caller_count, why);
    return e;
}

gs_err
node_proxy_start(const struct node_proxy_options *o, struct node_proxy **out, struct gs_why *why)
{
    struct node_proxy *p = gs_zalloc(sizeof(*p));
    int fds[WORKERS_MAX + 1];
    gs_err e;

    p->node = o->node;
    gs_arena_init(&p->arena, NULL, 0, 1024);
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
    gs_arena_fini(&p->arena);
    gs_free(p);
}
