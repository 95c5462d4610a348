/* connection.h - what kind of connection the attempt of an exchange needs. */
#pragma once

#include "proxy/exchange/exchange.h"

/* Sets the options with which the pool finds or opens a connection to the attempt's endpoint. */
void connection_describe(struct exchange *x, struct upstream_options *o);
enum pool_want connection_for(const struct exchange *x); /* may it be one that was used before? */
/* Applies the limits of the worker's new snapshot to the requests that wait at the old ones. */
void connection_on_snapshot(struct worker *w);
