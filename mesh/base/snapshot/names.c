/* names.c - maps a host name and port to the ids of a service and of a virtual host, which has the
 * routing rules. The table is immutable once it is published. It changes only when services or
 * hosts with rules appear or disappear, so snapshots share it. It is divided into shards, and
 * successive tables share the shards that did not change.
 *
 * The end of this file has another table that snapshots share. It maps virtual addresses to
 * hosts. */
#include <endian.h>

#include <gossamer/addresses.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/map.h>
#include <gossamer/base/rng.h>
#include <gossamer/base/vec.h>
#include <gossamer/snapshot.h>

#define SERVICE_KEY_BYTES (2 * HOST_BYTES_MAX + 4)

struct shard {
    struct gs_map ids;       /* key: make_key() or make_service_key(); value: pack_ids() */
    GS_VEC(uint64_t) served; /* sorted names_hash() of hosts, for snapshot_has_served() */
    GS_VEC(uint16_t) ports;  /* sorted; each port that some host in `ids` has */
    struct gs_arena arena;   /* owns the keys */
    uint32_t refs;
    bool scoped;
};

struct names {
    struct shard *shards[NAMES_SHARDS]; /* NULL: empty */
    /* The namespace to which names without a dot belong (names_set_namespace()); may be empty. */
    struct gs_slice ns;
    bool wildcards; /* some hosts may be wildcards, such as "*.example.com" */
    bool scoped;    /* some hosts are only for the callers of one namespace */
    char ns_bytes[HOST_BYTES_MAX];
};

_Static_assert(sizeof(uintptr_t) == 8, "two ids fit into a pointer");

/* Packs both ids into one value for the map. Each is stored plus one, so NO_ID becomes 0. One id is
 * always set, so the value is never NULL. */
static uintptr_t
pack_ids(uint32_t service, uint32_t vhost)
{
    GS_ASSERT(service != NO_ID || vhost != NO_ID);
    return (uintptr_t)(uint32_t)(vhost + 1) << 32 | (uint32_t)(service + 1);
}

static struct gs_slice
make_key(char *out, struct gs_slice host, uint16_t port)
{
    for (size_t i = 0; i < host.len; i++)
        out[i] = host.ptr[i] >= 'A' && host.ptr[i] <= 'Z' ? (char)(host.ptr[i] | 32) : host.ptr[i];
    memcpy(out + host.len, &port, sizeof(port));
    return gs_slice(out, host.len + sizeof(port));
}

/* The key that identifies a service itself. It begins with a capital, and the keys of hosts are in
 * lower case, so no request can name it. */
static struct gs_slice
make_service_key(char out[static SERVICE_KEY_BYTES], const struct service *s)
{
    char *end = mempcpy(mempcpy(out, "S", 1), &s->port, sizeof(s->port));

    end = gs_slice_copy(end, gs_slice(s->ns.ptr, GS_MIN(s->ns.len, (size_t)HOST_BYTES_MAX)));
    *end++ = '/';
    end = gs_slice_copy(end, gs_slice(s->name.ptr, GS_MIN(s->name.len, (size_t)HOST_BYTES_MAX)));
    return gs_slice(out, (size_t)(end - out));
}

uint8_t
names_shard(struct gs_slice host)
{
    uint32_t hash = 0;

    if (host.len == 0 || (host.ptr[0] | 32) < 'a' || (host.ptr[0] | 32) > 'z')
        return NAMES_SHARD_OTHER;
    for (size_t i = 0; i < host.len && host.ptr[i] != '.' && host.ptr[i] != '/'; i++)
        hash = hash * 31 + (uint8_t)(host.ptr[i] | 32);
    return (uint8_t)(hash * UINT32_C(2654435761) >> 24);
}

struct names *
names_new(void)
{
    return gs_zalloc(sizeof(struct names));
}

struct names *
names_renew(const struct names *from, const struct names_shards *empty)
{
    struct names *n = names_new();

    for (size_t i = 0; i < NAMES_SHARDS; i++) {
        if (empty->has[i] || !from->shards[i])
            continue;
        n->shards[i] = from->shards[i];
        n->shards[i]->refs++;
        n->scoped = n->scoped || n->shards[i]->scoped;
    }
    n->wildcards = from->wildcards && !empty->has[NAMES_SHARD_OTHER];
    return n;
}

static struct shard *
own_shard(struct names *n, struct gs_slice host)
{
    struct shard **s = &n->shards[names_shard(host)];

    if (!*s) {
        *s = gs_zalloc(sizeof(**s));
        (*s)->refs = 1;
        gs_map_init(&(*s)->ids, gs_rng_seed_from_system());
        gs_arena_init(&(*s)->arena, NULL, 0, 512);
    }
    GS_ASSERT((*s)->refs == 1);
    return *s;
}

