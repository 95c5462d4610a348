/* override_rules.c - sets the weights of one rule, and reads the field `rules` of a WeightOverride.
 *
 * A stored override may have only that field, which no node writes any more. Each item names one
 * rule of the route with the override's name by its *basis*, a hash of the rule's destinations and
 * weights. We read it only if the override has no splits, and a node then soon replaces it by
 * those. */
#include "mesh/model/catalog/overrides.h"

#include <inttypes.h>

#include "mesh/model/records/http_route.h"

static struct vs_rule *
rule_at(struct policy_object *o, size_t i)
{
    return (struct vs_rule *)(uintptr_t)vs_rule_at(&o->vs, i);
}

static uint64_t
hash_backends(const struct hr_rule *r)
{
    uint64_t hash = 0;

    GS_VEC_EACH(const struct hr_backend, b, &r->backends) {
        hash = gs_hash(b->to.name.text.ptr, b->to.name.text.len, hash + http_route_weight(b));
        hash = gs_hash(b->to.ns.text.ptr, b->to.ns.text.len, hash + b->to.port.n);
    }
    return hash;
}

bool
overrides_selects_callers(const struct vs_rule *r)
{
    GS_VEC_EACH(const struct vs_match, m, &r->matches) {
        if (m->headers.count + m->query.count + m->source_labels.count + m->source_ns.text.len > 0)
            return true;
    }
    return false;
}

bool
overrides_is_pinned(const struct vs_rule *r)
{
    const struct vs_destination *only = r->destinations.count == 1 ? r->destinations.items : NULL;

    return only && (only->headers.place.given ||
                    (only->to.subset.text.len > 0 && overrides_selects_callers(r)));
}

static uint64_t
hash_destinations(const struct virtual_service *vs, size_t i)
{
    const struct vs_rule *r = vs_rule_at(vs, i);
    const char *section = vs_rule_section(vs, &i);
    /* A rule with a match often has the same single destination as the general rule. The two must
     * get different hashes. Otherwise a pinned rule, such as one for certain callers
     * (overrides_is_pinned()), could get the weights that are meant for another rule. */
    bool is_special = r->destinations.count == 1 && r->matches.count > 0;
    uint64_t seed = 0, hash;

    if (is_special)
        seed = overrides_is_pinned(r) || overrides_selects_callers(r) ? 1 : 2;
    hash = gs_hash(section, strlen(section), seed);
    GS_VEC_EACH(const struct vs_destination, d, &r->destinations) {
        hash = gs_hash(d->to.host.text.ptr, d->to.host.text.len, hash + d->weight.n);
        hash = gs_hash(d->to.subset.text.ptr, d->to.subset.text.len, hash + d->to.port.number.n);
    }
    return hash;
}

/* The result is empty if the route has no rule with this index. */
static struct gs_slice
basis_of(const struct policy_object *o, size_t i, struct gs_arena *a)
{
    bool has_backends = policy_kind_has_parents(o->kind);

    if (has_backends ? i >= o->route.rules.count : !vs_rule_at(&o->vs, i))
        return GS_SLICE_NONE;
    return GS_ARENA_SLICE(a, "h%016" PRIx64,
                          has_backends ? hash_backends(&o->route.rules.items[i])
                                       : hash_destinations(&o->vs, i));
}

struct gs_slice
overrides_all_bases(const struct policy_object *o, struct gs_arena *a)
{
    struct gs_slice basis;
    uint64_t hash = 0;

    for (size_t i = 0; (basis = basis_of(o, i, a)).len > 0; i++)
        hash = gs_hash(basis.ptr, basis.len, hash);
    return GS_ARENA_SLICE(a, "h%016" PRIx64, hash);
}

struct gs_slice
overrides_backend_key(size_t i, struct gs_arena *a)
{
    return GS_ARENA_SLICE(a, "backend-%zu", i);
}

bool
overrides_keeps_destinations(const struct vs_rule *r, const struct split_weight *weights,
                             size_t count)
{
    if (GS_ANY(i, r->destinations.count, r->destinations.items[i].to.subset.text.len == 0))
        return false;
    for (const struct split_weight *w = weights; w < weights + count; w++) {
        size_t at = 0;

        while (at < r->destinations.count &&
               !gs_slice_eq(r->destinations.items[at].to.subset.text, w->subset))
            at++;
        if (at == r->destinations.count)
            return false;
    }
    return true;
}

/* Gives the rule these weights. Destinations keep their order. A subset that `weights` does not
 * name stays with weight 0, so that a later split can use it again. A destination without a subset
 * is removed, because it includes all subsets. New destinations get the host and port of `like`. */
