/* directory.h - the meshed pods of all nodes, by address. A worker builds this index from its
 * snapshot when it first needs it. */
#pragma once

#include <gossamer/cluster.h>

#include "proxy/state/local.h"

/* Finds the meshed pod with this IP address in the current snapshot, ignoring the port. The result
 * is the pod's endpoint in POD_SERVICE, the service in which one endpoint stands for all ports of a
 * pod. */
struct pod_target directory_find(struct worker *w, const struct gs_addr *address);

struct headless_port { /* a port of a meshed pod that a headless Service lists */
    const struct service *service;
    const struct endpoint *endpoint; /* of that Service */
    /* The endpoint whose protocol applies. If another Service declares the port as TCP, this is
     * that Service's endpoint, because the pod's node may then refuse HTTP requests. */
    const struct endpoint *declaring;
    struct headless_port *next; /* of the same pod */
};

/* Returns NULL unless a headless Service of the pod's own namespace has this address and port. */
const struct headless_port *directory_find_headless(struct worker *w,
                                                    const struct gs_addr *address);
void directory_free(struct worker *w);
