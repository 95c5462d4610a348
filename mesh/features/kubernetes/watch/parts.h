/* parts.h - the state of a struct kube, and the functions that the files of this folder call in
 * each other. The folder above uses it too, mostly for the findings of `gossamer check`. */
#pragma once

#include <gossamer/crypto.h>

#include "mesh/node/host/state.h"
#include "mesh/features/kubernetes/watch/kube.h"
#include "mesh/features/kubernetes/watch/view.h"
#include "mesh/features/kubernetes/watch/watch.h"
#include "mesh/node/node.h"

struct kube_secret {
    struct kube_watch watch;
    struct kube_request update;
    struct gs_buf json;         /* the whole Secret; empty: it does not exist */
    struct crypto_keyring keys; /* the keys in the Secret */
    struct gs_why invalid;      /* why the key is not valid; empty: it is valid or absent */
    uint32_t epoch;
    uint64_t update_ms; /* The earliest time for the next attempt to write the Secret. */
    bool needs_update;  /* the Secret is empty, or has a retired key */
};

/* The state of the Kubernetes Event with which gossamer reports on one object. */
struct kube_report {
    uint64_t hash; /* of its content; 0: there is nothing to report */
    uint64_t due_ms;
};

struct kube_status_job { /* the state of writing one status; see status.c */
    uint64_t wanted;     /* the hash of the status that the object should have */
    uint64_t due_ms;
    /* The hash of the status that the last write has replaced, until the watch shows the new one.
     * If it never does, as when a CRD drops a field, writing again would not help. */
    uint64_t replaced;
    /* A hash of the resourceVersion in the last patch. After a conflict, the node tries again as
     * soon as its watch shows another version. */
    uint64_t version;
    bool has_conflict;
    bool is_done; /* the wanted status was written, or was seen in the API */
};

/* A policy object. It exists in the Kubernetes API, or only as the copy that gossip carries for
 * VMs. */
struct kube_policy {
    enum kube_kind kind;
    struct gs_slice key, ns, name;
    bool exists; /* in the API */
    /* The API object was deleted, so the copy in gossip (`copy`) belongs to an earlier object with
     * the same name. */
    bool was_deleted;
    bool only_audits; /* the newest version has the action AUDIT */
    char uid[KUBE_UID_TEXT];
    uint64_t generation, born_hlc;
    /* Both are encoded as in a record, and may be empty. `value` is the version that is in effect,
     * and `copy` is the one in gossip. */
    struct gs_buf value, copy;
    /* Whether `value` and `copy`, respectively, are a stand-in for a security policy that was
     * refused. A stand-in is the strictest policy that the refused one could have meant; see
     * POLICY_SOURCE_CLOSED. */
    bool value_closes, copy_closes;
    uint64_t copy_cluster; /* the cluster that wrote the record in gossip; 0: unknown */
    char *refusal;         /* why the newest version was refused; NULL: `value` is that version */
    /* If the refused version is a route or a DestinationRule, the hashes of its canonical hosts.
     * The model has only the hosts of a good version, and a new object has none. */
    GS_VEC(uint64_t) refused_hosts;
    /* If reading the newest version crashes the node, the id of that version in base/quarantine.h;
     * otherwise 0. */
    uint64_t quarantined;
    uint64_t changed_ms, copy_ms, written_ms;
    /* If the record in gossip is a deletion, its time since 1970; otherwise 0. */
    uint64_t deleted_ms;
    /* Why the object was inactive when the writer last examined it; NULL: it was not. That has an
     * Event of its own, because it may come on top of another problem. */
    char *inactive;
    struct kube_report report, inactive_report;
    uint64_t no_pods_ms; /* when the API last had no pod for its selector; see may_select_pods() */
    struct kube_status_job status;
    char key_bytes[];
};

struct kube_source { /* the watch of one kind */
    struct kube_watch watch;
    struct kube *kube;
    /* The model takes this kind of policy from the copies in gossip, because the watch was not
     * current. */
    bool follows_copies;
    /* The earliest time to list the kind again for objects that exceeded a limit. */
    uint64_t relist_ms;
    uint64_t relisted_ms; /* when the kind was last listed for that reason */
    unsigned doublings;   /* how often the pause between such lists has doubled */
};

