/* snapshot.h - everything that the data plane knows about the mesh: an immutable root, and one blob
 * per service and virtual host, which successive roots share. The control thread creates and frees
 * them; workers read them without locks.
 *
 *     snapshot (root, seq 41) ──▶ names         host and port -> ids       (rarely rebuilt)
 *        │ pins per worker    ├─▶ vhosts[id] ───▶ rules ──▶ backends {service id, subset}
 *        │                    └─▶ services[id] ─▶ subsets ──▶ endpoints ──▶ slot number
 *        ├─▶ workloads: the applications on this node (workload.h)
 *        └─▶ slots: node-wide counters per endpoint, in an array that never moves
 *
 * Lifetime: between two turns, each worker adopts the newest root and publishes its seq. An
 * exchange pins the root that it was routed by, in a counter of its own worker, until no retry is
 * possible. A root is freed once all workers have adopted a later one and all its counters are
 * 0. */
#pragma once

#include <stdatomic.h>

#include <gossamer/base/addr.h>
#include <gossamer/base/arena.h>
#include <gossamer/limits.h>
#include <gossamer/base/regex.h>
#include <gossamer/base/slice.h>
#include <gossamer/slots.h>
#include <gossamer/stats.h>
#include <gossamer/tls.h>
#include <gossamer/base/version.h>

struct stat_names;

/* ---- blobs ---- */

/* What a service declares. A take-over sends these numbers. */
enum workload_protocol {
    WORKLOAD_HTTP,
    WORKLOAD_HTTP2,
    WORKLOAD_GRPC,
    WORKLOAD_TCP,
    WORKLOAD_AUTO
};
const char *workload_protocol_text(enum workload_protocol p);      /* as in the configuration */
enum workload_protocol workload_protocol_of(struct gs_slice text); /* unknown: WORKLOAD_HTTP */
bool workload_port_is_tcp(uint16_t port); /* by convention, so `auto` needs no detection */

enum endpoint_tier { TIER_HEALTHY, TIER_UNHEALTHY, TIER_DRAINING, TIER_LOST, TIER_PENDING };
/* `when_unhealthy`: avoid, refuse and close. Records and take-overs have these numbers. */
enum exclusion { EXCLUDE_NONE, EXCLUDE_NEW, EXCLUDE_ALL };

struct endpoint_maintenance { /* set by operators; empty strings: not set */
    bool closed;              /* the whole service is drained */
    struct gs_slice drained_by, weighted_by;
};

struct tls_policy {                   /* TLS to an endpoint; texts end with a NUL */
    struct gs_slice files[TLS_FILES]; /* paths; empty: none */
    struct gs_slice sni;              /* empty: the host of the target, or else of the request */
    struct gs_slice names;            /* as in struct tls_server; empty: the SNI */
    bool insecure;                    /* accept any certificate */
};

struct origin {           /* a server outside the mesh, to which each node connects itself */
    struct gs_slice text; /* "api.example.com:443", shown to users */
    /* Looked up if the endpoint's address has only a port; empty: the host of the request. */
    struct gs_slice host;
    bool follows_address; /* a request to an IP address goes there instead */
    /* The rest is for targets of `external` in the configuration. */
    bool is_target;
    bool is_foreign; /* not the first target's origin: it must not get the caller's credentials */
    struct gs_slice authority; /* sent as Host; empty: that of the request */
    struct gs_slice base_path; /* goes before the path of each request; may be empty */
    struct gs_slice query;     /* is added to each request; without the "?"; may be empty */
    struct gs_slice name;      /* replaces `text` in statistics; may be empty */
    struct gs_slice models; /* pairs of the caller's name and the target's; each ends with a NUL */
    struct gs_slice serves; /* patterns for the only models that it gets, likewise; empty: any */
    /* "NAME.NAMESPACE.mesh", if `host` names a service of the mesh (proxy/exchange/inner.h). A bare
     * name is still looked up in the DNS, if the mesh has never had such a service. */
    struct gs_slice service;
    const struct tls_policy *tls;       /* NULL: none */
    const struct header_value *headers; /* set in each request; secret */
    uint32_t header_count;
    uint32_t stat; /* counter cell of the attempts */

    uint64_t first_token_ms; /* then a model call goes to the next target; 0: no limit */
};

