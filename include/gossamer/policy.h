/* policy.h - the policy objects that operators write, such as a VirtualService, as C structs. The
 * functions convert them between manifests, structs and the values of gossip records. All of them
 * are pure, and everything that a struct points to is in the arena that it was made in.
 * mesh/model/records/fields.def maps each member to its field in a manifest.
 *
 *     bytes ─tree_parse_yaml─▶ documents ─manifest_read─▶ objects ─policy_encode─▶ record value
 *                                                            ▲                        │
 *                                     policy_export ◀────────┴──────policy_decode◀────┘
 *  */
#pragma once

#include <gossamer/base/json_out.h>
#include <gossamer/policy_rollout.h>
#include <gossamer/policy_security.h>
#include <gossamer/policy_values.h>
#include <gossamer/base/map.h>
#include <gossamer/base/problem.h>
#include <gossamer/base/tree.h>
#include <gossamer/base/version.h>

enum policy_kind {
    POLICY_NONE = 0,
#define KIND(id, number, ...) POLICY_##id = number,
#include <gossamer/kinds.def>
};

/* ---- messages ----
 *
 * A message is a struct for one map in a manifest. Each begins with its position in the file,
 * `place`. There, `given` is true whenever the map is present, even if it is empty. */

struct policy_metadata {
    struct policy_place place;
    struct policy_text name, ns; /* as written; struct policy_object has the values in effect */
    POLICY_LIST(struct policy_pair) labels, annotations;
};

struct port_selector {
    struct policy_place place;
    struct policy_port number;
};

/* ---- VirtualService ---- */

struct vs_text_match { /* at most one member is given; with none, any value matches */
    struct policy_place place;
    struct policy_text exact, prefix, regex; /* regex: RE2 syntax */
};

struct vs_named_match {
    struct gs_slice name; /* as written */
    struct policy_place name_place;
    struct vs_text_match value;
};

struct vs_match { /* all conditions must match */
    struct policy_place place;
    struct policy_text name;
    struct vs_text_match uri, scheme, method, authority;
    struct policy_bool ignore_uri_case; /* applies to an exact or prefix match */
    struct policy_port port;            /* the port of the service */
    /* Conditions on headers. All of `headers` must match, and none of `without`. */
    POLICY_LIST(struct vs_named_match) headers, without;
    POLICY_LIST(struct vs_named_match) query;      /* query parameters, compared without decoding */
    POLICY_LIST(struct policy_text) gateways;      /* empty: the gateways of the VirtualService */
    POLICY_LIST(struct policy_pair) source_labels; /* the caller must have all of these labels */
    struct policy_text source_ns;
    struct policy_text stat_prefix; /* only gives the match a name */
    /* Only in tcp and tls rules. */
    POLICY_LIST(struct policy_text) sni_hosts, subnets; /* one item of each list must match */
    struct policy_text source_subnet;                   /* without effect, as in Istio */
};

struct vs_target {
    struct policy_place place;
    struct policy_text host;   /* as written */
    struct policy_text subset; /* empty: the whole service */
    struct port_selector port;
};

struct vs_edits { /* changes to headers */
    struct policy_place place;
    POLICY_LIST(struct policy_pair) set, add;
    POLICY_LIST(struct policy_text) remove;
};

struct vs_headers {
    struct policy_place place;
    struct vs_edits request, response;
};

struct vs_destination {
    struct policy_place place;
    struct vs_target to;
    struct policy_int weight;
    struct vs_headers headers;
};

struct vs_redirect { /* parts that are not given are those of the request */
    struct policy_place place;
    struct policy_text uri, authority, scheme;
    /* An alternative to `uri`, which replaces only the prefix that has matched. */
    struct policy_text prefix;
    struct policy_port port;
    /* How to choose the port of the redirect: FROM_REQUEST_PORT or FROM_PROTOCOL_DEFAULT. */
    struct policy_text derive_port;
    struct policy_int code;
};

struct vs_body {
    struct policy_place place;
    struct policy_text string, base64;
};

struct vs_response {
    struct policy_place place;
    struct policy_int status;
    struct vs_body body;
};

struct vs_replace {
    struct policy_place place;
    struct policy_text regex, by;
};

