/* outbound.h - the entry of requests from local applications. */
#pragma once

#include "proxy/state/local.h"

/* http_handler.begin of an outbound port */
struct side *outbound_begin(struct http_handler *handler, struct side *downstream, struct head *h);
struct conn *outbound_take_tunnel(struct conn *from); /* http_server_options.take_tunnel */
/* Serve a new connection to a port of proxy.forward. False: the descriptor was closed. */
bool outbound_forward(struct outbound_port *port, int fd);
