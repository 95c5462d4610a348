/* reapply.c - keeps, shortens or deletes the WeightOverride of each route in a change. */
#include "mesh/model/admin/reapply.h"

#include <limits.h>

#include "mesh/model/catalog/catalog.h"
#include "mesh/model/admin/split.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/http_route.h"
#include "mesh/model/records/override_name.h"

struct planning {
    const struct model *m;
    struct gs_arena *arena;
    struct gs_problems *problems;
    const struct model_change *given;
    /* The results. Each array has room for all that can be added. */
    const struct policy_object **objects, **in_effect;
    struct model_key *deletes;
    size_t object_count, delete_count;
};

static bool
is_route(enum policy_kind kind)
{
    return kind == POLICY_VIRTUAL_SERVICE || policy_kind_has_parents(kind);
}

static const struct policy_object *
find_written(const struct model_change *c, struct model_key k)
{
    for (size_t i = 0; i < c->object_count; i++) {
        const struct policy_object *o = c->objects[i];

        if (o->kind == k.kind && gs_slice_eq(o->name, k.name) && gs_slice_eq(o->ns, k.ns))
            return o;
    }
    return NULL;
}

static bool
is_deleted(const struct model_change *c, struct model_key k)
{
    GS_EACH(const struct model_key, d, c->deletes, c->delete_count) {
        if (d->kind == k.kind && gs_slice_eq(d->name, k.name) && gs_slice_eq(d->ns, k.ns))
            return true;
    }
    return false;
}

/* Returns the stored route without its override, or NULL if no override applies to it. */
static const struct policy_object *
find_overridden(const struct planning *p, const struct object *route)
{
    struct policy_object *own;

    if (!route || !route->overridden ||
        policy_decode(route->key, route->overridden->value, p->arena, &own, NULL) != GS_E_OK)
        return NULL;
    return own;
}

struct share {
    struct gs_slice version; /* a subset, or the name of a backend */
    bool gets_requests;
};

/* Reads destination k of rule i. Returns false if the route has no such destination. */
static bool
share_at(const struct policy_object *route, size_t i, size_t k, struct share *out)
{
    const struct vs_rule *r =
        route->kind == POLICY_VIRTUAL_SERVICE ? vs_rule_at(&route->vs, i) : NULL;
    const struct hr_backend *b;

    if (r && k < r->destinations.count) {
        *out =
            (struct share){ r->destinations.items[k].to.subset.text,
                            r->destinations.count == 1 || r->destinations.items[k].weight.n > 0 };
        return true;
    }
    if (!policy_kind_has_parents(route->kind) || i >= route->route.rules.count ||
        k >= route->route.rules.items[i].backends.count)
        return false;
    b = &route->route.rules.items[i].backends.items[k];
    *out = (struct share){ b->to.name.text, http_route_weight(b) > 0 };
    return true;
}

static bool
is_idle(const struct policy_object *route, size_t rule, struct gs_slice version)
{
    struct share s;

    for (size_t k = 0; share_at(route, rule, k, &s); k++) {
        if (gs_slice_eq(s.version, version))
            return !s.gets_requests;
    }
    return false;
}

/* Suppose that v2 was promoted, and the file still gives v1 all requests. Whoever adds v3 to the
 * file, with weight 0, ends the override and so returns to v1, probably without meaning to. `route`
 * is the new version as it will be in effect. */
static void
warn_of_return(const struct planning *p, const struct policy_object *route)
{
    struct model_object stored;
    struct share s;

    if (!model_find_object(p->m, route->kind, route->ns, route->name, &stored) || !stored.object)
        return;
    for (size_t i = 0; i < stored.overridden_count; i++) {
        for (size_t k = 0; share_at(route, stored.overridden[i], k, &s); k++) {
            if (!s.gets_requests || !is_idle(stored.object, stored.overridden[i], s.version))
                continue;
            gs_problems_add(p->problems, GS_SEV_WARNING, CODE_POLICY_RETURNS, route->file,
                            route->place.line, route->place.column, NULL,
                            "%.*s gets requests again, because this change ends the weights that a "
                            "rollout or a split has set",
                            GS_SLICE_FMT(s.version));
            gs_problem_hint(p->problems, "to keep those weights, write them into the file");
            return;
        }
    }
}

/* Returns what remains of the stored override `by` when `route` is applied, or NULL if nothing
 * does. *is_changed is set if that differs from `by`. */
