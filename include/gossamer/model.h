/* model.h - the model collects this node's services, the records of other nodes and the operators'
 * policy, and compiles them into snapshots for the proxy. It also validates changes of policy, and
 * lists its content for the API. It runs on the control thread, and depends on neither gossip nor
 * libuv.
 *
 *     model_set_service, model_set_health ──┐
 *     model_set_node, model_on_endpoints ───┼─▶ catalog ──model_flush──▶ snapshot_publish
 *     model_on_record, model_on_transaction ┘      └──model_next_own──▶ records to publish
 *
 * The data path sees changes only after model_flush(), so changes made together take effect
 * together. Times are monotonic milliseconds of the clock that workers use in struct tracker. */
#pragma once

#include <gossamer/grant.h>
#include <gossamer/policy.h>
#include <gossamer/base/resolve.h>
#include <gossamer/site.h>
#include <gossamer/snapshot.h>

struct caller;
struct model;

struct model_options {
    struct gs_id id; /* of this node */
    struct gs_slice node, zone;
    struct gs_slice ns; /* this node's namespace, to which short service names belong */
    /* The root namespace. Its DestinationRules apply to a service for which no other namespace has
     * one. */
    struct gs_slice root_ns;
    struct trackers *trackers; /* this and the next two must outlive the model */
    struct snapshot_hub *hub;
    struct stat_names *stat_names;
    /* kubernetes.api_policy_only: routes come only from Kubernetes. A WeightOverride may then
     * change weights, but not add or remove a destination. */
    bool api_policy_only;
    struct gs_slice site; /* of this node; empty: SITE_DEFAULT */
};

struct model *model_new(const struct model_options *o); /* copies all strings */
void model_free(struct model *m);

/* ---- services of this node ---- */

struct model_instance {
    struct gs_addr addr;
    const struct policy_pair *labels;
    size_t label_count;
    bool leaving;        /* the instance is draining, also for this node's own requests */
    const char *account; /* its service account; NULL: not known */
    enum exclusion when_unhealthy;
    struct serving serving;
};

struct model_service {
    struct gs_slice ns, name; /* the name may hold dots */
    uint16_t port;            /* the port that callers use */
    struct gs_slice protocol; /* for display */
    const struct model_instance *instances;
    size_t instance_count;
    /* Other sites may call these instances, and this site uses theirs. If Kubernetes has a Service
     * of this name and port, that Service decides instead. */
    bool is_exported;
};

/* Adds or replaces a service (copied). Instances that remain keep their health; new ones are
 * pending.
 * returns  GS_E_LIMIT if SERVICES_MAX or SERVICE_ENDPOINTS_MAX is exceeded, or if the service's
 *          record, which has all its ports, would be larger than OBJECT_BYTES_MAX;
 *          GS_E_INVALID if other nodes would refuse the record */
gs_err model_set_service(struct model *m, const struct model_service *s, struct gs_why *why)
    GS_MUST_CHECK;
/* Makes the checks of model_set_service(), except for SERVICES_MAX, and changes nothing. */
gs_err model_check_service(struct model *m, const struct model_service *s, struct gs_why *why)
    GS_MUST_CHECK;
void model_remove_service(struct model *m, struct gs_slice ns, struct gs_slice name, uint16_t port);
/* Records the result of an instance's health check. TIER_PENDING means that it was checked, but has
 * never been healthy. Returns GS_E_NOT_FOUND if the instance does not exist (any more). */
gs_err model_set_health(struct model *m, struct gs_slice ns, struct gs_slice name, uint16_t port,
                        const struct gs_addr *addr, enum endpoint_tier tier);
/* Records whether an instance is *silent*, which means that its health checks have timed out for
 * STREAM_DEAD_MS. Returns true if that is a change. */
bool model_set_silent(struct model *m, struct gs_slice ns, struct gs_slice name, uint16_t port,
                      const struct gs_addr *addr, bool is_silent);

/* Appends "\nNS/NAME ADDRESS PORT " for each instance of this node that is in use: either the
 * current snapshot lists it, or it is no longer listed but still has requests in flight. When one
 * of those requests ends, the callback of snapshot_hub_on_adopt() is called. In a take-over, the
 * old and the new process exchange this text. They may be of different versions, so the format must
 * not change. */
