/* analyze_routes.c - warns about likely mistakes in HTTPRoutes, GRPCRoutes, RateLimits and Pricing
 * objects, such as an unknown backend, a match that another one hides, or a price that never
 * applies. */
#include "mesh/model/admin/analyze.h"

#include <gossamer/base/pulse.h>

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

/* Returns both HTTPRoutes and GRPCRoutes. A GRPCRoute replaces the HTTPRoutes of a service only on
 * its own port, so they can still apply on other ports. */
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

bool
analyze_has_route(const struct analyze_set *s, struct gs_slice ns, struct gs_slice host)
{
    ANALYZE_EACH_OF(i, s, host) {
        const struct analyze_object *a = &s->items[i];

        if (policy_kind_is_route(a->o->kind) && gs_slice_eq(a->o->ns, ns) &&
            routes_host(a, a->o->kind, host))
            return true;
    }
    return false;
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
    if (range.count > 0 && !catalog_port(range, port->n, 0)) {
        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_PORT, port->place,
                       "service %.*s has no port %u%s", GS_SLICE_FMT(host), port->n, effect);
        gs_problem_hint(r->problems, "it has port %u", range.items[0]->port);
    }
}

/* ---- HTTPRoute ---- */

static void
check_reference(const struct analyzing *z, struct reader *r, const struct hr_ref *to,
                const char *effect)
{
    char text[HOST_TEXT];
    struct gs_slice host = http_route_host(to, z->a->o->ns, text);

    if (host.len == 0) {
        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_HOST, to->kind.place,
                       "this is not a Service%s", effect);
        return;
    }
    analyze_host(z->s, r, z->a->o, &to->name, host, effect, true);
    check_port(z, r, host, &to->port, effect);
}

/* Returns true if the route has a parent with this host and port. A parent without a port matches
 * every port. If `port` is 0, a parent with any port matches, unless `wholly` is set: then only a
 * parent without a port does. */
static bool
shares_parent(const struct policy_object *o, struct gs_slice host, uint16_t port, bool wholly)
{
    char text[HOST_TEXT];

    GS_VEC_EACH(const struct hr_parent, p, &o->route.parents) {
        bool shares_port = (port == 0 && !wholly) || p->to.port.n == 0 || port == p->to.port.n;

        if (http_route_is_service(p) && gs_slice_eq(http_route_host(&p->to, o->ns, text), host) &&
            shares_port)
            return true;
    }
    return false;
}

/* Checks one parent of a route, and warns about other routes for the same service. It does not warn
 * about a VirtualService whose own findings are reported in this run, because the same conflict is
 * reported there. */
static void
check_parent(const struct analyzing *z, struct reader *r, const struct hr_parent *p)
{
    char text[HOST_TEXT];
    struct gs_slice host = http_route_host(&p->to, z->a->o->ns, text);

    check_reference(z, r, &p->to, ": the rules have no effect");
    ANALYZE_EACH_OF(at, z->s, host) {
        const struct analyze_object *b = &z->s->items[at];
        bool is_grpc = z->a->o->kind == POLICY_GRPC_ROUTE;
        bool is_other_kind = b->o->kind == (is_grpc ? POLICY_HTTP_ROUTE : POLICY_GRPC_ROUTE);
        bool has_own_warning = is_grpc && b->report;

        if (is_other_kind && !has_own_warning && gs_slice_eq(b->o->ns, z->a->o->ns) &&
            shares_parent(b->o, host, p->to.port.n, false)) {
            reader_problem(r, GS_SEV_WARNING, CODE_POLICY_TAKEN, p->place,
                           is_grpc ? "this route replaces HTTPRoute %.*s/%.*s"
                                   : "GRPCRoute %.*s/%.*s replaces this route",
                           GS_SLICE_FMT(b->o->ns), GS_SLICE_FMT(b->o->name));
            gs_problem_hint(r->problems,
                            "a port has routes of one kind: name different ports in parentRefs");
        }
        if (!b->report && routes_host(b, POLICY_VIRTUAL_SERVICE, host) && b->o->vs.rules.count > 0)
            reader_problem(r, GS_SEV_WARNING, CODE_POLICY_TAKEN, p->place,
                           "this route takes precedence over VirtualService %.*s/%.*s",
                           GS_SLICE_FMT(b->o->ns), GS_SLICE_FMT(b->o->name));
    }
}

