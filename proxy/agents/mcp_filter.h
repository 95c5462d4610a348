/* mcp_filter.h - offers a caller only what its policy lets it use. It sits behind the exchange on
 * the instance's node, and only for a request whose response may have a list: of MCP, or of models.
 *
 *     upstream connection ─▶ exchange ─▶ struct filter ─▶ the client's connection */
#pragma once

#include <gossamer/authn.h>

#include "proxy/exchange/exchange.h"

struct mcp_policy { /* what authz_decide() needs for further calls of the same caller */
    const struct authz_guard *guard; /* NULL: there is none */
    struct authz_source from;
    struct gs_slice domain;
    struct authz_guard copy; /* the members above may point to these two */
    struct authn_result tokens;
};
/* A stream can last for hours, so the policy is looked up for each message. */
typedef void (*mcp_policy_cb)(struct exchange *x, struct mcp_policy *out);

/* For each attempt that a guard with reads_body has allowed. May replace x->downstream. */
void mcp_filter_start(struct exchange *x, const struct authz_guard *g, mcp_policy_cb find_policy);
