/* attribution.h - which users and ports belong to which calling service (design.md 8). The user of
 * a service is the configured one, or the owner of an instance's listening socket. A user with
 * several services identifies none of them. Control thread. */
#pragma once

#include "mesh/node/node.h"

struct proxy_options;

/* Kept while the instance is down, so that a shared user does not identify the other service. */
struct instance_owner {
    struct gs_addr instance;
    uint32_t uid;
};

struct instance_owners {
    struct instance_owner *items; /* by address */
    size_t count, cap;
};

/* Sets the callers in *o. They live until node_callers_free(). known: of the last process, or
 * NULL. */
struct node_callers *node_callers_new(struct node *n, const struct instance_owners *known,
                                      struct proxy_options *o);
/* These accept NULL. */
void node_callers_reload(struct node_callers *p); /* the proxy has started, or services changed */
void node_callers_learn(struct node_callers *p, const struct gs_addr *instance); /* it is up */
struct instance_owners node_callers_owners(const struct node_callers *p);        /* borrowed */
void node_callers_free(struct node_callers *p); /* after the proxy */
