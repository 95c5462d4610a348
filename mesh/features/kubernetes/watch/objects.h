/* objects.h - the parts of Kubernetes objects that the mesh needs. No I/O. */
#pragma once

#include <gossamer/base/tree.h>
#include <gossamer/model.h>
#include <gossamer/limits/policy.h>

#include "mesh/features/kubernetes/pods.h"
#include "mesh/features/kubernetes/watch/conditions.h"

#define KUBE_MESH_LABEL "gossamer.dev/mesh"
#define KUBE_UNINSTALL_LABEL "gossamer.dev/uninstall"
#define KUBE_GATEWAY_LABEL "gateway.networking.k8s.io/gateway-name"
#define KUBE_PORTS_MAX 256 /* of a Service */
/* How many of a pod's labels are published. */
#define KUBE_LABELS_MAX (POLICY_LABELS_MAX - 1)

enum kube_kind { /* these numbers are in the saved view, so do not change them */
                 KUBE_NAMESPACE,
                 KUBE_NODE,
                 KUBE_SERVICE,
                 KUBE_SLICE,
                 KUBE_POD,
                 KUBE_POLICY, /* the first of the CRDs */
                 KUBE_KINDS = KUBE_POLICY
#define WATCH(id) +1
#include <gossamer/kinds.def>
};

struct kube_resource {
    /* The resource's plural name and its API. Both are NULL for a CRD, because they are then looked
     * up by `policy`. */
    const char *plural, *api;
    /* The fields to keep, such as "a,b{c,d*}": all of a, and of b only c and the keys that start
     * with d. In a list, the pattern applies to each element. */
    const char *fields;
    enum policy_kind policy; /* POLICY_NONE: the resource is not policy */
};
extern const struct kube_resource kube_resources[KUBE_KINDS];
const char *kube_plural(enum kube_kind kind);

/* Whether the label KUBE_MESH_LABEL puts a namespace or a pod into the mesh, or keeps it out. */
enum kube_choice { KUBE_UNLABELLED, KUBE_ENABLED, KUBE_DISABLED };

struct kube_namespace {
    enum kube_choice choice;
    const char *other_mesh; /* another mesh that it is labelled for; NULL: none */
    const char *uid;        /* may be "" */
    uint64_t created_ms;    /* since 1970, rounded down to a second; 0: unknown */
    /* The namespace has the label KUBE_UNINSTALL_LABEL with the value "true"; see
     * kube_allows_uninstall(). */
    bool allows_uninstall;
};

#define KUBE_STARTUP_TAINT "gossamer.dev/not-ready"

struct kube_node {
    GS_VEC(struct gs_addr) addresses;
    GS_VEC(struct cluster_subnet) subnets; /* of its pods */
    const char *zone;                      /* the value of its zone label; may be "" */
    const char *locality; /* "REGION/ZONE/SUBZONE", without empty parts at the end */
    uint64_t created_ms;
    /* The index of KUBE_STARTUP_TAINT in spec.taints, plus 1. 0: the Node does not have it. */
    size_t startup_taint;
    bool is_down; /* it has the taint of a Node that is not ready, or unreachable */
};

struct kube_port {    /* A port of a Service, an EndpointSlice or a pod. Only TCP ports are kept. */
    const char *name; /* may be "" */
    uint16_t port;
    uint16_t target; /* a Service's targetPort; 0: see target_name */
    /* A targetPort that is given by name, which is the name of a port of the pod. */
    const char *target_name;
    enum workload_protocol protocol;
    bool may_be_tls; /* HTTP is only guessed from the port's name, so it may carry TLS */
};

struct kube_ports {
    struct kube_port *items;
    size_t count;
};

struct kube_labels {
    struct label *items;
    uint32_t count;
};

struct kube_balancer { /* an address of a Service of type LoadBalancer */
    struct gs_addr ip;
    bool is_proxy; /* ipMode is Proxy: calls from inside the cluster must pass the balancer */
};

/* The limit that a Service exceeds. kube-proxy then handles what the mesh leaves out. */
enum kube_excess {
    KUBE_EXCESS_NONE,
    /* The Service has too many endpoints, so the mesh uses only its meshed pods. */
    KUBE_EXCESS_ENDPOINTS,
    KUBE_EXCESS_PORTS, /* the whole Service is left out of the mesh */
};

