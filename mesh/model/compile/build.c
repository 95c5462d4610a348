/* build.c - builds the "blob" of a service, an immutable object with the endpoints and subsets that
 * workers read. A blob is rebuilt if, and only if, the hash of its input has changed. So no
 * dependencies have to be tracked, and if the health of one service changes, the next snapshot
 * reuses the blobs of all other services.
 *
 * The input has the hash of each whole record instead of selected fields, so a change of any field
 * causes a rebuild. */
#include "mesh/model/compile/build.h"

#include <gossamer/base/buf.h>
#include <gossamer/base/log.h>
#include <gossamer/base/pulse.h>
#include <gossamer/reason.h>
#include <gossamer/stats.h>

#define INPUT_BYTES_MAX (16u << 20)
/* How many recent sets of labels are remembered, so that later endpoints can share them. */
#define LABELS_SHARED 8
/* The priority of an endpoint in another site. It ranks below all of our own site, where the
 * trafficDistribution of a Service gives the priorities 0 and 1. */
#define PRIORITY_FAR 2

/* ---- hash of the input ---- */

static void
put_u64(struct gs_buf *b, uint64_t v)
{
    (void)gs_buf_put(b, &v, sizeof(v));
}

static void
put_text(struct gs_buf *b, struct gs_slice s)
{
    put_u64(b, s.len);
    (void)gs_buf_put_slice(b, s);
}

static void
put_effect(struct gs_buf *b, const struct maint_effect *w)
{
    const struct maint_entry *of[] = { w->drained, w->weighted };

    for (size_t i = 0; i < GS_COUNT(of); i++) {
        put_u64(b, of[i] != NULL);
        if (!of[i])
            continue;
        put_text(b, of[i]->o->ns);
        put_text(b, of[i]->o->name);
        (void)gs_buf_put(b, &of[i]->version, sizeof(of[i]->version));
    }
}

/* Appends the endpoints of s to the input that is hashed to detect changes. For speed, it appends
 * only the hash of each node's list of instances (its offer) and the node's revision number, and
 * not their content. Even so, this is most of the work of a change if a thousand nodes offer the
 * service. */
static void
put_endpoints(struct gs_buf *b, const struct model *m, const struct catalog_service *s)
{
    const struct catalog_offer *offer = NULL, *last = NULL;
    const struct catalog_instance *i;
    struct maint_effect w;
    bool affected;

    for (struct catalog_cursor at = { 0 }; (i = catalog_next(s, &at, &offer)); last = offer) {
        if (offer != last) {
            (void)gs_buf_put(b, offer->hash, sizeof(offer->hash));
            put_u64(b, offer->owner->revision << 1 | offer_is_exported(offer));
            /* The workloadSelector of a ServiceEntry can take endpoints from another service. Their
             * per-endpoint state (tracker) and access policy (ruleset) then come from that service
             * too, so its hash is part of our input. */
            if (offer->service != s)
                (void)gs_buf_put(b, offer->service->input_hash, sizeof(s->input_hash));
        }
        w = maint_find_effect(&m->objects.maintenances, offer, i);
        affected = w.drained || w.weighted;
        put_u64(b, (uint64_t)(i - offer->instances) << 8 | (uint64_t)affected << 7 |
                       (uint64_t)catalog_exclusion(i) << 5 | (uint64_t)i->tier);
        if (affected)
            put_effect(b, &w);
    }
}

static void
end_hash(struct gs_buf *b, uint64_t hash[2])
{
    GS_ASSERT(!b->failed);
    hash[0] = gs_hash(b->ptr, b->len, 1);
    hash[1] = gs_hash(b->ptr, b->len, 2);
    gs_buf_fini(b);
}

void
build_rules_hash(const struct model *m, const struct catalog_service *s, uint64_t hash[2])
{
    struct gs_buf b = { .max = INPUT_BYTES_MAX };

    resolve_rules(m, s, &b);
    put_u64(&b, b.len); /* so that the input is never empty */
    end_hash(&b, hash);
}