struct vs_rewrite {
    struct policy_place place;
    struct policy_text uri, authority;
    struct vs_replace replace; /* a regular expression and its replacement, for the path */
};

struct vs_percent {
    struct policy_place place;
    struct policy_number value; /* 0 to 100 */
};

struct vs_delay {
    struct policy_place place;
    struct policy_int percent; /* the older spelling of `percentage` */
    struct policy_time time;
    struct vs_percent percentage;
};

struct vs_abort {
    struct policy_place place;
    struct policy_int status;
    struct policy_text grpc; /* a gRPC status instead of `status`, such as "UNAVAILABLE" */
    struct vs_percent percentage;
};

struct vs_mirror {
    struct policy_place place;
    struct vs_target to;
    struct vs_percent percentage; /* not given: all requests */
};

struct vs_fault {
    struct policy_place place;
    struct vs_delay delay;
    struct vs_abort abort;
};

struct vs_cors {
    struct policy_place place;
    POLICY_LIST(struct policy_text) old_origins; /* older spelling of `origins`; exact matches */
    POLICY_LIST(struct vs_text_match) origins;
    POLICY_LIST(struct policy_text) methods, headers, exposed;
    struct policy_time max_age;
    struct policy_bool credentials;
    /* What to do with a preflight request from an origin that is not allowed: FORWARD or IGNORE. */
    struct policy_text unmatched;
};

struct vs_retries {
    struct policy_place place;
    struct policy_int count;        /* retries after the first attempt; 0: none */
    struct policy_time attempt;     /* the timeout of one attempt */
    struct policy_text on;          /* conditions and status codes, separated by commas */
    struct policy_bool avoid_tried; /* retry on an endpoint not tried yet; not given: true */
    struct policy_time backoff;
    struct policy_bool other_localities;
};

struct vs_rule {
    struct policy_place place;
    struct policy_text name;
    POLICY_LIST(struct vs_match) matches; /* one must match; none: every request matches */
    POLICY_LIST(struct vs_destination) destinations;
    struct policy_time timeout;
    struct vs_retries retries;
    /* A rule has either destinations, or a redirect, or a direct response. */
    struct vs_redirect redirect;
    struct vs_response response;
    struct vs_rewrite rewrite;
    struct vs_headers headers;
    struct vs_cors cors;
    struct vs_fault fault;
    POLICY_LIST(struct vs_mirror) mirrors;
    struct vs_mirror mirror; /* a single mirror, instead of the list */
    /* Older spellings of mirror.percentage. */
    struct policy_int mirror_percent, mirror_percent_old;
};

/* The rule's mirror at index i, whether it is written as `mirror` or in `mirrors`. NULL after the
 * last one. */
static inline const struct vs_mirror *
vs_mirror_at(const struct vs_rule *r, size_t i)
{
    if (r->mirror.to.place.given)
        return i == 0 ? &r->mirror : NULL;
    return i < r->mirrors.count ? &r->mirrors.items[i] : NULL;
}

struct virtual_service {
    struct policy_place place;
    POLICY_LIST(struct policy_text) hosts;    /* as written */
    POLICY_LIST(struct policy_text) gateways; /* as written; see vs_is_for_mesh() */
    POLICY_LIST(struct vs_rule) rules;        /* for HTTP requests */
    /* Rules for connections. They have only matches and destinations. */
    POLICY_LIST(struct vs_rule) tls, tcp;
    POLICY_LIST(struct policy_text) exported; /* exportTo: namespaces, "." or "*"; empty: "*" */
};

/* The rule at index i, counting through the sections http, tls and tcp in that order. NULL after
 * the last one. */
const struct vs_rule *vs_rule_at(const struct virtual_service *vs, size_t i);
/* For an index of vs_rule_at(), returns the rule's section: "http", "tls" or "tcp". Changes *i to
 * the rule's index within that section. */
const char *vs_rule_section(const struct virtual_service *vs, size_t *i);

/* Returns true if the VirtualService applies to requests between services. Any other VirtualService
 * has no effect: either it is bound only to gateways, which gossamer does not have, or it is a
 * delegate, which another VirtualService is meant to include. */