struct endpoint {
    struct gs_addr addr;
    uint32_t slot;
    uint32_t generation; /* generation of the slot when the blob was built */
    enum endpoint_tier tier;
    enum workload_protocol protocol; /* as its own node declares it */
    bool local;                      /* an instance of this node; reached without another node */
    uint8_t excluded;                /* enum exclusion, as it applies now */
    uint16_t weight;                 /* percent of the normal weight; 0: no new requests */
    uint8_t priority;                /* those with a lower one are preferred */
    bool may_be_tls;                 /* as in its service */
    bool is_limited; /* on a limited node, so `addr` must not decide where other calls go */
    uint64_t hash;   /* slot_evidence.id */
    uint64_t healthy_since_ms;
    const struct authz_guard *guard; /* of a local instance or an origin; NULL: none */
    const struct origin *origin;     /* NULL: a node hosts it */
    const struct endpoint_maintenance *maintenance; /* shown to users; NULL: none */
    /* Address of a remote endpoint. The slot's key must include the owner, because two nodes may
     * publish the same address. */
    struct gs_id owner;      /* the node that runs it */
    struct gs_addr mesh;     /* where that node accepts mesh connections; family 0: unknown */
    struct gs_slice service; /* "NS/NAME:PORT", sent as gossamer-service */
    struct gs_slice node, zone;
    const struct label {
        struct gs_slice name, value;
    } * labels;
    uint32_t label_count;
    const struct stat_callee *callee; /* NULL: it has no version, and is no provider */
};

/* The value of the label with this name, or NULL. */
const struct gs_slice *label_find(const struct label *labels, uint32_t count, struct gs_slice name);
bool label_is_among(const struct label *labels, uint32_t count, struct label wanted);
/* The value of the label `version`, or of one that Istio reads instead. Empty: none. */
struct gs_slice label_version(const struct label *labels, uint32_t count);

/* For users: the address, or the name. The result is `out` or part of the snapshot. */
static inline const char *
endpoint_address(const struct endpoint *e, char out[GS_ADDR_TEXT])
{
    return e->origin ? e->origin->text.ptr : gs_addr_text(&e->addr, out);
}

/* When to eject a failing endpoint (outlierDetection of a DestinationRule). */
struct outlier_policy {
    uint32_t errors_5xx, errors_gateway,
        errors_local;     /* in a row; 0: these never eject an endpoint */
    bool split;           /* count connection failures, resets and timeouts only in errors_local */
    uint64_t interval_ms; /* time without failures that cancels one ejection */
    uint64_t base_ms;     /* ejection time, multiplied by the number of consecutive ejections */
    uint32_t max_percent; /* of a subset ejected at once, or one endpoint; never all */
    uint32_t min_health_percent; /* with fewer healthy endpoints, ejections are ignored; 0: off */
    bool has_statuses;           /* only these are errors, instead of 5xx */
    uint64_t statuses[10];       /* one bit per HTTP status */
};
extern const struct outlier_policy outlier_policy_default; /* if none is configured */

/* connectionPool of a DestinationRule; 0: no limit. The first four are for all workers together. */
struct connection_policy {
    uint32_t max_connections, max_pending, max_requests, max_retries;
    uint32_t requests_per_connection;
    uint32_t streams_max; /* at the same time on one HTTP/2 connection */
    bool upgrade_h2;      /* HTTP/1 requests are sent as HTTP/2 */
    bool client_protocol; /* requests keep their version; this wins over upgrade_h2 */
    uint64_t connect_ms;  /* 0: as configured for the node */
    uint64_t idle_ms;     /* 0: the default */
    uint64_t tcp_idle_ms; /* closes a TCP connection without traffic */
    uint64_t lifetime_ms; /* after that, a connection is not used again; TCP: it is closed */
    bool keeps_alive;
    struct keep_alive keep_alive;
    /* retryBudget: max_retries is only the minimum, and this share of the requests may be
     * retries. */
    bool has_budget;
    uint32_t budget_share; /* of SHARE_ALL */
};

enum balance_kind {
    BALANCE_LATENCY, /* the default: proxy/upstream/balance.c */
    BALANCE_LEAST_REQUEST,
    BALANCE_ROUND_ROBIN,
    BALANCE_RANDOM,
    BALANCE_RING_HASH,
    BALANCE_MAGLEV,
};

struct hash_policy { /* where a request has its key */
    enum { HASH_NONE, HASH_FIELD, HASH_COOKIE, HASH_SOURCE } source;
    struct gs_slice name;          /* of the cookie, or as in struct field_match */
    const char *cookie_attributes; /* "; Path=/"; NULL: a missing cookie is not set */
};

struct warmup_policy {    /* weight x max(minimum, (age / duration) ^ (1 / aggression)) */
    uint64_t duration_ms; /* 0: none */
    double minimum, aggression;
};

