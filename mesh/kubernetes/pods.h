/* pods.h - the capture of this node's pods. The watch reports which pods should be captured, and
 * the privileged parent process captures them. Control thread. */
#pragma once

#include <gossamer/cluster.h>

#include "mesh/node/feature.h"

struct node_pods;
struct parent_status;

struct pod_ports {
    const uint16_t *items;
    size_t count;
};

struct pod_spec { /* a pod of this node that has not ended */
    const char *uid, *ns, *name;
    bool is_meshed;      /* it must be captured */
    bool is_leaving;     /* with is_meshed: other nodes are changing to direct connections */
    const char *why_not; /* its labels ask for the mesh, but it is left alone; else NULL */
    bool has_started;    /* a container of it has run, so a capture from now on is late */
    struct pod_ports probes, excluded_inbound, excluded_outbound;
    const struct cluster_subnet *excluded_ranges; /* outbound */
    size_t excluded_range_count;
    bool omits_exclusions; /* an annotation has an invalid entry, or too many */
};

struct pod_list { /* all borrowed */
    const struct pod_spec *pods;
    size_t count;
    const char *const *namespaces; /* those that have the label */
    size_t namespace_count;
    bool is_new_machine; /* it has just joined the cluster, so its pods were meant to wait */
};

struct pod_capture {
    uint64_t netns;        /* as in struct workload_pod */
    struct gs_addr ips[2]; /* of a new pod; family 0: none, so use those of the API */
};

extern const struct feature pods_feature;

static inline struct node_pods * /* NULL: `gossamer pods run` did not start this node */
node_pods_of(const struct node *n)
{
    return feature_state(n, "pods");
}

/* These accept NULL. */

/* Replaces all pods. Cheap if nothing has changed. */
void node_pods_set(struct node_pods *p, const struct pod_list *list);
/* NULL: the pod is not captured. Borrowed until the next change. */
const struct pod_capture *node_pods_find(const struct node_pods *p, const char *uid);
bool node_pods_holds_new(const struct node_pods *p);      /* the CNI plugin makes new pods wait */
bool node_pods_is_uninstalled(const struct node_pods *p); /* so all pods must leave the mesh */
/* changed(arg) is called from the loop when a capture or the parent's status has changed. It must
 * publish the workloads before it returns. */
void node_pods_on_change(struct node_pods *p, void (*changed)(void *arg), void *arg);

/* ---- for pods_feature ---- */

void *node_pods_new(struct node *n); /* needs PARENT_CHANNEL_FD */
void node_pods_start(void *pods);
void node_pods_update(struct node_pods *p); /* there is a new snapshot */
void node_pods_stop(void *pods);            /* open connections still get sockets */
void node_pods_free(void *pods);

/* ---- for operators ---- */

struct pod_state {       /* borrowed */
    const char *name;    /* NAMESPACE/NAME */
    const char *why_not; /* as in struct pod_spec */
    const char *error;   /* why its rules are not as they should be; NULL: they are */
    bool is_captured;
    bool is_late;      /* it started in the mesh, but without the CNI plugin */
    bool is_truncated; /* its plan lacks some of its exclusions or probe ports */
};

bool node_pods_next(const struct node_pods *p, size_t *at, struct pod_state *out); /* *at: 0 */
const struct parent_status *node_pods_status(const struct node_pods *p);
const char *node_pods_save_error(const struct node_pods *p); /* of the namespaces; NULL: none */
/* Returns what is not done yet, or NULL. Call it again until it returns NULL. */
const char *node_pods_uninstall(struct node_pods *p);
