/* http_route.c - interprets the references, weights and durations of an HTTPRoute or GRPCRoute, and
 * derives the name of the route's WeightOverride. */
#include "mesh/model/records/http_route.h"

#include <stdio.h>

#include <gossamer/base/scalar.h>

#include "mesh/model/records/override_name.h"

/* Does the reference name a Service? If a parentRef has no group, Kubernetes fills in the group of
 * the Gateway API. That group has no kind Service, so we take it to mean the core group. */
static bool
is_service(const struct hr_ref *to)
{
    bool kind_fits = !to->kind.place.given || gs_slice_eq(to->kind.text, GS_SLICE("Service"));
    bool group_fits = to->group.text.len == 0 || gs_slice_eq(to->group.text, GS_SLICE("core")) ||
                      gs_slice_eq(to->group.text, GS_SLICE("gateway.networking.k8s.io"));

    return kind_fits && group_fits;
}

bool
http_route_is_service(const struct hr_parent *p)
{
    return p->to.kind.place.given && is_service(&p->to); /* A parent without a kind is a Gateway. */
}

bool
http_route_is_for_mesh(const struct http_route *route)
{
    return GS_ANY(i, route->parents.count, http_route_is_service(&route->parents.items[i]));
}

struct gs_slice
http_route_host(const struct hr_ref *to, struct gs_slice ns, char out[HOST_TEXT])
{
    if (gs_slice_eq(to->kind.text, GS_SLICE("Hostname")) &&
        gs_slice_eq(to->group.text, GS_SLICE("networking.istio.io")))
        return host_canonical(to->name.text, ns, out);
    if (!is_service(to))
        return GS_SLICE("");
    if (to->ns.text.len > 0)
        ns = to->ns.text;
    (void)snprintf(out, HOST_TEXT, "%.*s.%.*s", GS_SLICE_FMT(to->name.text), GS_SLICE_FMT(ns));
    return gs_slice_str(out);
}

const struct hr_ref *
http_route_backend(enum field_type type, const void *message)
{
    if (field_base(type) == TYPE_hr_backend)
        return &((const struct hr_backend *)message)->to;
    return type == TYPE_hr_ref ? message : NULL;
}

uint64_t
http_route_ms(const struct policy_text *duration)
{
    uint64_t ns;

    return duration->place.given && scalar_duration_ns(duration->text, &ns) ? ns / 1000000 : 0;
}

uint32_t
http_route_weight(const struct hr_backend *b)
{
    return b->weight.place.given ? b->weight.n : 1;
}

static const char *
override_suffix(enum policy_kind kind)
{
    if (kind == POLICY_HTTP_ROUTE)
        return ".httproute";
    return kind == POLICY_GRPC_ROUTE ? ".grpcroute" : "";
}

struct gs_slice
http_route_override_name(enum policy_kind kind, struct gs_slice route, char out[POLICY_KEY_TEXT])
{
    (void)snprintf(out, POLICY_KEY_TEXT, "%.*s%s", GS_SLICE_FMT(route), override_suffix(kind));
    return gs_slice_str(out);
}

enum policy_kind
http_route_override_target(struct gs_slice *name)
{
    static const enum policy_kind kinds[] = { POLICY_HTTP_ROUTE, POLICY_GRPC_ROUTE };

    for (size_t i = 0; i < GS_COUNT(kinds); i++) {
        struct gs_slice suffix = gs_slice_str(override_suffix(kinds[i]));

        if (gs_slice_ends(*name, suffix)) {
            name->len -= suffix.len;
            return kinds[i];
        }
    }
    return POLICY_VIRTUAL_SERVICE;
}