struct endpoint_group { /* the endpoints of a subset with one priority or locality */
    const struct endpoint *const *endpoints;
    uint32_t count;
    uint32_t members;                  /* includes unhealthy ones */
    uint32_t weight;                   /* if the policy distributes */
    const uint32_t *cumulative_weight; /* as in struct subset */
    _Atomic uint64_t *turn;            /* of round robin; any worker */
    const uint16_t *table;             /* of consistent hashing: indexes of endpoints */
    const uint32_t *ring;              /* the position of each entry, sorted; NULL: Maglev */
    uint32_t table_size;
};

struct balance_policy { /* loadBalancer of a DestinationRule */
    enum balance_kind kind;
    struct hash_policy hash;
    struct warmup_policy warmup;
    const struct endpoint_group *groups; /* the preferred one first */
    uint32_t group_count;
    bool distributes; /* by the weights of the groups, instead of their order */
};

#define SUBSET_ALL 0 /* subsets[0] has all endpoints and an empty name */

struct subset {
    struct gs_slice name;
    /* The endpoints to choose from: the best tier that has any. */
    const struct endpoint *const *endpoints;
    uint32_t count;
    /* Cumulative weights of `endpoints`; NULL: all weights are equal. */
    const uint32_t *cumulative_weight;
    bool is_sticky; /* sessionAffinity: a client keeps its endpoint when others are added */
    bool panic;     /* no endpoint is healthy; these are unhealthy but alive */
    const struct endpoint *const *others; /* endpoints that get no requests; shown to users */
    uint32_t other_count;
    const struct outlier_policy *outliers;       /* NULL: outlier_policy_default */
    const struct connection_policy *connections; /* NULL: no limits */
    const struct balance_policy *balance;        /* NULL: by latency, all endpoints alike */
    const struct tls_policy *tls;                /* NULL: none, or that of an origin */
    const struct retry_policy *failover;         /* if the rule has no retries; may be NULL */
    uint32_t stat_out, stat_in;                  /* counter cells */
    /* The same subset as DestinationRules with a workloadSelector define it, by precedence. Each
     * variant has `callers`, and a `selector` that is the same in all snapshots. */
    const struct subset *variant; /* the next one; NULL: none */
    const struct route_match *callers;
    uint64_t selector; /* 0: this is no variant */
};

/* The subset that a rule has chosen, or else the label `version`; may be empty. */
static inline struct gs_slice
endpoint_version(const struct subset *s, const struct endpoint *e)
{
    return s->name.len > 0 || !e->callee ? s->name : e->callee->version;
}

enum match_kind {
    MATCH_ANY,
    MATCH_EXACT,
    MATCH_PREFIX,
    MATCH_REGEX,
    MATCH_PRESENT,
    MATCH_SEGMENTS, /* a prefix of whole segments of a path; the text does not end in a slash */
};

struct text_match {
    enum match_kind kind;
    bool ignore_case;
    struct gs_slice text;
    const struct gs_regex *regex; /* MATCH_REGEX */
};

struct field_match {
    /* A header in lower case, a pseudo-header such as ":method", or "?PARAMETER". ":grpc-service"
     * and ":grpc-method" are the two segments of the path. */
    struct gs_slice name;
    struct text_match value;
    bool without; /* matches if the request has no such value */
};

struct route_subnet {
    struct gs_addr addr;
    uint8_t bits;
};

struct route_match {
    struct gs_slice name; /* may be empty */
    /* If not empty, the match never applies here, but for example to "port 81". */
    struct gs_slice other;
    struct text_match uri; /* path without the query */
    const struct field_match *fields;
    uint32_t field_count;
    struct gs_slice source_ns;         /* the caller's; empty: any */
    const struct label *source_labels; /* the caller has all of them */
    uint32_t source_label_count;
    /* Only in rules for connections. One item of each list must match; an empty list: any. */
    const struct gs_slice *sni_hosts;   /* a name, "*.example.com" or "*" */
    const struct route_subnet *subnets; /* of the address that the client has named */
    uint32_t sni_host_count, subnet_count;
};

enum value_source {
    VALUE_LITERAL,
    VALUE_OF_REQUEST,
    VALUE_OF_RESPONSE,
    VALUE_OF_PROTOCOL,
    VALUE_OF_STATUS
};

struct value_part {
    enum value_source source;
    struct gs_slice text; /* the literal, or names of headers in lower case: "a?b" is a, else b */
};

struct header_value {
    struct gs_slice name, value;    /* name in lower case */
    const struct value_part *parts; /* instead of `value`, if that has a percent sign */
    uint32_t part_count;
};

struct header_edits { /* of a request or a response, in this order */
    const struct gs_slice *removed;
    const struct header_value *set; /* replaces all headers of that name */
    const struct header_value *added;
    uint32_t removed_count, set_count, added_count;
};
enum edited { EDIT_REQUEST, EDIT_RESPONSE, EDITS };