bool vs_is_for_mesh(const struct virtual_service *vs);

/* ---- HTTPRoute and GRPCRoute (Gateway API) ---- */

struct hr_ref { /* a reference to another object */
    struct policy_place place;
    struct policy_text group, kind, name;
    struct policy_text ns; /* empty: that of the route */
    struct policy_port port;
};

struct hr_parent {
    struct policy_place place;
    struct hr_ref to; /* without a port: all ports */
    struct policy_text section;
};

struct hr_path {
    struct policy_place place;
    struct policy_text type, value; /* not given: PathPrefix, "/" */
};

struct hr_condition {
    struct policy_place place;
    struct policy_text type, name, value; /* type not given: Exact */
};

struct gr_method {
    struct policy_place place;
    /* The default type is Exact. A missing service or method matches any. */
    struct policy_text type, service, method;
};

struct hr_match {
    struct policy_place place;
    struct hr_path path;
    POLICY_LIST(struct hr_condition) headers, query;
    struct policy_text method;
    struct gr_method grpc; /* only in a GRPCRoute, whose matches have just this and `headers` */
};

struct hr_header {
    struct policy_place place;
    struct policy_text name, value;
};

struct hr_edits {
    struct policy_place place;
    POLICY_LIST(struct hr_header) set, add;
    POLICY_LIST(struct policy_text) remove;
};

struct hr_fraction {
    struct policy_place place;
    struct policy_int numerator, denominator; /* the default denominator is 100 */
};

struct hr_mirror {
    struct policy_place place;
    struct hr_ref to;
    struct policy_int percent;
    struct hr_fraction fraction;
};

struct hr_new_path {
    struct policy_place place;
    struct policy_text type, whole, prefix;
};

struct hr_redirect {
    struct policy_place place;
    struct policy_text scheme, hostname;
    struct hr_new_path path;
    struct policy_port port;
    struct policy_int status;
};

struct hr_rewrite {
    struct policy_place place;
    struct policy_text hostname;
    struct hr_new_path path;
};

struct hr_cors {
    struct policy_place place;
    POLICY_LIST(struct policy_text) origins, methods, headers, exposed;
    struct policy_bool credentials;
    struct policy_int max_age_s;
};

struct hr_extension { /* only in routes for gateways */
    struct policy_place place;
    struct policy_text group, kind, name;
};

struct hr_filter { /* has the one member that `type` names */
    struct policy_place place;
    struct policy_text type;
    struct hr_edits request, response;
    struct hr_mirror mirror;
    struct hr_redirect redirect;
    struct hr_rewrite rewrite;
    struct hr_cors cors;
    struct hr_extension extension;
};

struct hr_backend {
    struct policy_place place;
    struct hr_ref to;
    struct policy_int weight; /* not given: 1 */
    POLICY_LIST(struct hr_filter) filters;
};

struct hr_timeouts {
    struct policy_place place;
    struct policy_text request, backend; /* "0s": none */
};

struct hr_retry {
    struct policy_place place;
    POLICY_LIST(struct policy_int) codes;
    struct policy_int count; /* retries after the first attempt */
    struct policy_text backoff;
};

struct hr_rule {
    struct policy_place place;
    struct policy_text name;
    POLICY_LIST(struct hr_match) matches; /* one must match; none: every request matches */
    POLICY_LIST(struct hr_filter) filters;
    POLICY_LIST(struct hr_backend) backends;
    struct hr_timeouts timeouts;
    struct hr_retry retry;
};

struct http_route {
    struct policy_place place;
    POLICY_LIST(struct hr_parent) parents;
    POLICY_LIST(struct policy_text) hostnames; /* only for gateways */
    POLICY_LIST(struct hr_rule) rules;
};

/* ---- RateLimit ---- */

struct rl_per { /* who gets an allowance of their own */
    struct policy_place place;
    struct policy_bool caller, run;
    /* Each value of this header, or of this baggage member, gets its own allowance. */
    struct policy_text header, baggage;
};

