/* cluster.h - the processes of the demo: nodes, and services that call each other through them.
 *
 *     clients -> n1 -> triage -> specialist (v1 and v2) -+-> search   gRPC
 *                                                        +-> store    TCP
 *     each arrow passes through the mesh                 +-> model    two providers outside it */
#pragma once

#include <signal.h>
#include <stdio.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/slice.h>

#include "mesh/demo/addresses.h"

#define CLUSTER_NODES_MIN 3
#define CLUSTER_NODES_MAX 9
#define CLUSTER_APPS 7
#define CLUSTER_OUTSIDE ADDRESSES_MAX /* in place of a node: the host of the providers */

enum { PORT_OUTBOUND = 4140, PORT_INBOUND = 4143, PORT_GOSSIP = 4190, PORT_ADMIN = 4191 };

struct cluster_app { /* one version of one service */
    const char *service, *version;
    const char *declared; /* further keys of its service; NULL: it is a provider */
    uint16_t port;
    uint16_t outbound;   /* the port through which it calls, which identifies it; 0: none */
    const char *nodes;   /* a digit for each node that runs it */
    const char *options; /* of `gossamer demo serve` */
};

struct cluster_process {
    const struct cluster_app *app; /* NULL: the node itself */
    unsigned node;                 /* from 1 */
    pid_t pid;                     /* 0: not running */
    uint64_t started_us;
};

struct cluster {
    char dir[80];
    struct addresses addresses;
    unsigned nodes, count; /* processes[0] is node 1; the services follow the nodes */
    struct cluster_process processes[CLUSTER_NODES_MAX * (1 + CLUSTER_APPS)];
    struct cluster_process dashboard; /* its `node` is 0 */
    struct gs_addr dashboard_listen;
    char url[160]; /* of the dashboard */
    bool v2_fails; /* for tests: promises that cannot be kept */
};

struct cluster_path {
    char text[108]; /* fits a socket's address */
};

gs_err cluster_start(struct cluster *c, struct gs_why *why) GS_MUST_CHECK;
/* Stops all processes. An error names the first that did not exit as it should. */
gs_err cluster_stop(struct cluster *c, struct gs_why *why);
void cluster_remove_files(struct cluster *c);
/* An error if a process has exited by itself. Reported once, with the end of its log on standard
 * error. */
gs_err cluster_check(struct cluster *c, struct gs_why *why) GS_MUST_CHECK;

gs_err cluster_start_process(struct cluster *c, struct cluster_process *p, struct gs_why *why)
    GS_MUST_CHECK;
void cluster_kill(struct cluster_process *p); /* kill -9 */
struct cluster_process *cluster_node(struct cluster *c, unsigned node);
struct cluster_process *cluster_last(struct cluster *c, const char *version); /* that runs it */
struct gs_addr cluster_address(const struct cluster *c, const struct cluster_process *p);
unsigned cluster_running(const struct cluster *c); /* nodes */

/* A file of the demo's directory. */
struct cluster_path cluster_path(const struct cluster *c, const char *fmt, ...) GS_PRINTF(2, 3);
struct cluster_path cluster_socket(const struct cluster *c, unsigned node);
gs_err cluster_write(const char *path, struct gs_slice text, struct gs_why *why) GS_MUST_CHECK;

static inline uint64_t
cluster_now_us(void)
{
    return gs_clock_ns() / 1000;
}
