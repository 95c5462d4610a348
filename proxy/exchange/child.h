/* child.h - starts a request that the node sends because of another one, its *parent*. A child is
 * an exchange of its own, so policies, retries and the access log apply to it as to any request.
 *
 * The three kinds carry their bytes in different ways, because they differ in purpose:
 *
 *     kind     its user                       if the child is slower than the parent
 *     MIRROR   mirror.c                       it is dropped
 *     INNER    inner.c                        the parent slows down
 *     PART     agents/providers/targets.c     the parent waits, and collects the response */
#pragma once

#include "proxy/exchange/exchange.h"

enum child_kind { CHILD_MIRROR, CHILD_INNER, CHILD_PART };

struct child_destination {
    /* An inner request names a host, and is routed as if the parent's caller had called that. */
    struct gs_slice host;
    uint16_t port;
    /* The other kinds have their service already. These members are those of struct exchange_route,
     * and must be valid in the worker's current snapshot. */
    const struct service *service;
    const struct subset *subset;
    const struct endpoint *only;
    struct spending_charge *charge;
    bool foreign;
};

/* Starts a child with a copy of the head h, and returns the side that receives its body. `response`
 * may get the whole response before this returns. The parent must still pin its snapshot.
 *
 * The child is sent in the name of the parent's caller, and inherits the parent's marks. So
 * whatever a mirror starts is a mirror too, and a target's key stays under its restrictions. */
struct side *child_begin(const struct exchange *parent, enum child_kind kind,
                         const struct child_destination *to, const struct head *h,
                         struct side *response);
