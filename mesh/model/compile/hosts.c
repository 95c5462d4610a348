/* hosts.c - virtual hosts: the hosts and ports that have rules. There is one for each service that
 * a route or a RateLimit applies to, and one on port 80 for each other host of a VirtualService. As
 * for services, a blob is rebuilt if the hash of its input changed. */
#include "mesh/model/compile/build.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/stats.h>

#include "mesh/model/records/http_route.h"
#include "mesh/model/records/kinds.h"

#define HTTP_PORT 80 /* of hosts that are no service, as in Istio */
#define INPUT_BYTES_MAX (16u << 20)

/* ---- the list ---- */

static int
compare(const struct ruled_host *h, struct gs_slice name, uint16_t port)
{
    int order = gs_slice_cmp(h->name, name);

    return order != 0 ? order : (int)h->port - (int)port;
}

/* The lowest free id. */
static uint32_t
take_id(struct hosts *h)
{
    uint32_t id = h->id_free;

    while (id < h->ids.count && h->ids.items[id])
        id++;
    if (id == h->ids.count)
        (void)GS_VEC_PUSH(&h->ids);
    h->ids.items[id] = true;
    h->id_free = id + 1;
    return id;
}

/* Finds or adds a host. NULL: there are VIRTUAL_HOSTS_MAX. */
static struct ruled_host *
get_host(struct hosts *h, struct gs_slice name, uint16_t port)
{
    size_t at = GS_VEC_LOWER_BOUND(h, x, compare(*x, name, port) < 0);
    struct ruled_host *host;

    if (at < h->count && compare(h->items[at], name, port) == 0)
        return h->items[at];
    if (h->count >= VIRTUAL_HOSTS_MAX) {
        if (!h->full)
            LOG_ERROR("host.left_out", "host=%.*s why=\"there are %d hosts with rules already\"",
                      GS_SLICE_FMT(name), VIRTUAL_HOSTS_MAX);
        h->full = true;
        return NULL;
    }
    host = gs_zalloc(sizeof(*host) + name.len + 1);
    memcpy(host->text, name.ptr, name.len);
    host->name = gs_slice(host->text, name.len);
    host->port = port;
    host->id = take_id(h);
    *GS_VEC_INSERT(h, at) = host;
    h->changed = true;
    return host;
}

static void
drop_unused(struct hosts *h)
{
    size_t kept = 0;

    for (size_t i = 0; i < h->count; i++) {
        struct ruled_host *host = h->items[i];

        if (host->used) {
            h->items[kept++] = host;
            continue;
        }
        h->ids.items[host->id] = false;
        h->id_free = host->id < h->id_free ? host->id : h->id_free;
        gs_free(host);
        h->changed = true;
    }
    h->count = kept;
}

void
hosts_fini(struct hosts *h)
{
    for (size_t i = 0; i < h->count; i++)
        gs_free(h->items[i]);
    gs_free(h->items);
    gs_free(h->ids.items);
    *h = (struct hosts){ 0 };
}

/* ---- which hosts have rules ---- */

struct host_policy { /* the objects for one host and port */
    struct object_list http_routes, rate_limits;
    const struct object *virtual_services[ROUTE_TABLES_MAX], *connection_routes[ROUTE_TABLES_MAX];
    size_t virtual_service_count, connection_route_count;
};

/* False: there is none. */
static bool
policy_init(struct host_policy *p, const struct model *m, const struct catalog_service *s,
            struct gs_slice name, uint16_t port)
{
    p->http_routes = p->rate_limits = (struct object_list){ 0 };
    p->virtual_service_count =
        resolve_policies(m, &m->objects.virtual_services, s, name, p->virtual_services);
    p->connection_route_count =
        s ? resolve_policies(m, &m->objects.connection_routes, s, name, p->connection_routes) : 0;
    if (s)
        http_routes_find(m, s, &p->http_routes);
    resolve_objects(m, &m->objects.rate_limits, s, name, &p->rate_limits);
    for (size_t i = p->rate_limits.count; i-- > 0;) {
        uint16_t only = p->rate_limits.items[i]->active->object->rate.port.n;

        if (only != 0 && only != port)
            GS_VEC_REMOVE(&p->rate_limits, i);
    }
    return p->virtual_service_count + p->connection_route_count + p->http_routes.count +
               p->rate_limits.count >
           0;
}