struct cors_policy {
    const struct text_match *origins; /* one must match */
    uint32_t origin_count;
    bool credentials;
    bool answers_all; /* preflight requests of other origins are not forwarded either */
    struct gs_slice methods, headers, exposed, max_age; /* values of headers; may be empty */
};

#define SHARE_ALL 1000000 /* shares of the requests are in millionths */

struct route_mirror {         /* gets copies of requests; its responses are discarded */
    uint32_t service, subset; /* as in struct route_backend */
    uint32_t share;
    struct gs_slice host, subset_name; /* shown to users */
};

enum path_change {
    PATH_KEPT,
    PATH_MATCHED, /* `path` replaces the part that the match has compared */
    PATH_WHOLE,   /* `path` replaces all but the query */
    PATH_REGEX,   /* `replace` applies to all but the query */
};

/* What a rule does with requests, besides choosing a destination. Empty or 0: nothing. */
struct route_actions {
    const struct header_edits *edits[EDITS]; /* may be NULL */
    enum path_change path_change;            /* of the request, or of the redirect */
    struct gs_slice path;
    const struct gs_replace *replace;
    struct gs_slice authority; /* instead of the host */
    const struct cors_policy *cors;
    const struct route_mirror *mirrors;
    uint32_t mirror_count;
    /* The proxy responds itself. */
    unsigned status;
    struct gs_slice body;
    bool redirects; /* to these; an empty one is that of the request */
    struct gs_slice to_scheme, to_authority;
    uint16_t to_port;     /* 0: that of to_authority, or of the request */
    bool to_service_port; /* instead of to_port: the port of the virtual host */
    /* Faults, injected to test clients. */
    uint32_t delay_share, abort_share;
    uint64_t delay_ms;
    unsigned abort_status;
    struct gs_slice abort_grpc; /* grpc-status of that response */
};

struct route_backend {
    uint32_t service; /* id in the root; UINT32_MAX: unknown host */
    uint32_t subset;  /* index in the service; UINT32_MAX: undefined, so there are no endpoints */
    uint32_t weight;
    struct gs_slice host, subset_name;       /* shown to users */
    const struct header_edits *edits[EDITS]; /* may be NULL */
};

enum retry_failure {                           /* a request without a valid response */
                     RETRY_ON_CONNECT = 1,     /* no connection was possible */
                     RETRY_ON_REFUSED = 2,     /* it was certainly not processed */
                     RETRY_ON_RESET = 4,       /* the connection ended, or the time was over */
                     RETRY_ON_RATELIMITED = 8, /* a response with the header x-envoy-ratelimited */
                     RETRY_ON_429_ELSEWHERE =
                         16, /* 429, if an endpoint is left that is not cooling */
};

struct retry_on {          /* what is retried */
    uint32_t failures;     /* bits of enum retry_failure */
    uint32_t grpc;         /* one bit per gRPC status */
    uint64_t statuses[10]; /* one bit per HTTP status */
};

struct retry_policy {        /* `retries` of a rule */
    uint32_t count;          /* after the first attempt */
    struct gs_slice on_text; /* retryOn, shown to users */
    struct retry_on on;
    uint64_t attempt_ms; /* limit of one attempt, until the response headers; 0: none */
    uint64_t backoff_ms; /* before the first retry, at most; later ones wait longer */
    bool waits_backoff;  /* each pause is longer by backoff_ms, which is then the minimum */
    bool same_endpoints; /* do not prefer endpoints that were not tried */
    bool other_groups;   /* prefer localities that were not tried */
};

enum rollout_role { ROLLOUT_STABLE, ROLLOUT_CANARY, ROLLOUT_ROLES };

struct route_rollout {                   /* a Rollout has set the weights of a rule */
    uint32_t backends[ROLLOUT_ROLES];    /* indexes */
    uint32_t own_weights[ROLLOUT_ROLES]; /* as the route has them */
    uint32_t stats[ROLLOUT_ROLES];       /* counter cells of this step; UINT32_MAX: not judged */
    uint32_t braked[ROLLOUT_ROLES];      /* the same while the brake is on: see canary.h */
    bool has_fallback;   /* while a version has no usable endpoint, the other gets its requests */
    bool is_rolled_back; /* so the canary does not keep its sessions either */
    uint64_t slow_ms;    /* a later response is counted as STAT_MARK_SLOW; 0: none is */
    uint64_t step_id;    /* a hash of the run and the step */
};

