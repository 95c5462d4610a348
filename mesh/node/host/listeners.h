/* listeners.h - holds all listening sockets of a node. Each is bound here, or inherited from the
 * service manager (systemd) or the previous process. The code that accepts on a socket gets a copy
 * of its descriptor. The original stays here, so that it can be passed on to the next process.
 *
 *     listeners_add (inherited) ─▶ listeners_bind ─▶ listeners_finish ─▶ listeners_take */
#pragma once

#include <gossamer/base/addr.h>

struct config;
struct notify;

enum listener_role { /* the numbers are part of the take-over protocol */
                     LISTENER_OUTBOUND,
                     LISTENER_INBOUND,
                     LISTENER_GOSSIP_TCP,
                     LISTENER_GOSSIP_UDP,
                     LISTENER_ADMIN_TCP,
                     LISTENER_ADMIN_UNIX,
                     LISTENER_VIEWER_UNIX,
                     LISTENER_ROLES
};

struct listener {
    enum listener_role role;
    /* For LISTENER_OUTBOUND, the index of this address among the outbound addresses of the
     * configuration. Index 0 is proxy.outbound. The addresses in services[] come next, and those in
     * proxy.forward[] last. */
    uint32_t caller;
    struct gs_addr addr; /* as bound */
    char path[108];      /* only for the unix sockets */
    /* The socket, or -1 if it is closed or not bound yet; and its duplicate for listeners_take(),
     * or -1 once that is taken. */
    int fd, copy;
    bool used;         /* the configuration wants it */
    bool stored;       /* the service manager keeps it open across restarts */
    bool activated;    /* the service manager has passed it to this process */
    bool removes_path; /* listeners_fini() deletes `path` */
};

struct listeners { /* zeroed: none */
    struct listener *items;
    size_t count, cap;
};

void listeners_add(struct listeners *all, struct listener l); /* takes ownership of l.fd */
/* Adds the sockets that the service manager has passed to us. notify_init() returns their count. */
void listeners_add_activated(struct listeners *all, unsigned count);
/* Finds or binds a socket for each address of the configuration. After an error, `why` names the
 * setting to change, and the process that has the port. */
gs_err listeners_bind(struct listeners *all, const struct config *c, struct gs_why *why)
    GS_MUST_CHECK;
/* Call it just before accepting connections. It gives each outbound address one socket per worker,
 * duplicates the descriptors for listeners_take(), and closes the inherited sockets that are not
 * used. An unused inbound socket is duplicated before it is closed, because the proxy still serves
 * the previous inbound address for a few seconds (former_inbound_fd). Returns GS_E_IN_USE if a port
 * is taken, or GS_E_LIMIT if descriptors have run out. */
gs_err listeners_finish(struct listeners *all, uint32_t workers, struct gs_why *why) GS_MUST_CHECK;
struct listener *listeners_get(const struct listeners *all, enum listener_role role);
int listeners_take(struct listener *l); /* returns l->copy, which the caller then owns */
int listeners_take_viewers(const struct listeners *all); /* likewise; -1 if there is none */
void listeners_keep_paths(struct listeners *all);        /* another process uses the unix sockets */
/* Call it once no other process accepts on these sockets. It updates the service manager's store of
 * descriptors, and deletes the files of unix sockets that are no longer used. */
void listeners_commit(struct listeners *all, const struct notify *n);
/* Does the service manager hold all outbound listeners? If so, connections of applications wait in
 * the backlog after this process has closed its descriptors, instead of being refused. */
bool listeners_are_stored(const struct listeners *all);
/* Closes `fd` and `copy` of each listener. If listeners_take() has given the copy to other code,
 * the socket stays open until that code closes it too. If `kept` is not NULL, the outbound
 * listeners are moved into `kept` instead of being closed. */
void listeners_close(struct listeners *all, struct listeners *kept);
void listeners_fini(struct listeners *all);

/* Raises the limit of open files as far as allowed. GS_E_IO: that is less than needed. */
gs_err listeners_raise_limit(uint32_t needed, struct gs_why *why) GS_MUST_CHECK;
