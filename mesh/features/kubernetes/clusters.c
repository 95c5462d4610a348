/* clusters.c - compares the members of the mesh with the Nodes of the cluster.
 *
 * Two things can be wrong. A second cluster may have joined without a site of its own (site.h). Its
 * Nodes publish another cluster id, so they are still kept apart from this cluster's pods. And a
 * Node may be missing from the mesh, because a firewall closes the ports between the nodes. */
#include "mesh/features/kubernetes/clusters.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/map.h>

#include "mesh/node/api/check/check_parts.h"
#include "mesh/features/kubernetes/watch/parts.h"
#include "mesh/node/peers/roster.h"

#define GROUP "kubernetes"
#define OWN_SERVICE "gossamer" /* the chart's Service, which lists the pods of the DaemonSet */
#define STARTING_MS 120000     /* how long gossamer's pod on a new Node may take to join */
#define CLUSTERS_SHOWN 4

bool
clusters_is_node(const struct node *n, const struct roster_node *member)
{
    const struct kube *k = kube_of(n);

    if (!k)
        return member->cluster.len > 0 && !member->is_in_other_site;
    if (terms_are_limited(&member->terms))
        return false;
    if (member->cluster.len > 0 && features_cluster(n)[0])
        return gs_slice_eq(member->cluster, gs_slice_str(features_cluster(n)));
    return !member->is_in_other_site && view_find(&k->view, KUBE_NODE, "", member->name);
}

/* ---- several clusters ---- */

struct cluster {
    struct gs_slice id;
    struct check_names nodes;
    bool is_live;
};

struct clusters {
    struct cluster items[CLUSTERS_SHOWN];
    size_t count, live;
};

static void
add_node(struct clusters *all, struct gs_slice id, struct gs_slice name, bool is_live)
{
    struct cluster *c = all->items;

    while (c < all->items + all->count && !gs_slice_eq(c->id, id))
        c++;
    if (id.len == 0 || c == all->items + CLUSTERS_SHOWN)
        return;
    if (c == all->items + all->count)
        all->items[all->count++] = (struct cluster){ id };
    check_names_add(&c->nodes, "%.*s", GS_SLICE_FMT(name));
    all->live += is_live && !c->is_live;
    c->is_live |= is_live;
}

static void
find_clusters(const struct node *n, struct clusters *all)
{
    const struct roster_node *m;

    all->count = all->live = 0;
    add_node(all, gs_slice_str(features_cluster(n)), gs_slice_str(n->config->node), true);
    for (size_t at = 0; roster_next(n->peers.members, &at, &m);) {
        if (m->state != GOSSIP_LEFT && !m->is_in_other_site)
            add_node(all, m->cluster, m->name, gossip_is_live(m->state));
    }
}

bool
clusters_are_several(const struct node *n)
{
    struct clusters all;

    find_clusters(n, &all);
    return all.count > 1;
}

static void
put_clusters(struct check_lines *l, const struct node *n)
{
    struct clusters all;
    GS_BUF_LOCAL(text, 4096);

    find_clusters(n, &all);
    if (all.count <= 1)
        return;
    for (size_t i = 0; i < all.count; i++)
        (void)gs_buf_printf(&text, "%s%.*s (%s)", i > 0 ? " and " : "",
                            GS_SLICE_FMT(all.items[i].id), check_names_text(&all.items[i].nodes));
    if (all.live > 1)
        check_put(l, GROUP, "clusters", CHECK_ERROR,
                  "give each cluster a site of its own, with the chart's value site. To find a "
                  "cluster's id: kubectl get namespace kube-system -o jsonpath={.metadata.uid}",
                  "a site can contain only one cluster, but the site %s has %s. Their pods are "
                  "kept apart, but they share apply, split and all VMs",
                  n->config->site, gs_buf_cstr(&text));
    else
        check_put(
            l, GROUP, "clusters", CHECK_WARNING,
            "if that cluster is gone, run gossamer node forget for each of its Nodes",
            "VMs still apply the policy of a cluster whose Nodes are all dead. The site has %s",
            gs_buf_cstr(&text));
}

/* ---- Nodes outside the mesh ---- */

enum { IS_MEMBER = 1, HAS_GOSSAMER = 2, HAS_PODS = 4 };

/* What is known about each Node of the cluster. */
struct census {
    struct gs_map by_name;
    uint8_t *facts; /* IS_MEMBER and the other bits, for each Node in the order of the view */
    bool has_service;
};

static void
note(struct census *c, struct gs_slice node, uint8_t fact)
{
    uint8_t *facts = gs_map_find(&c->by_name, node);

    if (facts)
        *facts |= fact;
}

