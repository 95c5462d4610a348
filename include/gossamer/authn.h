/* authn.h - verifies the JSON Web Tokens with which end users log in. mesh/model compiles Istio's
 * RequestAuthentication objects into rules, which are a part of an instance's ruleset (authz.h).
 * proxy/authz then finds the tokens in each request, and verifies them by those rules. */
#pragma once

#include <gossamer/authz.h>
#include <gossamer/jwt.h>
#include <gossamer/limits/access.h>
#include <gossamer/reason.h>

#define AUTHN_METADATA_PATH "/.well-known/oauth-protected-resource" /* RFC 9728 3 */

enum authn_place { AUTHN_HEADER, AUTHN_PARAMETER, AUTHN_COOKIE };

struct authn_location {
    enum authn_place place;
    struct gs_slice name;
    struct gs_slice prefix; /* the text before the token in a header, such as "Bearer " */
};

/* A header that the instance gets, filled from a verified token. */
struct authn_output {
    struct gs_slice header;   /* in lower case */
    const char *const *claim; /* the claim's path, for jwt_claim(); NULL: the whole payload */
    /* The claim's path as one dotted name, such as "realm.roles". A token may also have a top-level
     * claim whose name contains dots. So if there is no nested claim at the path, a claim with this
     * whole name is tried. */
    const char *dotted;
};

struct authn_rule { /* one item of jwtRules */
    struct authz_name name;
    /* The issuer that a token must have. If this is empty, any issuer is accepted. */
    struct gs_slice issuer;
    struct gs_slice source; /* where its keys come from: the name of a struct jwt_source */
    uint64_t timeout_ms;    /* the timeout for fetching those keys */
    /* The audiences, of which a token must name one. If the list is empty, any audience is
     * accepted. */
    const struct gs_slice *audiences;
    /* The names of claims whose value is read as a list separated by spaces. "scope" and
     * "permission" are always read that way, so they need not be listed. */
    const struct gs_slice *spaced;
    const struct authn_location *locations;
    const struct authn_output *outputs;
    uint32_t audience_count, spaced_count, location_count, output_count;
    bool forwards;    /* the token stays in the request that the instance gets */
    bool is_required; /* a request without a token for this rule is refused */
};

struct authn_token { /* a token that a rule has accepted */
    const struct jwt *jwt;
    const struct authn_rule *rule;
    enum authn_place place;
    struct gs_slice name, value; /* of the header, parameter or cookie that has it */
};

/* Records that a token was verified with the keys of this source, earlier in the same request. */
struct authn_proof {
    const char *at; /* identifies the token by its position in the request's head */
    uint64_t source_id;
};

/* Records that a set of keys has failed to verify a token, so that the signature is not checked
 * again. The same check can come up twice, because a request that waits for new keys is verified
 * again, and because several rules may share their keys. */
struct authn_miss {
    const char *at; /* the token's position in the request's head; NULL: no miss is recorded */
    uint64_t keys_serial;
    enum jwt_fault fault;
};

struct authn_cache; /* verified tokens; for one thread */
struct authn_cache *authn_cache_new(uint64_t seed);
void authn_cache_free(struct authn_cache *c); /* accepts NULL */

struct authn_query {
    const struct authz_ruleset *ruleset;
    const struct head *head;
    /* The sources of the keys that verify tokens; may be NULL. */
    const struct jwt_sources *sources;
    struct authn_cache *cache;
    uint64_t wall_ms;
    /* The tokens that were verified earlier in this request. They stay valid even if they expire or
     * the keys change. */
    const struct authn_proof *proofs;
    uint32_t proof_count;
    /* If this request is verified for a second time, this is authn_result.miss from the first time:
     * the signature check that failed, and need not be repeated. */
    struct authn_miss miss;
};

/* The result of authn_verify(). It is valid until the next use of the cache of verified tokens. */
struct authn_result {
    enum jwt_fault fault;
    const struct authn_rule *rule; /* the rule that has refused the request */
    /* If the token was refused, but newer keys might verify it, `source` is where those keys come
     * from, and fetch_ms is the time at which they can be fetched. Otherwise fetch_ms is
     * UINT64_MAX. `source` is NULL if the snapshot does not have that source yet. */
    uint64_t fetch_ms;
    struct jwt_source *source;
    /* A source of keys that the request needs has not yet tried to fetch its keys for the first
     * time. */
    bool lacks_first_keys;
    /* A rule requires a token, but this request is exempt, because it only fetches a document from
     * which clients learn how to log in. */
    bool is_for_login;
    /* If `fault` is JWT_NO_KEYS, this identifies the token that could not be verified, and the
     * source of keys that has none. */
    struct authn_proof lacking;
    /* The latest signature check that has failed. If the caller verifies this request again, it
     * passes this in authn_query.miss, so that the check is not repeated. */
    struct authn_miss miss;
    uint32_t verifications; /* how many signatures were checked */
    uint32_t count, proof_count;
    struct authn_token tokens[JWT_TOKENS_MAX];
    struct authn_proof proofs[JWT_TOKENS_MAX];
};

/* Finds and verifies the tokens of a request. It changes only the cache. Any thread. */
void authn_verify(const struct authn_query *q, struct authn_result *out);
/* Copies the verified tokens of a successful result into `from`, so that authorization can use
 * them. */
static inline void
authn_vouch(const struct authn_result *r, struct authz_source *from)
{
    from->tokens = r->tokens;
    from->token_count = r->count;
    from->waiver = r->is_for_login ? AUTHZ_WAIVE_TOKEN : AUTHZ_WAIVE_NOTHING;
}
/* What authn_edit() changes, as data that refers neither to the ruleset nor to the tokens. So it
 * can be applied again whenever the request is built anew. */
struct authn_edits {
    struct gs_slice *headers;                   /* the names of the headers to remove */
    struct field *claims;                       /* the headers to add */
    struct gs_slice parameters[JWT_TOKENS_MAX]; /* the names of the query's parameters to remove */
    uint32_t header_count, claim_count, parameter_count;
};
/* Returns the edits in the arena, or NULL if the claims are too long. */
const struct authn_edits *authn_find_edits(const struct authz_ruleset *g,
                                           const struct authn_result *r, struct gs_arena *arena);
void authn_apply_edits(const struct authn_edits *e, struct head *h, struct gs_arena *arena);
/* Edits the request's headers in h, before authorization and the instance see them. It removes the
 * tokens. It also sets the headers that rules fill from a token's claims, replacing any that the
 * client sent under those names. The original fields stay intact in memory. Returns false if the
 * claims are too long. */
bool authn_edit(const struct authz_ruleset *g, const struct authn_result *r, struct head *h,
                struct gs_arena *arena) GS_MUST_CHECK;
bool
authn_requires_token(const struct authz_ruleset *g); /* does a rule have `presence: REQUIRED`? */
/* Does a rule read a token from this header, or write a claim to it? */
bool authn_uses_header(const struct authz_ruleset *g, struct gs_slice name);

const char *authn_fault_label(enum jwt_fault f); /* a short name, such as "expired" */
/* The reason with which a request is refused for this result. Its status is 401, except that a
 * genuine token for another audience gets 403, as in Istio. */
enum reason authn_reason(const struct authn_result *r);
/* Describes a refusal for users, and returns out. For example:
 * "the token has expired; RequestAuthentication ai/login jwtRules[0]" */
const char *authn_describe(const struct authn_result *r, char out[AUTHZ_TEXT]);
