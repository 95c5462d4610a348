/* build.h - declares the steps that compile the catalog into a snapshot. A snapshot consists of
 * immutable "blobs": one for each service, and one for each host that has rules. The resolve_*()
 * functions find the policy that applies, and most others build a part of a blob. */
#pragma once

#include <gossamer/limits/policy.h>
#include <gossamer/limits/services.h>

#include "mesh/model/catalog/catalog.h"

/* ---- how policy applies to a service (resolve.c) ---- */

/* Finds the VirtualServices in `index` that apply to the service s, or to `host` if s is NULL.
 * Stores them in `out` by precedence, and returns how many. The list ends with the first one that
 * is for the callers of all namespaces, because no caller would get past it. */
#define ROUTE_TABLES_MAX 64
size_t resolve_policies(const struct model *m, const struct object_index *index,
                        const struct catalog_service *s, struct gs_slice host,
                        const struct object *out[ROUTE_TABLES_MAX]);
struct object_list { /* a vector, for the macros of vec.h */
    const struct object **items;
    size_t count, cap;
};
/* Appends all objects in `index` for the service s, or for `host` if s is NULL. Those that name the
 * host come before wildcards, and among equals the oldest comes first. */
void resolve_objects(const struct model *m, const struct object_index *index,
                     const struct catalog_service *s, struct gs_slice host,
                     struct object_list *out);
/* Returns the route that callers in this node's namespace use for the service, or NULL if there is
 * none. An HTTPRoute or GRPCRoute takes precedence over a VirtualService. If several of those
 * apply, it returns the first. */
const struct object *resolve_policy(const struct model *m, const struct catalog_service *s);
/* Appends the keys and hashes of the DestinationRules that apply to a service. */
void resolve_rules(const struct model *m, const struct catalog_service *s, struct gs_buf *out);
/* resolve_first_rule() returns the first DestinationRule that applies to all callers of a service.
 * resolve_service_traffic() returns the first trafficPolicy among such rules. Both return NULL if
 * there is none. */
const struct object *resolve_first_rule(const struct model *m, const struct catalog_service *s);
const struct dr_traffic *resolve_service_traffic(const struct model *m,
                                                 const struct catalog_service *s);
/* Returns the DestinationRule for all callers that defines `subset`. If subset is NULL, it returns
 * the rule that has the service's trafficPolicy. The result is NULL if there is no such rule. */
const struct object *resolve_rule_of(const struct model *m, const struct catalog_service *s,
                                     const struct dr_subset *subset);
/* Is the DestinationRule "selective": only for the callers in its namespace, or some of them? */
bool resolve_is_selective(const struct model *m, const struct object *o,
                          const struct catalog_service *s);
/* Stores the DestinationRules that apply to only some callers of a service in `out`, by precedence.
 * Returns how many. */
size_t resolve_selective_rules(const struct model *m, const struct catalog_service *s,
                               const struct object *out[SELECTIVE_RULES_MAX]);
/* The subsets of a service that all callers have. Returns how many. */
size_t resolve_general_subsets(const struct model *m, const struct catalog_service *s,
                               const struct dr_subset *out[SUBSETS_MAX]);
/* Like resolve_general_subsets(), followed by the subsets that only selective rules define. */
size_t resolve_subsets(const struct model *m, const struct catalog_service *s,
                       const struct dr_subset *out[SUBSETS_MAX]);
/* The most subsets and variants of them that the service could have with only these selective
 * rules. */
uint32_t resolve_variant_count(const struct model *m, const struct catalog_service *s,
                               const struct object *const *selective, size_t count);
struct traffic { /* the sections of trafficPolicy that apply; NULL: defaults */
    const struct dr_outliers *outliers;
    const struct dr_pool *pool;
    const struct dr_balancer *balancer;
    const struct dr_tls *tls;
    const struct dr_budget *budget;
};
/* Merges the trafficPolicy of a service, which may be NULL, with that of a subset, for one port. If
 * subset is NULL, the result is for the whole service. */
struct traffic resolve_traffic(const struct dr_traffic *of_service, const struct dr_subset *subset,
                               uint16_t port);
/* Fills *out from outlierDetection. Returns false if there is none; *out then has the defaults. */
bool resolve_outliers(const struct traffic *t, struct outlier_policy *out);
/* Fills *out from connectionPool and retryBudget. Returns false if there is neither. */
bool resolve_connections(const struct traffic *t, struct connection_policy *out);

