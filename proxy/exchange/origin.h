/* origin.h - adapts an attempt to an origin, which is an endpoint outside the mesh, or to an
 * instance that speaks TLS. The functions allocate their results in the arena of the exchange. */
#pragma once

#include "proxy/exchange/exchange.h"

struct key_mask;

/* Returns how to connect to the attempt's endpoint, or NULL if another node makes the
 * connection. */
const struct dial_target *origin_target(struct exchange *x);
/* Does the request authenticate its whole connection, as NTLM and Negotiate do (RFC 4559)? If so,
 * no other caller may get that connection. */
bool origin_logs_in(const struct head *h);
/* For request.c: gives h the Host and the base path of the attempt's external server, and the key
 * that is configured for it. Sets x->attempt.has_key. Afterwards h refers to `arena`. */
void origin_edit(struct exchange *x, struct head *h, struct gs_arena *arena);
/* Gives m the API keys that the node has added to this attempt's request. */
void origin_mask_keys(const struct exchange *x, struct key_mask *m);
bool origin_has_key(const struct origin *o); /* is any of its headers a key? */

/* Is this Host an IP address or "localhost", with any port? */
bool origin_host_is_address(struct gs_slice authority);
/* Could a public DNS have this host, so that a web page could have it as its origin? */
bool origin_host_may_be_public(struct gs_slice authority);
/* Returns the Host for the attempt's instance. That is x->head.authority, except for a server of
 * models on loopback, which gets its own address. */
struct gs_slice origin_instance_host(const struct exchange *x, struct gs_arena *arena);

struct origin_url { /* the URL by which the node calls a server, if the client uses another one */
    /* "//HOST[:PORT]" without a default port. Empty if the client uses the same URL as the node. */
    struct gs_slice authority;
    struct gs_slice base_path;
    bool is_https;
};

/* Call it only while the exchange pins its snapshot, x->root. */
struct origin_url origin_url(struct exchange *x);
/* If *url points into the server and base path `u`, this removes the scheme, host and base path
 * from *url, and returns true. What remains is the path and query that a client must use. */
bool origin_take_url(const struct origin_url *u, struct gs_slice *url);
/* Corrects the Location header of a redirect. The server may have put into it the name by which
 * this node has called the server: the name of a target, or of the service behind a forwarded port.
 * That name is replaced with the one that the client has used. */
void origin_fix_location(struct exchange *x, struct head *response);
/* Returns true if the API key or the account that the origin sees may come from the caller, not
 * from this node's configuration. If the origin then refuses the request, the caller may be to
 * blame. */
bool origin_has_callers_key(const struct exchange *x);
/* Must the attempt's endpoint not get the caller's credentials? It requires an origin. */
bool origin_is_foreign(const struct exchange *x);
