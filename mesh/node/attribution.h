/* attribution.h - which users and ports belong to which calling service (design.md 8). The user of
 * a service is the configured one, or the owner of an instance's listening socket. A user with
 * several services identifies none of them. Control thread. */
#pragma once

#include "mesh/node/node.h"

struct proxy_options;

/* Sets the callers in *o. They live until node_callers_free(). */
struct node_callers *node_callers_new(struct node *n, struct proxy_options *o);
/* These accept NULL. */
void node_callers_reload(struct node_callers *p); /* the proxy has started, or services changed */
void node_callers_learn(struct node_callers *p, const struct gs_addr *instance); /* it is up */
void node_callers_free(struct node_callers *p); /* after the proxy */