struct resolved {
    const struct catalog_service *service; /* NULL: unknown host or port */
    uint32_t subset;                       /* index; UINT32_MAX: not defined */
};
/* Finds the service and subset of the destination d. `host` is the canonical form of d's host, and
 * `ns` is the namespace of the object that contains d. */
struct resolved resolve_destination(const struct model *m, const struct vs_destination *d,
                                    struct gs_slice host, struct gs_slice ns,
                                    uint16_t request_port);
/* Like resolve_destination(), but takes the host as it is written in t. */
struct resolved resolve_target(const struct model *m, const struct vs_target *t, struct gs_slice ns,
                               uint16_t request_port);

/* How a value is compared, and with which text. MATCH_PRESENT: any value matches. */
enum match_kind resolve_text(const struct vs_text_match *m, struct gs_slice *text);

struct condition {        /* one condition of a match, other than its path */
    struct gs_slice name; /* of a header, ":method" or ":authority" */
    const struct vs_text_match *value;
    /* The condition is negated: the request must not have this header with a matching value. */
    bool without;
    bool query; /* name is a query parameter */
};
#define CONDITIONS_MAX (3 * POLICY_HEADERS_MAX + 8)
/* Returns true if the match applies to callers in the mesh, and false if it is only for
 * gateways. */
bool resolve_is_for_mesh(const struct vs_match *m);
/* Returns why the match can apply to no request to this port: "port 81" if it is for that other
 * port, or "gateways" if it is only for gateways. The result is empty if the match can apply. */
struct gs_slice resolve_mismatch(const struct vs_match *m, uint16_t port, struct gs_arena *a);
size_t resolve_conditions(const struct vs_match *m, struct condition out[CONDITIONS_MAX]);

/* ---- blobs (build.c, build_names.c) ---- */

/* A hash of everything that the blob of s is built from. It uses s->rules_hash. */
void build_input_hash(const struct model *m, const struct catalog_service *s, uint64_t hash[2]);
void build_rules_hash(const struct model *m, const struct catalog_service *s, uint64_t hash[2]);
/* Builds the blob of s, the immutable form of the service that workers read, and calls
 * service_blob_seal() on it. It also gives each instance of s its tracker, which holds the state
 * that outlives snapshots. */
struct service_blob *build_blob(struct model *m, struct catalog_service *s);
/* Builds the table of host names. Only the touched shards are built anew. */
struct names *build_names(const struct model *m);
/* Returns the cumulative weights of the endpoints, or NULL if all weights are equal. */
const uint32_t *build_weights(const struct endpoint *const *list, uint32_t count,
                              struct gs_arena *a);

/* ---- services outside the mesh, and TLS (outside.c) ---- */

const struct service_entry *outside_entry(const struct catalog_service *s); /* NULL: none */
enum service_kind outside_kind(const struct catalog_service *s);
/* Each of these adds the parts for servers outside the mesh, or for TLS, to an endpoint, service or
 * subset that build.c has made. */
void outside_listed(const struct catalog_instance *from, struct endpoint *e, struct gs_arena *a);
void outside_endpoint(const struct external_instance *from, uint32_t stat, struct endpoint *e,
                      struct gs_arena *a);
void outside_addresses(const struct catalog_service *s, struct service *out, struct gs_arena *a);
void outside_subset(const struct catalog_service *s, const struct traffic *t, struct subset *out,
                    struct gs_arena *a);

/* ---- load balancing (balancing.c, hash_table.c) ---- */

/* Builds the balancing policy of a subset whose endpoints are already set. `subsets` is the number
 * of subsets of its service, which limits the size of hash tables. Returns NULL if the default
 * balancing applies. */
const struct balance_policy *build_balance(const struct model *m, const struct traffic *t,
                                           const struct subset *s, uint32_t subsets,
                                           struct gs_arena *a);
/* Estimates the bytes that the hash tables of `subsets` subsets take, if all use this balancer. */
size_t balance_table_bytes(const struct dr_balancer *b, size_t subsets);
/* Both build the hash table of a group, which must not be empty. `max` is the largest number of
 * entries, and must be a prime. */
void hash_table_ring(struct endpoint_group *g, uint32_t min_size, uint32_t max, struct gs_arena *a);
void hash_table_maglev(struct endpoint_group *g, uint32_t prime, uint32_t max, struct gs_arena *a);

/* ---- virtual hosts (hosts.c) ---- */

/* Finds the hosts that have rules, and rebuilds the blobs whose input has changed. To save work, it
 * checks only the hosts that are in a changed shard of the table of names (catalog.touched), or
 * whose rules lead to a service in such a shard. Returns how many blobs it has rebuilt. */
