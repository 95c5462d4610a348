/* catalog.c - keeps the services in an array that is sorted by namespace, name and port. So the
 * ports of one host are adjacent, and lists come out in alphabetical order. It also finds the
 * services that a host name refers to, and iterates over the endpoints of a service. */
#include "mesh/model/catalog/catalog.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/services.h>

void
catalog_init(struct catalog *c, const struct model_options *o)
{
    struct gs_id last; /* the highest id, so that the offers of nodes sort before the cluster's */

    *c = (struct catalog){ .changed = true, .retry_ms = UINT64_MAX, .withdraw_ms = UINT64_MAX };
    c->api_policy_only = o->api_policy_only;
    c->self = owners_new(c, &o->id);
    c->self->place = site_place_of(o->site, 0);
    owners_set_name(c->self, o->node, o->zone);
    c->self->state = MODEL_NODE_UP;
    c->self->self = c->self->known = true;
    c->outside = owners_new(c, &(struct gs_id){ { 0 } });
    owners_set_name(c->outside, GS_SLICE("(external)"), GS_SLICE_NONE);
    c->outside->outside = c->outside->known = true;
    memset(&last, 0xff, sizeof(last));
    c->cluster = owners_new(c, &last);
    owners_set_name(c->cluster, GS_SLICE("(unmeshed)"), GS_SLICE_NONE);
    c->cluster->known = true;
    gs_buf_init(&c->local.key, RECORD_KEY_MAX);
    gs_buf_init(&c->local.value, OBJECT_BYTES_MAX);
}

static void
service_free(struct catalog_service *s)
{
    gs_free(s->offers.items);
    gs_free(s);
}

static void
fini_owner(struct catalog_owner *o)
{
    struct gs_list *l;

    while ((l = gs_list_pop_front(&o->offers)))
        gs_free(GS_LIST_ENTRY(l, struct catalog_offer, link));
    owners_free(o);
}

void
catalog_fini(struct catalog *c)
{
    for (size_t i = 0; i < c->count; i++)
        service_free(c->items[i]);
    for (size_t i = 0; i < c->hidden.count; i++)
        service_free(c->hidden.items[i]);
    for (size_t i = 0; i < c->owners.count; i++)
        fini_owner(c->owners.items[i]);
    if (c->self) {
        fini_owner(c->self);
        fini_owner(c->outside);
        fini_owner(c->cluster);
    }
    for (size_t i = 0; i < c->invites.count; i++)
        gs_free(c->invites.items[i]);
    gs_free(c->invites.items);
    gs_free(c->crowded_out.items);
    local_fini(&c->local);
    gs_free(c->items);
    gs_free(c->by_id);
    gs_free(c->dotted.items);
    gs_free(c->hidden.items);
    gs_free(c->owners.items);
    *c = (struct catalog){ 0 };
}

/* ---- order ---- */

static int
compare(const struct catalog_service *s, const struct endpoints_key *k)
{
    return endpoints_key_compare(&(struct endpoints_key){ s->ns, s->name, s->port }, k);
}

static size_t
lower_bound(const struct catalog *c, const struct endpoints_key *k)
{
    return GS_VEC_LOWER_BOUND(c, s, compare(*s, k) < 0);
}

struct catalog_service *
catalog_find(const struct catalog *c, const struct endpoints_key *k)
{
    size_t at = lower_bound(c, k);

    return at < c->count && compare(c->items[at], k) == 0 ? c->items[at] : NULL;
}

static size_t
hidden_lower_bound(const struct catalog *c, const struct endpoints_key *k)
{
    return GS_VEC_LOWER_BOUND(&c->hidden, s, compare(*s, k) < 0);
}

struct catalog_service *
catalog_find_hidden(const struct catalog *c, const struct endpoints_key *k)
{
    size_t at = hidden_lower_bound(c, k);

    return at < c->hidden.count && compare(c->hidden.items[at], k) == 0 ? c->hidden.items[at]
                                                                        : NULL;
}

static bool
is_dotted(const struct catalog_service *s)
{
    return gs_slice_find(s->name, '.') >= 0;
}

static size_t
dotted_lower_bound(const struct catalog *c, const struct endpoints_key *k)
{
    return GS_VEC_LOWER_BOUND(&c->dotted, s,
                              gs_slice_cmp((*s)->name, k->name) < 0 ||
                                  (gs_slice_eq((*s)->name, k->name) && compare(*s, k) < 0));
}