void
build_input_hash(const struct model *m, const struct catalog_service *s, uint64_t hash[2])
{
    struct gs_buf b = { .max = INPUT_BYTES_MAX };

    put_u64(&b, (uint64_t)s->id << 2 | (uint64_t)s->uses_holders << 1 | s->is_over_quota);
    put_text(&b, m->o.zone);
    /* If the service consists of servers outside the mesh, add the hash of their list (the offer)
     * here. put_endpoints() would skip that hash if the list has no endpoints. */
    if (external_offer(s))
        (void)gs_buf_put(&b, external_offer(s)->hash, sizeof(external_offer(s)->hash));
    /* An endpoint of an EndpointSlice can take its labels from the instances of any node. So if the
     * service has EndpointSlices, all offers are part of the input. */
    for (size_t i = 0; slices_offer(s) && i < s->offers.count; i++)
        (void)gs_buf_put(&b, s->offers.items[i]->hash, sizeof(s->offers.items[i]->hash));
    put_endpoints(&b, m, s);
    (void)gs_buf_put(&b, s->rules_hash, sizeof(s->rules_hash));
    rulesets_input(m, s, &b);
    end_hash(&b, hash);
}

/* ---- endpoints and subsets ---- */

/* The most recent sets of labels in a blob. Most endpoints of a service have the same labels as
 * another one, so they can share a copy. */
struct label_sets {
    struct gs_arena *arena;
    const struct label *sets[LABELS_SHARED];
    uint32_t counts[LABELS_SHARED];
    size_t at;
};

static bool
same_labels(const struct label *a, const struct label *b, uint32_t count)
{
    return GS_ALL(l, count,
                  gs_slice_eq(a[l].name, b[l].name) && gs_slice_eq(a[l].value, b[l].value));
}

static const struct label *
share_labels(struct label_sets *sets, const struct catalog_instance *i)
{
    struct label *labels;

    for (size_t k = 0; k < LABELS_SHARED; k++) {
        if (sets->sets[k] && sets->counts[k] == i->label_count &&
            same_labels(sets->sets[k], i->labels, i->label_count))
            return sets->sets[k];
    }
    labels = gs_arena_alloc(sets->arena, i->label_count * sizeof(*labels));
    for (uint32_t l = 0; l < i->label_count; l++) {
        labels[l].name = gs_arena_copy(sets->arena, i->labels[l].name);
        labels[l].value = gs_arena_copy(sets->arena, i->labels[l].value);
    }
    sets->sets[sets->at] = labels;
    sets->counts[sets->at] = i->label_count;
    sets->at = (sets->at + 1) % LABELS_SHARED;
    return labels;
}

/* Finds or allocates the tracker of an instance, which holds the state that outlives snapshots. The
 * tracker's key includes the node, because two nodes may publish the same address. */
static gs_err
tracker_of(struct model *m, const struct catalog_service *s, const struct catalog_offer *offer,
           const struct catalog_instance *i, uint32_t *tracker)
{
    size_t ip = i->addr.family == 4 ? 4 : sizeof(i->addr.ip);
    GS_BUF_LOCAL(key, 1024);
    gs_err e;

    /* The instance already has a tracker, which the current blob uses. */
    if (i->tracker != CATALOG_NO_TRACKER) {
        *tracker = i->tracker;
        return GS_E_OK;
    }
    (void)gs_buf_printf(&key, "%.*s/%.*s:%u/", GS_SLICE_FMT(s->ns), GS_SLICE_FMT(s->name), s->port);
    (void)gs_buf_put(&key, &offer->owner->id, sizeof(offer->owner->id));
    (void)gs_buf_put(&key, i->addr.ip, ip);
    (void)gs_buf_put(&key, &i->addr.port, sizeof(i->addr.port));
    if (i->external)
        (void)gs_buf_put_str(&key, i->external->key);
    GS_ASSERT(!key.failed);
    e = trackers_get(m->o.trackers, gs_buf_slice(&key), tracker);
    /* If the instance was withdrawn and has come back, it may get its old tracker, in which it may
     * still be ejected. It is healthy now, so allow a trial request to it. */
    if (e == GS_E_OK && i->tier == TIER_HEALTHY)
        trackers_allow_trial(m->o.trackers, *tracker, m->now_ms);
    return e;
}

/* Parses a key that tracker_of() has made. Returns false if the instance is not on this node. */
static bool
read_local_key(const struct model *m, struct gs_slice key, struct gs_slice *service,
               struct gs_slice *port, struct gs_addr *addr)
{
    const struct gs_id *self = &m->catalog.self->id;
    size_t ip;

