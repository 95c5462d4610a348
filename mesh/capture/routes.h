/* routes.h - the route that sends the virtual range to the loopback device:
 *
 *     ip route add 240.66.0.0/16 dev lo src 127.0.0.1 table local proto 66
 *
 * It is in the table `local`, so that no routing rule of a VPN comes before it. It is not of the
 * type `local`: an application on 0.0.0.0 would get the calls whenever the rules are missing. */
#pragma once

#include <gossamer/base/addr.h>

#include "mesh/capture/netlink.h"

struct route {
    struct gs_addr to;
    uint8_t bits;
    bool is_ours;
    uint32_t device; /* 0: none, or several */
};

/* Decodes RTM_NEWROUTE. False: it is malformed, not for IPv4, or leads to no host. Pure. */
bool routes_decode(struct gs_slice payload, struct route *out);
/* fd: a socket of NETLINK_ROUTE. GS_E_IN_USE: another route leads into the range. */
gs_err routes_check_free(int fd, const struct route *range, struct gs_why *why) GS_MUST_CHECK;
/* Adds the route if it is missing, and removes those of other ranges. range NULL: removes all. */
gs_err routes_set(int fd, const struct route *range, struct gs_why *why) GS_MUST_CHECK;
