/* check_l4.c - checks of the tcp and tls routes of a VirtualService. They are not supported and
 * have no struct yet. But they are accepted for gateways, so what Istio refuses is refused here. */
#include <gossamer/base/scalar.h>

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/parse.h"

/* A list that must have items. Never NULL. */
static const struct tree *
needed_list(struct reader *r, const struct tree *map, const char *field)
{
    static const struct tree empty;
    const struct tree *list = tree_find(map, field);

    if (!list || list->count == 0)
        (void)reader_error(r, field, CODE_POLICY_MISSING, reader_place(map),
                           "at least one item is required");
    return list ? list : &empty;
}

static bool
has_host(const struct virtual_service *vs, struct gs_slice name)
{
    for (size_t i = 0; i < vs->hosts.count; i++) {
        struct gs_slice host = vs->hosts.items[i].text;

        if (gs_slice_starts(host, GS_SLICE("*")) ? gs_slice_ends(name, gs_slice_from(host, 1))
                                                 : gs_slice_eq(name, host))
            return true;
    }
    return false;
}

static void
check_sni(struct reader *r, const struct tree *matches, const struct virtual_service *vs)
{
    for (size_t i = 0; i < matches->count; i++) {
        size_t mark = reader_enter(r, GS_SLICE("match"));
        const struct tree *names;

        (void)reader_enter_index(r, i);
        names = needed_list(r, matches->items[i], "sniHosts");
        for (size_t k = 0; k < names->count; k++) {
            if (!has_host(vs, names->items[k]->text))
                (void)reader_error(r, "sniHosts", CODE_POLICY_VALUE, reader_place(names->items[k]),
                                   "this name is not among the hosts of the VirtualService");
        }
        reader_leave(r, mark);
    }
}

static void
check_destinations(struct reader *r, const struct tree *list)
{
    int64_t total = 0;

    for (size_t i = 0; i < list->count; i++) {
        const struct tree *weight = tree_find(list->items[i], "weight");

        total += weight ? scalar_read(weight).number : 0;
        if (!tree_at(list->items[i], "destination.host"))
            (void)reader_error(r, "route", CODE_POLICY_MISSING, reader_place(list->items[i]),
                               "destination.host is required");
    }
    if (list->count > 1 && total == 0)
        (void)reader_error(r, "route", CODE_POLICY_WEIGHT, reader_place(list),
                           "total destination weight = 0");
}

static void
check_route(struct reader *r, const struct tree *route, enum field_type type,
            const struct virtual_service *vs)
{
    size_t errors = r->problems->errors;

    if (route->kind == TREE_MAP)
        parse_message(r, route, type, NULL);
    else
        (void)reader_error(r, NULL, CODE_POLICY_TYPE, reader_place(route), "must be a map");
    if (r->problems->errors > errors)
        return; /* the rest relies on the types */
    if (type == TYPE_tls_route)
        check_sni(r, needed_list(r, route, "match"), vs);
    check_destinations(r, needed_list(r, route, "route"));
}

void
check_l4(struct reader *r, const struct tree *spec, const struct virtual_service *vs)
{
    for (int tcp = 0; tcp < 2; tcp++) {
        const struct tree *routes = tree_find(spec, tcp ? "tcp" : "tls");
        size_t mark = reader_enter(r, gs_slice_str(tcp ? "tcp" : "tls"));

        if (routes && routes->kind != TREE_SEQ)
            (void)reader_error(r, NULL, CODE_POLICY_TYPE, reader_place(routes), "must be a list");
        for (size_t i = 0; routes && routes->kind == TREE_SEQ && i < routes->count; i++) {
            size_t inner = reader_enter_index(r, i);

            check_route(r, routes->items[i], tcp ? TYPE_tcp_route : TYPE_tls_route, vs);
            reader_leave(r, inner);
        }
        reader_leave(r, mark);
    }
}