void model_instances_in_use(const struct model *m, struct gs_buf *out);
/* Makes the next flush end the requests and connections of a local instance that the current
 * snapshot no longer lists. Port 0 stands for all ports. Returns false if there is nothing to
 * end. */
bool model_close_instance(struct model *m, const char *ns, const char *name, uint16_t port,
                          const struct gs_addr *addr);

/* Turns the publishing of this node's services on or off. It is off at first, and model_next_own()
 * then returns nothing. */
void model_set_published(struct model *m, bool published);
/* Publishes the services even before model_set_published(), but with all instances pending. Other
 * nodes then respond to requests for them with 503 instead of 404. Without this call, gossip would
 * withdraw the records that this node published before its restart. */
void model_announce_services(struct model *m);
/* While a node settles, it publishes a new service only once model_set_published() was called and
 * all instances of the service have had a health check. Otherwise each service of a new node would
 * travel through the whole mesh twice within moments: first as pending, and then as healthy. */
void model_set_settling(struct model *m, bool settling);
/* Publishes all services as draining, also those that a former run of this node left behind, and
 * even if publishing was off. Does not change how this node itself uses them. */
void model_set_draining(struct model *m);

struct model_own { /* a record of kind MODEL_KIND_ENDPOINTS; borrowed until the next call */
    struct gs_slice key, value;
    bool removed; /* delete the record; value is empty */
};
/* Gets the next record of this node that has changed since it was last returned. Call it in a loop
 * after every change of services. It is cheap if nothing has changed. */
bool model_next_own(struct model *m, struct model_own *out);

/* ---- services outside the mesh ---- */

struct model_target_origin {  /* one target of `external` in the configuration */
    struct gs_slice ns, name; /* of the service */
    uint16_t port;
    enum workload_protocol protocol;
    struct origin origin;
    uint16_t origin_port;
    uint8_t priority; /* 0: the first target */
    bool is_shared;   /* other nodes may call the service through this one */
};
/* Replaces all targets with a copy of these. Other nodes learn only about the shared ones,
 * and never get their keys. */
void model_set_targets(struct model *m, const struct model_target_origin *targets, size_t count);

struct model_holders { /* the nodes that share one service, including this one */
    uint32_t live;
    struct gs_slice first;     /* the name of a live one */
    struct gs_slice differing; /* that of a live one with other targets than `first`; or empty */
    struct gs_slice hidden;    /* a node whose instances of the service get no calls; or empty */
    bool is_open;              /* no AuthorizationPolicy restricts the service to certain calls */
};
/* Describes the holders of a service of the current snapshot. Returns false if it has none. The
 * texts are borrowed until the model changes. */
bool model_holders(const struct model *m, const struct service *s, struct model_holders *out);

/* When the next DNS lookup for a host name of a ServiceEntry is due; UINT64_MAX: there is none. */
uint64_t model_lookup_due_ms(const struct model *m);
/* Returns the name whose lookup is due, borrowed until the next flush. The name is not due again
 * before model_on_lookup(). `known` gets its current addresses, at most RESOLVED_MAX. */
const char *model_take_lookup(struct model *m, struct gs_addr *known, uint32_t *count);
/* Passes in the result of a lookup. After a failure, the last addresses stay in use. Returns true
 * if the model needs a flush. */
bool model_on_lookup(struct model *m, uint64_t now_ms, const struct gs_resolve *r);
/* The looked-up name at this index, with its current addresses; all borrowed. NULL: there are no
 * more. */
const char *model_name_at(const struct model *m, size_t at, const struct gs_addr **addrs,
                          uint32_t *count);
/* In a take-over, restores a name and the addresses that the old process had for it. The next flush
 * drops the name if no ServiceEntry has it. */
void model_restore_name(struct model *m, const char *host, const struct gs_addr *addrs,
                        uint32_t count);

/* ---- Kubernetes Services ---- */

