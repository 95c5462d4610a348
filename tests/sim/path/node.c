/* node.c - a node: one process with a proxy on one loop (--threads 1), and its snapshots. */
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/listener.h>
#include <gossamer/cluster.h>

#include "proxy/state/local.h"
#include "tests/sim/path/mesh.h"

#define OUTBOUND_PORT 4140
#define INBOUND_PORT 4143
#define REAP_NS (100 * MS)

static struct gs_addr
at_port(const struct machine *m, uint16_t port)
{
    struct gs_addr a = m->address;

    a.port = port;
    return a;
}

static struct gs_id
id_of(const struct machine *m)
{
    return (struct gs_id){ { (uint8_t)(m->index + 1) } };
}

/* ---- snapshots ---- */

static void
build_endpoint(struct node *n, struct gs_arena *a, const char *service, const struct instance *from,
               struct endpoint *e)
{
    char key[64];

    (void)snprintf(key, sizeof(key), "%s/%s", service, from->name);
    GS_ASSERT(trackers_get(n->trackers, gs_slice_str(key), &e->tracker) == GS_E_OK);
    e->addr = from->address;
    e->hash = trackers_evidence(n->trackers, e->tracker)->id;
    e->generation = atomic_load(&trackers_at(n->trackers, e->tracker)->generation);
    e->tier = from->tier;
    e->weight = 100;
    e->serving = (struct serving){ from->models, from->slots };
    e->may_be_tls = n->mesh->setup.pods;
    e->protocol = n->mesh->setup.protocol;
    e->local = from->machine == n->machine;
    e->owner = id_of(from->machine);
    e->is_limited = from->is_limited;
    if (!from->nowhere)
        e->mesh = at_port(from->machine, INBOUND_PORT);
    e->node = gs_slice_str(gs_arena_printf(a, "n%u", from->machine->index));
    e->service = gs_slice_str(service);
}

static uint32_t
version_at(const struct mesh *m, const struct endpoint *e)
{
    for (uint32_t i = 0; i < m->instance_count; i++) {
        if (gs_addr_eq(&m->instances[i].address, &e->addr))
            return m->instances[i].version;
    }
    GS_UNREACHABLE("an endpoint is an instance");
}

static bool
has_policy(const struct outlier_policy *p)
{
    return p->base_ms > 0;
}

/* The endpoints of a version, or all. Like the model, use only the best tier that is not empty. */
static void
build_subset(struct mesh *m, struct service_blob *b, uint32_t version, struct subset *s)
{
    const struct endpoint *endpoints = b->service.endpoints;
    uint32_t count = b->service.endpoint_count;
    const struct endpoint **list = gs_arena_zalloc(&b->arena, (count + 1) * sizeof(*list));
    const struct endpoint **others = gs_arena_zalloc(&b->arena, (count + 1) * sizeof(*others));
    enum endpoint_tier best = TIER_PENDING;

    for (uint32_t i = 0; i < count; i++) {
        if ((version == 0 || version_at(m, &endpoints[i]) == version) && endpoints[i].tier < best)
            best = endpoints[i].tier;
    }
    for (uint32_t i = 0; i < count && best < TIER_PENDING; i++) {
        if (version != 0 && version_at(m, &endpoints[i]) != version)
            continue;
        if (endpoints[i].tier == best)
            list[s->count++] = &endpoints[i];
        else
            others[s->other_count++] = &endpoints[i];
    }
    s->others = others;
    s->endpoints = list;
    s->panic = best != TIER_HEALTHY;
    s->outliers = has_policy(&m->setup.outliers) ? &m->setup.outliers : NULL;
    s->connections = m->setup.connections;
    s->stat_out = 2 * version;
    s->stat_in = 2 * version + 1;
}

/* One rule for all requests, with a weight for each version. NULL: none. */
static struct vhost_blob *
build_rule(const struct mesh *m)
{
    struct vhost_blob *b;
    struct route_table *table;
    struct route_rule *rule;
    struct route_backend *backends;

    if (m->weights[0] + m->weights[1] == 0 && !m->setup.retries && m->setup.rule_timeout_ms == 0 &&
        !m->setup.actions && !m->setup.rate)
        return NULL;
    b = vhost_blob_new(NULL);
    table = gs_arena_zalloc(&b->arena, sizeof(*table));
    rule = gs_arena_zalloc(&b->arena, sizeof(*rule));
    backends = gs_arena_zalloc(&b->arena, VERSIONS * sizeof(*backends));
    for (uint32_t v = 0; v < VERSIONS; v++) {
        backends[v] = (struct route_backend){ .subset = v + 1, .weight = m->weights[v] };
        rule->weight_total += m->weights[v];
    }
    if (rule->weight_total == 0)
        backends[0] =
            (struct route_backend){ .subset = SUBSET_ALL, .weight = rule->weight_total = 1 };
    rule->backends = backends;
    rule->backend_count = VERSIONS;
    rule->retries = m->setup.retries;
    rule->timeout_ms = m->setup.rule_timeout_ms;
    rule->actions = m->setup.actions;
    table->rules = rule;
    table->rule_count = 1;
    b->vhost.tables = table;
    b->vhost.table_count = 1;
    b->vhost.limits = m->setup.rate;
    b->vhost.reads_body = m->setup.rate && m->setup.rate->reads_body;
    b->vhost.limit_count = m->setup.rate != NULL;
    vhost_blob_seal(b);
    return b;
}

