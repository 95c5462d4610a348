/* wire.h - the messages of the parent process, on channels of base/channel.h. For a new pod, they
 * usually go like this:
 *
 *     CNI plugin                  parent                                 node
 *                                   ◀── PLAN ────────────────────────────  the watch has the pod
 *       ── ADD, namespace ────────▶ writes the rules
 *       ◀─ WAIT ──────────────────  ── REPORTS, LISTENER ───────────────▶  the pod is a workload
 *                                   ◀── PLAN with `served` ──────────────  all workers have it
 *       ◀─ START ─────────────────
 *
 * In an upgrade, the new parent sends the old one HAND_OVER. It gets NAMESPACE, each LISTENER and
 * NFTABLES for every pod, and then ALL_SENT. Only then does it start its node, which takes over
 * from the old node.
 *
 * The node is always the same binary as its parent, so their messages are plain structs. The other
 * peers may have another version: never change the numbers or the formats of `enum control`. */
#pragma once

#include <gossamer/base/err.h>
#include <gossamer/cluster.h>

#define PARENT_CHANNEL_FD 3 /* the node inherits this descriptor and the next one */
/* On this descriptor, the node asks the parent to create sockets inside pods (base/netns.h). */
#define PARENT_SOCKETS_FD 4

#define POD_UID_TEXT 40
#define POD_LISTENERS 4                     /* outbound and inbound, for IPv4 and IPv6 */
#define POD_PORTS_MAX 64                    /* ranges in each list of ports */
#define POD_SUBNETS_MAX 64                  /* subnets that a pod excludes */
#define PODS_MAX 2048                       /* on one node; kubelet's default is 110 */
#define NAMESPACES_FILE "meshed-namespaces" /* in state_dir; a name on each line */

/* ---- between the node and its parent ---- */

enum wire {
    /* From the node. */
    WIRE_ACTIVE,   /* the node runs, and has taken over from any older process */
    WIRE_PLAN,     /* struct pod_plan */
    WIRE_FORGET,   /* the UID of a pod that has ended */
    WIRE_COMPLETE, /* the node is ready, and has sent the plans of all pods */
    WIRE_STOPPING, /* the node will soon accept no more connections */
    WIRE_RETIRED,  /* the node of another parent has taken over */
    /* An operator has run `gossamer pods uninstall`, so the parent must take all pods out of the
     * mesh. */
    WIRE_UNINSTALL,
    /* The addresses to which the connections of all pods are refused; see
     * capture/process/refused.h. */
    WIRE_REFUSE,
    /* From the parent. */
    WIRE_REPORTS,  /* an array of struct pod_report */
    WIRE_LISTENER, /* struct pod_listener, with the socket */
    WIRE_STATUS,   /* struct parent_status */
    /* The reply to each WIRE_REFUSE: the parent has applied that list of addresses. */
    WIRE_REFUSING,
};

enum pod_mode {
    POD_DIRECT, /* connections are not captured */
    /* Only outbound connections are captured, while other nodes change to direct connections. */
    POD_LEAVING,
    POD_CAPTURED,
};

enum pod_guard {
    GUARD_OFF,
    GUARD_ON,
    /* Leave the pod's guard table (rules.h) unchanged. The node chooses on or off once the pod is
     * in its table of workloads. */
    GUARD_AS_IT_IS,
};

struct port_ranges {
    uint32_t count;
    struct port_range {
        uint16_t first, last;
    } items[POD_PORTS_MAX];
};

/* What the node asks the parent to do for one pod. Plans are compared as bytes, so clear the
 * padding. */
struct pod_plan {
    char uid[POD_UID_TEXT];
    /* The pod's network namespace once all workers serve it, and 0 before. The pod's containers may
     * then start. */
    uint64_t served;
    uint32_t mode, guard;
    /* Not 0: the pod's connections do not go directly while nothing redirects them (rules.h). The
     * parent sets this itself, whatever the node has sent. */
    uint32_t fails_closed;
    struct port_ranges probes, excluded_inbound, excluded_outbound;
    uint32_t subnet_count;
    /* Outbound connections to these subnets are not captured. */
    struct cluster_subnet subnets[POD_SUBNETS_MAX];
};

/* What the parent has done for one pod. Like plans, reports are compared as bytes, so clear the
 * padding. */
struct pod_report {
    char uid[POD_UID_TEXT];
    uint64_t netns; /* 0: the pod is not captured */
    /* The parent reads these addresses only before the pod's containers start, because the
     * containers may change them. */
    struct gs_addr ips[2];
    /* The pod was not captured late: the CNI plugin reported it before its containers started, or
     * an earlier parent had captured it. */
    bool is_timely;
    struct gs_why error; /* why the plan is not in effect; empty: no error */
};

struct pod_listener {
    uint64_t netns;
    /* How many listeners this namespace has. Their messages are sent one after the other. */
    uint32_t count;
};

/* The modules that a kernel may lack although it can capture pods. rules.h explains what replaces
 * the first two. */
enum kernel_lack {
    LACKS_NFT_SOCKET = 1,
    LACKS_NFT_FIB = 2,
    LACKS_TCP_DIAG = 4, /* needed to recognize kubelet's probes */
};

struct parent_status {
    struct gs_why proof; /* why capture does not work on this machine; empty: it does */
    uint32_t lacks;      /* bits of enum kernel_lack */
    /* The network plugin replaces a ClusterIP with an endpoint inside connect(), so the node never
     * sees which Service a pod has called. */
    bool is_balanced_at_connect;
    struct gs_why cni;     /* why the CNI plugin is not installed; empty: no error */
    bool is_contested;     /* another program keeps removing our CNI entry */
    struct gs_why removal; /* why an uninstallation is incomplete; empty: no error */
    bool has_entry;        /* the CNI entry is installed now */
    bool is_uninstalled;
};

/* Each of these two functions validates the bytes of a message, and returns false if they are
 * invalid. They do no I/O. */
bool wire_read_uid(struct gs_slice bytes, char out[POD_UID_TEXT]);
bool wire_read_plan(struct gs_slice bytes, struct pod_plan *out);

/* ---- on the parent's socket ---- */

enum control {
    CONTROL_READY = 1, /* from a probe; the reply is why the parent is not ready, or empty */
    CONTROL_ADD,       /* from the plugin: the UID of a pod, with its namespace */
    CONTROL_WAIT,      /* to the plugin: the pod must be captured; the text is why it is not yet */
    CONTROL_START,     /* to the plugin: the containers may start */
    /* From a new parent. It is then sent all pods, and later each new pod. */
    CONTROL_HAND_OVER,
    /* To a new parent: the first message about a pod. This message and the next two carry the pod's
     * UID and a descriptor. */
    CONTROL_NAMESPACE,
    CONTROL_LISTENER,
    CONTROL_NFTABLES, /* the last message about a pod */
    CONTROL_ALL_SENT,
    CONTROL_UNKNOWN, /* to the plugin: the watch has not reported the pod yet, but should soon */
};
