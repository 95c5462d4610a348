/* snapshot.c - publishes snapshots, and frees them when no worker can use them. A snapshot (or
 * "root") is the immutable view of the mesh by which workers route. A worker "adopts" the newest
 * root between two turns of its loop. A request "pins" its root for as long as it needs it.
 *
 *     control: publish ──▶ current ──▶ adopt (worker, between two turns) ──▶ adopted[w] = seq
 *     control: reap: root r is free when  seq(r) < every adopted[w]  and every pins[w] is 0
 *
 * This is safe because a worker loads `current` before it stores adopted[w]. Until then adopted[w]
 * has an older seq, which protects every root that the worker may have loaded. After that it pins
 * only the newer root, and its counters in older roots only decrease. Each atomic has a single
 * writer. */
#include <gossamer/snapshot.h>

#include <gossamer/addresses.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/list.h>
#include <gossamer/base/map.h>
#include <gossamer/base/rng.h>
#include <gossamer/cluster.h>
#include <gossamer/jwt.h>
#include <gossamer/stats.h>
#include <gossamer/prices.h>
#include <gossamer/workload.h>
#include <gossamer/limits/requests.h>

struct shared_names { /* a name table and the number of live roots that use it */
    struct names *names;
    uint32_t roots;
};

struct shared_use { /* lists the shared tables that a vhost_blob uses; lives in the blob's arena */
    struct shared_table *table;
    struct shared_use *next;
};

struct root {            /* the control thread's part of a snapshot */
    struct gs_list link; /* in snapshot_hub.roots, oldest first */
    struct snapshot *snapshot;
    struct service_blob **services;
    struct vhost_blob **vhosts;
    struct shared_names *names;
    struct workload_table *workloads;
    struct address_table *addresses;
    struct cluster_table *cluster;
};

struct snapshot_hub {
    _Atomic(struct snapshot *) current;
    struct trackers *trackers;
    struct former_names *former;
    struct gs_map tables; /* key -> struct shared_table */
    struct gs_list roots;
    size_t live;
    /* The next members, up to `keys`, point to the tables of the newest root, which the next root
     * inherits. The roots hold the references, and the hub has none of its own. */
    struct shared_names *names;
    struct workload_table *workloads;
    struct address_table *addresses;
    struct cluster_table *cluster;
    struct unlisted *unlisted;
    struct price_table *prices;
    struct jwt_sources *keys;
    struct caller_ids caller_ids;
    struct snapshot_settings settings;
    uint64_t seq;
    uint32_t workers;
    void (*wake)(void *arg, uint32_t w);
    void *wake_arg;
    /* Called by a worker, for example after it has switched to a newer snapshot; see
     * snapshot_hub_on_adopt(). It is set before the workers start. */
    void (*on_adopt)(void *arg);
    void *on_adopt_arg;
    struct {
        _Atomic uint64_t seq;
    } __attribute__((aligned(64))) adopted[WORKERS_MAX];
};

const struct outlier_policy outlier_policy_default = { .errors_5xx = OUTLIER_ERRORS,
                                                       .interval_ms = OUTLIER_INTERVAL_MS,
                                                       .base_ms = OUTLIER_BASE_MS,
                                                       .max_percent = OUTLIER_MAX_PERCENT };

uint64_t
origin_key_hash(const struct origin *o)
{
    uint64_t sum = 0;

    GS_EACH(const struct header_value, h, o->headers, o->header_count)
        sum += gs_hash(h->value.ptr, h->value.len, 0);
    return sum;
}

uint32_t
service_subset(const struct service *s, struct gs_slice name)
{
    for (uint32_t i = 1; i < s->subset_count; i++) {
        if (gs_slice_eq(s->subsets[i].name, name))
            return i;
    }
    return name.len == 0 ? SUBSET_ALL : UINT32_MAX;
}

struct service_blob *
service_blob_new(struct trackers *trackers, struct stat_names *names)
{
    struct service_blob *b = gs_zalloc(sizeof(*b));

    /* Enough for a service with one endpoint and no policy. */
    gs_arena_init(&b->arena, NULL, 0, 512);
    b->trackers = trackers;
    b->stat_names = names;
    return b;
}

void
service_blob_seal(struct service_blob *b)
{
    GS_ASSERT(b->service.subset_count > 0); /* SUBSET_ALL always exists */
    for (uint32_t i = 0; i < b->service.endpoint_count; i++) {
        trackers_ref(b->trackers, b->service.endpoints[i].tracker);
        if (b->stat_names && b->service.endpoints[i].origin)
            stat_names_ref(b->stat_names, b->service.endpoints[i].origin->stat);
    }
    for (uint32_t i = 0; b->stat_names && i < b->service.subset_count; i++) {
        stat_names_ref(b->stat_names, b->service.subsets[i].stat_out);
        stat_names_ref(b->stat_names, b->service.subsets[i].stat_in);
    }
}

