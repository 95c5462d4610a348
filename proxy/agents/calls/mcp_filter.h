/* mcp_filter.h - removes from a list of MCP tools or of models what the caller's policy does not
 * let it use. The filter sits behind the exchange on the instance's node, and exists only for a
 * request whose response may have such a list.
 *
 *     upstream connection ─▶ exchange ─▶ struct filter ─▶ the client's connection */
#pragma once

#include <gossamer/authn.h>

#include "proxy/exchange/exchange.h"

struct mcp_policy { /* what authz_decide() needs for further calls of the same caller */
    const struct authz_ruleset *ruleset; /* The compiled policy, or NULL if no policy applies. */
    struct authz_source from;
    struct gs_slice domain;
    /* Storage for `ruleset` and `from`, which may point into `copy` and `tokens`. */
    struct authz_ruleset copy;
    struct authn_result tokens;
};
/* Looks up the caller's current policy. The filter calls it for each message, because a stream can
 * last for hours, and the policy may change meanwhile. */
typedef void (*mcp_policy_cb)(struct exchange *x, struct mcp_policy *out);

/* Call it for each attempt that the policy g has allowed, if g->reads_body is set. If the response
 * may have a list of tools or models, this replaces x->downstream with the filter. */
void mcp_filter_start(struct exchange *x, const struct authz_ruleset *g, mcp_policy_cb find_policy);

/* Writes a changed copy of a whole body to `out`. Returns false if the body stays as it is. */
typedef bool (*mcp_edit_cb)(struct exchange *x, struct gs_slice body, struct gs_buf *out);
/* Uses the same filter for another JSON document, such as an agent card. `edit` gets the body of a
 * 200 response, from whichever node that comes. */
void mcp_filter_edit(struct exchange *x, mcp_edit_cb edit);