struct rl_limit {
    struct policy_place place;
    struct policy_text name;
    struct policy_int requests, burst; /* the default for `burst` is `requests` */
    struct policy_time period;         /* not given: 1 s */
    /* The limit applies only to the rule with this name, and to this caller (NAME or
     * NAMESPACE/NAME). Empty: any. */
    struct policy_text route, caller;
    POLICY_LIST(struct vs_match) matches;
    struct rl_per per;
    struct policy_count tokens; /* a budget's allowance in tokens, instead of `requests` */
    /* A budget's allowance in money instead of tokens, in the currency of the prices. */
    struct policy_number cost;
    struct policy_text reset; /* when the allowance renews; given only for a budget */
    /* The field allowUncounted: the kinds of calls, such as `batches`, that a budget lets pass
     * although the node cannot count their tokens. */
    POLICY_LIST(struct policy_text)
    uncounted;
};

struct rate_limits {
    struct policy_place place;
    struct policy_text host, scope;
    struct policy_port port; /* 0: all */
    POLICY_LIST(struct rl_limit) limits;
};

/* ---- Pricing ---- */

struct pricing_tier { /* prices for a million tokens */
    struct policy_place place;
    struct policy_number input, output;
    struct policy_number cached, written; /* for reading and writing the cache; default: `input` */
    /* Only in `longContext`: these prices apply to calls with more input tokens than this. */
    struct policy_int above;
};

struct pricing_media { /* for a million tokens of audio, or of pictures */
    struct policy_place place;
    struct policy_number input, cached, output;
};

struct pricing_tools { /* for one use */
    struct policy_place place;
    struct policy_number web_search, file_search, code_execution, image_generation;
};

struct pricing_model { /* also an item of its own `tiers` */
    struct policy_place place;
    POLICY_LIST(struct policy_text) names;
    struct policy_text target;                           /* empty: any */
    struct policy_text tier;                             /* only in an item of `tiers` */
    struct policy_number input, output, cached, written; /* as in struct pricing_tier */
    struct pricing_tier long_context;
    struct pricing_media audio, images;
    struct pricing_tools tools;
    POLICY_LIST(struct pricing_model) tiers;
};

struct pricing {
    struct policy_place place;
    POLICY_LIST(struct pricing_model) models;
    struct policy_text currency;
};

/* ---- ServiceEntry ---- */

struct se_named_port {
    struct gs_slice name;
    struct policy_place name_place;
    /* Generic code for maps expects the value right after a struct field_key (the name and its
     * place), so the value must be aligned like that struct. */
    _Alignas(8) struct policy_port value;
};

struct se_port {
    struct policy_place place;
    struct policy_port number, target;
    struct policy_text protocol, name;
};

struct se_endpoint {
    struct policy_place place;
    struct policy_text address, locality;
    POLICY_LIST(struct se_named_port) ports;
    POLICY_LIST(struct policy_pair) labels;
    struct policy_int weight;
};

struct service_entry {
    struct policy_place place;
    POLICY_LIST(struct policy_text) hosts, addresses, exported;
    POLICY_LIST(struct se_port) ports;
    struct policy_text location, resolution;
    POLICY_LIST(struct se_endpoint) endpoints;
    POLICY_LIST(struct policy_text) names; /* subjectAltNames */
    /* Selects instances in the entry's namespace. It is an alternative to `endpoints`. */
    struct az_selector selector;
};

enum se_resolution { SE_NONE, SE_STATIC, SE_DNS, SE_DNS_ROUND_ROBIN };
/* Parses the entry's `resolution`. DYNAMIC_DNS is treated as SE_NONE. */
enum se_resolution se_resolution(const struct service_entry *se);

/* ---- DestinationRule ---- */

struct dr_outliers {
    struct policy_place place;
    /* After how many errors of each kind in a row an endpoint is ejected. 0: that kind causes no
     * ejection. */
    struct policy_int errors_5xx, errors_gateway, errors_local;
    struct policy_bool split;
    struct policy_time interval, base;
    struct policy_int max_percent, min_health_percent;
    struct policy_int errors_deprecated; /* without effect, as in Istio */
    POLICY_LIST(struct policy_int) statuses;
};

struct dr_tls {
    struct policy_place place;
    struct policy_text mode, sni;
    struct policy_text certificate, key, roots, revoked; /* paths */
    POLICY_LIST(struct policy_text) names;               /* subjectAltNames */
    struct policy_bool insecure;
};

