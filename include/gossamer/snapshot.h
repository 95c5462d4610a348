/* snapshot.h - the data plane's whole view of the mesh: services, endpoints, routing rules and
 * settings. A snapshot is an immutable root that points to one blob (a block of compiled data) for
 * each service and virtual host. Successive roots share the blobs that have not changed. The
 * control thread creates and frees roots and blobs, and workers read them without locks.
 *
 *     snapshot (root, seq 41) ──▶ names         host and port -> ids       (rarely rebuilt)
 *        │ pins per worker    ├─▶ vhosts[id] ───▶ rules ──▶ backends {service id, subset}
 *        │                    └─▶ services[id] ─▶ subsets ──▶ endpoints ──▶ tracker number
 *        ├─▶ workloads: the applications on this node (workload.h)
 *        └─▶ trackers: node-wide counters per endpoint, in an array that never moves
 *
 * Lifetime: between two turns of its loop, each worker switches to (adopts) the newest root, and
 * publishes that root's seq. A request pins the root that it was routed by until no retry is
 * possible, by raising its worker's counter in that root. A root is freed once all workers have
 * adopted a later one and all its counters are 0. */
#pragma once

#include <stdatomic.h>

#include <gossamer/base/addr.h>
#include <gossamer/base/arena.h>
#include <gossamer/limits/shared.h>
#include <gossamer/serving.h>
#include <gossamer/base/regex.h>
#include <gossamer/base/slice.h>
#include <gossamer/trackers.h>
#include <gossamer/stats.h>
#include <gossamer/tls.h>
#include <gossamer/base/version.h>

/* ---- blobs ---- */

/* The protocol that a service declares. A take-over sends these numbers to the next process, so
 * they must not change. */
enum workload_protocol {
    WORKLOAD_HTTP,
    WORKLOAD_HTTP2,
    WORKLOAD_GRPC,
    WORKLOAD_TCP,
    WORKLOAD_AUTO
};
const char *workload_protocol_text(enum workload_protocol p); /* as in the configuration */
/* Parses the name of a protocol, such as "grpc". An unknown text gives WORKLOAD_HTTP. */
enum workload_protocol workload_protocol_of(struct gs_slice text);
/* Is this the usual port of a protocol other than HTTP, such as SMTP or MySQL? On such a port,
 * `protocol: auto` needs no detection. */
bool workload_port_is_tcp(uint16_t port);

/* How usable an endpoint is. Requests go to the best tier that has any endpoints. TIER_LOST means
 * that the endpoint's node does not respond, and TIER_PENDING that the endpoint has not been
 * healthy yet. */
enum endpoint_tier { TIER_HEALTHY, TIER_UNHEALTHY, TIER_DRAINING, TIER_LOST, TIER_PENDING };
/* What happens to an unhealthy instance. The three values stand for the setting `when_unhealthy`:
 * `avoid`, `refuse` (new requests are refused) and `close` (open requests are ended, too). These
 * numbers are sent in gossip records, and to the next process in a take-over. */
enum exclusion { EXCLUDE_NONE, EXCLUDE_NEW, EXCLUDE_ALL };

/* What operators have set for an endpoint with Maintenance objects. */
struct endpoint_maintenance {
    bool closed; /* the whole service is drained */
    /* Which object has drained the endpoint or changed its weight, with who wrote it and why. Empty
     * if there is none. */
    struct gs_slice drained_by, weighted_by;
};

struct tls_policy { /* how to use TLS to an endpoint; texts end with a NUL */
    /* The paths of the PEM files, indexed by enum tls_file. An empty path means that there is no
     * such file. */
    struct gs_slice files[TLS_FILES];
    /* The server name to send. If it is empty, the configured host of the server is sent, or else
     * the host of the request. */
    struct gs_slice sni;
    struct gs_slice names; /* accepted names, as in struct tls_server; empty: the SNI */
    bool insecure;         /* accept any certificate */
};

/* A server outside the mesh. Each node connects to it directly, and not through another node. */
struct origin {
    struct gs_slice text; /* "api.example.com:443", shown to users */
    /* The host name to look up in the DNS if the endpoint's address has only a port, and no IP
     * address. If this name is empty, the host of the request is looked up. */
    struct gs_slice host;
    bool follows_address; /* if the request names an IP address, connect to that address instead */
    /* The members from here on are for targets, which are the servers that the node's configuration
     * lists under `external`. */
    bool is_target;
    /* This target has another scheme, host, port or path than the first target of its service, so
     * it usually must not get the caller's credentials. origin_is_foreign() decides for a
     * request. */
    bool is_foreign;
    /* An earlier target has the same URL and another key, so the caller's choice of a project or
     * a workspace is not for this one. */
    bool is_other_account;
    /* Its headers_file was written for another host, so it has no headers, and gets no request. */
    bool lacks_key;
    uint32_t apis;             /* the APIs of models that it speaks, from proxy_apis_of(); 0: any */
    struct gs_slice authority; /* sent as Host; empty: that of the request */
    bool preserves_host;       /* the Host of the request is sent instead, where that is safe */
    struct gs_slice base_path; /* goes before the path of each request; may be empty */
    struct gs_slice query;     /* is added to each request; without the "?"; may be empty */
    /* The name under which users see the target, instead of its host and port; may be empty. */
    struct gs_slice name;
    /* Renames models. Each pair is the name that the caller uses and the name that the target gets.
     * Each name ends with a NUL. */
    struct gs_slice models;
    /* The target gets only the calls for models that match one of these patterns. Each pattern ends
     * with a NUL. Empty: any model. */
    struct gs_slice serves;
    /* If the target's `host` names a service of the mesh, this is that service's full name,
     * "NAME.NAMESPACE.mesh" (proxy/exchange/inner.h). If `host` is a short name and the mesh has
     * never had a service of that name, `host` is looked up in the DNS instead. */
    struct gs_slice service;
    const struct tls_policy *tls;       /* NULL: none */
    const struct header_value *headers; /* headers that are set in each request; secret */
    uint32_t header_count;
    uint32_t stat; /* the number of the counter cell (stats.h) for attempts at this target */

