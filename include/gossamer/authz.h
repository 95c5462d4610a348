/* authz.h - decides who may call an instance. mesh/model compiles all of Istio's
 * AuthorizationPolicy and PeerAuthentication objects that apply to one instance into a ruleset,
 * which is a part of the snapshot. proxy/authz then evaluates that ruleset for each request. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/limits/shared.h>

struct authn_rule;
struct authn_token;
struct gs_buf;
struct head;
struct proxy;

enum authz_key {
    AUTHZ_PRINCIPAL, /* a SPIFFE ID without "spiffe://" */
    AUTHZ_NAMESPACE,
    AUTHZ_ACCOUNT, /* The caller's service account, as "NS/sa/NAME". */
    AUTHZ_DOMAIN,
    AUTHZ_SOURCE_IP,
    AUTHZ_INSTANCE_IP,
    AUTHZ_PORT,
    AUTHZ_HOST,
    AUTHZ_METHOD,
    AUTHZ_PATH,
    AUTHZ_HEADER,
    AUTHZ_USER,  /* "ISSUER/SUBJECT" of the end user's token */
    AUTHZ_CLAIM, /* a claim of that token */
};

static inline bool
authz_key_needs_http(enum authz_key key)
{
    return key >= AUTHZ_HOST;
}

struct authz_value {
    enum { AUTHZ_EXACT, AUTHZ_PREFIX, AUTHZ_SUFFIX, AUTHZ_TEMPLATE, AUTHZ_GLOB } form;
    /* The value began with "cluster.local", which stands for the mesh's own trust domain. `text` is
     * the rest. */
    bool own_domain;
    /* The value is a path that servers may interpret in several ways, for example because it has
     * escapes (path_is_plain() is false). So it must go through path_decode() before every
     * comparison, even for the usual interpretation (reading 0 in base/path.h). */
    bool escaped;
    /* The value without the "*" of a prefix or suffix match. A lone "*" is stored as an empty
     * suffix. */
    struct gs_slice text;
    /* For a condition on an IP address, the network. For a condition on the port, only the port is
     * set. */
    struct gs_addr addr;
    uint8_t bits; /* the prefix length of that network */
};

struct authz_condition {
    enum authz_key key;
    bool negated;           /* true: none of the values may match; false: one must match */
    struct gs_slice header; /* AUTHZ_HEADER: its name in lower case */
    const struct authz_value *values;
    uint32_t count;
    /* For AUTHZ_CLAIM, the path of the claim, for jwt_claim(). `header` then has the same path,
     * joined with dots. */
    const char *const *claim;
};

struct authz_clause { /* all conditions must hold */
    const struct authz_condition *conditions;
    uint32_t count;
};

struct authz_name {     /* the name under which a decision is logged and counted */
    const char *policy; /* "NS/NAME"; empty: none */
    /* Which part of the policy has decided: a rule such as "rules[0]", the mode "STRICT", "default"
     * if no rule matched, or "unreadable" if this node cannot read the policy. */
    const char *rule;
    uint64_t id;      /* a hash of the policy, the rule and the service */
    const char *kind; /* the kind of the policy; NULL: none */
};

/* A rule matches if one clause of `from` holds, one clause of `to` holds, and `when` holds. An
 * empty `from` or `to` matches any request. */
struct authz_rule {
    struct authz_name name;
    const struct authz_clause *from, *to;
    uint32_t from_count, to_count;
    struct authz_clause when;
};

enum authz_action { AUTHZ_ALLOW, AUTHZ_DENY, AUTHZ_AUDIT };

struct authz_policy {
    enum authz_action action;
    bool dry_run;
    bool reads_path;
    /* If the policy has a condition on an MCP tool or an AI model, the request's body must be read
     * to find that name. This has the bits of enum body_reading for what must be read, and is 0
     * otherwise. */
    uint8_t reads_body;
    /* If the policy targets a service, conditions on the port are compared with this port of the
     * service. 0: they are compared with the instance's port. */
    uint16_t port;
    const struct authz_rule *rules;
    uint32_t rule_count;
};

struct authz_port_mode {
    uint16_t port;
    /* The policy that refuses plaintext on this port, or NULL if none does. It is used instead of
     * authz_ruleset.strict. */
    const struct authz_name *strict;
};

struct authz_ruleset { /* all policies that apply to one instance */
    struct gs_addr instance;
    const struct authz_policy *const *policies;
    uint32_t policy_count;
    /* reads_path is true if any policy has a condition on the request's path. has_dry_run is true
     * if any policy is a dry run. */
    bool reads_path, has_dry_run;
    uint8_t reads_body;              /* the reads_body bits of all policies together */
    const struct authz_name *strict; /* the policy that refuses plaintext; NULL: none does */
    /* In Kubernetes, one instance can stand for all ports of a pod. These are then the ports whose
     * mTLS mode (portLevelMtls) differs from `strict`. */
    const struct authz_port_mode *modes;
    uint32_t mode_count;
    struct authz_name fallback; /* the name of the decision if no rule matches */
    /* The names of the ALLOW policies, for the message that explains a denial. */
    const char *allowing;
    /* The rules of all RequestAuthentications that apply (see authn.h). */
    const struct authn_rule *const *jwt_rules;
    uint32_t jwt_rule_count;
};

/* Does an ALLOW or a DENY apply that is no dry run? */
static inline bool
authz_enforces(const struct authz_ruleset *g)
{
    return GS_ANY(i, g->policy_count,
                  g->policies[i]->action != AUTHZ_AUDIT && !g->policies[i]->dry_run);
}

/* Selects conditions that are not evaluated for a request. Such a waived condition always counts in
 * the request's favor. */
