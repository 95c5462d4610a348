/* request.c - what the other files of this folder need to know about a request: whether it calls a
 * model, whether it needs a slot, and who has sent it. */
#include "proxy/agents/inference/placement.h"

#include "proxy/agents/read/api_paths.h"
#include "proxy/agents/read/mcp_read.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/exchange/pace.h"

struct placement *
placement_of(struct exchange *x)
{
    if (!x->placement) {
        x->placement = gs_arena_zalloc(&x->arena, sizeof(*x->placement));
        x->placement->exchange = x;
        x->placement->cached_percent = -1;
    }
    return x->placement;
}

bool
placement_is_model_call(const struct head *h)
{
    return !h->idempotent && api_path_of(h->path)->operation;
}

bool
placement_manages_models(const struct head *h)
{
    return api_path_of(h->path)->traits & API_MANAGES;
}

uint32_t
wait_line(const struct worker *w, struct gs_slice caller)
{
    return (uint32_t)gs_hash(caller.ptr, caller.len, w->opts->seed);
}

uint32_t
wait_line_of(const struct exchange *x)
{
    return x->route.source.node ? x->route.source.line
                                : wait_line(x->worker, gs_slice_str(x->caller));
}

/* Is the body a response or a notification of JSON-RPC, and nothing else? */
static bool
asks_for_nothing(struct gs_slice body, const struct json_outline *outline)
{
    struct json_part p = { body, .count_max = PROMPT_MEMBERS_MAX, .outline = outline };
    bool is_rpc = false;

    while (json_part_next(&p) && !p.is_broken) {
        bool is_notification = gs_slice_eq(p.key, GS_SLICE("\"method\"")) &&
                               gs_slice_starts(p.value, GS_SLICE("\"notifications"));

        if (gs_slice_eq(p.key, GS_SLICE("\"jsonrpc\"")))
            is_rpc = true;
        else if (!is_notification &&
                 !gs_slice_among(p.key, "\"id\" \"result\" \"error\" \"params\""))
            return false;
    }
    return is_rpc && !p.is_broken;
}

/* An MCP server can ask its client back during a call, and a client can cancel a call or end its
 * session. Each of those messages is a request of its own. If it waited for the slot of the call
 * that it belongs to, both could wait for ever. */
static bool
belongs_to_mcp_call(struct exchange *x)
{
    struct gs_slice body = gs_buf_slice(&x->body.kept);
    struct placement *p = x->placement;
    bool is_mcp = x->head.has_mcp_session || head_find(&x->head, GS_SLICE("mcp-protocol-version"));

    if (!is_mcp || placement_is_model_call(&x->head))
        return false;
    if (gs_slice_eq(x->head.method, GS_SLICE("DELETE")))
        return x->head.has_mcp_session;
    if (x->request_ended && body.len > 0 && p->message <= MESSAGE_POSTPONED) {
        p->message = MESSAGE_POSTPONED;
        if (pace_take(x, body.len))
            p->message =
                asks_for_nothing(body, x->body.outline) ? MESSAGE_ASKS_NOTHING : MESSAGE_ASKS;
    }
    return p->message == MESSAGE_ASKS_NOTHING;
}

/* A server of models answers some requests beside its slots, such as for its health or to cancel a
 * call, and those must not wait behind the calls. Of any other server we cannot know that. */
bool
wait_needs_slot(struct exchange *x, const struct endpoint *e)
{
    const struct head *h = &x->head;
    const struct api_path *p = api_path_of(h->path);

    if (h->is_connect || (model_read_is_list(h) && gs_slice_eq(h->path, GS_SLICE("/v1/models"))))
        return false;
    if (!e->serving.models)
        return !belongs_to_mcp_call(x);
    /* The path must be exactly that of the table, or a caller could disguise a call as one. */
    return billing_of(h) != BILLING_FREE &&
           !((p->traits & API_MANAGES) && p->end.len == h->path.len);
}