static void
policy_fini(struct host_policy *p)
{
    gs_free(p->http_routes.items);
    gs_free(p->rate_limits.items);
}

static void
use_host(struct model *m, struct catalog_service *s, struct gs_slice name, uint16_t port)
{
    struct host_policy p;
    struct ruled_host *host =
        policy_init(&p, m, s, name, port) ? get_host(&m->hosts, name, port) : NULL;

    policy_fini(&p);
    if (!host)
        return;
    host->used = true;
    host->service = s ? s->id : NO_ID;
    if (s)
        s->vhost = host->id;
}

static void
find_hosts(struct model *m)
{
    const struct object_index *index = &m->objects.virtual_services;
    char text[HOST_TEXT];

    for (size_t i = 0; i < m->hosts.count; i++)
        m->hosts.items[i]->used = false;
    for (size_t i = 0; i < m->catalog.count; i++) {
        struct catalog_service *s = m->catalog.items[i];
        int len =
            snprintf(text, sizeof(text), "%.*s.%.*s", GS_SLICE_FMT(s->name), GS_SLICE_FMT(s->ns));
        uint32_t before = s->vhost;

        s->vhost = NO_ID;
        if (len > 0 && (size_t)len < sizeof(text) && m->objects.count > 0)
            use_host(m, s, gs_slice(text, (size_t)len), s->port);
        m->hosts.changed = m->hosts.changed || s->vhost != before;
    }
    for (size_t i = 0; i < index->count; i++) {
        const struct object_host *h = &index->items[i];

        if (i > 0 && gs_slice_eq(h->host, index->items[i - 1].host))
            continue;
        if (catalog_host(&m->catalog, h->host, h->o->ns).count == 0)
            use_host(m, NULL, h->host, HTTP_PORT);
    }
    drop_unused(&m->hosts);
}

/* ---- blobs ---- */

static void
put_u64(struct gs_buf *b, uint64_t v)
{
    (void)gs_buf_put(b, &v, sizeof(v));
}

static void
put_resolved(struct gs_buf *b, struct resolved r)
{
    put_u64(b, r.service ? r.service->id : NO_ID);
    put_u64(b, r.subset);
}

static void
put_destinations(struct gs_buf *b, const struct model *m, const struct object *o, uint16_t port)
{
    const struct virtual_service *vs = &o->active->object->vs;

    for (size_t i = 0; vs_rule_at(vs, i); i++) {
        const struct vs_rule *rule = vs_rule_at(vs, i);

        for (size_t k = 0; k < rule->destinations.count; k++)
            put_resolved(b, resolve_target(m, &rule->destinations.items[k].to, o->ns, port));
        for (size_t k = 0; vs_mirror_at(rule, k); k++)
            put_resolved(b, resolve_target(m, &vs_mirror_at(rule, k)->to, o->ns, port));
    }
}

struct backend_input {
    struct http_building building;
    struct gs_buf *out;
};

static void
put_backend(struct reader *r, enum field_type type, const void *message, void *arg)
{
    const struct hr_ref *to = http_route_backend(type, message);
    struct backend_input *in = arg;

    (void)r;
    if (to)
        put_resolved(in->out, http_routes_resolve(&in->building, to));
}

/* The object, and where its destinations lead. */
static void
put_object(struct gs_buf *b, const struct model *m, const struct object *o, uint16_t port)
{
    put_u64(b, o->key.len);
    (void)gs_buf_put_slice(b, o->key);
    (void)gs_buf_put(b, &o->active->hash, sizeof(o->active->hash));
    if (o->kind == POLICY_VIRTUAL_SERVICE)
        put_destinations(b, m, o, port);
    else if (policy_kind_has_parents(o->kind))
        field_visit(&(struct reader){ 0 }, kind_get(o->kind)->spec, &o->active->object->route,
                    put_backend, &(struct backend_input){ { m, o->ns, port, NULL }, b });
}

