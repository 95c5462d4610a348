/* resolve.h - finds the addresses of a host name without blocking the loop. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/limits.h>
#include <gossamer/base/loop.h>

enum gs_resolved { GS_RESOLVED, GS_RESOLVE_UNKNOWN, GS_RESOLVE_FAILED };

/* Embedded by the caller; zeroed at first. Must stay valid until it is done or cancelled. */
struct gs_resolve {
    void (*done)(struct gs_resolve *r); /* on the loop's thread, never from inside the start */
    char host[HOST_BYTES_MAX + 1];
    uint16_t port; /* copied to the addresses */
    /* The last good result, or NULL; borrowed until the end. If the query for one family fails, its
     * addresses stay in the result. */
    const struct gs_addr *known;
    uint32_t known_count;
    /* The result. UNKNOWN: the name does not exist, or has no address. */
    enum gs_resolved result;
    struct gs_addr addrs[RESOLVED_MAX]; /* IPv4 first, unless only IPv6 has a route */
    uint32_t count;
    uint64_t ttl_ms;          /* until it should be looked up again, also after a failure */
    struct gs_lookup *lookup; /* NULL: none is running */
};
void gs_resolve_start(struct gs_loop *l, struct gs_resolve *r);
void gs_resolve_cancel(struct gs_resolve *r); /* done is not called; allowed at any time */
