/* http_routes.c - compiles HTTPRoutes and GRPCRoutes into the rules of a snapshot. The routes of
 * one namespace for a service are merged. Each match becomes a rule of its own, and the most
 * specific ones come first. So the proxy can take the first match, as for a VirtualService. */
#include "mesh/model/compile/build.h"

#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/buf.h>

#include "mesh/model/records/http_route.h"
#include "mesh/model/records/retry_on.h"

static bool
is_attached(const struct object *o, const struct catalog_service *s)
{
    const struct http_route *route = &o->active->object->route;

    for (size_t i = 0; i < route->parents.count; i++) {
        const struct hr_ref *to = &route->parents.items[i].to;
        bool covers_port = to->port.n == 0 || to->port.n == s->port;

        if (http_route_is_service(&route->parents.items[i]) &&
            gs_slice_eq(to->name.text, s->name) &&
            gs_slice_eq(to->ns.text.len > 0 ? to->ns.text : o->ns, s->ns) && covers_port)
            return true;
    }
    return false;
}

/* Is o an HTTPRoute that a GRPCRoute of its namespace replaces (GEP-1294, "Route types")? The
 * GRPCRoutes come first in `routes`. */
static bool
is_replaced(const struct object_list *routes, const struct object *o)
{
    for (size_t i = 0; o->kind == POLICY_HTTP_ROUTE && routes->items[i]->kind != o->kind; i++) {
        if (gs_slice_eq(routes->items[i]->ns, o->ns))
            return true;
    }
    return false;
}

void
http_routes_find(const struct model *m, const struct catalog_service *s, struct object_list *out)
{
    resolve_objects(m, &m->objects.grpc_routes, s, GS_SLICE_NONE, out);
    resolve_objects(m, &m->objects.http_routes, s, GS_SLICE_NONE, out);
    for (size_t i = 0; i < out->count;) {
        if (!is_attached(out->items[i], s) || is_replaced(out, out->items[i]))
            GS_VEC_REMOVE(out, i);
        else
            i++;
    }
}

struct resolved
http_routes_resolve(const struct http_building *b, const struct hr_ref *to)
{
    char text[HOST_TEXT];

    return resolve_destination(b->m, &(struct vs_destination){ .to.port.number = to->port },
                               http_route_host(to, b->ns, text), b->ns, b->port);
}

/* ---- matches ---- */

static struct text_match
build_value(struct gs_arena *a, struct gs_slice type, struct gs_slice value)
{
    struct vs_text_match m = { 0 };

    *(gs_slice_eq(type, GS_SLICE("RegularExpression")) ? &m.regex : &m.exact) =
        (struct policy_text){ value, { .given = true } };
    return build_text_match(a, &m);
}

static struct text_match
build_path(struct gs_arena *a, const struct hr_path *from)
{
    struct gs_slice value = from->value.place.given ? from->value.text : GS_SLICE("/");

    if (from->type.place.given && !gs_slice_eq(from->type.text, GS_SLICE("PathPrefix")))
        return build_value(a, from->type.text, value);
    value.len -= gs_slice_ends(value, GS_SLICE("/"));
    return (struct text_match){ .kind = MATCH_SEGMENTS, .text = gs_arena_copy(a, value) };
}

/* Appends the conditions of a GRPCRoute's method. Returns the new count. */
static uint32_t
build_method(struct gs_arena *a, const struct gr_method *from, struct field_match *fields,
             uint32_t count)
{
    struct gs_slice service = from->service.text;

    if (gs_slice_starts(service, GS_SLICE(".")) &&
        !gs_slice_eq(from->type.text, GS_SLICE("RegularExpression")))
        service = gs_slice_from(service, 1); /* protobuf writes a full name with a leading dot */
    if (service.len > 0)
        fields[count++] = (struct field_match){ GS_SLICE(":grpc-service"),
                                                build_value(a, from->type.text, service) };
    if (from->method.text.len > 0)
        fields[count++] =
            (struct field_match){ GS_SLICE(":grpc-method"),
                                  build_value(a, from->type.text, from->method.text) };
    return count;
}

static const struct route_match *
build_conditions(struct gs_arena *a, const struct hr_match *from)
{
    struct field_match *fields =
        gs_arena_zalloc(a, (from->headers.count + from->query.count + 2) * sizeof(*fields));
    struct route_match *out = gs_arena_zalloc(a, sizeof(*out));
    uint32_t count = build_method(a, &from->grpc, fields, 0);

    GS_VEC_EACH(const struct hr_condition, c, &from->headers) {
        uint32_t first = 0;

        fields[count].name = build_lower(a, c->name.text);
        while (!gs_slice_eq(fields[first].name, fields[count].name))
            first++;
        if (first == count) /* of names that differ only in case, the first one counts */
            fields[count++].value = build_value(a, c->type.text, c->value.text);
    }
    GS_VEC_EACH(const struct hr_condition, c, &from->query) {
        fields[count].name = GS_ARENA_SLICE(a, "?%.*s", GS_SLICE_FMT(c->name.text));
        fields[count++].value = build_value(a, c->type.text, c->value.text);
    }
    if (from->method.place.given) {
        fields[count].name = GS_SLICE(":method");
        fields[count++].value = build_value(a, GS_SLICE("Exact"), from->method.text);
    }
    out->uri = build_path(a, &from->path);
    out->fields = fields;
    out->field_count = count;
    return out;
}

