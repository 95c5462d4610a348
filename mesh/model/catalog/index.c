/* index.c - indexes the active policy objects by host, with one sorted array for each kind. The
 * objects of one host are in order of precedence. */
#include "mesh/model/catalog/catalog.h"

#include <stdio.h>

#include "mesh/model/records/host.h"

#define KIND(id, number, ...) _Static_assert((number) < 64, "objects.unindexed has a bit for it");
#include <gossamer/kinds.def>

size_t
objects_lower_bound(const struct objects *s, struct gs_slice key)
{
    return GS_VEC_LOWER_BOUND(s, o, gs_slice_cmp((*o)->key, key) < 0);
}

struct objects_of_kind
objects_of_kind(const struct objects *s, enum policy_kind kind)
{
    char text[POLICY_KEY_TEXT];
    size_t len = (size_t)snprintf(text, sizeof(text), "%s/", policy_kind_name(kind));
    size_t first = objects_lower_bound(s, gs_slice(text, len));

    text[len - 1]++; /* the first text that is above all those keys */
    return (struct objects_of_kind){ s->count > 0 ? s->items + first : NULL,
                                     objects_lower_bound(s, gs_slice(text, len)) - first };
}

int
object_precedence(const struct policy_object *a, uint64_t a_born, const struct policy_object *b,
                  uint64_t b_born)
{
    GS_ASSERT(a->kind == b->kind);
    if (a_born != b_born)
        return GS_CMP(a_born, b_born);
    return gs_slice_cmp(a->name, b->name) ?: gs_slice_cmp(a->ns, b->ns);
}

static int
compare_hosts(const void *a, const void *b)
{
    const struct object_host *x = a, *y = b;
    const struct object_version *v = x->o->active, *w = y->o->active;
    int order = gs_slice_cmp(x->host, y->host);

    return order != 0 ? order : object_precedence(v->object, v->born_hlc, w->object, w->born_hlc);
}

void
objects_sort_index(struct object_index *index)
{
    GS_VEC_SORT(index, compare_hosts);
}

static void
index_add(struct object_index *i, struct gs_slice host, const struct object *o)
{
    GS_ASSERT(o->active && o->active->object);
    GS_ASSERT(host.len > 0);
    *GS_VEC_PUSH(i) = (struct object_host){ host, o };
}

static bool
is_unindexed(const struct objects *s, enum policy_kind kind)
{
    return s->unindexed >> kind & 1;
}

/* Rebuilds the index of one kind. An object gets an entry for each of its hosts. */
static void
index_kind(const struct objects *s, enum policy_kind kind, struct object_index *index)
{
    const struct objects_of_kind all = objects_of_kind(s, kind);

    if (!is_unindexed(s, kind))
        return;
    index->count = 0;
    GS_VEC_EACH_POINTER(const struct object, o, &all) {
        for (size_t h = 0; o->active && h < o->active->host_count; h++)
            index_add(index, o->active->hosts[h], o);
    }
    GS_VEC_SORT(index, compare_hosts);
}

static void
index_virtual_service(struct objects *s, const struct object *o)
{
    const struct virtual_service *vs = &o->active->object->vs;

    for (size_t h = 0; h < vs->hosts.count && vs_is_for_mesh(vs); h++) {
        if (vs->rules.count > 0)
            index_add(&s->virtual_services, o->active->hosts[h], o);
        if (vs->tls.count + vs->tcp.count > 0)
            index_add(&s->connection_routes, o->active->hosts[h], o);
    }
}

static void
index_virtual_services(struct objects *s)
{
    const struct objects_of_kind all = objects_of_kind(s, POLICY_VIRTUAL_SERVICE);

    s->virtual_services.count = s->connection_routes.count = 0;
    GS_VEC_EACH_POINTER(const struct object, o, &all) {
        GS_WORK_ON(object_subject(o));
        if (o->active)
            index_virtual_service(s, o);
    }
    GS_VEC_SORT(&s->virtual_services, compare_hosts);
    GS_VEC_SORT(&s->connection_routes, compare_hosts);
}