/* Nodes also publish some pods whose traffic the mesh does not capture, and mark them with this
 * label. Such an instance does not become an endpoint, because the endpoint for the pod comes from
 * the EndpointSlice. The instance only permits plaintext to that endpoint, and supplies the pod's
 * labels for subsets. */
#define MODEL_UNMESHED_LABEL "gossamer.dev/unmeshed"
/* The label's value for a pod that is about to leave the mesh. The pod's own node still treats it
 * as meshed. */
#define MODEL_UNMESHED_SOON "soon"

struct model_cluster_endpoint { /* of an EndpointSlice */
    /* With an ExternalName, the family is 0 and only the port is set. */
    struct gs_addr addr;
    enum endpoint_tier tier; /* healthy, draining or pending */
    const char *host;        /* the name of its node, or the ExternalName; may be "" */
    const char *zone;        /* its locality; may be "" */
    /* The endpoint is a pod that should be in the mesh. So if the pod's node is a member of the
     * mesh, we expect that node to publish the pod as an instance. */
    bool is_expected;
    /* The Service's trafficDistribution makes this node prefer the endpoint. */
    bool is_near;
};

struct model_cluster_port {
    uint16_t port;
    enum workload_protocol protocol;
    const struct model_cluster_endpoint *endpoints;
    size_t endpoint_count;
    /* The port counts as HTTP, but no appProtocol confirms that. So it may carry TLS instead. */
    bool may_be_tls;
};

struct model_cluster_service {
    struct gs_slice ns, name;
    const struct model_cluster_port *ports;
    size_t port_count;  /* 0: the Service is deleted */
    bool has_affinity;  /* sessionAffinity: ClientIP */
    bool is_node_local; /* internalTrafficPolicy: Local */
    bool is_exported;   /* it has the label SITE_EXPORT_LABEL */
    uint64_t selector;  /* a hash of its selector; 0: it has none */
};
/* Adds, replaces or removes a Kubernetes Service (copied). Nodes publish the pods that are in the
 * mesh as instances. The Service's remaining endpoints are used beside those instances, but only by
 * this node, which does not publish them.
 * returns  GS_E_LIMIT: too many ports; GS_E_TOO_LARGE: too many endpoints, in the namespace or in
 *          all. The Service is then removed, and its endpoints are not read. */
gs_err model_set_cluster_service(struct model *m, const struct model_cluster_service *s)
    GS_MUST_CHECK;
#define MODEL_NAMESPACE_PORTS_MAX 4096
#define MODEL_NAMESPACE_ENDPOINTS_MAX 16384 /* an endpoint counts once for each of its ports */
/* Sets whether this node publishes each Kubernetes Service that both sides export, even if it has
 * none of its pods. A few Nodes must do that, because otherwise the VMs of the site would forget
 * that the Service is exported just when its last pod has gone, and they need the other sites. */
void model_speak_for_cluster(struct model *m, bool speaks);
/* Does an active DestinationRule define subsets for this host, "NAME.NS"? */
bool model_has_subsets(const struct model *m, struct gs_slice host);
/* Does the namespace have meshed pods, on any node? */
bool model_has_pods(const struct model *m, struct gs_slice ns);

/* The name and the locality of this node. Both end with a NUL, and last until the next change. */
struct gs_slice model_own_name(const struct model *m);
struct gs_slice model_own_zone(const struct model *m);
const char *model_own_site(const struct model *m);
bool model_set_own_zone(struct model *m, struct gs_slice zone); /* copied; false: no change */

/* ---- other nodes ---- */

enum model_node_state {
    MODEL_NODE_UNKNOWN, /* remembered from before this node started, not seen since */
    MODEL_NODE_UP,
    MODEL_NODE_DOWN, /* dead */
    MODEL_NODE_GONE, /* it left the mesh */
};

struct model_node {
    struct gs_id id;
    struct gs_slice name, zone;
    struct gs_addr mesh; /* where it accepts mesh connections; family 0: unknown, or it does not */
    enum model_node_state state;
    /* The node's boot number, which rises with each of its starts. After a new start, the node's
     * endpoints are no longer ejected for their earlier failures. */
    uint64_t boot;
    struct terms terms; /* what its invite allows (grant.h); zeroed for a full node */
    /* If the name of the site is empty, the node has published nothing yet, and counts as near. */
    struct site_place place;
};

