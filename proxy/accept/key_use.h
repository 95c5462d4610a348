/* key_use.h - decides on the caller's node whether a request may spend a provider's key. The node
 * with the key enforces the result in the step AUTHORIZE, where a policy can name more callers. */
#pragma once

#include "proxy/exchange/begin.h"

struct conn;
struct outbound_port;

/* Might the request, or a mirror's copy of it, reach a target? If not, skip key_use_decide(),
 * which may have to ask the kernel for the client's user. */
static inline bool
key_use_matters(const struct route_decision *d)
{
    return (d->service &&
            (d->service->kind == SERVICE_TARGETS || d->service->kind == SERVICE_HELD)) ||
           (d->rule && d->rule->actions && d->rule->actions->mirror_count > 0);
}

/* `route` must have its caller and its source. */
enum key_use key_use_decide(const struct outbound_port *port, struct conn *client,
                            const struct route_query *q, const struct route_decision *d,
                            const struct exchange_route *route);
