/* lease.h - ties a registration to a running `gossamer exec`. Any thread.
 *
 * Such a registration has one more member than the others:
 *
 *     {"name": "triage", "identity": {"uid": 1000},
 *      "exec": {"lease": 1234, "port": 40000, "cgroup": 56, "labels": {"version": "v2"}}}
 *
 * The lease is the hash of the command's credential. `gossamer exec` *holds* it, by binding an
 * abstract unix socket that has this number in its name. The kernel frees the name however the
 * process ends, and the node then deletes the file. Until then the file is an ordinary
 * registration, so it lasts over reloads and restarts of the node.
 *
 * Any user can take that name once it is free, and the kernel does not always show who has it. So
 * `gossamer exec` also listens on a TCP port of 127.0.0.1, whose owner the node can look up. The
 * lease has ended unless the name is bound, and the registration's user has that port.
 *
 * The same port is the command's proxy port: see proxy/accept/commands.h. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/base/err.h>
#include <gossamer/workload.h>

struct lease {
    /* The number that identifies the lease, as in workload.lease; 0: the registration has no
     * lease. */
    uint64_t id;
    uint64_t cgroup; /* of the command; 0: not known */
    uint64_t uid;
    uint64_t port;       /* of the command's listener; 0: the registration names none */
    uint64_t started_ms; /* of the command, since 1970; 0: not known */
    bool is_run;         /* see workload.is_run */
    struct label *labels;
    uint32_t label_count;
};

/* Reads the lease from the member "exec" of a registration's JSON text. It removes that member from
 * *text, so that config_load_services() can read the remaining members. The results are in the
 * arena. Returns GS_E_INVALID if the member is malformed. */
gs_err lease_read(struct gs_slice *text, struct gs_arena *a, struct lease *out, struct gs_why *why)
    GS_MUST_CHECK;

/* Holds the lease until this process ends. Its children do not inherit it. False: see errno. */
bool lease_hold(uint64_t id) GS_MUST_CHECK;
/* Whether a process holds the lease. Also returns true if that cannot be found out, for example
 * without a free descriptor. */
bool lease_is_held(uint64_t id);
/* Does the registration have a lease that its user no longer holds? */
bool lease_has_ended(struct gs_slice text);

struct lease_port {
    int tcp_fd, unix_fd; /* the command's proxy port, and the result of lease_listen() */
    uint64_t node_uid;
};

int lease_listen(uint64_t id); /* listens at WORKLOAD_LEASE_SOCKET; -1: see errno */
/* Starts a thread that lends the port to each process of the node, until this process ends. */
void lease_port_lend(struct lease_port port);
