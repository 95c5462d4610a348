/* check_parts.h - declares the checks that check.c calls. Each check_*_put() function adds its
 * findings to a struct check_lines. The README lists which file checks what. */
#pragma once

#include <gossamer/base/slice.h>

#include "mesh/node/api/check/check_lines.h"
#include "mesh/node/api/check/check_recent.h"

struct core_view;
struct gs_id;
struct node;
struct history_key;
struct host_target;
struct overview;
struct problems;
struct snapshot;
struct survey;
struct survey_answer;
struct tree;

struct check_answers {
    struct survey *digests;   /* the other nodes' responses to GET /api/v1/digest */
    struct ports *ports;      /* the results of testing the other nodes' ports from here */
    struct survey *ways_back; /* a few other nodes' results of testing this node's ports */
    struct overview *overview;
    struct recent_services troubled;
    struct survey
        *calls; /* the other nodes' recent calls to those services; NULL if there are none */
};

/* Copies a text field from the JSON response of another node. `out` is empty if there is none. */
#define CHECK_FIELD_TEXT 384
void check_read_field(const struct survey_answer *a, const char *key, char out[CHECK_FIELD_TEXT]);

void check_node_put(struct check_lines *l, const struct node *n);
/* Returns true if it reports that this node's key is probably wrong. Call it early, because a wrong
 * key causes other findings. */
bool check_key_put(struct check_lines *l, const struct node *n, const struct core_view *v,
                   const struct ports *ports);
void check_alone_put(struct check_lines *l, const struct node *n, const struct core_view *v,
                     const struct ports *ports);
void check_membership_put(struct check_lines *l, const struct node *n, const struct core_view *v);
/* Returns true if it reports that this node is banned. The other nodes then ignore this one, which
 * the network check would mistake for a firewall. */
bool check_ban_put(struct check_lines *l, const struct node *n);
/* Adds the findings about certificates and mesh keys. It is defined in certificates.c. */
void check_identity_put(struct check_lines *l, const struct node *n);
/* Adds the findings about invites, and returns the number of limited nodes. */
size_t check_invites_put(struct check_lines *l, const struct node *n, const struct core_view *v);
void check_caps_put(struct check_lines *l, const struct node *n, const struct core_view *v);
void check_mesh_put(struct check_lines *l, const struct node *n, const struct core_view *v);
void check_keys_put(struct check_lines *l, const struct node *n);
struct service;
/* Is a request to the service likely to reach an endpoint? */
bool check_routes_can_serve(const struct snapshot *root, const struct service *s);
/* The first adds the member "mesh_targets" to this node's digest. The second reports those of all
 * nodes, and the other problems of shared services. */
void check_holders_write(const struct node *n, struct json_out *j);
void check_holders_put(struct check_lines *l, const struct node *n, const struct survey *digests);
void check_quarantine_put(struct check_lines *l, const struct node *n);
/* Adds the objects that may have been deleted while this node was away. */
void check_find_doubtful(const struct node *n, struct check_names *out);
void check_policy_put(struct check_lines *l, const struct node *n,
                      const struct check_answers *found);
void check_network_put(struct check_lines *l, const struct node *n,
                       const struct check_answers *found);
/* Did the test of the inbound port of the node with this id fail? */
bool check_is_cut_off(const struct ports *ports, const struct gs_id *id);
/* Adds the services whose A2A agent card names a host that bypasses the mesh. */
void check_find_stray_cards(const struct node *n, struct check_names *out);
void check_traffic_put(struct check_lines *l, const struct node *n,
                       const struct check_answers *found);

/* Has the service of these past calls been removed from the mesh? */
bool check_service_is_gone(const struct node *n, const struct history_key *key);
/* Has their caller or their service been deleted together with its namespace in Kubernetes? */
bool check_is_deleted(const struct node *n, const struct history_key *key);

/* Fewer failures are ignored, so that a monitoring probe that runs `check` does not flap. */
#define CHECK_FAILURES_MIN 3
struct check_count {
    uint64_t requests, failed;
};
enum check_result check_judge(struct check_count minute, struct check_count seconds);
/* Judges the recent requests of this node's callers, and adds an item "failing" to its report for
 * each destination that deserves a finding. */
void check_write_failures(const struct node *n, struct json_out *j);
/* Adds each caller on this node that the mesh has refused to the list for its result. */
void check_find_refusals(const struct node *n, struct check_names by_result[CHECK_RESULTS]);
void check_overdue_put(struct check_lines *l, const struct problems *all);
void check_overload_put(struct check_lines *l, const struct problems *all);
void check_endpoints_put(struct check_lines *l, const struct overview *o);
void check_limits_put(struct check_lines *l, const struct node *n);
/* Repeats the findings that other nodes have about themselves. */
void check_elsewhere_put(struct check_lines *l, const struct overview *o);
void check_refusals_put(struct check_lines *l, const struct node *n, const struct survey *digests);

/* check_digest() hashes the versions of the policy objects that this node routes by. Two nodes have
 * the same digest if they use the same policy. */
#define CHECK_DIGEST_TEXT 33
void check_digest(const struct node *n, char out[CHECK_DIGEST_TEXT]);
/* Returns how many nodes have reported a digest that differs from this node's. */
size_t check_differing(const struct node *n, const struct survey *digests);

/* Describes a part of a service's requests, such as the 10 % for one subset, for which there is no
 * healthy endpoint. The struct is also the iterator of check_next_share(), so zero it before the
 * first call. */
struct check_share {
    uint32_t rule, next; /* the index of the rule, and that of its next destination */
    bool certain;        /* the requests fail; otherwise they go to unhealthy endpoints */
    char text[640];      /* "10 % of the requests to web fail: subset v2 has no healthy instance" */
    char hint[400];      /* the command to type next */
};
/* Finds the next part of the requests to t that has no healthy endpoint, and describes it in *at.
 * Returns false if there are no more. In the suggested command, services of namespace `ns` are
 * named without their namespace. */
bool check_next_share(const struct snapshot *root, const struct host_target *t, struct gs_slice ns,
                      struct check_share *at);
/* Iterates over all services and virtual hosts, as callers in namespace `ns` see them. *at starts
 * at 0. Returns false at the end. */
bool check_next_target(const struct snapshot *root, struct gs_slice ns, uint32_t *at,
                       struct host_target *out);