uint32_t hosts_update(struct model *m);
void hosts_check(const struct model *m); /* After a flush, asserts that no change was overlooked. */
void hosts_fini(struct hosts *h);        /* the snapshot hub frees the blobs */

/* ---- objects beyond the limits of a service (left_out.c) ---- */

void left_out_forget(struct model *m, const uint64_t shards[NAMES_SHARDS / 64]);
/* A host can use only a limited number of VirtualServices (ROUTE_TABLES_MAX). This marks those
 * beyond the limit as left out. `used` and `count` are the result of resolve_policies(). `host` is
 * required even if s is given. */
void left_out_find_routes(struct model *m, const struct object_index *index,
                          const struct catalog_service *s, struct gs_slice host,
                          const struct object *const *used, size_t count);
/* A service can have only a limited number of subsets, and of DestinationRules for only some of its
 * callers. This marks the DestinationRules that exceed either limit, so that left_out_host()
 * reports them. */
void left_out_find_rules(struct model *m, const struct catalog_service *s);
/* Returns a host for which the active object o, or one of its subsets, is left out. `what` selects
 * between the two. The result is empty if there is no such host. */
struct gs_slice left_out_host(const struct object *o, enum left_out what);

/* ---- port_quota.c ---- */

/* Sets is_over_quota of each service whose policy does not fit into the memory that is allowed for
 * it. Call it after policy objects or the nodes' offers of services have changed. */
void port_quota_update(struct model *m);

/* ---- parts of a blob (rules.c, actions.c) ---- */

/* Both compile the rules of a VirtualService for a port: build_routes() its http rules, and
 * build_connection_routes() its tls and tcp rules. */
struct route_table build_routes(const struct model *m, const struct object *o, uint16_t port,
                                struct gs_arena *a);
struct route_table build_connection_routes(const struct model *m, const struct object *o,
                                           uint16_t port, struct gs_arena *a);
/* Does a match of the VirtualService name this port? All ports that no match names get the same
 * rules, apart from where the destinations lead. */
bool build_depends_on_port(const struct object *o, uint16_t port);
struct route_match build_match(struct gs_arena *a, uint16_t port, const struct vs_match *from);
struct gs_slice build_lower(struct gs_arena *a, struct gs_slice s); /* a copy in lower case */
struct text_match build_text_match(struct gs_arena *a, const struct vs_text_match *from);
/* Compiles what a rule does besides choosing a destination. Returns NULL if it does nothing
 * else. */
const struct route_actions *build_actions(const struct model *m, struct gs_slice ns,
                                          struct gs_arena *a, uint16_t port,
                                          const struct vs_rule *from);
void build_edits(struct gs_arena *a, const struct vs_headers *from,
                 const struct header_edits *out[EDITS]);
/* Joins the texts with commas, as in "a,b". */
struct gs_slice build_join(struct gs_arena *a, const struct policy_text *items, size_t count);

/* Builds the price table from the Pricing objects (pricing.c). Returns NULL if the table of the
 * current snapshot is still right. */
struct price_table *pricing_build(const struct model *m);

/* ---- HTTPRoutes, GRPCRoutes (http_routes.c, http_filters.c) and RateLimits (rates.c) ---- */

/* Finds the HTTPRoutes and GRPCRoutes that apply to a service. If a namespace has both kinds for
 * the service, only its GRPCRoutes are returned. out must be empty. */
void http_routes_find(const struct model *m, const struct catalog_service *s,
                      struct object_list *out);
/* Builds one table for each namespace that has routes, and returns how many. The table of the
 * service's own namespace comes last. `out` must have room for routes->count tables. */
uint32_t http_routes_build(const struct model *m, const struct catalog_service *s,
                           const struct object_list *routes, struct gs_arena *a,
                           struct route_table *out);
struct ordered_match {
    const struct route_match *match;
    size_t rule; /* its index in the route */
};
/* The matches of one route, in the order in which they are tried. They are in the arena. */
struct ordered_match *http_routes_order(const struct http_route *route, struct gs_arena *a,
                                        size_t *count);
struct http_building {
    const struct model *m;
    struct gs_slice ns; /* of the route */
    uint16_t port;      /* of the service */
    struct gs_arena *arena;
};
struct resolved http_routes_resolve(const struct http_building *b, const struct hr_ref *to);
/* Compiles the filters of a rule or a backend. Returns NULL if there are no filters. */
const struct route_actions *http_filters_build(const struct http_building *b,
                                               const struct hr_filter *items, size_t count);

/* Compiles the RateLimits in `objects` into the limits of the virtual host `out`. */
void rates_build(const struct object_list *objects, const struct catalog_service *s,
                 struct gs_arena *a, struct virtual_host *out);

