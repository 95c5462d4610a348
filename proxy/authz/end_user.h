/* end_user.h - verifies the end user's tokens for an exchange, and keeps what later steps need. If
 * a RequestAuthentication applies to an attempt, the tokens in x->head are replaced with their
 * claims. A retry may go to another node, which needs the tokens again, so each attempt begins
 * without claims. */
#pragma once

#include <gossamer/authn.h>

#include "proxy/exchange/exchange.h"

struct end_user { /* in the arena of the exchange */
    /* What the current attempt's ruleset changes in x->head, or NULL; see request_set_claims(). */
    const struct authn_edits *claims;
    struct head with_tokens; /* x->head before those changes; valid only if there are any */

    /* When the request stops waiting for an issuer's keys, or 0 if it has not waited. */
    uint64_t deadline_ms;
    /* The policy has changed while the request is in flight, and the new policy cannot be applied
     * to the request until the keys of a token's issuer have arrived. */
    bool is_undecided;
    /* A rule requires a token, so WWW-Authenticate has the URL of the login metadata (login.h). */
    bool offers_login;
    /* The scopes with which the denied request would be allowed, or NULL if no scope would help. */
    const char *scopes;
    /* If the request fetches the metadata that shows how to log in, this is the result of
     * login_metadata(). Otherwise it is empty. */
    struct gs_slice metadata;
    struct authn_miss miss;
    uint32_t proof_count;
    struct authn_proof proofs[JWT_TOKENS_MAX];
};

/* Verifies the request's tokens by the rules of g, and sets x->user. Expiry is judged by the time
 * at which the request began. *original gets the head as it is without end_user_edit(). */
void end_user_verify(struct exchange *x, const struct authz_ruleset *g, struct head *original,
                     struct authn_result *out);
/* Call it after the tokens were refused. If newer keys of the issuer could help, it asks the
 * control thread to fetch them. Returns how many milliseconds the request should wait for them, or
 * 0. */
uint64_t end_user_ask_keys(struct exchange *x, const struct authn_result *r);
/* Replaces the tokens in x->head with their claims. Returns false if those are too long. */
bool end_user_edit(struct exchange *x, const struct authz_ruleset *g, const struct authn_result *r);
