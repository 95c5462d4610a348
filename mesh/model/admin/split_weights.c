/* split_weights.c - reads the weights of the rule that `gossamer split` would change. */
#include <gossamer/base/alloc.h>

#include "mesh/model/admin/split.h"
#include "mesh/model/records/http_route.h"

static struct split_weights
of_virtual_service(const struct policy_object *o, struct gs_slice host, struct gs_arena *a)
{
    struct split_rules all = { o, 0, o->vs.rules.count, host };
    struct split_weights out = { NULL };
    const struct vs_rule *r;
    size_t at;

    while (o->vs.rules.count == 0 && vs_rule_at(&o->vs, all.end))
        all.end++;
    if ((at = split_rules_main(&all)) == SIZE_MAX)
        return out;
    r = vs_rule_at(&o->vs, at);
    out.items = gs_arena_alloc(a, r->destinations.count * sizeof(*out.items));
    GS_VEC_EACH(const struct vs_destination, d, &r->destinations) {
        bool is_host = d->to.subset.text.len == 0;

        out.items[out.count++] =
            (struct split_share){ is_host ? d->to.host.text : d->to.subset.text, is_host,
                                  r->destinations.count == 1 ? 100 : d->weight.n };
    }
    return out;
}

static struct split_weights
of_http_route(const struct policy_object *o, struct gs_arena *a)
{
    struct split_weights out = { NULL };
    const struct hr_rule *r = NULL;

    GS_VEC_EACH(const struct hr_rule, at, &o->route.rules) {
        if (at->backends.count > 0 && (!r || r->backends.count == 1))
            r = at;
    }
    if (!r)
        return out;
    out.items = gs_arena_alloc(a, r->backends.count * sizeof(*out.items));
    GS_VEC_EACH(const struct hr_backend, b, &r->backends)
        out.items[out.count++] =
            (struct split_share){ b->to.name.text, r->backends.count == 1, http_route_weight(b) };
    return out;
}

struct split_weights
split_weights_of(const struct model *m, const struct split_route *r,
                 const struct policy_object *route, const struct policy_object *override,
                 struct gs_arena *a)
{
    const struct override_table *present = &m->objects.overrides.table;
    struct override_table t = { present->subsets, present->catalog, present->keeps_destinations };

    if (!route)
        return (struct split_weights){ NULL };
    if (override) {
        overrides_add_object(&t, override, route, 0, a);
        overrides_sort(&t);
        route = overrides_apply(route, overrides_match(&t, route, a), a);
        gs_free(t.items);
    }
    return route->kind == POLICY_VIRTUAL_SERVICE ? of_virtual_service(route, r->host, a)
                                                 : of_http_route(route, a);
}

/* Returns the part of all requests that `name` gets. */
static double
share_of(struct split_weights all, struct gs_slice name)
{
    double own = 0, total = 0;

    GS_VEC_EACH(const struct split_share, s, &all) {
        own += gs_slice_eq(s->name, name) ? s->weight : 0;
        total += s->weight;
    }
    return total > 0 ? own / total : 0;
}

bool
split_weights_are_alike(struct split_weights x, struct split_weights y)
{
    return (x.count == 0) == (y.count == 0) &&
           GS_ALL(i, x.count, share_of(x, x.items[i].name) == share_of(y, x.items[i].name));
}