/* ---- adding and removing ---- */

/* The lowest free id. */
static uint32_t
take_id(struct catalog *c, struct catalog_service *s)
{
    uint32_t id = c->id_free;

    while (id < c->id_cap && c->by_id[id])
        id++;
    if (id == c->id_cap) {
        uint32_t cap = c->id_cap ? c->id_cap * 2 : 16;

        c->by_id = gs_realloc(c->by_id, cap * sizeof(struct catalog_service *));
        memset(c->by_id + c->id_cap, 0, (cap - c->id_cap) * sizeof(struct catalog_service *));
        c->id_cap = cap;
    }
    GS_ASSERT(!c->by_id[id]);
    c->by_id[id] = s;
    c->id_free = id + 1;
    return id;
}

static struct catalog_service *
service_new(const struct endpoints_key *k)
{
    struct catalog_service *s = gs_zalloc(sizeof(*s) + k->ns.len + k->name.len + 2);

    memcpy(s->texts, k->ns.ptr, k->ns.len);
    memcpy(s->texts + k->ns.len + 1, k->name.ptr, k->name.len);
    s->ns = gs_slice(s->texts, k->ns.len);
    s->name = gs_slice(s->texts + k->ns.len + 1, k->name.len);
    s->port = k->port;
    s->retry_ms = UINT64_MAX;
    s->vhost = NO_ID;
    return s;
}

struct catalog_service *
catalog_get(struct catalog *c, const struct endpoints_key *k)
{
    size_t at = lower_bound(c, k);
    struct catalog_service *s;

    GS_ASSERT(k->name.len > 0);
    GS_ASSERT(k->port > 0);
    if (at < c->count && compare(c->items[at], k) == 0)
        return c->items[at];
    if (c->count >= SERVICES_MAX)
        return NULL;
    s = service_new(k);
    s->catalog = c;
    *GS_VEC_INSERT(c, at) = s;
    s->id = take_id(c, s);
    if (is_dotted(s)) {
        at = dotted_lower_bound(c, k);
        *GS_VEC_INSERT(&c->dotted, at) = s;
    }
    s->shard = names_shard(s->name);
    catalog_touch(c, s);
    catalog_mark(c, s);
    return s;
}

struct catalog_service *
catalog_get_hidden(struct catalog *c, const struct endpoints_key *k)
{
    struct catalog_service *s = catalog_find_hidden(c, k);
    size_t at = hidden_lower_bound(c, k);

    if (s)
        return s;
    s = *GS_VEC_INSERT(&c->hidden, at) = service_new(k);
    s->catalog = c;
    s->is_hidden = true;
    return s;
}

void
catalog_drop_unoffered(struct catalog *c, struct catalog_service *s)
{
    struct endpoints_key k = { s->ns, s->name, s->port };

    if (s->offers.count > 0)
        return;
    if (s->is_hidden) {
        GS_VEC_REMOVE(&c->hidden, hidden_lower_bound(c, &k));
        service_free(s);
        return;
    }
    GS_ASSERT(c->by_id[s->id] == s);
    /* The next snapshot then no longer has the compiled form of this service. */
    c->by_id[s->id] = NULL;
    c->id_free = GS_MIN(c->id_free, s->id);
    if (is_dotted(s))
        GS_VEC_REMOVE(&c->dotted, dotted_lower_bound(c, &k));
    GS_VEC_REMOVE(c, lower_bound(c, &k));
    catalog_touch(c, s);
    service_free(s);
}

void
catalog_touch(struct catalog *c, const struct catalog_service *s)
{
    c->changes++;
    c->changed = c->touched.has[s->shard] = true;
}

void
catalog_mark(struct catalog *c, struct catalog_service *s)
{
    c->changes++;
    if (!s->is_hidden)
        s->dirty = c->dirty = true;
}

/* ---- endpoints ---- */

static struct catalog_instance *
next_own(const struct catalog_service *s, struct catalog_cursor *at,
         const struct catalog_offer **offer)
{
    for (; at->offer < s->offers.count; at->offer++, at->instance = 0) {
        struct catalog_offer *o = s->offers.items[at->offer];

        while (at->instance < o->count) {
            struct catalog_instance *i = &o->instances[at->instance++];

            if (!i->shown)
                continue;
            if (offer)
                *offer = o;
            return i;
        }
    }
    return NULL;
}

/* ---- the workloadSelector of a ServiceEntry ---- */

