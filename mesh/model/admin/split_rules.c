/* split_rules.c - decides which rules of a VirtualService a split changes. The main rule always
 * gets the new weights, and other rules follow it if they route to the same versions. The rules
 * that keep sending requests to the former version are named in a warning. */
#include "mesh/model/admin/split.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>

#include "mesh/model/admin/shares.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"

/* The most rules that a message lists by name. Of further rules, it gives only the number. */
#define NAMED_MAX 16

bool
split_rules_has_other_host(const struct split_rules *all, const struct vs_rule *r)
{
    char text[HOST_TEXT];

    GS_VEC_EACH(const struct vs_destination, d, &r->destinations) {
        if (!gs_slice_eq(host_canonical(d->to.host.text, all->o->ns, text), all->host))
            return true;
    }
    return false;
}

/* Returns the index of the main rule, whose weights a split always sets, or SIZE_MAX. That is the
 * last rule with several destinations, because the last is the most general. If there is none, it
 * is the rule without a match. A rule that matches only certain callers is the last choice, because
 * it gets no ordinary requests. */
size_t
split_rules_main(const struct split_rules *all)
{
    size_t weighted = SIZE_MAX, general = SIZE_MAX, special = SIZE_MAX;

    for (size_t i = all->first; i < all->end; i++) {
        const struct vs_rule *r = vs_rule_at(&all->o->vs, i);

        if (r->destinations.count > 1 && overrides_selects_callers(r))
            special = i;
        else if (r->destinations.count > 1)
            weighted = i;
        else if (r->destinations.count == 1 && r->matches.count == 0 && general == SIZE_MAX)
            general = i;
    }
    if (special != SIZE_MAX &&
        (general == SIZE_MAX || split_rules_has_other_host(all, vs_rule_at(&all->o->vs, general))))
        general = special;
    return weighted != SIZE_MAX ? weighted : general;
}

static bool
gets_requests(const struct vs_rule *r, size_t i)
{
    return i < r->destinations.count &&
           (r->destinations.count == 1 || r->destinations.items[i].weight.n > 0);
}

static size_t
index_of(const struct vs_rule *r, struct gs_slice subset)
{
    for (size_t i = 0; i < r->destinations.count; i++) {
        if (gs_slice_eq(r->destinations.items[i].to.subset.text, subset))
            return i;
    }
    return SIZE_MAX;
}

/* Does `wide` send requests to each subset that `r` sends requests to? */
static bool
is_within(const struct vs_rule *r, const struct vs_rule *wide)
{
    for (size_t i = 0; i < r->destinations.count; i++) {
        struct gs_slice subset = r->destinations.items[i].to.subset.text;

        if (gets_requests(r, i) && !gets_requests(wide, index_of(wide, subset)))
            return false;
    }
    return true;
}

/* Returns true if some rule sends all its requests to a subset other than `subset`. In that case
 * the matches choose the version, as with /v1 for v1 and /v2 for v2, and a split must not change
 * those rules. Pinned rules, such as one for certain callers, are ignored: see
 * overrides_is_pinned(). */
static bool
has_path_to_other(const struct split_rules *all, struct gs_slice subset)
{
    for (size_t i = all->first; i < all->end; i++) {
        const struct vs_rule *r = vs_rule_at(&all->o->vs, i);
        bool has_one_subset =
            r->destinations.count == 1 && r->destinations.items[0].to.subset.text.len > 0;

        if (has_one_subset && index_of(r, subset) != 0 && !overrides_is_pinned(r) &&
            !split_rules_has_other_host(all, r))
            return true;
    }
    return false;
}

bool
split_rules_follows(const struct split_rules *all, const struct vs_rule *r,
                    const struct split_weight *weights, size_t count, struct gs_slice stable)
{
    const struct vs_rule *leader = vs_rule_at(&all->o->vs, split_rules_main(all));
    struct gs_slice only;
    size_t listed = 0;

    if (r->destinations.count == 0 || split_rules_has_other_host(all, r))
        return false;
    for (size_t i = 0; i < count; i++)
        listed += index_of(r, weights[i].subset) != SIZE_MAX;
    if (r->destinations.count > 1)
        return listed == count || is_within(r, leader);
    only = r->destinations.items[0].to.subset.text;
    if (overrides_is_pinned(r) || overrides_selects_callers(leader) || has_path_to_other(all, only))
        return false;
    return is_within(leader, r) || (stable.len > 0 && gs_slice_eq(only, stable));
}

/* ---- rules that are left alone ---- */

