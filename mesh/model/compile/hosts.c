/* hosts.c - builds the virtual hosts, which are the hosts and ports that have rules. There is one
 * for each service that a route or a RateLimit applies to, and one on port 80 for each other host
 * of a VirtualService.
 *
 * Each virtual host is compiled into an immutable "blob", which is rebuilt only if the hash of its
 * input has changed. Blobs share the route tables of VirtualServices, because a single
 * VirtualService with a wildcard host can apply to every service. */
#include "mesh/model/compile/build.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/base/pulse.h>
#include <gossamer/stats.h>

#include "mesh/model/records/http_route.h"
#include "mesh/model/records/kinds.h"

#define HTTP_PORT 80 /* the port of a host without a service, as in Istio */
#define INPUT_BYTES_MAX (16u << 20)

/* ---- the list ---- */

/* The name alone is no key: the service of a ServiceEntry for api.corp in the namespace dev has the
 * same one as the unrelated host api.corp.dev. */
static int
compare(const struct ruled_host *h, struct gs_slice name, uint16_t port, bool has_service)
{
    int order = gs_slice_cmp(h->name, name) ?: GS_CMP(h->port, port);

    return order ?: (h->service != NO_ID) - has_service;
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

/* Finds or adds a host. Returns NULL if the host is new and there are already VIRTUAL_HOSTS_MAX
 * hosts. */
static struct ruled_host *
get_host(struct hosts *h, struct gs_slice name, uint16_t port, bool has_service)
{
    size_t at = GS_VEC_LOWER_BOUND(h, x, compare(*x, name, port, has_service) < 0);
    struct ruled_host *host;

    if (at < h->count && compare(h->items[at], name, port, has_service) == 0)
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
    host->shard = names_shard(name);
    host->id = take_id(h);
    *GS_VEC_INSERT(h, at) = host;
    h->changed = true;
    return host;
}

static void
drop_unused(struct hosts *h)
{
    size_t kept = 0;

    GS_VEC_EACH_POINTER(struct ruled_host, host, h) {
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

/* Collects the objects for a host and port. Returns false if it needs no virtual host. */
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
               (s ? p->rate_limits.count : 0) >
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
        policy_init(&p, m, s, name, port) ? get_host(&m->hosts, name, port, s != NULL) : NULL;

    left_out_find_routes(m, &m->objects.virtual_services, s, name, p.virtual_services,
                         p.virtual_service_count);
    left_out_find_routes(m, &m->objects.connection_routes, s, name, p.connection_routes,
                         p.connection_route_count);
    policy_fini(&p);
    gs_pulse_beat();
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
    const bool *touched = m->catalog.touched.has;
    char text[HOST_TEXT];

    m->hosts.full = m->hosts.full && m->hosts.count >= VIRTUAL_HOSTS_MAX;
    for (size_t i = 0; i < m->hosts.count; i++)
        m->hosts.items[i]->used = !touched[m->hosts.items[i]->shard];
    GS_VEC_EACH_POINTER(struct catalog_service, s, &m->catalog) {
        uint32_t before = s->vhost;
        int len;

        if (!touched[s->shard])
            continue;
        len = snprintf(text, sizeof(text), "%.*s.%.*s", GS_SLICE_FMT(s->name), GS_SLICE_FMT(s->ns));
        s->vhost = NO_ID;
        if (!s->is_over_quota)
            left_out_find_rules(m, s);
        if (len > 0 && (size_t)len < sizeof(text) && m->objects.count > 0 && !s->is_over_quota)
            use_host(m, s, gs_slice(text, (size_t)len), s->port);
        m->hosts.changed = m->hosts.changed || s->vhost != before;
    }
    for (size_t i = 0; i < index->count; i++) {
        const struct object_host *h = &index->items[i];

        if (!touched[names_shard(h->host)] ||
            (i > 0 && gs_slice_eq(h->host, h[-1].host) && gs_slice_eq(h->o->ns, h[-1].o->ns)))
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

struct host_input {
    const struct model *m;
    uint16_t port;
    struct gs_slice ns; /* of the current object */
    struct gs_buf bytes;
    uint64_t hash[2];
    uint64_t leads_to[NAMES_SHARDS / 64];
};

static void
put_resolved(struct host_input *in, struct gs_slice host, struct resolved r)
{
    uint8_t shard = names_shard(host);

    in->leads_to[shard / 64] |= UINT64_C(1) << shard % 64;
    put_u64(&in->bytes, r.service ? r.service->id : NO_ID);
    put_u64(&in->bytes, r.subset);
}

static void
put_target(struct host_input *in, const struct vs_target *to)
{
    put_resolved(in, to->host.text, resolve_target(in->m, to, in->ns, in->port));
}

static void
put_destinations(struct host_input *in, const struct virtual_service *vs)
{
    for (size_t i = 0; vs_rule_at(vs, i); i++) {
        const struct vs_rule *rule = vs_rule_at(vs, i);

        for (size_t k = 0; k < rule->destinations.count; k++)
            put_target(in, &rule->destinations.items[k].to);
        for (size_t k = 0; vs_mirror_at(rule, k); k++)
            put_target(in, &vs_mirror_at(rule, k)->to);
    }
}

static void
put_backend(struct reader *r GS_UNUSED, enum field_type type, const void *message, void *arg)
{
    const struct hr_ref *to = http_route_backend(type, message);
    struct host_input *in = arg;
    char text[HOST_TEXT];

    if (to)
        put_resolved(in, http_route_host(to, in->ns, text),
                     http_routes_resolve(&(struct http_building){ in->m, in->ns, in->port }, to));
}

/* Appends an object to the bytes whose hash decides whether a virtual host must be rebuilt. It also
 * appends the services and subsets that the object's destinations lead to. */
static void
put_object(struct host_input *in, const struct object *o)
{
    GS_WORK_ON(object_subject(o));
    in->ns = o->ns;
    put_u64(&in->bytes, o->key.len);
    (void)gs_buf_put_slice(&in->bytes, o->key);
    (void)gs_buf_put(&in->bytes, &o->active->hash, sizeof(o->active->hash));
    if (o->kind == POLICY_VIRTUAL_SERVICE)
        put_destinations(in, &o->active->object->vs);
    else if (policy_kind_has_parents(o->kind))
        field_visit(&(struct reader){ 0 }, kind_get(o->kind)->spec, &o->active->object->route,
                    put_backend, in);
}

static struct host_input
hash_input(const struct model *m, const struct ruled_host *h, const struct host_policy *p)
{
    struct host_input in = { m, h->port };

    gs_buf_init(&in.bytes, INPUT_BYTES_MAX);
    put_u64(&in.bytes, h->id);
    put_u64(&in.bytes, h->service);
    if (h->service != NO_ID)
        put_u64(&in.bytes, catalog_is_owned_by(m->catalog.by_id[h->service],
                                               m->catalog.by_id[h->service]->ns));
    for (size_t i = 0; i < p->virtual_service_count; i++)
        put_object(&in, p->virtual_services[i]);
    put_u64(&in.bytes, p->connection_route_count);
    for (size_t i = 0; i < p->connection_route_count; i++)
        put_object(&in, p->connection_routes[i]);
    for (size_t i = 0; i < p->http_routes.count; i++)
        put_object(&in, p->http_routes.items[i]);
    for (size_t i = 0; i < p->rate_limits.count; i++)
        put_object(&in, p->rate_limits.items[i]);
    if (h->service != NO_ID)
        rollouts_input(m, m->catalog.by_id[h->service], &in.bytes);
    GS_ASSERT(!in.bytes.failed);
    in.hash[0] = gs_hash(in.bytes.ptr, in.bytes.len, 1);
    in.hash[1] = gs_hash(in.bytes.ptr, in.bytes.len, 2);
    gs_buf_fini(&in.bytes);
    return in;
}

/* Returns the counter cell for requests that get no destination, at a host without a service. Other
 * hosts count such requests for their service. */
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

static void
set_callers(struct route_table *t, struct audience to, struct gs_arena *a)
{
    struct gs_slice *out;

    if (audience_has(to, GS_SLICE_NONE))
        return;
    t->namespaces = out = gs_arena_alloc(a, to.count * sizeof(*out));
    t->namespace_count = (uint32_t)to.count;
    for (size_t i = 0; i < to.count; i++)
        out[i] = gs_arena_copy(a, audience_at(to, i));
}

typedef struct route_table (*build_fn)(const struct model *m, const struct object *o, uint16_t port,
                                       struct gs_arena *a);

/* Returns the table of a VirtualService for this host, and builds it only if no other host has the
 * same one. Shared tables are found by a key that contains everything they are built from. */
static struct route_table
share_table(const struct model *m, const struct ruled_host *h, const struct catalog_service *s,
            const struct object *o, build_fn build, struct vhost_blob *b)
{
    struct host_input in = { m, h->port };
    struct shared_table *shared;
    struct route_table out;

    GS_WORK_ON(object_subject(o));
    gs_buf_init(&in.bytes, INPUT_BYTES_MAX);
    put_u64(&in.bytes, build == build_routes);
    put_u64(&in.bytes, build_depends_on_port(o, h->port) ? h->port : 0);
    put_object(&in, o);
    GS_ASSERT(!in.bytes.failed);
    shared = vhost_blob_share(b, m->o.hub, gs_buf_slice(&in.bytes));
    gs_buf_fini(&in.bytes);
    if (!shared->table.rules)
        shared->table = build(m, o, h->port, &shared->arena);
    out = shared->table;
    set_callers(&out, object_audience(o, s), &b->arena);
    return out;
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
        tables[count++] = share_table(m, h, s, p->virtual_services[i], build_routes, b);
    for (size_t i = 0; i < p->connection_route_count; i++)
        tables[count + i] =
            share_table(m, h, s, p->connection_routes[i], build_connection_routes, b);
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
    rates_build(&p->rate_limits, s, &b->arena, &b->vhost);
    if (s)
        rollouts_apply(m, s, &b->arena, &b->vhost);
    vhost_blob_seal(b);
    return b;
}

static const struct catalog_service *
service_of(const struct model *m, const struct ruled_host *h)
{
    return h->service != NO_ID ? m->catalog.by_id[h->service] : NULL;
}

/* Rebuilds the blob of a virtual host if its input has changed, and returns whether it did. */
static bool
rebuild_host(const struct model *m, struct ruled_host *h)
{
    struct host_policy p;
    struct host_input in;
    bool has_changed;

    gs_pulse_beat();
    GS_ASSERT(policy_init(&p, m, service_of(m, h), h->name, h->port));
    in = hash_input(m, h, &p);
    memcpy(h->leads_to, in.leads_to, sizeof(in.leads_to));
    has_changed = !h->blob || memcmp(in.hash, h->input_hash, sizeof(in.hash)) != 0;
    memcpy(h->input_hash, in.hash, sizeof(in.hash));
    if (has_changed)
        /* The snapshot hub frees the previous blob. */
        h->blob = build_vhost(m, h, service_of(m, h), &p);
    policy_fini(&p);
    return has_changed;
}

uint32_t
hosts_update(struct model *m)
{
    uint64_t touched[NAMES_SHARDS / 64] = { 0 };
    uint32_t rebuilt = 0;

    for (size_t i = 0; i < NAMES_SHARDS; i++)
        touched[i / 64] |= (uint64_t)m->catalog.touched.has[i] << i % 64;
    left_out_forget(m, touched);
    find_hosts(m);
    GS_VEC_EACH_POINTER(struct ruled_host, h, &m->hosts) {
        uint64_t concerns = m->catalog.touched.has[h->shard];

        for (size_t k = 0; k < GS_COUNT(touched); k++)
            concerns |= touched[k] & h->leads_to[k];
        rebuilt += concerns != 0 && rebuild_host(m, h);
        /* The names of a host without a service depend on the exportTo of its VirtualServices. */
        m->hosts.changed |= h->service == NO_ID && m->objects.touched.has[h->shard];
    }
    return rebuilt;
}

void
hosts_check(const struct model *m)
{
    struct host_policy p;

    GS_VEC_EACH_POINTER(const struct ruled_host, h, &m->hosts) {
        GS_ASSERT(policy_init(&p, m, service_of(m, h), h->name, h->port));
        GS_ASSERT(memcmp(hash_input(m, h, &p).hash, h->input_hash, sizeof(h->input_hash)) == 0);
        policy_fini(&p);
    }
    for (size_t i = 0; i < m->catalog.count && !m->hosts.full; i++) {
        const struct catalog_service *s = m->catalog.items[i];
        bool has_policy = policy_init(&p, m, s, GS_SLICE_NONE, s->port) && !s->is_over_quota;

        GS_ASSERT(has_policy == (s->vhost != NO_ID) || s->name.len + s->ns.len + 2 > HOST_TEXT);
        policy_fini(&p);
    }
}
