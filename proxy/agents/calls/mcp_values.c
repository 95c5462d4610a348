/* mcp_values.c - joins what mcp_read.c and model_read.c find in a request. */
#include "proxy/agents/calls/mcp_values.h"

#include <gossamer/serving.h>

#include "proxy/agents/read/model_read.h"
#include "proxy/agents/read/prompt_read.h"

struct mcp_call
mcp_values_read(const struct head *h, unsigned reads, struct gs_slice body,
                const struct json_outline *outline, const struct prompt_facts *facts,
                struct gs_arena *arena)
{
    struct mcp_call c = { .unreadable = NULL };
    struct named_model m;

    if (reads & READS_MCP)
        c = mcp_read(h, mcp_read_bytes(h) > 0 ? body : GS_SLICE_NONE, outline, arena);
    c.unread = (READS_MCP | READS_MODEL) & ~reads;
    c.user = facts && (reads & READS_USER) ? facts->user : GS_SLICE_NONE;
    if (!(reads & READS_MODEL))
        return c;
    m = model_read(h, facts, arena);
    c.values[MCP_MODEL] = m.name;
    if (m.name.ptr)
        c.model_id = serving_model_id(m.name, gs_arena_bytes(arena, m.name.len));
    c.model_unreadable = m.unreadable;
    c.ignored = model_read_is_list(h) ? READS_MODEL : 0;
    return c;
}
