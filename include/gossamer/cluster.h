/* cluster.h - the addresses of a Kubernetes cluster, as a part of a snapshot. The proxy uses them
 * to route a connection that was captured in a pod. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/arena.h>
#include <gossamer/base/netns.h>
#include <gossamer/base/vec.h>
#include <gossamer/snapshot.h>

/* Each captured pod is an instance of this service in its namespace, at POD_INBOUND_PORT. That
 * instance stands for all ports of the pod. */
#define POD_SERVICE "pods"

struct cluster_address {
    struct gs_addr ip; /* port 0 */
    /* The host of the Service with this ClusterIP, for snapshot_find(). NULL for any other address
     * inside the cluster. */
    const char *host;
};

struct cluster_subnet {
    struct gs_addr addr;
    uint8_t bits;
};

struct cluster_name { /* of a Service without a ClusterIP */
    struct gs_slice ns, name;
    bool is_alias; /* it is an ExternalName, and not headless */
};

struct cluster_table {                        /* immutable once it is published */
    GS_VEC(struct cluster_address) addresses; /* sorted by cluster_seal() */
    GS_VEC(struct cluster_subnet) subnets;    /* ranges inside the cluster, such as those of pods */
    GS_VEC(struct gs_addr) own; /* this node's addresses; kubelet's probes come from them */
    GS_VEC(struct cluster_name) without_ip; /* sorted by cluster_seal() */
    /* The setting kubernetes.network_policy. Before a pod's request goes through the mesh, a TCP
     * handshake (a knock) from that pod to the endpoint tests whether NetworkPolicy allows it. */
    bool knocks;
    uint32_t refs; /* reference count; only the control thread uses it */
    struct gs_arena arena;
};

struct cluster_table *cluster_new(void); /* with one reference */
/* Adds an address inside the cluster, without its port. For a ClusterIP, `host` is the host of its
 * Service, and is copied. For any other address, such as that of a node or of an endpoint, `host`
 * is NULL. If an address is added both with and without a host, the host is kept. */
void cluster_add(struct cluster_table *t, const struct gs_addr *ip, const char *host);
void cluster_add_without_ip(struct cluster_table *t, const char *ns, const char *name,
                            bool is_alias);
void cluster_seal(struct cluster_table *t); /* call it after the last change */
/* Both functions accept NULL. */
struct cluster_table *cluster_ref(struct cluster_table *t);
void cluster_unref(struct cluster_table *t);

/* These ignore the port, and accept NULL for the table. */
const char *cluster_host(const struct cluster_table *t, const struct gs_addr *a); /* NULL: none */
bool cluster_has_subnet_of(const struct cluster_table *t, const struct gs_addr *a);
bool cluster_contains(const struct cluster_table *t, const struct gs_addr *a);
bool cluster_is_headless(const struct cluster_table *t, const struct service *s);
bool cluster_is_alias(const struct cluster_table *t, const struct service *s);

/* ---- meshed pods ---- */

static inline bool
cluster_is_pod_service(struct gs_slice name, uint16_t port)
{
    return port == POD_INBOUND_PORT && gs_slice_eq(name, GS_SLICE(POD_SERVICE));
}

/* A node publishes the ports that a pod excludes from the mesh in this label of the pod's
 * instances, as in "53.8000-8010". Callers connect to those ports directly. */
#define POD_EXCLUDED_LABEL "gossamer.dev/excluded-ports"
bool cluster_pod_excludes(const struct endpoint *e, uint16_t port);

struct pod_target { /* where a connection to the address of a pod goes; both NULL: nowhere */
    const struct service *service;
    const struct endpoint *endpoint;
    bool is_closed; /* it goes nowhere, because the port has a hidden instance with a policy */
};

/* Finds the endpoint for a port of a pod on this node: the instance of a Service at that port, or
 * else the pod's instance of POD_SERVICE. If several Services have the port, the one with the most
 * enforced policies is chosen. If one of them is hidden (hidden.h), the port may be closed. */
struct pod_target cluster_pod_target(const struct snapshot *s, uint64_t netns, uint16_t port);