#define BACKEND_HINT                                                                               \
    "name the service in a rule's backendRefs; if they are meant to fail, use --force"

static bool
can_respond(const struct hr_rule *rule)
{
    if (rule->backends.place.reported || rule->filters.place.reported)
        return true;
    GS_VEC_EACH(const struct hr_backend, b, &rule->backends) {
        if (!b->weight.place.given || b->weight.n > 0)
            return true;
    }
    return GS_ANY(i, rule->filters.count, rule->filters.items[i].redirect.place.given);
}

/* ---- matches that get no requests ----
 *
 * The most specific match wins, so only an equal one hides another: that of an older route, or an
 * earlier one of the same route. */

static bool
is_same_text(const struct policy_text *a, const struct policy_text *b, struct gs_slice otherwise)
{
    return gs_slice_eq(a->place.given ? a->text : otherwise, b->place.given ? b->text : otherwise);
}

static struct gs_slice
path_of(const struct hr_path *p)
{
    struct gs_slice value = p->value.place.given ? p->value.text : GS_SLICE("/");

    if (!p->type.place.given || gs_slice_eq(p->type.text, GS_SLICE("PathPrefix")))
        value.len -= gs_slice_ends(value, GS_SLICE("/"));
    return value;
}

/* Does the list `b` contain every condition of the list `a`? Both lists have `count` items. */
static bool
has_conditions(const struct hr_condition *a, const struct hr_condition *b, size_t count,
               bool (*is_same_name)(struct gs_slice, struct gs_slice))
{
    bool found = true;

    for (size_t i = 0; found && i < count; i++) {
        found = false;
        for (size_t k = 0; !found && k < count; k++)
            found = is_same_name(a[i].name.text, b[k].name.text) &&
                    is_same_text(&a[i].type, &b[k].type, GS_SLICE("Exact")) &&
                    gs_slice_eq(a[i].value.text, b[k].value.text);
    }
    return found;
}

static bool
is_same_match(const struct hr_match *a, const struct hr_match *b)
{
    return gs_slice_eq(path_of(&a->path), path_of(&b->path)) &&
           is_same_text(&a->path.type, &b->path.type, GS_SLICE("PathPrefix")) &&
           gs_slice_eq(a->method.text, b->method.text) &&
           is_same_text(&a->grpc.type, &b->grpc.type, GS_SLICE("Exact")) &&
           gs_slice_eq(a->grpc.service.text, b->grpc.service.text) &&
           gs_slice_eq(a->grpc.method.text, b->grpc.method.text) &&
           a->headers.count == b->headers.count && a->query.count == b->query.count &&
           has_conditions(a->headers.items, b->headers.items, a->headers.count,
                          gs_slice_eq_nocase) &&
           has_conditions(a->query.items, b->query.items, a->query.count, gs_slice_eq);
}

static const struct hr_match every_request;

/* Returns the first rule before the index `end` that has this match, or SIZE_MAX. */
static size_t
rule_with(const struct http_route *route, size_t end, const struct hr_match *m)
{
    for (size_t i = 0; i < end; i++) {
        const struct hr_rule *rule = &route->rules.items[i];

        for (size_t k = 0; k == 0 || k < rule->matches.count; k++) {
            if (is_same_match(rule->matches.count > 0 ? &rule->matches.items[k] : &every_request,
                              m))
                return i;
        }
    }
    return SIZE_MAX;
}

/* Does the route `b` take precedence over the route `a` on every service that `a` applies to? If
 * both routes are new, their order is not known yet, and the result is false. */
static bool
precedes(const struct analyze_object *b, const struct analyze_object *a)
{
    char text[HOST_TEXT];

    if (b->born_hlc >= a->born_hlc || b->o->kind != a->o->kind || !gs_slice_eq(b->o->ns, a->o->ns))
        return false;
    GS_VEC_EACH(const struct hr_parent, p, &a->o->route.parents) {
        if (http_route_is_service(p) &&
            !shares_parent(b->o, http_route_host(&p->to, a->o->ns, text), p->to.port.n, true))
            return false;
    }
    return true;
}