enum authz_waiver {
    AUTHZ_WAIVE_NOTHING,
    AUTHZ_WAIVE_SCOPES,
    AUTHZ_WAIVE_TOKEN,   /* All conditions on the end user's token are waived. */
    AUTHZ_WAIVE_HEAD,    /* The conditions on the request are waived, except those on a token. */
    AUTHZ_WAIVE_REQUEST, /* All conditions that need an HTTP request are waived. */
};

/* For a call that is only known from the history, which lacks some facts, such as its path. */
struct authz_doubt {
    bool (*lacks)(const struct authz_doubt *d, const struct authz_condition *c);
    /* A condition on a fact that is lacking counts against the call. Otherwise it counts in its
     * favor. If both give the same result, the fact does not matter. */
    bool is_against;
};

struct authz_source {
    struct gs_slice principal; /* a verified SPIFFE ID; empty: plaintext */
    struct gs_addr addr;       /* family 0: unknown */
    bool unidentified; /* the caller could not be identified, and might have any principal */
    /* The caller has no principal, but is a process on the machine of a node that has one. So its
     * request has not crossed the network as plaintext. */
    bool is_on_node;
    /* The request is allowed only by an ALLOW rule that names the caller in `from`. */
    bool needs_name;
    /* The valid tokens of the request. If there are several, the request must be allowed with each
     * of them. */
    uint32_t token_count;
    const struct authn_token *tokens;
    enum authz_waiver waiver;
    const struct authz_doubt *doubt; /* NULL for a real request */
};

static inline bool
authz_is_plaintext(const struct authz_source *from)
{
    return from->principal.len == 0 && !from->is_on_node;
}

enum authz_result {
    AUTHZ_ALLOWED,
    AUTHZ_DENIED,
    AUTHZ_AUDITED,
    AUTHZ_WOULD_ALLOW,
    AUTHZ_WOULD_DENY,
    AUTHZ_PLAINTEXT, /* plaintext, accepted in PERMISSIVE mode; policies may still deny it */
    AUTHZ_PLAINTEXT_REFUSED,
    AUTHZ_TOKEN_ACCEPTED, /* policies may still deny the request */
    AUTHZ_TOKEN_REFUSED,
};
/* Returns the name of a result, such as "would_deny". */
const char *authz_result_text(enum authz_result r);

struct authz_verdict {
    enum authz_result result;
    const struct authz_name *by; /* the rule that has decided; points into the ruleset */
};

struct authz_decision {
    struct authz_verdict enforced; /* ALLOWED, DENIED or PLAINTEXT_REFUSED */
    /* The verdict if dry-run policies were enforced too. `by` is NULL if they would make no
     * difference. */
    struct authz_verdict dry_run;
    const struct authz_name *audit; /* NULL: no AUDIT rule matches */
};

/* Decides whether a request is allowed. `domain` is the trust domain of the mesh. A CONNECT request
 * is treated as a plain TCP connection, which has no HTTP attributes such as a path. So an ALLOW
 * rule with a condition on such an attribute never matches a CONNECT, and the other rules are
 * evaluated without those conditions. This is a pure function, and any thread may call it. The
 * source of these rules is istio.io/api security/v1beta1/authorization_policy.proto. */
struct authz_decision authz_decide(const struct authz_ruleset *g, const struct authz_source *from,
                                   struct gs_slice domain, const struct head *h);

/* Does a condition of an enforced policy exclude this Host, whatever the rest of its rule is? An
 * ALLOW policy that merely does not list the Host in `hosts` does not count. */
bool authz_excludes_host(const struct authz_ruleset *g, struct gs_slice authority);

/* Returns what must be read from a request's body, as bits of enum body_reading. Only the policies
 * that can refuse a request count, so AUDIT and dry-run policies are left out. */
unsigned authz_restricts_body(const struct authz_ruleset *g);

/* Call this for a denied request. If a token with more scopes would have been allowed, this appends
 * the scopes that such a token needs to `out`, separated by spaces, and returns true. */
bool authz_needed_scopes(const struct authz_ruleset *g, const struct authz_source *from,
                         struct gs_slice domain, const struct head *h, struct gs_buf *out);
/* Appends all scopes that the ruleset's policies ask for to `out`, separated by spaces. */
void authz_known_scopes(const struct authz_ruleset *g, struct gs_buf *out);

/* Describes a verdict for users, and returns out. For example:
 * "denied by AuthorizationPolicy ai/tools rules[0]; caller example.org/node/a at 10.0.0.1" */
#define AUTHZ_TEXT 400
const char *authz_describe(const struct authz_ruleset *g, struct authz_verdict v,
                           const struct authz_source *from, char out[AUTHZ_TEXT]);

/* Returns a short name for a caller's SPIFFE ID, and writes it to `out`: "NS/NAME" or "node/NAME"
 * in the mesh's own trust `domain`, and otherwise the ID without its scheme. */
const char *authz_caller_name(struct gs_slice principal, struct gs_slice domain,
                              char out[static CALLER_NAME_MAX + 1]);

struct authz_count {
    const char *service; /* "NS/NAME:PORT" */
    const char *policy, *rule;
    /* The IP address of a plaintext client. For AUTHZ_WOULD_DENY, the caller's name, or its address
     * if it has no principal. Otherwise empty. */
    const char *client;
    enum authz_result result;
    uint64_t requests; /* since the start of the node */
    uint64_t last_ms;  /* the time of the last such request, on the monotonic clock */
};

/* Calls each() for every counter of authorization decisions, summed over all workers. Rules of
 * local instances that have never matched are reported with 0 requests. The callback borrows its
 * argument. p may be NULL. Call this only on the control thread. */
void authz_each_count(const struct proxy *p, void (*each)(void *arg, const struct authz_count *c),
                      void *arg);
