/* cluster.h - manages the processes of the demo: the nodes, and the services that call each other
 * through those nodes.
 *
 *     clients -> n1 -> triage -> specialist (v1 and v2) -+-> search   gRPC
 *                                                        +-> store    TCP
 *     each arrow passes through the mesh                 +-> model    two providers outside it */
#pragma once

#include <signal.h>
#include <stdio.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/slice.h>

#include "mesh/cli/demo/addresses.h"

#define CLUSTER_NODES_MIN 3
#define CLUSTER_NODES_MAX 9
#define CLUSTER_APPS 7
/* The model providers run outside the mesh, and so have no node. They get this value as their node
 * number. */
#define CLUSTER_OUTSIDE ADDRESSES_MAX

enum { PORT_OUTBOUND = 4140, PORT_INBOUND = 4143, PORT_GOSSIP = 4190, PORT_ADMIN = 4191 };

struct cluster_app { /* one version of one service */
    const char *service, *version;
    /* Further YAML keys, such as "protocol: http", for this service's entry in a node's
     * configuration. It is NULL for a model provider, which is not an instance of the mesh. */
    const char *declared;
    uint16_t port;
    /* The node's port through which it calls other services, and by which the node identifies it.
     * It is 0 if the app makes no calls. */
    uint16_t outbound;
    /* The numbers of the nodes that run this app, one digit each. For example, "23" is n2 and
     * n3. */
    const char *nodes;
    /* The command-line options with which `gossamer demo serve` runs this app. */
    const char *options;
    const char *provider; /* the name of a model provider, whose `version` names its model */
};

struct cluster_process {
    const struct cluster_app *app; /* NULL if this process is a node, or the dashboard */
    unsigned node; /* the number of the node that this process is or belongs to, from 1 */
    pid_t pid;     /* 0: not running */
    uint64_t started_us;
};

struct cluster {
    char dir[80];
    struct addresses addresses;
    /* The numbers of nodes and of all processes. processes[0] is node 1, and the services follow
     * the nodes. */
    unsigned nodes, count;
    struct cluster_process processes[CLUSTER_NODES_MAX * (1 + CLUSTER_APPS)];
    struct cluster_process dashboard; /* its `node` is 0 */
    struct gs_addr dashboard_listen;
    char url[160]; /* of the dashboard */
    bool v2_fails; /* for tests: v2 responds 500, so that a step must fail */
};

struct cluster_path {
    char text[108]; /* fits a socket's address */
};

gs_err cluster_start(struct cluster *c, struct gs_why *why) GS_MUST_CHECK;
/* Stops all processes. An error names the first that did not exit as it should. */
gs_err cluster_stop(struct cluster *c, struct gs_why *why);
void cluster_remove_files(struct cluster *c);
/* Returns an error if a process has exited by itself. Each exit is reported only once. Unless a
 * signal ended the process, the end of its log is printed to standard error. */
gs_err cluster_check(struct cluster *c, struct gs_why *why) GS_MUST_CHECK;

gs_err cluster_start_process(struct cluster *c, struct cluster_process *p, struct gs_why *why)
    GS_MUST_CHECK;
void cluster_kill(struct cluster_process *p); /* kill -9 */
struct cluster_process *cluster_node(struct cluster *c, unsigned node);
/* Returns the last process in c->processes whose app has this version, such as "v2". */
struct cluster_process *cluster_last(struct cluster *c, const char *version);
struct gs_addr cluster_address(const struct cluster *c, const struct cluster_process *p);
/* Returns how many nodes are running. */
unsigned cluster_running(const struct cluster *c);

/* A file of the demo's directory. */
struct cluster_path cluster_path(const struct cluster *c, const char *fmt, ...) GS_PRINTF(2, 3);
struct cluster_path cluster_socket(const struct cluster *c, unsigned node);
gs_err cluster_write(const char *path, struct gs_slice text, struct gs_why *why) GS_MUST_CHECK;

static inline uint64_t
cluster_now_us(void)
{
    return gs_clock_ns() / 1000;
}
