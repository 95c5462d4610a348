/* origin.h - what differs for an attempt whose endpoint is outside the mesh, or speaks TLS. The
 * results are in the arena of the exchange. */
#pragma once

#include "proxy/exchange/exchange.h"

/* How to connect to the endpoint of the attempt. NULL: as usual. */
const struct dial_target *origin_target(struct exchange *x);
/* Does the request authenticate its whole connection (RFC 4559)? No other caller may get that. */
bool origin_logs_in(const struct head *h);
/* The request as another party than its destination may see it. Only while the root is pinned. */
struct head origin_without_secrets(const struct exchange *x, struct gs_arena *arena);
/* The request as this origin may see it: with its Host and its own credentials. */
const struct head *origin_head(struct exchange *x);
/* The keys that the target got from the node, each followed by a newline; in the arena. */
struct gs_slice origin_keys(struct exchange *x);

struct origin_url { /* the URL by which the node calls a server, if the client uses another one */
    struct gs_slice authority; /* "//HOST[:PORT]" without a default port; empty: it uses the same */
    struct gs_slice base_path;
    bool is_https;
};

struct origin_url origin_url(struct exchange *x); /* only while the root is pinned */
/* True: *url is below u, and now has only the path and query that a client must use. */
bool origin_take_url(const struct origin_url *u, struct gs_slice *url);
/* A server may redirect to the name by which the node has called it: that of a target, or of the
 * service behind a forwarded port. The client gets the name that it has used instead. */
void origin_fix_location(struct exchange *x, struct head *response);
/* May the caller have chosen the key or the account that the origin has refused? */
bool origin_has_callers_key(const struct exchange *x);
