/* egress.c - routes requests for hosts that the mesh does not have, and refuses forbidden
 * destinations. All such requests use one static service, subset and endpoint, so that the rest of
 * the exchange needs no special case. */
#include "proxy/exchange/egress.h"

#include <stdio.h>

#include <gossamer/addresses.h>
#include <gossamer/cluster.h>

#include "proxy/accept/containers.h"
#include "proxy/exchange/exchange.h"

static const struct origin anywhere = { .text = { "outside the mesh", 16 }, .stat = NO_ID };
static const struct endpoint endpoint = { .tracker = TRACKER_EGRESS,
                                          .generation = 1,
                                          .origin = &anywhere };
static const struct endpoint *const endpoints[] = { &endpoint };
static const struct subset subset = {
    .endpoints = endpoints, .count = 1, .stat_out = NO_ID, .stat_in = NO_ID
};
/* Pods get a long connect timeout, because without the proxy they would wait for minutes. */
static const struct connection_policy patient = { .connect_ms = 30000 };
static const struct subset subset_of_pods = {
    .endpoints = endpoints, .count = 1, .connections = &patient, .stat_out = NO_ID, .stat_in = NO_ID
};
static const struct service service = { .id = NO_ID,
                                        .subsets = &subset,
                                        .subset_count = 1,
                                        .endpoints = &endpoint,
                                        .endpoint_count = 1,
                                        .kind = SERVICE_ENTRY };

void
egress_route(struct exchange_route *route)
{
    route->service = &service;
    route->subset = route->source.netns != 0 ? &subset_of_pods : &subset;
    route->only = &endpoint;
    route->egress = true;
}

/* ---- destinations that are refused ---- */

/* Is this the port on which applications or nodes connect to this node? */
static bool
is_own_port(const struct worker *w, uint16_t port)
{
    if (GS_ANY(i, w->opts->outbound_count, port == w->proxy->outbound[i].port))
        return true;
    /* The node may run as the same user as a command of `gossamer exec`. Any client could then get
     * that command's identity, by asking the node for a tunnel to the command's port. */
    GS_VEC_EACH(const struct lease_caller, l, &w->root->workloads->leases) {
        if (port == l->port)
            return true;
    }
    return port == w->proxy->inbound.port;
}

/* Has a container chosen the address of another container? An instance there may have more
 * addresses than its endpoint, such as one for IPv6. So its port is protected on all of them. */
static bool
leads_to_neighbour(const struct exchange *x)
{
    return x->route.source.is_container && x->attempt.peer.is_chosen &&
           containers_is_neighbour(x->worker->clients.containers, &x->attempt.peer.addr);
}

enum reason
egress_check(const struct exchange *x, const char **details)
{
    const struct dial_peer *peer = &x->attempt.peer;

    *details = NULL;
    if (peer->addr.family == 0)
        return REASON_NONE;
    if (peer->is_here && is_own_port(x->worker, peer->addr.port))
        return REASON_LOOP;
    if (addresses_contain(x->worker->root->addresses, &peer->addr)) {
        /* The address is in the range that the mesh assigns to services. The request would come
         * back to this node, and would seem to be from the user that runs the node. Usually the
         * client has used the short name of a service in another namespace, which /etc/hosts has
         * too. */
        *details = "this host leads to a service of the mesh: call it as NAME.NAMESPACE:PORT";
        return REASON_LOOP;
    }
    if (route_is_protected(x->worker->root, &peer->addr, peer->is_here || leads_to_neighbour(x)))
        *details = "this is a protected instance: call it by the name of its service";
    else if (peer->is_here && peer->is_chosen && x->route.source.remote)
        *details = "a client on another host cannot choose an address of this machine";
    else if (x->route.source.is_for_tenant && !x->attempt.is_corporate &&
             (peer->is_here || gs_addr_is_metadata(&peer->addr)))
        *details = "a tenant cannot choose an address of this machine, or of its metadata";
    return *details ? REASON_DENIED : REASON_NONE;
}

/* ---- open calls ---- */

static bool
has_entry(const struct exchange *x, struct gs_slice host, uint16_t port)
{
    const struct snapshot *root = x->worker->root;
    struct gs_slice ns = root->workloads->listeners[0].caller.ns;
    struct gs_slice caller = gs_slice_str(worker_caller(x->worker, x->route.caller)->name);
    const struct service *s;

    if (x->route.caller != 0)
        (void)gs_slice_cut(&caller, '/', &ns);
    s = snapshot_find(root, host, port, ns).service;
    return s && s->has_entry;
}

/* Does the newest snapshot still have the exchange's service? This compares names, because the
 * exchange may have released its own snapshot. */
static bool
has_same_service(const struct exchange *x)
{
    const struct service *s = snapshot_service(x->worker->root, x->service_id);
    char text[ACCESS_NAME_MAX];

    if (s)
        (void)snprintf(text, sizeof(text), "%.*s/%.*s:%u", GS_SLICE_FMT(s->ns),
                       GS_SLICE_FMT(s->name), s->port);
    return s && strncmp(text, x->to.service, sizeof(text) - 1) == 0;
}

bool
egress_is_revoked(const struct exchange *x)
{
    const struct exchange_route *r = &x->route;
    const struct snapshot *root = x->worker->root;
    char host[HOST_BYTES_MAX + 1];
    uint16_t port;
    size_t len;

    if (!r->needs_entry || !(root->settings.egress_denied || source_is_foreign(&r->source)))
        return false;
    if (r->egress && r->source.netns != 0)
        return !cluster_contains(root->cluster, &r->original);
    return !has_same_service(x) && !(head_split_authority(x->head.authority, host, &len, &port) &&
                                     has_entry(x, gs_slice(host, len), port != 0 ? port : 80));
}