static void
build_service(struct mesh *m, struct service_blob *b)
{
    static const char *const names[] = { "", "v1", "v2" };
    struct subset *subsets = gs_arena_zalloc(&b->arena, GS_COUNT(names) * sizeof(*subsets));

    for (uint32_t v = 0; v < GS_COUNT(names); v++) {
        subsets[v].name = gs_slice_str(names[v]);
        build_subset(m, b, v, &subsets[v]);
    }
    b->service.subsets = subsets;
    b->service.subset_count = GS_COUNT(names);
}

static void
reap(void *subject, uint64_t starts)
{
    struct node *n = subject;

    if (!n->hub || n->starts != starts)
        return;
    snapshot_reap(n->hub);
    trackers_reap(n->trackers);
    if (snapshot_live_roots(n->hub) > 1 ||
        trackers_used(n->trackers) > snapshot_current(n->hub)->services[0]->endpoint_count *
                                         snapshot_current(n->hub)->service_count)
        machines_at(machines.now_ns + REAP_NS, reap, n, starts);
}

static struct service_blob *
build_pods(struct node *n, struct names *names)
{
    const struct mesh *m = n->mesh;
    struct service_blob *b = service_blob_new(n->trackers, NULL);
    struct endpoint *e = gs_arena_zalloc(&b->arena, INSTANCES_MAX * sizeof(*e));
    struct subset *all = gs_arena_zalloc(&b->arena, sizeof(*all));
    uint32_t count = 0;

    for (uint32_t i = 0; i < m->instance_count; i++) {
        if (!m->instances[i].listed)
            continue;
        build_endpoint(n, &b->arena, "default/pods:4142", &m->instances[i], &e[count]);
        e[count].addr.port = POD_INBOUND_PORT;
        e[count++].protocol = WORKLOAD_AUTO;
    }
    all->stat_out = all->stat_in = NO_ID;
    b->service = (struct service){
        1, GS_SLICE("default"), GS_SLICE(POD_SERVICE), POD_INBOUND_PORT, all, 1, e, count
    };
    service_blob_seal(b);
    GS_ASSERT(names_put(names, GS_SLICE("pods.default.svc"), POD_INBOUND_PORT, 1, NO_ID) ==
              GS_E_OK);
    GS_ASSERT(names_put(names, GS_SLICE("tools.default.svc"), 80, 0, NO_ID) == GS_E_OK);
    return b;
}

static void
publish(struct node *n)
{
    struct mesh *m = n->mesh;
    struct service_blob *b = service_blob_new(n->trackers, NULL);
    struct endpoint *e = gs_arena_zalloc(&b->arena, INSTANCES_MAX * sizeof(*e));
    struct service_blob *all[2] = { b };
    struct vhost_blob *rule = build_rule(m);
    struct names *names = names_new();
    uint32_t count = 0;

    for (uint32_t i = 0; i < m->instance_count; i++) {
        if (m->instances[i].listed)
            build_endpoint(n, &b->arena, "default/tools:80", &m->instances[i], &e[count++]);
        b->service.has_models |= m->instances[i].models != NULL;
        b->service.has_serving |= b->service.has_models || m->instances[i].slots > 0;
    }
    b->service.ns = GS_SLICE("default");
    b->service.name = GS_SLICE("tools");
    b->service.port = 80;
    b->service.may_be_tls = m->setup.pods;
    b->service.protocol = m->setup.protocol;
    b->service.endpoints = e;
    b->service.endpoint_count = count;
    build_service(m, b);
    service_blob_seal(b);
    GS_ASSERT(names_put(names, GS_SLICE("tools"), 80, 0, rule ? 0 : NO_ID) == GS_E_OK);
    GS_ASSERT(names_put(names, GS_SLICE("tools.default"), 80, 0, rule ? 0 : NO_ID) == GS_E_OK);
    names_put_service(names, &b->service, rule ? 0 : NO_ID);
    all[1] = m->setup.pods ? build_pods(n, names) : NULL;
    (void)snapshot_publish(
        n->hub, &(struct snapshot_parts){ all, all[1] ? 2 : 1, &rule, rule != NULL, names });
    machines_at(machines.now_ns + REAP_NS, reap, n, n->starts);
}

