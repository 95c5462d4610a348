/* analyze_routes.c - findings about HTTPRoutes, GRPCRoutes and RateLimits. */
#include "mesh/model/operator/analyze.h"

#include "mesh/model/records/codes.h"
#include "mesh/model/records/http_route.h"
#include "mesh/model/records/kinds.h"

/* Is it an object of this kind with rules for the canonical host? */
static bool
routes_host(const struct analyze_object *a, enum policy_kind kind, struct gs_slice host)
{
    if (a->o->kind != kind)
        return false;
    for (size_t i = 0; i < (policy_kind_has_parents(kind) ? a->host_count : a->o->vs.hosts.count);
         i++) {
        if (gs_slice_eq(a->hosts[i], host))
            return true;
    }
    return false;
}

static bool
is_child_of(const struct analyze_object *a, struct gs_slice host)
{
    return policy_kind_has_parents(a->o->kind) && routes_host(a, a->o->kind, host);
}

/* A GRPCRoute replaces HTTPRoutes only on its own port, so both kinds count. */
const struct policy_object *
analyze_next_http_route(const struct analyze_set *s, struct gs_slice host, size_t *at)
{
    struct gs_slice ns = gs_slice_from(host, (size_t)(gs_slice_rfind(host, '.') + 1));

    while ((*at = analyze_next_of(s, host, *at)) < s->count) {
        const struct analyze_object *a = &s->items[(*at)++];

        if (gs_slice_eq(a->o->ns, ns) && policy_kind_has_parents(a->o->kind) &&
            routes_host(a, a->o->kind, host))
            return a->o;
    }
    return NULL;
}

const struct policy_object *
analyze_find_http_route(const struct analyze_set *s, struct gs_slice host)
{
    return analyze_next_http_route(s, host, &(size_t){ 0 });
}

struct analyzing {
    const struct analyze_set *s;
    const struct analyze_object *a;
};

static void
check_port(const struct analyzing *z, struct reader *r, struct gs_slice host,
           const struct policy_port *port, const char *effect)
{
    struct service_range range;

    if (!z->s->m || port->n == 0)
        return;
    range = catalog_host(&z->s->m->catalog, host, z->a->o->ns);
    if (range.count > 0 && !catalog_port(range, port->n, 0))
        gs_problem_hint(r->problems,
                        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_PORT, port->place,
                                       "service %.*s has no port %u%s", GS_SLICE_FMT(host), port->n,
                                       effect),
                        "it has port %u", range.items[0]->port);
}

/* ---- HTTPRoute ---- */

static void
check_reference(const struct analyzing *z, struct reader *r, const struct hr_ref *to,
                const char *effect)
{
    char text[HOST_TEXT];
    struct gs_slice host = http_route_host(to, z->a->o->ns, text);

    if (host.len == 0) {
        (void)reader_problem(r, GS_SEV_WARNING, CODE_POLICY_HOST, to->kind.place,
                             "this is not a Service%s", effect);
        return;
    }
    analyze_host(z->s, r, z->a->o, &to->name, host, effect, true);
    check_port(z, r, host, &to->port, effect);
}

/* Does the route have this parent, or one that shares a port with it? */
static bool
shares_parent(const struct policy_object *o, struct gs_slice host, uint16_t port)
{
    char text[HOST_TEXT];

    for (size_t i = 0; i < o->route.parents.count; i++) {
        const struct hr_parent *p = &o->route.parents.items[i];

        if (http_route_is_service(p) && gs_slice_eq(http_route_host(&p->to, o->ns, text), host) &&
            (port == 0 || p->to.port.n == 0 || port == p->to.port.n))
            return true;
    }
    return false;
}

/* A VirtualService that is analyzed, too, has its own warning. */
static void
check_parent(const struct analyzing *z, struct reader *r, const struct hr_parent *p)
{
    char text[HOST_TEXT];
    struct gs_slice host = http_route_host(&p->to, z->a->o->ns, text);

    check_reference(z, r, &p->to, ": the rules have no effect");
    ANALYZE_EACH_OF(at, z->s, host) {
        const struct analyze_object *b = &z->s->items[at];
        bool is_grpc = z->a->o->kind == POLICY_GRPC_ROUTE;

        if (b->o->kind == (is_grpc ? POLICY_HTTP_ROUTE : POLICY_GRPC_ROUTE) &&
            !(is_grpc && b->report) && gs_slice_eq(b->o->ns, z->a->o->ns) &&
            shares_parent(b->o, host, p->to.port.n))
            gs_problem_hint(r->problems,
                            reader_problem(r, GS_SEV_WARNING, CODE_POLICY_TAKEN, p->place,
                                           is_grpc ? "this route replaces HTTPRoute %.*s/%.*s"
                                                   : "GRPCRoute %.*s/%.*s replaces this route",
                                           GS_SLICE_FMT(b->o->ns), GS_SLICE_FMT(b->o->name)),
                            "a port has routes of one kind: name different ports in parentRefs");
        if (!b->report && routes_host(b, POLICY_VIRTUAL_SERVICE, host) && b->o->vs.rules.count > 0)
            (void)reader_problem(r, GS_SEV_WARNING, CODE_POLICY_TAKEN, p->place,
                                 "this route takes precedence over VirtualService %.*s/%.*s",
                                 GS_SLICE_FMT(b->o->ns), GS_SLICE_FMT(b->o->name));
    }
}

