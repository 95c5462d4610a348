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
    struct gs_slice host; /* with `port`: replaces the authority of the request; empty: no */
    uint16_t port;
    uint16_t listener_port; /* on which the request has arrived */
    bool is_ready;          /* the node has the mesh's policy */
    bool is_remote;         /* the client is on another host */
    bool is_forwarded;      /* by capture or proxy.forward, so it never leaves the mesh */
    bool is_bytes;          /* a CONNECT carries no HTTP, although its service could */
    struct gs_slice sni;    /* of a CONNECT that carries TLS; empty: none */
    uint64_t session;       /* from route_take_session(); 0: none */
};

enum route_action {
    ROUTE_REFUSE,         /* with `refused` and `details` */
    ROUTE_PASS_THROUGH,   /* to a host that the mesh does not have */
    ROUTE_ACCEPT_CONNECT, /* what follows on the connection is routed when it arrives */
    ROUTE_RESPOND,        /* `rule` has the response */
    ROUTE_SPLIT,          /* between the backends of `rule` */
    ROUTE_FORWARD,        /* to `subset` */
};

#define ROUTE_DETAILS_BYTES 320

struct route_decision { /* points into the snapshot */
    enum route_action action;
    struct host_target to;
    int rule_index, match_index;         /* as from route_match() */
    const struct route_rule *rule;       /* NULL: none */
    const struct route_match *match;     /* NULL: the rule has none */
    const struct route_backend *backend; /* NULL: there is no rule, or none was picked yet */
    const struct service *service;
    const struct subset *subset;
    bool foreign; /* the caller's credentials are meant for another service, and are removed */
    enum reason refused;
    char details[ROUTE_DETAILS_BYTES]; /* only set with ROUTE_REFUSE */
};

/* Removes the tag of an MCP session from the request, and returns it; 0: it has none. Call it
 * before route_decide(), so that rules, limits and policies see the request that the server will
 * get. */
uint64_t route_take_session(struct head *h);
void route_decide(const struct route_query *q, struct route_decision *d);
/* After route_decide(). Drops the headers that the destination makes from the claims of a token,
 * because the client's copies are forged. True: there was one, so decide again. */
bool route_drop_claims(const struct snapshot *root, const struct route_decision *d, struct head *h);

struct route_accepts { /* what a client may send after a CONNECT, or to a forwarded port */
    bool http, tcp;    /* both, if the destination is unknown */
    bool is_unknown;   /* the node is ready, and the mesh has no such host and port */
    bool reads_sni;    /* the decision about TCP depends on route_query.sni */
    bool has_rules;    /* what the client sends may lead to another service */
    bool needs_http;   /* it has HTTP routes, or limits that depend on the request */
    bool only_tls;     /* without `tcp`: a pod may still send TLS */
};
struct route_accepts route_accepts(const struct route_query *q);
/* The same for a connection to the address of a pod; e is from cluster.h. */
struct route_accepts route_accepts_at_pod(const struct endpoint *e);

/* After ROUTE_SPLIT. backend: one of the rule's. */
void route_follow(const struct route_query *q, const struct route_backend *backend,
                  struct route_decision *d);
unsigned route_response_status(const struct route_rule *r,
                               const struct head *h); /* ROUTE_RESPOND */
/* After ROUTE_FORWARD: change a copy of the head as the proxy does. It then refers to the arena.
 * False: a rewrite makes the path too long. */
bool route_preview(const struct route_decision *d, struct head *h, struct gs_arena *arena);

/* Is this a local instance that has a guard? No request for another name may reach it. is_here:
 * the address belongs to this host, where an instance may listen on all addresses. */
bool route_is_protected(const struct snapshot *root, const struct gs_addr *addr, bool is_here);

/* ---- the parts of a decision ---- */

/* Index of the first rule that matches the normal form of the path, -1 if none. match: which of
 * its matches; -1 if the rule has none and matches all requests. */
int route_match(const struct route_table *t, const struct caller *from, const struct head *h,
                int *match);
/* The same for a table of tls and tcp rules. */
int route_match_connection(const struct route_table *t, const struct route_query *q, int *match);
/* The variant of a subset whose workloadSelector selects the caller; otherwise the subset. */
const struct subset *route_subset_for(const struct subset *s, const struct caller *from);
/* The next value in the request for the name of a condition. *at starts at 0. */
bool route_value(const struct head *h, struct gs_slice name, size_t *at, struct gs_slice *value);
/* Does the limit count this request, in any reading of its path? routes: may be NULL. */
bool rate_applies(const struct rate_limit *l, const struct caller *from,
                  const struct route_table *routes, const struct head *h);
/* Whose allowance the request uses, with `per.header`. Returns out; NULL: the common one. */
const char *rate_value(const struct rate_limit *l, const struct head *h,
                       char out[static SPENDING_VALUE_MAX + 1]);
