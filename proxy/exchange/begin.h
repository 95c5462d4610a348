/* begin.h - the functions that start an exchange, which is one request and its response. The caller
 * describes the sender and the destination in a struct exchange_route. The last two functions move
 * waiting requests away from an endpoint that has failed. */
#pragma once

#include "proxy/mesh.h"
#include "proxy/state/local.h"

#define FIELD_CLIENT_HOST "gossamer-host" /* carries exchange_route.client_host between nodes */

/* Which of its two exchanges a call to a shared provider has on this node; see holder.h. */
enum holder_side { NO_HOLDER, TO_HOLDER, AT_HOLDER };

/* May the node add a provider's key to a request? ../accept/key_use.h decides that. */
enum key_use {
    KEY_IF_NAMED, /* only if an enforced ALLOW names the caller in `from` */
    KEY_ALLOWED,
    KEY_NEVER, /* a web page has made the request */
};

struct exchange_source { /* who has sent a request */
    /* The other node that has sent the request. NULL if the sender is not a node, in which case
     * route.caller identifies it. */
    const struct authz_source *node;
    bool remote; /* a client on another host, or in a container beside the node */
    /* That client is a container of a workload here. With `unidentified`, it only may be one. */
    bool is_container;
    bool anonymous; /* the sender has no principal, even if a node forwards the request */
    /* The sender counts as anonymous only because it could not be identified. It may be a caller
     * that hides its principal. */
    bool unidentified;
    /* With `unidentified`: the kernel has shown that the sender is on its node's own machine. */
    bool is_local;
    /* The sender is a process of root outside any declared cgroup, so it may be an operator's tool
     * such as curl. */
    bool may_be_tool;
    bool is_untrusted;     /* `node` is set, but is no full node of this mesh */
    bool is_for_tenant;    /* the node fetches a URL that a tenant has chosen */
    uint8_t key_use;       /* enum key_use */
    uint32_t line;         /* with `node`: the sender's line in the queues for slots */
    struct gs_addr client; /* the address of an anonymous sender or of a pod; otherwise family 0 */
    uint64_t netns;        /* the network namespace of the sending pod on this node, or 0 */
};

/* Might the sender be a caller that hides from its limits? A process can avoid being identified by
 * closing its socket early, and a container is unknown while the DNS fails. */
static inline bool
source_may_hide(const struct exchange_source *s)
{
    return s->unidentified && !s->is_for_tenant;
}

/* May the request have reached the first node over a network, without mutual TLS? */
static inline bool
source_is_plaintext(const struct exchange_source *s)
{
    return s->anonymous && !s->is_local;
}

/* Is the sender barred from leaving the mesh through this node? Otherwise a port that other hosts
 * can reach would be an open proxy. */
static inline bool
source_is_foreign(const struct exchange_source *s)
{
    return s->remote && (!s->is_container || s->unidentified);
}