    /* If the first token of a model call takes longer than this, the call goes to the next target.
     * 0: no limit. */
    uint64_t first_token_ms;
};

/* A hash of the headers that are set in each request, whatever their order. */
uint64_t origin_key_hash(const struct origin *o);

struct endpoint {
    struct gs_addr addr;
    uint32_t tracker;
    /* The generation of the tracker when this endpoint was compiled. It changes when the tracker is
     * released or reused. */
    uint32_t generation;
    enum endpoint_tier tier;
    /* The protocol that the endpoint's own node has declared for it. */
    enum workload_protocol protocol;
    /* The endpoint is an instance on this node, so requests to it do not pass through another
     * node. */
    bool local;
    /* An enum exclusion: whether `when_unhealthy` currently keeps new requests, or open ones too,
     * away from the endpoint. */
    uint8_t excluded;
    uint16_t weight;  /* percent of the normal weight; 0: no new requests */
    uint8_t priority; /* endpoints with a lower number are preferred */
    /* A copy of service.may_be_tls: we have only guessed that the port speaks HTTP, so a client
     * might send TLS. */
    bool may_be_tls;
    /* The endpoint is on a limited node, which has only an invite and is not fully trusted
     * (grant.h). Such a node could publish any address, including that of another service. So the
     * proxy must not use `addr` to work out which service a call to an IP address is for. */
    bool is_limited;
    /* The endpoint is in another site or cluster (site.h). `addr` means nothing here, and one of
     * our own pods may have the same address. */
    bool is_far;
    bool is_exported; /* only if `local`: nodes of other sites may call it */
    /* A hash that identifies the endpoint. It is the same on all nodes, and equals
     * tracker_evidence.id. */
    uint64_t hash;
    uint64_t healthy_since_ms;
    /* When this node learned that the endpoint is silent (see model_set_silent()); 0: it is not. */
    uint64_t found_silent_ms;
    struct serving serving; /* its models and slots; all zero for a server outside the mesh */
    /* The compiled authorization policy (authz.h), for an instance on this node or a server outside
     * the mesh. NULL: none. */
    const struct authz_ruleset *ruleset;
    const struct origin *origin; /* set for a server outside the mesh; NULL: a node hosts it */
    /* How operators have drained or weighted the endpoint, shown to users; NULL if they have
     * not. */
    const struct endpoint_maintenance *maintenance;
    /* The next members describe how to reach an endpoint on another node. Two nodes may publish the
     * same `addr`, so the key that identifies the endpoint's tracker (trackers.h) must include
     * `owner`. */
    struct gs_id owner;      /* the node that runs it */
    struct gs_addr mesh;     /* where that node accepts mesh connections; family 0: unknown */
    struct gs_slice service; /* "NS/NAME:PORT", sent to that node in the header gossamer-service */
    struct gs_slice node, zone;
    const char *site;
    const struct label {
        struct gs_slice name, value;
    } * labels;
    uint32_t label_count;
    /* The labels under which requests to this endpoint are counted. NULL if there are none. */
    const struct stat_callee *callee;
};

/* The value of the label with this name, or NULL. */
const struct gs_slice *label_find(const struct label *labels, uint32_t count, struct gs_slice name);
bool label_is_among(const struct label *labels, uint32_t count, struct label wanted);
/* The value of the label `version`, or of one that Istio reads instead. Empty: none. */
struct gs_slice label_version(const struct label *labels, uint32_t count);
/* The *revision* of an endpoint identifies the build that it runs, as far as a node can tell. Pods
 * of one template share it, and it then has the bit REVISION_OF_TEMPLATE. Any other instance has
 * its own, which changes with its node, its address and its labels. */
uint64_t endpoint_revision(const struct endpoint *e);
#define REVISION_OF_TEMPLATE UINT64_C(1)

/* The address of a holder in its record, and in the streams to it. Nothing connects to it, and
 * users see HOLDER_TEXT instead. */
#define HOLDER_ADDRESS ((struct gs_addr){ .family = 4, .ip = { 0, 0, 0, 1 }, .port = 1 })
#define HOLDER_TEXT "(holder)"

/* The text that users see for an endpoint: its address, or the name of a target or of another
 * server outside the mesh. The result points to `out` or into the snapshot. */
static inline const char *
endpoint_address(const struct endpoint *e, char out[GS_ADDR_TEXT])
{
    if (serving_is_holder(&e->serving))
        return HOLDER_TEXT;
    if (e->origin && e->origin->name.len > 0)
        return e->origin->name.ptr;
    return e->origin ? e->origin->text.ptr : gs_addr_text(&e->addr, out);
}

/* When to eject a failing endpoint (outlierDetection of a DestinationRule). */
struct outlier_policy {
    uint32_t errors_5xx, errors_gateway,
        errors_local; /* errors in a row that eject an endpoint; 0: that kind never does */
    bool split;       /* count connection failures, resets and timeouts only in errors_local */
    /* For each interval of this length without failures, one earlier ejection stops counting. */
    uint64_t interval_ms;
    uint64_t base_ms; /* ejection time, multiplied by the number of consecutive ejections */
    /* At most this percentage of a subset is ejected at once. One endpoint may be ejected even if
     * that is more, but never the last usable one. */
    uint32_t max_percent;
    /* If a smaller percentage of the endpoints is healthy, ejections are ignored. 0: off. */
    uint32_t min_health_percent;
    bool has_statuses;     /* only the `statuses` below count as errors, instead of all 5xx */
    uint64_t statuses[10]; /* one bit per HTTP status */
};
extern const struct outlier_policy outlier_policy_default; /* if none is configured */