struct route_rule {
    struct gs_slice name;
    struct gs_slice origin;            /* "ai/tools rules[1]" of an HTTPRoute, "tcp[0]"; or empty */
    const struct route_match *matches; /* one must match; none: matches every request */
    uint32_t match_count;
    const struct route_backend *backends;
    uint32_t backend_count;
    uint64_t weight_total;
    /* From the request head to the end of the response, over all attempts; 0: none. */
    uint64_t timeout_ms;
    const struct retry_policy *retries;  /* NULL: the default (proxy/upstream/retry.h) */
    const struct route_actions *actions; /* NULL: none */
    const struct route_rollout *rollout; /* NULL: none */
};

struct route_table {        /* the rules of one policy object */
    struct gs_slice policy; /* "VirtualService ai/tools 3.187f.a1", shown by explain */
    const struct route_rule
        *rules; /* the first match applies; a request that matches none gets 404 */
    uint32_t rule_count;
    /* Only callers of these namespaces use it; none: all callers do. */
    const struct gs_slice *namespaces;
    uint32_t namespace_count;
    bool gateway_api; /* from HTTPRoutes: without a valid backend the response is 500, not 503 */
    bool grpc;        /* from GRPCRoutes instead: then it is 503, which means UNAVAILABLE */
    /* tls and tcp rules. A connection that matches none goes to the service itself. */
    bool for_connections;
};

enum budget_reset { BUDGET_HOURLY, BUDGET_DAILY, BUDGET_MONTHLY }; /* in UTC */

/* The kinds of calls whose tokens a node cannot count; proxy/agents/billing.h. */
enum uncounted {
    UNCOUNTED_BACKGROUND,
    UNCOUNTED_BATCHES,
    UNCOUNTED_AUDIO,
    UNCOUNTED_EMBEDDINGS,
    UNCOUNTED_OTHER,
    UNCOUNTED_KINDS
};

static inline const char *
uncounted_name(enum uncounted kind)
{
    static const char *const names[] = { "background", "batches", "audio", "embeddings", "other" };

    return names[kind];
}

static inline enum uncounted /* UNCOUNTED_KINDS: there is none of that name */
uncounted_of_name(struct gs_slice name)
{
    enum uncounted kind = 0;

    while (kind < UNCOUNTED_KINDS && !gs_slice_eq(name, gs_slice_str(uncounted_name(kind))))
        kind++;
    return kind;
}

struct rate_limit { /* a rate for all workers of a node together, or a budget for the whole mesh */
    struct gs_slice text; /* "RateLimit ai/tools search: 10 requests in 1s", shown to users */
    uint64_t id;          /* the same in all snapshots */
    uint64_t interval_ns; /* to earn one request */
    uint32_t burst;
    /* It applies to requests that meet all of these conditions; empty: any. */
    struct gs_slice route, caller;
    const struct route_match *matches;
    uint32_t match_count;
    bool per_caller;
    uint8_t reads_body;         /* enum body_reading: it names a tool or a model */
    struct gs_slice per_header; /* each value has its own allowance; may be empty */
    struct gs_slice per_member; /* that header is `baggage`, and only this member of it counts */
    /* Of a budget, which has no interval and no burst: see spending.h. */
    uint64_t allowance;           /* in each window; 0: it is a rate */
    struct gs_slice object, name; /* "ai/llm", and the name of the limit */
    enum budget_reset reset;
    bool counts_tokens;
    bool is_money;   /* it counts the price of those tokens, in millionths */
    uint8_t allowed; /* a bit for each enum uncounted */
};

/* Whose allowance a request uses, with `per_caller`. A limit that names its caller also counts the
 * requests of unidentified ones, and those must not get an allowance of their own. */
static inline const char *
rate_limit_caller(const struct rate_limit *l, const char *from)
{
    return l->caller.len > 0 ? l->caller.ptr : from;
}

/* A host and port for which there are rules or rate limits. */
struct virtual_host {
    uint32_t id;
    struct gs_slice name; /* "web.default"; "api.example.com" without a service */
    uint16_t port;
    uint32_t service;                 /* id; UINT32_MAX: no service has the host */
    uint32_t stat_out;                /* counter cell of requests without a destination */
    const struct route_table *tables; /* the first one that the caller may use applies */
    uint32_t table_count;
    const struct route_table *connection_tables; /* the same, for connections that carry bytes */
    uint32_t connection_table_count;
    const struct rate_limit *limits;
    uint32_t limit_count;
    uint8_t reads_body;                  /* that of all its limits */
    const struct route_rollout *rollout; /* of one of its rules; all have the same counter cells */
};

enum service_kind {
    SERVICE_MESH,    /* nodes host it, or a ServiceEntry with MESH_INTERNAL describes it */
    SERVICE_ENTRY,   /* any other ServiceEntry */
    SERVICE_TARGETS, /* `external` in this node's configuration */
};

