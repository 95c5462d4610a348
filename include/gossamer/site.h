/* site.h - sites, with which one mesh can contain several clusters (docs/traffic/multi-cluster.md).
 *
 * A site is one Kubernetes cluster with the VMs that follow its policy, or only VMs. Two questions
 * about another node depend on it:
 *
 *   - Is it in the same site? Only then does it have the same policy and the same budgets.
 *   - Is it *far*? Then its addresses mean nothing here, and only the services that both sides
 *     export can be called across.
 *
 * The answers usually agree. They differ while the site of a cluster is being renamed, Node by
 * Node, and if two clusters have the same site by mistake. Any thread may call these functions. */
#pragma once

#include <gossamer/base/slice.h>

/* The site of a node that names none. */
#define SITE_DEFAULT "default"
#define SITE_NAME_MAX 31 /* with a colon and the longest key of policy, it fills RECORD_KEY_MAX */
#define SITE_LABEL "gossamer.dev/site"          /* every endpoint has it, for subsets */
#define SITE_EXPORT_LABEL "gossamer.dev/export" /* on a Kubernetes Service */

struct site_place { /* where a node is */
    char site[SITE_NAME_MAX + 1];
    uint64_t cluster; /* site_cluster_of() for its Kubernetes cluster; 0: a VM, or not known */
};

bool site_name_is_valid(struct gs_slice name);
/* Hashes the id of a Kubernetes cluster into a number. An empty id gives 0. */
uint64_t site_cluster_of(struct gs_slice id);
/* `site` must be valid, or empty for SITE_DEFAULT. */
struct site_place site_place_of(struct gs_slice site, uint64_t cluster);

/* Two Nodes of Kubernetes are far from each other if their clusters differ. If either node is a VM,
 * their sites decide. */
static inline bool
site_is_far(const struct site_place *a, const struct site_place *b)
{
    return a->cluster != 0 && b->cluster != 0 ? a->cluster != b->cluster
                                              : strcmp(a->site, b->site) != 0;
}

/* ---- the keys of policy in gossip ----
 *
 * All nodes store the policy of all sites. A key in gossip therefore begins with its site, as in
 * "east:VirtualService/shop/web", except in SITE_DEFAULT, whose keys have no prefix. The prefix is
 * added where a record enters gossip and removed where it leaves, so that the model never sees
 * it. */

#define SITE_KEY_TEXT 384

/* Writes the key that a policy object of `site` has in gossip. The result points to `out`. */
struct gs_slice site_key(const char *site, struct gs_slice key, char out[SITE_KEY_TEXT]);
/* Removes the prefix from a key in gossip. Returns false, and leaves the key as it is, if the key
 * belongs to another site. */
bool site_strip(const char *site, struct gs_slice *key);
