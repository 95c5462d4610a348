/* cluster.h - whole nodes that watch the simulated API server, and the oracles of their watches. */
#pragma once

#include "tests/sim/node/apiserver.h"
#include "tests/sim/node/whole.h"

/* Starts the server, and restarts the nodes with Kubernetes. Call apiserver_init() first.
 * config: further keys of `kubernetes`, each after a comma. */
void cluster_start(struct mesh *m, const char *config);
void cluster_configure(struct mesh *m, const char *config); /* for the next start of each node */
void cluster_mount_account(struct node *n); /* writes the files of its service account */
/* One event, and then the invariants of all nodes. */
void cluster_step(struct mesh *m);
void cluster_run(struct mesh *m, uint64_t ns);
/* Runs time until each node has the server's objects in its view, and their policy in its model.
 * The scenario fails if that takes longer. */
void cluster_converge_within(struct mesh *m, uint64_t ns);

/* Like mesh_until(), but for at most 120 s. */
#define cluster_until(m, condition)                                                                \
    do {                                                                                           \
        uint64_t at_most_ns = machines.now_ns + 120 * SECOND;                                      \
                                                                                                   \
        while (!(condition) && machines.now_ns < at_most_ns)                                       \
            cluster_step(m);                                                                       \
        expect(m, condition);                                                                      \
    } while (0)