const struct policy_object *
catalog_selector(const struct catalog_service *s)
{
    const struct catalog_offer *offer = external_offer(s);
    const struct policy_object *o = offer && offer->entry ? offer->entry->active->object : NULL;

    return o && o->entry.selector.place.given ? o : NULL;
}

/* Returns true if the workloadSelector of a ServiceEntry selects this instance as an endpoint of s.
 * The instance must have the selector's labels, and either its own port or its service's port must
 * be the entry's target port. A limited node can give its instances any labels, so they are
 * selected only if the node's invite also names s. */
static bool
is_selected(const struct service_entry *se, const struct catalog_service *s,
            const struct catalog_offer *offer, const struct catalog_instance *i)
{
    const struct terms *terms = &offer->owner->terms;
    struct dr_subset labels = { .labels = { .items = se->selector.labels.items,
                                            .count = se->selector.labels.count } };
    uint16_t target = s->port;

    for (size_t k = 0; k < se->ports.count; k++) {
        if (se->ports.items[k].number.n == s->port && se->ports.items[k].target.n > 0)
            target = se->ports.items[k].target.n;
    }
    if (!i->shown || i->external || i->host || offer->owner->is_far)
        return false;
    if (i->addr.port != target && offer->service->port != target)
        return false;
    return catalog_in_subset(&labels, i) &&
           (!owner_may_be_limited(offer->owner) || terms_list(terms, s->ns, s->name));
}

/* One process may be an instance of several services, but must be selected only once. Returns
 * whether it was already selected through one of the `earlier` services. */
static bool
was_selected(const struct catalog_service *s, struct service_range earlier,
             const struct catalog_offer *offer, const struct catalog_instance *i)
{
    for (size_t k = 0; k < earlier.count; k++) {
        const struct catalog_offer *o = offers_find(earlier.items[k], offer->owner);

        for (size_t n = 0; o && n < o->count; n++) {
            if (gs_addr_eq(&o->instances[n].addr, &i->addr) &&
                is_selected(&catalog_selector(s)->entry, s, o, &o->instances[n]))
                return true;
        }
    }
    return false;
}

/* Returns the next instance that the ServiceEntry o selects. The selection is computed each time
 * instead of being stored, so that it can never refer to an offer that is gone. */
static struct catalog_instance *
next_selected(const struct catalog_service *s, const struct policy_object *o,
              struct catalog_cursor *at, const struct catalog_offer **offer)
{
    const struct catalog *c = s->catalog;
    size_t first = lower_bound(c, &(struct endpoints_key){ o->ns, GS_SLICE("") });

    for (; first + at->service < c->count; at->service++, at->offer = at->instance = 0) {
        const struct catalog_service *from = c->items[first + at->service];
        struct catalog_instance *i;

        if (!gs_slice_eq(from->ns, o->ns) || at->count == SERVICE_ENDPOINTS_MAX)
            break;
        while ((i = next_own(from, at, offer))) {
            if (is_selected(&o->entry, s, *offer, i) &&
                !was_selected(s, (struct service_range){ &c->items[first], at->service }, *offer,
                              i)) {
                at->count++;
                return i;
            }
        }
    }
    return NULL;
}

struct catalog_instance *
catalog_next(const struct catalog_service *s, struct catalog_cursor *at,
             const struct catalog_offer **offer)
{
    const struct policy_object *o = catalog_selector(s);
    const struct catalog_offer *unused;

    if (!o)
        return next_own(s, at, offer);
    return next_selected(s, o, at, offer ? offer : &unused);
}

size_t
catalog_count(const struct catalog_service *s)
{
    struct catalog_cursor at = { 0 };

    if (!catalog_selector(s))
        return s->shown;
    while (catalog_next(s, &at, NULL))
        continue;
    return at.count;
}

/* ---- hosts ---- */

static bool
is_same_host(const struct catalog_service *a, const struct catalog_service *b)
{
    return gs_slice_eq(a->ns, b->ns) && gs_slice_eq(a->name, b->name);
}

/* Returns the services at the start of `items` that differ only in their port. The search is
 * binary, because it runs for each port of a host, and a linear one would take quadratic time. */
static struct service_range
range_at(struct catalog_service *const *items, size_t count)
{
    struct service_range rest = { items, count };

    GS_ASSERT(count > 0);
    if (count == 1 || !is_same_host(items[1], items[0]))
        return (struct service_range){ items, 1 };
    return (struct service_range){ items,
                                   GS_VEC_LOWER_BOUND(&rest, s, is_same_host(*s, items[0])) };
}

