/* check_parts.h - the files behind check.c: check_mesh.c sees gossip, check_node.c the proxy,
 * check_routes.c a snapshot. */
#pragma once

#include <gossamer/slice.h>

#include "mesh/api/check_lines.h"

struct core_view;
struct node;
struct host_target;
struct snapshot;
struct survey;

void check_node_put(struct check_lines *l, const struct node *n);
void check_membership_put(struct check_lines *l, const struct node *n, const struct core_view *v);
void check_identity_put(struct check_lines *l, const struct node *n); /* certificates.c */
void check_mesh_put(struct check_lines *l, const struct node *n, const struct core_view *v);
/* digests: the responses of the other nodes to GET /api/v1/digest */
void check_policy_put(struct check_lines *l, const struct node *n, const struct survey *digests);

/* A hash of the versions that this node routes by: equal on nodes that route alike. */
#define CHECK_DIGEST_TEXT 33
void check_digest(const struct node *n, char out[CHECK_DIGEST_TEXT]);
/* How many nodes have another one? */
size_t check_differing(const struct node *n, const struct survey *digests);

/* A share of the requests to a service that has no healthy endpoint. Zeroed to start. */
struct check_share {
    uint32_t rule, next; /* index of the rule; of its next destination */
    bool certain;        /* the requests fail; otherwise they go to unhealthy endpoints */
    char text[640];      /* "10 % of the requests to web fail: subset v2 has no healthy instance" */
    char hint[400];      /* the command to type next */
};
/* while (check_next_share(root, t, ns, &at)) - ns: the namespace of short service names */
bool check_next_share(const struct snapshot *root, const struct host_target *t, struct gs_slice ns,
                      struct check_share *at);
/* All services and virtual hosts, as callers of a namespace see them. *at starts at 0. */
bool check_next_target(const struct snapshot *root, struct gs_slice ns, uint32_t *at,
                       struct host_target *out);
