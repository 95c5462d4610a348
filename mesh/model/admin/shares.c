/* shares.c - detects a change that moves requests from healthy instances to a destination without
 * any, or to a version that had weight 0. Start reading at shares_check_health(). */
#include "mesh/model/admin/shares.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>

#include "mesh/model/admin/moves.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"

#define ROUNDING 1e-9

/* ---- requests that move to a destination without healthy instances ---- */

enum health { HEALTHY, UNHEALTHY, NO_INSTANCE, NO_SUBSET, HEALTHS };

/* Where one route sends its requests, either before or after the change. */
struct routing {
    const struct analyze_set *set;
    struct gs_slice ns;
    const struct policy_object *o; /* NULL: the route did not exist */
    struct route_shares shares;
    /* For each enum health, the sum of the shares in all rules whose destination has that
     * health. */
    double parts[HEALTHS];
};

static enum health
health_of(const struct routing *r, const struct route_share *to)
{
    struct service_range range = { 0 };
    const struct dr_subset *subset = analyze_find_subset(r->set, to->host, to->subset);
    enum health health = NO_INSTANCE;
    const struct catalog_instance *e;

    gs_pulse_beat();
    if (to->subset.len > 0 && !subset)
        return NO_SUBSET;
    if (to->host.len > 0)
        range = catalog_host(&r->set->m->catalog, to->host, r->ns);
    for (size_t i = 0; i < range.count; i++) {
        for (struct catalog_cursor at = { 0 }; (e = catalog_next(range.items[i], &at, NULL));) {
            if (!analyze_spend(r->set, 1 + (subset ? subset->labels.count : 0)))
                return health;
            if (!catalog_in_subset(subset, e))
                continue;
            if (e->tier == TIER_HEALTHY)
                return HEALTHY;
            health = UNHEALTHY;
        }
    }
    return health;
}

/* While a Rollout waits for its canary, the other destination of the rule gets those requests. */
static void
use_stand_ins(struct routing *r)
{
    for (size_t i = 0, end; i < r->shares.count; i = end) {
        struct route_share *pair = &r->shares.items[i];

        for (end = i; end < r->shares.count && r->shares.items[end].rule == pair->rule;)
            end++;
        for (size_t k = 0; end - i == 2 && k < 2; k++) {
            if (pair[1 - k].part > 0 &&
                analyze_awaits_canary(r->set, r->ns, pair[k].host, pair[k].subset) &&
                health_of(r, &pair[k]) != HEALTHY) {
                pair[1 - k].part += pair[k].part;
                pair[k].part = 0;
            }
        }
    }
}

static void
add_up(struct routing *r)
{
    for (size_t i = 0; i < r->shares.count; i++)
        r->parts[health_of(r, &r->shares.items[i])] += r->shares.items[i].part;
}

/* Returns whether any rule has the destination `to`. *part is set to the sum of that destination's
 * shares of the requests, over all rules. */
static bool
find_part(const struct routing *r, const struct route_share *to, double *part)
{
    bool found = false;

    *part = 0;
    if (!analyze_spend(r->set, r->shares.count))
        return false;
    for (size_t i = 0; i < r->shares.count; i++) {
        if (shares_same_target(&r->shares.items[i], to)) {
            *part += r->shares.items[i].part;
            found = true;
        }
    }
    return found;
}

static void
read_former(struct routing *was, const struct policy_object *o, struct gs_arena *a)
{
    struct model_object stored;

    if (!model_find_object(was->set->m, o->kind, o->ns, o->name, &stored) || !stored.active)
        return;
    was->o = stored.active;
    shares_add(&was->shares, was->o, a);
    add_up(was);
}

static bool
had_host(const struct routing *was, struct gs_slice host)
{
    for (size_t i = analyze_next_of(was->set, host, 0); was->o && i < was->set->count;
         i = analyze_next_of(was->set, host, i + 1)) {
        const struct policy_object *o = was->set->items[i].o;

        if (o->kind == was->o->kind && gs_slice_eq(o->ns, was->o->ns) &&
            gs_slice_eq(o->name, was->o->name))
            return true;
    }
    return false;
}

/* Handles hosts that the change adds to the route. Until now, the requests for such a host went
 * directly to its service. This adds the first new host that has a healthy instance to `to`, as a
 * destination of all requests. Returns false if there is no such host. */
