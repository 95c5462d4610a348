/* model.c - creates and frees a struct model, and turns its changes into snapshots. model_flush()
 * activates policy objects, rebuilds the services and virtual hosts whose input has changed, and
 * publishes the result. The functions after it give read access to counters and objects. */
#include <gossamer/model.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>

#include "mesh/model/compile/build.h"

struct model *
model_new(const struct model_options *o)
{
    struct model *m = gs_zalloc(sizeof(*m));

    GS_ASSERT(o->trackers && o->hub && o->stat_names);
    gs_arena_init(&m->arena, NULL, 0, 512);
    m->o = *o;
    m->o.node = gs_arena_copy(&m->arena, o->node);
    m->o.zone = gs_arena_copy(&m->arena, o->zone);
    m->o.site = gs_arena_copy(&m->arena, o->site);
    m->o.ns = gs_arena_copy(&m->arena, o->ns);
    m->o.root_ns = gs_arena_copy(&m->arena, o->root_ns);
    catalog_init(&m->catalog, o);
    m->objects.catalog = &m->catalog;
    m->objects.release_ms = UINT64_MAX;
    overrides_init(
        &m->objects.overrides,
        (struct override_table){ &m->objects.destination_rules, &m->catalog, o->api_policy_only });
    external_init(&m->external);
    m->selected = gs_arena_zalloc(&m->arena, sizeof(*m->selected));
    return m;
}

void
model_free(struct model *m)
{
    if (!m)
        return;
    catalog_fini(&m->catalog);
    objects_fini(&m->objects);
    hosts_fini(&m->hosts);
    external_fini(&m->external);
    gs_free(m->selected->index.items);
    gs_arena_fini(&m->arena);
    gs_free(m->closing.items);
    gs_free(m);
}

/* Builds a new blob if the input changed. Returns whether it did. */
static bool
rebuild_service(struct model *m, struct catalog_service *s)
{
    uint64_t hash[2];

    gs_pulse_beat();
    build_input_hash(m, s, hash);
    if (s->blob && memcmp(hash, s->input_hash, sizeof(hash)) == 0)
        return false;
    memcpy(s->input_hash, hash, sizeof(hash));
    GS_ASSERT(m->catalog.by_id[s->id] == s);
    s->blob = build_blob(m, s); /* The snapshot hub frees the previous blob. */
    return true;
}

/* Rebuilds the blobs whose input changed. Returns how many. */
static uint32_t
rebuild(struct model *m, uint64_t now_ms)
{
    struct catalog *c = &m->catalog;
    uint32_t rebuilt = 0;

    GS_VEC_EACH_POINTER(struct catalog_service, s, c) {
        bool is_touched = c->touched.has[s->shard], used_holders = s->uses_holders;

        gs_pulse_beat();
        if (s->dirty)
            offers_update(c, s, m->o.trackers, now_ms);
        if (is_touched || s->uses_holders != used_holders) /* wildcards do not apply to holders */
            build_rules_hash(m, s, s->rules_hash);
        if ((s->dirty || is_touched || m->objects.touched_instances) && !catalog_selector(s))
            rebuilt += rebuild_service(m, s);
        s->dirty = false;
    }
    /* Services with a workloadSelector come last, because they use the endpoints of other
     * services. */
    GS_LIST_EACH(l, &c->outside->offers) {
        struct catalog_service *s = GS_LIST_ENTRY(l, struct catalog_offer, link)->service;

        if (catalog_selector(s))
            rebuilt += rebuild_service(m, s);
    }
    return rebuilt;
}

/* Marks the services that change just because time has passed, such as those of a dead node. */
static void
tick(struct catalog *c, uint64_t now_ms)
{
    owners_tick(c, now_ms);
    if (now_ms < c->retry_ms)
        return;
    c->retry_ms = UINT64_MAX;
    GS_VEC_EACH_POINTER(struct catalog_service, s, c) {
        if (s->retry_ms <= now_ms)
            catalog_mark(c, s);
        else if (s->retry_ms < c->retry_ms)
            c->retry_ms = s->retry_ms;
    }
}

