/* outbound.h - the entry of requests from local applications. */
#pragma once

#include "proxy/state/local.h"

/* http_handler.begin of an outbound port */
struct side *outbound_begin(struct http_handler *handler, struct side *downstream, struct head *h);