struct service { /* one namespace, name and port */
    uint32_t id;
    struct gs_slice ns, name;
    uint16_t port;
    const struct subset *subsets;
    uint32_t subset_count;
    const struct endpoint *endpoints;
    uint32_t endpoint_count;
    enum service_kind kind;
    enum workload_protocol protocol; /* as most nodes declare it */
    bool guarded;                    /* an endpoint has a guard */
    bool is_over_budget;             /* it has no endpoints, because of INVITE_POLICY_MB */
    bool closes;                     /* a local endpoint has EXCLUDE_ALL */
    bool has_entry;                  /* a ServiceEntry describes it */
    bool may_be_tls;                 /* only the name of a Kubernetes port suggests HTTP */
    uint32_t subnet_count;
    const struct route_subnet *subnets; /* the `addresses` of that entry */
    /* The headers that a RequestAuthentication makes from claims, for any of its endpoints. */
    const struct gs_slice *claim_headers;
    uint32_t claim_header_count;
};

#define WORKLOAD_NAME_LABEL "service.istio.io/workload-name"

/* The name of the workload that runs an endpoint, such as a Deployment. */
static inline struct gs_slice
endpoint_workload(const struct service *s, const struct endpoint *e)
{
    for (uint32_t i = 0; i < e->label_count; i++) {
        if (gs_slice_eq(e->labels[i].name, GS_SLICE(WORKLOAD_NAME_LABEL)))
            return e->labels[i].value;
    }
    return s->name;
}

struct address_table;
struct cluster_table;
struct jwt_sources;
struct price_table;
struct workload_table;
struct names; /* host and port -> ids of a service and a virtual host */

enum access_format { ACCESS_OFF, ACCESS_TEXT, ACCESS_JSON, ACCESS_ENVOY };

#define TRACE_SHARE_ALL 1000000

struct snapshot_settings { /* from the node's configuration; a time of 0: none */
    uint64_t connect_ms, head_ms, body_idle_ms, response_ms, idle_ms, drain_ms;
    /* body_idle_ms if the operator has set it. Only then it applies to responses and to gRPC. */
    uint64_t stream_idle_ms;
    enum access_format access_format;
    uint32_t access_percent;             /* of the requests that are logged, besides failed ones */
    uint32_t access_max_mb, access_keep; /* size of a file, 0: any; number of older files */
    uint32_t buffer_mb;                  /* see proxy/state/budget.h; 0: BUDGET_MB */
    struct gs_addr address; /* of this node: the source of requests of its applications */
    bool traces;            /* spans are recorded */
    uint32_t trace_share;   /* of TRACE_SHARE_ALL: requests without a decision that are sampled */
    bool llm_ignored;       /* responses are not read for metrics */
    bool egress_denied;     /* applications cannot leave the mesh through this node */
};

struct former_names { /* of services that are gone; the control thread writes, any thread reads */
    _Atomic uint64_t hashes[FORMER_NAMES_MAX]; /* names_hash(), in a ring; 0: unused from here on */
    size_t next;
};
bool former_names_has(const struct former_names *f, uint64_t hash);
void former_names_put(struct former_names *f, uint64_t hash); /* may replace the oldest one */

/* Local instances and origins that their service no longer lists. Connections to them may last for
 * days, so they keep a current guard. They have only the members that policy reads. */
struct unlisted {
    uint32_t roots; /* control thread: live roots that have it */
    uint32_t count;
    const struct unlisted_endpoint {
        struct endpoint endpoint;
        uint32_t service_id; /* that it had */
    } * items;
    uint64_t policy_hash;
    struct gs_arena arena;
};

struct snapshot_pin {
    _Atomic uint64_t count; /* written only by its worker */
} __attribute__((aligned(64)));

struct snapshot {
    uint64_t seq;
    const struct names *names;
    const struct service *const *services; /* by id; NULL: unused */
    uint32_t service_count;
    const struct virtual_host *const *vhosts; /* by id; NULL: unused */
    uint32_t vhost_count;
    struct slots *slots;
    struct former_names *former;            /* the same in all snapshots */
    const struct workload_table *workloads; /* NULL before snapshot_set_workloads() */
    const struct address_table *addresses;  /* NULL: this node has never been used with capture */
    const struct cluster_table *cluster;    /* NULL: this node is not part of Kubernetes */
    struct snapshot_settings settings;
    /* A ServiceEntry is quarantined. Any unknown host may be one that it protects, so
     * settings.egress_denied is set too. */
    bool lacks_entry;
    uint32_t workers;
    struct unlisted *unlisted;  /* NULL: none was made yet */
    struct jwt_sources *keys;   /* of the issuers of tokens; NULL: none was needed yet */
    struct price_table *prices; /* NULL: there has never been a Pricing object */
    struct snapshot_pin pins[];
};