#define KUBE_OTHER_KINDS_MAX 64
/* The most objects of one kind that are tracked as not applied by gossamer. */
#define KUBE_IGNORED_MAX 4096

/* For an object that gossamer does not apply: the pods that the object was meant to affect. */
enum kube_concern {
    KUBE_CONCERNS_GATEWAYS,
    /* The object has a selector for the pods of a gateway. These pods may be in the mesh. */
    KUBE_CONCERNS_MESHED_GATEWAYS,
    KUBE_CONCERNS_NAMESPACE, /* its namespace's pods; in the root namespace, all pods */
    KUBE_CONCERNS_ALL,
};

struct kube_ignored { /* an object that gossamer does not apply */
    char ns[64], uid[40];
    /* The value of kube_watch.epoch when the object was last listed or changed. An object with an
     * older epoch is removed after a new list. */
    uint32_t epoch;
    enum kube_concern concern;
    bool restricts; /* the object is meant to restrict access */
    char *specs;    /* from kube_cilium_text() for a policy of Cilium, and otherwise NULL */
    struct kube_report report;
    char name[];
};

struct kube_other { /* A kind of object of Istio or of the Gateway API that the API server has. */
    struct kube *kube;
    char api[320], name[64], plural[64], path[400];
    /* The last round of discovery that found any version of this kind, and the last that found a
     * version that gossamer applies. */
    uint32_t round, applied_round;
    bool is_applied;         /* gossamer applies this kind, so a kube_source watches it */
    bool has_more;           /* it has more than KUBE_IGNORED_MAX objects */
    struct kube_watch watch; /* zeroed until it is needed */
    GS_VEC(struct kube_ignored *) objects; /* sorted by namespace and name */
};

struct kube_discovery { /* asks the server for its kinds, in rounds */
    struct kube_request request;
    uint32_t round;
    uint64_t due_ms;           /* of the next round */
    GS_VEC(const char *) apis; /* "GROUP/VERSION", in the arena */
    size_t asked;              /* how many of `apis` this round has requested */
    bool has_gap;              /* a request of this round has failed */
    /* `failure` is the error of the current round, and `error` that of the last complete round.
     * Each is empty if there was none. */
    struct gs_why failure, error;
    GS_VEC(struct kube_other *) kinds;
    struct gs_arena arena;
};

struct kube {
    struct node *node;
    struct kube_client client;
    struct kube_source sources[KUBE_KINDS];
    struct kube_secret secret;
    struct kube_discovery discovery;
    struct view view;
    bool has_saved; /* the view was read from state_dir */
    bool has_view, is_attached, is_stopped;
    /* The view has been applied to the model, and each later change is passed on too. */
    bool is_applied;
    bool pods_changed, subsets_changed, addresses_changed, zones_changed;
    struct gs_timer batch, tick;
    /* The cluster that this node's metadata has now; see site_cluster_of(). */
    uint64_t published_cluster;
    uint64_t pods_due_ms;     /* when the next pod's capture ends; 0: no pod is leaving */
    uint64_t room_ms;         /* when to retry the objects that had no room */
    size_t room_next;         /* the index of the next Service to retry */
    uint64_t save_ms;         /* when to save the view; 0: it has not changed */
    struct view_save *saving; /* NULL: no write is in progress */
    struct state_saver saver; /* for the current save */
    struct gs_why save_error;
    GS_VEC(struct kube_policy *) policies; /* sorted by key */
    /* The sorted hashes of the keys of the policy records from gossip that this node ignores
     * because of api_policy_only. */
    GS_VEC(uint64_t) ignored;
    /* Names of deleted Nodes whose members are still in the mesh. */
    GS_VEC(char *) deleted_nodes;
    struct kube_request event;
    /* The report that `event` is sending. NULL if it has changed or was deleted meanwhile. */
    struct kube_report *reported;
    size_t examined;      /* where the search for inactive objects goes on in `policies` */
    uint64_t examined_ms; /* when it last did */
    /* The number of the next line of the journal that may be about a budget, and its Event. */
    uint64_t journal_at;
    struct kube_report budget_report;
    struct {
        struct kube_request request;
        struct kube_policy *of; /* whose status is being written; NULL if it was deleted */
        uint64_t replaces;      /* the hash of the status that it had before */
        uint64_t paused_ms;     /* until when the node does not try, after a 403 */
        size_t next;            /* where to go on in `policies` */
        unsigned rank;
    } status;
    struct { /* looks for a pod that a security policy selects */
        struct kube_request request;
        struct kube_policy *of; /* NULL if it was deleted */
        bool has_found;
        char *next_page; /* the URL of the list's next page, or NULL */
    } search;
    uint64_t held_hash; /* from kube_hash_held() */
    struct kube_request untaint;
    /* The earliest time for the next attempt to remove the Node's startup taint. */
    uint64_t untaint_ms;
};