static uint64_t
publish(struct model *m, struct unlisted *unlisted, struct price_table *prices)
{
    const struct catalog *c = &m->catalog;
    const struct hosts *h = &m->hosts;
    const struct snapshot *current = snapshot_current(m->o.hub);
    struct service_blob **services = gs_calloc(c->id_cap + 1, sizeof(struct service_blob *));
    struct vhost_blob **vhosts = gs_calloc(h->ids.count + 1, sizeof(struct vhost_blob *));
    struct snapshot_parts parts = { .services = services,
                                    .vhosts = vhosts,
                                    .vhost_count = (uint32_t)h->ids.count,
                                    .names = c->changed || h->changed ? build_names(m) : NULL,
                                    .unlisted = unlisted,
                                    .prices = prices,
                                    .lacks_entry = m->lacks_entry };
    uint64_t seq;

    for (uint32_t id = 0; id < c->id_cap; id++) {
        if (!c->by_id[id])
            continue;
        GS_ASSERT(c->by_id[id]->blob);
        services[id] = c->by_id[id]->blob;
        parts.service_count = id + 1;
    }
    for (size_t i = 0; i < h->count; i++)
        vhosts[h->items[i]->id] = h->items[i]->blob;
    if (parts.names)
        names_retire(current->names, parts.names, current->former);
    seq = snapshot_publish(m->o.hub, &parts);
    GS_ASSERT(seq > m->seq);
    gs_free(services);
    gs_free(vhosts);
    return seq;
}

/* Collects the shards of the table of host names that this flush must look at. After any change of
 * objects or services, these include NAMES_SHARD_OTHER, because the addresses of a ServiceEntry are
 * stored there and not in the shard of its name. If some hosts were left out for lack of room, a
 * change touches all shards, because those hosts could be in any shard. */
static void
gather_touched(struct model *m)
{
    struct names_shards *touched = &m->catalog.touched;
    bool is_any = m->objects.activity || m->catalog.changed;

    for (size_t i = 0; i < NAMES_SHARDS; i++) {
        bool is_implied = is_any && (m->hosts.full || i == NAMES_SHARD_OTHER);

        touched->has[i] = touched->has[i] || m->objects.touched.has[i] || is_implied;
    }
}

/* Decides again which policy objects fit into the node's capacity, because the cost of some rules
 * depends on the services. Returns how many objects have changed. */
static uint32_t
follow_services(struct model *m)
{
    uint64_t hash = capacity_catalog_hash(&m->catalog);

    m->objects.changed |= hash != m->objects.catalog_hash;
    m->objects.catalog_hash = hash;
    return objects_activate(&m->objects, m->now_ms);
}

struct model_flush_result
model_flush(struct model *m, uint64_t now_ms)
{
    struct model_flush_result f = { .activated = 0 };
    bool lacked_entry = m->lacks_entry, has_other_services;
    struct price_table *prices = NULL;
    struct unlisted *unlisted;

    catalog_update_selectors(m);
    f.activated = objects_activate(&m->objects, now_ms);
    f.waiting = m->objects.waiting;
    m->now_ms = now_ms;
    sites_update(m);
    tick(&m->catalog, now_ms);
    if (m->objects.touched_entries || m->external.changed)
        external_update(m);
    if (m->catalog.changed)
        f.activated += follow_services(m);
    if (m->objects.activity || m->catalog.changed)
        port_quota_update(m);
    else if (!m->catalog.dirty)
        return f;
    gather_touched(m);
    f.rebuilt = rebuild(m, now_ms);
    has_other_services = f.rebuilt > 0 || m->catalog.changed;
    if (m->objects.activity || m->catalog.changed)
        f.rebuilt += hosts_update(m);
    unlisted = unlisted_build(m);
    m->closing.count = 0;
    if (m->objects.activity) {
        m->lacks_entry = rulesets_lack_entry(m);
        prices = pricing_build(m);
    }
    if (f.rebuilt > 0 || m->catalog.changed || m->hosts.changed || unlisted || prices ||
        m->lacks_entry != lacked_entry)
        f.seq = m->seq = publish(m, unlisted, prices);
    if (has_other_services)
        m->services_seq = m->seq;
    m->objects.activity = m->catalog.changed = m->catalog.dirty = m->hosts.changed = false;
    m->objects.touched_instances = m->objects.touched_entries = false;
    m->objects.touched = m->catalog.touched = (struct names_shards){ 0 };
    return f;
}

uint64_t
model_due_ms(const struct model *m)
{
    const struct catalog *c = &m->catalog;
    uint64_t due_ms = c->retry_ms < c->withdraw_ms ? c->retry_ms : c->withdraw_ms;

    return m->objects.release_ms < due_ms ? m->objects.release_ms : due_ms;
}