struct dr_budget {
    struct policy_place place;
    struct policy_number percent;
    struct policy_int minimum;
};

struct dr_keep_alive {
    struct policy_place place;
    struct policy_int probes;
    struct policy_time idle, interval;
};

struct dr_pool_tcp {
    struct policy_place place;
    struct policy_int max_connections;
    struct policy_time connect, lifetime, idle;
    struct dr_keep_alive keep_alive;
};

struct dr_pool_http {
    struct policy_place place;
    struct policy_int max_pending, max_requests, max_retries, requests_per_connection;
    struct policy_text h2_upgrade;
    struct policy_time idle;
    struct policy_bool client_protocol;
    struct policy_int max_streams;
};

/* The connectionPool of a DestinationRule. In its limits, such as maxConnections, 0 means no
 * limit. */
struct dr_pool {
    struct policy_place place;
    struct dr_pool_tcp tcp;
    struct dr_pool_http http;
};

struct dr_cookie_attribute {
    struct policy_place place;
    struct policy_text name, value;
};

struct dr_cookie {
    struct policy_place place;
    struct policy_text name, path;
    struct policy_time ttl; /* may be 0; not given: the proxy sets no cookie */
    POLICY_LIST(struct dr_cookie_attribute) attributes;
};

struct dr_ring {
    struct policy_place place;
    struct policy_int size;
};

struct dr_maglev {
    struct policy_place place;
    struct policy_int size;
};

struct dr_hash {
    struct policy_place place;
    struct policy_text header, parameter;
    struct dr_cookie cookie;
    struct policy_bool source;
    struct dr_ring ring;
    struct dr_maglev maglev;
    struct policy_int old_ring_size;
};

struct dr_distribute {
    struct policy_place place;
    struct policy_text from;
    POLICY_LIST(struct policy_named_int) to; /* percent, by locality */
};

struct dr_failover {
    struct policy_place place;
    struct policy_text from, to; /* regions */
};

struct dr_locality {
    struct policy_place place;
    POLICY_LIST(struct dr_distribute) distributes;
    POLICY_LIST(struct dr_failover) failovers;
    /* The field failoverPriority. Each item is LABEL or LABEL=VALUE. */
    POLICY_LIST(struct policy_text) priorities;
    struct policy_bool enabled;
};

struct dr_warmup {
    struct policy_place place;
    struct policy_time duration;
    struct policy_number minimum, aggression;
};

struct dr_balancer {
    struct policy_place place;
    struct policy_text simple;
    struct dr_hash hash;
    struct dr_locality locality;
    struct policy_time old_warmup;
    struct dr_warmup warmup;
};

/* The settings for one port. Fields that are not given get their defaults, and are not
 * inherited. */
struct dr_port {
    struct policy_place place;
    struct port_selector port;
    struct dr_outliers outliers;
    struct dr_pool pool;
    struct dr_balancer balancer;
    struct dr_tls tls;
};

struct dr_traffic {
    struct policy_place place;
    struct dr_outliers outliers;
    struct dr_pool pool;
    struct dr_balancer balancer;
    struct dr_tls tls;
    struct dr_budget budget;
    POLICY_LIST(struct dr_port) ports;
};

struct dr_subset {
    struct policy_place place;
    struct policy_text name;
    struct policy_labels labels; /* none: every endpoint */
    struct dr_traffic traffic;
};

struct destination_rule {
    struct policy_place place;
    struct policy_text host; /* as written */
    POLICY_LIST(struct dr_subset) subsets;
    struct dr_traffic traffic;
    POLICY_LIST(struct policy_text) exported; /* exportTo: the namespaces that see the rule */
    /* The callers in the object's namespace that the rule is for. Without labels, it is for all
     * callers. */
    struct az_selector selector;
};

/* ---- Note ---- */

/* A message from operators to operators. It has no effect on requests. */
struct note {
    struct policy_place place;
    struct policy_text text;
};

/* ---- Maintenance ---- */

struct maint_service {
    struct policy_place place;
    struct policy_text name; /* empty: all services of the node */
    struct policy_text ns;   /* empty: that of the object */
    struct policy_port port; /* as callers use it; 0: all ports of the service */
};