void
service_blob_free(struct service_blob *b)
{
    if (!b)
        return;
    GS_ASSERT(b->roots == 0);
    for (uint32_t i = 0; i < b->service.endpoint_count; i++) {
        trackers_unref(b->trackers, b->service.endpoints[i].tracker);
        if (b->stat_names && b->service.endpoints[i].origin)
            stat_names_unref(b->stat_names, b->service.endpoints[i].origin->stat);
    }
    for (uint32_t i = 0; b->stat_names && i < b->service.subset_count; i++) {
        stat_names_unref(b->stat_names, b->service.subsets[i].stat_out);
        stat_names_unref(b->stat_names, b->service.subsets[i].stat_in);
    }
    gs_arena_fini(&b->arena);
    gs_free(b);
}

struct vhost_blob *
vhost_blob_new(struct stat_names *names)
{
    struct vhost_blob *b = gs_zalloc(sizeof(*b));

    gs_arena_init(&b->arena, NULL, 0, 512);
    b->vhost.stat_out = UINT32_MAX;
    b->stat_names = names;
    return b;
}

struct shared_table *
vhost_blob_share(struct vhost_blob *b, struct snapshot_hub *h, struct gs_slice key)
{
    struct shared_use *use = gs_arena_alloc(&b->arena, sizeof(*use));
    struct shared_table *t = gs_map_find(&h->tables, key);

    if (!t) {
        t = gs_zalloc(sizeof(*t));
        gs_arena_init(&t->arena, NULL, 0, 512);
        t->key = gs_arena_copy(&t->arena, key);
        t->hub = h;
        (void)gs_map_put(&h->tables, t->key, t);
    }
    t->blobs++;
    *use = (struct shared_use){ t, b->shared };
    b->shared = use;
    return t;
}

static void
release_table(struct shared_table *t)
{
    if (--t->blobs > 0)
        return;
    (void)gs_map_remove(&t->hub->tables, t->key);
    gs_arena_fini(&t->arena);
    gs_free(t);
}

void
vhost_blob_seal(struct vhost_blob *b)
{
    GS_ASSERT(b->vhost.table_count + b->vhost.connection_table_count + b->vhost.limit_count > 0);
    if (b->stat_names)
        stat_names_ref(b->stat_names, b->vhost.stat_out);
    for (size_t i = 0; b->vhost.rollout && i < ROLLOUT_ROLES; i++) {
        stat_names_ref(b->stat_names, b->vhost.rollout->stats[i]);
        stat_names_ref(b->stat_names, b->vhost.rollout->braked[i]);
    }
}

static void
vhost_blob_free(struct vhost_blob *b)
{
    if (!b)
        return;
    GS_ASSERT(b->roots == 0);
    if (b->stat_names)
        stat_names_unref(b->stat_names, b->vhost.stat_out);
    for (size_t i = 0; b->vhost.rollout && i < ROLLOUT_ROLES; i++) {
        stat_names_unref(b->stat_names, b->vhost.rollout->stats[i]);
        stat_names_unref(b->stat_names, b->vhost.rollout->braked[i]);
    }
    for (struct shared_use *use = b->shared; use; use = use->next)
        release_table(use->table);
    gs_arena_fini(&b->arena);
    gs_free(b);
}

struct snapshot_hub *
snapshot_hub_new(struct trackers *trackers, uint32_t workers)
{
    struct snapshot_hub *h = gs_zalloc_aligned(64, sizeof(*h));

    GS_ASSERT(workers > 0);
    GS_ASSERT(workers <= WORKERS_MAX);
    h->trackers = trackers;
    h->former = gs_zalloc(sizeof(*h->former));
    h->workers = workers;
    gs_map_init(&h->tables, gs_rng_seed_from_system());
    gs_list_init(&h->roots);
    caller_ids_init(&h->caller_ids);
    (void)snapshot_publish(h, &(struct snapshot_parts){ .names = names_new() });
    return h;
}

void
snapshot_hub_on_publish(struct snapshot_hub *h, void (*wake)(void *arg, uint32_t w), void *arg)
{
    h->wake = wake;
    h->wake_arg = arg;
}

void
snapshot_hub_on_adopt(struct snapshot_hub *h, void (*adopted)(void *arg), void *arg)
{
    h->on_adopt = adopted;
    h->on_adopt_arg = arg;
}