static inline bool
retry_on_has(const struct retry_on *on, unsigned status)
{
    return status / 64 < sizeof(on->statuses) / 8 && (on->statuses[status / 64] >> status % 64 & 1);
}

struct host_target { /* what a host and port lead to; all NULL: unknown */
    const struct service *service;
    const struct virtual_host *vhost;
    const struct route_table *routes; /* NULL: all requests go to the service */
};
/* host: without the port. ns: the caller's namespace. */
struct host_target snapshot_find(const struct snapshot *s, struct gs_slice host, uint16_t port,
                                 struct gs_slice ns);
/* The tls and tcp rules for callers of a namespace; NULL: none. v may be NULL. */
const struct route_table *snapshot_connection_routes(const struct virtual_host *v,
                                                     struct gs_slice ns);
/* Does a policy restrict who may call this pod of this node? */
bool snapshot_pod_is_guarded(const struct snapshot *s, uint64_t netns);
/* Is this the name of a service of the mesh, on any port, or was it earlier? */
bool snapshot_has_served(const struct snapshot *s, struct gs_slice host, struct gs_slice ns);
const char *snapshot_why_no_egress(const struct snapshot *s); /* if settings.egress_denied */
static inline const struct service *
snapshot_service(const struct snapshot *s, uint32_t id)
{
    return id < s->service_count ? s->services[id] : NULL;
}
/* Index of a subset by name; UINT32_MAX if it does not exist. */
uint32_t service_subset(const struct service *s, struct gs_slice name);
/* The variant of a subset with this selector; otherwise the subset. */
static inline const struct subset *
subset_variant(const struct subset *s, uint64_t selector)
{
    for (const struct subset *v = s->variant; v; v = v->variant) {
        if (v->selector == selector)
            return v;
    }
    return s;
}

/* ---- building (control thread) ---- */

#define NO_ID UINT32_MAX

/* A service under construction. Allocate everything from `arena`, then pass it to
 * snapshot_publish(). */
struct service_blob {
    struct service service; /* first member, because workers only see this */
    struct gs_arena arena;
    uint32_t roots; /* live roots that list it */
    struct slots *slots;
    struct stat_names *stat_names;
};

/* names: NULL if the service has no counters. */
struct service_blob *service_blob_new(struct slots *slots, struct stat_names *names);
/* Call once when the blob is complete. Takes references to the slots of its endpoints and the
 * counter cells of its subsets. */
void service_blob_seal(struct service_blob *b);
void service_blob_free(struct service_blob *b); /* only if no root lists it */

/* The same for a virtual host. */
struct vhost_blob {
    struct virtual_host vhost; /* first member */
    struct gs_arena arena;
    struct shared_use *shared;
    uint32_t roots;
    struct stat_names *stat_names;
};
struct vhost_blob *vhost_blob_new(struct stat_names *names);
void vhost_blob_seal(struct vhost_blob *b);
void vhost_blob_free(struct vhost_blob *b);

/* Hosts with the same first label are in the same shard, so all names of a service are. Wildcards
 * and addresses are in NAMES_SHARD_OTHER. */
#define NAMES_SHARDS 256
#define NAMES_SHARD_OTHER 0
struct names_shards {
    bool has[NAMES_SHARDS];
};
uint8_t names_shard(struct gs_slice host); /* ignores case */

struct names *names_new(void);
/* A table that is empty in these shards, and shares the others with `from`. Only the empty ones
 * may be added to. Control thread. */
struct names *names_renew(const struct names *from, const struct names_shards *empty);
/* Add a host and the ids that it leads to; NO_ID: none. "*.b.c" stands for all longer names.
 * "HOST/NS" is only for callers of that namespace. GS_E_EXISTS if the (host, port) leads to
 * others. */
gs_err names_put(struct names *n, struct gs_slice host, uint16_t port, uint32_t service,
                 uint32_t vhost);
void names_add_served(struct names *n, struct gs_slice host); /* see snapshot_has_served() */
/* Adds the hosts that `before` has served, and `n` does not, to `former`. */
void names_retire(const struct names *before, const struct names *n, struct former_names *former);
uint64_t names_hash(struct gs_slice host); /* ignores case; the same in all versions, and never 0 */
/* The names without a dot are those of this namespace; callers of others try their own first. Not
 * needed if all hosts are in it. */
void names_set_namespace(struct names *n, struct gs_slice ns);
void names_free(struct names *n); /* if it was not published */

