/* begin.h - how an exchange is started, and how waiting ones learn of changes. */
#pragma once

#include "proxy/state/local.h"

struct exchange_source {             /* who has sent a request */
    const struct authz_source *node; /* the connection of another node; NULL: route.caller */
    bool remote;                     /* a client on another host */
    bool anonymous;                  /* it has no principal, whoever forwards the request */
    bool unidentified;               /* anonymous, but it may have hidden its principal */
    bool may_be_tool;                /* a process of root outside any declared cgroup */
    bool is_for_tenant;              /* the node fetches a URL that a tenant has chosen */
    struct gs_addr client;           /* of an anonymous one, or of a pod; else family 0 */
    uint64_t netns;                  /* of a pod on this node; else 0 */
};

/* A process can hide its user by closing its socket early, and must not avoid its limits that way.
 * A client on another host, or the node itself, is none of the callers that a limit can name. */
static inline struct caller
caller_for_limits(const struct caller *from, const struct exchange_source *s)
{
    struct caller c = *from;

    c.may_be_any = s->unidentified && !s->remote && !s->is_for_tenant;
    return c;
}

struct exchange_route { /* destination of a request */
    const struct service *service;
    const struct subset *subset;
    const struct endpoint *only; /* the instance that another node has chosen; else NULL */
    const char *remote_caller;   /* if it is from another node: callers_label() */
    uint32_t caller;
    struct exchange_source source;
    uint32_t stat;                       /* counter cell, if there is no subset; NO_ID: none */
    const struct route_rule *rule;       /* NULL: none */
    const struct route_match *match;     /* of the rule; NULL: it has none */
    const struct route_backend *backend; /* of the rule */
    /* What the budgets of a socket or a mirror need. Both may be NULL. */
    const struct virtual_host *called_host;
    const struct caller *from;
    uint32_t called_service; /* with a rule: the id of the service that has its host, or NO_ID */
    uint64_t session;        /* see struct affinity */
    uint64_t steered_by;     /* the session or the key that chose the backend; 0: the weights did */
    struct spending_charge *charge; /* of budgets; the exchange settles it; NULL: none */
    const char *account;            /* see rate_request.value; the exchange copies it; NULL: none */
    uint32_t retry_after_s;         /* for exchange_refuse(); 0: none */
    bool counts_tokens;             /* for a budget; its charge may follow after a hold */
    bool inbound;                   /* from another node, which applies the rules */
    bool is_unjudged;   /* its result shows nothing about `backend`, so no rollout counts it */
    bool is_inner;      /* it is the attempt of another request: inner.h */
    bool has_node_key;  /* that attempt has the headers of its target, which are only for it */
    bool is_part;       /* of another request, which is counted instead */
    bool is_mirror;     /* a copy of another request */
    bool is_only_proxy; /* inbound, but no other node reads the response or retries */
    bool to_own_pod;    /* egress, but into the pod of source.netns, as for kubelet's probes */
    /* The address that a client has connected to in a pod, if the request must go there instead of
     * to the endpoint's; else family 0. */
    struct gs_addr original;
    /* The Host header of a client that has connected to a port of this node, if the request now has
     * another one, or if it is not that of the service; else empty. For redirects. */
    struct gs_slice called;
    uint16_t service_port; /* only for a redirect of exchange_respond() */
    bool egress;           /* to a host that the mesh does not have: egress.h */
    bool needs_entry;      /* with `egress: deny`, only a ServiceEntry allows it */
    bool foreign;          /* the caller's credentials are meant for another service: secrets.h */
};
struct side *exchange_begin(struct worker *w, struct side *downstream, struct head *h,
                            const struct exchange_route *route);
/* Starts an exchange with the application in a pod of this node, without any policy. */
struct side *exchange_begin_in_pod(struct worker *w, struct side *downstream, struct head *h,
                                   uint64_t netns, const struct gs_addr *client,
                                   const struct gs_addr *to);
/* Send an error response to a request that cannot be forwarded. */
struct side *exchange_refuse(struct worker *w, struct side *downstream, struct head *h,
                             const struct exchange_route *route, enum reason r,
                             const char *details);
/* CONNECT to a service: requests follow on the same connection. */
struct side *exchange_connect(struct worker *w, struct side *downstream, struct head *h,
                              const struct exchange_route *route);
/* Send the response of the rule. */
struct side *exchange_respond(struct worker *w, struct side *downstream, struct head *h,
                              const struct exchange_route *route);
void exchange_pool_free(struct worker *w);

/* unhealthy.c */
/* After a change of the snapshot from `previous` to w->root: retry the requests that wait for a
 * response of an endpoint that became unhealthy or unreachable. */
void attempt_on_snapshot(struct worker *w, const struct snapshot *previous);
/* The same for an endpoint whose node has stopped responding. */
void attempt_on_silent_node(struct endpoint_state *at);