gs_err
names_put(struct names *n, struct gs_slice host, uint16_t port, uint32_t service, uint32_t vhost)
{
    struct shard *s = own_shard(n, host);
    struct gs_slice key = make_key(gs_arena_bytes(&s->arena, host.len + sizeof(port)), host, port);
    uintptr_t ids = (uintptr_t)gs_map_find(&s->ids, key);
    size_t at = GS_VEC_LOWER_BOUND(&s->ports, item, *item < port);

    GS_ASSERT(host.len > 0);
    if (ids != 0)
        return ids == pack_ids(service, vhost) ? GS_E_OK : GS_E_EXISTS;
    (void)gs_map_put(&s->ids, key, (void *)pack_ids(service, vhost));
    if (at == s->ports.count || s->ports.items[at] != port)
        *GS_VEC_INSERT(&s->ports, at) = port;
    s->scoped = s->scoped || gs_slice_find(host, '/') >= 0;
    n->scoped = n->scoped || s->scoped;
    n->wildcards = n->wildcards || host.ptr[0] == '*';
    return GS_E_OK;
}

void
names_put_service(struct names *n, const struct service *of, uint32_t vhost)
{
    struct shard *s = own_shard(n, of->name);
    char key[SERVICE_KEY_BYTES];

    (void)gs_map_put(&s->ids, gs_arena_copy(&s->arena, make_service_key(key, of)),
                     (void *)pack_ids(of->id, vhost));
}

void
names_set_namespace(struct names *n, struct gs_slice ns)
{
    GS_ASSERT(ns.len <= sizeof(n->ns_bytes));
    if (n->ns.len == 0 && ns.len > 0)
        n->ns = gs_slice(memcpy(n->ns_bytes, ns.ptr, ns.len), ns.len);
}

void
names_free(struct names *n)
{
    for (size_t i = 0; n && i < NAMES_SHARDS; i++) {
        struct shard *s = n->shards[i];

        if (!s || --s->refs > 0)
            continue;
        gs_map_fini(&s->ids);
        gs_free(s->served.items);
        gs_free(s->ports.items);
        gs_arena_fini(&s->arena);
        gs_free(s);
    }
    gs_free(n);
}

static uintptr_t
find_key(const struct shard *s, struct gs_slice key)
{
    return s ? (uintptr_t)gs_map_find(&s->ids, key) : 0;
}

/* Returns the ids of the longest wildcard that matches the host, or 0. For a.b.c it tries "*.b.c"
 * and then "*.c". It builds those names in the bytes of `key`, which it overwrites. */
static uintptr_t
find_wildcard(const struct names *n, struct gs_slice key)
{
    uintptr_t ids = 0;

    if (!n->wildcards || key.ptr[0] == '*')
        return 0;
    for (size_t i = 1; i + sizeof(uint16_t) < key.len && ids == 0; i++) {
        struct gs_slice rest = gs_slice_from(key, i - 1);

        if (key.ptr[i] != '.')
            continue;
        ((char *)(uintptr_t)rest.ptr)[0] = '*';
        ids = find_key(n->shards[NAMES_SHARD_OTHER], rest);
    }
    return ids;
}

static bool
may_use(const struct gs_slice *namespaces, uint32_t count, struct gs_slice ns)
{
    return count == 0 || GS_ANY(i, count, gs_slice_eq(namespaces[i], ns));
}

/* An exact host takes precedence over a wildcard. Within each of the two, an entry for the caller's
 * namespace takes precedence over an entry for all callers. */
static uintptr_t
find_ids(const struct names *n, struct gs_slice host, uint16_t port, struct gs_slice ns)
{
    char bytes[HOST_BYTES_MAX + sizeof(port)] GS_UNINITIALIZED;
    char scoped_bytes[2 * sizeof(bytes)] GS_UNINITIALIZED;
    struct gs_slice key = make_key(bytes, host, port), scoped = GS_SLICE_NONE;
    const struct shard *shard = n->shards[names_shard(host)];
    uintptr_t ids = 0;

    if (n->scoped && ns.len <= HOST_BYTES_MAX) {
        memcpy(scoped_bytes, bytes, host.len);
        scoped_bytes[host.len] = '/';
        scoped = gs_slice(scoped_bytes,
                          host.len + 1 + make_key(scoped_bytes + host.len + 1, ns, port).len);
        ids = find_key(shard, scoped);
    }
    if (ids == 0)
        ids = find_key(shard, key);
    if (ids == 0 && scoped.len > 0)
        ids = find_wildcard(n, scoped);
    return ids != 0 ? ids : find_wildcard(n, key);
}

