/* mcp_call.h - what an MCP request calls. Policies and limits name the headers Mcp-Method and
 * Mcp-Name, but servers of versions before 2026-07-28 ignore those. So the values come from the
 * body (proxy/agents/mcp_read.h), and conditions read them from head.mcp. */
#pragma once

#include <gossamer/base/slice.h>

enum mcp_key { MCP_METHOD, MCP_NAME, MCP_KEYS };

struct named_model {        /* the model that a request asks for; proxy/agents/model_read.h */
    struct gs_slice name;   /* a NULL ptr: it has none, as when it lists files, or is unreadable */
    const char *unreadable; /* why servers might read another name, or NULL */
};

struct mcp_call {
    struct gs_slice values[MCP_KEYS]; /* a NULL ptr: the request has none, or is unreadable */
    struct gs_slice id;     /* as JSON; empty: a JSON-RPC error would not reach the client */
    const char *unreadable; /* why servers might read it differently; NULL: it is readable */
    bool is_ignored;        /* it was not read, and all conditions count in its favor */
};

/* MCP_KEYS: it is another header. */
static inline enum mcp_key
mcp_key_of(struct gs_slice header)
{
    if (gs_slice_eq_nocase(header, GS_SLICE("mcp-method")))
        return MCP_METHOD;
    return gs_slice_eq_nocase(header, GS_SLICE("mcp-name")) ? MCP_NAME : MCP_KEYS;
}

/* Then all conditions count against the request. NULL stands for a body that nobody has read. */
static inline bool
mcp_is_unreadable(const struct mcp_call *c)
{
    return !c || c->unreadable;
}