static inline uint64_t
kube_now_ms(const struct kube *k)
{
    return k->node->loop->now_ms;
}

/* The id of the cluster is the UID of its namespace kube-system. "": it is not known yet. */
static inline const char *
kube_cluster(const struct kube *k)
{
    const struct kube_object *o = view_find(&k->view, KUBE_NAMESPACE, "", GS_SLICE("kube-system"));

    return o ? o->namespace.uid : "";
}

static inline uint64_t
kube_short_cluster(const struct kube *k)
{
    return site_cluster_of(gs_slice_str(kube_cluster(k)));
}

/* Whether `cluster`, a value of site_cluster_of(), is another cluster than this node's. False
 * unless both are known. */
static inline bool
kube_is_foreign(const struct kube *k, uint64_t cluster)
{
    return cluster != 0 && kube_cluster(k)[0] && cluster != kube_short_cluster(k);
}

/* ---- services.c ---- */

void kube_put_service(const struct view *v, struct model *m, const char *ns, struct gs_slice name);
/* Builds the sorted table of the cluster's addresses: those of Nodes, Services and pods. The caller
 * owns the table. */
struct cluster_table *kube_addresses(const struct view *v);
/* The name of the Service that a slice belongs to. */
struct gs_slice kube_service_of(const struct kube_object *slice);
/* Is the endpoint a pod with a private address? Only those count as inside the cluster. Otherwise
 * anyone who can write a slice could exempt any address from `egress: deny`. */
bool kube_is_pod_address(const struct model_cluster_endpoint *e);
bool kube_is_labelled(const struct view *v, const char *ns);

/* ---- workloads.c ---- */

/* Passes this node's pods to node_pods_set(), and marks those that must be captured. Returns the
 * time at which to call this function again, or 0 if no call is needed until something changes. */
uint64_t kube_select_pods(const struct view *v, const struct node *n, bool is_new_machine,
                          uint64_t now_ms);
/* A hash of the namespaces whose new pods wait for gossamer. They also depend on other nodes. */
uint64_t kube_hash_held(const struct view *v, const struct model *m);
bool kube_must_be_captured(const struct view *v, const struct kube_object *pod);
/* Returns the source of the pods' certificates from SPIRE, or NULL if identity.admin_socket is not
 * set. */
struct delegated *kube_spire_of(const struct node *n);
/* True: the pod's Namespace has not arrived, so it is unknown whether the pod must be captured. */
bool kube_awaits_namespace(const struct view *v, const struct kube_object *pod);
/* Builds the table of workloads from this node's pods. The caller owns the reference. */
struct workload_table *kube_workloads(const struct view *v, const struct node *n);
/* Each pod caches the Services that it may belong to. This function invalidates that cache for the
 * pods that `service` may select. Call it for both the old and the new version of a changed
 * Service. Returns true if this node has such a pod. */
bool kube_reselect(const struct view *v, const struct kube_object *service);

/* ---- spire.c: identity.admin_socket ---- */

void kube_spire_set_pods(const struct kube *k); /* call it before kube_workloads() */
void kube_spire_put_findings(struct check_lines *l, const struct kube *k);

/* ---- translate.c ---- */

