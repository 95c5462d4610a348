/* offers.c - keeps the offers, which are the instances of one service on one node, and decides the
 * *tier* of each instance: healthy, unhealthy, draining, lost or pending. The target tier follows
 * from what the node reports about the instance, and from the node's state in gossip. If gossip
 * reports the node as dead while requests to the instance still succeed, the instance keeps its
 * tier for now.
 *
 *     report of the node ─┐
 *     state of the node   ├─▶ target ──worse, but recent traffic succeeded──▶ tier stays for now
 *     in gossip          ─┘     └──otherwise──▶ tier
 *
 * For instances of this node, health checks always decide. */
#include "mesh/model/catalog/catalog.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/services.h>
#include <gossamer/base/log.h>

#include "mesh/model/records/codec.h"

/* Until the mesh has SHARED_INSTANCES instances, any node may add more. Beyond that, a node may
 * have only this many, so that one member cannot take all trackers. */
#define OWNER_INSTANCES 256
/* An error text has limited room, so it shows at most this many bytes of a key. */
#define KEY_SHOWN 96

/* ---- offers, allocated in one piece ---- */

struct packing {
    struct label *labels;
    char *texts;
};

static struct gs_slice
pack_text(struct packing *p, struct gs_slice s)
{
    char *at = p->texts;

    gs_slice_copy(at, s);
    at[s.len] = '\0';
    p->texts += s.len + 1;
    return gs_slice(at, s.len);
}

static void
pack_instance(struct packing *p, const struct endpoints_instance *from, struct catalog_instance *to)
{
    *to = (struct catalog_instance){ .addr = from->addr,
                                     .labels = p->labels,
                                     .label_count = (uint32_t)from->label_count,
                                     .account = from->account,
                                     .tracker = CATALOG_NO_TRACKER,
                                     .reported = from->tier,
                                     .when_unhealthy = (uint8_t)from->when_unhealthy,
                                     .far_use = (uint8_t)from->far_use,
                                     .is_silent = from->is_silent,
                                     .external = from->external,
                                     .tier = TIER_PENDING };
    for (size_t l = 0; l < from->label_count; l++) {
        p->labels->name = pack_text(p, from->labels[l].name);
        p->labels->value = pack_text(p, from->labels[l].value);
        p->labels++;
    }
    to->serving = from->serving;
    if (from->serving.target_names)
        to->serving.target_names = pack_text(p, gs_slice_str(from->serving.target_names)).ptr;
    if (from->serving.models)
        to->serving.models = pack_text(p, gs_slice_str(from->serving.models)).ptr;
    if (from->listed) {
        to->host = pack_text(p, gs_slice_str(from->listed->host)).ptr;
        to->zone = pack_text(p, gs_slice_str(from->listed->zone)).ptr;
        to->is_expected = from->listed->is_expected;
        to->is_near = from->listed->is_near;
    }
}

static struct catalog_offer *
offer_new(struct catalog_owner *owner, const struct endpoints *e)
{
    size_t texts = e->protocol.len + 1, labels = 0;
    size_t fixed = sizeof(struct catalog_offer) + e->count * sizeof(struct catalog_instance);
    struct catalog_offer *o;
    struct packing p;

    for (size_t i = 0; i < e->count; i++) {
        const struct model_cluster_endpoint *listed = e->instances[i].listed;
        const char *models = e->instances[i].serving.models;
        const char *targets = e->instances[i].serving.target_names;

        texts += listed ? strlen(listed->host) + strlen(listed->zone) + 2 : 0;
        texts += models ? strlen(models) + 1 : 0;
        texts += targets ? strlen(targets) + 1 : 0;
        labels += e->instances[i].label_count;
        for (size_t l = 0; l < e->instances[i].label_count; l++)
            texts += e->instances[i].labels[l].name.len + e->instances[i].labels[l].value.len + 2;
    }
    o = gs_alloc(fixed + labels * sizeof(struct label) + texts);
    *o = (struct catalog_offer){ .owner = owner, .is_exported = e->is_exported, .count = e->count };
    o->selector = e->selector;
    p.labels = (struct label *)(void *)((char *)o + fixed);
    p.texts = (char *)(p.labels + labels);
    o->protocol = pack_text(&p, e->protocol);
    for (size_t i = 0; i < e->count; i++) {
        pack_instance(&p, &e->instances[i], &o->instances[i]);
        o->instances[i].site = owner->place.site;
    }
    GS_ASSERT(p.texts == (char *)o + fixed + labels * sizeof(struct label) + texts);
    return o;
}