static struct host_target
target_of(const struct snapshot *s, uintptr_t ids, struct gs_slice ns)
{
    struct host_target t = { NULL };

    if ((uint32_t)ids != 0)
        t.service = snapshot_service(s, (uint32_t)ids - 1);
    if (ids >> 32 != 0 && (ids >> 32) - 1 < s->vhost_count)
        t.vhost = s->vhosts[(ids >> 32) - 1];
    for (uint32_t i = 0; t.vhost && i < t.vhost->table_count && !t.routes; i++) {
        if (may_use(t.vhost->tables[i].namespaces, t.vhost->tables[i].namespace_count, ns))
            t.routes = &t.vhost->tables[i];
    }
    return t;
}

static struct host_target
find(const struct snapshot *s, struct gs_slice host, uint16_t port, struct gs_slice ns)
{
    bool is_valid = s->names && host.len > 0 && host.len <= HOST_BYTES_MAX;

    return target_of(s, is_valid ? find_ids(s->names, host, port, ns) : 0, ns);
}

struct host_target
snapshot_find_service(const struct snapshot *s, const struct service *of, struct gs_slice ns)
{
    const struct shard *shard = s->names ? s->names->shards[names_shard(of->name)] : NULL;
    char key[SERVICE_KEY_BYTES];

    return target_of(s, find_key(shard, make_service_key(key, of)), ns);
}

/* The service must have exactly the target's name and namespace, because a tenant's ServiceEntry
 * could claim the same host name. */
const struct service *
snapshot_find_target(const struct snapshot *s, const struct endpoint *e)
{
    struct gs_slice host = e->origin->service, name, ns;
    const struct service *found;

    if (host.len == 0)
        return NULL;
    name = gs_slice_before(host, '.');
    ns = gs_slice_before(gs_slice_from(host, name.len + 1), '.');
    found = snapshot_find(s, host, e->addr.port, ns).service;
    return found && gs_slice_eq(found->name, name) && gs_slice_eq(found->ns, ns) ? found : NULL;
}

const struct route_table *
snapshot_connection_routes(const struct virtual_host *v, struct gs_slice ns)
{
    for (uint32_t i = 0; v && i < v->connection_table_count; i++) {
        const struct route_table *t = &v->connection_tables[i];

        if (may_use(t->namespaces, t->namespace_count, ns))
            return t;
    }
    return NULL;
}

/* Looks up a short name in the caller's own namespace, as "HOST.NS". */
static struct host_target
find_own(const struct snapshot *s, struct gs_slice host, uint16_t port, struct gs_slice ns)
{
    struct host_target t = { NULL };
    char own[HOST_BYTES_MAX];

    if (host.len == 0 || ns.len == 0 || host.len + 1 + ns.len > sizeof(own))
        return t;
    memcpy(own, host.ptr, host.len);
    own[host.len] = '.';
    memcpy(own + host.len + 1, ns.ptr, ns.len);
    return find(s, gs_slice(own, host.len + 1 + ns.len), port, ns);
}

struct host_target
snapshot_find(const struct snapshot *s, struct gs_slice host, uint16_t port, struct gs_slice ns)
{
    struct host_target t;

    if (s->names && s->names->ns.len > 0 && !gs_slice_eq(ns, s->names->ns) &&
        gs_slice_find(host, '.') < 0) {
        t = find_own(s, host, port, ns);
        /* A match by a wildcard does not count here. For example, when a caller in a namespace
         * named "ai" asks for "web", we look up "web.ai". The wildcard "*.ai" would match that, but
         * it means the internet domain. */
        if (t.service ? t.service->name.ptr[0] != '*' : t.routes && t.vhost->name.ptr[0] != '*')
            return t;
    }
    return find(s, host, port, ns);
}

const struct service *
snapshot_find_on_any_port(const struct snapshot *s, struct gs_slice host, struct gs_slice ns)
{
    const struct shard *shard = s->names ? s->names->shards[names_shard(host)] : NULL;
    const struct service *found = NULL;

    for (size_t i = 0; shard && i < shard->ports.count && !found; i++)
        found = snapshot_find(s, host, shard->ports.items[i], ns).service;
    return found;
}

/* ---- names that the mesh has served ---- */

uint64_t
names_hash(struct gs_slice host)
{
    char key[HOST_BYTES_MAX + sizeof(uint16_t)];

    host.len = host.len < HOST_BYTES_MAX ? host.len : HOST_BYTES_MAX;
    return gs_hash(make_key(key, host, 0).ptr, host.len, 0) | 1;
}

static bool
shard_has_served(const struct shard *s, uint64_t hash)
{
    size_t at = s ? GS_VEC_LOWER_BOUND(&s->served, item, *item < hash) : 0;

    return s && at < s->served.count && s->served.items[at] == hash;
}

