/* workload.h - the applications (workloads) on this node. They are declared by sources, such as the
 * configuration file and `gossamer register` (mesh/node/instances/workloads.h). The node merges
 * them into one immutable table in the snapshot, and derives from that table both the services that
 * it offers and the identities of its callers:
 *
 *     workloads ─▶ table ─┬▶ services and their instances ─▶ endpoints, health checks
 *                         └▶ callers, by process, host or listener ─▶ rules, counters, certificates
 *
 * The model is the workload of Istio's ztunnel. */
#pragma once

#include <gossamer/base/map.h>
#include <gossamer/base/vec.h>
#include <gossamer/snapshot.h>

/* ---- what a source declares ---- */

/* The health check of an instance. */
struct workload_check {
    const char *http;     /* the path to request; NULL: no HTTP request */
    const char *statuses; /* with which an HTTP check passes, as "200 204"; NULL: 200 to 399 */
    /* The gRPC service to check, or "" for the whole server. If `http` and `grpc` are both NULL,
     * the check only connects. */
    const char *grpc;
    const char *host; /* the Host of the request; NULL: the name of the service */
    uint64_t interval_ms, timeout_ms;
    uint32_t rise, fall; /* consecutive results that change the status */
    /* The workload's source, such as Kubernetes, reports the health in `tier`, so the node runs no
     * check. */
    bool is_reported;
    enum endpoint_tier tier;
    uint16_t port; /* the port to check; 0: that of the instance */
    bool is_off;   /* no check runs, and the instance counts as healthy */
    enum exclusion when_unhealthy;
};

struct workload_port {   /* makes the workload an instance of a service in its namespace */
    const char *service; /* the name of that service */
    uint16_t port;       /* the port that callers use */
    enum workload_protocol protocol;
    struct gs_addr address; /* where the workload listens; family 0: it only calls others */
    /* The host name that the instance is declared by, or NULL. In a source, `address` then has only
     * a port. The published table has a copy of the workload for each address of the name. */
    const char *host;
    struct workload_check check;
    /* The instance is known by `address`, but may listen at ::1 instead: gs_listen_localhost(). */
    bool is_localhost;
    uint32_t owner; /* the user whose socket was last seen at `address`; GS_UID_NONE: not known */
    uint64_t owner_cgroup; /* the cgroup of that socket; 0: not known */
    bool owner_gone;       /* that socket was closed */
    /* That socket belongs to another user or cgroup than the one for which the port is reserved;
     * see workload_is_stranger(). */
    bool owner_is_stranger;
    unsigned device; /* the network device of `address`: gs_listen_device() */
    /* Only reserved_uid and reserved_cgroup may listen at `address`: see struct reserved_port. */
    bool is_reserved;
    bool is_learned; /* no source has reserved it, so reserved_uid is its first owner */
    uint32_t reserved_uid;
    const char *reserved_cgroup;
    bool is_exported; /* to other sites (site.h) */
    struct serving serving;
    /* Only in the published table: the source has declared `models: auto`, and serving.models is
     * what the node has read from the instance. */
    bool reads_models;
};

/* When no source, such as the configuration file, declares a workload any more, the workload stays
 * in the table for a while, so that it can leave without failing requests. It then has a separate
 * entry for each of its ports.
 *
 *     DECLARED ── no source has it ──▶ DRAINING ──▶ WITHDRAWN ── no request left ──▶ dropped
 *
 * It normally stays DRAINING until the other nodes have confirmed the change, and until it has
 * finished the agent tasks and tool calls that it had begun (mesh/node/instances/workloads.c). */
enum workload_state {
    WORKLOAD_DECLARED,
    WORKLOAD_DRAINING, /* it is published as draining */
    /* The workload is no longer an instance of its service, but stays in the table as a caller
     * until its requests have ended. */
    WORKLOAD_WITHDRAWN,
};

struct workload_pod { /* a pod whose traffic is captured */
    uint64_t netns;   /* the inode of its network namespace; 0: the workload is no pod */
    const char *name; /* of the pod */
    /* The pod's IP addresses, with port 0. An entry has family 0 if there is no such address, or if
     * it is not known yet. */
    struct gs_addr ips[2];
    const uint16_t *probe_ports; /* kubelet connects to these for probes and lifecycle hooks */
    const uint16_t *plain_ports; /* those of them to which it sends plain HTTP */
    uint32_t probe_port_count, plain_port_count;
    enum pod_identity {
        /* The pod has a certificate. That is always so, unless SPIRE issues the certificates of
         * pods. */
        POD_IDENTIFIED,
        POD_IDENTITY_AWAITED, /* it has no certificate yet, so the node does not serve it yet */
        /* SPIRE has issued no certificate for the pod, and the node no longer waits for one. */
        POD_UNIDENTIFIED,
    } identity;
};