/* The connectionPool of a DestinationRule. For a limit, 0 means none. The first four limits apply
 * to all workers together. */
struct connection_policy {
    uint32_t max_connections, max_pending, max_requests, max_retries;
    uint32_t requests_per_connection;
    uint32_t streams_max; /* concurrent streams on one HTTP/2 connection */
    bool upgrade_h2;      /* HTTP/1 requests are sent as HTTP/2 */
    bool client_protocol; /* requests keep their version; this wins over upgrade_h2 */
    uint64_t connect_ms;  /* The timeout for connecting; 0: the one in the node's configuration. */
    uint64_t idle_ms;     /* How long an idle connection stays in the pool; 0: the default. */
    uint64_t tcp_idle_ms; /* a TCP connection without traffic is closed after this time */
    /* A connection that is older than this gets no more requests. If it carries plain TCP, it is
     * closed. */
    uint64_t lifetime_ms;
    bool keeps_alive;
    struct keep_alive keep_alive;
    /* The rule has a retryBudget. Then budget_share of the requests may be retries, and max_retries
     * is only the number of retries that is always allowed. */
    bool has_budget;
    uint32_t budget_share; /* in millionths: see SHARE_ALL */
};

enum balance_kind {
    /* The default. It prefers endpoints with low latency and few requests in flight
     * (proxy/balance/pick.c). */
    BALANCE_LATENCY,
    BALANCE_LEAST_REQUEST,
    BALANCE_ROUND_ROBIN,
    BALANCE_RANDOM,
    BALANCE_RING_HASH,
    BALANCE_MAGLEV,
};

struct hash_policy { /* where consistent hashing finds the key of a request */
    enum { HASH_NONE, HASH_FIELD, HASH_COOKIE, HASH_SOURCE } source;
    struct gs_slice name; /* the cookie's name, or a name as in struct field_match */
    /* The attributes for a cookie that the proxy sets if the request lacks it, such as "; Path=/".
     * NULL: the proxy sets no cookie. */
    const char *cookie_attributes;
};

/* Slow start. The weight of a new endpoint is multiplied by max(minimum, (age / duration) ^ (1 /
 * aggression)). */
struct warmup_policy {
    uint64_t duration_ms; /* 0: no slow start */
    double minimum, aggression;
};

struct endpoint_group { /* the endpoints of a subset with one priority or locality */
    const struct endpoint *const *endpoints;
    uint32_t count;
    uint32_t members; /* `count`, plus the group's unhealthy endpoints */
    uint32_t weight;  /* the group's share, if balance_policy.distributes */
    /* Cumulative weights of `endpoints`; NULL: all weights are equal. */
    const uint32_t *cumulative_weight;
    _Atomic uint64_t *turn; /* the position of round robin; shared by all workers */
    const uint16_t *table;  /* for consistent hashing: indexes into `endpoints` */
    /* For a hash ring, the position of each entry of `table`, sorted. NULL for Maglev. */
    const uint32_t *ring;
    uint32_t table_size;
};

struct balance_policy { /* loadBalancer of a DestinationRule */
    enum balance_kind kind;
    struct hash_policy hash;
    struct warmup_policy warmup;
    const struct endpoint_group *groups; /* the preferred one first */
    uint32_t group_count;
    /* All groups of the first priority together, without a table. Their endpoints are compared with
     * each other (proxy/balance/peers.h), and share the calls if the near ones have no
     * room. */
    struct endpoint_group peers;
    bool distributes; /* requests are spread over the groups by weight, not sent to the first */
};

#define SUBSET_ALL 0 /* subsets[0] has all endpoints and an empty name */

struct subset {
    struct gs_slice name;
    /* The endpoints that requests may go to. They are those of the most usable tier (enum
     * endpoint_tier) that has any endpoints, so normally the healthy ones. */
    const struct endpoint *const *endpoints;
    uint32_t count;
    /* Cumulative weights of `endpoints`; NULL: all weights are equal. */
    const uint32_t *cumulative_weight;
    /* The service has Kubernetes' sessionAffinity, so a client stays with its endpoint even when
     * endpoints are added. */
    bool is_sticky;
    bool panic; /* no endpoint is healthy, so `endpoints` has those that are unhealthy but alive */
    const struct endpoint *const *others; /* endpoints that get no requests; shown to users */
    uint32_t other_count;
    const struct outlier_policy *outliers;       /* NULL: outlier_policy_default */
    const struct connection_policy *connections; /* NULL: no limits */
    /* NULL: endpoints are chosen by latency, and no group of them is preferred. */
    const struct balance_policy *balance;
    /* The TLS settings of a DestinationRule. NULL: no TLS, unless the endpoint's origin has its own
     * settings. */
    const struct tls_policy *tls;
    /* The retry policy that fails over between the servers of an `external` service. It applies if
     * the routing rule has no retries of its own. May be NULL. */
    const struct retry_policy *failover;
    /* The ids under which the subset's outbound and inbound requests are counted (stats.h). */
    uint32_t stat_out, stat_in;
    /* A DestinationRule with a workloadSelector defines this subset differently for some callers.
     * Each such definition is a variant, and the variants form a list in order of precedence. In a
     * variant, `callers` matches the callers that the variant is for, and `selector` is an id of
     * the variant that stays the same from one snapshot to the next. */
    const struct subset *variant; /* the next one; NULL: none */
    const struct route_match *callers;
    uint64_t selector; /* 0: this is no variant */
};

