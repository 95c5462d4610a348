/* request.h - derives every form of a request from the head that its caller has sent.
 *
 * Many features want the request changed: a rule rewrites its path, a token gives way to its
 * claims, and a target gets its own key. A retry may then go to another endpoint, which needs other
 * changes. So no feature edits the request. It only records what it wants, and this file builds the
 * result anew, always in the same order. Nothing ever has to be undone.
 *
 *     x->asked    the caller's head, with its request id, hop count and trace headers
 *        │        the rule's edits; tokens are replaced with their claims
 *        ▼
 *     x->head     what policies decide about, and what the logs show
 *        │        the address and key of a target; what features have asked for; the length
 *        ▼
 *     the head of one attempt. Only its connection gets it, because it may have a key
 *
 * A plain GET copies nothing: x->asked points to x->head until there is something to change. */
#pragma once

#include "proxy/exchange/exchange.h"

struct authn_edits;
struct model_names;

enum request_wish {
    /* Ask for a response that is not compressed, so that the node can read it. A signed request is
     * left as it is, because its signature may cover Accept-Encoding. */
    REQUEST_UNCOMPRESSED = 1,
    REQUEST_UNCOMPRESSED_IF_SIGNED = 2, /* the same, also for a signed request */
    REQUEST_NO_EXTENSIONS = 4,          /* offer no compression for a WebSocket */
    REQUEST_NO_UPGRADE = 8,             /* set by request_drop_upgrade() */
    REQUEST_DESCRIBES_CALLER = 16,      /* a holder gets the caller's namespace and labels */
};

/* The wish applies to all further attempts. */
static inline void
request_wish(struct exchange *x, enum request_wish wish)
{
    x->wishes |= (uint8_t)wish;
}

/* ---- x->head ---- */

/* Does the route change the request at all? If not, request_use_route() is not needed at first. */
static inline bool
request_route_edits(const struct exchange_route *r)
{
    return r->foreign || (r->rule && r->rule->actions) ||
           (r->backend && r->backend->edits[EDIT_REQUEST]);
}

/* Applies x->route, also when its backend has changed. Returns false if the rule would make the
 * path too long. x->head.mcp is cleared, because the tool or model also depends on the headers. */
bool request_use_route(struct exchange *x);
/* Replaces the end user's tokens with their claims. With NULL, the request has its tokens again, as
 * another node needs them. It requires x->user, and a pinned snapshot. */
void request_set_claims(struct exchange *x, const struct authn_edits *claims);
void request_set_call(struct exchange *x, const struct mcp_call *call); /* sets x->head.mcp */
/* Removes an upgrade that the request does not need (upgrade.h). */
void request_drop_upgrade(struct exchange *x);

/* ---- the heads that are sent ---- */

/* Returns the request without the caller's credentials, for a recipient that they are not meant
 * for. Call it only while x->root is pinned. */
struct head request_without_secrets(const struct exchange *x, struct gs_arena *arena);

/* May the attempt's endpoint need another head than x->head? */
static inline bool
request_differs_for_attempt(const struct exchange *x)
{
    return x->wishes || x->attempt.endpoint->origin || x->time.deadline_ns > 0 || x->placement ||
           x->prompt || x->route.client_host.len > 0;
}

struct request_of_attempt {
    struct head head; /* refers to the scratch arena */
    /* If the target has its own names for models, the body must pass through this; else NULL. */
    struct model_names *names;
};
/* Builds the request for the attempt's endpoint, and sets x->attempt.has_key. `claim` is the header
 * with which the request claims a slot at another node, and is left out if its name is empty. */
struct request_of_attempt request_for_attempt(struct exchange *x, struct field claim,
                                              struct gs_arena *scratch);