struct snapshot_hub; /* the current root, older live ones, and which root each worker uses */
struct snapshot_hub *snapshot_hub_new(struct slots *slots, uint32_t workers);
void snapshot_hub_free(struct snapshot_hub *h); /* call after all workers have stopped */

struct shared_table {         /* rules that several virtual hosts may use */
    struct route_table table; /* without rules if it is new: the caller then builds it */
    struct gs_arena arena;
    struct gs_slice key;
    struct snapshot_hub *hub;
    uint32_t blobs;
};
/* Finds or adds the table with this key, which is copied. It is freed with its last blob. */
struct shared_table *vhost_blob_share(struct vhost_blob *b, struct snapshot_hub *h,
                                      struct gs_slice key);
/* Called after each publish, to wake worker `w`. */
void snapshot_hub_on_publish(struct snapshot_hub *h, void (*wake)(void *arg, uint32_t w),
                             void *arg);
/* Called on a worker's thread after it has adopted a newer root, and when a request has ended that
 * snapshot_drain_active() counted. */
void snapshot_hub_on_adopt(struct snapshot_hub *h, void (*adopted)(void *arg), void *arg);
struct snapshot_parts { /* blobs by id, NULL: unused */
    struct service_blob *const *services;
    uint32_t service_count;
    struct vhost_blob *const *vhosts;
    uint32_t vhost_count;
    struct names *names;       /* NULL: keep the current table */
    struct unlisted *unlisted; /* the same */
    bool lacks_entry;
    struct price_table *prices; /* NULL: keep the current table */
};
/* Publish a new root and return its seq. snapshot_reap() later frees blobs that no live root
 * lists. */
uint64_t snapshot_publish(struct snapshot_hub *h, const struct snapshot_parts *parts);
/* Publish a copy of the current root with these settings. Later roots keep them. */
uint64_t snapshot_configure(struct snapshot_hub *h, const struct snapshot_settings *t);
/* The same with a new workload table. Takes its own reference, and gives ids to the callers. */
uint64_t snapshot_set_workloads(struct snapshot_hub *h, struct workload_table *t);
/* The same with new virtual addresses. Takes its own reference. */
uint64_t snapshot_set_addresses(struct snapshot_hub *h, struct address_table *t);
/* The same with new addresses of the cluster. Takes its own reference. */
uint64_t snapshot_set_cluster(struct snapshot_hub *h, struct cluster_table *t);
/* The same with new keys of issuers. Takes its own reference. */
uint64_t snapshot_set_keys(struct snapshot_hub *h, struct jwt_sources *t);
void snapshot_reap(struct snapshot_hub *h); /* free roots and blobs that are no longer used */
const struct snapshot *snapshot_current(const struct snapshot_hub *h);
uint64_t snapshot_adopted_by_all(const struct snapshot_hub *h); /* least seq of the workers */
size_t snapshot_live_roots(const struct snapshot_hub *h);
/* Requests in flight from this node (self) to draining instances of a node. If there are any, the
 * callback of snapshot_hub_on_adopt() is called when one has ended. */
size_t snapshot_drain_active(const struct snapshot_hub *h, const struct gs_id *self,
                             const struct gs_id *owner);

/* ---- for workers ---- */

void snapshot_hub_wake(void *hub); /* calls the function of snapshot_hub_on_adopt() */
void snapshot_report_ended(struct snapshot_hub *h, struct slot *s);
/* A request to this endpoint has ended. Either this finds `watched` set, or the thread that has set
 * it finds the lower count: both use sequentially consistent operations. */
static inline void
snapshot_request_ended(struct snapshot_hub *h, struct slot *s)
{
    atomic_fetch_sub(&s->active, 1);
    if (__builtin_expect(atomic_load(&s->watched), 0))
        snapshot_report_ended(h, s);
}

/* Call between two turns: returns the root to use from now on. */
struct snapshot *snapshot_adopt(struct snapshot_hub *h, uint32_t worker);
/* The worker has stopped. It counts as having adopted all later snapshots. */
void snapshot_leave(struct snapshot_hub *h, uint32_t worker);
static inline void
snapshot_pin(struct snapshot *s, uint32_t worker)
{
    _Atomic uint64_t *c = &s->pins[worker].count;

    atomic_store_explicit(c, atomic_load_explicit(c, memory_order_relaxed) + 1,
                          memory_order_relaxed);
}
static inline void
snapshot_unpin(struct snapshot *s, uint32_t worker)
{
    _Atomic uint64_t *c = &s->pins[worker].count;
    uint64_t n = atomic_load_explicit(c, memory_order_relaxed);

    GS_ASSERT(n > 0);
    atomic_store_explicit(c, n - 1, memory_order_release);
}
