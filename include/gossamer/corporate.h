/* corporate.h - HTTP proxies through which a node reaches hosts outside the mesh. They come from
 * the variables https_proxy, http_proxy and no_proxy. */
#pragma once

#include <gossamer/base/addr.h>

struct corporate_proxy {
    const char *host; /* a name or an address without brackets; NULL: there is no proxy */
    uint16_t port;
    const char *authorization; /* the value of Proxy-Authorization; secret; NULL: none */
};

struct corporate_proxies {
    struct corporate_proxy http, https;
    const char *exceptions; /* no_proxy; may be NULL */
};

/* True if the node connects to this host itself. It always does for loopback, private and link-
 * local addresses, and for names that cannot be public. exceptions: a list of "*", domains,
 * addresses and ranges, with commas. */
bool corporate_is_bypassed(const char *exceptions, struct gs_slice host, uint16_t port);
/* True for loopback and metadata addresses, which no client may reach through a proxy. */
bool corporate_is_forbidden(const struct gs_addr *addr);
