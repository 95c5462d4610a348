/* maint.c - computes the effect of Maintenance objects on endpoints. If several objects have the
 * same target, any of them can drain it, and the lowest weight applies. So the effect does not
 * depend on their order.
 *
 *     a node, or some endpoints of a service, drained ─▶ draining: used if nothing better is left
 *     a whole service drained                         ─▶ closed: not used even then
 *     weight 0                                        ─▶ no new requests; keeps its tier */
#include "mesh/model/catalog/maint.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/catalog/catalog.h"
#include "mesh/model/records/host.h"

#define NAME_MAX_BYTES 253 /* the longest name of an object */
#define HASHED_BYTES 200   /* how much of a longer name is kept before its hash */

struct maint_entry
maint_entry(const struct policy_object *o, const struct gs_version *version)
{
    const struct maintenance *m = &o->maint;
    const struct policy_pair *id = policy_annotation(o, MAINT_NODE_ID);
    struct maint_entry e = { .o = o, .service = m->service.name.text, .node = m->node.text };

    GS_ASSERT(o->kind == POLICY_MAINTENANCE);
    if (version)
        e.version = *version;
    if (id && e.node.len > 0)
        e.node_id = id->value;
    if (e.service.len > 0)
        e.ns = m->service.ns.text.len > 0 ? m->service.ns.text : o->ns;
    if (m->instance.text.len > 0 && !host_instance(m->instance.text, &e.addr))
        GS_UNREACHABLE("an address that was validated");
    return e;
}

void
maint_add(struct maint_set *s, const struct policy_object *o, const struct gs_version *version)
{
    *GS_VEC_PUSH(s) = maint_entry(o, version);
    s->sorted = false;
}

/* Entries of a whole node have an empty service. */
static int
compare_key(const struct maint_entry *e, struct gs_slice ns, struct gs_slice service)
{
    return gs_slice_cmp(e->ns, ns) ?: gs_slice_cmp(e->service, service);
}

static int
compare(const void *a, const void *b)
{
    const struct maint_entry *x = a, *y = b;
    int order = compare_key(x, y->ns, y->service) ?: gs_slice_cmp(x->node, y->node);

    /* If several entries affect an endpoint, the first one is shown as the cause. So break ties by
     * the object's namespace and name, which makes all nodes show the same entry. */
    order = order ?: gs_slice_cmp(x->o->ns, y->o->ns);
    return order ?: gs_slice_cmp(x->o->name, y->o->name);
}

void
maint_sort(struct maint_set *s)
{
    GS_VEC_SORT(s, compare);
    s->sorted = true;
}

void
maint_fini(struct maint_set *s)
{
    gs_free(s->items);
    *s = (struct maint_set){ 0 };
}

static size_t
lower_bound(const struct maint_set *s, struct gs_slice ns, struct gs_slice service,
            struct gs_slice node)
{
    return GS_VEC_LOWER_BOUND(
        s, e,
        compare_key(e, ns, service) < 0 ||
            (compare_key(e, ns, service) == 0 && gs_slice_cmp(e->node, node) < 0));
}

const struct maint_entry *
maint_node(const struct maint_set *s, struct gs_slice name)
{
    size_t at = lower_bound(s, GS_SLICE(""), GS_SLICE(""), name);

    GS_ASSERT(s->sorted || s->count == 0);
    if (at < s->count && s->items[at].service.len == 0 && gs_slice_eq(s->items[at].node, name))
        return &s->items[at];
    for (at = 0; name.len == GS_ID_TEXT - 1 && at < s->count && s->items[at].service.len == 0;
         at++) {
        if (gs_slice_eq(s->items[at].node_id, name))
            return &s->items[at];
    }
    return NULL;
}

static bool
names_address(struct gs_slice host, const struct gs_addr *wanted)
{
    struct gs_addr named;

    return host_instance(host, &named) && gs_addr_eq(wanted, &named);
}

static bool
has_address(const struct catalog_instance *i, const struct gs_addr *wanted)
{
    if (gs_addr_eq(wanted, &i->addr))
        return true;
    return i->external && (names_address(i->external->origin.text, wanted) ||
                           names_address(i->external->origin.name, wanted));
}

