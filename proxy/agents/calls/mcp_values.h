/* mcp_values.h - fills in a struct mcp_call from the bytes of a request. It has no side effects. */
#pragma once

#include "proxy/agents/read/mcp_read.h"

struct prompt_facts;

/* Reads the MCP tool, the model or both from the request, as the bits of `reads` demand. `facts` is
 * NULL if the body is incomplete. If the request asks for the list of models, a policy's conditions
 * on the model are ignored. The list in the response is filtered instead, so that a caller who may
 * use only one model can still find that model. */
struct mcp_call mcp_values_read(const struct head *h, unsigned reads, struct gs_slice body,
                                const struct json_outline *outline,
                                const struct prompt_facts *facts, struct gs_arena *arena);
