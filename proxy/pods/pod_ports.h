/* pod_ports.h - a worker's listeners inside the pods whose traffic the node captures. Every worker
 * accepts connections in every such pod. */
#pragma once

#include "proxy/state/local.h"

/* When a pod's connection is handed over to the next process, its `tunnel` text is this prefix
 * followed by the pod's network namespace; see proxy_adopt(). */
#define POD_TUNNEL_PREFIX "pod "

enum pod_change {
    POD_LISTENER,   /* fd is a new listener */
    POD_CONNECTION, /* fd is an idle HTTP connection from the previous process */
    POD_REMOVED,
};

/* Posts a change to a worker from the control thread. Takes ownership of fd, which is -1 with
 * POD_REMOVED. */
void pod_ports_post(struct worker *w, enum pod_change change, uint64_t netns, int fd);
/* Applies the changes that were posted, and updates each pod's port to the current snapshot. If the
 * worker is draining, it closes the ports instead. */
void pod_ports_update(struct worker *w);
/* Call it after adopting a new snapshot. It drains the HTTP connections to the address of a pod on
 * another node, if that pod has left the mesh. Their clients then look up its name again. */
void pod_ports_on_snapshot(struct worker *w);
void pod_ports_free(struct worker *w); /* after the worker has stopped */
