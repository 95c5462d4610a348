/* body.h - the request's body, while it cannot be sent yet or may have to be sent again. */
#pragma once

#include "proxy/upstream/retry.h"

struct exchange;
struct replay;

/* They cannot be sent yet. False: they are lost because of a bug, so the exchange must fail. */
bool body_hold(struct exchange *x, struct gs_slice bytes);
void body_keep(struct exchange *x, struct gs_slice bytes); /* they are being sent */
/* Sends exchange.body_unsent as far as the connection has room, or all of it. The end of the
 * request follows, if it has arrived. */
void body_send(struct exchange *x, bool all);
void body_drop(struct exchange *x, enum request_body why); /* it is not sent again */
void body_evict(struct replay *r);                         /* other traffic needs its memory */