void
overrides_set_weights(struct vs_rule *r, struct vs_target like, const struct split_weight *weights,
                      size_t weight_count, struct gs_arena *a)
{
    struct vs_destination *out =
        gs_arena_zalloc(a, (r->destinations.count + weight_count + 1) * sizeof(*out));
    size_t count = 0;

    for (size_t i = 0; i < r->destinations.count; i++) {
        out[count] = r->destinations.items[i];
        out[count].weight = policy_int(0);
        count += out[count].to.subset.text.len > 0;
    }
    for (const struct split_weight *w = weights; w < weights + weight_count; w++) {
        bool there = false;

        for (size_t k = 0; k < count; k++) {
            if (gs_slice_eq(out[k].to.subset.text, w->subset)) {
                out[k].weight = policy_int(w->weight);
                there = true;
            }
        }
        like.subset = policy_text(gs_arena_copy(a, w->subset));
        if (!there)
            out[count++] = (struct vs_destination){ .to = like, .weight = policy_int(w->weight) };
    }
    GS_ASSERT(count > 0);
    r->destinations.place.given = true;
    r->destinations.items = out;
    r->destinations.count = count;
}

static bool
set_destinations(const struct override_rule *from, struct vs_rule *r, struct gs_arena *a)
{
    struct split_weight *weights = gs_arena_alloc(a, from->weights.count * sizeof(*weights));

    if (r->destinations.count == 0)
        return false;
    for (size_t i = 0; i < from->weights.count; i++)
        weights[i] =
            (struct split_weight){ from->weights.items[i].name, from->weights.items[i].value.n };
    overrides_set_weights(r, r->destinations.items[0].to, weights, from->weights.count, a);
    return true;
}

/* Sets the weights of an HTTPRoute's rule. Returns false unless the override has exactly one valid
 * weight for each backend. check_weight_override() has ensured that not all are 0. */
static bool
set_backends(const struct override_rule *from, struct hr_rule *r, struct gs_arena *a)
{
    struct hr_backend *out = gs_arena_alloc(a, (r->backends.count + 1) * sizeof(*out));
    size_t found = 0;

    for (size_t i = 0; i < r->backends.count; i++) {
        struct gs_slice key = overrides_backend_key(i, a);

        out[i] = r->backends.items[i];
        GS_VEC_EACH(const struct policy_named_int, w, &from->weights) {
            if (gs_slice_eq(w->name, key) && w->value.n <= HTTP_ROUTE_WEIGHT_MAX) {
                out[i].weight = policy_int(w->value.n);
                found++;
            }
        }
    }
    if (found != r->backends.count || found != from->weights.count)
        return false;
    r->backends.items = out;
    return true;
}

static void *
copy_items(const void *items, size_t bytes, struct gs_arena *a)
{
    return bytes > 0 ? memcpy(gs_arena_alloc(a, bytes), items, bytes) : NULL;
}

/* Unlike policy_copy(), this keeps the places in the file, to which findings refer. */
struct policy_object *
overrides_copy_rules(const struct policy_object *route, struct gs_arena *a)
{
    struct policy_object *o = copy_items(route, sizeof(*route), a);
    struct virtual_service *vs = &o->vs;

    if (policy_kind_has_parents(o->kind)) {
        o->route.rules.items =
            copy_items(o->route.rules.items, o->route.rules.count * sizeof(struct hr_rule), a);
        return o;
    }
    vs->rules.items = copy_items(vs->rules.items, vs->rules.count * sizeof(struct vs_rule), a);
    vs->tls.items = copy_items(vs->tls.items, vs->tls.count * sizeof(struct vs_rule), a);
    vs->tcp.items = copy_items(vs->tcp.items, vs->tcp.count * sizeof(struct vs_rule), a);
    return o;
}

static void
apply_rule(const struct override_rule *from, struct policy_object *o, struct gs_arena *a)
{
    struct gs_slice basis;

    for (size_t i = 0; (basis = basis_of(o, i, a)).len > 0; i++) {
        if (gs_slice_eq(basis, from->basis.text) &&
            (policy_kind_has_parents(o->kind) ? set_backends(from, &o->route.rules.items[i], a)
                                              : set_destinations(from, rule_at(o, i), a)))
            return;
    }
}

const struct policy_object *
overrides_read_rules(const struct weight_override *with, const struct policy_object *route,
                     struct gs_arena *a)
{
    struct policy_object *o = overrides_copy_rules(route, a);

    GS_VEC_EACH(const struct override_rule, rule, &with->rules)
        apply_rule(rule, o, a);
    return o;
}
