/* route.h - where a request goes. The proxy and `gossamer explain` call the same functions, so the
 * prediction cannot differ from what happens. All are pure: they read a snapshot and the request's
 * head, on any thread.
 *
 *     route_decide ─▶ REFUSE, PASS_THROUGH, ACCEPT_CONNECT, RESPOND, FORWARD
 *                  └▶ SPLIT ─▶ the caller picks a backend ─▶ route_follow ─▶ FORWARD, REFUSE */
#pragma once

#include <gossamer/head.h>
#include <gossamer/snapshot.h>
#include <gossamer/workload.h>

struct route_query { /* all borrowed */
    const struct snapshot *root;
    const struct head *head; /* it has passed head_check_request() */
    const struct caller *from;
    /* If `host` is not empty, it and `port` are the destination, instead of the request's own
     * authority. */
    struct gs_slice host;
    uint16_t port;
    uint16_t listener_port; /* the port on which the request has arrived */
    bool is_ready;          /* the node has the mesh's policy */
    bool is_remote;         /* the client is on another host, and is no container of this node */
    /* The request was captured, or arrived at a port of proxy.forward. It is never passed on to a
     * host that the mesh does not have. */
    bool is_forwarded;
    bool is_bytes; /* this CONNECT carries plain bytes, although its service also accepts HTTP */
    struct gs_slice sni; /* the server name, if a CONNECT carries TLS; empty: none */
    /* The tag that identifies the instance of the request's MCP session, from route_take_session();
     * 0: none. */
    uint64_t session;
};

enum route_action {
    ROUTE_REFUSE,         /* refuse the request; `refused` and `details` have the reason */
    ROUTE_PASS_THROUGH,   /* forward it to a host that the mesh does not have */
    ROUTE_ACCEPT_CONNECT, /* accept the CONNECT; what follows is routed when it arrives */
    ROUTE_RESPOND,        /* the proxy responds itself; `rule` has the response */
    ROUTE_SPLIT,          /* one of the backends of `rule` must be picked */
    ROUTE_FORWARD,        /* forward it to `subset` */
};

#define ROUTE_DETAILS_BYTES 384

struct route_decision { /* points into the snapshot */
    enum route_action action;
    struct host_target to;
    /* The indexes of `rule` and `match`, as route_match() has found them. */
    int rule_index, match_index;
    const struct route_rule *rule;   /* NULL: none */
    const struct route_match *match; /* the rule's match that applied; NULL: the rule has none */
    const struct route_backend *backend; /* NULL: there is no rule, or none was picked yet */
    const struct service *service;
    const struct subset *subset;
    /* The route leads to a service for which the caller's credentials are not meant, so the proxy
     * removes them from the request. */
    bool foreign;
    enum reason refused;
    char details[ROUTE_DETAILS_BYTES]; /* only set with ROUTE_REFUSE */
};

/* The proxy adds a tag to the id of an MCP session, by which it finds the session's instance again.
 * This removes the tag from the request and returns it, or 0 if there is none. Call it before
 * route_decide(), so that rules, limits and policies see the request that the server will get. */
uint64_t route_take_session(struct head *h);
/* Some clients accept http:// only for a loopback host, so NAME.localhost is another name for each
 * host of the mesh. If the request has such a name, this returns its authority without
 * ".localhost", in `out`. Otherwise the result is empty. Browsers resolve these names to loopback,
 * so call it only for a request that was sent as to a proxy. */
struct gs_slice route_without_localhost(const struct route_query *q,
                                        char out[static HOST_BYTES_MAX + 8]);
void route_decide(const struct route_query *q, struct route_decision *d);
/* Call this after route_decide(). Some destinations get headers that are filled from the claims of
 * a token, so a client that sends such a header itself has forged it. This drops those headers, and
 * returns true if there were any. The caller must then decide again. */
bool route_drop_claims(const struct snapshot *root, const struct route_decision *d, struct head *h);

struct route_accepts { /* what a client may send after a CONNECT, or to a forwarded port */
    bool http, tcp;    /* the accepted protocols; both if the destination is unknown */
    /* The node has loaded the mesh's policy, and the mesh has no such host and port. */
    bool is_unknown;
    bool reads_sni; /* the decision about TCP depends on route_query.sni */
    /* Routing rules apply, so the request or the TLS server name that the client sends may lead to
     * another service. */
    bool has_rules;
    bool needs_http; /* the destination has HTTP routes, or limits that depend on the request */
    /* `tcp` is false, but a pod may still send TLS, because we have only guessed that the port
     * speaks HTTP (service.may_be_tls). */
    bool only_tls;
};
struct route_accepts route_accepts(const struct route_query *q);
/* Like route_accepts(), for a connection to the address of a pod. e is the endpoint that a lookup
 * in cluster.h has found for that pod and port. */
struct route_accepts route_accepts_at_pod(const struct endpoint *e);

/* For a decision with ROUTE_SPLIT, the code that has asked for it must pick one of the rule's
 * backends. This function then completes the decision with that backend. */
void route_follow(const struct route_query *q, const struct route_backend *backend,
                  struct route_decision *d);
/* Returns the status of the response that the proxy sends itself,
                                * for ROUTE_RESPOND. */
unsigned route_response_status(const struct route_rule *r, const struct head *h);
/* After ROUTE_FORWARD, applies the rule's changes to h as the proxy would. h should be a copy, and
 * afterwards points into the arena. Returns false if a rewrite makes the path too long. */
bool route_preview(const struct route_decision *d, struct head *h, struct gs_arena *arena);

/* Is this the address of a local instance that has an authorization policy? Requests may reach that
 * instance only through the name of its service, and not as a host outside the mesh. is_here means
 * that the address belongs to this host. Then only the port is compared, because an instance may
 * listen on all addresses. */
bool route_is_protected(const struct snapshot *root, const struct gs_addr *addr, bool is_here);

/* ---- the parts of a decision ---- */

/* Returns the index of the first rule that matches the request, with its path in normal form
 * (base/path.h), or -1. *match gets the index of the rule's match that applied, or -1 if the rule
 * has no matches and so applies to all requests. */
int route_match(const struct route_table *t, const struct caller *from, const struct head *h,
                int *match);
/* Like route_match(), for a table of tls and tcp rules. */
int route_match_connection(const struct route_table *t, const struct route_query *q, int *match);
/* A DestinationRule with a workloadSelector may define a subset differently for some callers.
 * Returns the definition (variant) of s that selects this caller, or s itself if none does. */
const struct subset *route_subset_for(const struct subset *s, const struct caller *from);
/* Iterates over the values that the request has for a name as in struct field_match: a header, a
 * pseudo-header or a query parameter. *at starts at 0. */
bool route_value(const struct head *h, struct gs_slice name, size_t *at, struct gs_slice *value);
/* Looks up service `s` in `root`, and returns it with its virtual host if that host has rate limits
 * or budgets. Otherwise returns a zeroed struct. s may be NULL, or belong to an older snapshot. */
struct host_target rate_destination(const struct snapshot *root, const struct service *s);
/* Returns true if the limit counts this request. Servers interpret a path in different ways
 * (base/path.h), and all of those ways are considered. `routes` may be NULL. */
bool rate_applies(const struct rate_limit *l, const struct caller *from,
                  const struct route_table *routes, const struct head *h);
/* A limit with `per.header` has a separate allowance for each value of that header. Writes the
 * request's value to `out` and returns it. Returns NULL if the request uses the common allowance
 * instead. */
const char *rate_value(const struct rate_limit *l, const struct caller *from, const struct head *h,
                       char out[static SPENDING_VALUE_MAX + 1]);
