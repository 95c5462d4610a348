/* shares_read.c - computes where the rules of a route send requests. */
#include "mesh/model/admin/shares.h"

#include <gossamer/base/alloc.h>

#include "mesh/model/records/host.h"
#include "mesh/model/records/http_route.h"

/* Scales the weights of the last `count` shares so that they add up to 1. */
static void
normalize(struct route_shares *all, size_t count)
{
    double total = 0;

    for (size_t i = all->count - count; i < all->count; i++)
        total += all->items[i].part;
    for (size_t i = all->count - count; i < all->count && total > 0; i++)
        all->items[i].part /= total;
}

void
shares_add(struct route_shares *out, const struct policy_object *o, struct gs_arena *a)
{
    char text[HOST_TEXT];

    for (size_t i = 0; o->kind == POLICY_VIRTUAL_SERVICE && vs_rule_at(&o->vs, i); i++) {
        const struct vs_rule *r = vs_rule_at(&o->vs, i);

        GS_VEC_EACH(const struct vs_destination, d, &r->destinations) {
            *GS_VEC_PUSH(out) = (struct route_share){
                .rule = i,
                .host = gs_arena_copy(a, host_canonical(d->to.host.text, o->ns, text)),
                .subset = d->to.subset.text,
                .port = d->to.port.number.n,
                .name = d->to.subset.text.len > 0 ? d->to.subset : d->to.host,
                .weight = d->weight.n,
                .part = r->destinations.count == 1 ? 1 : d->weight.n,
            };
        }
        normalize(out, r->destinations.count);
    }
    if (!policy_kind_has_parents(o->kind) || !http_route_is_for_mesh(&o->route))
        return;
    for (size_t i = 0; i < o->route.rules.count; i++) {
        const struct hr_rule *r = &o->route.rules.items[i];

        GS_VEC_EACH(const struct hr_backend, b, &r->backends) {
            *GS_VEC_PUSH(out) = (struct route_share){
                .rule = i,
                .host = gs_arena_copy(a, http_route_host(&b->to, o->ns, text)),
                .subset = GS_SLICE(""),
                .port = b->to.port.n,
                .name = b->to.name,
                .weight = http_route_weight(b),
                .part = http_route_weight(b),
            };
        }
        normalize(out, r->backends.count);
    }
}

bool
shares_same_target(const struct route_share *a, const struct route_share *b)
{
    return gs_slice_eq(a->subset, b->subset) && gs_slice_eq(a->host, b->host);
}

const char *
shares_rule_text(const struct policy_object *o, size_t rule, struct gs_arena *a)
{
    const char *section =
        o->kind == POLICY_VIRTUAL_SERVICE ? vs_rule_section(&o->vs, &rule) : "rules";

    return gs_arena_printf(a, "%s %.*s/%.*s %s[%zu]", policy_kind_name(o->kind),
                           GS_SLICE_FMT(o->ns), GS_SLICE_FMT(o->name), section, rule);
}