/* Sets the Kubernetes cluster that this node is in, from site_cluster_of(). The Nodes of other
 * clusters are then far (site.h). Returns false if the cluster was already set to this value. */
bool model_set_own_cluster(struct model *m, uint64_t cluster);
/* Returns the cluster of another node, or 0 if it is in none or is unknown. */
uint64_t model_node_cluster(const struct model *m, const struct gs_id *id);
bool model_node_is_far(const struct model *m, const struct gs_id *id); /* false if it is unknown */
bool model_node_is_in_site(const struct model *m,
                           const struct gs_id *id); /* in that of this node */
/* Is another node of our site in the given cluster? Dead nodes count, but not those that have
 * left. */
bool model_has_cluster(const struct model *m, uint64_t cluster);
/* Iterates over the services that our site exports in vain: another site has a service of that
 * name, but does not export it, or only on other ports. Set *at to 0 to start. The texts are
 * borrowed until the next change. */
bool model_next_unshared(const struct model *m, size_t *at, struct gs_slice *ns,
                         struct gs_slice *name);
/* Is any node in another site than this one? Tables then show the site. */
bool model_has_sites(const struct model *m);

/* Adds or updates another node (copied). Its state decides what happens to its endpoints:
 *   DOWN     they are lost: used only if nothing better is left, and withdrawn after LOST_KEPT_MS
 *   GONE     they are withdrawn at once
 *   UNKNOWN  they are lost, without a time limit
 * While the node's `mesh` address is unknown, its endpoints are pending. */
void model_set_node(struct model *m, uint64_t now_ms, const struct model_node *n);
/* What the invite of another node allows (grant.h); borrowed until the next change. NULL: the node
 * is not known yet. */
const struct terms *model_node_terms(const struct model *m, const struct gs_id *id);
/* Removes the node and its endpoints. */
void model_remove_node(struct model *m, const struct gs_id *id);

#define MODEL_KIND_ENDPOINTS 32 /* record kind: the instances of one service on one node */
/* The record kind in which nodes share their observations about endpoints (mesh/node/evidence.h).
 * The model ignores it. */
#define MODEL_KIND_EVIDENCE 33

/* ---- records ---- */

/* A record that is passed to the model. The model copies what it needs, so the pointers need to be
 * valid only during the call. */
struct model_record {
    uint16_t kind;
    struct gs_slice key, value;
    bool deleted;
    struct gs_version version;
    uint64_t born_hlc;
    uint64_t transaction; /* 0: written on its own */
    uint32_t transaction_count;
    struct gs_digest hash;
    /* If Kubernetes has a newer version of the object that the node refuses, this is the reason;
     * otherwise NULL. `value` is then the last good version, or empty. */
    const char *refusal;
    /* If that newer version is quarantined, because reading it crashes the node, this is its
     * gs_subject_id() (base/quarantine.h); otherwise 0. */
    uint64_t quarantined;
    bool is_doubtful; /* the object may have been deleted while this node was away */
};

/* Passes in the current version of a policy record. If that version cannot be used, it is listed as
 * rejected, and the previous version stays active. Returns GS_E_UNSUPPORTED if this build does not
 * know the record's kind. */
gs_err model_on_record(struct model *m, const struct model_record *r, struct gs_why *why);

struct model_member {
    struct gs_slice key;
    struct gs_version version;
};
/* Lists the records that one transaction has written, so that they can take effect together. */
void model_on_transaction(struct model *m, uint64_t id, const struct model_member *members,
                          size_t count);
/* Call this when a starting node has got all records of a ready peer. Whatever a transaction still
 * lacks was probably deleted long ago, so its other objects stop waiting, as on a new node. */
void model_on_caught_up(struct model *m);
/* Call this when the node becomes ready, before the flush. The objects that have no active version
 * then stop waiting for other objects. */
void model_on_ready(struct model *m);

