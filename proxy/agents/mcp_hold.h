/* mcp_hold.h - gets the MCP tool or the model that a request calls from an exchange, for a policy
 * or a limit. h: the head as that policy or limit sees it. reads: its enum body_reading. Results
 * are in the arena of the exchange. */
#pragma once

#include "proxy/agents/mcp_read.h"
#include "proxy/exchange/hold.h"

#define MCP_HOLD_EXPIRED "a rule by MCP tool or by model needs the whole body, which took too long"

/* The readers need the whole body, or more than so many bytes of it. 0: the head is enough. */
size_t mcp_hold_bytes(const struct head *h, unsigned reads);
struct mcp_call mcp_hold_read_head(const struct head *h, unsigned reads, struct gs_arena *arena);

/* Holds the request if its body is incomplete, and returns true. None of it may be in transit. */
bool mcp_hold_start(struct exchange *x, const struct head *h, unsigned reads, hold_cb on_over,
                    void *arg);
/* After that hold, or if there was none. */
const struct mcp_call *mcp_hold_read(struct exchange *x, const struct head *h, unsigned reads);
/* For a policy that arrives after the request was admitted without being read. */
const struct mcp_call *mcp_hold_read_late(struct exchange *x, unsigned reads);
