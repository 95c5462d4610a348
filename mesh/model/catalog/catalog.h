/* catalog.h - describes the state of a struct model: services and their endpoints, and policy
 * objects. The files of this folder also implement the functions of model.h that change this
 * state. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/list.h>
#include <gossamer/base/map.h>
#include <gossamer/base/quarantine.h>
#include <gossamer/base/vec.h>

#include "mesh/model/records/endpoints.h"
#include "mesh/model/catalog/capacity.h"
#include "mesh/model/catalog/maint.h"
#include "mesh/model/catalog/overrides.h"
#include "mesh/model/catalog/selection.h"

/* ---- services and nodes ----
 *
 *     catalog ─▶ service ─▶ offers: this node's first, then by node id
 *        │                     │ ▲
 *        └────▶ owner ─────────┴─┘  one offer per service and node, with the node's instances
 *
 * A service exists as long as it has an offer. */

/* The totals of what the nodes of one invite offer. Invites with the same name count as one. */
struct catalog_invite {
    char name[TERMS_NAME_MAX + 1];
    size_t owners, ports, instances;
    size_t new_ports; /* the ports that they have added in the hour that ends at until_ms */
    uint64_t until_ms;
    size_t policy_bytes; /* the bytes of policy that ../compile/port_quota.c charges to it */
    /* Whether the nodes that count against this quota may be limited nodes. That is true for every
     * real invite. Nodes whose role is not known yet count against the stand-in invite
     * catalog.unknown, for which it becomes true once the mesh has had a limited node. */
    bool is_limited;
};

struct catalog_owner { /* a node */
    struct gs_id id;
    /* Both point into `texts`. Until model_set_node() is called, the name is the node's id. */
    struct gs_slice name, zone;
    struct gs_addr mesh;
    /* Some facts about the node are copied into the compiled services (blobs). Whenever such a fact
     * changes, this field gets a new, unique value. */
    uint64_t revision;
    uint64_t boot;           /* the number of the node's current run; 0: unknown */
    struct site_place place; /* that of this node, until the node has published its own */
    bool is_far;             /* site_is_far() from this node */
    enum model_node_state state;
    uint64_t withdraw_ms; /* when to withdraw its endpoints; UINT64_MAX: never */
    bool withdrawn;       /* its endpoints are withdrawn */
    bool known;           /* model_set_node() was called; otherwise only its records arrived */
    bool self;            /* this node */
    bool outside;         /* not a node, but the owner of all services outside the mesh */
    struct gs_list offers;
    size_t instances; /* how many instances its offers have */
    char *texts;
    /* The terms of a limited node, whose text this struct owns. They are zeroed for a full node,
     * and for a node that is not known yet. */
    struct terms terms;
    /* The invite whose quota this node's offers count against. It is NULL for a full node. While
     * only the node's records have arrived (`known` is false), it is catalog.unknown. */
    struct catalog_invite *invite;
    /* Copies of this node's records that wait until its membership is known, because the shared
     * quota for such nodes (catalog.unknown) is used up. */
    GS_VEC(struct model_record *) waiting;
};

static inline bool
owner_may_be_limited(const struct catalog_owner *o)
{
    return o->invite && o->invite->is_limited;
}

#define CATALOG_NO_TRACKER UINT32_MAX

struct catalog_instance {
    struct gs_addr addr;
    const struct label *labels;
    const char *site; /* that of its node, which owns the text */
    uint32_t label_count;
    /* The hash of the instance's service account, or 0 if that is not known. It may also be 0 if
     * the previous instance has the same account, because records leave out such repeats. */
    uint32_t account;
    /* The tracker (trackers.h) that this endpoint has in the current compiled form of its service.
     * CATALOG_NO_TRACKER if the endpoint is not in that form. */
    uint32_t tracker;
    enum endpoint_tier reported; /* the tier that its node reports */
    /* The tier in effect. offers_update() sets it, and also `shown` and `overridden`. */
    enum endpoint_tier tier;
    bool shown;      /* it is an endpoint of the service */
    bool overridden; /* its node is reported dead, but recent requests to it succeeded */
    /* A new report of its node calls it healthy, so offers_update() must let it be tried again if
     * it was ejected. */
    bool recovered;
    /* What happens to requests while the instance is unhealthy, as an enum exclusion. */
    uint8_t when_unhealthy;
    uint8_t far_use; /* enum far_use */
    bool is_silent;  /* as its node reports; see model_set_silent() */
    uint64_t healthy_since_ms, found_silent_ms;
    struct serving serving;
    const struct external_instance *external; /* NULL: a node hosts it */
    /* Only for endpoints of EndpointSlices; see struct model_cluster_endpoint */
    const char *host, *zone;
    enum { LISTED_UNKNOWN, LISTED_MESHED, LISTED_UNMESHED, LISTED_LOST } use;
    bool is_expected, is_near;
    /* Only for instances of this node */
    bool checked; /* a health check has ended */
    bool passed;  /* a health check has succeeded at least once */
    bool leaving; /* draining, whatever the checks find */
};

/* Returns which requests the instance's `when_unhealthy` setting keeps away from it right now:
 * none, new ones, or both new and open ones. The result depends only on the tier that the
 * instance's node reports, so the exclusion stays if the instance is drained or its node is lost.
 * For a pending instance, at most new requests are kept away, because it may not have been checked
 * yet. */
