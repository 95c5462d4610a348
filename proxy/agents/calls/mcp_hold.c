/* mcp_hold.c - holds a request until its body is complete, and then gives it to mcp_read.c and
 * model_read.c. A body that the exchange no longer has counts as unreadable. */
#include "proxy/agents/calls/mcp_hold.h"

#include "proxy/agents/calls/call.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/agents/read/prompt_read.h"
#include "proxy/exchange/body.h"

#define TOO_LATE "the policy arrived during its upload"

static bool
lacks_body(const struct exchange *x, size_t bytes)
{
    return bytes > 0 && !x->request_ended && x->body.kept.len <= bytes && !hold_has_other_body(x);
}

static const struct mcp_call *
keep(struct exchange *x, struct mcp_call c)
{
    return memcpy(gs_arena_alloc(&x->arena, sizeof(c)), &c, sizeof(c));
}

size_t
mcp_hold_bytes(const struct head *h, unsigned reads)
{
    size_t for_mcp = reads & READS_MCP ? mcp_read_bytes(h) : 0;
    size_t for_model = reads & (READS_MODEL | READS_USER) ? model_read_bytes(h) : 0;

    return for_mcp > for_model ? for_mcp : for_model;
}

bool
mcp_hold_lacks_body(const struct exchange *x, const struct head *h, unsigned reads)
{
    return lacks_body(x, mcp_hold_bytes(h, reads));
}

struct step_result
mcp_hold_start(struct exchange *x, enum wait wait, const struct head *h, unsigned reads,
               hold_cb on_over)
{
    return hold_for_body(x, &(struct body_wait){ wait, mcp_hold_bytes(h, reads), MCP_HOLD_MS,
                                                 hold_has_other_body, on_over });
}

const struct mcp_call *
mcp_hold_read(struct exchange *x, const struct head *h, unsigned reads)
{
    static const struct prompt_facts no_json;
    size_t bytes = mcp_hold_bytes(h, reads);
    const struct prompt_facts *facts = NULL;

    if (bytes > 0 && (x->body.state != BODY_KEPT || lacks_body(x, bytes)))
        return keep(x, (struct mcp_call){ .unreadable = reads & READS_MCP ? TOO_LATE : NULL,
                                          .model_unreadable = reads & READS_MODEL ? TOO_LATE : NULL,
                                          .unread = READS_MCP | READS_MODEL });
    if (bytes > 0 && (reads & (READS_MODEL | READS_USER))) {
        if (x->request_ended)
            facts = body_facts(x);
        else if (hold_has_other_body(x))
            facts = &no_json;
    }
    return keep(x, mcp_values_read(h, reads, gs_buf_slice(&x->body.kept), x->body.outline, facts,
                                   &x->arena));
}

/* Reads the call for a policy that has arrived while the request was in flight. By then the server
 * may have the whole body, while the node no longer has it, and a refusal could not keep the tool
 * from starting. In that case the policy gets only the tool's name, which was read for the
 * statistics, and the call is ended only if the policy denies that name. A call to a model
 * continues, because it has already been paid for. */
const struct mcp_call *
mcp_hold_read_late(struct exchange *x, unsigned reads)
{
    const char *tool = call_tool(x);

    if (x->body.state == BODY_KEPT || !x->request_ended || mcp_hold_bytes(&x->head, reads) == 0)
        return mcp_hold_read(x, &x->head, reads);
    if (!tool || strcmp(tool, STAT_OTHER) == 0)
        return keep(x, (struct mcp_call){ .is_ignored = true });
    return keep(x, (struct mcp_call){ .values = { GS_SLICE("tools/call"), gs_slice_str(tool) },
                                      .ignored = READS_MODEL });
}