bool
maint_matches(const struct maint_entry *e, const struct catalog_offer *offer,
              const struct catalog_instance *i)
{
    const struct catalog_service *s = offer->service;
    uint16_t port = e->o->maint.service.port.n;

    if (e->node.len > 0 && !owners_is_called(s->catalog, offer->owner, e->node) &&
        (e->node_id.len == 0 || !owners_is_called(s->catalog, offer->owner, e->node_id)))
        return false;
    if (e->service.len == 0)
        return true;
    if (!gs_slice_eq(e->service, s->name) || !gs_slice_eq(e->ns, s->ns))
        return false;
    if (e->addr.family != 0 && e->node.len == 0 && offer->owner->is_far)
        return false; /* a pod of another cluster may have the same address */
    return (port == 0 || port == s->port) && (e->addr.family == 0 || has_address(i, &e->addr));
}

static bool
has_target(const struct serving *holder, const struct gs_addr *wanted)
{
    struct gs_slice rest = gs_slice_str(holder->target_names), name;
    struct gs_addr named;

    while (rest.len > 0 && gs_slice_cut(&rest, ',', &name)) {
        if (host_instance(name, &named) && gs_addr_eq(&named, wanted))
            return true;
    }
    return false;
}

bool
maint_matches_unseen(const struct catalog_service *s, const struct maint_entry *e)
{
    bool names_node = e->node.len > 0;

    if (e->service.len == 0 || names_node == (e->addr.family != 0))
        return false;
    if (names_node && holders_own_offer(s) &&
        owners_is_called(s->catalog, s->catalog->self, e->node))
        return true;
    GS_VEC_EACH_POINTER(const struct catalog_offer, o, &s->offers) {
        if (holders_accept(o) && (names_node ? owners_is_called(s->catalog, o->owner, e->node)
                                             : has_target(&o->instances[0].serving, &e->addr)))
            return true;
    }
    return false;
}

static void
add_effect(struct maint_effect *w, const struct maint_entry *e)
{
    const struct maintenance *m = &e->o->maint;
    bool whole = e->service.len > 0 && e->node.len == 0 && e->addr.family == 0;

    if (m->drain.yes && (!w->drained || (whole && !w->closed))) {
        w->drained = e;
        w->closed = whole;
    }
    if (m->weight.place.given && m->weight.n < w->weight) {
        GS_ASSERT(m->weight.n <= MAINT_WEIGHT_MAX);
        w->weight = (uint16_t)m->weight.n;
        w->weighted = e;
    }
}

struct maint_effect
maint_find_effect(const struct maint_set *s, const struct catalog_offer *offer,
                  const struct catalog_instance *i)
{
    struct maint_effect w = { .weight = MAINT_WEIGHT_MAX + 1 };
    const struct catalog_service *svc = offer->service;
    const struct maint_entry *node;
    size_t at;

    if (s->count > 0) {
        GS_ASSERT(s->sorted);
        node = maint_node(s, offer->owner->name);
        if (!node || !owners_is_called(svc->catalog, offer->owner, offer->owner->name))
            node = maint_node(s, gs_slice_str(GS_ID_TEXT_OF(&offer->owner->id)));
        if (node)
            add_effect(&w, node);
        at = lower_bound(s, svc->ns, svc->name, GS_SLICE(""));
        for (; at < s->count && compare_key(&s->items[at], svc->ns, svc->name) == 0; at++) {
            if (maint_matches(&s->items[at], offer, i))
                add_effect(&w, &s->items[at]);
        }
    }
    if (!w.weighted)
        w.weight = MAINT_WEIGHT_DEFAULT;
    GS_ASSERT(w.drained || !w.closed);
    return w;
}

enum endpoint_tier
maint_tier(const struct maint_effect *w, enum endpoint_tier tier)
{
    return w->drained && tier < TIER_DRAINING ? TIER_DRAINING : tier;
}

bool
maint_is_open(const struct maint_effect *w)
{
    return !w->closed && w->weight > 0;
}

struct maint_open_count
maint_count(const struct maint_set *s, const struct catalog_service *svc)
{
    struct maint_open_count n = { 0 };
    const struct catalog_offer *offer = NULL;
    const struct catalog_instance *i;
    struct catalog_cursor at = { 0 };

    while ((i = catalog_next(svc, &at, &offer))) {
        struct maint_effect w = maint_find_effect(s, offer, i);
        enum endpoint_tier tier = maint_tier(&w, i->tier);

        if (tier == TIER_PENDING || !maint_is_open(&w) || catalog_exclusion(i) != EXCLUDE_NONE)
            continue;
        n.any++;
        n.ordinary += tier < TIER_DRAINING;
    }
    GS_ASSERT(n.ordinary <= n.any);
    return n;
}