static inline enum exclusion
catalog_exclusion(const struct catalog_instance *i)
{
    if (i->reported == TIER_PENDING && i->when_unhealthy != EXCLUDE_NONE)
        return EXCLUDE_NEW;
    return i->reported == TIER_UNHEALTHY ? (enum exclusion)i->when_unhealthy : EXCLUDE_NONE;
}

struct catalog_offer {
    struct gs_list link; /* in owner->offers */
    struct catalog_owner *owner;
    struct catalog_service *service;
    const struct object *entry; /* the first ServiceEntry that it comes from; NULL: none */
    struct gs_slice protocol;
    uint64_t hash[2];   /* of the record's value */
    uint64_t boot, seq; /* version of the record; 0 for this node's offers */
    /* Only for a Kubernetes Service: it has sessionAffinity ClientIP; it has internalTrafficPolicy
     * Local; only the port's name suggests HTTP, so the port may carry TLS. */
    bool has_affinity, is_node_local, may_be_tls;
    uint64_t selector; /* as in struct model_cluster_service */
    /* This node prefers at least one of the offer's endpoints, because of the Service's
     * trafficDistribution (is_near). */
    bool has_near;
    bool is_exported; /* as the offer's source states it; see also offer_is_exported() */
    /* For the targets of a service that this node shares: how it publishes itself as a holder. The
     * text is in external.arena. */
    struct serving as_holder;
    size_t count;
    struct catalog_instance instances[]; /* followed by their labels and texts */
};

struct catalog_service { /* one namespace, name and port */
    const struct catalog *catalog;
    struct gs_slice ns, name;
    uint16_t port;
    /* The result of reach_of(), kept in a host's first port. It is valid while reach_at equals
     * catalog.changes + 1. */
    enum catalog_reach { REACH_NOBODY, REACH_NAMESPACE, REACH_ALL } reach;
    uint64_t reach_at;
    uint32_t id;                 /* in the snapshot */
    uint64_t published_selector; /* see catalog_update_selectors(); 0: unknown */
    GS_VEC(struct catalog_offer *) offers;
    /* The number of endpoints in `offers`. A service with a workloadSelector takes its endpoints
     * from other services instead; catalog_count() handles both cases. */
    size_t shown;
    size_t left_out; /* endpoints beyond SERVICE_ENDPOINTS_MAX */
    /* How many endpoints are left out of `blob`, the compiled service, because all trackers for the
     * state of endpoints (trackers.h) are taken. */
    size_t without_tracker;
    /* When to call offers_update() again. UINT64_MAX means that no call is needed until something
     * changes. */
    uint64_t retry_ms;
    /* The compiled form of the service for snapshots, as it was last built; NULL: none yet. */
    struct service_blob *blob;
    /* A hash of everything that `blob`, the compiled form of the service, was built from. */
    uint64_t input_hash[2];
    uint64_t rules_hash[2]; /* of the DestinationRules that apply to the service */
    bool dirty;             /* an offer changed */
    /* The policy of this port exceeds the memory limit for the ports of limited nodes, so the
     * service gets neither policy nor endpoints (../compile/port_quota.c). */
    bool is_over_quota;
    bool uses_holders; /* its endpoints are other nodes that share it (holders.c) */
    bool is_hidden;    /* it is in catalog.hidden, and has no id */
    /* The shard of the table of host names that has this service: names_shard() of its name. */
    uint8_t shard;
    /* The id of its virtual host, which holds its routing rules; NO_ID if it has no rules. */
    uint32_t vhost;
    char texts[];
};

struct local_record { /* a record of this node, as model_next_own() returned it last */
    struct gs_slice key;
    uint64_t hash[2];
    bool hashed;    /* `hash` is valid */
    bool published; /* other nodes have it */
    bool former;    /* it was published by a former run and not replaced since */
};

struct local {                  /* what this node publishes */
    struct local_record *items; /* sorted by key */
    size_t count, cap;
    size_t next; /* where model_next_own() continues */
    bool stale;  /* a record may have changed */
    /* If this is set, the node's services are published even while `published` is false, but with
     * all their instances pending. Other nodes then respond to requests for them with 503 instead
     * of 404. */
    bool announced;
    bool published, draining;
    bool settling; /* see model_set_settling() */
    size_t spoken; /* the records that the current pass has made only for speaks_for_cluster */
    bool speaks_for_cluster; /* see model_speak_for_cluster() */
    /* The buffers for the key and the value of the record that model_next_own() returns. */
    struct gs_buf key, value;
};