/* The version under which a request is counted: the name of the subset that the rule has chosen, or
 * else the endpoint's label `version`. May be empty. */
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
    const struct gs_regex *regex; /* set only with MATCH_REGEX */
};

struct field_match {
    /* A header in lower case, a pseudo-header such as ":method", or "?PARAMETER". ":grpc-service"
     * and ":grpc-method" are the two segments of the path. */
    struct gs_slice name;
    struct text_match value;
    /* Inverts the condition: the request matches if it has no value of this field that matches
     * `value`. */
    bool without;
};

struct route_subnet {
    struct gs_addr addr;
    uint8_t bits;
};

struct route_match {
    struct gs_slice name; /* may be empty */
    /* If this is not empty, the match is written for gateways or for another port, and the text
     * states which: "gateways" or "port 81". Such a match never applies here, and `gossamer
     * explain` shows the text. */
    struct gs_slice other;
    struct text_match uri; /* path without the query */
    const struct field_match *fields;
    uint32_t field_count;
    struct gs_slice source_ns;         /* the caller must be in this namespace; empty: any */
    const struct label *source_labels; /* the caller must have all of these labels */
    uint32_t source_label_count;
    /* These two lists exist only in tcp and tls rules. One item of each list must match, and an
     * empty list matches anything. */
    const struct gs_slice *sni_hosts;   /* a name, "*.example.com" or "*" */
    const struct route_subnet *subnets; /* for the address that the client wants to reach */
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
    /* The literal text, or the name of a header in lower case. "a?b" stands for the header a, or b
     * if a is missing. */
    struct gs_slice text;
};

struct header_value {
    struct gs_slice name, value; /* name in lower case */
    /* The pieces from which the value is built for each request. They replace `value` if that has a
     * percent sign. */
    const struct value_part *parts;
    uint32_t part_count;
    bool is_secret; /* it may be a provider's key, so copies of the value are wiped */
};

struct header_edits { /* changes to the headers of a request or a response, made in this order */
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
    /* The proxy also responds to preflight requests from origins that are not allowed, instead of
     * forwarding them. */
    bool answers_all;
    /* The values for the Access-Control-* headers of the response; each may be empty. */
    struct gs_slice methods, headers, exposed, max_age;
};

#define SHARE_ALL 1000000 /* shares of the requests are in millionths */

struct route_mirror { /* gets copies of requests; its responses are discarded */
    /* The id of the service and the index of its subset, as in struct route_backend. */
    uint32_t service, subset;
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
    /* The changes to the headers of the request and of the response, indexed by enum edited. An
     * entry is NULL if there are no changes. */
    const struct header_edits *edits[EDITS];
    enum path_change path_change; /* how the path of the request or redirect changes */
    struct gs_slice path;
    const struct gs_replace *replace;
    struct gs_slice authority; /* replaces the Host of the request */
    const struct cors_policy *cors;
    const struct route_mirror *mirrors;
    uint32_t mirror_count;
    /* If `status` is set, the proxy responds itself instead of forwarding the request. */
    unsigned status;
    struct gs_slice body;
    /* The response is a redirect to the following scheme, authority and port. An empty part is
     * taken from the request. */
    bool redirects;
    struct gs_slice to_scheme, to_authority;
    uint16_t to_port; /* 0: that of to_authority, or of the request */
    /* Redirect to the port of the virtual host, instead of to_port. */
    bool to_service_port;
    /* Faults, injected to test clients. */
    uint32_t delay_share, abort_share;
    uint64_t delay_ms;
    unsigned abort_status;
    struct gs_slice abort_grpc; /* the grpc-status of an aborted request's response */
};

struct route_backend {
    uint32_t service; /* the service's id in the snapshot; UINT32_MAX: unknown host */
    /* The index of the subset in that service. UINT32_MAX: the subset is not defined, so the
     * backend has no endpoints. */
    uint32_t subset;
    uint32_t weight;
    struct gs_slice host, subset_name; /* shown to users */
    /* The changes to the headers of this backend's requests and responses, indexed by enum edited.
     * An entry is NULL if there are no changes. */
    const struct header_edits *edits[EDITS];
};

/* The failures that can be retried, besides HTTP and gRPC statuses. */
enum retry_failure {
    RETRY_ON_CONNECT = 1,        /* no connection was possible */
    RETRY_ON_REFUSED = 2,        /* the request was certainly not processed */
    RETRY_ON_RESET = 4,          /* the connection ended, or the attempt timed out */
    RETRY_ON_RATELIMITED = 8,    /* a response with the header x-envoy-ratelimited */
    RETRY_ON_429_ELSEWHERE = 16, /* a 429, if the request can move to another usable endpoint */
};

struct retry_on {          /* what is retried */
    uint32_t failures;     /* bits of enum retry_failure */
    uint32_t grpc;         /* one bit per gRPC status */
    uint64_t statuses[10]; /* one bit per HTTP status */
};

struct retry_policy {        /* `retries` of a rule */
    uint32_t count;          /* how many retries may follow the first attempt */
    struct gs_slice on_text; /* retryOn, shown to users */
    struct retry_on on;
    uint64_t attempt_ms; /* limit of one attempt, until the response headers; 0: none */
    /* The pause before a retry is random. Its range is 0 to backoff_ms before the first retry, and
     * wider before later ones. */
    uint64_t backoff_ms;
    /* backoff_ms is added to each random pause before a retry, so no pause is shorter than
     * backoff_ms. */
    bool waits_backoff;
    /* A retry may go to an endpoint that was tried already; untried ones are not preferred. */
    bool same_endpoints;
    bool other_groups; /* prefer localities that were not tried */
};