static void
note_endpoints(struct census *c, const struct kube *k, const struct kube_object *slice)
{
    struct gs_slice name = kube_service_of(slice);
    const struct kube_object *service = view_find(&k->view, KUBE_SERVICE, slice->ns, name);
    bool is_own = strcmp(slice->ns, k->client.ns) == 0 && gs_slice_eq(name, GS_SLICE(OWN_SERVICE));

    c->has_service |= is_own;
    if (!is_own &&
        !(service && service->service.selector.count > 0 && kube_is_labelled(&k->view, slice->ns)))
        return;
    GS_VEC_EACH(const struct model_cluster_endpoint, e, &slice->slice.endpoints) {
        if (e->is_expected && e->tier == TIER_HEALTHY)
            note(c, gs_slice_str(e->host), is_own ? HAS_GOSSAMER : HAS_PODS);
    }
}

/* Finds the running Nodes of this cluster that are not members of the mesh. `apart` gets the names
 * of those that run a gossamer pod. `without` gets those that run none, but have pods of namespaces
 * that are labelled for the mesh. If we cannot find out where gossamer runs, `apart` gets both.
 *
 * A Node whose gossamer node is a dead member of the mesh does not count as missing. The risk with
 * a missing Node is that calls to its pods fall back to plaintext. Calls to the pods of a dead
 * member fail instead. */
static void
find_missing(const struct node *n, struct check_names *apart, struct check_names *without)
{
    const struct kube *k = kube_of(n);
    const struct view_range *nodes = &k->view.kinds[KUBE_NODE],
                            *slices = &k->view.kinds[KUBE_SLICE];
    struct census c = { .facts = gs_zalloc(nodes->count + 1) };
    const struct roster_node *m;

    gs_map_init(&c.by_name, 0);
    for (size_t i = 0; i < nodes->count; i++)
        (void)gs_map_put(&c.by_name, gs_slice_str(nodes->items[i]->name), &c.facts[i]);
    note(&c, gs_slice_str(n->config->node), IS_MEMBER);
    for (size_t at = 0; roster_next(n->peers.members, &at, &m);) {
        if (m->state != GOSSIP_LEFT && clusters_is_node(n, m))
            note(&c, m->name, IS_MEMBER);
    }
    for (size_t i = 0; i < slices->count; i++)
        note_endpoints(&c, k, slices->items[i]);
    for (size_t i = 0; i < nodes->count; i++) {
        const struct kube_node *node = &nodes->items[i]->node;
        bool is_starting = node->created_ms + STARTING_MS > gs_clock_wall_ms();
        uint8_t facts = c.facts[i];
        bool may_still_join = facts == HAS_GOSSAMER && is_starting;

        if (facts == 0 || (facts & IS_MEMBER) || node->is_down || may_still_join)
            continue;
        check_names_add(facts == HAS_PODS && c.has_service ? without : apart, "%s",
                        nodes->items[i]->name);
    }
    gs_map_fini(&c.by_name);
    gs_free(c.facts);
}

/* Any Node may have had a gossamer pod once, so none is left out for lack of one. */
void
clusters_list_unreached(const struct node *n, struct gs_buf *out)
{
    const struct kube *k = kube_of(n);
    const struct roster_node *m;
    GS_MAP_LOCAL(seen, gs_rng_seed_from_system());

    (void)gs_map_put(&seen, gs_slice_str(n->config->node), out);
    for (size_t at = 0; roster_next(n->peers.members, &at, &m);) {
        if (gossip_is_live(m->state) && clusters_is_node(n, m))
            (void)gs_map_put(&seen, m->name, out);
    }
    for (size_t i = 0; k && i < k->view.kinds[KUBE_NODE].count; i++) {
        const char *name = k->view.kinds[KUBE_NODE].items[i]->name;

        if (!gs_map_put(&seen, gs_slice_str(name), out))
            (void)gs_buf_printf(out, "%s%s", out->len > 0 ? ", " : "", name);
    }
    for (size_t at = 0; roster_next(n->peers.members, &at, &m);) {
        bool is_deleted = k && m->state == GOSSIP_LEFT;

        if (!is_deleted && clusters_is_node(n, m) && !gs_map_put(&seen, m->name, out))
            (void)gs_buf_printf(out, "%s%.*s", out->len > 0 ? ", " : "", GS_SLICE_FMT(m->name));
    }
}

static void
put_missing(struct check_lines *l, const struct node *n)
{
    struct check_names apart = { .count = 0 }, without = { .count = 0 };

    find_missing(n, &apart, &without);
    if (apart.count > 0)
        check_put(
            l, GROUP, "apart", CHECK_ERROR,
            "open 4190 (UDP and TCP) and 4143 (TCP) between all Nodes, and look at the pod of "
            "gossamer there",
            "calls between the pods of this Node and those of %s are not encrypted, because "
            "those Nodes are not members of this mesh",
            check_names_text(&apart));
    if (without.count > 0)
        check_put(l, GROUP, "uncovered", CHECK_WARNING,
                  "let the DaemonSet tolerate the taints of those Nodes",
                  "pods of labelled namespaces are outside the mesh, so calls to them are not "
                  "encrypted. Gossamer does not run on %s",
                  check_names_text(&without));
}

void
clusters_put_findings(struct check_lines *l, const struct node *n)
{
    const struct kube *k = kube_of(n);

    put_clusters(l, n);
    if (k && k->has_view && !k->is_stopped)
        put_missing(l, n);
}