/* ---- rules ---- */

/* Compiles the `retry` of a rule. As the Gateway API specifies (GEP-1731), connection errors and
 * timeouts of an attempt are retried besides the listed status codes, and `backoff` is the minimum
 * pause between attempts. */
static const struct retry_policy *
build_retry(struct gs_arena *a, const struct hr_rule *rule)
{
    const struct hr_retry *from = &rule->retry;
    struct retry_policy *out = gs_arena_zalloc(a, sizeof(*out));
    GS_BUF_LOCAL(text, OBJECT_BYTES_MAX);

    (void)gs_buf_put_str(&text, "reset");
    out->on.failures = RETRY_ON_CONNECT | RETRY_ON_REFUSED | RETRY_ON_RESET;
    for (size_t i = 0; i < from->codes.count; i++) {
        uint32_t code = from->codes.items[i].n;

        GS_ASSERT(code / 64 < GS_COUNT(out->on.statuses)); /* it was validated */
        out->on.statuses[code / 64] |= UINT64_C(1) << code % 64;
        (void)gs_buf_printf(&text, ",%u", code);
    }
    out->on_text = gs_arena_copy(a, gs_buf_slice(&text));
    out->count = from->count.place.given ? from->count.n : 1; /* as the CRD has it */
    out->attempt_ms = http_route_ms(&rule->timeouts.backend);
    out->waits_backoff = from->backoff.place.given;
    out->backoff_ms = out->waits_backoff ? http_route_ms(&from->backoff) : RETRY_BACKOFF_MS;
    return out;
}

static struct route_rule
build_rule(const struct http_building *b, const struct hr_rule *from)
{
    struct route_backend *backends =
        gs_arena_zalloc(b->arena, (from->backends.count + 1) * sizeof(*backends));
    struct route_rule out = { .name = gs_arena_copy(b->arena, from->name.text),
                              .backends = backends,
                              .timeout_ms = http_route_ms(&from->timeouts.backend),
                              .actions =
                                  http_filters_build(b, from->filters.items, from->filters.count) };

    if (from->retry.place.given)
        out.retries = build_retry(b->arena, from);
    /* Without retries there is only one attempt, so timeouts.backendRequest, which is never longer
     * than timeouts.request, limits the whole request. Use timeouts.request only if there are
     * retries, or if backendRequest sets no limit. */
    if (out.timeout_ms == 0 || out.retries)
        out.timeout_ms = http_route_ms(&from->timeouts.request);
    for (size_t i = 0; i < from->backends.count; i++) {
        const struct hr_backend *to = &from->backends.items[i];
        const struct route_actions *filters =
            http_filters_build(b, to->filters.items, to->filters.count);
        struct resolved r = http_routes_resolve(b, &to->to);

        backends[i] = (struct route_backend){ .service = r.service ? r.service->id : NO_ID,
                                              .subset = r.subset,
                                              .weight = http_route_weight(to),
                                              .host = gs_arena_copy(b->arena, to->to.name.text),
                                              .subset_name = GS_SLICE("") };
        if (filters)
            memcpy(backends[i].edits, filters->edits, sizeof(filters->edits));
        out.weight_total += backends[i].weight;
    }
    out.backend_count = out.weight_total > 0 ? (uint32_t)from->backends.count : 0;
    return out;
}

struct ranked {
    struct route_rule rule;
    /* The criteria of precedence. The first that differs decides, and the higher value comes
     * first. */
    size_t ranks[8];
    size_t index; /* of the rule in its route; only for http_routes_order() */
};

struct ranking { /* a vector, for the macros of vec.h */
    struct ranked *items;
    size_t count, cap;
};

static int
compare_ranks(const void *a, const void *b)
{
    const struct ranked *x = a, *y = b;

    for (size_t i = 0; i < GS_COUNT(x->ranks); i++) {
        if (x->ranks[i] != y->ranks[i])
            return x->ranks[i] > y->ranks[i] ? -1 : 1;
    }
    return 0;
}

/* Adds one match as a rule of its own, with its precedence. The specification leaves the rank of a
 * regex path open. We rank it between exact paths and prefixes, because otherwise a rule for the
 * prefix "/" would hide it. The matches of a GRPCRoute all have the same path, so their service and
 * method decide. */
static void
add_match(struct gs_arena *a, struct route_rule rule, const struct hr_match *from,
          struct ranking *out)
{
    size_t age = SIZE_MAX - out->count;
    const struct text_match *path;