static bool
read_unrouted(struct routing *to, const struct routing *was, const struct analyze_object *route)
{
    const struct policy_object *o = route->o;
    size_t count = o->kind == POLICY_VIRTUAL_SERVICE ? o->vs.hosts.count : route->host_count;

    /* In a VirtualService, the items of route->hosts after the first `count` are destinations, so
     * they are skipped. */
    for (size_t i = 0; i < count; i++) {
        struct route_share share = { .host = route->hosts[i], .part = 1 };

        if (!had_host(was, share.host) && health_of(to, &share) == HEALTHY) {
            *GS_VEC_PUSH(&to->shares) = share;
            add_up(to);
            return true;
        }
    }
    return false;
}

/* Returns true if the change sends requests to the destination `to` that will find no healthy
 * instance there. That happens if `to` is unhealthy and gets more requests than before, or if `to`
 * was healthy until the change. The parts of the requests are summed over all rules. A newly listed
 * destination without any instance is tolerated, because it may be deployed later. */
static bool
is_harmful(const struct routing *was, const struct routing *is, const struct route_share *to)
{
    enum health health = health_of(is, to);
    double before, after;
    bool was_listed;

    if (to->part == 0 || health == HEALTHY || was->parts[HEALTHY] == 0)
        return false;
    was_listed = find_part(was, to, &before);
    (void)find_part(is, to, &after);
    if (after < before + ROUNDING && health_of(was, to) != HEALTHY)
        return false;
    return health == UNHEALTHY || (health == NO_INSTANCE && was_listed &&
                                   is->parts[HEALTHY] < was->parts[HEALTHY] - ROUNDING);
}

/* Returns true if a ServiceEntry of the set has the host. Such a host may only seem to have no
 * instance, because the entry's endpoints are not known until the entry is applied. */
static bool
has_entry(const struct analyze_set *s, struct gs_slice host)
{
    char text[HOST_TEXT];

    for (size_t i = 0; i < s->groups[ANALYZE_ENTRIES].count && analyze_spend(s, 1); i++) {
        const struct policy_object *o = s->items[s->groups[ANALYZE_ENTRIES].items[i]].o;

        for (size_t k = 0; k < o->entry.hosts.count; k++) {
            (void)analyze_spend(s, 10);
            if (host_includes(host_canonical(o->entry.hosts.items[k].text, o->ns, text), host))
                return true;
        }
    }
    return false;
}

static bool
is_down(const struct routing *r, const struct route_share *to)
{
    enum health health = health_of(r, to);

    return health == UNHEALTHY || (health == NO_INSTANCE && !has_entry(r->set, to->host));
}

size_t
shares_count_rules(const struct policy_object *o)
{
    size_t count = 0;

    if (o->kind != POLICY_VIRTUAL_SERVICE)
        return o->route.rules.count;
    while (vs_rule_at(&o->vs, count))
        count++;
    return count;
}

/* Does the rule respond itself, with a redirect or a direct response? */
static bool
responds_itself(const struct policy_object *o, size_t rule)
{
    if (o->kind == POLICY_VIRTUAL_SERVICE)
        return vs_rule_at(&o->vs, rule)->destinations.count == 0;
    return GS_ANY(i, o->route.rules.items[rule].filters.count,
                  o->route.rules.items[rule].filters.items[i].redirect.place.given);
}

/* For each rule, the part of its requests that got no healthy instance. */
static double *
failing_parts(const struct routing *was, size_t rule_count, struct gs_arena *a)
{
    double *parts = gs_arena_alloc(a, rule_count * sizeof(*parts));

    for (size_t i = 0; i < rule_count; i++)
        parts[i] = was->o && responds_itself(was->o, i) ? 0 : 1;
    GS_VEC_EACH(const struct route_share, s, &was->shares) {
        parts[s->rule] -= health_of(was, s) == HEALTHY ? s->part : 0;
    }
    return parts;
}

static bool
may_move(const struct analyze_set *s, struct moves *moves, size_t from, size_t to)
{
    bool result = analyze_spend(s, 0) && moves_between(moves, from, to);

    (void)analyze_spend(s, moves_take_steps(moves));
    return result;
}

