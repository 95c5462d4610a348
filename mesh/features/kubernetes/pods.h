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
    bool is_meshed; /* the pod must be captured */
    /* Set together with is_meshed while a pod leaves the mesh. It stays captured until other nodes
     * have changed to direct connections. */
    bool is_leaving;
    /* Why the pod is not captured although its labels ask for the mesh, or NULL. */
    const char *why_not;
    bool has_started; /* a container of it has run, so a capture from now on is late */
    struct pod_ports probes, excluded_inbound, excluded_outbound;
    const struct cluster_subnet *excluded_ranges; /* outbound calls to these are not captured */
    size_t excluded_range_count;
    bool omits_exclusions; /* an annotation has an invalid entry, or too many */
    bool has_bad_serving;  /* the annotation for its models or slots is invalid */
};

struct pod_list { /* all borrowed */
    const struct pod_spec *pods;
    size_t count;
    const char *const *namespaces; /* those whose new pods must wait for gossamer */
    size_t namespace_count;
    /* This Node has just joined the cluster, so its pods are all new. The CNI plugin should
     * therefore have delayed the start of each meshed pod until the pod was captured. */
    bool is_new_machine;
};

struct pod_capture {
    uint64_t netns; /* the inode of the pod's network namespace */
    /* The addresses that the parent found inside a new pod. If their family is 0, use the addresses
     * that the Kubernetes API reports for the pod instead. */
    struct gs_addr ips[2];
};

extern const struct feature pods_feature;

static inline struct node_pods * /* NULL: `gossamer pods run` did not start this node */
node_pods_of(const struct node *n)
{
    return feature_state(n, "pods");
}

/* The following functions accept NULL for p. */

/* Replaces all pods. Cheap if nothing has changed. */
void node_pods_set(struct node_pods *p, const struct pod_list *list);
/* Returns the capture of the pod with this UID, or NULL if the pod is not captured. The result is
 * borrowed until the next change. */
const struct pod_capture *node_pods_find(const struct node_pods *p, const char *uid);
/* Whether the CNI plugin is installed and makes new pods wait for their capture. Returns false
 * if this machine cannot capture pods, because they would wait for ever. */
bool node_pods_holds_new(const struct node_pods *p);
/* Whether gossamer was uninstalled from this node, so that all pods must leave the mesh. */
bool node_pods_is_uninstalled(const struct node_pods *p);
/* changed(arg) is called from the loop when a capture or the parent's status has changed. It must
 * publish the workloads before it returns. */
void node_pods_on_change(struct node_pods *p, void (*changed)(void *arg), void *arg);

/* ---- for pods_feature ---- */

void *node_pods_new(struct node *n); /* needs PARENT_CHANNEL_FD */
void node_pods_start(void *pods);
void node_pods_update(struct node_pods *p); /* call it when there is a new snapshot */
/* Closes the channel to the parent. The parent still creates sockets inside pods for the
 * connections that are open, because that uses another descriptor. */
void node_pods_stop(void *pods);
void node_pods_free(void *pods);

/* ---- for operators ---- */

struct pod_state {    /* The state of one pod. Its strings are borrowed. */
    const char *name; /* NAMESPACE/NAME */
    /* Why the pod is not captured although its labels ask for the mesh, or NULL. */
    const char *why_not;
    const char *error; /* why its rules are not as they should be; NULL: they are */
    bool is_captured;
    bool is_late;         /* the pod started in the mesh, but without the CNI plugin */
    bool is_truncated;    /* its plan lacks some of its exclusions or probe ports */
    bool has_bad_serving; /* as in struct pod_spec */
};

/* Iterates over the pods. Set *at to 0 to start. Returns false after the last pod. */
bool node_pods_next(const struct node_pods *p, size_t *at, struct pod_state *out);
const struct parent_status *node_pods_status(const struct node_pods *p);
/* Adds the findings about the kernel and the network plugin. `gossamer check` reports them, and so
 * does `gossamer pods check` before the installation. */
void node_pods_put_kernel(struct check_lines *l, const struct parent_status *s);
/* Why the list of meshed namespaces could not be saved for the CNI plugin, or NULL. */
const char *node_pods_save_error(const struct node_pods *p);
/* Asks the parent to uninstall. Returns what is not done yet, so call it again until it returns
 * NULL. */
const char *node_pods_uninstall(struct node_pods *p);
