/* local.c - keeps the services of this node, and produces the records that it publishes about them.
 * model_next_own() encodes each record, and returns it if it differs from the last one returned.
 * Gossip also passes this node's own records back. That matters only after a restart: a record of
 * the former run is withdrawn if its service is no longer configured. */
#include "mesh/model/catalog/catalog.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/base/pulse.h>
#include <gossamer/cluster.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/services.h>

#include "mesh/model/records/codec.h"

void
local_mark_stale(struct local *w)
{
    w->stale = true;
    w->next = w->spoken = 0;
}

void
model_speak_for_cluster(struct model *m, bool speaks)
{
    struct local *w = &m->catalog.local;

    if (speaks != w->speaks_for_cluster)
        local_mark_stale(w);
    w->speaks_for_cluster = speaks;
}

void
local_fini(struct local *w)
{
    for (size_t i = 0; i < w->count; i++)
        gs_free((void *)(uintptr_t)w->items[i].key.ptr);
    gs_free(w->items);
    gs_buf_fini(&w->key);
    gs_buf_fini(&w->value);
}

void
model_set_published(struct model *m, bool published)
{
    struct local *w = &m->catalog.local;

    if (published && !w->published)
        local_mark_stale(w);
    w->published = published;
    w->announced = w->announced && published;
}

void
model_set_settling(struct model *m, bool settling)
{
    m->catalog.local.settling = settling;
    local_mark_stale(&m->catalog.local);
}

void
model_announce_services(struct model *m)
{
    m->catalog.local.announced = true;
    local_mark_stale(&m->catalog.local);
}

void
model_set_draining(struct model *m)
{
    struct local *w = &m->catalog.local;

    w->draining = w->published = true;
    local_mark_stale(w);
}

/* ---- records by key ---- */

/* Finds or adds a record. */
static struct local_record *
get_record(struct local *w, struct gs_slice key)
{
    size_t at = GS_VEC_LOWER_BOUND(w, r, gs_slice_cmp(r->key, key) < 0);

    if (at == w->count || !gs_slice_eq(w->items[at].key, key))
        *GS_VEC_INSERT(w, at) =
            (struct local_record){ .key = gs_slice(gs_slice_dup(key), key.len) };
    return &w->items[at];
}

static void
forget_record(struct local *w, size_t at)
{
    GS_ASSERT(!w->items[at].published);
    gs_free((void *)(uintptr_t)w->items[at].key.ptr);
    GS_VEC_REMOVE(w, at);
}

void
local_on_export(struct catalog *c, const struct catalog_service *s)
{
    char key[ENDPOINTS_KEY_TEXT];

    (void)get_record(&c->local, gs_slice_str(endpoints_record_key(
                                    &(struct endpoints_key){ s->ns, s->name }, key)));
    local_mark_stale(&c->local);
}

/* ---- the content of a record ---- */

/* Returns the tier (healthy, draining and so on) to publish for an instance. An instance that was
 * never healthy is published as pending, so that callers get 503, not 404. There is one exception,
 * while the whole node drains. If the node had published the service before its restart
 * (r->former), an instance that has had no health check yet is published as draining. */
static enum endpoint_tier
published_tier(const struct local *w, const struct local_record *r,
               const struct catalog_instance *i)
{
    bool drains_unchecked = w->draining && r->former && !i->checked;

    if (!w->published || (!i->passed && !drains_unchecked))
        return TIER_PENDING;
    /* If its `when_unhealthy` setting excludes the instance from requests, the instance is not
     * published as draining, because callers would then use it as a last resort. */
    if (catalog_exclusion(i) != EXCLUDE_NONE)
        return i->reported;
    return w->draining || i->leaving ? TIER_DRAINING : i->reported;
}

/* Does the published record of the service s include this label? POD_SERVICE is the built-in
 * service of which each captured pod is an instance. For that service, other nodes need only the
 * addresses, and the labels that let callers skip the mesh. */
static bool
is_published(const struct catalog_service *s, const struct label *l)
{
    return !cluster_is_pod_service(s->name, s->port) ||
           gs_slice_among(l->name, MODEL_UNMESHED_LABEL " " POD_EXCLUDED_LABEL);
}

/* Converts an offer to one port of a record. If r is NULL, all values that may change later
 * get their longest encoding, so that the caller can check the size. */