bool
maint_same_target(const struct maint_entry *a, const struct maint_entry *b)
{
    return gs_slice_eq(a->node, b->node) && gs_slice_eq(a->service, b->service) &&
           gs_slice_eq(a->ns, b->ns) && a->o->maint.service.port.n == b->o->maint.service.port.n &&
           gs_addr_eq(&a->addr, &b->addr);
}

const char *
maint_target_text(const struct maint_entry *e, struct gs_arena *a)
{
    const struct maintenance *m = &e->o->maint;
    const char *service;

    if (e->service.len == 0)
        return gs_arena_printf(a, "node %.*s", GS_SLICE_FMT(e->node));
    service = gs_arena_printf(a, "%.*s.%.*s", GS_SLICE_FMT(e->service), GS_SLICE_FMT(e->ns));
    if (m->service.port.n > 0)
        service = gs_arena_printf(a, "%s:%u", service, m->service.port.n);
    if (e->addr.family == 0 && e->node.len == 0)
        return service;
    if (e->addr.family == 0)
        return gs_arena_printf(a, "%s/%.*s", service, GS_SLICE_FMT(e->node));
    return gs_arena_printf(a, "%s/%.*s%s%.*s", service, GS_SLICE_FMT(m->instance.text),
                           e->node.len > 0 ? "@" : "", GS_SLICE_FMT(e->node));
}

static const char *
time_text(const struct gs_version *v, struct gs_arena *a)
{
    char text[GS_TIME_TEXT];

    return v->generation == 0 ? ""
                              : gs_arena_printf(a, " of %s", gs_time_text(gs_hlc_ms(v->hlc), text));
}

const char *
maint_source_text(const struct maint_entry *e, struct gs_arena *a)
{
    const struct maintenance *m = &e->o->maint;

    return gs_arena_printf(
        a, "%s %.*s/%.*s%s%s%.*s%s%.*s", policy_kind_name(e->o->kind), GS_SLICE_FMT(e->o->ns),
        GS_SLICE_FMT(e->o->name), time_text(&e->version, a), m->by.text.len > 0 ? " by " : "",
        GS_SLICE_FMT(m->by.text), m->reason.text.len > 0 ? ": " : "", GS_SLICE_FMT(m->reason.text));
}

/* Makes a valid object name from any text: its letters and digits, followed by a hash of the whole
 * text, so that different targets get different names. */
static struct gs_slice
hashed_name(const char *text, struct gs_arena *a)
{
    size_t len = strlen(text);
    char readable[HASHED_BYTES + 1];
    size_t kept = 0;

    GS_ASSERT(len > 0);
    for (size_t i = 0; i < len && kept < HASHED_BYTES; i++) {
        char c = text[i];

        if ((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9'))
            readable[kept++] = c;
        else if (kept > 0 && readable[kept - 1] != '-')
            readable[kept++] = '-';
    }
    kept -= kept > 0 && readable[kept - 1] == '-';
    return GS_ARENA_SLICE(a, "%.*s-%08x", (int)kept, readable,
                          (unsigned)(gs_hash(text, len, 1) & 0xffffffff));
}

struct gs_slice
maint_name(const struct maint_entry *e, struct gs_arena *a)
{
    const struct maintenance *m = &e->o->maint;
    const char *text;

    if (e->service.len == 0)
        text = gs_arena_printf(a, "node.%.*s", GS_SLICE_FMT(e->node));
    else if (e->addr.family != 0 || e->node.len > 0)
        return hashed_name(m->service.port.n > 0
                               ? gs_arena_printf(a, "%.*s:%u/%.*s@%.*s", GS_SLICE_FMT(e->service),
                                                 m->service.port.n, GS_SLICE_FMT(m->instance.text),
                                                 GS_SLICE_FMT(e->node))
                               : gs_arena_printf(a, "%.*s/%.*s@%.*s", GS_SLICE_FMT(e->service),
                                                 GS_SLICE_FMT(m->instance.text),
                                                 GS_SLICE_FMT(e->node)),
                           a);
    else if (m->service.port.n > 0)
        text = gs_arena_printf(a, "port.%u.%.*s", m->service.port.n, GS_SLICE_FMT(e->service));
    else
        text = gs_arena_printf(a, "service.%.*s", GS_SLICE_FMT(e->service));
    return strlen(text) <= NAME_MAX_BYTES ? gs_slice_str(text) : hashed_name(text, a);
}
