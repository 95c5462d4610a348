/* login.h - shows a client how to get a token, as the section "Authorization" of MCP describes it.
 * A refusal has a *challenge* (WWW-Authenticate), which names the *metadata*, a document that lists
 * the issuers:
 *
 *     POST /mcp ─▶ 401 with the URL of the metadata ─▶ that names the issuer ─▶ the client logs in
 *     POST /mcp ─▶ 403 with the scopes that it needs ─▶ the client logs in again */
#pragma once

#include "proxy/authz/end_user.h"

/* Call it for a request whose authn_result has is_for_login. If the request fetches the metadata of
 * RFC 9728, this returns the ruleset's issuers and scopes, as a JSON object in the arena. Otherwise
 * the result is empty. */
struct gs_slice login_metadata(struct exchange *x, const struct authz_ruleset *g);
/* For a denied request with a token. Sets x->user->scopes if more scopes would help. */
void login_ask_for_scopes(struct exchange *x, const struct authz_ruleset *g,
                          const struct authz_source *from, struct gs_slice domain);
/* Adds WWW-Authenticate to this node's own response, if a token would help. Needs x->user. */
void login_challenge(struct exchange *x, enum reason r, struct head *response);
/* Call it for a 4xx response of an instance or of its node. If the request asks for the login
 * metadata (RFC 9728) and the instance serves none, this returns the JSON document that the client
 * gets instead. Otherwise the result is empty. It may change the response's headers. */
struct gs_slice login_on_refusal(struct exchange *x, struct head *response);