static bool
can_respond(const struct hr_rule *rule)
{
    bool can = rule->backends.place.reported || rule->filters.place.reported;

    for (size_t i = 0; i < rule->backends.count; i++)
        can = can || !rule->backends.items[i].weight.place.given ||
              rule->backends.items[i].weight.n > 0;
    for (size_t i = 0; i < rule->filters.count; i++)
        can = can || rule->filters.items[i].redirect.place.given;
    return can;
}

static void
check_part(struct reader *r, enum field_type type, const void *message, void *arg)
{
    const struct hr_ref *to = http_route_backend(type, message);
    const struct policy_place *at = message;

    if (to)
        check_reference(arg, r, to,
                        type == TYPE_hr_ref       ? ": nothing is mirrored"
                        : type == TYPE_gr_backend ? ": calls for it get UNAVAILABLE"
                                                  : ": requests for it get 500");
    else if (type == TYPE_hr_parent && http_route_is_service(message))
        check_parent(arg, r, message);
    else if (field_base(type) == TYPE_hr_rule && !can_respond(message))
        (void)reader_warning(r, NULL, CODE_POLICY_WEIGHT, *at,
                             type == TYPE_gr_rule
                                 ? "no backend has a weight above 0: calls get UNAVAILABLE"
                                 : "no backend has a weight above 0: requests get 500");
}

void
analyze_http_route(const struct analyze_set *s, struct reader *r, const struct analyze_object *a)
{
    const struct http_route *route = &a->o->route;

    if (!http_route_is_for_mesh(route))
        return;
    field_visit(r, kind_get(a->o->kind)->spec, route, check_part, &(struct analyzing){ s, a });
    if (route->rules.count == 0 && !route->rules.place.reported)
        (void)reader_warning(r, "rules", CODE_POLICY_WEIGHT, route->place,
                             a->o->kind == POLICY_GRPC_ROUTE
                                 ? "without rules, calls get UNAVAILABLE"
                                 : "without rules, requests get 500");
}

/* ---- RateLimit ---- */

static bool
has_rule(const struct analyze_set *s, struct gs_slice host, struct gs_slice name)
{
    bool has = false;

    ANALYZE_EACH_OF(at, s, host) {
        const struct analyze_object *b = &s->items[at];

        for (size_t i = 0; routes_host(b, POLICY_VIRTUAL_SERVICE, host) && i < b->o->vs.rules.count;
             i++)
            has = has || gs_slice_eq(b->o->vs.rules.items[i].name.text, name);
        for (size_t i = 0; is_child_of(b, host) && i < b->o->route.rules.count; i++)
            has = has || gs_slice_eq(b->o->route.rules.items[i].name.text, name);
    }
    return has;
}

static void
check_limit(struct reader *r, enum field_type type, const void *message, void *arg)
{
    const struct rl_limit *l = message;
    const struct analyzing *z = arg;

    if (type == TYPE_rl_limit && l->route.place.given &&
        !has_rule(z->s, z->a->hosts[0], l->route.text))
        gs_problem_hint(r->problems,
                        reader_warning(r, "route", CODE_POLICY_UNREACHED, l->route.place,
                                       "no rule for this host has this name: nothing is limited"),
                        "write the `name` of a rule of a VirtualService, HTTPRoute or GRPCRoute, "
                        "or use `match`");
}

void
analyze_rate_limits(const struct analyze_set *s, struct reader *r, const struct analyze_object *a)
{
    struct analyzing z = { s, a };
    bool routed = false;

    ANALYZE_EACH_OF(i, s, a->hosts[0])
        routed = routed || routes_host(&s->items[i], POLICY_VIRTUAL_SERVICE, a->hosts[0]);
    if (!routed)
        analyze_host(s, r, a->o, &a->o->rate.host, a->hosts[0], ": nothing is limited", true);
    check_port(&z, r, a->hosts[0], &a->o->rate.port, ": nothing is limited");
    field_visit(r, TYPE_rate_limits, &a->o->rate, check_limit, &z);
}
