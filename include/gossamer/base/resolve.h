/* resolve.h - finds the addresses of a host name without blocking the loop. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/limits/shared.h>
#include <gossamer/base/loop.h>

enum gs_resolved { GS_RESOLVED, GS_RESOLVE_UNKNOWN, GS_RESOLVE_FAILED };

/* One lookup. The caller embeds this struct, starts with it zeroed, and keeps it valid until the
 * lookup is done or cancelled. */
struct gs_resolve {
    /* Called on the loop's thread, never from inside gs_resolve_start(). */
    void (*done)(struct gs_resolve *r);
    char host[HOST_BYTES_MAX + 1];
    uint16_t port; /* copied to the addresses */
    /* The addresses that the previous successful lookup returned, or NULL. The caller must keep
     * them valid until this lookup ends. If the query for IPv4 or for IPv6 fails, the result gets
     * the addresses of that family from here. */
    const struct gs_addr *known;
    uint32_t known_count;
    /* Set this for a name that may be a container's. Inside a container, a name without a dot is
     * then found only in /etc/hosts and among the running containers, and `only_containers` is set.
     * Otherwise the engine would pass a stopped container's name on to the host's DNS. */
    bool may_be_container, only_containers;
    /* The result. GS_RESOLVE_UNKNOWN means that the name does not exist, or has no address. */
    enum gs_resolved result;
    struct gs_addr addrs[RESOLVED_MAX]; /* IPv4 first, unless only IPv6 has a route */
    uint32_t count;
    uint64_t ttl_ms;          /* how long until the next lookup is due; also set after a failure */
    struct gs_lookup *lookup; /* NULL: none is running */
};
void gs_resolve_start(struct gs_loop *l, struct gs_resolve *r);
void gs_resolve_cancel(struct gs_resolve *r); /* done is not called; allowed at any time */