enum rollout_role { ROLLOUT_STABLE, ROLLOUT_CANARY, ROLLOUT_ROLES };

struct route_rollout {                   /* a Rollout has set the weights of a rule */
    uint32_t backends[ROLLOUT_ROLES];    /* indexes into the rule's backends */
    uint32_t own_weights[ROLLOUT_ROLES]; /* the weights that the route has without the rollout */
    /* The ids under which the requests of each version are counted in this step of the rollout.
     * UINT32_MAX: the requests are not counted for judging the rollout. */
    uint32_t stats[ROLLOUT_ROLES];
    /* After a few failures in a row, this node sends the canary fewer requests than its weight asks
     * for. While that brake is on, requests are counted in these cells instead of `stats`
     * (proxy/exchange/canary.h). */
    uint32_t braked[ROLLOUT_ROLES];
    bool has_fallback; /* while a version has no usable endpoint, the other gets its requests */
    bool is_pending;   /* the run has not started, so the weights are the route's own */
    /* No run has approved the canary, and none is judging it yet. So it must not get the requests
     * of the stable version, even if `has_fallback` is set. */
    bool is_unproven;
    /* The rollout was rolled back, so even the sessions that were tied to the canary go to the
     * stable version. */
    bool is_rolled_back;
    /* The rollout's limit for latency. A slower response is counted in the counter STAT_MARK_SLOW.
     * 0: no limit. */
    uint64_t slow_ms;
    /* Identifies the current step: a hash of the id of this run of the rollout, and the step's
     * number. */
    uint64_t step_id;
};

struct route_rule {
    struct gs_slice name;
    /* Where the rule comes from: "ai/tools rules[1]" for an HTTPRoute, or "tcp[0]". May be
     * empty. */
    struct gs_slice origin;
    const struct route_match *matches; /* one must match; none: matches every request */
    uint32_t match_count;
    const struct route_backend *backends;
    uint32_t backend_count;
    uint64_t weight_total;
    /* The time limit from the request head to the end of the response, over all attempts; 0:
     * none. */
    uint64_t timeout_ms;
    const struct retry_policy *retries;  /* NULL: the default (proxy/balance/retry.h) */
    const struct route_actions *actions; /* NULL: none */
    const struct route_rollout *rollout; /* NULL: none */
};

struct route_table {        /* the rules of one policy object */
    struct gs_slice policy; /* "VirtualService ai/tools 3.187f.a1", shown by explain */
    const struct route_rule
        *rules; /* the first match applies; a request that matches none gets 404 */
    uint32_t rule_count;
    /* Only callers in these namespaces use the table. If the list is empty, all callers do. */
    const struct gs_slice *namespaces;
    uint32_t namespace_count;
    /* The rules come from HTTPRoutes, so a request without a valid backend gets 500 instead of
     * 503. */
    bool gateway_api;
    /* The rules come from GRPCRoutes, so a request without a valid backend gets 503, which gRPC
     * reads as UNAVAILABLE. */
    bool grpc;
    /* The table has tls and tcp rules. A connection that matches none of them goes to the service
     * itself. */
    bool for_connections;
};

/* Budgets reset in UTC, and weeks begin on Monday. Other nodes get these numbers. */
enum budget_reset { BUDGET_HOURLY, BUDGET_DAILY, BUDGET_MONTHLY, BUDGET_WEEKLY };

/* The kinds of calls to a model's provider whose tokens a node cannot count. For example, a batch
 * is billed hours after its response. See proxy/agents/budgets/billing.h. */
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

/* One limit of a RateLimit object. It is either a rate, which all workers of one node share, or a
 * budget, which the whole mesh shares. */
struct rate_limit {
    struct gs_slice text; /* "RateLimit ai/tools search: 10 requests in 1s", shown to users */
    uint64_t id;          /* the same in all snapshots */
    uint64_t interval_ns; /* for a rate: one more request is allowed after each such interval */
    uint32_t burst;
    /* A hash of the namespace, if a tenant has written the limit; else 0. The tables of buckets and
     * accounts are shared by all limits, and this keeps one tenant from filling them. */
    uint64_t owner;
    /* The limit applies to requests that meet all of these conditions. An empty one matches any
     * request. */
    struct gs_slice route, caller;
    struct gs_slice tenant; /* the namespace to which it is confined; `matches` demand it too */
    const struct route_match *matches;
    uint32_t match_count;
    bool per_caller;
    bool per_run; /* per_header is then a name that no header has, and its value is the run */
    /* Bits of enum body_reading, if the limit names a tool or a model, so that the request's body
     * must be read. */
    uint8_t reads_body;
    struct gs_slice per_header; /* each value of this header gets its own allowance; may be empty */
    /* If per_header is `baggage` (a list of key=value members), this is the key of the member whose
     * value selects the allowance. */
    struct gs_slice per_member;
    /* The rest is for budgets (spending.h), which have no interval and no burst. */
    uint64_t allowance;           /* what may be used in each window; 0: this limit is a rate */
    struct gs_slice object, name; /* the RateLimit object ("ai/llm"), and the limit's name in it */
    enum budget_reset reset;
    bool counts_tokens;
    bool is_money; /* The budget counts the price of the tokens, in millionths of the currency. */
    /* A bit for each kind of call whose tokens cannot be counted (enum uncounted). If the bit is
     * set, the budget admits those calls anyway. */
    uint8_t allowed;
};

