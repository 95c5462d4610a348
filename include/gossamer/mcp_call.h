/* mcp_call.h - what a request calls: an MCP tool, or a model. Policies and limits name the headers
 * Mcp-Method, Mcp-Name and X-Gateway-Model-Name. But servers go by the body, whatever such a header
 * claims. So the values come from the body (proxy/agents/mcp_hold.h), and conditions read them from
 * head.mcp. The third name is that of the Gateway API Inference Extension. */
#pragma once

#include <gossamer/base/slice.h>

#define MODEL_HEADER "x-gateway-model-name"

enum mcp_key { MCP_METHOD, MCP_NAME, MCP_MODEL, MCP_KEYS };
enum body_reading { READS_MCP = 1, READS_MODEL = 2 }; /* bits; each has a reader of its own */

struct named_model {        /* the model that a request asks for; proxy/agents/model_read.h */
    struct gs_slice name;   /* a NULL ptr: it has none, as when it lists files, or is unreadable */
    const char *unreadable; /* why servers might read another name, or NULL */
};

struct mcp_call {
    struct gs_slice values[MCP_KEYS]; /* a NULL ptr: the request has none, or is unreadable */
    struct gs_slice id;     /* as JSON; empty: a JSON-RPC error would not reach the client */
    const char *unreadable; /* why servers might read it differently; NULL: it is readable */
    bool is_ignored;        /* it was not read, and all conditions count in its favor */
    /* `unreadable` is only about the first two values. */
    const char *model_unreadable;
    uint8_t unread, ignored; /* enum body_reading: which conditions count against it, and for it */
};

/* MCP_KEYS: it is another header. */
static inline enum mcp_key
mcp_key_of(struct gs_slice header)
{
    if (gs_slice_eq_nocase(header, GS_SLICE("mcp-method")))
        return MCP_METHOD;
    if (gs_slice_eq_nocase(header, GS_SLICE(MODEL_HEADER)))
        return MCP_MODEL;
    return gs_slice_eq_nocase(header, GS_SLICE("mcp-name")) ? MCP_NAME : MCP_KEYS;
}

static inline uint8_t
mcp_reading_of(enum mcp_key key)
{
    return key == MCP_KEYS ? 0 : key == MCP_MODEL ? READS_MODEL : READS_MCP;
}

/* Then conditions on that key count against the request. NULL stands for a body that nobody has
 * read. */
static inline bool
mcp_is_unreadable(const struct mcp_call *c, enum mcp_key key)
{
    return !c || (c->unread & mcp_reading_of(key)) ||
           (key == MCP_MODEL ? c->model_unreadable : c->unreadable);
}
