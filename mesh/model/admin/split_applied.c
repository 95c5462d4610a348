/* split_applied.c - writes and reads the annotation SPLIT_APPLIED_RULES, which keeps the weights
 * that a route had in its file before `split` edited them.
 *
 *     h0123456789abcdef;stable=90,canary=10;;=0
 *
 * The first item is overrides_all_bases() of the edited route. With it, we notice if someone has
 * exported that route, changed its weights, and applied it with this annotation. Each further item
 * lists the destinations of one rule, and is empty if the rule has none. The backends of an
 * HTTPRoute have no subsets, so they are listed without names. */
#include "mesh/model/admin/split.h"

#include <inttypes.h>

#include <gossamer/base/buf.h>
#include <gossamer/limits/services.h>

#include "mesh/model/admin/sets.h"
#include "mesh/model/catalog/overrides.h"
#include "mesh/model/records/http_route.h"

#define TEXT_BYTES_MAX 2048 /* so that the annotation takes little of an object's room */

struct gs_slice
split_applied_text(const struct policy_object *applied, const struct policy_object *edited,
                   struct gs_arena *a)
{
    bool has_backends = policy_kind_has_parents(applied->kind);
    const struct vs_rule *r;
    GS_BUF_LOCAL(text, TEXT_BYTES_MAX);

    (void)gs_buf_put_slice(&text, overrides_all_bases(edited, a));
    for (size_t i = 0; has_backends && i < applied->route.rules.count; i++) {
        const struct hr_rule *rule = &applied->route.rules.items[i];

        (void)gs_buf_put_str(&text, ";");
        for (size_t k = 0; k < rule->backends.count; k++)
            (void)gs_buf_printf(&text, "%s=%" PRIu32, k > 0 ? "," : "",
                                http_route_weight(&rule->backends.items[k]));
    }
    for (size_t i = 0; !has_backends && (r = vs_rule_at(&applied->vs, i)); i++) {
        (void)gs_buf_put_str(&text, ";");
        for (size_t k = 0; k < r->destinations.count; k++)
            (void)gs_buf_printf(&text, "%s%.*s=%" PRIu32, k > 0 ? "," : "",
                                GS_SLICE_FMT(r->destinations.items[k].to.subset.text),
                                r->destinations.items[k].weight.n);
    }
    return text.failed ? GS_SLICE_NONE : gs_arena_copy(a, gs_buf_slice(&text));
}

/* Reads the next destination of one rule's item. Returns false at the end, or if it is invalid. */
static bool
next_weight(struct gs_slice *rest, struct split_weight *out)
{
    struct gs_slice part;
    ptrdiff_t equals;
    uint64_t n;

    if (!gs_slice_cut(rest, ',', &part) || (equals = gs_slice_find(part, '=')) < 0 ||
        !gs_slice_to_u64(gs_slice_from(part, (size_t)equals + 1), &n) || n > INT32_MAX)
        return false;
    *out = (struct split_weight){ gs_slice_head(part, (size_t)equals), (uint32_t)n };
    return true;
}

/* A split keeps the order of the destinations, so each one takes its host and its port from the
 * destination that is in its place now. */
static void
restore_destinations(struct vs_rule *r, struct gs_slice item, struct gs_arena *a)
{
    struct vs_destination *all;
    struct split_weight w;
    size_t count = 0;

    if (r->destinations.count == 0)
        return;
    all = gs_arena_alloc(a, GS_MIN(item.len + 1, (size_t)ROUTE_BACKENDS_MAX) * sizeof(*all));
    for (; count < ROUTE_BACKENDS_MAX && next_weight(&item, &w); count++) {
        all[count] = r->destinations.items[GS_MIN(count, r->destinations.count - 1)];
        all[count].to.subset = policy_text(w.subset);
        all[count].weight = policy_int(w.weight);
    }
    r->destinations.items = all;
    r->destinations.count = count;
}

static void
restore_backends(struct hr_rule *r, struct gs_slice item, struct gs_arena *a)
{
    struct hr_backend *all = gs_arena_alloc(a, (r->backends.count + 1) * sizeof(*all));
    struct split_weight w;

    for (size_t i = 0; i < r->backends.count; i++) {
        all[i] = r->backends.items[i];
        if (next_weight(&item, &w))
            all[i].weight = policy_int(w.weight);
    }
    r->backends.items = all;
}

static struct vs_rule *
rule_at(struct policy_object *o, size_t i)
{
    return (struct vs_rule *)(uintptr_t)vs_rule_at(&o->vs, i);
}

const struct policy_object *
split_applied_route(const struct policy_object *edited, struct gs_arena *a)
{
    const struct policy_pair *noted = policy_annotation(edited, SPLIT_APPLIED_RULES);
    struct gs_slice rest = noted ? noted->value : GS_SLICE_NONE, item;
    struct policy_object *o = overrides_copy_rules(edited, a);

    if (edited->kind == POLICY_VIRTUAL_SERVICE && policy_annotation(edited, SET_GENERATED)) {
        for (size_t i = 0; rule_at(o, i); i++)
            restore_destinations(rule_at(o, i), GS_SLICE("=100"), a);
        return o;
    }
    if (!noted || !gs_slice_cut(&rest, ';', &item) ||
        !gs_slice_eq(item, overrides_all_bases(edited, a)))
        return NULL;
    for (size_t i = 0; gs_slice_cut(&rest, ';', &item); i++) {
        if (policy_kind_has_parents(o->kind) && i < o->route.rules.count)
            restore_backends(&o->route.rules.items[i], item, a);
        else if (!policy_kind_has_parents(o->kind) && rule_at(o, i))
            restore_destinations(rule_at(o, i), item, a);
    }
    return o;
}
