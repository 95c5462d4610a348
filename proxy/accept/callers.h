/* callers.h - who sends a request (design.md 8): the service whose user owns the client's socket,
 * else the owner of the port. Callers have numbers: first the ports, then the users. */
#pragma once

#include <gossamer/proxy.h>

struct exchange_route;
struct outbound_port;
struct side;
struct worker;

struct caller_users { /* only grows, because connections refer to the numbers */
    _Atomic uint32_t count;
    struct {
        _Atomic uint32_t uid; /* GS_UID_NONE: not in use at present */
        const struct caller *_Atomic who;
    } items[CALLER_USERS_MAX];
};

/* Sets route->caller and route->source. A client on another host is routed and counted like the
 * owner of the port, but does not get its principal. */
void callers_identify(const struct outbound_port *port, struct side *downstream,
                      struct exchange_route *route);
/* The name that another node has sent, as a label that lives as long as the worker. STAT_OTHER if
 * it is not valid, or beyond CALLER_NAMES_MAX. */
const char *callers_label(struct worker *w, struct gs_slice name);