/* Returns a destination that has no healthy instance and gets requests because of the change, or
 * NULL. A change is harmful if requests move from an old rule to a new rule in which a larger share
 * of the requests fails. Requests that matched no rule before may have used another route, so there
 * is no old rule to compare with. For those, is_harmful() compares the sums over all rules. */
static const struct route_share *
find_harmful(const struct routing *was, const struct routing *is, struct moves *moves,
             struct gs_arena *a)
{
    size_t rule_count = was->o ? shares_count_rules(was->o) : 1;
    const double *failed = failing_parts(was, rule_count, a);
    double failing = 0;

    for (size_t i = 0; i < is->shares.count; i++) {
        const struct route_share *to = &is->shares.items[i];

        if (is_harmful(was, is, to) &&
            (!moves || may_move(is->set, moves, MOVES_NO_RULE, to->rule)))
            return to;
        if (i > 0 && to[-1].rule != to->rule)
            failing = 0;
        if (to->part == 0 || !is_down(is, to))
            continue;
        failing += to->part;
        for (size_t from = 0; moves && from < rule_count; from++) {
            if (failing > failed[from] + ROUNDING && may_move(is->set, moves, from, to->rule))
                return to;
        }
    }
    return NULL;
}

void
shares_check_health(const struct model_change *c, const struct analyze_set *before,
                    const struct analyze_set *after, const struct analyze_object *route,
                    struct gs_problems *problems)
{
    struct routing was = { before, route->o->ns }, is = { after, route->o->ns, route->o };
    struct routing unrouted = was;
    const struct route_share *to = NULL;
    bool is_unsure = false;
    GS_ARENA_LOCAL(a, 1024);

    shares_add(&is.shares, route->o, &a);
    use_stand_ins(&is);
    add_up(&is);
    if (is.parts[UNHEALTHY] + is.parts[NO_INSTANCE] > 0) {
        read_former(&was, route->o, &a);
        if (was.o) {
            struct moves *moves = moves_new(was.o, is.o, &a);

            (void)analyze_spend(after, moves_take_steps(moves));
            to = find_harmful(&was, &is, moves, &a);
            is_unsure = to && moves_is_unsure(moves);
        }
        if (!to && read_unrouted(&unrouted, &was, route))
            to = find_harmful(&unrouted, &is, NULL, &a);
    }
    if (to) {
        enum gs_severity severity = c->force ? GS_SEV_WARNING : GS_SEV_ERROR;

        gs_problems_add(problems, severity, CODE_POLICY_NOBODY, route->o->file, to->name.place.line,
                        to->name.place.column, NULL,
                        "%s %s requests to %.*s, which has no healthy instance%s",
                        shares_rule_text(route->o, to->rule, &a), is_unsure ? "may move" : "moves",
                        GS_SLICE_FMT(to->name.text),
                        is_unsure ? "; the matches are too complex to decide" : "");
        if (!c->force)
            gs_problem_hint(problems, "start an instance, correct the weights, or use --force");
    }
    gs_free(was.shares.items);
    gs_free(unrouted.shares.items);
    gs_free(is.shares.items);
}

/* ---- versions that return with the deletion of a route ---- */

static const struct route_share *
find_idle(const struct routing *r, struct gs_slice host)
{
    for (size_t i = 0; i < r->shares.count && analyze_spend(r->set, 1); i++) {
        const struct route_share *to = &r->shares.items[i];

        if (to->part == 0 && gs_slice_eq(to->host, host) && health_of(r, to) <= UNHEALTHY)
            return to;
    }
    return NULL;
}

void
shares_warn_unrouted(const struct analyze_set *before, const struct analyze_set *after,
                     const struct analyze_object *route, struct gs_problems *problems)
{
    struct routing was = { before, route->o->ns, route->o };
    GS_ARENA_LOCAL(a, 1024);

    shares_add(&was.shares, route->o, &a);
    GS_EACH(const struct gs_slice, host, route->hosts, route->own_count) {
        const struct route_share *idle =
            analyze_has_route(after, was.ns, *host) ? NULL : find_idle(&was, *host);

        if (!idle)
            continue;
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_RETURNS,
                   "%.*s gets requests again, because this change deletes the route of %.*s",
                   GS_SLICE_FMT(idle->name.text), GS_SLICE_FMT(*host));
        gs_problem_hint(problems, "keep the route, or stop that version first");
    }
    gs_free(was.shares.items);
}