    if (!gs_slice_cut(&key, ':', service) || !gs_slice_cut(&key, '/', port) ||
        !gs_slice_starts(key, gs_slice((const char *)self, sizeof(*self))))
        return false;
    ip = key.len - sizeof(*self) - sizeof(addr->port);
    if (ip != 4 && ip != sizeof(addr->ip))
        return false;
    *addr = (struct gs_addr){ .family = ip == 4 ? 4 : 6 };
    memcpy(addr->ip, key.ptr + sizeof(*self), ip);
    memcpy(&addr->port, key.ptr + sizeof(*self) + ip, sizeof(addr->port));
    return true;
}

void
model_instances_in_use(const struct model *m, struct gs_buf *out)
{
    const struct snapshot *root = snapshot_current(m->o.hub);
    uint8_t listed[TRACKERS_MAX / 8 + 1] = { 0 };
    struct gs_slice key, service, port;
    struct gs_addr addr;

    SNAPSHOT_EACH_ENDPOINT(s, e, root)
        listed[e->tracker / 8] |= (uint8_t)(1u << e->tracker % 8);
    for (uint32_t at = 0; trackers_next(m->o.trackers, &at, &key); at++) {
        struct tracker *tracker = trackers_at(m->o.trackers, at);
        bool is_listed = listed[at / 8] >> at % 8 & 1;

        if (!read_local_key(m, key, &service, &port, &addr))
            continue;
        if (!is_listed)
            atomic_store(&tracker->watched, true);
        if (is_listed || atomic_load(&tracker->active) > 0)
            (void)gs_buf_printf(out, "\n%.*s %s %.*s ", GS_SLICE_FMT(service),
                                GS_ADDR_TEXT_OF(&addr), GS_SLICE_FMT(port));
    }
}

/* The copies of the previous endpoint's node name, zone and site. The endpoints of one node are
 * adjacent, so they share these copies. */
struct owner_texts {
    const struct catalog_owner *owner;
    struct gs_slice node, zone;
    const char *site;
};

static void
copy_texts(struct owner_texts *t, const struct catalog_owner *o, struct gs_arena *a)
{
    if (t->owner == o)
        return;
    if (!t->owner || !gs_slice_eq(t->zone, o->zone))
        t->zone = gs_arena_copy(a, o->zone);
    if (!t->owner || strcmp(t->site, o->place.site) != 0)
        t->site = gs_arena_strdup(a, gs_slice_str(o->place.site));
    t->node = gs_arena_copy(a, o->name);
    t->owner = o;
}

/* Caches the text that describes the last Maintenance that was used. So consecutive endpoints that
 * the same Maintenance affects share one copy of that text. */
struct sources {
    struct gs_arena *arena;
    const struct maint_entry *last;
    struct gs_slice text;
};

static struct gs_slice
source_text(struct sources *s, const struct maint_entry *e)
{
    if (!e)
        return GS_SLICE("");
    if (e != s->last)
        s->text = gs_slice_str(maint_source_text(e, s->arena));
    s->last = e;
    return s->text;
}

static const struct endpoint_maintenance *
build_maintenance(struct sources *s, const struct maint_effect *w)
{
    struct endpoint_maintenance *out;

    if (!w->drained && !w->weighted)
        return NULL;
    out = gs_arena_alloc(s->arena, sizeof(*out));
    *out = (struct endpoint_maintenance){ .closed = w->closed,
                                          .drained_by = source_text(s, w->drained),
                                          .weighted_by = source_text(s, w->weighted) };
    return out;
}

static struct endpoint
build_endpoint(struct model *m, const struct catalog_offer *offer, const struct catalog_instance *i,
               struct sources *sources)
{
    struct maint_effect w = maint_find_effect(&m->objects.maintenances, offer, i);

    return (struct endpoint){
        .addr = i->addr,
        .tracker = i->tracker,
        .generation = atomic_load_explicit(&trackers_at(m->o.trackers, i->tracker)->generation,
                                           memory_order_relaxed),
        .tier = maint_tier(&w, i->tier),
        .local = offer->owner->self,
        .is_limited = owner_may_be_limited(offer->owner),
        .is_far = offer->owner->is_far,
        .excluded = (uint8_t)catalog_exclusion(i),
        .hash = trackers_evidence(m->o.trackers, i->tracker)->id,
        .healthy_since_ms = i->healthy_since_ms,
        .found_silent_ms = i->found_silent_ms,
        .weight = maint_is_open(&w) ? w.weight : 0,
        .maintenance = build_maintenance(sources, &w),
        .owner = offer->owner->id,
        .mesh = offer->owner->mesh,
        .label_count = i->label_count,
    };
}