struct exchange_route { /* destination of a request */
    const struct service *service;
    const struct subset *subset;
    const struct endpoint *only; /* the instance that another node has chosen; else NULL */
    const char *remote_caller;   /* the caller's name, if the request is from another node */
    const char *remote_version;  /* that caller's version, if a holder has got it; else NULL */
    uint32_t caller;
    struct exchange_source source;
    uint32_t stat; /* The index of the counters for a request that has no subset, or NO_ID. */
    /* For a call to the address of a pod, the endpoint.service of the headless Service under which
     * it counts, with the counters `stat`. Otherwise it is empty. The exchange copies it. */
    struct gs_slice headless;
    const struct route_rule *rule;       /* NULL: none */
    const struct route_match *match;     /* the rule's match that the request has met, or NULL */
    const struct route_backend *backend; /* the backend of the rule that was chosen */
    uint32_t rule_index;                 /* of `rule` in its table */
    /* At a holder, the rule that the caller's node has applied, or NULL. Only its `retries` and its
     * `timeout` matter there. */
    const struct route_rule *holder_rule;
    uint64_t holder_timeout_ms; /* the timeout that a holder enforces; 0: none */
    /* The host that was called, and the caller. They are needed to charge the budgets for a
     * WebSocket or a mirror. Both may be NULL. */
    const struct virtual_host *called_host;
    const struct caller *from;
    /* With a rule: the id of the service whose host was called, or NO_ID. */
    uint32_t called_service;
    /* The endpoint.hash of the endpoint that has the request's MCP session, or 0. */
    uint64_t session;
    /* The session or hash key that chose the backend, or 0 if the weights chose it. */
    uint64_t steered_by;
    /* If the limits cannot be applied yet, this is how the request was routed; otherwise NULL. See
     * limits.h. It is borrowed only while the exchange begins. */
    const struct route_query *limits_query;
    /* What budgets have charged for the request, or NULL. The exchange settles the charge. */
    struct spending_charge *charge;
    /* If a budget counts per value of a header, such as a user id, this is the request's value
     * (rate_request.value). Otherwise NULL. The exchange copies it. */
    const char *account;
    uint32_t retry_after_s; /* the Retry-After that exchange_refuse() sends; 0: none */
    bool account_is_header; /* spending_value.is_header */
    /* A budget counts the tokens of this request. While the request is held until its body arrives
     * (hold.h), `charge` may not be set yet. */
    bool counts_tokens;
    /* The budgets have admitted the request before its prompt was complete. */
    bool is_unreserved;
    bool is_price_assumed;  /* its reservation is for a model without a price */
    bool has_turn;          /* see proxy/agents/budgets/unknown_paths.h */
    bool inbound;           /* the request is from another node, which has applied the rules */
    uint8_t holder;         /* enum holder_side; exchange_begin() sets TO_HOLDER itself */
    bool is_from_full_node; /* at a holder: it can trust what the caller's node reports */
    bool is_last_holder;    /* the caller's node has no other holder to try */
    /* No rollout counts the request, because its result shows nothing about `backend`. */
    bool is_unjudged;
    /* The request is an attempt of another request, whose target is a service of the mesh
     * (inner.h). */
    bool is_inner;
    /* The request is such an inner one (is_inner), and carries the headers that the node adds for a
     * target, such as an API key. No other service may get them. */
    bool has_node_key;
    /* The request is one of several that the node sends for another request, as for a list of
     * models. Only that other request is counted. */
    bool is_part;
    /* route_is_rerouted() holds for that other request, or at a holder for the request on the
     * caller's node. */
    bool was_rerouted;
    bool is_mirror; /* a copy of another request */
    /* The request is inbound, but no other node reads its response or retries it. For example, the
     * caller's node only relays the bytes of a TCP connection. */
    bool is_only_proxy;
    /* With `egress`: the request goes into the pod of source.netns, as kubelet's probes do. */
    bool to_own_pod;
    /* The address of a pod that the client has connected to, if the request must go to that address
     * instead of the endpoint's. Otherwise its family is 0. */
    struct gs_addr original;
    /* The Host header that the client has sent to a port of this node. It is set only if the
     * request now has another Host, or if that header does not name the service as it is defined.
     * Redirects use it, so that they lead the client back to the same port. */
    struct gs_slice called;
    /* The Host that a client has sent to a forwarded port, here or on the calling node; or empty.
     * It chooses nothing, but an instance gets it back, because S3's clients sign it. */
    struct gs_slice client_host;
    uint16_t service_port; /* used only when exchange_respond() sends a redirect */
    bool egress;      /* the request goes to a host that the mesh does not have; see egress.h */
    bool needs_entry; /* with `egress: deny`, the request needs a ServiceEntry */
    bool foreign;     /* the caller's credentials are meant for another service: secrets.h */
};

/* Has the caller called another host than that of route->service? */
static inline bool
route_is_rerouted(const struct exchange_route *route)
{
    return route->is_mirror || route->was_rerouted ||
           (route->rule && route->called_service != route->service->id);
}

/* Does the rule send the request to another service than the one that was called? */
static inline bool
route_leads_elsewhere(const struct route_decision *d, const struct exchange_route *route)
{
    return d->rule && d->action == ROUTE_FORWARD && route->service != d->to.service;
}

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
/* Accepts a CONNECT to a service with 200. HTTP requests then follow on the same connection. */
struct side *exchange_connect(struct worker *w, struct side *downstream, struct head *h,
                              const struct exchange_route *route);
/* Sends the response that the rule defines, such as a redirect, without forwarding the request. */
struct side *exchange_respond(struct worker *w, struct side *downstream, struct head *h,
                              const struct exchange_route *route);
void exchange_pool_free(struct worker *w);

/* unhealthy.c */
/* After a change of the snapshot from `previous` to w->root: retry the requests that wait for a
 * response of an endpoint that became unhealthy or unreachable. */
void attempt_on_snapshot(struct worker *w, const struct snapshot *previous);
/* Retries the requests that wait for an endpoint whose node has stopped responding. */
void attempt_on_silent_node(struct endpoint_state *at, enum mesh_silence silence,
                            uint64_t before_ms);
