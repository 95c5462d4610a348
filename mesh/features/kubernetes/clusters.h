/* clusters.h - compares the members of the mesh with the Nodes of the cluster. Control thread. */
#pragma once

#include <stdbool.h>

struct check_lines;
struct check_names;
struct node;
struct roster_node;

/* Whether the member is a Node of the same cluster as this node, which must itself be a Node. For a
 * member that has published no cluster id, it is enough that a Node has its name. */
bool clusters_is_own_node(const struct node *n, const struct roster_node *member);
/* Whether this node knows of more than one cluster in its mesh. */
bool clusters_are_several(const struct node *n);
/* Finds the running Nodes of this cluster that are not members of the mesh. Call it only on a node
 * that is itself a Kubernetes Node. `apart` gets the names of those that run a gossamer pod.
 * `without` gets those that run none, but have pods of namespaces that are labelled for the mesh.
 * If we cannot find out where gossamer runs, `apart` gets both groups. */
void clusters_find_missing(const struct node *n, struct check_names *apart,
                           struct check_names *without);
/* Adds the findings about clusters to `gossamer check`. It may also be called on a VM, where it
 * does not look for Nodes that are missing from the mesh. */
void clusters_put_findings(struct check_lines *l, const struct node *n);