static struct endpoints *
port_of(const struct local *w, const struct local_record *r, const struct catalog_offer *offer,
        struct gs_arena *arena)
{
    const struct catalog_offer *listed = slices_offer(offer->service);
    struct endpoints *e = gs_arena_alloc(arena, sizeof(*e));

    *e = (struct endpoints){ offer->protocol,
                             gs_arena_zalloc(arena, offer->count * sizeof(*e->instances)),
                             offer->count, offer->service->port,
                             .is_exported = !r || offer_is_exported(offer) };
    if (!r)
        e->selector = UINT64_MAX;
    else
        e->selector = listed ? listed->selector : 0;
    for (size_t i = 0; i < offer->count; i++) {
        const struct catalog_instance *from = &offer->instances[i];
        struct policy_pair *labels =
            gs_arena_zalloc(arena, (from->label_count + 1) * sizeof(*labels));
        size_t count = 0;

        for (const struct label *l = from->labels; l < from->labels + from->label_count; l++) {
            if (is_published(offer->service, l))
                labels[count++] = (struct policy_pair){ .name = l->name, .value = l->value };
        }
        e->instances[i] =
            (struct endpoints_instance){ from->addr,
                                         r ? published_tier(w, r, from) : TIER_DRAINING,
                                         labels,
                                         count,
                                         .account = from->account,
                                         .when_unhealthy = from->when_unhealthy,
                                         .is_silent = from->is_silent,
                                         .serving = from->serving };
        if (e->is_exported)
            e->instances[i].far_use = r ? (enum far_use)from->far_use : FAR_CLOSED;
    }
    return e;
}

/* Returns the port with which this node publishes that it shares the service of `targets`. */
static struct endpoints *
port_of_holder(const struct local *w, const struct catalog_offer *targets, struct gs_arena *arena)
{
    struct endpoints *e = gs_arena_alloc(arena, sizeof(*e));

    *e = (struct endpoints){ targets->protocol, gs_arena_alloc(arena, sizeof(*e->instances)), 1,
                             targets->service->port };
    e->instances[0] =
        (struct endpoints_instance){ HOLDER_ADDRESS, TIER_PENDING, .serving = targets->as_holder };
    if (w->published)
        e->instances[0].tier = w->draining ? TIER_DRAINING : TIER_HEALTHY;
    return e;
}

/* Adds the ports that this node shares to `first`, which is sorted. They replace the node's own
 * instances on the same port, which its targets hide anyway. */
static struct endpoints *
add_shared_ports(const struct local *w, struct endpoints *first, struct service_range ports,
                 struct gs_arena *arena)
{
    struct endpoints **at = &first, *e;

    for (size_t k = 0; k < ports.count; k++) {
        if (!holders_own_offer(ports.items[k]))
            continue;
        e = port_of_holder(w, holders_own_offer(ports.items[k]), arena);
        while (*at && (*at)->port < e->port)
            at = &(*at)->next;
        e->next = *at && (*at)->port == e->port ? (*at)->next : *at;
        *at = e;
    }
    return first;
}

/* Lists the ports of a Kubernetes Service for which our site uses other sites, without instances.
 * NULL: none. Any tenant can create such Services, so they must not crowd out the other records. */
static struct endpoints *
list_cluster_ports(struct local *w, struct service_range ports, struct gs_arena *arena)
{
    struct endpoints *first = NULL, **next = &first;

    for (size_t k = 0; k < ports.count; k++) {
        const struct catalog_offer *listed = slices_offer(ports.items[k]);

        if (!listed || !listed->is_exported || !offers_have_far(ports.items[k]))
            continue;
        *next = gs_arena_alloc(arena, sizeof(**next));
        **next = (struct endpoints){ listed->protocol, .port = ports.items[k]->port,
                                     .is_exported = true };
        next = &(*next)->next;
    }
    if (first && w->spoken++ == CLUSTER_EXPORTS_MAX)
        LOG_WARN("export.left_out",
                 "service=%.*s.%.*s why=\"VMs fail over for at most %d Services without pods\"",
                 GS_SLICE_FMT(ports.items[0]->name), GS_SLICE_FMT(ports.items[0]->ns),
                 CLUSTER_EXPORTS_MAX);
    return w->spoken <= CLUSTER_EXPORTS_MAX ? first : NULL;
}

