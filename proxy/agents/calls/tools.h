/* tools.h - counts the calls of MCP tools by their names. Only the caller's node does that. */
#pragma once

#include "proxy/exchange/exchange.h"

/* The name of the tool that the request calls, or NULL if it is no tool call or is not read yet.
 * The name needs no escapes in any output. */
const char *tools_name(const struct exchange *x);
void tools_count(struct exchange *x); /* the exchange of a tool call has ended */