/* Copies the state of the instances in `former` to those instances of the new offer o that are the
 * same. Both lists are usually in the same order. */
static void
inherit(struct catalog_offer *o, const struct catalog_offer *former)
{
    size_t at = 0;

    GS_EACH(struct catalog_instance, to, o->instances, o->count) {
        for (size_t tried = 0; tried < former->count; tried++, at++) {
            const struct catalog_instance *from = &former->instances[at % former->count];

            if (to->external ? strcmp(from->external->key, to->external->key) != 0
                             : !gs_addr_eq(&from->addr, &to->addr))
                continue;
            /* For a local instance, the tier comes from health checks, not from the new offer. */
            if (o->owner->self) {
                to->reported = from->reported;
                to->far_use = from->far_use;
                to->is_silent = from->is_silent;
            }
            to->tracker = from->tracker;
            to->tier = from->tier;
            to->healthy_since_ms = from->healthy_since_ms;
            to->found_silent_ms = from->found_silent_ms;
            to->shown = from->shown;
            to->overridden = from->overridden;
            to->recovered = to->reported == TIER_HEALTHY && !to->external;
            to->checked = from->checked;
            to->passed = from->passed;
            break;
        }
    }
}

/* ---- the offers of a service ---- */

/* This node's offer is first, and that from outside the mesh last. The others are sorted by id. */
static bool
precedes(const struct catalog_owner *a, const struct catalog_owner *b)
{
    if (b->self || a->outside)
        return false;
    return a->self || b->outside || memcmp(&a->id, &b->id, sizeof(a->id)) < 0;
}

static size_t
lower_bound(const struct catalog_service *s, const struct catalog_owner *o)
{
    return GS_VEC_LOWER_BOUND(&s->offers, x, precedes((*x)->owner, o));
}

struct catalog_offer *
offers_find(const struct catalog_service *s, const struct catalog_owner *o)
{
    size_t at = lower_bound(s, o);

    return at < s->offers.count && s->offers.items[at]->owner == o ? s->offers.items[at] : NULL;
}

/* Marks the names of the service for a rebuild if it has an offer from outside the mesh, because
 * its names depend on whether that offer is in use. */
static void
note_outside(struct catalog *c, const struct catalog_service *s)
{
    if (s->offers.items[s->offers.count - 1]->owner->outside)
        catalog_touch(c, s);
}

/* Call this before an offer is added to s, or after one was removed. The memory for a port's policy
 * is charged either by capacity.c or, if only limited nodes offer the port, to their invites.
 * Unless the other offers already make capacity.c count the port (catalog_is_counted()), this offer
 * may change who is charged. In that case the catalog is marked as changed, so that the next flush
 * computes the charges again. */
static void
note_uncounted(struct catalog *c, const struct catalog_service *s)
{
    c->changed |=
        (c->api_policy_only || c->unknown.is_limited) && !s->is_hidden && !catalog_is_counted(s);
}

/* Call this if an exported offer appears or disappears. If it is in our own site, that may change
 * which offers of other sites we use. */
static void
note_export(struct catalog *c, const struct catalog_offer *offer)
{
    c->has_exports = true;
    c->exports_changed |= !offer->owner->is_far;
    if (offer->owner == c->cluster)
        local_on_export(c, offer->service);
}

/* Call this when an offer joins or leaves s. */
static void
note_sites(struct catalog *c, const struct catalog_offer *offer, const struct catalog_service *s)
{
    /* A Kubernetes Service overrules the exports of nodes, also if it is not exported itself. */
    c->exports_changed |= c->has_exports && offer->owner == c->cluster;
    if (offer->owner->is_far && c->local.speaks_for_cluster && slices_offer(s))
        local_on_export(c, s);
}

/* Adds an offer to a service for which its node has none. */
static void
attach(struct catalog *c, struct catalog_offer *offer, struct catalog_service *s)
{
    size_t at = lower_bound(s, offer->owner);

    offer->service = s;
    invites_count(offer, 1);
    note_uncounted(c, s);
    *GS_VEC_INSERT(&s->offers, at) = offer;
    note_outside(c, s);
    note_sites(c, offer, s);
    catalog_mark(c, s);
}