void
model_counters(const struct model *m, struct model_counters *out)
{
    const struct catalog *c = &m->catalog;
    const struct catalog_offer *offer = NULL;
    const struct catalog_instance *i;

    *out = (struct model_counters){
        .overridden = c->overridden,
        .unusable = c->unusable,
        .nodes = c->owners.count + 1,
        .services = c->count,
        .instances = c->instances,
        .crowded_out = c->crowded_out.count,
        .hosts = m->hosts.count,
    };
    for (size_t k = 0; k < c->count; k++) {
        struct catalog_cursor at = { 0 };

        gs_pulse_beat();
        out->endpoints += c->items[k]->shown;
        out->largest = c->items[k]->shown > out->largest ? c->items[k]->shown : out->largest;
        out->ports_left_out += c->items[k]->is_over_quota;
        out->left_out += c->items[k]->left_out + c->items[k]->without_tracker;
        while (!catalog_selector(c->items[k]) && (i = catalog_next(c->items[k], &at, &offer))) {
            struct maint_effect w = maint_find_effect(&m->objects.maintenances, offer, i);

            out->lost += i->tier == TIER_LOST;
            out->drained += w.drained || w.weight == 0;
        }
    }
}

bool
model_find_object(const struct model *m, enum policy_kind kind, struct gs_slice ns,
                  struct gs_slice name, struct model_object *out)
{
    char key[POLICY_KEY_TEXT];
    const struct object *o;

    if (ns.len > 63 || name.len > 253)
        return false; /* no object has such a name, and its key would not fit */
    o = objects_find(&m->objects, gs_slice_str(policy_key(kind, ns, name, key)));
    if (!o || !object_exists(o))
        return false;
    object_view(o, out);
    return true;
}

bool
model_next_object(const struct model *m, size_t *at, struct model_object *out)
{
    while (*at < m->objects.count) {
        const struct object *o = m->objects.items[(*at)++];

        gs_pulse_beat();
        if (!object_exists(o))
            continue;
        object_view(o, out);
        return true;
    }
    return false;
}

bool
model_next_object_status(const struct model *m, size_t *at, struct model_object_status *out)
{
    const struct object *o;

    if (*at >= m->objects.count)
        return false;
    o = m->objects.items[(*at)++];
    *out = (struct model_object_status){ .key = o->key, .state = o->state, .why = o->why };
    if (o->latest) {
        out->deleted = o->latest->deleted;
        out->version = o->latest->version;
    }
    if (o->active)
        out->active_version = o->active->version;
    if (o->active && policy_source(o->active->object).len > 0)
        out->cluster_hash = gs_hash(o->active->value.ptr, o->active->value.len, 0);
    return true;
}

const char *
model_state_text(enum model_state s)
{
    switch (s) {
    case MODEL_ACTIVE:
        return "active";
    case MODEL_PENDING:
        return "pending";
    case MODEL_REJECTED:
        return "rejected";
    }
    GS_UNREACHABLE("model state");
}

/* A flush looks only at what was touched. This asserts that looking at everything would give the
 * same blobs. */
static void
check_blobs(const struct model *m)
{
    uint64_t hash[2];

    GS_VEC_EACH_POINTER(const struct catalog_service, s, &m->catalog) {
        build_rules_hash(m, s, hash);
        GS_ASSERT(memcmp(hash, s->rules_hash, sizeof(hash)) == 0);
        build_input_hash(m, s, hash);
        GS_ASSERT(memcmp(hash, s->input_hash, sizeof(hash)) == 0);
    }
    hosts_check(m);
    if (!m->objects.changed)
        rulesets_check(m);
}

void
model_check(const struct model *m)
{
    catalog_check(&m->catalog);
    if (!m->objects.activity && !m->catalog.changed && !m->catalog.dirty && !m->external.changed)
        check_blobs(m);
    for (size_t i = 0; i < m->objects.count; i++) {
        const struct object *o = m->objects.items[i];

        GS_ASSERT(i == 0 || gs_slice_cmp(m->objects.items[i - 1]->key, o->key) < 0);
        GS_ASSERT(o->latest || o->active);
        GS_ASSERT(!o->active || (o->active->object && !o->active->deleted));
        GS_ASSERT(!o->latest || o->latest->refs >= 1);
        if (o->state == MODEL_ACTIVE && o->latest && !m->objects.changed)
            GS_ASSERT(o->latest->deleted ? !o->active : o->active == o->latest);
    }
}