/* Converts a policy object of the view to the value of a record. Returns GS_E_NOT_FOUND if the
 * object is only for gateways. Returns GS_E_INVALID if the object is refused, and `refusal` then
 * names the field at fault. `value` stays empty in that case, unless the object is a security
 * policy. For that, `value` gets a strict replacement, so that the mistake opens no access to the
 * pods that the object selects. */
gs_err kube_translate(enum policy_kind kind, const struct tree *t,
                      const struct config_names *trusted, struct gs_buf *value,
                      struct gs_buf *refusal) GS_MUST_CHECK;

/* ---- crds.c ---- */

struct kube_policy *kube_find_policy(const struct kube *k, struct gs_slice key); /* NULL: none */
void kube_put_policy(struct kube *k, enum kube_kind kind, const struct kube_object *o);
void kube_delete_policy(struct kube *k, enum kube_kind kind, const struct kube_object *o);
/* Puts all objects of a kind into the model. */
void kube_sync_policies(struct kube *k, enum kube_kind kind);
/* With kubernetes.api_policy_only, deletes from the model the policy objects that were restored
 * from disk, but that the Kubernetes API does not have. Objects that only set weights stay, unless
 * they came from Kubernetes. */
void kube_drop_restored_policies(struct kube *k);
/* The callback for node.hides_record. Returns true if the model must not get this policy record
 * from gossip. */
bool kube_hides_record(struct node *n, const struct model_record *r);
bool kube_may_lack_routes(const struct node *n); /* the callback for node.may_lack_routes */
void kube_policies_fini(struct kube *k);
/* Asserts the invariants of k->policies. Tests call it between events. */
void kube_policies_check(const struct kube *k);

/* ---- ignored.c ---- */

/* Returns the specs of a policy of Cilium as a JSON list, or "" if they are too long. The caller
 * frees it. */
char *kube_cilium_text(const struct tree *t);
/* Does the policy have layer-7 rules for connections between meshed pods? Tenants choose the sizes
 * of both, so the search counts *steps down, and gives up at 0. */
bool kube_cilium_is_bypassed(const struct kube *k, const struct kube_ignored *o, int64_t *steps);

void kube_ignored_init(struct kube *k);
void kube_ignored_run(struct kube *k); /* call it regularly */
void kube_ignored_stop(struct kube *k);
void kube_ignored_fini(struct kube *k);
/* Does the object concern meshed pods? */
bool kube_ignored_matters(const struct kube *k, const struct kube_other *kind,
                          const struct kube_ignored *o);

/* ---- writer.c: the duties of one node for the whole mesh ---- */

/* Up to three nodes, in the order of their ids, act as writers for the whole mesh. Each waits this
 * much longer than the one before it. */
#define KUBE_TURN_MS UINT64_C(5000)

void kube_writer_init(struct kube *k);
void kube_writer_run(struct kube *k);

/* ---- status.c ---- */

#define KUBE_IDLE_WHY                                                                              \
    "the canary has the labels of the stable version, so there is nothing to release"

void kube_status_init(struct kube *k);
/* Writes the statuses that are due. rank: this node's place among the writers, from 0. */
void kube_status_run(struct kube *k, unsigned rank);
/* These return the sentence that follows the reason, in a status and in an Event. They are for
 * an object that is refused or pending, an inactive one, and a budget without prices. */
const char *kube_outcome_of(const struct kube_policy *p);
const char *kube_inactive_advice(const struct kube *k, const struct kube_policy *p, const char *why,
                                 struct gs_arena *a);
const char *kube_unpriced_advice(const struct kube *k, struct gs_arena *a);

/* ---- taint.c: a Node that has just joined the cluster ---- */

void kube_taint_init(struct kube *k);
void kube_taint_run(struct kube *k); /* call it regularly */
bool kube_has_startup_taint(const struct kube *k);
bool kube_has_just_joined(const struct kube *k);

/* ---- secret.c ---- */

void kube_secret_start(struct kube_secret *s, struct kube_client *c);
void kube_secret_follow(struct kube_secret *s, struct identity *i); /* call it regularly */
void kube_secret_stop(struct kube_secret *s);
