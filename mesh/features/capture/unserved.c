/* unserved.c - lists the addresses that nothing can serve. Start reading at unserved_find(). It
 * first collects the ports of services that have neither an endpoint nor a route, and then looks up
 * the addresses of those services. */
#include "mesh/features/capture/unserved.h"

#include <stdlib.h>

#include <gossamer/addresses.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/map.h>
#include <gossamer/cluster.h>
#include <gossamer/workload.h>

#include "mesh/features/capture/process/refused.h"

/* The most addresses that are listed for one port of a service. The status of a Kubernetes Service
 * can list any number of load balancers. */
#define HOST_ADDRESSES_MAX 16

struct candidate { /* an unserved port, whose addresses are not known yet */
    struct unserved_port port;
    unsigned address_count;
    struct candidate *next; /* the next unserved port of the same host */
};

struct search {
    const struct snapshot *root;
    struct gs_map callers; /* the namespaces that have callers on this node */
    struct gs_map by_host; /* host -> list of struct candidate */
    struct unserved *out;
};

/* ---- services ---- */

/* Returns why a service can take no connection, or NULL if the proxy might find an endpoint for it.
 * An endpoint with weight 0 still counts as usable if the service has sticky sessions, or if its
 * protocol is not plain TCP. */
static const char *
why_empty(const struct service *s)
{
    const struct subset *all = &s->subsets[SUBSET_ALL];

    if (all->count > 0)
        return NULL;
    for (uint32_t i = 0; i < all->other_count; i++) {
        if (all->others[i]->tier != TIER_PENDING && all->others[i]->excluded == EXCLUDE_NONE)
            return s->protocol == WORKLOAD_TCP && !all->is_sticky ? "its endpoints have weight 0"
                                                                  : NULL;
    }
    return all->other_count > 0 ? "none of its endpoints is ready" : "it has no endpoint";
}

static bool
has_route(const struct search *z, const struct route_table *tables, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (tables[i].namespace_count == 0)
            return true;
        if (GS_ANY(k, tables[i].namespace_count, gs_map_find(&z->callers, tables[i].namespaces[k])))
            return true;
    }
    return false;
}

static bool
is_routed(const struct search *z, const struct service *s, const struct virtual_host *v)
{
    return v && (has_route(z, v->connection_tables, v->connection_table_count) ||
                 (s->protocol != WORKLOAD_TCP && has_route(z, v->tables, v->table_count)));
}

static uint64_t
hash_of(struct gs_slice ns, struct gs_slice name, uint16_t port)
{
    return gs_hash(name.ptr, name.len, gs_hash(ns.ptr, ns.len, port));
}

/* Adds s to the candidates for refusal if it has no endpoint and no route. `suffix` is the ending
 * that hosts have in the table of addresses: "svc" or "mesh". */
static void
consider(struct search *z, const struct service *s, const char *suffix)
{
    struct gs_arena *a = &z->out->arena;
    const char *why = why_empty(s);
    struct host_target to;
    struct gs_slice host;
    struct candidate *c;

    if (s->kind != SERVICE_MESH)
        return;
    *GS_VEC_PUSH(&z->out->served) = hash_of(s->ns, s->name, s->port);
    if (!why)
        return;
    host = GS_ARENA_SLICE(a, "%.*s.%.*s.%s", GS_SLICE_FMT(s->name), GS_SLICE_FMT(s->ns), suffix);
    to = snapshot_find(z->root, host, s->port, s->ns);
    if (to.service != s || is_routed(z, s, to.vhost))
        return;
    z->out->served.count--;
    c = gs_arena_zalloc(a, sizeof(*c));
    c->port = (struct unserved_port){ .address.port = s->port,
                                      .ns = gs_slice(host.ptr + s->name.len + 1, s->ns.len),
                                      .name = gs_slice_head(host, s->name.len),
                                      .why = why };
    c->next = gs_map_put(&z->by_host, host, c);
}

/* ---- addresses ---- */

static void
add_address(struct search *z, struct gs_addr address, const char *host)
{
    for (struct candidate *c = gs_map_find(&z->by_host, gs_slice_str(host)); c; c = c->next) {
        address.port = c->port.address.port;
        c->port.address = address;
        if (c->address_count++ < HOST_ADDRESSES_MAX)
            *GS_VEC_PUSH(z->out) = c->port;
        else
            z->out->omitted++;
    }
}

