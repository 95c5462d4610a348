/* workloads.h - merges all sources of workloads into one table (workload.h), adds the owners of the
 * listening sockets, and publishes it in the snapshot. Control thread.
 *
 *     configuration file ─┐
 *     files in services.d ├─▶ node_workloads_put() ─▶ node_instances_update() ─▶ table
 *     registrations, pods ┘
 *
 * If two sources declare the same instance, the first one counts. */
#pragma once

#include <gossamer/base/file.h>
#include <gossamer/workload.h>

#include "mesh/model/config/config.h"
#include "mesh/node/instances/health.h"

struct former_services;
struct lease;
struct node;

/* The user and the cgroup that own the listening socket of an instance, as last seen. */
struct instance_owner {
    struct gs_addr instance;
    uint32_t uid;
    uint64_t cgroup;
    bool is_current; /* false: that owner has given up the port */
    /* At the last health check, the port was reserved for someone other than its owner. */
    bool is_stranger;
    unsigned device;   /* the network interface that has the address */
    bool is_localhost; /* as in struct workload_port */
    /* The first user that this process has seen at the port. It keeps the port, unless a source
     * names an owner. */
    bool has_first;
    uint32_t first_uid;
};

struct instance_owners {
    /* Sorted by port, then by IP address. Other versions of gossamer get them in this order in a
     * take-over. */
    struct instance_owner *items;
    size_t count, cap;
};

/* If two sources declare the same instance, the kind that comes first here wins. */
enum source_kind { SOURCE_CONFIG, SOURCE_FILE, SOURCE_REGISTRATION, SOURCE_PODS };

struct workload_source {
    enum source_kind kind;
    char *name;                   /* unique within its kind: the path of its file */
    struct workload_table *table; /* only its items and services are used */
};

struct node_workloads {
    struct node *node;
    struct workload_table *table;     /* the one in the newest snapshot */
    GS_VEC(struct gs_addr) outbounds; /* the proxy's listeners, which need a restart to change */
    GS_VEC(struct workload_source) sources; /* sorted by kind and name */
    struct instance_owners owners;
    struct gs_users operators; /* borrowed from node.operators */
    struct host_names *host_names;
    struct served *served;
    /* The number of tables that were published so far. workload.departure identifies a table by
     * this number. */
    uint64_t changes;
    /* A table number, as in `changes`. If a workload left in this table or an earlier one, its
     * departure has been announced to the other nodes, so the workload can be withdrawn. */
    uint64_t drained;
    /* An instance to withdraw at once. It is set only during node_instances_withdraw(). */
    const struct instance_key *closing;
    /* Set only during node_instances_update(). A draining instance may be withdrawn only then,
     * because only that function also updates the model's services. */
    bool may_withdraw;
    bool has_new_owners; /* that `table` lacks; the next flush publishes them */
};

/* Creates the list of sources, with the configuration file as the only one. There is no table
 * before node_workloads_start(). */
struct node_workloads *node_workloads_new(struct node *n);
void node_workloads_free(struct node_workloads *w); /* NULL is fine */
/* Publishes the first workload table. After a take-over, `known` has the owners of listening
 * sockets that the old process had found, and `former` has that process's services. Otherwise both
 * are NULL. */
void node_workloads_start(struct node_workloads *w, const struct instance_owners *known,
                          const struct former_services *former);

/* The workloads of c->services. The caller owns the reference. */
struct workload_table *node_workloads_of(const struct node_workloads *w, const struct config *c);
/* Like node_workloads_of(), for a registration. If it has a lease, its workloads get that lease. */
struct workload_table *node_workloads_leased(const struct node_workloads *w, const struct config *c,
                                             const struct lease *l);
/* `leased` is a command of `gossamer exec`. Returns a workload that declares the same service with
 * a user or a cgroup that the command does not have, or NULL. Such a declaration forbids the
 * command to run as that service. */
const struct workload *node_workloads_rival(const struct node_workloads *w,
                                            const struct workload *leased);
/* Adds or replaces a source, and takes the reference to t. t NULL: removes it. */
void node_workloads_put(struct node_workloads *w, enum source_kind kind, const char *name,
                        struct workload_table *t);
/* Publishes a table of the current sources. Instances that no source has any more stay in it as
 * leaving. A withdrawn instance is dropped if `in_use` does not list it (see instance_is_in_use()).
 * If in_use is NULL, none is dropped. */
void node_workloads_publish(struct node_workloads *w, const char *in_use);
/* Asks the kernel who owns the instance's socket, and stores the result in *now. Publishes a new
 * table if the owner has changed. If the socket is closed, its last owner still counts as current
 * while the instance is healthy. The reason is that a server which shuts down closes its socket
 * first, and may then still call other services to finish its requests. Returns false if the port
 * is reserved for someone other than the socket's owner. */
bool node_workloads_learn(struct node_workloads *w, const struct gs_addr *instance,
                          enum health_verdict status, struct gs_owner *now);
/* The number of unfinished agent tasks and tool calls that keep a leaving instance draining. */
size_t node_workloads_unfinished(const struct node_workloads *w, const struct workload *leaving);
/* Publishes a new table if a leaving workload has lost its identity since the last table, for
 * example because it no longer listens on its port. */
void node_workloads_review(struct node_workloads *w);
enum workload_protocol node_workloads_protocol(enum config_protocol p);

struct instance_key {
    const char *ns, *service;
    struct gs_addr address; /* family 0: a workload that only calls others */
    uint16_t port;          /* 0: any */
};

/* Returns the first port in the table that matches k, or NULL. Also sets *w to its workload, unless
 * w is NULL. */
const struct workload_port *instance_find(const struct workload_table *t,
                                          const struct instance_key *k, const struct workload **w);
/* Whether the instance is listed in `in_use`, a text that model_instances_in_use() has written. */
bool instance_is_in_use(const struct instance_key *k, const char *in_use);
