/* pod_path.c - chooses the network namespace and source address from which an attempt connects, and
 * tests beforehand that Kubernetes NetworkPolicy lets the calling pod reach the endpoint. */
#include "proxy/pods/pod_path.h"

#include <gossamer/cluster.h>

#include "proxy/state/directory.h"

/* A request gives up after this many failed knocks, which are TCP handshakes that test
 * NetworkPolicy. The limit is low because each may take KNOCK_TIMEOUT_MS. */
#define FAILED_KNOCKS_MAX 4

static const struct gs_addr *
address_of(const struct exchange *x, const struct endpoint *e)
{
    return x->route.original.family != 0 && !e->origin ? &x->route.original : &e->addr;
}

/* Returns the address of the calling pod, or else that of the caller's node. */
static const struct gs_addr *
source_of(const struct exchange *x)
{
    const struct exchange_source *s = &x->route.source;

    return s->client.family == 0 && s->node ? &s->node->addr : &s->client;
}

/* Returns the path for a connection that leaves the calling pod. It keeps the source address and
 * the device to which the client has bound its own socket, as a pod with two networks does. */
static struct gs_netns_path
path_from_pod(const struct exchange *x)
{
    const struct conn *client = x->downstream ? side_conn(x->downstream) : NULL;
    struct gs_netns_path path = { x->route.source.netns, GS_NETNS_OUTBOUND };

    if (client) {
        path.source = client->captured.source;
        path.device = client->captured.device;
    }
    return path;
}

/* Returns the network namespace from which the attempt connects. Connections to servers outside the
 * mesh normally leave from the calling pod. Those to the targets of an external service leave from
 * the node instead, because a provider's key must not pass through a pod. */
struct gs_netns_path
pod_path_of(const struct exchange *x)
{
    const struct endpoint *e = x->attempt.endpoint;
    const struct workload_pod *pod;

    if (x->route.to_own_pod)
        return (struct gs_netns_path){ x->route.source.netns, GS_NETNS_INBOUND, *source_of(x) };
    if (e->origin)
        return e->origin->is_target ? (struct gs_netns_path){ 0 } : path_from_pod(x);
    pod = workload_table_pod_at(x->root->workloads, &e->addr);
    return (struct gs_netns_path){ pod ? pod->netns : 0, GS_NETNS_INBOUND, *source_of(x) };
}

/* ---- NetworkPolicy ---- */

/* Must NetworkPolicy be tested before the pod may reach this endpoint? Not for a server outside the
 * mesh, because that connection leaves from the pod itself, where the policy applies anyway. Nor
 * for the pod's own address, because such a connection never leaves the pod. Nor for an endpoint in
 * another site, to whose address no route leads, or only to one of our own pods. Nor for a holder,
 * because a pod also reaches the targets of its own node whatever the policy says. */
static bool
needs_knock(const struct exchange *x, const struct endpoint *e)
{
    const struct gs_addr *own = &x->route.source.client;

    if (x->route.source.netns == 0 || !x->root->cluster || !x->root->cluster->knocks)
        return false;
    return !e->origin && !e->is_far && !exchange_is_to_holder(x) &&
           !gs_addr_in_range(&e->addr, own, own->family == 4 ? 32 : 128);
}

/* Is the endpoint a pod? The directory of meshed pods may not have its address yet, because the
 * list of a node's pods (POD_SERVICE) may arrive here later than the endpoints of a Service. So any
 * address in the cluster's subnets counts too. */
static bool
is_pod(const struct exchange *x, const struct endpoint *e)
{
    return cluster_has_subnet_of(x->root->cluster, &e->addr) ||
           directory_find(x->worker, &e->addr).endpoint;
}

static bool
connects_from_pod(const struct exchange *x, const struct endpoint *e)
{
    return x->route.source.netns != 0 && e->origin && !e->origin->is_target;
}

/* An endpoint that has only a host name cannot be knocked at, so its hash stands for it. */
static struct gs_addr
knock_address(const struct exchange *x, const struct endpoint *e)
{
    struct gs_addr to = *address_of(x, e);

    if (to.family == 0)
        memcpy(to.ip, &e->hash, sizeof(e->hash));
    return to;
}

bool
pod_path_takes_blame(const struct exchange *x)
{
    const struct endpoint *e = x->attempt.endpoint;
    struct gs_addr to = knock_address(x, e);

    if (!connects_from_pod(x, e))
        return false;
    knock_deny(x->worker, x->route.source.netns, &to);
    return true;
}

bool
pod_path_is_denied(const struct exchange *x, const struct endpoint *e)
{
    struct gs_addr to = knock_address(x, e);

    return (needs_knock(x, e) || connects_from_pod(x, e)) &&
           knock_is_denied(x->worker, x->route.source.netns, &to);
}

/* Returns an endpoint that NetworkPolicy has not denied, if possible one that is neither ejected
 * nor tried. Returns NULL if all are denied, or lack the request's model. */
static const struct endpoint *
find_other(struct exchange *x)
{
    const struct subset *s = x->route.subset;
    uint64_t first = x->affinity.key ? x->affinity.key : gs_rng_next(&x->worker->loop->rng);
    const struct named_model *model = x->retries.tried.model;
    const struct endpoint *found = NULL;

    for (uint32_t i = 0; exchange_is_balanced(x) && i < s->count; i++) {
        const struct endpoint *e = s->endpoints[(first % s->count + i) % s->count];

        if (pod_path_is_denied(x, e) || (model && !endpoint_serves(e, model)))
            continue;
        found = e;
        if (!tried_has(&x->retries.tried, e) && !outlier_is_ejected(worker_tracker(x->worker, e)))
            break;
    }
    return found;
}

const struct endpoint *
pod_path_avoid_denied(struct exchange *x, const struct endpoint *e)
{
    const struct endpoint *other = pod_path_is_denied(x, e) ? find_other(x) : NULL;

    if (other && x->attempt.trial.token != 0)
        outlier_trial_cancelled(worker_tracker(x->worker, e), &x->attempt.trial);
    return other ? other : e;
}

bool
pod_path_may_try_other(struct exchange *x)
{
    return ++x->retries.knocks_failed < FAILED_KNOCKS_MAX && find_other(x);
}

/* ---- connections ---- */

bool
pod_path_prepare(struct exchange *x)
{
    struct upstream_options *o = &x->attempt.waiter.options;
    const struct endpoint *e = x->attempt.endpoint;
    const struct gs_addr *to = address_of(x, e), *source = source_of(x);

    if (x->affinity.key != 0 && x->route.subset->is_sticky)
        affinity_remember(x);
    o->address = to;
    o->source = e->is_far ? NULL : source; /* our pods' addresses mean nothing in another site */
    if (e->origin)
        o->path_key = 0;
    else
        o->path_key = gs_hash(source->ip, source->family == 6 ? sizeof(source->ip) : 4,
                              x->worker->opts->seed + to->port);
    if (!needs_knock(x, e) || knock_is_allowed(x->worker, x->route.source.netns, to) ||
        !is_pod(x, e))
        return true;
    knock_await(x->worker, x->route.source.netns, to, &x->attempt.knock);
    return false;
}

void
pod_path_on_failure(struct exchange *x, enum reason r)
{
    struct conn *client = side_conn(x->downstream);

    if (!client || x->route.original.family == 0 || x->head.is_connect || exchange_is_for_node(x))
        return;
    if (r == REASON_CONNECT_REFUSED || r == REASON_CONNECT_TIMEOUT || r == REASON_NETWORK_POLICY)
        conn_drain(&client->link);
}
