/* mcp_read.h - reads the method and the name, such as that of a tool, from the body of an MCP
 * request. If any known server might read other values from the same bytes, the request is reported
 * as *unreadable*. The functions have no side effects. */
#pragma once

#include <gossamer/base/json_part.h>
#include <gossamer/head.h>
#include <gossamer/mcp_call.h>
#include <gossamer/limits/agents.h>

/* Returns why this head makes the body unreadable as JSON, for example because it is compressed; or
 * NULL. */
const char *mcp_read_flaw(const struct head *h);
/* Returns how much of the body to wait for before mcp_read(): until the body has ended, or has more
 * than this many bytes. 0 means that the head is enough. */
size_t mcp_read_bytes(const struct head *h);
/* Reads the method and the name, such as that of a tool, from an MCP request. The result points
 * into the arena. `arena` may be NULL if mcp_read_bytes() returns 0 for this head. */
struct mcp_call mcp_read(const struct head *h, struct gs_slice body,
                         const struct json_outline *outline, struct gs_arena *arena);

/* Decodes a valid JSON value as a method or a name. Returns NULL, or why it is unreadable. */
const char *mcp_read_name(struct gs_slice json, char out[static MCP_NAME_BYTES_MAX],
                          struct gs_slice *name);

/* Appends a description of the call to `text`, such as "; MCP tools/call search" or "; model NAME",
 * or the reason why the request is unreadable. c may be NULL. The query of a URI is left out,
 * because it may hold secrets. */
void mcp_read_describe(const struct mcp_call *c, char *text, size_t size);