static void
names_unref(struct shared_names *n)
{
    GS_ASSERT(n->roots > 0);
    if (--n->roots > 0)
        return;
    names_free(n->names);
    gs_free(n);
}

static void
root_free(struct snapshot_hub *h, struct root *r)
{
    gs_list_remove(&r->link);
    for (uint32_t i = 0; i < r->snapshot->service_count; i++) {
        struct service_blob *b = r->services[i];

        if (b && --b->roots == 0)
            service_blob_free(b);
    }
    for (uint32_t i = 0; i < r->snapshot->vhost_count; i++) {
        struct vhost_blob *b = r->vhosts[i];

        if (b && --b->roots == 0)
            vhost_blob_free(b);
    }
    if (r->snapshot->unlisted && --r->snapshot->unlisted->roots == 0) {
        gs_arena_fini(&r->snapshot->unlisted->arena);
        gs_free(r->snapshot->unlisted);
    }
    if (r->snapshot->prices && --r->snapshot->prices->roots == 0) {
        gs_arena_fini(&r->snapshot->prices->arena);
        gs_free(r->snapshot->prices);
    }
    names_unref(r->names);
    workload_table_unref(r->workloads);
    addresses_unref(r->addresses);
    cluster_unref(r->cluster);
    jwt_sources_unref(r->snapshot->keys);
    gs_free(r->snapshot);
    gs_free(r);
    GS_ASSERT(h->live > 0);
    h->live--;
}

void
snapshot_hub_free(struct snapshot_hub *h)
{
    if (!h)
        return;
    while (!gs_list_empty(&h->roots))
        root_free(h, GS_LIST_ENTRY(h->roots.next, struct root, link));
    gs_map_fini(&h->tables);
    caller_ids_fini(&h->caller_ids);
    gs_free(h->former);
    gs_free(h);
}

/* Creates a root with its arrays of blobs. A blob's first member is its service or virtual host. So
 * the control thread can use each array as pointers to blobs, and the workers as pointers to
 * services or virtual hosts. */
static struct root *
root_new(struct snapshot_hub *h, const struct snapshot_parts *p)
{
    struct root *r = gs_zalloc(sizeof(*r));
    size_t pins = sizeof(struct snapshot) + h->workers * sizeof(struct snapshot_pin);
    size_t count = (size_t)p->service_count + p->vhost_count;
    struct snapshot *s = gs_zalloc_aligned(64, pins + count * sizeof(void *));

    r->services = (struct service_blob **)(void *)((char *)s + pins);
    r->vhosts = (struct vhost_blob **)(void *)(r->services + p->service_count);
    for (uint32_t i = 0; i < p->service_count; i++) {
        r->services[i] = p->services[i];
        if (p->services[i])
            p->services[i]->roots++;
    }
    for (uint32_t i = 0; i < p->vhost_count; i++) {
        r->vhosts[i] = p->vhosts[i];
        if (p->vhosts[i])
            p->vhosts[i]->roots++;
    }
    s->services = (const struct service *const *)(void *)r->services;
    s->service_count = p->service_count;
    s->vhosts = (const struct virtual_host *const *)(void *)r->vhosts;
    s->vhost_count = p->vhost_count;
    s->trackers = h->trackers;
    s->former = h->former;
    s->workloads = r->workloads = h->workloads ? workload_table_ref(h->workloads) : NULL;
    s->addresses = r->addresses = addresses_ref(h->addresses);
    s->cluster = r->cluster = cluster_ref(h->cluster);
    s->keys = jwt_sources_ref(h->keys);
    s->unlisted = h->unlisted = p->unlisted ? p->unlisted : h->unlisted;
    if (s->unlisted)
        s->unlisted->roots++;
    s->prices = h->prices = p->prices ? p->prices : h->prices;
    if (s->prices)
        s->prices->roots++;
    s->settings = h->settings;
    s->settings.egress_denied |= p->lacks_entry;
    s->lacks_entry = p->lacks_entry;
    s->workers = h->workers;
    s->seq = ++h->seq;
    r->snapshot = s;
    return r;
}

uint64_t
snapshot_publish(struct snapshot_hub *h, const struct snapshot_parts *parts)
{
    struct root *r = root_new(h, parts);

    if (parts->names) {
        h->names = gs_zalloc(sizeof(*h->names));
        h->names->names = parts->names;
    }
    GS_ASSERT(h->names);
    r->names = h->names;
    r->names->roots++;
    r->snapshot->names = r->names->names;
    gs_list_push_back(&h->roots, &r->link);
    h->live++;
    atomic_store_explicit(&h->current, r->snapshot, memory_order_release);
    for (uint32_t w = 0; h->wake && w < h->workers; w++)
        h->wake(h->wake_arg, w);
    return r->snapshot->seq;
}

