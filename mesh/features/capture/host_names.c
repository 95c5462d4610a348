/* host_names.c - lists the names of each service and virtual host for the hosts file. */
#include "mesh/features/capture/host_names.h"

#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/workload.h>

#define PORTS_SHOWN 16

struct target {
    struct gs_slice ns, name;
    uint16_t port;
    const struct service *service; /* NULL if the target is a virtual host */
    const struct virtual_host *vhost;
};

static int
compare_hosts(const struct target *a, const struct target *b)
{
    return gs_slice_cmp(a->name, b->name) ?: gs_slice_cmp(a->ns, b->ns);
}

static int
compare_targets(const void *left, const void *right)
{
    const struct target *a = left, *b = right;

    return compare_hosts(a, b) ?: a->port - b->port;
}

/* Adds the name NAME + suffix to h, or NAME.NS + suffix if ns is not empty. The name is added only
 * if the proxy would route it to t when a caller in the namespace `from` uses it. Returns whether
 * the name was added. */
static bool
add_name(const struct snapshot *root, const struct target *t, struct gs_slice ns,
         const char *suffix, struct gs_slice from, struct gs_arena *a, struct named_host *h)
{
    char text[2 * HOST_BYTES_MAX];
    struct host_target to;

    (void)snprintf(text, sizeof(text), "%.*s%s%.*s%s", GS_SLICE_FMT(t->name), ns.len ? "." : "",
                   GS_SLICE_FMT(ns), suffix);
    if (!plan_allows_name(gs_slice_str(text)))
        return false;
    to = snapshot_find(root, gs_slice_str(text), t->port, from);
    if (to.service != t->service || (!t->service && to.vhost != t->vhost))
        return false;
    h->names[h->name_count++] = gs_arena_copy(a, gs_slice_str(text));
    return true;
}

static bool
has_workload_in(const struct workload_table *w, struct gs_slice ns)
{
    return GS_ANY(i, w->count, gs_slice_eq(gs_slice_str(w->items[i].ns), ns));
}

/* Returns the names for the target t. All applications on a machine share one hosts file, whatever
 * their namespace. So a service outside the node's own namespace `ns` gets its bare name, such as
 * "web", only if that name is unambiguous, and an application of the service's namespace runs
 * here. */
static struct named_host
name_host(const struct snapshot *root, const struct target *t, struct gs_slice ns,
          struct gs_arena *a)
{
    struct named_host h = { .ns = gs_arena_copy(a, t->ns), .name = gs_arena_copy(a, t->name) };
    bool is_unambiguous;

    if (!add_name(root, t, t->ns, ".mesh", t->ns, a, &h) && gs_slice_find(t->name, '.') < 0)
        return h;
    is_unambiguous = add_name(root, t, GS_SLICE(""), ".mesh", t->ns, a, &h);
    (void)add_name(root, t, t->ns, ".svc.cluster.local", t->ns, a, &h);
    if (gs_slice_eq(t->ns, ns) || (is_unambiguous && has_workload_in(root->workloads, t->ns)))
        (void)add_name(root, t, GS_SLICE(""), "", t->ns, a, &h);
    return h;
}

void
host_names_list(const struct snapshot *root, struct gs_slice ns, struct gs_arena *a,
                struct named_hosts *out)
{
    struct target *all = gs_calloc(root->service_count + root->vhost_count + 1, sizeof(*all));
    size_t count = 0;

    for (uint32_t i = 0; i < root->service_count; i++) {
        const struct service *s = root->services[i];

        if (s)
            all[count++] =
                (struct target){ .ns = s->ns, .name = s->name, .port = s->port, .service = s };
    }
    for (uint32_t i = 0; i < root->vhost_count; i++) {
        const struct virtual_host *v = root->vhosts[i];
        ptrdiff_t dot = v && v->service == NO_ID ? gs_slice_rfind(v->name, '.') : -1;

        if (dot > 0)
            all[count++] = (struct target){ .ns = gs_slice_from(v->name, (size_t)dot + 1),
                                            .name = gs_slice_head(v->name, (size_t)dot),
                                            .port = v->port,
                                            .vhost = v };
    }
    qsort(all, count, sizeof(*all), compare_targets);
    for (size_t i = 0, end; i < count; i = end) {
        struct named_host h = name_host(root, &all[i], ns, a);

        h.ports = gs_arena_printf(a, "%u", all[i].port);
        for (end = i + 1; end < count && compare_hosts(&all[i], &all[end]) == 0; end++) {
            if (end - i <= PORTS_SHOWN)
                h.ports = end - i == PORTS_SHOWN
                              ? gs_arena_printf(a, "%s,...", h.ports)
                              : gs_arena_printf(a, "%s,%u", h.ports, all[end].port);
        }
        if (h.name_count > 0)
            *GS_VEC_PUSH(out) = h;
    }
    gs_free(all);
}
