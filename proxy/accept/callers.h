/* callers.h - who sends a request: the workload whose user owns the client's socket, else the one
 * that owns the port, else the node. The snapshot's workload table has all of them. */
#pragma once

#include <gossamer/proxy.h>

struct exchange_route;
struct outbound_port;
struct side;
struct worker;

/* Sets route->caller and route->source. The result is part of the worker's current snapshot. A
 * client on another host is routed and counted like the owner of the port, but does not get its
 * principal. */
const struct caller *callers_identify(const struct outbound_port *port, struct side *downstream,
                                      struct exchange_route *route);
/* The name that another node has sent, as a label that lives as long as the worker. STAT_OTHER if
 * it is not valid, or beyond CALLER_NAMES_MAX. */
const char *callers_label(struct worker *w, struct gs_slice name);