void
names_add_served(struct names *n, struct gs_slice host)
{
    struct shard *s = own_shard(n, host);
    uint64_t hash = names_hash(host);
    size_t at = GS_VEC_LOWER_BOUND(&s->served, item, *item < hash);

    *GS_VEC_INSERT(&s->served, at) = hash;
}

void
names_retire(const struct names *before, const struct names *n, struct former_names *former)
{
    for (size_t i = 0; i < NAMES_SHARDS; i++) {
        const struct shard *old = before->shards[i];

        for (size_t k = 0; old && old != n->shards[i] && k < old->served.count; k++) {
            if (!shard_has_served(n->shards[i], old->served.items[k]))
                former_names_put(former, old->served.items[k]);
        }
    }
}

static bool
former_names_has(const struct former_names *f, uint64_t hash)
{
    for (size_t i = 0; i < FORMER_NAMES_MAX; i++) {
        uint64_t found = atomic_load_explicit(&f->hashes[i], memory_order_relaxed);

        if (found == 0 || found == hash)
            return found == hash;
    }
    return false;
}

void
former_names_put(struct former_names *f, uint64_t hash)
{
    if (!former_names_has(f, hash))
        atomic_store(&f->hashes[f->next++ % FORMER_NAMES_MAX], hash);
}

static bool
has_served(const struct snapshot *s, struct gs_slice host)
{
    uint64_t hash = names_hash(host);

    return shard_has_served(s->names->shards[names_shard(host)], hash) ||
           former_names_has(s->former, hash);
}

bool
snapshot_has_served(const struct snapshot *s, struct gs_slice host, struct gs_slice ns)
{
    char own[HOST_BYTES_MAX];

    if (has_served(s, host))
        return true;
    if (gs_slice_find(host, '.') >= 0 || ns.len == 0 || host.len + 1 + ns.len > sizeof(own))
        return false;
    memcpy(mempcpy(mempcpy(own, host.ptr, host.len), ".", 1), ns.ptr, ns.len);
    return has_served(s, gs_slice(own, host.len + 1 + ns.len));
}

/* ---- virtual addresses: see addresses.h ---- */

uint32_t
addresses_number(const struct gs_addr *a)
{
    uint32_t ip;

    memcpy(&ip, a->ip, sizeof(ip));
    return be32toh(ip);
}

struct gs_addr
addresses_from_number(uint32_t ip)
{
    struct gs_addr a = { .family = 4 };

    ip = htobe32(ip);
    memcpy(a.ip, &ip, sizeof(ip));
    return a;
}

bool
addresses_allow_range(const struct gs_addr *base, uint8_t bits)
{
    static const struct gs_addr benchmarks = { .family = 4, .ip = { 198, 18 } }; /* RFC 2544 */

    if (base->family != 4 || bits < 8 || bits > 24 || addresses_number(base) << bits != 0)
        return false;
    return (base->ip[0] >= 240 && base->ip[0] < 255) ||
           (bits >= 15 && gs_addr_in_range(base, &benchmarks, 15));
}

struct address_table *
addresses_new(const struct gs_addr *range, uint8_t bits)
{
    struct address_table *t = gs_alloc(sizeof(*t));

    *t = (struct address_table){ .range = *range, .bits = bits, .refs = 1 };
    gs_arena_init(&t->arena, NULL, 0, 1024);
    return t;
}

void
addresses_add(struct address_table *t, uint32_t ip, const char *host)
{
    GS_ASSERT(t->entries.count == 0 || t->entries.items[t->entries.count - 1].ip < ip);
    *GS_VEC_PUSH(&t->entries) =
        (struct address_entry){ ip, gs_arena_strdup(&t->arena, gs_slice_str(host)) };
}

struct address_table *
addresses_ref(struct address_table *t)
{
    if (t)
        t->refs++;
    return t;
}

void
addresses_unref(struct address_table *t)
{
    if (!t || --t->refs > 0)
        return;
    gs_arena_fini(&t->arena);
    gs_free(t->entries.items);
    gs_free(t);
}

bool
addresses_contain(const struct address_table *t, const struct gs_addr *a)
{
    return t && gs_addr_in_range(a, &t->range, t->bits);
}

const char *
addresses_host(const struct address_table *t, const struct gs_addr *a)
{
    uint32_t ip = addresses_number(a);
    size_t at = GS_VEC_LOWER_BOUND(&t->entries, e, e->ip < ip);

    return at < t->entries.count && t->entries.items[at].ip == ip ? t->entries.items[at].host
                                                                  : NULL;
}

bool
addresses_is_probe(const struct address_table *t, const struct gs_addr *a)
{
    return addresses_number(a) == addresses_number(&t->range) + ADDRESS_PROBE;
}
