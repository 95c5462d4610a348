/* affinity.h - sends related requests to the same endpoint, from any node and without shared state.
 * It does so by a consistent hash, or by adding a tag that identifies the endpoint to the session
 * id of the Model Context Protocol (MCP, section "Transports"). MCP's transport Streamable HTTP has
 * the session id in a header. Its transport HTTP with SSE has it in a URL, which the server
 * announces in its first event. */
#pragma once

#include "proxy/state/local.h"

struct affinity {       /* the affinity of one request; all zero if it has none */
    uint64_t key;       /* for the consistent hash; 0: none */
    uint64_t session;   /* endpoint.hash of the endpoint that has the MCP session; 0: none */
    const char *cookie; /* Set-Cookie for the response, in the arena of the exchange; NULL: none */
    /* The state for reading the first event of an SSE response. With MCP, that event announces the
     * URL for the session's requests, and the node adds a tag to the URL that identifies the
     * endpoint. NULL if that is not needed. */
    struct announcement *announcement;
};

/* Does the request belong to one endpoint, which may have state for it? */
static inline bool
affinity_binds(const struct affinity *a)
{
    return a->session != 0 || a->key != 0;
}

/* The number of hexadecimal digits in a session tag, which identifies the endpoint that has an MCP
 * session. */
#define AFFINITY_DIGITS 16

/* Could the request carry an MCP session, in its header or at the end of its URL, with a tag that
 * identifies an endpoint? This quick test runs for every request. */
static inline bool
affinity_may_have_session(const struct head *h)
{
    return h->has_mcp_session || (!h->idempotent && h->path.len > AFFINITY_DIGITS &&
                                  h->path.ptr[h->path.len - AFFINITY_DIGITS - 1] == '=');
}

/* Returns the rule's backend that has the endpoint of this MCP session, or NULL. */
const struct route_backend *affinity_backend(const struct snapshot *s, const struct route_rule *r,
                                             uint64_t session);
/* Sets the key and the cookie of x->affinity. Only for a subset that has `balance`. */
void affinity_on_request(struct exchange *x);
/* Returns the endpoint that has the session, even if it is draining, unhealthy or not ready. NULL
 * if it is gone, if an operator has closed it, or if affinity_may_respond() is false. */
const struct endpoint *affinity_endpoint(const struct snapshot *root, const struct subset *s,
                                         uint64_t session);
/* Is it worth sending the endpoint a request that no other one can serve? It is not if the endpoint
 * is reported as down, and affinity_is_given_up() confirms that. */
bool affinity_may_respond(const struct snapshot *root, const struct subset *s,
                          const struct endpoint *e);
/* Records that an attempt at `e` has ended with r, and without a response. The node gives up the
 * sessions there if `e` has refused the connection, or has responded to no attempt for
 * STREAM_DEAD_MS. That time starts anew if a call fails while the other endpoints of the subset
 * `s` fail too. `s` may be NULL. */
void affinity_on_no_response(const struct exchange *x, const struct subset *s,
                             const struct endpoint *e, enum reason r);
/* Has that happened since the endpoint's last response, have its health checks timed out for as
 * long since then, or is its node gone? The checks do not count while the subset's healthy
 * endpoints have all returned within that time. */
bool affinity_is_given_up(const struct snapshot *root, const struct subset *s,
                          const struct endpoint *e);
/* Does the attempt go to the endpoint that has the request's session or task? */
bool affinity_is_at_home(const struct exchange *x);
/* For a subset with sessionAffinity: returns the endpoint that this client had last, or NULL if it
 * had none or that one is not usable. */
const struct endpoint *affinity_recall(const struct exchange *x);
void affinity_remember(const struct exchange *x); /* saves the attempt's endpoint for that client */
/* Adds the session tag and the affinity cookie to a response. Call it while the snapshot is
 * pinned. */
void affinity_on_response(struct exchange *x, struct head *h);
/* With MCP, the first event of an SSE response announces the session's URL. This function adds a
 * tag that identifies the endpoint to that URL. Call it only if x->affinity.announcement is set. It
 * may consume a prefix of `bytes`, which it sends itself or holds back. It returns the remaining
 * bytes for the caller to send. */
struct gs_slice affinity_on_data(struct exchange *x, struct gs_slice bytes);
/* A hash of the request's MCP session, after route_take_session(). */
uint64_t affinity_session_key(const struct head *h);
/* The hash key that chooses among the backends of a rule. 0: the request has none. */
uint64_t affinity_rule_key(struct worker *w, const struct route_query *q,
                           const struct route_rule *r, struct side *client);
const struct route_backend *affinity_backend_of_key(const struct route_rule *r, uint64_t key);
