/* mcp_call.h - the MCP tool or the model that a request calls. Policies and limits refer to these
 * values as if they were the headers Mcp-Method, Mcp-Name and X-Gateway-Model-Name (the last is
 * from the Gateway API Inference Extension). But a server acts on the request's body, whatever such
 * a header claims. So the proxy takes the values from the body (proxy/agents/calls/mcp_hold.h), and
 * conditions read them from head.mcp. */
#pragma once

#include <gossamer/base/slice.h>

#define MODEL_HEADER "x-gateway-model-name"
#define USER_MEMBER "user.id" /* of the header `baggage`, as in OpenTelemetry's conventions */

enum mcp_key { MCP_METHOD, MCP_NAME, MCP_MODEL, MCP_KEYS };
/* Bits that select what must be read from a request's body. Each bit has its own reader. */
enum body_reading { READS_MCP = 1, READS_MODEL = 2, READS_USER = 4, READS_RUN = 8 };

struct named_model { /* the model that a request asks for; proxy/agents/read/model_read.h */
    /* The ptr is NULL if the request is unreadable, or names no model, as when it lists files. */
    struct gs_slice name;
    /* If a server might read a different model name from the request than the proxy does, this text
     * gives the reason. Otherwise NULL. */
    const char *unreadable;
    uint32_t api; /* the bit of the API that a target must speak (origin.apis); 0: any */
};

struct mcp_call {
    struct gs_slice values[MCP_KEYS]; /* a NULL ptr: the request has none, or is unreadable */
    /* The request's JSON-RPC id, as JSON, with which the node can refuse it by a JSON-RPC error.
     * Empty if such an error would not reach the client. */
    struct gs_slice id;
    /* If a server might read another MCP method or name from the body than we do, this text gives
     * the reason. NULL if both are unambiguous. */
    const char *unreadable;
    /* The body was not read, and every condition of a policy on the body is decided in the
     * request's favor. */
    bool is_ignored;
    /* Like `unreadable`, for the name of the model. */
    const char *model_unreadable;
    /* Both fields are sets of bits from enum body_reading.
     *
     * `unread` marks the values that were not read from the body. A policy's condition on such a
     * value is decided against the request: a rule that denies matches, and a rule that allows does
     * not.
     *
     * `ignored` marks the values for which conditions are decided in the request's favor
     * instead. */
    uint8_t unread, ignored;
    /* For a limit with an allowance for each model: its name as serving_model_id() spells it. */
    struct gs_slice model_id;
    /* The end user that the body of a model call names. It stands in for USER_MEMBER. */
    struct gs_slice user;
    const char *run; /* if the body was read for a limit by run: the request's run, or NULL */
};

/* The key that a header name stands for, or MCP_KEYS for any other header. */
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
    if (key == MCP_KEYS)
        return 0;
    return key == MCP_MODEL ? READS_MODEL : READS_MCP;
}

/* Returns true if the request's value for this key is unknown. A condition on the key is then
 * decided so that it restricts the request: a rule that denies matches, and a rule that allows does
 * not. c is NULL if the body has not been read at all. */
static inline bool
mcp_is_unreadable(const struct mcp_call *c, enum mcp_key key)
{
    return !c || (c->unread & mcp_reading_of(key)) ||
           (key == MCP_MODEL ? c->model_unreadable : c->unreadable);
}
