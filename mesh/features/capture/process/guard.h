/* guard.h - finds the addresses for *the guard*: the rules that refuse other hosts and users at the
 * port of an instance, so that they cannot reach it past the mesh. The declared address is not
 * enough for that. An instance at 127.0.0.1:8080 may well listen on all addresses, and another
 * program may have the same port on one of them. So the kernel's list of listening sockets
 * decides. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/interfaces.h>

#include "mesh/features/capture/process/netlink.h"
#include "mesh/features/capture/process/plan.h"

struct guard_listener { /* a socket that listens, or one of its connections */
    struct gs_addr address;
    bool dual_stack; /* on [::], it also accepts IPv4 */
    uint32_t uid;
    uint64_t cgroup;
    uint32_t inode;
    struct gs_addr peer; /* only for a connection */
};

struct guard_host {                          /* what this machine has now; zeroed at first */
    GS_VEC(struct guard_listener) listeners; /* of TCP */
    GS_VEC(struct gs_addr) addresses;        /* of all interfaces that are up */
    bool is_unknown;                         /* the listeners could not be read */
};

/* A list that is sorted by port and has no duplicates. 0.0.0.0 and [::] stand for all addresses of
 * their family. */
struct guard_addresses {
    struct gs_addr *items;
    size_t count, cap;
};

struct guard_ports {
    uint8_t bits[65536 / 8];
};

static inline bool
guard_ports_has(const struct guard_ports *p, uint16_t port)
{
    return p->bits[port / 8] >> port % 8 & 1;
}

static inline void
guard_ports_add(struct guard_ports *p, uint16_t port)
{
    p->bits[port / 8] |= (uint8_t)(1 << port % 8);
}

/* The users of the instances, who may connect directly to their own. The list is sorted like
 * guard_addresses and then by user, and has no duplicates. */
struct guard_owners {
    struct guard_owner {
        struct gs_addr address;
        uint32_t uid;
    } * items;
    size_t count, cap;
};

struct guard_set { /* zeroed at first */
    struct guard_addresses addresses;
    struct guard_owners owners;
    struct guard_ports observed; /* the ports on which an instance was seen listening */
};

gs_err guard_host_read(struct guard_host *h, struct gs_why *why) GS_MUST_CHECK; /* needs no root */
void guard_host_fini(struct guard_host *h);
/* Calls each() for the TCP connections of this machine whose own port is among `ports`. That
 * includes those that the kernel still remembers after their end. Returns false if they could not
 * be listed. Needs no root. */
typedef void (*guard_connection_cb)(void *arg, const struct guard_listener *connection);
bool guard_each_connection(const struct guard_ports *ports, guard_connection_cb each, void *arg);
/* Decodes a reply of sock_diag(7). False: it is malformed. Pure. */
bool guard_decode(struct gs_slice payload, struct guard_listener *out);

/* Does this host have the address of the instance? */
bool guard_is_here(const struct guard_host *h, const struct gs_addr *instance);
/* Adds the addresses at which other hosts can reach the instance now. Pure. */
void guard_find_exposed(const struct guard_host *h, const struct gs_addr *instance,
                        struct guard_addresses *out);
/* Adds to `out` the addresses of the instance at which direct connections must be refused, and its
 * users. `former` is the set that the previous calls have built for all instances. Pure. */
void guard_find(const struct guard_host *h, const struct plan_guard *instance,
                const struct guard_set *former, struct guard_set *out);
void guard_set_fini(struct guard_set *s);

/* ---- the ports of sshd ---- */

/* Adds the ports in an sshd_config, a socket unit, or a command line. Pure. */
void guard_scan_ssh(struct gs_slice text, struct guard_ports *out);
/* Finds the ports that must never be guarded, because sshd may use them: port 22, those on which
 * sshd listens, and those in its configuration files and on its command lines. */
void guard_read_ssh(const struct guard_host *h, struct guard_ports *out);