struct catalog {
    struct catalog_service **items; /* sorted by namespace, name, port */
    size_t count, cap;
    uint64_t changes; /* the calls of catalog_touch() and catalog_mark() */
    /* The services, indexed by their id. An entry is NULL if that id is free. */
    struct catalog_service **by_id;
    uint32_t id_cap;
    uint32_t id_free; /* no lower id is free */
    /* The services whose own name contains a dot, sorted by name, namespace and port. */
    GS_VEC(struct catalog_service *) dotted;
    /* The services that hold the offers which we do not use, because they are in another site
     * (sites.c). Sorted like `items`, which may have a service with the same key. */
    GS_VEC(struct catalog_service *) hidden;
    struct catalog_owner *self, *outside, *cluster;
    GS_VEC(struct catalog_owner *) owners; /* the other nodes, sorted by id */
    GS_VEC(struct catalog_invite *) invites;
    /* A stand-in invite for the nodes whose records have arrived before their membership, so that
     * we cannot tell yet whether they are limited. These nodes share the quota of this invite. Each
     * of their offers counts as one port of that quota, even if several of them offer the same
     * port. */
    struct catalog_invite unknown;
    struct local local;
    /* The counter from which each owner (node) takes a new, unique catalog_owner.revision when it
     * changes. */
    uint64_t revision;
    uint64_t retry_ms;    /* the earliest retry_ms of all services */
    uint64_t withdraw_ms; /* the earliest withdraw_ms of all nodes */
    size_t instances;     /* in all offers */
    /* `overridden` counts how often successful traffic overrode a claim that a node is dead.
     * `unusable` counts the records of other nodes that were refused. */
    uint64_t overridden, unusable;
    /* The sorted hashes of the records that were refused because they exceed a limit. */
    GS_VEC(uint64_t) crowded_out;
    bool changed; /* services were added or removed since the last flush */
    /* The shards of the table of host names that the next flush must rebuild, because services in
     * them were added or removed. During a flush, the shards of changed policy objects are
     * added. */
    struct names_shards touched;
    bool dirty;           /* at least one service is dirty */
    bool has_exports;     /* an offer has been exported since the start */
    bool exports_changed; /* sites_update() must decide again which offers are hidden */
    /* kubernetes.api_policy_only is set: routes come only from Kubernetes. Copied from struct
     * model_options. */
    bool api_policy_only;
};

/* catalog.c: services by name */

void catalog_init(struct catalog *c, const struct model_options *o);
/* Does not free the compiled services (blobs), because the snapshot hub frees them. */
void catalog_fini(struct catalog *c);
struct catalog_service *catalog_find(const struct catalog *c, const struct endpoints_key *k);
/* Finds or adds a service. NULL: there are SERVICES_MAX already. */
struct catalog_service *catalog_get(struct catalog *c, const struct endpoints_key *k);
/* The same two functions for catalog.hidden, which has no limit of its own. */
struct catalog_service *catalog_find_hidden(const struct catalog *c, const struct endpoints_key *k);
struct catalog_service *catalog_get_hidden(struct catalog *c, const struct endpoints_key *k);
/* Removes a service that has no offer. */
void catalog_drop_unoffered(struct catalog *c, struct catalog_service *s);
void catalog_mark(struct catalog *c, struct catalog_service *s); /* sets `dirty` */
/* Marks the shard of the service, so that the next flush rebuilds the host names in it. */
void catalog_touch(struct catalog *c, const struct catalog_service *s);
void catalog_check(const struct catalog *c);
/* Sets the hint of the latest finding. The hint suggests a node or service whose name is similar to
 * `word`. If there is none, the hint is the text `otherwise`. */
void catalog_suggest(const struct catalog *c, struct gs_slice word, enum model_target as,
                     const char *otherwise, struct gs_problems *p);

struct catalog_cursor { /* zeroed to start */
    size_t offer, instance;
    size_t service, count; /* used only if the service has a workloadSelector */
};
/* Returns the endpoints of a service one by one, then NULL. offer may be NULL. With a
 * workloadSelector, instances and offers are those of other services. */
struct catalog_instance *catalog_next(const struct catalog_service *s, struct catalog_cursor *at,
                                      const struct catalog_offer **offer);
/* Returns how many endpoints catalog_next() yields. */
size_t catalog_count(const struct catalog_service *s);
/* Returns true if capacity.c counts this port when it computes the cost of policy. A port does not
 * count if all nodes that offer it lack the right to change policy. Otherwise such a node could add
 * ports until policy objects exceed the limits and are rejected. */
bool catalog_is_counted(const struct catalog_service *s);
/* The ServiceEntry whose workloadSelector chooses the endpoints of the service; NULL: none. */
const struct policy_object *catalog_selector(const struct catalog_service *s);

struct service_range { /* adjacent services that differ only in their port */
    struct catalog_service *const *items;
    size_t count;
};
/* Returns the services of a canonical host, or an empty range if the host is unknown. A service
 * whose own name is the whole of `canonical`, dots included, takes precedence. If several
 * namespaces have such a service, the one in near_ns is preferred. */
struct service_range catalog_host(const struct catalog *c, struct gs_slice canonical,
                                  struct gs_slice near_ns);
struct service_range catalog_named(const struct catalog *c, struct gs_slice ns,
                                   struct gs_slice name);
struct service_range catalog_named_hidden(const struct catalog *c, struct gs_slice ns,
                                          struct gs_slice name);
/* Picks the service with `port` from the range. If port is 0, it picks the one with request_port,
 * or else the only one. Returns NULL if there is no such service. */
struct catalog_service *catalog_port(struct service_range range, uint16_t port,
                                     uint16_t request_port);
/* Do endpoints with these labels belong to the subset? If subset is NULL, all endpoints do. `site`
 * is the value of SITE_LABEL, which an instance cannot set itself. */
bool catalog_selects(const struct dr_subset *subset, const struct label *labels,
                     uint32_t label_count, const char *site);