/* Drains a node, a service or some of its endpoints, or changes their weight. An endpoint is
 * affected if it matches every part of the target that is given. */
struct maintenance {
    struct policy_place place;
    struct policy_text node; /* empty: any */
    struct maint_service service;
    struct policy_text instance; /* "127.0.0.1:9001"; empty: all */
    struct policy_bool drain;
    struct policy_int weight;      /* percent of the normal weight; 0: no new requests */
    struct policy_text reason, by; /* for people, one line each */
};

/* ---- any object ---- */

struct policy_object {
    enum policy_kind kind;
    struct gs_slice ns, name;
    struct policy_metadata metadata;
    const char *file; /* the manifest file; NULL: the object came from a record */
    /* The manifest's metadata.resourceVersion, which marks an export. It is not stored. */
    struct gs_slice exported_version;
    uint64_t exported_ms; /* its metadata.creationTimestamp if it is an item of a List, or 0 */
    uint64_t born_hlc;    /* the creation time that a restored object keeps, or 0 */
    union {               /* the spec */
        struct policy_place place;
        struct virtual_service vs;
        struct http_route route; /* also of a GRPCRoute */
        struct rate_limits rate;
        struct pricing prices;
        struct authorization authz;
        struct peer_authentication peer;
        struct request_authentication authn;
        struct destination_rule dr;
        struct service_entry entry;
        struct note note;
        struct weight_override override;
        struct maintenance maint;
        struct rollout_spec rollout;
        struct rollout_decision decision;
    };
};

const char *policy_kind_name(enum policy_kind k); /* "VirtualService"; "?" for an unknown number */
const char *policy_kind_api(enum policy_kind k);  /* "networking.istio.io/v1" */
const char *policy_kind_plural(enum policy_kind k);
/* Lists the kinds that users write, as "VirtualService (vs), ...", in lines that are shorter than
 * `width`. */
const char *policy_kind_list(struct gs_arena *a, size_t width);
/* The i-th older API version that is accepted for the kind, such as "v1beta1". NULL after the last
 * one. */
const char *policy_kind_older(enum policy_kind k, size_t i);
bool policy_kind_routes(enum policy_kind k); /* can objects of this kind affect requests? */
/* Do objects of this kind control access? Then no part of them may be skipped as unsupported. */
bool policy_kind_is_security(enum policy_kind k);
/* does the kind change only the weights of routes? */
bool policy_kind_sets_weights(enum policy_kind k);
bool policy_kind_has_parents(enum policy_kind k); /* is it HTTPRoute or GRPCRoute? */
bool policy_kind_is_route(enum policy_kind k);    /* is it one of those, or VirtualService? */
/* By name, plural, lower case or short name: "VirtualService", "virtualservices", "vs". */
enum policy_kind policy_kind_find(struct gs_slice text); /* POLICY_NONE: unknown */

#define POLICY_KEY_TEXT 352 /* kind, namespace (63), name (253), two slashes, NUL */
/* Record key: "VirtualService/ai-agents/tools". Returns out. */
const char *policy_key(enum policy_kind kind, struct gs_slice ns, struct gs_slice name,
                       char out[POLICY_KEY_TEXT]);
gs_err policy_key_parse(struct gs_slice key, enum policy_kind *kind, struct gs_slice *ns,
                        struct gs_slice *name) GS_MUST_CHECK;

/* Finds the object's annotation with this name. Returns NULL if there is none. */
const struct policy_pair *policy_annotation(const struct policy_object *o, const char *name);
/* Does `all` have each label of `part`, with the same value? */
bool policy_labels_within(const struct policy_pair *part, size_t part_count,
                          const struct policy_pair *all, size_t all_count);
static inline bool
policy_labels_equal(const struct policy_labels *a, const struct policy_labels *b)
{
    return a->count == b->count && policy_labels_within(a->items, a->count, b->items, b->count);
}

/* An object that Kubernetes owns has this annotation, with one of the next two values. */
#define POLICY_SOURCE "gossamer.dev/source"
#define POLICY_SOURCE_CLUSTER "kubernetes"
/* Marks an object that stands in for a security policy in Kubernetes which the node has refused.
 * The stand-in is the strictest policy that the refused one could have meant. */
