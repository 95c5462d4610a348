/* pods.h - the capture of this node's pods. The watch reports which pods should be captured, and
 * the privileged parent process captures them. Control thread. */
#pragma once

#include <gossamer/cluster.h>

struct node_pods;

struct pod_ports {
    const uint16_t *items;
    size_t count;
};

struct pod_spec { /* a pod of this node that has not ended */
    const char *uid, *ns, *name;
    bool is_meshed;      /* it must be captured */
    const char *why_not; /* its labels ask for the mesh, but it is left alone; else NULL */
    bool has_started;    /* a container of it has run, so a capture from now on is late */
    struct pod_ports probes, excluded_inbound, excluded_outbound;
    const struct cluster_subnet *excluded_ranges; /* outbound */
    size_t excluded_range_count;
};

struct pod_list { /* all borrowed */
    const struct pod_spec *pods;
    size_t count;
    const char *const *namespaces; /* those that have the label */
    size_t namespace_count;
};

struct pod_capture {
    uint64_t netns;        /* as in struct workload_pod */
    struct gs_addr ips[2]; /* found in the namespace; family 0: none */
};

/* Replaces all pods. Cheap if nothing has changed. */
void node_pods_set(struct node_pods *p, const struct pod_list *list);
/* NULL: the pod is not captured. Borrowed until the next change. */
const struct pod_capture *node_pods_find(const struct node_pods *p, const char *uid);
/* changed(arg) is called from the loop when results of node_pods_find() have changed. It must
 * publish the workloads before it returns. */
void node_pods_on_change(struct node_pods *p, void (*changed)(void *arg), void *arg);