/* ---- Rollouts (rollouts.c) ---- */

struct rollout;
/* The Rollouts in the namespace of the service, oldest first. out must be empty. */
void rollouts_of(const struct model *m, const struct catalog_service *s, struct object_list *out);
/* Finds the Rollout that may set weights. That is the oldest running Rollout, or if none is
 * running, the one that ended last. */
bool rollouts_current(const struct model *m, const struct catalog_service *s, struct rollout *out);
/* Appends to `out` all data that the result of rollouts_apply() depends on, apart from the routes.
 * The data is hashed to detect whether a rebuild is needed. */
void rollouts_input(const struct model *m, const struct catalog_service *s, struct gs_buf *out);
/* If a rollout controls the weights of the service s, writes these weights into the rules of the
 * newly built virtual host `out`. */
void rollouts_apply(const struct model *m, const struct catalog_service *s, struct gs_arena *a,
                    struct virtual_host *out);
/* Returns rule number i of a virtual host, counted across all its tables, or NULL after the
 * last. */
const struct route_rule *rollouts_rule_at(const struct virtual_host *v, size_t i);
/* The index of the backend for a version of the service; UINT32_MAX: none. */
uint32_t rollouts_backend(const struct route_rule *rule, const struct catalog_service *s,
                          struct gs_slice version);
/* Returns whether the rollout sets the weights of this rule. If so, *out describes how. */
bool rollouts_match_rule(const struct rollout *r, const struct route_rule *rule,
                         const struct catalog_service *s, struct route_rollout *out);

/* ---- the policy that controls access (rulesets.c) ---- */

/* Appends the hashes of the objects that may apply to the local instances of a service. */
void rulesets_input(const struct model *m, const struct catalog_service *s, struct gs_buf *out);
/* Sets the ruleset, which is the compiled access policy, of each endpoint of the blob for which
 * rulesets_apply_to() is true. */
void rulesets_build(const struct model *m, struct service_blob *b, struct endpoint *endpoints);
/* Can the endpoint have a ruleset, that is, does this node enforce access policy for it? */
bool rulesets_apply_to(const struct model *m, const struct endpoint *e);
/* Is a ServiceEntry unused because it has crashed the node? See snapshot.lacks_entry. */
bool rulesets_lack_entry(const struct model *m);
/* Returns a hash of all policy objects from which rulesets are compiled. */
uint64_t rulesets_policy_hash(const struct model *m);
/* Builds the table of endpoints that their service no longer lists, for the next snapshot
 * (unlisted.c). Call it once all blobs are built. Returns NULL if the table has not changed. */
struct unlisted *unlisted_build(const struct model *m);
/* Does the object apply to this instance? */
bool rulesets_select(const struct model *m, const struct policy_object *o, const struct service *s,
                     const struct endpoint *e);
/* The ids of the services of the snapshot that the security object may select. */
struct selection rulesets_services(const struct model *m, const struct policy_object *o);
void rulesets_selection_fini(struct selection *s);
/* Loops over each endpoint `e`, and its service `s`, that the security object selects. A `break`
 * goes on with the next service. It declares a variable, so a block can have only one. */
#define RULESETS_EACH_SELECTED(s, e, m, object)                                                    \
    struct selection s##_ids GS_CLEANUP(rulesets_selection_fini) = rulesets_services(m, object);   \
    GS_EACH_AT(const struct service, s,                                                            \
               snapshot_service(snapshot_current((m)->o.hub), s##_ids.items[s##_at]),              \
               s##_ids.count)                                                                      \
    GS_EACH(const struct endpoint, e, s->endpoints, s->endpoint_count)                             \
        if (rulesets_select(m, object, s, e))
/* Asserts that the indexes of selection.h find all that a test of each pair finds. */
void rulesets_check(const struct model *m);
/* Does the object apply to any endpoint of the service? */
bool rulesets_select_any(const struct model *m, const struct policy_object *o,
                         const struct service *s);

struct authz_condition;
/* jwt_rules.c. Compiles one rule of a RequestAuthentication. The caller sets the rule's name. */
struct authn_rule *jwt_rules_build(const struct object *o, const struct ra_rule *r,
                                   struct gs_arena *a);
/* Sets the claim that the condition c tests. `brackets` is the claim's path, such as "[a][b]". */
void jwt_rules_claim(struct authz_condition *c, struct gs_slice brackets, struct gs_arena *a);

/* ---- served.c ---- */

void served_add(const struct model *m, const struct catalog_service *s, struct names *out);