/* Lists the ports of this node's record for a service. NULL: none. An exported port is listed even
 * without instances, so that the nodes of our site use those of other sites. */
static struct endpoints *
list_ports(const struct catalog *c, const struct local_record *r, struct service_range ports,
           struct gs_arena *arena)
{
    struct endpoints *first = NULL, **next = &first;

    for (size_t k = 0; k < ports.count; k++) {
        const struct catalog_offer *offer = offers_find(ports.items[k], c->self);

        if (offer && (offer->count > 0 || !r || offer_is_exported(offer))) {
            *next = port_of(&c->local, r, offer, arena);
            next = &(*next)->next;
        }
    }
    return first;
}

/* ---- services of this node ---- */

static const struct endpoints_instance *
find_address(const struct endpoints *e, const struct gs_addr *addr)
{
    for (size_t i = 0; i < e->count; i++) {
        if (gs_addr_eq(&e->instances[i].addr, addr))
            return &e->instances[i];
    }
    return NULL;
}

/* Converts a service to the form of its record. Addresses that appear twice count once. */
static void
fill(const struct model_service *s, struct gs_arena *arena, struct endpoints *e)
{
    e->protocol = s->protocol;
    e->port = s->port;
    e->is_exported = s->is_exported;
    e->instances = gs_arena_zalloc(arena, (s->instance_count + 1) * sizeof(*e->instances));
    GS_EACH(const struct model_instance, from, s->instances, s->instance_count) {
        struct endpoints_instance *to = &e->instances[e->count];

        if (find_address(e, &from->addr))
            continue;
        to->addr = from->addr;
        to->when_unhealthy = from->when_unhealthy;
        to->serving = from->serving;
        to->account = from->account ? endpoints_account(gs_slice_str(from->account)) : 0;
        to->tier = TIER_DRAINING; /* these two have the longest encoding, to check the size */
        to->far_use = FAR_CLOSED;
        to->is_silent = true;
        to->labels = gs_arena_zalloc(arena, (from->label_count + 1) * sizeof(*to->labels));
        to->label_count = from->label_count;
        if (from->label_count > 0)
            memcpy(to->labels, from->labels, from->label_count * sizeof(*to->labels));
        e->count++;
    }
    endpoints_sort(e);
}

/* Returns all ports of the service's record, including the port e. If the record already has a port
 * with e's number, e replaces it. */
static const struct endpoints *
with_port(const struct catalog *c, const struct endpoints_key *k, const struct endpoints *e,
          struct gs_arena *arena)
{
    struct endpoints *first = list_ports(c, NULL, catalog_named(c, k->ns, k->name), arena),
                     **at = &first;
    struct endpoints *copy = gs_arena_alloc(arena, sizeof(*copy));

    while (*at && (*at)->port < e->port)
        at = &(*at)->next;
    *copy = *e;
    copy->is_exported = true; /* these two have the longest encoding, to check the size */
    copy->selector = UINT64_MAX;
    copy->next = *at && (*at)->port == e->port ? (*at)->next : *at;
    *at = copy;
    return first;
}

/* Validates the service in the same way as other nodes will, and leaves the encoded record in
 * c->local.value. */
static gs_err
prepare(struct catalog *c, const struct model_service *s, struct gs_arena *arena,
        struct endpoints *e, struct gs_why *why)
{
    struct endpoints_key k = { s->ns, s->name, s->port };
    const struct endpoints *record;
    gs_err failed;

    if (s->instance_count > SERVICE_ENDPOINTS_MAX)
        return gs_refuse(why, GS_E_LIMIT, "service %.*s has %zu instances; at most %d are allowed",
                         GS_SLICE_FMT(s->name), s->instance_count, SERVICE_ENDPOINTS_MAX);
    fill(s, arena, e);
    record = with_port(c, &k, e, arena);
    failed = endpoints_key_check(&k, why);
    if (failed == GS_E_OK)
        failed = endpoints_check(record, why);
    gs_buf_clear(&c->local.value);
    if (failed == GS_E_OK && codec_put_endpoints(record, &c->local.value) != GS_E_OK)
        failed = gs_refuse(why, GS_E_LIMIT,
                           "service %.*s is too large to be published: at most %d bytes with all "
                           "ports and labels",
                           GS_SLICE_FMT(s->name), OBJECT_BYTES_MAX);
    return failed;
}