static inline bool
catalog_in_subset(const struct dr_subset *subset, const struct catalog_instance *i)
{
    return catalog_selects(subset, i->labels, i->label_count, i->site);
}

/* owners.c: nodes */

struct catalog_owner *owners_new(struct catalog *c, const struct gs_id *id);
void owners_free(struct catalog_owner *o);
void owners_set_name(struct catalog_owner *o, struct gs_slice name, struct gs_slice zone);
struct catalog_owner *owners_find(const struct catalog *c, const struct gs_id *id);
struct catalog_owner *owners_get(struct catalog *c, const struct gs_id *id); /* finds or adds */
/* Makes the next flush rebuild all services that the node offers. */
void owners_mark(struct catalog *c, struct catalog_owner *o);
/* Sets o->is_far. Call it when the place or the address of a node has changed. */
void owners_place(struct catalog *c, struct catalog_owner *o);
/* Is there a known node of this name, in any site? */
bool owners_have_name(const struct catalog *c, struct gs_slice name);
/* Finds a known node by name, or returns NULL. Of several with that name, a live one is
 * preferred. */
const struct catalog_owner *owners_find_name(const struct catalog *c, struct gs_slice name);
/* Does `name` refer to the node o, as its name or as its id? If `name` is the id of a node in the
 * catalog, it refers only to that node. A far node has only its id here, because two clusters often
 * give their Nodes the same names. */
bool owners_is_called(const struct catalog *c, const struct catalog_owner *o, struct gs_slice name);
/* Returns how many live nodes have this name. */
size_t owners_count_up(const struct catalog *c, struct gs_slice name);
/* Removes the node o from the catalog if it has no offers, and is not known as a member (o->known
 * is false). */
void owners_drop_idle(struct catalog *c, struct catalog_owner *o);
/* Withdraws the endpoints of each node whose withdraw_ms has been reached. */
void owners_tick(struct catalog *c, uint64_t now_ms);

/* sites.c: which offers cross between sites. A flush calls this first. */
void sites_update(struct model *m);

/* invites.c: the quotas of limited nodes */
/* Moves the owner and its offers to the invite of these terms, which are copied. That invite may
 * then exceed its quota. terms is NULL for a node that is not known yet. */
void invites_assign(struct catalog *c, struct catalog_owner *o, const struct terms *terms,
                    uint64_t now_ms);
/* Updates the counts of the offer's invite. `by` is 1 for a new offer, and -1 before an offer is
 * removed. */
void invites_count(const struct catalog_offer *offer, int by);
bool invites_overflow(const struct catalog_invite *t);
/* Checks that the quota of its invite allows the limited node o to offer `count` instances of s.
 * Pass NULL for s if the catalog does not have that port yet. The port then counts toward the
 * hourly limit for new ports. */
gs_err invites_admit(const struct catalog_owner *o, const struct catalog_service *s, size_t count,
                     uint64_t now_ms, struct gs_why *why) GS_MUST_CHECK;

/* offers.c: the instances of each service on each node, and their tiers */

struct catalog_offer *offers_find(const struct catalog_service *s, const struct catalog_owner *o);
/* Adds or replaces an offer. Instances that remain keep their state. e is copied; value is its
 * encoding. */
struct catalog_offer *offers_put(struct catalog *c, struct catalog_owner *o,
                                 struct catalog_service *s, const struct endpoints *e,
                                 struct gs_slice value);
/* Removes a node's offers for the service k, except for the ports in `kept`, which may be NULL. */
void offers_remove_ports(struct catalog *c, const struct gs_id *owner,
                         const struct endpoints_key *k, const struct endpoints *kept);
/* Moves an offer between catalog.items and catalog.hidden. It stays hidden if there are
 * SERVICES_MAX services already. */
void offers_move(struct catalog *c, struct catalog_offer *offer);
/* Does our own site export the service? On a Node of Kubernetes, the label of the Service decides.
 * Elsewhere it is enough that one node of the site exports the service, even without instances. A
 * node whose address is not known yet does not count, because its site is not known either. s may
 * be NULL. */
bool offers_are_imported(const struct catalog_service *s);
/* Does a far node that has not left offer the service? */
bool offers_have_far(const struct catalog_service *s);
/* Must an offer of the node o for the service k be hidden? o is NULL if the node is unknown. */
bool offers_must_hide(const struct catalog *c, const struct catalog_owner *o,
                      const struct endpoints_key *k, bool is_exported);
/* Call this when a node has become known as a member, or when the terms of its invite have changed.
 * It removes the node's offers that exceed the quota of its invite. It also processes the node's
 * records that were deferred until the node was known (o->waiting). */
void offers_on_terms(struct model *m, struct catalog_owner *o);
/* Removes the records of a node that has left from catalog.crowded_out. */
void offers_forget_refused(struct catalog *c, const struct gs_id *owner);
/* Removes the offer. If it was the last one of its service, the service is removed too. */
void offers_remove(struct catalog *c, struct catalog_offer *offer);
/* Decides the tier of each instance of the service (healthy, draining and so on), and which of the
 * instances become endpoints. */
void offers_update(struct catalog *c, struct catalog_service *s, const struct trackers *trackers,
                   uint64_t now_ms);
/* Returns the protocol that most nodes report for the service. In a tie, the first in alphabetical
 * order wins, so that all nodes agree. If an offer has a different protocol, *other is set to that
 * offer. `other` may be NULL. */