struct workload {
    const char *ns;
    const char *name;    /* its name as a caller, in counters and logs */
    const char *account; /* service account: its certificate is for ns/NS/sa/ACCOUNT */
    const struct label *labels;
    uint32_t label_count;
    /* Processes of this user count as this workload. If it is GS_UID_NONE, the user is taken from
     * the owners of the sockets that listen on the workload's ports. */
    uint32_t uid;
    /* Callers that use this address of the proxy count as this workload. Family 0: it has none. */
    struct gs_addr outbound;
    const struct workload_port *ports;
    uint32_t port_count;
    /* Processes in this cgroup (base/cgroup.h) count as this workload, if `uid` also fits. NULL:
     * none. */
    const char *cgroup;
    enum workload_state state;
    /* While the workload drains, the sequence number of the published workload table in which it
     * was first no longer declared. */
    uint64_t departure;
    uint64_t left_ms; /* When the workload stopped being declared, by the monotonic clock. */
    /* When all nodes had confirmed that the workload is draining; 0: not yet. */
    uint64_t drained_ms;
    /* The workload is leaving and has lost its identity, so no process is identified as this
     * workload any more. */
    bool lapsed;
    struct workload_pod pod;
    /* `gossamer exec` gives a password to the command that it runs. If the workload is one of those
     * commands, this is the hash of its password; otherwise 0. A process counts as this workload
     * only if it runs as `uid`, and presents the password or connects to `lease_port`. */
    uint64_t lease;
    uint64_t lease_cgroup; /* the cgroup in which that command runs; 0: not known */
    uint16_t lease_port;   /* that command's own proxy port on 127.0.0.1 */
    bool is_run;           /* that command serves no port, so its calls are one run */
    /* Containers that have this host name count as this workload. NULL: none. */
    const char *host;
    uint64_t started_ms; /* of its pod or its command, since 1970; 0: not known */
};

/* Computes workload.lease from the password that `gossamer exec` gives its command. It is a hash,
 * so that the node's files and tables contain no secret. */
uint64_t workload_lease_of(struct gs_slice password);
/* The user name in the proxy URL that `gossamer exec` gives its command. The command's password
 * follows it in the URL. */
#define WORKLOAD_LEASE_USER "gossamer-exec"
/* The name of the abstract unix socket at which `gossamer exec` hands out that port. The number is
 * workload.lease. */
#define WORKLOAD_LEASE_SOCKET "gossamer-port-%llu"

struct workload_list { /* all borrowed */
    const struct workload *items;
    size_t count;
    /* The name and namespace of the node. A process that belongs to no workload calls under this
     * identity. */
    const char *node, *ns;
    /* The addresses at which the proxy accepts outbound requests. Clients of the first one call as
     * the node itself, unless they are identified otherwise. */
    const struct gs_addr *outbounds;
    uint32_t outbound_count;   /* at least 1 */
    const uint32_t *operators; /* see workload_table_has_operator() */
    size_t operator_count;
};

/* ---- what derives from it ---- */

struct local_instance {
    struct gs_addr address;
    const struct label *labels;
    uint32_t label_count;
    const struct workload_check *check;
    bool leaving;        /* its workload is in state WORKLOAD_DRAINING */
    const char *account; /* NULL: not known */
    enum exclusion when_unhealthy;
    struct serving serving;
    bool reads_models, is_localhost; /* as in struct workload_port */
};

struct local_service { /* one namespace, name and port */
    const char *ns, *name;
    uint16_t port;
    enum workload_protocol protocol;
    const struct local_instance *instances;
    size_t instance_count;
    /* A hash of all that was declared about the service's workloads. It leaves out the observed
     * owners of their ports. */
    uint64_t hash;
    bool declared; /* false: it only has instances that are leaving */
    /* One of its workloads exports it to other sites. Workloads that are leaving count only if
     * there are no others. */
    bool is_exported;
};