/* Did the input change? */
static bool
hash_input(const struct model *m, struct ruled_host *h, const struct host_policy *p)
{
    uint64_t hash[2];
    struct gs_buf b;

    gs_buf_init(&b, INPUT_BYTES_MAX);
    put_u64(&b, h->id);
    put_u64(&b, h->service);
    for (size_t i = 0; i < p->virtual_service_count; i++)
        put_object(&b, m, p->virtual_services[i], h->port);
    put_u64(&b, p->connection_route_count);
    for (size_t i = 0; i < p->connection_route_count; i++)
        put_object(&b, m, p->connection_routes[i], h->port);
    for (size_t i = 0; i < p->http_routes.count; i++)
        put_object(&b, m, p->http_routes.items[i], h->port);
    for (size_t i = 0; i < p->rate_limits.count; i++)
        put_object(&b, m, p->rate_limits.items[i], h->port);
    GS_ASSERT(!b.failed);
    hash[0] = gs_hash(b.ptr, b.len, 1);
    hash[1] = gs_hash(b.ptr, b.len, 2);
    gs_buf_fini(&b);
    if (h->blob && memcmp(hash, h->input_hash, sizeof(hash)) == 0)
        return false;
    memcpy(h->input_hash, hash, sizeof(hash));
    return true;
}

/* Requests without a destination are counted for the service; without one, for the host. */
static uint32_t
stat_cell(const struct model *m, const struct ruled_host *h, const struct object *o)
{
    struct stat_label label = { .ns = o->ns,
                                .service = h->name,
                                .port = h->port,
                                .direction = STAT_OUTBOUND,
                                .subset = GS_SLICE("") };

    return stat_names_get(m->o.stat_names, &label);
}

static struct vhost_blob *
build_vhost(const struct model *m, const struct ruled_host *h, const struct catalog_service *s,
            const struct host_policy *p)
{
    struct vhost_blob *b = vhost_blob_new(m->o.stat_names);
    struct route_table *tables =
        gs_arena_alloc(&b->arena, (p->http_routes.count + p->virtual_service_count +
                                   p->connection_route_count + 1) *
                                      sizeof(*tables));
    uint32_t count = s ? http_routes_build(m, s, &p->http_routes, &b->arena, tables) : 0;

    for (size_t i = 0; i < p->virtual_service_count; i++)
        tables[count++] = build_routes(m, p->virtual_services[i], h->port, &b->arena);
    for (size_t i = 0; i < p->connection_route_count; i++)
        tables[count + i] = build_connection_routes(m, p->connection_routes[i], h->port, &b->arena);
    b->vhost =
        (struct virtual_host){ .id = h->id,
                               .name = gs_arena_copy(&b->arena, h->name),
                               .port = h->port,
                               .service = h->service,
                               .stat_out = s ? NO_ID : stat_cell(m, h, p->virtual_services[0]),
                               .tables = tables,
                               .table_count = count,
                               .connection_tables = tables + count,
                               .connection_table_count = (uint32_t)p->connection_route_count };
    rates_build(&p->rate_limits, &b->arena, &b->vhost);
    vhost_blob_seal(b);
    return b;
}

uint32_t
hosts_update(struct model *m)
{
    uint32_t rebuilt = 0;

    find_hosts(m);
    for (size_t i = 0; i < m->hosts.count; i++) {
        struct ruled_host *h = m->hosts.items[i];
        const struct catalog_service *s = h->service != NO_ID ? m->catalog.by_id[h->service] : NULL;
        struct host_policy p;

        GS_ASSERT(policy_init(&p, m, s, h->name, h->port));
        if (hash_input(m, h, &p)) {
            h->blob = build_vhost(m, h, s, &p); /* the hub frees the former one */
            rebuilt++;
        }
        policy_fini(&p);
    }
    return rebuilt;
}