/* A host and port for which there are rules or rate limits. */
struct virtual_host {
    uint32_t id;
    struct gs_slice name; /* "web.default", or "api.example.com" for a host that is no service */
    uint16_t port;
    uint32_t service; /* id; UINT32_MAX: no service has the host */
    /* The id under which requests are counted (stats.h) while no destination service has been
     * chosen for them. */
    uint32_t stat_out;
    const struct route_table *tables; /* the first one that the caller may use applies */
    uint32_t table_count;
    /* Like `tables`, but with the tls and tcp rules, for connections that do not carry HTTP. */
    const struct route_table *connection_tables;
    uint32_t connection_table_count;
    const struct rate_limit *limits;
    uint32_t limit_count;
    uint8_t reads_body; /* the reads_body bits of all its limits together */
    /* The rollout of one of the host's rules, or NULL if no rule has one. It does not matter which
     * rule, because the rollouts of all these rules count their requests in the same counters. */
    const struct route_rollout *rollout;
};

enum service_kind {
    SERVICE_MESH,    /* nodes host it, or a ServiceEntry with MESH_INTERNAL describes it */
    SERVICE_ENTRY,   /* any other ServiceEntry */
    SERVICE_TARGETS, /* the node's configuration lists its servers under `external` */
    SERVICE_HELD,    /* other nodes list them and share the service; those are its *holders* */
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
    /* The service's protocol. If its nodes declare different ones, this is the one that most of
     * them declare. */
    enum workload_protocol protocol;
    bool has_rulesets; /* at least one endpoint has an authorization policy */
    /* Only limited nodes offer this port, and the memory that their invites may use for policy
     * (INVITE_POLICY_MB) is used up. So the service gets neither policy nor endpoints here
     * (mesh/model/compile/port_quota.c). */
    bool is_over_quota;
    /* An endpoint on this node has EXCLUDE_ALL (as with `when_unhealthy: close`), so the requests
     * in flight to it must be ended. */
    bool closes;
    bool has_models;  /* at least one instance lists its models */
    bool has_serving; /* at least one instance lists its models, or has slots */
    bool has_entry;   /* a ServiceEntry describes it */
    bool is_shared;   /* this node is a holder of it */
    /* We have only guessed from the name of a Kubernetes port that the service speaks HTTP, so a
     * client might send TLS instead. */
    bool may_be_tls;
    uint32_t subnet_count;
    const struct route_subnet *subnets; /* the `addresses` of the service's ServiceEntry */
    /* The headers that a RequestAuthentication fills from the claims of a token, at any endpoint of
     * the service. */
    const struct gs_slice *claim_headers;
    uint32_t claim_header_count;
};

/* Is the service listed under `external`, on this node or on its holders? */
static inline bool
service_is_external(const struct service *s)
{
    return s->kind == SERVICE_TARGETS || s->kind == SERVICE_HELD;
}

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

struct snapshot_settings { /* settings from the node's configuration; a timeout of 0 means none */
    uint64_t connect_ms, head_ms, body_idle_ms, response_ms, idle_ms, drain_ms;
    /* How long the body of a response, or of a gRPC request, may be idle. These have no limit by
     * default. So the value equals body_idle_ms if the operator has set timeouts.body_idle, and is
     * 0 otherwise. */
    uint64_t stream_idle_ms;
    enum access_format access_format;
    /* The percentage of requests that are logged, besides the failed ones. */
    uint32_t access_percent;
    /* The size at which the access log is rotated (0: never), and the number of older files that
     * are kept. */
    uint32_t access_max_mb, access_keep;
    /* The limit for the memory that traffic holds in all workers (proxy/state/overload.h); 0:
     * MEMORY_LIMIT_MB. */
    uint32_t buffer_mb;
    /* This node's address. Authorization policies see it as the source address of the node's
     * applications. */
    struct gs_addr address;
    bool traces; /* spans are recorded */
    /* The share of requests that are traced, in millionths, among those that arrive without a
     * sampling decision. */
    uint32_t trace_share;
    bool llm_ignored;    /* the responses of models are not read for metrics */
    bool egress_denied;  /* applications cannot leave the mesh through this node */
    bool is_unprotected; /* proxy.overload_protection is off */
};

/* The names of services that no longer exist. The control thread writes them, and any thread may
 * read them. */
struct former_names {
    /* A ring of names_hash() values. The first 0 marks the end of the used part. */
    _Atomic uint64_t hashes[FORMER_NAMES_MAX];
    size_t next;
};
void former_names_put(struct former_names *f, uint64_t hash); /* may replace the oldest one */

/* Local instances and outside servers that their service no longer lists. Connections to them may
 * stay open for days, and must still follow changes of the authorization policy. So each is kept
 * here as an endpoint with its current policy. Only the members that authorization reads are set in
 * these endpoints. The instances that a provider hides are here too; see hidden.h. */
struct unlisted {
    /* How many snapshots that are still in use point to this struct. Control thread. */
    uint32_t roots;
    uint32_t count;
    const struct unlisted_endpoint {
        struct endpoint endpoint;
        uint32_t service_id; /* the id of the service that listed it */
    } * items;
    uint64_t policy_hash;
    struct gs_arena arena;
};

struct snapshot_pin {
    /* How many requests of one worker still use this snapshot, and so keep it from being freed.
     * Only that worker writes the count. */
    _Atomic uint64_t count;
} __attribute__((aligned(64)));