static void
check_hidden(const struct analyzing *z, struct reader *r, const struct hr_rule *rule,
             const struct hr_match *m)
{
    const struct policy_object *by = z->a->o;
    size_t at = rule_with(&by->route, (size_t)(rule - by->route.rules.items), m);

    ANALYZE_EACH_OF(i, z->s, z->a->hosts[0]) {
        if (at == SIZE_MAX && precedes(&z->s->items[i], z->a)) {
            by = z->s->items[i].o;
            at = rule_with(&by->route, by->route.rules.count, m);
        }
    }
    if (at != SIZE_MAX) {
        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_UNREACHED,
                       rule->matches.count > 1 ? m->place : rule->place,
                       "%s is never used: rules[%zu] of %.*s/%.*s matches the same requests first",
                       rule->matches.count > 1 ? "a match" : "this rule", at, GS_SLICE_FMT(by->ns),
                       GS_SLICE_FMT(by->name));
        gs_problem_hint(r->problems, "to divide the requests, put all backends into one rule");
    }
}

/* ---- features that work against each other ---- */

static bool
allows_origin(const struct hr_header *headers, size_t count)
{
    GS_EACH(const struct hr_header, h, headers, count) {
        if (gs_slice_eq_nocase(h->name.text, GS_SLICE("access-control-allow-origin")))
            return true;
    }
    return false;
}

static void
check_cors(struct reader *r, const struct hr_rule *rule)
{
    bool has_cors = false, has_header = false;

    for (size_t i = 0; i < rule->filters.count; i++) {
        const struct hr_edits *e = &rule->filters.items[i].response;

        has_cors = has_cors || rule->filters.items[i].cors.place.given;
        has_header = has_header || allows_origin(e->set.items, e->set.count) ||
                     allows_origin(e->add.items, e->add.count);
    }
    if (has_cors && has_header)
        reader_warning(r, "filters", CODE_POLICY_PARTLY, rule->place,
                       "the header Access-Control-Allow-Origin also allows origins that the "
                       "CORS filter does not list");
}

static void
check_rule(const struct analyzing *z, struct reader *r, const struct hr_rule *rule)
{
    char text[HOST_TEXT];

    gs_pulse_beat();
    for (size_t i = 0; z->a->host_count > 0 && (i == 0 || i < rule->matches.count); i++)
        check_hidden(z, r, rule,
                     rule->matches.count > 0 ? &rule->matches.items[i] : &every_request);
    check_cors(r, rule);
    analyze_backoff(r, "retry.backoff", rule->retry.backoff.place,
                    http_route_ms(&rule->retry.backoff), http_route_ms(&rule->timeouts.request));
    if (rule->backends.count > 1)
        analyze_split_by_source(z->s, r, "backendRefs", rule->place,
                                http_route_host(&rule->backends.items[0].to, z->a->o->ns, text));
}

static const char *
effect_of_bad_reference(enum field_type type)
{
    if (type == TYPE_hr_ref)
        return ": nothing is mirrored";
    return type == TYPE_gr_backend ? ": calls for it get UNAVAILABLE" : ": requests for it get 500";
}

/* Linkerd sends the requests of a rule without backends to the parent, but the Gateway API does
 * not. */
static void
report_unanswered(struct reader *r, const struct hr_rule *rule, bool is_grpc)
{
    const char *effect = is_grpc ? "calls get UNAVAILABLE" : "requests get 500";

    if (rule->backends.count > 0) {
        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_WEIGHT, rule->place,
                       "no backend has a weight above 0: %s", effect);
        return;
    }
    reader_problem(r, GS_SEV_WARNING, CODE_POLICY_NO_BACKEND, rule->place,
                   "the rule has no backendRefs: %s", effect);
    gs_problem_hint(r->problems, BACKEND_HINT);
}

static void
check_part(struct reader *r, enum field_type type, const void *message, void *arg)
{
    const struct hr_ref *to = http_route_backend(type, message);
    const struct hr_edits *edits = type == TYPE_hr_edits ? message : NULL;

    GS_ASSERT(message);
    for (size_t i = 0; edits && i < edits->set.count; i++)
        analyze_removal(r, edits->remove.items, edits->remove.count, edits->set.items[i].name.text);
    if (field_base(type) == TYPE_hr_rule)
        check_rule(arg, r, message);
    if (to)
        check_reference(arg, r, to, effect_of_bad_reference(type));
    else if (type == TYPE_hr_parent && http_route_is_service(message))
        check_parent(arg, r, message);
    else if (field_base(type) == TYPE_hr_rule && !can_respond(message))
        report_unanswered(r, message, type == TYPE_gr_rule);
}