/* Takes an offer out of its service. The service is freed if it has no other offer. */
static void
detach(struct catalog *c, struct catalog_offer *offer)
{
    struct catalog_service *s = offer->service;
    size_t at = lower_bound(s, offer->owner);

    GS_ASSERT(s->offers.items[at] == offer);
    slices_drop_labels(s);
    note_outside(c, s);
    invites_count(offer, -1);
    GS_VEC_REMOVE(&s->offers, at);
    note_uncounted(c, s);
    note_sites(c, offer, s);
    catalog_mark(c, s);
    catalog_drop_unoffered(c, s);
}

static void
count_instances(struct catalog *c, struct catalog_owner *o, size_t added, size_t removed)
{
    GS_ASSERT(o->instances >= removed);
    o->instances = o->instances + added - removed;
    /* The instances of Kubernetes Services are not counted here, because cluster_services.c has a
     * separate limit for them. */
    if (o != c->cluster)
        c->instances = c->instances + added - removed;
}

struct catalog_offer *
offers_put(struct catalog *c, struct catalog_owner *o, struct catalog_service *s,
           const struct endpoints *e, struct gs_slice value)
{
    struct catalog_offer *former = offers_find(s, o);
    struct catalog_offer *made = offer_new(o, e);

    count_instances(c, o, e->count, former ? former->count : 0);
    made->service = s;
    made->hash[0] = gs_subject_content(value);
    made->hash[1] = gs_hash(value.ptr, value.len, 2);
    if (made->is_exported != (former && former->is_exported))
        note_export(c, made);
    if (former) {
        invites_count(made, 1);
        invites_count(former, -1);
        slices_drop_labels(s);
        inherit(made, former);
        s->offers.items[lower_bound(s, o)] = made;
        gs_list_remove(&former->link);
        gs_free(former);
        catalog_mark(c, s);
    } else {
        attach(c, made, s);
    }
    gs_list_push_back(&o->offers, &made->link);
    GS_ASSERT(offers_find(s, o) == made);
    return made;
}

void
offers_remove(struct catalog *c, struct catalog_offer *offer)
{
    struct catalog_owner *o = offer->owner;

    if (offer->is_exported)
        note_export(c, offer);
    detach(c, offer);
    count_instances(c, o, 0, offer->count);
    gs_list_remove(&offer->link);
    gs_free(offer);
    owners_drop_idle(c, o);
}

void
offers_move(struct catalog *c, struct catalog_offer *offer)
{
    const struct catalog_service *from = offer->service;
    const struct endpoints_key k = { from->ns, from->name, from->port };
    struct catalog_service *to = from->is_hidden ? catalog_get(c, &k) : catalog_get_hidden(c, &k);

    if (!to) {
        LOG_WARN("endpoints.rejected", "key=%.*s/%.*s why=\"there are %d services already\"",
                 GS_SLICE_FMT(k.ns), GS_SLICE_FMT(k.name), SERVICES_MAX);
        return;
    }
    detach(c, offer);
    for (struct catalog_instance *i = offer->instances; i < offer->instances + offer->count; i++) {
        i->tracker = CATALOG_NO_TRACKER;
        i->tier = TIER_PENDING;
        i->shown = i->overridden = false;
    }
    attach(c, offer, to);
}

/* ---- other sites (sites.c) ---- */

bool
offers_are_imported(const struct catalog_service *s)
{
    if (!s)
        return false;
    if (slices_offer(s))
        return slices_offer(s)->is_exported;
    for (size_t i = 0; i < s->offers.count; i++) {
        const struct catalog_owner *o = s->offers.items[i]->owner;

        if (s->offers.items[i]->is_exported && !o->is_far && (o->self || o->mesh.family != 0))
            return true;
    }
    return false;
}

bool
offers_have_far(const struct catalog_service *s)
{
    GS_VEC_EACH_POINTER(const struct catalog_offer, o, &s->offers) {
        if (o->owner->is_far && o->owner->state != MODEL_NODE_GONE)
            return true;
    }
    return false;
}

bool
offers_must_hide(const struct catalog *c, const struct catalog_owner *o,
                 const struct endpoints_key *k, bool is_exported)
{
    return o && o->is_far && !(is_exported && offers_are_imported(catalog_find(c, k)));
}