/* ---- the process ---- */

void
node_init(struct mesh *m, uint32_t index)
{
    struct node *n = &m->nodes[index];

    n->mesh = m;
    n->machine = &machines.at[index];
    n->outbounds[0] = at_port(n->machine, OUTBOUND_PORT);
    n->outbounds[1] = at_port(n->machine, OUTBOUND_PORT + (m->setup.pods ? 10 : 1));
}

static int
listen_at(struct gs_addr a)
{
    int fd = gs_listen_tcp(&a, false, NULL);

    GS_ASSERT(fd >= 0);
    return fd;
}

/* The pod on this node: the caller on the first one, else an instance. */
static struct workload
pod_of(const struct node *n, struct workload_port ports[static 2])
{
    struct workload w = { "default", "agent", "agent", .uid = GS_UID_NONE,
                          .pod = { CALLER_NETNS, "agent-0", { CALLER_IP } } };
    const struct instance *i =
        n->machine->index > 0 ? &n->mesh->instances[n->machine->index - 1] : NULL;

    if (!i)
        return w;
    ports[0] = (struct workload_port){ "tools", 80, .address = i->address };
    ports[1] = (struct workload_port){ POD_SERVICE, POD_INBOUND_PORT,
                                       .address = at_port(n->machine, POD_INBOUND_PORT) };
    w.ports = ports;
    w.port_count = 2;
    w.pod = (struct workload_pod){ CALLER_NETNS + 1 + i->index,
                                   i->name,
                                   { at_port(n->machine, 0) },
                                   &i->address.port,
                                   .probe_port_count = 1 };
    return w;
}

/* The second outbound address identifies the workload default/other. */
static void
publish_workloads(struct node *n)
{
    struct workload all[2] = { { "default", "other", "other", .uid = GS_UID_NONE,
                                 .outbound = n->outbounds[1] } };
    struct workload_port ports[2];
    struct workload_table *t;
    size_t count = 1;

    if (n->mesh->setup.pods) {
        struct cluster_table *c = cluster_new();

        if (n->machine->index == 0 || n->mesh->instances[n->machine->index - 1].listed)
            all[count++] = pod_of(n, ports);
        cluster_add(c, &CLUSTER_IP, "tools.default");
        if (n->mesh->setup.headless)
            cluster_add_without_ip(c, "default", "tools", false);
        c->knocks = true;
        (void)snapshot_set_cluster(n->hub, c);
        cluster_unref(c);
    }
    t = workload_table_new(&(struct workload_list){ all, count, "sim", "default", n->outbounds,
                                                    GS_COUNT(n->outbounds) });
    (void)snapshot_set_workloads(n->hub, t);
    workload_table_unref(t);
}

static void
start(struct node *n)
{
    struct proxy_listener listeners[GS_COUNT(n->outbounds)];
    struct proxy_options o = { .outbounds = n->outbounds,
                               .outbound_count =
                                   n->mesh->setup.two_callers || n->mesh->setup.forwards ? 2 : 1,
                               .forwards = (const char *const[]){ "tools:80" },
                               .forward_count = n->mesh->setup.forwards,
                               .listeners = listeners,
                               .former_inbound_fd = -1,
                               .inbound_fd = listen_at(at_port(n->machine, INBOUND_PORT)),
                               .ready = true,
                               .workers = 1,
                               .node = "sim",
                               .access_file = ACCESS_FILE,
                               .id = id_of(n->machine),
                               .seed = n->mesh->setup.seed };

    n->loop = loop_sim_new(n->machine, "worker0", n->mesh->setup.seed * 64 + n->machine->index);
    n->trackers = trackers_new();
    n->hub = snapshot_hub_new(n->trackers, 1);
    (void)snapshot_configure(n->hub, &n->mesh->setup.timeouts);
    publish_workloads(n);
    publish(n);
    o.shared = n->loop;
    o.hub = n->hub;
    for (uint32_t i = 0; i < o.outbound_count; i++)
        listeners[o.listener_count++] = (struct proxy_listener){ i, listen_at(n->outbounds[i]) };
    n->proxy = proxy_new(&o);
    proxy_accept(n->proxy, PROXY_ACCEPT_ALL);
    if (n->mesh->setup.pods) {
        const int fds[] = { listen_at(at_port(n->machine, POD_OUTBOUND_PORT)),
                            listen_at(at_port(n->machine, POD_INBOUND_PORT)) };

        proxy_pod_add(n->proxy, CALLER_NETNS + n->machine->index, fds, GS_COUNT(fds));
    }
}

static void
on_drained(void *arg)
{
    ((struct node *)arg)->drained = true;
}

