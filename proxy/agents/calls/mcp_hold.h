/* mcp_hold.h - finds out which MCP tool or which model an exchange calls, for a policy or a limit
 * that depends on it. That is in the body, so the request may have to be held first.
 *
 * In all functions, h is the head as the policy or limit sees it, and `reads` has the bits of enum
 * body_reading that it needs. Results are in the arena of the exchange. */
#pragma once

#include "proxy/agents/calls/mcp_values.h"
#include "proxy/agents/read/mcp_read.h"
#include "proxy/exchange/hold.h"

#define MCP_HOLD_EXPIRED "a rule by MCP tool or by model needs the whole body, which took too long"

/* How much of the body to wait for: until it has ended, or has more than this many bytes. 0: the
 * head is enough. */
size_t mcp_hold_bytes(const struct head *h, unsigned reads);

static inline struct mcp_call
mcp_hold_read_head(const struct head *h, unsigned reads, struct gs_arena *arena)
{
    return mcp_values_read(h, reads, GS_SLICE_NONE, NULL, NULL, arena);
}

/* Does the request have to wait for more of its body? No part of that may have been sent yet. */
bool mcp_hold_lacks_body(const struct exchange *x, const struct head *h, unsigned reads);
/* Like hold_for_body(), for as much of the body as mcp_hold_read() needs. */
struct step_result mcp_hold_start(struct exchange *x, enum wait wait, const struct head *h,
                                  unsigned reads, hold_cb on_over);
/* Returns the MCP tool or the model that the request calls. Use it once the request no longer
 * lacks its body. */
const struct mcp_call *mcp_hold_read(struct exchange *x, const struct head *h, unsigned reads);
/* Use this instead of mcp_hold_read() if a policy arrives after the request was admitted without
 * its body being read. */
const struct mcp_call *mcp_hold_read_late(struct exchange *x, unsigned reads);
