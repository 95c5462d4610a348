/* corporate.h - HTTP proxies through which a node reaches hosts outside the mesh. They come from
 * the variables https_proxy, http_proxy and no_proxy. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/arena.h>

struct corporate_proxy {
    const char *host; /* a name or an address without brackets; NULL: there is no proxy */
    uint16_t port;
    const char *authorization; /* the value of Proxy-Authorization; secret; NULL: none */
};

struct corporate_proxies {
    struct corporate_proxy http, https;
    const char *exceptions; /* no_proxy; may be NULL */
};

/* Does the node connect to this host directly, without a proxy? It always does for loopback,
 * private and link-local addresses, and for names that cannot be public. `exceptions` is the value
 * of no_proxy: "*", domains, addresses and ranges, separated by commas. */
bool corporate_is_bypassed(const char *exceptions, struct gs_slice host, uint16_t port);
/* True for loopback and metadata addresses, which no client may reach through a proxy. */
bool corporate_is_forbidden(const struct gs_addr *addr);
/* True for those, and for the addresses of private networks. */
bool corporate_is_internal(const struct gs_addr *addr);

/* ---- tunnels (RFC 9110 9.3.6) ---- */

/* "HOST:PORT", with brackets for IPv6. */
const char *corporate_authority(const char *host, uint16_t port, struct gs_arena *arena);
/* The request that makes the proxy open a tunnel to that authority. */
const char *corporate_connect(const struct corporate_proxy *p, const char *authority,
                              struct gs_arena *arena);

struct corporate_response { /* the state of reading the response to CONNECT; starts zeroed */
    char status[sizeof("HTTP/1.1 200")];
    size_t bytes;
    bool at_line_start;
};

#define CORPORATE_FAILURE_TEXT 64
/* Reads the proxy's response. Pass one byte at a time, because what follows the response belongs to
 * the tunnel. Returns true once the response is complete. `failure` is then empty if the tunnel is
 * open. */
bool corporate_read(struct corporate_response *r, struct gs_slice byte,
                    char failure[static CORPORATE_FAILURE_TEXT]);