struct kube_service {
    struct kube_labels selector; /* empty: it selects no pod */
    struct kube_ports ports;
    struct gs_addr ips[2];
    const char *external_name; /* "": none */
    uint8_t family;            /* its first IP family; only endpoints of that family are used */
    bool has_affinity, is_node_local, publishes_unready, is_exported;
    bool has_bad_export; /* the label SITE_EXPORT_LABEL is neither true nor false */
    GS_VEC(struct kube_balancer) balancers;
    /* The limit that the Service exceeds. It is set when the Service is decoded, and again when
     * services.c passes the Service to the model. */
    enum kube_excess excess;
};

enum kube_hint { KUBE_FOR_NODES, KUBE_FOR_ZONES, KUBE_HINTS }; /* in the order of precedence */

/* The nodes and zones that should use an endpoint, from its `hints`. */
struct kube_hints {
    const char *names[KUBE_HINTS]; /* separated by blanks; may be "" */
};

struct kube_slice {
    struct kube_ports ports;
    /* The addresses of these endpoints have port 0, because the ports are in `ports`. Here, an
     * endpoint's is_expected only means that the endpoint is a pod. */
    GS_VEC(struct model_cluster_endpoint) endpoints;
    struct kube_hints *hints; /* for each endpoint */
};

struct kube_pod {
    /* spec.is_meshed is not set here. spec.why_not is filled in even if the pod's labels do not ask
     * for the mesh. */
    struct pod_spec spec;
    enum kube_choice choice;
    const char *workload, *account;
    struct kube_labels labels;
    struct kube_ports ports;
    struct gs_addr ips[2];
    struct pod_ports plain_ports; /* kubelet sends plain HTTP to these */
    struct serving serving;       /* from its annotations */
    uint64_t created_ms;          /* since 1970 */
    bool is_ready, is_terminating, has_ended;
    /* The rest is the state of workloads.c. */
    /* The Services that may have this pod. The vector is not in the arena. */
    GS_VEC(const struct kube_object *) services;
    bool has_services; /* `services` is current */
    /* True once the pod has been captured, or has been seen outside the mesh. Until then, its
     * instances are published as pending. */
    bool is_settled;
    /* Some of the pod's instances are left out, because its namespace has reached the limit of
     * instances on this node. Or some of its excluded ports do not fit into their label. */
    bool is_cut;
    /* If the pod has lost its mesh label, the time at which its capture ends. Otherwise 0. */
    uint64_t leave_ms;
};

bool kube_has_status(enum kube_kind kind); /* is it one of gossamer's own kinds? */

/* An object of the API. Its arena holds all its data, including the items of its vectors. */
struct kube_object {
    struct gs_arena arena;
    const char *ns, *name; /* ns: "" if it has none */
    struct gs_slice key;   /* "NS/NAME", or "NS/SERVICE/NAME" for an EndpointSlice */
    struct gs_slice text;  /* the kept fields, as JSON */
    enum kube_kind kind;
    bool is_too_large; /* it exceeds a limit, so only its metadata is used */
    /* If the object was shortened only because its namespace is full, the length of its full text.
     * Otherwise 0. */
    size_t wanted_len;
    /* The value of kube_watch.epoch when the object was last listed or changed. An object with an
     * older epoch is removed after a new list. */
    uint32_t epoch;
    /* The decoded fields, by `kind`. The content of a policy object is only in `text`. */
    union {
        struct kube_namespace namespace;
        struct kube_node node;
        struct kube_service service;
        struct kube_slice slice;
        struct kube_pod *pod;
        struct kube_status status;
    };
};

/* Decodes an object. Returns NULL if its name or namespace is not valid. Other values that are not
 * valid are left out. */
struct kube_object *kube_object_new(enum kube_kind kind, const struct tree *t);
/* Like kube_object_new(), but keeps only the metadata, and sets is_too_large. */
struct kube_object *kube_object_shortened(enum kube_kind kind, const struct tree *t);
void kube_object_free(struct kube_object *o); /* NULL is fine */

bool kube_is_hinted_for(const struct kube_hints *h, enum kube_hint kind, const char *name);
bool kube_selects(const struct kube_service *s, const struct kube_pod *p);
/* The port at which a pod serves a port of a Service; 0: it has none with that name. */
uint16_t kube_target_port(const struct kube_port *port, const struct kube_pod *p);
uint16_t kube_port_named(const struct kube_ports *ports, const char *name); /* 0: none */
