/* build_names.c - builds the table that maps each host name and port to a service and a virtual
 * host. If two services have the same host and port, the one that comes first in this list gets it:
 *
 *     0  svc.ns.svc                              ClusterIPs and pods rely on this form
 *     1  names with a dot, as they are           this node's namespace first
 *     2  svc.ns  svc.ns.svc  svc.ns.svc.cluster.local  svc.ns.mesh
 *     3  svc  svc.mesh                           of this node's namespace
 *     4  svc.mesh                                of another namespace, if only one has the name
 *     5  virtual hosts without a service, and addresses of ServiceEntries */
#include "mesh/model/compile/build.h"

#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/pulse.h>

#include "mesh/model/records/host.h"

#define NAME_BYTES_MAX 512

struct naming {
    const struct model *m;
    struct names *out;
    /* The services whose names are in the shards that this flush rebuilds. */
    GS_VEC(const struct catalog_service *) services;
    struct gs_buf text;
    const char *suffixes[5]; /* what may follow "svc.ns" */
    size_t suffix_count;
};

struct target { /* what a name leads to */
    uint16_t port;
    uint32_t service, vhost;
};

static void
put_scoped(struct naming *n, struct target t, struct gs_slice host, struct gs_slice ns)
{
    char text[2 * NAME_BYTES_MAX];

    (void)snprintf(text, sizeof(text), "%.*s/%.*s", GS_SLICE_FMT(host), GS_SLICE_FMT(ns));
    (void)names_put(n->out, gs_slice_str(text), t.port, t.service, t.vhost);
}

/* Adds a host name for the callers in `to`. Returns GS_E_EXISTS if the name is for all namespaces,
 * and an earlier target already has it. */
static gs_err
put_for(struct naming *n, struct target t, struct gs_slice host, struct audience to)
{
    gs_pulse_beat();
    if (audience_has(to, GS_SLICE_NONE))
        return names_put(n->out, host, t.port, t.service, t.vhost);
    for (size_t i = 0; i < to.count; i++)
        put_scoped(n, t, host, audience_at(to, i));
    return GS_E_OK;
}

/* Adds a host name of a service. A name from a ServiceEntry is only for the namespaces in its
 * exportTo. If an earlier service already has the entry's domain, the name is still added for the
 * callers in the entry's own namespace. */
static void
put_host(struct naming *n, const struct catalog_service *s, struct gs_slice host)
{
    struct target t = { s->port, s->id, s->vhost };
    struct audience to = { .count = 0 };

    if (outside_entry(s))
        to = object_audience(external_offer(s)->entry, NULL);
    if (put_for(n, t, host, to) == GS_E_EXISTS && external_is_domain(s))
        put_scoped(n, t, host, s->ns);
}

static void
add_name(struct naming *n, const struct catalog_service *s, const char *between, struct gs_slice ns,
         const char *suffix)
{
    /* The service must already have its blob, so that requests for the name can be routed. */
    GS_ASSERT(s->blob);
    /* Do not extend a domain: example.com in the namespace dev must not get example.com.dev. */
    if (external_is_domain(s) && (between[0] || suffix[0]))
        return;
    gs_buf_clear(&n->text);
    (void)gs_buf_put(&n->text, s->name.ptr, s->name.len);
    (void)gs_buf_put_str(&n->text, between);
    (void)gs_buf_put(&n->text, ns.ptr, ns.len);
    (void)gs_buf_put_str(&n->text, suffix);
    if (!n->text.failed)
        put_host(n, s, gs_buf_slice(&n->text));
    /* A name that did not fit is skipped. No request can have such a long host. */
    n->text.failed = false;
}

static bool
is_near(const struct naming *n, const struct catalog_service *s)
{
    return gs_slice_eq(s->ns, n->m->o.ns);
}

static int
compare_names(const void *a, const void *b)
{
    const struct catalog_service *const *x = a, *const *y = b;

    return gs_slice_cmp((*x)->name, (*y)->name) ?: gs_slice_cmp((*x)->ns, (*y)->ns);
}

/* Adds the services whose name has a dot. With `near`, it adds those of this node's namespace, and
 * otherwise those of the other namespaces. */
static void
add_dotted(struct naming *n, bool near)
{
    const struct catalog *c = &n->m->catalog;

    for (size_t i = 0; i < c->dotted.count; i++) {
        if (c->touched.has[c->dotted.items[i]->shard] && is_near(n, c->dotted.items[i]) == near)
            add_name(n, c->dotted.items[i], "", GS_SLICE_NONE, "");
    }
}

/* Adds "svc.mesh" for each service of another namespace, if no second namespace has a service of
 * that name. It filters and sorts n->services in place. */
static void
add_unambiguous(struct naming *n)
{
    const struct catalog_service **sorted = n->services.items;
    size_t count = 0, end;

    for (size_t i = 0; i < n->services.count; i++) {
        if (!catalog_is_private(sorted[i]))
            sorted[count++] = sorted[i];
    }
    if (count > 0)
        qsort(sorted, count, sizeof(const struct catalog_service *), compare_names);
    for (size_t i = 0; i < count; i = end) {
        end = i + 1;
        while (end < count && gs_slice_eq(sorted[end]->name, sorted[i]->name))
            end++;
        GS_ASSERT(end > i);
        if (is_near(n, sorted[i]) || !gs_slice_eq(sorted[i]->ns, sorted[end - 1]->ns))
            continue;
        for (size_t k = i; k < end; k++)
            add_name(n, sorted[k], "", GS_SLICE_NONE, ".mesh");
    }
}