/* ---- records ---- */

/* May the node o offer `count` instances of s? Either may be NULL, if it does not exist yet. */
static bool
has_room(const struct catalog *c, const struct catalog_owner *o, const struct catalog_service *s,
         size_t count)
{
    const struct catalog_offer *former = o && s ? offers_find(s, o) : NULL;
    size_t had = former ? former->count : 0;

    return count <= had || c->instances + count - had <= SHARED_INSTANCES ||
           (o ? o->instances : 0) + count - had <= OWNER_INSTANCES;
}

static struct catalog_service *
find_service(const struct catalog *c, const struct endpoints_key *k, bool is_hidden)
{
    return is_hidden ? catalog_find_hidden(c, k) : catalog_find(c, k);
}

static gs_err
use_port(struct model *m, const struct model_record *r, struct endpoints_key k,
         const struct endpoints *e, struct gs_why *why)
{
    struct catalog *c = &m->catalog;
    const struct catalog_owner *o = owners_find(c, &r->version.writer);
    struct catalog_service *s;
    struct catalog_offer *made;
    bool is_hidden;

    k.port = e->port;
    is_hidden = offers_must_hide(c, o, &k, e->is_exported);
    s = find_service(c, &k, !is_hidden);
    if (o && s && offers_find(s, o)) /* the former version of this offer is in the other list */
        offers_move(c, offers_find(s, o));
    s = find_service(c, &k, is_hidden);
    s = s ? s : find_service(c, &k, !is_hidden);
    if (o && terms_are_limited(&o->terms) &&
        invites_admit(o, s, e->count, m->now_ms, why) != GS_E_OK)
        return GS_E_LIMIT;
    if (!has_room(c, o, s, e->count))
        return gs_refuse(why, GS_E_LIMIT, "in a mesh with over %d instances, a node may have %d",
                         SHARED_INSTANCES, OWNER_INSTANCES);
    if (!(s = is_hidden ? catalog_get_hidden(c, &k) : catalog_get(c, &k)))
        return gs_refuse(why, GS_E_LIMIT, "there are %d services already", SERVICES_MAX);
    made = offers_put(c, owners_get(c, &r->version.writer), s, e, r->value);
    made->boot = r->version.generation;
    made->seq = r->version.hlc;
    return GS_E_OK;
}

static void
remove_ports(struct catalog *c, const struct gs_id *owner, const struct endpoints_key *k,
             const struct endpoints *kept,
             struct service_range (*named)(const struct catalog *, struct gs_slice,
                                           struct gs_slice))
{
    /* Look up the service and the node again in each iteration, because offers_remove() may free
     * both. */
    for (size_t i = named(c, k->ns, k->name).count; i-- > 0;) {
        struct catalog_service *s = named(c, k->ns, k->name).items[i];
        const struct catalog_owner *o =
            gs_id_eq(owner, &c->self->id) ? c->self : owners_find(c, owner);
        struct catalog_offer *offer = o ? offers_find(s, o) : NULL;
        const struct endpoints *e = kept;

        while (e && e->port != s->port)
            e = e->next;
        if (offer && !e)
            offers_remove(c, offer);
    }
}

void
offers_remove_ports(struct catalog *c, const struct gs_id *owner, const struct endpoints_key *k,
                    const struct endpoints *kept)
{
    remove_ports(c, owner, k, kept, catalog_named);
    remove_ports(c, owner, k, kept, catalog_named_hidden);
}

static gs_err
use_record(struct model *m, const struct model_record *r, const struct endpoints_key *k,
           struct gs_why *why)
{
    struct endpoints content;
    GS_ARENA_LOCAL(arena, 4096);
    gs_err e;

    /* If the code below crashes, the crash must be attributed to this record. We cannot rely on the
     * caller for that: if the record had to wait until its node was known, the caller is handling a
     * different event. */
    GS_WORK_ON({ r->key, &r->version.writer, gs_subject_content(r->value) });
    e = codec_read_endpoints(r->value, &arena, &content);
    if (e != GS_E_OK)
        (void)gs_refuse(why, e, "its value cannot be read");
    else if (endpoints_check(&content, why) != GS_E_OK)
        e = GS_E_MALFORMED;
    for (const struct endpoints *port = &content; e == GS_E_OK && port; port = port->next)
        e = use_port(m, r, *k, port, why);
    if (e == GS_E_OK)
        offers_remove_ports(&m->catalog, &r->version.writer, k, &content);
    return e;
}

