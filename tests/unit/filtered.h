/* filtered.h - sends a response through mcp_filter.c, in pieces, without a node. The policy denies
 * all names that begin with "d". */
#pragma once

#include <gossamer/base/alloc.h>
#include <gossamer/mcp_call.h>

#include "proxy/agents/calls/mcp_filter.h"
#include "proxy/exchange/body.h"

struct filtered {
    /* The request is tools/list with the id 7, or else a GET. */
    bool is_get, has_events, is_compressed, is_unrestricted;
    size_t header_bytes; /* of the request */
    /* The result. The caller frees `got`. */
    struct gs_buf got;
    uint64_t hidden, unreadable;
    size_t most_charged;
    struct side client;
};

static const struct authz_condition filtered_name = { AUTHZ_HEADER,
                                                      false,
                                                      { "mcp-name", 8 },
                                                      &(const struct authz_value){
                                                          AUTHZ_PREFIX, .text = { "d", 1 } },
                                                      1 };
static const struct authz_rule filtered_rule = { .when = { &filtered_name, 1 } };
static const struct authz_policy filtered_policy = { AUTHZ_DENY, .reads_body = true,
                                                     .rules = &filtered_rule, .rule_count = 1 };
static const struct authz_ruleset filtered_ruleset = {
    .policies = (const struct authz_policy *const[]){ &filtered_policy },
    .policy_count = 1,
    .reads_body = true
};
static struct filtered *filtered_current;

static inline void
filtered_find_policy(struct exchange *x, struct mcp_policy *out)
{
    (void)x;
    out->ruleset = filtered_current->is_unrestricted ? NULL : &filtered_ruleset;
    out->from = (struct authz_source){ GS_SLICE("spiffe://td/node/a") };
    out->domain = GS_SLICE("td");
}

static inline void
filtered_on_head(struct side *to, struct head *h)
{
    (void)to;
    GS_ASSERT(!h->has_length || filtered_current->is_compressed);
}

static inline void
filtered_on_data(struct side *to, struct gs_slice bytes)
{
    GS_ASSERT(bytes.len > 0);
    GS_ASSERT(gs_buf_put_slice(&GS_CONTAINER(to, struct filtered, client)->got, bytes) == GS_E_OK);
}

static inline void
filtered_on_end(struct side *to)
{
    (void)to;
}

static inline void
filtered_run(struct filtered *f, struct gs_slice body, size_t piece)
{
    static const struct side_ops ops = { .head = filtered_on_head,
                                         .data = filtered_on_data,
                                         .end = filtered_on_end };
    static const struct mcp_call list = { .values[MCP_METHOD] = { "tools/list", 10 },
                                          .id = { "7", 1 } };
    static struct gs_loop loop;
    static struct worker w = { .loop = &loop };
    struct field fields[] = { { GS_SLICE("content-type"),
                                gs_slice_str(f->has_events ? "text/event-stream"
                                                           : "application/json") },
                              { GS_SLICE("content-encoding"), GS_SLICE("gzip") } };
    struct field padding = { GS_SLICE("a"), { "", f->header_bytes } }; /* only its size is read */
    struct exchange *x = gs_zalloc(sizeof(*x));

    filtered_current = f;
    f->client.ops = &ops;
    gs_buf_init(&f->got, SIZE_MAX / 2);
    gs_arena_init(&x->arena, NULL, 0, 1024);
    w.counters.mcp_hidden = w.counters.mcp_unreadable = 0;
    x->worker = &w;
    x->to.service = "tools";
    x->downstream = &f->client;
    x->head = (struct head){ gs_slice_str(f->is_get ? "GET" : "POST"), .path = GS_SLICE("/"),
                             .fields = &padding, .count = 1, .mcp = f->is_get ? NULL : &list };
    mcp_filter_start(x, &filtered_ruleset, filtered_find_policy);
    side_head(x->downstream, &(struct head){ .status = 200,
                                             .framing = FRAMING_LENGTH,
                                             .has_length = true,
                                             .fields = fields,
                                             .count = 1U + f->is_compressed });
    for (size_t at = 0; at < body.len; at += piece) {
        side_data(x->downstream,
                  gs_slice(body.ptr + at, piece < body.len - at ? piece : body.len - at));
        f->most_charged = x->body.charged > f->most_charged ? x->body.charged : f->most_charged;
    }
    side_end(x->downstream);
    GS_ASSERT(x->body.charged <= x->arena.total); /* nothing else is held any more */
    f->hidden = w.counters.mcp_hidden;
    f->unreadable = w.counters.mcp_unreadable;
    body_free(x);
    gs_block_pool_charge(&loop.blocks, &x->body.charged, 0);
    gs_arena_fini(&x->arena);
    gs_free(x);
}