static uint32_t
stat_cell(struct model *m, const struct catalog_service *s, struct gs_slice subset,
          enum stat_direction direction)
{
    struct stat_label label = {
        .ns = s->ns, .service = s->name, .subset = subset, .port = s->port, .direction = direction
    };

    return stat_names_get(m->o.stat_names, &label);
}

static void
forget_trackers(struct catalog_service *s)
{
    GS_VEC_EACH_POINTER(struct catalog_offer, o, &s->offers) {
        for (size_t i = 0; i < o->count; i++) {
            if (!o->instances[i].shown)
                o->instances[i].tracker = CATALOG_NO_TRACKER;
        }
    }
}

static enum workload_protocol
protocol_on_port(struct gs_slice declared, uint16_t port)
{
    enum workload_protocol p = workload_protocol_of(declared);

    return p == WORKLOAD_AUTO && workload_port_is_tcp(port) ? WORKLOAD_TCP : p;
}

static const struct stat_callee *
callee_of(const struct model *m, const struct service *s, const struct endpoint *e,
          const struct stat_callee *previous, struct gs_arena *a)
{
    bool is_in_own_site = strcmp(e->site, m->catalog.self->place.site) == 0;
    struct stat_callee c = {
        .version = label_version(e->labels, e->label_count),
        .provider = e->origin && e->origin->is_target ? e->origin->name : GS_SLICE(""),
        .workload = endpoint_workload(s, e),
        .site = gs_slice_str(is_in_own_site ? "" : e->site),
    };

    if (gs_slice_eq(c.workload, s->name))
        c.workload = GS_SLICE("");
    if (previous && gs_slice_eq(previous->version, c.version) &&
        gs_slice_eq(previous->workload, c.workload) &&
        gs_slice_eq(previous->provider, c.provider) && gs_slice_eq(previous->site, c.site))
        return previous;
    return stat_callee_new(a, &c);
}

/* Returns the gossip record that an offer comes from, so that GS_WORK_ON() can attribute a crash to
 * that record. `service` is "NS/NAME:PORT", which begins with the key of that record. */
static struct gs_subject
subject_of(const struct model *m, const struct catalog_offer *offer, struct gs_slice service)
{
    const struct catalog_owner *o = offer->owner;

    if (o->self || o->outside || o == m->catalog.cluster)
        return object_subject(offer->entry);
    service.len = offer->service->ns.len + 1 + offer->service->name.len;
    return (struct gs_subject){ service, &o->id, offer->hash[0] };
}

static void
build_serving(struct service_blob *b, const struct serving *from, struct endpoint *e)
{
    e->serving.slots = from->slots;
    e->serving.targets_digest = from->targets_digest;
    if (from->models)
        e->serving.models = gs_arena_strdup(&b->arena, gs_slice_str(from->models));
    b->service.has_models |= from->models != NULL;
    b->service.has_serving |= serving_is_declared(from);
}

/* A provider's refusal was of the key that the target had then, so a new key gets a new trial. */
static void
forget_refused_key(struct model *m, const struct service *old, const struct endpoint *e)
{
    struct tracker_evidence *evidence = trackers_evidence(m->o.trackers, e->tracker);

    if (!reason_is_of_account(evidence->hidden_failure))
        return;
    GS_EACH(const struct endpoint, was, old->endpoints, old->endpoint_count) {
        if (was->tracker == e->tracker && was->origin &&
            origin_key_hash(was->origin) != origin_key_hash(e->origin)) {
            evidence->hidden_failure = REASON_NONE;
            trackers_allow_trial(m->o.trackers, e->tracker, m->now_ms);
        }
    }
}