/* Returns the hash by which catalog.crowded_out lists a record for which there was no room. The
 * upper half of the hash depends only on the node, so the records of one node are adjacent in that
 * sorted list. */
static uint64_t
record_hash(const struct gs_id *owner, struct gs_slice key)
{
    return gs_hash(owner, sizeof(*owner), 0) << 32 |
           (key.len > 0 ? (uint32_t)gs_hash(key.ptr, key.len, 0) : 0);
}

static void
note_room(struct catalog *c, const struct model_record *r, gs_err result)
{
    uint64_t hash = record_hash(&r->version.writer, r->key);
    size_t at = GS_VEC_LOWER_BOUND(&c->crowded_out, h, *h < hash);
    bool listed = at < c->crowded_out.count && c->crowded_out.items[at] == hash;

    if (result == GS_E_LIMIT && !listed)
        *GS_VEC_INSERT(&c->crowded_out, at) = hash;
    else if (result != GS_E_LIMIT && listed)
        GS_VEC_REMOVE(&c->crowded_out, at);
}

void
offers_forget_refused(struct catalog *c, const struct gs_id *owner)
{
    uint64_t first = record_hash(owner, GS_SLICE_NONE);
    size_t at = GS_VEC_LOWER_BOUND(&c->crowded_out, h, *h < first);

    while (at < c->crowded_out.count && c->crowded_out.items[at] >> 32 == first >> 32)
        GS_VEC_REMOVE(&c->crowded_out, at);
}

static gs_err
refuse_record(struct catalog *c, const struct model_record *r, gs_err e,
              const struct gs_why *reason, struct gs_why *why)
{
    const struct catalog_owner *o = owners_find(c, &r->version.writer);
    struct gs_slice key = r->key.len <= KEY_SHOWN ? r->key : gs_slice_head(r->key, KEY_SHOWN);

    c->unusable++;
    return gs_refuse(why, e, "%.*s of node %.*s is ignored: %s", GS_SLICE_FMT(key),
                     o ? (int)o->name.len : GS_ID_TEXT - 1,
                     o ? o->name.ptr : GS_ID_TEXT_OF(&r->version.writer), reason->text);
}

/* A node's records can arrive before we know whether the node is limited. All such nodes share one
 * quota, so that a limited node cannot crowd out other services in that time. If that quota is used
 * up, this function keeps a copy of r until its node is known, and returns true. In any case it
 * drops an older version of r that is still waiting. */
static bool
wait_for_owner(struct catalog *c, const struct model_record *r)
{
    struct catalog_owner *o = owners_find(c, &r->version.writer);
    struct model_record *copy;
    char *bytes;

    for (size_t i = o ? o->waiting.count : 0; i-- > 0;) {
        if (!gs_slice_eq(o->waiting.items[i]->key, r->key))
            continue;
        gs_free(o->waiting.items[i]);
        GS_VEC_REMOVE(&o->waiting, i);
        owners_drop_idle(c, o);
        break;
    }
    o = owners_find(c, &r->version.writer);
    if (r->deleted || r->value.len == 0)
        return false;
    if ((o && o->known) || !invites_overflow(&c->unknown))
        return false;
    copy = gs_alloc(sizeof(*copy) + r->key.len + r->value.len);
    bytes = (char *)(copy + 1);
    *copy = *r;
    copy->key.ptr = memcpy(bytes, r->key.ptr, r->key.len);
    copy->value.ptr = memcpy(bytes + r->key.len, r->value.ptr, r->value.len);
    o = owners_get(c, &r->version.writer);
    *GS_VEC_PUSH(&o->waiting) = copy;
    return true;
}