static struct policy_object *
remaining_override(const struct planning *p, const struct policy_object *by,
                   const struct policy_object *route, bool *is_changed)
{
    const struct policy_object *former =
        find_overridden(p, objects_named(&p->m->objects, route->kind, route->ns, route->name));
    const struct policy_pair *applied =
        former ? policy_annotation(former, SPLIT_APPLIED_WEIGHTS) : NULL;
    struct policy_object *kept;

    if (!former)
        return NULL;
    /* The file's weights are unchanged, but `split` has edited the route before the rollout. So the
     * override refers to the weights of that split, and must now refer to those of the file. */
    if (applied && gs_slice_eq(applied->value, overrides_all_bases(route, p->arena))) {
        kept = split_override(route, overrides_preview(p->m, by, former, p->arena), p->arena);
        if (kept)
            kept->metadata = by->metadata;
        *is_changed = true;
        return kept ? policy_copy(kept, p->arena) : NULL;
    }
    /* A rule of the override must fit the former route, too. If it does not, it has ended before,
     * and must not come back. */
    kept = policy_copy(by, p->arena);
    overrides_drop_unused(p->m, kept, former, p->arena);
    overrides_drop_unused(p->m, kept, route, p->arena);
    *is_changed = kept->override.rules.count < by->override.rules.count;
    return kept->override.rules.count > 0 ? kept : NULL;
}

/* Plans the override of the route with this key, and returns it as it is after the change, or NULL
 * if there is none then. `route` is the new version of the route, or NULL if it is deleted. */
static const struct policy_object *
plan_override(struct planning *p, struct model_key of, const struct policy_object *route)
{
    struct model_key key = { POLICY_WEIGHT_OVERRIDE, of.ns,
                             http_route_override_name(of.kind, of.name,
                                                      gs_arena_bytes(p->arena, POLICY_KEY_TEXT)) };
    const struct policy_object *written = find_written(p->given, key);
    struct policy_object *kept;
    struct model_object stored;
    bool is_changed = false;

    if (written || is_deleted(p->given, key) || key.name.len > OVERRIDE_NAME_MAX)
        return written;
    if (!model_find_object(p->m, key.kind, key.ns, key.name, &stored) || !stored.object)
        return NULL;
    kept = route ? remaining_override(p, stored.object, route, &is_changed) : NULL;
    if (!kept) {
        p->deletes[p->delete_count++] = key;
    } else if (is_changed) {
        kept->place.line = UINT_MAX; /* so that no finding about a file is attributed to it */
        p->in_effect[p->object_count] = p->objects[p->object_count] = kept;
        p->object_count++;
    }
    if (route && (!kept || is_changed))
        warn_of_return(p, kept ? overrides_preview(p->m, kept, route, p->arena) : route);
    return kept;
}

/* Returns the route that gets its own weights back because the change deletes this override, or
 * NULL. A route that is itself a part of the change does not count. */
static const struct policy_object *
find_restored(const struct planning *p, struct model_key override)
{
    const struct object *route =
        objects_override_target(&p->m->objects, override.ns, override.name);
    struct model_key key;

    if (!route)
        return NULL;
    key = (struct model_key){ route->kind, route->ns, route->name };
    return find_written(p->given, key) || is_deleted(p->given, key) ? NULL
                                                                    : find_overridden(p, route);
}

void
reapply_plan(const struct model *m, struct model_change *c, struct model_change *in_effect,
             struct gs_arena *a, struct gs_problems *problems)
{
    size_t room = 2 * (c->object_count + c->delete_count) + 1, checked;
    struct planning p = { .m = m,
                          .arena = a,
                          .problems = problems,
                          .given = c,
                          .objects = gs_arena_alloc(a, room * sizeof(*p.objects)),
                          .in_effect = gs_arena_alloc(a, room * sizeof(*p.in_effect)),
                          .deletes = gs_arena_alloc(a, room * sizeof(*p.deletes)),
                          .object_count = c->object_count,
                          .delete_count = c->delete_count };

    for (size_t i = 0; i < c->object_count; i++) {
        const struct policy_object *o = c->objects[i], *with = NULL;

        if (is_route(o->kind))
            with = plan_override(&p, (struct model_key){ o->kind, o->ns, o->name }, o);
        p.objects[i] = o;
        p.in_effect[i] = with ? overrides_preview(m, with, o, a) : o;
    }
    checked = p.object_count;
    for (size_t i = 0; i < c->delete_count; i++) {
        p.deletes[i] = c->deletes[i];
        if (is_route(c->deletes[i].kind))
            (void)plan_override(&p, c->deletes[i], NULL);
        if (c->deletes[i].kind == POLICY_WEIGHT_OVERRIDE &&
            (p.in_effect[checked] = find_restored(&p, c->deletes[i])))
            checked++;
    }
    *c = (struct model_change){ p.objects, p.object_count, p.deletes, p.delete_count, c->force };
    *in_effect = (struct model_change){ p.in_effect, checked, p.deletes, p.delete_count, c->force };
}