/* Adds a name of a virtual host without a service, but only for the callers that its
 * VirtualServices apply to. For other callers, adding the name would hide a wildcard host that
 * covers the same name. */
static void
put_virtual(struct naming *n, const struct ruled_host *h, struct gs_slice name)
{
    struct object_range all = objects_of_host(&n->m->objects.virtual_services, h->name);

    for (size_t i = 0; i < all.count; i++) {
        if (catalog_host(&n->m->catalog, h->name, all.items[i].o->ns).count == 0)
            (void)put_for(n, (struct target){ h->port, NO_ID, h->id }, name,
                          object_audience(all.items[i].o, NULL));
    }
}

/* Adds the names of a virtual host without a service: "api.example.com" as it is, or all forms of a
 * name such as "web.default". */
static void
add_virtual(struct naming *n, const struct ruled_host *h)
{
    ptrdiff_t dot = gs_slice_rfind(h->name, '.');
    bool qualified = dot > 0 && gs_slice_find(h->name, '.') == dot && h->name.ptr[0] != '*';
    bool near = qualified && gs_slice_eq(gs_slice_from(h->name, (size_t)dot + 1), n->m->o.ns);

    if (qualified && !near)
        names_set_namespace(n->out, n->m->o.ns);
    if (!n->m->catalog.touched.has[h->shard])
        return;
    for (size_t i = 0; i < (qualified ? n->suffix_count : 1); i++) {
        gs_buf_clear(&n->text);
        (void)gs_buf_printf(&n->text, "%.*s%s", GS_SLICE_FMT(h->name), n->suffixes[i]);
        put_virtual(n, h, gs_buf_slice(&n->text));
    }
    if (near) {
        put_virtual(n, h, gs_slice_head(h->name, (size_t)dot));
        gs_buf_clear(&n->text);
        (void)gs_buf_printf(&n->text, "%.*s.mesh", (int)dot, h->name.ptr);
        put_virtual(n, h, gs_buf_slice(&n->text));
    }
}

static void
add_addresses(struct naming *n, const struct catalog_service *s)
{
    const struct service_entry *se = outside_entry(s);
    char text[GS_ADDR_TEXT];

    for (size_t i = 0; se && i < se->addresses.count; i++) {
        struct gs_slice bits = se->addresses.items[i].text, ip = bits;
        struct gs_addr a;

        (void)gs_slice_cut(&bits, '/', &ip);
        if (!gs_addr_parse_ip(&a, ip) ||
            (bits.ptr && !gs_slice_eq(bits, gs_slice_str(a.family == 4 ? "32" : "128"))))
            continue;
        ip = gs_slice_str(gs_addr_text(&a, text));
        put_host(n, s, gs_slice_head(ip, ip.len - strlen(":0")));
    }
}

static void
add_services(struct naming *n)
{
    const struct catalog_service *const *items = n->services.items;

    for (size_t i = 0; i < n->services.count; i++) {
        served_add(n->m, items[i], n->out);
        names_put_service(n->out, &items[i]->blob->service, items[i]->vhost);
        if (gs_slice_find(items[i]->name, '.') < 0)
            add_name(n, items[i], ".", items[i]->ns, ".svc");
    }
    add_dotted(n, true);
    add_dotted(n, false);
    for (size_t i = 0; i < n->services.count; i++) {
        /* In a namespace named "mesh", skip the first suffix, which is empty. It would give the
         * name SERVICE.mesh, but that name is assigned by other rules below. */
        for (size_t k = gs_slice_eq(items[i]->ns, GS_SLICE("mesh")); k < n->suffix_count; k++)
            add_name(n, items[i], ".", items[i]->ns, n->suffixes[k]);
    }
    for (size_t i = 0; i < n->services.count; i++) {
        if (!is_near(n, items[i]))
            continue;
        add_name(n, items[i], "", GS_SLICE_NONE, "");
        add_name(n, items[i], "", GS_SLICE_NONE, ".mesh");
    }
    add_unambiguous(n);
}

struct names *
build_names(const struct model *m)
{
    const struct catalog *c = &m->catalog;
    struct naming n = { .m = m,
                        .out = names_renew(snapshot_current(m->o.hub)->names, &c->touched),
                        .suffixes = { "", ".svc", ".svc.cluster.local", ".mesh",
                                      host_domain_suffix() } };

    GS_ASSERT(c->touched.has[NAMES_SHARD_OTHER]);
    n.suffix_count = GS_COUNT(n.suffixes) - (strcmp(n.suffixes[2], host_domain_suffix()) == 0);
    gs_buf_init(&n.text, NAME_BYTES_MAX);
    for (size_t i = 0; i < c->count; i++) {
        if (c->touched.has[c->items[i]->shard])
            *GS_VEC_PUSH(&n.services) = c->items[i];
    }
    /* Is any service in another namespace than this node's? Services are sorted by namespace, so it
     * is enough to check the first and the last. */
    if (c->count > 0 && (!is_near(&n, c->items[0]) || !is_near(&n, c->items[c->count - 1])))
        names_set_namespace(n.out, m->o.ns);
    add_services(&n);
    for (size_t i = 0; i < m->hosts.count; i++) {
        if (m->hosts.items[i]->service == NO_ID)
            add_virtual(&n, m->hosts.items[i]);
    }
    for (size_t i = 0; i < c->count; i++)
        add_addresses(&n, c->items[i]);
    gs_free(n.services.items);
    gs_buf_fini(&n.text);
    return n.out;
}