gs_err
model_check_service(struct model *m, const struct model_service *s, struct gs_why *why)
{
    struct endpoints e = { .count = 0 };
    GS_ARENA_LOCAL(arena, 4096);

    return prepare(&m->catalog, s, &arena, &e, why);
}

static bool
is_leaving(const struct model_service *s, const struct gs_addr *addr)
{
    for (size_t i = 0; i < s->instance_count; i++) {
        if (gs_addr_eq(&s->instances[i].addr, addr))
            return s->instances[i].leaving;
    }
    GS_UNREACHABLE("an instance that is not in the service");
}

gs_err
model_set_service(struct model *m, const struct model_service *from, struct gs_why *why)
{
    struct catalog *c = &m->catalog;
    struct endpoints_key k = { from->ns, from->name, from->port };
    struct endpoints e = { .count = 0 };
    struct catalog_service *s = NULL;
    char key[ENDPOINTS_KEY_TEXT];
    struct catalog_offer *made;
    GS_ARENA_LOCAL(arena, 4096);
    gs_err failed;

    gs_pulse_beat();
    failed = prepare(c, from, &arena, &e, why);
    if (failed == GS_E_OK && !(s = catalog_get(c, &k)))
        failed = gs_refuse(why, GS_E_LIMIT, "there are %d services already", SERVICES_MAX);
    if (failed == GS_E_OK) {
        for (size_t i = 0; i < e.count; i++) {
            e.instances[i].tier = TIER_PENDING; /* until a health check succeeds */
            e.instances[i].far_use = FAR_OPEN;  /* until the next flush */
            e.instances[i].is_silent = false;
        }
        made = offers_put(c, c->self, s, &e, gs_buf_slice(&c->local.value));
        for (size_t i = 0; i < made->count; i++)
            made->instances[i].leaving = is_leaving(from, &made->instances[i].addr);
        (void)get_record(&c->local, gs_slice_str(endpoints_record_key(&k, key)));
        local_mark_stale(&c->local);
    }
    return failed;
}

static struct catalog_offer *
find_offer(const struct catalog *c, const struct endpoints_key *k)
{
    const struct catalog_service *s = catalog_find(c, k);

    return s ? offers_find(s, c->self) : NULL;
}

void
model_remove_service(struct model *m, struct gs_slice ns, struct gs_slice name, uint16_t port)
{
    struct catalog_offer *o = find_offer(&m->catalog, &(struct endpoints_key){ ns, name, port });

    if (!o)
        return;
    offers_remove(&m->catalog, o);
    local_mark_stale(&m->catalog.local);
}

gs_err
model_set_health(struct model *m, struct gs_slice ns, struct gs_slice name, uint16_t port,
                 const struct gs_addr *addr, enum endpoint_tier tier)
{
    struct catalog_offer *o = find_offer(&m->catalog, &(struct endpoints_key){ ns, name, port });

    GS_ASSERT(tier == TIER_PENDING || tier <= TIER_DRAINING);
    for (size_t i = 0; o && i < o->count; i++) {
        struct catalog_instance *at = &o->instances[i];

        if (!gs_addr_eq(&at->addr, addr))
            continue;
        if (at->reported == tier && at->checked)
            return GS_E_OK;
        at->reported = tier;
        at->checked = true;
        at->passed = at->passed || tier == TIER_HEALTHY;
        catalog_mark(&m->catalog, o->service);
        local_mark_stale(&m->catalog.local);
        return GS_E_OK;
    }
    return GS_E_NOT_FOUND;
}

bool
model_set_silent(struct model *m, struct gs_slice ns, struct gs_slice name, uint16_t port,
                 const struct gs_addr *addr, bool is_silent)
{
    struct catalog_offer *o = find_offer(&m->catalog, &(struct endpoints_key){ ns, name, port });

    for (size_t i = 0; o && i < o->count; i++) {
        if (o->instances[i].is_silent == is_silent || !gs_addr_eq(&o->instances[i].addr, addr))
            continue;
        o->instances[i].is_silent = is_silent;
        catalog_mark(&m->catalog, o->service);
        local_mark_stale(&m->catalog.local);
        return true;
    }
    return false;
}