/* Adds the Kubernetes addresses of the unserved ports in z to the list. Several Services may share
 * the address of a load balancer. The proxy routes that address only to the first of those
 * Services, so the later ones are skipped. */
static void
add_cluster(struct search *z, const struct cluster_table *t)
{
    for (size_t i = 0; t && i < t->addresses.count; i++) {
        const struct cluster_address *a = &t->addresses.items[i];

        if (a->host && (i == 0 || !gs_addr_eq(&a->ip, &a[-1].ip)))
            add_address(z, a->ip, a->host);
    }
}

static void
add_virtual(struct search *z, const struct address_table *t)
{
    for (size_t i = 0; t && i < t->entries.count; i++)
        add_address(z, addresses_from_number(t->entries.items[i].ip), t->entries.items[i].host);
}

/* ---- the list ---- */

static int
by_address(const void *left, const void *right)
{
    const struct unserved_port *a = left, *b = right;

    return gs_addr_cmp(&a->address, &b->address);
}

static int
by_rank(const void *left, const void *right)
{
    const struct unserved_port *a = left, *b = right;
    int order = GS_CMP(a->rank, b->rank) ?: gs_slice_cmp(a->ns, b->ns);

    return order != 0 ? order : by_address(a, b);
}

static int
by_number(const void *left, const void *right)
{
    return GS_CMP(*(const uint64_t *)left, *(const uint64_t *)right);
}

/* Cuts the list to REFUSED_MAX. The namespaces with the most addresses lose theirs first. */
static void
shorten(struct unserved *u)
{
    /* All ranks are still 0, so this sorts by namespace. */
    qsort(u->items, u->count, sizeof(*u->items), by_rank);
    for (size_t i = 1; i < u->count; i++) {
        if (gs_slice_eq(u->items[i].ns, u->items[i - 1].ns))
            u->items[i].rank = u->items[i - 1].rank + 1;
    }
    qsort(u->items, u->count, sizeof(*u->items), by_rank);
    u->omitted += u->count - REFUSED_MAX;
    u->count = REFUSED_MAX;
}

void
unserved_find(struct unserved *u, const struct snapshot *root, enum unserved_scope scope,
              struct gs_slice ns)
{
    struct search z = { .root = root, .out = u };

    gs_map_init(&z.callers, 0);
    gs_map_init(&z.by_host, 0);
    if (scope == UNSERVED_CAPTURE)
        (void)gs_map_put(&z.callers, ns, u);
    for (size_t i = 0; root->workloads && i < root->workloads->count; i++)
        (void)gs_map_put(&z.callers, gs_slice_str(root->workloads->items[i].ns), u);
    SNAPSHOT_EACH_SERVICE(s, root) {
        if (scope == UNSERVED_PODS || s->protocol == WORKLOAD_TCP)
            consider(&z, s, scope == UNSERVED_PODS ? "svc" : "mesh");
    }
    if (scope == UNSERVED_PODS)
        add_cluster(&z, root->cluster);
    else
        add_virtual(&z, root->addresses);
    if (u->count > REFUSED_MAX)
        shorten(u);
    GS_VEC_SORT(u, by_address);
    GS_VEC_SORT(&u->served, by_number);
    gs_map_fini(&z.callers);
    gs_map_fini(&z.by_host);
}

const struct unserved_port *
unserved_at(const struct unserved *u, const struct gs_addr *a)
{
    size_t at = GS_VEC_LOWER_BOUND(u, p, gs_addr_cmp(&p->address, a) < 0);

    return at < u->count && gs_addr_cmp(&u->items[at].address, a) == 0 ? &u->items[at] : NULL;
}

bool
unserved_has_served(const struct unserved *u, const struct unserved_port *p)
{
    uint64_t hash = hash_of(p->ns, p->name, p->address.port);
    size_t at = GS_VEC_LOWER_BOUND(&u->served, h, *h < hash);

    return at < u->served.count && u->served.items[at] == hash;
}

struct unserved *
unserved_new(void)
{
    struct unserved *u = gs_zalloc(sizeof(*u));

    gs_arena_init(&u->arena, NULL, 0, 4096);
    return u;
}

void
unserved_free(struct unserved *u)
{
    if (!u)
        return;
    gs_arena_fini(&u->arena);
    gs_free(u->served.items);
    gs_free(u->items);
    gs_free(u);
}