/* Passes in the current version of a record of kind MODEL_KIND_ENDPOINTS. version.writer is the
 * node that owns the record. If the record cannot be used, that node's instances of that service
 * are removed.
 *
 * Pass this node's own records, too. A record that this node published before its restart stays
 * until all instances have been checked, or is withdrawn if the service is no longer configured.
 *
 * A record may arrive before its owner is known. The owner could then be a limited node, whose
 * records are subject to the quota of its invite (grant.h). So all unknown owners together get one
 * such quota. Records that exceed it wait until model_set_node() adds their owner.
 * returns   GS_E_OK, or GS_E_MALFORMED or GS_E_LIMIT with a reason that names record and owner */
gs_err model_on_endpoints(struct model *m, const struct model_record *r, struct gs_why *why);

/* Used by the old process after a take-over, while it finishes its requests. Updates one of this
 * node's own services from the record that the new process has published. */
void model_follow_own(struct model *m, const struct model_record *r);

/* Describes a MODEL_KIND_ENDPOINTS record of another node that the model uses. Borrowed until the
 * next change. */
struct model_endpoints_record {
    struct gs_slice ns, name;
    uint16_t port;
    uint64_t boot, seq; /* its version */
};
/* Iterates over the MODEL_KIND_ENDPOINTS records that the model uses of one other node, in no
 * order:
 *
 *   for (const void *at = NULL; model_next_endpoints_record(m, &owner, &at, &r);) */
bool model_next_endpoints_record(const struct model *m, const struct gs_id *owner, const void **at,
                                 struct model_endpoints_record *out);

struct model_flush_result {
    uint64_t seq;       /* of the published snapshot; 0: nothing was published */
    uint32_t rebuilt;   /* how many blobs (compiled services and hosts) were rebuilt */
    uint32_t activated; /* objects that became active, changed or were removed */
    uint32_t waiting;   /* objects of transactions that are still pending */
};
/* Decides which objects are active and which endpoints are used, and publishes a snapshot. For
 * that, it rebuilds the compiled data (blob) of each service and host that has changed. Cheap if
 * nothing changed. */
struct model_flush_result model_flush(struct model *m, uint64_t now_ms);
/* Returns the time at which model_flush() must be called even if nothing has changed, or UINT64_MAX
 * for never. There are three such deadlines. The endpoints of a dead node are withdrawn after a
 * while. A successful request to an endpoint overrides the report that its node is dead, but only
 * for a limited time. And a pending object stops waiting for others. */
uint64_t model_due_ms(const struct model *m);

struct model_budgets { /* an array as in base/vec.h, sorted by id */
    struct rate_limit *items;
    size_t count, cap;
};
/* Replaces *out with the budgets of all active RateLimits, also for hosts that this node does not
 * know. Their texts are in the arena. Their matches have only the caller's namespace. */
void model_budgets(const struct model *m, struct gs_arena *a, struct model_budgets *out);
/* Finds the service of one of those budgets from its host's name alone. Both texts are borrowed. */
void model_budget_service(const struct model *m, const struct rate_limit *budget,
                          struct gs_slice *ns, struct gs_slice *service);

/* ---- changes by operators ---- */

struct model_key {
    enum policy_kind kind;
    struct gs_slice ns, name;
};

struct model_change {
    /* The objects to write, which have passed policy_validate(). */
    const struct policy_object *const *objects;
    size_t object_count;
    const struct model_key *deletes;
    size_t delete_count;
    bool force; /* apply it even if other objects need what is deleted, or requests would fail */
};

/* Checks what a transaction would do. Errors: it removes a subset that others need, names a port
 * that the service does not have, deletes an object that does not exist, or sends all requests of a
 * service to a subset without endpoints. Warnings: unknown hosts (with suggestions), undefined
 * subsets, rules that no request reaches, and others.
 * returns   GS_E_OK or GS_E_INVALID; GS_E_NOT_FOUND if all errors are missing objects */
gs_err model_check_change(const struct model *m, const struct model_change *c,
                          struct gs_problems *problems) GS_MUST_CHECK;

/* Findings about all stored objects (`gossamer analyze`). */
void model_analyze(const struct model *m, struct gs_problems *problems);
/* Like model_analyze(), for objects from files, without a node. Findings about services are left
 * out. */
