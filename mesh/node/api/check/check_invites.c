/* check_invites.c - reports whether the mesh has limited nodes, which have an invite instead of the
 * mesh key. It warns of what weakens their containment, such as a mesh without an
 * AuthorizationPolicy, and of too few full nodes. */
#include "mesh/node/api/check/check_parts.h"

#include <gossamer/base/clock.h>

#include "mesh/model/config/config.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/core_view.h"
#include "mesh/node/peers/roster.h"

#define GROUP "security"
#define FULL_NODES_MIN 3

/* Counts this node and the members that have not left. */
struct census {
    size_t full, limited;
    size_t deciders;              /* The number of live full nodes that run a proxy. */
    struct check_names plaintext; /* full nodes with identity.mode: off */
};

static void
count_node(struct census *c, const struct terms *terms)
{
    c->limited += terms_are_limited(terms);
    c->full += !terms_are_limited(terms);
}

static struct census
count_all(const struct node *n)
{
    struct census c = { .deciders = n->proxy && !terms_are_limited(&n->config->invite) };
    const struct roster_node *r;

    count_node(&c, &n->config->invite);
    if (n->identity->level == TRUST_PLAINTEXT)
        check_names_add(&c.plaintext, "%s", n->config->node);
    for (size_t at = 0; roster_next(n->peers.members, &at, &r);) {
        const struct trust_member *m = trust_find(n->identity->trust, &r->id);

        if (r->state != GOSSIP_LEFT)
            count_node(&c, &r->terms);
        if (terms_are_limited(&r->terms) || !gossip_is_live(r->state))
            continue;
        c.deciders += r->inbound.len > 0;
        if (m && m->level == TRUST_PLAINTEXT)
            check_names_add(&c.plaintext, "%.*s", GS_SLICE_FMT(r->name));
    }
    return c;
}

static bool
has_authorization(const struct model *m)
{
    struct model_object o;

    for (size_t at = 0; model_next_object(m, &at, &o);) {
        if (o.kind == POLICY_AUTHORIZATION && o.active)
            return true;
    }
    return false;
}

/* Reports that this node has no policy although a limited node has some. The hint does not name
 * that limited node as the one to trust, because it could be compromised. */
static void
put_lost_policy(struct check_lines *l, const struct node *n, const struct core_view *v)
{
    char id[GS_ID_TEXT];

    if (v->has_policy_source)
        check_put(l, GROUP, "lost-policy", CHECK_ERROR,
                  "restore a backup, or trust a limited node: gossamer node open --from NODE",
                  "this node has no policy, but the limited node %.*s reports some. All full nodes "
                  "may have lost their disks%s",
                  GS_SLICE_FMT(roster_label(n->peers.members, &v->policy_source, id)),
                  v->ready ? ". This node now denies no caller" : "");
}

/* Warns if the next rotation of the mesh key would end invites that are for several machines (a
 * group), and that still admit new ones. The rotation may happen automatically, or as part of a ban
 * during an incident. Either is a bad moment to learn that the templates from which those machines
 * are created need a new invite. */
static void
put_endangered(struct check_lines *l, const struct node *n)
{
    const struct keychain *k = &n->identity->keychain;
    struct check_names groups = { .count = 0 };

    if (k->limited || !identity_rotation_ends_all(n->identity, &(struct identity_rotation){ 0 }))
        return;
    GS_VEC_EACH(const struct invite_entry, e, &k->invites.entries) {
        if (e->terms.nodes > 1 && invite_state(e, gs_clock_wall_ms()) == INVITE_OPEN)
            check_names_add(&groups, "%.*s", GS_SLICE_FMT(e->terms.name));
    }
    if (groups.count > 0)
        check_put(
            l, GROUP, "group-rotation", CHECK_WARNING,
            "run gossamer keys rotate now, and then give each group a new invite",
            "a full node has left the mesh, so the next rotation or ban ends all invites. New "
            "machines of these groups cannot join then: %s",
            check_names_text(&groups));
}

size_t
check_invites_put(struct check_lines *l, const struct node *n, const struct core_view *v)
{
    struct census c = count_all(n);

    put_endangered(l, n);
    if (c.limited == 0) {
        check_put(l, GROUP, "roles", CHECK_OK, NULL,
                  "the mesh has only full nodes: each has the mesh key");
        return 0;
    }
    put_lost_policy(l, n, v);
    if (terms_are_limited(&n->config->invite) && n->config->gossip.join.count == 0 && !v->ready &&
        v->count == 0)
        check_put(l, GROUP, "no-join", CHECK_ERROR, "add a full node to gossip.join",
                  "this node has an invite, so it cannot create a mesh, and gossip.join is empty");
    check_put(l, GROUP, "roles", CHECK_OK, NULL,
              "%zu of %zu nodes are limited to the services of their invites", c.limited,
              c.limited + c.full);
    if (terms_are_limited(&n->config->invite))
        check_put(l, GROUP, "limited", CHECK_OK, NULL,
                  "this node is limited, so it checks only its own requests");
    if (v->ready && c.deciders < FULL_NODES_MIN)
        check_put(l, GROUP, "full-nodes", CHECK_WARNING,
                  "keep three full nodes with proxy.mode: on; they need no services",
                  "live full nodes with a proxy: %zu. While none is up, policy changes, rollouts, "
                  "bans and new machines wait",
                  c.deciders);
    if (gs_fsm_is(&n->phase, NODE_READY) && !has_authorization(n->model))
        check_put(l, GROUP, "no-authorization", CHECK_WARNING,
                  "apply an AuthorizationPolicy that allows only the intended callers",
                  "the mesh has no AuthorizationPolicy, so a limited node can call every service");
    if (c.plaintext.count > 0)
        check_put(l, GROUP, "full-plaintext", CHECK_WARNING,
                  "remove identity.mode: off from their configuration",
                  "these full nodes have identity.mode: off, so they cannot detect a limited "
                  "caller: %s",
                  check_names_text(&c.plaintext));
    return c.limited;
}