gs_err
model_on_endpoints(struct model *m, const struct model_record *r, struct gs_why *why)
{
    struct catalog *c = &m->catalog;
    struct endpoints_key k;
    struct gs_why reason;
    gs_err e;

    GS_ASSERT(r->kind == MODEL_KIND_ENDPOINTS);
    if (gs_id_eq(&r->version.writer, &c->cluster->id))
        /* This id stands for the Kubernetes cluster, and no real node has it. So ignore the
         * record. */
        return GS_E_OK;
    if (gs_id_eq(&r->version.writer, &c->self->id)) {
        local_on_record(c, r);
        return GS_E_OK;
    }
    e = endpoints_record_parse(r->key, &k, &reason);
    if (e != GS_E_OK)
        return r->deleted ? GS_E_OK : refuse_record(c, r, e, &reason, why);
    if (wait_for_owner(c, r))
        return GS_E_OK;
    if (!r->deleted)
        e = use_record(m, r, &k, &reason);
    if (e != GS_E_OK)
        (void)refuse_record(c, r, e, &reason, why);
    if (r->deleted || e != GS_E_OK)
        offers_remove_ports(c, &r->version.writer, &k, NULL);
    note_room(c, r, e);
    return e;
}

static void
reject_last_offer(struct catalog *c, struct catalog_owner *o)
{
    const struct catalog_service *s =
        GS_LIST_ENTRY(o->offers.prev, struct catalog_offer, link)->service;
    char text[ENDPOINTS_KEY_TEXT];
    struct endpoints_key k = { s->ns, s->name };
    struct model_record r = { .key = gs_slice_str(endpoints_record_key(&k, text)),
                              .version.writer = o->id };

    /* Parse the key again, so that k points into `text`, because s may be freed below. */
    GS_ASSERT(endpoints_record_parse(r.key, &k, NULL) == GS_E_OK);
    LOG_WARN("endpoints.rejected",
             "key=%s why=\"the nodes of invite %s may have %d service ports and %d instances\"",
             text, o->invite->name, INVITE_PORTS_MAX, INVITE_INSTANCES_MAX);
    c->unusable++;
    note_room(c, &r, GS_E_LIMIT);
    offers_remove_ports(c, &o->id, &k, NULL);
}

void
offers_on_terms(struct model *m, struct catalog_owner *o)
{
    size_t count = o->waiting.count;
    struct gs_why why;

    while (invites_overflow(o->invite))
        reject_last_offer(&m->catalog, o);
    o->waiting.count = 0;
    for (size_t i = 0; i < count; i++) {
        struct model_record *r = o->waiting.items[i];

        if (model_on_endpoints(m, r, &why) != GS_E_OK)
            LOG_WARN("endpoints.rejected", "key=%.*s why=\"%s\"", GS_SLICE_FMT(r->key), why.text);
        gs_free(r);
    }
}

bool
model_next_endpoints_record(const struct model *m, const struct gs_id *owner, const void **at,
                            struct model_endpoints_record *out)
{
    const struct catalog_owner *o = owners_find(&m->catalog, owner);
    const struct gs_list *next = *at;
    const struct catalog_offer *offer;

    if (!o)
        return false;
    next = next ? next->next : o->offers.next;
    if (next == &o->offers)
        return false;
    offer = GS_LIST_ENTRY((struct gs_list *)(uintptr_t)next, struct catalog_offer, link);
    *at = next;
    *out = (struct model_endpoints_record){ .ns = offer->service->ns,
                                            .name = offer->service->name,
                                            .port = offer->service->port,
                                            .boot = offer->boot,
                                            .seq = offer->seq };
    return true;
}

/* ---- protocol ---- */

/* Does the offer have a vote on the protocol of its service? A workload that only calls others
 * makes an offer without instances and with the default protocol, which must not count. */
static bool
has_vote(const struct catalog_offer *o)
{
    return !o->owner->withdrawn && o->count > 0;
}

/* Returns the offer's votes on the protocol of its service. One full node outweighs all limited
 * nodes, which have joined with an invite, and all nodes of other sites. */
static size_t
votes_of(const struct catalog_offer *o)
{
    if (!has_vote(o))
        return 0;
    return owner_may_be_limited(o->owner) || o->owner->is_far ? 1 : MEMBERS_MAX;
}

/* Returns the offer (the instances that one source lists for the service) that alone decides the
 * service's protocol, or NULL if the nodes vote on the protocol. With api_policy_only, routes come
 * only from Kubernetes. A member must then not be able to turn off routes and limits by voting for
 * tcp. Nor do instances that holders hide have a vote. */
static const struct catalog_offer *
fixed_protocol(const struct catalog_service *s)
{
    const struct catalog_offer *holder = holders_in_use(s);

    if (holder || !s->catalog->api_policy_only)
        return holder;
    return external_offer(s) ? external_offer(s) : slices_offer(s);
}