/* Returns the services whose name is the whole of `host`, dots included. If several namespaces have
 * such a service, near_ns is preferred. */
static struct service_range
dotted_host(const struct catalog *c, struct gs_slice host, struct gs_slice near_ns)
{
    struct service_range found = { NULL, 0 };

    for (size_t i = dotted_lower_bound(c, &(struct endpoints_key){ .name = host });
         i < c->dotted.count && gs_slice_eq(c->dotted.items[i]->name, host); i++) {
        bool near = gs_slice_eq(c->dotted.items[i]->ns, near_ns);
        const struct catalog_offer *outside = external_offer(c->dotted.items[i]);

        if (!near && outside && outside->entry && !object_is_for(outside->entry, NULL, near_ns))
            continue;
        if (found.count == 0 || near)
            found = range_at(&c->dotted.items[i], c->dotted.count - i);
        if (near)
            break;
    }
    return found;
}

struct service_range
catalog_named(const struct catalog *c, struct gs_slice ns, struct gs_slice name)
{
    size_t at = lower_bound(c, &(struct endpoints_key){ ns, name });

    if (at < c->count && gs_slice_eq(c->items[at]->ns, ns) && gs_slice_eq(c->items[at]->name, name))
        return range_at(&c->items[at], c->count - at);
    return (struct service_range){ NULL, 0 };
}

struct service_range
catalog_named_hidden(const struct catalog *c, struct gs_slice ns, struct gs_slice name)
{
    size_t at = hidden_lower_bound(c, &(struct endpoints_key){ ns, name });
    const struct catalog_service *s = at < c->hidden.count ? c->hidden.items[at] : NULL;

    if (s && gs_slice_eq(s->ns, ns) && gs_slice_eq(s->name, name))
        return range_at(&c->hidden.items[at], c->hidden.count - at);
    return (struct service_range){ NULL, 0 };
}

/* A ServiceEntry for api.corp in the namespace dev is not api.corp.dev. One for corp is corp.dev,
 * but if it is a tenant's, then only in its own namespace. A host can have thousands of ports, and
 * this runs for each destination at each of them. So for such a host, the result is kept. */
static enum catalog_reach
reach_of(const struct catalog *c, struct service_range ports)
{
    struct catalog_service *first = ports.items[0];

    if (ports.count > FEW_PORTS && first->reach_at == c->changes + 1)
        return first->reach;
    first->reach_at = c->changes + 1;
    first->reach = REACH_NOBODY;
    for (size_t i = 0; i < ports.count && first->reach != REACH_ALL; i++) {
        if (!external_is_domain(ports.items[i]))
            first->reach = catalog_is_private(ports.items[i]) ? REACH_NAMESPACE : REACH_ALL;
    }
    return first->reach;
}

struct service_range
catalog_host(const struct catalog *c, struct gs_slice canonical, struct gs_slice near_ns)
{
    struct service_range found = dotted_host(c, canonical, near_ns);
    ptrdiff_t dot = gs_slice_rfind(canonical, '.');

    if (found.count > 0 || dot <= 0)
        return found;
    found = catalog_named(c, gs_slice_from(canonical, (size_t)dot + 1),
                          gs_slice_head(canonical, (size_t)dot));
    if (found.count > 0 &&
        reach_of(c, found) >=
            (gs_slice_eq(found.items[0]->ns, near_ns) ? REACH_NAMESPACE : REACH_ALL))
        return found;
    return (struct service_range){ NULL, 0 };
}

struct catalog_service *
catalog_port(struct service_range range, uint16_t port, uint16_t request_port)
{
    uint16_t wanted = port != 0 ? port : request_port;
    size_t at = GS_VEC_LOWER_BOUND(&range, s, (*s)->port < wanted);

    if (at < range.count && range.items[at]->port == wanted)
        return range.items[at];
    return port == 0 && range.count == 1 ? range.items[0] : NULL;
}

bool
catalog_selects(const struct dr_subset *subset, const struct label *labels, uint32_t label_count,
                const char *site)
{
    for (size_t l = 0; subset && l < subset->labels.count; l++) {
        const struct policy_pair *wanted = &subset->labels.items[l];
        struct label label = { wanted->name, wanted->value };

        if (gs_slice_eq(label.name, GS_SLICE(SITE_LABEL))
                ? !gs_slice_eq(label.value, gs_slice_str(site))
                : !label_is_among(labels, label_count, label))
            return false;
    }
    return true;
}