struct local_services {
    const struct local_service *items;
    size_t count;
};

/* Finds the service with the same namespace, name and port as `like`, or returns NULL. */
const struct local_service *local_services_find(const struct local_services *all,
                                                const struct local_service *like);

/* The identity under which a request is sent: one workload, several that cannot be distinguished,
 * or the node. */
struct caller {
    const char *name; /* NS/NAME or node/NAME */
    /* The caller's namespace. Rules may depend on it, and on the labels below. */
    struct gs_slice ns;
    const struct label *labels; /* the labels that all of its workloads share */
    uint32_t label_count;
    const char *account; /* NS/ACCOUNT; NULL: the node */
    uint32_t id;         /* index of workload_table.names; 0: the node */
    uint64_t command;    /* identifies a command of `gossamer exec` without a port; otherwise 0 */
    /* It matches every condition on the caller. That finds the limits which a sender might meet, if
     * it could not be identified. */
    bool may_be_any;
    /* It has called a holder, which cannot trust or has not got its labels. So it meets every limit
     * by labels. */
    bool has_unknown_labels;
    /* At a holder, the name of the rule that the caller's node has applied, if it has reported one.
     * The rule's edits may keep the request from matching it again. */
    bool has_rule, is_rule_trusted;
    struct gs_slice rule;
};

/* The caller of the requests that arrive at one outbound address of the proxy. */
struct listener_caller {
    struct caller caller;
    /* No workload of this caller can be recognized by a user or a cgroup. So the listener's address
     * alone decides who the caller is, whichever process connects. */
    bool ignores_users;
    /* If this is not GS_UID_NONE, a process that connects to the listener is identified as this
     * caller only if it runs as this user. */
    uint32_t only_uid;
    /* The caller's workload declares a cgroup. So a process is identified as this caller only by
     * running in that cgroup, and not merely by connecting to the listener's address. */
    bool only_cgroup;
};

struct user_caller {
    uint32_t uid;
    uint64_t cgroup; /* 0: the entry applies in any cgroup that has no entry of its own */
    struct caller caller;
};

struct cgroup_caller {
    uint32_t uid; /* only this user's processes; GS_UID_NONE: all */
    struct caller caller;
};

struct lease_caller {
    uint64_t lease;
    uint32_t uid;
    struct caller caller;
    uint16_t port; /* see workload.lease_port */
};

/* The caller for the containers that have one host name (proxy/accept/containers.h). */
struct host_caller {
    const char *name;
    /* A hash of the name, by which a connection refers to it. It is greater than the two values
     * below. */
    uint64_t key;
    struct caller caller;
    /* The name's workloads have different service accounts, so its containers are unknown
     * callers. */
    bool is_ambiguous;
};
#define CONTAINER_NONE 0    /* the client is no container of this node's workloads */
#define CONTAINER_UNKNOWN 1 /* it may be one, but the DNS has not shown which */

struct pod_caller {
    const struct workload_pod *pod;
    struct caller caller;
    /* The pod is no longer declared, and stays in the table only while it drains. */
    bool is_leaving;
};

/* A port that is reserved for a user or a cgroup. The instance's requests go only to a socket of
 * that owner or of root, and not to another process that has taken the port. */
struct reserved_port {
    struct gs_addr address;
    uint32_t number; /* in the order of the workloads; the table is sorted by address */
    unsigned device;
    uint32_t uid;          /* GS_UID_NONE: any */
    const char *cgroup;    /* a name as in base/cgroup.h; NULL: any */
    uint64_t known_cgroup; /* the id of a cgroup that was found inside `cgroup` before; 0: none */
    bool is_localhost;     /* as in struct workload_port */
};

/* Connections and counters outlive snapshots, so they refer to a caller by its id. These are the
 * texts for one id, which live as long as the snapshot hub. */
struct caller_name {
    const char *name, *account;
    uint32_t identity; /* The lowest caller id that has the same service account as this caller. */
    /* The caller's version, from its labels (label_version()); may be empty. */
    const char *version;
};