static uint64_t
publish_copy(struct snapshot_hub *h)
{
    const struct root *newest;

    GS_ASSERT(!gs_list_empty(&h->roots));
    newest = GS_LIST_ENTRY(h->roots.prev, struct root, link);
    return snapshot_publish(
        h, &(struct snapshot_parts){ newest->services, newest->snapshot->service_count,
                                     newest->vhosts, newest->snapshot->vhost_count,
                                     .lacks_entry = newest->snapshot->lacks_entry });
}

uint64_t
snapshot_configure(struct snapshot_hub *h, const struct snapshot_settings *t)
{
    h->settings = *t;
    return publish_copy(h);
}

const char *
snapshot_why_no_egress(const struct snapshot *s)
{
    return s->lacks_entry ? "a ServiceEntry is quarantined" : "the configuration has egress: deny";
}

uint64_t
snapshot_set_workloads(struct snapshot_hub *h, struct workload_table *t)
{
    caller_ids_assign(&h->caller_ids, t);
    h->workloads = t;
    return publish_copy(h);
}

uint64_t
snapshot_set_addresses(struct snapshot_hub *h, struct address_table *t)
{
    h->addresses = t;
    return publish_copy(h);
}

uint64_t
snapshot_set_cluster(struct snapshot_hub *h, struct cluster_table *t)
{
    h->cluster = t;
    return publish_copy(h);
}

uint64_t
snapshot_set_keys(struct snapshot_hub *h, struct jwt_sources *t)
{
    h->keys = t;
    return publish_copy(h);
}

uint64_t
snapshot_adopted_by_all(const struct snapshot_hub *h)
{
    uint64_t least = snapshot_current(h)->seq;

    for (uint32_t w = 0; w < h->workers; w++) {
        uint64_t seq = atomic_load_explicit(&h->adopted[w].seq, memory_order_acquire);

        least = GS_MIN(least, seq);
    }
    return least;
}

static bool
root_pinned(const struct snapshot *s)
{
    return GS_ANY(w, s->workers,
                  atomic_load_explicit(&s->pins[w].count, memory_order_acquire) != 0);
}

void
snapshot_reap(struct snapshot_hub *h)
{
    uint64_t moved_past = snapshot_adopted_by_all(h);

    GS_LIST_EACH_ENTRY_SAFE(struct root, r, &h->roots, link) {
        if (r->snapshot->seq < moved_past && !root_pinned(r->snapshot))
            root_free(h, r);
    }
    /* The current snapshot is never freed here, because no worker can have moved past it. */
    GS_ASSERT(h->live > 0);
}

const struct snapshot *
snapshot_current(const struct snapshot_hub *h)
{
    return atomic_load_explicit(&h->current, memory_order_acquire);
}

size_t
snapshot_live_roots(const struct snapshot_hub *h)
{
    return h->live;
}

size_t
snapshot_drain_active(const struct snapshot_hub *h, const struct gs_id *self,
                      const struct gs_id *owner)
{
    const struct snapshot *root = snapshot_current(h);
    size_t count = 0;

    SNAPSHOT_EACH_ENDPOINT(s, e, root) {
        if (e->tier == TIER_DRAINING && gs_id_eq(e->local ? self : &e->owner, owner)) {
            struct tracker *tracker = trackers_at(root->trackers, e->tracker);

            atomic_store(&tracker->watched, true);
            count += atomic_load(&tracker->active);
        }
    }
    return count;
}

void
snapshot_hub_wake(void *hub)
{
    const struct snapshot_hub *h = hub;

    if (h->on_adopt)
        h->on_adopt(h->on_adopt_arg);
}

void
snapshot_report_ended(struct snapshot_hub *h, struct tracker *s)
{
    if (atomic_exchange(&s->watched, false))
        snapshot_hub_wake(h);
}

struct snapshot *
snapshot_adopt(struct snapshot_hub *h, uint32_t worker)
{
    struct snapshot *s = atomic_load_explicit(&h->current, memory_order_acquire);

    GS_ASSERT(worker < h->workers);
    if (atomic_load_explicit(&h->adopted[worker].seq, memory_order_relaxed) == s->seq)
        return s;
    atomic_store_explicit(&h->adopted[worker].seq, s->seq, memory_order_release);
    if (h->on_adopt)
        h->on_adopt(h->on_adopt_arg);
    return s;
}

void
snapshot_leave(struct snapshot_hub *h, uint32_t worker)
{
    atomic_store_explicit(&h->adopted[worker].seq, UINT64_MAX, memory_order_release);
    if (h->on_adopt)
        h->on_adopt(h->on_adopt_arg);
}