void
catalog_suggest(const struct catalog *c, struct gs_slice word, enum model_target as,
                const char *otherwise, struct gs_problems *p)
{
    const char **names = gs_calloc(c->owners.count + 2 * c->count + 1, sizeof(*names));
    const char *near = NULL;
    GS_ARENA_LOCAL(a, 4096);
    size_t count = 0;

    if (as != MODEL_TARGET_SERVICE)
        names[count++] = gs_arena_strdup(&a, c->self->name);
    for (size_t i = 0; as != MODEL_TARGET_SERVICE && i < c->owners.count; i++) {
        if (c->owners.items[i]->known && !c->owners.items[i]->is_far)
            names[count++] = gs_arena_strdup(&a, c->owners.items[i]->name);
    }
    for (size_t i = 0; as != MODEL_TARGET_NODE && i < c->count; i++) {
        const struct catalog_service *s = c->items[i];

        names[count++] = gs_arena_strdup(&a, s->name);
        names[count++] =
            gs_arena_printf(&a, "%.*s.%.*s", GS_SLICE_FMT(s->name), GS_SLICE_FMT(s->ns));
        if (!near && gs_slice_eq(s->name, word)) /* it is in another namespace */
            near = names[count - 1];
    }
    if (!near)
        near = gs_did_you_mean(word.ptr, word.len, names, count);
    gs_problem_hint(p, near ? "did you mean %s?" : "%s", near ? near : otherwise);
    gs_free(names);
}

/* ---- invariants ---- */

static void
check_service(const struct catalog *c, const struct catalog_service *s)
{
    size_t shown = 0;

    GS_ASSERT(s->id < c->id_cap);
    GS_ASSERT(c->by_id[s->id] == s);
    GS_ASSERT(s->offers.count > 0);
    GS_ASSERT(s->blob || c->changed);
    GS_ASSERT(!s->dirty || c->dirty);
    GS_ASSERT(s->retry_ms >= c->retry_ms);
    for (size_t i = 0; i < s->offers.count; i++) {
        const struct catalog_offer *o = s->offers.items[i];

        GS_ASSERT(o->service == s);
        GS_ASSERT(gs_list_linked(&o->link));
        GS_ASSERT(i == 0 || o->owner != c->self);
        for (size_t k = 0; k < o->count; k++)
            shown += o->instances[k].shown;
    }
    GS_ASSERT(s->dirty || shown == s->shown);
    GS_ASSERT(s->shown <= SERVICE_ENDPOINTS_MAX);
}

void
catalog_check(const struct catalog *c)
{
    size_t ids = 0, dotted = 0;

    for (size_t i = 0; i < c->count; i++) {
        check_service(c, c->items[i]);
        dotted += is_dotted(c->items[i]);
    }
    for (uint32_t id = 0; id < c->id_cap; id++) {
        GS_ASSERT(id >= c->id_free || c->by_id[id]);
        ids += c->by_id[id] != NULL;
    }
    for (size_t i = 0; i < c->hidden.count; i++)
        GS_ASSERT(c->hidden.items[i]->is_hidden && c->hidden.items[i]->offers.count > 0);
    GS_ASSERT(ids == c->count);
    GS_ASSERT(dotted == c->dotted.count);
    for (size_t i = 0; i < c->owners.count; i++) {
        const struct catalog_owner *o = c->owners.items[i];

        GS_ASSERT(i == 0 || memcmp(&c->owners.items[i - 1]->id, &o->id, sizeof(o->id)) < 0);
        GS_ASSERT(o->known || !gs_list_empty(&o->offers) || o->waiting.count > 0);
        GS_ASSERT(!o->known || !invites_overflow(o->invite));
        GS_ASSERT(o->withdrawn || o->withdraw_ms >= c->withdraw_ms);
    }
}

bool
catalog_is_counted(const struct catalog_service *s)
{
    const struct catalog *c = s->catalog;

    for (size_t i = 0; i < s->offers.count; i++) {
        const struct catalog_owner *o = s->offers.items[i]->owner;

        if (o == c->cluster || o == c->outside || (!c->api_policy_only && !owner_may_be_limited(o)))
            return true;
    }
    return s->offers.count == 0;
}