struct gs_slice offers_protocol(const struct catalog_service *s,
                                const struct catalog_offer **other);
/* The first function returns whether the service's connections can carry HTTP, and the second
 * whether they can carry other TCP traffic. With the protocol `auto`, both return true. */
bool offers_carry_http(const struct catalog_service *s);
bool offers_carry_bytes(const struct catalog_service *s);

/* slices.c: the endpoints of Kubernetes Services */

/* Returns the offer that holds the endpoints of the EndpointSlices, or NULL if s is not a
 * Kubernetes Service. */
struct catalog_offer *slices_offer(const struct catalog_service *s);
bool slices_has_pods(const struct catalog_owner *o); /* can that node run pods of our cluster? */
/* Returns the hash of the selector of a Kubernetes Service, or 0 if this node knows none. A node
 * outside the cluster gets it from the records of the nodes that run the Service's pods. */
uint64_t catalog_selector_hash(struct service_range ports);
/* Reads the selectors from those records. Call it before objects_activate(). */
void catalog_update_selectors(struct model *m);

/* May other sites call the instances of this offer? For this node's own offer, a Kubernetes Service
 * of the same name decides. */
static inline bool
offer_is_exported(const struct catalog_offer *offer)
{
    const struct catalog_offer *listed = offer->owner->self ? slices_offer(offer->service) : NULL;

    return listed ? listed->is_exported : offer->is_exported;
}

/* Returns the value of MODEL_UNMESHED_LABEL, which marks a pod whose traffic the mesh does not
 * capture. The result is empty if the labels do not have it. */
struct gs_slice slices_unmeshed(const struct label *labels, uint32_t count);
bool slices_is_unmeshed(const struct catalog_offer *offer, const struct catalog_instance *i);
/* Returns true if this node prefers some endpoints of the Service because of its
 * trafficDistribution, and the instance i is not among them. */
bool slices_is_far(const struct catalog_service *s, const struct catalog_offer *offer,
                   const struct catalog_instance *i);
/* Decides how each endpoint of the Service's EndpointSlices is used, and sets its field `use`. If a
 * node publishes an instance with the same address, the endpoint borrows the labels of that
 * instance. */
void slices_match(struct catalog_service *s, uint64_t now_ms);
/* Drops the labels that the endpoints have borrowed in slices_match(). Call it before an offer of
 * the service is freed. */
void slices_drop_labels(const struct catalog_service *s);

/* local.c: services of this node, and the records that it publishes */

/* Call it when the Kubernetes Service of s is exported, or no longer, when a far node begins or
 * ceases to offer it, or when this node shares it. */
void local_on_export(struct catalog *c, const struct catalog_service *s);
void local_mark_stale(struct local *w); /* a record may have changed */
/* Notes a record of this node that gossip has, so that it can be replaced or withdrawn. */
void local_on_record(struct catalog *c, const struct model_record *r);
void local_fini(struct local *w);

/* ---- policy objects (objects.c) ---- */

struct overridden { /* a route as it was written, without the weights of WeightOverrides */
    struct policy_object *object;
    struct gs_slice value;
    struct gs_digest hash;
    uint32_t *rules, count; /* the indexes of the overridden rules; see struct model_object */
    struct gs_slice by;     /* the name of the WeightOverride for the first of them */
};

/* One version of a policy object. object.latest and object.active may point to the same version. */
struct object_version {
    struct gs_arena arena;
    struct gs_arena decoded; /* holds `object` and `hosts`; empty while the version is rejected */
    struct policy_cost cost;
    unsigned refs;
    struct policy_object *object; /* NULL: deleted or rejected */
    struct gs_slice value;        /* the encoded object, as its record has it */
    struct gs_version version;
    uint64_t born_hlc;
    uint64_t transaction;
    uint32_t transaction_count;
    bool is_released; /* it no longer waits for other objects */
    struct gs_digest hash;
    /* A hash of `value`, from gs_subject_content(), which identifies this version if it crashes the
     * node. */
    uint64_t content;
    /* If this version is quarantined because it crashes the node, its id in base/quarantine.h;
     * otherwise 0. A quarantined version is rejected. */
    uint64_t quarantined;
    bool deleted;
    const char *rejected; /* the reason; NULL: it can be used */
    /* If Kubernetes has a newer version of the object that the node refuses, this is the reason;
     * otherwise NULL. */
    const char *refusal;
    /* The canonical hosts that the object names. For a VirtualService, these are its hosts,
     * followed by those of all destinations in order. For an HTTPRoute or GRPCRoute, they are those
     * of its Service parents, each once. A kind with one host, such as DestinationRule, has that
     * one. */
    struct gs_slice *hosts;
    size_t host_count;
    const struct overridden *overridden; /* NULL unless a WeightOverride has changed this route */
};

/* Returns the object as it was written. NULL if v is NULL, deleted or unreadable. */
static inline const struct policy_object *
object_version_own(const struct object_version *v)
{
    if (!v)
        return NULL;
    return v->overridden ? v->overridden->object : v->object;
}

/* What of a policy object is left out because a service has reached a limit: the whole object, or
 * one of its subsets. See ../compile/left_out.c. */