#define POLICY_SOURCE_CLOSED "kubernetes-refused"
/* The annotation of an object from one of kubernetes.trusted_namespaces. */
#define POLICY_TRUSTED "gossamer.dev/trusted"
/* The value of the annotation POLICY_SOURCE. It is empty if an operator has applied the object. */
struct gs_slice policy_source(const struct policy_object *o);

/* Checks what the types and limits of fields cannot express, such as sums, names and regular
 * expressions. It is used for manifests and for records. Adds its findings to `problems`, and
 * returns GS_E_INVALID if one is an error. */
gs_err policy_validate(const struct policy_object *o, struct gs_problems *problems) GS_MUST_CHECK;

/* ---- manifests ---- */

/* An object that was skipped because its kind is not about service meshes, such as a Deployment. */
struct manifest_skipped {
    const char *api_version, *kind, *name;
    const char *file;
    unsigned line;
};

struct manifest {
    struct gs_arena arena;
    struct policy_object **objects; /* in file order */
    size_t count;
    struct gs_map by_key; /* policy_key() -> object */
    size_t objects_max;   /* APPLY_OBJECTS_MAX, unless the caller lowers it */
    size_t factor;        /* of the limits of one apply: 1, unless the caller raises it */
    struct manifest_skipped *skipped;
    size_t skipped_count;
    size_t values;       /* of all files so far, for APPLY_VALUES_MAX */
    size_t regex_states; /* of all objects so far, for APPLY_REGEX_STATES_MAX */
    bool is_too_large;   /* it has exceeded a limit for one apply, and that was reported */
};

struct manifest_options {
    const char *file;   /* The file name to show in errors and warnings; may be NULL. */
    struct gs_slice ns; /* default for metadata.namespace (`-n`) */
    bool only_ns;       /* the operator gave `ns`, so an object in another namespace is an error */
    /* Skip unsupported fields, objects and kinds with a warning, unless they are about security. */
    bool allow_unsupported;
};

/* With allow_unsupported, a file that shows no sign of a policy object is skipped. This returns
 * true for such a file, and false for one that must be read. Call it before parsing, because a
 * skipped file need not be valid YAML. */
bool manifest_skip_file(struct manifest *m, struct gs_slice text, const struct manifest_options *o,
                        struct gs_problems *problems);
void manifest_init(struct manifest *m);
void manifest_fini(struct manifest *m);
const struct policy_object *manifest_find(const struct manifest *m, enum policy_kind kind,
                                          struct gs_slice ns, struct gs_slice name); /* or NULL */
/* Reads the documents of one file and adds their objects. It can be called for several files. docs
 * may be freed afterwards. All findings are added to problems. Use no object if there was an error.
 * returns   GS_E_OK, or GS_E_INVALID when there was an error */
gs_err manifest_read(struct manifest *m, const struct tree_docs *docs,
                     const struct manifest_options *o, struct gs_problems *problems) GS_MUST_CHECK;

/* ---- record values ---- */

/* Encodes an object as the value of a record. The encoding is canonical, so equal objects have
 * equal bytes. Returns GS_E_LIMIT if it exceeds OBJECT_BYTES_MAX or the maximum of `out`. */
gs_err policy_encode(const struct policy_object *o, struct gs_buf *out) GS_MUST_CHECK;
/* Decodes the value of a record. The kind, namespace and name come from `key`, and unknown fields
 * are skipped. The result is in `arena`. Call policy_validate() before you use it. */
gs_err policy_decode(struct gs_slice key, struct gs_slice value, struct gs_arena *arena,
                     struct policy_object **out, struct gs_why *why) GS_MUST_CHECK;

/* A deep copy of a valid object, in the arena. */
struct policy_object *policy_copy(const struct policy_object *o, struct gs_arena *arena);

/* Writes the object as a JSON manifest, which `apply` would accept as unchanged. If `version` is
 * NULL, the manifest has no generation, resourceVersion and creationTimestamp. */
void policy_export(const struct policy_object *o, const struct gs_version *version,
                   uint64_t born_hlc, struct json_out *j);
