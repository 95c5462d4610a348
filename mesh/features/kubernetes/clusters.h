/* clusters.h - compares the members of the mesh with the Nodes of the cluster. Control thread. */
#pragma once

#include <stdbool.h>

struct check_lines;
struct gs_buf;
struct node;
struct roster_node;

/* Whether the member is a Node of the same cluster as this node. For a member that has published no
 * cluster id, it is enough that a Node has its name. A VM has no list of the Nodes, so it counts
 * all members of its site that have published the id of a cluster. */
bool clusters_is_node(const struct node *n, const struct roster_node *member);
/* Whether this node knows of more than one cluster in its mesh. */
bool clusters_are_several(const struct node *n);
/* Lists the Nodes on which no live member runs, with commas between their names. A VM knows only
 * those that were members. */
void clusters_list_unreached(const struct node *n, struct gs_buf *out);
/* Adds the findings about clusters to `gossamer check`. It may also be called on a VM, where it
 * does not look for Nodes that are missing from the mesh. */
void clusters_put_findings(struct check_lines *l, const struct node *n);