enum left_out { LEFT_OUT_OBJECT, LEFT_OUT_SUBSET, LEFT_OUT_KINDS };

struct object {
    struct gs_slice key;
    enum policy_kind kind;
    struct gs_slice ns, name; /* parts of key */
    struct gs_slice root_ns;  /* the root namespace, copied from the model's options */
    /* The newest version. NULL if the object was restored from disk, and its record has not arrived
     * yet. */
    struct object_version *latest;
    struct object_version *active; /* the version that is in effect; NULL: none */
    /* Records where the object, or one of its subsets, is left out because a host has reached a
     * limit. For each value of enum left_out, there is a bitmap with one bit for each shard of the
     * table of host names. A bit is set if such a host is in that shard. */
    uint64_t left_out[LEFT_OUT_KINDS][NAMES_SHARDS / 64];
    bool is_doubtful; /* as in struct model_record */
    /* The version that was active before the node restarted could not be restored, because it is
     * quarantined for crashing the node. */
    bool lacks_former;
    /* When `latest` stops waiting for other objects; 0: it does not wait. A newer
     * version inherits this time, so a series of edits cannot prolong the wait. */
    uint64_t release_ms;
    /* A route that names a subset which `latest` removes, or NULL. It is valid only during
     * objects_activate(). */
    const struct object *needed_by;
    bool may_hold; /* this route is within POLICY_HOLD_USES_MAX; valid like needed_by */
    /* If `latest` may end a WeightOverride: until when the rest of its commit may arrive, and
     * whether it still waits for that. See overrides_mark_waiting(). */
    uint64_t commit_ms;
    bool awaits_commit;
    /* When the weights of a route may last have changed; UINT64_MAX until overrides_update(). */
    uint64_t changed_ms;
    enum model_state state;
    char why[256];
    char key_bytes[];
};

/* Returns the subject to pass to GS_WORK_ON() in code that compiles the active version of o, so
 * that a crash there is counted against that record (base/quarantine.h). If o is NULL, the subject
 * names no record. */
static inline struct gs_subject
object_subject(const struct object *o)
{
    return o && o->active ? (struct gs_subject){ o->key, NULL, o->active->content }
                          : (struct gs_subject){ GS_SLICE_NONE };
}

struct objects_of_kind {
    struct object **items;
    size_t count;
};

struct object_host { /* an active object and one of its hosts */
    struct gs_slice host;
    const struct object *o;
};

struct object_index { /* sorted by host, then by precedence */
    struct object_host *items;
    size_t count, cap;
};

struct transaction {
    uint64_t id;
    struct gs_arena arena;
    struct model_member *members;
    size_t count;
};

struct objects {
    struct object **items; /* sorted by key; includes some deleted ones */
    size_t count, cap;
    GS_VEC(struct transaction) transactions;
    struct { /* how much of each transaction has arrived; only while objects.c decides with it */
        struct gs_arena arena;
        struct gs_map by_id;
    } tallies;
    uint32_t waiting;    /* objects of transactions that were pending after the last activation */
    uint64_t release_ms; /* the earliest of the objects' release_ms; UINT64_MAX: none waits */
    /* The active objects by host. VirtualServices with http rules are in virtual_services, and
     * those with tls or tcp rules in connection_routes. */
    struct object_index virtual_services, connection_routes, destination_rules;
    struct object_index http_routes, grpc_routes, rate_limits, rollouts;
    struct maint_set maintenances; /* active ones */
    struct overrides overrides;
    /* The only objects that can affect the ruleset of an endpoint, sorted by key: security policy,
     * and objects that are quarantined. objects_activate() collects them, so that building the
     * rulesets of many services does not visit all routes for each of them. */
    GS_VEC(struct object *) security;
    struct selection_index selecting; /* their positions; see objects_index_security() */
    /* The bytes that the versions which fit had at the last capacity_decide(), plus the bytes of
     * all versions that have arrived since. */
    size_t decoded_bytes;
    const struct catalog *catalog;
    uint64_t catalog_hash; /* capacity_catalog_hash(), when it was last read */
    uint64_t unindexed;    /* a bit for each kind that has changed since objects_index() */
    bool has_other_keys;   /* objects were added or freed since `security` was collected */
    bool changed;          /* records arrived since the last objects_activate() */
    bool must_match;       /* overrides may fit other rules now, although no object has arrived */
    bool activity;         /* the set of active objects changed since the last flush */
    /* What the next flush must recompute because the active objects have changed. `touched` has the
     * shards of the table of host names whose hosts are affected. touched_instances stands for the
     * instances of all services, and touched_entries for the services of ServiceEntries. */
    struct names_shards touched;
    bool touched_instances, touched_entries;
};

/* subsets.c. Is v a route that names a subset which no active rule defines? If so, `why` is set.
 * Subsets that `former` names too are skipped. Both versions may be NULL. */
bool subsets_find_undefined(const struct objects *s, const struct object_version *v,
                            const struct object_version *former, struct gs_why *why);
/* The name of the subset for a version: "1.2.0" becomes "1-2-0". */
struct gs_slice subsets_name_of(struct gs_slice version, struct gs_arena *a);
void subsets_mark_needed(struct objects *s); /* sets needed_by of all objects */
/* Would a route lack a subset if the newest version of o, from Kubernetes, became active now? If
 * so, `why` is set. Call subsets_mark_needed() first. */