void model_analyze_files(const struct policy_object *const *objects, size_t count,
                         struct gs_problems *problems);

struct split_weight {
    struct gs_slice subset;
    uint32_t weight;
};
/* Parses a weight such as "v1=90". Returns GS_E_INVALID with a reason for any other text. */
gs_err split_weight_parse(struct gs_slice text, struct split_weight *out, struct gs_why *why)
    GS_MUST_CHECK;
/* Is a change from Kubernetes held back, because it may end a WeightOverride? */
bool model_awaits_commit(const struct model *m);
/* Computes the change with which `gossamer split` gives `host` these weights, in the arena. It
 * writes the route, or a WeightOverride if a sync would undo an edit, and a DestinationRule if the
 * service has no subsets. `ns` is the namespace for a short host name. The caller sets out->force.
 * returns   GS_E_INVALID if no rule can be changed, a subset is undefined, or all weights are 0 */
gs_err model_split_change(const struct model *m, struct gs_slice host, struct gs_slice ns,
                          const struct split_weight *weights, size_t count, struct gs_arena *arena,
                          struct model_change *out, struct gs_problems *problems) GS_MUST_CHECK;

enum model_maintain_command { MODEL_DRAIN, MODEL_UNDRAIN, MODEL_WEIGHT };
enum model_target { MODEL_TARGET_NODE, MODEL_TARGET_SERVICE };

struct model_maintain {
    enum model_maintain_command command;
    /* As typed: NODE, or SERVICE/INSTANCE, where INSTANCE is NODE, ADDRESS:PORT or
     * ADDRESS:PORT@NODE. */
    struct gs_slice target;
    struct gs_slice ns; /* default namespace of the service */
    uint32_t weight;    /* percent */
    struct gs_slice reason, by;
    /* Make the change even if the target is unknown, or if no endpoint would be left. */
    bool force;
};
/* Computes the change for a drain, an undrain or a new weight, in the arena. Each target has one
 * Maintenance object, whose other settings are kept. If nothing has to be done, the change is empty
 * and a warning is added. If the target is unknown or ambiguous, or a service would lose its last
 * endpoint, an error with suggestions is added.
 * returns   GS_E_OK or GS_E_INVALID */
gs_err model_maintain(const struct model *m, const struct model_maintain *w, struct gs_arena *arena,
                      struct model_change *out, struct gs_problems *problems) GS_MUST_CHECK;

/* ---- reading ---- */

struct model_counters {
    uint64_t overridden; /* times that successful traffic overrode a claim that a node is dead */
    uint64_t unusable;   /* records of other nodes that were refused */
    /* The fields above count events since the start. The following fields describe the current
     * state. */
    /* `endpoints` counts endpoints in any state, and `lost` only those in TIER_LOST. */
    uint64_t nodes, services, endpoints, lost;
    uint64_t drained;          /* endpoints drained by operators, or with weight 0 */
    uint64_t instances, hosts; /* the instances that all nodes publish; the hosts that have rules */
    uint64_t largest;          /* the most endpoints of one service */
    uint64_t crowded_out;      /* records of other nodes that are ignored for lack of room */
    /* Ports of limited nodes that get no endpoints, because their policy does not fit into
     * INVITE_POLICY_MB. */
    uint64_t ports_left_out;
    uint64_t left_out; /* endpoints beyond SERVICE_ENDPOINTS_MAX or TRACKERS_MAX */
};
void model_counters(const struct model *m, struct model_counters *out);

enum model_state {
    MODEL_ACTIVE, /* the newest version is in effect */
    /* The newest version is not in effect yet, and `why` has the reason. A former version may be
     * active. */
    MODEL_PENDING,
    MODEL_REJECTED, /* the newest version cannot be used, see `why`; a former one may be active */
};