void
analyze_http_route(const struct analyze_set *s, struct reader *r, const struct analyze_object *a)
{
    const struct http_route *route = &a->o->route;
    struct analyzing z = { s, a };

    if (!http_route_is_for_mesh(route))
        return;
    field_visit(r, kind_get(a->o->kind)->spec, route, check_part, &z);
    if (route->rules.count == 0 && !route->rules.place.reported) {
        reader_warning(r, "rules", CODE_POLICY_NO_BACKEND, route->place,
                       a->o->kind == POLICY_GRPC_ROUTE ? "without rules, calls get UNAVAILABLE"
                                                       : "without rules, requests get 500");
        gs_problem_hint(r->problems, BACKEND_HINT);
    }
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

static bool
has_port_without_http(const struct analyzing *z)
{
    uint16_t port = z->a->o->rate.port.n;
    struct service_range range = { .count = 0 };

    if (z->s->m)
        range = catalog_host(&z->s->m->catalog, z->a->hosts[0], z->a->o->ns);
    GS_VEC_EACH_POINTER(const struct catalog_service, s, &range) {
        if ((port == 0 || s->port == port) && !offers_carry_http(s))
            return true;
    }
    return false;
}

static bool
has_prices(const struct analyze_set *s)
{
    for (const struct analyze_object *a = s->items; a < s->items + s->count; a++) {
        if (a->o->kind == POLICY_PRICING && !policy_is_of_tenant(a->o, s->m->o.root_ns))
            return true;
    }
    return false;
}

static void
check_limit(struct reader *r, enum field_type type, const void *message, void *arg)
{
    const struct rl_limit *l = message;
    const struct analyzing *z = arg;

    if (type != TYPE_rl_limit)
        return;
    if (l->cost.place.given && z->s->m && !has_prices(z->s)) {
        reader_warning(r, "cost", CODE_POLICY_PARTLY, l->cost.place,
                       "there are no prices, so all calls under this budget are "
                       "refused");
        gs_problem_hint(r->problems, "apply a Pricing object; docs/agents/cost.md shows how");
    }
    if ((l->tokens.place.given || l->cost.place.given) && has_port_without_http(z)) {
        reader_warning(r, l->cost.place.given ? "cost" : "tokens", CODE_POLICY_NO_EFFECT,
                       l->cost.place.given ? l->cost.place : l->tokens.place,
                       "no tokens are counted on a port that carries TCP or TLS");
        gs_problem_hint(r->problems,
                        "let callers use http://, and the node TLS: see `external` in gossamer "
                        "config --help");
    }
    if (l->route.place.given && !has_rule(z->s, z->a->hosts[0], l->route.text)) {
        reader_warning(r, "route", CODE_POLICY_UNREACHED, l->route.place,
                       "no rule for this host has this name: nothing is limited");
        gs_problem_hint(r->problems,
                        "write the `name` of a rule of a VirtualService, HTTPRoute or GRPCRoute, "
                        "or use `match`");
    }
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

/* ---- Pricing ---- */

/* Looks at the items of the price list that come before m. Returns a name in one of them that
 * matches every model that `name` matches, or NULL. */
static const char *
find_wider_name(const struct pricing *l, const struct pricing_model *m, struct gs_slice name)
{
    for (const struct pricing_model *first = l->models.items; first < m; first++) {
        for (size_t i = 0; i < first->names.count; i++) {
            if (gs_slice_matches(name, first->names.items[i].text) &&
                gs_slice_eq(first->target.text, m->target.text))
                return first->names.items[i].text.ptr;
        }
    }
    return NULL;
}

/* Warns about a name that an earlier wildcard hides. For example, with "gpt-5*" before "gpt-5-pro",
 * calls to the latter would be charged the much lower price of the former. */
void
analyze_pricing(struct reader *r, const struct analyze_object *a)
{
    const struct pricing *l = &a->o->prices;

    for (const struct pricing_model *m = l->models.items; m < l->models.items + l->models.count;
         m++) {
        GS_VEC_EACH(const struct policy_text, name, &m->names) {
            const char *wider = find_wider_name(l, m, name->text);

            if (wider) {
                reader_problem(r, GS_SEV_WARNING, CODE_POLICY_UNREACHED, name->place,
                               "%s gets the earlier price of %s", name->text.ptr, wider);
                gs_problem_hint(r->problems, "the first match applies, so move this item up");
            }
        }
    }
}