bool subsets_hold_back(const struct objects *s, const struct object *o, struct gs_why *why);

/* versions.c. A new version has one reference. */
struct object_version *object_version_new(const struct model_record *r);
void object_version_unref(struct object_version *v); /* NULL is fine */
/* Rejects a valid version for `reason`, and frees its decoded form. With a NULL reason, it decodes
 * the version again, which makes it usable. */
void object_version_exclude(struct object_version *v, struct gs_slice key, const char *reason);

/* Returns the record from which this version of o was made. It borrows from v. */
struct model_record object_version_record(const struct object *o, const struct object_version *v);

#define OVERRIDE_NAME_MAX 253
/* objects.c. Puts `next` wherever o has the version `former`, and takes over its reference. The two
 * may be the same. If that changes the active version, the caller must call objects_index(). */
void objects_replace_version(struct objects *s, struct object *o, struct object_version *former,
                             struct object_version *next);
/* Returns the objects of a kind. Their keys begin with it, so they follow each other. */
struct objects_of_kind objects_of_kind(const struct objects *s, enum policy_kind kind);
/* Call it after a change of s->security. */
void objects_index_security(struct objects *s);
bool object_is_unreadable(const struct object *o); /* its newest version, or its saved one */
void objects_fini(struct objects *s);
/* Decides which objects are active. Returns how many changed. */
uint32_t objects_activate(struct objects *s, uint64_t now_ms);
struct object *objects_find(const struct objects *s, struct gs_slice key);
/* The position of the first object whose key is not lower. */
size_t objects_lower_bound(const struct objects *s, struct gs_slice key);
struct object *objects_named(const struct objects *s, enum policy_kind kind, struct gs_slice ns,
                             struct gs_slice name);
/* Is the object not deleted, or is a version of it still active? */
bool object_exists(const struct object *o);
/* Has the newest version crashed the node, or the saved one that would be active in its place? */
bool object_is_quarantined(const struct object *o);
void object_view(const struct object *o, struct model_object *out);
/* index.c */
void objects_index(struct objects *s); /* after the active objects have changed */
/* Order of two objects of one kind, as for qsort(). As in Istio, the older one comes first; then by
 * name and namespace. */
int object_precedence(const struct policy_object *a, uint64_t a_born_hlc,
                      const struct policy_object *b, uint64_t b_born_hlc);

struct object_range {
    const struct object_host *items;
    size_t count;
};
/* Returns the active objects in the index that name this host, in order of precedence. */
struct object_range objects_of_host(const struct object_index *i, struct gs_slice host);
/* Returns the active DestinationRule that defines the subset of a canonical host, for a route in
 * the namespace ns, or NULL. Rules of all namespaces count, but a tenant's rule counts only if the
 * route or the host is in that tenant's namespace. */
const struct object *objects_defining(const struct object_index *rules, struct gs_slice ns,
                                      struct gs_slice host, struct gs_slice subset);
/* The same, but returns the subset itself. */
const struct dr_subset *objects_subset(const struct object_index *rules, struct gs_slice ns,
                                       struct gs_slice host, struct gs_slice subset);
void objects_sort_index(struct object_index *index);
/* This annotation marks a DestinationRule that `gossamer split` or a rollout has generated, for a
 * service without subsets. Such a rule has a subset for each value of the label "version". It
 * applies in addition to the service's other DestinationRules, and never replaces one. */
#define VERSION_RULE "gossamer.dev/versions"
bool object_is_version_rule(const struct policy_object *o);
bool object_has_subset(const struct destination_rule *dr, struct gs_slice subset);
/* The canonical hosts of an object, in `arena`; see struct object_version. */
struct gs_slice *object_hosts(const struct policy_object *o, struct gs_arena *arena, size_t *count);

/* ---- whose calls an object may affect (tenants.c) ----
 *
 * Objects must be active. A service may be NULL, for a host without one. */

/* Does the object belong to a tenant? It does if it comes from Kubernetes, from a namespace that is
 * not trusted. */
bool policy_is_of_tenant(const struct policy_object *o, struct gs_slice root_ns);
bool object_is_of_tenant(const struct object *o);
/* Does a tenant's ServiceEntry define the service? */
bool catalog_is_private(const struct catalog_service *s);
bool catalog_is_owned_by(const struct catalog_service *s, struct gs_slice ns);
/* Is the object confined, so that it may affect only the calls that its own namespace makes to the
 * service? That is so for a tenant's object, unless the service belongs to that tenant. */
bool object_is_confined(const struct object *o, const struct catalog_service *s);

/* The namespaces whose callers an object applies to, written as in exportTo. No items means all
 * namespaces, and "." means `own`. */
struct audience {
    struct gs_slice own;
    const struct policy_text *items;
    size_t count;
};
/* Returns the namespaces in the object's exportTo, as they are written. */
struct audience object_exported(const struct object *o);
/* Like object_exported(), but if the object is confined for the service s (see
 * object_is_confined()), the result has at most the object's own namespace. For a ServiceEntry, s
 * is ignored. */
struct audience object_audience(const struct object *o, const struct catalog_service *s);
struct gs_slice audience_at(struct audience a, size_t i);
/* Does the audience include the namespace? With an empty ns: does it include all namespaces? */
bool audience_has(struct audience a, struct gs_slice ns);
bool audience_covers(struct audience wide, struct audience a);
bool object_is_for(const struct object *o, const struct catalog_service *s, struct gs_slice ns);

