/* authz.h - who may call an instance: Istio's AuthorizationPolicy and PeerAuthentication as a
 * part of a snapshot, and the decision about a request. mesh/model builds guards; proxy/authz
 * uses them. */
#pragma once

#include <gossamer/base/addr.h>

struct authn_rule;
struct authn_token;
struct gs_buf;
struct head;
struct proxy;

enum authz_key {
    AUTHZ_PRINCIPAL, /* a SPIFFE ID without "spiffe://" */
    AUTHZ_NAMESPACE,
    AUTHZ_ACCOUNT, /* "NS/sa/NAME" */
    AUTHZ_DOMAIN,
    AUTHZ_SOURCE_IP,
    AUTHZ_INSTANCE_IP,
    AUTHZ_PORT,
    AUTHZ_HOST,
    AUTHZ_METHOD,
    AUTHZ_PATH,
    AUTHZ_HEADER,
    AUTHZ_USER,  /* "ISSUER/SUBJECT" of a token */
    AUTHZ_CLAIM, /* of a token */
};

static inline bool
authz_key_needs_http(enum authz_key key)
{
    return key >= AUTHZ_HOST;
}

struct authz_value {
    enum { AUTHZ_EXACT, AUTHZ_PREFIX, AUTHZ_SUFFIX, AUTHZ_TEMPLATE, AUTHZ_GLOB } form;
    bool own_domain;      /* it began with "cluster.local"; `text` is the rest */
    bool escaped;         /* a path whose text needs path_decode() in the usual reading, too */
    struct gs_slice text; /* without the "*" of a prefix or suffix; "*" alone is a suffix */
    struct gs_addr addr;  /* a network, or only a port */
    uint8_t bits;         /* of the network */
};

struct authz_condition {
    enum authz_key key;
    bool negated;           /* no value may match; otherwise one must */
    struct gs_slice header; /* AUTHZ_HEADER: its name in lower case */
    const struct authz_value *values;
    uint32_t count;
    const char *const *claim; /* AUTHZ_CLAIM: for jwt_claim(); `header` has it with dots */
};

struct authz_clause { /* all conditions must hold */
    const struct authz_condition *conditions;
    uint32_t count;
};

struct authz_name {     /* what a decision is logged and counted under */
    const char *policy; /* "NS/NAME"; empty: none */
    const char *rule;   /* "rules[0]", "STRICT", "default", "unreadable" */
    uint64_t id;        /* a hash of both and the service */
    const char *kind;   /* of the policy; NULL: none */
};

struct authz_rule { /* one of `from` and one of `to` must hold, if there are any; and `when` */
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
    uint8_t reads_body; /* enum body_reading: it names a tool or a model */
    uint16_t port; /* of the service, if the policy targets it; 0: that of the instance counts */
    const struct authz_rule *rules;
    uint32_t rule_count;
};

struct authz_port_mode {
    uint16_t port;
    const struct authz_name *strict; /* replaces that of the guard */
};

struct authz_guard { /* everything that applies to one instance */
    struct gs_addr instance;
    const struct authz_policy *const *policies;
    uint32_t policy_count;
    bool reads_path, has_dry_run;    /* true for any of them */
    uint8_t reads_body;              /* that of all */
    const struct authz_name *strict; /* refuses plaintext; NULL: nothing does */
    /* portLevelMtls, if the instance stands for all ports of a pod. */
    const struct authz_port_mode *modes;
    uint32_t mode_count;
    struct authz_name fallback;                /* no rule matches */
    const char *allowing;                      /* names of the ALLOW policies, for users */
    const struct authn_rule *const *jwt_rules; /* of all RequestAuthentications: authn.h */
    uint32_t jwt_rule_count;
};

enum authz_waiver { /* conditions that count in favor of a request, whatever it has */
                    AUTHZ_WAIVE_NOTHING,
                    AUTHZ_WAIVE_SCOPES,
                    AUTHZ_WAIVE_TOKEN, /* all conditions on the end user */
};

struct authz_source {
    struct gs_slice principal; /* a verified SPIFFE ID; empty: plaintext */
    struct gs_addr addr;       /* family 0: unknown */
    bool unidentified;         /* it may have hidden its principal */
    /* The valid tokens of the request. With several, it must be allowed with each of them. */
    uint32_t token_count;
    const struct authn_token *tokens;
    enum authz_waiver waiver;
};

enum authz_result {
    AUTHZ_ALLOWED,
    AUTHZ_DENIED,
    AUTHZ_AUDITED,
    AUTHZ_WOULD_ALLOW,
    AUTHZ_WOULD_DENY,
    AUTHZ_PLAINTEXT, /* accepted by PERMISSIVE; policies may still deny it */
    AUTHZ_PLAINTEXT_REFUSED,
    AUTHZ_TOKEN_ACCEPTED, /* policies may still deny the request */
    AUTHZ_TOKEN_REFUSED,
};
const char *authz_result_text(enum authz_result r); /* "would_deny" */

struct authz_verdict {
    enum authz_result result;
    const struct authz_name *by; /* a part of the guard */
};

struct authz_decision {
    struct authz_verdict enforced; /* ALLOWED, DENIED or PLAINTEXT_REFUSED */
    /* If dry-run policies were enforced, too. `by` is NULL if they make no difference. */
    struct authz_verdict dry_run;
    const struct authz_name *audit; /* NULL: no AUDIT rule matches */
};

/* A pure function; any thread. domain: the trust domain of the mesh. A CONNECT stands for a TCP
 * connection: an ALLOW rule with a field of HTTP never matches it, and other rules ignore those.
 * source    istio.io/api security/v1beta1/authorization_policy.proto */
struct authz_decision authz_decide(const struct authz_guard *g, const struct authz_source *from,
                                   struct gs_slice domain, const struct head *h);

/* The enum body_reading of the policies that can refuse a request. */
unsigned authz_restricts_body(const struct authz_guard *g);

/* For a denied request. If a token with more scopes would be allowed, appends the scopes that such
 * a token needs to `out`, with spaces between them, and returns true. */
bool authz_needed_scopes(const struct authz_guard *g, const struct authz_source *from,
                         struct gs_slice domain, const struct head *h, struct gs_buf *out);
/* Appends all scopes that the guard's policies ask for, in the same way. */
void authz_known_scopes(const struct authz_guard *g, struct gs_buf *out);

/* "denied by AuthorizationPolicy ai/tools rules[0]; caller example.org/node/a at 10.0.0.1".
 * Returns out. */
#define AUTHZ_TEXT 400
const char *authz_describe(const struct authz_guard *g, struct authz_verdict v,
                           const struct authz_source *from, char out[AUTHZ_TEXT]);

struct authz_count {
    const char *service; /* "NS/NAME:PORT" */
    const char *policy, *rule;
    const char *client; /* the IP address of a plaintext client; otherwise empty */
    enum authz_result result;
    uint64_t requests; /* since the start of the node */
    uint64_t last_ms;  /* of the last one, on the monotonic clock */
};

/* Calls each() with the sums over all workers, and with 0 for unused rules of local instances. Its
 * argument is borrowed. Control thread. p may be NULL. */
void authz_each_count(const struct proxy *p, void (*each)(void *arg, const struct authz_count *c),
                      void *arg);
