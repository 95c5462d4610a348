/* origin.h - what differs for an attempt whose endpoint is outside the mesh, or speaks TLS. The
 * results are in the arena of the exchange. */
#pragma once

#include "proxy/exchange/exchange.h"

/* How to connect to the endpoint of the attempt. NULL: as usual. */
const struct dial_target *origin_target(struct exchange *x);
/* The request as this origin may see it: with its Host and its own credentials. */
const struct head *origin_head(struct exchange *x);
/* Sends nothing, but accepts the client's CONNECT and relays bytes from now on. */
void origin_tunnel(struct exchange *x, struct client_conn *conn);
/* Before the body arrives: allow a large one to be kept for a failover, if the budget has room. */
void origin_reserve_replay(struct exchange *x);
