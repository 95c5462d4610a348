/* workloads.h - fills the workload table (workload.h) from the configuration file, adds the owners
 * of the listening sockets, and publishes it in the snapshot. Control thread. */
#pragma once

#include <gossamer/workload.h>

#include "mesh/config/config.h"

struct config;
struct node;

/* Kept while the instance is down, so that a shared user does not identify the other service. */
struct instance_owner {
    struct gs_addr instance;
    uint32_t uid;
};

struct instance_owners {
    struct instance_owner *items; /* by address */
    size_t count, cap;
};

struct node_workloads {
    struct node *node;
    struct workload_table *table;     /* the one in the newest snapshot */
    GS_VEC(struct gs_addr) outbounds; /* the proxy's listeners, which need a restart to change */
    struct instance_owners owners;
};

/* Publishes the first table. known: the owners that the last process had found, or NULL. */
struct node_workloads *node_workloads_new(struct node *n, const struct instance_owners *known);
void node_workloads_free(struct node_workloads *w); /* NULL is fine */
/* The table that the node would have with this configuration. The caller owns the reference. */
struct workload_table *node_workloads_preview(const struct node_workloads *w,
                                              const struct config *c);
/* Publish a new table after the configuration has changed. */
void node_workloads_reload(struct node_workloads *w);
/* The instance has passed a check. Publishes a new table if its socket has another owner now. */
void node_workloads_learn(struct node_workloads *w, const struct gs_addr *instance);
enum workload_protocol node_workloads_protocol(enum config_protocol p);