/* Gossip records leave out some labels of an instance. This copies those labels from the instance's
 * entry in `known`. A process that has been replaced learns its instances from records, and needs
 * these labels because policy still selects pods by them. */
static void
keep_labels(const struct catalog_offer *known, struct model_instance *to, struct gs_arena *arena)
{
    const struct catalog_instance *was = known->instances;
    struct policy_pair *labels;

    while (was < known->instances + known->count && !gs_addr_eq(&was->addr, &to->addr))
        was++;
    if (was == known->instances + known->count)
        return;
    labels = gs_arena_zalloc(arena, (to->label_count + was->label_count + 1) * sizeof(*labels));
    for (size_t i = 0; i < to->label_count; i++)
        labels[i] = to->labels[i];
    for (const struct label *l = was->labels; l < was->labels + was->label_count; l++) {
        if (!is_published(known->service, l))
            labels[to->label_count++] =
                (struct policy_pair){ .name = gs_arena_copy(arena, l->name),
                                      .value = gs_arena_copy(arena, l->value) };
    }
    to->labels = labels;
}

static void
follow_service(struct model *m, const struct endpoints_key *k, const struct endpoints *e,
               struct gs_arena *arena)
{
    struct model_instance *instances = gs_arena_alloc(arena, (e->count + 1) * sizeof(*instances));
    struct model_service s = { .ns = k->ns,
                               .name = k->name,
                               .port = e->port,
                               .protocol = e->protocol,
                               .instances = instances,
                               .instance_count = e->count,
                               .is_exported = e->is_exported };
    const struct catalog_offer *known =
        find_offer(&m->catalog, &(struct endpoints_key){ k->ns, k->name, e->port });

    for (size_t i = 0; i < e->count; i++) {
        const struct endpoints_instance *from = &e->instances[i];

        instances[i] = (struct model_instance){ from->addr, from->labels, from->label_count,
                                                .when_unhealthy = from->when_unhealthy,
                                                .serving = from->serving };
        if (known)
            keep_labels(known, &instances[i], arena);
    }
    if (model_set_service(m, &s, NULL) == GS_E_OK) {
        for (size_t i = 0; i < e->count; i++)
            (void)model_set_health(m, k->ns, k->name, e->port, &instances[i].addr,
                                   e->instances[i].tier);
    }
}

void
model_follow_own(struct model *m, const struct model_record *r)
{
    struct endpoints e = { .count = 0 };
    struct endpoints_key k;
    GS_ARENA_LOCAL(arena, 4096);

    if (endpoints_record_parse(r->key, &k, NULL) != GS_E_OK)
        return;
    if (r->deleted) {
        offers_remove_ports(&m->catalog, &m->catalog.self->id, &k, NULL);
    } else if (codec_read_endpoints(r->value, &arena, &e) == GS_E_OK &&
               endpoints_check(&e, NULL) == GS_E_OK) {
        offers_remove_ports(&m->catalog, &m->catalog.self->id, &k, &e);
        for (const struct endpoints *port = &e; port; port = port->next) {
            /* This process has its own targets, and shares only those. */
            if (port->count == 0 || !serving_is_holder(&port->instances[0].serving))
                follow_service(m, &k, port, &arena);
        }
    }
}

/* ---- publishing ---- */

void
local_on_record(struct catalog *c, const struct model_record *r)
{
    struct local_record *record;

    if (r->deleted)
        return;
    record = get_record(&c->local, r->key);
    if (record->published)
        return;
    record->published = record->former = true;
    record->hashed = false;
    local_mark_stale(&c->local);
}

/* Returns true if the record was published before the node restarted, and some instance has had no
 * health check since. The old record is kept until then. Otherwise the whole mesh would see the
 * service disappear for a moment.
 *
 * While a new node settles, the same goes for the first version of a record, which also waits for
 * the node to be ready. See model_set_settling(). */