/* ---- virtual hosts (../compile/hosts.c) ---- */

struct ruled_host {
    struct gs_slice name; /* "web.default", or "api.example.com" for a host that is no service. */
    uint16_t port;
    uint32_t id;
    uint32_t service; /* The id of the service that has this host; NO_ID if no service has it. */
    struct vhost_blob *blob; /* The compiled form of this virtual host, as it was last built. */
    uint64_t input_hash[2];
    uint8_t shard;
    /* A bitmap with one bit for each shard of the table of host names. A bit is set if a
     * destination of this host's routes is in that shard. */
    uint64_t leads_to[NAMES_SHARDS / 64];
    bool used;
    char text[];
};

struct hosts { /* All virtual hosts, sorted by name and port. */
    struct ruled_host **items;
    size_t count, cap;
    GS_VEC(bool) ids; /* Indexed by id: true if a host has that id. */
    uint32_t id_free; /* no lower id is free */
    /* The set of virtual hosts, or the names that lead to them, may have changed since the model
     * was last flushed. */
    bool changed;
    bool full; /* Some hosts are left out, because there are VIRTUAL_HOSTS_MAX already. */
};

/* ---- services outside the mesh (external.c) ---- */

struct external_instance {
    const char *key; /* unique in its service, and the same on all nodes */
    struct origin origin;
    struct gs_slice zone;
    uint16_t weight; /* The weight in percent. The heaviest endpoint of a ServiceEntry has 100. */
    uint8_t priority;
};

/* A host name of a ServiceEntry with resolution DNS, and the addresses that it resolves to. */
struct external_name {
    char *host;
    struct gs_addr addrs[RESOLVED_MAX]; /* sorted */
    uint32_t count;
    uint64_t due_ms; /* of the next lookup; UINT64_MAX: one is running */
    bool used;
};

struct external {
    /* config_arena holds `targets`, and `arena` holds the data that the offers point to. */
    struct gs_arena config_arena, arena;
    struct model_target_origin *targets;
    size_t target_count;
    GS_VEC(struct external_name) names; /* sorted */
    uint64_t config_revision, revision;
    bool changed; /* a target or an address has changed since external_update() */
    bool shares;  /* this node is a holder of at least one service */
};

void external_init(struct external *x);
void external_fini(struct external *x);
/* Rebuilds the services outside the mesh, which are the offers of catalog.outside. Call it when
 * their targets or addresses have changed, and also when the active policy objects have changed. */
void external_update(struct model *m);
/* Returns the service's offer from outside the mesh if that is in use, or NULL if the instances of
 * nodes are used. Instances of nodes take precedence over a ServiceEntry, but `external` in the
 * configuration takes precedence over them. */
static inline const struct catalog_offer *
external_offer(const struct catalog_service *s)
{
    const struct catalog_offer *last =
        s->offers.count > 0 ? s->offers.items[s->offers.count - 1] : NULL;

    return last && last->owner->outside && (s->offers.count == 1 || !last->entry) ? last : NULL;
}

/* Is the service a domain from a ServiceEntry, such as example.com? Such a service has only that
 * name, and no forms like NAME.NS.svc. */
static inline bool
external_is_domain(const struct catalog_service *s)
{
    return external_offer(s) && external_offer(s)->entry && gs_slice_find(s->name, '.') >= 0;
}

/* ---- shared services (holders.c) ---- */

/* Describes this node as a holder of the service. The result is zero if it does not share that. */
struct serving holders_describe(struct external *x, const struct catalog_service *s);
/* Returns the offer with this node's targets if it shares the service, and otherwise NULL. */
static inline const struct catalog_offer *
holders_own_offer(const struct catalog_service *s)
{
    const struct catalog_offer *o = external_offer(s);

    return o && serving_is_holder(&o->as_holder) ? o : NULL;
}
/* Is the offer that of another node which this one accepts as a holder? */
bool holders_accept(const struct catalog_offer *o);
/* Returns the offer of a holder if this node calls the service through holders, or else NULL. */
const struct catalog_offer *holders_in_use(const struct catalog_service *s);

struct origin external_copy_origin(const struct origin *from, struct gs_arena *a);
const struct tls_policy *external_copy_tls(const struct tls_policy *from, struct gs_arena *a);

/* ---- the model ---- */

struct model {
    struct gs_arena arena; /* for the texts of `o` */
    struct model_options o;
    struct catalog catalog;
    struct objects objects;
    struct hosts hosts;
    struct external external;
    uint64_t seq;
    uint64_t services_seq; /* `seq` of the last snapshot that has changed a service */
    uint64_t now_ms;       /* of the current flush */
    /* The trackers of the endpoints whose requests and connections the next flush must end.
     * model_close_instance() adds them. */
    GS_VEC(uint32_t) closing;
    /* A ServiceEntry is not used because it has crashed the node. This value is copied to
     * snapshot.lacks_entry. */
    bool lacks_entry;
    /* The ids of the services of the snapshot `seq`. It is made when it is first needed. */
    struct selected_services {
        uint64_t seq;
        struct selection_index index;
    } * selected;
};
