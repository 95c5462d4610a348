/* listeners.h - all listening sockets of a node. Each is bound here, or inherited from the service
 * manager or the last process. Their users get copies, so the sockets can be passed on.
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
                     LISTENER_ROLES
};

struct listener {
    enum listener_role role;
    uint32_t caller;     /* OUTBOUND: 0 is proxy.outbound; then services[], proxy.forward[] */
    struct gs_addr addr; /* as bound */
    char path[108];      /* ADMIN_UNIX */
    int fd, copy;        /* -1: closed or not bound yet; taken */
    bool used;           /* the configuration wants it */
    bool stored;         /* the service manager has it */
    bool activated;      /* and gave it to this process */
    bool removes_path;   /* at the end */
};

struct listeners { /* zeroed: none */
    struct listener *items;
    size_t count, cap;
};

void listeners_add(struct listeners *all, struct listener l);        /* takes ownership of l.fd */
void listeners_add_activated(struct listeners *all, unsigned count); /* see notify_init() */
/* Finds or binds a socket for each address of the configuration. After an error, why has the
 * setting to change, and the process that has the port. */
gs_err listeners_bind(struct listeners *all, const struct config *c, struct gs_why *why)
    GS_MUST_CHECK;
/* Call just before accepting. Gives each caller a socket for every worker, and closes unused ones.
 * An unused inbound one leaves its copy. GS_E_IN_USE; GS_E_LIMIT: descriptors have run out. */
gs_err listeners_finish(struct listeners *all, uint32_t workers, struct gs_why *why) GS_MUST_CHECK;
struct listener *listeners_get(const struct listeners *all, enum listener_role role);
int listeners_take(struct listener *l); /* its copy, once */
/* No other process accepts any more. Updates the store of the service manager, and the files. */
void listeners_commit(struct listeners *all, const struct notify *n);
/* Do connections of applications wait when this process has closed its listeners? */
bool listeners_are_stored(const struct listeners *all);
/* The sockets close when their users close the copies. kept: gets those of applications; or
 * NULL. */
void listeners_close(struct listeners *all, struct listeners *kept);
void listeners_fini(struct listeners *all);

/* Raises the limit of open files as far as allowed. GS_E_IO: that is less than needed. */
gs_err listeners_raise_limit(uint32_t needed, struct gs_why *why) GS_MUST_CHECK;
