/* cluster.c - stores the addresses of a Kubernetes cluster in a sorted table that snapshots share.
 * The proxy looks up there whether an address is a Service's ClusterIP, or is otherwise inside the
 * cluster. */
#include <gossamer/cluster.h>

#include <gossamer/base/alloc.h>

static int
compare_addresses(const void *a, const void *b)
{
    const struct cluster_address *x = a, *y = b;

    return gs_addr_cmp_ip(&x->ip, &y->ip) ?: (x->host == NULL) - (y->host == NULL);
}

static int
compare_names(const void *a, const void *b)
{
    const struct cluster_name *x = a, *y = b;

    return gs_slice_cmp(x->ns, y->ns) ?: gs_slice_cmp(x->name, y->name);
}

struct cluster_table *
cluster_new(void)
{
    struct cluster_table *t = gs_zalloc(sizeof(*t));

    t->refs = 1;
    gs_arena_init(&t->arena, NULL, 0, 4096);
    return t;
}

void
cluster_add(struct cluster_table *t, const struct gs_addr *ip, const char *host)
{
    struct cluster_address *a = GS_VEC_PUSH(&t->addresses);

    *a = (struct cluster_address){ *ip,
                                   host ? gs_arena_strdup(&t->arena, gs_slice_str(host)) : NULL };
    a->ip.port = 0;
}

void
cluster_add_without_ip(struct cluster_table *t, const char *ns, const char *name, bool is_alias)
{
    *GS_VEC_PUSH(&t->without_ip) =
        (struct cluster_name){ gs_arena_copy(&t->arena, gs_slice_str(ns)),
                               gs_arena_copy(&t->arena, gs_slice_str(name)), is_alias };
}

void
cluster_seal(struct cluster_table *t)
{
    GS_VEC_SORT(&t->addresses, compare_addresses);
    GS_VEC_SORT(&t->without_ip, compare_names);
}

struct cluster_table *
cluster_ref(struct cluster_table *t)
{
    if (t)
        t->refs++;
    return t;
}

void
cluster_unref(struct cluster_table *t)
{
    if (!t || --t->refs > 0)
        return;
    gs_free(t->addresses.items);
    gs_free(t->subnets.items);
    gs_free(t->own.items);
    gs_free(t->without_ip.items);
    gs_arena_fini(&t->arena);
    gs_free(t);
}

static const struct cluster_address *
find(const struct cluster_table *t, const struct gs_addr *a)
{
    size_t at = GS_VEC_LOWER_BOUND(&t->addresses, e, gs_addr_cmp_ip(&e->ip, a) < 0);

    return at < t->addresses.count && gs_addr_cmp_ip(&t->addresses.items[at].ip, a) == 0
               ? &t->addresses.items[at]
               : NULL;
}

const char *
cluster_host(const struct cluster_table *t, const struct gs_addr *a)
{
    const struct cluster_address *found = t ? find(t, a) : NULL;

    return found ? found->host : NULL;
}

bool
cluster_has_subnet_of(const struct cluster_table *t, const struct gs_addr *a)
{
    return t && GS_ANY(i, t->subnets.count,
                       gs_addr_in_range(a, &t->subnets.items[i].addr, t->subnets.items[i].bits));
}

bool
cluster_contains(const struct cluster_table *t, const struct gs_addr *a)
{
    return cluster_has_subnet_of(t, a) || (t && find(t, a));
}

static const struct cluster_name *
find_without_ip(const struct cluster_table *t, const struct service *s)
{
    const struct cluster_name key = { s->ns, s->name };
    size_t at;

    if (!t)
        return NULL;
    at = GS_VEC_LOWER_BOUND(&t->without_ip, e, compare_names(e, &key) < 0);
    return at < t->without_ip.count && compare_names(&t->without_ip.items[at], &key) == 0
               ? &t->without_ip.items[at]
               : NULL;
}

bool
cluster_is_headless(const struct cluster_table *t, const struct service *s)
{
    const struct cluster_name *found = find_without_ip(t, s);

    return found && !found->is_alias;
}

bool
cluster_is_alias(const struct cluster_table *t, const struct service *s)
{
    const struct cluster_name *found = find_without_ip(t, s);

    return found && found->is_alias;
}