struct snapshot {
    uint64_t seq;
    const struct names *names;
    const struct service *const *services; /* by id; NULL: unused */
    uint32_t service_count;
    const struct virtual_host *const *vhosts; /* by id; NULL: unused */
    uint32_t vhost_count;
    struct trackers *trackers;
    /* The names of services that no longer exist. All snapshots point to the same struct. */
    struct former_names *former;
    const struct workload_table *workloads; /* NULL before snapshot_set_workloads() */
    /* The virtual addresses by which captured connections reach services; NULL if capture was never
     * used. */
    const struct address_table *addresses;
    const struct cluster_table *cluster; /* NULL: this node is not part of Kubernetes */
    struct snapshot_settings settings;
    /* The node leaves out a ServiceEntry, because that entry has crashed the node before
     * (base/quarantine.h). Any unknown host might be one that the missing entry protects, so
     * settings.egress_denied is set too. */
    bool lacks_entry;
    uint32_t workers;
    /* Endpoints that their service no longer lists, but that may still have connections. NULL if no
     * such list was made yet. */
    struct unlisted *unlisted;
    struct jwt_sources *keys;   /* the keys of token issuers; NULL: none was needed yet */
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
/* Looks up the service and the rules for a request. `host` has no port, and `ns` is the caller's
 * namespace. */
struct host_target snapshot_find(const struct snapshot *s, struct gs_slice host, uint16_t port,
                                 struct gs_slice ns);
/* Finds a service that has this host on some port, or returns NULL. It may miss a wildcard. */
const struct service *snapshot_find_on_any_port(const struct snapshot *s, struct gs_slice host,
                                                struct gs_slice ns);
/* Returns the service of the mesh that the target e names, as http://model does, or NULL. */
const struct service *snapshot_find_target(const struct snapshot *s, const struct endpoint *e);
/* Looks up the service with the namespace, name and port of `of`, which may be from an older
 * snapshot, and its rules for the callers of `ns`. A host name cannot do that job: the domain of a
 * ServiceEntry has no form with a namespace, and exportTo may hide it even from its own. */
struct host_target snapshot_find_service(const struct snapshot *s, const struct service *of,
                                         struct gs_slice ns);
/* The tls and tcp rules for callers of a namespace; NULL: none. v may be NULL. */
const struct route_table *snapshot_connection_routes(const struct virtual_host *v,
                                                     struct gs_slice ns);
/* `netns` is the network namespace of a pod on this node. Does a policy restrict who may call that
 * pod? */
bool snapshot_pod_has_ruleset(const struct snapshot *s, uint64_t netns);
/* Returns true if `host` is the name of a service of the mesh, on any port, or was the name of one
 * that no longer exists. */
bool snapshot_has_served(const struct snapshot *s, struct gs_slice host, struct gs_slice ns);
/* Why settings.egress_denied is set, as a text for users. */
const char *snapshot_why_no_egress(const struct snapshot *s);
static inline const struct service *
snapshot_service(const struct snapshot *s, uint32_t id)
{
    return id < s->service_count ? s->services[id] : NULL;
}
/* Loops over the services of a snapshot, and skips the ids that are not in use. */
#define SNAPSHOT_EACH_SERVICE(s, root)                                                             \
    GS_EACH_AT(const struct service, s, (root)->services[s##_at], (root)->service_count) if (s)
/* Loops over each endpoint `e` of each service `s`. A `break` goes on with the next service. */
#define SNAPSHOT_EACH_ENDPOINT(s, e, root)                                                         \
    SNAPSHOT_EACH_SERVICE(s, root)                                                                 \
        GS_EACH(const struct endpoint, e, s->endpoints, s->endpoint_count)
/* Index of a subset by name; UINT32_MAX if it does not exist. */
uint32_t service_subset(const struct service *s, struct gs_slice name);
/* Returns the variant of the subset that has this selector, or the subset itself if there is
 * none. */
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
    /* Must be first, because workers get only a pointer to this member. */
    struct service service;
    struct gs_arena arena;
    uint32_t roots; /* how many snapshots that are still in use contain this blob */
    struct trackers *trackers;
    struct stat_names *stat_names;
};

/* Creates an empty service under construction. `names` assigns the ids of the request counters, and
 * is NULL if the service has no counters. */
struct service_blob *service_blob_new(struct trackers *trackers, struct stat_names *names);
/* Call once when the blob is complete. Takes references to the trackers of its endpoints and the
 * counter cells of its subsets. */
void service_blob_seal(struct service_blob *b);
void service_blob_free(struct service_blob *b); /* Only for a blob that no snapshot contains. */

/* A virtual host under construction. It is used like a struct service_blob. */
struct vhost_blob {
    /* Must be first, because workers get only a pointer to this member. */
    struct virtual_host vhost;
    struct gs_arena arena;
    struct shared_use *shared;
    uint32_t roots;
    struct stat_names *stat_names;
};
struct vhost_blob *vhost_blob_new(struct stat_names *names);
void vhost_blob_seal(struct vhost_blob *b);

/* The table of host names is split into shards, so that a change rebuilds only a part of it. Hosts
 * with the same first label are in the same shard, which keeps all names of a service together.
 * Wildcards and addresses are in NAMES_SHARD_OTHER. */
#define NAMES_SHARDS 256
#define NAMES_SHARD_OTHER 0
struct names_shards {
    bool has[NAMES_SHARDS];
};
uint8_t names_shard(struct gs_slice host); /* ignores case */

struct names *names_new(void);
/* Returns a new table in which the shards marked in `empty` are empty, and all other shards are
 * shared with `from`. Names may be added only to the empty shards. Control thread. */
struct names *names_renew(const struct names *from, const struct names_shards *empty);
/* Adds a host and port, with the ids of the service and the virtual host that they lead to (NO_ID:
 * none). "*.b.c" stands for all longer names, and "HOST/NS" is only for callers in that namespace.
 * Returns GS_E_EXISTS if the host and port already lead to other ids. */
gs_err names_put(struct names *n, struct gs_slice host, uint16_t port, uint32_t service,
                 uint32_t vhost);
/* Adds a service for snapshot_find_service(). vhost: the id of its virtual host, or NO_ID. */
void names_put_service(struct names *n, const struct service *of, uint32_t vhost);
/* Records `host` as the name of a service of the mesh, whatever the port, for
 * snapshot_has_served(). */
void names_add_served(struct names *n, struct gs_slice host);
/* Adds to `former` the hosts that are services in the table `before`, but not in `n`. */
void names_retire(const struct names *before, const struct names *n, struct former_names *former);
/* Ignores case. The hash is never 0, and is the same in all versions of gossamer. */
uint64_t names_hash(struct gs_slice host);
/* Sets the namespace to which the table's names without a dot belong. For a caller in another
 * namespace, such a name is first looked up in the caller's own. This call is not needed if all
 * hosts are in one namespace. */
void names_set_namespace(struct names *n, struct gs_slice ns);
void names_free(struct names *n); /* only for a table that was never published */

/* The hub connects the control thread and the workers. It has the current snapshot (also called a
 * root), the older snapshots that are still in use, and a note of which snapshot each worker
 * uses. */
struct snapshot_hub;
struct snapshot_hub *snapshot_hub_new(struct trackers *trackers, uint32_t workers);
void snapshot_hub_free(struct snapshot_hub *h); /* call after all workers have stopped */

struct shared_table {         /* rules that several virtual hosts may use */
    struct route_table table; /* has no rules if the table is new; the caller then builds it */
    struct gs_arena arena;
    struct gs_slice key;
    struct snapshot_hub *hub;
    uint32_t blobs;
};
/* Finds or adds the shared table with this key, which is copied. The table is freed with the last
 * blob that uses it. */
struct shared_table *vhost_blob_share(struct vhost_blob *b, struct snapshot_hub *h,
                                      struct gs_slice key);
/* Sets the function that is called after each publish to wake worker `w`. */
void snapshot_hub_on_publish(struct snapshot_hub *h, void (*wake)(void *arg, uint32_t w),
                             void *arg);
/* Sets the function that a worker calls, on its own thread, after it has adopted a newer root. The
 * worker also calls the function at the end of a request that snapshot_drain_active() has
 * counted. */
void snapshot_hub_on_adopt(struct snapshot_hub *h, void (*adopted)(void *arg), void *arg);
/* The contents of a new snapshot. The two arrays of blobs (compiled services and virtual hosts) are
 * indexed by id, and have NULL for an unused id. */
struct snapshot_parts {
    struct service_blob *const *services;
    uint32_t service_count;
    struct vhost_blob *const *vhosts;
    uint32_t vhost_count;
    struct names *names;       /* NULL: keep the current table */
    struct unlisted *unlisted; /* NULL: keep the current list */
    bool lacks_entry;
    struct price_table *prices; /* NULL: keep the current table */
};
/* Publishes a new snapshot (a root), and returns its sequence number. snapshot_reap() later frees
 * the compiled services and virtual hosts (blobs) that no snapshot in use contains any more. */
uint64_t snapshot_publish(struct snapshot_hub *h, const struct snapshot_parts *parts);
/* Publishes a copy of the current snapshot (the root) with these settings. Later snapshots keep the
 * settings. */
uint64_t snapshot_configure(struct snapshot_hub *h, const struct snapshot_settings *t);
/* Publishes a copy of the current root with a new workload table, and gives ids to the table's
 * callers. Takes its own reference to the table, as the next three functions do. */
uint64_t snapshot_set_workloads(struct snapshot_hub *h, struct workload_table *t);
/* Publishes a copy of the current root with new virtual addresses. */
uint64_t snapshot_set_addresses(struct snapshot_hub *h, struct address_table *t);
/* Publishes a copy of the current root with new addresses of the Kubernetes cluster. */
uint64_t snapshot_set_cluster(struct snapshot_hub *h, struct cluster_table *t);
/* Publishes a copy of the current root with new keys of token issuers. */
uint64_t snapshot_set_keys(struct snapshot_hub *h, struct jwt_sources *t);
void snapshot_reap(struct snapshot_hub *h); /* free roots and blobs that are no longer used */
const struct snapshot *snapshot_current(const struct snapshot_hub *h);
/* The seq of the oldest root that any worker still has as its current one. */
uint64_t snapshot_adopted_by_all(const struct snapshot_hub *h);
size_t snapshot_live_roots(const struct snapshot_hub *h);
/* Counts the requests in flight from this node (`self`) to the draining instances of the node
 * `owner`. If there are any, the callback of snapshot_hub_on_adopt() is called when one has
 * ended. */
size_t snapshot_drain_active(const struct snapshot_hub *h, const struct gs_id *self,
                             const struct gs_id *owner);

/* ---- for workers ---- */

/* Calls the callback that was set with snapshot_hub_on_adopt(). */
void snapshot_hub_wake(void *hub);
void snapshot_report_ended(struct snapshot_hub *h, struct tracker *s);
/* Call this when a request to the tracker's endpoint has ended. snapshot_drain_active() may be
 * setting `watched` at the same time. Both functions use sequentially consistent operations, so the
 * end cannot be missed: either this function sees the flag, or snapshot_drain_active() sees the
 * lower count of requests. */
static inline void
snapshot_request_ended(struct snapshot_hub *h, struct tracker *s)
{
    atomic_fetch_sub(&s->active, 1);
    if (__builtin_expect(atomic_load(&s->watched), 0))
        snapshot_report_ended(h, s);
}

/* A worker calls this between two turns of its loop. Returns the root to use from now on. */
struct snapshot *snapshot_adopt(struct snapshot_hub *h, uint32_t worker);
/* Call this when a worker has stopped. It then counts as having adopted all later snapshots. */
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