struct model_object { /* borrowed until the next change */
    enum policy_kind kind;
    struct gs_slice ns, name;
    enum model_state state;
    struct gs_version version; /* the newest one */
    uint64_t born_hlc;
    struct gs_version active_version;   /* the version in effect; generation 0: none */
    const struct policy_object *object; /* the newest version; NULL if it was rejected */
    const struct policy_object *active; /* the version in effect; NULL if there is none */
    const char *why;                    /* why the newest version is not active; NULL if it is */
    bool from_cluster;                  /* Kubernetes owns it */
    bool is_doubtful;                   /* as in struct model_record */
    /* For a VirtualService, the rules whose weights a WeightOverride has set, as indexes for
     * vs_rule_at(). */
    const uint32_t *overridden;
    size_t overridden_count;
    struct gs_slice overridden_by; /* the name of the WeightOverride for the first of them */
    bool awaits_commit; /* it is pending only for a moment, because it may end a WeightOverride */
    /* If the newest version is quarantined, because it has crashed or hung the node, this is
         * its gs_subject_id() (base/quarantine.h); otherwise 0. */
    uint64_t quarantined;
};

bool model_find_object(const struct model *m, enum policy_kind kind, struct gs_slice ns,
                       struct gs_slice name, struct model_object *out);
/* All objects by kind, namespace and name: for (size_t at = 0; model_next_object(m, &at, &o);) */
bool model_next_object(const struct model *m, size_t *at, struct model_object *out);
/* An object in an untrusted Kubernetes namespace may be written for callers in other namespaces,
 * too. The model can confine such an object, so that it does not affect those callers. Returns why
 * the object is confined, or NULL if it has its full effect. */
const char *model_why_confined(const struct model *m, enum policy_kind kind, struct gs_slice ns,
                               struct gs_slice name, struct gs_arena *a);
const char *model_state_text(enum model_state s); /* "active", "pending", "rejected" */

struct model_drain { /* the drain of a whole node; borrowed until the next change */
    /* The namespace and name of the Maintenance object that drains the node. */
    struct gs_slice ns, name;
    uint64_t since_ms; /* when the drain was written; wall clock */
    struct gs_slice reason, by;
};
bool model_find_drain(const struct model *m, struct gs_slice node, struct model_drain *out);

struct model_object_status { /* borrowed until the next change */
    struct gs_slice key;
    enum model_state state;                    /* as decided by the last flush */
    bool deleted;                              /* the newest version is a deletion */
    struct gs_version version, active_version; /* generation 0: none */
    /* If Kubernetes owns the object, a hash of its active value; otherwise 0. */
    uint64_t cluster_hash;
    const char *why;
};
/* Like model_next_object(), but includes objects that were deleted recently. */
bool model_next_object_status(const struct model *m, size_t *at, struct model_object_status *out);

const char *endpoint_tier_text(enum endpoint_tier t); /* "healthy", "unhealthy", ... */

/* Live data that the listings need, and that the model does not have. */
struct model_runtime {
    uint64_t now_ms, wall_ms; /* the same moment on both clocks */
    /* Returns how the last health check of one of this node's instances failed, or NULL if none
     * has. The function pointer may be NULL. */
    const char *(*failure)(const void *arg, struct gs_slice service, const struct gs_addr *addr);
    const void *arg;
    /* For explain_json(): a DestinationRule may define a subset differently for some callers. This
     * function returns the variant of s that applies to `from`, as route_subset_for() does. It may
     * be NULL. */
    const struct subset *(*subset_for)(const struct subset *s, const struct caller *from);
    const struct caller *from;
};
#define ENDPOINT_WHY_REMOTE "gossamer endpoints shows why"
/* Why an endpoint is unhealthy or pending. For an instance of another node, that is
 * ENDPOINT_WHY_REMOTE. Returns NULL if the endpoint is in another state, or was not checked yet.
 * Uses addr, tier, local and service. */
const char *endpoint_why(const struct endpoint *e, const struct model_runtime *r);
/* Why this node's last connection to an endpoint outside the mesh failed, as a static text. NULL if
 * it succeeded, or if there was none yet. */
const char *endpoint_connect_failure(const struct trackers *trackers, uint32_t tracker);