static double
part_in(const struct route_shares *all, const struct route_share *to)
{
    double part = 0;

    for (size_t i = GS_VEC_LOWER_BOUND(all, s, s->rule < to->rule);
         i < all->count && all->items[i].rule == to->rule; i++)
        part += shares_same_target(&all->items[i], to) ? all->items[i].part : 0;
    return part;
}

/* The destination that loses the most requests of a rule. NULL: none loses any. */
static const struct route_share *
find_former(const struct route_shares *was, const struct route_shares *is)
{
    const struct route_share *found = NULL;
    double most = 0;

    for (size_t i = 0; i < was->count; i++) {
        double lost = was->items[i].part - part_in(is, &was->items[i]);

        if (lost > most) {
            most = lost;
            found = &was->items[i];
        }
    }
    return found;
}

/* Returns true if the destination `to` reaches an instance of the former version, even through a
 * subset with another name. If the new version `next` now gets all requests, instances that belong
 * to both versions do not count. */
static bool
leads_to_former(const struct analyze_set *set, const struct route_share *to,
                const struct route_share *former, const struct route_share *next)
{
    const struct dr_subset *own, *old, *new;
    const struct catalog_instance *e;
    struct service_range range;

    if (shares_same_target(to, former))
        return true;
    if (to->host.len == 0 || !gs_slice_eq(to->host, former->host))
        return false;
    own = analyze_find_subset(set, to->host, to->subset);
    old = analyze_find_subset(set, former->host, former->subset);
    new = next && next->part == 1 ? analyze_find_subset(set, next->host, next->subset) : NULL;
    range = catalog_host(&set->m->catalog, to->host, GS_SLICE_NONE);
    for (size_t i = 0; i < range.count && (own || to->subset.len == 0); i++) {
        for (struct catalog_cursor at = { 0 }; (e = catalog_next(range.items[i], &at, NULL));) {
            if (catalog_in_subset(own, e) && catalog_in_subset(old, e) &&
                !(new &&catalog_in_subset(new, e)))
                return true;
        }
    }
    return false;
}

const char *
split_rules_left_alone(const struct analyze_set *stored, const struct policy_object *changed,
                       struct gs_arena *a)
{
    struct route_shares was = { 0 }, is = { 0 }, other = { 0 };
    const struct policy_object *own = NULL;
    const struct route_share *former, *next;
    struct gs_slice name = GS_SLICE("a former version");
    struct model_object found;
    const char *text = "";
    size_t count = 0;

    if (model_find_object(stored->m, changed->kind, changed->ns, changed->name, &found))
        own = found.object ? found.object : found.active;
    shares_add(&is, changed, a);
    if (own)
        shares_add(&was, own, a);
    else /* without a route, all instances got requests */
        *GS_VEC_PUSH(&was) = (struct route_share){ .host = is.items[0].host, .part = 1 };
    former = find_former(&was, &is);
    next = find_former(&is, &was);
    if (former && (former->subset.len > 0 || changed->kind != POLICY_VIRTUAL_SERVICE))
        name = former->name.text;
    for (size_t i = 0; former && i < stored->count; i++, other.count = 0) {
        const struct policy_object *o = stored->items[i].o;

        gs_pulse_beat();
        shares_add(&other, o, a);
        for (size_t k = 0, named = SIZE_MAX; k < other.count; k++) {
            const struct route_share *to = &other.items[k];

            if (to->part == 0 || to->rule == named || !leads_to_former(stored, to, former, next))
                continue;
            if (o == own && (part_in(&is, to) != to->part || to->part == part_in(&is, former)))
                continue;
            named = to->rule;
            if (++count <= NAMED_MAX)
                text = gs_arena_printf(a, "%s%s%s", text, count > 1 ? ", " : "",
                                       shares_rule_text(o, to->rule, a));
        }
    }
    if (count > NAMED_MAX)
        text = gs_arena_printf(a, "%s and %zu more", text, count - NAMED_MAX);
    text = count > 0 ? gs_arena_printf(a, "%.*s keeps the requests of %s", GS_SLICE_FMT(name), text)
                     : NULL;
    gs_free(was.items);
    gs_free(is.items);
    gs_free(other.items);
    return text;
}

void
split_rules_warn(const struct split_plan *plan, struct gs_problems *problems)
{
    if (plan->left_alone) {
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_PARTLY, "%s", plan->left_alone);
        gs_problem_hint(problems, "edit each such rule before you stop that version");
    }
    if (plan->moved_too) {
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_OVERRIDE, "%s", plan->moved_too);
        gs_problem_hint(problems, "to keep a route apart, give its rule other weights in its file");
    }
}