static void
build_endpoints(struct model *m, struct catalog_service *s, struct service_blob *b)
{
    struct gs_arena *a = &b->arena;
    size_t shown = catalog_count(s);
    struct endpoint *out = gs_arena_alloc(a, shown * sizeof(*out));
    /* The service that the current endpoint comes from. That is s, unless a workloadSelector takes
     * the endpoint from another service. */
    const struct catalog_service *of = NULL;
    struct gs_slice service = GS_SLICE_NONE;
    struct label_sets sets = { .arena = a };
    struct owner_texts texts = { .owner = NULL };
    struct sources sources = { .arena = a };
    const struct catalog_offer *offer = NULL;
    struct catalog_instance *i;
    size_t count = 0;

    forget_trackers(s);
    for (struct catalog_cursor at = { 0 }; (i = catalog_next(s, &at, &offer));) {
        GS_ASSERT(offer->service);
        if (offer->service != s ? i->tracker == CATALOG_NO_TRACKER
                                : tracker_of(m, s, offer, i, &i->tracker) != GS_E_OK)
            continue;
        if (of != offer->service) {
            of = offer->service;
            service = GS_ARENA_SLICE(a, "%.*s/%.*s:%u", GS_SLICE_FMT(of->ns),
                                     GS_SLICE_FMT(of->name), of->port);
        }
        GS_WORK_ON(subject_of(m, offer, service));
        copy_texts(&texts, offer->owner, a);
        out[count] = build_endpoint(m, offer, i, &sources);
        b->service.closes |= out[count].local && out[count].excluded == EXCLUDE_ALL;
        out[count].service = service;
        out[count].protocol = protocol_on_port(offer->protocol, s->port);
        out[count].may_be_tls = b->service.may_be_tls;
        out[count].node = texts.node;
        out[count].zone = texts.zone;
        out[count].site = texts.site;
        out[count].is_exported = out[count].local && of == s && offer_is_exported(offer);
        out[count].priority =
            out[count].is_far ? PRIORITY_FAR : !s->uses_holders && slices_is_far(s, offer, i);
        if (i->host)
            outside_listed(i, &out[count], a);
        if (i->external)
            outside_endpoint(i->external,
                             i->external->origin.is_target
                                 ? stat_cell(m, s, i->external->origin.name, STAT_TARGET)
                                 : NO_ID,
                             &out[count], a);
        if (i->external && s->blob)
            forget_refused_key(m, &s->blob->service, &out[count]);
        build_serving(b, &i->serving, &out[count]);
        out[count].labels = share_labels(&sets, i);
        out[count].callee =
            callee_of(m, &b->service, &out[count], count > 0 ? out[count - 1].callee : NULL, a);
        count++;
    }
    GS_ASSERT(count <= shown);
    if (count < shown && s->without_tracker == 0)
        LOG_ERROR("endpoint.left_out",
                  "service=%.*s.%.*s:%u count=%zu why=\"all %d trackers are taken\"",
                  GS_SLICE_FMT(s->name), GS_SLICE_FMT(s->ns), s->port, shown - count, TRACKERS_MAX);
    s->without_tracker = shown - count;
    b->service.endpoints = out;
    b->service.endpoint_count = (uint32_t)count;
    outside_addresses(s, &b->service, a);
    rulesets_build(m, b, out);
}

/* Returns true if the endpoint can get new requests. An endpoint in TIER_PENDING cannot, because it
 * was never healthy, or its address is unknown. */
static bool
is_open(const struct endpoint *e)
{
    return e->tier != TIER_PENDING && e->weight > 0 && e->excluded == EXCLUDE_NONE;
}

/* Returns the best tier in which the subset has an endpoint that can get new requests, and sets
 * *count to the number of those endpoints in that tier. *members is set to the number of all
 * endpoints of the subset. */
static enum endpoint_tier
best_tier(const struct service *s, const struct dr_subset *subset, uint32_t *count,
          uint32_t *members)
{
    enum endpoint_tier best = TIER_PENDING;

    *count = *members = 0;
    GS_EACH(const struct endpoint, e, s->endpoints, s->endpoint_count) {
        if (!catalog_selects(subset, e->labels, e->label_count, e->site))
            continue;
        ++*members;
        if (e->tier > best || !is_open(e))
            continue;
        *count = e->tier < best ? 1 : *count + 1;
        best = e->tier;
    }
    GS_ASSERT(*count <= *members);
    return best;
}

const uint32_t *
build_weights(const struct endpoint *const *list, uint32_t count, struct gs_arena *a)
{
    uint32_t sum = 0;
    uint32_t *cumulative_weight;
    bool alike = GS_ALL(i, count, list[i]->weight == list[0]->weight);

    if (alike)
        return NULL;
    cumulative_weight = gs_arena_alloc(a, count * sizeof(*cumulative_weight));
    for (uint32_t i = 0; i < count; i++) {
        GS_ASSERT(list[i]->weight > 0);
        cumulative_weight[i] = sum += list[i]->weight;
    }
    return cumulative_weight;
}