static bool
awaits_checks(const struct catalog *c, const struct local_record *r, struct service_range ports)
{
    const struct local *w = &c->local;
    bool is_first = w->settling && !r->published;

    if (is_first && !w->published)
        return true;
    for (size_t k = 0; !w->draining && (r->former || is_first) && k < ports.count; k++) {
        const struct catalog_offer *offer = offers_find(ports.items[k], c->self);

        for (size_t i = 0; offer && i < offer->count; i++) {
            if (!offer->instances[i].checked)
                return true;
        }
    }
    return false;
}

/* Like encode(), if this node shares one of the ports. Returns false if it does not, or if the
 * record would be too large then. */
static bool
encode_shared(struct catalog *c, const struct local_record *r, struct service_range ports)
{
    const struct endpoints *e;
    GS_ARENA_LOCAL(arena, 4096);

    if (!GS_ANY(k, ports.count, holders_own_offer(ports.items[k])))
        return false;
    e = add_shared_ports(&c->local, list_ports(c, r, ports, &arena), ports, &arena);
    gs_buf_clear(&c->local.value);
    if (endpoints_check(e, NULL) == GS_E_OK && codec_put_endpoints(e, &c->local.value) == GS_E_OK)
        return true;
    LOG_ERROR("service.left_out", "service=%.*s why=\"it has too many ports to be shared\"",
              GS_SLICE_FMT(r->key));
    return false;
}

/* Writes the record's value to local.value. False: there is nothing to publish. */
static bool
encode(struct catalog *c, const struct local_record *r, struct service_range ports)
{
    const struct endpoints *e;
    GS_ARENA_LOCAL(arena, 4096);

    gs_pulse_beat();
    if (encode_shared(c, r, ports))
        return true;
    e = list_ports(c, r, ports, &arena);
    if (!e && c->local.speaks_for_cluster)
        e = list_cluster_ports(&c->local, ports, &arena);
    gs_buf_clear(&c->local.value);
    if (e) /* prepare() checked the size */
        GS_ASSERT(codec_put_endpoints(e, &c->local.value) == GS_E_OK);
    return e != NULL;
}

static bool
has_offer(const struct catalog *c, struct service_range ports)
{
    for (size_t k = 0; k < ports.count; k++) {
        const struct catalog_offer *listed = slices_offer(ports.items[k]);

        if (offers_find(ports.items[k], c->self) || (listed && listed->is_exported) ||
            holders_own_offer(ports.items[k]))
            return true;
    }
    return false;
}

/* Stores the hash of a new value. False: other nodes have this value already. */
static bool
is_new_value(struct local_record *r, struct gs_slice value)
{
    uint64_t hash[2] = { gs_hash(value.ptr, value.len, 1), gs_hash(value.ptr, value.len, 2) };

    if (r->published && r->hashed && memcmp(r->hash, hash, sizeof(hash)) == 0)
        return false;
    memcpy(r->hash, hash, sizeof(hash));
    r->published = r->hashed = true;
    return true;
}

static bool
return_record(struct local *w, const struct local_record *r, struct model_own *out)
{
    gs_buf_clear(&w->key);
    GS_ASSERT(gs_buf_put_slice(&w->key, r->key) == GS_E_OK);
    if (!r->published)
        gs_buf_clear(&w->value);
    *out = (struct model_own){ gs_buf_slice(&w->key), gs_buf_slice(&w->value), !r->published };
    w->next++;
    return true;
}

bool
model_next_own(struct model *m, struct model_own *out)
{
    struct local *w = &m->catalog.local;

    if (!(w->published || w->announced) || !w->stale)
        return false;
    while (w->next < w->count) {
        struct local_record *r = &w->items[w->next];
        struct service_range ports = { NULL };
        struct endpoints_key k;

        if (endpoints_record_parse(r->key, &k, NULL) == GS_E_OK)
            ports = catalog_named(&m->catalog, k.ns, k.name);
        if (awaits_checks(&m->catalog, r, ports)) {
            w->next++;
            continue;
        }
        r->former = r->former && w->draining;
        if (encode(&m->catalog, r, ports)) {
            if (is_new_value(r, gs_buf_slice(&w->value)))
                return return_record(w, r, out);
        } else if (r->published) {
            r->published = r->hashed = false;
            return return_record(w, r, out);
        } else if (!has_offer(&m->catalog, ports)) {
            forget_record(w, w->next);
            continue;
        }
        w->next++;
    }
    w->stale = false;
    w->next = 0;
    return false;
}