struct gs_slice
offers_protocol(const struct catalog_service *s, const struct catalog_offer **other)
{
    const struct catalog_offer *fixed = fixed_protocol(s);
    struct gs_slice best = (fixed ? fixed : s->offers.items[0])->protocol;
    size_t max = 0;

    for (size_t i = 0; !fixed && i < s->offers.count; i++) {
        struct gs_slice p = s->offers.items[i]->protocol;
        size_t n = 0;

        if (max > 0 && gs_slice_eq(p, best))
            continue;
        for (size_t k = 0; k < s->offers.count; k++)
            n += gs_slice_eq(s->offers.items[k]->protocol, p) ? votes_of(s->offers.items[k]) : 0;
        if (n > max || (n == max && gs_slice_cmp(p, best) < 0)) {
            max = n;
            best = p;
        }
    }
    for (size_t i = 0; other && i < s->offers.count; i++) {
        if (has_vote(s->offers.items[i]) && !gs_slice_eq(s->offers.items[i]->protocol, best))
            *other = s->offers.items[i];
    }
    return best;
}

/* ---- tiers ---- */

struct target {
    enum endpoint_tier tier;
    bool shown;
    /* The tier is TIER_LOST only because the instance's node is not known to be up. Successful
     * requests to the instance can override that. */
    bool overridable;
};

/* Does `internalTrafficPolicy: Local` exclude the instance, because it is on another node? */
static bool
is_too_far(const struct catalog_offer *offer, const struct catalog_instance *i)
{
    const struct catalog_offer *listed = slices_offer(offer->service);

    if (!listed || !listed->is_node_local || offer->owner->self || offer->owner->outside)
        return false;
    return !(i->host && owners_is_called(offer->service->catalog, offer->service->catalog->self,
                                         gs_slice_str(i->host)));
}

/* Does this node send the calls of the service elsewhere, whatever the state of the instance? */
static bool
is_passed_over(const struct catalog_offer *offer, const struct catalog_instance *i)
{
    const struct catalog_service *s = offer->service;

    if (s->uses_holders)
        return !holders_accept(offer);
    return serving_is_holder(&i->serving) || offer->owner->outside != (external_offer(s) != NULL) ||
           is_too_far(offer, i);
}

static struct target
target_of(const struct catalog_offer *offer, const struct catalog_instance *i)
{
    const struct catalog_owner *o = offer->owner;

    if (is_passed_over(offer, i) || offer->service->is_over_quota)
        return (struct target){ TIER_PENDING, false, false };
    if (i->host && i->use == LISTED_LOST && i->reported != TIER_PENDING)
        return (struct target){ TIER_LOST, true, true };
    if (i->host)
        return (struct target){ i->reported, i->use != LISTED_MESHED, false };
    if (slices_is_unmeshed(offer, i))
        return (struct target){ TIER_PENDING, false, false };
    if (o->self || o->outside)
        return (struct target){ i->leaving ? TIER_DRAINING : i->reported, true, false };
    if (o->state == MODEL_NODE_GONE)
        return (struct target){ TIER_LOST, false, false };
    if (o->withdrawn)
        return (struct target){ TIER_LOST, false, true };
    if (o->is_far && i->far_use == FAR_CLOSED)
        return (struct target){ TIER_PENDING, false, false };
    if (o->mesh.family == 0) /* The address of the instance's node is not known yet. */
        return (struct target){ TIER_PENDING, true, false };
    if (o->state != MODEL_NODE_UP)
        return (struct target){ TIER_LOST, true, true };
    if (o->is_far && i->far_use == FAR_DRAINED && i->reported < TIER_DRAINING)
        return (struct target){ TIER_DRAINING, true, false };
    return (struct target){ i->reported, true, false };
}

/* Ranks the state of an instance; a higher number is worse. An instance that is not `shown` as an
 * endpoint of its service is worse than any tier. */
static int
rank(enum endpoint_tier tier, bool shown)
{
    return shown ? (int)tier : (int)TIER_PENDING + 1;
}

/* If a request to the instance has succeeded recently, we ignore a report that its node is dead. t
 * has the tier that the instance should get. Returns the time until which the report is ignored, or
 * 0 if t applies now. */