    rule.matches = build_conditions(a, from);
    rule.match_count = 1;
    path = &rule.matches->uri;
    *GS_VEC_PUSH(out) =
        (struct ranked){ rule,
                         { path->kind == MATCH_EXACT ? 2 : path->kind == MATCH_REGEX,
                           path->text.len, from->grpc.service.text.len, from->grpc.method.text.len,
                           from->method.place.given, from->headers.count, from->query.count,
                           age } };
}

static const struct hr_match empty_match;

/* Adds all matches of a route. A route without rules counts as having one empty rule, and a rule
 * without matches as having one empty match. */
static void
add_route(const struct http_building *b, const struct object *o, struct ranking *out)
{
    static const struct hr_rule empty_rule;
    const struct http_route *route = &o->active->object->route;

    GS_WORK_ON(object_subject(o));
    for (size_t i = 0; i == 0 || i < route->rules.count; i++) {
        const struct hr_rule *from = route->rules.count > 0 ? &route->rules.items[i] : &empty_rule;
        struct route_rule rule = build_rule(b, from);

        rule.origin = GS_ARENA_SLICE(b->arena, "%.*s/%.*s rules[%zu]", GS_SLICE_FMT(o->ns),
                                     GS_SLICE_FMT(o->name), i);
        for (size_t k = 0; k == 0 || k < from->matches.count; k++)
            add_match(b->arena, rule,
                      from->matches.count > 0 ? &from->matches.items[k] : &empty_match, out);
    }
}

struct ordered_match *
http_routes_order(const struct http_route *route, struct gs_arena *a, size_t *count)
{
    struct ranking all = { 0 };
    struct ordered_match *out;

    for (size_t i = 0; i < route->rules.count; i++) {
        const struct hr_rule *from = &route->rules.items[i];

        for (size_t k = 0; k == 0 || k < from->matches.count; k++) {
            add_match(a, (struct route_rule){ 0 },
                      from->matches.count > 0 ? &from->matches.items[k] : &empty_match, &all);
            all.items[all.count - 1].index = i;
        }
    }
    GS_VEC_SORT(&all, compare_ranks);
    out = gs_arena_alloc(a, all.count * sizeof(*out));
    for (size_t i = 0; i < all.count; i++)
        out[i] = (struct ordered_match){ all.items[i].rule.matches, all.items[i].index };
    gs_free(all.items);
    *count = all.count;
    return out;
}

/* Merges the routes that are in the namespace of `first` into one table. */
static struct route_table
build_table(const struct model *m, const struct catalog_service *s,
            const struct object_list *routes, const struct object *first, struct gs_arena *a)
{
    struct http_building b = { m, first->ns, s->port, a };
    struct gs_slice *ns = gs_arena_alloc(a, sizeof(*ns));
    struct ranking all = { 0 };
    char version[GS_VERSION_TEXT];
    struct route_rule *rules;
    size_t merged = 0;

    for (size_t i = 0; i < routes->count; i++) {
        if (!gs_slice_eq(routes->items[i]->ns, first->ns))
            continue;
        add_route(&b, routes->items[i], &all);
        merged++;
    }
    GS_ASSERT(all.count > 0);
    qsort(all.items, all.count, sizeof(*all.items), compare_ranks);
    rules = gs_arena_alloc(a, all.count * sizeof(*rules));
    for (size_t i = 0; i < all.count; i++)
        rules[i] = all.items[i].rule;
    gs_free(all.items);
    *ns = gs_arena_copy(a, first->ns);
    return (struct route_table){
        .policy = GS_ARENA_SLICE(a, "%s %.*s/%.*s%s %s", policy_kind_name(first->kind),
                                 GS_SLICE_FMT(first->ns), GS_SLICE_FMT(first->name),
                                 merged > 1 ? " and others" : "",
                                 gs_version_short(&first->active->version, version)),
        .rules = rules,
        .rule_count = (uint32_t)all.count,
        .namespaces = ns,
        /* The table is only for callers in the routes' namespace if that is not the service's
         * namespace, or if the routes are confined to their tenant. A count of 0 means all
         * callers. */
        .namespace_count = !gs_slice_eq(first->ns, s->ns) || object_is_confined(first, s),
        .gateway_api = true,
        .grpc = first->kind == POLICY_GRPC_ROUTE,
    };
}

uint32_t
http_routes_build(const struct model *m, const struct catalog_service *s,
                  const struct object_list *routes, struct gs_arena *a, struct route_table *out)
{
    const struct object *producer = NULL;
    uint32_t count = 0;

    for (size_t i = 0; i < routes->count; i++) {
        const struct object *o = routes->items[i];
        size_t first = 0;

        while (!gs_slice_eq(routes->items[first]->ns, o->ns))
            first++;
        if (first == i && gs_slice_eq(o->ns, s->ns))
            producer = o;
        else if (first == i)
            out[count++] = build_table(m, s, routes, o, a);
    }
    if (producer)
        out[count++] = build_table(m, s, routes, producer, a);
    return count;
}
