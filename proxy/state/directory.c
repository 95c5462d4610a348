/* directory.c - indexes the meshed pods of all nodes by address. */
#include "proxy/state/directory.h"

#include <gossamer/base/alloc.h>

struct directory {
    uint64_t seq;        /* of the snapshot that the index was built from */
    struct gs_map by_ip; /* its keys are in the snapshot */
    struct pod_target targets[];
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
    d = gs_alloc(sizeof(*d) + count * sizeof(*d->targets));
    d->seq = root->seq;
    gs_map_init(&d->by_ip, w->opts->seed);
    for (uint32_t i = 0; i < root->service_count; i++) {
        for (uint32_t k = 0; k < pods_in(root->services[i]); k++) {
            const struct endpoint *e = &root->services[i]->endpoints[k];
            struct pod_target *t = gs_map_find(&d->by_ip, key_of(&e->addr));
            bool is_taken = t && t->endpoint->tier <= e->tier;

            if (e->origin || e->is_limited || e->is_far || is_taken)
                continue;
            if (!t)
                (void)gs_map_put(&d->by_ip, key_of(&e->addr), t = &d->targets[--count]);
            *t = (struct pod_target){ root->services[i], e };
        }
    }
    return d;
}

struct pod_target
directory_find(struct worker *w, const struct gs_addr *address)
{
    const struct pod_target *t;

    if (!w->directory || w->directory->seq != w->root->seq) {
        directory_free(w);
        w->directory = build(w);
    }
    t = gs_map_find(&w->directory->by_ip, key_of(address));
    return t ? *t : (struct pod_target){ NULL };
}

void
directory_free(struct worker *w)
{
    if (w->directory)
        gs_map_fini(&w->directory->by_ip);
    gs_free(w->directory);
    w->directory = NULL;
}