static const struct outlier_policy *
build_outliers(const struct traffic *t, struct service_blob *b)
{
    struct outlier_policy policy, *out;

    if (!resolve_outliers(t, &policy))
        return NULL;
    out = gs_arena_alloc(&b->arena, sizeof(*out));
    *out = policy;
    return out;
}

static const struct connection_policy *
build_connections(const struct traffic *t, struct service_blob *b)
{
    struct connection_policy policy, *out;

    if (!resolve_connections(t, &policy))
        return NULL;
    out = gs_arena_alloc(&b->arena, sizeof(*out));
    *out = policy;
    return out;
}

/* The state while the subsets of a service are built from its DestinationRules. */
struct subsetting {
    struct model *m;
    const struct catalog_service *s;
    struct service_blob *blob;
    const struct object *selective[SELECTIVE_RULES_MAX];
    size_t selective_count;
    /* The more variants of subsets there are, the smaller their hash tables become, which moves
     * keys to other endpoints. No tenant may cause that for others. So this number leaves out the
     * confined rules, and each of those has its own. */
    uint32_t variants, variants_of_rule[SELECTIVE_RULES_MAX];
};

/* Builds a subset, except for its counter cells. If `from` is NULL, the subset has all
 * endpoints. */
static void
build_subset(const struct subsetting *z, const struct dr_traffic *of_service,
             const struct dr_subset *from, uint32_t variants, struct subset *out)
{
    static const struct dr_balancer by_source = { .hash = { .place.given = true,
                                                            .source.yes = true } };
    struct service_blob *b = z->blob;
    const struct service *built = &b->service;
    struct traffic traffic = resolve_traffic(of_service, from, built->port);
    uint32_t count, members;
    const struct catalog_offer *listed = slices_offer(z->s);
    enum endpoint_tier best = best_tier(built, from, &count, &members);
    const struct endpoint **list =
        gs_arena_alloc(&b->arena, members * sizeof(const struct endpoint *));

    gs_pulse_beat();
    *out = (struct subset){ .name = from ? gs_arena_copy(&b->arena, from->name.text) : GS_SLICE(""),
                            .endpoints = list,
                            .others = list + count,
                            .outliers = build_outliers(&traffic, b),
                            .connections = build_connections(&traffic, b),
                            .panic = best == TIER_UNHEALTHY };
    GS_EACH(const struct endpoint, e, built->endpoints, built->endpoint_count) {
        if (!catalog_selects(from, e->labels, e->label_count, e->site))
            continue;
        if (e->tier == best && is_open(e))
            list[out->count++] = e;
        else
            list[count + out->other_count++] = e;
    }
    GS_ASSERT(out->count == count);
    GS_ASSERT(out->count + out->other_count == members);
    GS_ASSERT(!out->panic || out->count > 0);
    out->is_sticky = !traffic.balancer && listed && listed->has_affinity;
    if (out->is_sticky)
        traffic.balancer = &by_source;
    out->cumulative_weight = build_weights(list, count, &b->arena);
    out->balance = build_balance(z->m, &traffic, out, variants, &b->arena);
    outside_subset(z->s, &traffic, out, &b->arena);
}

/* Returns the id of the subset variants that this rule defines (subset.selector). */
static uint64_t
build_selector(const struct object *rule)
{
    return gs_hash(rule->key.ptr, rule->key.len, 0) | 1;
}

/* Builds the variant of a subset for the callers that a selective DestinationRule applies to. The
 * rule's trafficPolicy replaces that of the rules for all callers, but their subsets remain.
 * `general` is the subset as those rules define it, or NULL. Returns NULL if the selected callers
 * do not have the subset. */