static void
index_maintenances(struct objects *s)
{
    const struct objects_of_kind all = objects_of_kind(s, POLICY_MAINTENANCE);

    s->maintenances.count = 0;
    GS_VEC_EACH_POINTER(const struct object, o, &all) {
        GS_WORK_ON(object_subject(o));
        if (o->active)
            maint_add(&s->maintenances, o->active->object, &o->active->version);
    }
    maint_sort(&s->maintenances);
}

void
objects_index(struct objects *s)
{
    index_kind(s, POLICY_HTTP_ROUTE, &s->http_routes);
    index_kind(s, POLICY_GRPC_ROUTE, &s->grpc_routes);
    index_kind(s, POLICY_RATE_LIMIT, &s->rate_limits);
    index_kind(s, POLICY_ROLLOUT, &s->rollouts);
    index_kind(s, POLICY_DESTINATION_RULE, &s->destination_rules);
    if (is_unindexed(s, POLICY_VIRTUAL_SERVICE))
        index_virtual_services(s);
    index_maintenances(s);
    s->unindexed = 0;
}

struct object_range
objects_of_host(const struct object_index *i, struct gs_slice host)
{
    size_t at = GS_VEC_LOWER_BOUND(i, x, gs_slice_cmp(x->host, host) < 0);
    size_t end = at;

    while (end < i->count && gs_slice_eq(i->items[end].host, host))
        end++;
    return (struct object_range){ end > at ? &i->items[at] : NULL, end - at };
}

bool
object_is_version_rule(const struct policy_object *o)
{
    return o->kind == POLICY_DESTINATION_RULE && o->metadata.annotations.count == 1 &&
           gs_slice_eq(o->metadata.annotations.items[0].name, GS_SLICE(VERSION_RULE)) &&
           !o->dr.traffic.place.given;
}

bool
object_has_subset(const struct destination_rule *dr, struct gs_slice subset)
{
    return GS_ANY(i, dr->subsets.count, gs_slice_eq(dr->subsets.items[i].name.text, subset));
}

/* Returns true if a route in the namespace ns can use the subsets that this DestinationRule defines
 * for `host`. A tenant's rule counts only if the route or the host is in the rule's namespace. The
 * host's namespace is taken from its name and not from the catalog, so that all nodes agree. */
static bool
counts(const struct object *rule, struct gs_slice ns, struct gs_slice host)
{
    struct gs_slice host_ns = gs_slice_from(host, (size_t)(gs_slice_rfind(host, '.') + 1));

    return !object_is_of_tenant(rule) || gs_slice_eq(rule->ns, ns) ||
           gs_slice_eq(rule->ns, host_ns);
}

static bool
defines(const struct object *rule, struct gs_slice ns, struct gs_slice host, struct gs_slice subset)
{
    return counts(rule, ns, host) && object_has_subset(&rule->active->object->dr, subset);
}

const struct object *
objects_defining(const struct object_index *rules, struct gs_slice ns, struct gs_slice host,
                 struct gs_slice subset)
{
    struct object_range range = objects_of_host(rules, host);
    bool is_named = false;

    for (size_t i = 0; i < range.count; i++) {
        if (defines(range.items[i].o, ns, host, subset))
            return range.items[i].o;
        is_named = is_named || counts(range.items[i].o, ns, host);
    }
    /* Now try the rules with a wildcard host, which come first in the index. They apply only if no
     * rule names the host itself. */
    for (size_t i = 0; !is_named && i < rules->count; i++) {
        const struct object_host *h = &rules->items[i];

        if (h->host.ptr[0] != '*')
            break;
        if (defines(h->o, ns, host, subset) && host_includes(h->host, host))
            return h->o;
    }
    return NULL;
}

const struct dr_subset *
objects_subset(const struct object_index *rules, struct gs_slice ns, struct gs_slice host,
               struct gs_slice subset)
{
    const struct object *rule = subset.len > 0 ? objects_defining(rules, ns, host, subset) : NULL;

    for (size_t i = 0; rule && i < rule->active->object->dr.subsets.count; i++) {
        if (gs_slice_eq(rule->active->object->dr.subsets.items[i].name.text, subset))
            return &rule->active->object->dr.subsets.items[i];
    }
    return NULL;
}
