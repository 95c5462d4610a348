/* analyze_guards.c - warns of a route that leads past a policy. Start reading at analyze_guards().
 *
 * The node of an instance applies the policy of that instance's own service, whichever host the
 * caller has named. So if a route sends the calls for `tools` to `tools-v2`, a policy whose
 * targetRefs name only `tools` does not apply to them. A *guard* is a policy with targetRefs that
 * refuses requests: an enforced ALLOW or DENY, or a required login. */
#include <gossamer/base/alloc.h>
#include <gossamer/limits/api.h>

#include "mesh/model/admin/shares.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"
#include "mesh/model/records/security.h"

#define HOST_STEPS 10 /* for analyze_spend(): the cost of making one host canonical */

enum guard { NO_GUARD, GUARD_ALLOW, GUARD_DENY, GUARD_LOGIN };

static enum guard
guard_of(const struct policy_object *o)
{
    if (o->kind == POLICY_REQUEST_AUTHENTICATION &&
        GS_ANY(i, o->authn.rules.count,
               gs_slice_among(o->authn.rules.items[i].presence.text, "REQUIRED")))
        return GUARD_LOGIN;
    if (o->kind != POLICY_AUTHORIZATION || security_is_dry_run(o) ||
        gs_slice_among(o->authz.action.text, "AUDIT"))
        return NO_GUARD;
    return gs_slice_among(o->authz.action.text, "DENY") ? GUARD_DENY : GUARD_ALLOW;
}

static bool
guards(const struct analyze_set *s, const struct policy_object *o, struct gs_slice host)
{
    size_t count = 0;
    const struct az_target *all = guard_of(o) ? security_targets(&o->authz, &count) : NULL;
    char text[HOST_TEXT];

    return analyze_spend(s, 1 + HOST_STEPS * count) &&
           GS_ANY(i, count, gs_slice_eq(host_canonical(all[i].name.text, o->ns, text), host));
}

static bool
has_same_rules(const struct analyze_set *s, const struct policy_object *a,
               const struct policy_object *b)
{
    const struct policy_object x = { .kind = a->kind, .authz.rules = a->authz.rules };
    const struct policy_object y = { .kind = b->kind, .authz.rules = b->authz.rules };
    GS_BUF_LOCAL(left, OBJECT_BYTES_MAX);
    GS_BUF_LOCAL(right, OBJECT_BYTES_MAX);

    return policy_encode(&x, &left) == GS_E_OK && policy_encode(&y, &right) == GS_E_OK &&
           analyze_spend(s, left.len + right.len) &&
           gs_slice_eq(gs_buf_slice(&left), gs_buf_slice(&right));
}

/* Does the backend have a guard that takes the place of this one? Its own ALLOW or login states who
 * may call it, but a DENY with other rules does not refuse the same requests. */
static bool
has_heir(const struct analyze_set *s, const struct policy_object *guard, struct gs_slice backend)
{
    enum guard kind = guard_of(guard);

    GS_VEC_EACH(const struct analyze_object, b, s) {
        if (guards(s, b->o, backend) && guard_of(b->o) == kind &&
            (kind != GUARD_DENY || has_same_rules(s, guard, b->o)))
            return true;
    }
    return false;
}

static bool
guards_route(const struct analyze_set *s, const struct policy_object *o,
             const struct analyze_object *route)
{
    return GS_ANY(i, route->own_count, guards(s, o, route->hosts[i]));
}

/* Returns the route's destinations at other hosts, one for each host. The caller frees them. */
static struct route_shares
find_backends(const struct analyze_set *s, const struct analyze_object *route, struct gs_arena *a)
{
    struct route_shares all = { 0 };
    size_t kept = 0;

    shares_add(&all, route->o, a);
    for (size_t i = 0; i < all.count && analyze_spend(s, HOST_STEPS + kept); i++) {
        struct gs_slice host = all.items[i].host;

        if (host.len > 0 && !(route->own_count == 1 && gs_slice_eq(host, route->hosts[0])) &&
            !GS_ANY(k, kept, gs_slice_eq(all.items[k].host, host)))
            all.items[kept++] = all.items[i];
    }
    all.count = kept;
    return all;
}

/* Reports the finding at the place of `reported`, which is the route or the guard. */
static void
check_backends(const struct analyze_set *s, struct reader *r, const struct policy_object *reported,
               const struct policy_object *guard, const struct policy_object *route,
               const struct route_shares *backends)
{
    GS_VEC_EACH(const struct route_share, to, backends) {
        if (guards(s, guard, to->host) || has_heir(s, guard, to->host) || !analyze_spend(s, 0))
            continue;
        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_PARTLY,
                       reported == route ? to->name.place : guard->place,
                       "%s %.*s/%.*s targets the host of %s %.*s/%.*s, but does not apply to the "
                       "calls that the route sends to %.*s",
                       policy_kind_name(guard->kind), GS_SLICE_FMT(guard->ns),
                       GS_SLICE_FMT(guard->name), policy_kind_name(route->kind),
                       GS_SLICE_FMT(route->ns), GS_SLICE_FMT(route->name), GS_SLICE_FMT(to->host));
        gs_problem_hint(r->problems,
                        "add that Service to the policy's targetRefs, or give it such a policy");
    }
}

static void
check_route(const struct analyze_set *s, struct reader *r, const struct analyze_object *route)
{
    GS_ARENA_LOCAL(a, 1024);
    struct route_shares backends = find_backends(s, route, &a);

    for (size_t i = 0; backends.count > 0 && i < s->count; i++) {
        if (guards_route(s, s->items[i].o, route))
            check_backends(s, r, route->o, s->items[i].o, route->o, &backends);
    }
    gs_free(backends.items);
}

/* A route whose own findings are reported gets the warning itself. */
static void
check_guard(const struct analyze_set *s, struct reader *r, const struct policy_object *guard)
{
    size_t count;
    const struct az_target *targets = security_targets(&guard->authz, &count);
    char text[HOST_TEXT];

    GS_EACH(const struct az_target, target, targets, count) {
        struct gs_slice host = host_canonical(target->name.text, guard->ns, text);

        for (size_t at = 0; (at = analyze_next_of(s, host, at)) < s->count; at++) {
            const struct analyze_object *route = &s->items[at];
            struct route_shares backends;
            GS_ARENA_LOCAL(a, 1024);

            if (route->report || !policy_kind_is_route(route->o->kind) ||
                !GS_ANY(i, route->own_count, gs_slice_eq(route->hosts[i], host)))
                continue;
            backends = find_backends(s, route, &a);
            check_backends(s, r, guard, guard, route->o, &backends);
            gs_free(backends.items);
        }
    }
}

void
analyze_guards(const struct analyze_set *s, struct reader *r, const struct analyze_object *a)
{
    if (policy_kind_is_route(a->o->kind))
        check_route(s, r, a);
    else if (guard_of(a->o))
        check_guard(s, r, a->o);
}