struct workload_table {
    const struct workload *items;
    size_t count;
    /* The services that the workloads offer, in the order in which they first appear in `items`. */
    struct local_services services;
    struct listener_caller *listeners; /* one for each of workload_list.outbounds */
    uint32_t listener_count;
    /* Callers by user, sorted. If a user's workloads have different service accounts, the user
     * identifies none of them. */
    struct user_caller *users;
    size_t user_count;
    /* The names of the declared cgroups, sorted. If a cgroup's workloads have different service
     * accounts, the cgroup identifies none of them. */
    const char **cgroup_names;
    struct cgroup_caller *cgroups; /* one for each name */
    size_t cgroup_count;
    GS_VEC(struct pod_caller) pods; /* sorted by netns; in the arena */
    /* The commands that `gossamer exec` runs, sorted by the hash of their password (`lease`); in
     * the arena. */
    GS_VEC(struct lease_caller) leases;
    GS_VEC(struct host_caller) hosts; /* sorted by key; in the arena */
    struct reserved_port *reserved;
    size_t reserved_count;
    const uint32_t *operators;
    size_t operator_count;
    /* Distinguishes this table from the other workload tables that the snapshot hub has published.
     * It is never 0 once the table is published. */
    uint64_t serial;
    const struct caller_name *names; /* by caller id; also has the callers of earlier tables */
    uint32_t name_count;
    uint32_t refs; /* only the control thread uses this count */
    struct gs_arena arena;
};

/* Builds a table from a copy of the list. The result has one reference. The callers in the table
 * (struct caller) get their ids later, from snapshot_set_workloads(). Only the control thread may
 * call this function and the next two. */
struct workload_table *workload_table_new(const struct workload_list *list);
struct workload_table *workload_table_ref(struct workload_table *t);
void workload_table_unref(struct workload_table *t); /* NULL is fine */
/* Identifies a process as a caller, or returns NULL. It tries in this order: a declared cgroup; the
 * user and cgroup of an instance's socket; the user alone. `in` is the entry of t->cgroups that
 * contains the process, or NULL. */
const struct caller *workload_table_caller(const struct workload_table *t, struct gs_owner process,
                                           const struct cgroup_caller *in);
/* Returns the caller for a process that has the same user and cgroup as the listening socket of an
 * instance, or NULL. Unlike workload_table_caller(), it tries no other way to identify the
 * process. */
const struct caller *workload_table_instance(const struct workload_table *t,
                                             struct gs_owner process);
/* Is this user root, the node's own, or a member of the group of the admin socket? */
bool workload_table_has_operator(const struct workload_table *t, uint32_t uid);
/* Finds the running command of `gossamer exec` whose password has the hash `lease`. Returns NULL if
 * there is none. */
const struct lease_caller *workload_table_lease(const struct workload_table *t, uint64_t lease);
/* Finds the caller for the containers whose host name has this key, or returns NULL. */
const struct host_caller *workload_table_host(const struct workload_table *t, uint64_t key);
/* Finds the caller for the pod with this network namespace. Returns NULL if that pod is not a
 * workload of this node. */
const struct pod_caller *workload_table_pod(const struct workload_table *t, uint64_t netns);
/* The pod that has this address, whatever the port. NULL: none. */
const struct workload_pod *workload_table_pod_at(const struct workload_table *t,
                                                 const struct gs_addr *address);
/* Returns the reservation of this address for a user or cgroup, or NULL if the address is not
 * reserved. */
const struct reserved_port *workload_table_reserved(const struct workload_table *t,
                                                    const struct gs_addr *address);
/* Returns true if a socket's `owner` is not the user or cgroup for which the port `r` is reserved.
 * Returns false for a socket of root, because systemd and Docker open sockets on behalf of others.
 * r may be NULL. Unless the owner is in r->known_cgroup, this may search the cgroup hierarchy. */
bool workload_is_stranger(const struct reserved_port *r, struct gs_owner owner);
/* Merges all workloads with this name into one caller, which has no id. If there is no such
 * workload, the caller has no labels. The result is in the arena, and borrows from the table. */
struct caller workload_table_named(const struct workload_table *t, struct gs_slice ns,
                                   struct gs_slice name, struct gs_arena *arena);

/* ---- for snapshot.c ---- */

struct caller_ids { /* all caller ids that were ever assigned */
    GS_VEC(struct caller_name) names;
    struct gs_map by_key; /* "NAME ACCOUNT VERSION" -> id + 1 */
    uint64_t tables;
    struct gs_arena arena;
};
void caller_ids_init(struct caller_ids *ids);
void caller_ids_fini(struct caller_ids *ids);
void caller_ids_assign(struct caller_ids *ids, struct workload_table *t);
