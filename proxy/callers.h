/* callers.h - who sends a request (design.md 8): the service whose user owns the client's socket,
 * else the owner of the port. Callers have numbers: first the ports, then the users. */
#pragma once

#include <gossamer/proxy.h>

struct side;
struct worker;

struct caller_users { /* only grows, because connections refer to the numbers */
    _Atomic uint32_t count;
    struct {
        _Atomic uint32_t uid; /* GS_UID_NONE: not in use at present */
        const struct caller *_Atomic who;
    } items[CALLER_USERS_MAX];
};

/* The number of the caller that sends on this connection. port: index of proxy_options.callers. */
uint32_t callers_identify(const struct worker *w, uint32_t port, struct side *downstream);
/* The name that another node has sent, as a label that lives as long as the worker. STAT_OTHER if
 * it is not valid, or beyond CALLER_NAMES_MAX. */
const char *callers_label(struct worker *w, struct gs_slice name);