/* The rows of model_list(). They are borrowed for one call. */
struct listed_service {
    struct gs_slice ns, name;
    uint16_t port;
    /* The rest is for the functions below. */
    const struct model *model;
    const struct catalog_service *service;
    struct listed_subsets *subsets;
    bool has_sites;
};
struct listed_endpoint {
    const struct listed_service *service;
    uint64_t id; /* its endpoint.hash, which is the same on all nodes; 0: it is not compiled */
    struct gs_slice node;
    enum endpoint_tier tier;
    bool is_external, is_target, is_holder;
    bool has_load; /* it has models or slots */
    size_t number;
    const struct catalog_offer *offer;
    const struct catalog_instance *instance;
};
struct model_listing {
    struct gs_slice ns, name;                                   /* empty: all */
    void (*service)(void *arg, const struct listed_service *s); /* comes before its endpoints */
    void (*endpoint)(void *arg, const struct listed_endpoint *e);
    void *arg;
};
/* Visits the services, sorted by namespace, name and port. */
void model_list(const struct model *m, const struct model_listing *l);
const char *model_endpoint_address(const struct listed_endpoint *e, char out[GS_ADDR_TEXT]);
/* These three write members into an open JSON object. */
void model_write_service(const struct listed_service *s, struct json_out *j);
void model_write_endpoint(const struct listed_endpoint *e, struct json_out *j);
void model_write_without_effect(const struct model *m, struct gs_slice ns, struct gs_slice name,
                                struct json_out *j);
/* Writes {"objects": [...]}. An empty ns means all. */
void model_objects_json(const struct model *m, enum policy_kind kind, struct gs_slice ns,
                        struct json_out *j);

/* Writes what happens to a request that has matched a rule, as one JSON object. `rule` is the
 * rule's index, or UINT32_MAX if no rule matched. It works with any snapshot, on any thread that
 * may read that snapshot and call the functions in `run`. */
void explain_json(const struct snapshot *s, const struct host_target *t, uint32_t rule,
                  const struct model_runtime *run, struct json_out *j);

/* ---- persistence ---- */

/* A kind of frame in the file mesh.state. The frame saves the version of an object that is in use
 * (active), in case a restart could not recover it from the gossip records. That is so if the
 * record has another, newer version, or if the active version names an undefined subset. */
#define MODEL_FRAME_ACTIVE 16

/* Iterates over the frames of kind MODEL_FRAME_ACTIVE. Each call replaces the content of the
 * buffer:
 *
 *   for (size_t at = 0; model_next_frame(m, &at, &buf);) */
bool model_next_frame(const struct model *m, size_t *at, struct gs_buf *out);
/* Restores a frame that model_next_frame() has written. Call this before you pass in the records.
 * With GS_E_MALFORMED, the frame was ignored. */
gs_err model_restore(struct model *m, struct gs_slice bytes, struct gs_why *why) GS_MUST_CHECK;

/* A kind of frame in mesh.state: hashes of the names of services that are gone, the oldest
 * first. */
#define MODEL_FRAME_FORMER 17
/* Iterates over the frames of kind MODEL_FRAME_FORMER, like model_next_frame(). *at starts at 0. */
bool model_next_former_frame(const struct model *m, size_t *at, struct gs_buf *out);
void model_restore_former(struct model *m, struct gs_slice bytes);

void model_check(const struct model *m); /* checks all invariants; aborts */

/* Builds, in the arena, the authorization policy (authz.h) for the endpoint e, as the node on which
 * that endpoint runs enforces it. Returns NULL if there is none. */
const struct authz_ruleset *model_ruleset(const struct model *m, const struct service *s,
                                          const struct endpoint *e, struct gs_arena *a);

/* A trial has the security policy as it would be after a change. It borrows from the change and
 * from the model, so it must be freed before the model changes. model_trial_new() returns NULL if
 * the change leaves that policy as it is. */
struct model_trial *model_trial_new(const struct model *m, const struct model_change *c);
void model_trial_free(struct model_trial *t); /* accepts NULL */
/* Like model_ruleset(), after the change. */
const struct authz_ruleset *model_trial_ruleset(const struct model_trial *t,
                                                const struct service *s, const struct endpoint *e,
                                                struct gs_arena *a);
/* Does the change create this object, or give it another content? */
bool model_trial_writes(const struct model_trial *t, enum policy_kind kind, struct gs_slice ns,
                        struct gs_slice name);
