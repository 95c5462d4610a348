/* workloads.c - see workloads.h. Each instance in the file is one workload with one port. So is a
 * service without instances, which only calls others. */
#include "mesh/node/workloads.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>

#include "mesh/config/config.h"
#include "mesh/node/node.h"

/* ---- the owners of listening sockets ---- */

static bool
is_before(const struct gs_addr *a, const struct gs_addr *b)
{
    if (a->port != b->port)
        return a->port < b->port;
    return a->family != b->family ? a->family < b->family : memcmp(a->ip, b->ip, sizeof(a->ip)) < 0;
}

static size_t
owner_index(const struct instance_owners *all, const struct gs_addr *a)
{
    return GS_VEC_LOWER_BOUND(all, o, is_before(&o->instance, a));
}

static uint32_t
owner_of(const struct instance_owners *all, const struct gs_addr *a)
{
    size_t at = owner_index(all, a);

    return at < all->count && gs_addr_eq(&all->items[at].instance, a) ? all->items[at].uid
                                                                      : GS_UID_NONE;
}

/* False: nothing has changed. */
static bool
put_owner(struct instance_owners *all, const struct gs_addr *a, uint32_t uid)
{
    size_t at = owner_index(all, a);

    if (uid == GS_UID_NONE || uid == owner_of(all, a))
        return false;
    if (owner_of(all, a) == GS_UID_NONE)
        (void)GS_VEC_INSERT(all, at);
    all->items[at] = (struct instance_owner){ *a, uid };
    return true;
}

/* Ask for the owners of all instances of the table, and forget all others. */
static void
refresh_owners(struct node_workloads *w, const struct workload_table *t)
{
    struct instance_owners former = w->owners;

    w->owners = (struct instance_owners){ NULL };
    for (size_t i = 0; i < t->services.count; i++) {
        for (size_t k = 0; k < t->services.items[i].instance_count; k++) {
            const struct gs_addr *a = &t->services.items[i].instances[k].address;
            uint32_t uid = gs_listen_uid(a);

            (void)put_owner(&w->owners, a, uid != GS_UID_NONE ? uid : owner_of(&former, a));
        }
    }
    gs_free(former.items);
}

/* ---- the configuration file ---- */

enum workload_protocol
node_workloads_protocol(enum config_protocol p)
{
    static const enum workload_protocol protocols[] = {
        [CONFIG_HTTP] = WORKLOAD_HTTP, [CONFIG_HTTP2] = WORKLOAD_HTTP2,
        [CONFIG_GRPC] = WORKLOAD_GRPC, [CONFIG_TCP] = WORKLOAD_TCP,
        [CONFIG_AUTO] = WORKLOAD_AUTO,
    };

    return protocols[p];
}

static struct workload
workload_of(const struct config_service *s, const struct config_instance *in, uint32_t owner,
            struct gs_arena *a)
{
    struct label *labels = gs_arena_alloc(a, (in->labels.count + 1) * sizeof(*labels));
    struct workload_port *port = gs_arena_alloc(a, sizeof(*port));

    for (size_t i = 0; i < in->labels.count; i++)
        labels[i] = (struct label){ gs_slice_str(in->labels.items[i].name),
                                    gs_slice_str(in->labels.items[i].value) };
    *port = (struct workload_port){
        .service = s->name,
        .port = (uint16_t)s->port,
        .protocol = node_workloads_protocol(s->protocol),
        .address = in->address,
        .check = { in->health.http,
                   in->health.grpc && strcmp(in->health.grpc, "true") == 0 ? "" : in->health.grpc,
                   in->health.host, in->health.interval_ms, in->health.timeout_ms, in->health.rise,
                   in->health.fall },
        .owner = owner
    };
    return (struct workload){
        .ns = s->ns,
        .name = s->name,
        .account = s->identity.service_account ? s->identity.service_account : s->name,
        .labels = labels,
        .label_count = (uint32_t)in->labels.count,
        .uid = s->identity.uid != CONFIG_UINT_NONE ? s->identity.uid : GS_UID_NONE,
        .outbound = s->outbound,
        .ports = port,
        .port_count = 1,
    };
}

struct workload_table *
node_workloads_preview(const struct node_workloads *w, const struct config *c)
{
    static const struct config_instance only_calls;
    GS_VEC(struct workload) all = { 0 };
    struct workload_table *t;
    struct gs_arena arena;

    gs_arena_init(&arena, NULL, 0, 4096);
    for (size_t i = 0; i < c->services.count; i++) {
        const struct config_service *s = &c->services.items[i];

        if (s->instances.count == 0)
            *GS_VEC_PUSH(&all) = workload_of(s, &only_calls, GS_UID_NONE, &arena);
        for (size_t k = 0; k < s->instances.count; k++) {
            const struct config_instance *in = &s->instances.items[k];

            *GS_VEC_PUSH(&all) = workload_of(s, in, owner_of(&w->owners, &in->address), &arena);
        }
    }
    t = workload_table_new(&(struct workload_list){
        all.items, all.count, c->node, c->ns, w->outbounds.items, (uint32_t)w->outbounds.count });
    gs_free(all.items);
    gs_arena_fini(&arena);
    return t;
}

/* ---- publishing ---- */

static void
publish(struct node_workloads *w)
{
    workload_table_unref(w->table);
    w->table = node_workloads_preview(w, w->node->config);
    (void)snapshot_set_workloads(w->node->hub, w->table);
}

void
node_workloads_reload(struct node_workloads *w)
{
    struct workload_table *t = node_workloads_preview(w, w->node->config);

    refresh_owners(w, t);
    workload_table_unref(t);
    publish(w);
}

void
node_workloads_learn(struct node_workloads *w, const struct gs_addr *instance)
{
    uint32_t former = owner_of(&w->owners, instance), uid = gs_listen_uid(instance);
    char address[GS_ADDR_TEXT];

    if (!put_owner(&w->owners, instance, uid))
        return;
    if (former != GS_UID_NONE)
        LOG_WARN("instance.user_changed", "endpoint=%s uid=%u former_uid=%u",
                 gs_addr_text(instance, address), uid, former);
    snapshot_reap(w->node->hub); /* each old snapshot may hold a table of its own */
    publish(w);
}

struct node_workloads *
node_workloads_new(struct node *n, const struct instance_owners *known)
{
    struct node_workloads *w = gs_zalloc(sizeof(*w));
    const struct config *c = n->config;

    w->node = n;
    for (size_t i = 0; known && i < known->count; i++)
        (void)put_owner(&w->owners, &known->items[i].instance, known->items[i].uid);
    *GS_VEC_PUSH(&w->outbounds) = c->proxy.outbound;
    for (size_t i = 0; i < c->services.count; i++) { /* in the order of listeners_bind() */
        if (c->services.items[i].outbound.family != 0)
            *GS_VEC_PUSH(&w->outbounds) = c->services.items[i].outbound;
    }
    for (size_t i = 0; i < c->proxy.forward.count; i++)
        *GS_VEC_PUSH(&w->outbounds) = c->proxy.forward.items[i].listen;
    node_workloads_reload(w);
    return w;
}

void
node_workloads_free(struct node_workloads *w)
{
    if (!w)
        return;
    workload_table_unref(w->table);
    gs_free(w->outbounds.items);
    gs_free(w->owners.items);
    gs_free(w);
}