static void
node_free(struct node *n)
{
    while (!n->drained && machines_step())
        ;
    GS_ASSERT(n->drained);
    for (int i = 0; i < 4; i++) /* closing its last wakes takes more turns of the loop */
        mesh_run(n->mesh, MS);
    mesh_judge_rest(n->mesh, n);
    proxy_free(n->proxy);
    n->proxy = NULL;
    snapshot_hub_free(n->hub);
    n->hub = NULL;
    trackers_free(n->trackers);
    gs_loop_free(n->loop);
    n->loop = NULL;
}

void
node_drain(struct node *n)
{
    if (n->drains)
        return;
    n->drains = true;
    machine_trace(n->machine, NULL, "drains", 0, 0);
    proxy_drain(n->proxy, PROXY_CLOSE,
                &(struct proxy_drain_events){ n->loop, on_drained, NULL, n });
}

/* Free the memory of a killed process with the usual functions, cut off from all other machines. */
static void
kill(struct node *n)
{
    loop_freeze(n->loop, false);
    loop_kill(n->loop);
    node_drain(n);
    proxy_escalate(n->proxy, PROXY_ABORT);
    node_free(n);
}

static void
stop(struct node *n)
{
    node_drain(n);
    node_free(n);
}

static void
republish(struct node *n)
{
    if (n->mesh->setup.pods)
        publish_workloads(n);
    publish(n);
}

static const struct program proxy_alone = { start, republish, kill, stop };

static const struct program *
program_of(const struct node *n)
{
    return n->mesh->setup.program ? n->mesh->setup.program : &proxy_alone;
}

void
node_start(struct node *n)
{
    GS_ASSERT(!n->proxy);
    n->starts++;
    n->drains = n->drained = false;
    machine_trace(n->machine, NULL, "starts", n->starts, 0);
    program_of(n)->start(n);
}

void
node_publish(struct node *n)
{
    n->mesh->changed_ns = machines.now_ns;
    program_of(n)->publish(n);
}

void
node_kill(struct node *n)
{
    machine_trace(n->machine, NULL, "killed", 0, 0);
    n->mesh->changed_ns = machines.now_ns;
    program_of(n)->kill(n);
}

void
node_stop(struct node *n)
{
    if (n->proxy)
        program_of(n)->stop(n);
}

/* ---- what it knows ---- */

struct proxy_counters
node_counters(const struct node *n)
{
    struct proxy_counters c;

    proxy_counters(n->proxy, &c);
    return c;
}

void
cell_add(const struct proxy *p, uint32_t cell, struct stat_sum *sum)
{
    const struct stat_table *t;

    for (uint32_t worker = 0; (t = proxy_stat_table(p, worker)); worker++) {
        for (const struct stat_cell *c = stat_table_peek(t, cell); c; c = stat_cell_next(c))
            stat_sum_add(sum, c);
    }
}

uint64_t
retries_in(const struct stat_sum *s)
{
    uint64_t n = 0;

    for (unsigned i = 0; i < RETRY_CAUSES; i++)
        n += s->retries[i];
    return n;
}

struct stat_sum
node_stat(const struct node *n)
{
    const struct snapshot *s = snapshot_current(n->hub);
    struct stat_sum sum = { 0 };

    for (uint32_t i = 0; s->service_count > 0 && i < s->services[0]->subset_count; i++)
        cell_add(n->proxy, s->services[0]->subsets[i].stat_out, &sum);
    return sum;
}

uint32_t
node_tracker_number(const struct node *n, const struct instance *i)
{
    const struct service *s = snapshot_current(n->hub)->services[0];

    for (uint32_t k = 0; k < s->endpoint_count; k++) {
        if (gs_addr_eq(&s->endpoints[k].addr, &i->address))
            return s->endpoints[k].tracker;
    }
    GS_UNREACHABLE("the instance is listed nowhere");
}

struct tracker *
node_tracker(const struct node *n, const struct instance *i)
{
    return trackers_at(n->trackers, node_tracker_number(n, i));
}

bool
node_ejects(const struct node *n, const struct instance *i)
{
    return atomic_load(&node_tracker(n, i)->ejection) != 0;
}

void
nodes_set_full(struct mesh *m, bool is_full)
{
    for (uint32_t i = 0; i < m->node_count; i++) {
        struct worker *w = m->nodes[i].proxy->workers[0];

        atomic_fetch_add(&w->proxy->held_bytes, is_full ? overload_limit(w) : -overload_limit(w));
        loop_touch(w->loop);
        overload_update(w);
        expect(m, (w->loop->blocks.pressure == GS_PRESSURE_FULL) == is_full);
    }
}

void
node_set_overrun(struct mesh *m, bool is_overrun)
{
    m->nodes[m->node_count - 1].loop->blocks.overrun = is_overrun;
}