static struct subset *
build_variant(const struct subsetting *z, size_t index, const struct subset *base,
              const struct dr_subset *general)
{
    const struct object *rule = z->selective[index];
    const struct destination_rule *dr = &rule->active->object->dr;
    const struct vs_match callers = { .source_ns.text = rule->ns,
                                      .source_labels = { .items = dr->selector.labels.items,
                                                         .count = dr->selector.labels.count } };
    struct gs_arena *a = &z->blob->arena;
    const struct dr_subset *from = general;
    struct route_match *match;
    struct subset *out;

    GS_WORK_ON(object_subject(rule));
    for (size_t i = 0; i < dr->subsets.count; i++)
        from =
            gs_slice_eq(dr->subsets.items[i].name.text, base->name) ? &dr->subsets.items[i] : from;
    if (!from && base->name.len > 0)
        return NULL;
    out = gs_arena_alloc(a, sizeof(*out));
    build_subset(z, &dr->traffic, from, z->variants_of_rule[index], out);
    out->callers = match = gs_arena_alloc(a, sizeof(*match));
    *match = build_match(a, 0, &callers);
    match->name = GS_ARENA_SLICE(a, "%.*s/%.*s", GS_SLICE_FMT(rule->ns), GS_SLICE_FMT(rule->name));
    /* Ejecting an endpoint affects all callers. So a rule that applies only to one tenant's callers
     * must not change the outlier detection. */
    if (object_is_confined(rule, z->s))
        out->outliers = base->outliers;
    out->selector = build_selector(rule);
    out->stat_out = base->stat_out;
    out->stat_in = base->stat_in;
    return out;
}

static void
count_variants(struct subsetting *z)
{
    size_t open = 0; /* the rules that are not confined, which come first */

    while (open < z->selective_count && !object_is_confined(z->selective[open], z->s))
        open++;
    z->variants = resolve_variant_count(z->m, z->s, z->selective, open);
    for (size_t i = 0; i < z->selective_count; i++)
        z->variants_of_rule[i] =
            i < open ? z->variants
                     : SELECTIVE_RULES_MAX * resolve_variant_count(z->m, z->s, &z->selective[i], 1);
}

static void
build_subsets(struct model *m, const struct catalog_service *s, struct service_blob *b)
{
    const struct dr_subset *from[1 + SUBSETS_MAX] = { [SUBSET_ALL] = NULL };
    size_t general = s->is_over_quota ? 1 : 1 + resolve_general_subsets(m, s, from + 1);
    size_t count = s->is_over_quota ? 1 : 1 + resolve_subsets(m, s, from + 1);
    struct subset *out = gs_arena_alloc(&b->arena, count * sizeof(*out));
    struct subsetting z = { m, s, b };

    z.selective_count = s->is_over_quota ? 0 : resolve_selective_rules(m, s, z.selective);
    b->service.subset_count = z.variants = (uint32_t)count;
    if (z.selective_count > 0)
        count_variants(&z);
    for (size_t i = 0; i < count; i++) {
        struct subset *last = &out[i], *next;

        GS_WORK_ON(object_subject(i < general && !s->is_over_quota ? resolve_rule_of(m, s, from[i])
                                                                   : NULL));
        /* The subsets at index `general` and above are defined only by DestinationRules for
         * particular callers. Such a subset gets only its name here. The loop below adds a variant
         * of it for each of those rules, and only the variants have endpoints. */
        if (i < general)
            build_subset(&z, resolve_service_traffic(m, s), from[i], z.variants, &out[i]);
        else
            out[i] = (struct subset){ .name = gs_arena_copy(&b->arena, from[i]->name.text) };
        out[i].stat_out = stat_cell(m, s, out[i].name, STAT_OUTBOUND);
        out[i].stat_in = stat_cell(m, s, out[i].name, STAT_INBOUND);
        for (size_t k = 0; k < z.selective_count; k++) {
            next = build_variant(&z, k, &out[i], i < general ? from[i] : NULL);
            last->variant = next;
            last = next ? next : last;
        }
    }
    b->service.subsets = out;
}

struct service_blob *
build_blob(struct model *m, struct catalog_service *s)
{
    struct service_blob *b = service_blob_new(m->o.trackers, m->o.stat_names);

    b->service.id = s->id;
    b->service.ns = gs_arena_copy(&b->arena, s->ns);
    b->service.name = gs_arena_copy(&b->arena, s->name);
    b->service.port = s->port;
    b->service.is_over_quota = s->is_over_quota;
    b->service.kind = outside_kind(s);
    b->service.is_shared = holders_own_offer(s) != NULL;
    if (s->offers.count > 0)
        b->service.protocol = protocol_on_port(offers_protocol(s, NULL), s->port);
    b->service.may_be_tls =
        slices_offer(s) && slices_offer(s)->may_be_tls && !external_offer(s) && !s->uses_holders;
    build_endpoints(m, s, b);
    build_subsets(m, s, b);
    GS_ASSERT(b->service.subset_count > 0);
    service_blob_seal(b);
    gs_pulse_beat();
    return b;
}
