/* directory.c - indexes the meshed pods of all nodes by address, with the ports that
 * headless Services list for them. */
#include "proxy/state/directory.h"

#include <gossamer/base/alloc.h>

struct entry {
    struct pod_target target;
    struct headless_port *ports;
};

struct directory {
    uint64_t seq;          /* of the snapshot that the index was built from */
    struct gs_map by_ip;   /* its keys are in the snapshot */
    struct gs_arena arena; /* for the ports */
    struct entry entries[];
};

static struct gs_slice
key_of(const struct gs_addr *a)
{
    return gs_slice((const char *)a->ip, a->family == 4 ? 4 : sizeof(a->ip));
}

static uint32_t
pods_in(const struct service *s)
{
    return s && cluster_is_pod_service(s->name, s->port) ? s->endpoint_count : 0;
}

static bool
may_be_pod(const struct endpoint *e)
{
    return !e->origin && !e->is_limited && !e->is_far && !serving_is_holder(&e->serving);
}

/* Finds the pod behind an endpoint of `s`. A tenant can list any address in an EndpointSlice, so
 * only the pods of the Service's own namespace count. */
static struct entry *
pod_behind(const struct directory *d, const struct service *s, const struct endpoint *e)
{
    struct entry *pod = may_be_pod(e) ? gs_map_find(&d->by_ip, key_of(&e->addr)) : NULL;

    return pod && gs_slice_eq(pod->target.service->ns, s->ns) ? pod : NULL;
}

static struct headless_port *
port_of(const struct entry *pod, uint16_t port)
{
    struct headless_port *p = pod ? pod->ports : NULL;

    while (p && p->endpoint->addr.port != port)
        p = p->next;
    return p;
}

/* If two headless Services have the same port of a pod, all nodes choose the first name. */
static void
add_headless(struct directory *d, const struct service *s)
{
    GS_EACH(const struct endpoint, e, s->endpoints, s->endpoint_count) {
        struct entry *pod = pod_behind(d, s, e);
        struct headless_port *p = port_of(pod, e->addr.port);

        if (pod && !p) {
            p = gs_arena_alloc(&d->arena, sizeof(*p));
            *p = (struct headless_port){ s, e, e, pod->ports };
            pod->ports = p;
        } else if (p && gs_slice_cmp(s->name, p->service->name) < 0) {
            *p = (struct headless_port){ s, e, e, p->next };
        }
    }
}

static void
add_ports(struct directory *d, const struct snapshot *root)
{
    SNAPSHOT_EACH_SERVICE(s, root) {
        if (cluster_is_headless(root->cluster, s))
            add_headless(d, s);
    }
    SNAPSHOT_EACH_ENDPOINT(s, e, root) {
        struct headless_port *p =
            e->protocol == WORKLOAD_TCP ? port_of(pod_behind(d, s, e), e->addr.port) : NULL;

        if (p)
            p->declaring = e;
    }
}

/* Two nodes may list the same address, if the pod that had the address before is still shutting
 * down, or was on a node that is lost. The healthier endpoint (the one with the lower tier) then
 * wins. */
static struct directory *
build(const struct worker *w)
{
    const struct snapshot *root = w->root;
    struct directory *d;
    size_t count = 0;

    for (uint32_t i = 0; i < root->service_count; i++)
        count += pods_in(root->services[i]);
    d = gs_alloc(sizeof(*d) + count * sizeof(*d->entries));
    d->seq = root->seq;
    gs_map_init(&d->by_ip, w->opts->seed);
    gs_arena_init(&d->arena, NULL, 0, 4096);
    for (uint32_t i = 0; i < root->service_count; i++) {
        for (uint32_t k = 0; k < pods_in(root->services[i]); k++) {
            const struct endpoint *e = &root->services[i]->endpoints[k];
            struct entry *t = gs_map_find(&d->by_ip, key_of(&e->addr));
            bool is_taken = t && t->target.endpoint->tier <= e->tier;

            if (!may_be_pod(e) || is_taken)
                continue;
            if (!t) {
                t = &d->entries[--count];
                (void)gs_map_put(&d->by_ip, key_of(&e->addr), t);
            }
            *t = (struct entry){ { root->services[i], e } };
        }
    }
    add_ports(d, root);
    return d;
}

static const struct entry *
find(struct worker *w, const struct gs_addr *address)
{
    if (!w->directory || w->directory->seq != w->root->seq) {
        directory_free(w);
        w->directory = build(w);
    }
    return gs_map_find(&w->directory->by_ip, key_of(address));
}

struct pod_target
directory_find(struct worker *w, const struct gs_addr *address)
{
    const struct entry *pod = find(w, address);

    return pod ? pod->target : (struct pod_target){ NULL };
}

const struct headless_port *
directory_find_headless(struct worker *w, const struct gs_addr *address)
{
    return port_of(find(w, address), address->port);
}

void
directory_free(struct worker *w)
{
    if (!w->directory)
        return;
    gs_map_fini(&w->directory->by_ip);
    gs_arena_fini(&w->directory->arena);
    gs_free(w->directory);
    w->directory = NULL;
}