static uint64_t
trusted_until(const struct catalog_instance *i, const struct target *t,
              const struct trackers *trackers, uint64_t now_ms)
{
    uint64_t succeeded;

    if (!t->overridable || i->tracker == CATALOG_NO_TRACKER ||
        rank(t->tier, t->shown) <= rank(i->tier, i->shown))
        return 0;
    succeeded = atomic_load_explicit(&trackers_at(trackers, i->tracker)->succeeded_ms,
                                     memory_order_relaxed);
    if (succeeded == 0 || now_ms >= succeeded + TRUSTED_MS)
        return 0;
    return succeeded + TRUSTED_MS;
}

static void
update_instance(struct catalog *c, const struct catalog_offer *offer, struct catalog_instance *i,
                const struct trackers *trackers, uint64_t now_ms)
{
    struct target t = target_of(offer, i);
    uint64_t until = trusted_until(i, &t, trackers, now_ms);
    struct catalog_service *s = offer->service;

    if (!i->is_silent)
        i->found_silent_ms = 0;
    else if (i->found_silent_ms == 0)
        i->found_silent_ms = now_ms;
    if (until > 0) {
        c->overridden += !i->overridden;
        i->overridden = true;
        s->retry_ms = until < s->retry_ms ? until : s->retry_ms;
        /* We ignore only the report that the node is dead. If the node itself has reported a worse
         * tier for the instance, that still applies. */
        i->tier = GS_MAX(i->tier, i->reported);
        return;
    }
    i->overridden = false;
    /* Let an ejected endpoint be tried again, because its failures were before this recovery. */
    if (t.tier == TIER_HEALTHY && (i->tier != TIER_HEALTHY || i->recovered) &&
        i->tracker != CATALOG_NO_TRACKER)
        trackers_allow_trial(trackers, i->tracker, now_ms);
    if (t.tier == TIER_HEALTHY && i->tier != TIER_HEALTHY)
        i->healthy_since_ms = now_ms;
    i->recovered = false;
    i->tier = t.tier;
    i->shown = t.shown;
}

/* Limits a service to SERVICE_ENDPOINTS_MAX endpoints. Those of dead nodes are left out first, and
 * then those of other sites. */
static void
limit_endpoints(struct catalog_service *s)
{
    size_t room = SERVICE_ENDPOINTS_MAX;

    for (int turn = 0; turn <= 2; turn++) {
        GS_VEC_EACH_POINTER(struct catalog_offer, o, &s->offers) {
            for (size_t i = 0; i < o->count; i++) {
                int its_turn = o->instances[i].tier == TIER_LOST ? 2 : o->owner->is_far;

                if (!o->instances[i].shown || its_turn != turn)
                    continue;
                o->instances[i].shown = room > 0;
                room -= room > 0;
            }
        }
    }
    GS_ASSERT(room == 0);
}

void
offers_update(struct catalog *c, struct catalog_service *s, const struct trackers *trackers,
              uint64_t now_ms)
{
    size_t left_out;

    s->uses_holders = holders_in_use(s) != NULL;
    s->retry_ms = UINT64_MAX;
    s->shown = 0;
    slices_match(s, now_ms);
    GS_VEC_EACH_POINTER(struct catalog_offer, o, &s->offers) {
        for (size_t i = 0; i < o->count; i++) {
            update_instance(c, o, &o->instances[i], trackers, now_ms);
            s->shown += o->instances[i].shown;
        }
    }
    left_out = s->shown > SERVICE_ENDPOINTS_MAX ? s->shown - SERVICE_ENDPOINTS_MAX : 0;
    if (left_out > 0)
        limit_endpoints(s);
    if (left_out > 0 && s->left_out == 0)
        LOG_WARN("endpoint.left_out", "service=%.*s.%.*s:%u count=%zu why=\"at most %d are used\"",
                 GS_SLICE_FMT(s->name), GS_SLICE_FMT(s->ns), s->port, left_out,
                 SERVICE_ENDPOINTS_MAX);
    s->left_out = left_out;
    s->shown -= left_out;
    c->retry_ms = GS_MIN(c->retry_ms, s->retry_ms);
}

bool
offers_carry_http(const struct catalog_service *s)
{
    return !gs_slice_eq(offers_protocol(s, NULL), GS_SLICE("tcp"));
}

bool
offers_carry_bytes(const struct catalog_service *s)
{
    return !offers_carry_http(s) || gs_slice_eq(offers_protocol(s, NULL), GS_SLICE("auto"));
}
