/* peer.c - decides who the peer of a connection to port 4143, the port for nodes, has proven to
 * be. */
#include "proxy/accept/peer.h"

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/cluster.h>

#include "proxy/mesh.h"

/* Nodes on one host connect from 127.0.0.1, whatever loopback address they listen on. So a
 * plaintext connection from another loopback address is not from a node. */
bool
peer_is_member(const struct trust *t, const struct trust_peer *p)
{
    static const uint8_t usual[] = { 127, 0, 0, 1 };

    if (p->level == TRUST_PLAINTEXT && p->address.family == 4 && gs_addr_is_loopback(&p->address) &&
        memcmp(p->address.ip, usual, sizeof(usual)) != 0)
        return false;
    /* Whoever has an invite can sign any number of node ids with it, but only a limited number of
     * those become members. So a valid certificate is not enough for a limited node. */
    if (p->limited)
        return trust_member_of(t, p) != NULL;
    return p->level == TRUST_PLAINTEXT ? trust_has_address(t, &p->address, TRUST_ISSUED)
                                       : trust_is_node(t, p);
}

/* NetworkPolicy is enforced by the caller's node, so a peer that is not a node must not reach pods.
 * With SPIRE, a certificate does not prove that the peer is a node: the node on a VM presents the
 * certificate of a service, and a limited node can announce a pod's ID as its own. So we accept the
 * peer only if it connects from the known address of a node. An address inside the Kubernetes
 * cluster, such as that of a Kubernetes Node, is never accepted, because pods connect from such
 * addresses too. */
bool
peer_bypasses_network_policy(const struct worker *w, const struct trust_peer *p,
                             const struct gs_addr *to)
{
    return p->level == TRUST_ISSUED && workload_table_pod_at(w->root->workloads, to) &&
           (cluster_contains(w->root->cluster, &p->address) ||
            !trust_has_address(w->secure.trust, &p->address, TRUST_ISSUED));
}

/* Returns true if the peer's certificate names this caller, "NS/ACCOUNT". The certificate alone is
 * enough, because a service on a limited node may connect before this node has learned which
 * services that node's invite allows. */
static bool
is_in_certificate(const struct trust_peer *p, struct gs_slice name)
{
    char path[CALLER_NAME_MAX + sizeof("/ns//sa/")];
    struct gs_slice ns;

    if (name.len > CALLER_NAME_MAX || !gs_slice_cut(&name, '/', &ns) || !name.ptr)
        return false;
    (void)snprintf(path, sizeof(path), "/ns/%.*s/sa/%.*s", GS_SLICE_FMT(ns), GS_SLICE_FMT(name));
    return gs_slice_ends(p->principal, gs_slice_str(path));
}

/* If the caller is a limited node itself, and not one of its services, its name is cut to
 * "node/INVITE", which all nodes that joined with that invite have in common. Otherwise each new
 * node id would take another entry in the table of callers. */
struct gs_slice
peer_caller(const struct trust *t, const struct trust_peer *p, struct gs_slice name)
{
    const struct trust_member *m = trust_member_of(t, p);

    if (m && terms_allow_record(&m->terms, name) && gs_slice_find(name, '/') > 0)
        return name;
    if (m && terms_allow_caller(&m->terms, &m->id, name))
        return gs_slice_head(name, strlen("node/") + m->terms.name.len);
    return is_in_certificate(p, name) ? name : GS_SLICE("");
}

void
peer_describe(const struct trust *t, const struct trust_peer *p, struct call_places *out)
{
    const struct trust_member *m = trust_member_of(t, p);

    out->invite = trust_peer_share(t, p);
    if (!trust_is_full(t, p))
        (void)snprintf(
            out->role, sizeof(out->role), "%s.%" PRIu64 ".%s", GS_ID_TEXT_OF(m ? &m->id : &p->node),
            m && p->level == TRUST_ISSUED ? m->principal : 0, GS_ADDR_IP_TEXT_OF(&p->address));
    else
        (void)snprintf(out->role, sizeof(out->role), "full");
}
