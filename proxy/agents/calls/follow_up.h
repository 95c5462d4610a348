/* follow_up.h - sends a request that continues a task or a conversation to the instance that has
 * its state.
 *
 * Suppose that a client starts a task on one of two instances, and then polls it. The id of the
 * task is in the body, so the node holds the request until it has read the id, and looks it up in
 * the table of handles. If the task was started through another node, the table does not have it.
 * Then the node *searches*: it asks one instance after the other, until one does not respond "not
 * found".
 *
 * All functions need x->call. */
#pragma once

#include "proxy/agents/calls/call.h"

/* STEP_TASK: directs the request to the instance that has its task, if that is known. It may first
 * wait for the body. */
struct step_result follow_up_route(struct exchange *x);
/* Gets the head of each response before the exchange does. Returns true if it takes the response
 * over, because the instance may lack the task. It then either passes the whole response to
 * x->response later, or ends the attempt. */
bool follow_up_takes(struct exchange *x, struct head *h);
void follow_up_on_attempt_end(struct exchange *x);

static inline bool
follow_up_has_choice(const struct exchange *x)
{
    if (!exchange_is_balanced(x) || x->route.session != 0)
        return false;
    return (x->route.rule && x->route.rule->backend_count > 1) ||
           x->route.service->endpoint_count > 1;
}

/* May the request have to be sent to further instances? Then its body must be kept. */
static inline bool
follow_up_may_search(const struct exchange *x)
{
    return x->root && follow_up_has_choice(x) && (!call_method(x) || x->call->request.task != 0);
}
